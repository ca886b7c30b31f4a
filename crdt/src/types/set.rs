//! The set CRDT. It stores each element with the ids (*dots*) of the writes that have added it.
//!
//! For example, ada removes "milk" while bob adds it again. Her write removes only the old dot, so "milk"
//! stays in the set with bob's new one.
//!
//! An add-wins observed-remove set without tombstones (Almeida et al. 2018, section 7.4): a remove names the
//! dots that it has seen, so an unseen add has another dot and survives. Adding an element again replaces its
//! seen dots by a new one. So an element that is never removed has one dot, and a concurrent remove loses.

use crate::Dot;
use crate::compact_dot::CompactDot;
use crate::delta::{CellDelta, TermBuilder};
use crate::sorted_list::SortedList;
use chinwag_base::{Digest, Key, Value};
use std::cmp::Ordering;

#[derive(Debug, Clone, Default)]
pub(crate) struct Set {
    /// The elements with their dots. An element has more than one only after concurrent adds.
    by_element: SortedList<(Value, CompactDot)>,
    /// The reverse index, because removals name dots.
    by_dot: SortedList<(CompactDot, Value)>,
    /// Number of different elements.
    len: usize,
}

fn bytes_of(element: &Value) -> usize {
    2 * (size_of::<CompactDot>() + size_of::<Value>()) + element.as_bytes().len()
}

impl Set {
    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn contains(&self, element: &Value) -> bool {
        self.by_element.get(|(other, _)| other.cmp(element)).is_some()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.iter().map(|(_, element)| bytes_of(element)).sum()
    }

    /// The elements, ascending, once for each of their dots.
    pub(crate) fn sorted(&self) -> impl Iterator<Item = (&Value, Dot)> {
        self.by_element.iter().map(|(element, compact)| (element, compact.dot()))
    }

    /// All live dots.
    pub(crate) fn dots(&self) -> impl Iterator<Item = Dot> + '_ {
        self.iter().map(|(dot, _)| dot)
    }

    /// All live dots, each with its element.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (Dot, &Value)> {
        self.iter_after(None)
    }

    /// The live dots after a given one, with their elements.
    pub(crate) fn iter_after(&self, after: Option<Dot>) -> impl Iterator<Item = (Dot, &Value)> {
        let rest = self
            .by_dot
            .iter_from(move |(compact, _)| after.is_some_and(|after| compact.cmp_dot(&after).is_le()));
        rest.map(|(compact, element)| (compact.dot(), element))
    }

    /// The live dots of one element.
    pub(crate) fn dots_of<'a>(&'a self, element: &'a Value) -> impl Iterator<Item = Dot> + 'a {
        let rest = self.by_element.iter_from(move |(other, _)| other < element);
        rest.take_while(move |(other, _)| other == element).map(|(_, compact)| compact.dot())
    }

    pub(crate) fn element_of(&self, dot: Dot) -> Option<&Value> {
        self.by_dot.get(|(compact, _)| compact.cmp_dot(&dot)).map(|(_, element)| element)
    }

    /// Adds a dot. Returns whether its element is new.
    pub(crate) fn insert(&mut self, dot: Dot, element: &Value, delta: &mut CellDelta<'_>) -> bool {
        let compact = delta.compact(dot);
        if !self.by_dot.insert(|(other, _)| other.cmp_dot(&dot), (compact.clone(), element.clone())) {
            return false;
        }
        delta.add(|key| term(key, dot, element), bytes_of(element));
        let is_new = !self.contains(element);
        self.len += usize::from(is_new);
        self.by_element.insert(order_by_element(element, dot), (element.clone(), compact));
        is_new
    }

    /// Removes a dot. Returns its element, which may have other dots.
    pub(crate) fn remove(&mut self, dot: Dot, delta: &mut CellDelta<'_>) -> Option<Value> {
        let (_, element) = self.by_dot.remove(|(compact, _)| compact.cmp_dot(&dot))?;
        delta.subtract(|key| term(key, dot, &element), bytes_of(&element));
        self.by_element.remove(order_by_element(&element, dot));
        self.len -= usize::from(!self.contains(&element));
        Some(element)
    }

    /// Recomputes the digest of the dots that are `included`, with their elements.
    pub(crate) fn digest(&self, key: &Key, included: impl Fn(Dot) -> bool) -> Digest {
        let dots = self.iter().filter(|(dot, _)| included(*dot));
        dots.fold(Digest::EMPTY, |sum, (dot, element)| sum + term(key, dot, element))
    }
}

fn order_by_element(element: &Value, dot: Dot) -> impl Fn(&(Value, CompactDot)) -> Ordering {
    move |(other, compact)| other.cmp(element).then_with(|| compact.cmp_dot(&dot))
}

fn term(key: &Key, dot: Dot, element: &Value) -> Digest {
    TermBuilder::of_key("chinwag set", key).dot(dot).bytes(element.as_bytes()).digest()
}
