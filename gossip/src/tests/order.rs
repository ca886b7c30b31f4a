//! A node applies a write only after the writes that its writer had seen.

use super::damage::damage_row;
use super::hostile::deletion;
use super::replaced::forge_context;
use super::transfer::settle;
use super::world::*;
use crate::{After, Config, Event, Input, Message, Path, Wait};
use chinwag_base::limits::{AFTER_DOTS_MAX, HELD_BYTES_MAX, STAGED_ENTRIES_MAX};
use chinwag_base::{Digest, codec};
use chinwag_crdt::{ChangeKind, Clock, Op};
use std::time::Duration;

const MS: Duration = Duration::from_millis(1);
const A: usize = 0;
const B: usize = 1;
const C: usize = 2;

/// What a node has shown, such as `["note=one", "del note"]`. A conflict has a `!` at its end.
pub(super) fn shown(world: &World, node: usize) -> Vec<String> {
    let mut lines = Vec::new();
    for (_, _, event) in world.events.iter().filter(|(_, at, _)| *at == node) {
        let Event::Applied { change, path, .. } = event else { continue };
        let key = &change.key;
        lines.push(match &change.what {
            _ if matches!(path, Path::Transferred { .. }) => format!("transfer {key}"),
            ChangeKind::Set { value, concurrent: false, .. } => format!("{key}={}", value.as_text().unwrap()),
            ChangeKind::Set { value, .. } => format!("{key}={}!", value.as_text().unwrap()),
            ChangeKind::Deleted { .. } => format!("del {key}"),
            other => format!("{other:?}"),
        });
    }
    lines
}

/// Makes a write, and runs until `reader` has it.
pub(super) fn write_for(world: &mut World, writer: usize, reader: usize, op: Op) {
    let request = world.write(writer, vec![op]);
    world.run_until(1_000 * MS, "the write is durable", |w| w.reply(request).is_some());
    let dot = world.written(request).token[0];
    world.run_until(1_000 * MS, "the reader has it", |w| w.gossip(reader).replica().clock().covers(dot));
}

/// Three nodes that have met, with steady times and no exchange that would get in the way of a scene.
fn quiet_world(seed: u64) -> World {
    let config = Config { round: 60_000 * MS, difference_timeout: 5_000 * MS, ..Config::default() };
    let mut world = World::with(3, seed, config);
    world.conditions.latency_us = 1_000..=1_000;
    world.conditions.fsync_us = 1_000..=1_000;
    world.connect_all();
    world.run(6_000 * MS);
    world
}

pub(super) fn sent(world: &World, name: &str) -> usize {
    world.traffic.by_name.get(name).copied().unwrap_or(0)
}

#[test]
fn a_returning_node_applies_the_turns_of_two_writers_in_order() {
    let mut world = World::new(3, 1);
    world.partition(&[C]);
    for (turn, value) in ["one", "two", "three", "four"].into_iter().enumerate() {
        write_for(&mut world, turn % 2, 1 - turn % 2, set("note", value));
    }
    world.connect_all();
    settle(&mut world);
    assert_eq!(shown(&world, C), ["note=one", "note=two", "note=three", "note=four"]);
}

#[test]
fn a_push_that_overtakes_a_write_to_another_key_waits_for_it_without_a_fetch() {
    let mut world = quiet_world(2);
    world.conditions.detours.insert((A, C), 30 * MS);
    write_for(&mut world, A, B, set("question", "lunch?"));
    let answer = world.write_and_wait(B, vec![set("answer", "yes")], Wait::All, None);
    world.run(15 * MS);
    assert_eq!(shown(&world, C), [""; 0]);
    assert!(world.reply(answer).is_none(), "a held write is not acknowledged");
    world.run(30 * MS);
    assert_eq!(shown(&world, C), ["question=lunch?", "answer=yes"]);
    assert!(world.written(answer).met);
    assert_eq!(sent(&world, "want"), 0);
}

