//! The simulated world: time, machines, disks, network, clients and faults.
//!
//! It drives the daemon's own [`Node`] in the same way as the daemon's driver: one input, then all outputs,
//! then sleep until the deadline or the next input; after a pause first the queued frames and the duration of
//! the pause, then the timers. Every frame passes through the real codec. Nothing reads a clock or calls the
//! operating system, and all randomness comes from the plan's seed, so a plan determines its run exactly.

mod circuits;
mod clients;
mod deliveries;
mod disk;
mod events;
mod faults;
pub(crate) mod files;
mod finish;
mod handoff_wait;
mod hostile;
mod household;
mod links;
mod losses;
pub(crate) mod machine;
mod members;
mod network;
mod open_request;
mod oracle;
mod record_values;
mod sim_event;
mod time;
mod views;

pub use network::Traffic;

use crate::interceptor::Interceptor;
use crate::observation::{Fact, Host, LostWrite, Observation, Request, Stop};
use crate::plan::Plan;
use crate::trace::{HostsById, LineKind};
use chinwag_base::{Core, Key, Moment, NodeId};
use chinwag_base::{DiskError, DiskErrorKind};
use chinwag_crdt::{Checkpoint, Dot, Entry, Row, Verifier};
use chinwag_dht::{BlobDisk, Input as Dht};
use chinwag_gossip::BatchId;
use chinwag_gossip::Input as Gossip;
use chinwag_node::{Input, Node, Output};
use chinwag_world::Queue;
use finish::Stage;
use machine::{Machine, ProcessState};
use network::Network;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use record_values::RecordValues;
use sim_event::{ConnectionId, ProcessId, SimEvent};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::Hasher;
use std::sync::Arc;
use std::time::Duration;
use twox_hash::XxHash3_64;

/// Receives the lines of a run's trace.
pub type Tracer = Box<dyn FnMut(Moment, LineKind, &str)>;

pub struct World {
    pub(crate) plan: Plan,
    pub(crate) now: Moment,
    pub(crate) queue: Queue<SimEvent>,
    pub(crate) rng: ChaCha8Rng,
    pub(crate) machines: Vec<Machine>,
    /// Member records with verified signatures, shared by all nodes.
    pub(crate) pool: chinwag_membership::RecordPool,
    /// Verifies the signatures on bundles of log entries, with a cache shared by all nodes.
    pub(crate) verifier: Verifier,
    index: HostsById,
    pub(crate) network: Network,
    pub(crate) retired: VecDeque<(Moment, ConnectionId)>,
    pub(crate) traffic: Traffic,
    /// Every write that any disk has ever taken. Kept here because the nodes truncate their logs.
    pub(crate) archive: BTreeMap<Dot, Arc<Entry>>,
    /// Dots that a hostile member's removal covered before the writes with these dots were made.
    pub(crate) removed_in_advance: BTreeSet<Dot>,
    /// Hosts whose eviction is signed, or that have begun to leave.
    removed: BTreeSet<Host>,
    /// Number of disks that were damaged or abandoned.
    disks_lost: u64,
    /// For each host, the values of which its latest commit saves a copy before a state transfer replaces
    /// them.
    saved: BTreeMap<Host, Vec<LostWrite>>,
    /// The request behind each acknowledged write.
    pub(crate) written: BTreeMap<Dot, Request>,
    /// Every key ever written; all are read at the end.
    pub(crate) keys: BTreeSet<Key>,
    /// Every version of a file that a client has begun to put, by its key.
    files: BTreeMap<Key, files::KnownVersion>,
    record_values: RecordValues,
    pub(crate) requests: u64,
    pub(crate) dials: u64,
    processes: ProcessId,
    /// Inputs that a node's outputs have caused, waiting to be passed to the host that they are for.
    pending_inputs: VecDeque<(Host, Input)>,
    is_feeding: bool,
    pub(crate) observations: VecDeque<Observation>,
    events: u64,
    hash: XxHash3_64,
    pub(crate) tally: Tally,
    pub(crate) stage: Stage,
    pub(crate) progress: finish::Progress,
    pub(crate) interceptor: Option<Box<dyn Interceptor>>,
    tracer: Option<Tracer>,
}

