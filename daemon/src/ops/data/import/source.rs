//! Reads the file of an import: a snapshot, or a request's body.
//!
//! The file is read twice, first to verify it and then in pages. So a damaged file writes nothing, and a
//! large one takes little memory. For that, a body is copied to the disk.

use super::{Record, consul};
use bytes::Bytes;
use chinwag_api::export::{Damage, Verifier};
use chinwag_api::lines::{Lines, at_line};
use chinwag_api::{Failure, Kind, Pattern, from_json, human, json};
use chinwag_base::limits::{CELL_JSON_BYTES_MAX, IMPORT_BYTES_MAX};
use chinwag_os::fs::open_private;
use chinwag_os::task::spawn_blocking;
use futures::{Stream, TryStreamExt as _};
use std::fs::File;
use std::io::{self, BufReader, Seek as _};
use std::path::Path;
use std::pin::pin;
use tokio::io::AsyncWriteExt as _;
use tokio::sync::mpsc::Sender;

/// The most lines in a page.
const PAGE_LINES_MAX: usize = 256;
/// The size of values from which a page is full.
const PAGE_BYTES_MAX: usize = 1024 * 1024;

/// What the reader accepts.
#[derive(Clone, Copy)]
pub(super) struct ReadOptions {
    /// Whether lines may be missing.
    pub(super) is_partial: bool,
    /// The most JSON values that are parsed at once.
    pub(super) values_max: usize,
}

/// Copies `body` to a file in `dir`. The file has no name, so it disappears when it is closed,
/// also in a crash.
pub(super) async fn receive(
    dir: &Path,
    body: impl Stream<Item = Result<Bytes, Failure>>,
) -> Result<File, Failure> {
    let failed = |error: io::Error| {
        Failure::new(Kind::Storage, format!("cannot keep a copy of the input in {}", dir.display()))
            .caused_by(error)
            .because("nothing was written")
    };

    let path = dir.join(format!("import-{:016x}", rand::random::<u64>()));
    let create = move || open_private(&path).and_then(|file| std::fs::remove_file(&path).map(|()| file));
    let created = spawn_blocking(create).await.unwrap_or_else(|panic| Err(panic.into()));
    let mut file = tokio::fs::File::from_std(created.map_err(failed)?);

    let mut body = pin!(body);
    let mut bytes = 0;
    while let Some(piece) = body.try_next().await? {
        bytes += piece.len() as u64;
        if bytes > IMPORT_BYTES_MAX {
            let message = format!("an import has at most {}", human::size(IMPORT_BYTES_MAX));
            return Err(Failure::new(Kind::TooLarge, message).because("nothing was written"));
        }
        file.write_all(&piece).await.map_err(failed)?;
    }

    file.flush().await.map_err(failed)?;
    Ok(file.into_std().await)
}

/// Verifies `file`, and then sends the records that match a pattern, until the receiver is dropped.
/// It blocks.
///
/// A page has each key once, so that a second line for a key is planned after the first is written.
///
/// # Errors
/// `check_failed` if the file has changed since it was written; `bad_request` if it can't be read or parsed;
/// `too_large` if a line exceeds a limit.
pub(super) fn send_pages(
    file: &File,
    options: ReadOptions,
    patterns: &[Pattern],
    pages: &Sender<Vec<Record>>,
) -> Result<(), Failure> {
    read(file, options, &mut |_| !pages.is_closed())?;

    let mut page = Vec::<Record>::new();
    let mut bytes = 0;
    read(file, options, &mut |record| {
        let key = &record.cell.key;
        if patterns.iter().any(|pattern| pattern.matches(key)) {
            let is_full = page.len() == PAGE_LINES_MAX || bytes >= PAGE_BYTES_MAX;
            if is_full || page.iter().any(|earlier| earlier.cell.key == *key) {
                let _ = pages.blocking_send(std::mem::take(&mut page));
                bytes = 0;
            }
            bytes += record.cell.content.bytes();
            page.push(record);
        }
        !pages.is_closed()
    })?;

    if !page.is_empty() {
        let _ = pages.blocking_send(page);
    }
    Ok(())
}

/// Passes each record to `take`, until that returns false.
fn read(mut file: &File, options: ReadOptions, take: &mut dyn FnMut(Record) -> bool) -> Result<(), Failure> {
    let ReadOptions { is_partial, values_max } = options;
    file.rewind().map_err(|error| Failure::new(Kind::Storage, error.to_string()))?;
    let mut lines = Lines::new(BufReader::new(file), "the input", CELL_JSON_BYTES_MAX)?;

    let mut verifier = Verifier::default();
    let mut is_first = true;
    let mut has_checksums = false;
    while let Some(line) = lines.next_line()? {
        if is_first && line.bytes.starts_with(b"[") {
            for record in consul::read(line, lines, values_max)? {
                if !take(record) {
                    break;
                }
            }
            return Ok(());
        }
        is_first = false;

        let has_valid_checksum = match verifier.line(&line.bytes) {
            Ok(has_checksum) => has_checksum,
            Err(damage @ Damage::Checksum) => {
                return Err(at_line(line.number, damage_failure("the file is damaged", damage)));
            }
            // This line is intact, but its count shows that other lines are missing or repeated.
            Err(damage) => {
                refuse_unless_partial(damage, is_partial)?;
                true
            }
        };
        has_checksums |= has_valid_checksum;

        if json::count_values(&line.bytes) > values_max {
            let failure = Failure::new(
                Kind::TooLarge,
                format!("a line has at most {values_max} JSON values"),
            )
            .because("each takes about 100 bytes of memory, so nothing was written")
            .hint("if you trust the file and the machine has that memory, repeat the command with --force");
            return Err(at_line(line.number, failure));
        }

        let cell = match from_json(&line.bytes) {
            Ok(cell) => cell,
            Err(why) if has_valid_checksum => {
                return Err(line.parse_failure("this line was written by a newer chinwag", why));
            }
            // A crash during an append leaves such a file.
            Err(_) if has_checksums && line.is_last => return refuse_unless_partial(Damage::Cut, is_partial),
            Err(why) => return Err(line.parse_failure("this is not a line of an export", why)),
        };
        if !take(Record { line: line.number, cell, skipped: None }) {
            return Ok(());
        }
    }

    match verifier.finish() {
        Ok(()) => Ok(()),
        Err(damage) => refuse_unless_partial(damage, is_partial),
    }
}

/// An incomplete file is an error, unless the client has asked for a partial import.
fn refuse_unless_partial(damage: Damage, is_partial: bool) -> Result<(), Failure> {
    if is_partial { Ok(()) } else { Err(damage_failure("the file is incomplete", damage)) }
}

fn damage_failure(message: &str, damage: Damage) -> Failure {
    Failure::new(Kind::CheckFailed, message).because(damage.to_string()).because("nothing was written")
}
