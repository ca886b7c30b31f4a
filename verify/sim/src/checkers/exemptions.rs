//! Decides when declaring a running member down is excusable: after faults that a peer can't distinguish from a crash.
//!
//! The failure detector guarantees more than "no false verdict (declaring a member down) without a fault":
//!
//! - *A cut to a single host causes no verdict.* A verdict needs the indirect probes of other members, so a host that is
//!   cut off from one member, or from all, can't make others consider a reachable member down. After a long silence it
//!   may consider the member down locally.
//! - *An advertised stall is tolerated.* If a member was paused once, and all members know its advertised stall time,
//!   another pause of that length causes no verdict.

use super::faults::Faults;
use crate::observation::{Fact, Host, Observation};
use chinwag_base::Moment;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long an advertised stall time (the pause that a member tells its peers to expect) still covers a pause of the
/// original length. The advertised time decays with a half-life of ten minutes.
const STALL_MEMORY: Duration = Duration::from_secs(300);
/// Longer stalls aren't fully tolerated: the advertised mean is bounded, so that crashes stay detectable.
const TOLERATED_STALL_MAX: Duration = Duration::from_secs(30);
/// A membership update is assumed to reach all members within the grace period divided by this number.
const SPREADS_PER_GRACE_PERIOD: u32 = 4;

/// Tracks recent faults, to decide whether they excuse declaring a running member down.
#[derive(Debug)]
pub(super) struct Exemptions {
    grace_period: Duration,
    pub(super) faults: Faults,
    /// For each host, the hosts that it was cut off from in either direction. Covers the time since the first cut that
    /// is still open or within its grace period.
    cut_from: BTreeMap<Host, BTreeSet<Host>>,
    /// Hosts that were paused, started or stopped during the time that `cut_from` covers.
    disturbed: BTreeSet<Host>,
    /// When a link was last cut.
    cut_until: Option<Moment>,
    stalls: BTreeMap<Host, Stalls>,
    /// Number of pauses that the advertised stall time covers.
    tolerated_pauses: u64,
}

/// The pauses of one process.
#[derive(Debug, Clone, Copy, Default)]
struct Stalls {
    /// When this process started, unless it is the host's first: a suspect or down update may refer to the host's
    /// previous process.
    began: Option<Moment>,
    /// The longest pause before the latest one, and when it ended.
    advertised: Option<(Duration, Moment)>,
    /// The latest pause: its start, and its end if it is over.
    latest: Option<(Moment, Option<Moment>)>,
}

impl Exemptions {
    /// Creates an empty tracker. A fault excuses declaring a running member down until `grace_period` after the fault has
    /// ended.
    pub(super) fn new(grace_period: Duration) -> Self {
        Exemptions {
            grace_period,
            faults: Faults::default(),
            cut_from: BTreeMap::new(),
            disturbed: BTreeSet::new(),
            cut_until: None,
            stalls: BTreeMap::new(),
            tolerated_pauses: 0,
        }
    }

    pub(super) fn observe(&mut self, observation: &Observation) {
        let now = observation.at;
        if self.faults.is_cut(now, Duration::ZERO) {
            self.cut_until = Some(now);
        }
        if !self.faults.is_cut(now, self.grace_period) {
            self.cut_from.clear();
            // A host that was paused or restarted just before a cut may be suspected for that reason, and the cut can
            // delay the update.
            let (faults, grace_period) = (&self.faults, self.grace_period);
            self.disturbed.retain(|host| faults.had_recent_fault(*host, now, grace_period));
        }
        match &observation.fact {
            Fact::Started { host } | Fact::Stopped { host, .. } => {
                let began = self.stalls.contains_key(host).then_some(now);
                self.stalls.insert(*host, Stalls { began, ..Stalls::default() });
                self.disturbed.insert(*host);
            }
            Fact::Paused { host } => {
                self.stalls.entry(*host).or_default().pause(now);
                self.disturbed.insert(*host);
            }
            Fact::Resumed { host } => {
                self.stalls.entry(*host).or_default().resume(now);
                self.disturbed.insert(*host);
                self.tolerated_pauses += u64::from(self.is_tolerated(*host, now));
            }
            // A machine that slept was silent for longer than any advertised stall time.
            Fact::TimeSkipped { .. } => {
                self.stalls
                    .values_mut()
                    .for_each(|it| *it = Stalls { began: Some(now), ..Stalls::default() });
                self.disturbed.extend(self.stalls.keys());
            }
            Fact::Cut { from, to } => {
                self.cut_from.entry(*from).or_default().insert(*to);
                self.cut_from.entry(*to).or_default().insert(*from);
            }
            _ => {}
        }
        self.faults.observe(observation);
    }

    /// Number of pauses so far that were too short to excuse declaring the paused member down.
    pub(super) fn tolerated_pauses(&self) -> u64 {
        self.tolerated_pauses
    }

    /// Whether a fault excuses `host` for declaring the running host `about` down. `alone` means that `host` decided by
    /// silence, without NACKs from other members.
    pub(super) fn exempts(&self, now: Moment, host: Host, about: Host, alone: bool) -> bool {
        let is_disturbed = |it| self.faults.had_recent_fault(it, now, self.grace_period);
        is_disturbed(host)
            || is_disturbed(about) && !self.is_tolerated(about, now)
            || self.faults.is_cut(now, self.grace_period) && self.may_be_cut_off(host, about, alone)
    }

