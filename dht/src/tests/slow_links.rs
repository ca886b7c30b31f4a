//! A laptop away from three members at home: how often a chunk crosses its link.

use super::world::*;
use crate::message::{OfferedRecords, RpcId};
use crate::testing::{node, replica};
use crate::{AttemptStatus, Blob, Input, Message, RecordKey, RecordOp, Refusal};
use chinwag_base::Digest;
use chinwag_crdt::Dot;

const HOME: [u8; 3] = [1, 2, 3];
const LAPTOP: u8 = 4;
const CHUNKS: u8 = 20;

fn overlay() -> World {
    let mut world = World::with_nodes(4);
    (1..=LAPTOP).for_each(|n| world.measure_disk(n, 1 << 30));
    measure(&mut world);
    world
}

/// Member 1 is the nearest to the laptop, by a millisecond.
fn measure(world: &mut World) {
    for a in world.running_nodes() {
        for b in world.running_nodes().into_iter().filter(|b| a < *b) {
            world.set_round_trip(a, b, ms(if b == LAPTOP { 80 + u64::from(a) } else { 1 }));
        }
    }
}

fn key(chunk: u8) -> RecordKey {
    RecordKey::Blob(Blob::from([chunk]).hash())
}

fn put_chunk(chunk: u8, version: u64) -> RecordOp {
    let pin = Dot::new(replica(1), version);
    RecordOp::PutChunk { bytes: [chunk].into(), pin, may_be_stored: version > 1, quorum: None }
}

fn put_file(world: &mut World, n: u8, version: u64) {
    for chunk in 0..CHUNKS {
        assert!(world.execute_op(n, put_chunk(chunk, version)).0.result.is_ok());
    }
    world.run(ms(4_000));
}

/// The number of chunks that the laptop has sent, and received.
fn crossings(world: &World) -> [usize; 2] {
    let sent = world.blob_routes.iter().filter(|(from, _)| *from == LAPTOP).count();
    [sent, world.blob_routes.iter().filter(|(_, to)| *to == LAPTOP).count()]
}

fn has_file(world: &World, n: u8) -> bool {
    (0..CHUNKS).all(|chunk| world.holders(&key(chunk)).contains(&n))
}

/// The laptop returns, and lacks a file.
fn returning_laptop() -> World {
    let mut world = overlay();
    world.stop(LAPTOP);
    put_file(&mut world, 1, 1);
    world.restart(LAPTOP);
    measure(&mut world);
    world
}

#[test]
fn a_put_sends_one_copy_to_far_owners() {
    // The second version begins with pins, and none of its chunks is stored either.
    for version in [1, 2] {
        let mut world = overlay();
        put_file(&mut world, LAPTOP, version);
        assert_eq!(crossings(&world), [CHUNKS.into(), 0]);
        assert!(HOME.iter().all(|n| has_file(&world, *n)));
    }
}

#[test]
fn a_full_laptop_sends_one_copy_too() {
    let mut world = overlay();
    world.measure_disk(LAPTOP, 0);
    put_file(&mut world, LAPTOP, 1);
    assert_eq!(crossings(&world), [CHUNKS.into(), 0]);
}

#[test]
fn noise_in_the_round_trips_keeps_the_first_holder() {
    let mut world = overlay();
    for (chunk, nearest) in HOME.into_iter().enumerate() {
        world.set_round_trip(nearest, LAPTOP, ms(79 - chunk as u64));
        world.execute_op(LAPTOP, put_chunk(chunk as u8, 1));
    }
    let holders: Vec<u8> =
        world.blob_routes.iter().filter(|route| route.0 == LAPTOP).map(|route| route.1).collect();
    assert_eq!(holders, [holders[0]; 3]);
}

#[test]
fn a_chunk_for_two_laptops_passes_through_neither() {
    let mut world = World::with_nodes(3);
    for (a, b, rtt_ms) in [(1, 2, 80), (1, 3, 80), (2, 3, 160)] {
        world.set_round_trip(a, b, ms(rtt_ms));
    }
    put_file(&mut world, 1, 1);
    assert!(has_file(&world, 2) && has_file(&world, 3));
    assert!(world.blob_routes.iter().all(|(from, _)| *from == 1));
}

