//! A member lacks both keys and a file, and its link is slow. The keys must not wait for the file.

use super::mutants::fault_free_plan;
use crate::interceptor::Interceptor;
use crate::observation::{Fact, Host};
use crate::plan::{
    Action, FileOp, FilePlan, NetworkPlan, Newcomer, Plan, PlannedOp, StatePlan, Step, Transport, WaitFor,
};
use crate::run::run;
use crate::world::World;
use chinwag_base::limits::{BLOB_BYTES_MAX, HANDOFF_RECORDS_MAX};
use chinwag_base::{Lane, Moment};
use chinwag_node::Input;
use chinwag_node::wire::{self, Frame};
use std::time::Duration;

const HOME: Host = Host(0);
const OFFICE: Host = Host(1);
const LAPTOP: Host = Host(2);
/// The absences begin, the file and the keys are written, and the absences end.
const LEAVES_MS: u64 = 5_000;
const WRITES_MS: u64 = 8_000;
const RETURNS_MS: u64 = 40_000;
/// A simulated file has four chunks, so this many make 30 MB.
const FILES: u32 = 15;
const KEY_BYTES: usize = 500_000;
const VALUE_BYTES: usize = 5_000;

/// Three hosts that own each chunk, two of them on one LAN. The links to the laptop share `kbit`, and have
/// a round trip of 80 ms.
struct Scene {
    plan: Plan,
    files: u32,
    /// The host that has the missed keys, a host that lacks them, and when the two meet.
    writer: Host,
    reader: Host,
    meets_ms: u64,
}

impl Scene {
    fn new(kbit: u64, files: u32) -> Self {
        let network = NetworkPlan {
            transport: Transport::Quic,
            latency_us: (39_000, 41_000),
            bytes_per_second: Some(kbit * 125),
            slow_host: Some(LAPTOP),
            lan_latency_us: Some(500),
            ..NetworkPlan::default()
        };
        let plan = Plan {
            hosts: 3,
            profile: chinwag_membership::Profile::Lan,
            heal_ms: 1_000_000,
            network,
            state: StatePlan::default(),
            files: Some(FilePlan { owners: 5, chunks_max: None, chunk_bytes: Some(BLOB_BYTES_MAX) }),
            steps: Vec::new(),
            ..fault_free_plan(1, 0.0)
        };
        Scene { plan, files, writer: HOME, reader: LAPTOP, meets_ms: RETURNS_MS }
    }

    fn chunk_time(&self) -> Duration {
        Duration::from_millis(BLOB_BYTES_MAX as u64 * 1_000 / self.plan.network.bytes_per_second.unwrap())
    }

    fn at(&mut self, at_ms: u64, action: Action) {
        self.plan.steps.push(Step { at_ms, action });
        self.plan.steps.sort_by_key(|step| step.at_ms);
    }

    fn absent(&mut self, host: Host, from_ms: u64, until_ms: u64) {
        self.at(from_ms, Action::Stop { host });
        self.at(until_ms, Action::Start { host, damage: None });
    }

    fn put_files(&mut self, host: Host, from_ms: u64) {
        for name in 0..self.files {
            let op = FileOp::Put { content: 3 * name, ttl_ms: None, pause_ms: 0 };
            self.at(from_ms + u64::from(name) * 1_000, Action::File { host, name, op });
        }
    }

    fn write_keys(&mut self, host: Host, from_ms: u64, bytes: usize, interval_ms: u64) {
        for n in 0..(bytes / VALUE_BYTES) as u64 {
            let ops = vec![PlannedOp::Large(VALUE_BYTES)];
            self.at(from_ms + n * interval_ms, Action::Write { host, ops, wait: WaitFor::Local });
        }
    }

    fn run(&self) -> Arrivals {
        self.run_in(World::new(self.plan.clone()))
    }

    /// Runs until the reader has the missed keys, and one more chunk has arrived if there is a file.
    fn run_in(&self, mut world: World) -> Arrivals {
        let meets = Moment::from_millis(self.meets_ms);
        let clock = |world: &World, host| Some(world.node(host)?.gossip().replica().clock().clone());
        // The writer may be stopped by the time of the meeting.
        let mut missed = None;
        while world.now() < meets {
            missed = clock(&world, self.writer).or(missed);
            assert!(world.step());
        }
        let missed = missed.unwrap();
        world.drain_observations().for_each(drop);

        let mut chunks_before = 0;
        while !clock(&world, self.reader).is_some_and(|it| it.contains_all(&missed)) {
            chunks_before += self.step(&mut world);
        }
        let keys = world.now().since(meets);

        while self.files > 0 && self.step(&mut world) == 0 {}
        Arrivals { keys, chunks_before, next_chunk: world.now().since(meets) }
    }

    /// Executes one event. Returns the number of chunks that have crossed a slow link with it.
    fn step(&self, world: &mut World) -> usize {
        assert!(world.step());
        let is_slow = |host| self.plan.network.slow_host.is_none_or(|slow| slow == host);
        let is_chunk = |fact: &Fact| matches!(fact, Fact::ChunkArrived { host, .. } if is_slow(*host));
        world.drain_observations().filter(|it| is_chunk(&it.fact)).count()
    }
}

