//! The journal: the latest rows of the log, in a file beside the database.
//!
//! A redb transaction writes several pages and takes two fsyncs. Appending a batch to the journal takes one
//! write and one fsync. The file is filled with zeros in advance, so that fsync has no metadata to update.
//!
//! ```text
//! block:  id (8 bytes) | length (4) | CRC-32 (4) | Batch | zeros up to a multiple of 8 bytes
//! ```
//!
//! The database stores the journal's *id*, a random number, and only blocks with that id count. A transaction
//! *drains* the journal: it inserts the rows and stores a new id. That invalidates all blocks atomically, and
//! the next one is written at the start of the file. (SQLite's write-ahead log does the same with its salt.)
//! The id also keeps a new or restored database from reading the journal of another one.
//!
//! While a checkpoint occupies the database, the journal takes large batches too, and grows if it is full.
//! The next drain shrinks it again.
//!
//! A block is written only after the previous one is durable. So an invalid block before a valid one is
//! damage, and its rows become [`Row::Lost`]. An invalid block at the end may be a torn write, which was
//! never acknowledged.
//!
//! The *end mark* distinguishes damage from a torn write, and shows what a deleted or truncated journal
//! contained. It is a block without rows, in a file of its own, written after each fsync of the journal. So
//! the rows that it counts were durable. It is never synced, which would double the time of a commit: after a
//! power cut it may count too few.

use super::tables::{self, Log};
use crate::database::blocks::BlockReader;
use crate::database::{META, table};
use crate::layout::journal_path;
use crate::rows::{Checksummed as _, to_row};
use chinwag_base::limits::{JOURNAL_BLOCK_BYTES_MAX, JOURNAL_BYTES_MAX, ROW_BYTES_MAX};
use chinwag_crdt::Row;
use chinwag_os::fs::{FileId, id_and_len, open_private, sync_dir, write_all_at};
use redb::backends::FileBackend;
use redb::{ReadTransaction, ReadableTable as _, StorageBackend, WriteTransaction};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

/// The keys of the journal's id in [`META`].
/// The id is stored twice, because one flipped bit would hide all blocks.
const ID_NAMES: [&str; 2] = ["journal", "copy of journal"];
/// Blocks start at multiples of this many bytes, so after damage a reader searches only those offsets for the
/// next block.
const ALIGN_BYTES: usize = 8;
/// The file is filled page by page. After one large write Linux caches it in large folios,
/// which makes each fsync slower.
const PAGE_BYTES: usize = 4_096;
/// The size up to which the journal grows during a checkpoint: some seconds of bulk writes. Its rows are in
/// memory too.
const GROWN_BYTES_MAX: usize = 16 * JOURNAL_BYTES_MAX;

/// The path of the file `store.end`, whose end mark records how many rows of the journal were durable.
fn end_mark_path(store: &Path) -> PathBuf {
    store.with_extension("end")
}

/// Reads the bytes of the journal's end mark; empty if its file can't be read.
fn read_end_mark(store: &Path) -> Vec<u8> {
    std::fs::read(end_mark_path(store)).unwrap_or_default()
}

/// A journal that is open for appending.
#[derive(Debug)]
pub(super) struct Journal {
    file: Box<dyn StorageBackend>,
    /// Length of the file.
    capacity: usize,
    may_grow: bool,
    path: PathBuf,
    /// The file's id and length, to detect that it was replaced or truncated.
    identity: (FileId, u64),
    /// The file of the end mark, which counts the durable rows; `None` if the disk had no space for it.
    end_mark: Option<File>,
    content: Content,
}

/// The rows in a journal.
#[derive(Debug, Default)]
pub(super) struct Content {
    id: u64,
    /// Offset after the last valid block.
    end: usize,
    /// The rows, each with its log position. The positions are consecutive.
    rows: Log,
    /// The damaged rows, which are [`Row::Lost`] in `rows`.
    lost: Vec<LostRow>,
}

