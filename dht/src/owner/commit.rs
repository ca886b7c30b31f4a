//! Writes records to the disk in batches, and remembers which puts wait for each batch.
//!
//! A record is first *staged* in the [`Store`], where readers don't see it. Only one batch is written at a
//! time. For example, the first of ten puts is written alone, and the nine that arrive meanwhile form the
//! second batch, and share its fsync. When a batch is durable, its records become visible, and each of its
//! puts is returned as a [`Completion`], which the caller acknowledges.

use super::store::{DigestChange, Store};
use super::window::DiskWindow;
use crate::cell::Cell;
use crate::context::{AttemptId, Context};
use crate::distance::Id;
use crate::event::Event;
use crate::io::{BatchId, Change, Output, RequestId};
use crate::message::{Refusal, RpcId, Text};
use crate::record::RecordKey;
use chinwag_base::limits::{COMMIT_ENTRIES_MAX, STAGED_RECORD_BYTES_MAX, STAGED_RECORDS_MAX};
use chinwag_base::{Moment, NodeId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The sender of a put, which receives the acknowledgement.
#[derive(Debug, Clone, Copy)]
pub(crate) enum PutSource {
    Peer {
        from: NodeId,
        rpc: RpcId,
        forwarded: bool,
    },
    /// An operation that this node coordinates.
    Local(AttemptId),
    BlobRepair,
    /// The read repair of this node's copy, which expects no acknowledgement.
    ReadRepair,
    /// [`Input::Adopt`](crate::Input::Adopt).
    Adoption(RequestId),
}

impl PutSource {
    /// Whether another owner has already acknowledged the record.
    pub(super) fn is_forwarded(self) -> bool {
        match self {
            PutSource::Peer { forwarded, .. } => forwarded,
            PutSource::Local(_) => false,
            PutSource::BlobRepair | PutSource::ReadRepair | PutSource::Adoption(_) => true,
        }
    }
}

/// A put that is durable or refused, and not yet acknowledged.
pub(crate) struct Completion {
    pub(super) source: PutSource,
    /// The put's change of a cell; `None` for a blob.
    pub(super) delta: Option<Cell>,
    /// On success, the id of the durable record.
    pub(super) result: Result<Id, Refusal>,
}

/// A put that waits for the disk.
#[derive(Debug)]
struct Waiter {
    source: PutSource,
    delta: Option<Cell>,
    bytes: usize,
}

type Waiters = BTreeMap<Id, Vec<Waiter>>;

/// The queue of staged records, and the batch being written.
#[derive(Debug, Default)]
pub(super) struct Commits {
    order: VecDeque<Id>,
    queued: BTreeSet<Id>,
    waiters: Waiters,
    /// Number and size of all waiting puts, including those being written; several may be for one record.
    puts: usize,
    bytes: usize,
    in_flight: Option<Batch>,
    last_batch: u64,
    window: DiskWindow,
}

#[derive(Debug)]
struct Batch {
    id: BatchId,
    changes: BTreeMap<Id, Change>,
    waiters: Waiters,
    bytes: usize,
    began: Moment,
}

impl Commits {
    pub(super) fn is_full(&self) -> bool {
        self.puts >= STAGED_RECORDS_MAX || self.bytes >= STAGED_RECORD_BYTES_MAX
    }

    /// Whether the disk is busy, and its window has room for more records to wait behind that batch.
    pub(super) fn invites_more(&self) -> bool {
        self.in_flight.is_some() && self.bytes < self.window.bytes() && self.puts < STAGED_RECORDS_MAX / 2
    }

    /// Adds a staged record to the next batches.
    pub(super) fn enqueue(&mut self, id: Id) {
        if self.queued.insert(id) {
            self.order.push_back(id);
        }
    }

    /// Makes a put wait for the batch that contains the staged record `id`.
    pub(super) fn add_waiter(
        &mut self,
        store: &Store,
        id: Id,
        source: PutSource,
        delta: Option<Cell>,
        bytes: usize,
    ) {
        self.puts += 1;
        self.bytes += bytes;
        let staged = store.staged(&id);
        let waiters = match &mut self.in_flight {
            // The put adds nothing to the batch being written, so it only waits for that batch.
            Some(batch) if staged.is_some() && batch.changes.get(&id) == staged => &mut batch.waiters,
            _ => {
                self.enqueue(id);
                &mut self.waiters
            }
        };
        waiters.entry(id).or_default().push(Waiter { source, delta, bytes });
    }

    /// Unless a batch is being written, writes the staged records, up to the size limit of a batch.
    pub(super) fn write_batch(&mut self, cx: &mut Context, store: &Store) {
        if self.in_flight.is_some() {
            return;
        }

        let mut changes = BTreeMap::new();
        let mut bytes = 0;
        while changes.len() < COMMIT_ENTRIES_MAX && bytes < self.window.batch_bytes() {
            let Some(id) = self.order.pop_front() else { break };
            self.queued.remove(&id);
            let Some(change) = store.staged(&id) else { continue };
            if let Change::Write { entry, blob } = change {
                bytes += entry.memory_bytes() + blob.as_ref().map_or(0, |blob| blob.len());
            }
            changes.insert(id, change.clone());
        }
        if changes.is_empty() {
            return;
        }

        let mut waiters = BTreeMap::new();
        for id in changes.keys() {
            if let Some(puts) = self.waiters.remove(id) {
                waiters.insert(*id, puts);
            }
        }

        self.last_batch += 1;
        let batch = BatchId(self.last_batch);
        cx.output(Output::Persist { batch, changes: changes.clone().into_iter().collect() });
        self.in_flight = Some(Batch { id: batch, changes, waiters, bytes, began: cx.now() });
    }

    pub(super) fn on_persisted(
        &mut self,
        cx: &mut Context,
        store: &mut Store,
        batch: BatchId,
    ) -> (Vec<DigestChange>, Vec<Completion>) {
        let Some(batch) = self.finish(batch) else { return (Vec::new(), Vec::new()) };
        self.window.on_batch_written(batch.bytes, cx.now().since(batch.began));
        store.set_last_commit_failed(false);
        for (id, puts) in &batch.waiters {
            report(cx, store, &batch.changes[id], puts);
        }
        let mut changes = Vec::with_capacity(batch.changes.len());
        for (id, change) in &batch.changes {
            changes.push(store.track_digest(*id, |store| store.apply(*id, change)));
        }
        (changes, complete(batch.waiters, Ok))
    }

    pub(super) fn on_persist_failed(
        &mut self,
        store: &mut Store,
        batch: BatchId,
        why: &str,
    ) -> Vec<Completion> {
        let Some(batch) = self.finish(batch) else { return Vec::new() };
        store.set_last_commit_failed(true);
        for (id, change) in &batch.changes {
            // If a later change was staged on top of the failed one,
            // it includes the failed one and stays for the next batch.
            if store.staged(id) == Some(change) {
                store.unstage(id);
            }
        }
        complete(batch.waiters, |_| Err(Refusal::Disk(Text::new(why))))
    }

    /// Removes the batch in flight, and releases the capacity of its puts.
    fn finish(&mut self, id: BatchId) -> Option<Batch> {
        let batch = self.in_flight.take_if(|batch| batch.id == id)?;
        for waiter in batch.waiters.values().flatten() {
            self.puts -= 1;
            self.bytes -= waiter.bytes;
        }
        Some(batch)
    }
}

/// Emits the events for a durable `change` that `store` doesn't show yet.
/// The first of the `puts` has caused it.
fn report(cx: &mut Context, store: &Store, change: &Change, puts: &[Waiter]) {
    let Change::Write { entry, .. } = change else { return };
    let Some(put) = puts.first() else { return };
    let from = match put.source {
        PutSource::Peer { from, .. } => Some(from),
        PutSource::ReadRepair => Some(entry.publisher),
        PutSource::Local(_) | PutSource::BlobRepair | PutSource::Adoption(_) => None,
    };
    if let RecordKey::Cell(key) = &entry.key {
        // After a cut, any owner may pass a value on, but a reader of the log looks for its writer.
        let old = store.get(&entry.key.id(), cx.wall()).and_then(|old| old.cell());
        let writer = entry.cell().and_then(|cell| cell.latest_writer_since(old));
        let from = from.map(|sender| writer.unwrap_or(sender));
        cx.event(Event::Stored { key: key.clone(), is_deleted: entry.is_tombstone(), from });
    } else if from.is_some() {
        let old = store.get(&entry.key.id(), cx.wall());
        for pin in entry.pins.iter() {
            let had_pin = old.is_some_and(|old| old.pins.contains(pin));
            if !had_pin {
                cx.event(Event::ChunkReceived { pin, bytes: entry.blob_bytes() });
            }
        }
    }
}

fn complete(waiters: Waiters, result: impl Fn(Id) -> Result<Id, Refusal>) -> Vec<Completion> {
    let mut completions = Vec::new();
    for (id, puts) in waiters {
        for Waiter { source, delta, .. } in puts {
            completions.push(Completion { source, delta, result: result(id) });
        }
    }
    completions
}
