//! The cells changed since the last checkpoint.
//!
//! Each cell has a dirty flag, so that a frequently changed cell isn't looked up each time.
//! Keys of deleted cells are kept until a checkpoint has recorded the deletion.

use chinwag_base::Key;
use std::collections::BTreeSet;

#[derive(Debug, Default)]
pub(crate) struct DirtyKeys {
    /// Changed keys, each once, unordered.
    keys: Vec<Key>,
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
            self.keys.push(key.clone());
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

    /// The changed keys, sorted.
    pub(crate) fn into_keys(mut self) -> Vec<Key> {
        self.keys.sort_unstable();
        self.keys
    }
}
