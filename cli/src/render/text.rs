//! Numbers, lists and tables as text.

use chinwag_api::Bytes;
use chinwag_api::columns;
use chinwag_api::english;
use chinwag_base::Address;
use chinwag_base::key::printable;

pub(crate) use chinwag_api::columns::width;
pub(crate) use chinwag_api::english::{count, list, thousands};

/// The placeholder for an unknown value in a table.
pub(crate) const UNKNOWN: &str = "–";

/// Follows a count of copies that is below its total only because the command hasn't waited for the rest.
pub(crate) const MORE_COPIES: &str = " · more copies follow";

/// Formats the count of unreplicated writes: `2 writes may be only on this machine`. `None` for zero.
///
/// The count may be too high after a crash, because acknowledgements are stored lazily.
pub(crate) fn format_unreplicated_writes(writes: u64) -> Option<String> {
    (writes > 0).then(|| format!("{} may be only on this machine", count(writes, "write")))
}

/// Escapes and lists the first few names of keys or members: `a, b and 3 more`.
pub(crate) fn names(names: &[String]) -> String {
    first_names(names, names.len() as u64)
}

/// Escapes and lists all names, for a reader who has to act on each.
pub(crate) fn all_names(names: &[String]) -> String {
    list(&Vec::from_iter(names.iter().map(|name| printable(name).into_owned())))
}

/// The most names that [`names`] lists.
pub(crate) const NAMED_MAX: usize = 8;

/// Like [`names`], for the first of `count` names.
pub(crate) fn first_names(names: &[String], count: u64) -> String {
    let shown = Vec::from_iter(names.iter().take(NAMED_MAX).map(|name| printable(name).into_owned()));
    english::list_of_total(&shown, count)
}

/// Formats a path, key or pattern as one argument of a suggested command.
pub(crate) fn argument(word: impl AsRef<std::ffi::OsStr>) -> String {
    printable(&chinwag_os::hints::quote(word)).into_owned()
}

/// The first address, without its transport.
pub(crate) fn address(addresses: &[Address]) -> String {
    addresses.first().map_or_else(|| UNKNOWN.into(), |a| a.socket.to_string())
}

/// Quoted values with spaces between them.
pub(crate) fn values(values: &[Bytes]) -> String {
    values.iter().map(Bytes::to_string).collect::<Vec<_>>().join(" ")
}

/// Escapes every character that can control a terminal, except newlines and tabs.
pub(crate) fn lines(text: &str) -> String {
    let clean = |piece: &str| printable(piece).into_owned();
    let line = |line: &str| line.split('\t').map(clean).collect::<Vec<_>>().join("\t");
    text.split('\n').map(line).collect::<Vec<_>>().join("\n")
}

/// Truncates `text` to `width` columns, and ends it with an ellipsis if it was truncated.
pub(crate) fn cut(text: &str, width: usize) -> String {
    let mut used = 0;
    let mut kept = String::new();
    // The number of characters is limited too: combining marks have no width,
    // and a letter can have thousands of them.
    for (n, letter) in text.chars().enumerate() {
        used += columns::width(letter.encode_utf8(&mut [0; 4]));
        if used > width || n > 4 * width {
            while columns::width(&kept) + 1 > width && kept.pop().is_some() {}
            return if width == 0 { String::new() } else { kept + "…" };
        }
        kept.push(letter);
    }
    kept
}

