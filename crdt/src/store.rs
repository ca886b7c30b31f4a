//! The committed cells, with everything that is derived from them: digests, indexes and sums.
//!
//! A [`Cell`] is the content of one key, or of one field of a map. The fields sort directly after their map's
//! key, their *root*, and are said to be *beneath* it. For example, a write to a field calls
//! [`CellStore::alter`], which changes the cell, adjusts the digest of the state, and notes the key for the
//! next checkpoint on disk.
//!
//! Derived data is updated with each change, so its cost doesn't depend on the size of the state.
//! `DerivedCellData::alter` is the only function that changes a cell's content, so none of it can be forgotten.

mod builder;
mod reads;

pub use builder::CellStoreBuilder;

use crate::compact_dot::Writers;
use crate::delta::CellDelta;
use crate::index::CellIndex;
use crate::lease::{LeaseIndex, Shown, marks};
use crate::pending_removals::PendingRemovals;
use crate::view::Views;
use crate::{Cell, Change, Clock, Dot, Hlc, IncrementRun, Kind, LeaseEffects, Part, Sketch};
use chinwag_base::{Digest, Key, ReplicaId, ReservedPrefix};
use std::collections::btree_map::{Entry, Range};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, RangeBounds};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Number of cells up to which the sketch is built on demand. With more cells, building it would block the
/// daemon's event loop for too long.
const LAZY_SKETCH_CELLS_MAX: usize = 2_048;

/// What a further reference to a key counts towards the limit of the state. No counted size may rise, because an
/// overlay that is full would then refuse even deletes.
pub(crate) const KEY_HANDLE_BYTES: usize = 16;

#[derive(Debug, Default)]
pub(crate) struct CellStore {
    cells: BTreeMap<Key, Cell>,
    derived: DerivedCellData,
    /// Number of root keys with live content, in their own cell or in a field.
    live: usize,
    /// Number of those that have a [`ReservedPrefix`].
    reserved: usize,
    /// Dots that were removed before they arrived. They belong to keys, but are stored outside the cells.
    pending_removals: PendingRemovals,
    /// Keys whose cells have changed since the last checkpoint, which writes only these.
    dirty: BTreeSet<Key>,
    /// Keys with different values or several kinds, including values whose lease is over.
    /// Live fields beneath a key count as a kind.
    conflicts: BTreeSet<Key>,
    /// Where [`CellStore::next_keys_with_baselines`] continues.
    next_baseline: Option<Key>,
    /// A reader opens a view through a shared reference, because that changes no key.
    views: Mutex<Views>,
}

/// Digests, sizes and indexes that are derived from the cells.
#[derive(Debug, Clone, Default)]
struct DerivedCellData {
    digest: Digest,
    /// The share of the keys of files in `digest`.
    files_digest: Digest,
    bytes: usize,
    /// Number of cells that are fields.
    fields: usize,
    /// Keys of counters in which some replica has a reset baseline but no increments above it.
    baselines: BTreeSet<Key>,
    /// Leases, indexed by expiry.
    lease_index: LeaseIndex,
    /// The cells, by digest.
    index: CellIndex,
    /// The writers that cells refer to.
    writers: Writers,
}

/// Estimated overhead of a cell in memory: its key, map nodes, reference counts, allocations.
fn overhead_bytes(key: &Key) -> usize {
    160 + key.as_str().len()
}

