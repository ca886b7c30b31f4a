//! A client waits until all members have handed off their records.

use super::world::*;
use crate::testing::{NOW, node};
use crate::{
    Blob, CollectionMode, Config, Edit, HandoffProgress, Input, Member, Quorum, RecordKey, RecordOp,
    StoreLimits,
};
use chinwag_base::{Moment, Role};
use std::time::Duration;

const ROOM: i64 = 1 << 30;
const HOUR: Duration = Duration::from_hours(1);
/// The time limit of a wait that must succeed.
const SOON: Duration = Duration::from_secs(3);

/// No regular comparison falls into these tests.
fn new_world(nodes: u8, owners: usize) -> World {
    let mut world = World::new(nodes, Config { owners, compare_every: 1_000 * HOUR, ..Config::default() }, 1);
    (1..=nodes).for_each(|n| world.measure_disk(n, ROOM));
    world.run(ms(100));
    world
}

/// Polls as the daemon does, until no member is unfinished or `limit` has passed.
fn poll(world: &mut World, n: u8, since: Moment, limit: Duration) -> HandoffProgress {
    let until = world.now() + limit;
    loop {
        world.handle(usize::from(n) - 1, Input::CheckHandoffs { since });
        let progress = world.dht(n).handoffs_since(since);
        if progress.unfinished.is_empty() || world.now() >= until {
            return progress;
        }
        world.run(ms(20));
    }
}

fn is_met(world: &mut World, n: u8) -> bool {
    poll(world, n, world.now(), SOON).unfinished.is_empty()
}

/// Waits on node `n`, and checks which members are named as full.
#[track_caller]
fn wait(world: &mut World, n: u8, full: &[u8]) {
    let full = full.iter().map(|n| node(*n)).collect();
    assert_eq!(poll(world, n, world.now(), SOON), HandoffProgress { full, ..HandoffProgress::default() });
}

fn put_blob(world: &mut World, through: u8, byte: u8) -> RecordKey {
    let put = RecordOp::PutBlob { bytes: [byte].into(), expires: None, quorum: Some(Quorum::of(1)) };
    assert!(world.execute_op(through, put).0.result.is_ok());
    RecordKey::Blob(Blob::from([byte]).hash())
}

/// Puts a cell and a blob on node 1 while all messages are lost.
fn put_unnoticed(world: &mut World) -> [RecordKey; 2] {
    world.loss = 1.0;
    let key = "k".parse().unwrap();
    let edit = Edit::Set(value("v"));
    assert!(
        world
            .execute_op(1, RecordOp::Put { key, edit, expires: None, quorum: Some(Quorum::of(1)) })
            .0
            .result
            .is_ok()
    );
    let blob = put_blob(world, 1, 0);
    world.run(ms(20_000));
    world.loss = 0.0;
    assert_eq!(world.holders(&blob), [1].into());
    [cell("k"), blob]
}

#[test]
fn a_wait_on_any_member_ends_after_a_returning_member_has_its_blobs() {
    for waiter in 1..=3 {
        let mut world = new_world(3, 3);
        world.stop(2);
        (0..40).for_each(|byte| _ = put_blob(&mut world, 1, byte));
        wait(&mut world, 1, &[]);
        world.restart(2);
        let since = world.now();
        let early = poll(&mut world, waiter, since, ms(900));
        assert!(early.unfinished.contains(&node(1)) && early.records > 0, "{early:?}");
        assert!(poll(&mut world, waiter, since, SOON).unfinished.is_empty());
        assert_eq!(world.disk(2).blobs.len(), 40);
    }
}

#[test]
fn a_wait_trusts_no_earlier_wait_and_starts_the_handoff_itself() {
    for waiter in 1..=3 {
        let mut world = new_world(3, 3);
        world.put(1, "earlier", "v");
        wait(&mut world, waiter, &[]);
        let keys = put_unnoticed(&mut world);
        wait(&mut world, waiter, &[]);
        assert_eq!(keys.map(|key| world.holders(&key).len()), [3, 3]);
    }
}

