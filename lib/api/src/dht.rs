//! Requests and replies for the DHT.
//!
//! A *cell* has a key that its writer chooses; a *blob* is addressed by the BLAKE3 hash of its bytes. A
//! record's *owners* are the members nearest to it by XOR distance. A reply can list the members that were
//! contacted, each with its timing and its response ([`DhtTraceEntry`]).

use crate::bytes::{self, Bytes};
use crate::cell::Content;
use crate::failure::Failure;
use crate::json;
use crate::kad::DhtLookup;
use crate::write::Wait;
use chinwag_base::key::printable;
use chinwag_base::{BlobHash, NodeId};
use serde::{Deserialize, Serialize};
use std::fmt;

/// `POST /v1/dht/write`: one change of one cell, durable on a quorum of its owners before the answer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DhtWrite {
    /// The cell's key.
    pub key: String,
    /// The operation.
    #[serde(flatten)]
    pub op: DhtOp,
    /// The ttl of the written value; it never expires if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl_ms: Option<u64>,
    /// The owners that must store the write durably, counted as [`Wait`] counts members; a majority of those
    /// online if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wait: Option<Wait>,
    /// The timeout for the quorum. If it is given, `wait` awaits offline members too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout_ms: Option<u64>,
    /// Whether the reply lists the members that were asked.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub trace: bool,
    /// Find the owners by a Kademlia lookup, even if the member list is complete.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lookup: bool,
    /// For a delete: save the value first, in the reply's `undo_file`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub undo: bool,
}

/// An operation on a DHT cell, tagged by `"op"` in JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "snake_case")]
pub enum DhtOp {
    /// Sets a register.
    Set {
        /// The value.
        #[serde(flatten, with = "bytes::field")]
        value: Bytes,
    },
    /// Deletes the cell.
    Del {},
}

impl DhtWrite {
    /// A write with the default quorum and timeout, and without a ttl.
    pub fn new(key: impl Into<String>, op: DhtOp) -> Self {
        DhtWrite {
            key: key.into(),
            op,
            ttl_ms: None,
            wait: None,
            timeout_ms: None,
            trace: false,
            lookup: false,
            undo: false,
        }
    }

    /// Parses a request's body. A field that doesn't belong to the operation is an error.
    /// (serde cannot deny unknown fields where an enum is flattened.)
    ///
    /// # Errors
    /// A [`Kind::BadRequest`](crate::Kind::BadRequest) that names the invalid part.
    pub fn from_json(body: &[u8]) -> Result<Self, Failure> {
        const COMMON_FIELDS: [&str; 7] = ["op", "key", "ttl_ms", "wait", "timeout_ms", "trace", "lookup"];
        const EXAMPLE: &str = r#"{"op":"set","key":"motto","value":"hello"}"#;
        let json: serde_json::Value = json::parse(body)?;
        let has_value = json["op"] != "del";
        let is_known = |field: &str| {
            let own: &[&str] = if has_value { &["value", "value_base64"] } else { &["undo"] };
            COMMON_FIELDS.contains(&field) || own.contains(&field)
        };
        if let Some(unknown) = json.as_object().into_iter().flat_map(|o| o.keys()).find(|f| !is_known(f)) {
            return Err(json::invalid_body(format!("there is no field `{}` here", printable(unknown))));
        }
        if let Some(why) = json.get("value").and_then(|value| json::value_type_error("value", value)) {
            return Err(json::invalid_body(why));
        }
        serde_json::from_value(json).map_err(|error| json::invalid_body(json::explain(&error)).hint(EXAMPLE))
    }
}

/// The reply to `POST /v1/dht/write`, sent once a quorum has stored the write.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct DhtWritten {
    /// The cell's key.
    pub key: String,
    /// False if the key to delete was absent, so that nothing was written.
    pub changed: bool,
    /// The number of members that have confirmed storing the write durably, at most `owners`.
    pub holders: u64,
    /// The number of owners that the record has while every member is online.
    pub owners: u64,
    /// Whether `wait` was met. If not, too few members have confirmed the write, which still stands.
    pub met: bool,
    /// The names of the offline members, if the record has fewer owners because of them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub offline: Vec<String>,
    /// The names of the members that did not answer, and were not waited for because they are not alive.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub silent: Vec<String>,
    /// The duration of the request.
    pub after_ms: f64,
    /// The expiry time; absent if it never expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_unix_ms: Option<u64>,
    /// The members that were contacted, if the request set `trace`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub trace: Vec<DhtTraceEntry>,
    /// The Kademlia lookup, if one ran and the request set `lookup` or `trace`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lookup: Option<DhtLookup>,
    /// With `undo`: the file on the daemon's machine that has the deleted value, as a line of an export.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undo_file: Option<std::path::PathBuf>,
}

