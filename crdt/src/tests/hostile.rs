//! Entries that no correct replica writes: refused, or applied independently of their order. Never a panic.

use super::world::*;
use crate::{
    Bundle, Clock, Dot, Dots, Effect, Entry, Extent, Hlc, IncrementRun, Lease, Part, Refusal, Replica, Slice,
    Staged, TransferContext,
};
use chinwag_base::limits::{
    CLOCK_GAPS_MAX, COUNTER_AHEAD_MAX, ELEMENT_BYTES_MAX, PENDING_REMOVALS_MAX, REMOVED_DOTS_MAX,
};
use chinwag_base::{Signature, Value};
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::sync::Arc;

fn entry(counter: u64, effect: Effect) -> Entry {
    let dot = Dot::new(replica_id(1), counter);
    Entry { dot, hlc: Hlc::ZERO, key: key("k"), effect, removed: Dots::new() }
}

/// Entries 1 to 3 of replica 1 in one bundle.
fn bundle(third: Entry) -> Bundle {
    let [first, second] = [1, 2].map(|counter| entry(counter, Effect::Enable));
    let entries = [first, second, Entry { dot: Dot::new(replica_id(1), 3), ..third }];
    Bundle::new(entries.map(Arc::new).to_vec(), Signature::from_bytes([7; 64])).unwrap()
}

#[test]
fn a_bundle_is_accepted_as_a_whole_or_not_at_all() {
    let mut replica = Replica::new(replica_id(2));
    // The third entry removes a write that the receiving replica never made.
    let removed = [Dot::new(replica_id(2), 9)].into_iter().collect();
    let bad = bundle(Entry { removed, ..entry(3, Effect::Delete) });
    let refused = replica.stage_remote(bad, NOON);
    assert_eq!(refused, Staged::Refused(Refusal::FromOurFuture { counter: 9 }));
    assert!(replica.staged().is_empty() && replica.commit().is_empty());

    // The replica already has one of the entries, and skips it. The bundle is logged whole, because peers
    // need it to check the signature.
    replica.stage_remote(entry(2, Effect::Enable), NOON);
    replica.commit();
    let good = Arc::new(bundle(entry(3, Effect::Delete)));
    assert_eq!(replica.stage_remote(good.clone(), NOON), Staged::New);
    assert_eq!(replica.commit().len(), 2);
    assert_eq!(replica.bundle(Dot::new(replica_id(1), 1)), Some(&good));
    assert_eq!(replica.stage_remote(good, NOON), Staged::Duplicate);
    assert_eq!(replica.audit().faults, []);
}

fn refusal(entry: Entry) -> Refusal {
    let mut replica = Replica::new(replica_id(2));
    replica.stage_local(&[set("mine", "x")], NOON).unwrap();
    replica.commit();
    let before = state(&replica);
    let Staged::Refused(why) = replica.stage_remote(entry.clone(), NOON) else {
        panic!("{entry:?} was taken")
    };
    assert_eq!(entry.check().is_ok(), replica.recover(entry.clone()), "recovery checks alike");
    if entry.check().is_err() {
        assert_eq!(state(&replica), before);
    }
    why
}

#[test]
fn malformed_entries_are_refused() {
    let text = Effect::Set { value: value("x") };
    assert_eq!(refusal(entry(0, text.clone())), Refusal::CounterZero);
    let removing = |dots: Vec<Dot>| Entry { removed: dots.into_iter().collect(), ..entry(5, text.clone()) };
    assert_eq!(refusal(removing(vec![Dot::new(replica_id(3), 0)])), Refusal::CounterZero);
    assert_eq!(refusal(removing(vec![Dot::new(replica_id(1), 5)])), Refusal::RemovesItself);
    let many = (10..=10 + REMOVED_DOTS_MAX as u64).map(|c| Dot::new(replica_id(3), c)).collect();
    assert_eq!(refusal(removing(many)), Refusal::RemovesTooMany { count: REMOVED_DOTS_MAX + 1 });
    let of_two = (0..REMOVED_DOTS_MAX as u64 * 2).map(|c| Dot::new(replica_id(3 + (c % 2) as u8), c / 2 + 1));
    assert!(matches!(refusal(removing(of_two.collect())), Refusal::TooLarge { .. }));

    for (start, last) in [(0, 5), (6, 5), (1, 4), (1, 6)] {
        let run = IncrementRun { start, last, plus: 1, minus: 0 };
        assert_eq!(refusal(entry(5, Effect::Count { run })), Refusal::RunImpossible { run });
    }
    let baseline = IncrementRun { start: 3, last: 2, plus: 0, minus: 0 };
    let baselines = BTreeMap::from([(replica_id(4), baseline)]);
    assert_eq!(refusal(entry(5, Effect::Reset { baselines })), Refusal::RunImpossible { run: baseline });
    let element = Value::new(vec![0; ELEMENT_BYTES_MAX + 1]).unwrap();
    assert!(matches!(refusal(entry(5, Effect::Add { element })), Refusal::ElementTooLong { .. }));
}

