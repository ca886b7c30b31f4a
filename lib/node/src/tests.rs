//! Complete nodes in virtual time: a frame queue, a disk that answers at once, no sockets.

use crate::wire::{self, WireError};
use crate::{Config, Event, FrameError, Identity, Input, Node, Output, Recovered, Reply};
use chinwag_base::codec::DecodeError;
use chinwag_base::limits::BAD_FRAMES_MAX;
use chinwag_base::limits::WAITS_MAX;
use chinwag_base::{
    Core, Generation, Grant, Keypair, Lane, MemberState, Moment, NodeId, OverlayId, PROTOCOL_VERSION,
    RequestId, Role, WallTime,
};
use chinwag_base::{DiskError, DiskErrorKind};
use chinwag_crdt::{Bundle, Dot, Entry, KeyContent, Op, Row, Signer, Verifier};
use chinwag_dht::Input as Dht;
use chinwag_gossip::Input as Gossip;
use chinwag_gossip::Reply::Written;
use chinwag_gossip::Wait;
use chinwag_membership::DisconnectCause;
use chinwag_membership::Input as Membership;
use chinwag_world::{Due, Hosts, World as _};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

mod absent_members;
mod examples;
mod files;
mod leave;
mod misbehaviour;
mod queries;
mod records;
mod recovery;
mod replaced_connections;
mod rights;
mod sightings;

const LATENCY: Duration = Duration::from_millis(5);
/// The wall-clock time that each test node is given at its start.
const WALL: WallTime = WallTime::from_unix_ms(1_800_000_000_000);

fn keypair(n: u8) -> Keypair {
    Keypair::from_secret([n; 32])
}

/// Nodes connected by lossless links, for tests of how the three cores work together.
struct World {
    hosts: Hosts<Node, (NodeId, Lane, Vec<u8>)>,
    root: Keypair,
    links: BTreeSet<(NodeId, NodeId)>,
    latency: Duration,
    /// While the connections are silent, the frames that wait in them, each with its receiver.
    stuck_frames: Option<Vec<(NodeId, Input)>>,
    /// The grant that each node shows at admission.
    grants: BTreeMap<NodeId, Grant>,
    replies: BTreeMap<(NodeId, RequestId), Reply>,
    events: Vec<(NodeId, Event)>,
    closed: Vec<(NodeId, NodeId)>,
    /// Whether peers disconnect while the last rows of a state transfer are being written.
    cuts_transfers: bool,
    /// Whether snapshots of the members reach the disk.
    stores_members: bool,
    stored_members: BTreeMap<NodeId, Arc<chinwag_membership::StoredMembers>>,
    /// Whether each commit of DHT records fails.
    are_disks_full: bool,
    /// Each blob that any node has stored.
    blobs: BTreeMap<chinwag_dht::Id, chinwag_dht::Blob>,
    /// Whether the dial of a node that isn't running fails at once. Otherwise it gets no answer.
    fails_dials: bool,
    /// The target of each such dial.
    failed_dials: Vec<NodeId>,
    /// When any node has read a page of its log.
    log_reads: Vec<Moment>,
}

impl World {
    fn new() -> Self {
        World {
            hosts: Hosts::new(1, 0..0),
            root: Keypair::from_secret([99; 32]),
            links: BTreeSet::new(),
            latency: LATENCY,
            stuck_frames: None,
            grants: BTreeMap::new(),
            replies: BTreeMap::new(),
            events: Vec::new(),
            closed: Vec::new(),
            cuts_transfers: false,
            stores_members: true,
            stored_members: BTreeMap::new(),
            are_disks_full: false,
            blobs: BTreeMap::new(),
            fails_dials: false,
            failed_dials: Vec::new(),
            log_reads: Vec::new(),
        }
    }

    fn join(&mut self, n: u8) -> NodeId {
        self.join_as(n, Role::Member, Recovered::default())
    }

    fn join_as(&mut self, n: u8, role: Role, recovered: Recovered) -> NodeId {
        self.join_with(n, role, |config, me, now| Node::new(config, me, recovered, u64::from(n), now))
    }

