//! No running, reachable member is declared down.
//!
//! This is the *accuracy* of a failure detector (Das, Gupta, Motivala 2002, section 1; Chandra and Toueg 1996). No
//! detector achieves it fully, because an unreachable member looks like a dead one. A false death is therefore excused
//! if the observer can't distinguish it from a crash:
//!
//! - the member was cut off from two hosts or more, or, for a belief by silence alone, from the observer; or it was
//!   disturbed while other links were cut, which delays news;
//! - the observer or the member is or recently was paused, or its process recently started or ended, so that the
//!   verdict refers to the previous process. A stall covered by the member's advertised stall time is no excuse.
//!
//! "Recently" means within [`Patience::aftermath`](super::Patience::aftermath). Suspicions are counted, but are no
//! violations.

use super::Checker;
use super::excuses::Excuses;
use crate::observation::{Fact, Observation};
use chinwag_membership::State;
use std::time::Duration;

/// Compares death verdicts with the running hosts.
#[derive(Debug)]
pub struct FalseDeath {
    excuses: Excuses,
    deaths: u64,
    excused: u64,
    unexcused: u64,
    suspicions: u64,
}

impl FalseDeath {
    /// `aftermath` is how long after a fault it still excuses.
    pub fn new(aftermath: Duration) -> Self {
        let excuses = Excuses::new(aftermath);
        FalseDeath { excuses, deaths: 0, excused: 0, unexcused: 0, suspicions: 0 }
    }

    /// Number of false deaths, per observer, that a fault excuses.
    pub fn excused(&self) -> u64 {
        self.excused
    }

    /// Number of false deaths without an excuse: violations.
    pub fn unexcused(&self) -> u64 {
        self.unexcused
    }

    /// Number of suspicions of running members, per observer.
    pub fn false_suspicions(&self) -> u64 {
        self.suspicions
    }
}

impl Checker for FalseDeath {
    fn name(&self) -> &'static str {
        "false-death"
    }

    fn observe(&mut self, observation: &Observation, wrong: &mut Vec<String>) {
        self.excuses.observe(observation);
        let Fact::Believed { host, about, state, unverified, .. } = observation.fact else { return };
        let runs = self.excuses.faults.runs(about);
        match state {
            State::Suspect => self.suspicions += u64::from(runs),
            State::Down => {
                self.deaths += 1;
                if !runs {
                    return;
                }
                let is_excused = self.excuses.excuse(observation.at, host, about, unverified);
                if is_excused {
                    self.excused += 1;
                } else {
                    self.unexcused += 1;
                    wrong.push(format!(
                        "{host} declared {about} down, but it runs, and no recent fault explains it"
                    ));
                }
            }
            State::Alive | State::Stopped => {}
        }
    }

    fn looked_at(&self) -> Vec<(&'static str, u64)> {
        vec![
            ("death verdicts", self.deaths),
            ("deaths of running members, excused", self.excused),
            ("pauses that must be tolerated", self.excuses.forgivable()),
            ("suspicions of running members", self.suspicions),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::super::history::*;
    use super::*;

    fn down() -> Fact {
        believed(0, 1, State::Down)
    }

    /// Two hosts that run since 0 ms; the aftermath is 500 ms.
    fn check(history: Vec<(u64, Fact)>) -> (FalseDeath, usize) {
        let mut checker = FalseDeath::new(patience().aftermath);
        let started = [(0, started(0)), (0, started(1)), (0, started(2))];
        let wrong = judge(&mut checker, started.into_iter().chain(history));
        assert_eq!(wrong.len() as u64, checker.unexcused());
        (checker, wrong.len())
    }

    fn wrong(history: Vec<(u64, Fact)>) -> usize {
        check(history).1
    }

    #[test]
    fn true_deaths_are_accepted_and_suspicions_counted() {
        let suspect = believed(0, 1, State::Suspect);
        let history = vec![(600, suspect.clone()), (700, stopped(1)), (2000, suspect), (3000, down())];
        let (checker, wrong) = check(history);
        assert_eq!((wrong, checker.false_suspicions(), checker.excused()), (0, 1, 0));
        assert_eq!(looked_at(&checker, "death verdicts"), 1);
    }

    #[test]
    fn a_running_host_is_declared_down() {
        assert_eq!(wrong(vec![(501, down())]), 1);
        assert_eq!(wrong(vec![(501, paused(2)), (502, down())]), 1, "a third one's pause is no excuse");
    }

    #[test]
    fn cuts_to_two_hosts_excuse_until_their_aftermath_is_over() {
        let cuts = |ms| {
            let history =
                vec![(600, cut(1, 2)), (600, cut(0, 1)), (9000, mended(1, 2)), (9000, mended(0, 1))];
            wrong(history.into_iter().chain([(ms, down())]).collect())
        };
        assert_eq!(cuts(8000), 0);
        assert_eq!(cuts(9500), 0);
        assert_eq!(cuts(9501), 1);
        assert_eq!(wrong(vec![(600, cut(1, 2)), (9000, down())]), 1, "all but one can reach it");
    }

    #[test]
    fn a_pause_or_another_process_excuses_until_its_aftermath_is_over() {
        for host in [0, 1] {
            assert_eq!(wrong(vec![(600, paused(host)), (9000, down())]), 0);
            let resumed = |ms| vec![(600, paused(host)), (9000, resumed(host)), (ms, down())];
            assert_eq!(wrong(resumed(9500)), 0);
            assert_eq!(wrong(resumed(9501)), 1);
            let restarted = |ms| vec![(600, stopped(host)), (9000, started(host)), (ms, down())];
            assert_eq!(wrong(restarted(9500)), 0);
            assert_eq!(wrong(restarted(9501)), 1);
        }
    }
}
