//! The replica: all keys, the clock, the log, and staged entries.
//!
//! An [`Entry`] is one write, and its [`Dot`] is its id. The [`Clock`] is the set of the applied dots, a
//! *cell* is the content of one key, and the log keeps recent entries for peers that lack them. For example,
//! a client's `set` passes [`Replica::stage_local`] and [`Replica::sign`], is written to disk by the caller,
//! and becomes visible with [`Replica::commit`].
//!
//! Writes take two steps. *Staging* gives an entry its dot and checks it against everything staged before;
//! readers don't see it. When the caller knows that the entries are durable, *commit* makes them visible and
//! extends the clock. Reads, digests and the clock refer to committed state only.
//!
//! If the caller knows that the entries did *not* become durable, *abort* drops them, and our next write
//! reuses their dots, which no peer has seen. A commit that may have reached the disk must not be aborted:
//! the process has to end, and the next one is a new replica.
//!
//! All methods of a replica are in this module. Its components (cells, log, staging) receive what they need
//! as arguments. This file has the two steps of a write, and the submodules have the other topics:
//!
//! | file | methods |
//! |---|---|
//! | `admission.rs` | which received entries and transfers are accepted |
//! | `reads.rs`, `conflict.rs` | the content of keys, lists of keys, and conflicts |
//! | `deleted.rs` | the values that deletes remove, for their undo |
//! | `views.rs` | reads of many keys at one moment |
//! | `leases.rs` | time and liveness, and the values that expire |
//! | `log.rs` | the recent bundles that peers may request |
//! | `send.rs`, `receive.rs` | the two ends of a state transfer |
//! | `recovery.rs` | checkpoints, and the start from a disk |
//! | `incomplete.rs`, `audit.rs` | how far the replica can be trusted |

mod admission;
mod audit;
mod conflict;
mod deleted;
mod incomplete;
mod leases;
mod log;
mod reads;
mod receive;
mod recovery;
mod send;
mod views;

pub use conflict::Conflict;
pub use deleted::Deleted;

use crate::op::Plan;
use crate::preview::Preview;
use crate::staging::Staging;
use crate::store::CellStore;
use crate::transfer::Session;
use crate::{
    Bundle, Change, ChangeKind, Clock, Dot, Effect, Entry, Hlc, HlcClock, Integrity, Kind, Op, OpError,
    Outcome, Refusal, Signer, WriteKind,
};
use chinwag_base::limits::{
    BATCH_OPS_MAX, ENTRY_BYTES_MAX, STAGED_BYTES_MAX, STAGED_ENTRIES_MAX, STATE_BYTES_MAX,
};
use chinwag_base::{Digest, Key, ReplicaId, WallTime};
use log::Log;
use std::sync::{Arc, OnceLock};

/// All keys, as seen by one generation of one node.
///
/// - Start-up: [`recover_checkpoint`](Replica::recover_checkpoint),
///   then [`replay`](Replica::replay) each row of the log.
/// - Writing: [`stage_local`](Replica::stage_local) and [`stage_remote`](Replica::stage_remote); persist the
///   bundles that [`sign`](Replica::sign) returns; then [`commit`](Replica::commit) or
///   [`abort`](Replica::abort).
/// - Everything else reads committed state.
#[derive(Debug)]
pub struct Replica {
    me: ReplicaId,
    hlc: HlcClock,
    /// The counter of this replica's next write.
    next: u64,
    clock: Clock,
    /// The digest of `clock`, computed on first use and then updated incrementally.
    /// Not computed during recovery.
    clock_digest: OnceLock<Digest>,
    /// Number of generations in the clock.
    generations: usize,
    cells: CellStore,
    staging: Staging,
    log: Log,
    /// The running state transfer.
    session: Option<Session>,
    /// The position of the recovered checkpoint.
    recovered: u64,
    integrity: Integrity,
    /// Memory limit for local writes; received entries and local removals are accepted up to twice the limit.
    /// Beyond that nothing is accepted, and this replica falls behind until values are deleted.
    bytes_max: usize,
}

/// The result of staging a received bundle.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Staged {
    /// The bundle's new entries are staged.
    New,
    /// All of the bundle's entries are already applied or staged. Nothing changed.
    Duplicate,
    /// A running state transfer will deliver the effect of some of the bundle's new entries. Nothing changed.
    InTransfer,
    /// The bundle was refused. Nothing changed.
    Refused(Refusal),
}

