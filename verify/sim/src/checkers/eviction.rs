//! An eviction reaches every member, and is final.
//!
//! A member that has stored an eviction handles no frame of the evicted node and never shows it as alive, also after a
//! restart. Only a damaged disk makes it forget. At the end, all running members know each eviction that one of them knows.

use super::Checker;
use crate::observation::{Fact, Host, Observation};
use chinwag_membership::State;
use std::collections::BTreeSet;

/// Tracks which member knows of which eviction.
#[derive(Debug, Default)]
pub struct Eviction {
    running: BTreeSet<Host>,
    /// The pairs (member, evicted node) in which the member has stored the eviction.
    known: BTreeSet<(Host, Host)>,
}

impl Checker for Eviction {
    fn name(&self) -> &'static str {
        "eviction"
    }

    fn observe(&mut self, observation: &Observation, violations: &mut Vec<String>) {
        let Eviction { running, known } = self;
        match observation.fact {
            Fact::Started { host } => _ = running.insert(host),
            Fact::Stopped { host, .. } => _ = running.remove(&host),
            Fact::Evicted { host, about } => _ = known.insert((host, about)),
            Fact::Damaged { host, how: Some(_), .. } => known.retain(|(member, _)| *member != host),
            Fact::HostileFrame { host, from } if known.contains(&(host, from)) => {
                violations.push(format!("{host} handles a frame of {from} after its eviction"));
            }
            Fact::MemberChanged { host, about, state: State::Alive, .. }
            | Fact::MemberSnapshot { host, about, state: Some(State::Alive) }
                if known.contains(&(host, about)) =>
            {
                violations.push(format!("{host} shows {about} as alive after its eviction"));
            }
            Fact::Ended => {
                let evicted = known.iter().filter(|(host, _)| running.contains(host));
                for about in evicted.map(|(_, about)| *about).collect::<BTreeSet<_>>() {
                    let unaware = running.iter().filter(|host| !known.contains(&(**host, about)));
                    violations.extend(unaware.map(|host| format!("{host} lacks the eviction of {about}")));
                }
            }
            _ => {}
        }
    }

    fn coverage(&self) -> Vec<(&'static str, u64)> {
        vec![("evictions stored", self.known.len() as u64)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checkers::history::*;

    fn eviction_fact(host: u32) -> Fact {
        Fact::Evicted { host: Host(host), about: Host(2) }
    }

    fn violations<const N: usize>(facts: [Fact; N]) -> usize {
        let history = [host_started(0), host_started(1), eviction_fact(0)].into_iter().chain(facts);
        let (mut checker, mut violations) = (Eviction::default(), Vec::new());
        history.for_each(|fact| checker.observe(&observation_at(0, fact), &mut violations));
        violations.len()
    }

    #[test]
    fn accepting_an_evicted_node_is_a_violation() {
        let frame_at = |host| Fact::HostileFrame { host: Host(host), from: Host(2) };
        assert_eq!(violations([frame_at(1), disk_damaged(0, []), frame_at(0)]), 0);
        assert_eq!(violations([host_killed(0), host_started(0), frame_at(0)]), 1);
        assert_eq!(violations([member_changed(0, 2, State::Alive)]), 1);
    }

    #[test]
    fn every_running_member_must_know_an_eviction_at_the_end() {
        assert_eq!(violations([eviction_fact(1), Fact::Ended]), 0);
        assert_eq!(violations([Fact::Ended]), 1);
    }
}
