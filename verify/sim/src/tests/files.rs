//! Files: seeds that must pass, and a mutant for each way in which collection can go wrong.

use super::mutants::{assert_mutant_detected, fault_free_plan};
use crate::interceptor::Interceptor;
use crate::observation::{Damage, Host};
use crate::plan::{Action, FileOp, FilePlan, NetworkPlan, Plan, Step};
use crate::run::run;
use crate::swarm::{Overrides, draw};
use crate::world::files::{IMPORTED_KEY, decode_manifest};
use chinwag_base::{Generation, Key, RequestId, ReservedPrefix};
use chinwag_crdt::{Clock, Dot, Op};
use chinwag_dht::{
    BlobDisk, Change, Input as Dht, Message, PinState, PinStates, PutResult, RecordOp, Refusal, Want,
};
use chinwag_gossip::{Event as GossipEvent, Input as Gossip, Wait};
use chinwag_node::wire::{self, Frame};
use chinwag_node::{Config, Event, Input, Output, Recovered};
use std::collections::{BTreeMap, BTreeSet};

const DAY_MS: u64 = 24 * 3_600 * 1_000;
const ADA: Host = Host(0);
const BOB: Host = Host(1);

/// A plan for two hosts on a good network. All faults end three seconds after the last step.
fn two_host_plan(steps: impl IntoIterator<Item = (u64, Action)>) -> Plan {
    let steps: Vec<Step> = steps.into_iter().map(|(at_ms, action)| Step { at_ms, action }).collect();
    let heal_ms = steps.last().map_or(0, |step| step.at_ms) + 3_000;
    let network = NetworkPlan::default();
    let files = Some(FilePlan { owners: 2, chunks_max: None, chunk_bytes: None });
    Plan { hosts: 2, heal_ms, network, files, steps, ..fault_free_plan(1, 0.0) }
}

fn by_ada(name: u32, op: FileOp) -> Action {
    Action::File { host: ADA, name, op }
}

fn put(name: u32, pause_ms: u64) -> Action {
    by_ada(name, FileOp::Put { content: 0, ttl_ms: None, pause_ms })
}

/// The versions of files, as a mutant learns them from the writes that the nodes apply.
#[derive(Default)]
struct SeenVersions {
    pins: BTreeMap<Key, Dot>,
    /// The pins of the versions that each host has seen named.
    named: BTreeSet<(Host, Dot)>,
}

impl SeenVersions {
    fn observe(&mut self, host: Host, output: &Output) {
        if let Output::Event(Event::Gossip(GossipEvent::Applied { change, .. })) = output
            && let (Some(ReservedPrefix::Files), Some(dot)) =
                (ReservedPrefix::of(change.key.as_str()), change.dot)
        {
            let pin = *self.pins.entry(change.key.clone()).or_insert(dot);
            if dot != pin {
                self.named.insert((host, pin));
            }
        }
    }

    /// The input that releases all pins but the `held` ones.
    fn release_except(&self, held: impl Iterator<Item = Dot>) -> Input {
        let mut clock = Clock::new();
        self.pins.values().for_each(|pin| _ = clock.insert(*pin));
        Dht::Pins(PinStates::new(clock, held.map(|pin| (pin, PinState::Held)).collect())).into()
    }

    fn deletions(&self) -> impl Iterator<Item = Op> + '_ {
        self.pins.keys().map(|key| Op::Delete { key: key.clone(), kind: None })
    }
}

/// A mutant that collects the chunks of every file whose name it lacks.
#[derive(Default)]
struct CollectsAbsentNames(SeenVersions);

impl Interceptor for CollectsAbsentNames {
    fn input(&mut self, host: Host, input: Input) -> Option<Input> {
        let named = self.0.named.iter().filter(|(at, _)| *at == host).map(|(_, pin)| *pin);
        let is_review = matches!(input, Input::Wall(_)) && !self.0.pins.is_empty();
        Some(if is_review { self.0.release_except(named) } else { input })
    }

    fn output(&mut self, host: Host, output: Output) -> Vec<Output> {
        self.0.observe(host, &output);
        vec![output]
    }
}

#[test]
fn collecting_because_a_name_is_absent_is_detected() {
    let plan = two_host_plan([(3_000, put(0, 1_000))]);
    assert_mutant_detected("chunks", &[plan], CollectsAbsentNames::default);
}

/// A mutant that doesn't attach a new pin to chunks that exist. Its owners trust the pins alone.
#[derive(Default)]
struct ReusesFirstPin(Option<Dot>);

