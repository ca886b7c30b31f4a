//! The values that a state transfer deletes or overwrites.
//!
//! For example, bob has `motto`, and receives a range of ada's cells without it. This file merges her cells
//! into a copy of his, finds that the value would be gone, and returns it as [`Replaced`].
//!
//! An entry that deletes something names its writer. A state transfer comes from one peer, and absent values
//! count as removed, so a peer that omits cells deletes them here. Therefore the values that a [`Row`] would
//! remove are known before it takes effect ([`Replica::replaced_by`](crate::Replica::replaced_by)), and the
//! caller can save them first.

use crate::delta::CellDelta;
use crate::lease::Shown;
use crate::store::CellStore;
use crate::transfer::{Extent, Session, Slice, TransferContext, keys_after};
use crate::types::counter::Share;
use crate::{Cell, Clock, Dots, Expiry, KeyContent, Kind, Part, PartId, Row, expiry};
use chinwag_base::Key;
use std::collections::BTreeMap;

/// A key or field as readers see it before a state transfer deletes or overwrites some of its values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Replaced {
    /// The key or field that loses a value.
    pub key: Key,
    /// The key's content before the transfer.
    pub was: KeyContent,
    /// The leases of the values in `was`.
    pub expiries: Vec<Expiry>,
    /// The [increments](crate::Replica::increments) in `was`.
    pub increments: Option<Dots>,
    /// Whether another write replaces the content. Otherwise the content is deleted, at least in part.
    pub is_overwritten: bool,
}

impl CellStore {
    /// The keys that would lose a value if `row` were applied. `ours` is the clock of this replica.
    pub(crate) fn replaced_by(&self, row: &Row, ours: &Clock, session: Option<&Session>) -> Vec<Replaced> {
        let mut replaced = Vec::new();
        match row {
            Row::Slice(slice) => {
                if let Some(session) = session {
                    self.replaced_by_slice(slice, ours, &session.clock, &mut replaced);
                }
            }
            Row::TransferBegun(context) | Row::ContextPiece(context) => {
                self.replaced_by_context(context, &mut replaced);
            }
            Row::Bundle(_) | Row::TransferCompleted | Row::TransferAborted | Row::Lost => {}
        }
        replaced
    }

    fn replaced_by_context(&self, context: &TransferContext, replaced: &mut Vec<Replaced>) {
        // For each key, the parts that the context removes, and those that it adds.
        let mut cells: BTreeMap<&Key, (Vec<Part>, Vec<Part>)> = BTreeMap::new();
        for (dot, key) in &context.pending_removals {
            let parts = self.parts_of(key).filter(|part| part.dot() == Some(*dot));
            let (removed, _) = cells.entry(key).or_default();
            removed.extend(parts);
        }
        for (key, replica, baseline) in &context.baselines {
            let baseline = Part::Share { replica: *replica, run: None, baseline: Some(*baseline) };
            let (_, new) = cells.entry(key).or_default();
            new.push(baseline);
        }

        for (key, (removed, new)) in cells {
            let new: Vec<&Part> = new.iter().collect();
            self.collect_replaced(key, self.cell(key), &removed, &new, replaced);
        }
    }

    fn replaced_by_slice(&self, slice: &Slice, ours: &Clock, theirs: &Clock, replaced: &mut Vec<Replaced>) {
        let mut compare = |key: &Key, cell: &Cell, parts: &[Part]| {
            // Fast path: nearly all cells are new, or are registers whose value both sides have.
            if !cell.is_live() {
                return;
            }
            if let Some(dot) = cell.sole_value().map(|stored| stored.dot())
                && parts.iter().any(|part| part.id() == PartId::Sibling(dot))
            {
                return;
            }
            let (removed, new) = self.compare(key, parts, &slice.extent, ours, theirs);
            self.collect_replaced(key, cell, &removed, &new, replaced);
        };

        match &slice.extent {
            Extent::Keys => {
                for (key, parts) in &slice.cells {
                    compare(key, self.cell(key), parts);
                }
            }
            Extent::Range { after, until } => {
                let is_within = |key: &Key| until.as_ref().is_none_or(|until| *key <= until.key);
                let cells = self.range(keys_after(after.as_ref()));
                // The local cells and the slice's cells are both sorted by key, so one pass pairs them.
                let mut theirs_by_key = slice.cells.iter().peekable();
                for (key, cell) in cells.take_while(|(key, _)| is_within(key)) {
                    while theirs_by_key.next_if(|(other, _)| other < key).is_some() {}
                    match theirs_by_key.next_if(|(other, _)| other == key) {
                        Some((_, parts)) => compare(key, cell, parts),
                        None => compare(key, cell, &[]),
                    }
                }
            }
        }
    }

