//! All events of a node: the one stream that feeds logs, `watch`, the API and the simulator's checkers.
//!
//! Most events come from one of the three protocols, such as "bob is down" from membership. The node adds
//! those of the mail, and one for a received message (a *frame*) that it passes to none of them.

use crate::wire::WireError;
use chinwag_base::{Lane, NodeId};

/// An event of membership, replication or the DHT, or of the node itself.
#[derive(Debug, Clone, PartialEq)]
pub enum Event {
    Membership(chinwag_membership::Event),
    Gossip(chinwag_gossip::Event),
    Dht(chinwag_dht::Event),
    Mail(crate::mail::Event),
    FrameRefused { from: NodeId, lane: Lane, why: FrameError },
}

/// The reason why a frame was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// The frame can't be decoded.
    #[error(transparent)]
    Wire(#[from] WireError),
    /// This kind of frame isn't allowed on the lane on which it arrived.
    #[error("this kind of frame is not allowed on this lane")]
    Lane,
    /// The frame contains entries that their author hasn't signed for this overlay.
    #[error("it has entries without a valid signature of their author")]
    Signature,
}
