//! A cell: the content of one key.
//!
//! Each value is stored with its *dot*, the id of the write that has added it, and is *live* until another
//! write removes that dot. A cell has one store for each [`Kind`], although it normally uses only one. For
//! example, if ada sets a new key while bob increments it, the cell holds both a register and a counter. Each
//! change is also reported to a [`CellDelta`], which keeps the digest and the size up to date.
//!
//! [`Cell::apply`] is the merge (Almeida, Shoker, Baquero, "Delta state replicated data types", 2018). A
//! write names the dots of the values that its writer has seen, and removes only those. So of two concurrent
//! values neither removes the other, and each replica ends with both, in whichever order they arrive.
//!
//! A state transfer merges whole cells by the same rule, in `transfer/join.rs`.

mod other_kinds;

use crate::delta::CellDelta;
use crate::lease::Shown;
use crate::read::{KeyContent, Sibling};
use crate::types::counter::{Counter, Share, counter_change};
use crate::types::register::{Register, StoredValue};
use crate::types::set::Set;
use crate::{ChangeKind, Dot, Dots, Effect, Entry, Kind, Lease, Part, PartId};
use chinwag_base::{Digest, Key, Value};
use other_kinds::OtherKinds;

/// The content of one key. Its kinds (register, set, …) are those of its live dots.
/// A cell without live dots is invisible to readers, but may still hold a counter's reset baselines.
#[derive(Debug, Clone, Default)]
pub struct Cell {
    pub(crate) register: Register,
    // Boxed, because most cells are registers. `None` if the set, counter, flag and leases are all empty.
    rest: Option<Box<OtherKinds>>,
    /// The digest of the live content, maintained by the replica.
    pub(crate) sum: Digest,
}

impl Cell {
    /// The cell of a key without content.
    pub(crate) const EMPTY: Cell = Cell { register: Register::EMPTY, rest: None, sum: Digest::EMPTY };

    /// The stored value, including what a lease hides; `None` if nothing is live.
    pub fn read(&self) -> Option<KeyContent> {
        Shown::stored(self).read()
    }

