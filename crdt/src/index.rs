//! An index of the cells by content, so that two replicas find their differing cells without listing the
//! equal ones.
//!
//! For example, two replicas have a million keys, and differ in ten. They find those ten by exchanging a few
//! dozen small sums of ids, the beginning of their *sketches*.
//!
//! A cell's id is eight bytes of its digest, which covers its key and all live content. Two sets of ids are
//! compared with a rateless IBLT ([`crate::sketch`]), whose size is proportional to the difference. The
//! sketch is built when it is first needed, or the state is large or read from disk, and from then on updated
//! with each change.
//!
//! Two cells with equal ids are treated as equal. That happens by chance once in 2^64, and then the state
//! digests reveal it.

use crate::sketch::Sketch;
use chinwag_base::limits::{CELL_SYMBOLS_MAX, FORMER_CELL_IDS_MAX};
use chinwag_base::{Digest, Key};
use std::collections::VecDeque;
use std::sync::OnceLock;

/// The id of a cell with its current content.
pub type CellId = u64;

/// The sketch's hash key, which must be equal on all members. It needn't be secret: a member that could use
/// it to hide a difference can also just write.
const SKETCH_KEY: [u8; 16] = *b"chinwag cell ids";

#[derive(Debug, Clone, Default)]
pub(crate) struct CellIndex {
    sketch: OnceLock<Sketch>,
    /// The previous ids of recently changed cells with their keys, oldest first.
    /// A peer that requests an old id gets the current cell.
    former_ids: VecDeque<(CellId, Key)>,
    /// The last changed key, with its digests before and after. It isn't in the sketch yet, because a large
    /// set often changes many times in one commit.
    pending: Option<(Key, Digest, Digest)>,
    /// Added (1) and removed (-1) ids, not yet in the sketch: updating many at once is faster.
    changed: Vec<(CellId, i64)>,
}

/// Number of queued id changes at which the sketch is updated without waiting for [`CellIndex::settle`].
const QUEUED_IDS_MAX: usize = 2_048;

/// The id of a cell with this digest; `None` if nothing is live in it.
pub(crate) fn id_of(sum: Digest) -> Option<CellId> {
    let bytes = sum.to_bytes();
    let (first, _) = bytes.split_first_chunk::<8>()?;
    (sum != Digest::EMPTY).then(|| u64::from_le_bytes(*first))
}

impl CellIndex {
    /// Records the new digest of a key's cell. The sketch is valid after [`CellIndex::settle`].
    pub(crate) fn record(&mut self, key: &Key, before: Digest, after: Digest) {
        if self.sketch.get().is_none() {
            return;
        }
        if let Some((pending_key, _, pending_after)) = &mut self.pending
            && pending_key == key
        {
            *pending_after = after;
            return;
        }
        if before == after {
            return;
        }
        let previous = self.pending.replace((key.clone(), before, after));
        if let Some((key, before, after)) = previous {
            self.record_change(key, before, after);
        }
    }

    /// Applies all queued changes to the sketch.
    pub(crate) fn settle(&mut self) {
        if let Some((key, before, after)) = self.pending.take() {
            self.record_change(key, before, after);
        }
        self.update();
    }

    fn update(&mut self) {
        if let Some(sketch) = self.sketch.get_mut() {
            sketch.update(std::mem::take(&mut self.changed));
        }
    }

    fn record_change(&mut self, key: Key, before: Digest, after: Digest) {
        if before == after {
            return;
        }
        self.changed.extend(id_of(before).map(|id| (id, -1)));
        self.changed.extend(id_of(after).map(|id| (id, 1)));
        if self.changed.len() >= QUEUED_IDS_MAX {
            self.update();
        }
        if let Some(id) = id_of(before) {
            if self.former_ids.len() >= FORMER_CELL_IDS_MAX {
                self.former_ids.pop_front();
            }
            self.former_ids.push_back((id, key));
        }
    }

    /// Adds the ids of another index, which must not have been sent to a peer yet.
    /// Both indexes must have built their sketch, unless `self` has no ids.
    pub(crate) fn append(&mut self, other: CellIndex) {
        match (self.sketch.get_mut(), other.sketch.get()) {
            (Some(ours), Some(theirs)) => ours.append(theirs),
            _ => self.sketch = other.sketch,
        }
    }

    /// The sketch. The first call builds it from the digests of all cells.
    pub(crate) fn sketch(&self, sums: impl Iterator<Item = Digest>) -> &Sketch {
        debug_assert!(self.pending.is_none() && self.changed.is_empty(), "every change has been taken up");
        self.sketch.get_or_init(|| {
            let mut sketch = Sketch::new(SKETCH_KEY, CELL_SYMBOLS_MAX);
            let ids: Vec<_> = sums.filter_map(id_of).map(|id| (id, 1)).collect();
            for ids in ids.chunks(QUEUED_IDS_MAX) {
                sketch.update(ids.to_vec());
            }
            sketch
        })
    }

    /// The previous ids of recently changed cells with their keys, oldest first.
    pub(crate) fn former_ids(&self) -> impl Iterator<Item = (CellId, &Key)> {
        self.former_ids.iter().map(|(id, key)| (*id, key))
    }
}
