use super::*;
use crate::columns::width;
use crate::event::{FieldRole, Level};
use crate::log::value::is_blank;
use crate::log::{Layout, Style};
use chinwag_base::key::is_unprintable;
use serde_json::{Map, Value, json};

const MEMBERS: [&str; 4] = ["ada", "bob", "cleo", "dan"];
const COMMON_FIELDS: [Field; 5] = [Field::SUPPRESSED, Field::MORE, Field::OTHERS, Field::TIME, Field::FROM];

fn event(kind: EventKind, fields: Map<String, Value>) -> NodeEvent {
    NodeEvent { at_unix_ms: 0, level: Level::Info, event: kind.to_string(), fields }
}

fn sentence(event: &NodeEvent, reporters: &Reporters) -> String {
    words(event, reporters, reporters.names.len() > 1).unwrap().join(" ")
}

fn kinds_with_sentences() -> impl Iterator<Item = EventKind> {
    let has_sentence =
        |kind: &EventKind| words(&event(*kind, Map::new()), &Reporters::default(), false).is_some();
    EventKind::ALL.iter().copied().filter(has_sentence)
}

/// Each example has its reporters among [`MEMBERS`], its event and its fields, and in the next line its
/// sentence.
#[test]
fn the_examples_have_their_sentences() {
    let examples = Vec::from_iter(include_str!("examples.txt").lines().filter(|line| !line.is_empty()));
    let mut kinds = Vec::new();
    for example in examples.chunks(2) {
        let [names, name, fields] = example[0].splitn(3, ' ').collect::<Vec<_>>()[..] else {
            panic!("{example:?}")
        };
        let names = Vec::from_iter(names.split(','));
        let others = MEMBERS.into_iter().filter(|member| !names.contains(member)).collect();
        let kind = EventKind::from_name(name).unwrap();
        let event = event(kind, serde_json::from_str(fields).unwrap());

        let is_declared = |name: &String| {
            name == SUBJECTS
                || story::FIELDS.contains(&name.as_str())
                || event.declared_fields().any(|it| it.name() == name)
        };
        assert!(event.fields.keys().all(is_declared), "{example:?}");
        assert_eq!(sentence(&event, &Reporters { names, others }), example[1].trim_start());
        kinds.push(kind);
    }
    assert_eq!(kinds_with_sentences().find(|kind| !kinds.contains(kind)), None, "it has no example");
}

/// An overlay in which `members` members have logged an event about `subjects` keys or further members.
struct Scene {
    members: Vec<String>,
    subjects: Vec<String>,
}

impl Scene {
    fn new(members: usize, subjects: usize) -> Self {
        let names = |prefix, count| Vec::from_iter((0..count).map(|number| format!("{prefix}{number}")));
        Scene { members: names("m", members), subjects: names("s", subjects) }
    }

    fn reporters(&self) -> Reporters<'_> {
        Reporters { names: self.members.iter().map(String::as_str).collect(), others: vec!["absent"] }
    }

    /// A value that a daemon could give the field.
    fn value(&self, kind: EventKind, field: &Field) -> Value {
        match field.name() {
            "key" | "name" => json!(self.subjects[0]),
            "keys" if kind == EventKind::Converged => json!(self.subjects.len()),
            "keys" | "more" | "missing" | "also" | "found" | "behind" | "offline" => json!(self.subjects),
            "lost" | "gained" => json!(["192.0.2.1"]),
            "peer" if matches!(kind, EventKind::SyncDone | EventKind::RecordLookup) => json!(self.subjects),
            "from" if matches!(kind, EventKind::Writes | EventKind::ConvergedKnown) => json!(self.subjects),
            "by" if field.has(FieldRole::Detour) || kind == EventKind::SyncDone => json!("anti-entropy"),
            "from" | "by" | "peer" | "shown" | "invited_by" => json!(self.members[0]),
            "members" => json!(self.members.len()),
            "of" => json!(self.members.len() + self.subjects.len()),
            "local" | "received" | "transferred" | "sent" | "copied" | "count" | "asked" | "suppressed"
            | "others" | "writes" | "unconfirmed" | "owners" => {
                json!(self.subjects.len())
            }
            "unverified" | "before_start" | "unstable" | "after_sleep" | "no_route" => json!(true),
            "unchanged" | "overwritten" | "survives" => json!(true),
            "finished" => json!(false),
            "field" => json!(["a", "b"]),
            "types" => json!(["register", "counter"]),
            "op" => json!("del"),
            "phi" => json!(8.0),
            "time" => json!("earlier"),
            "connection" => json!("refused"),
            "try" => json!("chinwag keys --conflicts"),
            name if name.ends_with("_ms") => json!(7_700),
            _ => json!("word"),
        }
    }

    /// The event with these fields. As in a folded line, several subjects replace the event's own.
    fn event<'a>(&self, kind: EventKind, fields: impl Iterator<Item = &'a Field>) -> NodeEvent {
        let entry = |field: &Field| match field.has(FieldRole::Subject) && self.subjects.len() > 1 {
            true => (SUBJECTS.to_owned(), json!(self.subjects)),
            false => (field.name().to_owned(), self.value(kind, field)),
        };
        event(kind, fields.map(entry).collect())
    }
}

