//! Members that stop for a while, and members that leave permanently.

use super::world::*;
use crate::testing::{NOW, node};
use crate::{
    BlobHash, CellError, Config, DhtError, Edit, Event, Outcome, Quorum, RecordKey, RecordOp, Refusal,
    RequestId,
};
use chinwag_base::{MemberState, WallTime};
use std::assert_matches;

fn put_many(world: &mut World, n: u8, count: usize) -> Vec<String> {
    let keys: Vec<String> = (0..count).map(|n| format!("key/{n}")).collect();
    for key in &keys {
        assert!(world.put(n, key, key).0.result.is_ok());
    }
    keys
}

fn leave_and_hand_off(world: &mut World, n: u8) {
    world.set_leaving(n, true);
    world.run_until(ms(30_000), "the handoff", |world| world.dht(n).sole_copies() == 0);
}

#[test]
fn one_of_two_members_reads_and_writes_while_the_other_is_stopped() {
    let mut world = World::with_nodes(2);
    world.put(1, "motto", "hello");
    world.stop(2);
    assert_eq!(world.get(1, "motto"), ["hello"]);
    let (reply, _) = world.put(1, "motto", "bye");
    assert!(matches!(reply.result, Ok(Outcome::Stored { holders: 1, owners: 1, .. })), "{reply:?}");
}

fn get_record(key: RecordKey) -> RecordOp {
    RecordOp::Get { key, quorum: None }
}

#[test]
fn a_silent_suspect_delays_only_the_reads_that_no_other_member_can_answer() {
    let mut world = World::with_nodes(2);
    world.put(1, "motto", "hello");
    world.hang(2);
    let cell = |key: &str| RecordKey::Cell(key.parse().unwrap());
    let put = RecordOp::PutBlob { bytes: b"new"[..].into(), expires: None, quorum: None };
    let [put, found] = [put, get_record(cell("motto"))].map(|op| world.submit(1, op));
    let misses =
        [cell("other"), RecordKey::Blob(BlobHash::of(b"other"))].map(|key| world.submit(1, get_record(key)));
    world.set_state(1, 2, MemberState::Suspect, false);
    world.run(ms(1_000));
    assert_eq!(world.dht(1).open_requests(), 4);

    world.set_state(1, 2, MemberState::Suspect, true);
    assert_matches!(world.take_reply(put).unwrap().result, Ok(Outcome::Stored { holders: 1, .. }));
    assert_matches!(world.take_reply(found).unwrap().result, Ok(Outcome::Found(Some(_))));
    world.run(ms(1_000));
    assert_eq!(world.dht(1).open_requests(), 2);
    assert_eq!(world.dht(1).owners_of(&cell("motto")).len(), 2, "no record moves");

    world.stop(2);
    for reply in misses.map(|request| world.take_reply(request).unwrap()) {
        assert_eq!((reply.result, reply.unasked), (Ok(Outcome::Found(None)), vec![node(2)]));
    }
}

#[test]
fn a_read_that_finds_nothing_waits_for_a_connecting_member() {
    for key in [RecordKey::Cell("other".parse().unwrap()), RecordKey::Blob(BlobHash::of(b"other"))] {
        let mut world = World::with_nodes(3);
        world.link(1, 3, false);
        world.set_state(1, 3, MemberState::Connecting, false);
        let request = world.submit(1, get_record(key));
        world.run(ms(1_000));
        assert!(world.take_reply(request).is_none());
        world.link(1, 3, true);
        world.run(ms(500));
        assert_eq!(world.take_reply(request).unwrap().unasked, []);
    }
}

#[test]
fn a_stopped_member_lowers_default_quorums_but_not_explicit_ones() {
    let mut world = World::with_nodes(2);
    world.put(1, "motto", "hello");
    world.hang(2);
    let ops =
        [get("motto"), put("k", "v"), RecordOp::Get { key: cell("motto"), quorum: Some(Quorum::of(2)) }];
    let requests = ops.map(|op| world.submit(1, op));
    world.run(ms(1_000));
    world.stop(2);
    world.run(ms(5_000));
    let [read, written, strict] = requests.map(|request| world.take_reply(request).unwrap());
    assert_eq!(values(&read), ["hello"]);
    assert!(matches!(written.result, Ok(Outcome::Stored { holders: 1, .. })), "{written:?}");
    assert_eq!(strict.result, Err(DhtError::Timeout { answered: 1, needed: 2 }));
}

