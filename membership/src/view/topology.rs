//! The topology: the online members that this node dials.
//!
//! Up to [`Config::mesh_max`] members form a full mesh, where an update is one hop from every
//! member. Beyond that, a full mesh would cost each daemon hundreds of connections, growing with the square
//! of the overlay. A member then dials only its K subjects and one more *neighbour* on half of the rings. Its
//! observers and the members that have it as a neighbour dial it, which gives about 3K connections. The rings
//! are independent random permutations, and a union of random cycles is an expander: an update crosses it in
//! a few hops. (HyParView, Leitão, Pereira, Rodrigues 2007, keeps small active views for the same reason and
//! shuffles them; here they follow from the rings, so members with equal views agree on them.)

use crate::config::Config;
use crate::view::rings::Rings;
use chinwag_base::NodeId;
use std::collections::BTreeSet;

#[derive(Debug, Default)]
pub(super) enum Topology {
    #[default]
    FullMesh,
    PartialMesh {
        subjects: BTreeSet<NodeId>,
        /// Dialled besides the subjects, so that updates have paths that don't depend on the failure
        /// detector.
        neighbours: BTreeSet<NodeId>,
    },
}

impl Topology {
    /// Follows a change of the rings, and returns the new neighbours. The thresholds for leaving and
    /// returning to a full mesh differ, so that a single member that joins and leaves doesn't cause mass
    /// dialling.
    pub(super) fn update(&mut self, rings: &Rings, config: &Config) -> Vec<NodeId> {
        let (threshold, before) = match std::mem::take(self) {
            Topology::FullMesh => (largest_full_mesh(config), BTreeSet::new()),
            Topology::PartialMesh { neighbours, .. } => (config.mesh_max, neighbours),
        };
        if rings.len() <= threshold {
            return Vec::new();
        }
        let subjects = rings.subjects(config.rings);
        let neighbours = rings.neighbours(config.rings / 2, &subjects);
        let new = neighbours.difference(&before).copied().collect();
        *self = Topology::PartialMesh { subjects, neighbours };
        new
    }

    pub(super) fn is_partial(&self) -> bool {
        matches!(self, Topology::PartialMesh { .. })
    }

    /// Whether this node keeps a connection to an online member.
    pub(super) fn includes(&self, id: &NodeId) -> bool {
        match self {
            Topology::FullMesh => true,
            Topology::PartialMesh { subjects, neighbours } => {
                subjects.contains(id) || neighbours.contains(id)
            }
        }
    }
}

/// The number of online members up to which a growing overlay stays a full mesh.
fn largest_full_mesh(config: &Config) -> usize {
    config.mesh_max + config.mesh_max / 8
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_base::OverlayId;
    use chinwag_base::limits::PUSH_PEERS_MAX;

    #[test]
    fn a_writer_pushes_directly_in_every_full_mesh() {
        let config = Config::new(OverlayId::from_bytes([1; 16]));
        assert_eq!(largest_full_mesh(&config), PUSH_PEERS_MAX + 1);
    }
}