    fn collect_replaced(
        &self,
        key: &Key,
        cell: &Cell,
        removed: &[Part],
        new: &[&Part],
        replaced: &mut Vec<Replaced>,
    ) {
        // A new part takes nothing away, unless it is a counter's, which can change or reset the total.
        let is_of_counter = |part: &&Part| matches!(part, Part::Share { .. } | Part::Base { .. });
        if removed.is_empty() && !new.iter().any(is_of_counter) {
            return;
        }
        let before = self.lease_index().shown_without_ephemeral(key, cell);
        if !before.is_live() {
            return;
        }

        let mut after = before.clone().into_owned();
        let mut delta = CellDelta::of_copy(key);
        for part in removed {
            after.take(part, &mut delta);
        }
        for part in new {
            after.insert(Part::clone(part), &mut delta);
        }
        let is_deleted = before.is_deleted_in(&after);
        if !is_deleted && !before.is_overwritten_in(&after) {
            return;
        }

        let reads = match before.read() {
            Some(KeyContent::Conflict(reads)) => reads,
            Some(read) => vec![read],
            None => Vec::new(),
        };
        let all_expiries = expiry::of_cell(key, Shown::stored(&before), self.lease_index());
        for was in reads {
            let expiries =
                all_expiries.iter().filter(|expiry| was.kind() == Some(expiry.kind)).cloned().collect();
            let counter = before.counter().filter(|_| was.kind() == Some(Kind::Counter));
            let increments = counter.map(|counter| counter.last_increments().collect());
            replaced.push(Replaced {
                key: key.clone(),
                was,
                expiries,
                increments,
                is_overwritten: !is_deleted,
            });
        }
    }
}

impl Cell {
    /// Whether `after` lacks a visible value of this cell, and has no later write that replaces it.
    fn is_deleted_in(&self, after: &Cell) -> bool {
        let loses_flag = self.is_on() && !after.is_on();
        loses_flag || self.loses_value_in(after) || self.loses_element_in(after) || self.is_reset_in(after)
    }

    fn loses_value_in(&self, after: &Cell) -> bool {
        let newest = after.register.stored().iter().map(|stored| stored.sibling().hlc).max();
        self.register.stored().iter().any(|stored| {
            let is_kept = after.register.dots().any(|dot| dot == stored.dot());
            let has_later_value = newest.is_some_and(|newest| newest > stored.sibling().hlc);
            !is_kept && !has_later_value
        })
    }

    fn loses_element_in(&self, after: &Cell) -> bool {
        let Some(set) = self.set() else { return false };
        let Some(set_after) = after.set() else { return true };
        set.iter().any(|(_, element)| !set_after.contains(element))
    }

    /// Whether a reset has removed the counter's base, or some of its increments, in `after`.
    fn is_reset_in(&self, after: &Cell) -> bool {
        let Some(counter) = self.counter() else { return false };
        if !counter.bases.is_empty() && after.counter().is_none_or(|counter| counter.bases.is_empty()) {
            return true;
        }
        for (replica, share) in counter.shares() {
            let Some(run) = share.run else { continue };
            let share_after = after.counter().and_then(|counter| counter.share(replica));
            let Some(Share { run: Some(run_after), baseline }) = share_after else { return true };
            // Increments only extend a run. A new run or a higher baseline needs a reset
            // (`types/counter.rs`).
            if run_after.start != run.start || baseline > share.baseline {
                return true;
            }
        }
        false
    }

    /// Whether, in `after`, another write has replaced a value of this cell or changed its counter's total.
    fn is_overwritten_in(&self, after: &Cell) -> bool {
        let is_gone = |kind| {
            let after = after.dots(kind);
            self.dots(kind).iter().any(|dot| !after.contains(dot))
        };
        if Kind::ALL.into_iter().any(is_gone) {
            return true;
        }
        let total = self.counter_total();
        total.is_some() && after.counter_total() != total
    }
}
