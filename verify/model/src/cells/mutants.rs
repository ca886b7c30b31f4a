//! Rules with one error each. The checker must find a counterexample for every mutant.

use super::rules::Rules;
use chinwag_crdt::{Clock, Dot, Extent, Part, Replica, Slice, TransferContext};

/// Entries that the transfer's clock covers are accepted during the session.
#[derive(Debug, Clone, Copy)]
pub struct AcceptsCoveredEntries;

impl Rules for AcceptsCoveredEntries {
    fn accepts_covered_entries(&self) -> bool {
        true
    }
}

/// A transfer context omits the pending removals.
#[derive(Debug, Clone, Copy)]
pub struct ContextWithoutPendingRemovals;

impl Rules for ContextWithoutPendingRemovals {
    fn transfer_context(&self, replica: &Replica) -> TransferContext {
        TransferContext { pending_removals: Vec::new(), ..replica.transfer_context() }
    }
}

/// A transfer context omits the counter reset baselines.
#[derive(Debug, Clone, Copy)]
pub struct ContextWithoutResetBaselines;

impl Rules for ContextWithoutResetBaselines {
    fn transfer_context(&self, replica: &Replica) -> TransferContext {
        TransferContext { baselines: Vec::new(), ..replica.transfer_context() }
    }
}

/// A value that is absent from a slice counts as removed even outside the slice's range.
#[derive(Debug, Clone, Copy)]
pub struct RemovesValuesOutsideSlice;

impl Rules for RemovesValuesOutsideSlice {
    fn joined(&self, slice: &Slice) -> Vec<Slice> {
        let everywhere = Extent::Range { after: None, until: None };
        vec![Slice { extent: everywhere, cells: slice.cells.clone() }, slice.clone()]
    }
}

#[derive(Debug, Clone, Copy)]
pub struct ExtendsClockAfterFirstSlice;

impl Rules for ExtendsClockAfterFirstSlice {
    fn is_last(&self, _: &Slice) -> bool {
        true
    }
}

#[derive(Debug, Clone, Copy)]
pub struct AnyReplicaSendsSlices;

impl Rules for AnyReplicaSendsSlices {
    fn may_send_slices(&self, _: &Replica, _: &Clock) -> bool {
        true
    }
}

#[derive(Debug, Clone, Copy)]
pub struct AbandonIsNotLogged;

impl Rules for AbandonIsNotLogged {
    fn logs_abandoned_sessions(&self) -> bool {
        false
    }
}

/// Reset baselines are dropped while increments of their run are still in flight.
#[derive(Debug, Clone, Copy)]
pub struct DropsResetBaselinesWithIncrementsInFlight;

impl Rules for DropsResetBaselinesWithIncrementsInFlight {
    fn drops_reset_baselines(&self, _: bool, starts_new_run: bool) -> bool {
        starts_new_run
    }
}

/// Reset baselines are dropped while their run of increments may still grow.
#[derive(Debug, Clone, Copy)]
pub struct DropsResetBaselinesOfOpenRuns;

impl Rules for DropsResetBaselinesOfOpenRuns {
    fn drops_reset_baselines(&self, knows_all: bool, _: bool) -> bool {
        knows_all
    }
}

/// Slices omit counter reset baselines without a run of increments. Such baselines are invisible to reads, so
/// cells that differ only in them look equal.
#[derive(Debug, Clone, Copy)]
pub struct OmitsResetBaselinesWithoutRuns;

impl Rules for OmitsResetBaselinesWithoutRuns {
    fn joined(&self, slice: &Slice) -> Vec<Slice> {
        let mut slice = slice.clone();
        for (_, parts) in &mut slice.cells {
            parts.retain(|part| !matches!(part, Part::Share { run: None, .. }));
        }
        vec![slice]
    }
}

/// The clock of a transfer context has no gaps: a writer's highest counter covers all lower counters.
#[derive(Debug, Clone, Copy)]
pub struct ContextWithoutGaps;

fn without_gaps(clock: &Clock) -> Clock {
    let mut whole = Clock::new();
    for replica in clock.replicas() {
        for counter in 1..=clock.last(replica) {
            whole.insert(Dot::new(replica, counter));
        }
    }
    whole
}

impl Rules for ContextWithoutGaps {
    fn transfer_context(&self, replica: &Replica) -> TransferContext {
        TransferContext { clock: without_gaps(replica.clock()), ..replica.transfer_context() }
    }

    fn may_send_slices(&self, replica: &Replica, clock: &Clock) -> bool {
        without_gaps(replica.clock()).contains_all(clock)
    }
}
