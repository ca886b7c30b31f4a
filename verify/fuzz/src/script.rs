//! A running node controlled by a script: frames from several peers, local writes and requests, a slow or
//! failing disk, and passing time.
//!
//! A frame's bytes are decoded twice: by `node::wire` into a message, and by the state machine into changes
//! of membership and state. Only a running node performs the second step. So the input of this target is a
//! list of [`Step`]s, encoded so that any bytes are a valid script and a changed byte changes one step.
//! Values that a fuzzer can't generate are generated for it: member records with valid signatures, and frames
//! sent by the node itself, which return damaged ([`Step::Echo`]).

use crate::samples::{self, ME, PEERS};
use chinwag_base::{Core, Lane, MemberState, Moment, NodeId, RequestId, WallTime};
use chinwag_base::{DiskError, DiskErrorKind};
use chinwag_crdt::{Kind, LeaseDuration, Op, Verifier};
use chinwag_dht::Input as Dht;
use chinwag_dht::{Edit, RecordKey, RecordOp};
use chinwag_gossip::Input as Gossip;
use chinwag_gossip::Wait;
use chinwag_membership::Input as Membership;
use chinwag_membership::{AnnouncedState, DialFailure, DisconnectCause, Hello, Message, Update};
use chinwag_node::{Config, Identity, Input, Node, Output, Recovered, wire};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// When each script begins.
pub const START: Moment = Moment::from_millis(1_000);
/// Number of the node's sent frames that are kept, so that a peer can echo them.
const ECHOES_MAX: usize = 64;
/// Maximum number of steps, so that every script ends soon.
const STEPS_MAX: usize = 256;
/// Maximum virtual time of a script. A member takes two minutes from suspicion to down and back, and an idle
/// node has ten ticks a second.
const TIME_MAX: Duration = Duration::from_secs(180);
/// Maximum number of ticks that a node may request for one moment. More would be an endless loop in a daemon.
const TICKS_AT_ONCE_MAX: usize = 256;
/// Maximum number of outputs after one input or tick.
const OUTPUTS_AT_ONCE_MAX: usize = 20_000;

/// The `n`-th node in its initial state, without known peers.
pub fn node(n: u8, now: Moment) -> Node {
    let config = Config {
        membership: chinwag_membership::Config::new(samples::overlay()),
        gossip: chinwag_gossip::Config::default(),
        dht: chinwag_dht::Config::default(),
        verifier: Verifier::default(),
        decode_manifest: |_| None,
    };
    let me = Identity {
        keypair: samples::keypair(n).clone(),
        grant: samples::grant(n),
        name: format!("n{n}").parse().expect("a name"),
        generation: samples::replica(n).generation,
        addresses: vec![samples::address(n)],
        host: None,
        tags: BTreeMap::new(),
    };
    let mut node = Node::new(config, me, Recovered::default(), u64::from(n), now);
    node.handle(now, Input::Wall(samples::NOW));
    node
}

/// An input to the node. Peers are indices into [`PEERS`]; all numbers are taken modulo the number of
/// choices.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    Frame(u8, Lane, Vec<u8>),
    /// Time passes, in milliseconds.
    Pass(u16),
    Connect(u8),
    Disconnect(u8, u8),
    /// A peer sends a member record with a valid signature: generation, incarnation and state.
    Record(u8, u8, u8, u8),
    /// A client writes: operation, key, number of members to wait for.
    Write(u8, u8, u8),
    /// A client uses the DHT: operation, key, number of owners.
    Dht(u8, u8, u8),
    /// The disk becomes fast, broken or slow.
    Disk(u8),
    /// A frame that the node has sent returns from a peer, with one changed byte.
    Echo(u8, u8, u16, u8),
    /// A lane is full.
    Refuse(u8, u8, u8),
    DialFailed(u8, u8),
    /// The process was suspended.
    Stall(u8),
    /// The wall clock jumps to another hour.
    Wall(u8),
    /// A member is discovered, by an invite or on the network.
    Seed(u8),
    Leave,
}

fn lane(n: u8) -> Lane {
    Lane::ALL[usize::from(n) % Lane::ALL.len()]
}

fn lane_number(lane: Lane) -> u8 {
    Lane::ALL.iter().position(|l| *l == lane).unwrap_or(0) as u8
}