/// Counts of what took place in a run, by name.
pub type Tally = BTreeMap<&'static str, u64>;

/// How late a timer fires, in microseconds, as in a real process.
const TIMER_DELAY_US: std::ops::Range<u64> = 50..1_000;
/// One commit in so many goes to the database instead of the journal, and so isn't reported as written.
const DATABASE_COMMIT_EVERY: u64 = 8;
/// The error of a disk that is unplugged.
const ABSENT: &str = "its disk is absent";
/// Interval at which a node receives the wall-clock time.
const WALL_EVERY: Duration = Duration::from_secs(1);

impl World {
    /// The initial world of a plan. The plan must be valid ([`Plan::validation_error`]).
    pub fn new(plan: Plan) -> Self {
        let mut rng = ChaCha8Rng::seed_from_u64(plan.seed);
        let machines: Vec<Machine> = (0..plan.hosts)
            .map(|n| Machine::new(Host(n), &plan, Duration::from_millis(rng.random_range(0..1_000_000))))
            .collect();
        let index = machines.iter().enumerate().map(|(n, m)| (m.id, Host(n as u32))).collect();
        let mut world = World {
            now: Moment::ZERO,
            queue: Queue::default(),
            rng,
            machines,
            pool: chinwag_membership::RecordPool::shared(),
            verifier: Verifier::default(),
            index,
            network: Network { loss: plan.network.loss, ..Network::default() },
            retired: VecDeque::new(),
            traffic: Traffic::default(),
            archive: BTreeMap::new(),
            removed_in_advance: BTreeSet::new(),
            removed: BTreeSet::new(),
            disks_lost: 0,
            saved: BTreeMap::new(),
            written: BTreeMap::new(),
            keys: BTreeSet::new(),
            files: BTreeMap::new(),
            record_values: RecordValues::default(),
            requests: 0,
            dials: 0,
            processes: 0,
            pending_inputs: VecDeque::new(),
            is_feeding: false,
            observations: VecDeque::new(),
            events: 0,
            hash: XxHash3_64::with_seed(0),
            tally: Tally::new(),
            stage: Stage::Faults,
            progress: finish::Progress::default(),
            interceptor: hostile::HostileMembers::interceptor(&plan.hostile, plan.seed),
            tracer: None,
            plan,
        };
        for n in 0..world.plan.hosts {
            // The first host starts at once, the others within a second.
            let at = if n == 0 { 0 } else { world.rng.random_range(1_000..1_000_000) };
            if !world.plan.laptops.is_newcomer(Host(n)) {
                world.queue.put(Moment::from_nanos(at * 1_000), SimEvent::Join(Host(n)));
            }
        }
        for (number, step) in world.plan.steps.iter().enumerate() {
            world.queue.put(Moment::from_millis(step.at_ms), SimEvent::Step(number));
        }
        if !world.plan.seed.is_multiple_of(2) {
            for hostile in &world.plan.hostile {
                world.queue.put(Moment::ZERO + world.plan.heal() * 2 / 3, SimEvent::Evict(hostile.host));
            }
        }
        world.queue.put(Moment::ZERO + world.plan.heal(), SimEvent::Heal);
        world.report_blocked_dials();
        world
    }

    /// Adds a mutant (a hook that simulates a bug) between the nodes and the world.
    #[must_use]
    pub fn with_interceptor(mut self, interceptor: Box<dyn Interceptor>) -> Self {
        self.interceptor = Some(match self.interceptor.take() {
            Some(hostiles) => Box::new([hostiles, interceptor]),
            None => interceptor,
        });
        self
    }

    /// Passes every frame, event and fault as text to `tracer`.
    #[must_use]
    pub fn with_tracer(mut self, tracer: Tracer) -> Self {
        self.tracer = Some(tracer);
        self
    }

    /// Executes the next event. Returns false once the run is over.
    pub fn step(&mut self) -> bool {
        if self.stage == Stage::Over {
            return false;
        }
        let Some((at, event)) = self.queue.pop() else { return false };
        self.now = self.now.max(at);
        self.events += 1;
        self.hash_event(&event);
        self.dispatch(event);
        true
    }

