//! Rules with one error each. The checker must find a counterexample for every one.

use super::rules::Rules;
use chinwag_crdt::{Clock, Dot, Extent, Part, Replica, Slice, TransferContext};

/// Promised entries are accepted during the session.
#[derive(Debug, Clone, Copy)]
pub struct PromisedIsTaken;

impl Rules for PromisedIsTaken {
    fn takes_what_is_promised(&self) -> bool {
        true
    }
}

/// A promise omits the doomed dots.
#[derive(Debug, Clone, Copy)]
pub struct PromiseWithoutDoomed;

impl Rules for PromiseWithoutDoomed {
    fn promised(&self, replica: &Replica) -> TransferContext {
        TransferContext { pending_removals: Vec::new(), ..replica.transfer_context() }
    }
}

/// A promise omits the floors.
#[derive(Debug, Clone, Copy)]
pub struct PromiseWithoutFloors;

impl Rules for PromiseWithoutFloors {
    fn promised(&self, replica: &Replica) -> TransferContext {
        TransferContext { floors: Vec::new(), ..replica.transfer_context() }
    }
}

/// A value that is absent from a slice counts as removed even outside the slice's range.
#[derive(Debug, Clone, Copy)]
pub struct AbsenceCountsEverywhere;

impl Rules for AbsenceCountsEverywhere {
    fn joined(&self, slice: &Slice) -> Vec<Slice> {
        let everywhere = Extent::Range { after: None, until: None };
        vec![Slice { extent: everywhere, cells: slice.cells.clone() }, slice.clone()]
    }
}

/// The clock is extended after the first slice.
#[derive(Debug, Clone, Copy)]
pub struct CoveredTooEarly;

impl Rules for CoveredTooEarly {
    fn is_last(&self, _: &Slice) -> bool {
        true
    }
}

/// Slices are accepted from any replica.
#[derive(Debug, Clone, Copy)]
pub struct AnybodyTells;

impl Rules for AnybodyTells {
    fn may_tell(&self, _: &Replica, _: &Clock) -> bool {
        true
    }
}

/// Abandoned sessions aren't logged.
#[derive(Debug, Clone, Copy)]
pub struct BrokenIsNotLogged;

impl Rules for BrokenIsNotLogged {
    fn logs_what_is_broken(&self) -> bool {
        false
    }
}

/// Floors are dropped while increments of their run are still in flight.
#[derive(Debug, Clone, Copy)]
pub struct FloorsGoUnseen;

impl Rules for FloorsGoUnseen {
    fn drops_floors(&self, _: bool, begins_anew: bool) -> bool {
        begins_anew
    }
}

/// Floors are dropped while their run may still grow.
#[derive(Debug, Clone, Copy)]
pub struct FloorsGoTooEarly;

impl Rules for FloorsGoTooEarly {
    fn drops_floors(&self, knows_all: bool, _: bool) -> bool {
        knows_all
    }
}

/// Floors without a run are omitted from promises: they are invisible, so cells that differ only in them look equal.
#[derive(Debug, Clone, Copy)]
pub struct FloorsAreNotTold;

impl Rules for FloorsAreNotTold {
    fn joined(&self, slice: &Slice) -> Vec<Slice> {
        let mut slice = slice.clone();
        for (_, parts) in &mut slice.cells {
            parts.retain(|part| !matches!(part, Part::Share { run: None, .. }));
        }
        vec![slice]
    }
}

/// The clock of a promise has no gaps: a writer's highest counter covers all below it.
#[derive(Debug, Clone, Copy)]
pub struct PromiseWithoutGaps;

fn without_gaps(clock: &Clock) -> Clock {
    let mut whole = Clock::new();
    for replica in clock.replicas() {
        for counter in 1..=clock.last(replica) {
            whole.insert(Dot::new(replica, counter));
        }
    }
    whole
}

impl Rules for PromiseWithoutGaps {
    fn promised(&self, replica: &Replica) -> TransferContext {
        TransferContext { clock: without_gaps(replica.clock()), ..replica.transfer_context() }
    }

    fn may_tell(&self, replica: &Replica, clock: &Clock) -> bool {
        without_gaps(replica.clock()).contains_all(clock)
    }
}
