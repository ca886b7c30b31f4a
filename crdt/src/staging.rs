//! The writes (*entries*) that wait for the disk. They are *staged*: readers don't see them until the commit.
//!
//! Later writes must see them, though. For example, if two increments of a counter share a commit, the second
//! continues from the sum of the first. So [`Staging::view`] returns a copy of a key's cell with its staged
//! entries applied.

use crate::delta::CellDelta;
use crate::dot_counter_map::DotCounterMap;
use crate::lease::marks;
use crate::store::CellStore;
use crate::{Bundle, Cell, Dot, Effect, Entry, Signer};
use chinwag_base::limits::MAP_FIELDS_MAX;
use chinwag_base::{Digest, Key, ReplicaId};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

/// The staged entries, in order. Sorting them by key and copying cells happens only when a local operation
/// needs the preview, so a stream of received entries costs neither.
#[derive(Debug, Default)]
pub(crate) struct Staging {
    entries: Vec<Arc<Entry>>,
    /// The bundles that contain the staged entries, except the entries in `unsigned`.
    bundles: Vec<Arc<Bundle>>,
    /// Own entries that aren't in a bundle yet.
    unsigned: Vec<Arc<Entry>>,
    bytes: usize,
    /// Total number of dots that the staged entries remove.
    removed: usize,
    by_writer: BTreeMap<ReplicaId, DotCounterMap<()>>,
    /// Number of entries, from the oldest, that are included in `by_key` and the views.
    sorted: usize,
    by_key: BTreeMap<Key, KeyEntries>,
    /// For each map whose fields were counted: the map can't be full until this many entries are staged.
    has_capacity_until: BTreeMap<Key, usize>,
}

#[derive(Debug, Default)]
struct KeyEntries {
    entries: Vec<Arc<Entry>>,
    /// The key's cell with these entries applied, computed on first use.
    view: Option<StagedCell>,
}

/// A copy of a cell with all staged entries applied.
#[derive(Debug)]
struct StagedCell {
    cell: Cell,
    /// Dots that staged entries remove. An entry with such a dot that is staged later adds no content.
    removed: BTreeSet<Dot>,
    /// The version of the lease index when the copy was made. Its marks are right only until that changes.
    lease_version: u64,
}

impl StagedCell {
    fn new(key: &Key, cells: &CellStore) -> Self {
        let mut cell = cells.cell(key).clone();
        // Nothing updates the digest of a copy.
        cell.sum = Digest::EMPTY;
        marks::update(key, &mut cell, cells.lease_index());
        StagedCell { cell, removed: BTreeSet::new(), lease_version: cells.lease_index().version() }
    }

    fn apply(&mut self, entry: &Entry, cells: &CellStore) {
        let is_removed =
            cells.pending_removals().contains(entry.dot, &entry.key) || self.removed.contains(&entry.dot);
        let mut delta = CellDelta::of_copy(&entry.key);
        self.cell.apply(entry, is_removed, &mut delta);
        if let Effect::Leased { lease, .. } = entry.effect {
            self.cell.mark(entry.dot, cells.lease_index().is_lease_over(entry.dot, lease), &mut delta);
        }
        self.cell.set_marks_version(self.lease_version);
        self.removed.extend(entry.removed.iter());
    }
}

impl Staging {
    pub(crate) fn entries(&self) -> &[Arc<Entry>] {
        &self.entries
    }

    /// Returns the staged entries and their bundles. Each unsigned local entry gets a bundle of its own.
    pub(crate) fn into_parts(mut self) -> (Vec<Arc<Entry>>, Vec<Arc<Bundle>>) {
        self.bundles.extend(self.unsigned.into_iter().map(|entry| Arc::new(entry.into())));
        (self.entries, self.bundles)
    }

