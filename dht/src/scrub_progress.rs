//! The position of the scrub, and the size of its next burst.
//!
//! The *scrub* (`owner/scrub.rs`) reads each blob about every two weeks, to find damage. It reads in one
//! *burst* a day, whose size follows from the time since the last one. For example, a node with 1,400 blobs
//! reads 100 a day, and 200 if it was switched off yesterday.

use crate::distance::Id;
use chinwag_base::WallTime;
use serde::{Deserialize, Serialize};

const DAY_MS: u64 = 86_400_000;
const CYCLE_MS: u64 = 14 * DAY_MS;
/// The longest absence that one burst makes up for. A wrong clock looks like a long one.
const ABSENCE_MS_MAX: u64 = 7 * DAY_MS;

/// How far the scrub has come. The driver stores it for the next process.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScrubProgress {
    /// The last record that was visited.
    cursor: Option<Id>,
    /// The start of the last daily burst.
    burst_at: Option<WallTime>,
    blobs_left: u64,
}

impl ScrubProgress {
    pub(crate) fn cursor(&self) -> Option<Id> {
        self.cursor
    }

    pub(crate) fn move_cursor_to(&mut self, id: Id) {
        self.cursor = Some(id);
    }

    pub(crate) fn is_in_burst(&self) -> bool {
        self.blobs_left > 0
    }

    /// Counts one blob of the running burst as done.
    pub(crate) fn count_blob(&mut self) {
        self.blobs_left -= 1;
    }

    /// Makes the scrub read at least this many further blobs before it pauses.
    pub(crate) fn extend_burst_to(&mut self, blobs: u64) {
        self.blobs_left = self.blobs_left.max(blobs);
    }

    /// Begins a burst if the last one began a day ago or earlier. `blobs` is the number of all stored blobs.
    pub(crate) fn begin_burst_if_due(&mut self, now: WallTime, blobs: u64) {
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
