//! Fixed values of everything that replicas compare, send and store:
//! members of different versions must agree on it.
//!
//! Ids are chosen so that replicas aren't first seen in id order.

use super::world::*;
use crate::{Change, Entry, LeaseDuration, Replica};
use chinwag_base::codec::encode;
use chinwag_base::{Digest, Key};

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// A history with writes, replacements, removals and concurrent writes of every type, which each replica
/// receives in another order.
fn history() -> (World, Vec<Change>) {
    let mut world = World::new(5);
    let mut changes = Vec::new();
    let mut random = 1_u64;
    let mut choose = move |n: usize| {
        random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (random >> 33) as usize % n
    };

    for step in 0..400 {
        let at = [4, 1, 3, 0, 2][choose(5)];
        let n = choose(5);
        let op = match choose(14) {
            0 | 1 => set(&format!("app/r{n}"), &format!("value {step}")),
            2 => set(&format!("m.field{n}"), "of a map"),
            3 => delete(&format!("app/r{n}"), None),
            4 | 5 => add("app/set", &format!("element {}", choose(30))),
            6 => remove("app/set", &format!("element {}", choose(30))),
            7 => increment("count", 1 - n as i64),
            8 => delete("count", None),
            9 => enable(&format!("flag{n}")),
            10 => disable(&format!("flag{n}")),
            11 => with_lease(LeaseDuration::Ms(1_000_000), set("lent/r", "for a time")),
            12 => with_lease(LeaseDuration::Ephemeral, add("app/set", &format!("element {}", choose(30)))),
            _ => enable("m"),
        };

        // Some random operations are invalid; their errors are ignored.
        drop(world.write(at, op));
        if step % 3 == 0 && !world.entries.is_empty() {
            // Deliver a recent entry out of order, possibly before the entries that it removes.
            let back = choose(world.entries.len().min(20));
            let entry = world.entries[world.entries.len() - 1 - back].clone();
            let to = choose(5);
            if world.replicas[to].stage_remote(Entry::clone(&entry), NOON) == crate::Staged::New {
                changes.extend(world.replicas[to].commit());
            }
        }
        if step % 10 == 0 {
            world.send(choose(5), choose(5), |i| i % 3 != 0);
        }
    }
    (world, changes)
}

/// A digest of the results of all queries on a replica.
fn fingerprint(replica: &mut Replica) -> Digest {
    let mut fingerprint = Vec::new();
    let mut record = |bytes: Vec<u8>| fingerprint.extend(Digest::of("said", &bytes).to_bytes());
    record(encode(&replica.digest()));
    record(encode(&replica.clock_digest()));
    record(encode(&replica.slice_after(None, usize::MAX)));

    let mut after = None;
    loop {
        let slice = replica.slice_after(after.as_ref(), 300);
        record(encode(&slice));
        match slice.extent {
            crate::Extent::Range { until: Some(until), .. } => after = Some(until),
            _ => break,
        }
    }

    record(encode(&replica.transfer_context()));
    record(encode(&replica.transfer_context_by_key()));
    // A longer sketch begins with the same symbols.
    let symbols = replica.sketch().symbols().iter().take(8_192);
    record(encode(
        &symbols.map(|s| (s.sum.to_le_bytes(), s.check.to_le_bytes(), s.count)).collect::<Vec<_>>(),
    ));

    let keys: Vec<Key> = replica.store().range(..).map(|(key, _)| key.clone()).collect();
    record(encode(&replica.slice_for_keys(&keys, 3_000)));
    for key in &keys {
        // The digest is older than the siblings of a counter.
        let read = match replica.get(key) {
            Some(crate::KeyContent::Counter { total, .. }) => format!("Some(Counter({total}))"),
            other => format!("{other:?}"),
        };
        record(format!("{read} {:?} {:?}", replica.kinds(key), leases_of(replica, key)).into());
        record(encode(&replica.version(key)));
    }

    let ephemeral = replica.ephemeral_writers().flat_map(|writer| replica.ephemeral_leases(writer));
    record(format!("{:?}", ephemeral.collect::<Vec<_>>()).into());
    record(format!("{:?}", replica.logged_after(0).collect::<Vec<_>>()).into());
    for writer in 1..=5 {
        record(encode(&replica.entries(replica_id(writer), 3..=40).collect::<Vec<_>>()));
    }

    let crate::Checkpoint { position, clock, digest, pending_removals, cells, .. } = replica.checkpoint();
    record(encode(&(position, clock, digest, pending_removals, cells)));
    Digest::of("all that is said", &fingerprint)
}

#[test]
fn the_encoding_of_entries_is_unchanged() {
    let mut world = World::new(1);
    world.write(0, set("app/k", "one")).unwrap();
    let entry = world.write(0, set("app/k", "two")).unwrap();
    let id = "01".repeat(32);
    // The bytes are: dot, timestamp, key, effect and its value, and one replica with one removed dot.
    let expected = format!("{id}0102fd00000268e5cf8b01056170702f6b010374776f01{id}010101");
    assert_eq!(hex(&encode(&*entry)), expected);
}

#[test]
fn digests_and_messages_are_unchanged() {
    let (mut world, changes) = history();
    let encoded = encode(&world.entries);
    assert!(world.entries.len() > 200);

    let short = |r: &mut Replica| fingerprint(r).to_string()[..16].to_owned();
    let before: Vec<String> = world.replicas.iter_mut().map(short).collect();
    let pending_removals: Vec<usize> = world.replicas.iter().map(Replica::pending_removals).collect();
    world.converge();
    let after: Vec<String> = world.replicas.iter_mut().map(short).collect();
    let digest = world.replicas[0].digest().to_string();

    // The digest is older than the other fields of a change.
    let describe = |change: &Change| {
        let Change { key, dot, hlc, local, .. } = change;
        let what = change.visible();
        format!("Change {{ key: {key:?}, dot: {dot:?}, hlc: {hlc:?}, what: {what:?}, local: {local} }}")
    };
    let changes = format!("[{}]", Vec::from_iter(changes.iter().map(describe)).join(", "));
    let changes_digest = Digest::of("changes", changes.as_bytes()).to_string();
    let entries = Digest::of("entries", &encoded).to_string();

    assert!(pending_removals.iter().sum::<usize>() > 10, "{pending_removals:?}");
    let pinned = [
        "44a56305e417c5a6 fc2541320f15c235 231787e35fd6c8ef 3a93e424c26645e8 fc1d0cd87b27aa2f",
        "c0133f850710f07d 39df54ca3e34aaee 294118e46c7e700f e1c48029e849ee98 104ef7492471eb8c",
        "63e6327b6191810564bdb2c79495e4ea",
        "d6eef4a7ed738e6d515f40719dc173b7",
        "1eeee0f85abaecdc2f0eabf7a29211eb",
    ];
    assert_eq!([before.join(" "), after.join(" "), entries, changes_digest, digest], pinned);
}
