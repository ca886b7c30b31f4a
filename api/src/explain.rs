//! The evidence for the state of a member.

use crate::member::{Member, MemberState};
use crate::status::Problem;
use serde::{Deserialize, Serialize};

/// `GET /v1/explain/NAME`: a member, and the evidence about it as one daemon has it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Explanation {
    /// The member, as this daemon sees it now.
    pub member: Member,
    /// The phi at which a member is declared down.
    pub phi_down: f64,
    /// Local problems that make the state unreliable, as in [`Members::problems`](crate::Members::problems).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<Problem>,
    /// Recent evidence, oldest first.
    pub evidence: Vec<EvidenceEntry>,
}

/// One observation of the failure detector. Consecutive equal ones are merged.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct EvidenceEntry {
    /// The age of the first occurrence.
    pub first_ms: u64,
    /// The age of the last occurrence.
    pub last_ms: u64,
    /// The number of occurrences.
    pub times: u32,
    /// The evidence.
    #[serde(flatten)]
    pub what: EvidenceKind,
}

/// The kinds of evidence.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "what")]
#[non_exhaustive]
pub enum EvidenceKind {
    /// A ping of this daemon was not answered in time.
    Unanswered {
        /// The ping's timeout.
        rto_ms: f64,
    },
    /// The connection broke.
    Broken,
    /// No connection could be opened.
    NotReached {
        /// The reason: `refused`, `timed_out`, `denied` or `other`.
        why: String,
    },
    /// Other members were asked for an indirect probe.
    ProbeRequested {
        /// The names of those members.
        members: Vec<String>,
    },
    /// A member reported the result of its indirect probe.
    ProbeResult {
        /// The name of the probing member.
        by: String,
        /// `alive`, `silent` or `refused`.
        found: String,
    },
    /// Another member reported it down. This daemon checks such a report.
    ReportedDown {
        /// The name of that member.
        by: String,
        /// The phi at which that member declared it down.
        phi: f64,
    },
    /// The member was suspected or declared down.
    Accused {
        /// The member's new state.
        state: MemberState,
        /// The name of the member that decided.
        by: String,
        /// The phi at that decision.
        phi: f64,
    },
    /// The member was declared down after a long silence, because too few other members can probe it.
    SilenceTimeout {
        /// The duration of the silence.
        silent_ms: u64,
    },
    /// This daemon was stalled, so earlier evidence does not count.
    LocalStall,
    /// No member answered this daemon, so its machine may have been offline, and evidence from before does not count.
    Offline,
    /// The member answered a ping.
    Answered,
    /// The member refuted a suspicion, or announced that it is alive.
    Alive {
        /// The member's new incarnation.
        incarnation: u64,
    },
    /// Other members reported it alive.
    ReportedAlive,
    /// The member's daemon was shut down. It is still a member.
    Stopped,
    /// Evidence that this build does not know.
    #[serde(other)]
    Unknown,
}