impl DerivedCellData {
    /// Changes a cell, and updates everything that is derived from it.
    fn alter<T>(
        &mut self,
        key: &Key,
        cell: &mut Cell,
        kind: Option<Kind>,
        change: impl FnOnce(&mut Cell, &mut CellDelta<'_>) -> T,
    ) -> (T, LeaseEffects) {
        let before = cell.sum;
        let was_empty = cell.is_empty();
        let had_baselines = cell.has_baselines_without_run();

        let mut delta = CellDelta::new(key, before, &mut self.writers);
        let result = marks::write(cell, kind, &mut self.lease_index, &mut delta, change);
        let CellDelta { digest, bytes_more, bytes_less, .. } = delta;

        cell.sum += digest;
        self.digest += digest;
        if key.as_str().starts_with(ReservedPrefix::Files.as_str()) {
            self.files_digest += digest;
        }
        self.bytes = self.bytes + bytes_more - bytes_less;
        match (was_empty, cell.is_empty()) {
            (true, false) => {
                self.bytes += overhead_bytes(key);
                self.fields += usize::from(key.has_fields());
            }
            (false, true) => {
                self.bytes -= overhead_bytes(key);
                self.fields -= usize::from(key.has_fields());
            }
            _ => {}
        }

        match (had_baselines, cell.has_baselines_without_run()) {
            (false, true) => drop(self.baselines.insert(key.clone())),
            (true, false) => drop(self.baselines.remove(key)),
            _ => {}
        }

        self.index.record(key, before, cell.sum);
        result
    }

    /// Adds the digests, sizes and indexes of another set of cells.
    fn append(&mut self, mut other: DerivedCellData) {
        other.index.settle();
        let DerivedCellData { digest, files_digest, bytes, fields, baselines, lease_index, index, writers } =
            other;
        self.digest += digest;
        self.files_digest += files_digest;
        self.bytes += bytes;
        self.fields += fields;
        self.baselines.extend(baselines);
        self.lease_index.append(lease_index);
        self.index.append(index);
        self.writers.append(writers);
    }
}

/// Reading cells and their derived data.
impl CellStore {
    /// The cell of a key, which may be empty.
    pub(crate) fn cell(&self, key: &Key) -> &Cell {
        static EMPTY: Cell = Cell::EMPTY;
        self.cells.get(key).unwrap_or(&EMPTY)
    }

    /// A key's cell as readers see it: without the dots whose lease is over.
    pub(crate) fn shown(&self, key: &Key) -> Shown<'_> {
        Shown::new(self.cell(key), self.lease_index())
    }

    pub(crate) fn parts_of(&self, key: &Key) -> impl Iterator<Item = Part> + '_ {
        self.cell(key).parts()
    }

    /// The cells within a range of keys, in order.
    pub(crate) fn range(&self, keys: impl RangeBounds<Key>) -> Range<'_, Key, Cell> {
        self.cells.range(keys)
    }

    /// The cells beneath a key, in order.
    pub(crate) fn beneath<'a>(&'a self, key: &'a Key) -> impl Iterator<Item = (&'a Key, &'a Cell)> {
        // Each read and write asks for this, and a state without maps needs no search.
        let cells = match self.derived.fields {
            0 => Range::default(),
            _ => self.cells.range::<Key, _>((Bound::Excluded(key), Bound::Unbounded)),
        };
        cells.take_while(|(beneath, _)| beneath.is_beneath(key))
    }

    pub(crate) fn len(&self) -> usize {
        self.cells.len()
    }

    /// Number of root keys with live content, in their own cell or in a field.
    pub(crate) fn live(&self) -> usize {
        self.live
    }

    pub(crate) fn reserved(&self) -> usize {
        self.reserved
    }

    /// The digest of all cells and pending removals.
    pub(crate) fn digest(&self) -> Digest {
        self.derived.digest + self.pending_removals.digest()
    }

    pub(crate) fn files_digest(&self) -> Digest {
        self.derived.files_digest
    }

    /// Estimated memory of all cells and pending removals.
    pub(crate) fn bytes(&self) -> usize {
        self.derived.bytes + self.pending_removals.bytes()
    }

    /// The counters' reset baselines without increments above them, each with its key and replica.
    pub(crate) fn baselines_without_run(&self) -> impl Iterator<Item = (&Key, ReplicaId, IncrementRun)> {
        self.derived.baselines.iter().flat_map(|key| self.baselines_of(key))
    }

    /// Like [`CellStore::baselines_without_run`], for one key.
    pub(crate) fn baselines_of<'a>(
        &'a self,
        key: &'a Key,
    ) -> impl Iterator<Item = (&'a Key, ReplicaId, IncrementRun)> {
        let shares = self.cell(key).counter().into_iter().flat_map(|counter| counter.shares());
        shares.filter_map(move |(replica, share)| match (share.run, share.baseline) {
            (None, Some(baseline)) => Some((key, replica, baseline)),
            _ => None,
        })
    }

    /// Up to `max` keys with such baselines. Each call continues where the last one has stopped, and starts
    /// again after the last key.
    pub(crate) fn next_keys_with_baselines(&mut self, max: usize) -> Vec<Key> {
        let from = self.next_baseline.take().map_or(Bound::Unbounded, Bound::Included);
        let mut keys = self.derived.baselines.range((from, Bound::Unbounded)).cloned();
        let step = keys.by_ref().take(max).collect();
        self.next_baseline = keys.next();
        step
    }

    pub(crate) fn lease_index(&self) -> &LeaseIndex {
        &self.derived.lease_index
    }

    pub(crate) fn lease_index_mut(&mut self) -> &mut LeaseIndex {
        &mut self.derived.lease_index
    }

    pub(crate) fn index(&self) -> &CellIndex {
        &self.derived.index
    }

    pub(crate) fn sketch(&self) -> &Sketch {
        self.derived.index.sketch(self.cells.values().map(|cell| cell.sum))
    }

    pub(crate) fn pending_removals(&self) -> &PendingRemovals {
        &self.pending_removals
    }

    /// Keys with different values or several kinds, including values whose lease is over.
    pub(crate) fn conflicts(&self) -> &BTreeSet<Key> {
        &self.conflicts
    }

    pub(crate) fn views(&self) -> MutexGuard<'_, Views> {
        self.views.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn has_conflict(&self, key: &Key, cell: &Cell) -> bool {
        cell.has_conflict() || (cell.is_live() && self.has_live_field(key))
    }

    /// Number of keys changed since the last checkpoint.
    pub(crate) fn changed(&self) -> usize {
        self.dirty.len()
    }
}

