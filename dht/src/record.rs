//! Records, the items that the DHT stores. Each has a key, a content, a publisher and an expiry.
//!
//! A *cell* is a value under a chosen name, such as `motto`, and can be replaced. A *blob* is immutable bytes
//! under their hash, such as a piece of a file. A blob has a *pin* for each file that needs it (`pins.rs`).
//!
//! # Joining two records
//! Owners receive records in different orders, so two records of one key are *joined*.
//! The join is commutative, associative and idempotent, which makes owners converge:
//!
//! - Cells merge ([`crate::cell`]). A cell without live items is a tombstone.
//! - Blobs are equal, because their name is their hash. Their pins are united.
//! - The later expiry wins. A tombstone has none: `owner/expiry.rs` says when it is deleted.
//!
//! No request deletes a blob, because other members may have put the same bytes.
//! A blob stays until it has expired and has no pin.
//!
//! # Validation
//! [`Record::validate`] checks a blob's hash, sizes, and the expiry. The signatures in a cell are checked
//! before a record reaches the DHT ([`Record::verify`]), and the cell's publisher is one of their authors.
//! The publisher of a blob is only a claim: a receiver knows the sender by its connection, and refuses a put
//! that names another publisher; a handoff between owners contains blobs of many publishers, and blobs use no
//! publisher's quota.

mod encoding;

use crate::cell::Cell;
use crate::distance::Id;
use crate::pins::Pins;
use chinwag_base::limits::{BLOB_BYTES_MAX, JOINED_CELL_BYTES_MAX, RECORD_TTL_MS_MAX, TOMBSTONE_TTL_MS_MAX};
use chinwag_base::{Blob, BlobHash, Key, NodeId, OverlayId, WallTime};
use chinwag_crdt::{Dot, Verifier};
use serde::{Deserialize, Serialize};

/// Prefix of a blob's hash in a key, visible to external Kademlia programs.
const BLOB_PREFIX: &[u8] = b"/chinwag/blob/";
/// Prefix of a cell's key.
const CELL_PREFIX: &[u8] = b"/chinwag/cell/";

/// The expiry of a blob that only its pins keep. It is the earliest time, so any other expiry wins in a join.
pub(crate) const KEPT_BY_PINS_ONLY: Option<WallTime> = Some(WallTime::from_unix_ms(0));

#[derive(
    Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, derive_more::Display,
)]
pub enum RecordKey {
    #[display("blob {_0}")]
    Blob(BlobHash),
    /// A cell, by a chosen name. Keys with fields are refused here.
    Cell(#[serde(deserialize_with = "without_fields")] Key),
}

/// Whether a record is a blob or a cell. The two kinds can have different owners.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RecordKind {
    Blob,
    Cell,
}

fn without_fields<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Key, D::Error> {
    let key = Key::deserialize(deserializer)?;
    if key.has_fields() {
        return Err(serde::de::Error::custom("the key of a record has no fields"));
    }
    Ok(key)
}

impl RecordKey {
    /// The key as external Kademlia programs see it: `/chinwag/blob/` and 64 hexadecimal digits, or
    /// `/chinwag/cell/` and the name.
    pub fn to_bytes(&self) -> Vec<u8> {
        match self {
            RecordKey::Blob(hash) => [BLOB_PREFIX, hash.to_string().as_bytes()].concat(),
            RecordKey::Cell(key) => [CELL_PREFIX, key.as_str().as_bytes()].concat(),
        }
    }

    /// Parses a key; `None` if the key isn't a chinwag record key. The inverse of [`RecordKey::to_bytes`]:
    /// each key has one spelling, so upper-case digits are invalid.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        if let Some(name) = bytes.strip_prefix(CELL_PREFIX) {
            return std::str::from_utf8(name).ok()?.parse().ok().map(RecordKey::Cell);
        }
        let digits = std::str::from_utf8(bytes.strip_prefix(BLOB_PREFIX)?).ok()?;
        let key = RecordKey::Blob(digits.parse().ok()?);
        (key.to_bytes() == bytes).then_some(key)
    }

    pub(crate) fn kind(&self) -> RecordKind {
        match self {
            RecordKey::Blob(_) => RecordKind::Blob,
            RecordKey::Cell(_) => RecordKind::Cell,
        }
    }

    /// The record's position in the id space.
    pub fn id(&self) -> Id {
        Id::hash(&self.to_bytes())
    }
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, derive_more::Debug)]
pub enum Content {
    /// Immutable bytes, named by their hash.
    #[debug("{_0:?}")]
    Blob(Blob),
    /// A cell, or a change of one.
    #[debug("{_0:?}")]
    Cell(Cell),
}