impl Step {
    pub fn write(&self, bytes: &mut Vec<u8>) {
        match self {
            Step::Frame(peer, lane, frame) => {
                bytes.extend_from_slice(&[0, *peer, lane_number(*lane)]);
                bytes.extend_from_slice(&(frame.len() as u16).to_le_bytes());
                bytes.extend_from_slice(frame);
            }
            Step::Pass(ms) => {
                bytes.push(1);
                bytes.extend_from_slice(&ms.to_le_bytes());
            }
            Step::Connect(peer) => bytes.extend_from_slice(&[2, *peer]),
            Step::Disconnect(peer, why) => bytes.extend_from_slice(&[3, *peer, *why]),
            Step::Record(peer, generation, incarnation, how) => {
                bytes.extend_from_slice(&[4, *peer, *generation, *incarnation, *how]);
            }
            Step::Write(kind, key, wait) => bytes.extend_from_slice(&[5, *kind, *key, *wait]),
            Step::Dht(kind, key, quorum) => bytes.extend_from_slice(&[6, *kind, *key, *quorum]),
            Step::Disk(how) => bytes.extend_from_slice(&[7, *how]),
            Step::Echo(which, peer, at, to) => {
                bytes.extend_from_slice(&[8, *which, *peer]);
                bytes.extend_from_slice(&at.to_le_bytes());
                bytes.push(*to);
            }
            Step::Refuse(peer, lane, slot) => bytes.extend_from_slice(&[9, *peer, *lane, *slot]),
            Step::DialFailed(peer, why) => bytes.extend_from_slice(&[10, *peer, *why]),
            Step::Stall(tenths) => bytes.extend_from_slice(&[11, *tenths]),
            Step::Wall(hours) => bytes.extend_from_slice(&[12, *hours]),
            Step::Seed(peer) => bytes.extend_from_slice(&[13, *peer]),
            Step::Leave => bytes.push(14),
        }
    }
}

/// Decodes a script. An incomplete step ends it.
pub fn steps(mut bytes: &[u8]) -> Vec<Step> {
    let mut steps = Vec::new();
    while steps.len() < STEPS_MAX
        && let Some(step) = step(&mut bytes)
    {
        steps.push(step);
    }
    steps
}

fn step(bytes: &mut &[u8]) -> Option<Step> {
    fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
        let (taken, rest) = bytes.split_first_chunk::<N>()?;
        *bytes = rest;
        Some(*taken)
    }

    let [tag] = take(bytes)?;
    Some(match tag % 15 {
        0 => {
            let [peer, on, low, high] = take(bytes)?;
            let len = usize::from(u16::from_le_bytes([low, high])).min(bytes.len());
            let (frame, rest) = bytes.split_at(len);
            *bytes = rest;
            Step::Frame(peer, lane(on), frame.to_vec())
        }
        1 => Step::Pass(u16::from_le_bytes(take(bytes)?)),
        2 => Step::Connect(take::<1>(bytes)?[0]),
        3 => take(bytes).map(|[peer, why]| Step::Disconnect(peer, why))?,
        4 => take(bytes).map(|[peer, generation, i, how]| Step::Record(peer, generation, i, how))?,
        5 => take(bytes).map(|[kind, key, wait]| Step::Write(kind, key, wait))?,
        6 => take(bytes).map(|[kind, key, quorum]| Step::Dht(kind, key, quorum))?,
        7 => Step::Disk(take::<1>(bytes)?[0]),
        8 => take(bytes)
            .map(|[n, peer, low, high, to]| Step::Echo(n, peer, u16::from_le_bytes([low, high]), to))?,
        9 => take(bytes).map(|[peer, lane, slot]| Step::Refuse(peer, lane, slot))?,
        10 => take(bytes).map(|[peer, why]| Step::DialFailed(peer, why))?,
        11 => Step::Stall(take::<1>(bytes)?[0]),
        12 => Step::Wall(take::<1>(bytes)?[0]),
        13 => Step::Seed(take::<1>(bytes)?[0]),
        _ => Step::Leave,
    })
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Disk {
    Fast,
    Broken,
    /// The disk holds its answers until it becomes fast or broken.
    Slow,
}

/// The node and its environment.
pub struct World {
    node: Node,
    now: Moment,
    disk: Disk,
    /// Requests that the slow disk hasn't answered.
    waiting: Vec<Input>,
    blobs: BTreeMap<chinwag_dht::Id, chinwag_dht::Blob>,
    links: BTreeSet<NodeId>,
    sent: VecDeque<(Lane, Vec<u8>)>,
    requests: u64,
    open: BTreeSet<u64>,
    left: bool,
}

impl Default for World {
    fn default() -> Self {
        let mut world = World {
            node: node(ME, START),
            now: START,
            disk: Disk::Fast,
            waiting: Vec::new(),
            blobs: BTreeMap::new(),
            links: BTreeSet::new(),
            sent: VecDeque::new(),
            requests: 0,
            open: BTreeSet::new(),
            left: false,
        };
        world.drain();
        world
    }
}

