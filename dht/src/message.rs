//! The messages that the DHTs of two members exchange. All use the *bulk lane*, the stream of a connection
//! that carries large messages.
//!
//! | purpose | request | answer |
//! |---|---|---|
//! | store a record | `Put` | `PutReply`, perhaps after `Staged` |
//! | keep a blob that the receiver may have | `Pin` | as for `Put`, or `BlobMissing` |
//! | read a record | `Get` | `GetReply` |
//! | find out whether two owners differ | `Compare` | `Compare`, if they do |
//! | find the records that an owner lacks | `Offer` | `Missing`, perhaps after `OfferDeferred` |
//! | find the holders of many blobs | `Census` | `CensusReply` |
//! | wait until all records are on their owners | `HandoffQuery` | `HandoffReport` |
//!
//! `Space`, `Receiving`, `Progress`, `PauseHandoff` and `ResumeHandoff` have no answer. The
//! [crate's documentation](crate) explains the terms.

mod handoff_progress;

pub use handoff_progress::{HandoffProgress, HandoffQuery, HandoffReport};

use crate::distance::Id;
use crate::pinned_blob::PinnedBlob;
use crate::receptions::Reception;
use crate::record::{Record, RecordKey};
use crate::space::Space;
use chinwag_base::limits::OFFER_RECORDS_MAX;
use chinwag_base::{Digest, NodeId};
use serde::{Deserialize, Deserializer, Serialize, de};

/// Matches a reply to its request, like Kademlia's RPC id. Unique per sender and connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct RpcId(pub u64);

/// A message between two members' DHTs.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Message {
    /// Store this record. Answered by [`Message::PutReply`] once it is durable.
    Put {
        /// Repeated in the reply.
        rpc: RpcId,
        /// A record, or a change of a cell.
        record: Record,
        /// Whether an owner forwards the record in a handoff or read repair.
        /// Otherwise the sender is the record's publisher.
        forwarded: bool,
    },
    PutReply {
        rpc: RpcId,
        result: PutResult,
    },
    Get {
        /// Repeated in the reply.
        rpc: RpcId,
        key: RecordKey,
        /// Whether the whole record or only its digest is requested.
        want: Want,
    },
    GetReply {
        rpc: RpcId,
        /// The record, if any.
        result: GetResult,
    },
    /// The digest sum of all records that both sender and receiver own. A receiver with a different sum
    /// offers its records.
    Compare {
        records: u64,
        /// The sum of their digests.
        digest: Digest,
        /// Whether the set of members has just changed. Otherwise a difference may be a put in progress, and
        /// is checked again first.
        urgent: bool,
        /// Whether this message answers a `Compare` with a different sum.
        /// Such an answer isn't answered again.
        answer: bool,
        /// Whether the sender is leaving, and therefore no owner.
        leaving: bool,
        /// Whether the sender may hold records that its sums don't cover.
        strays: bool,
    },
    /// Offers records by id and digest. Answered by [`Message::Missing`].
    Offer {
        /// Repeated in the reply.
        rpc: RpcId,
        records: OfferedRecords,
        /// Whether the sender is leaving. Repeated here, because a full lane may have dropped its `Compare`.
        leaving: bool,
    },
    /// Requests the offered records that the sender lacks or has in another version.
    Missing {
        /// The id of the offer.
        rpc: RpcId,
        /// Indices of the requested records in the offer, ascending.
        positions: Vec<u16>,
    },
    /// The sender's room for blobs: after connecting, when it changes, and with each regular comparison.
    Space(Space),
    /// A client waits until the receiver has handed off its records. Answered by [`Message::HandoffReport`].
    HandoffQuery(HandoffQuery),
    HandoffReport(HandoffReport),
    /// A [`Message::Put`] of a blob that the receiver may have, without the bytes. The receiver verifies its
    /// copy, and answers as for that put. Without one it answers [`Message::BlobMissing`], or refuses if it
    /// wouldn't keep the bytes.
    Pin {
        /// Repeated in the reply.
        rpc: RpcId,
        blob: PinnedBlob,
        /// As in [`Message::Put`].
        forwarded: bool,
        /// A member from which the receiver fetches the blob if it has no copy.
        holder: Option<NodeId>,
    },
    /// The sender of this answer to a [`Message::Pin`] has no intact copy, and needs the bytes.
    BlobMissing {
        rpc: RpcId,
    },
    /// The file whose chunks the sender is receiving, repeated while that lasts; `None` at the end.
    Receiving(Option<Reception>),
    /// Bytes of the receiver's bulk frames are arriving at the sender, which is therefore not late. Or the
    /// bytes are those of a chunk that the receiver's pin has told the sender to fetch.
    Progress,
    /// The sender answers this offer later, because another member is sending it some of the records.
    /// Repeated while that lasts.
    OfferDeferred {
        rpc: RpcId,
    },
    /// This put or pin has arrived and waits for the disk, which has room for more. So the receiver may send
    /// its next record before the [`Message::PutReply`]. Nothing is durable yet.
    Staged {
        rpc: RpcId,
    },
    /// Hand off no further blob to the sender, which needs its link for keys. Repeated while that lasts.
    PauseHandoff,
    /// Withdraws a [`Message::PauseHandoff`].
    ResumeHandoff,
    /// Asks which of these blobs the receiver has.
    Census {
        /// Repeated in the reply.
        rpc: RpcId,
        /// The first eight bytes of each blob's id.
        blobs: Vec<u64>,
    },
    CensusReply {
        rpc: RpcId,
        /// In the order of the question.
        held: Vec<bool>,
    },
}

