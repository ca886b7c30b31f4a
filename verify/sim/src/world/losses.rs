//! The oracle for hosts that have just joined, or have lost state and know it.

use super::World;
use super::disk::Disk;
use super::machine::ProcessState;
use crate::observation::{Damage, Fact, Host};
use chinwag_gossip::MemoryStore;
use chinwag_node::Node;

impl World {
    /// Records the writes that `host` had on the disk `before` and has lost, if each other host has them.
    /// No peer can then make the host complete without them.
    pub(super) fn record_lost_writes(&mut self, host: Host, how: Damage, before: &Disk) {
        // This host no longer vouches for the writes that others have lost.
        self.machines.iter_mut().for_each(|machine| machine.lost_writes.clear());
        // A host can't notice that it runs on a backup, and a hostile one may claim any clock.
        if how == Damage::RolledBack || !self.plan.hostile.is_empty() {
            return;
        }
        let writes = self.archive.values().map(|entry| (entry.dot, entry.key.clone()));
        let lost = writes.filter(|(dot, _)| {
            let is_as_expected =
                |other: Host| self.machines[other.index()].disk.holds(*dot) == (other != host);
            before.holds(*dot) && self.hosts().all(is_as_expected)
        });
        self.machines[host.index()].lost_writes = lost.collect();
    }

    /// Gives `host` the disk of a join. It must deny no write that each member before it has.
    pub(super) fn begin_as_newcomer(&mut self, host: Host) {
        self.machines[host.index()].disk.state = MemoryStore::of_newcomer();
        if !self.plan.hostile.is_empty() {
            return;
        }

        let is_everywhere = |dot| {
            self.hosts().all(|other| {
                let machine = &self.machines[other.index()];
                let joins_later =
                    machine.state == ProcessState::NotStarted && self.plan.laptops.is_newcomer(other);
                joins_later || machine.disk.holds(dot)
            })
        };
        let awaited = self.archive.values().filter(|entry| is_everywhere(entry.dot));
        self.machines[host.index()].lost_writes =
            awaited.map(|entry| (entry.dot, entry.key.clone())).collect();
    }

    /// Reads each key of which the host still lacks a lost write, as a client would.
    pub(super) fn read_lost_keys(&mut self, host: Host) {
        let mut lost = std::mem::take(&mut self.machines[host.index()].lost_writes);
        let mut facts = Vec::new();
        if let Some(replica) = self.serving_node(host).map(|node| node.gossip().replica()) {
            lost.retain(|(dot, _)| !replica.clock().covers(*dot));
            for (_, key) in lost.iter().filter(|(_, key)| replica.get(key).is_none()) {
                facts.push(Fact::LostKeyRead {
                    host,
                    key: key.clone(),
                    is_denied: !replica.may_have_lost(key),
                });
            }
        }
        self.machines[host.index()].lost_writes = lost;
        facts.into_iter().for_each(|fact| self.observe(fact));
    }

    /// Whether the node lacks a confirmed write, which a member that doesn't run may have.
    fn awaits_absent_member(&self, node: &Node) -> bool {
        let gossip = node.gossip();
        let mut members = node.membership().records().filter_map(|record| self.host_of(&record.id()));
        !gossip.replica().clock().contains_all(&gossip.confirmed())
            && members.any(|host| self.node(host).is_none())
    }

    /// Reports the hosts that are incomplete at the end, although a complete member runs.
    pub(super) fn report_incomplete_hosts(&mut self) {
        let is_incomplete = |node: &Node| !node.gossip().replica().integrity().may_read_all();
        let running = self.running_hosts();
        let is_source = |host: &Host| self.node(*host).is_some_and(|node| !is_incomplete(node));
        if self.plan.hostile.is_empty() && running.iter().any(is_source) {
            for host in running {
                if self.node(host).is_some_and(|node| is_incomplete(node) && !self.awaits_absent_member(node))
                {
                    self.observe(Fact::LeftIncomplete { host });
                }
            }
        }
    }
}
