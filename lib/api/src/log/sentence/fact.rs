//! An event's fields as parts of a sentence, and the grammar that joins them.
//!
//! A hostile member could name a key `x; bob has it`, or send a text of 30 kB. So a text is quoted unless it
//! is one plain word, and texts and lists are cut where no honest one would go on. A field of the wrong type
//! counts as missing.

use crate::english::{self, by_number};
use crate::event::{EventKind, Field, FieldRole, LISTED_MEMBERS_MAX, LoggedOp};
use crate::log::value::{is_blank, quoted};
use crate::{NodeEvent, human};
use chinwag_base::limits::{KEY_BYTES_MAX, LOG_NAMES_MAX, MAP_DEPTH_MAX, NAME_BYTES_MAX};
use serde::Deserialize as _;
use serde_json::Value;
use std::fmt;

/// The field in which a folded line has its list of keys or members, such as `["color×3", "size"]`.
pub const SUBJECTS: &str = "";

/// A space at which a line doesn't break. No field can contain it, because control characters are escaped.
const UNBROKEN_SPACE: &str = "\u{1f}";
/// The last item of a list that has been cut.
const ELLIPSIS: &str = "…";
/// The most characters of a name or a term. A member's name may be followed by the end of its id.
const NAME_CHARS_MAX: usize = NAME_BYTES_MAX + 16;
/// The detector reports no phi near this.
const PHI_MAX: f64 = 1e6;

/// The members that have logged an event.
#[derive(Debug, Default)]
pub struct Reporters<'a> {
    /// Empty if the log doesn't know its member's name.
    pub names: Vec<&'a str>,
    /// The other members of a merged log.
    pub others: Vec<&'a str>,
}

impl<'a> Reporters<'a> {
    /// The most members that a line names. More would need a row of their own.
    pub const NAMED_MAX: usize = 4;

    /// The member whose own log has the event, if its name is known.
    pub fn of_log(name: Option<&'a str>) -> Self {
        Reporters { names: Vec::from_iter(name), others: Vec::new() }
    }
}

/// One or more members in words: `ada`, `ada and bob`, `all 7 members`.
pub(super) struct Names {
    text: String,
    is_plural: bool,
}

impl Names {
    pub(super) fn one(text: &str) -> Self {
        Names { text: text.to_owned(), is_plural: false }
    }

    fn several(text: String) -> Self {
        Names { text, is_plural: true }
    }

    fn of(names: &[&str]) -> Self {
        let words = Vec::from_iter(names.iter().map(|name| word(name, NAME_CHARS_MAX)));
        Names { text: english::list(&words), is_plural: names.len() > 1 }
    }

    pub(super) fn is_plural(&self) -> bool {
        self.is_plural
    }

    /// A phrase that begins with a verb, in the form for this subject: `look up` becomes `looks up`.
    pub(super) fn verb(&self, phrase: &str) -> String {
        let (verb, rest) = phrase.split_at(phrase.find(' ').unwrap_or(phrase.len()));
        let verb = match (verb, self.is_plural) {
            ("be", true) => "are",
            ("be", false) => "is",
            ("can't", _) | (_, true) => verb,
            ("have", false) => "has",
            ("apply", false) => "applies",
            ("copy", false) => "copies",
            _ if verb.ends_with("ch") => &format!("{verb}es"),
            _ => &format!("{verb}s"),
        };
        format!("{verb}{rest}")
    }

    /// This subject with a verb: `ada looks up`.
    pub(super) fn doing(&self, phrase: &str) -> String {
        format!("{self} {}", self.verb(phrase))
    }
}

impl fmt::Display for Names {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// An event, and the members that have logged it.
pub(super) struct Fact<'a> {
    event: &'a NodeEvent,
    reporters: &'a Reporters<'a>,
    /// Whether each duration is the longest of several.
    upper_bounds: bool,
}

impl<'a> Fact<'a> {
    pub(super) fn new(event: &'a NodeEvent, reporters: &'a Reporters<'a>, upper_bounds: bool) -> Self {
        Fact { event, reporters, upper_bounds }
    }
}

