//! The replicated state on disk: a redb database with a journal, and one writer thread with group commit.
//!
//! | table | key | value |
//! |---|---|---|
//! | `meta` | name | `format`: version of the tables and the journal; `generation`: the last one opened; `generation sum`: its CRC-32; `journal`, `checkpoint`: their ids |
//! | `rows` | position, 1, 2, 3 … | its position again, and a [`Row`] of the log |
//! | `cells` | key, 0, 1, 2 … | key and index again, and some parts of the key's cell |
//! | `checkpoint` | name, 0, 1, 2 … | the checkpoint's metadata, twice: see `tables` |
//! | `invites` | the secret's key | the invite's role, expiry and joiners |
//! | `acknowledged` | 0, 1, 2 … | a part of the union of the members' last acknowledged clocks, or of what one member lacks |
//!
//! A row is a CRC-32 and the encoded value. A commit appends all queued entries to the log with one fsync,
//! and only then are they acknowledged. A checkpoint later writes the changed cells in bulk and truncates the
//! log, so a start reads the cells and a short log. A damaged row of the journal leaves a gap in the clock,
//! which peers fill. After any damage of the database the store is replaced: see `crate::repair`.
//! [`MemoryStore`](chinwag_gossip::MemoryStore) is the reference implementation.
//!
//! The latest rows of the log are in a file beside the database, and move into `rows` in bulk: see `journal`.
//! So commits continue while a second thread writes a checkpoint.
//!
//! Values that a state transfer deletes are first saved to a file: see `replaced`.
//!
//! A failed commit is recoverable only if the disk was full and the reopened database does *not* contain the
//! batch: then its clients receive an error and the daemon continues. Any other failure ends the process,
//! because the content of the disk is unknown after a failed fsync.

pub(crate) mod acknowledged;
mod backup;
mod cells;
pub(crate) mod confirmed;
mod examine;
mod invites;
mod job;
mod journal;
mod metrics;
pub(crate) mod repair;
pub(crate) mod replaced;
mod salvage;
pub mod salvaged;
mod storage;
mod tables;
mod writer;

pub use backup::Backup;
pub(crate) use examine::examine;
pub use examine::{ExaminedStore, Snapshot};
pub use invites::RedeemOutcome;
pub(crate) use invites::{JoinerProof, OpenInvite};
pub use job::{Compacted, StorageEvent};
pub(crate) use storage::{PendingWriter, StateStorage};

use crate::database::schema::{CELLS, CHECKPOINT, INVITES, ROWS};
use crate::database::{
    DatabaseHandle, META, ReadError, access_failed, check_tables, close_database, create_filled,
    open_database, open_view, read_guarded, reopen_database,
};
use crate::error::StoreError;
use crate::format::FORMAT;
use crate::layout::{is_missing_or_empty, journal_path};
use chinwag_base::{Generation, ReplicaId, WallTime};
use chinwag_crdt::{Checkpoint, Loss, Replica, Row};
use chinwag_gossip::Recovered;
use journal::{Journal, LostRow};
use metrics::CommitMetrics;
use redb::{Database, ReadableDatabase, ReadableTable, WriteTransaction};
use std::path::{Path, PathBuf};

/// The tables that every store has, unless it is new.
const TABLES: [&str; 5] = ["meta", "rows", "cells", "checkpoint", "invites"];

/// Keys in [`META`].
const GENERATION: &str = "generation";
const GENERATION_SUM: &str = "generation sum";

/// The size of redb's cache. The store is read only once, at the start, so the cache only needs the pages
/// that a checkpoint changes.
const CACHE_BYTES: usize = 8 * 1024 * 1024;

/// An open store. [`StateFiles::load`] reads its replicated state.
#[derive(Debug)]
pub(crate) struct Opened {
    /// The database, to be handed to [`PendingWriter::start`].
    pub(crate) store: StateFiles,
    /// This process's generation, already durable.
    pub(crate) generation: Generation,
}

