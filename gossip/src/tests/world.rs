//! Several replicas in virtual time: a network with latency, loss and cuts, disks with fsync time, crashes.
//!
//! The world checks the invariants of every run: frames fit their lanes and survive the codec, messages claim
//! only what is durable at their sender, each request has one answer.

use super::downlink::{Delivery, Downlink};
use crate::{
    BatchId, Config, Event, Gossip, Input, Member, MemoryStore, Message, Output, RequestId, Summary, Wait,
    WriteError, Written,
};
use chinwag_base::codec;
use chinwag_base::limits::{BULK_FRAME_BYTES_MAX, ENTRY_BYTES_MAX, GOSSIP_QUEUE_FRAMES_MAX, PUSH_PEERS_MAX};
use chinwag_base::rings::{RINGS, positions};
use chinwag_base::{
    Digest, Generation, Keypair, Lane, MemberState, Moment, NodeId, OverlayId, ReplicaId, Role, WallTime,
};
use chinwag_base::{DiskError, DiskErrorKind};
use chinwag_crdt::{Bundle, Checkpoint, Clock, Dot, Entry, KeyContent, Op, Replaced, Row, Signer};
pub(super) use chinwag_world::World as _;
use chinwag_world::{Due, Hosts};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

pub(super) const WALL_START_MS: u64 = 1_800_000_000_000;

/// Simulated network and disk conditions, which a test may change while the world runs.
#[derive(Debug, Clone)]
pub(super) struct Conditions {
    pub(super) latency_us: RangeInclusive<u64>,
    /// Constant latency of each connection, added to each frame's latency.
    pub(super) link_us: RangeInclusive<u64>,
    /// Fraction of gossip frames lost.
    pub(super) loss: f64,
    pub(super) fsync_us: RangeInclusive<u64>,
    /// Probability that the bulk lane refuses a frame.
    pub(super) full: f64,
    /// Bytes per second that a node sends to all peers together, one frame after the other.
    pub(super) uplink: Option<u64>,
    /// Additional latency from one node to another.
    pub(super) detours: BTreeMap<(usize, usize), Duration>,
    /// Pairs of nodes from whose first to whose second all gossip frames are lost.
    pub(super) lossy: BTreeSet<(usize, usize)>,
    /// The nodes whose slices are all lost.
    pub(super) without_slices: BTreeSet<usize>,
}

impl Default for Conditions {
    fn default() -> Self {
        Conditions {
            latency_us: 500..=5_000,
            link_us: 0..=0,
            loss: 0.0,
            fsync_us: 1_000..=4_000,
            full: 0.0,
            uplink: None,
            detours: BTreeMap::new(),
            lossy: BTreeSet::new(),
            without_slices: BTreeSet::new(),
        }
    }
}

/// A delayed event at a node.
#[derive(Debug)]
pub(super) enum SimEvent {
    Arrive {
        from: usize,
        connection: u64,
        message: Box<Message>,
    },
    /// A packet has crossed the node's downlink.
    Packet,
    /// A frame refused because the bulk lane was full.
    Refused {
        to: usize,
        connection: u64,
    },
    Written {
        batch: BatchId,
    },
    Fsynced {
        batch: BatchId,
    },
    Checkpointed {
        checkpoint: Box<Checkpoint>,
        cut: u64,
    },
}

/// The state of a node that survives a crash.
#[derive(Default)]
pub(super) struct Node {
    pub(super) disk: MemoryStore,
    /// The clock of the writes on disk.
    pub(super) durable: Clock,
    transfer_clock: Clock,
    in_flight: Option<(BatchId, u64, Vec<Row>)>,
    /// Whether the disk can no longer refuse the batch in flight.
    is_written: bool,
    /// All writes that the disk has ever taken, also if a power cut has lost them.
    ever_written: Clock,
    pub(super) disk_is_full: bool,
    /// The full disk still takes a commit of so many rows, as the journal does.
    pub(super) fitting_rows: usize,
    /// The values saved before a state transfer deleted or overwrote them.
    pub(super) replaced: Vec<Replaced>,
    /// The undos that this node has saved.
    pub(super) undos: Vec<crate::Undo>,
    /// Whether saving the values that a transfer replaces fails.
    pub(super) cannot_save: bool,
    pub(super) generation: u64,
    pub(super) skew_ms: u64,
    /// A node with a downlink must not crash or lose a connection while frames wait in it.
    pub(super) downlink: Option<Downlink>,
    /// When the last queued frame has left through the uplink.
    uplink_free_at: Moment,
}

