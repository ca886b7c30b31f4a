//! A limit on the number of operations that run at once.

use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// `N` slots. A slot is free again when its permit is dropped.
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
}
