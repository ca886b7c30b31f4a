//! Chooses the peer from which cells that were damaged on our disk are restored.

use super::SESSION_TIMEOUT;
use crate::context::Context;
use crate::peer::Peer;
use crate::state::State;
use chinwag_base::limits::CHUNK_ENTRIES_MAX;
use chinwag_base::{Moment, NodeId};
use chinwag_crdt::Dot;
use std::collections::BTreeSet;

#[derive(Debug)]
pub(super) struct Repair {
    /// Peers that couldn't supply all damaged cells.
    tried: BTreeSet<NodeId>,
    /// When this process started.
    began: Moment,
}

impl Repair {
    pub(super) fn new(now: Moment) -> Self {
        Repair { tried: BTreeSet::new(), began: now }
    }

    /// A peer has reconnected, so it may be asked again.
    pub(super) fn connected(&mut self, peer: NodeId) {
        self.tried.remove(&peer);
    }

    /// Cells are still damaged after a transfer from this peer.
    pub(super) fn failed(&mut self, peer: NodeId) {
        self.tried.insert(peer);
    }

    /// The peer to ask next.
    pub(super) fn source(&self, cx: &Context, state: &State) -> Option<NodeId> {
        let mut untried = state.transfer_sources().into_iter().filter(|(id, _)| !self.tried.contains(id));
        untried.find(|(_, peer)| self.can_repair(cx, state, peer)).map(|(id, _)| id)
    }

    /// Whether every member has been asked without success.
    pub(super) fn is_hopeless(&self, cx: &Context, state: &State) -> bool {
        state.members().others().all(|member| self.tried.contains(&member.node))
            && self.began + SESSION_TIMEOUT <= cx.now()
    }

    /// Whether a peer can repair a damaged cell. Our clock still covers the cell's former content, so the peer must
    /// cover all of that too; otherwise its cell could lack some of it. The exception: all members are connected, and
    /// no peer covers the missing dots.
    fn can_repair(&self, cx: &Context, state: &State, peer: &Peer) -> bool {
        let replica = state.replica();
        // Our own writes since the disk was read are in the remaining cell.
        let lacking = replica.clock().minus(peer.known()).filter(|(replica, _)| *replica != cx.me());
        let dots = lacking.flat_map(|(replica, counters)| counters.map(move |n| Dot::new(replica, n)));
        let dots: Vec<Dot> = dots.take(CHUNK_ENTRIES_MAX + 1).collect();
        if dots.is_empty() {
            return true;
        }
        // A summary alone doesn't show what its sender covers, unless its clock equals ours. It may then cover more than
        // is known, because our clock reached that state later.
        let ours = replica.clock_digest();
        let is_equal = |peer: &Peer| peer.summary().is_some_and(|summary| summary.clock == ours);
        let is_clock_reported = |peer: &Peer| peer.has_reported_all() || is_equal(peer);
        let may_come = |dot: Dot| {
            replica.bundle(dot).is_some()
                || state.peers().values().any(|peer| peer.covers(dot) || is_equal(peer))
        };
        self.began + cx.config().round * 3 <= cx.now()
            && state
                .members()
                .others()
                .all(|member| state.peers().get(&member.node).is_some_and(is_clock_reported))
            && dots.len() <= CHUNK_ENTRIES_MAX
            && !dots.into_iter().any(may_come)
    }
}
