//! A state transfer has the same effect as entries in every order, and every mutant is detected.

use chinwag_crdt::Kind;
use chinwag_model::cells::mutants::*;
use chinwag_model::cells::rules::{Correct, Rules};
use chinwag_model::cells::*;
use chinwag_model::check::{explore, refute};
use chinwag_model::deltas::writes::ClientOp;

/// Two writes to a set, and a session that may be abandoned.
/// Any replica may write, and any may send cells to any other.
const SET: Bounds = Bounds {
    keys: &["a"],
    ops: &[ClientOp::Add, ClientOp::Remove],
    writers: &[0, 1, 2],
    receivers: &[0, 1, 2],
    writes: 2,
    sessions: 1,
    breaks: 1,
    drops: 0,
    checkpoints: 0,
    restarts: 0,
};
const REGISTER: Bounds = Bounds { ops: &[ClientOp::Set, ClientOp::Delete(Kind::Register)], ..SET };
const COUNTER: Bounds = Bounds { ops: &[ClientOp::Increment, ClientOp::Delete(Kind::Counter)], ..SET };
/// Writes of all kinds to one key.
const MIXED_KINDS: Bounds = Bounds {
    ops: &[
        ClientOp::Set,
        ClientOp::Add,
        ClientOp::Increment,
        ClientOp::Delete(Kind::Register),
        ClientOp::Delete(Kind::Counter),
    ],
    receivers: &[2],
    ..SET
};
/// Two keys, so that a session can be interrupted in between.
const TWO_KEYS: Bounds =
    Bounds { keys: &["a", "b"], ops: &[ClientOp::Set, ClientOp::Delete(Kind::Register)], ..SET };
/// Two transfer sessions, the second of which replaces or follows the first.
const TWO_SESSIONS: Bounds = Bounds { writers: &[0, 1], receivers: &[1, 2], sessions: 2, ..SET };
/// A process restarts during a session, from rows or from a checkpoint and the rows after it.
const RESTART: Bounds = Bounds { writers: &[0, 1], receivers: &[1], checkpoints: 1, restarts: 1, ..SET };
const KEYS_RESTART: Bounds = Bounds { writers: &[0], keys: &["a", "b"], ops: &[ClientOp::Set], ..RESTART };
/// Three writes: two concurrent ones, and one that has seen some of their effects.
const COUNTER_THREE_WRITES: Bounds = Bounds { writes: 3, writers: &[0, 1], receivers: &[1, 2], ..COUNTER };
const SET_THREE_WRITES: Bounds = Bounds { writes: 3, ..SET };
const RESTART_OF_ANY_REPLICA: Bounds = Bounds { writers: &[0, 1, 2], receivers: &[0, 1, 2], ..RESTART };
/// Counter writes, and one drop of the baselines that counter resets leave behind.
const DROP_RESET_BASELINES: Bounds = Bounds { drops: 1, ..COUNTER };
const DROP_RESET_BASELINES_WITH_RESTART: Bounds =
    Bounds { writers: &[0], receivers: &[1, 2], checkpoints: 1, restarts: 1, ..DROP_RESET_BASELINES };
const DROP_RESET_BASELINES_THREE_WRITES: Bounds =
    Bounds { writers: &[0, 1], receivers: &[1, 2], breaks: 0, writes: 3, ..DROP_RESET_BASELINES };

/// One replica writes, another one receives cells.
const ONE_WRITER_ONE_RECEIVER: Bounds = Bounds { writers: &[0], receivers: &[1], breaks: 0, ..SET };
const ONE_WRITER_TWO_KEYS: Bounds =
    Bounds { keys: &["a", "b"], ops: &[ClientOp::Add], ..ONE_WRITER_ONE_RECEIVER };

fn counterexample(rules: impl Rules, bounds: Bounds, property: &'static str) -> String {
    refute(Replicas::new(rules, bounds), property)
}

#[test]
fn state_transfer_is_correct_from_one_writer_to_one_receiver() {
    println!("one way: {}", explore(Replicas::new(Correct, ONE_WRITER_ONE_RECEIVER), 20));
}

#[test]
#[ignore = "slow"]
fn state_transfer_gives_the_same_state_as_applying_log_entries() {
    println!("set: {}", explore(Replicas::new(Correct, SET), 9_000));
    println!("register: {}", explore(Replicas::new(Correct, REGISTER), 9_000));
    println!("counter: {}", explore(Replicas::new(Correct, COUNTER), 7_500));
    println!("mixed kinds: {}", explore(Replicas::new(Correct, MIXED_KINDS), 17_000));
    println!("two keys: {}", explore(Replicas::new(Correct, TWO_KEYS), 30_000));
}

#[test]
#[ignore = "slow"]
fn state_transfer_is_correct_in_consecutive_sessions() {
    println!("sessions: {}", explore(Replicas::new(Correct, TWO_SESSIONS), 20_000));
}

#[test]
#[ignore = "slow"]
fn state_transfer_is_correct_across_a_restart() {
    println!("restart: {}", explore(Replicas::new(Correct, RESTART), 30_000));
    println!("two keys and restart: {}", explore(Replicas::new(Correct, KEYS_RESTART), 30_000));
}