fn subsets(fields: &[Field]) -> impl Iterator<Item = Vec<&Field>> {
    let subset = |bits: u32| fields.iter().enumerate().filter(move |(at, _)| bits >> at & 1 == 1);
    (0..1 << fields.len()).map(move |bits| subset(bits).map(|(_, field)| field).collect())
}

/// Checks that a sentence is whole, has its subject, and claims nothing without the field that says it.
fn check(event: &NodeEvent, reporters: &Reporters) {
    const CLAIMS: [(&str, &[&str]); 13] = [
        ("No known write is missing", &["offline"]),
        ("hadn't seen", &["survives"]),
        ("changes nothing", &["unchanged"]),
        ("later write", &["overwritten"]),
        ("can't reach s", &["unverified", "before_start", "missing"]),
        ("no answer", &["unverified"]),
        ("no route", &["no_route"]),
        ("refused", &["connection"]),
        ("earlier", &["time"]),
        ("anti-entropy", &["by"]),
        ("no other member", &["members"]),
        ("delete ", &["op", "from"]),
        ("doesn't finish", &["finished"]),
    ];
    const LOOSE_ENDS: [&str; 12] =
        ["after", "and", "as", "at", "by", "for", "from", "of", "to", "with", "within", "without"];

    let text = sentence(event, reporters);
    let has = |field: &&str| event.fields.contains_key(*field);
    let fail = |why: &str| panic!("{why}: {text:?} for {event:?}");

    if ["  ", " ,", " ;", " :", "()", "( ", " )", " 's"].iter().any(|gap| text.contains(gap)) {
        fail("a part is missing");
    }
    let last_words = text.split([',', ';', ':', '(', ')']).filter_map(|part| part.split_whitespace().last());
    if text.ends_with([' ', ',', ';', ':']) || last_words.into_iter().any(|it| LOOSE_ENDS.contains(&it)) {
        fail("a clause has no end");
    }

    let subjects = ["m0", "all but absent ", "all 3 members agree", "all 30 members agree", "30 "];
    if !subjects.iter().any(|subject| text.starts_with(subject)) {
        fail("the reporters are not the subject");
    }
    let verb = text.split(' ').nth(1).unwrap();
    if reporters.names.len() == 1 && !verb.ends_with('s') && verb != "can't" {
        fail("the verb is not singular");
    }

    for (claim, fields) in CLAIMS {
        if text.contains(claim) && !fields.iter().any(has) && !event.is(EventKind::RecordRemoved) {
            fail("no field says that");
        }
    }
    if has(&"unverified") && (text.contains("down") || text.contains("suspect")) {
        fail("it accuses a member without a second opinion");
    }
    let bounds = text.matches("at most 7.7 s").count() + text.matches("within 7.7 s").count();
    if reporters.names.len() > 1 && bounds != text.matches("7.7 s").count() {
        fail("a folded time is not marked as a bound");
    }
}