impl Replica {
    /// An empty replica. `me` must not have written before, except for entries that will be recovered.
    pub fn new(me: ReplicaId) -> Self {
        let mut cells = CellStore::default();
        cells.lease_index_mut().set_present(me.node, Some(me.generation));
        Replica {
            me,
            hlc: HlcClock::new(),
            next: 1,
            clock: Clock::new(),
            clock_digest: OnceLock::new(),
            generations: 0,
            cells,
            staging: Staging::default(),
            log: Log::default(),
            session: None,
            recovered: 0,
            integrity: Integrity::default(),
            bytes_max: STATE_BYTES_MAX,
        }
    }

    /// The id under which this replica writes.
    pub fn me(&self) -> ReplicaId {
        self.me
    }

    /// Applies a durable bundle at start-up, in any order. Duplicates are ignored, and so is a
    /// bundle with an invalid entry ([`Entry::check`]).
    /// Returns whether anything was applied.
    pub fn recover(&mut self, bundle: impl Into<Arc<Bundle>>) -> bool {
        let bundle = bundle.into();
        let new: Vec<Arc<Entry>> = self.missing(&bundle).cloned().collect();
        if new.is_empty() || new.iter().any(|entry| entry.check().is_err()) {
            return false;
        }
        // During recovery, computing the clock's digest once at the end is cheaper than updating it per
        // entry.
        self.clock_digest = OnceLock::new();
        for entry in new {
            self.hlc.recover(entry.hlc);
            self.apply(&entry);
        }
        self.log.push(bundle);
        self.cells.settle();
        true
    }

    /// Stages operations as one batch of consecutive dots, and returns the dots and each operation's outcome.
    /// There is one dot per operation, and one more for each further cell that it changes (the fields of a
    /// deleted map, and cells above or beneath with values whose lease is over). Each operation sees the ones
    /// before it and everything staged. An operation without effect, such as removing a missing element,
    /// is an error.
    ///
    /// # Errors
    /// The error of the first invalid operation. Then none of them is staged, and nothing has changed.
    pub fn stage_local(&mut self, ops: &[Op], wall: WallTime) -> Result<(Vec<Dot>, Vec<Outcome>), OpError> {
        if ops.len() > BATCH_OPS_MAX {
            return Err(OpError::BatchTooLong { len: ops.len() });
        }
        if self.staging.entries().len() + ops.len() > STAGED_ENTRIES_MAX {
            return Err(OpError::Busy);
        }
        let staged_before = self.staging.entries().len();
        let bytes_before = self.staging.bytes();
        let next_before = self.next;
        let mut dots = Vec::with_capacity(ops.len());
        let mut outcomes = Vec::with_capacity(ops.len());
        for (index, op) in ops.iter().enumerate() {
            match self.stage_op(op, bytes_before, wall, &mut dots) {
                Ok(outcome) => outcomes.push(outcome),
                Err(error) => {
                    self.staging.truncate(staged_before);
                    self.next = next_before;
                    return Err(error.in_batch(index, ops.len()));
                }
            }
        }
        Ok((dots, outcomes))
    }

    fn stage_op(
        &mut self,
        op: &Op,
        bytes_before: usize,
        wall: WallTime,
        dots: &mut Vec<Dot>,
    ) -> Result<Outcome, OpError> {
        let dot = Dot::new(self.me, self.next);
        let now = self.hlc.now(wall);
        let (plans, outcome) = self.preview().plan(op, dot, now)?;
        let len = dots.len() + plans.len();
        if len > BATCH_OPS_MAX {
            return Err(OpError::BatchTooLong { len });
        }
        if self.staging.entries().len() + plans.len() > STAGED_ENTRIES_MAX {
            return Err(OpError::Busy);
        }
        for (key, plan) in plans {
            dots.push(self.stage_plan(key, plan, bytes_before, wall)?);
        }
        Ok(outcome)
    }