impl Interceptor for ReusesFirstPin {
    fn start(
        &mut self,
        host: Host,
        config: &mut Config,
        generation: &mut Generation,
        recovered: &mut Recovered,
    ) {
        IgnoresManifests.start(host, config, generation, recovered);
    }

    fn input(&mut self, _: Host, mut input: Input) -> Option<Input> {
        if let Input::Dht(Dht::Request { op: RecordOp::PutChunk { pin, .. }, .. }) = &mut input {
            *pin = *self.0.get_or_insert(*pin);
        }
        Some(input)
    }
}

#[test]
fn a_put_of_shared_chunks_without_its_own_pin_is_detected() {
    let plan = two_host_plan([(3_000, put(0, 0)), (4_000, put(1, 0)), (5_000, by_ada(0, FileOp::Purge))]);
    assert_mutant_detected("chunks", &[plan], ReusesFirstPin::default);
}

#[test]
fn an_undo_without_its_own_pin_is_detected() {
    let undo = by_ada(0, FileOp::Undo { pause_ms: 0 });
    let plan = two_host_plan([(3_000, put(0, 0)), (4_000, by_ada(0, FileOp::Remove)), (5_000, undo)]);
    assert_mutant_detected("chunks", &[plan], ReusesFirstPin::default);
}

/// A mutant that collects a file as soon as its wall clock hides the name.
#[derive(Default)]
struct TrustsWallClock {
    versions: SeenVersions,
    has_hidden: BTreeSet<Host>,
}

impl Interceptor for TrustsWallClock {
    fn input(&mut self, host: Host, input: Input) -> Option<Input> {
        let releases = matches!(input, Input::Wall(_)) && self.has_hidden.contains(&host);
        Some(if releases { self.versions.release_except(std::iter::empty()) } else { input })
    }

    fn output(&mut self, host: Host, output: Output) -> Vec<Output> {
        self.versions.observe(host, &output);
        if let Output::Event(Event::Gossip(GossipEvent::VisibilityChanged { .. })) = output {
            self.has_hidden.insert(host);
        }
        vec![output]
    }
}

#[test]
fn collecting_by_a_wrong_clock_is_detected() {
    let put = by_ada(0, FileOp::Put { content: 0, ttl_ms: Some(DAY_MS), pause_ms: 0 });
    let jumps = [(5_000, 2 * DAY_MS as i64), (9_000, -2 * DAY_MS as i64)];
    let jumps =
        jumps.into_iter().flat_map(|(at, by_ms)| [ADA, BOB].map(|host| (at, Action::Clock { host, by_ms })));
    let plan = two_host_plan([(3_000, put)].into_iter().chain(jumps));
    assert_mutant_detected("chunks", &[plan], TrustsWallClock::default);
}

/// A mutant whose import replaces the files' keys too.
#[derive(Default)]
struct ImportsOverFiles(SeenVersions);

impl Interceptor for ImportsOverFiles {
    fn input(&mut self, _: Host, mut input: Input) -> Option<Input> {
        if let Input::Gossip(Gossip::Write { ops, .. }) = &mut input
            && ops.iter().any(|op| op.key().as_str() == IMPORTED_KEY)
        {
            ops.extend(self.0.deletions());
        }
        Some(input)
    }

    fn output(&mut self, host: Host, output: Output) -> Vec<Output> {
        self.0.observe(host, &output);
        vec![output]
    }
}

#[test]
fn an_import_that_deletes_files_is_detected() {
    let plan = two_host_plan([(3_000, put(0, 0)), (5_000, Action::Import { host: BOB })]);
    assert_mutant_detected("chunks", &[plan], ImportsOverFiles::default);
}

/// A mutant that ends the uploads of its earlier process without asking the other members.
#[derive(Default)]
struct EndsUploadsAtStart {
    versions: SeenVersions,
    restarted: Option<Host>,
}

impl Interceptor for EndsUploadsAtStart {
    fn start(&mut self, host: Host, _: &mut Config, _: &mut Generation, _: &mut Recovered) {
        self.restarted = (!self.versions.pins.is_empty()).then_some(host);
    }

    fn input(&mut self, host: Host, input: Input) -> Option<Input> {
        if input == Input::Tick && self.restarted.take_if(|restarted| *restarted == host).is_some() {
            let request = RequestId(0);
            let ops = self.versions.deletions().collect();
            return Some(
                Gossip::Write { request, ops, wait: Wait::Local, wait_until: None, has_undo: false }.into(),
            );
        }
        Some(input)
    }

    fn output(&mut self, host: Host, output: Output) -> Vec<Output> {
        self.versions.observe(host, &output);
        vec![output]
    }
}

