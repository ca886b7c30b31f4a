//! The rules for accepting and refuting rumours, as pure functions without timers or signatures.
//!
//! SWIM (Das, Gupta, Motivala 2002, section 4.2) has three kinds of rumour about a member: alive, suspect and
//! dead. Each names an incarnation, and only the member itself creates a new one. Here a member announces
//! itself by a signed *record*; suspicion and death are *claims* of other members.
//! This gives two rules where SWIM has one order:
//!
//! - a record is accepted if it is newer than the known one, even if it skips incarnations;
//! - a claim is accepted only for the incarnation whose record is known. For any other one, the receiver
//!   requests the record first. So no claim can refer to a member or an incarnation that never existed.
//!
//! For example, this node knows bob as alive at incarnation 2. It accepts the claim "down at 2", ignores
//! "down at 1", and answers "down at 3" by requesting his record.
//!
//! A member stays in the view in every state, so an old rumour never brings it back to life.
//! In the functions below, `known` is the member's current version in the view, or `None` if it is unknown.
//!
//! `merge`, `claims` and `local` call these functions and then act on the result (timers, dials, events); the
//! model checker runs the same functions through every order of arrival.

use crate::view::version::{State, Version};
use chinwag_base::Incarnation;
use chinwag_base::limits::INCARNATION_STEP_MAX;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum RecordDecision {
    /// Ignore the record, because it isn't newer than the known version.
    Stale,
    /// Refuse the record: the incarnation is too far above the known one.
    TooFarAhead,
    /// Accept the record if the signature is valid: the member is in the view with this version.
    Accept,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ClaimDecision {
    Ignore,
    RequestRecord,
    /// Accept the claim, unless our own evidence contradicts it.
    Accept,
}

/// The decision on the version that a peer holds for this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum SelfDecision {
    /// Ignore the version: it is no accusation or is outdated, or this node has stopped.
    Ignore,
    /// Request the record: the version names a newer generation, so another process uses our key.
    NewerGeneration,
    /// Refuse the version, because this node never had that incarnation. Refuting it would let one liar raise
    /// our incarnation in steps that peers refuse.
    UnknownIncarnation,
    Refute,
}

/// Decides whether to accept a received record.
/// The caller checks its signature and other bounds before accepting it.
pub fn on_record(known: Option<Version>, received: Version) -> RecordDecision {
    match known {
        Some(version) if version >= received => RecordDecision::Stale,
        Some(version) if is_jump(version, received) => RecordDecision::TooFarAhead,
        _ => RecordDecision::Accept,
    }
}

/// Whether the incarnation of `received` is too far above the `known` one.
fn is_jump(known: Version, received: Version) -> bool {
    known.generation == received.generation
        && received.incarnation.get() > known.incarnation.get().saturating_add(INCARNATION_STEP_MAX)
}

/// Decides whether to accept a received claim, ignore it, or first request the record that it refers to.
pub fn on_claim(known: Option<Version>, received: Version) -> ClaimDecision {
    match known {
        Some(version) if version.is_same_incarnation(&received) => {
            if version >= received {
                ClaimDecision::Ignore
            } else {
                ClaimDecision::Accept
            }
        }
        _ if is_wanted(known, received) => ClaimDecision::RequestRecord,
        _ => ClaimDecision::Ignore,
    }
}

/// Whether to request the record for a version that arrived without one:
/// true if the version is newer than `known`.
pub fn is_wanted(known: Option<Version>, received: Version) -> bool {
    known.is_none_or(|version| received > version)
}

/// Decides how to react to the version that a peer holds for this node;
/// `own` is the version of our newest record.
pub fn on_self(own: Version, received: Version) -> SelfDecision {
    let is_accused = matches!(received.state, State::Suspect | State::Down);
    if received.generation > own.generation {
        return SelfDecision::NewerGeneration;
    }
    if received.generation < own.generation || !is_accused || own.state == State::Stopped {
        return SelfDecision::Ignore;
    }
    // Only we raise our incarnation, so no peer can have seen a higher one of this generation.
    match received.incarnation.cmp(&own.incarnation) {
        std::cmp::Ordering::Less => SelfDecision::Ignore,
        std::cmp::Ordering::Equal => SelfDecision::Refute,
        std::cmp::Ordering::Greater => SelfDecision::UnknownIncarnation,
    }
}

/// The incarnation that refutes an accusation of `accused`; `None` if it has been refuted or we have stopped.
pub fn refutation(own: Version, accused: Incarnation) -> Option<Incarnation> {
    if own.state == State::Stopped || accused < own.incarnation {
        return None;
    }
    Some(own.incarnation.next())
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_base::Generation;

    fn version(incarnation: u64, state: State) -> Version {
        Version { generation: Generation::new(1), incarnation: Incarnation::new(incarnation), state }
    }

    #[test]
    fn the_record_of_an_unknown_member_is_accepted_whether_alive_or_stopped() {
        for state in [State::Alive, State::Stopped] {
            assert_eq!(on_record(None, version(3, state)), RecordDecision::Accept);
            assert!(is_wanted(None, version(3, state)));
        }
    }

    #[test]
    fn a_record_may_skip_a_bounded_number_of_incarnations() {
        let known = Some(version(1, State::Suspect));
        let step = INCARNATION_STEP_MAX;
        assert_eq!(on_record(known, version(1 + step, State::Alive)), RecordDecision::Accept);
        assert_eq!(on_record(known, version(2 + step, State::Alive)), RecordDecision::TooFarAhead);
    }

    #[test]
    fn a_claim_about_an_unknown_incarnation_requests_the_record() {
        let known = Some(version(2, State::Suspect));
        assert_eq!(on_claim(known, version(2, State::Down)), ClaimDecision::Accept);
        assert_eq!(on_claim(known, version(2, State::Suspect)), ClaimDecision::Ignore);
        assert_eq!(on_claim(known, version(1, State::Down)), ClaimDecision::Ignore);
        assert_eq!(on_claim(known, version(3, State::Down)), ClaimDecision::RequestRecord);
        assert_eq!(on_claim(None, version(1, State::Suspect)), ClaimDecision::RequestRecord);
        assert_eq!(on_claim(None, version(1, State::Down)), ClaimDecision::RequestRecord);
    }

    #[test]
    fn accusations_of_our_current_incarnation_are_refuted() {
        let own = version(2, State::Alive);
        assert_eq!(on_self(own, version(2, State::Down)), SelfDecision::Refute);
        assert_eq!(on_self(own, version(1, State::Down)), SelfDecision::Ignore);
        assert_eq!(on_self(own, version(3, State::Down)), SelfDecision::UnknownIncarnation);
        assert_eq!(on_self(version(2, State::Stopped), version(2, State::Down)), SelfDecision::Ignore);
        assert_eq!(refutation(own, Incarnation::new(2)), Some(Incarnation::new(3)));
        assert_eq!(refutation(own, Incarnation::new(1)), None, "a change of ours has refuted it meanwhile");
        let later = Version { generation: Generation::new(2), ..own };
        assert_eq!(on_self(own, later), SelfDecision::NewerGeneration);
        assert_eq!(on_self(later, own), SelfDecision::Ignore);
    }
}
