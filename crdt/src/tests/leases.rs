//! Leases combined with other writes, and with malicious entries.

use super::laws::{every_kind, leased};
use super::world::*;
use crate::{
    Cursor, Dot, Entry, Extent, KeyContent, Lease, LeaseDuration, Part, PartId, Replica, Slice,
    TransferContext,
};
use chinwag_base::limits::{ENTRY_BYTES_MAX, REMOVED_DOTS_MAX, SET_ELEMENTS_MAX};
use chinwag_base::{Uptime, WallTime};
use proptest::prelude::*;

fn uptime_from_ms(ms: u64) -> Uptime {
    Uptime::ZERO.plus_ms(ms)
}

fn elements(replica: &Replica) -> Vec<String> {
    match replica.get(&key("s")) {
        Some(KeyContent::Set(elements)) => elements.iter().map(|e| e.as_text().unwrap().to_owned()).collect(),
        None => Vec::new(),
        other => panic!("{other:?}"),
    }
}

fn assert_shown_as_in_copies(replica: &Replica) {
    let store = replica.store();
    for (key, cell) in store.range(..) {
        let over = cell.leases().filter(|(dot, lease)| store.lease_index().is_lease_over(*dot, *lease));
        let copy = cell.without(&over.map(|(dot, _)| dot).collect(), key);
        let shown = store.shown(key);
        assert_eq!(shown.read(), copy.read());
        assert_eq!(shown.set_len(), copy.set().map_or(0, |set| set.len()));
        assert_eq!(shown.version(key), copy.is_live().then(|| copy.digest(key)));
    }
}

#[test]
fn a_write_is_transient_only_if_its_lease_outlasts_all_that_it_replaces() {
    let mut replica = Replica::new(replica_id(1));
    let are_transient = [None, Some(10), Some(20), Some(5)].map(|ttl_s| {
        let op = set("k", "v");
        let op = ttl_s.map_or(op.clone(), |ttl_s| with_lease(LeaseDuration::Ms(ttl_s * 1_000), op));
        replica.stage_local(&[op], NOON).unwrap();
        replica.commit()[0].is_transient
    });
    assert_eq!(are_transient, [false, false, true, false]);
}

#[test]
fn an_element_hidden_by_its_lease_survives_writes_to_other_elements() {
    let mut world = World::new(2);
    let here = world.write(0, with_lease(LeaseDuration::Ephemeral, add("s", "one"))).unwrap();
    let passing = world.write(0, with_lease(LeaseDuration::Ms(1_000), add("s", "passing"))).unwrap();
    world.deliver(&here, 1);
    world.deliver(&passing, 1);
    // Replica 1 considers the writer down, and its own clock is an hour ahead.
    world.replicas[1].pass_time(NOON.plus_ms(3_600_000));
    assert_eq!(elements(&world.replicas[1]), [""; 0]);
    let two = world.write(1, add("s", "two")).unwrap();
    let again = world.write(1, add("s", "two")).unwrap();
    let gone = world.write(1, remove("s", "two")).unwrap();
    for entry in [&two, &again, &gone] {
        world.deliver(entry, 0);
    }
    assert_eq!(elements(&world.replicas[0]), ["one", "passing"], "not part of the write");
    world.replicas[1].set_present(here.dot.replica.node, Some(here.dot.replica.generation));
    assert_eq!(elements(&world.replicas[1]), ["one"]);
    // Adding the same element without a lease removes that element's hidden dot, but not the other element's.
    world.replicas[1].set_present(here.dot.replica.node, None);
    let kept = world.write(1, add("s", "one")).unwrap();
    assert!(kept.removed.contains(here.dot) && !kept.removed.contains(passing.dot));
}

#[test]
#[ignore = "slow"]
fn expired_elements_do_not_count_towards_a_sets_size_limit() {
    let mut replica = Replica::new(replica_id(1));
    let lot = |from: usize| {
        let name = |n: usize| with_lease(LeaseDuration::Ms(1_000), add("s", &format!("e{n}")));
        (from..from + SET_ELEMENTS_MAX).map(name).collect::<Vec<_>>()
    };
    for ops in lot(0).chunks(1_000) {
        replica.stage_local(ops, NOON).unwrap();
        replica.commit();
    }
    let later = NOON.plus_ms(2_000);
    replica.pass_time(later);
    replica.pass_uptime(uptime_from_ms(2_000));
    let (dots, _) = replica.stage_local(&[add("s", "more")], later).unwrap();
    replica.commit();
    let gone = replica.entry(dots[0]).unwrap().removed.len();
    assert!((1_000..SET_ELEMENTS_MAX).contains(&gone), "room is made, and one write stays a small one");
    assert_eq!((replica.set_len(&key("s")), replica.expired().count()), (1, SET_ELEMENTS_MAX - gone));
}