/// A row of the journal that is damaged or missing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LostRow {
    /// The row's position in the log.
    pub(crate) position: u64,
    /// A description of the damage.
    pub(crate) why: &'static str,
}

/// The rows of one commit.
#[derive(Debug, Serialize, Deserialize)]
struct Batch<'a> {
    /// The journal's id, repeated under the checksum: a torn write may put a new id in front of an old batch.
    id: u64,
    /// Number of rows in earlier blocks.
    earlier: u16,
    /// The log position of the first row.
    first: u64,
    rows: Cow<'a, [Row]>,
}

impl Journal {
    /// Opens the journal of the database at `store`, creating it if necessary.
    /// On a full disk it may be shorter than [`JOURNAL_BYTES_MAX`], or empty.
    pub(super) fn open(store: &Path, ids: &[u64]) -> Result<Self, redb::Error> {
        let path = journal_path(store);
        let file = FileBackend::new(open_private(&path)?);
        let mut bytes = read_blocks(store)?;
        let content = Content::parse(&bytes, ids).with_end_mark(&read_end_mark(store), ids);
        // Existing blocks are written again: the last process may have ended before its fsync,
        // or because that failed. This also makes a bad block of the disk readable again.
        bytes.resize(JOURNAL_BYTES_MAX.max(content.end), 0);
        write_pages(&file, 0, &bytes)?;
        file.sync_data()?;
        sync_dir(&path.with_file_name("."))?;
        let capacity = bytes.len().min(file.len()? as usize);
        let identity = id_and_len(&path)?;
        let end_mark = open_private(&end_mark_path(store))
            .inspect_err(|error| {
                tracing::debug!(target: "chinwag::store", %error, "cannot open the journal's end mark");
            })
            .ok();
        Ok(Journal { file: Box::new(file), capacity, may_grow: false, path, identity, end_mark, content })
    }

    pub(super) fn content(&self) -> &Content {
        &self.content
    }

    /// Appends rows durably, the first one at log position `first`. Returns false if there is no space for
    /// them, or if the file has been deleted, replaced or truncated:
    /// then the journal certainly doesn't contain them.
    ///
    /// Calls `on_written` between the write and the fsync. After that call it never returns false.
    ///
    /// # Errors
    /// If a write or fsync fails so that it is unknown whether the rows are on disk.
    pub(super) fn append(
        &mut self,
        first: u64,
        rows: &[Row],
        on_written: impl FnOnce(),
    ) -> Result<bool, redb::Error> {
        let existing = &self.content.rows;
        let follows = existing.last().is_none_or(|(last, _)| last + 1 == first);
        let Ok(earlier) = existing.len().try_into() else { return Ok(false) };
        // An estimate suffices, and saves encoding a large batch in vain.
        let is_large = rows.iter().map(Row::weight).sum::<usize>() > JOURNAL_BLOCK_BYTES_MAX;
        if !follows || (is_large && !self.may_grow) || !self.is_in_place() {
            return Ok(false);
        }
        let block = Batch { id: self.content.id, earlier, first, rows: rows.into() }.to_block();
        if !self.make_room(block.len())? {
            return Ok(false);
        }

        let Content { id, end, rows: existing, .. } = &mut self.content;
        if let Err(error) = self.file.write(*end as u64, &block).map_err(redb::Error::from) {
            // A copy-on-write file system needs space even to overwrite.
            // It may have written all but the padding.
            let mut found = vec![0; block.len()];
            self.file.read(*end as u64, &mut found)?;
            let is_absent = is_disk_full(&error) && Batch::from_block(&found, &[*id]).is_none();
            return if is_absent { Ok(false) } else { Err(error) };
        }

        on_written();
        self.file.sync_data()?;
        *end += block.len();
        existing.extend((first..).zip(rows.iter().cloned()));

        if let (Some(file), Ok(earlier)) = (&self.end_mark, existing.len().try_into()) {
            let mark = Batch { id: *id, earlier, first: first + rows.len() as u64, rows: Cow::default() };
            // An error is ignored: the rows are durable even without the end mark.
            if let Err(error) = write_all_at(file, &mark.to_block(), 0) {
                tracing::debug!(target: "chinwag::store", %error, "cannot write the journal's end mark");
            }
        }
        Ok(true)
    }