    fn join_with(
        &mut self,
        n: u8,
        role: Role,
        node: impl FnOnce(Config, Identity, Moment) -> Node,
    ) -> NodeId {
        let keypair = keypair(n);
        let id = keypair.id();
        let overlay = OverlayId::of_root(&self.root.id());
        let grant = Grant::by_root(&self.root, id, role);
        self.grants.insert(id, grant.clone());

        let me = Identity {
            keypair,
            grant,
            name: format!("n{n}").parse().unwrap(),
            generation: Generation::new(u64::from(n) + 1),
            addresses: vec![format!("/ip4/127.0.0.1/tcp/{}", 1_000 + u16::from(n)).parse().unwrap()],
            host: None,
            tags: BTreeMap::new(),
        };

        let config = Config {
            membership: chinwag_membership::Config::new(overlay),
            gossip: chinwag_gossip::Config::default(),
            dht: chinwag_dht::Config::default(),
            verifier: Verifier::default(),
            decode_manifest: files::decode_manifest,
        };

        let host = self.hosts.host_of(&id).unwrap_or_else(|| self.hosts.add(id));
        self.start(host, node(config, me, self.now()));
        self.input(id, Input::Wall(WALL));
        id
    }

    fn now(&self) -> Moment {
        self.hosts.now()
    }

    fn node(&self, id: NodeId) -> &Node {
        self.hosts.core(self.hosts.host_of(&id).unwrap()).unwrap()
    }

    fn input(&mut self, id: NodeId, input: impl Into<Input>) {
        self.handle(self.hosts.host_of(&id).unwrap(), input.into());
    }

    fn connect(&mut self, a: NodeId, b: NodeId) {
        if self.links.insert((a, b)) && self.links.insert((b, a)) {
            self.input(a, Input::Connected { peer: b, grant: Box::new(self.grants[&b].clone()) });
            self.input(b, Input::Connected { peer: a, grant: Box::new(self.grants[&a].clone()) });
        }
    }

    /// Connects two running nodes if each admits the other. As in the daemon, a refused dialler is sent the
    /// record of its own removal.
    fn dial(&mut self, from: NodeId, to: NodeId) {
        let admits =
            |at: NodeId, peer: NodeId| self.node(at).membership().role(&self.grants[&peer]).is_some();
        if admits(from, to) && admits(to, from) {
            return self.connect(from, to);
        }
        if let Some(removal) =
            self.node(to).membership().access_list().grant(&self.grants[&from]).err().cloned()
        {
            self.input(
                from,
                Membership::AccessChanges(vec![Arc::new(chinwag_base::AccessChange::Removal(removal))]),
            );
        }
    }

    /// Connects the node `at` to a fake peer that never sends its member record.
    /// The test forges the peer's frames.
    fn admit(&mut self, at: NodeId, peer: NodeId, role: Role) {
        self.input(at, Input::Connected { peer, grant: Box::new(Grant::by_root(&self.root, peer, role)) });
    }

    fn disconnect(&mut self, a: NodeId, b: NodeId) {
        if self.links.remove(&(a, b)) {
            self.links.remove(&(b, a));
            self.input(a, Input::Disconnected { peer: b, reason: DisconnectCause::Local });
            self.input(b, Input::Disconnected { peer: a, reason: DisconnectCause::Closed });
        }
    }

    /// Sends `entry` from the peer `from` to the node `to`, and returns whether `to` applied the entry.
    fn accepts(&mut self, to: NodeId, from: NodeId, entry: chinwag_crdt::Entry) -> bool {
        let dot = entry.dot;
        let bundle = self.signed(dot.replica.node, entry);
        let refusals = |world: &World| {
            let is_refusal = |(_, event): &&(NodeId, Event)| matches!(event, Event::Gossip(chinwag_gossip::Event::EntryRefused { dot: refused, .. }) if *refused == dot);
            world.events.iter().filter(is_refusal).count()
        };
        let before = refusals(self);
        self.send(to, from, bundle);
        let is_accepted = self.node(to).gossip().replica().clock().covers(dot);
        assert_eq!(refusals(self) - before, usize::from(!is_accepted), "a refusal is reported once");
        is_accepted
    }

