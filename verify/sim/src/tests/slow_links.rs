//! Links on which a frame takes longer than any timeout, and a mutant for each of their checkers.

use super::mutants::{assert_mutant_detected, fault_free_plan};
use crate::interceptor::Interceptor;
use crate::observation::Host;
use crate::plan::{Action, FileOp, FilePlan, NetworkPlan, Plan, PlannedOp, StatePlan, Step, WaitFor};
use crate::run::run;
use crate::swarm::{Overrides, draw};
use chinwag_base::{Lane, NodeId};
use chinwag_dht::{Id, Message};
use chinwag_node::wire::{self, Frame};
use chinwag_node::{Event, Input, Output};
use std::collections::{BTreeMap, BTreeSet};

const HOME: Host = Host(0);
const PUT: Action =
    Action::File { host: HOME, name: 0, op: FileOp::Put { content: 0, ttl_ms: None, pause_ms: 0 } };

/// A plan in which all hosts own each chunk, and a chunk takes this many seconds.
fn slow_plan(
    hosts: u32,
    chunk_s: usize,
    heal_ms: u64,
    steps: impl IntoIterator<Item = (u64, Action)>,
) -> Plan {
    let steps = steps.into_iter().map(|(at_ms, action)| Step { at_ms, action }).collect();
    let network =
        NetworkPlan { latency_us: (39_000, 41_000), bytes_per_second: Some(4_000), ..NetworkPlan::default() };
    let files = FilePlan { owners: 5, chunks_max: None, chunk_bytes: Some(4_000 * chunk_s) };
    let profile = chinwag_membership::Profile::Lan;
    Plan { hosts, profile, heal_ms, network, files: Some(files), steps, ..fault_free_plan(1, 0.0) }
}

/// A mutant that notices only whole frames.
struct IgnoresPartialFrames;

impl Interceptor for IgnoresPartialFrames {
    fn input(&mut self, _: Host, input: Input) -> Option<Input> {
        (!matches!(input, Input::PartialFrame { .. })).then_some(input)
    }
}

#[test]
fn a_verdict_about_a_member_whose_bytes_arrive_is_detected() {
    assert_mutant_detected("arriving-bytes", &[slow_plan(2, 15, 70_000, [(5_000, PUT)])], || {
        IgnoresPartialFrames
    });
}

/// A mutant that answers each offer at once.
#[derive(Default)]
struct AsksEverySender {
    stored: BTreeSet<(Host, Id)>,
    answers: Vec<(Host, NodeId, Message)>,
}

impl Interceptor for AsksEverySender {
    fn input(&mut self, host: Host, input: Input) -> Option<Input> {
        if let Input::Frame { from, lane, bytes } = &input
            && let Ok(Frame::Dht(Message::Offer { rpc, records, .. })) = wire::decode(*lane, bytes)
        {
            let missing = (0..).zip(records.0).filter(|(_, (id, _))| !self.stored.contains(&(host, *id)));
            let positions = missing.map(|(position, _)| position).collect();
            self.answers.push((host, *from, Message::Missing { rpc, positions }));
            return None;
        }
        Some(input)
    }

    fn output(&mut self, host: Host, output: Output) -> Vec<Output> {
        if let Output::PersistRecords { changes, .. } = &output {
            self.stored.extend(changes.iter().map(|(id, _)| (host, *id)));
        }
        let answers = self.answers.extract_if(.., |(at, ..)| *at == host).map(|(_, to, answer)| {
            let frame = Frame::Dht(answer);
            Output::Send { to, lane: Lane::Bulk, slot: frame.slot(), bytes: wire::encode(&frame) }
        });
        answers.chain([output]).collect()
    }
}

#[test]
fn a_returning_member_that_asks_every_owner_is_detected() {
    let host = Host(3);
    let steps =
        [(5_000, Action::Stop { host }), (6_000, PUT), (20_000, Action::Start { host, damage: None })];
    assert_mutant_detected("chunk-copies", &[slow_plan(4, 1, 40_000, steps)], AsksEverySender::default);
}

#[test]
fn a_member_that_vanishes_in_the_middle_of_a_chunk_is_down_within_ten_seconds() {
    for (hosts, host) in [(2, HOME), (2, Host(1)), (3, HOME), (3, Host(1))] {
        let outcome = run(&slow_plan(hosts, 15, 30_000, [(5_000, PUT), (12_000, Action::PowerCut { host })]));
        assert!(outcome.failed.is_empty(), "{:#?}", outcome.failed);
        assert!(outcome.checked["parts of frames"] > 20);
        assert!(matches!(outcome.metrics.all_down_ms[..], [..=10_000]), "{:?}", outcome.metrics.all_down_ms);
    }
}

