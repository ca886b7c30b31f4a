//! No member denies a key that it has lost, and a member that has lost state becomes complete again.

use super::Checker;
use crate::observation::{Fact, Observation};

/// Checks the answers of damaged hosts for the keys that all other hosts have.
#[derive(Debug, Default)]
pub struct Denial {
    reads: u64,
}

impl Checker for Denial {
    fn name(&self) -> &'static str {
        "denial"
    }

    fn observe(&mut self, observation: &Observation, violations: &mut Vec<String>) {
        match &observation.fact {
            Fact::LostKeyRead { host, key, is_denied } => {
                self.reads += 1;
                violations
                    .extend(is_denied.then(|| format!("{host} has lost {key}, and says that there is none")));
            }
            Fact::LeftIncomplete { host } => {
                violations.push(format!("{host} stays incomplete beside a complete writer"));
            }
            _ => {}
        }
    }

    fn coverage(&self) -> Vec<(&'static str, u64)> {
        vec![("reads of lost keys", self.reads)]
    }
}

#[cfg(test)]
mod tests {
    use super::super::history::*;
    use super::*;
    use crate::observation::Host;

    #[test]
    fn a_denied_key_and_a_lasting_loss_are_violations() {
        let violations = |fact| run_checker_untimed(&mut Denial::default(), [fact]).len();
        let read = |is_denied| Fact::LostKeyRead { host: Host(0), key: key("reg/1"), is_denied };
        assert_eq!([violations(read(false)), violations(read(true))], [0, 1]);
        assert_eq!(violations(Fact::LeftIncomplete { host: Host(0) }), 1);
    }
}
