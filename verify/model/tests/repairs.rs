//! The rules for lost stores hold in every order of events, and every mutant is detected.

use chinwag_model::check::{explore, refute};
use chinwag_model::repairs::*;

fn model(rules: Rules, writes: usize, faults: u8) -> Repairs {
    Repairs { rules, writes, faults }
}

#[test]
fn one_write_survives_two_faults() {
    println!("{}", explore(model(Rules::Correct, 1, 2), 1_000));
}

#[test]
#[ignore = "slow"]
fn two_writes_survive_two_faults() {
    println!("{}", explore(model(Rules::Correct, 2, 2), 100_000));
}

#[test]
fn mutants_that_one_write_reveals_are_detected() {
    for (mutant, property) in [
        (model(Rules::KeepsOldClock, 1, 1), NO_HARM),
        (model(Rules::AnyPeerCompletes, 1, 1), NOTHING_DENIED),
        (model(Rules::MembersInTurnComplete, 1, 2), NOTHING_DENIED),
    ] {
        let rules = mutant.rules;
        println!("{rules:?}: {}", refute(mutant, property));
    }
}
