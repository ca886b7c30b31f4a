//! The handle on the writer thread: the jobs that it accepts, and the events that it reports.

use super::acknowledged::Clocks;
use super::invites::{OpenInvite, Redeemed, Shown};
use super::writer::Writer;
use super::{Meter, Snapshot, Store};
use chinwag_base::WallTime;
use chinwag_base::auth::invite::Secret;
use chinwag_base::limits::DISK_PROBE_MS;
use chinwag_crdt::{Checkpoint, Replaced, Row};
use chinwag_gossip::BatchId;
use chinwag_os::Progress;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::JoinHandle;
use tokio::sync::{mpsc, oneshot};

/// What the driver hears from the disk.
#[derive(Debug)]
pub(crate) enum Stored {
    /// The batch is durable.
    Persisted(BatchId),
    /// The batch is known not to be on the disk, and why.
    Failed(BatchId, String),
    /// What the batch takes away could not be saved, so the batch is not on the disk; and why.
    NotSaved(BatchId, String),
    /// The checkpoint is durable.
    Checkpointed,
    /// The checkpoint is known not to be on the disk, and why.
    CheckpointFailed(String),
    /// The store as of a commit: of everything before this word, and of nothing after it.
    Snapshot(Result<Snapshot, String>),
    /// The disk has taken a row that was written to see whether it does, or has refused it for this reason.
    Probed(Result<(), String>),
    /// Nobody knows what the disk holds. The process must end.
    Broken(String),
}

/// A handle on the writer thread.
///
/// What waits for the thread is bounded without a bound on the channel: the node has one batch at the disk at a time,
/// evictions are bounded by the roll, and invites are limited by the API's queue and by the
/// strangers that are let into the admission exchange.
#[derive(Debug, Clone)]
pub(crate) struct Storage {
    jobs: Sender<Job>,
    meter: Meter,
    progress: Progress,
}

#[derive(Debug)]
pub(super) enum Job {
    Commit {
        batch: BatchId,
        first: u64,
        rows: Vec<Row>,
        replaced: Vec<Replaced>,
    },
    Checkpoint {
        checkpoint: Box<Checkpoint>,
        cut: u64,
    },
    EndInvites,
    FlushInvites(oneshot::Sender<Result<(), String>>),
    Acknowledged(Clocks),
    Close,
    Probe,
    Snapshot,
    Compact {
        cut: u64,
        reply: oneshot::Sender<Result<Compacted, String>>,
    },
    AddInvite {
        secret: Secret,
        invite: OpenInvite,
        now: WallTime,
        /// Whether there was room for it. Noted by the transaction.
        added: bool,
        reply: oneshot::Sender<Result<bool, String>>,
    },
    Redeem {
        shown: Shown,
        now: WallTime,
        /// Noted by the transaction.
        redeemed: Redeemed,
        reply: oneshot::Sender<Result<Redeemed, String>>,
    },
}

impl Job {
    /// If a transaction with this job drains the journal: the position after which its rows are still needed.
    pub(super) fn drains_after(&self) -> Option<u64> {
        match self {
            Job::Checkpoint { checkpoint, cut } => Some(checkpoint.position.min(*cut)),
            Job::Commit { .. } | Job::Close => Some(0),
            _ => None,
        }
    }
}

/// The jobs of a [`Storage`], which wait until its store is loaded.
pub(crate) struct Jobs {
    queue: Receiver<Job>,
    stored: mpsc::UnboundedSender<Stored>,
    storage: Storage,
}

impl Jobs {
    /// Starts the writer thread on `store`.
    ///
    /// # Errors
    /// If the system refuses a thread.
    pub(crate) fn start(self, store: Store) -> std::io::Result<JoinHandle<()>> {
        let Jobs { queue, stored, storage: Storage { meter, progress, .. } } = self;
        let writer = Writer::new(store, stored, meter, progress);
        std::thread::Builder::new().name("storage".into()).spawn(move || writer.run(&queue))
    }
}

