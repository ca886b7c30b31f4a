//! Reports what each node shows about the other members, as a client would read it.

use super::World;
use crate::checkers::FULL_MESH_HOSTS_MAX;
use crate::observation::{Fact, Host};
use chinwag_base::MemberState;
use chinwag_membership::{SilenceOwner, SilenceSummary};
use std::collections::BTreeMap;

impl World {
    /// Reports the members that a node shows as alive, and those that it blames for a new silence.
    pub(super) fn report_view(&mut self, host: Host) {
        let Some(node) = self.node(host).filter(|_| self.plan.hosts <= FULL_MESH_HOSTS_MAX) else { return };
        let membership = node.membership();
        let mut alive = Vec::new();
        for about in self.hosts() {
            let id = self.id_of(about);
            if about != host && membership.state(&id) == Some(MemberState::Alive) {
                alive.push(about);
            }
        }
        self.observe(Fact::PeersShown { host, alive });
        self.report_blames(host);
    }

    /// Reports the silences that a node has blamed on a member since the last call. No event reports a single
    /// silence.
    pub(super) fn report_blames(&mut self, host: Host) {
        let Some(node) = self.node(host).filter(|_| self.plan.hosts <= FULL_MESH_HOSTS_MAX) else { return };
        let mut silences = BTreeMap::new();
        for about in self.hosts() {
            if let Some(summary) = node.membership().silences(&self.id_of(about)) {
                silences.insert(about, summary);
            }
        }
        let before = std::mem::replace(&mut self.machines[host.index()].silences, silences.clone());
        for (about, summary) in silences {
            if has_new_blame(before.get(&about), &summary) {
                self.observe(Fact::SilenceBlamed { host, about });
            }
        }
    }
}

/// Whether a node has counted a further silence as the member's own. Those of the link blame neither end.
fn has_new_blame(before: Option<&SilenceSummary>, after: &SilenceSummary) -> bool {
    let blamed_before = match before {
        None => 0,
        Some(before) if before.owner == SilenceOwner::Member => before.count,
        // Among the link's silences may be one of the member's own, which shows once the others expire.
        Some(_) => 1,
    };
    after.owner == SilenceOwner::Member && after.count > blamed_before
}
