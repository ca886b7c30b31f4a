//! The laws of every CRDT: order and repetition have no effect, replay gives the same state, and readers see
//! what the type's definition says.

use super::world::*;
use crate::{Entry, Kind, LeaseDuration, Op, Replica, Staged};
use proptest::collection::vec;
use proptest::prelude::*;
use std::sync::Arc;

const REPLICAS: u8 = 3;

#[derive(Debug, Clone)]
enum Step {
    Write(usize, Op),
    /// Sender, receiver, and a bit per entry that decides whether it is delivered.
    Send(usize, usize, u64),
}

fn steps(op: impl Strategy<Value = Op>) -> impl Strategy<Value = Vec<Step>> {
    let replica = 0..usize::from(REPLICAS);
    let step = prop_oneof![
        3 => (replica.clone(), op).prop_map(|(at, op)| Step::Write(at, op)),
        2 => (replica.clone(), replica, any::<u64>()).prop_map(|(from, to, bits)| Step::Send(from, to, bits)),
    ];
    vec(step, 1..40)
}

fn any_test_key() -> impl Strategy<Value = &'static str> {
    prop_oneof![Just("app/a"), Just("app/b"), Just("c")]
}

fn any_word() -> impl Strategy<Value = &'static str> {
    prop_oneof![Just("x"), Just("y"), Just("z")]
}

pub(super) fn register() -> BoxedStrategy<Op> {
    let write = (any_test_key(), any_word()).prop_map(|(k, v)| set(k, v));
    prop_oneof![3 => write, 1 => any_test_key().prop_map(|k| delete(k, None))].boxed()
}

pub(super) fn counter() -> BoxedStrategy<Op> {
    let count = (any_test_key(), prop_oneof![-5_i64..5, Just(i64::MIN), Just(i64::MAX)]);
    prop_oneof![4 => count.prop_map(|(k, by)| increment(k, by)), 1 => any_test_key().prop_map(|k| delete(k, None))]
        .boxed()
}

/// Few counts, so that concurrent bases are often equal.
pub(super) fn bases() -> BoxedStrategy<Op> {
    let place = || (any_test_key(), prop_oneof![Just(0), Just(100), Just(-i128::from(u64::MAX))]);
    prop_oneof![
        2 => place().prop_map(|(k, count)| base(k, count)),
        1 => place().prop_map(|(k, count)| default_base(k, count)),
        4 => counter(),
    ]
    .boxed()
}

pub(super) fn elements() -> BoxedStrategy<Op> {
    prop_oneof![
        4 => (any_test_key(), any_word()).prop_map(|(k, e)| add(k, e)),
        2 => (any_test_key(), any_word()).prop_map(|(k, e)| remove(k, e)),
        1 => any_test_key().prop_map(|k| delete(k, None)),
    ]
    .boxed()
}

pub(super) fn flag() -> BoxedStrategy<Op> {
    prop_oneof![
        3 => any_test_key().prop_map(enable),
        2 => any_test_key().prop_map(disable),
        1 => any_test_key().prop_map(|k| delete(k, None)),
    ]
    .boxed()
}

/// Leased values merge like others: no time passes in these tests.
pub(crate) fn leased() -> BoxedStrategy<Op> {
    let op = prop_oneof![
        2 => (any_test_key(), any_word()).prop_map(|(k, v)| set(k, v)),
        1 => (any_test_key(), any_word()).prop_map(|(k, e)| add(k, e)),
        1 => any_test_key().prop_map(enable),
    ];
    let leased = (1..5_u64, op).prop_map(|(ms, op)| with_lease(LeaseDuration::Ms(ms), op));
    prop_oneof![3 => leased, 2 => register(), 1 => elements(), 1 => flag()].boxed()
}

/// Fields of every kind, and keys that conflict with them.
pub(crate) fn fields() -> BoxedStrategy<Op> {
    let place = || prop::sample::select(&["m", "m.f", "m.g", "m.g.h", "n.f"][..]);
    prop_oneof![
        3 => (place(), any_word()).prop_map(|(k, v)| set(k, v)),
        1 => (place(), any_word()).prop_map(|(k, e)| add(k, e)),
        1 => place().prop_map(|k| increment(k, 1)),
        1 => place().prop_map(|k| base(k, 7)),
        1 => place().prop_map(enable),
        2 => place().prop_map(|k| delete(k, None)),
        1 => place().prop_map(|k| delete(k, Some(Kind::Map))),
    ]
    .boxed()
}

