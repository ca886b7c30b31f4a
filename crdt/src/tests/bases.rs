//! Imports of counters, which write a base.

use super::world::*;
use crate::{ChangeKind, Conflict, CounterBase, KeyContent, Op};

/// The total of `n` once all replicas have all writes, and its values in conflict.
fn converged(world: &mut World) -> (i128, Vec<String>) {
    world.converge();
    for at in 0..world.replicas.len() {
        assert_eq!(state(&world.replicas[at]), state(&world.replicas[0]));
    }
    let replica = &world.replicas[0];
    let Some(KeyContent::Counter { total, .. }) = replica.get(&key("n")) else { panic!("n is no counter") };
    let values = match replica.conflict(&key("n")) {
        Some((_, Conflict::Values(values))) => values,
        _ => Vec::new(),
    };
    (total, values.iter().map(|it| String::from_utf8_lossy(it.value.as_bytes()).into()).collect())
}

#[test]
fn concurrent_imports_count_once_and_concurrent_increments_add() {
    let mut world = World::new(3);
    world.write(2, increment("n", 40)).unwrap();
    world.converge();
    world.write(0, base("n", 100)).unwrap();
    world.write(1, base("n", 100)).unwrap();
    world.write(1, increment("n", 1)).unwrap();
    world.write(2, increment("n", 2)).unwrap();
    assert_eq!(converged(&mut world), (103, vec![]));
}

#[test]
fn different_imports_are_a_conflict_until_the_next_import() {
    let mut world = World::new(2);
    world.write(0, base("n", 100)).unwrap();
    world.write(0, increment("n", 1)).unwrap();
    world.write(1, base("n", -5)).unwrap();
    assert_eq!(converged(&mut world), (-4, vec!["-4".into(), "101".into()]));
    world.write(0, base("n", -4)).unwrap();
    world.write(1, base("n", -4)).unwrap();
    assert_eq!(converged(&mut world), (-4, vec![]));
}

/// If an increment removed the bases that lose on its member, these two would leave none.
#[test]
fn increments_on_members_with_different_winners_lose_no_base() {
    let mut world = World::new(3);
    let first = world.write(0, base("n", 100)).unwrap();
    let second = world.write(1, base("n", 100)).unwrap();
    world.deliver(&first, 2);
    world.deliver(&second, 2);
    world.write(2, increment("n", 1)).unwrap();
    let third = world.write(1, default_base("n", 100)).unwrap();
    world.deliver(&third, 0);
    world.write(0, increment("n", 1)).unwrap();
    assert_eq!(converged(&mut world), (102, vec![]));
}

#[test]
fn a_default_loses_to_an_earlier_concurrent_import() {
    let mut world = World::new(2);
    world.write(0, base("n", 7)).unwrap();
    world.write(1, default_base("n", 100)).unwrap();
    assert_eq!(converged(&mut world), (7, vec!["7".into(), "100".into()]));
}

#[test]
fn a_base_that_arrives_after_its_delete_only_resets() {
    let mut world = World::new(2);
    world.write(1, increment("n", 3)).unwrap();
    world.converge();
    let imported = world.write(0, base("n", 100)).unwrap();
    let deleted = world.write(0, delete("n", None)).unwrap();
    world.deliver(&deleted, 1);
    world.deliver(&imported, 1);
    assert_eq!(world.replicas[1].get(&key("n")), None);
    assert_eq!(state(&world.replicas[0]), state(&world.replicas[1]));
}

#[test]
fn readers_see_a_base_as_the_change_of_the_total() {
    let mut world = World::new(1);
    let mut change = |op: Op| {
        world.replicas[0].stage_local(&[op], NOON).unwrap();
        world.replicas[0].commit().remove(0).what
    };
    assert_eq!(change(base("n", 0)), ChangeKind::Incremented { by: 0, total: 0 });
    assert_eq!(change(base("n", 9)), ChangeKind::Incremented { by: 9, total: 9 });
    assert_eq!(change(base("n", 5)), ChangeKind::Incremented { by: -4, total: 5 });
    assert_eq!(change(delete("n", None)), ChangeKind::Reset { taken: 5, total: 0 });
}

#[test]
fn a_key_names_the_last_increment_of_each_writer_in_each_field() {
    let mut world = World::new(2);
    world.write(0, set("m.name", "x")).unwrap();
    assert_eq!(world.replicas[0].increments(&key("m")), None);
    world.write(0, base("m.a", 1)).unwrap();
    assert_eq!(world.replicas[0].increments(&key("m")), Some(crate::Dots::new()));

    world.write(0, increment("m.a", 1)).unwrap();
    let last =
        [(0, "m.a"), (0, "m.b"), (1, "m.a")].map(|(at, k)| world.write(at, increment(k, 1)).unwrap().dot);
    world.converge();
    assert_eq!(world.replicas[0].increments(&key("m")), Some(last.into_iter().collect()));
}

#[test]
fn the_size_of_a_base_is_below_two_to_the_64() {
    let limit = i128::from(u64::MAX);
    let count = |count| CounterBase::new(count, false).map(CounterBase::count);
    assert_eq!([limit, -limit, limit + 1, i128::MIN].map(count), [Some(limit), Some(-limit), None, None]);
}
