//! Accepting a loss that no other member can repair.

use crate::{BlobHash, Problem, Unsent};
use serde::{Deserialize, Serialize};

/// The query of `POST /v1/accept-loss`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct AcceptLossQuery {
    /// Give up the absent disk of the chunks, instead of the lost keys.
    #[serde(default, deserialize_with = "crate::paths::flag")]
    pub disk: bool,
}

/// The reply to `POST /v1/accept-loss`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct LossAccepted {
    /// False if the daemon was complete already.
    pub accepted: bool,
    /// Whether this member has found damage, so that writes may be lost and deleted keys may be back.
    pub keys_damaged: bool,
    /// Whether a damaged database of DHT records was set aside, so that records may be lost.
    pub records_damaged: bool,
    /// The exports of the keys that could be read in a damaged store, and that this member lacks.
    pub exports: Vec<Unsent>,
    /// Whether nothing shows that another member exists, so that the only export can be imported without a
    /// review. Only the request that ends the wait knows whether the list of members was intact.
    pub alone: bool,
    /// The files that have lost their names with a damaged store.
    pub files: Vec<SavedFile>,
    /// After damage, the name of the newest snapshot.
    pub snapshot: Option<String>,
    /// The wait for other members that may have the lost writes, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub awaited: Option<Problem>,
}

/// A file that a damaged store had named.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedFile {
    /// The file's name.
    pub name: String,
    /// The hash of its content, by which it can be read without the name.
    pub hash: BlobHash,
    /// Whether it is a folder. Its content is a tar archive then.
    pub folder: bool,
}
