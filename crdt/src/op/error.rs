//! The reasons for which a replica refuses a client's [`Op`](crate::Op). For example, an increment of a key
//! that holds a set is [`OpError::WrongKind`]. A write that comes from a peer is refused with a
//! [`Refusal`](crate::Refusal) instead.

use crate::{ActualContent, Kind};
use chinwag_base::limits::{
    BATCH_OPS_MAX, ELEMENT_BYTES_MAX, ENTRY_BYTES_MAX, MAP_FIELDS_MAX, RESTORED_VALUES_MAX, SET_ELEMENTS_MAX,
    STAGED_BYTES_MAX,
};
use chinwag_base::{Digest, Key, Value};

/// Why an operation, and with it its whole batch, is refused. Nothing has changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum OpError {
    /// The key has a value of another kind.
    #[error("`{key}` is a {is}, not a {wanted}")]
    WrongKind {
        key: Key,
        /// The actual kind.
        is: Kind,
        /// The kind that the operation needs.
        wanted: Kind,
    },
    /// The key has values of several kinds, written concurrently.
    #[error(
        "`{key}` is in conflict: it was written concurrently as a {}; delete all but one kind",
        list(kinds)
    )]
    Conflict {
        key: Key,
        /// The actual kinds.
        kinds: Vec<Kind>,
    },
    /// The key to delete has no value.
    #[error("there is no `{key}`")]
    NoSuchKey { key: Key },
    /// The key has no value of the kind to delete.
    #[error("`{key}` is a {}, not a {kind}", list(kinds))]
    KindNotLive {
        key: Key,
        /// The kind to delete.
        kind: Kind,
        /// The actual kinds.
        kinds: Vec<Kind>,
    },
    /// The set doesn't contain the element to remove.
    #[error("`{key}` has no element {element:?}")]
    NoSuchElement { key: Key, element: Value },
    /// A set element exceeds the size limit.
    #[error("an element of a set has at most {ELEMENT_BYTES_MAX} bytes, this one for `{key}` has {len}")]
    ElementTooLong {
        key: Key,
        /// The element's length in bytes.
        len: usize,
    },
    /// The set has the maximum number of elements.
    #[error("`{key}` is full: a set has at most {SET_ELEMENTS_MAX} elements")]
    SetFull { key: Key },
    /// An [`Op::Concurrent`](crate::Op::Concurrent) would add one value too many to a register or a counter.
    #[error("`{key}` is full: one daemon writes at most {RESTORED_VALUES_MAX} concurrent values")]
    RegisterFull { key: Key },
    /// The map has the maximum number of fields.
    #[error("`{key}` is full: a map has at most {MAP_FIELDS_MAX} fields, those of its fields included")]
    MapFull { key: Key },
    /// The map has more fields than one write can delete, because it grew by concurrent writes.
    #[error(
        "`{key}` has {len} fields, and one write deletes at most {BATCH_OPS_MAX}: delete some of them first"
    )]
    TooManyFields {
        key: Key,
        /// Number of fields.
        len: usize,
    },
    /// Increments and removals can't have a lease.
    #[error("`{key}` cannot expire after this operation: only a value, an element or a flag can")]
    NotLeasable { key: Key },
    /// The operation's condition does not hold.
    #[error("the condition on `{key}` is not met: {found}")]
    Unmet {
        key: Key,
        /// The actual content.
        found: ActualContent,
        /// The key's actual version.
        version: Option<Digest>,
    },
    /// The write doesn't fit an entry, because it replaces the values of very many concurrent writers.
    #[error("writing `{key}` takes up to {bytes} bytes, and an entry has at most {ENTRY_BYTES_MAX}")]
    EntryTooLarge {
        key: Key,
        /// An upper bound of the entry's size in bytes.
        bytes: usize,
    },
    /// The sum of one replica's increments exceeds 64 bits.
    #[error("`{key}` would overflow: what one daemon adds to a counter between resets is below 2^64")]
    Overflow { key: Key },
    /// The memory limit is reached.
    #[error("the replicated state is full: it has {bytes} bytes of at most {max}")]
    StateFull {
        /// Bytes in use.
        bytes: usize,
        /// The memory limit in bytes.
        max: usize,
    },
    #[error("a batch has at most {BATCH_OPS_MAX} operations, this one has {len}")]
    BatchTooLong {
        /// Number of operations.
        len: usize,
    },
    /// The batch has too many bytes.
    #[error("a batch has at most {STAGED_BYTES_MAX} bytes, this one has more")]
    BatchTooLarge,
    /// Too many staged entries: nothing is accepted until the next commit.
    #[error("too many writes are waiting for the disk; try again")]
    Busy,
    /// One of several operations was refused.
    #[error("{error}")]
    InBatch {
        /// The operation's index in the batch, starting at 0.
        index: usize,
        /// Why that operation was refused.
        error: Box<OpError>,
    },
}

impl OpError {
    /// Adds the index of the operation, if the batch has more than one.
    pub(crate) fn in_batch(self, index: usize, len: usize) -> Self {
        if len > 1 { OpError::InBatch { index, error: Box::new(self) } } else { self }
    }

    /// Whether the key, the kind or the element to remove doesn't exist.
    pub(crate) fn is_absent(&self) -> bool {
        matches!(
            self,
            OpError::NoSuchKey { .. } | OpError::KindNotLive { .. } | OpError::NoSuchElement { .. }
        )
    }

    /// Index and reason of the refused operation.
    pub fn parts(self) -> (usize, OpError) {
        match self {
            OpError::InBatch { index, error } => (index, *error),
            alone => (0, alone),
        }
    }
}

fn list(kinds: &[Kind]) -> String {
    let names: Vec<&str> = kinds.iter().map(|kind| kind.as_str()).collect();
    names.join(" and a ")
}
