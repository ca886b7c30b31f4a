//! `chinwag doctor --store` for the replicated state: verifies every checksum, and audits the replica that
//! the rows recover to.
//!
//! The check reads a redb snapshot, so it changes nothing and blocks no commit. It fails for a database that
//! the next start would replace.

use super::{CELLS, CHECKPOINT, FORMAT, INVITES, journal, read_guarded, tables};
use crate::database::{DatabaseHandle, ReadError, open_view, table};
use crate::error::StoreError;
use crate::layout::is_missing_or_empty;
use chinwag_api::CheckedStore;
use chinwag_base::ReplicaId;
use chinwag_crdt::{Audit, Replica};
use chinwag_gossip::Recovered;
use redb::{ReadTransaction, ReadableTableMetadata};
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;

/// The store as of one commit.
#[derive(Debug)]
pub struct Snapshot {
    txn: ReadTransaction,
    journal: Box<journal::Content>,
    /// A reference count that keeps the writer thread from closing the database while this snapshot exists.
    readers: Arc<()>,
}

#[derive(Debug, Default)]
pub struct ExaminedStore {
    /// Row counts, and a summary of the recovered state.
    pub counts: CheckedStore,
    /// The location and the damage of each bad row of the journal.
    pub bad: Vec<String>,
    /// Positions of missing rows in the log.
    pub gaps: Vec<RangeInclusive<u64>>,
    /// Whether the recovered state matches the checkpoint's digest; `None` if it has none.
    pub checkpoint_agrees: Option<bool>,
    pub audit: Audit,
}

impl Snapshot {
    /// Takes a snapshot of the store at `path`. No commit may run during this call.
    pub(super) fn take(db: &DatabaseHandle, path: &Path, readers: Arc<()>) -> Result<Self, redb::Error> {
        let txn = db.begin_read()?;
        Ok(Snapshot { journal: Box::new(journal::Content::read(path, &txn)?), txn, readers })
    }

    /// Reads the whole snapshot, which takes as much time and memory as a start.
    ///
    /// # Errors
    /// If a read fails, or the database is damaged.
    pub(crate) fn examine(self, path: &Path) -> Result<ExaminedStore, StoreError> {
        let Snapshot { txn, journal, readers } = self;
        read_guarded(path, || {
            let mut examined = ExaminedStore::default();
            let recovered = read(&txn, &journal, &mut examined)?;
            // The replay needs no database, so the writer may close it.
            drop((txn, readers));
            recover_and_audit(&mut examined, recovered);
            Ok(examined)
        })
    }
}

/// Examines the store at `path`, which no daemon has open. `None` if it is missing.
///
/// # Errors
/// If the store is unreadable or damaged, or has another format.
pub(crate) fn examine(path: &Path) -> Result<Option<ExaminedStore>, StoreError> {
    if is_missing_or_empty(path) {
        return Ok(None);
    }
    let view = open_view(path, FORMAT)?;
    read_guarded(path, || super::check_tables(&view, &super::TABLES))?;
    let view = DatabaseHandle::from(view);
    read_guarded(path, || Ok(Snapshot::take(&view, path, Arc::new(()))?))?.examine(path).map(Some)
}

fn read(
    txn: &ReadTransaction,
    journal: &journal::Content,
    examined: &mut ExaminedStore,
) -> Result<Recovered, ReadError> {
    let recovered = tables::read(txn, journal.rows())?;
    let counts = &mut examined.counts;
    counts.log_rows = recovered.rows.len() as u64;
    counts.cell_rows = table(txn, CELLS)?.map_or(Ok(0), |rows| rows.len())?;
    counts.checkpoint_rows = table(txn, CHECKPOINT)?.map_or(Ok(0), |rows| rows.len())?;
    counts.invite_rows = table(txn, INVITES)?.map_or(Ok(0), |rows| rows.len())?;
    for row in journal.lost_rows() {
        examined.bad.push(format!("position {} of the log: {}", row.position, row.why));
    }
    Ok(recovered)
}

/// Recovers a replica as a start would, and audits it.
fn recover_and_audit(examined: &mut ExaminedStore, Recovered { checkpoint, rows, .. }: Recovered) {
    let mut expected = rows.first().map_or(0, |(first, _)| (*first).min(checkpoint.position + 1));
    for (position, _) in &rows {
        if *position > expected {
            examined.gaps.push(expected..=position - 1);
        }
        expected = position + 1;
    }
    examined.checkpoint_agrees = checkpoint.digest.map(|digest| digest == checkpoint.content_digest());
    let replica = Replica::recovered(ReplicaId::ZERO, checkpoint, rows);
    let counts = &mut examined.counts;
    let audit = replica.audit();
    counts.damaged_rows = examined.bad.len() as u64;
    counts.cells = audit.cells as u64;
    counts.keys = audit.keys as u64;
    counts.notes = audit.pending_removals as u64;
    counts.position = replica.position();
    counts.digest = replica.digest();
    counts.clock_digest = replica.clock_digest();
    examined.audit = audit;
}
