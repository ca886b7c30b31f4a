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

/// Escapes characters that could control a terminal.
pub fn printable(text: &str) -> Cow<'_, str> {
    if text.contains(is_unprintable) {
        let escape = |c: char| -> String {
            if is_unprintable(c) { c.escape_default().to_string() } else { c.to_string() }
        };
        Cow::Owned(text.chars().map(escape).collect())
    } else {
        Cow::Borrowed(text)
    }
}
