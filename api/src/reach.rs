//! Which members answer a call, and which cannot reach each other.

use crate::member::MemberState;
use chinwag_base::NodeId;
use serde::{Deserialize, Serialize};

/// `GET /v1/reach`: calls all members that are alive or suspect, and has each report the members that it hears.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Reach {
    /// The time until the last answer, or until this daemon stopped waiting.
    pub after_ms: f64,
    /// The members that answered, the asked daemon first.
    pub answers: Vec<ReachAnswer>,
    /// The members that did not answer.
    pub missing: Vec<ReachMember>,
    /// The members that were not called, because they are down or stopped.
    #[serde(default)]
    pub down: Vec<ReachMember>,
}

/// The answer of one member.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ReachAnswer {
    /// Its name.
    pub name: String,
    /// Its id.
    pub id: NodeId,
    /// The time until its answer arrived.
    pub after_ms: f64,
    /// How many others it heard since it was called. In a large overlay a member listens to some of the others only.
    pub hears: u32,
    /// The members that it should hear and does not, of those that were called. At most 64.
    pub unheard: Vec<Unheard>,
    /// How many more there are, without those that it has declared down.
    pub more: u32,
}

/// A member as one daemon knows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReachMember {
    /// Its name.
    pub name: String,
    /// Its id.
    pub id: NodeId,
    /// Its state, as the asked daemon sees it.
    pub state: MemberState,
}

/// A member that another one does not hear.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unheard {
    /// Its name.
    pub name: String,
    /// Its id.
    pub id: NodeId,
    /// Why.
    pub why: Hindrance,
}

/// Why one member does not hear another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Hindrance {
    /// They are connected, but nothing arrives from it.
    Silent,
    /// No connection to it could be opened.
    Unconnected,
    /// It has been declared down.
    Down,
    /// A reason that this build does not know.
    #[serde(other)]
    Unknown,
}
