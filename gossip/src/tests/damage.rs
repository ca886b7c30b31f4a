//! Damaged cells, full disks and lost members during state transfers.

use super::transfer::{settle, with_short_log, world_with_empty_newcomer};
use super::world::*;
use crate::{Event, Input, Message, Summary};
use chinwag_base::Digest;
use chinwag_crdt::{Dot, Op};
use std::time::Duration;

const MS: Duration = Duration::from_millis(1);

/// Damages the n-th cell of a node's checkpoint.
fn damage_cell(world: &mut World, node: usize, n: usize) {
    let nth = world.nodes[node].disk.log_len() + n;
    let mut rows = 0..;
    world.nodes[node].disk.damage(|| rows.next() == Some(nth));
}

/// Builds a world where node 2's cell `aaa` is damaged. Node 2's only peer, node 1, never got that write;
/// node 0 has it but isn't connected to node 2.
fn world_with_unrepaired_cell() -> World {
    let mut world = with_short_log(3, 21, 2_000);
    world.write(0, vec![set("old", "x")]);
    settle(&mut world);
    world.partition(&[1]);
    let asked =
        world.write_and_wait(0, vec![set("aaa", "precious")], crate::Wait::Count(2), Some(5_000 * MS));
    for i in 0..200 {
        world.write(0, vec![set(&format!("k{i:03}"), "x")]);
        world.run(10 * MS);
    }
    world.run(3_000 * MS);
    assert!(world.written(asked).met && world.read(2, "aaa").is_some());
    world.crash(2);
    damage_cell(&mut world, 2, 0);
    world.start(2);
    assert_eq!(damaged_keys(&world, 2), ["aaa"]);
    world.connect(1, 2);
    world.run(20_000 * MS);
    for i in 0..1_200 {
        world.write(2, vec![set(&format!("m{i:04}"), "x")]);
        world.run(2 * MS);
    }
    assert_eq!(damaged_keys(&world, 2), ["aaa"]);
    world
}

/// Connects the suspended node 0 to node 2, and delivers only a summary with this clock digest from node 0.
fn connect_and_send_only_a_summary(world: &mut World, clock: Digest) {
    let state = Digest::of("a test", &[2]);
    let summary = Summary { number: 1_000_000, clock, state, unsettled: false };
    world.stop(0);
    world.connect(0, 2);
    world.run(100 * MS);
    world.handle(2, Input::Message { from: id(0), message: Message::Summary { summary, ask: false } });
}

/// Asserts that node 2's cell is still damaged, then resumes node 0 and asserts that every node gets the
/// cell's value.
fn assert_repair_completes_after_resume(world: &mut World) {
    assert_eq!(damaged_keys(world, 2), ["aaa"]);
    world.resume(0);
    world.connect_all();
    world.run(60_000 * MS);
    assert_eq!([0, 1, 2].map(|n| world.read(n, "aaa").is_some()), [true; 3]);
}

fn damaged_keys(world: &World, node: usize) -> Vec<String> {
    world.gossip(node).replica().quarantined().map(|key| key.to_string()).collect()
}

#[test]
fn a_cell_is_not_repaired_from_a_peer_that_lacks_its_writes() {
    let mut world = world_with_unrepaired_cell();
    world.connect_all();
    world.run(60_000 * MS);
    assert_eq!([0, 1, 2].map(|n| world.read(n, "aaa").is_some()), [true; 3]);
}

/// All nodes are connected, but node 2 knows only that node 0's clock differs,
/// not which writes the clock covers.
#[test]
fn a_cell_repair_waits_for_the_clock_of_a_peer_that_sent_only_a_summary() {
    let mut world = world_with_unrepaired_cell();
    connect_and_send_only_a_summary(&mut world, Digest::of("a test", &[1]));
    world.run(5_000 * MS);
    assert_repair_completes_after_resume(&mut world);
}

