//! A counter is the sum of its acknowledged increments and a subset of the unanswered ones.
//!
//! Counters need exactly-once semantics: a lost increment makes the sum too low, a duplicate too high. An
//! increment without an answer may count or not, but only as a whole, so the difference to the acknowledged
//! sum must be the sum of *some subset* of these. Increments that were only on a damaged disk are treated the
//! same, each by itself, because a disk may lose half of a request.
//! With more than 20 of them, only the range is checked.
//!
//! At no time may a counter exceed the sum of all requested increments.
//!
//! Only keys in `count/` are checked, which are never reset. A reset removes the increments that its origin
//! had seen, and clients don't know which; for such keys it is enough that all replicas agree.

use super::Checker;
use super::ledger::{Ledger, RequestStatus};
use super::reads::{LastReads, format_hosts};
use crate::observation::{Answer, Fact, Host, Observation, Request};
use chinwag_base::Key;
use chinwag_crdt::{ChangeKind, KeyContent, Op};
use std::collections::BTreeMap;

/// With up to this many uncertain increments, the checker tries every subset: at most a million sums.
const SUBSET_SUM_INCREMENTS_MAX: usize = 20;

/// Compares each counter's value with the increments that clients requested.
#[derive(Debug)]
pub struct Counters {
    ledger: Ledger,
    reads: LastReads,
    /// Per key, the sum of all increments that were requested and not refused.
    asked: BTreeMap<Key, i128>,
    totals: u64,
    compared: u64,
    unsure: u64,
}

/// The values that a counter may have.
struct Expected {
    sure: i128,
    /// Increments that may or may not count.
    maybe: Vec<i128>,
}

impl Default for Counters {
    fn default() -> Self {
        let ledger = Ledger::new("count");
        let reads = LastReads::of_namespace("count");
        Counters { ledger, reads, asked: BTreeMap::new(), totals: 0, compared: 0, unsure: 0 }
    }
}

impl Checker for Counters {
    fn name(&self) -> &'static str {
        "counters"
    }

    fn observe(&mut self, observation: &Observation, violations: &mut Vec<String>) {
        if let Fact::WriteAnswered { request, answer: Answer::Refused } = &observation.fact {
            self.subtract_refused_request(*request);
        }
        self.ledger.observe(observation);
        self.reads.observe(observation);
        match &observation.fact {
            Fact::WriteRequested { ops, .. } => self.add_requested(ops, 1),
            Fact::Applied {
                host,
                key,
                what: ChangeKind::Incremented { total, .. } | ChangeKind::Reset { total, .. },
                ..
            }
            | Fact::KeyRead { host, key, read: Some(KeyContent::Counter { total, .. }) } => {
                self.check_upper_bound(*host, key, *total, violations);
            }
            Fact::Ended => self.check_final_reads(violations),
            _ => {}
        }
    }

    fn coverage(&self) -> Vec<(&'static str, u64)> {
        vec![
            ("counter totals bounded", self.totals),
            ("counters compared", self.compared),
            ("counters with unanswered increments", self.unsure),
        ]
    }
}

impl Counters {
    fn add_requested(&mut self, ops: &[Op], sign: i128) {
        for op in ops {
            if let Op::Increment { key, by } = op
                && key.namespace() == "count"
            {
                *self.asked.entry(key.clone()).or_default() += sign * i128::from(*by);
            }
        }
    }

    fn subtract_refused_request(&mut self, request: Request) {
        let Some(entry) = self.ledger.get(request) else { return };
        if entry.status == RequestStatus::Open {
            let ops = entry.ops.clone();
            self.add_requested(&ops, -1);
        }
    }

    fn check_upper_bound(&mut self, host: Host, key: &Key, total: i128, violations: &mut Vec<String>) {
        if key.namespace() != "count" {
            return;
        }
        self.totals += 1;
        let max = self.asked.get(key).copied().unwrap_or(0);
        if total > max {
            violations
                .push(format!("{key} is {total} at {host}, but all requested increments add up to {max}"));
        }
    }

    fn check_final_reads(&mut self, violations: &mut Vec<String>) {
        for (key, groups) in self.reads.iter() {
            let expected = self.expected(key);
            self.unsure += u64::from(!expected.maybe.is_empty());
            for (read, hosts) in groups {
                self.compared += hosts.len() as u64;
                let total = match read {
                    None => 0,
                    Some(KeyContent::Counter { total, .. }) => *total,
                    Some(other) => {
                        violations
                            .push(format!("{key} is no counter at {}, but {other:?}", format_hosts(&hosts)));
                        continue;
                    }
                };
                if !expected.allows(total) {
                    let Expected { sure, maybe } = &expected;
                    let hosts = format_hosts(&hosts);
                    violations
                        .push(format!("{key} is {total} at {hosts}, not {sure} plus a subset of {maybe:?}"));
                }
            }
        }
    }

