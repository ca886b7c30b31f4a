//! A minute after the last fault, members that can reach each other have found each other.
//!
//! Two members that are awake, and have a direct path or a common neighbour, show each other as alive and
//! confirm each other's writes. Every member may relay.
//!
//! Two members that have to find each other by the *idle budget* of dials get its time. That is the case if
//! their path opens when they have been apart for long, and the member that can dial has not just started,
//! woken or moved. But a client that waits with a timeout makes its member dial, so its write is confirmed by
//! each peer that the member can dial, whatever the budget. A metered member's budget is smaller while it has
//! an unmetered peer.

use super::Checker;
use super::paths::{Paths, is_fault};
use super::quiet_links::QuietLinks;
use crate::observation::{Fact, Host, Observation, Request};
use chinwag_base::Moment;
use chinwag_membership::QUIET_DIAL_INTERVAL;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The name of the count of the pairs that were judged, once for each calm period and direction.
pub const APPLIED: &str = "pairs that had to show each other as alive";

/// The time after the last fault from which the rule applies.
pub const SETTLE_TIME: Duration = Duration::from_secs(60);
/// A member certainly dials an absent peer with a back-off of its own for this long, even if all dials are
/// refused at once.
const OWN_DIALS_TIME: Duration = Duration::from_secs(20);
/// A dial that has begun just before its path opened, and the shortest back-off.
const DIAL_TIME: Duration = Duration::from_secs(7);
/// The longest turn of an absent member.
const TURN_MAX: Duration = Duration::from_secs(75);
/// The least number of turns in a cycle after an absence of days.
const LONG_ABSENCE_TURNS: u32 = 8;
/// The time from the direct connections until verdicts are refuted and circuits are open.
const RELAY_TIME: Duration = Duration::from_secs(30);
/// After a pause of this length a member dials all others again, in every profile.
const LONG_PAUSE: Duration = Duration::from_secs(10);

/// The time within which a member dials each absent peer, and is connected, in an overlay of this size.
pub fn idle_budget_time(hosts: u32) -> Duration {
    TURN_MAX * hosts.saturating_sub(1) + DIAL_TIME
}

#[derive(Debug)]
pub(super) struct Reunion {
    idle_budget_time: Duration,
    /// False if disks refuse or delay writes, which this checker doesn't follow.
    checks_writes: bool,
    paths: Paths,
    quiet_links: QuietLinks,
    removed: BTreeSet<Host>,
    last_fault: Moment,
    /// Whether `pairs` lacks the effects of the faults at `last_fault`.
    is_outdated: bool,
    /// By the lower host and the higher one.
    pairs: BTreeMap<(Host, Host), Pair>,
    /// When each host last began to dial all members.
    searches: BTreeMap<Host, Moment>,
    paused: BTreeMap<Host, Moment>,
    /// The observers and members that were judged since the last fault, each with whether it has failed.
    judged: BTreeMap<(Host, Host), bool>,
    /// The host and the start of each wait for all members that began in a calm period.
    waits: BTreeMap<Request, (Host, Moment)>,
    applied: u64,
    relayed: u64,
    confirmations: u64,
}

/// The direct path between two hosts.
#[derive(Debug, Default)]
struct Pair {
    /// The time by which the hosts are connected; `None` while they have no path.
    connected_by: Option<Moment>,
    /// The last time at which they were certainly connected.
    parted: Moment,
}

impl Pair {
    fn part(&mut self, now: Moment) {
        if self.connected_by.take().is_some_and(|at| at <= now) {
            self.parted = now;
        }
    }
}

impl Reunion {
    pub(super) fn new(hosts: u32, checks_writes: bool) -> Self {
        Reunion {
            idle_budget_time: idle_budget_time(hosts),
            checks_writes,
            paths: Paths::default(),
            quiet_links: QuietLinks::default(),
            removed: BTreeSet::new(),
            last_fault: Moment::ZERO,
            is_outdated: false,
            pairs: BTreeMap::new(),
            searches: BTreeMap::new(),
            paused: BTreeMap::new(),
            judged: BTreeMap::new(),
            waits: BTreeMap::new(),
            applied: 0,
            relayed: 0,
            confirmations: 0,
        }
    }

    fn on_fault(&mut self, now: Moment, fact: &Fact) {
        self.last_fault = now;
        self.is_outdated = true;
        self.judged.clear();
        self.waits.clear();
        match *fact {
            Fact::Started { host } | Fact::Moved { host } => self.begin_search(host, now),
            Fact::Paused { host } => _ = self.paused.insert(host, now),
            Fact::Resumed { host }
                if self.paused.get(&host).is_some_and(|at| now.since(*at) >= LONG_PAUSE) =>
            {
                self.begin_search(host, now);
            }
            Fact::TimeSkipped { .. } => {
                self.idle_budget_time = self.idle_budget_time.max(idle_budget_time(LONG_ABSENCE_TURNS + 1));
                for host in Vec::from_iter(self.paths.hosts()) {
                    self.begin_search(host, now);
                }
            }
            _ => {}
        }
    }

