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

    /// Allows asking `peer` for a repair again, after it has reconnected.
    pub(super) fn on_peer_connected(&mut self, peer: NodeId) {
        self.tried.remove(&peer);
    }

    /// Records that cells are still damaged after a repair from `peer`.
    pub(super) fn mark_peer_failed(&mut self, peer: NodeId) {
        self.tried.insert(peer);
    }

    /// The next peer to ask for the damaged cells, if any.
    pub(super) fn next_source_peer(&self, cx: &Context, state: &State) -> Option<NodeId> {
        let mut untried = state.transfer_sources().into_iter().filter(|(id, _)| !self.tried.contains(id));
        untried.find(|(_, peer)| self.can_repair(cx, state, peer)).map(|(id, _)| id)
    }

    /// Whether every other member has been asked for the damaged cells without success.
    pub(super) fn have_all_members_failed(&self, cx: &Context, state: &State) -> bool {
        state.members().are_known()
            && state.members().others().all(|member| self.tried.contains(&member.node))
            && self.began + SESSION_TIMEOUT <= cx.now()
    }

    /// Whether `peer` can repair a damaged cell: the peer must cover the whole local clock, or its cell could
    /// lack some of the lost writes. The exception is when all members are connected and no peer has the
    /// uncovered writes.
    fn can_repair(&self, cx: &Context, state: &State, peer: &Peer) -> bool {
        let replica = state.replica();
        // Ignore this process's own writes: they came after the damage, so they aren't lost.
        let lacking = replica.clock().minus(peer.known_clock()).filter(|(replica, _)| *replica != cx.me());
        let dots = lacking.flat_map(|(replica, counters)| counters.map(move |n| Dot::new(replica, n)));
        let dots: Vec<Dot> = dots.take(CHUNK_ENTRIES_MAX + 1).collect();
        if dots.is_empty() {
            return true;
        }
        // A summary shows what a peer covers only if its clock digest equals the local digest. Such a peer
        // may cover more than `known` says, because the local clock caught up after the summary arrived.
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