/// A replica that accepted this lease would list its dot as removed in the next write to the key, and peers
/// would refuse that entry.
#[test]
fn a_lease_with_counter_zero_is_refused() {
    let replica = Replica::new(replica_id(2));
    let lease =
        Part::Lease { dot: Dot::new(replica_id(1), 0), lease: Lease::Until { unix_ms: 0, ttl_ms: 0 } };
    let slice = Slice { extent: Extent::Keys, cells: vec![(key("k"), vec![lease])] };
    assert_eq!(replica.admit_slice(&slice), Err(Refusal::CounterZero));
}

#[test]
fn entries_that_use_or_remove_our_unused_dots_are_refused() {
    let ours = Entry { dot: Dot::new(replica_id(2), 9), ..entry(1, Effect::Delete) };
    assert_eq!(refusal(ours), Refusal::OwnReplicaId);
    let removed = Dots::from_iter([Dot::new(replica_id(2), 2)]);
    assert_eq!(refusal(Entry { removed, ..entry(1, Effect::Delete) }), Refusal::FromOurFuture { counter: 2 });
    let baseline = IncrementRun { start: 1, last: u64::MAX, plus: 0, minus: 0 };
    let baselines = BTreeMap::from([(replica_id(2), baseline)]);
    assert_eq!(refusal(entry(1, Effect::Reset { baselines })), Refusal::FromOurFuture { counter: u64::MAX });
}

/// A replica skips its own unused dots that a peer removed, and then accepts the removal. The distance is
/// limited, because the replica could otherwise run out of dots.
#[test]
fn a_replica_covers_its_skipped_dots_and_writes_after_them() {
    let mut replica = Replica::new(replica_id(2));
    let removes = |counter| {
        let removed = Dots::from_iter([Dot::new(replica_id(2), counter)]);
        Entry { removed, ..entry(1, Effect::Delete) }
    };

    for row in replica.skip_to(9) {
        assert!(replica.replay(replica.position() + 1, row));
    }
    assert_eq!(replica.stage_remote(removes(9), NOON), Staged::New);
    let (dots, _) = replica.stage_local(&[set("k", "v")], NOON).unwrap();
    assert_eq!(dots, [Dot::new(replica_id(2), 10)]);
    replica.commit();
    assert_eq!((replica.clock().base(replica_id(2)), replica.audit().is_clean()), (10, true));

    let mut other = Replica::new(replica_id(3));
    let far = COUNTER_AHEAD_MAX + 1;
    let refused = Staged::Refused(Refusal::TooFarAhead { counter: far });
    assert_eq!(other.stage_remote(removes(far), NOON), refused);
    assert_eq!(other.stage_remote(removes(far - 1), NOON), Staged::New);
    let context =
        TransferContext { clock: Clock::up_to(Dot::new(replica_id(2), far)), ..TransferContext::default() };
    assert_eq!(other.admit_context(&context, |_| true), Err(Refusal::TooFarAhead { counter: far }));
    assert_eq!(other.admit_context(&context, |_| false), Ok(()), "a former generation needs no more dots");
}

/// Offers entries to a replica, then commits. Returns the number accepted, and the last refusal.
fn stage_and_commit(
    replica: &mut Replica,
    entries: impl IntoIterator<Item = Entry>,
) -> (usize, Option<Refusal>) {
    let mut taken = 0;
    let mut why = None;
    for entry in entries {
        match replica.stage_remote(entry, NOON) {
            Staged::Refused(refusal) => why = Some(refusal),
            Staged::New => taken += 1,
            Staged::Duplicate | Staged::InTransfer => {}
        }
    }
    replica.commit();
    (taken, why)
}

