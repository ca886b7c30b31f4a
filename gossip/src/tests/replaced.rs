//! Values that a state transfer deletes or overwrites are saved first.

use super::transfer::{settle, with_short_log};
use super::world::*;
use crate::{Event, Input, LogAnswer, Message, Report, Summary};
use chinwag_base::Digest;
use chinwag_crdt::{Clock, Extent, KeyContent, Replaced, Slice, TransferContext};
use std::collections::BTreeSet;
use std::time::Duration;

const MS: Duration = Duration::from_millis(1);

fn keys(replaced: &[Replaced]) -> BTreeSet<String> {
    replaced.iter().map(|replaced| replaced.key.to_string()).collect()
}

fn value(read: &KeyContent) -> &str {
    match read {
        KeyContent::Register { value, .. } => value.as_text().unwrap(),
        other => panic!("{other:?}"),
    }
}

/// Builds three honest nodes with `count` keys, and a crashed node 3 that the test can impersonate.
fn overlay(count: usize) -> World {
    let mut world = World::new(4, 90);
    for i in 0..count {
        world.write(i % 3, vec![set(&format!("k{i:03}"), &i.to_string())]);
    }
    settle(&mut world);
    // The honest nodes end their requests, so that the next one goes to the impostor.
    world.run(1_000 * MS);
    world.crash_with(3, false);
    world
}

fn receive(world: &mut World, message: Message) {
    world.handle(0, Input::Message { from: id(3), message });
}

/// The number of node 0's last request for cells.
fn last_cell_request(world: &World) -> u32 {
    world.gossip(0).last_request_numbers().1
}

/// Impersonates node 3 to erase node 0's state: claims a write, reports a cut log, and transfers a context
/// that covers all writes but no cells.
fn forge_empty_state_transfer(world: &mut World) {
    let mut clock = world.gossip(0).replica().clock().clone();
    clock.insert(dot(3, 1, 1));
    forge_empty_state_transfer_with(world, clock);
}

fn forge_empty_state_transfer_with(world: &mut World, clock: Clock) {
    forge_context(world, clock);
    world.run(50 * MS);
    let slice = Slice { extent: Extent::Range { after: None, until: None }, cells: Vec::new() };
    let number = last_cell_request(world);
    receive(world, Message::Slice { number, slice, left: BTreeSet::new(), stale: false });
}

/// Makes node 0 begin a transfer from node 3 with `clock`, which must cover the first write of node 3.
pub(super) fn forge_context(world: &mut World, clock: Clock) {
    world.connect_impostor(0, 3);
    let summary = Summary {
        number: 900,
        clock: clock.digest(),
        state: Digest::EMPTY,
        unsettled: false,
        incomplete: false,
    };
    let reported = clock.clone();
    receive(
        world,
        Message::Report(Report { summary, since: None, clock: reported, more: false, ask: false }),
    );
    let (number, _) = world.gossip(0).last_request_numbers();
    receive(world, Message::Chunk { number, answer: LogAnswer::Cut { dot: dot(3, 1, 1) } });
    world.run_until(5_000 * MS, "a transfer is requested", |w| w.gossip(0).transfer_progress().is_some());
    let context = Some(context_of(clock));
    let number = last_cell_request(world);
    receive(world, Message::Context { number, context, cells: 0, symbols: Vec::new() });
}

fn context_of(clock: Clock) -> TransferContext {
    TransferContext { clock, ..TransferContext::default() }
}

#[test]
fn values_deleted_by_a_malicious_transfer_are_saved_and_restorable() {
    let mut world = overlay(500);
    forge_empty_state_transfer(&mut world);
    world.run_until(20_000 * MS, "every member has deleted everything", |w| {
        (0..3).all(|node| w.gossip(node).replica().is_empty())
    });
    for (at, node) in world.nodes[..3].iter().enumerate() {
        assert_eq!(keys(&node.replaced).len(), 500, "at {at}");
        assert_eq!(node.replaced.len(), 500, "each once");
    }
    let blamed = |event: &Event| matches!(event, Event::Replaced { from, keys: 500, .. } if *from == id(3));
    assert_eq!(world.count(blamed), 1, "the event names the liar where it lied");
    assert_eq!(world.count(|event| matches!(event, Event::Replaced { .. })), 3);

    world.cut(0, 3);
    for Replaced { key, was, .. } in world.nodes[1].replaced.clone() {
        world.write(1, vec![set(key.as_str(), value(&was))]);
        world.run(MS);
    }
    settle(&mut world);
    for node in 0..3 {
        assert_eq!(world.gossip(node).replica().len(), 500);
        assert_eq!(world.read(node, "k123").as_ref().map(value), Some("123"));
    }
}