#[test]
fn a_wait_covers_strays_and_a_change_of_the_owners_while_it_runs() {
    let mut world = new_world(2, 1);
    let keys: Vec<RecordKey> = (0..40).map(|byte| put_blob(&mut world, 1, byte)).collect();
    world.run(ms(100));
    let since = world.now();
    assert!(poll(&mut world, 2, since, SOON).unfinished.is_empty());
    (0..3).for_each(|_| world.join());
    assert!(poll(&mut world, 2, since, SOON).unfinished.is_empty());
    assert!(keys.iter().any(|key| world.owners(key)[0] > 2));
    assert!(keys.iter().all(|key| world.holders(key).contains(&world.owners(key)[0])));
}

#[test]
fn a_wait_lasts_until_the_holder_sees_the_returning_member() {
    let mut world = new_world(2, 2);
    world.stop(2);
    let blob = put_blob(&mut world, 1, 0);
    world.restart(2);
    let show = |world: &mut World, alive| {
        let state = if alive { chinwag_base::MemberState::Alive } else { chinwag_base::MemberState::Down };
        let member = Member {
            node: node(2),
            state,
            is_silent: false,
            role: Some(Role::Member),
            rtt: None,
            is_metered: false,
        };
        world.handle(0, Input::MembersChanged { members: vec![member], removed: Vec::new() });
    };
    show(&mut world, false);
    assert!(!is_met(&mut world, 2));
    show(&mut world, true);
    wait(&mut world, 2, &[]);
    assert_eq!(world.holders(&blob), [1, 2].into());
}

#[test]
fn a_wait_lasts_while_a_member_is_silent_or_two_owners_are_not_connected() {
    let mut world = new_world(3, 3);
    put_unnoticed(&mut world);
    world.link(1, 2, false);
    assert!(!is_met(&mut world, 3));
    world.link(1, 2, true);
    wait(&mut world, 3, &[]);
    world.hang(1);
    world.sent.clear();
    assert!(!is_met(&mut world, 3));
    assert!(world.sent["handoff query"] < 100, "{:?}", world.sent);
    world.resume(1);
    world.run(ms(10_000));
    wait(&mut world, 3, &[]);
}

#[test]
fn a_wait_reaches_the_members_of_a_partial_mesh_through_their_peers() {
    let mut world = new_world(5, 2);
    world.loss = 1.0;
    let put = |byte| RecordOp::PutBlob { bytes: [byte].into(), expires: None, quorum: Some(Quorum::of(1)) };
    let is_of_1_and_2 = |world: &World, key| matches!(world.owners(&key)[..], [1, 2] | [2, 1]);
    let key_of = |byte| RecordKey::Blob(Blob::from([byte]).hash());
    let byte = (0..=255).find(|byte| is_of_1_and_2(&world, key_of(*byte))).unwrap();
    assert!(world.execute_op(1, put(byte)).0.result.is_ok());
    world.run(ms(20_000));
    // A chain, in which the waiting node 5 is four hops away from the only holder.
    (1..=5).for_each(|a| (a + 2..=5).for_each(|b| world.link(a, b, false)));
    world.loss = 0.0;
    assert_eq!(world.holders(&key_of(byte)), [1].into());
    world.hang(1);
    let since = world.now();
    assert_eq!(poll(&mut world, 5, since, SOON).unfinished, [node(1)].into());
    world.resume(1);
    assert!(poll(&mut world, 5, since, ms(20_000)).unfinished.is_empty());
    assert_eq!(world.holders(&key_of(byte)), [1, 2].into());
}

#[test]
fn a_flooded_query_passes_each_connection_at_most_once_in_each_direction() {
    let mut world = new_world(8, 3);
    (3..=8).for_each(|other| world.link(1, other, false));
    world.sent.clear();
    world.handle(0, Input::CheckHandoffs { since: world.now() });
    world.run(ms(60_000));
    assert_eq!(world.sent["handoff query"], 2 + 6 + 6 * 5);
    assert_eq!(world.sent["handoff report"], 2 + 6 * 2);
}

#[test]
fn a_wait_names_a_member_while_its_only_copy_of_a_blob_is_unreadable() {
    let mut world = new_world(2, 2);
    let [_, blob] = put_unnoticed(&mut world);
    world.disk(1).unreadable = true;
    wait(&mut world, 2, &[1]);
    world.disk(1).unreadable = false;
    wait(&mut world, 2, &[]);
    assert_eq!(world.holders(&blob), [1, 2].into());
}

