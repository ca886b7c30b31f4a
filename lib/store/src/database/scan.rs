//! Reads what is intact in a database that has failed its check.
//!
//! Each row has a checksum and repeats its own key, so it is valid wherever it is found. A table is read in
//! order, and a row with a wrong checksum is skipped. Where a page fails, the table is read from its other
//! end too. For the rows in between, the whole file is searched byte by byte (*carving*), which needs no page
//! of redb to be intact. Carving is the last resort, because it also finds rows in freed pages, which may
//! have been overwritten or deleted.

use super::blocks::{BadBlocks, BlockReader};
use super::{ReadError, UncheckedView, read_guarded};
use crate::error::{ErrorKind, StoreError};
use crate::layout::is_missing_or_empty;
use crate::rows::{Checksummed, row_at};
use chinwag_base::Key;
use chinwag_base::limits::ROW_BYTES_MAX;
use redb::{ReadTransaction, ReadableTable, ReadableTableMetadata, TableDefinition};
use std::io::{self, Read as _};
use std::path::Path;

/// The rows that a table still leads to, without carving, so that none is outdated.
pub(crate) fn read_current<T: Checksummed>(
    path: &Path,
    table: TableDefinition<&[u8], &[u8]>,
) -> Result<Vec<T>, StoreError> {
    let scanned = DamagedFile::open(path)?.scan(table, |_| None)?;
    Ok(scanned.into_iter().filter_map(Scanned::into_row).collect())
}

/// One item of a damaged table, in the table's order.
pub(crate) enum Scanned<T> {
    Row(T),
    /// A row whose checksum is wrong, with the key that the table has for it.
    BadRow(Option<Key>),
    /// Rows may be missing here.
    FailedPages,
    /// The table has fewer rows than it counts, and nothing shows their place.
    HiddenRows,
}

impl<T> Scanned<T> {
    pub(crate) fn is_row(&self) -> bool {
        matches!(self, Scanned::Row(_))
    }

    fn into_row(self) -> Option<T> {
        if let Scanned::Row(row) = self { Some(row) } else { None }
    }
}

pub(crate) struct DamagedFile<'a> {
    path: &'a Path,
    /// `None` if redb can't open the file at all.
    view: Option<UncheckedView>,
}

impl<'a> DamagedFile<'a> {
    pub(crate) fn open(path: &'a Path) -> Result<Self, StoreError> {
        let view = if is_missing_or_empty(path) { None } else { unless_damaged(UncheckedView::open(path))? };
        Ok(DamagedFile { path, view })
    }

    /// Runs `read`, and returns `None` if it meets damage.
    pub(crate) fn read<T>(
        &self,
        read: impl FnOnce(&ReadTransaction) -> Result<T, ReadError>,
    ) -> Result<Option<T>, StoreError> {
        let Some(view) = &self.view else { return Ok(None) };
        unless_damaged(view.read(read))
    }

    /// Reads a table from its start, and if a page fails, from its end too. Some rows may then appear twice.
    pub(crate) fn scan<K: redb::Key + 'static, T: Checksummed>(
        &self,
        table: TableDefinition<K, &[u8]>,
        name_of: impl Fn(K::SelfType<'_>) -> Option<Key>,
    ) -> Result<Vec<Scanned<T>>, StoreError> {
        // Returns the number of rows that the table counts, unless a page fails.
        let scan_into = |items: &mut Vec<Scanned<T>>, is_forward: bool| {
            self.read(|txn| {
                let table = txn.open_table(table)?;
                let mut range = table.iter()?;
                while let Some(row) = if is_forward { range.next() } else { range.next_back() } {
                    let (key, row) = row?;
                    let row = T::from_row(row.value());
                    items.push(row.map_or_else(|_| Scanned::BadRow(name_of(key.value())), Scanned::Row));
                }
                Ok(table.len()?)
            })
        };

        let mut items = Vec::new();
        match scan_into(&mut items, true)? {
            Some(len) if len == items.len() as u64 => {}
            Some(_) => items.push(Scanned::HiddenRows),
            None => {
                let mut from_end = Vec::new();
                scan_into(&mut from_end, false)?;
                items.push(Scanned::FailedPages);
                items.extend(from_end.into_iter().rev());
            }
        }
        Ok(items)
    }

    /// The scanned rows, and the carved ones that belong where pages have failed. They are in no order.
    /// `key_of` returns a row's key in the table.
    pub(crate) fn with_carved<T: Checksummed, O: Ord>(
        &self,
        scanned: Vec<Scanned<T>>,
        key_of: impl Fn(&T) -> O,
    ) -> Result<Vec<T>, StoreError> {
        let gaps = find_gaps(&scanned, &key_of);
        let mut rows: Vec<T> = scanned.into_iter().filter_map(Scanned::into_row).collect();
        if gaps.is_empty() || is_missing_or_empty(self.path) {
            return Ok(rows);
        }
        let collect = |row: T| {
            let key = key_of(&row);
            if gaps.iter().any(|gap| gap.contains(&key)) {
                rows.push(row);
            }
        };
        read_guarded(self.path, || Ok(carve(self.path, collect)?))?;
        Ok(rows)
    }
}

/// The keys between two intact rows. `None` stands for an end of the table.
struct Gap<O> {
    after: Option<O>,
    before: Option<O>,
}

impl<O: Ord> Gap<O> {
    fn contains(&self, key: &O) -> bool {
        self.after.as_ref().is_none_or(|after| after < key)
            && self.before.as_ref().is_none_or(|end| key < end)
    }
}

/// The ranges of keys in which pages have failed. Several adjacent bad rows count as a failed page, but a
/// single one doesn't: its own bytes are damaged, so carving could only find an outdated version of it.
fn find_gaps<T, O>(scanned: &[Scanned<T>], key_of: impl Fn(&T) -> O) -> Vec<Gap<O>> {
    let key_at = |index: usize| match scanned.get(index) {
        Some(Scanned::Row(row)) => Some(key_of(row)),
        _ => None,
    };
    let mut gaps = Vec::new();
    let mut start = 0_usize;
    for failures in scanned.split(Scanned::is_row) {
        let end = start + failures.len();
        match failures {
            [] | [Scanned::BadRow(_)] => {}
            // The failed page explains the wrong count.
            [Scanned::HiddenRows] if !gaps.is_empty() => {}
            [Scanned::HiddenRows] => gaps.push(Gap { after: None, before: None }),
            _ => gaps.push(Gap { after: start.checked_sub(1).and_then(key_at), before: key_at(end) }),
        }
        start = end + 1;
    }
    gaps
}

fn unless_damaged<T>(result: Result<T, StoreError>) -> Result<Option<T>, StoreError> {
    match result {
        Err(failure) if failure.kind == ErrorKind::Damaged => Ok(None),
        result => result.map(Some),
    }
}

/// Passes each `T` with a right checksum in the file to `found`.
fn carve<T: Checksummed>(path: &Path, mut found: impl FnMut(T)) -> io::Result<()> {
    let mut file = BlockReader::open(path, BadBlocks::AsZeros)?;
    let mut window = Vec::new();
    loop {
        let is_last = (&mut file).take(4 * ROW_BYTES_MAX as u64).read_to_end(&mut window)? == 0;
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
