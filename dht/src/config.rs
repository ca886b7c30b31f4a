//! The settings of the DHT: how many members store each record, how much this node stores, and how often it
//! compares and checks its records.

use chinwag_base::limits::{
    BLOB_STORE_BYTES_DEFAULT, PUBLISHER_RECORDS_MAX, RECORD_MEMORY_BYTES_MAX, RECORDS_MAX,
};
use std::time::Duration;

#[derive(Debug, Clone, PartialEq)]
pub struct Config {
    /// Number of owners per record. All members of an overlay should use the same;
    /// otherwise the largest number applies.
    pub owners: usize,
    pub limits: StoreLimits,
    /// Interval at which owners compare the digest sums of their shared records.
    pub compare_every: Duration,
    /// Delay of the scrub's first read, and interval at which it checks whether a burst is due.
    pub scrub_every: Duration,
    /// Time for which an offline member still owns its blobs, so that they aren't copied to other members.
    pub absence_grace: Duration,
}

impl Default for Config {
    fn default() -> Self {
        Config {
            owners: crate::placement::OWNERS_DEFAULT,
            limits: StoreLimits::default(),
            compare_every: Duration::from_secs(60),
            scrub_every: Duration::from_secs(10),
            absence_grace: Duration::from_hours(24),
        }
    }
}

/// Limits of a store. The defaults are those in `base::limits`; a small machine uses lower ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoreLimits {
    /// Number of records.
    pub records_max: usize,
    /// Size of cells and index in memory.
    pub memory_bytes_max: usize,
    /// Size of blobs on disk.
    pub blob_bytes_max: usize,
    /// Number of cells per publisher.
    pub publisher_records_max: usize,
}

impl Default for StoreLimits {
    fn default() -> Self {
        StoreLimits {
            records_max: RECORDS_MAX,
            memory_bytes_max: RECORD_MEMORY_BYTES_MAX,
            blob_bytes_max: BLOB_STORE_BYTES_DEFAULT,
            publisher_records_max: PUBLISHER_RECORDS_MAX,
        }
    }
}
