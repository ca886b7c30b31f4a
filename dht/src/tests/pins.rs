//! The blobs of files: when owners keep, hand off and delete them.

use super::world::*;
use crate::testing::{NOW, node, replica};
use crate::{
    Blob, CollectionMode, Config, Input, PinState, PinStates, PutError, Quorum, Record, RecordKey, RecordOp,
    Store, StoreLimits,
};
use chinwag_base::limits::BLOB_PINS_MAX;
use chinwag_crdt::{Clock, Dot};

pub(super) fn pin(counter: u64) -> Dot {
    Dot::new(replica(1), counter)
}

pub(super) fn key_of(text: &str) -> RecordKey {
    RecordKey::Blob(Blob::from(text.as_bytes()).hash())
}

/// Returns whether the put has succeeded.
pub(super) fn put_chunk(world: &mut World, text: &str, counter: u64) -> bool {
    let put = RecordOp::PutChunk {
        bytes: text.as_bytes().into(),
        pin: pin(counter),
        may_be_stored: false,
        quorum: None,
    };
    let is_stored = world.execute_op(1, put).0.result.is_ok();
    world.run(ms(200));
    is_stored
}

/// The states of a replica that covers the pins up to `covered`, and has values for those in `present`.
pub(super) fn states(covered: u64, present: &[(u64, PinState)]) -> Input {
    let present = present.iter().map(|(counter, state)| (pin(*counter), *state)).collect();
    Input::Pins(PinStates::new(Clock::up_to(pin(covered)), present))
}

/// Gives these [`states`] to all running nodes.
pub(super) fn set_pins(world: &mut World, covered: u64, present: &[(u64, PinState)]) {
    for n in world.running_nodes() {
        world.handle(usize::from(n) - 1, states(covered, present));
    }
    world.run(ms(3_000));
}

/// The counters of the pins on the disk of node `n`; `None` if the disk lacks the blob.
pub(super) fn stored_pins(world: &mut World, n: u8, text: &str) -> Option<Vec<u64>> {
    let entry = world.disk(n).index.get(&key_of(text).id())?;
    Some(entry.pins.iter().map(|pin| pin.counter).collect())
}

#[test]
fn a_chunk_is_deleted_once_each_of_its_pins_is_covered_and_absent() {
    let mut world = World::with_nodes(2);
    assert!(put_chunk(&mut world, "shared", 2) && put_chunk(&mut world, "shared", 3));
    set_pins(&mut world, 1, &[]);
    assert_eq!(stored_pins(&mut world, 2, "shared"), Some(vec![2, 3]), "the pins haven't arrived");
    set_pins(&mut world, 3, &[(3, PinState::Held)]);
    assert_eq!(stored_pins(&mut world, 2, "shared"), Some(vec![3]));
    set_pins(&mut world, 3, &[]);
    assert!(world.disk(1).blobs.is_empty() && world.disk(2).blobs.is_empty());
    assert!(!world.dht(2).store().has_pins());
}

#[test]
fn a_blob_that_was_also_put_without_a_pin_outlives_its_file() {
    let mut world = World::with_nodes(1);
    assert!(put_chunk(&mut world, "photo", 1));
    let put = RecordOp::PutBlob { bytes: (*b"photo").into(), expires: None, quorum: None };
    assert!(world.execute_op(1, put).0.result.is_ok());
    set_pins(&mut world, 1, &[]);
    assert_eq!(stored_pins(&mut world, 1, "photo"), Some(vec![]));
}

#[test]
fn a_pinned_blob_outlives_the_expiry_of_a_put_without_a_pin() {
    let mut world = World::with_nodes(1);
    let expires = Some(NOW.plus_ms(world.now().as_millis() + 1_000));
    let put = RecordOp::PutBlob { bytes: (*b"photo").into(), expires, quorum: None };
    assert!(world.execute_op(1, put).0.result.is_ok() && put_chunk(&mut world, "photo", 1));
    set_pins(&mut world, 1, &[(1, PinState::Held)]);
    assert_eq!(world.holders(&key_of("photo")).len(), 1);
    set_pins(&mut world, 1, &[]);
    assert_eq!(stored_pins(&mut world, 1, "photo"), None);
}

#[test]
fn an_owner_that_was_away_receives_the_pins_that_it_missed() {
    let mut world = World::with_nodes(2);
    assert!(put_chunk(&mut world, "shared", 1));
    world.stop(2);
    assert!(put_chunk(&mut world, "shared", 2));
    world.restart(2);
    world.run(ms(5_000));
    assert_eq!(stored_pins(&mut world, 2, "shared"), Some(vec![1, 2]));
}

