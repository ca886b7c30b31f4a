//! The driver's side of the storage threads and of the members file: turns their results into inputs of the node,
//! and records their faults.

use crate::engine::gauges::Gauges;
use crate::engine::{Engine, ReplicaSummary};
use chinwag_base::relay::RelayAddress;
use chinwag_base::{DiskError, DiskErrorKind, Moment};
use chinwag_dht::{BlobDisk, Input as Dht};
use chinwag_gossip::Input as Gossip;
use chinwag_node::{Input, Node};
use chinwag_os::lock;
use chinwag_os::task::spawn_blocking;
use chinwag_store::{
    Compacted, Credentials, DataDir, RecordStorageEvent, Request, Saver, Snapshot, Storage, StorageEvent,
};
use futures::future::OptionFuture;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::sync::{oneshot, watch};

type ReplySender<T> = oneshot::Sender<Result<T, DiskError>>;

pub(in crate::engine) struct Disks {
    storage: Storage,
    saver: Saver,
    state_results: UnboundedReceiver<StorageEvent>,
    record_results: UnboundedReceiver<RecordStorageEvent>,
    /// `None` outside an overlay.
    member_results: Option<UnboundedReceiver<Result<u64, DiskError>>>,
    snapshots: VecDeque<ReplySender<(Snapshot, ReplicaSummary)>>,
    /// Compactions that wait for a checkpoint.
    compactions: Vec<ReplySender<Compacted>>,
    gauges: Arc<Mutex<Gauges>>,
}

/// A result of one of the storage threads.
pub(super) enum DiskEvent {
    State(StorageEvent),
    Records(RecordStorageEvent),
    /// The serial number of the durable list of members.
    Members(Result<u64, DiskError>),
}

impl Disks {
    pub(in crate::engine) fn new(
        storage: Storage,
        saver: Saver,
        state_results: UnboundedReceiver<StorageEvent>,
        record_results: UnboundedReceiver<RecordStorageEvent>,
        member_results: Option<UnboundedReceiver<Result<u64, DiskError>>>,
        gauges: Arc<Mutex<Gauges>>,
    ) -> Self {
        Disks {
            storage,
            saver,
            state_results,
            record_results,
            member_results,
            snapshots: VecDeque::new(),
            compactions: Vec::new(),
            gauges,
        }
    }

    pub(super) fn submit(&self, request: Request) {
        self.storage.submit(request);
    }

    /// Without an overlay there is no such file, and the node must not wait for one.
    pub(super) fn has_members_file(&self) -> bool {
        self.member_results.is_some()
    }

    /// Waits for the next result; `None` if the threads of a store have ended.
    pub(super) async fn next(&mut self) -> Option<DiskEvent> {
        let members = self.member_results.as_mut().map(UnboundedReceiver::recv);
        tokio::select! {
            biased;
            result = self.state_results.recv() => result.map(DiskEvent::State),
            result = self.record_results.recv() => result.map(DiskEvent::Records),
            Some(result) = OptionFuture::from(members) => result.map(DiskEvent::Members),
        }
    }

    pub(super) fn try_next(&mut self) -> Option<DiskEvent> {
        let state = self.state_results.try_recv().map(DiskEvent::State);
        let stores = state.or_else(|_| self.record_results.try_recv().map(DiskEvent::Records)).ok();
        stores.or_else(|| self.member_results.as_mut()?.try_recv().map(DiskEvent::Members).ok())
    }

    /// Converts a result of a storage thread to an input of the node, if the node needs to know it.
    ///
    /// # Errors
    /// If the outcome of a write is unknown. The node must stop then.
    pub(super) fn on_event(
        &mut self,
        now: Moment,
        event: DiskEvent,
        node: &Node,
    ) -> Result<Option<Input>, String> {
        match event {
            DiskEvent::State(result) => Ok(self.on_state_result(now, result, node)?.map(Input::from)),
            DiskEvent::Records(result) => Ok(Some(self.on_record_result(now, result)?.into())),
            DiskEvent::Members(result) => {
                lock(&self.gauges).members_fault = result.as_ref().err().cloned();
                Ok(result.ok().map(|serial| chinwag_membership::Input::Stored { serial }.into()))
            }
        }
    }

    fn on_state_result(
        &mut self,
        now: Moment,
        result: StorageEvent,
        node: &Node,
    ) -> Result<Option<Gossip>, String> {
        Ok(match result {
            StorageEvent::Written(batch) => Some(Gossip::Written { batch }),
            StorageEvent::Persisted(batch) => {
                lock(&self.gauges).storage_fault = None;
                Some(Gossip::Persisted { batch })
            }
            StorageEvent::Failed(batch, why) => {
                lock(&self.gauges).on_storage_fault(why.clone(), now);
                Some(Gossip::PersistFailed { batch, why })
            }
            // Only the state transfer fails; the store still accepts writes.
            StorageEvent::NotSaved(batch, why) => {
                lock(&self.gauges).transfer_fault = Some((now, why.clone()));
                Some(Gossip::PersistFailed { batch, why })
            }
            StorageEvent::UndoFailed(batch) => Some(Gossip::UndoFailed { batch }),
            StorageEvent::Checkpointed => Some(Gossip::Checkpointed),
            StorageEvent::CheckpointFailed(why) => {
                for client in self.compactions.drain(..) {
                    let _ = client.send(Err(why.clone()));
                }
                Some(Gossip::CheckpointFailed { why })
            }
            StorageEvent::Snapshot(snapshot) => {
                if let Some(client) = self.snapshots.pop_front() {
                    let _ = client.send(snapshot.map(|snapshot| (snapshot, replica_summary(node))));
                }
                None
            }
            // A successful disk probe doesn't clear a fault, because the probe's row is smaller than the
            // write that failed.
            StorageEvent::Probed(Ok(())) => None,
            StorageEvent::Probed(Err(why)) => {
                lock(&self.gauges).on_storage_fault(why, now);
                None
            }
            StorageEvent::Fatal(why) => {
                return Err(format!("the state of the disk is unknown after a failed write: {why}"));
            }
        })
    }