#[test]
fn values_deleted_by_a_transfer_context_are_saved() {
    let mut world = overlay(3);
    let clock = world.gossip(0).replica().clock().clone();
    let key = "k001".parse().unwrap();

    world.connect_impostor(0, 3);
    let mut more = clock.clone();
    more.insert(dot(3, 1, 1));
    let summary = Summary {
        number: 900,
        clock: more.digest(),
        state: Digest::EMPTY,
        unsettled: false,
        incomplete: false,
    };
    receive(
        &mut world,
        Message::Report(Report { summary, since: None, clock: more, more: false, ask: false }),
    );

    let (number, _) = world.gossip(0).last_request_numbers();
    receive(&mut world, Message::Chunk { number, answer: LogAnswer::Cut { dot: dot(3, 1, 1) } });
    world.run_until(5_000 * MS, "a transfer is requested", |w| w.gossip(0).transfer_progress().is_some());

    let context = TransferContext { pending_removals: vec![(dot(1, 1, 1), key)], ..context_of(clock) };
    let number = last_cell_request(&world);
    receive(&mut world, Message::Context { number, context: Some(context), cells: 0, symbols: Vec::new() });
    world.run(50 * MS);

    assert_eq!(world.read(0, "k001"), None);
    assert_eq!(keys(&world.nodes[0].replaced), BTreeSet::from(["k001".to_owned()]));
}

#[test]
fn a_transfer_deletes_nothing_if_the_old_values_cannot_be_saved() {
    let mut world = overlay(20);
    world.nodes[0].cannot_save = true;
    forge_empty_state_transfer(&mut world);
    world.run(60_000 * MS);
    assert_eq!(world.gossip(0).replica().len(), 20);
    assert_eq!(world.count(|event| matches!(event, Event::Replaced { .. })), 0);
    assert!(world.count(|event| matches!(event, Event::StorageFailed { .. })) > 0);
    // Node 0 still replicates normally afterwards.
    world.cut(0, 3);
    world.write(1, vec![set("new", "v")]);
    world.run_until(40_000 * MS, "it still hears the others", |w| w.read(0, "new").is_some());
}

/// The peer is honest here, and the receiver was offline.
#[test]
fn a_transfer_distinguishes_deleted_from_overwritten_values() {
    let mut world = with_short_log(2, 91, 2_000);
    let batch = |from: usize, value: &str| -> Vec<_> {
        (from..from + 50).map(|i| set(&format!("k{i:03}"), value)).collect()
    };
    for from in (0..200).step_by(50) {
        world.write(0, batch(from, "old"));
    }
    world.write(0, vec![add("set", "stays"), add("set", "goes"), increment("n", 7), increment("m", 1)]);
    world.write(0, vec![add("other", "x")]);
    settle(&mut world);

    world.cut(0, 1);
    world.write(0, (50..60).map(|i| delete(&format!("k{i:03}"))).collect());
    world.write(0, vec![remove("set", "goes"), add("set", "comes"), delete("n"), increment("m", 1)]);
    // Write a large batch after the deletes, so that the deletes drop out of the short log.
    world.write(0, batch(0, "new"));
    world.run(2_000 * MS);

    world.connect_all();
    settle(&mut world);

    let mut expected: BTreeSet<String> = (50..60).map(|i| format!("k{i:03}")).collect();
    expected.extend(["n".to_owned(), "set".to_owned()]);
    let (overwritten, replaced): (Vec<_>, Vec<_>) =
        world.nodes[1].replaced.iter().cloned().partition(|replaced| replaced.is_overwritten);
    assert_eq!(keys(&replaced), expected);

    // The last few overwrites are still in the log, and arrive as entries instead of cells.
    let newer: BTreeSet<String> = (0..50).map(|i| format!("k{i:03}")).chain(["m".to_owned()]).collect();
    let overwritten = keys(&overwritten);
    assert!(overwritten.is_subset(&newer) && overwritten.len() > 40, "{overwritten:?}");
    assert!(overwritten.contains("m"));
    let reported = |event: &Event| matches!(event, Event::Replaced { overwritten, .. } if *overwritten > 0);
    assert!(world.count(reported) > 0);

    let was = |key: &str| &replaced.iter().find(|replaced| replaced.key.as_str() == key).unwrap().was;
    assert_eq!(was("n"), &KeyContent::counter(7));
    assert!(
        matches!(was("set"), KeyContent::Set(elements) if elements.len() == 2),
        "as it was, so that it can be written again"
    );
    assert!(world.nodes[0].replaced.is_empty());
}

