//! Parallel loading of the cells.
//!
//! Verifying, decoding and hashing cells dominates the start time. The threads take turns copying a batch of
//! raw rows from the table, and decode their batches in parallel. The results can be merged in any order.

use super::database::corrupted;
use super::rows::{Checksummed as _, starts_with};
use super::tables::MISPLACED;
use chinwag_base::Key;
use chinwag_crdt::{CellStoreBuilder, Part};
use redb::{Range, ReadableTable};
use std::collections::BTreeSet;
use std::num::NonZeroUsize;
use std::sync::Mutex;
use std::thread;

/// The number of rows that a loader thread takes from the table at a time.
const BATCH_ROWS: usize = 4_096;
/// Maximum number of loader threads. More would only contend for the table.
const THREADS_MAX: usize = 4;

/// A table whose values are split into rows, keyed by name and index.
pub(super) trait MultiRowTable: ReadableTable<(&'static str, u32), &'static [u8]> {}
impl<T: ReadableTable<(&'static str, u32), &'static [u8]>> MultiRowTable for T {}

/// The result of reading the table of cells.
#[derive(Default)]
pub(super) struct ScannedCells {
    /// The cells whose rows are all intact. A large cell is split into several rows.
    pub(super) cells: CellStoreBuilder,
    /// The damaged rows.
    pub(super) bad: Vec<DamagedCellRow>,
    /// The keys of the cells that lack one of their rows.
    pub(super) keys: BTreeSet<Key>,
}

/// A damaged row of the cells table.
pub(super) struct DamagedCellRow {
    /// The cell key in the table key under which the row was found.
    /// `index` is the other half of the table key.
    pub(super) raw_key: String,
    pub(super) index: u32,
    pub(super) row: Vec<u8>,
    pub(super) why: String,
}

/// Reads every row of every cell.
///
/// # Errors
/// If a read fails, or a cell is lost and its key is unknown. Such a cell can't be repaired, and would look
/// deleted to the peers.
pub(super) fn scan(table: &impl MultiRowTable) -> Result<ScannedCells, redb::Error> {
    let mut scanned = scan_except(table, &BTreeSet::new())?;
    for DamagedCellRow { raw_key, index, row, .. } in &scanned.bad {
        // The row repeats its key. If the two differ, the page may also be out of order, and a write would
        // delete other rows.
        let key = Key::try_from(raw_key.as_str()).ok().filter(|key| starts_with(row, &(key, index)));
        scanned.keys.insert(key.ok_or_else(|| corrupted("the key of a cell is damaged"))?);
    }
    if !scanned.keys.is_empty() {
        // The first pass built partial cells from the intact rows of these keys.
        // Damage is rare, so a second pass is cheap enough.
        scanned.cells = scan_except(table, &scanned.keys)?.cells;
    }
    Ok(scanned)
}

/// Reads all cells except those with the `excluded` keys.
fn scan_except(table: &impl MultiRowTable, excluded: &BTreeSet<Key>) -> Result<ScannedCells, redb::Error> {
    let source = Mutex::new(Source { pieces: table.iter()?, lookahead: None, unread: table.len()? });
    let processors = thread::available_parallelism().map_or(1, NonZeroUsize::get);
    let threads = processors.min(THREADS_MAX).min(table.len()? as usize / BATCH_ROWS + 1);
    let mut scanned = thread::scope(|scope| {
        let work = || Source::scan(&source, excluded);
        // If a thread fails to start, the other threads do its share.
        let others: Vec<_> = (1..threads)
            .filter_map(|_| thread::Builder::new().name("store-loader".into()).spawn_scoped(scope, work).ok())
            .collect();
        let mut scanned = work()?;
        for other in others {
            let ScannedCells { cells, bad, .. } =
                other.join().unwrap_or_else(|e| std::panic::resume_unwind(e))?;
            scanned.cells.append(cells);
            scanned.bad.extend(bad);
        }
        Ok::<_, redb::Error>(scanned)
    })?;
    scanned.bad.sort_by(|one, other| (&one.raw_key, one.index).cmp(&(&other.raw_key, other.index)));
    Ok(scanned)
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
    fn scan(source: &Mutex<Source<'_>>, excluded: &BTreeSet<Key>) -> Result<ScannedCells, redb::Error> {
        let mut scanned = ScannedCells::default();
        let mut batch = Batch::default();
        loop {
            batch.clear();
            // Poisoned only if redb has panicked on corrupt pages, which fails the whole scan.
            source.lock().expect("unpoisoned, unless the store is corrupt").fill(&mut batch)?;
            if batch.pieces.is_empty() {
                return Ok(scanned);
            }
            let cells = batch.cells(excluded, &mut scanned.bad);
            scanned.cells.append(cells);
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
            if batch.pieces.len() >= BATCH_ROWS && index == 0 {
                self.lookahead = Some((raw_key.to_owned(), index, row.value().to_vec()));
                return Ok(());
            }
            batch.push(raw_key, index, row.value());
        }
        if self.unread == 0 { Ok(()) } else { Err(corrupted("cells are missing")) }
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
    fn cells(&self, excluded: &BTreeSet<Key>, bad: &mut Vec<DamagedCellRow>) -> CellStoreBuilder {
        let mut cells = CellStoreBuilder::default();
        let mut last: Option<(Key, Vec<Part>)> = None;
        let mut key_start = 0;
        let mut row_start = 0;
        for &(key_end, index, row_end) in &self.pieces {
            let raw_key = &self.keys[key_start..key_end];
            let row = &self.rows[row_start..row_end];
            key_start = key_end;
            row_start = row_end;
            let damaged = |why| DamagedCellRow { raw_key: raw_key.to_owned(), index, row: row.to_vec(), why };
            let (key, own_index, parts) = match <(Key, u32, Vec<Part>)>::from_row(row) {
                Ok(decoded) => decoded,
                Err(why) => {
                    bad.push(damaged(why));
                    continue;
                }
            };
            if excluded.contains(&key) {
                continue;
            }
            if key.as_str() != raw_key || own_index != index {
                bad.push(damaged(MISPLACED.to_owned()));
                continue;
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
        cells
    }
}
