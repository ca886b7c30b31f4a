//! Partitions, restarts, and the cost of catching up.

use super::world::*;
use crate::{Event, Wait};
use chinwag_base::Lane;
use chinwag_base::limits::*;
use chinwag_crdt::KeyContent;
use std::time::Duration;

const MS: Duration = Duration::from_millis(1);
const ROUND: Duration = Duration::from_secs(1);

#[test]
fn both_sides_of_a_partition_keep_their_writes() {
    let mut world = World::new(6, 21);
    let start = vec![set("reg", "before"), add("set", "old"), add("set", "kept"), increment("n", 5)];
    world.write(0, start);
    world.run(500 * MS);

    world.partition(&[0, 1, 2]);
    world.write(0, vec![set("reg", "left"), increment("n", 10), remove("set", "old"), set("mine", "l")]);
    world.write(1, vec![increment("n", -1), add("set", "left"), delete("reg")]);
    world.write(3, vec![set("reg", "right"), increment("n", 100), add("set", "right"), add("set", "old")]);
    world.write(5, vec![delete("n"), set("theirs", "r")]);
    world.run(5_000 * MS);
    assert_eq!(world.digests().len(), 2, "the partition is real");

    world.connect_all();
    world.run_until(3 * ROUND, "equal digests within three rounds", |w| w.digests().len() == 1);

    for node in 0..6 {
        assert!(world.read(node, "mine").is_some() && world.read(node, "theirs").is_some());
        let Some(KeyContent::Set(elements)) = world.read(node, "set") else { panic!("a set") };
        let elements: Vec<_> = elements.iter().filter_map(|e| e.as_text()).collect();
        assert_eq!(elements, ["kept", "left", "old", "right"], "an add beats a concurrent remove");
        assert!(
            matches!(world.read(node, "n"), Some(KeyContent::Counter { total: n, .. }) if n >= 9),
            "a reset spares what it missed"
        );
        assert!(
            matches!(world.read(node, "reg"), Some(KeyContent::Register { .. })),
            "a write beats a delete"
        );
    }
}

#[test]
fn reconnected_peers_sync_without_waiting_for_an_anti_entropy_round() {
    let mut world = World::new(2, 22);
    world.run(2_000 * MS);
    world.cut(0, 1);
    for i in 0..50 {
        world.write(i % 2, vec![set(&format!("k{i}"), "v")]);
        world.run(2 * MS);
    }
    world.run(100 * MS);
    world.traffic = Traffic::default();
    world.connect(0, 1);
    world.run_until(60 * MS, "three round trips and an fsync", |w| w.is_settled());
    assert_eq!(world.traffic.pulled, 50, "each entry travels once");
    world.run(100 * MS);
    assert!(world.count(|e| matches!(e, Event::Behind { ops: 25, .. })) >= 2);
}

fn write_many(world: &mut World, nodes: &[usize], count: usize) {
    for i in 0..count / 100 {
        let ops = (0..100)
            .map(|j| set(&format!("bench/{}", (i * 100 + j) % 5_000), &format!("value {i}")))
            .collect();
        world.write(nodes[i % nodes.len()], ops);
        world.run(2 * MS);
    }
    world.run(100 * MS);
}

#[test]
fn entries_that_were_never_sent_before_a_crash_come_from_the_log() {
    let mut world = World::new(2, 24);
    world.cut(0, 1);
    world.write(0, vec![set("own", "v")]);
    world.run(500 * MS);
    world.crash(0);
    assert_eq!((world.nodes[0].disk.cells_len(), world.nodes[0].disk.log_len()), (0, 1));
    world.start(0);
    world.connect(0, 1);
    world.run_until(5_000 * MS, "the entry has arrived", |w| w.read(1, "own").is_some());
    assert_eq!(world.traffic.pulled, 1, "its own came from its log");
    world.run_until(5_000 * MS, "and the clocks are equal", |w| w.digests().len() == 1);
}

#[test]
#[ignore = "slow"]
fn a_returning_node_gets_fifteen_thousand_entries_at_once() {
    let mut world = World::new(4, 23);
    world.conditions = Conditions {
        latency_us: 5_000..=20_000,
        loss: 0.0,
        fsync_us: 2_000..=10_000,
        ..Conditions::default()
    };
    world.run(2_000 * MS);

    for node in 0..3 {
        world.cut(3, node);
    }
    write_many(&mut world, &[0, 1, 2], 15_000);
    assert!(
        (0..3)
            .all(|n| world.gossip(n).replica().clock().count_minus(world.gossip(3).replica().clock())
                == 15_000)
    );

    let ideal: usize =
        world.nodes[0].logged().iter().map(|entry| chinwag_base::codec::encode(entry).len()).sum();
    world.traffic = Traffic::default();
    world.connect_all();
    let took = world.run_until(2_000 * MS, "it has caught up", |w| w.is_settled());
    assert!(took < 1_500 * MS, "{took:?}");

    let traffic = &world.traffic;
    // A request for only the end of a bundle gets the whole bundle.
    let twice = traffic.pulled - 15_000;
    assert!(twice <= chinwag_base::limits::BUNDLE_ENTRIES_MAX, "{twice} travel twice; three peers have all");
    assert!(traffic.by_name["chunk"] <= 24, "{traffic:?}");
    assert!(traffic.longest["chunk"] <= CHUNK_BYTES_MAX + 1_024, "{traffic:?}");
    let bytes = traffic.bytes[&Lane::Bulk];
    assert!(bytes <= ideal * 110 / 100, "{bytes} bytes for {ideal}");
    assert!(world.gossip(3).queued_entries() == 0);
}