    /// Records that a host has lost its connections, and dials all members.
    fn begin_search(&mut self, host: Host, now: Moment) {
        self.searches.insert(host, now);
        for (_, pair) in self.pairs.iter_mut().filter(|((one, other), _)| *one == host || *other == host) {
            pair.part(now);
        }
    }

    /// Finds the paths that the faults at `last_fault` have opened or closed.
    fn update_pairs(&mut self) {
        let now = self.last_fault;
        for one in self.paths.hosts() {
            for other in self.paths.hosts().filter(|other| *other > one) {
                let idle_time = self.idle_time(one, other);
                let pair = self.pairs.entry((one, other)).or_default();
                let dials = [(one, other), (other, one)].into_iter();
                let dials = dials.filter(|(from, to)| self.paths.can_dial(*from, *to));
                let Some(search) = dials.map(|(from, _)| self.searches[&from]).max() else {
                    pair.part(now);
                    continue;
                };
                // A back-off doubles, so the next dial is about as far away as the first one.
                let searched = now.since(search.max(pair.parted));
                let wait = if searched <= OWN_DIALS_TIME { searched + DIAL_TIME } else { idle_time };
                pair.connected_by.get_or_insert(now + wait);
            }
        }
    }

    /// The time in which two hosts find each other by the idle budget.
    fn idle_time(&self, one: Host, other: Host) -> Duration {
        let is_metered = |host| self.quiet_links.was_metered(host, self.last_fault);
        let dials_regularly = |from: Host, to: Host| {
            let is_peer = |it| self.paths.can_dial(from, it) || self.paths.can_dial(it, from);
            let has_unmetered_peer = self.paths.hosts().any(|it| it != to && !is_metered(it) && is_peer(it));
            self.paths.can_dial(from, to) && !(is_metered(from) && has_unmetered_peer)
        };
        if dials_regularly(one, other) || dials_regularly(other, one) {
            return self.idle_budget_time;
        }
        self.idle_budget_time + QUIET_DIAL_INTERVAL
    }

    fn connected_by(&self, one: Host, other: Host) -> Option<Moment> {
        if self.removed.contains(&one) || self.removed.contains(&other) {
            return None;
        }
        self.pairs.get(&(one.min(other), one.max(other)))?.connected_by
    }

    /// Whether two hosts must have found each other by now, directly or through a common neighbour.
    fn must_have_met(&self, one: Host, other: Host, now: Moment) -> bool {
        let is_connected = |from, to| self.connected_by(from, to).is_some_and(|at| at + RELAY_TIME <= now);
        let is_neighbour = |relay| is_connected(one, relay) && is_connected(relay, other);
        one != other && (is_connected(one, other) || self.paths.hosts().any(is_neighbour))
    }

    fn check_view(&mut self, host: Host, alive: &[Host], now: Moment, violations: &mut Vec<String>) {
        for about in Vec::from_iter(self.paths.hosts().filter(|about| self.must_have_met(host, *about, now)))
        {
            let is_wrong = !alive.contains(&about);
            let before = self.judged.get(&(host, about)).copied();
            if before.is_none() {
                self.applied += 1;
                self.relayed += u64::from(self.connected_by(host, about).is_none());
            }
            if before == Some(true) {
                continue;
            }
            self.judged.insert((host, about), is_wrong);
            if is_wrong {
                let calm = now.since(self.last_fault);
                violations
                    .push(format!("{host} doesn't show {about} as alive {calm:.1?} after the last fault"));
            }
        }
    }

    fn check_wait(
        &mut self,
        request: Request,
        has_timeout: bool,
        lacking: &[Host],
        violations: &mut Vec<String>,
    ) {
        let Some((host, began)) = self.waits.remove(&request) else { return };
        for peer in self.paths.hosts() {
            let is_dialled =
                has_timeout && self.connected_by(host, peer).is_some() && self.paths.can_dial(host, peer);
            if is_dialled || self.must_have_met(host, peer, began) {
                self.confirmations += 1;
                if lacking.contains(&peer) {
                    violations.push(format!("{peer} didn't confirm a write of {host}, which can reach it"));
                }
            }
        }
    }
}