#[test]
fn a_removed_files_chunk_is_readable_and_not_handed_off() {
    let mut world = World::with_nodes(1);
    assert!(put_chunk(&mut world, "removed", 1) && put_chunk(&mut world, "named", 2));
    set_pins(&mut world, 2, &[(1, PinState::Removed), (2, PinState::Held)]);
    world.join();
    world.run(ms(5_000));
    assert_eq!(stored_pins(&mut world, 2, "named"), Some(vec![2]));
    assert_eq!(stored_pins(&mut world, 2, "removed"), None);
    let (reply, _) = world.execute_op(2, RecordOp::Get { key: key_of("removed"), quorum: None });
    assert_eq!(values(&reply), ["7 bytes"]);
}

#[test]
fn the_scrub_repairs_a_removed_files_chunk() {
    let mut world = World::with_nodes(2);
    assert!(put_chunk(&mut world, "removed", 1));
    set_pins(&mut world, 1, &[(1, PinState::Removed)]);
    world.disk(2).blobs.clear();
    world.run(ms(30_000));
    assert!(world.disk(2).blobs.contains_key(&key_of("removed").id()));
    assert_eq!(stored_pins(&mut world, 2, "removed"), Some(vec![1]));
}

#[test]
fn a_full_owner_deletes_chunks_of_removed_files_and_no_others() {
    let limits = StoreLimits { blob_bytes_max: 12, ..StoreLimits::default() };
    let mut world = World::new(1, Config { limits, ..Config::default() }, 1);
    assert!(["aaaa", "bbbb", "cccc"].into_iter().all(|text| put_chunk(&mut world, text, 1)));
    assert!(!put_chunk(&mut world, "dddd", 2));
    assert!(put_chunk(&mut world, "cccc", 2), "a pin needs no room");
    set_pins(&mut world, 2, &[(1, PinState::Removed), (2, PinState::Held)]);
    assert!(put_chunk(&mut world, "dddd", 2));
    assert_eq!(world.disk(1).blobs.len(), 3, "only as many as needed");
    assert!(put_chunk(&mut world, "eeee", 2) && !put_chunk(&mut world, "ffff", 2));
    assert_eq!(stored_pins(&mut world, 1, "cccc"), Some(vec![1, 2]));
}

#[test]
fn a_deletion_that_the_disk_refuses_is_repeated() {
    let mut world = World::with_nodes(1);
    assert!(put_chunk(&mut world, "purged", 1));
    world.disk(1).full = true;
    set_pins(&mut world, 1, &[]);
    assert_eq!(world.disk(1).blobs.len(), 1);
    world.disk(1).full = false;
    world.run(ms(1_000));
    assert!(world.disk(1).blobs.is_empty());
}

#[test]
fn a_put_of_a_chunk_that_is_being_deleted_stores_it_again() {
    let mut world = World::with_nodes(1);
    assert!(put_chunk(&mut world, "again", 1));
    world.handle(0, Input::Pins(PinStates::new(Clock::up_to(pin(1)), [].into())));
    world.handle(0, Input::Tick);
    assert!(world.dht(1).store().staged(&key_of("again").id()).is_some(), "the deletion waits for the disk");
    assert!(put_chunk(&mut world, "again", 2));
    assert_eq!((stored_pins(&mut world, 1, "again"), world.disk(1).blobs.len()), (Some(vec![2]), 1));
}

#[test]
fn a_repaired_chunk_keeps_its_pins() {
    let mut world = World::with_nodes(2);
    assert!(put_chunk(&mut world, "damaged", 1));
    world.disk(1).blobs.clear();
    world.execute_op(1, RecordOp::Get { key: key_of("damaged"), quorum: None });
    world.run(ms(1_000));
    assert_eq!((stored_pins(&mut world, 1, "damaged"), world.disk(1).blobs.len()), (Some(vec![1]), 1));
}

#[test]
fn a_chunk_has_a_limited_number_of_pins() {
    let chunk = Record::blob(*b"zeros", node(1), NOW).pinned(pin(1));
    let all = Record { pins: (1..=BLOB_PINS_MAX as u64).map(pin).collect(), ..chunk.clone() };
    let mut store = Store::default();
    assert!(store.stage(all.validate(NOW).unwrap(), true, NOW).is_ok());
    let one_more = chunk.pinned(pin(BLOB_PINS_MAX as u64 + 1)).validate(NOW).unwrap();
    assert_eq!(store.stage(one_more, false, NOW), Err(PutError::Pins));
}

/// Puts blobs on the disk of node 1 that its index lacks.
fn find_unindexed(world: &mut World, texts: &[&str]) {
    world.disk(1).blobs.extend(texts.iter().map(|text| (key_of(text).id(), text.as_bytes().into())));
    world.handle(0, Input::Unindexed(texts.iter().map(|text| (key_of(text).id(), text.len())).collect()));
    world.measure_disk(1, 1 << 30);
}