#[test]
fn a_not_found_reply_lists_the_offline_members() {
    let mut world = World::with_nodes(2);
    world.stop(2);
    assert_eq!(world.put(1, "ticket", "42").0.unasked, []);
    world.stop(1);
    world.restart(2);
    let blob = RecordKey::Blob(BlobHash::of(b"photo"));
    let misses = [
        (get("ticket"), Ok(Outcome::Found(None))),
        (RecordOp::Get { key: blob, quorum: None }, Ok(Outcome::Found(None))),
        (RecordOp::Find { key: cell("ticket") }, Ok(Outcome::Traced)),
        (edit("ticket", Edit::Delete), Err(DhtError::Cell(CellError::NoSuchRecord))),
    ];
    for (op, result) in misses {
        let (reply, _) = world.execute_op(2, op);
        assert_eq!((reply.result, reply.unasked), (result, vec![node(1)]));
    }
    world.restart(1);
    assert_eq!(world.get(2, "ticket"), ["42"]);
    assert_eq!(world.execute_op(2, get("other")).0.unasked, [], "all members are online");
}

type Miss = (RequestId, Result<Outcome, DhtError>);

/// Three members, of which the third hangs, and each kind of request to the first that finds nothing,
/// with its result.
fn misses_with_a_late_owner() -> (World, Vec<Miss>) {
    let mut world = World::with_nodes(3);
    world.put(2, "deleted", "value");
    world.execute_op(2, edit("deleted", Edit::Delete));
    world.run(ms(1_000));
    world.hang(3);
    let misses = [
        (get("absent"), Ok(Outcome::Found(None))),
        (edit("absent", Edit::Delete), Err(DhtError::Cell(CellError::NoSuchRecord))),
        (get("deleted"), Ok(Outcome::Found(None))),
        (edit("deleted", Edit::Delete), Err(DhtError::Cell(CellError::NoSuchRecord))),
    ];
    // The second member is late too, so that the quorum is reached after the third one's RTO.
    world.hang(2);
    let requests = misses.into_iter().map(|(op, result)| (world.submit(1, op), result)).collect();
    world.run(ms(400));
    world.resume(2);
    world.run(ms(400));
    (world, requests)
}

#[test]
fn a_miss_waits_for_a_late_owner() {
    let (mut world, requests) = misses_with_a_late_owner();
    world.resume(3);
    world.run(ms(100));
    for (request, result) in requests {
        let reply = world.take_reply(request).unwrap();
        assert_eq!((reply.result, reply.unasked), (result, vec![]));
    }
}

#[test]
fn a_miss_lists_a_late_owner_once_it_is_silent_or_at_the_deadline() {
    for is_silent in [true, false] {
        let (mut world, requests) = misses_with_a_late_owner();
        if is_silent {
            world.set_state(1, 3, MemberState::Suspect, true);
        } else {
            world.run(ms(5_000));
        }
        for (request, result) in requests {
            let reply = world.take_reply(request).unwrap();
            assert_eq!((reply.result, reply.unasked), (result, vec![node(3)]));
        }
    }
}

#[test]
fn a_put_of_a_new_key_does_not_wait_for_a_late_owner() {
    let mut world = World::with_nodes(3);
    world.hang(3);
    let (reply, took) = world.put(1, "fruit", "pear");
    assert!(reply.result.is_ok() && took < ms(1_000), "{reply:?} after {took:?}");
}

#[test]
fn a_leaving_member_hands_over_records_that_only_it_holds() {
    let mut world = World::with_nodes(1);
    let keys = put_many(&mut world, 1, 300);
    world.execute_op(1, RecordOp::PutBlob { bytes: (*b"photo").into(), expires: None, quorum: None });
    world.set_leaving(1, true);
    world.run(ms(60_000));
    assert_eq!(world.dht(1).sole_copies(), 301, "no other member is online");
    world.join();
    leave_and_hand_off(&mut world, 1);
    world.kill(1);
    assert_eq!(world.disk(2).blobs.len(), 1);
    assert!(keys.iter().all(|key| world.get(2, key) == [key.as_str()]));
}

#[test]
fn next_owners_keep_the_records_while_the_leaving_member_is_still_online() {
    let mut world = World::new(4, Config { owners: 1, ..Config::default() }, 1);
    let keys = put_many(&mut world, 1, 100);
    world.run(ms(120_000));
    let records = world.dht(2).sole_copies();
    assert!(records > 0);
    leave_and_hand_off(&mut world, 2);
    world.run(ms(300_000));
    assert_eq!((world.dht(2).sole_copies(), world.disk(2).index.len()), (0, records), "it deletes nothing");
    world.kill(2);
    assert!(keys.iter().all(|key| world.get(3, key) == [key.as_str()]));
}

