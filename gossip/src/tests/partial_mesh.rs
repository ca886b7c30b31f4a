//! Waits and convergence among members that aren't all connected.

use super::world::*;
use crate::{Convergence, Event, Input, Wait};
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);
const NODES: usize = 12;

/// A ring: each node is connected to two others, and six hops from the farthest.
fn ring() -> World {
    let mut world = World::unconnected(NODES, 1);
    for node in 0..NODES {
        world.handle(node, Input::PartialMesh(true));
        world.connect(node, (node + 1) % NODES);
    }
    world.run(3 * SECOND);
    world.events.clear();
    world
}

fn bitmaps_sent(world: &World) -> usize {
    world.traffic.by_name.get("echo").copied().unwrap_or(0)
}

#[test]
fn each_member_reports_convergence_with_all_members_and_the_agreement_gossip_then_stops() {
    let mut world = ring();
    world.write(0, vec![set("k", "v")]);
    world.run(3 * SECOND);
    assert_eq!(world.count(|event| matches!(event, Event::Converged { members: NODES, .. })), NODES);
    assert!(world.requested_connections.is_empty());
    let sent = bitmaps_sent(&world);
    world.run(10 * SECOND);
    assert_eq!(bitmaps_sent(&world), sent);
    assert!((0..NODES).all(|node| world.gossip(node).replica().log_len() == 0));
}

#[test]
fn lost_bitmaps_are_requested_again() {
    let mut world = ring();
    world.conditions.loss = 0.4;
    world.write(0, vec![set("k", "v")]);
    world.run(60 * SECOND);
    assert!((0..NODES).all(|node| world.gossip(node).is_converged()));
}

#[test]
fn a_distant_member_that_lacks_a_write_prevents_convergence() {
    let mut world = ring();
    world.set_disk_full(6, true);
    world.write(0, vec![set("k", "v")]);
    world.run(10 * SECOND);
    let expected = Convergence::Differing { differing: vec![id(6)], missing: Vec::new() };
    assert_eq!(world.gossip(0).convergence(), expected);
    assert_eq!(world.count(|event| matches!(event, Event::Converged { .. })), 0);
}

#[test]
fn a_distant_member_that_restarts_with_an_empty_disk_no_longer_agrees() {
    let mut world = ring();
    world.write(0, vec![set("k", "v")]);
    world.run(3 * SECOND);
    world.crash(6);
    world.run(3 * SECOND);
    assert_eq!(world.gossip(0).convergence(), Convergence::Online { missing: vec![id(6)] });
    world.lose_disk(6);
    world.start(6);
    world.run(3 * SECOND);
    let expected = Convergence::Differing { differing: vec![id(6)], missing: Vec::new() };
    assert_eq!(world.gossip(0).convergence(), expected);
}

#[test]
fn a_wait_connects_to_as_many_members_as_it_lacks_and_counts_only_their_own_answers() {
    for (wait, connections) in [(Wait::Count(3), 0), (Wait::Count(5), 2), (Wait::All, NODES - 3)] {
        let mut world = ring();
        let request = world.write_and_wait(0, vec![set("k", "v")], wait, None);
        world.run(SECOND * 9 / 10);
        assert_eq!(world.requested_connections.len(), connections, "{wait:?}");
        assert_eq!(world.replies.contains_key(&request), connections == 0, "{wait:?}");
        for (from, to) in std::mem::take(&mut world.requested_connections) {
            world.connect(from, to);
        }
        world.run(SECOND);
        assert!(world.replies[&request].1.as_ref().is_ok_and(|written| written.met), "{wait:?}");
    }
}

#[test]
fn a_fresh_comparison_connects_to_all_members() {
    let mut world = ring();
    let since = world.hosts.now();
    world.handle(0, Input::CompareAll { since });
    world.run(SECOND);
    assert!(matches!(world.gossip(0).convergence_since(since), Convergence::Differing { .. }));
    for (from, to) in std::mem::take(&mut world.requested_connections) {
        world.connect(from, to);
    }
    world.run(SECOND);
    world.handle(0, Input::CompareAll { since });
    world.run(SECOND);
    assert_eq!(world.gossip(0).convergence_since(since), Convergence::All);
}

#[test]
fn no_bitmap_is_sent_while_members_keep_joining() {
    let mut world = ring();
    let sent = bitmaps_sent(&world);
    for node in NODES..NODES + 5 {
        world.join();
        world.handle(node, Input::PartialMesh(true));
        world.connect(0, node);
        world.run(SECOND);
    }
    assert_eq!(bitmaps_sent(&world), sent);

    world.run(2 * SECOND);
    assert!((0..NODES + 5).all(|node| world.gossip(node).is_converged()));
}

#[test]
fn a_member_that_is_late_costs_each_other_one_a_single_question_in_each_round() {
    let mut world = ring();
    for node in 0..NODES {
        world.connect(node, (node + 2) % NODES);
        world.connect(node, (node + 3) % NODES);
    }
    world.set_disk_full(6, true);
    world.write(0, vec![set("k", "v")]);
    world.run(5 * SECOND);

    world.traffic = Traffic::default();
    world.run(10 * SECOND);
    let questions_and_answers = 2 * NODES * 10;
    assert!(bitmaps_sent(&world) <= questions_and_answers, "{}", bitmaps_sent(&world));
}
