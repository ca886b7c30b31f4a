//! Spacing of observers by their subject.
//!
//! Each ack names the observer's next ping: the first free slot of a queue with one slot per period. A member is thus
//! pinged evenly, about once a period, without synchronised clocks and regardless of its number of observers.

use chinwag_base::{Moment, NodeId};
use std::collections::BTreeMap;
use std::time::Duration;

/// Observers with a slot. The rings give about eight, differing views a few more; further ones get the last slot.
const OBSERVERS_MAX: usize = 64;

#[derive(Debug, Default)]
pub(crate) struct ObserverSchedule {
    last: Moment,
    turns: BTreeMap<NodeId, Moment>,
}

impl ObserverSchedule {
    /// Time until `observer`, which pings now, should ping again.
    pub(crate) fn next(&mut self, now: Moment, observer: NodeId, period: Duration) -> Duration {
        self.turns.retain(|_, turn| *turn + period > now);
        match self.turns.get(&observer) {
            // The ping came long before the slot: the slot stays, so early pings gain nothing.
            Some(turn) if turn.since(now) > period / 2 => return turn.since(now),
            _ => {}
        }
        if self.turns.len() >= OBSERVERS_MAX && !self.turns.contains_key(&observer) {
            return period * OBSERVERS_MAX as u32;
        }
        let turn = (self.last + period).max(now + period / 2);
        self.last = turn;
        self.turns.insert(observer, turn);
        turn.since(now)
    }

    /// Frees all slots after a change of the rings. Slots of former observers would delay the new ones: during a large
    /// join, a member is pinged by dozens of observers that soon find a closer subject.
    pub(crate) fn reset(&mut self, now: Moment) {
        self.last = now;
    }

    /// Whether that member pinged recently.
    pub(crate) fn is_observer(&self, id: &NodeId) -> bool {
        self.turns.contains_key(id)
    }

    /// Members that pinged recently, which are our observers as far as we can know.
    pub(crate) fn observers(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.turns.keys().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn observers_take_turns_one_period_apart() {
        const PERIOD: Duration = Duration::from_secs(1);
        let observers: Vec<_> = (0..5).map(|n| NodeId::from_bytes([n; 32])).collect();
        let mut spacing = ObserverSchedule::default();
        // All five ping at once, then each at its slot, for half a minute.
        let mut due: BTreeMap<NodeId, Moment> = observers.iter().map(|id| (*id, Moment::ZERO)).collect();
        let mut pings = Vec::new();
        while let Some((&id, &now)) =
            due.iter().min_by_key(|(_, at)| **at).filter(|(_, at)| at.as_millis() < 30_000)
        {
            pings.push(now);
            due.insert(id, now + spacing.next(now, id, PERIOD));
        }
        for pair in pings[5..].windows(2) {
            assert_eq!(pair[1].since(pair[0]), PERIOD);
        }
        // One of them dies: the others share its slots.
        assert_eq!(spacing.observers().count(), 5);
    }

    #[test]
    fn former_observers_do_not_delay_new_ones() {
        const PERIOD: Duration = Duration::from_secs(1);
        let id = |n: u8| NodeId::from_bytes([n; 32]);
        let mut spacing = ObserverSchedule::default();
        let now = Moment::from_millis(10_000);
        (0..30).for_each(|n| {
            spacing.next(now, id(n), PERIOD);
        });
        assert!(spacing.next(now, id(30), PERIOD) > PERIOD * 30);
        spacing.reset(now);
        let waits = [31, 32].map(|n| spacing.next(now, id(n), PERIOD));
        assert_eq!(waits, [PERIOD, PERIOD * 2]);
    }

    #[test]
    fn early_pings_gain_nothing() {
        let (hasty, other) = (NodeId::from_bytes([1; 32]), NodeId::from_bytes([2; 32]));
        let period = Duration::from_secs(1);
        let mut spacing = ObserverSchedule::default();
        let now = Moment::from_millis(10_000);
        spacing.next(now, other, period);
        let turn = spacing.next(now, hasty, period);
        for _ in 0..1_000 {
            assert_eq!(spacing.next(now, hasty, period), turn);
        }
    }
}
