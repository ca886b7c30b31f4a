//! The scrub reads each blob about every two weeks, to find damage while other owners still have a good copy.
//!
//! It reads in one burst a day, so that a disk can sleep. Days are those of the wall clock, and a burst
//! outlasts a restart, so a laptop that runs for an hour a day keeps that pace. A fault of a disk seldom hits
//! a single file, so each damaged blob begins a burst too.

use super::store::Store;
use crate::context::{Context, LoadPurpose};
use crate::scrub_progress::ScrubProgress;
use chinwag_base::Moment;
use chinwag_base::limits::SCAN_RECORDS_MAX;
use std::time::Duration;

/// If a tenth of all blobs is damaged, this many after a damaged one almost certainly include another.
const BLOBS_AFTER_DAMAGE: usize = 64;
/// At most 5 MiB a second, which leaves an SD card time for other work.
const READ_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct Scrub {
    progress: ScrubProgress,
    due: Moment,
}

impl Scrub {
    /// Each process reads at least one blob, at `due`.
    pub(super) fn new(mut progress: ScrubProgress, due: Moment) -> Self {
        progress.extend_burst_to(1);
        Scrub { progress, due }
    }

    pub(super) fn progress(&self) -> ScrubProgress {
        self.progress
    }

    pub(super) fn due(&self) -> Moment {
        self.due
    }

    pub(super) fn on_tick(&mut self, cx: &mut Context, store: &Store) {
        if cx.now() < self.due {
            return;
        }
        self.due = cx.now() + cx.config().scrub_every;
        if store.usage().blobs == 0 || store.is_blob_disk_absent() || !cx.can_load() {
            return;
        }
        self.progress.begin_burst_if_due(cx.wall(), store.usage().blobs as u64);
        if self.progress.is_in_burst() {
            self.read_next(cx, store);
        }
        if self.progress.is_in_burst() {
            self.due = cx.now() + READ_INTERVAL;
        }
    }

    pub(super) fn on_damage(&mut self, now: Moment, blobs: usize) {
        self.progress.extend_burst_to(blobs.min(BLOBS_AFTER_DAMAGE) as u64);
        self.due = self.due.min(now + READ_INTERVAL);
    }

    fn read_next(&mut self, cx: &mut Context, store: &Store) {
        // After the last row, the scrub begins again with the first.
        let rows = store.rows_after(self.progress.cursor()).chain(store.rows_after(None));
        for (id, entry) in rows.take(SCAN_RECORDS_MAX) {
            self.progress.move_cursor_to(*id);
            if entry.is_blob() {
                self.progress.count_blob();
                // The chunks of removed files count too, because an undo reads them.
                if !entry.has_expired(cx.wall()) {
                    cx.load(*id, LoadPurpose::Scrub);
                }
                return;
            }
        }
    }
}