/// The database and its journal.
#[derive(Debug)]
pub(crate) struct StateFiles {
    path: PathBuf,
    /// `None` after a check has found damage, because nothing may write to the file then.
    db: Option<DatabaseHandle>,
    journal: Journal,
}

/// Opens or creates the store at `path`, and starts a new generation in it.
///
/// # Errors
/// If the store cannot be read or written, is damaged, or has another format. The file is left as it is.
pub(crate) fn open(path: &Path, now: WallTime, entropy: u32) -> Result<Opened, StoreError> {
    let db = open_database(path, CACHE_BYTES, FORMAT)?;
    read_guarded(path, || check_tables(&db, &TABLES))?;
    let ids = read_guarded(path, || Ok(journal::ids(&db.begin_read()?)?))?;
    let mut journal = Journal::open(path, &ids).map_err(|error| access_failed(&journal_path(path), error))?;
    let generation = read_guarded(path, || begin_generation(&db, &mut journal, now, entropy))?;
    Ok(Opened { store: StateFiles { path: path.to_owned(), db: Some(db.into()), journal }, generation })
}

/// Stores a new generation in one transaction.
fn begin_generation(
    db: &Database,
    journal: &mut Journal,
    now: WallTime,
    entropy: u32,
) -> Result<Generation, ReadError> {
    // A store without a readable clock is reported before anything is committed.
    tables::read_head(&db.begin_read()?)?;
    let mut txn = db.begin_write()?;
    txn.set_quick_repair(true);
    let generation = Generation::next(last_generation(&txn.open_table(META)?)?, now, entropy);
    write_generation(&txn, generation)?;
    // Intact rows stay in the journal, so that a start on a full disk needs no space for them.
    if journal.content().rows().is_empty() {
        journal.drain(txn)?;
    } else {
        txn.commit()?;
    }
    Ok(generation)
}

/// The content of a store that replaces a damaged one.
#[derive(Default)]
pub(crate) struct Content {
    pub(crate) checkpoint: Checkpoint,
    /// The log position before the first of `rows`.
    pub(crate) rows_after: u64,
    pub(crate) rows: Vec<Row>,
    pub(crate) acknowledged: acknowledged::Clocks,
    /// The next generation will be higher than this one.
    pub(crate) generation: Generation,
}

/// Writes a new store to `path`, durably.
pub(crate) fn create(path: &Path, content: &Content) -> Result<(), StoreError> {
    create_filled(path, |txn| {
        write_generation(txn, content.generation)?;
        tables::write(txn, &content.checkpoint, 0)?;
        tables::append(txn, (content.rows_after + 1..).zip(&content.rows))?;
        acknowledged::write(txn, &content.acknowledged)
    })
}

/// Stores the format and the generation, and creates the missing [`TABLES`].
fn write_generation(txn: &WriteTransaction, generation: Generation) -> Result<(), redb::Error> {
    let mut meta = txn.open_table(META)?;
    meta.insert("format", FORMAT)?;
    meta.insert(GENERATION, generation.get())?;
    meta.insert(GENERATION_SUM, generation_checksum(generation))?;
    txn.open_table(CHECKPOINT)?;
    txn.open_table(INVITES)?;
    txn.open_table(ROWS)?;
    txn.open_table(CELLS)?;
    Ok(())
}

/// Makes the next generation of the store at `path` higher than `floor`. The store must not be open.
///
/// # Errors
/// As [`open`].
pub(crate) fn raise_generation(path: &Path, floor: Generation) -> Result<(), StoreError> {
    open(path, floor.opened(), 0).map(drop)
}