#[test]
fn a_state_transfer_whose_slice_takes_longer_than_the_timeout_is_not_abandoned() {
    let host = Host(1);
    let write = |n: u32| {
        let ops = (0..100).map(|key| PlannedOp::Set(100 * n + key)).collect();
        (6_000 + u64::from(n) * 100, Action::Write { host: HOME, ops, wait: WaitFor::Local })
    };
    let steps = [(5_000, Action::Stop { host })].into_iter().chain((0..10).map(write));
    let mut plan = slow_plan(2, 1, 70_000, steps.chain([(8_000, Action::Start { host, damage: None })]));
    plan.network.bytes_per_second = Some(1_000);
    plan.state = StatePlan { log_bytes: 1_000, ..StatePlan::default() };
    let outcome = run(&plan);
    assert!(outcome.failed.is_empty(), "{:#?}", outcome.failed);
    assert!(outcome.checked["parts of frames"] > 40, "{:?}", outcome.checked);
    assert_eq!(
        (outcome.exercised.get("transfers"), outcome.exercised.get("exchanges_abandoned")),
        (Some(&1), None)
    );
}

#[test]
fn a_leave_continues_while_its_bytes_arrive() {
    let leave = Action::Leave { host: HOME, force: false };
    let stop = Action::Stop { host: Host(1) };
    let start = Action::Start { host: Host(1), damage: None };
    let steps = [(5_000, stop), (6_000, PUT), (10_000, start), (14_000, leave)];
    let outcome = run(&slow_plan(2, 40, 300_000, steps));
    assert!(outcome.failed.is_empty(), "{:#?}", outcome.failed);
    assert_eq!(outcome.exercised.get("leaves"), Some(&1));
}

/// The plans of the first seeds in which a laptop returns behind a slow link.
fn catch_up_plans() -> impl Iterator<Item = Plan> {
    (0..).map(|seed| draw(seed, &Overrides::default())).filter(|plan| plan.network.slow_host.is_some())
}

#[test]
#[ignore = "slow"]
fn a_laptop_catches_up_behind_a_shared_slow_link() {
    for plan in catch_up_plans().take(6) {
        let outcome = run(&plan);
        assert!(outcome.failed.is_empty(), "seed {}: {:#?}", plan.seed, outcome.failed);
    }
}

/// A mutant that repeats its last request for writes whenever its disk has refused some.
#[derive(Default)]
struct FetchesForAFullDisk {
    last_requests: BTreeMap<Host, (NodeId, u8, Vec<u8>)>,
}

impl Interceptor for FetchesForAFullDisk {
    fn output(&mut self, host: Host, output: Output) -> Vec<Output> {
        if let Output::Send { to, lane, slot, bytes } = &output
            && let Ok(Frame::Gossip(chinwag_gossip::Message::Want(_))) = wire::decode(*lane, bytes)
        {
            self.last_requests.insert(host, (*to, *slot, bytes.clone()));
        }
        if let Output::Event(Event::Gossip(chinwag_gossip::Event::StorageFailed { .. })) = &output
            && let Some((to, slot, bytes)) = self.last_requests.get(&host).cloned()
        {
            return vec![output, Output::Send { to, lane: Lane::Bulk, slot, bytes }];
        }
        vec![output]
    }
}

#[test]
#[ignore = "slow"]
fn a_member_that_keeps_fetching_for_a_full_disk_is_detected() {
    let has_full_disk = |plan: &Plan| plan.has(|action| matches!(action, Action::FullDisk { .. }));
    let plans: Vec<Plan> = catch_up_plans().filter(has_full_disk).take(3).collect();
    assert_mutant_detected("endless-work", &plans, FetchesForAFullDisk::default);
}

/// A mutant that takes every long answer for too slow, and so asks further peers for the same writes.
struct CountsNoBytes;

impl Interceptor for CountsNoBytes {
    fn input(&mut self, _: Host, mut input: Input) -> Option<Input> {
        if let Input::PartialFrame { bytes, .. } = &mut input {
            *bytes = 0;
        }
        Some(input)
    }
}

#[test]
#[ignore = "slow"]
fn a_member_that_asks_several_peers_for_the_same_writes_is_detected() {
    let has_large_values = |action: &Action| matches!(action, Action::Write { ops, .. } if ops[..] == [PlannedOp::Large(60_000)]);
    let plans = catch_up_plans().filter(|plan| plan.hosts > 3 && plan.has(has_large_values));
    assert_mutant_detected("endless-work", &plans.take(6).collect::<Vec<_>>(), || CountsNoBytes);
}
