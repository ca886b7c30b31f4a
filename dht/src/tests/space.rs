//! Owners of blobs that are full, store no blobs, or are offline.

use super::world::*;
use crate::testing::node;
use crate::{
    AttemptStatus, Blob, Config, DhtError, Outcome, RecordKey, RecordOp, Refusal, Reply, StoreLimits,
};
use std::collections::BTreeSet;
use std::time::Duration;

const ROOM: i64 = 1 << 30;
const HOUR: Duration = Duration::from_hours(1);

fn key(n: u8) -> RecordKey {
    RecordKey::Blob(Blob::from([n]).hash())
}

fn put_blob(world: &mut World, through: u8, n: u8, quorum: Option<usize>) -> Reply {
    let quorum = quorum.map(crate::Quorum::of);
    let reply = world.execute_op(through, RecordOp::PutBlob { bytes: [n].into(), expires: None, quorum }).0;
    world.run(ms(200));
    reply
}

fn get_blob(world: &mut World, through: u8, n: u8) -> Vec<String> {
    values(&world.execute_op(through, RecordOp::Get { key: key(n), quorum: None }).0)
}

fn fill(world: &mut World, nodes: &[u8]) {
    nodes.iter().for_each(|n| world.measure_disk(*n, 0));
    world.run(ms(100));
}

#[test]
fn the_next_members_store_a_blob_in_place_of_full_owners_until_those_have_room() {
    let mut world = World::new(9, Config { owners: 2, ..Config::default() }, 1);
    let ranking: Vec<u8> = world.ranking(&key(1));
    // More members are full than a put asks in place of late ones.
    fill(&mut world, &ranking[..7]);
    world.sent.clear();
    assert!(put_blob(&mut world, ranking[0], 1, None).result.is_ok());
    assert_eq!(get_blob(&mut world, ranking[1], 1), ["1 bytes"]);
    world.run(ms(300_000));
    assert_eq!(world.holders(&key(1)), ranking[7..].iter().copied().collect());
    assert_eq!(
        (world.sent["put"], world.sent.get("forwarded")),
        (2, None),
        "no full member is sent the blob"
    );

    ranking[..2].iter().for_each(|n| world.measure_disk(*n, ROOM));
    world.run(ms(120_000));
    assert_eq!(world.holders(&key(1)), ranking[..2].iter().copied().collect());
}

#[test]
fn a_put_that_does_not_fit_names_the_full_members() {
    let mut world = World::with_nodes(2);
    let full = |reply: &Reply| -> BTreeSet<_> {
        let refused =
            reply.trace.iter().filter(|asked| asked.status == AttemptStatus::Refused(Refusal::Full));
        refused.map(|asked| asked.node).collect()
    };
    fill(&mut world, &[2]);
    let alone = put_blob(&mut world, 1, 1, None);
    assert!(matches!(alone.result, Ok(Outcome::Stored { holders: 1, owners: 2, .. })), "{alone:?}");
    let both = put_blob(&mut world, 1, 2, Some(2));
    assert_eq!((full(&both), both.result), ([node(2)].into(), Err(DhtError::Refused { why: Refusal::Full })));
    fill(&mut world, &[1]);
    let neither = put_blob(&mut world, 1, 3, None);
    assert_eq!(full(&neither), [node(1), node(2)].into());
    assert_eq!(neither.result, Err(DhtError::Refused { why: Refusal::Full }));
    assert!(put_blob(&mut world, 1, 1, None).result.is_ok(), "a stored blob needs no room");
}

#[test]
fn a_full_owner_keeps_its_blobs_and_receives_cells_and_changes_of_its_blobs() {
    let mut world = World::with_nodes(2);
    let expires = Some(crate::testing::NOW.plus_ms(86_400_000));
    world.execute_op(1, RecordOp::PutBlob { bytes: [0].into(), expires, quorum: None });
    world.stop(2);
    for n in 0..30 {
        assert!(put_blob(&mut world, 1, n, None).result.is_ok());
        world.put(1, &format!("key/{n}"), "v");
    }
    world.restart(2);
    fill(&mut world, &[2]);
    world.run(ms(300_000));
    assert_eq!((world.disk(2).blobs.len(), world.disk(2).index.len()), (1, 31));
    assert!(world.owners_agree(&key(0)), "the later expiry has arrived");
}

#[test]
fn a_member_with_a_limit_of_zero_owns_cells_and_no_blobs() {
    let mut world = World::new(2, Config { owners: 2, ..Config::default() }, 1);
    world.config.limits = StoreLimits { blob_bytes_max: 0, ..StoreLimits::default() };
    world.join();
    world.measure_disk(3, ROOM);
    world.run(ms(2_000));
    for n in 0..20 {
        assert!(put_blob(&mut world, 3, n, Some(2)).result.is_ok());
        assert_eq!(world.owners(&key(n)).into_iter().collect::<BTreeSet<_>>(), [1, 2].into());
        world.put(3, &format!("key/{n}"), "v");
    }
    assert_eq!(get_blob(&mut world, 3, 7), ["1 bytes"]);
    assert!(world.disk(3).blobs.is_empty() && !world.disk(3).index.is_empty());
    [1, 2].into_iter().for_each(|n| world.stop(n));
    assert_eq!(put_blob(&mut world, 3, 99, None).result, Err(DhtError::Refused { why: Refusal::Full }));
}

#[test]
fn the_blobs_of_an_offline_owner_are_copied_after_a_day_or_when_most_owners_are_offline() {
    let config = Config { compare_every: HOUR / 4, scrub_every: HOUR, ..Config::default() };
    let mut world = World::new(8, config, 1);
    assert!(put_blob(&mut world, 1, 1, Some(5)).result.is_ok());
    let ranking = world.ranking(&key(1));
    let holders = |range: std::ops::Range<usize>| ranking[range].iter().copied().collect::<BTreeSet<_>>();
    world.stop(ranking[0]);
    world.run(12 * HOUR);
    assert_eq!(world.holders(&key(1)), holders(1..5));
    assert_eq!(get_blob(&mut world, ranking[7], 1), ["1 bytes"]);
    world.run(13 * HOUR);
    assert_eq!(world.holders(&key(1)), holders(1..6));
    ranking[1..5].iter().for_each(|n| world.stop(*n));
    world.run(ms(10_000));
    assert_eq!(world.holders(&key(1)), holders(5..7));
}
