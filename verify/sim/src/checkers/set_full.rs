//! A set element is never lost once its add was acknowledged or a read returned it.
//!
//! Maelstrom's `set-full` rule (Kingsbury): an element is *known* once its add was acknowledged or any read
//! returned it. Every later read must contain it. Reads are taken after healing and convergence, so the last
//! read of each host decides.
//!
//! Exempt are elements with a remove request that wasn't refused, and those whose add was only on a damaged
//! disk. Whether a removed element may be present is decided by [`resurrection`](super::resurrection).

use super::Checker;
use super::ledger::{Ledger, RequestStatus};
use super::reads::{LastReads, format_hosts};
use crate::observation::{Fact, Host, Observation};
use chinwag_base::{Key, Value};
use chinwag_crdt::{ChangeKind, KeyContent, Op};
use rustc_hash::FxHashSet;
use std::collections::{BTreeMap, BTreeSet};

/// Compares all sets at the end with the answers that clients received and with the observed elements.
#[derive(Debug)]
pub struct SetFull {
    ledger: Ledger,
    reads: LastReads,
    /// Per key, the elements that any node showed or applied. Only looked up, never iterated.
    seen: BTreeMap<Key, FxHashSet<Value>>,
    known: u64,
    compared: u64,
}

/// What the requests say about one set element.
#[derive(Default)]
struct Element {
    /// Whether an add of the element was requested and not refused.
    may_exist: bool,
    /// Whether an add of the element was acknowledged and not lost.
    acknowledged: bool,
    /// Whether the add of the element was stored only on a disk that was then damaged.
    lost: bool,
    /// Whether a removal of the element was requested and not refused.
    removed: bool,
}

impl Default for SetFull {
    fn default() -> Self {
        let ledger = Ledger::new("set");
        let reads = LastReads::of_namespace("set");
        SetFull { ledger, reads, seen: BTreeMap::new(), known: 0, compared: 0 }
    }
}

impl Checker for SetFull {
    fn name(&self) -> &'static str {
        "set-full"
    }

    fn observe(&mut self, observation: &Observation, violations: &mut Vec<String>) {
        self.ledger.observe(observation);
        self.reads.observe(observation);
        match &observation.fact {
            Fact::Applied { key, what: ChangeKind::Added { element }, .. } if key.namespace() == "set" => {
                self.mark_seen(key, std::slice::from_ref(element));
            }
            Fact::KeyRead { key, read: Some(KeyContent::Set(elements)), .. } if key.namespace() == "set" => {
                self.mark_seen(key, elements);
            }
            Fact::Ended => self.check_final_reads(violations),
            _ => {}
        }
    }

    fn coverage(&self) -> Vec<(&'static str, u64)> {
        vec![("known elements", self.known), ("elements compared", self.compared)]
    }
}

impl SetFull {
    fn mark_seen(&mut self, key: &Key, elements: &[Value]) {
        if !self.seen.contains_key(key) {
            self.seen.insert(key.clone(), FxHashSet::default());
        }
        let Some(seen) = self.seen.get_mut(key) else { return };
        for element in elements {
            if !seen.contains(element) {
                seen.insert(element.clone());
            }
        }
    }

    fn check_final_reads(&mut self, violations: &mut Vec<String>) {
        let mut known = 0;
        let mut compared = 0;
        for (key, groups) in self.reads.iter() {
            let elements = self.elements(key);
            let is_seen = |element: &Value| self.seen.get(key).is_some_and(|seen| seen.contains(element));
            let required: Vec<&Value> = elements
                .iter()
                .filter(|(element, it)| it.acknowledged || it.may_exist && !it.lost && is_seen(element))
                .filter(|(_, it)| !it.removed)
                .map(|(&element, _)| element)
                .collect();
            known += required.len() as u64;
            for (read, hosts) in groups {
                compared += (required.len() * hosts.len()) as u64;
                check_read(key, read, &hosts, &elements, &required, violations);
            }
        }
        self.known = known;
        self.compared = compared;
    }

