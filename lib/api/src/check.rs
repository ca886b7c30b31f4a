//! The report of `chinwag doctor --store`.

use crate::Finding;
use chinwag_base::Digest;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// The reply to `GET /v1/check`, and the output of `chinwag doctor --store --json`.
///
/// The daemon reads every row of its store, and compares the result with its memory at the same commit. It
/// then writes a damaged database anew from memory, and fetches a damaged blob from its other owners.
///
/// Writes wait while the pages are verified. One check runs at a time, and a second is refused with `busy`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Check {
    /// The name of the daemon whose store was checked; null if no daemon runs on the data directory.
    pub name: Option<String>,
    /// The data directory.
    pub data: PathBuf,
    /// Whether no finding needs action.
    pub healthy: bool,
    /// Row counts and digests of the store; null if the store is missing or unreadable.
    pub store: Option<CheckedStore>,
    /// Counts of the DHT's records; null if they are missing or unreadable.
    pub records: Option<CheckedRecords>,
    /// The findings, problems first.
    pub findings: Vec<Finding>,
}

/// Counts and digests of a checked store.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct CheckedStore {
    /// Number of rows in the write log.
    pub log_rows: u64,
    /// Number of rows that store cells.
    pub cell_rows: u64,
    /// Number of rows with checkpoint metadata, such as the vector clock. Each of these rows is stored twice.
    pub checkpoint_rows: u64,
    /// Number of rows that store invites.
    pub invite_rows: u64,
    /// Rows of the journal that are damaged or missing.
    pub damaged_rows: u64,
    /// All cells, including those without a live value.
    pub cells: u64,
    /// Number of keys that have a value.
    pub keys: u64,
    /// Number of recorded removals of writes that have not arrived yet.
    pub notes: u64,
    /// The sequence number of the newest row of the write log.
    pub position: u64,
    /// The digest of the state that recovery builds from the store.
    pub digest: Digest,
    /// The digest of the recovered vector clock.
    pub clock_digest: Digest,
}

/// Counts of the checked DHT records.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct CheckedRecords {
    /// Number of rows in the DHT's record index.
    pub rows: u64,
    /// Number of index rows that describe blobs.
    pub blobs: u64,
    /// Whether each blob was read and compared with its hash.
    pub blobs_read: bool,
    /// Rows and blobs that are damaged now.
    pub damaged: u64,
}

/// The query of `GET /v1/check`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct CheckQuery {
    /// Also read every blob of the DHT, and verify its hash.
    #[serde(default, deserialize_with = "crate::paths::flag")]
    pub blobs: bool,
}

impl Check {
    /// Builds a report, with the problems sorted first.
    pub fn new(
        name: Option<String>,
        data: PathBuf,
        store: Option<CheckedStore>,
        records: Option<CheckedRecords>,
        mut findings: Vec<Finding>,
    ) -> Self {
        crate::doctor::sort(&mut findings);
        let healthy = !findings.iter().any(|finding| finding.status.needs_action());
        Check { name, data, healthy, store, records, findings }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_check_report_is_healthy_if_no_finding_needs_action() {
        let check = |findings| Check::new(None, "/d".into(), None, None, findings);
        assert!(check(vec![Finding::good("rows", "a"), Finding::unknown("live", "b")]).healthy);
        assert!(!check(vec![Finding::bad("rows", "one is damaged", "chinwag leave")]).healthy);
    }
}