/// Node 0 sent its summary before node 2 reached the same clock through another peer.
#[test]
fn a_cell_repair_waits_for_a_peer_whose_summary_matches_the_local_clock() {
    let mut world = world_with_unrepaired_cell();
    world.run(2_000 * MS);
    // Node 0 has received the next write of node 1 before node 2 has.
    let mut clock = world.gossip(2).replica().clock().clone();
    let writer = dot(1, world.nodes[1].generation, 1).replica;
    assert!(clock.insert(Dot::new(writer, clock.last(writer) + 1)));
    connect_and_send_only_a_summary(&mut world, clock.digest());
    world.write(1, vec![set("w", "x")]);
    world.run(5_000 * MS);
    assert!(*world.gossip(2).replica().clock() == clock);
    assert_repair_completes_after_resume(&mut world);
}

/// `chinwag doctor --store` compares a replay of the store with the running replica,
/// so the two must be equal after a repair.
#[test]
fn the_repair_of_a_lost_log_row_survives_a_restart() {
    let mut world = World::new(2, 1);
    for key in ["a", "b", "c"] {
        world.write(1, vec![set(key, "x")]);
        settle(&mut world);
    }
    // The peer drops its log, so the repair needs a state transfer.
    world.run(5_000 * MS);
    world.handle(0, crate::Input::RequestCheckpoint);
    world.run(100 * MS);
    assert_eq!(world.gossip(0).replica().log_len(), 0);
    world.crash(1);
    let mut rows = 0..;
    world.nodes[1].disk.damage(|| rows.next() == Some(1));
    let mut left = chinwag_crdt::Replica::new(chinwag_base::ReplicaId::ZERO);
    for (position, row) in world.nodes[1].disk.read().rows {
        left.replay(position, row);
    }
    world.nodes[1].durable = left.clock().clone();
    world.start(1);
    assert_eq!(world.gossip(1).replica().len(), 2);
    world.connect_all();
    settle(&mut world);
    let repaired = world.gossip(1).replica().clock().clone();
    assert_eq!(world.gossip(1).replica().len(), 3);

    world.crash(1);
    world.start(1);
    assert!(*world.gossip(1).replica().clock() == repaired);
}

#[test]
fn the_repair_of_a_cell_survives_a_restart() {
    let mut world = world_with_unrepaired_cell();
    world.connect_all();
    world.run(60_000 * MS);
    world.crash(2);
    world.start(2);
    assert!(damaged_keys(&world, 2).is_empty() && world.read(2, "aaa").is_some());
}

#[test]
fn two_members_with_a_damaged_cell_each_repair_each_other() {
    let mut world = with_short_log(2, 1, 2_000);
    for i in 0..200 {
        world.write(0, vec![set(&format!("k{i:03}"), "x")]);
        world.run(10 * MS);
    }
    settle(&mut world);
    world.run(5_000 * MS);
    world.crash(0);
    world.crash(1);
    damage_cell(&mut world, 0, 3);
    damage_cell(&mut world, 1, 7);
    world.start(0);
    world.start(1);
    world.connect_all();
    world.run(600_000 * MS);
    let damaged = [0, 1].map(|n| world.gossip(n).replica().quarantined().count());
    assert_eq!(damaged, [0, 0]);
}

#[test]
fn a_newcomer_syncs_with_a_single_member_with_a_damaged_cell() {
    let mut world = World::unconnected(1, 1);
    world.config.checkpoint_rows = 64;
    world.crash(0);
    world.start(0);
    for i in 0..200 {
        world.write(0, vec![set(&format!("k{i:03}"), "x")]);
        world.run(10 * MS);
    }
    world.run(5_000 * MS);
    world.crash(0);
    damage_cell(&mut world, 0, 3);
    world.start(0);
    world.write(0, vec![set("k003", "again")]);
    world.write(0, vec![set("new", "again")]);
    world.run(5_000 * MS);
    world.join();
    world.connect_all();
    world.run(600_000 * MS);
    let held = [0, 1].map(|n| world.gossip(n).replica().len());
    assert_eq!(held[0], held[1], "of {held:?}");
}

#[test]
fn earlier_writes_of_a_member_survive_its_eviction() {
    let mut world = with_short_log(3, 9, 2_000);
    world.write(2, vec![set("by-two", "x")]);
    settle(&mut world);
    world.evict(2);
    world.partition(&[1]);
    for i in 0..1_200 {
        world.write(0, vec![set(&format!("k{i:04}"), "x")]);
        world.run(2 * MS);
    }
    world.connect_all();
    world.run(60_000 * MS);
    println!(
        "{:?} sessions {} corrupt {}",
        world.traffic.by_name,
        world.count(|e| matches!(e, Event::TransferDone { .. })),
        world.count(|e| matches!(e, Event::Corrupt { .. }))
    );
    let has = [0, 1, 2].map(|n| world.read(n, "by-two").is_some());
    assert_eq!(has, [true; 3]);
}

