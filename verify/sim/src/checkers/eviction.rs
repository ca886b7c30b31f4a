//! An eviction reaches every member, and never ends silently.
//!
//! A member that has stored an eviction handles no frame of the evicted node and never shows it as alive,
//! also after a restart. Only a damaged disk makes it forget. It admits the node again only after the
//! eviction's signer is evicted, or if the node has the signer's rank, and then it warns.
//! At the end, all running members know each eviction that one of them knows.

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
    /// The pairs in which the member's process has found the eviction without effect.
    overruled: BTreeSet<(Host, Host)>,
    /// The pairs in which the member's process has warned since it last refused the node.
    warned: BTreeSet<(Host, Host)>,
    /// Number of stored evictions that have ended.
    ended: u64,
}

impl Checker for Eviction {
    fn name(&self) -> &'static str {
        "eviction"
    }

    fn observe(&mut self, observation: &Observation, violations: &mut Vec<String>) {
        let Eviction { running, known, overruled, warned, ended } = self;
        let silent = |host, about| format!("{host} admits {about} after its eviction, without a warning");

        match observation.fact {
            Fact::Started { host } => {
                running.insert(host);
                overruled.retain(|(member, _)| *member != host);
                warned.retain(|(member, _)| *member != host);
            }
            Fact::Stopped { host, .. } => _ = running.remove(&host),
            Fact::Evicted { host, about } => {
                known.insert((host, about));
                overruled.remove(&(host, about));
                warned.remove(&(host, about));
            }
            Fact::EvictionUnsettled { host, about } => _ = warned.insert((host, about)),
            Fact::EvictionOverruled { host, about, is_listed } => {
                *ended += u64::from(known.remove(&(host, about)));
                overruled.insert((host, about));
                if is_listed && !warned.contains(&(host, about)) {
                    violations.push(silent(host, about));
                }
            }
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
            Fact::MemberChanged { host, about, .. }
                if overruled.contains(&(host, about)) && !warned.contains(&(host, about)) =>
            {
                violations.push(silent(host, about));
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
        vec![("evictions stored", self.known.len() as u64), ("evictions ended", self.ended)]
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
        let mut checker = Eviction::default();
        let mut violations = Vec::new();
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
    fn admitting_an_evicted_node_again_needs_a_reason_and_a_warning() {
        let host = Host(0);
        let about = Host(2);
        let reason = || Fact::EvictionOverruled { host, about, is_listed: true };
        let warning = || Fact::EvictionUnsettled { host, about };
        let alive = || member_changed(0, 2, State::Alive);
        assert_eq!(violations([warning(), reason(), alive()]), 0);
        assert_eq!(violations([reason()]), 1);
        assert_eq!(violations([Fact::EvictionOverruled { host, about, is_listed: false }, alive()]), 1);
        assert_eq!(violations([warning(), host_started(0), reason()]), 1);
        assert_eq!(violations([warning(), alive()]), 1);
        assert_eq!(violations([warning(), reason(), eviction_fact(0), reason()]), 1);
    }

    #[test]
    fn every_running_member_must_know_an_eviction_at_the_end() {
        assert_eq!(violations([eviction_fact(1), Fact::Ended]), 0);
        assert_eq!(violations([Fact::Ended]), 1);
    }
}
