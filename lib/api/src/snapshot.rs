//! Snapshots of the state.

use serde::{Deserialize, Serialize};

/// The reply to `POST /v1/snapshot`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotTaken {
    /// The snapshot's name: its time in UTC, such as `2026-12-23-023713`.
    pub name: String,
    /// Number of keys.
    pub keys: u64,
    /// The size of the file.
    pub bytes: u64,
    /// Whether the newest snapshot already has the same content. If so, no file was written, and this reply
    /// describes the newest snapshot.
    pub unchanged: bool,
}
