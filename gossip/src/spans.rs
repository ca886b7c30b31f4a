//! Sets of dots as runs of counters, for requested, queued and refused entries.

use chinwag_base::ReplicaId;
use chinwag_crdt::Dot;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Runs `first..=last` of counters per replica. The dots of one writer are consecutive, so thousands of
/// entries need only a few runs.
///
/// Decoded spans may be malformed: code that reads a peer's spans checks each run.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Spans(BTreeMap<ReplicaId, BTreeMap<u64, u64>>);

impl Spans {
    /// Whether there are no runs.
    pub fn is_empty(&self) -> bool {
        self.0.values().all(BTreeMap::is_empty)
    }

    pub fn runs(&self) -> usize {
        self.0.values().map(BTreeMap::len).sum()
    }

    /// Every run: replica, first and last counter. Ascending and disjoint, unless the set was decoded.
    pub fn iter(&self) -> impl Iterator<Item = (ReplicaId, u64, u64)> + '_ {
        self.0.iter().flat_map(|(replica, runs)| runs.iter().map(|(first, last)| (*replica, *first, *last)))
    }

    /// The number of dots, if every run is well-formed: it starts above zero and after the previous run, and
    /// doesn't end before it starts.
    pub fn dots(&self) -> Option<u64> {
        let mut dots = 0_u64;
        for runs in self.0.values() {
            let mut after = 0;
            for (first, last) in runs {
                if *first <= after || last < first {
                    return None;
                }
                after = *last;
                dots = dots.checked_add(last - first + 1)?;
            }
        }
        Some(dots)
    }

    pub fn contains(&self, dot: Dot) -> bool {
        self.run_of(dot.replica, dot.counter).is_some()
    }

    /// The first counter at or after `counter` that the set lacks; `None` at the end of the number range.
    pub fn skip(&self, replica: ReplicaId, counter: u64) -> Option<u64> {
        match self.run_of(replica, counter) {
            Some((_, last)) => last.checked_add(1),
            None => Some(counter),
        }
    }

    /// The first counter of the next run that starts at or after `counter`.
    pub(crate) fn next_run(&self, replica: ReplicaId, counter: u64) -> Option<u64> {
        self.0.get(&replica)?.range(counter..).next().map(|(first, _)| *first)
    }

    /// Whether the two sets share a dot.
    pub fn intersects(&self, other: &Spans) -> bool {
        self.iter().any(|(replica, first, last)| {
            let Some(runs) = other.0.get(&replica) else { return false };
            runs.range(..=last).next_back().is_some_and(|(_, end)| *end >= first)
        })
    }

    /// Adds a dot. Returns whether it was new.
    pub fn insert(&mut self, dot: Dot) -> bool {
        let is_new = !self.contains(dot);
        self.insert_run(dot.replica, dot.counter, dot.counter);
        is_new
    }

    /// Adds the counters `first..=last` of `replica`. `last` must not be below `first`.
    pub(crate) fn insert_run(&mut self, replica: ReplicaId, first: u64, mut last: u64) {
        let runs = self.0.entry(replica).or_default();
        // Absorb the runs that overlap or touch the new run, from the highest down.
        while let Some((&start, end)) = runs.range_mut(..=last.saturating_add(1)).next_back()
            && end.saturating_add(1) >= first
        {
            last = last.max(*end);
            if start <= first {
                *end = last;
                return;
            }
            runs.remove(&start);
        }
        runs.insert(first, last);
    }

    /// Adds all dots of a well-formed set.
    pub(crate) fn merge(&mut self, other: &Spans) {
        other.iter().for_each(|(replica, first, last)| self.insert_run(replica, first, last));
    }

    /// Removes a dot. Returns whether it was present.
    pub fn remove(&mut self, dot: Dot) -> bool {
        let Some((first, last)) = self.run_of(dot.replica, dot.counter) else { return false };
        let Some(runs) = self.0.get_mut(&dot.replica) else { return false };
        runs.remove(&first);
        if first < dot.counter {
            runs.insert(first, dot.counter - 1);
        }
        if dot.counter < last {
            runs.insert(dot.counter + 1, last);
        }
        if runs.is_empty() {
            self.0.remove(&dot.replica);
        }
        true
    }

    fn run_of(&self, replica: ReplicaId, counter: u64) -> Option<(u64, u64)> {
        let (first, last) = self.0.get(&replica)?.range(..=counter).next_back()?;
        (counter <= *last).then_some((*first, *last))
    }
}

