//! Marks the leases that are over, and computes what watchers see of that.
//!
//! A cell marks each lease that watchers know to be over. For example, the ttl of the element "milk" passes.
//! Its lease gets a mark, and watchers get the removal of "milk". A second later a write deletes the element.
//! That changes nothing among the unmarked dots, so watchers get nothing.
//!
//! Each such change is the difference of the unmarked content before and after. Of a set, only the elements
//! whose dots have changed are compared, so the cost doesn't depend on its size.

use super::{LeaseIndex, Shown};
use crate::delta::CellDelta;
use crate::{Cell, Change, ChangeKind, Dot, KeyContent, Kind, LeaseEffects};
use chinwag_base::{Key, Value};
use std::collections::BTreeMap;

/// Sets or clears the marks of these dots. Returns what watchers see of that; `None` if no mark has changed.
pub(crate) fn set(key: &Key, cell: &mut Cell, marks: &[(Dot, bool)]) -> Option<Vec<Change>> {
    if marks.iter().all(|(dot, is_hidden)| cell.is_marked_hidden(*dot) == *is_hidden) {
        return None;
    }
    let mut delta = CellDelta::of_copy(key);
    let before = Before::of(cell, &mut delta);
    for (dot, is_hidden) in marks {
        cell.mark(*dot, *is_hidden, &mut delta);
    }
    Some(before.changes(cell, &mut delta, Cause::Lease))
}

/// Corrects the outdated marks of a cell, without waiting for its turn in the index's queue.
pub(crate) fn update(key: &Key, cell: &mut Cell, index: &LeaseIndex) -> Vec<Change> {
    if index.has_current_marks(cell) {
        return Vec::new();
    }
    let marks = Vec::from_iter(cell.leases().map(|(dot, lease)| (dot, index.is_lease_over(dot, lease))));
    cell.set_marks_version(index.version());
    set(key, cell, &marks).unwrap_or_default()
}

/// Runs the `change` of a write, and keeps the cell's marks current. `kind` is the kind that the write adds.
pub(crate) fn write<T>(
    cell: &mut Cell,
    kind: Option<Kind>,
    index: &mut LeaseIndex,
    delta: &mut CellDelta<'_>,
    change: impl FnOnce(&mut Cell, &mut CellDelta<'_>) -> T,
) -> (T, LeaseEffects) {
    let key = delta.key;
    let mut effects = LeaseEffects { before: update(key, cell, index), ..LeaseEffects::default() };
    let must_compare = cell.hidden_dots() > 0 || (cell.has_leases() && has_other_kind(cell, kind));
    let before = must_compare.then(|| Before::of(cell, delta));

    let result = change(cell, delta);
    let leases = std::mem::take(&mut delta.leases);
    index.record(key, &leases);

    let arrived_over = leases.iter().filter(|it| it.is_added && index.is_lease_over(it.dot, it.lease));
    let marks = Vec::from_iter(arrived_over.map(|it| (it.dot, true)));
    if let Some(before) = before {
        marks.iter().for_each(|(dot, _)| cell.mark(*dot, true, delta));
        effects.instead = Some(before.changes(cell, delta, Cause::Write));
    } else {
        effects.after = set(key, cell, &marks).unwrap_or_default();
    }
    cell.set_marks_version(index.version());
    (result, effects)
}

/// Whether a write of this `kind` may remove values of another one, which were hidden from its writer. The
/// write's own change names only one kind, so watchers would miss that.
fn has_other_kind(cell: &Cell, kind: Option<Kind>) -> bool {
    let kind = kind.or_else(|| cell.kinds().next());
    cell.kinds().any(|other| Some(other) != kind)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Cause {
    Lease,
    Write,
}

/// The unmarked register and flag of a cell before a change. The change's delta collects the elements.
struct Before {
    winner: Option<(Dot, Value)>,
    was_on: bool,
}

impl Before {
    fn of(cell: &Cell, delta: &mut CellDelta<'_>) -> Self {
        delta.were_shown = Some(BTreeMap::new());
        let shown = Shown::marked(cell);
        let winner = shown.winner().map(|winner| (winner.dot(), winner.value.clone()));
        Before { winner, was_on: shown.has(Kind::Flag) }
    }

    /// The changes of register, set and flag. A counter has no leases.
    fn changes(self, cell: &Cell, delta: &mut CellDelta<'_>, cause: Cause) -> Vec<Change> {
        let after = Shown::marked(cell);
        let mut changes = Vec::from_iter(self.register_change(after, cause));
        changes.extend(set_changes(delta.were_shown.take().unwrap_or_default(), after));
        match (self.was_on, after.has(Kind::Flag)) {
            (false, true) => changes.push(ChangeKind::Enabled),
            (true, false) => {
                changes.push(ChangeKind::Deleted { kind: Kind::Flag, was: Vec::new(), survives: false });
            }
            _ => {}
        }

        let siblings = match after.read_kind(Kind::Register) {
            Some(KeyContent::Register { siblings, .. }) => siblings.into_iter().map(|it| it.value).collect(),
            _ => Vec::new(),
        };
        let to_change = |what| Change {
            siblings: siblings.clone(),
            kinds: after.kinds().collect(),
            ..Change::new(delta.key.clone(), what)
        };
        changes.into_iter().map(to_change).collect()
    }

    fn register_change(&self, after: Shown<'_>, cause: Cause) -> Option<ChangeKind> {
        let was = Vec::from_iter(self.winner.iter().map(|(_, value)| value.clone()));
        let Some(winner) = after.winner() else {
            return (!was.is_empty()).then_some(ChangeKind::Deleted {
                kind: Kind::Register,
                was,
                survives: false,
            });
        };
        // Watchers get each write, even one of the same value.
        let is_same = self.winner.as_ref().is_some_and(|(dot, value)| match cause {
            Cause::Lease => *value == winner.value,
            Cause::Write => *dot == winner.dot(),
        });
        let concurrent = after.values().count() > 1;
        (!is_same).then(|| ChangeKind::Set { value: winner.value.clone(), was, concurrent, shown: true })
    }
}

fn set_changes(were_shown: BTreeMap<Value, bool>, after: Shown<'_>) -> Vec<ChangeKind> {
    let mut removed = Vec::new();
    let mut added = Vec::new();
    for (element, was_shown) in were_shown {
        match (was_shown, after.contains(&element)) {
            (true, false) => removed.push(ChangeKind::Removed { element }),
            (false, true) => added.push(ChangeKind::Added { element }),
            _ => {}
        }
    }
    removed.append(&mut added);
    removed
}
