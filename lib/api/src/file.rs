//! Files of any size: their requests and replies, and their format in a DHT whose blobs are small.
//!
//! A file is [`cut`] into *chunks*, blobs of at most [`CHUNK_BYTES`]. Their hashes are listed in a
//! *manifest*, which is a blob too. If one manifest is full, a manifest above it lists several, and so on: a
//! hash tree (Merkle, "A Digital Signature Based on a Conventional Encryption Function", CRYPTO 1987), as in
//! IPFS and BitTorrent v2. The hash of the root manifest identifies the file, and verifies every byte
//! regardless of its sender. [`manifest`] defines the encoding, and [`tree`] builds and searches the tree.
//!
//! The cuts depend only on the bytes, and on whether they are a folder. So a file has the same hash wherever
//! it is put, and chunks that two files share are stored once.
//! A file's name is in the replicated state, and refers to that hash.

pub mod cut;
pub mod manifest;
pub mod tree;

use crate::write::Wait;
use chinwag_base::limits::BLOB_BYTES_MAX;
use chinwag_base::{BlobHash, FileAttributes};
use serde::{Deserialize, Serialize};
use unicode_normalization::UnicodeNormalization as _;

/// The size of a chunk. It is the maximum blob size, because each blob costs its owners a file and the
/// network a round trip.
pub const CHUNK_BYTES: usize = BLOB_BYTES_MAX;
/// The default timeout for storing or fetching one chunk. It restarts whenever bytes cross the link to a
/// member whose answer is missing, so a chunk may take much longer.
pub const CHUNK_TIMEOUT_MS: u64 = 60_000;

/// The spelling in which names and patterns of files are stored and compared: Unicode's form NFC, without the
/// slash that may follow a folder's name. macOS often stores an accent as a character of its own, and
/// keyboards type one character.
pub fn normalize_name(name: &str) -> String {
    name.trim_end_matches('/').nfc().collect()
}

/// The query of `PUT /v1/files/NAME`, whose body is the file, and of `POST /v1/files/NAME/restore`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FilePutQuery {
    /// The file is removed after this time; it is kept if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl_ms: Option<u64>,
    /// The owners that must store each chunk; if absent, a majority of those that are online and have room.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wait: Option<Wait>,
    /// The time for which a chunk may make no progress; [`CHUNK_TIMEOUT_MS`] if absent. If it is given,
    /// `wait` awaits offline members too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout_ms: Option<u64>,
    /// The approximate length of a body without a `Content-Length`, so that a file that doesn't fit is
    /// refused at once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expected_bytes: Option<u64>,
    /// See [`FileAttributes::folder`]. A restore keeps the file's attributes instead of this one and the next
    /// two.
    #[serde(default, deserialize_with = "crate::paths::flag", skip_serializing_if = "std::ops::Not::not")]
    pub folder: bool,
    /// See [`FileAttributes::mode`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mode: Option<u32>,
    /// See [`FileAttributes::modified_unix_s`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub modified_unix_s: Option<u64>,
}

/// The reply to a put or a restore, sent once the file's chunks and its name are durable.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct FileStored {
    /// The file's name.
    pub name: String,
    /// The hash that identifies the content.
    pub hash: BlobHash,
    /// The file's length.
    pub bytes: u64,
    /// The fewest members that have confirmed storing any one chunk, or the name. More may follow.
    pub copies: u64,
    /// The number of owners that a chunk has while every member is online.
    pub owners: u64,
    /// The names of the offline members, if chunks have fewer owners because of them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub offline: Vec<String>,
    /// The names of the members that had no room for a chunk.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub full: Vec<String>,
    /// Those of `full` whose network is metered.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub metered: Vec<String>,
    /// Those of `full` whose disk for chunks is absent.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub disk_absent: Vec<String>,
    /// Why each member of `full` had no room.
    #[serde(default, skip_serializing_if = "crate::NoRoom::is_empty")]
    pub no_room: crate::NoRoom,
    /// Whether the name referred to other content before, which now counts as removed.
    pub replaced: bool,
    /// The name of the member that had put that content, if it is another member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaced_put_by: Option<String>,
    /// The size of the chunks that other members lacked, if the name was put before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sent_bytes: Option<u64>,
    /// The names of the members that did not answer, and were not waited for because they are not alive.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub silent: Vec<String>,
    /// After a wait for the mail, where the file is on its way to each other member.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sent: Vec<crate::Delivery>,
    /// Otherwise, what the mail does with the file for the offline members.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mail_note: Option<String>,
    /// The duration of the request.
    pub after_ms: f64,
    /// The expiry time; absent if the file is kept until it is removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_unix_ms: Option<u64>,
}

