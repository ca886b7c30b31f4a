//! Reads one key with its fields, as readers see it.

use super::CellStore;
use crate::lease::Shown;
use crate::types::map;
use crate::{Cell, Expiry, KeyContent, KeyRead, expiry};
use chinwag_base::{Digest, Key};
use std::ops::Add as _;

/// [`Replica`](crate::Replica) describes the results.
impl CellStore {
    pub(crate) fn read(&self, key: &Key) -> Option<KeyRead> {
        let content = self.content(key)?;
        Some(KeyRead { content, version: self.version(key), expiries: self.expiries(key) })
    }

    pub(crate) fn content(&self, key: &Key) -> Option<KeyContent> {
        let mut fields = self.beneath(key).peekable();
        map::read(self.lease_index(), key, self.cell(key), &mut fields)
    }

    pub(crate) fn version(&self, key: &Key) -> Option<Digest> {
        let version = |(key, cell)| Shown::new(cell, self.lease_index()).version(key);
        self.with_fields(key).filter_map(version).reduce(Digest::add)
    }

    pub(crate) fn expiries(&self, key: &Key) -> Vec<Expiry> {
        let lease_index = self.lease_index();
        let of_cell = |(key, cell)| expiry::of_cell(key, Shown::new(cell, lease_index), lease_index);
        self.with_fields(key).flat_map(of_cell).collect()
    }

    pub(crate) fn skipped_values(&self, key: &Key) -> usize {
        if self.lease_index().is_empty() {
            return 0;
        }
        self.with_fields(key).map(|(_, cell)| Shown::new(cell, self.lease_index()).skipped_dots()).sum()
    }

    fn with_fields<'a>(&'a self, key: &'a Key) -> impl Iterator<Item = (&'a Key, &'a Cell)> {
        std::iter::once((key, self.cell(key))).chain(self.beneath(key))
    }
}