/// Frames and bytes per lane, and number of entries in chunks.
#[derive(Debug, Default, Clone, PartialEq)]
pub(super) struct Traffic {
    pub(super) frames: BTreeMap<Lane, usize>,
    pub(super) bytes: BTreeMap<Lane, usize>,
    pub(super) by_name: BTreeMap<&'static str, usize>,
    pub(super) longest: BTreeMap<&'static str, usize>,
    pub(super) pulled: usize,
    /// Entries in all frames: pushed, relayed or pulled.
    pub(super) entries: usize,
    pub(super) lost: usize,
}

impl Traffic {
    fn count_sent(&mut self, message: &Message, bytes: usize) {
        *self.frames.entry(message.lane()).or_default() += 1;
        *self.bytes.entry(message.lane()).or_default() += bytes;
        *self.by_name.entry(message.name()).or_default() += 1;
        let longest = self.longest.entry(message.name()).or_default();
        *longest = bytes.max(*longest);

        let entries: usize = message.bundles().iter().map(|bundle| bundle.entries().len()).sum();
        self.entries += entries;
        if matches!(message, Message::Chunk { .. }) {
            self.pulled += entries;
        }
    }
}

pub(super) struct World {
    pub(super) hosts: Hosts<Gossip, SimEvent>,
    pub(super) nodes: Vec<Node>,
    pub(super) conditions: Conditions,
    pub(super) config: Config,
    pub(super) traffic: Traffic,
    pub(super) events: Vec<(Moment, usize, Event)>,
    pub(super) replies: BTreeMap<RequestId, (Moment, Result<Written, WriteError>)>,
    pub(super) barriers: BTreeMap<RequestId, Result<(), crate::BarrierError>>,
    /// The searches that the cores have asked for. A test ends them.
    pub(super) searches: usize,
    /// The connections that the cores have asked for, from and to a node. A test opens them, or doesn't.
    pub(super) requested_connections: BTreeSet<(usize, usize)>,
    asked: BTreeMap<RequestId, (usize, u64)>,
    pub(super) admin: Option<usize>,
    /// Nodes that are no longer members.
    evicted: BTreeSet<usize>,
    /// Counter from which connection ids and request ids are drawn.
    number: u64,
    /// The id of the current connection of each pair of nodes; absent while the pair is disconnected.
    connections: BTreeMap<(usize, usize), u64>,
    /// Arrival time of the last bulk frame per direction, used to keep the bulk lane in order.
    bulk_arrives: BTreeMap<(usize, usize), Moment>,
}

pub(super) fn id(node: usize) -> NodeId {
    let mut bytes = [u8::try_from(node + 1).unwrap_or(u8::MAX); 32];
    if node >= 254 {
        bytes[..2].copy_from_slice(&(node as u16).to_be_bytes());
    }
    NodeId::from_bytes(bytes)
}

fn ordered_pair(a: usize, b: usize) -> (usize, usize) {
    (a.min(b), a.max(b))
}

impl World {
    /// `n` running nodes in a full mesh.
    pub(super) fn new(n: usize, seed: u64) -> Self {
        let mut world = World::unconnected(n, seed);
        world.connect_all();
        world
    }

    /// `n` nodes on links of 5 to 25 ms, connected as membership connects them, after their first exchanges.
    pub(super) fn wide_area(n: usize, seed: u64) -> Self {
        let mut world = World::unconnected(n, seed);
        world.conditions.link_us = 5_000..=25_000;
        world.conditions.latency_us = 0..=500;
        if n <= PUSH_PEERS_MAX + 1 {
            world.connect_all();
        } else {
            world.connect_along_rings();
        }
        world.run(Duration::from_secs(5));
        world.traffic = Traffic::default();
        world.events.clear();
        world
    }

    pub(super) fn unconnected(n: usize, seed: u64) -> Self {
        World::with(n, seed, Config::default())
    }

