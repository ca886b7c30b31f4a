//! The hosts and cuts of a run on a LAN whose only faults are cuts and restarts.

use crate::observation::{Fact, Host, Observation};
use crate::plan::{Action, Plan};
use std::collections::BTreeSet;

#[derive(Debug, Clone, Default)]
pub(super) struct Lan {
    hosts: u32,
    running: BTreeSet<Host>,
    cuts: BTreeSet<(Host, Host)>,
}

impl Lan {
    /// `None` if the plan has another network, a partial mesh or other faults.
    pub(super) fn of(plan: &Plan) -> Option<Self> {
        let has_other_faults = plan.has(|action| match action {
            Action::Cut { .. } | Action::Partition { .. } | Action::RestoreAll | Action::Meter { .. } => {
                false
            }
            Action::Kill { .. } | Action::PowerCut { .. } | Action::Start { damage: None, .. } => false,
            action => !action.is_client_op(),
        });
        (plan.is_plain_lan() && plan.hosts <= super::FULL_MESH_HOSTS_MAX && !has_other_faults)
            .then(|| Lan::with_hosts(plan.hosts))
    }

    pub(super) fn with_hosts(hosts: u32) -> Self {
        Lan { hosts, ..Lan::default() }
    }

    pub(super) fn observe(&mut self, observation: &Observation) {
        match observation.fact {
            Fact::Started { host } => _ = self.running.insert(host),
            Fact::Stopped { host, .. } => _ = self.running.remove(&host),
            Fact::Cut { from, to } => _ = self.cuts.insert((from, to)),
            Fact::Restored { from, to } => _ = self.cuts.remove(&(from, to)),
            _ => {}
        }
    }

    pub(super) fn hosts(&self) -> impl Iterator<Item = Host> + use<> {
        (0..self.hosts).map(Host)
    }

    pub(super) fn all_run(&self) -> bool {
        self.running.len() == self.hosts as usize
    }

    pub(super) fn are_linked(&self, one: Host, other: Host) -> bool {
        !self.cuts.contains(&(one, other)) && !self.cuts.contains(&(other, one))
    }

    pub(super) fn reaches_no_host(&self, host: Host) -> bool {
        self.hosts().all(|other| other == host || self.cuts.contains(&(host, other)))
    }
}
