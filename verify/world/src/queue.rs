//! A queue of events in time order.

use chinwag_base::Moment;
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// Events in time order; those of equal times in insertion order.
/// The heap orders small index entries, not the events.
#[derive(Debug)]
pub struct Queue<T> {
    /// The time, the serial number and the index in `events` of each queued event.
    due: BinaryHeap<Reverse<(Moment, u64, u32)>>,
    events: Vec<Option<T>>,
    vacant: Vec<u32>,
    serial: u64,
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        Queue { due: BinaryHeap::new(), events: Vec::new(), vacant: Vec::new(), serial: 0 }
    }
}

impl<T> Queue<T> {
    pub fn put(&mut self, at: Moment, event: T) {
        self.serial += 1;
        let index = self.vacant.pop().unwrap_or_else(|| {
            self.events.push(None);
            (self.events.len() - 1) as u32
        });
        self.events[index as usize] = Some(event);
        self.due.push(Reverse((at, self.serial, index)));
    }

    /// The time of the next event.
    pub fn next_at(&self) -> Option<Moment> {
        self.due.peek().map(|Reverse((at, ..))| *at)
    }

    /// Removes the next event and returns it with its time.
    pub fn pop(&mut self) -> Option<(Moment, T)> {
        let Reverse((at, _, index)) = self.due.pop()?;
        self.vacant.push(index);
        self.events[index as usize].take().map(|event| (at, event))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn simultaneous_events_pop_in_insertion_order_and_their_slots_are_reused() {
        let mut queue = Queue::default();
        let at = Moment::from_millis;
        for round in 0..3 {
            for (ms, name) in [(2, 'c'), (1, 'a'), (2, 'd'), (1, 'b')] {
                queue.put(at(ms), name);
            }
            assert_eq!(queue.next_at(), Some(at(1)));
            let order: String = std::iter::from_fn(|| queue.pop()).map(|(_, name)| name).collect();
            assert_eq!(order, "abcd", "round {round}");
            assert_eq!(queue.events.len(), 4);
        }
    }
}
