//! The content of a cell besides a register.
//!
//! An element of the set is hidden if the leases of all its dots are [marked](crate::lease::marks). The set and
//! the leases change only through this file, which keeps count of these elements.

use crate::delta::CellDelta;
use crate::lease::Leases;
use crate::types::counter::Counter;
use crate::types::flag::Flag;
use crate::types::set::Set;
use crate::{Dot, Lease};
use chinwag_base::Value;

#[derive(Debug, Clone, Default)]
pub(super) struct OtherKinds {
    set: Set,
    pub(super) counter: Counter,
    pub(super) flag: Flag,
    leases: Leases,
    hidden_elements: usize,
    pub(super) marks_version: u64,
}

impl OtherKinds {
    pub(super) fn is_empty(&self) -> bool {
        self.set.is_empty() && self.is_only_set()
    }

    pub(super) fn is_only_set(&self) -> bool {
        self.counter.is_empty() && !self.flag.is_live() && self.leases.is_empty()
    }

    pub(super) fn set(&self) -> &Set {
        &self.set
    }

    pub(super) fn leases(&self) -> &Leases {
        &self.leases
    }

    pub(super) fn hidden_elements(&self) -> usize {
        self.hidden_elements
    }

    /// Returns whether the set lacked the element.
    pub(super) fn insert_element(&mut self, dot: Dot, element: &Value, delta: &mut CellDelta<'_>) -> bool {
        self.change_element(element, delta, |rest, delta| rest.set.insert(dot, element, delta))
    }

    /// Returns the dot's element, which may have other dots.
    pub(super) fn remove_element(&mut self, dot: Dot, delta: &mut CellDelta<'_>) -> Option<Value> {
        self.change_dot(dot, delta, |rest, delta| rest.set.remove(dot, delta))
    }

    /// A new lease has no mark, so it hides nothing yet.
    pub(super) fn insert_lease(&mut self, dot: Dot, lease: Lease, delta: &mut CellDelta<'_>) {
        self.leases.insert(dot, lease, delta);
    }

    pub(super) fn remove_lease(&mut self, dot: Dot, delta: &mut CellDelta<'_>) {
        self.change_dot(dot, delta, |rest, delta| rest.leases.remove(dot, delta));
    }

    pub(super) fn mark(&mut self, dot: Dot, is_hidden: bool, delta: &mut CellDelta<'_>) {
        if self.leases.is_hidden(dot) != is_hidden {
            self.change_dot(dot, delta, |rest, _| rest.leases.mark(dot, is_hidden));
        }
    }

    /// Like [`OtherKinds::change_element`], for a dot that may be an element's.
    fn change_dot<T>(
        &mut self,
        dot: Dot,
        delta: &mut CellDelta<'_>,
        change: impl FnOnce(&mut Self, &mut CellDelta<'_>) -> T,
    ) -> T {
        match self.set.element_of(dot).cloned() {
            Some(element) => self.change_element(&element, delta, change),
            None => change(self, delta),
        }
    }

    /// Runs a change that may hide or show `element`, and no other one.
    fn change_element<T>(
        &mut self,
        element: &Value,
        delta: &mut CellDelta<'_>,
        change: impl FnOnce(&mut Self, &mut CellDelta<'_>) -> T,
    ) -> T {
        let was_hidden = self.is_hidden(element);
        if let Some(were_shown) = &mut delta.were_shown {
            were_shown.entry(element.clone()).or_insert_with(|| !was_hidden && self.set.contains(element));
        }
        let result = change(self, delta);
        self.hidden_elements += usize::from(self.is_hidden(element));
        self.hidden_elements -= usize::from(was_hidden);
        result
    }

    fn is_hidden(&self, element: &Value) -> bool {
        if self.leases.hidden() == 0 {
            return false;
        }
        let mut dots = self.set.dots_of(element).peekable();
        dots.peek().is_some() && dots.all(|dot| self.leases.is_hidden(dot))
    }
}