#[test]
fn a_wait_names_a_member_that_cannot_delete_or_read_and_does_not_wait_for_it() {
    use super::pins::{put_chunk, set_pins};
    use crate::BlobDisk;
    for fault in [BlobDisk::Full, BlobDisk::Failing, BlobDisk::Absent] {
        let mut world = new_world(2, 2);
        assert!(put_chunk(&mut world, "purged", 1));
        put_unnoticed(&mut world);
        world.set_blob_disk(1, fault);
        set_pins(&mut world, 1, &[]);
        wait(&mut world, 1, &[1]);
        wait(&mut world, 2, &[1]);
    }
}

#[test]
fn a_wait_does_not_name_a_member_that_refuses_a_purged_chunk() {
    let mut world = new_world(2, 2);
    assert!(super::pins::put_chunk(&mut world, "purged", 1));
    world.handle(0, super::pins::states(1, &[]));
    world.run(ms(1_000));
    wait(&mut world, 1, &[]);
}

#[test]
fn a_wait_does_not_idle_while_two_members_offer_a_chunk_that_the_third_refuses() {
    let mut world = new_world(3, 3);
    assert!(super::pins::put_chunk(&mut world, "purged", 1));
    world.handle(0, super::pins::states(1, &[]));
    world.run(ms(1_000));
    wait(&mut world, 1, &[]);
}

#[test]
fn a_wait_offers_no_chunk_that_is_about_to_be_deleted() {
    let mut world = new_world(3, 3);
    assert!(super::pins::put_chunk(&mut world, "purged", 1));
    let set_mode = |world: &mut World, mode: CollectionMode| {
        (1..3).for_each(|host| world.handle(host, Input::CollectionMode(mode.clone())));
    };
    set_mode(&mut world, CollectionMode::Paused);
    super::pins::set_pins(&mut world, 1, &[]);

    let since = world.now();
    world.run(ms(1));
    for host in 1..3 {
        let pending = world.dht(host as u8 + 1).pending_handoffs();
        world.handle(host, Input::CheckHandoffs { since });
        assert_eq!(world.dht(host as u8 + 1).pending_handoffs(), pending);
    }
    set_mode(&mut world, CollectionMode::All);
    assert!(poll(&mut world, 1, since, SOON).unfinished.is_empty());
}

#[test]
fn a_wait_names_a_full_member_and_waits_for_it_once_it_has_room() {
    for waiter in 1..=2 {
        let mut world = new_world(2, 2);
        world.measure_disk(2, 0);
        let keys = put_unnoticed(&mut world);
        wait(&mut world, waiter, &[2]);
        assert_eq!(keys.clone().map(|key| world.holders(&key).len()), [2, 1]);
        world.measure_disk(2, ROOM);
        wait(&mut world, waiter, &[]);
        assert_eq!(keys.map(|key| world.holders(&key).len()), [2, 2]);
    }
}

#[test]
fn a_wait_names_a_member_whose_disk_fails_and_the_next_wait_ends_its_back_off() {
    let mut world = new_world(3, 3);
    let keys = put_unnoticed(&mut world);
    world.disk(2).full = true;
    wait(&mut world, 3, &[2]);
    world.disk(2).full = false;
    wait(&mut world, 3, &[]);
    assert_eq!(keys.map(|key| world.holders(&key).len()), [3, 3]);
}

#[test]
fn a_wait_names_a_member_with_a_wrong_clock_and_ignores_expired_records() {
    let mut world = new_world(2, 2);
    world.stop(2);
    let expires = Some(NOW.plus_ms(60_000));
    world.execute_op(1, RecordOp::PutBlob { bytes: [0].into(), expires, quorum: None });
    world.restart(2);
    world.set_clock_offset(2, 7_200_000);
    wait(&mut world, 1, &[2]);
    world.run(ms(60_000));
    wait(&mut world, 1, &[]);
}

#[test]
fn a_wait_ends_despite_a_leaving_member_and_a_member_without_storage() {
    let mut world = new_world(4, 5);
    world.config.limits = StoreLimits { blob_bytes_max: 0, ..StoreLimits::default() };
    world.join();
    world.measure_disk(5, ROOM);
    world.run(ms(2_000));
    let [cell, blob] = put_unnoticed(&mut world);
    world.set_leaving(1, true);
    (1..=5).rev().for_each(|waiter| wait(&mut world, waiter, &[5]));
    assert_eq!((world.holders(&cell), world.holders(&blob)), ([1, 2, 3, 4, 5].into(), [1, 2, 3, 4].into()));
}

