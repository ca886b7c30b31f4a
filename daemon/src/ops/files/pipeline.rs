//! The running chunk operations of one transfer.

use crate::engine::State;
use chinwag_api::{Failure, Kind};
use chinwag_base::limits::{FILE_TRANSFER_CHUNKS_MAX, FILE_TRANSFERS_MAX};
use futures::FutureExt as _;
use futures::future::RemoteHandle;
use std::collections::VecDeque;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

/// An operation that takes longer than this has probably waited in a queue.
const SLOW: Duration = Duration::from_secs(2);

/// Runs operations concurrently, and returns their results in order. Dropping it cancels them.
///
/// The number of operations grows by one with each quick result and halves with each slow one, like TCP's
/// congestion window. So a fast link stays busy, and on a slow one no chunk waits behind many others until it
/// times out.
pub(super) struct Pipeline<T> {
    running: VecDeque<RemoteHandle<(Result<T, Failure>, Duration)>>,
    window: usize,
    _slot: OwnedSemaphorePermit,
}

impl<T: Send + 'static> Pipeline<T> {
    /// # Errors
    /// `busy` if too many transfers are running.
    pub(super) fn new(state: &State) -> Result<Self, Failure> {
        let slot = state.locks().file_transfers.try_take().ok_or_else(|| {
            Failure::new(Kind::Busy, format!("{FILE_TRANSFERS_MAX} files are being transferred already"))
                .hint("try again when one of them is done")
        })?;
        Ok(Pipeline { running: VecDeque::new(), window: 2, _slot: slot })
    }

    pub(super) fn has_room(&self) -> bool {
        self.running.len() < self.window
    }

    pub(super) fn start(&mut self, operation: impl Future<Output = Result<T, Failure>> + Send + 'static) {
        let started = Instant::now();
        let (task, handle) = operation.map(move |result| (result, started.elapsed())).remote_handle();
        tokio::spawn(task);
        self.running.push_back(handle);
    }

    /// Waits for the oldest operation; `None` if none is running.
    pub(super) async fn next(&mut self) -> Result<Option<T>, Failure> {
        let Some(oldest) = self.running.pop_front() else { return Ok(None) };
        let (result, took) = oldest.await;
        let window = if took > SLOW { self.window / 2 } else { self.window + 1 };
        self.window = window.clamp(1, FILE_TRANSFER_CHUNKS_MAX);
        result.map(Some)
    }
}
