//! Replicas converge on log entries delivered in any order, and every mutant is detected.

use chinwag_crdt::Kind;
use chinwag_model::check::{explore, refute};
use chinwag_model::deltas::mutants::*;
use chinwag_model::deltas::rules::{Correct, Rules};
use chinwag_model::deltas::writes::ClientOp;
use chinwag_model::deltas::*;

/// Three writes to a set, durable and sent at once.
const SET: Bounds = Bounds {
    ops: &[ClientOp::Add, ClientOp::Remove, ClientOp::Delete(Kind::Set)],
    writes: 3,
    crashes: 0,
    aborts: 0,
    is_atomic: true,
};
const REGISTER: Bounds = Bounds { ops: &[ClientOp::Set, ClientOp::Delete(Kind::Register)], ..SET };
const COUNTER: Bounds = Bounds { ops: &[ClientOp::Increment, ClientOp::Delete(Kind::Counter)], ..SET };
/// Four writes: two concurrent ones, and two that have seen their effects.
const SET_FOUR_WRITES: Bounds = Bounds { ops: &[ClientOp::Add, ClientOp::Remove], writes: 4, ..SET };
const REGISTER_FOUR_WRITES: Bounds = Bounds { ops: &[ClientOp::Set], writes: 4, ..SET };
/// Writes of all kinds to one key.
const MIXED_KINDS: Bounds = Bounds {
    ops: &[
        ClientOp::Set,
        ClientOp::Add,
        ClientOp::Increment,
        ClientOp::Delete(Kind::Register),
        ClientOp::Delete(Kind::Counter),
    ],
    writes: 2,
    ..SET
};
/// Writes and received entries are staged first, then committed or lost.
const STAGED: Bounds =
    Bounds { ops: &[ClientOp::Add, ClientOp::Remove], writes: 2, aborts: 1, is_atomic: false, ..SET };
/// A process restarts, possibly with a rolled-back disk.
const CRASH: Bounds = Bounds { writes: 2, crashes: 1, ..REGISTER };
const COUNTER_CRASH: Bounds = Bounds { writes: 2, crashes: 1, ..COUNTER };
/// A process ends with staged entries.
const STAGED_CRASH: Bounds = Bounds { ops: &[ClientOp::Set], aborts: 0, crashes: 1, ..STAGED };
/// The power fails after an entry was sent, and before its fsync has ended.
const COUNTER_POWER_CUT: Bounds = Bounds { ops: COUNTER.ops, ..STAGED_CRASH };

fn counterexample(rules: impl Rules, bounds: Bounds, property: &'static str) -> String {
    refute(Replicas::new(rules, bounds), property)
}

#[test]
fn entries_in_any_order_converge_for_two_writes_to_a_set() {
    println!("short set: {}", explore(Replicas::new(Correct, Bounds { writes: 2, ..SET }), 20));
}

#[test]
#[ignore = "slow"]
fn entries_in_any_order_converge_for_durable_writes() {
    println!("set: {}", explore(Replicas::new(Correct, SET), 8_000));
    println!("register: {}", explore(Replicas::new(Correct, REGISTER), 5_000));
    println!("counter: {}", explore(Replicas::new(Correct, COUNTER), 3_500));
    println!("mixed kinds: {}", explore(Replicas::new(Correct, MIXED_KINDS), 900));
}

#[test]
#[ignore = "slow"]
fn entries_in_any_order_converge_for_four_writes_to_a_register() {
    println!("longer register: {}", explore(Replicas::new(Correct, REGISTER_FOUR_WRITES), 30_000));
}

#[test]
#[ignore = "slow"]
fn entries_in_any_order_converge_for_four_writes_to_a_set() {
    println!("longer set: {}", explore(Replicas::new(Correct, SET_FOUR_WRITES), 110_000));
}

#[test]
#[ignore = "slow"]
fn entries_in_any_order_converge_with_staging_and_aborts() {
    println!("staged: {}", explore(Replicas::new(Correct, STAGED), 70_000));
}

#[test]
#[ignore = "slow"]
fn entries_in_any_order_converge_across_restarts() {
    println!("crash: {}", explore(Replicas::new(Correct, CRASH), 2_000));
    println!("counter and crash: {}", explore(Replicas::new(Correct, COUNTER_CRASH), 1_700));
    println!("staged and crash: {}", explore(Replicas::new(Correct, STAGED_CRASH), 150_000));
}

#[test]
#[ignore = "slow"]
fn a_counter_is_exact_after_a_power_cut_between_a_send_and_its_fsync() {
    println!("counter and power cut: {}", explore(Replicas::new(Correct, COUNTER_POWER_CUT), 150_000));
}

#[test]
#[ignore = "slow"]
fn a_clock_that_ignores_gaps_wrongly_covers_missing_entries() {
    println!("{}", counterexample(ClockWithoutGaps, SET, CLOCK_COVERS_APPLIED_ENTRIES));
}

#[test]
#[ignore = "slow"]
fn covering_a_removed_dot_before_its_entry_resurrects_a_value() {
    println!("{}", counterexample(ClockCoversRemovedDots, REGISTER, NO_RESURRECTION));
}

#[test]
#[ignore = "slow"]
fn forgetting_a_removal_that_arrives_before_its_value_makes_replicas_differ() {
    println!("{}", counterexample(ForgetsPendingRemovals, SET, SAME_ENTRIES_GIVE_SAME_STATE));
}

#[test]
#[ignore = "slow"]
fn ignoring_removals_resurrects_a_value() {
    println!("{}", counterexample(RemovalsAreIgnored, SET, NO_RESURRECTION));
}

#[test]
#[ignore = "slow"]
fn removing_unseen_values_loses_a_concurrent_add() {
    println!("{}", counterexample(RemovesUnseenValues, SET, NO_LOST_VALUE));
}

#[test]
#[ignore = "slow"]
fn sending_staged_entries_reuses_a_dot() {
    println!("{}", counterexample(SendsStagedEntries, STAGED, DOTS_ARE_UNIQUE));
}

#[test]
fn a_clock_that_includes_staged_entries_covers_unapplied_writes() {
    println!("{}", counterexample(ClockCoversStagedEntries, STAGED, CLOCK_COVERS_APPLIED_ENTRIES));
}

#[test]
#[ignore = "slow"]
fn reusing_a_generation_reuses_a_dot() {
    println!("{}", counterexample(ReusesGenerationAfterRestart, CRASH, DOTS_ARE_UNIQUE));
}

#[test]
#[ignore = "slow"]
fn reusing_a_generation_makes_a_replica_refuse_its_own_writes() {
    println!("{}", counterexample(ReusesGenerationAfterRestart, CRASH, NOTHING_REFUSED));
}

#[test]
#[ignore = "slow"]
fn counting_duplicate_increments_gives_a_wrong_counter_total() {
    println!("{}", counterexample(CountsDuplicateIncrements, COUNTER, COUNTER_TOTAL_IS_CORRECT));
}

#[test]
#[ignore = "slow"]
fn ordering_by_timestamp_shows_a_replaced_value() {
    println!("{}", counterexample(TimestampWins, REGISTER, REGISTER_WINNER_IS_LIVE));
}
