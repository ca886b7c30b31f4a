//! Dropouts and partial cuts on a LAN, and the mutants that their checkers must detect.

use super::mutants::{assert_mutant_detected, fault_free_plan};
use crate::interceptor::Interceptor;
use crate::observation::Host;
use crate::plan::{Action, NetworkPlan, Plan, PlannedOp, Step, WaitFor};
use crate::run::{run, run_in};
use crate::world::World;
use chinwag_membership::{Event as Membership, Profile};
use chinwag_node::{Event, Input, Output};
use std::collections::BTreeSet;
use std::time::Duration;

/// Three hosts over TCP.
fn plan(steps: impl IntoIterator<Item = (u64, Action)>) -> Plan {
    let steps: Vec<Step> = steps.into_iter().map(|(at_ms, action)| Step { at_ms, action }).collect();
    let heal_ms = steps.last().unwrap().at_ms + 15_000;
    let network = NetworkPlan { latency_us: (200, 5_000), ..NetworkPlan::default() };
    Plan { hosts: 3, profile: Profile::Lan, network, heal_ms, steps, ..fault_free_plan(1, 0.0) }
}

fn dropouts(count: u64, lasts_ms: u64) -> Plan {
    let dropout = |at| [(at, Action::Partition { side: vec![Host(1)] }), (at + lasts_ms, Action::RestoreAll)];
    plan((1..=count).map(|n| n * 20_000).flat_map(dropout))
}

/// A mutant that drops these outputs.
pub(super) struct Drops(pub(super) fn(&Output) -> bool);

impl Interceptor for Drops {
    fn output(&mut self, _: Host, output: Output) -> Vec<Output> {
        if self.0(&output) { Vec::new() } else { vec![output] }
    }
}

/// A mutant that believes after each verdict that it has slept, and so learns nothing.
#[derive(Default)]
struct NeverLearns(BTreeSet<Host>);

impl Interceptor for NeverLearns {
    fn input(&mut self, host: Host, input: Input) -> Option<Input> {
        let sleep = chinwag_membership::Input::Suspended { lasted: Duration::from_secs(1) };
        Some(if matches!(input, Input::Wall(_)) && self.0.remove(&host) { sleep.into() } else { input })
    }

    fn output(&mut self, host: Host, output: Output) -> Vec<Output> {
        if matches!(output, Output::Event(Event::Membership(Membership::Down { .. }))) {
            self.0.insert(host);
        }
        vec![output]
    }
}

#[test]
fn a_new_connection_ends_a_dropout_that_the_backoff_of_tcp_would_turn_into_a_verdict() {
    let plan = dropouts(2, 4_900);
    assert_eq!(run(&plan).exercised.get("verdicts"), None);
    let mutant = Drops(|output| matches!(output, Output::Redial { .. }));
    assert!(run_in(World::new(plan).with_interceptor(Box::new(mutant))).exercised.contains_key("verdicts"));
}

#[test]
fn a_verdict_in_the_fifth_dropout_is_detected() {
    assert_mutant_detected("dropouts", &[dropouts(5, 7_900)], NeverLearns::default);
}

#[test]
fn a_member_that_uses_no_relay_is_detected() {
    let write = Action::Write { host: Host(1), ops: vec![PlannedOp::Set(0)], wait: WaitFor::All };
    let cut = Action::Cut { from: Host(2), to: Host(1) };
    let plan = Plan { heal_ms: 70_000, ..plan([(5_000, cut), (20_000, write)]) };
    assert_mutant_detected("neighbours", &[plan], || {
        Drops(|output| matches!(output, Output::DialThrough { .. }))
    });
}
