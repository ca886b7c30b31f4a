//! The DHT's records on disk, in a redb database of their own, and a plain file for each blob
//! (`BlobFiles`).
//!
//! | table | key | value |
//! |---|---|---|
//! | `meta` | name | `format`: version of the tables; `commits`: the commit counter |
//! | `index` | a record's id | its row: an [`IndexEntry`], in the form of [`crate::rows`] |
//! | `lost` | a record's id | the index row of a blob whose file was missing at a start |
//!
//! The index is loaded into memory at the start; blobs are read on demand. A blob needs no checksum, because
//! its key is its hash, which the DHT's state machine verifies at each read. A damaged index is
//! replaced by its intact rows (`crate::repair`). The other owners send the rest again, and their blobs are
//! kept until then. A row without a file moves to `lost`, and the DHT writes it again if it finds the file
//! with the right hash.
//! While the disk of the blobs is absent, all rows stay. `dht/blob_files.rs` describes the files without a
//! row.
//!
//! Records have a separate file because they are large and replaceable: other owners can restore a damaged
//! `records.redb`, but a damaged `store.redb` may lose this node's unsent writes.
//!
//! One thread commits batches, and another reads and hashes blobs, so a slow disk never blocks the driver.
//! Readers see the last commit while the next one runs.

mod blob_files;
mod examine;
mod presence;
mod shared;
mod space;
mod threads;
mod verified;

pub use examine::ExaminedRecords;
pub(crate) use examine::{examine, read_entries};
pub(crate) use space::default_storage_max;
pub(crate) use threads::RecordStorage;
pub use threads::RecordStorageEvent;

use crate::database::schema::{INDEX, LOST};
use crate::database::{
    DatabaseHandle, META, check_tables, corrupted, create_filled, open_database, read_guarded, scan,
    unusable_database,
};
use crate::error::{ErrorKind, StoreError};
use crate::format::FORMAT;
use crate::layout::is_missing_or_empty;
use crate::rows::Checksummed as _;
use crate::{disk, repair};
use blob_files::BlobFiles;
use chinwag_base::{DiskError, copy_io_error};
use chinwag_dht::{Blob, Id, IndexEntry};
use redb::{Database, ReadableTable, ReadableTableMetadata, Table};
use shared::{Opener, SharedDatabase};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

const TABLES: [&str; 3] = ["meta", "index", "lost"];

/// The cache limit of redb, whose default is a gigabyte. The cache only needs the B-tree's inner pages: the
/// index is in memory.
const CACHE_BYTES: usize = 4 * 1024 * 1024;

/// An open database and its index.
#[derive(Debug)]
pub(crate) struct Opened {
    /// The database, to be handed to [`RecordStorage::start`].
    pub(crate) store: RecordFiles,
    /// The index.
    pub(crate) records: Vec<IndexEntry>,
    /// Number of blobs whose file was missing. Their rows have left the index.
    pub(crate) lost_blobs: usize,
    /// These rows, and those that earlier starts have lost.
    pub(crate) lost: Vec<IndexEntry>,
    /// The sizes of the files that have no row.
    pub(crate) unindexed: BTreeMap<Id, usize>,
}

/// An indexed or lost blob whose file shows that the disk is present; `None` if the index has no blob.
type Witness = Arc<Mutex<Option<Id>>>;

/// The database, its commit counter, and the files of its blobs.
#[derive(Debug)]
pub(crate) struct RecordFiles {
    db: SharedDatabase,
    path: PathBuf,
    commits: u64,
    files: BlobFiles,
    witness: Witness,
}

/// Opens or creates the database at `path`.
///
/// # Errors
/// If the file is inaccessible, is not such a database, or has another format. The file is left unchanged.
pub(crate) fn open(path: &Path) -> Result<Opened, StoreError> {
    open_with(path, false)
}

fn open_with(path: &Path, is_disk_given_up: bool) -> Result<Opened, StoreError> {
    let files = BlobFiles::beside(path);
    let unusable = |error| unusable_dir(&files, &error);
    let ids = files.ids();
    let is_listed = ids.is_ok();
    let mut without_row = ids.unwrap_or_default();
    let db = open_database(path, CACHE_BYTES, FORMAT)?;
    read_guarded(path, || check_tables(&db, &TABLES))?;
    let LoadedIndex { records, lost, lost_blobs, commits, is_new } =
        read_guarded(path, || Ok(load_index(&db, &mut without_row, is_disk_given_up)?))?;
    let lost_ids: BTreeSet<Id> = lost.iter().map(|entry| entry.key.id()).collect();
    let indexed = records.iter().rfind(|entry| entry.cell().is_none()).map(|entry| entry.key.id());
    let witness = indexed.or(lost_ids.intersection(&without_row).next().copied());
    let is_present = is_listed && witness.is_none_or(|id| files.path(&id).exists());
    let mut unindexed =
        if is_present { files.recover(without_row, is_new).map_err(unusable)? } else { BTreeMap::new() };
    unindexed.retain(|id, _| !lost_ids.contains(id));
    // The file may have been the remains of a crash.
    let witness = witness.filter(|id| indexed.is_some() || files.path(id).exists());
    let db = SharedDatabase::new(db, path, opener(path));
    let store =
        RecordFiles { db, path: path.to_owned(), commits, files, witness: Arc::new(Mutex::new(witness)) };
    Ok(Opened { store, records, lost_blobs, lost, unindexed })
}