/// Ada's backup has all chunks and lacks the name. Bob has the name, but his disk has taken no chunks.
/// He is away for longer than Ada waits for a connected member.
#[test]
fn a_restored_writer_that_ends_its_finished_upload_is_detected() {
    let plan = two_host_plan([
        (2_000, Action::ReadOnlyDisk { host: BOB }),
        (3_000, put(0, 1_000)),
        (7_500, Action::Snapshot { host: ADA }),
        (10_000, Action::Stop { host: BOB }),
        (11_000, Action::Kill { host: ADA }),
        (12_000, Action::Start { host: ADA, damage: Some(Damage::RolledBack) }),
        (30_000, Action::Start { host: BOB, damage: None }),
    ]);
    assert_mutant_detected("chunks", &[plan], EndsUploadsAtStart::default);
}

/// A mutant that leaves deleted chunks on Bob's disk.
struct KeepsChunks;

impl Interceptor for KeepsChunks {
    fn output(&mut self, host: Host, mut output: Output) -> Vec<Output> {
        if let (BOB, Output::PersistRecords { changes, .. }) = (host, &mut output) {
            changes.retain(|(_, change)| *change != Change::Delete);
        }
        vec![output]
    }
}

#[test]
fn chunks_that_an_absent_member_keeps_after_a_purge_are_detected() {
    let purge = by_ada(0, FileOp::Purge);
    let plan = two_host_plan([(3_000, put(0, 0)), (5_000, Action::Stop { host: BOB }), (7_000, purge)]);
    assert_mutant_detected("chunks", &[plan], || KeepsChunks);
}

/// A mutant that reports its handoffs as finished while they run.
struct ReportsHandoffsEarly;

impl Interceptor for ReportsHandoffsEarly {
    fn output(&mut self, _: Host, mut output: Output) -> Vec<Output> {
        if let Output::Send { lane, bytes, .. } = &mut output
            && let Ok(Frame::Dht(Message::HandoffReport(mut report))) = wire::decode(*lane, bytes)
        {
            report.progress = Default::default();
            *bytes = wire::encode(&Frame::Dht(Message::HandoffReport(report)));
        }
        vec![output]
    }
}

/// Bob returns with a slow disk after Ada has put a file.
#[test]
fn a_wait_that_ends_during_a_handoff_is_detected() {
    let mut plan = two_host_plan([
        (3_000, Action::Stop { host: BOB }),
        (4_000, put(0, 0)),
        (20_000, Action::Start { host: BOB, damage: None }),
        (35_000, Action::Snapshot { host: ADA }),
    ]);
    plan.seed = 3;
    plan.disk.fsync_us = (1_500_000, 1_500_000);
    assert_mutant_detected("counts", &[plan], || ReportsHandoffsEarly);
}

/// A mutant that confirms a copy from its index, without reading it.
struct TrustsItsIndex;

impl Interceptor for TrustsItsIndex {
    fn output(&mut self, _: Host, mut output: Output) -> Vec<Output> {
        if let Output::Send { lane, bytes, .. } = &mut output
            && let Ok(Frame::Dht(Message::Get { rpc, key, want: Want::Verified })) =
                wire::decode(*lane, bytes)
        {
            *bytes = wire::encode(&Frame::Dht(Message::Get { rpc, key, want: Want::Digest }));
        }
        vec![output]
    }
}

/// Bob's clock is a year ahead when he leaves with the last good copy of a file that expires in a day.
#[test]
fn a_leave_that_counts_a_damaged_copy_is_detected() {
    let plan = two_host_plan([
        (3_000, by_ada(0, FileOp::Put { content: 0, ttl_ms: Some(DAY_MS), pause_ms: 0 })),
        (5_000, Action::Clock { host: BOB, by_ms: 365 * DAY_MS as i64 }),
        (8_000, Action::DamageChunks { host: ADA, spared: BOB }),
        (8_000, Action::Leave { host: BOB, force: false }),
    ]);
    assert_mutant_detected("chunks", &[plan], || TrustsItsIndex);
}

/// A mutant that takes the chunks on an absent disk for lost, and never finds them again.
#[derive(Default)]
struct TakesAbsentForGone {
    /// The hosts at which a read has failed.
    given_up: BTreeSet<Host>,
}

impl Interceptor for TakesAbsentForGone {
    fn input(&mut self, host: Host, input: Input) -> Option<Input> {
        match input {
            Input::Dht(Dht::BlobDisk { .. }) => None,
            Input::Dht(Dht::Loaded { load, blob }) if blob.is_err() || self.given_up.contains(&host) => {
                self.given_up.insert(host);
                Some(Dht::Loaded { load, blob: Ok(None) }.into())
            }
            input => Some(input),
        }
    }
}

