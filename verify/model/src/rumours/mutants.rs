//! Rules with one error each. The checker must find a counterexample for every one.

use super::rules::Rules;
use chinwag_base::{Generation, Incarnation};
use chinwag_membership::rumour::{self, ClaimDecision, RecordDecision, SelfDecision};
use chinwag_membership::{State, Version};

/// At equal incarnation, alive overrides suspect.
#[derive(Debug, Clone, Copy)]
pub struct AliveOverridesSuspect;

impl Rules for AliveOverridesSuspect {
    fn on_record(&self, known: Option<Version>, heard: Version) -> RecordDecision {
        match known {
            Some(version) if version.state == State::Suspect && version.is_same_incarnation(&heard) => {
                RecordDecision::Accept
            }
            _ => rumour::on_record(known, heard),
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

/// An observer that receives a suspicion clears it in the subject's name.
#[derive(Debug, Clone, Copy)]
pub struct AnyoneRefutes;

impl Rules for AnyoneRefutes {
    fn may_vouch(&self) -> bool {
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
pub struct ClaimsSkipAhead;

impl Rules for ClaimsSkipAhead {
    fn on_claim(&self, known: Option<Version>, heard: Version) -> ClaimDecision {
        match (known, rumour::on_claim(known, heard)) {
            (Some(_), ClaimDecision::RequestRecord) => ClaimDecision::Accept,
            (_, decided) => decided,
        }
    }
}

/// A claim is accepted for an incarnation below the known one.
#[derive(Debug, Clone, Copy)]
pub struct OldClaimsCount;

impl Rules for OldClaimsCount {
    fn on_claim(&self, known: Option<Version>, heard: Version) -> ClaimDecision {
        match known {
            Some(version) if heard.incarnation < version.incarnation => ClaimDecision::Accept,
            _ => rumour::on_claim(known, heard),
        }
    }
}

/// A suspect can't become down at the same incarnation.
#[derive(Debug, Clone, Copy)]
pub struct FirstAccusationStays;

impl Rules for FirstAccusationStays {
    fn on_claim(&self, known: Option<Version>, heard: Version) -> ClaimDecision {
        match known {
            Some(version) if version.state == State::Suspect && version.is_same_incarnation(&heard) => {
                ClaimDecision::Ignore
            }
            _ => rumour::on_claim(known, heard),
        }
    }
}

/// A suspicion overrides a goodbye of the same incarnation.
#[derive(Debug, Clone, Copy)]
pub struct SuspectOverridesStopped;

impl Rules for SuspectOverridesStopped {
    fn on_claim(&self, known: Option<Version>, heard: Version) -> ClaimDecision {
        match known {
            Some(version) if version.state == State::Stopped && version.is_same_incarnation(&heard) => {
                ClaimDecision::Accept
            }
            _ => rumour::on_claim(known, heard),
        }
    }
}

/// An accusation of an incarnation that never existed is refuted with the next one.
#[derive(Debug, Clone, Copy)]
pub struct LiarsAreFollowed;

impl Rules for LiarsAreFollowed {
    fn on_self(&self, own: Version, heard: Version) -> SelfDecision {
        match rumour::on_self(own, heard) {
            SelfDecision::UnknownIncarnation => SelfDecision::Refute,
            decided => decided,
        }
    }

    fn refutation(&self, own: Version, accused: Incarnation) -> Option<Incarnation> {
        rumour::refutation(own, accused).map(|next| next.max(accused.next()))
    }
}

/// A restarted process reuses its generation.
#[derive(Debug, Clone, Copy)]
pub struct GenerationIsKept;

impl Rules for GenerationIsKept {
    fn next_generation(&self, last: Generation) -> Generation {
        last
    }
}
