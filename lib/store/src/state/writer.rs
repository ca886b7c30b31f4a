//! The writer thread: takes all queued jobs, commits them atomically, and reports the results.
//!
//! A checkpoint takes as long as dozens of commits. So a second thread writes it to the database, while this
//! one keeps appending commits to the journal. Any other job waits for the checkpoint's end.

use super::invites::{self, JoinerProof, RedeemOutcome};
use super::job::{Job, StorageEvent};
use super::journal::Journal;
use super::{
    CACHE_BYTES, CommitMetrics, Compacted, Snapshot, StateFiles, acknowledged, confirmed, journal, tables,
};
use crate::database::{DatabaseHandle, META, catch_damage, reopen_database, verify};
use crate::disk;
use crate::format::FORMAT;
use crate::layout::is_missing_or_empty;
use chinwag_base::limits::{COMMIT_ENTRIES_MAX, COMMIT_STUCK_MS, COMPACTION_STUCK_MS};
use chinwag_base::{DiskError, DiskErrorKind, NodeId};
use chinwag_crdt::{Checkpoint, Row};
use chinwag_gossip::BatchId;
use chinwag_os::{Progress, clock};
use redb::{CompactionError, CompactionMode, Database, ReadableTable as _};
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;

/// The polling interval while waiting for snapshots to be dropped, or for the end of a checkpoint.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The key in [`META`] of a random number that each checkpoint replaces.
const CHECKPOINT_ID: &str = "checkpoint";
/// The error of all jobs after a check has found the store damaged.
const CLOSED: &str = "the store is damaged, and must be written anew";

pub(super) struct Writer {
    me: NodeId,
    store: StateFiles,
    events: mpsc::UnboundedSender<StorageEvent>,
    /// The jobs that have arrived during a checkpoint, and must wait for its end.
    deferred: Vec<Job>,
    /// Cloned by each [`Snapshot`], so the reference count shows whether any exists.
    readers: Arc<()>,
    metrics: CommitMetrics,
    progress: Progress,
}

impl Writer {
    pub(super) fn new(
        me: NodeId,
        store: StateFiles,
        events: mpsc::UnboundedSender<StorageEvent>,
        metrics: CommitMetrics,
        progress: Progress,
    ) -> Self {
        Writer { me, store, events, deferred: Vec::new(), readers: Arc::default(), metrics, progress }
    }

    pub(super) fn run(mut self, queue: &Receiver<Job>) {
        let path = self.store.path.clone();
        let result = catch_damage(&path, || self.run_jobs(queue)).flatten();
        self.progress.end();
        match result {
            Ok(()) => self.wait_for_readers(),
            Err(why) => self.report(StorageEvent::Fatal(why)),
        }
        self.store.close();
    }

    /// Runs the jobs up to [`Job::Close`]. An error means that the content of the disk is unknown.
    fn run_jobs(&mut self, queue: &Receiver<Job>) -> Result<(), DiskError> {
        loop {
            let mut jobs = std::mem::take(&mut self.deferred);
            if jobs.is_empty() {
                jobs.push(queue.recv().unwrap_or(Job::Close));
            }
            while jobs.len() < COMMIT_ENTRIES_MAX
                && let Ok(job) = queue.try_recv()
            {
                jobs.push(job);
            }
            let is_closing = jobs.iter().any(|job| matches!(job, Job::Close));
            let jobs: Vec<Job> = jobs.into_iter().filter_map(|job| self.prepare(job)).collect();
            if jobs.is_empty() {
                continue;
            }
            self.progress.begin(COMMIT_STUCK_MS);
            self.write(jobs, queue)?;
            self.progress.end();
            if is_closing {
                return Ok(());
            }
        }
    }

