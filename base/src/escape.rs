//! Makes text from other machines safe to print.
//!
//! A terminal executes the control characters in its output. For example, the escape character followed by
//! `[2J` clears the screen. [`printable`] turns that into the harmless text `\u{1b}[2J`.

use std::borrow::Cow;

/// Whether a character could control a terminal: C0 and C1 controls, line separators, and marks that change
/// the text direction.
pub fn is_unprintable(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{200e}' | '\u{200f}' | '\u{feff}')
}

/// Whether any character of `text` [is unprintable](is_unprintable).
pub fn has_unprintable(text: &str) -> bool {
    !is_printable_ascii(text) && text.contains(is_unprintable)
}

/// The loop has no early exit, so that the compiler checks many bytes with one instruction.
pub(crate) fn is_printable_ascii(text: &str) -> bool {
    text.bytes().fold(true, |are_all, byte| are_all & matches!(byte, b' '..=b'~'))
}

/// Escapes characters that could control a terminal.
pub fn printable(text: &str) -> Cow<'_, str> {
    if has_unprintable(text) {
        let escape = |c: char| -> String {
            if is_unprintable(c) { c.escape_default().to_string() } else { c.to_string() }
        };
        Cow::Owned(text.chars().map(escape).collect())
    } else {
        Cow::Borrowed(text)
    }
}
