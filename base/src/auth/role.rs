//! Roles: the permissions that a grant gives its node.

use serde::{Deserialize, Serialize};
use std::fmt;

/// A member's role. Roles are ordered: each allows everything that the one before it allows.
///
/// No release adds a role, because the format of a grant never changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Reads and replicates; its own writes are refused.
    #[default]
    Reader,
    /// Reads and writes.
    Member,
    /// Reads, writes, invites, appoints admins, and evicts members and lower-ranking admins.
    Admin,
}

impl Role {
    /// Whether the role allows writes, to the replicated state and to the DHT.
    pub fn may_write(self) -> bool {
        self >= Role::Member
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}
