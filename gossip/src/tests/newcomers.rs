//! A member that has just joined is incomplete until it has the keys of a member that answers reads.

use super::transfer::{settle, with_short_log};
use super::world::*;
use crate::{Event, Input, MemoryStore};
use chinwag_crdt::Loss;
use std::time::Duration;

const MS: Duration = Duration::from_millis(1);
const FOUNDER: usize = 0;
const KEYS: usize = 100;

fn founder_with_keys() -> World {
    let mut world = with_short_log(1, 1, 300);
    world.conditions.latency_us = 40_000..=40_000;
    world.write(FOUNDER, (0..KEYS).map(|n| set(&format!("k{n}"), "v")).collect());
    world.run(3_000 * MS);
    world
}

fn add_newcomer(world: &mut World) -> usize {
    let node = world.nodes.len();
    world.join();
    world.crash(node);
    world.nodes[node].disk = MemoryStore::of_newcomer();
    world.start(node);
    node
}

fn is_complete(world: &World, node: usize) -> bool {
    world.gossip(node).replica().integrity().may_read_all()
}

#[test]
fn a_newcomer_stays_incomplete_across_a_crash_and_records_no_loss() {
    let mut world = founder_with_keys();
    let bob = add_newcomer(&mut world);
    world.connect_all();
    world.run_until(5_000 * MS, "a key has arrived", |w| w.gossip(bob).replica().cells() > 0);
    world.crash(bob);
    world.start(bob);
    world.run(60_000 * MS);
    assert!(!is_complete(&world, bob));

    world.connect_all();
    world.run_until(20_000 * MS, "bob is complete", |w| is_complete(w, bob));
    assert_eq!(world.gossip(bob).replica().cells(), KEYS);

    world.run(1_000 * MS);
    world.crash(bob);
    world.start(bob);
    assert_eq!(*world.gossip(bob).replica().loss(), Loss::default());
    assert_eq!(world.count(|event| matches!(event, Event::Incomplete | Event::Complete { .. })), 0);
}

#[test]
fn two_newcomers_do_not_complete_each_other() {
    let mut world = founder_with_keys();
    let bob = add_newcomer(&mut world);
    let cleo = add_newcomer(&mut world);
    world.connect(bob, cleo);
    world.write(bob, vec![set("mine", "v")]);
    world.run(60_000 * MS);
    assert!(world.read(cleo, "mine").is_some());
    assert!(!is_complete(&world, bob) && !is_complete(&world, cleo));

    world.handle(bob, Input::AcceptLoss);
    assert_eq!(*world.gossip(bob).replica().loss(), Loss::default());
    world.connect_all();
    settle(&mut world);
    assert_eq!(world.gossip(bob).replica().cells(), KEYS + 1);
}

/// bob writes so often that no member ever has his state. Then the founder sleeps, and cleo joins.
#[test]
fn a_steady_writer_keeps_no_newcomer_incomplete() {
    let mut world = founder_with_keys();
    let bob = add_newcomer(&mut world);
    let write_until_complete = |world: &mut World, node| {
        for _ in 0..500 {
            world.write(bob, vec![increment("beats", 1)]);
            world.run(20 * MS);
            if is_complete(world, node) {
                return;
            }
        }
        panic!("node {node} is still incomplete");
    };
    world.connect_all();
    write_until_complete(&mut world, bob);

    world.crash(FOUNDER);
    let cleo = add_newcomer(&mut world);
    world.connect(bob, cleo);
    write_until_complete(&mut world, cleo);
    assert_eq!(world.gossip(cleo).replica().cells(), KEYS + 1);
    assert!(!world.gossip(bob).replica().integrity().may_settle_peer());
}

#[test]
fn a_member_that_is_behind_does_not_end_the_fetch_from_another() {
    let mut world = World::unconnected(2, 1);
    world.conditions.latency_us = 40_000..=40_000;
    for n in 0..KEYS {
        world.write(FOUNDER, vec![set(&format!("k{n}"), &"v".repeat(10_000))]);
        world.run(10 * MS);
    }
    let laptop = 1;
    let cleo = add_newcomer(&mut world);
    world.connect(FOUNDER, cleo);
    world.run(100 * MS);
    world.connect(laptop, cleo);
    world.run_until(20_000 * MS, "cleo is complete", |w| is_complete(w, cleo));
    assert_eq!(world.gossip(cleo).replica().cells(), KEYS);
}

/// The founder's log keeps a deleted value for a laptop that is off, or that has just returned.
#[test]
fn a_newcomer_gets_no_value_that_was_deleted_before_its_join() {
    let laptop = 1;
    for meets_laptop_first in [false, true] {
        let mut world = World::new(2, 1);
        world.write(FOUNDER, vec![set("old", "v")]);
        world.run(3_000 * MS);
        world.cut(FOUNDER, laptop);
        for op in [set("pin", "secret"), delete("pin"), set("last", "v")] {
            world.write(FOUNDER, vec![op]);
            world.run(100 * MS);
        }

        let guest = add_newcomer(&mut world);
        world.conditions.latency_us = 40_000..=40_000;
        if meets_laptop_first {
            world.connect(laptop, guest);
            world.run(50 * MS);
        }
        world.connect(FOUNDER, guest);
        world.run_until(5_000 * MS, "the guest has the keys", |w| w.read(guest, "last").is_some());
        world.run(5_000 * MS);
        assert!(is_complete(&world, guest));
        assert_eq!(world.nodes[guest].logged(), []);
    }
}
