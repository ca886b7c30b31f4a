//! Items: the live values of a cell, each signed by the member that has written it.

use chinwag_base::{NodeId, Signature, Value, WallTime};
use chinwag_crdt::{Dot, Hlc, Kind, UNSIGNED};
use serde::{Deserialize, Serialize};

/// The content of one live dot. If two items have the same dot, the lesser item wins, and an item signed by the dot's
/// own node sorts first.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Item {
    /// The member that signed the item; `None` if that is the node named in the item's dot.
    signer: Option<Box<NodeId>>,
    /// The value or element.
    pub(super) payload: Payload,
    /// The expiry that the item's writer chose; `None` for never. A record is kept as long as any live item requires,
    /// so the record's expiry doesn't depend on the order in which items arrive.
    pub(super) expires: Option<WallTime>,
    pub(super) signature: Signature,
}

/// A value of a register or an element of a set.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Payload {
    /// A register value, and when it was put, by its writer's clock.
    Value(Hlc, Value),
    /// An element of a set.
    Element(Value),
}

impl Item {
    /// An item that isn't signed yet.
    pub(super) const fn new(payload: Payload, expires: Option<WallTime>) -> Self {
        Item { signer: None, payload, expires, signature: UNSIGNED }
    }

    /// Returns the member that signed this item, which is stored under `dot`.
    pub(super) fn signer(&self, dot: &Dot) -> NodeId {
        self.signer.as_deref().copied().unwrap_or(dot.replica.node)
    }

    /// Sets the item's signer. The dot's own node is stored as `None`, so that each item has only one encoding.
    pub(super) fn set_signer(&mut self, dot: &Dot, signer: NodeId) {
        self.signer = (signer != dot.replica.node).then(|| Box::new(signer));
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
