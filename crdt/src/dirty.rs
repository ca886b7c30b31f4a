//! The keys whose cells have changed since the last *checkpoint*, the copy of the cells on disk. The next
//! checkpoint writes only these.
//!
//! Each key must be listed once. For example, a counter may change a thousand times between two checkpoints.
//! To save a search each time, its cell has a *dirty* flag, which says that the key is listed already. A
//! deleted cell can't carry that flag, so its key is kept in a set instead.

use chinwag_base::Key;
use std::collections::{BTreeSet, VecDeque};

#[derive(Debug, Default)]
pub(crate) struct DirtyKeys {
    /// Changed keys, each once, in the order of their first change.
    keys: VecDeque<Key>,
    /// Changed keys whose cell is deleted.
    without_cell: BTreeSet<Key>,
}

impl DirtyKeys {
    pub(crate) fn len(&self) -> usize {
        self.keys.len()
    }

    /// Marks a key as changed, unless its cell `was_dirty` already.
    pub(crate) fn mark_changed(&mut self, key: &Key, was_dirty: bool) {
        if !was_dirty {
            self.keys.push_back(key.clone());
        }
    }

    /// Records that a key has a cell again. Returns whether the key is already marked as changed.
    pub(crate) fn mark_recreated(&mut self, key: &Key) -> bool {
        self.without_cell.remove(key)
    }

    /// Records that a changed key no longer has a cell. Returns whether this wasn't recorded before.
    pub(crate) fn deleted(&mut self, key: &Key) -> bool {
        self.without_cell.insert(key.clone())
    }

    /// Takes the key that has changed first. The caller must clear the flag of its cell.
    pub(crate) fn pop(&mut self) -> Option<Key> {
        let key = self.keys.pop_front()?;
        self.without_cell.remove(&key);
        if self.keys.is_empty() {
            self.keys.shrink_to_fit();
        }
        Some(key)
    }
}