#[test]
fn a_transfer_from_the_laptop_delays_no_handoff_at_home() {
    let mut world = overlay();
    [2, LAPTOP].into_iter().for_each(|n| world.stop(n));
    put_file(&mut world, 1, 1);
    [2, LAPTOP].into_iter().for_each(|n| world.restart(n));
    measure(&mut world);
    for _ in 0..8 {
        world.handle(1, Input::PartialFrame { from: node(LAPTOP) });
        world.run(ms(500));
    }
    assert!(has_file(&world, 2));
}

#[test]
fn a_member_with_a_near_owner_sends_each_copy_itself() {
    let mut world = overlay();
    put_file(&mut world, 2, 1);
    assert!(world.blob_routes.iter().all(|(from, _)| *from == 2) && !world.sent.contains_key("pin"));
}

#[test]
fn owners_get_the_bytes_if_the_holder_fails() {
    let faults: [fn(&mut World); 4] = [
        |world| world.hang(1),
        |world| world.disk(1).full = true,
        |world| world.disk(1).unreadable = true,
        |world| [2, 3].into_iter().for_each(|n| world.link(1, n, false)),
    ];
    for (number, fault) in faults.into_iter().enumerate() {
        let mut world = overlay();
        // This makes it the first holder.
        world.set_round_trip(1, LAPTOP, ms(40));
        fault(&mut world);
        assert!(world.execute_op(LAPTOP, put_chunk(0, 1)).0.result.is_ok(), "fault {number}");
        world.run(ms(500));
        assert!(world.holders(&key(0)).is_superset(&[2, 3].into()), "fault {number}");
    }
}

#[test]
fn a_file_that_was_put_offline_leaves_the_laptop_once() {
    let mut world = overlay();
    HOME.into_iter().for_each(|n| world.stop(n));
    put_file(&mut world, LAPTOP, 1);
    HOME.into_iter().for_each(|n| world.restart(n));
    measure(&mut world);
    world.run(ms(8_000));
    assert!(HOME.iter().all(|n| has_file(&world, *n)));
    assert_eq!(crossings(&world), [CHUNKS.into(), 0]);
}

#[test]
fn a_returning_member_gets_each_chunk_once() {
    let mut world = returning_laptop();
    world.run(ms(4_000));
    assert!(has_file(&world, LAPTOP));
    assert_eq!(crossings(&world), [0, CHUNKS.into()]);
}

/// The laptop has asked a far member for a file, and the two other owners turn out to be near.
fn laptop_with_a_far_sender() -> (World, u8) {
    let mut world = returning_laptop();
    world.run_until(ms(4_000), "a first chunk", |world| crossings(world)[1] > 0);
    let (first, _) = *world.blob_routes.last().unwrap();
    HOME.into_iter().filter(|n| *n != first).for_each(|n| world.set_round_trip(n, LAPTOP, ms(9)));
    (world, first)
}

#[test]
fn a_near_owner_waits_for_a_far_sender_that_is_fast() {
    let (mut world, first) = laptop_with_a_far_sender();
    // The transfer lasts for seconds, and the deferred offers are examined during it.
    world.disk_latency = ms(300);
    world.run(ms(1_500));
    assert!(!has_file(&world, LAPTOP));
    world.run(ms(8_500));
    assert!(has_file(&world, LAPTOP));
    assert!(world.blob_routes.iter().all(|(from, to)| *to != LAPTOP || *from == first));
}

#[test]
fn a_near_owner_overtakes_a_far_sender_that_is_slow() {
    let (mut world, first) = laptop_with_a_far_sender();
    world.hang(first);
    for _ in 0..6 {
        world.handle(usize::from(LAPTOP) - 1, Input::PartialFrame { from: node(first) });
        world.run(ms(500));
    }
    assert!(has_file(&world, LAPTOP));
}

#[test]
fn the_nearest_other_owner_continues_for_a_sender_that_stalls() {
    let mut world = returning_laptop();
    world.run_until(ms(4_000), "a first chunk", |world| crossings(world)[1] > 0);
    let (first, _) = *world.blob_routes.last().unwrap();
    world.hang(first);
    world.run_until(ms(7_000), "the file", |world| has_file(world, LAPTOP));
    let next = HOME.into_iter().find(|n| *n != first);
    assert_eq!(world.blob_routes.last().map(|(from, _)| *from), next);
    assert_eq!(crossings(&world), [0, CHUNKS.into()]);
}

