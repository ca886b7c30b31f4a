//! The set CRDT. It stores each element with the ids (*dots*) of the writes that have added it.
//!
//! For example, ada removes "milk" while bob adds it again. Her write removes only the old dot, so "milk"
//! stays in the set with bob's new one.
//!
//! An add-wins observed-remove set without tombstones (Almeida et al. 2018, section 7.4): a remove names the
//! dots that it has seen, so an unseen add has another dot and survives. Adding an element again replaces its
//! seen dots by a new one. So an element that is never removed has one dot, and a concurrent remove loses.

use crate::Dot;
use crate::compact_dot::{CompactDot, Writer};
use crate::delta::{CellDelta, TermBuilder};
use crate::read::KeyContent;
use chinwag_base::{Digest, Key, Value};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::Bound;

#[derive(Debug, Clone, Default)]
pub(crate) struct Set {
    /// The elements with their dots.
    elements: BTreeMap<Value, ElementDots>,
    /// The reverse index, because removals name dots: writers sorted by id, each with at least one counter.
    dots: Vec<(Writer, BTreeMap<u64, Value>)>,
}

/// The dots of an element: more than one only after concurrent adds.
#[derive(Debug, Clone)]
enum ElementDots {
    One(CompactDot),
    Many(Vec<CompactDot>),
}

impl ElementDots {
    fn as_slice(&self) -> &[CompactDot] {
        match self {
            ElementDots::One(one) => std::slice::from_ref(one),
            ElementDots::Many(many) => many,
        }
    }

    fn push(&mut self, compact: CompactDot) {
        match self {
            ElementDots::One(one) => *self = ElementDots::Many(vec![one.clone(), compact]),
            ElementDots::Many(many) => many.push(compact),
        }
    }

    /// Removes a dot. Returns true if it was the last one, and the caller must then drop the element.
    fn remove(&mut self, dot: Dot) -> bool {
        match self {
            ElementDots::One(only) => only.dot() == dot,
            ElementDots::Many(many) => {
                many.retain(|compact| compact.dot() != dot);
                many.is_empty()
            }
        }
    }
}

fn bytes_of(element: &Value) -> usize {
    2 * (size_of::<CompactDot>() + size_of::<Value>()) + element.as_bytes().len()
}

impl Set {
    pub(crate) fn is_empty(&self) -> bool {
        self.elements.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.elements.len()
    }

    pub(crate) fn contains(&self, element: &Value) -> bool {
        self.elements.contains_key(element)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.iter().map(|(_, element)| bytes_of(element)).sum()
    }

    /// The elements, ascending.
    pub(crate) fn into_elements(self) -> Vec<Value> {
        self.elements.into_keys().collect()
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
        let from =
            after.map_or(0, |after| self.dots.partition_point(|(writer, _)| writer.id() < after.replica));
        self.dots[from..].iter().flat_map(move |(writer, counters)| {
            let replica = writer.id();
            let from = match after {
                Some(after) if after.replica == replica => Bound::Excluded(after.counter),
                _ => Bound::Unbounded,
            };
            let dots = counters.range((from, Bound::Unbounded));
            dots.map(move |(counter, element)| (Dot::new(replica, *counter), element))
        })
    }

    /// The live dots of one element.
    pub(crate) fn dots_of(&self, element: &Value) -> impl Iterator<Item = Dot> + '_ {
        self.elements.get(element).into_iter().flat_map(ElementDots::as_slice).map(CompactDot::dot)
    }

    /// Adds a dot. Returns whether its element is new.
    pub(crate) fn insert(&mut self, dot: Dot, element: Value, delta: &mut CellDelta<'_>) -> bool {
        let at = self.find(dot).unwrap_or_else(|at| {
            self.dots.insert(at, (delta.writer(dot.replica), BTreeMap::new()));
            at
        });
        let (writer, counters) = &mut self.dots[at];
        let Entry::Vacant(vacant) = counters.entry(dot.counter) else { return false };
        vacant.insert(element.clone());
        delta.add(|key| term(key, dot, &element), bytes_of(&element));
        let compact = CompactDot::new(writer.clone(), dot.counter);
        match self.elements.entry(element) {
            Entry::Vacant(vacant) => {
                vacant.insert(ElementDots::One(compact));
                true
            }
            Entry::Occupied(mut compacts) => {
                compacts.get_mut().push(compact);
                false
            }
        }
    }

    /// Removes a dot. Returns its element, which may have other dots.
    pub(crate) fn remove(&mut self, dot: Dot, delta: &mut CellDelta<'_>) -> Option<Value> {
        let at = self.find(dot).ok()?;
        let element = self.dots[at].1.remove(&dot.counter)?;
        if self.dots[at].1.is_empty() {
            self.dots.remove(at);
        }
        delta.subtract(|key| term(key, dot, &element), bytes_of(&element));
        if let Entry::Occupied(mut compacts) = self.elements.entry(element.clone())
            && compacts.get_mut().remove(dot)
        {
            compacts.remove();
        }
        Some(element)
    }

    fn find(&self, dot: Dot) -> Result<usize, usize> {
        self.dots.binary_search_by(|(writer, _)| writer.id().cmp(&dot.replica))
    }

    pub(crate) fn read(&self) -> Option<KeyContent> {
        (!self.is_empty()).then(|| KeyContent::Set(self.elements.keys().cloned().collect()))
    }

    /// Recomputes the set's digest from its elements and their dots.
    pub(crate) fn digest(&self, key: &Key) -> Digest {
        self.iter().fold(Digest::EMPTY, |sum, (dot, element)| sum + term(key, dot, element))
    }
}

fn term(key: &Key, dot: Dot, element: &Value) -> Digest {
    TermBuilder::of_key("chinwag set", key).dot(dot).bytes(element.as_bytes()).digest()
}