    /// Returns every element that clients tried to add to or remove from `key`, with the outcome.
    fn elements(&self, key: &Key) -> BTreeMap<&Value, Element> {
        let mut elements: BTreeMap<&Value, Element> = BTreeMap::new();
        for &id in self.ledger.of_key(key) {
            let Some((op, entry)) = self.ledger.op(id) else { continue };
            let is_lost = self.ledger.is_lost(id);
            match op {
                Op::Add { element, .. } => {
                    let it = elements.entry(element).or_default();
                    it.may_exist |= entry.status != RequestStatus::Refused;
                    it.acknowledged |= entry.status == RequestStatus::Written && !is_lost;
                    it.lost |= is_lost;
                }
                Op::Remove { element, .. } => {
                    elements.entry(element).or_default().removed |= entry.status != RequestStatus::Refused;
                }
                _ => {}
            }
        }
        elements
    }
}

fn check_read(
    key: &Key,
    read: Option<&KeyContent>,
    hosts: &[Host],
    elements: &BTreeMap<&Value, Element>,
    required: &[&Value],
    violations: &mut Vec<String>,
) {
    let shown: BTreeSet<&Value> = match read {
        None => BTreeSet::new(),
        Some(KeyContent::Set(shown)) => shown.iter().collect(),
        Some(other) => {
            return violations.push(format!("{key} is no set at {}, but {other:?}", format_hosts(hosts)));
        }
    };

    for element in required.iter().filter(|element| !shown.contains(*element)) {
        violations.push(format!("{key} has lost its element {element:?} at {}", format_hosts(hosts)));
    }
    for element in shown {
        if !elements.get(element).is_some_and(|it| it.may_exist) {
            let what = "which was never requested, or was refused";
            violations.push(format!("{key} has the element {element:?} at {}, {what}", format_hosts(hosts)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::history::*;
    use super::*;

    /// Returns the violations after four adds (acknowledged, unanswered, refused, acknowledged and removed),
    /// the facts in `more`, and `final_read` on one host.
    fn violations(more: Vec<Fact>, final_read: Option<KeyContent>) -> Vec<String> {
        let mut history = vec![
            host_started(0),
            host_started(1),
            write_requested(1, 0, [add("set/a", "acked"), add("set/a", "other")]),
            write_acknowledged(1),
            write_requested(2, 0, [add("set/a", "open")]),
            write_requested(3, 0, [add("set/a", "refused")]),
            write_refused(3),
            write_requested(4, 1, [add("set/a", "removed")]),
            write_acknowledged(4),
            write_requested(5, 1, [remove("set/a", "removed")]),
        ];
        history.extend(more);
        history.extend([key_read(0, "set/a", final_read), Fact::Ended]);
        let mut checker = SetFull::default();
        let violations = run_checker_untimed(&mut checker, history);
        assert!(coverage(&checker, "elements compared") >= 1);
        violations
    }

    #[test]
    fn reading_all_acknowledged_and_observed_elements_passes() {
        let none: [String; 0] = [];
        assert_eq!(violations(vec![], elements(&["acked", "other"])), none);
        assert_eq!(violations(vec![], elements(&["acked", "open", "other", "removed"])), none);
        let seen = || vec![change_applied(1, "set/a", element_added("open"), false)];
        assert_eq!(violations(seen(), elements(&["acked", "open", "other"])), none);
    }

    #[test]
    fn a_missing_acknowledged_element_is_a_violation() {
        assert_eq!(violations(vec![], elements(&["other"])).len(), 1);
        assert_eq!(violations(vec![], None).len(), 2);
    }

    #[test]
    fn a_missing_observed_element_is_a_violation() {
        let seen = vec![change_applied(1, "set/a", element_added("open"), false)];
        assert_eq!(violations(seen, elements(&["acked", "other"])).len(), 1);
        let seen = vec![key_read(1, "set/a", elements(&["acked", "open", "other"])), host_killed(1)];
        assert_eq!(violations(seen, elements(&["acked", "other"])).len(), 1);
    }

    #[test]
    fn an_element_may_be_missing_after_a_removal_or_disk_loss_but_not_after_a_refused_removal() {
        let lost = vec![disk_damaged(0, [lost_write("set/a", "acked", None)])];
        assert_eq!(violations(lost, elements(&["other"])).len(), 0);
        assert_eq!(violations(vec![write_refused(5)], elements(&["acked", "other"])).len(), 1);
    }

    #[test]
    fn an_element_without_an_add_is_a_violation() {
        assert_eq!(violations(vec![], elements(&["acked", "other", "stray"])).len(), 1);
        assert_eq!(violations(vec![], elements(&["acked", "other", "refused"])).len(), 1);
    }

    #[test]
    fn a_set_read_as_another_type_is_a_violation() {
        assert_eq!(violations(vec![], Some(KeyContent::counter(1))).len(), 1);
    }
}
