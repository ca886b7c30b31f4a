//! Computes the changes that readers see when a state transfer replaces parts of a cell.
//!
//! A [state transfer](crate::transfer) brings a peer's values, and not the writes that led to them. So the
//! changes are found by comparing the cell before and after. For example, if a counter was 3 and is now 10,
//! watchers get one increment of 7, however many there were.

use crate::Part;
use crate::cell::Cell;
use crate::types::counter::counter_change;
use crate::{Change, ChangeKind, Dot, Hlc, Kind, PartId, Sibling};
use chinwag_base::{Key, Value};
use std::collections::BTreeSet;

/// A cell's content before transferred parts are merged into it. For a set, which may be large, only the
/// affected elements.
pub(crate) struct CellBeforeMerge {
    was_on: bool,
    elements: BTreeSet<Value>,
    total: Option<i128>,
    replaced: Vec<Sibling>,
    had_leases: bool,
}

impl CellBeforeMerge {
    pub(crate) fn of(cell: &Cell, removed: &[Part], new: &[&Part]) -> Self {
        let total = cell.counter_total();
        let mut elements = BTreeSet::new();
        for part in removed.iter().chain(new.iter().copied()) {
            if let Part::Element { element, .. } = part
                && cell.set().is_some_and(|set| set.contains(element))
            {
                elements.insert(element.clone());
            }
        }
        // A repair may remove a damaged part and add it again.
        let is_replaced = |dot| {
            let is_it = |part: &Part| part.id() == PartId::Sibling(dot);
            removed.iter().any(is_it) && !new.iter().copied().any(is_it)
        };
        let replaced = cell.unleased_siblings(is_replaced);
        CellBeforeMerge { was_on: cell.is_on(), elements, total, replaced, had_leases: cell.has_leases() }
    }

    /// Appends to `changes` the differences that readers see between this snapshot and the cell `after`.
    pub(crate) fn changes(
        mut self,
        key: &Key,
        removed: &[Part],
        new: &[&Part],
        after: &Cell,
        is_map: bool,
        changes: &mut Vec<Change>,
    ) {
        let mut replaced = std::mem::take(&mut self.replaced);
        let has_lease = self.had_leases || after.has_leases();
        let mut emit = |what, dot: Option<Dot>, hlc: Option<Hlc>| {
            // The first change is the register's, if it has lost a value.
            let replaced = std::mem::take(&mut replaced);
            let siblings = after.siblings_after(&what);
            let kinds = after.kinds().chain(is_map.then_some(Kind::Map)).collect();
            let change = Change::new(key.clone(), what);
            changes.push(Change { dot, hlc, replaced, siblings, kinds, has_lease, ..change });
        };
        register_changes(removed, new, after, &mut emit);
        self.set_changes(new, after, &mut emit);
        self.flag_change(new, after, &mut emit);
        self.counter_change(after, &mut emit);
    }

    fn set_changes(&self, new: &[&Part], after: &Cell, emit: &mut impl Emit) {
        let is_in = |element: &Value| after.set().is_some_and(|set| set.contains(element));
        for part in new {
            // Another dot for an element that the set had already is no change for a reader.
            if let Part::Element { dot, element } = part
                && !self.elements.contains(element)
                && is_in(element)
            {
                emit(ChangeKind::Added { element: element.clone() }, Some(*dot), None);
            }
        }
        // An element that has lost one dot is still in the set if it has another.
        let mut lost: Vec<Value> = self.elements.iter().filter(|element| !is_in(element)).cloned().collect();
        if lost.len() > 1 {
            let survives = after.set().is_some();
            emit(ChangeKind::Deleted { kind: Kind::Set, was: lost, survives }, None, None);
        } else if let Some(element) = lost.pop() {
            emit(ChangeKind::Removed { element }, None, None);
        }
    }

    fn flag_change(&self, new: &[&Part], after: &Cell, emit: &mut impl Emit) {
        if self.was_on == after.is_on() {
            return;
        }
        if after.is_on() {
            let dot =
                new.iter().find_map(|part| if let Part::Flag { dot } = part { Some(*dot) } else { None });
            emit(ChangeKind::Enabled, dot, None);
        } else {
            emit(ChangeKind::Deleted { kind: Kind::Flag, was: Vec::new(), survives: false }, None, None);
        }
    }

    fn counter_change(&self, after: &Cell, emit: &mut impl Emit) {
        // A transfer brings sums, and not the writes. So a reset is recognised only if it ends the counter.
        let what = counter_change(self.total, after.counter_total(), false);
        if what != ChangeKind::NoEffect {
            emit(what, None, None);
        }
    }
}

/// Takes a change, with the dot and the time of its write. A removal has neither: a transfer shows only that
/// a part is gone.
trait Emit: FnMut(ChangeKind, Option<Dot>, Option<Hlc>) {}
impl<T: FnMut(ChangeKind, Option<Dot>, Option<Hlc>)> Emit for T {}

fn register_changes(removed: &[Part], new: &[&Part], after: &Cell, emit: &mut impl Emit) {
    let mut was: Vec<Value> = removed
        .iter()
        .filter_map(|part| match part {
            Part::Sibling { value, .. } => Some(value.clone()),
            _ => None,
        })
        .collect();

    let winner = after.register.winner().map(|winner| winner.dot());
    for part in new {
        if let Part::Sibling { dot, hlc, value } = part {
            let what = ChangeKind::Set {
                value: value.clone(),
                // It is unknown which write has replaced which value, so the first new value lists them all.
                was: std::mem::take(&mut was),
                concurrent: after.register.has_siblings(),
                shown: winner == Some(*dot),
            };
            emit(what, Some(*dot), Some(*hlc));
        }
    }

    // Removed values that no new value has taken were deleted.
    if !was.is_empty() {
        emit(ChangeKind::Deleted { kind: Kind::Register, was, survives: winner.is_some() }, None, None);
    }
}
