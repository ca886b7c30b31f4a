//! Items: the live values of a cell, each signed by the member that has written it.
//!
//! Each put creates one item, which the [`Cell`](crate::Cell) stores under the put's id, its *dot*. The item
//! is *live* until a later put or a delete removes it.

use chinwag_base::{Signature, Value, WallTime};
use chinwag_crdt::{Hlc, UNSIGNED};
use serde::{Deserialize, Serialize};

/// The content of one live dot, signed by the node that the dot names. If two items have the same dot, the
/// lesser item wins.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Item {
    /// When the value was put, by its writer's clock.
    pub(super) hlc: Hlc,
    pub(super) value: Value,
    /// The expiry that the item's writer chose; `None` for never. A record is kept as long as any live item
    /// requires, so the record's expiry doesn't depend on the order in which items arrive.
    pub(super) expires: Option<WallTime>,
    pub(super) signature: Signature,
}

impl Item {
    /// An item that isn't signed yet.
    pub(super) const fn new(hlc: Hlc, value: Value, expires: Option<WallTime>) -> Self {
        Item { hlc, value, expires, signature: UNSIGNED }
    }
}