/// The context covers a write that its sender never had, and its sketch shows no differing cell.
#[test]
fn members_converge_after_a_forged_transfer_context_without_cells() {
    let mut world = overlay(20);
    world.partition(&[2]);
    let request = world.write(2, vec![set("unseen", "v")]);
    world.run(50 * MS);
    let mut clock = world.gossip(0).replica().clock().clone();
    clock.insert(world.written(request).token[0]);

    world.connect_impostor(0, 3);
    let summary = Summary {
        number: 900,
        clock: clock.digest(),
        state: Digest::EMPTY,
        unsettled: false,
        incomplete: false,
    };
    let report = Report { summary, since: None, clock: clock.clone(), more: false, ask: false };
    receive(&mut world, Message::Report(report));
    let (number, _) = world.gossip(0).last_request_numbers();
    let answer = LogAnswer::Cut { dot: world.written(request).token[0] };
    receive(&mut world, Message::Chunk { number, answer });
    world.run_until(5_000 * MS, "a transfer is requested", |w| w.gossip(0).transfer_progress().is_some());
    let symbols = world.gossip(0).replica().sketch().symbols()[..8].iter().map(|it| it.truncated()).collect();
    let number = last_cell_request(&world);
    receive(
        &mut world,
        Message::Context { number, context: Some(context_of(clock.clone())), cells: 20, symbols },
    );
    world.run(50 * MS);
    assert_eq!(world.gossip(0).replica().clock(), &clock);

    world.cut(0, 3);
    world.connect_all();
    settle(&mut world);
    assert_eq!(world.count(|event| matches!(event, Event::Corrupt { .. })), 0);
    assert_eq!(keys(&world.nodes[2].replaced), BTreeSet::from(["unseen".to_owned()]), "it is saved");
}

/// Nodes 0 and 1 agree on an erased state under the clock of node 2, which is off.
pub(super) fn overlay_with_erasure_missed_by_node_2() -> World {
    let mut world = overlay(20);
    world.partition(&[2]);
    let request = world.write(2, vec![set("unseen", "v")]);
    world.run(50 * MS);
    world.crash(2);
    let mut clock = world.gossip(0).replica().clock().clone();
    clock.insert(world.written(request).token[0]);
    forge_empty_state_transfer_with(&mut world, clock);
    world.run(50 * MS);
    world.cut(0, 3);
    settle(&mut world);
    world.run(60_000 * MS);
    assert!(world.gossip(1).replica().is_empty());
    world
}

#[test]
fn a_member_that_has_missed_a_transfer_converges_although_it_has_the_same_clock() {
    for restarts in [false, true] {
        let mut world = overlay_with_erasure_missed_by_node_2();
        if restarts {
            (0..2).for_each(|node| world.restart_cleanly(node));
        }
        world.start(2);
        world.connect_all();
        settle(&mut world);
        assert_eq!(world.count(|event| matches!(event, Event::Corrupt { .. })), 0);
        assert_eq!(keys(&world.nodes[2].replaced).len(), 21, "they are saved");
    }
}

#[test]
fn unsettled_members_settle_when_each_member_has_had_their_state() {
    let mut world = overlay_with_erasure_missed_by_node_2();
    assert!(
        world.gossip(0).replica().integrity().may_collect_chunks(),
        "collection doesn't wait for offline members"
    );
    for node in [2, 3] {
        assert!(!world.gossip(0).replica().integrity().may_settle_peer());
        world.start(node);
        world.connect_all();
        settle(&mut world);
        world.run(20_000 * MS);
        world.crash(node);
    }
    assert!((0..2).all(|node| world.gossip(node).replica().integrity().may_settle_peer()));
}
