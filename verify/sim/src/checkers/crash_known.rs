//! Every crash is detected by every member in time.
//!
//! This is the *completeness* of a failure detector (Das, Gupta, Motivala 2002, section 1: every failure is
//! detected by every member; section 3.1: how fast). The checker checks each end of a process, crash or clean
//! shutdown, that lasts for [`TimeLimits::crash_known`]. By then every observer that considered the member
//! alive or suspect when it ended, and that has run unpaused since, must consider it down or left,
//! or no longer show it. An observer whose link to the member is quiet gets [`QUIET_VERDICT_DELAY`] more.
//!
//! A crash is not checked if a link was cut at any moment of that span, or within
//! [`TimeLimits::grace_period`] before it, because dissemination and verification may then fail. For the same
//! reason an observer is exempt once it is *shut out*: it is evicted, and no running host counts it as a
//! member that is alive, so it receives no updates.
//!
//! At the end all views are checked once more: no host that has been gone for that long is alive or suspect,
//! and once all hosts have connected to each other, every running host is alive.

use super::bit_set::BitSet;
use super::faults::Faults;
use super::quiet_links::QuietLinks;
use super::reads::format_hosts;
use super::{Checker, TimeLimits};
use crate::observation::{Fact, Host, Observation, Stop};
use chinwag_base::Moment;
use chinwag_membership::{QUIET_VERDICT_DELAY, State};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Tracks which members detect each crash, and when.
#[derive(Debug)]
pub struct CrashDetection {
    time_limits: TimeLimits,
    faults: Faults,
    quiet_links: QuietLinks,
    /// For each member, the hosts that consider that member alive or suspect.
    present: Vec<BitSet>,
    /// The nodes whose eviction any host knows.
    evicted: BTreeSet<Host>,
    /// The latest crash or shutdown of each host that isn't running.
    crashes: BTreeMap<Host, Crash>,
    /// The times by which each crashed host must have been detected: across other links, and across quiet
    /// ones.
    deadlines: BTreeSet<(Moment, Host)>,
    detections: Vec<Detection>,
    is_healed: bool,
    /// Whether all hosts have connected to each other since the faults ended.
    has_meshed: bool,
    checked: u64,
    observers: u64,
    beliefs_checked: u64,
}

#[derive(Debug)]
struct Crash {
    at: Moment,
    how: Stop,
    /// Hosts that must detect this crash and haven't yet.
    waiting: BitSet,
    /// Whether no cut has disturbed the detection so far.
    is_undisturbed: bool,
    detection: Detection,
}

/// Detection times of one crash, measured from the crash.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Detection {
    /// Whether the process was killed with kill -9, so that its host still resets connections;
    /// false for a power cut.
    pub killed: bool,
    /// Time until the first suspicion.
    pub first_suspect: Option<Duration>,
    /// Time until the first member declared the crashed host down.
    pub first_down: Option<Duration>,
    /// Time until every member that ran unpaused and had considered the crashed host alive considered it
    /// down.
    pub all_down: Option<Duration>,
}

impl CrashDetection {
    /// Creates the checker with the given time limits.
    pub fn new(time_limits: TimeLimits) -> Self {
        CrashDetection {
            time_limits,
            faults: Faults::default(),
            quiet_links: QuietLinks::default(),
            present: Vec::new(),
            evicted: BTreeSet::new(),
            crashes: BTreeMap::new(),
            deadlines: BTreeSet::new(),
            detections: Vec::new(),
            is_healed: false,
            has_meshed: false,
            checked: 0,
            observers: 0,
            beliefs_checked: 0,
        }
    }

    /// Detection times of all crashes whose host has returned; of all crashes once the run has ended.
    /// Clean shutdowns, and crashes without a running observer, are not included.
    pub fn detections(&self) -> &[Detection] {
        &self.detections
    }
}

