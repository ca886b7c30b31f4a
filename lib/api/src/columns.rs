//! Text on a terminal: its width in columns, padding, and line breaks.
//!
//! A Japanese letter takes two columns, and a combining mark or a colour code none. So neither the length of a
//! string nor the padding of `format!`, which counts characters, aligns a table.

use textwrap::core::{Word, display_width};
use textwrap::wrap_algorithms::wrap_first_fit;

/// The columns that `text` takes.
pub fn width(text: &str) -> usize {
    display_width(text)
}

/// `text`, followed by spaces up to `columns`.
pub fn pad(text: &str, columns: usize) -> String {
    text.to_owned() + &padding(text, columns)
}

/// `text`, preceded by spaces up to `columns`.
pub fn pad_left(text: &str, columns: usize) -> String {
    padding(text, columns) + text
}

fn padding(text: &str, columns: usize) -> String {
    " ".repeat(columns.saturating_sub(width(text)))
}

/// Joins `parts` with spaces, in rows of at most `columns`. A row breaks only between two parts. Each further
/// row leaves room for `indent` columns, which the caller adds.
pub fn wrap(parts: &[impl AsRef<str>], columns: usize, indent: usize) -> Vec<String> {
    let spaced = Vec::from_iter(parts.iter().map(|part| format!("{} ", part.as_ref())));
    let words = Vec::from_iter(spaced.iter().map(|part| Word::from(part)));
    let widths = [columns, columns.saturating_sub(indent)].map(|width| width as f64);
    let join = |row: &[Word<'_>]| {
        let text = String::from_iter(row.iter().flat_map(|word| [word.word, word.whitespace]));
        text.trim_end().to_owned()
    };
    wrap_first_fit(&words, &widths).into_iter().map(join).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wide_letters_take_two_columns_and_colours_none() {
        assert_eq!(pad("設定", 6), "設定  ");
        assert_eq!(pad_left("\x1b[2mab\x1b[0m", 3), " \x1b[2mab\x1b[0m");
        assert_eq!(wrap(&["設定", "a", "b c", "d"], 6, 2), ["設定 a", "b c", "d"]);
    }
}
