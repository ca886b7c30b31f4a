//! An [audit](crate::Replica::audit) recomputes and compares all derived state of a replica: cells, clock,
//! pending removals, log and digests.
//!
//! For example, if a bit of a value has flipped in memory, the value no longer matches the digest that was
//! computed when it was written, and the audit reports [`Fault::Cell`]. The [crate's documentation](crate)
//! explains the terms.
//!
//! All of these are updated incrementally, and peers rely on them: the clock determines what an absent value
//! means, the digests which replicas are equal. If a disk, the memory or this program is suspected, an audit
//! checks everything once. An audit takes as long as loading the replica at start-up.

use crate::Dot;
use crate::index::CellIndex;
use crate::store::CellStore;
use chinwag_base::Key;

/// Maximum number of faults that an audit lists; further ones are only counted.
const FAULTS_LISTED_MAX: usize = 16;

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Audit {
    /// Number of cells, including those without live values.
    pub cells: usize,
    pub keys: usize,
    /// Number of pending removals: dots that were removed before they arrived.
    pub pending_removals: usize,
    pub entries: usize,
    /// The first inconsistencies.
    pub faults: Vec<Fault>,
    /// Number of further inconsistencies.
    pub more: usize,
}

/// An inconsistency that an audit found in a replica.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// A cell's content doesn't match its stored digest.
    #[error("the digest of {key} does not match its content")]
    Cell { key: Key },
    /// The state digest doesn't match the cells and pending removals.
    #[error("the digest of the state does not match its keys and pending removals")]
    State,
    /// The sketch used to find differing cells doesn't match the cells.
    #[error("the sketch does not match the keys")]
    Sketch,
    /// The clock digest doesn't match the clock.
    #[error("the clock's digest does not match the clock")]
    Clock,
    /// A cell contains a dot that the clock doesn't cover, so that peers would send that write again.
    #[error("{key} holds {dot}, which the clock does not cover")]
    Uncovered { key: Key, dot: Dot },
    /// A cell contains a dot that a log entry has removed.
    #[error("{key} holds {dot}, which {by} in the log has removed")]
    Survived {
        key: Key,
        dot: Dot,
        /// The log entry that removed the dot.
        by: Dot,
    },
    /// A dot has arrived but is still marked as removed before its arrival.
    #[error("{dot} of {key} has arrived, but its removal is still pending")]
    StalePendingRemoval {
        /// The key from which the dot was removed.
        key: Key,
        /// The dot of the stale pending removal.
        dot: Dot,
    },
    /// The log contains an entry that the clock doesn't cover.
    #[error("the log has {dot}, which the clock does not cover")]
    LoggedUncovered {
        /// The dot of the uncovered entry.
        dot: Dot,
    },
}

impl Audit {
    /// Whether no inconsistency was found.
    pub fn is_clean(&self) -> bool {
        self.faults.is_empty()
    }

    pub(crate) fn fault(&mut self, fault: Fault) {
        if self.faults.len() < FAULTS_LISTED_MAX {
            self.faults.push(fault);
        } else {
            self.more += 1;
        }
    }

    /// Recomputes the cell digests, the state digest and the sketch, and records each mismatch as a fault.
    pub(crate) fn check_digests_and_sketch(&mut self, cells: &CellStore) {
        let mut sums = Vec::with_capacity(cells.len());
        let mut all = cells.pending_removals().recompute_digest();
        for (key, cell) in cells.range(..) {
            let sum = cell.digest(key);
            if sum != cell.sum {
                self.fault(Fault::Cell { key: key.clone() });
            }
            all += sum;
            sums.push(sum);
        }
        if all != cells.digest() {
            self.fault(Fault::State);
        }
        if CellIndex::default().sketch(sums.into_iter()) != cells.sketch() {
            self.fault(Fault::Sketch);
        }
    }
}
