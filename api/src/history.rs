//! The recorded states of the members, and the latest changes with the members that have them.

use crate::bytes::Base64;
use crate::event::What;
use chinwag_base::{Generation, NodeId};
use serde::{Deserialize, Serialize};

/// The query of `GET /v1/history`: everything without it, else what came after a second.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HistoryQuery {
    /// The last second that the client has, in Unix seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<u64>,
    /// The `rows_rev` that the client has. If it has changed, the reply has everything again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rows: Option<u64>,
}

/// `GET /v1/history`: the state of each member in each of the last 900 seconds and 1,440 minutes, as this daemon saw it. A
/// state is one byte, a `chinwag_base::Mark`: `0x00` nothing recorded, `0x10` stopped, `0x20` alive as others say, `0x30` in
/// sync, `0x31` to `0x3f` behind, `0x40` not heard, `0x50` suspected, `0x60` down.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum History {
    /// Everything that is recorded.
    Whole(WholeHistory),
    /// The seconds after the one that was asked for; the rows are the same as before.
    Since(HistorySince),
}

/// Everything that is recorded.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WholeHistory {
    /// The name of the daemon.
    pub name: String,
    /// Its process life, in hexadecimal.
    #[serde(with = "crate::status::generation")]
    pub generation: Generation,
    /// Changes when a member gets a row or loses it, and with each start of the daemon.
    pub rows_rev: u64,
    /// The members that have a row, in the order of the rows.
    pub members: Vec<HistoryMember>,
    /// Complete seconds, at most 900.
    pub seconds: HistoryRows,
    /// Complete minutes, at most 1,440. The mark of a minute is the worst of its seconds.
    pub minutes: HistoryRows,
}

/// A member that has a row.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryMember {
    /// Its name.
    pub name: String,
    /// Its id.
    pub id: NodeId,
}

/// A row for each member, with a byte for each second or minute, the oldest first.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct HistoryRows {
    /// When the first byte begins.
    pub from_unix_s: u64,
    /// The marks of each member.
    pub rows: Vec<Base64>,
    /// How many changes became visible on the daemon, 255 at most.
    pub writes: Base64,
    /// The worst mark of all members that have no row.
    pub others: Base64,
}

/// What was recorded since a second.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistorySince {
    /// As in the request.
    pub rows_rev: u64,
    /// The new seconds.
    pub seconds: HistoryColumns,
}

/// A column for each second, with a byte for each member that has a row.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct HistoryColumns {
    /// When the first column begins.
    pub from_unix_s: u64,
    /// The marks of each second, in the order of the members.
    pub columns: Vec<Base64>,
    /// How many changes became visible on the daemon, 255 at most.
    pub writes: Base64,
    /// The worst mark of all members that have no row.
    pub others: Base64,
}

/// The query of `GET /v1/writes`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WritesQuery {
    /// At most so many; the daemon keeps 256.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<u32>,
}

/// `GET /v1/writes`: the latest changes that became visible on this daemon, newest first.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Writes {
    /// The changes.
    pub writes: Vec<LatestWrite>,
}

/// A change, and the members that have it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LatestWrite {
    /// When it became visible here, by this daemon's clock.
    pub at_unix_ms: u64,
    /// The key.
    pub key: String,
    /// The field of it that changed: the names down to it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub field: Vec<String>,
    /// What happened. A long value is cut.
    #[serde(flatten)]
    pub what: What,
    /// Whether the value was cut.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cut: bool,
    /// The name of the member that wrote it.
    pub origin: String,
    /// How many members have it, as far as this daemon knows; this one is counted.
    pub on: u64,
    /// How many members there are, online or not.
    pub of: u64,
    /// The time from the write, by its writer's clock, until this daemon knew that all members have it. Null while a member
    /// lacks it.
    pub after_ms: Option<u64>,
    /// The names of members that are not known to have it; of many only some.
    #[serde(default)]
    pub lacked_by: Vec<String>,
}
