//! Clients that set a default `--if absent` just after their host has woken or started, while another host has
//! made a choice during that absence.

use crate::observation::Host;
use crate::plan::{Action, Plan, PlannedOp, Step, WaitFor};
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use std::collections::BTreeMap;

/// Lower seeds have no such clients, so that each regression seed keeps the plan with which it has failed.
/// A sweep takes its first seed from the time in milliseconds, which is above this number.
pub(crate) const FIRST_SEED: u64 = 1_799_160_000_000;
/// A choice precedes the waking by this time at least, so that it isn't concurrent with the default.
const CHOICE_LEAD_MS: u64 = 1_000;

/// Adds a choice and a default to each absence. Uses a random stream of its own, so that other draws stay the
/// same.
pub(crate) fn draw(plan: &mut Plan) {
    let mut rng = ChaCha8Rng::seed_from_u64(plan.seed);
    rng.set_stream(60);
    let honest = Vec::from_iter((0..plan.hosts).map(Host).filter(|host| !plan.is_hostile(*host)));

    for (number, (host, began_ms, woke_ms)) in (0..).zip(absences(plan)) {
        let others = Vec::from_iter(honest.iter().copied().filter(|other| *other != host));
        let Some(&chooser) = others.choose(&mut rng) else { continue };
        if plan.is_hostile(host) || woke_ms <= began_ms + CHOICE_LEAD_MS {
            continue;
        }
        let choice =
            Action::Write { host: chooser, ops: vec![PlannedOp::Choice(number)], wait: WaitFor::Local };
        plan.steps.push(Step { at_ms: rng.random_range(began_ms..woke_ms - CHOICE_LEAD_MS), action: choice });

        let delay_ms = [0, 0, 5, 100][rng.random_range(0..4)];
        plan.steps
            .push(Step { at_ms: woke_ms + delay_ms, action: Action::SetDefault { host, choice: number } });
    }
    plan.steps.sort_by_key(|step| step.at_ms);
}

/// Each pause or stop that ends before the faults do: the host, its beginning and its end.
fn absences(plan: &Plan) -> Vec<(Host, u64, u64)> {
    let mut began = BTreeMap::new();
    let mut absences = Vec::new();
    for step in plan.steps.iter().filter(|step| step.at_ms < plan.heal_ms) {
        match step.action {
            Action::Pause { host }
            | Action::Stop { host }
            | Action::Kill { host }
            | Action::PowerCut { host } => {
                began.insert(host, step.at_ms);
            }
            Action::Resume { host } | Action::Wake { host } | Action::Start { host, .. } => {
                absences.extend(began.remove(&host).map(|began_ms| (host, began_ms, step.at_ms)));
            }
            _ => {}
        }
    }
    absences
}