    /// Builds `n` running, unconnected nodes with this configuration.
    pub(super) fn with(n: usize, seed: u64, config: Config) -> Self {
        let mut world = World {
            hosts: Hosts::new(seed, 0..0),
            nodes: Vec::new(),
            conditions: Conditions::default(),
            config,
            traffic: Traffic::default(),
            events: Vec::new(),
            replies: BTreeMap::new(),
            barriers: BTreeMap::new(),
            searches: 0,
            requested_connections: BTreeSet::new(),
            asked: BTreeMap::new(),
            admin: None,
            evicted: BTreeSet::new(),
            number: 0,
            connections: BTreeMap::new(),
            bulk_arrives: BTreeMap::new(),
        };

        for node in 0..n {
            world.add();
            world.boot(node);
        }
        world.send_members();
        world
    }

    /// Adds a running, unconnected node.
    pub(super) fn join(&mut self) {
        self.add();
        self.start(self.nodes.len() - 1);
    }

    fn add(&mut self) {
        self.hosts.add(id(self.nodes.len()));
        self.nodes.push(Node::default());
    }

    pub(super) fn gossip(&self, node: usize) -> &Gossip {
        self.hosts.core(node).expect("the node is up")
    }

    pub(super) fn is_up(&self, node: usize) -> bool {
        self.hosts.core(node).is_some()
    }

    // ---- machines

    /// Starts a node from its disk with a new generation, unconnected.
    pub(super) fn start(&mut self, node: usize) {
        self.boot(node);
        self.send_members();
    }

    fn boot(&mut self, node: usize) {
        let seed = self.hosts.rng().random();
        let state = &mut self.nodes[node];
        state.generation += 1;
        let replica = ReplicaId { node: id(node), generation: Generation::new(state.generation) };
        let recovered = state.disk.read();
        let gossip = Gossip::new(self.config.clone(), replica, signer(), recovered, seed, self.hosts.now());
        assert_eq!(*gossip.replica().clock(), state.durable, "what was durable is there again");
        chinwag_world::World::start(self, node, gossip);
        self.send_wall(node);
    }

    /// Crashes a node as `kill -9` would. The batch being written may or may not survive.
    pub(super) fn crash(&mut self, node: usize) {
        let survives = self.hosts.rng().random_bool(0.5);
        self.crash_with(node, survives);
    }

    pub(super) fn crash_with(&mut self, node: usize, at_disk_survives: bool) {
        for other in 0..self.nodes.len() {
            self.cut(node, other);
        }
        self.hosts.stop(node);
        let state = &mut self.nodes[node];
        if let Some(downlink) = &mut state.downlink {
            downlink.lose_frames();
        }
        let in_flight = state.in_flight.take();
        state.is_written = false;
        if at_disk_survives && let Some((_, first, rows)) = in_flight {
            state.persist(first, &rows);
        }
        self.send_members();
    }

    pub(super) fn restart_cleanly(&mut self, node: usize) {
        self.shut_down(node);
        self.start(node);
    }

    /// Stops an idle node, which stores what it knows of the other members first.
    pub(super) fn shut_down(&mut self, node: usize) {
        let acknowledged = self.gossip(node).acknowledged();
        let matrix = self.gossip(node).matrix();
        self.nodes[node].disk.store_acknowledged(acknowledged);
        self.nodes[node].disk.store_matrix(matrix);
        self.crash(node);
    }

    /// Suspends a node as SIGSTOP would: connections stay open, frames are queued, and the clock continues.
    pub(super) fn stop(&mut self, node: usize) {
        self.hosts.suspend(node);
    }

    /// Resumes a suspended node as SIGCONT would.
    /// Of the queued gossip-lane frames, only the newest are delivered.
    pub(super) fn resume(&mut self, node: usize) {
        let mut held = self.hosts.resume(node);
        let is_gossip = |due: &Due<_, _>| match due {
            Due::Event(SimEvent::Arrive { message, .. }) => message.lane() == Lane::Gossip,
            _ => false,
        };
        let mut dropped =
            held.iter().filter(|due| is_gossip(due)).count().saturating_sub(GOSSIP_QUEUE_FRAMES_MAX);
        held.retain(|due| {
            let drops = dropped > 0 && is_gossip(due);
            dropped -= usize::from(drops);
            !drops
        });
        self.handle(node, Input::Tick);
        held.into_iter().for_each(|due| self.execute(node, due));
    }

    pub(super) fn lose_disk(&mut self, node: usize) {
        assert!(!self.is_up(node));
        self.nodes[node].disk = MemoryStore::default();
        self.nodes[node].durable = Clock::default();
    }