    /// Handles the part of a job that precedes the commit. Returns the job if it needs a commit.
    fn prepare(&self, mut job: Job) -> Option<Job> {
        match job {
            // An unauthenticated peer must not be able to cause an fsync.
            Job::Redeem { proof, reply, .. }
                if self.store.db.is_some() && matches!(self.is_invite_known(&proof), Ok(false)) =>
            {
                let _ = reply.send(Ok(RedeemOutcome::Unknown));
            }
            Job::Commit { batch, ref mut backup, .. } => {
                self.progress.begin(COMMIT_STUCK_MS);
                match backup.save(dir_of(&self.store.path), batch) {
                    Ok(()) => return Some(job),
                    Err(failed) => self.report(*failed),
                }
                self.progress.end();
            }
            Job::Confirmed(clock) => {
                self.progress.begin(COMMIT_STUCK_MS);
                confirmed::write(&self.store.path, &clock);
                self.progress.end();
            }
            Job::Tickets(reply) => match self.read_tickets() {
                Ok(tickets) => drop(reply.send(tickets)),
                Err(error) => tracing::debug!(target: "chinwag::store", %error, "cannot read the invites"),
            },
            job => return Some(job),
        }
        None
    }

    fn read_tickets(&self) -> Result<Vec<chinwag_base::relay::Ticket>, redb::Error> {
        invites::tickets(&self.store.db()?.begin_read()?, clock::wall())
    }

    fn is_invite_known(&self, proof: &JoinerProof) -> Result<bool, redb::Error> {
        invites::is_known(&self.store.db()?.begin_read()?, proof)
    }

    /// Runs all `jobs` and reports their results. An error means that the content of the disk is unknown.
    fn write(&mut self, jobs: Vec<Job>, queue: &Receiver<Job>) -> Result<(), DiskError> {
        let (maintenance, mut jobs): (Vec<Job>, Vec<Job>) =
            jobs.into_iter().partition(|job| matches!(job, Job::Compact { .. } | Job::Snapshot));

        let started = Instant::now();
        let result = if jobs.is_empty() { Ok(()) } else { self.commit(&mut jobs)? };
        if result.is_ok() {
            self.metrics.commit(started.elapsed(), jobs.iter().map(Job::writes).sum());
        }

        let mut checkpoints = Vec::new();
        for job in jobs {
            match job {
                Job::Checkpoint { checkpoint, cut } if result.is_ok() => checkpoints.push((checkpoint, cut)),
                job => self.report_result(job, result.clone()),
            }
        }

        for (checkpoint, cut) in checkpoints {
            match self.checkpoint(&checkpoint, cut, queue)? {
                Ok(()) => self.report(StorageEvent::Checkpointed),
                Err(why) => self.report(StorageEvent::CheckpointFailed(why)),
            }
        }

        for job in maintenance {
            self.progress.begin(COMPACTION_STUCK_MS);
            match job {
                Job::Compact { cut, reply } => drop(reply.send(self.compact(cut)?)),
                _ => self.snapshot(),
            }
        }
        Ok(())
    }

    /// Passes the `result` of the commit that included `job` to the sender of that job.
    fn report_result(&self, job: Job, result: Result<(), DiskError>) {
        match job {
            Job::Commit { batch, backup, .. } => match result {
                Ok(()) => {
                    // The client may continue its undo file as soon as it has the reply, and needs its lock.
                    drop(backup);
                    self.report(StorageEvent::Persisted(batch));
                }
                Err(why) => {
                    backup.roll_back();
                    self.report(StorageEvent::Failed(batch, why));
                }
            },
            Job::Checkpoint { .. } => {
                if let Err(why) = result {
                    self.report(StorageEvent::CheckpointFailed(why));
                }
            }
            Job::Probe => self.report(StorageEvent::Probed(result)),
            Job::AddInvite { added, reply, .. } => {
                let _ = reply.send(result.map(|()| added));
            }
            Job::Redeem { redeemed, reply, .. } => {
                let _ = reply.send(result.map(|()| redeemed));
            }
            Job::Acknowledged(_)
            | Job::Confirmed(_)
            | Job::Tickets(_)
            | Job::Close
            | Job::Snapshot
            | Job::Compact { .. } => {}
        }
    }

