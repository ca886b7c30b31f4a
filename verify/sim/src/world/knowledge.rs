//! Compares what a node reports of the members' writes with their disks, and reports each sync.

use super::World;
use crate::observation::{Fact, Host, SyncView};
use chinwag_base::limits::MATRIX_MEMBERS_MAX;
use chinwag_base::{Digest, MemberState, NodeId};
use chinwag_crdt::Clock;
use chinwag_node::Node;

/// The moment at which a node has last seen a member return.
#[derive(Debug)]
pub(crate) struct Return {
    /// The digests of the node's state and clock.
    digests: [Digest; 2],
    /// The writes on the disk of each host.
    disks: Vec<Clock>,
}

fn digests(node: &Node) -> [Digest; 2] {
    let replica = node.gossip().replica();
    [replica.digest(), replica.clock_digest()]
}

impl World {
    /// The other members in the list of `node`, each with its state there.
    fn members_of(&self, node: &Node) -> Vec<(Host, MemberState)> {
        let membership = node.membership();
        let others = membership.records().map(|record| record.id()).filter(|id| *id != membership.me());
        others.filter_map(|id| Some((self.host_of(&id)?, membership.state(&id)?))).collect()
    }

    /// Handles a report that `writes` are on all members. A hostile member may falsify it.
    pub(super) fn on_writes_report(&mut self, host: Host, node: &Node, writes: Clock, is_known: bool) {
        let members = self.members_of(node);
        // After a pause, a node may learn of an absence from a row before it suspects that member.
        let are_all_alive = members.iter().all(|(member, state)| {
            *state == MemberState::Alive
                && self.serving_node(*member).is_some()
                && self.has_open_link(host, *member)
        });
        let mut lacking = Vec::new();
        if is_known && self.plan.hostile.is_empty() {
            lacking.extend(members.iter().map(|(member, _)| *member).chain([host]));
            lacking.retain(|member| !self.machines[member.index()].disk.has_ever_stored(&writes));
        }
        self.observe(Fact::WritesReported { host, writes, is_known, are_all_alive, lacking });
    }

    /// Remembers the disks at the moment when `node` counts the member `id` as alive again.
    pub(super) fn on_return(&mut self, host: Host, id: NodeId, node: &Node) {
        let was_away =
            self.host_of(&id).is_some_and(|member| self.machines[host.index()].away.remove(&member));
        if was_away && self.plan.hostile.is_empty() && self.plan.hosts as usize <= MATRIX_MEMBERS_MAX {
            let disks = self.machines.iter().map(|machine| machine.disk.clock().clone()).collect();
            self.machines[host.index()].last_return = Some(Return { digests: digests(node), disks });
        }
    }

    /// Handles a report that the online members agree.
    pub(super) fn on_agreement_report(&mut self, host: Host, node: &Node) {
        let last_return = self.machines[host.index()].last_return.take();
        let Some(Return { disks, .. }) = last_return.filter(|it| it.digests == digests(node)) else { return };
        let mut ahead = Vec::new();
        for (member, state) in self.members_of(node) {
            // Damage may have taken a write from the disk since.
            let had = disks[member.index()].intersection(self.machines[member.index()].disk.clock());
            if state.is_online() && !node.gossip().replica().clock().contains_all(&had) {
                ahead.push(member);
            }
        }
        self.observe(Fact::ReturnConfirmed { host, ahead });
    }

    /// Reports the views that have changed, in a plan in shifts. Call this after each event.
    pub(super) fn report_syncs(&mut self) {
        if !self.plan.household.as_ref().is_some_and(|household| household.is_in_shifts) {
            return;
        }
        for host in self.hosts() {
            let view = self.serving_node(host).map(|node| self.sync_view(host, node)).unwrap_or_default();
            if self.machines[host.index()].sync_view != view {
                self.machines[host.index()].sync_view = view.clone();
                self.observe(Fact::SyncChanged { host, view });
            }
        }
    }

    fn sync_view(&self, host: Host, node: &Node) -> SyncView {
        let mut view = SyncView { clock: node.gossip().replica().clock().clone(), ..SyncView::default() };
        if !node.membership().knows_all_members() {
            return view;
        }
        for (member, state) in self.members_of(node) {
            view.members.push(member);
            view.connected.extend(self.has_open_link(host, member).then_some(member));
            let has_state = self.serving_node(member).is_some_and(|peer| digests(peer) == digests(node));
            if !state.is_online() {
                view.offline.push(member);
            } else if has_state && self.has_open_link(host, member) {
                view.in_sync.push(member);
            }
        }
        view
    }
}