    /// Delivers a bundle from `from` to `to`: as a `Push` if `from` is the author,
    /// and otherwise as a `Relay`.
    fn send(&mut self, to: NodeId, from: NodeId, bundle: Arc<Bundle>) {
        use chinwag_gossip::Message::{Push, Relay};
        let author = bundle.author();
        let bundles = vec![bundle];
        let after = chinwag_gossip::After::default();
        let message = if author == from { Push { bundles, after } } else { Relay { bundles, after } };
        let bytes = wire::encode(&wire::Frame::Gossip(message));
        self.input(to, Input::Frame { from, lane: Lane::Gossip, bytes });
    }

    /// Signs `entry` for this overlay with the key of the node `by`.
    fn signed(&self, by: NodeId, entry: Entry) -> Arc<Bundle> {
        let keypair = (0..20).map(|n| Keypair::from_secret([n; 32])).find(|keypair| keypair.id() == by);
        let signer = Signer::new(keypair.unwrap(), OverlayId::of_root(&self.root.id()));
        signer.sign(&[Arc::new(entry)]).remove(0)
    }

    fn write(&mut self, id: NodeId, request: u64, op: Op, wait: Wait) {
        let request = RequestId(request);
        self.input(id, Gossip::Write { request, ops: vec![op], wait, wait_until: None, has_undo: false });
    }

    fn request_record_op(&mut self, id: NodeId, ask: chinwag_dht::RecordOp) -> chinwag_dht::Reply {
        let until = self.now() + Duration::from_secs(2);
        self.input(id, Dht::Request { request: RequestId(1), op: ask, until });
        self.run(Duration::from_secs(3));
        match self.replies.remove(&(id, RequestId(1))) {
            Some(Reply::Dht(reply)) => reply,
            other => panic!("{other:?}"),
        }
    }

    fn token(&self, id: NodeId, request: u64) -> Vec<Dot> {
        match &self.replies[&(id, RequestId(request))] {
            Reply::Gossip(Written(Ok(written))) => written.token.clone(),
            other => panic!("{other:?}"),
        }
    }
}

impl chinwag_world::World for World {
    type Core = Node;
    type Event = (NodeId, Lane, Vec<u8>);

    fn hosts(&mut self) -> &mut Hosts<Node, Self::Event> {
        &mut self.hosts
    }

