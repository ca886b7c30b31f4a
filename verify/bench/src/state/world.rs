//! chinwag's replicas on a simulated network, driven like by their daemons: only through inputs and outputs.
//!
//! Messages are encoded as on the wire, including the envelope, so their size is that on a connection. Disks are in
//! memory. Peers that don't exist in the world are *phantoms*: messages to them are lost, and messages from them are
//! created by the experiment.

use super::workload::{WALL_MS, node, signer};
use crate::cost;
use crate::membership::network::Network;
use chinwag_base::{Generation, Lane, Moment, NodeId, ReplicaId, Role, WallTime};
use chinwag_crdt::{Dot, Op};
use chinwag_gossip::{
    BatchId, Config, Event, Gossip, Input, Member, MemoryStore, Message, Output, Recovered, RequestId, Wait,
};
use chinwag_node::wire::{self, Frame};
use chinwag_world::Hosts;
use chinwag_world::World as _;
use rand::RngExt as _;
use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::time::Duration;

/// The properties of the network and the disks.
#[derive(Debug, Clone)]
pub struct NetworkAndDiskModel {
    /// One-way latency in microseconds, uniformly distributed, for each message.
    pub latency_us: Range<u64>,
    /// Whether each connection has a constant latency, except for a millisecond.
    pub links: bool,
    /// Share of lost messages.
    pub loss: f64,
    /// Commit time in microseconds, uniformly distributed; zero if the range is empty.
    pub fsync_us: Range<u64>,
    /// Whether frames of the gossip lane arrive at all.
    pub gossip_lane: bool,
    /// Whether frames are decoded by the receiver, and all processing is timed.
    pub timed: bool,
}

impl Default for NetworkAndDiskModel {
    fn default() -> Self {
        NetworkAndDiskModel {
            latency_us: 1_000..50_000,
            links: false,
            loss: 0.0,
            fsync_us: 0..0,
            gossip_lane: true,
            timed: false,
        }
    }
}

/// Network traffic and processing cost.
#[derive(Debug, Clone, Default)]
pub struct CostCounters {
    /// Number and size of frames, by message name.
    pub frames: BTreeMap<&'static str, (u64, u64)>,
    /// Entries received in pushes and chunks.
    pub entries: u64,
    /// Processor time for inputs, by node and input name.
    pub handling: BTreeMap<(usize, &'static str), Duration>,
    /// Processor time of encoding and decoding frames.
    pub codec: Duration,
    /// Exchanges that nodes started and completed, and how many of these found equal replicas.
    pub exchanges: (u64, u64),
}

impl CostCounters {
    /// Bytes of all frames.
    pub fn bytes(&self) -> u64 {
        self.frames.values().map(|(_, bytes)| bytes).sum()
    }

    /// Number of frames.
    pub fn messages(&self) -> u64 {
        self.frames.values().map(|(frames, _)| frames).sum()
    }

    /// Processor time for inputs with these names, on all nodes.
    pub fn handled(&self, names: &[&str]) -> Duration {
        self.handling.iter().filter(|((_, name), _)| names.contains(name)).map(|(_, time)| *time).sum()
    }