fn peer(n: u8) -> u8 {
    PEERS[usize::from(n) % PEERS.len()]
}

impl World {
    pub fn step(&mut self, step: Step) {
        match step {
            Step::Frame(from, lane, bytes) => self.frame(samples::id(peer(from)), lane, bytes),
            Step::Pass(ms) => {
                let left = TIME_MAX.saturating_sub(self.now.since(START));
                self.advance_time(Duration::from_millis(ms.into()).min(left));
            }
            Step::Connect(n) => self.connect(samples::id(peer(n))),
            Step::Disconnect(n, why) => {
                let whys = [
                    DisconnectCause::Reset,
                    DisconnectCause::Closed,
                    DisconnectCause::TimedOut,
                    DisconnectCause::Local,
                ];
                self.disconnect(samples::id(peer(n)), whys[usize::from(why) % whys.len()]);
            }
            Step::Record(n, generation, incarnation, how) => {
                self.record(peer(n), generation, incarnation, how);
            }
            Step::Write(kind, key, wait) => self.write(kind, key, wait),
            Step::Dht(kind, key, quorum) => self.dht_request(kind, key, quorum),
            Step::Disk(how) => {
                self.disk = [Disk::Fast, Disk::Broken, Disk::Slow][usize::from(how) % 3];
                if self.disk != Disk::Slow {
                    for answer in std::mem::take(&mut self.waiting) {
                        self.handle(answer);
                    }
                }
            }
            Step::Echo(which, from, at, to) => {
                if self.sent.is_empty() {
                    return;
                }
                let (lane, mut bytes) = self.sent[usize::from(which) % self.sent.len()].clone();
                let at = usize::from(at) % bytes.len();
                bytes[at] = to;
                self.frame(samples::id(peer(from)), lane, bytes);
            }
            Step::Refuse(n, on, slot) => {
                self.handle(Input::SendRefused { to: samples::id(peer(n)), lane: lane(on), slot });
            }
            Step::DialFailed(n, why) => {
                let why = match why % 4 {
                    0 => DialFailure::Refused,
                    1 => DialFailure::TimedOut,
                    2 => DialFailure::Denied("no".into()),
                    _ => DialFailure::Other,
                };
                self.handle(Membership::DialFailed { peer: samples::id(peer(n)), why });
            }
            Step::Stall(tenths) => {
                let lasted = Duration::from_millis(100 * u64::from(tenths));
                self.now += lasted;
                self.handle(Membership::Stalled { lasted });
            }
            Step::Wall(hours) => {
                let ms = samples::NOW.unix_ms() - 128 * 3_600_000 + u64::from(hours) * 3_600_000;
                self.handle(Input::Wall(WallTime::from_unix_ms(ms)));
            }
            Step::Seed(n) => {
                let peer = peer(n);
                let addresses = vec![samples::address(peer)];
                self.handle(Membership::Seed { peer: samples::id(peer), addresses });
            }
            Step::Leave => {
                self.left = true;
                self.handle(Membership::Stop);
            }
        }
    }

    /// Passes a frame from a peer to the node.
    /// The peer is connected first, because a driver forwards no other frames.
    fn frame(&mut self, from: NodeId, lane: Lane, bytes: Vec<u8>) {
        self.connect(from);
        if !bytes.is_empty() && bytes.len() <= lane.frame_bytes_max() {
            self.handle(Input::Frame { from, lane, bytes });
        }
    }

    fn connect(&mut self, peer: NodeId) {
        if self.links.insert(peer) {
            self.handle(Input::Connected { peer, grant: samples::grant_of(peer) });
        }
    }

    fn disconnect(&mut self, peer: NodeId, reason: DisconnectCause) {
        if self.links.remove(&peer) {
            self.handle(Input::Disconnected { peer, reason });
        }
    }

    fn record(&mut self, n: u8, generation: u8, incarnation: u8, how: u8) {
        let state = if how & 1 == 0 { AnnouncedState::Alive } else { AnnouncedState::Stopped };
        let record = samples::record(n, generation.into(), incarnation.into(), state).into();
        let (lane, message) = if how & 2 == 0 {
            let digest = samples::digest(how);
            (
                Lane::Bulk,
                Message::Hello(Hello {
                    record,
                    digest,
                    access_list: digest,
                    newcomer: how & 4 == 0,
                    is_answer: how & 8 != 0,
                }),
            )
        } else {
            (Lane::Gossip, Message::Updates(vec![Update::Record(record)]))
        };
        // A peer may forward the record of another member.
        let from = if how & 8 == 0 { n } else { peer(how >> 4) };
        self.frame(samples::id(from), lane, wire::encode(&wire::Frame::Membership(message)));
    }

