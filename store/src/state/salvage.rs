//! Reads what is intact in a store that a start can't use.
//!
//! Each row has a checksum and repeats its own key, so it is valid wherever it is found. A table is read from
//! both ends up to the damage. For the rows in between, the whole file is searched byte by byte (*carving*),
//! which needs no page of redb to be intact. That also finds rows in freed pages, which may be outdated.

use super::database::{ReadError, open_unchanged, read_guarded};
use super::rows::{Checksummed, row_at};
use super::{CELLS, ROWS, journal};
use crate::missing::is_missing_or_empty;
use chinwag_api::{Failure, Kind};
use chinwag_base::limits::ROW_BYTES_MAX;
use chinwag_base::{Key, ReplicaId};
use chinwag_crdt::{Bundle, Checkpoint, Clock, Part, Replica, Row};
use redb::{ReadableDatabase, ReadableTable, ReadableTableMetadata, TableDefinition};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;
use std::sync::Arc;

/// The readable content of a damaged store.
pub(crate) struct Salvaged {
    /// The bundles of the log and the journal, oldest first.
    pub(crate) bundles: Vec<Arc<Bundle>>,
    /// The cells with the bundles applied. Its clock covers writes that may be missing, so this state is only
    /// for a person to review.
    pub(crate) state: Checkpoint,
}

/// Reads the store at `path`, which may be missing, and its journal. Neither is changed.
///
/// # Errors
/// If the disk fails.
pub(crate) fn read(path: &Path) -> Result<Salvaged, Failure> {
    let mut log = BTreeMap::from_iter(read_table(path, ROWS, |(position, _): &(u64, Row)| *position)?);
    let ids = read_guarded(path, || Ok(journal::ids(&open_unchanged(path)?.begin_read()?)?));
    log.extend(read_guarded(path, || Ok(journal::salvage(path, ids.unwrap_or_default())?))?);
    let bundle = |row| if let Row::Bundle(bundle) = row { Some(bundle) } else { None };
    let bundles: Vec<Arc<Bundle>> = log.into_values().filter_map(bundle).collect();

    let mut replica = Replica::new(ReplicaId::ZERO);
    replica.recover_checkpoint(Checkpoint { cells: read_cells(path)?, ..Checkpoint::default() });
    for bundle in &bundles {
        replica.recover(bundle.clone());
    }
    let mut state = replica.full_checkpoint();
    for part in state.cells.iter().flat_map(|(_, parts)| parts) {
        state.clock.merge(&Clock::up_to(part.newest()));
    }
    Ok(Salvaged { bundles, state })
}

fn read_cells(path: &Path) -> Result<Vec<(Key, Vec<Part>)>, Failure> {
    type Piece = (Key, u32, Vec<Part>);
    let mut pieces = read_table(path, CELLS, |(key, index, _): &Piece| (key.clone(), *index))?;
    // Of several versions of a piece, the one with the latest write is inserted last, and stays.
    let latest_write = |(.., parts): &Piece| {
        parts.iter().map(|part| (part.newest().replica.generation, part.newest().counter)).max()
    };
    pieces.sort_by_cached_key(latest_write);
    let pieces: BTreeMap<_, _> =
        pieces.into_iter().map(|(key, index, parts)| ((key, index), parts)).collect();
    let mut cells = BTreeMap::<Key, Vec<Part>>::new();
    for ((key, _), parts) in pieces {
        cells.entry(key).or_default().extend(parts);
    }
    Ok(cells.into_iter().collect())
}

/// The rows of a table, in no order, and some of them twice. `key_of` returns a row's key in the table.
fn read_table<K: redb::Key + 'static, T: Checksummed, O: Ord>(
    path: &Path,
    table: TableDefinition<K, &[u8]>,
    key_of: impl Fn(&T) -> O,
) -> Result<Vec<T>, Failure> {
    let front = scan(path, table, TableEnd::Front)?;
    if front.is_whole {
        return Ok(front.rows);
    }
    let back = scan(path, table, TableEnd::Back)?;
    let after = front.last_before_damage().map(&key_of);
    let before = back.last_before_damage().map(&key_of);
    let mut rows = Vec::from_iter(front.rows.into_iter().chain(back.rows));
    let collect = |row: T| {
        let key = key_of(&row);
        if after.as_ref().is_none_or(|after| *after < key) && before.as_ref().is_none_or(|end| key < *end) {
            rows.push(row);
        }
    };
    read_guarded(path, || Ok(carve(path, collect)?))?;
    Ok(rows)
}

/// The rows that a table still leads to, without carving, so that none is outdated.
pub(crate) fn read_current<T: Checksummed>(
    path: &Path,
    table: TableDefinition<&[u8], &[u8]>,
) -> Result<Vec<T>, Failure> {
    let mut rows = scan(path, table, TableEnd::Front)?.rows;
    rows.extend(scan(path, table, TableEnd::Back)?.rows);
    Ok(rows)
}

#[derive(Clone, Copy)]
enum TableEnd {
    Front,
    Back,
}

/// The rows from one end of a table up to the first damage.
struct IntactRows<T> {
    rows: Vec<T>,
    is_whole: bool,
    /// Whether damage has ended the scan. A damaged page can also hide rows, and then its place is unknown.
    has_stopped: bool,
}

impl<T> IntactRows<T> {
    fn last_before_damage(&self) -> Option<&T> {
        self.rows.last().filter(|_| self.has_stopped)
    }
}

fn scan<K: redb::Key + 'static, T: Checksummed>(
    path: &Path,
    table: TableDefinition<K, &[u8]>,
    from: TableEnd,
) -> Result<IntactRows<T>, Failure> {
    let mut rows = Vec::new();
    if is_missing_or_empty(path) {
        return Ok(IntactRows { rows, is_whole: true, has_stopped: false });
    }
    let read = read_guarded(path, || {
        let db = open_unchanged(path)?;
        let table = db.begin_read()?.open_table(table)?;
        let mut range = table.iter()?;
        while let Some(row) = if let TableEnd::Front = from { range.next() } else { range.next_back() } {
            rows.push(T::from_row(row?.1.value()).map_err(ReadError::Damaged)?);
        }
        Ok(rows.len() as u64 == table.len()?)
    });
    match read {
        Ok(is_whole) => Ok(IntactRows { rows, is_whole, has_stopped: false }),
        Err(failure) if failure.kind == Kind::Damaged => {
            Ok(IntactRows { rows, is_whole: false, has_stopped: true })
        }
        Err(failure) => Err(failure),
    }
}

/// Passes each `T` with a right checksum in the file to `found`.
fn carve<T: Checksummed>(path: &Path, mut found: impl FnMut(T)) -> io::Result<()> {
    let file = File::open(path)?;
    let mut window = Vec::new();
    loop {
        let is_last = (&file).take(4 * ROW_BYTES_MAX as u64).read_to_end(&mut window)? == 0;
        // A row that begins later may end in the next window.
        let end = if is_last { window.len() } else { window.len().saturating_sub(2 * ROW_BYTES_MAX) };
        let mut at = 0;
        while at < end {
            match row_at(&window[at..]) {
                Some((row, len)) => {
                    found(row);
                    at += len;
                }
                None => at += 1,
            }
        }
        if is_last {
            return Ok(());
        }
        window.drain(..at);
    }
}