/// The members that have logged the event.
impl Fact<'_> {
    pub(super) fn reporters(&self) -> Names {
        let Reporters { names, others } = self.reporters;
        match (names.len(), others.len()) {
            (0, _) => Names::one("this member"),
            (count @ 3.., 0) => Names::several(format!("all {count} members")),
            (..=Reporters::NAMED_MAX, _) => Names::of(names),
            (_, ..=Reporters::NAMED_MAX) => Names::several(format!("all but {}", Names::of(others))),
            (count, _) => Names::several(format!("{count} members")),
        }
    }

    /// The reporters with a verb: `ada and bob declare`.
    pub(super) fn reporters_do(&self, phrase: &str) -> String {
        self.reporters().doing(phrase)
    }

    pub(super) fn reporter_count(&self) -> usize {
        self.reporters.names.len()
    }

    /// Whether [`Self::reporters`] has each one's name.
    pub(super) fn names_all_reporters(&self) -> bool {
        let count = self.reporter_count();
        count <= 2 || count <= Reporters::NAMED_MAX && !self.reporters.others.is_empty()
    }

    /// Whether the field names a reporter.
    pub(super) fn is_reporter(&self, field: &str) -> bool {
        self.text(field).is_some_and(|name| self.reporters.names.contains(&name))
    }

    /// The member that has made a write and logged it. A folded line also has the write's receivers.
    pub(super) fn author(&self) -> Names {
        self.folded_author().map_or_else(|| self.reporters(), |author| Names::of(&[author]))
    }

    /// The reporters other than [`Self::author`].
    pub(super) fn receivers(&self) -> Option<Names> {
        let author = self.folded_author()?;
        let names = Vec::from_iter(self.reporters.names.iter().copied().filter(|name| *name != author));
        let others = &self.reporters.others;
        Some(match (names.len(), others.len()) {
            (0, _) => return None,
            (3.., 0) => Names::several("all others".to_owned()),
            (..=Reporters::NAMED_MAX, _) => Names::of(&names),
            // "all but cleo" would be false if she has the write, and only her log is unavailable.
            (count, _) => Names::several(format!("{count} others")),
        })
    }

    fn folded_author(&self) -> Option<&str> {
        self.text(Field::FROM.name()).filter(|author| self.reporters.names.contains(author))
    }
}

/// The members, keys, records or files that the event is about.
impl Fact<'_> {
    pub(super) fn members(&self) -> Names {
        self.subjects(NAME_CHARS_MAX).unwrap_or(Names::one("a member"))
    }

    /// `lunch and guests`, or `the field a.b of cfg`.
    pub(super) fn keys(&self) -> String {
        self.in_map(self.subjects(KEY_BYTES_MAX).map_or("a key".to_owned(), |keys| keys.text))
    }

    pub(super) fn records(&self) -> String {
        self.in_map(self.subjects_called("DHT record"))
    }

    pub(super) fn files(&self) -> String {
        self.subjects_called("file")
    }

    pub(super) fn relays(&self) -> String {
        self.subjects_called("relay")
    }

    /// The number of events that share the line, as far as grammar needs it: `color×3` counts as two.
    pub(super) fn subject_count(&self) -> usize {
        self.items(SUBJECTS).iter().map(|subject| 1 + usize::from(subject.contains('×'))).sum()
    }

    fn subjects(&self, chars_max: usize) -> Option<Names> {
        let own = self.event.field(FieldRole::Subject)?.name();
        self.names_in(SUBJECTS, chars_max, 0).or_else(|| self.names_in(own, chars_max, 0))
    }

    fn subjects_called(&self, noun: &str) -> String {
        match self.subjects(KEY_BYTES_MAX) {
            Some(names) if names.is_plural => format!("the {noun}s {names}"),
            Some(name) => format!("the {noun} {name}"),
            None => format!("a {noun}"),
        }
    }

    fn in_map(&self, keys: String) -> String {
        let path = self.event.field(FieldRole::KeyPath).map_or(Vec::new(), |path| self.items(path.name()));
        if path.is_empty() {
            return keys;
        }
        let path = path[..path.len().min(MAP_DEPTH_MAX)].join(".");
        format!("the field {} of {keys}", word(&path, KEY_BYTES_MAX))
    }
}

