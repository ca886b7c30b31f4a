//! Reduces a failing plan while it still fails in the same checker.
//!
//! Steps are removed in ever smaller groups (delta debugging: Zeller and Hildebrandt, "Simplifying and
//! Isolating Failure-Inducing Input", 2002), then unused hosts, and network and disks are replaced by
//! ordinary ones. A plan with fewer steps draws different latencies, so the result is a failing plan, but not
//! necessarily the same failure.

use crate::plan::{DiskPlan, NetworkPlan, Plan};
use crate::run::run;

/// Maximum number of runs spent on shrinking one plan.
const TRIES_MAX: u64 = 600;

/// The smallest plan found in which `checker` still reports a violation.
/// `progress` receives the number of each run.
pub fn shrink(plan: &Plan, checker: &str, progress: &mut dyn FnMut(u64)) -> Plan {
    let mut tries = 0;
    smallest_failing_plan(plan, &mut |candidate| {
        tries += 1;
        progress(tries);
        tries <= TRIES_MAX && run(candidate).failed.iter().any(|violation| violation.checker == checker)
    })
}

/// The smallest plan found for which `fails` returns true.
fn smallest_failing_plan(plan: &Plan, fails: &mut dyn FnMut(&Plan) -> bool) -> Plan {
    let mut best = plan.clone();
    remove_steps(&mut best, fails);
    remove_hosts(&mut best, fails);
    restore_defaults(&mut best, fails);
    best
}

/// Tries to remove runs of steps: halves first, then quarters, and single steps last.
fn remove_steps(best: &mut Plan, fails: &mut dyn FnMut(&Plan) -> bool) {
    let mut piece = best.steps.len().div_ceil(2).max(1);
    loop {
        let mut at = 0;
        while at < best.steps.len() {
            let mut candidate = best.clone();
            candidate.steps.drain(at..(at + piece).min(best.steps.len()));
            if !keep_if_failing(best, candidate, fails) {
                at += piece;
            }
        }
        if piece == 1 {
            break;
        }
        piece = piece.div_ceil(2);
    }
}

/// Removes the last host for as long as the plan still fails.
fn remove_hosts(best: &mut Plan, fails: &mut dyn FnMut(&Plan) -> bool) {
    while best.hosts > 1 {
        let mut candidate = best.clone();
        candidate.hosts -= 1;
        let last = candidate.hosts;
        candidate.never_restarted.retain(|host| host.0 < last);
        candidate.hostile.retain(|hostile| hostile.host.0 < last);
        candidate.laptops.retain_hosts_below(last);
        if let Some(household) = &mut candidate.household {
            household.retain_hosts_below(last);
        }
        if !keep_if_failing(best, candidate, fails) {
            break;
        }
    }
}

fn restore_defaults(best: &mut Plan, fails: &mut dyn FnMut(&Plan) -> bool) {
    let ordinary: [fn(&mut Plan); 4] = [
        |plan| plan.network = NetworkPlan { transport: plan.network.transport, ..NetworkPlan::default() },
        |plan| plan.disk = DiskPlan::default(),
        |plan| plan.never_restarted.clear(),
        |plan| plan.laptops.read_ms = 0,
    ];
    for change in ordinary {
        let mut candidate = best.clone();
        change(&mut candidate);
        keep_if_failing(best, candidate, fails);
    }
}

/// Replaces `best` with `candidate` if that is another valid plan that fails. Returns whether it did.
fn keep_if_failing(best: &mut Plan, candidate: Plan, fails: &mut dyn FnMut(&Plan) -> bool) -> bool {
    let is_better = candidate != *best && candidate.validation_error().is_none() && fails(&candidate);
    if is_better {
        *best = candidate;
    }
    is_better
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observation::Host;
    use crate::plan::Action;
    use crate::swarm::{Overrides, draw};

    /// The failure needs a kill before a partition; all other steps are removed.
    #[test]
    fn shrinking_keeps_only_the_steps_that_the_failure_needs() {
        let mut plan = draw(1, &Overrides { hosts: Some(9), ..Overrides::default() });
        let at = |at_ms: u64, action: Action| crate::plan::Step { at_ms, action };
        plan.steps.push(at(6_000, Action::Kill { host: Host(2) }));
        plan.steps.push(at(7_000, Action::Partition { side: vec![Host(0)] }));
        let mut fails = |plan: &Plan| {
            let kill = plan.steps.iter().position(|s| matches!(s.action, Action::Kill { host: Host(2) }));
            let part = plan.steps.iter().rposition(|s| matches!(s.action, Action::Partition { .. }));
            kill.zip(part).is_some_and(|(kill, part)| kill < part)
        };
        let small = smallest_failing_plan(&plan, &mut fails);
        assert_eq!((small.steps.len(), small.hosts), (2, 3));
        assert_eq!(
            small.network,
            NetworkPlan { transport: plan.network.transport, ..NetworkPlan::default() }
        );
    }
}