impl Checker for CrashDetection {
    fn name(&self) -> &'static str {
        "crash-known"
    }

    fn observe(&mut self, observation: &Observation, violations: &mut Vec<String>) {
        let now = observation.at;
        self.check_due(now, violations);
        let was_cut = self.faults.is_cut(now, Duration::ZERO);
        self.faults.observe(observation);
        self.quiet_links.observe(observation);

        match &observation.fact {
            Fact::Started { host } => {
                self.stop_tracking_crash(*host);
                self.forget_views_of(*host);
                self.exempt_observer(*host);
            }
            Fact::Stopped { host, how } => {
                self.forget_views_of(*host);
                self.exempt_observer(*host);
                self.start_tracking_crash(*host, *how, now);
                self.exempt_shut_out_observers();
            }
            Fact::Paused { host } => self.exempt_observer(*host),
            Fact::TimeSkipped { .. } => {
                self.crashes.values_mut().for_each(|crash| crash.is_undisturbed = false)
            }
            Fact::Cut { .. } if !was_cut => {
                self.crashes.values_mut().for_each(|crash| crash.is_undisturbed = false);
            }
            Fact::MemberChanged { host, about, state, .. } => {
                self.on_member_changed(*host, *about, Some(*state), now)
            }
            Fact::Evicted { about, .. } => {
                self.evicted.insert(*about);
                self.exempt_shut_out_observers();
            }
            Fact::MemberRemoved { host, about } => self.on_member_changed(*host, *about, None, now),
            Fact::Healed => self.is_healed = true,
            Fact::Meshed => self.has_meshed = self.is_healed,
            Fact::MemberSnapshot { host, about, state } => {
                self.check_belief(*host, *about, *state, now, violations)
            }
            Fact::Ended => {
                self.check_due(now + Duration::from_nanos(1), violations);
                let hosts: Vec<Host> = self.crashes.keys().copied().collect();
                hosts.into_iter().for_each(|host| self.stop_tracking_crash(host));
            }
            _ => {}
        }
    }

    fn coverage(&self) -> Vec<(&'static str, u64)> {
        vec![
            ("crashes and shutdowns checked", self.checked),
            ("observers that had to detect them", self.observers),
            ("final beliefs checked", self.beliefs_checked),
        ]
    }
}

impl CrashDetection {
    fn start_tracking_crash(&mut self, host: Host, how: Stop, now: Moment) {
        let present = self.present.get(host.index());
        let waiting = present.map(|present| present.intersection(&self.faults.awake)).unwrap_or_default();
        let is_undisturbed = !self.faults.is_cut(now, self.time_limits.grace_period);
        let killed = how == Stop::Killed;
        let detection = Detection { killed, first_suspect: None, first_down: None, all_down: None };
        if !waiting.is_empty() {
            self.crashes.insert(host, Crash { at: now, how, waiting, is_undisturbed, detection });
            let deadline = now + self.time_limits.crash_known;
            self.deadlines.extend([(deadline, host), (deadline + QUIET_VERDICT_DELAY, host)]);
        }
    }

    /// Stops tracking the crash of `host`, because the host runs again or the run is over.
    fn stop_tracking_crash(&mut self, host: Host) {
        if let Some(crash) = self.crashes.remove(&host)
            && crash.how != Stop::Clean
        {
            self.detections.push(crash.detection);
        }
    }

    fn forget_views_of(&mut self, host: Host) {
        self.present.iter_mut().for_each(|present| {
            present.remove(host.index());
        });
    }

    /// Frees `observer` from having to detect the current crashes, because its own process was paused or
    /// ended, or it is shut out.
    fn exempt_observer(&mut self, observer: Host) {
        self.crashes.values_mut().for_each(|crash| {
            crash.waiting.remove(observer.index());
        });
    }

    fn exempt_shut_out_observers(&mut self) {
        let is_shut_out = |host: &Host| self.present.get(host.index()).is_none_or(BitSet::is_empty);
        let shut_out: BTreeSet<Host> = self.evicted.iter().copied().filter(is_shut_out).collect();
        shut_out.into_iter().for_each(|observer| self.exempt_observer(observer));
    }