    fn expected(&self, key: &Key) -> Expected {
        let mut sure = 0;
        let mut maybe = Vec::new();
        let mut unanswered: BTreeMap<Request, i128> = BTreeMap::new();
        for &id in self.ledger.of_key(key) {
            let Some((Op::Increment { by, .. }, entry)) = self.ledger.op(id) else { continue };
            let by = i128::from(*by);
            match entry.status {
                RequestStatus::Refused => {}
                _ if self.ledger.is_lost(id) => maybe.push(by),
                RequestStatus::Written => sure += by,
                // The operations of one request take effect together or not at all.
                RequestStatus::Open => *unanswered.entry(id.0).or_default() += by,
            }
        }
        maybe.extend(unanswered.into_values());
        Expected { sure, maybe }
    }
}

impl Expected {
    fn allows(&self, total: i128) -> bool {
        let extra = total - self.sure;
        if extra == 0 {
            return true;
        }
        if self.maybe.len() > SUBSET_SUM_INCREMENTS_MAX {
            let sum = |sign: i128| self.maybe.iter().filter(|by| **by * sign > 0).sum::<i128>();
            return (sum(-1)..=sum(1)).contains(&extra);
        }
        let mut sums = vec![0];
        for by in &self.maybe {
            sums.extend(sums.iter().map(|sum| sum + by).collect::<Vec<i128>>());
            sums.sort_unstable();
            sums.dedup();
        }
        sums.binary_search(&extra).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::super::history::*;
    use super::*;

    /// Returns the violations in this history: increments of 5 and 2 acknowledged, 10 and 100 + 1 unanswered,
    /// 1000 refused; then the facts in `more`, then `final_read`.
    fn violations(more: Vec<Fact>, final_read: Option<KeyContent>) -> Vec<String> {
        let mut history = vec![
            host_started(0),
            write_requested(1, 0, [increment("count/a", 5), increment("count/a", 2)]),
            write_acknowledged(1),
            write_requested(2, 0, [increment("count/a", 10)]),
            write_requested(3, 0, [increment("count/a", 100), increment("count/a", 1)]),
            write_requested(4, 0, [increment("count/a", 1000)]),
            write_refused(4),
        ];
        history.extend(more);
        history.extend([key_read(0, "count/a", final_read), Fact::Ended]);
        let mut checker = Counters::default();
        let violations = run_checker_untimed(&mut checker, history);
        assert_eq!(coverage(&checker, "counters compared"), 1);
        violations
    }

    #[test]
    fn a_counter_may_include_any_subset_of_the_unanswered_increments() {
        for total in [7, 17, 108, 118] {
            assert_eq!(violations(vec![], Some(KeyContent::counter(total))).len(), 0, "{total}");
        }
    }

    #[test]
    fn a_missing_acknowledged_increment_is_a_violation() {
        assert_eq!(violations(vec![], Some(KeyContent::counter(2))).len(), 1);
        assert_eq!(violations(vec![], None).len(), 1);
    }

    #[test]
    fn a_total_that_no_subset_of_increments_gives_is_a_violation() {
        assert_eq!(violations(vec![], Some(KeyContent::counter(8))).len(), 1, "half of a request");
        assert_eq!(violations(vec![], Some(KeyContent::counter(27))).len(), 1, "one of them twice");
    }

    #[test]
    fn a_counter_above_the_sum_of_all_requested_increments_is_reported_at_once() {
        let more =
            |total| vec![change_applied(0, "count/a", ChangeKind::Incremented { by: 1, total }, false)];
        assert_eq!(violations(more(118), Some(KeyContent::counter(7))).len(), 0);
        assert_eq!(violations(more(119), Some(KeyContent::counter(7))).len(), 1);
        assert_eq!(
            violations(vec![], Some(KeyContent::counter(1007))).len(),
            2,
            "refused: above all, and no subset"
        );
    }

    #[test]
    fn a_lost_increment_may_or_may_not_count() {
        let lost = |total| {
            violations(
                vec![disk_damaged(0, [lost_request("count/a", 1)])],
                (total > 0).then_some(KeyContent::counter(total)),
            )
        };
        for total in [0, 2, 5, 7, 17] {
            assert_eq!(lost(total).len(), 0, "{total}");
        }
        assert_eq!(lost(3).len(), 1);
    }

    #[test]
    fn with_many_unanswered_increments_only_the_counters_range_is_checked() {
        let many = |total| {
            let all = (10..40).map(|n| write_requested(n, 0, [increment("count/a", 1)])).collect();
            violations(all, Some(KeyContent::counter(total)))
        };
        assert_eq!(many(7 + 30).len(), 0);
        assert_eq!(many(6).len(), 1);
    }

    #[test]
    fn a_counter_read_as_another_type_is_a_violation() {
        assert_eq!(violations(vec![], elements(&["x"])).len(), 1);
    }
}
