//! A cell as readers see it: without the dots whose [lease](crate::lease) is over.
//!
//! For example, a set stores three elements, and the ttl of one has passed. Its [`Shown`] has two elements.
//! It borrows the cell, so asking for one element or for the size costs no more than in a set without leases.

use super::{Lease, LeaseIndex};
use crate::types::counter::Counter;
use crate::types::register::{self, StoredValue};
use crate::{Cell, Dot, Dots, KeyContent, Kind};
use chinwag_base::{Digest, Key, Value};

#[derive(Clone, Copy)]
pub(crate) struct Shown<'a> {
    cell: &'a Cell,
    hidden: Hidden<'a>,
}

/// The dots that a [`Shown`] leaves out.
#[derive(Clone, Copy)]
enum Hidden<'a> {
    Nothing,
    /// Those whose lease is marked in the cell.
    Marked,
    /// Those whose lease is over by the index. This is slower, and needed only while marks are outdated.
    Over(&'a LeaseIndex),
}

impl<'a> Shown<'a> {
    /// The cell as readers see it now.
    pub(crate) fn new(cell: &'a Cell, index: &'a LeaseIndex) -> Self {
        if index.has_current_marks(cell) {
            Shown::marked(cell)
        } else {
            Shown { cell, hidden: Hidden::Over(index) }
        }
    }

    /// The cell as it was last reported to watchers.
    pub(crate) fn marked(cell: &'a Cell) -> Self {
        Shown { cell, hidden: if cell.hidden_dots() > 0 { Hidden::Marked } else { Hidden::Nothing } }
    }

    /// The cell with all its dots.
    pub(crate) fn stored(cell: &'a Cell) -> Self {
        Shown { cell, hidden: Hidden::Nothing }
    }

    pub(crate) fn shows(self, dot: Dot) -> bool {
        match self.hidden {
            Hidden::Nothing => true,
            Hidden::Marked => !self.cell.is_marked_hidden(dot),
            Hidden::Over(index) => self.cell.lease(dot).is_none_or(|lease| !index.is_lease_over(dot, lease)),
        }
    }

    /// The number of dots that a read may have to skip.
    pub(crate) fn skipped_dots(self) -> usize {
        match self.hidden {
            Hidden::Nothing | Hidden::Marked => self.cell.hidden_dots(),
            Hidden::Over(_) => self.cell.lease_count(),
        }
    }

    /// The dots that readers don't see, ascending.
    pub(crate) fn hidden_dots(self) -> impl Iterator<Item = Dot> + 'a {
        let leases = (self.skipped_dots() > 0).then(|| self.cell.leases());
        leases.into_iter().flatten().map(|(dot, _)| dot).filter(move |dot| !self.shows(*dot))
    }

    /// The lease of a dot, if it has one.
    pub(crate) fn lease(self, dot: Dot) -> Option<Lease> {
        self.cell.lease(dot)
    }

    pub(crate) fn has_leases(self) -> bool {
        self.cell.has_leases()
    }

    /// `None` if nothing is shown.
    pub(crate) fn read(self) -> Option<KeyContent> {
        let mut reads = Kind::ALL.into_iter().filter_map(|kind| self.read_kind(kind));
        let first = reads.next()?;
        let Some(second) = reads.next() else { return Some(first) };
        Some(KeyContent::Conflict([first, second].into_iter().chain(reads).collect()))
    }

    pub(crate) fn read_kind(self, kind: Kind) -> Option<KeyContent> {
        if !self.has(kind) {
            return None;
        }
        match kind {
            Kind::Register => register::read(self.values()),
            Kind::Counter => self.counter()?.read(),
            Kind::Set => {
                let mut elements = Vec::from_iter(self.elements().map(|(element, _)| element.clone()));
                elements.dedup();
                Some(KeyContent::Set(elements))
            }
            Kind::Flag => Some(KeyContent::Flag),
            Kind::Map => None,
        }
    }

    /// One kind, or several in conflict, or none.
    pub(crate) fn kinds(self) -> impl Iterator<Item = Kind> + 'a {
        Kind::ALL.into_iter().filter(move |kind| self.has(*kind))
    }

    pub(crate) fn is_live(self) -> bool {
        self.kinds().next().is_some()
    }

    pub(crate) fn has(self, kind: Kind) -> bool {
        match (kind, self.hidden) {
            (Kind::Register, _) => self.values().next().is_some(),
            (Kind::Counter, _) => self.counter().is_some_and(Counter::is_live),
            (Kind::Set, Hidden::Over(_)) => self.elements().next().is_some(),
            (Kind::Set, _) => self.set_len() > 0,
            (Kind::Flag, _) => self.flag_dots().next().is_some(),
            (Kind::Map, _) => false,
        }
    }

    /// The dots of a kind.
    pub(crate) fn dots(self, kind: Kind) -> Dots {
        match kind {
            Kind::Register => self.values().map(StoredValue::dot).collect(),
            Kind::Set => {
                let dots = self.cell.set().into_iter().flat_map(|set| set.dots());
                dots.filter(|dot| self.shows(*dot)).collect()
            }
            Kind::Flag => self.flag_dots().collect(),
            // A counter's increments have per-replica sums and reset baselines instead of dots.
            Kind::Counter => self.counter().into_iter().flat_map(|counter| counter.bases.dots()).collect(),
            // A map consists of other cells.
            Kind::Map => Dots::new(),
        }
    }

    /// The register's values, by dot.
    pub(crate) fn values(self) -> impl Iterator<Item = &'a StoredValue> {
        self.cell.register.stored().iter().filter(move |stored| self.shows(stored.dot()))
    }

    pub(crate) fn winner(self) -> Option<&'a StoredValue> {
        register::winner(self.values())
    }

    /// A counter has no leases.
    pub(crate) fn counter(self) -> Option<&'a Counter> {
        self.cell.counter()
    }

    pub(crate) fn flag_dots(self) -> impl Iterator<Item = Dot> + 'a {
        self.cell.flag_dots().filter(move |dot| self.shows(*dot))
    }

    /// The set's elements, ascending, once for each of their dots.
    pub(crate) fn elements(self) -> impl Iterator<Item = (&'a Value, Dot)> {
        self.cell.set().into_iter().flat_map(|set| set.sorted()).filter(move |(_, dot)| self.shows(*dot))
    }

    pub(crate) fn dots_of(self, element: &'a Value) -> impl Iterator<Item = Dot> + 'a {
        self.cell.set().into_iter().flat_map(|set| set.dots_of(element)).filter(move |dot| self.shows(*dot))
    }

    pub(crate) fn contains(self, element: &'a Value) -> bool {
        self.dots_of(element).next().is_some()
    }

    /// Number of the set's elements; 0 if there is no set.
    pub(crate) fn set_len(self) -> usize {
        let Some(set) = self.cell.set() else { return 0 };
        match self.hidden {
            Hidden::Nothing => set.len(),
            Hidden::Marked => set.len() - self.cell.hidden_elements(),
            Hidden::Over(_) => {
                let mut previous = None;
                self.elements().filter(|(element, _)| previous.replace(*element) != Some(*element)).count()
            }
        }
    }

    /// The digest of the shown content; `None` if there is none.
    pub(crate) fn version(self, key: &Key) -> Option<Digest> {
        if !self.is_live() {
            return None;
        }
        // The stored digest includes the hidden dots, and a staged copy of a cell has none.
        let has_sum = self.skipped_dots() == 0 && self.cell.sum != Digest::EMPTY;
        Some(if has_sum { self.cell.sum } else { self.cell.digest_of(key, |dot| self.shows(dot)) })
    }
}
