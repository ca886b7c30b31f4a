//! Mutants: nodes with one broken rule each, which the checker of that rule must detect.

mod causality;

use crate::interceptor::Interceptor;
use crate::observation::Host;
use crate::plan::{
    Action, Attack, DiskPlan, Hostile, LaptopPlan, NetworkPlan, Plan, PlannedOp, StatePlan, Step, Transport,
    WaitFor,
};
use crate::run::{run, run_in};
use crate::world::World;
use crate::world::machine::{keypair, overlay};
use chinwag_base::{Generation, Lane, NodeId};
use chinwag_crdt::{Bundle, Checkpoint, Dot, Dots, Entry, Op, Row, Signer};
use chinwag_gossip::{LogAnswer, Message as Gossip};
use chinwag_membership::{
    Event as Membership, Message, PingReq, PingReqReply, ProbeResult, Profile, Record, Statement, Update,
};
use chinwag_node::wire::{self, Frame};
use chinwag_node::{Config, Event, Input, Output, Recovered, Reply};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A plan for six hosts over TCP, with constant client writes and all kinds of process faults.
fn busy_plan(seed: u64) -> Plan {
    let mut steps = Vec::new();
    let mut push = |at_ms: u64, action: Action| steps.push(Step { at_ms, action });

    for n in 0..240u64 {
        let host = Host((n * 7 % 6) as u32);
        let key = (n % 3) as u32;
        let planned = match n % 6 {
            0 | 1 => PlannedOp::Add(key),
            2 => PlannedOp::Remove(key),
            3 => PlannedOp::Set(key),
            4 => PlannedOp::Increment(key),
            _ => PlannedOp::Tally(key),
        };
        let wait = [WaitFor::Local, WaitFor::Majority, WaitFor::All][n as usize % 3];
        push(5_000 + n * 100, Action::Write { host, ops: vec![planned], wait });
        if n % 8 == 0 {
            push(5_050 + n * 100, Action::Put { host, record: key });
        }
    }

    for (n, at) in (8_000..26_000).step_by(3_000).enumerate() {
        let host = Host(n as u32);
        push(at, Action::Kill { host });
        push(at + 1_500, Action::Start { host, damage: None });
    }

    steps.sort_by_key(|step| step.at_ms);
    Plan {
        seed,
        hosts: 6,
        profile: Profile::Fast,
        heal_ms: 32_000,
        settle_ms: 2_000,
        network: NetworkPlan { latency_us: (1_000, 20_000), ..NetworkPlan::default() },
        disk: DiskPlan::default(),
        state: StatePlan::default(),
        never_restarted: Vec::new(),
        hostile: Vec::new(),
        laptops: LaptopPlan::default(),
        household: None,
        files: None,
        steps,
    }
}

/// The plan [`busy_plan`] with additional steps.
fn busy_plan_with(seed: u64, more: &[(u64, Action)]) -> Plan {
    let mut plan = busy_plan(seed);
    plan.steps.extend(more.iter().map(|(at_ms, action)| Step { at_ms: *at_ms, action: action.clone() }));
    plan.steps.sort_by_key(|step| step.at_ms);
    plan
}

/// Runs the plans with the mutant until `checker` reports a violation.
/// The same plan must pass without the mutant.
#[track_caller]
pub(super) fn assert_mutant_detected<S: Interceptor + 'static>(
    checker: &str,
    plans: &[Plan],
    mutant: impl Fn() -> S,
) {
    let mut caught = BTreeSet::new();
    for plan in plans {
        let unmodified = run(plan);
        assert!(
            unmodified.failed.is_empty(),
            "seed {} fails without a mutant: {:#?}",
            plan.seed,
            unmodified.failed
        );
        let broken = run_in(World::new(plan.clone()).with_interceptor(Box::new(mutant())));
        let seen = broken.failed.iter().find(|violation| violation.checker == checker);
        if let Some(violation) = seen {
            eprintln!("{checker} on seed {}: {}", plan.seed, violation.what);
            return;
        }
        caught.extend(broken.failed.iter().map(|violation| violation.checker));
    }
    panic!("the mutant survived; only {caught:?} noticed anything");
}

