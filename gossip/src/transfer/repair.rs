//! Chooses the peer from which cells that were damaged on our disk are restored.

use super::SESSION_TIMEOUT;
use crate::Summary;
use crate::context::Context;
use crate::peer::Peer;
use crate::state::State;
use chinwag_base::{Moment, NodeId};
use chinwag_crdt::Clock;
use chinwag_crdt::loss::can_repair;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug)]
pub(super) struct Repair {
    /// Peers that couldn't supply all damaged cells, and whether each was settled when it was asked.
    tried: BTreeMap<NodeId, bool>,
    /// Whether the peer of the last request was settled then.
    was_source_settled: bool,
    /// When this process started.
    began: Moment,
    /// When a peer last connected.
    connected_at: Moment,
}

impl Repair {
    pub(super) fn new(now: Moment) -> Self {
        Repair { tried: BTreeMap::new(), was_source_settled: false, began: now, connected_at: now }
    }

    /// Allows asking `peer` for a repair again, after it has reconnected.
    pub(super) fn on_peer_connected(&mut self, now: Moment, peer: NodeId) {
        self.connected_at = now;
        self.tried.remove(&peer);
    }

    pub(super) fn on_request(&mut self, state: &State, peer: NodeId) {
        self.was_source_settled = is_settled(state, peer);
    }

    /// Records that cells are still damaged after a repair from `peer`.
    pub(super) fn mark_peer_failed(&mut self, peer: NodeId) {
        self.tried.insert(peer, self.was_source_settled);
    }

    /// Whether asking `peer` again is useless. A peer that has settled since may have recovered from the same
    /// damage.
    fn has_failed(&self, state: &State, peer: NodeId) -> bool {
        self.tried.get(&peer).is_some_and(|was_settled| *was_settled || !is_settled(state, peer))
    }

    /// The next peer to ask for the damaged cells, if any.
    pub(super) fn next_source_peer(&self, cx: &Context, state: &State) -> Option<NodeId> {
        let mut untried = state.transfer_sources().into_iter().filter(|(id, _)| !self.has_failed(state, *id));
        let ours = state.replica().clock();
        let elsewhere = self.writes_elsewhere(cx, state);
        untried
            .find(|(_, peer)| can_repair(cx.me(), ours, peer.known_clock(), elsewhere.as_ref()))
            .map(|(id, _)| id)
    }

    /// Whether every other member has been asked for the damaged cells without success.
    pub(super) fn have_all_members_failed(&self, cx: &Context, state: &State) -> bool {
        state.members().are_known()
            && state.members().others().all(|member| self.has_failed(state, member.node))
            && self.began + SESSION_TIMEOUT <= cx.now()
    }

    /// Whether each peer's clock covers its values. An unsettled peer may have one beyond its clock, and a
    /// peer with the same damage one in its log. So peers that differ get time to exchange these.
    fn have_peers_exchanged(&self, cx: &Context, state: &State) -> bool {
        let summaries = || state.peers().values().filter_map(Peer::summary);
        let are_equal = summaries().map(|it| it.both()).collect::<BTreeSet<_>>().len() == 1;
        are_equal || self.connected_at + SESSION_TIMEOUT <= cx.now()
    }

    /// The writes of all members that may have the damaged cells; `None` until all have reported their
    /// clocks.
    fn writes_elsewhere(&self, cx: &Context, state: &State) -> Option<Clock> {
        if !state.members().are_known() || cx.now() < self.began + cx.config().round * 3 {
            return None;
        }
        if state.members().others().any(|member| !state.peers().contains_key(&member.node)) {
            return None;
        }
        let replica = state.replica();
        let mut writes = Clock::new();
        for (_, peer) in state.peers().iter().filter(|(id, _)| !self.has_failed(state, **id)) {
            // If the local clock has caught up since this summary, the peer covers more than it has reported.
            if peer.summary().is_some_and(|summary| summary.clock == replica.clock_digest()) {
                writes.merge(replica.clock());
            } else if peer.has_reported_all() {
                writes.merge(peer.known_clock());
            } else {
                return None;
            }
        }
        self.have_peers_exchanged(cx, state).then_some(writes)
    }
}

fn is_settled(state: &State, peer: NodeId) -> bool {
    summary_of(state, peer).is_some_and(|summary| !summary.unsettled)
}

fn summary_of(state: &State, peer: NodeId) -> Option<Summary> {
    state.peers().get(&peer)?.summary()
}
