//! Merges the cells of a [state transfer](crate::transfer) into the local ones.
//!
//! A cell is a list of [`Part`]s, such as the elements of a set, and each has the id (*dot*) of its write. A
//! clock *covers* the dots that its replica has applied. If only one side has a part, the other side's clock
//! decides ([`CellStore::compare`]):
//!
//! | the part is | the other side covers its dot | the other side doesn't |
//! |---|---|---|
//! | only here | the peer has removed it, so we remove it | we keep it |
//! | only on the peer | we have removed it, so we ignore it | we add it |
//!
//! Our own clock changes only when the whole transfer, the *session*, is complete. So an abandoned session
//! leaves cells that contain more than the clock covers, and the writes that arrive later find their effects
//! already applied.
//!
//! The same happens if the sender applies further writes during the session. That is harmless, provided that
//! the session began with the sender's *pending removals*, the dots that it had removed before their writes
//! arrived. Once those writes reach the sender, nothing in its cells mentions them.
//!
//! If the further writes never arrive here, because the only disk with them is lost, two replicas may have
//! equal clocks and different cells. Another state transfer makes them equal.

use super::changes::CellBeforeMerge;
use crate::store::CellStore;
use crate::transfer::{Extent, Slice, TransferContext, keys_after};
use crate::types::counter::Share;
use crate::{Cell, Change, Clock, Dot, Part, PartId};
use chinwag_base::limits::PENDING_REMOVALS_MAX;
use chinwag_base::{Key, ReplicaId};
use std::collections::{BTreeMap, BTreeSet};

/// Deleted counters that one call checks: about ten milliseconds. There may be millions of them.
const BASELINE_STEP_KEYS_MAX: usize = 4_096;

/// Receiving a state transfer. `ours` is the clock of this replica, `theirs` the one that all senders cover.
impl CellStore {
    /// Applies the pending removals and counter reset baselines of a transfer's context.
    /// Returns the changes that readers see.
    pub(crate) fn apply_context(&mut self, context: &TransferContext, ours: &Clock) -> Vec<Change> {
        let mut changes = Vec::new();
        for (dot, key) in &context.pending_removals {
            let removed: Vec<Part> = self.parts_of(key).filter(|part| part.dot() == Some(*dot)).collect();
            self.add_pending_removal(ours, key, *dot);
            self.replace_parts(key, &removed, &[], &mut changes);
        }
        for &(ref key, replica, baseline) in &context.baselines {
            let share = self.cell(key).counter().and_then(|counter| counter.share(replica));
            let is_live = share.is_some_and(|share| share.run.is_some());
            // A reset matters only if the increments that it removes are here, or may still arrive.
            if is_live || !ours.covers_increment_run(replica, baseline) {
                let part = Part::Share { replica, run: None, baseline: Some(baseline) };
                self.replace_parts(key, &[], &[&part], &mut changes);
            }
        }
        self.settle();
        changes
    }

    /// Merges the cells of a slice into the local cells, using both clocks.
    /// Returns the changes that readers see.
    pub(crate) fn join(&mut self, slice: &Slice, ours: &Clock, theirs: &Clock) -> Vec<Change> {
        let mut cells: BTreeMap<&Key, &[Part]> =
            slice.cells.iter().map(|(key, parts)| (key, parts.as_slice())).collect();
        // A local key that the slice's range includes and the slice doesn't list is empty on the peer.
        let keys = self.keys_within(&slice.extent);
        for key in &keys {
            cells.entry(key).or_default();
        }
        let mut changes = Vec::new();
        for (key, parts) in cells {
            let (removed, new) = self.compare(key, parts, &slice.extent, ours, theirs);
            // A part from an abandoned session is not covered by our clock, so a peer that is behind could
            // bring it back. A pending removal prevents that.
            let room = PENDING_REMOVALS_MAX.saturating_sub(self.pending_removals().count());
            for dot in removed.iter().filter_map(Part::dot).take(room) {
                self.add_pending_removal(ours, key, dot);
            }
            self.replace_parts(key, &removed, &new, &mut changes);
        }
        self.settle();
        changes
    }

    /// The local keys within the key range of a slice.
    /// Empty for [`Extent::Keys`], whose slice lists its keys.
    fn keys_within(&self, extent: &Extent) -> Vec<Key> {
        let Extent::Range { after, until } = extent else { return Vec::new() };
        let is_within = |key: &&Key| until.as_ref().is_none_or(|until| **key <= until.key);
        let keys = self.range(keys_after(after.as_ref())).map(|(key, _)| key);
        keys.take_while(is_within).cloned().collect()
    }