    pub(crate) fn bundles(&self) -> &[Arc<Bundle>] {
        &self.bundles
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn removed(&self) -> usize {
        self.removed
    }

    /// The replicas with staged entries.
    pub(crate) fn writers(&self) -> impl Iterator<Item = ReplicaId> {
        self.by_writer.keys().copied()
    }

    /// Number of staged entries of one replica.
    pub(crate) fn count_of(&self, replica: ReplicaId) -> usize {
        self.by_writer.get(&replica).map_or(0, DotCounterMap::len)
    }

    /// The staged keys beneath a key, as of the last [`Staging::sort`].
    pub(crate) fn keys_beneath<'a>(&'a self, key: &'a Key) -> impl Iterator<Item = &'a Key> {
        let keys = self.by_key.range::<Key, _>((Bound::Excluded(key), Bound::Unbounded)).map(|(key, _)| key);
        keys.take_while(|beneath| beneath.is_beneath(key))
    }

    /// Whether a map may have [`MAP_FIELDS_MAX`] fields, counting hidden and deleted ones.
    /// An entry adds one field at most, so a batch needn't count them for each of its writes.
    pub(crate) fn may_be_full(&mut self, root: &Key, cells: &CellStore) -> bool {
        if self.has_capacity_until.get(root).is_some_and(|until| self.entries.len() < *until) {
            return false;
        }
        self.sort(cells);
        let remaining =
            MAP_FIELDS_MAX.saturating_sub(cells.beneath(root).count() + self.keys_beneath(root).count());
        self.has_capacity_until.insert(root.clone(), self.entries.len() + remaining);
        remaining == 0
    }

    pub(crate) fn contains(&self, dot: Dot) -> bool {
        self.by_writer.get(&dot.replica).is_some_and(|by_counter| by_counter.get(dot.counter).is_some())
    }

    /// Stages an entry that this replica wrote, to be signed later.
    pub(crate) fn push_own(&mut self, entry: Arc<Entry>) {
        self.unsigned.push(entry.clone());
        self.push(entry);
    }

    /// Signs the staged entries that this replica wrote.
    pub(crate) fn sign(&mut self, signer: &Signer) {
        self.bundles.extend(signer.sign(&std::mem::take(&mut self.unsigned)));
    }

    /// Adds a received bundle, whose new entries are staged.
    pub(crate) fn push_bundle(&mut self, bundle: Arc<Bundle>) {
        self.bundles.push(bundle);
    }

    pub(crate) fn push(&mut self, entry: Arc<Entry>) {
        self.bytes += entry.weight();
        self.removed += entry.removed.len();
        self.by_writer.entry(entry.dot.replica).or_default().insert(entry.dot.counter, ());
        self.entries.push(entry);
    }

    /// Sorts the entries staged since the last call by key.
    pub(crate) fn sort(&mut self, cells: &CellStore) {
        for entry in &self.entries[self.sorted..] {
            let KeyEntries { entries, view } = self.by_key.entry(entry.key.clone()).or_default();
            if let Some(view) = view {
                view.apply(entry, cells);
            }
            entries.push(entry.clone());
        }
        self.sorted = self.entries.len();
    }

    /// The cell of `key` with all staged entries applied.
    pub(crate) fn view<'a>(&'a mut self, key: &Key, cells: &'a CellStore) -> &'a Cell {
        self.sort(cells);
        let Some(KeyEntries { entries, view }) = self.by_key.get_mut(key) else { return cells.cell(key) };
        view.take_if(|view| view.lease_version != cells.lease_index().version());
        let view = view.get_or_insert_with(|| {
            let mut view = StagedCell::new(key, cells);
            for entry in entries.iter() {
                view.apply(entry, cells);
            }
            view
        });
        &view.cell
    }

    /// The result of the last [`Staging::view`] of `key`, for a caller that needs several cells at once.
    pub(crate) fn last_view<'a>(&'a self, key: &Key, cells: &'a CellStore) -> &'a Cell {
        let view = self.by_key.get(key).and_then(|staged| staged.view.as_ref());
        view.map_or_else(|| cells.cell(key), |view| &view.cell)
    }

    /// Removes the latest entries, which aren't in a bundle, until `len` are left.
    pub(crate) fn truncate(&mut self, len: usize) {
        self.has_capacity_until.clear();
        while self.entries.len() > len
            && let Some(entry) = self.entries.pop()
        {
            if self.sorted > self.entries.len() {
                self.sorted = self.entries.len();
                self.remove_last_of_key(&entry.key);
            }

            self.unsigned.pop_if(|own| own.dot == entry.dot);
            self.bytes -= entry.weight();
            self.removed -= entry.removed.len();
            if let Some(by_counter) = self.by_writer.get_mut(&entry.dot.replica) {
                by_counter.remove(entry.dot.counter);
                if by_counter.len() == 0 {
                    self.by_writer.remove(&entry.dot.replica);
                }
            }
        }
    }

    /// Removes the latest entry of `key` from `by_key`.
    fn remove_last_of_key(&mut self, key: &Key) {
        let Some(staged) = self.by_key.get_mut(key) else { return };
        staged.entries.pop();
        // An entry can't be undone in the view, so the view is built again when it is needed.
        staged.view = None;
        if staged.entries.is_empty() {
            self.by_key.remove(key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::world::{key, replica_id};
    use crate::{Dots, Effect, Hlc};
    use proptest::collection::vec;
    use proptest::prelude::*;

    #[derive(Debug, Clone)]
    enum Step {
        Push(u8, u64, u8),
        Truncate(usize),
        Sort,
    }

    fn steps() -> impl Strategy<Value = Vec<Step>> {
        let step = prop_oneof![
            6 => (1_u8..4, 1_u64..20, 0_u8..3).prop_map(|(replica, n, k)| Step::Push(replica, n, k)),
            1 => (0_usize..12).prop_map(Step::Truncate),
            1 => Just(Step::Sort),
        ];
        vec(step, 0..60)
    }

    proptest! {
        /// After any sequence of staging, removals and previews, the derived data matches the staged entries.
        #[test]
        fn derived_data_matches_the_staged_entries(steps in steps()) {
            let mut staging = Staging::default();
            for step in steps {
                match step {
                    Step::Push(replica, counter, k) => {
                        let dot = Dot::new(replica_id(replica), counter);
                        if !staging.contains(dot) {
                            let removed: Dots = [Dot::new(replica_id(9), counter)].into_iter().collect();
                            let key = key(&format!("k.{k}"));
                            let effect = Effect::Enable;
                            staging.push(Arc::new(Entry { dot, hlc: Hlc::ZERO, key, effect, removed }));
                        }
                    }
                    Step::Truncate(len) => staging.truncate(len),
                    Step::Sort => staging.sort(&CellStore::default()),
                }

                let dots: BTreeSet<Dot> = staging.entries.iter().map(|entry| entry.dot).collect();
                prop_assert!(dots.iter().all(|dot| staging.contains(*dot)));
                prop_assert_eq!((1..4).map(|n| staging.count_of(replica_id(n))).sum::<usize>(), dots.len());
                prop_assert_eq!(staging.removed(), staging.entries.len());
                prop_assert_eq!(staging.bytes(), staging.entries.iter().map(|e| e.weight()).sum::<usize>());

                let mut by_key: BTreeMap<Key, Vec<Arc<Entry>>> = BTreeMap::new();
                for entry in &staging.entries[..staging.sorted] {
                    by_key.entry(entry.key.clone()).or_default().push(entry.clone());
                }
                prop_assert!(staging.by_key.iter().map(|(key, staged)| (key, &staged.entries)).eq(&by_key));
            }
        }
    }
}
