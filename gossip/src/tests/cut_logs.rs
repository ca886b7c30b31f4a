//! A peer's log no longer has a write that a returning node lacks. The node tries the other logs, then a
//! state transfer, and only then the remainder of that log.

use super::downlink::Downlink;
use super::hostile::{chunk, deletion, report};
use super::order::{sent, shown, world_with_a_cut_log, write_for};
use super::transfer::{settle, with_short_log};
use super::world::*;
use crate::{After, Input, LogAnswer, Message};
use chinwag_base::limits::CLOCK_GAPS_MAX;
use chinwag_crdt::Clock;
use std::time::Duration;

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
const CUT: usize = 0;
const WHOLE: usize = 1;
const RETURNING: usize = 2;

/// Restarts `node` with a log that keeps only its last small write.
fn cut_log_of(world: &mut World, node: usize) {
    world.config.log_bytes_max = 600;
    world.crash(node);
    world.start(node);
}

/// The returning node has missed 1.2 MB. The write for which one log is cut comes after those in the other.
fn world_with_a_long_log() -> World {
    let mut world = World::new(3, 1);
    world.partition(&[RETURNING]);
    for n in 0..20 {
        write_for(&mut world, WHOLE, CUT, set(&format!("k{n}"), &"v".repeat(60_000)));
    }
    for key in ["cut", "logged"] {
        write_for(&mut world, CUT, WHOLE, set(key, "v"));
    }
    cut_log_of(&mut world, CUT);

    world.traffic = Traffic::default();
    world.connect(CUT, RETURNING);
    world.connect(WHOLE, RETURNING);
    world
}

#[test]
fn a_transfer_waits_for_a_long_fetch_that_makes_it_unnecessary() {
    let mut world = world_with_a_long_log();
    world.nodes[RETURNING].downlink = Some(Downlink::new(1_000));
    settle(&mut world);
    assert_eq!(sent(&world, "open"), 0);
}

#[test]
fn a_peer_that_drags_out_a_fetch_delays_a_transfer_by_thirty_seconds() {
    let mut world = world_with_a_long_log();
    world.conditions.detours.insert((WHOLE, RETURNING), 1_900 * MS);
    let took = world.run_until(60 * SECOND, "it has caught up", |w| w.is_settled());
    assert!(took < 31 * SECOND, "{took:?}");
}

#[test]
fn a_cut_log_is_read_once_another_peer_has_sent_the_write_that_it_lacks() {
    let mut world = world_with_a_cut_log(1);
    write_for(&mut world, CUT, CUT, set("five", "v"));
    world.connect(CUT, RETURNING);
    world.connect(WHOLE, RETURNING);
    world.conditions.lossy.insert((CUT, RETURNING));
    let took = world.run_until(60 * SECOND, "it has all", |w| w.read(RETURNING, "five").is_some());
    assert!(took < SECOND, "{took:?}");
    assert_eq!(sent(&world, "open"), 0);
}

/// Unconnected nodes. The nodes 1 to 3 have writes of their own that are in no log, so each must serve a
/// transfer to node 0.
fn world_with_scattered_writes(nodes: usize) -> World {
    let mut world = with_short_log(nodes, 1, 4_000);
    (0..nodes).for_each(|node| world.partition(&[node]));
    for node in 1..=3 {
        for n in 0..12 {
            write_for(&mut world, node, node, set(&format!("k{node}/{n}"), "v"));
        }
    }
    world
}

fn collect_scattered_writes(world: &mut World) -> Duration {
    world.run_until(60 * SECOND, "it has all", |w| w.gossip(0).replica().len() == 36)
}

#[test]
fn one_silent_peer_delays_only_the_first_of_several_transfers() {
    const SILENT: usize = 4;
    let mut world = world_with_scattered_writes(5);
    world.stop(SILENT);
    (1..=SILENT).for_each(|peer| world.connect(peer, 0));
    let took = collect_scattered_writes(&mut world);
    assert!(took < 5 * SECOND, "{took:?}");
}

#[test]
fn an_online_member_that_never_connects_delays_only_the_first_of_several_transfers() {
    let mut world = world_with_scattered_writes(5);
    // An empty replica would not wait for that member at all.
    write_for(&mut world, 0, 0, set("k1/0", "v"));
    (1..=3).for_each(|peer| world.connect(peer, 0));
    let took = collect_scattered_writes(&mut world);
    assert!((3 * SECOND..5 * SECOND).contains(&took), "{took:?}");
}

/// The logs are read one after the other, so 40 answers of 100 ms last longer than a transfer waits. The
/// simulator's seed 1799139000594 has this scene among 80 hosts, and takes minutes.
#[test]
fn many_far_peers_delay_only_the_first_of_several_transfers() {
    const PEERS: usize = 40;
    let mut world = world_with_scattered_writes(1 + PEERS);
    for peer in 1..=PEERS {
        world.conditions.detours.insert((peer, 0), 100 * MS);
        world.connect(peer, 0);
    }
    let took = collect_scattered_writes(&mut world);
    assert!(took < 6 * SECOND, "{took:?}");
}

