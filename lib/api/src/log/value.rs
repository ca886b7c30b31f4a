//! The text of a field's value, which can neither control a terminal nor imitate another line.

use chinwag_base::key::printable;
use serde_json::Value;

/// Formats a field's value, quoted if it would run into the next field.
pub(super) fn format_value(value: &Value) -> String {
    let plain = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let text = match value {
        Value::Array(items) => items.iter().map(plain).collect::<Vec<_>>().join(","),
        value => plain(value),
    };
    if text.is_empty() || text.contains(|c: char| is_blank(c) && !c.is_control() || c == '"' || c == '=') {
        quoted(&text)
    } else {
        printable(&text).into_owned()
    }
}

/// A text in quotes, with its own quotes and its control characters escaped.
pub(super) fn quoted(text: &str) -> String {
    let escaped = text.replace('"', "\\\"");
    format!("\"{}\"", escape_padding(&printable(&escaped)))
}

/// Escapes each space that follows another. A value could otherwise fill the terminal's row, and continue
/// like a line of its own.
fn escape_padding(text: &str) -> String {
    let mut escaped = String::new();
    let mut follows_space = false;
    for c in text.chars() {
        match is_blank(c) && follows_space {
            true => escaped.extend(c.escape_unicode()),
            false => escaped.push(c),
        }
        // Marks and format characters have no width. Rust escapes them for debugging.
        follows_space = is_blank(c) || follows_space && !c.is_ascii() && c.escape_debug().len() > 1;
    }
    escaped
}

/// Whether a terminal shows `c` as a space. That includes the empty Braille pattern and the Hangul fillers.
pub(super) fn is_blank(c: char) -> bool {
    c.is_whitespace() || matches!(c, '\u{2800}' | '\u{115f}' | '\u{1160}' | '\u{3164}' | '\u{ffa0}')
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn no_kind_of_space_can_fill_a_row() {
        for padding in [" ", "\u{a0}", " \u{200b}", " \u{301}", "\u{2800}", "\u{3164}"] {
            let shown = format_value(&json!(padding.repeat(80)));
            assert_eq!(shown.chars().filter(|c| is_blank(*c)).count(), 1, "{shown}");
        }
    }

    #[test]
    fn values_are_quoted_and_control_characters_escaped() {
        assert_eq!(format_value(&json!("plain")), "plain");
        assert_eq!(format_value(&json!("two words")), "\"two words\"");
        assert_eq!(format_value(&json!("a\u{1b}[2Jb\nc")), "a\\u{1b}[2Jb\\nc");
        assert_eq!(format_value(&json!(["a b", "c\n"])), "\"a b,c\\n\"");
        assert_eq!(format_value(&json!("")), "\"\"");
        assert_eq!(format_value(&json!(7)), "7");
    }
}
