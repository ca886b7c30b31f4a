//! The difference between this node and a peer, from the clocks already exchanged; sends nothing.

use crate::state::State;
use chinwag_base::{Digest, Key, NodeId};
use std::collections::BTreeMap;

/// The difference between a peer and this node. It uses what the peer is *known* to hold, which may be slightly less than it
/// does.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Diff {
    /// Whether the peer is known to hold exactly our state.
    pub in_sync: bool,
    /// Whether it has sent any part of its clock.
    pub has_reported: bool,
    /// The digest of its state, as last received.
    pub digest: Option<Digest>,
    /// Number of writes that we hold and the peer is not known to hold.
    pub they_lack: u64,
    /// The keys of the missing writes that are still in our log, each with the number of writes.
    pub keys: BTreeMap<Key, u64>,
    /// Number of missing writes that are no longer in our log; the peer will need a state transfer.
    pub beyond_log: u64,
    /// Number of writes that the peer holds and we don't, by author.
    pub we_lack: BTreeMap<NodeId, u64>,
    /// Whether its clock exceeded the limit, so that we may lack more.
    pub is_truncated: bool,
}

/// The difference to a connected peer; `None` if it isn't connected, because nothing is known about it.
pub(crate) fn diff(state: &State, peer: NodeId) -> Option<Diff> {
    let peer = state.peers().get(&peer)?;
    let (replica, ours) = (state.replica(), state.replica().clock());
    let mut diff = Diff {
        in_sync: state.is_in_sync(peer),
        has_reported: peer.has_reported(),
        digest: peer.summary().map(|summary| summary.state),
        is_truncated: peer.is_truncated(),
        ..Diff::default()
    };
    for (replica, span) in peer.known().minus(ours) {
        *diff.we_lack.entry(replica.node).or_default() += span.end() - span.start() + 1;
    }
    if diff.in_sync {
        return Some(diff);
    }
    diff.they_lack = ours.count_minus(peer.known());
    let mut logged = 0;
    for (_, dot) in
        replica.logged_after(0).filter(|(_, dot)| !peer.covers(*dot) && replica.bundle(*dot).is_some())
    {
        logged += 1;
        if let Some(entry) = replica.entry(dot) {
            *diff.keys.entry(entry.key.clone()).or_default() += 1;
        }
    }
    diff.beyond_log = diff.they_lack.saturating_sub(logged);
    Some(diff)
}