#[test]
fn members_that_leave_together_do_not_hand_records_off_to_each_other() {
    let mut world = World::with_nodes(2);
    put_many(&mut world, 1, 10);
    world.set_leaving(1, true);
    world.set_leaving(2, true);
    world.run(ms(120_000));
    assert_eq!([1, 2].map(|n| world.dht(n).sole_copies()), [10, 10]);
    world.set_leaving(2, false);
    leave_and_hand_off(&mut world, 1);
}

#[test]
fn a_leaving_member_keeps_the_only_copy_of_a_record_that_the_next_owner_refuses() {
    let mut world = World::with_nodes(2);
    world.stop(2);
    put_many(&mut world, 1, 3);
    world.disk(2).full = true;
    world.restart(2);
    world.set_leaving(1, true);
    world.run(ms(2_000));
    assert_matches!(world.dht(1).leave_refusal(), Some((by, Refusal::Disk(_))) if by == node(2));
    world.run(ms(120_000));
    assert_eq!(world.dht(1).sole_copies(), 3);
    assert_eq!(world.execute_op(2, get("key/0")).0.unasked, [node(1)]);
    world.disk(2).full = false;
    world.run_until(ms(60_000), "the handoff", |world| world.dht(1).sole_copies() == 0);
}

#[test]
fn a_member_that_cancels_its_departure_is_an_owner_again() {
    let mut world = World::with_nodes(3);
    leave_and_hand_off(&mut world, 3);
    world.run(ms(1_000));
    world.put(3, "k", "hello");
    assert_eq!(world.holders(&cell("k")), [1, 2].into());
    world.set_leaving(3, false);
    world.run(ms(5_000));
    assert_eq!(world.holders(&cell("k")), [1, 2, 3].into());
}

#[test]
fn a_blob_get_without_any_owner_returns_not_found() {
    let mut world = World::with_nodes(1);
    world.set_leaving(1, true);
    let (reply, _) =
        world.execute_op(1, RecordOp::Get { key: RecordKey::Blob(BlobHash::of(b"photo")), quorum: None });
    assert_eq!(reply.result, Ok(Outcome::Found(None)));
}

const HOUR_MS: u64 = 3_600_000;

/// Members that never check their blobs by themselves.
fn world_without_scrub(nodes: u8, owners: usize) -> World {
    World::new(nodes, Config { owners, scrub_every: ms(1_000 * HOUR_MS), ..Config::default() }, 1)
}

fn put_blob(world: &mut World, n: u8, bytes: &[u8], expires: Option<WallTime>) -> RecordKey {
    let put = RecordOp::PutBlob { bytes: bytes.into(), expires, quorum: None };
    assert!(world.execute_op(n, put).0.result.is_ok());
    world.run(ms(1_000));
    RecordKey::Blob(BlobHash::of(bytes))
}

#[test]
fn a_leaving_member_replaces_the_damaged_copies_of_its_successor() {
    let mut world = world_without_scrub(2, 5);
    let keys: Vec<RecordKey> =
        (0..100).map(|n| put_blob(&mut world, 1, &[n], Some(NOW.plus_ms(HOUR_MS)))).collect();
    // The successor holds this one with another expiry.
    world.link(1, 2, false);
    world.set_state(2, 1, MemberState::Down, false);
    put_blob(&mut world, 2, &[0], None);
    world.set_state(2, 1, MemberState::Alive, false);
    world.set_leaving(1, true);
    world.link(1, 2, true);
    world.disk(2).blobs.remove(&keys[1].id());
    for key in keys.iter().step_by(3) {
        world.disk(2).blobs.insert(key.id(), (*b"rot").into());
    }
    leave_and_hand_off(&mut world, 1);
    assert_eq!(world.disk(2).blobs.clone(), world.disk(1).blobs);
}

#[test]
fn a_stray_is_kept_until_its_owner_has_a_good_copy() {
    let mut world = world_without_scrub(1, 1);
    let keys: Vec<RecordKey> = (0..20).map(|n| put_blob(&mut world, 1, &[n], None)).collect();
    let index = world.disk(1).index.clone();
    let blobs = world.disk(1).blobs.clone();
    world.join();
    world.kill(2);
    world.disk(2).index = index;
    world.disk(2).blobs = blobs.keys().map(|id| (*id, (*b"rot").into())).collect();
    world.restart(2);
    world.run(ms(120_000));
    let moved: Vec<_> = keys.iter().filter(|key| world.owners(key) == [2]).map(RecordKey::id).collect();
    assert!(!moved.is_empty());
    for id in moved {
        assert!(!world.disk(1).blobs.contains_key(&id));
        assert_eq!(world.disk(2).blobs.get(&id), blobs.get(&id));
    }
}