    /// Total processor time.
    pub fn work(&self) -> Duration {
        self.handling.values().sum::<Duration>() + self.codec
    }
}

/// A delayed event at a replica.
pub enum SimEvent {
    /// A frame arrives.
    Arrive {
        /// Its sender.
        from: usize,
        /// Its content.
        frame: Frames,
    },
    /// A batch is durable.
    Fsynced(BatchId),
    /// A checkpoint is durable.
    Checkpointed,
}

/// A frame on its way.
pub enum Frames {
    /// A message that the receiver doesn't decode.
    Message(Box<Message>),
    /// An encoded frame.
    Bytes(Lane, Vec<u8>),
}

/// Replicas and the network between them.
pub struct World {
    /// May be changed during a run.
    pub rules: NetworkAndDiskModel,
    /// Counters since they were last taken.
    pub tally: CostCounters,
    /// When each dot became visible on each node, if `watches` is set.
    pub applied: HashMap<Dot, Vec<(usize, Moment)>>,
    /// Whether `applied` is recorded.
    pub watches: bool,
    config: Config,
    hosts: Hosts<Gossip, SimEvent>,
    disks: Vec<MemoryStore>,
    network: Network,
    /// The last arrival per lane, because a stream preserves the order.
    arrives: HashMap<(usize, usize, Lane), Moment>,
    boundary: Option<usize>,
    requests: u64,
}

impl World {
    /// A world without replicas.
    pub fn new(config: Config, rules: NetworkAndDiskModel, seed: u64) -> Self {
        World {
            network: if rules.links {
                Network::of_links(rules.latency_us.clone(), seed, rules.loss)
            } else {
                Network::between(rules.latency_us.clone(), seed, rules.loss)
            },
            rules,
            tally: CostCounters::default(),
            applied: HashMap::new(),
            watches: false,
            config,
            hosts: Hosts::new(seed, 0..0),
            disks: Vec::new(),
            arrives: HashMap::new(),
            boundary: None,
            requests: 0,
        }
    }

    /// Adds a replica with the content of its disk. It is unconnected.
    pub fn add(&mut self, me: ReplicaId, recovered: Recovered) -> usize {
        let seed = self.network.rng().random();
        let gossip = Gossip::new(self.config.clone(), me, signer(), recovered, seed, self.now());
        let number = self.hosts.add(me.node);
        self.disks.push(MemoryStore::default());
        self.start(number, gossip);
        let wall = WallTime::from_unix_ms(WALL_MS + self.now().as_millis());
        self.handle(number, Input::Wall(wall));
        number
    }

    /// The current virtual time.
    pub fn now(&self) -> Moment {
        self.hosts.now()
    }

    /// Number of replicas.
    pub fn len(&self) -> usize {
        self.hosts.len()
    }

    /// Whether there are no replicas.
    pub fn is_empty(&self) -> bool {
        self.hosts.is_empty()
    }

    /// The gossip state machine of the replica with this index.
    pub fn gossip(&self, number: usize) -> &Gossip {
        self.hosts.core(number).expect("every replica runs")
    }

    /// The id of a replica's node.
    pub fn id(&self, number: usize) -> NodeId {
        self.hosts.id(number)
    }

    /// Sets each replica's member list: all replicas, and `phantoms`, which are members that aren't simulated.
    pub fn set_members(&mut self, phantoms: &[NodeId]) {
        let generations = (0..self.len()).map(|number| self.gossip(number).replica().me());
        let generations = generations.map(|me| (me.node, me.generation));
        let phantoms = phantoms.iter().map(|node| (*node, Generation::default()));
        let member =
            |(node, generation)| Member { node, alive: true, stopped: false, generation, role: Role::Member };
        let members: Vec<Member> = generations.chain(phantoms).map(member).collect();
        for number in 0..self.len() {
            self.handle(number, Input::Members { members: members.clone() });
        }
    }

    /// Connects two replicas.
    pub fn connect(&mut self, a: usize, b: usize) {
        let (a_id, b_id) = (self.id(a), self.id(b));
        self.handle(a, Input::PeerUp { peer: b_id, role: Role::Member });
        self.handle(b, Input::PeerUp { peer: a_id, role: Role::Member });
    }

    /// Connects all replicas to each other.
    pub fn connect_all(&mut self) {
        for a in 0..self.len() {
            for b in 0..a {
                self.connect(a, b);
            }
        }
    }

    /// Cuts all connections across `boundary`, or restores them.
    pub fn set_partition(&mut self, boundary: Option<usize>) {
        let at = boundary.or(self.boundary).unwrap_or(0);
        self.boundary = boundary;
        for a in 0..at {
            for b in at..self.len() {
                if boundary.is_none() {
                    self.connect(a, b);
                    continue;
                }
                let (a_id, b_id) = (self.id(a), self.id(b));
                self.handle(a, Input::PeerDown { peer: b_id });
                self.handle(b, Input::PeerDown { peer: a_id });
            }
        }
    }

