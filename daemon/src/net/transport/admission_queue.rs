//! The queue of incoming connections that are not admitted yet.
//!
//! It has [`ADMISSIONS_MAX`] places. Honest peers need a place for a few round trips only. So when the queue is full, a new
//! connection replaces the oldest one, provided that it has had enough time: thousands of idle connections can't keep members
//! out.

use super::ADMISSION_GRACE_MS;
use chinwag_base::limits::ADMISSIONS_MAX;
use chinwag_os::lock;
use std::collections::VecDeque;
use std::sync::Mutex;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// The queue: since when each place is taken, oldest first, and by which connection.
#[derive(Default)]
pub(super) struct AdmissionQueue(Mutex<VecDeque<(Instant, oneshot::Sender<()>)>>);

impl AdmissionQueue {
    /// Takes a place; `None` if the queue is full of new connections. The ticket resolves when a newer connection takes the
    /// place. Dropping it frees the place.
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
    async fn a_full_queue_evicts_the_oldest_after_its_grace_period() {
        let queue = AdmissionQueue::default();
        let mut tickets: Vec<_> = (0..ADMISSIONS_MAX).map(|_| queue.enter().unwrap()).collect();
        assert!(queue.enter().is_none(), "all have just come");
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
