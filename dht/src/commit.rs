//! Group commit of an owner's records: staged, made durable, then visible and acknowledged.
//!
//! One batch is written at a time; records that arrive meanwhile form the next one, so many puts share an fsync.

use crate::Dht;
use crate::cell::Cell;
use crate::distance::Id;
use crate::event::Event;
use crate::io::{BatchId, Output};
use crate::message::{Message, PutResult, Refusal, RpcId, Text};
use crate::operation::Answer;
use crate::record::{Record, ValidRecord};
use crate::store::Change;
use chinwag_base::NodeId;
use chinwag_base::limits::{
    COMMIT_BYTES_MAX, COMMIT_ENTRIES_MAX, STAGED_RECORD_BYTES_MAX, STAGED_RECORDS_MAX,
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The receiver of the acknowledgement, once a record is durable.
#[derive(Debug, Clone)]
pub(crate) enum Waiter {
    /// The peer that put it.
    Peer { to: NodeId, rpc: RpcId, change: Option<Cell>, forwarded: bool },
    /// An operation of this node, which is an owner itself.
    Own { operation: u64, asked: usize, change: Option<Cell> },
    /// The repair of a damaged blob.
    Repair,
    /// None: it came from the Kademlia interface.
    Door,
    /// None: it is the join of the values that a read found.
    ReadRepair,
}

impl Waiter {
    /// Whether the record was already acknowledged by another owner.
    fn passes_on(&self) -> bool {
        match self {
            Waiter::Peer { forwarded, .. } => *forwarded,
            Waiter::Own { .. } | Waiter::Door => false,
            Waiter::Repair | Waiter::ReadRepair => true,
        }
    }
}

/// Unanswered puts by record, each with its size.
type Waiters = BTreeMap<Id, Vec<(Waiter, usize)>>;

/// Records waiting for the disk.
#[derive(Debug, Default)]
pub(crate) struct Commits {
    order: VecDeque<Id>,
    queued: BTreeSet<Id>,
    waiters: Waiters,
    /// Number and size of all waiting puts, including those being written; several may be for one record.
    puts: usize,
    bytes: usize,
    at_disk: Option<AtDisk>,
    next_batch: u64,
}

#[derive(Debug)]
struct AtDisk {
    batch: BatchId,
    changes: BTreeMap<Id, Change>,
    waiters: Waiters,
}

impl Commits {
    /// Adds a staged record to the next batches.
    pub(crate) fn queue(&mut self, id: Id) {
        if self.queued.insert(id) {
            self.order.push_back(id);
        }
    }

    /// Removes the batch that was written.
    fn done(&mut self, batch: BatchId) -> Option<AtDisk> {
        let at_disk = self.at_disk.take_if(|at_disk| at_disk.batch == batch)?;
        for (_, bytes) in at_disk.waiters.values().flatten() {
            self.puts -= 1;
            self.bytes -= bytes;
        }
        Some(at_disk)
    }

    fn is_full(&self) -> bool {
        self.puts >= STAGED_RECORDS_MAX || self.bytes >= STAGED_RECORD_BYTES_MAX
    }
}

impl Dht {
    /// Stages a record for the next batch; `waiter` receives the result.
    pub(crate) fn stage(&mut self, record: ValidRecord, waiter: Waiter) {
        // A repair restores a copy that this node must still hand over.
        if self.is_leaving && !matches!(waiter, Waiter::Repair) {
            return self.tell(waiter, None, Err(Refusal::Leaving));
        }
        if self.commits.is_full() {
            return self.tell(waiter, None, Err(Refusal::Busy));
        }
        let key = record.key.clone();
        let id = key.id();
        // The waiter keeps a copy of the change besides the store's.
        let bytes = 2 * record.content.len();
        let forwarded = waiter.passes_on();
        match self.store.stage(record, forwarded, self.wall()) {
            Err(why) => {
                if let Waiter::Door = waiter {
                    self.event(Event::Refused { from: None, key, why: why.to_string() });
                }
                self.tell(waiter, None, Err(Refusal::Record(Text::new(why.to_string()))));
            }
            Ok(None) => self.tell(waiter, Some(id), Ok(())),
            Ok(Some(id)) => {
                self.commits.puts += 1;
                self.commits.bytes += bytes;
                let staged = self.store.staged(&id);
                let waiters = match &mut self.commits.at_disk {
                    // Nothing new compared to the batch being written.
                    Some(at_disk) if staged.is_some() && at_disk.changes.get(&id) == staged => {
                        &mut at_disk.waiters
                    }
                    _ => {
                        self.commits.queue(id);
                        &mut self.commits.waiters
                    }
                };
                waiters.entry(id).or_default().push((waiter, bytes));
            }
        }
    }

    /// Stages the removal of a record. Returns whether it will be removed.
    pub(crate) fn stage_drop(&mut self, id: Id) -> bool {
        let drops = self.store.stage_drop(id);
        if drops {
            self.commits.queue(id);
        }
        drops
    }

    /// Stages the remainder of an expired record. Returns whether that is in progress.
    pub(crate) fn stage_end(&mut self, id: Id) -> bool {
        let ends = self.store.stage_end(id);
        if ends {
            self.commits.queue(id);
        }
        ends
    }

    /// If the disk is free, writes the staged records, up to the size limit of a batch.
    pub(crate) fn commit(&mut self) {
        if self.commits.at_disk.is_some() {
            return;
        }
        let mut changes = BTreeMap::new();
        let mut bytes = 0;
        while changes.len() < COMMIT_ENTRIES_MAX && bytes < COMMIT_BYTES_MAX {
            let Some(id) = self.commits.order.pop_front() else { break };
            self.commits.queued.remove(&id);
            let Some(change) = self.store.staged(&id) else { continue };
            if let Change::Write { entry, .. } = change {
                bytes += entry.memory_bytes() + entry.blob_bytes();
            }
            changes.insert(id, change.clone());
        }
        if changes.is_empty() {
            return;
        }
        let waiters = changes.keys().filter_map(|id| Some((*id, self.commits.waiters.remove(id)?))).collect();
        self.commits.next_batch += 1;
        let batch = BatchId(self.commits.next_batch);
        let persist = changes.iter().map(|(id, change)| (*id, change.clone())).collect();
        self.commits.at_disk = Some(AtDisk { batch, changes, waiters });
        self.output(Output::Persist { batch, changes: persist });
    }

    pub(crate) fn on_persisted(&mut self, batch: BatchId) {
        let Some(at_disk) = self.commits.done(batch) else { return };
        for (id, change) in &at_disk.changes {
            let before = self.store.digest(id);
            self.store.apply(*id, change);
            self.row_changed(*id, before);
        }
        for (id, waiters) in at_disk.waiters {
            waiters.into_iter().for_each(|(waiter, _)| self.tell(waiter, Some(id), Ok(())));
        }
    }

    pub(crate) fn on_persist_failed(&mut self, batch: BatchId, why: &str) {
        let Some(at_disk) = self.commits.done(batch) else { return };
        for (id, change) in &at_disk.changes {
            // Changes staged on top of it are written with the next batch, and include this one.
            if self.store.staged(id) == Some(change) {
                self.store.unstage(id);
            }
        }
        for (waiter, _) in at_disk.waiters.into_values().flatten() {
            self.tell(waiter, None, Err(Refusal::Disk(Text::new(why))));
        }
    }

    /// Sends the result to the waiter. On success, `id` is the durable row.
    fn tell(&mut self, waiter: Waiter, id: Option<Id>, result: Result<(), Refusal>) {
        match waiter {
            Waiter::Peer { to, rpc, change, .. } => {
                let verdict = self.verdict(id, change.as_ref(), result);
                self.send(to, Message::PutReply { rpc, result: verdict });
            }
            Waiter::Own { operation, asked, change } => {
                let verdict = self.verdict(id, change.as_ref(), result);
                self.answered(operation, asked, Answer::Stored(verdict));
            }
            Waiter::Repair => {
                if let (Ok(()), Some(entry)) = (result, id.and_then(|id| self.store.get(&id, self.wall()))) {
                    let key = entry.key.clone();
                    self.event(Event::Repaired { key });
                }
            }
            Waiter::Door | Waiter::ReadRepair => {}
        }
    }

    /// Whether the cell contains more than its change had seen.
    fn verdict(&self, id: Option<Id>, change: Option<&Cell>, result: Result<(), Refusal>) -> PutResult {
        if let Err(why) = result {
            return PutResult::Refused(why);
        }
        let entry = id.and_then(|id| self.store.get(&id, self.wall()));
        match (entry, change) {
            // An added set element replaces nothing, so the rest of the set needn't be sent.
            (_, Some(change)) if change.adds_elements() => PutResult::Durable,
            (Some(entry), Some(change)) if entry.cell().is_some_and(|cell| cell.has_unseen_by(change)) => {
                entry.to_record(None).map_or(PutResult::Durable, PutResult::Merged)
            }
            _ => PutResult::Durable,
        }
    }

    pub(crate) fn on_put(&mut self, from: NodeId, rpc: RpcId, record: Record, forwarded: bool) {
        let key = record.key.clone();
        // A reader owns no records, so it hands over no blobs either.
        let is_refused = record.content.cell().is_none() && self.is_reader(&from);
        let permitted = if is_refused { None } else { self.permitted(record, &from) };
        let refused = match permitted.map(|record| record.validate(self.wall())) {
            None => Refusal::Reader,
            Some(Ok(record)) if record.publisher != from && !forwarded => Refusal::Publisher,
            Some(Ok(record)) => {
                let change = record.content.cell().cloned();
                return self.stage(record, Waiter::Peer { to: from, rpc, change, forwarded });
            }
            Some(Err(why)) => Refusal::Record(Text::new(why.to_string())),
        };
        self.event(Event::Refused { from: Some(from), key, why: refused.to_string() });
        self.send(from, Message::PutReply { rpc, result: PutResult::Refused(refused) });
    }
}
