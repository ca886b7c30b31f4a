//! Deleted values don't return.
//!
//! The classic bug of replicated deletes: a tombstone is dropped too early, or a returning replica brings
//! back deleted values. Two rules:
//!
//! - A host never shows or applies a value again after it has seen its removal or replacement. Each value is
//!   written once per run, so a repeated value is always an old write. A restart changes nothing, because
//!   visible state was durable; after disk damage, the host may receive everything again in any order.
//! - At the end no running host shows an element whose removal was acknowledged, nor a register value that
//!   was replaced or deleted. Exempt if that removal or write was only on a damaged disk.

use super::Checker;
use super::bit_set::BitSet;
use super::ledger::{Certainty, Ledger};
use super::reads::{LastReads, format_hosts};
use super::registers::Registers;
use crate::observation::{Fact, Host, Observation};
use chinwag_base::{Key, ReservedPrefix, Value};
use chinwag_crdt::{ChangeKind, KeyContent, Op};
use rustc_hash::FxHashMap;
use std::collections::BTreeSet;

/// Tracks the values that each host has seen removed.
#[derive(Debug)]
pub struct Resurrection {
    /// An index number for each value that some host has seen removed. The map is never iterated, so its
    /// order can't affect a run.
    numbers: FxHashMap<Key, FxHashMap<Value, usize>>,
    numbered: usize,
    /// Per host, the numbers of the values that it has seen removed.
    removed_values: Vec<BitSet>,
    registers: Registers,
    sets: Ledger,
    register_reads: LastReads,
    set_reads: LastReads,
    removals: u64,
    compared: u64,
}

impl Default for Resurrection {
    fn default() -> Self {
        Resurrection {
            numbers: FxHashMap::default(),
            numbered: 0,
            removed_values: Vec::new(),
            registers: Registers::new(),
            sets: Ledger::new("set"),
            register_reads: LastReads::of_namespace("reg"),
            set_reads: LastReads::of_namespace("set"),
            removals: 0,
            compared: 0,
        }
    }
}

impl Checker for Resurrection {
    fn name(&self) -> &'static str {
        "resurrection"
    }

    fn observe(&mut self, observation: &Observation, violations: &mut Vec<String>) {
        self.registers.observe(observation);
        self.sets.observe(observation);
        self.register_reads.observe(observation);
        self.set_reads.observe(observation);

        match &observation.fact {
            // Concurrent removals of a file write equal values.
            Fact::Applied { key, .. } if ReservedPrefix::of(key.as_str()) == Some(ReservedPrefix::Files) => {}
            Fact::Applied { host, key, what, .. } => self.apply(*host, key, what, violations),
            Fact::KeyRead { host, key, read: Some(read) } => match read {
                KeyContent::Set(elements) => self.check_not_removed(*host, key, elements.iter(), violations),
                KeyContent::Register { siblings, .. } => {
                    self.check_not_removed(*host, key, siblings.iter().map(|it| &it.value), violations);
                }
                KeyContent::Counter { .. }
                | KeyContent::Flag
                | KeyContent::Map(_)
                | KeyContent::Conflict(_) => {}
            },
            Fact::Damaged { host, .. } => {
                if let Some(removed_values) = self.removed_values.get_mut(host.index()) {
                    removed_values.clear();
                }
            }
            Fact::Ended => self.check_final_reads(violations),
            _ => {}
        }
    }

    fn coverage(&self) -> Vec<(&'static str, u64)> {
        vec![("removals observed", self.removals), ("removals compared", self.compared)]
    }
}

impl Resurrection {
    fn apply(&mut self, host: Host, key: &Key, what: &ChangeKind, violations: &mut Vec<String>) {
        match what {
            // The value was overwritten before it arrived, so it doesn't appear.
            ChangeKind::Set { was, concurrent: false, shown: false, .. } => self.mark_removed(host, key, was),
            ChangeKind::Set { value, was, .. } => {
                self.check_not_removed(host, key, [value], violations);
                self.mark_removed(host, key, was);
            }
            ChangeKind::Added { element } => self.check_not_removed(host, key, [element], violations),
            ChangeKind::Removed { element } => self.mark_removed(host, key, std::slice::from_ref(element)),
            ChangeKind::Deleted { was, .. } => self.mark_removed(host, key, was),
            ChangeKind::Incremented { .. }
            | ChangeKind::Reset { .. }
            | ChangeKind::Enabled
            | ChangeKind::NoEffect => {}
        }
    }

