//! The log in memory: the bundles that peers may still request,
//! in the order in which this replica applied them.
//!
//! A [`Bundle`] is some writes (*entries*) under their author's signature. For example, a peer that was away
//! for a minute lacks ada's writes 5 to 9. The log finds their bundles by the writer and these numbers, the
//! *counters*.
//!
//! Every durable row has a *position*, starting at 1. Bundles are kept until no member needs them
//! ([`Replica::cut_log`]); a peer that requests an entry of a dropped one needs a state transfer.

use super::Replica;
use crate::dot_counter_map::DotCounterMap;
use crate::{Bundle, Clock, Dot, Entry, Slice};
use chinwag_base::ReplicaId;
use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;
use std::sync::Arc;

#[derive(Debug, Default)]
pub(super) struct Log {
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
    /// See [`Replica::logged`]. A row without entries counts as one.
    logged: u64,
    logged_bytes: u64,
}

/// Reading and truncating the log.
impl Replica {
    /// The applied entry with this dot, if it is still in the log.
    pub fn entry(&self, dot: Dot) -> Option<&Arc<Entry>> {
        self.bundle(dot)?.entry(dot)
    }

    /// The bundle of an applied entry, if it is still in the log.
    pub fn bundle(&self, dot: Dot) -> Option<&Arc<Bundle>> {
        self.log.entries.get(&dot.replica)?.get(dot.counter)
    }

    /// The applied entries of one replica within a range of counters, ascending,
    /// as far as they are still in the log.
    pub fn entries(
        &self,
        replica: ReplicaId,
        counters: RangeInclusive<u64>,
    ) -> impl Iterator<Item = &Arc<Entry>> {
        let by_counter = self.log.entries.get(&replica);
        let found = by_counter.into_iter().flat_map(move |by_counter| by_counter.range(counters.clone()));
        found.filter_map(move |(counter, bundle)| bundle.entry(Dot::new(replica, counter)))
    }

    /// The position of the latest log row; 0 before the first.
    pub fn position(&self) -> u64 {
        self.log.last
    }

    /// Number of entries and state-transfer steps applied since the checkpoint from which this process
    /// started.
    pub fn logged(&self) -> u64 {
        self.log.logged
    }

    /// Estimated memory of the entries and transferred cells that [`Replica::logged`] counts.
    pub fn logged_bytes(&self) -> u64 {
        self.log.logged_bytes
    }

    /// The log entries after a position, in order, each with the position of its row.
    pub fn logged_after(&self, position: u64) -> impl Iterator<Item = (u64, Dot)> + '_ {
        self.bundles_after(position).flat_map(|(at, bundle)| bundle.dots().map(move |dot| (at, dot)))
    }

    /// The logged bundles after a position, in the order in which they were applied, each with its position.
    pub fn bundles_after(&self, position: u64) -> impl DoubleEndedIterator<Item = (u64, &Arc<Bundle>)> {
        let from = self.log.order.partition_point(|(at, _)| *at <= position);
        self.log.order.range(from..).map(|(at, bundle)| (*at, bundle))
    }

    /// A write that this replica has and `theirs` lacks, but that isn't in the log. Either the log was cut
    /// after it, or it came by a state transfer.
    pub fn first_unlogged(&self, theirs: &Clock) -> Option<Dot> {
        self.clock().minus(theirs).find_map(|(writer, counters)| {
            let counter = self.log.first_absent(writer, counters)?;
            Some(Dot::new(writer, counter))
        })
    }

    /// The position up to which the log has been truncated.
    pub fn log_floor(&self) -> u64 {
        self.log.floor
    }

    /// Number of entries in the log.
    pub fn log_len(&self) -> usize {
        self.log.len
    }

    /// Estimated memory of the log in bytes. It shares values with the cells.
    pub fn log_bytes(&self) -> usize {
        self.log.bytes
    }

    /// Drops log entries up to a position. Replicas that lack them will need a state transfer.
    pub fn cut_log(&mut self, position: u64) {
        self.log.cut(position);
    }

    /// Drops the oldest log entries until the rest takes at most `bytes_max`.
    pub fn cut_log_to(&mut self, bytes_max: usize) {
        while self.log.bytes > bytes_max
            && let Some((oldest, _)) = self.log.order.front()
        {
            self.log.cut(*oldest);
        }
    }
}

