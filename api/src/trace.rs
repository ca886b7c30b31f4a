//! The route of a write to each member.

use chinwag_base::NodeId;
use serde::{Deserialize, Serialize};

/// `GET /v1/trace/KEY`: how and when the last write to a key, or to any field of it, reached each member. Times are by
/// each member's own clock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trace {
    /// The written key or field.
    pub key: String,
    /// The write's dot, as the log prints it.
    pub dot: String,
    /// The name of the member that made it.
    pub writer: String,
    /// The id of that member.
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
    /// The member that sent it; null for a client's write, and where it is unknown.
    pub from: Option<String>,
    /// The id of that member.
    pub from_id: Option<NodeId>,
    /// The time at which the member received the write, by its own clock.
    pub arrived_unix_ms: Option<u64>,
    /// The time at which the write became durable and visible on the member.
    pub durable_unix_ms: Option<u64>,
}

/// The route by which a write reached a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TracePath {
    /// A client of that member wrote it.
    Local,
    /// The writer pushed the write as soon as it was durable.
    Pushed,
    /// Another member relayed it along the tree.
    Relayed,
    /// Anti-entropy fetched it.
    Synced,
    /// A state transfer included the write.
    Transferred,
    /// That member has it, and does not remember how it arrived.
    Forgotten,
    /// That member does not have it.
    Lacks,
    /// That member has not answered.
    Silent,
    /// That member is not connected to the asked daemon, and so was not asked.
    Unconnected,
    /// That member is down or stopped, and has not confirmed the write.
    Offline,
    /// That member is down or stopped, and made or confirmed the write before.
    OfflineHolds,
    /// A route of a later version.
    #[serde(other)]
    Unknown,
}
