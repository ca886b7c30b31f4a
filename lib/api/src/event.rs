//! Changes to keys and log events as they happen, over server-sent events.
//!
//! A stream starts with an event `ready`, once the subscription is active; with `?current`, a `cell` for each
//! key comes before it. `GET /v1/watch` then sends `change` events, each with its [`Position`]. A client that
//! reconnects with a position receives the changes after that position. If those changes are no longer kept,
//! or if the client has fallen too far behind, the client gets `reset`, then a `cell` with the current
//! content of each key, then `ready` again. `GET /v1/events` sends `event`; past events, if requested, come
//! before `ready`. The data of each server-sent event is one JSON object with its schema.
//!
//! A daemon makes a [`LogEvent`], and a client reads a [`NodeEvent`]. Both follow one table, which has a
//! [`Declaration`] for each [`EventKind`].

mod declaration;
mod read;
mod table;
mod values;

pub use declaration::{Area, Declaration, EventRule, Field, FieldRole, Sharing};
pub use table::{EventKind, LogEvent};
pub(crate) use values::LISTED_MEMBERS_MAX;
pub use values::{LoggedEffect, LoggedOp, MemberNames};

use crate::bytes::Bytes;
use crate::cell::{Cell, Count, Kind};
use chinwag_base::WallTime;
use serde::{Deserialize, Serialize};
use values::FieldWriter;

impl LogEvent {
    /// The event as clients receive it, at its usual level.
    pub fn to_node_event(&self, at: WallTime) -> NodeEvent {
        let kind = self.kind();
        let mut writer = FieldWriter::new(kind.declaration().fields);
        self.write_fields(&mut writer);
        NodeEvent {
            at_unix_ms: at.unix_ms(),
            level: kind.level(),
            event: kind.to_string(),
            fields: writer.into_fields(),
        }
    }
}

/// The query of `GET /v1/watch`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WatchQuery {
    /// A [`Pattern`](crate::Pattern) that selects keys; all keys if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pattern: Option<String>,
    /// Resume after this position in the change stream: that of the last change received.
    /// The header `Last-Event-ID`, which browsers send on reconnecting, has the same effect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub position: Option<Position>,
    /// Begin with a [`Cell`] for each matching key. A watch that resumes at a position ignores this flag.
    #[serde(default, deserialize_with = "crate::paths::flag", skip_serializing_if = "std::ops::Not::not")]
    pub current: bool,
}

/// The query of `GET /v1/events`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EventsQuery {
    /// The lowest level to send; all levels if absent.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "crate::paths::optional_word"
    )]
    pub level: Option<Level>,
    /// First send the stored events since this time, by the daemon's clock.
    /// No past events are sent if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since_unix_ms: Option<u64>,
}

/// An opaque position in the change stream of one daemon process. The position is also the `id` of the
/// server-sent event.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Position(pub String);

/// The name of the server-sent event that carries [`Ready`].
pub const READY: &str = "ready";
/// The name of the server-sent event that carries [`Change`].
pub const CHANGE: &str = "change";
/// The name of the server-sent event that carries [`Reset`].
pub const RESET: &str = "reset";
/// The name of the server-sent event that carries a [`Cell`].
pub const CELL: &str = "cell";
/// The name of the server-sent event that carries [`NodeEvent`].
pub const EVENT: &str = "event";

/// An item of the stream `GET /v1/watch`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum WatchItem {
    /// The subscription is active, and every later change will be sent.
    Ready(Ready),
    /// A change became visible.
    Change(Change),
    /// Changes were dropped. The client must discard its state; the current cells follow, and then `ready`.
    Reset(Reset),
    /// The current content of a key, at the start of a watch with `current`, or after a reset.
    Cell(Cell),
}

/// Confirms the subscription: every later item is sent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ready {
    /// The name of the daemon.
    pub name: String,
    /// The position in the change stream at which a watch begins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub position: Option<Position>,
}

/// Reports that items were dropped because the client fell behind. The client must discard its state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reset {
    /// The reason, for display.
    pub message: String,
}

