//! The network as a laptop meets it: a link that drops out, obstacles to dials, changing addresses, portals.

use super::World;
use super::sim_event::SimEvent;
use crate::observation::{Fact, Host};
use crate::plan::{Plan, Transport};
use chinwag_base::{Address, address};
use chinwag_membership::{DialFailure, DisconnectCause, Input as Membership, Route};
use chinwag_node::Input;
use core::net::Ipv4Addr;

/// The address with this number, as `host` would announce it. Host n begins with the number n + 1.
pub(super) fn address_of(plan: &Plan, host: Host, number: u32) -> Address {
    let [_, high, middle, low] = number.to_be_bytes();
    let Some(household) = plan.household.as_ref().filter(|it| it.is_across_internet) else {
        return Address::new(address::Transport::Tcp, (Ipv4Addr::new(10, high, middle, low), 7171).into());
    };
    // A member behind a NAT announces only a QUIC address of its router.
    let is_behind_nat = household.firewalled.contains(&host);
    let transport = if is_behind_nat { address::Transport::Quic } else { address::Transport::Tcp };
    Address::new(transport, (Ipv4Addr::new(203, 0, 113, low), 7171).into())
}

/// Faults.
impl World {
    /// Cuts a host off from all others.
    pub(super) fn unplug(&mut self, host: Host) {
        if self.network.unplugged.insert(host) {
            self.observe(Fact::Unplugged { host });
        }
        for other in self.hosts() {
            self.cut(host, other);
            self.cut(other, host);
        }
    }

    /// Restores the links between a host and all others that aren't unplugged.
    pub(super) fn plug(&mut self, host: Host) {
        if !self.network.unplugged.remove(&host) {
            return;
        }
        self.network.behind_portal.remove(&host);
        self.observe(Fact::Plugged { host });
        for other in self.hosts() {
            if !self.network.unplugged.contains(&other) {
                self.restore(host, other);
                self.restore(other, host);
            }
        }
    }

    pub(super) fn enter_portal(&mut self, host: Host) {
        self.count("portals");
        self.unplug(host);
        self.network.behind_portal.insert(host);
        self.move_to_new_address(host);
    }

    pub(super) fn move_to_new_address(&mut self, host: Host) {
        let address = self.new_address(host);
        self.set_address(host, address);
    }

    fn new_address(&mut self, host: Host) -> Address {
        self.network.new_addresses += 1;
        address_of(&self.plan, host, self.plan.hosts + self.network.new_addresses)
    }

    /// The router of a host reconnects, and gets another address. The host learns that from a relay server.
    pub(super) fn renumber(&mut self, host: Host) {
        if self.network.unplugged.contains(&host) {
            return;
        }
        self.count("renumberings");
        self.unplug(host);
        self.plug(host);
        self.observe(Fact::Moved { host });
        self.machines[host.index()].address = self.new_address(host);

        self.sever_relays(host);
        // The idle checks of the dropout end these connections.
        for link in self.machines[host.index()].links.values() {
            if let Some(connection) = &mut self.network.connections[link.connection as usize] {
                connection.is_severed = true;
            }
        }
    }

    pub(super) fn swap_addresses(&mut self, one: Host, other: Host) {
        let of_one = self.machines[one.index()].address;
        let of_other = self.machines[other.index()].address;
        self.set_address(one, of_other);
        self.set_address(other, of_one);
    }

    /// As in the daemon, a host abandons the connections and dials from its former address. Its peers aren't
    /// informed of that.
    fn set_address(&mut self, host: Host, address: Address) {
        self.count("moves");
        self.observe(Fact::Moved { host });
        let machine = &mut self.machines[host.index()];
        machine.address = address;
        machine.dials.clear();
        for (peer, link) in std::mem::take(&mut machine.links) {
            self.schedule_idle_check(link.connection);
            self.forget_connection(link.connection);
            self.feed(host, Input::Disconnected { peer: self.id_of(peer), reason: DisconnectCause::Local });
        }
        self.abandon_relays(host, false);
        self.feed(host, Membership::Addresses(vec![address]));
        self.feed(host, Membership::NetworkChanged);
    }
}

/// Dials.
impl World {
    pub(super) fn report_blocked_dials(&mut self) {
        let Some(household) = self.plan.household.clone() else { return };
        for from in self.hosts() {
            for to in self.hosts().filter(|to| *to != from && household.blocks_dial(from, *to)) {
                self.observe(Fact::DialsBlocked { from, to });
            }
        }
    }

    /// Whether the packets of a dial pass all cuts and obstacles now.
    pub(super) fn dial_passes(&self, from: Host, to: Host) -> bool {
        if self.network.is_cut(from, to) || self.network.is_cut(to, from) {
            return false;
        }
        let Some(household) = &self.plan.household else { return true };
        let is_expected = self.plan.network.transport != Transport::Tcp
            && self.machines[to.index()].dials.contains_key(&from)
            && !household.are_isolated(from, to);
        is_expected || !household.blocks_dial(from, to)
    }

    /// Whether neither host accepts a dial of the other, so that they may need a relay for good.
    pub(super) fn may_need_relay(&self, one: Host, other: Host) -> bool {
        let household = self.plan.household.as_ref();
        household.is_some_and(|it| it.blocks_dial(one, other) && it.blocks_dial(other, one))
    }

    pub(super) fn direct_route(&self) -> Route {
        let is_across_internet = self.plan.household.as_ref().is_some_and(|it| it.is_across_internet);
        if is_across_internet { Route::Internet } else { Route::Local }
    }

    /// Ends a dial that can't reach `to`, if a portal or another host answers in its place. Returns whether
    /// the dial is misdirected, answered or not.
    pub(super) fn misdirect_dial(&mut self, from: Host, to: Host, dial: u64, addresses: &[Address]) -> bool {
        let is_dialled = |host: &Host| addresses.contains(&self.machines[host.index()].address);
        let why = if self.network.behind_portal.contains(&from) {
            self.count("dials_refused_by_portal");
            DialFailure::Refused
        } else if is_dialled(&to) {
            return false;
        } else {
            let holder =
                self.hosts().filter(is_dialled).find(|it| *it == from || self.dial_passes(from, *it));
            if !holder.is_some_and(|holder| self.machines[holder.index()].is_running()) {
                return true;
            }
            self.count("dials_answered_by_another_member");
            DialFailure::WrongPeer
        };
        let process = self.machines[from.index()].process;
        let at = self.now + self.latency(from, to) * 2;
        self.queue.put(at, SimEvent::DialFailed { host: from, process, peer: to, dial, why });
        true
    }
}
