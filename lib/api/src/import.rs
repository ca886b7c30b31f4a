//! Importing an export, and restoring a snapshot.

use crate::{Content, Wait, WriteReply, english};
use chinwag_base::key::printable;
use chinwag_base::limits::IMPORT_NAMED_KEYS_MAX;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Not;
use std::path::PathBuf;

/// The query of `POST /v1/import`, whose body is an [export](crate::export), a list of Consul's keys, or a
/// document in `format`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ImportQuery {
    /// Read this snapshot of the daemon instead of a body: `latest`, `yesterday`, or the start of its name.
    pub snapshot: Option<String>,
    /// The body is a document in this format. It is never guessed.
    #[serde(deserialize_with = "crate::paths::optional_word")]
    pub format: Option<ImportFormat>,
    /// Write a document's names below this prefix, whose final slash is optional.
    pub prefix: Option<String>,
    /// Import only the keys that match one of these patterns, which are separated by newlines.
    pub pattern: Option<String>,
    /// What to do with a key that exists.
    #[serde(deserialize_with = "crate::paths::word")]
    pub existing: Existing,
    /// Accept an export with missing lines.
    #[serde(deserialize_with = "crate::paths::flag", skip_serializing_if = "Not::not")]
    pub partial: bool,
    /// Import a damaged store's keys, or a snapshot after such damage, although another member may still have
    /// their writes. That can double a counter, and undo later writes.
    /// It also lifts the limits on the length and the JSON values of a line.
    #[serde(deserialize_with = "crate::paths::flag", skip_serializing_if = "Not::not")]
    pub force: bool,
    /// Write counters although their increments may still arrive; see [`SkipReason::Counter`].
    #[serde(deserialize_with = "crate::paths::flag", skip_serializing_if = "Not::not")]
    pub counters: bool,
    /// Save the overwritten values first, in [`Imported::undo_file`].
    #[serde(deserialize_with = "crate::paths::flag", skip_serializing_if = "Not::not")]
    pub undo: bool,
    /// Write nothing, and list the [`Imported::changes`].
    #[serde(deserialize_with = "crate::paths::flag", skip_serializing_if = "Not::not")]
    pub dry_run: bool,
    /// The members that must store all keys before the reply.
    pub wait: Option<Wait>,
    /// The timeout for `wait`, as in [`WriteRequest`](crate::WriteRequest). It starts after the last write.
    pub timeout_ms: Option<u64>,
}

/// The format of a document with names and values. Each value is imported as a register.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ImportFormat {
    /// A JSON object, whose nesting becomes `/`. A value that is no string is stored as it is spelled.
    Json,
    /// A `.env` file. A reference such as `${NAME}` is refused, because nothing is expanded.
    Env,
}

/// What an import does with a key that the daemon already has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Existing {
    /// End with an error of the kind [`ConditionFailed`](crate::Kind::ConditionFailed).
    #[default]
    Fail,
    /// Leave the key as it is.
    Skip,
    /// Give the key the line's content.
    Overwrite,
    /// Add the line's type beside the key's other types, as a conflict.
    /// A key that has this type is left as it is.
    AddType,
}

/// The reply to `POST /v1/import`. The status is 200 if the import [is complete](Self::is_complete),
/// and 202 otherwise.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[must_use = "values may have been skipped: see `is_complete`"]
pub struct Imported {
    /// The name of the snapshot that was read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<String>,
    /// Number of written keys, including overwritten keys.
    pub imported: u64,
    /// Number of written keys that had another content.
    pub overwritten: u64,
    /// Up to 1,000 of those keys, with those that other members have written first, and of these the newest.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replaced: Vec<ReplacedKey>,
    /// Number of keys that had the line's content already.
    pub unchanged: u64,
    /// The keys with another content that [`Existing`] left as they are.
    pub kept: KeyList,
    /// For a document with a prefix: the keys below that prefix which the document lacks. They stay.
    #[serde(default, skip_serializing_if = "KeyList::is_empty")]
    pub not_in_file: KeyList,
    /// For a document: sentences for a person, on what may not come back as it is in the file.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
    /// Number of values whose ttl has passed. They don't count as skipped.
    pub expired: u64,
    /// Number of keys in `skipped`.
    pub incomplete: u64,
    /// The keys that were skipped entirely or in part, by reason.
    pub skipped: BTreeMap<SkipReason, KeyList>,
    /// Number of lines that were not verified, because they have no checksum or were reformatted.
    /// An export of Consul never has checksums, and doesn't count.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub unverified: u64,
    /// For a dry run: the keys that would be written, as far as they fit into 32 MiB.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<PlannedChange>,
    /// The export with the overwritten values, if `undo` was set and there are any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undo_file: Option<PathBuf>,
    /// Which members have all keys, as in the reply to a write that changes nothing. `None` for a dry run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replication: Option<WriteReply>,
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}

impl Imported {
    /// Whether no value was skipped, and `wait` was met.
    pub fn is_complete(&self) -> bool {
        self.skipped.is_empty() && self.replication.as_ref().is_none_or(|reply| reply.met)
    }
}

/// A number of keys, and the names of the first 1,000.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct KeyList {
    /// Number of keys.
    pub count: u64,
    /// The first keys. A field is written as `key[field]`.
    pub keys: Vec<String>,
}

impl KeyList {
    /// Counts a key, and names it if there is room.
    pub fn push(&mut self, key: &str) {
        self.count += 1;
        if self.keys.len() < IMPORT_NAMED_KEYS_MAX {
            self.keys.push(key.to_owned());
        }
    }

    /// Whether there is no key.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }
}

/// `a, b and 3 more`.
impl fmt::Display for KeyList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let keys = Vec::from_iter(self.keys.iter().map(|key| printable(key).into_owned()));
        f.write_str(&english::list_of_total(&keys, self.count))
    }
}

/// A key whose content an import has overwritten.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplacedKey {
    /// The key. A field is written as `key[field]`.
    pub key: String,
    /// The write that the import has replaced. Only a register has one, also within a map.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub written: Option<LastWrite>,
}

/// The newest write to a key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastWrite {
    /// The name of the member that wrote it.
    pub origin: String,
    /// The time of the write, by the writer's clock.
    pub at_unix_ms: u64,
}

/// The reason why an import skips a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum SkipReason {
    /// The value was ephemeral: it was bound to the lifetime of the daemon that wrote it.
    Ephemeral,
    /// Several daemons together exceeded a limit of a register, a counter, a set or a map, or a value from
    /// Consul is too large.
    TooLarge,
    /// Another client wrote the key during the import.
    Changed,
    /// A key from Consul is too long, or has control characters.
    InvalidKey,
    /// The key has a reserved prefix, so only the daemon writes it.
    Reserved,
    /// A pair from Consul has flags. Its value is written without them.
    ConsulFlags,
    /// The key is or contains a counter, which may include increments that this member lacks. They would count
    /// twice when they arrive. The whole key is left as it is.
    Counter,
}

/// A key that a dry run would write.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedChange {
    /// The key. A field is written as `key[field]`.
    pub key: String,
    /// The key's content, if it exists.
    pub present: Option<Content>,
    /// The line's content.
    pub wanted: Content,
}
