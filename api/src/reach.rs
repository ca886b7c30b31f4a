//! Connectivity between all members.

use crate::member::MemberState;
use chinwag_base::NodeId;
use serde::{Deserialize, Serialize};

/// The reply to `GET /v1/reach`, which asks each alive or suspect member to ping its peers and report the results.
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
}

/// The answer of one member.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ReachAnswer {
    /// The member's name.
    pub name: String,
    /// The member's id.
    pub id: NodeId,
    /// The time until its answer arrived.
    pub after_ms: f64,
    /// The number of peers that answered its pings. In a large overlay a member pings only some of the others.
    pub reachable: u32,
    /// The asked members that didn't answer its pings; at most 64.
    pub unreachable: Vec<UnreachableMember>,
    /// The number of further such members, except those that it has declared down.
    pub more: u32,
}

/// A member as one daemon knows it.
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
    /// The reason.
    pub why: ReachFailure,
}

/// The reason why one member can't reach another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ReachFailure {
    /// They are connected, but nothing arrives from it.
    Silent,
    /// No connection to it could be opened.
    Unconnected,
    /// The reporting member has declared it down.
    Down,
    /// A reason that this build does not know.
    #[serde(other)]
    Unknown,
}
