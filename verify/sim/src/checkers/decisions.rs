//! A condition and a removal see the writes that are one round trip away.
//!
//! Suppose that ada makes a choice while bob is paused or off. bob has last shown her as alive, and neither she
//! nor their path has had a fault since. Then a default that bob sets `--if absent` must not be written. And if he
//! deletes the key, he must have it by then, or report that he is behind.
//!
//! `searches.rs` has the rule for a member that was cut off.

use super::Checker;
use super::paths::Paths;
use crate::observation::{Answer, Fact, Host, Observation, Request};
use chinwag_base::Key;
use chinwag_crdt::Op;
use std::collections::{BTreeMap, BTreeSet};

/// The beginning of the keys of choices and defaults.
pub const NAMESPACE: &str = "choice";
/// The name of the count of the defaults that had to be refused.
pub const APPLIED: &str = "conditions that had to see a missed write";
/// The same for removals.
const REMOVALS_APPLIED: &str = "removals that had to see a missed write";

#[derive(Debug, Default)]
pub(super) struct Decisions {
    paths: Paths,
    absent: BTreeSet<Host>,
    removed: BTreeSet<Host>,
    /// Each host with a peer that it has last shown as alive, unless a fault has come between them since.
    neighbours: BTreeSet<(Host, Host)>,
    /// The choices that a host has missed, each with its writer, as long as no fault comes between the two.
    missed: BTreeMap<(Host, Key), Host>,
    /// The unanswered choices and defaults.
    open: BTreeMap<Request, (Host, Op)>,
    applied: u64,
    removals_applied: u64,
}

impl Decisions {
    /// Forgets the pairs of an observer and its peer that a fault has come between.
    fn separate(&mut self, is_hit: impl Fn(Host, Host) -> bool) {
        self.neighbours.retain(|(host, peer)| !is_hit(*host, *peer));
        self.missed.retain(|(host, _), writer| !is_hit(*host, *writer));
    }

    fn on_choice(&mut self, writer: Host, key: &Key) {
        for host in &self.absent {
            if self.neighbours.contains(&(*host, writer)) {
                self.missed.insert((*host, key.clone()), writer);
            }
        }
    }

    /// The writer of a choice that `host` has missed, and must see now.
    fn take_reachable_writer(&mut self, host: Host, key: &Key) -> Option<Host> {
        let writer = self.missed.remove(&(host, key.clone()))?;
        let is_removed = self.removed.contains(&host) || self.removed.contains(&writer);
        (self.paths.can_dial(host, writer) && !is_removed).then_some(writer)
    }

    fn check_default(&mut self, host: Host, key: &Key, is_written: bool, violations: &mut Vec<String>) {
        let Some(writer) = self.take_reachable_writer(host, key) else { return };
        self.applied += 1;
        if is_written {
            violations
                .push(format!("{host} took {key} for absent, although {writer} had it and was reachable"));
        }
    }
}

impl Checker for Decisions {
    fn name(&self) -> &'static str {
        "decisions"
    }

    fn observe(&mut self, observation: &Observation, violations: &mut Vec<String>) {
        self.paths.observe(&observation.fact);
        match observation.fact {
            Fact::PeersShown { host, ref alive } => {
                self.neighbours.retain(|(observer, _)| *observer != host);
                self.neighbours.extend(alive.iter().map(|peer| (host, *peer)));
            }

            // A host's own absence is what the rule is about, so it only ends that host's role as a peer.
            Fact::Paused { host } | Fact::Stopped { host, .. } => {
                self.absent.insert(host);
                self.separate(|_, peer| peer == host);
            }
            Fact::Resumed { host } | Fact::Started { host } => {
                self.absent.remove(&host);
                self.separate(|_, peer| peer == host);
            }
            Fact::Disturbed { host } => self.separate(|_, peer| peer == host),
            Fact::Moved { host } | Fact::Damaged { host, .. } => {
                self.separate(|one, other| one == host || other == host)
            }
            Fact::Cut { from, to } | Fact::Restored { from, to } => {
                self.separate(|one, other| (one, other) == (from, to) || (one, other) == (to, from));
            }
            Fact::Evicted { about, .. } | Fact::MemberRemoved { about, .. } => _ = self.removed.insert(about),

            Fact::WriteRequested { request, host, ref ops } => {
                if let [op] = &ops[..]
                    && op.key().as_str().starts_with(NAMESPACE)
                    && matches!(op.bare(), Op::Set { .. })
                {
                    self.open.insert(request, (host, op.clone()));
                }
            }
            Fact::WriteAnswered { request, ref answer } => {
                let Some((host, op)) = self.open.remove(&request) else { return };
                let is_written = matches!(answer, Answer::Written { .. });
                if op.has_condition() {
                    self.check_default(host, op.key(), is_written, violations);
                } else if is_written {
                    self.on_choice(host, op.key());
                }
            }
            Fact::RemovalPassed { host, ref key, is_seen, is_behind } => {
                let Some(writer) = self.take_reachable_writer(host, key) else { return };
                self.removals_applied += 1;
                if !is_seen && !is_behind {
                    violations.push(format!(
                        "{host} removed nothing, although {writer} had {key} and was reachable"
                    ));
                }
            }
            _ => {}
        }
    }

    fn coverage(&self) -> Vec<(&'static str, u64)> {
        vec![(APPLIED, self.applied), (REMOVALS_APPLIED, self.removals_applied)]
    }
}

#[cfg(test)]
mod tests {
    use super::super::history::*;
    use super::*;
    use chinwag_crdt::Condition;

    /// Host 0 makes a choice while host 1 is paused. After `meanwhile`, host 1 wakes and sets a default.
    fn violations(meanwhile: &[Fact], answer: Fact) -> usize {
        let default = Op::If { condition: Condition::Absent, op: Box::new(set("choice/0", "default")) };
        let before = [
            host_started(0),
            host_started(1),
            Fact::PeersShown { host: Host(1), alive: vec![Host(0)] },
            host_paused(1),
            write_requested(1, 0, [set("choice/0", "chosen")]),
            write_acknowledged(1),
        ];
        let after = [host_resumed(1), write_requested(2, 1, [default]), answer];
        run_checker_untimed(&mut Decisions::default(), [&before, meanwhile, &after].concat()).len()
    }

    #[test]
    fn a_default_may_hide_only_the_choice_of_an_unreachable_member() {
        assert_eq!(violations(&[], write_refused(2)), 0);
        assert_eq!(violations(&[], write_acknowledged(2)), 1);
        assert_eq!(violations(&[host_killed(0)], write_acknowledged(2)), 0);
        assert_eq!(violations(&[cut(0, 1)], write_acknowledged(2)), 0);
    }

    #[test]
    fn a_removal_may_miss_a_choice_only_if_it_says_so() {
        let removal = |is_seen, is_behind| Fact::RemovalPassed {
            host: Host(1),
            key: key("choice/0"),
            is_seen,
            is_behind,
        };
        assert_eq!(violations(&[], removal(false, false)), 1);
        assert_eq!(violations(&[], removal(true, false)), 0);
        assert_eq!(violations(&[], removal(false, true)), 0);
        assert_eq!(violations(&[cut(0, 1)], removal(false, false)), 0);
    }
}
