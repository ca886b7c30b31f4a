//! The thread that writes records, and the one that reads blobs.

use super::shared::Used;
use super::{BLOBS, INDEX, META, RecordReader, RecordStore};
use crate::store::state::database::is_for_want_of_room;
use crate::store::state::rows::Row;
use chinwag_base::limits::COMMIT_STUCK_MS;
use chinwag_dht::{BatchId, Change, Id, LoadId};
use chinwag_os::Progress;
use redb::Database;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::{Builder, JoinHandle};
use tokio::sync::mpsc;

/// What the driver hears from the records' disk.
#[derive(Debug)]
pub(crate) enum RecordsStored {
    /// The batch is durable.
    Persisted(BatchId),
    /// The batch is known not to be on the disk, and why.
    Failed(BatchId, String),
    /// A blob has been read, or why not.
    Loaded(LoadId, Result<Option<Arc<[u8]>>, String>),
    /// Nobody knows what the disk holds. The process must end.
    Broken(String),
}

/// A handle on the two threads. What waits for them is bounded by the core: it has one batch at the disk, and
/// [`LOADS_MAX`](chinwag_base::limits::LOADS_MAX) reads.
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
    Close,
}

impl RecordStorage {
    /// Starts the threads on `store`; they report to `stored`.
    ///
    /// # Errors
    /// If the system refuses a thread.
    pub(crate) fn start(
        store: RecordStore,
        stored: mpsc::UnboundedSender<RecordsStored>,
    ) -> std::io::Result<(Self, [JoinHandle<()>; 2])> {
        let reader = RecordReader { db: store.db.clone() };
        let (loads, queue) = channel();
        let (blobs, report) = (reader.clone(), stored.clone());
        let (writes, reads) = (Progress::default(), Progress::default());
        let progress = reads.clone();
        let reading = Builder::new().name("records-reader".into());
        let reading = reading.spawn(move || {
            while let Ok(Load::Blob(load, id)) = queue.recv() {
                progress.begin(COMMIT_STUCK_MS);
                let blob = blobs.blob(&id);
                progress.end();
                let _ = report.send(RecordsStored::Loaded(load, blob));
            }
        })?;
        let (batches, queue) = channel();
        let writing = Builder::new().name("records".into());
        let writer = Writer { store, stored, progress: writes.clone() };
        let writing = writing.spawn(move || writer.run(&queue))?;
        let storage = RecordStorage { batches, loads, reader, writing: writes, reading: reads };
        Ok((storage, [writing, reading]))
    }

    /// How the thread that writes gets on, and the one that reads.
    pub(crate) fn progress(&self) -> [&Progress; 2] {
        [&self.writing, &self.reading]
    }

    /// Makes a batch of changes durable, all or nothing. The answer is a [`RecordsStored`].
    pub(crate) fn commit(&self, batch: BatchId, changes: Vec<(Id, Change)>) {
        // The threads are gone only when the process is ending.
        let _ = self.batches.send(Batch::Commit(batch, changes));
    }

    /// Reads the bytes of a blob. The answer is a [`RecordsStored`].
    pub(crate) fn load(&self, load: LoadId, id: Id) {
        let _ = self.loads.send(Load::Blob(load, id));
    }

    /// A reader for others.
    pub(crate) fn reader(&self) -> RecordReader {
        self.reader.clone()
    }

    /// Ends the threads once they have done all that they were given. What comes later is dropped.
    pub(crate) fn close(&self) {
        let _ = self.batches.send(Batch::Close);
        let _ = self.loads.send(Load::Close);
    }
}

struct Writer {
    store: RecordStore,
    stored: mpsc::UnboundedSender<RecordsStored>,
    progress: Progress,
}

impl Writer {
    fn run(mut self, queue: &Receiver<Batch>) {
        while let Ok(Batch::Commit(batch, changes)) = queue.recv() {
            self.progress.begin(COMMIT_STUCK_MS);
            // redb panics on pages that contradict each other. If the panic ended this thread, all later requests would
            // wait for ever.
            let written = catch_unwind(AssertUnwindSafe(|| self.write(&changes)))
                .unwrap_or_else(|_panic| Err("the pages of the records contradict each other".into()));
            self.progress.end();
            let told = match written {
                Ok(None) => RecordsStored::Persisted(batch),
                Ok(Some(why)) => RecordsStored::Failed(batch, why),
                Err(why) => RecordsStored::Broken(why),
            };
            let is_broken = matches!(told, RecordsStored::Broken(_));
            let _ = self.stored.send(told);
            if is_broken {
                break;
            }
        }
        self.store.db.close();
    }

    /// One transaction. `Some` says why it is known not to have happened; an error means that the disk cannot be trusted
    /// any more.
    ///
    /// redb says `PreviousIo` to whoever comes after an error of another's, here a reader's: nothing that was written
    /// has failed then. The changes say what is to be, not what is to be done, so they are made once more.
    ///
    /// A commit that failed for want of room has not happened if the database, opened again, counts as many commits as
    /// before. After any other failure, a failed fsync above all, what can be read back proves nothing.
    fn write(&mut self, changes: &[(Id, Change)]) -> Result<Option<String>, String> {
        let mut used = self.transaction(changes)?;
        if matches!(used.result, Err(redb::Error::PreviousIo)) {
            self.store.db.reopen(used.opened)?;
            used = self.transaction(changes)?;
        }
        let Err(error) = used.result else {
            self.store.commits += 1;
            return Ok(None);
        };
        let why = error.to_string();
        if !is_for_want_of_room(&error) {
            return Err(why);
        }
        self.store
            .db
            .reopen(used.opened)
            .map_err(|e| format!("{why}; and it cannot be opened again: {e}"))?;
        let commits = self.commits().map_err(|e| format!("{why}; then {e}"))?;
        if commits == self.store.commits { Ok(Some(why)) } else { Err(why) }
    }

    fn transaction(&self, changes: &[(Id, Change)]) -> Result<Used<()>, String> {
        self.store.db.with(|db| commit(db, changes, self.store.commits + 1))
    }

    fn commits(&self) -> Result<u64, String> {
        self.store.db.read(|txn| Ok(txn.open_table(META)?.get("commits")?.map_or(0, |n| n.value())))
    }
}

fn commit(db: &Database, changes: &[(Id, Change)], commits: u64) -> Result<(), redb::Error> {
    let mut txn = db.begin_write()?;
    txn.set_quick_repair(true);
    {
        txn.open_table(META)?.insert("commits", commits)?;
        let mut index = txn.open_table(INDEX)?;
        let mut blobs = txn.open_table(BLOBS)?;
        for (id, change) in changes {
            let place = id.as_bytes().as_slice();
            match change {
                Change::Write { entry: held, blob } => {
                    index.insert(place, held.to_row().as_slice())?;
                    if let Some(bytes) = blob {
                        blobs.insert(place, &**bytes)?;
                    }
                }
                Change::Delete => {
                    index.remove(place)?;
                    blobs.remove(place)?;
                }
            }
        }
    }
    txn.commit()?;
    Ok(())
}
