//! The topology: the online members that this node dials.
//!
//! Up to [`Config::mesh_max`] members form a *full mesh*, in which every member connects to every other.
//! Among a thousand members that would cost each daemon a thousand connections, so a larger overlay is a
//! *partial mesh*. A member then dials only its eight *subjects*, which are its successors on the eight
//! [`Rings`] and which it pings anyway, and four further successors, its *neighbours*. About as many members
//! dial it, which gives about 24 connections at any size.
//!
//! Each ring is another random order of the members, so an update still reaches all members in a few hops.
//! (HyParView, Leitão, Pereira, Rodrigues 2007, keeps few connections for the same reason and shuffles them;
//! here they follow from the rings, so members with equal member lists agree on them.)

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
        // This leaves the default in `self`, a full mesh, which stays if the overlay is small enough.
        let (threshold, before) = match std::mem::take(self) {
            Topology::FullMesh => (largest_full_mesh(config), BTreeSet::new()),
            Topology::PartialMesh { neighbours, .. } => (config.mesh_max, neighbours),
        };
        if rings.len() <= threshold {
            return Vec::new();
        }
        let subjects = rings.subjects(config.rings);
        let neighbours = rings.nearest_successors(config.rings / 2, &subjects);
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
