//! An owner acts on what it knows about a missing or damaged chunk.

use super::pins::{key_of, put_chunk, set_pins, stored_pins};
use super::world::*;
use crate::{Blob, BlobDisk, Config, Id, Input, PinState, RecordOp};

fn id(text: &str) -> Id {
    key_of(text).id()
}

/// The scrubs of these members stay out of the way.
fn new_world(nodes: u8) -> World {
    World::new(nodes, Config { scrub_every: ms(3_600_000), ..Config::default() }, 1)
}

fn replace(world: &mut World, n: u8, text: &str, bytes: &str) {
    world.disk(n).blobs.insert(id(text), Blob::from(bytes.as_bytes()));
}

fn read(world: &mut World, n: u8, text: &str) {
    world.execute_op(n, RecordOp::Get { key: key_of(text), quorum: None });
    world.run(ms(1_000));
}

/// Node 1 has had the only copies of two chunks, and has given them up at a start or at a read.
/// Now their files are back, and one of them is damaged.
fn world_with_returned_files(is_lost_at_start: bool) -> World {
    let mut world = new_world(2);
    world.stop(2);
    assert!(put_chunk(&mut world, "intact", 1) && put_chunk(&mut world, "damaged", 1));
    world.disk(1).blobs.clear();
    if is_lost_at_start {
        let lost = std::mem::take(&mut world.disk(1).index).into_values().collect();
        world.restart(1);
        world.handle(0, Input::Lost(lost));
    } else {
        ["intact", "damaged"].into_iter().for_each(|text| read(&mut world, 1, text));
    }
    world.restart(2);
    world.run(ms(5_000));
    assert_eq!(world.dht(1).store().usage().blobs, 0);
    replace(&mut world, 1, "intact", "intact");
    replace(&mut world, 1, "damaged", "garbage");
    world
}

#[test]
fn a_measurement_of_the_disk_finds_a_lost_chunk_only_with_the_right_hash() {
    for is_lost_at_start in [false, true] {
        let mut world = world_with_returned_files(is_lost_at_start);
        world.measure_disk(1, 1 << 30);
        world.run(ms(65_000));
        assert_eq!(["intact", "damaged"].map(|text| world.holders(&key_of(text)).len()), [2, 0]);
        assert_eq!(stored_pins(&mut world, 1, "intact"), Some(vec![1]));
    }
}

#[test]
fn a_leave_hands_over_a_lost_chunk_that_is_back_even_on_a_read_only_disk() {
    for (is_lost_at_start, disk) in [(false, BlobDisk::Working), (true, BlobDisk::Failing)] {
        let mut world = world_with_returned_files(is_lost_at_start);
        world.set_blob_disk(1, disk);
        // The reads then outlast the recount of the records.
        world.disk_latency = ms(1_000);
        world.set_leaving(1, true);
        world.run_until(ms(20_000), "the handoff", |world| world.dht(1).sole_copies() == 0);
        assert_eq!(world.disk(2).blobs.keys().collect::<Vec<_>>(), [&id("intact")]);
    }
}

#[test]
fn a_leaving_member_looks_for_its_lost_chunks_only_once() {
    let mut world = world_with_returned_files(false);
    world.disk(1).blobs.clear();
    world.set_leaving(1, true);
    world.run(ms(2_000));
    world.disk_latency = ms(1_000);
    world.measure_disk(1, 1 << 30);
    assert_eq!(world.dht(1).sole_copies(), 0);
}

#[test]
fn a_purge_deletes_a_damaged_file_too() {
    let mut world = new_world(1);
    assert!(put_chunk(&mut world, "damaged", 1));
    replace(&mut world, 1, "damaged", "garbage");
    read(&mut world, 1, "damaged");
    set_pins(&mut world, 1, &[]);
    world.measure_disk(1, 1 << 30);
    world.run(ms(100));
    assert!(world.disk(1).blobs.is_empty() && world.disk(1).index.is_empty());
}

#[test]
fn damaged_chunks_of_a_removed_file_are_fetched_a_few_at_a_time_when_their_holder_returns() {
    let mut world = new_world(2);
    let texts: Vec<String> = (0..20).map(|n| format!("chunk {n}")).collect();
    assert!(texts.iter().all(|text| put_chunk(&mut world, text, 1)));
    set_pins(&mut world, 1, &[(1, PinState::Removed)]);
    world.stop(2);
    for text in &texts {
        replace(&mut world, 1, text, "garbage");
        read(&mut world, 1, text);
    }
    world.sent.clear();
    world.restart(2);
    world.handle(1, super::pins::states(1, &[(1, PinState::Removed)]));
    world.run(ms(10));
    assert_eq!(world.sent["get"], chinwag_base::limits::BLOB_REPAIRS_MAX);
    world.run(ms(1_000));
    assert_eq!(world.disk(1).blobs.clone(), world.disk(2).blobs);
}

#[test]
fn each_of_many_chunks_that_are_reported_at_once_is_checked_and_repaired() {
    let mut world = new_world(2);
    let texts: Vec<String> = (0..300).map(|n| format!("chunk {n}")).collect();
    assert!(texts.iter().all(|text| put_chunk(&mut world, text, 1)));
    texts.iter().for_each(|text| replace(&mut world, 1, text, "garbage"));
    world.handle(0, Input::Scrub(texts.iter().map(|text| id(text)).collect()));
    world.run(ms(3_000));
    assert_eq!(world.disk(1).blobs.clone(), world.disk(2).blobs);
}

#[test]
fn after_one_damaged_chunk_a_put_of_the_file_repairs_all_the_others() {
    let mut world = new_world(2);
    let texts: Vec<String> = (100..200).map(|n| format!("chunk {n}")).collect();
    assert!(texts.iter().all(|text| put_chunk(&mut world, text, 1)));
    let intact = world.disk(1).blobs.clone();
    for n in [1, 2] {
        texts.iter().for_each(|text| replace(&mut world, n, text, "same size"));
    }
    world.execute_op(1, RecordOp::Get { key: key_of(&texts[0]), quorum: None });
    for text in &texts {
        let bytes = text.as_bytes().into();
        world.submit(
            1,
            RecordOp::PutChunk { bytes, pin: super::pins::pin(2), may_be_stored: true, quorum: None },
        );
    }
    world.run(ms(500));
    assert!(world.disk(1).blobs == intact && world.disk(2).blobs == intact);
    let is_trusted = |n, text: &String| world.dht(n).store().pinnable_len(&id(text)).is_some();
    assert!(
        texts.iter().all(|text| is_trusted(1, text) && is_trusted(2, text)),
        "the next put reads nothing"
    );
}
