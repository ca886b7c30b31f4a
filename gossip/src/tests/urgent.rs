//! A node that has lost a push asks for it at once, without waiting for a turn.

use super::downlink::Downlink;
use super::hostile::deletion;
use super::order::{sent, write_for};
use super::replaced::forge_context;
use super::world::*;
use crate::{After, Config, Input, Message};
use chinwag_crdt::Clock;
use std::time::Duration;

const MS: Duration = Duration::from_millis(1);
const READER: usize = 0;
const WRITER: usize = 1;

/// A connected overlay with round trips of 20 ms, and without rounds that would find a lost push by chance.
fn overlay(peers: usize) -> World {
    let mut world = World::with(1 + peers, 1, Config { round: 600_000 * MS, ..Config::default() });
    world.conditions.latency_us = 10_000..=10_000;
    world.connect_all();
    world.run(2_000 * MS);
    world.traffic = Traffic::default();
    world
}

/// Makes a write whose push doesn't reach the reader.
fn lose_a_push(world: &mut World, value: &str) {
    world.conditions.lossy.insert((WRITER, READER));
    write_for(world, WRITER, WRITER, set("lost", value));
    world.conditions.lossy.clear();
}

fn time_until_the_lost_write_arrives(world: &mut World) -> Duration {
    world.run_until(60_000 * MS, "the lost write has arrived", |w| w.read(READER, "lost").is_some())
}

#[test]
fn one_lost_write_is_requested_from_three_peers_at_most() {
    const PEERS: usize = 10;
    let mut world = overlay(PEERS);
    lose_a_push(&mut world, "v");
    world.run(15 * MS);

    // Each of these pushes follows the lost write.
    for peer in 1..=PEERS {
        world.write(peer, vec![increment("beats", 1)]);
    }
    world.run(1_000 * MS);
    assert!(world.is_settled());
    assert_eq!(sent(&world, "want"), 3);
}

#[test]
fn unanswered_requests_do_not_delay_the_fetch_of_a_lost_push() {
    let mut world = overlay(4);
    for hanging in 2..=4 {
        world.stop(hanging);
        let bundles = vec![signed(deletion(dot(hanging, 1, 2)))];
        let message = Message::Push { bundles, after: After::default() };
        world.handle(READER, Input::Message { from: id(hanging), message });
    }
    world.run(300 * MS);
    assert_eq!(sent(&world, "want"), 3);

    lose_a_push(&mut world, "v");
    world.write(WRITER, vec![set("next", "v")]);
    let took = time_until_the_lost_write_arrives(&mut world);
    assert!(took < 100 * MS, "{took:?}");
}

fn carried_bytes(world: &World) -> usize {
    world.nodes[READER].downlink.as_ref().unwrap().carried_bytes()
}

/// The answer takes four seconds. Meanwhile another peer reports the write too.
#[test]
fn a_lost_write_that_is_arriving_is_not_requested_from_another_peer() {
    let mut world = overlay(2);
    world.nodes[READER].downlink = Some(Downlink::new(128));
    world.conditions.detours.insert((2, READER), 300 * MS);
    lose_a_push(&mut world, &"v".repeat(60_000));
    world.write(WRITER, vec![set("next", "v")]);

    world.run(20_000 * MS);
    assert!(world.is_settled());
    assert!(carried_bytes(&world) < 90_000, "{}", carried_bytes(&world));
}

/// Each of the pushes is held back, and its sender would answer with the chunk that is on its way.
#[test]
fn pushes_during_a_long_fetch_cause_no_second_copy() {
    let mut world = overlay(3);
    world.nodes[READER].downlink = Some(Downlink::new(128));
    for _ in 0..5 {
        lose_a_push(&mut world, &"v".repeat(60_000));
    }
    for _ in 0..20 {
        world.run(1_000 * MS);
        (1..=3).for_each(|peer| _ = world.write(peer, vec![increment("beats", 1)]));
    }

    world.run(20_000 * MS);
    assert!(world.is_settled());
    assert!(carried_bytes(&world) < 5 * 60_000 * 13 / 10, "{}", carried_bytes(&world));
}

/// A far peer has the turn, and lacks the lost write. That write must wait for one turn at most.
#[test]
fn the_sender_of_a_held_push_gets_the_next_turn() {
    const FAR: usize = 2;
    let mut times = Vec::new();
    for lost_after_ms in (2_000..4_000).step_by(250) {
        let mut world = World::unconnected(3, 1);
        for n in 0..60 {
            write_for(&mut world, FAR, FAR, set(&format!("k{n}"), &"v".repeat(30_000)));
        }
        world.connect(READER, WRITER);
        world.run(1_000 * MS);
        world.conditions.detours.insert((FAR, READER), 700 * MS);
        world.conditions.lossy.insert((READER, WRITER));
        world.connect(READER, FAR);
        world.run(lost_after_ms * MS);

        lose_a_push(&mut world, "v");
        world.write(WRITER, vec![set("next", "v")]);
        times.push(time_until_the_lost_write_arrives(&mut world));
    }
    assert!(times.iter().all(|took| *took < 2_200 * MS), "{times:?}");
}

/// The reader drops each fetched bundle, because a forged transfer covers a part of the first one.
#[test]
fn held_pushes_do_not_shorten_the_pause_after_a_dropped_queue() {
    let mut world = World::new(4, 27);
    world.crash(3);
    world.run(1_000 * MS);
    let mut clock = Clock::up_to(dot(WRITER, 1, 1));
    clock.insert(dot(3, 1, 1));
    forge_context(&mut world, clock);
    world.run(20 * MS);

    world.traffic = Traffic::default();
    world.write(WRITER, vec![set("claimed", "v"), set("first", "v")]);
    for _ in 0..20 {
        world.run(100 * MS);
        world.write(WRITER, vec![increment("beats", 1)]);
    }
    assert!((1..=6).contains(&sent(&world, "want")), "{}", sent(&world, "want"));
}

#[test]
fn a_held_push_causes_no_request_while_the_disk_is_full() {
    let mut world = overlay(1);
    world.set_disk_full(READER, true);
    world.conditions.fsync_us = 300_000..=300_000;
    world.write(WRITER, vec![set("refused", "v")]);
    world.run(400 * MS);

    lose_a_push(&mut world, "v");
    world.write(WRITER, vec![set("held", "v")]);
    world.run(5_000 * MS);
    assert_eq!(sent(&world, "want"), 0);
}