    fn report(&self, event: StorageEvent) {
        // A driver that has stopped reads no more events.
        let _ = self.events.send(event);
    }

    /// Makes `jobs` durable: a single batch in the journal if it fits, anything else in one transaction. The
    /// inner error means that the jobs certainly had no effect,
    /// the outer error that the content of the disk is unknown.
    fn commit(&mut self, jobs: &mut [Job]) -> Result<Result<(), DiskError>, DiskError> {
        if self.store.db.is_none() {
            return Ok(Err(disk::damaged(CLOSED)));
        }
        if let [Job::Commit { batch, first, rows, .. }] = jobs
            && append(&mut self.store.journal, self.me, *batch, *first, rows, &self.events)?
        {
            return Ok(Ok(()));
        }
        if let Err(no_room) = self.make_writable()? {
            return Ok(Err(no_room));
        }
        let Err(error) = self.transaction(jobs) else { return Ok(Ok(())) };
        // Each transaction with rows replaces the journal's id.
        self.recover_from(error, |store| Ok(store.journal.has_id(&journal::ids(&store.db()?.begin_read()?)?)))
    }

    fn transaction(&mut self, jobs: &mut [Job]) -> Result<(), redb::Error> {
        let mut txn = self.store.db()?.writable()?.begin_write()?;
        txn.set_quick_repair(true);
        for job in &mut *jobs {
            match job {
                Job::Commit { first, rows, .. } => tables::append(&txn, (*first..).zip(&*rows))?,
                Job::Acknowledged(clocks) => acknowledged::write(&txn, clocks)?,
                Job::Probe => drop(txn.open_table(META)?.insert("probed", clock::wall().unix_ms())?),
                Job::AddInvite { secret, invite, now, added, .. } => {
                    *added = invites::add(&txn, secret, invite, *now)?;
                }
                Job::Redeem { proof, now, redeemed, .. } => *redeemed = invites::redeem(&txn, proof, *now)?,
                // These jobs write nothing in the transaction: they are handled before or after it.
                Job::Checkpoint { .. }
                | Job::Confirmed(_)
                | Job::Tickets(_)
                | Job::Close
                | Job::Snapshot
                | Job::Compact { .. } => {}
            }
        }

        // A checkpoint must not be ahead of the log in the database, and leaves an empty journal to the
        // commits beside it.
        if jobs.iter().any(|job| matches!(job, Job::Commit { .. } | Job::Checkpoint { .. } | Job::Close)) {
            self.store.journal.drain(txn)
        } else {
            Ok(txn.commit()?)
        }
    }

    /// Writes a checkpoint on a second thread, and meanwhile appends the commits from `queue` to the journal.
    /// The errors are those of [`Writer::commit`].
    fn checkpoint(
        &mut self,
        checkpoint: &Checkpoint,
        cut: u64,
        queue: &Receiver<Job>,
    ) -> Result<Result<(), DiskError>, DiskError> {
        let Writer {
            me, store: StateFiles { path, db, journal }, events, deferred, metrics, progress, ..
        } = self;
        let Some(db) = db.as_ref() else { return Ok(Err(disk::damaged(CLOSED))) };
        let path = &*path;
        let id = rand::random();
        let started = Instant::now();

        journal.set_may_grow(true);
        let written = thread::scope(|scope| {
            let write = || catch_damage(path, || write_checkpoint(db.writable()?, checkpoint, cut, id));
            let Ok(writing) = thread::Builder::new().name("checkpoint".into()).spawn_scoped(scope, write)
            else {
                // The process is at its limit of threads, so commits must wait.
                return write();
            };

            // A checkpoint may rewrite the whole database, so only a commit has the short time limit.
            progress.begin(COMPACTION_STUCK_MS);
            while deferred.last().is_none_or(Job::may_be_overtaken)
                && deferred.len() < COMMIT_ENTRIES_MAX
                && !writing.is_finished()
            {
                let mut job = match queue.recv_timeout(POLL_INTERVAL) {
                    Ok(job) => job,
                    Err(RecvTimeoutError::Timeout) => continue,
                    Err(RecvTimeoutError::Disconnected) => Job::Close,
                };
                let writes = job.writes();
                let Job::Commit { batch, first, ref rows, ref mut backup } = job else {
                    deferred.push(job);
                    continue;
                };
                let started = Instant::now();
                progress.begin(COMMIT_STUCK_MS);
                if let Err(failed) = backup.save(dir_of(path), batch) {
                    let _ = events.send(*failed);
                } else if append(journal, *me, batch, first, rows, events)? {
                    metrics.commit(started.elapsed(), writes);
                    drop(job);
                    let _ = events.send(StorageEvent::Persisted(batch));
                } else {
                    deferred.push(job);
                    continue;
                }
                progress.begin(COMPACTION_STUCK_MS);
            }

            writing.join().expect("no panic, because the thread catches it")
        })?;
        journal.set_may_grow(false);

        let Err(error) = written else {
            self.metrics.checkpoint(started.elapsed());
            return Ok(Ok(()));
        };
        self.recover_from(error, |store| {
            let meta = store.db()?.begin_read()?.open_table(META)?;
            let stored = meta.get(CHECKPOINT_ID)?.map(|stored| stored.value());
            Ok(stored != Some(id))
        })
    }

