//! Changes to the set of members: joins, grants, evictions and leaves.
//!
//! The founder signs grants and evictions, and the deputy signs evictions that can lose their effect.
//! Each host refuses removed nodes by its node's access list, as the daemon's admission does.

use super::World;
use super::machine::{FOUNDER, grant_by_founder};
use super::open_request::{Leaving, OpenRequest};
use crate::observation::{Damage, Fact, Host};
use chinwag_base::{AccessChange, AccessList, Grant, Keypair, Removal, RequestId, Role};
use chinwag_membership::Membership;
use chinwag_node::{Input, LeaveError, Left};
use rand::RngExt;
use std::sync::Arc;

/// The key of an admin of rank 2 that has no host.
fn deputy() -> Keypair {
    Keypair::from_secret([254; 32])
}

/// Whether only the deputy has evicted the node of `presented`, and the deputy is evicted or the node is
/// promoted. Reads the signed changes, not the rights that the list derives from them.
fn is_overruled(access_list: &AccessList, presented: &Grant) -> bool {
    let node = presented.node();
    let deputy = deputy().id();
    let mut signers = Vec::new();
    let mut is_justified = presented.role() == Role::Admin;
    for change in access_list.changes() {
        match &**change {
            AccessChange::Removal(removal) if removal.node() == node => signers.push(removal.signer()),
            AccessChange::Removal(removal) => is_justified |= removal.node() == deputy,
            AccessChange::Grant(grant) => is_justified |= grant.node() == node && grant.role() == Role::Admin,
            AccessChange::Pardon(_) => {}
        }
    }
    is_justified && !signers.is_empty() && signers.iter().all(|signer| *signer == deputy)
}

impl World {
    /// The running hosts through which `joiner` can join.
    pub(super) fn inviters(&self, joiner: Host) -> Vec<Host> {
        let has_joined =
            |host: Host| host == FOUNDER || !self.machines[host.index()].disk.members.members.is_empty();
        let may_invite =
            |host: &Host| *host != joiner && has_joined(*host) && !self.must_stop_at_healing(*host);
        let (informed, others): (Vec<Host>, _) = self
            .running_hosts()
            .into_iter()
            .filter(may_invite)
            .partition(|host| self.knows_all_members(*host));
        if informed.is_empty() { others } else { informed }
    }

    fn knows_all_members(&self, host: Host) -> bool {
        self.node(host).is_some_and(|node| node.membership().knows_all_members())
    }

    /// Gives a node without known members a seed address: the first host, or another inviter if the first
    /// host doesn't run.
    pub(super) fn give_seed_address(&mut self, host: Host) {
        let inviters = self.inviters(host);
        let Some(first) = inviters.first().copied() else { return };
        let seed = if first == FOUNDER { first } else { inviters[self.rng.random_range(0..inviters.len())] };
        // The joining node must count the members that every host knows,
        // whichever host sends it the member list.
        let lists = || self.hosts().map(|it| (it, &self.machines[it.index()].disk.known_members));
        let is_known = |member: &Host| {
            lists().all(|(other, list)| {
                other == *member || list.contains(member) || list.is_empty() && other != seed
            })
        };
        self.machines[host.index()].disk.known_members = self.hosts().filter(is_known).collect();
        let machine = &self.machines[seed.index()];
        let peer = machine.id;
        let addresses = vec![machine.address];
        self.feed(host, chinwag_membership::Input::Seed { peer, addresses });
    }

    /// Whether a host has to stop permanently when the faults end: it is hostile, or is being removed.
    pub(super) fn must_stop_at_healing(&self, host: Host) -> bool {
        self.plan.is_hostile(host) || self.removed.contains(&host)
    }

    /// Does the admin's work when the faults end: invites hosts that got no member list from their inviter.
    /// Evicts the hosts that `must_stop_at_healing`, and in every second run also the hosts that are
    /// permanently gone.
    pub(super) fn run_admin_tasks(&mut self) {
        for host in self.hosts() {
            let machine = &self.machines[host.index()];
            let is_gone = self.plan.never_restarted.contains(&host) && self.plan.seed % 2 == 1;
            if machine.is_up() {
                let is_alone = machine.disk.members.members.is_empty() || !self.knows_all_members(host);
                if is_alone {
                    self.give_seed_address(host);
                }
            } else if host != FOUNDER
                && machine.left.is_none()
                && (is_gone || self.must_stop_at_healing(host))
            {
                self.evict(host);
            }
        }
    }

    /// A client asks a node to leave.
    pub(super) fn leave(&mut self, host: Host, force: bool) {
        if self.serving_node(host).is_none() || !self.removed.insert(host) {
            return self.count("clients_without_a_daemon");
        }
        self.observe(Fact::Disturbed { host });
        let number = self.next_request();
        let leaving = Leaving { is_forced: force, disks_lost: self.disks_lost };
        self.machines[host.index()].open.insert(number, OpenRequest::Leave(leaving));
        self.feed(host, Input::Leave { request: RequestId(number), force, until: None });
    }

