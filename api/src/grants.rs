//! The rights of an overlay's members: grants, and evictions.

use chinwag_base::{NodeId, Role};
use serde::{Deserialize, Serialize};

/// The reply to `GET /v1/grants`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grants {
    /// All members that this daemon knows, the admins first and by rank, and then the evicted nodes.
    pub grants: Vec<GrantRow>,
}

/// The grant of a member, or its eviction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GrantRow {
    /// The node's name.
    pub name: String,
    /// The node's id.
    pub id: NodeId,
    /// The role; null for an evicted node.
    pub role: Option<Role>,
    /// Appointments between the overlay's root and this admin, 1 for the founder; null if it is no admin. An admin can evict all
    /// members but the admins with the same rank or a smaller one.
    pub rank: Option<usize>,
    /// The admin that signed this; `root` for the overlay's root key.
    pub by: String,
    /// The expiry of a guest's grant; null if it never expires.
    pub ends_unix_ms: Option<u64>,
    /// The time of the eviction, by the signer's clock; null for a member.
    pub evicted_unix_ms: Option<u64>,
}

/// `POST /v1/grants`: changes a member's role, the end of its membership, or both. The reply is its [`GrantRow`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GrantRequest {
    /// The member's name or id.
    pub member: String,
    /// The new role; unchanged if absent. A grant never takes rights away.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<Role>,
    /// The grant's ttl. Without this and `forever`, its expiry is unchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub for_s: Option<u64>,
    /// Remove the grant's expiry.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub forever: bool,
}

/// `POST /v1/evict`: removes a member permanently.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EvictRequest {
    /// The member's full name or its id.
    pub member: String,
    /// The overlay's root code. It evicts any member, and makes this daemon an admin if it is none afterwards.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub root: Option<String>,
    /// If the member is an admin, sign its grants and evictions again only for these nodes; for all if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub renew: Option<Vec<NodeId>>,
    /// Nodes that the member has evicted as an admin, and that are to be members again. They get a new grant if they need one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub readmit: Vec<NodeId>,
    /// Return the plan, and change nothing.
    #[serde(default)]
    pub dry_run: bool,
}

/// A grant or an eviction that an evicted admin had signed, and this daemon signs again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Renewed {
    /// The name of the granted or evicted node.
    pub name: String,
    /// The node's id.
    pub id: NodeId,
    /// Whether it is an eviction. Otherwise it is a grant as member or reader.
    pub evicted: bool,
}

/// The reply to `POST /v1/evict`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Evicted {
    /// The node's name.
    pub name: String,
    /// The node's id.
    pub id: NodeId,
    /// The grants and evictions by the evicted admin, and by admins that it appointed, which this daemon has signed
    /// again.
    pub renewed: Vec<Renewed>,
    /// Connected members that know of the eviction.
    pub informed: usize,
    /// Connected members.
    pub connected: usize,
    /// The time until those members knew.
    pub after_ms: u64,
}
