//! Counting the copies of many blobs at once.

use super::world::*;
use crate::testing::node;
use crate::{Blob, BlobDisk, BlobHash, RecordKey, RecordOp};
use chinwag_base::MemberState;
use std::collections::BTreeSet;

fn hash(n: u8) -> BlobHash {
    Blob::from([n]).hash()
}

fn world_with_blobs(nodes: u8, blobs: u8) -> World {
    let mut world = World::with_nodes(nodes);
    for n in 0..blobs {
        world.execute_op(1, RecordOp::PutBlob { bytes: [n].into(), expires: None, quorum: None });
    }
    world.run(ms(200));
    world
}

#[test]
fn a_census_finds_all_holders_in_one_round_trip() {
    let mut world = world_with_blobs(12, 40);
    let (copies, took) = world.census(2, (0..=40).map(hash).collect());
    assert!(took <= ms(50), "{took:?}");
    for (n, copies) in (0..40).zip(&copies) {
        let holders = BTreeSet::from_iter(world.holders(&RecordKey::Blob(hash(n))).into_iter().map(node));
        assert_eq!(BTreeSet::from_iter(copies.holders.clone()), holders);
        assert!(holders.len() == 5 && copies.lacking.is_empty() && !copies.is_uncertain, "{copies:?}");
    }
    assert_eq!((copies[40].holders.len(), copies[40].lacking.len()), (0, 5), "a blob that was never put");
}

#[test]
fn a_late_member_leaves_a_doubt_and_an_offline_one_or_one_without_its_disk_has_no_copy() {
    let mut world = world_with_blobs(4, 1);
    world.set_blob_disk(2, BlobDisk::Absent);
    world.link(1, 3, false);
    world.run(ms(100));
    assert!(world.census(1, vec![hash(0)]).0[0].is_uncertain, "its dial may only be slow");

    world.set_state(1, 3, MemberState::Down, false);
    let (copies, _) = world.census(1, vec![hash(0)]);
    assert_eq!(copies[0].holders, [node(1), node(4)]);
    assert!(!copies[0].is_uncertain);

    world.hang(4);
    let (copies, took) = world.census(1, vec![hash(0)]);
    assert_eq!((copies[0].is_uncertain, took), (true, ms(1_000)));
}
