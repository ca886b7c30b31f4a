//! The answer to `GET /v1/trace/KEY`: how and when the last write to a key reached each member.
//!
//! For example, a [`Trace`] may say that ada made the write, that she pushed it to bob, who stored it 3 ms
//! after its arrival, and that cleo is offline and doesn't have it. `trace` collects these facts.

use crate::Path;
use chinwag_base::limits::{TRACED_WRITES_MAX, TRACES_OPEN_MAX};
use chinwag_base::{Key, NodeId, WallTime};
use chinwag_crdt::{Dot, Hlc};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The arrival of a write at one member, by that member's clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Arrival {
    /// The path by which the write arrived.
    pub path: Path,
    /// When the write was received from a peer, or requested by a client.
    pub arrived: WallTime,
    /// When the write became durable and visible; `None` if it hasn't yet.
    pub durable: Option<WallTime>,
}

/// One member's answer about a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TraceStatus {
    /// The member has a record of the write's arrival.
    Arrived(Arrival),
    /// The member has applied the write, but has no record of its arrival any more.
    Forgotten,
    /// The member doesn't have the write.
    Lacks,
    /// The member didn't answer in time.
    Silent,
    /// The member is alive but not connected to this node, so it wasn't asked.
    Unconnected,
    /// The member is down or stopped, so it wasn't asked.
    Offline {
        /// Whether the member made or acknowledged the write before it went offline.
        holds: bool,
    },
}

/// How and when the last write to a key reached each member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Trace {
    /// The key that was written: the requested key, or one of its fields.
    pub key: Key,
    pub dot: Dot,
    /// The time of the write, by its writer's clock.
    pub hlc: Hlc,
    /// The answer of each member.
    pub members: BTreeMap<NodeId, TraceStatus>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TraceError {
    /// No record of a write to that key.
    #[error("a daemon traces only the last {TRACED_WRITES_MAX} writes since its start")]
    Unknown,
    /// Too many open traces.
    #[error("{TRACES_OPEN_MAX} traces are running already")]
    Busy,
}
