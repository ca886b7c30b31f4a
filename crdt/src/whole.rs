//! Whole cells: the content of a key without its history, as sent to replicas that are too far behind for the log, and
//! as stored on disk.
//!
//! An entry describes the effect of one write and is merged under its own dot. A whole cell describes a *state*, so
//! absence is information too: a dot that one side lacks but its clock covers has been removed. Merging two whole cells
//! under both clocks therefore needs no tombstones (Almeida, Shoker, Baquero 2018, section 7; DottedDB 2017 does the
//! same between storage nodes).
//!
//! A cell is sent as a sorted list of [`Part`]s, so a large one can be split between any two of them. A [`Slice`]
//! contains the cells of one range of the state and names that range: absence counts only within it.

use crate::read::Sibling;
use crate::{Bundle, Cell, Clock, Dot, Hlc, Lease, Refusal, Run};
use chinwag_base::limits::{ELEMENT_BYTES_MAX, SLICE_CELLS_MAX};
use chinwag_base::{Digest, Key, ReplicaId, Value};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

/// One live item in a cell.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Part {
    /// One of a register's concurrent values.
    Sibling {
        /// The write.
        dot: Dot,
        /// When it was written, by the writer's clock.
        hlc: Hlc,
        /// The value.
        value: Value,
    },
    /// An element of a set, with one of the writes that added it.
    Element {
        /// The write.
        dot: Dot,
        /// The element.
        element: Value,
    },
    /// One replica's share of a counter, with a run, a floor or both.
    Share {
        /// The replica.
        replica: ReplicaId,
        /// The sum of its increments.
        run: Option<Run>,
        /// How much of it has been reset.
        floor: Option<Run>,
    },
    /// One of the writes that enabled a flag.
    Flag {
        /// The write.
        dot: Dot,
    },
    /// The lease of another part.
    Lease {
        /// The write of both.
        dot: Dot,
        /// The lease.
        lease: Lease,
    },
}

/// The identity of a part. Parts of a cell are sorted by it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum PartId {
    /// A register value.
    Sibling(Dot),
    /// A set element.
    Element(Dot),
    /// A share of a counter.
    Share(ReplicaId),
    /// A flag.
    Flag(Dot),
    /// A lease.
    Lease(Dot),
}

/// A position in the order of all parts of all cells: after one part, or after all parts of a key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    /// The key.
    pub key: Key,
    /// The part; `None` for the end of the key.
    pub part: Option<PartId>,
}

/// The range that a slice covers completely.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Extent {
    /// The whole cells of the listed keys; one without parts is empty.
    Keys,
    /// Everything between two positions.
    Range {
        /// The start, exclusive; `None` for the first key.
        after: Option<Place>,
        /// The end, inclusive; `None` for the last key.
        until: Option<Place>,
    },
}

/// A part of the state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Slice {
    /// The range that it covers completely.
    pub extent: Extent,
    /// The cells in ascending key order, with ascending parts.
    pub cells: Vec<(Key, Vec<Part>)>,
}

/// One row of the log on disk. Replaying all rows in order restores the state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Row {
    /// A session for whole cells started ([`Replica::promise`](crate::Replica::promise)).
    Promised(Promise),
    /// Some cells were merged ([`Replica::join`](crate::Replica::join)).
    Joined(Slice),
    /// The session was completed ([`Replica::cover`](crate::Replica::cover)).
    Covered,
    /// The session was abandoned ([`Replica::break_promise`](crate::Replica::break_promise)).
    Broken,
    /// Damaged cells were given up, because no member can restore them ([`Replica::forsake`](crate::Replica::forsake)).
    Forsaken,
    /// A damaged row.
    Lost,
    /// The entries of a bundle were applied.
    Bundle(Arc<Bundle>),
    /// A piece of a promise that doesn't fit one row ([`Replica::promise_piece`](crate::Replica::promise_piece)).
    Piece(Promise),
}

/// The context of a transfer of whole cells, which every sender covers.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Promise {
    /// The clock of one replica at one moment. A sender may cover more.
    pub clock: Clock,
    /// The dots, with their keys, that covered entries have removed but that this clock doesn't cover. A sender that
    /// covers more may have applied them meanwhile, so its cells no longer mention them.
    pub doomed: Vec<(Dot, Key)>,
    /// The same for counters: how far each replica's run has been reset, where the clock doesn't cover that much.
    pub floors: Vec<(Key, ReplicaId, Run)>,
}

