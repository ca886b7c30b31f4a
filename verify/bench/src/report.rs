//! Output of results: one JSON object, or a table.

use serde_json::Value;
use std::io::{self, Write as _};
use std::process::ExitCode;

/// Prints an error, if any, and returns the program's exit code.
pub fn end(result: anyhow::Result<ExitCode>) -> ExitCode {
    result.unwrap_or_else(|error| {
        note(&format!("error: {error:#}"));
        ExitCode::FAILURE
    })
}

/// Prints a progress message on standard error.
pub fn note(text: &str) {
    // A closed standard error is ignored.
    let _ = writeln!(io::stderr(), "{text}");
}

/// Prints a result as one JSON object, or else as `text`.
pub fn print(json: bool, result: &Value, text: &str) -> io::Result<()> {
    let mut stdout = io::stdout().lock();
    if json { writeln!(stdout, "{result:#}") } else { write!(stdout, "{text}") }
}

/// Formats rows under a header in columns: the first left-aligned, the others right-aligned.
pub fn table(head: &[&str], rows: &[Vec<String>]) -> String {
    let head: Vec<String> = head.iter().map(|cell| (*cell).to_owned()).collect();
    let lines = || std::iter::once(&head).chain(rows);
    let widths: Vec<usize> = (0..head.len())
        .map(|column| lines().filter_map(|row| row.get(column)).map(|cell| cell.chars().count()).max())
        .map(Option::unwrap_or_default)
        .collect();
    let mut text = String::new();
    for row in lines() {
        let cells = row.iter().zip(&widths).enumerate().map(|(column, (cell, width))| {
            if column == 0 { format!("{cell:<width$}") } else { format!("{cell:>width$}") }
        });
        text.push_str(cells.collect::<Vec<_>>().join("  ").trim_end());
        text.push('\n');
    }
    text
}

/// A duration in a suitable unit.
pub fn us(us: f64) -> String {
    match us {
        us if us < 1_000.0 => format!("{us:.0} us"),
        us if us < 100_000.0 => format!("{:.2} ms", us / 1e3),
        us if us < 1_000_000.0 => format!("{:.0} ms", us / 1e3),
        us => format!("{:.2} s", us / 1e6),
    }
}

/// A rate or ratio with about three digits; a dash for NaN, which stands for a figure that doesn't apply.
pub fn number(number: f64) -> String {
    match number {
        n if n.is_nan() => "-".to_owned(),
        n if n >= 100.0 => format!("{n:.0}"),
        n if n >= 10.0 => format!("{n:.1}"),
        n => format!("{n:.2}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_columns_are_padded_to_their_widest_cell() {
        let rows = vec![vec!["a".into(), "100".into()], vec!["long".into(), "2".into()]];
        assert_eq!(table(&["", "n"], &rows), "        n\na     100\nlong    2\n");
    }

    #[test]
    fn durations_and_numbers_are_formatted_by_magnitude() {
        assert_eq!([9.4, 2_400.0, 10_000_300.0].map(us), ["9 us", "2.40 ms", "10.00 s"]);
        assert_eq!([0.5, 12.34, 1234.5].map(number), ["0.50", "12.3", "1234"]);
    }
}
