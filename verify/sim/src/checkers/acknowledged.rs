//! An acknowledged register write is kept until a write that has seen it replaces it.
//!
//! At the end each host must show exactly the *maximal* writes (the siblings of a multi-value register,
//! Almeida et al. 2018, section 7.3): those that no other write replaced. A write replaces exactly what its
//! origin (the writing node) had seen, directly: if A replaced B, B replaced C, and B is lost with a damaged
//! disk, then C may reappear.
//!
//! Exceptions:
//!
//! - A write without an answer may or may not be present, and so may the writes that it replaced.
//!   If its origin showed it, it was durable there and counts as done.
//! - The same holds for a write that was only on a damaged disk.
//! - If a process ended after committing a write but before reporting it in an event, it is unknown what its
//!   write replaced. Values written before that end may then be missing, if that write is present or may have
//!   been replaced itself.

use super::Checker;
use super::ledger::Certainty;
use super::reads::{LastReads, format_hosts};
use super::registers::Registers;
use crate::observation::{Fact, Host, Observation};
use chinwag_base::{Key, Value};
use chinwag_crdt::KeyContent;
use std::collections::BTreeSet;

/// Compares the final value of every register with the answers that clients received for their writes.
#[derive(Debug)]
pub struct AcknowledgedWrites {
    registers: Registers,
    reads: LastReads,
    compared: u64,
    replaced: u64,
    exempted: u64,
}

impl Default for AcknowledgedWrites {
    fn default() -> Self {
        let registers = Registers::new();
        let reads = LastReads::of_namespace("reg");
        AcknowledgedWrites { registers, reads, compared: 0, replaced: 0, exempted: 0 }
    }
}

impl Checker for AcknowledgedWrites {
    fn name(&self) -> &'static str {
        "acknowledged"
    }

    fn observe(&mut self, observation: &Observation, violations: &mut Vec<String>) {
        self.registers.observe(observation);
        self.reads.observe(observation);
        if matches!(observation.fact, Fact::Ended) {
            self.check_final_reads(violations);
        }
    }

    fn coverage(&self) -> Vec<(&'static str, u64)> {
        vec![
            ("register writes compared", self.compared),
            ("register writes replaced", self.replaced),
            ("register writes exempt", self.exempted),
        ]
    }
}

impl AcknowledgedWrites {
    fn check_final_reads(&mut self, violations: &mut Vec<String>) {
        let reads = std::mem::take(&mut self.reads);
        for (key, groups) in reads.iter() {
            for (read, hosts) in groups {
                self.check_read(key, read, &hosts, violations);
            }
        }
        self.reads = reads;
    }

    fn check_read(
        &mut self,
        key: &Key,
        read: Option<&KeyContent>,
        hosts: &[Host],
        violations: &mut Vec<String>,
    ) {
        let shown: Vec<&Value> = match read {
            None => Vec::new(),
            Some(KeyContent::Register { siblings, .. }) => siblings.iter().map(|it| &it.value).collect(),
            Some(other) => {
                return violations
                    .push(format!("{key} is no register at {}, but {other:?}", format_hosts(hosts)));
            }
        };

        let distinct: BTreeSet<&Value> = shown.iter().copied().collect();
        if distinct.len() < shown.len() {
            violations.push(format!("{key} shows a value twice at {}: {shown:?}", format_hosts(hosts)));
        }

        for &value in &distinct {
            if self.registers.certainty(key, value) == Certainty::Not {
                let what = "which was never requested, or was refused";
                violations.push(format!("{key} is {value:?} at {}, {what}", format_hosts(hosts)));
            } else if self.registers.certainty_of_replacement(key, value) == Certainty::Sure {
                violations
                    .push(format!("{key} is {value:?} at {}, although it was replaced", format_hosts(hosts)));
            }
        }
        self.check_missing(key, &distinct, hosts, violations);
    }

    fn check_missing(
        &mut self,
        key: &Key,
        shown: &BTreeSet<&Value>,
        hosts: &[Host],
        violations: &mut Vec<String>,
    ) {
        let unobserved = self.registers.unobserved_writes(key);
        let mut compared = 0;
        let mut replaced = 0;
        let mut exempted = 0;

        for value in self.registers.values(key) {
            if self.registers.certainty(key, value) < Certainty::Sure {
                exempted += 1;
                continue;
            }
            compared += 1;
            if shown.contains(value) {
                continue;
            }
            if self.registers.certainty_of_replacement(key, value) > Certainty::Not {
                replaced += 1;
            } else if self.registers.may_have_replaced(&unobserved, value, shown) {
                exempted += 1;
            } else {
                violations
                    .push(format!("{key} has lost the acknowledged {value:?} at {}", format_hosts(hosts)));
            }
        }

        let hosts = hosts.len() as u64;
        self.compared += compared * hosts;
        self.replaced += replaced * hosts;
        self.exempted += exempted * hosts;
    }
}

#[cfg(test)]
mod tests {
    use super::super::history::*;
    use super::*;

    const NONE: [String; 0] = [];

    fn violations(history: Vec<Fact>, final_read: &[&str]) -> Vec<String> {
        let mut history = history;
        history.insert(0, host_started(0));
        history.extend([key_read(0, "reg/a", register(final_read)), Fact::Ended]);
        let mut checker = AcknowledgedWrites::default();
        run_checker_untimed(&mut checker, history)
    }

    /// The facts of one acknowledged write of `v` at `host`, which replaces the values in `was`.
    fn write(request: u64, host: u32, v: &str, was: &[&str]) -> Vec<Fact> {
        vec![
            write_requested(request, host, [set("reg/a", v)]),
            change_applied(host, "reg/a", set_change(v, was), true),
            write_acknowledged(request),
        ]
    }

