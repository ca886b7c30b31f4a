//! The evidence for the state of a member.

use crate::member::{Member, MemberState};
use crate::status::Problem;
use serde::{Deserialize, Serialize};

/// `GET /v1/explain/NAME`: a member, and the evidence about it as one daemon has it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Explained {
    /// The member, as this daemon sees it now.
    pub member: Member,
    /// The phi at which a member is declared down.
    pub phi_down: f64,
    /// What makes the member's state doubtful, as in [`Members::problems`](crate::Members::problems).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<Problem>,
    /// Recent evidence, oldest first.
    pub evidence: Vec<Clue>,
}

/// One piece of evidence. The same in several rounds in a row is one.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Clue {
    /// How long ago it was first seen.
    pub first_ms: u64,
    /// How long ago it was last seen.
    pub last_ms: u64,
    /// How many times it was seen.
    pub times: u32,
    /// The evidence.
    #[serde(flatten)]
    pub what: ClueKind,
}

/// The kinds of evidence.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "what")]
#[non_exhaustive]
pub enum ClueKind {
    /// A ping of this daemon was not answered in time.
    Unanswered {
        /// The time-out.
        rto_ms: f64,
    },
    /// The connection broke.
    Broken,
    /// No connection could be opened.
    NotReached {
        /// Why: `refused`, `timed_out`, `denied` or `other`.
        why: String,
    },
    /// Other members were asked to ping it.
    Asked {
        /// Their names.
        members: Vec<String>,
    },
    /// One of them has answered.
    Found {
        /// Its name.
        by: String,
        /// `life`, `silent` or `refused`.
        found: String,
    },
    /// Another member reported it down. This daemon checks such a report.
    Told {
        /// The name of that member.
        by: String,
        /// The phi of that verdict.
        phi: f64,
    },
    /// It was suspected or declared down.
    Accused {
        /// Its state from here on.
        state: MemberState,
        /// The name of the member that decided.
        by: String,
        /// Its phi.
        phi: f64,
    },
    /// It was declared down after a long silence, because too few other members can check.
    GivenUp {
        /// How long it had been silent.
        silent_ms: u64,
    },
    /// This daemon did not run for a while, so evidence from before does not count.
    Voided,
    /// No member answered this daemon, so its machine may have been offline, and evidence from before does not count.
    Offline,
    /// It answered.
    Answered,
    /// It confirmed that it is alive.
    Alive {
        /// Its incarnation since then.
        incarnation: u64,
    },
    /// Other members reported it alive.
    Vouched,
    /// Its daemon was shut down. It is still a member.
    Stopped,
    /// Evidence that this build does not know.
    #[serde(other)]
    Unknown,
}
