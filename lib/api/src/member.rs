//! The members, as one daemon sees them.

use crate::status::{Problem, generation};
pub use chinwag_base::MemberState;
use chinwag_base::{Address, Digest, Generation, NodeId, Tags};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The reply to `GET /v1/members`: this daemon first, then the other members sorted by name.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Members {
    /// All members, online or not.
    pub members: Vec<Member>,
    /// With `all=true`, the nodes that are no longer members, sorted by name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former: Vec<FormerMember>,
    /// Problems of this daemon that make the list unreliable. `offline` means that the system has no route
    /// to any member; `silent` means that no member on another machine answers, for an unknown reason.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<Problem>,
    /// The fraction of this daemon's pings to live members that fail, as phi uses it: from 0.01 to 0.5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub probe_loss: Option<f64>,
}

/// The query of `GET /v1/members`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MembersQuery {
    /// List the former members too.
    #[serde(default, deserialize_with = "crate::paths::flag")]
    pub all: bool,
}

/// A node that is no longer a member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerMember {
    /// The node's last name, with the end of its id if another node has or had that name.
    pub name: String,
    /// The node's id.
    pub id: NodeId,
    /// The reason for the node's removal.
    pub removal: RemovalReason,
    /// The time of the removal, by its signer's clock.
    pub at_unix_ms: u64,
}

/// The reason why a node is no longer a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RemovalReason {
    /// The node has left.
    Left,
    /// The node, or the admin that signed the node's grant, was evicted.
    Evicted,
}

/// Writes the variant's name as it appears in JSON.
impl fmt::Display for RemovalReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// The route of the connection to a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Via {
    /// The connection is direct, without a relay.
    Direct,
    /// Another member relays the connection.
    Relay,
}

/// One member. Values that this daemon doesn't measure are null.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Member {
    /// The member's name. If several members share it, the end of the id follows: `raspberrypi~q7Vf`.
    pub name: String,
    /// The node's id.
    pub id: NodeId,
    /// Whether this member is the answering daemon.
    #[serde(rename = "self", default)]
    pub is_self: bool,
    /// The member's state.
    pub state: MemberState,
    /// Whether the member is suspect or down by this daemon's own evidence alone,
    /// which no other member has confirmed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unverified: bool,
    /// Whether the member and this daemon have no protocol version in common.
    /// `state` is then the last one that is known.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub incompatible: bool,
    /// The release of chinwag that the member ran when it was last heard, such as `0.3.0`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub release: Option<String>,
    /// The time that the member has been down or stopped while this daemon ran, summed over restarts, or a
    /// peer's figure if this daemon has missed the beginning; absent if it is online. For the date, see
    /// `last_seen_unix_ms`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offline_ms: Option<u64>,
    /// A problem that the member reports about itself, such as `disk_full`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub health: Option<String>,
    /// The suspicion level: -log10 of the probability that a live member is silent for this long.
    pub phi: Option<f64>,
    /// The member's incarnation, which it raises to refute a suspicion.
    pub incarnation: u64,
    /// The member's generation, in hexadecimal.
    #[serde(with = "generation")]
    pub generation: Generation,
    /// The smoothed round-trip time.
    pub rtt_ms: Option<f64>,
    /// The time since the last message from the member.
    pub heard_ms: Option<u64>,
    /// The time at which any member is known to have last seen an offline member. It may have run for longer,
    /// unseen.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_seen_unix_ms: Option<u64>,
    /// The name of the member that has reported that time, unless this daemon has seen it itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seen_by: Option<String>,
    /// Writes that this daemon has and the member lacked at its last anti-entropy exchange, which for an
    /// offline member may have been with another member. For this daemon itself, the writes that a connected
    /// member has and it lacks.
    pub behind: Option<u64>,
    /// The digest of the member's replicated state at the last anti-entropy exchange.
    pub digest: Option<Digest>,
    /// The address of the connection to the member. Without a connection, the member's address that is most
    /// likely reachable from this machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<Address>,
    /// The route of the connection to the member; null if there is no connection.
    pub via: Option<Via>,
    /// The name of the member that relays the connection, if it is relayed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub relay: Option<String>,
    /// All addresses that the member announces, the most useful from this machine first.
    pub addresses: Vec<Address>,
    /// The DNS name and port that the member announces, as `home.example.org:7171`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    /// The member's tags.
    #[serde(default, skip_serializing_if = "Tags::is_empty")]
    pub tags: Tags,
    /// The timeout after which a ping to the member counts as lost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rto_ms: Option<f64>,
    /// The mean duration of the stalls (pauses of its process) that the member reports.
    /// The failure detector tolerates stalls of that length.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stall_ms: Option<u64>,
    /// The names of the members that suspect this member.
    #[serde(default)]
    pub suspected_by: Vec<String>,
    /// The time until the member is declared down, unless it answers first.
    pub down_in_ms: Option<u64>,
}

impl Member {
    /// The length of an offline member's absence, as every command shows it: the time since it was last seen,
    /// or [`Member::offline_ms`] if that is unknown. `None` if the member is online.
    pub fn absence_ms(&self, now_unix_ms: u64) -> Option<u64> {
        self.last_seen_unix_ms.map(|seen| now_unix_ms.saturating_sub(seen)).or(self.offline_ms)
    }
}
