//! A database that the readers and the writer share, and that any of them can reopen.
//!
//! After an I/O error, even in a read, redb refuses all calls until the file is reopened. So a failed call
//! reopens it and retries once. Reopening waits for all running calls, and an epoch number ensures that one
//! error causes only one reopening.

use crate::database::{DatabaseHandle, catch_damage, close_database};
use crate::disk;
use chinwag_base::DiskError;
use redb::{Database, ReadTransaction};
use std::path::{Path, PathBuf};
use std::sync::{Arc, RwLock, RwLockReadGuard};

const UNPOISONED: &str = "unpoisoned, because nothing panics while it holds this lock";

/// A function that verifies and opens the database file, called again after each I/O error.
pub(super) type Opener = Box<dyn Fn() -> Result<DatabaseHandle, DiskError> + Send + Sync>;

/// A handle on the database. Cheap to clone.
#[derive(Clone)]
pub(super) struct SharedDatabase(Arc<ReopenableDatabase>);

struct ReopenableDatabase {
    slot: RwLock<Slot>,
    path: PathBuf,
    opener: Opener,
}

struct Slot {
    /// `None` after reopening has failed; the next call retries.
    db: Option<DatabaseHandle>,
    /// The number of times that the database has been opened, so that one error causes only one reopening.
    epoch: u64,
    /// Set when the node stops. The file is never reopened then.
    is_closed: bool,
}

/// The result of a call, and the database's epoch (how often it had been opened) during the call.
pub(super) struct DatabaseAttempt<T> {
    pub(super) result: Result<T, redb::Error>,
    pub(super) epoch: u64,
}

impl std::fmt::Debug for SharedDatabase {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Shared")
    }
}

impl SharedDatabase {
    pub(super) fn new(db: Database, path: &Path, opener: Opener) -> Self {
        let slot = RwLock::new(Slot { db: Some(db.into()), epoch: 1, is_closed: false });
        SharedDatabase(Arc::new(ReopenableDatabase { slot, path: path.to_owned(), opener }))
    }

    /// Runs `work` on the database, which is not reopened meanwhile.
    ///
    /// # Errors
    /// If the database is not open and cannot be opened.
    pub(super) fn with<T>(
        &self,
        work: impl FnOnce(&DatabaseHandle) -> Result<T, redb::Error>,
    ) -> Result<DatabaseAttempt<T>, DiskError> {
        let mut slot = self.0.slot.read().expect(UNPOISONED);
        if slot.db.is_none() {
            let epoch = slot.epoch;
            drop(slot);
            self.reopen(epoch)?;
            slot = self.0.slot.read().expect(UNPOISONED);
        }
        let db = slot.db.as_ref().ok_or_else(|| disk::other("it is not open"))?;
        Ok(DatabaseAttempt { result: work(db), epoch: slot.epoch })
    }

    /// Runs `read`. After a failure, reopens the database and retries once.
    ///
    /// # Errors
    /// If the retry fails too.
    pub(super) fn read<T>(
        &self,
        read: impl Fn(&ReadTransaction) -> Result<T, redb::Error>,
    ) -> Result<T, DiskError> {
        let read_once = |db: &DatabaseHandle| Ok(read_catching_panic(&self.0.path, db, &read));
        let first = self.with(read_once)?;
        match first.result.map_err(disk::from_redb).and_then(|read| read) {
            Ok(found) => Ok(found),
            Err(why) => {
                self.reopen(first.epoch)
                    .map_err(|e| e.context(format!("{why}; and it cannot be opened again")))?;
                self.with(read_once)?.result.map_err(disk::from_redb)?
            }
        }
    }

    /// Runs `read` once. Returns `None` instead of waiting for a reopening.
    pub(super) fn try_read<T>(
        &self,
        read: impl Fn(&ReadTransaction) -> Result<T, redb::Error>,
    ) -> Option<Result<T, DiskError>> {
        let slot: RwLockReadGuard<'_, Slot> = self.0.slot.try_read().ok()?;
        slot.db.as_ref().map(|db| read_catching_panic(&self.0.path, db, &read))
    }

    /// Reopens the file, unless another thread has done so since the epoch `failed`.
    ///
    /// # Errors
    /// If the file cannot be opened, or the node has stopped.
    pub(super) fn reopen(&self, failed: u64) -> Result<(), DiskError> {
        let mut slot = self.0.slot.write().expect(UNPOISONED);
        if slot.is_closed {
            return Err(disk::other("the node has ended"));
        }
        if slot.epoch != failed && slot.db.is_some() {
            return Ok(());
        }
        // The open database locks the file, so it is closed first.
        close_database(&self.0.path, slot.db.take());
        slot.db = Some((self.0.opener)()?);
        slot.epoch += 1;
        Ok(())
    }

    /// Reopens a database that the disk had no room to open.
    ///
    /// # Errors
    /// If it still can't be opened for writing.
    pub(super) fn make_writable(&self) -> Result<(), DiskError> {
        let check = || self.with(|db| db.writable().map(drop));
        let before = check()?;
        if before.result.is_ok() {
            return Ok(());
        }
        self.reopen(before.epoch)?;
        check()?.result.map_err(disk::from_redb)
    }

    /// Runs `work` while the file is closed. The next call opens it again, unless it is damaged.
    pub(super) fn while_closed<T>(&self, work: impl FnOnce() -> T) -> T {
        let mut slot = self.0.slot.write().expect(UNPOISONED);
        close_database(&self.0.path, slot.db.take());
        work()
    }

    /// Closes the file for all clones, so that another node can open it. A clone may outlive its node in a
    /// request of a client.
    pub(super) fn close(&self) {
        let mut slot = self.0.slot.write().expect(UNPOISONED);
        slot.is_closed = true;
        close_database(&self.0.path, slot.db.take());
    }

    #[cfg(test)]
    pub(super) fn while_locked<T>(&self, then: impl FnOnce() -> T) -> T {
        let _slot = self.0.slot.write().unwrap();
        then()
    }
}

fn read_catching_panic<T>(
    path: &Path,
    db: &DatabaseHandle,
    read: impl Fn(&ReadTransaction) -> Result<T, redb::Error>,
) -> Result<T, DiskError> {
    // A panic affects only this transaction.
    catch_damage(path, || read(&db.begin_read()?))?.map_err(disk::from_redb)
}
