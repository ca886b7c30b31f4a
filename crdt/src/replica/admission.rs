//! Decides which received writes (*entries*) a replica accepts.
//!
//! Entries are signed (`bundle.rs`), so each is its author's own. But the author may be malicious. An entry
//! that is provably invalid is refused for good. Valid entries can do harm too: for example, a writer that
//! sends only its writes 2, 4, 6 and so on adds a gap to every member's [`Clock`](crate::Clock) with each. So
//! three things are limited, each in a way that never keeps two correct replicas from converging:
//!
//! - **Generations.** Each run of a daemon that writes stays in every clock. The limit is on the total,
//!   because with one for each node, a malicious member could use up another node's quota. Beyond it, the
//!   current generation of a member is still accepted, so that members can keep writing.
//! - **Gaps.** An entry next to an applied one opens no gap, and is accepted even at the limit. So a writer's
//!   entries can always be fetched in ascending order.
//! - **Pending removals.** If an entry removes a write that hasn't arrived, the replica must remember that.
//!   But the oldest missing entry removes nothing that is missing, so it is accepted even at the limit, and
//!   then the next one is.
//!
//! A malicious member can still remove the ids (*dots*) of writes that ada hasn't made yet, which would
//! destroy those writes on arrival. To other members that looks like a removal that has overtaken its write,
//! so only ada can detect it. She refuses the entry at first, skips these dots ([`Replica::skip_to`]), and
//! accepts it then.

use super::Replica;
use crate::transfer::{Slice, TransferContext};
use crate::{Bundle, Dot, Entry, Part, Refusal};
use chinwag_base::limits::{
    CLOCK_GAPS_MAX, COUNTER_AHEAD_MAX, GENERATIONS_MAX, PENDING_REMOVALS_MAX, STAGED_BYTES_MAX,
    STAGED_ENTRIES_MAX,
};
use chinwag_base::{Key, ReplicaId};

impl Replica {
    /// Whether the clock's limits on generations and gaps leave room for an uncovered dot.
    /// A dot beyond these limits needn't be requested from peers.
    pub fn can_accept(&self, dot: Dot) -> bool {
        self.can_add_generation(dot.replica)
            && (self.clock.gaps_of(dot.replica) < CLOCK_GAPS_MAX || self.is_adjacent(dot))
    }

    /// Whether the limit on generations lets the clock cover writes of `writer`.
    pub(super) fn can_add_generation(&self, writer: ReplicaId) -> bool {
        self.generations < GENERATIONS_MAX
            || self.clock.last(writer) > 0
            || self.cells.lease_index().is_present(writer)
    }

    /// Whether the dot is adjacent to a covered or staged dot, and so opens no gap in the clock.
    fn is_adjacent(&self, dot: Dot) -> bool {
        let has = |counter: u64| self.is_known(Dot::new(dot.replica, counter));
        dot.counter <= 1 || has(dot.counter - 1) || dot.counter.checked_add(1).is_some_and(has)
    }

    /// Whether the missing entries of a bundle would be accepted now.
    pub fn would_accept(&self, bundle: &Bundle) -> bool {
        self.missing(bundle).all(|entry| self.admit(entry).is_ok())
    }

    pub(super) fn admit(&self, entry: &Entry) -> Result<(), Refusal> {
        entry.check()?;
        if entry.dot.replica == self.me {
            return Err(Refusal::OwnReplicaId);
        }

        // Peers receive a write only once its commit has begun, and nothing is staged during a commit. So no
        // peer can have seen a write that the clock doesn't cover.
        let seen = entry.highest_seen_counter(self.me);
        if seen > 0 && seen > self.clock.last(self.me) {
            return Err(Refusal::FromOurFuture { counter: seen });
        }
        for (replica, counter) in entry.seen() {
            if self.is_too_far_ahead(replica, counter) {
                return Err(Refusal::TooFarAhead { counter });
            }
        }

        if !self.can_add_generation(entry.dot.replica) {
            return Err(Refusal::TooManyGenerations);
        }
        self.check_gaps(entry.dot)?;
        self.check_pending_removals(entry)?;

        let weight = entry.weight();
        if self.staging.entries().len() >= STAGED_ENTRIES_MAX
            || self.staging.bytes() + weight > STAGED_BYTES_MAX
        {
            return Err(Refusal::Busy);
        }
        self.check_memory(weight)
    }

    /// Checks that the memory limit leaves room for `bytes` more received bytes.
    fn check_memory(&self, bytes: usize) -> Result<(), Refusal> {
        let state = self.cells.bytes();
        let is_full = state + self.staging.bytes() + bytes > self.bytes_max.saturating_mul(2);
        if is_full { Err(Refusal::StateFull { bytes: state }) } else { Ok(()) }
    }

