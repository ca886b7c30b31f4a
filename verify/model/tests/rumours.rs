//! The rules for rumours hold, and every mutant is detected.

use chinwag_model::check::{explore, refute};
use chinwag_model::rumours::mutants::*;
use chinwag_model::rumours::rules::{Correct, Rules};
use chinwag_model::rumours::*;

/// One generation, with accusations of successive incarnations.
const ONE_GENERATION: Bounds = Bounds { changes: 1, accusations: 2, restarts: 0 };
/// Two generations of the subject, with one accusation.
const TWO_GENERATIONS: Bounds = Bounds { changes: 1, accusations: 1, restarts: 1 };
/// Two generations of the subject, with two accusations.
const TWO_GENERATIONS_TWO_ACCUSATIONS: Bounds = Bounds { accusations: 2, ..TWO_GENERATIONS };

fn counterexample(rules: impl Rules, property: &'static str) -> String {
    refute(Overlay::new(rules, TWO_GENERATIONS), property)
}

#[test]
fn the_rumour_rules_hold_for_one_accusation() {
    let bounds = Bounds { accusations: 1, ..ONE_GENERATION };
    println!("one accusation: {}", explore(Overlay::new(Correct, bounds), 20));
}

#[test]
#[ignore = "slow"]
fn the_rumour_rules_hold_within_one_generation() {
    println!("one generation: {}", explore(Overlay::new(Correct, ONE_GENERATION), 10_000));
}

#[test]
#[ignore = "slow"]
fn the_rumour_rules_hold_across_a_restart() {
    println!("two generations: {}", explore(Overlay::new(Correct, TWO_GENERATIONS), 15_000));
}

#[test]
#[ignore = "slow"]
fn the_rumour_rules_hold_across_a_restart_with_two_accusations() {
    println!(
        "two generations, two accusations: {}",
        explore(Overlay::new(Correct, TWO_GENERATIONS_TWO_ACCUSATIONS), 100_000)
    );
}

#[test]
#[ignore = "slow"]
fn letting_alive_override_suspect_makes_the_known_version_decrease() {
    println!("{}", counterexample(AliveOverridesSuspect, BELIEFS_NEVER_DECREASE));
}

#[test]
fn unchecked_signatures_let_a_forger_raise_the_incarnation() {
    println!("{}", counterexample(SignaturesUnchecked, ONLY_SUBJECT_INCREMENTS));
}

#[test]
#[ignore = "slow"]
fn letting_an_observer_refute_creates_an_unsigned_incarnation() {
    println!("{}", counterexample(AnyoneRefutes, ONLY_SUBJECT_INCREMENTS));
}

#[test]
#[ignore = "slow"]
fn refuting_with_the_accused_incarnation_leaves_the_member_accused() {
    println!("{}", counterexample(SameIncarnationRefutes, RUNNING_SUBJECT_ENDS_ALIVE));
}

#[test]
#[ignore = "slow"]
fn accepting_a_claim_about_a_future_incarnation_is_detected() {
    println!("{}", counterexample(AcceptsFutureClaims, ONLY_SUBJECT_INCREMENTS));
}

#[test]
#[ignore = "slow"]
fn accepting_a_claim_about_an_old_incarnation_is_detected() {
    println!("{}", counterexample(AcceptsOldClaims, BELIEFS_NEVER_DECREASE));
}

#[test]
#[ignore = "slow"]
fn ignoring_down_after_suspect_makes_observers_disagree() {
    println!("{}", refute(Overlay::new(FirstAccusationStays, ONE_GENERATION), OBSERVERS_AGREE));
}

#[test]
#[ignore = "slow"]
fn a_suspicion_does_not_override_a_clean_stop() {
    println!("{}", counterexample(SuspectOverridesStopped, REVIVAL_NEEDS_NEW_INCARNATION));
}

#[test]
#[ignore = "slow"]
fn refuting_a_future_incarnation_inflates_the_incarnation() {
    println!("{}", counterexample(RefutesFutureIncarnations, INCARNATION_BOUNDED));
}

#[test]
#[ignore = "slow"]
fn reusing_a_generation_leaves_a_restarted_member_down() {
    println!("{}", counterexample(ReusesGenerationAfterRestart, RUNNING_SUBJECT_ENDS_ALIVE));
}
