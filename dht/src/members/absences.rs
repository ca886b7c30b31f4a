//! The members that went offline recently, and still own their blobs.
//!
//! For example, bob closes his laptop for the night. Copying all his blobs to other members would be wasted,
//! so he stays their owner for a *grace period*, which is a day by default (`owners.rs`). He stays listed
//! here after it has ended, so that further news of his absence doesn't start another one.

use crate::distance::Id;
use crate::placement::Placement;
use chinwag_base::{Moment, NodeId};
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(super) struct Absences {
    /// The end of each offline member's grace period; `None` once it has ended.
    grace_ends: BTreeMap<NodeId, Option<Moment>>,
    /// The members within their grace period.
    placement: Placement,
    /// No grace period ends before this time.
    next_end: Option<Moment>,
}

impl Absences {
    /// Records that a member is offline. Returns whether its grace period starts.
    pub(super) fn insert(&mut self, node: NodeId, grace_ends: Moment) -> bool {
        if self.grace_ends.contains_key(&node) {
            return false;
        }
        self.grace_ends.insert(node, Some(grace_ends));
        // All grace periods are equally long, so they end in the order in which they start.
        self.next_end.get_or_insert(grace_ends);
        self.placement.insert(node)
    }

    /// Forgets a member that is online or gone. Returns whether it was within its grace period.
    pub(super) fn remove(&mut self, node: &NodeId) -> bool {
        self.grace_ends.remove(node).is_some() && self.placement.remove(node)
    }

    /// Ends the grace periods that are over. Returns whether there was one.
    pub(super) fn expire(&mut self, now: Moment) -> bool {
        if self.next_end.is_none_or(|end| end > now) {
            return false;
        }
        let mut has_changed = false;
        for (node, end) in &mut self.grace_ends {
            if end.take_if(|end| *end <= now).is_some() {
                has_changed |= self.placement.remove(node);
            }
        }
        self.next_end = self.grace_ends.values().flatten().min().copied();
        has_changed
    }

    /// The `k` nearest of the members within their grace period for which `is_eligible` holds.
    pub(super) fn nearest(&self, id: &Id, k: usize, is_eligible: &dyn Fn(&NodeId) -> bool) -> Vec<NodeId> {
        self.placement.nearest_where(id, k, is_eligible)
    }
}
