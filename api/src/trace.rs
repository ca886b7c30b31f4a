//! The way of a write to each member.

use chinwag_base::NodeId;
use serde::{Deserialize, Serialize};

/// `GET /v1/trace/KEY`: how and when the last write to a key, or to any field of it, reached each member. Times are by
/// each member's own clock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trace {
    /// What was written: the key, or a field of it.
    pub key: String,
    /// The write, as the log names it.
    pub dot: String,
    /// The name of the member that made it.
    pub writer: String,
    /// The id of that member.
    pub writer_id: NodeId,
    /// When, by the writer's clock.
    pub written_unix_ms: u64,
    /// The answer of each member: the writer first, then in the order of arrival.
    pub members: Vec<TraceMember>,
}

/// What one member answers about a write.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TraceMember {
    /// Its name.
    pub name: String,
    /// Its id.
    pub id: NodeId,
    /// How the write arrived there.
    pub path: TracePath,
    /// The member that sent it; null for a client's write, and where it is unknown.
    pub from: Option<String>,
    /// The id of that member.
    pub from_id: Option<NodeId>,
    /// When it was received there, or asked for by a client, by that member's clock.
    pub arrived_unix_ms: Option<u64>,
    /// When it was durable and visible there.
    pub durable_unix_ms: Option<u64>,
}

/// How a write arrived at a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TracePath {
    /// A client of that member wrote it.
    Local,
    /// Its writer sent it as soon as it was durable there.
    Pushed,
    /// Another member relayed it along the tree.
    Relayed,
    /// An exchange brought it.
    Synced,
    /// It arrived as part of a whole cell.
    Joined,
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
    /// A way that this build does not know.
    #[serde(other)]
    Unknown,
}