fn busy_plans() -> Vec<Plan> {
    (1..=4).map(busy_plan).collect()
}

fn edit_gossip_frame(lane: Lane, bytes: &mut Vec<u8>, change: impl FnOnce(&mut Gossip)) {
    if let Ok(Frame::Gossip(mut message)) = wire::decode(lane, bytes) {
        change(&mut message);
        *bytes = wire::encode(&Frame::Gossip(message));
    }
}

fn bundles_of(message: &mut Gossip) -> Option<&mut Vec<Arc<Bundle>>> {
    match message {
        Gossip::Push { bundles, .. }
        | Gossip::Relay { bundles, .. }
        | Gossip::Chunk { answer: LogAnswer::Bundles { bundles, .. }, .. } => Some(bundles),
        _ => None,
    }
}

/// A mutant that reports an fsync of the replication log as done without writing.
struct SkipsLogFsync;

impl Interceptor for SkipsLogFsync {
    fn output(&mut self, _: Host, output: Output) -> Vec<Output> {
        vec![match output {
            Output::Persist { batch, first, replaced, undo, .. } => {
                Output::Persist { batch, first, rows: Vec::new(), replaced, undo }
            }
            Output::Checkpoint { checkpoint, .. } => {
                let nothing = Checkpoint { position: checkpoint.position, ..Checkpoint::default() };
                Output::Checkpoint { checkpoint: Box::new(nothing), cut: 0 }
            }
            other => other,
        }]
    }
}

/// Plans in which all hosts lose power at once, so that unwritten state is lost.
fn power_cut_plans() -> Vec<Plan> {
    let mut more = Vec::new();
    for n in 0..6 {
        more.push((30_000, Action::PowerCut { host: Host(n) }));
        more.push((30_500, Action::Start { host: Host(n), damage: None }));
    }
    vec![busy_plan_with(1, &more), busy_plan_with(2, &more)]
}

#[test]
#[ignore = "slow"]
fn a_skipped_fsync_of_the_log_is_detected() {
    assert_mutant_detected("acknowledged", &power_cut_plans(), || SkipsLogFsync);
    assert_mutant_detected("set-full", &power_cut_plans(), || SkipsLogFsync);
    assert_mutant_detected("counters", &power_cut_plans(), || SkipsLogFsync);
}

/// A mutant that sends its own writes as soon as their commit begins, when a full disk can still refuse it.
struct SendsBeforeTheWrite;

impl Interceptor for SendsBeforeTheWrite {
    fn output(&mut self, host: Host, output: Output) -> Vec<Output> {
        let mut bundles = Vec::new();
        if let Output::Persist { rows, .. } = &output {
            for row in rows {
                if let Row::Bundle(bundle) = row
                    && bundle.author() == keypair(host).id()
                {
                    bundles.push(bundle.clone());
                }
            }
        }
        if bundles.is_empty() {
            return vec![output];
        }
        let frame = Frame::Gossip(Gossip::Push { bundles, after: Default::default() });
        let to = keypair(Host((host.0 + 1) % 6)).id();
        vec![Output::Send { to, lane: Lane::Gossip, slot: frame.slot(), bytes: wire::encode(&frame) }, output]
    }
}

#[test]
#[ignore = "slow"]
fn a_write_that_is_sent_before_a_full_disk_refuses_it_is_detected() {
    let full_disk =
        [(6_000, Action::FullDisk { host: Host(0) }), (7_500, Action::GoodDisk { host: Host(0) })];
    assert_mutant_detected("set-full", &[busy_plan_with(1, &full_disk)], || SendsBeforeTheWrite);
}

/// A mutant that reports an fsync of DHT records as done without writing.
struct SkipsRecordFsync;

