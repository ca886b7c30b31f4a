//! The rules of the model: the daemon's, unless a mutant replaces one.

use chinwag_base::{Generation, Incarnation};
use chinwag_membership::Version;
use chinwag_membership::rumour::{self, ClaimDecision, RecordDecision, SelfDecision};

/// The replaceable rules. The defaults are the daemon's.
pub trait Rules: Clone + Send + Sync + 'static {
    /// Decides whether an observer accepts a received record.
    fn on_record(&self, known: Option<Version>, received: Version) -> RecordDecision {
        rumour::on_record(known, received)
    }

    /// Whether a record is accepted, given whether its signature is valid.
    fn accepts(&self, has_valid_signature: bool) -> bool {
        has_valid_signature
    }

    /// Decides whether an observer accepts a received claim.
    fn on_claim(&self, known: Option<Version>, received: Version) -> ClaimDecision {
        rumour::on_claim(known, received)
    }

    /// Decides how the subject reacts to a received version of itself.
    fn on_self(&self, own: Version, received: Version) -> SelfDecision {
        rumour::on_self(own, received)
    }

    /// The incarnation that refutes an accusation.
    fn refutation(&self, own: Version, accused: Incarnation) -> Option<Incarnation> {
        rumour::refutation(own, accused)
    }

    fn next_generation(&self, last: Generation) -> Generation {
        Generation::new(last.get() + 1)
    }

    /// Whether an observer may mark a suspect as alive without a record from the suspect.
    fn may_clear_suspect(&self) -> bool {
        false
    }
}

/// The daemon's rules.
#[derive(Debug, Clone, Copy)]
pub struct Correct;

impl Rules for Correct {}
