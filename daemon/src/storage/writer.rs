//! The writer thread: takes everything that waits, commits it atomically, and reports the result.

use super::database::{META, is_for_want_of_room, open_database};
use super::invites::{self, OpenInvite, Redeemed, Shown};
use super::replaced::Saved;
use super::rows::Row as _;
use super::{
    CACHE_BYTES, Compacted, FORMAT, INVITES, MEMBERS, Meter, ROLL, Snapshot, Store, journal, replaced, state,
};
use crate::clock;
use crate::health::Progress;
use crate::lock;
use chinwag_base::invite::Secret;
use chinwag_base::limits::{
    COMMIT_ENTRIES_MAX, COMMIT_STUCK_MS, COMPACTION_STUCK_MS, DISK_PROBE_MS, ROLL_NOTICES_MAX,
};
use chinwag_base::{NodeId, Notice, WallTime};
use chinwag_crdt::{Checkpoint, Replaced, Row};
use chinwag_gossip::BatchId;
use chinwag_membership::Record;
use redb::{ReadableDatabase, ReadableTableMetadata, WriteTransaction};
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex};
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
/// the address book keeps only the newest word on each member, and invites are limited by the API's queue and by the
/// strangers that are let into the admission exchange.
#[derive(Debug, Clone)]
pub(crate) struct Storage {
    jobs: Sender<Job>,
    book: Arc<Mutex<Book>>,
    meter: Meter,
    progress: Progress,
}

/// How often it is looked whether everybody who reads a snapshot has done so.
const READERS_EVERY: Duration = Duration::from_millis(5);

/// After so long without work the thread looks for saved values that are too old.
const IDLE: Duration = Duration::from_secs(600);

/// What is to be written of the members.
#[derive(Debug, Default)]
struct Book {
    /// What the address book is to become, by member: a new record, or none.
    pages: BTreeMap<NodeId, Option<Box<Record>>>,
    /// New notices of the roll.
    notices: Vec<Arc<Notice>>,
    /// Whether all open invites end.
    ends_invites: bool,
}

impl Book {
    fn is_empty(&self) -> bool {
        self.pages.is_empty() && self.notices.is_empty() && !self.ends_invites
    }

    fn append(&mut self, later: Book) {
        self.pages.extend(later.pages);
        self.notices.extend(later.notices);
        self.ends_invites |= later.ends_invites;
    }
}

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
    Book(Option<oneshot::Sender<Result<(), String>>>),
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
        let Jobs { queue, stored, storage: Storage { book, meter, progress, .. } } = self;
        let (pages, lease) = Default::default();
        let writer = Writer { store, stored, book, pages, lease, meter, progress };
        std::thread::Builder::new().name("storage".into()).spawn(move || writer.run(&queue))
    }
}