impl Interceptor for SkipsRecordFsync {
    fn output(&mut self, _: Host, output: Output) -> Vec<Output> {
        vec![match output {
            Output::PersistRecords { batch, .. } => Output::PersistRecords { batch, changes: Vec::new() },
            other => other,
        }]
    }
}

#[test]
#[ignore = "slow"]
fn a_skipped_fsync_of_dht_records_is_detected() {
    assert_mutant_detected("records", &power_cut_plans(), || SkipsRecordFsync);
}

/// A mutant that acknowledges entries on arrival instead of after the commit.
#[derive(Default)]
struct AcksOnArrival {
    arrived: BTreeMap<Host, BTreeSet<Dot>>,
}

impl Interceptor for AcksOnArrival {
    fn input(&mut self, host: Host, input: Input) -> Option<Input> {
        if let Input::Frame { lane, bytes, .. } = &input
            && let Ok(Frame::Gossip(Gossip::Push { bundles, .. } | Gossip::Relay { bundles, .. })) =
                wire::decode(*lane, bytes)
        {
            self.arrived.entry(host).or_default().extend(bundles.iter().flat_map(|bundle| bundle.dots()));
        }
        Some(input)
    }

    fn output(&mut self, host: Host, mut output: Output) -> Vec<Output> {
        if let Output::Send { lane: lane @ Lane::Gossip, bytes, .. } = &mut output {
            edit_gossip_frame(*lane, bytes, |message| {
                if let Gossip::Ack { clock } = message {
                    let replicas: BTreeSet<_> = clock.replicas().collect();
                    let arrived = self.arrived.get(&host).into_iter().flatten();
                    for dot in arrived.filter(|dot| replicas.contains(&dot.replica)) {
                        clock.insert(*dot);
                    }
                }
            });
        }
        vec![output]
    }
}

/// A burst of writes with a wait for a majority, and slow disks:
/// many entries have arrived but aren't durable.
#[test]
#[ignore = "slow"]
fn a_premature_acknowledgement_is_detected() {
    let write = || Action::Write { host: Host(5), ops: vec![PlannedOp::Add(7)], wait: WaitFor::Majority };
    let mut more: Vec<(u64, Action)> = (0..200).map(|n| (10_000 + 5 * n, write())).collect();
    more.extend((0..5).map(|n| (9_900, Action::SlowDisk { host: Host(n), fsync_ms: 300 })));
    more.extend((0..5).map(|n| (12_000, Action::GoodDisk { host: Host(n) })));
    assert_mutant_detected(
        "tokens",
        &[busy_plan_with(1, &more), busy_plan_with(2, &more)],
        AcksOnArrival::default,
    );
}

/// A mutant that tells every client waiting with a token that the write has been applied.
struct ConfirmsEveryToken;

impl Interceptor for ConfirmsEveryToken {
    fn output(&mut self, _: Host, output: Output) -> Vec<Output> {
        vec![match output {
            Output::Reply { request, reply: Reply::Visible(Some(false)) } => {
                Output::Reply { request, reply: Reply::Visible(Some(true)) }
            }
            other => other,
        }]
    }
}

#[test]
#[ignore = "slow"]
fn a_node_that_confirms_a_token_before_applying_its_write_is_detected() {
    let side = vec![Host(0), Host(1), Host(2)];
    let partitioned = [(9_000, Action::Partition { side }), (24_000, Action::RestoreAll)];
    assert_mutant_detected(
        "tokens",
        &[busy_plan_with(1, &partitioned), busy_plan_with(2, &partitioned)],
        || ConfirmsEveryToken,
    );
}

/// A mutant that ignores the removals in peers' writes. It also never serves a state transfer, which would
/// repair the damage.
struct IgnoresRemovals;

