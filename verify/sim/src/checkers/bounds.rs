//! Every queue, table or frame that a peer can grow stays within its size limit.

use super::Checker;
use crate::observation::{Fact, Host, Observation};
use std::collections::{BTreeMap, BTreeSet};

/// Compares measured sizes with their limits. An exceeded limit is reported once per host.
#[derive(Debug, Default)]
pub struct Bounds {
    /// Number of measurements per size limit.
    measured: BTreeMap<&'static str, u64>,
    reported: BTreeSet<(&'static str, Host)>,
}

impl Checker for Bounds {
    fn name(&self) -> &'static str {
        "bounds"
    }

    fn observe(&mut self, observation: &Observation, violations: &mut Vec<String>) {
        let Fact::Measured { host, bound, value, max } = &observation.fact else { return };
        *self.measured.entry(bound).or_default() += 1;
        if value > max && self.reported.insert((bound, *host)) {
            violations.push(format!("{host} exceeds {bound}: {value} instead of at most {max}"));
        }
    }

    fn coverage(&self) -> Vec<(&'static str, u64)> {
        vec![("bounds", self.measured.len() as u64), ("sizes measured", self.measured.values().sum())]
    }
}

#[cfg(test)]
mod tests {
    use super::super::history::*;
    use super::*;

    #[test]
    fn a_size_above_its_bound_is_reported_once_per_host() {
        let measured = |host, value| Fact::Measured { host: Host(host), bound: "QUEUE_MAX", value, max: 10 };
        let mut bounds = Bounds::default();
        assert!(run_checker_untimed(&mut bounds, [measured(0, 0), measured(0, 10)]).is_empty());
        assert_eq!(
            run_checker_untimed(&mut bounds, [measured(0, 11), measured(0, 12), measured(1, 11)]).len(),
            2
        );
        assert_eq!(bounds.coverage(), [("bounds", 1), ("sizes measured", 5)]);
    }
}
