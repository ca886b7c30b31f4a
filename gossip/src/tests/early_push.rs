//! Writes that are sent while their own fsync runs.

use super::world::*;
use crate::{Event, Input, Message, RequestId, Wait, WriteError};
use chinwag_base::limits::DEFERRED_MESSAGES_MAX;
use chinwag_crdt::{Clock, Condition, KeyContent, Op};
use std::time::Duration;

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);

/// Three members in sync, a millisecond apart, whose fsyncs take 20 ms.
fn slow_disks() -> World {
    let mut world = World::new(3, 81);
    world.conditions.latency_us = 1_000..=1_000;
    world.conditions.fsync_us = 20_000..=20_000;
    world.run(SECOND);
    world
}

/// Starts a write at node 0 whose fsync takes a second. Returns once the other nodes have stored it.
fn write_with_long_fsync(world: &mut World, op: Op) -> RequestId {
    world.conditions.fsync_us = 1_000_000..=1_000_000;
    let request = world.write_and_wait(0, vec![op], Wait::All, None);
    world.conditions.fsync_us = 1_000..=1_000;
    world.run(200 * MS);
    request
}

fn complaints(world: &World) -> usize {
    world.count(|event| {
        matches!(
            event,
            Event::MessageRefused { .. }
                | Event::EntryRefused { .. }
                | Event::TransferRefused { .. }
                | Event::Skipped { .. }
                | Event::Forked { .. }
        )
    })
}

fn values(world: &World, node: usize, key: &str) -> Vec<String> {
    let Some(KeyContent::Register { siblings, .. }) = world.read(node, key) else { return Vec::new() };
    let mut values: Vec<String> = siblings.iter().map(|it| it.value.as_text().unwrap().to_owned()).collect();
    values.sort();
    values
}

#[test]
fn a_write_to_a_majority_waits_for_one_fsync_and_one_with_a_condition_for_two() {
    let mut world = slow_disks();
    let plain = world.write_and_wait(0, vec![set("a", "1")], Wait::Majority, None);
    world.run(SECOND);
    let op = Op::If { condition: Condition::Absent, op: Box::new(set("b", "1")) };
    let conditional = world.write_and_wait(0, vec![set("c", "1"), op], Wait::Majority, None);
    world.run(SECOND);
    assert_eq!([plain, conditional].map(|request| world.written(request).after), [24 * MS, 42 * MS]);
    assert_eq!(world.traffic.by_name["push"], 4, "each write is pushed once to each peer");
}

#[test]
fn a_write_is_neither_answered_nor_shown_before_its_own_fsync() {
    let mut world = slow_disks();
    let request = write_with_long_fsync(&mut world, set("k", "v"));
    assert!(world.read(1, "k").is_some() && world.read(2, "k").is_some());
    world.run(799 * MS);
    assert_eq!((world.reply(request), world.read(0, "k")), (None, None));
    world.run(MS);
    assert_eq!(world.written(request).holders, 3, "the early acknowledgements count");
    assert_eq!(complaints(&world), 0);
}

#[test]
fn a_peer_may_replace_a_write_before_its_writer_has_applied_it() {
    for (first, second) in [(set("k", "old"), set("k", "new")), (increment("k", 5), delete("k"))] {
        let mut world = slow_disks();
        write_with_long_fsync(&mut world, first);
        world.write(1, vec![second]);
        world.run(100 * MS);
        let expected = world.read(1, "k");
        world.run(710 * MS);
        assert_eq!(world.read(0, "k"), expected);
        world.run(5 * SECOND);
        assert_eq!((world.digests().len(), complaints(&world)), (1, 0));
    }
}

#[test]
fn a_write_that_a_power_cut_has_lost_returns_as_a_concurrent_one() {
    let mut world = slow_disks();
    write_with_long_fsync(&mut world, set("k", "unanswered"));
    world.crash_with(0, false);
    world.start(0);
    assert_eq!(world.read(0, "k"), None);
    world.write(0, vec![set("k", "retry")]);
    world.run(10 * MS);
    world.connect_all();
    world.run(5 * SECOND);
    for node in 0..3 {
        assert_eq!(values(&world, node, "k"), ["retry", "unanswered"]);
    }
    assert_eq!(complaints(&world), 0);
}

#[test]
fn a_write_with_a_condition_never_returns_after_a_power_cut() {
    let mut world = slow_disks();
    let acquire = |owner| Op::If { condition: Condition::Absent, op: Box::new(set("lock", owner)) };
    write_with_long_fsync(&mut world, acquire("ada"));
    world.crash_with(0, false);
    world.start(0);
    world.write(0, vec![acquire("bob")]);
    world.connect_all();
    world.run(5 * SECOND);
    assert_eq!(values(&world, 1, "lock"), ["bob"]);
}

#[test]
fn a_write_that_a_full_disk_refuses_is_never_sent() {
    let mut world = slow_disks();
    world.set_disk_full(0, true);
    let refused = world.write(0, vec![set("k", "refused")]);
    world.run(100 * MS);
    assert!(matches!(world.reply(refused), Some(Err(WriteError::Storage(_)))));
    world.set_disk_full(0, false);
    world.write(0, vec![set("k", "stored")]);
    world.run(5 * SECOND);
    assert_eq!(values(&world, 1, "k"), ["stored"]);
    assert_eq!(complaints(&world), 0);
}

#[test]
fn an_early_acknowledgement_does_not_outlast_its_connection() {
    let mut world = slow_disks();
    let request = write_with_long_fsync(&mut world, set("k", "v"));
    world.crash(1);
    world.lose_disk(1);
    world.start(1);
    world.conditions.detours.insert((1, 0), 20 * SECOND);
    world.connect(0, 1);
    world.run(11 * SECOND);
    assert_eq!(world.written(request).lacking, [id(1)]);
}

#[test]
fn a_false_acknowledgement_is_still_refused_after_the_fsync() {
    let mut world = slow_disks();
    write_with_long_fsync(&mut world, set("k", "v"));
    let message = Message::Ack { clock: Clock::up_to(dot(0, 1, 2)) };
    world.handle(0, Input::Message { from: id(1), message });
    world.run(SECOND);
    assert_eq!(world.count(|event| matches!(event, Event::MessageRefused { .. })), 1);
}

#[test]
fn writes_that_overflow_the_queue_of_deferred_messages_are_fetched_later() {
    let mut world = slow_disks();
    write_with_long_fsync(&mut world, set("k", "v"));
    for _ in 0..DEFERRED_MESSAGES_MAX {
        world.handle(0, Input::Message { from: id(1), message: Message::ResumePushes });
    }
    world.write(1, vec![set("later", "v")]);
    world.run(100 * MS);
    assert_eq!(world.count(|event| matches!(event, Event::Overflow { entries: 1, .. })), 1);
    // The answer to the first fetch is dropped too, so that request has to time out.
    world.run(10 * SECOND);
    assert!(world.read(0, "later").is_some());
}
