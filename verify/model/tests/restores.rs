//! The rules for restoring a damaged store hold in every order of events, and every mutant is detected.

use chinwag_crdt::Kind;
use chinwag_model::check::{explore, refute};
use chinwag_model::restores::*;

const KINDS: [Kind; 3] = [Kind::Register, Kind::Counter, Kind::Set];

fn model(rules: Rules, kind: Kind, writes: usize, faults: usize) -> Restores {
    Restores { rules, kind, writes, faults }
}

#[test]
fn two_writes_survive_one_restore() {
    for kind in KINDS {
        println!("{kind}: {}", explore(model(Rules::Correct, kind, 2, 1), 100));
    }
}

#[test]
#[ignore = "slow"]
fn three_writes_survive_one_restore_and_two_writes_two() {
    // Three writes with two restores have four million states for a register alone.
    for kind in KINDS {
        println!("{kind}: {}", explore(model(Rules::Correct, kind, 3, 1), 10_000));
        println!("{kind}: {}", explore(model(Rules::Correct, kind, 2, 2), 10_000));
    }
}

#[test]
fn mutants_that_one_restore_reveals_are_detected() {
    for (mutant, property) in [
        (model(Rules::RestoresAlone, Kind::Counter, 1, 1), NO_DOUBLING),
        (model(Rules::IgnoresRemovals, Kind::Register, 2, 1), NO_RETURN),
        (model(Rules::SkipsPresentKeys, Kind::Set, 2, 1), NO_FRAGMENT),
        (model(Rules::OverwritesPresentKeys, Kind::Set, 2, 1), NO_HARM),
    ] {
        let rules = mutant.rules;
        println!("{rules:?}: {}", refute(mutant, property));
    }
}

#[test]
#[ignore = "slow"]
fn mutants_that_need_two_damaged_members_are_detected() {
    for (mutant, property) in [
        (model(Rules::IgnoresAnnouncements, Kind::Counter, 1, 2), NO_DOUBLING),
        (model(Rules::IgnoresNewerWrites, Kind::Counter, 2, 2), NO_DOUBLING),
        (model(Rules::WritesNoRecord, Kind::Register, 2, 2), NO_RETURN),
    ] {
        let rules = mutant.rules;
        println!("{rules:?}: {}", refute(mutant, property));
    }
}