    /// Call this when a checkpoint begins and ends. Meanwhile the database can't take a batch.
    pub(super) fn set_may_grow(&mut self, may_grow: bool) {
        self.may_grow = may_grow;
    }

    fn is_in_place(&self) -> bool {
        id_and_len(&self.path).ok() == Some(self.identity)
    }

    /// Whether the journal takes a block of this size.
    fn make_room(&mut self, block_bytes: usize) -> Result<bool, redb::Error> {
        if block_bytes > ROW_BYTES_MAX {
            return Ok(false);
        }
        let needed = self.content.end + block_bytes;
        if self.may_grow && needed > self.capacity && needed <= GROWN_BYTES_MAX {
            // The zeros take the space first, so that a full disk leaves no part of a block.
            let wanted = needed.next_multiple_of(JOURNAL_BYTES_MAX);
            write_pages(&*self.file, self.capacity as u64, &vec![0; wanted - self.capacity])?;
            self.identity.1 = self.file.len()?;
            self.capacity = wanted.min(self.identity.1 as usize);
        }
        Ok(needed <= self.capacity)
    }

    /// Inserts the rows into the database, commits `txn`, and empties the journal.
    ///
    /// # Errors
    /// If the commit fails. The journal is unchanged, and remains valid if [`Journal::has_id`] is true for
    /// the reopened database.
    pub(super) fn drain(&mut self, txn: WriteTransaction) -> Result<(), redb::Error> {
        tables::append(&txn, self.content.rows.iter().map(|(position, row)| (*position, row)))?;
        let id = rand::random();
        for name in ID_NAMES {
            txn.open_table(META)?.insert(name, id)?;
        }
        txn.commit()?;
        self.content = Content { id, ..Content::default() };

        // After a failure the journal just stays larger.
        let usual_len = JOURNAL_BYTES_MAX as u64;
        if self.identity.1 > usual_len && self.is_in_place() && self.file.set_len(usual_len).is_ok() {
            self.identity.1 = usual_len;
            self.capacity = JOURNAL_BYTES_MAX;
        }
        Ok(())
    }

    /// Whether a database that stores the journal ids `ids` accepts this journal's blocks.
    pub(super) fn has_id(&self, ids: &[u64]) -> bool {
        ids.contains(&self.content.id)
    }

    /// Wraps the file in a disk that fails on demand.
    #[cfg(test)]
    pub(super) fn with_faults(self, faults: &std::sync::Arc<crate::database::faulty::Faults>) -> Self {
        Journal { file: Box::new(faults.wrap(self.file)), ..self }
    }
}

/// The copies of the journal's id in a database; none in a new one.
pub(super) fn ids(txn: &ReadTransaction) -> Result<Vec<u64>, redb::Error> {
    let Some(meta) = table(txn, META)? else { return Ok(Vec::new()) };
    ID_NAMES.iter().filter_map(|name| meta.get(name).transpose()).map(|id| Ok(id?.value())).collect()
}

/// The rows in the journal of the damaged database at `store`. If that has lost the `ids`, the latest ones
/// are taken: the end mark and the first block each begin with theirs.
pub(super) fn salvage(store: &Path, mut ids: Vec<u64>) -> io::Result<Log> {
    let bytes = read_blocks(store)?;
    if ids.is_empty() {
        let first_id = |bytes: &[u8]| bytes.first_chunk().copied().map(u64::from_le_bytes);
        ids.extend(first_id(&read_end_mark(store)).into_iter().chain(first_id(&bytes)));
    }
    Ok(Content::parse(&bytes, &ids).rows)
}

