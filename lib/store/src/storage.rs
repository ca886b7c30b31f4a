//! The open files of a running node, behind one handle.
//!
//! 1. [`Storage::open`] verifies the databases, replaces a damaged one, and reads all but the keys.
//! 2. [`Loader::load`] reads the keys. The node already answers pings meanwhile.
//! 3. [`Storage::submit`] passes each [`Request`] of the node to the thread that serves it. The results
//!    arrive on the channels of [`Opened`].
//! 4. [`Storage::close`] verifies the databases again, and writes a damaged one anew from the node's memory.

mod acknowledged;
mod ages;
mod matrix;
mod open;
mod repair;
mod saver;

pub use open::{Loader, Opened};
pub use repair::Notice;
pub use saver::Saver;

use crate::data_dir::DataDir;
use crate::dht::{ExaminedRecords, RecordStorage, StoredRecord};
use crate::error::{ErrorKind, StoreError};
use crate::layout::DataFile;
use crate::members::MembersWriter;
use crate::past::Past;
use crate::state::{
    Backup, Compacted, ExaminedStore, JoinerProof, OpenInvite, RedeemOutcome, Snapshot, StateStorage,
};
use chinwag_base::auth::invite::Secret;
use chinwag_base::{Digest, DiskError, InviteProof, NodeId, Role, WallTime};
use chinwag_crdt::{Checkpoint, Row};
use chinwag_dht::{Blob, Change, Id, LoadId};
use chinwag_membership::StoredMembers;
use chinwag_node::Node;
use chinwag_os::{clock, lock};
use prometheus_client::registry::Registry;
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use tokio::sync::oneshot;

/// A handle on the open files of a node. Clones share the files.
#[derive(Clone)]
pub struct Storage {
    dir: Arc<DataDir>,
    me: NodeId,
    state: StateStorage,
    records: RecordStorage,
    /// `None` outside an overlay, and after [`Saver::finish`].
    members: Arc<Mutex<Option<MembersWriter>>>,
    past: Past,
}

/// Work for the disk. The requests for one file run in their order.
#[derive(Debug)]
pub enum Request {
    /// Saves `backup`, and then appends `rows` to the log from the position `first`.
    Commit { batch: chinwag_gossip::BatchId, first: u64, rows: Vec<Row>, backup: Backup },
    /// Writes a checkpoint, and deletes the rows of the log that it covers, up to the position `cut`. Later
    /// commits may be reported first.
    Checkpoint { checkpoint: Box<Checkpoint>, cut: u64 },
    /// Deletes the same rows as a checkpoint does, and shrinks `store.redb`.
    Compact { cut: u64, reply: oneshot::Sender<Result<Compacted, DiskError>> },
    /// Verifies `store.redb`, and takes a [`Snapshot`] for [`Storage::examine`].
    Snapshot,
    /// Makes a test write, if the store has been idle for a while.
    Probe,
    /// Makes changes of the DHT's records durable, all or none.
    CommitRecords { batch: chinwag_dht::BatchId, changes: Vec<(Id, Change)> },
    /// Reads the bytes of a blob.
    LoadBlob { load: LoadId, id: Id },
    /// Reads only the length of a blob.
    MeasureBlob { load: LoadId, id: Id },
    /// Replaces the file `members`, unless a later request overtakes this one. Outside an overlay it is
    /// ignored.
    StoreMembers { serial: u64, members: Arc<StoredMembers> },
}

/// The examined records of the DHT, or the error of reading them.
type RecordsResult = Result<ExaminedRecords, DiskError>;

impl Storage {
    /// Queues a request, and never waits for the disk.
    pub fn submit(&self, request: Request) {
        match request {
            Request::Commit { batch, first, rows, backup } => self.state.commit(batch, first, rows, backup),
            Request::Checkpoint { checkpoint, cut } => self.state.checkpoint(checkpoint, cut),
            Request::Compact { cut, reply } => self.state.compact(cut, reply),
            Request::Snapshot => self.state.snapshot(),
            Request::Probe => self.state.probe(),
            Request::CommitRecords { batch, changes } => self.records.commit(batch, changes),
            Request::LoadBlob { load, id } => self.records.load(load, id),
            Request::MeasureBlob { load, id } => self.records.measure(load, id),
            Request::StoreMembers { serial, members } => {
                if let Some(writer) = &*lock(&self.members) {
                    writer.store(serial, members);
                }
            }
        }
    }

