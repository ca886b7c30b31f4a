//! Leaving the overlay for good.
//!
//! 1. The node asks each connected peer whether it is leaving too ([`Message::Leaving`]). Of two nodes that leave at the same time,
//!    the later one receives a yes from the other, so they never both hand their data over to each other.
//! 2. The caller hands the node's data over to the peers that stay.
//! 3. The node sends its signed leave to its peers. A peer adds it to its roll only once it is on disk, and then sends it to all
//!    its peers, as any notice. So when the node's own roll has the leave, another member has stored it, and the key can be erased.

use crate::Event;
use crate::membership::Membership;
use crate::message::Message;
use chinwag_base::{Eviction, Lane, Moment, NodeId, Notice, WallTime};
use rand::RngExt;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Our own attempt to leave, and the leaves of peers that wait for the disk.
#[derive(Debug, Default)]
pub(crate) struct Leaves {
    own: Option<Attempt>,
    /// By member: the serial number of the first snapshot with its leave, and the leave.
    unstored: BTreeMap<NodeId, (u64, Arc<Notice>)>,
}

#[derive(Debug)]
struct Attempt {
    nonce: u64,
    /// For each peer that has answered, whether it is leaving too.
    answers: BTreeMap<NodeId, bool>,
    /// The signed leave, once it is sent.
    notice: Option<Arc<Notice>>,
}

impl Leaves {
    /// The leaves that are in a snapshot, and not yet in the roll.
    pub(crate) fn unstored(&self) -> impl Iterator<Item = &Arc<Notice>> {
        self.unstored.values().map(|(_, leave)| leave)
    }
}

impl Membership {
    /// Whether a peer is leaving too; `None` if it hasn't answered, or this node isn't leaving.
    pub fn is_leaving_too(&self, peer: &NodeId) -> Option<bool> {
        self.leaves.own.as_ref()?.answers.get(peer).copied()
    }

    /// Signs this node's leave. It has no effect until it is passed to [`Input::Leave`](crate::Input::Leave), or to
    /// [`Input::Notices`](crate::Input::Notices) to leave without a peer's confirmation.
    pub fn sign_leave(&self, at: WallTime) -> Arc<Notice> {
        let me = self.me.identity();
        Arc::new(Notice::Eviction(Eviction::leave(&me.keypair, me.grant.clone(), me.name.clone(), at)))
    }

    pub(crate) fn on_leaving(&mut self, is_leaving: bool) {
        self.leaves.own =
            is_leaving.then(|| Attempt { nonce: self.rng.random(), answers: BTreeMap::new(), notice: None });
        self.connected().collect::<Vec<_>>().into_iter().for_each(|peer| self.announce_leave(peer));
    }

    pub(crate) fn on_leave(&mut self, notice: Arc<Notice>) {
        let Some(attempt) = &mut self.leaves.own else { return };
        attempt.notice = Some(notice);
        self.connected().collect::<Vec<_>>().into_iter().for_each(|peer| self.announce_leave(peer));
    }

    /// Sends a peer the present step of our attempt to leave, if there is one.
    pub(crate) fn announce_leave(&mut self, peer: NodeId) {
        let message = match &self.leaves.own {
            None => return,
            Some(Attempt { notice: Some(notice), .. }) => Message::Notices(vec![notice.clone()]),
            Some(Attempt { nonce, .. }) => Message::Leaving { nonce: *nonce },
        };
        self.send(peer, Lane::Bulk, message);
    }

    pub(crate) fn on_peer_leaving(&mut self, from: NodeId, nonce: u64) {
        self.send(from, Lane::Bulk, Message::LeavingAck { nonce, is_leaving: self.leaves.own.is_some() });
    }

    pub(crate) fn on_leaving_ack(&mut self, from: NodeId, nonce: u64, is_leaving: bool) {
        let is_member = self.view.get(&from).is_some();
        if let Some(attempt) = self.leaves.own.as_mut().filter(|own| own.nonce == nonce && is_member) {
            attempt.answers.insert(from, is_leaving);
        }
    }

    /// Handles notices from a peer. The peer's own leave waits for the disk.
    pub(crate) fn on_notices(&mut self, now: Moment, from: NodeId, notices: Vec<Arc<Notice>>) {
        let (mut own, others): (Vec<_>, Vec<_>) =
            notices.into_iter().partition(|notice| notice.is_leave() && notice.node() == from);
        self.learn_notices(now, from, others);
        let is_new = self.view.get(&from).is_some() && !self.leaves.unstored.contains_key(&from);
        let Some(leave) = own.pop().filter(|_| is_new) else { return };
        if leave.verify(self.config.overlay).is_err() {
            return self.event(Event::FrameRefused { from, why: "a leave without a valid signature" });
        }
        self.leaves.unstored.insert(from, (u64::MAX, leave.clone()));
        let serial = self.store(now);
        self.leaves.unstored.insert(from, (serial, leave));
    }

    /// Adds the leaves to the roll that are in the snapshot with this serial number.
    pub(crate) fn accept_stored_leaves(&mut self, now: Moment, serial: u64) {
        let (stored, unstored): (BTreeMap<_, _>, _) = std::mem::take(&mut self.leaves.unstored)
            .into_iter()
            .partition(|(_, (first, _))| *first <= serial);
        self.leaves.unstored = unstored;
        if !stored.is_empty() {
            self.learn_notices(now, self.me.id(), stored.into_values().map(|(_, leave)| leave).collect());
        }
    }
}
