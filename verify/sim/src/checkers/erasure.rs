//! A value vanishes from a member only if an entry removes it,
//! or if the member has first saved a copy of the value.
//!
//! The cells (per-key CRDT states) of a state transfer have no signatures, so a hostile member can leave
//! values out. They must be saved (in the daemon's `replaced` files) by the commit that takes them away, or
//! by an earlier one: a cell that arrives in several slices is saved once.
//! The rule covers register values and set elements without a lease (an expiry).

use super::Checker;
use crate::observation::{Fact, Host, LostWrite, Observation};
use std::collections::BTreeSet;

/// Compares what each commit erases with what its host has saved, in runs with hostile members.
#[derive(Debug, Default)]
pub struct Erasure {
    saved: BTreeSet<(Host, LostWrite)>,
    erased: u64,
}

impl Checker for Erasure {
    fn name(&self) -> &'static str {
        "erasure"
    }

    fn observe(&mut self, observation: &Observation, violations: &mut Vec<String>) {
        let Fact::Erased { host, erased, saved } = &observation.fact else { return };
        self.erased += erased.len() as u64;
        self.saved.extend(saved.iter().map(|saved| (*host, saved.clone())));
        for lost in erased {
            if !self.saved.contains(&(*host, LostWrite { request: None, ..lost.clone() })) {
                violations
                    .push(format!("{host} has erased {:?} of {} without saving it", lost.value, lost.key));
            }
        }
    }

    fn coverage(&self) -> Vec<(&'static str, u64)> {
        vec![("values erased without an entry", self.erased)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checkers::history::*;

    #[test]
    fn dropping_a_value_without_saving_a_copy_under_its_key_is_a_violation() {
        for (key, value, violations) in [("a", "1", 0), ("a", "2", 1), ("b", "1", 1)] {
            let erased = vec![lost_write("a", "1", Some(7))];
            let saved = vec![lost_write(key, value, None)];
            let history = [Fact::Erased { host: Host(0), erased, saved }];
            assert_eq!(run_checker_untimed(&mut Erasure::default(), history).len(), violations);
        }
    }
}
