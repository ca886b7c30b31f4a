//! A priority queue with keyed updates: a map that can also be read in the order of its values.
//!
//! For example, the timer table maps each timer to its deadline. It has to find the earliest deadline, and to
//! move or cancel any one timer, which a binary heap can't do. Equal values are ordered by their keys.

use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug)]
pub(crate) struct PriorityMap<K, V> {
    values: BTreeMap<K, V>,
    /// The same entries as `values`, sorted by value.
    order: BTreeSet<(V, K)>,
}

impl<K, V> Default for PriorityMap<K, V> {
    fn default() -> Self {
        PriorityMap { values: BTreeMap::new(), order: BTreeSet::new() }
    }
}

impl<K: Copy + Ord, V: Copy + Ord> PriorityMap<K, V> {
    pub(crate) fn set(&mut self, key: K, value: V) {
        if let Some(previous) = self.values.insert(key, value) {
            if previous == value {
                return;
            }
            self.order.remove(&(previous, key));
        }
        self.order.insert((value, key));
    }

    pub(crate) fn remove(&mut self, key: &K) {
        if let Some(value) = self.values.remove(key) {
            self.order.remove(&(value, *key));
        }
    }

    pub(crate) fn get(&self, key: &K) -> Option<V> {
        self.values.get(key).copied()
    }

    /// The entry with the smallest value.
    pub(crate) fn first(&self) -> Option<(V, K)> {
        self.iter().next()
    }

    /// All entries, the smallest value first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (V, K)> + '_ {
        self.order.iter().copied()
    }
}
