//! The tables of `history`: the values of one key, and the changes to many keys and files.

use crate::render::output::{Output, Tone};
use crate::render::text::{self, Align, UNKNOWN};
use crate::render::time::{day_and_time, timestamp};
use crate::render::value::{fit_row, key_path};
use chinwag_api::columns;
use chinwag_api::{AppliedOp, FileChange, KeyChange, KeyChanges, PastWrite, human};
use chinwag_base::key::printable;
use std::io;

struct Row {
    at_unix_ms: u64,
    /// The cells before the value.
    cells: Vec<String>,
    value: String,
    /// Follows the value, and is never cut.
    note: String,
}

pub(super) fn print_values(out: &mut Output, writes: &[PastWrite]) -> io::Result<()> {
    let columns =
        [("BACK", Align::Right), ("WRITTEN", Align::Left), ("ORIGIN", Align::Left), ("OP", Align::Left)];
    let mut rows = Vec::new();
    for write in writes {
        if write.gap_after {
            rows.push(gap_row(write));
        }
        rows.push(value_row(write));
    }
    print(out, &columns, &rows)
}

pub(super) fn print_changes(out: &mut Output, found: &KeyChanges) -> io::Result<()> {
    const ARRIVED: usize = 1;
    let mut columns = ["WHEN", "ARRIVED", "WRITER", "OP", "KEY"].map(|name| (name, Align::Left)).to_vec();
    let mut rows = Vec::from_iter(found.changes.iter().map(key_row).chain(found.files.iter().map(file_row)));
    // The sort is stable, so the writes of one millisecond keep the daemon's order.
    rows.sort_by_key(|row| row.at_unix_ms);
    if rows.iter().all(|row| row.cells[ARRIVED].is_empty()) {
        columns.remove(ARRIVED);
        for row in &mut rows {
            row.cells.remove(ARRIVED);
        }
    }
    print(out, &columns, &rows)
}

/// Prints `columns`, and then the values in the rest of the terminal's width.
fn print(out: &mut Output, columns: &[(&str, Align)], rows: &[Row]) -> io::Result<()> {
    let starts = text::table(columns, &Vec::from_iter(rows.iter().map(|row| row.cells.clone())));
    let width = starts.iter().map(|start| columns::width(start)).max().unwrap_or(0);
    out.line(&out.paint(Tone::Heading, &format!("{}  VALUE", columns::pad(&starts[0], width))))?;
    let row_width = out.row_width();
    for (start, row) in starts[1..].iter().zip(rows) {
        let note = if row.value.is_empty() { row.note.trim_start() } else { &row.note };
        out.line(fit_row(&columns::pad(start, width + 2), &row.value, note, row_width).trim_end())?;
    }
    Ok(())
}

fn value_row(write: &PastWrite) -> Row {
    let back = write.back.map_or_else(|| UNKNOWN.to_owned(), |back| back.to_string());
    let cells = vec![back, written(write, timestamp), writer(write), write.what.name().to_owned()];
    Row { at_unix_ms: write.at_unix_ms, cells, value: value(write), note: note(write) }
}

fn gap_row(older: &PastWrite) -> Row {
    let cells = [UNKNOWN, UNKNOWN, UNKNOWN, "gap"].map(str::to_owned).to_vec();
    let note = "(values may be missing here)".to_owned();
    Row { at_unix_ms: older.at_unix_ms, cells, value: String::new(), note }
}

fn key_row(change: &KeyChange) -> Row {
    let write = &change.write;
    let cells = vec![
        written(write, day_and_time),
        change.arrived_unix_ms.map(day_and_time).unwrap_or_default(),
        writer(write),
        write.what.name().to_owned(),
        key_path(&change.key, &change.field),
    ];
    let value = change.was.as_ref().map_or_else(|| value(write), |was| format!("was {was}"));
    Row { at_unix_ms: write.at_unix_ms, cells, value, note: note(write) }
}

fn file_row(change: &FileChange) -> Row {
    let (op, was) = if change.removed { ("file rm", "was ") } else { ("file put", "") };
    let cells = vec![
        day_and_time(change.at_unix_ms),
        change.arrived_unix_ms.map(day_and_time).unwrap_or_default(),
        printable(&change.origin).into_owned(),
        op.to_owned(),
        printable(&change.name).into_owned(),
    ];
    let value = format!("{was}{}", human::size(change.bytes));
    Row { at_unix_ms: change.at_unix_ms, cells, value, note: String::new() }
}

/// The time of a write. Of one without a writer, only the time of its arrival is known. A state transfer dates
/// only the values of registers.
pub(super) fn written(write: &PastWrite, format: fn(u64) -> String) -> String {
    let is_undated =
        write.origin.is_none() || write.transferred && !matches!(write.what, AppliedOp::Set { .. });
    format!("{}{}", if is_undated { "before " } else { "" }, format(write.at_unix_ms))
}

fn writer(write: &PastWrite) -> String {
    printable(write.origin.as_deref().unwrap_or(UNKNOWN)).into_owned()
}

fn value(write: &PastWrite) -> String {
    match &write.what {
        AppliedOp::Incr { by, count } => format!("{:+} to {}", by.0, count.0),
        what => what.value().map(ToString::to_string).unwrap_or_default(),
    }
}

fn note(write: &PastWrite) -> String {
    let conflict = match (write.current, write.concurrent) {
        (true, true) => "  (in conflict)",
        (false, true) => "  (was in conflict)",
        (_, false) => "",
    };
    let transfer = match (write.transferred, &write.what) {
        (false, _) => "",
        (true, AppliedOp::Set { .. }) => "  (until a state transfer)",
        (true, _) => "  (found by a state transfer)",
    };
    format!("{conflict}{transfer}")
}