    fn perform(&mut self, host: usize, output: Output) {
        let id = self.hosts.id(host);
        match output {
            Output::Send { to, lane, bytes, .. } => {
                assert!(bytes.len() <= lane.frame_bytes_max(), "{lane:?}: {} bytes", bytes.len());
                let may_be_signed = match wire::decode(lane, &bytes).unwrap() {
                    wire::Frame::Gossip(message) => {
                        ["push", "chunk", "relay", "latest"].contains(&message.name())
                    }
                    frame => matches!(frame, wire::Frame::Dht(_)),
                };
                assert_eq!(wire::may_be_signed(&bytes), may_be_signed);

                if let Some(stuck_frames) = &mut self.stuck_frames {
                    stuck_frames.push((to, Input::Frame { from: id, lane, bytes }));
                } else if self.links.contains(&(id, to)) {
                    let to = self.hosts.host_of(&to).unwrap();
                    self.hosts.put(self.now() + self.latency, to, (id, lane, bytes));
                }
            }
            Output::Persist { batch, rows, .. } => {
                if self.cuts_transfers && rows.contains(&Row::TransferCompleted) {
                    let peers: Vec<NodeId> = self.grants.keys().copied().filter(|peer| *peer != id).collect();
                    peers.into_iter().for_each(|peer| self.disconnect(id, peer));
                }
                self.input(id, Gossip::Persisted { batch });
            }
            Output::Store { serial, members } if self.stores_members => {
                self.stored_members.insert(id, members);
                self.input(id, Membership::Stored { serial })
            }
            Output::PersistRecords { batch, .. } if self.are_disks_full => {
                self.input(
                    id,
                    Dht::PersistFailed {
                        batch,
                        why: DiskError::new(DiskErrorKind::Full, "the disk is full"),
                    },
                );
            }
            Output::PersistRecords { batch, changes } => {
                for (record, change) in changes {
                    if let chinwag_dht::Change::Write { blob: Some(blob), .. } = change {
                        self.blobs.insert(record, blob);
                    }
                }
                self.input(id, Dht::Persisted { batch });
            }
            Output::MeasureBlob { load, id: record } => {
                self.input(id, Dht::Measured { load, len: self.blobs.get(&record).map(|blob| blob.len()) });
            }
            Output::LoadBlob { load, id: record } => {
                self.input(id, Dht::Loaded { load, blob: Ok(self.blobs.get(&record).cloned()) });
            }
            Output::ReadKey { peer, number, question } => {
                let delivery = question.write.map(|dot| self.node(id).gossip().delivery(dot));
                let report =
                    crate::queries::KeyReport { answer: crate::queries::KeyAnswer::NoSuchKey, delivery };
                self.input(id, Input::KeyRead { peer, number, report });
            }
            Output::ReadLog { peer, number, .. } => {
                self.log_reads.push(self.now());
                self.input(id, Input::LogRead { peer, number, page: Default::default() });
            }
            Output::Dial { peer, .. } if self.hosts.up().iter().any(|host| self.hosts.id(*host) == peer) => {
                self.dial(id, peer)
            }
            Output::Dial { peer, .. } if self.fails_dials => {
                self.failed_dials.push(peer);
                self.input(
                    id,
                    Membership::DialFailed { peer, why: chinwag_membership::DialFailure::TimedOut },
                );
            }
            Output::Reply { request, reply } => {
                assert!(self.replies.insert((id, request), reply).is_none(), "one reply a request");
            }
            Output::Event(event) => self.events.push((id, event)),
            Output::Close { peer } => {
                self.closed.push((id, peer));
                self.disconnect(id, peer);
            }
            _ => {}
        }
    }

    fn on_event(&mut self, host: usize, (from, lane, bytes): Self::Event) {
        if self.links.contains(&(from, self.hosts.id(host))) {
            self.handle(host, Input::Frame { from, lane, bytes });
        }
    }
}

fn set(key: &str, value: &str) -> Op {
    Op::Set { key: key.parse().unwrap(), value: value.as_bytes().to_vec().try_into().unwrap() }
}

fn pair() -> (World, NodeId, NodeId) {
    let mut world = World::new();
    let a = world.join(1);
    let b = world.join(2);
    world.connect(a, b);
    world.run(Duration::from_secs(1));
    (world, a, b)
}

#[test]
fn a_write_reaches_both_of_two_connected_nodes() {
    let (mut world, a, b) = pair();
    for id in [a, b] {
        let members: Vec<_> = world.node(id).membership().members(world.now()).collect();
        assert_eq!(members.len(), 2);
        assert!(members.iter().all(|m| m.state == MemberState::Alive));
    }
    world.write(a, 1, set("k", "v"), Wait::All);
    assert!(world.replies.is_empty(), "all is more than one");
    world.run(Duration::from_secs(1));
    assert!(
        matches!(&world.replies[&(a, RequestId(1))], Reply::Gossip(Written(Ok(w))) if w.met && w.holders == 2)
    );
    let read = world.node(b).gossip().replica().get(&"k".parse().unwrap());
    assert!(matches!(read, Some(KeyContent::Register { value, .. }) if value.as_bytes() == b"v"));
    let converged = |e: &(NodeId, Event)| {
        matches!(e.1, Event::Gossip(chinwag_gossip::Event::Converged { members: 2, .. }))
    };
    assert!(world.events.iter().any(converged));
}