impl Interceptor for IgnoresRemovals {
    fn input(&mut self, _: Host, mut input: Input) -> Option<Input> {
        let mut is_session = false;
        if let Input::Frame { lane, bytes, .. } = &mut input {
            edit_gossip_frame(*lane, bytes, |message| {
                is_session = matches!(message, Gossip::Open { .. });
                for bundle in bundles_of(message).into_iter().flatten() {
                    let without =
                        |entry: &Arc<Entry>| Arc::new(Entry { removed: Dots::new(), ..Entry::clone(entry) });
                    let entries: Vec<_> = bundle.entries().iter().map(without).collect();
                    // Sign the changed entries with the author's key, so that the node accepts them.
                    let author = (0..6).map(|n| keypair(Host(n))).find(|key| key.id() == bundle.author());
                    let signer = Signer::new(author.expect("a host wrote it"), overlay());
                    *bundle = signer.sign(&entries).remove(0);
                }
            });
        }
        (!is_session).then_some(input)
    }
}

#[test]
#[ignore = "slow"]
fn a_node_that_ignores_its_peers_removals_is_detected() {
    assert_mutant_detected("resurrection", &busy_plans(), || IgnoresRemovals);
}

/// A mutant that never starts an anti-entropy exchange.
struct NoAntiEntropy;

impl Interceptor for NoAntiEntropy {
    fn output(&mut self, _: Host, output: Output) -> Vec<Output> {
        if let Output::Send { lane: lane @ Lane::Bulk, bytes, .. } = &output
            && let Ok(Frame::Gossip(_)) = wire::decode(*lane, bytes)
        {
            return Vec::new();
        }
        vec![output]
    }
}

#[test]
#[ignore = "slow"]
fn without_anti_entropy_replicas_stay_different() {
    assert_mutant_detected("convergence", &busy_plans(), || NoAntiEntropy);
}

/// A mutant that applies each increment twice, like a retry with a new dot.
struct CountsTwice;

impl Interceptor for CountsTwice {
    fn input(&mut self, _: Host, mut input: Input) -> Option<Input> {
        if let Input::Gossip(chinwag_gossip::Input::Write { ops, .. }) = &mut input {
            for op in ops {
                if let Op::Increment { by, .. } = op {
                    *by *= 2;
                }
            }
        }
        Some(input)
    }
}

#[test]
#[ignore = "slow"]
fn a_duplicate_increment_is_detected() {
    assert_mutant_detected("counters", &busy_plans(), || CountsTwice);
}

/// A mutant that reuses dots: every process starts with the host's first generation,
/// on a disk that lost its last rows.
#[derive(Default)]
struct ReusesGeneration {
    first: BTreeMap<Host, Generation>,
}

impl Interceptor for ReusesGeneration {
    fn start(&mut self, host: Host, _: &mut Config, generation: &mut Generation, recovered: &mut Recovered) {
        *generation = *self.first.entry(host).or_insert(*generation);
        let half = recovered.state.rows.len() / 2;
        recovered.state.rows.truncate(half);
    }
}

#[test]
#[ignore = "slow"]
fn a_reused_dot_is_detected() {
    assert_mutant_detected("set-full", &busy_plans(), ReusesGeneration::default);
}

/// A mutant that follows each `Alive` event with the previous one for the same member,
/// which has an older incarnation.
#[derive(Default)]
struct ReportsOldIncarnation {
    last: BTreeMap<(Host, chinwag_base::NodeId), Event>,
}

impl Interceptor for ReportsOldIncarnation {
    fn output(&mut self, host: Host, output: Output) -> Vec<Output> {
        if let Output::Event(Event::Membership(event @ Membership::Alive { id, .. })) = &output {
            let event = Event::Membership(event.clone());
            let before = self.last.insert((host, *id), event.clone());
            return before.into_iter().chain([event]).rev().map(Output::Event).collect();
        }
        vec![output]
    }
}

#[test]
#[ignore = "slow"]
fn a_decreasing_incarnation_is_detected() {
    assert_mutant_detected("incarnations", &busy_plans(), ReportsOldIncarnation::default);
}

/// A mutant whose indirect probes always report a refused connection, and whose threshold for declaring a
/// member down is low.
struct DeclaresDownEarly;

impl Interceptor for DeclaresDownEarly {
    fn start(&mut self, _: Host, config: &mut Config, _: &mut Generation, _: &mut Recovered) {
        config.membership.phi_suspect = 0.2;
        config.membership.phi_down = 0.5;
    }

