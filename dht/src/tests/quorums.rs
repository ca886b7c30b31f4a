//! The quorums that a client chooses, while members drop out, stop and return.

use super::world::*;
use crate::testing::node;
use crate::{DhtError, Edit, Outcome, Quorum, RecordOp, Refusal, RequestId};
use chinwag_base::{Generation, MemberState, ReplicaId};
use chinwag_crdt::Dot;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(100);
/// Each of them needs both members of an overlay of two.
const FIXED: [Quorum; 3] = [Quorum::ALL, Quorum::MAJORITY, Quorum::of(2)];

fn change(key: &str, edit: Edit, quorum: Quorum) -> RecordOp {
    RecordOp::Put { key: key.parse().unwrap(), edit, expires: None, quorum: Some(quorum) }
}

fn put_blob(quorum: Quorum) -> RecordOp {
    RecordOp::PutBlob { bytes: b"blob"[..].into(), expires: None, quorum: Some(quorum) }
}

/// Two members that have the cells `read` and `deleted`.
fn pair() -> World {
    let mut world = World::with_nodes(2);
    for key in ["read", "deleted"] {
        world.put(1, key, "old");
    }
    world
}

/// Sends each kind of operation that has a quorum to the first member.
fn submit_all(world: &mut World, quorum: Quorum) -> [RequestId; 5] {
    let pin = Dot { replica: ReplicaId { node: node(1), generation: Generation::new(1) }, counter: 1 };
    let ops = [
        change("written", Edit::Set(value("new")), quorum),
        change("deleted", Edit::Delete, quorum),
        put_blob(quorum),
        RecordOp::PutChunk { bytes: b"chunk"[..].into(), pin, may_be_stored: false, quorum: Some(quorum) },
        RecordOp::Get { key: cell("read"), quorum: Some(quorum) },
    ];
    ops.map(|op| world.submit_for(1, op, TIMEOUT))
}

#[track_caller]
fn assert_held_by(world: &mut World, requests: &[RequestId], count: usize) {
    for request in requests {
        let reply = world.take_reply(*request).expect("a reply");
        match reply.result {
            Ok(Outcome::Stored { holders, .. }) => assert_eq!(holders, count, "{reply:?}"),
            Ok(Outcome::Found(Some(_))) => {}
            _ => panic!("{reply:?}"),
        }
    }
}

#[track_caller]
fn assert_unmet(world: &mut World, requests: &[RequestId]) {
    for request in requests {
        let result = world.take_reply(*request).expect("a reply").result;
        assert_eq!(result, Err(DhtError::Timeout { answered: 1, needed: 2 }));
    }
}

fn awaited(world: &World) -> Vec<chinwag_base::NodeId> {
    world.dht(1).awaited_members().collect()
}

#[test]
fn members_that_only_a_chunk_awaits_can_be_left_out() {
    let mut world = pair();
    world.hang(2);
    let except_for_chunks = |world: &World| Vec::from_iter(world.dht(1).awaited_members_except_for_chunks());

    let pin = Dot { replica: ReplicaId { node: node(1), generation: Generation::new(1) }, counter: 1 };
    let put_chunk =
        RecordOp::PutChunk { bytes: b"chunk"[..].into(), pin, may_be_stored: false, quorum: None };
    world.submit_for(1, put_chunk, TIMEOUT);
    world.run(ms(500));
    assert_eq!((awaited(&world), except_for_chunks(&world)), (vec![node(2)], vec![]));

    world.submit_for(1, put_blob(Quorum::ALL), TIMEOUT);
    world.run(ms(500));
    assert_eq!(except_for_chunks(&world), [node(2)]);
}

#[test]
fn a_chosen_quorum_outlasts_a_dropout() {
    for quorum in FIXED.into_iter().flat_map(|quorum| [quorum, quorum.awaiting_offline(true)]) {
        let mut world = pair();
        world.hang(2);
        let requests = submit_all(&mut world, quorum);
        world.run(ms(3_000));
        world.set_state(1, 2, MemberState::Suspect, true);
        world.run(ms(1_000));
        assert_eq!(world.dht(1).open_requests(), requests.len(), "{quorum:?}");
        assert_eq!(awaited(&world), [node(2)]);

        world.resume(2);
        world.set_state(1, 2, MemberState::Alive, false);
        world.run(ms(1_000));
        assert_held_by(&mut world, &requests, 2);
    }
}