    /// Makes the disk of a node full, or frees space.
    pub(super) fn set_disk_full(&mut self, node: usize, full: bool) {
        self.nodes[node].disk_is_full = full;
    }

    pub(super) fn send_wall(&mut self, node: usize) {
        let wall =
            WallTime::from_unix_ms(WALL_START_MS + self.hosts.now().as_millis() + self.nodes[node].skew_ms);
        self.handle(node, Input::Wall(wall));
    }

    pub(super) fn send_members(&mut self) {
        let members = self.members();
        for node in self.hosts.up() {
            // An evicted node stays only in its own list.
            let known = members.iter().filter(|member| member.role.is_some() || member.node == id(node));
            self.show_members(node, known.cloned().collect());
        }
    }

    /// Replaces the member list of a node.
    pub(super) fn show_members(&mut self, node: usize, members: Vec<Member>) {
        let mut gone = Vec::from_iter(self.gossip(node).acknowledged().into_keys());
        gone.retain(|id| members.iter().all(|member| member.node != *id));
        self.handle(node, Input::MembersChanged { members, gone });
    }

    /// Ends a node's membership and its connections, and informs all nodes.
    pub(super) fn evict(&mut self, node: usize) {
        self.evicted.insert(node);
        self.partition(&[node]);
        self.send_members();
    }

    pub(super) fn members(&self) -> Vec<Member> {
        let member = |n: usize| {
            let generation = Generation::new(self.nodes[n].generation);
            let role = if self.admin == Some(n) { Role::Admin } else { Role::Member };
            let role = (!self.evicted.contains(&n)).then_some(role);
            Member {
                node: id(n),
                state: if self.is_up(n) { MemberState::Alive } else { MemberState::Down },
                is_silent: false,
                is_metered: false,
                generation,
                role,
            }
        };
        (0..self.nodes.len()).map(member).collect()
    }

    // ---- the network

    pub(super) fn connect(&mut self, a: usize, b: usize) {
        if a == b || !self.is_up(a) || !self.is_up(b) || self.connections.contains_key(&ordered_pair(a, b)) {
            return;
        }
        if self.evicted.contains(&a) || self.evicted.contains(&b) {
            return;
        }
        self.number += 1;
        self.connections.insert(ordered_pair(a, b), self.number);
        self.handle(a, Input::PeerUp { peer: id(b) });
        self.handle(b, Input::PeerUp { peer: id(a) });
    }

    /// Connects `node` to the crashed node `impostor`. Messages to the impostor are dropped, and the test
    /// forges its replies.
    pub(super) fn connect_impostor(&mut self, node: usize, impostor: usize) {
        assert!(!self.is_up(impostor));
        self.number += 1;
        self.connections.insert(ordered_pair(node, impostor), self.number);
        self.handle(node, Input::PeerUp { peer: id(impostor) });
    }

    pub(super) fn connect_all(&mut self) {
        for a in 0..self.nodes.len() {
            for b in 0..a {
                self.connect(a, b);
            }
        }
    }

    /// Makes a partial mesh: each node connects to a successor on each ring, and to a second one on half of
    /// them.
    fn connect_along_rings(&mut self) {
        let nodes = self.nodes.len();
        let at: Vec<_> = (0..nodes).map(|node| positions(&id(node))).collect();
        for node in 0..nodes {
            self.handle(node, Input::PartialMesh(true));
            let mut others: BTreeSet<usize> = (0..nodes).filter(|other| *other != node).collect();
            for ring in (0..RINGS).chain(0..RINGS / 2) {
                let distance = |other: &usize| at[*other][ring].wrapping_sub(at[node][ring]);
                let successor = others.iter().copied().min_by_key(distance).expect("there are many nodes");
                others.remove(&successor);
                self.connect(node, successor);
            }
        }
    }

    /// Replaces a connection, and loses the frames on the old one.
    pub(super) fn replace_connection(&mut self, a: usize, b: usize) {
        self.number += 1;
        self.connections.insert(ordered_pair(a, b), self.number);
        self.bulk_arrives.remove(&(a, b));
        self.bulk_arrives.remove(&(b, a));
        self.handle(a, Input::ConnectionReplaced { peer: id(b) });
        self.handle(b, Input::ConnectionReplaced { peer: id(a) });
    }