#[test]
fn at_the_gap_limit_only_entries_adjacent_to_covered_dots_are_accepted() {
    let mut replica = Replica::new(replica_id(2));
    let half = CLOCK_GAPS_MAX as u64 / 2;
    let islands = |from: u64, to: u64| (from..to).map(|n| entry(2 * n, Effect::Delete));
    assert_eq!(stage_and_commit(&mut replica, islands(1, half)), (half as usize - 1, None));
    // Staged entries count towards the limit on gaps too.
    let more = stage_and_commit(&mut replica, islands(half, 3 * half));
    assert_eq!(more, (CLOCK_GAPS_MAX + 1 - half as usize, Some(Refusal::TooManyGaps)));
    assert_eq!(replica.clock().gaps(), CLOCK_GAPS_MAX);
    assert!(!replica.can_accept(Dot::new(replica_id(1), u64::MAX)));
    assert!(matches!(stage_and_commit(&mut replica, [entry(u64::MAX, Effect::Delete)]), (0, Some(_))));
    // Each of these entries closes a gap or is adjacent to a covered dot, which makes room for a new gap.
    assert_eq!(stage_and_commit(&mut replica, [1, 5, 3].map(|n| entry(n, Effect::Delete))), (3, None));
    assert_eq!(stage_and_commit(&mut replica, [entry(u64::MAX, Effect::Delete)]), (1, None));
    // Other writers aren't affected.
    let other = Entry { dot: Dot::new(replica_id(3), 9), ..entry(1, Effect::Delete) };
    assert_eq!(stage_and_commit(&mut replica, [other]), (1, None));
}

#[test]
fn pending_removals_are_bounded_and_further_entries_wait() {
    let dot = |counter| Dot::new(replica_id(3), counter);
    let delete = |n: u64| {
        let removed = (1..=1_000).map(|i| dot((n - 1) * 1_000 + i)).collect();
        Entry { removed, ..entry(n, Effect::Delete) }
    };
    let adds = || (1..=1_000).map(|n| Entry { dot: dot(n), ..entry(1, Effect::Set { value: value("x") }) });
    let fit = PENDING_REMOVALS_MAX as u64 / 1_000;

    let mut replica = Replica::new(replica_id(2));
    let why = Some(Refusal::TooManyPendingRemovals { count: 1_000 });
    assert_eq!(
        stage_and_commit(&mut replica, (1..fit + 3).map(delete)),
        (fit as usize, why.clone()),
        "staged ones count"
    );
    assert_eq!(stage_and_commit(&mut replica, [delete(fit + 1)]), (0, why), "and committed ones");

    // Removing these dots from another key needs additional pending removals.
    let elsewhere = Entry { key: key("elsewhere"), dot: Dot::new(replica_id(4), 1), ..delete(1) };
    assert!(matches!(stage_and_commit(&mut replica, [elsewhere]), (0, Some(_))));

    // An entry that removes no missing dots is accepted.
    // The refused entries are accepted once they fit the limit.
    assert_eq!(stage_and_commit(&mut replica, adds()), (1_000, None));
    assert_eq!(stage_and_commit(&mut replica, [delete(fit + 1)]), (1, None));

    let mut in_order = Replica::new(replica_id(5));
    stage_and_commit(&mut in_order, adds().chain((1..=fit).map(delete)));
    stage_and_commit(&mut in_order, [delete(fit + 1)]);
    assert_eq!(in_order.digest(), replica.digest());
    assert!(replica.pending_removals() <= PENDING_REMOVALS_MAX);
}

#[test]
fn our_own_entry_from_a_peer_is_a_duplicate() {
    let mut world = World::new(2);
    let mine = world.write(0, set("k", "x")).unwrap();
    assert!(world.deliver(&mine, 1));
    assert!(!world.deliver(&mine, 0));
}

