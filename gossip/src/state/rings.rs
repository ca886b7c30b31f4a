//! The order of the connected peers on the first three of membership's hash rings.
//!
//! Suppose that one ring reads ada, cleo, bob. Then cleo is ada's *successor* on it. Membership pings a
//! member's successors, so it keeps these connections even in a partial mesh. A message that each member
//! passes to its successor therefore reaches all members, and with three rings it does so in a few hops.

use chinwag_base::NodeId;
use chinwag_base::limits::FORWARD_RINGS;
use chinwag_base::rings::{RINGS, positions};
use std::collections::BTreeMap;

#[derive(Debug)]
pub(crate) struct Rings {
    own: [u64; RINGS],
    /// The positions of the connected peers.
    peers: BTreeMap<NodeId, [u64; RINGS]>,
}

impl Rings {
    pub(crate) fn new(me: NodeId) -> Self {
        Rings { own: positions(&me), peers: BTreeMap::new() }
    }

    pub(crate) fn insert(&mut self, peer: NodeId) {
        self.peers.insert(peer, positions(&peer));
    }

    pub(crate) fn remove(&mut self, peer: NodeId) {
        self.peers.remove(&peer);
    }

    /// The nearest candidate on each ring. If an earlier ring has chosen that peer, the one after it is
    /// taken, so up to three candidates are all chosen.
    pub(crate) fn successors(&self, is_candidate: impl Fn(NodeId) -> bool) -> Vec<NodeId> {
        let mut candidates: Vec<_> = self.peers.iter().filter(|(id, _)| is_candidate(**id)).collect();
        let mut chosen = Vec::new();
        for ring in 0..FORWARD_RINGS {
            let distances = candidates.iter().map(|(_, at)| at[ring].wrapping_sub(self.own[ring]));
            let Some((nearest, _)) = distances.enumerate().min_by_key(|(_, distance)| *distance) else {
                break;
            };
            let (id, _) = candidates.swap_remove(nearest);
            chosen.push(*id);
        }
        chosen
    }
}
