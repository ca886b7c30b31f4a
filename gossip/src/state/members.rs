//! This crate's copy of the member list, which the membership protocol supplies.
//!
//! The list includes offline members. For example, if two of five laptops are closed, a write that waits for
//! a majority still needs three copies. In this crate *alive* means the same as *online*, so it includes a
//! member that is only suspected of being down. The crate's documentation explains the other
//! [terms](crate#terms).

use crate::Member;
use chinwag_base::limits::CONNECTIONS_ON_DEMAND_MAX;
use chinwag_base::{MemberState, Moment, NodeId, Role};
use std::collections::BTreeMap;
use std::time::Duration;

/// Minimum time between two `ClockAhead` events about the same writer's wall clock.
const CLOCK_AHEAD_EVENT_SPACING: Duration = Duration::from_secs(10);

/// All members, online or not.
#[derive(Debug)]
pub(crate) struct Members {
    me: NodeId,
    all: BTreeMap<NodeId, Member>,
    /// Whether `all` is the overlay's member list, and not just the first records that a newcomer has
    /// received.
    are_known: bool,
    /// See [`Input::PartialMesh`](crate::Input::PartialMesh).
    has_partial_mesh: bool,
    /// Number of other live members.
    alive_others: usize,
    /// When `ClockAhead` was last emitted for each writer.
    clock_reported: BTreeMap<NodeId, Moment>,
}

impl Members {
    pub(crate) fn new(me: NodeId) -> Self {
        Members {
            me,
            all: BTreeMap::new(),
            are_known: true,
            has_partial_mesh: false,
            alive_others: 0,
            clock_reported: BTreeMap::new(),
        }
    }

    pub(crate) fn insert(&mut self, member: Member) {
        self.remove(member.node);
        self.alive_others += self.count_if_alive_other(&member);
        self.all.insert(member.node, member);
    }

    pub(crate) fn remove(&mut self, node: NodeId) {
        if let Some(before) = self.all.remove(&node) {
            self.alive_others -= self.count_if_alive_other(&before);
        }
    }

    fn count_if_alive_other(&self, member: &Member) -> usize {
        usize::from(member.state.is_online() && member.node != self.me)
    }

    pub(crate) fn get(&self, node: NodeId) -> Option<&Member> {
        self.all.get(&node)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Member> {
        self.all.values()
    }

    pub(crate) fn others(&self) -> impl Iterator<Item = &Member> {
        self.iter().filter(|member| member.node != self.me)
    }

    /// The ids of the other members, in ascending order from the id `first`.
    pub(crate) fn others_from(&self, first: NodeId) -> impl Iterator<Item = NodeId> {
        self.all.range(first..).map(|(id, _)| *id).filter(|id| *id != self.me)
    }

    /// Number of members, including this node.
    pub(crate) fn count(&self) -> usize {
        self.all.len() + usize::from(!self.all.contains_key(&self.me))
    }

    /// Whether this node may write. See [`Member::role`].
    pub(crate) fn has_own_role(&self) -> bool {
        self.get(self.me).is_none_or(|me| me.role.is_some())
    }

    pub(crate) fn is_admin(&self, node: NodeId) -> bool {
        self.get(node).is_some_and(|member| member.role == Some(Role::Admin))
    }

    /// The other members that are online, in id order.
    pub(crate) fn online(&self) -> impl Iterator<Item = NodeId> {
        self.others().filter(|member| member.state.is_online()).map(|member| member.node)
    }

    /// The members that are down or stopped, in id order.
    pub(crate) fn offline(&self) -> impl Iterator<Item = NodeId> {
        self.others().filter(|member| !member.state.is_online()).map(|member| member.node)
    }

    pub(crate) fn are_known(&self) -> bool {
        self.are_known
    }

    pub(crate) fn set_known(&mut self, are_known: bool) {
        self.are_known = are_known;
    }

    pub(crate) fn has_partial_mesh(&self) -> bool {
        self.has_partial_mesh
    }

    pub(crate) fn set_partial_mesh(&mut self, has_partial_mesh: bool) {
        self.has_partial_mesh = has_partial_mesh;
    }

    /// Whether the online members are few enough for connections to all of them at once.
    pub(crate) fn can_connect_to_all(&self) -> bool {
        self.alive_others <= CONNECTIONS_ON_DEMAND_MAX
    }

    pub(crate) fn is_alive(&self, node: NodeId) -> bool {
        self.get(node).is_some_and(|member| member.state.is_online())
    }

    /// Whether [`Wait::Online`](crate::Wait::Online) waits for this member.
    pub(crate) fn is_awaited(&self, node: NodeId) -> bool {
        self.get(node).is_some_and(|member| member.state.is_online() && !member.is_silent)
    }

    pub(crate) fn alive_others(&self) -> usize {
        self.alive_others
    }

    /// Whether another member counts as online although it may be gone: it is suspect, or connecting.
    pub(crate) fn has_doubtful_member(&self) -> bool {
        self.others().any(|member| matches!(member.state, MemberState::Suspect | MemberState::Connecting))
    }

    /// Whether this node has the lowest id of the online members.
    pub(crate) fn is_lowest_online(&self) -> bool {
        self.online().next().is_none_or(|lowest| lowest > self.me)
    }

    /// Whether to report this writer's clock skew now, within the rate limit.
    /// Only members are reported, because peers could fill the memory with invented ids.
    pub(crate) fn should_report_skew(&mut self, node: NodeId, now: Moment) -> bool {
        if !self.all.contains_key(&node) {
            return false;
        }
        if let Some(&reported_at) = self.clock_reported.get(&node)
            && now < reported_at + CLOCK_AHEAD_EVENT_SPACING
        {
            return false;
        }
        self.clock_reported.retain(|node, _| self.all.contains_key(node));
        self.clock_reported.insert(node, now);
        true
    }
}