#[test]
fn a_newcomer_fetches_all_entries() {
    let mut world = World::unconnected(3, 24);
    world.connect(0, 1);
    world.run(100 * MS);
    write_many(&mut world, &[0, 1], 3_000);
    world.connect_all();
    world.run_until(1_000 * MS, "the newcomer is in sync", |w| w.is_settled());
    world.run(1_000 * MS);
    assert!(world.gossip(2).is_converged());
}

#[test]
fn a_node_whose_disk_is_lost_gets_its_own_old_writes_back() {
    let mut world = World::new(3, 25);
    for i in 0..30 {
        world.write(i % 3, vec![increment("n", 1), set(&format!("k{i}"), "v")]);
        world.run(5 * MS);
    }
    world.run(100 * MS);
    world.crash_with(0, false);
    world.lose_disk(0);
    world.start(0);
    assert_eq!(world.gossip(0).replica().len(), 0);
    // Node 0 writes before its first exchange.
    // Its generation is new, so the new dot can't collide with a lost write.
    world.write(0, vec![increment("n", 1)]);
    world.run(20 * MS);
    world.connect_all();
    world.run_until(1_000 * MS, "all is back", |w| w.is_settled());
    for node in 0..3 {
        assert_eq!(world.read(node, "n"), Some(KeyContent::counter(31)));
        assert!(world.read(node, "k0").is_some());
    }
}

#[test]
fn a_reconnect_discards_the_known_clock_of_a_peer() {
    let mut world = World::new(2, 26);
    world.write(0, vec![set("a", "1")]);
    world.run(1_000 * MS);
    // Node 1 returns with an empty disk, so clock reports must not be relative to earlier reports.
    world.crash_with(1, false);
    world.lose_disk(1);
    world.start(1);
    world.connect_all();
    world.run_until(200 * MS, "all is back", |w| w.is_settled());

    // Only one side notices that the connection was renewed.
    world.run(3_000 * MS);
    assert_eq!(world.gossip(0).peers().next().unwrap().behind, Some(0));
    world.handle(0, crate::Input::PeerUp { peer: id(1) });
    assert_eq!(world.gossip(0).peers().next().unwrap().behind, None, "whatever was remembered is forgotten");
    world.run(100 * MS);
    world.conditions.loss = 1.0;
    world.write(0, vec![set("b", "1")]);
    world.write(1, vec![set("c", "1")]);
    world.run(20 * MS);
    world.conditions.loss = 0.0;
    world.run_until(3_000 * MS, "both agree again", |w| w.is_settled());
}

#[test]
fn a_clock_report_with_an_unknown_base_triggers_a_request_for_the_whole_clock() {
    let mut world = World::new(2, 27);
    world.write(0, vec![set("a", "1")]);
    world.run(3_000 * MS);
    // Node 1 drops what it knows of node 0, which doesn't notice.
    world.handle(1, crate::Input::PeerDown { peer: id(0) });
    world.handle(1, crate::Input::PeerUp { peer: id(0) });
    // Reset the peer again, to discard what node 1 learned from the exchange that the first reconnect
    // started.
    world.handle(1, crate::Input::PeerDown { peer: id(0) });
    world.handle(1, crate::Input::PeerUp { peer: id(0) });
    world.conditions.loss = 1.0;
    world.write(0, vec![set("b", "1")]);
    world.write(1, vec![set("c", "1")]);
    world.run_until(3_000 * MS, "both agree", |w| w.is_settled());
    world.conditions.loss = 0.0;
    assert!(world.traffic.by_name.contains_key("want-clock"), "{:?}", world.traffic);
    world.run(2_000 * MS);
    assert_eq!(
        world.count(|e| matches!(e, Event::ExchangeAbandoned { why: crate::AbandonReason::Timeout, .. })),
        0
    );
}

#[test]
fn entries_requested_from_a_silent_peer_are_fetched_from_another_peer() {
    let mut world = World::new(3, 28);
    world.run(500 * MS);
    world.cut(0, 1);
    world.cut(0, 2);
    write_many(&mut world, &[1, 2], 6_000);
    // Node 2 reports its clock, then is suspended and answers nothing.
    world.connect(0, 2);
    world.run_until(200 * MS, "it was asked", |w| w.traffic.by_name.get("want").is_some_and(|n| *n >= 2));
    world.stop(2);
    world.connect(0, 1);
    // After a timeout, the entries requested from node 2 are requested from node 1.
    let here = |w: &World| w.gossip(0).replica().clock() == w.gossip(1).replica().clock();
    world.run_until(4_000 * MS, "the other one gives it all", here);
    world.resume(2);
    world.run_until(20_000 * MS, "the stopped one is back", |w| w.is_settled());
}

