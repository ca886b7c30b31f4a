//! Values that a malicious peer's state transfer would remove are reported first.

use super::world::*;
use crate::{
    Dot, Extent, Hlc, IncrementRun, KeyContent, LeaseDuration, Op, Part, Replaced, Replica, Row, Slice,
    TransferContext,
};

/// A replica that has received these writes, each by a replica of its own.
fn replica(ops: &[Op]) -> Replica {
    let mut world = World::new(1 + ops.len() as u8);
    for (at, op) in ops.iter().enumerate() {
        let entry = world.write(at + 1, op.clone()).unwrap();
        world.deliver(&entry, 0);
    }
    world.replicas.swap_remove(0)
}

/// Simulates a transfer from a peer that covers everything and claims that `k` has exactly the parts returned
/// by `parts`, and no fields. Returns the values reported as replaced.
fn replaced_by_transfer(replica: &mut Replica, parts: impl FnOnce(Vec<Part>) -> Vec<Part>) -> Vec<Replaced> {
    let mut clock = replica.clock().clone();
    clock.insert(unreceived_dot());
    replica.begin_transfer(TransferContext { clock, ..TransferContext::default() });
    let parts = parts(replica.store().parts_of(&key("k")).collect());
    let slice = Slice { extent: Extent::Range { after: None, until: None }, cells: vec![(key("k"), parts)] };
    assert_eq!(replica.admit_slice(&slice), Ok(()));
    let replaced = replica.replaced_by(&Row::Slice(slice.clone()));
    replica.join(&slice);
    replaced
}

/// A write that the replica hasn't received.
fn unreceived_dot() -> Dot {
    Dot::new(replica_id(9), 1)
}

#[test]
fn a_value_overwritten_by_a_forged_transfer_is_reported_as_replaced() {
    for hlc in [Hlc::new(NOON.unix_ms() + 2, 0), Hlc::new(u64::MAX, 0)] {
        let mut replica = replica(&[set("k", "v")]);
        let junk = Part::Sibling { dot: unreceived_dot(), hlc, value: value("junk") };
        let replaced = replaced_by_transfer(&mut replica, |_| vec![junk]);
        let [Replaced { was: KeyContent::Register { value: was, .. }, is_overwritten: true, .. }] =
            &replaced[..]
        else {
            panic!("{replaced:?}")
        };
        assert_eq!(was, &value("v"));
        assert!(
            matches!(replica.get(&key("k")), Some(KeyContent::Register { value: now, .. }) if now == value("junk"))
        );
    }
}

#[test]
fn a_counter_is_reported_as_replaced_if_a_transfer_removes_one_replicas_increments() {
    let counter = || replica(&[increment("k", 5), increment("k", 7)]);
    let saved = |replaced: &[Replaced], is_overwritten| {
        assert!(
            matches!(replaced, [one] if one.was == KeyContent::counter(12) && one.is_overwritten == is_overwritten),
            "{replaced:?}"
        );
    };

    saved(&replaced_by_transfer(&mut counter(), |parts| parts[1..].to_vec()), false);
    saved(&replaced_by_transfer(&mut counter(), |_| Vec::new()), false);

    // A later run of increments resets the earlier one.
    let again = |part: &Part| match part {
        Part::Share { replica, .. } => {
            let run = Some(IncrementRun { start: 2, last: 2, plus: 0, minus: 0 });
            Part::Share { replica: *replica, run, baseline: None }
        }
        other => panic!("{other:?}"),
    };
    saved(&replaced_by_transfer(&mut counter(), |parts| parts.iter().map(again).collect()), false);

    // The peer invents a share for another replica.
    let run = Some(IncrementRun { start: 1, last: 1, plus: 0, minus: 12 });
    let invented = Part::Share { replica: unreceived_dot().replica, run, baseline: None };
    saved(&replaced_by_transfer(&mut counter(), |parts| parts.into_iter().chain([invented]).collect()), true);
    assert_eq!(replaced_by_transfer(&mut counter(), |parts| parts), []);
}

#[test]
fn values_removed_by_a_transfer_are_reported_as_replaced_unless_ephemeral() {
    let ephemeral = with_lease(LeaseDuration::Ephemeral, add("k", "passing"));
    let mut set_of_two = replica(&[add("k", "stays"), ephemeral.clone()]);
    let present = set_of_two.clock().replicas().collect::<Vec<_>>();
    present.iter().for_each(|id| set_of_two.set_present(id.node, Some(id.generation)));
    let replaced = replaced_by_transfer(&mut set_of_two, |_| Vec::new());
    assert!(
        matches!(&replaced[..], [Replaced { was: KeyContent::Set(was), .. }] if was[..] == [value("stays")]),
        "{replaced:?}"
    );
    let mut alone = replica(&[ephemeral]);
    let present = alone.clock().replicas().collect::<Vec<_>>();
    present.iter().for_each(|id| alone.set_present(id.node, Some(id.generation)));
    assert_eq!(replaced_by_transfer(&mut alone, |_| Vec::new()), []);
}

#[test]
fn a_value_removed_by_a_transfer_is_reported_with_its_lease() {
    let mut replica = replica(&[with_lease(LeaseDuration::Ms(5_000), set("k", "v"))]);
    let replaced = replaced_by_transfer(&mut replica, |_| Vec::new());
    assert_eq!(
        replaced[0].expiries[0].lease,
        crate::Lease::Until { unix_ms: NOON.unix_ms() + 5_001, ttl_ms: 5_000 },
        "written after a millisecond"
    );
}