/// A record as sent between members. It may be forged: see [`Record::validate`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    pub key: RecordKey,
    pub content: Content,
    /// For a blob, the member that put it. For a cell, the member whose quota it uses: see
    /// [`Cell::publisher`].
    pub publisher: NodeId,
    /// When each holder treats the record as expired, by its own wall clock; `None` for never,
    /// and for a tombstone.
    pub expires: Option<WallTime>,
    /// The minimum time for which the receiver keeps the record, regardless of its wall clock.
    pub ttl_ms: u64,
    /// The files that a blob belongs to. While it has pins, a blob doesn't expire.
    pub pins: Pins,
}

/// Why a record is invalid, regardless of the store's content.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// A blob's bytes don't match the hash in its key.
    #[error("the blob's bytes have the hash {actual}, not the one in its key")]
    WrongHash { actual: BlobHash },
    /// A blob under a name, or a cell under a hash.
    #[error("the record's value is of another kind than its key")]
    WrongKind,
    /// The value exceeds the size limit.
    #[error("a record of {len} bytes is too large")]
    TooLarge {
        /// The value's length in bytes.
        len: usize,
    },
    /// The cell contains nothing.
    #[error("the record is empty")]
    Empty,
    #[error("the record has expired {since_ms} ms ago")]
    Expired {
        /// Time since the record's expiry.
        since_ms: u64,
    },
}

impl Record {
    /// A record for a blob, kept for two days. See [`Record::until`].
    pub fn blob(bytes: impl Into<Blob>, publisher: NodeId, now: WallTime) -> Self {
        let bytes: Blob = bytes.into();
        let key = RecordKey::Blob(bytes.hash());
        let expires = Some(now.plus_ms(RECORD_TTL_MS_MAX));
        Record {
            key,
            content: Content::Blob(bytes),
            publisher,
            expires,
            ttl_ms: RECORD_TTL_MS_MAX,
            pins: Pins::default(),
        }
    }

    /// Makes a blob one of a file, which is kept until `pin` is released.
    pub fn pinned(self, pin: Dot) -> Self {
        Record { expires: KEPT_BY_PINS_ONLY, ttl_ms: 0, pins: Pins::from_iter([pin]), ..self }
    }

    /// When the record expires; `None` if it doesn't, or if it has pins.
    pub fn expiry(&self) -> Option<WallTime> {
        if self.pins.is_empty() { self.expires } else { None }
    }

    /// A record for a cell or a change of one.
    /// Without live items it is a tombstone; otherwise it expires with the cell.
    pub fn cell(key: Key, cell: Cell, now: WallTime) -> Self {
        let publisher = cell.publisher();
        let expires = cell.expires();
        let ttl_ms = if cell.is_deleted() { TOMBSTONE_TTL_MS_MAX } else { ms_until(expires, now) };
        Record {
            key: RecordKey::Cell(key),
            content: Content::Cell(cell),
            publisher,
            expires,
            ttl_ms,
            pins: Pins::default(),
        }
    }

    /// Sets the expiry of a blob. Has no effect on a cell, whose expiry follows from its items.
    pub fn until(mut self, expires: Option<WallTime>, now: WallTime) -> Self {
        if let Content::Blob(_) = self.content {
            self.expires = expires;
            self.ttl_ms = ms_until(expires, now);
        }
        self
    }

    pub fn is_tombstone(&self) -> bool {
        self.content.cell().is_some_and(Cell::is_deleted)
    }

    /// Whether the members named in a cell have signed their items and removals for this key and overlay.
    /// A blob has no signatures.
    pub fn verify(&self, verifier: &Verifier, overlay: OverlayId) -> bool {
        match (&self.key, &self.content) {
            (RecordKey::Cell(key), Content::Cell(cell)) => cell.verify(key, verifier, overlay),
            (RecordKey::Blob(_), Content::Cell(_)) => false,
            (_, Content::Blob(_)) => true,
        }
    }

