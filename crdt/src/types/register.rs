//! The register CRDT. It stores each value with its timestamp and its *dot*, the id of its write.
//!
//! For example, ada and bob both replace "red" at the same time, with "green" and "blue". The register then
//! has these two *siblings*, and readers see the one with the later timestamp, the *winner*.
//!
//! A multi-value register (Almeida et al. 2018, section 7.3). A write removes the dots that it has seen, so
//! there is one dot unless writes were concurrent.

use crate::compact_dot::CompactDot;
use crate::delta::{CellDelta, TermBuilder};
use crate::read::{KeyContent, Sibling};
use crate::{Dot, Hlc, RegisterStamp};
use chinwag_base::{Digest, Key, Value};
use std::cmp::Reverse;

/// A register's concurrent values. Usually there is a single value, which needs no allocation.
///
/// A third variant for the empty register would make each cell eight bytes larger, and the nodes of the cells'
/// map would then need the allocator's next size class, which is a quarter larger.
#[derive(Debug, Clone)]
pub(crate) enum Register {
    One(StoredValue),
    /// No value, or several concurrent ones, sorted by dot.
    List(Vec<StoredValue>),
}

impl Default for Register {
    fn default() -> Self {
        Register::EMPTY
    }
}

/// A value with its dot and timestamp.
#[derive(Debug, Clone)]
pub(crate) struct StoredValue {
    pub(crate) value: Value,
    pub(crate) hlc: Hlc,
    compact: CompactDot,
}

impl StoredValue {
    pub(crate) fn dot(&self) -> Dot {
        self.compact.dot()
    }

    pub(crate) fn sibling(&self) -> Sibling {
        Sibling { value: self.value.clone(), hlc: self.hlc, dot: self.dot() }
    }

    /// The sort key that picks the winner among concurrent values: timestamp, then dot.
    /// No two values tie, because dots are unique.
    fn rank(&self) -> (Hlc, &CompactDot) {
        (self.hlc, &self.compact)
    }

    fn bytes(&self) -> usize {
        size_of::<StoredValue>() + self.value.as_bytes().len()
    }

    fn term(&self, key: &Key) -> Digest {
        TermBuilder::of_key("chinwag register", key)
            .dot(self.dot())
            .number(self.hlc.bits())
            .bytes(self.value.as_bytes())
            .digest()
    }
}

impl Register {
    pub(crate) const EMPTY: Register = Register::List(Vec::new());

    pub(crate) fn is_live(&self) -> bool {
        !self.stored().is_empty()
    }

    pub(crate) fn has_siblings(&self) -> bool {
        self.stored().len() > 1
    }

    pub(crate) fn has_different_values(&self) -> bool {
        self.stored().windows(2).any(|pair| pair[0].value != pair[1].value)
    }

    /// All values, by dot.
    pub(crate) fn stored(&self) -> &[StoredValue] {
        match self {
            Register::One(one) => std::slice::from_ref(one),
            Register::List(many) => many,
        }
    }

    pub(crate) fn dots(&self) -> impl Iterator<Item = Dot> + '_ {
        self.stored().iter().map(StoredValue::dot)
    }

    pub(crate) fn stamp(&self) -> RegisterStamp {
        RegisterStamp::of_writes(self.stored().iter().map(|stored| (stored.dot(), stored.hlc)))
    }

    pub(crate) fn insert(&mut self, Sibling { value, hlc, dot }: Sibling, delta: &mut CellDelta<'_>) {
        let Err(at) = self.find(dot) else { return };
        let stored = StoredValue { value, hlc, compact: delta.compact(dot) };
        delta.add(|key| stored.term(key), stored.bytes());
        *self = match std::mem::take(self) {
            Register::List(none) if none.is_empty() => Register::One(stored),
            Register::One(one) if at == 0 => Register::List(vec![stored, one]),
            Register::One(one) => Register::List(vec![one, stored]),
            Register::List(mut many) => {
                many.insert(at, stored);
                Register::List(many)
            }
        };
    }

    /// Removes a dot. Returns its value. `is_alone` means that the cell contains nothing else than this
    /// register.
    pub(crate) fn remove(&mut self, dot: Dot, is_alone: bool, delta: &mut CellDelta<'_>) -> Option<Value> {
        let at = self.find(dot).ok()?;
        let removed = match std::mem::take(self) {
            Register::One(one) => one,
            Register::List(mut many) => {
                let removed = many.remove(at);
                *self = match many.len() {
                    1 => Register::One(many.remove(0)),
                    _ => Register::List(many),
                };
                removed
            }
        };
        if is_alone && !self.is_live() {
            // The cell's digest is that of this one value, so the value needn't be hashed again.
            delta.subtract_all(removed.bytes());
        } else {
            delta.subtract(|key| removed.term(key), removed.bytes());
        }
        Some(removed.value)
    }

    pub(crate) fn winner(&self) -> Option<&StoredValue> {
        winner(self.stored().iter())
    }

    pub(crate) fn read(&self) -> Option<KeyContent> {
        read(self.stored().iter())
    }

    /// Recomputes the digest of the values whose dots are `included`.
    pub(crate) fn digest(&self, key: &Key, included: impl Fn(Dot) -> bool) -> Digest {
        let values = self.stored().iter().filter(|stored| included(stored.dot()));
        values.fold(Digest::EMPTY, |sum, stored| sum + stored.term(key))
    }

    fn find(&self, dot: Dot) -> Result<usize, usize> {
        self.stored().binary_search_by(|stored| stored.compact.cmp_dot(&dot))
    }
}

/// The one of these concurrent values that readers see.
pub(crate) fn winner<'a>(values: impl Iterator<Item = &'a StoredValue>) -> Option<&'a StoredValue> {
    values.max_by_key(|stored| stored.rank())
}

/// A read of a register with these values.
pub(crate) fn read<'a>(values: impl Iterator<Item = &'a StoredValue>) -> Option<KeyContent> {
    let mut stored: Vec<&StoredValue> = values.collect();
    stored.sort_by_key(|stored| Reverse(stored.rank()));
    let siblings: Vec<Sibling> = stored.into_iter().map(StoredValue::sibling).collect();
    Some(KeyContent::Register { value: siblings.first()?.value.clone(), siblings })
}
