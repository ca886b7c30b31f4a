//! The scrub reads each blob about every two weeks, to find damage while other owners still have a good copy.
//!
//! It reads in one burst a day, so that a disk can sleep. Days are those of the wall clock, and a burst
//! outlasts a restart, so a laptop that runs for an hour a day keeps that pace. A fault of a disk seldom hits
//! a single file, so each damaged blob begins a burst too.
//!
//! The size of a burst follows from the time since the last one. For example, a node with 1,400 blobs reads
//! 100 a day, and 200 if it was switched off yesterday.

use super::store::Store;
use crate::context::{Context, LoadPurpose};
use crate::distance::Id;
use chinwag_base::limits::SCAN_RECORDS_MAX;
use chinwag_base::{Moment, WallTime};
use serde::{Deserialize, Serialize};
use std::time::Duration;

const DAY_MS: u64 = 86_400_000;
const CYCLE_MS: u64 = 14 * DAY_MS;
/// The longest absence that one burst makes up for. A wrong clock looks like a long one.
const ABSENCE_MS_MAX: u64 = 7 * DAY_MS;
/// If a tenth of all blobs is damaged, this many after a damaged one almost certainly include another.
const BLOBS_AFTER_DAMAGE: usize = 64;
/// At most 5 MiB a second, which leaves an SD card time for other work.
const READ_INTERVAL: Duration = Duration::from_millis(100);

/// How far the scrub has come. The driver stores it for the next process.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScrubProgress {
    /// The last record that was visited.
    cursor: Option<Id>,
    /// The start of the last daily burst.
    burst_at: Option<WallTime>,
    blobs_left: u64,
}

pub(super) struct Scrub {
    progress: ScrubProgress,
    due: Moment,
}

impl Scrub {
    /// Each process reads at least one blob, at `due`.
    pub(super) fn new(mut progress: ScrubProgress, due: Moment) -> Self {
        progress.blobs_left = progress.blobs_left.max(1);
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
        if self.progress.blobs_left > 0 {
            self.read_next(cx, store);
        }
        if self.progress.blobs_left > 0 {
            self.due = cx.now() + READ_INTERVAL;
        }
    }

    pub(super) fn on_damage(&mut self, now: Moment, blobs: usize) {
        self.progress.blobs_left = self.progress.blobs_left.max(blobs.min(BLOBS_AFTER_DAMAGE) as u64);
        self.due = self.due.min(now + READ_INTERVAL);
    }

    fn read_next(&mut self, cx: &mut Context, store: &Store) {
        // After the last row, the scrub begins again with the first.
        let rows = store.rows_after(self.progress.cursor).chain(store.rows_after(None));
        for (id, entry) in rows.take(SCAN_RECORDS_MAX) {
            self.progress.cursor = Some(*id);
            if entry.is_blob() {
                self.progress.blobs_left -= 1;
                // The chunks of removed files count too, because an undo reads them.
                if !entry.has_expired(cx.wall()) {
                    cx.load(*id, LoadPurpose::Scrub);
                }
                return;
            }
        }
    }
}

impl ScrubProgress {
    /// Begins a burst if the last one began a day ago or earlier. `blobs` is the number of all stored blobs.
    fn begin_burst_if_due(&mut self, now: WallTime, blobs: u64) {
        // A clock that was set back begins the day again.
        let last = self.burst_at.unwrap_or(now).min(now);
        self.burst_at = Some(last);
        let elapsed_ms = now.unix_ms() - last.unix_ms();
        if elapsed_ms >= DAY_MS {
            self.burst_at = Some(now);
            let due_blobs = (blobs * elapsed_ms.min(ABSENCE_MS_MAX)).div_ceil(CYCLE_MS);
            self.blobs_left = blobs.min(self.blobs_left + due_blobs);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The sizes of the bursts among 1,400 blobs, on a machine that runs at these hours.
    fn bursts(hours: impl IntoIterator<Item = u64>) -> Vec<u64> {
        let mut progress = ScrubProgress::default();
        let burst = |hour| {
            progress.begin_burst_if_due(WallTime::from_unix_ms(hour * DAY_MS / 24), 1_400);
            std::mem::take(&mut progress.blobs_left)
        };
        hours.into_iter().map(burst).filter(|blobs| *blobs > 0).collect()
    }

    #[test]
    fn a_server_and_a_laptop_read_each_blob_in_two_weeks() {
        assert_eq!(bursts(0..=14 * 24), [100; 14]);
        assert_eq!(bursts((0..=14).map(|day| day * 24 + 9 - day % 2)), [200; 7]);
    }

    #[test]
    fn a_wrong_clock_costs_one_burst_and_stops_no_later_one() {
        assert_eq!(bursts([0, 90_000, 1, 24, 25]), [700, 100]);
    }
}