/// The times count from the meeting.
#[derive(Debug)]
struct Arrivals {
    /// When the missed keys were on the reader.
    keys: Duration,
    /// The number of chunks that have arrived until then, and when the next one did.
    chunks_before: usize,
    next_chunk: Duration,
}

/// Asserts that the file delays the keys by at most the time of two chunks, or of the `sent` ones that are on
/// their way at the meeting. No other chunk arrives before the keys, and the next one follows them at once.
fn assert_keys_go_first(scene: impl Fn(u64, u32) -> Scene, sent: usize) {
    for kbit in [256, 1_000] {
        let alone = scene(kbit, 0).run().keys;
        let scene = scene(kbit, FILES);
        let arrivals = scene.run();
        eprintln!("{kbit} kbit/s: {arrivals:.1?}; the keys take {alone:.1?} without the file");
        assert!(arrivals.keys <= alone + sent.max(2) as u32 * scene.chunk_time());
        assert!(arrivals.chunks_before <= sent);
        assert!(arrivals.next_chunk <= arrivals.keys + 2 * scene.chunk_time());
    }
}

fn a_return(kbit: u64, files: u32) -> Scene {
    let mut scene = Scene::new(kbit, files);
    scene.absent(LAPTOP, LEAVES_MS, RETURNS_MS);
    scene.put_files(HOME, WRITES_MS);
    scene.write_keys(HOME, WRITES_MS, KEY_BYTES, 50);
    scene
}

/// Here the keys and the chunks share one connection.
fn a_return_to_one_peer(kbit: u64, files: u32) -> Scene {
    let mut scene = a_return(kbit, files);
    scene.at(LEAVES_MS, Action::Stop { host: OFFICE });
    scene
}

#[test]
fn missed_keys_do_not_wait_for_a_missed_file() {
    assert_eq!(a_return_to_one_peer(256, 1).run().chunks_before, 0);
}

#[test]
#[ignore = "slow"]
fn a_return_with_missed_keys_and_files_passes_all_checkers() {
    let mut plan = a_return(1_000, 3).plan;
    plan.heal_ms = 150_000;
    let outcome = run(&plan);
    assert!(outcome.failed.is_empty(), "{:#?}", outcome.failed);
    assert!(outcome.exercised["handoffs_paused"] > 0);
}

/// A mutant that ignores the requests to pause.
struct NeverPauses;

impl Interceptor for NeverPauses {
    fn input(&mut self, _: Host, input: Input) -> Option<Input> {
        let request = wire::encode(&Frame::Dht(chinwag_dht::Message::PauseHandoff));
        (!matches!(&input, Input::Frame { bytes, .. } if *bytes == request)).then_some(input)
    }
}

#[test]
#[ignore = "slow"]
fn without_the_pause_the_keys_take_ten_times_as_long() {
    let scene = a_return_to_one_peer(256, FILES);
    let arrivals = scene.run_in(World::new(scene.plan.clone()).with_interceptor(Box::new(NeverPauses)));
    assert!(arrivals.keys > 10 * a_return_to_one_peer(256, 0).run().keys, "{arrivals:?}");
}

#[test]
#[ignore = "slow"]
fn a_missed_file_of_30_mb_delays_missed_keys_by_at_most_two_chunks() {
    assert_keys_go_first(a_return, 0);
    assert_keys_go_first(a_return_to_one_peer, 0);
}

#[test]
#[ignore = "slow"]
fn keys_go_first_if_the_store_is_still_being_read() {
    let slow_start = |kbit, files| {
        let mut scene = a_return(kbit, files);
        scene.plan.laptops.read_ms = 10_000;
        scene
    };
    assert_keys_go_first(slow_start, 0);
}

#[test]
#[ignore = "slow"]
fn the_state_transfer_of_a_join_goes_first() {
    let join = |kbit, files| {
        let mut scene = Scene::new(kbit, files);
        scene.plan.laptops.newcomers.push(Newcomer { host: LAPTOP, name_of: None });
        scene.plan.state.log_bytes = 10_000;
        scene.put_files(HOME, WRITES_MS);
        // At 256 kbit/s this takes more than a minute, in which the clock doesn't advance.
        scene.write_keys(HOME, WRITES_MS, 6 * KEY_BYTES, 20);
        scene.at(RETURNS_MS, Action::Start { host: LAPTOP, damage: None });
        scene
    };
    assert_keys_go_first(join, 0);
}

#[test]
#[ignore = "slow"]
fn offline_writes_do_not_wait_for_the_upload_of_a_file() {
    let offline_work = |kbit, files| {
        let mut scene = Scene { writer: OFFICE, reader: HOME, ..Scene::new(kbit, files) };
        scene.plan.hosts = 2;
        scene.plan.network.slow_host = None;
        scene.plan.network.lan_latency_us = None;
        scene.absent(HOME, LEAVES_MS, RETURNS_MS);
        scene.put_files(OFFICE, WRITES_MS);
        scene.write_keys(OFFICE, WRITES_MS, KEY_BYTES, 50);
        scene
    };
    assert_keys_go_first(offline_work, 0);
}

