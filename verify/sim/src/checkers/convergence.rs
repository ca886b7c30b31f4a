//! After healing (the end of all faults), all replicas become equal, and equal replicas show the same values.
//!
//! Strong eventual consistency (Shapiro, Preguiça, Baquero, Zawirski 2011, section 2): correct replicas that
//! have received the same updates have equal state. This gives three rules:
//!
//! - After `Healed`, all running hosts see each other within [`TimeLimits::meshed`]. That includes seeing the
//!   others offline, so it takes until [`TimeLimits::crash_known`] after the crash of a process that had been
//!   paused, if the last running host has to decide by silence alone:
//!   that host allows for the advertised stalls.
//! - After `Meshed`, or after the last write, the digests of state *and* clock become equal on all hosts
//!   within [`TimeLimits::converged`], and stay equal. Equal state with unequal clocks is a violation: an
//!   update is missing somewhere, even if no value shows it.
//! - At the end, two hosts with equal state digests show the same value under each key.
//!   Leases (under `lent/` and `ttl/`) are exempt, because each host expires them by its own clock.
//!
//! There are no exceptions, because no fault happens after `Healed`.

use super::reads::{LastReads, format_hosts};
use super::{Checker, TimeLimits};
use crate::observation::{Fact, Host, Observation, Stop};
use chinwag_base::{Digest, Moment};
use std::collections::BTreeMap;
use std::time::Duration;

/// Compares the replicas of all running hosts.
#[derive(Debug)]
pub struct Convergence {
    time_limits: TimeLimits,
    hosts: Vec<Option<Process>>,
    /// Number of running processes.
    running: usize,
    /// Number of running processes that have each pair of state and clock digests.
    digest_counts: BTreeMap<DigestPair, usize>,
    healed: Option<Moment>,
    meshed: Option<Moment>,
    /// The crash time of each host that doesn't run, and whose last process had been paused.
    crashes_after_pause: BTreeMap<Host, Moment>,
    /// Time of the last write. Expiring leases delete their values, which counts as a write.
    written: Option<Moment>,
    /// The time since which all replicas have been equal; `None` while they differ.
    equal: Option<Moment>,
    reads: LastReads,
    was_late_to_mesh: bool,
    was_late_to_converge: bool,
    digests_compared: u64,
    compared: u64,
}

/// Digests of the replicated state and of the causal clock.
type DigestPair = (Digest, Digest);

/// A running process, and its last digests.
#[derive(Debug, Default)]
struct Process {
    sum: Option<DigestPair>,
    was_paused: bool,
}

impl Convergence {
    /// Creates the checker with the given time limits.
    pub fn new(time_limits: TimeLimits) -> Self {
        Convergence {
            time_limits,
            hosts: Vec::new(),
            running: 0,
            digest_counts: BTreeMap::new(),
            healed: None,
            meshed: None,
            crashes_after_pause: BTreeMap::new(),
            written: None,
            equal: None,
            reads: LastReads::default(),
            was_late_to_mesh: false,
            was_late_to_converge: false,
            digests_compared: 0,
            compared: 0,
        }
    }

    /// Milliseconds from `Healed` until all hosts saw each other.
    pub fn meshed_ms(&self) -> Option<u64> {
        Some(self.meshed?.since(self.healed?).as_millis() as u64)
    }

    /// Milliseconds from `Healed` until all replicas were equal permanently;
    /// `None` if the replicas still differ.
    pub fn converged_ms(&self) -> Option<u64> {
        self.meshed?;
        Some(self.equal?.since(self.healed?).as_millis() as u64)
    }
}