/// The second set removes no dot, because the delete has left none. So only its list shows the order.
#[test]
fn a_set_waits_for_the_delete_of_another_writer_that_was_lost() {
    let mut world = quiet_world(3);
    write_for(&mut world, A, B, set("door", "1"));
    world.conditions.lossy.insert((B, C));
    write_for(&mut world, B, A, delete("door"));
    write_for(&mut world, A, C, set("door", "2"));
    assert_eq!(shown(&world, C), ["door=1", "del door", "door=2"]);
    assert_eq!(sent(&world, "want"), 1);
}

#[test]
fn the_first_push_after_a_restart_waits_for_the_writes_of_the_earlier_process() {
    let mut world = quiet_world(4);
    write_for(&mut world, A, C, set("door", "1"));
    world.cut(B, C);
    world.conditions.lossy.insert((A, C));
    write_for(&mut world, A, B, delete("door"));
    world.conditions.lossy.clear();
    world.crash(A);
    world.start(A);
    // The push arrives before the first exchange has found the difference.
    world.conditions.detours.insert((C, A), 20 * MS);
    world.connect(A, C);
    write_for(&mut world, A, C, set("door", "2"));
    assert_eq!(shown(&world, C), ["door=1", "del door", "door=2"]);
}

#[test]
fn the_first_push_after_a_restart_is_applied_at_once_by_a_node_in_sync() {
    let mut world = quiet_world(5);
    write_for(&mut world, A, C, set("door", "1"));
    world.crash(A);
    world.start(A);
    world.connect_all();
    world.run(10 * MS);
    world.write(A, vec![set("door", "2")]);
    // The write to the journal, one hop, and the receiver's fsync.
    assert_eq!(world.run_until(1_000 * MS, "all have it", |w| w.is_settled()), MS / 10 + 2 * MS);
}

#[test]
fn a_relay_forwards_a_bundle_that_it_holds_and_each_node_keeps_the_order() {
    let mut world = World::unconnected(4, 6);
    world.conditions.latency_us = 1_000..=1_000;
    for node in 1..4 {
        world.connect(node - 1, node);
    }
    world.run(3_000 * MS);
    world.conditions.lossy.insert((1, 2));
    write_for(&mut world, 0, 1, set("question", "lunch?"));
    world.conditions.lossy.clear();
    world.write(1, vec![set("answer", "yes")]);
    world.run(20 * MS);
    assert!(world.gossip(2).held_bytes() > 0 && world.gossip(3).held_bytes() > 0);
    world.run_until(150 * MS, "all have both", |w| w.is_settled());
    for node in 0..4 {
        assert_eq!(shown(&world, node), ["question=lunch?", "answer=yes"]);
    }
}

#[test]
fn a_push_names_only_the_writes_that_no_other_one_follows() {
    let nodes = 12;
    let mut world = World::new(nodes, 7);
    world.run(500 * MS);
    let push_bytes = |world: &mut World, writer: usize| {
        world.traffic = Traffic::default();
        world.write(writer, vec![set(&format!("k{writer:02}"), "v")]);
        world.run(20 * MS);
        world.traffic.longest["push"]
    };
    let with_no_dot = push_bytes(&mut world, 0);
    for writer in 1..nodes {
        assert_eq!(push_bytes(&mut world, writer), with_no_dot + 9, "the write before follows all others");
    }
    assert_eq!(sent(&world, "want"), 0);
}

#[test]
fn a_digest_replaces_a_long_list_only_when_the_receivers_have_that_clock() {
    const NODES: usize = 12;
    let mut world = World::new(NODES, 17);
    world.run(500 * MS);
    let mut all_write_after = |pause: Duration| {
        world.run(pause);
        world.traffic = Traffic::default();
        for node in 0..NODES {
            world.write(node, vec![increment(&format!("k{node:02}"), 1)]);
        }
        world.run_until(20 * MS, "all have all", |w| w.is_settled());
        assert_eq!(sent(&world, "want"), 0);
        world.traffic.longest["push"]
    };
    let with_no_dot = all_write_after(Duration::ZERO);
    assert_eq!(all_write_after(Duration::ZERO), with_no_dot + 9 * (NODES - 1));
    assert_eq!(all_write_after(500 * MS), with_no_dot + 16);
}