    pub(super) fn cut(&mut self, a: usize, b: usize) {
        if self.connections.remove(&ordered_pair(a, b)).is_some() {
            self.bulk_arrives.remove(&(a, b));
            self.bulk_arrives.remove(&(b, a));
            self.handle(a, Input::PeerDown { peer: id(b) });
            self.handle(b, Input::PeerDown { peer: id(a) });
        }
    }

    /// Cuts every link between the nodes in `left` and the remaining nodes.
    pub(super) fn partition(&mut self, left: &[usize]) {
        for a in 0..self.nodes.len() {
            for b in 0..a {
                if left.contains(&a) != left.contains(&b) {
                    self.cut(a, b);
                }
            }
        }
    }

    fn send(&mut self, from: usize, to: NodeId, lane: Lane, message: Message) {
        assert_eq!(lane, message.lane());
        self.check_durable(from, &message);
        let bytes = codec::encode(&message);
        assert!(bytes.len() <= lane.frame_bytes_max() - 64, "{} of {} bytes", message.name(), bytes.len());
        assert_eq!(codec::decode::<BULK_FRAME_BYTES_MAX, Message>(&bytes).as_ref(), Ok(&message));

        self.traffic.count_sent(&message, bytes.len());

        let to = self.hosts.host_of(&to).expect("cores send to members only");
        let connection = self.connections.get(&ordered_pair(from, to)).copied();
        let connection = connection.expect("cores send to connected peers only");

        let is_lossy = self.conditions.lossy.contains(&(from, to));
        if lane == Lane::Gossip && (is_lossy || self.hosts.rng().random_bool(self.conditions.loss)) {
            self.traffic.lost += 1;
            return;
        }
        if lane == Lane::Bulk
            && self.conditions.full > 0.0
            && self.hosts.rng().random_bool(self.conditions.full)
        {
            return self.hosts.put(self.hosts.now(), from, SimEvent::Refused { to, connection });
        }

        let latency =
            Duration::from_micros(self.hosts.rng().random_range(self.conditions.latency_us.clone()));
        let mut at = self.pass_uplink(from, bytes.len()) + self.link_latency(from, to) + latency;
        at += self.conditions.detours.get(&(from, to)).copied().unwrap_or_default();
        if lane == Lane::Bulk {
            let last = self.bulk_arrives.entry((from, to)).or_default();
            at = at.max(*last);
            *last = at;
        }
        self.hosts.put(at, to, SimEvent::Arrive { from, connection, message: message.into() });
    }

    /// Queues a frame in the sender's uplink, and returns when its last byte has left.
    fn pass_uplink(&mut self, from: usize, bytes: usize) -> Moment {
        let now = self.hosts.now();
        let Some(rate) = self.conditions.uplink else { return now };
        let free_at = &mut self.nodes[from].uplink_free_at;
        *free_at = now.max(*free_at) + Duration::from_micros(bytes as u64 * 1_000_000 / rate);
        *free_at
    }

    /// Passes a frame to the node, or to its downlink if it has one.
    fn arrive(&mut self, node: usize, from: usize, message: Message) {
        if matches!(message, Message::Slice { .. }) && self.conditions.without_slices.contains(&from) {
            return;
        }
        let Some(downlink) = &mut self.nodes[node].downlink else {
            return self.handle(node, Input::Message { from: id(from), message });
        };
        let len = codec::encode(&message).len();
        if downlink.push(from, message, len) {
            self.schedule_packet(node);
        }
    }

    fn schedule_packet(&mut self, node: usize) {
        if let Some(takes) = self.nodes[node].downlink.as_ref().and_then(Downlink::next_packet_time) {
            self.hosts.put(self.hosts.now() + takes, node, SimEvent::Packet);
        }
    }

    fn on_packet(&mut self, node: usize) {
        let delivery = self.nodes[node].downlink.as_mut().and_then(Downlink::pass_packet);
        self.schedule_packet(node);
        let input = match delivery {
            Some(Delivery::Whole { from, message }) => Input::Message { from: id(from), message: *message },
            Some(Delivery::BulkPart { from, bytes }) => Input::BulkProgress { peer: id(from), bytes },
            None => return,
        };
        self.handle(node, input);
    }