/// The bytes of the journal of the database at `store`; none if it is missing.
fn read_blocks(store: &Path) -> io::Result<Vec<u8>> {
    match BlockReader::read_filled(&journal_path(store)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        bytes => bytes,
    }
}

impl Content {
    /// Reads the journal of the database at `store` without changing it.
    pub(super) fn read(store: &Path, txn: &ReadTransaction) -> Result<Self, redb::Error> {
        let bytes = read_blocks(store)?;
        let ids = ids(txn)?;
        Ok(Content::parse(&bytes, &ids).with_end_mark(&read_end_mark(store), &ids))
    }

    fn parse(bytes: &[u8], ids: &[u64]) -> Self {
        let mut content = Content::default();
        let block_at = |offset| Some((offset, Batch::from_block(&bytes[offset..], ids)?));
        while let Some((offset, (batch, len))) =
            (content.end..bytes.len()).step_by(ALIGN_BYTES).find_map(block_at)
        {
            content.mark_rows_lost_before(&batch, "the checksum is wrong");
            content.rows.extend((batch.first..=u64::MAX).zip(batch.rows.into_owned()));
            content.id = batch.id;
            content.end = offset + len;
        }
        content
    }

    /// Adds a [`Row::Lost`] for each row that the end mark counts but the journal lacks.
    fn with_end_mark(mut self, end_mark: &[u8], ids: &[u64]) -> Self {
        if let Some((mark, _)) = Batch::from_block(end_mark, ids) {
            self.mark_rows_lost_before(&mark, "the journal is missing, truncated or damaged at its end");
            self.id = mark.id;
        }
        self
    }

    /// Marks the missing rows before `batch` as lost.
    fn mark_rows_lost_before(&mut self, batch: &Batch<'_>, why: &'static str) {
        let lost = usize::from(batch.earlier).saturating_sub(self.rows.len()) as u64;
        for position in batch.first.saturating_sub(lost)..batch.first {
            self.rows.push((position, Row::Lost));
            self.lost.push(LostRow { position, why });
        }
    }

    /// The journal's rows, which follow the log rows in the database.
    pub(super) fn rows(&self) -> &[(u64, Row)] {
        &self.rows
    }

    pub(super) fn lost_rows(&self) -> &[LostRow] {
        &self.lost
    }
}

impl Batch<'_> {
    fn to_block(&self) -> Vec<u8> {
        let row = to_row(self);
        let mut block = [&self.id.to_le_bytes()[..], &(row.len() as u32).to_le_bytes(), &row].concat();
        block.resize(block.len().next_multiple_of(ALIGN_BYTES), 0);
        block
    }

    /// The batch at the start of `bytes` and the length of its block,
    /// if it is valid and has one of these ids.
    fn from_block(bytes: &[u8], ids: &[u64]) -> Option<(Self, usize)> {
        let (id, rest) = bytes.split_first_chunk()?;
        let id = u64::from_le_bytes(*id);
        if !ids.contains(&id) {
            return None;
        }
        let (len, rest) = rest.split_first_chunk()?;
        let (row, rest) = rest.split_at_checked(u32::from_le_bytes(*len) as usize)?;
        let batch = Batch::from_row(row).ok().filter(|batch| batch.id == id)?;
        Some((batch, (bytes.len() - rest.len()).next_multiple_of(ALIGN_BYTES)))
    }
}

/// Writes `bytes` at `start`, as far as the disk has room.
fn write_pages(file: &dyn StorageBackend, start: u64, bytes: &[u8]) -> Result<(), redb::Error> {
    for (offset, page) in (start..).step_by(PAGE_BYTES).zip(bytes.chunks(PAGE_BYTES)) {
        match file.write(offset, page).map_err(redb::Error::from) {
            Err(error) if is_disk_full(&error) => break,
            written => written?,
        }
    }
    Ok(())
}

fn is_disk_full(error: &redb::Error) -> bool {
    matches!(error, redb::Error::Io(error) if crate::error::is_disk_full(error))
}

#[cfg(test)]
mod tests;
