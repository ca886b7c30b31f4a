//! No member is newly reported as alive unless its process was awake and reachable a short time ago.
//!
//! A member vouches for a peer until its own verdict. So a laptop that starts just after another has fallen
//! asleep may be told that the other is alive, but a laptop that starts the next morning may not. The limit
//! is the longest time to a verdict, which is longer if a quiet link leads to the absent member.
//!
//! The same limit holds for a sighting, which `members` shows as "last seen". A letter is a sighting too,
//! which its sender's clock dates.
//!
//! The time doesn't count while a process is stalled: its machine queues frames, which it later takes for
//! new. A sleep, in which the link is down too, is no such exemption.

use super::Checker;
use super::paths::{Paths, is_fault};
use super::quiet_links::QuietLinks;
use crate::observation::{Fact, Host, MailFact, Observation};
use chinwag_base::Moment;
use chinwag_membership::State;
use std::collections::BTreeMap;
use std::time::Duration;

/// The name of the count of the reports that were made while a false one was possible.
pub(super) const APPLIED: &str = "reports of life while a member was long absent";

#[derive(Debug)]
pub(super) struct FalseLife {
    verdict_time_max: Duration,
    paths: Paths,
    quiet_links: QuietLinks,
    /// For how long each absent host has been asleep, off or cut off, as of `counted_until`.
    absences: BTreeMap<Host, Duration>,
    counted_until: Moment,
    /// When each host has last posted a letter.
    posts: BTreeMap<Host, Moment>,
    has_wrong_clock: bool,
    applied: u64,
    sightings: u64,
}

impl FalseLife {
    pub(super) fn new(verdict_time_max: Duration) -> Self {
        FalseLife {
            verdict_time_max,
            paths: Paths::default(),
            quiet_links: QuietLinks::default(),
            absences: BTreeMap::new(),
            counted_until: Moment::ZERO,
            posts: BTreeMap::new(),
            has_wrong_clock: false,
            applied: 0,
            sightings: 0,
        }
    }

    /// Counts a time in which no fault has begun or ended.
    fn pass(&mut self, time: Duration) {
        if time.is_zero() {
            return;
        }
        for host in self.paths.hosts() {
            if self.paths.can_be_heard(host) {
                self.absences.remove(&host);
            } else if !self.paths.has_stalled_process() {
                *self.absences.entry(host).or_default() += time;
            }
        }
    }

    fn pass_until(&mut self, now: Moment) {
        self.pass(now.since(self.counted_until));
        self.counted_until = now;
    }

    fn is_long(&self, absence: Duration, now: Moment) -> bool {
        let began = Moment::ZERO + now.since(Moment::ZERO).saturating_sub(absence);
        absence > self.verdict_time_max + self.quiet_links.delay_of_any_link(began)
    }

    fn long_absence(&self, host: Host, now: Moment) -> Option<Duration> {
        let absence = *self.absences.get(&host)?;
        (self.is_long(absence, now) && !self.paths.can_be_heard(host)).then_some(absence)
    }
}

impl Checker for FalseLife {
    fn name(&self) -> &'static str {
        "false-life"
    }

    fn observe(&mut self, observation: &Observation, violations: &mut Vec<String>) {
        if is_fault(&observation.fact) {
            self.pass_until(observation.at);
        }
        self.paths.observe(&observation.fact);
        self.quiet_links.observe(observation);
        match observation.fact {
            Fact::TimeSkipped { time } => self.pass(time),
            Fact::MemberChanged { host, about, state: State::Alive, .. } => {
                self.pass_until(observation.at);
                let is_long = |absence: &Duration| self.is_long(*absence, observation.at);
                self.applied += u64::from(self.absences.values().any(is_long));
                if let Some(absence) = self.long_absence(about, observation.at) {
                    violations.push(format!(
                        "{host} reported {about} as alive, which had been asleep, off or cut off for {absence:.1?}"
                    ));
                }
            }
            Fact::Mail(MailFact::Posted { host, .. }) => _ = self.posts.insert(host, observation.at),
            Fact::Mail(MailFact::ClockChanged) => self.has_wrong_clock = true,
            Fact::PeersSeen { host, ref seen } => {
                self.pass_until(observation.at);
                for about in seen {
                    let may_be_new = |at: &Moment| {
                        self.has_wrong_clock || observation.at.since(*at) <= self.verdict_time_max
                    };
                    if self.posts.get(about).is_some_and(may_be_new) {
                        continue;
                    }
                    self.sightings += 1;
                    if let Some(absence) = self.long_absence(*about, observation.at) {
                        violations.push(format!(
                            "{host} has just seen {about}, which had been asleep, off or cut off for {absence:.1?}"
                        ));
                    }
                }
            }
            _ => {}
        }
    }

    fn coverage(&self) -> Vec<(&'static str, u64)> {
        vec![(APPLIED, self.applied), ("sightings", self.sightings)]
    }
}

