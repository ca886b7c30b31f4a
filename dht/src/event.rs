//! DHT events, for logs and metrics.

use crate::record::RecordKey;
use chinwag_base::NodeId;

/// A notable outcome in the DHT.
#[derive(Debug, Clone, PartialEq)]
pub enum Event {
    /// A received record was refused.
    Refused {
        /// The sender.
        from: NodeId,
        /// The record.
        key: RecordKey,
        /// The reason.
        why: String,
    },
    /// A blob's bytes don't match its hash, or can't be read. They are requested from the other owners.
    Damaged {
        /// The blob.
        key: RecordKey,
        /// A description of the damage.
        why: String,
    },
    /// A damaged blob was repaired.
    Repaired {
        /// The blob.
        key: RecordKey,
    },
    /// No other owner could supply the bytes of a damaged blob. A later digest comparison between owners may still restore the
    /// blob.
    Irreparable {
        /// The blob.
        key: RecordKey,
    },
    /// A read found owners with an outdated record, and sent them the merged record.
    ReadRepaired {
        /// The record.
        key: RecordKey,
        /// Number of outdated owners.
        owners: usize,
    },
    /// Missing records were sent to another owner.
    HandedOff {
        /// The owner.
        to: NodeId,
        /// Number of records.
        records: usize,
    },
    /// Records that this node no longer owns were deleted, because every owner has them.
    Dropped {
        /// Number of records.
        records: usize,
    },
    /// Blobs were deleted, because their files are purged or have expired, or are removed and the space is needed.
    Collected {
        /// Number of blobs.
        records: usize,
    },
    /// Expired records or old tombstones were deleted.
    Expired {
        /// Number of records.
        records: usize,
    },
}
