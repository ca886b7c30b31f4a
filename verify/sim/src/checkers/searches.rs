//! A member that is connected to no other looks for them before it decides.
//!
//! Suppose that ada has made a choice, and bob sets a default `--if absent` while he has no peer, as just after a
//! dropout or a sleep. If he can dial her, or both can reach a sound relay server, the default must not be
//! written. That holds whatever he believes about her, unless a fault comes between his request and its answer,
//! or an earlier search of his may have just failed.

use super::Checker;
use super::decisions::NAMESPACE;
use super::paths::{Paths, is_fault};
use super::relays::METERED_SETTLE_TIME;
use crate::observation::{Answer, Fact, Host, Observation, Request};
use crate::plan::RelayMode;
use chinwag_base::limits::{FAILED_SEARCH_MS, MEMBER_WAIT_MS, WAIT_DEFAULT_MS};
use chinwag_base::{Key, Moment};
use chinwag_crdt::Op;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const APPLIED: &str = "conditions that had to find a member";
/// For this long after a decision has begun, the failure of its search may count.
const FAILURE_TIME: Duration = Duration::from_millis(WAIT_DEFAULT_MS + MEMBER_WAIT_MS + FAILED_SEARCH_MS);

#[derive(Debug, Default)]
pub(super) struct Searches {
    paths: Paths,
    sound_relays: BTreeSet<usize>,
    relay_changed_at: Moment,
    /// The last fault of each host's process or of its own link.
    disturbed_at: BTreeMap<Host, Moment>,
    removed: BTreeSet<Host>,
    /// The writer of each choice, as long as its disk is sound.
    choices: BTreeMap<Key, Host>,
    /// The time of each host's last decision.
    decided_at: BTreeMap<Host, Moment>,
    /// The keys whose open decisions must see the choice.
    due: BTreeSet<Key>,
    /// The unanswered choices and defaults.
    open: BTreeMap<Request, (Host, Op)>,
    applied: u64,
}

impl Searches {
    fn can_reach(&self, host: Host, writer: Host, now: Moment) -> bool {
        let calm_since =
            self.relay_changed_at.max(self.disturbed_at.get(&writer).copied().unwrap_or_default());
        let is_at_relay = !self.sound_relays.is_empty() && now.since(calm_since) >= METERED_SETTLE_TIME;
        let are_online = self.paths.is_online(host) && self.paths.is_online(writer);
        are_online && (is_at_relay || self.paths.can_dial(host, writer))
    }

    fn on_answer(&mut self, host: Host, op: &Op, is_written: bool, violations: &mut Vec<String>) {
        let key = op.key();
        if !op.has_condition() {
            if is_written {
                self.choices.insert(key.clone(), host);
            }
        } else if self.due.remove(key)
            && let Some(writer) = self.choices.get(key)
            && !self.removed.contains(&host)
            && !self.removed.contains(writer)
        {
            self.applied += 1;
            if is_written {
                violations
                    .push(format!("{host} decided alone that {key} is absent, but could reach {writer}"));
            }
        }
    }
}

impl Checker for Searches {
    fn name(&self) -> &'static str {
        "searches"
    }

    fn observe(&mut self, observation: &Observation, violations: &mut Vec<String>) {
        let now = observation.at;
        self.paths.observe(&observation.fact);
        if is_fault(&observation.fact) {
            self.due.clear();
        }

        match observation.fact {
            Fact::Started { host }
            | Fact::Resumed { host }
            | Fact::Plugged { host }
            | Fact::Moved { host }
            | Fact::Disturbed { host } => _ = self.disturbed_at.insert(host, now),
            Fact::RelayChanged { relay, mode } => {
                self.relay_changed_at = now;
                self.sound_relays.remove(&relay);
                self.sound_relays.extend((mode == RelayMode::Sound).then_some(relay));
            }
            Fact::Damaged { host, .. } => self.choices.retain(|_, writer| *writer != host),
            Fact::Evicted { about, .. } | Fact::MemberRemoved { about, .. } => _ = self.removed.insert(about),

            Fact::DecisionAsked { host, ref key, is_alone, ref members } => {
                let may_have_failed =
                    self.decided_at.insert(host, now).is_some_and(|at| now < at + FAILURE_TIME);
                let is_reachable =
                    |writer: &Host| members.contains(writer) && self.can_reach(host, *writer, now);
                if is_alone && !may_have_failed && self.choices.get(key).is_some_and(is_reachable) {
                    self.due.insert(key.clone());
                }
            }
            Fact::WriteRequested { request, host, ref ops } => {
                if let [op] = &ops[..]
                    && op.key().as_str().starts_with(NAMESPACE)
                    && matches!(op.bare(), Op::Set { .. })
                {
                    self.open.insert(request, (host, op.clone()));
                }
            }
            Fact::WriteAnswered { request, ref answer } => {
                if let Some((host, op)) = self.open.remove(&request) {
                    self.on_answer(host, &op, matches!(answer, Answer::Written { .. }), violations);
                }
            }
            _ => {}
        }
    }

    fn coverage(&self) -> Vec<(&'static str, u64)> {
        vec![(APPLIED, self.applied)]
    }
}

#[cfg(test)]
mod tests {
    use super::super::history::*;
    use super::*;
    use chinwag_crdt::Condition;

    fn asked(name: &str) -> Fact {
        Fact::DecisionAsked { host: Host(1), key: key(name), is_alone: true, members: vec![Host(0), Host(1)] }
    }

    /// Host 0 makes a choice during a cut. After `meanwhile`, host 1 sets a default.
    fn violations(meanwhile: &[Fact], answer: Fact) -> usize {
        let default = Op::If { condition: Condition::Absent, op: Box::new(set("choice/0", "default")) };
        let before = [
            host_started(0),
            host_started(1),
            cut(0, 1),
            write_requested(1, 0, [set("choice/0", "chosen")]),
            write_acknowledged(1),
        ];
        let after = [asked("choice/0"), write_requested(2, 1, [default]), answer];
        run_checker_untimed(&mut Searches::default(), [&before, meanwhile, &after].concat()).len()
    }

    #[test]
    fn a_lone_member_may_hide_a_choice_only_if_its_search_fails() {
        assert_eq!(violations(&[link_restored(0, 1)], write_acknowledged(2)), 1);
        assert_eq!(violations(&[link_restored(0, 1)], write_refused(2)), 0);
        assert_eq!(violations(&[], write_acknowledged(2)), 0);
        assert_eq!(violations(&[asked("choice/1"), link_restored(0, 1)], write_acknowledged(2)), 0);
    }
}
