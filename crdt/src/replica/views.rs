//! Opens, continues and closes [views](crate::view).

use super::Replica;
use crate::{KeyRead, View, ViewId};
use chinwag_base::Key;

/// Reading many keys at one moment.
impl Replica {
    /// Like [`Replica::get`], with the key's version, expiries and increments.
    pub fn read(&self, key: &Key) -> Option<KeyRead> {
        self.cells.read(key)
    }

    /// Keeps the present content of the keys that start with `prefix` and sort after `after`.
    pub fn open_view(&self, id: ViewId, prefix: &str, after: &str) {
        self.cells.views().open(id, prefix, after);
    }

    /// Returns an open view, which gives up its keys up to `after`. `None` if it is closed, has another
    /// prefix, or has given up later keys already.
    pub fn continue_view(&self, id: ViewId, prefix: &str, after: &str) -> Option<View<'_>> {
        let saved = self.cells.views().advance(id, prefix, after)?;
        Some(View::new(self, saved))
    }

    pub fn close_view(&self, id: ViewId) {
        self.cells.views().close(id);
    }
}
