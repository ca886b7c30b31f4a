//! State transfer by sketch: finding the cells that differ,
//! with a sketch that is extended until it can be decoded.
//!
//! Suppose that two replicas have a million cells (see the [terms](crate#terms)), of which ten differ. Each
//! cell has an *id*, a hash of its key and content. A *sketch* is a sequence of *symbols*, each of which sums
//! some of these ids. Subtracting the local sketch from the peer's cancels all equal cells, so a few dozen
//! symbols are enough to recover the ids of the ten. `chinwag_crdt`'s `sketch` has the algorithm.

use crate::state::State;
use chinwag_base::limits::{CELL_SYMBOLS_MAX, REQUESTED_CELLS_MAX};
use chinwag_base::{Key, NodeId};
use chinwag_crdt::{CellId, Decoder, Part, Replica, Slice, Symbol};
use std::collections::BTreeSet;

/// Symbols requested in addition to those for missing writes, because some other cells usually differ too.
const SYMBOLS_MIN: usize = 8;
/// The longest first request. Many writes may have changed few cells, and only the sketch shows how many.
const FIRST_SYMBOLS_MAX: usize = 512;
/// The size of a cell with a short key and value.
const SMALL_CELL_BYTES: usize = 64;

/// The cells that differ and are still to be requested: the peer's cells by id, and the local cells by key.
#[derive(Debug)]
pub(crate) struct DifferingCells {
    ids: BTreeSet<CellId>,
    keys: BTreeSet<Key>,
    /// Number of keys that the peer may still postpone because a slice was full.
    /// Bounds the number of requests.
    left_max: usize,
    /// The open request names this many of the first ids, or of the first keys if no id is left.
    requested: usize,
    /// The average size of the cells in the last answer.
    cell_bytes: usize,
}

impl DifferingCells {
    pub(crate) fn new(ids: BTreeSet<CellId>, keys: BTreeSet<Key>) -> Self {
        // Each request returns at least one cell.
        let left_max = (ids.len() + keys.len()).saturating_mul(REQUESTED_CELLS_MAX);
        DifferingCells { ids, keys, left_max, requested: 0, cell_bytes: SMALL_CELL_BYTES }
    }

    /// Estimates the number of differing cells.
    /// Most ids and keys name the same cells, so the counts aren't added.
    pub(crate) fn len(&self) -> usize {
        self.ids.len().max(self.keys.len())
    }

    /// Removes the requested and the received cells, and adds back the keys `left` that didn't fit the
    /// answer. Returns false if the peer has postponed too many keys.
    pub(crate) fn record_answer(&mut self, slice: &Slice, left: BTreeSet<Key>) -> bool {
        if self.ids.is_empty() {
            remove_first(&mut self.keys, self.requested);
        } else {
            remove_first(&mut self.ids, self.requested);
        }

        let mut bytes = 0;
        for (key, parts) in &slice.cells {
            self.keys.remove(key);
            bytes += key.as_str().len() + parts.iter().map(Part::weight).sum::<usize>();
        }
        self.cell_bytes = SMALL_CELL_BYTES.max(bytes / slice.cells.len().max(1));

        let is_within = left.len() <= self.left_max;
        self.left_max = self.left_max.saturating_sub(left.len());
        self.keys.extend(left);
        is_within
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.ids.is_empty() && self.keys.is_empty()
    }

    /// The ids or keys to request for a slice of `bytes_max` bytes.
    /// Ids go first, because their answer usually covers most of the keys too.
    pub(crate) fn next_request(&mut self, bytes_max: usize) -> (BTreeSet<CellId>, BTreeSet<Key>) {
        if self.ids.is_empty() {
            // Each key that doesn't fit returns in the answer, so a request names about as many as fit.
            self.requested = bytes_max.div_ceil(self.cell_bytes).min(REQUESTED_CELLS_MAX);
            (BTreeSet::new(), self.keys.iter().take(self.requested).cloned().collect())
        } else {
            // An id is void once its cell changes, so the ids are exchanged for keys as soon as possible.
            self.requested = REQUESTED_CELLS_MAX;
            (self.ids.iter().take(self.requested).copied().collect(), BTreeSet::new())
        }
    }
}

fn remove_first<T: Ord>(set: &mut BTreeSet<T>, count: usize) {
    for _ in 0..count {
        set.pop_first();
    }
}

#[derive(Debug)]
pub(crate) enum SketchResult {
    DifferingCells(DifferingCells),
    /// The sketch can't be decoded yet. A total of `enough` symbols may suffice.
    Undecoded {
        enough: usize,
    },
    /// More symbols won't help.
    Undecodable,
}

/// The number of symbols to request first. It is 0 for a replica without cells, which needs all cells anyway.
pub(crate) fn initial_symbol_count(state: &State, peer: NodeId) -> usize {
    let clock = state.replica().clock();
    let cells = state.replica().cells();
    if cells == 0 {
        return 0;
    }
    let Some(peer) = state.peers().get(&peer) else { return 0 };
    let we_lack = peer.known_clock().count_minus(clock);
    let they_lack = clock.count_minus(peer.known_clock());
    // Each missing write changes at most one cell. That cell has another id on each side, and decoding an id
    // takes 1.35 to 1.72 symbols. So a write needs about three.
    let estimate = we_lack.saturating_add(they_lack).saturating_mul(3);
    let limit = FIRST_SYMBOLS_MAX.min(cells);
    estimate.min(limit as u64) as usize + SYMBOLS_MIN
}

/// The longest sketch that is cheaper than all `theirs` cells of the peer, for a replica with `ours` cells.
pub(crate) fn symbols_max(ours: usize, theirs: usize) -> usize {
    // The counts alone can show that most cells are new, or that more differ than any sketch can decode.
    let differing_at_least = ours.abs_diff(theirs);
    let decodable_max = CELL_SYMBOLS_MAX * 2 / 3;
    if differing_at_least > ours || differing_at_least > decodable_max {
        return 0;
    }
    // Sending a cell is cheaper than sending four symbols.
    let worthwhile = 4 * theirs.min(ours * 2) + SYMBOLS_MIN;
    worthwhile.min(CELL_SYMBOLS_MAX)
}

/// Finds the cells that differ, by decoding the peer's sketch `symbols` against the replica's current sketch.
/// Call this once the transfer context has been applied.
pub(crate) fn compare(replica: &Replica, symbols: &[Symbol]) -> SketchResult {
    let mut decoder = Decoder::new(replica.sketch());
    if decoder.extend(symbols).is_err() {
        return SketchResult::Undecodable;
    }
    if !decoder.is_decoded() {
        return SketchResult::Undecoded { enough: replica.sketch().estimate_symbols_needed(symbols) };
    }
    let Ok(difference) = decoder.finish() else { return SketchResult::Undecodable };
    let ours: BTreeSet<CellId> = difference.ours_only.into_iter().collect();
    // A malicious peer's sketch could decode to local cell ids that don't exist.
    let (keys, all_found) = replica.keys_of(&ours);
    let theirs = difference.theirs_only.into_iter().collect();
    if all_found {
        SketchResult::DifferingCells(DifferingCells::new(theirs, keys))
    } else {
        SketchResult::Undecodable
    }
}