pub(crate) fn every_kind() -> BoxedStrategy<Op> {
    let kind = prop::sample::select(&Kind::ALL[..]);
    let resolve = (any_test_key(), kind).prop_map(|(k, kind)| delete(k, Some(kind)));
    prop_oneof![register(), counter(), bases(), elements(), flag(), fields(), resolve].boxed()
}

/// Executes a history. Invalid writes are skipped, because only the effects of valid ones are tested here.
fn run_history(steps: Vec<Step>, exact: bool) -> Result<World, TestCaseError> {
    let mut world = World::new(REPLICAS);
    world.ahead_ms[1] = 3_600_000;
    for step in steps {
        match step {
            Step::Write(at, op) => drop(world.write(at, op)),
            Step::Send(from, to, bits) => world.send(from, to, |i| bits >> (i % 64) & 1 == 1),
        }
        for at in 0..world.replicas.len() {
            state(&world.replicas[at]);
            if exact {
                prop_assert_eq!(reads(&world.replicas[at]), world.expected(at));
            }
        }
    }
    Ok(world)
}

fn all_replicas_converge(steps: Vec<Step>, exact: bool) -> Result<(), TestCaseError> {
    let mut world = run_history(steps, exact)?;
    world.converge();
    for at in 0..world.replicas.len() {
        prop_assert_eq!(reads(&world.replicas[at]), world.expected(at));
        prop_assert_eq!(state(&world.replicas[at]), state(&world.replicas[0]));
        prop_assert_eq!(world.replicas[at].clock(), world.replicas[0].clock());
        prop_assert_eq!(world.replicas[at].pending_removals(), 0);
    }
    Ok(())
}

/// A new replica that receives the entries in this order, with `batch` entries per commit.
fn replica_receiving(entries: &[Arc<Entry>], batch: usize) -> Replica {
    let mut replica = Replica::new(replica_id(9));
    for chunk in entries.chunks(batch) {
        for entry in chunk {
            assert!(!matches!(replica.stage_remote((**entry).clone(), NOON), Staged::Refused(_)));
        }
        replica.commit();
    }
    replica
}

/// Any subset of the entries (with gaps, and removals before the removed writes), in any two orders, with
/// repetitions, in batches of any size.
fn delivery_order_does_not_affect_the_state(
    steps: Vec<Step>,
    orders: [Vec<prop::sample::Index>; 2],
    batch: usize,
) -> Result<(), TestCaseError> {
    let world = run_history(steps, false)?;
    prop_assume!(!world.entries.is_empty());
    let [first, second] = orders;
    let first: Vec<Arc<Entry>> = first.iter().map(|i| i.get(&world.entries).clone()).collect();
    let mut then = first.clone();
    for (i, j) in second.iter().enumerate() {
        let i = i % then.len();
        let j = j.index(then.len());
        then.swap(i, j);
        then.push(then[i].clone());
    }
    let a = replica_receiving(&first, 1);
    let b = replica_receiving(&then, batch);
    prop_assert_eq!(state(&a), state(&b));
    prop_assert_eq!(a.clock(), b.clock());
    Ok(())
}

fn replay_restores_the_state(steps: Vec<Step>) -> Result<(), TestCaseError> {
    let world = run_history(steps, false)?;
    for alive in &world.replicas {
        let mut again = Replica::new(alive.me());
        for replica in alive.clock().replicas() {
            alive.entries(replica, 1..=u64::MAX).for_each(|e| assert!(again.recover((**e).clone())));
        }
        prop_assert_eq!(state(alive), state(&again));
        prop_assert_eq!(alive.clock(), again.clock());
        // The recovered replica continues with the dot after its last write.
        let (dots, _) = again.stage_local(&[set("new", "x")], NOON).unwrap();
        prop_assert_eq!(dots[0].counter, alive.clock().last(alive.me()) + 1);
    }
    Ok(())
}

