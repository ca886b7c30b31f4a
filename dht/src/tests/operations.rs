//! Puts and gets: round trips, quorums, hung owners, concurrent writers.

use super::world::*;
use crate::testing::node;
use crate::{
    AttemptStatus, BlobHash, CellError, DhtError, Edit, Event, Outcome, Quorum, RecordKey, RecordOp, Refusal,
};
use std::assert_matches;
use std::collections::BTreeSet;
use std::time::Duration;

const ROUND_TRIP: Duration = Duration::from_millis(50);

fn blob(bytes: &[u8]) -> RecordOp {
    RecordOp::PutBlob { bytes: bytes.into(), expires: None, quorum: None }
}

/// Returns a member that doesn't own `key`, and the owners of `key`.
fn non_owner_and_owners(world: &World, key: &RecordKey) -> (u8, Vec<u8>) {
    let owners = world.owners(key);
    let non_owner = world.running_nodes().into_iter().find(|n| !owners.contains(n)).unwrap();
    (non_owner, owners)
}

#[test]
fn a_put_and_a_get_take_one_round_trip_from_any_member() {
    for nodes in [3, 16, 64] {
        let mut world = World::with_nodes(nodes);
        for n in 1..=nodes.min(20) {
            let key = format!("key/{n}");
            let (reply, took) = world.put(n, &key, "hello");
            assert!(
                matches!(reply.result, Ok(Outcome::Stored { holders, owners, .. }) if holders > owners / 2)
            );
            assert!(took <= ROUND_TRIP + 3 * DISK_LATENCY, "{nodes} nodes: a put took {took:?}");
            let (reply, took) = world.execute_op(nodes + 1 - n, get(&key));
            assert_eq!(values(&reply), ["hello"]);
            assert!(took <= ROUND_TRIP + DISK_LATENCY, "{nodes} nodes: a get took {took:?}");
        }
    }
}

#[test]
fn a_single_node_stores_and_reads_records() {
    let mut world = World::with_nodes(1);
    assert_eq!(world.get(1, "k"), [""; 0]);
    assert!(world.put(1, "k", "hello").0.result.is_ok());
    assert_eq!(world.get(1, "k"), ["hello"]);
}

#[test]
fn a_put_replaces_an_unseen_older_value_in_a_second_round_trip() {
    let mut world = World::with_nodes(16);
    let (non_owner, owners) = non_owner_and_owners(&world, &cell("k"));
    world.put(owners[0], "k", "one");
    // This member hasn't seen the value: the put takes two round trips.
    let (_, took) = world.put(non_owner, "k", "two");
    assert!(took > ROUND_TRIP && took <= 2 * ROUND_TRIP + 5 * DISK_LATENCY, "{took:?}");
    assert_eq!(world.get(owners[1], "k"), ["two"]);
    let (_, took) = world.put(non_owner, "k", "three");
    assert!(took <= ROUND_TRIP + 3 * DISK_LATENCY, "{took:?}");
    assert_eq!(world.get(owners[2], "k"), ["three"]);
}

#[test]
fn concurrent_values_are_all_kept_until_a_later_put_replaces_them() {
    let mut world = World::with_nodes(16);
    let requests: Vec<_> = (1..=4).map(|n| world.submit(n, put("k", &format!("from {n}")))).collect();
    world.run(ms(1_000));
    for request in requests {
        assert!(world.take_reply(request).unwrap().result.is_ok());
    }
    let seen: BTreeSet<String> = world.get(9, "k").into_iter().collect();
    assert_eq!(seen.len(), 4, "{seen:?}");
    world.put(9, "k", "resolved");
    assert_eq!(world.get(3, "k"), ["resolved"]);
}

#[test]
fn a_deleted_key_reads_as_empty_and_deleting_a_missing_key_fails() {
    let mut world = World::with_nodes(16);
    world.put(1, "k", "hello");
    assert!(world.execute_op(2, edit("k", Edit::Delete)).0.result.is_ok());
    assert_eq!(world.get(3, "k"), [""; 0]);
    let (reply, _) = world.execute_op(4, edit("k", Edit::Delete));
    assert_eq!(reply.result, Err(DhtError::Cell(CellError::NoSuchRecord)));
    let (reply, _) = world.execute_op(4, edit("never", Edit::Delete));
    assert_eq!(reply.result, Err(DhtError::Cell(CellError::NoSuchRecord)));
    world.put(5, "k", "again");
    assert_eq!(world.get(6, "k"), ["again"]);
}

