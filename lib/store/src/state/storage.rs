//! The handle on the writer thread. It queues each [`Job`], and never waits for the disk.

use super::acknowledged::Clocks;
use super::invites::{JoinerProof, OpenInvite, RedeemOutcome};
use super::job::{Compacted, Job, StorageEvent};
use super::writer::Writer;
use super::{Backup, CommitMetrics, StateFiles};
use crate::disk;
use chinwag_base::auth::invite::Secret;
use chinwag_base::limits::DISK_PROBE_MS;
use chinwag_base::{DiskError, NodeId, WallTime};
use chinwag_crdt::{Checkpoint, Clock, Row};
use chinwag_gossip::BatchId;
use chinwag_os::Progress;
use chinwag_os::task::in_current_span;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::JoinHandle;
use tokio::sync::{mpsc, oneshot};

/// A handle on the writer thread.
///
/// The channel needs no bound of its own: the node has one batch in flight, and invite jobs are bounded by
/// the API's queue and the limit on concurrent admissions.
#[derive(Debug, Clone)]
pub(crate) struct StateStorage {
    jobs: Sender<Job>,
    metrics: CommitMetrics,
    progress: Progress,
}

/// The queue of a [`StateStorage`] whose writer thread has not started, because the store is still loading.
pub(crate) struct PendingWriter {
    me: NodeId,
    queue: Receiver<Job>,
    events: mpsc::UnboundedSender<StorageEvent>,
    storage: StateStorage,
}

impl PendingWriter {
    /// Starts the writer thread on `store`.
    ///
    /// # Errors
    /// If the thread can't be spawned.
    pub(crate) fn start(self, store: StateFiles) -> std::io::Result<JoinHandle<()>> {
        let PendingWriter { me, queue, events, storage: StateStorage { metrics, progress, .. } } = self;
        let writer = Writer::new(me, store, events, metrics, progress);
        std::thread::Builder::new().name("storage".into()).spawn(in_current_span(move || writer.run(&queue)))
    }
}

impl StateStorage {
    /// Creates a handle that queues jobs until [`PendingWriter::start`]. The thread will report to `events`.
    pub(crate) fn new(me: NodeId, events: mpsc::UnboundedSender<StorageEvent>) -> (Self, PendingWriter) {
        let (jobs, queue) = channel();
        let (metrics, progress) = Default::default();
        let storage = StateStorage { jobs, metrics, progress };
        (storage.clone(), PendingWriter { me, queue, events, storage })
    }

    /// The writer thread's progress, for the health check.
    pub(crate) fn progress(&self) -> &Progress {
        &self.progress
    }

    /// Requests a test write if the thread has been idle for a while: only a write proves that the disk
    /// works. The result is a [`StorageEvent`].
    pub(crate) fn probe(&self) {
        if self.progress.idle().is_some_and(|idle| idle.as_millis() as u64 >= DISK_PROBE_MS) {
            self.send(Job::Probe);
        }
    }

    /// The histograms of commit times and sizes.
    pub(crate) fn metrics(&self) -> &CommitMetrics {
        &self.metrics
    }

    /// Saves `backup`, then appends `rows` to the log from position `first`.
    /// The result is a [`StorageEvent`].
    pub(crate) fn commit(&self, batch: BatchId, first: u64, rows: Vec<Row>, backup: impl Into<Backup>) {
        self.send(Job::Commit { batch, first, rows, backup: backup.into() });
    }

    /// Writes a checkpoint, and deletes the log rows that it covers, up to log position `cut`.
    /// The result is a [`StorageEvent`]. Later commits that fit into the journal may be reported first.
    pub(crate) fn checkpoint(&self, checkpoint: Box<Checkpoint>, cut: u64) {
        self.send(Job::Checkpoint { checkpoint, cut });
    }

    /// Replaces the members' last acknowledged clocks. No event reports the result.
    pub(crate) fn store_acknowledged(&self, clocks: Clocks) {
        self.send(Job::Acknowledged(clocks));
    }

    /// Saves the clock of the confirmed writes, if it has changed. No event reports the result.
    pub(crate) fn store_confirmed(&self, clock: Clock) {
        self.send(Job::Confirmed(clock));
    }

    /// Verifies the file, and takes a read snapshot.
    /// The result is a [`StorageEvent`], ordered with those of commits.
    pub(crate) fn snapshot(&self) {
        self.send(Job::Snapshot);
    }

    /// Deletes the rows that the checkpoint covers, up to log position `cut`, and shrinks the file, which
    /// redb never does by itself. Runs after all earlier jobs, and blocks later ones.
    pub(crate) fn compact(&self, cut: u64, reply: oneshot::Sender<Result<Compacted, DiskError>>) {
        self.send(Job::Compact { cut, reply });
    }

    /// Stores an invite. Returns false if too many are open.
    ///
    /// # Errors
    /// If the write fails. The invite is then not stored.
    pub(crate) async fn add_invite(
        &self,
        secret: Secret,
        invite: OpenInvite,
        now: WallTime,
    ) -> Result<bool, DiskError> {
        let (reply, result) = oneshot::channel();
        self.send(Job::AddInvite { secret, invite, now, added: false, reply });
        result.await.unwrap_or_else(|_| Err(disk::other("the store is closed")))
    }

    /// Redeems an invite: on `Admitted` the joiner is bound to it, durably.
    ///
    /// # Errors
    /// If the write fails. The joiner is then not bound to the invite.
    pub(crate) async fn redeem(&self, proof: JoinerProof, now: WallTime) -> Result<RedeemOutcome, DiskError> {
        let (reply, result) = oneshot::channel();
        self.send(Job::Redeem { proof, now, redeemed: RedeemOutcome::Unknown, reply });
        result.await.unwrap_or_else(|_| Err(disk::other("the store is closed")))
    }

    /// The tickets of the stored invites; `None` if they can't be read.
    pub(crate) async fn tickets(&self) -> Option<Vec<chinwag_base::relay::Ticket>> {
        let (reply, tickets) = oneshot::channel();
        self.send(Job::Tickets(reply));
        tickets.await.ok()
    }

    /// Stops the writer thread after the queued jobs. Later jobs are refused.
    pub(crate) fn close(&self) {
        self.send(Job::Close);
    }

    fn send(&self, job: Job) {
        // The thread exits early only after it has reported `Fatal`, which ends the process.
        let _ = self.jobs.send(job);
    }
}