/// The query of `GET /v1/dht/cells/KEY`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DhtCellQuery {
    /// The number of owners that must respond; a majority if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quorum: Option<u32>,
    /// Include a register's `siblings` even if the register has only one value.
    /// The flag needs no value: `?siblings`.
    #[serde(default, deserialize_with = "crate::paths::flag", skip_serializing_if = "std::ops::Not::not")]
    pub siblings: bool,
    /// List the members that were asked.
    #[serde(default, deserialize_with = "crate::paths::flag", skip_serializing_if = "std::ops::Not::not")]
    pub trace: bool,
    /// The timeout for the quorum. If it is given, `quorum` awaits offline members too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout_ms: Option<u64>,
    /// Find the owners by a Kademlia lookup, even if the member list is complete.
    #[serde(default, deserialize_with = "crate::paths::flag", skip_serializing_if = "std::ops::Not::not")]
    pub lookup: bool,
}

/// The reply to `GET /v1/dht/cells/KEY`: the owners' copies, merged.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct DhtCell {
    /// The key.
    pub key: String,
    /// The type and the value.
    #[serde(flatten)]
    pub content: Content,
    /// The expiry time; null if it never expires.
    pub expires_unix_ms: Option<u64>,
    /// The names of the members that did not answer, and were not waited for because they are not alive.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub silent: Vec<String>,
    /// The duration of the request.
    pub after_ms: f64,
    /// The members that were contacted, if the request set `trace`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub trace: Vec<DhtTraceEntry>,
    /// The Kademlia lookup, if one ran and the request set `lookup` or `trace`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lookup: Option<DhtLookup>,
}

/// `GET /v1/dht/find/cell/KEY` and `GET /v1/dht/find/blob/HASH`: the members that store a record.
///
/// The reply lists each member that was asked, the nearest first. A record that no member holds is not an
/// error.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct DhtFound {
    /// The record's Kademlia key: `/chinwag/cell/NAME` or `/chinwag/blob/HASH`.
    pub record: String,
    /// The record's position in Kademlia's id space: the SHA-256 of `record`, as 64 hexadecimal digits.
    pub position: String,
    /// The number of the record's owners, all of which are online.
    pub owners: u64,
    /// The names of the offline members, if the record has fewer owners because of them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub offline: Vec<String>,
    /// The number of contacted members that store the record, including those that are not its owners.
    pub holders: u64,
    /// The duration of the request.
    pub after_ms: f64,
    /// The members that were contacted, the nearest first.
    pub asked: Vec<DhtTraceEntry>,
    /// If no contacted member stores the record: the names of the members that may have the record but could
    /// not be asked.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unasked: Vec<String>,
    /// The Kademlia lookup, if one ran.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lookup: Option<DhtLookup>,
}

/// The request to one member, and its response.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct DhtTraceEntry {
    /// The member's name.
    pub name: String,
    /// The member's id.
    pub id: NodeId,
    /// The number of members that are nearer to the record by XOR distance.
    pub rank: u64,
    /// Whether the member owns the record. A non-owner is contacted in place of an owner that is slow to
    /// respond.
    pub owner: bool,
    /// The time from the start of the operation until the member was contacted.
    pub after_us: u64,
    /// The member's response time; null while it has not responded.
    pub took_us: Option<u64>,
    /// The member's response.
    pub response: DhtResponse,
    /// The reason for a refusal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
}

/// The response of a contacted member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DhtResponse {
    /// No response yet.
    Waiting,
    /// No response within the usual round trip, so another member was contacted too.
    Late,
    /// The member is not connected.
    Unreachable,
    /// The member stored the write durably.
    Stored,
    /// The member has the record.
    Holds,
    /// The member had an older copy, and was sent the update.
    Stale,
    /// The member has a tombstone for the record.
    Deleted,
    /// The member doesn't have the record.
    Absent,
    /// The member refused the request.
    Refused,
}

impl DhtResponse {
    /// Whether the member has the record.
    pub const fn holds(self) -> bool {
        matches!(self, DhtResponse::Stored | DhtResponse::Holds | DhtResponse::Stale)
    }
}

/// Writes the variant's name as it appears in JSON.
impl fmt::Display for DhtResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == DhtResponse::Unreachable { f.write_str("not connected") } else { self.serialize(f) }
    }
}

