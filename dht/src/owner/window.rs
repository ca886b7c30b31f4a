//! The window of an owner's disk: how many bytes may wait for it, from all puts and handoffs together.
//!
//! Suppose that a batch takes 60 ms, because its three flushes take 20 ms each. A sender with four chunks in
//! flight then moves 2 MiB in that time, however fast the link is. More chunks in flight would help here, but
//! on a slow link they would only fill the queues.
//!
//! So the link and the disk have separate windows, as TCP has a congestion window and a receive window
//! (RFC 5681). A sender keeps a few chunks on the link. While its disk is busy, the owner answers each of
//! them with [`Message::Staged`](crate::Message::Staged), and the sender then sends the next one. The owner
//! stops doing so once this window is full. On a slow link the disk is idle when a chunk arrives, so nothing
//! queues.
//!
//! The window holds two batches: one that is being written, and one that is arriving. A batch is what the
//! disk writes in [`BATCH_TIME`], because other records and the journal of the keys wait behind it.

use chinwag_base::limits::{COMMIT_BYTES_MAX, DISK_WINDOW_BYTES_MAX};
use std::time::Duration;

const BATCH_TIME: Duration = Duration::from_millis(250);
const BATCH_BYTES_MIN: usize = COMMIT_BYTES_MAX;
const BATCH_BYTES_MAX: usize = DISK_WINDOW_BYTES_MAX / 2;

#[derive(Debug)]
pub(super) struct DiskWindow {
    batch_bytes: usize,
}

impl Default for DiskWindow {
    fn default() -> Self {
        DiskWindow { batch_bytes: BATCH_BYTES_MIN }
    }
}

impl DiskWindow {
    /// The size at which a batch is full.
    pub(super) fn batch_bytes(&self) -> usize {
        self.batch_bytes
    }

    /// The bytes that may wait for the disk, including the batch that is being written.
    pub(super) fn bytes(&self) -> usize {
        2 * self.batch_bytes
    }

    /// Adapts the window to the speed at which the disk has written a batch.
    pub(super) fn on_batch_written(&mut self, bytes: usize, took: Duration) {
        let in_batch_time = bytes as u128 * BATCH_TIME.as_micros() / took.as_micros().max(1);
        self.batch_bytes = in_batch_time.clamp(BATCH_BYTES_MIN as u128, BATCH_BYTES_MAX as u128) as usize;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1024 * 1024;

    /// The sizes in MiB of the first batches on a disk with flushes of 20 ms and this speed.
    fn batches(window: &mut DiskWindow, mib_per_second: u64) -> [usize; 3] {
        [(); 3].map(|()| {
            let bytes = window.batch_bytes();
            let took = Duration::from_millis(60 + (bytes / MIB) as u64 * 1_000 / mib_per_second);
            window.on_batch_written(bytes, took);
            bytes / MIB
        })
    }

    #[test]
    fn the_window_grows_on_a_disk_that_only_flushes_slowly_and_shrinks_on_one_that_writes_slowly() {
        let mut window = DiskWindow::default();
        assert_eq!(batches(&mut window, 500), [4, 14, 16]);
        assert_eq!(window.bytes(), DISK_WINDOW_BYTES_MAX);
        assert_eq!(batches(&mut window, 10), [16, 4, 4]);
    }
}
