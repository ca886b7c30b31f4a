//! Sending a state transfer to a replica that is too far behind for the log.
//!
//! For example, a new member gets all cells, in *slices* that each fit a message ([`Replica::slice_after`]).
//! A member that differs in only ten keys gets just those ([`Replica::slice_for_keys`]). [`crate::transfer`]
//! explains how they are merged.
//!
//! Cells are sent by range, in key order and split wherever a slice is full, or by key, once two replicas
//! have determined the differing ones ([`CellId`], [`crate::sketch`]). Either starts with a context: the
//! clock, pending removals and counter reset baselines that belong to the cells.

use super::Replica;
use crate::Part;
use crate::index::{CellId, id_of};
use crate::sketch::Sketch;
use crate::transfer::{CELL_HEAD_BYTES, Cursor, Extent, Slice, TransferContext, keys_after};
use chinwag_base::Key;
use chinwag_base::limits::SLICE_CELLS_MAX;
use std::collections::{BTreeMap, BTreeSet};

/// Sending a state transfer.
impl Replica {
    /// The context with which this replica starts a state transfer that sends cells by range.
    pub fn transfer_context(&self) -> TransferContext {
        let mut context = self.transfer_context_by_key();
        context
            .baselines
            .retain(|(_, replica, baseline)| !self.clock.covers_increment_run(*replica, *baseline));
        context
    }

    /// The context for cells sent by key. It includes all counter reset baselines without a run of
    /// increments, because cells that differ only in a baseline aren't sent: a baseline without a run doesn't
    /// affect a cell's id.
    pub fn transfer_context_by_key(&self) -> TransferContext {
        let baselines = self
            .cells
            .baselines_without_run()
            .map(|(key, replica, baseline)| (key.clone(), replica, baseline));
        let pending_removals = self.cells.pending_removals().to_vec();
        TransferContext { clock: self.clock.clone(), pending_removals, baselines: baselines.collect() }
    }

    pub fn cells(&self) -> usize {
        self.cells.len()
    }

    /// Returns the next slice of the state after the position `after`: at most `bytes_max` bytes,
    /// but at least one part.
    pub fn slice_after(&self, after: Option<&Cursor>, bytes_max: usize) -> Slice {
        let extent = |until| Extent::Range { after: after.cloned(), until };
        let mut cells: Vec<(Key, Vec<Part>)> = Vec::new();
        let mut remaining = bytes_max;

        for (key, cell) in self.cells.range(keys_after(after)) {
            let head = CELL_HEAD_BYTES + key.as_str().len();
            if cells.len() >= SLICE_CELLS_MAX || (!cells.is_empty() && head > remaining) {
                let until = cells.last().map(|(key, _)| Cursor::end_of(key.clone()));
                return Slice { extent: extent(until), cells };
            }
            remaining = remaining.saturating_sub(head);

            let mut parts = Vec::new();
            let begin = match after {
                Some(cursor) if cursor.key == *key => cursor.part,
                _ => None,
            };
            for part in cell.parts_after(begin) {
                let weight = part.weight();
                // The first part is sent even if it is too large, because the transfer would otherwise never
                // advance.
                let is_first_part = cells.is_empty() && parts.is_empty();
                if weight > remaining && !is_first_part {
                    // The part that didn't fit starts the next slice.
                    let until = match parts.last().map(Part::id) {
                        Some(id) => Some(Cursor { key: key.clone(), part: Some(id) }),
                        None => cells.last().map(|(key, _)| Cursor::end_of(key.clone())),
                    };
                    if !parts.is_empty() {
                        cells.push((key.clone(), parts));
                    }
                    return Slice { extent: extent(until), cells };
                }
                remaining = remaining.saturating_sub(weight);
                parts.push(part);
            }

            if !parts.is_empty() {
                cells.push((key.clone(), parts));
            }
        }

        Slice { extent: extent(None), cells }
    }

    /// The cells of these keys that fit `bytes_max`, in ascending order, and the keys that didn't fit.
    pub fn slice_for_keys<'a>(
        &self,
        keys: impl IntoIterator<Item = &'a Key>,
        bytes_max: usize,
    ) -> (Slice, Vec<Key>) {
        let keys: BTreeSet<&Key> = keys.into_iter().collect();
        let mut cells = Vec::new();
        let mut left = Vec::new();
        let mut remaining = bytes_max;
        for key in keys {
            let parts: Vec<Part> = self.cells.parts_of(key).collect();
            let weight = CELL_HEAD_BYTES + key.as_str().len() + parts.iter().map(Part::weight).sum::<usize>();
            if weight > remaining || cells.len() >= SLICE_CELLS_MAX {
                left.push(key.clone());
                continue;
            }
            remaining -= weight;
            cells.push((key.clone(), parts));
        }
        (Slice { extent: Extent::Keys, cells }, left)
    }

    /// The sketch of the ids of all live cells.
    pub fn sketch(&self) -> &Sketch {
        self.cells.sketch()
    }

    /// The keys of the cells that have or recently had these ids, and whether every id was found.
    /// Scans the cells until it has found them all.
    pub fn keys_of(&self, ids: &BTreeSet<CellId>) -> (BTreeSet<Key>, bool) {
        let mut found: BTreeMap<CellId, &Key> = BTreeMap::new();
        // A cell may have changed since the peer learned its id.
        for (id, key) in self.cells.index().former_ids() {
            if ids.contains(&id) {
                found.insert(id, key);
            }
        }
        for (key, cell) in self.cells.range(..) {
            if found.len() == ids.len() {
                break;
            }
            if let Some(id) = id_of(cell.sum)
                && ids.contains(&id)
            {
                found.insert(id, key);
            }
        }
        let all_found = found.len() == ids.len();
        (found.into_values().cloned().collect(), all_found)
    }
}
