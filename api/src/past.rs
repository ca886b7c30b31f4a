//! The earlier values of a key.

use crate::event::AppliedOp;
use serde::{Deserialize, Serialize};

/// `GET /v1/past/KEY`: the current values of a key or field, and the last ones that this member has seen
/// replaced or deleted. Another member may have seen others.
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
    /// Absent for a deletion.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub back: Option<u32>,
    /// `set` with its value, or `del`.
    #[serde(flatten)]
    pub what: AppliedOp,
    /// The writer's name; null for a deletion that a state transfer has brought.
    pub origin: Option<String>,
    /// The time of the write, by the writer's clock. Without a writer, the time of its arrival.
    pub at_unix_ms: u64,
    /// Whether the key still has this value.
    pub current: bool,
    /// Whether the key has, or had, a concurrently written value beside this one.
    pub concurrent: bool,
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
