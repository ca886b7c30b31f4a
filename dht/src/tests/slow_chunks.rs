//! A laptop gets or puts a chunk that takes longer than its timeout. The world delivers whole messages, so a
//! slow member is suspended, and the test reports the parts of its frame.

use super::world::*;
use crate::message::{GetResult, RpcId};
use crate::testing::{NOW, node, replica};
use crate::{Blob, DhtError, Input, Message, Outcome, Quorum, Record, RecordKey, RecordOp, Reply, RequestId};
use chinwag_base::MemberState;
use chinwag_base::limits::{BLOB_BYTES_MAX, CHUNK_OPERATION_MS_MAX, CHUNK_REQUEST_MS_MAX};
use chinwag_crdt::Dot;
use std::time::Duration;

const HOME: [u8; 2] = [1, 2];
const LAPTOP: u8 = 3;
const TIMEOUT: Duration = Duration::from_secs(60);
const FAR: Duration = ms(80);
const NEAR: Duration = ms(1);
/// The interval of the parts of a frame.
const STEP: Duration = ms(500);

fn chunk() -> Blob {
    Blob::from([7])
}

fn get_chunk() -> RecordOp {
    RecordOp::GetChunk { hash: chunk().hash() }
}

fn put_chunk(quorum: Option<Quorum>) -> RecordOp {
    RecordOp::PutChunk { bytes: chunk(), pin: Dot::new(replica(1), 1), may_be_stored: false, quorum }
}

/// Member 1 is the nearer one, and so the first holder of the laptop's puts.
fn overlay(round_trip: Duration) -> World {
    let mut world = World::with_nodes(3);
    (1..=LAPTOP).for_each(|n| world.measure_disk(n, 1 << 30));
    world.set_round_trip(1, 2, NEAR);
    world.set_round_trip(1, LAPTOP, round_trip);
    world.set_round_trip(2, LAPTOP, 2 * round_trip);
    world
}

/// The laptop has no room, and lacks the chunk. Also returns the owners, in the order in which it asks them.
fn overlay_with_chunk(round_trip: Duration) -> (World, [u8; 2]) {
    let mut world = overlay(round_trip);
    world.measure_disk(LAPTOP, 0);
    world.run(ms(500));
    assert!(world.execute_op(1, put_chunk(None)).0.result.is_ok());
    world.run(ms(500));
    let mut owners = world.ranking(&RecordKey::Blob(chunk().hash()));
    owners.retain(|n| *n != LAPTOP);
    (world, owners.try_into().unwrap())
}

fn bytes_from(n: u8) -> Input {
    Input::PartialFrame { from: node(n) }
}

fn bytes_to(n: u8) -> Input {
    Input::Message { from: node(n), message: Message::Progress }
}

/// Passes these inputs to member `at` in each step, for this long.
fn repeat_for(world: &mut World, at: u8, inputs: &[Input], time: Duration) {
    for _ in 0..time.as_millis() / STEP.as_millis() {
        inputs.iter().for_each(|input| world.handle(usize::from(at) - 1, input.clone()));
        world.run(STEP);
    }
}

/// Passes these inputs to the laptop in each step, until the request is answered. Returns the time too.
fn repeat_until_reply(world: &mut World, request: RequestId, inputs: &[Input]) -> (Reply, Duration) {
    let began = world.now();
    loop {
        repeat_for(world, LAPTOP, inputs, STEP);
        let took = world.now().since(began);
        assert!(took < 2 * ms(CHUNK_OPERATION_MS_MAX), "no reply");
        if let Some(reply) = world.take_reply(request) {
            return (reply, took);
        }
    }
}

fn is_found(reply: &Reply) -> bool {
    matches!(reply.result, Ok(Outcome::Found(Some(_))))
}

#[test]
fn a_get_asks_once_for_a_chunk_that_takes_five_minutes() {
    let (mut world, [first, _]) = overlay_with_chunk(FAR);
    world.hang(first);
    let request = world.submit_for(LAPTOP, get_chunk(), TIMEOUT);
    repeat_for(&mut world, LAPTOP, &[bytes_from(first)], 5 * TIMEOUT);
    world.resume(first);
    let (reply, _) = repeat_until_reply(&mut world, request, &[]);
    assert!(is_found(&reply), "{reply:?}");
    assert_eq!(world.sent["get"], 1);
}

#[test]
fn a_put_sends_once_a_chunk_that_takes_five_minutes() {
    let mut world = overlay(FAR);
    world.hang(1);
    let request = world.submit_for(LAPTOP, put_chunk(None), TIMEOUT);
    repeat_for(&mut world, LAPTOP, &[bytes_to(1)], 5 * TIMEOUT);
    world.resume(1);
    let (reply, _) = repeat_until_reply(&mut world, request, &[]);
    assert!(reply.result.is_ok(), "{reply:?}");
    assert_eq!(world.blob_routes.iter().filter(|(from, _)| *from == LAPTOP).count(), 1);
}

