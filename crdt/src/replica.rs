//! The replica: all keys, the clock, the log, and staged entries.
//!
//! Writes take two steps. *Staging* gives an entry its dot and checks it against everything staged before;
//! readers don't see it. When the caller knows that the entries are durable, *commit* makes them visible and
//! extends the clock. Reads, digests and the clock refer to committed state only.
//!
//! If the caller knows that the entries did *not* become durable, *abort* drops them, and our next write
//! reuses their dots, which no peer has seen. A commit that may have reached the disk must not be aborted:
//! the process has to end, and the next one is a new replica.
//!
//! Only this file changes a replica. Its components (cells, log, staging) receive what they need as
//! arguments, and other files only read the replica.

use crate::audit::Audit;
use crate::lease::{LeaseAges, cap_lease_expired_dots_including};
use crate::log::Log;
use crate::op::Plan;
use crate::preview::Preview;
use crate::staging::Staging;
use crate::store::{CellStore, CellStoreBuilder};
use crate::transfer::{Extent, Session, Slice, TransferContext};
use crate::{
    Bundle, Change, ChangeKind, Checkpoint, Clock, Dot, Effect, Entry, Hlc, HlcClock, Integrity, KeyContent,
    Loss, Op, OpError, Outcome, Part, Refusal, Replaced, Row, Sibling, Signer,
};
use chinwag_base::limits::{
    BATCH_OPS_MAX, CLOCK_GAPS_MAX, ENTRY_BYTES_MAX, GENERATIONS_MAX, STAGED_BYTES_MAX, STAGED_ENTRIES_MAX,
    STATE_BYTES_MAX,
};
use chinwag_base::{Digest, Generation, Key, NodeId, PROTOCOL_VERSION, ReplicaId, Uptime, WallTime};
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
    /// See [`Replica::protocol_min`].
    protocol_min: u16,
    /// The newest protocol version that all members have announced.
    common_protocol: u16,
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
            protocol_min: 0,
            common_protocol: PROTOCOL_VERSION,
        }
    }

    /// The id under which this replica writes.
    pub fn me(&self) -> ReplicaId {
        self.me
    }

    /// The protocol version of the newest kind of entry that this replica has ever stored.
    /// A program without that version couldn't read the replica's log and cells.
    pub fn protocol_min(&self) -> u16 {
        self.protocol_min
    }

    /// Sets the newest protocol version that all members have announced. Newer kinds of entry aren't written,
    /// because signed data can't be translated for an older member.
    pub fn set_common_protocol(&mut self, version: u16) {
        self.common_protocol = version;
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

    fn stage_plan(
        &mut self,
        key: Key,
        (effect, removed): Plan,
        bytes_before: usize,
        wall: WallTime,
    ) -> Result<Dot, OpError> {
        if effect.protocol() > self.common_protocol.max(self.protocol_min) {
            return Err(OpError::NeedsUpgrade);
        }
        let dot = Dot::new(self.me, self.next);
        let mut entry = Entry { dot, hlc: Hlc::ZERO, key, effect, removed };
        let weight = entry.weight();
        if weight > ENTRY_BYTES_MAX {
            return Err(OpError::EntryTooLarge { key: entry.key, bytes: weight });
        }
        if self.staging.bytes() + weight > STAGED_BYTES_MAX {
            return Err(if bytes_before == 0 { OpError::BatchTooLarge } else { OpError::Busy });
        }
        let bytes = self.cells.bytes() + self.staging.bytes() + weight;
        let max = if entry.only_removes() { self.bytes_max.saturating_mul(2) } else { self.bytes_max };
        if bytes > max {
            return Err(OpError::StateFull { bytes: self.cells.bytes(), max: self.bytes_max });
        }
        entry.hlc = self.hlc.tick(wall);
        self.next += 1;
        self.staging.push_own(Arc::new(entry));
        Ok(dot)
    }

    /// Stages the deletion of a leased write whose ttl has elapsed or whose writer's generation has ended.
    /// Returns `None` if the write isn't deletable yet, is already removed, or has a staged removal.
    pub fn stage_expiry(&mut self, key: &Key, dot: Dot, wall: WallTime) -> Result<Option<Dot>, OpError> {
        let over = self.preview().deletable_leased_dots(key, dot);
        if !over.contains(dot) {
            return Ok(None);
        }
        let over = cap_lease_expired_dots_including(over, dot);
        if self.staging.entries().len() >= STAGED_ENTRIES_MAX {
            return Err(OpError::Busy);
        }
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
    pub(crate) fn missing<'a>(&'a self, bundle: &'a Bundle) -> impl Iterator<Item = &'a Arc<Entry>> {
        bundle.entries().iter().filter(|entry| !self.is_known(entry.dot))
    }

    /// Whether the entry with this dot is applied or staged.
    pub(crate) fn is_known(&self, dot: Dot) -> bool {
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

    /// Commits all staged entries, in order. Returns one change per entry.
    /// Own entries that weren't [signed](Replica::sign) are not sent to other members.
    pub fn commit(&mut self) -> Vec<Change> {
        let touched: Vec<ReplicaId> = self.staging.writers().collect();
        let (entries, bundles) = std::mem::take(&mut self.staging).into_parts();
        let terms = |clock: &Clock| touched.iter().fold(Digest::EMPTY, |sum, &r| sum + clock.term(r));
        let before = self.clock_digest.get().map(|&digest| digest - terms(&self.clock));
        let me = self.me;
        let mut changes = Vec::with_capacity(entries.len());
        for entry in entries {
            let key = entry.key.clone();
            let dot = entry.dot;
            let hlc = entry.hlc;
            self.record_removal_of_other_kinds(&entry);
            let (what, replaced) = self.apply(&entry);
            let local = dot.replica == me;
            changes.push(Change { key, dot: Some(dot), hlc: Some(hlc), what, replaced, local });
        }
        bundles.into_iter().for_each(|bundle| self.log.push(bundle));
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
    /// Returns [`Change::what`] and [`Change::replaced`].
    fn apply(&mut self, entry: &Entry) -> (ChangeKind, Vec<Sibling>) {
        let Some(is_first) = self.clock.cover(entry.dot) else { return (ChangeKind::NoEffect, Vec::new()) };
        self.generations += usize::from(is_first);
        self.protocol_min = self.protocol_min.max(entry.effect.protocol());
        if entry.dot.replica == self.me {
            self.next = self.next.max(entry.dot.counter.saturating_add(1));
        }
        let is_removed = self.cells.take_pending_removals(entry.dot).contains(&entry.key);
        self.apply_to_cell(entry, is_removed)
    }

    fn apply_to_cell(&mut self, entry: &Entry, is_removed: bool) -> (ChangeKind, Vec<Sibling>) {
        for dot in entry.removed.iter() {
            self.cells.add_pending_removal(&self.clock, &entry.key, dot);
        }
        self.cells.alter(&entry.key, |cell, delta| {
            let replaced = cell.unleased_siblings(|dot| entry.removed.contains(dot));
            (cell.apply(entry, is_removed, delta), replaced)
        })
    }
}

/// Receiving a state transfer. (The module `transfer::join` explains it.)
impl Replica {
    /// Starts receiving a state transfer (a *session*), replacing any running one. The cells are sent by
    /// replicas that cover the whole clock of the context; entries that it covers aren't accepted until the
    /// session ends. Nothing may be staged. Returns the visible changes, which only an abandoned earlier
    /// session can cause.
    pub fn begin_transfer(&mut self, context: TransferContext) -> Vec<Change> {
        let TransferContext { clock, pending_removals, baselines } = context;
        self.session = Some(Session { clock, done: None });
        self.integrity.on_transfer_begun();
        self.apply_context_piece(&TransferContext { clock: Clock::new(), pending_removals, baselines })
    }

    /// Returns the pending removals of `context` that this replica still lacks,
    /// as a transfer context with an empty clock.
    pub fn missing_pending_removals(&self, context: TransferContext) -> TransferContext {
        let mut pending_removals = context.pending_removals;
        pending_removals.retain(|(dot, key)| {
            !self.clock.covers(*dot) && !self.cells.pending_removals().contains(*dot, key)
        });
        TransferContext { pending_removals, ..TransferContext::default() }
    }

    /// Applies one piece of a transfer context that was split to fit frames and log rows: applies the piece's
    /// pending removals and counter reset baselines, adds its clock to the open session's clock, and returns
    /// the changes that readers see. Nothing may be staged. Pieces with removals or baselines precede
    /// [`begin_transfer`](Replica::begin_transfer); pieces with a clock follow it, in the same commit.
    pub fn apply_context_piece(&mut self, piece: &TransferContext) -> Vec<Change> {
        self.log.advance();
        if piece.has_removals_or_reset_baselines() {
            self.integrity.on_cells_received();
        }
        if let Some(session) = &mut self.session {
            session.clock.merge(&piece.clock);
        }
        self.cells.apply_context(piece, &self.clock)
    }

    /// Abandons the state transfer; merged cells stay, but the clock doesn't cover them.
    /// The abort must be durable before entries that the session covered are accepted.
    pub fn abort_transfer(&mut self) {
        self.log.advance();
        self.session = None;
        self.integrity.on_transfer_ended();
    }

    /// Returns the log rows of an empty state transfer that makes this replica skip its own dots up to
    /// `counter`. Needed when a malicious member has made peers remove or cover these unused dots, so that
    /// peers would ignore writes with them.
    pub fn skip_to(&self, counter: u64) -> [Row; 2] {
        let clock = Clock::up_to(Dot::new(self.me, counter));
        [Row::TransferBegun(TransferContext::of_clock(clock)), Row::TransferCompleted]
    }

    /// The running state transfer, if any.
    pub fn session(&self) -> Option<&Session> {
        self.session.as_ref()
    }

    /// Merges transferred cells into the local cells, using the session's clock and the local clock, and
    /// returns the changes that readers see. A damaged cell is repaired by its last part.
    /// Does nothing without a session; nothing may be staged.
    pub fn join(&mut self, slice: &Slice) -> Vec<Change> {
        let changes = self.merge_slice(slice);
        if self.session.is_some() {
            self.end_quarantine_of(|key| slice.has_end_of_cell(key));
        }
        changes
    }

    fn merge_slice(&mut self, slice: &Slice) -> Vec<Change> {
        self.log.advance();
        let Some(session) = &mut self.session else { return Vec::new() };
        let parts = slice.cells.iter().flat_map(|(_, parts)| parts);
        self.protocol_min = parts.map(|part| part.protocol()).fold(self.protocol_min, u16::max);
        let changes = self.cells.join(slice, &self.clock, &session.clock);
        changes.iter().filter_map(|change| change.hlc).for_each(|hlc| self.hlc.recover(hlc));
        self.integrity.on_cells_received();
        if let Extent::Range { until, .. } = &slice.extent {
            session.done = until.clone();
        }
        changes
    }

    /// Completes the state transfer after all cells were compared: merges the session's clock into the local
    /// clock, and returns the replicas whose covered dots changed.
    /// Does nothing without a session; nothing may be staged.
    pub fn complete_transfer(&mut self) -> Vec<ReplicaId> {
        self.log.advance();
        let Some(Session { clock, .. }) = self.session.take() else { return Vec::new() };
        self.integrity.on_transfer_ended();
        let mut changed = Vec::new();
        let replicas: Vec<ReplicaId> = clock.replicas().collect();
        self.clock.reserve(&replicas);
        for replica in replicas {
            if !self.can_add_generation(replica) {
                continue;
            }
            let is_first = self.clock.last(replica) == 0;
            let before = self.clock.term(replica);
            self.clock.merge_replica(&clock, replica, CLOCK_GAPS_MAX);
            self.generations += usize::from(is_first && self.clock.last(replica) > 0);
            if replica == self.me {
                self.next = self.next.max(self.clock.last(replica).saturating_add(1));
            }
            if self.clock.term(replica) != before {
                changed.push(replica);
            }
        }
        // A context isn't signed, so it may cover writes that its sender never had, even if no cell differed.
        // A later mismatch with the author of those writes must cause another transfer instead of counting as
        // corruption.
        if changed.iter().any(|replica| *replica != self.me) {
            self.integrity.on_cells_received();
        }
        self.clock.drop_empty();
        self.clock_digest = OnceLock::new();
        self.cells.drop_applied_removals(&self.clock);
        changed
    }

    /// Returns the keys that would lose a value if `row` were applied to the committed state, each with its
    /// current content. Values that are ephemeral or whose lease is over don't count.
    ///
    /// Overwritten values count as well: a cell doesn't show which values its writers had seen, so that a
    /// peer can invent a later value, in any name, for each key.
    pub fn replaced_by(&self, row: &Row) -> Vec<Replaced> {
        self.cells.replaced_by(row, &self.clock, self.session.as_ref())
    }

    /// Stops waiting for the repair of damaged cells that no member can restore:
    /// their remaining content becomes valid.
    pub fn accept_damage(&mut self) {
        self.log.advance();
        self.end_quarantine_of(|_| true);
    }

    fn end_quarantine_of(&mut self, is_repaired: impl Fn(&Key) -> bool) {
        self.cells.repair(is_repaired, &self.clock);
        if self.cells.quarantined().is_empty() {
            self.integrity.on_quarantine_ended();
        }
    }

    /// Drops the counter reset baselines of replicas for which `is_over` returns true, and returns the number
    /// dropped. `is_over` must ensure that the local *clock* covers everything that the replica ever wrote,
    /// and that the replica can't continue a run of increments that was reset, because it has seen the resets
    /// or is gone. Both conditions are necessary (`verify/model` finds a counterexample without either).
    pub fn drop_reset_baselines(&mut self, is_over: impl Fn(ReplicaId) -> bool) -> usize {
        self.cells.drop_reset_baselines(is_over)
    }
}

/// Checkpoints: the state as of a log position, so that earlier rows needn't be replayed.
/// Later rows are replayed on top of it in order, so a checkpoint may be of any age.
impl Replica {
    /// Number of cells changed since the last checkpoint.
    pub fn changed_cells(&self) -> usize {
        self.cells.changed()
    }

    /// The changes since the last checkpoint, as of the last commit.
    pub fn checkpoint(&mut self) -> Checkpoint {
        let cells = self.cells.take_changes();
        self.checkpoint_with(cells)
    }

    /// A checkpoint with all cells, for a new store.
    pub fn full_checkpoint(&self) -> Checkpoint {
        let cells = self.cells.range(..).map(|(key, cell)| (key.clone(), cell.parts().collect()));
        self.checkpoint_with(cells.collect())
    }

    fn checkpoint_with(&self, cells: Vec<(Key, Vec<Part>)>) -> Checkpoint {
        Checkpoint {
            position: self.log.last(),
            clock: self.clock.clone(),
            session: self.session.clone(),
            unsettled: !self.integrity.is_settled(),
            protocol_min: self.protocol_min,
            digest: Some(self.digest()),
            sketch: self.cells.checkpoint_symbols(),
            pending_removals: self.cells.pending_removals().to_vec(),
            quarantined: self.cells.quarantined().clone(),
            loss: self.loss().clone(),
            cells,
        }
    }

    /// Marks the cells of a failed checkpoint as changed, so that the next one includes them.
    pub fn checkpoint_failed(&mut self, keys: impl IntoIterator<Item = Key>) {
        keys.into_iter().for_each(|key| self.cells.make_dirty(&key));
    }

    /// Recovers a replica from a complete checkpoint and the rows of the log, in order of position.
    pub fn recovered(me: ReplicaId, checkpoint: Checkpoint<CellStoreBuilder>, rows: Vec<(u64, Row)>) -> Self {
        let mut replica = Replica::new(me);
        replica.recover_checkpoint(checkpoint);
        for (position, row) in rows {
            replica.replay(position, row);
        }
        replica.integrity.on_log_replayed(me.generation);
        replica
    }

    /// Loads a complete checkpoint at start-up, before any log row. Invalid parts are ignored.
    pub fn recover_checkpoint(&mut self, checkpoint: Checkpoint<impl Into<CellStoreBuilder>>) {
        self.integrity = Integrity::recovered(&checkpoint);
        self.recovered = checkpoint.position;
        self.log.skip_to(checkpoint.position + 1);
        self.log.cut(checkpoint.position);
        self.next = self.next.max(checkpoint.clock.last(self.me).saturating_add(1));
        self.generations = checkpoint.clock.len();
        self.clock = checkpoint.clock;
        self.clock_digest = OnceLock::new();
        self.session = checkpoint.session;
        self.protocol_min = checkpoint.protocol_min;
        let newest =
            self.cells.load(checkpoint.cells.into(), &checkpoint.pending_removals, checkpoint.quarantined);
        self.hlc.recover(newest);
    }

    /// Replays a log row at start-up, after the checkpoint, in order of position.
    /// Returns whether it changed anything.
    ///
    /// Rows up to the checkpoint are already included; their bundles are kept in the log for peers.
    /// A missing position after it counts as [`Row::Lost`].
    ///
    /// No row ends the damage of a cell; only a checkpoint does. The row may be older than the damage, and a
    /// slice from a peer that was behind lacks writes that the local clock covers.
    pub fn replay(&mut self, position: u64, row: Row) -> bool {
        if position == 0 {
            return false;
        }
        self.log.begin_before(position);
        if position > self.log.last() + 1 {
            self.replay(self.log.last() + 1, Row::Lost);
            self.log.skip_to(position);
        }
        match row {
            Row::Bundle(bundle) => return self.replay_bundle(position, bundle),
            _ if position <= self.recovered => return false,
            Row::TransferBegun(context) => drop(self.begin_transfer(context)),
            Row::ContextPiece(piece) => drop(self.apply_context_piece(&piece)),
            Row::Slice(slice) => drop(self.merge_slice(&slice)),
            // The transferred cells were those that differed, given all rows up to here. The effect of a lost
            // row is missing, so completing the transfer would make the clock cover writes that the cells
            // lack.
            Row::TransferCompleted if self.integrity.has_found_lost_row(self.me.generation) => {
                self.abort_transfer()
            }
            Row::TransferCompleted => drop(self.complete_transfer()),
            Row::TransferAborted => self.abort_transfer(),
            Row::DamageAccepted => self.log.advance(),
            Row::Lost => {
                // Cells transferred around the lost row may be incomplete, so neither this session nor later
                // ones may extend the clock.
                self.integrity.on_row_lost(self.me.generation);
                self.abort_transfer();
                // The next checkpoint must include this row, or each start would notice the loss again.
                self.log.skip_to(position + 1);
                return false;
            }
        }
        true
    }

    fn replay_bundle(&mut self, position: u64, bundle: Arc<Bundle>) -> bool {
        if position <= self.recovered {
            let is_included = bundle.dots().all(|dot| self.clock.covers(dot));
            if is_included {
                bundle.entries().iter().for_each(|entry| self.restore_in_quarantine(entry));
                self.log.insert(position, bundle);
            }
            return is_included;
        }
        let is_new = self.recover(bundle);
        self.log.skip_to(position + 1);
        is_new
    }

    /// Applies a logged entry again if its cell has lost its effect. So a repair needn't wait until a peer
    /// has fetched the entry, which one that is behind the log's start never does.
    fn restore_in_quarantine(&mut self, entry: &Entry) {
        if !self.is_quarantined(&entry.key) {
            return;
        }
        let is_removed = self.cells.pending_removals().contains(entry.dot, &entry.key);
        self.apply_to_cell(entry, is_removed);
        self.cells.settle();
    }
}

/// How far the replica can be trusted. (The modules `integrity` and `loss` explain it.)
impl Replica {
    pub fn loss(&self) -> &Loss {
        self.integrity.loss()
    }

    pub fn integrity(&self) -> &Integrity {
        &self.integrity
    }

    pub fn integrity_mut(&mut self) -> &mut Integrity {
        &mut self.integrity
    }
}

/// Time and member liveness, which decide when leased values expire.
impl Replica {
    /// Sets the wall clock, and hides the values whose lease has ended.
    /// Call this only once the wall-clock time is known.
    pub fn pass_time(&mut self, wall: WallTime) {
        self.cells.lease_index_mut().pass_time(wall.unix_ms());
    }

    /// Sets the node's uptime. Hides the values whose ttl has elapsed, and allows their deletion.
    pub fn pass_uptime(&mut self, uptime: Uptime) {
        self.cells.lease_index_mut().pass_uptime(uptime);
    }

    /// Restores the uptime and the ages of the recovered leases, at the end of start-up.
    pub fn recover_lease_ages(&mut self, ages: &LeaseAges) {
        self.cells.lease_index_mut().recover_ages(ages);
    }

    /// Sets the live generation of a node, or `None` if it has none; readers see only that generation's
    /// ephemeral values. This replica's own generation is always live.
    pub fn set_present(&mut self, node: NodeId, generation: Option<Generation>) {
        if node != self.me.node {
            self.cells.lease_index_mut().set_present(node, generation);
        }
    }

    /// Takes the keys whose values a lease has hidden from readers or shown again since the last call. A
    /// value is hidden when its lease ends or its ephemeral writer stops being a live member, and shown again
    /// when the wall clock is set back or the writer returns.
    ///
    /// No [`Change`] reports this, nor the removal of a hidden value, so a watcher must re-read these keys;
    /// some may be unchanged. Each key comes with the contents that a watcher may have inferred from earlier
    /// changes: the cell before each entry that removed values of another kind,
    /// and the stored cell including hidden values.
    pub fn take_keys_hidden_or_shown_by_leases(&mut self) -> Vec<(Key, Vec<KeyContent>)> {
        let mut hidden_or_shown = self.cells.lease_index_mut().take_keys_hidden_or_shown_by_leases();
        hidden_or_shown.iter_mut().for_each(|(key, contents)| contents.extend(self.cells.cell(key).read()));
        hidden_or_shown.into_iter().collect()
    }

    /// Saves the cell's content if `entry` may also remove leased values of another kind, which were hidden
    /// from its writer. The entry's [`Change`] names only one kind, so watchers would miss that removal.
    fn record_removal_of_other_kinds(&mut self, entry: &Entry) {
        if entry.removed.is_empty() {
            return;
        }
        let cell = self.cells.cell(&entry.key);
        let kind = entry.effect.kind().or_else(|| cell.kinds().next());
        if cell.leases().next().is_some() && cell.kinds().any(|other| Some(other) != kind) {
            let before = cell.read();
            self.cells.lease_index_mut().mark_hidden_or_shown(&entry.key).extend(before);
        }
    }
}

/// Reading the committed state.
impl Replica {
    pub(crate) fn store(&self) -> &CellStore {
        &self.cells
    }

    pub(crate) fn log(&self) -> &Log {
        &self.log
    }

    pub(crate) fn staging(&self) -> &Staging {
        &self.staging
    }

    /// Whether the limit on generations lets the clock cover writes of `writer`.
    pub(crate) fn can_add_generation(&self, writer: ReplicaId) -> bool {
        self.generations < GENERATIONS_MAX
            || self.clock.last(writer) > 0
            || self.cells.lease_index().is_present(writer)
    }

    /// Checks that the memory limit leaves room for `bytes` more received bytes.
    pub(crate) fn check_memory(&self, bytes: usize) -> Result<(), Refusal> {
        let state = self.cells.bytes();
        let is_full = state + self.staging.bytes() + bytes > self.bytes_max.saturating_mul(2);
        if is_full { Err(Refusal::StateFull { bytes: state }) } else { Ok(()) }
    }

    /// Compares cells, clock, pending removals, log and digests with each other. Staged entries are ignored.
    pub fn audit(&self) -> Audit {
        Audit::of(self)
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

    /// Drops log entries up to a position. Replicas that lack them will need a state transfer.
    pub fn cut_log(&mut self, position: u64) {
        self.log.cut(position);
    }

    /// Drops the oldest log entries until the rest takes at most `bytes_max`.
    pub fn cut_log_to(&mut self, bytes_max: usize) {
        self.log.cut_to(bytes_max);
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
