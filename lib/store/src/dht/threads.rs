//! The thread that writes records, and the one that reads blobs.

use super::blob_files::CONCURRENT_SYNCS_MAX;
use super::shared::DatabaseAttempt;
use super::{INDEX, LOST, META, RecordFiles, RecordReader, space};
use crate::database::catch_damage;
use crate::disk;
use crate::rows::Checksummed as _;
use chinwag_base::NodeId;
use chinwag_base::limits::COMMIT_STUCK_MS;
use chinwag_base::{DiskError, DiskErrorKind};
use chinwag_dht::{BatchId, Blob, Change, Id, LoadId};
use chinwag_os::Progress;
use chinwag_os::task::in_current_span;
use redb::{Database, ReadableTable as _};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::{Builder, JoinHandle};
use std::time::{Duration, Instant};
use tokio::sync::mpsc;

/// How often an idle writer measures the free space, which other programs change too.
const SPACE_INTERVAL: Duration = Duration::from_secs(5);
/// How often it looks for an absent disk.
const ABSENT_DISK_INTERVAL: Duration = Duration::from_secs(1);
/// How often it writes to a disk that has refused a blob.
const PROBE_INTERVAL: Duration = Duration::from_secs(5);

/// An event from the DHT's disk threads to the driver.
#[derive(Debug)]
pub enum RecordStorageEvent {
    /// The batch is durable.
    Persisted(BatchId),
    /// The batch is certainly not on disk.
    Failed(BatchId, DiskError),
    /// The result of reading a blob.
    Loaded(LoadId, Result<Option<Blob>, DiskError>),
    /// The length of a blob's file, if it can be opened.
    Measured(LoadId, Option<usize>),
    /// The bytes that further blobs may take on the disk, after all batches that were reported before.
    Space(i64),
    /// The disk of the blobs has begun to refuse them with this error, or works again.
    BlobDisk(Option<DiskError>),
    /// These files are marked as damaged. Reported at the start, and when the disk is back.
    MarkedAsDamaged(Vec<Id>),
    /// The content of the disk is unknown. The process must exit.
    Fatal(DiskError),
}

/// A handle on the DHT's writer and reader threads. The DHT's state machine bounds their queues: it has one
/// batch in flight, and at most [`BLOB_READS_MAX`](chinwag_base::limits::BLOB_READS_MAX) reads.
#[derive(Debug, Clone)]
pub(crate) struct RecordStorage {
    batches: Sender<Batch>,
    loads: Sender<Load>,
    reader: RecordReader,
    writing: Progress,
    reading: Progress,
}

#[derive(Debug)]
enum Batch {
    Commit(BatchId, Vec<(Id, Change)>),
    Close,
}

#[derive(Debug)]
enum Load {
    Blob(LoadId, Id),
    Length(LoadId, Id),
    Close,
}

impl RecordStorage {
    /// Starts the threads on the `store` of the node `me`; they report to `events`.
    ///
    /// # Errors
    /// If a thread can't be spawned.
    pub(crate) fn start(
        store: RecordFiles,
        me: NodeId,
        events: mpsc::UnboundedSender<RecordStorageEvent>,
    ) -> std::io::Result<(Self, [JoinHandle<()>; 2])> {
        let reader = store.reader();
        let reads = Progress::default();
        let (loads, queue) = channel();
        let reading = spawn_reader(reader.clone(), queue, reads.clone(), events.clone())?;

        let writes = Progress::default();
        let (batches, queue) = channel();
        let mut writer =
            Writer { store, me, events, progress: writes.clone(), write_fault: None, reported: None };
        // Reported before the node starts, so that its first put already keeps the reserve.
        writer.report_space();
        writer.report_damage();
        let writing =
            Builder::new().name("records".into()).spawn(in_current_span(move || writer.run(&queue)))?;
        let storage = RecordStorage { batches, loads, reader, writing: writes, reading: reads };
        Ok((storage, [writing, reading]))
    }

