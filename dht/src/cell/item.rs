//! Items: the live values of a cell, each signed by the member that has written it.

use chinwag_base::{Signature, Value, WallTime};
use chinwag_crdt::{Hlc, Kind, UNSIGNED};
use serde::{Deserialize, Serialize};

/// The content of one live dot, signed by the node that the dot names. If two items have the same dot, the
/// lesser item wins.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Item {
    /// The value or element.
    pub(super) payload: Payload,
    /// The expiry that the item's writer chose; `None` for never. A record is kept as long as any live item
    /// requires, so the record's expiry doesn't depend on the order in which items arrive.
    pub(super) expires: Option<WallTime>,
    pub(super) signature: Signature,
}

/// A value of a register or an element of a set.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Payload {
    /// A register value, and when it was put, by its writer's clock.
    Value(Hlc, Value),
    Element(Value),
}

impl Item {
    /// An item that isn't signed yet.
    pub(super) const fn new(payload: Payload, expires: Option<WallTime>) -> Self {
        Item { payload, expires, signature: UNSIGNED }
    }

    pub(super) fn kind(&self) -> Kind {
        match self.payload {
            Payload::Value(..) => Kind::Register,
            Payload::Element(_) => Kind::Set,
        }
    }

    pub(super) fn len(&self) -> usize {
        match &self.payload {
            Payload::Value(_, value) | Payload::Element(value) => value.as_bytes().len(),
        }
    }
}
