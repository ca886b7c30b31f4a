//! The route of a write to each member.

use chinwag_base::NodeId;
use serde::{Deserialize, Serialize};

/// `GET /v1/trace/KEY`: how and when the last write to a key, or to any field of it, reached each member.
/// Times are by each member's own clock.
///
/// Connected members have two seconds to answer. A daemon traces its last 4,096 writes since its start. For
/// an older one, the error is `no_such_key`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trace {
    /// The written key or field.
    pub key: String,
    /// The write's dot, as the log prints it.
    pub dot: String,
    /// The name of the member that made the write.
    pub writer: String,
    /// The writer's id.
    pub writer_id: NodeId,
    /// The time of the write, by the writer's clock.
    pub written_unix_ms: u64,
    /// The answer of each member: the writer first, then in the order of arrival.
    pub members: Vec<TraceMember>,
}

/// One member's report on a write.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TraceMember {
    /// The member's name.
    pub name: String,
    /// The member's id.
    pub id: NodeId,
    /// The route by which the write reached the member.
    pub path: TracePath,
    /// The name of the peer that sent the write to this member; null for a client's write, or if unknown.
    pub from: Option<String>,
    /// The id of the peer that sent the write.
    pub from_id: Option<NodeId>,
    /// The name of the member on whose word an offline member holds the write, if it hasn't said so itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reported_by: Option<String>,
    /// The time at which the member received the write, by its own clock.
    pub arrived_unix_ms: Option<u64>,
    /// The time at which the write became durable and visible on the member.
    pub durable_unix_ms: Option<u64>,
}

/// The route by which a write reached a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TracePath {
    /// A client of the member made the write.
    Local,
    /// The writer sent the write to the member itself.
    Pushed,
    /// Another member relayed the write along the rings.
    Relayed,
    /// The member fetched the write by anti-entropy.
    Synced,
    /// A state transfer included the write.
    Transferred,
    /// The member read the write in a letter.
    Mailed,
    /// The member has the write, but no longer has a record of how the write arrived.
    Forgotten,
    /// The member does not have the write.
    Lacks,
    /// The member has not answered the trace request.
    Silent,
    /// The member is not connected to the tracing daemon, and so was not asked.
    Unconnected,
    /// The member is down or stopped, and has not confirmed the write.
    Offline,
    /// The member is down or stopped, and a letter with the write waits for it.
    Left,
    /// The member is down or stopped, and made or confirmed the write before it went offline.
    OfflineHolds,
}
