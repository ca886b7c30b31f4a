//! Runs an [audit](crate::audit): compares the parts of a replica with each other.

use super::Replica;
use crate::{Audit, Dot, Fault, Part};
use chinwag_base::Key;
use std::collections::{BTreeMap, BTreeSet};

impl Replica {
    /// Compares cells, clock, pending removals, log and digests with each other. Staged entries are ignored.
    pub fn audit(&self) -> Audit {
        let mut audit = Audit {
            cells: self.cells.len(),
            keys: self.cells.live(),
            pending_removals: self.cells.pending_removals().count(),
            entries: self.log_len(),
            ..Audit::default()
        };

        audit.check_digests_and_sketch(&self.cells);
        if self.clock.digest() != self.clock_digest() {
            audit.fault(Fault::Clock);
        }
        self.audit_clock(&mut audit);
        self.audit_log(&mut audit);
        audit
    }

    fn audit_clock(&self, audit: &mut Audit) {
        for (dot, key) in self.cells.pending_removals().iter() {
            if self.clock.covers(dot) {
                audit.fault(Fault::StalePendingRemoval { key: key.clone(), dot });
            }
        }
        // During a state transfer, cells may contain more than the clock covers.
        if self.session.is_some() || !self.integrity.is_settled() {
            return;
        }
        for (key, cell) in self.cells.range(..) {
            let beyond = cell.parts().filter(is_write).map(|part| part.newest());
            for dot in beyond.filter(|dot| !self.clock.covers(*dot)) {
                audit.fault(Fault::Uncovered { key: key.clone(), dot });
            }
        }
    }

    fn audit_log(&self, audit: &mut Audit) {
        // A large set has many log entries, so each key's live dots are collected only once.
        let mut live: BTreeMap<&Key, BTreeSet<Dot>> = BTreeMap::new();
        for dot in self.logged_after(0).map(|(_, dot)| dot) {
            if !self.clock.covers(dot) {
                audit.fault(Fault::LoggedUncovered { dot });
            }
            let Some(entry) = self.entry(dot) else { continue };
            if entry.removed.is_empty() {
                continue;
            }
            let parts = || self.cells.parts_of(&entry.key).filter(is_write);
            let live = live.entry(&entry.key).or_insert_with(|| parts().map(|part| part.newest()).collect());
            for removed in entry.removed.iter().filter(|removed| live.contains(removed)) {
                audit.fault(Fault::Survived { key: entry.key.clone(), dot: removed, by: dot });
            }
        }
    }
}

/// Whether a part of a cell is the result of a single write.
/// One replica's share of a counter is the sum of many.
fn is_write(part: &Part) -> bool {
    !matches!(part, Part::Share { .. })
}
