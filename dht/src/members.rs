//! The members and connected peers, and the resulting placement of records on owners.
//! The other components of the DHT only read this state.
//!
//! A *member* belongs to the overlay, whether it runs or not, and a *peer* is connected to this node. The
//! [`Placement`] has the members that can own records now. For example, when bob is declared down, he stays a
//! member but leaves the placement, so the next member takes over his cells. His blobs move only after a
//! *grace period* (`members/owners.rs`).

mod absences;
mod distances;
mod owners;

use crate::context::Context;
use crate::io::{Member, Output};
use crate::placement::Placement;
use crate::space::Space;
use absences::Absences;
use chinwag_base::{MemberState, Moment, NodeId, Role};
use std::collections::BTreeMap;
use std::time::Duration;

#[derive(Debug, Clone, Default)]
struct Peer {
    /// Whether the peer has announced on this connection that it is leaving.
    is_leaving: bool,
    /// See [`Input::RoundTrip`](crate::Input::RoundTrip).
    shortest_rtt: Option<Duration>,
}

pub(crate) struct Members {
    me: NodeId,
    /// See [`Input::Leaving`](crate::Input::Leaving).
    is_leaving: bool,
    owners_per_record: usize,
    members: BTreeMap<NodeId, Member>,
    peers: BTreeMap<NodeId, Peer>,
    /// The members that can own records.
    placement: Placement,
    absences: Absences,
    /// The last announced space of members and connected peers, including this node.
    spaces: BTreeMap<NodeId, Space>,
}

/// Changes of members and peers.
impl Members {
    /// Creates the member list with this node as the only member.
    pub(crate) fn new(me: NodeId, owners_per_record: usize) -> Self {
        let alone = Member {
            node: me,
            state: MemberState::Alive,
            is_silent: false,
            role: Some(Role::Member),
            rtt: None,
            is_metered: false,
        };
        Members {
            me,
            is_leaving: false,
            owners_per_record,
            members: [(me, alone)].into(),
            peers: BTreeMap::new(),
            placement: [me].into_iter().collect(),
            absences: Absences::default(),
            spaces: BTreeMap::new(),
        }
    }

    /// Adds or replaces members, and removes others. Returns whether the placement has changed.
    pub(crate) fn update(&mut self, members: Vec<Member>, removed: &[NodeId]) -> bool {
        let mut has_changed = false;
        for member in members {
            let node = member.node;
            let could_own = self.can_own(&member.node);
            self.members.insert(node, member);
            has_changed |= self.update_placement(node, could_own);
        }
        for node in removed {
            let could_own = self.can_own(node);
            self.members.remove(node);
            self.spaces.remove(node);
            has_changed |= self.update_placement(*node, could_own);
        }
        has_changed
    }

    /// Starts the grace periods of the `members` that are offline, and ends those of the other and of the
    /// `removed` ones. Returns whether the owners of blobs have changed.
    pub(crate) fn update_absences(
        &mut self,
        members: &[Member],
        removed: &[NodeId],
        grace_ends: Moment,
    ) -> bool {
        let mut has_changed = false;
        // After this node has slept, the other members are `Connecting`. That says nothing about them, so it
        // must not restart their grace periods.
        for member in members.iter().filter(|member| member.state != MemberState::Connecting) {
            has_changed |= if member.state.is_online() || member.node == self.me {
                self.absences.remove(&member.node)
            } else {
                self.absences.insert(member.node, grace_ends)
            };
        }
        for node in removed {
            has_changed |= self.absences.remove(node);
        }
        has_changed
    }

    /// Ends the grace periods that are over. Returns whether the owners of blobs have changed.
    pub(crate) fn expire_absences(&mut self, now: Moment) -> bool {
        self.absences.expire(now)
    }

    pub(crate) fn add_peer(&mut self, peer: NodeId) {
        self.peers.entry(peer).or_default();
    }

    pub(crate) fn remove_peer(&mut self, peer: NodeId) {
        self.peers.remove(&peer);
        if !self.members.contains_key(&peer) {
            self.spaces.remove(&peer);
        }
    }

    /// Records whether this node is leaving. Returns whether that is a change.
    pub(crate) fn set_leaving(&mut self, is_leaving: bool) -> bool {
        let could_own = self.can_own(&self.me);
        let was_leaving = std::mem::replace(&mut self.is_leaving, is_leaving);
        self.update_placement(self.me, could_own);
        was_leaving != is_leaving
    }

    /// Records whether a connected peer is leaving. Returns whether the placement has changed.
    pub(crate) fn set_peer_leaving(&mut self, node: NodeId, is_leaving: bool) -> bool {
        let could_own = self.can_own(&node);
        let Some(peer) = self.peers.get_mut(&node) else { return false };
        peer.is_leaving = is_leaving;
        self.update_placement(node, could_own)
    }

    /// Adds `node` to the placement or removes it if its ability to own records has changed.
    /// Returns whether the placement has changed.
    fn update_placement(&mut self, node: NodeId, could_own: bool) -> bool {
        match (could_own, self.can_own(&node)) {
            (false, true) => self.placement.insert(node),
            (true, false) => self.placement.remove(&node),
            _ => false,
        }
    }
}

/// Members, peers and owners.
impl Members {
    pub(crate) fn me(&self) -> NodeId {
        self.me
    }

    pub(crate) fn get(&self, node: &NodeId) -> Option<&Member> {
        self.members.get(node)
    }

    /// All members, online or not.
    pub(crate) fn ids(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.members.keys().copied()
    }

    pub(crate) fn peers(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.peers.keys().copied()
    }

    pub(crate) fn is_connected(&self, node: &NodeId) -> bool {
        self.peers.contains_key(node)
    }

    pub(crate) fn is_leaving(&self) -> bool {
        self.is_leaving
    }

    pub(crate) fn is_peer_leaving(&self, node: &NodeId) -> bool {
        self.peers.get(node).is_some_and(|peer| peer.is_leaving)
    }

    pub(crate) fn placement(&self) -> &Placement {
        &self.placement
    }

    /// Whether this node may put and own records. See [`Member::role`].
    pub(crate) fn has_own_role(&self) -> bool {
        self.get(&self.me).is_none_or(|me| me.role.is_some())
    }

    /// Whether a member can own records: it is online, and isn't leaving. This node is always online.
    pub(crate) fn can_own(&self, node: &NodeId) -> bool {
        if *node == self.me {
            return !self.is_leaving && self.has_own_role();
        }
        self.members.get(node).is_some_and(|member| member.state.is_online()) && !self.is_peer_leaving(node)
    }

    /// Whether a quorum that may shrink waits for this member.
    pub(crate) fn is_awaited(&self, node: &NodeId) -> bool {
        self.can_own(node) && !self.get(node).is_some_and(|member| member.is_silent)
    }

    pub(crate) fn is_metered(&self, node: &NodeId) -> bool {
        self.get(node).is_some_and(|member| member.is_metered)
    }

    pub(crate) fn has_state(&self, node: &NodeId, state: MemberState) -> bool {
        self.get(node).is_some_and(|member| member.state == state)
    }

    /// See [`Dht::unavailable_members`](crate::Dht::unavailable_members).
    pub(crate) fn unavailable_members(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.members.values().filter(|it| it.role.is_some() && !self.can_own(&it.node)).map(|it| it.node)
    }

    /// Requests a connection to a member that can own records, unless it is connected.
    pub(crate) fn request_connection(&self, cx: &mut Context, peer: NodeId) {
        if !self.is_connected(&peer) && self.can_own(&peer) {
            cx.output(Output::Connect { peer });
        }
    }
}