    /// The state as readers will see it once all staged entries are committed.
    pub(crate) fn preview(&mut self) -> Preview<'_> {
        Preview::new(&self.cells, &mut self.staging)
    }

    /// Stages one planned write, and returns its dot. `bytes_before` is the size of what was staged before
    /// the write's batch.
    fn stage_plan(
        &mut self,
        key: Key,
        (effect, removed): Plan,
        bytes_before: usize,
        wall: WallTime,
    ) -> Result<Dot, OpError> {
        let dot = Dot::new(self.me, self.next);
        let mut entry = Entry { dot, hlc: Hlc::ZERO, key, effect, removed };
        self.check_room_for_own(&entry, bytes_before)?;

        entry.hlc = self.hlc.tick(wall);
        self.next += 1;
        self.staging.push_own(Arc::new(entry));
        Ok(dot)
    }

    /// Checks an entry of this replica against the limits on an entry, on a commit and on the state.
    fn check_room_for_own(&self, entry: &Entry, bytes_before: usize) -> Result<(), OpError> {
        let weight = entry.weight();
        if weight > ENTRY_BYTES_MAX {
            return Err(OpError::EntryTooLarge { key: entry.key.clone(), bytes: weight });
        }
        if self.staging.bytes() + weight > STAGED_BYTES_MAX {
            // A batch that exceeds the limit alone will never fit. Any other may fit after the next commit.
            return Err(if bytes_before == 0 { OpError::BatchTooLarge } else { OpError::Busy });
        }

        let bytes = self.cells.bytes() + self.staging.bytes() + weight;
        // A full replica must still accept deletes, because only they can make room.
        let max = if entry.only_removes() { self.bytes_max.saturating_mul(2) } else { self.bytes_max };
        if bytes > max {
            return Err(OpError::StateFull { bytes: self.cells.bytes(), max: self.bytes_max });
        }
        Ok(())
    }

    /// Stages the deletion of a leased write whose ttl has elapsed or whose writer's generation has ended.
    /// Returns `None` if the write isn't deletable yet, is already removed, or has a staged removal.
    pub fn stage_expiry(&mut self, key: &Key, dot: Dot, wall: WallTime) -> Result<Option<Dot>, OpError> {
        let Some(over) = self.preview().deletable_leased_dots(key, dot) else { return Ok(None) };
        if self.staging.entries().len() >= STAGED_ENTRIES_MAX {
            return Err(OpError::Busy);
        }
        // This write belongs to no batch. With a `bytes_before` above 0, a lack of room is reported as
        // `Busy`.
        self.stage_plan(key.clone(), (Effect::Delete, over), 1, wall).map(Some)
    }

    /// Stages a received bundle: either all entries that this replica lacks, or none.
    /// Kinds are not checked: writes of different kinds become a conflict that readers see.
    ///
    /// Refused entries stay uncovered, so they will be offered again.
    pub fn stage_remote(&mut self, bundle: impl Into<Arc<Bundle>>, wall: WallTime) -> Staged {
        let bundle = bundle.into();
        if let Some(session) = &self.session
            && self.missing(&bundle).any(|entry| session.clock.covers(entry.dot))
        {
            return Staged::InTransfer;
        }

        let before = self.staging.entries().len();
        for entry in bundle.entries() {
            if self.is_known(entry.dot) {
                continue;
            }
            if let Err(refusal) = self.admit(entry) {
                self.staging.truncate(before);
                return Staged::Refused(refusal);
            }
            self.staging.push(entry.clone());
        }

        let new = &self.staging.entries()[before..];
        if new.is_empty() {
            return Staged::Duplicate;
        }

        for entry in new {
            self.hlc.observe(entry.hlc, wall);
        }
        self.staging.push_bundle(bundle);
        Staged::New
    }

    /// The entries of a bundle that are neither applied nor staged.
    fn missing<'a>(&'a self, bundle: &'a Bundle) -> impl Iterator<Item = &'a Arc<Entry>> {
        bundle.entries().iter().filter(|entry| !self.is_known(entry.dot))
    }

    /// Whether the entry with this dot is applied or staged.
    fn is_known(&self, dot: Dot) -> bool {
        self.clock.covers(dot) || self.staging.contains(dot)
    }

    /// Signs the staged entries of this replica.
    /// Returns everything staged, in bundles: one row of the log each.
    pub fn sign(&mut self, signer: &Signer) -> &[Arc<Bundle>] {
        self.staging.sign(signer);
        self.staging.bundles()
    }

    /// The staged entries, in order.
    pub fn staged(&self) -> &[Arc<Entry>] {
        self.staging.entries()
    }

    /// An upper bound of the staged entries' encoded size in bytes.
    pub fn staged_bytes(&self) -> usize {
        self.staging.bytes()
    }

    /// Number of dots that the staged entries remove.
    pub fn staged_removals(&self) -> usize {
        self.staging.removed()
    }

    /// Commits all staged entries, in order. Returns one change per entry.
    /// Own entries that weren't [signed](Replica::sign) are not sent to other members.
    pub fn commit(&mut self) -> Vec<Change> {
        let touched: Vec<ReplicaId> = self.staging.writers().collect();
        let (entries, bundles) = std::mem::take(&mut self.staging).into_parts();
        // The clock's digest is a sum with one term for each writer. So the terms of this commit's writers
        // are subtracted now, and added again once their entries are applied.
        let terms = |clock: &Clock| touched.iter().fold(Digest::EMPTY, |sum, &r| sum + clock.term(r));
        let before = self.clock_digest.get().map(|&digest| digest - terms(&self.clock));
        let mut changes = Vec::with_capacity(entries.len());
        for entry in entries {
            changes.push(self.apply(&entry));
        }
        for bundle in bundles {
            self.log.push(bundle);
        }
        self.cells.settle();
        if let Some(rest) = before {
            self.clock_digest = OnceLock::from(rest + terms(&self.clock));
        }
        changes
    }

    /// Drops all staged entries. Allowed only if they certainly didn't become durable,
    /// because our own dots are reused.
    pub fn abort(&mut self) {
        self.staging = Staging::default();
        self.next = self.clock.last(self.me).saturating_add(1);
    }

    /// Applies an entry to the cells and adds its dot to the clock; does nothing for a duplicate.
    /// The caller must log the entry's bundle and call `CellStore::settle`.
    fn apply(&mut self, entry: &Entry) -> Change {
        let mut change = Change {
            dot: Some(entry.dot),
            hlc: Some(entry.hlc),
            operation: Some(WriteKind::of(&entry.effect)),
            local: entry.dot.replica == self.me,
            ..Change::new(entry.key.clone(), ChangeKind::NoEffect)
        };

        let Some(is_first) = self.clock.cover(entry.dot) else { return change };
        self.generations += usize::from(is_first);
        if entry.dot.replica == self.me {
            self.next = self.next.max(entry.dot.counter.saturating_add(1));
        }

        // Entries may arrive in any order. One that removes this entry may have come first, and this one may
        // remove entries that are yet to come (`pending_removals.rs`).
        let is_removed = self.cells.take_pending_removals(entry.dot).contains(&entry.key);
        for dot in entry.removed.iter() {
            self.cells.add_pending_removal(&self.clock, &entry.key, dot);
        }

        change.is_expiry = self.removes_only_expired(entry);
        let ((), effects) = self.cells.alter(&entry.key, entry.effect.kind(), |cell, delta| {
            change.replaced = cell.unleased_siblings(|dot| entry.removed.contains(dot));
            change.has_lease = matches!(entry.effect, Effect::Leased { .. })
                || cell.has_leases() && entry.removed.iter().any(|dot| cell.lease(dot).is_some());
            if let Effect::Leased { lease, .. } = entry.effect {
                let is_outlasted = |dot| cell.lease(dot).is_some_and(|old| lease.outlasts(old));
                change.is_transient = entry.removed.iter().all(is_outlasted);
            }
            let stamp_before = cell.register.stamp();
            change.what = cell.apply(entry, is_removed, delta);
            change.stamp = Some(cell.register.stamp()).filter(|stamp| *stamp != stamp_before);
            change.siblings = cell.siblings_after(&change.what);
            change.kinds = cell.kinds().collect();
        });

        if self.cells.has_live_field(&entry.key) {
            change.kinds.push(Kind::Map);
        }
        if is_removed {
            change.mark_overwritten(&entry.effect);
        }
        effects.attach_to_write(&mut change);
        change
    }
}