    /// Checks that the message claims and contains only what is on the sender's disk.
    fn check_durable(&self, from: usize, message: &Message) {
        let durable = &self.nodes[from].durable;
        let mut dots = message.bundles().iter().flat_map(|bundle| bundle.dots());

        match message {
            Message::Chunk { .. } | Message::Latest { .. } => {
                assert!(dots.all(|dot| durable.covers(dot)), "an entry left before it was durable");
            }
            // A relayed entry may not be durable at the forwarding node yet, but its author's disk must have
            // taken it.
            Message::Push { .. } | Message::Relay { .. } => {
                for dot in dots {
                    let has_taken = |node: &Node| node.durable.covers(dot) || node.ever_written.covers(dot);
                    assert!(self.nodes.iter().any(has_taken), "an entry left before it was written");
                    assert!(dot.replica != self.gossip(from).replica().me() || has_taken(&self.nodes[from]));
                }
            }
            Message::Ack { clock } => assert!(durable.contains_all(clock)),
            Message::Report(report) => {
                assert!(durable.contains_all(&report.clock));
                assert_eq!(report.summary.clock, durable.digest());
            }
            Message::Summary { summary, .. }
            | Message::Echo { summary, .. }
            | Message::Present { summary, .. } => {
                assert_eq!(summary.clock, durable.digest())
            }
            Message::Compare { number, both, unsettled } => {
                let state = self.gossip(from).replica().digest();
                let number = *number;
                let unsettled = *unsettled;
                let summary =
                    Summary { number, clock: durable.digest(), state, unsettled, incomplete: unsettled };
                assert_eq!(*both, summary.both());
            }
            Message::Context { context: Some(context), .. } => {
                let is_last_piece = self.traffic.by_name.contains_key("piece");
                assert!(context.clock == *durable || is_last_piece && durable.contains_all(&context.clock));
            }
            Message::Piece { piece, .. } => assert!(durable.contains_all(&piece.clock)),
            Message::WantMatrix { clock, .. } => assert_eq!(*clock, durable.digest()),
            Message::MatrixChanged | Message::Matrix { .. } | Message::RollCall { .. } => {}
            Message::PausePushes | Message::ResumePushes => {}
            Message::NextPiece { .. } => {}
            Message::Same { .. } | Message::WantClock | Message::Want(_) => {}
            Message::Open { .. } | Message::Context { .. } | Message::Cells { .. } => {}
            Message::MoreSymbols { .. } | Message::Symbols { .. } => {}
            Message::NextSlice { .. } | Message::Slice { .. } => {}
        }
    }

    /// The constant latency between two nodes.
    fn link_latency(&self, a: usize, b: usize) -> Duration {
        let (a, b) = ordered_pair(a, b);
        let mut rng = ChaCha8Rng::seed_from_u64((a as u64) << 32 | b as u64);
        Duration::from_micros(rng.random_range(self.conditions.link_us.clone()))
    }

    // ---- clients

    pub(super) fn write(&mut self, node: usize, ops: Vec<Op>) -> RequestId {
        self.write_and_wait(node, ops, Wait::Local, None)
    }

    pub(super) fn write_and_wait(
        &mut self,
        node: usize,
        ops: Vec<Op>,
        wait: Wait,
        timeout: Option<Duration>,
    ) -> RequestId {
        let wait_until = timeout.map(|p| self.hosts.now() + p);
        self.ask(node, |request| Input::Write { request, ops, wait, wait_until, has_undo: false })
    }

    pub(super) fn write_with_undo(&mut self, node: usize, ops: Vec<Op>) -> RequestId {
        self.ask(node, |request| Input::Write {
            request,
            ops,
            wait: Wait::Local,
            wait_until: None,
            has_undo: true,
        })
    }

    fn ask(&mut self, node: usize, input: impl FnOnce(RequestId) -> Input) -> RequestId {
        self.number += 1;
        let request = RequestId(self.number);
        self.asked.insert(request, (node, self.nodes[node].generation));
        self.handle(node, input(request));
        request
    }

    pub(super) fn barrier(
        &mut self,
        node: usize,
        purpose: crate::BarrierPurpose,
        timeout: Duration,
    ) -> RequestId {
        self.number += 1;
        let request = RequestId(self.number);
        self.handle(node, Input::Barrier { request, purpose, until: self.hosts.now() + timeout });
        request
    }

    pub(super) fn cancel(&mut self, node: usize, request: RequestId) {
        self.asked.remove(&request);
        self.handle(node, Input::Cancel { request });
    }

    pub(super) fn reply(&self, request: RequestId) -> Option<&Result<Written, WriteError>> {
        self.replies.get(&request).map(|(_, reply)| reply)
    }