impl Log {
    /// Advances the log position for a row that has no bundle, such as a step of a state transfer.
    pub(super) fn advance(&mut self) {
        self.last += 1;
        self.logged += 1;
    }

    /// Like [`Log::advance`], for the cells of a state transfer.
    pub(super) fn advance_over(&mut self, slice: &Slice) {
        /// The memory of a cell's lists and allocations beyond its encoded size.
        const CELL_OVERHEAD_BYTES: usize = 64;
        self.advance();
        self.logged_bytes += (slice.weight() + slice.cells.len() * CELL_OVERHEAD_BYTES) as u64;
    }

    /// Makes `position` the position of the next row. The skipped rows are lost or were dropped.
    pub(super) fn skip_to(&mut self, position: u64) {
        self.last = self.last.max(position.saturating_sub(1));
    }

    pub(super) fn push(&mut self, bundle: Arc<Bundle>) {
        self.last += 1;
        self.logged += bundle.entries().len() as u64;
        self.logged_bytes += bundle.memory_bytes() as u64;
        self.insert(self.last, bundle);
    }

    /// Stores the bundle of the row at `position`.
    /// Ignores a position that isn't after the last stored bundle's.
    pub(super) fn insert(&mut self, position: u64, bundle: Arc<Bundle>) {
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

    /// Lowers the floor to below `position`, because a start has found that row still on disk.
    pub(super) fn begin_before(&mut self, position: u64) {
        self.floor = self.floor.min(position.saturating_sub(1));
    }

    /// Drops the bundles up to a log position (row number).
    pub(super) fn cut(&mut self, position: u64) {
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

    /// The first of these counters of `replica` whose entry isn't stored.
    fn first_absent(&self, replica: ReplicaId, counters: RangeInclusive<u64>) -> Option<u64> {
        match self.entries.get(&replica) {
            Some(by_counter) => by_counter.first_absent(counters),
            None => Some(*counters.start()),
        }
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
            let mut replica = Replica::new(replica_id(0));
            // The dots that arrived, with their positions.
            let mut arrived: Vec<(u64, Dot)> = Vec::new();
            for (writer, counter, len) in bundles {
                let dots: Vec<Dot> = (counter..counter + len).map(|n| Dot::new(replica_id(writer), n)).collect();
                if !arrived.iter().any(|(_, dot)| dots.contains(dot)) {
                    let entries = dots.iter().map(|dot| entry(*dot)).collect();
                    replica.log.push(Arc::new(Bundle::new(entries, Signature::from_bytes([7; 64])).unwrap()));
                    arrived.extend(dots.into_iter().map(|dot| (replica.position(), dot)));
                }
            }

            for cut in cuts {
                replica.cut_log(cut);
                let floor = replica.log_floor();
                let kept: Vec<(u64, Dot)> = arrived.iter().copied().filter(|(at, _)| *at > floor).collect();
                prop_assert!(replica.logged_after(0).eq(kept.iter().copied()));
                prop_assert!(arrived.iter().all(|at| replica.entry(at.1).is_some() == kept.contains(at)));
                prop_assert_eq!(replica.log_len(), kept.len());

                for writer in (1..4).map(replica_id) {
                    let mut expected: Vec<Dot> = kept.iter().map(|(_, dot)| *dot).filter(|dot| {
                        dot.replica == writer && (range.0..=range.1).contains(&dot.counter)
                    }).collect();
                    expected.sort();
                    let found = replica.entries(writer, range.0..=range.1).map(|entry| entry.dot);
                    prop_assert!(found.eq(expected.iter().copied()));
                    if range.0 <= range.1 {
                        let absent = (range.0..=range.1).find(|n| !expected.contains(&Dot::new(writer, *n)));
                        prop_assert_eq!(replica.log.first_absent(writer, range.0..=range.1), absent);
                    }
                }
                prop_assert_eq!(replica.log_bytes() == 0, kept.is_empty());
            }
        }
    }
}