    fn write(&mut self, kind: u8, key: u8, wait: u8) {
        let key: chinwag_base::Key = format!("k{}", key % 4).parse().expect("a key");
        let value = samples::value(&format!("v{}", kind / 8));
        let op = match kind % 9 {
            0 => Op::Set { key, value },
            1 => Op::Add { key, element: value },
            2 => Op::Remove { key, element: value },
            3 => Op::Increment { key, by: i64::from(kind) - 100 },
            4 => Op::Delete { key, kind: None },
            5 => Op::Enable { key },
            6 => Op::Set { key: key.field("f").expect("a field"), value },
            7 => Op::Leased {
                term: LeaseDuration::Ms(u64::from(kind) * 10),
                op: Box::new(Op::Set { key, value }),
            },
            _ => Op::Delete { key, kind: Some(Kind::Set) },
        };
        let wait =
            [Wait::Local, Wait::Majority, Wait::All, Wait::Count(usize::from(wait))][usize::from(wait) % 4];
        let request = RequestId(self.request());
        let wait_until = Some(self.now + Duration::from_secs(2));
        self.handle(Gossip::Write { request, ops: vec![op], wait, wait_until, has_undo: false });
    }

    fn dht_request(&mut self, kind: u8, key: u8, quorum: u8) {
        let key: chinwag_base::Key = format!("r{}", key % 4).parse().expect("a key");
        let value = samples::value(&format!("v{}", kind / 8));
        let quorum = (quorum != 0)
            .then(|| chinwag_dht::Quorum::of(usize::from(quorum % 8)).awaiting_offline(quorum > 127));
        let named = key.clone();
        let put = |edit| RecordOp::Put { key: named, edit, expires: None, quorum };
        let op = match kind % 8 {
            0 | 1 => put(Edit::Set(value)),
            2 | 3 => put(Edit::Delete),
            4 => RecordOp::PutBlob { bytes: value.as_bytes().into(), expires: None, quorum },
            5 => RecordOp::Get { key: RecordKey::Cell(key), quorum },
            6 => RecordOp::Find { key: RecordKey::Cell(key) },
            _ => RecordOp::Get { key: RecordKey::Blob(chinwag_dht::BlobHash::of(value.as_bytes())), quorum },
        };
        let request = RequestId(self.request());
        self.handle(Dht::Request { request, op, until: self.now + Duration::from_secs(2) });
    }

    fn request(&mut self) -> u64 {
        self.requests += 1;
        self.open.insert(self.requests);
        self.requests
    }

    fn handle(&mut self, input: impl Into<Input>) {
        self.node.handle(self.now, input.into());
        self.drain();
    }

    fn drain(&mut self) {
        let mut inputs = VecDeque::new();
        let mut outputs = 0;
        loop {
            while let Some(output) = self.node.poll_output() {
                outputs += 1;
                assert!(outputs <= OUTPUTS_AT_ONCE_MAX, "a node produces outputs forever");
                inputs.extend(self.perform(output));
            }
            let Some(input) = inputs.pop_front() else { return };
            self.node.handle(self.now, input);
        }
    }