impl Checker for Reunion {
    fn name(&self) -> &'static str {
        "reunion"
    }

    fn observe(&mut self, observation: &Observation, violations: &mut Vec<String>) {
        let now = observation.at;
        // The cuts of one dropout are reported one by one, so the paths are judged only once time has passed.
        if self.is_outdated && now > self.last_fault {
            self.is_outdated = false;
            self.update_pairs();
        }
        if is_fault(&observation.fact) {
            self.on_fault(now, &observation.fact);
        }
        self.paths.observe(&observation.fact);
        self.quiet_links.observe(observation);
        let is_calm = now.since(self.last_fault) >= SETTLE_TIME;
        match observation.fact {
            Fact::Evicted { about, .. } | Fact::MemberRemoved { about, .. } => _ = self.removed.insert(about),
            Fact::PeersShown { host, ref alive } if is_calm => self.check_view(host, alive, now, violations),
            Fact::FullWaitBegan { request, host } if is_calm && self.checks_writes => {
                self.waits.insert(request, (host, now));
            }
            Fact::FullWaitEnded { request, has_timeout, ref lacking } => {
                self.check_wait(request, has_timeout, lacking, violations);
            }
            _ => {}
        }
    }

    fn coverage(&self) -> Vec<(&'static str, u64)> {
        vec![
            (APPLIED, self.applied),
            ("pairs that had to meet through a neighbour", self.relayed),
            ("confirmations required in a calm period", self.confirmations),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::super::history::*;
    use super::*;

    /// The number of violations among three hosts that start at 0 ms, with these blocked dials.
    fn violations(blocked: &[(u32, u32)], history: &[(u64, Fact)]) -> usize {
        let blocked =
            blocked.iter().map(|(from, to)| Fact::DialsBlocked { from: Host(*from), to: Host(*to) });
        let start = blocked.chain([0, 1, 2].map(host_started)).map(|fact| (0, fact));
        run_checker(&mut Reunion::new(3, true), start.chain(history.iter().cloned())).len()
    }

    /// Host 1 shows only these hosts as alive.
    fn shows(alive: &[u32]) -> Fact {
        Fact::PeersShown { host: Host(1), alive: alive.iter().copied().map(Host).collect() }
    }

    /// Host 2 is off, and the path between the other two is cut from 100 s until `until_ms`.
    fn outage(until_ms: u64, then: &[(u64, Fact)]) -> Vec<(u64, Fact)> {
        let outage = [(50_000, host_killed(2)), (100_000, cut(0, 1)), (until_ms, link_restored(0, 1))];
        [&outage[..], then].concat()
    }

    #[test]
    fn members_with_a_common_neighbour_must_meet_within_a_minute_of_its_reboot() {
        let isolated = [(1, 2), (2, 1)];
        let reboot = |ms, alive| [(100_000, host_killed(0)), (200_000, host_started(0)), (ms, shows(alive))];
        assert_eq!(violations(&isolated, &reboot(259_999, &[])), 0);
        assert_eq!(violations(&isolated, &reboot(260_000, &[0, 2])), 0);
        assert_eq!(violations(&isolated, &reboot(260_000, &[0])), 1);
        assert_eq!(violations(&isolated, &[(100_000, host_killed(0)), (900_000, shows(&[]))]), 0, "no relay");
    }

    #[test]
    fn only_a_long_outage_that_ends_unnoticed_gets_the_time_of_the_idle_budget() {
        assert_eq!(violations(&[], &outage(110_000, &[(170_000, shows(&[]))])), 1);
        assert_eq!(violations(&[], &outage(200_000, &[(386_999, shows(&[]))])), 0);
        assert_eq!(violations(&[], &outage(200_000, &[(387_000, shows(&[]))])), 1);
        let restart = [(200_000, host_killed(0)), (201_000, host_started(0)), (261_000, shows(&[]))];
        assert_eq!(violations(&[], &outage(200_000, &restart)), 1);
        assert_eq!(violations(&[(0, 1)], &outage(200_000, &restart)), 0, "the new process can't dial in");
    }

    #[test]
    fn a_write_with_a_timeout_must_be_confirmed_whatever_the_idle_budget() {
        let unconfirmed = |ms, has_timeout| {
            let request = Request(1);
            let ended = Fact::FullWaitEnded { request, has_timeout, lacking: vec![Host(0), Host(2)] };
            outage(200_000, &[(ms, Fact::FullWaitBegan { request, host: Host(1) }), (ms + 10_000, ended)])
        };
        assert_eq!(violations(&[], &unconfirmed(260_000, true)), 1);
        assert_eq!(violations(&[(1, 0)], &unconfirmed(260_000, true)), 0, "the writer can't dial");
        assert_eq!(violations(&[], &unconfirmed(260_000, false)), 0);
        assert_eq!(violations(&[], &unconfirmed(400_000, false)), 1);
    }
}