/// B is connected to all. It relays its own bundles and those of authors that it has made up.
#[test]
fn invented_lists_that_honest_members_relay_take_no_room_from_other_authors() {
    const D: usize = 3;
    let mut world = World::new(4, 18);
    world.conditions.latency_us = 1_000..=1_000;
    world.run(2_000 * MS);
    world.stop(B);
    for n in 1..=4_000 {
        let author = if n % 2 == 0 { B } else { 9 };
        world.nodes[B].durable.insert(dot(author, 1 + n, 1));
        let bundles = vec![signed(deletion(dot(author, 1 + n, 1)))];
        let message = Message::Relay { bundles, after: After::Writes(vec![dot(B, 1, 7).into()]) };
        world.handle(if n % 4 < 2 { A } else { D }, Input::Message { from: id(B), message });
    }
    world.run(10 * MS);
    assert!((HELD_BYTES_MAX / 2..=HELD_BYTES_MAX).contains(&world.gossip(C).held_bytes()));
    world.conditions.detours.insert((A, C), 15 * MS);
    write_for(&mut world, A, D, set("question", "lunch?"));
    world.write(D, vec![set("answer", "yes")]);
    world.run(25 * MS);
    assert_eq!(shown(&world, C), ["question=lunch?", "answer=yes"]);
}

#[test]
fn a_relay_forwards_the_true_copy_of_a_write_after_one_with_an_invented_list() {
    const D: usize = 3;
    let mut world = World::unconnected(4, 19);
    world.conditions.latency_us = 1_000..=1_000;
    world.conditions.fsync_us = 1_000..=1_000;
    [A, B, D].into_iter().for_each(|node| world.connect(node, C));
    world.run(2_000 * MS);
    world.write(A, vec![set("k", "1")]);
    world.run(MS);
    let bundles = vec![world.gossip(A).replica().bundle(dot(A, 1, 1)).unwrap().clone()];
    let message = Message::Relay { bundles, after: After::Writes(vec![dot(B, 7, 7).into()]) };
    world.handle(C, Input::Message { from: id(B), message });
    world.run(3 * MS);
    assert_eq!(shown(&world, D), ["k=1"]);
}

#[test]
fn a_silent_peer_does_not_use_up_the_time_for_trying_other_logs() {
    for seed in 20..26 {
        let mut world = world_with_a_cut_log(seed);
        world.join();
        world.stop(3);
        [A, B, 3].into_iter().for_each(|node| world.connect(node, C));
        world.run(4_000 * MS);
        assert_eq!(shown(&world, C), ["one=v", "two=v", "three=v", "four=v"]);
    }
}

#[test]
fn a_list_beyond_the_limit_is_no_valid_message() {
    let decodes = |len: usize| {
        let bytes = codec::encode(&After::Writes(vec![dot(A, 1, 1).into(); len]));
        codec::decode::<10_000, After>(&bytes).is_ok()
    };
    assert!(decodes(AFTER_DOTS_MAX) && !decodes(AFTER_DOTS_MAX + 1));
}

#[test]
fn a_failed_commit_drops_the_bundles_behind_it() {
    let mut world = quiet_world(8);
    world.write(A, vec![set("k", "1")]);
    world.run(MS);
    world.write(A, vec![set("k", "2")]);
    // Both pushes arrive at C while its slow disk writes the first one, and fails.
    world.conditions.fsync_us = 20_000..=20_000;
    world.run(2 * MS);
    world.set_disk_full(C, true);
    let has_failed = |w: &World| w.count(|event| matches!(event, Event::StorageFailed { .. })) > 0;
    world.run_until(100 * MS, "the commit has failed", has_failed);
    world.set_disk_full(C, false);
    world.run_until(60_000 * MS, "all have both", |w| w.is_settled());
    assert_eq!(shown(&world, C), ["k=1", "k=2"]);
}

