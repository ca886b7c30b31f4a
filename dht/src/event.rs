//! DHT events, for logs and metrics.

use crate::record::RecordKey;
use chinwag_base::NodeId;

/// A notable outcome in the DHT.
#[derive(Debug, Clone, PartialEq)]
pub enum Event {
    /// A received record was refused.
    Refused { from: NodeId, key: RecordKey, why: String },
    /// A blob's bytes don't match its hash, or can't be read. They are requested from the other owners.
    Damaged {
        key: RecordKey,
        /// A description of the damage.
        why: String,
    },
    /// A damaged blob was repaired.
    Repaired { key: RecordKey },
    /// No other owner could supply the bytes of a damaged blob. A later digest comparison between owners may still restore the
    /// blob.
    Irreparable { key: RecordKey },
    /// A read found owners with an outdated record, and sent them the merged record.
    ReadRepaired {
        key: RecordKey,
        /// Number of outdated owners.
        owners: usize,
    },
    /// Missing records were sent to another owner.
    HandedOff { to: NodeId, records: usize },
    /// Records that this node no longer owns were deleted, because every owner has them.
    Dropped { records: usize },
    /// Blobs were deleted, because their files are purged or have expired, or are removed and the space is needed.
    Collected {
        /// Number of blobs.
        records: usize,
    },
    /// Expired records or old tombstones were deleted.
    Expired { records: usize },
}
