//! The evidence for the state of a member.

use crate::member::{Member, MemberState};
use crate::status::Problem;
use serde::{Deserialize, Serialize};

/// The query of `GET /v1/explain/NAME`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ExplainQuery {
    /// Dial the member first if it isn't connected, and wait up to a second for the result. The daemon does
    /// that at most once in ten seconds. A client that polls should leave this off.
    #[serde(default, deserialize_with = "crate::paths::flag")]
    pub dial: bool,
}

/// The reply to `GET /v1/explain/NAME`: a member's state, and the evidence that the answering daemon has for
/// that state.
///
/// NAME is the member's name or its id, or enough of its id to match no other. Another daemon may have other
/// evidence.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Explanation {
    /// The member, as this daemon sees it now.
    pub member: Member,
    /// The phi at which a member is declared down.
    pub phi_down: f64,
    /// The phi at which a member is suspected.
    pub phi_suspect: f64,
    /// The member's phi in each second of the last minute and at each change of its state, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub phi_samples: Vec<PhiSample>,
    /// The silence after which the member would be declared down, by what this daemon has learned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub down_after_ms: Option<u64>,
    /// The recent silences of the link to the member. For the daemon itself, the times at which it has lost
    /// all peers at once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub silences: Option<Silences>,
    /// The times at which this daemon has lost all peers at once. They lengthen `down_after_ms` for all
    /// members.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub own_silences: Option<Silences>,
    /// This daemon's last dial of the member, if it has failed and the member hasn't connected since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_dial: Option<FailedDial>,
    /// Whether this daemon is dialling the member now.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dialling: bool,
    /// Problems of this daemon that make the reported state unreliable, as in
    /// [`Members::problems`](crate::Members::problems).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<Problem>,
    /// Recent evidence, oldest first.
    pub evidence: Vec<EvidenceEntry>,
}

/// A member's phi at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct PhiSample {
    /// The time since that moment.
    pub age_ms: u64,
    /// The member's state from that moment on.
    pub state: MemberState,
    /// Null if this daemon didn't measure it, because the member was offline or only other members pinged it.
    pub phi: Option<f64>,
}

/// A dial that has failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedDial {
    /// The time since the failure.
    pub age_ms: u64,
    /// The reason, as in [`EvidenceKind::NotReached`].
    pub why: String,
}

/// The silences after which a member has answered again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Silences {
    /// Their number.
    pub count: u32,
    /// The time for which a silence is remembered.
    pub within_ms: u64,
    /// Their mean length.
    pub mean_ms: u64,
}

/// One observation of the failure detector. Consecutive equal observations are merged into one entry.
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

/// The kinds of evidence. In JSON, the field `what` has the variant's name in `snake_case`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "what")]
pub enum EvidenceKind {
    /// The member didn't answer this daemon's ping in time.
    Unanswered {
        /// The ping's timeout.
        rto_ms: f64,
    },
    /// The connection to the member broke.
    Broken,
    /// No connection to the member could be opened.
    NotReached {
        /// The reason: `refused` (by its host), `rejected` (by its host, or by a captive portal or a
        /// firewall), `timed_out`, `denied`, `busy`, `reset`, `wrong_peer` (another node answered at its address) or
        /// `other`.
        why: String,
    },
    /// Other members were asked for an indirect probe.
    ProbeRequested {
        /// The names of the members that were asked to probe.
        members: Vec<String>,
    },
    /// A member reported the result of its indirect probe.
    ProbeResult {
        /// The name of the probing member.
        by: String,
        /// `alive`, `silent` or `refused`.
        found: String,
    },
    /// Another member reported this member down. This daemon verifies such a report before it accepts it.
    ReportedDown {
        /// The name of the reporting member.
        by: String,
        /// The phi at which the reporting member declared this member down.
        phi: f64,
    },
    /// The member was suspected or declared down.
    Accused {
        /// The member's new state.
        state: MemberState,
        /// The name of the member that raised the suspicion or declared the member down.
        by: String,
        /// The phi at the time of the suspicion or declaration.
        phi: f64,
    },
    /// The member was declared down after a long silence, because too few other members can probe it.
    SilenceTimeout {
        /// The duration of the silence.
        silent_ms: u64,
    },
    /// This daemon was stalled, so earlier evidence does not count.
    LocalStall,
    /// No member answered this daemon. The daemon's machine may have been offline,
    /// so earlier evidence does not count.
    Offline,
    /// The member answered a ping.
    Answered,
    /// The member refuted a suspicion, or announced that it is alive.
    Alive {
        /// The member's new incarnation.
        incarnation: u64,
    },
    /// Other members reported this member alive.
    ReportedAlive,
    /// The member's daemon was shut down. The node is still a member.
    Stopped,
}