#[cfg(test)]
mod tests {
    use super::super::history::*;
    use super::*;

    /// The number of violations if `history` happens to three hosts, and host 0 then reports host 1 as alive
    /// at `ms`. The limit is one second.
    fn violations(history: &[(u64, Fact)], ms: u64) -> usize {
        let started = [0, 1, 2].map(|host| (0, host_started(host)));
        let report = (ms, member_changed(0, 1, State::Alive));
        let history = started.into_iter().chain(history.iter().cloned()).chain([report]);
        run_checker(&mut FalseLife::new(Duration::from_secs(1)), history).len()
    }

    #[test]
    fn a_member_that_is_off_asleep_or_cut_off_may_be_reported_only_until_the_limit() {
        let off = vec![(500, host_killed(1))];
        let asleep = vec![(500, host_unplugged(1)), (500, host_paused(1))];
        let cut_off = vec![(500, cut(1, 0)), (500, cut(1, 2))];
        for history in [off, asleep, cut_off] {
            assert_eq!([1_500, 1_501].map(|ms| violations(&history, ms)), [0, 1], "{history:?}");
        }
    }

    #[test]
    fn a_member_that_a_third_one_hears_or_that_has_returned_may_be_reported() {
        assert_eq!(violations(&[(500, cut(1, 0))], 9_000), 0);
        assert_eq!(violations(&[(500, cut(1, 0)), (500, host_killed(2))], 9_000), 1);
        assert_eq!(violations(&[(500, host_killed(1)), (9_000, host_started(1))], 9_000), 0);
    }

    #[test]
    fn a_stall_extends_the_limit_but_a_sleep_does_not() {
        let stall = [(500, host_killed(1)), (600, host_paused(2)), (5_600, host_resumed(2))];
        assert_eq!([6_500, 6_501].map(|ms| violations(&stall, ms)), [0, 1]);
        let sleep = [&[(400, host_unplugged(2))], &stall[..]].concat();
        assert_eq!(violations(&sleep, 5_600), 1);
    }

    #[test]
    fn a_metered_host_may_vouch_for_longer() {
        let metered = [(100, host_metered(2, true)), (500, host_killed(1))];
        assert_eq!([27_500, 27_501].map(|ms| violations(&metered, ms)), [0, 1]);
        let no_longer = [(100, host_metered(2, true)), (200, host_metered(2, false)), (500, host_killed(1))];
        assert_eq!(violations(&no_longer, 1_501), 1);
    }

    #[test]
    fn skipped_time_counts() {
        let skip = Fact::TimeSkipped { time: Duration::from_hours(1) };
        assert_eq!(violations(&[(500, host_killed(1)), (600, skip)], 700), 1);
    }

    #[test]
    fn a_sighting_of_a_long_absent_member_is_a_violation() {
        let violations_at = |ms| {
            let stopped = (0, host_killed(1));
            let seen = (ms, Fact::PeersSeen { host: Host(0), seen: vec![Host(1), Host(2)] });
            let history = [0, 1, 2].map(|host| (0, host_started(host))).into_iter().chain([stopped, seen]);
            run_checker(&mut FalseLife::new(Duration::from_secs(1)), history).len()
        };
        assert_eq!([1_000, 1_001].map(violations_at), [0, 1]);
    }
}