    pub(super) fn written(&self, request: RequestId) -> &Written {
        self.reply(request).expect("an answer").as_ref().expect("a success")
    }

    pub(super) fn read(&self, node: usize, key: &str) -> Option<KeyContent> {
        self.gossip(node).replica().get(&key.parse().unwrap())
    }

    // ---- inspection

    pub(super) fn digests(&self) -> BTreeSet<Digest> {
        self.hosts.up().into_iter().map(|n| self.gossip(n).replica().digest()).collect()
    }

    /// Whether all replicas have applied the same entries, and no disk queue has any left.
    pub(super) fn is_settled(&self) -> bool {
        if self.hosts.up().into_iter().any(|n| self.gossip(n).queued_entries() > 0) {
            return false;
        }
        let clocks: BTreeSet<Digest> =
            self.hosts.up().into_iter().map(|n| self.gossip(n).replica().clock_digest()).collect();
        clocks.len() == 1
    }

    pub(super) fn count(&self, matches: impl Fn(&Event) -> bool) -> usize {
        self.events.iter().filter(|(_, _, event)| matches(event)).count()
    }

    pub(super) fn open_requests(&self) -> usize {
        self.asked
            .values()
            .filter(|(node, generation)| self.is_up(*node) && self.nodes[*node].generation == *generation)
            .count()
    }
}

impl chinwag_world::World for World {
    type Core = Gossip;
    type Event = SimEvent;

    fn hosts(&mut self) -> &mut Hosts<Gossip, SimEvent> {
        &mut self.hosts
    }

    fn perform(&mut self, node: usize, output: Output) {
        let now = self.hosts.now();
        match output {
            Output::Send { to, lane, message } => {
                to.into_iter().for_each(|to| self.send(node, to, lane, message.clone()));
            }
            Output::Persist { batch, first, rows, replaced, undo } => {
                let state = &mut self.nodes[node];
                assert!(state.in_flight.is_none(), "one batch is at the disk at a time");
                if state.cannot_save && !replaced.is_empty() {
                    let why = DiskError::new(DiskErrorKind::Full, "no room for what is deleted");
                    return self.handle(node, Input::PersistFailed { batch, why });
                }

                if state.cannot_save && undo.is_some() {
                    return self.handle(node, Input::UndoFailed { batch });
                }

                state.replaced.extend(replaced);
                state.undos.extend(undo);
                assert!(!rows.is_empty());
                let limit = 2 * ENTRY_BYTES_MAX;
                assert!(rows.iter().all(|row| codec::encode(row).len() <= limit), "a row has a bound");

                state.in_flight = Some((batch, first, rows));
                let fsync =
                    Duration::from_micros(self.hosts.rng().random_range(self.conditions.fsync_us.clone()));
                self.hosts.put(now + fsync / 10, node, SimEvent::Written { batch });
                self.hosts.put(now + fsync, node, SimEvent::Fsynced { batch });
            }
            Output::Checkpoint { checkpoint, cut } => {
                let done = SimEvent::Checkpointed { checkpoint, cut };
                self.hosts.put_after(self.conditions.fsync_us.clone(), node, done);
            }
            Output::Reply { request, reply: crate::Reply::Written(reply) } => {
                let asked = self.asked.remove(&request);
                assert_eq!(asked, Some((node, self.nodes[node].generation)), "one answer for each request");
                self.replies.insert(request, (now, reply));
            }
            Output::Reply { request, reply: crate::Reply::Barrier(reply) } => {
                assert!(self.barriers.insert(request, reply).is_none(), "one answer for each request");
            }
            Output::Search => self.searches += 1,
            Output::Connect { peer } => {
                let peer = self.hosts.host_of(&peer).expect("cores connect to members only");
                self.requested_connections.insert((node, peer));
            }
            Output::Event(event) => self.events.push((now, node, event)),
        }
    }

