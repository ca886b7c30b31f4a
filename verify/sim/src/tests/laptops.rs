//! Laptop behaviour: a year of absence, and a mutant for each rule that only such runs can break.

use super::mutants::{assert_mutant_detected, fault_free_plan};
use crate::interceptor::Interceptor;
use crate::observation::{Answer, Fact, Host};
use crate::plan::{Action, Plan, PlannedOp, Step, WaitFor};
use crate::run::{Outcome, run_observed};
use crate::world::World;
use chinwag_base::limits::TTL_MS_MAX;
use chinwag_base::{Generation, Moment};
use chinwag_crdt::{LeaseDuration, Op};
use chinwag_gossip::{Event as Gossip, Wait};
use chinwag_node::{Config, Event, Input, Output, Recovered};

const DAY_MS: u64 = 24 * 3_600 * 1_000;
const ADA: Host = Host(0);
const BOB: Host = Host(1);
const CLEO: Host = Host(2);

/// A plan for three hosts on a good network, with these steps.
/// All faults end five seconds after the last step.
fn three_host_plan(steps: impl IntoIterator<Item = (u64, Action)>) -> Plan {
    let mut steps: Vec<Step> = steps.into_iter().map(|(at_ms, action)| Step { at_ms, action }).collect();
    steps.sort_by_key(|step| step.at_ms);
    let heal_ms = steps.last().map_or(0, |step| step.at_ms) + 5_000;
    Plan { hosts: 3, heal_ms, steps, ..fault_free_plan(1, 0.0) }
}

fn write(host: Host, planned: PlannedOp, wait: WaitFor) -> Action {
    Action::Write { host, ops: vec![planned], wait }
}

/// Bob and Cleo are shut down. Ada writes, deletes a record that all three had,
/// and is woken up once a week for a year.
fn a_year_alone() -> Vec<(u64, Action)> {
    let mut steps = vec![
        (5_000, write(BOB, PlannedOp::Set(0), WaitFor::All)),
        (5_000, Action::Put { host: BOB, record: 0 }),
        (7_000, Action::Stop { host: BOB }),
        (7_000, Action::Stop { host: CLEO }),
        (9_000, write(ADA, PlannedOp::Add(0), WaitFor::Majority)),
        (9_000, write(ADA, PlannedOp::Delete(0), WaitFor::All)),
        (9_000, Action::DeleteRecord { host: ADA, record: 0 }),
    ];
    steps.extend((0..53).map(|week| (10_000 + week * 2_000, Action::Skip { ms: 7 * DAY_MS })));
    steps
}

const YEAR_IS_OVER_MS: u64 = 120_000;

/// Runs a plan that must pass. Returns its outcome, the facts from `from_ms` on, and Ada's number of members
/// at the end of the year and at the end of the run.
fn play(plan: Plan, from_ms: u64) -> (Outcome, Vec<Fact>, [usize; 2]) {
    let mut facts = Vec::new();
    let mut members = [0; 2];
    let outcome = run_observed(World::new(plan), &mut |world, seen| {
        let late = seen.iter().filter(|seen| seen.at >= Moment::from_millis(from_ms));
        facts.extend(late.map(|seen| seen.fact.clone()));
        let is_over = world.now() >= Moment::from_millis(YEAR_IS_OVER_MS);
        if let Some(node) = world.node(ADA) {
            members[usize::from(is_over)] = node.membership().members(world.moment_of(ADA)).count();
        }
    });
    assert!(outcome.failed.is_empty(), "{:#?}", outcome.failed);
    (outcome, facts, members)
}

fn wait_outcomes(facts: &[Fact]) -> Vec<bool> {
    let met = |fact: &Fact| match fact {
        Fact::WriteAnswered { answer: Answer::Written { met, .. }, .. } => Some(*met),
        _ => None,
    };
    facts.iter().filter_map(met).collect()
}

