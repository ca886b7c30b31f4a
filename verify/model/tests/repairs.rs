//! The rules for repairs hold in every order of events, and every mutant is detected.

use chinwag_model::check::{explore, refute};
use chinwag_model::repairs::*;

fn model(rules: Rules, writes: usize, faults: u8, readers: usize) -> Repairs {
    Repairs { rules, writes, faults, readers }
}

#[test]
fn one_write_survives_two_faults() {
    for readers in 0..=2 {
        println!("{}", explore(model(Rules::Correct, 1, 2, readers), 1_000));
    }
}

#[test]
#[ignore = "slow"]
fn two_writes_survive_two_faults() {
    for readers in 0..=2 {
        println!("{}", explore(model(Rules::Correct, 2, 2, readers), 100_000));
    }
}

#[test]
fn mutants_that_one_write_reveals_are_detected() {
    for (mutant, property) in [
        (model(Rules::RepairNeedsAllWrites, 1, 1, 0), CONVERGENCE),
        (model(Rules::RepairAwaitsDamagedCopies, 1, 2, 0), CONVERGENCE),
        (model(Rules::RepairOvertakesExchanges, 1, 2, 0), NOTHING_DENIED),
        (model(Rules::RepairIgnoresAbsentMembers, 1, 1, 0), NO_HARM),
        (model(Rules::RepairIgnoresReaders, 1, 1, 1), NO_HARM),
        (model(Rules::GivingUpAwaitsReaders, 1, 1, 2), CONVERGENCE),
        (model(Rules::GivingUpComparesOnlyClocks, 1, 1, 2), NO_HARM),
        (model(Rules::QuarantineServesCells, 1, 1, 0), NO_HARM),
        (model(Rules::AnyWriterCompletes, 1, 1, 0), NOTHING_DENIED),
        (model(Rules::MembersInTurnComplete, 1, 2, 0), NOTHING_DENIED),
    ] {
        let rules = mutant.rules;
        println!("{rules:?}: {}", refute(mutant, property));
    }
}

#[test]
#[ignore = "slow"]
fn an_unverified_store_harms_a_peer_that_is_behind() {
    println!("{}", refute(model(Rules::VerifiesAtEqualClocks, 2, 1, 0), NO_HARM));
}
