//! Rung 3 of the ladder: finding the cells that differ, with a sketch that is extended until it can be decoded.

use crate::state::State;
use chinwag_base::limits::{CELL_SYMBOLS_MAX, REQUESTED_CELLS_MAX};
use chinwag_base::{Key, NodeId};
use chinwag_crdt::{CellId, Decoder, Replica, Symbol};
use std::collections::BTreeSet;

/// Symbols requested in addition to those for missing writes, because some other cells usually differ too.
pub(crate) const SYMBOLS_MIN: usize = 8;

/// Differing cells: the peer's by id, ours by key.
#[derive(Debug)]
pub(crate) struct Differing {
    ids: BTreeSet<CellId>,
    keys: BTreeSet<Key>,
    /// Number of keys that the peer may still postpone because a slice was full. Bounds the number of requests.
    left_max: usize,
}

impl Differing {
    pub(crate) fn new(ids: BTreeSet<CellId>, keys: BTreeSet<Key>) -> Self {
        // Each request returns at least one cell.
        let left_max = (ids.len() + keys.len()).saturating_mul(REQUESTED_CELLS_MAX);
        Differing { ids, keys, left_max }
    }

    /// The number of cells, as far as known: most ids also have one of our keys.
    pub(crate) fn len(&self) -> usize {
        self.ids.len().max(self.keys.len())
    }

    /// Cells have arrived, and the peer has postponed those of the keys `left`. Returns false if it postpones too many.
    pub(crate) fn received<'a>(&mut self, cells: impl Iterator<Item = &'a Key>, left: BTreeSet<Key>) -> bool {
        for key in cells {
            self.keys.remove(key);
        }
        let is_within = left.len() <= self.left_max;
        self.left_max = self.left_max.saturating_sub(left.len());
        self.keys.extend(left);
        is_within
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.ids.is_empty() && self.keys.is_empty()
    }

    /// Takes the cells for one request. Cells with ids first: most of them also have one of our keys, so that one
    /// answer covers both.
    pub(crate) fn take(&mut self) -> (BTreeSet<CellId>, BTreeSet<Key>) {
        let ids: BTreeSet<CellId> =
            std::iter::from_fn(|| self.ids.pop_first()).take(REQUESTED_CELLS_MAX).collect();
        let remaining = if ids.is_empty() { REQUESTED_CELLS_MAX } else { 0 };
        (ids, std::iter::from_fn(|| self.keys.pop_first()).take(remaining).collect())
    }
}

/// The result of decoding a sketch.
#[derive(Debug)]
pub(crate) enum SketchResult {
    Differing(Differing),
    /// This many symbols may be enough.
    Undecoded {
        enough: usize,
    },
    /// More symbols won't help.
    Undecodable,
}

/// Number of sketch symbols to request first; 0 if so much may differ that sending all cells is cheaper. Each missing
/// write changes at most one cell; a differing cell has one id or two, one per side; and each id needs 1.35 to 1.72
/// symbols. The estimate assumes new cells, with one id.
pub(crate) fn symbols_for(state: &State, peer: NodeId) -> usize {
    let Some(peer) = state.peers().get(&peer) else { return 0 };
    let clock = state.replica().clock();
    let writes = peer.known().count_minus(clock).saturating_add(clock.count_minus(peer.known()));
    let symbols = (writes.saturating_mul(3) / 2).saturating_add(SYMBOLS_MIN as u64);
    if symbols > CELL_SYMBOLS_MAX as u64 || writes > state.replica().cells() as u64 {
        0
    } else {
        symbols as usize
    }
}

/// Which cells differ between the peer's sketch as of its context and ours now, once all entries covered by the context
/// have been handled.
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
    // A malicious peer could name cells that we don't have.
    let (keys, all_found) = replica.keys_of(&ours);
    let theirs = difference.theirs_only.into_iter().collect();
    if all_found { SketchResult::Differing(Differing::new(theirs, keys)) } else { SketchResult::Undecodable }
}
