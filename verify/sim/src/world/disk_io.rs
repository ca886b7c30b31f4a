//! Completes the reads and writes that a node has asked of its disk.
//!
//! A node's output only schedules the end of such an operation. When that time comes, a function here applies
//! it to the simulated disk, or lets it fail, for example because the disk is full. It then passes the result
//! to the node. If the process has ended meanwhile, there is no result.

use super::World;
use super::sim_event::ProcessId;
use crate::observation::Host;
use chinwag_base::{DiskError, DiskErrorKind};
use chinwag_crdt::{Checkpoint, Row};
use chinwag_dht::{BlobDisk, Id, Input as Dht, LoadId};
use chinwag_gossip::{BatchId, Input as Gossip};

/// The error of a disk that is unplugged.
const ABSENT: &str = "its disk is absent";

impl World {
    pub(super) fn on_log_written(&mut self, host: Host, process: ProcessId, batch: BatchId) {
        if !self.is_alive(host, process) || self.machines[host.index()].disk.full {
            return;
        }
        self.machines[host.index()].is_written = true;
        self.report_written(host);
        self.feed(host, Gossip::Written { batch });
    }

    pub(super) fn on_log_synced(
        &mut self,
        host: Host,
        process: ProcessId,
        batch: BatchId,
        first: u64,
        rows: &[Row],
    ) {
        if !self.is_alive(host, process) {
            return;
        }

        let machine = &mut self.machines[host.index()];
        machine.unsynced = None;
        let is_written = std::mem::take(&mut machine.is_written);
        if machine.disk.full && !is_written {
            self.count("full_disk_refusals");
            return self.feed(
                host,
                Gossip::PersistFailed {
                    batch,
                    why: DiskError::new(DiskErrorKind::Full, "no space left on device"),
                },
            );
        }

        machine.disk.commit(first, rows);
        self.archive_durable(host, rows);
        if rows.contains(&Row::TransferCompleted) {
            self.report_stored_clock(host);
        }
        self.count("commits");

        let saved = self.saved.remove(&host).unwrap_or_default();
        let before = self.values_at_risk(host, rows);
        self.feed(host, Gossip::Persisted { batch });
        self.report_erased(host, &before, saved);
    }

    pub(super) fn on_checkpoint_written(
        &mut self,
        host: Host,
        process: ProcessId,
        checkpoint: &Checkpoint,
        cut: u64,
    ) {
        if !self.is_alive(host, process) {
            return;
        }
        let machine = &mut self.machines[host.index()];
        if machine.disk.full {
            let why = DiskError::new(DiskErrorKind::Full, "no space left on device");
            return self.feed(host, Gossip::CheckpointFailed { why });
        }
        machine.disk.checkpoint(checkpoint, cut);
        self.count("checkpoints");
        self.feed(host, Gossip::Checkpointed);
    }

    pub(super) fn on_records_written(
        &mut self,
        host: Host,
        process: ProcessId,
        batch: chinwag_dht::BatchId,
        changes: &[(Id, chinwag_dht::Change)],
    ) {
        if !self.is_alive(host, process) {
            return;
        }

        let machine = &mut self.machines[host.index()];
        machine.unsynced_records.clear();
        if machine.disk.full {
            let why = DiskError::new(DiskErrorKind::Full, "no space left on device");
            return self.feed(host, Dht::PersistFailed { batch, why });
        }
        if machine.disk.refuses_blobs_of(changes) {
            return self.feed(
                host,
                Dht::PersistFailed { batch, why: DiskError::new(DiskErrorKind::Absent, ABSENT) },
            );
        }

        self.commit_records(host, changes);
        self.feed(host, Dht::Persisted { batch });
    }

    pub(super) fn on_blob_measured(&mut self, host: Host, process: ProcessId, load: LoadId, id: Id) {
        if !self.is_alive(host, process) {
            return;
        }
        let disk = &self.machines[host.index()].disk;
        let len = if disk.blob_disk == BlobDisk::Absent {
            None
        } else {
            disk.blobs.get(&id).map(|blob| blob.len())
        };
        self.feed(host, Dht::Measured { load, len });
    }

    pub(super) fn on_blob_loaded(&mut self, host: Host, process: ProcessId, load: LoadId, id: Id) {
        if !self.is_alive(host, process) {
            return;
        }
        let disk = &self.machines[host.index()].disk;
        let blob = if disk.blob_disk == BlobDisk::Absent {
            Err(DiskError::new(DiskErrorKind::Absent, ABSENT))
        } else {
            Ok(disk.blobs.get(&id).cloned())
        };
        self.feed(host, Dht::Loaded { load, blob });
    }

    /// Tells the node the state of the disk of its chunks. As in the daemon, that follows a change only
    /// after a while.
    pub(super) fn report_blob_disk(&mut self, host: Host) {
        if self.plan.files.is_none() {
            return;
        }
        let disk = self.machines[host.index()].disk.reported_state();
        if self.node(host).is_some_and(|node| node.dht().store().blob_disk() != disk) {
            self.feed(host, Dht::BlobDisk(disk));
        }
    }
}
