//! The roll call: an agreement after a member's return rests on new answers of all members.

use super::order::sent;
use super::world::*;
use crate::Event;
use std::time::Duration;

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);

fn reconnect(world: &mut World, node: usize) {
    world.partition(&[node]);
    world.connect_all();
}

fn agreements(world: &World) -> usize {
    world.count(|event| matches!(event, Event::Converged { .. } | Event::Partial { .. }))
}

/// The writer has lost its network, and its connections haven't noticed. Node 0 is the caller.
#[test]
fn a_return_reports_no_agreement_while_a_member_holds_an_unsent_write() {
    for (writer, returns, offline) in [(1, 2, None), (0, 2, None), (1, 0, None), (1, 2, Some(3))] {
        let mut world = World::new(4, 1);
        offline.into_iter().for_each(|node| world.crash(node));
        world.run(3 * SECOND);
        world.events.clear();

        let others = (0..4).filter(|node| *node != writer);
        world.conditions.detours.extend(others.map(|node| ((writer, node), 5 * SECOND)));
        world.write(writer, vec![set("unsent", "v")]);
        world.run(100 * MS);
        for other in (0..4).filter(|node| *node != writer) {
            world.cut(returns, other);
        }
        world.connect_all();
        world.run(4 * SECOND);
        assert_eq!(agreements(&world), 0, "{writer} writes, and {returns} returns");

        world.conditions.detours.clear();
        world.run(20 * SECOND);
        assert!(agreements(&world) >= world.hosts.up().len());
    }
}

/// Node 2 hangs, so the agreement on the first write is reported only after the verdict on it.
#[test]
fn a_verdict_reports_no_agreement_while_a_member_holds_an_unsent_write() {
    let mut world = World::new(3, 1);
    world.run(3 * SECOND);
    world.events.clear();
    world.stop(2);
    world.write(0, vec![set("first", "v")]);
    world.run(2 * SECOND);

    world.conditions.detours.insert((1, 0), 5 * SECOND);
    world.write(1, vec![set("unsent", "v")]);
    world.run(100 * MS);
    world.crash(2);
    world.run(4 * SECOND);
    assert_eq!(agreements(&world), 0);

    world.conditions.detours.clear();
    world.run(20 * SECOND);
    assert_eq!(agreements(&world), 2);
}

#[test]
fn a_return_is_confirmed_with_a_few_frames_for_each_member() {
    const NODES: usize = 30;
    let mut world = World::wide_area(NODES, 1);
    reconnect(&mut world, 7);
    world.run(SECOND);
    assert_eq!(agreements(&world), NODES);
    assert!(sent(&world, "roll-call") <= 6 * NODES, "{:?}", world.traffic);
}

#[test]
fn no_member_depends_on_the_caller() {
    let mut world = World::wide_area(4, 1);
    // The caller hears nothing from node 3 on the gossip lane, so neither its request nor its answer.
    world.conditions.lossy.insert((3, 0));
    reconnect(&mut world, 2);
    world.run(2 * SECOND);
    assert!([1, 2].iter().all(|node| {
        world.events.iter().any(|(_, at, event)| at == node && matches!(event, Event::Converged { .. }))
    }));

    world.conditions.lossy.clear();
    world.run(2 * SECOND);
    assert_eq!(agreements(&world), 4);
}

#[test]
fn a_write_needs_no_roll_call() {
    let mut world = World::wide_area(5, 1);
    world.write(3, vec![set("k", "v")]);
    world.run(SECOND);
    assert_eq!((agreements(&world), sent(&world, "roll-call")), (5, 0));
}
