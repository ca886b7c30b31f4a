//! The writes that a parcel follows, in a form that doesn't grow with the age of the overlay.
//!
//! A clock has a track for each run of each daemon, which is 10 kB after a year of two daily starts. The old tracks
//! are nearly always equal at both ends. So for each machine, [`Needs`] lists the tracks from some generation on, and
//! one digest stands for all earlier ones. Those are *folded*.
//!
//! For example, ada has written in the generations 1 to 700, and bob has all but the end of the last one. Her parcel
//! lists track 700, and folds the others. bob must cover the listed track, and have exactly that digest. If he has
//! received a late write of generation 3 from cleo meanwhile, the digest differs. His next note shows that, and ada
//! posts the writes again with less folded.

use chinwag_base::{Digest, Generation, NodeId, ReplicaId};
use chinwag_crdt::Clock;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Needs {
    pub listed: Clock,
    /// For each machine with folded tracks, the generation before which they end.
    pub folded: BTreeMap<NodeId, Generation>,
    /// The sum of their [terms](Clock::term).
    pub digest: Digest,
}

impl Needs {
    /// Folds the tracks of `needs` that the recipient has exactly, whichever parcels it applies. It has had `row`,
    /// and can get no more than `most` from this sender. A machine's last track may still grow, so it is listed.
    pub(super) fn new(needs: &Clock, row: &Clock, most: &Clock) -> Self {
        let mut ends = BTreeMap::from_iter(needs.replicas().map(|writer| (writer.node, writer.generation)));
        for (writer, _) in needs.minus(row).chain(most.minus(needs)).chain(most.minus(row)) {
            ends.entry(writer.node).and_modify(|end| *end = writer.generation.min(*end));
        }

        let is_folded = |writer: &ReplicaId| writer.generation < ends[&writer.node];
        let folded = needs.replicas().filter(is_folded).map(|writer| (writer.node, ends[&writer.node]));
        let listed = needs.only(needs.replicas().filter(|writer| !is_folded(writer)));
        let mut result = Needs { listed, folded: folded.collect(), digest: Digest::EMPTY };
        result.digest = result.digest_in(needs);
        result
    }

    pub(super) fn are_met_by(&self, clock: &Clock) -> bool {
        clock.contains_all(&self.listed) && self.digest_in(clock) == self.digest
    }

    fn digest_in(&self, clock: &Clock) -> Digest {
        let is_folded =
            |writer: &ReplicaId| self.folded.get(&writer.node).is_some_and(|end| writer.generation < *end);
        clock.replicas().filter(is_folded).fold(Digest::EMPTY, |sum, writer| sum + clock.term(writer))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_base::codec;
    use proptest::prelude::*;

    /// A clock with the writes 1 to `last` of each (node, generation, last).
    fn clock(tracks: impl IntoIterator<Item = (u8, u64, u64)>) -> Clock {
        let mut clock = Clock::new();
        for (node, generation, last) in tracks {
            let writer =
                ReplicaId { node: NodeId::from_bytes([node; 32]), generation: Generation::new(generation) };
            clock.insert_run(writer, 1, last);
        }
        clock
    }

    fn union(clocks: &[&Clock]) -> Clock {
        let mut union = Clock::new();
        clocks.iter().for_each(|clock| union.merge(clock));
        union
    }

    #[test]
    fn a_year_of_starts_on_two_machines_takes_under_200_bytes() {
        let row = clock((1..=730).flat_map(|generation| [(1, generation, 5), (2, generation, 5)]));
        let most = union(&[&row, &clock([(1, 730, 9)])]);
        let needs = Needs::new(&row, &row, &most);
        assert!(codec::encode(&needs).len() < 200);
        assert!(needs.are_met_by(&row) && needs.are_met_by(&most));
        assert!(needs.are_met_by(&union(&[&row, &clock([(2, 730, 6), (2, 731, 1), (3, 1, 1)])])));
        assert!(!needs.are_met_by(&row.without(&clock([(2, 3, 5)]))));
    }

    fn any_clock() -> impl Strategy<Value = Clock> {
        prop::collection::vec((0..2_u8, 0..4_u64, 1..3_u64), 0..10).prop_map(clock)
    }

    proptest! {
        #[test]
        fn met_needs_are_covered_and_each_clock_on_the_recipients_way_meets_them(
            [needs, row, further, other] in [any_clock(), any_clock(), any_clock(), any_clock()],
        ) {
            let most = union(&[&needs, &row, &further]);
            let folded = Needs::new(&needs, &row, &most);
            for candidate in [&other, &row, &union(&[&other, &row])] {
                prop_assert!(!folded.are_met_by(candidate) || candidate.contains_all(&needs));
            }
            prop_assert!(folded.are_met_by(&union(&[&needs, &row, &other.intersection(&most)])));
        }
    }
}
