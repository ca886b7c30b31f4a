//! A database that the readers and the writer share, and that any of them can reopen.
//!
//! After an I/O error, even in a read, redb refuses all calls until the file is reopened. So a failed call reopens it and
//! retries once. Reopening waits for all running calls, and an epoch number ensures that one error causes only one
//! reopening.

use crate::store::state::database::SafeDatabase;
use redb::{Database, ReadTransaction, ReadableDatabase};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, RwLock, RwLockReadGuard};

const UNPOISONED: &str = "unpoisoned, because nothing panics while it holds this lock";

/// Opens the file.
pub(super) type Opener = Box<dyn Fn() -> Result<SafeDatabase, String> + Send + Sync>;

/// A handle on the database. Cheap to clone.
#[derive(Clone)]
pub(super) struct Shared(Arc<Inner>);

struct Inner {
    slot: RwLock<Slot>,
    opener: Opener,
}

struct Slot {
    /// `None` after reopening has failed; the next call retries.
    db: Option<SafeDatabase>,
    /// Incremented at each opening.
    opened: u64,
    /// Set when the node stops. The file is never reopened then.
    is_closed: bool,
}

/// The result of a call, and the epoch of the database that it used.
pub(super) struct Used<T> {
    pub(super) result: Result<T, redb::Error>,
    pub(super) opened: u64,
}

impl std::fmt::Debug for Shared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Shared")
    }
}

impl Shared {
    pub(super) fn new(db: SafeDatabase, opener: Opener) -> Self {
        let slot = RwLock::new(Slot { db: Some(db), opened: 1, is_closed: false });
        Shared(Arc::new(Inner { slot, opener }))
    }

    /// Runs `work` on the database, which is not reopened meanwhile.
    ///
    /// # Errors
    /// If it is not open and cannot be opened.
    pub(super) fn with<T>(
        &self,
        work: impl FnOnce(&Database) -> Result<T, redb::Error>,
    ) -> Result<Used<T>, String> {
        let mut slot = self.0.slot.read().expect(UNPOISONED);
        if slot.db.is_none() {
            let opened = slot.opened;
            drop(slot);
            self.reopen(opened)?;
            slot = self.0.slot.read().expect(UNPOISONED);
        }
        let db = slot.db.as_ref().ok_or("it is not open")?;
        Ok(Used { result: work(db), opened: slot.opened })
    }

    /// Runs `read`. After a failure, reopens the database and retries once.
    ///
    /// # Errors
    /// If the retry fails too.
    pub(super) fn read<T>(
        &self,
        read: impl Fn(&ReadTransaction) -> Result<T, redb::Error>,
    ) -> Result<T, String> {
        let look = |db: &Database| Ok(looked(db, &read));
        let first = self.with(look)?;
        match first.result.map_err(|e| e.to_string()).and_then(|read| read) {
            Ok(found) => Ok(found),
            Err(why) => {
                self.reopen(first.opened)
                    .map_err(|e| format!("{why}; and it cannot be opened again: {e}"))?;
                self.with(look)?.result.map_err(|e| e.to_string())?
            }
        }
    }

    /// Runs `read` once. Returns `None` instead of waiting for a reopening.
    pub(super) fn try_read<T>(
        &self,
        read: impl Fn(&ReadTransaction) -> Result<T, redb::Error>,
    ) -> Option<Result<T, String>> {
        let slot: RwLockReadGuard<'_, Slot> = self.0.slot.try_read().ok()?;
        slot.db.as_ref().map(|db| looked(db, &read))
    }

    /// Reopens the file, unless another thread has done so since the epoch `failed`.
    ///
    /// # Errors
    /// If it cannot be opened.
    pub(super) fn reopen(&self, failed: u64) -> Result<(), String> {
        let mut slot = self.0.slot.write().expect(UNPOISONED);
        if slot.is_closed {
            return Err("the node has ended".into());
        }
        if slot.opened != failed && slot.db.is_some() {
            return Ok(());
        }
        // The open database locks the file, so it is closed first.
        slot.db = None;
        slot.db = Some((self.0.opener)()?);
        slot.opened += 1;
        Ok(())
    }

    /// Closes the file for all clones, so that another node can open it. A clone may outlive its node in a request of a client.
    pub(super) fn close(&self) {
        let mut slot = self.0.slot.write().expect(UNPOISONED);
        slot.is_closed = true;
        slot.db = None;
    }

    #[cfg(test)]
    pub(super) fn while_locked<T>(&self, then: impl FnOnce() -> T) -> T {
        let _slot = self.0.slot.write().unwrap();
        then()
    }
}

fn looked<T>(db: &Database, read: impl Fn(&ReadTransaction) -> Result<T, redb::Error>) -> Result<T, String> {
    let look = || -> Result<T, redb::Error> { read(&db.begin_read()?) };
    // redb panics on corrupt pages. That affects only this transaction.
    catch_unwind(AssertUnwindSafe(look))
        .map_err(|_| "the pages of the records contradict each other".to_owned())?
        .map_err(|e| e.to_string())
}