#[test]
fn a_hung_owner_adds_no_latency_if_the_other_owners_form_a_quorum() {
    let mut world = World::with_nodes(32);
    let (non_owner, owners) = non_owner_and_owners(&world, &cell("k"));
    world.hang(owners[1]);
    let (_, took) = world.put(non_owner, "k", "hello");
    assert!(took <= ROUND_TRIP + 3 * DISK_LATENCY, "from the first operation: {took:?}");
    let (reply, took) = world.execute_op(non_owner, get("k"));
    assert_eq!(values(&reply), ["hello"]);
    assert!(took <= ROUND_TRIP + DISK_LATENCY, "{took:?}");
}

#[test]
fn if_most_owners_hang_the_next_nearest_members_are_asked_after_one_rto() {
    let mut world = World::with_nodes(32);
    let (non_owner, owners) = non_owner_and_owners(&world, &cell("k"));
    for owner in &owners[..3] {
        world.hang(*owner);
    }
    let (reply, took) = world.put(non_owner, "k", "hello");
    assert!(reply.result.is_ok(), "{reply:?}");
    assert!(took <= 5 * ROUND_TRIP, "{took:?}");
    let late = reply.trace.iter().filter(|attempt| attempt.status == AttemptStatus::Late).count();
    let stand_ins = reply.trace.iter().filter(|attempt| attempt.rank >= 5).count();
    assert!(late == 3 && stand_ins >= 1, "{:?}", reply.trace);
    assert_eq!(world.get(owners[4], "k"), ["hello"]);
    // The owners resume: all records move to them, and the stand-ins delete their copies.
    for owner in &owners[..3] {
        world.resume(*owner);
    }
    world.run(ms(200_000));
    let expected: BTreeSet<_> = owners.iter().copied().collect();
    assert_eq!(world.holders(&cell("k")), expected);
    assert!(world.owners_agree(&cell("k")));
}

#[test]
fn a_slow_fsync_on_all_owners_leaves_no_stray_copies() {
    let mut world = World::with_nodes(7);
    // Quick puts bring the timeouts down to the round-trip time.
    for n in 0..30 {
        world.put(1, &format!("earlier/{n}"), "hello");
    }
    world.disk_latency = ms(80);
    assert!(world.put(1, "k", "hello").0.result.is_ok());
    world.run(ms(1_000));
    assert_eq!(world.holders(&cell("k")), BTreeSet::from_iter(world.owners(&cell("k"))));
}

/// The late owners have the record, and the stand-ins never received it.
#[test]
fn a_get_waits_for_late_owners_when_the_next_nearest_members_lack_the_record() {
    let mut world = World::with_nodes(32);
    let (non_owner, owners) = non_owner_and_owners(&world, &cell("k"));
    world.put(owners[0], "k", "hello");
    world.run(ms(200));
    for all in [&owners[..], &owners[..3]] {
        for owner in all {
            world.hang(*owner);
        }
        let request = world.submit(non_owner, get("k"));
        world.run(ms(1_500));
        assert_eq!(world.take_reply(request), None, "no owner has answered yet");
        for owner in all {
            world.resume(*owner);
        }
        world.run(ms(500));
        assert_eq!(values(&world.take_reply(request).unwrap()), ["hello"]);
    }
}

#[test]
fn a_blob_is_stored_and_read_despite_a_hung_holder() {
    let mut world = World::with_nodes(16);
    let bytes = vec![7; 200_000];
    let key = RecordKey::Blob(BlobHash::of(&bytes));
    let (non_owner, owners) = non_owner_and_owners(&world, &key);
    assert!(world.execute_op(non_owner, blob(&bytes)).0.result.is_ok());
    world.run(ms(200));
    let op = || RecordOp::Get { key: key.clone(), quorum: None };
    let (reply, took) = world.execute_op(non_owner, op());
    assert_eq!(values(&reply), ["200000 bytes"]);
    assert_eq!(reply.trace.len(), 1, "one holder is enough: {:?}", reply.trace);
    assert!(took <= ROUND_TRIP + 2 * DISK_LATENCY, "{took:?}");
    for owner in &owners[..4] {
        world.hang(*owner);
    }
    let (reply, took) = world.execute_op(non_owner, op());
    assert_eq!(values(&reply), ["200000 bytes"]);
    assert!(took < ms(1_000), "four of five hung: {took:?}");
    let missing = RecordOp::Get { key: RecordKey::Blob(BlobHash::of(b"nothing")), quorum: None };
    let (reply, _) = world.execute_op(owners[4], missing);
    assert!(reply.result.is_err() || values(&reply).is_empty());
}

