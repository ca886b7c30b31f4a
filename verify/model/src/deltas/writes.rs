//! Writes, and the reference definition of what a reader must see.
//!
//! This is the specification for replicas. It has no clocks, logs or pending removals: a write *adds*
//! something and *replaces* what its writer could see, and a reader sees everything added and not replaced.

use chinwag_base::{Key, Value};
use chinwag_crdt::{Dot, Entry, KeyContent, Kind, Op};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The index of a write, which is the same in all states of one model.
pub type WriteId = usize;

/// A client operation. There is one key; value and amount depend on the replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ClientOp {
    /// Writes a value to the register.
    Set,
    /// Adds to the counter.
    Increment,
    /// Adds the element to the set.
    Add,
    /// Removes the element from the set.
    Remove,
    /// Deletes a register or a set, or resets a counter.
    Delete(Kind),
}

impl ClientOp {
    /// The operation for replica `at`.
    pub(crate) fn to_op(self, key: Key, at: usize) -> Op {
        match self {
            ClientOp::Set => Op::Set { key, value: value(&at.to_string()) },
            ClientOp::Increment => Op::Increment { key, by: 10_i64.pow(at as u32) },
            ClientOp::Add => Op::Add { key, element: value("element") },
            ClientOp::Remove => Op::Remove { key, element: value("element") },
            ClientOp::Delete(kind) => Op::Delete { key, kind: Some(kind) },
        }
    }

    pub(crate) fn adds(self) -> Option<Kind> {
        match self {
            ClientOp::Set => Some(Kind::Register),
            ClientOp::Increment => Some(Kind::Counter),
            ClientOp::Add => Some(Kind::Set),
            ClientOp::Remove | ClientOp::Delete(_) => None,
        }
    }

    /// The kind of values that the operation replaces; increments replace nothing.
    pub(crate) fn replaces(self) -> Option<Kind> {
        match self {
            ClientOp::Set => Some(Kind::Register),
            ClientOp::Increment => None,
            ClientOp::Add | ClientOp::Remove => Some(Kind::Set),
            ClientOp::Delete(kind) => Some(kind),
        }
    }
}

fn value(text: &str) -> Value {
    Value::new(text.as_bytes()).expect("a value, because it is short")
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Write {
    /// The write's log entry, as the replica made it.
    pub entry: Arc<Entry>,
    pub op: ClientOp,
    /// The replica that wrote.
    pub at: usize,
    pub overwrites: BTreeSet<WriteId>,
    /// Earlier increments of the same writer that this entry includes.
    pub includes: BTreeSet<WriteId>,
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

    /// The writes whose values a reader with the entries `seen` must see.
    pub(crate) fn live(&self, seen: &BTreeSet<WriteId>) -> BTreeSet<WriteId> {
        let overwritten: BTreeSet<WriteId> =
            seen.iter().flat_map(|id| self.all[*id].overwrites.iter().copied()).collect();
        seen.difference(&overwritten).copied().filter(|id| self.all[*id].op.adds().is_some()).collect()
    }

    /// Returns the writes that `op` replaces if its writer has seen the writes `seen`.
    pub(crate) fn overwrites(&self, op: ClientOp, seen: &BTreeSet<WriteId>) -> BTreeSet<WriteId> {
        let mut live = self.live(seen);
        live.retain(|id| op.replaces().is_some() && self.all[*id].op.adds() == op.replaces());
        live.iter().flat_map(|id| self.all[*id].includes.iter().copied().chain([*id])).collect()
    }

    /// The earlier increments that an increment includes.
    pub(crate) fn includes(&self, op: ClientOp, at: usize, seen: &BTreeSet<WriteId>) -> BTreeSet<WriteId> {
        let mut live = self.live(seen);
        let is_own = |write: &Write| write.op == ClientOp::Increment && write.at == at;
        live.retain(|id| op == ClientOp::Increment && is_own(&self.all[*id]));
        live
    }

    /// Compares a read with the reference definition, given the writes `seen`.
    pub(crate) fn compare_with_spec(
        &self,
        seen: &BTreeSet<WriteId>,
        read: Option<&KeyContent>,
    ) -> SpecComparison {
        let live = self.live(seen);
        let dots_of = |kind| -> BTreeSet<Dot> {
            let of_kind = live.iter().map(|id| &self.all[*id]).filter(|write| write.op.adds() == Some(kind));
            of_kind.map(|write| write.entry.dot).collect()
        };
        let values = dots_of(Kind::Register);
        let elements = dots_of(Kind::Set);
        let amounts = live.iter().map(|id| &self.all[*id]).filter(|write| write.op == ClientOp::Increment);
        let total: i128 = amounts.map(|write| 10_i128.pow(write.at as u32)).sum();

        let mut comparison =
            SpecComparison { shows_dead: false, hides_live: false, is_exact: true, winner_is_live: true };
        let mut shown = BTreeSet::new();
        let mut shows_set = false;
        let mut count = 0;
        let reads = match read {
            Some(KeyContent::Conflict(reads)) => reads.iter().collect(),
            Some(read) => vec![read],
            None => Vec::new(),
        };

        for read in reads {
            match read {
                KeyContent::Register { siblings, .. } => {
                    comparison.winner_is_live =
                        siblings.first().is_some_and(|first| values.contains(&first.dot));
                    shown = siblings.iter().map(|sibling| sibling.dot).collect();
                }
                KeyContent::Set(_) => shows_set = true,
                KeyContent::Counter { total: sum, .. } => count = *sum,
                // No operation of this model writes a flag or a map.
                KeyContent::Flag | KeyContent::Map(_) | KeyContent::Conflict(_) => {
                    comparison.is_exact = false
                }
            }
        }

        comparison.shows_dead = !shown.is_subset(&values) || shows_set && elements.is_empty();
        comparison.hides_live = !values.is_subset(&shown) || !shows_set && !elements.is_empty();
        comparison.is_exact &= count == total;
        comparison
    }
}

/// The result of comparing a read with the reference definition.
#[derive(Debug, Clone, Copy)]
pub struct SpecComparison {
    /// The read shows a value or an element that was replaced or removed.
    pub shows_dead: bool,
    /// The read lacks a live value or element.
    pub hides_live: bool,
    /// The counter equals the sum of all increments that weren't reset.
    pub is_exact: bool,
    /// The value shown by the register, if any, hasn't been replaced.
    pub winner_is_live: bool,
}