    /// The progress of the writer and of the reader, for the health check.
    pub(crate) fn progress(&self) -> [&Progress; 2] {
        [&self.writing, &self.reading]
    }

    /// Makes a batch of changes durable, all or nothing. The result is a [`RecordStorageEvent`].
    pub(crate) fn commit(&self, batch: BatchId, changes: Vec<(Id, Change)>) {
        // The threads exit only when the node stops.
        let _ = self.batches.send(Batch::Commit(batch, changes));
    }

    /// Reads the bytes of a blob. The result is a [`RecordStorageEvent`].
    pub(crate) fn load(&self, load: LoadId, id: Id) {
        let _ = self.loads.send(Load::Blob(load, id));
    }

    /// Like [`RecordStorage::load`], for the length of an intact blob only.
    pub(crate) fn measure(&self, load: LoadId, id: Id) {
        let _ = self.loads.send(Load::Length(load, id));
    }

    /// Returns a handle that reads records on the calling thread, bypassing the reader and writer threads.
    pub(crate) fn reader(&self) -> RecordReader {
        self.reader.clone()
    }

    /// Stops the threads after the queued jobs. Later jobs are dropped.
    pub(crate) fn close(&self) {
        let _ = self.batches.send(Batch::Close);
        let _ = self.loads.send(Load::Close);
    }
}

fn spawn_reader(
    reader: RecordReader,
    queue: Receiver<Load>,
    progress: Progress,
    events: mpsc::UnboundedSender<RecordStorageEvent>,
) -> std::io::Result<JoinHandle<()>> {
    Builder::new().name("records-reader".into()).spawn(in_current_span(move || {
        for job in queue {
            progress.begin(COMMIT_STUCK_MS);
            let event = match job {
                Load::Blob(load, id) => RecordStorageEvent::Loaded(load, reader.blob(&id)),
                Load::Length(load, id) => RecordStorageEvent::Measured(load, reader.files.intact_len(&id)),
                Load::Close => return progress.end(),
            };
            progress.end();
            let _ = events.send(event);
        }
    }))
}

struct Writer {
    store: RecordFiles,
    me: NodeId,
    events: mpsc::UnboundedSender<RecordStorageEvent>,
    progress: Progress,
    /// The error of the last write or deletion of blobs, and when the disk is probed next.
    write_fault: Option<(DiskError, Instant)>,
    /// The last reported [`RecordStorageEvent::BlobDisk`].
    reported: Option<DiskError>,
}

impl Writer {
    fn run(mut self, queue: &Receiver<Batch>) {
        let path = self.store.path.clone();
        loop {
            let interval = if self.reported.is_none() { SPACE_INTERVAL } else { ABSENT_DISK_INTERVAL };
            let (batch, changes) = match queue.recv_timeout(interval) {
                Ok(Batch::Commit(batch, changes)) => (batch, changes),
                Err(RecvTimeoutError::Timeout) => {
                    self.report_space();
                    continue;
                }
                Ok(Batch::Close) | Err(RecvTimeoutError::Disconnected) => break,
            };

            // If a panic ended this thread, all later requests would hang.
            let written = catch_damage(&path, || self.write(&changes)).flatten();
            self.progress.end();
            let event = match written {
                Ok(None) => RecordStorageEvent::Persisted(batch),
                Ok(Some(why)) => RecordStorageEvent::Failed(batch, why),
                Err(why) => RecordStorageEvent::Fatal(why),
            };

            let is_fatal = matches!(event, RecordStorageEvent::Fatal(_));
            let _ = self.events.send(event);
            if is_fatal {
                break;
            }
            self.report_space();
        }
        self.store.db.close();
    }