    fn on_record_result(&mut self, now: Moment, result: RecordStorageEvent) -> Result<Dht, String> {
        match result {
            RecordStorageEvent::Persisted(batch) => {
                lock(&self.gauges).records_fault = None;
                Ok(Dht::Persisted { batch })
            }
            RecordStorageEvent::Failed(batch, why) => {
                lock(&self.gauges).on_records_fault(why.clone(), now);
                Ok(Dht::PersistFailed { batch, why })
            }
            RecordStorageEvent::Measured(load, len) => Ok(Dht::Measured { load, len }),
            RecordStorageEvent::Loaded(load, blob) => Ok(Dht::Loaded { load, blob }),
            RecordStorageEvent::MarkedAsDamaged(ids) => Ok(Dht::Scrub(ids)),
            RecordStorageEvent::Space(usable_bytes) => Ok(Dht::DiskSpace { usable_bytes }),
            RecordStorageEvent::BlobDisk(fault) => {
                let disk = match fault.as_ref().map(DiskError::kind) {
                    None => BlobDisk::Working,
                    Some(DiskErrorKind::Full) => BlobDisk::Full,
                    Some(DiskErrorKind::Absent) => BlobDisk::Absent,
                    Some(_) => BlobDisk::Failing,
                };

                let mut gauges = lock(&self.gauges);
                gauges.blobs_fault = fault;
                // That explains a batch that has just failed.
                gauges.records_fault = None;
                Ok(Dht::BlobDisk(disk))
            }
            RecordStorageEvent::Fatal(why) => {
                Err(format!("the state of the records' disk is unknown after a failed write: {why}"))
            }
        }
    }

    /// Starts tracking the members' acknowledged vector clocks. Call it once the node has received its
    /// replicated state.
    pub(super) fn on_recovered(&mut self, now: Moment, node: &Node) {
        self.saver.on_recovered(now, node);
    }

    pub(super) fn request_snapshot(&mut self, client: ReplySender<(Snapshot, ReplicaSummary)>) {
        self.snapshots.push_back(client);
        self.storage.submit(Request::Snapshot);
    }

    /// Queues a compaction, which starts when the node's checkpoint is complete.
    pub(super) fn request_compaction(&mut self, client: ReplySender<Compacted>) {
        self.compactions.push(client);
    }

    /// Starts the queued compactions if the checkpoint is complete.
    pub(super) fn start_compactions(&mut self, node: &Node) {
        if !self.compactions.is_empty() && node.gossip().is_checkpoint_done() {
            let cut = node.gossip().replica().log_floor();
            for reply in self.compactions.drain(..) {
                self.storage.submit(Request::Compact { cut, reply });
            }
        }
    }

    /// Stores the members' acknowledged vector clocks and the store's side files, if they are due.
    pub(super) fn store_if_due(&mut self, now: Moment, node: &Node) {
        self.saver.save_if_due(now, node);
    }

    /// Stores the acknowledged vector clocks and the store's side files a last time,
    /// and closes both stores. Returns the node, if it has received its replicated state.
    pub(super) async fn close(self, node: Node) -> Option<Node> {
        self.saver.finish(node).await
    }
}

/// Writes each new list of relay servers to its file. After a failure, the next start finds the file outdated.
pub(super) fn start_relays_writer(engine: &Engine, dir: &DataDir) -> watch::Sender<Vec<RelayAddress>> {
    let (sender, mut lists) = watch::channel(Vec::new());
    let Some(overlay) = engine.credentials().map(Credentials::overlay) else { return sender };
    let dir = Arc::new(DataDir::unlocked(dir.path()));
    engine.tasks.spawn("relays-file", async move {
        while lists.changed().await.is_ok() {
            let relays = lists.borrow_and_update().clone();
            let dir = dir.clone();
            if let Ok(Err(error)) = spawn_blocking(move || dir.save_relays(overlay, &relays)).await {
                tracing::debug!(target: "chinwag::store", %error, "cannot save the list of relays");
            }
        }
    });
    sender
}

fn replica_summary(node: &Node) -> ReplicaSummary {
    let replica = node.gossip().replica();
    let clock = replica.clock_digest();
    let state = replica.digest();
    ReplicaSummary { position: replica.position(), clock, state, keys: replica.len() }
}
