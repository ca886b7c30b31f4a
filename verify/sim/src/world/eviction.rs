//! Evictions: the founder signs them, and each host refuses evicted nodes by its node's roll, as the daemon's admission does.

use super::World;
use super::machine::FOUNDER;
use crate::observation::{Fact, Host};
use chinwag_base::{Eviction, Notice, Roll};
use std::sync::Arc;

impl World {
    /// The founder evicts a host, if its own process exists.
    pub(crate) fn evict(&mut self, host: Host) {
        let (admin, gone) = (&self.machines[FOUNDER.index()], &self.machines[host.index()]);
        let (node, name, at) = (gone.keypair.id(), gone.name.clone(), admin.wall(self.now));
        let eviction = Eviction::by_admin(&admin.keypair, admin.grant.clone(), node, name, at);
        let eviction = eviction.expect("an eviction, because the founder is an admin");
        self.give(FOUNDER, chinwag_membership::Input::Notices(vec![Arc::new(Notice::Eviction(eviction))]));
    }

    /// Whether the process on `host` refuses connections with `peer`.
    pub(super) fn refuses(&self, host: Host, peer: Host) -> bool {
        let grant = &self.machines[peer.index()].grant;
        self.node(host).is_some_and(|node| !node.membership().roll().admits(grant))
    }

    /// Reports the evictions in a host's roll, and closes its connections to these nodes.
    pub(super) fn follow_roll(&mut self, host: Host, roll: &Roll) {
        for about in self.hosts() {
            if !roll.admits(&self.machines[about.index()].grant) {
                self.observe(Fact::Evicted { host, about });
                self.close(host, self.id_of(about));
            }
        }
    }
}
