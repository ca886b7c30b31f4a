//! Compaction of the store.

use serde::{Deserialize, Serialize};

/// The query of `POST /v1/compact`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct CompactQuery {
    /// Also delete the chunks that have no index entry and belong to no known file.
    #[serde(default, deserialize_with = "crate::paths::flag")]
    pub chunks: bool,
    /// With `chunks`, also delete those of the files that have lost their names with a damaged store.
    #[serde(default, deserialize_with = "crate::paths::flag")]
    pub force: bool,
}

/// The reply to `POST /v1/compact`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Compacted {
    /// The size of the store's file before compaction.
    pub before_bytes: u64,
    /// The size of the store's file after compaction.
    pub after_bytes: u64,
    /// Number of entries that remain in the write log.
    pub log_entries: u64,
    /// The names of the members that still need some of the kept log entries.
    pub log_for: Vec<String>,
    /// With [`CompactQuery::chunks`], the size of the deleted chunks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub chunk_bytes: Option<u64>,
}
