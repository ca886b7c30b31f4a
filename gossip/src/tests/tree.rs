//! The broadcast tree: reach, cost, repair, and malicious peers.

use super::world::*;
use crate::{After, Config, Event, Input, Message, Path, Refusal};
use chinwag_base::limits::EAGER_PEERS_MAX;
use chinwag_crdt::Clock;
use rand::SeedableRng;
use rand::seq::SliceRandom;
use rand_chacha::ChaCha8Rng;
use std::time::Duration;

const MS: Duration = Duration::from_millis(1);

/// Connects nodes in a ring, each with some additional random links.
fn connect_some(world: &mut World, links: usize, seed: u64) {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let nodes = world.nodes.len();
    for a in 0..nodes {
        world.connect(a, (a + 1) % nodes);
        let mut others: Vec<usize> = (0..nodes).filter(|b| *b != a).collect();
        let (chosen, _) = others.partial_shuffle(&mut rng, links);
        for b in chosen {
            world.connect(a, *b);
        }
    }
}

/// Builds `nodes` nodes on links of 5 to 25 ms, and writes until a broadcast tree has formed.
/// `links == 0` means a full mesh.
pub(super) fn world_with_formed_tree(nodes: usize, links: usize, seed: u64) -> World {
    let mut world = World::with(nodes, seed, Config { push_peers_max: 0, ..Config::default() });
    world.conditions.link_us = 5_000..=25_000;
    world.conditions.latency_us = 0..=500;
    if links == 0 {
        world.connect_all();
    } else {
        connect_some(&mut world, links, seed);
    }
    world.run(2_000 * MS);
    for i in 0..10 {
        world.write(i * 7 % nodes, vec![set("seed", &format!("{i}"))]);
        world.run(1_000 * MS);
    }
    world
}

/// Number of connections that are eager on both sides.
fn count_tree_edges(world: &World) -> usize {
    let eager = |n: usize| world.gossip(n).eager_peer_count();
    let both: usize = (0..world.nodes.len()).filter(|n| world.is_up(*n)).map(eager).sum();
    both / 2
}

fn messages_sent(world: &World, name: &str) -> usize {
    world.traffic.by_name.get(name).copied().unwrap_or(0)
}

fn count_relayed_entries(world: &World) -> usize {
    world.count(|e| matches!(e, Event::Applied { path: Path::Relayed { .. }, .. }))
}

#[test]
#[ignore = "slow"]
fn eager_connections_form_a_tree_without_duplicates() {
    // Two topologies: a few connections per node, and a full mesh without direct pushes.
    for (nodes, links) in [(60, 8), (60, 0)] {
        let mut world = world_with_formed_tree(nodes, links, 1);
        assert_eq!(count_tree_edges(&world), nodes - 1, "{nodes} nodes");
        world.traffic = Traffic::default();
        world.events.clear();
        for i in 0..10 {
            world.write(i * 11 % nodes, vec![set("k", &format!("{i}"))]);
            // The time limit allows for the tree's maximum depth, but not for an exchange.
            world.run_until(350 * MS, "all have it", |w| w.is_settled());
            world.run(1_000 * MS);
        }
        assert_eq!(messages_sent(&world, "relay"), 10 * (nodes - 1), "each of them once");
        assert_eq!(count_relayed_entries(&world), 10 * (nodes - 1), "and none by an exchange");
        // A few entries may be fetched, because a round may coincide with a write that is spreading.
        assert!(world.traffic.pulled <= nodes / 10, "{}", world.traffic.pulled);
        assert_eq!(
            messages_sent(&world, "prune") + messages_sent(&world, "graft") + messages_sent(&world, "push"),
            0
        );
    }
}

