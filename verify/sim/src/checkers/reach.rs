//! After the faults end, every member answers a `reach` request and can reach every peer that it should.

use super::Checker;
use crate::observation::{Fact, Observation};

/// Checks the results of `reach` requests, in which every member pings its peers.
#[derive(Debug, Default)]
pub struct Reach {
    calls: u64,
    answers: u64,
}

impl Checker for Reach {
    fn name(&self) -> &'static str {
        "reach"
    }

    fn observe(&mut self, observation: &Observation, violations: &mut Vec<String>) {
        let Fact::ReachChecked { host, running, answered, unheard } = observation.fact else { return };
        self.calls += 1;
        self.answers += answered as u64;
        if answered != running {
            violations.push(format!("{answered} of {running} hosts answered a reach call of {host}"));
        }
        if unheard > 0 {
            violations.push(format!(
                "in a reach call of {host}, {unheard} pairs of running hosts did not hear each other"
            ));
        }
    }

    fn coverage(&self) -> Vec<(&'static str, u64)> {
        vec![("reach calls", self.calls), ("answers to reach calls", self.answers)]
    }
}

#[cfg(test)]
mod tests {
    use super::super::history::*;
    use super::*;
    use crate::observation::Host;

    #[test]
    fn a_missing_answer_or_unreachable_pair_is_a_violation() {
        let called =
            |running, answered, unheard| Fact::ReachChecked { host: Host(0), running, answered, unheard };
        let violations = |fact| run_checker_untimed(&mut Reach::default(), [fact]).len();
        assert_eq!(violations(called(3, 3, 0)), 0);
        assert_eq!(violations(called(3, 2, 0)), 1);
        assert_eq!(violations(called(3, 4, 0)), 1, "one host doesn't answer");
        assert_eq!(violations(called(3, 3, 1)), 1);
        assert_eq!(violations(called(3, 2, 2)), 2);
    }
}