    fn on_member_changed(&mut self, host: Host, about: Host, state: Option<State>, now: Moment) {
        if self.present.len() <= about.index() {
            self.present.resize(about.index() + 1, BitSet::default());
        }
        let present = &mut self.present[about.index()];
        match state {
            Some(State::Alive) => {
                present.insert(host.index());
            }
            // A suspicion doesn't change `present`: a member that was alive stays in the set, and a member
            // that was down by silence alone stays out.
            Some(State::Suspect) => {}
            Some(State::Down | State::Stopped) | None => {
                if present.remove(host.index()) && present.is_empty() {
                    self.exempt_shut_out_observers();
                }
            }
        }

        let Some(crash) = self.crashes.get_mut(&about) else { return };
        let after = now.since(crash.at);
        let detection = &mut crash.detection;
        match state {
            Some(State::Alive) => {}
            Some(State::Suspect) => detection.first_suspect = detection.first_suspect.or(Some(after)),
            Some(State::Down | State::Stopped) | None => {
                detection.first_down = detection.first_down.or(Some(after));
                if crash.waiting.remove(host.index()) {
                    self.observers += 1;
                    if crash.waiting.is_empty() {
                        detection.all_down = Some(after);
                    }
                }
            }
        }
    }

    /// Reports undetected crashes whose deadline passed before `now`.
    fn check_due(&mut self, now: Moment, violations: &mut Vec<String>) {
        while let Some(&(deadline, host)) = self.deadlines.first().filter(|(deadline, _)| *deadline < now) {
            self.deadlines.pop_first();
            // The host may have restarted and crashed again since this deadline was set.
            let Some(crash) = self.crashes.get_mut(&host) else { continue };
            let usual = crash.at + self.time_limits.crash_known;
            let is_for_quiet_links = deadline == usual + QUIET_VERDICT_DELAY;
            if (deadline != usual && !is_for_quiet_links) || !crash.is_undisturbed {
                continue;
            }
            self.checked += u64::from(!is_for_quiet_links);
            let is_due = |it: &Host| self.quiet_links.was_quiet(*it, host, crash.at) == is_for_quiet_links;
            let unaware: Vec<Host> = crash.waiting.iter().map(|it| Host(it as u32)).filter(is_due).collect();
            if !unaware.is_empty() {
                self.observers += unaware.len() as u64;
                let who = format_hosts(&unaware);
                let how = crash.how;
                let after = deadline.since(crash.at);
                violations
                    .push(format!("{host} stopped ({how:?}), and {after:?} later {who} had not detected it"));
            }
        }
    }