#[test]
#[ignore = "slow"]
fn in_a_full_mesh_the_number_of_eager_peers_per_node_stays_bounded() {
    let world = world_with_formed_tree(100, 0, 2);
    let widest = (0..100).map(|n| world.gossip(n).eager_peer_count()).max();
    assert!(widest.unwrap() <= EAGER_PEERS_MAX, "{widest:?}");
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
#[ignore = "slow"]
fn the_tree_repairs_itself_around_dead_nodes() {
    let mut world = world_with_formed_tree(60, 8, 4);

    // Pick the six nodes with the most eager connections.
    let branches = |w: &World, n: usize| w.gossip(n).eager_peer_count();
    let mut by_branches: Vec<usize> = (1..60).collect();
    by_branches.sort_by_key(|n| std::cmp::Reverse(branches(&world, *n)));
    for node in &by_branches[..6] {
        // The node hangs: its connections stay open, but it forwards nothing.
        world.stop(*node);
    }
    let up: Vec<usize> = (0..60).filter(|n| !by_branches[..6].contains(n)).collect();
    let have = |w: &World, text: &str| {
        let reads = |n: &usize| w.read(*n, "k").is_some_and(|read| format!("{read:?}").contains(text));
        up.iter().all(reads)
    };

    world.write(0, vec![set("k", "first")]);
    world.run_until(1_500 * MS, "all that are up have it", |w| have(w, "first"));
    for i in 0..5 {
        world.run(2_000 * MS);
        world.write(up[i * 7 % up.len()], vec![set("k", &format!("next {i}"))]);
        world.run(350 * MS);
    }

    // Once the second paths have expired, the eager connections form a tree again,
    // which reaches all running nodes.
    world.run(world.config.dual_path_duration + 2_000 * MS);
    for i in 0..10 {
        world.write(up[i * 11 % up.len()], vec![set("k", &format!("then {i}"))]);
        world.run(1_000 * MS);
    }

    world.events.clear();
    world.traffic = Traffic::default();
    world.write(up[5], vec![set("k", "last")]);
    world.run_until(350 * MS, "all that are up have it", |w| have(w, "last"));
    assert!(world.traffic.pulled <= 2, "{:?}", world.traffic);
    // A second copy along the tree would cause a prune, and a node outside the tree a graft.
    assert_eq!(messages_sent(&world, "prune") + messages_sent(&world, "graft"), 0);
}

#[test]
#[ignore = "slow"]
fn the_tree_delivers_quickly_under_loss_and_recovers_after_it() {
    let mut relays = 0;
    let mut edges_left = 0;
    for seed in 5..8 {
        let mut world = world_with_formed_tree(60, 8, seed);

        world.conditions.loss = 0.05;
        let mut slowest = Duration::ZERO;
        for i in 0..60 {
            world.write(i * 13 % 60, vec![set("k", &format!("{i}"))]);
            let took = world.run_until(1_500 * MS, "all have it", |w| w.is_settled());
            if i >= 20 {
                slowest = slowest.max(took);
            }
            world.run(500 * MS);
        }
        assert!(world.traffic.lost > 100 && messages_sent(&world, "graft") > 10, "{:?}", world.traffic);
        // After a loss, entries arrive along two paths, so few have to be fetched and delivery stays fast.
        assert!(slowest <= 500 * MS, "{slowest:?}");

        world.conditions.loss = 0.0;
        world.run(world.config.dual_path_duration + 2_000 * MS);
        for i in 0..20 {
            if i == 10 {
                world.traffic = Traffic::default();
            }
            world.write(i * 7 % 60, vec![set("k", &format!("again {i}"))]);
            world.run(1_000 * MS);
        }
        relays += messages_sent(&world, "relay");
        edges_left += count_tree_edges(&world);
    }

    // On a very long branch, announcements overtake the entries, so the branch is occasionally replaced and
    // leaves extra edges.
    assert!((3 * 59..=3 * 62).contains(&edges_left), "{edges_left} edges");
    let duplicates = relays as f64 / (3 * 590) as f64 - 1.0;
    assert!(duplicates <= 0.05, "{duplicates} duplicates a message");
}

#[test]
fn a_copy_that_a_fetch_has_overtaken_is_still_forwarded() {
    let mut world = World::unconnected(3, 11);
    world.conditions.latency_us = 1_000..=1_000;
    world.connect(0, 1);
    world.connect(1, 2);
    world.run(2_000 * MS);

    // Node 1 has to fetch the first two writes, and gets the third with them.
    world.conditions.lossy.insert((0, 1));
    world.write(0, vec![set("k", "lost")]);
    world.run(10 * MS);
    world.conditions.lossy.clear();
    world.write(0, vec![set("k", "held")]);
    world.run(10 * MS);
    world.conditions.lossy.insert((0, 1));
    world.write(0, vec![set("k", "late")]);
    let late = dot(0, 1, 3);
    world.run_until(60 * MS, "it has fetched all", |w| w.gossip(1).replica().clock().covers(late));

    let bundles = vec![world.gossip(0).replica().bundle(late).unwrap().clone()];
    world.traffic = Traffic::default();
    for _ in 0..2 {
        let message = Message::Relay { bundles: bundles.clone(), after: After::default() };
        world.handle(1, Input::Message { from: id(0), message });
    }
    assert_eq!(messages_sent(&world, "relay"), 1);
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
    assert!(messages_sent(&world, "relay") <= 8, "{:?}", world.traffic);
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
    assert_eq!(messages_sent(&world, "relay"), 0);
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

#[test]
#[ignore = "slow"]
fn malicious_grafts_prunes_and_announcements_cost_little() {
    let mut world = world_with_formed_tree(40, 0, 9);

    // All peers send grafts to node 0, which still forwards to a limited number of peers.
    for _ in 0..3 {
        for from in 1..40 {
            world.handle(0, Input::Message { from: id(from), message: Message::Graft });
        }
    }
    let eager = world.gossip(0).eager_peer_count();
    assert!(eager <= EAGER_PEERS_MAX, "{eager}");

    // All peers prune node 0, whose writes are then announced and fetched.
    for from in 1..40 {
        world.handle(0, Input::Message { from: id(from), message: Message::Prune });
        world.handle(from, Input::Message { from: id(0), message: Message::Prune });
    }
    world.write(0, vec![set("k", "v")]);
    world.run_until(1_000 * MS, "all have it", |w| w.is_settled());

    // A peer repeatedly announces an entry that doesn't exist.
    // Node 0 requests the entry, and then backs off from the peer.
    world.traffic = Traffic::default();
    for _ in 0..50 {
        let mut clock = Clock::default();
        clock.insert(dot(1, 1, 1_000));
        world.handle(0, Input::Message { from: id(2), message: Message::Ack { clock } });
        world.run(100 * MS);
    }
    assert!((1..=4).contains(&messages_sent(&world, "want")), "{:?}", world.traffic);
}