#[test]
#[ignore = "slow"]
fn two_of_three_members_return_after_a_year_offline_and_converge() {
    let mut steps = a_year_alone();
    steps.extend([BOB, CLEO].map(|host| (YEAR_IS_OVER_MS, Action::Start { host, damage: None })));
    steps.push((YEAR_IS_OVER_MS + 5_000, write(CLEO, PlannedOp::Add(0), WaitFor::All)));
    let (outcome, facts, members) = play(three_host_plan(steps), 8_000);
    assert_eq!(members, [3, 3]);
    assert_eq!(wait_outcomes(&facts), [false, false, true]);
    assert!(outcome.checked["deleted records compared"] > 0);
    assert!(!outcome.exercised.contains_key("transfers"), "the log was kept for them");
    for host in [ADA, BOB, CLEO] {
        let is_report = |fact: &Fact| matches!(fact, Fact::Converged { host: by, .. } if *by == host);
        assert!(facts.iter().any(is_report), "{host}");
    }
}

#[test]
#[ignore = "slow"]
fn two_of_three_members_are_evicted_after_a_year_offline() {
    let mut steps = a_year_alone();
    steps.extend([BOB, CLEO].map(|host| (YEAR_IS_OVER_MS, Action::Evict { host })));
    steps.push((YEAR_IS_OVER_MS + 1_000, Action::Start { host: BOB, damage: None }));
    steps.push((YEAR_IS_OVER_MS + 5_000, write(ADA, PlannedOp::Add(0), WaitFor::All)));
    let (outcome, facts, members) = play(three_host_plan(steps), 8_000);
    assert_eq!(members, [3, 1]);
    assert_eq!(wait_outcomes(&facts), [false, false, true]);
    assert!(outcome.exercised["evicted_refused"] > 0, "Bob is refused");
}

/// A mutant that admits an evicted node again without a warning.
struct ReadmitsSilently;

impl Interceptor for ReadmitsSilently {
    fn output(&mut self, _: Host, output: Output) -> Vec<Output> {
        match output {
            Output::Event(Event::Membership(chinwag_membership::Event::EvictionUnsettled { .. })) => {
                Vec::new()
            }
            output => vec![output],
        }
    }
}

#[test]
fn an_eviction_that_ends_without_a_warning_is_detected() {
    for overrule in [Action::EvictDeputy, Action::Promote { host: CLEO }] {
        let steps = [
            (6_000, Action::Stop { host: CLEO }),
            (7_000, Action::EvictByDeputy { host: CLEO }),
            (8_000, overrule),
        ];
        assert_mutant_detected("eviction", &[three_host_plan(steps)], || ReadmitsSilently);
    }
}

/// A mutant whose write waits count only the members that are online.
struct WaitsOnlyForOnlineMembers;

impl Interceptor for WaitsOnlyForOnlineMembers {
    fn input(&mut self, _: Host, mut input: Input) -> Option<Input> {
        if let Input::Gossip(chinwag_gossip::Input::Write { wait, .. }) = &mut input {
            *wait = Wait::Online;
        }
        Some(input)
    }
}

/// A plan in which Ada writes while Bob and Cleo are shut down.
fn plan_with_ada_alone(wait: WaitFor) -> [Plan; 1] {
    let stops = [BOB, CLEO].map(|host| (6_000, Action::Stop { host }));
    [three_host_plan(stops.into_iter().chain([(8_000, write(ADA, PlannedOp::Add(0), wait))]))]
}

#[test]
#[ignore = "slow"]
fn a_write_wait_that_ignores_stopped_members_is_detected() {
    assert_mutant_detected("counts", &plan_with_ada_alone(WaitFor::Majority), || WaitsOnlyForOnlineMembers);
    assert_mutant_detected("counts", &plan_with_ada_alone(WaitFor::All), || WaitsOnlyForOnlineMembers);
}

#[test]
fn a_majority_write_that_is_lost_with_one_of_three_writers_is_detected() {
    let plan = three_host_plan([
        (6_000, Action::Stop { host: ADA }),
        (6_000, Action::Stop { host: CLEO }),
        (8_000, write(BOB, PlannedOp::Add(0), WaitFor::Majority)),
        (10_000, Action::PowerCut { host: BOB }),
        (11_000, Action::Start { host: ADA, damage: None }),
        (12_000, Action::Evict { host: BOB }),
    ]);
    assert_mutant_detected("majority", &[plan], || WaitsOnlyForOnlineMembers);
}

/// A mutant that reports convergence as soon as the online members agree.
struct ConvergesWithoutOfflineMembers;