    /// Performs a client's write.
    pub fn write(&mut self, number: usize, ops: Vec<Op>) {
        self.requests += 1;
        let request = RequestId(self.requests);
        self.handle(number, Input::Write { request, ops, wait: Wait::Local, wait_until: None });
    }

    /// Returns the counters and resets them.
    pub fn take_cost_counters(&mut self) -> CostCounters {
        std::mem::take(&mut self.tally)
    }

    fn fsync(&mut self) -> Duration {
        let range = self.rules.fsync_us.clone();
        if range.is_empty() {
            Duration::ZERO
        } else {
            Duration::from_micros(self.network.rng().random_range(range))
        }
    }

    fn send(&mut self, from: usize, to: usize, lane: Lane, message: Message) {
        if lane == Lane::Gossip && !self.rules.gossip_lane {
            return;
        }
        let name = message.name();
        let begun = self.rules.timed.then(cost::thread_cpu);
        let frame = Frame::Gossip(message);
        let bytes = wire::encode(&frame);
        if let Some(begun) = begun {
            self.tally.codec += cost::thread_cpu() - begun;
        }
        let sent = self.tally.frames.entry(name).or_default();
        *sent = (sent.0 + 1, sent.1 + bytes.len() as u64);
        let frame = match frame {
            Frame::Gossip(message) if !self.rules.timed => Frames::Message(Box::new(message)),
            _ => Frames::Bytes(lane, bytes),
        };
        let at = self.now() + self.network.stream_between(from, to);
        let last = self.arrives.entry((from, to, lane)).or_default();
        *last = at.max(*last);
        self.hosts.put(*last, to, SimEvent::Arrive { from, frame });
    }

    fn is_cut(&self, a: usize, b: usize) -> bool {
        self.boundary.is_some_and(|boundary| (a < boundary) != (b < boundary))
    }

    /// Whether two replicas have applied the same entries and have equal states.
    pub fn are_equal(&self, a: usize, b: usize) -> bool {
        let [a, b] = [a, b].map(|number| self.gossip(number).replica());
        a.clock_digest() == b.clock_digest() && a.digest() == b.digest()
    }

    /// Whether all replicas have equal states.
    pub fn all_equal(&self) -> bool {
        (1..self.len()).all(|number| self.are_equal(0, number))
    }
}

impl chinwag_world::World for World {
    type Core = Gossip;
    type Event = SimEvent;

    fn hosts(&mut self) -> &mut Hosts<Gossip, SimEvent> {
        &mut self.hosts
    }

    fn feed(&mut self, number: usize, input: Input) {
        if !self.rules.timed {
            return self.hosts.feed(number, input);
        }
        let name = match &input {
            Input::Tick => "tick",
            Input::Message { message, .. } => message.name(),
            Input::Persisted { .. } => "persisted",
            Input::Write { .. } => "write",
            _ => "other",
        };
        let begun = cost::thread_cpu();
        self.hosts.feed(number, input);
        *self.tally.handling.entry((number, name)).or_default() += cost::thread_cpu() - begun;
    }

    fn perform(&mut self, number: usize, output: Output) {
        match output {
            Output::Send { to, lane, message } => {
                let to: Vec<usize> = to.iter().filter_map(|to| self.hosts.host_of(to)).collect();
                to.into_iter().for_each(|to| self.send(number, to, lane, message.clone()));
            }
            Output::Persist { batch, first, rows, replaced: _ } => {
                self.disks[number].commit(first, &rows);
                let at = self.now() + self.fsync();
                self.hosts.put(at, number, SimEvent::Fsynced(batch));
            }
            Output::Checkpoint { checkpoint, cut } => {
                self.disks[number].checkpoint(*checkpoint, cut);
                let at = self.now() + self.fsync();
                self.hosts.put(at, number, SimEvent::Checkpointed);
            }
            Output::Event(Event::Applied { change, .. }) if self.watches => {
                if let Some(dot) = change.dot {
                    self.applied.entry(dot).or_default().push((number, self.hosts.now()));
                }
            }
            Output::Event(Event::ExchangeDone { equal, .. }) => {
                self.tally.exchanges.0 += 1;
                self.tally.exchanges.1 += u64::from(equal);
            }
            Output::Event(_) | Output::Reply { .. } | Output::Connect { .. } => {}
        }
    }

