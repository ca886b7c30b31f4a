//! The grants of the connected peers, and whether these still admit them.
//!
//! A *grant* is the certificate that makes a node a member, and the transport checks it when a connection
//! opens. Suppose that an admin evicts bob while he is connected. The member list may not show that, because
//! bob can withhold the record that would put him on it. So the node keeps the grant of each connection, and
//! checks all of them again whenever a member's rights change.

use chinwag_base::{Grant, NodeId};
use std::collections::BTreeMap;

/// The grant of each connected peer.
#[derive(Debug, Default)]
pub(crate) struct AdmittedPeers(BTreeMap<NodeId, AdmittedPeer>);

#[derive(Debug)]
struct AdmittedPeer {
    grant: Box<Grant>,
    /// False once the peer is no longer a member. The peer's connection is then being closed.
    is_admitted: bool,
}

impl AdmittedPeers {
    pub(crate) fn insert(&mut self, peer: NodeId, grant: Box<Grant>, is_admitted: bool) {
        self.0.insert(peer, AdmittedPeer { grant, is_admitted });
    }

    pub(crate) fn remove(&mut self, peer: &NodeId) {
        self.0.remove(peer);
    }

    /// Whether a peer is connected, and is still a member.
    pub(crate) fn contains(&self, peer: &NodeId) -> bool {
        self.0.get(peer).is_some_and(|peer| peer.is_admitted)
    }

    /// Checks all grants again, and returns the peers that are no longer admitted.
    /// Such a peer stays excluded until it reconnects.
    pub(crate) fn review(&mut self, admits: impl Fn(&Grant) -> bool) -> Vec<NodeId> {
        let mut excluded = Vec::new();
        for (id, peer) in &mut self.0 {
            if peer.is_admitted && !admits(&peer.grant) {
                peer.is_admitted = false;
                excluded.push(*id);
            }
        }
        excluded
    }
}
