//! Sets of dots, stored as runs of consecutive counters: the causal context of a cell, and its removals.
//!
//! Each record has its own context. The replica's clock can't be used, because most members never see the
//! record's writes, and their clocks would be full of gaps. Preguiça, Baquero and others, "Dotted Version
//! Vectors: Efficient Causality Tracking for Distributed Key-Value Stores" (2012), give the server that
//! coordinates all writes of a key one counter, and thus a vector without gaps. Here any member coordinates
//! any put in one round trip, and two of its puts may overtake each other, so the context is the set itself.
//! A coordinator numbers its puts of one key without gaps, so that the set has only one or two runs per
//! coordinator.

use chinwag_base::ReplicaId;
use chinwag_crdt::Dot;
use serde::{Deserialize, Deserializer, Serialize, de};
use std::collections::BTreeMap;

/// A range of consecutive dot counters: the first and the last, inclusive.
type Run = (u64, u64);

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default, Serialize)]
#[serde(transparent)]
pub struct CausalContext(BTreeMap<ReplicaId, Vec<Run>>);

impl CausalContext {
    /// Creates an empty set of dots.
    pub const fn new() -> Self {
        CausalContext(BTreeMap::new())
    }

    pub fn contains(&self, dot: Dot) -> bool {
        let Some(runs) = self.0.get(&dot.replica) else { return false };
        let after = runs.partition_point(|(first, _)| *first <= dot.counter);
        after > 0 && runs[after - 1].1 >= dot.counter
    }

    pub fn insert(&mut self, dot: Dot) {
        self.insert_run(dot.replica, (dot.counter, dot.counter));
    }

    /// Adds a dot and all earlier ones of its replica.
    pub fn insert_up_to(&mut self, dot: Dot) {
        self.insert_run(dot.replica, (1, dot.counter));
    }

    pub fn remove(&mut self, dot: Dot) {
        let Some(runs) = self.0.get_mut(&dot.replica) else { return };
        let Some(at) = runs.iter().position(|(first, last)| (*first..=*last).contains(&dot.counter)) else {
            return;
        };
        let (first, last) = runs[at];
        let before = (first < dot.counter).then(|| (first, dot.counter - 1));
        let after = (dot.counter < last).then(|| (dot.counter + 1, last));
        runs.splice(at..=at, before.into_iter().chain(after));
        if runs.is_empty() {
            self.0.remove(&dot.replica);
        }
    }

    /// Whether the set contains all dots of another context.
    pub fn includes(&self, other: &CausalContext) -> bool {
        other.0.iter().all(|(replica, runs)| {
            let Some(ours) = self.0.get(replica) else { return false };
            runs.iter().all(|(first, last)| {
                let after = ours.partition_point(|run| run.0 <= *first);
                after > 0 && ours[after - 1].1 >= *last
            })
        })
    }

    pub fn len(&self) -> u64 {
        let run = |(first, last): &Run| last.saturating_sub(*first).saturating_add(1);
        self.0.values().flatten().map(run).fold(0, u64::saturating_add)
    }

    /// Adds all dots of another context.
    pub fn join(&mut self, other: &CausalContext) {
        for (replica, runs) in &other.0 {
            for run in runs {
                self.insert_run(*replica, *run);
            }
        }
    }

    /// Number of runs of consecutive counters, over all replicas.
    pub fn runs(&self) -> usize {
        self.0.values().map(Vec::len).sum()
    }

    /// Approximate size in memory, in bytes.
    pub(crate) fn weight(&self) -> usize {
        const REPLICA_BYTES: usize = 48;
        self.0.len() * REPLICA_BYTES + self.runs() * size_of::<Run>()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn insert_run(&mut self, replica: ReplicaId, (mut first, mut last): Run) {
        let runs = self.0.entry(replica).or_default();
        // Runs that overlap the new one or are adjacent to it are merged.
        let from = runs.partition_point(|run| run.1.saturating_add(1) < first);
        let until = runs.partition_point(|run| run.0 <= last.saturating_add(1));
        if from < until {
            first = first.min(runs[from].0);
            last = last.max(runs[until - 1].1);
        }
        runs.splice(from..until, [(first, last)]);
    }
}

impl FromIterator<Dot> for CausalContext {
    fn from_iter<I: IntoIterator<Item = Dot>>(dots: I) -> Self {
        let mut context = CausalContext::new();
        dots.into_iter().for_each(|dot| context.insert(dot));
        context
    }
}

impl<'de> Deserialize<'de> for CausalContext {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let runs = BTreeMap::<ReplicaId, Vec<Run>>::deserialize(deserializer)?;
        let context = CausalContext(runs);
        let is_legal = |runs: &Vec<Run>| {
            let apart = runs.windows(2).all(|pair| pair[0].1.saturating_add(1) < pair[1].0);
            !runs.is_empty() && runs[0].0 > 0 && runs.iter().all(|(first, last)| first <= last) && apart
        };
        if !context.0.values().all(is_legal) {
            return Err(de::Error::custom("the runs of a causal context are not ascending and apart"));
        }
        Ok(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::replica;
    use chinwag_base::codec;
    use proptest::collection::{btree_set, vec};
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    fn dots() -> impl Strategy<Value = BTreeSet<Dot>> {
        btree_set((1_u8..4, prop_oneof![1_u64..30, Just(u64::MAX)]), 0..40)
            .prop_map(|dots| dots.into_iter().map(|(r, c)| Dot::new(replica(r), c)).collect())
    }

    proptest! {
        #[test]
        fn a_causal_context_behaves_like_a_set_of_dots(one in dots(), other in dots()) {
            let mut joined: CausalContext = one.iter().copied().collect();
            joined.join(&other.iter().copied().collect());
            let union: CausalContext = one.union(&other).copied().collect();
            prop_assert_eq!(&joined, &union);
            for counter in (0..32).chain([u64::MAX - 1, u64::MAX]) {
                for r in 0..5 {
                    let dot = Dot::new(replica(r), counter);
                    prop_assert_eq!(joined.contains(dot), one.contains(&dot) || other.contains(&dot));
                }
            }
            let bytes = codec::encode(&joined);
            prop_assert_eq!(&codec::decode::<100_000, CausalContext>(&bytes).unwrap(), &joined);
            let [first, second] = [&one, &other].map(|dots| dots.iter().copied().collect::<CausalContext>());
            prop_assert_eq!(first.includes(&second), other.is_subset(&one));
            prop_assert!(joined.includes(&first) && joined.includes(&second));
            other.iter().for_each(|dot| joined.remove(*dot));
            prop_assert_eq!(joined, one.difference(&other).copied().collect::<CausalContext>());
        }

        #[test]
        fn decoding_a_causal_context_accepts_only_its_canonical_encoding(runs in vec((0_u64..9, 0_u64..9), 0..5)) {
            let raw: BTreeMap<ReplicaId, Vec<Run>> = [(replica(1), runs)].into();
            if let Ok(context) = codec::decode::<100_000, CausalContext>(&codec::encode(&raw)) {
                let again: CausalContext = (1..10).map(|c| Dot::new(replica(1), c)).filter(|d| context.contains(*d)).collect();
                prop_assert_eq!(again, context, "one spelling of a set");
            }
        }
    }
}
