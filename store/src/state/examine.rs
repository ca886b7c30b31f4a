//! `chinwag doctor --store` for the replicated state: verifies every checksum, and audits the replica that
//! the rows recover to.
//!
//! The check reads a redb snapshot, so it changes nothing and blocks no commit. The next start would find the
//! same damage, and either quarantine it for peers to repair, or replace the store.

use super::cells::{MultiRowTable, scan};
use super::database::{ReadError, table};
use super::invites::OpenInvite;
use super::rows::Checksummed as _;
use super::tables::{read_copy, read_head, scan_log};
use super::{CELLS, CHECKPOINT, FORMAT, INVITES, QUARANTINE, ROWS};
use super::{journal, open_database, read_guarded};
use chinwag_api::{CheckedStore, Failure};
use chinwag_base::ReplicaId;
use chinwag_crdt::{Audit, CellStoreBuilder, Replica};
use chinwag_gossip::Recovered;
use redb::{Database, ReadTransaction, ReadableDatabase, ReadableTable, ReadableTableMetadata};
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
    /// The location and the damage of each bad row.
    pub bad: Vec<String>,
    /// Positions of missing rows in the log.
    pub gaps: Vec<RangeInclusive<u64>>,
    /// Whether the recovered state matches the checkpoint's digest; `None` if it has none,
    /// or a cell is damaged.
    pub checkpoint_agrees: Option<bool>,
    pub audit: Audit,
}

impl Snapshot {
    /// Takes a snapshot of the store at `path`. No commit may run during this call.
    pub(super) fn take(db: &Database, path: &Path, readers: Arc<()>) -> Result<Self, redb::Error> {
        let txn = db.begin_read()?;
        Ok(Snapshot { journal: Box::new(journal::Content::read(path, &txn)?), txn, readers })
    }

    /// Reads the whole snapshot, which takes as much time and memory as a start.
    ///
    /// # Errors
    /// If a read fails, the checkpoint's metadata is lost, or the key of a lost cell is unknown.
    pub fn examine(self, path: &Path) -> Result<ExaminedStore, Failure> {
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
/// If the store is unreadable or has another format.
pub fn examine(path: &Path) -> Result<Option<ExaminedStore>, Failure> {
    if !path.exists() {
        return Ok(None);
    }
    let (db, is_new) = open_database(path, super::CACHE_BYTES, FORMAT)?;
    if is_new {
        return Ok(None);
    }
    read_guarded(path, || super::check_tables(&db, &super::TABLES))?;
    read_guarded(path, || Ok(Snapshot::take(&db, path, Arc::new(()))?))?.examine(path).map(Some)
}

fn read(
    txn: &ReadTransaction,
    journal: &journal::Content,
    examined: &mut ExaminedStore,
) -> Result<Recovered, ReadError> {
    let ExaminedStore { counts, bad, .. } = examined;
    let mut recovered = Recovered::default();
    if let Some(pieces) = table(txn, CHECKPOINT)? {
        counts.checkpoint_rows = pieces.len()?;
        bad.extend(damaged_metadata_copies(&pieces)?);
        recovered.checkpoint = read_head(&pieces)?.with(CellStoreBuilder::default());
        counts.unrepaired = recovered.checkpoint.quarantined.len() as u64;
    }
    if let Some(pieces) = table(txn, CELLS)? {
        counts.cell_rows = pieces.len()?;
        let scanned = scan(&pieces)?;
        // The digest includes the lost cells.
        recovered.checkpoint.digest = recovered.checkpoint.digest.filter(|_| scanned.bad.is_empty());
        for piece in scanned.bad {
            bad.push(format!("{}, piece {} of its cell: {}", piece.raw_key, piece.index, piece.why));
        }
        recovered.checkpoint.quarantined.extend(scanned.keys);
        recovered.checkpoint.cells = scanned.cells;
    }
    if let Some(log) = table(txn, ROWS)? {
        let (scanned, bad_rows) = scan_log(&log, journal)?;
        recovered.rows = scanned;
        counts.log_rows = recovered.rows.len() as u64;
        bad.extend(
            bad_rows.iter().map(|(position, _, why)| format!("position {position} of the log: {why}")),
        );
    }
    if let Some(invites) = table(txn, INVITES)? {
        counts.invite_rows = invites.len()?;
        for row in invites.iter()? {
            if let Err(why) = OpenInvite::from_row(row?.1.value()) {
                bad.push(format!("an invite: {why}"));
            }
        }
    }
    counts.quarantined_rows = table(txn, QUARANTINE)?.map_or(Ok(0), |table| table.len())?;
    Ok(recovered)
}

/// Checks both copies of the checkpoint's metadata. A start needs only one.
fn damaged_metadata_copies(table: &impl MultiRowTable) -> Result<Vec<String>, ReadError> {
    let mut bad = Vec::new();
    if table.is_empty()? {
        return Ok(bad);
    }
    for copy in super::tables::COPIES {
        match read_copy(table, copy) {
            Ok(_) => {}
            Err(ReadError::Damaged(why)) => bad.push(why),
            Err(disk) => return Err(disk),
        }
    }
    Ok(bad)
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
