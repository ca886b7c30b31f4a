//! The parts of a plan that concern files.

use serde::{Deserialize, Serialize};

/// The DHT's settings in a run with files.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FilePlan {
    /// Number of owners of a chunk. With fewer owners than hosts, chunks move when hosts stop and start.
    pub owners: usize,
    /// Number of chunks that each host has room for; `None` for the daemon's limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub chunks_max: Option<usize>,
    /// The size of each chunk, in a run that counts their copies on the network; `None` for a few bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub chunk_bytes: Option<usize>,
}

/// A client's operation on the file with a given name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FileOp {
    Put {
        /// The content's number. Contents whose numbers differ by less than three share chunks.
        content: u32,
        /// The file's ttl in milliseconds, if any.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        ttl_ms: Option<u64>,
        /// Pause before each chunk and before the last write, in milliseconds.
        pause_ms: u64,
    },
    /// Removes the file, so that the removal can be undone.
    Remove,
    /// Removes the file and its removed versions for good.
    Purge,
    /// Brings back the version that was removed last.
    Undo {
        /// Pause before each step, in milliseconds.
        pause_ms: u64,
    },
}