/// Single fields, by their names in JSON.
impl Fact<'_> {
    pub(super) fn is(&self, kind: EventKind) -> bool {
        self.event.is(kind)
    }

    pub(super) fn is_set(&self, field: &str) -> bool {
        self.get(field) == Some(&Value::Bool(true))
    }

    pub(super) fn is_false(&self, field: &str) -> bool {
        self.get(field) == Some(&Value::Bool(false))
    }

    pub(super) fn is_zero(&self, field: &str) -> bool {
        self.get(field).and_then(Value::as_f64) == Some(0.0)
    }

    pub(super) fn says(&self, field: &str, text: &str) -> bool {
        self.text(field) == Some(text)
    }

    pub(super) fn op(&self) -> Option<LoggedOp> {
        LoggedOp::deserialize(self.event.get(FieldRole::Op)?).ok()
    }

    pub(super) fn number(&self, field: &str) -> Option<u64> {
        self.get(field)?.as_u64()
    }

    pub(super) fn phi(&self, field: &str) -> Option<f64> {
        self.get(field)?.as_f64().filter(|phi| (0.0..PHI_MAX).contains(phi))
    }

    /// `7 s`, or in a folded line `at most 7 s`.
    pub(super) fn duration(&self, field: &str) -> Option<String> {
        let bound = if self.upper_bounds { "at most " } else { "" };
        self.exact_duration(field).map(|duration| unbroken(&format!("{bound}{duration}")))
    }

    /// `7 s`, for a sentence that makes it an upper bound itself.
    pub(super) fn exact_duration(&self, field: &str) -> Option<String> {
        let ms = self.get(field)?.as_f64().filter(|ms| *ms >= 0.0)?;
        Some(unbroken(&human::duration_ms(ms).replace(".0 ", " ")))
    }

    /// A member's name, or a term.
    pub(super) fn name(&self, field: &str) -> Option<String> {
        self.text(field).map(|name| word(name, NAME_CHARS_MAX))
    }

    /// A list of members or terms: `ada, bob and 3 more`.
    pub(super) fn names(&self, field: &str) -> Option<Names> {
        // No event has two lists that can be too long.
        let is_cut = self.items(field).len() == LISTED_MEMBERS_MAX;
        let unlisted = self.number(Field::OTHERS.name()).filter(|_| is_cut);
        self.names_in(field, NAME_CHARS_MAX, unlisted.unwrap_or(0))
    }

    /// The keys or names of a summary: `a, b, …`.
    pub(super) fn list(&self, field: &str) -> Option<String> {
        let items = self.items(field);
        let mut words = Vec::from_iter(items.iter().take(LOG_NAMES_MAX).map(|it| word(it, KEY_BYTES_MAX)));
        words.extend((items.len() > LOG_NAMES_MAX).then(|| ELLIPSIS.to_owned()));
        (!words.is_empty()).then(|| words.join(", "))
    }

    /// The same as items of a longer list. A list that was cut ends in `other keys`.
    pub(super) fn keys_of_summary(&self, field: &str) -> Vec<String> {
        let items = self.items(field);
        let listed = items.iter().take(LOG_NAMES_MAX).take_while(|item| **item != ELLIPSIS);
        let mut words = Vec::from_iter(listed.map(|item| word(item, KEY_BYTES_MAX)));
        words.extend((items.len() > words.len()).then(|| "other keys".to_owned()));
        words
    }

    /// A command that the reader can copy.
    pub(super) fn command(&self, field: &str) -> Option<String> {
        let command = self.text(field)?;
        let chars_max = 2 * KEY_BYTES_MAX;
        let is_safe = command.len() <= chars_max && command.split(' ').all(is_plain);
        Some(if is_safe { unbroken(command) } else { word(command, chars_max) })
    }

    fn names_in(&self, field: &str, chars_max: usize, unlisted: u64) -> Option<Names> {
        let items = self.items(field);
        if items.is_empty() {
            return None;
        }
        let mut words = Vec::from_iter(items.iter().take(LOG_NAMES_MAX).map(|item| word(item, chars_max)));
        let rest = unlisted.saturating_add((items.len() - words.len()) as u64);
        words.extend((rest > 0).then(|| format!("{rest} more")));
        Some(Names { text: english::list(&words), is_plural: words.len() > 1 })
    }

    /// The texts in a list, or the field's one text.
    fn items(&self, field: &str) -> Vec<&str> {
        let Some(value) = self.get(field) else { return Vec::new() };
        let items = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
        items.iter().filter_map(Value::as_str).collect()
    }

    fn text(&self, field: &str) -> Option<&str> {
        self.get(field)?.as_str()
    }

    fn get(&self, field: &str) -> Option<&Value> {
        self.event.fields.get(field)
    }
}

/// A field's text as one word of a sentence.
fn word(text: &str, chars_max: usize) -> String {
    let text = match text.char_indices().nth(chars_max) {
        Some((end, _)) => &format!("{}{ELLIPSIS}", &text[..end]),
        None => text,
    };
    // A backslash before a quote would otherwise undo that quote's escape.
    if is_plain(text) { text.to_owned() } else { unbroken(&quoted(&text.replace('\\', "\\\\"))) }
}

/// Whether a text can't be taken for several words, or for the punctuation of a sentence.
fn is_plain(text: &str) -> bool {
    let is_allowed = |c: char| c.is_alphanumeric() && !is_blank(c) || "/._-:@+~×…".contains(c);
    !text.is_empty() && text.chars().all(is_allowed) && !text.ends_with([':', '.'])
}

/// `before` and the part, or nothing if the part is missing.
pub(super) fn clause(before: &str, part: Option<impl fmt::Display>) -> String {
    part.map_or_else(String::new, |part| format!("{before}{part}"))
}

/// `1 key`, `14 keys`.
pub(super) fn counted(count: u64, noun: &str) -> String {
    format!("{count}{UNBROKEN_SPACE}{noun}{}", by_number(count, "", "s"))
}

/// Keeps a text in one row.
pub(super) fn unbroken(text: &str) -> String {
    text.replace(' ', UNBROKEN_SPACE)
}

/// The parts of a sentence between which a line may break.
pub(super) fn split_words(sentence: &str) -> Vec<String> {
    sentence.split(' ').map(|word| word.replace(UNBROKEN_SPACE, " ")).collect()
}
