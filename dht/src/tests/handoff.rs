//! Members join and leave, and records stay with their owners.

use super::world::*;
use crate::testing::NOW;
use crate::{Config, Event};

fn keys(n: usize) -> Vec<String> {
    (0..n).map(|n| format!("key/{n}")).collect()
}

fn all_agree(world: &World, keys: &[String]) -> bool {
    keys.iter().all(|key| {
        let owners = world.owners(&cell(key)).into_iter().collect();
        world.owners_agree(&cell(key)) && world.holders(&cell(key)) == owners
    })
}

#[test]
fn records_follow_ownership_when_members_join_and_leave() {
    let mut world = World::with_nodes(8);
    let keys = keys(300);
    for (n, key) in keys.iter().enumerate() {
        world.put(1 + (n % 8) as u8, key, key);
    }

    for _ in 9..=12 {
        world.join();
        world.run(ms(500));
    }
    world.run(ms(120_000));
    assert!(all_agree(&world, &keys), "after four have joined");
    let handed: usize = world
        .events
        .iter()
        .map(|(_, e)| if let Event::HandedOff { records, .. } = e { *records } else { 0 })
        .sum();
    assert!(handed >= 300, "non-vacuous: {handed}");

    for n in [2, 5] {
        world.kill(n);
        world.run(ms(120_000));
    }
    assert!(all_agree(&world, &keys), "after two were lost");
    for (n, key) in keys.iter().enumerate() {
        let through = [1, 3, 4, 6, 7, 8, 9, 10, 11, 12][n % 10];
        assert_eq!(world.get(through, key), [key.as_str()]);
    }

    // A returning member becomes an owner again.
    world.restart(2);
    world.run(ms(120_000));
    assert!(all_agree(&world, &keys), "after one came back");
}

#[test]
fn all_records_are_readable_right_after_two_of_five_members_die_and_one_joins() {
    let mut world = World::with_nodes(5);
    let keys = keys(200);
    for (n, key) in keys.iter().enumerate() {
        assert!(world.put(1 + (n % 5) as u8, key, key).0.result.is_ok());
    }
    world.kill(2);
    world.kill(4);
    for key in &keys {
        assert_eq!(world.get(3, key), [key.as_str()], "two are gone");
    }
    world.join();
    for (n, key) in keys.iter().enumerate() {
        assert_eq!(world.get([1, 3, 5, 6][n % 4], key), [key.as_str()], "one has just joined");
    }
}

#[test]
fn an_idle_overlay_sends_only_periodic_digest_comparisons() {
    let mut world = World::with_nodes(16);
    for key in keys(100) {
        world.put(1, &key, "x");
    }
    world.run(ms(120_000));
    world.sent.clear();
    world.run(ms(600_000));
    assert_eq!(world.sent.keys().copied().collect::<Vec<_>>(), ["compare"]);
    // Ten minutes, sixteen nodes, fifteen peers each, once a minute.
    assert!(world.sent["compare"] <= 11 * 16 * 15, "{:?}", world.sent);
}

#[test]
fn resyncing_many_records_takes_one_exchange_per_owner() {
    let mut world = World::new(3, Config { owners: 2, ..Config::default() }, 1);
    for key in keys(500) {
        world.put(1, &key, "x");
    }
    world.run(ms(120_000));
    world.sent.clear();
    world.kill(2);
    world.restart(2);
    world.run(ms(60_000));
    let offers = world.sent.get("offer").copied().unwrap_or_default();
    let forwarded = world.sent.get("forwarded").copied().unwrap_or_default();
    assert!(offers <= 2 * 2 * 3, "{:?}", world.sent);
    // While the third node was away, the other two owned all records.
    assert!(forwarded <= 500, "{:?}", world.sent);
    assert!(all_agree(&world, &keys(500)));
}

