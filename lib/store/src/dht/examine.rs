//! `chinwag doctor --store` for the DHT: verifies the checksum of each index row and the hash of each blob.

use super::shared::SharedDatabase;
use super::{BlobFiles, FORMAT, INDEX, RecordReader, read_row};
use crate::database::{open_view, read_guarded, table, verify};
use crate::disk;
use crate::error::StoreError;
use crate::layout::is_missing_or_empty;
use chinwag_api::CheckedRecords;
use chinwag_base::{DiskError, DiskErrorKind};
use chinwag_dht::{BlobHash, Id, IndexEntry, RecordKey};
use redb::{ReadTransaction, ReadableDatabase, ReadableTable};
use std::path::Path;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ExaminedRecords {
    pub counts: CheckedRecords,
    /// A description of each damaged row or blob.
    pub bad: Vec<String>,
    /// The blobs among them.
    pub bad_blobs: Vec<BlobHash>,
}

/// Checks the DHT's database at `path`, which no daemon may have open, and changes nothing.
/// `None` if it doesn't exist.
///
/// # Errors
/// If the file is unreadable or damaged, or has another format.
pub(crate) fn examine(path: &Path, blobs: bool) -> Result<Option<ExaminedRecords>, StoreError> {
    if is_missing_or_empty(path) {
        return Ok(None);
    }
    let file = path.to_owned();
    let reopen = Box::new(move || open_view(&file, FORMAT).map(Into::into).map_err(disk::from_store));
    let reader = RecordReader {
        db: SharedDatabase::new(open_view(path, FORMAT)?, path, reopen),
        files: BlobFiles::beside(path),
        witness: Default::default(),
    };
    let examined = reader.examine(blobs);
    examined.map(Some).map_err(|why| super::unusable_database(path, &why.to_string()))
}

/// The rows of the database at `path`, which no daemon may have open.
pub(crate) fn read_entries(path: &Path) -> Result<Vec<IndexEntry>, StoreError> {
    if is_missing_or_empty(path) {
        return Ok(Vec::new());
    }
    let db = open_view(path, FORMAT)?;
    read_guarded(path, || {
        let Some(index) = table(&db.begin_read()?, INDEX)? else { return Ok(Vec::new()) };
        Ok(index.iter()?.flatten().filter_map(|(id, row)| read_row(id.value(), row.value()).ok()).collect())
    })
}

impl RecordReader {
    /// Verifies the database, whose file is at `path`, on the disk. Commits wait meanwhile.
    pub(crate) fn verify(&self, path: &Path) -> Result<(), StoreError> {
        self.db.while_closed(|| verify(path, FORMAT))
    }

    /// Checks the index, and the hash of each blob if `blobs` is true or it is marked as damaged. No
    /// transaction is open while the files are read, so a reopening never waits long.
    ///
    /// # Errors
    /// If the index is unreadable.
    pub(crate) fn examine(&self, blobs: bool) -> Result<ExaminedRecords, DiskError> {
        let (mut examined, hashes) = self.db.read(read_index)?;
        examined.counts.blobs_read = blobs;
        let exists = |hash: &BlobHash| self.files.path(&RecordKey::Blob(*hash).id()).exists();
        if !hashes.is_empty() && !hashes.iter().any(exists) {
            return Err(DiskError::new(
                DiskErrorKind::Absent,
                format!("the disk of {} is absent", self.files.dir().display()),
            ));
        }
        for hash in hashes {
            if let Some(why) = self.find_damage(hash, blobs)? {
                examined.bad.push(format!("the blob {hash}: {why}"));
                examined.bad_blobs.push(hash);
            }
        }
        examined.counts.damaged = examined.bad.len() as u64;
        Ok(examined)
    }

    /// Describes the damage of a blob; `None` if it is intact.
    fn find_damage(&self, hash: BlobHash, reads_bytes: bool) -> Result<Option<String>, DiskError> {
        let id = RecordKey::Blob(hash).id();
        let exists = if reads_bytes || self.files.is_marked_as_damaged(&id) {
            match self.blob(&id) {
                Ok(Some(blob)) if blob.hash() != hash => {
                    return Ok(Some("its bytes do not match its hash".to_owned()));
                }
                read => read.map(|blob| blob.is_some()),
            }
        } else {
            self.files.path(&id).try_exists().map_err(DiskError::from)
        };
        match exists {
            Ok(true) => Ok(None),
            // The record was deleted after the index was read.
            Ok(false) if !self.has_row(&id)? => Ok(None),
            Ok(false) => Ok(Some("its bytes are missing".to_owned())),
            Err(why) => Ok(Some(why.to_string())),
        }
    }

    pub(super) fn has_row(&self, id: &Id) -> Result<bool, DiskError> {
        self.db.read(|txn| Ok(txn.open_table(INDEX)?.get(id.as_bytes().as_slice())?.is_some()))
    }
}

/// Checks the index, and returns the hashes of the blobs in it.
fn read_index(txn: &ReadTransaction) -> Result<(ExaminedRecords, Vec<BlobHash>), redb::Error> {
    let mut examined = ExaminedRecords::default();
    let mut hashes = Vec::new();
    let Some(index) = table(txn, INDEX)? else { return Ok((examined, hashes)) };
    for row in index.iter()? {
        let (id, bytes) = row?;
        examined.counts.rows += 1;
        match read_row(id.value(), bytes.value()).map(|entry| entry.key) {
            Ok(RecordKey::Blob(hash)) => hashes.push(hash),
            Ok(RecordKey::Cell(_)) => {}
            Err(why) => examined.bad.push(format!("a row of the records' index: {why}")),
        }
    }
    examined.counts.blobs = hashes.len() as u64;
    Ok((examined, hashes))
}
