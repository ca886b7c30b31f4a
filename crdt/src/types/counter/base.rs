//! A counter's *base*: the number that an import has given it, to which the increments add.
//!
//! For example, ada and bob each import a counter of 100 while they are apart, and bob then adds 1. As
//! increments the two imports would add up to 201. As bases they count once, so the counter is 101.
//!
//! Bases are a multi-value register, like the values in `types/register.rs`: a write removes the bases that it
//! has seen, concurrent ones all stay, and only one of them, the *winner*, counts. An increment
//! removes none, not even a loser, because another member may be replacing the winner.

use crate::compact_dot::CompactDot;
use crate::delta::{CellDelta, TermBuilder};
use crate::sorted_list::SortedList;
use crate::{Dot, Hlc};
use chinwag_base::{Digest, Key};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;

/// A base, as it is written. Its size is below 2^64, like the sum of one replica's increments, so that no
/// counter can overflow.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CounterBase {
    magnitude: u64,
    is_negative: bool,
    is_default: bool,
}

impl CounterBase {
    /// A base that `is_default` loses to each concurrent one that isn't. `None` if `count` is too large.
    pub fn new(count: i128, is_default: bool) -> Option<Self> {
        let magnitude = count.unsigned_abs().try_into().ok()?;
        Some(CounterBase { magnitude, is_negative: count < 0, is_default })
    }

    pub fn count(self) -> i128 {
        let magnitude = i128::from(self.magnitude);
        if self.is_negative { -magnitude } else { magnitude }
    }

    pub fn is_default(self) -> bool {
        self.is_default
    }
}

/// A counter's concurrent bases, by dot. Most counters have none.
#[derive(Debug, Clone, Default)]
pub(crate) struct Bases(SortedList<StoredBase>);

#[derive(Debug, Clone)]
pub(crate) struct StoredBase {
    pub(crate) base: CounterBase,
    pub(crate) hlc: Hlc,
    compact: CompactDot,
}

impl StoredBase {
    pub(crate) fn dot(&self) -> Dot {
        self.compact.dot()
    }

    /// The sort key that picks the winner. No two bases tie, because dots are unique.
    fn rank(&self) -> (bool, Hlc, &CompactDot) {
        (!self.base.is_default, self.hlc, &self.compact)
    }

    fn term(&self, key: &Key) -> Digest {
        TermBuilder::of_key("chinwag counter base", key)
            .dot(self.dot())
            .number(self.hlc.bits())
            .number(self.base.magnitude)
            .number(self.base.is_negative.into())
            .number(self.base.is_default.into())
            .digest()
    }
}

impl Bases {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &StoredBase> {
        self.0.iter()
    }

    pub(crate) fn dots(&self) -> impl Iterator<Item = Dot> + '_ {
        self.iter().map(StoredBase::dot)
    }

    pub(crate) fn winner(&self) -> Option<&StoredBase> {
        self.iter().max_by_key(|stored| stored.rank())
    }

    /// All bases, the winner first.
    pub(crate) fn ranked(&self) -> Vec<&StoredBase> {
        let mut ranked = Vec::from_iter(self.iter());
        ranked.sort_by_key(|stored| Reverse(stored.rank()));
        ranked
    }

    /// Whether concurrent writes have left different counts, which is a conflict.
    pub(crate) fn differ(&self) -> bool {
        let mut counts = self.iter().map(|stored| stored.base.count());
        let Some(first) = counts.next() else { return false };
        counts.any(|count| count != first)
    }

    pub(crate) fn insert(&mut self, dot: Dot, hlc: Hlc, base: CounterBase, delta: &mut CellDelta<'_>) {
        let stored = StoredBase { base, hlc, compact: delta.compact(dot) };
        if self.0.insert(|other| other.compact.cmp_dot(&dot), stored.clone()) {
            delta.add(|key| stored.term(key), size_of::<StoredBase>());
        }
    }

    pub(crate) fn remove(&mut self, dot: Dot, delta: &mut CellDelta<'_>) {
        if let Some(stored) = self.0.remove(|other| other.compact.cmp_dot(&dot)) {
            delta.subtract(|key| stored.term(key), size_of::<StoredBase>());
        }
    }

    /// Recomputes the digest of all bases.
    pub(crate) fn digest(&self, key: &Key) -> Digest {
        self.iter().fold(Digest::EMPTY, |sum, stored| sum + stored.term(key))
    }
}
