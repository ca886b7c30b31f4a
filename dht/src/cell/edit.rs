//! The changes of a [`Cell`](crate::Cell) that a client can request, and the reasons for refusing one. For
//! example, `chinwag dht put motto hello` is an [`Edit::Set`].

use chinwag_base::Value;
use chinwag_base::limits::RECORD_BYTES_MAX;

/// A change of a cell, as requested by a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Edit {
    /// Writes a value, replacing all seen values.
    Set(Value),
    /// Deletes all values that the writer has seen.
    Delete,
}

/// Why an edit or a join is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CellError {
    /// There is nothing to delete.
    #[error("there is no such record")]
    NoSuchRecord,
    /// The cell would exceed its size limit.
    #[error("a record has at most {RECORD_BYTES_MAX} bytes")]
    Full,
}