impl Storage {
    /// A handle on a writer thread that is yet to start, and that will report to `stored`.
    pub(crate) fn new(stored: mpsc::UnboundedSender<Stored>) -> (Self, Jobs) {
        let ((jobs, queue), (book, meter, progress)) = (channel(), Default::default());
        let storage = Storage { jobs, book, meter, progress };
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

    /// Shows the store as it is. The answer is a [`Stored`], in its order among the others.
    pub(crate) fn snapshot(&self) {
        self.send(Job::Snapshot);
    }

    /// Drops rows up to `cut` that are in the checkpoint, and gives back what room the file does not need, after all
    /// that was asked for before. Commits wait meanwhile.
    pub(crate) fn compact(&self, cut: u64, reply: oneshot::Sender<Result<Compacted, String>>) {
        self.send(Job::Compact { cut, reply });
    }

    /// Keeps a member in the address book.
    pub(crate) fn remember(&self, record: Record) {
        self.turn_page(record.id(), Some(Box::new(record)));
    }

    /// Removes a member from the address book.
    pub(crate) fn forget(&self, id: NodeId) {
        self.turn_page(id, None);
    }

    /// Keeps notices of the roll, and ends all open invites if that is asked for.
    pub(crate) fn enrol(&self, notices: Vec<Arc<Notice>>, ends_invites: bool) {
        self.add_to_book(Book { notices, ends_invites, ..Book::default() });
    }

    /// Waits until all that was given for the address book and the roll is durable.
    ///
    /// # Errors
    /// If the disk refuses. It is tried again with the next page.
    pub(crate) async fn write_book(&self) -> Result<(), String> {
        let (reply, answer) = oneshot::channel();
        self.send(Job::Book(Some(reply)));
        answer.await.unwrap_or_else(|_| Err("the store is closed".into()))
    }

    fn turn_page(&self, id: NodeId, page: Option<Box<Record>>) {
        self.add_to_book(Book { pages: BTreeMap::from([(id, page)]), ..Book::default() });
    }

    fn add_to_book(&self, later: Book) {
        let mut book = lock(&self.book);
        let first = book.is_empty();
        book.append(later);
        if first {
            self.send(Job::Book(None));
        }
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
    book: Arc<Mutex<Book>>,
    /// Taken from the book and not durable yet.
    pages: Book,
    /// Held by everybody who reads a snapshot.
    pub(super) lease: Arc<()>,
    meter: Meter,
    progress: Progress,
}

impl Writer {
    fn run(mut self, queue: &Receiver<Job>) {
        loop {
            let first = match queue.recv_timeout(IDLE) {
                Ok(first) => first,
                Err(RecvTimeoutError::Timeout) => {
                    self.progress.begin(COMMIT_STUCK_MS);
                    replaced::remove_old(self.dir(), clock::wall());
                    self.progress.end();
                    continue;
                }
                Err(RecvTimeoutError::Disconnected) => Job::Close,
            };
            let mut jobs = vec![first];
            while jobs.len() < COMMIT_ENTRIES_MAX
                && let Ok(job) = queue.try_recv()
            {
                jobs.push(job);
            }
            let ends = jobs.iter().any(|job| matches!(job, Job::Close));
            // A page that could not be written waits here for the next turn of the book.
            self.pages.append(std::mem::take(&mut *lock(&self.book)));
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
                Job::AddInvite { added, reply, .. } => {
                    let _ = reply.send(result.map(|()| added));
                    continue;
                }
                Job::Redeem { redeemed, reply, .. } => {
                    let _ = reply.send(result.map(|()| redeemed));
                    continue;
                }
                Job::Book(reply) => {
                    if result.is_ok() {
                        self.pages = Book::default();
                    }
                    reply.map(|reply| reply.send(result));
                    continue;
                }
                Job::Close | Job::Snapshot | Job::Compact { .. } => continue,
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
                Job::Book(_) => {
                    let mut members = txn.open_table(MEMBERS)?;
                    for (id, page) in &self.pages.pages {
                        let id = id.as_bytes().as_slice();
                        match page {
                            Some(record) => members.insert(id, record.to_row().as_slice())?,
                            None => members.remove(id)?,
                        };
                    }
                    if self.pages.ends_invites {
                        txn.open_table(INVITES)?.retain(|_, _| false)?;
                    }
                    enrol(&txn, &self.pages.notices)?;
                }
                Job::Probe => drop(txn.open_table(META)?.insert("probed", clock::wall().unix_ms())?),
                Job::AddInvite { secret, invite, now, added, .. } => {
                    *added = invites::add(&txn, secret, invite, *now)?;
                }
                Job::Redeem { shown, now, redeemed, .. } => *redeemed = invites::redeem(&txn, shown, *now)?,
                // Done before or after.
                Job::Close | Job::Snapshot | Job::Compact { .. } => {}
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

/// Stores notices in the order in which the roll keeps them, and as many.
fn enrol(txn: &WriteTransaction, notices: &[Arc<Notice>]) -> Result<(), redb::Error> {
    let mut roll = txn.open_table(ROLL)?;
    for notice in notices {
        let (rank, is_grant, digest) = notice.place();
        let key = [&[rank as u8, is_grant.into()], &digest.to_bytes()[..]].concat();
        roll.insert(key.as_slice(), notice.to_row().as_slice())?;
        if roll.len()? > ROLL_NOTICES_MAX as u64 {
            roll.pop_last()?;
        }
    }
    Ok(())
}
