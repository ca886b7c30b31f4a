//! A change of a key, as a watch reports it.

use super::time::from_unix_ms;
use super::{Bytes, CellKind};
use chinwag_api as api;
use std::time::{Duration, SystemTime};

/// A change of one key or field that has become visible on this node.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Change {
    /// The key.
    pub key: String,
    /// The path of the changed field; empty for the key itself.
    pub field: Vec<String>,
    /// The operation and its result.
    pub what: AppliedOp,
    /// The writer's name. `None` if a value has expired or has stopped being expired, and for a removal that
    /// a state transfer has brought.
    pub origin: Option<String>,
    /// The time at which the change became visible, by this node's clock.
    pub at: SystemTime,
    /// The time from the write until then, by the writer's and this node's clocks.
    pub age: Duration,
    /// The values that the write has replaced, and concurrent values that have lost.
    /// A long list is truncated.
    pub replaced: Vec<Bytes>,
    /// Whether the key has different concurrent values after this change.
    pub is_concurrent: bool,
    /// Whether the change came by a state transfer. It is then the result of any number of writes, which
    /// aren't reported, and it is not in the order of the writes.
    pub is_transferred: bool,
    /// Concurrently written types that the key or field still has. Content of any other type is deleted.
    pub other_kinds: Vec<CellKind>,
}

impl Change {
    pub(super) fn new(change: api::Change) -> Self {
        Change {
            key: change.key,
            field: change.field,
            what: AppliedOp::new(change.what),
            origin: Some(change.origin).filter(|name| !name.is_empty()),
            at: from_unix_ms(change.at_unix_ms),
            age: Duration::from_millis(change.age_ms),
            replaced: change.was,
            is_concurrent: change.concurrent,
            is_transferred: change.transferred_from.is_some(),
            other_kinds: change.other_kinds,
        }
    }
}

/// An operation with its result. So a program that applies it twice ends with the same state.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum AppliedOp {
    /// A register was set, replacing all its earlier values.
    Set {
        /// The value now.
        value: Bytes,
    },
    /// A register has, or had, concurrent values.
    Merge {
        /// The value that a read returns now.
        value: Bytes,
    },
    /// The key or field was deleted.
    Del,
    /// A counter was incremented.
    Incr {
        /// The increment; negative for a decrement.
        by: i128,
        /// The sum now.
        count: i128,
    },
    /// An element was added to a set.
    Add {
        /// The element.
        value: Bytes,
    },
    /// An element was removed from a set.
    Rm {
        /// The element.
        value: Bytes,
    },
    /// A flag was switched on.
    Enable,
    /// A flag was switched off.
    Disable,
}

impl AppliedOp {
    #[warn(clippy::wildcard_enum_match_arm)]
    pub(super) fn new(op: api::AppliedOp) -> Self {
        match op {
            api::AppliedOp::Set { value } => AppliedOp::Set { value },
            api::AppliedOp::Merge { value } => AppliedOp::Merge { value },
            api::AppliedOp::Del {} => AppliedOp::Del,
            api::AppliedOp::Incr { by, count } => AppliedOp::Incr { by: by.0, count: count.0 },
            api::AppliedOp::Add { value } => AppliedOp::Add { value },
            api::AppliedOp::Rm { value } => AppliedOp::Rm { value },
            api::AppliedOp::Enable {} => AppliedOp::Enable,
            api::AppliedOp::Disable {} => AppliedOp::Disable,
            _ => unreachable!("the lint above requires an arm for each variant"),
        }
    }
}