#[test]
fn each_subset_of_an_events_fields_makes_a_whole_sentence() {
    for scene in [1, 3, 30].map(|count| Scene::new(count, count)) {
        let reporters = scene.reporters();
        for kind in kinds_with_sentences() {
            for fields in subsets(kind.declaration().fields) {
                check(&scene.event(kind, fields.into_iter()), &reporters);
            }
        }
    }
}

#[test]
fn any_number_of_members_and_keys_fits_a_terminal_with_any_common_fields() {
    let style = Style { for_terminal: true, compact: true, ..Style::default() };
    let terminal = Layout { style, columns: Some(80), has_all_keys: false };
    for scene in [1, 3, 30].into_iter().flat_map(|members| [1, 3, 30].map(|keys| Scene::new(members, keys))) {
        let reporters = scene.reporters();
        for kind in kinds_with_sentences() {
            let own = kind.declaration().fields;
            for common in subsets(&COMMON_FIELDS) {
                check(&scene.event(kind, common.into_iter().chain(own)), &reporters);
            }
            let line = terminal.line("", &scene.event(kind, own.iter()), &reporters);
            assert!(line.lines().all(|row| width(row) <= 80), "{line}");
        }
    }
}

#[test]
fn many_reporters_are_counted_or_named_by_the_few_others() {
    let members = Vec::from_iter((0..30).map(|number| format!("m{number}")));
    let members = Vec::from_iter(members.iter().map(String::as_str));
    let Value::Object(fields) = json!({"key": "k", "op": "set", "from": "m0"}) else { return };
    for (count, subject, receivers) in [
        (3, "m0, m1 and m2", "m1 and m2"),
        (10, "10 members", "9 others"),
        (28, "all but m28 and m29", "27 others"),
        (30, "all 30 members", "all others"),
    ] {
        let reporters = Reporters { names: members[..count].to_vec(), others: members[count..].to_vec() };
        let text = |kind| sentence(&event(kind, fields.clone()), &reporters);
        assert_eq!(text(EventKind::WriteReceived), format!("{subject} get m0's write to k"));
        assert_eq!(text(EventKind::WriteLocal), format!("m0 sets k; {receivers} have it"));
    }
}

/// A sentence without its quoted texts.
fn outside_quotes(text: &str) -> String {
    let unescaped = text.replace("\\\\", "").replace("\\\"", "");
    unescaped.split('"').step_by(2).collect()
}

#[test]
fn a_hostile_field_can_neither_add_a_claim_nor_control_or_flood_the_terminal() {
    let texts = [
        "x; FORGED agree",
        "x\" FORGED",
        "x\\\" FORGED",
        "x\u{3164}FORGED",
        "\nFORGED\u{1b}[2J\r\u{202e}\u{1f}\u{1f}",
        &format!("x{}FORGED", " \u{2800}".repeat(40)),
        &"é".repeat(2_000),
        "",
    ];
    let mut values = Vec::from_iter(texts.iter().flat_map(|text| [json!(text), json!([text, 7, text])]));
    values.extend([json!(vec!["x"; 1_000]), json!({"FORGED": 1}), json!(null), json!(true)]);
    values.extend([json!(-1), json!(u64::MAX), json!(f64::MAX)]);

    let scene = Scene::new(1, 1);
    for kind in kinds_with_sentences() {
        let whole = scene.event(kind, kind.declaration().fields.iter());
        // In the whole event, one field may hide the clause of another.
        for base in [event(kind, Map::new()), whole.clone()] {
            for (field, value) in
                whole.declared_fields().flat_map(|it| values.iter().map(move |value| (it, value)))
            {
                let mut event = base.clone();
                event.set(field, value.clone());
                let text = sentence(&event, &scene.reporters());
                let is_padded =
                    text.chars().zip(text.chars().skip(1)).any(|(a, b)| is_blank(a) && is_blank(b));
                assert!(!text.contains(is_unprintable) && !is_padded, "{text:?}");
                assert!(!outside_quotes(&text).contains("FORGED"), "{text:?}");
                assert!(text.starts_with("m0 ") && text.chars().count() < 1_400, "{text:?}");
            }
        }
    }
}
