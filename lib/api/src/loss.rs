//! Accepting a loss that no other member can repair, and restoring what the damaged store still had.

use crate::{BlobHash, KeyList, Problem};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// The query of `POST /v1/accept-loss`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct AcceptLossQuery {
    /// Give up the absent disk of the chunks, instead of the lost keys.
    #[serde(default, deserialize_with = "crate::paths::flag")]
    pub disk: bool,
    /// Restore although the damaged store had writes of a member that this one doesn't know.
    #[serde(default, deserialize_with = "crate::paths::flag")]
    pub force: bool,
}

/// The reply to `POST /v1/accept-loss`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct LossAccepted {
    /// False if the daemon was complete already.
    pub accepted: bool,
    /// The result of the restore; null if nothing was saved, or if the restore has to wait.
    pub restored: Option<Restored>,
    /// Whether saved keys or files are still to be restored by a later request. `awaited` has the reason.
    pub pending: bool,
    /// The wait for other members, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub awaited: Option<Problem>,
}

impl LossAccepted {
    /// Whether nothing waits for a later request, and no saved key or file has failed.
    pub fn is_complete(&self) -> bool {
        let has_failed = |it: &Restored| it.refused.count > 0 || !it.unavailable_files.is_empty();
        !self.pending && !self.restored.as_ref().is_some_and(has_failed)
    }
}

/// What became of the keys and files that were saved from a damaged store, and that the overlay lacked.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Restored {
    /// Number of keys that were written again.
    pub keys: u64,
    /// The names of the files that were named again.
    pub files: Vec<String>,
    /// The export with the earlier content of the keys that existed, if any did.
    pub undo_file: Option<PathBuf>,
    /// The keys that have changed since the damage, and are left as they are.
    pub superseded: KeyList,
    /// The keys whose writes were refused, for example because a set is full.
    pub refused: KeyList,
    /// The keys and files whose time is over by this member's clock.
    pub expired: KeyList,
    /// The exports with the saved content of the `superseded`, `refused` and `expired` keys.
    pub unsent: Vec<PathBuf>,
    /// The files whose name has another version since the damage, and is left as it is.
    pub superseded_files: Vec<SavedFile>,
    /// The files of which no member has all chunks.
    pub unavailable_files: Vec<SavedFile>,
    /// The keys whose own rows were damaged, and that no member has.
    pub unreadable: KeyList,
    /// The keys that exist, but may be outdated or partial, because one of their rows was damaged.
    pub partial: KeyList,
    /// Whole pages were damaged, so further keys may be lost or outdated, and their names are unknown.
    pub pages_failed: bool,
}

/// A file that a damaged store had named.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedFile {
    /// The file's name.
    pub name: String,
    /// The hash of its content, by which it can be read without the name.
    pub hash: BlobHash,
}