impl Interceptor for ConvergesWithoutOfflineMembers {
    fn output(&mut self, _: Host, output: Output) -> Vec<Output> {
        let Output::Event(Event::Gossip(Gossip::Partial { digest, members, .. })) = output else {
            return vec![output];
        };
        vec![Output::Event(Event::Gossip(Gossip::Converged {
            digest,
            members,
            after: Default::default(),
            took: Default::default(),
        }))]
    }
}

#[test]
fn a_convergence_report_that_ignores_stopped_members_is_detected() {
    assert_mutant_detected("counts", &plan_with_ada_alone(WaitFor::Local), || ConvergesWithoutOfflineMembers);
}

/// A mutant that reports no member as alive.
struct HidesLiveMembers;

impl Interceptor for HidesLiveMembers {
    fn output(&mut self, _: Host, output: Output) -> Vec<Output> {
        match output {
            Output::Event(Event::Membership(chinwag_membership::Event::Alive { .. })) => Vec::new(),
            output => vec![output],
        }
    }
}

#[test]
fn a_convergence_report_before_the_report_of_a_live_member_is_detected() {
    assert_mutant_detected("counts", &plan_with_ada_alone(WaitFor::Local), || HidesLiveMembers);
}

/// A mutant that replaces every ttl with this many milliseconds.
struct ReplacesTtl(u64);

impl Interceptor for ReplacesTtl {
    fn input(&mut self, _: Host, mut input: Input) -> Option<Input> {
        if let Input::Gossip(chinwag_gossip::Input::Write { ops, .. }) = &mut input
            && let [Op::Leased { term, .. }] = &mut ops[..]
        {
            *term = LeaseDuration::Ms(self.0);
        }
        Some(input)
    }
}

#[test]
#[ignore = "slow"]
fn an_early_or_missing_expiry_is_detected() {
    let by_ms = 400 * DAY_MS as i64;
    let plans = [three_host_plan([
        (5_000, write(BOB, PlannedOp::Ttl(20_000), WaitFor::Local)),
        (7_000, Action::Clock { host: BOB, by_ms }),
        (17_000, Action::Clock { host: BOB, by_ms: -by_ms }),
    ])];
    // The value expires early, as it would if a wall clock that jumped ahead decided.
    assert_mutant_detected("ttl", &plans, || ReplacesTtl(2_000));
    assert_mutant_detected("ttl", &plans, || ReplacesTtl(TTL_MS_MAX));
}

/// A mutant that drops its DHT tombstones at a restart.
struct DropsTombstones;

impl Interceptor for DropsTombstones {
    fn start(&mut self, _: Host, _: &mut Config, _: &mut Generation, recovered: &mut Recovered) {
        recovered.records.retain(|entry| !entry.is_tombstone());
    }
}

#[test]
fn a_deleted_record_that_returns_is_detected() {
    let plan = three_host_plan([
        (5_000, Action::Put { host: ADA, record: 0 }),
        (6_000, Action::Stop { host: CLEO }),
        (8_000, Action::DeleteRecord { host: ADA, record: 0 }),
        (9_000, Action::Stop { host: ADA }),
        (9_000, Action::Stop { host: BOB }),
        (10_000, Action::Skip { ms: 60 * DAY_MS }),
    ]);
    assert_mutant_detected("records", &[plan], || DropsTombstones);
}

/// A mutant that never reports that sync with a peer is stuck.
struct HidesStuckSync;

impl Interceptor for HidesStuckSync {
    fn output(&mut self, _: Host, output: Output) -> Vec<Output> {
        let is_report = matches!(output, Output::Event(Event::Gossip(Gossip::Stuck { .. })));
        if is_report { Vec::new() } else { vec![output] }
    }
}

#[test]
#[ignore = "slow"]
fn a_node_that_never_reports_a_stuck_sync_is_detected() {
    let plan = three_host_plan([
        (5_000, Action::FullDisk { host: CLEO }),
        (6_000, write(ADA, PlannedOp::Add(0), WaitFor::Local)),
        (80_000, Action::GoodDisk { host: CLEO }),
    ]);
    assert_mutant_detected("lasting-difference", &[plan], || HidesStuckSync);
}
