//! The jobs of the thread that writes the replicated state, and the events with which it reports on them.
//!
//! For example, a [`Job::Commit`] of this node's writes leads to `Written`, and after the fsync to
//! `Persisted`.

use super::acknowledged::Clocks;
use super::backup::Backup;
use super::examine::Snapshot;
use super::invites::{JoinerProof, OpenInvite, RedeemOutcome};
use chinwag_base::auth::invite::Secret;
use chinwag_base::relay::Ticket;
use chinwag_base::{DiskError, WallTime};
use chinwag_crdt::{Checkpoint, Clock, Row};
use chinwag_gossip::BatchId;
use tokio::sync::oneshot;

#[derive(Debug)]
pub(super) enum Job {
    Commit {
        batch: BatchId,
        first: u64,
        rows: Vec<Row>,
        backup: Backup,
    },
    Checkpoint {
        checkpoint: Box<Checkpoint>,
        cut: u64,
    },
    Acknowledged(Clocks),
    Confirmed(Clock),
    Close,
    Probe,
    Snapshot,
    Compact {
        cut: u64,
        reply: oneshot::Sender<Result<Compacted, DiskError>>,
    },
    AddInvite {
        secret: Secret,
        invite: OpenInvite,
        now: WallTime,
        /// Set by the transaction: false if too many invites are open.
        added: bool,
        reply: oneshot::Sender<Result<bool, DiskError>>,
    },
    Tickets(oneshot::Sender<Vec<Ticket>>),
    Redeem {
        proof: JoinerProof,
        now: WallTime,
        /// The outcome of the redemption, set by the transaction.
        redeemed: RedeemOutcome,
        reply: oneshot::Sender<Result<RedeemOutcome, DiskError>>,
    },
}

impl Job {
    /// Whether a later commit may be written before this job.
    pub(super) fn may_be_overtaken(&self) -> bool {
        matches!(
            self,
            Job::Acknowledged(_)
                | Job::Confirmed(_)
                | Job::Probe
                | Job::AddInvite { .. }
                | Job::Tickets(_)
                | Job::Redeem { .. }
        )
    }

    /// The number of writes that this job commits.
    pub(super) fn writes(&self) -> usize {
        let Job::Commit { rows, .. } = self else { return 0 };
        rows.iter().map(|row| if let Row::Bundle(bundle) = row { bundle.entries().len() } else { 1 }).sum()
    }
}

/// An event from the writer thread to the driver.
#[derive(Debug)]
pub enum StorageEvent {
    /// The journal has taken the batch, and its fsync is running. `Persisted` or `Fatal` follows, and never
    /// `Failed`. A batch that goes to the database has no such event, because a full disk can refuse a
    /// transaction until its last write. Nor has a batch without a write of this node.
    Written(BatchId),
    /// The batch is durable.
    Persisted(BatchId),
    /// The batch is certainly not on disk.
    Failed(BatchId, DiskError),
    /// The batch was not committed, because the values that it deletes could not be backed up.
    NotSaved(BatchId, DiskError),
    /// The same for the undo of a client's delete.
    UndoFailed(BatchId),
    /// The checkpoint is durable.
    Checkpointed,
    /// The checkpoint is certainly not on disk.
    CheckpointFailed(DiskError),
    /// A snapshot that includes exactly the commits reported before this event.
    Snapshot(Result<Snapshot, DiskError>),
    /// The result of the test write with which `Request::Probe` checks the disk.
    Probed(Result<(), DiskError>),
    /// The content of the disk is unknown. The process must exit.
    Fatal(DiskError),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Compacted {
    /// The file's size in bytes before the compaction.
    pub before: u64,
    /// The file's size in bytes after the compaction.
    pub after: u64,
}