    /// The kinds that are live: one, or several in conflict, or none.
    pub fn kinds(&self) -> impl Iterator<Item = Kind> + '_ {
        Shown::stored(self).kinds()
    }

    /// Whether the cell has a live value of any kind.
    pub fn is_live(&self) -> bool {
        // Equals `kinds().next().is_some()`, but faster.
        if self.register.is_live() {
            return true;
        }
        let Some(rest) = &self.rest else { return false };
        !rest.set().is_empty() || rest.flag.is_live() || rest.counter.is_live()
    }

    /// Whether concurrent writes have left different values or several kinds.
    pub(crate) fn has_conflict(&self) -> bool {
        let has_conflict_beside = |rest: &OtherKinds| rest.counter.bases.differ() || self.kinds().count() > 1;
        self.register.has_different_values() || self.rest.as_deref().is_some_and(has_conflict_beside)
    }

    /// The value if the cell is a register with one value and without a lease.
    pub(crate) fn sole_value(&self) -> Option<&StoredValue> {
        match &self.register {
            Register::One(stored) if self.rest.is_none() => Some(stored),
            _ => None,
        }
    }

    /// Whether the cell has no content at all and can be dropped.
    pub(crate) fn is_empty(&self) -> bool {
        !self.register.is_live() && self.rest.is_none()
    }

    pub(crate) fn set(&self) -> Option<&Set> {
        self.rest.as_ref().map(|rest| rest.set()).filter(|set| !set.is_empty())
    }

    pub(crate) fn counter(&self) -> Option<&Counter> {
        self.rest.as_ref().map(|rest| &rest.counter).filter(|counter| !counter.is_empty())
    }

    /// The counter's value; `None` if the cell has no counter, or it was reset.
    pub(crate) fn counter_total(&self) -> Option<i128> {
        let counter = self.counter()?;
        if counter.is_live() { Some(counter.total()) } else { None }
    }

    /// Whether some replica's share of the counter has a reset baseline but no increments above it.
    pub(crate) fn has_baselines_without_run(&self) -> bool {
        self.counter().is_some_and(Counter::has_baselines_without_run)
    }

    /// Whether the cell contains an enabled flag.
    pub(crate) fn is_on(&self) -> bool {
        self.rest.as_ref().is_some_and(|rest| rest.flag.is_live())
    }

    pub(crate) fn flag_dots(&self) -> impl Iterator<Item = Dot> + '_ {
        self.rest.iter().flat_map(|rest| rest.flag.dots())
    }

    fn other_kinds_mut(&mut self) -> &mut OtherKinds {
        self.rest.get_or_insert_default()
    }

    /// Frees the box of non-register kinds if all of them are empty.
    fn shrink(&mut self) {
        if self.rest.as_ref().is_some_and(|rest| rest.is_empty()) {
            self.rest = None;
        }
    }

    /// Returns a copy of this cell, stored under `key`, with `dots` removed.
    pub(crate) fn without(&self, dots: &Dots, key: &Key) -> Cell {
        let mut cell = self.clone();
        cell.remove(dots, &mut CellDelta::of_copy(key));
        cell
    }

    /// The register's values without a lease for whose dot `is_removed` is true, the winner last.
    pub(crate) fn unleased_siblings(&self, is_removed: impl Fn(Dot) -> bool) -> Vec<Sibling> {
        let stored = self.register.stored().iter();
        let removed = stored.filter(|stored| is_removed(stored.dot()) && self.lease(stored.dot()).is_none());
        let mut siblings: Vec<Sibling> = removed.map(|stored| stored.sibling()).collect();
        siblings.sort_by_key(|sibling| (sibling.hlc, sibling.dot));
        siblings
    }

    /// Returns [`Change::siblings`](crate::Change::siblings) for the change that has just been made.
    pub(crate) fn siblings_after(&self, what: &ChangeKind) -> Vec<Value> {
        let has_met_other_value = matches!(
            what,
            ChangeKind::Set { concurrent: true, .. }
                | ChangeKind::Deleted { kind: Kind::Register, survives: true, .. }
        );
        if has_met_other_value && let Some(KeyContent::Register { siblings, .. }) = self.register.read() {
            return siblings.into_iter().map(|sibling| sibling.value).collect();
        }
        Vec::new()
    }

    /// The live dots of a kind.
    pub(crate) fn dots(&self, kind: Kind) -> Dots {
        Shown::stored(self).dots(kind)
    }

    /// Merges a write: removes the dots that its entry names, then adds its content. Returns the change that
    /// readers see.
    ///
    /// `is_removed` means that a write which removes this one has arrived first. The entry then only removes,
    /// and adds nothing. That doesn't apply to increments, which have sums instead of dots.
    pub(crate) fn apply(&mut self, entry: &Entry, is_removed: bool, delta: &mut CellDelta<'_>) -> ChangeKind {
        let total_before = self.counter_total();
        let removed = RemovedValues { total_before, ..self.remove(&entry.removed, delta) };
        if let Effect::Leased { content, lease } = &entry.effect {
            if !is_removed {
                self.other_kinds_mut().insert_lease(entry.dot, *lease, delta);
            }
            return self.add_content(&content.effect(), removed, entry, is_removed, delta);
        }
        self.add_content(&entry.effect, removed, entry, is_removed, delta)
    }

    fn add_content(
        &mut self,
        effect: &Effect,
        removed: RemovedValues,
        entry: &Entry,
        is_removed: bool,
        delta: &mut CellDelta<'_>,
    ) -> ChangeKind {
        match effect {
            Effect::Set { value } if !is_removed => {
                let sibling = Sibling { value: value.clone(), hlc: entry.hlc, dot: entry.dot };
                self.register.insert(sibling, delta);
                ChangeKind::Set {
                    value: value.clone(),
                    was: removed.values,
                    concurrent: self.register.has_siblings(),
                    shown: self.register.winner().is_some_and(|winner| winner.dot() == entry.dot),
                }
            }
            Effect::Add { element } if !is_removed => {
                let was_absent = self.other_kinds_mut().insert_element(entry.dot, element, delta);
                // Adding an element again replaces its dots, so this entry may just have removed it.
                let is_new = was_absent && !removed.elements.contains(element);
                if is_new { ChangeKind::Added { element: element.clone() } } else { ChangeKind::NoEffect }
            }
            Effect::Enable if !is_removed => {
                let flag = &mut self.other_kinds_mut().flag;
                let was_on = removed.flag || flag.is_live();
                flag.insert(entry.dot, delta);
                if was_on { ChangeKind::NoEffect } else { ChangeKind::Enabled }
            }
            Effect::Count { .. } | Effect::Reset { .. } | Effect::Base { .. } => {
                self.count(entry, is_removed, delta);
                counter_change(
                    removed.total_before,
                    self.counter_total(),
                    matches!(effect, Effect::Reset { .. }),
                )
            }
            Effect::Remove => self.change_after_removal(removed, true),
            Effect::Set { .. }
            | Effect::Add { .. }
            | Effect::Enable
            | Effect::Leased { .. }
            | Effect::Delete => self.change_after_removal(removed, false),
        }
    }

    fn remove(&mut self, dots: &Dots, delta: &mut CellDelta<'_>) -> RemovedValues {
        let mut removed = RemovedValues::default();
        // A deleted set is dropped at once, without two searches and a hash per element.
        let is_all = |rest: &mut Box<OtherKinds>| rest.is_only_set() && rest.set().dots().eq(dots.iter());
        if !self.register.is_live()
            && !dots.is_empty()
            && delta.were_shown.is_none()
            && let Some(rest) = self.rest.take_if(is_all)
        {
            delta.subtract_all(rest.set().bytes());
            let elements = rest.set().sorted().map(|(element, _)| element.clone()).collect();
            return RemovedValues { elements, ..removed };
        }
        for dot in dots.iter() {
            removed.values.extend(self.register.remove(dot, self.rest.is_none(), delta));
            if let Some(rest) = &mut self.rest {
                removed.elements.extend(rest.remove_element(dot, delta));
                removed.flag |= rest.flag.remove(dot, delta);
                rest.counter.bases.remove(dot, delta);
                rest.remove_lease(dot, delta);
            }
        }
        self.shrink();
        removed
    }

    fn count(&mut self, entry: &Entry, is_removed: bool, delta: &mut CellDelta<'_>) {
        let counter = &mut self.other_kinds_mut().counter;
        for (&replica, &baseline) in entry.effect.baselines().into_iter().flatten() {
            counter.join_reset_baseline(replica, baseline, delta);
        }
        match entry.effect {
            Effect::Count { run } => counter.join_run(entry.dot.replica, run, delta),
            Effect::Base { base, .. } if !is_removed => {
                counter.bases.insert(entry.dot, entry.hlc, base, delta)
            }
            _ => {}
        }
        self.shrink();
    }

    /// The change that readers see after an entry removed dots and added nothing.
    fn change_after_removal(&self, removed: RemovedValues, one_element: bool) -> ChangeKind {
        if !removed.values.is_empty() {
            return ChangeKind::Deleted {
                kind: Kind::Register,
                was: removed.values,
                survives: self.register.is_live(),
            };
        }
        if removed.flag && !self.is_on() {
            return ChangeKind::Deleted { kind: Kind::Flag, was: Vec::new(), survives: false };
        }
        let still_here = |element: &Value| self.set().is_some_and(|set| set.contains(element));
        let mut was = removed.elements;
        was.retain(|element| !still_here(element));
        was.sort();
        was.dedup();
        if was.is_empty() {
            ChangeKind::NoEffect
        } else if one_element && was.len() == 1 {
            ChangeKind::Removed { element: was.remove(0) }
        } else {
            ChangeKind::Deleted { kind: Kind::Set, was, survives: self.set().is_some() }
        }
    }

    /// The cell's parts, in ascending order of id.
    pub(crate) fn parts(&self) -> impl Iterator<Item = Part> + '_ {
        self.parts_after(None)
    }

    /// A copy of the cell's parts, for a checkpoint.
    pub(crate) fn to_parts(&self) -> Vec<Part> {
        // Most cells have one part. `collect` would reserve four, and a checkpoint has thousands of cells.
        let mut parts = Vec::with_capacity(1);
        parts.extend(self.parts());
        parts
    }

    /// The cell's parts that sort after `after`, ascending.
    /// Seeks into a set instead of scanning it from the start.
    pub(crate) fn parts_after(&self, after: Option<PartId>) -> impl Iterator<Item = Part> + '_ {
        let is_after = move |part: &Part| after.is_none_or(|after| part.id() > after);
        // Parts sort by kind: the register's values, then the set's elements, then all others.
        let (remaining_set, from) = match after {
            None | Some(PartId::Sibling(_)) => (self.set(), None),
            Some(PartId::Element(dot)) => (self.set(), Some(dot)),
            Some(_) => (None, None),
        };
        let siblings = self.register.stored().iter().map(|stored| Part::from(stored.sibling()));
        let elements = remaining_set.into_iter().flat_map(move |set| set.iter_after(from));
        let elements = elements.map(|(dot, element)| Part::Element { dot, element: element.clone() });
        let shares = self.counter().into_iter().flat_map(|counter| counter.shares());
        let shares = shares.map(|(replica, Share { run, baseline })| Part::Share { replica, run, baseline });
        let flags = self.flag_dots().map(|dot| Part::Flag { dot });
        let leases = self.leases().map(|(dot, lease)| Part::Lease { dot, lease });
        let bases = self.counter().into_iter().flat_map(|counter| counter.bases.iter());
        let bases = bases.map(|stored| Part::Base { dot: stored.dot(), hlc: stored.hlc, base: stored.base });
        let others = shares.chain(flags).chain(leases).chain(bases);
        siblings.filter(is_after).chain(elements).chain(others.filter(is_after))
    }

    /// Adds a transferred or recovered part to the cell.
    pub(crate) fn insert(&mut self, part: Part, delta: &mut CellDelta<'_>) {
        match part {
            Part::Sibling { dot, hlc, value } => self.register.insert(Sibling { value, hlc, dot }, delta),
            Part::Element { dot, element } => {
                self.other_kinds_mut().insert_element(dot, &element, delta);
            }
            Part::Share { replica, run, baseline } => {
                self.other_kinds_mut().counter.join(replica, Share { run, baseline }, delta);
            }
            Part::Flag { dot } => self.other_kinds_mut().flag.insert(dot, delta),
            Part::Lease { dot, lease } => self.other_kinds_mut().insert_lease(dot, lease, delta),
            Part::Base { dot, hlc, base } => {
                self.other_kinds_mut().counter.bases.insert(dot, hlc, base, delta)
            }
        }
        self.shrink();
    }

    /// Removes a part from the cell.
    pub(crate) fn take(&mut self, part: &Part, delta: &mut CellDelta<'_>) {
        match (part, &mut self.rest) {
            (Part::Sibling { dot, .. }, rest) => drop(self.register.remove(*dot, rest.is_none(), delta)),
            (_, None) => {}
            (Part::Element { dot, .. }, Some(rest)) => drop(rest.remove_element(*dot, delta)),
            (Part::Share { replica, .. }, Some(rest)) => rest.counter.forget(*replica, delta),
            (Part::Flag { dot }, Some(rest)) => drop(rest.flag.remove(*dot, delta)),
            (Part::Lease { dot, .. }, Some(rest)) => rest.remove_lease(*dot, delta),
            (Part::Base { dot, .. }, Some(rest)) => rest.counter.bases.remove(*dot, delta),
        }
        self.shrink();
    }

    /// Recomputes the cell's digest from its content.
    pub(crate) fn digest(&self, key: &Key) -> Digest {
        self.digest_of(key, |_| true)
    }

    /// The digest that the cell would have with only the `included` dots.
    pub(crate) fn digest_of(&self, key: &Key, included: impl Fn(Dot) -> bool) -> Digest {
        let mut sum = self.register.digest(key, &included);
        if let Some(rest) = &self.rest {
            sum += rest.set().digest(key, &included);
            sum += rest.counter.digest(key);
            sum += rest.flag.digest(key, &included);
            for (dot, lease) in rest.leases().iter().filter(|(dot, _)| included(*dot)) {
                sum += lease.term(key, dot);
            }
        }
        sum
    }
}

