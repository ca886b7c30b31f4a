//! Rules with one error each. The checker must find a counterexample for every mutant.

use super::rules::Rules;
use chinwag_base::{Generation, Incarnation};
use chinwag_membership::rumour::{self, ClaimDecision, RecordDecision, SelfDecision};
use chinwag_membership::{State, Version};

/// At equal incarnation, alive overrides suspect.
#[derive(Debug, Clone, Copy)]
pub struct AliveOverridesSuspect;

impl Rules for AliveOverridesSuspect {
    fn on_record(&self, known: Option<Version>, received: Version) -> RecordDecision {
        match known {
            Some(version) if version.state == State::Suspect && version.is_same_incarnation(&received) => {
                RecordDecision::Accept
            }
            _ => rumour::on_record(known, received),
        }
    }
}

/// Records are accepted without a valid signature.
#[derive(Debug, Clone, Copy)]
pub struct SignaturesUnchecked;

impl Rules for SignaturesUnchecked {
    fn accepts(&self, _: bool) -> bool {
        true
    }
}

/// An observer that suspects the subject refutes the suspicion itself, in the subject's name.
#[derive(Debug, Clone, Copy)]
pub struct AnyoneRefutes;

impl Rules for AnyoneRefutes {
    fn may_clear_suspect(&self) -> bool {
        true
    }
}

/// A suspect refutes with the accused incarnation itself.
#[derive(Debug, Clone, Copy)]
pub struct SameIncarnationRefutes;

impl Rules for SameIncarnationRefutes {
    fn refutation(&self, own: Version, accused: Incarnation) -> Option<Incarnation> {
        rumour::refutation(own, accused).map(|_| own.incarnation)
    }
}

/// A claim is accepted for an incarnation above the known one.
#[derive(Debug, Clone, Copy)]
pub struct AcceptsFutureClaims;

impl Rules for AcceptsFutureClaims {
    fn on_claim(&self, known: Option<Version>, received: Version) -> ClaimDecision {
        match (known, rumour::on_claim(known, received)) {
            (Some(_), ClaimDecision::RequestRecord) => ClaimDecision::Accept,
            (_, decided) => decided,
        }
    }
}

/// A claim is accepted for an incarnation below the known one.
#[derive(Debug, Clone, Copy)]
pub struct AcceptsOldClaims;

impl Rules for AcceptsOldClaims {
    fn on_claim(&self, known: Option<Version>, received: Version) -> ClaimDecision {
        match known {
            Some(version) if received.incarnation < version.incarnation => ClaimDecision::Accept,
            _ => rumour::on_claim(known, received),
        }
    }
}

/// A suspect can't become down at the same incarnation.
#[derive(Debug, Clone, Copy)]
pub struct FirstAccusationStays;

impl Rules for FirstAccusationStays {
    fn on_claim(&self, known: Option<Version>, received: Version) -> ClaimDecision {
        match known {
            Some(version) if version.state == State::Suspect && version.is_same_incarnation(&received) => {
                ClaimDecision::Ignore
            }
            _ => rumour::on_claim(known, received),
        }
    }
}

/// A suspicion overrides a clean stop of the same incarnation.
#[derive(Debug, Clone, Copy)]
pub struct SuspectOverridesStopped;

impl Rules for SuspectOverridesStopped {
    fn on_claim(&self, known: Option<Version>, received: Version) -> ClaimDecision {
        match known {
            Some(version) if version.state == State::Stopped && version.is_same_incarnation(&received) => {
                ClaimDecision::Accept
            }
            _ => rumour::on_claim(known, received),
        }
    }
}

/// An accusation of an incarnation that never existed is refuted with the incarnation after the accused one.
#[derive(Debug, Clone, Copy)]
pub struct RefutesFutureIncarnations;

impl Rules for RefutesFutureIncarnations {
    fn on_self(&self, own: Version, received: Version) -> SelfDecision {
        match rumour::on_self(own, received) {
            SelfDecision::UnknownIncarnation => SelfDecision::Refute,
            decided => decided,
        }
    }

    fn refutation(&self, own: Version, accused: Incarnation) -> Option<Incarnation> {
        rumour::refutation(own, accused).map(|next| next.max(accused.next()))
    }
}

#[derive(Debug, Clone, Copy)]
pub struct ReusesGenerationAfterRestart;

impl Rules for ReusesGenerationAfterRestart {
    fn next_generation(&self, last: Generation) -> Generation {
        last
    }
}
