//! Leaving the overlay permanently.
//!
//! A node leaves by signing a *leave*, which all members keep in their *access list*, beside evictions and
//! grants. If it erased its key before any peer had stored that leave, it would stay an offline member. So it
//! takes three steps:
//!
//! 1. The node asks each connected peer whether it is leaving too ([`Message::Leaving`]). Of two nodes that
//!    leave at the same time, the later one receives a yes from the other, so they never both hand their data
//!    over to each other.
//! 2. The caller hands the node's data over to the peers that stay,
//!    and stores the signed leave for the next process.
//! 3. The node sends its signed leave to its peers. A peer adds it to its access list only once it is on
//!    disk, and then forwards it like any access change. So when the node's own list has the leave, another
//!    member has stored it, and the key can be erased.

use crate::context::{Context, Effect};
use crate::message::Message;
use crate::view::View;
use chinwag_base::{AccessChange, Lane, NodeId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// This node's attempt to leave, and the leaves of peers that aren't stored on disk yet.
#[derive(Debug, Default)]
pub(crate) struct PendingLeaves {
    own: Option<LeaveAttempt>,
    unstored: BTreeMap<NodeId, UnstoredLeave>,
}

#[derive(Debug)]
struct UnstoredLeave {
    /// The serial number of the first snapshot of the member list that contains the leave.
    serial: u64,
    leave: Arc<AccessChange>,
}

#[derive(Debug)]
struct LeaveAttempt {
    nonce: u64,
    /// For each peer that has answered, whether it is leaving too.
    answers: BTreeMap<NodeId, bool>,
    /// The signed leave, once it is sent.
    leave: Option<Arc<AccessChange>>,
}

/// Our own leave.
impl PendingLeaves {
    /// Begins or cancels an attempt to leave.
    pub(crate) fn set_leaving(&mut self, cx: &mut Context, is_leaving: bool) {
        if !is_leaving {
            self.own = None;
            return;
        }
        self.own = Some(LeaveAttempt { nonce: cx.nonce(), answers: BTreeMap::new(), leave: None });
        for peer in cx.peers() {
            self.announce(cx, peer);
        }
    }

    /// Sends our signed leave to all peers, during an attempt to leave.
    pub(crate) fn send_leave(&mut self, cx: &mut Context, leave: Arc<AccessChange>) {
        let Some(attempt) = &mut self.own else { return };
        attempt.leave = Some(leave);
        for peer in cx.peers() {
            self.announce(cx, peer);
        }
    }

    /// Sends `peer` our `Leaving` question, or our signed leave once it exists.
    /// Does nothing unless this node is leaving.
    pub(crate) fn announce(&self, cx: &mut Context, peer: NodeId) {
        let Some(attempt) = &self.own else { return };
        let message = match &attempt.leave {
            Some(leave) => Message::AccessChanges(vec![leave.clone()]),
            None => Message::Leaving { nonce: attempt.nonce },
        };
        cx.send(peer, Lane::Bulk, message);
    }

    /// Repeats the question for the peers that haven't answered, and the signed leave until a peer has stored
    /// it. A full send queue drops a frame without ending its connection.
    pub(crate) fn repeat(&self, cx: &mut Context, view: &View) {
        let Some(attempt) = &self.own else { return };
        if view.access().own_removal().is_some() {
            return;
        }
        for peer in cx.peers() {
            if attempt.leave.is_some() || !attempt.answers.contains_key(&peer) {
                self.announce(cx, peer);
            }
        }
    }

    pub(crate) fn on_ack(&mut self, view: &View, from: NodeId, nonce: u64, is_leaving: bool) {
        let Some(attempt) = &mut self.own else { return };
        if attempt.nonce == nonce && view.contains(&from) {
            attempt.answers.insert(from, is_leaving);
        }
    }

    /// Whether a peer is leaving too; `None` if it hasn't answered, or this node isn't leaving.
    pub(crate) fn is_leaving_too(&self, peer: &NodeId) -> Option<bool> {
        self.own.as_ref()?.answers.get(peer).copied()
    }
}

/// Leaves of peers.
impl PendingLeaves {
    pub(crate) fn on_leaving(&self, cx: &mut Context, from: NodeId, nonce: u64) {
        cx.send(from, Lane::Bulk, Message::LeavingAck { nonce, is_leaving: self.own.is_some() });
    }

    /// Verifies the leave of the peer `from`, and requests the snapshot `serial` to store the leave.
    pub(crate) fn on_leave(
        &mut self,
        cx: &mut Context,
        view: &View,
        from: NodeId,
        leave: Arc<AccessChange>,
        serial: u64,
    ) {
        if !view.contains(&from) || self.unstored.contains_key(&from) {
            return;
        }
        if leave.verify(cx.config().overlay).is_err() {
            return cx.refuse_frame(from, "a leave without a valid signature");
        }
        self.unstored.insert(from, UnstoredLeave { serial, leave });
        cx.effect(Effect::Snapshot);
    }

    /// The leaves that the next snapshot must contain, and that are not yet in the access list.
    pub(crate) fn unstored_leaves(&self) -> impl Iterator<Item = Arc<AccessChange>> + '_ {
        self.unstored.values().map(|unstored| unstored.leave.clone())
    }

    /// Takes the leaves that the durable snapshot `serial` contains, if any.
    pub(crate) fn take_stored_leaves(&mut self, serial: u64) -> Option<Vec<Arc<AccessChange>>> {
        let mut stored = Vec::new();
        for (id, unstored) in std::mem::take(&mut self.unstored) {
            if unstored.serial <= serial {
                stored.push(unstored.leave);
            } else {
                self.unstored.insert(id, unstored);
            }
        }
        if stored.is_empty() { None } else { Some(stored) }
    }
}
