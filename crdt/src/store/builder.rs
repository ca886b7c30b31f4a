//! Building the cells at start-up, in parallel.
//!
//! Start-up spends most of its time building cells and hashing their content. Neither needs the replica. So
//! the storage builds one [`CellStoreBuilder`] per range of keys, on all processors, and appends them; the
//! replica takes over the result at once
//! ([`Replica::recover_checkpoint`](crate::Replica::recover_checkpoint)).

use super::DerivedCellData;
use crate::{Cell, Checkpoint, Hlc, Part, pending_removals};
use chinwag_base::{Digest, Key};
use std::collections::BTreeMap;
use std::fmt;

/// Cells that are built independently of a replica, with everything that is derived from them.
#[derive(Clone, Default)]
pub struct CellStoreBuilder {
    /// Non-empty lists of cells, each ascending by key. A key that is out of order begins a new list.
    runs: Vec<Vec<(Key, Cell)>>,
    derived: DerivedCellData,
    /// The latest timestamp of a register's value.
    newest: Hlc,
}

fn key_of((key, _): &(Key, Cell)) -> &Key {
    key
}

impl CellStoreBuilder {
    /// The cells in key order, their derived data, and the latest timestamp of a value.
    pub(super) fn finish(mut self) -> (impl Iterator<Item = (Key, Cell)>, DerivedCellData, Hlc) {
        self.runs.sort_unstable_by(|one, other| one.first().map(key_of).cmp(&other.first().map(key_of)));
        (self.runs.into_iter().flatten(), self.derived, self.newest)
    }

    /// Adds the cell of a key with all its parts.
    /// Each key may be added once, to one builder; fastest in key order.
    pub fn put(&mut self, key: Key, parts: impl IntoIterator<Item = Part>) {
        let mut cell = Cell::EMPTY;
        self.derived.alter(&key, &mut cell, None, |cell, delta| {
            for part in parts {
                if let Part::Sibling { hlc, .. } = &part {
                    self.newest = self.newest.max(*hlc);
                }
                cell.insert(part, delta);
            }
        });
        if cell.is_empty() {
            return;
        }
        match self.runs.last_mut() {
            Some(run) if run.last().is_some_and(|(last, _)| *last < key) => run.push((key, cell)),
            _ => self.runs.push(vec![(key, cell)]),
        }
    }

    /// Adds the cells of another builder, which must have other keys.
    pub fn append(&mut self, mut further: CellStoreBuilder) {
        // Two indexes can be added only once both have built their sketch.
        for CellStoreBuilder { runs, derived, .. } in [&mut *self, &mut further] {
            derived.index.settle();
            derived.index.sketch(runs.iter().flatten().map(|(_, cell)| cell.sum));
        }
        self.runs.extend(further.runs);
        self.derived.append(further.derived);
        self.newest = self.newest.max(further.newest);
    }

    pub fn iter(&self) -> impl Iterator<Item = (&Key, Vec<Part>)> {
        self.runs.iter().flatten().map(|(key, cell)| (key, cell.parts().collect()))
    }

    /// Whether there are no cells.
    pub fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }
}

impl Checkpoint<CellStoreBuilder> {
    /// The digest of the cells and the pending removals.
    /// It equals [`Checkpoint::digest`] unless the storage has lost some.
    pub fn content_digest(&self) -> Digest {
        let removals = self.pending_removals.iter().map(|(dot, key)| pending_removals::term(key, *dot));
        removals.fold(self.cells.derived.digest, |sum, term| sum + term)
    }
}

impl From<Vec<(Key, Vec<Part>)>> for CellStoreBuilder {
    fn from(cells: Vec<(Key, Vec<Part>)>) -> Self {
        let mut builder = CellStoreBuilder::default();
        for (key, parts) in cells {
            builder.put(key, parts);
        }
        builder
    }
}

/// Builders are equal if they have the same cells.
impl PartialEq for CellStoreBuilder {
    fn eq(&self, other: &Self) -> bool {
        self.iter().collect::<BTreeMap<_, _>>() == other.iter().collect()
    }
}

impl fmt::Debug for CellStoreBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}
