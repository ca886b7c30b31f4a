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
    world.traffic.by_name.get("agreeing").copied().unwrap_or(0)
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
fn a_member_that_needs_a_state_transfer_and_has_only_readers_as_peers_dials_a_writer() {
    let mut world = super::transfer::with_short_log(3, 1, 2_000);
    world.make_reader(1, &[]);
    world.partition(&[2]);
    for i in 0..200 {
        world.write(0, vec![set(&format!("k{i:03}"), "x")]);
        world.run(SECOND / 100);
    }
    world.requested_connections.clear();
    world.connect(1, 2);
    world.run(10 * SECOND);
    assert!(world.read(2, "k000").is_none() && world.requested_connections.contains(&(2, 0)));

    world.connect(2, 0);
    world.run(10 * SECOND);
    assert_eq!(world.digests().len(), 1);
}

#[test]
fn a_member_that_is_behind_and_has_only_readers_as_peers_dials_a_writer() {
    let mut world = World::unconnected(3, 1);
    world.make_reader(1, &[]);
    world.write(0, vec![set("k", "v")]);
    world.connect(0, 1);
    world.run(3 * SECOND);
    // Node 2 doesn't know the author, so it accepts the entry from no reader.
    world.join();
    world.connect(0, 3);
    world.write(3, vec![set("other", "v")]);
    world.run(3 * SECOND);
    let members = world.members().into_iter().filter(|member| member.node != id(3)).collect();
    world.handle(2, Input::Members { members });
    world.requested_connections.clear();
    world.connect(1, 2);
    world.run(10 * SECOND);
    assert!(world.read(2, "k").is_some() && world.read(2, "other").is_none());
    assert_eq!(Vec::from_iter(std::mem::take(&mut world.requested_connections)).first(), Some(&(2, 0)));

    world.connect(2, 0);
    world.run(10 * SECOND);
    assert!(world.read(2, "other").is_some() && world.requested_connections.is_empty());
}
