//! What a node keeps in memory for each [`Record`] that it stores, and how two versions of it are merged
//! (*joined*).
//!
//! An entry has two times, because a wall clock may be wrong. For example, a value is put with a ttl of one
//! hour. It *expires* when the wall clock shows that time, and readers no longer see it. But it is deleted
//! only once its *retention* has ended too, which is when this node has run for an hour since the value
//! arrived.

use crate::cell::{Cell, CellError};
use crate::distance::Id;
use crate::pins::Pins;
use crate::record::{Content, KEPT_BY_PINS_ONLY, Record, RecordKey, ValidRecord};
use chinwag_base::limits::{RECORD_OVERHEAD_BYTES, TOMBSTONE_TTL_MS_MAX};
use chinwag_base::{Blob, Digest, NodeId, Uptime, WallTime, codec};
use chinwag_crdt::Dot;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum IndexedContent {
    /// A cell, which is kept in the index in full.
    Cell(Cell),
    /// A blob whose bytes are on disk.
    Blob {
        /// The blob's length in bytes.
        len: u32,
    },
}

/// An entry of an owner's index: a record without a blob's bytes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IndexEntry {
    pub key: RecordKey,
    pub body: IndexedContent,
    /// See [`Record::publisher`].
    pub publisher: NodeId,
    /// The wall-clock time at which the entry expires and is hidden from readers; `None` for never.
    pub expires: Option<WallTime>,
    /// How long the entry is kept at least, even if it has expired or is a tombstone.
    pub retention: Retention,
    /// See [`Record::pins`].
    pub pins: Pins,
}

/// The minimum time that a node keeps an entry, by its own uptime.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retention {
    /// When the content arrived.
    pub since: Uptime,
    /// How long after `since` the entry is kept.
    pub ttl_ms: u64,
}

impl Retention {
    pub(crate) fn end(self) -> Uptime {
        self.since.plus_ms(self.ttl_ms)
    }

    /// Milliseconds left at `now`, rounded up.
    pub(crate) fn left_ms(self, now: Uptime) -> u64 {
        self.end().since(now).as_nanos().div_ceil(1_000_000) as u64
    }
}

impl IndexEntry {
    /// Splits a record into its index entry and a blob's bytes.
    pub fn of(record: ValidRecord) -> (Self, Option<Blob>) {
        let Record { key, content, publisher, expires, ttl_ms, pins } = record.into_record();
        let (body, blob) = match content {
            Content::Cell(cell) => (IndexedContent::Cell(cell), None),
            Content::Blob(bytes) => (IndexedContent::Blob { len: bytes.len() as u32 }, Some(bytes)),
        };
        // The store sets `since` when it accepts the entry.
        let retention = Retention { since: Uptime::ZERO, ttl_ms };
        (IndexEntry { key, body, publisher, expires, retention, pins }, blob)
    }

    /// Rebuilds the record from this entry and `blob`; `None` if the entry is a blob and `blob` is `None`.
    pub fn to_record(&self, blob: Option<Blob>) -> Option<Record> {
        let content = match &self.body {
            IndexedContent::Cell(cell) => Content::Cell(cell.clone()),
            IndexedContent::Blob { .. } => Content::Blob(blob?),
        };
        let publisher = self.publisher;
        let expires = self.expires;
        let ttl_ms = self.retention.ttl_ms;
        Some(Record { key: self.key.clone(), content, publisher, expires, ttl_ms, pins: self.pins.clone() })
    }

    /// The entry's cell; `None` for a blob.
    pub fn cell(&self) -> Option<&Cell> {
        match &self.body {
            IndexedContent::Cell(cell) => Some(cell),
            IndexedContent::Blob { .. } => None,
        }
    }

    pub(crate) fn is_blob(&self) -> bool {
        matches!(self.body, IndexedContent::Blob { .. })
    }

    pub fn is_tombstone(&self) -> bool {
        self.cell().is_some_and(Cell::is_deleted)
    }

    /// Joins a newly received entry of the same key into this entry. The resulting retention covers every
    /// remaining value.
    ///
    /// # Errors
    /// If the joined cell would be too large; the entry is unchanged.
    pub fn join(&mut self, other: &IndexEntry) -> Result<(), CellError> {
        let longer = std::cmp::max_by_key(other.retention, self.retention, |retention| retention.end());
        match (&mut self.body, &other.body) {
            (IndexedContent::Cell(mine), IndexedContent::Cell(theirs)) => {
                let before = mine.clone();
                mine.join(theirs)?;
                if *mine == before {
                    return Ok(());
                }

                self.retention = if mine.is_deleted() {
                    // The tombstone is new or has changed, so its time begins now.
                    Retention { since: other.retention.since, ttl_ms: TOMBSTONE_TTL_MS_MAX }
                } else if theirs.is_deleted() {
                    // The other entry has only removed values, so all remaining ones are ours.
                    self.retention
                } else if mine.has_items_unseen_by(theirs) {
                    // Some of our values remain beside the other entry's.
                    longer
                } else {
                    other.retention
                };
                self.expires = mine.expires();
                self.publisher = mine.publisher();
            }
            // For a blob, the later expiry wins, and "never" is later than any time.
            _ => {
                self.pins = self.pins.union(&other.pins);
                if self.expires.is_some() && self.expires != other.expires {
                    self.retention = longer;
                }
                self.expires = match (self.expires, other.expires) {
                    (Some(mine), Some(theirs)) => Some(mine.max(theirs)),
                    _ => None,
                };
                self.publisher = self.publisher.max(other.publisher);
            }
        }
        Ok(())
    }

    /// The digest that owners compare. It excludes the retention, which each owner measures itself.
    pub fn digest(&self) -> Digest {
        Digest::of("chinwag dht record", &codec::encode(&(&self.key, &self.body, self.expires, &self.pins)))
    }

    pub fn memory_bytes(&self) -> usize {
        RECORD_OVERHEAD_BYTES
            + self.cell().map_or(0, Cell::weight)
            + self.pins.len() * (size_of::<Dot>() + size_of::<Id>())
    }

    /// The size of the blob's bytes on disk; 0 for a cell.
    pub fn blob_bytes(&self) -> usize {
        match self.body {
            IndexedContent::Cell(_) => 0,
            IndexedContent::Blob { len } => len as usize,
        }
    }

    /// See [`Record::expiry`].
    pub fn expiry(&self) -> Option<WallTime> {
        if self.pins.is_empty() { self.expires } else { None }
    }

    /// Whether the entry is a blob that was put only as a part of files.
    pub(crate) fn is_kept_by_pins_only(&self) -> bool {
        self.expires == KEPT_BY_PINS_ONLY && !self.pins.is_empty()
    }

    pub(crate) fn has_expired(&self, now: WallTime) -> bool {
        self.expiry().is_some_and(|expires| expires <= now)
    }

    /// The tombstone of an expired cell, if the cell has removals. All owners compute the same cell.
    pub(crate) fn to_tombstone(&self, since: Uptime) -> Option<IndexEntry> {
        if self.is_tombstone() {
            return None;
        }
        let cell = self.cell()?.to_tombstone()?;
        let publisher = cell.publisher();
        let retention = Retention { since, ttl_ms: TOMBSTONE_TTL_MS_MAX };
        Some(IndexEntry {
            key: self.key.clone(),
            publisher,
            body: IndexedContent::Cell(cell),
            expires: None,
            retention,
            pins: Pins::default(),
        })
    }
}