#[test]
fn a_wait_ends_although_the_only_copy_of_a_blob_is_damaged() {
    let mut world = new_world(2, 2);
    let [_, blob] = put_unnoticed(&mut world);
    world.disk(1).blobs.insert(blob.id(), [9].into());
    wait(&mut world, 2, &[]);
    assert!(world.holders(&blob).is_empty());
}

#[test]
fn later_puts_and_later_waits_do_not_delay_a_wait() {
    let mut world = new_world(3, 2);
    let since = world.now();
    let has_ended = (0..20).any(|n| {
        world.put(2, &format!("key/{n}"), "v");
        let now = world.now();
        [1, 3].into_iter().for_each(|waiter| _ = poll(&mut world, waiter, now, Duration::ZERO));
        world.run(ms(60));
        poll(&mut world, 1, since, ms(60)).unfinished.is_empty()
    });
    assert!(has_ended);
}

#[test]
fn a_wait_survives_lost_messages_and_nothing_is_sent_after_it() {
    let mut world = new_world(3, 3);
    let keys = put_unnoticed(&mut world);
    world.loss = 0.2;
    let since = world.now();
    assert!(poll(&mut world, 2, since, ms(300_000)).unfinished.is_empty());
    assert_eq!(keys.map(|key| world.holders(&key).len()), [3, 3]);
    world.run(ms(20_000));
    world.sent.clear();
    world.run(ms(600_000));
    assert!(world.sent.is_empty(), "{:?}", world.sent);
}

/// Waits on node `n`, and returns the members that have refused or withheld a record.
#[track_caller]
fn refusing(world: &mut World, n: u8) -> Vec<u8> {
    let since = world.now();
    assert_eq!(poll(world, n, since, SOON).unfinished, [].into());
    let refusing = world.dht(n).refusing_since(since);
    world.running_nodes().into_iter().filter(|n| refusing.contains(&node(*n))).collect()
}

#[test]
fn a_metered_member_refuses_nothing_while_each_record_is_on_two_members() {
    for nodes in [2, 3] {
        let mut world = new_world(nodes, 3);
        world.put(1, "k", "v");
        put_blob(&mut world, 1, 0);
        world.run(SOON);
        world.set_metered(2, true);
        world.run(SOON);
        for n in 1..=nodes {
            assert_eq!(refusing(&mut world, n), [0; 0]);
        }

        // Only a third member can take the second copy of a new blob.
        put_blob(&mut world, 1, 1);
        world.run(SOON);
        for n in 1..=nodes {
            assert_eq!(refusing(&mut world, n) == [2], nodes == 2);
        }
    }
}

#[test]
fn a_wait_hands_off_the_cells_of_a_metered_member_and_names_it_for_its_blobs() {
    let mut world = new_world(3, 3);
    world.set_metered(1, true);
    world.run(SOON);
    [2, 3].into_iter().for_each(|n| world.stop(n));
    world.put(1, "k", "v");
    let blob = put_blob(&mut world, 1, 0);
    [2, 3].into_iter().for_each(|n| world.restart(n));
    world.run(SOON);
    assert_eq!(world.holders(&cell("k")), [1].into());

    assert_eq!(refusing(&mut world, 2), [1]);
    assert_eq!([world.holders(&cell("k")), world.holders(&blob)], [[1, 2, 3].into(), [1].into()]);

    world.set_metered(1, false);
    world.run(SOON);
    assert_eq!(world.holders(&blob), [1, 2, 3].into());
}

#[test]
fn a_blob_that_only_a_metered_member_has_fails_a_wait_if_the_other_owner_is_full() {
    let mut world = new_world(2, 3);
    world.set_metered(1, true);
    world.measure_disk(2, -ROOM);
    world.run(SOON);
    let blob = put_blob(&mut world, 1, 0);
    world.run(SOON);
    assert_eq!(world.holders(&blob), [1].into());
    assert_ne!(refusing(&mut world, 1), [0; 0]);
}