#[test]
fn an_unreachable_member_is_asked_once_it_connects() {
    let mut world = World::with_nodes(3);
    let bytes = vec![5; 1_000];
    let key = RecordKey::Blob(BlobHash::of(&bytes));
    world.execute_op(1, blob(&bytes));
    world.run(ms(200));
    // Node 3 has just started: its own copy is damaged, and it has no connections yet.
    let disk = world.disk(3);
    disk.blobs.insert(key.id(), vec![0; 1_000].into());
    world.link(3, 1, false);
    world.link(3, 2, false);
    let request = world.submit(3, RecordOp::Get { key, quorum: None });
    world.run(ms(300));
    assert_eq!(world.take_reply(request), None);
    world.link(3, 2, true);
    world.run(ms(200));
    assert_eq!(values(&world.take_reply(request).unwrap()), ["1000 bytes"]);
}

#[test]
fn a_read_at_an_outdated_owner_returns_the_last_answered_put() {
    let mut world = World::with_nodes(5);
    world.put(1, "k", "old");
    world.run(ms(100));
    let outdated = [4, 5].map(|n| (n, world.disk(n).clone()));
    assert!(world.put(1, "k", "new").0.result.is_ok());

    // Only a bare majority keeps the put, and those three owners hang.
    world.run(ms(100));
    for (n, disk) in outdated {
        world.stop(n);
        *world.disk(n) = disk;
        world.restart(n);
    }
    for n in [1, 2, 3] {
        world.hang(n);
    }

    // The two outdated owners answer first, and are no majority.
    let read = world.submit(4, get("k"));
    world.run(2 * ROUND_TRIP);
    assert!(world.take_reply(read).is_none());

    world.resume(3);
    world.run(2 * ROUND_TRIP);
    assert_eq!(values(&world.take_reply(read).unwrap()), ["new"]);
}

#[test]
fn a_read_repairs_stale_owners() {
    let mut world = World::with_nodes(5);
    world.put(1, "k", "one");
    world.run(ms(100));
    // One owner loses the record, as if it had been away.
    let id = cell("k").id();
    world.kill(3);
    world.disk(3).index.remove(&id);
    world.restart(3);
    assert_eq!(world.get(1, "k"), ["one"]);
    world.run(ms(200));
    assert!(world.owners_agree(&cell("k")));
    assert!(world.events.iter().any(|(_, event)| matches!(event, Event::ReadRepaired { owners: 1, .. })));
}

#[test]
fn a_damaged_blob_is_detected_reported_and_repaired() {
    let mut world = World::with_nodes(5);
    let bytes = vec![9; 1_000];
    let key = RecordKey::Blob(BlobHash::of(&bytes));
    world.execute_op(1, blob(&bytes));
    world.run(ms(200));
    let flip = |world: &mut World, n: u8| {
        let disk = world.disk(n);
        let mut damaged = disk.blobs[&key.id()].to_vec();
        damaged[500] ^= 1;
        disk.blobs.insert(key.id(), damaged.into());
    };

    // A read through the damaged owner detects the damage, and still succeeds.
    flip(&mut world, 2);
    let (reply, _) = world.execute_op(2, RecordOp::Get { key: key.clone(), quorum: None });
    assert_eq!(values(&reply), ["1000 bytes"]);
    world.run(ms(500));
    let has_event =
        |world: &World, wanted: fn(&Event) -> bool| world.events.iter().any(|(_, event)| wanted(event));
    assert!(has_event(&world, |event| matches!(event, Event::Damaged { .. })));
    assert!(has_event(&world, |event| matches!(event, Event::Repaired { .. })));
    assert_eq!(&world.disk(2).blobs[&key.id()][..], &bytes[..]);

    // A blob that isn't read is found by the scrub.
    world.events.clear();
    flip(&mut world, 4);
    world.run(ms(60_000));
    assert!(has_event(&world, |event| matches!(event, Event::Repaired { .. })));
    assert_eq!(&world.disk(4).blobs[&key.id()][..], &bytes[..]);
}

#[test]
fn one_damaged_blob_makes_the_scrub_find_the_others_soon() {
    let mut world = World::with_nodes(2);
    for n in 0..200 {
        world.execute_op(1, blob(&[n]));
    }
    world.run(ms(1_000));
    let all = world.disk(2).blobs.clone();
    let lost: Vec<_> = all.keys().step_by(2).copied().collect();
    world.disk(2).blobs.retain(|id, _| !lost.contains(id));
    let key = RecordKey::Blob(all[&lost[0]].hash());
    world.execute_op(2, RecordOp::Get { key, quorum: None });
    // At its usual pace, the scrub needs two weeks.
    world.run(ms(90_000));
    assert_eq!(world.disk(2).blobs, all);

    world.run(ms(60_000));
    let progress = world.dht(2).scrub_progress();
    world.run(ms(600_000));
    assert_eq!(world.dht(2).scrub_progress(), progress, "the disk rests again");
}

