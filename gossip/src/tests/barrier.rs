//! A client passes a barrier only when its node has the writes that it has missed.

use super::transfer::with_short_log;
use super::world::*;
use crate::BarrierPurpose::{Decision, Removal};
use crate::{BarrierError, Input, RequestId};
use chinwag_base::MemberState;
use std::time::Duration;

const MS: Duration = Duration::from_millis(1);
const TIMEOUT: Duration = Duration::from_secs(10);
const ADA: usize = 0;
const BOB: usize = 1;

fn pair() -> World {
    let mut world = World::new(2, 1);
    world.conditions.latency_us = 40_000..=40_000;
    world.run(3_000 * MS);
    world
}

/// Runs until the barrier is answered, and returns the answer.
fn await_answer(world: &mut World, request: RequestId) -> Result<(), BarrierError> {
    world.run_until(2 * TIMEOUT, "the barrier is answered", |w| w.barriers.contains_key(&request));
    world.barriers[&request].clone()
}

fn show_ada_to_bob(world: &mut World, state: MemberState, is_silent: bool) {
    let mut ada = world.members().remove(ADA);
    ada.state = state;
    ada.is_silent = is_silent;
    world.handle(BOB, Input::MembersChanged { members: vec![ada], gone: Vec::new() });
}

#[test]
fn a_member_that_has_missed_nothing_passes_at_once() {
    let mut world = pair();
    world.write(ADA, vec![set("theme", "dark")]);
    let request = world.barrier(BOB, Decision, TIMEOUT);
    assert_eq!(world.barriers[&request], Ok(()));
}

#[test]
fn a_barrier_waits_for_a_write_that_has_arrived_and_is_not_durable_yet() {
    let mut world = pair();
    world.conditions.fsync_us = 200_000..=200_000;
    world.write(ADA, vec![set("theme", "dark")]);
    world.run_until(TIMEOUT, "the write has arrived", |w| !w.gossip(BOB).is_idle());
    assert!(world.read(BOB, "theme").is_none());
    let request = world.barrier(BOB, Decision, TIMEOUT);
    assert_eq!(await_answer(&mut world, request), Ok(()));
    assert!(world.read(BOB, "theme").is_some());
}

#[test]
fn a_barrier_waits_for_a_connecting_member_and_then_for_its_writes() {
    let mut world = pair();
    world.cut(ADA, BOB);
    world.write(ADA, vec![set("theme", "dark")]);
    show_ada_to_bob(&mut world, MemberState::Connecting, false);
    let request = world.barrier(BOB, Decision, TIMEOUT);
    world.handle(BOB, Input::SearchEnded);
    world.run(1_000 * MS);

    world.connect(ADA, BOB);
    world.send_members();
    assert_eq!(await_answer(&mut world, request), Ok(()));
    assert!(world.read(BOB, "theme").is_some());
}

#[test]
fn a_pause_or_a_suspicion_outdates_a_connection_that_stays_open() {
    let outages: [fn(&mut World); 2] = [
        |world| world.handle(BOB, Input::Resumed),
        |world| show_ada_to_bob(world, MemberState::Suspect, false),
    ];
    for (outage, purpose) in outages.into_iter().flat_map(|outage| [(outage, Decision), (outage, Removal)]) {
        let mut world = pair();
        world.write(ADA, vec![set("theme", "dark")]);
        outage(&mut world);
        assert!(!world.gossip(BOB).is_steady());
        let request = world.barrier(BOB, purpose, TIMEOUT);
        assert_eq!(await_answer(&mut world, request), Ok(()));
        assert!(world.read(BOB, "theme").is_some());
    }
}

#[test]
fn a_member_that_reaches_no_other_decides_alone() {
    let mut world = pair();
    world.cut(ADA, BOB);
    world.handle(BOB, Input::Resumed);
    let request = world.barrier(BOB, Decision, TIMEOUT);
    world.handle(BOB, Input::SearchEnded);
    world.run(2_900 * MS);
    assert!(!world.barriers.contains_key(&request), "ada may be about to reconnect");
    world.run(200 * MS);
    assert_eq!(world.barriers[&request], Ok(()));
}

#[test]
fn a_peer_that_does_not_answer_fails_the_barrier_until_it_counts_as_silent() {
    let mut world = pair();
    world.stop(ADA);
    show_ada_to_bob(&mut world, MemberState::Suspect, false);
    let request = world.barrier(BOB, Decision, 500 * MS);
    assert_eq!(await_answer(&mut world, request), Err(BarrierError::TimedOut { awaited: vec![id(ADA)] }));

    let request = world.barrier(BOB, Decision, TIMEOUT);
    assert_eq!(world.searches, 0);
    show_ada_to_bob(&mut world, MemberState::Suspect, true);
    assert_eq!(world.searches, 1, "a silent connection is as good as none");
    world.handle(BOB, Input::SearchEnded);
    assert_eq!(world.barriers[&request], Ok(()));
}