#[test]
fn checkpoints_back_off_on_a_full_disk() {
    let mut world = World::unconnected(1, 1);
    world.config.checkpoint_rows = 64;
    world.crash(0);
    world.start(0);
    for i in 0..70 {
        world.write(0, vec![set(&format!("k{i:03}"), "x")]);
    }
    world.run_until(1_000 * MS, "written", |w| w.gossip(0).replica().logged() >= 64);
    world.set_disk_full(0, true);
    world.run(10_000 * MS);
    let failed = world.count(|e| matches!(e, Event::CheckpointFailed { .. }));
    assert!(failed <= 20, "{failed} checkpoints in 10 s");
}

#[test]
fn a_counter_reset_survives_the_temporary_removal_of_a_member() {
    let mut world = World::new(3, 5);
    world.write(2, vec![increment("n", 100)]);
    settle(&mut world);
    world.partition(&[2]);
    world.write(2, vec![increment("n", 5)]);
    world.write(0, vec![delete("n")]);
    world.run(5_000 * MS);
    // Node 2 is removed from the member lists of nodes 0 and 1, as after days offline,
    // while its process lives on.
    let shown: Vec<_> = world.members().into_iter().filter(|m| m.node != id(2)).collect();
    for n in [0, 1] {
        world.handle(n, Input::Members { members: shown.clone() });
    }
    world.run(20_000 * MS);
    let all = world.members();
    for n in [0, 1] {
        world.handle(n, Input::Members { members: all.clone() });
    }
    world.connect_all();
    settle(&mut world);
    assert_eq!(world.read(0, "n"), Some(chinwag_crdt::KeyContent::Counter(5)));
}

#[test]
fn a_transfer_survives_a_full_disk() {
    let mut world = world_with_empty_newcomer(1_500);
    for least in [300, 600, 900] {
        world.run_until(40_000 * MS, "some have come", |w| w.gossip(1).replica().len() > least);
        world.set_disk_full(1, true);
        world.write(1, vec![set("mine", "x")]);
        world.run(4_000 * MS);
        world.set_disk_full(1, false);
    }
    world.write(1, vec![set("mine", "y")]);
    world.run_until(60_000 * MS, "all agree", |w| w.is_settled() && w.digests().len() == 1);
    world.crash(1);
    world.start(1);
    world.connect_all();
    settle(&mut world);
    assert_eq!(world.gossip(1).replica().len(), 1_501);
}

/// A failure of the receiver's disk must not put the sending peer into back-off.
#[test]
fn a_transfer_resumes_as_soon_as_the_disk_recovers() {
    let mut world = world_with_empty_newcomer(1_500);
    let cells = |world: &World| world.gossip(1).replica().len();
    world.run_until(40_000 * MS, "some have come", |w| cells(w) > 300);
    world.set_disk_full(1, true);
    world.run(100 * MS);
    world.set_disk_full(1, false);
    let before = cells(&world);
    world.run_until(1_500 * MS, "more have come", |w| cells(w) > before);
}

/// Two newcomers with a part of the state each are mid-session when their only source leaves permanently.
#[test]
fn a_transfer_ends_if_its_source_never_returns() {
    let mut world = with_short_log(3, 5, 300);
    world.partition(&[0]);
    for i in 0..1_500 {
        world.write(0, vec![set(&format!("k{i:04}"), "v")]);
        world.run(MS);
    }
    world.connect_all();
    world.run_until(20_000 * MS, "begun", |w| {
        w.gossip(2).replica().len() > 200 && w.gossip(1).replica().len() > 200
    });
    world.crash(0);
    world.write(1, vec![set("one", "x")]);
    world.write(2, vec![set("two", "x")]);
    world.run(120_000 * MS);
    let open = [1, 2].map(|n| world.gossip(n).replica().session().is_some());
    let held = [1, 2].map(|n| world.gossip(n).replica().len());
    println!("open {open:?} held {held:?} digests {} settled {}", world.digests().len(), world.is_settled());
    assert!(world.is_settled() && world.digests().len() == 1);
}

