//! Placement: the owners of a record are its k nearest members (Kademlia, section 2.3),
//! found without a lookup.
//!
//! For example, the members 001, 100 and 110 have the distances 6, 3 and 1 from the target 111. The two that
//! share its first bit are nearer than the third, and of those, 110 also shares the second bit.
//!
//! The sorted ids form a binary tree: ids that share their first bits with a target are consecutive. Members
//! in order of XOR distance result from descending first into the half with the target's next bit, then into
//! the other one. This finds the k nearest of n members in O(k + log n) steps on average; sorting by distance
//! would hash and compare all n for each key.

use crate::distance::{ID_BITS, Id};
use chinwag_base::NodeId;
use chinwag_base::limits::{MEMBERS_MAX, OWNERS_MAX};

/// Default number of owners per record. A majority survives the loss of two of five.
pub const OWNERS_DEFAULT: usize = 5;

/// A member with its position in Kademlia's id space.
/// Sorted by position; the node id only resolves a collision.
type PlacedMember = (Id, NodeId);

/// The positions of all members in Kademlia's id space. Each node id is hashed once, when it is added.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Placement {
    /// Sorted, without duplicates.
    members: Vec<PlacedMember>,
}

impl Placement {
    /// Adds a member. Returns whether it was new; ignored above [`MEMBERS_MAX`].
    pub(crate) fn insert(&mut self, node: NodeId) -> bool {
        let entry = (Id::of_node(&node), node);
        match self.members.binary_search(&entry) {
            Err(at) if self.members.len() < MEMBERS_MAX => {
                self.members.insert(at, entry);
                true
            }
            _ => false,
        }
    }

    /// Removes a member. Returns whether it was present.
    pub(crate) fn remove(&mut self, node: &NodeId) -> bool {
        match self.members.binary_search(&(Id::of_node(node), *node)) {
            Ok(at) => {
                self.members.remove(at);
                true
            }
            Err(_) => false,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.members.len()
    }

    #[cfg(test)]
    pub(crate) fn nearest(&self, target: &Id, k: usize) -> Vec<NodeId> {
        self.nearest_where(target, k, &|_| true)
    }

    /// The `k` members nearest to `target` (at most [`OWNERS_MAX`]) for which `is_eligible` holds,
    /// nearest first.
    pub(crate) fn nearest_where(
        &self,
        target: &Id,
        k: usize,
        is_eligible: &dyn Fn(&NodeId) -> bool,
    ) -> Vec<NodeId> {
        let k = k.min(OWNERS_MAX);
        let mut found = Vec::with_capacity(k.min(self.members.len()));
        collect_nearest(&self.members, 0, target, k, is_eligible, &mut found);
        found
    }

    /// Number of members nearer to `target` than `node`; `None` if it isn't a member. Rank 0 is the nearest.
    pub(crate) fn rank(&self, target: &Id, node: &NodeId) -> Option<usize> {
        let mut run = &self.members[..];
        let own = Id::of_node(node);
        run.binary_search(&(own, *node)).ok()?;
        let mut nearer = 0;
        let mut depth = 0;
        while run.len() > 1 && depth < ID_BITS {
            let (near, far) = split(run, depth, target);
            if own.bit(depth) == target.bit(depth) {
                run = near;
            } else {
                nearer += near.len();
                run = far;
            }
            depth += 1;
        }
        Some(nearer)
    }
}

impl FromIterator<NodeId> for Placement {
    /// Builds the placement of these members, ignoring duplicates and all but the first [`MEMBERS_MAX`].
    fn from_iter<I: IntoIterator<Item = NodeId>>(nodes: I) -> Self {
        let mut members: Vec<_> =
            nodes.into_iter().take(MEMBERS_MAX).map(|node| (Id::of_node(&node), node)).collect();
        members.sort_unstable();
        members.dedup();
        Placement { members }
    }
}

/// Splits members that share `depth` bits by their next bit: those with the target's bit first.
fn split<'a>(run: &'a [PlacedMember], depth: u32, target: &Id) -> (&'a [PlacedMember], &'a [PlacedMember]) {
    let (zeros, ones) = run.split_at(run.partition_point(|(id, _)| !id.bit(depth)));
    if target.bit(depth) { (ones, zeros) } else { (zeros, ones) }
}

