//! Reads a file in the format of [`chinwag_api::export`], or in that of `consul kv export`.

use super::consul;
use super::omitted::OmittedValues;
use crate::input::{Lines, at_line};
use crate::render::output::Output;
use chinwag_api::export::{Damage, Verifier};
use chinwag_api::{Cell, Failure, Kind, from_json};
use chinwag_base::limits::CELL_JSON_BYTES_MAX;
use std::path::Path;

/// Whether lines of an export may be missing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Completeness {
    Whole,
    Partial,
}

/// The content of a file.
#[derive(Debug, Default)]
pub(crate) struct Export {
    /// The cells, each with its line number.
    pub(crate) cells: Vec<(u64, Cell)>,
    /// The values that no cell can hold.
    pub(crate) omitted: OmittedValues,
}

/// Reads the cells that `is_wanted` selects from a file or from standard input.
///
/// All cells are buffered in memory, so that a damaged file or pipe is refused before its first key is written.
///
/// # Errors
/// `check_failed` if the file has changed since it was written; `bad_request` if it can't be read or parsed.
pub(crate) fn read(
    file: Option<&Path>,
    completeness: Completeness,
    is_wanted: impl Fn(&Cell) -> bool,
    out: &mut Output,
) -> Result<Export, Failure> {
    let judge = |damage: Damage, line| match damage {
        Damage::Checksum => Err(at_line(line, damaged_export_failure("the file is damaged", damage))),
        _ if completeness == Completeness::Partial => Ok(()),
        _ => Err(damaged_export_failure("the file is incomplete", damage)),
    };
    let mut lines = Lines::open(file, CELL_JSON_BYTES_MAX, out)?;
    let (mut verifier, mut cells) = (Verifier::default(), Vec::new());
    let mut is_first = true;
    while let Some(line) = lines.next()? {
        if is_first && line.bytes.starts_with(b"[") {
            let mut export = consul::read(line, lines)?;
            export.cells.retain(|(_, cell)| is_wanted(cell));
            return Ok(export);
        }
        is_first = false;
        verifier.line(&line.bytes).map(drop).or_else(|damage| judge(damage, line.number))?;
        let cell = from_json(&line.bytes)
            .map_err(|why| line.parse_failure("this is not a line of an export", why))?;
        if is_wanted(&cell) {
            cells.push((line.number, cell));
        }
    }
    verifier.finish().or_else(|damage| judge(damage, 0))?;
    Ok(Export { cells, omitted: OmittedValues::default() })
}

fn damaged_export_failure(message: &str, damage: Damage) -> Failure {
    Failure::new(Kind::CheckFailed, message).because(damage.to_string()).because("nothing was written")
}