fn is_incomplete(world: &World, node: usize) -> bool {
    !world.gossip(node).replica().integrity().may_read_all()
}

fn may_have_lost(world: &World, node: usize, key: &str) -> bool {
    world.gossip(node).replica().may_have_lost(&key.parse().unwrap())
}

/// Restarts a node, without connections, on a store that has replaced a lost one.
fn replace_store(world: &mut World, node: usize) {
    world.crash(node);
    world.nodes[node].disk = Default::default();
    world.nodes[node].durable = Default::default();
    world.nodes[node].disk.salvage(chinwag_base::WallTime::from_unix_ms(0));
    world.start(node);
}

#[test]
fn after_lost_rows_only_the_registers_set_since_are_conclusive() {
    let mut world = World::new(2, 1);
    world.write(0, vec![set("old", "x"), add("set", "a")]);
    settle(&mut world);
    replace_store(&mut world, 1);
    world.write(1, vec![set("new", "x"), add("set", "b"), increment("count", 1)]);
    // The state survives its checkpoint, which has replaced the lost row.
    world.run(120_000 * MS);
    world.crash(1);
    world.start(1);
    assert_eq!(
        ["old", "set", "count", "new"].map(|key| may_have_lost(&world, 1, key)),
        [true, true, true, false]
    );

    world.connect_all();
    world.run(5_000 * MS);
    assert!(!is_incomplete(&world, 1) && world.read(1, "old").is_some());
    world.crash(1);
    world.start(1);
    assert!(!is_incomplete(&world, 1), "the end is stored too");
}

#[test]
fn an_incomplete_peer_completes_a_replica_only_as_one_of_all_members() {
    let mut world = World::new(3, 1);
    world.write(0, vec![set("k", "x")]);
    settle(&mut world);
    replace_store(&mut world, 1);
    replace_store(&mut world, 2);
    world.connect(1, 2);
    world.run(60_000 * MS);
    assert!(is_incomplete(&world, 1) && is_incomplete(&world, 2));

    replace_store(&mut world, 0);
    world.connect_all();
    world.run(10_000 * MS);
    assert_eq!([0, 1, 2].map(|node| is_incomplete(&world, node)), [false; 3]);
}

#[test]
fn writers_that_are_unsettled_while_a_member_is_away_complete_a_replica() {
    let mut world = super::replaced::overlay_with_erasure_missed_by_node_2();
    replace_store(&mut world, 1);
    world.connect_all();
    world.run(60_000 * MS);
    assert!(!is_incomplete(&world, 1));
    assert!((0..2).all(|node| !world.gossip(node).replica().integrity().may_settle_peer()));
}

#[test]
fn a_replica_becomes_complete_while_its_peer_writes_constantly() {
    let mut world = World::new(2, 1);
    replace_store(&mut world, 1);
    world.connect_all();
    for n in 0..2_000 {
        world.write(0, vec![set("k", &n.to_string())]);
        world.run(MS);
    }
    assert!(!is_incomplete(&world, 1));
}

#[test]
fn the_only_member_stays_incomplete_until_the_loss_is_accepted() {
    let mut world = World::new(1, 1);
    replace_store(&mut world, 0);
    world.run(600_000 * MS);
    assert!(is_incomplete(&world, 0));
    world.handle(0, Input::AcceptLoss);
    world.run(100 * MS);
    world.crash(0);
    world.start(0);
    assert!(!is_incomplete(&world, 0));
}

#[test]
fn an_accepted_loss_deletes_nothing_on_a_peer() {
    let mut world = world_with_unrepaired_cell();
    assert!(may_have_lost(&world, 2, "aaa") && !may_have_lost(&world, 2, "k000"));
    world.handle(2, Input::AcceptLoss);
    world.run(120_000 * MS);
    assert!(!may_have_lost(&world, 2, "aaa"));
    world.connect_all();
    world.run(60_000 * MS);
    assert_eq!([0, 1, 2].map(|n| world.read(n, "aaa").is_some()), [true; 3]);
}

