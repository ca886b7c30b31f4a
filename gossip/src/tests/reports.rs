//! First contact between replicas with large clocks, and reports of clocks under faults.

use super::hostile::{deletion, generations, unknown_replica};
use super::world::*;
use crate::PeerView;
use chinwag_base::Lane;
use chinwag_crdt::Dot;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use std::time::Duration;

const MS: Duration = Duration::from_millis(1);

fn nodes_know_each_others_clocks(world: &World) -> bool {
    [(0, 1), (1, 0)].into_iter().all(|(node, other)| {
        world.gossip(node).known_clock(id(other)) == world.gossip(other).replica().clock()
    })
}

#[test]
fn a_nearly_empty_peer_gets_the_whole_clock_at_once() {
    let mut world = World::new(2, 82);
    world.crash_with(0, false);
    generations(3_000).for_each(|dot| world.nodes[0].plant(deletion(dot)));
    world.start(0);
    world.connect_all();
    world.run_until(5_000 * MS, "the newcomer has all of it", |w| {
        w.is_settled() && nodes_know_each_others_clocks(w)
    });
    assert!(!world.traffic.by_name.contains_key("want-clock"));
    // After the first report, only clock changes are sent.
    let before = world.traffic.bytes[&Lane::Bulk];
    world.write(0, vec![set("k", "v")]);
    world.run(3_000 * MS);
    assert!(world.read(1, "k").is_some() && nodes_know_each_others_clocks(&world));
    assert!(world.traffic.bytes[&Lane::Bulk] - before < 2_000);
}

/// Two or three nodes with full lanes, lost frames, cuts and crashes. No node ever
/// overestimates what a peer holds, and in the end all know each other's clocks.
#[test]
#[ignore = "slow"]
fn faults_never_make_a_node_overestimate_a_peer() {
    for seed in 0..60 {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let nodes = rng.random_range(2..=3);
        let mut world = World::new(nodes, seed);
        world.conditions = Conditions {
            latency_us: 200..=rng.random_range(1_000..60_000),
            loss: rng.random_range(0.3..1.0),
            fsync_us: 500..=rng.random_range(1_000..30_000),
            full: [0.0, 0.05, 0.2][rng.random_range(0..3)],
            ..Conditions::default()
        };

        let shared = rng.random_range(0..300);
        for node in 0..nodes {
            world.crash_with(node, false);
            generations(shared).for_each(|dot| world.nodes[node].plant(deletion(dot)));
            let own = [0, 3, 40, 300][rng.random_range(0..4)];
            let own = (0..own).map(|n| Dot::new(unknown_replica(node as u64 * 1_000 + n), 1));
            own.for_each(|dot| world.nodes[node].plant(deletion(dot)));
            world.start(node);
        }
        world.connect_all();

        for step in 0..rng.random_range(5..60) {
            let node = rng.random_range(0..nodes);
            match rng.random_range(0..20) {
                0..12 if world.is_up(node) => drop(world.write(node, vec![set(&format!("k{step}"), "v")])),
                12..14 if world.is_up(node) => world.crash(node),
                14..16 if !world.is_up(node) => {
                    world.start(node);
                    world.connect_all();
                }
                16 => world.partition(&[node]),
                17 | 18 => world.connect_all(),
                _ => {}
            }
            world.run(rng.random_range(0..80) * MS);
            no_node_overestimates_a_peer(&world);
        }

        world.conditions.full = 0.0;
        world.conditions.loss = [0.0, 1.0][rng.random_range(0..2)];
        (0..nodes).filter(|n| !world.is_up(*n)).collect::<Vec<_>>().into_iter().for_each(|n| world.start(n));
        world.connect_all();
        world.run_until(20_000 * MS, "they hold the same", |w| w.is_settled());

        world.run(15_000 * MS);
        no_node_overestimates_a_peer(&world);
        for (node, other) in (0..nodes).flat_map(|a| (0..nodes).map(move |b| (a, b))).filter(|(a, b)| a != b)
        {
            let known = world.gossip(node).known_clock(id(other));
            assert!(known == world.gossip(other).replica().clock(), "seed {seed}: {node} of {other}");
        }
    }
}

fn no_node_overestimates_a_peer(world: &World) {
    for node in (0..world.nodes.len()).filter(|node| world.is_up(*node)) {
        for PeerView { peer, .. } in world.gossip(node).peers() {
            let other = (0..world.nodes.len()).find(|n| id(*n) == peer).unwrap();
            assert!(
                world.nodes[other].durable.contains_all(world.gossip(node).known_clock(peer)),
                "{node} of {other}"
            );
        }
    }
}
