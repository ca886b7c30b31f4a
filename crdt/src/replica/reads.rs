//! Reads the committed keys: their content, kinds and versions, and lists of keys.
//!
//! Any key may be a [map](crate::types::map), whose fields are cells of their own. For example, the map
//! `user` with the fields `name` and `age` is two cells, but [`Replica::keys`] lists `user` once. A value
//! whose [lease](crate::lease) is over is hidden.

use super::Replica;
use crate::lease::Shown;
use crate::{Cell, Dot, Dots, Hlc, KeyContent, Kind, RegisterStamp, Sibling};
use chinwag_base::{Digest, Key, Value};
use std::ops::Bound;

/// Reading keys and maps.
impl Replica {
    /// The value of a key; `None` if nothing is visible.
    pub fn get(&self, key: &Key) -> Option<KeyContent> {
        self.cells.content(key)
    }

    /// The visible kinds of a key: one, several in conflict, or none.
    pub fn kinds(&self, key: &Key) -> Vec<Kind> {
        let mut kinds: Vec<Kind> = self.cells.shown(key).kinds().collect();
        if self.cells.beneath(key).any(|(_, cell)| self.shows(cell)) {
            kinds.push(Kind::Map);
        }
        kinds
    }

    /// Identifies the visible content of a key by a digest; `None` if there is none.
    /// Equal content has equal versions on all replicas, and every change changes the version.
    pub fn version(&self, key: &Key) -> Option<Digest> {
        self.cells.version(key)
    }

    /// The dots of the writes whose values a key and its fields contain.
    /// For a counter, the last write of each replica.
    pub fn writes_in<'a>(&'a self, key: &'a Key) -> impl Iterator<Item = Dot> + 'a {
        let cells = std::iter::once((key, self.cells.cell(key))).chain(self.cells.beneath(key));
        cells.flat_map(|(_, cell)| cell.parts()).map(|part| part.newest())
    }

    /// The increments that the counters of a key and its fields include: for each counter, the last one of
    /// each replica. `None` if there is no counter.
    pub fn increments(&self, key: &Key) -> Option<Dots> {
        self.cells.increments(key)
    }

    /// The dot and the time of a key's write, if the key has only that one value, without a lease or fields.
    /// Unlike [`Replica::get`], this doesn't touch the value's memory.
    pub fn sole_write(&self, key: &Key) -> Option<(Dot, Hlc)> {
        let stored = self.cells.cell(key).sole_value()?;
        (!self.cells.has_live_field(key)).then(|| (stored.dot(), stored.hlc))
    }

    /// The stamp of the stored register under a key, including values that are hidden.
    pub fn register_stamp(&self, key: &Key) -> RegisterStamp {
        self.cells.cell(key).register.stamp()
    }

    /// Whether the set under a key has an element.
    pub fn contains(&self, key: &Key, element: &Value) -> bool {
        self.cells.shown(key).contains(element)
    }

    /// Number of elements in a key's set; 0 if there is no set.
    pub fn set_len(&self, key: &Key) -> usize {
        self.cells.shown(key).set_len()
    }

    /// The keys with visible content, sorted, without fields.
    pub fn keys(&self) -> impl Iterator<Item = Key> + '_ {
        self.keys_with_prefix("")
    }

    /// The number of hidden values that a read of this key skips, at most. They cost time like the others.
    pub fn skipped_values(&self, key: &Key) -> usize {
        self.cells.skipped_values(key)
    }

    /// The keys that start with `prefix` and sort after `after`, which needn't be a valid key.
    ///
    /// This includes keys whose values are all hidden. There may be millions of them in a row, so a caller
    /// that works in steps must count them too.
    pub fn keys_after<'a>(&'a self, prefix: &'a str, after: &'a str) -> impl Iterator<Item = Key> + 'a {
        // The scan starts at `after` where possible, so later pages cost no more than the first.
        let from = match after.parse::<Key>() {
            Ok(after) if after.as_str() >= prefix => Some(Bound::Included(after.bound_after_root_fields())),
            _ => start_of_prefix(prefix),
        };
        let keys = from.into_iter().flat_map(move |from| self.roots(from, prefix, Cell::is_live));
        keys.filter(move |key| key.as_str() > after)
    }

    /// Like [`Replica::keys_after`], for the keys that sort before the root of `key`, the nearest first.
    pub fn keys_before(&self, key: &Key) -> impl Iterator<Item = Key> + use<'_> {
        let previous = move |key: &Key| {
            // A new search for each key skips the other fields of a map.
            let found = self.cells.range(..key.root()).rfind(|(_, cell)| cell.is_live());
            found.map(|(key, _)| key.root())
        };
        std::iter::successors(previous(key), previous)
    }

    /// The keys with visible content that start with `prefix`, sorted, without fields.
    pub fn keys_with_prefix<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = Key> + 'a {
        start_of_prefix(prefix)
            .into_iter()
            .flat_map(move |from| self.roots(from, prefix, |cell| self.shows(cell)))
    }

    /// Like [`Replica::len`], without the keys that have a [`ReservedPrefix`](chinwag_base::ReservedPrefix).
    pub fn unreserved_len(&self) -> usize {
        self.len() - self.cells.reserved()
    }

    /// The registers whose key starts with `prefix`, each with all its values, including those that a lease
    /// hides. Empty unless `prefix` is a valid key.
    pub fn stored_registers<'a>(
        &'a self,
        prefix: &'a str,
    ) -> impl Iterator<Item = (&'a Key, Vec<Sibling>)> + 'a {
        let cells = prefix.parse::<Key>().ok().into_iter().flat_map(move |from| self.cells.range(from..));
        cells
            .take_while(move |(key, _)| key.as_str().starts_with(prefix))
            .filter(|(_, cell)| cell.register.is_live())
            .map(|(key, cell)| (key, cell.register.stored().iter().map(|stored| stored.sibling()).collect()))
    }

    /// The root keys with a cell that `is_listed`, from a bound on, as long as they start with `prefix`.
    fn roots<'a>(
        &'a self,
        from: Bound<Key>,
        prefix: &'a str,
        is_listed: impl Fn(&Cell) -> bool + 'a,
    ) -> impl Iterator<Item = Key> + 'a {
        let mut cells = self.cells.range((from, Bound::Unbounded)).peekable();
        std::iter::from_fn(move || {
            let mut matching = cells.by_ref().take_while(|(key, _)| key.as_str().starts_with(prefix));
            let (key, _) = matching.find(|(_, cell)| is_listed(cell))?;
            let root = key.root();
            // One search skips the other fields of a map.
            if cells.peek().is_some_and(|(next, _)| next.is_beneath(&root)) {
                cells = self.cells.range(root.bound_after_root_fields()..).peekable();
            }
            Some(root)
        })
    }

    fn shows(&self, cell: &Cell) -> bool {
        Shown::new(cell, self.cells.lease_index()).is_live()
    }
}

/// Where a scan for the keys with this prefix begins; `None` if no key can have the prefix.
fn start_of_prefix(prefix: &str) -> Option<Bound<Key>> {
    if prefix.is_empty() {
        return Some(Bound::Unbounded);
    }
    prefix.parse().ok().map(Bound::Included)
}