/// The query of `POST /v1/dht/blobs`, whose body is the blob.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DhtBlobQuery {
    /// The ttl of the blob; it never expires if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl_ms: Option<u64>,
    /// As [`DhtWrite::wait`], but without a timeout the blob is refused if too few members are online.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wait: Option<Wait>,
    /// The timeout for the quorum. If it is given, `wait` awaits offline members too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout_ms: Option<u64>,
    /// Find the owners by a Kademlia lookup, even if the member list is complete.
    #[serde(default, deserialize_with = "crate::paths::flag", skip_serializing_if = "std::ops::Not::not")]
    pub lookup: bool,
}

/// The query of `GET /v1/dht/blobs/HASH` and of `GET /v1/dht/find/…`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DhtTimeQuery {
    /// The timeout of the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout_ms: Option<u64>,
    /// Find the owners by a Kademlia lookup, even if the member list is complete.
    #[serde(default, deserialize_with = "crate::paths::flag", skip_serializing_if = "std::ops::Not::not")]
    pub lookup: bool,
}

/// The reply to `POST /v1/dht/blobs`, sent once a quorum has stored the blob.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct DhtBlob {
    /// The blob's hash, which is its address in the DHT.
    pub hash: BlobHash,
    /// The number of members that have confirmed storing the blob durably, at most `owners`.
    pub holders: u64,
    /// The number of owners that the blob has while every member is online.
    pub owners: u64,
    /// The names of the members that did not answer, and were not waited for because they are not alive.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub silent: Vec<String>,
    /// The duration of the request.
    pub after_ms: f64,
    /// The expiry time; absent if it never expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_unix_ms: Option<u64>,
}

/// The maximum number of records in one page.
pub const DHT_PAGE_MAX: u32 = 256;

/// The query of `GET /v1/dht/records`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DhtRecordsQuery {
    /// A [`Pattern`](crate::Pattern) that selects records by key or hash; all records if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pattern: Option<String>,
    /// Only records whose key or hash contains this text, in which no character is special.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub contains: Option<String>,
    /// Only records of this type.
    #[serde(
        default,
        deserialize_with = "crate::paths::optional_word",
        skip_serializing_if = "Option::is_none"
    )]
    pub kind: Option<DhtKind>,
    /// The page size, capped at [`DHT_PAGE_MAX`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<u32>,
    /// Where the page starts. Pass the `next` of the previous page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
}

/// The reply to `GET /v1/dht/records`: one page of this daemon's own records, in the order of their Kademlia
/// ids.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DhtRecords {
    /// The records.
    pub records: Vec<DhtRow>,
    /// The value to pass as `cursor` to get the next page; null on the last page.
    pub next: Option<String>,
    /// The names of the members that are offline or leaving, and may have records that no owner has received.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unasked: Vec<String>,
}

/// One record that the answering daemon stores.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DhtRow {
    /// The key of a cell.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The hash of a blob.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hash: Option<BlobHash>,
    /// The record's type.
    pub kind: DhtKind,
    /// The record's size; an estimate for a cell.
    pub bytes: u64,
    /// The number of members nearer to the record than this daemon. Null if this daemon is not an owner, in
    /// which case it drops the record once all owners have a copy.
    pub rank: Option<u64>,
    /// The expiry time; null if it never expires.
    pub expires_unix_ms: Option<u64>,
    /// The name of the member that published the record.
    pub publisher: String,
}

/// The type of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DhtKind {
    /// Bytes addressed by their hash.
    Blob,
    /// A cell with a value, or with several after concurrent puts.
    Register,
    /// A deleted cell, kept until no old copy can return.
    Tombstone,
}

impl fmt::Display for DhtKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            DhtKind::Blob => "blob",
            DhtKind::Register => "register",
            DhtKind::Tombstone => "deleted",
        })
    }
}

/// The DHT's counters in the reply to `GET /v1/status`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct DhtStatus {
    /// Number of records that this daemon stores.
    pub records: u64,
    /// The total size of the stored records.
    pub bytes: u64,
    /// Number of members that can own records, including this daemon.
    pub owners: u64,
    /// Records that are still to be compared with other owners or passed on to them.
    pub pending_handoffs: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dht_write_with_an_unknown_field_is_refused() {
        let refused = |body: &str| DhtWrite::from_json(body.as_bytes()).unwrap_err();
        for (body, word) in [
            (r#"{"op":"set","key":"k","value":"v","expire_ms":1}"#, "expire_ms"),
            (r#"{"op":"del","key":"k","value":"v"}"#, "value"),
            (r#"{"op":"jump","key":"k"}"#, "jump"),
            (r#"{"op":"set","key":"k"}"#, "value"),
            ("[]", "an object is expected"),
        ] {
            let failure = refused(body);
            assert_eq!(failure.kind, crate::Kind::BadRequest);
            assert!(failure.because[0].contains(word), "{failure}");
        }
    }
}
