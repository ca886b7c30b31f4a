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
use tokio::time::Instant;

/// An operation that takes longer than this has probably waited in a queue.
const SLOW: Duration = Duration::from_secs(2);
/// An operation that takes at most this long has waited for two batches of a disk, but not for a slow link.
const QUICK: Duration = Duration::from_millis(500);

/// Runs operations concurrently, and returns their results in order. Dropping it cancels them.
///
/// The number of operations grows by one with each result and halves with each slow one, like TCP's
/// congestion window. So a fast link stays busy, and on a slow one no chunk waits behind many others until it
/// times out. It exceeds [`FILE_TRANSFER_CHUNKS_MAX`] only while all results are quick.
pub(super) struct Pipeline<T> {
    running: VecDeque<RemoteHandle<(Result<T, Failure>, Duration)>>,
    window: usize,
    /// Whether a result shows the speed of the link, so that a quick one may widen the window.
    may_widen: fn(&T) -> bool,
    _slot: OwnedSemaphorePermit,
}

impl<T: Send + 'static> Pipeline<T> {
    /// # Errors
    /// `busy` if too many transfers are running.
    pub(super) fn new(state: &State, may_widen: fn(&T) -> bool) -> Result<Self, Failure> {
        let slot = state.locks().file_transfers.try_take().ok_or_else(|| {
            Failure::new(Kind::Busy, format!("{FILE_TRANSFERS_MAX} files are being transferred already"))
                .hint("try again when one of them is done")
        })?;
        Ok(Pipeline { running: VecDeque::new(), window: 2, may_widen, _slot: slot })
    }

    pub(super) fn has_room(&self) -> bool {
        self.running.len() < self.window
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
        self.window = next_window(self.window, took, result.as_ref().is_ok_and(self.may_widen));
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

    #[test]
    fn the_window_is_large_only_while_results_are_quick() {
        let after = |window, took_ms| next_window(window, Duration::from_millis(took_ms), true);
        assert_eq!([after(12, 200), after(40, 200), after(64, 200)], [13, 41, 64]);
        assert_eq!(next_window(40, Duration::ZERO, false), 12);
        assert_eq!([after(5, 900), after(12, 900), after(40, 900)], [6, 12, 12]);
        assert_eq!([after(40, 3_000), after(12, 3_000), after(1, 3_000)], [12, 6, 1]);
    }
}
