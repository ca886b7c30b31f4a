//! Reads the file of an import: a snapshot, or a request's body.
//!
//! The file is read twice, first to verify it and then in pages. So a damaged file writes nothing, and a
//! large one takes little memory. For that, a body is copied to the disk.

use super::document::{self, Document, Outline};
use super::record::Record;
use super::{consul, line};
use bytes::Bytes;
use chinwag_api::export::{Damage, Verifier};
use chinwag_api::lines::{Line, Lines, at_line, read_failure, too_long_failure};
use chinwag_api::{Failure, Kind, Pattern, human, json};
use chinwag_base::limits::{
    CELL_JSON_BYTES_MAX, IMPORT_BYTES_MAX, IMPORT_JSON_VALUES_MAX, IMPORT_LINE_BYTES_MAX,
    IMPORT_STRING_BYTES_MAX,
};
use chinwag_os::fs::open_private;
use chinwag_os::task::spawn_blocking;
use futures::{Stream, TryStreamExt as _};
use serde::de::IgnoredAny;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read as _, Seek as _};
use std::path::Path;
use std::pin::pin;
use tokio::io::AsyncWriteExt as _;
use tokio::sync::mpsc::Sender;

/// The most lines in a page.
const PAGE_LINES_MAX: usize = 256;
/// The size of values from which a page is full.
const PAGE_BYTES_MAX: usize = 1024 * 1024;
/// The file's name in errors.
const INPUT: &str = "the input";
const FORCE_HINT: &str =
    "if you trust the file and the machine has that memory, repeat the command with --force";
const JSON_HINT: &str = "chinwag data import --format json --prefix PREFIX/    if it is a plain JSON object";
const ENV_HINT: &str = "chinwag data import --format env --prefix PREFIX/    if it is a .env file";

/// What the reader accepts.
#[derive(Clone)]
pub(super) struct ReadOptions {
    /// Whether lines may be missing.
    pub(super) is_partial: bool,
    pub(super) limits: LineLimits,
    /// `None` for an export.
    pub(super) document: Option<Document>,
}

/// The limits of a text that is parsed at once: a line, a whole export of Consul, or a document.
#[derive(Clone, Copy)]
pub(super) struct LineLimits {
    bytes_max: usize,
    values_max: usize,
    string_bytes_max: usize,
}

impl LineLimits {
    /// Limits that a small daemon survives.
    pub(super) const DEFAULT: Self = LineLimits {
        bytes_max: IMPORT_LINE_BYTES_MAX,
        values_max: IMPORT_JSON_VALUES_MAX,
        string_bytes_max: IMPORT_STRING_BYTES_MAX,
    };
    /// Limits that admit any key which a daemon can hold.
    pub(super) const LIFTED: Self =
        LineLimits { bytes_max: CELL_JSON_BYTES_MAX, values_max: usize::MAX, string_bytes_max: usize::MAX };

    fn check_document(self, bytes: u64) -> Result<(), Failure> {
        let bytes_max = self.bytes_max as u64;
        if bytes > bytes_max { Err(document::too_large_failure(&human::size(bytes_max))) } else { Ok(()) }
    }

    fn check_strings(self, text: &[u8]) -> Result<(), Failure> {
        if text.len() <= self.string_bytes_max || json::longest_string_bytes(text) <= self.string_bytes_max {
            return Ok(());
        }
        let limit = human::size(self.string_bytes_max as u64);
        Err(Failure::new(Kind::TooLarge, format!("a JSON string has more than {limit}"))
            .because("no value is that large, so nothing was written")
            .hint("chinwag file put PATH"))
    }
}

/// Copies `body` to a file in `dir`. The file has no name, so it disappears when it is closed,
/// also in a crash. A document has `document_limits`, so the copy of a wrong file ends early.
pub(super) async fn receive(
    dir: &Path,
    body: impl Stream<Item = Result<Bytes, Failure>>,
    document_limits: Option<LineLimits>,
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
        document_limits.map_or(Ok(()), |limits| limits.check_document(bytes))?;
        if bytes > IMPORT_BYTES_MAX {
            let message = format!("an import has at most {}", human::size(IMPORT_BYTES_MAX));
            return Err(Failure::new(Kind::TooLarge, message).because("nothing was written"));
        }
        file.write_all(&piece).await.map_err(failed)?;
    }

    file.flush().await.map_err(failed)?;
    Ok(file.into_std().await)
}

/// What the first reading of a file has found.
pub(super) struct Survey {
    /// The number of lines without a verified checksum.
    pub(super) unverified: u64,
    /// The patterns that match no key. If there is one, no page is sent.
    pub(super) unmatched: Vec<Pattern>,
}

/// Verifies `file`, and then sends the records that match a pattern, until the receiver is dropped. It blocks.
///
/// A page has each key once, so that a second line for a key is planned after the first is written.
///
/// # Errors
/// `check_failed` if the file has changed since it was written; `bad_request` if it can't be read or parsed;
/// `too_large` if a line exceeds a limit.
pub(super) fn send_pages(
    file: &File,
    options: &ReadOptions,
    patterns: &[Pattern],
    pages: &Sender<Vec<Record>>,
) -> Result<Survey, Failure> {
    let mut unmatched = patterns.to_vec();
    let unverified = read(file, options, &mut |record| {
        unmatched.retain(|pattern| !pattern.matches(&record.cell.key));
        !pages.is_closed()
    })?;
    if !unmatched.is_empty() {
        return Ok(Survey { unverified, unmatched });
    }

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
    Ok(Survey { unverified, unmatched })
}