/// Node 0 has written far more than its log holds while the others were away. Its last write of `aaa`, if
/// any, is in the log and in the checkpoint. It restarts unconnected, with that cell damaged.
fn world_far_ahead_with_a_damaged_cell(nodes: usize, last_value: Option<&str>) -> World {
    let mut world = with_short_log(nodes, 21, 20_000);
    world.write(0, vec![set("aaa", "shared")]);
    settle(&mut world);
    world.partition(&[0]);
    for batch in 0..60 {
        world.write(0, (0..50).map(|n| set(&format!("k{batch}/{n}"), "x")).collect());
        world.run(20 * MS);
    }
    world.write(0, vec![last_value.map_or(set("last", "x"), |value| set("aaa", value))]);
    world.run(100 * MS);
    restart_with_a_damaged_cell(&mut world, 0);
    world
}

#[test]
fn a_peer_that_is_far_behind_repairs_a_cell_once_all_members_are_asked() {
    for last_value in [None, Some("unsent")] {
        let mut world = world_far_ahead_with_a_damaged_cell(3, last_value);
        world.connect(0, 1);
        world.run(60_000 * MS);
        assert_eq!(damaged_keys(&world, 0), ["aaa"], "node 2 may have a later value");
        world.connect_all();
        world.run_until(60_000 * MS, "all agree", |world| world.digests().len() == 1);
        let Some(chinwag_crdt::KeyContent::Register { siblings, .. }) = world.read(1, "aaa") else {
            panic!("the value is lost")
        };
        let values: Vec<&[u8]> = siblings.iter().map(|sibling| sibling.value.as_bytes()).collect();
        assert_eq!(values, [last_value.unwrap_or("shared").as_bytes()]);
        assert!(world.read(1, "k0/0").is_some());
    }
}

#[test]
fn the_writes_of_members_with_the_same_damage_are_given_up_only_after_a_timeout() {
    let mut world = with_short_log(3, 21, 20_000);
    world.partition(&[2]);
    world.write(0, vec![set("aaa", "x")]);
    // Only node 1 restores the value from its log, which overflows afterwards.
    for node in [1, 0] {
        world.run(100 * MS);
        restart_with_a_damaged_cell(&mut world, node);
        for n in 0..50 {
            world.write(0, vec![set(&format!("k{n}"), "x")]);
            world.write(1, vec![set(&format!("l{n}"), "x")]);
            world.run(100 * MS);
        }
    }
    world.connect(0, 1);
    world.run(60_000 * MS);
    world.connect(0, 2);
    world.connect(1, 2);
    world.run(20_000 * MS);
    assert!((0..2).all(|node| damaged_keys(&world, node) == ["aaa"]));
    world.run_until(120_000 * MS, "all agree", |world| world.digests().len() == 1);
    let is_saved = world.nodes[1].replaced.iter().any(|it| it.key.as_str() == "aaa");
    assert!(is_saved || world.read(2, "aaa").is_some());
}

/// Node 0 has lost its store with a write that node 1 has confirmed, and has caught up with node 2.
fn world_that_lacks_a_confirmed_write() -> World {
    let mut world = World::new(3, 1);
    world.partition(&[2]);
    world.write(0, vec![set("k", "x")]);
    world.run(1_000 * MS);
    // The second loss comes while the first one lasts.
    for _ in 0..2 {
        let confirmed = world.gossip(0).confirmed();
        replace_store(&mut world, 0);
        world.crash(0);
        world.nodes[0].disk.store_confirmed(confirmed);
        world.start(0);
        world.connect(0, 2);
        world.run(60_000 * MS);
        assert!(is_incomplete(&world, 0));
    }
    world
}

#[test]
fn a_writer_completes_a_replica_only_with_its_confirmed_writes() {
    let mut world = world_that_lacks_a_confirmed_write();
    world.connect(1, 2);
    world.run(20_000 * MS);
    assert!(!is_incomplete(&world, 0) && world.read(0, "k").is_some());
}

#[test]
fn all_members_complete_a_replica_whose_confirmed_write_is_lost_everywhere() {
    let mut world = world_that_lacks_a_confirmed_write();
    replace_store(&mut world, 1);
    world.connect_all();
    world.run(20_000 * MS);
    assert!(!is_incomplete(&world, 0));
    assert!(world.gossip(0).replica().clock().contains_all(&world.gossip(0).confirmed()));
}