/// Treats the blobs of an absent disk as lost. The database at `path` must be closed.
pub(crate) fn give_up_disk(path: &Path) -> Result<(), StoreError> {
    let files = BlobFiles::beside(path);
    files.give_up_disk().map_err(|error| unusable_dir(&files, &error))?;
    open_with(path, true).map(drop)
}

fn unusable_dir(files: &BlobFiles, error: &std::io::Error) -> StoreError {
    StoreError::new(
        ErrorKind::BlobsUnusable,
        format!("the directory {} cannot be used", files.dir().display()),
    )
    .caused_by(copy_io_error(error))
}

/// Replaces the damaged database at `path` by one with its intact rows, and returns the new path of the
/// damaged file. The chunks of files among the other rows are adopted later.
pub(crate) fn salvage(path: &Path) -> Result<PathBuf, StoreError> {
    let entries: Vec<IndexEntry> = scan::read_current(path, INDEX)?;
    let aside = repair::replace(path, |new| create(new, entries.iter()))?;
    repair::begin_repair(path);
    Ok(aside)
}

/// Replaces the closed database at `path` by the index in memory. Returns the new path of the old file.
pub(crate) fn rewrite(path: &Path, records: &chinwag_dht::Store) -> Result<PathBuf, StoreError> {
    repair::replace(path, |new| create(new, records.entries()))
}

/// Writes a new database with these rows to `path`, durably.
fn create<'a>(path: &Path, entries: impl Iterator<Item = &'a IndexEntry>) -> Result<(), StoreError> {
    create_filled(path, |txn| {
        txn.open_table(META)?.insert("format", FORMAT)?;
        txn.open_table(LOST)?;
        let mut index = txn.open_table(INDEX)?;
        for entry in entries {
            index.insert(entry.key.id().as_bytes().as_slice(), entry.to_row().as_slice())?;
        }
        Ok(())
    })
}

fn opener(path: &Path) -> Opener {
    let path = path.to_owned();
    Box::new(move || {
        // A new, empty file would pass for the index at the next start.
        if is_missing_or_empty(&path) {
            return Err(disk::damaged(format!("{} has been deleted", path.display())));
        }
        DatabaseHandle::or_view(&path, open_database(&path, CACHE_BYTES, FORMAT)).map_err(disk::from_store)
    })
}

#[derive(Default)]
struct LoadedIndex {
    records: Vec<IndexEntry>,
    lost: Vec<IndexEntry>,
    lost_blobs: usize,
    commits: u64,
    /// Whether this is the first start with this index. It may have replaced one that had more rows.
    is_new: bool,
}

/// Creates missing tables, reads the index, and moves the rows without one of the `files` to `lost`, in one
/// transaction. Leaves only the files without a row of the index in `files`.
fn load_index(
    db: &Database,
    files: &mut BTreeSet<Id>,
    is_disk_given_up: bool,
) -> Result<LoadedIndex, redb::Error> {
    let mut loaded = LoadedIndex::default();
    let mut txn = db.begin_write()?;
    txn.set_quick_repair(true);
    {
        let mut meta = txn.open_table(META)?;
        meta.insert("format", FORMAT)?;
        let commits = meta.get("commits")?.map(|n| n.value());
        loaded.is_new = commits.is_none();
        loaded.commits = commits.unwrap_or(0);
        meta.insert("commits", loaded.commits)?;

        let mut index = txn.open_table(INDEX)?;
        let mut lost = txn.open_table(LOST)?;
        loaded.lost = read_lost_rows(&mut lost, &index)?;

        let mut without_file = Vec::new();
        for entry in read_index_rows(&index)? {
            // A record that is no blob is whole in its row, and needs no file.
            if entry.cell().is_some() || files.remove(&entry.key.id()) {
                loaded.records.push(entry);
            } else {
                without_file.push(entry);
            }
        }

        // If no blob at all has its file, the disk is probably not mounted, so the rows stay in the index.
        let sees_blobs = loaded.records.iter().any(|entry| entry.cell().is_none())
            || loaded.lost.iter().any(|entry| files.contains(&entry.key.id()));
        if !sees_blobs && !is_disk_given_up {
            loaded.records.append(&mut without_file);
        }

        loaded.lost_blobs = without_file.len();
        for entry in without_file {
            let id = entry.key.id();
            lost.insert(id.as_bytes().as_slice(), entry.to_row().as_slice())?;
            index.remove(id.as_bytes().as_slice())?;
            loaded.lost.push(entry);
        }
    }
    txn.commit()?;
    Ok(loaded)
}

