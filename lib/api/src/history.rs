//! The recorded states of the members, and the latest changes with the members that have them.

use crate::bytes::Base64;
use crate::event::AppliedOp;
use chinwag_base::{Generation, NodeId};
use serde::{Deserialize, Serialize};

/// The query of `GET /v1/timeline`. Without a query, the reply is the full history.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HistoryQuery {
    /// The last second that the client has, in Unix seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since_unix_s: Option<u64>,
    /// The `rows_rev` (revision of the list of members) of the client's copy.
    /// If the daemon's `rows_rev` differs, the reply is the full history.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rows: Option<u64>,
}

/// `GET /v1/timeline`: the state of each member in each of the last 900 seconds and 1,440 minutes, as this
/// daemon saw it.
///
/// A state is one byte, a `chinwag_base::MemberHealth`. The byte of a minute is the highest of its seconds,
/// so a fault of one second remains visible.
///
/// | byte | state |
/// |---|---|
/// | `0x00` | nothing recorded: the daemon was off or paused, or did not know the member |
/// | `0x01` | this machine slept; only in the daemon's own row |
/// | `0x10` | stopped |
/// | `0x20` | alive, according to other members; this daemon is not connected to it |
/// | `0x30` | in sync |
/// | `0x31` to `0x3f` | behind: a write has been missing for a second or longer; the low half is 1 + log₂ of their number |
/// | `0x40` to `0x4f` | alive, but silent for some seconds, or this daemon has no connection left; the low half is φ |
/// | `0x50` to `0x5e` | suspected; the low half is φ |
/// | `0x5f` | unreachable: down, but no other member has confirmed that |
/// | `0x60` | down |
///
/// At most 256 members have a row: this daemon, then members with a fault, then connected ones. The present
/// second is left out until it is over. The minutes survive a restart, but after a crash up to nine of them
/// show as not recorded.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum History {
    /// The full history.
    Whole(WholeHistory),
    /// The seconds after `after`, if the list of members is unchanged.
    Since(HistorySince),
}

/// The full history.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WholeHistory {
    /// The name of the daemon.
    pub name: String,
    /// The daemon's generation, in hexadecimal.
    #[serde(with = "crate::status::generation")]
    pub generation: Generation,
    /// The revision of the list of members that have a row of states. It changes when a member's row is added
    /// or removed, after a sleep, and with each start of the daemon.
    pub rows_rev: u64,
    /// The members that have a row, in the order of the rows.
    pub members: Vec<HistoryMember>,
    /// The members' states in each of the last 900 complete seconds, at most.
    pub seconds: HistoryRows,
    /// The members' states in each of the last 1,440 complete minutes, at most.
    /// A minute has the worst state of its seconds.
    pub minutes: HistoryRows,
}

/// A member that has its own row in the history.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryMember {
    /// The member's name.
    pub name: String,
    /// The member's id.
    pub id: NodeId,
}

/// A row for each member, with a byte for each second or minute, the oldest first.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct HistoryRows {
    /// The start of the first second or minute.
    pub from_unix_s: u64,
    /// The states of each member.
    pub rows: Vec<Base64>,
    /// The number of changes that became visible in each second or minute, capped at 255.
    pub writes: Base64,
    /// For each second or minute, the worst state among the members that have no row.
    pub others: Base64,
}

/// The history since a given second.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistorySince {
    /// The revision of the list of members, the same as in the query.
    pub rows_rev: u64,
    /// The members' states in the seconds after `after`.
    pub seconds: HistoryColumns,
}

/// A column for each second, with a byte for each member that has a row.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct HistoryColumns {
    /// The time of the first column.
    pub from_unix_s: u64,
    /// The states of each second, in the order of the members.
    pub columns: Vec<Base64>,
    /// The number of changes that became visible in each second, capped at 255.
    pub writes: Base64,
    /// For each second, the worst state among the members that have no row.
    pub others: Base64,
}

/// The query of `GET /v1/writes`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WritesQuery {
    /// The maximum number of changes to return; the daemon keeps 256.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<u32>,
}

/// `GET /v1/writes`: the latest changes that became visible on this daemon, newest first.
///
/// The daemon keeps 256 changes, and names them as a watch does. It cuts a value after 128 bytes, and
/// `lacked_by` after 8 names.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Writes {
    /// The changes.
    pub writes: Vec<LatestWrite>,
}

/// A change, and the members that have it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LatestWrite {
    /// The time at which the change became visible, by this daemon's clock.
    pub at_unix_ms: u64,
    /// The key.
    pub key: String,
    /// The path of the changed field; empty for the key itself.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub field: Vec<String>,
    /// The operation and its result. A long value is truncated. A `merge` has the written value, even if a
    /// concurrent one wins.
    #[serde(flatten)]
    pub what: AppliedOp,
    /// Whether the value is truncated.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cut: bool,
    /// The name of the member that made the write.
    pub origin: String,
    /// Whether the write came by a state transfer, which has skipped the writes that it replaced.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub transferred: bool,
    /// The number of members known to have the write, including this daemon.
    pub on: u64,
    /// The number of all members, online or not. With `after_ms`, both counts are those of that time.
    pub of: u64,
    /// The time from the write, by its writer's clock, until this daemon knew that all members had the write.
    /// Null while any member lacks the write.
    pub after_ms: Option<u64>,
    /// The names of members that are not known to have the write. A long list is truncated.
    #[serde(default)]
    pub lacked_by: Vec<String>,
    /// The counts at earlier times, oldest first. Empty if they have always been the present ones.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stages: Vec<WriteStage>,
}

/// The members that were known to have a change, from one time until the next stage. The daemon samples them
/// each second until all members have the change, and keeps the last 16 stages. With many such changes among more
/// than 16 members, the samples are several seconds apart.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteStage {
    /// The beginning of the stage, by this daemon's clock.
    pub since_unix_ms: u64,
    /// The number of members known to have the write, including this daemon.
    pub on: u64,
    /// The number of all members, online or not.
    pub of: u64,
    /// The names of members that were not known to have the write. A long list is truncated.
    pub lacked_by: Vec<String>,
}