fn adopt(world: &mut World, text: &str, counter: u64) {
    let request = crate::RequestId(1_000 + counter);
    world.handle(0, Input::Adopt { request, blob: text.as_bytes().into(), pin: pin(counter) });
}

#[test]
fn unindexed_blobs_take_room_until_they_are_deleted_and_need_none_to_be_stored() {
    let limits = StoreLimits { blob_bytes_max: 20, ..StoreLimits::default() };
    let mut world = World::new(1, Config { limits, ..Config::default() }, 1);
    find_unindexed(&mut world, &["adopted", "put again", "nameless"]);
    assert_eq!(world.dht(1).free_bytes(&node(1)), Some(0));
    assert!(!put_chunk(&mut world, "new", 1) && put_chunk(&mut world, "put again", 2));
    adopt(&mut world, "adopted", 3);
    world.handle(0, Input::DeleteUnnamed);
    world.run(ms(200));
    assert_eq!((stored_pins(&mut world, 1, "adopted"), world.disk(1).blobs.len()), (Some(vec![3]), 2));
    assert_eq!(world.dht(1).free_bytes(&node(1)), Some(4));
    assert!(put_chunk(&mut world, "new", 1));
}

#[test]
fn an_adopted_chunk_reaches_its_owners_and_is_deleted_with_its_last_file() {
    let mut world = World::with_nodes(2);
    find_unindexed(&mut world, &["shared"]);
    [1, 2].into_iter().for_each(|counter| adopt(&mut world, "shared", counter));
    world.run(ms(130_000));
    assert_eq!(stored_pins(&mut world, 2, "shared"), Some(vec![1, 2]));
    set_pins(&mut world, 2, &[]);
    assert!(world.disk(1).blobs.is_empty() && world.disk(2).blobs.is_empty());
}

/// Returns the number of owners that have stored the put.
fn put_again(world: &mut World, text: &str, counter: u64, quorum: usize) -> usize {
    let put = RecordOp::PutChunk {
        bytes: text.as_bytes().into(),
        pin: pin(counter),
        may_be_stored: true,
        quorum: Some(Quorum::of(quorum)),
    };
    world.execute_op(1, put);
    world.run(ms(500));
    let has_pin = |n: &u8| world.dht(*n).store().is_pinned(&key_of(text).id(), pin(counter));
    world.running_nodes().into_iter().filter(has_pin).count()
}

#[test]
fn a_first_put_sends_no_pin_and_a_second_one_no_bytes() {
    let mut world = World::with_nodes(3);
    assert!(put_chunk(&mut world, "photo", 1));
    assert_eq!((world.blob_routes.len(), world.sent.get("pin")), (2, None));
    assert!(put_chunk(&mut world, "photo", 2));
    assert_eq!((world.blob_routes.len(), stored_pins(&mut world, 3, "photo")), (2, Some(vec![1, 2])));
}

#[test]
fn an_owner_without_the_chunk_gets_the_bytes_even_after_the_quorum() {
    let mut world = World::with_nodes(3);
    assert_eq!(put_again(&mut world, "new", 1, 1), 3);
    assert_eq!(world.blob_routes.len(), 2);
}

#[test]
fn a_copy_of_another_length_is_replaced_before_it_is_pinned() {
    let mut world = World::with_nodes(2);
    let id = key_of("photo").id();
    assert!(put_chunk(&mut world, "photo", 1));
    world.disk(2).blobs.insert(id, Blob::from(*b"phot"));
    assert_eq!(put_again(&mut world, "photo", 2, 2), 2);
    assert_eq!(world.disk(2).blobs[&id], Blob::from(*b"photo"));
    assert_eq!(stored_pins(&mut world, 2, "photo"), Some(vec![1, 2]));
}

#[test]
fn a_full_owner_takes_a_pin_and_is_sent_no_bytes() {
    let mut world = World::with_nodes(2);
    assert!(put_chunk(&mut world, "old", 1));
    world.measure_disk(2, 0);
    world.run(ms(200));
    assert_eq!([put_again(&mut world, "old", 2, 2), put_again(&mut world, "new", 2, 1)], [2, 1]);
    assert_eq!(world.blob_routes.len(), 1);
}

#[test]
fn a_handoff_sends_bytes_only_for_new_chunks() {
    let mut world = World::with_nodes(2);
    assert!(put_chunk(&mut world, "shared", 1));
    world.stop(2);
    assert!(put_chunk(&mut world, "shared", 2) && put_chunk(&mut world, "new", 2));
    world.sent.clear();
    world.restart(2);
    world.blob_routes.clear();
    world.run(ms(5_000));
    assert_eq!(stored_pins(&mut world, 2, "shared"), Some(vec![1, 2]));
    assert_eq!(stored_pins(&mut world, 2, "new"), Some(vec![2]));
    assert_eq!(world.blob_routes.len(), 1);
    assert!(world.sent.contains_key("pin"));
}

