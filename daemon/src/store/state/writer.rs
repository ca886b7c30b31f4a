//! The writer thread: takes everything that waits, commits it atomically, and reports the result.

use super::acknowledged::{self, Clocks};
use super::database::{META, is_for_want_of_room, open_database};
use super::invites::{self, OpenInvite, Redeemed, Shown};
use super::replaced::Saved;
use super::{CACHE_BYTES, Compacted, FORMAT, INVITES, Meter, Snapshot, Store, journal, replaced, state};
use chinwag_base::WallTime;
use chinwag_base::auth::invite::Secret;
use chinwag_base::limits::{COMMIT_ENTRIES_MAX, COMMIT_STUCK_MS, COMPACTION_STUCK_MS, DISK_PROBE_MS};
use chinwag_crdt::{Checkpoint, Replaced, Row};
use chinwag_gossip::BatchId;
use chinwag_os::Progress;
use chinwag_os::clock;
use redb::ReadableDatabase;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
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

/// How often it is looked whether everybody who reads a snapshot has done so.
const READERS_EVERY: Duration = Duration::from_millis(5);

#[derive(Debug)]
enum Job {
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
    fn drains_after(&self) -> Option<u64> {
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
        let writer =
            Writer { store, stored, must_end_invites: false, lease: Arc::default(), meter, progress };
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

pub(super) struct Writer {
    pub(super) store: Store,
    stored: mpsc::UnboundedSender<Stored>,
    /// Whether the disk has refused a [`Job::EndInvites`].
    must_end_invites: bool,
    /// Held by everybody who reads a snapshot.
    pub(super) lease: Arc<()>,
    meter: Meter,
    progress: Progress,
}

impl Writer {
    fn run(mut self, queue: &Receiver<Job>) {
        loop {
            let first = queue.recv().unwrap_or(Job::Close);
            let mut jobs = vec![first];
            while jobs.len() < COMMIT_ENTRIES_MAX
                && let Ok(job) = queue.try_recv()
            {
                jobs.push(job);
            }
            let ends = jobs.iter().any(|job| matches!(job, Job::Close));
            if std::mem::take(&mut self.must_end_invites) {
                jobs.insert(0, Job::EndInvites);
            }
            let mut saved = Vec::new();
            let jobs: Vec<Job> = jobs.into_iter().filter_map(|job| self.prepare(job, &mut saved)).collect();
            if jobs.is_empty() {
                continue;
            }
            // redb answers pages that contradict each other with a panic. Damage that no row shows, in what it notes of
            // free pages, is met only now.
            self.progress.begin(COMMIT_STUCK_MS);
            let written = catch_unwind(AssertUnwindSafe(|| self.write(jobs, saved)))
                .unwrap_or_else(|_panic| Err("the pages of the store contradict each other".into()));
            self.progress.end();
            if let Err(broken) = written {
                let _ = self.stored.send(Stored::Broken(broken));
                return;
            }
            if ends {
                break;
            }
        }
        self.wait_for_readers();
    }

    /// Does what comes before the commit, and returns the job if it needs one.
    fn prepare(&self, job: Job, all_saved: &mut Vec<Saved>) -> Option<Job> {
        match job {
            // Without a commit: strangers must not make the disk work.
            Job::Redeem { shown, reply, .. } if matches!(self.knows(&shown), Ok(false)) => {
                let _ = reply.send(Ok(Redeemed::Unknown));
            }
            // As of all that has been answered, and of nothing that has not.
            Job::Snapshot => drop(self.stored.send(Stored::Snapshot(self.show()))),
            // Values that a batch replaces on a peer's word are saved first.
            Job::Commit { batch, ref replaced, .. } if !replaced.is_empty() => {
                self.progress.begin(COMMIT_STUCK_MS);
                let saved = replaced::save(self.dir(), replaced, clock::wall());
                self.progress.end();
                match saved {
                    Ok(saved) => {
                        all_saved.push(saved);
                        return Some(job);
                    }
                    Err(why) => drop(self.stored.send(Stored::NotSaved(batch, why))),
                }
            }
            job => return Some(job),
        }
        None
    }

    fn dir(&self) -> &Path {
        self.store.path.parent().expect("a directory, because the path is that of a file")
    }

    fn knows(&self, shown: &Shown) -> Result<bool, redb::Error> {
        invites::knows(&self.store.db.begin_read()?, shown)
    }

    /// Does all `jobs` and answers them. An error means that the disk cannot be trusted any more.
    fn write(&mut self, jobs: Vec<Job>, saved: Vec<Saved>) -> Result<(), String> {
        let (compactions, mut jobs): (Vec<Job>, Vec<Job>) =
            jobs.into_iter().partition(|job| matches!(job, Job::Compact { .. }));
        let begun = Instant::now();
        let result = if jobs.is_empty() { Ok(()) } else { self.commit(&mut jobs)? };
        match result {
            Ok(()) => self.measure(&jobs, begun.elapsed()),
            Err(_) => saved.into_iter().rev().for_each(Saved::undo),
        }
        for job in jobs {
            let result = result.clone();
            let told = match job {
                Job::Commit { batch, .. } => {
                    result.map_or_else(|why| Stored::Failed(batch, why), |()| Stored::Persisted(batch))
                }
                Job::Checkpoint { .. } => {
                    result.map_or_else(Stored::CheckpointFailed, |()| Stored::Checkpointed)
                }
                Job::Probe => Stored::Probed(result),
                Job::EndInvites => {
                    self.must_end_invites = result.is_err();
                    continue;
                }
                Job::AddInvite { added, reply, .. } => {
                    let _ = reply.send(result.map(|()| added));
                    continue;
                }
                Job::Redeem { redeemed, reply, .. } => {
                    let _ = reply.send(result.map(|()| redeemed));
                    continue;
                }
                Job::FlushInvites(reply) => {
                    let _ = reply.send(result);
                    continue;
                }
                Job::Acknowledged(_) | Job::Close | Job::Snapshot | Job::Compact { .. } => continue,
            };
            let _ = self.stored.send(told);
        }
        for job in compactions {
            if let Job::Compact { cut, reply } = job {
                self.progress.begin(COMPACTION_STUCK_MS);
                let _ = reply.send(self.compact(cut)?);
            }
        }
        Ok(())
    }

    fn measure(&self, jobs: &[Job], took: Duration) {
        let rows =
            jobs.iter().flat_map(|job| if let Job::Commit { rows, .. } = job { &rows[..] } else { &[] });
        let writes = |row: &Row| if let Row::Bundle(bundle) = row { bundle.entries().len() } else { 1 };
        match rows.map(writes).sum() {
            _ if jobs.iter().any(|job| matches!(job, Job::Checkpoint { .. })) => self.meter.checkpoint(took),
            0 => {}
            writes => self.meter.commit(took, writes),
        }
    }

    /// Makes `jobs` durable: a single batch in the journal if it fits, anything else in one transaction. The inner error
    /// says why that certainly didn't happen.
    ///
    /// That is certain only if a transaction failed for want of room, and the reopened database still has the journal's id,
    /// which each transaction with rows or a checkpoint replaces. After any other failure, a failed fsync above all, what
    /// can be read back proves nothing about what a power cut would leave.
    fn commit(&mut self, jobs: &mut [Job]) -> Result<Result<(), String>, String> {
        if let [Job::Commit { first, rows, .. }] = jobs
            && self.store.journal.append(*first, rows).map_err(|e| e.to_string())?
        {
            return Ok(Ok(()));
        }
        let Err(error) = self.transaction(jobs) else { return Ok(Ok(())) };
        let why = error.to_string();
        if !is_for_want_of_room(&error) {
            return Err(why);
        }
        self.reopen(&why)?;
        let ids = || journal::ids(&self.store.db.begin_read()?);
        let ids = ids().map_err(|e| format!("{why}; then {e}"))?;
        if self.store.journal.has_id(&ids) { Ok(Err(why)) } else { Err(why) }
    }

    fn transaction(&mut self, jobs: &mut [Job]) -> Result<(), redb::Error> {
        let mut txn = self.store.db.begin_write()?;
        txn.set_quick_repair(true);
        for job in &mut *jobs {
            match job {
                Job::Commit { first, rows, .. } => state::append(&txn, (*first..).zip(&*rows))?,
                Job::Checkpoint { checkpoint, cut } => state::write(&txn, checkpoint, *cut)?,
                Job::EndInvites => txn.open_table(INVITES)?.retain(|_, _| false)?,
                Job::Acknowledged(clocks) => acknowledged::write(&txn, clocks)?,
                Job::Probe => drop(txn.open_table(META)?.insert("probed", clock::wall().unix_ms())?),
                Job::AddInvite { secret, invite, now, added, .. } => {
                    *added = invites::add(&txn, secret, invite, *now)?;
                }
                Job::Redeem { shown, now, redeemed, .. } => *redeemed = invites::redeem(&txn, shown, *now)?,
                // Done before or after.
                Job::Close | Job::Snapshot | Job::Compact { .. } | Job::FlushInvites(_) => {}
            }
        }
        match jobs.iter().filter_map(Job::drains_after).max() {
            Some(cut) => self.store.journal.drain(txn, cut),
            None => Ok(txn.commit()?),
        }
    }

    /// redb refuses everything after an I/O error until the file is opened again, which also shows what it holds.
    pub(super) fn reopen(&mut self, why: &str) -> Result<(), String> {
        self.wait_for_readers();
        // The file is locked as long as it is open.
        self.store.db.close();
        if !self.store.path.exists() {
            return Err(format!("{why}; and {} has been deleted", self.store.path.display()));
        }
        let (db, _) = open_database(&self.store.path, CACHE_BYTES, FORMAT)
            .map_err(|e| format!("{why}; and it cannot be opened again: {e}"))?;
        self.store.db = db;
        Ok(())
    }

    fn show(&self) -> Result<Snapshot, String> {
        Snapshot::take(&self.store.db, &self.store.path, self.lease.clone()).map_err(|e| e.to_string())
    }

    /// A file is locked as long as anybody reads it. To read all of it takes seconds at most.
    fn wait_for_readers(&self) {
        while Arc::strong_count(&self.lease) > 1 {
            std::thread::sleep(READERS_EVERY);
        }
    }
}
