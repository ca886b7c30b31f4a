//! The DHT's records on disk, in a redb database of their own.
//!
//! | table | key | value |
//! |---|---|---|
//! | `meta` | name | `format`: version of the tables; `commits`: the commit counter |
//! | `index` | a record's id | its row: an [`IndexEntry`], in the form of [`crate::store::state::rows`] |
//! | `blobs` | a blob's id | its bytes |
//! | `quarantine` | a record's id | an index row that was damaged, as it was found |
//!
//! The index is loaded into memory at the start; blobs are read on demand. A blob needs no checksum, because its key is its hash,
//! which the DHT's state machine verifies at each read. A damaged index row is quarantined and reported. The record's other
//! owners send it again, and its blob is kept until then.
//!
//! Records have a separate file because they are large and replaceable: other owners can restore a damaged `records.redb`,
//! but a damaged `store.redb` may lose this node's unsent writes.
//!
//! One thread commits batches, with one fsync each, and another reads blobs, so a slow disk never blocks the driver.
//! Readers see the last commit while the next one runs.

mod examine;
mod shared;
mod threads;

pub(crate) use examine::{ExaminedRecords, examine};
pub(crate) use threads::{RecordStorage, RecordStorageEvent};

use crate::store::state::QuarantinedRow;
use crate::store::state::database::{META, open_database, read_guarded, unusable_database_failure};
use crate::store::state::rows::Checksummed as _;
use chinwag_api::Failure;
use chinwag_dht::{Blob, Id, IndexEntry};
use redb::{Database, ReadableTable, TableDefinition};
use shared::{Opener, SharedDatabase};
use std::path::Path;

const INDEX: TableDefinition<&[u8], &[u8]> = TableDefinition::new("index");
const BLOBS: TableDefinition<&[u8], &[u8]> = TableDefinition::new("blobs");
const QUARANTINE: TableDefinition<&[u8], &[u8]> = TableDefinition::new("quarantine");

/// The format version of the tables in `records.redb`.
const FORMAT: u64 = 3;
/// The cache limit of redb, whose default is a gigabyte. The cache only needs the B-tree's inner pages: the index is in memory,
/// and blobs are in the system's page cache.
const CACHE_BYTES: usize = 4 * 1024 * 1024;

/// An open database and its index.
#[derive(Debug)]
pub(crate) struct Opened {
    /// The database, to be handed to [`RecordStorage::start`].
    pub(crate) store: RecordStore,
    /// The index.
    pub(crate) records: Vec<IndexEntry>,
    /// Damaged index rows, now in the quarantine.
    pub(crate) bad_rows: Vec<QuarantinedRow>,
}

/// The database and its commit counter.
#[derive(Debug)]
pub(crate) struct RecordStore {
    db: SharedDatabase,
    commits: u64,
}

/// Opens or creates the database at `path`.
///
/// # Errors
/// If the file is inaccessible, is not such a database, or has another format. The file is left unchanged.
pub(crate) fn open(path: &Path) -> Result<Opened, Failure> {
    let (db, _) = open_database(path, CACHE_BYTES, FORMAT)?;
    let (mut records, mut bad_rows) = (Vec::new(), Vec::new());
    let commits = read_guarded(path, || Ok(load_index(&db, &mut records, &mut bad_rows)?))?;
    let store = RecordStore { db: SharedDatabase::new(db, opener(path)), commits };
    Ok(Opened { store, records, bad_rows })
}

fn opener(path: &Path) -> Opener {
    let path = path.to_owned();
    let open = move || open_database(&path, CACHE_BYTES, FORMAT).map(|(db, _)| db);
    Box::new(move || open().map_err(|e| e.to_string()))
}

/// Creates missing tables, reads the index and quarantines its bad rows, in one transaction. Returns the commit counter.
fn load_index(
    db: &Database,
    records: &mut Vec<IndexEntry>,
    bad_rows: &mut Vec<QuarantinedRow>,
) -> Result<u64, redb::Error> {
    let mut txn = db.begin_write()?;
    txn.set_quick_repair(true);
    let commits = {
        let mut meta = txn.open_table(META)?;
        meta.insert("format", FORMAT)?;
        let commits = meta.get("commits")?.map_or(0, |n| n.value());
        txn.open_table(BLOBS)?;
        let mut quarantine = txn.open_table(QUARANTINE)?;
        let mut index = txn.open_table(INDEX)?;
        let mut bad = Vec::new();
        for row in index.iter()? {
            let (id, bytes) = row?;
            match read_row(id.value(), bytes.value()) {
                Ok(entry) => records.push(entry),
                Err(why) => bad.push((id.value().to_vec(), bytes.value().to_vec(), why)),
            }
        }
        for (id, bytes, why) in bad {
            quarantine.insert(id.as_slice(), bytes.as_slice())?;
            index.remove(id.as_slice())?;
            bad_rows.push(QuarantinedRow { table: "index", why });
        }
        commits
    };
    txn.commit()?;
    Ok(commits)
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

/// Reads records from any thread; cheap to clone. It blocks on the disk, so the driver's task must not call it.
#[derive(Debug, Clone)]
pub(crate) struct RecordReader {
    db: SharedDatabase,
}

impl RecordReader {
    /// The durable record with this id. Neither its expiry nor its hash is checked.
    ///
    /// # Errors
    /// If the read fails.
    pub(crate) fn get(&self, id: &Id) -> Result<Option<StoredRecord>, String> {
        self.db.read(|txn| read_record(txn, id))?
    }

    /// Like [`RecordReader::get`], but never retries, and returns `None` while the database is being reopened.
    pub(crate) fn try_get(&self, id: &Id) -> Option<Result<Option<StoredRecord>, String>> {
        Some(self.db.try_read(|txn| read_record(txn, id))?.flatten())
    }

    /// The unverified bytes of the blob with this id.
    ///
    /// # Errors
    /// If the read fails.
    pub(crate) fn blob(&self, id: &Id) -> Result<Option<Blob>, String> {
        self.db.read(|txn| blob(txn, id))
    }
}

/// Reads a record's index entry and blob. The outer error is the database's; the inner error describes a damaged row.
fn read_record(
    txn: &redb::ReadTransaction,
    id: &Id,
) -> Result<Result<Option<StoredRecord>, String>, redb::Error> {
    let index = txn.open_table(INDEX)?;
    let Some(row) = index.get(id.as_bytes().as_slice())? else { return Ok(Ok(None)) };
    let blob = blob(txn, id)?;
    Ok(read_row(id.as_bytes(), row.value()).map(|entry| Some((entry, blob))))
}

fn blob(txn: &redb::ReadTransaction, id: &Id) -> Result<Option<Blob>, redb::Error> {
    let blobs = txn.open_table(BLOBS)?;
    Ok(blobs.get(id.as_bytes().as_slice())?.map(|bytes| Blob::from(bytes.value())))
}

#[cfg(test)]
pub(crate) mod failing;
#[cfg(test)]
mod tests;