impl Checker for Convergence {
    fn name(&self) -> &'static str {
        "convergence"
    }

    fn observe(&mut self, observation: &Observation, violations: &mut Vec<String>) {
        let now = observation.at;
        let is_end = matches!(observation.fact, Fact::Ended);
        self.check_deadlines(now, is_end, violations);
        self.reads.observe(observation);

        match &observation.fact {
            Fact::Started { host } => {
                self.crashes_after_pause.remove(host);
                self.replace_process(*host, Some(Process::default()), now);
            }
            Fact::Paused { host } => self.process_mut(*host).into_iter().for_each(|it| it.was_paused = true),
            Fact::Stopped { host, how } => {
                if *how != Stop::Clean && self.process_mut(*host).is_some_and(|process| process.was_paused) {
                    self.crashes_after_pause.insert(*host, now);
                }
                self.replace_process(*host, None, now);
            }
            Fact::Digests { host, state, clock } => {
                self.digests_compared += 1;
                // Ignore digests of a host that doesn't run.
                if let Some(&mut Process { was_paused, .. }) = self.process_mut(*host) {
                    self.replace_process(
                        *host,
                        Some(Process { sum: Some((*state, *clock)), was_paused }),
                        now,
                    );
                }
            }
            // A writer sends a write during its own flush, so a peer with a faster disk applies it first.
            Fact::WriteSent { .. } | Fact::Applied { local: true, .. } => self.written = Some(now),
            Fact::Healed => {
                self.healed = Some(now);
                self.meshed = None;
            }
            // Hosts also connect to each other at the start of the run;
            // only `Meshed` after the end of the faults counts.
            Fact::Meshed if self.healed.is_some() => self.meshed = self.meshed.or(Some(now)),
            Fact::Ended => self.compare_reads(violations),
            _ => {}
        }
    }

    fn coverage(&self) -> Vec<(&'static str, u64)> {
        vec![
            ("meshes awaited", u64::from(self.meshed.is_some())),
            ("digests compared", self.digests_compared),
            ("keys compared between replicas", self.compared),
        ]
    }
}

impl Convergence {
    fn process_mut(&mut self, host: Host) -> Option<&mut Process> {
        self.hosts.get_mut(host.index())?.as_mut()
    }

    fn replace_process(&mut self, host: Host, process: Option<Process>, now: Moment) {
        if self.hosts.len() <= host.index() {
            self.hosts.resize_with(host.index() + 1, || None);
        }
        let new = process.as_ref().and_then(|it| it.sum);
        self.running += usize::from(process.is_some());
        if let Some(old) = std::mem::replace(&mut self.hosts[host.index()], process) {
            self.running -= 1;
            if let Some(sum) = old.sum
                && let Some(count) = self.digest_counts.get_mut(&sum)
            {
                *count -= 1;
                if *count == 0 {
                    self.digest_counts.remove(&sum);
                }
            }
        }
        if let Some(sum) = new {
            *self.digest_counts.entry(sum).or_default() += 1;
        }
        let all_show_one = self.digest_counts.values().next() == Some(&self.running);
        self.equal = if all_show_one { self.equal.or(Some(now)) } else { None };
    }

    /// Reports missed deadlines for connecting all hosts and for convergence.
    /// Runs before an observation is applied, because that observation may itself be too late.
    fn check_deadlines(&mut self, now: Moment, is_end: bool, violations: &mut Vec<String>) {
        let is_over = |since: Moment, time_limits: Duration| {
            let passed = now.since(since);
            passed > time_limits || is_end && passed == time_limits
        };
        if let Some(healed) = self.healed
            && self.meshed.is_none()
            && !self.was_late_to_mesh
            && is_over(healed, self.time_limits.meshed)
            && (self.running > 1
                || self.crashes_after_pause.values().all(|at| is_over(*at, self.time_limits.crash_known)))
        {
            self.was_late_to_mesh = true;
            violations.push(format!("some hosts don't see each other {:?} after healing", now.since(healed)));
        }

        let Some(meshed) = self.meshed.filter(|_| !self.was_late_to_converge) else { return };
        let since = self.written.map_or(meshed, |written| written.max(meshed));
        if self.equal.is_none() && self.running > 0 && is_over(since, self.time_limits.converged) {
            self.was_late_to_converge = true;
            violations.push(format!(
                "{:?} after all hosts connected: {}",
                now.since(since),
                self.differences()
            ));
        }
    }

    /// Describes the hosts whose digests differ from the most common digests.
    fn differences(&self) -> String {
        let Some((most, _)) = self.digest_counts.iter().max_by_key(|(_, count)| **count) else {
            return "no replica was examined".to_owned();
        };

        let mut of_state = Vec::new();
        let mut of_clock = Vec::new();
        let mut unknown = Vec::new();
        for (index, process) in self.hosts.iter().enumerate() {
            let Some(process) = process else { continue };
            let host = Host(index as u32);
            match process.sum {
                None => unknown.push(host),
                Some(sum) if sum == *most => {}
                Some((state, _)) if state != most.0 => of_state.push(host),
                Some(_) => of_clock.push(host),
            }
        }

        let mut parts = Vec::new();
        for (hosts, how) in [
            (of_state, "state differs from the majority"),
            (of_clock, "clock differs from the majority"),
            (unknown, "not examined"),
        ] {
            if !hosts.is_empty() {
                parts.push(format!("{how} on {}", format_hosts(&hosts)));
            }
        }
        parts.join(", ")
    }

