//! The form in which cells store a [`Dot`], the id of a write.
//!
//! A replica id has 40 bytes, and there are few replicas but many dots. So the id of each *writer* is stored
//! once, and dots point to it: a [`CompactDot`] has 16 bytes. Compact dots compare like their dots and not by
//! address, so the visible order is the same on every replica.

use crate::Dot;
use chinwag_base::ReplicaId;
use std::cmp::Ordering;
use std::sync::Arc;

/// A shared replica id. Compares like the id.
#[derive(Debug, Clone, derive_more::From)]
#[from(ReplicaId)]
pub(crate) struct Writer(Arc<ReplicaId>);

impl Writer {
    pub(crate) fn id(&self) -> ReplicaId {
        *self.0
    }
}

impl Ord for Writer {
    fn cmp(&self, other: &Self) -> Ordering {
        if Arc::ptr_eq(&self.0, &other.0) { Ordering::Equal } else { self.0.cmp(&other.0) }
    }
}

impl PartialOrd for Writer {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Writer {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Writer {}

/// A dot whose replica id is shared with other dots.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CompactDot {
    writer: Writer,
    counter: u64,
}

impl CompactDot {
    pub(crate) fn new(writer: Writer, counter: u64) -> Self {
        CompactDot { writer, counter }
    }

    pub(crate) fn dot(&self) -> Dot {
        Dot::new(self.writer.id(), self.counter)
    }

    /// Compares with a full dot, in the order of [`Dot`].
    pub(crate) fn cmp_dot(&self, dot: &Dot) -> Ordering {
        (&*self.writer.0, self.counter).cmp(&(&dot.replica, dot.counter))
    }
}

/// The writers that cells refer to, sorted by id.
///
/// Unused writers are dropped when the list has doubled since the last sweep. So it holds at most twice the
/// number of writers with live dots, plus [`SWEEP_LEN_MIN`]. (The replicas of the clock are bounded
/// separately: see `replica/admission.rs`.)
#[derive(Debug, Clone, Default)]
pub(crate) struct Writers {
    known: Vec<Writer>,
    /// The index of the writer that was looked up last. Consecutive writes usually have the same writer.
    last: usize,
    /// The length of `known` at which unused writers are next dropped.
    sweep_at: usize,
}

/// Unused writers aren't dropped while the list is shorter than this.
const SWEEP_LEN_MIN: usize = 64;

impl Writers {
    pub(crate) fn writer(&mut self, id: ReplicaId) -> Writer {
        if let Some(last) = self.known.get(self.last)
            && *last.0 == id
        {
            return last.clone();
        }
        let mut at = self.find(id);
        if at.is_err() && self.known.len() >= self.sweep_at {
            // A count of one means that only this list refers to the writer.
            self.known.retain(|writer| Arc::strong_count(&writer.0) > 1);
            self.sweep_at = (2 * self.known.len()).max(SWEEP_LEN_MIN);
            at = self.find(id);
        }
        self.last = at.unwrap_or_else(|at| {
            self.known.insert(at, Writer(Arc::new(id)));
            at
        });
        self.known[self.last].clone()
    }

    /// Adds the writers of another list. Existing references to a duplicate stay valid.
    pub(crate) fn append(&mut self, other: Writers) {
        for writer in other.known {
            if let Err(at) = self.find(writer.id()) {
                self.known.insert(at, writer);
            }
        }
    }

    fn find(&self, id: ReplicaId) -> Result<usize, usize> {
        self.known.binary_search_by(|writer| writer.0.as_ref().cmp(&id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::world::replica_id;
    use proptest::collection::vec;
    use proptest::prelude::*;

    #[test]
    fn a_dot_takes_sixteen_bytes() {
        assert_eq!((size_of::<Dot>(), size_of::<CompactDot>()), (48, 16));
    }

    #[test]
    fn unreferenced_writers_are_dropped() {
        let mut writers = Writers::default();
        let kept: Vec<Writer> = (0..100).map(|n| writers.writer(replica_id(n))).collect();
        for n in 0..10_000_u64 {
            let mut id = replica_id(200);
            id.generation = chinwag_base::Generation::new(n);
            assert_eq!(writers.writer(id).id(), id);
            assert!(writers.known.len() <= 200);
        }
        assert!(writers.known.is_sorted());
        for (n, writer) in (0..100).zip(&kept) {
            assert!(Arc::ptr_eq(&writers.writer(replica_id(n)).0, &writer.0), "the same one as before");
        }
    }

    proptest! {
        /// The order doesn't depend on which `Writers` list a dot comes from, or on the order of insertion.
        #[test]
        fn compact_dots_compare_like_dots(dots in vec((1_u8..6, 1_u64..6), 2..20)) {
            let mut writers = [Writers::default(), Writers::default()];
            let compacts: Vec<(Dot, CompactDot)> = dots.into_iter().enumerate().map(|(i, (r, counter))| {
                let dot = Dot::new(replica_id(r), counter);
                (dot, CompactDot::new(writers[i % 2].writer(dot.replica), counter))
            }).collect();
            for (dot, compact) in &compacts {
                prop_assert_eq!(compact.dot(), *dot);
                for (other_dot, other) in &compacts {
                    prop_assert_eq!(compact.cmp(other), dot.cmp(other_dot));
                    prop_assert_eq!(compact == other, dot == other_dot);
                    prop_assert_eq!(compact.cmp_dot(other_dot), dot.cmp(other_dot));
                }
            }
        }
    }
}
