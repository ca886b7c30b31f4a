//! Delivery is causal in every order of events, no member is blocked, and every mutant is detected.

use chinwag_model::check::{explore, refute};
use chinwag_model::delivery::Fault::*;
use chinwag_model::delivery::Op::{Delete, Set};
use chinwag_model::delivery::*;

type Script = &'static [(usize, Op)];

const A: usize = 0;
const B: usize = 1;
const C: usize = 2;

const ONE_WRITER: Script = &[(A, Set('x')), (A, Delete('x'))];
const TWO_WRITERS: Script = &[(A, Set('x')), (B, Set('y'))];
const TAKING_TURNS: Script = &[(A, Set('x')), (B, Delete('x')), (A, Set('x'))];
const THREE_WRITERS: Script = &[(A, Set('x')), (B, Set('y')), (C, Delete('x'))];
const THREE_OF_ONE_WRITER: Script = &[(A, Set('x')), (A, Delete('x')), (A, Set('x'))];
const ONE_AND_TWO: Script = &[(A, Set('x')), (B, Delete('x')), (B, Set('x'))];
const TWO_AND_ONE: Script = &[(A, Set('x')), (A, Set('y')), (B, Delete('x'))];

fn model(script: Script, faults: &'static [(usize, Fault)]) -> Delivery {
    Delivery {
        rules: Rules::Correct,
        promise: Promise::ExceptGaps,
        script,
        faults,
        has_relay: false,
        serves_transfers: true,
        after_max: 2,
        held_max: 0,
        queue_max: 2,
        chunk_max: 1,
        wants_max: 1,
    }
}

fn without_transfers(model: Delivery) -> Delivery {
    Delivery { serves_transfers: false, ..model }
}

fn without_exception(model: Delivery) -> Delivery {
    Delivery { promise: Promise::NoException, ..model }
}

fn refute_mutant(rules: Rules, model: Delivery, property: &'static str) -> String {
    format!("{rules:?}: {}", refute(Delivery { rules, ..model }, property))
}

#[test]
fn two_writes_keep_their_order_despite_a_failed_commit() {
    println!("{}", explore(without_exception(model(ONE_WRITER, &[(C, FailedCommit)])), 500));
}

#[test]
fn an_after_with_only_the_removed_dots_is_detected() {
    println!("{}", refute_mutant(Rules::NamesOnlyRemovedDots, model(TWO_WRITERS, &[]), CAUSAL_ORDER));
}

#[test]
#[ignore = "slow"]
fn restarts_and_failed_commits_need_no_exception() {
    let late_answers =
        |script| Delivery { chunk_max: 2, wants_max: 2, ..model(script, &[(C, FailedCommit)]) };
    for (name, model) in [
        ("restart and failed commit", model(TAKING_TURNS, &[(A, Restart), (C, FailedCommit)])),
        ("restart of the second writer", model(ONE_AND_TWO, &[(B, Restart)])),
        ("late answers", late_answers(TWO_AND_ONE)),
        ("late answers, full queue", Delivery { queue_max: 1, ..late_answers(THREE_OF_ONE_WRITER) }),
    ] {
        println!("{name}: {}", explore(without_exception(model), 10_000));
    }
}

#[test]
#[ignore = "slow"]
fn relays_and_digests_need_no_exception() {
    for (name, model) in [
        ("relay and held bundles", Delivery { has_relay: true, held_max: 1, ..model(TAKING_TURNS, &[]) }),
        ("digest for a long list", Delivery { after_max: 1, ..model(THREE_WRITERS, &[]) }),
    ] {
        println!("{name}: {}", explore(without_exception(model), 10_000));
    }
}

#[test]
#[ignore = "slow"]
fn after_a_cut_only_skipped_writes_are_missing() {
    for (name, model) in [
        ("cut log", model(TAKING_TURNS, &[(A, CutLog)])),
        ("aborted transfer", model(TWO_WRITERS, &[(A, CutLog), (B, CutLog), (C, AbortedTransfer)])),
        ("late answers", Delivery { wants_max: 2, ..model(TWO_WRITERS, &[(A, CutLog), (C, FailedCommit)]) }),
        ("no transfers", without_transfers(model(ONE_WRITER, &[(A, CutLog), (B, CutLog)]))),
    ] {
        println!("{name}: {}", explore(model, 10_000));
    }
}