    /// Reports the state of the disk of the blobs, if that has changed, and its free space.
    fn report_space(&mut self) {
        self.progress.begin(COMMIT_STUCK_MS);
        let fault = self.store.reader().check_disk_present().err().or_else(|| self.probe());
        // Without a measurement only `storage_max` limits the blobs.
        let measure = || space::usable_bytes(&self.store.files).unwrap_or(i64::MAX);
        let usable = match fault.as_ref().map(DiskError::kind) {
            // The free space of another disk would make the node delete removed files.
            Some(DiskErrorKind::Absent) => i64::MAX,
            // A quota doesn't show in the free space.
            Some(DiskErrorKind::Full) => measure().min(0),
            _ => measure(),
        };
        self.progress.end();
        let before = std::mem::replace(&mut self.reported, fault.clone());
        if before != fault {
            let is_back = before.is_some_and(|error| error.kind() == DiskErrorKind::Absent);
            let _ = self.events.send(RecordStorageEvent::BlobDisk(fault));
            if is_back {
                self.report_damage();
            }
        }
        let _ = self.events.send(RecordStorageEvent::Space(usable));
    }

    /// Reports the damage that an earlier process has found, so that the node doesn't count those copies.
    fn report_damage(&self) {
        let files = &self.store.files;
        let ids = files.ids().unwrap_or_default().into_iter();
        let marked: Vec<Id> = ids.filter(|id| files.is_marked_as_damaged(id)).collect();
        if !marked.is_empty() {
            let _ = self.events.send(RecordStorageEvent::MarkedAsDamaged(marked));
        }
    }

    /// Returns the error of the last write, until a test write succeeds. Peers send no blobs that would show
    /// that.
    fn probe(&mut self) -> Option<DiskError> {
        if self.write_fault.as_ref().is_some_and(|(_, due)| *due <= Instant::now()) {
            self.write_fault =
                self.store.files.probe().err().map(|error| (error.into(), Instant::now() + PROBE_INTERVAL));
        }
        self.write_fault.as_ref().map(|(error, _)| error.clone())
    }

    /// Writes the new blobs, commits the rows, and removes the deleted blobs. `Some` is the error of a batch
    /// that certainly had no effect; `Err` means that the content of the disk is unknown.
    fn write(&mut self, changes: &[(Id, Change)]) -> Result<Option<DiskError>, DiskError> {
        let mut created = Vec::new();
        let mut deleted = Vec::new();
        self.progress.begin(COMMIT_STUCK_MS);
        for (id, change) in changes {
            if *change == Change::Delete && self.store.files.path(id).exists() {
                deleted.push(*id);
            }
        }

        let marked = self.store.files.mark_for_removal(&deleted);
        let cannot_delete = marked.is_err();
        let failure = match marked.and_then(|()| self.write_blobs(changes, &mut created)) {
            Ok(()) => self.write_rows(changes)?,
            Err(error) => {
                let action = if cannot_delete { "deleted from" } else { "written to" };
                Some(error.context(format!("a blob cannot be {action} {}", self.store.files.dir().display())))
            }
        };

        self.note_blob_outcome(changes, &deleted, failure.as_ref(), cannot_delete);

        let without_row = if failure.is_some() { &created } else { &deleted };
        for id in without_row {
            self.progress.begin(COMMIT_STUCK_MS);
            self.store.files.remove(id);
        }
        for id in created.iter().chain(&deleted) {
            self.store.files.unmark(id);
        }
        Ok(failure)
    }

    /// Records what a batch has shown about the disk of the blobs: a witness of its presence, or a fault.
    fn note_blob_outcome(
        &mut self,
        changes: &[(Id, Change)],
        deleted: &[Id],
        failure: Option<&DiskError>,
        cannot_delete: bool,
    ) {
        let writes_blobs = changes.iter().any(|(_, it)| matches!(it, Change::Write { blob: Some(_), .. }));
        // A lost blob that is back has no bytes in the batch, but can be a witness too.
        let stored = changes
            .iter()
            .rfind(|(_, it)| matches!(it, Change::Write { entry, .. } if entry.cell().is_none()));
        match failure {
            None => self.store.reader().update_witness(stored.map(|(id, _)| *id), deleted),
            Some(error) if (writes_blobs || cannot_delete) && error.kind() != DiskErrorKind::Absent => {
                self.write_fault = Some((error.clone(), Instant::now() + PROBE_INTERVAL));
            }
            Some(_) => {}
        }
    }

