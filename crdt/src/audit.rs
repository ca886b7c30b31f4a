//! An audit recomputes and compares all derived state of a replica: cells, clock, pending removals,
//! log and digests.
//!
//! For example, if a bit of a value has flipped in memory, the value no longer matches the digest that was
//! computed when it was written, and the audit reports [`Fault::Cell`]. The [crate's documentation](crate)
//! explains the terms.
//!
//! All of these are updated incrementally, and peers rely on them: the clock determines what an absent value
//! means, the digests which replicas are equal. If a disk, the memory or this program is suspected, an audit
//! checks everything once. An audit takes as long as loading the replica at start-up.

use crate::index::CellIndex;
use crate::store::CellStore;
use crate::{Dot, Part, Replica};
use chinwag_base::Key;
use std::collections::{BTreeMap, BTreeSet};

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

impl Replica {
    /// Compares cells, clock, pending removals, log and digests with each other. Staged entries are ignored.
    pub fn audit(&self) -> Audit {
        Audit::of(self)
    }
}

impl Audit {
    /// Whether no inconsistency was found.
    pub fn is_clean(&self) -> bool {
        self.faults.is_empty()
    }

    fn fault(&mut self, fault: Fault) {
        if self.faults.len() < FAULTS_LISTED_MAX {
            self.faults.push(fault);
        } else {
            self.more += 1;
        }
    }

    fn of(replica: &Replica) -> Self {
        let cells = replica.store();
        let mut audit = Audit {
            cells: cells.len(),
            keys: cells.live(),
            pending_removals: cells.pending_removals().count(),
            entries: replica.log_len(),
            ..Audit::default()
        };
        audit.check_digests_and_sketch(cells);
        if replica.clock().digest() != replica.clock_digest() {
            audit.fault(Fault::Clock);
        }
        audit.compare_clock(replica);
        audit.compare_log(replica);
        audit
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

    fn compare_clock(&mut self, replica: &Replica) {
        let cells = replica.store();
        let clock = replica.clock();
        for (dot, key) in cells.pending_removals().iter() {
            if clock.covers(dot) {
                self.fault(Fault::StalePendingRemoval { key: key.clone(), dot });
            }
        }
        // During a state transfer, cells may contain more than the clock covers.
        if replica.session().is_some() || !replica.integrity().is_settled() {
            return;
        }
        for (key, cell) in cells.range(..) {
            let beyond = cell.parts().filter(is_write).map(|part| part.newest());
            for dot in beyond.filter(|dot| !clock.covers(*dot)) {
                self.fault(Fault::Uncovered { key: key.clone(), dot });
            }
        }
    }

    fn compare_log(&mut self, replica: &Replica) {
        // A large set has many log entries, so each key's live dots are collected only once.
        let mut live: BTreeMap<&Key, BTreeSet<Dot>> = BTreeMap::new();
        for dot in replica.logged_after(0).map(|(_, dot)| dot) {
            if !replica.clock().covers(dot) {
                self.fault(Fault::LoggedUncovered { dot });
            }
            let Some(entry) = replica.entry(dot) else { continue };
            if entry.removed.is_empty() {
                continue;
            }
            let parts = || replica.store().parts_of(&entry.key).filter(is_write);
            let live = live.entry(&entry.key).or_insert_with(|| parts().map(|part| part.newest()).collect());
            for removed in entry.removed.iter().filter(|removed| live.contains(removed)) {
                self.fault(Fault::Survived { key: entry.key.clone(), dot: removed, by: dot });
            }
        }
    }
}

/// Whether a part of a cell is the result of a single write.
/// One replica's share of a counter is the sum of many.
fn is_write(part: &Part) -> bool {
    !matches!(part, Part::Share { .. })
}
