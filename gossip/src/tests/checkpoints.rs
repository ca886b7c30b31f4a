//! When checkpoints are written, and how much one step copies for them.

use super::world::*;
use crate::commit::checkpoints::STEP_PARTS_MAX;
use crate::{Config, Input};
use chinwag_base::limits::{BATCH_OPS_MAX, BUNDLE_ENTRIES_MAX};
use chinwag_crdt::Op;
use std::time::Duration;

const MS: Duration = Duration::from_millis(1);

/// Writes this many new keys on node 0. Returns the number of keys in each checkpoint.
fn load(world: &mut World, keys: usize, value: &str) -> Vec<usize> {
    let mut checkpoints = Vec::new();
    let batch_len = BATCH_OPS_MAX.min(1_000_000 / value.len());
    for batch in Vec::from_iter(0..keys).chunks(batch_len) {
        world.write(0, batch.iter().map(|n| set(&format!("k{n}"), value)).collect());
        world.run(20 * MS);
        checkpoints.push(world.nodes[0].disk.cells_len());
    }
    checkpoints.retain(|keys| *keys > 0);
    checkpoints.dedup();
    checkpoints
}

/// Writes a batch of the keys from `first` on, modulo `keys`, and lets `pause` pass. Returns the number of
/// writes that the last checkpoint includes.
fn overwrite(world: &mut World, first: usize, keys: usize, pause: Duration) -> u64 {
    world.write(0, (first..first + BATCH_OPS_MAX).map(|n| set(&format!("k{}", n % keys), "v")).collect());
    world.run(pause);
    // A daemon's node gets an input at least once a second.
    world.handle(0, Input::Tick);
    world.run(20 * MS);
    world.nodes[0].disk.read().checkpoint.position * BUNDLE_ENTRIES_MAX as u64
}

/// Overwrites this many keys in turn, with pauses. Returns the number of writes between the first two
/// checkpoints.
fn overwrites_until_checkpoint(keys: usize) -> u64 {
    let mut world = World::new(1, 1);
    let batches = (0..32).map(|batch| overwrite(&mut world, batch * BATCH_OPS_MAX, keys, 2_000 * MS));
    let mut checkpoints = Vec::from_iter(batches.filter(|writes| *writes > 0));
    checkpoints.dedup();
    checkpoints[1] - checkpoints[0]
}

#[test]
fn checkpoints_become_rarer_as_the_state_grows_unless_their_interval_is_set() {
    assert!(
        load(&mut World::new(1, 1), 28 * 1_024, "v").is_empty(),
        "the log of new keys is as large as the state"
    );

    let small = overwrites_until_checkpoint(1_024);
    assert_eq!(small, 4_096);
    // An entry takes about one and a half times the memory of its key.
    let large = overwrites_until_checkpoint(8 * 1_024);
    assert!((8 * 1_024..=16 * 1_024).contains(&large), "{large}");

    let config = Config { checkpoint_rows: Some(4_096), ..Config::default() };
    assert_eq!(load(&mut World::with(1, 1, config), 12 * 1_024, "v"), [4_096, 8_192, 12_288]);
}

#[test]
fn a_checkpoint_waits_for_the_end_of_a_bulk_job() {
    let mut world = World::new(1, 1);
    for _ in 0..7 {
        assert_eq!(overwrite(&mut world, 0, BATCH_OPS_MAX, 20 * MS), 0);
    }
    assert_eq!(overwrite(&mut world, 0, BATCH_OPS_MAX, 2_000 * MS), 8 * BATCH_OPS_MAX as u64);
}

#[test]
fn a_state_transfer_has_one_checkpoint_after_its_end() {
    let mut world = World::with(2, 1, Config { log_bytes_max: 64 * 1_024, ..Config::default() });
    load(&mut world, 10 * 1_024, "v");
    world.connect_all();
    world.run_until(60_000 * MS, "a checkpoint", |world| world.nodes[1].disk.cells_len() > 0);
    assert_eq!(world.nodes[1].disk.cells_len(), 10 * 1_024);
}

#[test]
fn the_cells_of_a_state_transfer_count_towards_the_bound_of_the_log() {
    let mut world = World::with(2, 1, Config { log_bytes_max: 64 * 1_024, ..Config::default() });
    load(&mut world, 600, &"v".repeat(60_000));
    world.connect_all();
    world.run_until(60_000 * MS, "a checkpoint", |world| world.nodes[1].disk.cells_len() > 0);
    let keys = world.nodes[1].disk.cells_len();
    assert!((540..600).contains(&keys), "{keys}");
}

#[test]
fn checkpoints_stay_small_on_a_disk_without_room_for_the_state() {
    let mut world = World::new(1, 1);
    world.handle(0, Input::DiskSpace { usable_bytes: 0 });
    assert_eq!(load(&mut world, 20 * 1_024, "v"), [4_096, 8_192, 12_288, 16_384, 20_480]);
}

#[test]
fn few_large_values_get_a_checkpoint_when_the_log_reaches_its_bound() {
    let checkpoints = load(&mut World::new(1, 1), 600, &"v".repeat(60_000));
    assert!(matches!(checkpoints[..], [550..=576]), "{checkpoints:?}");
}

#[test]
fn a_large_checkpoint_is_copied_in_steps_and_includes_the_writes_between_them() {
    let mut world = World::with(1, 1, Config { checkpoint_rows: Some(1_000_000), ..Config::default() });
    world.conditions.fsync_us = 100..=100;
    load(&mut world, 2 * STEP_PARTS_MAX, "v");
    world.handle(0, Input::RequestCheckpoint);
    assert_eq!(world.gossip(0).replica().changed_cells(), STEP_PARTS_MAX);
    assert!(!world.gossip(0).is_checkpoint_done());

    // The first step has copied both of these cells.
    world.write(0, vec![set("k0", "later"), Op::Delete { key: "k1".parse().unwrap(), kind: None }]);
    world.run(20 * MS);
    assert!(world.gossip(0).is_checkpoint_done());
    let stored = world.nodes[0].disk.read().checkpoint;
    let replica = world.gossip(0).replica();
    assert_eq!((stored.position, stored.content_digest()), (replica.position(), replica.digest()));
}