    fn output(&mut self, _: Host, output: Output) -> Vec<Output> {
        replace_probe_results(ProbeResult::Refused, output)
    }
}

/// Replaces the result of an indirect probe in an outgoing frame with `found`.
fn replace_probe_results(found: ProbeResult, mut output: Output) -> Vec<Output> {
    if let Output::Send { lane: lane @ Lane::Probe, bytes, .. } = &mut output
        && let Ok(Frame::Membership(Message::PingReqReply(mut finding))) = wire::decode(*lane, bytes)
    {
        finding.result = found;
        *bytes = wire::encode(&Frame::Membership(Message::PingReqReply(finding)));
    }
    vec![output]
}

/// A plan over datagrams with some loss and few writes, in which no host is cut off or stopped.
pub(super) fn fault_free_plan(seed: u64, loss: f64) -> Plan {
    let mut plan = busy_plan(seed);
    plan.network = NetworkPlan { loss, transport: Transport::Datagrams, ..plan.network };
    plan.steps.retain(|step| step.action.is_client_op() && step.at_ms < 8_000);
    plan
}

#[test]
#[ignore = "slow"]
fn a_node_that_declares_members_down_too_early_is_detected() {
    assert_mutant_detected("false-death", &[fault_free_plan(1, 0.35), fault_free_plan(2, 0.35)], || {
        DeclaresDownEarly
    });
}

/// A mutant whose indirect probes always report an ack, so that no member is declared down.
struct NeverDeclaresDown;

impl Interceptor for NeverDeclaresDown {
    fn output(&mut self, _: Host, output: Output) -> Vec<Output> {
        replace_probe_results(ProbeResult::Alive, output)
    }
}

/// A plan with one crash, and a minute for its detection.
fn crash_plan(seed: u64) -> Plan {
    let mut plan = fault_free_plan(seed, 0.0);
    plan.steps.push(Step { at_ms: 30_000, action: Action::PowerCut { host: Host(3) } });
    plan.heal_ms = 90_000;
    plan.never_restarted = vec![Host(3)];
    plan
}

#[test]
#[ignore = "slow"]
fn a_node_that_never_declares_a_crashed_member_down_is_detected() {
    assert_mutant_detected("crash-known", &[crash_plan(1), crash_plan(2)], || NeverDeclaresDown);
}

/// A mutant that declares members down without asking other members: each indirect probe request is answered
/// at once with "silent".
#[derive(Default)]
struct SkipsIndirectProbes {
    asked: BTreeMap<Host, Vec<(NodeId, PingReq)>>,
}

impl Interceptor for SkipsIndirectProbes {
    fn input(&mut self, host: Host, input: Input) -> Option<Input> {
        if let Input::Frame { from, lane: lane @ Lane::Probe, bytes } = &input
            && let Ok(Frame::Membership(Message::PingReq(verify))) = wire::decode(*lane, bytes)
        {
            self.asked.entry(host).or_default().push((*from, verify));
        }
        Some(input)
    }

    fn output(&mut self, host: Host, output: Output) -> Vec<Output> {
        let found = ProbeResult::Silent;
        let answer = |(to, PingReq { subject, nonce })| {
            let frame =
                Frame::Membership(Message::PingReqReply(PingReqReply { subject, nonce, result: found }));
            Output::Send { to, lane: Lane::Probe, slot: frame.slot(), bytes: wire::encode(&frame) }
        };
        let asked = self.asked.remove(&host).unwrap_or_default();
        asked.into_iter().map(answer).chain([output]).collect()
    }
}

/// A plan in which two hosts can't reach each other, while all other hosts reach both.
fn broken_link_plan(seed: u64) -> Plan {
    let mut plan = fault_free_plan(seed, 0.0);
    let one = Host(1);
    let other = Host(2);
    for (from, to) in [(one, other), (other, one)] {
        plan.steps.push(Step { at_ms: 10_000, action: Action::Cut { from, to } });
        plan.steps.push(Step { at_ms: 28_000, action: Action::Restore { from, to } });
    }
    plan
}

