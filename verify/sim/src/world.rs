//! The simulated world: time, machines, disks, network, clients and faults.
//!
//! It drives the daemon's own [`Node`] in the same way as the daemon's driver: one input, then all outputs,
//! then sleep until the deadline or the next input; after a pause first the queued frames and the duration of
//! the pause, then the timers. Every frame passes through the real codec. Nothing reads a clock or calls the
//! operating system, and all randomness comes from the plan's seed, so a plan determines its run exactly.

mod carrier;
mod circuits;
mod clients;
mod deliveries;
mod disk;
mod disk_io;
mod driver;
mod events;
mod faults;
pub(crate) mod files;
mod finish;
mod handoff_wait;
mod hostile;
mod household;
mod knowledge;
mod links;
mod losses;
pub(crate) mod machine;
mod mail;
mod members;
mod network;
mod open_request;
mod oracle;
mod record_values;
pub(crate) mod relays;
mod server_circuits;
mod sim_event;
mod time;
mod views;

pub use network::Traffic;

use crate::interceptor::Interceptor;
use crate::observation::{Fact, Host, LostWrite, Observation, Request, Stop};
use crate::plan::Plan;
use crate::trace::{HostsById, LineKind};
use chinwag_base::{Key, Moment, NodeId};
use chinwag_crdt::{Dot, Entry, Verifier};
use chinwag_node::{Input, Node};
use chinwag_world::Queue;
use finish::Stage;
use machine::Machine;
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
    relays: Vec<relays::Relay>,
    pub(crate) carrier: carrier::Carrier,
    /// The requests to a folder that hangs.
    hanging_requests: Vec<SimEvent>,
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
            relays: (0..plan.relays()).map(relays::Relay::new).collect(),
            carrier: carrier::Carrier::default(),
            hanging_requests: Vec::new(),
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
        world.start_relays();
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
        self.report_syncs();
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

    /// The node of a host, if its process runs. `None` also while that node's outputs are executed, so their
    /// handlers get it as an argument.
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
            SimEvent::PartialFrame { connection, to, lane, bytes } => {
                self.partial_frame(connection, to, lane, bytes)
            }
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
            SimEvent::CheckServerDial { from, to, relay } => self.check_server_dial(from, to, relay),
            SimEvent::Relay(relay, event) => self.on_relay_event(relay, event),
            SimEvent::Mail(host, process, event) => self.on_mail_event(host, process, event),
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
            SimEvent::Measured { host, process, load, id } => self.on_blob_measured(host, process, load, id),
            SimEvent::Loaded { host, process, load, id } => self.on_blob_loaded(host, process, load, id),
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

    pub(crate) fn next_process_id(&mut self) -> ProcessId {
        self.processes += 1;
        self.processes
    }
}
