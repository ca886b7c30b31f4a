//! The observer graph, which assigns each member its observers: K hash rings.
//!
//! On each ring, the online members are ordered by another hash of their ids, and each member pings its
//! successor. For example, if one ring reads ada, cleo, bob, then ada pings cleo, cleo pings bob, and bob
//! pings ada. ada is an *observer* of cleo, and cleo is a *subject* of ada. If cleo follows ada on the next
//! ring too, ada takes the member after her there.
//!
//! Each member therefore has about K observers and K subjects regardless of churn, and pairs last long enough
//! to measure their path. While member lists differ, a few probes are missing or redundant. (Rapid, Suresh
//! and others 2018, section 4.1, uses such rings for the same purpose.)

use chinwag_base::NodeId;
use chinwag_base::rings::positions;
use std::collections::BTreeSet;

/// K, the number of rings. In an overlay of up to K + 1 members, all members observe each other.
pub(crate) const RINGS: usize = chinwag_base::rings::RINGS;

/// Successors kept per ring: enough that most of them may leave before a full scan is needed.
const SUCCESSORS_MAX: usize = 16;

/// The successors of one member on each ring. Storing eight complete rings of a thousand members, to choose
/// eight subjects, would take more memory than the rest of the view.
#[derive(Debug)]
pub(crate) struct Rings {
    me: NodeId,
    positions: [u64; RINGS],
    members: usize,
    rings: [Successors; RINGS],
}

/// The next successors on one ring.
#[derive(Debug)]
struct Successors {
    /// The distance and id of the nearest successors, in ring order and without gaps.
    next: Vec<(u64, NodeId)>,
    /// Whether the list covers the whole ring.
    is_complete: bool,
}

impl Successors {
    const NONE: Successors = Successors { next: Vec::new(), is_complete: true };

    fn insert(&mut self, successor: (u64, NodeId)) {
        let at = self.next.partition_point(|other| *other < successor);
        let is_known = self.next.get(at) == Some(&successor);
        // Beyond the end of an incomplete list, members that were dropped from it may come first.
        let may_leave_gap = at == self.next.len() && !self.is_complete;
        if is_known || may_leave_gap {
            return;
        }
        self.next.insert(at, successor);
        if self.next.len() > SUCCESSORS_MAX {
            self.next.pop();
            self.is_complete = false;
        }
    }

    fn remove(&mut self, successor: &(u64, NodeId)) {
        if let Ok(at) = self.next.binary_search(successor) {
            self.next.remove(at);
        }
    }
}

/// The direct predecessor of `subject` on each ring: most of its observers.
pub(crate) fn predecessors(subject: &NodeId, members: impl Iterator<Item = NodeId>) -> BTreeSet<NodeId> {
    let own = positions(subject);
    let mut nearest = [None; RINGS];
    for id in members.filter(|id| id != subject) {
        for (ring, position) in positions(&id).into_iter().enumerate() {
            let distance = own[ring].wrapping_sub(position);
            if nearest[ring].is_none_or(|other| (distance, id) < other) {
                nearest[ring] = Some((distance, id));
            }
        }
    }
    nearest.into_iter().flatten().map(|(_, id)| id).collect()
}

impl Rings {
    /// Empty rings, as seen from `me`.
    pub(crate) fn new(me: NodeId) -> Self {
        Rings { me, positions: positions(&me), members: 0, rings: [Successors::NONE; RINGS] }
    }

    pub(crate) fn insert(&mut self, id: NodeId) {
        self.members += 1;
        self.add_successor(id);
    }

    /// Removes a member. Returns whether so few successors are left that [`Rings::refill`] must be called.
    pub(crate) fn remove(&mut self, id: &NodeId) -> bool {
        self.members -= 1;
        let mut is_short = false;
        let distances = self.distances(id);
        for (ring, distance) in self.rings.iter_mut().zip(distances) {
            ring.remove(&(distance, *id));
            if !ring.is_complete && ring.next.len() < RINGS {
                is_short = true;
            }
        }
        is_short
    }

    /// Rebuilds the successor lists from all members.
    pub(crate) fn refill(&mut self, members: impl Iterator<Item = NodeId>) {
        self.rings = [Successors::NONE; RINGS];
        for id in members {
            self.add_successor(id);
        }
    }

    fn add_successor(&mut self, id: NodeId) {
        if id != self.me {
            let distances = self.distances(&id);
            for (ring, distance) in self.rings.iter_mut().zip(distances) {
                ring.insert((distance, id));
            }
        }
    }

    /// The distance from us to a member on each ring, in ring direction.
    fn distances(&self, id: &NodeId) -> [u64; RINGS] {
        let mut distances = positions(id);
        for (distance, own) in distances.iter_mut().zip(self.positions) {
            *distance = distance.wrapping_sub(own);
        }
        distances
    }

    /// Number of members on the rings.
    pub(crate) fn len(&self) -> usize {
        self.members
    }

