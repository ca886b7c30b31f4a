//! The writes that this daemon has and a member lacks, and the reverse.

use crate::MemberState;
use chinwag_base::{Digest, NodeId};
use serde::{Deserialize, Serialize};

/// The reply to `GET /v1/diff/NAME`. The daemon compares the vector clocks of the last anti-entropy exchange
/// without contacting the member, so the member may have received more since.
///
/// An offline member is compared as it was last seen, by this daemon or by the member in `reported_by`. For
/// any other member without a connection, the error is `refused`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Diff {
    /// The member's name.
    pub name: String,
    /// The member's id.
    pub id: NodeId,
    /// The member's state.
    pub state: MemberState,
    /// Whether the member and the daemon have the same state.
    pub in_sync: bool,
    /// Whether the member has reported its vector clock yet.
    pub clock_known: bool,
    /// The digest of the daemon's replicated state.
    pub digest: Digest,
    /// The state digest that the member reported last.
    pub their_digest: Option<Digest>,
    /// Writes that the daemon has and the member has not confirmed.
    pub they_lack: u64,
    /// The name of the member that has reported the writes of an offline member, if this daemon knows less.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reported_by: Option<String>,
    /// The keys of the unconfirmed writes that are still in the daemon's log, sorted; at most 1,000.
    pub keys: Vec<DiffKey>,
    /// The number of further keys that `keys` omits.
    pub more_keys: u64,
    /// Writes that are no longer in the daemon's log. The member receives them by state transfer.
    pub beyond_log: u64,
    /// Writes that the member has and the daemon lacks, by writer. The daemon doesn't know their keys.
    pub we_lack: Vec<DiffWriter>,
    /// Whether the daemon may lack more writes than `we_lack` lists.
    pub we_may_lack_more: bool,
}

/// The number of writes to one key that the member has not confirmed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiffKey {
    /// The key.
    pub key: String,
    /// The number of writes.
    pub writes: u64,
}

/// The number of writes by one writer that the daemon lacks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiffWriter {
    /// The writer's name.
    pub name: String,
    /// The writer's id.
    pub id: NodeId,
    /// The number of writes.
    pub writes: u64,
}
