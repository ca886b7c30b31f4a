//! The scenes of a household, and the mutants that their checkers must detect.

use super::lan::Drops;
use super::mutants::{assert_mutant_detected, fault_free_plan};
use crate::checkers::{MEMBER_CHECKERS, reunion};
use crate::interceptor::Interceptor;
use crate::observation::Host;
use crate::plan::{Action, HouseholdPlan, NetworkPlan, Plan, PlannedOp, Step, WaitFor};
use crate::run::{Outcome, run};
use crate::swarm::{Overrides, draw};
use crate::world::machine::keypair;
use chinwag_membership::{Event as Membership, Message, Profile, Update};
use chinwag_node::wire::{self, Frame};
use chinwag_node::{Event, Input, Output};

const SERVER: Host = Host(0);
const LAPTOP: Host = Host(1);
const OTHER_LAPTOP: Host = Host(2);

/// A plan over TCP on a LAN, whose steps have times in seconds. The faults end at `heal_s`.
fn plan(hosts: u32, household: HouseholdPlan, steps: Vec<(u64, Action)>, heal_s: u64) -> Plan {
    Plan {
        hosts,
        profile: Profile::Lan,
        network: NetworkPlan { latency_us: (200, 5_000), ..NetworkPlan::default() },
        household: Some(household),
        heal_ms: heal_s * 1_000,
        steps: steps.into_iter().map(|(at_s, action)| Step { at_ms: at_s * 1_000, action }).collect(),
        ..fault_free_plan(1, 0.0)
    }
}

fn isolated_laptops() -> HouseholdPlan {
    HouseholdPlan { isolated: vec![LAPTOP, OTHER_LAPTOP], ..HouseholdPlan::default() }
}

fn start(host: Host) -> Action {
    Action::Start { host, damage: None }
}

/// Two clients wait for all members, one of them with a timeout.
fn waiting_clients(at_s: u64) -> Vec<(u64, Action)> {
    vec![(at_s, Action::Write { host: LAPTOP, ops: vec![PlannedOp::Add(0)], wait: WaitFor::All }); 2]
}

/// Only the server sees the second laptop fall asleep. Then the first one starts.
fn morning() -> Plan {
    let steps = vec![
        (10, Action::Stop { host: LAPTOP }),
        (15, Action::Unplug { host: OTHER_LAPTOP }),
        (15, Action::Pause { host: OTHER_LAPTOP }),
        (45, start(LAPTOP)),
    ];
    plan(3, HouseholdPlan::default(), steps, 55)
}

fn reboot(household: HouseholdPlan, end: Action) -> Plan {
    let steps = [vec![(20, end), (35, start(SERVER))], waiting_clients(100)].concat();
    plan(3, household, steps, 112)
}

/// The server, which can't dial the laptop, is cut off for 100 s. The other members lose power meanwhile.
fn outage() -> Plan {
    let mut steps = vec![(20, Action::Unplug { host: SERVER })];
    steps.extend((2..6).map(|n| (35, Action::PowerCut { host: Host(n) })));
    steps.push((120, Action::Plug { host: SERVER }));
    steps.extend(waiting_clients(181));
    plan(6, HouseholdPlan { firewalled: vec![LAPTOP], ..HouseholdPlan::default() }, steps, 193)
}

fn dropouts(hosts: u32, household: HouseholdPlan, host: Host) -> Plan {
    let dropout = |at_s| [(at_s, Action::Unplug { host }), (at_s + 4, Action::Plug { host })];
    plan(hosts, household, [20, 35, 50, 65].into_iter().flat_map(dropout).collect(), 75)
}

#[track_caller]
fn assert_passes(plan: &Plan) -> Outcome {
    let outcome = run(plan);
    assert!(outcome.failed.is_empty(), "seed {}: {:#?}", plan.seed, outcome.failed);
    outcome
}

#[test]
fn relayed_laptops_meet_again_after_their_relay_has_rebooted() {
    let behind_nats = HouseholdPlan {
        is_across_internet: true,
        firewalled: vec![LAPTOP, OTHER_LAPTOP],
        ..HouseholdPlan::default()
    };
    for household in [isolated_laptops(), behind_nats] {
        for end in [Action::Stop { host: SERVER }, Action::Kill { host: SERVER }] {
            let outcome = assert_passes(&reboot(household.clone(), end));
            assert_eq!(outcome.checked["pairs that had to meet through a neighbour"], 2);
        }
    }
}

#[test]
fn a_wifi_that_returns_seconds_after_each_waking_is_blamed_on_no_member() {
    let host = LAPTOP;
    let nap = |at_s| {
        [
            (at_s, Action::Unplug { host }),
            (at_s, Action::Pause { host }),
            (at_s + 32, Action::Wake { host }),
            (at_s + 35, Action::Plug { host }),
        ]
    };
    let steps = [10, 55, 100].into_iter().flat_map(nap).collect();
    let outcome = assert_passes(&plan(2, HouseholdPlan::default(), steps, 145));
    assert_eq!(outcome.exercised.get("links_unstable"), None);
}

