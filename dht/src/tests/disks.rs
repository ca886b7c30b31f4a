//! A member whose disk can't delete, write or read causes no endless work.

use super::pins::{key_of, pin, put_chunk, set_pins, stored_pins};
use super::world::*;
use crate::{BlobDisk, Input, PinState};
use std::time::Duration;

const FAULTS: [BlobDisk; 2] = [BlobDisk::Failing, BlobDisk::Absent];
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
