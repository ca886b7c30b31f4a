//! The rules for accepting and refuting rumours, as pure functions without timers or signatures.
//!
//! SWIM (Das, Gupta, Motivala 2002, section 4.2) has three kinds of rumour about a member: alive, suspect and dead.
//! Each names an incarnation, and only the member itself creates a new one. Here a member announces itself by a signed
//! *record*; suspicion and death are *claims* of other members. This gives two rules where SWIM has one order:
//!
//! - a record is accepted if it is newer than the known one, even if it skips incarnations;
//! - a claim is accepted only for the incarnation whose record is known. For any other one, the receiver requests the
//!   record first. So no claim can refer to a member or an incarnation that never existed.
//!
//! A member that has left the view is [`Known::Away`]; old rumours about it are ignored (*ghosts do not return*).
//!
//! [`Membership`](crate::Membership) calls these functions and then acts on the result (timers, dials, events); the
//! model checker runs the same functions through every order of arrival.

use crate::version::{State, Version};
use chinwag_base::Incarnation;
use chinwag_base::limits::INCARNATION_STEP_MAX;

/// One member's knowledge of another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Known {
    /// Unknown.
    Never,
    /// In the view, with its record.
    Here(Version),
    /// Removed from the view after being down, left or unheard for the retention time; with the last belief.
    Away(Version),
}

/// The decision on a received record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum OnRecord {
    /// Ignore it: not newer.
    Old,
    /// Ignore it: the subject was gone at that incarnation or a later one. Only the subject itself is sent the verdict.
    Ghost,
    /// Refuse it: the incarnation is too far above the known one.
    Jump,
    /// Accept it if the signature is valid: the member is in the view with this belief.
    Believe,
    /// Accept the goodbye of a member that is away, if the signature is valid: it is no longer dialled.
    Part,
}

/// The decision on a received claim.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum OnClaim {
    /// Ignore it.
    Ignore,
    /// Request the record that it refers to.
    Want,
    /// Accept it, unless our own evidence contradicts it.
    Believe,
}

/// The decision on a peer's belief about this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum OnSelf {
    /// Ignore it: no accusation, outdated, or we have left.
    Ignore,
    /// Request the record: it is of a later process life, so another process uses our key.
    Later,
    /// Refuse it: we never had that incarnation. Following it would let one liar raise our incarnation in steps that
    /// peers refuse.
    NeverHad,
    /// Refute it.
    Refute,
}

impl Known {
    /// The known belief, if any.
    pub fn version(self) -> Option<Version> {
        match self {
            Known::Never => None,
            Known::Here(version) | Known::Away(version) => Some(version),
        }
    }

    /// Whether a belief is too old to bring back a member that is away. A member that was down at incarnation 3 doesn't
    /// return as alive at 3. One that was merely unheard does, but not with an earlier record.
    fn is_ghost(self, heard: Version) -> bool {
        let Known::Away(known) = self else { return false };
        let (known_at, heard_at) = (known.life(), heard.life());
        heard_at < known_at || heard_at == known_at && !known.state.is_present()
    }

    /// Whether a goodbye is news about a member that is away.
    fn awaits_goodbye(self, heard: Version) -> bool {
        heard.state == State::Stopped
            && matches!(self, Known::Away(known) if known.state != State::Stopped && known < heard)
    }
}

/// Decides on a record. The caller checks its signature and other bounds before accepting it.
pub fn on_record(known: Known, heard: Version) -> OnRecord {
    match known {
        Known::Here(version) if version >= heard => OnRecord::Old,
        Known::Here(version) if is_jump(version, heard) => OnRecord::Jump,
        Known::Here(_) => OnRecord::Believe,
        // A goodbye of a member outside the view matters only if the member is still dialled.
        Known::Away(_) if known.awaits_goodbye(heard) => OnRecord::Part,
        Known::Never | Known::Away(_) if heard.state == State::Stopped => OnRecord::Old,
        Known::Away(_) if known.is_ghost(heard) => OnRecord::Ghost,
        Known::Never | Known::Away(_) => OnRecord::Believe,
    }
}

fn is_jump(known: Version, heard: Version) -> bool {
    known.generation == heard.generation
        && heard.incarnation.get() > known.incarnation.get().saturating_add(INCARNATION_STEP_MAX)
}

/// Decides on a claim.
pub fn on_claim(known: Known, heard: Version) -> OnClaim {
    match known {
        Known::Here(version) if version.is_same_incarnation(&heard) => {
            if version >= heard {
                OnClaim::Ignore
            } else {
                OnClaim::Believe
            }
        }
        _ if is_wanted(known, heard) => OnClaim::Want,
        _ => OnClaim::Ignore,
    }
}

