//! Invariants of every run. Each checker reads the stream of observations and reports violations.
//!
//! Each checker has tests with a history that violates its rule. In addition, the mutants (deliberately buggy
//! nodes) in `verify/sim/src/tests` break one protocol rule each,
//! and a checker must detect every one of them.

mod bit_set;
mod blame;
mod dropouts;
mod exemptions;
mod false_life;
mod faults;
mod knowable;
mod lan;
mod ledger;
mod neighbours;
mod paths;
mod quiet_links;
mod reads;
mod registers;
mod time_limits;

pub mod acknowledged;
pub mod authorship;
pub mod bounds;
pub mod causality;
pub mod chunks;
pub mod convergence;
pub mod counters;
pub mod counts;
pub mod crash_known;
pub mod decisions;
pub mod denial;
pub mod endless_work;
pub mod erasure;
pub mod eviction;
pub mod false_death;
pub mod imports;
pub mod incarnations;
pub mod known;
pub mod lasting_difference;
pub mod mail;
pub mod majority;
mod reach;
pub mod records;
pub mod relays;
pub mod resurrection;
pub mod reunion;
mod searches;
pub mod set_full;
pub mod sleep;
pub mod slow_links;
pub mod tokens;
pub mod ttl;

#[cfg(test)]
mod history;

pub use acknowledged::AcknowledgedWrites;
pub use authorship::Authorship;
pub use bounds::Bounds;
pub use causality::Causality;
pub use chunks::Chunks;
pub use convergence::Convergence;
pub use counters::Counters;
pub use counts::HolderCounts;
pub use crash_known::{CrashDetection, Detection};
pub use denial::Denial;
pub use endless_work::EndlessWork;
pub use erasure::Erasure;
pub use eviction::Eviction;
pub use false_death::FalseDeath;
pub use imports::Imports;
pub use incarnations::Incarnations;
pub use known::KnownWrites;
pub use lasting_difference::LastingDifference;
pub use majority::Majority;
pub use reach::Reach;
pub use records::Records;
pub use resurrection::Resurrection;
pub use set_full::SetFull;
pub use sleep::Sleep;
pub use slow_links::{ArrivingBytes, ChunkCopies};
pub use time_limits::TimeLimits;
pub use tokens::Tokens;
pub use ttl::Ttl;

use crate::observation::Observation;
use crate::plan::{Action, Plan};
use chinwag_base::Moment;
use serde::Serialize;
use std::any::Any;

/// The largest overlay in which every member connects to all others.
pub const FULL_MESH_HOSTS_MAX: u32 = 64;

/// The checkers of [`Checkers::with_member_checkers`], each with the name of the count of its applications.
pub const MEMBER_CHECKERS: [(&str, &str); 3] =
    [("false-life", false_life::APPLIED), ("reunion", reunion::APPLIED), ("blame", blame::APPLIED)];

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Violation {
    /// The name of the checker that reported the violation.
    pub checker: &'static str,
    /// Virtual milliseconds since the start of the run.
    pub at_ms: u64,
    /// A human-readable description of the violation.
    pub what: String,
}

/// Reads the observations of one run in order, and reports violations.
pub trait Checker: Any {
    fn name(&self) -> &'static str;

    /// Handles the next observation. Violations are pushed to `violations`.
    fn observe(&mut self, observation: &Observation, violations: &mut Vec<String>);

    /// Named counts of the checks made. A run in which all are zero proves nothing.
    fn coverage(&self) -> Vec<(&'static str, u64)>;
}

/// Creates one checker of every kind.
pub fn all(time_limits: TimeLimits) -> Checkers {
    Checkers::new(vec![
        Box::new(AcknowledgedWrites::default()),
        Box::new(Authorship::default()),
        Box::new(Causality::default()),
        Box::new(Erasure::default()),
        Box::new(Denial::default()),
        Box::new(Eviction::default()),
        Box::new(SetFull::default()),
        Box::new(Resurrection::default()),
        Box::new(Counters::default()),
        Box::new(Imports::default()),
        Box::new(Convergence::new(time_limits.clone())),
        Box::new(Tokens::default()),
        Box::new(Incarnations::default()),
        Box::new(FalseDeath::new(time_limits.grace_period)),
        Box::new(Sleep::new(&time_limits)),
        Box::new(CrashDetection::new(time_limits)),
        Box::new(Bounds::default()),
        Box::new(Records::default()),
        Box::new(Chunks::default()),
        Box::new(EndlessWork::default()),
        Box::new(ChunkCopies::default()),
        Box::new(ArrivingBytes::default()),
        Box::new(Reach::default()),
        Box::new(HolderCounts::default()),
        Box::new(KnownWrites::default()),
        Box::new(Majority::default()),
        Box::new(Ttl::default()),
        Box::new(LastingDifference::default()),
    ])
}

/// A set of checkers that read the same stream of observations.
pub struct Checkers {
    all: Vec<Box<dyn Checker>>,
    violations: Vec<Violation>,
}

/// Maximum number of violations kept per checker and run; the earliest violations are the most useful.
const VIOLATIONS_MAX: usize = 20;

impl Checkers {
    /// Creates a set of the given checkers.
    pub fn new(all: Vec<Box<dyn Checker>>) -> Self {
        Checkers { all, violations: Vec::new() }
    }

