//! State transfer: cells without their history, for replicas that are too far behind for the log.
//! `replica/send.rs` builds the messages, `join` merges them, and `replaced` reports the values that they
//! remove.
//!
//! For example, bob returns after a month with the keys `old` and `new`, and ada has neither. Her [`Clock`],
//! the set of the writes that she has applied, *covers* the id (the *dot*) of the write of `old`. So that key
//! was deleted, and bob deletes it too. Her clock doesn't cover the write of `new`, so he keeps that.
//!
//! An entry describes the effect of one write and is merged under its own dot. A transferred cell describes a
//! *state*, so absence is information too: a dot that one side lacks but its clock covers has been removed.
//! Merging two cells using the sender's and the receiver's clock therefore needs no tombstones (Almeida,
//! Shoker, Baquero 2018, section 7; DottedDB 2017 does the same between storage nodes).
//!
//! A cell is sent as a sorted list of [`Part`]s, so a large one can be split between any two of them. A
//! [`Slice`] contains the cells of one range of the state and names that range:
//! absence counts only within it.

mod changes;
mod context;
mod join;
mod replaced;

pub use context::TransferContext;
pub use replaced::Replaced;

use crate::{Cell, Clock, Part, PartId, Refusal};
use chinwag_base::Key;
use chinwag_base::limits::SLICE_CELLS_MAX;
use serde::{Deserialize, Serialize};
use std::ops::Bound;

/// A position in the order of all parts of all cells: after one part, or after all parts of a key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    /// The key in or after which the position lies.
    pub key: Key,
    /// The part; `None` for the end of the key.
    pub part: Option<PartId>,
}

/// The range that a slice covers completely.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Extent {
    /// The complete cells of the listed keys; one without parts is empty.
    Keys,
    /// Everything between two positions in the order of keys and their parts.
    Range {
        /// The start, exclusive; `None` for the first key.
        after: Option<Cursor>,
        /// The end, inclusive; `None` for the last key.
        until: Option<Cursor>,
    },
}

/// A range or selection of cells, as sent in one message of a state transfer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Slice {
    /// The range that the slice covers completely.
    pub extent: Extent,
    /// The cells in ascending key order, with ascending parts.
    pub cells: Vec<(Key, Vec<Part>)>,
}

/// A running state transfer.
///
/// Dots covered by its clock but not by ours are *in transfer*: their effects arrive with the cells, so
/// entries with these dots aren't accepted meanwhile. Otherwise a late entry could add a value to a cell
/// whose sender knows that it was removed, and once the clock is covered,
/// no peer would send that removal again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    /// The clock that all senders cover.
    pub clock: Clock,
    /// The position up to which all cells have arrived, if they are sent by range.
    pub done: Option<Cursor>,
}

impl Cursor {
    /// The position after all of a key's parts.
    pub fn end_of(key: Key) -> Self {
        Cursor { key, part: None }
    }

    /// Whether this position is after `other`.
    pub fn is_beyond(&self, other: &Cursor) -> bool {
        if self.key != other.key {
            return self.key > other.key;
        }
        match (self.part, other.part) {
            (Some(part), Some(other_part)) => part > other_part,
            // `None` is the end of the key, which is after all its parts.
            (None, Some(_)) => true,
            (_, None) => false,
        }
    }

    /// Whether this position is after the part `id` of `key`.
    fn is_after(&self, key: &Key, id: PartId) -> bool {
        if *key != self.key {
            return *key < self.key;
        }
        self.part.is_none_or(|part| id <= part)
    }
}

/// The keys that may have parts after a position.
pub(crate) fn keys_after(after: Option<&Cursor>) -> (Bound<&Key>, Bound<&Key>) {
    let from = match after {
        None => Bound::Unbounded,
        Some(Cursor { key, part: None }) => Bound::Excluded(key),
        Some(Cursor { key, part: Some(_) }) => Bound::Included(key),
    };
    (from, Bound::Unbounded)
}

impl Extent {
    /// Whether the slice's range includes the part `id` of `key`.
    /// [`Extent::Keys`] includes all parts of the listed keys.
    pub(crate) fn has(&self, key: &Key, id: PartId) -> bool {
        let Extent::Range { after, until } = self else { return true };
        let is_before_start = after.as_ref().is_some_and(|start| start.is_after(key, id));
        !is_before_start && until.as_ref().is_none_or(|end| end.is_after(key, id))
    }

    /// The parts of a key's cell within this range.
    pub(crate) fn parts_of<'a>(&'a self, key: &'a Key, cell: &'a Cell) -> impl Iterator<Item = Part> + 'a {
        let after = match self {
            Extent::Range { after: Some(cursor), .. } if cursor.key == *key => cursor.part,
            _ => None,
        };
        // Stops after the last part in the range, without scanning the rest.
        cell.parts_after(after)
            .skip_while(|part| !self.has(key, part.id()))
            .take_while(|part| self.has(key, part.id()))
    }

    /// Whether any part of `key` can lie within the slice's range.
    fn has_key(&self, key: &Key) -> bool {
        let Extent::Range { after, until } = self else { return true };
        let is_after_start = match after {
            None => true,
            Some(Cursor { key: start, part: None }) => key > start,
            Some(Cursor { key: start, part: Some(_) }) => key >= start,
        };
        is_after_start && until.as_ref().is_none_or(|end| *key <= end.key)
    }
}

impl Slice {
    /// A cheap upper bound of the slice's encoded size in bytes.
    pub fn weight(&self) -> usize {
        let cell = |(key, parts): &(Key, Vec<Part>)| {
            CELL_HEAD_BYTES + key.as_str().len() + parts.iter().map(Part::weight).sum::<usize>()
        };
        2 * CURSOR_BYTES_MAX + self.cells.iter().map(cell).sum::<usize>()
    }

    /// Validates the slice without looking at any replica's state.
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
/// Maximum encoded size of a `Cursor`.
const CURSOR_BYTES_MAX: usize = chinwag_base::limits::KEY_BYTES_MAX + 64;