/// Ada has the only copy of a file. Her disk is away just as Bob returns, and she leaves afterwards.
#[test]
fn a_leave_that_has_given_up_an_absent_disk_is_detected() {
    let plan = two_host_plan([
        (2_000, Action::Kill { host: BOB }),
        (10_000, put(0, 0)),
        (14_000, Action::AbsentDisk { host: ADA }),
        (14_000, Action::Start { host: BOB, damage: None }),
        (19_000, Action::GoodDisk { host: ADA }),
        (22_000, Action::Leave { host: ADA, force: false }),
    ]);
    assert_mutant_detected("chunks", &[plan], TakesAbsentForGone::default);
}

/// A mutant that starts on a lost store as if it were a new member.
struct IgnoresItsLoss;

impl Interceptor for IgnoresItsLoss {
    fn input(&mut self, _: Host, input: Input) -> Option<Input> {
        // Each start has this input.
        Some(if let Input::Dht(Dht::DiskSpace { .. }) = input { Input::AcceptLoss } else { input })
    }
}

#[test]
fn a_member_that_denies_a_lost_name_is_detected() {
    let plan = two_host_plan([
        (3_000, put(0, 0)),
        (6_000, Action::Kill { host: ADA }),
        (6_000, Action::Kill { host: BOB }),
        (7_000, Action::Start { host: BOB, damage: Some(Damage::Wiped) }),
        (10_000, Action::Start { host: ADA, damage: None }),
    ]);
    assert_mutant_detected("denial", &[plan], || IgnoresItsLoss);
}

#[test]
fn an_interrupted_put_leaves_no_chunks_after_a_restart_or_an_eviction() {
    let put =
        Action::File { host: BOB, name: 0, op: FileOp::Put { content: 0, ttl_ms: None, pause_ms: 1_000 } };
    let restart = Action::Start { host: BOB, damage: None };
    for (hosts, then) in [(2, restart.clone()), (3, restart), (3, Action::Evict { host: BOB })] {
        let steps = [(3_000, put.clone()), (6_000, Action::Kill { host: BOB }), (7_000, then)];
        let outcome = run(&Plan { hosts, ..two_host_plan(steps) });
        assert!(outcome.failed.is_empty(), "{:#?}", outcome.failed);
        assert!(outcome.exercised["chunk_copies_deleted"] >= 2);
    }
}

#[test]
fn the_only_member_keeps_the_chunks_of_an_interrupted_put() {
    let op = FileOp::Put { content: 0, ttl_ms: None, pause_ms: 1_000 };
    let own = two_host_plan([
        (2_000, Action::Evict { host: BOB }),
        (3_000, by_ada(0, op)),
        (6_000, Action::Kill { host: ADA }),
        (7_000, Action::Start { host: ADA, damage: None }),
    ]);
    let of_evicted = two_host_plan([
        (3_000, Action::File { host: BOB, name: 0, op }),
        (6_000, Action::Kill { host: BOB }),
        (7_000, Action::Evict { host: BOB }),
    ]);
    for plan in [own, of_evicted] {
        let outcome = run(&plan);
        assert!(outcome.failed.is_empty(), "{:#?}", outcome.failed);
        assert_eq!(outcome.exercised.get("chunk_copies_deleted"), None);
    }
}

#[test]
fn a_plan_with_slow_links_keeps_its_late_steps() {
    let plan = draw(108_925, &Overrides { files: true, ..Overrides::default() });
    for name in 0..3 {
        assert!(
            plan.has(|action| matches!(action, Action::File { name: put, .. } if *put == name)),
            "{name}"
        );
    }
}

#[test]
#[ignore = "slow"]
fn the_first_seeds_with_files_pass() {
    for seed in 0..4 {
        let outcome = run(&draw(seed, &Overrides { files: true, ..Overrides::default() }));
        assert!(outcome.failed.is_empty(), "seed {seed}: {:#?}", outcome.failed);
    }
}

/// A mutant that trusts the pins alone.
struct IgnoresManifests;

impl Interceptor for IgnoresManifests {
    fn start(&mut self, _: Host, config: &mut Config, _: &mut Generation, _: &mut Recovered) {
        config.decode_manifest = |_| None;
    }
}

/// Ada repeats a put while Bob is off, and is metered when he returns, so he gets no new pin.
#[test]
fn collecting_a_chunk_whose_new_pin_has_not_arrived_is_detected() {
    let plan = two_host_plan([
        (2_000, by_ada(0, FileOp::Put { content: 10, ttl_ms: None, pause_ms: 0 })),
        (3_000, put(0, 0)),
        (4_000, Action::Stop { host: BOB }),
        (6_000, put(0, 0)),
        (7_000, put(0, 0)),
        (8_000, Action::Meter { host: ADA, is_metered: true }),
        (9_000, Action::Start { host: BOB, damage: None }),
        (12_000, Action::Meter { host: ADA, is_metered: false }),
    ]);
    assert_mutant_detected("chunks", &[plan], || IgnoresManifests);
}

