//! A version vector: the set of puts that a cell has seen, or that a removal removes. A put is named by its
//! [`Dot`], which is the writing process (a *replica*) and a counter.
//!
//! A put replaces all earlier puts of its writer to the same key, even those that it has overtaken. So a cell
//! that has seen a writer's put 40 needs none of the puts 1 to 39, and one counter per writer is enough.
//!
//! Each record has its own context. The replica's clock can't be used, because most members never see the
//! record's writes.

use chinwag_base::ReplicaId;
use chinwag_crdt::Dot;
use serde::{Deserialize, Deserializer, Serialize, de};
use std::collections::BTreeMap;

/// A set of dots: for each replica, all dots from 1 up to a counter. No counter is 0, so that each set has
/// one encoding.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default, Serialize)]
#[serde(transparent)]
pub struct CausalContext(BTreeMap<ReplicaId, u64>);

impl CausalContext {
    pub const fn new() -> Self {
        CausalContext(BTreeMap::new())
    }

    pub fn contains(&self, dot: Dot) -> bool {
        self.0.get(&dot.replica).is_some_and(|last| (1..=*last).contains(&dot.counter))
    }

    /// Adds a dot and all earlier ones of its replica.
    pub(super) fn insert_up_to(&mut self, dot: Dot) {
        if dot.counter > 0 {
            let last = self.0.entry(dot.replica).or_default();
            *last = dot.counter.max(*last);
        }
    }

    /// Makes the set contain exactly those dots of `dot`'s replica that precede it.
    pub(super) fn end_before(&mut self, dot: Dot) {
        self.0.remove(&dot.replica);
        self.insert_up_to(Dot::new(dot.replica, dot.counter.saturating_sub(1)));
    }

    /// Whether the set contains all dots of another context.
    pub fn includes(&self, other: &CausalContext) -> bool {
        other.last_dots().all(|dot| self.contains(dot))
    }

    /// Adds all dots of another context.
    pub fn join(&mut self, other: &CausalContext) {
        for dot in other.last_dots() {
            self.insert_up_to(dot);
        }
    }

    /// Approximate size in memory, in bytes.
    pub(crate) fn weight(&self) -> usize {
        const ENTRY_BYTES: usize = 56;
        self.0.len() * ENTRY_BYTES
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn last_dots(&self) -> impl Iterator<Item = Dot> + '_ {
        self.0.iter().map(|(replica, last)| Dot::new(*replica, *last))
    }
}

impl<'de> Deserialize<'de> for CausalContext {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let counters = BTreeMap::<ReplicaId, u64>::deserialize(deserializer)?;
        if counters.values().any(|last| *last == 0) {
            return Err(de::Error::custom("a causal context has the counter 0"));
        }
        Ok(CausalContext(counters))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::replica;
    use chinwag_base::codec;
    use proptest::collection::vec;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    fn any_dot() -> impl Strategy<Value = Dot> {
        (1_u8..4, prop_oneof![0_u64..30, Just(u64::MAX)])
            .prop_map(|(n, counter)| Dot::new(replica(n), counter))
    }

    fn context_up_to(dots: &[Dot]) -> CausalContext {
        let mut context = CausalContext::new();
        dots.iter().for_each(|dot| context.insert_up_to(*dot));
        context
    }

    /// The dots that satisfy `is_wanted`, among all that `any_dot` draws and their neighbours.
    fn dots_where(is_wanted: impl Fn(Dot) -> bool) -> BTreeSet<Dot> {
        let counters = (0..32).chain([u64::MAX - 1, u64::MAX]);
        let dots = counters.flat_map(|counter| (0..5).map(move |n| Dot::new(replica(n), counter)));
        dots.filter(|dot| is_wanted(*dot)).collect()
    }

    fn dots_up_to(ends: &[Dot]) -> BTreeSet<Dot> {
        dots_where(|dot| {
            ends.iter().any(|end| end.replica == dot.replica && (1..=end.counter).contains(&dot.counter))
        })
    }

    proptest! {
        #[test]
        fn a_causal_context_behaves_like_a_set_of_dots(
            one in vec(any_dot(), 0..6),
            other in vec(any_dot(), 0..6),
            next in any_dot(),
        ) {
            let first = context_up_to(&one);
            let second = context_up_to(&other);
            let mut joined = first.clone();
            joined.join(&second);
            let union = &dots_up_to(&one) | &dots_up_to(&other);
            prop_assert_eq!(&dots_where(|dot| joined.contains(dot)), &union);
            let bytes = codec::encode(&joined);
            prop_assert_eq!(&codec::decode::<100_000, CausalContext>(&bytes).unwrap(), &joined);
            prop_assert_eq!(first.includes(&second), dots_up_to(&other).is_subset(&dots_up_to(&one)));
            prop_assert!(joined.includes(&first) && joined.includes(&second));

            joined.end_before(next);
            let expected = dots_where(|dot| match dot.replica == next.replica {
                true => (1..next.counter).contains(&dot.counter),
                false => union.contains(&dot),
            });
            prop_assert_eq!(dots_where(|dot| joined.contains(dot)), expected);
        }
    }

    #[test]
    fn decoding_a_causal_context_accepts_only_its_canonical_encoding() {
        for last in [0_u64, 1, u64::MAX] {
            let bytes = codec::encode(&BTreeMap::from([(replica(1), last)]));
            assert_eq!(codec::decode::<1_000, CausalContext>(&bytes).is_ok(), last > 0);
        }
    }
}
