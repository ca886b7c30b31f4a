//! On a slow link, a chunk reaches a member about once, and a member whose bytes arrive is not declared down.

use super::Checker;
use crate::observation::{Fact, Host, Observation, Stop};
use chinwag_base::Moment;
use chinwag_dht::Id;
use chinwag_membership::State;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The copies of a chunk that may reach a member on average.
const COPIES_MAX: f64 = 1.2;
/// The time after arriving bytes in which no verdict is right.
const SIGN_OF_LIFE_TTL: Duration = Duration::from_millis(250);

/// Counts the chunks that arrive, in a run without faults.
#[derive(Debug, Default)]
pub struct ChunkCopies {
    distinct: BTreeSet<(Host, Id)>,
    arrivals: u64,
    has_fault: bool,
}

impl Checker for ChunkCopies {
    fn name(&self) -> &'static str {
        "chunk-copies"
    }

    fn observe(&mut self, observation: &Observation, violations: &mut Vec<String>) {
        match observation.fact {
            Fact::ChunkArrived { host, chunk } if !self.has_fault => {
                self.arrivals += 1;
                self.distinct.insert((host, chunk));
            }
            Fact::Stopped { how: Stop::Killed | Stop::PowerCut, .. }
            | Fact::Cut { .. }
            | Fact::Paused { .. }
            | Fact::Damaged { .. } => self.has_fault = true,
            Fact::Ended if self.arrivals as f64 > COPIES_MAX * self.distinct.len() as f64 => {
                let needed = self.distinct.len();
                violations.push(format!("{} chunks have arrived, where {needed} were needed", self.arrivals));
            }
            _ => {}
        }
    }

    fn coverage(&self) -> Vec<(&'static str, u64)> {
        vec![("chunks that arrived", self.arrivals), ("chunks that were needed", self.distinct.len() as u64)]
    }
}

/// Reports a verdict about a member right after a part of its frame has arrived. No fault excuses that.
#[derive(Debug, Default)]
pub struct ArrivingBytes {
    /// By receiver and sender.
    last: BTreeMap<(Host, Host), Moment>,
    arrivals: u64,
}

impl Checker for ArrivingBytes {
    fn name(&self) -> &'static str {
        "arriving-bytes"
    }

    fn observe(&mut self, observation: &Observation, violations: &mut Vec<String>) {
        match observation.fact {
            Fact::BytesArrived { host, from } => {
                self.arrivals += 1;
                self.last.insert((host, from), observation.at);
            }
            Fact::MemberChanged { host, about, state: State::Down, .. }
                if self
                    .last
                    .get(&(host, about))
                    .is_some_and(|at| observation.at.since(*at) <= SIGN_OF_LIFE_TTL) =>
            {
                violations.push(format!("{host} declared {about} down while its bytes arrive"));
            }
            _ => {}
        }
    }

    fn coverage(&self) -> Vec<(&'static str, u64)> {
        vec![("parts of frames", self.arrivals)]
    }
}

#[cfg(test)]
mod tests {
    use super::super::history::*;
    use super::*;

    #[test]
    fn more_than_a_fifth_of_duplicates_is_a_violation_unless_a_fault_came_first() {
        let violations = |duplicates: u8, first: Fact| {
            let chunks = (0..5).chain(0..duplicates);
            let arrivals =
                chunks.map(|n| Fact::ChunkArrived { host: Host(0), chunk: Id::from_bytes([n; 32]) });
            let facts = [first].into_iter().chain(arrivals).chain([Fact::Ended]);
            run_checker(&mut ChunkCopies::default(), facts.map(|fact| (1, fact))).len()
        };
        assert_eq!(violations(1, host_started(1)), 0);
        assert_eq!(violations(2, host_started(1)), 1);
        assert_eq!(violations(2, host_killed(1)), 0);
    }

    #[test]
    fn a_verdict_right_after_the_members_bytes_is_a_violation() {
        let violations = |from, ms| {
            let arrived = Fact::BytesArrived { host: Host(0), from: Host(from) };
            run_checker(
                &mut ArrivingBytes::default(),
                [(1_000, arrived), (ms, member_changed(0, 1, State::Down))],
            )
            .len()
        };
        assert_eq!([violations(1, 1_200), violations(1, 7_000), violations(2, 1_200)], [1, 0, 0]);
    }
}