fn read_index_rows(index: &Table<'_, &'static [u8], &'static [u8]>) -> Result<Vec<IndexEntry>, redb::Error> {
    let mut entries = Vec::new();
    for row in index.iter()? {
        let (id, bytes) = row?;
        entries.push(read_row(id.value(), bytes.value()).map_err(|why| corrupted(&why))?);
    }
    if entries.len() as u64 != index.len()? {
        return Err(corrupted("rows of the index are missing"));
    }
    Ok(entries)
}

/// Reads the rows of `lost`, and drops those that `index` has again or that are damaged.
fn read_lost_rows(
    lost: &mut Table<'_, &'static [u8], &'static [u8]>,
    index: &Table<'_, &'static [u8], &'static [u8]>,
) -> Result<Vec<IndexEntry>, redb::Error> {
    let mut entries = Vec::new();
    let mut settled = Vec::new();
    for row in lost.iter()? {
        let (id, bytes) = row?;
        match read_row(id.value(), bytes.value()) {
            Ok(entry) if index.get(id.value())?.is_none() => entries.push(entry),
            _ => settled.push(id.value().to_vec()),
        }
    }
    for id in settled {
        lost.remove(id.as_slice())?;
    }
    Ok(entries)
}

pub(crate) fn read_row(id: &[u8], row: &[u8]) -> Result<IndexEntry, String> {
    let entry = IndexEntry::from_row(row)?;
    if entry.key.id().as_bytes() != id {
        return Err("the row is stored under the wrong id".into());
    }
    Ok(entry)
}

/// A record's index entry, and the bytes if it is a blob.
pub(crate) type StoredRecord = (IndexEntry, Option<Blob>);

/// Reads records from any thread; cheap to clone.
/// It blocks on the disk, so the driver's task must not call it.
#[derive(Debug, Clone)]
pub(crate) struct RecordReader {
    db: SharedDatabase,
    files: BlobFiles,
    witness: Witness,
}

impl RecordFiles {
    fn reader(&self) -> RecordReader {
        RecordReader { db: self.db.clone(), files: self.files.clone(), witness: self.witness.clone() }
    }
}

impl RecordReader {
    /// The durable record with this id. Its expiry isn't checked, and its blob may be damaged.
    ///
    /// # Errors
    /// If the read fails.
    pub(crate) fn get(&self, id: &Id) -> Result<Option<StoredRecord>, DiskError> {
        self.with_blob(id, self.db.read(|txn| read_entry(txn, id)).flatten())
    }

    /// Like [`RecordReader::get`], but never retries, and returns `None` while the database is being
    /// reopened.
    pub(crate) fn try_get(&self, id: &Id) -> Option<Result<Option<StoredRecord>, DiskError>> {
        Some(self.with_blob(id, self.db.try_read(|txn| read_entry(txn, id))?.flatten()))
    }

    /// The content of the file of the blob with this id. It is damaged if its hash isn't the blob's name.
    ///
    /// # Errors
    /// If the read fails.
    pub(crate) fn blob(&self, id: &Id) -> Result<Option<Blob>, DiskError> {
        let failed =
            |error: DiskError| error.context(format!("{} cannot be read", self.files.path(id).display()));
        let blob = self.files.read(id).map_err(DiskError::from).map_err(failed)?;
        if blob.is_some() {
            return Ok(blob);
        }
        self.check_disk_present().map_err(failed)?;
        // The disk may have returned since the read.
        self.files.read(id).map_err(DiskError::from).map_err(failed)
    }

    fn with_blob(
        &self,
        id: &Id,
        entry: Result<Option<IndexEntry>, DiskError>,
    ) -> Result<Option<StoredRecord>, DiskError> {
        let Some(entry) = entry? else { return Ok(None) };
        let blob = if entry.cell().is_none() { self.blob(id)? } else { None };
        Ok(Some((entry, blob)))
    }
}

/// Reads a record's index entry. The outer error is the database's; the inner error describes a damaged row.
fn read_entry(
    txn: &redb::ReadTransaction,
    id: &Id,
) -> Result<Result<Option<IndexEntry>, DiskError>, redb::Error> {
    let index = txn.open_table(INDEX)?;
    let Some(row) = index.get(id.as_bytes().as_slice())? else { return Ok(Ok(None)) };
    Ok(read_row(id.as_bytes(), row.value()).map(Some).map_err(disk::damaged))
}

#[cfg(test)]
mod failing;
#[cfg(test)]
mod tests;
