//! Sets of dots as runs of counters, for queued and refused entries.
//!
//! A dot is the id of a write: its writer (a replica) and a counter. ada's writes 1, 2, 3 and 7 are stored as
//! the two runs `1..=3` and `7..=7`. Removing write 2 splits the first run, and adding it again joins the
//! halves.

use chinwag_base::{NodeId, ReplicaId};
use chinwag_crdt::{Clock, Dot};
use std::collections::BTreeMap;

/// Runs `first..=last` of counters per replica. The dots of one writer are consecutive, so thousands of
/// entries need only a few runs.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Spans(BTreeMap<ReplicaId, BTreeMap<u64, u64>>);

impl Spans {
    pub(crate) fn runs(&self) -> usize {
        self.0.values().map(BTreeMap::len).sum()
    }

    /// Every run: replica, first and last counter. They are ascending and disjoint.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (ReplicaId, u64, u64)> + '_ {
        self.0.iter().flat_map(|(replica, runs)| runs.iter().map(|(first, last)| (*replica, *first, *last)))
    }

    /// The replicas of the node `first` and of the nodes after it, ascending.
    pub(crate) fn replicas_from(&self, first: NodeId) -> impl Iterator<Item = ReplicaId> + '_ {
        let lowest = ReplicaId { node: first, ..ReplicaId::ZERO };
        self.0.range(lowest..).map(|(replica, _)| *replica)
    }

    pub(crate) fn contains(&self, dot: Dot) -> bool {
        self.run_of(dot.replica, dot.counter).is_some()
    }

    /// The first counter at or after `counter` that the set lacks; `None` at the end of the number range.
    pub(crate) fn skip(&self, replica: ReplicaId, counter: u64) -> Option<u64> {
        match self.run_of(replica, counter) {
            Some((_, last)) => last.checked_add(1),
            None => Some(counter),
        }
    }

    /// Adds a dot. Returns whether it was new.
    pub(crate) fn insert(&mut self, dot: Dot) -> bool {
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

    /// Makes `clock` cover these dots.
    pub(crate) fn add_to(&self, clock: &mut Clock) {
        for (replica, first, last) in self.iter() {
            clock.insert_run(replica, first, last);
        }
    }

    /// Removes a dot. Returns whether it was present.
    pub(crate) fn remove(&mut self, dot: Dot) -> bool {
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
    use chinwag_base::Generation;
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
                let mut clock = Clock::new();
                spans.add_to(&mut clock);
                prop_assert_eq!(clock.count_minus(&Clock::new()), model.len() as u64);
                prop_assert!(model.iter().all(|dot| clock.covers(*dot)));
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
