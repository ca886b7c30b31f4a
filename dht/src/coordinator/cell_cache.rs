//! The coordinator's cache of recently written or read cells, which allows it to replace a value without
//! reading it again.
//!
//! A put must name the values that it replaces (`writer.rs`). For example, if ada has just read `motto`, her
//! put finds its values here, and takes one round trip instead of two.
//!
//! The cache also numbers this node's puts. The number is part of the put's id, its *dot*, so it must never
//! repeat for a key, even after the cell has left the cache. To bound their memory, keys share a fixed number
//! of counters.

use crate::cell::Cell;
use crate::distance::Id;
use chinwag_base::limits::{DHT_CACHED_CELLS_MAX, DHT_WRITE_COUNTERS_MAX};
use std::collections::BTreeMap;

/// Cells above this size aren't cached.
const CELL_BYTES_MAX: usize = 8 * 1024;

/// Cells by id, and the counters of this node's own dots.
#[derive(Debug, Clone, Default)]
pub(super) struct CellCache {
    /// Each cell with the value that `age` had when it was inserted.
    cells: BTreeMap<Id, (u64, Cell)>,
    by_age: BTreeMap<u64, Id>,
    /// Counts the insertions, so the cell with the lowest number is the oldest.
    age: u64,
    /// The last used dot counter per slot (the first two bytes of a record id).
    /// Several keys may share a slot, but each of its counters is used once.
    counters: BTreeMap<u16, u64>,
}

impl CellCache {
    pub(super) fn get(&self, id: &Id) -> Option<&Cell> {
        self.cells.get(id).map(|(_, cell)| cell)
    }

    /// Caches a cell; the oldest is dropped when the cache is full.
    pub(super) fn insert(&mut self, id: Id, cell: &Cell) {
        if let Some((age, _)) = self.cells.remove(&id) {
            self.by_age.remove(&age);
        }
        if cell.weight() > CELL_BYTES_MAX {
            return;
        }
        self.age += 1;
        self.cells.insert(id, (self.age, cell.clone()));
        self.by_age.insert(self.age, id);
        if self.cells.len() > DHT_CACHED_CELLS_MAX
            && let Some((_, oldest)) = self.by_age.pop_first()
        {
            self.cells.remove(&oldest);
        }
    }

    /// The counter of this node's next dot for a key; the same until [`CellCache::consume_counter`] is
    /// called. Counters are never reused. The first put of a key usually gets 1, so it needs no removal.
    pub(super) fn next_counter(&self, id: &Id) -> u64 {
        self.counters.get(&slot(id)).map_or(1, |last| last + 1)
    }

    /// Marks the key's next counter as used.
    pub(super) fn consume_counter(&mut self, id: &Id) {
        *self.counters.entry(slot(id)).or_default() += 1;
    }
}

/// The index of the dot counter that the key uses, below [`DHT_WRITE_COUNTERS_MAX`].
fn slot(id: &Id) -> u16 {
    const { assert!(DHT_WRITE_COUNTERS_MAX == 1 << 16, "a slot is the first two bytes of an id") }
    let bytes = id.as_bytes();
    u16::from_be_bytes([bytes[0], bytes[1]])
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn dot_counters_of_a_key_are_consecutive_and_never_reused() {
        let mut cache = CellCache::default();
        let id = |n: usize| Id::hash(&n.to_be_bytes());
        let mut mint = |n: usize| {
            let counter = cache.next_counter(&id(n));
            assert_eq!(cache.next_counter(&id(n)), counter, "not taken yet");
            cache.consume_counter(&id(n));
            counter
        };
        assert_eq!([mint(0), mint(0), mint(1)], [1, 2, 1]);
        let mut used = BTreeSet::from([(0, 1), (0, 2), (1, 1)]);
        for turn in 0..20_000 {
            let n = turn % 5_000;
            assert!(used.insert((n, mint(n))), "key {n}");
        }
        assert!(cache.counters.len() <= DHT_WRITE_COUNTERS_MAX);
    }

    #[test]
    fn a_full_cache_evicts_the_oldest_cell() {
        let mut cache = CellCache::default();
        let id = |n: usize| Id::hash(&n.to_be_bytes());
        let cell = crate::testing::put(1, 1, "x");
        for n in 0..=DHT_CACHED_CELLS_MAX {
            cache.insert(id(n), &cell);
        }
        assert!(cache.get(&id(0)).is_none() && cache.get(&id(1)).is_some());
        assert_eq!((cache.cells.len(), cache.by_age.len()), (DHT_CACHED_CELLS_MAX, DHT_CACHED_CELLS_MAX));
    }
}
