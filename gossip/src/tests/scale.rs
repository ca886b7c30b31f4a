//! What a write costs as the overlay grows, on links of 5 to 25 ms.
//!
//! Bytes are those of frames, for each member and write, less those of idle rounds.

use super::world::*;
use crate::{Event, Wait};
use std::time::Duration;

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);

/// The bounds for one size of the overlay.
struct Bounds {
    lone_bytes: usize,
    converged_after: Duration,
    burst_bytes: usize,
    presence_bytes: usize,
}

const FULL_MESH: Bounds = Bounds {
    lone_bytes: 500,
    converged_after: Duration::from_millis(150),
    burst_bytes: 300,
    presence_bytes: 500,
};

/// Runs `scene`, and returns the bytes that it costs each receiver of each of its `writes`.
fn bytes_per_write(world: &mut World, writes: usize, scene: impl FnOnce(&mut World)) -> usize {
    /// One exchange of equal states, which each member begins once a second.
    const IDLE_ROUND_BYTES: f64 = 23.0;
    let began = world.hosts.now();
    world.traffic = Traffic::default();
    scene(world);

    let members = world.hosts.up().len();
    let idle = IDLE_ROUND_BYTES * members as f64 * world.hosts.now().since(began).as_secs_f64();
    let sent: usize = world.traffic.bytes.values().sum();
    sent.saturating_sub(idle as usize) / writes / (members - 1)
}

/// The time until each running member has logged that all agree, since the events were last cleared.
fn time_until_all_have_converged(world: &mut World, limit: Duration) -> Duration {
    let members = world.nodes.len();
    let have_all = |w: &World| w.is_settled() && (0..members).all(|node| w.gossip(node).is_converged());
    // The writer's commit comes first.
    world.run(5 * MS);
    let took = 5 * MS + world.run_until(limit, "all have converged", have_all);
    assert!(world.count(|event| matches!(event, Event::Converged { .. })) >= members);
    took
}

fn write_all_at_once(world: &mut World) -> usize {
    let members = world.nodes.len();
    bytes_per_write(world, members, |world| {
        (0..members).for_each(|node| _ = world.write(node, vec![set(&format!("k{node}"), "v")]));
        world.run(3 * SECOND);
        assert!((0..members).all(|node| world.gossip(node).is_converged()));
    })
}

/// Returns the mean of the bytes, and the longest time until all have converged.
fn write_alone(world: &mut World) -> (usize, Duration) {
    const WRITES: usize = 10;
    let mut slowest = Duration::ZERO;
    let bytes = bytes_per_write(world, WRITES, |world| {
        for n in 0..WRITES {
            world.events.clear();
            world.write(n * 7 % world.nodes.len(), vec![set(&format!("lone{n}"), "v")]);
            slowest = slowest.max(time_until_all_have_converged(world, 5 * SECOND));
            world.run(2 * SECOND);
        }
    });
    (bytes, slowest)
}

/// Each member writes every 10 s, for 20 s.
fn write_presence(world: &mut World) -> usize {
    let members = world.nodes.len();
    bytes_per_write(world, 2 * members, |world| {
        for n in 0..2 * members {
            world.write(n % members, vec![set(&format!("k{}", n % members), "v")]);
            world.run(10 * SECOND / members as u32);
        }
    })
}

fn check_costs(members: usize, bounds: &Bounds) {
    let mut world = World::wide_area(members, 1);
    let (lone_first, took_first) = write_alone(&mut world);

    // The second half has large clocks, because each member has written.
    let mut world = World::wide_area(members, 2);
    let bursts = [write_all_at_once(&mut world), write_all_at_once(&mut world)];
    let presence = write_presence(&mut world);
    world.run(3 * SECOND);
    let (lone, took) = write_alone(&mut world);

    println!(
        "{members} members: a lone write {lone_first} and {lone} bytes, converged after {took_first:?} and \
         {took:?}; all at once {bursts:?} bytes; presence {presence} bytes"
    );
    assert!(lone_first.max(lone) <= bounds.lone_bytes);
    assert!(took_first.max(took) <= bounds.converged_after);
    assert!(bursts.iter().all(|bytes| *bytes <= bounds.burst_bytes));
    assert!(presence <= bounds.presence_bytes);
}

#[test]
fn a_write_is_cheap_among_3_and_10_members() {
    check_costs(3, &FULL_MESH);
    check_costs(10, &FULL_MESH);
}

/// The bytes of a lone write, of all at once, and of steady ones. Only the last nodes may be offline.
fn costs_of_online_members(world: &mut World) -> [usize; 3] {
    let online = world.hosts.up().len();
    [(10, 2 * SECOND), (online, Duration::ZERO), (2 * online, 10 * SECOND / online as u32)].map(
        |(writes, pause)| {
            bytes_per_write(world, writes, |world| {
                for n in 0..writes {
                    world.write(n % online, vec![set(&format!("k{}", n % online), "v")]);
                    world.run(pause);
                }
                world.run(3 * SECOND);
            })
        },
    )
}