/// Like [`cut`], but keeps the end of the id in `raspberrypi~q7Vf`, which tells two members apart.
pub(crate) fn cut_label(label: &str, columns: usize) -> String {
    let (name, suffix) = label.split_at(label.rfind('~').unwrap_or(label.len()));
    match columns.checked_sub(suffix.len()) {
        Some(room) => cut(name, room) + suffix,
        None => cut(label, columns),
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Align {
    /// Left-aligned, for words.
    Left,
    /// Right-aligned, for numbers.
    Right,
}

/// Rows in columns, two spaces apart. The last column is not padded.
pub(crate) fn table(columns: &[(&str, Align)], rows: &[Vec<String>]) -> Vec<String> {
    let heading: Vec<String> = columns.iter().map(|(name, _)| (*name).to_owned()).collect();
    let mut all_rows = vec![&heading];
    all_rows.extend(rows);

    let mut widths = vec![0; columns.len()];
    for row in &all_rows {
        for (cell, width) in row.iter().zip(&mut widths) {
            *width = columns::width(cell).max(*width);
        }
    }

    let mut lines = Vec::new();
    for row in all_rows {
        let mut cells = Vec::new();
        for (column, cell) in row.iter().take(columns.len()).enumerate() {
            let (_, align) = &columns[column];
            let width = widths[column];
            cells.push(match align {
                Align::Left => columns::pad(cell, width),
                Align::Right => columns::pad_left(cell, width),
            });
        }
        lines.push(cells.join("  ").trim_end().to_owned());
    }
    lines
}

/// Breaks a line between words, and indents the further rows. It keeps runs of spaces, as in a table.
pub(crate) fn wrap(line: &str, columns: usize) -> String {
    columns::wrap(&Vec::from_iter(line.split(' ')), columns, 2).join("\n  ")
}

/// A problem's message and its hint, on one line.
pub(crate) fn problem(problem: &chinwag_api::Problem) -> String {
    let hint = problem.hint.as_ref().map(|hint| format!("; {hint}")).unwrap_or_default();
    chinwag_base::key::printable(&format!("{}{hint}", problem.message)).into_owned()
}

/// `, says pi`, after a fact that this daemon has from another member.
pub(crate) fn says(witness: &Option<String>) -> String {
    witness.as_deref().map(|name| format!(", says {}", printable(name))).unwrap_or_default()
}

/// `all 3 members`.
pub(crate) fn format_all_members(members: u64) -> String {
    if members == 2 { "both members".to_owned() } else { format!("all {members} members") }
}

/// `; on cleo's disk; left for bob at relay.example.org`, for the members that a write or a file is sent to.
pub(crate) fn format_sent(deliveries: &[chinwag_api::Delivery]) -> String {
    let places = chinwag_api::mail::describe(deliveries.iter().filter(|it| it.place.is_sent()));
    places.iter().flat_map(|place| ["; ".into(), printable(place)]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cut_label_keeps_the_end_of_its_id() {
        assert_eq!(
            [16, 10, 3].map(|n| cut_label("raspberrypi~q7Vf", n)),
            ["raspberrypi~q7Vf", "rasp…~q7Vf", "ra…"]
        );
    }

    #[test]
    fn tables_line_up_and_have_no_trailing_space() {
        let rows =
            vec![vec!["größe".into(), "–".into(), "x".into()], vec!["b".into(), "12".into(), String::new()]];
        let text = table(&[("NAME", Align::Left), ("φ", Align::Right), ("ADDRESS", Align::Left)], &rows);
        assert_eq!(text, ["NAME    φ  ADDRESS", "größe   –  x", "b      12"]);
    }

    #[test]
    fn a_table_counts_columns_and_not_characters() {
        let rows = [["設定", "1"], ["theme", "2"]].map(|row| row.map(String::from).to_vec());
        let text = table(&[("KEY", Align::Left), ("N", Align::Right)], &rows);
        assert_eq!(text, ["KEY    N", "設定   1", "theme  2"]);
    }

    #[test]
    fn wrapping_keeps_words_and_alignment() {
        assert_eq!(wrap(" a  φ b unbreakable c", 5), " a  φ\n  b\n  unbreakable\n  c");
    }

    #[test]
    fn multiline_text_keeps_newlines_and_escapes_control_characters() {
        assert_eq!(lines("a\tb\nc\u{1b}[2J\r"), "a\tb\nc\\u{1b}[2J\\r");
    }
}
