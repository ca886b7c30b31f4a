//! Computes the changes that readers see when a state transfer replaces parts of a cell.

use crate::Part;
use crate::cell::Cell;
use crate::{Change, ChangeKind, Dot, Hlc, Kind};
use chinwag_base::{Key, Value};
use std::collections::BTreeSet;

/// A cell's content before transferred parts are merged into it. For a set, which may be large, only the affected elements.
pub(crate) struct CellBeforeMerge {
    had_counter: bool,
    was_on: bool,
    elements: BTreeSet<Value>,
    total: i128,
}

impl CellBeforeMerge {
    pub(crate) fn of(cell: &Cell, removed: &[Part], new: &[&Part]) -> Self {
        let total = cell.counter().map_or(0, |counter| counter.total());
        let elements = removed.iter().chain(new.iter().copied()).filter_map(|part| match part {
            Part::Element { element, .. } if cell.set()?.contains(element) => Some(element.clone()),
            _ => None,
        });
        let had_counter = cell.counter().is_some_and(|counter| counter.is_live());
        CellBeforeMerge { had_counter, was_on: cell.is_on(), elements: elements.collect(), total }
    }

    /// Appends to `changes` the differences that readers see between this snapshot and the cell `after`.
    pub(crate) fn changes(
        self,
        key: &Key,
        removed: &[Part],
        new: &[&Part],
        after: &Cell,
        changes: &mut Vec<Change>,
    ) {
        let mut emit = |what, dot: Option<Dot>, hlc: Option<Hlc>| {
            changes.push(Change { key: key.clone(), dot, hlc, what, local: false });
        };
        let mut was: Vec<Value> = removed
            .iter()
            .filter_map(|part| match part {
                Part::Sibling { value, .. } => Some(value.clone()),
                _ => None,
            })
            .collect();
        let winner = after.register.winner().map(|winner| winner.dot());
        let mut has_new = false;
        for part in new {
            if let Part::Sibling { dot, hlc, value } = part {
                has_new = true;
                let what = ChangeKind::Set {
                    value: value.clone(),
                    was: std::mem::take(&mut was),
                    concurrent: after.register.has_siblings(),
                    shown: winner == Some(*dot),
                };
                emit(what, Some(*dot), Some(*hlc));
            }
        }
        if !was.is_empty() && !has_new {
            emit(ChangeKind::Deleted { kind: Kind::Register, was, survives: winner.is_some() }, None, None);
        }
        let is_in = |element: &Value| after.set().is_some_and(|set| set.contains(element));
        for part in new {
            if let Part::Element { dot, element } = part
                && !self.elements.contains(element)
                && is_in(element)
            {
                emit(ChangeKind::Added { element: element.clone() }, Some(*dot), None);
            }
        }
        let mut lost: Vec<Value> = self.elements.iter().filter(|element| !is_in(element)).cloned().collect();
        match lost.len() {
            0 => {}
            1 => {
                if let Some(element) = lost.pop() {
                    emit(ChangeKind::Removed { element }, None, None);
                }
            }
            _ => {
                let survives = after.set().is_some();
                emit(ChangeKind::Deleted { kind: Kind::Set, was: lost, survives }, None, None);
            }
        }
        if self.was_on != after.is_on() {
            let new =
                new.iter().find_map(|part| if let Part::Flag { dot } = part { Some(*dot) } else { None });
            match after.is_on() {
                true => emit(ChangeKind::Enabled, new, None),
                false => {
                    emit(
                        ChangeKind::Deleted { kind: Kind::Flag, was: Vec::new(), survives: false },
                        None,
                        None,
                    );
                }
            }
        }
        let total = after.counter().map_or(0, |counter| counter.total());
        let is_live = after.counter().is_some_and(|counter| counter.is_live());
        if (self.had_counter, self.total) != (is_live, total) {
            emit(
                if is_live || !self.had_counter {
                    ChangeKind::Incremented { by: total.saturating_sub(self.total), total }
                } else {
                    ChangeKind::Reset { taken: self.total.saturating_sub(total), total }
                },
                None,
                None,
            );
        }
    }
}
