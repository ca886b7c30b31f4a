//! What the state costs in memory, and that a small change to a large set costs no copy of it.

use super::world::*;
use crate::{LeaseDuration, Op, Replica};
use allocation_counter::measure;
use chinwag_base::Uptime;
use chinwag_base::limits::BATCH_OPS_MAX;

const TTL: LeaseDuration = LeaseDuration::Ms(5_000);
/// An allocator rounds each block up, mimalloc a small one by this much on average.
const ROUNDING_BYTES: i64 = 8;

fn write(replica: &mut Replica, ops: impl Iterator<Item = Op>) {
    for batch in Vec::from_iter(ops).chunks(BATCH_OPS_MAX) {
        replica.stage_local(batch, NOON).unwrap();
        replica.commit();
    }
}

/// Asserts that the state takes at most twice the `counted_each` bytes that its limit counts for each write.
/// The count is pinned: with a higher one, an overlay that is full would refuse even deletes.
fn assert_memory(counted_each: usize, op: impl Fn(usize) -> Op) {
    const WRITES: usize = 2_000;
    let mut replica = Replica::new(replica_id(1));
    // Ascending keys are the worst case, because they leave the nodes of a tree half empty.
    let taken = measure(|| {
        write(&mut replica, (100_000..100_000 + WRITES).map(&op));
        // The log and the list for the next checkpoint have their own bounds.
        replica.cut_log_to(0);
        drop(replica.checkpoint());
    });
    let taken = (taken.bytes_current + ROUNDING_BYTES * taken.count_current) as usize / WRITES;
    assert_eq!(replica.state_bytes() / WRITES, counted_each, "{:?}", op(0));
    assert!(taken <= 2 * counted_each, "{taken} bytes, of which {counted_each} are counted: {:?}", op(0));
    println!("{taken} bytes, {counted_each} counted: {:?}", op(0));
}

#[test]
fn a_key_of_each_type_takes_at_most_twice_the_memory_that_is_counted() {
    let name = |n: usize| format!("visits/{n}");
    assert_memory(214, |n| set(&name(n), "1"));
    assert_memory(261, |n| increment(&name(n), 1));
    assert_memory(238, |n| add(&name(n), "1"));
    assert_memory(189, |n| Op::Enable { key: key(&name(n)) });
    assert_memory(216, |n| set(&format!("{}.f", name(n)), "1"));
}

#[test]
fn leases_and_elements_take_at_most_twice_the_memory_that_is_counted() {
    let name = |n: usize| format!("visits/{n}");
    assert_memory(486, |n| with_lease(TTL, set(&name(n), "1")));
    assert_memory(486, |n| with_lease(LeaseDuration::Ephemeral, set(&name(n), "1")));
    assert_memory(510, |n| with_lease(TTL, add(&name(n), "1")));
    assert_memory(70, |n| add("s", &n.to_string()));
    assert_memory(342, |n| with_lease(TTL, add("s", &n.to_string())));
}

/// A replica with a set of this many elements with a ttl, and one without.
fn with_leased_set(elements: usize) -> Replica {
    let mut replica = Replica::new(replica_id(1));
    write(&mut replica, (0..elements).map(|n| with_lease(TTL, add("s", &n.to_string()))));
    write(&mut replica, [add("s", "lasting")].into_iter());
    replica
}

/// Ends the ttls, and returns the number of changes for the watchers.
fn expire(replica: &mut Replica) -> usize {
    replica.pass_time(NOON.plus_ms(6_000));
    replica.pass_uptime(Uptime::ZERO.plus_ms(6_000));
    let mut changes = 0;
    while replica.unreported_leases() > 0 {
        let step: usize = replica.take_lease_changes(100).iter().map(|(_, changes)| changes.len()).sum();
        assert!(step <= 100);
        changes += step;
    }
    changes
}

#[test]
fn the_expiry_of_a_set_allocates_in_proportion_to_its_elements() {
    let cost = |elements: usize| {
        let mut replica = with_leased_set(elements);
        let allocated = measure(|| {
            assert_eq!(expire(&mut replica), elements);
            for (key, dot) in Vec::from_iter(replica.expired().map(|(key, dot, _)| (key.clone(), dot))) {
                replica.stage_expiry(&key, dot, NOON).unwrap();
            }
            replica.commit();
        });
        assert_eq!((replica.expired().count(), replica.set_len(&key("s"))), (0, 1));
        allocated.bytes_total
    };
    let [few, many] = [500, 4_000].map(cost);
    assert!(many <= 10 * few, "{few} bytes for 500 elements, and {many} for 4,000");
}

#[test]
fn a_small_read_or_write_of_a_set_with_hidden_elements_copies_none_of_them() {
    let cost = |elements: usize| {
        let mut replica = with_leased_set(elements);
        expire(&mut replica);
        let allocated = measure(|| {
            write(&mut replica, [add("s", "new")].into_iter());
            write(&mut replica, [remove("s", "lasting")].into_iter());
            assert_eq!((replica.set_len(&key("s")), replica.keys().count()), (1, 1));
            assert!(replica.contains(&key("s"), &value("new")) && replica.read(&key("s")).is_some());
        });
        assert_eq!(replica.skipped_values(&key("s")), elements);
        allocated.bytes_total
    };
    let [few, many] = [200, 2_000].map(cost);
    assert!(many <= 2 * few, "{few} bytes among 200 elements, and {many} among 2,000");
}

#[test]
fn the_baselines_of_many_deleted_counters_are_dropped_in_steps() {
    let mut replica = Replica::new(replica_id(1));
    write(&mut replica, (0..5_000).map(|n| increment(&format!("c{n}"), 1)));
    write(&mut replica, (0..5_000).map(|n| delete(&format!("c{n}"), None)));
    assert_eq!(replica.drop_reset_baselines(|_| false), 0);
    assert_eq!([(); 3].map(|()| replica.drop_reset_baselines(|_| true)), [904, 4_096, 0]);
    assert_eq!(replica.state_bytes(), 0);
}

#[test]
fn reserved_keys_are_counted_and_digested_without_a_scan() {
    let mut replica = Replica::new(replica_id(1));
    write(&mut replica, [set("_files/a/1", "v"), with_lease(TTL, set("_services/b", "v"))].into_iter());
    let files = replica.files_digest();
    write(&mut replica, [set("own", "v")].into_iter());
    expire(&mut replica);
    let mut restarted = Replica::new(replica_id(2));
    restarted.recover_checkpoint(replica.checkpoint());
    for replica in [&replica, &restarted] {
        assert_eq!((replica.unreserved_len(), replica.files_digest()), (1, files));
    }
    write(&mut replica, [set("_files/a/1", "w")].into_iter());
    assert_ne!(replica.files_digest(), files);
}