/// A batch has the same effect as its operations one by one. An aborted or invalid batch has no effect, and
/// an invalid batch keeps the entries staged before it.
fn batches_are_all_or_nothing(steps: Vec<Step>, ops: Vec<Op>, cut: usize) -> Result<(), TestCaseError> {
    let mut world = run_history(steps, false)?;
    let possible: Vec<Op> = {
        let mut rehearsal = World::new(REPLICAS);
        world.entries.iter().for_each(|e| assert!(rehearsal.replicas[0].recover((**e).clone())));
        ops.into_iter().filter(|op| rehearsal.write(0, op.clone()).is_ok()).collect()
    };
    world.converge();
    let (one_by_one, rest) = world.replicas.split_at_mut(1);
    let one_by_one = &mut one_by_one[0];
    let at_once = &mut rest[0];
    // Both replicas have one id, so that they write equal dots.
    let mut again = Replica::new(one_by_one.me());
    world.entries.iter().for_each(|e| assert!(again.recover((**e).clone())));
    *at_once = again;
    let before = state(at_once);

    let cut = cut.min(possible.len());
    at_once.stage_local(&possible[..cut], NOON).unwrap();
    let staged = at_once.staged().to_vec();
    let bytes = at_once.staged_bytes();
    let mut spoiled = possible[cut..].to_vec();
    spoiled.push(remove("nowhere", "x"));
    prop_assert!(at_once.stage_local(&spoiled, NOON).is_err());
    prop_assert_eq!((at_once.staged(), at_once.staged_bytes()), (&staged[..], bytes));
    prop_assert_eq!(&state(at_once), &before);
    at_once.abort();
    prop_assert_eq!((at_once.staged().len(), at_once.staged_bytes()), (0, 0));
    prop_assert_eq!(&state(at_once), &before);

    for op in &possible {
        one_by_one.stage_local(std::slice::from_ref(op), NOON).unwrap();
        one_by_one.commit();
    }
    // One dot per operation, and more for a deleted map.
    let first = at_once.stage_local(&possible[..cut], NOON).unwrap().0.len();
    let rest = at_once.stage_local(&possible[cut..], NOON).unwrap().0.len();
    prop_assert!(first >= cut && first + rest >= possible.len());
    prop_assert_eq!(at_once.commit().len(), first + rest);
    prop_assert_eq!(one_by_one.clock(), at_once.clock());
    for key in ["app/a", "app/b", "c", "m", "n"].map(key) {
        let plain = |r: &Replica| r.get(&key).map(|read| format_without_timestamps(&read));
        prop_assert_eq!(plain(one_by_one), plain(at_once));
    }
    Ok(())
}

/// Formats a read without timestamps, which may differ between two runs of the same operations.
fn format_without_timestamps(read: &crate::KeyContent) -> String {
    match read {
        crate::KeyContent::Register { value, siblings } => {
            let mut dots: Vec<_> = siblings.iter().map(|s| (s.dot, s.value.clone())).collect();
            dots.sort();
            format!("{value:?} {dots:?}")
        }
        crate::KeyContent::Counter { total, siblings } => format!("{total} of {}", siblings.len()),
        crate::KeyContent::Conflict(reads) => reads.iter().map(format_without_timestamps).collect(),
        crate::KeyContent::Map(fields) => {
            fields.iter().map(|(name, read)| format!("{name} {}", format_without_timestamps(read))).collect()
        }
        other => format!("{other:?}"),
    }
}

macro_rules! laws {
    ($(#[$attribute:meta])* $kind:ident, $op:expr, exact: $exact:expr) => {
        mod $kind {
            use super::*;
            proptest! {
                #![proptest_config(ProptestConfig::with_cases(96))]
                #[test]
                $(#[$attribute])*
                fn all_replicas_converge(steps in steps($op)) {
                    super::all_replicas_converge(steps, $exact)?;
                }
                #[test]
                $(#[$attribute])*
                fn delivery_order_does_not_affect_the_state(
                    steps in steps($op),
                    first in vec(any::<prop::sample::Index>(), 1..30),
                    second in vec(any::<prop::sample::Index>(), 1..30),
                    batch in 1_usize..8,
                ) {
                    super::delivery_order_does_not_affect_the_state(steps, [first, second], batch)?;
                }
                #[test]
                $(#[$attribute])*
                fn replay_restores_the_state(steps in steps($op)) {
                    super::replay_restores_the_state(steps)?;
                }
                #[test]
                $(#[$attribute])*
                fn batches_are_all_or_nothing(steps in steps($op), ops in vec($op, 0..12), cut in 0_usize..12) {
                    super::batches_are_all_or_nothing(steps, ops, cut)?;
                }
            }
        }
    };
}

laws!(#[ignore = "slow"] registers, register(), exact: true);
laws!(#[ignore = "slow"] sets, elements(), exact: true);
laws!(#[ignore = "slow"] flags, flag(), exact: true);
laws!(#[ignore = "slow"] maps, fields(), exact: false);
laws!(#[ignore = "slow"] leases, leased(), exact: true);
// Entries of counters carry sums, so a replica with gaps may already count the increments of entries that it
// lacks.
laws!(#[ignore = "slow"] counters, counter(), exact: false);
laws!(#[ignore = "slow"] imported_counters, bases(), exact: false);
laws!(mixed, every_kind(), exact: false);
