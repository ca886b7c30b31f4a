//! Writes, and the reference definition of what a reader must see.
//!
//! As in [`deltas::writes`](crate::deltas::writes), but a write replaces what its writer *saw*, which may be
//! more than its clock covers during a session or after an abandoned one.

use crate::deltas::writes::ClientOp;
use chinwag_base::Key;
use chinwag_crdt::{Dot, Entry, Kind, Part};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The index of a write, which is the same in all states of one model.
pub type WriteId = usize;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Write {
    /// The write's log entry, as the replica made it.
    pub entry: Arc<Entry>,
    pub op: ClientOp,
    /// The dots that the write replaces: all dots that its writer saw.
    pub overwrites: BTreeSet<Dot>,
}

impl Write {
    fn overwrites(&self, other: &Write) -> bool {
        self.overwrites.contains(&other.entry.dot)
            && self.entry.key == other.entry.key
            && self.op.replaces() == other.op.adds()
    }
}

/// All writes that were ever made in any state of a model.
#[derive(Debug, Default)]
pub struct Writes {
    all: Vec<Write>,
    by_dot: BTreeMap<Dot, Vec<WriteId>>,
}

impl Writes {
    /// Returns the id of `write`, which is assigned on first use.
    pub(crate) fn id(&mut self, write: Write) -> WriteId {
        let with_dot = self.by_dot.entry(write.entry.dot).or_default();
        with_dot.iter().copied().find(|id| self.all[*id] == write).unwrap_or_else(|| {
            with_dot.push(self.all.len());
            self.all.push(write);
            self.all.len() - 1
        })
    }

    pub(crate) fn get(&self, id: WriteId) -> &Write {
        &self.all[id]
    }

    /// Returns the writes in `made` that add a value that no other write in `made` replaces.
    pub(crate) fn live(&self, made: &BTreeSet<WriteId>) -> BTreeSet<WriteId> {
        let adds = |id: &WriteId| self.all[*id].op.adds().is_some();
        made.iter().copied().filter(|id| adds(id) && !self.is_overwritten(*id, made)).collect()
    }

    /// Whether a write in `by` replaces the write `id`.
    pub(crate) fn is_overwritten(&self, id: WriteId, by: &BTreeSet<WriteId>) -> bool {
        by.iter().any(|other| self.all[*other].overwrites(&self.all[id]))
    }

    /// The writes whose values are visible in the cells.
    pub(crate) fn shown(&self, made: &BTreeSet<WriteId>, cells: &[(Key, Vec<Part>)]) -> BTreeSet<WriteId> {
        let is_shown = |id: &WriteId| {
            let Write { entry, op, .. } = &self.all[*id];
            let parts = cells.iter().find(|(key, _)| *key == entry.key).map_or(&[][..], |(_, parts)| parts);
            op.adds().is_some_and(|kind| dots(kind, parts).contains(&entry.dot))
        };
        made.iter().copied().filter(is_shown).collect()
    }

    /// The sum of the increments of one key among these writes.
    pub(crate) fn sum(&self, of: &BTreeSet<WriteId>, key: &Key) -> i128 {
        let amounts = of
            .iter()
            .map(|id| &self.all[*id])
            .filter(|write| write.op == ClientOp::Increment && write.entry.key == *key);
        amounts.map(|write| 10_i128.pow(u32::from(write.entry.dot.replica.node.as_bytes()[0]) - 1)).sum()
    }
}

/// The dots in a cell's parts of one kind; for a counter, those included in its runs.
pub(crate) fn dots(kind: Kind, parts: &[Part]) -> BTreeSet<Dot> {
    let mut dots = BTreeSet::new();
    for part in parts {
        match part {
            Part::Sibling { dot, .. } if kind == Kind::Register => drop(dots.insert(*dot)),
            Part::Element { dot, .. } if kind == Kind::Set => drop(dots.insert(*dot)),
            Part::Share { replica, run: Some(run), baseline } if kind == Kind::Counter => {
                let reset = baseline
                    .filter(|baseline| baseline.start == run.start)
                    .map_or(0, |baseline| baseline.last);
                dots.extend((run.start.max(reset + 1)..=run.last).map(|counter| Dot::new(*replica, counter)));
            }
            _ => {}
        }
    }
    dots
}
