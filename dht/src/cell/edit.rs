//! The changes that clients request.

use chinwag_base::Value;
use chinwag_base::limits::{CELL_ITEMS_MAX, ELEMENT_BYTES_MAX, RECORD_BYTES_MAX};
use chinwag_crdt::Kind;

/// A change of a cell, as requested by a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Edit {
    /// Writes a value to a register, replacing all seen values.
    Set(Value),
    /// Adds an element to a set.
    Add(Value),
    /// Removes an element from a set.
    Remove(Value),
    /// Deletes all values and elements that the writer has seen.
    Delete,
}

/// Why an edit or a join is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CellError {
    /// The edit is for a register and the cell is a set, or the reverse.
    #[error("the record is a {is}, not a {wanted}")]
    WrongKind {
        is: Kind,
        /// The kind that the edit needs.
        wanted: Kind,
    },
    /// There is nothing to delete.
    #[error("there is no such record")]
    NoSuchRecord,
    /// The element to remove is not in the set.
    #[error("there is no such element")]
    NoSuchElement,
    /// The element to add exceeds the size limit.
    #[error("an element of a set has at most {ELEMENT_BYTES_MAX} bytes, this one has {len}")]
    ElementTooLong {
        /// The element's length in bytes.
        len: usize,
    },
    /// The cell would exceed its size limit.
    #[error("a record has at most {RECORD_BYTES_MAX} bytes and {CELL_ITEMS_MAX} values")]
    Full,
}
