//! Parallel loading of the cells.
//!
//! Verifying, decoding and hashing cells dominates the start time. The threads take turns copying a batch of
//! raw rows from the table, and decode their batches in parallel. The results can be merged in any order.

use crate::database::{ReadError, corrupted};
use crate::rows::Checksummed as _;
use chinwag_base::Key;
use chinwag_crdt::{CellStoreBuilder, Part};
use redb::{Range, ReadableTable};
use std::num::NonZeroUsize;
use std::sync::Mutex;
use std::thread;

/// The number of rows that a loader thread takes from the table at a time.
const BATCH_ROWS: usize = 4_096;
/// The size at which a batch has enough rows. Each thread holds a copy of one beside the decoded cells.
const BATCH_BYTES: usize = 1024 * 1024;
/// Maximum number of loader threads. More would only contend for the table.
const THREADS_MAX: usize = 4;

/// A table whose values are split into rows, keyed by name and index.
pub(super) trait MultiRowTable: ReadableTable<(&'static str, u32), &'static [u8]> {}
impl<T: ReadableTable<(&'static str, u32), &'static [u8]>> MultiRowTable for T {}

/// Reads every row of every cell.
///
/// # Errors
/// If a read fails, or a row is damaged or missing.
pub(super) fn load(table: &impl MultiRowTable) -> Result<CellStoreBuilder, ReadError> {
    let source = Mutex::new(Source { pieces: table.iter()?, lookahead: None, unread: table.len()? });
    let processors = thread::available_parallelism().map_or(1, NonZeroUsize::get);
    let threads = processors.min(THREADS_MAX).min(table.len()? as usize / BATCH_ROWS + 1);
    thread::scope(|scope| {
        let work = || Source::load(&source);
        // If a thread fails to start, the other threads do its share.
        let others: Vec<_> = (1..threads)
            .filter_map(|_| thread::Builder::new().name("store-loader".into()).spawn_scoped(scope, work).ok())
            .collect();
        let mut cells = work()?;
        for other in others {
            cells.append(other.join().unwrap_or_else(|e| std::panic::resume_unwind(e))?);
        }
        Ok(cells)
    })
}

/// The rows that no thread has taken yet.
struct Source<'a> {
    pieces: Range<'a, (&'static str, u32), &'static [u8]>,
    /// The first row of the next batch, read ahead to find the end of the last cell.
    lookahead: Option<(String, u32, Vec<u8>)>,
    /// The length of the table, less the rows that were read. A damaged page can hide rows.
    unread: u64,
}

impl Source<'_> {
    /// Runs one loader thread: takes batches of rows from `source` and decodes them, until no rows are left.
    fn load(source: &Mutex<Source<'_>>) -> Result<CellStoreBuilder, ReadError> {
        let mut cells = CellStoreBuilder::default();
        let mut batch = Batch::default();
        loop {
            batch.clear();
            // Poisoned only if redb has panicked on corrupt pages, which fails the whole scan.
            source.lock().expect("unpoisoned, unless the store is corrupt").fill(&mut batch)?;
            if batch.pieces.is_empty() {
                return Ok(cells);
            }
            cells.append(batch.cells()?);
        }
    }

    /// Fills `batch` with the next rows. The batch ends at a cell boundary,
    /// so all rows of a cell are in one batch.
    fn fill(&mut self, batch: &mut Batch) -> Result<(), redb::Error> {
        if let Some((raw_key, index, row)) = self.lookahead.take() {
            batch.push(&raw_key, index, &row);
        }
        for piece in &mut self.pieces {
            let (at, row) = piece?;
            self.unread = self.unread.wrapping_sub(1);
            let (raw_key, index) = at.value();
            if index == 0 && (batch.pieces.len() >= BATCH_ROWS || batch.rows.len() >= BATCH_BYTES) {
                self.lookahead = Some((raw_key.to_owned(), index, row.value().to_vec()));
                return Ok(());
            }
            batch.push(raw_key, index, row.value());
        }
        if self.unread == 0 { Ok(()) } else { Err(corrupted("keys are missing")) }
    }
}

/// Raw rows, in buffers that are reused for the next batch.
#[derive(Default)]
struct Batch {
    keys: String,
    rows: Vec<u8>,
    /// For each row: the end of its key in `keys`, its index, and its end in `rows`.
    pieces: Vec<(usize, u32, usize)>,
}

impl Batch {
    fn clear(&mut self) {
        self.keys.clear();
        self.rows.clear();
        self.pieces.clear();
    }

    fn push(&mut self, raw_key: &str, index: u32, row: &[u8]) {
        self.keys.push_str(raw_key);
        self.rows.extend_from_slice(row);
        self.pieces.push((self.keys.len(), index, self.rows.len()));
    }

    /// Decodes the rows into cells.
    fn cells(&self) -> Result<CellStoreBuilder, ReadError> {
        let mut cells = CellStoreBuilder::default();
        let mut last: Option<(Key, Vec<Part>)> = None;
        let mut key_start = 0;
        let mut row_start = 0;
        for &(key_end, index, row_end) in &self.pieces {
            let raw_key = &self.keys[key_start..key_end];
            let row = &self.rows[row_start..row_end];
            key_start = key_end;
            row_start = row_end;

            let (key, own_index, parts) =
                <(Key, u32, Vec<Part>)>::from_row(row).map_err(ReadError::Damaged)?;
            if key.as_str() != raw_key || own_index != index {
                return Err(corrupted("a value is stored under the wrong key").into());
            }

            // The rows of a cell are adjacent, so another key ends the last cell.
            if let Some((last_key, last_parts)) = &mut last
                && *last_key == key
            {
                last_parts.extend(parts);
                continue;
            }
            if let Some((last_key, last_parts)) = last {
                cells.put(last_key, last_parts);
            }
            last = Some((key, parts));
        }
        if let Some((key, parts)) = last {
            cells.put(key, parts);
        }
        Ok(cells)
    }
}