#[test]
fn a_put_waits_for_an_owner_that_slowly_fetches_from_the_first_holder() {
    let mut world = overlay(FAR);
    let request = world.submit_for(LAPTOP, put_chunk(Some(Quorum::ALL)), TIMEOUT);
    world.run_until(ms(1_000), "the pin", |world| world.sent.contains_key("pin"));
    world.hang(1);
    repeat_for(&mut world, 2, &[bytes_from(1)], 5 * TIMEOUT);
    world.resume(1);
    let (reply, _) = repeat_until_reply(&mut world, request, &[]);
    assert!(reply.result.is_ok(), "{reply:?}");
    assert_eq!(world.blob_routes, [(LAPTOP, 1), (1, 2)]);
}

#[test]
fn a_handoff_sends_once_a_chunk_that_takes_five_minutes() {
    let (mut world, _) = overlay_with_chunk(FAR);
    world.stop(2);
    world.blob_routes.clear();
    world.measure_disk(LAPTOP, 1 << 30);
    world.run_until(ms(4_000), "the chunk", |world| !world.blob_routes.is_empty());
    let offers = world.sent["offer"];
    world.hang(LAPTOP);
    repeat_for(&mut world, 1, &[bytes_to(LAPTOP)], 5 * TIMEOUT);
    assert_eq!(world.sent["offer"], offers, "the session has not begun again");
    world.resume(LAPTOP);
    world.run(ms(4_000));
    assert_eq!(world.blob_routes, [(1, LAPTOP)]);
}

#[test]
fn an_owner_that_hangs_delays_a_get_by_a_fraction_of_a_second() {
    for (round_trip, is_metered) in [(NEAR, false), (FAR, false), (NEAR, true)] {
        let (mut world, [first, _]) = overlay_with_chunk(round_trip);
        world.set_metered(LAPTOP, is_metered);
        world.hang(first);
        let (reply, took) = world.execute_op(LAPTOP, get_chunk());
        assert!(is_found(&reply) && took <= ms(341), "{took:?}: {reply:?}");
    }
}

#[test]
fn an_owner_that_hangs_within_a_chunk_is_replaced_after_a_short_pause() {
    for moved_for in [ms(2_000), TIMEOUT] {
        for (round_trip, is_suspect, pause_max) in
            [(NEAR, false, 1_000), (FAR, false, 4_000), (FAR, true, 500)]
        {
            let (mut world, [first, _]) = overlay_with_chunk(round_trip);
            world.hang(first);
            let request = world.submit_for(LAPTOP, get_chunk(), TIMEOUT);
            repeat_for(&mut world, LAPTOP, &[bytes_from(first)], moved_for);
            if is_suspect {
                // Membership suspects a member after a second of silence at the earliest.
                world.run(STEP);
                world.set_state(LAPTOP, first, MemberState::Suspect, false);
            }
            let (reply, took) = repeat_until_reply(&mut world, request, &[]);
            assert!(is_found(&reply) && took <= ms(pause_max), "{took:?}: {reply:?}");
        }
    }
}

#[test]
fn a_suspect_whose_chunk_is_arriving_is_not_replaced() {
    let (mut world, [first, _]) = overlay_with_chunk(FAR);
    world.hang(first);
    let request = world.submit_for(LAPTOP, get_chunk(), TIMEOUT);
    repeat_for(&mut world, LAPTOP, &[bytes_from(first)], ms(2_000));
    world.set_state(LAPTOP, first, MemberState::Suspect, false);
    repeat_for(&mut world, LAPTOP, &[bytes_from(first)], ms(10_000));
    assert!(world.take_reply(request).is_none(), "the second owner would have answered");
}

/// The laptop has slept, so its peers have closed their connections. They are still alive.
fn get_without_connections() -> (World, [u8; 2], RequestId) {
    let (mut world, owners) = overlay_with_chunk(NEAR);
    // As an owner, the laptop has an answer at once: its own, without the chunk.
    world.measure_disk(LAPTOP, 1 << 30);
    owners.into_iter().for_each(|owner| world.link(LAPTOP, owner, false));
    let request = world.submit_for(LAPTOP, get_chunk(), TIMEOUT);
    world.run(ms(1_000));
    (world, owners, request)
}

#[test]
fn a_get_waits_for_the_connection_to_an_owner_that_is_alive() {
    let (mut world, [first, _], request) = get_without_connections();
    world.link(LAPTOP, first, true);
    let (reply, _) = repeat_until_reply(&mut world, request, &[]);
    assert!(is_found(&reply), "{reply:?}");
}

