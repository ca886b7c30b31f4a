//! The running chunk operations of one transfer.

use crate::engine::State;
use chinwag_api::{Failure, Kind};
use chinwag_base::limits::{FILE_TRANSFER_CHUNKS_MAX, FILE_TRANSFERS_MAX, QUICK_PUT_CHUNKS_MAX};
use chinwag_os::task::spawn_detached;
use futures::FutureExt as _;
use futures::future::RemoteHandle;
use std::collections::VecDeque;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, timeout};

/// The wait for another transfer to end. A few commands with small files take all slots, each for a moment.
const SLOT_TIMEOUT: Duration = Duration::from_secs(10);
/// An operation that takes longer than this has probably waited in a queue.
const SLOW: Duration = Duration::from_secs(2);
/// An operation that takes at most this long has waited for two batches of a disk, but not for a slow link.
const QUICK: Duration = Duration::from_millis(500);

/// The window after a first result that isn't slow. It makes up for the round trip of the single chunk.
const SECOND_WINDOW: usize = 5;
/// A blob of this size adds little to the chunk before it. So a small file and its manifest need only one
/// round trip.
pub(super) const SMALL_BLOB_BYTES: usize = 4 * 1024;

/// Runs operations concurrently, and returns their results in order. Dropping it cancels them.
///
/// The number of operations begins at one, because the link may be slow. It grows with each result and halves
/// with each slow one, like TCP's congestion window. So a fast link stays busy, and on a slow one no chunk
/// waits behind many others. It exceeds [`FILE_TRANSFER_CHUNKS_MAX`] only while all results are quick.
pub(super) struct Pipeline<T> {
    running: VecDeque<RemoteHandle<(Result<T, Failure>, Duration)>>,
    window: usize,
    has_result: bool,
    /// Whether a result shows the speed of the link, so that a quick one may widen the window.
    may_widen: fn(&T) -> bool,
    _slot: OwnedSemaphorePermit,
}

impl<T: Send + 'static> Pipeline<T> {
    /// # Errors
    /// `busy` if too many transfers keep running.
    pub(super) async fn new(state: &State, may_widen: fn(&T) -> bool) -> Result<Self, Failure> {
        let slot = timeout(SLOT_TIMEOUT, state.locks().file_transfers.take()).await.map_err(|_| {
            Failure::new(Kind::Busy, format!("{FILE_TRANSFERS_MAX} files are being transferred already"))
                .hint("try again when one of them is done")
        })?;
        Ok(Pipeline::with_slot(slot, may_widen))
    }

    fn with_slot(slot: OwnedSemaphorePermit, may_widen: fn(&T) -> bool) -> Self {
        Pipeline { running: VecDeque::new(), window: 1, has_result: false, may_widen, _slot: slot }
    }

    pub(super) fn has_room(&self) -> bool {
        self.running.len() < self.window
    }

    /// Like [`has_room`](Self::has_room), for a blob of this size.
    pub(super) fn has_room_for(&self, bytes: usize) -> bool {
        self.has_room() || (self.running.len() == 1 && bytes <= SMALL_BLOB_BYTES)
    }

    /// Whether the window has outgrown that of a slow transfer.
    pub(super) fn is_quick(&self) -> bool {
        self.window > FILE_TRANSFER_CHUNKS_MAX
    }

    pub(super) fn start(&mut self, operation: impl Future<Output = Result<T, Failure>> + Send + 'static) {
        let started = Instant::now();
        let (task, handle) = operation.map(move |result| (result, started.elapsed())).remote_handle();
        spawn_detached(task);
        self.running.push_back(handle);
    }

    /// Waits for the oldest operation; `None` if none is running.
    pub(super) async fn next(&mut self) -> Result<Option<T>, Failure> {
        let Some(oldest) = self.running.pop_front() else { return Ok(None) };
        let (result, took) = oldest.await;
        self.window = match self.has_result {
            true => next_window(self.window, took, result.as_ref().is_ok_and(self.may_widen)),
            false if took <= SLOW => SECOND_WINDOW,
            false => 1,
        };
        self.has_result = true;
        result.map(Some)
    }
}

fn next_window(window: usize, took: Duration, may_widen: bool) -> usize {
    if may_widen && took <= QUICK {
        return QUICK_PUT_CHUNKS_MAX.min(window + 1);
    }
    let window = if took > SLOW { window / 2 } else { window + 1 };
    window.clamp(1, FILE_TRANSFER_CHUNKS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_api::file::CHUNK_BYTES;
    use std::sync::Arc;
    use tokio::sync::Semaphore;

    #[tokio::test(start_paused = true)]
    async fn a_transfer_begins_with_one_chunk_and_widens_unless_that_was_slow() {
        for (took_ms, window) in [(10, 5), (1_900, 5), (2_100, 1)] {
            let slot = Arc::new(Semaphore::new(1)).try_acquire_owned().unwrap();
            let mut pipeline = Pipeline::with_slot(slot, |_| true);
            pipeline.start(tokio::time::sleep(Duration::from_millis(took_ms)).map(Ok));
            assert!(!pipeline.has_room_for(CHUNK_BYTES));
            assert!(pipeline.has_room_for(100), "a manifest");
            pipeline.next().await.unwrap();
            assert_eq!(pipeline.window, window);
        }
    }

    #[test]
    fn the_window_is_large_only_while_results_are_quick() {
        let after = |window, took_ms| next_window(window, Duration::from_millis(took_ms), true);
        assert_eq!([after(12, 200), after(40, 200), after(64, 200)], [13, 41, 64]);
        assert_eq!(next_window(40, Duration::ZERO, false), 12);
        assert_eq!([after(5, 900), after(12, 900), after(40, 900)], [6, 12, 12]);
        assert_eq!([after(40, 3_000), after(12, 3_000), after(1, 3_000)], [12, 6, 1]);
    }
}