    /// Handles a failed transaction. It certainly had no effect, which is the inner error, only if the disk
    /// was full and the reopened store `is_unchanged`. After any other failure, a failed fsync above all,
    /// what can be read back proves nothing about what a power cut would leave.
    fn recover_from(
        &mut self,
        error: redb::Error,
        is_unchanged: impl FnOnce(&StateFiles) -> Result<bool, redb::Error>,
    ) -> Result<Result<(), DiskError>, DiskError> {
        let why = disk::from_redb(error);
        if why.kind() != DiskErrorKind::Full {
            return Err(why);
        }
        self.reopen(&why)?;
        if is_unchanged(&self.store).map_err(|e| disk::from_redb(e).context(&why))? {
            Ok(Err(why))
        } else {
            Err(why)
        }
    }

    /// Reopens a database that the disk had no room to open. The errors are those of [`Writer::commit`].
    fn make_writable(&mut self) -> Result<Result<(), DiskError>, DiskError> {
        let no_room = |store: &StateFiles| store.db.as_ref()?.no_room().cloned();
        if let Some(why) = no_room(&self.store) {
            self.reopen(why)?;
        }
        Ok(no_room(&self.store).map_or(Ok(()), Err))
    }

    /// Reopens the database: after an I/O error redb refuses all calls until then.
    fn reopen(&mut self, why: impl std::fmt::Display) -> Result<(), DiskError> {
        self.wait_for_readers();
        // The file is locked as long as it is open.
        self.store.close();
        if is_missing_or_empty(&self.store.path) {
            return Err(disk::damaged(format!("{why}; and {} has been deleted", self.store.path.display())));
        }
        let opened = reopen_database(&self.store.path, CACHE_BYTES);
        let db = DatabaseHandle::or_view(&self.store.path, opened)
            .map_err(|e| disk::from_store(e).context(format!("{why}; and it cannot be opened again")))?;
        self.store.db = Some(db);
        Ok(())
    }

    /// Verifies the file on the disk, and reports a snapshot of it. No commit runs meanwhile, so the snapshot
    /// includes exactly the commits that were reported.
    ///
    /// A store that fails the check stays closed, and refuses all writes. The node keeps running,
    /// because its memory may be the only good copy, and the disk may have no room for a new store.
    fn snapshot(&mut self) {
        // An open database answers from its cache, and on Windows no other handle may read its file.
        self.wait_for_readers();
        self.store.close();
        let snapshot = self.verify_and_take_snapshot();
        self.report(StorageEvent::Snapshot(snapshot));
    }