    /// The members that this node pings, one on each of the first `count` rings.
    /// Each ring skips at most seven members, so eight successors are enough.
    pub(crate) fn subjects(&self, count: usize) -> BTreeSet<NodeId> {
        self.nearest_successors(count, &BTreeSet::new())
    }

    /// One member from each of the first `count` rings: the nearest successor that is neither `excluded` nor
    /// chosen on an earlier ring.
    pub(crate) fn nearest_successors(&self, count: usize, excluded: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        let mut chosen = BTreeSet::new();
        for ring in self.rings.iter().take(count) {
            let nearest = ring.next.iter().find(|(_, id)| !excluded.contains(id) && !chosen.contains(id));
            if let Some((_, id)) = nearest {
                chosen.insert(*id);
            }
        }
        chosen
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::{RngExt, SeedableRng};

    /// The reference implementation: complete rings.
    #[derive(Default)]
    struct FullRings([BTreeSet<(u64, NodeId)>; RINGS]);

    impl FullRings {
        fn insert(&mut self, id: NodeId) {
            for (ring, position) in self.0.iter_mut().zip(positions(&id)) {
                ring.insert((position, id));
            }
        }

        fn remove(&mut self, id: &NodeId) {
            for (ring, position) in self.0.iter_mut().zip(positions(id)) {
                ring.remove(&(position, *id));
            }
        }

        fn subjects(&self, me: NodeId) -> BTreeSet<NodeId> {
            let mut subjects = BTreeSet::new();
            for (ring, position) in self.0.iter().zip(positions(&me)) {
                let from = (position, me);
                let next = ring
                    .range(from..)
                    .chain(ring.range(..from))
                    .map(|&(_, id)| id)
                    .find(|id| *id != me && !subjects.contains(id));
                subjects.extend(next);
            }
            subjects
        }
    }

    fn rings(count: u8) -> (FullRings, Vec<NodeId>) {
        let ids: Vec<_> = (0..count).map(|n| NodeId::from_bytes([n; 32])).collect();
        let mut rings = FullRings::default();
        ids.iter().for_each(|id| rings.insert(*id));
        (rings, ids)
    }

    #[test]
    fn up_to_nine_members_all_observe_each_other() {
        let (rings, ids) = rings(9);
        assert!(ids.iter().all(|id| rings.subjects(*id).len() == 8));
    }

    #[test]
    fn most_observers_are_ring_predecessors_of_their_subject() {
        let (rings, ids) = rings(200);
        let mut result = 0;
        let mut all = 0;
        for subject in &ids {
            let before = predecessors(subject, ids.iter().copied());
            let observers = ids.iter().filter(|id| rings.subjects(**id).contains(subject));
            all += observers.clone().count();
            result += observers.filter(|id| before.contains(id)).count();
            assert!(before.len() <= RINGS && before.iter().all(|id| rings.subjects(*id).contains(subject)));
        }
        assert!(result * 100 > all * 95, "{result} of {all}");
    }

    #[test]
    fn in_a_large_overlay_each_member_has_about_k_observers() {
        let (mut rings, ids) = rings(200);
        let observers = |rings: &FullRings, subject| {
            ids.iter().filter(|id| rings.subjects(**id).contains(&subject)).count()
        };
        for id in &ids {
            assert_eq!(rings.subjects(*id).len(), RINGS);
            assert!((4..=16).contains(&observers(&rings, *id)));
        }
        rings.remove(&ids[7]);
        assert_eq!(observers(&rings, ids[7]), 0);
        assert_eq!(rings.0[0].len(), 199);
    }

    /// Members join and leave; at first mostly joins, then mostly leaves.
    #[test]
    fn successor_lists_give_the_same_subjects_as_full_rings() {
        let mut rng = rand_chacha::ChaCha8Rng::seed_from_u64(1);
        let me = NodeId::from_bytes([77; 32]);
        let mut whole = FullRings::default();
        let mut rings = Rings::new(me);
        let mut members = BTreeSet::new();
        let mut refills = 0;

        for step in 0..6_000 {
            let mut bytes = [0; 32];
            bytes[0] = rng.random_range(0..200);
            let id = if step == 40 { me } else { NodeId::from_bytes(bytes) };
            let joins = rng.random_bool(if step / 500 % 2 == 0 { 0.7 } else { 0.3 });
            if joins && members.insert(id) {
                whole.insert(id);
                rings.insert(id);
            } else if !joins && members.remove(&id) {
                whole.remove(&id);
                if rings.remove(&id) {
                    rings.refill(members.iter().copied());
                    refills += 1;
                }
            }

            assert_eq!(rings.subjects(RINGS), whole.subjects(me));
            assert_eq!(rings.len(), members.len());
        }

        assert!((1..200).contains(&refills), "{refills}");
    }

    #[test]
    fn positions_are_those_of_the_first_release() {
        let positions = chinwag_base::codec::encode(&positions(&NodeId::from_bytes([1; 32])));
        assert_eq!(
            chinwag_base::Digest::of("test", &positions).to_string(),
            "7e1882070a50637f3730ee56d9abe639"
        );
    }
}
