//! Forwarding along the rings: reach, cost, losses, and malicious peers.

use super::order::sent;
use super::world::*;
use crate::{After, Event, Input, Message, Path, Refusal};
use chinwag_base::limits::{FORWARD_RINGS, FORWARDED_COPIES_MAX};
use std::time::Duration;

const MS: Duration = Duration::from_millis(1);

fn count_relayed_entries(world: &World) -> usize {
    world.count(|e| matches!(e, Event::Applied { path: Path::Relayed { .. }, .. }))
}

#[test]
#[ignore = "slow"]
fn a_write_reaches_each_of_100_members_in_about_three_copies() {
    const NODES: usize = 100;
    let mut world = World::wide_area(NODES, 1);
    for i in 0..10 {
        world.write(i * 11 % NODES, vec![set("k", &format!("{i}"))]);
        // The time limit allows for the longest path, but not for an exchange.
        world.run_until(130 * MS, "all have it", |w| w.is_settled());
        world.run(1_000 * MS);
    }
    let copies = sent(&world, "relay") as f64 / (10 * (NODES - 1)) as f64;
    assert!((3.0..3.3).contains(&copies), "{copies}");
    // A few entries may be fetched, because a round may coincide with a write that is spreading.
    assert!(count_relayed_entries(&world) >= 10 * (NODES - 2), "{}", count_relayed_entries(&world));
}

#[test]
#[ignore = "slow"]
fn hanging_members_delay_no_write() {
    let mut world = World::wide_area(100, 4);
    // Their connections stay open, but they forward nothing.
    (94..100).for_each(|node| world.stop(node));
    for i in 0..10 {
        let key = format!("k{i}");
        world.write(i * 7, vec![set(&key, "v")]);
        world.run_until(150 * MS, "the others have it", |w| (0..94).all(|n| w.read(n, &key).is_some()));
        world.run(1_000 * MS);
    }
}

#[test]
#[ignore = "slow"]
fn most_writes_need_no_repair_although_a_twentieth_of_the_frames_is_lost() {
    let mut world = World::wide_area(100, 5);
    world.conditions.loss = 0.05;
    let mut times = Vec::new();
    for i in 0..40 {
        world.write(i * 13 % 100, vec![set("k", &format!("{i}"))]);
        times.push(world.run_until(2_000 * MS, "all have it", |w| w.is_settled()));
        world.run(500 * MS);
    }
    assert!(times.iter().filter(|took| **took > 150 * MS).count() <= 2, "{times:?}");
}

/// For example, two laptops that meet only through a third.
#[test]
fn among_up_to_five_members_a_write_takes_the_shortest_path_whichever_links_are_missing() {
    const NODES: usize = 5;
    let pairs: Vec<(usize, usize)> = (0..NODES).flat_map(|a| (0..a).map(move |b| (a, b))).collect();
    // Each number stands for a set of links. Every seventh gives a sample of all shapes.
    for links in (0..1 << pairs.len()).step_by(7) {
        let mut world = World::unconnected(NODES, 1);
        world.conditions.latency_us = 10_000..=10_000;
        world.conditions.fsync_us = 1_000..=1_000;
        let chosen: Vec<_> = (0..pairs.len()).filter(|bit| links >> bit & 1 == 1).map(|n| pairs[n]).collect();
        chosen.iter().for_each(|&(a, b)| world.connect(a, b));
        world.run(300 * MS);

        world.write(0, vec![set("k", "v")]);
        world.run(2 * MS);
        let mut reached = vec![0];
        for _hop in 1..NODES {
            world.run(10 * MS);
            let touches_reached = |(a, b): &&(usize, usize)| reached.contains(a) || reached.contains(b);
            let next: Vec<usize> = chosen.iter().filter(touches_reached).flat_map(|&(a, b)| [a, b]).collect();
            reached.extend(next);
            assert!(reached.iter().all(|node| world.read(*node, "k").is_some()), "{chosen:?}");
        }
    }
}

