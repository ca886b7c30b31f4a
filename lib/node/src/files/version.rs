//! The register of one version of a file: its key, and its values.
//!
//! For example, one put of `notes.txt` has the key `_files/notes.txt/00000000000004d2`, which ends in a
//! random number. Its value is an encoded [`Phase`]. Concurrent writes can leave several values in a
//! register, called *siblings*, and then the first that is a named or removed version counts.
//! [`crate::files`] explains the phases, pins and manifests.

use chinwag_base::limits::REMOVED_FILE_TTL_MS;
use chinwag_base::{BlobHash, FileAttributes, FileName, Key, NodeId, ReservedPrefix, Value, WallTime, codec};
use chinwag_crdt::{Dot, Hlc, KeyContent, Lease, LeaseDuration, Op, Replica, Sibling};
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;

pub(super) const PREFIX: &str = ReservedPrefix::Files.as_str();

/// Upper bound of an encoded [`Phase`].
const PHASE_BYTES_MAX: usize = 256;

/// One content of a file's name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileVersion {
    pub name: FileName,
    /// The hash of the file's top manifest.
    pub hash: BlobHash,
    /// The file's length in bytes.
    pub size: u64,
    pub attributes: FileAttributes,
    /// The member that put the file.
    pub by: NodeId,
    /// When the put finished, by that member's clock.
    pub added: WallTime,
    /// The end of the file's ttl, if any. For a removed file, until when the removal can be undone.
    pub expires: Option<WallTime>,
    /// The pin that the file's blobs carry.
    pub pin: Dot,
}

/// A put or a removal of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileWrite {
    pub file: FileVersion,
    pub is_removal: bool,
    pub writer: NodeId,
    pub hlc: Hlc,
}

/// The value of a version's register.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Phase {
    /// The dot of this value is the pin.
    Uploading,
    Named {
        pin: Dot,
        hash: BlobHash,
        size: u64,
        attributes: FileAttributes,
    },
    Removed {
        pin: Dot,
        hash: BlobHash,
        size: u64,
        attributes: FileAttributes,
        added: WallTime,
    },
}

impl Phase {
    /// `None` if the value is not a `Phase` of this release.
    pub(super) fn decode(value: &Value) -> Option<Self> {
        codec::decode::<PHASE_BYTES_MAX, Phase>(value.as_bytes()).ok()
    }

    pub(super) fn encode(self) -> Value {
        Value::new(codec::encode(&self)).expect("a phase is far below the size limit of a value")
    }
}

/// The prefix of the keys of all versions of `name`.
pub(super) fn prefix_of(name: &FileName) -> String {
    format!("{PREFIX}{name}/")
}

pub(super) fn key_of(name: &FileName, nonce: u64) -> Key {
    format!("{}{nonce:016x}", prefix_of(name))
        .parse()
        .expect("a file name is printable, and short enough for a key")
}

/// The prefix of the keys that keep the chunks of interrupted puts of `name`. No listing shows them, in any
/// release, because their name is empty.
pub(super) fn interrupted_prefix_of(name: &FileName) -> String {
    format!("{PREFIX}/{name}/")
}

pub(super) fn name_in(key: &Key) -> Option<FileName> {
    let (name, _nonce) = key.as_str().strip_prefix(PREFIX)?.split_once('/')?;
    name.parse().ok()
}

/// A named or removed version, as a replica stores it.
pub(super) struct StoredVersion {
    key: Key,
    written: Hlc,
    writer: NodeId,
    is_removed: bool,
    file: FileVersion,
}

impl StoredVersion {
    /// The versions under `prefix` that readers see.
    pub(super) fn shown<'a>(replica: &'a Replica, prefix: &'a str) -> impl Iterator<Item = Self> + 'a {
        replica.keys_with_prefix(prefix).filter_map(move |key| {
            let KeyContent::Register { siblings, .. } = replica.get(&key)? else { return None };
            let mut version = siblings.iter().find_map(|sibling| Self::parse(&key, sibling))?;
            version.file.expires = replica.expiries(&key).first().and_then(|expiry| match expiry.lease {
                Lease::Until { unix_ms, .. } => Some(WallTime::from_unix_ms(unix_ms)),
                Lease::Ephemeral => None,
            });
            Some(version)
        })
    }

