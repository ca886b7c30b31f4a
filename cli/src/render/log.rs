//! The lines of a log, for `logs` and `lab`.

use super::fold::Folded;
use crate::daemon::{Style, line_parts, shorten_list};
use chinwag_api::NodeEvent;
use chinwag_api::event::{EventRule, FieldRole, Level};
use chinwag_base::key::printable;
use ratatui::text::Span;

/// The width that a folded line should keep to, unless the terminal is wider.
const FOLDED_COLUMNS: usize = 80;

#[derive(Debug, Clone, Copy)]
pub(crate) struct LogFormat {
    style: Style,
    /// The terminal's width; `None` for a file or pipe.
    columns: Option<usize>,
    /// Whether a summary lists all its keys, even if they fill several rows.
    has_all_keys: bool,
}

impl LogFormat {
    pub(crate) fn new(local_time: bool, color: bool, columns: Option<usize>) -> Self {
        LogFormat { style: Style { local_time, color, ..Style::default() }, columns, has_all_keys: false }
    }

    pub(crate) fn with_all_keys(self, has_all_keys: bool) -> Self {
        LogFormat { has_all_keys, ..self }
    }

    /// The line of one event, after `prefix`.
    pub(crate) fn event(self, prefix: &str, event: &NodeEvent) -> String {
        let mut event = event.clone();
        self.fit_keys(&mut event, self.style, width(prefix));
        let mut parts = line_parts(&event, self.style);
        parts[0].insert_str(0, prefix);
        self.join(&parts)
    }

    /// `members` has the names of all members, by their numbers.
    pub(crate) fn folded(self, line: &Folded, members: &[&str]) -> String {
        let mut event = line.summary();
        let reporters = reporters(line, &event, members);
        let style = Style { compact: true, upper_bounds: line.has_several_events(), ..self.style };
        let parts = |event: &NodeEvent| [line_parts(event, style), vec![reporters.clone()]].concat();
        let fits = |event: &NodeEvent| {
            let text = line_parts(event, Style { compact: true, ..Style::default() }).join(" ");
            width(text.trim_start_matches(|c| c != ' ')) + 1 + width(&reporters)
                <= self.columns.unwrap_or(0).max(FOLDED_COLUMNS) - "00:00:00".len()
        };
        event.remove(FieldRole::Redundant);
        for detail in (1..=u8::MAX).map(FieldRole::Detail) {
            let Some(field) = event.field(detail) else { break };
            // Without an author, only the detour shows that the reporter hasn't made the change itself.
            let is_needed = field.has(FieldRole::Detour) && event.get(FieldRole::Author).is_none();
            if is_needed || fits(&event) {
                break;
            }
            event.remove(detail);
        }
        self.fit_keys(&mut event, style, 1 + width(&reporters));
        self.join(&parts(&event))
    }

    /// Keeps as many keys of a summary as fit a row of the terminal, of which other text has `taken` columns.
    fn fit_keys(self, event: &mut NodeEvent, style: Style, taken: usize) {
        if let Some(columns) = self.columns
            && !self.has_all_keys
        {
            shorten_list(event, style, columns.saturating_sub(taken));
        }
    }

    /// Joins the parts of a line, and breaks it between them.
    fn join(self, parts: &[String]) -> String {
        let mut rows = vec![parts[0].clone()];
        for part in &parts[1..] {
            match rows.last_mut().filter(|row| self.columns.is_none_or(|max| width(row) + width(part) < max))
            {
                Some(row) => *row += &format!(" {part}"),
                None => rows.push(format!("    {}", part.trim_start())),
            }
        }
        rows.join("\n").trim_end().to_owned()
    }
}

/// Formats the members of a line: `seen by alpha +3`, or `on bob` if the event is about them.
fn reporters(line: &Folded, event: &NodeEvent, members: &[&str]) -> String {
    let names = Vec::from_iter(line.reporters().iter().map(|at| printable(members[*at])));
    let is_shared_fact = event.has(EventRule::CommonFact)
        || event.get(FieldRole::Author).is_some()
        || event.get(FieldRole::State).is_some();
    let names = match names.len() {
        count if count > 1 && count == members.len() => "all".to_owned(),
        // Each member with a fault of its own is named.
        count if count > 2 && (is_shared_fact || event.level <= Level::Info) => {
            format!("{} +{}", names[0], count - 1)
        }
        _ => names.join(","),
    };
    format!(" {} {names}", if is_shared_fact { "seen by" } else { "on" })
}

fn width(text: &str) -> usize {
    anstream::adapter::strip_str(text).map(|plain| Span::raw(plain).width()).sum()
}
