//! The difference between this node and a peer, from the clocks already exchanged; sends nothing.

use crate::state::State;
use chinwag_base::{Digest, Key, NodeId};
use std::collections::BTreeMap;

/// The difference between a peer and this node. It is based on the peer's *known* clock, which may lag
/// slightly behind the peer.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Diff {
    /// Whether the peer is known to have exactly this node's state.
    pub in_sync: bool,
    /// Whether the peer has sent any part of its clock.
    pub has_reported: bool,
    /// The last state digest received from the peer.
    pub digest: Option<Digest>,
    /// Number of writes that this node has and the peer is not known to have.
    pub they_lack: u64,
    /// The keys of the missing writes that are still in our log, each with the number of writes.
    pub keys: BTreeMap<Key, u64>,
    /// Number of missing writes that are no longer in our log; the peer will need a state transfer.
    pub beyond_log: u64,
    /// Number of writes that the peer has and this node lacks, by author.
    pub we_lack: BTreeMap<NodeId, u64>,
    /// Whether the peer's clock exceeded the size limit, so that this node may lack more than `we_lack`
    /// shows.
    pub is_truncated: bool,
}

/// Computes the difference to `peer`. Returns `None` for an unconnected peer, whose clock is unknown.
pub(crate) fn diff(state: &State, peer: NodeId) -> Option<Diff> {
    let peer = state.peers().get(&peer)?;
    let replica = state.replica();
    let ours = state.replica().clock();
    let mut diff = Diff {
        in_sync: state.is_in_sync(peer),
        has_reported: peer.has_reported(),
        digest: peer.summary().map(|summary| summary.state),
        is_truncated: peer.is_truncated(),
        ..Diff::default()
    };
    for (replica, span) in peer.known_clock().minus(ours) {
        *diff.we_lack.entry(replica.node).or_default() += span.end() - span.start() + 1;
    }
    if diff.in_sync {
        return Some(diff);
    }
    diff.they_lack = ours.count_minus(peer.known_clock());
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
