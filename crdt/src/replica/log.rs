//! The log in memory: the bundles that peers may still request,
//! in the order in which this replica applied them.
//!
//! A [`Bundle`] is some writes (*entries*) under their author's signature. For example, a peer that was away
//! for a minute lacks ada's writes 5 to 9. The log finds their bundles by the writer and these numbers, the
//! *counters*.
//!
//! Every durable row has a *position*, starting at 1. Bundles are kept until no member needs them
//! ([`Log::cut`]); a peer that requests an entry of a dropped one needs a state transfer.

mod queries;

use crate::{Bundle, Dot, Entry};
use chinwag_base::ReplicaId;
use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;
use std::sync::Arc;

#[derive(Debug, Default)]
pub(crate) struct Log {
    /// The bundle of each entry.
    entries: BTreeMap<ReplicaId, DotCounterMap<Arc<Bundle>>>,
    /// The bundles in the order in which they were applied, with their positions.
    order: VecDeque<(u64, Arc<Bundle>)>,
    /// The position (sequence number) of the latest log row of any kind.
    last: u64,
    /// The log position (row number) up to which bundles have been dropped.
    floor: u64,
    len: usize,
    bytes: usize,
    /// See [`Log::logged`].
    logged: u64,
}

impl Log {
    /// The position of the latest row; 0 before the first.
    pub(crate) fn last(&self) -> u64 {
        self.last
    }

    /// Number of entries added since this process started. A row without entries counts as one.
    pub(crate) fn logged(&self) -> u64 {
        self.logged
    }

    /// Advances the log position for a row that has no bundle, such as a step of a state transfer.
    pub(crate) fn advance(&mut self) {
        self.last += 1;
        self.logged += 1;
    }

    /// Makes `position` the position of the next row. The skipped rows are lost or were dropped.
    pub(crate) fn skip_to(&mut self, position: u64) {
        self.last = self.last.max(position.saturating_sub(1));
    }

    pub(crate) fn push(&mut self, bundle: Arc<Bundle>) {
        self.last += 1;
        self.logged += bundle.entries().len() as u64;
        self.insert(self.last, bundle);
    }

    /// Stores the bundle of the row at `position`.
    /// Ignores a position that isn't after the last stored bundle's.
    pub(crate) fn insert(&mut self, position: u64, bundle: Arc<Bundle>) {
        if self.order.back().is_some_and(|(last, _)| *last >= position) {
            return;
        }
        self.bytes += bundle.memory_bytes();
        self.len += bundle.entries().len();
        let by_counter = self.entries.entry(bundle.first().replica).or_default();
        // If an author signs one entry in two bundles, the first bundle is kept.
        // That only makes the author's own entries harder to fetch.
        for dot in bundle.dots() {
            if by_counter.get(dot.counter).is_none() {
                by_counter.insert(dot.counter, bundle.clone());
            }
        }
        self.order.push_back((position, bundle));
    }

    /// The log position (row number) up to which bundles have been dropped.
    pub(crate) fn floor(&self) -> u64 {
        self.floor
    }

    /// Lowers [`Log::floor`] to below `position`, because a start has found that row still on disk.
    pub(crate) fn begin_before(&mut self, position: u64) {
        self.floor = self.floor.min(position.saturating_sub(1));
    }

    /// Drops the oldest bundles until the rest takes at most `bytes_max`.
    pub(crate) fn cut_to(&mut self, bytes_max: usize) {
        while self.bytes > bytes_max
            && let Some((oldest, _)) = self.order.front()
        {
            self.cut(*oldest);
        }
    }

    /// Drops the bundles up to a log position (row number).
    pub(crate) fn cut(&mut self, position: u64) {
        self.floor = self.floor.max(position);
        while self.order.front().is_some_and(|(at, _)| *at <= position)
            && let Some((_, bundle)) = self.order.pop_front()
        {
            self.bytes -= bundle.memory_bytes();
            self.len -= bundle.entries().len();
            let replica = bundle.first().replica;
            if let Some(by_counter) = self.entries.get_mut(&replica) {
                for dot in bundle.dots() {
                    if by_counter.get(dot.counter).is_some_and(|other| Arc::ptr_eq(other, &bundle)) {
                        by_counter.remove(dot.counter);
                    }
                }
                if by_counter.len() == 0 {
                    self.entries.remove(&replica);
                }
            }
        }
    }