/// The leases, and their [marks](crate::lease::marks).
impl Cell {
    pub(crate) fn leases(&self) -> impl Iterator<Item = (Dot, Lease)> + '_ {
        self.rest.iter().flat_map(|rest| rest.leases().iter())
    }

    pub(crate) fn has_leases(&self) -> bool {
        self.rest.as_ref().is_some_and(|rest| !rest.leases().is_empty())
    }

    pub(crate) fn lease_count(&self) -> usize {
        self.rest.as_ref().map_or(0, |rest| rest.leases().count())
    }

    pub(crate) fn lease(&self, dot: Dot) -> Option<Lease> {
        self.rest.as_ref()?.leases().get(dot)
    }

    pub(crate) fn is_marked_hidden(&self, dot: Dot) -> bool {
        self.rest.as_ref().is_some_and(|rest| rest.leases().is_hidden(dot))
    }

    /// Number of marked dots.
    pub(crate) fn hidden_dots(&self) -> usize {
        self.rest.as_ref().map_or(0, |rest| rest.leases().hidden())
    }

    /// Number of the set's elements that have only marked dots.
    pub(crate) fn hidden_elements(&self) -> usize {
        self.rest.as_ref().map_or(0, |rest| rest.hidden_elements())
    }

    /// Does nothing if the dot has no lease.
    pub(crate) fn mark(&mut self, dot: Dot, is_hidden: bool, delta: &mut CellDelta<'_>) {
        if let Some(rest) = &mut self.rest {
            rest.mark(dot, is_hidden, delta);
        }
    }

    /// The version of the lease index at which all marks were last known to be right.
    pub(crate) fn marks_version(&self) -> u64 {
        self.rest.as_ref().map_or(0, |rest| rest.marks_version)
    }

    pub(crate) fn set_marks_version(&mut self, version: u64) {
        if let Some(rest) = &mut self.rest {
            rest.marks_version = version;
        }
    }
}

