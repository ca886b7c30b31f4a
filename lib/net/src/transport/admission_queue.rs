//! The queue of incoming connections that are not admitted yet.
//!
//! The queue has [`ADMISSIONS_MAX`] slots. An honest peer needs a slot for a few round trips only. So when
//! the queue is full, a new connection evicts the oldest one whose grace period is over: thousands of idle
//! connections can't keep members out.

use super::ADMISSION_GRACE_MS;
use chinwag_base::limits::ADMISSIONS_MAX;
use chinwag_os::lock;
use std::collections::VecDeque;
use std::sync::Mutex;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// The occupied slots, oldest first: the time of entry, and a sender whose drop evicts the connection.
#[derive(Default)]
pub(super) struct AdmissionQueue(Mutex<VecDeque<(Instant, oneshot::Sender<()>)>>);

impl AdmissionQueue {
    /// Takes a slot; `None` if all slots hold connections within their grace period. The returned receiver
    /// resolves when the connection is evicted, and dropping the receiver frees the slot.
    pub(super) fn enter(&self) -> Option<oneshot::Receiver<()>> {
        let mut slots = lock(&self.0);
        slots.retain(|(_, slot)| !slot.is_closed());
        if slots.len() >= ADMISSIONS_MAX {
            let grace = Duration::from_millis(ADMISSION_GRACE_MS);
            slots.front().filter(|(since, _)| since.elapsed() >= grace)?;
            slots.pop_front();
        }
        let (slot, ticket) = oneshot::channel();
        slots.push_back((Instant::now(), slot));
        Some(ticket)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[tokio::test(start_paused = true)]
    async fn a_full_queue_evicts_the_oldest_connection_after_its_grace_period() {
        let queue = AdmissionQueue::default();
        let mut tickets: Vec<_> = (0..ADMISSIONS_MAX).map(|_| queue.enter().unwrap()).collect();
        assert!(queue.enter().is_none(), "all are within their grace period");
        tokio::time::advance(Duration::from_millis(ADMISSION_GRACE_MS)).await;
        let late = queue.enter().unwrap();
        assert!((&mut tickets[0]).now_or_never().is_some());
        assert!((&mut tickets[1]).now_or_never().is_none());
        drop(late);
        tickets.remove(5);
        let _first = queue.enter().unwrap();
        tickets.remove(0);
        let _second = queue.enter().unwrap();
        assert_eq!(lock(&queue.0).len(), ADMISSIONS_MAX);
    }
}
