//! Connectivity between all members.

use crate::member::MemberState;
use chinwag_base::NodeId;
use serde::{Deserialize, Serialize};

/// The reply to `GET /v1/reach`, which asks each alive or suspect member to ping its peers and report the
/// results.
///
/// The daemon waits up to 4 s for the answers. It runs two queries at a time, and refuses a third with
/// `busy`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Reach {
    /// The time until the last answer, or until this daemon stopped waiting.
    pub after_ms: f64,
    /// The members that answered, the asked daemon first.
    pub answers: Vec<ReachAnswer>,
    /// The members that did not answer.
    pub missing: Vec<ReachMember>,
    /// The members that were not asked, because they are down or stopped.
    #[serde(default)]
    pub down: Vec<ReachMember>,
    /// The live members whose round trip from this daemon exceeds a second. Their silence during the test
    /// proves nothing, so it is in neither `missing` nor an answer's `unreachable`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub slow: Vec<ReachMember>,
}

/// The answer of one member.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ReachAnswer {
    /// The member's name.
    pub name: String,
    /// The member's id.
    pub id: NodeId,
    /// The time until the member's answer arrived.
    pub after_ms: f64,
    /// The number of peers that answered the member's pings. In a large overlay, a member pings only some of
    /// the other members.
    pub reachable: u32,
    /// The asked members that didn't answer this member's pings; at most 64.
    pub unreachable: Vec<UnreachableMember>,
    /// The number of further unreachable members that the list omits, not counting members that this member
    /// has declared down.
    pub more: u32,
}

/// A member's name, id and state, as the answering daemon sees them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReachMember {
    /// The member's name.
    pub name: String,
    /// The member's id.
    pub id: NodeId,
    /// The member's state, as this daemon sees it.
    pub state: MemberState,
}

/// A member that another member can't reach.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnreachableMember {
    /// The member's name.
    pub name: String,
    /// The member's id.
    pub id: NodeId,
    /// Why the member can't be reached.
    pub why: ReachFailure,
}

/// The reason why one member can't reach another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReachFailure {
    /// The two members are connected, but no message of the unreachable member arrived during the test.
    Silent,
    /// No connection to the unreachable member was opened during the test.
    Unconnected,
    /// The reporting member has declared the unreachable member down.
    Down,
}