#[test]
fn a_put_succeeds_while_a_quorum_has_disk_space() {
    let mut world = World::with_nodes(5);
    world.disk(2).full = true;
    let (reply, _) = world.put(1, "k", "one");
    assert!(reply.result.is_ok());
    world.run(ms(100));
    assert_eq!(world.holders(&cell("k")).len(), 4);
    for n in [1, 3, 4] {
        world.disk(n).full = true;
    }
    let (reply, _) = world.put(1, "other", "one");
    assert!(matches!(reply.result, Err(DhtError::Refused { why: Refusal::Disk(_) })), "{reply:?}");
    // With free space, a repeated put is accepted, and the first record is handed off.
    for n in 1..=4 {
        world.disk(n).full = false;
    }
    world.run(ms(130_000));
    assert_eq!(world.holders(&cell("k")).len(), 5);
    assert!(world.put(1, "other", "one").0.result.is_ok());
}

#[test]
fn invalid_requests_are_refused() {
    let mut world = World::with_nodes(3);
    let quorum = |quorum| RecordOp::Get { key: cell("k"), quorum: Some(Quorum::of(quorum)) };
    assert_eq!(world.execute_op(1, quorum(4)).0.result, Err(DhtError::Quorum { asked: 4, owners: 3 }));
    assert_eq!(world.execute_op(1, quorum(0)).0.result, Err(DhtError::Quorum { asked: 0, owners: 3 }));
    let (reply, _) = world.execute_op(1, blob(&vec![0; chinwag_base::limits::BLOB_BYTES_MAX + 1]));
    assert_matches!(reply.result, Err(DhtError::Record(_)));
}

#[test]
fn a_find_lists_the_members_that_have_the_record() {
    let mut world = World::with_nodes(16);
    let (non_owner, owners) = non_owner_and_owners(&world, &cell("k"));
    world.put(non_owner, "k", "hello");
    world.run(ms(100));

    let (reply, took) = world.execute_op(non_owner, RecordOp::Find { key: cell("k") });
    assert_eq!(reply.result, Ok(Outcome::Traced));
    assert!(took <= ROUND_TRIP + DISK_LATENCY);
    let holders: Vec<_> =
        reply.trace.iter().filter(|a| a.status == AttemptStatus::HasRecord).map(|a| a.node).collect();
    assert_eq!(holders, owners.iter().map(|n| node(*n)).collect::<Vec<_>>());
    assert_eq!(reply.trace.iter().map(|a| a.rank).collect::<Vec<_>>(), (0..7).collect::<Vec<_>>());
    assert!(reply.trace.iter().all(|a| a.took.is_some_and(|took| took <= ROUND_TRIP)));

    // An owner that runs a find has its own answer at once, and still asks the other members.
    let (reply, _) = world.execute_op(owners[0], RecordOp::Find { key: cell("k") });
    assert_eq!(reply.trace.len(), 7);
    assert_eq!(reply.trace.iter().filter(|a| a.status == AttemptStatus::HasRecord).count(), owners.len());

    let (reply, _) = world.execute_op(non_owner, edit("k", Edit::Delete));
    assert!(reply.result.is_ok(), "{reply:?}");
    world.run(ms(100));
    let (reply, _) = world.execute_op(owners[0], RecordOp::Find { key: cell("k") });
    assert_eq!(
        reply.trace.iter().filter(|a| a.status == AttemptStatus::Deleted).count(),
        owners.len(),
        "{reply:?}"
    );
}

#[test]
fn a_find_waits_at_most_a_second_for_late_members() {
    let mut world = World::with_nodes(16);
    let (non_owner, owners) = non_owner_and_owners(&world, &cell("k"));
    world.put(non_owner, "k", "hello");
    world.run(ms(100));
    world.hang(owners[2]);
    let (reply, took) = world.execute_op(non_owner, RecordOp::Find { key: cell("k") });
    assert_eq!((reply.result, took), (Ok(Outcome::Traced), ms(1_000)));
    let late: Vec<_> =
        reply.trace.iter().filter(|a| a.status == AttemptStatus::Late).map(|a| a.rank).collect();
    assert_eq!(late, [2]);
}

#[test]
fn the_scrub_rests_between_daily_bursts_and_reads_each_blob_in_two_weeks() {
    let mut world = World::with_nodes(1);
    (0..28).for_each(|n| _ = world.execute_op(1, blob(&[n])));
    world.run(ms(30_000));
    let last = world.disk(1).blobs.pop_last().unwrap().0;
    let found_on_day = (1..=14).find(|day| {
        let rested = world.dht(1).scrub_progress();
        world.run(ms(600_000));
        assert_eq!(world.dht(1).scrub_progress(), rested);
        world.set_clock_offset(1, day * (86_400_000 - 620_000));
        world.run(ms(40_000));
        world.dht(1).store().digest(&last).is_none()
    });
    assert!(found_on_day > Some(7), "{found_on_day:?}");
}