impl Message {
    /// The record that the message carries, if any.
    pub fn record(&self) -> Option<&Record> {
        match self {
            Message::Put { record, .. }
            | Message::PutReply { result: PutResult::Merged(record), .. }
            | Message::GetReply { result: GetResult::Record(record), .. } => Some(record),
            _ => None,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum PutResult {
    /// The put is durable, and the owner's cell contains nothing that the put hadn't seen.
    Durable,
    /// The put is durable, but the owner's cell has values that the put hadn't seen.
    /// Contains the whole cell, so that the writer can replace those values too.
    Merged(Record),
    Refused(Refusal),
}

/// Why an owner refuses a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    /// The record is invalid or exceeds a limit. The reason is text, because the two members may run
    /// different versions.
    #[error("{0}")]
    Record(Text),
    /// Too many pending disk operations.
    #[error("its disk is busy")]
    Busy,
    #[error("its disk refused: {0}")]
    Disk(Text),
    /// The record names another publisher than its sender.
    #[error("a record is put by its publisher")]
    Publisher,
    /// The owner is leaving the overlay, and the record would be lost when it is gone.
    #[error("it is leaving the overlay")]
    Leaving,
    /// The owner has no room for the blob. Also reported for an owner that wasn't asked,
    /// because it has announced that.
    #[error("its storage for files is full")]
    Full,
    #[error("by its clock the record has expired")]
    Expired,
    /// The answer to a [`Message::Pin`] of a blob that no file needs from this sender. It confirms no copy.
    #[error("by its keys the chunk's file is removed")]
    Unneeded,
}

/// A short text from a peer: at most [`Text::BYTES_MAX`] bytes are kept.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(transparent)]
pub struct Text(String);

impl Text {
    pub const BYTES_MAX: usize = 240;

    /// The text, truncated at a character boundary.
    pub fn new(text: impl Into<String>) -> Self {
        let mut text = text.into();
        text.truncate(text.floor_char_boundary(Text::BYTES_MAX));
        Text(text)
    }
}

impl std::fmt::Display for Text {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&chinwag_base::key::printable(&self.0))
    }
}

impl<'de> Deserialize<'de> for Text {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer).map(Text::new)
    }
}

/// The part of a record that a get requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Want {
    Record,
    /// The record's digest, without a blob's bytes.
    Digest,
    /// A blob's digest, once the owner has read its bytes from disk and checked their hash.
    /// Hidden blobs are checked too.
    Verified,
}

/// An owner's answer to a read.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum GetResult {
    /// The record, which may be a tombstone.
    Record(Record),
    /// The digest of an existing record.
    Digest(Digest),
    Absent,
    /// The owner can't answer.
    Refused(Refusal),
}

/// The records of one offer, at most [`OFFER_RECORDS_MAX`].
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(transparent)]
pub struct OfferedRecords(pub Vec<(Id, Digest)>);

impl<'de> Deserialize<'de> for OfferedRecords {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let records = Vec::deserialize(deserializer)?;
        if records.len() > OFFER_RECORDS_MAX {
            return Err(de::Error::custom("an offer of too many records"));
        }
        Ok(OfferedRecords(records))
    }
}