/// Passes each record to `take`, until that returns false. Returns the number of lines without a verified
/// checksum.
pub(super) fn read(
    file: &File,
    options: &ReadOptions,
    take: &mut dyn FnMut(Record) -> bool,
) -> Result<u64, Failure> {
    if let Some(document) = &options.document {
        return read_document(file, document, options.limits, take).map(|_| 0);
    }
    let LineLimits { bytes_max, values_max, .. } = options.limits;
    let failed = |error| read_failure(INPUT, &error);

    // A file that was named by mistake may be large, so these checks keep none of it in memory.
    let mut input = open(file, bytes_max)?.into_input();
    let start = input.fill_buf().map_err(failed)?;
    match start.trim_ascii_start().first() {
        Some(b'{') | None => {}
        Some(b'[') => {
            // The array is parsed in memory, so it has the limits of one line.
            if file.metadata().map_err(failed)?.len() > bytes_max as u64 {
                return Err(consul::too_large_failure(&format!("{bytes_max} bytes")));
            }
            let mut text = Vec::new();
            input.read_to_end(&mut text).map_err(failed)?;
            options.limits.check_strings(&text)?;
            for record in consul::read(&text, values_max)? {
                if !take(record) {
                    break;
                }
            }
            return Ok(0);
        }
        Some(_) => {
            return Err(Failure::new(Kind::BadRequest, "the input is not an export")
                .because("an export has one JSON object a line, and this file doesn't begin with one")
                .hint(ENV_HINT));
        }
    }
    check_line_lengths(input, bytes_max)?;

    read_lines(open(file, bytes_max)?, options, take)
}

/// Like [`read`], for a document.
pub(super) fn read_document(
    file: &File,
    document: &Document,
    limits: LineLimits,
    take: &mut dyn FnMut(Record) -> bool,
) -> Result<Outline, Failure> {
    let failed = |error| read_failure(INPUT, &error);
    let mut input = open(file, limits.bytes_max)?.into_input();
    limits.check_document(file.metadata().map_err(failed)?.len())?;
    let mut text = Vec::new();
    input.read_to_end(&mut text).map_err(failed)?;
    document.read(&text, limits.values_max, take)
}

fn open(mut file: &File, line_bytes_max: usize) -> Result<Lines<BufReader<&File>>, Failure> {
    file.rewind().map_err(|error| Failure::new(Kind::Storage, error.to_string()))?;
    Lines::new(BufReader::new(file), INPUT, line_bytes_max)
}

fn check_line_lengths(mut input: impl BufRead, bytes_max: usize) -> Result<(), Failure> {
    let mut number = 0;
    loop {
        number += 1;
        let bytes = input.skip_until(b'\n').map_err(|error| read_failure(INPUT, &error))?;
        if bytes == 0 {
            return Ok(());
        }
        if bytes > bytes_max {
            let mut failure = too_long_failure(number, bytes_max)
                .because("it takes about three times its length in memory, so nothing was written");
            if bytes <= LineLimits::LIFTED.bytes_max {
                failure = failure.hint(FORCE_HINT);
            }
            return Err(failure);
        }
    }
}

/// Like [`read`], for chinwag's own format.
fn read_lines(
    mut lines: Lines<impl BufRead>,
    options: &ReadOptions,
    take: &mut dyn FnMut(Record) -> bool,
) -> Result<u64, Failure> {
    let ReadOptions { is_partial, limits, .. } = *options;
    let mut verifier = Verifier::default();
    let mut has_checksums = false;
    let mut unverified = 0;
    while let Some(line) = lines.next_line()? {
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

        check_value_count(&line, limits.values_max)?;
        limits.check_strings(&line.bytes).map_err(|failure| at_line(line.number, failure))?;
        let cell = match line::parse(&line.bytes) {
            Ok(cell) => cell,
            Err(why) if has_valid_checksum => {
                return Err(line.parse_failure("this line was written by a newer chinwag", why));
            }
            // A crash during an append leaves such a file.
            Err(_) if has_checksums && is_cut(&line) => {
                refuse_unless_partial(Damage::Cut, is_partial)?;
                return Ok(unverified);
            }
            Err(why) => {
                let mut failure = line.parse_failure("this is not a line of an export", why);
                let is_first = !has_checksums && unverified == 0;
                if is_first {
                    failure.tries.insert(0, JSON_HINT.into());
                }
                return Err(failure);
            }
        };
        if !has_valid_checksum {
            line::check_edited(&cell).map_err(|failure| at_line(line.number, failure))?;
            unverified += 1;
        }
        if !take(Record { line: line.number, cell, skipped: None }) {
            return Ok(unverified);
        }
    }

    if let Err(damage) = verifier.finish() {
        refuse_unless_partial(damage, is_partial)?;
    }
    Ok(unverified)
}

fn check_value_count(line: &Line, values_max: usize) -> Result<(), Failure> {
    if json::count_values(&line.bytes) <= values_max {
        return Ok(());
    }
    let failure = Failure::new(Kind::TooLarge, format!("a line has at most {values_max} JSON values"))
        .because("each takes about 100 bytes of memory, so nothing was written")
        .hint(FORCE_HINT);
    Err(at_line(line.number, failure))
}

/// Whether the file ends within this line.
fn is_cut(line: &Line) -> bool {
    line.is_last && serde_json::from_slice::<IgnoredAny>(&line.bytes).is_err()
}

/// An incomplete file is an error, unless the client has asked for a partial import.
fn refuse_unless_partial(damage: Damage, is_partial: bool) -> Result<(), Failure> {
    if is_partial { Ok(()) } else { Err(damage_failure("the file is incomplete", damage)) }
}

fn damage_failure(message: &str, damage: Damage) -> Failure {
    Failure::new(Kind::CheckFailed, message).because(damage.to_string()).because("nothing was written")
}
