//! The lines that people read: sentences or fields, in rows that fit the terminal.

use super::line::{Style, head, line_parts};
use super::sentence::{self, Reporters};
use crate::NodeEvent;
use crate::columns::{self, width};
use crate::event::{Field, FieldRole};
use chinwag_base::limits::LOG_NAMES_MAX;
use serde_json::Value;

/// The indent of a line's further rows, unless they begin below the start of its sentence.
const INDENT: usize = 4;
/// The least width of a sentence that keeps to its own column.
const SENTENCE_COLUMNS_MIN: usize = 40;
/// The rows that the sentence of a summary may fill with its list of keys. A line of fields has one.
const SENTENCE_ROWS_MAX: usize = 2;

/// How to lay out the lines of a log.
#[derive(Debug, Clone, Copy)]
pub struct Layout {
    /// The style of each line.
    pub style: Style,
    /// The terminal's width; `None` for a file or pipe.
    pub columns: Option<usize>,
    /// Whether a summary lists all its keys, even if they fill several rows.
    pub has_all_keys: bool,
}

impl Layout {
    /// An event's line after `prefix`: its sentence if it has one, and otherwise its fields.
    pub fn line(self, prefix: &str, event: &NodeEvent, reporters: &Reporters) -> String {
        self.sentence(prefix, event, reporters).unwrap_or_else(|| self.fields(prefix, event, None))
    }

    /// The line with an event's sentence; `None` if the event has none.
    pub fn sentence(self, prefix: &str, event: &NodeEvent, reporters: &Reporters) -> Option<String> {
        let head = prefix.to_owned() + &head(event, self.style);
        let start = width(&head) + 1;
        let has_room = self.columns.is_some_and(|columns| start + SENTENCE_COLUMNS_MIN <= columns);
        let indent = if has_room { start } else { INDENT };

        self.shortened(event, SENTENCE_ROWS_MAX, |event| {
            let words = sentence::words(event, reporters, self.style.upper_bounds)?;
            Some(wrap(&[vec![head.clone()], words].concat(), self.columns, indent))
        })
    }

    /// The line with an event's fields, between `prefix` and `suffix`.
    pub fn fields(self, prefix: &str, event: &NodeEvent, suffix: Option<String>) -> String {
        let line = self.shortened(event, 1, |event| {
            let mut parts = line_parts(event, self.style);
            parts[0].insert_str(0, prefix);
            parts.extend(suffix.clone());
            Some(wrap(&parts, self.columns, INDENT))
        });
        line.unwrap_or_default()
    }

    /// Shortens the list of keys or names in a summary, until `format` needs at most `rows_max` rows for it.
    /// The list keeps its first item, and then ends in `…`.
    fn shortened(
        self,
        event: &NodeEvent,
        rows_max: usize,
        format: impl Fn(&NodeEvent) -> Option<String>,
    ) -> Option<String> {
        let mut line = format(event)?;
        let Some(columns) = self.columns.filter(|_| !self.has_all_keys) else { return Some(line) };
        let fits =
            |line: &str| line.lines().count() <= rows_max && line.lines().all(|it| width(it) <= columns);

        let mut event = event.clone();
        for field in event.field(FieldRole::Keys).into_iter().chain([&Field::MORE]) {
            let Some(Value::Array(items)) = event.fields.get(field.name()).cloned() else { continue };
            // A daemon lists no more than this, but the event may come from a hostile member.
            for kept in (1..items.len().min(LOG_NAMES_MAX)).rev() {
                if fits(&line) {
                    break;
                }
                event.set(field, [&items[..kept], &["…".into()]].concat());
                line = format(&event)?;
            }
        }
        Some(line)
    }
}

/// Joins the parts of a line, and breaks it between them where a row would exceed `columns`.
fn wrap(parts: &[String], columns: Option<usize>, indent: usize) -> String {
    let columns = columns.unwrap_or(usize::MAX);
    let mut rows = columns::wrap(parts, columns, indent);
    for row in rows.iter_mut().skip(1) {
        // The terminal would break a long key or command that begins further right.
        let fits = indent + width(row.trim_start()) <= columns;
        *row = " ".repeat(if fits { indent } else { INDENT }) + row.trim_start();
    }
    rows.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event::Level;
    use serde_json::json;

    #[test]
    fn a_line_breaks_between_its_parts_and_colours_take_no_room() {
        let parts = ["\x1b[2mhead\x1b[0m", "a=1", "b=2"].map(String::from);
        assert_eq!(wrap(&parts, Some(8), INDENT), "\x1b[2mhead\x1b[0m a=1\n    b=2");
        assert_eq!(wrap(&parts, None, INDENT), parts.join(" "));
    }

    #[test]
    fn a_sentence_keeps_to_its_column_if_that_is_wide_enough() {
        let Value::Object(fields) = json!({"name": "cleo", "silent_ms": 7_000, "phi": 8.0}) else { return };
        let event = NodeEvent { at_unix_ms: 0, level: Level::Warn, event: "member.down".into(), fields };
        let rows = |columns| {
            let layout = Layout { style: Style::default(), columns: Some(columns), has_all_keys: false };
            Vec::from_iter(layout.line("", &event, &Reporters::of_log(Some("ada"))).lines().map(String::from))
        };
        assert_eq!(
            rows(90),
            [
                "1970-01-01T00:00:00.000Z WARN  member.down      ada declares cleo down after 7 s of",
                "                                                silence (phi 8.0)"
            ]
        );
        assert_eq!(rows(78)[1], "    7 s of silence (phi 8.0)");
    }
}
