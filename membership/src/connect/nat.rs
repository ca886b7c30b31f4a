//! Detours: connecting to a member that a plain dial doesn't reach, because it is behind a NAT.
//!
//! A NAT lets in only answers to packets that went out. If two members dial each other at about the same time, each dial
//! opens the NAT for the other one (Ford, Srisuresh, Kegel: *Peer-to-Peer Communication Across Network Address
//! Translators*, USENIX 2005, section 3). So when a dial hasn't succeeded after [`HEAD_START`], this node does two things:
//!
//! - It sends a *knock* through other members. The peer answers by dialling the addresses in our signed record.
//! - It dials through a *relay*, a member that is directly connected to both. Knocks go on at growing intervals, and a
//!   direct connection replaces the relayed one.
//!
//! A relay in use is pinged every second. If it, or a peer behind it, stops answering, the peer is dialled through another
//! relay. Meanwhile the peer's silence is no evidence against it: see `verification`.

use crate::Event;
use crate::connect::connections::Route;
use crate::evidence::Evidence;
use crate::io::Output;
use crate::membership::Membership;
use crate::message::{Knock, Message, Purpose};
use crate::random;
use crate::timers::Task;
use crate::view::Entry;
use chinwag_base::{Address, Lane, Moment, NodeId};
use std::collections::BTreeSet;
use std::time::Duration;

/// How long a direct dial runs before a detour begins.
const HEAD_START: Duration = Duration::from_millis(500);
/// Interval of dials through relays while a direct dial of a live member runs.
const RETRY: Duration = Duration::from_secs(1);
/// The best relays that a detour tries. One more is chosen at random, in case those refuse.
const RELAYS: usize = 2;
/// Interval of the checks of relayed connections.
const CHECK_EVERY: Duration = Duration::from_millis(500);
/// A relay that has been quiet for this long is pinged.
const QUIET_MAX: Duration = Duration::from_millis(750);
/// How long after a missed ping a relayed connection is given up. A full line delays pings by less.
const SILENCE_MAX: Duration = Duration::from_secs(1);
/// If another relay hasn't reached a peer for this long, the failure of its last relay no longer excuses the peer.
const EXCUSE_MAX: Duration = Duration::from_secs(5);

/// Dials.
impl Membership {
    /// How a peer is connected, if it is.
    pub fn route(&self, peer: &NodeId) -> Option<Route> {
        self.is_connected(peer).then(|| self.mesh.routes().of(peer))
    }

    pub(crate) fn on_route(&mut self, now: Moment, peer: NodeId, route: Route) {
        if !self.is_connected(&peer) {
            return;
        }
        self.mesh.routes_mut().set(peer, route);
        if let Route::Relay(_) = route {
            return self.agenda.set_earlier(Task::Relays, now + CHECK_EVERY);
        }
        if self.is_needed_as_relay(&peer) {
            // The members behind it had no way to answer.
            self.detector.void(now, &mut self.agenda, &Evidence::Offline);
        }
        if route == Route::Internet {
            // It may be the first member that can relay.
            self.dialer.running().into_iter().for_each(|dialled| self.plan_detour(now, dialled));
        }
    }

    /// Whether `address` is the outside of our own router, and the live member was connected on its inside. Most routers drop such
    /// a dial, and its time-out would hide that the member's host refuses connections.
    pub(crate) fn is_hairpin(&self, peer: &NodeId, address: &Address) -> bool {
        let is_ours = |own: &Address| own.socket.ip() == address.socket.ip();
        let has_private = |entry: &Entry| {
            entry.record.statement().addresses.iter().any(|at| !at.is_public() && !at.is_loopback())
        };
        address.is_public()
            && self.me.identity().addresses.iter().any(is_ours)
            && self.mesh.routes().of(peer) == Route::Near
            && self.detector.heard(peer).is_some()
            && self.view.get(peer).is_some_and(|entry| entry.is_present() && has_private(entry))
    }

    /// Plans the detour of a dial: at once if the last connection needed a relay.
    pub(crate) fn plan_detour(&mut self, now: Moment, peer: NodeId) {
        let routes = self.mesh.routes();
        if !routes.are_all_near() {
            let due = if routes.relay_of(&peer).is_some() { now } else { now + HEAD_START };
            self.agenda.set_earlier(Task::Detour(peer), due);
        }
    }

    pub(crate) fn take_detour(&mut self, now: Moment, peer: NodeId) {
        if self.is_connected(&peer) || self.me.has_stopped() {
            return;
        }
        let is_present = self.view.is_present(&peer);
        if is_present && self.dialer.is_running(&peer) {
            self.agenda.set(Task::Detour(peer), now + RETRY);
        }
        let relays = self.choose_relays(now, &peer);
        let Some(&best) = relays.first() else { return };
        // A member that is open, and known to relay, would reach the peer if it were alive.
        let is_proven =
            self.is_open(&best) && self.connected().any(|id| self.route(&id) == Some(Route::Relay(best)));
        let routes = self.mesh.routes_mut();
        if routes.relay_of(&peer).is_some()
            && routes.detour(peer).failing_for(now, true) >= EXCUSE_MAX
            && is_proven
        {
            routes.set(peer, Route::Relay(best));
        }
        if is_present {
            self.knock(now, peer, &relays);
        }
        self.emit(Output::DialThrough { peer, relays });
    }