    /// Performs an output, and returns the resulting input.
    fn perform(&mut self, output: Output) -> Option<Input> {
        match output {
            Output::Send { lane, slot, bytes, .. } => {
                assert!(!bytes.is_empty() && bytes.len() <= lane.frame_bytes_max());
                let frame = wire::decode(lane, &bytes).expect("a node's own frame decodes");
                assert!(frame.is_allowed_on(lane) && frame.slot() == slot);
                self.sent.push_front((lane, bytes));
                self.sent.truncate(ECHOES_MAX);
                None
            }
            Output::Persist { batch, .. } if self.disk == Disk::Slow => {
                self.waiting.push(Gossip::Persisted { batch }.into());
                Some(Gossip::Written { batch }.into())
            }
            Output::Persist { batch, .. } => {
                let why = DiskError::new(DiskErrorKind::Full, "no space");
                self.complete(Gossip::Persisted { batch }, Gossip::PersistFailed { batch, why })
            }
            Output::Checkpoint { .. } => {
                let why = DiskError::new(DiskErrorKind::Full, "no space");
                self.complete(Gossip::Checkpointed, Gossip::CheckpointFailed { why })
            }
            // Membership has no input for a failed write.
            Output::Store { serial, .. } => self.disk_reply(Membership::Stored { serial }.into(), None),
            Output::PersistRecords { batch, changes } => {
                if self.disk != Disk::Broken {
                    for (id, change) in changes {
                        match change {
                            chinwag_dht::Change::Write { blob: Some(blob), .. } => {
                                self.blobs.insert(id, blob);
                            }
                            chinwag_dht::Change::Write { .. } => {}
                            chinwag_dht::Change::Delete => drop(self.blobs.remove(&id)),
                        }
                    }
                }
                let why = DiskError::new(DiskErrorKind::Full, "no space");
                self.complete(Dht::Persisted { batch }, Dht::PersistFailed { batch, why })
            }
            Output::MeasureBlob { load, id } => {
                let len = self.blobs.get(&id).map(|blob| blob.len());
                self.complete(Dht::Measured { load, len }, Dht::Measured { load, len: None })
            }
            Output::LoadBlob { load, id } => {
                let blob = Ok(self.blobs.get(&id).cloned());
                self.complete(
                    Dht::Loaded { load, blob },
                    Dht::Loaded { load, blob: Err(DiskError::new(DiskErrorKind::Other, "unreadable")) },
                )
            }
            Output::ReadKey { peer, number, .. } => {
                let answer = chinwag_node::queries::KeyAnswer::NoSuchKey;
                let report = chinwag_node::queries::KeyReport { answer, delivery: None };
                Some(Input::KeyRead { peer, number, report })
            }
            Output::ReadLog { peer, number, .. } => {
                Some(Input::LogRead { peer, number, page: Default::default() })
            }
            Output::DialDiscovered { .. } | Output::Redial { .. } | Output::DialThrough { .. } => None,
            Output::DialRelay { .. } | Output::StoreRelays(_) => None,
            Output::MailJob { .. } | Output::MailFolder { .. } => unreachable!("the node reaches no carrier"),
            Output::Close { peer } => {
                let closed = self.links.remove(&peer);
                closed.then_some(Input::Disconnected { peer, reason: DisconnectCause::Local })
            }
            Output::Reply { request, .. } => {
                assert!(self.open.remove(&request.0), "one answer for one request");
                None
            }
            Output::Dial { addresses, .. } => {
                assert!(!addresses.is_empty(), "a dial has an address");
                None
            }
            Output::Event(event) => {
                // Every event can be formatted, whatever a peer sends.
                let _ = format!("{event:?}");
                None
            }
            Output::AccessChanged | Output::ShutdownReady => None,
        }
    }

    fn complete<I: Into<Input>>(&mut self, done: I, failed: I) -> Option<Input> {
        self.disk_reply(done.into(), Some(failed.into()))
    }

    /// The disk's immediate reply. A slow disk queues `done` instead.
    fn disk_reply(&mut self, done: Input, failed: Option<Input>) -> Option<Input> {
        match self.disk {
            Disk::Fast => Some(done),
            Disk::Broken => failed,
            Disk::Slow => {
                self.waiting.push(done);
                None
            }
        }
    }

    /// Lets time pass, with a tick at each deadline.
    pub fn advance_time(&mut self, time: Duration) {
        let end = self.now + time;
        let mut at_once = 0;
        while let Some(deadline) = self.node.next_deadline().filter(|at| *at <= end) {
            at_once = if deadline > self.now { 0 } else { at_once + 1 };
            assert!(at_once <= TICKS_AT_ONCE_MAX, "a node's deadline does not move on");
            self.now = self.now.max(deadline);
            self.handle(Input::Tick);
        }
        self.now = end;
    }

    /// Checks the conditions that hold after any script.
    pub fn check_final_state(&mut self) {
        // Every request is answered before its time limit.
        self.step(Step::Disk(0));
        self.advance_time(Duration::from_secs(3));
        assert!(self.open.is_empty() || self.left, "requests without an answer: {:?}", self.open);
        let members: Vec<_> = self.node.membership().members(self.now).collect();
        assert!(members.len() <= PEERS.len() + 2, "only members with a grant are members");
        assert!(members.iter().all(|member| member.phi.is_finite()));
        let me = members.iter().find(|member| member.id == samples::id(ME)).expect("a node knows itself");
        let expected = if self.left { MemberState::Stopped } else { MemberState::Alive };
        assert_eq!(me.state, expected, "no peer changes a node's own state");
    }
}

pub fn run(bytes: &[u8]) {
    let mut world = World::default();
    steps(bytes).into_iter().for_each(|step| world.step(step));
    world.check_final_state();
}
