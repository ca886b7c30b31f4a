//! The lines of a log, for `logs` and `lab`.

use super::fold::Folded;
use chinwag_api::NodeEvent;
use chinwag_api::columns::width;
use chinwag_api::event::{EventRule, Field, FieldRole};
use chinwag_api::log::{Layout, Reporters, Style, line_parts};
use chinwag_base::key::printable;

/// The width that a folded line of fields should keep to, unless the terminal is wider.
const FOLDED_COLUMNS: usize = 80;

#[derive(Debug, Clone, Copy)]
pub(crate) struct LogFormat(Layout);

impl LogFormat {
    /// `columns` is the terminal's width; `None` for a file or pipe.
    pub(crate) fn new(for_terminal: bool, color: bool, columns: Option<usize>) -> Self {
        LogFormat(Layout {
            style: Style { for_terminal, color, ..Style::default() },
            columns,
            has_all_keys: false,
        })
    }

    pub(crate) fn with_all_keys(self, has_all_keys: bool) -> Self {
        LogFormat(Layout { has_all_keys, ..self.0 })
    }

    /// The line of one event in the log of `member`, after `prefix`.
    pub(crate) fn event(self, prefix: &str, member: Option<&str>, event: &NodeEvent) -> String {
        self.0.line(prefix, event, &Reporters::of_log(member))
    }

    /// Like [`Self::event`], for an event that `member` has shared.
    pub(crate) fn shared_event(self, prefix: &str, member: &str, mut event: NodeEvent) -> String {
        if let Some(line) = self.0.sentence(prefix, &event, &Reporters::of_log(Some(member))) {
            return line;
        }
        let details =
            self.take_private_fields(&mut event).then(|| format!("details on {}", printable(member)));
        self.0.fields(prefix, &event, details)
    }

    /// `members` has the names of all members, by their numbers.
    pub(crate) fn folded(self, line: &Folded, members: &[&str]) -> String {
        let mut reporters = Reporters::default();
        for (number, name) in members.iter().enumerate() {
            let list =
                if line.reporters().contains(&number) { &mut reporters.names } else { &mut reporters.others };
            list.push(name);
        }
        // The lists in an event are sorted too.
        reporters.names.sort_unstable();
        reporters.others.sort_unstable();

        let mut event = line.summary();
        event.remove(FieldRole::Redundant);
        let style = Style { compact: true, upper_bounds: line.has_several_events(), ..self.0.style };
        let format = LogFormat(Layout { style, ..self.0 });
        format.0.sentence("", &event, &reporters).unwrap_or_else(|| format.folded_fields(event, &reporters))
    }

    /// The folded line of an event without a sentence. It ends with its reporters, and leaves out details
    /// that would need a second row.
    fn folded_fields(self, mut event: NodeEvent, reporters: &Reporters) -> String {
        let relation = if self.take_private_fields(&mut event) { "details on" } else { relation(&event) };
        let mut suffix = format!(" {relation} {}", short_list(reporters));
        let fits = |event: &NodeEvent, suffix: &str| {
            let mut parts = line_parts(event, Style { color: false, ..self.0.style });
            // The head of a file's line is measured, because its time is always one word.
            parts[0] = line_parts(event, Style { compact: true, ..Style::default() }).swap_remove(0);
            let text = parts.join(" ");
            width(text.trim_start_matches(|c| c != ' ')) + 1 + width(suffix)
                <= self.0.columns.unwrap_or(0).max(FOLDED_COLUMNS) - "00:00:00".len()
        };

        for detail in (1..=u8::MAX).map(FieldRole::Detail) {
            let Some(field) = event.field(detail) else { break };
            // Without an author, only the detour shows that the reporter hasn't made the change itself.
            let is_needed = field.has(FieldRole::Detour) && event.get(FieldRole::Author).is_none();
            if is_needed || fits(&event, &suffix) {
                break;
            }
            event.remove(detail);
        }

        // A change names its author, so the names of its many receivers aren't worth a second row.
        let count = reporters.names.len();
        let counted = format!(" {relation} {count} members");
        let may_count = count > 2 && event.get(FieldRole::Author).is_some();
        if may_count && !fits(&event, &suffix) && fits(&event, &counted) {
            suffix = counted;
        }
        self.0.fields("", &event, Some(suffix))
    }

    /// On a terminal, removes the list of the fields that a member hasn't shared. Returns whether it has.
    fn take_private_fields(self, event: &mut NodeEvent) -> bool {
        self.0.style.for_terminal && event.fields.shift_remove(Field::PRIVATE.name()).is_some()
    }
}

/// The words before the members of a line: `seen by`, or `on` if the event is about them.
fn relation(event: &NodeEvent) -> &'static str {
    let is_shared_fact = event.has(EventRule::CommonFact)
        || event.get(FieldRole::Author).is_some()
        || event.get(FieldRole::State).is_some();
    if is_shared_fact { "seen by" } else { "on" }
}

/// Formats the members of a line of fields: `all`, `ada,bob`, `all but dan` or `7 members`.
fn short_list(Reporters { names, others }: &Reporters) -> String {
    let list = |names: &[&str]| printable(&names.join(",")).into_owned();
    match (names.len(), others.len()) {
        (2.., 0) => "all".to_owned(),
        (..=Reporters::NAMED_MAX, _) => list(names),
        (_, ..=Reporters::NAMED_MAX) => format!("all but {}", list(others)),
        (count, _) => format!("{count} members"),
    }
}
