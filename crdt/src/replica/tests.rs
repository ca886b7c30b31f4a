//! Replicas that are inconsistent or full.

use super::*;
use crate::tests::world::*;
use crate::{Dots, Fault};
use chinwag_base::Generation;
use chinwag_base::limits::GENERATIONS_MAX;

/// A replica with cells of all kinds, removals in its log, and a pending removal of a dot that hasn't
/// arrived.
fn populated_replica() -> Replica {
    let mut world = World::new(2);
    for op in [
        set("k", "v"),
        set("k", "w"),
        add("s", "a"),
        add("s", "b"),
        remove("s", "a"),
        increment("n", 3),
        delete("n", None),
        increment("n", 1),
    ] {
        world.write(0, op).unwrap();
    }
    world.write(1, set("removed early", "x")).unwrap();
    let gone = world.write(1, delete("removed early", None)).unwrap();
    let mut replica = world.replicas.remove(0);
    replica.stage_remote((*gone).clone(), NOON);
    replica.commit();
    replica
}

fn faults(spoil: impl FnOnce(&mut Replica)) -> Vec<Fault> {
    let mut replica = populated_replica();
    replica.clock_digest();
    spoil(&mut replica);
    replica.audit().faults
}

#[test]
fn a_consistent_replica_has_no_fault() {
    let audit = populated_replica().audit();
    assert!(audit.is_clean(), "{:?}", audit.faults);
    assert_eq!((audit.cells, audit.keys, audit.pending_removals, audit.entries), (3, 3, 1, 9));
}

#[test]
fn the_audit_finds_applied_writes_missing_from_the_clock() {
    let found = faults(|replica| replica.clock = replica.clock.only([replica_id(2)]));
    assert!(found.contains(&Fault::Clock), "{found:?}");
    let first = replica_id(1);
    let value = Fault::Uncovered { key: key("k"), dot: Dot::new(first, 2) };
    let element = Fault::Uncovered { key: key("s"), dot: Dot::new(first, 4) };
    assert!(found.contains(&value) && found.contains(&element), "{found:?}");
    assert!(found.contains(&Fault::LoggedUncovered { dot: Dot::new(first, 1) }), "{found:?}");
}

#[test]
fn the_audit_finds_a_covered_dot_whose_removal_is_still_pending() {
    let dot = Dot::new(replica_id(2), 1);
    let found = faults(|replica| {
        replica.clock.insert(dot);
        replica.clock_digest = OnceLock::new();
    });
    assert_eq!(found, [Fault::StalePendingRemoval { key: key("removed early"), dot }]);
}

/// A removed value has returned, and all digests match.
#[test]
fn the_audit_finds_a_resurrected_value() {
    let mut before = World::new(2);
    before.write(0, set("k", "v")).unwrap();
    let old = before.replicas[0].cells.parts_of(&key("k")).next().unwrap();
    let found = faults(|replica| {
        replica.cells.alter(&key("k"), None, |cell, delta| cell.insert(old, delta));
        replica.cells.settle();
    });
    let dot = |counter| Dot::new(replica_id(1), counter);
    assert_eq!(found, [Fault::Survived { key: key("k"), dot: dot(1), by: dot(2) }]);
}

#[test]
fn at_the_generation_limit_only_known_generations_and_live_members_can_write() {
    let mut replica = Replica::new(replica_id(2));
    let replica_of = |node: u8, generation: usize| {
        let generation = Generation::new(generation as u64 + 1);
        ReplicaId { generation, ..replica_id(node) }
    };
    let offer = |replica: &mut Replica, writer, counter| {
        let dot = Dot::new(writer, counter);
        let removed = Dots::new();
        let entry = Entry { dot, hlc: Hlc::ZERO, key: key("k"), effect: Effect::Delete, removed };
        let staged = replica.stage_remote(entry, NOON);
        replica.commit();
        staged
    };

    assert_eq!(offer(&mut replica, replica_of(1, 1), 1), Staged::New);
    assert_eq!(offer(&mut replica, replica_of(1, 2), 1), Staged::New);
    assert_eq!(replica.generations, 2);

    // As if a malicious member had invented generations up to one below the limit.
    replica.generations = GENERATIONS_MAX - 1;
    assert_eq!(offer(&mut replica, replica_of(3, 1), 1), Staged::New);
    let full = Staged::Refused(Refusal::TooManyGenerations);
    assert_eq!(offer(&mut replica, replica_of(1, GENERATIONS_MAX), 1), full);
    assert!(!replica.can_accept(Dot::new(replica_of(1, GENERATIONS_MAX), 1)));
    assert_eq!(offer(&mut replica, replica_of(4, 1), 1), full, "and so is any other unknown generation");
    assert_eq!(offer(&mut replica, replica_of(1, 1), 2), Staged::New, "a known generation continues");

    // The member's signed record names its generation.
    replica.set_present(replica_of(1, GENERATIONS_MAX).node, Some(replica_of(1, GENERATIONS_MAX).generation));
    assert_eq!(offer(&mut replica, replica_of(1, GENERATIONS_MAX), 1), Staged::New);
    replica.stage_local(&[set("mine", "x")], NOON).unwrap();
}

#[test]
fn a_replica_at_its_memory_limit_still_accepts_deletes() {
    let mut replica = Replica::new(replica_id(1));
    replica.bytes_max = 2_000;
    let mut n = 0;
    let error = loop {
        match replica.stage_local(&[set(&format!("k{n}"), "x")], NOON) {
            Ok(_) => drop(replica.commit()),
            Err(error) => break error,
        }
        n += 1;
    };
    assert!(n > 0 && replica.state_bytes() <= 2_000 + 600, "{n} {}", replica.state_bytes());
    assert_eq!(error, OpError::StateFull { bytes: replica.state_bytes(), max: 2_000 });
    replica.stage_local(&[delete("k0", None)], NOON).unwrap();
    replica.commit();

    // Received writes are accepted until twice the limit is used, and refused beyond that.
    let mut other = Replica::new(replica_id(2));
    for i in 0.. {
        other.stage_local(&[set(&format!("o{i}"), "x")], NOON).unwrap();
        let entry = (*other.staged()[0]).clone();
        other.commit();
        match replica.stage_remote(entry.clone(), NOON) {
            Staged::New => drop(replica.commit()),
            Staged::Refused(crate::Refusal::StateFull { .. }) => {
                assert!(i > 0 && !replica.clock().covers(entry.dot));
                break;
            }
            odd => panic!("{odd:?}"),
        }
    }
    assert!(replica.state_bytes() <= 4_000 + 600);
}
