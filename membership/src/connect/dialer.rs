//! Dialling: which members to dial, and when to retry.
//!
//! Every unconnected member has a plan: it is dialled at once when new, then with a back-off from one second to one
//! minute. Members that are down or stopped are dialled too, so a healed partition or a reopened laptop rejoins by itself, also
//! if its own dials don't get through. After a long absence they are dialled up to ten minutes apart, so no isolation is
//! permanent. Dials for the failure detector ignore the plan.

use crate::Event;
use crate::io::{DialFailure, Lost, Output};
use crate::membership::Membership;
use crate::message::Purpose;
use crate::priority_map::Ranked;
use crate::random;
use crate::timers::Task;
use chinwag_base::limits::{ADDRESSES_MAX, DIALS_MAX, INVESTIGATIONS_MAX};
use chinwag_base::{Address, Moment, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Shortest and longest wait after a failed dial.
const BACKOFF_MIN: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(60);
/// Longest wait for a member that is away: offline for [`Config::long_absence`](crate::Config::long_absence).
const BACKOFF_AWAY_MAX: Duration = Duration::from_secs(600);
/// Concurrent dials to members that are away, so that they don't take the slots of members that may be back.
const AWAY_DIALS_MAX: usize = 2;
/// Of two members that discover each other, the one with the larger id waits this long for the other's dial.
const COURTESY: Duration = Duration::from_millis(500);
/// A dial without a result after this time has failed.
const DIAL_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of addresses from invites and discovery without a known member.
const SEEDS_MAX: usize = 64;
/// Concurrent dials for investigations and verifications, on top of the planned ones.
const URGENT_DIALS_MAX: usize = INVESTIGATIONS_MAX;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Plan {
    due: Moment,
    failures: u32,
}

/// Running and planned dials.
#[derive(Debug, Default)]
pub(crate) struct Dialer {
    plans: Ranked<NodeId, Plan>,
    under_way: BTreeMap<NodeId, Moment>,
    seeds: BTreeMap<NodeId, Vec<Address>>,
}

impl Dialer {
    /// Plans a dial for now.
    pub(crate) fn plan_now(&mut self, now: Moment, peer: NodeId) {
        self.plans.set(peer, Plan { due: now, failures: 0 });
    }

    pub(crate) fn drop_plan(&mut self, peer: &NodeId) {
        self.plans.remove(peer);
    }

    /// The peers that are being dialled.
    pub(crate) fn running(&self) -> BTreeSet<NodeId> {
        self.under_way.keys().copied().collect()
    }

    pub(crate) fn is_running(&self, peer: &NodeId) -> bool {
        self.under_way.contains_key(peer)
    }

    /// Drops a seed that has become an ordinary member.
    pub(crate) fn drop_seed(&mut self, peer: &NodeId) {
        self.seeds.remove(peer);
    }

    fn drop_most_hopeless_seed(&mut self) {
        if let Some(peer) = self.seeds.keys().copied().max_by_key(|peer| self.failures(peer)) {
            self.seeds.remove(&peer);
        }
    }

    fn failures(&self, peer: &NodeId) -> u32 {
        self.plans.get(peer).map_or(0, |plan| plan.failures)
    }

    /// Makes all plans due now, after the network or this process was away.
    pub(crate) fn hasten(&mut self, now: Moment) {
        let later: Vec<_> = self.plans.iter().filter(|(plan, _)| plan.due > now).collect();
        for (_, peer) in later {
            self.plans.set(peer, Plan { due: now, failures: 0 });
        }
    }

    fn next(&self) -> Option<Moment> {
        let free = self.under_way.len() < DIALS_MAX;
        let plan = self.plans.first().filter(|_| free).map(|(plan, _)| plan.due);
        let timeout = self.under_way.values().map(|began| *began + DIAL_TIMEOUT).min();
        plan.into_iter().chain(timeout).min()
    }
}

impl Membership {
    pub(crate) fn on_seed(&mut self, now: Moment, peer: NodeId, mut addresses: Vec<Address>) {
        if peer == self.me.id() || self.is_connected(&peer) {
            return;
        }
        addresses.truncate(ADDRESSES_MAX);
        if self.view.is_present(&peer) && !self.is_dialled(&peer) {
            return; // In a partial mesh, its observers stay connected to it.
        }
        if self.dialer.seeds.get(&peer) == Some(&addresses) {
            return; // Discovery repeats itself; keep the schedule.
        }
        if self.dialer.seeds.len() >= SEEDS_MAX && !self.dialer.seeds.contains_key(&peer) {
            self.dialer.drop_most_hopeless_seed();
        }
        self.dialer.seeds.insert(peer, addresses);
        self.dialer.plan_now(now, peer);
    }

    pub(crate) fn on_connected(&mut self, now: Moment, peer: NodeId) {
        self.dialer.drop_plan(&peer);
        let dialled = self.dialer.under_way.remove(&peer).is_some();
        self.mesh.on_connected(now, peer, dialled);
        self.detector.on_connected(peer);
        let back = self.view.is_lost(&peer);
        self.say_hello(now, peer);
        self.announce_leave(peer);
        self.sign_of_life(now, peer);
        // Measures the round trip, and sends the peer our belief about it.
        self.ping(now, peer, Purpose::Check, None);
        self.detect(now, |d, _, fx| d.ask_reached(fx, peer));
        self.news.freshen();
        if back {
            self.dialer.hasten(now);
        }
        self.make_room(now);
    }

    pub(crate) fn on_disconnected(&mut self, now: Moment, peer: NodeId, reason: Lost) {
        if !self.mesh.on_disconnected(&peer) {
            return;
        }
        self.detector.on_disconnected(&mut self.agenda, &peer);
        self.exchange.on_disconnected(&peer);
        self.enrolment.on_disconnected(&peer);
        if self.view.get(&peer).is_none() {
            self.detector.forget(&peer, false);
        }
        let is_broken = reason != Lost::Local && self.view.is_present(&peer);
        if is_broken && self.detect(now, |d, cx, fx| d.on_broken(cx, fx, peer)) {
            return; // The verdict has planned the next dial.
        }
        self.plan_redial(now, peer);
        if self.mesh.routes().relay_of(&peer).is_some()
            && self.view.is_present(&peer)
            && self.is_dialled(&peer)
        {
            // Most likely only its relay has failed.
            self.plan_detour(now, peer);
        }
    }

    pub(crate) fn on_dial_failed(&mut self, now: Moment, peer: NodeId, why: DialFailure) {
        self.dialer.under_way.remove(&peer);
        if self.is_connected(&peer) {
            return;
        }
        if let DialFailure::Denied(why) = &why {
            self.event(Event::Denied { peer, why: why.clone() });
        }
        let failures = if self.is_needed_as_relay(&peer) { 0 } else { self.dialer.failures(&peer) };
        let away = self.is_away(now, &peer);
        let longest = if away || self.eviction().is_some() { BACKOFF_AWAY_MAX } else { BACKOFF_MAX };
        let wait = (BACKOFF_MIN * (1 << failures.min(10))).min(longest);
        let wait = random::between(&mut self.rng, wait.mul_f64(0.75), wait.mul_f64(1.25));
        if self.is_awaited(&peer) {
            self.dialer.plans.set(peer, Plan { due: now + wait, failures: failures + 1 });
        }
        self.note_failed_dial(now, &peer, &why);
        self.detect(now, |d, cx, fx| d.on_dial_failed(cx, fx, peer, why));
    }

    /// Dials in place of a running dial.
    pub(crate) fn dial_anew(&mut self, now: Moment, peer: NodeId) {
        if !self.me.has_stopped() {
            self.dialer.under_way.remove(&peer);
            self.dial_now(now, peer);
        }
    }

    /// Dials regardless of the plan.
    pub(crate) fn dial_now(&mut self, now: Moment, peer: NodeId) {
        if self.dialer.under_way.len() < URGENT_DIALS_MAX {
            self.dial(now, peer);
        }
    }

    fn dial(&mut self, now: Moment, peer: NodeId) {
        if self.mesh.is_direct(&peer) || self.dialer.is_running(&peer) || peer == self.me.id() {
            return;
        }
        if self.view.get(&peer).is_none() && self.roll().removal(&peer).is_some() {
            return self.dialer.drop_plan(&peer);
        }
        let mut addresses = self.dialer.seeds.get(&peer).cloned().unwrap_or_default();
        if let Some(record) = self.view.get(&peer).map(|entry| &entry.record) {
            let known = record
                .statement()
                .addresses
                .iter()
                .filter(|a| !addresses.contains(a) && !self.is_hairpin(&peer, a));
            let known: Vec<Address> = known.copied().collect();
            addresses.extend(known);
        }
        if addresses.is_empty() {
            return; // No known address: the peer has to dial us.
        }
        self.emit(Output::Dial { peer, addresses });
        if self.is_connected(&peer) {
            return; // The relayed connection stays if the dial fails.
        }
        self.plan_detour(now, peer);
        self.dialer.under_way.insert(peer, now);
        if let Some(plan) = self.dialer.plans.get(&peer) {
            // The dial's outcome sets the next plan; until then the plan must not become due.
            self.dialer.plans.set(peer, Plan { due: now + BACKOFF_MAX, ..plan });
        }
    }

    pub(crate) fn dial_due(&mut self, now: Moment) {
        let late: Vec<NodeId> = self
            .dialer
            .under_way
            .iter()
            .filter(|(_, began)| now.since(**began) >= DIAL_TIMEOUT)
            .map(|(peer, _)| *peer)
            .collect();
        for peer in late {
            self.on_dial_failed(now, peer, DialFailure::TimedOut);
        }
        while self.dialer.under_way.len() < DIALS_MAX {
            let due = self.dialer.plans.first().filter(|(plan, _)| plan.due <= now);
            let Some((Plan { due, failures }, peer)) = due else { break };
            let is_wanted = self.is_dialled(&peer) || self.dialer.seeds.contains_key(&peer);
            if self.is_connected(&peer) || !is_wanted || self.me.has_stopped() {
                self.dialer.drop_plan(&peer);
                continue;
            }
            if self.is_away(now, &peer) && self.away_dials(now) >= AWAY_DIALS_MAX {
                let due = now + random::between(&mut self.rng, BACKOFF_MIN, DIAL_TIMEOUT);
                self.dialer.plans.set(peer, Plan { due, failures });
                continue;
            }
            let plan = Plan { due: due.max(now) + BACKOFF_MAX, failures };
            self.dialer.plans.set(peer, plan);
            self.dial(now, peer);
        }
    }

    fn is_away(&self, now: Moment, peer: &NodeId) -> bool {
        let offline_for = self.view.get(peer).and_then(|entry| entry.offline_for(now));
        // The first dial after a start, a discovery or a change of network is never delayed.
        offline_for.is_some_and(|time| time >= self.config.long_absence) && self.dialer.failures(peer) > 0
    }

    fn away_dials(&self, now: Moment) -> usize {
        self.dialer.under_way.keys().filter(|peer| self.is_away(now, peer)).count()
    }

    /// Plans the first dial of a new member: at once if our id is the smaller one, otherwise after [`COURTESY`].
    pub(crate) fn plan_first_dial(&mut self, now: Moment, peer: NodeId) {
        if self.is_dialled(&peer) && !self.is_connected(&peer) && !self.dialer.under_way.contains_key(&peer) {
            let due = if self.me.id() < peer { now } else { now + COURTESY };
            self.dialer.plans.set(peer, Plan { due, failures: 0 });
        }
    }

    pub(crate) fn plan_redial(&mut self, now: Moment, peer: NodeId) {
        if self.is_awaited(&peer) && !self.is_connected(&peer) && !self.dialer.under_way.contains_key(&peer) {
            let due = now + random::between(&mut self.rng, BACKOFF_MIN, BACKOFF_MIN * 2);
            self.dialer.plans.set(peer, Plan { due, failures: 0 });
        }
    }

    fn is_awaited(&self, peer: &NodeId) -> bool {
        self.view.get(peer).is_some() && self.is_dialled(peer) || self.dialer.seeds.contains_key(peer)
    }

    pub(crate) fn schedule_dials(&mut self) {
        match self.dialer.next() {
            Some(at) => self.agenda.set(Task::Dial, at),
            None => self.agenda.remove(&Task::Dial),
        }
    }
}
