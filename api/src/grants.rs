//! The rights of an overlay's members: grants, and evictions.

use chinwag_base::{NodeId, Role};
use serde::{Deserialize, Serialize};

/// `GET /v1/grants`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grants {
    /// All members that this daemon knows, the admins first and by rank, and then the evicted nodes.
    pub grants: Vec<GrantRow>,
}

/// The grant of a member, or its eviction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GrantRow {
    /// Its name.
    pub name: String,
    /// Its id.
    pub id: NodeId,
    /// Its role; null if it is evicted.
    pub role: Option<Role>,
    /// Appointments between the overlay's root and this admin, 1 for the founder; null if it is no admin. An admin can evict all
    /// members but the admins with the same rank or a smaller one.
    pub rank: Option<usize>,
    /// The admin that signed this; `root` for the overlay's root key.
    pub by: String,
    /// When a guest's grant ends; null if it doesn't.
    pub ends_unix_ms: Option<u64>,
    /// When it was evicted, by the clock of that admin; null if it is a member.
    pub evicted_unix_ms: Option<u64>,
}

/// `POST /v1/grants`: changes a member's role, the end of its membership, or both. The reply is its [`GrantRow`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GrantRequest {
    /// Its name or its id.
    pub member: String,
    /// Its new role; it keeps its role if this is left out. A grant never takes rights away.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<Role>,
    /// For how long it is a member from now on. Without this and `forever`, its membership ends when it did before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub for_s: Option<u64>,
    /// Whether its membership no longer ends.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub forever: bool,
}

/// `POST /v1/evict`: puts a member out for good.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EvictRequest {
    /// Its whole name or its id.
    pub member: String,
    /// The overlay's root code. It evicts any member, and makes this daemon an admin if it is none afterwards.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub root: Option<String>,
    /// Of what the member has signed as an admin, renew only what is about these nodes. Without this, everything is renewed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub renew: Option<Vec<NodeId>>,
    /// Nodes that the member has evicted as an admin, and that are to be members again. They get a new grant if they need one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub readmit: Vec<NodeId>,
    /// Only say what would happen.
    #[serde(default)]
    pub dry_run: bool,
}

/// A grant or an eviction that an evicted admin had signed, and this daemon signs again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Renewed {
    /// The name of its subject.
    pub name: String,
    /// Its id.
    pub id: NodeId,
    /// Whether it stays out. Otherwise it stays in, as a member or a reader.
    pub evicted: bool,
}

/// `POST /v1/evict`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Evicted {
    /// Its name.
    pub name: String,
    /// Its id.
    pub id: NodeId,
    /// What it had signed as an admin, or an admin that it has appointed, and is signed by this daemon now.
    pub renewed: Vec<Renewed>,
    /// Connected members that know of the eviction.
    pub informed: usize,
    /// Connected members.
    pub connected: usize,
    /// How long that took.
    pub after_ms: u64,
}