    /// A history of three writes: `a`, then `b` replacing `a`, and `c` concurrently with both.
    fn three_writes() -> Vec<Fact> {
        [write(1, 0, "a", &[]), write(2, 0, "b", &["a"]), write(3, 1, "c", &[])].concat()
    }

    #[test]
    fn a_final_read_of_exactly_the_unreplaced_writes_passes() {
        assert_eq!(violations(three_writes(), &["b", "c"]), NONE);
        let mut checker = AcknowledgedWrites::default();
        let history = [
            vec![host_started(0)],
            three_writes(),
            vec![key_read(0, "reg/a", register(&["c", "b"])), Fact::Ended],
        ];
        assert_eq!(run_checker_untimed(&mut checker, history.concat()), NONE);
        assert_eq!(coverage(&checker, "register writes compared"), 3);
        assert_eq!(coverage(&checker, "register writes replaced"), 1);
    }

    #[test]
    fn a_missing_acknowledged_write_is_a_violation() {
        assert_eq!(violations(three_writes(), &["b"]).len(), 1);
        assert_eq!(violations(three_writes(), &[]).len(), 2);
    }

    #[test]
    fn only_the_writing_nodes_event_decides_which_values_a_write_replaced() {
        let elsewhere = vec![change_applied(0, "reg/a", set_change("c", &["b"]), false)];
        assert_eq!(violations([three_writes(), elsewhere].concat(), &["c"]).len(), 1);
    }

    #[test]
    fn showing_a_replaced_or_deleted_value_is_a_violation() {
        assert_eq!(violations(three_writes(), &["a", "b", "c"]).len(), 1);
        let delete = || {
            let facts = [
                write_requested(4, 0, [delete("reg/a")]),
                change_applied(0, "reg/a", delete_change(&["b", "c"]), true),
                write_acknowledged(4),
            ];
            [three_writes(), facts.to_vec()].concat()
        };
        assert_eq!(violations(delete(), &[]), NONE);
        assert_eq!(violations(delete(), &["b"]).len(), 1);
        let lost = [delete(), vec![disk_damaged(0, [lost_request("reg/a", 4)])]].concat();
        assert_eq!(violations(lost.clone(), &["b"]), NONE, "the delete is lost, and each may be back");
        assert_eq!(violations(lost, &["a", "b"]).len(), 1);
    }

    #[test]
    fn an_unknown_refused_or_duplicate_value_is_a_violation() {
        assert_eq!(violations(three_writes(), &["b", "c", "x"]).len(), 1);
        let refused = vec![write_requested(4, 0, [set("reg/a", "x")]), write_refused(4)];
        assert_eq!(violations([three_writes(), refused].concat(), &["b", "c", "x"]).len(), 1);
        assert_eq!(violations(three_writes(), &["b", "c", "c"]).len(), 1);
        let elsewhere = vec![write_requested(4, 0, [set("reg/b", "x")])];
        assert_eq!(
            violations([three_writes(), elsewhere].concat(), &["b", "c", "x"]).len(),
            1,
            "of another key"
        );
    }

    #[test]
    fn an_unanswered_write_may_or_may_not_take_effect() {
        let open = || {
            [
                three_writes(),
                vec![write_requested(4, 0, [set("reg/a", "d")]), host_killed(0), host_started(0)],
            ]
            .concat()
        };
        assert_eq!(violations(open(), &["b", "c"]), NONE);
        assert_eq!(violations(open(), &["d"]), NONE);
        assert_eq!(violations(open(), &["b", "d"]), NONE);
        assert_eq!(violations(open(), &["b"]).len(), 1, "without it nothing can have replaced c");
        let later = || [open(), write(5, 1, "e", &[])].concat();
        assert_eq!(violations(later(), &["d", "e"]), NONE);
        assert_eq!(violations(later(), &["d"]).len(), 1, "e was asked for after the process had ended");
    }

    #[test]
    fn an_unanswered_write_applied_by_its_origin_must_survive() {
        let open = vec![
            write_requested(4, 0, [set("reg/a", "d")]),
            change_applied(0, "reg/a", set_change("d", &["b"]), true),
        ];
        assert_eq!(violations([three_writes(), open.clone()].concat(), &["c", "d"]), NONE);
        assert_eq!(violations([three_writes(), open].concat(), &["c"]).len(), 1);
    }

    #[test]
    fn values_may_be_missing_after_an_unanswered_delete() {
        let open = || {
            [three_writes(), vec![write_requested(4, 0, [delete("reg/a")]), host_killed(0), host_started(0)]]
                .concat()
        };
        assert_eq!(violations(open(), &[]), NONE);
        assert_eq!(violations(open(), &["a", "b", "c"]).len(), 1);
        let refused =
            [three_writes(), vec![write_requested(4, 0, [delete("reg/a")]), write_refused(4)]].concat();
        assert_eq!(violations(refused, &[]).len(), 2);
    }

    #[test]
    fn values_replaced_by_a_lost_write_may_reappear() {
        let lost = || [three_writes(), vec![disk_damaged(0, [lost_write("reg/a", "b", None)])]].concat();
        assert_eq!(violations(lost(), &["a", "c"]), NONE);
        assert_eq!(violations(lost(), &["b", "c"]), NONE);
        assert_eq!(violations(lost(), &["c"]), NONE);
        assert_eq!(violations(lost(), &["a"]).len(), 1, "c is not lost");
    }

    #[test]
    fn a_register_read_as_another_type_is_a_violation() {
        let history = vec![host_started(0), key_read(0, "reg/a", elements(&["x"])), Fact::Ended];
        assert_eq!(run_checker_untimed(&mut AcknowledgedWrites::default(), history).len(), 1);
    }
}