#[test]
fn the_online_quorum_shrinks_to_the_members_that_answer() {
    let mut world = pair();
    world.hang(2);
    let requests = submit_all(&mut world, Quorum::ONLINE.awaiting_offline(true));
    world.run(ms(3_000));
    assert_eq!(world.dht(1).open_requests(), requests.len());
    world.set_state(1, 2, MemberState::Suspect, true);
    world.run(ms(100));
    assert_held_by(&mut world, &requests, 1);
}

#[test]
fn a_quorum_awaits_a_member_that_stops_before_or_during_the_request() {
    for quorum in FIXED {
        for stops_before in [true, false] {
            let mut world = pair();
            if stops_before {
                world.stop(2);
            }
            let requests = submit_all(&mut world, quorum.awaiting_offline(true));
            if !stops_before {
                world.stop(2);
            }
            world.run(ms(90_000));
            assert_eq!(world.dht(1).open_requests(), requests.len(), "{quorum:?}");
            assert_eq!(awaited(&world), [node(2)]);

            world.restart(2);
            world.run(ms(1_000));
            assert_held_by(&mut world, &requests, 2);
            assert_eq!(awaited(&world), []);
        }
    }
}

#[test]
fn an_unmet_quorum_ends_at_its_deadline_and_its_writes_stand() {
    let mut world = pair();
    world.stop(2);
    let requests = submit_all(&mut world, Quorum::ALL.awaiting_offline(true));
    world.run(TIMEOUT - ms(1));
    assert_eq!(world.dht(1).open_requests(), requests.len());
    assert_eq!(world.get(1, "written"), ["new"]);
    assert_eq!(world.get(1, "deleted"), [""; 0]);
    world.run(ms(1));
    assert_unmet(&mut world, &requests);
}

#[test]
fn a_quorum_that_awaits_no_offline_member_ends_once_too_few_are_online() {
    let mut world = pair();
    let requests = submit_all(&mut world, Quorum::ALL);
    world.stop(2);
    world.run(ms(100));
    assert_unmet(&mut world, &requests);
    assert_eq!(world.get(1, "deleted"), [""; 0]);
}

#[test]
fn any_member_that_returns_can_meet_a_number_while_another_one_hangs() {
    let mut world = World::with_nodes(3);
    world.stop(3);
    world.hang(2);
    let request = world.submit_for(1, put_blob(Quorum::of(2).awaiting_offline(true)), TIMEOUT);
    world.run(ms(10_000));
    world.restart(3);
    world.run(ms(1_000));
    assert_held_by(&mut world, &[request], 2);
}

#[test]
fn a_refusal_ends_only_a_wait_that_the_other_members_cannot_meet() {
    let mut world = World::with_nodes(3);
    world.measure_disk(2, 0);
    world.run(ms(1_000));
    world.stop(3);
    let [two, all] = [Quorum::of(2), Quorum::ALL]
        .map(|quorum| world.submit_for(1, put_blob(quorum.awaiting_offline(true)), TIMEOUT));
    world.run(ms(10_000));
    assert_eq!(world.take_reply(all).unwrap().result, Err(DhtError::Refused { why: Refusal::Full }));
    world.restart(3);
    world.run(ms(1_000));
    assert_held_by(&mut world, &[two], 2);
}

#[test]
fn a_delete_that_finds_nothing_awaits_the_member_that_has_the_record() {
    let mut world = World::with_nodes(2);
    world.stop(1);
    world.put(2, "ticket", "42");
    world.stop(2);
    world.restart(1);
    let request =
        world.submit_for(1, change("ticket", Edit::Delete, Quorum::ALL.awaiting_offline(true)), TIMEOUT);
    world.run(ms(10_000));
    world.restart(2);
    world.run(ms(1_000));
    assert_held_by(&mut world, &[request], 2);
    assert_eq!(world.get(2, "ticket"), [""; 0]);
}

#[test]
fn the_removal_of_the_missing_member_meets_a_wait_for_all() {
    let mut world = pair();
    world.hang(2);
    let requests = submit_all(&mut world, Quorum::ALL.awaiting_offline(true));
    world.run(ms(10_000));
    world.kill(2);
    world.run(ms(100));
    assert_held_by(&mut world, &requests, 1);
}

#[test]
fn a_cancelled_request_awaits_no_member() {
    let mut world = pair();
    world.stop(2);
    let request = world.submit_for(1, put_blob(Quorum::ALL.awaiting_offline(true)), TIMEOUT);
    world.run(ms(1_000));
    world.cancel(1, request);
    assert_eq!(awaited(&world), []);
    world.sent.clear();
    world.restart(2);
    world.run(ms(1_000));
    assert_eq!(world.sent.get("put"), None, "the operation has ended, so only a handoff copies the blob");
}