/// Without the limit, a replica would write entries that peers refuse, and that the replica itself refuses
/// after a restart.
#[test]
#[ignore = "slow"]
fn overwriting_many_expired_dots_stays_within_entry_limits() {
    for thousands in [REMOVED_DOTS_MAX as u64 / 1_000 + 5, ENTRY_BYTES_MAX as u64 / 9_000 + 5] {
        let mut replica = Replica::new(replica_id(2));
        replica.begin_transfer(TransferContext::default());
        let dot = |n| Dot::new(replica_id(1), n);
        let cursor = |n| Cursor { key: key("k"), part: Some(PartId::Lease(dot(n))) };
        for from in (0..thousands * 1_000).step_by(1_000) {
            let lease = |n| Part::Lease { dot: dot(n), lease: Lease::Until { unix_ms: 0, ttl_ms: 0 } };
            let parts = (from + 1..=from + 1_000).map(lease).collect();
            let extent = Extent::Range { after: Some(cursor(from)), until: Some(cursor(from + 1_000)) };
            let slice = Slice { extent, cells: vec![(key("k"), parts)] };
            assert_eq!(replica.admit_slice(&slice), Ok(()));
            replica.join(&slice);
        }
        replica.pass_time(NOON);
        let (of, last) = replica.expired().last().map(|(key, dot, _)| (key.clone(), dot)).unwrap();
        assert!(replica.stage_expiry(&of, last, NOON).unwrap().is_some());
        replica.stage_local(&[set("k", "x")], NOON).unwrap();
        assert!(replica.staged()[0].removed.contains(last));
        for entry in replica.staged() {
            assert_eq!(entry.check(), Ok(()));
        }
    }
}

#[test]
fn parents_and_fields_hidden_by_a_lease_do_not_reappear_after_a_write() {
    let mut world = World::new(2);
    for (leased, kept) in [("a", "a.f"), ("b.f", "b"), ("c.f.g", "c.f")] {
        let entry = world.write(0, with_lease(LeaseDuration::Ephemeral, set(leased, "lent"))).unwrap();
        world.deliver(&entry, 1);
        world.write(1, set(kept, "kept")).unwrap();
        let writer = entry.dot.replica;
        world.replicas[1].set_present(writer.node, Some(writer.generation));
        let root = key(leased).root();
        let read = world.replicas[1].get(&root);
        assert!(!format!("{read:?}").contains("Conflict"), "{leased}: {read:?}");
        world.replicas[1].set_present(writer.node, None);
    }
}

#[test]
fn expiry_deletes_only_elements_whose_ttl_has_elapsed() {
    let mut world = World::new(2);
    let terms = [
        (LeaseDuration::Ms(1_000), "short"),
        (LeaseDuration::Ms(60_000), "long"),
        (LeaseDuration::Ephemeral, "here"),
    ];
    let entries = terms.map(|(term, element)| world.write(0, with_lease(term, add("s", element))).unwrap());
    entries.iter().for_each(|entry| assert!(world.deliver(entry, 1)));
    let replica = &mut world.replicas[1];
    replica.pass_time(NOON.plus_ms(3_600_000));
    replica.pass_uptime(uptime_from_ms(1_000));
    replica.stage_expiry(&key("s"), entries[0].dot, NOON).unwrap().unwrap();
    assert_eq!(replica.staged()[0].removed.iter().collect::<Vec<_>>(), [entries[0].dot]);
}