    /// Checks the record's kind, size, expiry at `now` and hash.
    /// It hashes nothing: a [`Blob`] knows its hash.
    ///
    /// # Errors
    /// The first [`RecordError`] that applies.
    pub fn validate(mut self, now: WallTime) -> Result<ValidRecord, RecordError> {
        match (&self.key, &self.content) {
            (RecordKey::Blob(_), Content::Blob(_)) => {}
            (RecordKey::Cell(_), Content::Cell(cell)) if cell.is_empty() => return Err(RecordError::Empty),
            (RecordKey::Cell(_), Content::Cell(_)) => {}
            _ => return Err(RecordError::WrongKind),
        }

        let len = self.content.len();
        let len_max =
            if let Content::Cell(_) = self.content { JOINED_CELL_BYTES_MAX } else { BLOB_BYTES_MAX };
        if len > len_max {
            return Err(RecordError::TooLarge { len });
        }

        // These two fields aren't signed, so they are derived from the cell's content, which is.
        if let Content::Cell(cell) = &self.content {
            self.publisher = cell.publisher();
            self.expires = cell.expires();
        }

        if let Some(expires) = self.expiry()
            && expires <= now
        {
            return Err(RecordError::Expired { since_ms: now.unix_ms() - expires.unix_ms() });
        }
        if self.is_tombstone() {
            self.ttl_ms = self.ttl_ms.min(TOMBSTONE_TTL_MS_MAX);
        }

        if let (RecordKey::Blob(named), Content::Blob(bytes)) = (&self.key, &self.content) {
            let actual = bytes.hash();
            if actual != *named {
                return Err(RecordError::WrongHash { actual });
            }
        }
        Ok(ValidRecord(self))
    }
}

/// Milliseconds from `now` until `expires`; 0 if there is no expiry.
fn ms_until(expires: Option<WallTime>, now: WallTime) -> u64 {
    expires.map_or(0, |expires| expires.unix_ms().saturating_sub(now.unix_ms()))
}

impl Content {
    /// The cell; `None` for a blob.
    pub fn cell(&self) -> Option<&Cell> {
        if let Content::Cell(cell) = self { Some(cell) } else { None }
    }