/// Node 1 alone holds a cell and a blob that expire in an hour,
/// and begins to leave when the clocks are ahead by these hours.
fn leave_with_clocks_ahead(hours: [i64; 2]) -> World {
    let mut world = world_without_scrub(2, 5);
    world.stop(2);
    let expires = Some(NOW.plus_ms(HOUR_MS));
    put_blob(&mut world, 1, b"photo", expires);
    let put = RecordOp::Put { key: "k".parse().unwrap(), edit: Edit::Set(value("x")), expires, quorum: None };
    assert!(world.execute_op(1, put).0.result.is_ok());
    world.set_clock_offset(1, hours[0] * HOUR_MS as i64);
    world.run(ms(1_000));
    world.set_leaving(1, true);
    world.restart(2);
    world.set_clock_offset(2, hours[1] * HOUR_MS as i64);
    world.run(ms(3_000));
    world
}

#[test]
fn a_leave_drops_a_record_only_if_it_has_expired_by_both_clocks() {
    for (hours, sole_copies, handed_over) in [([0, 0], 0, 2), ([2, 0], 0, 2), ([0, 2], 2, 0), ([2, 2], 0, 0)]
    {
        let mut world = leave_with_clocks_ahead(hours);
        assert_eq!(
            (world.dht(1).sole_copies(), world.disk(2).index.len()),
            (sole_copies, handed_over),
            "{hours:?}"
        );
        let refusal = (sole_copies > 0).then(|| (node(2), Refusal::Expired));
        assert_eq!(world.dht(1).leave_refusal(), refusal, "{hours:?}");
    }
}

#[test]
fn a_leave_that_cannot_finish_has_its_reason_within_two_seconds() {
    let refusal_after = |is_shared: bool, fault: fn(&mut World)| {
        let mut world = world_without_scrub(2, 5);
        if !is_shared {
            world.stop(2);
        }
        put_blob(&mut world, 1, b"photo", None);
        world.set_leaving(1, true);
        if !is_shared {
            world.restart(2);
        }
        fault(&mut world);
        world.run(ms(2_000));
        assert_eq!(world.dht(1).sole_copies(), 1);
        world.dht(1).leave_refusal().unwrap()
    };
    assert_eq!(refusal_after(false, |world| world.measure_disk(2, -1)), (node(2), Refusal::Full));
    let is_disk_of = |n, (by, why)| by == node(n) && matches!(why, Refusal::Disk(_));
    assert!(is_disk_of(1, refusal_after(false, |world| world.disk(1).unreadable = true)));
    assert!(is_disk_of(2, refusal_after(true, |world| world.disk(2).unreadable = true)));
}

#[test]
fn a_leave_hands_over_the_tombstone_of_an_expired_record() {
    let mut world = world_without_scrub(2, 5);
    world.put(1, "k", "old");
    world.run(ms(1_000));
    world.stop(2);
    let edit = Edit::Set(value("new"));
    let expires = Some(NOW.plus_ms(HOUR_MS));
    let put = RecordOp::Put { key: "k".parse().unwrap(), edit, expires, quorum: None };
    assert!(world.execute_op(1, put).0.result.is_ok());
    world.set_clock_offset(1, 2 * HOUR_MS as i64);
    world.run(ms(1_000));
    world.set_leaving(1, true);
    world.restart(2);
    world.set_clock_offset(2, 2 * HOUR_MS as i64);
    leave_and_hand_off(&mut world, 1);
    assert!(world.disk(2).index[&cell("k").id()].is_tombstone());
}

#[test]
fn a_record_that_expires_during_a_leave_stays_handed_over() {
    let mut world = leave_with_clocks_ahead([0, 0]);
    world.set_clock_offset(1, 2 * HOUR_MS as i64);
    world.run(ms(1_000));
    assert_eq!(world.dht(1).sole_copies(), 0);
}

#[test]
fn an_interrupted_handoff_is_reported() {
    let mut world = World::with_nodes(1);
    put_many(&mut world, 1, 300);
    world.join();
    world.run_until(ms(5_000), "a part of the handoff", |world| world.dht(2).store().usage().records > 100);
    world.stop(2);
    let mut events = world.events.iter();
    assert!(events.any(|event| matches!(event, (1, Event::HandedOff { records: 50..300, .. }))));
}