/// Builds an entry whose author is `node`, to play a hostile or a former member.
fn entry_by(node: NodeId) -> chinwag_crdt::Entry {
    let replica = chinwag_base::ReplicaId { node, generation: Generation::new(3) };
    chinwag_crdt::Entry {
        dot: Dot { replica, counter: 1 },
        hlc: chinwag_crdt::Hlc::ZERO,
        key: "k".parse().unwrap(),
        effect: chinwag_crdt::Effect::Set { value: b"v".to_vec().try_into().unwrap() },
        removed: chinwag_crdt::Dots::new(),
    }
}

#[test]
fn writes_are_accepted_without_the_member_record_of_their_author() {
    let (mut world, a, b) = pair();
    let silent = |n: u8| Keypair::from_secret([n; 32]).id();
    let member = silent(8);
    let former = silent(9);
    world.admit(a, member, Role::Member);
    assert!(world.accepts(a, member, entry_by(member)), "a member's is taken at once");
    assert!(world.accepts(a, b, entry_by(former)), "and so is that of a member that left before we came");
}

#[test]
fn forged_bundles_are_refused_and_close_the_senders_connection() {
    let (mut world, a, b) = pair();
    let other = Keypair::from_secret([3; 32]).id();
    let entry = entry_by(other);
    let valid = wire::encode(&wire::Frame::Gossip(chinwag_gossip::Message::Relay {
        bundles: vec![world.signed(other, entry.clone())],
        after: chinwag_gossip::After::default(),
    }));
    assert!(wire::may_be_signed(&valid), "it would be checked ahead");

    let mut changed = valid.clone();
    *changed.iter_mut().rev().find(|byte| **byte == b'v').unwrap() = b'w';
    let elsewhere = Signer::new(Keypair::from_secret([3; 32]), OverlayId::from_bytes([7; 16]));
    // Forge a bundle in the name of another member, a bundle in the receiver's name,
    // and a bundle of another overlay.
    let forged = [
        world.signed(b, entry.clone()),
        world.signed(b, entry_by(a)),
        elsewhere.sign(&[Arc::new(entry.clone())]).remove(0),
    ];

    world.input(a, Input::Frame { from: b, lane: Lane::Gossip, bytes: changed.clone() });
    forged.into_iter().for_each(|bundle| world.send(a, b, bundle));
    let is_blamed = |event: &Event| matches!(event, Event::FrameRefused { from, why: FrameError::Signature, .. } if *from == b);
    assert_eq!(world.events.iter().filter(|(_, event)| is_blamed(event)).count(), 4);
    assert!(world.node(a).gossip().replica().clock().is_empty());

    world.input(a, Input::Frame { from: b, lane: Lane::Gossip, bytes: valid });
    assert!(world.node(a).gossip().replica().clock().covers(entry.dot));

    for _ in 4..BAD_FRAMES_MAX {
        world.input(a, Input::Frame { from: b, lane: Lane::Gossip, bytes: changed.clone() });
    }
    assert_eq!(world.closed, [(a, b)]);
}

/// The version byte and the frame's tag must fit besides the longest ping and ack.
#[test]
fn the_longest_probe_frames_fit_their_lane() {
    use chinwag_membership::{Ack, MemberVersion, Message, Ping, Purpose, Update, Version};
    let version = Version {
        generation: Generation::new(u64::MAX),
        incarnation: chinwag_base::Incarnation::new(u64::MAX),
        state: chinwag_membership::State::Down,
    };
    let digest = chinwag_base::Digest::of("test", b"");
    let id = Keypair::from_secret([1; 32]).id();
    let max = Lane::Probe.frame_bytes_max();

    let mut longest = 0;
    for count in 0..30 {
        let updates = vec![Update::Version(MemberVersion { id, version }); count];
        let sequence = u64::MAX;
        let belief = Some(version);
        let ping = Ping { sequence, purpose: Purpose::Check, belief, digest, updates: updates.clone() };
        let ack = Ack { sequence, next_ms: Some(u32::MAX), belief, digest, updates };
        for message in [Message::Ping(ping), Message::Ack(ack)] {
            if message.weight() <= max {
                // However full the frame is, the message's size estimate reserves enough space for the
                // version byte and the tag.
                let bytes = wire::encode(&wire::Frame::Membership(message.clone()));
                assert!(bytes.len() <= message.weight(), "{} {}", bytes.len(), message.weight());
                longest = longest.max(bytes.len());
            }
        }
    }
    assert!((max - 60..=max).contains(&longest), "{longest}");
}