#[test]
fn records_refused_by_a_full_owner_are_handed_over_later() {
    // No regular comparison falls into this test.
    let hourly = std::time::Duration::from_hours(1);
    let mut world = World::new(3, Config { compare_every: hourly, ..Config::default() }, 1);
    world.kill(2);
    assert!(world.put(1, "k", "hello").0.result.is_ok());
    world.disk(2).full = true;
    world.restart(2);
    world.run(ms(5_000));
    assert!(!world.holders(&cell("k")).contains(&2), "its disk is full");
    let pending = |world: &World| [1, 3].map(|n| world.dht(n).pending_handoffs());
    assert_eq!(pending(&world), [1, 1], "it is not forgotten");
    let offers = world.sent["offer"];
    world.run(ms(20_000));
    assert_eq!(world.sent["offer"], offers, "it is left alone for a while");
    world.disk(2).full = false;
    world.run(ms(30_000));
    assert!(world.owners_agree(&cell("k")));
    assert_eq!(pending(&world), [0, 0]);
}

#[test]
fn a_refused_record_does_not_block_the_handoff_of_other_records() {
    let hourly = std::time::Duration::from_hours(1);
    let mut world = World::new(3, Config { compare_every: hourly, ..Config::default() }, 1);
    world.kill(2);
    let keys = keys(100);
    let expires = Some(NOW.plus_ms(hourly.as_millis() as u64));
    for (n, key) in keys.iter().enumerate() {
        let op = crate::RecordOp::Put {
            key: key.parse().unwrap(),
            edit: crate::Edit::Set(value(key)),
            expires: expires.filter(|_| n % 20 == 0),
            quorum: None,
        };
        assert!(world.execute_op(1, op).0.result.is_ok());
    }
    // By node 2's clock, the records with an expiry have expired, so node 2 refuses them.
    world.restart(2);
    world.set_clock_offset(2, 2 * 3_600_000);
    world.run(ms(20_000));
    let lacking: Vec<usize> = (0..100).filter(|n| !world.holders(&cell(&keys[*n])).contains(&2)).collect();
    assert_eq!(lacking, [0, 20, 40, 60, 80]);
}

#[test]
fn deleted_records_do_not_come_back_with_an_owner_that_was_away() {
    // This test covers a month.
    let hourly = std::time::Duration::from_hours(1);
    let mut world =
        World::new(5, Config { compare_every: hourly, scrub_every: hourly, ..Config::default() }, 1);
    world.put(1, "k", "hello");
    world.run(ms(100));
    world.kill(4);
    world.run(ms(10_000));
    assert!(world.execute_op(1, edit("k", crate::Edit::Delete)).0.result.is_ok());
    world.run(ms(10_000));
    world.restart(4);
    world.run(ms(10_000));
    for n in 1..=5 {
        assert_eq!(world.get(n, "k"), [""; 0]);
    }
    // The tombstone expires, and nothing is left of the record.
    world.run(std::time::Duration::from_millis(chinwag_base::limits::TOMBSTONE_TTL_MS) + 3 * hourly);
    assert!(world.running_nodes().iter().all(|n| world.dht(*n).store().usage().records == 0));
    assert!((1..=5).all(|n| world.disk(n).index.is_empty()));
}

#[test]
fn puts_that_are_on_their_way_to_a_slow_disk_reach_members_that_return_meanwhile() {
    let mut world = World::with_nodes(3);
    [2, 3].into_iter().for_each(|n| world.stop(n));
    world.run(ms(1_000));
    // The second put waits for the commit of the first.
    let usual = std::mem::replace(&mut world.disk_latency, ms(1_000));
    let keys = ["a", "b"];
    keys.into_iter().for_each(|key| _ = world.submit(1, put(key, "v")));
    [2, 3].into_iter().for_each(|n| world.restart(n));
    world.run(ms(1_500));
    world.disk_latency = usual;
    world.run(ms(900));
    assert_eq!(keys.map(|key| world.holders(&cell(key)).len()), [3, 3]);
}
