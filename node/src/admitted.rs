//! The grants and protocol versions of the connected peers, and the roles that follow from them.
//!
//! A peer can withhold its member record, so membership alone doesn't notice when its rights change.

use chinwag_base::{Grant, NodeId, Role};
use std::collections::BTreeMap;

/// The grant and current role of each connected peer.
#[derive(Debug, Default)]
pub(crate) struct AdmittedPeers(BTreeMap<NodeId, AdmittedPeer>);

#[derive(Debug)]
struct AdmittedPeer {
    grant: Box<Grant>,
    version: u16,
    /// `None` once the peer is no longer a member, or too old. The peer's connection is then being closed.
    role: Option<Role>,
}

impl AdmittedPeers {
    pub(crate) fn insert(&mut self, peer: NodeId, grant: Box<Grant>, version: u16, role: Option<Role>) {
        self.0.insert(peer, AdmittedPeer { grant, version, role });
    }

    /// The protocol version of the connection to `peer`.
    pub(crate) fn version(&self, peer: &NodeId) -> Option<u16> {
        self.0.get(peer).map(|peer| peer.version)
    }

    pub(crate) fn role(&self, peer: &NodeId) -> Option<Role> {
        self.0.get(peer)?.role
    }

    pub(crate) fn remove(&mut self, peer: &NodeId) {
        self.0.remove(peer);
    }

    /// Whether a peer is still connected although it is no longer a member.
    pub(crate) fn is_excluded(&self, peer: &NodeId) -> bool {
        self.0.get(peer).is_some_and(|peer| peer.role.is_none())
    }

    /// Derives all roles again, and returns the peers whose role has changed.
    /// An excluded peer stays excluded until it reconnects.
    pub(crate) fn update_roles(
        &mut self,
        role_of: impl Fn(&Grant, u16) -> Option<Role>,
    ) -> Vec<(NodeId, Option<Role>)> {
        let mut changed = Vec::new();
        for (id, peer) in self.0.iter_mut().filter(|(_, peer)| peer.role.is_some()) {
            let role = role_of(&peer.grant, peer.version);
            if peer.role != role {
                peer.role = role;
                changed.push((*id, role));
            }
        }
        changed
    }
}
