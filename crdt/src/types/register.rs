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
use crate::{Dot, Hlc};
use chinwag_base::{Digest, Key, Value};
use std::cmp::Reverse;

/// A register's concurrent values. Usually there is a single value, which needs no allocation.
#[derive(Debug, Clone, Default)]
pub(crate) enum Register {
    #[default]
    Empty,
    One(StoredValue),
    /// Two or more concurrent values, sorted by dot.
    Many(Vec<StoredValue>),
}

/// A value with its dot and timestamp.
#[derive(Debug, Clone)]
pub(crate) struct StoredValue {
    pub(crate) value: Value,
    hlc: Hlc,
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
    pub(crate) fn is_live(&self) -> bool {
        !self.stored().is_empty()
    }

    pub(crate) fn has_siblings(&self) -> bool {
        self.stored().len() > 1
    }

    /// All values, by dot.
    pub(crate) fn stored(&self) -> &[StoredValue] {
        match self {
            Register::Empty => &[],
            Register::One(one) => std::slice::from_ref(one),
            Register::Many(many) => many,
        }
    }

    pub(crate) fn dots(&self) -> impl Iterator<Item = Dot> + '_ {
        self.stored().iter().map(StoredValue::dot)
    }

    pub(crate) fn insert(&mut self, Sibling { value, hlc, dot }: Sibling, delta: &mut CellDelta<'_>) {
        let Err(at) = self.find(dot) else { return };
        let stored = StoredValue { value, hlc, compact: delta.compact(dot) };
        delta.add(|key| stored.term(key), stored.bytes());
        *self = match std::mem::take(self) {
            Register::Empty => Register::One(stored),
            Register::One(one) if at == 0 => Register::Many(vec![stored, one]),
            Register::One(one) => Register::Many(vec![one, stored]),
            Register::Many(mut many) => {
                many.insert(at, stored);
                Register::Many(many)
            }
        };
    }

    /// Removes a dot. Returns its value. `is_alone` means that the cell contains nothing else than this
    /// register.
    pub(crate) fn remove(&mut self, dot: Dot, is_alone: bool, delta: &mut CellDelta<'_>) -> Option<Value> {
        let at = self.find(dot).ok()?;
        let removed = match std::mem::take(self) {
            Register::Empty => return None,
            Register::One(one) => one,
            Register::Many(mut many) => {
                let removed = many.remove(at);
                *self = match many.len() {
                    1 => many.pop().map_or(Register::Empty, Register::One),
                    _ => Register::Many(many),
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

    /// The value that readers see.
    pub(crate) fn winner(&self) -> Option<&StoredValue> {
        self.stored().iter().max_by_key(|stored| stored.rank())
    }

    pub(crate) fn read(&self) -> Option<KeyContent> {
        let mut stored: Vec<&StoredValue> = self.stored().iter().collect();
        stored.sort_by_key(|stored| Reverse(stored.rank()));
        let siblings: Vec<Sibling> = stored.into_iter().map(StoredValue::sibling).collect();
        Some(KeyContent::Register { value: siblings.first()?.value.clone(), siblings })
    }

    /// Recomputes the register's digest from its values.
    pub(crate) fn digest(&self, key: &Key) -> Digest {
        self.stored().iter().fold(Digest::EMPTY, |sum, stored| sum + stored.term(key))
    }

    fn find(&self, dot: Dot) -> Result<usize, usize> {
        self.stored().binary_search_by(|stored| stored.compact.cmp_dot(&dot))
    }
}
