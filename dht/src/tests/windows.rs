//! Transfers to a disk that flushes slowly: the batches follow time, and the link carries few chunks at once.

use super::world::*;
use crate::testing::{node, replica};
use crate::{Blob, Input, RecordKey, RecordOp, RequestId};
use chinwag_base::limits::{BLOB_BYTES_MAX, DISK_WINDOW_BYTES_MAX, HANDOFF_RECORDS_MAX, SENT_CHUNKS_MAX};
use chinwag_crdt::Dot;

/// Members on a LAN, whose batches take 60 ms.
fn slow_disks(members: u8) -> World {
    let mut world = World::with_nodes(members);
    world.one_way_latency = ms(1);
    world.flush_latency = ms(60);
    world
}

fn chunk(number: u8, len: usize) -> Blob {
    Blob::new(vec![number; len])
}

fn put_all(world: &mut World, count: u8, len: usize, version: u64) -> Vec<RequestId> {
    let pin = Dot::new(replica(1), version);
    let put =
        |number| RecordOp::PutChunk { bytes: chunk(number, len), pin, may_be_stored: false, quorum: None };
    (0..count).map(|number| world.submit(1, put(number))).collect()
}

fn batches_of(world: &World, member: u8) -> usize {
    world.batches.iter().filter(|(at, _)| *at == member).count()
}

fn chunks_sent_to(world: &World, member: u8) -> usize {
    world.blob_routes.iter().filter(|(_, to)| *to == member).count()
}

#[test]
fn the_chunks_of_a_put_share_two_batches_and_leave_a_few_at_a_time() {
    let mut world = slow_disks(2);
    let requests = put_all(&mut world, 64, 100, 1);
    assert_eq!(chunks_sent_to(&world, 2), SENT_CHUNKS_MAX);
    world.run(ms(130));
    assert!(requests.into_iter().all(|request| world.take_reply(request).unwrap().result.is_ok()));
    assert_eq!((batches_of(&world, 2), chunks_sent_to(&world, 2)), (2, 64));
}

#[test]
fn a_returning_member_stores_its_chunks_and_its_new_pins_in_few_batches() {
    let mut world = slow_disks(2);
    for version in [1, 2] {
        world.stop(2);
        put_all(&mut world, 200, 100, version);
        world.run(ms(1_000));
        world.batches.clear();
        world.restart(2);
        world.run(ms(2_000));
        let key = |number| RecordKey::Blob(chunk(number, 100).hash());
        assert!((0..200).all(|number| world.owners_agree(&key(number))));
        assert!(batches_of(&world, 2) <= 6, "{:?}", world.batches);
        assert_eq!(chunks_sent_to(&world, 2), 200);
    }
}

#[test]
fn a_disk_that_hangs_is_sent_no_more_than_its_window() {
    let mut world = slow_disks(2);
    world.stop(2);
    put_all(&mut world, 30, BLOB_BYTES_MAX, 1);
    world.run(ms(1_000));
    world.flush_latency = ms(8_000);
    world.restart(2);
    world.run(ms(4_000));
    // The window of a disk that hasn't shown its speed is a quarter of the largest.
    let window = DISK_WINDOW_BYTES_MAX / 4 / BLOB_BYTES_MAX;
    assert!((window..=window + HANDOFF_RECORDS_MAX).contains(&chunks_sent_to(&world, 2)));
}

#[test]
fn a_silent_owner_delays_no_put_and_its_chunks_leave_the_outbox() {
    let mut world = slow_disks(3);
    world.hang(3);
    let requests = put_all(&mut world, 64, 100, 1);
    world.run(ms(130));
    assert!(requests.into_iter().all(|request| world.take_reply(request).unwrap().result.is_ok()));
    assert_eq!(chunks_sent_to(&world, 3), 64);
}

#[test]
fn a_chunk_that_the_owner_has_costs_only_a_pin_and_its_reply() {
    let mut world = slow_disks(2);
    put_all(&mut world, 20, 100, 1);
    world.run(ms(1_000));
    world.sent.clear();
    let pin = Dot::new(replica(1), 2);
    for number in 0..20 {
        let bytes = chunk(number, 100);
        world.submit(1, RecordOp::PutChunk { bytes, pin, may_be_stored: true, quorum: None });
    }
    world.run(ms(130));
    assert_eq!((world.sent["pin"], world.sent["put reply"]), (20, 20));
    assert_eq!(world.sent.get("staged"), None);
}

#[test]
fn a_staged_chunk_is_not_a_stored_one() {
    let mut world = slow_disks(2);
    world.disk(2).full = true;
    let requests = put_all(&mut world, 20, 100, 1);
    world.run(ms(1_000));
    assert!(world.sent["staged"] > 0);
    for request in requests {
        let trace = world.take_reply(request).unwrap().trace;
        assert_eq!(trace.iter().filter(|attempt| attempt.status == crate::AttemptStatus::Stored).count(), 1);
    }
}

#[test]
fn a_full_queue_pauses_the_link_and_its_refused_chunk_is_sent_again() {
    let mut world = slow_disks(2);
    let requests = put_all(&mut world, 40, 100, 1);
    world.handle(0, Input::SendRefused { to: node(2) });
    world.run(ms(10));
    assert_eq!(chunks_sent_to(&world, 2), SENT_CHUNKS_MAX);
    world.run(ms(200));
    assert!(requests.into_iter().all(|request| world.take_reply(request).unwrap().result.is_ok()));
    assert_eq!(chunks_sent_to(&world, 2), 41);
}

#[test]
fn a_put_that_has_timed_out_sends_no_more_chunks() {
    let mut world = slow_disks(2);
    world.hang(2);
    let requests = put_all(&mut world, 40, 100, 1);
    world.run(ms(10_000));
    assert!(requests.into_iter().all(|request| world.take_reply(request).unwrap().result.is_err()));
    assert_eq!(chunks_sent_to(&world, 2), SENT_CHUNKS_MAX);
}

#[test]
fn a_large_batch_at_a_far_holder_makes_no_chunk_cross_the_link_twice() {
    let mut world = slow_disks(3);
    (1..=3).for_each(|member| world.measure_disk(member, 1 << 30));
    for (a, b, rtt_ms) in [(1, 2, 80), (1, 3, 81), (2, 3, 1)] {
        world.set_round_trip(a, b, ms(rtt_ms));
    }
    put_all(&mut world, 64, 100, 1);
    world.run(ms(2_000));
    assert_eq!(world.blob_routes.iter().filter(|(from, _)| *from == 1).count(), 64);
    assert_eq!([2, 3].map(|member| chunks_sent_to(&world, member)), [64, 64]);
}