/// Changing cells and pending removals.
impl CellStore {
    /// Changes the cell of a key. [`CellStore::settle`] must follow the last of several changes.
    /// `kind` is the kind that an entry adds, if any.
    pub(crate) fn alter<T>(
        &mut self,
        key: &Key,
        kind: Option<Kind>,
        change: impl FnOnce(&mut Cell, &mut CellDelta<'_>) -> T,
    ) -> (T, LeaseEffects) {
        self.views().before_change(key, |root| self.read(root));

        // The map holds no empty cells. So a new cell is changed outside of it, and inserted only if it has
        // content.
        let mut slot = self.cells.entry(key.clone());
        let mut fresh = Cell::EMPTY;
        let cell = match &mut slot {
            Entry::Vacant(_) => &mut fresh,
            Entry::Occupied(found) => found.get_mut(),
        };

        let was_live = cell.is_live();
        let had_conflict = cell.has_conflict();
        let (result, mut effects) = self.derived.alter(key, cell, kind, change);
        let is_live = cell.is_live();
        let is_empty = cell.is_empty();
        let has_conflict = cell.has_conflict();

        match slot {
            Entry::Vacant(vacant) if !is_empty => _ = vacant.insert(fresh),
            Entry::Occupied(found) if is_empty => _ = found.remove(),
            Entry::Vacant(_) | Entry::Occupied(_) => {}
        }
        self.make_dirty(key);

        // A map counts as one key, so only its first and its last live cell change the count.
        if was_live != is_live && !self.is_live_except(&key.root(), key) {
            self.live = self.live + usize::from(is_live) - usize::from(was_live);
            if ReservedPrefix::of(key.as_str()).is_some() {
                self.reserved = self.reserved + usize::from(is_live) - usize::from(was_live);
            }
        }

        let may_be_in_map = self.derived.fields > 0 || !self.conflicts.is_empty();
        // A key with both a value and live fields is a conflict. So a cell that appears or disappears can
        // begin or end one, on its own key or on a map above it.
        if had_conflict != has_conflict || (was_live != is_live && may_be_in_map) {
            for key in std::iter::once(key.clone()).chain(key.parents()) {
                self.index_conflict(key);
            }
        }
        if !effects.is_empty() {
            self.add_map_kind(key, effects.changes_mut());
        }
        (result, effects)
    }

    /// Marks up to `max` of the queued leases in their cells. Returns the keys with a changed mark, each with
    /// what watchers see of that.
    pub(crate) fn mark_leases(&mut self, max: usize) -> Vec<(Key, Vec<Change>)> {
        let mut changed = Vec::new();
        for (key, toggles) in self.derived.lease_index.take_toggles(max) {
            let Some(cell) = self.cells.get_mut(&key) else { continue };
            let index = &mut self.derived.lease_index;
            for &(dot, is_over) in &toggles {
                if cell.lease(dot).is_some_and(|lease| index.is_lease_over(dot, lease) != is_over) {
                    index.toggle_again(dot, !is_over);
                }
            }
            if let Some(mut changes) = marks::set(&key, cell, &toggles) {
                self.add_map_kind(&key, changes.iter_mut());
                changed.push((key, changes));
            }
        }
        changed
    }

    fn add_map_kind<'a>(&self, key: &Key, changes: impl Iterator<Item = &'a mut Change>) {
        if self.has_live_field(key) {
            changes.for_each(|change| change.kinds.push(Kind::Map));
        }
    }

