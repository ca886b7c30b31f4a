//! The rules of the model: the daemon's, unless a mutant replaces one.

use chinwag_base::{Generation, Incarnation};
use chinwag_membership::Version;
use chinwag_membership::rumour::{self, ClaimDecision, RecordDecision, SelfDecision};

/// The replaceable rules. The defaults are the daemon's.
pub trait Rules: Clone + Send + Sync + 'static {
    /// Decides on a record.
    fn on_record(&self, known: Option<Version>, heard: Version) -> RecordDecision {
        rumour::on_record(known, heard)
    }

    /// Whether a record is accepted, given whether its signature is valid.
    fn accepts(&self, is_genuine: bool) -> bool {
        is_genuine
    }

    /// Decides on a claim.
    fn on_claim(&self, known: Option<Version>, heard: Version) -> ClaimDecision {
        rumour::on_claim(known, heard)
    }

    /// Decides on a belief about the member itself.
    fn on_self(&self, own: Version, heard: Version) -> SelfDecision {
        rumour::on_self(own, heard)
    }

    /// The incarnation that refutes an accusation.
    fn refutation(&self, own: Version, accused: Incarnation) -> Option<Incarnation> {
        rumour::refutation(own, accused)
    }

    /// The generation after `last`.
    fn next_generation(&self, last: Generation) -> Generation {
        Generation::new(last.get() + 1)
    }

    /// Whether an observer may clear a suspect by itself.
    fn may_vouch(&self) -> bool {
        false
    }
}

/// The daemon's rules.
#[derive(Debug, Clone, Copy)]
pub struct Sound;

impl Rules for Sound {}