#[test]
fn dropouts_of_the_only_peer_or_of_a_relay_pass_all_checkers() {
    assert_passes(&dropouts(2, HouseholdPlan::default(), LAPTOP));
    assert_passes(&dropouts(3, isolated_laptops(), SERVER));
    assert_passes(&dropouts(4, isolated_laptops(), SERVER));
}

#[test]
fn a_laptop_returns_from_behind_a_portal() {
    let steps = vec![(10, Action::Portal { host: LAPTOP }), (25, Action::Plug { host: LAPTOP })];
    let outcome = assert_passes(&plan(3, HouseholdPlan::default(), steps, 90));
    assert!(outcome.exercised.contains_key("dials_refused_by_portal"));
    assert_eq!(outcome.checked[reunion::APPLIED], 6);
}

#[test]
fn a_laptop_gets_the_address_of_a_sleeping_one() {
    let mut plan = morning();
    let swap = Action::SwapAddresses { one: LAPTOP, other: OTHER_LAPTOP };
    plan.steps.insert(3, Step { at_ms: 40_000, action: swap });
    assert!(assert_passes(&plan).exercised.contains_key("dials_answered_by_another_member"));
}

#[test]
#[ignore = "slow"]
fn each_checker_applies_in_most_household_seeds() {
    let households = Overrides { households: true, ..Overrides::default() };
    let outcomes: Vec<Outcome> = (0..12).map(|seed| assert_passes(&draw(seed, &households))).collect();
    for (checker, applied) in MEMBER_CHECKERS {
        let seeds = outcomes.iter().filter(|outcome| outcome.checked[applied] > 0).count();
        assert!(seeds >= 6, "{checker} applied in only {seeds} seeds");
    }
}

/// A mutant that sends the records of absent members as if it knew them to be alive.
struct VouchesForAbsentMembers;

impl Interceptor for VouchesForAbsentMembers {
    fn output(&mut self, _: Host, mut output: Output) -> Vec<Output> {
        if let Output::Send { lane, bytes, .. } = &mut output
            && let Ok(Frame::Membership(Message::View(mut updates))) = wire::decode(*lane, bytes)
        {
            for update in &mut updates {
                if let Update::Offline { record, .. } = update {
                    *update = Update::Record(record.clone());
                }
            }
            *bytes = wire::encode(&Frame::Membership(Message::View(updates)));
        }
        vec![output]
    }
}

#[test]
fn a_member_that_vouches_for_a_sleeping_laptop_is_detected() {
    assert_mutant_detected("false-life", &[morning()], || VouchesForAbsentMembers);
}

#[test]
fn laptops_that_never_meet_through_their_relay_are_detected() {
    let plan = reboot(isolated_laptops(), Action::Stop { host: SERVER });
    assert_mutant_detected("reunion", &[plan], || {
        Drops(|output| matches!(output, Output::DialThrough { .. }))
    });
}

/// A mutant that doesn't dial an absent member for a client. It can't be told from an idle dial, so the
/// mutant makes none while a client waits.
#[derive(Default)]
struct DialsOnlyWhenIdle {
    open_writes: usize,
}

impl Interceptor for DialsOnlyWhenIdle {
    fn input(&mut self, _: Host, input: Input) -> Option<Input> {
        self.open_writes += usize::from(matches!(input, Input::Gossip(chinwag_gossip::Input::Write { .. })));
        Some(input)
    }

    fn output(&mut self, _: Host, output: Output) -> Vec<Output> {
        match output {
            Output::Dial { .. } if self.open_writes > 0 => return Vec::new(),
            Output::Reply { .. } => self.open_writes = self.open_writes.saturating_sub(1),
            _ => {}
        }
        vec![output]
    }
}

#[test]
fn a_wait_that_does_not_dial_an_absent_member_is_detected() {
    // In some seeds the server's turn comes before the client.
    let plans: Vec<Plan> = (1..=4).map(|seed| Plan { seed, ..outage() }).collect();
    assert_mutant_detected("reunion", &plans, DialsOnlyWhenIdle::default);
}

/// A mutant whose warnings of an unstable link name the server.
struct BlamesTheServer;

impl Interceptor for BlamesTheServer {
    fn output(&mut self, _: Host, mut output: Output) -> Vec<Output> {
        if let Output::Event(Event::Membership(Membership::LinkUnstable { id, .. })) = &mut output {
            *id = keypair(SERVER).id();
        }
        vec![output]
    }
}

/// A mutant that ignores all frames for four seconds in twenty, and takes that for dropouts of its link.
#[derive(Default)]
struct IgnoresAllPeers {
    is_deaf: bool,
}

impl Interceptor for IgnoresAllPeers {
    fn input(&mut self, _: Host, input: Input) -> Option<Input> {
        match &input {
            Input::Wall(wall) => self.is_deaf = wall.unix_ms() / 1_000 % 20 >= 16,
            Input::Frame { .. } if self.is_deaf => return None,
            _ => {}
        }
        Some(input)
    }
}

#[test]
fn a_member_that_blames_itself_without_a_fault_is_detected() {
    assert_mutant_detected("blame", &[dropouts(3, HouseholdPlan::default(), LAPTOP)], || BlamesTheServer);
    let calm = plan(3, HouseholdPlan::default(), Vec::new(), 45);
    assert_mutant_detected("blame", &[calm], IgnoresAllPeers::default);
}
