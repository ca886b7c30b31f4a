//! The members, as one daemon sees them.

use crate::status::{Problem, generation};
use chinwag_base::{Address, Digest, Generation, NodeId, Tags};
use serde::{Deserialize, Serialize};
use std::fmt;

/// `GET /v1/members`: this daemon first, then by name.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Members {
    /// All members, online or not.
    pub members: Vec<Member>,
    /// With `all=true`, the nodes that are no longer members, by name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former: Vec<FormerMember>,
    /// What makes the list doubtful: `offline` if this machine seems to be cut off, `silent` if either it is or the members
    /// that do not answer are gone.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<Problem>,
    /// The measured part of this daemon's pings to live members that fails.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub probe_loss: Option<f64>,
}

/// The query of `GET /v1/members`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MembersQuery {
    /// List the former members too.
    #[serde(default)]
    pub all: bool,
}

/// A node that is no longer a member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerMember {
    /// Its last name.
    pub name: String,
    /// The node.
    pub id: NodeId,
    /// Why it is no member.
    pub removal: Removal,
    /// Since when, by the clock of the removal's signer.
    pub at_unix_ms: u64,
}

/// Why a node is no longer a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Removal {
    /// It has left.
    Left,
    /// It was evicted, or the admin behind its grant was.
    Evicted,
    /// It was a guest, and its grant has ended.
    Expired,
}

/// As in JSON.
impl fmt::Display for Removal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// A member's state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MemberState {
    /// It answers.
    Alive,
    /// It does not answer, and may refute the suspicion.
    Suspect,
    /// It does not answer, and neither do others reach it.
    Down,
    /// Its daemon was shut down. It is still a member.
    Stopped,
}

/// As in JSON.
impl fmt::Display for MemberState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// How a member is connected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Via {
    /// Without a relay.
    Direct,
    /// Through another member.
    Relay,
}

/// One member. What this daemon does not measure itself is null.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Member {
    /// Its name. Where members share a name, the end of the id follows: `raspberrypi~q7Vf`.
    pub name: String,
    /// The node.
    pub id: NodeId,
    /// Whether it is the daemon that answers.
    #[serde(rename = "self", default)]
    pub is_self: bool,
    /// Its state.
    pub state: MemberState,
    /// Down by its silence alone, because no other member could check it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unverified: bool,
    /// For how long it has been down or stopped while this daemon ran, summed over this daemon's restarts; absent if it is online.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offline_ms: Option<u64>,
    /// What it reports to be wrong with itself, such as `disk_full`; null if nothing is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub health: Option<String>,
    /// How suspicious its silence is: -log10 of the probability that a live member is silent for so long.
    pub phi: Option<f64>,
    /// Its own version number, which it raises to refute.
    pub incarnation: u64,
    /// Its process life, in hexadecimal.
    #[serde(with = "generation")]
    pub generation: Generation,
    /// Round trip.
    pub rtt_ms: Option<f64>,
    /// How long ago it was last heard.
    pub heard_ms: Option<u64>,
    /// Operations that this daemon has and the member lacked at the last exchange.
    pub behind: Option<u64>,
    /// The digest of its replicated state at the last exchange.
    pub digest: Option<Digest>,
    /// The address that its connection uses. Without a connection, the one that most likely leads there from this machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<Address>,
    /// How it is connected; null if it isn't.
    pub via: Option<Via>,
    /// The name of the member that relays its connection.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub relay: Option<String>,
    /// All addresses that it announces, the most useful from this machine first.
    pub addresses: Vec<Address>,
    /// Its tags.
    #[serde(default, skip_serializing_if = "Tags::is_empty")]
    pub tags: Tags,
    /// The time after which a ping to it counts as lost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rto_ms: Option<f64>,
    /// The mean stall that it admits. Detection allows for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stall_ms: Option<u64>,
    /// The names of the members that suspect it.
    #[serde(default)]
    pub suspected_by: Vec<String>,
    /// The time until it counts as down, unless it answers.
    pub down_in_ms: Option<u64>,
}
