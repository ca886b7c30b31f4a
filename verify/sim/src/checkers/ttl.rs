//! A value with a ttl is deleted after that time has really passed, never before,
//! whatever the wall clocks show.
//!
//! Each key under `ttl/` is written once and deleted by no client. A run with such keys ends with a time skip
//! that is longer than every ttl; no host may store such a key after that skip.

use super::Checker;
use crate::observation::{Fact, Observation};
use chinwag_base::{Key, Moment};
use chinwag_crdt::{LeaseDuration, Op};
use std::collections::BTreeMap;
use std::time::Duration;

/// The namespace of the keys that have a ttl.
pub const NAMESPACE: &str = "ttl";

/// Checks the time at which each value expires against the true time.
#[derive(Debug, Default)]
pub struct Ttl {
    /// Total skipped time. The true time is this far ahead of the timestamps of observations.
    skipped: Duration,
    /// The real time at which each value's ttl has passed.
    ends: BTreeMap<Key, Moment>,
    expiries: u64,
}

impl Checker for Ttl {
    fn name(&self) -> &'static str {
        "ttl"
    }

    fn observe(&mut self, observation: &Observation, violations: &mut Vec<String>) {
        let now = observation.at + self.skipped;
        match &observation.fact {
            Fact::TimeSkipped { time } => self.skipped += *time,
            Fact::WriteRequested { ops, .. } => {
                for op in ops.iter().filter(|op| op.key().namespace() == NAMESPACE) {
                    if let Op::Leased { term: LeaseDuration::Ms(ms), .. } = op {
                        self.ends.insert(op.key().clone(), now + Duration::from_millis(*ms));
                    }
                }
            }
            Fact::Expired { host, key } => {
                let Some(end) = self.ends.get(key) else { return };
                self.expiries += 1;
                // Wall clocks count whole milliseconds.
                if now + Duration::from_millis(1) < *end {
                    violations
                        .push(format!("{host} deletes {key} {:?} before its ttl has passed", end.since(now)));
                }
            }
            Fact::TtlValueLeft { host, key } if self.ends.contains_key(key) => {
                violations.push(format!("{host} still stores {key}, long after its ttl has passed"));
            }
            _ => {}
        }
    }

    fn coverage(&self) -> Vec<(&'static str, u64)> {
        vec![("values with a ttl", self.ends.len() as u64), ("expiries", self.expiries)]
    }
}

#[cfg(test)]
mod tests {
    use super::super::history::*;
    use super::*;
    use crate::observation::Host;

    fn violations<const N: usize>(history: [(u64, Fact); N]) -> usize {
        let lend = Op::Leased { term: LeaseDuration::Ms(5_000), op: Box::new(set("ttl/1", "v")) };
        run_checker(&mut Ttl::default(), [(1_000, write_requested(1, 0, [lend]))].into_iter().chain(history))
            .len()
    }

    fn expiry_fact() -> Fact {
        Fact::Expired { host: Host(1), key: key("ttl/1") }
    }

    #[test]
    fn a_value_is_deleted_only_after_its_ttl() {
        assert_eq!(violations([(6_000, expiry_fact())]), 0);
        assert_eq!(violations([(5_900, expiry_fact())]), 1);
        assert_eq!(
            violations([(2_000, Fact::TimeSkipped { time: Duration::from_secs(4) }), (2_000, expiry_fact())]),
            0
        );
    }

    #[test]
    fn an_expired_value_left_at_the_end_is_a_violation() {
        assert_eq!(violations([(9_000, Fact::TtlValueLeft { host: Host(1), key: key("ttl/1") })]), 1);
    }
}
