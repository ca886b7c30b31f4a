//! The queue of incoming connections that are not admitted yet.
//!
//! The queue has [`ADMISSIONS_MAX`] slots, and an honest peer needs one for a few round trips only. One
//! [source](ConnectionSource) may take all of them while no other needs one, because twenty members may be
//! behind one router.
//!
//! For example, a stranger holds all slots with idle connections. A member's connection then takes the
//! stranger's oldest slot at once. The stranger's next connections can only replace its own.

use super::source::ConnectionSource;
use crate::transport::ADMISSION_GRACE_MS;
use chinwag_base::limits::ADMISSIONS_MAX;
use chinwag_os::lock;
use std::sync::Mutex;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// The occupied slots, oldest first.
#[derive(Default)]
pub(in crate::transport) struct FairQueue<const SLOTS: usize>(Mutex<Vec<Slot>>);

pub(in crate::transport) type AdmissionQueue = FairQueue<ADMISSIONS_MAX>;

struct Slot {
    source: ConnectionSource,
    since: Instant,
    /// Dropping this evicts the connection.
    handle: oneshot::Sender<()>,
}

impl<const SLOTS: usize> FairQueue<SLOTS> {
    /// Takes a slot; `None` if the queue is full and no connection may be evicted. The returned receiver
    /// resolves when the connection is evicted, and dropping the receiver frees the slot.
    pub(in crate::transport) fn enter(&self, source: ConnectionSource) -> Option<oneshot::Receiver<()>> {
        let mut slots = lock(&self.0);
        slots.retain(|slot| !slot.handle.is_closed());
        if slots.len() >= SLOTS {
            let evicted = slot_to_evict(&slots, source)?;
            slots.remove(evicted);
        }

        let (handle, ticket) = oneshot::channel();
        slots.push(Slot { source, since: Instant::now(), handle });
        Some(ticket)
    }
}

/// The index of the slot that a connection from `newcomer` may take in a full queue.
fn slot_to_evict(slots: &[Slot], newcomer: ConnectionSource) -> Option<usize> {
    let held_by = |source| slots.iter().filter(|slot| slot.source == source).count();
    let own = held_by(newcomer);
    let most = slots.iter().map(|slot| held_by(slot.source)).max()?;
    // With a difference of one, two sources would evict each other in turn.
    if most >= own + 2 {
        return slots.iter().position(|slot| held_by(slot.source) == most);
    }

    // A source with fewer slots keeps them, because a member on a slow link needs more than the grace period.
    let grace = Duration::from_millis(ADMISSION_GRACE_MS);
    slots.iter().position(|slot| slot.since.elapsed() >= grace && held_by(slot.source) >= own)
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    fn host(number: usize) -> ConnectionSource {
        ConnectionSource::Ipv4([192, 0, 2, number as u8].into())
    }

    /// Lets `source` take all slots that it can get now.
    fn flood(queue: &AdmissionQueue, source: ConnectionSource) -> Vec<oneshot::Receiver<()>> {
        (0..2 * ADMISSIONS_MAX).filter_map(|_| queue.enter(source)).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn a_full_queue_evicts_the_oldest_connection_after_its_grace_period() {
        let queue = AdmissionQueue::default();
        let mut tickets: Vec<_> = (0..ADMISSIONS_MAX).map(|_| queue.enter(host(1)).unwrap()).collect();
        assert!(queue.enter(host(1)).is_none(), "all are within their grace period");
        tokio::time::advance(Duration::from_millis(ADMISSION_GRACE_MS)).await;
        let late = queue.enter(host(1)).unwrap();
        assert!((&mut tickets[0]).now_or_never().is_some());
        assert!((&mut tickets[1]).now_or_never().is_none());
        drop(late);
        tickets.remove(5);
        let _first = queue.enter(host(1)).unwrap();
        tickets.remove(0);
        let _second = queue.enter(host(1)).unwrap();
        assert_eq!(lock(&queue.0).len(), ADMISSIONS_MAX);
    }

    #[tokio::test(start_paused = true)]
    async fn a_member_takes_a_strangers_oldest_slot_and_keeps_it_during_a_slow_handshake() {
        let queue = AdmissionQueue::default();
        let mut strangers = flood(&queue, host(66));
        let mut member = queue.enter(host(1)).unwrap();
        assert!(strangers.remove(0).now_or_never().is_some());

        for _ in 0..5 {
            tokio::time::advance(Duration::from_millis(ADMISSION_GRACE_MS)).await;
            strangers = flood(&queue, host(66));
            assert_eq!(strangers.len(), ADMISSIONS_MAX - 1);
        }
        assert!((&mut member).now_or_never().is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn two_busy_sources_get_half_of_the_slots_each() {
        let queue = AdmissionQueue::default();
        let _first = flood(&queue, host(1));
        let second = flood(&queue, host(2));
        assert_eq!(second.len(), ADMISSIONS_MAX / 2);
        assert!(queue.enter(host(1)).is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn sources_with_one_slot_each_keep_it_for_the_grace_period() {
        let queue = AdmissionQueue::default();
        let _tickets: Vec<_> = (0..ADMISSIONS_MAX).map(|number| queue.enter(host(number)).unwrap()).collect();
        assert!(queue.enter(host(99)).is_none());
        tokio::time::advance(Duration::from_millis(ADMISSION_GRACE_MS)).await;
        assert!(queue.enter(host(99)).is_some());
    }
}