impl Storage {
    /// A handle on a writer thread that is yet to start, and that will report to `stored`.
    pub(crate) fn new(stored: mpsc::UnboundedSender<Stored>) -> (Self, Jobs) {
        let ((jobs, queue), (meter, progress)) = (channel(), Default::default());
        let storage = Storage { jobs, meter, progress };
        (storage.clone(), Jobs { queue, stored, storage })
    }

    /// How the writer thread gets on.
    pub(crate) fn progress(&self) -> &Progress {
        &self.progress
    }

    /// Has a row written if the disk has had nothing to do for a while: only a write shows that it takes writes. The answer
    /// is a [`Stored`].
    pub(crate) fn probe(&self) {
        if self.progress.idle().is_some_and(|idle| idle.as_millis() as u64 >= DISK_PROBE_MS) {
            self.send(Job::Probe);
        }
    }

    /// What the disk takes.
    pub(crate) fn meter(&self) -> &Meter {
        &self.meter
    }

    /// Makes rows of the log durable, the first of them at position `first`, after having saved what they take away. The
    /// answer is a [`Stored`].
    pub(crate) fn commit(&self, batch: BatchId, first: u64, rows: Vec<Row>, replaced: Vec<Replaced>) {
        self.send(Job::Commit { batch, first, rows, replaced });
    }

    /// Writes a checkpoint down; rows up to `cut` that are in it go. The answer is a [`Stored`].
    pub(crate) fn checkpoint(&self, checkpoint: Box<Checkpoint>, cut: u64) {
        self.send(Job::Checkpoint { checkpoint, cut });
    }

    /// Replaces the members' last acknowledged clocks. There is no answer.
    pub(super) fn store_acknowledged(&self, clocks: Clocks) {
        self.send(Job::Acknowledged(clocks));
    }

    /// Shows the store as it is. The answer is a [`Stored`], in its order among the others.
    pub(crate) fn snapshot(&self) {
        self.send(Job::Snapshot);
    }

    /// Drops rows up to `cut` that are in the checkpoint, and gives back what room the file does not need, after all
    /// that was asked for before. Commits wait meanwhile.
    pub(crate) fn compact(&self, cut: u64, reply: oneshot::Sender<Result<Compacted, String>>) {
        self.send(Job::Compact { cut, reply });
    }

    /// Ends all open invites. If the disk refuses, they end with the next transaction, before any is redeemed.
    pub(crate) fn end_invites(&self) {
        self.send(Job::EndInvites);
    }

    /// Waits until the end of the invites is durable.
    ///
    /// # Errors
    /// If the disk refuses.
    pub(crate) async fn flush_invites(&self) -> Result<(), String> {
        let (reply, answer) = oneshot::channel();
        self.send(Job::FlushInvites(reply));
        answer.await.unwrap_or_else(|_| Err("the store is closed".into()))
    }

    /// Opens an invite. `Ok(false)`: too many are open.
    ///
    /// # Errors
    /// If the disk refuses; the invite is not open then.
    pub(crate) async fn add_invite(
        &self,
        secret: Secret,
        invite: OpenInvite,
        now: WallTime,
    ) -> Result<bool, String> {
        let (reply, answer) = oneshot::channel();
        self.send(Job::AddInvite { secret, invite, now, added: false, reply });
        answer.await.unwrap_or_else(|_| Err("the store is closed".into()))
    }

    /// Redeems an invite: on `Admitted` the joiner is bound to it, durably.
    ///
    /// # Errors
    /// If the disk refuses; nothing is bound then.
    pub(crate) async fn redeem(&self, shown: Shown, now: WallTime) -> Result<Redeemed, String> {
        let (reply, answer) = oneshot::channel();
        self.send(Job::Redeem { shown, now, redeemed: Redeemed::Unknown, reply });
        answer.await.unwrap_or_else(|_| Err("the store is closed".into()))
    }

    /// Ends the writer thread once it has done all that it was given. What comes later is refused.
    pub(crate) fn close(&self) {
        self.send(Job::Close);
    }

    fn send(&self, job: Job) {
        // The thread is gone only after it has reported `Broken`, and then the process is ending.
        let _ = self.jobs.send(job);
    }
}

/// What a compaction came to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Compacted {
    /// Bytes of the file before.
    pub(crate) before: u64,
    /// And after.
    pub(crate) after: u64,
}
