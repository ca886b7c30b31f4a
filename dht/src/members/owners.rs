//! Chooses the *owners* of a record: the members that must store it, five by default. "Nearest" means the XOR
//! distance between the ids of a member and the record, and a *stray* is a copy on a member that is no owner.
//!
//! A cell is small, and belongs to the nearest members that are online. Copying all blobs of a member that is
//! off for a night would cost far more, so an offline member still owns its blobs for
//! [`Config::absence_grace`](crate::Config::absence_grace). Meanwhile puts and gets ask the nearest online
//! members, and those that aren't owners keep their blobs as strays. If most owners of a blob are offline,
//! the next online members become owners as well, so that it stays available.

use super::Members;
use crate::distance::Id;
use crate::record::RecordKind;
use crate::space::Space;
use chinwag_base::NodeId;

impl Members {
    /// The members that must hold a record, nearest first. Some owners of a blob may be offline.
    pub(crate) fn owners(&self, id: &Id, kind: RecordKind) -> Vec<NodeId> {
        let k = self.owners_per_record;
        let online = self.ranking(id, kind, k);
        if kind == RecordKind::Cell {
            return online;
        }
        // The members that went offline recently compete with the online ones for the `k` places.
        let mut owners = self.absences.nearest(id, k, &|node| self.stores(node, kind));
        if owners.is_empty() {
            return online;
        }
        owners.extend(&online);
        owners.sort_by_cached_key(|node| id.distance(&Id::of_node(node)));
        owners.dedup(); // A connecting member may be absent too.
        owners.truncate(k);
        // For example, if four of five owners are offline, a second online member becomes a sixth owner.
        let online_owners_min = (k / 2).max(1);
        for node in online.into_iter().take(online_owners_min) {
            if !owners.contains(&node) {
                owners.push(node);
            }
        }
        owners
    }

    /// The members that a put or get asks first, nearest first.
    pub(crate) fn online_owners(&self, id: &Id, kind: RecordKind) -> Vec<NodeId> {
        self.ranking(id, kind, self.owners_per_record)
    }

    /// The `k` nearest online members that store this kind of record.
    pub(crate) fn ranking(&self, id: &Id, kind: RecordKind, k: usize) -> Vec<NodeId> {
        self.placement.nearest_where(id, k, &|node| self.stores(node, kind))
    }

    /// Number of owners that a record has now.
    pub(crate) fn online_owner_count(&self, kind: RecordKind) -> usize {
        let excluded = self.spaces.keys().filter(|node| !self.stores(node, kind) && self.can_own(node));
        self.owners_per_record.min(self.placement.len().saturating_sub(excluded.count()))
    }

    /// Number of owners that a record has while every member is online.
    pub(crate) fn full_owner_count(&self, kind: RecordKind) -> usize {
        let online = self.online_owner_count(kind);
        online + self.unavailable_owners(kind).take(self.owners_per_record - online).count()
    }

    /// The members that are offline or leaving, and would otherwise store this kind of record.
    pub(crate) fn unavailable_owners(&self, kind: RecordKind) -> impl Iterator<Item = NodeId> + '_ {
        self.unavailable_members().filter(move |node| self.stores(node, kind))
    }

    fn stores(&self, node: &NodeId, kind: RecordKind) -> bool {
        kind == RecordKind::Cell || self.space(node).is_none_or(|space| space.stores_blobs)
    }
}

/// Room for blobs. A member that hasn't announced its space is assumed to have room.
impl Members {
    /// Records the space of a connected peer or of this node.
    /// Returns whether the owners of blobs have changed.
    pub(crate) fn set_space(&mut self, node: NodeId, space: Space) -> bool {
        let stored_blobs = self.stores(&node, RecordKind::Blob);
        if node == self.me || self.is_connected(&node) {
            self.spaces.insert(node, space);
        }
        stored_blobs != self.stores(&node, RecordKind::Blob)
    }

    pub(crate) fn space(&self, node: &NodeId) -> Option<Space> {
        self.spaces.get(node).copied()
    }

    pub(crate) fn has_room(&self, node: &NodeId, bytes: usize) -> bool {
        self.space(node).is_none_or(|space| space.free_bytes >= bytes as u64)
    }

    pub(crate) fn is_full(&self, node: &NodeId) -> bool {
        self.space(node).is_some_and(Space::is_full)
    }
}
