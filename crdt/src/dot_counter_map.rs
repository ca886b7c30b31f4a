//! A map from one writer's counters to items, for the log and for the staged entries.
//!
//! For example, ada's writes 5, 6 and 8 arrive, and then 7. The first three are appended to a queue, which is
//! quicker and smaller than a tree. Only the late one goes into a tree.

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;

/// Entries usually arrive in order, and leave from one of the two ends.
#[derive(Debug)]
pub(crate) struct DotCounterMap<T> {
    /// Items that arrived in ascending order of counter.
    in_order: VecDeque<(u64, T)>,
    /// Items that arrived after an item with a higher counter.
    late: BTreeMap<u64, T>,
}

impl<T> Default for DotCounterMap<T> {
    fn default() -> Self {
        DotCounterMap { in_order: VecDeque::new(), late: BTreeMap::new() }
    }
}

impl<T> DotCounterMap<T> {
    pub(crate) fn len(&self) -> usize {
        self.in_order.len() + self.late.len()
    }

    /// Adds an item for a counter that has none.
    pub(crate) fn insert(&mut self, counter: u64, item: T) {
        if self.in_order.back().is_none_or(|(last, _)| *last < counter) {
            self.in_order.push_back((counter, item));
        } else {
            self.late.insert(counter, item);
        }
    }

    /// Removes the item with this counter, which must be the first or the last item to have arrived.
    pub(crate) fn remove(&mut self, counter: u64) {
        let is_it = |item: Option<&(u64, T)>| item.is_some_and(|(at, _)| *at == counter);
        if is_it(self.in_order.front()) {
            self.in_order.pop_front();
        } else if is_it(self.in_order.back()) {
            self.in_order.pop_back();
        } else {
            self.late.remove(&counter);
        }
    }

    pub(crate) fn get(&self, counter: u64) -> Option<&T> {
        // A new entry usually follows all others.
        if self.in_order.back().is_none_or(|(last, _)| *last < counter) {
            return self.late.get(&counter);
        }
        // Without gaps, the counter gives the index.
        let index = counter.wrapping_sub(self.in_order[0].0) as usize;
        if let Some((_, item)) = self.in_order.get(index).filter(|(at, _)| *at == counter) {
            return Some(item);
        }
        match self.in_order.binary_search_by_key(&counter, |(at, _)| *at) {
            Ok(index) => Some(&self.in_order[index].1),
            Err(_) => self.late.get(&counter),
        }
    }

    /// The first of these counters that has no item.
    pub(crate) fn first_absent(&self, counters: RangeInclusive<u64>) -> Option<u64> {
        // Usually none is absent, and counting shows that without a visit to each item.
        let from = self.in_order.partition_point(|(at, _)| at < counters.start());
        let to = self.in_order.partition_point(|(at, _)| at <= counters.end());
        let present = to - from + self.late.range(counters.clone()).count();
        if present as u64 > counters.end() - counters.start() {
            return None;
        }
        counters.into_iter().find(|counter| self.get(*counter).is_none())
    }

    /// The items of these counters, ascending.
    pub(crate) fn range(&self, counters: RangeInclusive<u64>) -> impl Iterator<Item = (u64, &T)> {
        let (start, end) = counters.into_inner();
        let from = self.in_order.partition_point(|(at, _)| *at < start);
        let in_order = self.in_order.range(from..).map(|(at, item)| (*at, item));
        let mut in_order = in_order.take_while(move |(at, _)| *at <= end).peekable();
        // `BTreeMap::range` panics if the start is after the end.
        let late = (start <= end).then(|| self.late.range(start..=end).map(|(at, item)| (*at, item)));
        let mut late = late.into_iter().flatten().peekable();
        // Both sequences ascend, so taking the lower head each time merges them.
        std::iter::from_fn(move || match (in_order.peek(), late.peek()) {
            (Some((one, _)), Some((other, _))) if other < one => late.next(),
            (None, _) => late.next(),
            _ => in_order.next(),
        })
    }
}
