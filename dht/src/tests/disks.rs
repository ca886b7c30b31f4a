//! A member whose disk can't delete, write or read causes no endless work.

use super::pins::{key_of, pin, put_chunk, set_pins, states, stored_pins};
use super::world::*;
use crate::testing::{NOW, node};
use crate::{BlobDisk, CollectionMode, Input, PinState, RecordOp, Refusal};
use std::time::Duration;

const FAULTS: [BlobDisk; 3] = [BlobDisk::Full, BlobDisk::Failing, BlobDisk::Absent];
/// Several regular comparisons.
const MINUTES: Duration = Duration::from_secs(300);

/// Two members that have announced their room, and have these chunks with the pin 1.
fn pair_with(chunks: &[&str]) -> World {
    let mut world = World::with_nodes(2);
    [1, 2].into_iter().for_each(|n| world.measure_disk(n, 1 << 30));
    assert!(chunks.iter().all(|text| put_chunk(&mut world, text, 1)));
    world
}

#[test]
fn a_member_that_cannot_delete_offers_no_released_chunk_or_pin() {
    for fault in FAULTS {
        let mut world = pair_with(&["purged", "shared"]);
        assert!(put_chunk(&mut world, "shared", 2));
        world.set_blob_disk(2, fault);
        set_pins(&mut world, 2, &[(2, PinState::Held)]);
        world.sent.clear();
        world.run(MINUTES);
        assert_eq!((world.sent.get("offer").copied(), world.disk(2).blobs.len()), (None, 2), "{fault:?}");

        world.set_blob_disk(2, BlobDisk::Working);
        world.run(ms(1_000));
        assert_eq!((stored_pins(&mut world, 2, "shared"), world.disk(2).blobs.len()), (Some(vec![2]), 1));
    }
}

#[test]
fn a_read_only_member_hands_off_a_chunk_with_the_pin_that_it_cannot_store() {
    let mut world = World::with_nodes(1);
    assert!(put_chunk(&mut world, "shared", 1));
    world.set_blob_disk(1, BlobDisk::Failing);
    set_pins(&mut world, 2, &[(2, PinState::Held)]);
    let crate::RecordKey::Blob(hash) = key_of("shared") else { unreachable!() };
    world.handle(0, Input::Listed { pin: pin(2), blobs: vec![hash] });
    world.join();
    world.run(ms(5_000));
    assert_eq!(stored_pins(&mut world, 2, "shared"), Some(vec![2]));
}

#[test]
fn a_member_that_has_missed_a_removal_sends_no_bytes_and_causes_no_write() {
    let mut world = pair_with(&["purged", "shared"]);
    assert!(put_chunk(&mut world, "shared", 2));
    world.stop(1);
    world.execute_op(2, chunk("removed", 3));
    world.restart(1);
    world.handle(0, states(3, &[(2, PinState::Held), (3, PinState::Removed)]));
    world.run(ms(1_000));
    world.blob_routes.clear();
    world.events.clear();
    world.run(MINUTES);
    assert_eq!((world.blob_routes.len(), world.disk(1).blobs.len()), (0, 1));
    assert!(!world.events.iter().any(|(_, event)| matches!(event, crate::Event::ChunkReceived { .. })));
}

fn chunk(text: &str, counter: u64) -> RecordOp {
    RecordOp::PutChunk {
        bytes: text.as_bytes().into(),
        pin: pin(counter),
        may_be_stored: false,
        quorum: None,
    }
}

#[test]
fn a_member_takes_a_released_chunk_while_a_manifest_is_unread() {
    for mode in [CollectionMode::Paused, CollectionMode::ForRoom { replaced: Default::default() }] {
        let mut world = World::with_nodes(1);
        assert!(put_chunk(&mut world, "released", 1));
        world.join();
        world.handle(1, Input::CollectionMode(mode));
        world.handle(1, states(1, &[]));
        world.run(ms(5_000));
        assert_eq!(stored_pins(&mut world, 2, "released"), Some(vec![1]));
    }
}

#[test]
fn a_refused_chunk_stops_a_leave_unless_the_leaving_member_would_delete_it_too() {
    let unread = CollectionMode::ForRoom { replaced: Default::default() };
    for (state, mode, sole_copies) in [
        (PinState::Held, CollectionMode::All, 1),
        (PinState::Removed, CollectionMode::All, 1),
        (PinState::Released, unread, 1),
        (PinState::Released, CollectionMode::All, 0),
    ] {
        let mut world = pair_with(&["purged"]);
        world.set_blob_disk(2, BlobDisk::Failing);
        world.handle(0, states(1, &[]));
        world.handle(1, Input::CollectionMode(mode));
        world.handle(1, states(1, &[(1, state)]));
        world.run(ms(1_000));
        world.set_leaving(2, true);
        world.run(ms(3_000));
        let refusal = (sole_copies > 0).then_some((node(1), Refusal::Unneeded));
        assert_eq!((world.dht(2).sole_copies(), world.dht(2).leave_refusal()), (sole_copies, refusal));
    }
}

#[test]
fn a_member_that_cannot_write_is_sent_no_bytes_and_catches_up_within_a_minute() {
    for fault in FAULTS {
        // The room of a removed file counts as free, but not on such a disk.
        let mut world = pair_with(&["removed"]);
        assert!(put_chunk(&mut world, "shared", 3));
        set_pins(&mut world, 1, &[(1, PinState::Removed)]);
        let raw = |expires| RecordOp::PutBlob { bytes: (*b"raw").into(), expires, quorum: None };
        world.execute_op(1, raw(Some(NOW.plus_ms(86_400_000))));
        world.set_blob_disk(2, fault);
        world.run(ms(1_000));
        for put in [chunk("shared", 2), chunk("new", 2), raw(None)] {
            assert!(world.execute_op(1, put).0.result.is_ok());
        }
        world.blob_routes.clear();
        world.run(MINUTES);
        assert_eq!(world.blob_routes, [], "{fault:?}");

        world.set_blob_disk(2, BlobDisk::Working);
        world.run(ms(60_000));
        assert!(["shared", "new", "raw"].iter().all(|text| world.owners_agree(&key_of(text))), "{fault:?}");
    }
}
