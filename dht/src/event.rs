//! The events of the DHT, from which the daemon derives its log and metrics.
//!
//! For example, a node that finds a changed blob on its disk reports [`Event::Damaged`], and
//! [`Event::Repaired`] once it has stored a good copy from another owner. The [crate's documentation](crate)
//! explains the terms.

use crate::record::RecordKey;
use chinwag_base::{Key, NodeId};
use chinwag_crdt::Dot;
use std::time::Duration;

/// A notable outcome in the DHT.
#[derive(Debug, Clone, PartialEq)]
pub enum Event {
    /// A change of a cell is durable on this node.
    /// `from` is the writer of its new value, or else its sender; `None` for a client of this node.
    Stored { key: Key, is_deleted: bool, from: Option<NodeId> },
    /// A blob that another member has sent is durable on this node, and is new for the file with this pin.
    ChunkReceived { pin: Dot, bytes: usize },
    /// A received record was refused.
    Refused { from: NodeId, key: RecordKey, why: String },
    /// A blob's bytes don't match its hash, or can't be read. They are requested from the other owners.
    Damaged {
        key: RecordKey,
        /// A description of the damage.
        why: String,
    },
    /// A damaged or missing blob is intact again.
    Repaired { key: RecordKey },
    /// No other owner could supply the bytes of a damaged blob. A later digest comparison between owners may
    /// still restore the blob.
    Irreparable { key: RecordKey },
    /// A read found owners with an outdated record, and sent them the merged record.
    ReadRepaired {
        key: RecordKey,
        /// Number of outdated owners.
        owners: usize,
    },
    /// Missing records were sent to another owner.
    HandedOff { to: NodeId, records: usize, bytes: usize, after: Duration },
    /// The blobs for another owner wait, because that owner or this node has paused the handoff.
    HandoffPaused { to: NodeId, by: NodeId },
    /// Records that this node no longer owns were deleted, because every owner has them.
    Dropped { records: usize },
    /// Blobs were deleted, because their files are purged or have expired,
    /// or are removed and the space is needed.
    Collected { blobs: Vec<crate::Id> },
    /// Expired records or old tombstones were deleted.
    Expired { records: usize },
}