/// Writes the last checkpoint of the process `generation` to the closed store at `path`, which must have
/// passed its check. The log is deleted up to the position `cut`.
pub(crate) fn write_last_checkpoint(
    path: &Path,
    generation: Generation,
    checkpoint: &Checkpoint,
    cut: u64,
) -> Result<(), StoreError> {
    let db = reopen_database(path, CACHE_BYTES)?;
    let written = read_guarded(path, || {
        // A checkpoint has only the changed cells, so it fits no file that has taken the store's place. It
        // must not be ahead of the log either, whose last rows stay in the journal if the disk is full.
        let txn = db.begin_read()?;
        let is_own = last_generation(&txn.open_table(META)?)? == Some(generation);
        let has_rows = txn.open_table(ROWS)?.get(checkpoint.position)?.is_some();
        drop(txn);
        if is_own && has_rows {
            writer::write_checkpoint(&db, checkpoint, cut, rand::random())?;
        }
        Ok(())
    });
    close_database(path, Some(db.into()));
    written
}

/// The replica in the store at `path`, which is empty if the store is missing. The store must not be open.
pub(crate) fn read_replica(path: &Path) -> Result<Replica, StoreError> {
    if is_missing_or_empty(path) {
        return Ok(Replica::new(ReplicaId::ZERO));
    }
    let view = open_view(path, FORMAT)?;
    read_guarded(path, || {
        let txn = view.begin_read()?;
        let state = tables::read_verified(&txn, journal::Content::read(path, &txn)?.rows())?;
        Ok(Replica::recovered(ReplicaId::ZERO, state.checkpoint, state.rows))
    })
}

/// The last generation; `None` if it is missing or damaged. A damaged generation may lie years ahead: peers
/// would keep its member record, and reject all processes after a replacement of the store as outdated.
fn last_generation(meta: &impl ReadableTable<&'static str, u64>) -> Result<Option<Generation>, redb::Error> {
    let Some(generation) = meta.get(GENERATION)?.map(|v| Generation::new(v.value())) else { return Ok(None) };
    let is_intact =
        meta.get(GENERATION_SUM)?.is_some_and(|sum| sum.value() == generation_checksum(generation));
    Ok(is_intact.then_some(generation))
}

fn generation_checksum(generation: Generation) -> u64 {
    crc32fast::hash(&generation.get().to_le_bytes()).into()
}

impl StateFiles {
    /// Records that the overlay's keys have yet to arrive. A store that has a checkpoint stays as it is.
    pub(crate) fn begin_as_newcomer(&self) -> Result<(), StoreError> {
        read_guarded(&self.path, || {
            let stored = tables::read_head(&self.db()?.begin_read()?)?;
            if stored == Checkpoint::default() {
                let checkpoint =
                    Checkpoint { loss: Loss::NEWCOMER, ..Replica::new(ReplicaId::ZERO).checkpoint() };
                writer::write_checkpoint(self.db()?.writable()?, &checkpoint, 0, rand::random())?;
            }
            Ok(())
        })
    }

    /// Reads the replicated state. Returns it with the rows that the journal has lost, which are reported
    /// only once. Call this before the first commit.
    ///
    /// # Errors
    /// If the store cannot be read or written, or its cells don't have their digest.
    pub(crate) fn load(&mut self) -> Result<(Recovered, Vec<LostRow>), StoreError> {
        let path = self.path.clone();
        read_guarded(&path, || {
            let state = tables::read_verified(&self.db()?.begin_read()?, self.journal.content().rows())?;
            let lost_rows = self.journal.content().lost_rows().to_vec();
            if !lost_rows.is_empty() {
                // The log in the database then has a `Row::Lost` for each.
                let mut txn = self.db()?.writable()?.begin_write()?;
                txn.set_quick_repair(true);
                self.journal.drain(txn)?;
            }
            Ok((Recovered { confirmed: confirmed::read(&path), ..state }, lost_rows))
        })
    }

    fn db(&self) -> Result<&DatabaseHandle, redb::Error> {
        self.db.as_ref().ok_or(redb::Error::DatabaseClosed)
    }

    /// Closes and unlocks the database.
    fn close(&mut self) {
        close_database(&self.path, self.db.take());
    }
}

#[cfg(test)]
mod tests;