    fn compare_reads(&mut self, violations: &mut Vec<String>) {
        for (key, groups) in self.reads.iter().filter(|(key, _)| !matches!(key.namespace(), "lent" | "ttl")) {
            self.compared += 1;
            let mut first: BTreeMap<Digest, (usize, Host)> = BTreeMap::new();
            let shown = groups.iter().enumerate().filter(|_| groups.len() > 1);
            let by_host = shown.flat_map(|(group, (_, hosts))| hosts.iter().map(move |&host| (group, host)));
            let different = by_host.into_iter().find_map(|(group, host)| {
                let (state, _) = self.hosts.get(host.index())?.as_ref()?.sum?;
                let &mut (other, at) = first.entry(state).or_insert((group, host));
                (other != group).then_some((at, host))
            });
            if let Some((one, other)) = different {
                violations
                    .push(format!("{one} and {other} have equal digests but different values for {key}"));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::history::*;
    use super::*;
    use chinwag_base::{Generation, NodeId, ReplicaId};
    use chinwag_crdt::{Dot, KeyContent};

    fn digests(host: u32, state: &str, clock: &str) -> Fact {
        let digest = |text: &str| Digest::of("test", text.as_bytes());
        Fact::Digests { host: Host(host), state: digest(state), clock: digest(clock) }
    }

    /// Runs the checker on `history` for three hosts whose faults end at 1000 ms. Each time limit is 1000 ms.
    fn check(history: Vec<(u64, Fact)>) -> (Convergence, Vec<String>) {
        let mut checker = Convergence::new(time_limits());
        let before = [(0, host_started(0)), (0, host_started(1)), (0, host_started(2)), (1000, Fact::Healed)];
        let violations = run_checker(&mut checker, before.into_iter().chain(history));
        (checker, violations)
    }

    fn violations(history: Vec<(u64, Fact)>) -> usize {
        check(history).1.len()
    }

    /// A history in which all hosts are connected at 1500 ms, and two hosts then report equal digests.
    fn meshed_history() -> Vec<(u64, Fact)> {
        vec![(1500, Fact::Meshed), (1600, digests(0, "x", "c")), (1700, digests(1, "x", "c"))]
    }

    fn meshed_history_with(more: impl IntoIterator<Item = (u64, Fact)>) -> Vec<(u64, Fact)> {
        meshed_history().into_iter().chain(more).collect()
    }

    #[test]
    fn connecting_all_hosts_and_converging_in_time_passes() {
        let later = [(1800, digests(2, "y", "c")), (2400, digests(2, "x", "c")), (9000, Fact::Ended)];
        let (checker, violations) = check(meshed_history_with(later));
        assert!(violations.is_empty(), "{violations:?}");
        assert_eq!((checker.meshed_ms(), checker.converged_ms()), (Some(500), Some(1400)));
        assert_eq!(coverage(&checker, "digests compared"), 4);
    }

    #[test]
    fn connecting_all_hosts_too_late_is_a_violation() {
        assert_eq!(violations(vec![(2001, Fact::Meshed)]), 1);
        assert_eq!(violations(vec![(2000, Fact::Ended)]), 1);
        assert_eq!(violations(vec![(1999, Fact::Ended)]), 0, "their time was not over");
        let mut checker = Convergence::new(time_limits());
        let before = [(0, host_started(0)), (10, Fact::Meshed), (1000, Fact::Healed), (3000, Fact::Ended)];
        assert_eq!(run_checker(&mut checker, before).len(), 1, "they had met before the faults only");
        assert_eq!(
            violations(vec![(5000, host_started(0)), (6000, host_started(1)), (7000, Fact::Ended)]),
            1,
            "reported once"
        );
    }

    #[test]
    fn the_last_host_has_the_detection_time_for_a_peer_that_crashed_after_a_pause() {
        let meshed_at = |ms, faults: Vec<Fact>| {
            violations(faults.into_iter().map(|fault| (1500, fault)).chain([(ms, Fact::Meshed)]).collect())
        };
        let alone = || vec![host_paused(1), host_killed(1), host_killed(2)];
        assert_eq!((meshed_at(2500, alone()), meshed_at(2501, alone())), (0, 1));
        assert_eq!(meshed_at(2500, vec![host_killed(1), host_killed(2)]), 1, "no stall was advertised");
        assert_eq!(meshed_at(2500, vec![host_paused(1), host_killed(1)]), 1, "an indirect prober runs");
    }

    #[test]
    fn late_convergence_is_a_violation() {
        let late = check(meshed_history_with([(2501, digests(2, "x", "c")), (9000, Fact::Ended)])).1;
        assert_eq!(late.len(), 1);
        assert!(late[0].ends_with("not examined on n2"), "{late:?}");
        let (checker, never) =
            check(meshed_history_with([(1800, digests(2, "y", "c")), (2500, Fact::Ended)]));
        assert_eq!(never.len(), 1);
        assert!(never[0].ends_with("state differs from the majority on n2"), "{never:?}");
        assert_eq!(checker.converged_ms(), None);
        assert_eq!(
            violations(meshed_history_with([(1800, digests(2, "y", "c")), (2499, Fact::Ended)])),
            0,
            "their time was not over"
        );
    }

    #[test]
    fn a_write_after_healing_restarts_the_convergence_deadline() {
        let what = chinwag_crdt::ChangeKind::Enabled;
        let key = "flag/a".parse().unwrap();
        let written = (2400, Fact::Applied { host: Host(2), key, what, local: true });
        let later = |back| [(1800, digests(2, "y", "c")), written.clone(), (back, digests(2, "x", "c"))];
        assert_eq!(violations(meshed_history_with(later(3400).into_iter().chain([(9000, Fact::Ended)]))), 0);
        assert_eq!(violations(meshed_history_with(later(3401).into_iter().chain([(9000, Fact::Ended)]))), 1);
    }

    #[test]
    fn a_write_counts_from_when_it_is_sent() {
        let replica = ReplicaId { node: NodeId::from_bytes([2; 32]), generation: Generation::new(1) };
        let sent = Fact::WriteSent { host: Host(2), key: key("ttl/a"), write: Dot::new(replica, 1) };
        let stored_by_writer_at = |ms| {
            meshed_history_with([
                (1800, digests(2, "x", "c")),
                (5000, sent.clone()),
                (5001, digests(0, "y", "d")),
                (5002, digests(1, "y", "d")),
                (ms, digests(2, "y", "d")),
                (9000, Fact::Ended),
            ])
        };
        assert_eq!(violations(stored_by_writer_at(6000)), 0);
        assert_eq!(violations(stored_by_writer_at(6001)), 1);
    }

    #[test]
    fn equal_states_with_different_clocks_are_a_violation() {
        let violations = check(meshed_history_with([(1800, digests(2, "x", "d")), (9000, Fact::Ended)])).1;
        assert_eq!(violations.len(), 1);
        assert!(violations[0].contains("clock differs"), "{violations:?}");
    }

    #[test]
    fn diverging_after_convergence_is_a_violation() {
        let part = |back| {
            meshed_history_with([
                (1800, digests(2, "x", "c")),
                (2600, digests(1, "y", "c")),
                (back, digests(1, "x", "c")),
                (9000, Fact::Ended),
            ])
        };
        assert_eq!(violations(part(2600)), 1);
        assert_eq!(violations(part(3600)), 1);
    }

    #[test]
    fn a_stopped_host_need_not_converge() {
        let history =
            meshed_history_with([(1800, digests(2, "y", "c")), (1900, host_killed(2)), (9000, Fact::Ended)]);
        let (checker, violations) = check(history);
        assert!(violations.is_empty(), "{violations:?}");
        assert_eq!(checker.converged_ms(), Some(900));
    }

    #[test]
    fn equal_digests_with_different_reads_are_a_violation() {
        let later = |read| {
            meshed_history_with([
                (1800, digests(2, "x", "c")),
                (1900, key_read(0, "tally/a", Some(KeyContent::counter(1)))),
                (1900, key_read(2, "tally/a", read)),
                (9000, Fact::Ended),
            ])
        };
        assert_eq!(violations(later(Some(KeyContent::counter(1)))), 0);
        assert_eq!(violations(later(Some(KeyContent::counter(2)))), 1);
        assert_eq!(violations(later(None)), 1);
        let leased = meshed_history_with([
            (1800, digests(2, "x", "c")),
            (1900, key_read(0, "lent/a", Some(KeyContent::counter(1)))),
            (1900, key_read(2, "lent/a", None)),
            (9000, Fact::Ended),
        ]);
        assert_eq!(violations(leased), 0, "each shows it by its own clock");
    }
}
