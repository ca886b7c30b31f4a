//! Runs a plan to its end with all checkers.

use crate::checkers::{Checkers, TimeLimits, Violation};
use crate::metrics::{Metrics, PropagationRecorder};
use crate::observation::Observation;
use crate::plan::Plan;
use crate::world::{Tally, Tracer, Traffic, World};
use std::time::Duration;

/// The result of a run.
#[derive(Debug, Clone)]
pub struct Outcome {
    pub seed: u64,
    /// Hash of all events. Equal plans give equal hashes in every process.
    pub trace_hash: u64,
    /// Number of simulator events executed.
    pub events: u64,
    /// Duration of the run in virtual time.
    pub lasted: Duration,
    /// The violations that the checkers reported.
    pub failed: Vec<Violation>,
    /// Counts of the faults and client operations that took place.
    pub exercised: Tally,
    /// Counts of what the checkers examined.
    pub checked: Tally,
    /// Detection times, propagation times and traffic per host.
    pub metrics: Metrics,
    pub traffic: Traffic,
}

impl Outcome {
    /// The count of this name in `exercised` or in `checked`.
    pub fn count(&self, name: &str) -> u64 {
        self.exercised.get(name).or(self.checked.get(name)).copied().unwrap_or(0)
    }

    /// Whether the run proves anything: it had writes, several hosts and at least one fault.
    pub fn is_meaningful(&self) -> bool {
        let had = |what: &str| self.exercised.get(what).copied().unwrap_or(0);
        let faults = FAULTS.iter().map(|fault| had(fault)).sum::<u64>();
        had("starts") > 1
            && had("writes_acknowledged") > 0
            && faults + self.traffic.lost + self.traffic.blocked > 0
    }
}

/// The names under which `Outcome::exercised` counts faults.
const FAULTS: [&str; 18] = [
    "kills",
    "power_cuts",
    "shutdowns",
    "leaves",
    "pauses",
    "absences",
    "cuts",
    "partitions",
    "resets",
    "relay_changes",
    "carrier_changes",
    "clock_jumps",
    "slow_disks",
    "full_disks",
    "disks_wiped",
    "disks_rolled_back",
    "disks_corrupt",
    "unsynced_writes_lost",
];

pub fn run(plan: &Plan) -> Outcome {
    run_in(World::new(plan.clone()))
}

/// Runs a plan to its end, and passes every frame, event and fault as text to `tracer`.
pub fn run_traced(plan: &Plan, tracer: Tracer) -> Outcome {
    run_in(World::new(plan.clone()).with_tracer(tracer))
}

pub fn run_in(world: World) -> Outcome {
    run_observed(world, &mut |_, _| {})
}

/// Runs a world to its end, and calls `on_step` after each event with the resulting observations.
pub fn run_observed(mut world: World, on_step: &mut dyn FnMut(&World, &[Observation])) -> Outcome {
    let plan = world.plan();
    let mut checkers =
        crate::checkers::all(TimeLimits::of(plan)).with_lan_checkers(plan).with_member_checkers(plan);
    let mut recorder = PropagationRecorder::default();
    let mut observations: Vec<Observation> = Vec::new();
    while world.step() {
        observations.clear();
        observations.extend(world.drain_observations());
        for observation in &observations {
            checkers.observe(observation);
            recorder.observe(observation);
        }
        on_step(&world, &observations);
    }
    outcome(&world, &checkers, &recorder)
}

fn outcome(world: &World, checkers: &Checkers, recorder: &PropagationRecorder) -> Outcome {
    let lasted = world.now().since(chinwag_base::Moment::ZERO);
    let mut exercised = world.tally().clone();
    let traffic = world.traffic();
    exercised.extend([
        ("frames", traffic.frames),
        ("packets_lost", traffic.lost),
        ("packets_blocked", traffic.blocked),
        ("datagrams_doubled", traffic.doubled),
        ("datagrams_overtaken", traffic.overtaken),
        ("bulk_frames_refused", traffic.refused),
    ]);
    Outcome {
        seed: world.plan().seed,
        trace_hash: world.trace_hash(),
        events: world.events(),
        lasted,
        failed: checkers.violations().to_vec(),
        exercised,
        checked: checkers.coverage().collect(),
        metrics: Metrics::of_run(recorder, checkers, &traffic, world.plan().hosts, lasted),
        traffic,
    }
}