#[test]
fn an_owner_that_connects_is_asked_only_when_the_bytes_of_the_other_stop() {
    let (mut world, [first, second], request) = get_without_connections();
    world.link(LAPTOP, first, true);
    world.hang(first);
    repeat_for(&mut world, LAPTOP, &[bytes_from(first)], STEP);
    world.link(LAPTOP, second, true);
    repeat_for(&mut world, LAPTOP, &[bytes_from(first)], TIMEOUT);
    assert!(world.take_reply(request).is_none());

    let (reply, took) = repeat_until_reply(&mut world, request, &[]);
    assert!(is_found(&reply) && took <= ms(4_000), "{took:?}: {reply:?}");
}

#[test]
fn owners_that_hang_cost_one_timeout_whatever_other_members_send() {
    for op in [get_chunk(), put_chunk(Some(Quorum::ALL))] {
        let mut world = overlay(FAR);
        world.hang(1);
        let request = world.submit_for(LAPTOP, op, TIMEOUT);
        world.run(ms(5_000));
        let (reply, took) = repeat_until_reply(&mut world, request, &[bytes_from(2), bytes_to(2)]);
        assert!(matches!(reply.result, Err(DhtError::Timeout { .. })), "{reply:?}");
        assert_eq!(ms(5_000) + took, TIMEOUT);
    }
}

#[test]
fn a_get_fails_one_timeout_after_its_last_bytes() {
    let (mut world, [first, second]) = overlay_with_chunk(FAR);
    HOME.into_iter().for_each(|n| world.hang(n));
    let request = world.submit_for(LAPTOP, get_chunk(), TIMEOUT);
    repeat_for(&mut world, LAPTOP, &[bytes_from(first)], 2 * TIMEOUT);
    // The second owner is asked during this pause, and its bytes count too.
    world.run(TIMEOUT / 2);
    repeat_for(&mut world, LAPTOP, &[bytes_from(second)], 2 * TIMEOUT);
    let (reply, took) = repeat_until_reply(&mut world, request, &[]);
    assert!(matches!(reply.result, Err(DhtError::Timeout { .. })), "{reply:?}");
    assert_eq!(STEP + took, TIMEOUT);
}

#[test]
fn a_plain_get_keeps_its_deadline_while_bytes_arrive() {
    let (mut world, [first, _]) = overlay_with_chunk(FAR);
    world.hang(first);
    let get = RecordOp::Get { key: RecordKey::Blob(chunk().hash()), quorum: None };
    let request = world.submit_for(LAPTOP, get, TIMEOUT);
    let (reply, took) = repeat_until_reply(&mut world, request, &[bytes_from(first)]);
    assert!(matches!(reply.result, Err(DhtError::Timeout { .. })), "{reply:?}");
    assert_eq!(took, TIMEOUT);
}

#[test]
fn an_owner_that_trickles_for_ever_is_replaced() {
    let (mut world, [first, _]) = overlay_with_chunk(FAR);
    world.hang(first);
    let request = world.submit_for(LAPTOP, get_chunk(), TIMEOUT);
    let (reply, took) = repeat_until_reply(&mut world, request, &[bytes_from(first)]);
    assert!(is_found(&reply), "{reply:?}");
    assert_eq!(took, ms(CHUNK_REQUEST_MS_MAX) + STEP);
}

#[test]
fn owners_that_trickle_for_ever_are_too_slow_even_if_they_reconnect() {
    let (mut world, _) = overlay_with_chunk(FAR);
    HOME.into_iter().for_each(|n| world.hang(n));
    let request = world.submit_for(LAPTOP, get_chunk(), TIMEOUT);
    // Each new connection repeats the request.
    let inputs = HOME.map(|n| [Input::ConnectionReplaced { peer: node(n) }, bytes_from(n)]).concat();
    let (reply, took) = repeat_until_reply(&mut world, request, &inputs);
    assert_eq!((reply.result, took), (Err(DhtError::TooSlow), ms(CHUNK_OPERATION_MS_MAX) + TIMEOUT));
}

#[test]
fn a_get_whose_answer_was_dropped_does_not_wait_for_the_end_of_other_transfers() {
    let (mut world, [first, _]) = overlay_with_chunk(FAR);
    world.hang(first);
    let request = world.submit_for(LAPTOP, get_chunk(), 2 * TIMEOUT);
    let other = Record::blob(Blob::new(vec![0; BLOB_BYTES_MAX]), node(first), NOW);
    let message = Message::GetReply { rpc: RpcId(0), result: GetResult::Record(other) };
    let inputs = [bytes_from(first), Input::Message { from: node(first), message }];
    let (reply, took) = repeat_until_reply(&mut world, request, &inputs);
    assert!(is_found(&reply) && took <= TIMEOUT + 2 * STEP, "{took:?}: {reply:?}");
}
