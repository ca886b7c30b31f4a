//! Parts: the items of a cell, as sent in a state transfer and stored in a checkpoint.
//!
//! A [`Cell`](crate::Cell) is the content of one key. For example, a set with two elements, of which one has
//! a ttl, has three parts: two [`Part::Element`]s and a [`Part::Lease`]. Parts have a fixed order, so a large
//! cell can be split over several messages.

use crate::entry::BASE_BYTES;
use crate::{CounterBase, Dot, Hlc, IncrementRun, Lease, Refusal, Sibling};
use chinwag_base::limits::ELEMENT_BYTES_MAX;
use chinwag_base::{ReplicaId, Value};
use serde::{Deserialize, Serialize};

/// One live item in a cell.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Part {
    /// One of a register's concurrent values.
    Sibling {
        /// The dot of the write that created this part.
        dot: Dot,
        /// When the value was written, by the writer's clock.
        hlc: Hlc,
        value: Value,
    },
    /// An element of a set, with one of the writes that added it.
    Element {
        /// The dot of the write that created this part.
        dot: Dot,
        element: Value,
    },
    /// One replica's contribution to a counter: the running sum of its increments, a reset baseline, or both.
    Share {
        /// The replica that made the increments.
        replica: ReplicaId,
        /// The sum of the replica's increments.
        run: Option<IncrementRun>,
        /// The reset baseline: how much of that sum resets have removed.
        baseline: Option<IncrementRun>,
    },
    /// One of the writes that enabled a flag.
    Flag {
        /// The dot of the write that created this part.
        dot: Dot,
    },
    /// The lease of another part.
    Lease {
        /// The write that created both the lease and the leased part.
        dot: Dot,
        lease: Lease,
    },
    /// One of a counter's concurrent bases.
    Base {
        /// The dot of the write that created this part.
        dot: Dot,
        /// When the base was written, by the writer's clock.
        hlc: Hlc,
        base: CounterBase,
    },
}

/// The identity of a part. Parts of a cell are sorted by it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum PartId {
    /// A register value.
    Sibling(Dot),
    Element(Dot),
    Share(ReplicaId),
    Flag(Dot),
    Lease(Dot),
    Base(Dot),
}

impl Part {
    /// The part's identity within its cell.
    pub fn id(&self) -> PartId {
        match self {
            Part::Sibling { dot, .. } => PartId::Sibling(*dot),
            Part::Element { dot, .. } => PartId::Element(*dot),
            Part::Share { replica, .. } => PartId::Share(*replica),
            Part::Flag { dot } => PartId::Flag(*dot),
            Part::Lease { dot, .. } => PartId::Lease(*dot),
            Part::Base { dot, .. } => PartId::Base(*dot),
        }
    }

    /// The dot of the write that created this part.
    /// For a counter's share, the last write that the share includes.
    pub fn newest(&self) -> Dot {
        match self {
            Part::Sibling { dot, .. }
            | Part::Element { dot, .. }
            | Part::Flag { dot }
            | Part::Lease { dot, .. }
            | Part::Base { dot, .. } => *dot,
            Part::Share { replica, run, baseline } => {
                let latest = Option::max(*run, *baseline);
                Dot::new(*replica, latest.map_or(0, |run| run.last))
            }
        }
    }

    /// The share's replica, if this part is a counter's share with a run of increments.
    pub(crate) fn replica_with_increment_run(&self) -> Option<ReplicaId> {
        match self {
            Part::Share { replica, run: Some(_), .. } => Some(*replica),
            _ => None,
        }
    }

    /// The part's dot; `None` for a counter's share, which sums many writes.
    pub(crate) fn dot(&self) -> Option<Dot> {
        match self {
            Part::Share { .. } => None,
            part => Some(part.newest()),
        }
    }

    /// A cheap upper bound of the part's encoded size in bytes.
    pub fn weight(&self) -> usize {
        use crate::dots::{NUMBER_BYTES, REPLICA_ID_BYTES};
        const DOT_BYTES: usize = REPLICA_ID_BYTES + NUMBER_BYTES;
        const RUN_BYTES: usize = 1 + 4 * NUMBER_BYTES;
        1 + match self {
            Part::Sibling { value, .. } => DOT_BYTES + 2 * NUMBER_BYTES + value.as_bytes().len(),
            Part::Element { element, .. } => DOT_BYTES + NUMBER_BYTES + element.as_bytes().len(),
            Part::Share { .. } => REPLICA_ID_BYTES + 2 * RUN_BYTES,
            Part::Flag { .. } => DOT_BYTES,
            Part::Lease { .. } => DOT_BYTES + 1 + NUMBER_BYTES,
            Part::Base { .. } => DOT_BYTES + NUMBER_BYTES + BASE_BYTES,
        }
    }

    pub(crate) fn check(&self) -> Result<(), Refusal> {
        match self {
            Part::Sibling { dot, .. }
            | Part::Element { dot, .. }
            | Part::Flag { dot }
            | Part::Lease { dot, .. }
            | Part::Base { dot, .. }
                if dot.counter == 0 =>
            {
                Err(Refusal::CounterZero)
            }
            Part::Element { element, .. } if element.as_bytes().len() > ELEMENT_BYTES_MAX => {
                Err(Refusal::ElementTooLong { len: element.as_bytes().len() })
            }
            Part::Share { run: None, baseline: None, .. } => Err(Refusal::SliceMalformed),
            Part::Share { run, baseline, .. } => {
                match [run, baseline].into_iter().flatten().find(|run| !run.is_possible()) {
                    Some(run) => Err(Refusal::RunImpossible { run: *run }),
                    None => Ok(()),
                }
            }
            _ => Ok(()),
        }
    }
}

impl PartId {
    /// Sorts before every valid part, because it names no write.
    pub const FIRST: PartId = PartId::Sibling(Dot::new(ReplicaId::ZERO, 0));
}

impl From<Sibling> for Part {
    fn from(Sibling { dot, hlc, value }: Sibling) -> Self {
        Part::Sibling { dot, hlc, value }
    }
}