impl Extend<Dot> for Spans {
    fn extend<T: IntoIterator<Item = Dot>>(&mut self, dots: T) {
        for dot in dots {
            self.insert_run(dot.replica, dot.counter, dot.counter);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_base::{Generation, NodeId};
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    fn replica(n: u8) -> ReplicaId {
        ReplicaId { node: NodeId::from_bytes([n; 32]), generation: Generation::new(1) }
    }

    proptest! {
        #[test]
        fn spans_are_a_set_of_dots(steps in prop::collection::vec((any::<bool>(), 0..2_u8, 1..24_u64), 0..80)) {
            let mut spans = Spans::default();
            let mut model = BTreeSet::new();
            for (add, r, counter) in steps {
                let dot = Dot { replica: replica(r), counter };
                if add {
                    prop_assert_eq!(spans.insert(dot), model.insert(dot));
                } else {
                    prop_assert_eq!(spans.remove(dot), model.remove(&dot));
                }
                let dots: BTreeSet<Dot> = spans
                    .iter()
                    .flat_map(|(replica, a, b)| (a..=b).map(move |counter| Dot { replica, counter }))
                    .collect();
                prop_assert_eq!(&dots, &model);
                prop_assert_eq!(spans.dots(), Some(model.len() as u64));
                let probe = Spans([(replica(r), [(counter, counter + 3)].into())].into());
                let shared = (counter..=counter + 3).any(|c| model.contains(&Dot { replica: replica(r), counter: c }));
                prop_assert_eq!(probe.intersects(&spans), shared);
                let mut at = counter;
                while model.contains(&Dot { replica: replica(r), counter: at }) { at += 1; }
                prop_assert_eq!(spans.skip(replica(r), counter), Some(at));
            }
        }
    }

    #[test]
    fn adjacent_dots_form_one_run_without_overflow() {
        let mut spans = Spans::default();
        spans.extend([1, 3, 2, u64::MAX, u64::MAX - 1].map(|counter| Dot { replica: replica(1), counter }));
        assert_eq!(spans.runs(), 2);
        assert_eq!(spans.skip(replica(1), u64::MAX - 1), None);
        assert_eq!(spans.dots(), Some(5));
    }

    #[test]
    fn a_decoded_replica_without_runs_is_empty() {
        assert!(Spans([(replica(1), BTreeMap::new())].into()).is_empty());
    }

    #[test]
    fn malformed_runs_have_no_dot_count() {
        let bad = |runs: &[(u64, u64)]| Spans([(replica(1), runs.iter().copied().collect())].into()).dots();
        assert_eq!(bad(&[(1, 4), (5, 6)]), Some(6));
        assert_eq!(bad(&[(3, 2)]), None);
        assert_eq!(bad(&[(0, 2)]), None);
        assert_eq!(bad(&[(1, 4), (4, 6)]), None);
        assert_eq!(bad(&[(1, u64::MAX)]), Some(u64::MAX));
    }

    proptest! {
        #[test]
        fn overlapping_and_adjacent_runs_are_merged_on_insert(
            base in prop_oneof![Just(1), Just(u64::MAX - 50)],
            runs in prop::collection::vec((0..=40_u64, 0..=10_u64), 0..8),
        ) {
            let mut spans = Spans::default();
            let mut counters = Vec::new();
            for (from, more) in runs {
                spans.insert_run(ReplicaId::ZERO, base + from, base + from + more);
                counters.extend(base + from..=base + from + more);
            }
            counters.sort_unstable();
            let joined = counters.chunk_by(|one, next| next - one <= 1);
            prop_assert!(spans.iter().eq(joined.map(|run| (ReplicaId::ZERO, run[0], run[run.len() - 1]))));
        }
    }
}