#[test]
fn no_write_overtakes_a_bundle_that_a_forged_transfer_covers_in_part() {
    for is_queued_before_the_transfer in [false, true] {
        let mut world = World::new(4, 27);
        world.crash(3);
        world.partition(&[A]);
        world.write(B, vec![set("claimed", "v"), set("first", "v")]);
        world.run(100 * MS);
        write_for(&mut world, C, B, set("second", "v"));

        let mut clock = Clock::up_to(dot(B, 1, 1));
        clock.insert(dot(3, 1, 1));
        // A slow disk still writes the transfer's context when the fetched bundles arrive.
        let fsync_us = if is_queued_before_the_transfer { 800_000 } else { 1 };
        world.conditions.fsync_us = fsync_us..=fsync_us;
        forge_context(&mut world, clock);
        let requests = sent(&world, "want");
        world.connect(A, B);
        world.run(1_500 * MS);
        assert!((1..10).contains(&(sent(&world, "want") - requests)));
        assert_eq!(shown(&world, A), [""; 0]);

        // No other peer covers the forged clock, so the transfer is abandoned.
        world.cut(A, 3);
        world.run_until(20_000 * MS, "the last write has arrived", |w| w.read(A, "second").is_some());
        assert_eq!(shown(&world, A), ["claimed=v", "first=v", "second=v"]);
    }
}

/// Each commit of the catch-up fails once in turn, while further chunks are queued or requested.
#[test]
fn a_catch_up_keeps_the_order_when_a_commit_fails() {
    const WRITES: usize = 24;
    let large = |n: usize| format!("{n:>60000}");
    for failing in 0..4 {
        let mut world = World::new(2, 9);
        world.cut(A, B);
        for n in 0..WRITES {
            write_for(&mut world, A, A, set(&format!("k{n}"), &large(n)));
        }
        world.conditions.fsync_us = 8_000..=8_000;
        world.connect_all();
        world.run_until(1_000 * MS, "it has come so far", |w| w.gossip(B).commits() > failing);
        world.set_disk_full(B, true);
        let has_failed = |w: &World| w.count(|event| matches!(event, Event::StorageFailed { .. })) > 0;
        world.run_until(100 * MS, "the commit has failed", |w| has_failed(w) || w.is_settled());
        world.set_disk_full(B, false);
        settle(&mut world);
        assert!(shown(&world, B) == shown(&world, A), "commit {failing}");
    }
}

#[test]
fn a_full_queue_drops_all_that_follows() {
    let mut world = quiet_world(10);
    world.conditions.fsync_us = 500_000..=500_000;
    let writes = STAGED_ENTRIES_MAX as u64 + 100;
    for counter in 1..=writes {
        let bundles = vec![signed(deletion(dot(B, 9, counter)))];
        world.handle(
            A,
            Input::Message { from: id(B), message: Message::Push { bundles, after: After::default() } },
        );
    }
    assert_eq!(world.count(|event| matches!(event, Event::Overflow { .. })), 1);
    world.run(6_000 * MS);
    assert_eq!(*world.gossip(A).replica().clock(), Clock::up_to(dot(B, 9, STAGED_ENTRIES_MAX as u64 + 1)));
}

/// A and B make four writes in turn while C is off. Then the log of A keeps only the last of them.
pub(super) fn world_with_a_cut_log(seed: u64) -> World {
    let mut world = World::new(3, seed);
    world.partition(&[C]);
    for (turn, value) in ["one", "two", "three", "four"].into_iter().enumerate() {
        write_for(&mut world, turn % 2, 1 - turn % 2, set(value, "v"));
    }
    world.config.log_bytes_max = 600;
    world.crash(A);
    world.start(A);
    assert_eq!(world.gossip(A).replica().log_len(), 1);
    world
}

#[test]
fn after_a_cut_log_another_log_is_tried() {
    let mut world = world_with_a_cut_log(11);
    world.connect(A, C);
    world.connect(B, C);
    settle(&mut world);
    assert_eq!(shown(&world, C), ["one=v", "two=v", "three=v", "four=v"]);
    assert_eq!(sent(&world, "open"), 0);
}

#[test]
fn a_transfer_waits_for_the_log_of_a_live_member_that_connects_a_moment_later() {
    let mut world = world_with_a_cut_log(26);
    write_for(&mut world, C, C, set("own", "v"));
    world.connect(A, C);
    world.run(1_500 * MS);
    world.connect(B, C);
    settle(&mut world);
    assert_eq!(shown(&world, C), ["own=v", "one=v", "two=v", "three=v", "four=v"]);
}

