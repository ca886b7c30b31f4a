//! Mutants that converge, but apply writes in the wrong order on the way.

use super::{assert_mutant_detected, busy_plan, edit_gossip_frame};
use crate::interceptor::Interceptor;
use crate::observation::Host;
use crate::plan::{Action, Plan, PlannedOp, Step, WaitFor};
use chinwag_gossip::{After, LogAnswer, Message};
use chinwag_node::{Input, Output};
use std::collections::BTreeSet;

/// The host that only receives the writes, and has the faults.
const READER: Host = Host(2);
/// When n0 and n1 begin to write.
const BEGIN_MS: u64 = 4_000;

/// Plans in which n0 and n1 take turns to write for two seconds, each to a key of its own.
fn plans_with_turns(faults: &[(u64, Action)]) -> [Plan; 2] {
    let mut steps: Vec<Step> = faults.iter().cloned().map(|(at_ms, action)| Step { at_ms, action }).collect();
    for turn in 0..40 {
        let writer = turn % 2;
        let ops = vec![PlannedOp::Add(writer)];
        let action = Action::Write { host: Host(writer), ops, wait: WaitFor::Local };
        steps.push(Step { at_ms: BEGIN_MS + 50 * u64::from(turn), action });
    }
    steps.sort_by_key(|step| step.at_ms);
    [1, 2].map(|seed| Plan { hosts: 3, heal_ms: 9_000, steps: steps.clone(), ..busy_plan(seed) })
}

/// The reader is off during all writes.
fn absence() -> [(u64, Action); 2] {
    [(3_000, Action::Kill { host: READER }), (7_000, Action::Start { host: READER, damage: None })]
}

/// The pushes of n0 to the reader are late, so that those of n1 overtake them.
fn late_pushes() -> [(u64, Action); 2] {
    let from = Host(0);
    [(BEGIN_MS - 1, Action::Cut { from, to: READER }), (BEGIN_MS + 500, Action::Restore { from, to: READER })]
}

/// A mutant that changes each gossip message that it sends.
struct EditsMessages(fn(&mut Message));

impl Interceptor for EditsMessages {
    fn output(&mut self, _: Host, mut output: Output) -> Vec<Output> {
        if let Output::Send { lane, bytes, .. } = &mut output {
            edit_gossip_frame(*lane, bytes, self.0);
        }
        vec![output]
    }
}

#[test]
fn a_catch_up_by_writer_is_detected() {
    assert_mutant_detected("causality", &plans_with_turns(&absence()), || {
        EditsMessages(|message| {
            if let Message::Chunk { answer: LogAnswer::Bundles { bundles, .. }, .. } = message {
                bundles.sort_by_key(|bundle| bundle.first());
            }
        })
    });
}

#[test]
fn a_push_that_names_only_the_removed_dots_is_detected() {
    assert_mutant_detected("causality", &plans_with_turns(&late_pushes()), || {
        EditsMessages(|message| {
            if let Message::Push { bundles, after } = message {
                let entries = bundles.iter().flat_map(|bundle| bundle.entries());
                let removed = entries.flat_map(|entry| entry.removed.iter());
                *after = After::Writes(removed.map(Into::into).collect());
            }
        })
    });
}

#[test]
fn a_first_push_without_a_past_is_detected() {
    let host = Host(1);
    let mut faults = vec![(2_000, Action::Kill { host }), (2_100, Action::Start { host, damage: None })];
    faults.extend(late_pushes());
    assert_mutant_detected("causality", &plans_with_turns(&faults), || {
        EditsMessages(|message| {
            if let Message::Push { bundles, after } = message
                && bundles.first().is_some_and(|bundle| bundle.first().counter == 1)
            {
                *after = After::default();
            }
        })
    });
}

#[test]
fn bundles_from_a_cut_log_are_detected() {
    let mut plans = plans_with_turns(&absence());
    plans.iter_mut().for_each(|plan| plan.state.log_bytes = 2_000);
    assert_mutant_detected("causality", &plans, || {
        EditsMessages(|message| {
            if let Message::Want(want) = message {
                want.accepts_gaps = true;
            }
        })
    });
}

/// A mutant whose queue goes on after a failed commit, so that the later bundles reach the disk before the
/// dropped ones. It is simulated by leaving the first bundle out of the next answer to a fetch.
#[derive(Default)]
struct GoesOnAfterFailedCommit {
    failed: BTreeSet<Host>,
}

impl Interceptor for GoesOnAfterFailedCommit {
    fn input(&mut self, host: Host, mut input: Input) -> Option<Input> {
        match &mut input {
            Input::Gossip(chinwag_gossip::Input::PersistFailed { .. }) => {
                self.failed.insert(host);
            }
            Input::Frame { lane, bytes, .. } => edit_gossip_frame(*lane, bytes, |message| {
                if let Message::Chunk { answer: LogAnswer::Bundles { bundles, .. }, .. } = message
                    && !bundles.is_empty()
                    && self.failed.remove(&host)
                {
                    bundles.remove(0);
                }
            }),
            _ => {}
        }
        Some(input)
    }
}

#[test]
fn a_queue_that_goes_on_after_a_failed_commit_is_detected() {
    let full_disk = [(4_490, Action::FullDisk { host: READER }), (4_540, Action::GoodDisk { host: READER })];
    assert_mutant_detected("causality", &plans_with_turns(&full_disk), GoesOnAfterFailedCommit::default);
}
