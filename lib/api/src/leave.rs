//! Leaving an overlay permanently.

use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// `POST /v1/leave`: sends the data that only this machine has to other members, leaves the overlay, erases
/// the key and the data, and stops the daemon.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LeaveRequest {
    /// Leave even if the handoff fails, or no other member confirms the leave, or the root key is on the
    /// disk. The data is kept then.
    #[serde(default)]
    pub force: bool,
}

/// The reply to a [`LeaveRequest`], sent before the daemon ends.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaveReply {
    /// The member's name.
    pub name: String,
    /// The daemon's process id.
    pub pid: u32,
    /// Whether another member has stored this node's signed statement that it leaves.
    /// If not, the remaining members count this node as a member until an admin evicts it.
    pub confirmed: bool,
    /// Writes that were not handed over; 0 without `force`, unless this was the only member.
    pub lost_writes: u64,
    /// DHT records that were not handed over; 0 without `force`, unless this was the only member.
    pub lost_records: u64,
    /// The directory to which the daemon moves the files that it keeps. It stays even if it is empty.
    pub archive: PathBuf,
    /// Whether the daemon erases this machine's copy of the data. With `force`, and on the only member, it
    /// moves the copy to `archive` instead.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub erased: bool,
    /// The names of the files that move to `archive` in either case, because no other member has them:
    /// root keys, unsent keys, and the files that a join or a repair has set aside.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub kept: Vec<String>,
}

/// The reply to `GET /v1/leave`: the data that is still to be handed over.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingHandoff {
    /// Writes that no other member is known to have.
    pub writes: u64,
    /// DHT records that no other member has confirmed storing.
    /// All local records count until a leave has started.
    pub records: u64,
    /// Whether other members remain, and none of those members is an admin.
    pub is_last_admin: bool,
    /// Whether the overlay has no other member, online or offline. A leave then needs no `force`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_only_member: bool,
    /// Whether the overlay's root key is on the disk. A leave then needs `force`, except on the only member.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_root_key: bool,
}