#[test]
fn a_read_waits_for_a_write_on_another_node() {
    let (mut world, a, b) = pair();
    world.disconnect(a, b);
    world.write(a, 1, set("k", "v"), Wait::Local);
    let token = world.token(a, 1);
    let until = world.now() + Duration::from_millis(300);
    world.input(b, Input::Await { request: RequestId(7), token: token.clone(), until });
    world.input(
        b,
        Input::Await { request: RequestId(8), token: token.clone(), until: until + Duration::from_secs(9) },
    );
    world.input(b, Input::Await { request: RequestId(9), token: vec![], until });
    assert_eq!(world.replies[&(b, RequestId(9))], Reply::Visible(Some(true)), "nothing to wait for");
    // The members redial only after a back-off, so the first read times out before they reconnect.
    world.links.clear();
    let deadline = world.node(b).next_deadline().unwrap();
    assert!(deadline <= until);
    world.run(until.since(world.now()));
    assert_eq!(world.replies.get(&(b, RequestId(7))), Some(&Reply::Visible(Some(false))));
    world.connect(a, b);
    world.run(Duration::from_secs(2));
    assert_eq!(world.replies.get(&(b, RequestId(8))), Some(&Reply::Visible(Some(true))));
}

/// The read is answered as soon as the last write is visible, and not at the next timer.
#[test]
fn a_read_that_awaits_two_writes_is_answered_as_soon_as_both_are_applied() {
    let mut world = World::new();
    let a = world.join(1);
    let until = world.now() + Duration::from_secs(60);
    world.write(a, 1, set("k", "v"), Wait::Local);
    let token = world.token(a, 1);
    let next = Dot { counter: token[0].counter + 1, ..token[0] };
    let await_both = Input::Await { request: RequestId(7), token: vec![token[0], next], until };
    world.input(a, await_both);
    assert_eq!(world.replies.get(&(a, RequestId(7))), None, "the second is not written yet");
    world.write(a, 2, set("k", "w"), Wait::Local);
    assert_eq!(world.token(a, 2), [next]);
    assert_eq!(world.replies.get(&(a, RequestId(7))), Some(&Reply::Visible(Some(true))), "without a tick");
}

/// A sole member keeps no log, so a newcomer receives a state transfer. The awaited write is a delete, which
/// leaves no cell and so causes no event.
#[test]
fn a_read_sees_a_write_from_a_state_transfer_whose_peer_disconnected() {
    let mut world = World::new();
    let a = world.join(1);
    world.write(a, 1, set("k", "v"), Wait::Local);
    world.write(a, 2, Op::Delete { key: "k".parse().unwrap(), kind: None }, Wait::Local);
    world.run(Duration::from_secs(5));
    assert_eq!(world.node(a).gossip().replica().log_len(), 0);
    let token = world.token(a, 2);
    world.cuts_transfers = true;
    let b = world.join(2);
    let until = world.now() + Duration::from_secs(60);
    world.input(b, Input::Await { request: RequestId(500), token, until });
    world.connect(a, b);
    world.run(Duration::from_secs(20));
    assert_eq!(world.replies.get(&(b, RequestId(500))), Some(&Reply::Visible(Some(true))));
}

#[test]
fn excess_waiting_reads_are_refused() {
    let mut world = World::new();
    let a = world.join(1);
    let replica = chinwag_base::ReplicaId { node: a, generation: Generation::new(77) };
    let until = world.now() + Duration::from_secs(60);
    let never = |n| Input::Await { request: RequestId(n), token: vec![Dot { replica, counter: 1 }], until };
    (0..=WAITS_MAX as u64).for_each(|n| world.input(a, never(n)));
    assert_eq!(world.replies.len(), 1);
    assert_eq!(world.replies[&(a, RequestId(WAITS_MAX as u64))], Reply::Visible(None));
}