    /// Checks the limit on gaps in the clock, assuming that each staged entry opens a gap.
    fn check_gaps(&self, dot: Dot) -> Result<(), Refusal> {
        let gaps = self.clock.gaps_of(dot.replica) + self.staging.count_of(dot.replica);
        if gaps >= CLOCK_GAPS_MAX && !self.is_adjacent(dot) { Err(Refusal::TooManyGaps) } else { Ok(()) }
    }

    /// Whether `counter` is implausibly far beyond the last known write of `replica`.
    /// Without this check, a malicious member could use up all of a writer's dots.
    fn is_too_far_ahead(&self, replica: ReplicaId, counter: u64) -> bool {
        counter > COUNTER_AHEAD_MAX && counter - COUNTER_AHEAD_MAX > self.clock.last(replica)
    }

    fn check_pending_removals(&self, entry: &Entry) -> Result<(), Refusal> {
        let remembered = self.cells.pending_removals().count() + self.staging.removed();
        if remembered + entry.removed.len() <= PENDING_REMOVALS_MAX {
            return Ok(());
        }
        let is_missing = |dot: &Dot| !self.is_known(*dot);
        let count = entry.removed.iter().filter(is_missing).count();
        if count > 0 && remembered + count > PENDING_REMOVALS_MAX {
            return Err(Refusal::TooManyPendingRemovals { count });
        }
        Ok(())
    }

    /// Checks whether a peer's transfer context, or one piece of a context that was split for size, is
    /// acceptable; `is_current` returns whether a replica is a member's latest generation. Only current
    /// generations are checked for implausibly high counters: older ones write no more, and a new member
    /// can't verify how their counters rose.
    ///
    /// # Errors
    /// The reason for the refusal. Nothing has changed.
    pub fn admit_context(
        &self,
        context: &TransferContext,
        is_current: impl Fn(ReplicaId) -> bool,
    ) -> Result<(), Refusal> {
        self.check_own_dots_in(context)?;

        let pending_removals = context.pending_removals.iter().map(|(dot, _)| (dot.replica, dot.counter));
        let baselines = context.baselines.iter().map(|(_, replica, run)| (*replica, run.last));
        let covered = context.clock.replicas().map(|replica| (replica, context.clock.last(replica)));
        for (replica, counter) in covered.chain(pending_removals).chain(baselines) {
            if self.is_too_far_ahead(replica, counter) && is_current(replica) {
                return Err(Refusal::TooFarAhead { counter });
            }
        }

        if context.pending_removals.iter().any(|(dot, _)| dot.counter == 0) {
            return Err(Refusal::CounterZero);
        }
        if let Some((.., run)) = context.baselines.iter().find(|(.., baseline)| !baseline.is_possible()) {
            return Err(Refusal::RunImpossible { run: *run });
        }

        let is_new = |(dot, key): &&(Dot, Key)| !self.cells.pending_removals().contains(*dot, key);
        let count = context.pending_removals.iter().filter(is_new).count();
        if count > 0 && self.cells.pending_removals().count() + count > 2 * PENDING_REMOVALS_MAX {
            return Err(Refusal::TooManyPendingRemovals { count });
        }

        // Reset baselines are stored in cells, so the memory limit bounds them.
        if context.baselines.is_empty() { Ok(()) } else { self.check_memory(context.weight()) }
    }

    /// Refuses a context that removes or covers a write which this replica hasn't made yet.
    fn check_own_dots_in(&self, context: &TransferContext) -> Result<(), Refusal> {
        let ours = self.clock.last(self.me);
        for (dot, _) in &context.pending_removals {
            if dot.replica == self.me && dot.counter > ours {
                return Err(Refusal::FromOurFuture { counter: dot.counter });
            }
        }

        let theirs = context.clock.last(self.me);
        if theirs > ours {
            return Err(Refusal::FromOurFuture { counter: theirs });
        }
        Ok(())
    }

    /// Checks whether a slice of cells from a peer is acceptable.
    ///
    /// # Errors
    /// The slice is invalid or exceeds the memory limit. Nothing has changed.
    pub fn admit_slice(&self, slice: &Slice) -> Result<(), Refusal> {
        slice.check()?;
        let ours = self.clock.last(self.me);
        let dots = slice.cells.iter().flat_map(|(_, parts)| parts).map(Part::newest);
        for dot in dots {
            if dot.replica == self.me && dot.counter > ours {
                return Err(Refusal::FromOurFuture { counter: dot.counter });
            }
        }
        self.check_memory(slice.weight())
    }
}
