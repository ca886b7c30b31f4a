//! Keys, values and changes on one line, escaped for a terminal.

use super::text;
use chinwag_api::{AppliedOp, Bytes, Content, human};

pub(crate) use chinwag_api::cell::key_path;

/// Formats a key and its field path as command-line arguments: `user --field address`.
pub(crate) fn key_arguments(key: &str, field: &[String]) -> String {
    let fields: String = field.iter().map(|name| format!(" --field {}", text::argument(name))).collect();
    format!("{}{fields}", text::argument(key))
}

/// A value on one line, cut at 200 characters.
pub(crate) fn quoted_value(value: &Bytes) -> String {
    const CHARS_MAX: usize = 200;
    let text = value.to_string();
    match text.char_indices().nth(CHARS_MAX) {
        Some((at, _)) => format!("{}…\" ({})", &text[..at], human::size(value.as_bytes().len() as u64)),
        None => text,
    }
}

/// Joins the parts of a row, and cuts `value` so that the row fits in `width` columns. Without a width, as in
/// a pipe, the value stays whole.
pub(crate) fn fit_row(start: &str, value: &str, note: &str, width: Option<usize>) -> String {
    // A row with a very long key overflows, and still shows how its value begins.
    const VALUE_WIDTH_MIN: usize = 8;
    let Some(width) = width else { return format!("{start}{value}{note}") };
    let room = width.saturating_sub(text::width(start) + text::width(note));
    format!("{start}{}{note}", text::cut(value, room.max(VALUE_WIDTH_MIN)))
}

/// A cell's content on one line.
#[warn(clippy::wildcard_enum_match_arm)]
pub(crate) fn summary(content: &Content) -> String {
    match content {
        Content::Register { value, siblings } if siblings.len() > 1 => {
            format!("{} ({} in conflict)", quoted_value(value), siblings.len())
        }
        Content::Register { value, .. } => quoted_value(value),
        Content::Counter { count, siblings } if siblings.len() > 1 => {
            format!("{count} ({} in conflict)", siblings.len())
        }
        Content::Counter { count, .. } => count.to_string(),
        Content::Set { elements } => text::values(elements),
        Content::Flag { .. } => "on".into(),
        Content::Map { fields } => text::count(fields.len() as u64, "field"),
        Content::Conflict { .. } => "…".into(),
        other => other.kind().to_string(),
    }
}

/// Like [`summary`], but a large set is cut after its first elements.
pub(crate) fn brief(content: &Content) -> String {
    const ELEMENTS_MAX: usize = 8;
    match content {
        Content::Set { elements } => {
            let first: Vec<String> = elements.iter().take(ELEMENTS_MAX).map(quoted_value).collect();
            match elements.len().saturating_sub(ELEMENTS_MAX) {
                0 => first.join(" "),
                more => format!("{} and {} more", first.join(" "), text::thousands(more as u64)),
            }
        }
        Content::Conflict { contents } => contents.iter().map(brief).collect::<Vec<_>>().join(" or "),
        other => summary(other),
    }
}

/// Formats the value of a key after a change.
pub(crate) fn change_value(what: &AppliedOp) -> String {
    let value = |value: &Bytes| quoted_value(value);
    #[warn(clippy::wildcard_enum_match_arm)]
    match what {
        AppliedOp::Set { value: v }
        | AppliedOp::Merge { value: v }
        | AppliedOp::Add { value: v }
        | AppliedOp::Rm { value: v } => value(v),
        AppliedOp::Del {} => text::UNKNOWN.into(),
        AppliedOp::Enable {} => "on".into(),
        AppliedOp::Disable {} => "off".into(),
        AppliedOp::Incr { by, count } => format!("{count} ({:+})", by.0),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_value_of_a_row_is_cut_and_only_on_a_terminal() {
        let row = |value, width| fit_row("key  ", value, " (note)", width);
        assert_eq!(row("0123456789", None), "key  0123456789 (note)");
        assert_eq!(row("0123456789", Some(22)), "key  0123456789 (note)");
        assert_eq!(row("0123456789", Some(21)), "key  01234567… (note)");
        assert_eq!(row("0123456789", Some(1)), "key  0123456… (note)");
        assert_eq!(row("日本語日本語", Some(21)), "key  日本語日… (note)");
    }
}
