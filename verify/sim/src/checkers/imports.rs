//! An imported counter is one of its imports, plus increments.
//!
//! Clients import multiples of 1,000, and add 1 at a time. So a total shows both parts: 2,003 is the base
//! 2,000 with three increments. Two imports that add up would give a base that no client has imported.
//!
//! An import resets the increments that its origin had seen, and clients don't know which. But an increment that
//! was requested after all imports were answered must count.

use super::Checker;
use super::ledger::{Ledger, RequestStatus};
use super::reads::{LastReads, format_hosts};
use crate::observation::{Fact, Observation, Request};
use chinwag_base::{Key, Moment};
use chinwag_crdt::{KeyContent, Op};
use std::collections::BTreeMap;

pub(crate) const NAMESPACE: &str = "stock";
const UNIT: i128 = 1_000;
/// The counts that clients import. None is a sum of others.
pub(crate) const COUNTS: [i128; 2] = [2 * UNIT, 3 * UNIT];

#[derive(Debug)]
pub struct Imports {
    ledger: Ledger,
    reads: LastReads,
    answered_at: BTreeMap<Request, Moment>,
    compared: u64,
    conflicts: u64,
}

/// The values that a counter may have.
#[derive(Debug, Default)]
struct Expected {
    bases: Vec<i128>,
    increments_min: i128,
    increments_max: i128,
}

impl Default for Imports {
    fn default() -> Self {
        let ledger = Ledger::new(NAMESPACE);
        let reads = LastReads::of_namespace(NAMESPACE);
        Imports { ledger, reads, answered_at: BTreeMap::new(), compared: 0, conflicts: 0 }
    }
}

impl Checker for Imports {
    fn name(&self) -> &'static str {
        "imports"
    }

    fn observe(&mut self, observation: &Observation, violations: &mut Vec<String>) {
        self.ledger.observe(observation);
        self.reads.observe(observation);
        match &observation.fact {
            Fact::WriteAnswered { request, .. } => {
                _ = self.answered_at.entry(*request).or_insert(observation.at)
            }
            Fact::Ended => self.check_final_reads(violations),
            _ => {}
        }
    }

    fn coverage(&self) -> Vec<(&'static str, u64)> {
        vec![("imported counters compared", self.compared), ("imported counters in conflict", self.conflicts)]
    }
}

impl Imports {
    fn check_final_reads(&mut self, violations: &mut Vec<String>) {
        for (key, groups) in self.reads.iter() {
            let expected = self.expected(key);
            for (read, hosts) in groups {
                self.compared += hosts.len() as u64;
                let total = match read {
                    Some(KeyContent::Counter { total, siblings }) => {
                        self.conflicts += u64::from(!siblings.is_empty());
                        *total
                    }
                    _ => 0,
                };
                if !expected.allows(total) {
                    violations
                        .push(format!("{key} is {total} at {}, not {expected:?}", format_hosts(&hosts)));
                }
            }
        }
    }

    fn expected(&self, key: &Key) -> Expected {
        let mut expected = Expected::default();
        let mut has_sure_import = false;
        // For each import, the time of its answer, if it had one.
        let mut answers = Vec::new();
        let mut sure_increments = Vec::new();
        for &id in self.ledger.of_key(key) {
            let Some((op, entry)) = self.ledger.op(id) else { continue };
            let is_sure = entry.status == RequestStatus::Written && !self.ledger.is_lost(id);
            match op {
                _ if entry.status == RequestStatus::Refused => {}
                Op::Base { base, .. } => {
                    expected.bases.push(base.count());
                    has_sure_import |= is_sure;
                    answers.push(self.answered_at.get(&id.0));
                }
                _ => {
                    expected.increments_max += 1;
                    sure_increments.extend(is_sure.then_some(entry.at));
                }
            }
        }

        if !has_sure_import {
            expected.bases.push(0);
        }
        let follows_all =
            |at: &&Moment| answers.iter().all(|answer| answer.is_some_and(|answer| answer < *at));
        expected.increments_min = sure_increments.iter().filter(follows_all).count() as i128;
        expected
    }
}

impl Expected {
    fn allows(&self, total: i128) -> bool {
        let increments = total % UNIT;
        self.bases.contains(&(total - increments))
            && (self.increments_min..=self.increments_max).contains(&increments)
    }
}

#[cfg(test)]
mod tests {
    use super::super::history::*;
    use super::*;
    use chinwag_crdt::CounterBase;

    /// Two imports of 2,000, with one increment before their answers and one after them.
    fn is_allowed(total: i128) -> bool {
        let import = || Op::Base { key: key("stock/0"), base: CounterBase::new(2_000, false).unwrap() };
        let history = vec![
            (0, host_started(0)),
            (1, write_requested(1, 0, [import()])),
            (1, write_requested(2, 1, [import()])),
            (1, write_requested(3, 1, [increment("stock/0", 1)])),
            (2, write_acknowledged(1)),
            (2, write_acknowledged(2)),
            (2, write_acknowledged(3)),
            (3, write_requested(4, 0, [increment("stock/0", 1)])),
            (4, write_acknowledged(4)),
            (5, key_read(0, "stock/0", Some(KeyContent::counter(total)))),
            (6, Fact::Ended),
        ];
        run_checker(&mut Imports::default(), history).is_empty()
    }

    #[test]
    fn concurrent_imports_count_once_and_a_later_increment_adds() {
        assert_eq!([2_001, 2_002].map(is_allowed), [true; 2]);
        assert_eq!([4_002, 2_000, 2_003, 2].map(is_allowed), [false; 4]);
    }
}