/// A change that became visible on the answering daemon.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// The time at which the change became visible, by this daemon's clock.
    pub at_unix_ms: u64,
    /// The key.
    pub key: String,
    /// The path of the changed field; empty for the key itself.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub field: Vec<String>,
    /// The operation and its result.
    #[serde(flatten)]
    pub what: AppliedOp,
    /// The writer's name. It is empty if the writer is unknown, as for a removal that a state transfer has
    /// brought. It is also empty for a value that expires, or stops being expired.
    pub origin: String,
    /// The sending peer, if the change came by a state transfer. Such a change is the result of any number
    /// of writes, which aren't reported, and it is not in the order of the writes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transferred_from: Option<String>,
    /// The time since the write, by the writer's and this daemon's clocks; never negative.
    pub age_ms: u64,
    /// The values that this write replaced, and concurrent values that lost. A long list is truncated.
    #[serde(default)]
    pub was: Vec<Bytes>,
    /// Whether the key has different concurrent values after this change.
    #[serde(default)]
    pub concurrent: bool,
    /// Concurrently written types that the key or field still has. Content of any other type is deleted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub other_kinds: Vec<Kind>,
    /// The position in the change stream after which a watch can resume. Absent between the current cells.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub position: Option<Position>,
}

/// The kind of a change, tagged by `"what"`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[serde(tag = "what", rename_all = "snake_case")]
#[display("{}", self.name())]
#[non_exhaustive]
pub enum AppliedOp {
    /// A register was set, replacing all its earlier values.
    Set {
        /// The value now.
        #[serde(flatten, with = "crate::bytes::field")]
        value: Bytes,
    },
    /// A register has, or had, concurrent values. The value is the one that a plain read shows.
    Merge {
        /// The value now.
        #[serde(flatten, with = "crate::bytes::field")]
        value: Bytes,
    },
    /// The key or field was deleted.
    Del {},
    /// A counter was incremented.
    Incr {
        /// The increment; negative for a decrement.
        by: Count,
        /// The sum now.
        count: Count,
    },
    /// An element was added to a set.
    #[serde(rename = "sadd")]
    Add {
        /// The element.
        #[serde(flatten, with = "crate::bytes::field")]
        value: Bytes,
    },
    /// An element was removed from a set.
    #[serde(rename = "srem")]
    Rm {
        /// The element.
        #[serde(flatten, with = "crate::bytes::field")]
        value: Bytes,
    },
    /// A flag was switched on.
    Enable {},
    /// A flag was switched off.
    Disable {},
}

impl AppliedOp {
    /// The written value or element, if the change has one.
    pub fn value(&self) -> Option<&Bytes> {
        match self {
            AppliedOp::Set { value }
            | AppliedOp::Merge { value }
            | AppliedOp::Add { value }
            | AppliedOp::Rm { value } => Some(value),
            _ => None,
        }
    }

    /// The changed type; `None` for `del`, which applies to any type.
    pub const fn kind(&self) -> Option<Kind> {
        match self {
            AppliedOp::Set { .. } | AppliedOp::Merge { .. } => Some(Kind::Register),
            AppliedOp::Incr { .. } => Some(Kind::Counter),
            AppliedOp::Add { .. } | AppliedOp::Rm { .. } => Some(Kind::Set),
            AppliedOp::Enable {} | AppliedOp::Disable {} => Some(Kind::Flag),
            AppliedOp::Del {} => None,
        }
    }

    /// The operation's name as it appears in JSON.
    pub const fn name(&self) -> &'static str {
        match self {
            AppliedOp::Set { .. } => "set",
            AppliedOp::Merge { .. } => "merge",
            AppliedOp::Del {} => "del",
            AppliedOp::Incr { .. } => "incr",
            AppliedOp::Add { .. } => "sadd",
            AppliedOp::Rm { .. } => "srem",
            AppliedOp::Enable {} => "enable",
            AppliedOp::Disable {} => "disable",
        }
    }
}

/// The severity of an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Level {
    /// Protocol details.
    Trace,
    /// Routine operations.
    Debug,
    /// A change of state.
    Info,
    /// A problem that needs attention.
    Warn,
    /// A failure.
    Error,
}

impl Level {
    /// All levels, ascending.
    pub const ALL: [Level; 5] = [Level::Trace, Level::Debug, Level::Info, Level::Warn, Level::Error];

    /// The level's name as it appears in JSON.
    pub const fn as_str(self) -> &'static str {
        match self {
            Level::Trace => "trace",
            Level::Debug => "debug",
            Level::Info => "info",
            Level::Warn => "warn",
            Level::Error => "error",
        }
    }
}

/// An event of the daemon's log.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct NodeEvent {
    /// The time, by this daemon's clock.
    pub at_unix_ms: u64,
    /// The severity.
    pub level: Level,
    /// The event's name, such as `member.suspect`.
    pub event: String,
    /// The event's fields, named as in the log.
    #[serde(default)]
    pub fields: serde_json::Map<String, serde_json::Value>,
}