#[test]
fn after_a_start_stored_members_count_as_online_until_they_could_have_answered() {
    let (mut world, a, b) = pair();
    let record = world.node(a).membership().record().clone();
    let members = vec![chinwag_membership::StoredMember { record, offline_for: Duration::ZERO }];
    let members = chinwag_membership::StoredMembers { members, ..Default::default() };
    world.hosts.stop(world.hosts.host_of(&a).unwrap());
    world.links.clear();
    world.join_as(2, Role::Member, Recovered { members, ..Recovered::default() });
    world.write(b, 1, set("k", "v"), Wait::Online);
    world.run(Duration::from_millis(2_900));
    assert!(world.replies.is_empty(), "the other one may be on its way");
    world.run(Duration::from_millis(200));
    assert!(
        matches!(&world.replies[&(b, RequestId(1))], Reply::Gossip(Written(Ok(w))) if w.met && w.lacking == [a])
    );
    world.write(b, 2, set("k", "w"), Wait::Online);
    world.run(Duration::from_secs(1));
    assert!(
        matches!(&world.replies[&(b, RequestId(2))], Reply::Gossip(Written(Ok(w))) if w.met && w.of == 2)
    );
}

#[test]
fn a_dht_record_is_readable_on_every_node_and_an_evicted_node_cannot_write_records() {
    use chinwag_dht::{DhtError, Edit, Outcome, RecordKey, RecordOp};
    let mut world = World::new();
    let ids = [world.join(1), world.join(2), world.join(3)];
    for (n, a) in ids.iter().enumerate() {
        ids[..n].iter().for_each(|b| world.connect(*a, *b));
    }
    world.run(Duration::from_secs(1));

    let value: chinwag_base::Value = b"hello".to_vec().try_into().unwrap();
    let put = RecordOp::Put {
        key: "k".parse().unwrap(),
        edit: Edit::Set(value.clone()),
        expires: None,
        quorum: Some(chinwag_dht::Quorum::of(3)),
    };
    let reply = world.request_record_op(ids[0], put.clone());
    assert!(matches!(reply.result, Ok(Outcome::Stored { holders: 3, owners: 3, .. })), "{reply:?}");

    let get = RecordOp::Get { key: RecordKey::Cell("k".parse().unwrap()), quorum: None };
    for id in ids {
        let reply = world.request_record_op(id, get.clone());
        let Ok(Outcome::Found(Some(record))) = &reply.result else { panic!("{reply:?}") };
        let chinwag_dht::Content::Cell(cell) = &record.content else { panic!("{record:?}") };
        assert!(matches!(cell.read(), Some(KeyContent::Register { value: stored, .. }) if stored == value));
    }

    [ids[2], ids[0]].into_iter().for_each(|at| world.evict(at, ids[2]));
    assert_eq!(world.request_record_op(ids[2], put).result, Err(DhtError::NoRole));
    assert!(!world.node(ids[2]).dht().owns(&RecordKey::Cell("k".parse().unwrap())));
    // Neither an evicted nor a stopped member owns records.
    assert_eq!(world.node(ids[0]).dht().members(), 2);
    world.input(ids[1], Membership::Stop);
    world.run(Duration::from_secs(1));
    assert_eq!(world.node(ids[0]).dht().members(), 1);
}

#[test]
fn a_cancelled_waiting_read_gets_no_reply() {
    let (mut world, a, b) = pair();
    let replica = chinwag_base::ReplicaId { node: a, generation: Generation::new(77) };
    let token = vec![Dot { replica, counter: 1 }];
    let until = world.now() + Duration::from_secs(1);
    world.input(b, Input::Await { request: RequestId(7), token, until });
    world.input(b, Input::Cancel { request: RequestId(7) });
    world.run(Duration::from_secs(3));
    assert!(world.replies.is_empty());
}