    fn write_blobs(&mut self, changes: &[(Id, Change)], created: &mut Vec<Id>) -> Result<(), DiskError> {
        let blobs = changes.iter().filter_map(|(id, change)| match change {
            Change::Write { blob, entry } => Some((*id, blob.as_ref()?, entry.publisher != self.me)),
            Change::Delete => None,
        });
        let blobs: Vec<_> = blobs.collect();
        if blobs.is_empty() {
            return Ok(());
        }
        self.store.reader().check_disk_present()?;
        self.store.files.create_dir()?;
        blobs.chunks(CONCURRENT_SYNCS_MAX).try_for_each(|blobs| {
            self.progress.begin(COMMIT_STUCK_MS);
            self.store.files.write(blobs, created)
        })?;
        // If the disk has gone meanwhile, the files may be in its mount point.
        self.store.reader().check_disk_present()
    }

    /// Commits the index rows, with the result of [`Writer::write`].
    ///
    /// `PreviousIo` means that a reader's error has disabled the database, and no write has failed.
    /// The changes are idempotent, so they are retried.
    ///
    /// A commit that failed on a full disk had no effect if the reopened database has the old commit counter.
    /// After any other failure, a failed fsync above all, reading back proves nothing.
    fn write_rows(&mut self, changes: &[(Id, Change)]) -> Result<Option<DiskError>, DiskError> {
        self.progress.begin(COMMIT_STUCK_MS);
        // A database that a check has found damaged stays closed. The node keeps running, because its memory
        // may be the only good copy.
        let mut attempt = match self.store.db.make_writable().and_then(|()| self.transaction(changes)) {
            Ok(attempt) => attempt,
            Err(closed) => return Ok(Some(closed)),
        };
        if matches!(attempt.result, Err(redb::Error::PreviousIo)) {
            self.store.db.reopen(attempt.epoch)?;
            attempt = self.transaction(changes)?;
        }

        let Err(error) = attempt.result else {
            self.store.commits += 1;
            return Ok(None);
        };

        let why = disk::from_redb(error);
        if why.kind() != DiskErrorKind::Full {
            return Err(why);
        }
        self.store
            .db
            .reopen(attempt.epoch)
            .map_err(|e| e.context(format!("{why}; and it cannot be opened again")))?;
        let commits = self.commits().map_err(|e| e.context(&why))?;
        if commits == self.store.commits { Ok(Some(why)) } else { Err(why) }
    }

    fn transaction(&self, changes: &[(Id, Change)]) -> Result<DatabaseAttempt<()>, DiskError> {
        self.store.db.with(|db| commit(db.writable()?, changes, self.store.commits + 1))
    }

    fn commits(&self) -> Result<u64, DiskError> {
        self.store.db.read(|txn| Ok(txn.open_table(META)?.get("commits")?.map_or(0, |n| n.value())))
    }
}

fn commit(db: &Database, changes: &[(Id, Change)], commits: u64) -> Result<(), redb::Error> {
    let mut txn = db.begin_write()?;
    txn.set_quick_repair(true);
    {
        txn.open_table(META)?.insert("commits", commits)?;
        let mut index = txn.open_table(INDEX)?;
        let mut lost = txn.open_table(LOST)?;
        for (id, change) in changes {
            let key = id.as_bytes().as_slice();
            lost.remove(key)?;
            match change {
                Change::Write { entry, .. } => index.insert(key, entry.to_row().as_slice())?,
                Change::Delete => index.remove(key)?,
            };
        }
    }
    txn.commit()?;
    Ok(())
}