/// Any entry that passes the check: removals of dots under other keys, of counters' dots, of dots that never
/// arrive, contradictory runs of increments and reset baselines.
fn any_entry() -> impl Strategy<Value = Entry> {
    // Counters stay at or below the limit, because the acceptance of higher counters depends on the order of
    // arrival.
    let number = prop_oneof![1_u64..6, Just(COUNTER_AHEAD_MAX), Just(COUNTER_AHEAD_MAX - 1)];
    let run = (1_u64..6, 0_u64..3, any::<u64>(), any::<u64>())
        .prop_map(|(start, more, plus, minus)| IncrementRun { start, last: start + more, plus, minus });
    let effect = prop_oneof![
        Just(Effect::Delete),
        Just(Effect::Remove),
        "[ab]".prop_map(|v| Effect::Set { value: value(&v) }),
        "[ab]".prop_map(|v| Effect::Add { element: value(&v) }),
        run.clone().prop_map(|run| Effect::Count { run }),
        btree_map((1_u8..4).prop_map(replica_id), run, 0..3)
            .prop_map(|baselines| Effect::Reset { baselines }),
    ];
    let dot = ((1_u8..4).prop_map(replica_id), number).prop_map(|(r, c)| Dot::new(r, c));
    let hlc = prop_oneof![Just(Hlc::ZERO), Just(Hlc::new(u64::MAX, u16::MAX)), Just(Hlc::new(5, 0))];

    (dot.clone(), hlc, "[kl]", effect, vec(dot, 0..4)).prop_map(|(dot, hlc, k, mut effect, removed)| {
        if let Effect::Count { run } = &mut effect {
            run.last = dot.counter;
            run.start = run.start.min(dot.counter);
        }
        let removed = removed.into_iter().filter(|other| *other != dot).collect();
        Entry { dot, hlc, key: key(&k), effect, removed }
    })
}

proptest! {
    /// Arbitrary bytes either fail to decode, or give an entry that round-trips.
    #[test]
    fn any_bytes_decode_as_an_entry_or_are_refused(
        noise in vec(prop_oneof![any::<u8>(), 0..6_u8], 0..120),
        real in any_entry(),
        at: prop::sample::Index,
        to: u8,
    ) {
        let mut damaged = chinwag_base::codec::encode(&real);
        prop_assert!(damaged.len() <= real.weight());
        let at = at.index(damaged.len());
        damaged[at] = to;
        for bytes in [noise, damaged] {
            if let Ok(entry) = chinwag_base::codec::decode::<65_536, Entry>(&bytes) {
                let _ = entry.check();
                let again = chinwag_base::codec::encode(&entry);
                prop_assert!(again.len() <= entry.weight());
                prop_assert_eq!(chinwag_base::codec::decode::<65_536, Entry>(&again), Ok(entry));
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(512))]
    #[test]
    fn malicious_entries_give_the_same_state_in_any_order(
        entries in vec(any_entry(), 1..14),
        swaps in vec((any::<prop::sample::Index>(), any::<prop::sample::Index>()), 0..14),
        batch in 1_usize..5,
    ) {
        // Keep one entry per dot. Two different entries with one dot would mean two processes with one key,
        // which is fatal elsewhere.
        let unique: BTreeMap<Dot, Entry> = entries.into_iter().map(|e| (e.dot, e)).collect();
        let first: Vec<Entry> = unique.into_values().collect();
        let mut second = first.clone();
        for (i, j) in swaps {
            second.swap(i.index(first.len()), j.index(first.len()));
        }

        let mut a = Replica::new(replica_id(9));
        for entry in first {
            prop_assert_eq!(a.stage_remote(entry, NOON), Staged::New);
            a.commit();
        }

        let mut b = Replica::new(replica_id(9));
        for chunk in second.chunks(batch) {
            for entry in chunk {
                prop_assert_eq!(b.stage_remote(entry.clone(), NOON), Staged::New);
            }
            // A local operation's preview of the staged entries equals the state after the commit.
            let seen: Vec<_> = ["k", "l"].map(|k| b.preview().shown(&key(k)).read()).into();
            b.commit();
            let then: Vec<_> = ["k", "l"].map(|k| b.get(&key(k))).into();
            prop_assert_eq!(seen, then);
        }

        prop_assert_eq!(state(&a), state(&b));
        prop_assert_eq!(a.clock(), b.clock());
    }
}