/// The query of `GET /v1/files/NAME`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FileGetQuery {
    /// The number of bytes to skip.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offset: Option<u64>,
    /// The time for which a chunk may make no progress; [`CHUNK_TIMEOUT_MS`] if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout_ms: Option<u64>,
}

/// The output of `chinwag file get --json`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct FileFetched {
    /// The hash that identifies the content.
    pub hash: BlobHash,
    /// The file's length.
    pub bytes: u64,
    /// The number of bytes that an interrupted get had fetched already.
    pub resumed_bytes: u64,
    /// The hashes of other files that were put under the same name concurrently.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub concurrent: Vec<BlobHash>,
    /// The duration of the command.
    pub after_ms: f64,
}

/// The query of `GET /v1/files`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FilesQuery {
    /// A [`Pattern`](crate::Pattern) that selects files by name; all files if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pattern: Option<String>,
    /// List the removed files that can be restored instead.
    #[serde(default, deserialize_with = "crate::paths::flag", skip_serializing_if = "std::ops::Not::not")]
    pub removed: bool,
    /// Ask the owners for [`FileInfo::copies`] and [`FileInfo::held_by`], which takes up to a few seconds.
    #[serde(default, deserialize_with = "crate::paths::flag", skip_serializing_if = "std::ops::Not::not")]
    pub copies: bool,
}

/// The reply to `GET /v1/files` and `GET /v1/files/NAME/versions`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Files {
    /// The files by name. After concurrent puts a name occurs several times, the newest file first.
    pub files: Vec<FileInfo>,
    /// The names of the offline members. They may hold further copies, and files whose names haven't arrived.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub offline: Vec<String>,
}

/// A named file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileInfo {
    /// The file's name.
    pub name: String,
    /// The hash that identifies the content.
    pub hash: BlobHash,
    /// The file's length.
    pub bytes: u64,
    /// Whether it is a folder, and the mode and the time of the original.
    #[serde(flatten)]
    pub attributes: FileAttributes,
    /// The fewest copies on online members of any chunk.
    /// Null if they weren't counted, or not in time.
    pub copies: Option<u64>,
    /// The names of the online members that hold any chunk.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub held_by: Vec<String>,
    /// The names of the offline members that are known to have had chunks of it. Empty unless copies were counted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub held_offline_by: Vec<String>,
    /// Whether this member has the one counted copy, and some chunk isn't known to be on another member.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub only_here: bool,
    /// The name of the member that put the file.
    pub by: String,
    /// The time of the put, by that member's clock.
    pub added_unix_ms: u64,
    /// When the file expires, or until when a removed file can be restored; null for never.
    pub expires_unix_ms: Option<u64>,
}

/// The query of `DELETE /v1/files/NAME`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FileRemoveQuery {
    /// Free the space at once, also that of earlier removed files of this name. This can't be undone.
    #[serde(default, deserialize_with = "crate::paths::flag", skip_serializing_if = "std::ops::Not::not")]
    pub purge: bool,
}

/// The reply to `DELETE /v1/files/NAME`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileRemoved {
    /// The file's name.
    pub name: String,
    /// Until when the file can be restored, unless its space is needed; null after a purge.
    pub restorable_until_unix_ms: Option<u64>,
    /// The names of the offline members, which apply the removal when they return.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub offline: Vec<String>,
    /// After a purge, the files whose manifests this member can't reach. They may have the same chunks, so it
    /// deletes those only when it needs the room.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub delayed_by: Vec<String>,
    /// As in [`Barrier`](crate::Barrier).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub behind: Vec<String>,
}