#[test]
#[ignore = "slow"]
fn a_node_that_declares_a_member_down_without_indirect_probes_is_detected() {
    // In some runs, each suspicion is refuted before the verdict.
    let plans: Vec<Plan> = (1..=6).map(broken_link_plan).collect();
    assert_mutant_detected("false-death", &plans, SkipsIndirectProbes::default);
}

/// A mutant that always advertises the default stall time, however long it was paused.
struct HidesItsStalls;

impl Interceptor for HidesItsStalls {
    fn output(&mut self, host: Host, mut output: Output) -> Vec<Output> {
        if let Output::Send { lane, bytes, .. } = &mut output
            && let Ok(Frame::Membership(mut message)) = wire::decode(*lane, bytes)
        {
            let key = keypair(host);
            let hide = |record: &mut Arc<Record>| {
                if record.id() == key.id() {
                    let usual = Profile::Fast.stall_floor().as_millis() as u32;
                    let statement = Statement { stall_mean_ms: usual, ..record.statement().clone() };
                    *record = Arc::new(Record::sign_statement(&key, record.grant().clone(), statement));
                }
            };

            let updates: &mut [Update] = match &mut message {
                Message::Ping(ping) => &mut ping.updates,
                Message::Ack(ack) => &mut ack.updates,
                Message::Updates(updates) | Message::View(updates) => updates,
                Message::Hello(hello) => {
                    hide(&mut hello.record);
                    &mut []
                }
                _ => return vec![output],
            };
            for update in updates {
                if let Update::Record(record) = update {
                    hide(record);
                }
            }

            *bytes = wire::encode(&Frame::Membership(message));
        }
        vec![output]
    }
}

/// A plan in which one member is paused three times. The first two pauses are too long for its observers to
/// learn from.
fn three_pauses_plan(seed: u64) -> Plan {
    let mut plan = fault_free_plan(seed, 0.0);
    let host = Host(2);
    for (at_ms, lasts_ms) in [(6_000, 10_000), (20_000, 10_000), (45_000, 3_900)] {
        plan.steps.push(Step { at_ms, action: Action::Pause { host } });
        plan.steps.push(Step { at_ms: at_ms + lasts_ms, action: Action::Resume { host } });
    }
    plan.heal_ms = 60_000;
    plan
}

#[test]
#[ignore = "slow"]
fn a_node_that_does_not_advertise_its_stalls_is_detected() {
    assert_mutant_detected("false-death", &[three_pauses_plan(1), three_pauses_plan(2)], || HidesItsStalls);
}

/// A mutant that never dials a member that it considers down.
#[derive(Default)]
struct NeverRedials {
    down: BTreeSet<(Host, NodeId)>,
}

impl Interceptor for NeverRedials {
    fn output(&mut self, host: Host, output: Output) -> Vec<Output> {
        match &output {
            Output::Event(Event::Membership(Membership::Down { id, .. })) => {
                self.down.insert((host, *id));
            }
            Output::Event(Event::Membership(Membership::Alive { id, .. })) => {
                self.down.remove(&(host, *id));
            }
            Output::Dial { peer, .. } if self.down.contains(&(host, *peer)) => return Vec::new(),
            _ => {}
        }
        vec![output]
    }
}

/// A plan with a partition that lasts until the two halves consider each other down.
fn partition_plan(seed: u64) -> Plan {
    let mut plan = fault_free_plan(seed, 0.0);
    let side = vec![Host(0), Host(1), Host(2)];
    plan.steps.push(Step { at_ms: 10_000, action: Action::Partition { side } });
    plan.steps.push(Step { at_ms: 55_000, action: Action::RestoreAll });
    plan.heal_ms = 60_000;
    plan
}

#[test]
#[ignore = "slow"]
fn a_node_that_never_redials_down_members_is_detected() {
    assert_mutant_detected("convergence", &[partition_plan(1), partition_plan(2)], NeverRedials::default);
}

