//! The description of a blob that a member sends in place of its bytes.
//!
//! For example, ada puts a second version of a file, and bob has most of its blobs from the first one. He
//! needs only the new version's *pin*, the mark that makes him keep a blob (`pins.rs`). So ada sends him a
//! [`PinnedBlob`] for each. If he has the blob, he adds the pin to his index, and otherwise he asks for the
//! bytes.

use crate::index_entry::{IndexEntry, IndexedContent, Retention};
use crate::pins::{Pins, by_replica};
use crate::record::{Content, Record, RecordKey};
use chinwag_base::{Blob, BlobHash, NodeId, Uptime, WallTime};
use serde::{Deserialize, Serialize};

/// The [`Record`] of a file's blob, without the bytes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PinnedBlob {
    hash: BlobHash,
    publisher: NodeId,
    expires: Option<WallTime>,
    ttl_ms: u64,
    #[serde(with = "by_replica")]
    pins: Pins,
}

impl PinnedBlob {
    /// `None` unless the record is a blob with a pin.
    pub(crate) fn of_record(record: &Record) -> Option<Self> {
        let Record { key: RecordKey::Blob(hash), publisher, expires, ttl_ms, .. } = *record else {
            return None;
        };
        if record.pins.is_empty() {
            return None;
        }
        Some(PinnedBlob { hash, publisher, expires, ttl_ms, pins: record.pins.clone() })
    }

    /// `None` unless the entry is a blob.
    pub(crate) fn of_entry(entry: &IndexEntry, now: Uptime) -> Option<Self> {
        let IndexEntry { key: RecordKey::Blob(hash), publisher, expires, retention, .. } = *entry else {
            return None;
        };
        let ttl_ms = retention.left_ms(now);
        Some(PinnedBlob { hash, publisher, expires, ttl_ms, pins: entry.pins.clone() })
    }

    pub(crate) fn key(&self) -> RecordKey {
        RecordKey::Blob(self.hash)
    }

    /// The index entry of the blob, which has `len` bytes. `None` without a pin.
    pub(crate) fn to_entry(&self, len: usize) -> Option<IndexEntry> {
        if self.pins.is_empty() {
            return None;
        }
        Some(IndexEntry {
            key: self.key(),
            body: IndexedContent::Blob { len: len as u32 },
            publisher: self.publisher,
            expires: self.expires,
            retention: Retention { since: Uptime::ZERO, ttl_ms: self.ttl_ms },
            pins: self.pins.clone(),
        })
    }

    pub(crate) fn into_record(self, bytes: Blob) -> Record {
        let PinnedBlob { hash, publisher, expires, ttl_ms, pins } = self;
        Record { key: RecordKey::Blob(hash), content: Content::Blob(bytes), publisher, expires, ttl_ms, pins }
    }
}