#[test]
fn a_barrier_waits_for_the_end_of_a_state_transfer() {
    let mut world = with_short_log(2, 1, 300);
    world.conditions.latency_us = 40_000..=40_000;
    world.cut(ADA, BOB);
    for n in 0..100 {
        world.write(ADA, vec![set(&format!("k{n}"), "v")]);
        world.run(30 * MS);
    }

    world.connect(ADA, BOB);
    let request = world.barrier(BOB, Decision, 2 * TIMEOUT);
    world.run_until(TIMEOUT, "a transfer has begun", |w| w.gossip(BOB).replica().session().is_some());
    assert_eq!(await_answer(&mut world, request), Ok(()));
    assert_eq!(world.gossip(BOB).replica().cells(), 100);
}

#[test]
fn a_steady_writer_does_not_keep_a_barrier_closed() {
    let mut world = pair();
    world.conditions.fsync_us = 20_000..=20_000;
    world.cut(ADA, BOB);
    let write_for_a_second = |world: &mut World| {
        for _ in 0..200 {
            world.write(ADA, vec![increment("beats", 1)]);
            world.run(5 * MS);
        }
    };
    write_for_a_second(&mut world);

    world.connect(ADA, BOB);
    let request = world.barrier(BOB, Decision, TIMEOUT);
    write_for_a_second(&mut world);
    assert_eq!(world.barriers.get(&request), Some(&Ok(())));
}

/// ada has made a write while bob was cut off, and he holds her for down.
fn after_dropout() -> World {
    let mut world = pair();
    world.cut(ADA, BOB);
    world.write(ADA, vec![set("theme", "dark")]);
    show_ada_to_bob(&mut world, MemberState::Down, false);
    world.run(5_000 * MS);
    world
}

#[test]
fn a_lone_decision_waits_for_a_search_and_then_for_the_writes_of_the_member_that_it_finds() {
    let mut world = after_dropout();
    let hurried = world.barrier(BOB, Decision, 100 * MS);
    let request = world.barrier(BOB, Decision, TIMEOUT);
    assert_eq!(await_answer(&mut world, hurried), Err(BarrierError::TimedOut { awaited: vec![id(ADA)] }));
    assert_eq!(world.searches, 2);

    world.connect(ADA, BOB);
    world.send_members();
    world.handle(BOB, Input::SearchEnded);
    assert_eq!(await_answer(&mut world, request), Ok(()));
    assert!(world.read(BOB, "theme").is_some());
}

#[test]
fn a_removal_waits_for_nothing_in_a_steady_overlay_or_while_the_others_are_off() {
    let mut busy = pair();
    busy.conditions.fsync_us = 200_000..=200_000;
    busy.write(ADA, vec![set("theme", "dark")]);
    busy.run_until(TIMEOUT, "the write has arrived", |w| !w.gossip(BOB).is_idle());

    for mut world in [busy, after_dropout()] {
        assert!(world.gossip(BOB).is_steady());
        let request = world.barrier(BOB, Removal, TIMEOUT);
        assert_eq!(world.barriers[&request], Ok(()));
        assert_eq!(world.searches, 0);
    }
}

#[test]
fn a_removal_waits_for_a_member_that_has_connected_and_still_counts_as_down() {
    let mut world = after_dropout();
    world.connect(ADA, BOB);
    show_ada_to_bob(&mut world, MemberState::Down, false);
    let request = world.barrier(BOB, Removal, TIMEOUT);
    assert_eq!(await_answer(&mut world, request), Ok(()));
    assert!(world.read(BOB, "theme").is_some());
}

#[test]
fn a_removal_has_no_member_dialled_and_is_not_behind_one_that_never_connects() {
    let mut world = after_dropout();
    show_ada_to_bob(&mut world, MemberState::Connecting, false);
    let hurried = world.barrier(BOB, Removal, 100 * MS);
    let request = world.barrier(BOB, Removal, TIMEOUT);
    assert_eq!(world.gossip(BOB).awaited_members().count(), 0);
    world.run(3_001 * MS);
    assert_eq!(world.barriers[&hurried], Err(BarrierError::TimedOut { awaited: vec![id(ADA)] }));
    assert_eq!(world.barriers[&request], Ok(()));
    assert_eq!(world.searches, 0);
}

#[test]
fn removals_wait_for_a_slow_member_only_once_and_for_three_seconds() {
    let behind = Err(BarrierError::TimedOut { awaited: vec![id(ADA)] });
    let mut world = after_dropout();
    world.conditions.fsync_us = 4_000_000..=4_000_000;
    world.connect(ADA, BOB);
    world.send_members();

    let first = world.barrier(BOB, Removal, TIMEOUT);
    world.run(2_900 * MS);
    assert!(!world.barriers.contains_key(&first));
    world.run(101 * MS);
    assert_eq!(world.barriers[&first], behind);
    let second = world.barrier(BOB, Removal, TIMEOUT);
    assert_eq!(world.barriers[&second], behind);

    world.run_until(3 * TIMEOUT, "bob has caught up", |w| w.gossip(BOB).is_steady());
    world.handle(BOB, Input::Resumed);
    let third = world.barrier(BOB, Removal, TIMEOUT);
    assert_eq!(await_answer(&mut world, third), Ok(()));
}
