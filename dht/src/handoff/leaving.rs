//! The hand-off before a node leaves for good.
//!
//! A leaving node removes itself from its placement, so all its records become strays and are offered to their next owners.
//! Its comparisons and offers announce the departure. Their receivers remove it from their placements too, and so keep the
//! records as owners instead of handing them back.
//!
//! A leaving node neither accepts nor confirms records. Otherwise two nodes that leave together could rely on each other.

use crate::Dht;
use chinwag_base::NodeId;

impl Dht {
    /// Number of records on this node that no other member has confirmed to hold durably since [`Input::Leaving`]; without that
    /// input, all records. At 0 the node may leave. It rises again when the owners change.
    ///
    /// [`Input::Leaving`]: crate::Input::Leaving
    pub fn sole_copies(&self) -> usize {
        let durable = if self.is_leaving && self.hand_off.is_counted() {
            self.hand_off.strays.values().filter(|stray| stray.held_by.is_empty()).count()
        } else {
            self.store.usage().records
        };
        durable + self.store.staged_records()
    }

    pub(crate) fn on_leaving(&mut self, is_leaving: bool) {
        if self.is_leaving == is_leaving {
            return;
        }
        let was_here = self.is_here(&self.me);
        self.is_leaving = is_leaving;
        self.place(self.me, was_here);
        // Also for a reader, which is in no placement: earlier confirmations are no longer fresh.
        self.placement_changed();
        for peer in self.peers.keys().copied().collect::<Vec<_>>() {
            self.send_sum(peer, false, false);
        }
    }

    /// Notes whether a connected peer is leaving.
    pub(crate) fn on_peer_leaving(&mut self, node: NodeId, is_leaving: bool) {
        let was_here = self.is_here(&node);
        let Some(peer) = self.peers.get_mut(&node) else { return };
        peer.is_leaving = is_leaving;
        if self.place(node, was_here) {
            self.placement_changed();
        }
    }
}