#[test]
#[ignore = "slow"]
fn state_transfer_is_correct_for_three_counter_writes() {
    println!("longer counter: {}", explore(Replicas::new(Correct, COUNTER_THREE_WRITES), 60_000));
}

#[test]
#[ignore = "slow"]
fn state_transfer_is_correct_for_three_set_writes() {
    println!("longer set: {}", explore(Replicas::new(Correct, SET_THREE_WRITES), 450_000));
}

#[test]
#[ignore = "slow"]
fn state_transfer_is_correct_across_a_restart_of_any_replica() {
    println!("longer restart: {}", explore(Replicas::new(Correct, RESTART_OF_ANY_REPLICA), 250_000));
}

#[test]
#[ignore = "slow"]
fn dropping_reset_baselines_does_not_undo_a_counter_reset() {
    println!("drops: {}", explore(Replicas::new(Correct, DROP_RESET_BASELINES), 10_000));
    println!(
        "drops and restart: {}",
        explore(Replicas::new(Correct, DROP_RESET_BASELINES_WITH_RESTART), 30_000)
    );
}

#[test]
#[ignore = "slow"]
fn dropping_reset_baselines_does_not_undo_a_counter_reset_with_three_writes() {
    println!("longer drops: {}", explore(Replicas::new(Correct, DROP_RESET_BASELINES_THREE_WRITES), 130_000));
}

#[test]
#[ignore = "slow"]
fn accepting_covered_entries_during_a_transfer_resurrects_a_value() {
    println!("{}", counterexample(AcceptsCoveredEntries, ONE_WRITER_ONE_RECEIVER, NO_RESURRECTION));
}

#[test]
#[ignore = "slow"]
fn a_transfer_without_pending_removals_resurrects_a_value() {
    let bounds = Bounds { receivers: &[2], ..ONE_WRITER_ONE_RECEIVER };
    println!("{}", counterexample(ContextWithoutPendingRemovals, bounds, NO_RESURRECTION));
}

#[test]
#[ignore = "slow"]
fn a_transfer_without_reset_baselines_gives_a_wrong_counter_total() {
    let bounds = Bounds { writers: &[0], receivers: &[2], ..DROP_RESET_BASELINES };
    println!("{}", counterexample(ContextWithoutResetBaselines, bounds, COMPLETE_REPLICA_MATCHES_SPEC));
}

#[test]
#[ignore = "slow"]
fn removing_values_outside_a_slice_loses_them() {
    println!("{}", counterexample(RemovesValuesOutsideSlice, ONE_WRITER_TWO_KEYS, NO_LOST_VALUE));
}

#[test]
#[ignore = "slow"]
fn extending_the_clock_before_the_last_slice_loses_a_value() {
    println!("{}", counterexample(ExtendsClockAfterFirstSlice, ONE_WRITER_TWO_KEYS, NO_LOST_VALUE));
}

#[test]
#[ignore = "slow"]
fn slices_from_a_replica_that_is_behind_lose_a_value() {
    println!("{}", counterexample(AnyReplicaSendsSlices, ONE_WRITER_ONE_RECEIVER, NO_LOST_VALUE));
}

#[test]
fn not_logging_an_abandoned_transfer_breaks_recovery() {
    println!(
        "{}",
        counterexample(
            AbandonIsNotLogged,
            Bounds { breaks: 1, ..ONE_WRITER_ONE_RECEIVER },
            RECOVERY_GIVES_SAME_REPLICA
        )
    );
}

#[test]
#[ignore = "slow"]
fn dropping_reset_baselines_with_increments_in_flight_gives_a_wrong_counter_total() {
    let bounds = Bounds { sessions: 0, breaks: 0, ..DROP_RESET_BASELINES };
    println!(
        "{}",
        counterexample(DropsResetBaselinesWithIncrementsInFlight, bounds, COMPLETE_REPLICA_MATCHES_SPEC)
    );
}

#[test]
#[ignore = "slow"]
fn dropping_a_reset_baseline_before_its_writer_saw_the_reset_gives_a_wrong_counter_total() {
    let bounds = Bounds { sessions: 0, breaks: 0, writes: 3, writers: &[0, 1], ..DROP_RESET_BASELINES };
    println!("{}", counterexample(DropsResetBaselinesOfOpenRuns, bounds, COMPLETE_REPLICA_MATCHES_SPEC));
}

#[test]
#[ignore = "slow"]
fn omitting_reset_baselines_without_live_increments_gives_a_wrong_counter_total() {
    let bounds = Bounds { writes: 3, writers: &[0, 1], receivers: &[2], breaks: 0, ..COUNTER };
    println!("{}", counterexample(OmitsResetBaselinesWithoutRuns, bounds, COMPLETE_REPLICA_MATCHES_SPEC));
}

#[test]
#[ignore = "slow"]
fn a_transfer_clock_without_gaps_loses_a_value() {
    println!("{}", counterexample(ContextWithoutGaps, ONE_WRITER_TWO_KEYS, NO_LOST_VALUE));
}