#[test]
fn a_deferred_offer_outlasts_the_timeout_of_its_session() {
    let mut world = returning_laptop();
    world.run_until(ms(4_000), "a first chunk", |world| crossings(world)[1] > 0);
    let (first, _) = *world.blob_routes.last().unwrap();
    world.hang(first);
    for _ in 0..20 {
        world.handle(usize::from(LAPTOP) - 1, Input::PartialFrame { from: node(first) });
        world.run(ms(1_000));
    }
    assert!(world.blob_routes.iter().all(|(from, to)| *to != LAPTOP || *from == first));
    let offers = world.sent["offer"];
    world.run_until(ms(7_000), "the file", |world| has_file(world, LAPTOP));
    assert_eq!(world.sent["offer"], offers);
}

#[test]
fn an_offer_that_arrives_in_parts_waits_for_the_put_of_another_member() {
    let mut world = overlay();
    let laptop = usize::from(LAPTOP) - 1;
    let records = OfferedRecords(vec![(key(0).id(), Digest::default())]);
    world.handle(laptop, Input::PartialFrame { from: node(1) });
    world.handle(laptop, Input::PartialFrame { from: node(2) });
    let message = Message::Offer { rpc: RpcId(1), records, leaving: false };
    world.handle(laptop, Input::Message { from: node(2), message });
    world.run(ms(1_500));
    assert!(!world.sent.contains_key("missing"));
    world.run(ms(1_500));
    assert_eq!(world.sent["missing"], 1);
}

#[test]
fn an_owner_is_not_late_while_its_bytes_arrive_in_either_direction() {
    for has_progress in [true, false] {
        for op in [put_chunk(1, 1), RecordOp::Get { key: key(0), quorum: None }] {
            let mut world = World::with_nodes(2);
            world.disk(2).full = true;
            world.execute_op(1, put_chunk(0, 1));
            world.disk(2).full = false;
            world.hang(1);
            let is_put = matches!(op, RecordOp::PutChunk { .. });
            // The request ends before the silence after its last bytes has made the owner late.
            let request = world.submit_for(2, op, ms(3_000));
            for _ in 0..if has_progress { 50 } else { 0 } {
                let progress = Input::Message { from: node(1), message: Message::Progress };
                world.handle(1, if is_put { progress } else { Input::PartialFrame { from: node(1) } });
                world.run(ms(100));
            }
            world.run(ms(6_000));
            let trace = world.take_reply(request).unwrap().trace;
            assert_eq!(trace.iter().any(|attempt| attempt.status == AttemptStatus::Late), !has_progress);
        }
    }
}

#[test]
fn a_metered_member_gets_only_pins_and_catches_up_afterwards() {
    let mut world = overlay();
    assert!(world.execute_op(1, put_chunk(0, 1)).0.result.is_ok());
    world.run(ms(500));
    world.set_metered(LAPTOP, true);
    world.run(ms(500));
    put_file(&mut world, 1, 2);
    world.run(ms(130_000));
    assert_eq!(crossings(&world), [0, 1]);
    assert!(world.dht(LAPTOP).store().is_pinned(&key(0).id(), Dot::new(replica(1), 2)));
    world.set_metered(LAPTOP, false);
    world.run(ms(3_000));
    assert!(has_file(&world, LAPTOP));
    assert_eq!(crossings(&world), [0, CHUNKS.into()]);
}

#[test]
fn a_metered_member_hands_no_chunk_off_and_ends_a_wait_and_a_leave() {
    let mut world = overlay();
    world.set_metered(LAPTOP, true);
    HOME.into_iter().for_each(|n| world.stop(n));
    put_file(&mut world, LAPTOP, 1);
    world.restart(1);
    world.run(ms(3_000));

    let since = world.now();
    for _ in 0..3 {
        world.handle(0, Input::CheckHandoffs { since });
        world.run(ms(1_000));
    }
    let progress = world.dht(1).handoffs_since(since);
    assert_eq!((progress.unfinished, progress.full), ([].into(), [node(LAPTOP)].into()));

    world.set_leaving(LAPTOP, true);
    world.run(ms(3_000));
    assert_eq!(world.dht(LAPTOP).leave_refusal(), Some((node(LAPTOP), Refusal::Full)));
    world.set_leaving(LAPTOP, false);
    world.run(ms(130_000));
    assert_eq!(crossings(&world), [0, 0]);

    world.set_metered(LAPTOP, false);
    world.run(ms(3_000));
    assert!(has_file(&world, 1));
}