/// A running transfer of whole cells.
///
/// Dots covered by its clock but not by ours are *promised*: their effects arrive with the cells, so entries with these
/// dots aren't accepted meanwhile. Otherwise a late entry could add a value to a cell whose sender knows that it was
/// removed, and once the clock is covered, no peer would send that removal again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    /// The clock that all senders cover.
    pub clock: Clock,
    /// The position up to which all cells have arrived, if they are sent by range.
    pub done: Option<Place>,
}

/// The state as of a log position, or its changes since the last checkpoint. A replica produces the cells as a list,
/// and takes them back as a [`Stock`](crate::Stock).
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Checkpoint<Cells = Vec<(Key, Vec<Part>)>> {
    /// The log position up to which rows are included.
    pub position: u64,
    /// The clock.
    pub clock: Clock,
    /// The running transfer of whole cells.
    pub session: Option<Session>,
    /// Whether cells may contain more than the clock covers.
    pub unsettled: bool,
    /// The digest of all cells and markers, if known, including damaged ones.
    pub digest: Option<Digest>,
    /// Dots that were removed before they arrived, with their keys.
    pub doomed: Vec<(Dot, Key)>,
    /// Keys of damaged, unrepaired cells.
    pub damaged: BTreeSet<Key>,
    /// Cells by key, each with all its parts. A cell without parts is deleted.
    pub cells: Cells,
}

impl<Cells> Checkpoint<Cells> {
    /// The same checkpoint with other cells.
    pub fn with<Others>(self, cells: Others) -> Checkpoint<Others> {
        let Checkpoint { position, clock, session, unsettled, digest, doomed, damaged, cells: _ } = self;
        Checkpoint { position, clock, session, unsettled, digest, doomed, damaged, cells }
    }
}

impl Part {
    /// Its identity.
    pub fn id(&self) -> PartId {
        match self {
            Part::Sibling { dot, .. } => PartId::Sibling(*dot),
            Part::Element { dot, .. } => PartId::Element(*dot),
            Part::Share { replica, .. } => PartId::Share(*replica),
            Part::Flag { dot } => PartId::Flag(*dot),
            Part::Lease { dot, .. } => PartId::Lease(*dot),
        }
    }

    /// Its write, or the last one that it includes.
    pub fn newest(&self) -> Dot {
        match self {
            Part::Sibling { dot, .. }
            | Part::Element { dot, .. }
            | Part::Flag { dot }
            | Part::Lease { dot, .. } => *dot,
            Part::Share { replica, run, floor } => {
                Dot::new(*replica, (*run).max(*floor).map_or(0, |run| run.last))
            }
        }
    }

    /// The replica, if it is a share with a run.
    pub(crate) fn has_run(&self) -> Option<ReplicaId> {
        match self {
            Part::Share { replica, run: Some(_), .. } => Some(*replica),
            _ => None,
        }
    }

    /// Its dot; `None` for a share, which has a run instead.
    pub(crate) fn dot(&self) -> Option<Dot> {
        match self {
            Part::Share { .. } => None,
            part => Some(part.newest()),
        }
    }

