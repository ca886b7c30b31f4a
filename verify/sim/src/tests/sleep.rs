//! Overlays whose members sleep and wake for hours, on a clean LAN.

use super::mutants::{assert_mutant_detected, fault_free_plan};
use crate::checkers::{Checker, Sleep, TimeLimits};
use crate::interceptor::Interceptor;
use crate::observation::Host;
use crate::plan::{Action, NetworkPlan, Plan, PlannedOp, Step, Transport, WaitFor};
use crate::run::run_observed;
use crate::swarm::decisions;
use crate::world::World;
use chinwag_base::Moment;
use chinwag_gossip::Wait;
use chinwag_membership::{Input as Membership, Profile};
use chinwag_node::{Input, Output, Reply};
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use std::time::Duration;

const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;

fn lan_plan(seed: u64, hosts: u32, mut steps: Vec<Step>) -> Plan {
    steps.sort_by_key(|step| step.at_ms);
    let heal_ms = steps.last().map_or(0, |step| step.at_ms) + 5_000;
    let transport = [Transport::Tcp, Transport::Quic][seed as usize % 2];
    let network = NetworkPlan { transport, latency_us: (200, 5_000), ..NetworkPlan::default() };
    Plan { hosts, profile: Profile::Lan, network, heal_ms, steps, ..fault_free_plan(seed, 0.0) }
}

/// The steps in which `host` sleeps, or is without power, while clients of `other` write.
fn absence(host: Host, other: Host, (from, to): (u64, u64), is_off: bool) -> Vec<Step> {
    let (leave, back) = match is_off {
        true => (Action::PowerCut { host }, Action::Start { host, damage: None }),
        false => (Action::Pause { host }, Action::Resume { host }),
    };
    let mut steps = vec![Step { at_ms: from, action: leave }, Step { at_ms: to, action: back }];
    for (n, at_ms) in [from + 1, from + 2_000, from + 5_000].into_iter().enumerate() {
        let write = Action::Write { host: other, ops: vec![PlannedOp::Set(0)], wait: WaitFor::Online };
        let put = Action::Put { host: other, record: (from % 50) as u32 + n as u32 };
        steps.extend([write, put].map(|action| Step { at_ms, action }));
    }
    steps
}

/// Each host is awake for up to `cycle_ms`, and then absent: for a single stall, a minute or longer.
fn sleeping_overlay(seed: u64, hosts: u32, (begin_ms, end_ms): (u64, u64), cycle_ms: u64) -> Vec<Step> {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let mut steps = Vec::new();
    for host in 0..hosts {
        let mut at = begin_ms + rng.random_range(0..cycle_ms);
        let mut next_stall = 0;
        while at < end_ms {
            let mut lasts = *[4_000, 20_000, MINUTE_MS, rng.random_range(MINUTE_MS..cycle_ms / 2)]
                .choose(&mut rng)
                .unwrap();
            if lasts < MINUTE_MS && std::mem::replace(&mut next_stall, at + 12 * MINUTE_MS) > at {
                lasts = MINUTE_MS;
            }
            let other = Host((host + rng.random_range(1..hosts)) % hosts);
            let back = (at + lasts).min(end_ms + MINUTE_MS);
            steps.extend(absence(Host(host), other, (at, back), rng.random_bool(0.1)));
            at = back + rng.random_range(10_000..cycle_ms);
        }
    }
    steps
}

fn assert_passes(plan: Plan) {
    let hosts = plan.hosts;
    let mut checker = Sleep::new(&TimeLimits::of(&plan));
    let outcome = run_observed(World::new(plan), &mut |_, seen| {
        seen.iter().for_each(|seen| checker.observe(seen, &mut Vec::new()));
    });
    eprintln!("{hosts} members: {:?}, slowest {:?}", checker.coverage(), checker.slowest());
    assert!(outcome.failed.is_empty(), "{hosts} members: {:#?}", outcome.failed);
    assert!(checker.coverage().iter().all(|(_, count)| *count > 0));
}

#[test]
fn two_members_sleep_and_wake_for_ten_minutes() {
    assert_passes(lan_plan(1, 2, sleeping_overlay(1, 2, (10_000, 10 * MINUTE_MS), 3 * MINUTE_MS)));
}

/// No write waits beside the put, and the next regular ping comes only after the put's timeout.
#[test]
fn a_put_goes_on_without_an_owner_that_vanishes_across_a_quiet_link() {
    let client = Host(0);
    let sleeper = Host(1);
    for seed in [0, 1] {
        for metered in [client, sleeper] {
            let steps = [
                (5_000, Action::Meter { host: metered, is_metered: true }),
                (42_000, Action::Pause { host: sleeper }),
                (43_000, Action::Put { host: client, record: 0 }),
                (90_000, Action::Resume { host: sleeper }),
            ];
            assert_passes(lan_plan(seed, 2, steps.map(|(at_ms, action)| Step { at_ms, action }).into()));
        }
    }
}

