//! A member's version (generation, incarnation, state), and the order of versions.
//!
//! SWIM (Das, Gupta, Motivala 2002, section 4.2) orders rumours by incarnation, and at equal incarnation by
//! state. Here a restart has a new *generation*, which ranks above all incarnations of the previous one.
//! Versions are therefore totally ordered, merging takes the larger one,
//! and every order of arrival gives the same result.
//!
//! For example, "suspect at incarnation 1" overrides "alive at 1". The member refutes that with "alive at 2",
//! which also overrides a late "down at 1".

use chinwag_base::{Generation, Incarnation};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The state of a member, in override order at equal incarnation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum State {
    /// The member answers pings.
    Alive,
    /// The member doesn't answer, and an indirect prober couldn't reach it either. It has time to refute.
    Suspect,
    /// Enough members couldn't reach the member for long enough.
    Down,
    /// The member's daemon was shut down. It is still a member.
    Stopped,
}

impl State {
    /// Whether the member takes part in the protocol: it is observed, and asked for indirect probes.
    pub const fn is_online(self) -> bool {
        matches!(self, State::Alive | State::Suspect)
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            State::Alive => "alive",
            State::Suspect => "suspect",
            State::Down => "down",
            State::Stopped => "stopped",
        })
    }
}

/// A member's generation, incarnation and state. Of two versions, the larger wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Version {
    pub generation: Generation,
    /// The member's SWIM incarnation number within that generation.
    pub incarnation: Incarnation,
    /// The member's state at that incarnation.
    pub state: State,
}

impl Version {
    /// Whether both versions refer to the same generation and incarnation.
    pub fn is_same_incarnation(&self, other: &Version) -> bool {
        (self.generation, self.incarnation) == (other.generation, other.incarnation)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_ordered_by_generation_then_incarnation_then_state() {
        let v =
            |g, i, state| Version { generation: Generation::new(g), incarnation: Incarnation::new(i), state };
        assert!(v(1, 1, State::Suspect) > v(1, 1, State::Alive));
        assert!(v(1, 2, State::Alive) > v(1, 1, State::Down));
        assert!(v(2, 0, State::Alive) > v(1, 9, State::Stopped));
    }
}
