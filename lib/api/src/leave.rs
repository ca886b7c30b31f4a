//! Leaving an overlay permanently.

use crate::english::{by_number, count};
use crate::{BlobHash, Failure, Kind, human};
use chinwag_base::key::printable;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// The versions that a message lists. The JSON has all.
const LISTED_VERSIONS_MAX: usize = 20;

/// `POST /v1/leave`: sends the data that only this machine has to other members, leaves the overlay, erases
/// the key and the data, and stops the daemon.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LeaveRequest {
    /// Leave even if the handoff fails, or no other member confirms the leave, or the root key is on the
    /// disk. The data is kept then.
    #[serde(default)]
    pub force: bool,
    /// Leave and erase the data although there are [`PendingHandoff::sole_versions`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub discard_versions: bool,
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
    /// As [`PendingHandoff::sole_versions`], at the end of the handoff. Without `discard_versions` the data is
    /// not erased then.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sole_versions: Vec<SoleVersion>,
}

/// The reply to `GET /v1/leave`: the data that is still to be handed over.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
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
    /// The removed or replaced versions of files that this member can restore, and no remaining one. A leave
    /// then needs `discard_versions` or `force`. Empty on the only member, and while a leave runs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sole_versions: Vec<SoleVersion>,
    /// When the first of the remaining members joined, if this member has earlier values or snapshots from
    /// before that. No other member has those. Absent while a leave runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sole_history_before_unix_ms: Option<u64>,
}

/// A removed or replaced version of a file that only the leaving member can restore.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SoleVersion {
    /// The file's name.
    pub name: String,
    /// The hash of the version's content.
    pub hash: BlobHash,
    /// The version's length.
    pub bytes: u64,
}

impl SoleVersion {
    /// A line for each of the first versions, and one with the number of the others.
    pub fn lines(versions: &[SoleVersion]) -> Vec<String> {
        let line =
            |it: &SoleVersion| format!("{}  {}  {}", printable(&it.name), human::size(it.bytes), it.hash);
        let mut lines = Vec::from_iter(versions.iter().take(LISTED_VERSIONS_MAX).map(line));
        if versions.len() > LISTED_VERSIONS_MAX {
            lines.push(format!("and {} more", versions.len() - LISTED_VERSIONS_MAX));
        }
        lines
    }

    /// The error of a leave that would lose these versions.
    pub fn refusal(versions: &[SoleVersion]) -> Failure {
        let counted = count(versions.len() as u64, "removed or replaced version");
        let files = by_number(versions.len(), "a file", "files");
        let failure =
            Failure::new(Kind::Refused, format!("no remaining member could restore {counted} of {files}"))
                .because("a member can restore only what was removed after it joined");
        SoleVersion::lines(versions)
            .into_iter()
            .fold(failure, Failure::because)
            .hint("to save one: chinwag file get HASH -o FILE")
            .hint("to give them up: chinwag leave --discard-versions")
    }
}
