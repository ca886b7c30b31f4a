//! Tests of operators' requests (traces, diffs, immediate checkpoints),
//! and of a wall clock that is an hour ahead.

use super::world::*;
use crate::{Arrival, Delivery, Diff, Event, Input, Path, TracedWrite, Wait};
use chinwag_base::limits::TRACED_WRITES_MAX;
use chinwag_crdt::{KeyContent, Row};
use std::collections::BTreeSet;
use std::time::Duration;

const MS: Duration = Duration::from_millis(1);

fn latest_write(world: &World, node: usize, key: &str) -> Option<TracedWrite> {
    world.gossip(node).latest_write_to(&key.parse().unwrap())
}

fn arrival(world: &World, write: &TracedWrite, node: usize) -> Arrival {
    match world.gossip(node).delivery(write.dot) {
        Delivery::Arrived(arrival) => arrival,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_trace_shows_how_and_when_a_write_arrived() {
    let mut world = World::new(3, 61);
    world.run(500 * MS);

    world.cut(0, 2);
    world.cut(1, 2);
    world.write(0, vec![set("k", "old")]);
    world.run(200 * MS);
    world.send_wall(0);
    let written = world.gossip(0).wall();
    world.write(0, vec![set("k", "v")]);
    world.run(3_000 * MS);
    world.connect(1, 2);
    world.run(100 * MS);

    let write = latest_write(&world, 1, "k").unwrap();
    assert_eq!((write.dot, write.hlc.millis()), (dot(0, 1, 2), written.unix_ms()));
    let own = arrival(&world, &write, 0);
    let relayed = arrival(&world, &write, 1);
    let synced = arrival(&world, &write, 2);
    assert_eq!((own.path, own.arrived), (Path::Local, written));
    assert_eq!(relayed.path, Path::Relayed { by: id(0) });
    assert_eq!(synced.path, Path::Synced { from: id(1) });

    for arrival in [own, relayed, synced] {
        let durable = arrival.durable.unwrap();
        assert!((1..=5).contains(&(durable.unix_ms() - arrival.arrived.unix_ms())), "a disk's time");
    }
    assert!(own.arrived <= relayed.arrived && relayed.durable.unwrap() <= synced.arrived);
}

#[test]
fn a_trace_reports_arrival_times_by_each_members_own_wall_clock() {
    let mut world = World::new(2, 62);
    world.nodes[1].skew_ms = 3_600_000;
    world.send_wall(1);
    world.run(500 * MS);
    world.write(0, vec![set("k", "v")]);
    world.run(500 * MS);
    let write = latest_write(&world, 0, "k").unwrap();
    let apart = arrival(&world, &write, 1).arrived.unix_ms() - arrival(&world, &write, 0).arrived.unix_ms();
    assert!((3_600_000..3_600_020).contains(&apart), "{apart}");
}

#[test]
fn a_member_without_a_record_has_forgotten_the_write_or_lacks_it() {
    let mut world = World::new(3, 63);
    world.run(500 * MS);
    assert_eq!(latest_write(&world, 0, "k"), None);

    world.cut(0, 2);
    world.cut(1, 2);
    world.write(0, vec![set("k", "v")]);
    world.run(500 * MS);
    world.crash(1);
    world.start(1);
    world.run(500 * MS);

    let write = latest_write(&world, 0, "k").unwrap();
    assert_eq!(world.gossip(1).delivery(write.dot), Delivery::Forgotten);
    assert_eq!(world.gossip(2).delivery(write.dot), Delivery::Lacks);
}

/// Only the latest writes are recorded; a delete is a write too.
#[test]
fn only_the_latest_writes_can_be_traced() {
    let mut world = World::new(1, 64);
    world.write(0, vec![set("first", "v")]);
    for batch in 0..TRACED_WRITES_MAX / 64 {
        world.write(0, (0..64).map(|n| set(&format!("k{}", batch * 64 + n), "v")).collect());
        world.run(10 * MS);
    }
    assert_eq!(latest_write(&world, 0, "first"), None);
    assert!(latest_write(&world, 0, "k0").is_some());
    let key = "k0".parse().unwrap();
    world.write(0, vec![chinwag_crdt::Op::Delete { key, kind: None }]);
    world.run(100 * MS);
    let gone = latest_write(&world, 0, "k0").unwrap();
    assert_eq!(gone.dot, dot(0, 1, TRACED_WRITES_MAX as u64 + 2));
}

#[test]
fn a_diff_shows_what_each_side_lacks() {
    let mut world = World::new(2, 66);
    world.run(500 * MS);
    let diff = |world: &World, of: usize| world.gossip(0).diff(id(of));
    assert!(matches!(diff(&world, 1), Some(Diff { in_sync: true, they_lack: 0, .. })));
    assert_eq!(diff(&world, 7), None);
    world.stop(1);
    world.write(0, vec![set("a", "1"), set("b", "1")]);
    world.write(0, vec![set("a", "2")]);
    world.run(100 * MS);
    let found = diff(&world, 1).unwrap();
    let keys: Vec<(&str, u64)> = found.keys().into_iter().map(|(key, n)| (key.as_str(), n)).collect();
    assert_eq!((found.they_lack, keys, found.beyond_log), (3, vec![("a", 2), ("b", 1)], 0));
    assert!(!found.in_sync && found.has_reported && found.we_lack.is_empty());
}

/// Node 0 knows from node 1's clock that it lacks five writes, but its full disk can't store them.
#[test]
fn a_diff_counts_the_locally_missing_writes_by_author() {
    let mut world = World::new(2, 67);
    world.run(500 * MS);
    world.cut(0, 1);
    world.write(1, (0..5).map(|n| set(&format!("k{n}"), "v")).collect());
    world.run(100 * MS);
    world.set_disk_full(0, true);
    world.connect(0, 1);
    world.run(300 * MS);
    let found = world.gossip(0).diff(id(1)).unwrap();
    assert_eq!(found.we_lack.into_iter().collect::<Vec<_>>(), [(id(1), 5)]);
}

#[test]
fn a_diff_counts_the_missing_writes_that_are_no_longer_in_the_log() {
    let mut world = super::transfer::with_short_log(2, 68, usize::MAX);
    world.run(500 * MS);
    world.stop(1);
    for n in 0..50 {
        world.write(0, vec![set(&format!("k{n}"), "v")]);
        world.run(10 * MS);
    }
    let found = world.gossip(0).diff(id(1)).unwrap();
    let logged = world.gossip(0).replica().log_len() as u64;
    assert!(logged > 0 && found.keys().len() as u64 == logged, "{found:?}");
    assert_eq!((found.they_lack, found.beyond_log), (50, 50 - logged));
}

/// On request, a checkpoint is written at once, and the log is cut down to entries that a member lacks.
#[test]
fn a_checkpoint_is_written_on_request() {
    let mut world = World::new(2, 69);
    world.run(500 * MS);
    for n in 0..20 {
        world.write(0, vec![set(&format!("k{n}"), "v")]);
        world.run(10 * MS);
    }
    // After three seconds, each node knows that the other node has the writes.
    world.run(3_000 * MS);
    assert_eq!((world.nodes[0].disk.cells_len(), world.nodes[0].disk.log_len()), (0, 20));
    assert!(world.gossip(0).is_checkpoint_done());
    world.handle(0, Input::RequestCheckpoint);
    assert!(!world.gossip(0).is_checkpoint_done());
    world.run_until(100 * MS, "it is", |w| w.gossip(0).is_checkpoint_done());
    assert_eq!((world.nodes[0].disk.cells_len(), world.nodes[0].disk.log_len()), (20, 0));
    assert!(world.gossip(0).log_waits_for().is_empty());
    // Without new writes, a requested checkpoint is done at once.
    world.handle(0, Input::RequestCheckpoint);
    assert!(world.gossip(0).is_checkpoint_done());

    world.crash(1);
    world.write(0, vec![set("more", "v")]);
    world.run(100 * MS);
    world.handle(0, Input::RequestCheckpoint);
    world.run_until(100 * MS, "it is", |w| w.gossip(0).is_checkpoint_done());
    assert_eq!(
        (world.nodes[0].disk.cells_len(), world.nodes[0].disk.log_len()),
        (21, 1),
        "a member lacks it"
    );
    assert_eq!(world.gossip(0).log_waits_for(), [id(1)]);
    // The log isn't kept for a former member.
    world.handle(0, Input::MembersChanged { members: Vec::new(), gone: vec![id(1)] });
    assert!(world.gossip(0).log_waits_for().is_empty());
    world.write(0, vec![set("last", "v")]);
    world.run(100 * MS);
    world.handle(0, Input::RequestCheckpoint);
    world.run_until(100 * MS, "it is", |w| w.gossip(0).is_checkpoint_done());
    assert_eq!((world.gossip(0).replica().log_len(), world.nodes[0].disk.log_len()), (0, 0));
    let lost = |row: &Row| matches!(row, Row::Lost);
    assert!(!world.nodes[0].disk.rows().any(lost));
}

/// Runs causally ordered writes with node 1's clock `skew_ms` ahead. Returns the final values, each write's
/// dots, and whether each wait succeeded.
fn run_writes_with_skew(
    seed: u64,
    skew_ms: u64,
) -> (Vec<Option<KeyContent>>, Vec<Vec<chinwag_crdt::Dot>>, Vec<bool>) {
    let mut world = World::new(2, seed);
    world.nodes[1].skew_ms = skew_ms;
    world.send_wall(1);
    world.run(500 * MS);

    let mut waited = Vec::new();
    let mut write = |world: &mut World, node: usize, op| {
        let request = world.write_and_wait(node, vec![op], Wait::All, Some(1_000 * MS));
        world.run_until(2_000 * MS, "an answer", |w| w.reply(request).is_some());
        let written = world.written(request);
        waited.push((written.token.clone(), written.met));
    };

    // Each write has seen the previous write, whichever clock is ahead.
    write(&mut world, 1, set("seen", "ahead"));
    write(&mut world, 0, set("seen", "later"));
    write(&mut world, 0, set("again", "first"));
    write(&mut world, 1, set("again", "ahead"));
    write(&mut world, 0, set("again", "last"));
    write(&mut world, 1, set("gone", "ahead"));
    write(&mut world, 0, chinwag_crdt::Op::Delete { key: "gone".parse().unwrap(), kind: None });
    for node in [0, 1, 0] {
        write(&mut world, node, increment("n", 2));
        let element = chinwag_base::Value::new(node.to_string().as_bytes()).unwrap();
        write(&mut world, node, chinwag_crdt::Op::Add { key: "s".parse().unwrap(), element });
    }
    write(&mut world, 1, chinwag_crdt::Op::Delete { key: "n".parse().unwrap(), kind: None });
    write(&mut world, 0, increment("n", 7));
    world.run_until(3_000 * MS, "both agree", |w| w.is_settled());

    let mut reads = Vec::new();
    for node in 0..2 {
        for key in ["seen", "again", "gone", "n", "s"] {
            // Compare only the values, because their timestamps depend on the skew.
            reads.push(world.read(node, key).map(|read| match read {
                KeyContent::Register { value, siblings } => {
                    assert_eq!(siblings.len(), 1, "{key}");
                    KeyContent::Register { value, siblings: Vec::new() }
                }
                other => other,
            }));
        }
    }

    let reported = world.count(|event| matches!(event, Event::ClockAhead { .. }));
    assert_eq!(reported > 0, skew_ms > 0, "the skew is reported");
    let (tokens, met) = waited.into_iter().unzip();
    (reads, tokens, met)
}

#[test]
fn clock_skew_does_not_affect_causally_ordered_writes() {
    for seed in 0..5 {
        let straight = run_writes_with_skew(seed, 0);
        let ahead = run_writes_with_skew(seed, 3_600_000);
        assert_eq!(straight, ahead);
        assert!(straight.2.iter().all(|met| *met), "every wait is met");
    }
}

/// Skew only decides which of two concurrent writes a read shows. Both values are kept, and both nodes show
/// the same winner.
#[test]
fn clock_skew_only_decides_which_concurrent_write_wins() {
    for skew_ms in [0, 3_600_000] {
        let mut world = World::new(2, 70);
        world.nodes[1].skew_ms = skew_ms;
        world.send_wall(1);
        world.run(500 * MS);

        world.cut(0, 1);
        world.write(1, vec![set("k", "ahead")]);
        world.run(5_000 * MS);
        world.write(0, vec![set("k", "five seconds later")]);
        world.run(500 * MS);

        world.connect(0, 1);
        world.run_until(3_000 * MS, "both agree", |w| w.is_settled());
        let shown: BTreeSet<String> = (0..2)
            .map(|node| match world.read(node, "k") {
                Some(KeyContent::Register { value, siblings }) if siblings.len() == 2 => {
                    value.as_text().unwrap().to_owned()
                }
                other => panic!("{other:?}"),
            })
            .collect();
        let winner = if skew_ms == 0 { "five seconds later" } else { "ahead" };
        assert_eq!(shown.into_iter().collect::<Vec<_>>(), [winner]);

        // A write that has seen both values replaces them, regardless of its timestamp.
        world.write(0, vec![set("k", "settled")]);
        world.run_until(3_000 * MS, "both agree", |w| w.is_settled());
        for node in 0..2 {
            assert!(matches!(world.read(node, "k"), Some(KeyContent::Register { value, siblings })
                    if siblings.len() == 1 && value.as_text() == Some("settled")));
        }
    }
}
