//! A limit on the number of operations that run at once.

use chinwag_api::{Failure, Kind};
use chinwag_os::task::spawn_blocking;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// `N` slots. A slot is free again when its permit is dropped.
#[derive(Clone)]
pub(crate) struct Slots<const N: usize>(Arc<Semaphore>);

impl<const N: usize> Default for Slots<N> {
    fn default() -> Self {
        Slots(Arc::new(Semaphore::new(N)))
    }
}

impl<const N: usize> Slots<N> {
    /// Takes a slot if one is free.
    pub(crate) fn try_take(&self) -> Option<OwnedSemaphorePermit> {
        self.0.clone().try_acquire_owned().ok()
    }

    /// Waits for a slot, behind earlier callers.
    pub(crate) async fn take(&self) -> OwnedSemaphorePermit {
        self.0.clone().acquire_owned().await.expect("a permit, because the semaphore is never closed")
    }

    /// Waits for a slot, and keeps it while `prepare` collects the data, and while the work that it returns
    /// runs on a blocking thread. So a waiting caller holds no data, and occupies neither the driver nor the
    /// runtime's thread.
    pub(crate) async fn run<T: Send + 'static, W: FnOnce() -> T + Send + 'static>(
        &self,
        prepare: impl Future<Output = Result<W, Failure>>,
    ) -> Result<T, Failure> {
        let slot = self.take().await;
        let work = prepare.await?;
        let done = spawn_blocking(move || (work(), slot)).await;
        done.map(|(result, _slot)| result).map_err(|panic| Failure::new(Kind::Internal, panic.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;

    #[tokio::test]
    async fn work_leaves_the_runtime_free_and_keeps_its_slot_when_its_caller_is_gone() {
        let slots = Slots::<1>::default();
        let (finish, finished) = std::sync::mpsc::channel::<()>();
        assert!(slots.run(async { Ok(move || finished.recv()) }).now_or_never().is_none());
        assert!(slots.try_take().is_none());
        finish.send(()).unwrap();
        assert_eq!(slots.run(async { Ok(|| 7) }).await.unwrap(), 7);
    }
}
