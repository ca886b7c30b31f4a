//! Members store a log entry (a replicated write) only if its author has written it.
//!
//! A hostile member can sign entries with its own key only. So no entry in the name of a correct member
//! differs from what that member has written.

use super::Checker;
use crate::observation::{Fact, Observation};

/// Checks that every entry stored by a correct member is authentic, in runs with hostile members.
#[derive(Debug, Default)]
pub struct Authorship {
    stored: u64,
}

impl Checker for Authorship {
    fn name(&self) -> &'static str {
        "authorship"
    }

    fn observe(&mut self, observation: &Observation, violations: &mut Vec<String>) {
        if let Fact::EntryStored { host, is_authentic } = &observation.fact {
            self.stored += 1;
            if !is_authentic {
                violations.push(format!("{host} has stored an entry that its author has not written"));
            }
        }
    }

    fn coverage(&self) -> Vec<(&'static str, u64)> {
        vec![("entries stored beside hostile members", self.stored)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checkers::history::*;
    use crate::observation::Host;

    #[test]
    fn a_forged_entry_is_a_violation() {
        let stored = |is_authentic| Fact::EntryStored { host: Host(0), is_authentic };
        assert!(run_checker_untimed(&mut Authorship::default(), [stored(true)]).is_empty());
        assert_eq!(run_checker_untimed(&mut Authorship::default(), [stored(true), stored(false)]).len(), 1);
    }
}
