//! Reads one key with its fields, as readers see it.

use super::CellStore;
use crate::lease::Shown;
use crate::types::counter::Counter;
use crate::types::map;
use crate::{Cell, Dots, Expiry, KeyContent, KeyRead, expiry};
use chinwag_base::{Digest, Key};
use std::ops::Add as _;

/// [`Replica`](crate::Replica) describes the results.
impl CellStore {
    pub(crate) fn read(&self, key: &Key) -> Option<KeyRead> {
        // A list reads each of its keys, so the parts share one search.
        let cell = self.cell(key);
        let content = self.content_of(key, cell)?;
        Some(KeyRead {
            content,
            version: self.version_of(key, cell),
            expiries: self.expiries_of(key, cell),
            increments: self.increments_of(key, cell),
        })
    }

    pub(crate) fn content(&self, key: &Key) -> Option<KeyContent> {
        self.content_of(key, self.cell(key))
    }

    pub(crate) fn version(&self, key: &Key) -> Option<Digest> {
        self.version_of(key, self.cell(key))
    }

    pub(crate) fn expiries(&self, key: &Key) -> Vec<Expiry> {
        self.expiries_of(key, self.cell(key))
    }

    pub(crate) fn increments(&self, key: &Key) -> Option<Dots> {
        self.increments_of(key, self.cell(key))
    }

    pub(crate) fn skipped_values(&self, key: &Key) -> usize {
        if self.lease_index().is_empty() {
            return 0;
        }
        let skipped = |(_, cell)| Shown::new(cell, self.lease_index()).skipped_dots();
        self.with_fields(key, self.cell(key)).map(skipped).sum()
    }

    fn content_of(&self, key: &Key, cell: &Cell) -> Option<KeyContent> {
        let mut fields = self.beneath(key).peekable();
        map::read(self.lease_index(), key, cell, &mut fields)
    }

    fn version_of(&self, key: &Key, cell: &Cell) -> Option<Digest> {
        let version = |(key, cell)| Shown::new(cell, self.lease_index()).version(key);
        self.with_fields(key, cell).filter_map(version).reduce(Digest::add)
    }

    fn expiries_of(&self, key: &Key, cell: &Cell) -> Vec<Expiry> {
        let lease_index = self.lease_index();
        let of_cell = |(key, cell)| expiry::of_cell(key, Shown::new(cell, lease_index), lease_index);
        self.with_fields(key, cell).flat_map(of_cell).collect()
    }

    fn increments_of(&self, key: &Key, cell: &Cell) -> Option<Dots> {
        let counters = self.with_fields(key, cell).filter_map(|(_, cell)| cell.counter());
        let mut live = counters.filter(|counter| counter.is_live()).peekable();
        live.peek()?;
        Some(live.flat_map(Counter::last_increments).collect())
    }

    fn with_fields<'a>(&'a self, key: &'a Key, cell: &'a Cell) -> impl Iterator<Item = (&'a Key, &'a Cell)> {
        std::iter::once((key, cell)).chain(self.beneath(key))
    }
}