#[test]
fn after_an_accepted_loss_each_member_is_awaited_until_it_has_been_in_sync() {
    let mut world = World::new(3, 1);
    let awaited = |world: &World| [1, 2].map(|n| world.gossip(0).replica().integrity().awaits(id(n)));
    replace_store(&mut world, 0);
    world.handle(0, Input::AcceptLoss);
    world.handle(0, Input::ForgetLoss);
    world.run(10_000 * MS);
    assert_eq!(awaited(&world), [true, true]);
    for (peer, expected) in [(1, [false, true]), (2, [false, false])] {
        world.connect(0, peer);
        world.run(30_000 * MS);
        world.crash(0);
        world.start(0);
        assert_eq!(awaited(&world), expected);
    }
}

/// Restarts a node, without connections, on a new checkpoint in which the cell `aaa` is damaged.
fn restart_with_a_damaged_cell(world: &mut World, node: usize) {
    world.handle(node, Input::RequestCheckpoint);
    world.run(100 * MS);
    world.crash(node);
    damage_cell(world, node, 0);
    world.start(node);
    assert_eq!(damaged_keys(world, node), ["aaa"]);
}

fn settled_world(nodes: usize) -> World {
    let mut world = with_short_log(nodes, 23, 2_000);
    settle(&mut world);
    world
}

fn write_each(world: &mut World, node: usize, ops: impl IntoIterator<Item = Op>) {
    for op in ops {
        world.write(node, vec![op]);
        world.run(1_000 * MS);
    }
}

#[test]
fn a_member_ends_its_quarantine_if_its_log_restores_the_cell() {
    for (shared, logged, later) in [
        (vec![], vec![set("aaa", "new")], vec![]),
        (vec![set("aaa", "old")], vec![set("aaa", "new")], vec![]),
        (vec![], vec![set("aaa", "old"), set("aaa", "new")], vec![]),
        (vec![], vec![set("aaa", "old")], vec![set("aaa", "new")]),
        (vec![], vec![set("aaa", "old")], vec![delete("aaa")]),
        (vec![add("aaa", "a")], vec![add("aaa", "b"), remove("aaa", "a")], vec![]),
        (vec![increment("aaa", 1)], vec![increment("aaa", 2)], vec![increment("aaa", 4)]),
        (vec![increment("aaa", 1)], vec![delete("aaa"), increment("aaa", 2)], vec![]),
        (vec![increment("aaa", 1)], vec![delete("aaa"), set("aaa", "new")], vec![]),
    ] {
        let case = format!("{shared:?} {logged:?} {later:?}");
        let is_deleted = later == [delete("aaa")];
        let mut world = settled_world(2);
        write_each(&mut world, 0, shared);
        // The log keeps the writes that a member lacks.
        world.cut(0, 1);
        write_each(&mut world, 0, logged);
        restart_with_a_damaged_cell(&mut world, 0);
        write_each(&mut world, 0, later);

        world.connect_all();
        world.run(60_000 * MS);
        assert!(damaged_keys(&world, 0).is_empty() && !is_incomplete(&world, 0), "{case}");
        assert_eq!(world.digests().len(), 1, "{case}");
        assert_eq!(world.read(0, "aaa").is_none(), is_deleted, "{case}");
    }
}

#[test]
fn a_writer_with_the_same_damage_is_asked_again_after_its_recovery() {
    let mut world = settled_world(3);
    world.partition(&[2]);
    write_each(&mut world, 0, [set("aaa", "precious")]);
    // Only this checkpoint keeps the write in the log, because node 2 still lacks it.
    world.handle(0, Input::RequestCheckpoint);
    world.run(100 * MS);
    world.connect_all();
    world.run(5_000 * MS);
    restart_with_a_damaged_cell(&mut world, 1);
    world.crash(0);
    damage_cell(&mut world, 0, 0);
    world.start(0);
    assert_eq!([0, 1, 2].map(|n| world.read(n, "aaa").is_some()), [true, false, true]);

    world.connect_all();
    world.run(120_000 * MS);
    assert_eq!([0, 1, 2].map(|n| world.read(n, "aaa").is_some()), [true; 3]);
    assert!(!is_incomplete(&world, 0) && !is_incomplete(&world, 1));
}