    fn mark_removed(&mut self, host: Host, key: &Key, values: &[Value]) {
        if self.removed_values.len() <= host.index() {
            self.removed_values.resize(host.index() + 1, BitSet::default());
        }
        let numbers = self.numbers.entry(key.clone()).or_default();
        for value in values {
            let number = *numbers.entry(value.clone()).or_insert(self.numbered);
            self.numbered = self.numbered.max(number + 1);
            self.removed_values[host.index()].insert(number);
            self.removals += 1;
        }
    }

    fn check_not_removed<'a>(
        &self,
        host: Host,
        key: &Key,
        values: impl IntoIterator<Item = &'a Value>,
        violations: &mut Vec<String>,
    ) {
        let Some(removed_values) =
            self.removed_values.get(host.index()).filter(|removed_values| !removed_values.is_empty())
        else {
            return;
        };
        let Some(numbers) = self.numbers.get(key) else { return };
        for value in values {
            let number = numbers.get(value);
            if number.is_some_and(|&number| removed_values.contains(number)) {
                violations.push(format!("{value:?} of {key} is back at {host}, which had seen its removal"));
            }
        }
    }

    fn check_final_reads(&mut self, violations: &mut Vec<String>) {
        for (key, groups) in self.set_reads.iter() {
            let removed = surely_removed_elements(&self.sets, key);
            for (read, hosts) in groups {
                self.compared += (removed.len() * hosts.len()) as u64;
                let Some(KeyContent::Set(elements)) = read else { continue };
                for element in elements.iter().filter(|element| removed.contains(element)) {
                    let hosts = format_hosts(&hosts);
                    violations.push(format!(
                        "{key} has {element:?} at {hosts}, although its removal was acknowledged"
                    ));
                }
            }
        }

        for (key, groups) in self.register_reads.iter() {
            let is_replaced =
                |value: &&Value| self.registers.certainty_of_replacement(key, value) == Certainty::Sure;
            let replaced: BTreeSet<&Value> = self.registers.values(key).filter(is_replaced).collect();
            for (read, hosts) in groups {
                self.compared += (replaced.len() * hosts.len()) as u64;
                let Some(KeyContent::Register { siblings, .. }) = read else { continue };
                for value in siblings.iter().map(|it| &it.value).filter(|value| replaced.contains(value)) {
                    let hosts = format_hosts(&hosts);
                    violations
                        .push(format!("{key} is {value:?} at {hosts}, although it was deleted or replaced"));
                }
            }
        }
    }
}

/// The elements whose removal was acknowledged and isn't lost.
fn surely_removed_elements<'a>(sets: &'a Ledger, key: &Key) -> BTreeSet<&'a Value> {
    let sure = sets.of_key(key).iter().filter(|&&id| sets.certainty(id) == Certainty::Sure);
    let removed = sure.filter_map(|&id| match sets.op(id)?.0 {
        Op::Remove { element, .. } => Some(element),
        _ => None,
    });
    removed.collect()
}

#[cfg(test)]
mod tests {
    use super::super::history::*;
    use super::*;

    const NONE: [String; 0] = [];

    fn violations(history: Vec<Fact>) -> Vec<String> {
        let mut checker = Resurrection::default();
        let violations =
            run_checker_untimed(&mut checker, [vec![host_started(0), host_started(1)], history].concat());
        assert!(coverage(&checker, "removals observed") > 0);
        violations
    }

    /// A history in which host 0 adds a set element and removes it.
    fn removed_element_history() -> Vec<Fact> {
        vec![
            write_requested(1, 0, [add("set/a", "x")]),
            change_applied(0, "set/a", element_added("x"), true),
            write_acknowledged(1),
            write_requested(2, 0, [remove("set/a", "x")]),
            change_applied(0, "set/a", remove_change("x"), true),
            write_acknowledged(2),
        ]
    }