/// A mutant that pads pushed frames beyond the size limit.
struct SendsOversizedFrames;

impl Interceptor for SendsOversizedFrames {
    fn output(&mut self, _: Host, mut output: Output) -> Vec<Output> {
        if let Output::Send { lane: Lane::Gossip, bytes, .. } = &mut output {
            bytes.resize(Lane::Gossip.frame_bytes_max() + 1, 0);
        }
        vec![output]
    }
}

#[test]
#[ignore = "slow"]
fn an_oversized_frame_is_detected() {
    assert_mutant_detected("bounds", &busy_plans()[..1], || SendsOversizedFrames);
}

/// Plans with short logs and a hostile member that is evicted while it runs. Then a correct member restarts.
fn plans_with_attack(attack: Attack) -> [Plan; 2] {
    [1, 3].map(|seed| {
        let host = Host(1);
        let mut plan = busy_plan_with(
            seed,
            &[(33_000, Action::Kill { host }), (33_500, Action::Start { host, damage: None })],
        );
        plan.state.log_bytes = 500;
        plan.heal_ms = 48_000;
        plan.hostile = vec![Hostile { host: Host(5), attacks: vec![attack] }];
        plan.steps.retain(|step| !step.action.hosts().contains(&Host(5)));
        plan
    })
}

/// A mutant that accepts any signature, simulated by re-signing each received bundle of log entries with a
/// valid key.
struct AcceptsAnySignature;

impl Interceptor for AcceptsAnySignature {
    fn input(&mut self, _: Host, mut input: Input) -> Option<Input> {
        if let Input::Frame { lane, bytes, .. } = &mut input {
            edit_gossip_frame(*lane, bytes, |message| {
                for bundle in bundles_of(message).into_iter().flatten() {
                    let author = (0..6).map(|n| keypair(Host(n))).find(|key| key.id() == bundle.author());
                    *bundle = Signer::new(author.unwrap(), overlay()).sign(bundle.entries()).remove(0);
                }
            });
        }
        Some(input)
    }
}

#[test]
#[ignore = "slow"]
fn a_node_that_accepts_forged_entries_is_detected() {
    assert_mutant_detected("authorship", &plans_with_attack(Attack::Forge), || AcceptsAnySignature);
}

/// A mutant that doesn't save the values that a state transfer replaces.
struct DiscardsReplacedValues;

impl Interceptor for DiscardsReplacedValues {
    fn output(&mut self, _: Host, mut output: Output) -> Vec<Output> {
        if let Output::Persist { replaced, .. } = &mut output {
            replaced.clear();
        }
        vec![output]
    }
}

#[test]
#[ignore = "slow"]
fn a_state_transfer_that_drops_values_without_saving_them_is_detected() {
    assert_mutant_detected("erasure", &plans_with_attack(Attack::Erase), || DiscardsReplacedValues);
}

/// A mutant that loses its access list at a restart, and ignores peers' access changes from then on.
#[derive(Default)]
struct ForgetsEvictions(BTreeSet<Host>);

impl Interceptor for ForgetsEvictions {
    fn start(&mut self, host: Host, _: &mut Config, _: &mut Generation, recovered: &mut Recovered) {
        if !std::mem::take(&mut recovered.members.access_changes).is_empty() {
            self.0.insert(host);
        }
    }

    fn input(&mut self, host: Host, input: Input) -> Option<Input> {
        let Input::Frame { lane, bytes, .. } = &input else { return Some(input) };
        let is_ignored = self.0.contains(&host)
            && matches!(wire::decode(*lane, bytes), Ok(Frame::Membership(Message::AccessChanges(_))));
        (!is_ignored).then_some(input)
    }
}

#[test]
#[ignore = "slow"]
fn a_node_that_forgets_an_eviction_after_a_restart_is_detected() {
    assert_mutant_detected("eviction", &plans_with_attack(Attack::Write), ForgetsEvictions::default);
}
