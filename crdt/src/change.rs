//! The visible changes of a commit or a received cell: the source of `watch` and of the event for each
//! applied write.

use crate::{Dot, Hlc, Kind, Sibling};
use chinwag_base::{Key, Value};

/// The effect of one write or transferred cell on what readers see, which may be no effect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    pub key: Key,
    /// The write that caused the change. `None` for removals found in a state transfer,
    /// which doesn't name their writer.
    pub dot: Option<Dot>,
    /// The write's timestamp, by the writer's clock. In a state transfer, only register values have one.
    pub hlc: Option<Hlc>,
    /// What readers see of the write.
    pub what: ChangeKind,
    /// The register's values that the change has removed, but for those with a lease. The winner is last.
    pub replaced: Vec<Sibling>,
    /// Whether this replica made the write.
    pub local: bool,
}

/// What a write changed for the readers of a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ChangeKind {
    /// A register received a value.
    Set {
        value: Value,
        /// The values that the new value replaced on this replica.
        was: Vec<Value>,
        /// Whether the register also has concurrently written values.
        concurrent: bool,
        /// Whether readers now see this value, rather than a concurrent value.
        shown: bool,
    },
    /// Values of a register or elements of a set were removed, or a flag was disabled.
    Deleted {
        /// The kind of the deleted content.
        kind: Kind,
        /// The removed values. A flag has none.
        was: Vec<Value>,
        /// Whether the key still has concurrently written values of this kind.
        survives: bool,
    },
    Incremented {
        /// The change of the total on this replica.
        /// Entries carry sums, so one entry may include several increments.
        by: i128,
        total: i128,
    },
    Reset {
        /// The amount removed.
        taken: i128,
        /// The remainder: increments that the reset hadn't seen.
        total: i128,
    },
    /// A set received a new element.
    Added {
        element: Value,
    },
    /// An element was removed from a set.
    Removed {
        element: Value,
    },
    Enabled,
    /// No visible change: the entry's content had already been replaced, removed or counted.
    NoEffect,
}