#[test]
fn a_wait_for_a_majority_survives_a_partition() {
    let mut world = World::new(3, 29);
    world.run(500 * MS);
    world.partition(&[0]);
    let request = world.write_and_wait(0, vec![set("k", "v")], Wait::Majority, Some(10 * ROUND));
    world.run(2_000 * MS);
    assert!(world.reply(request).is_none());
    world.connect_all();
    world.run_until(200 * MS, "the majority has it", |w| w.reply(request).is_some());
    assert!(world.written(request).met);
}

#[test]
#[ignore = "slow"]
fn a_suspended_node_catches_up_within_two_seconds_of_resuming() {
    for nodes in [2, 4] {
        let mut world = World::new(nodes, 30);
        let others: Vec<usize> = (1..nodes).collect();
        world.run(500 * MS);
        // Node 0 is suspended during an exchange, so that many deadlines are overdue when it resumes.
        world.write(1, vec![set("k", "v")]);
        world.conditions.loss = 1.0;
        world.write(1, vec![set("k", "w")]);
        world.run(900 * MS);
        world.conditions.loss = 0.0;
        world.stop(0);
        write_many(&mut world, &others, 15_000);
        world.run(20_000 * MS);
        assert!(!world.is_settled());
        world.traffic = Traffic::default();
        world.resume(0);
        let took = world.run_until(2_000 * MS, "it has caught up", |w| w.is_settled());
        assert!(took < 1_500 * MS, "{took:?}");
        assert!(world.traffic.pulled <= 15_100, "{:?}", world.traffic);
        assert_eq!(world.count(|e| matches!(e, Event::MessageRefused { .. })), 0);
    }
}

/// Entries requested from a peer that disconnects are requested from another peer without waiting for a
/// round.
#[test]
#[ignore = "slow"]
fn requests_to_a_disconnected_peer_move_to_another_peer_at_once() {
    let mut asked = 0;
    for cut_after in (20..200).step_by(10) {
        let mut world = World::unconnected(3, 26);
        world.config.round = Duration::from_secs(3_600);
        for node in 0..3 {
            world.crash_with(node, true);
            world.start(node);
        }
        world.conditions = Conditions {
            latency_us: 20_000..=30_000,
            loss: 0.0,
            fsync_us: 1_000..=2_000,
            ..Conditions::default()
        };

        world.connect(0, 1);
        write_many(&mut world, &[0, 1], 1_000);
        world.run(1_000 * MS);
        assert_eq!(world.digests().len(), 2, "two hold it all, the third nothing");

        world.connect(2, 0);
        world.connect(2, 1);
        world.traffic = Traffic::default();
        world.run(cut_after * MS);
        asked += usize::from(world.traffic.by_name.contains_key("want") && world.digests().len() > 1);

        world.cut(2, 0);
        world.run_until(600 * MS, "the other gives it", |w| w.digests().len() == 1);
    }

    assert!(asked >= 3, "the cut fell between the asking and the last answer {asked} times");
}

/// When a partition heals, each node gets ten new peers at once, which all have the same state.
#[test]
#[ignore = "slow"]
fn one_or_two_exchanges_are_enough_when_half_the_overlay_returns() {
    for seed in [0, 1, 2, 16, 19] {
        let mut world = World::new(20, 500 + seed);
        world.run(2_000 * MS);
        let half: Vec<usize> = (0..10).collect();
        world.partition(&half);
        for n in 0..400 {
            world.write(n % 20, vec![set(&format!("k{n}"), "v")]);
            world.run(5 * MS);
        }
        world.run(5_000 * MS);
        let before = world.traffic.by_name["compare"];
        world.connect_all();
        let took = world.run_until(1_000 * MS, "all hold the same", |w| w.is_settled());
        let met = (world.traffic.by_name["compare"] - before) as f64 / 20.0;
        assert!((0.5..=3.0).contains(&met), "{met} exchanges a node");
        assert!(took <= 50 * MS, "seed {seed}: {took:?}");
        // Each member learns that all members have the same state.
        world.run(2_000 * MS);
        assert!((0..20).all(|n| world.gossip(n).is_converged()));
    }
}

#[test]
#[ignore = "slow"]
fn a_node_that_catches_up_does_not_compare_itself_with_every_peer() {
    let mut world = World::new(10, 25);
    world.conditions = Conditions { latency_us: 10_000..=20_000, ..Conditions::default() };
    world.partition(&[0, 1, 2, 3, 4]);
    write_many(&mut world, &[0, 1, 2, 3, 4], 10_000);
    write_many(&mut world, &[5, 6, 7, 8, 9], 10_000);
    world.run(2 * ROUND);
    let exchanges = |world: &World| world.count(|e| matches!(e, Event::ExchangeDone { .. }));
    let before = exchanges(&world);
    world.connect_all();
    world.run_until(ROUND, "equal digests", |w| w.digests().len() == 1);
    let done = exchanges(&world) - before;
    assert!(done <= 3 * 10, "{done} exchanges of ten nodes");
}