#[test]
fn the_copies_of_the_rings_are_productive_and_further_ones_are_not() {
    let mut world = World::unconnected(3, 11);
    world.connect(0, 1);
    world.connect(1, 2);
    world.run(2_000 * MS);
    world.write(0, vec![set("k", "v")]);
    world.run(20 * MS);

    let bundles = vec![world.gossip(0).replica().bundle(dot(0, 1, 1)).unwrap().clone()];
    let before = world.gossip(1).unproductive_messages();
    world.traffic = Traffic::default();
    let mut count_after_copies = |copies| {
        for _ in 0..copies {
            let message = Message::Relay { bundles: bundles.clone(), after: After::default() };
            world.handle(1, Input::Message { from: id(2), message });
        }
        world.gossip(1).unproductive_messages() - before
    };
    assert_eq!(count_after_copies(FORWARD_RINGS), 0);
    assert_eq!(count_after_copies(FORWARDED_COPIES_MAX), FORWARD_RINGS as u64 + 1);
    assert_eq!(sent(&world, "relay"), 0);
}

#[test]
fn forwarding_does_not_wait_for_the_disk() {
    let nodes = 8;
    let mut world = World::unconnected(nodes, 3);
    for node in 1..nodes {
        world.connect(node - 1, node);
    }
    world.run(2_000 * MS);
    world.conditions.latency_us = 1_000..=1_000;
    world.conditions.fsync_us = 40_000..=40_000;
    world.write(0, vec![set("k", "v")]);
    let took = world.run_until(500 * MS, "the far end has it", |w| w.is_settled());
    // The total is the writer's write, which takes a tenth of its commit, seven hops, and the last commit.
    assert_eq!(took, 51 * MS);
}

#[test]
fn entries_that_no_disk_accepts_do_not_circulate() {
    let mut world = World::unconnected(4, 6);
    for (a, b) in [(0, 1), (1, 2), (2, 3), (3, 1)] {
        world.connect(a, b);
    }
    world.run(2_000 * MS);
    for node in 1..4 {
        world.set_disk_full(node, true);
    }
    world.traffic = Traffic::default();
    world.write(0, vec![set("k", "v")]);
    world.run(3_000 * MS);
    assert!(sent(&world, "relay") <= 8, "{:?}", world.traffic);
    for node in 1..4 {
        world.set_disk_full(node, false);
    }
    world.run_until(10_000 * MS, "all have it", |w| w.is_settled());
}

/// A refused entry never enters the clock, so duplicate detection wouldn't stop it from circulating.
#[test]
fn entries_that_will_be_refused_are_not_forwarded() {
    let mut world = World::unconnected(4, 10);
    for (a, b) in [(0, 1), (1, 2), (2, 3), (3, 1)] {
        world.connect(a, b);
    }
    world.run(2_000 * MS);
    world.write(0, vec![set("k", "v")]);
    world.run(2_000 * MS);
    let mut entry = (*world.nodes[0].logged()[0]).clone();
    entry.dot = dot(0, 1, 2);
    entry.removed = [entry.dot].into_iter().collect();
    world.traffic = Traffic::default();
    let message = Message::Relay { bundles: vec![signed(entry)], after: After::default() };
    world.handle(1, Input::Message { from: id(0), message });
    world.run(1_000 * MS);
    assert_eq!(sent(&world, "relay"), 0);
    assert_eq!(world.count(|e| matches!(e, Event::EntryRefused { .. })), 1);
}

#[test]
fn relayed_entries_with_impossible_dots_are_refused_with_the_matching_reason() {
    let mut world = World::unconnected(3, 8);
    world.connect(0, 1);
    world.connect(1, 2);
    world.run(2_000 * MS);
    world.write(0, vec![set("k", "v")]);
    world.run(2_000 * MS);

    let mut entry = (*world.nodes[0].logged()[0]).clone();
    let mut relay = |world: &mut World, dot| {
        entry.dot = dot;
        let message = Message::Relay { bundles: vec![signed(entry.clone())], after: After::default() };
        world.handle(1, Input::Message { from: id(0), message });
    };
    // Relay a write that the receiver never made, and a write of an earlier generation of the sender.
    relay(&mut world, dot(1, 1, 9));
    relay(&mut world, dot(0, 0, 1));

    let refused: Vec<Refusal> = world
        .events
        .iter()
        .filter_map(|(_, _, event)| match event {
            Event::MessageRefused { why, .. } => Some(*why),
            _ => None,
        })
        .collect();
    assert_eq!(refused, [Refusal::BogusClock, Refusal::StaleGeneration]);
}