#[test]
#[ignore = "slow"]
fn a_running_handoff_delays_keys_only_by_the_chunks_that_it_has_sent() {
    // The office has written while it was alone, and returns when the laptop is receiving the file.
    let late_writer = |kbit, files| {
        let mut scene = Scene { writer: OFFICE, meets_ms: RETURNS_MS + 30_000, ..Scene::new(kbit, files) };
        scene.absent(LAPTOP, LEAVES_MS, RETURNS_MS);
        scene.absent(HOME, LEAVES_MS, 16_000);
        scene.write_keys(OFFICE, WRITES_MS, KEY_BYTES, 50);
        scene.absent(OFFICE, 15_000, scene.meets_ms);
        scene.put_files(HOME, 20_000);
        scene
    };
    assert_keys_go_first(late_writer, HANDOFF_RECORDS_MAX);
}

#[test]
#[ignore = "slow"]
fn keys_go_first_again_if_a_second_return_follows_a_long_wait() {
    // At 256 kbit/s the laptop waits 100 s for the keys of its home. It then meets the office instead.
    let second_return = |kbit, files| {
        let mut scene = Scene { writer: OFFICE, meets_ms: 160_000, ..Scene::new(kbit, files) };
        scene.absent(LAPTOP, LEAVES_MS, RETURNS_MS);
        scene.absent(HOME, LEAVES_MS, 31_000);
        scene.put_files(OFFICE, WRITES_MS);
        scene.write_keys(OFFICE, WRITES_MS, KEY_BYTES, 50);
        scene.absent(OFFICE, 30_000, scene.meets_ms);
        scene.write_keys(HOME, 32_000, 6 * KEY_BYTES, 10);
        scene.at(150_000, Action::Stop { host: HOME });
        scene
    };
    assert_keys_go_first(second_return, 0);
}

#[test]
#[ignore = "slow"]
fn steady_writes_do_not_starve_the_handoff() {
    // The writes take half of the link, or more than all of it.
    for interval_ms in [80, 32] {
        let mut scene = a_return(1_000, 2);
        scene.write_keys(HOME, RETURNS_MS + 1, VALUE_BYTES * 60_000 / interval_ms, interval_ms as u64);
        let arrivals = scene.run();
        eprintln!("a write each {interval_ms} ms: {arrivals:.1?}");
        assert_eq!(arrivals.chunks_before, 0);
        assert!(arrivals.next_chunk < Duration::from_secs(40), "the writes end after a minute");
    }
}

/// Drops the answers with entries that reach the laptop, except for each `passes_each`th one.
struct WithholdsKeys {
    passes_each: Option<u32>,
    answers: u32,
}

impl Interceptor for WithholdsKeys {
    fn input(&mut self, host: Host, input: Input) -> Option<Input> {
        let Input::Frame { lane: Lane::Bulk, bytes, .. } = &input else { return Some(input) };
        let frame = wire::decode(Lane::Bulk, bytes).unwrap();
        if host == LAPTOP && matches!(&frame, Frame::Gossip(message) if !message.bundles().is_empty()) {
            self.answers += 1;
            return self.passes_each.is_some_and(|n| self.answers.is_multiple_of(n)).then_some(input);
        }
        Some(input)
    }
}

/// The seconds after its return at which a laptop that lacks 2 MB of keys gets its first `count` chunks.
fn chunks_while_keys_are_withheld(passes_each: Option<u32>, count: usize) -> Vec<u64> {
    let mut scene = a_return(4_000, FILES);
    scene.write_keys(HOME, WRITES_MS, 3 * KEY_BYTES, 20);
    scene.plan.heal_ms = 3_000_000;
    let withholds = WithholdsKeys { passes_each, answers: 0 };
    let mut world = World::new(scene.plan.clone()).with_interceptor(Box::new(withholds));

    let mut seconds = Vec::new();
    while seconds.len() < count {
        if scene.step(&mut world) > 0 {
            seconds.push(world.now().since(Moment::from_millis(RETURNS_MS)).as_secs());
        }
    }
    seconds
}

#[test]
#[ignore = "slow"]
fn the_handoff_waits_a_minute_for_keys_that_do_not_arrive_and_then_runs_without_a_pause() {
    // A chunk takes a second.
    let seconds = chunks_while_keys_are_withheld(None, 40);
    assert!((60..65).contains(&seconds[0]) && seconds[39] < 115, "{seconds:?}");
}

#[test]
#[ignore = "slow"]
fn the_handoff_waits_half_an_hour_for_keys_that_trickle() {
    let seconds = chunks_while_keys_are_withheld(Some(6), 1);
    assert!((1_800..1_805).contains(&seconds[0]), "{seconds:?}");
}
