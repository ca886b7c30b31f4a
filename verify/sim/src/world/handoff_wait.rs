//! A client that waits for the handoffs of all members, as `chinwag wait` does,
//! and the oracle for its result.

use super::World;
use crate::observation::{Fact, Host};
use crate::plan::Action;
use chinwag_base::Moment;
use chinwag_dht::{Id, IndexEntry, Input};
use chinwag_node::{Node, files};
use std::collections::BTreeMap;

/// A running wait. It continues after a restart of the process, as a client can do.
pub(crate) struct HandoffWait {
    since: Moment,
    /// [`World::disks_lost`] at the start.
    disks_lost: u64,
    /// The records on each host's disk at the start.
    records: Vec<BTreeMap<Id, IndexEntry>>,
}

impl World {
    /// Continues the host's wait, or starts the next one. A wait starts handoffs, and so could hide that they
    /// don't start by themselves. Therefore only every fourth run with files has waits.
    pub(super) fn poll_handoff_wait(&mut self, host: Host) {
        if self.plan.files.is_none() || self.plan.seed % 4 != 3 || !self.plan.hostile.is_empty() {
            return;
        }
        let wait = self.machines[host.index()].handoff_wait.take().unwrap_or_else(|| HandoffWait {
            since: self.moment_of(host),
            disks_lost: self.disks_lost,
            records: self.machines.iter().map(|machine| machine.disk.records.clone()).collect(),
        });
        self.feed(host, Input::CheckHandoffs { since: wait.since });
        let Some(node) = self.serving_node(host).filter(|_| wait.disks_lost == self.disks_lost) else {
            return;
        };
        if node.dht().handoffs_since(wait.since).unfinished.is_empty() {
            let lacking = self.lacking_owners(node, &wait);
            self.observe(Fact::HandoffsFinished { host, lacking });
        } else {
            self.machines[host.index()].handoff_wait = Some(wait);
        }
    }

    /// The owners, in the view of `node`, whose disks lack a record that another online member has held
    /// throughout the wait.
    fn lacking_owners(&self, node: &Node, wait: &HandoffWait) -> Vec<Host> {
        let dht = node.dht();
        let full = dht.handoffs_since(wait.since).full;
        let unavailable: Vec<_> = dht.unavailable_members().collect();
        let holders = node.membership().alive_peers().chain([node.membership().me()]);

        let mut lacking = Vec::new();
        for holder in holders.filter(|id| !unavailable.contains(id)).filter_map(|id| self.host_of(&id)) {
            // A metered member hands off no blob.
            if self.plan.has(|action| matches!(action, Action::Meter { host, .. } if *host == holder)) {
                continue;
            }

            // A wait also names a member that can't read its chunks.
            let is_named_as_unreadable = full.contains(&self.id_of(holder))
                && self.plan.has(|action| *action == Action::AbsentDisk { host: holder });
            let disk = &self.machines[holder.index()].disk;
            let kept =
                wait.records[holder.index()].iter().filter(|(id, old)| disk.records.get(id) == Some(old));
            // A damaged blob can't be handed off.
            for (id, entry) in kept.filter(|(id, entry)| {
                entry.cell().is_some() || disk.blobs.contains_key(id) && !is_named_as_unreadable
            }) {
                // `owners_of` skips the offline owners of a blob, so it may list a member that is no owner.
                if entry.is_tombstone()
                    || entry.expiry().is_some()
                    || entry.cell().is_none() && !unavailable.is_empty()
                {
                    continue;
                }

                let owners = dht.owners_of(&entry.key).into_iter().filter(|owner| !full.contains(owner));
                lacking.extend(owners.filter_map(|owner| self.host_of(&owner)).filter(|owner| {
                    let copy = self.machines[owner.index()].disk.records.get(id);
                    match entry.cell() {
                        Some(cell) => {
                            !copy.and_then(IndexEntry::cell).is_some_and(|copy| copy.includes(cell))
                        }
                        None => {
                            copy.is_none() && [holder, *owner].iter().all(|it| self.names_file_of(*it, entry))
                        }
                    }
                }));
            }
        }

        lacking.sort();
        lacking.dedup();
        lacking
    }

    /// Whether the host lists a file that contains the blob. The blobs of removed files aren't handed off.
    fn names_file_of(&self, host: Host, blob: &IndexEntry) -> bool {
        let listed = self.serving_node(host).map(|node| files::list(node.gossip().replica()));
        listed.into_iter().flatten().any(|file| blob.pins.iter().any(|pin| pin == file.pin))
    }
}