    /// Executes all events up to a moment.
    pub fn run_until(&mut self, at: Moment) {
        while self.queue.next_at().is_some_and(|next| next <= at) && self.step() {}
        self.now = self.now.max(at);
    }

    /// The observations since the last call.
    pub fn drain_observations(&mut self) -> impl Iterator<Item = Observation> + '_ {
        self.observations.drain(..)
    }

    /// The current virtual time.
    pub fn now(&self) -> Moment {
        self.now
    }

    /// Number of events so far.
    pub fn events(&self) -> u64 {
        self.events
    }

    pub fn traffic(&self) -> Traffic {
        self.traffic
    }

    /// Counts of what has taken place so far.
    pub fn tally(&self) -> &Tally {
        &self.tally
    }

    /// Hash of all events with their times. Equal plans give equal hashes in every process.
    pub fn trace_hash(&self) -> u64 {
        self.hash.finish()
    }

    pub fn plan(&self) -> &Plan {
        &self.plan
    }

    /// The node of a host, if its process runs.
    pub fn node(&self, host: Host) -> Option<&Node> {
        self.machines.get(host.index())?.node.as_deref()
    }

    /// The node of a host, if its process runs, isn't paused, and has loaded its replicated state.
    pub(crate) fn serving_node(&self, host: Host) -> Option<&Node> {
        self.node(host).filter(|_| self.machines[host.index()].is_serving())
    }

    /// The reading of a host's monotonic clock.
    pub fn moment_of(&self, host: Host) -> Moment {
        self.machines[host.index()].moment(self.now)
    }

    pub fn id_of(&self, host: Host) -> NodeId {
        self.machines[host.index()].id
    }

    pub fn host_of(&self, id: &NodeId) -> Option<Host> {
        self.index.get(id).copied()
    }

    pub fn running_hosts(&self) -> Vec<Host> {
        self.hosts().filter(|host| self.machines[host.index()].is_running()).collect()
    }

    pub fn hosts(&self) -> impl Iterator<Item = Host> + use<> {
        (0..self.machines.len() as u32).map(Host)
    }

    pub(crate) fn observe(&mut self, fact: Fact) {
        if let Some(tracer) = &mut self.tracer
            && let Some(text) = crate::trace::describe_fact(&fact)
        {
            tracer(self.now, LineKind::Fact, &text);
        }
        self.observations.push_back(Observation { at: self.now, fact });
    }

    pub(crate) fn count(&mut self, name: &'static str) {
        *self.tally.entry(name).or_default() += 1;
    }

    pub(crate) fn is_traced(&self) -> bool {
        self.tracer.is_some()
    }

    pub(crate) fn trace(&mut self, line: LineKind, text: &str) {
        if let Some(tracer) = &mut self.tracer {
            tracer(self.now, line, text);
        }
    }

    /// Adds an event to the run's trace hash.
    fn hash_event(&mut self, event: &SimEvent) {
        self.hash.write_u64(self.now.as_nanos());
        match event {
            SimEvent::Frame { connection, to, lane, bytes } => {
                self.hash.write_u32(*connection);
                self.hash.write_u8(*to << 4 | *lane as u8);
                self.hash.write(bytes);
            }
            SimEvent::Tick(host, process) | SimEvent::Wall(host, process) => {
                self.hash.write_u32(host.0);
                self.hash.write_u32(*process);
            }
            other => self.hash.write_u8(other.tag()),
        }
    }

    fn dispatch(&mut self, event: SimEvent) {
        match event {
            SimEvent::Step(number) => {
                let action = self.plan.steps[number].action.clone();
                self.run_action(action);
            }
            SimEvent::Evict(host) => self.evict(host),
            SimEvent::Heal => self.heal(),
            SimEvent::CheckProgress => self.check_progress(),
            SimEvent::Join(host) => self.start(host, None),
            SimEvent::Recover(host, process) => self.recover(host, process),
            SimEvent::Tick(host, process) => self.tick(host, process),
            SimEvent::Wall(host, process) => self.on_wall_timer(host, process),
            SimEvent::FileStep(host, process, number) => self.continue_transfer(host, process, number),
            SimEvent::Frame { connection, to, lane, bytes } => self.frame(connection, to, lane, bytes),
            SimEvent::Slice { connection, from, lane, bytes, left } => {
                self.on_slice(connection, from, lane, bytes, left)
            }
            SimEvent::PartialFrame { connection, to, lane } => self.partial_frame(connection, to, lane),
            SimEvent::Retry { connection, from, stream } => self.on_retry(connection, from, stream),
            SimEvent::LinkFree { connection, from } => self.on_link_free(connection, from),
            SimEvent::Dialled { from, to, dial, attempt } => self.on_dialled(from, to, dial, attempt),
            SimEvent::Admitted { from, to, dial, processes } => self.on_admitted(from, to, dial, processes),
            SimEvent::DialFailed { host, process, peer, dial, why } => {
                if self.is_alive(host, process) && self.machines[host.index()].dials.get(&peer) == Some(&dial)
                {
                    self.machines[host.index()].dials.remove(&peer);
                    let peer = self.id_of(peer);
                    self.feed(host, chinwag_membership::Input::DialFailed { peer, why });
                }
            }
            SimEvent::CircuitOpened { from, relay, to, processes } => {
                self.on_circuit_opened(from, relay, to, processes)
            }
            SimEvent::CheckCircuit(connection) => self.check_circuit(connection),
            SimEvent::Lost { connection, to, reason } => self.on_lost(connection, to, reason),
            SimEvent::Idle { connection } => self.on_idle(connection),
            SimEvent::LogWritten { host, process, batch } => self.on_log_written(host, process, batch),
            SimEvent::LogSynced { host, process, batch, first, rows } => {
                self.on_log_synced(host, process, batch, first, &rows)
            }
            SimEvent::CheckpointWritten { host, process, checkpoint, cut } => {
                self.on_checkpoint_written(host, process, &checkpoint, cut);
            }
            SimEvent::RecordsWritten { host, process, batch, changes } => {
                self.on_records_written(host, process, batch, &changes)
            }
            SimEvent::MembersStored { host, process, serial } => {
                if self.is_alive(host, process) {
                    self.feed(host, chinwag_membership::Input::Stored { serial });
                }
            }
            SimEvent::Measured { host, process, load, id } => {
                if self.is_alive(host, process) {
                    let disk = &self.machines[host.index()].disk;
                    let len = disk
                        .blobs
                        .get(&id)
                        .filter(|_| disk.blob_disk != BlobDisk::Absent)
                        .map(|blob| blob.len());
                    self.feed(host, Dht::Measured { load, len });
                }
            }
            SimEvent::Loaded { host, process, load, id } => {
                if self.is_alive(host, process) {
                    let disk = &self.machines[host.index()].disk;
                    let blob = if disk.blob_disk == BlobDisk::Absent {
                        Err(DiskError::new(DiskErrorKind::Absent, ABSENT))
                    } else {
                        Ok(disk.blobs.get(&id).cloned())
                    };
                    self.feed(host, Dht::Loaded { load, blob });
                }
            }
            SimEvent::Exit(host, process) => {
                if self.is_alive(host, process) {
                    self.stop(host, Stop::Clean);
                    if self.stage != Stage::Faults {
                        // The host's process was still shutting down when the faults ended,
                        // so restart it now.
                        self.restart_or_abandon(host);
                        self.run_admin_tasks();
                    }
                }
            }
            SimEvent::Outdated(host, process, generation) => {
                if self.is_alive(host, process) {
                    self.stop(host, Stop::Killed);
                    self.machines[host.index()].disk.generation = Some(generation);
                    self.start(host, None);
                }
            }
            SimEvent::FatalError(host, process) => {
                if self.is_alive(host, process) {
                    self.stop(host, Stop::Killed);
                }
            }
        }
    }

    /// Whether `process` is still the current process of `host` and hasn't ended.
    pub(crate) fn is_alive(&self, host: Host, process: ProcessId) -> bool {
        let machine = &self.machines[host.index()];
        machine.process == process && machine.is_up()
    }

    fn tick(&mut self, host: Host, process: ProcessId) {
        let now = self.now;
        let machine = &mut self.machines[host.index()];
        if machine.process != process || machine.tick_at.is_none_or(|at| at > now) {
            return;
        }
        machine.tick_at = None;
        if !machine.is_running() {
            return;
        }
        let local = machine.moment(now);
        if machine.node.as_ref().and_then(|node| node.next_deadline()).is_some_and(|at| at <= local) {
            self.feed(host, Input::Tick);
        } else {
            self.schedule_tick(host);
        }
    }

    fn on_wall_timer(&mut self, host: Host, process: ProcessId) {
        if !self.is_alive(host, process) {
            return;
        }
        self.queue.put(self.now + WALL_EVERY, SimEvent::Wall(host, process));
        if self.machines[host.index()].is_running() {
            let wall = self.machines[host.index()].wall(self.now);
            self.sample_protected_files(host);
            self.feed(host, Input::Wall(wall));
            self.report_blob_disk(host);
            self.report_recovered_disk(host);
            self.read_lost_keys(host);
            self.measure(host);
            self.compare_with_peers(host);
            self.report_view(host);
            self.poll_handoff_wait(host);
        }
    }

    /// Tells the node the state of the disk of its chunks. As in the daemon, that follows a change only
    /// after a while.
    fn report_blob_disk(&mut self, host: Host) {
        if self.plan.files.is_none() {
            return;
        }
        let disk = self.machines[host.index()].disk.reported_state();
        if self.node(host).is_some_and(|node| node.dht().store().blob_disk() != disk) {
            self.feed(host, Dht::BlobDisk(disk));
        }
    }

    fn frame(&mut self, connection: ConnectionId, to: u8, lane: chinwag_base::Lane, bytes: Vec<u8>) {
        let Some((host, peer)) = self.hosts_at_ends(connection, to) else { return };
        let machine = &mut self.machines[host.index()];
        if matches!(machine.state, ProcessState::Paused(_)) {
            return machine.inbox.push(SimEvent::Frame { connection, to, lane, bytes });
        }
        self.on_frame_read(connection, 1 - to, lane, bytes.len());
        if self.plan.is_hostile(peer) {
            self.observe(Fact::HostileFrame { host, from: peer });
            self.report_forged_past(peer, lane, &bytes);
        }
        self.report_chunk_in(host, lane, &bytes);
        let from = self.id_of(peer);
        self.feed(host, Input::Frame { from, lane, bytes });
    }

    fn partial_frame(&mut self, connection: ConnectionId, to: u8, lane: chinwag_base::Lane) {
        let Some((host, peer)) = self.hosts_at_ends(connection, to) else { return };
        if self.machines[host.index()].is_running() {
            self.observe(Fact::BytesArrived { host, from: peer });
            self.feed(host, Input::PartialFrame { from: self.id_of(peer), lane });
        }
    }

    fn on_log_written(&mut self, host: Host, process: ProcessId, batch: BatchId) {
        if !self.is_alive(host, process) || self.machines[host.index()].disk.full {
            return;
        }
        self.machines[host.index()].is_written = true;
        self.report_written(host);
        self.feed(host, Gossip::Written { batch });
    }

    fn on_log_synced(&mut self, host: Host, process: ProcessId, batch: BatchId, first: u64, rows: &[Row]) {
        if !self.is_alive(host, process) {
            return;
        }
        let machine = &mut self.machines[host.index()];
        machine.unsynced = None;
        let is_written = std::mem::take(&mut machine.is_written);
        if machine.disk.full && !is_written {
            self.count("full_disk_refusals");
            return self.feed(
                host,
                Gossip::PersistFailed {
                    batch,
                    why: DiskError::new(DiskErrorKind::Full, "no space left on device"),
                },
            );
        }
        machine.disk.commit(first, rows);
        self.archive_durable(host, rows);
        if rows.contains(&Row::TransferCompleted) {
            self.report_stored_clock(host);
        }
        self.count("commits");
        let saved = self.saved.remove(&host).unwrap_or_default();
        let before = self.values_at_risk(host, rows);
        self.feed(host, Gossip::Persisted { batch });
        self.report_erased(host, &before, saved);
    }

    fn on_checkpoint_written(&mut self, host: Host, process: ProcessId, checkpoint: &Checkpoint, cut: u64) {
        if !self.is_alive(host, process) {
            return;
        }
        let machine = &mut self.machines[host.index()];
        if machine.disk.full {
            let why = DiskError::new(DiskErrorKind::Full, "no space left on device");
            return self.feed(host, Gossip::CheckpointFailed { why });
        }
        machine.disk.checkpoint(checkpoint, cut);
        self.count("checkpoints");
        self.feed(host, Gossip::Checkpointed);
    }

    fn on_records_written(
        &mut self,
        host: Host,
        process: ProcessId,
        batch: chinwag_dht::BatchId,
        changes: &[(chinwag_dht::Id, chinwag_dht::Change)],
    ) {
        if !self.is_alive(host, process) {
            return;
        }
        let machine = &mut self.machines[host.index()];
        machine.unsynced_records.clear();
        if machine.disk.full {
            let why = DiskError::new(DiskErrorKind::Full, "no space left on device");
            return self.feed(host, Dht::PersistFailed { batch, why });
        }
        if machine.disk.refuses_blobs_of(changes) {
            return self.feed(
                host,
                Dht::PersistFailed { batch, why: DiskError::new(DiskErrorKind::Absent, ABSENT) },
            );
        }
        self.commit_records(host, changes);
        self.feed(host, Dht::Persisted { batch });
    }

    /// Passes an input to a node, and executes all resulting outputs.
    pub(crate) fn feed(&mut self, host: Host, input: impl Into<Input>) {
        self.pending_inputs.push_back((host, input.into()));
        if !self.is_feeding {
            self.feed_all();
        }
    }

    /// Completes the start of a process by giving its node the replicated state loaded from disk.
    fn recover(&mut self, host: Host, process: ProcessId) {
        if !self.is_alive(host, process) {
            return;
        }
        let machine = &mut self.machines[host.index()];
        if !machine.is_running() {
            return machine.inbox.push(SimEvent::Recover(host, process));
        }
        let Some(read) = machine.pending_recovery.take() else { return };
        let wall = machine.wall(self.now);
        self.count("starts_in_two_steps");
        self.is_feeding = true;
        self.drive(host, |node, now| node.recover(now, wall, read()));
        self.feed_all();
    }

    fn feed_all(&mut self) {
        self.is_feeding = true;
        while let Some((host, input)) = self.pending_inputs.pop_front() {
            self.feed_one(host, input);
        }
        self.is_feeding = false;
    }

    fn feed_one(&mut self, host: Host, input: Input) {
        let machine = &mut self.machines[host.index()];
        if let ProcessState::Paused(_) = machine.state {
            machine.waiting.push(input);
            return;
        }
        if !machine.is_running() {
            return;
        }
        let input = match &mut self.interceptor {
            Some(interceptor) => match interceptor.input(host, input) {
                Some(input) => input,
                None => return,
            },
            None => input,
        };
        if self.is_traced()
            && let Some(text) = crate::trace::describe_input(&self.index, host, &input)
        {
            self.trace(LineKind::Input, &text);
        }
        self.drive(host, |node, now| node.handle(now, input));
    }

    /// Calls a node, and executes its outputs.
    fn drive(&mut self, host: Host, call: impl FnOnce(&mut Node, Moment)) {
        let machine = &mut self.machines[host.index()];
        let local = machine.moment(self.now);
        let Some(mut node) = machine.node.take() else { return };
        call(&mut node, local);
        let process = machine.process;
        self.drain(host, process, &mut node);
        let machine = &mut self.machines[host.index()];
        if machine.process == process && machine.is_up() {
            machine.node = Some(node);
            self.schedule_tick(host);
        }
    }

    fn drain(&mut self, host: Host, process: ProcessId, node: &mut Node) {
        while let Some(output) = node.poll_output() {
            match &mut self.interceptor {
                Some(interceptor) => {
                    for output in interceptor.output(host, output) {
                        self.output(host, process, output, node);
                    }
                }
                None => self.output(host, process, output, node),
            }
        }
    }

    /// Schedules a check at the node's next deadline.
    pub(crate) fn schedule_tick(&mut self, host: Host) {
        let machine = &mut self.machines[host.index()];
        let Some(deadline) = machine.node.as_ref().and_then(|node| node.next_deadline()) else { return };
        let at = (deadline - machine.booted).max(self.now);
        // Keep a tick that is already scheduled earlier: it will find no timer due and schedule the next
        // tick.
        if machine.tick_at.is_some_and(|due| due <= at + Duration::from_micros(TIMER_DELAY_US.end)) {
            return;
        }
        let at = at + Duration::from_micros(self.rng.random_range(TIMER_DELAY_US));
        machine.tick_at = Some(at);
        self.queue.put(at, SimEvent::Tick(host, machine.process));
    }

    pub(crate) fn next_process_id(&mut self) -> ProcessId {
        self.processes += 1;
        self.processes
    }
}

