//! Members that stop for a while, and members that leave permanently.

use super::world::*;
use crate::testing::node;
use crate::{BlobHash, CellError, Config, DhtError, Edit, Outcome, RecordKey, RecordOp};
use chinwag_base::MemberState;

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
    assert!(matches!(world.take_reply(put).unwrap().result, Ok(Outcome::Stored { holders: 1, .. })));
    assert!(matches!(world.take_reply(found).unwrap().result, Ok(Outcome::Found(Some(_)))));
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
    let ops = [get("motto"), put("k", "v"), RecordOp::Get { key: cell("motto"), quorum: Some(2) }];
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

#[test]
fn a_not_found_reply_lists_an_owner_that_did_not_answer() {
    let mut world = World::with_nodes(3);
    world.hang(3);
    let (reply, _) = world.execute_op(1, get("k"));
    assert_eq!((reply.result, reply.unasked), (Ok(Outcome::Found(None)), vec![node(3)]));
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