    /// A cheap upper bound of its encoded size in bytes.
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
        }
    }

    fn check(&self) -> Result<(), Refusal> {
        match self {
            Part::Sibling { dot, .. }
            | Part::Element { dot, .. }
            | Part::Flag { dot }
            | Part::Lease { dot, .. }
                if dot.counter == 0 =>
            {
                Err(Refusal::CounterZero)
            }
            Part::Element { element, .. } if element.as_bytes().len() > ELEMENT_BYTES_MAX => {
                Err(Refusal::ElementTooLong { len: element.as_bytes().len() })
            }
            Part::Share { run: None, floor: None, .. } => Err(Refusal::SliceMalformed),
            Part::Share { run, floor, .. } => {
                match [run, floor].into_iter().flatten().find(|run| !run.is_possible()) {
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

impl Place {
    /// The place after all of a key's parts.
    pub fn end_of(key: Key) -> Self {
        Place { key, part: None }
    }

    /// Whether it is after another position.
    pub fn is_beyond(&self, other: &Place) -> bool {
        let end = |place: &Place| place.part.map_or((true, PartId::FIRST), |part| (false, part));
        (&self.key, end(self)) > (&other.key, end(other))
    }

    /// Whether a part of a key is before this position.
    fn is_after(&self, key: &Key, id: PartId) -> bool {
        *key < self.key || *key == self.key && self.part.is_none_or(|part| id <= part)
    }
}

/// The keys that may have parts after a position.
pub(crate) fn keys_after(after: Option<&Place>) -> (Bound<&Key>, Bound<&Key>) {
    let from = match after {
        None => Bound::Unbounded,
        Some(Place { key, part: None }) => Bound::Excluded(key),
        Some(Place { key, part: Some(_) }) => Bound::Included(key),
    };
    (from, Bound::Unbounded)
}

impl Extent {
    /// Whether it includes a part of a key. [`Extent::Keys`] includes all parts of the listed keys.
    pub(crate) fn has(&self, key: &Key, id: PartId) -> bool {
        match self {
            Extent::Keys => true,
            Extent::Range { after, until } => {
                !after.as_ref().is_some_and(|place| place.is_after(key, id))
                    && until.as_ref().is_none_or(|place| place.is_after(key, id))
            }
        }
    }

    /// The parts of a key's cell within this range.
    pub(crate) fn parts_of<'a>(&'a self, key: &'a Key, cell: &'a Cell) -> impl Iterator<Item = Part> + 'a {
        let after = match self {
            Extent::Range { after: Some(place), .. } if place.key == *key => place.part,
            _ => None,
        };
        // Stops after the last part in the range, without scanning the rest.
        cell.parts_after(after)
            .skip_while(|part| !self.has(key, part.id()))
            .take_while(|part| self.has(key, part.id()))
    }

    /// Whether it includes the end of a key's cell.
    pub(crate) fn has_end_of(&self, key: &Key) -> bool {
        let is_end = |place: &Place| place.key == *key && place.part.is_none();
        match self {
            Extent::Keys => true,
            Extent::Range { until, .. } => {
                self.has_key(key) && until.as_ref().is_none_or(|place| *key < place.key || is_end(place))
            }
        }
    }

    /// Whether a key may have parts in it.
    fn has_key(&self, key: &Key) -> bool {
        match self {
            Extent::Keys => true,
            Extent::Range { after, until } => {
                after.as_ref().is_none_or(|place| match place.part {
                    None => *key > place.key,
                    Some(_) => *key >= place.key,
                }) && until.as_ref().is_none_or(|place| *key <= place.key)
            }
        }
    }
}

impl Slice {
    /// A cheap upper bound of its encoded size in bytes.
    pub fn weight(&self) -> usize {
        let cell = |(key, parts): &(Key, Vec<Part>)| {
            CELL_HEAD_BYTES + key.as_str().len() + parts.iter().map(Part::weight).sum::<usize>()
        };
        2 * PLACE_BYTES_MAX + self.cells.iter().map(cell).sum::<usize>()
    }

    /// Checks the slice by itself.
    ///
    /// # Errors
    /// The first violation.
    pub fn check(&self) -> Result<(), Refusal> {
        let is_ascending = self.cells.is_sorted_by(|(one, _), (next, _)| one < next);
        if !is_ascending || self.cells.len() > SLICE_CELLS_MAX {
            return Err(Refusal::SliceMalformed);
        }
        for (key, parts) in &self.cells {
            let is_ascending = parts.is_sorted_by(|one, next| one.id() < next.id());
            let is_within = parts.iter().all(|part| self.extent.has(key, part.id()));
            if !is_ascending || !is_within || !self.extent.has_key(key) {
                return Err(Refusal::SliceMalformed);
            }
            parts.iter().try_for_each(Part::check)?;
        }
        Ok(())
    }
}

/// Encoded overhead of a cell in a slice besides key and parts.
pub(crate) const CELL_HEAD_BYTES: usize = 2 * crate::dots::NUMBER_BYTES;
/// Maximum encoded size of a position.
///
const PLACE_BYTES_MAX: usize = chinwag_base::limits::KEY_BYTES_MAX + 64;

impl From<Sibling> for Part {
    fn from(Sibling { dot, hlc, value }: Sibling) -> Self {
        Part::Sibling { dot, hlc, value }
    }
}