    fn on_event(&mut self, number: usize, event: SimEvent) {
        match event {
            SimEvent::Arrive { from, .. } if self.is_cut(from, number) => {}
            SimEvent::Arrive { from, frame } => {
                let message = match frame {
                    Frames::Message(message) => *message,
                    Frames::Bytes(lane, bytes) => {
                        let begun = cost::thread_cpu();
                        let frame = wire::decode(lane, &bytes);
                        self.tally.codec += cost::thread_cpu() - begun;
                        match frame {
                            Ok(Frame::Gossip(message)) => message,
                            _ => return,
                        }
                    }
                };
                let entries = message.bundles().iter().map(|bundle| bundle.entries().len() as u64);
                self.tally.entries += entries.sum::<u64>();
                self.handle(number, Input::Message { from: self.id(from), message });
            }
            SimEvent::Fsynced(batch) => self.handle(number, Input::Persisted { batch }),
            SimEvent::Checkpointed => self.handle(number, Input::Checkpointed),
        }
    }
}

/// The phantom members that write what [`Workload`](super::workload::Workload) writes.
pub fn phantoms(writers: usize) -> Vec<NodeId> {
    (0..writers).map(node).collect()
}

#[cfg(test)]
mod tests {
    use super::super::workload::{replica, set};
    use super::*;

    fn world(nodes: usize, rules: NetworkAndDiskModel) -> World {
        let mut world = World::new(Config::default(), rules, 1);
        for number in 0..nodes {
            world.add(replica(number, 1), Recovered::default());
        }
        world.set_members(&[]);
        world.connect_all();
        world.run(Duration::from_secs(3));
        world
    }

    #[test]
    fn a_write_reaches_all_replicas_and_its_entries_bytes_and_cpu_time_are_counted() {
        for timed in [false, true] {
            let mut world = world(5, NetworkAndDiskModel { timed, ..NetworkAndDiskModel::default() });
            world.watches = true;
            world.take_cost_counters();
            world.write(2, vec![set("app/a", "1").unwrap()]);
            // Until the write is durable, it is invisible and all replicas are equal.
            world.run(Duration::ZERO);
            let took = world.try_run_until(Duration::from_secs(5), World::all_equal).unwrap();
            assert!(took >= Duration::from_millis(1), "{took:?}");
            assert_eq!(world.applied.values().map(Vec::len).collect::<Vec<_>>(), [5]);
            assert!(world.tally.entries >= 4 && world.tally.bytes() > 400, "{:?}", world.tally);
            assert_eq!(timed, world.tally.work() > Duration::ZERO);
        }
    }

    #[test]
    fn anti_entropy_delivers_a_write_unless_partitioned() {
        let mut world =
            world(4, NetworkAndDiskModel { gossip_lane: false, ..NetworkAndDiskModel::default() });
        world.set_partition(Some(2));
        world.write(0, vec![set("app/a", "1").unwrap()]);
        world.run(Duration::ZERO);
        assert_eq!(world.try_run_until(Duration::from_secs(20), World::all_equal), None);
        assert!(world.are_equal(0, 1) && world.are_equal(2, 3));
        world.set_partition(None);
        assert!(world.try_run_until(Duration::from_secs(20), World::all_equal).is_some());
        assert!(world.tally.exchanges.0 > 0);
    }
}
