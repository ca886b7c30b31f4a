//! An overlay that is too large for a full mesh.

use super::mutants::fault_free_plan;
use crate::observation::{Answer, Fact, Host};
use crate::plan::{Action, Plan, PlannedOp, Step, WaitFor};
use crate::run::run_observed;
use crate::world::World;
use std::collections::BTreeSet;

#[test]
#[ignore = "slow"]
fn a_write_reaches_all_of_300_members_and_each_reports_convergence() {
    const HOSTS: u32 = 300;
    const WRITE_AT_MS: u64 = 6_000;
    // Not the first host, which is connected to all that have joined through it.
    let action = Action::Write { host: Host(7), ops: vec![PlannedOp::Set(0)], wait: WaitFor::All };
    let steps = vec![Step { at_ms: WRITE_AT_MS, action }];
    let plan = Plan { hosts: HOSTS, heal_ms: WRITE_AT_MS + 8_000, steps, ..fault_free_plan(1, 0.0) };
    let (mut answers, mut converged) = (Vec::new(), BTreeSet::new());
    let outcome = run_observed(World::new(plan), &mut |_, seen| {
        for seen in seen.iter().filter(|seen| seen.at.as_millis() > WRITE_AT_MS) {
            match &seen.fact {
                Fact::WriteAnswered { answer, .. } => answers.push((seen.at, answer.clone())),
                Fact::Converged { host, .. } => _ = converged.insert(*host),
                _ => {}
            }
        }
    });
    assert!(outcome.failed.is_empty(), "{:#?}", outcome.failed);
    let all = HOSTS as usize;
    let [(at, answer)] = &answers[..] else { panic!("{answers:?}") };
    assert_eq!(*answer, Answer::Written { holders: all, durable_on: all, met: true });
    assert!(at.as_millis() < WRITE_AT_MS + 6_000, "answered at {at:?}");
    assert_eq!(converged.len(), all);
}
