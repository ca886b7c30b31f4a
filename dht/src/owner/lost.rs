//! Lost blobs: those that have left the index because their file was missing or damaged.
//!
//! A missing file may return. For example, a daemon starts before its USB disk is mounted, and takes the old
//! chunks in the mount point for the disk. So each measurement of the disk reads some missing blobs again,
//! and a start, a leave and the return of the disk read all lost ones. A blob returns only with the right
//! hash.

use crate::context::{Context, LoadPurpose};
use crate::distance::Id;
use crate::index_entry::IndexEntry;
use chinwag_base::Moment;
use chinwag_base::limits::{RECORDS_MAX, SCAN_RECORDS_MAX};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

/// Minimum interval of probes that find nothing, because the disk is measured after each commit.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Clone)]
pub(super) struct LostBlob {
    pub(super) entry: Arc<IndexEntry>,
    /// Whether the last read has found a file, with the wrong hash.
    pub(super) has_file: bool,
}

#[derive(Debug, Default)]
pub(super) struct LostBlobs {
    blobs: BTreeMap<Id, LostBlob>,
    /// The blobs to read from the disk again.
    to_read: BTreeSet<Id>,
    open_reads: usize,
    /// The blobs to request from their other owners.
    to_fetch: BTreeSet<Id>,
    /// The last blob of the last probe.
    cursor: Option<Id>,
    next_probe: Moment,
}

impl LostBlobs {
    pub(super) fn insert(&mut self, id: Id, blob: LostBlob) {
        if self.blobs.len() < RECORDS_MAX || self.blobs.contains_key(&id) {
            self.blobs.insert(id, blob);
        }
    }

    pub(super) fn remove(&mut self, id: &Id) {
        self.blobs.remove(id);
        self.to_read.remove(id);
        self.to_fetch.remove(id);
    }

    pub(super) fn get(&self, id: &Id) -> Option<&LostBlob> {
        self.blobs.get(id)
    }

    pub(super) fn read(&mut self, id: Id) {
        self.to_read.insert(id);
    }

    pub(super) fn read_all(&mut self) {
        self.to_read.extend(self.blobs.keys());
    }

    /// Number of blobs that are yet to be read again.
    pub(super) fn pending_reads(&self) -> usize {
        self.to_read.len() + self.open_reads
    }

    pub(super) fn start_reads(&mut self, cx: &mut Context) {
        while cx.can_load_in_background()
            && let Some(id) = self.to_read.pop_first()
        {
            self.open_reads += 1;
            cx.load(id, LoadPurpose::Lost);
        }
    }

    pub(super) fn on_read_ended(&mut self) {
        self.open_reads -= 1;
    }

    /// Removes a blob that is back. Others are probably back too, so the next probe doesn't wait.
    pub(super) fn on_found(&mut self, id: &Id) {
        self.remove(id);
        self.next_probe = Moment::ZERO;
    }

    /// Returns the blobs to look for on the disk now, which is called a *probe*. Each probe continues where
    /// the last one has ended. Returns none if the last probe was recent.
    pub(super) fn probe(&mut self, now: Moment) -> Vec<(Id, LostBlob)> {
        if now < self.next_probe {
            return Vec::new();
        }
        self.next_probe = now + PROBE_INTERVAL;
        let start = self.cursor.map_or(Bound::Unbounded, Bound::Excluded);
        let after = self.blobs.range((start, Bound::Unbounded));
        // After the last blob, the probe continues with the first.
        let next = after.chain(&self.blobs).take(SCAN_RECORDS_MAX.min(self.blobs.len()));
        let next: Vec<(Id, LostBlob)> = next.map(|(id, blob)| (*id, blob.clone())).collect();
        self.cursor = next.last().map(|(id, _)| *id);
        next
    }

    pub(super) fn fetch(&mut self, id: Id) {
        if self.blobs.contains_key(&id) {
            self.to_fetch.insert(id);
        }
    }

    pub(super) fn fetch_where(&mut self, is_wanted: impl Fn(&LostBlob) -> bool) {
        self.to_fetch.extend(self.blobs.iter().filter(|(_, blob)| is_wanted(blob)).map(|(id, _)| *id));
    }

    pub(super) fn has_blobs_to_fetch(&self) -> bool {
        !self.to_fetch.is_empty()
    }

    pub(super) fn next_to_fetch(&mut self) -> Option<Arc<IndexEntry>> {
        let id = self.to_fetch.pop_first()?;
        Some(self.blobs.get(&id)?.entry.clone())
    }
}