    fn on_event(&mut self, node: usize, event: SimEvent) {
        let why = || DiskError::new(DiskErrorKind::Full, "no space left on device");
        match event {
            SimEvent::Arrive { from, connection, message } => {
                if self.connections.get(&ordered_pair(from, node)) == Some(&connection) {
                    self.arrive(node, from, *message);
                }
            }
            SimEvent::Packet => self.on_packet(node),
            SimEvent::Refused { to, connection } => {
                if self.connections.get(&ordered_pair(node, to)) == Some(&connection) {
                    self.handle(node, Input::SendRefused { to: id(to), lane: Lane::Bulk });
                }
            }
            SimEvent::Written { batch } => {
                let state = &mut self.nodes[node];
                let (_, _, rows) = state.in_flight.as_ref().expect("a batch is at the disk");
                if state.disk_is_full && rows.len() > state.fitting_rows {
                    return;
                }

                for row in rows {
                    if let Row::Bundle(bundle) = row {
                        bundle.dots().for_each(|dot| _ = state.ever_written.insert(dot));
                    }
                }
                state.is_written = true;
                self.handle(node, Input::Written { batch });
            }
            SimEvent::Fsynced { batch } => {
                let state = &mut self.nodes[node];
                let (in_flight, first, rows) = state.in_flight.take().expect("a batch is at the disk");
                assert_eq!(in_flight, batch);
                let is_written = std::mem::take(&mut state.is_written);
                if state.disk_is_full && rows.len() > state.fitting_rows && !is_written {
                    return self.handle(node, Input::PersistFailed { batch, why: why() });
                }

                state.persist(first, &rows);
                self.handle(node, Input::Persisted { batch });
            }
            SimEvent::Checkpointed { checkpoint, cut } => {
                let state = &mut self.nodes[node];
                if state.disk_is_full {
                    return self.handle(node, Input::CheckpointFailed { why: why() });
                }
                state.disk.checkpoint(*checkpoint, cut);
                self.handle(node, Input::Checkpointed);
            }
        }
    }
}

impl Node {
    fn persist(&mut self, first: u64, rows: &[Row]) {
        for row in rows {
            match row {
                Row::Bundle(bundle) => {
                    for dot in bundle.dots() {
                        assert!(
                            self.durable.insert(dot),
                            "an entry is written once, and none that cells brought"
                        );
                    }
                }
                Row::TransferBegun(context) => self.transfer_clock = context.clock.clone(),
                Row::ContextPiece(piece) => self.transfer_clock.merge(&piece.clock),
                Row::TransferCompleted => self.durable.merge(&self.transfer_clock),
                Row::Slice(_) | Row::TransferAborted | Row::Lost => {}
            }
        }
        self.disk.commit(first, rows);
    }

    /// The entries in the node's log on disk.
    pub(super) fn logged(&self) -> Vec<Arc<Entry>> {
        let bundle = |row: &Row| match row {
            Row::Bundle(bundle) => Some(bundle.clone()),
            _ => None,
        };
        self.disk.rows().filter_map(bundle).flat_map(|bundle| bundle.entries().to_vec()).collect()
    }

    /// Writes an entry directly to the node's disk, as a malicious member could.
    pub(super) fn plant(&mut self, entry: Entry) {
        let first = self.disk.log_len() as u64 + 1;
        self.persist(first, &[Row::Bundle(signed(entry))]);
    }
}

/// The one signer that all test nodes share. `Gossip` itself doesn't verify signatures.
pub(super) fn signer() -> Signer {
    Signer::new(Keypair::from_secret([1; 32]), OverlayId::from_bytes([1; 16]))
}

/// Wraps an entry in a signed bundle of its own.
pub(super) fn signed(entry: impl Into<Arc<Entry>>) -> Arc<Bundle> {
    signer().sign(&[entry.into()]).remove(0)
}

// ---- operations

pub(super) fn set(key: &str, value: &str) -> Op {
    Op::Set { key: key.parse().unwrap(), value: value.as_bytes().to_vec().try_into().unwrap() }
}

pub(super) fn increment(key: &str, by: i64) -> Op {
    Op::Increment { key: key.parse().unwrap(), by }
}

pub(super) fn add(key: &str, element: &str) -> Op {
    Op::Add { key: key.parse().unwrap(), element: element.as_bytes().to_vec().try_into().unwrap() }
}

pub(super) fn remove(key: &str, element: &str) -> Op {
    Op::Remove { key: key.parse().unwrap(), element: element.as_bytes().to_vec().try_into().unwrap() }
}

pub(super) fn delete(key: &str) -> Op {
    Op::Delete { key: key.parse().unwrap(), kind: None }
}

/// The dot of a node's `counter`-th write in its `generation`-th process.
pub(super) fn dot(node: usize, generation: u64, counter: u64) -> Dot {
    Dot::new(ReplicaId { node: id(node), generation: Generation::new(generation) }, counter)
}
