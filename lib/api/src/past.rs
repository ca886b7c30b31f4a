//! The earlier values of a key.

use crate::event::AppliedOp;
use serde::{Deserialize, Serialize};

/// `GET /v1/past/KEY`: the current values of a key or field, and the last ones that this member has seen
/// replaced or deleted. For a set, a flag or a counter, its last changes. Another member may have seen others.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Past {
    /// The key.
    pub key: String,
    /// The path of the field; empty for the key itself.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub field: Vec<String>,
    /// The writes, newest first. The value that a read returns precedes concurrent ones.
    pub writes: Vec<PastWrite>,
    /// Whether the daemon keeps earlier values. The setting `past` switches that off.
    pub recording: bool,
}

/// A write in [`Past`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PastWrite {
    /// The number of a value: 0 for the one that a read returns, and from 1 for the others.
    /// Absent for all but `set`, and for a value beyond a gap, whose distance is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub back: Option<u32>,
    /// The operation. One `incr` is the sum of a member's increments within an hour, with the time of the last.
    #[serde(flatten)]
    pub what: AppliedOp,
    /// The writer's name; null if it is unknown, as for a deletion that a state transfer has brought.
    pub origin: Option<String>,
    /// The time of the write, by the writer's clock. Without a writer, the time of its arrival.
    pub at_unix_ms: u64,
    /// Whether the key still has this value.
    pub current: bool,
    /// Whether the key has, or had, a concurrently written value beside this one.
    pub concurrent: bool,
    /// Whether a state transfer has ended this value, or has brought any other write. A transfer brings only
    /// the result of the writes that this member has missed, so writes after the value may be missing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub transferred: bool,
    /// Whether a gap follows this write: the key may have had values between it and the next newer one, which
    /// this member has not kept.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub gap_after: bool,
}

/// The reply to `DELETE /v1/past/KEY`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PastCleared {
    /// The number of earlier values that were erased, including those of the key's fields.
    pub values: u64,
}

impl Past {
    /// The write whose value has the number `back`.
    pub fn back(&self, back: u32) -> Option<&PastWrite> {
        self.writes.iter().find(|write| write.back == Some(back))
    }
}

/// The most changes in one reply.
pub const CHANGES_MAX: u32 = 10_000;

/// The query of `GET /v1/past`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct KeyChangesQuery {
    /// Only the keys and files that match this pattern.
    pub pattern: Option<String>,
    /// Only the writes that were made since this time, by their writers' clocks, or have arrived since then.
    pub since_unix_ms: Option<u64>,
    /// Only the writes of this member, which may be a former one.
    pub member: Option<String>,
    /// Only this many of the newest writes, up to [`CHANGES_MAX`].
    pub limit: Option<u32>,
}

/// `GET /v1/past`: the writes to keys and files, from the current values and the history of this member.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct KeyChanges {
    /// The newest writes, oldest first.
    pub changes: Vec<KeyChange>,
    /// The newest puts and removals of files, oldest first. They count towards the limit.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub files: Vec<FileChange>,
    /// The number of older writes that the limit, or the size of a reply, has left out.
    pub more: u64,
    /// As [`Past::recording`].
    pub recording: bool,
    /// Whether the daemon may have dropped earlier values of that time, for their age or their number.
    pub cut: bool,
}

/// A write in [`KeyChanges`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyChange {
    /// The key.
    pub key: String,
    /// The path of the field; empty for the key itself.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub field: Vec<String>,
    /// The write, without `back`.
    #[serde(flatten)]
    pub write: PastWrite,
    /// The value that a deletion has removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub was: Option<crate::Bytes>,
    /// When the write arrived, by this daemon's clock. Present only if it was made before `since_unix_ms`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub arrived_unix_ms: Option<u64>,
}

/// A put or a removal of a file in [`KeyChanges`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileChange {
    /// The file's name.
    pub name: String,
    /// Whether this is a removal, and not a put.
    pub removed: bool,
    /// The hash of the version that was put or removed.
    pub hash: crate::BlobHash,
    /// The length of that version.
    pub bytes: u64,
    /// The name of the member that has put or removed it.
    pub origin: String,
    /// The time of the change, by that member's clock.
    pub at_unix_ms: u64,
    /// As [`KeyChange::arrived_unix_ms`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub arrived_unix_ms: Option<u64>,
}
