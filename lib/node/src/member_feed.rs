//! Passes the member list to gossip and the DHT, which don't depend on the membership crate.
//!
//! For example, when membership declares bob down, gossip must stop waiting for his acknowledgements, and the
//! DHT must choose another member for his records. So the node calls [`MemberFeed::pass_changes`] after each
//! input.
//!
//! Two facts about the whole list are passed on too: whether it is complete, which it isn't just after a
//! join, and whether the overlay is so large that this node connects to only some members (a *partial mesh*).

use chinwag_base::{Core, Moment};
use chinwag_dht::Dht;
use chinwag_gossip::Gossip;
use chinwag_membership::{Member, Membership};

#[derive(Debug)]
pub(crate) struct MemberFeed {
    /// Whether the member list was complete when it was last passed on.
    knows_all_members: bool,
    /// Whether the mesh was partial when that was last passed on.
    has_partial_mesh: bool,
}

impl MemberFeed {
    pub(crate) fn new() -> Self {
        MemberFeed { knows_all_members: true, has_partial_mesh: false }
    }

    /// Passes the whole membership to gossip and DHT.
    pub(crate) fn pass_all(
        &mut self,
        now: Moment,
        membership: &mut Membership,
        gossip: &mut Gossip,
        dht: &mut Dht,
    ) {
        // The whole list includes these changes, so they needn't be passed again.
        membership.take_changed();
        let converted = membership.members(now).map(|member| convert(membership, member));
        let (members, owners): (Vec<_>, Vec<_>) = converted.unzip();
        self.knows_all_members = membership.knows_all_members();

        // Clear `MembersKnown` before passing the list and set it afterwards, so that no core treats a
        // partial list as complete.
        if !self.knows_all_members {
            gossip.handle(now, chinwag_gossip::Input::MembersKnown(false));
        }
        gossip.handle(now, chinwag_gossip::Input::Members { members });
        gossip.handle(now, chinwag_gossip::Input::MembersKnown(self.knows_all_members));
        gossip.handle(now, chinwag_gossip::Input::PartialMesh(self.has_partial_mesh));

        dht.handle(now, chinwag_dht::Input::MembersKnown(false));
        dht.handle(now, chinwag_dht::Input::Members { members: owners });
        dht.handle(now, chinwag_dht::Input::MembersKnown(self.knows_all_members));
    }

    /// Passes the membership changes since the last call to gossip and the DHT.
    pub(crate) fn pass_changes(
        &mut self,
        now: Moment,
        membership: &mut Membership,
        gossip: &mut Gossip,
        dht: &mut Dht,
    ) {
        self.pass_changed_members(now, membership, gossip, dht);
        if self.has_partial_mesh != membership.has_partial_mesh() {
            self.has_partial_mesh = membership.has_partial_mesh();
            gossip.handle(now, chinwag_gossip::Input::PartialMesh(self.has_partial_mesh));
        }
        if self.knows_all_members != membership.knows_all_members() {
            self.pass_all(now, membership, gossip, dht);
        }
    }

    /// Passes only the changed members to gossip and the DHT,
    /// which in a large overlay is much cheaper than the whole list.
    fn pass_changed_members(
        &self,
        now: Moment,
        membership: &mut Membership,
        gossip: &mut Gossip,
        dht: &mut Dht,
    ) {
        let changed = membership.take_changed();
        if changed.is_empty() {
            return;
        }

        let mut members = Vec::new();
        let mut owners = Vec::new();
        let mut gone = Vec::new();
        for id in changed {
            match membership.member(now, &id).map(|member| convert(membership, member)) {
                Some((member, owner)) => {
                    members.push(member);
                    owners.push(owner);
                }
                None => gone.push(id),
            }
        }

        gossip.handle(now, chinwag_gossip::Input::MembersChanged { members, gone: gone.clone() });
        dht.handle(now, chinwag_dht::Input::MembersChanged { members: owners, removed: gone });
    }
}

/// Converts a member into the member types of gossip and of the DHT.
fn convert(membership: &Membership, member: Member) -> (chinwag_gossip::Member, chinwag_dht::Member) {
    let Member { id: node, state, is_silent, rtt, generation, role, .. } = member;
    let is_metered = membership.is_metered(&node);
    (
        chinwag_gossip::Member { node, state, is_silent, is_metered, generation, role },
        chinwag_dht::Member { node, state, is_silent, role, rtt, is_metered },
    )
}
