//! Receives a [state transfer](crate::transfer): a copy of a peer's cells, for a replica that has missed more
//! writes than the peer's log still has.
//!
//! 1. [`Replica::begin_transfer`] opens a *session* with the sender's clock, the set of writes that it has
//!    applied.
//! 2. [`Replica::join`] merges each *slice* of the sender's cells (`transfer/join.rs`).
//! 3. [`Replica::complete_transfer`] adds the session's clock to our own, because the cells now have the
//!    effects of all those writes.
//!
//! Each step is one [`Row`] of the log on disk, so each advances the log's position.

use super::Replica;
use crate::transfer::{Extent, Session, Slice, TransferContext};
use crate::{Change, Clock, Dot, Replaced, Row};
use chinwag_base::ReplicaId;
use chinwag_base::limits::CLOCK_GAPS_MAX;
use std::sync::OnceLock;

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
    /// returns the changes that readers see. Does nothing without a session; nothing may be staged.
    pub fn join(&mut self, slice: &Slice) -> Vec<Change> {
        self.log.advance_over(slice);
        let Some(session) = &mut self.session else { return Vec::new() };
        let changes = self.cells.join(slice, &self.clock, &session.clock);
        for hlc in changes.iter().filter_map(|change| change.hlc) {
            self.hlc.recover(hlc);
        }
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
            if self.can_add_generation(replica) && self.cover_writes_of(replica, &clock) {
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

    /// Covers the dots of `replica` that `clock` covers. Returns whether that has changed the local clock.
    fn cover_writes_of(&mut self, replica: ReplicaId, clock: &Clock) -> bool {
        let is_first = self.clock.last(replica) == 0;
        let before = self.clock.term(replica);
        self.clock.merge_replica(clock, replica, CLOCK_GAPS_MAX);

        if is_first && self.clock.last(replica) > 0 {
            self.generations += 1;
        }
        if replica == self.me {
            self.next = self.next.max(self.clock.last(replica).saturating_add(1));
        }
        self.clock.term(replica) != before
    }

    /// Returns the keys that would lose a value if `row` were applied to the committed state, each with its
    /// current content. Values that are ephemeral or whose lease is over don't count.
    ///
    /// Overwritten values count as well: a cell doesn't show which values its writers had seen, so that a
    /// peer can invent a later value, in any name, for each key.
    pub fn replaced_by(&self, row: &Row) -> Vec<Replaced> {
        self.cells.replaced_by(row, &self.clock, self.session.as_ref())
    }

    /// Drops the counter reset baselines of replicas for which `is_over` returns true, and returns the number
    /// dropped. `is_over` must ensure that the local *clock* covers everything that the replica ever wrote,
    /// and that the replica can't continue a run of increments that was reset, because it has seen the resets
    /// or is gone. Both conditions are necessary (`verify/model` finds a counterexample without either).
    ///
    /// One call checks a few thousand counters, and the next call continues with the others.
    pub fn drop_reset_baselines(&mut self, is_over: impl Fn(ReplicaId) -> bool) -> usize {
        self.cells.drop_reset_baselines(is_over)
    }
}