/// Appends the members of `run`, which share `depth` bits, in order of distance, until there are `k`.
/// Two members that share all bits would be a collision of SHA-256; `depth` ends the descent in any case.
fn collect_nearest(
    run: &[PlacedMember],
    depth: u32,
    target: &Id,
    k: usize,
    is_eligible: &dyn Fn(&NodeId) -> bool,
    found: &mut Vec<NodeId>,
) {
    if found.len() >= k || run.is_empty() {
        return;
    }
    if run.len() == 1 || depth == ID_BITS {
        found.extend(run.iter().map(|(_, node)| *node).filter(is_eligible).take(k - found.len()));
        return;
    }
    let (near, far) = split(run, depth, target);
    collect_nearest(near, depth + 1, target, k, is_eligible, found);
    collect_nearest(far, depth + 1, target, k, is_eligible, found);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::RecordKey;
    use proptest::collection::btree_set;
    use proptest::prelude::*;

    fn node() -> impl Strategy<Value = NodeId> {
        any::<[u8; 32]>().prop_map(NodeId::from_bytes)
    }

    fn key(text: &str) -> RecordKey {
        RecordKey::Cell(text.parse().unwrap())
    }

    /// The reference implementation: sorts all members by their XOR distance to `key`.
    fn sorted_by_distance(key: &RecordKey, mut members: Vec<NodeId>) -> Vec<NodeId> {
        let key = key.id();
        members.sort_by_key(|node| {
            let node = Id::of_node(node);
            std::array::from_fn::<u8, 32, _>(|n| key.as_bytes()[n] ^ node.as_bytes()[n])
        });
        members
    }

    proptest! {
        #[test]
        fn nearest_and_rank_match_a_sort_by_distance(
            members in btree_set(node(), 0..60),
            name in "[a-z]{1,8}",
            k in 0..30_usize,
        ) {
            let key = key(&name);
            let expected = sorted_by_distance(&key, members.iter().copied().collect());
            let placement: Placement = members.into_iter().collect();
            let found = placement.nearest(&key.id(), k);
            prop_assert_eq!(&found[..], &expected[..k.min(OWNERS_MAX).min(expected.len())]);
            for (rank, member) in expected.iter().enumerate() {
                prop_assert_eq!(placement.rank(&key.id(), member), Some(rank));
            }
        }

        #[test]
        fn removing_an_owner_promotes_only_the_next_member(members in btree_set(node(), 7..40), lost in 0..5_usize) {
            let key = key("app/config");
            let ranked = sorted_by_distance(&key, members.iter().copied().collect());
            let mut placement: Placement = members.iter().copied().collect();
            prop_assert!(placement.remove(&ranked[lost]));
            let mut expected = ranked[..6].to_vec();
            expected.remove(lost);
            prop_assert_eq!(placement.nearest(&key.id(), 5), expected);
        }

        #[test]
        fn inserting_members_one_by_one_equals_collecting_them(members in proptest::collection::vec(node(), 0..40)) {
            let mut placement = Placement::default();
            for member in &members {
                placement.insert(*member);
            }
            prop_assert_eq!(placement, members.into_iter().collect::<Placement>());
        }
    }

    #[test]
    fn duplicates_count_once_and_unknown_members_have_no_rank() {
        let ada = NodeId::from_bytes([1; 32]);
        let bob = NodeId::from_bytes([2; 32]);
        let mut placement: Placement = [ada, bob, ada].into_iter().collect();
        assert_eq!(placement.len(), 2);
        assert!(!placement.insert(ada));
        let key = key("k");
        assert_eq!(placement.nearest(&key.id(), 5).len(), 2);
        assert!(placement.remove(&bob));
        assert!(!placement.remove(&bob));
        assert_eq!(placement.rank(&key.id(), &bob), None);
        assert_eq!(placement.rank(&key.id(), &ada), Some(0));
    }

    #[test]
    fn keys_are_spread_evenly_over_members() {
        // 64 members, 20,000 keys, k = 5: 1,562 keys per member on average.
        // Kademlia ids are random, so shares differ, but no member has more than a few times the mean.
        let members: Vec<_> = (0..64).map(|n| NodeId::from_bytes([n; 32])).collect();
        let placement: Placement = members.iter().copied().collect();
        let mut load = std::collections::BTreeMap::<NodeId, u32>::new();
        for n in 0..20_000 {
            for owner in placement.nearest(&key(&format!("key/{n}")).id(), OWNERS_DEFAULT) {
                *load.entry(owner).or_default() += 1;
            }
        }
        assert_eq!(load.len(), 64);
        assert!(load.values().all(|share| *share < 3 * 1_562), "{load:?}");
    }
}
