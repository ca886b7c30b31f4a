//! A database of a running node, which stays readable on a full disk.
//!
//! After a failed commit, redb refuses all calls until its file is opened again, and that writes the header.
//! btrfs and APFS need room even for this, because they never overwrite a block. The file then stays closed
//! for writing, and reads go to a view. The view has run redb's recovery in memory, so it shows exactly the
//! commits that the file will have once it is opened.

use super::blocks::BadBlocks;
use super::copy_on_write::CopyOnWrite;
use super::{VIEW_CACHE_BYTES, read_guarded};
use crate::error::{ErrorKind, StoreError};
use chinwag_base::{DiskError, DiskErrorKind};
use redb::{Database, ReadTransaction, ReadableDatabase as _};
use std::io;
use std::path::Path;

#[derive(Debug)]
pub(crate) struct DatabaseHandle {
    db: Database,
    /// The error of the full disk, if `db` is only a view.
    no_room: Option<DiskError>,
}

impl From<Database> for DatabaseHandle {
    fn from(db: Database) -> Self {
        DatabaseHandle { db, no_room: None }
    }
}

impl DatabaseHandle {
    /// Takes the result of opening the verified database at `path`, and opens a view if the disk was full.
    pub(crate) fn or_view(path: &Path, opened: Result<Database, StoreError>) -> Result<Self, StoreError> {
        let no_room = match opened {
            Err(error) if error.kind == ErrorKind::DiskFull => {
                DiskError::new(DiskErrorKind::Full, error.why())
            }
            opened => return opened.map(DatabaseHandle::from),
        };
        read_guarded(path, || {
            let file = CopyOnWrite::open(path, BadBlocks::Fail)?;
            let db = redb::Builder::new().set_cache_size(VIEW_CACHE_BYTES).create_with_backend(file)?;
            Ok(DatabaseHandle { db, no_room: Some(no_room) })
        })
    }

    /// The error of the full disk, if the database must be opened again before a write.
    pub(crate) fn no_room(&self) -> Option<&DiskError> {
        self.no_room.as_ref()
    }

    pub(crate) fn begin_read(&self) -> Result<ReadTransaction, redb::Error> {
        Ok(self.db.begin_read()?)
    }

    /// The database, unless it is a view, which would accept a commit and then forget it.
    pub(crate) fn writable(&self) -> Result<&Database, redb::Error> {
        match &self.no_room {
            None => Ok(&self.db),
            Some(why) => Err(io::Error::new(io::ErrorKind::StorageFull, why.to_string()).into()),
        }
    }

    pub(crate) fn writable_mut(&mut self) -> Result<&mut Database, redb::Error> {
        self.writable()?;
        Ok(&mut self.db)
    }
}
