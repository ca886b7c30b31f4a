//! Clocks behave as sets of dots, independent of storage and encoding.

use super::*;
use crate::tests::world::replica_id;
use proptest::collection::{btree_set, vec};
use proptest::prelude::*;
use std::collections::BTreeSet;

const CONFIG: bincode::config::Configuration = bincode::config::standard();

fn encode(value: impl Serialize) -> Vec<u8> {
    bincode::serde::encode_to_vec(value, CONFIG).unwrap()
}

fn decode(bytes: &[u8]) -> Option<Clock> {
    bincode::serde::decode_from_slice(bytes, CONFIG).ok().map(|(clock, _)| clock)
}

#[derive(Serialize, Deserialize)]
struct Compact(#[serde(with = "super::compact")] Clock);

fn decode_compact(bytes: &[u8]) -> Option<Clock> {
    bincode::serde::decode_from_slice::<Compact, _>(bytes, CONFIG).ok().map(|(Compact(clock), _)| clock)
}

/// Counters near the start, where ranges are adjacent, and at the very end, where arithmetic could wrap.
fn counters() -> impl Strategy<Value = Vec<(u8, u64)>> {
    let counter = prop_oneof![9 => 1_u64..24, 1 => u64::MAX - 3..=u64::MAX];
    vec((1_u8..4, counter), 0..40)
}

fn clock_of(dots: &[(u8, u64)]) -> Clock {
    let mut clock = Clock::new();
    dots.iter().for_each(|&(r, c)| {
        clock.insert(Dot::new(replica_id(r), c));
    });
    clock
}

fn all(clock: &Clock) -> BTreeSet<(ReplicaId, u64)> {
    let none = Clock::new();
    let mut last = None;
    let mut all = BTreeSet::new();
    for (replica, range) in clock.minus(&none) {
        assert!(last < Some((replica, *range.start())) && !range.is_empty(), "ascending");
        last = Some((replica, *range.end()));
        all.extend(range.map(|counter| (replica, counter)));
    }
    all
}

#[test]
fn a_clock_tracks_gaps_until_the_missing_dots_arrive() {
    let me = replica_id(1);
    let mut clock = Clock::new();
    for counter in [1, 2, 5, 7] {
        assert!(clock.insert(Dot::new(me, counter)));
    }
    assert_eq!((clock.base(me), clock.last(me), clock.gaps()), (2, 7, 2));
    assert!(
        !clock.covers(Dot::new(me, 3)) && !clock.covers(Dot::new(me, 6)) && clock.covers(Dot::new(me, 5))
    );
    assert!(!clock.insert(Dot::new(me, 5)), "it is covered already");
    clock.insert(Dot::new(me, 6));
    assert_eq!((clock.base(me), clock.gaps()), (2, 1));
    clock.insert(Dot::new(me, 4));
    clock.insert(Dot::new(me, 3));
    assert_eq!((clock.base(me), clock.last(me), clock.gaps()), (7, 7, 0));
    assert_eq!(clock.base(replica_id(2)), 0);
}

#[test]
fn finished_generations_take_few_bytes_in_a_clock() {
    assert_eq!(size_of::<(Generation, Track)>(), 24);
    let mut clock = Clock::new();
    let of =
        |n: u64| ReplicaId { node: replica_id(1).node, generation: Generation::new((1 << 60) + (n << 42)) };
    (0..CLOCK_REPLICAS_MAX as u64).for_each(|n| _ = clock.insert(Dot::new(of(n), 1)));
    let bytes = encode(Compact(clock.clone())).len();
    assert!((bytes as f64) < 13.0 * CLOCK_REPLICAS_MAX as f64, "{bytes} bytes");
    assert!(
        clock.encodes_exactly() && decode_compact(&encode(Compact(clock.clone()))).as_ref() == Some(&clock)
    );
    clock.insert(Dot::new(of(1 << 17), 1));
    assert!(
        !clock.encodes_exactly()
            && decode_compact(&encode(Compact(clock.clone()))).unwrap().len() == CLOCK_REPLICAS_MAX
    );
}

#[test]
fn inserting_a_dot_into_a_shared_clock_copies_only_its_nodes_generations() {
    let mut clock = clock_of(&[(1, 1), (2, 1), (3, 1)]);
    let peer = clock.clone();
    clock.insert(Dot::new(replica_id(2), 2));
    let is_shared = |n: usize| Arc::ptr_eq(&clock.nodes[n].1, &peer.nodes[n].1);
    assert_eq!([0, 1, 2].map(is_shared), [true, false, true]);
}

#[test]
fn a_clock_never_covers_a_dot_with_counter_zero() {
    let mut clock = Clock::new();
    assert!(!clock.insert(Dot::new(replica_id(1), 0)) && clock.is_empty());
    clock.insert(Dot::new(replica_id(1), 1));
    assert!(!clock.covers(Dot::new(replica_id(1), 0)));
}

#[test]
fn minus_returns_the_missing_dots_as_ranges() {
    let ours = clock_of(&[(1, 1), (1, 2), (1, 3), (1, 4), (1, 8), (1, 9), (2, 3)]);
    let theirs = clock_of(&[(1, 2), (1, 9), (1, 10), (3, 1)]);
    let lacking: Vec<_> = ours.minus(&theirs).collect();
    let one = replica_id(1);
    let two = replica_id(2);
    assert_eq!(lacking, [(one, 1..=1), (one, 3..=4), (one, 8..=8), (two, 3..=3)]);
    assert_eq!(ours.count_minus(&theirs), 5);
    assert_eq!(ours.without(&theirs), clock_of(&[(1, 1), (1, 3), (1, 4), (1, 8), (2, 3)]));
    assert_eq!(ours.without(&ours), Clock::new());
    assert_eq!(ours.only([two, replica_id(9)]), clock_of(&[(2, 3)]));
    let whole = decode(&encode(vec![(one, u64::MAX, Vec::<(u64, u64)>::new())])).unwrap();
    assert_eq!(whole.count_minus(&Clock::new()), u64::MAX);
    assert_eq!(whole.count_minus(&ours), u64::MAX - 6);
}

#[test]
fn decoding_normalises_and_bounds_a_clock() {
    let id = replica_id(1);
    let unsorted =
        vec![(replica_id(2), 1_u64, vec![]), (id, 2, vec![(0_u64, 1_u64), (1, 1)]), (id, 0, vec![(0, 5)])];
    let clock = decode(&encode(unsorted)).unwrap();
    assert_eq!(clock, clock_of(&[(2, 1), (1, 1), (1, 2), (1, 3), (1, 4), (1, 5)]));
    assert_eq!(decode(&encode(vec![(id, 0_u64, Vec::<(u64, u64)>::new())])), Some(Clock::new()));
    for (base, island) in [(1, (1, 0)), (u64::MAX, (0, 1)), (1, (u64::MAX, 1)), (1, (1, u64::MAX))] {
        assert_eq!(decode(&encode(vec![(id, base, vec![island])])), None, "{base} {island:?}");
    }
    // With too many gaps, both encoder and decoder omit dots; they never add any.
    let mut ragged = Clock::new();
    (1..=CLOCK_GAPS_MAX as u64 + 9).for_each(|i| {
        ragged.insert(Dot::new(id, 2 * i));
    });
    let rounded = decode(&encode(&ragged)).unwrap();
    assert_eq!(rounded.gaps(), CLOCK_GAPS_MAX);
    assert!(ragged.contains_all(&rounded) && ragged.count_minus(&rounded) == 9);
    let hostile = vec![(id, 1_u64, vec![(1_u64, 1_u64); CLOCK_GAPS_MAX + 9])];
    assert_eq!(decode(&encode(hostile)).unwrap().gaps(), CLOCK_GAPS_MAX);
}

proptest! {
    #[test]
    fn a_clock_is_a_set_of_dots(dots in counters(), others in counters()) {
        let clock = clock_of(&dots);
        let other = clock_of(&others);
        let here = all(&clock);
        let there = all(&other);
        let named = |dots: &[(u8, u64)]| dots.iter().map(|&(r, c)| (replica_id(r), c)).collect::<BTreeSet<_>>();
        prop_assert_eq!(&here, &named(&dots));

        let lacking: BTreeSet<_> = clock.minus(&other).flat_map(|(r, range)| range.map(move |c| (r, c))).collect();
        prop_assert_eq!(&lacking, &here.difference(&there).copied().collect());
        prop_assert_eq!(clock.count_minus(&other), lacking.len() as u64);
        prop_assert_eq!(clock.contains_all(&other), there.is_subset(&here));
        prop_assert_eq!(clock == other, here == there);
        prop_assert_eq!(clock.digest() == other.digest(), here == there);

        let mut ours = clock.clone();
        let mut theirs = other.clone();
        ours.merge(&other);
        theirs.merge(&clock);
        prop_assert_eq!(all(&ours), here.union(&there).copied().collect::<BTreeSet<_>>());
        prop_assert_eq!(ours.digest(), theirs.digest());
        prop_assert_eq!(&ours, &theirs);
        ours.merge(&other);
        prop_assert_eq!(&ours, &theirs);

        for replica in clock.replicas() {
            let base = (1..).take_while(|&c| here.contains(&(replica, c))).count() as u64;
            let last = here.iter().filter(|(r, _)| *r == replica).map(|&(_, c)| c).max();
            prop_assert_eq!((clock.base(replica), Some(clock.last(replica))), (base, last));
        }

        prop_assert_eq!(decode_compact(&encode(Compact(clock.clone()))), Some(clock.clone()));
        prop_assert_eq!(clock.len(), clock.replicas().count());
        prop_assert_eq!(decode(&encode(&clock)), Some(clock));
    }

    #[test]
    fn a_clock_is_independent_of_the_order_of_insertion(dots in btree_set(1_u64..40, 0..30), at in any::<prop::sample::Index>()) {
        let ascending: Vec<_> = dots.iter().map(|&c| (1, c)).collect();
        let mut turned = ascending.clone();
        if !turned.is_empty() {
            turned.rotate_left(at.index(ascending.len()));
        }
        turned.reverse();
        prop_assert_eq!(clock_of(&ascending), clock_of(&turned));
        prop_assert_eq!(clock_of(&ascending).digest(), clock_of(&turned).digest());
    }

    #[test]
    fn decoding_a_clock_from_arbitrary_bytes_never_panics(bytes in vec(any::<u8>(), 0..200)) {
        if let Some(clock) = decode(&bytes) {
            prop_assert_eq!(decode(&encode(&clock)), Some(clock));
        }
        if let Some(clock) = decode_compact(&bytes) {
            prop_assert_eq!(decode_compact(&encode(Compact(clock.clone()))), Some(clock));
        }
    }
}

/// Twelve replicas: three nodes with four generations each, one of them with the highest possible generation.
fn nth_replica(n: u8) -> ReplicaId {
    let generations = [1, 2, 1 << 40, u64::MAX];
    let node = NodeId::from_bytes([n / 4 + 1; 32]);
    ReplicaId { node, generation: Generation::new(generations[usize::from(n % 4)]) }
}

fn clock_of_generations(dots: &[(u8, u64)]) -> Clock {
    let mut clock = Clock::new();
    dots.iter().for_each(|&(r, c)| _ = clock.insert(Dot::new(nth_replica(r), c)));
    clock
}

/// Whether the clock is in canonical form: nodes and generations ascending, and none of them empty.
fn is_canonical(clock: &Clock) -> bool {
    let is_track = |track: &Track| {
        track.last() > 0
            && Track::from_encoded_islands(track.base(), track.encoded_islands(usize::MAX)).as_ref()
                == Some(track)
    };
    clock.nodes.is_sorted_by(|(one, _), (next, _)| one < next)
        && clock.nodes.iter().all(|(_, generations)| {
            !generations.is_empty()
                && generations.is_sorted_by(|(one, _), (next, _)| one < next)
                && generations.iter().all(|(_, track)| is_track(track))
        })
}

proptest! {
    #[test]
    fn a_clock_of_many_generations_is_a_canonical_set_of_dots(
        dots in vec((0_u8..12, 1_u64..12), 0..60),
        others in vec((0_u8..12, 1_u64..12), 0..60),
        picks in btree_set(0_u8..12, 0..12),
        gaps_max in 0_usize..4,
    ) {
        let clock = clock_of_generations(&dots);
        let other = clock_of_generations(&others);
        let here = all(&clock);
        let there = all(&other);
        prop_assert!(is_canonical(&clock));

        let mut merged = clock.clone();
        merged.merge(&other);
        prop_assert!(is_canonical(&merged));
        prop_assert_eq!(all(&merged), here.union(&there).copied().collect::<BTreeSet<_>>());
        let lacking: BTreeSet<_> = clock.minus(&other).flat_map(|(r, range)| range.map(move |c| (r, c))).collect();
        prop_assert_eq!(lacking, here.difference(&there).copied().collect());

        let picked: BTreeSet<ReplicaId> = picks.iter().map(|&pick| nth_replica(pick)).collect();
        let others = clock.replicas().filter(|replica| !picked.contains(replica));
        let only = clock.only(picked.iter().copied());
        let rest = clock.only(others);
        prop_assert!(is_canonical(&only) && is_canonical(&rest));
        let (in_only, in_rest): (BTreeSet<_>, BTreeSet<_>) = here.iter().partition(|(r, _)| picked.contains(r));
        prop_assert_eq!((all(&only), all(&rest)), (in_only, in_rest));
        prop_assert_eq!(only.digest() + rest.digest(), clock.digest());

        // Merging replicas after one `reserve` gives the same clock as merging them one by one.
        let mut expected = clock.clone();
        let mut one_by_one = clock;
        let mut is_complete = true;
        expected.reserve(&picked.iter().copied().collect::<Vec<_>>());
        for replica in &picked {
            is_complete &= expected.merge_replica(&other, *replica, gaps_max);
            one_by_one.merge_replica(&other, *replica, gaps_max);
        }
        expected.drop_empty();
        one_by_one.drop_empty();

        prop_assert!(is_canonical(&expected) && expected == one_by_one && expected.digest() == one_by_one.digest());
        let may_be: BTreeSet<_> = here.into_iter().chain(there.into_iter().filter(|(r, _)| picked.contains(r))).collect();
        prop_assert!(all(&expected).is_subset(&may_be) && (!is_complete || all(&expected) == may_be));
        prop_assert!(picked.iter().all(|r| expected.gaps_of(*r) <= gaps_max || other.last(*r) == 0));
        prop_assert_eq!(decode_compact(&encode(Compact(expected.clone()))), Some(expected.clone()));
        prop_assert_eq!(decode(&encode(&expected)), Some(expected));
    }
}
