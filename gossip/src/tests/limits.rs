//! Tests that a state transfer delivers the largest state that each limit allows to a newcomer.

use super::hostile::{deletion, generations, unknown_replica};
use super::world::*;
use crate::{Event, Input, Message};
use chinwag_base::Key;
use chinwag_base::limits::*;
use chinwag_crdt::{Dot, Effect, Entry, IncrementRun};
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);

fn longest_key(n: u64) -> Key {
    format!("{n:0>KEY_BYTES_MAX$}").parse().unwrap()
}

/// Builds a single node that has the key `k` and these entries, and has dropped its log.
fn single_node_with_entries(entries: impl IntoIterator<Item = Entry>) -> World {
    let mut world = World::unconnected(1, 1);
    world.crash_with(0, false);
    entries.into_iter().for_each(|entry| world.nodes[0].plant(entry));
    world.start(0);
    world.write(0, vec![set("k", "v")]);
    world.run(3 * SECOND);
    assert_eq!(world.gossip(0).replica().log_len(), 0);
    world
}

/// Joins a newcomer and asserts that it receives and keeps the state.
/// `World` also checks the size of every frame and row.
fn assert_a_newcomer_gets_the_state(world: &mut World) {
    world.join();
    let newcomer = world.nodes.len() - 1;
    world.connect(0, newcomer);
    world.run_until(30 * SECOND, "the newcomer has the state", |w| w.is_settled() && w.digests().len() == 1);
    assert_eq!(world.count(|event| matches!(event, Event::TransferRefused { .. })), 0);
    world.crash_with(newcomer, false);
    world.start(newcomer);
    assert!(world.read(newcomer, "k").is_some() && world.digests().len() == 1, "also after a restart");
}

fn removals(dots: usize) -> impl Iterator<Item = Entry> {
    const PER_ENTRY: u64 = 4_096;
    (0..dots as u64 / PER_ENTRY).map(|n| Entry {
        key: longest_key(n),
        removed: (1..=PER_ENTRY).map(|counter| Dot::new(unknown_replica(100 + n), counter)).collect(),
        ..deletion(Dot::new(unknown_replica(1), n + 1))
    })
}

#[test]
#[ignore = "slow"]
fn a_newcomer_receives_the_maximum_of_pending_removals() {
    let mut world = single_node_with_entries(removals(PENDING_REMOVALS_MAX));
    assert_eq!(world.gossip(0).replica().pending_removals(), PENDING_REMOVALS_MAX);
    assert_a_newcomer_gets_the_state(&mut world);
}

#[test]
#[ignore = "slow"]
fn a_newcomer_receives_more_reset_baselines_than_fit_a_frame() {
    let run = IncrementRun { start: 1, last: 1, plus: 1, minus: 0 };
    let baselines = (0..5_000).map(|n| (unknown_replica(100 + n), run)).collect();
    let reset = Entry {
        key: longest_key(0),
        effect: Effect::Reset { baselines },
        ..deletion(Dot::new(unknown_replica(1), 1))
    };
    let mut world = single_node_with_entries([reset]);
    assert!(world.gossip(0).replica().transfer_context().weight() > BULK_FRAME_BYTES_MAX);
    assert_a_newcomer_gets_the_state(&mut world);
}

#[test]
#[ignore = "slow"]
fn a_newcomer_receives_more_generations_than_fit_one_clock() {
    let mut world = single_node_with_entries(generations(CLOCK_REPLICAS_MAX as u64 + 1).map(deletion));
    assert_a_newcomer_gets_the_state(&mut world);
}

#[test]
#[ignore = "slow"]
fn a_newcomer_receives_more_clock_gaps_than_fit_one_context_piece() {
    let dots =
        |generation| (1..=CLOCK_GAPS_MAX as u64).map(move |n| Dot::new(unknown_replica(generation), 2 * n));
    let mut world = single_node_with_entries((1..=8).flat_map(dots).map(deletion));
    assert_a_newcomer_gets_the_state(&mut world);
    assert!(world.traffic.by_name["piece"] > 0);
}

#[test]
fn a_newcomer_receives_a_clock_with_the_highest_possible_dot_counter() {
    let mut world = single_node_with_entries([deletion(Dot::new(unknown_replica(1), u64::MAX))]);
    assert_a_newcomer_gets_the_state(&mut world);
}

#[test]
fn a_transfer_restarts_after_a_disconnect_between_two_context_pieces() {
    let mut world = single_node_with_entries(removals(4_096));
    world.join();
    world.connect_all();
    world.run_until(SECOND, "a piece is stored", |w| w.gossip(1).replica().pending_removals() > 0);
    world.cut(0, 1);
    world.run(SECOND);
    assert!(world.gossip(1).replica().session().is_none() && world.gossip(1).replica().clock().is_empty());
    world.connect_all();
    world.run_until(30 * SECOND, "both agree", |w| w.is_settled() && w.digests().len() == 1);
    // A `NextPiece` request without an open context gets no part of a transfer context in reply.
    let before = world.traffic.by_name["piece"];
    world.handle(0, Input::Message { from: id(1), message: Message::NextPiece { number: 1 } });
    assert_eq!(world.traffic.by_name["piece"], before);
}