fn check_costs_with_one_in_ten_offline(members: usize) {
    let all_online = costs_of_online_members(&mut World::wide_area(members, 1));
    let mut world = World::wide_area(members, 1);
    (members - members / 10..members).for_each(|node| world.crash(node));
    world.run(3 * SECOND);
    let some_offline = costs_of_online_members(&mut world);

    println!("{members} members: {all_online:?} bytes, and with one in ten offline {some_offline:?}");
    assert!(all_online.iter().zip(some_offline).all(|(all, some)| some <= all + all / 10));
}

#[test]
fn a_write_costs_no_more_with_one_of_10_members_offline() {
    check_costs_with_one_in_ten_offline(10);
}

#[test]
#[ignore = "slow"]
fn a_write_costs_no_more_with_one_in_ten_of_30_and_72_members_offline() {
    check_costs_with_one_in_ten_offline(30);
    check_costs_with_one_in_ten_offline(72);
}

#[test]
#[ignore = "slow"]
fn a_write_is_cheap_among_30_and_72_members() {
    check_costs(30, &FULL_MESH);
    check_costs(72, &FULL_MESH);
}

#[test]
#[ignore = "slow"]
fn a_write_is_cheap_among_100_members() {
    let bounds =
        Bounds { lone_bytes: 1_100, converged_after: 400 * MS, burst_bytes: 650, presence_bytes: 900 };
    check_costs(100, &bounds);
}

#[test]
#[ignore = "slow"]
fn a_write_is_cheap_among_300_members() {
    let bounds =
        Bounds { lone_bytes: 1_400, converged_after: 500 * MS, burst_bytes: 650, presence_bytes: 900 };
    check_costs(300, &bounds);
}

/// The echo takes half a second there. If that counted as late, each member would send its bitmap many times.
#[test]
#[ignore = "slow"]
fn a_lone_write_among_100_members_costs_no_more_on_links_of_10_to_50_ms() {
    let mut world = World::wide_area(100, 1);
    world.conditions.link_us = 10_000..=50_000;
    let (bytes, _) = write_alone(&mut world);
    assert!(bytes <= 900, "{bytes}");
}

#[test]
#[ignore = "slow"]
fn a_loss_of_2_percent_delays_72_members_by_a_few_rounds_at_most() {
    let mut world = World::wide_area(72, 3);
    world.conditions.loss = 0.02;
    let mut slowest = [Duration::ZERO; 3];
    for n in 0..60 {
        world.events.clear();
        let began = world.hosts.now();
        let key = format!("k{n}");
        let request = world.write_and_wait(n, vec![set(&key, "v")], Wait::All, None);
        let spread =
            world.run_until(1_500 * MS, "all have it", |w| (0..72).all(|n| w.read(n, &key).is_some()));
        let converged = spread + time_until_all_have_converged(&mut world, 4 * SECOND - spread);

        world.run(3 * SECOND);
        assert!(world.written(request).met);
        let waited = world.replies[&request].0.since(began);
        assert!(waited <= 3 * SECOND, "{waited:?}");
        slowest = [slowest[0].max(spread), slowest[1].max(waited), slowest[2].max(converged)];
    }
    println!("the longest time until all have a write, the wait ends, and all have converged: {slowest:?}");
}

#[test]
#[ignore = "slow"]
fn steady_writes_among_72_members_are_not_taken_for_a_stuck_sync() {
    // One writer without a pause, several that overlap, and several whose echoes are often cut short.
    for (writers, spacing) in [(1, 15 * MS), (5, 15 * MS), (72, 70 * MS)] {
        let mut world = World::wide_area(72, 4);
        for n in 0..(100_000 / spacing.as_millis()) as usize {
            world.write(n % writers, vec![increment("k", 1)]);
            world.run(spacing);
            assert_eq!(world.count(|event| matches!(event, Event::Stuck { .. })), 0, "{writers} writers");
            world.events.clear();
        }
        let took = time_until_all_have_converged(&mut world, 500 * MS);
        println!("{writers} writers, {spacing:?} apart: converged after {took:?}");
    }
}

#[test]
#[ignore = "slow"]
fn a_write_reaches_all_of_72_members_although_its_writer_dies_during_its_pushes() {
    for (seed, reached) in [1, 2, 10, 36, 70].into_iter().enumerate() {
        let mut world = World::wide_area(72, seed as u64);
        // Idle members have long rounds.
        world.run(20 * SECOND);
        world.conditions.lossy.extend((1 + reached..72).map(|node| (0, node)));
        world.write(0, vec![set("k", "v")]);
        world.run(5 * MS);
        world.stop(0);
        let took = world.run_until(2 * SECOND, "all have it", |w| (1..72).all(|n| w.read(n, "k").is_some()));
        println!("{reached} pushes: {took:?}");
    }
}
