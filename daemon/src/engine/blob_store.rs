//! The [`BlobStore`] behind Kademlia: this daemon's DHT records, and a small cache.
//!
//! A Kademlia lookup asks each peer only once, so `get` reads the disk synchronously, although that blocks
//! the swarm's task. Such reads are limited to [`KAD_READS_PER_SECOND_MAX`], and never happen while the
//! database is being reopened. Other reads, and retries of failed reads, run in the background and fill the
//! cache for the next `get`.

use crate::engine::Command;
use chinwag_base::limits::{KAD_FETCHED_BLOBS_MAX, KAD_FETCHES_MAX, KAD_READS_PER_SECOND_MAX};
use chinwag_base::{DiskError, WallTime};
use chinwag_dht::{
    Blob, BlobHash, Content, Id, IndexEntry, Outcome, Record, RecordKey, RecordOp, ValidRecord,
};
use chinwag_net::kad::BlobStore;
use chinwag_node::Reply;
use chinwag_os::clock;
use chinwag_os::lock;
use chinwag_os::task::{spawn_blocking, spawn_detached};
use chinwag_store::Storage;
use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};

/// Timeout for fetching a blob from its owners.
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);

/// The reads of a [`Storage`], which tests replace.
pub(crate) trait ReadRecords: Send + Sync {
    fn get(&self, id: &Id) -> RecordRead;
    fn try_get(&self, id: &Id) -> Option<RecordRead>;
}

/// A record's index entry, and the bytes if it is a blob.
type StoredRecord = (IndexEntry, Option<Blob>);
type RecordRead = Result<Option<StoredRecord>, DiskError>;

impl ReadRecords for Storage {
    fn get(&self, id: &Id) -> RecordRead {
        self.record(id)
    }

    fn try_get(&self, id: &Id) -> Option<RecordRead> {
        self.try_record(id)
    }
}

/// The blobs on this daemon's disk, and those that were recently fetched from other owners.
pub(crate) struct OverlayBlobStore {
    reader: Arc<dyn ReadRecords>,
    /// Weak, so that a swarm doesn't keep the driver running.
    commands: mpsc::WeakSender<Command>,
    cache: Arc<Mutex<Cache>>,
}

struct Cache {
    in_flight: BTreeSet<BlobHash>,
    /// The cached blobs, oldest first.
    blobs: VecDeque<(BlobHash, Record)>,
    /// The start of the current one-second window, and the blocking reads in it.
    reads: (Instant, u32),
}

impl Cache {
    fn get(&mut self, hash: &BlobHash, now: WallTime) -> Option<Record> {
        self.blobs.retain(|(_, record)| record.expiry().is_none_or(|end| end > now));
        self.blobs.iter().find(|(entry, _)| entry == hash).map(|(_, record)| record.clone())
    }

    fn insert(&mut self, hash: BlobHash, record: Record) {
        self.blobs.retain(|(entry, _)| *entry != hash);
        self.blobs.push_back((hash, record));
        if self.blobs.len() > KAD_FETCHED_BLOBS_MAX {
            self.blobs.pop_front();
        }
    }

    /// Counts a blocking read. Returns false if this second's limit of reads is exceeded.
    fn allow_read(&mut self, now: Instant) -> bool {
        let (since, count) = &mut self.reads;
        if now.duration_since(*since) >= Duration::from_secs(1) {
            *since = now;
            *count = 0;
        }
        *count += 1;
        *count <= KAD_READS_PER_SECOND_MAX
    }

    /// Registers a background read or a fetch. Returns false if the blob is already loading, or too many
    /// loads are running.
    fn start_load(&mut self, hash: BlobHash) -> bool {
        self.in_flight.len() < KAD_FETCHES_MAX && self.in_flight.insert(hash)
    }
}

impl OverlayBlobStore {
    pub(crate) fn new(reader: impl ReadRecords + 'static, commands: &mpsc::Sender<Command>) -> Self {
        let in_flight = BTreeSet::new();
        let blobs = VecDeque::new();
        let cache = Arc::new(Mutex::new(Cache { in_flight, blobs, reads: (Instant::now(), 0) }));
        OverlayBlobStore { reader: Arc::new(reader), commands: commands.downgrade(), cache }
    }

    /// Reads a blob into the cache on a blocking thread.
    fn load_in_background(&self, hash: BlobHash) {
        // Without a tokio runtime there is no swarm that would request the blob again,
        // so loading it is pointless.
        if Handle::try_current().is_err() {
            return;
        }
        if !lock(&self.cache).start_load(hash) {
            return;
        }
        let reader = self.reader.clone();
        let cache = self.cache.clone();
        spawn_blocking(move || {
            let key = RecordKey::Blob(hash);
            let record =
                reader.get(&key.id()).ok().flatten().and_then(|stored| to_verified_record(stored, &key));
            let mut cache = lock(&cache);
            cache.in_flight.remove(&hash);
            if let Some(record) = record {
                cache.insert(hash, record);
            }
        });
    }
}

/// Converts a stored entry to a record. Returns `None` if the record is corrupt or has expired.
fn to_verified_record((entry, blob): StoredRecord, key: &RecordKey) -> Option<Record> {
    let record = entry.to_record(blob).filter(|record| record.key == *key)?;
    record.validate(clock::wall()).ok().map(ValidRecord::into_record)
}

impl BlobStore for OverlayBlobStore {
    fn get(&self, key: &RecordKey) -> Option<Record> {
        // Kademlia serves only blobs.
        let RecordKey::Blob(hash) = key else { return None };
        let allow_read = {
            let mut cache = lock(&self.cache);
            if let Some(record) = cache.get(hash, clock::wall()) {
                return Some(record);
            }
            cache.allow_read(Instant::now())
        };
        match allow_read.then(|| self.reader.try_get(&key.id())).flatten() {
            Some(Ok(found)) => {
                let record = to_verified_record(found?, key)?;
                lock(&self.cache).insert(*hash, record.clone());
                Some(record)
            }
            Some(Err(_)) | None => {
                self.load_in_background(*hash);
                None
            }
        }
    }

    fn fetch(&self, hash: BlobHash) {
        let Some(commands) = self.commands.upgrade() else { return };
        if !lock(&self.cache).start_load(hash) {
            return;
        }
        let cache = self.cache.clone();
        spawn_detached(async move {
            let (reply, answer) = oneshot::channel();
            let ask = RecordOp::Get { key: RecordKey::Blob(hash), quorum: None };
            let until = clock::now() + FETCH_TIMEOUT;
            let ask = move |request| chinwag_dht::Input::Request { request, op: ask, until }.into();
            let sent = commands.try_send(Command::Call(Box::new(ask), reply.into()));
            drop(commands);
            let found = if sent.is_ok() { answer.await.ok() } else { None };
            let mut cache = lock(&cache);
            cache.in_flight.remove(&hash);
            if let Some(Reply::Dht(chinwag_dht::Reply { result: Ok(Outcome::Found(Some(record))), .. })) =
                found
                && matches!(record.content, Content::Blob(_))
            {
                cache.insert(hash, record);
            }
        });
    }
}

#[cfg(test)]
mod tests;