/// A mutant that ignores the manifest of the content 0, whose file is removed.
struct IgnoresRemovedManifest;

impl Interceptor for IgnoresRemovedManifest {
    fn start(&mut self, _: Host, config: &mut Config, _: &mut Generation, _: &mut Recovered) {
        config.decode_manifest = |blob| decode_manifest(blob).filter(|_| !blob.ends_with(b" 0"));
    }
}

/// Ada repeats a put while Bob is off, and then replaces or removes the file by mistake.
#[test]
fn collecting_a_chunk_of_a_version_that_can_be_restored_is_detected() {
    for mistake in [FileOp::Put { content: 20, ttl_ms: None, pause_ms: 0 }, FileOp::Remove] {
        let plan = two_host_plan([
            (2_000, by_ada(0, FileOp::Put { content: 10, ttl_ms: None, pause_ms: 0 })),
            (3_000, put(0, 0)),
            (4_000, Action::Stop { host: BOB }),
            (6_000, put(0, 0)),
            (7_000, put(0, 0)),
            (8_000, by_ada(0, mistake)),
            (9_000, Action::Start { host: BOB, damage: None }),
        ]);
        assert_mutant_detected("chunks", &[plan], || IgnoresRemovedManifest);
    }
}

/// While Bob's disk has this fault, Ada purges one file and changes another. Then they are left alone.
fn plan_with_lasting_fault(fault: Action) -> Plan {
    let mut plan = two_host_plan([
        (2_000, by_ada(1, FileOp::Put { content: 10, ttl_ms: None, pause_ms: 0 })),
        (3_000, put(0, 0)),
        (5_000, fault),
        (7_000, by_ada(1, FileOp::Purge)),
        (8_000, by_ada(0, FileOp::Put { content: 1, ttl_ms: None, pause_ms: 0 })),
        (255_000, Action::GoodDisk { host: BOB }),
    ]);
    plan.heal_ms += 60_000;
    plan
}

/// A mutant that asks for the bytes of each chunk whose pin it would refuse.
struct AsksForAllBytes;

impl Interceptor for AsksForAllBytes {
    fn output(&mut self, _: Host, mut output: Output) -> Vec<Output> {
        if let Output::Send { lane, bytes, .. } = &mut output
            && let Ok(Frame::Dht(Message::PutReply { rpc, result })) = wire::decode(*lane, bytes)
            && matches!(result, PutResult::Refused(Refusal::Unneeded | Refusal::Full))
        {
            *bytes = wire::encode(&Frame::Dht(Message::BlobMissing { rpc }));
        }
        vec![output]
    }
}

#[test]
#[ignore = "slow"]
fn a_purged_file_that_is_sent_again_and_again_is_detected() {
    let plan = plan_with_lasting_fault(Action::FullDisk { host: BOB });
    assert_mutant_detected("endless-work", &[plan], || AsksForAllBytes);
}

/// A mutant that doesn't learn that its disk is read-only or away, and so keeps announcing room.
struct IgnoresItsDisk;

impl Interceptor for IgnoresItsDisk {
    fn input(&mut self, _: Host, input: Input) -> Option<Input> {
        Some(input).filter(|input| !matches!(input, Input::Dht(Dht::BlobDisk(_))))
    }
}

#[test]
#[ignore = "slow"]
fn chunks_that_are_sent_to_a_failed_disk_again_and_again_are_detected() {
    for fault in [Action::ReadOnlyDisk { host: BOB }, Action::AbsentDisk { host: BOB }] {
        assert_mutant_detected("endless-work", &[plan_with_lasting_fault(fault)], || IgnoresItsDisk);
    }
}

/// A mutant that doesn't notice the end of its disk's fault.
struct MissesItsRepair;

impl Interceptor for MissesItsRepair {
    fn input(&mut self, _: Host, input: Input) -> Option<Input> {
        Some(input).filter(|input| *input != Input::Dht(Dht::BlobDisk(BlobDisk::Working)))
    }
}

#[test]
#[ignore = "slow"]
fn a_member_that_does_not_catch_up_after_its_disk_works_again_is_detected() {
    let plan = plan_with_lasting_fault(Action::ReadOnlyDisk { host: BOB });
    assert_mutant_detected("endless-work", &[plan], || MissesItsRepair);
}