/// Whether to request the proof of a belief that arrived without one.
pub fn is_wanted(known: Known, heard: Version) -> bool {
    match known {
        Known::Here(version) => heard > version,
        Known::Never => heard.state.is_present(),
        Known::Away(_) => heard.state.is_present() && !known.is_ghost(heard) || known.awaits_goodbye(heard),
    }
}

/// Decides on a peer's belief about this node; `own` is the version of our newest record.
pub fn on_self(own: Version, heard: Version) -> OnSelf {
    let is_accused = matches!(heard.state, State::Suspect | State::Down);
    if heard.generation != own.generation {
        return if heard.generation > own.generation { OnSelf::Later } else { OnSelf::Ignore };
    }
    if !is_accused || own.state == State::Stopped {
        return OnSelf::Ignore;
    }
    // Only we raise our incarnation, so no peer can have seen a higher one of this process life.
    match heard.incarnation.cmp(&own.incarnation) {
        std::cmp::Ordering::Less => OnSelf::Ignore,
        std::cmp::Ordering::Equal => OnSelf::Refute,
        std::cmp::Ordering::Greater => OnSelf::NeverHad,
    }
}

/// The incarnation that refutes an accusation of `accused`; `None` if it has been refuted or we have left.
pub fn refutation(own: Version, accused: Incarnation) -> Option<Incarnation> {
    (own.state != State::Stopped && accused >= own.incarnation).then(|| own.incarnation.next())
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_base::Generation;

    fn v(incarnation: u64, state: State) -> Version {
        Version { generation: Generation::new(1), incarnation: Incarnation::new(incarnation), state }
    }

    #[test]
    fn an_unheard_member_returns_but_not_with_an_older_record() {
        use State::{Alive, Down, Stopped};
        let unheard = Known::Away(v(3, Alive));
        assert_eq!(on_record(unheard, v(3, Alive)), OnRecord::Believe);
        assert_eq!(on_record(unheard, v(2, Alive)), OnRecord::Ghost);
        assert!(!is_wanted(unheard, v(2, Alive)) && is_wanted(unheard, v(3, Alive)));
        assert_eq!(on_record(Known::Away(v(3, Down)), v(3, Alive)), OnRecord::Ghost);
        assert_eq!(on_record(Known::Away(v(3, Down)), v(4, Alive)), OnRecord::Believe);
        assert_eq!(on_record(Known::Away(v(3, Down)), v(4, Stopped)), OnRecord::Part);
        assert_eq!(on_record(Known::Away(v(4, Stopped)), v(5, Stopped)), OnRecord::Old);
    }

    #[test]
    fn a_record_may_skip_incarnations_but_not_very_many() {
        let (here, step) = (Known::Here(v(1, State::Suspect)), INCARNATION_STEP_MAX);
        assert_eq!(on_record(here, v(1 + step, State::Alive)), OnRecord::Believe);
        assert_eq!(on_record(here, v(2 + step, State::Alive)), OnRecord::Jump);
    }

    #[test]
    fn a_claim_is_about_the_known_incarnation_or_asks_for_the_record() {
        let here = Known::Here(v(2, State::Suspect));
        assert_eq!(on_claim(here, v(2, State::Down)), OnClaim::Believe);
        assert_eq!(on_claim(here, v(2, State::Suspect)), OnClaim::Ignore);
        assert_eq!(on_claim(here, v(1, State::Down)), OnClaim::Ignore);
        assert_eq!(on_claim(here, v(3, State::Down)), OnClaim::Want);
        assert_eq!(on_claim(Known::Never, v(1, State::Suspect)), OnClaim::Want);
        assert_eq!(on_claim(Known::Never, v(1, State::Down)), OnClaim::Ignore);
    }

    #[test]
    fn accusations_of_our_current_incarnation_are_refuted() {
        let own = v(2, State::Alive);
        assert_eq!(on_self(own, v(2, State::Down)), OnSelf::Refute);
        assert_eq!(on_self(own, v(1, State::Down)), OnSelf::Ignore);
        assert_eq!(on_self(own, v(3, State::Down)), OnSelf::NeverHad);
        assert_eq!(on_self(v(2, State::Stopped), v(2, State::Down)), OnSelf::Ignore);
        assert_eq!(refutation(own, Incarnation::new(2)), Some(Incarnation::new(3)));
        assert_eq!(refutation(own, Incarnation::new(1)), None, "a change of ours has refuted it meanwhile");
        let later = Version { generation: Generation::new(2), ..own };
        assert_eq!(on_self(own, later), OnSelf::Later);
        assert_eq!(on_self(later, own), OnSelf::Ignore);
    }
}