    pub(super) fn on_leave_answered(
        &mut self,
        host: Host,
        leaving: Leaving,
        result: Result<Left, LeaveError>,
    ) {
        match result {
            Ok(_) => {
                self.count("leaves");
                self.machines[host.index()].left = Some(leaving);
                self.feed(host, chinwag_membership::Input::Stop);
            }
            // An unconfirmed leave may still take effect.
            Err(LeaveError::Unconfirmed) => self.count("leaves_unconfirmed"),
            Err(_) => {
                self.count("leaves_refused");
                self.removed.remove(&host);
            }
        }
    }

    /// Erases the disk of a host that has left. After an unforced leave no write may be lost, unless the
    /// member that took over the data may be hostile or may have lost its disk since.
    pub(super) fn erase(&mut self, host: Host, leaving: Leaving) {
        if leaving.is_forced || leaving.disks_lost != self.disks_lost || !self.plan.hostile.is_empty() {
            return self.abandon_host(host);
        }
        let chunks: Vec<_> = self.machines[host.index()].disk.blobs.keys().copied().collect();
        let machine = &mut self.machines[host.index()];
        machine.disk.damage(Damage::Wiped, machine.wall(self.now), &mut self.rng);
        chunks.into_iter().for_each(|chunk| self.report_if_gone(host, chunk, true));
        self.observe(Fact::Damaged { host, how: Some(Damage::Wiped), lost: Vec::new() });
    }

    /// Lets the founder evict `host`. Does nothing if the founder has no process.
    pub(super) fn evict(&mut self, host: Host) {
        let founder = &self.machines[FOUNDER.index()];
        let key = founder.keypair.clone();
        let own = founder.grant.clone();
        self.evict_as(&key, own, host);
    }

    pub(super) fn evict_by_deputy(&mut self, host: Host) {
        let founder = &self.machines[FOUNDER.index()];
        let own = Grant::by_admin(&founder.keypair, &founder.grant, deputy().id(), Role::Admin);
        self.evict_as(&deputy(), own.expect("a grant, because the founder is an admin"), host);
    }

    fn evict_as(&mut self, admin: &Keypair, own: Grant, host: Host) {
        if self.machines[FOUNDER.index()].is_up() {
            self.removed.insert(host);
        }
        let evicted = &self.machines[host.index()];
        let at = self.machines[FOUNDER.index()].wall(self.now);
        let eviction = Removal::by_admin(admin, own, evicted.id, evicted.name.clone(), at);
        self.change_access(AccessChange::Removal(
            eviction.expect("an eviction, because its signer is an admin"),
        ));
    }

    pub(super) fn evict_deputy(&mut self) {
        let founder = &self.machines[FOUNDER.index()];
        let name = "deputy".parse().expect("a name, because it is a word");
        let at = founder.wall(self.now);
        let eviction = Removal::by_admin(&founder.keypair, founder.grant.clone(), deputy().id(), name, at);
        self.change_access(AccessChange::Removal(
            eviction.expect("an eviction, because the founder is an admin"),
        ));
    }

    pub(super) fn promote(&mut self, host: Host) {
        self.change_access(AccessChange::Grant(grant_by_founder(host, Role::Admin)));
    }

    fn change_access(&mut self, change: AccessChange) {
        self.feed(FOUNDER, chinwag_membership::Input::AccessChanges(vec![Arc::new(change)]));
    }

    /// Whether the access list of the process on `host` has a removal of `peer`.
    pub(super) fn knows_removal(&self, host: Host, peer: Host) -> bool {
        let grant = &self.machines[peer.index()].grant;
        self.node(host).is_some_and(|node| !node.membership().access_list().admits(grant))
    }

    /// Gives `leaver` its own leave if `host` has it, as a refusal does. The confirmation may have been lost
    /// with the connection.
    pub(super) fn show_leave(&mut self, host: Host, leaver: Host) {
        let list = self.node(host).map(|node| node.membership().access_list());
        if let Some(leave) = list.and_then(|list| list.leave(&self.id_of(leaver))) {
            let changes = vec![Arc::new(AccessChange::Removal(leave.clone()))];
            self.feed(leaver, chinwag_membership::Input::AccessChanges(changes));
        }
    }

    /// Reports the evictions in a host's access list, and closes its connections to these nodes.
    pub(super) fn apply_access_list(&mut self, host: Host, membership: &Membership) {
        for about in self.hosts() {
            if membership.access_list().admits(self.presented_grant(about, membership)) {
                self.report_if_overruled(host, about, membership);
            } else {
                self.observe(Fact::Evicted { host, about });
                self.close(host, self.id_of(about));
            }
        }
    }

    pub(super) fn report_if_overruled(&mut self, host: Host, about: Host, membership: &Membership) {
        if self.removed.contains(&about)
            && is_overruled(membership.access_list(), self.presented_grant(about, membership))
        {
            let is_listed = membership.is_member(&self.id_of(about));
            self.observe(Fact::EvictionOverruled { host, about, is_listed });
        }
    }

    /// The record of an evicted host may bring its promotion to a node whose access list still lacks it.
    fn presented_grant<'a>(&'a self, host: Host, membership: &'a Membership) -> &'a Grant {
        let machine = &self.machines[host.index()];
        let find = || membership.records().find(|record| record.id() == machine.id);
        self.removed.contains(&host).then(find).flatten().map_or(&machine.grant, |record| record.grant())
    }
}
