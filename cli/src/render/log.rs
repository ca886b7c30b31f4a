//! The lines of a log, for `logs` and `lab`.

use super::fold::Folded;
use crate::daemon::{Style, line_parts, shorten_list, width, wrap};
use chinwag_api::NodeEvent;
use chinwag_api::event::{EventRule, Field, FieldRole};
use chinwag_base::key::printable;

/// The width that a folded line should keep to, unless the terminal is wider.
const FOLDED_COLUMNS: usize = 80;
/// The most members that a line names. More would need a row of their own.
const NAMED_MEMBERS_MAX: usize = 4;

#[derive(Debug, Clone, Copy)]
pub(crate) struct LogFormat {
    style: Style,
    /// The terminal's width; `None` for a file or pipe.
    columns: Option<usize>,
    /// Whether a summary lists all its keys, even if they fill several rows.
    has_all_keys: bool,
}

impl LogFormat {
    pub(crate) fn new(for_terminal: bool, color: bool, columns: Option<usize>) -> Self {
        LogFormat { style: Style { for_terminal, color, ..Style::default() }, columns, has_all_keys: false }
    }

    pub(crate) fn with_all_keys(self, has_all_keys: bool) -> Self {
        LogFormat { has_all_keys, ..self }
    }

    /// The line of one event, after `prefix`.
    pub(crate) fn event(self, prefix: &str, event: &NodeEvent) -> String {
        wrap(&self.parts(prefix, event.clone()), self.columns)
    }

    /// Like [`Self::event`], for an event that `member` has shared.
    pub(crate) fn shared_event(self, prefix: &str, member: &str, mut event: NodeEvent) -> String {
        let has_details = self.take_private_fields(&mut event);
        let mut parts = self.parts(prefix, event);
        parts.extend(has_details.then(|| format!("details on {}", printable(member))));
        wrap(&parts, self.columns)
    }

    fn parts(self, prefix: &str, mut event: NodeEvent) -> Vec<String> {
        self.fit_keys(&mut event, self.style, width(prefix));
        let mut parts = line_parts(&event, self.style);
        parts[0].insert_str(0, prefix);
        parts
    }

    /// `members` has the names of all members, by their numbers.
    pub(crate) fn folded(self, line: &Folded, members: &[&str]) -> String {
        let mut event = line.summary();
        let relation = if self.take_private_fields(&mut event) { "details on" } else { relation(&event) };
        let mut reporters = format!(" {relation} {}", reporters(line, members));
        let style = Style { compact: true, upper_bounds: line.has_several_events(), ..self.style };
        let fits = |event: &NodeEvent, reporters: &str| {
            let mut parts = line_parts(event, Style { color: false, ..style });
            // The head of a file's line is measured, because its time is always one word.
            parts[0] = line_parts(event, Style { compact: true, ..Style::default() }).swap_remove(0);
            let text = parts.join(" ");
            width(text.trim_start_matches(|c| c != ' ')) + 1 + width(reporters)
                <= self.columns.unwrap_or(0).max(FOLDED_COLUMNS) - "00:00:00".len()
        };

        event.remove(FieldRole::Redundant);
        for detail in (1..=u8::MAX).map(FieldRole::Detail) {
            let Some(field) = event.field(detail) else { break };
            // Without an author, only the detour shows that the reporter hasn't made the change itself.
            let is_needed = field.has(FieldRole::Detour) && event.get(FieldRole::Author).is_none();
            if is_needed || fits(&event, &reporters) {
                break;
            }
            event.remove(detail);
        }

        // A write names its author, so the names of its many receivers aren't worth a second row.
        let count = line.reporters().len();
        let counted = format!(" {relation} {count} members");
        let may_count = count > 2 && event.get(FieldRole::Author).is_some();
        if may_count && !fits(&event, &reporters) && fits(&event, &counted) {
            reporters = counted;
        }

        self.fit_keys(&mut event, style, 1 + width(&reporters));
        wrap(&[line_parts(&event, style), vec![reporters]].concat(), self.columns)
    }

    /// Keeps as many keys of a summary as fit a row of the terminal, of which other text has `taken` columns.
    fn fit_keys(self, event: &mut NodeEvent, style: Style, taken: usize) {
        if let Some(columns) = self.columns
            && !self.has_all_keys
        {
            shorten_list(event, style, columns.saturating_sub(taken));
        }
    }

    /// On a terminal, removes the list of the fields that a member hasn't shared. Returns whether it has.
    fn take_private_fields(self, event: &mut NodeEvent) -> bool {
        self.style.for_terminal && event.fields.shift_remove(Field::PRIVATE.name()).is_some()
    }
}

/// The words before the members of a line: `seen by`, or `on` if the event is about them.
fn relation(event: &NodeEvent) -> &'static str {
    let is_shared_fact = event.has(EventRule::CommonFact)
        || event.get(FieldRole::Author).is_some()
        || event.get(FieldRole::State).is_some();
    if is_shared_fact { "seen by" } else { "on" }
}

/// Formats the members of a line: `all`, `ada,bob`, `all but dan` or `7 members`.
fn reporters(line: &Folded, members: &[&str]) -> String {
    let (reporters, others): (Vec<_>, Vec<_>) =
        (0..members.len()).partition(|at| line.reporters().contains(at));
    let names =
        |numbers: &[usize]| Vec::from_iter(numbers.iter().map(|at| printable(members[*at]))).join(",");
    match (reporters.len(), others.len()) {
        (2.., 0) => "all".to_owned(),
        (..=NAMED_MEMBERS_MAX, _) => names(&reporters),
        (_, ..=NAMED_MEMBERS_MAX) => format!("all but {}", names(&others)),
        (count, _) => format!("{count} members"),
    }
}