    /// The versions under `prefix`, including those that are hidden as expired. Their expiry isn't set.
    pub(super) fn all<'a>(replica: &'a Replica, prefix: &'a str) -> impl Iterator<Item = Self> + 'a {
        let registers = replica.stored_registers(prefix);
        registers.filter_map(|(key, siblings)| siblings.iter().find_map(|sibling| Self::parse(key, sibling)))
    }

    fn parse(key: &Key, sibling: &Sibling) -> Option<Self> {
        let phase = Phase::decode(&sibling.value)?;
        let (pin, hash, size, attributes, added) = match phase {
            Phase::Uploading => return None,
            Phase::Named { pin, hash, size, attributes } => (pin, hash, size, attributes, sibling.hlc.wall()),
            Phase::Removed { pin, hash, size, attributes, added } => (pin, hash, size, attributes, added),
        };
        let is_removed = matches!(phase, Phase::Removed { .. });
        let name = name_in(key)?;
        let by = pin.replica.node;
        let file = FileVersion { name, hash, size, attributes, by, added, expires: None, pin };
        Some(StoredVersion {
            key: key.clone(),
            written: sibling.hlc,
            writer: sibling.dot.replica.node,
            is_removed,
            file,
        })
    }

    pub(super) fn key(&self) -> &Key {
        &self.key
    }

    pub(super) fn is_removed(&self) -> bool {
        self.is_removed
    }

    pub(super) fn hash(&self) -> BlobHash {
        self.file.hash
    }

    /// The day on which the file was put, in UTC.
    pub(super) fn day(&self) -> u64 {
        self.file.added.unix_ms() / (24 * 3_600 * 1_000)
    }

    pub(super) fn into_file(self) -> FileVersion {
        self.file
    }

    /// The put that has named this version.
    pub(super) fn put(&self) -> FileWrite {
        // A removal has overwritten the put's timestamp, and has kept only its milliseconds.
        let hlc = if self.is_removed { Hlc::new(self.file.added.unix_ms(), 0) } else { self.written };
        FileWrite { file: self.file.clone(), is_removal: false, writer: self.file.by, hlc }
    }

    /// The put of a named version, or the write that has removed or replaced another one.
    pub(super) fn last_write(&self) -> FileWrite {
        FileWrite {
            file: self.file.clone(),
            is_removal: self.is_removed,
            writer: self.writer,
            hlc: self.written,
        }
    }

    /// Orders by name, and then the latest write first.
    pub(super) fn cmp_for_listing(&self, other: &Self) -> Ordering {
        let by_name = self.file.name.cmp(&other.file.name);
        let latest_first = self.written.cmp(&other.written).reverse();
        by_name.then(latest_first)
    }

    /// The write that removes this version. Its lease counts the time for an undo, so that all owners delete
    /// the blobs together; with a timer of its own, each owner would receive them again from the others.
    pub(super) fn removal(&self) -> Op {
        let FileVersion { pin, hash, size, attributes, added, .. } = self.file;
        let set = Op::Set {
            key: self.key.clone(),
            value: Phase::Removed { pin, hash, size, attributes, added }.encode(),
        };
        Op::Leased { term: LeaseDuration::Ms(REMOVED_FILE_TTL_MS), op: Box::new(set) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A phase is a plain value for the replica, so nothing would keep a new one from older members: they
    /// would not see the file.
    #[test]
    fn the_phases_are_those_of_the_first_release() {
        let mut variants = chinwag_world::examples::Variants::default();
        let examples = chinwag_world::examples::read::<Phase>(include_str!("../tests/examples/phases.txt"));
        examples.iter().for_each(|(_, phase)| _ = variants.add(phase));
        assert_eq!((examples.len(), variants.missing()), (3, Vec::new()));
    }
}