    /// Adds the checkers of dropouts and partial cuts, if they apply to the plan.
    #[must_use]
    pub fn with_lan_checkers(mut self, plan: &Plan) -> Self {
        if let Some(lan) = lan::Lan::of(plan) {
            self.all.push(Box::new(dropouts::Dropouts::new(lan.clone())));
            self.all.push(Box::new(neighbours::Neighbours::new(lan)));
        }
        self
    }

    /// Adds the checkers that compare what the nodes say about members with what has really happened. They
    /// need facts that only the simulator reports.
    #[must_use]
    pub fn with_member_checkers(mut self, plan: &Plan) -> Self {
        if plan.hosts > FULL_MESH_HOSTS_MAX {
            return self;
        }
        if plan.mail().is_some() {
            self.all.push(Box::new(mail::Mail::default()));
        }
        let verdict_time_max = time_limits::verdict_time_max(plan);
        self.all.push(Box::new(false_life::FalseLife::new(verdict_time_max)));
        if !plan.has_unreliable_links() {
            let has_bad_disks =
                plan.has(|it| matches!(it, Action::FullDisk { .. } | Action::SlowDisk { .. }));
            let checks_writes = !has_bad_disks && plan.hostile.is_empty();
            self.all.push(Box::new(reunion::Reunion::new(plan.hosts, checks_writes)));
            self.all.push(Box::new(blame::Blame::new(verdict_time_max)));
            self.all.push(Box::new(relays::Relays::default()));
            if checks_writes {
                self.all.push(Box::new(decisions::Decisions::default()));
                self.all.push(Box::new(searches::Searches::default()));
                self.all.push(Box::new(knowable::Knowable::default()));
            }
        }
        self
    }

    pub fn observe(&mut self, observation: &Observation) {
        let mut violations = Vec::new();
        for checker in &mut self.all {
            checker.observe(observation, &mut violations);
            for what in violations.drain(..) {
                let of_this = self.violations.iter().filter(|v| v.checker == checker.name()).count();
                if of_this < VIOLATIONS_MAX {
                    let at_ms = observation.at.since(Moment::ZERO).as_millis() as u64;
                    self.violations.push(Violation { checker: checker.name(), at_ms, what });
                }
            }
        }
    }

    /// The violations so far, in order.
    pub fn violations(&self) -> &[Violation] {
        &self.violations
    }

    /// Returns the checker of type `T`, if the set has one, so that its counts and times can be read.
    pub fn get<T: Checker>(&self) -> Option<&T> {
        self.all.iter().find_map(|checker| (checker.as_ref() as &dyn Any).downcast_ref())
    }

    pub fn coverage(&self) -> impl Iterator<Item = (&'static str, u64)> + '_ {
        self.all.iter().flat_map(|checker| checker.coverage())
    }
}

#[cfg(test)]
mod tests {
    use super::history::*;
    use super::*;
    use crate::observation::{Fact, Host};

    #[test]
    fn checkers_cap_their_violations_and_have_unique_names() {
        let mut checkers = all(time_limits());
        for value in 0..200 {
            let measured =
                Fact::Measured { host: Host(value), bound: "QUEUE_MAX", value: value.into(), max: 50 };
            checkers.observe(&observation_at(7, measured));
        }
        assert_eq!(checkers.violations().len(), VIOLATIONS_MAX);
        assert_eq!((checkers.violations()[0].checker, checkers.violations()[0].at_ms), ("bounds", 7));
        assert!(checkers.coverage().any(|it| it == ("sizes measured", 200)));
        let names: std::collections::BTreeSet<_> = checkers.all.iter().map(|it| it.name()).collect();
        assert_eq!(names.len(), checkers.all.len());
        let counts: std::collections::BTreeSet<_> = checkers.coverage().map(|(name, _)| name).collect();
        assert_eq!(counts.len(), checkers.coverage().count());
    }

    #[test]
    fn a_checker_is_found_by_its_type() {
        let checkers = all(time_limits());
        assert_eq!(checkers.get::<CrashDetection>().map(|it| it.detections().len()), Some(0));
        assert_eq!(checkers.get::<Convergence>().and_then(|it| it.converged_ms()), None);
        assert!(Checkers::new(Vec::new()).get::<FalseDeath>().is_none());
    }
}