#[test]
#[ignore = "slow"]
fn small_overlays_sleep_and_wake_for_a_day() {
    for hosts in [2, 3, 10] {
        let seed = u64::from(hosts);
        assert_passes(lan_plan(
            seed,
            hosts,
            sleeping_overlay(seed, hosts, (10_000, 24 * HOUR_MS), HOUR_MS / 2),
        ));
    }
}

#[test]
#[ignore = "slow"]
fn a_hundred_members_sleep_and_wake_for_an_hour() {
    let mut steps = sleeping_overlay(1, 100, (5 * MINUTE_MS, HOUR_MS), 2 * HOUR_MS);
    for host in (10..100).map(Host) {
        steps.push(Step { at_ms: MINUTE_MS, action: Action::Pause { host } });
        steps.push(Step { at_ms: 3 * MINUTE_MS, action: Action::Resume { host } });
    }
    steps.extend(absence(Host(7), Host(50), (4 * MINUTE_MS, 5 * MINUTE_MS - 1), false));
    assert_passes(lan_plan(1, 100, steps));
}

/// A mutant that advertises stalls that it never had.
struct ImaginesStalls;

impl Interceptor for ImaginesStalls {
    fn input(&mut self, _: Host, input: Input) -> Option<Input> {
        Some(match input {
            Input::Wall(wall) if wall.unix_ms() / 1_000 % 20 == 0 => {
                Membership::Stalled { lasted: Duration::from_secs(1) }.into()
            }
            input => input,
        })
    }
}

/// A mutant whose writes wait for a silent member until it is down.
struct WaitsForTheVerdict;

impl Interceptor for WaitsForTheVerdict {
    fn input(&mut self, _: Host, mut input: Input) -> Option<Input> {
        if let Input::Gossip(chinwag_gossip::Input::Write { wait, .. }) = &mut input {
            *wait = Wait::All;
        }
        Some(input)
    }
}

#[test]
fn a_late_verdict_and_a_long_wait_are_detected() {
    let plans = [lan_plan(1, 2, absence(Host(1), Host(0), (70_000, 100_000), false))];
    assert_mutant_detected("sleep", &plans, || ImaginesStalls);
    assert_mutant_detected("sleep", &plans, || WaitsForTheVerdict);
}

/// A mutant whose barriers let each client pass at once.
struct DecidesAtOnce;

impl Interceptor for DecidesAtOnce {
    fn input(&mut self, _: Host, mut input: Input) -> Option<Input> {
        if let Input::Gossip(chinwag_gossip::Input::Barrier { until, .. }) = &mut input {
            *until = Moment::ZERO;
        }
        Some(input)
    }

    fn output(&mut self, _: Host, mut output: Output) -> Vec<Output> {
        if let Output::Reply { reply: Reply::Gossip(chinwag_gossip::Reply::Barrier(result)), .. } =
            &mut output
        {
            *result = Ok(());
        }
        vec![output]
    }
}

#[test]
fn a_condition_or_a_removal_just_after_a_stall_a_sleep_or_a_start_sees_the_missed_choice() {
    for (seed, lasts_ms, is_off) in
        [(0, 25_000, false), (1, 25_000, false), (2, 40_000, false), (3, 8_000, true)]
    {
        for add_clients in [decisions::draw, decisions::draw_returns] {
            let mut plan = lan_plan(seed, 2, absence(Host(1), Host(0), (10_000, 10_000 + lasts_ms), is_off));
            add_clients(&mut plan);
            for step in &mut plan.steps {
                if matches!(step.action, Action::SetDefault { .. } | Action::RemoveChoice { .. }) {
                    step.at_ms = 10_000 + lasts_ms;
                }
            }
            assert_mutant_detected("decisions", &[plan], || DecidesAtOnce);
        }
    }
}

#[test]
fn a_condition_just_after_a_dropout_finds_the_member_with_the_choice() {
    let host = Host(1);
    for (seed, lasts_ms, is_metered) in
        [(0, 9_000, false), (1, 9_000, false), (2, 90_000, false), (3, 90_000, true)]
    {
        let steps = [
            (5_000, Action::Meter { host, is_metered }),
            (10_000, Action::Unplug { host }),
            (11_000, Action::Write { host: Host(0), ops: vec![PlannedOp::Choice(0)], wait: WaitFor::Local }),
            (10_000 + lasts_ms, Action::Plug { host }),
            (10_000 + lasts_ms, Action::SetDefault { host, choice: 0 }),
        ];
        let plan = lan_plan(seed, 2, steps.map(|(at_ms, action)| Step { at_ms, action }).into());
        assert_mutant_detected("searches", &[plan], || DecidesAtOnce);
    }
}
