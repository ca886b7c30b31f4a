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
    /// The length of an admin's chain of grants from the overlay's root key, 1 for the founder; null for
    /// other roles. An admin can evict every member except admins of equal or smaller rank.
    pub rank: Option<usize>,
    /// The admin that signed the grant or eviction; `root` for the overlay's root key.
    pub by: String,
    /// The time of the eviction, by the signer's clock; null for a member.
    pub evicted_unix_ms: Option<u64>,
}

/// `POST /v1/grants`: raises a member's role, or pardons the member. The reply is the member's [`GrantRow`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GrantRequest {
    /// The member's name or id.
    pub member: String,
    /// The new role. A grant never lowers a role.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<Role>,
    /// Instead of `role`: keep a member whose eviction has no effect, and end the warning about it.
    #[serde(default)]
    pub pardon: bool,
}

/// `POST /v1/evict`: removes a member permanently.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EvictRequest {
    /// The member's name or its id.
    pub member: String,
    /// The overlay's root key as text, which authorises evicting any member.
    /// If this daemon would not be an admin afterwards, the key also makes it an admin.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub root: Option<String>,
    /// If the evicted member is an admin, re-sign its grants and evictions only for these nodes; for all
    /// nodes if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub renew: Option<Vec<NodeId>>,
    /// Nodes that the evicted admin had itself evicted, and that should become members again.
    /// They get a pardon, and a new grant if necessary. See also [`Evicted::unknown`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub readmit: Vec<NodeId>,
    /// Only report what the eviction would do, and change nothing.
    #[serde(default)]
    pub dry_run: bool,
}

/// A grant or an eviction that an evicted admin had signed, and that this daemon has re-signed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Renewed {
    /// The name of the granted or evicted node.
    pub name: String,
    /// The node's id.
    pub id: NodeId,
    /// Whether the re-signed item is an eviction. Otherwise it is a grant of the member role.
    pub evicted: bool,
}

/// The reply to `POST /v1/evict`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Evicted {
    /// The node's name.
    pub name: String,
    /// The node's id.
    pub id: NodeId,
    /// Whether the node was an admin. Members in `offline` may then know of its grants and evictions that
    /// this daemon lacks, and so could not re-sign.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub was_admin: bool,
    /// The grants and evictions that this daemon has re-signed, because the evicted admin, or admins that it
    /// appointed, had signed them.
    pub renewed: Vec<Renewed>,
    /// The nodes in `readmit` whose role this daemon doesn't know, because they were evicted before it
    /// joined. They get no grant, so one that the evicted admin had invited needs a new invite.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unknown: Vec<String>,
    /// The members that are not alive, and have not confirmed the eviction. Until they learn of it, they
    /// exchange writes with the evicted node, and pass those on.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub offline: Vec<String>,
    /// The members that are alive, but have not confirmed the eviction either. Empty in a dry run.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unconfirmed: Vec<String>,
    /// The relays that the node has added. They stay in use until a member removes them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub relays: Vec<String>,
    /// What the node's letters may have, and this daemon could not read, as in `3 writes`. The eviction deletes them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unread: Vec<String>,
    /// Number of connected members that have stored the eviction.
    pub informed: usize,
    /// Number of connected members.
    pub connected: usize,
    /// The time until the `informed` members had stored the eviction.
    pub after_ms: u64,
}