#[test]
fn peers_know_of_a_reception_until_it_ends_or_is_not_repeated() {
    let mut world = World::with_nodes(2);
    let reception = crate::Reception { pin: pin(1), bytes: 1, of_bytes: 9 };
    for (announced, wait_ms, shown) in
        [(Some(reception), 100, 1), (None, 100, 0), (Some(reception), 11_000, 0)]
    {
        world.handle(0, Input::Receiving(announced));
        world.run(ms(wait_ms));
        assert_eq!(world.dht(2).receptions(world.now()).count(), shown);
    }
}

/// Two members with the chunk `a`, whose scrubs stay out of the way.
fn world_with_chunk() -> World {
    let mut world = World::new(2, Config { scrub_every: ms(3_600_000), ..Config::default() }, 1);
    assert!(put_chunk(&mut world, "a", 1));
    world
}

#[test]
fn a_pin_reads_no_chunk_and_replaces_one_that_is_missing_or_cut() {
    let id = key_of("a").id();
    // Other bytes of the same length stay, which shows that they weren't read.
    for (found, left) in [(Some("x"), "x"), (Some(""), "a"), (None, "a")] {
        for n in [1, 2] {
            let mut world = world_with_chunk();
            world.disk(n).blobs = found.map(|text| (id, text.as_bytes().into())).into_iter().collect();
            assert!(put_chunk(&mut world, "a", 2));
            world.run(ms(1_000));
            assert_eq!(stored_pins(&mut world, n, "a"), Some(vec![1, 2]));
            assert_eq!(&world.disk(n).blobs[&id][..], left.as_bytes(), "{found:?} on node {n}");
        }
    }
}

#[test]
fn damage_that_is_found_at_any_moment_of_a_pin_is_repaired() {
    let id = key_of("a").id();
    for delay_ms in (0..120).step_by(5) {
        let mut world = world_with_chunk();
        world.disk_latency = ms(20);
        world.disk(2).blobs.insert(id, b"x"[..].into());
        world.submit(
            1,
            RecordOp::PutChunk { bytes: b"a"[..].into(), pin: pin(2), may_be_stored: true, quorum: None },
        );
        world.run(ms(delay_ms));
        world.handle(1, Input::Scrub(vec![id]));
        world.run(ms(2_000));
        assert_eq!(&world.disk(2).blobs[&id][..], b"a", "after {delay_ms} ms");
        assert_eq!(stored_pins(&mut world, 2, "a"), Some(vec![1, 2]), "after {delay_ms} ms");
    }
}

#[test]
fn a_released_chunk_gets_the_strongest_pin_of_the_files_that_list_it() {
    for (second, kept) in [(PinState::Held, 2), (PinState::Released, 3)] {
        let mut world = World::with_nodes(1);
        assert!(put_chunk(&mut world, "shared", 1));
        world.handle(0, states(3, &[(2, second), (3, PinState::Removed)]));
        for counter in [2, 3] {
            world.handle(0, Input::Listed { pin: pin(counter), blobs: vec![Blob::from(*b"shared").hash()] });
        }
        world.run(ms(1_000));
        assert_eq!(stored_pins(&mut world, 1, "shared"), Some(vec![kept]));
    }
}

#[test]
fn room_is_taken_last_from_the_chunks_that_a_named_file_may_need() {
    let texts = ["purged 1", "removed2", "replaced"];
    // The mode may arrive before or after the states.
    for is_mode_first in [false, true] {
        let limits = StoreLimits { blob_bytes_max: 24, ..StoreLimits::default() };
        let mut world = World::new(1, Config { limits, ..Config::default() }, 1);
        assert!((1..).zip(texts).all(|(counter, text)| put_chunk(&mut world, text, counter)));
        let for_room = CollectionMode::ForRoom { replaced: [pin(3)].into_iter().collect() };
        let first = if is_mode_first { for_room.clone() } else { CollectionMode::Paused };
        world.handle(0, Input::CollectionMode(first));
        set_pins(&mut world, 3, &[(2, PinState::Removed), (3, PinState::Removed)]);
        if !is_mode_first {
            world.handle(0, Input::CollectionMode(for_room));
        }
        for (new, left) in [("new no 1", [true, false, true]), ("new no 2", [false, false, true])] {
            assert!(put_chunk(&mut world, new, 4));
            assert_eq!(texts.map(|text| stored_pins(&mut world, 1, text).is_some()), left);
        }
    }
}
