//! The contents of a host's disk, and its damage.
//!
//! The disk behaves as the daemon's stores for state and DHT records guarantee: a batch is written completely
//! or not at all, and damaged rows are recognised. A batch in progress during a power cut may or may not be
//! written; the world draws which.

use crate::observation::{Damage, Host};
use chinwag_base::{Generation, ReplicaId, WallTime};
use chinwag_crdt::{Checkpoint, Clock, Dot, Replica, Row};
use chinwag_dht::{Blob, BlobDisk, Change, Id, IndexEntry, IndexedContent};
use chinwag_gossip::{MemoryStore, Recovered};
use chinwag_membership::StoredMembers;
use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Debug, Default, Clone)]
pub(crate) struct Disk {
    /// The replicated state.
    pub(crate) state: MemoryStore,
    /// The writes that the disk contains.
    covers: Clock,
    /// The writes that arrived as entries, and not by a state transfer.
    logged: Clock,
    /// The writes that the disk contained before it was damaged.
    covered: Clock,
    /// The hosts that this disk ever stored as members, or that all hosts knew when this disk's host joined.
    pub(crate) known_members: BTreeSet<Host>,
    /// The causal clock of a state transfer in progress.
    transfer_clock: Clock,
    /// The newest generation that a process has started on this disk.
    pub(crate) generation: Option<Generation>,
    /// The members and the access list.
    pub(crate) members: Arc<StoredMembers>,
    /// The index of DHT records.
    pub(crate) records: BTreeMap<Id, IndexEntry>,
    pub(crate) blobs: BTreeMap<Id, Blob>,
    /// The ages of expiring values (leases) and of DHT records.
    pub(crate) ages: chinwag_node::Ages,
    pub(crate) full: bool,
    /// The state of the separate disk with `blobs`.
    pub(crate) blob_disk: BlobDisk,
    /// Duration of a commit in microseconds, if a fault has slowed the disk down.
    pub(crate) slow_us: Option<u64>,
    /// The earlier contents that a roll-back restores.
    snapshot: Option<Box<Disk>>,
}

impl Disk {
    pub(crate) fn commit(&mut self, first: u64, rows: &[Row]) {
        for row in rows {
            match row {
                Row::Bundle(bundle) => {
                    for dot in bundle.dots() {
                        _ = self.covers.insert(dot);
                        _ = self.logged.insert(dot);
                    }
                }
                Row::TransferBegun(transfer_context) => self.transfer_clock = transfer_context.clock.clone(),
                Row::ContextPiece(piece) => self.transfer_clock.merge(&piece.clock),
                Row::TransferCompleted => self.covers.merge(&self.transfer_clock),
                Row::Slice(_) | Row::TransferAborted | Row::Lost => {}
            }
        }
        self.state.commit(first, rows);
    }

    pub(crate) fn checkpoint(&mut self, checkpoint: &Checkpoint, cut: u64) {
        self.state.checkpoint(checkpoint.clone(), cut);
    }

    pub(crate) fn clock(&self) -> &Clock {
        &self.covers
    }

    /// Whether the disk contains the write `dot`, or the effect of that write.
    pub(crate) fn holds(&self, dot: Dot) -> bool {
        self.covers.covers(dot)
    }

    pub(crate) fn has_logged(&self, dot: Dot) -> bool {
        self.logged.covers(dot)
    }

    pub(crate) fn commit_records(&mut self, changes: &[(Id, Change)]) {
        for (id, change) in changes {
            match change {
                Change::Write { entry, blob } => {
                    self.records.insert(*id, (**entry).clone());
                    if let Some(bytes) = blob {
                        self.blobs.insert(*id, bytes.clone());
                    }
                }
                Change::Delete => {
                    self.records.remove(id);
                    self.blobs.remove(id);
                }
            }
        }
    }

    /// The state that the daemon's probes find.
    pub(crate) fn reported_state(&self) -> BlobDisk {
        if self.full && self.blob_disk == BlobDisk::Working { BlobDisk::Full } else { self.blob_disk }
    }

    pub(crate) fn refuses_blobs_of(&self, changes: &[(Id, Change)]) -> bool {
        self.blob_disk != BlobDisk::Working
            && changes.iter().any(|(_, change)| matches!(change, Change::Write { blob: Some(_), .. }))
    }

    pub(crate) fn holds_all(&self, dots: &[Dot]) -> bool {
        dots.iter().all(|dot| self.covers.covers(*dot))
    }

    /// Whether the disk contains these writes, or did before it was damaged.
    pub(crate) fn has_ever_stored(&self, writes: &Clock) -> bool {
        writes.minus(&self.covers).all(|(replica, mut counters)| {
            counters.all(|counter| self.covered.covers(Dot::new(replica, counter)))
        })
    }

    pub(crate) fn take_snapshot(&mut self) {
        let mut copy = self.clone();
        copy.snapshot = None;
        self.snapshot = Some(Box::new(copy));
    }

    /// Damages the disk. The caller finds the lost writes by comparing the disk before and after.
    pub(crate) fn damage(&mut self, how: Damage, wall: WallTime, rng: &mut ChaCha8Rng) {
        let blob_disk = self.blob_disk;
        let full = self.full;
        let slow_us = self.slow_us;
        let mut covered = std::mem::take(&mut self.covered);
        covered.merge(&self.covers);

        match how {
            Damage::Wiped => {
                // The daemon notices that its list of members is lost.
                let members = Arc::new(StoredMembers { is_partial: true, ..StoredMembers::default() });
                *self = Disk { members, ..Disk::default() };
                // It also notices that its store is missing.
                self.state.salvage(wall);
            }
            Damage::RolledBack => {
                if let Some(snapshot) = self.snapshot.take() {
                    *self = *snapshot;
                }
            }
            Damage::Corrupt => self.corrupt(wall, rng),
        }

        self.blob_disk = blob_disk;
        self.full = full;
        self.slow_us = slow_us;
        self.covered = covered;
    }

    /// Makes about one row in eight of each table fail its checksum.
    fn corrupt(&mut self, wall: WallTime, rng: &mut ChaCha8Rng) {
        self.state.damage(wall, || rng.random_bool(0.125));
        // This stands for damage of other pages. The time decides, so that the random numbers of the seeds
        // that are kept as tests stay the same.
        if wall.unix_ms().is_multiple_of(3) {
            self.state.salvage(wall);
        }
        // The remaining state is what a process starting from this disk would recover.
        let recovered = self.state.read();
        let replica = Replica::recovered(ReplicaId::ZERO, recovered.checkpoint, recovered.rows);
        self.covers = replica.clock().clone();
        let blobs = &mut self.blobs;
        self.records.retain(|id, entry| {
            let stays = !rng.random_bool(0.125);
            if !stays && matches!(entry.body, IndexedContent::Blob { .. }) {
                blobs.remove(id);
            }
            stays
        });
    }
}

/// Checks what a daemon demands of its store at a start: the cells have the checkpoint's digest, and the log
/// after it has no gap.
pub(super) fn assert_complete(Recovered { checkpoint, rows, .. }: &Recovered) {
    let digest = checkpoint.digest;
    assert!(digest.is_none_or(|digest| digest == checkpoint.content_digest()), "the digest is wrong");
    let without_loss = Checkpoint { loss: Default::default(), ..checkpoint.clone() };
    let replica = Replica::recovered(ReplicaId::ZERO, without_loss, rows.clone());
    let has_lost_rows = rows.iter().any(|(at, row)| *at > checkpoint.position && *row == Row::Lost);
    assert_ne!(replica.integrity().may_read_all(), has_lost_rows, "the log has a gap");
}