#[test]
fn undecodable_frames_are_reported_and_close_the_connection() {
    let (mut world, a, b) = pair();
    let ping = wire::encode(&wire::Frame::Membership(chinwag_membership::Message::Want(vec![])));
    world.input(a, Input::Frame { from: b, lane: Lane::Probe, bytes: ping });
    world.input(a, Input::Frame { from: b, lane: Lane::Bulk, bytes: vec![] });
    world.input(a, Input::Frame { from: b, lane: Lane::Gossip, bytes: vec![200, 0] });
    world.input(a, Input::Frame { from: b, lane: Lane::Gossip, bytes: vec![PROTOCOL_VERSION as u8, 0xff] });
    let faults: Vec<_> = world
        .events
        .iter()
        .filter_map(|(_, e)| if let Event::FrameRefused { why, .. } = e { Some(why.clone()) } else { None })
        .collect();
    assert_eq!(faults[0], FrameError::Lane);
    assert_eq!(faults[1], FrameError::Wire(WireError::Empty));
    assert_eq!(faults[2], FrameError::Wire(WireError::Version(200)));
    assert!(matches!(faults[3], FrameError::Wire(WireError::Decode(DecodeError::Malformed(_)))));
    assert!(world.closed.is_empty());
    for _ in 4..BAD_FRAMES_MAX {
        world.input(a, Input::Frame { from: b, lane: Lane::Bulk, bytes: vec![0] });
    }
    assert_eq!(world.closed, [(a, b)], "after {BAD_FRAMES_MAX} of them");
}

#[test]
fn a_frame_with_trailing_bytes_is_refused() {
    let mut bytes = wire::encode(&wire::Frame::Membership(chinwag_membership::Message::Want(vec![])));
    assert!(wire::decode(Lane::Bulk, &bytes).is_ok());
    bytes.push(0);
    assert_eq!(wire::decode(Lane::Bulk, &bytes), Err(WireError::Decode(DecodeError::Trailing(1))));
}

#[test]
fn a_peer_sees_a_node_that_shuts_down_as_stopped() {
    let (mut world, a, b) = pair();
    world.input(a, Membership::Stop);
    world.run(Duration::from_millis(500));
    assert_eq!(world.node(b).membership().member(world.now(), &a).unwrap().state, MemberState::Stopped);
}

proptest! {
    /// No bytes from a peer make the decoder panic, on any lane,
    /// and every decoded frame survives re-encoding.
    #[test]
    fn random_bytes_round_trip_or_are_refused(bytes in prop::collection::vec(any::<u8>(), 0..200), lane in 0usize..3) {
        let lane = Lane::ALL[lane];
        let framed = [&[PROTOCOL_VERSION as u8], bytes.as_slice()].concat();
        if let Ok(frame) = wire::decode(lane, &framed) {
            prop_assert_eq!(wire::decode(lane, &wire::encode(&frame)), Ok(frame));
        }
    }

    /// Slightly damaged real frames exercise more of the node than random bytes do.
    #[test]
    fn a_node_survives_damaged_frames(damage in prop::collection::vec((any::<u16>(), any::<u8>()), 1..6), seed in 0usize..1_000) {
        let (mut world, a, b) = pair();
        let host = world.hosts.host_of(&b).unwrap();
        world.hosts.suspend(host);
        world.write(a, 1, set("k", "v"), Wait::Local);
        world.run(LATENCY);
        let mut waiting = world.hosts.resume(host);
        let mut frames: Vec<_> = waiting.iter_mut().filter_map(|due| match due {
            Due::Event((_, _, bytes)) => Some(bytes),
            Due::Input(_) => None,
        }).collect();
        prop_assume!(!frames.is_empty());
        let at = seed % frames.len();
        for (at_byte, value) in damage {
            let at_byte = usize::from(at_byte) % frames[at].len();
            frames[at][at_byte] = value;
        }
        waiting.into_iter().for_each(|due| world.execute(host, due));
        world.run(Duration::from_secs(2));
        prop_assert!(world.node(b).gossip().replica().len() <= 2);
    }
}