#[test]
#[ignore = "slow"]
fn after_damage_only_skipped_writes_are_missing() {
    for (name, model) in [
        ("lost row", model(TWO_AND_ONE, &[(A, LostRow)])),
        ("damaged row", model(THREE_OF_ONE_WRITER, &[(A, DamagedRow)])),
        ("a fault at each member", model(ONE_WRITER, &[(A, CutLog), (B, LostRow), (C, Restart)])),
        ("no transfers", without_transfers(model(TWO_WRITERS, &[(A, LostRow), (A, CutLog)]))),
    ] {
        println!("{name}: {}", explore(model, 10_000));
    }
}

#[test]
#[ignore = "slow"]
fn mutants_of_pushes_are_detected() {
    for (rules, model) in [
        (Rules::NamesOnlyRemovedDots, model(TAKING_TURNS, &[])),
        (Rules::NoDigestAfterStart, model(ONE_WRITER, &[(A, Restart)])),
        (Rules::NoDigestAfterTransfer, model(TWO_WRITERS, &[(A, CutLog)])),
        (Rules::RelayDropsAfter, Delivery { has_relay: true, ..model(&[(B, Set('x')), (A, Set('y'))], &[]) }),
        (Rules::CountsHeldBundles, Delivery { held_max: 1, ..model(THREE_OF_ONE_WRITER, &[]) }),
    ] {
        println!("{}", refute_mutant(rules, model, CAUSAL_ORDER));
    }
}

#[test]
#[ignore = "slow"]
fn mutants_of_the_queue_are_detected() {
    let failing = model(ONE_WRITER, &[(C, FailedCommit)]);
    for (rules, model) in [
        (Rules::QueueSurvivesFailedCommit, failing.clone()),
        (Rules::WantSurvivesFailedCommit, failing.clone()),
        (Rules::PositionSurvivesFailedCommit, failing),
        (Rules::FullQueueAdvancesPosition, Delivery { queue_max: 1, ..model(THREE_OF_ONE_WRITER, &[]) }),
    ] {
        println!("{}", refute_mutant(rules, model, CAUSAL_ORDER));
    }
}

#[test]
#[ignore = "slow"]
fn mutants_of_fetches_are_detected() {
    for (rules, model) in [
        (Rules::FetchesByWriter, model(&[(B, Set('x')), (A, Delete('x'))], &[])),
        (Rules::TakesFromCutLog, model(ONE_WRITER, &[(A, CutLog)])),
        (Rules::ChecksCutOnce, model(THREE_OF_ONE_WRITER, &[(A, CutLog)])),
    ] {
        println!("{}", refute_mutant(rules, model, CAUSAL_ORDER));
    }
}

#[test]
#[ignore = "slow"]
fn mutants_that_block_a_member_are_detected() {
    for (rules, model) in [
        (Rules::HoldsFetchedBundles, model(ONE_WRITER, &[(A, LostRow)])),
        (Rules::NeverAcceptsGaps, without_transfers(model(ONE_WRITER, &[(A, CutLog)]))),
    ] {
        println!("{}", refute_mutant(rules, model, CONVERGENCE));
    }
}

#[test]
#[ignore = "slow"]
fn each_way_to_skip_a_write_needs_the_exception() {
    for (cause, model) in [
        ("a lost row", model(ONE_WRITER, &[(A, LostRow)])),
        ("a running state transfer", model(ONE_WRITER, &[(A, CutLog)])),
        ("the rest of a cut log", without_transfers(model(ONE_WRITER, &[(A, CutLog)]))),
    ] {
        println!("{cause}: {}", refute(without_exception(model), CAUSAL_ORDER));
    }
}

/// Member a loses its first write, and c fetches the second from it. Member b has both, so the push of b's
/// own write names only the second, and c applies b's write without the first.
#[test]
#[ignore = "slow"]
fn a_gap_affects_a_push_between_two_healthy_members() {
    let model = Delivery { promise: Promise::ExceptOnTheWay, ..model(TWO_AND_ONE, &[(A, LostRow)]) };
    println!("{}", refute(model, CAUSAL_ORDER));
}