    /// The content's length in bytes, approximate for a cell.
    pub fn len(&self) -> usize {
        match self {
            Content::Blob(bytes) => bytes.len(),
            Content::Cell(cell) => cell.weight(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// A record that has passed [`Record::validate`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ValidRecord(Record);

impl ValidRecord {
    pub fn into_record(self) -> Record {
        self.0
    }
}

impl std::ops::Deref for ValidRecord {
    type Target = Record;
    fn deref(&self) -> &Record {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cell::Edit;
    use crate::testing::{NOW, any_record, node, put, replica};
    use chinwag_crdt::{Dot, Hlc};
    use proptest::prelude::*;

    fn key(text: &str) -> Key {
        text.parse().unwrap()
    }

    #[test]
    fn constructed_records_are_valid() {
        let cell = put(1, 1, "x");
        let deleted = cell.plan(&Edit::Delete, Dot::new(replica(1), 2), Hlc::ZERO, None).unwrap();
        for record in [
            Record::blob(*b"hello", node(1), NOW),
            Record::blob(*b"hello", node(1), NOW).until(None, NOW),
            Record::cell(key("app/config"), cell, NOW),
            Record::cell(key("app/config"), deleted, NOW),
        ] {
            assert_eq!(record.clone().validate(NOW).map(ValidRecord::into_record), Ok(record));
        }
    }

    #[test]
    fn validation_gives_a_distinct_error_for_each_kind_of_invalid_record() {
        let blob = Record::blob(*b"hello", node(1), NOW);
        let cell = |cell| Record::cell(key("k"), cell, NOW);

        let forged = Record { content: Content::Blob((*b"hellp").into()), ..blob.clone() };
        let actual = BlobHash::of(b"hellp");
        assert_eq!(forged.validate(NOW), Err(RecordError::WrongHash { actual }));

        let misfiled = Record { key: RecordKey::Cell(key("k")), ..blob.clone() };
        assert_eq!(misfiled.validate(NOW), Err(RecordError::WrongKind));
        let misfiled = Record { content: Content::Cell(put(1, 1, "x")), ..blob.clone() };
        assert_eq!(misfiled.validate(NOW), Err(RecordError::WrongKind));
        assert_eq!(cell(Cell::new()).validate(NOW), Err(RecordError::Empty));

        assert!(Record::blob(vec![0; BLOB_BYTES_MAX], node(1), NOW).validate(NOW).is_ok());
        let len = BLOB_BYTES_MAX + 1;
        let large = Record::blob(vec![0; len], node(1), NOW);
        assert_eq!(large.validate(NOW), Err(RecordError::TooLarge { len }));

        let past = blob.until(Some(NOW), NOW);
        assert_eq!(past.validate(NOW), Err(RecordError::Expired { since_ms: 0 }));
        let deleted = put(1, 1, "x").plan(&Edit::Delete, Dot::new(replica(1), 2), Hlc::ZERO, None).unwrap();
        let kept = Record { expires: Some(NOW), ttl_ms: u64::MAX, ..cell(deleted) }.validate(NOW).unwrap();
        assert_eq!((kept.expires, kept.ttl_ms), (None, TOMBSTONE_TTL_MS_MAX), "the bound of a tombstone");
    }

    #[test]
    fn record_keys_have_one_encoding() {
        let hash = BlobHash::of(b"hello");
        let spelled = format!("/chinwag/blob/{hash}");
        assert_eq!(RecordKey::from_bytes(spelled.as_bytes()), Some(RecordKey::Blob(hash)));
        for bad in [&spelled[..40], &spelled.to_uppercase(), "/chinwag/cell/", "/other/x", ""] {
            assert_eq!(RecordKey::from_bytes(bad.as_bytes()), None, "{bad}");
        }
        assert_eq!(RecordKey::from_bytes(b"/chinwag/cell/a/b"), Some(RecordKey::Cell(key("a/b"))));
    }

    #[test]
    fn a_record_key_with_a_field_is_refused() {
        let decode = |key: Key| {
            let bytes = chinwag_base::codec::encode(&RecordKey::Cell(key));
            chinwag_base::codec::decode::<1_000, RecordKey>(&bytes)
        };
        let key: Key = "user".parse().unwrap();
        assert_eq!(decode(key.clone()), Ok(RecordKey::Cell(key.clone())));
        assert!(decode(key.field("name").unwrap()).is_err());
    }

    proptest! {
        /// Decoding arbitrary bytes, or a real record with one byte changed, either fails or gives a record
        /// that survives a round trip.
        #[test]
        fn arbitrary_bytes_decode_to_a_record_that_round_trips_or_are_refused(
            noise in proptest::collection::vec(prop_oneof![any::<u8>(), 0..4_u8], 0..150),
            real in any_record(),
            at: prop::sample::Index,
            to: u8,
        ) {
            use chinwag_base::codec;
            let mut damaged = codec::encode(&real);
            let at = at.index(damaged.len());
            damaged[at] = to;
            for bytes in [noise, damaged] {
                if let Ok(record) = codec::decode::<65_536, Record>(&bytes) {
                    let again = codec::decode::<65_536, Record>(&codec::encode(&record));
                    prop_assert_eq!(again.as_ref(), Ok(&record));
                    let _ = record.validate(NOW);
                }
                let _ = codec::decode::<65_536, crate::IndexEntry>(&bytes);
                let _ = codec::decode::<65_536, crate::Message>(&bytes);
                if let Some(key) = RecordKey::from_bytes(&bytes) {
                    prop_assert_eq!(key.to_bytes(), bytes);
                }
            }
        }

        #[test]
        fn validated_records_satisfy_all_invariants(record in any_record()) {
            if let Ok(valid) = record.validate(NOW) {
                prop_assert!(valid.content.len() <= JOINED_CELL_BYTES_MAX);
                prop_assert!(valid.expires.is_none_or(|expires| expires > NOW));
                prop_assert!(!valid.is_tombstone() || valid.ttl_ms <= TOMBSTONE_TTL_MS_MAX);
                if let (RecordKey::Blob(hash), Content::Blob(bytes)) = (&valid.key, &valid.content) {
                    prop_assert_eq!(BlobHash::of(bytes), *hash);
                }
                prop_assert_eq!(RecordKey::from_bytes(&valid.key.to_bytes()), Some(valid.key.clone()));
            }
        }
    }
}