    /// Compares a peer's parts of a cell with the local parts, using both clocks.
    /// Returns the local parts to remove, and the peer's parts to add.
    pub(crate) fn compare<'a>(
        &self,
        key: &Key,
        parts: &'a [Part],
        extent: &Extent,
        ours: &Clock,
        theirs: &Clock,
    ) -> (Vec<Part>, Vec<&'a Part>) {
        let cell = self.cell(key);
        let ids = ids_of(parts);
        let runs: BTreeSet<ReplicaId> = parts.iter().filter_map(Part::replica_with_increment_run).collect();

        // The peer removed a local part if the peer lacks it although the peer's clock covers it.
        let is_removed_there = |part: &Part| match part {
            // A peer never removes a reset baseline without a run of increments.
            // A run that the peer covers but doesn't have was reset on the peer.
            Part::Share { replica, run: Some(run), .. } => {
                !runs.contains(replica) && theirs.covers(Dot::new(*replica, run.last))
            }
            part => {
                let peer_has_it = ids.binary_search(&part.id()).is_ok();
                !peer_has_it && part.dot().is_some_and(|dot| theirs.covers(dot))
            }
        };
        let our_parts: Vec<Part> = extent.parts_of(key, cell).collect();
        let removed: Vec<Part> = our_parts.iter().filter(|part| is_removed_there(part)).cloned().collect();

        let our_ids = ids_of(&our_parts);
        let new = parts.iter().filter(|part| self.is_new_part(key, cell, &our_ids, part, ours)).collect();
        (removed, new)
    }

    /// Whether this replica neither has a peer's `part` nor has removed it. `our_ids` are the sorted ids of
    /// the parts of the local `cell`.
    fn is_new_part(&self, key: &Key, cell: &Cell, our_ids: &[PartId], part: &Part, ours: &Clock) -> bool {
        let Part::Share { replica, run, baseline } = *part else {
            if our_ids.binary_search(&part.id()).is_ok() {
                return false;
            }
            let dot = part.newest();
            return !ours.covers(dot) && !self.pending_removals().contains(dot, key);
        };
        // Two shares of a counter merge by taking the later sums, so any share that differs may be added.
        if let Some(counter) = cell.counter()
            && let Some(our_share) = counter.share(replica)
            && our_share.run.is_some()
        {
            return our_share != Share { run, baseline };
        }
        match (run, baseline) {
            // A reset is needed only while some of the increments that it removes may still arrive.
            (None, Some(baseline)) => !ours.covers_increment_run(replica, baseline),
            // Increments that this replica covers and doesn't have were reset here, even if it has dropped
            // the baseline of that reset since.
            _ => !ours.covers(part.newest()),
        }
    }

    /// Removes the parts `removed` from a cell, adds the parts `new`,
    /// and appends what readers see of this to `changes`.
    fn replace_parts(&mut self, key: &Key, removed: &[Part], new: &[&Part], changes: &mut Vec<Change>) {
        if removed.is_empty() && new.is_empty() {
            return;
        }
        let is_map = self.has_live_field(key);
        let mut of_cell = Vec::new();
        let ((), effects) = self.alter(key, None, |cell, delta| {
            let before = CellBeforeMerge::of(cell, removed, new);
            for part in removed {
                cell.take(part, delta);
            }
            for part in new {
                cell.insert(Part::clone(part), delta);
            }
            before.changes(key, removed, new, cell, is_map, &mut of_cell);
        });
        effects.attach_to_transfer(key, &mut of_cell);
        changes.append(&mut of_cell);
    }

    /// Drops the pending removals whose dots the local clock `ours` now covers.
    pub(crate) fn drop_applied_removals(&mut self, ours: &Clock) {
        let dots = self.pending_removals().iter().map(|(dot, _)| dot);
        let known: BTreeSet<Dot> = dots.filter(|dot| ours.covers(*dot)).collect();
        for dot in known {
            self.take_pending_removals(dot);
        }
    }

    /// Drops the counter reset baselines that have no run of increments and whose replica satisfies
    /// `is_over`, in the next [`BASELINE_STEP_KEYS_MAX`] keys that have any. Returns the number dropped.
    pub(crate) fn drop_reset_baselines(&mut self, is_over: impl Fn(ReplicaId) -> bool) -> usize {
        let keys = self.next_keys_with_baselines(BASELINE_STEP_KEYS_MAX);
        let over =
            keys.iter().flat_map(|key| self.baselines_of(key)).filter(|(_, replica, _)| is_over(*replica));
        // This returns no changes, so it leaves out the cells whose leases have one to report.
        let over = over.filter(|(key, ..)| self.lease_index().has_current_marks(self.cell(key)));
        let over: Vec<(Key, ReplicaId)> = over.map(|(key, replica, _)| (key.clone(), replica)).collect();
        for &(ref key, replica) in &over {
            // `take` identifies a share by its replica alone.
            let share = Part::Share { replica, run: None, baseline: None };
            self.alter(key, None, |cell, delta| cell.take(&share, delta));
        }
        self.settle();
        over.len()
    }
}

/// The ids of parts, sorted, which is their order in a slice.
fn ids_of(parts: &[Part]) -> Vec<PartId> {
    let mut ids: Vec<PartId> = parts.iter().map(Part::id).collect();
    if !ids.is_sorted() {
        ids.sort_unstable();
    }
    ids
}
