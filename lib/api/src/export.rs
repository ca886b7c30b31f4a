//! The file format of `chinwag data export`, of snapshots and of backups of replaced values:
//! one [`Cell`] per line, as JSON.
//!
//! ```text
//! {"schema":"chinwag.cell/1","key":"a","kind":"flag","on":true,"checksum":"5d0c2a71"}
//! {"schema":"chinwag.cell/1","key":"b","kind":"flag","on":true,"lines":2,"checksum":"e3b04c19"}
//! ```
//!
//! `checksum` is the last field of each line and covers the bytes before it. The last line has the number of
//! `lines`. So a reader detects a changed byte, a missing line and a missing end, while tools like `jq`,
//! `grep` and `wc -l` still see one key per line.
//!
//! Several concatenated exports are a valid file.
//! A line without a checksum, such as a hand-written line, isn't verified.

mod file;

pub use file::{ExportFile, UNDO_PREFIX, is_copy_of};

use crate::Cell;
use crate::schema::to_printable_json;
use chinwag_base::{Digest, hex};

const CHECKSUM: &str = ",\"checksum\":\"";
const CHECKSUM_DIGITS: usize = 8;
const LINES: &str = ",\"lines\":";

/// Encodes these cells as a complete export.
pub fn encode<'a>(cells: impl IntoIterator<Item = &'a Cell>) -> String {
    let mut encoder = Encoder::default();
    encoder.push(cells) + &encoder.finish()
}

/// Encodes an export page by page.
#[derive(Debug, Default)]
pub struct Encoder {
    /// The latest line without its closing brace. The line is buffered, because the last line gets the
    /// additional field `lines`.
    latest: Option<String>,
    lines: u64,
}

impl Encoder {
    /// Adds cells, and returns the lines that are complete.
    pub fn push<'a>(&mut self, cells: impl IntoIterator<Item = &'a Cell>) -> String {
        let mut text = String::new();
        for cell in cells {
            let mut open = to_printable_json(cell);
            open.pop();
            text.extend(self.latest.replace(open).map(close));
            self.lines += 1;
        }
        text
    }

    /// Returns the last line, or an empty string if there were no cells.
    pub fn finish(self) -> String {
        self.latest.map(|open| close(format!("{open}{LINES}{}", self.lines))).unwrap_or_default()
    }
}

fn close(open: String) -> String {
    [&open, CHECKSUM, &checksum(open.as_bytes()), "\"}\n"].concat()
}

fn checksum(bytes: &[u8]) -> String {
    hex::encode(&Digest::of("chinwag export", bytes).to_bytes()[..CHECKSUM_DIGITS / 2])
}

/// The ways in which an export can be damaged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Damage {
    /// A line doesn't match its checksum.
    #[error("the line does not match its checksum")]
    Checksum,
    /// Lines were removed or repeated.
    #[error("{written} lines were written, and the file has {found}")]
    Count {
        /// The line count that the last line states.
        written: u64,
        /// The number of lines with a checksum.
        found: u64,
    },
    /// The file is cut short.
    #[error("its last line is missing")]
    Cut,
}

/// Verifies an export line by line.
#[derive(Debug, Default)]
pub struct Verifier {
    /// Lines with a checksum since the end of the previous export.
    lines: u64,
}

impl Verifier {
    /// Verifies the next line, given without its newline. Returns whether it has a checksum.
    ///
    /// # Errors
    /// [`Damage::Checksum`], or [`Damage::Count`] for an intact last line.
    /// Verification can continue after the latter.
    pub fn line(&mut self, line: &[u8]) -> Result<bool, Damage> {
        let Some((covered, digits)) = split_checksum(line) else { return Ok(false) };
        if checksum(covered).as_bytes() != digits {
            return Err(Damage::Checksum);
        }
        self.lines += 1;
        let Some(written) = number_of_lines(covered) else { return Ok(true) };
        let found = std::mem::take(&mut self.lines);
        if found == written { Ok(true) } else { Err(Damage::Count { written, found }) }
    }

    /// Checks, at the end of the file, that the last export is complete.
    ///
    /// # Errors
    /// [`Damage::Cut`].
    pub fn finish(self) -> Result<(), Damage> {
        if self.lines == 0 { Ok(()) } else { Err(Damage::Cut) }
    }
}

/// Splits a line into the bytes that its checksum covers, and the checksum's digits.
fn split_checksum(line: &[u8]) -> Option<(&[u8], &[u8; CHECKSUM_DIGITS])> {
    let (rest, digits) = line.strip_suffix(b"\"}")?.split_last_chunk()?;
    Some((rest.strip_suffix(CHECKSUM.as_bytes())?, digits))
}

fn number_of_lines(covered: &[u8]) -> Option<u64> {
    let (rest, digits) = covered.split_at(covered.iter().rposition(|byte| !byte.is_ascii_digit())? + 1);
    rest.ends_with(LINES.as_bytes()).then(|| std::str::from_utf8(digits).ok()?.parse().ok())?
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Content, from_json};

    fn cells() -> Vec<Cell> {
        let tricky = Content::Register { value: ",\"lines\":1\u{9b}".into(), siblings: Vec::new() };
        vec![
            Cell::new("a", Content::counter(1)),
            Cell::new("b", tricky),
            Cell::new("c", Content::Flag { on: true }),
        ]
    }

    fn read(file: &[u8]) -> Result<Vec<Cell>, String> {
        let mut verifier = Verifier::default();
        let mut cells = Vec::new();
        for line in file.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()) {
            verifier.line(line).map_err(|damage| damage.to_string())?;
            cells.push(from_json(line)?);
        }
        verifier.finish().map_err(|damage| damage.to_string())?;
        Ok(cells)
    }

    #[test]
    fn concatenated_exports_and_lines_without_checksum_are_accepted() {
        let file = encode(&cells());
        let plain = crate::to_json(&cells()[0]);
        assert!(!file.contains('\u{9b}'), "it controls a terminal");
        let all = read(format!("{file}{plain}\n{file}").as_bytes()).unwrap();
        assert_eq!(all, [cells(), cells()[..1].to_vec(), cells()].concat());
        assert_eq!(encode(&[]), "");
    }

    #[test]
    fn a_truncated_export_is_refused() {
        let file = encode(&cells());
        for len in 1..file.len() - 1 {
            assert!(read(&file.as_bytes()[..len]).is_err(), "cut at {len}");
        }
    }

    #[test]
    fn an_export_with_any_flipped_bit_is_refused() {
        let file = encode(&cells()).into_bytes();
        for bit in 0..8 * (file.len() - 1) {
            let mut flipped = file.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(read(&flipped).is_err(), "{}", String::from_utf8_lossy(&flipped));
        }
    }

    #[test]
    fn an_export_with_a_missing_line_is_refused() {
        let file = encode(&cells());
        for line in file.split_inclusive('\n') {
            assert!(read(file.replace(line, "").as_bytes()).is_err(), "without {line}");
        }
    }
}