    /// A history in which host 0 writes `a` to a register, replaces it with `b`, and deletes `b`.
    fn deleted_register_history() -> Vec<Fact> {
        vec![
            write_requested(1, 0, [set("reg/a", "a")]),
            change_applied(0, "reg/a", set_change("a", &[]), true),
            write_acknowledged(1),
            write_requested(2, 0, [set("reg/a", "b")]),
            change_applied(0, "reg/a", set_change("b", &["a"]), true),
            write_acknowledged(2),
            write_requested(3, 0, [delete("reg/a")]),
            change_applied(0, "reg/a", delete_change(&["b"]), true),
            write_acknowledged(3),
        ]
    }

    fn violations_after(before: Vec<Fact>, more: impl IntoIterator<Item = Fact>) -> Vec<String> {
        violations(before.into_iter().chain(more).collect())
    }

    #[test]
    fn removed_values_stay_removed() {
        let end = |k: &'static str| [key_read(0, k, None), key_read(1, k, None), Fact::Ended];
        assert_eq!(violations_after(removed_element_history(), end("set/a")), NONE);
        assert_eq!(violations_after(deleted_register_history(), end("reg/a")), NONE);
        // Another host may still add a value whose removal it hasn't seen, and the same value under another
        // key is unrelated.
        assert_eq!(
            violations_after(
                removed_element_history(),
                [change_applied(1, "set/a", element_added("x"), false)]
            ),
            NONE
        );
        assert_eq!(
            violations_after(
                removed_element_history(),
                [change_applied(0, "set/b", element_added("x"), false)]
            ),
            NONE
        );
    }

    #[test]
    fn a_reappearing_removed_value_is_a_violation() {
        assert_eq!(
            violations_after(
                removed_element_history(),
                [change_applied(0, "set/a", element_added("x"), false)]
            )
            .len(),
            1
        );
        assert_eq!(
            violations_after(removed_element_history(), [key_read(0, "set/a", elements(&["x"]))]).len(),
            1
        );

        for v in ["a", "b"] {
            assert_eq!(
                violations_after(
                    deleted_register_history(),
                    [change_applied(0, "reg/a", set_change(v, &[]), false)]
                )
                .len(),
                1
            );
            assert_eq!(
                violations_after(deleted_register_history(), [key_read(0, "reg/a", register(&[v]))]).len(),
                1
            );
        }
    }

    #[test]
    fn a_removed_value_may_reappear_after_disk_damage_but_not_after_a_restart() {
        let again = || change_applied(0, "set/a", element_added("x"), false);
        assert_eq!(
            violations_after(removed_element_history(), [host_killed(0), host_started(0), again()]).len(),
            1
        );
        assert_eq!(
            violations_after(
                removed_element_history(),
                [host_killed(0), disk_damaged(0, []), host_started(0), again()]
            ),
            NONE
        );
        assert_eq!(
            violations_after(removed_element_history(), [disk_damaged(1, []), again()]).len(),
            1,
            "another one's disk"
        );
    }

    #[test]
    fn a_removed_value_in_a_final_read_is_a_violation() {
        let end = |k: &'static str, read| [key_read(1, k, read), Fact::Ended];
        assert_eq!(violations_after(removed_element_history(), end("set/a", elements(&["x"]))).len(), 1);
        assert_eq!(violations_after(deleted_register_history(), end("reg/a", register(&["a"]))).len(), 1);
        assert_eq!(violations_after(deleted_register_history(), end("reg/a", register(&["b"]))).len(), 1);
    }

    #[test]
    fn a_value_may_reappear_if_its_removal_was_lost_with_a_disk() {
        let end = |k: &'static str, read| [key_read(1, k, read), Fact::Ended].to_vec();
        let lost = |k, request| vec![disk_damaged(0, [lost_request(k, request)])];
        let history = [lost("set/a", 2), end("set/a", elements(&["x"]))].concat();
        assert_eq!(violations_after(removed_element_history(), history), NONE);
        let history = [lost("reg/a", 3), end("reg/a", register(&["b"]))].concat();
        assert_eq!(violations_after(deleted_register_history(), history), NONE);
        let history = [lost("reg/a", 2), end("reg/a", register(&["b"]))].concat();
        assert_eq!(
            violations_after(deleted_register_history(), history).len(),
            1,
            "b came back, although its delete is not lost"
        );
    }
}