    fn may_be_cut_off(&self, host: Host, about: Host, alone: bool) -> bool {
        let cut_from = self.cut_from.get(&about);
        self.disturbed.contains(&about)
            || cut_from.is_some_and(|cut_from| cut_from.len() > 1 || alone && cut_from.contains(&host))
    }

    /// Whether the advertised stall time covers the latest pause of a host.
    fn is_tolerated(&self, host: Host, now: Moment) -> bool {
        let Some(stalls) = self.stalls.get(&host) else { return false };
        let (Some((longest, ended)), Some((begin, end))) = (stalls.advertised, stalls.latest) else {
            return false;
        };
        let lasted = end.unwrap_or(now).since(begin);
        let is_known = begin.since(ended) >= self.grace_period / SPREADS_PER_GRACE_PERIOD
            && self.cut_until.is_none_or(|cut| cut < ended);
        let is_about_this_process = stalls.began.is_none_or(|began| now.since(began) > self.grace_period);
        is_known
            && is_about_this_process
            && lasted <= longest.min(TOLERATED_STALL_MAX)
            && now.since(ended) <= STALL_MEMORY
    }
}

impl Stalls {
    fn pause(&mut self, now: Moment) {
        if let Some((begin, Some(end))) = self.latest {
            let lasted = end.since(begin);
            if self.advertised.is_none_or(|(longest, _)| longest <= lasted) {
                self.advertised = Some((lasted, end));
            }
        }
        self.latest = Some((now, None));
    }

    fn resume(&mut self, now: Moment) {
        if let Some((_, end @ None)) = &mut self.latest {
            *end = Some(now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::history::*;
    use super::*;

    /// Whether `history` excuses host 0 for declaring host 1 down at `ms`. The grace period is 500 ms.
    fn is_excused(history: &[(u64, Fact)], ms: u64, alone: bool) -> bool {
        let mut exemptions = Exemptions::new(time_limits().grace_period);
        (0..5).for_each(|host| exemptions.observe(&observation_at(0, host_started(host))));
        history.iter().for_each(|(ms, fact)| exemptions.observe(&observation_at(*ms, fact.clone())));
        exemptions.observe(&observation_at(ms, member_changed(0, 1, chinwag_membership::State::Down)));
        exemptions.exempts(Moment::from_millis(ms), Host(0), Host(1), alone)
    }

    #[test]
    fn a_single_link_cut_does_not_excuse_a_confirmed_false_death() {
        for cut in [(2_000, cut(1, 2)), (2_000, cut(0, 1)), (2_000, cut(2, 3))] {
            assert!(!is_excused(&[cut], 9_000, false));
        }
        assert!(is_excused(&[(2_000, cut(1, 0))], 40_000, true), "by silence, for itself");
        assert!(!is_excused(&[(2_000, cut(1, 2))], 40_000, true), "but it hears it");
    }

    #[test]
    fn a_false_death_is_allowed_during_the_grace_period_after_two_link_cuts() {
        let cuts = [
            (2_000, cut(1, 2)),
            (2_000, cut(3, 1)),
            (3_000, link_restored(1, 2)),
            (4_000, link_restored(3, 1)),
        ];
        assert!(is_excused(&cuts, 4_500, false));
        assert!(!is_excused(&cuts, 4_501, false));
        let later = [&cuts[..], &[(5_000, cut(1, 2))]].concat();
        assert!(!is_excused(&later, 5_100, false), "the other cut is forgotten");
    }

    #[test]
    fn a_recently_paused_host_may_be_declared_down_while_link_cuts_delay_updates() {
        let before = [(1_800, host_paused(1)), (1_900, host_resumed(1)), (2_000, cut(2, 3))];
        assert!(is_excused(&before, 9_000, false));
        let long_before = [(1_400, host_paused(1)), (1_499, host_resumed(1)), (2_000, cut(2, 3))];
        assert!(!is_excused(&long_before, 9_000, false));
    }

    #[test]
    fn a_pause_within_the_advertised_stall_time_does_not_excuse_a_false_death() {
        let stalls = |second: u64| {
            vec![
                (1_000, host_paused(1)),
                (4_000, host_resumed(1)),
                (10_000, host_paused(1)),
                (10_000 + second, host_resumed(1)),
            ]
        };
        assert!(is_excused(&stalls(3_000)[..1], 3_000, false), "the first time");
        assert!(!is_excused(&stalls(3_000)[..3], 12_900, false), "the second");
        assert!(!is_excused(&stalls(3_000), 13_100, false), "and just after it");
        assert!(is_excused(&stalls(3_001)[..3], 13_001, false), "it lasts longer");
        let with = |ms, fact| [&stalls(3_000)[..2], &[(ms, fact)], &stalls(3_000)[2..]].concat();
        assert!(is_excused(&with(5_000, host_killed(1)), 12_900, false), "another process");
        assert!(is_excused(&with(5_000, cut(3, 4)), 12_900, false), "not all may know");
        let too_soon = [(1_000, host_paused(1)), (4_000, host_resumed(1)), (4_100, host_paused(1))];
        assert!(is_excused(&too_soon, 5_000, false), "not all may know yet");
    }
}