/// Executes a node's outputs; see `events` and `links`.
impl World {
    fn output(&mut self, host: Host, process: ProcessId, output: Output, node: &mut Node) {
        match output {
            Output::Send { to, lane, slot, bytes } => {
                self.report_chunk_out(host, lane, &bytes);
                self.send(host, to, lane, slot, bytes, node)
            }
            Output::Dial { peer, addresses } => self.dial(host, peer, &addresses),
            Output::Redial { peer, addresses } => self.redial(host, peer, &addresses),
            Output::DialThrough { peer, relays } => self.dial_through(host, peer, &relays),
            Output::Close { peer } => self.close(host, peer),
            Output::Persist { batch, first, rows, replaced } => {
                self.track_replaced(host, &replaced);
                self.on_commit_begun(host, &rows, node);
                let duration = self.draw_fsync_duration(host);
                self.machines[host.index()].unsynced = Some((first, rows.clone()));
                if !batch.0.is_multiple_of(DATABASE_COMMIT_EVERY) {
                    self.queue.put(self.now + duration / 10, SimEvent::LogWritten { host, process, batch });
                }
                self.queue
                    .put(self.now + duration, SimEvent::LogSynced { host, process, batch, first, rows });
            }
            Output::Checkpoint { checkpoint, cut } => {
                let at = self.now + self.draw_fsync_duration(host);
                self.queue.put(at, SimEvent::CheckpointWritten { host, process, checkpoint, cut });
            }
            Output::PersistRecords { batch, changes } => {
                let at = self.now + self.draw_fsync_duration(host);
                self.machines[host.index()].unsynced_records = changes.clone();
                self.queue.put(at, SimEvent::RecordsWritten { host, process, batch, changes });
            }
            Output::MeasureBlob { load, id } => {
                let at = self.now + self.draw_fsync_duration(host);
                self.queue.put(at, SimEvent::Measured { host, process, load, id });
            }
            Output::LoadBlob { load, id } => {
                let at = self.now + self.draw_fsync_duration(host);
                self.queue.put(at, SimEvent::Loaded { host, process, load, id });
            }
            Output::ReadLog { .. } => unreachable!("no simulated client reads a log"),
            Output::Store { serial, members } => {
                let stored = members.members.iter().filter_map(|member| self.index.get(&member.record.id()));
                self.machines[host.index()].disk.known_members.extend(stored);
                self.machines[host.index()].disk.members = members;
                let at = self.now + self.draw_fsync_duration(host);
                self.queue.put(at, SimEvent::MembersStored { host, process, serial });
            }
            Output::AccessChanged => self.apply_access_list(host, node.membership()),
            Output::Reply { request, reply } => self.on_reply(host, request, reply, node),
            Output::Event(event) => self.event(host, event, node),
            Output::ShutdownReady => {
                // Delay the exit, so that the queued frames are still sent.
                let at = self.now + Duration::from_millis(100);
                self.queue.put(at, SimEvent::Exit(host, process));
            }
        }
    }

    fn draw_fsync_duration(&mut self, host: Host) -> Duration {
        let (min, max) = self.plan.disk.fsync_us;
        let drawn = if min < max { self.rng.random_range(min..max) } else { min };
        Duration::from_micros(self.machines[host.index()].disk.slow_us.unwrap_or(drawn))
    }
}