    /// Dials a member whose record has a new public address. A running dial has the old ones.
    pub(crate) fn follow_move(&mut self, now: Moment, peer: NodeId) {
        let is_wanted = self.is_dialled(&peer) && !self.mesh.is_direct(&peer);
        if is_wanted && self.mesh.routes_mut().detour(peer).take_move(now) {
            self.dial_anew(now, peer);
        }
    }

    /// This machine is on another network: running dials and the silence of peers mean nothing.
    pub(crate) fn on_moved(&mut self, now: Moment) {
        self.detector.void(now, &mut self.agenda, &Evidence::Offline);
        self.mesh.routes_mut().restart_detours();
        let mut peers = self.dialer.running();
        peers.extend(self.alive_peers().filter(|peer| self.is_dialled(peer)));
        let mut peers = Vec::from_iter(peers);
        peers.sort_by_key(|peer| !self.is_open(peer));
        peers.into_iter().for_each(|peer| self.dial_anew(now, peer));
        self.dialer.hasten(now);
    }
}

/// Knocks.
impl Membership {
    /// If a knock is due, sends it through these members and dials.
    fn knock(&mut self, now: Moment, peer: NodeId, through: &[NodeId]) {
        let is_open = self.is_open(&peer);
        if !self.mesh.routes_mut().detour(peer).take_knock(now, is_open) {
            return;
        }
        let knock = Knock { from: self.me.id(), to: peer };
        through.iter().for_each(|member| self.send(*member, Lane::Probe, Message::Knock(knock)));
        self.event(Event::Knocked { peer });
        self.dial_now(now, peer);
    }

    pub(crate) fn on_knock(&mut self, now: Moment, sender: NodeId, knock: Knock) {
        let Knock { from, to } = knock;
        if to != self.me.id() {
            // Only the first hop forwards it.
            if sender == from {
                self.send(to, Lane::Probe, Message::Knock(knock));
            }
            return;
        }
        let is_wanted =
            self.view.get(&from).is_some() && !self.mesh.is_direct(&from) && !self.me.has_stopped();
        if is_wanted && self.mesh.routes_mut().take_answer(now, from) {
            self.dial_now(now, from);
        }
    }
}

/// Relays.
impl Membership {
    /// The members to ask for a circuit to `peer`, best first: open ones, then by round trip.
    fn choose_relays(&mut self, now: Moment, peer: &NodeId) -> Vec<NodeId> {
        let assigned = self.want_assigned_relays(now, peer);
        let may_relay = |id: &NodeId| {
            let is_outward = self.route(id) == Some(Route::Internet) || self.is_open(id);
            is_outward && self.mesh.is_direct(id) && !self.detector.is_overdue(id)
        };
        let mut relays: Vec<NodeId> = self.connected().filter(may_relay).collect();
        relays.sort_by_cached_key(|id| {
            (!assigned.contains(id), !self.is_open(id), self.round_trip(id).unwrap_or(Duration::MAX))
        });
        let others = relays.split_off(RELAYS.min(relays.len()));
        relays.extend(random::sample(&mut self.rng, others, 1));
        relays
    }

    /// In a partial mesh two members may have no peer in common. So a member that isn't open stays connected to the open
    /// members whose ids follow its own. Connects to those of `member`, and returns them.
    pub(crate) fn want_assigned_relays(&mut self, now: Moment, member: &NodeId) -> Vec<NodeId> {
        if !self.mesh.is_partial() || self.mesh.routes().are_all_near() || self.is_open(member) {
            return Vec::new();
        }
        let mut open: Vec<NodeId> = self.alive_peers().filter(|id| self.is_open(id)).collect();
        open.sort_by_key(|id| id < member);
        open.truncate(RELAYS);
        open.iter().for_each(|relay| self.on_wanted(now, *relay));
        open
    }

    fn is_open(&self, id: &NodeId) -> bool {
        self.view.get(id).is_some_and(|entry| entry.record.statement().addresses.iter().any(Address::is_open))
    }

    /// Whether live members were connected through this one, and have found no other route.
    pub(crate) fn is_needed_as_relay(&self, id: &NodeId) -> bool {
        let mut relayed = self.mesh.routes().relayed();
        relayed.any(|(peer, relay)| relay == *id && self.view.is_present(&peer) && !self.is_connected(&peer))
    }

    /// Pings the relays in use, replaces those that fail, and knocks for direct connections.
    pub(crate) fn check_relays(&mut self, now: Moment) {
        let relayed: Vec<_> =
            self.mesh.routes().relayed().filter(|(peer, _)| self.is_connected(peer)).collect();
        if relayed.is_empty() || self.me.has_stopped() {
            return;
        }
        self.agenda.set(Task::Relays, now + CHECK_EVERY);
        for relay in relayed.iter().map(|(_, relay)| *relay).collect::<BTreeSet<_>>() {
            self.on_wanted(now, relay);
            if self.detector.heard(&relay).is_none_or(|heard| now.since(heard) >= QUIET_MAX) {
                self.ping(now, relay, Purpose::Check, None);
            }
        }
        for (peer, relay) in relayed {
            self.knock(now, peer, &[peer]);
            let is_failing = self.detector.is_overdue(&relay) || self.detector.is_overdue(&peer);
            if self.mesh.routes_mut().detour(peer).failing_for(now, is_failing) >= SILENCE_MAX {
                let mut relays = self.choose_relays(now, &peer);
                // The connection is closed first, so only for a relay that the peer should reach too.
                relays.retain(|other| *other != relay && self.is_open(other));
                if !relays.is_empty() {
                    self.emit(Output::DialThrough { peer, relays });
                }
            }
        }
    }
}