/// Reading the committed state.
impl Replica {
    #[cfg(test)]
    pub(crate) fn store(&self) -> &CellStore {
        &self.cells
    }

    /// Number of keys with content, including values that are hidden because their lease is over.
    pub fn len(&self) -> usize {
        self.cells.live()
    }

    /// Whether no key has content.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The clock of the applied entries.
    pub fn clock(&self) -> &Clock {
        &self.clock
    }

    pub fn clock_digest(&self) -> Digest {
        *self.clock_digest.get_or_init(|| self.clock.digest())
    }

    /// The digest of the whole state. Equal digests mean equal state.
    pub fn digest(&self) -> Digest {
        self.cells.digest()
    }

    /// The digest of the keys of files, including hidden values. It stays the same when other keys change.
    pub fn files_digest(&self) -> Digest {
        self.cells.files_digest()
    }

    /// Whether any counter has a reset baseline of a replica without increments above it.
    pub fn has_baselines_without_increments(&self) -> bool {
        self.cells.baselines_without_run().next().is_some()
    }

    /// Number of pending removals: removed dots that haven't arrived. Zero once this replica has all writes
    /// that its peers have seen.
    pub fn pending_removals(&self) -> usize {
        self.cells.pending_removals().count()
    }

    /// Estimated memory of the committed state in bytes: the cells with their values, without the log.
    pub fn state_bytes(&self) -> usize {
        self.cells.bytes()
    }
}

#[cfg(test)]
mod tests;