    /// The stored entries after a position, oldest first, each with the position of its bundle.
    pub(crate) fn after(&self, position: u64) -> impl Iterator<Item = (u64, Dot)> + '_ {
        self.bundles_after(position).flat_map(|(at, bundle)| bundle.dots().map(move |dot| (at, dot)))
    }

    /// The stored bundles after a position, oldest first, each with its position.
    fn bundles_after(&self, position: u64) -> impl DoubleEndedIterator<Item = (u64, &Arc<Bundle>)> {
        let from = self.order.partition_point(|(at, _)| *at <= position);
        self.order.range(from..).map(|(at, bundle)| (*at, bundle))
    }

    /// The first of these counters of `replica` whose entry isn't stored.
    fn first_absent(&self, replica: ReplicaId, counters: RangeInclusive<u64>) -> Option<u64> {
        match self.entries.get(&replica) {
            Some(by_counter) => by_counter.first_absent(counters),
            None => Some(*counters.start()),
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn bundle(&self, dot: Dot) -> Option<&Arc<Bundle>> {
        self.entries.get(&dot.replica)?.get(dot.counter)
    }

    pub(crate) fn get(&self, dot: Dot) -> Option<&Arc<Entry>> {
        self.bundle(dot)?.entry(dot)
    }

    /// The entries of one replica, ascending.
    pub(crate) fn range(
        &self,
        replica: ReplicaId,
        counters: RangeInclusive<u64>,
    ) -> impl Iterator<Item = &Arc<Entry>> {
        let found = self
            .entries
            .get(&replica)
            .into_iter()
            .flat_map(move |by_counter| by_counter.range(counters.clone()));
        found.filter_map(move |(counter, bundle)| bundle.entry(Dot::new(replica, counter)))
    }
}

/// A map from one writer's counters to items.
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
    fn first_absent(&self, counters: RangeInclusive<u64>) -> Option<u64> {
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
    fn range(&self, counters: RangeInclusive<u64>) -> impl Iterator<Item = (u64, &T)> {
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::world::{key, replica_id};
    use crate::{Dots, Effect, Hlc};
    use chinwag_base::Signature;
    use proptest::collection::vec;
    use proptest::prelude::*;

    fn entry(dot: Dot) -> Arc<Entry> {
        Arc::new(Entry { dot, hlc: Hlc::ZERO, key: key("k"), effect: Effect::Enable, removed: Dots::new() })
    }

    proptest! {
        /// Regardless of the order of arrival, entries are found by dot and by range,
        /// and listed in order of arrival.
        #[test]
        fn entries_are_found_in_any_order_of_arrival(
            bundles in vec((1_u8..4, 1_u64..30, 1_u64..4), 0..60),
            cuts in vec(0_u64..60, 1..4),
            range in (0_u64..32, 0_u64..32),
        ) {
            let mut log = Log::default();
            // The dots that arrived, with their positions.
            let mut arrived: Vec<(u64, Dot)> = Vec::new();
            for (replica, counter, len) in bundles {
                let dots: Vec<Dot> = (counter..counter + len).map(|n| Dot::new(replica_id(replica), n)).collect();
                if !arrived.iter().any(|(_, dot)| dots.contains(dot)) {
                    let entries = dots.iter().map(|dot| entry(*dot)).collect();
                    log.push(Arc::new(Bundle::new(entries, Signature::from_bytes([7; 64])).unwrap()));
                    arrived.extend(dots.into_iter().map(|dot| (log.last(), dot)));
                }
            }
            for cut in cuts {
                log.cut(cut);
                let kept: Vec<(u64, Dot)> = arrived.iter().copied().filter(|(at, _)| *at > log.floor()).collect();
                prop_assert!(log.after(0).eq(kept.iter().copied()));
                prop_assert!(arrived.iter().all(|at| log.get(at.1).is_some() == kept.contains(at)));
                prop_assert_eq!(log.len(), kept.len());
                for replica in (1..4).map(replica_id) {
                    let mut expected: Vec<Dot> = kept.iter().map(|(_, dot)| *dot).filter(|dot| {
                        dot.replica == replica && (range.0..=range.1).contains(&dot.counter)
                    }).collect();
                    expected.sort();
                    let found = log.range(replica, range.0..=range.1).map(|entry| entry.dot);
                    prop_assert!(found.eq(expected.iter().copied()));
                    if range.0 <= range.1 {
                        let absent = (range.0..=range.1).find(|n| !expected.contains(&Dot::new(replica, *n)));
                        prop_assert_eq!(log.first_absent(replica, range.0..=range.1), absent);
                    }
                }
                prop_assert_eq!(log.bytes() == 0, kept.is_empty());
            }
        }
    }
}