    /// Whether a key has a live field, even one whose lease is over.
    pub(crate) fn has_live_field(&self, key: &Key) -> bool {
        self.beneath(key).any(|(_, cell)| cell.is_live())
    }

    fn index_conflict(&mut self, key: Key) {
        if self.has_conflict(&key, self.cell(&key)) {
            self.conflicts.insert(key);
        } else {
            self.conflicts.remove(&key);
        }
    }

    /// Whether a root key or any field beneath it is live, ignoring `but`.
    fn is_live_except(&self, root: &Key, but: &Key) -> bool {
        let is_live = |(key, cell): (&Key, &Cell)| key != but && cell.is_live();
        (root != but && self.cell(root).is_live()) || self.beneath(root).any(is_live)
    }

    /// Applies queued changes to the sketch, and builds the sketch once the store is large.
    pub(crate) fn settle(&mut self) {
        self.derived.index.settle();
        if self.cells.len() > LAZY_SKETCH_CELLS_MAX {
            self.sketch();
        }
    }

    /// Records that a dot was removed from a key, unless the dot's entry has arrived.
    /// `ours` is the local clock.
    pub(crate) fn add_pending_removal(&mut self, ours: &Clock, key: &Key, dot: Dot) {
        if !ours.covers(dot) {
            self.pending_removals.insert(dot, key);
            self.make_dirty(key);
        }
    }

    /// Drops the pending removals of a dot. Returns the keys that the dot was removed from.
    pub(crate) fn take_pending_removals(&mut self, dot: Dot) -> BTreeSet<Key> {
        let keys = self.pending_removals.take(dot);
        for key in &keys {
            self.make_dirty(key);
        }
        keys
    }

    /// Marks a key as changed for the next checkpoint, even if only its pending removals have changed.
    pub(crate) fn make_dirty(&mut self, key: &Key) {
        self.dirty.insert(key.clone());
    }

    /// Takes the lowest changed key, with the parts of its cell. A key without parts makes the checkpoint delete
    /// the cell.
    pub(crate) fn take_change(&mut self) -> Option<(Key, Vec<Part>)> {
        let key = self.dirty.pop_first()?;
        let parts = self.cell(&key).to_parts();
        Some((key, parts))
    }

    /// Takes over the content of a checkpoint; the store must be empty.
    /// Returns the latest timestamp of a value.
    pub(crate) fn load(&mut self, builder: CellStoreBuilder, pending_removals: &[(Dot, Key)]) -> Hlc {
        debug_assert!(self.cells.is_empty(), "it has just been made");
        let (cells, derived, newest) = builder.finish();
        let mut live = 0;
        // Counted on the way, which saves a second pass over all cells at each start.
        let cells = cells.inspect(|(_, cell)| live += usize::from(cell.is_live()));
        // Building a map from a sorted list needs no search per element.
        self.cells = cells.collect();
        self.derived.append(derived);
        self.live = if self.derived.fields == 0 { live } else { self.count_live_root_keys("") };
        self.reserved =
            ReservedPrefix::ALL.iter().map(|prefix| self.count_live_root_keys(prefix.as_str())).sum();
        self.conflicts = self.find_conflicts();
        for (dot, key) in pending_removals {
            self.pending_removals.insert(*dot, key);
        }
        self.settle();
        newest
    }

    /// Scans all cells for conflicts. Fields directly follow their key,
    /// so the next live cell shows whether a key has fields.
    fn find_conflicts(&self) -> BTreeSet<Key> {
        let mut live = self.cells.iter().filter(|(_, cell)| cell.is_live()).peekable();
        let mut conflicts = BTreeSet::new();
        while let Some((key, cell)) = live.next() {
            let has_fields =
                self.derived.fields > 0 && live.peek().is_some_and(|(next, _)| next.is_beneath(key));
            if cell.has_conflict() || has_fields {
                conflicts.insert(key.clone());
            }
        }
        conflicts
    }