    fn verify_and_take_snapshot(&mut self) -> Result<Snapshot, DiskError> {
        verify(&self.store.path, FORMAT).map_err(|error| disk::damaged(error.why()))?;
        self.reopen("the store was closed for a check")?;
        let db = self.store.db().map_err(disk::from_redb)?;
        Snapshot::take(db, &self.store.path, self.readers.clone()).map_err(disk::other)
    }

    /// Waits until all snapshots are dropped, because a snapshot keeps the file locked.
    /// Reading one takes seconds at most.
    fn wait_for_readers(&self) {
        while Arc::strong_count(&self.readers) > 1 {
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Compacts the file. The inner error means that the compaction failed without losing data.
    ///
    /// # Errors
    /// If the content of the disk is unknown.
    fn compact(&mut self, cut: u64) -> Result<Result<Compacted, DiskError>, DiskError> {
        if self.store.db.is_none() {
            return Ok(Err(disk::damaged(CLOSED)));
        }
        if Arc::strong_count(&self.readers) > 1 {
            return Ok(Err(disk::other("a check is reading the store; try again in a moment")));
        }
        if let Err(no_room) = self.make_writable()? {
            return Ok(Err(no_room));
        }

        let before = self.file_len();
        match self.try_compact(cut) {
            Ok(()) => Ok(Ok(Compacted { before, after: self.file_len() })),
            Err(error) => {
                let why = disk::from_redb(error);
                if why.kind() != DiskErrorKind::Full {
                    return Err(why);
                }
                // Reopening is safe: a compaction only moves pages,
                // so no data is lost whichever of its commits failed.
                self.reopen(&why)?;
                Ok(Err(why))
            }
        }
    }

    fn try_compact(&mut self, cut: u64) -> Result<(), redb::Error> {
        let mut txn = self.store.db()?.writable()?.begin_write()?;
        txn.set_quick_repair(true);
        tables::cut(&txn, cut)?;
        txn.commit()?;
        let db = self.store.db.as_mut().ok_or(redb::Error::DatabaseClosed)?;
        match db.writable_mut()?.compact(CompactionMode::Balanced) {
            Ok(_) => Ok(()),
            Err(CompactionError::Storage(error)) => Err(error.into()),
            // Unreachable: only this thread writes, there are no savepoints,
            // and `compact` has checked for readers.
            Err(other) => Err(redb::StorageError::Corrupted(other.to_string()).into()),
        }
    }

    fn file_len(&self) -> u64 {
        std::fs::metadata(&self.store.path).map_or(0, |meta| meta.len())
    }
}

fn dir_of(database: &Path) -> &Path {
    database.parent().expect("a directory, because the path is that of a file")
}

/// Appends a batch to the journal, and reports it as written before the fsync if it has a write of `me`.
/// Returns false if the batch needs the database. An error means that the content of the disk is unknown.
fn append(
    journal: &mut Journal,
    me: NodeId,
    batch: BatchId,
    first: u64,
    rows: &[Row],
    events: &mpsc::UnboundedSender<StorageEvent>,
) -> Result<bool, DiskError> {
    // The node sends only its own writes early. For other batches, waking it would just delay the fsync.
    let has_own_write = rows.iter().any(|row| matches!(row, Row::Bundle(bundle) if bundle.author() == me));
    let report = || {
        if has_own_write {
            let _ = events.send(StorageEvent::Written(batch));
        }
    };
    journal.append(first, rows, report).map_err(disk::from_redb)
}

pub(super) fn write_checkpoint(
    db: &Database,
    checkpoint: &Checkpoint,
    cut: u64,
    id: u64,
) -> Result<(), redb::Error> {
    let mut txn = db.begin_write()?;
    txn.set_quick_repair(true);
    tables::write(&txn, checkpoint, cut)?;
    txn.open_table(META)?.insert(CHECKPOINT_ID, id)?;
    Ok(txn.commit()?)
}

#[cfg(test)]
mod tests {
    use super::super::tests::{
        NOW, entries, faulty_store, logged, next_result, open, rows, start, temp_store,
    };
    use super::*;
    use crate::database::faulty::{Faults, set_room_to_open};
    use chinwag_base::ReplicaId;
    use chinwag_crdt::Replica;
    use std::sync::atomic::Ordering::SeqCst;

    /// Commits one row, starts its checkpoint, and commits two more rows while the checkpoint hangs. Then
    /// calls `fault`, and lets the checkpoint continue. Returns its event, and the position of the checkpoint
    /// that a start finds.
    fn commit_during_checkpoint(fault: impl FnOnce(&Faults)) -> (StorageEvent, u64) {
        let (_dir, path) = temp_store();
        let faults = Arc::new(Faults::default());
        let (storage, thread, mut events) = start(faulty_store(&path, &faults));
        let entries = entries(3);
        let mut replica = Replica::new(ReplicaId::ZERO);

        let hang = faults.checkpoint_hangs.lock().unwrap();
        for (position, row) in (1..).zip(rows(&entries)) {
            storage.commit(BatchId(position), position, vec![row.clone()], Vec::new());
            let mut results = std::iter::from_fn(|| events.blocking_recv());
            let result = results.find(|event| !matches!(event, StorageEvent::Written(_)));
            assert!(matches!(result, Some(StorageEvent::Persisted(id)) if id.0 == position));
            if position == 1 {
                replica.replay(position, row);
                storage.checkpoint(Box::new(replica.checkpoint()), 0);
            }
        }

        fault(&faults);
        drop(hang);
        let event = events.blocking_recv().unwrap();
        drop(storage);
        thread.join().unwrap();

        let opened = open(&path, NOW, 3).unwrap();
        assert_eq!(logged(&opened), entries, "after {event:?}");
        (event, opened.state.checkpoint.position)
    }

    #[test]
    fn commits_do_not_wait_for_a_checkpoint() {
        let result = commit_during_checkpoint(|_| {});
        assert!(matches!(result, (StorageEvent::Checkpointed, 1)), "{result:?}");
    }

    #[test]
    fn commits_survive_the_failure_of_a_concurrent_checkpoint() {
        let result = commit_during_checkpoint(|faults| faults.is_full.store(true, SeqCst));
        assert!(matches!(result, (StorageEvent::CheckpointFailed(_), 0)), "{result:?}");
        let result = commit_during_checkpoint(|faults| faults.panics.store(true, SeqCst));
        assert!(matches!(result, (StorageEvent::Fatal(_), 0)), "{result:?}");
    }

    #[tokio::test]
    async fn a_database_without_room_to_open_refuses_commits_until_it_has_some() {
        let (_dir, path) = temp_store();
        let faults = Arc::new(Faults::default());
        let (storage, thread, mut events) = start(faulty_store(&path, &faults));
        let entries = entries(3);
        storage.commit(BatchId(1), 1, rows(&entries[..1]), Vec::new());
        assert!(matches!(next_result(&mut events).await, Some(StorageEvent::Persisted(_))));

        faults.is_full.store(true, SeqCst);
        set_room_to_open(&path, false);
        for batch in 2..4 {
            storage.commit(BatchId(batch), 2, rows(&entries[1..]), Vec::new());
            let result = next_result(&mut events).await;
            let Some(StorageEvent::Failed(_, why)) = result else { panic!("{result:?}") };
            assert_eq!(why.kind(), DiskErrorKind::Full);
        }
        // A check must not take the store for damaged.
        storage.snapshot();
        assert!(matches!(next_result(&mut events).await, Some(StorageEvent::Snapshot(Ok(_)))));

        set_room_to_open(&path, true);
        storage.commit(BatchId(4), 2, rows(&entries[1..2]), Vec::new());
        assert!(matches!(next_result(&mut events).await, Some(StorageEvent::Persisted(_))));
        drop(storage);
        thread.join().unwrap();
        assert_eq!(logged(&open(&path, NOW, 3).unwrap()), entries[..2]);
    }
}