    /// Stores an invite for `uses` joiners. It is valid until `not_after`, and only while the digest of the
    /// overlay's evictions stays `evictions`. Returns false if too many invites are open.
    ///
    /// # Errors
    /// If the write fails. The invite is then not stored.
    pub async fn add_invite(
        &self,
        secret: Secret,
        role: Role,
        uses: u32,
        not_after: WallTime,
        evictions: Digest,
    ) -> Result<bool, DiskError> {
        let now = clock::wall();
        let invite = OpenInvite { role, created: now, not_after, uses, bound: Vec::new(), evictions };
        self.state.add_invite(secret, invite, now).await
    }

    /// Redeems the invite whose secret `joiner` proves to know. On `Admitted` it is durably bound to that
    /// joiner. `evictions` is the digest of the current evictions.
    ///
    /// # Errors
    /// If the write fails. The invite is then unchanged.
    pub async fn redeem(
        &self,
        joiner: NodeId,
        proof: InviteProof,
        evictions: Digest,
        now: WallTime,
    ) -> Result<RedeemOutcome, DiskError> {
        self.state.redeem(JoinerProof { proof, joiner, inviter: self.me, evictions }, now).await
    }

    /// The tickets with which relay servers connect the holders of this node's invites to it; `None` if the
    /// invites can't be read.
    pub async fn tickets(&self) -> Option<Vec<chinwag_base::relay::Ticket>> {
        self.state.tickets().await
    }

    /// Reads a durable record of the DHT, with its bytes if it is a blob. It may have expired, and its bytes
    /// may be damaged. Blocks.
    pub fn record(&self, id: &Id) -> Result<Option<StoredRecord>, DiskError> {
        self.records.reader().get(id)
    }

    /// Like [`Storage::record`], but never retries, and returns `None` while the database is being reopened.
    pub fn try_record(&self, id: &Id) -> Option<Result<Option<StoredRecord>, DiskError>> {
        self.records.reader().try_get(id)
    }

    /// Reads the file of a blob, even if no record lists it. Its bytes may be damaged. Blocks.
    pub fn blob(&self, id: &Id) -> Result<Option<Blob>, DiskError> {
        self.records.reader().blob(id)
    }

    /// Registers the histograms of the commits' times and sizes.
    pub fn register_metrics(&self, registry: &mut Registry) {
        self.state.metrics().register(registry);
    }

    /// Verifies each row of `snapshot` and of the DHT's records, and the bytes of each blob if `reads_blobs`.
    /// If the store has bad rows, it needs a repair first, and the result for the records is `None`. Blocks.
    ///
    /// # Errors
    /// If a database is damaged, or the store can't be read.
    pub fn examine(
        &self,
        snapshot: Snapshot,
        reads_blobs: bool,
    ) -> Result<(ExaminedStore, Option<RecordsResult>), StoreError> {
        let store = snapshot.examine(&self.dir.file(DataFile::Store))?;
        if !store.bad.is_empty() {
            return Ok((store, None));
        }
        let records = self.records.reader();
        if let Err(error) = records.verify(&self.dir.file(DataFile::Records)) {
            let message = format!("records.redb was damaged: {}", error.why());
            return Err(StoreError::new(ErrorKind::DamagedInUse, message));
        }
        Ok((store, Some(records.examine(reads_blobs))))
    }

    /// Closes the files after the queued requests, and waits for the `threads` that [`Opened`] and [`Loader`]
    /// have returned. Then it verifies the databases, and writes each damaged or deleted one anew from
    /// `node`, which may have the only good copy. Returns whether it has replaced any. Blocks.
    ///
    /// `node` must be `None` if it has not received its keys. If the stop `is_clean`, which means that no
    /// failure has caused it, the store gets a last checkpoint.
    pub fn close(
        &self,
        threads: Vec<JoinHandle<()>>,
        node: Option<&mut Node>,
        is_clean: bool,
        report: impl Fn(Notice),
    ) -> bool {
        // `Saver::finish` has already stopped the threads, unless the node's task has panicked.
        self.stop_threads();
        // Otherwise a failed write of the members would be retried after the directory's lock is released.
        drop(lock(&self.members).take());
        self.past.close();
        for thread in threads {
            let _ = thread.join();
        }
        node.is_some_and(|node| repair::finish_databases(&self.dir, node, is_clean, &report))
    }

    fn stop_threads(&self) {
        self.state.close();
        self.records.close();
    }
}
