//! Which peers are near in the network, and through which owner a chunk of a file reaches the others.
//!
//! A peer is *near* if its shortest round trip is at most [`NEAR_ROUND_TRIP_MAX`], and otherwise *far*. This
//! has nothing to do with the XOR distance of ids.
//!
//! For example, ada puts a file from a hotel, and the other owners are at home. All of them are far, so each
//! copy would cross the hotel's slow link. She therefore sends the bytes to only one of them, the *first
//! holder*, and tells the others to fetch the chunk there.
//!
//! If any owner is near, ada is probably at home herself, and the far owners are travelling. A copy through
//! one of those would cross its slow link twice, so she sends the bytes to each owner.

use super::Members;
use chinwag_base::rtt::NEAR_ROUND_TRIP_MAX;
use chinwag_base::{MemberState, NodeId};
use std::time::Duration;

impl Members {
    pub(crate) fn set_shortest_rtt(&mut self, peer: NodeId, rtt: Duration) {
        if let Some(peer) = self.peers.get_mut(&peer) {
            peer.shortest_rtt = Some(rtt);
        }
    }

    /// `None` unless the node is a connected peer that has answered a ping.
    pub(crate) fn shortest_rtt(&self, node: &NodeId) -> Option<Duration> {
        self.peers.get(node)?.shortest_rtt
    }

    pub(crate) fn is_far(&self, node: &NodeId) -> bool {
        self.shortest_rtt(node).is_some_and(|rtt| rtt > NEAR_ROUND_TRIP_MAX)
    }

    /// False for a peer that hasn't been measured.
    pub(crate) fn is_near(&self, node: &NodeId) -> bool {
        self.shortest_rtt(node).is_some_and(|rtt| rtt <= NEAR_ROUND_TRIP_MAX)
    }

    /// Whether both peers are measured, and `node` is clearly farther than `other`.
    pub(crate) fn is_farther(&self, node: &NodeId, other: &NodeId) -> bool {
        match (self.distance_class(node), self.distance_class(other)) {
            (Some(class), Some(other_class)) => class > other_class,
            _ => false,
        }
    }

    /// The shortest round trip, rounded to steps of a factor of √2. Without rounding, noise would change the
    /// first holder among the machines of one home, and the new one would be sent the same chunks again.
    fn distance_class(&self, node: &NodeId) -> Option<u32> {
        let rtt_ms = self.shortest_rtt(node)?.max(NEAR_ROUND_TRIP_MAX).as_millis();
        // The square doubles whenever the time grows by a factor of √2.
        Some(rtt_ms.pow(2).ilog2())
    }

    /// The one of a chunk's `owners` that gets its bytes from this node; `None` if all of them do.
    /// The order of the candidates is the same for each chunk, so no two sessions wait for each other.
    pub(crate) fn first_holder(&self, owners: &[NodeId]) -> Option<NodeId> {
        let measured = || owners.iter().copied().filter(|owner| self.shortest_rtt(owner).is_some());
        if measured().count() < 2 || !measured().all(|owner| self.is_far(&owner)) {
            return None;
        }
        measured().min_by_key(|owner| {
            let is_unfit = self.is_full(owner) || self.has_state(owner, MemberState::Suspect);
            (is_unfit, self.distance_class(owner), *owner)
        })
    }
}