/// Six peers have cut the missed writes from their logs, and six others lack those writes too.
#[test]
fn only_the_first_of_several_cut_logs_causes_a_request_to_each_peer() {
    const PEERS: usize = 12;
    let mut world = with_short_log(1 + PEERS, 1, 4_000);
    world.partition(&[1, 2, 3, 4, 5, 6]);
    for n in 0..12 {
        write_for(&mut world, 1, 1, set(&format!("k{n}"), "v"));
    }
    world.run(SECOND);

    world.traffic = Traffic::default();
    (1..=6).for_each(|peer| world.connect(peer, 0));
    world.run_until(5 * SECOND, "a transfer is requested", |w| sent(w, "open") > 0);
    assert!(sent(&world, "want") <= PEERS + 3, "{}", sent(&world, "want"));
}

#[test]
fn no_transfer_is_requested_for_a_write_that_would_open_too_many_gaps() {
    let mut world = World::unconnected(2, 1);
    world.crash(0);
    world.crash(1);
    for gap in 1..=CLOCK_GAPS_MAX as u64 {
        world.nodes[0].plant(deletion(dot(5, 1, 2 * gap)));
    }
    world.start(0);
    world.connect_impostor(0, 1);

    world.handle(0, Input::Message { from: id(1), message: report(900, Clock::up_to(dot(1, 1, 1))) });
    let (number, _) = world.gossip(0).last_request_numbers();
    let answer = LogAnswer::Cut { dot: dot(5, 1, 4 * CLOCK_GAPS_MAX as u64) };
    world.handle(0, Input::Message { from: id(1), message: Message::Chunk { number, answer } });
    world.run(5 * SECOND);
    assert_eq!(sent(&world, "open"), 0);
}

/// Refuses the returning node's request for a transfer, after which `CUT` gets no request for five seconds.
fn refuse_the_transfer(world: &mut World) {
    world.run_until(SECOND, "a transfer is requested", |w| w.gossip(RETURNING).transfer_progress().is_some());
    let (_, number) = world.gossip(RETURNING).last_request_numbers();
    let message = Message::Context { number, context: None, cells: 0, symbols: Vec::new() };
    world.handle(RETURNING, Input::Message { from: id(CUT), message });
}

#[test]
fn the_remainder_of_a_cut_log_waits_for_a_late_answer_from_another_log() {
    let mut world = world_with_a_cut_log(2);
    world.connect(CUT, RETURNING);
    refuse_the_transfer(&mut world);
    world.run(SECOND);

    world.traffic = Traffic::default();
    world.connect(WHOLE, RETURNING);
    world.run_until(SECOND, "it has asked", |w| sent(w, "want") > 0);
    world.conditions.detours.insert((WHOLE, RETURNING), 6 * SECOND);
    settle(&mut world);
    assert_eq!(shown(&world, RETURNING), ["one=v", "two=v", "three=v", "four=v"]);
}

#[test]
fn the_remainder_of_a_cut_log_waits_for_a_transfer_from_another_peer() {
    let mut world = world_with_a_cut_log(3);
    cut_log_of(&mut world, WHOLE);
    world.connect(CUT, RETURNING);
    world.connect(WHOLE, RETURNING);
    refuse_the_transfer(&mut world);
    world.conditions.detours.insert((WHOLE, RETURNING), 7 * SECOND);

    world.run(6 * SECOND);
    assert_eq!(shown(&world, RETURNING), [""; 0]);
    settle(&mut world);
}

/// The test forges the messages of all three peers.
#[test]
fn the_remainder_of_a_cut_log_waits_for_a_fetch_that_pushes_have_postponed() {
    const PUSHER: usize = 3;
    let receive = |world: &mut World, from, message| {
        world.handle(RETURNING, Input::Message { from: id(from), message });
    };
    let last_request = |world: &World| world.gossip(RETURNING).last_request_numbers().0;
    let mut world = World::unconnected(4, 1);
    [CUT, WHOLE, PUSHER].into_iter().for_each(|peer| world.crash(peer));

    let mut clock = Clock::up_to(dot(5, 1, 2));
    world.connect_impostor(RETURNING, CUT);
    receive(&mut world, CUT, report(900, clock.clone()));
    receive(&mut world, CUT, Message::Chunk { number: 1, answer: LogAnswer::Cut { dot: dot(5, 1, 1) } });
    refuse_the_transfer(&mut world);
    world.run(4_500 * MS);

    // A fetch takes 300 ms. So for 600 ms after a push, the next write of its author is not fetched.
    world.connect_impostor(RETURNING, PUSHER);
    receive(&mut world, PUSHER, report(900, Clock::up_to(dot(PUSHER, 1, 1))));
    world.run(300 * MS);
    receive(&mut world, PUSHER, chunk(2, [dot(PUSHER, 1, 1)], None));
    let bundles = vec![signed(deletion(dot(PUSHER, 1, 2)))];
    receive(&mut world, PUSHER, Message::Push { bundles, after: After::default() });

    clock.merge(&Clock::up_to(dot(PUSHER, 1, 3)));
    world.connect_impostor(RETURNING, WHOLE);
    receive(&mut world, WHOLE, report(900, clock));
    world.run(500 * MS);
    assert_eq!(last_request(&world), 2, "the back-off of the cut log has ended meanwhile");
    world.run(200 * MS);
    assert_eq!(last_request(&world), 3);
}