    /// Counts the live root keys with a prefix, which is empty or a valid key. Fields directly follow their
    /// root.
    fn count_live_root_keys(&self, prefix: &str) -> usize {
        let from = prefix.parse::<Key>().map_or(Bound::Unbounded, Bound::Included);
        let cells = self.cells.range((from, Bound::Unbounded));
        let mut count = 0;
        let mut previous_root = None;
        for (key, cell) in cells.take_while(|(key, _)| key.as_str().starts_with(prefix)) {
            if !cell.is_live() {
                continue;
            }
            let root = Some(key.root_str());
            if root != previous_root {
                count += 1;
                previous_root = root;
            }
        }
        count
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::laws::{every_kind, fields, leased};
    use crate::tests::world::{NOON, World, key, replica_id, set, state};
    use crate::{Audit, Fault, Replica};
    use proptest::collection::vec;
    use proptest::prelude::*;

    /// Audits a store of 40 cells after `spoil` has changed it without updating the derived data.
    fn audit(spoil: impl FnOnce(&mut CellStore)) -> Audit {
        let mut world = World::new(1);
        for n in 0..40 {
            world.write(0, set(&format!("k{n}"), "v")).unwrap();
        }
        let mut store = CellStore::default();
        store.load(world.replicas[0].checkpoint().cells.into(), &[]);
        store.sketch();
        spoil(&mut store);
        let mut audit = Audit::default();
        audit.check_digests_and_sketch(&store);
        audit
    }

    #[test]
    fn the_audit_finds_wrong_digests() {
        let one = Digest::of("test", b"1");
        let found = |spoil: &dyn Fn(&mut CellStore)| audit(spoil).faults;
        assert_eq!(found(&|_| ()), []);
        let spoiled = found(&|store| store.cells.get_mut(&key("k7")).unwrap().sum += one);
        assert_eq!(spoiled, [Fault::Cell { key: key("k7") }]);
        assert_eq!(found(&|store| store.derived.digest += one), [Fault::State]);
        let spoiled = found(&|store| {
            store.derived.index.record(&key("k7"), one, Digest::EMPTY);
            store.settle();
        });
        assert_eq!(spoiled, [Fault::Sketch]);
        assert_eq!(found(&|store| drop(store.cells.remove(&key("k7")))), [Fault::State, Fault::Sketch]);
    }

    #[test]
    fn the_audit_lists_only_the_first_faults() {
        let one = Digest::of("test", b"1");
        let audit = audit(|store| store.cells.values_mut().for_each(|cell| cell.sum += one));
        assert_eq!((audit.faults.len(), audit.more), (16, 24));
    }

    proptest! {
        /// The result doesn't depend on the order of the cells, or on how they are divided among builders.
        #[test]
        #[ignore = "slow"]
        fn builders_restore_a_replica_from_its_checkpoint(
            ops in vec((0_usize..3, prop_oneof![every_kind(), fields(), leased()], any::<u64>()), 1..60),
            ways in vec((any::<u8>(), 0_usize..4), 300),
            is_in_order in any::<bool>(),
        ) {
            let mut world = World::new(3);
            for (at, op, bits) in ops {
                // Some random operations are invalid; their errors are ignored.
                drop(world.write(at, op));
                world.send(at, (at + 1) % 3, |i| bits >> (i % 64) & 1 == 1);
            }

            for replica in &mut world.replicas {
                let checkpoint = replica.checkpoint();
                let mut cells: Vec<_> = checkpoint.cells.iter().cloned().zip(ways.iter().cycle()).collect();
                if !is_in_order {
                    cells.sort_by_key(|(_, (order, _))| *order);
                }
                let mut builders = vec![CellStoreBuilder::default(); 4];
                for ((key, parts), (_, builder)) in cells {
                    builders[*builder].put(key, parts);
                }
                let mut builder = CellStoreBuilder::default();
                builders.into_iter().for_each(|further| builder.append(further));
                prop_assert_eq!(&builder, &CellStoreBuilder::from(checkpoint.cells.clone()));

                let mut again = Replica::new(replica_id(9));
                again.recover_checkpoint(checkpoint.with(builder));
                prop_assert_eq!(state(&again), state(replica));
                let new = again.store();
                let old = replica.store();
                prop_assert_eq!(&new.derived.baselines, &old.derived.baselines);
                prop_assert_eq!((new.derived.fields, new.changed()), (old.derived.fields, 0));

                let parts = old.range(..).flat_map(|(_, cell)| cell.parts());
                let newest = parts.filter_map(|part| match part {
                    Part::Sibling { hlc, .. } => Some(hlc),
                    _ => None,
                }).max();
                again.stage_local(&[set("next", "write")], NOON).unwrap();
                prop_assert!(newest < Some(again.staged()[0].hlc));
            }
        }
    }
}
