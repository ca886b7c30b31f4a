//! The oracle: compares a node's reports with the actual disks and states of all members,
//! whether they run or not.

use super::World;
use crate::observation::{Fact, Host, Request};
use crate::plan::WaitFor;
use chinwag_base::Digest;
use chinwag_crdt::{Clock, Dot};
use chinwag_node::Node;

impl World {
    /// The members that `host` must count when a write waits for members or convergence is reported: all
    /// hosts that it has learned of, unless their membership may have ended.
    fn members_counted_by(&self, host: Host) -> impl Iterator<Item = Host> + '_ {
        let machine = &self.machines[host.index()];
        let known = machine.disk.known_members.union(&machine.shown).copied();
        known.filter(move |other| *other != host && !self.removed.contains(other)).chain([host])
    }

    /// Whether a host's disk has ever stored these writes.
    /// Always true for a hostile member, which may claim so.
    fn has_stored(&self, host: Host, writes: &Clock) -> bool {
        self.plan.is_hostile(host) || self.machines[host.index()].disk.has_ever_stored(writes)
    }

    /// Handles a node's answer that a write's wait succeeded,
    /// by reporting which members' disks really have the write.
    pub(super) fn on_wait_met(&mut self, host: Host, request: Request, wait: WaitFor, token: &[Dot]) {
        let mut writes = Clock::new();
        token.iter().for_each(|dot| _ = writes.insert(*dot));
        let holders = self.hosts().filter(|host| self.has_stored(*host, &writes)).count();
        let members = self.members_counted_by(host).count();
        let lacking =
            self.members_counted_by(host).filter(|member| !self.has_stored(*member, &writes)).collect();
        self.observe(Fact::WaitMet { request, wait, holders, members, lacking });
    }

    /// Handles a node's report of convergence, by reporting the members whose disks lack any of the node's
    /// writes.
    pub(super) fn on_convergence_report(&mut self, host: Host, node: &Node) {
        if !self.plan.is_hostile(host) {
            let writes = node.gossip().replica().clock();
            let lacking =
                self.members_counted_by(host).filter(|member| !self.has_stored(*member, writes)).collect();
            let members = node.membership().records().filter_map(|record| self.host_of(&record.id()));
            let counted = members.filter(|member| *member != host).collect();
            self.observe(Fact::Converged { host, counted, lacking });
        }
    }

    /// Whether `host` has a connection to the process of `peer`, on which frames pass both ways.
    pub(super) fn has_open_link(&self, host: Host, peer: Host) -> bool {
        self.machines[host.index()].links.get(&peer).is_some_and(|link| {
            link.peer_process == self.machines[peer.index()].process
                && !self.network.is_cut(host, peer)
                && !self.network.is_cut(peer, host)
                && !self.network.is_stalled(link.connection)
        })
    }

    /// Reports the correct peers with which a host can exchange frames,
    /// and whose state differs from the host's state.
    pub(super) fn compare_with_peers(&mut self, host: Host) {
        let digests = |host: Host| {
            let replica = self.serving_node(host).filter(|_| !self.plan.is_hostile(host))?.gossip().replica();
            Some([replica.digest().to_bytes(), replica.clock_digest().to_bytes()])
        };
        let Some(ours) = digests(host) else { return };
        let mut facts = Vec::new();
        for &peer in self.machines[host.index()].links.keys() {
            let is_open = self.has_open_link(host, peer);
            if let Some(theirs) = digests(peer).filter(|theirs| is_open && *theirs != ours) {
                let states = Digest::of("two states", [ours, theirs].as_flattened().as_flattened());
                facts.push(Fact::Differs { host, peer, states });
            }
        }
        facts.into_iter().for_each(|fact| self.observe(fact));
    }
}