    /// At the end of the run, checks one host's view of one member against whether that member really runs.
    fn check_belief(
        &mut self,
        host: Host,
        about: Host,
        state: Option<State>,
        now: Moment,
        violations: &mut Vec<String>,
    ) {
        if host == about || !self.faults.is_running(host) {
            return;
        }

        self.beliefs_checked += 1;
        let shown = state.map_or("unknown".to_owned(), |state| state.to_string());
        if self.faults.is_running(about) {
            // A suspicion is no violation: it may still be refuted.
            if self.has_meshed && !matches!(state, Some(State::Alive | State::Suspect)) {
                violations.push(format!("{host} considers {about} {shown}, but it runs"));
            }
        } else if state.is_some_and(State::is_online) {
            let mut time_limits = self.time_limits.crash_known;
            if self.crashes.get(&about).is_some_and(|crash| self.quiet_links.was_quiet(host, about, crash.at))
            {
                time_limits += QUIET_VERDICT_DELAY;
            }
            // A host that was cut off or has just started gets the full detection time,
            // counted from that fault.
            let is_exempt = self.faults.is_cut(now, time_limits)
                || self.faults.had_recent_fault(host, now, time_limits)
                || self.faults.had_recent_fault(about, now, time_limits);
            if !is_exempt {
                violations.push(format!("{host} considers {about} {shown}, but it stopped long ago"));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::history::*;
    use super::*;

    /// Runs the checker on `history` for three hosts that know each other.
    /// Host 2 is killed at 5000 ms and must be detected by 6000 ms.
    fn check(history: Vec<(u64, Fact)>) -> (CrashDetection, Vec<String>) {
        let mut checker = CrashDetection::new(time_limits());
        let mut all: Vec<(u64, Fact)> = (0..3).map(|host| (0, host_started(host))).collect();
        for host in 0..3 {
            let others = (0..3).filter(|&about| about != host);
            all.extend(others.map(|about| (100, member_changed(host, about, State::Alive))));
        }
        all.extend(history);
        all.sort_by_key(|(ms, _)| *ms);
        let violations = run_checker(&mut checker, all);
        (checker, violations)
    }

    fn declared_down_fact(host: u32) -> Fact {
        member_changed(host, 2, State::Down)
    }

    fn crash_and(more: impl IntoIterator<Item = (u64, Fact)>) -> Vec<(u64, Fact)> {
        [(5000, host_killed(2)), (20_000, Fact::Ended)].into_iter().chain(more).collect()
    }

    fn violations(more: impl IntoIterator<Item = (u64, Fact)>) -> usize {
        check(crash_and(more)).1.len()
    }

    #[test]
    fn only_an_observer_with_a_quiet_link_gets_more_time() {
        let violations = |first_ms, metered_ms| {
            let crash = [(1_000, host_metered(1, true)), (5_000, host_killed(2)), (60_000, Fact::Ended)];
            let verdicts = [(first_ms, declared_down_fact(0)), (metered_ms, declared_down_fact(1))];
            check([&crash[..], &verdicts].concat()).1.len()
        };
        assert_eq!(
            [violations(6_000, 32_000), violations(6_001, 32_000), violations(6_000, 32_001)],
            [0, 1, 1]
        );
    }

    #[test]
    fn a_crash_detected_by_all_members_in_time_passes() {
        let suspect = member_changed(0, 2, State::Suspect);
        let (checker, violations) =
            check(crash_and([(5300, suspect), (5500, declared_down_fact(0)), (6000, declared_down_fact(1))]));
        assert!(violations.is_empty(), "{violations:?}");
        let ms = |ms| Some(Duration::from_millis(ms));
        let detection =
            Detection { killed: true, first_suspect: ms(300), first_down: ms(500), all_down: ms(1000) };
        assert_eq!(checker.detections(), [detection]);
        assert_eq!(coverage(&checker, "crashes and shutdowns checked"), 1);
        assert_eq!(coverage(&checker, "observers that had to detect them"), 2);
    }

    #[test]
    fn a_missed_or_late_detection_is_a_violation() {
        assert_eq!(violations([(5500, declared_down_fact(0))]), 1);
        assert_eq!(
            violations([(5500, declared_down_fact(0)), (5500, member_changed(1, 2, State::Suspect))]),
            1,
            "suspects it forever"
        );
        let (checker, late) =
            check(crash_and([(5500, declared_down_fact(0)), (6001, declared_down_fact(1))]));
        assert_eq!(late.len(), 1);
        assert!(late[0].contains("n1 had not detected it"), "{late:?}");
        assert_eq!(checker.detections()[0].all_down, Some(Duration::from_millis(1001)));
        let ended_at_the_deadline = vec![(5000, host_killed(2)), (6000, Fact::Ended)];
        assert_eq!(check(ended_at_the_deadline).1.len(), 1);
    }

    #[test]
    fn a_clean_shutdown_must_be_detected_too() {
        let left = || (5000, Fact::Stopped { host: Host(2), how: Stop::Clean });
        let (checker, violations) = check(vec![left(), (9000, Fact::Ended)]);
        assert_eq!((violations.len(), checker.detections().len()), (1, 0));
        let known = vec![
            (4900, member_changed(0, 2, State::Stopped)),
            left(),
            (5100, member_removed(1, 2)),
            (9000, Fact::Ended),
        ];
        assert_eq!(check(known).1.len(), 0);
    }

    #[test]
    fn a_member_that_already_considered_the_host_down_need_not_detect_its_crash() {
        assert_eq!(violations([(4000, declared_down_fact(0)), (5500, declared_down_fact(1))]), 0);
        let suspect = (4500, member_changed(0, 2, State::Suspect));
        assert_eq!(
            violations([(4000, declared_down_fact(0)), suspect, (5500, declared_down_fact(1))]),
            0,
            "down by silence, and then a rumour"
        );
    }

    #[test]
    fn an_evicted_host_that_all_running_hosts_refuse_need_not_detect_a_crash() {
        let evicted = |ms, host| {
            [(ms, member_removed(host, 1)), (ms, Fact::Evicted { host: Host(host), about: Host(1) })]
        };
        let detected = || [(5500, declared_down_fact(0))].into_iter();
        assert_eq!(violations(detected().chain(evicted(4000, 0))), 0);
        assert_eq!(violations(detected().chain(evicted(5900, 0))), 0);
        assert_eq!(violations(detected().chain(evicted(4000, 2))), 1, "host 0 still sends it updates");
        let only_down = (4000, member_changed(0, 1, State::Down));
        assert_eq!(violations(detected().chain([only_down])), 1, "no host refuses it");
    }

    #[test]
    fn a_paused_or_restarted_member_need_not_detect_a_crash() {
        assert_eq!(
            violations([(5500, declared_down_fact(0)), (5900, host_paused(1)), (5901, host_resumed(1))]),
            0
        );
        assert_eq!(
            violations([(5500, declared_down_fact(0)), (4000, host_paused(1)), (5100, host_resumed(1))]),
            0
        );
        assert_eq!(
            violations([(5500, declared_down_fact(0)), (5900, host_killed(1)), (5901, host_started(1))]),
            0
        );
        assert_eq!(
            violations([(5500, declared_down_fact(0)), (4000, host_paused(1)), (4001, host_resumed(1))]),
            1
        );
        assert_eq!(
            violations([(5500, declared_down_fact(0)), (5900, host_started(1))]),
            0,
            "its end was not seen"
        );
        assert_eq!(violations([(5500, declared_down_fact(0)), (6001, host_paused(1))]), 1);
    }

    #[test]
    fn a_crash_need_not_be_detected_after_a_recent_link_cut() {
        assert_eq!(violations([(4000, cut(0, 1)), (4500, link_restored(0, 1))]), 0);
        assert_eq!(violations([(4000, cut(0, 1)), (4499, link_restored(0, 1))]), 1);
        assert_eq!(violations([(6000, cut(0, 1))]), 0);
        assert_eq!(violations([(6001, cut(0, 1))]), 1);
    }

    #[test]
    fn a_crash_with_a_quick_restart_need_not_be_detected() {
        assert_eq!(violations([(5900, host_started(2))]), 0);
        assert_eq!(violations([(6001, host_started(2))]), 1);
        let again =
            [(5900, host_started(2)), (5950, member_changed(0, 2, State::Alive)), (5990, host_killed(2))];
        assert_eq!(violations(again), 1, "and crashes again: host 0 must learn of that");
    }

    #[test]
    fn final_views_must_match_the_running_hosts() {
        let known = || {
            [
                (5500, declared_down_fact(0)),
                (5500, declared_down_fact(1)),
                (7500, Fact::Healed),
                (8000, Fact::Meshed),
            ]
        };
        let check_belief = |ms, host, about, state| {
            violations(known().into_iter().chain([(ms, member_snapshot(host, about, state))]))
        };

        assert_eq!(check_belief(9000, 0, 2, Some(State::Down)), 0);
        assert_eq!(check_belief(9000, 0, 2, None), 0);
        assert_eq!(check_belief(9000, 0, 2, Some(State::Suspect)), 1);
        assert_eq!(check_belief(9000, 0, 2, Some(State::Alive)), 1);

        assert_eq!(check_belief(9000, 0, 1, Some(State::Alive)), 0);
        assert_eq!(check_belief(9000, 0, 1, Some(State::Suspect)), 0, "a question, not an answer");
        for state in [None, Some(State::Down), Some(State::Stopped)] {
            assert_eq!(check_belief(9000, 0, 1, state), 1);
            assert_eq!(check_belief(9000, 0, 0, state), 0, "of itself");
            assert_eq!(check_belief(7000, 0, 1, state), 0, "before they have met");
        }

        let still_alive = (5800, member_snapshot(0, 2, Some(State::Alive)));
        assert_eq!(violations(known().into_iter().chain([still_alive])), 0, "not gone for long");
    }
}