/// The values of removed dots.
#[derive(Default)]
struct RemovedValues {
    values: Vec<Value>,
    elements: Vec<Value>,
    flag: bool,
    /// The counter's total before its bases were removed.
    total_before: Option<i128>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Replica;
    use crate::compact_dot::CompactDot;
    use crate::tests::world::{NOON, replica_id, set};
    use crate::types::register::StoredValue;

    /// Pins a register's memory overhead, excluding the bytes of key and value, so that an increase is a
    /// deliberate decision.
    #[test]
    fn a_register_takes_few_bytes_besides_its_key_and_value() {
        let text = size_of::<Value>();
        assert_eq!(size_of::<CompactDot>(), 16, "the dot");
        assert_eq!(size_of::<StoredValue>(), size_of::<CompactDot>() + size_of::<crate::Hlc>() + text);
        assert_eq!(size_of::<Register>(), size_of::<StoredValue>());
        let rest = size_of::<Option<Box<OtherKinds>>>();
        assert_eq!(rest, 8);
        assert_eq!(size_of::<Cell>(), size_of::<Register>() + rest + size_of::<Digest>());
        assert_eq!(size_of::<(Key, Cell)>(), 88);

        let mut replica = Replica::new(replica_id(1));
        replica.stage_local(&[set("k", "v")], NOON).unwrap();
        replica.commit();
        let cell = replica.store().cell(&"k".parse().unwrap());
        assert!(matches!(cell.register, Register::One(_)) && cell.rest.is_none(), "nothing lies elsewhere");
    }
}