#[test]
fn the_remainder_of_a_cut_log_comes_by_the_state_transfer_too() {
    let mut world = world_with_a_cut_log(12);
    world.connect(A, C);
    settle(&mut world);
    assert_eq!(shown(&world, C), ["transfer four", "transfer one", "transfer three", "transfer two"]);
}

#[test]
fn the_remainder_of_a_cut_log_is_taken_if_no_peer_serves_a_transfer() {
    let mut world = world_with_a_cut_log(13);
    world.connect(A, C);
    world.run_until(1_000 * MS, "a transfer is requested", |w| w.gossip(C).transfer_progress().is_some());
    let (_, number) = world.gossip(C).last_request_numbers();
    let message = Message::Context { number, context: None, cells: 0, symbols: Vec::new() };
    world.handle(C, Input::Message { from: id(A), message });
    world.run_until(10_000 * MS, "something has arrived", |w| !shown(w, C).is_empty());
    assert_eq!(shown(&world, C), ["four=v"]);
    settle(&mut world);
}

#[test]
fn a_lost_row_blocks_none_of_the_writes_after_it() {
    let mut world = World::new(3, 14);
    world.partition(&[A]);
    for n in 0..100 {
        write_for(&mut world, A, A, set(&format!("k{n}"), "v"));
    }
    world.crash(A);
    damage_row(&mut world, A, 40);
    world.start(A);
    world.connect_all();
    settle(&mut world);
    let expected: Vec<String> = (0..100).filter(|n| *n != 40).map(|n| format!("k{n}=v")).collect();
    assert_eq!([shown(&world, B), shown(&world, C)], [expected.clone(), expected]);
    world.run(5_000 * MS);
    for writer in [A, B] {
        let request = world.write_and_wait(writer, vec![set("later", "v")], Wait::All, None);
        world.run(30 * MS);
        assert!(world.written(request).met, "and no later write waits for it");
    }
}

#[test]
fn a_wait_does_not_count_a_member_with_a_gap_below_the_write() {
    let mut world = quiet_world(15);
    world.stop(B);
    write_for(&mut world, A, C, set("door", "2222"));
    let request = world.write_and_wait(A, vec![delete("door")], Wait::All, None);
    world.run(20 * MS);
    for counter in [2, 1] {
        assert!(world.reply(request).is_none());
        let mut clock = Clock::new();
        clock.insert(dot(A, 1, counter));
        world.handle(A, Input::Message { from: id(B), message: Message::Ack { clock } });
    }
    assert!(world.written(request).met);
}

#[test]
fn invented_lists_take_little_memory_and_delay_no_other_writer() {
    let mut world = quiet_world(16);
    // B answers no request. It relays A's write before A's own push arrives, and floods C with its own.
    world.stop(B);
    let lies = [After::Writes(vec![dot(B, 7, 7).into()]), After::Clock(Digest::of("invented", b""))];
    for n in 1..=4_000 {
        let bundles = vec![signed(deletion(dot(B, 1 + n / 20, 1 + n % 20)))];
        let message = Message::Push { bundles, after: lies[n as usize % 2].clone() };
        world.handle(C, Input::Message { from: id(B), message });
        if n == 10 {
            world.write(A, vec![set("k", "1")]);
            world.run(MS);
            let bundles = vec![world.gossip(A).replica().bundle(dot(A, 1, 1)).unwrap().clone()];
            let message = Message::Relay { bundles, after: lies[0].clone() };
            world.handle(C, Input::Message { from: id(B), message });
        }
    }
    let held = world.gossip(C).held_bytes();
    assert!((HELD_BYTES_MAX / 2..=HELD_BYTES_MAX).contains(&held), "{held}");
    world.run(2 * MS);
    assert_eq!(shown(&world, C), ["k=1"]);

    // The open request to B doesn't delay the fetch of a lost push either.
    world.run(100 * MS);
    world.conditions.lossy.insert((A, C));
    write_for(&mut world, A, A, set("k", "2"));
    world.conditions.lossy.clear();
    world.write(A, vec![set("k", "3")]);
    world.run(55 * MS);
    assert_eq!(shown(&world, C), ["k=1", "k=2", "k=3"]);
    world.run(2_500 * MS);
    assert_eq!(world.gossip(C).held_bytes(), 0);
}
