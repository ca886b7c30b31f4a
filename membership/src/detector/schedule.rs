//! This node's schedule for the pings of its observers, the members that ping it regularly.
//!
//! Each ack names the observer's next ping: the first free slot of a queue with one slot per period. A member
//! is thus pinged evenly, about once a period, without synchronised clocks and regardless of its number of
//! observers.
//!
//! For example, with three observers and a period of one second, the slots are one second apart, and each
//! observer is asked to ping again after three seconds.

use chinwag_base::{Moment, NodeId};
use std::collections::BTreeMap;
use std::time::Duration;

/// Maximum number of observers with their own time slot for a ping. The rings give about eight; observers
/// beyond the limit get the longest delay.
const OBSERVERS_MAX: usize = 64;

#[derive(Debug, Default)]
pub(crate) struct ObserverSchedule {
    /// The slot that was assigned last.
    last: Moment,
    /// The time of each observer's next ping.
    slots: BTreeMap<NodeId, Moment>,
}

impl ObserverSchedule {
    /// Time until `observer`, which pings now, should ping again.
    pub(crate) fn next(&mut self, now: Moment, observer: NodeId, period: Duration) -> Duration {
        // A member that has missed its slot by a whole period no longer counts as an observer.
        self.slots.retain(|_, slot| *slot + period > now);
        // The ping came long before the slot: the slot stays, so early pings gain nothing.
        if let Some(slot) = self.slots.get(&observer)
            && slot.since(now) > period / 2
        {
            return slot.since(now);
        }
        if self.slots.len() >= OBSERVERS_MAX && !self.slots.contains_key(&observer) {
            return period * OBSERVERS_MAX as u32;
        }
        let slot = (self.last + period).max(now + period / 2);
        self.last = slot;
        self.slots.insert(observer, slot);
        slot.since(now)
    }

    /// Lets the queue of slots begin now, because our observers have changed. Slots of former observers would
    /// delay the new ones: during a large join, a member is pinged by dozens of observers that soon find a
    /// closer subject.
    pub(crate) fn reset(&mut self, now: Moment) {
        self.last = now;
    }

    /// Whether the member `id` has recently sent this node a regular ping.
    pub(crate) fn is_observer(&self, id: &NodeId) -> bool {
        self.slots.contains_key(id)
    }

    /// Members that pinged recently, which are our observers as far as we can know.
    pub(crate) fn observers(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.slots.keys().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_scheduled_pings_of_observers_are_one_period_apart() {
        const PERIOD: Duration = Duration::from_secs(1);
        let observers: Vec<_> = (0..5).map(|n| NodeId::from_bytes([n; 32])).collect();
        let mut schedule = ObserverSchedule::default();
        // All five ping at once, then each at its slot, for half a minute.
        let mut due: BTreeMap<NodeId, Moment> = observers.iter().map(|id| (*id, Moment::ZERO)).collect();
        let mut pings = Vec::new();
        while let Some((&id, &now)) =
            due.iter().min_by_key(|(_, at)| **at).filter(|(_, at)| at.as_millis() < 30_000)
        {
            pings.push(now);
            due.insert(id, now + schedule.next(now, id, PERIOD));
        }
        for pair in pings[5..].windows(2) {
            assert_eq!(pair[1].since(pair[0]), PERIOD);
        }
        // Each of the five observers still has a slot.
        assert_eq!(schedule.observers().count(), 5);
    }

    #[test]
    fn pings_scheduled_for_former_observers_do_not_delay_new_observers() {
        const PERIOD: Duration = Duration::from_secs(1);
        let id = |n: u8| NodeId::from_bytes([n; 32]);
        let mut schedule = ObserverSchedule::default();
        let now = Moment::from_millis(10_000);
        (0..30).for_each(|n| {
            schedule.next(now, id(n), PERIOD);
        });
        assert!(schedule.next(now, id(30), PERIOD) > PERIOD * 30);
        schedule.reset(now);
        let waits = [31, 32].map(|n| schedule.next(now, id(n), PERIOD));
        assert_eq!(waits, [PERIOD, PERIOD * 2]);
    }

    #[test]
    fn an_observer_that_pings_early_keeps_its_scheduled_ping_time() {
        let early = NodeId::from_bytes([1; 32]);
        let other = NodeId::from_bytes([2; 32]);
        let period = Duration::from_secs(1);
        let mut schedule = ObserverSchedule::default();
        let now = Moment::from_millis(10_000);
        schedule.next(now, other, period);
        let slot = schedule.next(now, early, period);
        for _ in 0..1_000 {
            assert_eq!(schedule.next(now, early, period), slot);
        }
    }
}
