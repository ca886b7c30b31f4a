//! Expired records under wrong wall clocks, and tombstones while members are off.

use super::world::*;
use crate::testing::NOW;
use crate::{Config, Edit, RecordOp};
use chinwag_base::limits::{TOMBSTONE_TTL_MS, TOMBSTONE_TTL_MS_MAX};

const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;

/// A simulated overlay with rare digest comparisons and blob checks, so that simulating years is cheap.
fn world_of(nodes: u8) -> World {
    let every = ms(6 * HOUR_MS);
    World::new(nodes, Config { compare_every: every, scrub_every: every, ..Config::default() }, 1)
}

/// Puts the cell `k` and a blob through node 1, both expiring after `ttl_ms`.
fn put_cell_and_blob_with_ttl(world: &mut World, ttl_ms: u64) {
    let expires = Some(NOW.plus_ms(world.now().as_millis() + ttl_ms));
    let cell =
        RecordOp::Put { key: "k".parse().unwrap(), edit: Edit::Set(value("x")), expires, quorum: None };
    for op in [cell, RecordOp::PutBlob { bytes: (*b"photo").into(), expires, quorum: None }] {
        assert!(world.execute_op(1, op).0.result.is_ok());
    }
}

fn rows(world: &mut World, n: u8) -> usize {
    world.disk(n).index.len()
}

/// Returns a world in which node 3 stored `k`, was stopped, and missed the deletion of `k`.
fn delete_while_node_3_is_stopped() -> World {
    let mut world = world_of(3);
    world.put(1, "k", "hello");
    world.run(ms(1_000));
    world.stop(3);
    assert!(world.execute_op(1, edit("k", Edit::Delete)).0.result.is_ok());
    world
}

#[test]
fn a_clock_that_is_ahead_makes_records_read_as_expired_but_deletes_none() {
    let mut world = world_of(1);
    put_cell_and_blob_with_ttl(&mut world, DAY_MS);
    world.set_clock_offset(1, 365 * DAY_MS as i64);
    world.run(ms(HOUR_MS));
    assert_eq!((world.get(1, "k").len(), world.dht(1).store().after(None).count()), (0, 0));
    world.set_clock_offset(1, 0);
    world.run(ms(1_000));
    assert_eq!(world.get(1, "k"), ["x"]);
    assert_eq!((world.dht(1).store().after(None).count(), world.disk(1).blobs.len()), (2, 1));
}

#[test]
fn uptime_across_restarts_counts_towards_a_records_ttl() {
    let mut world = world_of(1);
    put_cell_and_blob_with_ttl(&mut world, DAY_MS);
    for _ in 0..3 {
        assert_eq!(rows(&mut world, 1), 2);
        world.run(ms(9 * HOUR_MS));
        world.stop(1);
        world.run(ms(DAY_MS));
        world.restart(1);
    }
    assert_eq!((rows(&mut world, 1), world.disk(1).blobs.len()), (0, 0));
}

#[test]
fn a_handoff_preserves_the_remaining_ttl_despite_clock_skew() {
    let mut world = world_of(1);
    put_cell_and_blob_with_ttl(&mut world, DAY_MS);
    world.run(ms(10 * HOUR_MS));
    world.join();
    world.set_clock_offset(2, 13 * HOUR_MS as i64);
    world.run(ms(14 * HOUR_MS - 1_000));
    assert_eq!(rows(&mut world, 2), 2);
    world.run(ms(2_000));
    assert_eq!([1, 2].map(|n| rows(&mut world, n)), [0, 0]);
}

#[test]
fn expired_records_that_are_still_on_disk_are_not_handed_off() {
    let mut world = world_of(2);
    put_cell_and_blob_with_ttl(&mut world, DAY_MS);
    world.run(ms(1_000));
    world.stop(2);
    world.run(ms(2 * DAY_MS));
    world.restart(2);
    world.run(ms(5_000));
    world.sent.clear();
    world.run(ms(13 * HOUR_MS));
    assert_eq!([1, 2].map(|n| rows(&mut world, n)), [0, 2]);
    assert_eq!(world.sent.keys().copied().collect::<Vec<_>>(), ["compare"]);
}

#[test]
fn a_deleted_record_does_not_return_with_a_member_that_was_off_for_a_year() {
    let mut world = delete_while_node_3_is_stopped();
    world.set_clock_offset(2, 3_650 * DAY_MS as i64);
    world.run(ms(365 * DAY_MS));
    assert_eq!([1, 2].map(|n| rows(&mut world, n)), [1, 1]);
    world.restart(3);
    world.run(ms(5_000));
    assert!((1..=3).all(|n| world.get(n, "k").is_empty()));
    world.run(ms(TOMBSTONE_TTL_MS + DAY_MS));
    assert_eq!([1, 2, 3].map(|n| rows(&mut world, n)), [0, 0, 0], "all have been in sync since");
}

#[test]
fn a_tombstone_is_deleted_after_members_sync_at_different_times() {
    let mut world = delete_while_node_3_is_stopped();
    world.run(ms(DAY_MS));
    world.stop(2);
    world.stop(1);
    world.restart(1);
    world.restart(3);
    world.run(ms(DAY_MS));
    world.stop(3);
    assert_eq!(rows(&mut world, 1), 1);
    world.run(ms(TOMBSTONE_TTL_MS));
    assert_eq!(rows(&mut world, 1), 0);
}

#[test]
fn a_tombstone_is_deleted_after_its_maximum_ttl_despite_an_offline_member() {
    let mut world = delete_while_node_3_is_stopped();
    world.run(ms(TOMBSTONE_TTL_MS_MAX - DAY_MS));
    assert_eq!([1, 2].map(|n| rows(&mut world, n)), [1, 1]);
    world.run(ms(2 * DAY_MS));
    assert_eq!([1, 2].map(|n| rows(&mut world, n)), [0, 0]);
}