proptest! {
    /// Reads are the same before and after the ended leases are marked, and equal those of a copy without them.
    #[test]
    fn a_read_leaves_out_exactly_the_leases_that_are_over(
        steps in proptest::collection::vec(
            (0_usize..3, prop_oneof![leased(), leased(), every_kind()], any::<u64>(), 0_u64..8, 0_usize..3),
            1..30,
        ),
    ) {
        let mut world = World::new(3);
        for (at, op, bits, seconds, reported) in steps {
            // Some random operations are invalid; their errors are ignored.
            drop(world.write(at, op));
            world.send(at, 0, |i| bits >> (i % 64) & 1 == 1);
            let writer = world.replicas[at].me();
            let replica = &mut world.replicas[0];
            replica.set_present(writer.node, (bits % 2 == 0).then_some(writer.generation));
            replica.pass_time(NOON.plus_ms(2_000 * seconds));
            replica.take_lease_changes(reported);
            assert_shown_as_in_copies(replica);
        }
        let replica = &mut world.replicas[0];
        while replica.unreported_leases() > 0 {
            replica.take_lease_changes(2);
            assert_shown_as_in_copies(replica);
        }
    }

    /// However often the ages are stored and recovered, no ttl elapses early, and none much later.
    #[test]
    #[ignore = "slow"]
    fn restored_leases_expire_neither_early_nor_much_too_late(gaps in proptest::collection::vec(1_u64..50_000, 1..200)) {
        const TTL_MS: u64 = 1_000_000;
        let mut replica = Replica::new(replica_id(1));
        let mut now = 0;
        let mut written = Vec::new();
        for (n, gap) in gaps.into_iter().enumerate() {
            replica.stage_local(&[with_lease(LeaseDuration::Ms(TTL_MS), set(&format!("k{n}"), "x"))], NOON).unwrap();
            replica.commit();
            written.push(now);
            now += gap;
            replica.pass_uptime(uptime_from_ms(now));
            replica.recover_lease_ages(&replica.lease_ages());
            let older_than = |ms: u64| written.iter().filter(|at| now - **at >= ms).count();
            let elapsed = replica.expired().count();
            prop_assert!((older_than(TTL_MS + TTL_MS / 3)..=older_than(TTL_MS)).contains(&elapsed));
        }
        prop_assert!(replica.store().lease_index().matches_cells(replica.store().range(..)));
    }

    /// For any clock skew, and whether a lease arrives in an entry or a state transfer, its value is shown
    /// for no longer than its ttl. The value becomes deletable exactly when the ttl elapses, and all replicas
    /// have the same state.
    #[test]
    fn the_wall_clock_hides_a_leased_value_but_only_its_ttl_allows_deletion(
        ahead in prop_oneof![Just(0_i64), -10_000_i64..10_000, Just(200 * 24 * 3_600_000), Just(-3_600_000)],
        length in 1_u64..20_000,
        late in 0_u64..20_000,
        step in 2_000_u64..1_000_000_000,
        as_cell: bool,
    ) {
        let ms = |wall: u64| WallTime::from_unix_ms(wall);
        let written = NOON.unix_ms().saturating_add_signed(ahead);
        let mut writer = Replica::new(replica_id(1));
        writer.pass_time(ms(written));
        writer.stage_local(&[with_lease(LeaseDuration::Ms(length), set("k", "lent"))], ms(written)).unwrap();
        writer.commit();

        let mut reader = Replica::new(replica_id(2));
        let arrived = NOON.unix_ms() + late;
        reader.pass_time(ms(arrived));
        if as_cell {
            reader.begin_transfer(TransferContext { clock: writer.clock().clone(), ..TransferContext::default() });
            reader.join(&writer.slice_after(None, usize::MAX));
            reader.complete_transfer();
        } else {
            reader.stage_remote(Entry::clone(writer.entry(Dot::new(replica_id(1), 1)).unwrap()), ms(arrived));
            reader.commit();
        }
        prop_assert_eq!(reader.digest(), writer.digest());

        let is_shown = |replica: &Replica| replica.get(&key("k")).is_some();
        prop_assert_eq!(is_shown(&reader), arrived < written + length);
        reader.pass_uptime(uptime_from_ms(length - 1));
        reader.pass_time(ms(arrived.max(written + length) + step));
        prop_assert_eq!((is_shown(&reader), reader.expired().count()), (false, 0));
        reader.pass_time(ms(written - step));
        prop_assert!(is_shown(&reader));

        reader.pass_uptime(uptime_from_ms(length));
        prop_assert_eq!((is_shown(&reader), reader.expired().count()), (false, 1));
        prop_assert!(reader.store().lease_index().matches_cells(reader.store().range(..)));
    }
}
