//! A small network in virtual time for scenario tests: `Membership` state machines, frames in flight,
//! and faults.

use crate::context::Context;
use crate::detector::pauses::Pauses;
use crate::view::access::Access;
use crate::view::local::sign_record;
use crate::view::{View, merge};
use crate::{
    AnnouncedState, Config, DialFailure, DisconnectCause, Event, Identity, Input, Membership, Message,
    Output, Profile, ReachResult, Record, RecordPool, Route, StoredMembers, Update,
};
use chinwag_base::{
    AccessChange, Generation, Grant, Incarnation, Keypair, Lane, MemberState, Moment, NodeId, OverlayId, Role,
};
pub(crate) use chinwag_world::World;
use chinwag_world::{Due, Hosts};
use rand::RngExt;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

pub(crate) const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

pub(crate) const fn s(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

pub(crate) fn root() -> Keypair {
    Keypair::from_secret([255; 32])
}

pub(crate) fn overlay() -> OverlayId {
    OverlayId::of_root(&root().id())
}

pub(crate) fn keypair(n: usize) -> Keypair {
    let mut secret = [7; 32];
    secret[..8].copy_from_slice(&(n as u64).to_le_bytes());
    Keypair::from_secret(secret)
}

pub(crate) fn identity(n: usize, generation: u64) -> Identity {
    let keypair = keypair(n);
    let grant = Grant::by_root(&root(), keypair.id(), Role::Member);
    let [.., high, low] = n.to_be_bytes();
    Identity {
        grant,
        name: format!("node-{n}").parse().unwrap(),
        generation: Generation::new(generation),
        addresses: vec![format!("/ip4/10.0.{high}.{low}/tcp/7171").parse().unwrap()],
        host: None,
        tags: BTreeMap::new(),
        keypair,
    }
}

/// A record of node `n`, signed by that node.
pub(crate) fn record(n: usize, generation: u64, incarnation: u64) -> Arc<Record> {
    let me = identity(n, generation);
    let incarnation = Incarnation::new(incarnation);
    Arc::new(sign_record(
        &Config::new(overlay()),
        &me,
        incarnation,
        AnnouncedState::Alive,
        Pauses::stalls(ms(300)),
    ))
}

/// The context and the view of node 0, connected to `count - 1` live members, for tests of single components.
pub(crate) fn context_and_view(count: usize) -> (Context, View) {
    let me = keypair(0).id();
    let now = Moment::from_millis(10_000);
    let mut cx = Context::new(Config::new(overlay()), me, 1, now);
    let mut view = View::new(me, Access::new(identity(0, 1).grant, &[]), false);
    (0..count).for_each(|n| merge::record(&mut cx, &mut view, me, record(n, 1, 1)));
    (1..count).for_each(|n| cx.connections_mut().insert(keypair(n).id(), now, true));
    cx.take_effects();
    (cx, view)
}

/// Returns the identity `me` with an admin's grant.
pub(crate) fn as_admin(me: Identity) -> Identity {
    let grant = Grant::by_root(&root(), me.keypair.id(), Role::Admin);
    Identity { grant, ..me }
}

/// The state of a host that outlives its process.
#[derive(Default)]
pub(crate) struct Node {
    pub(crate) stored: Arc<StoredMembers>,
    /// Whether the host's disk refuses snapshots.
    pub(crate) is_disk_full: bool,
    pub(crate) shutdown_at: Option<Moment>,
    /// Whether the host is unreachable, so that nothing answers. A reachable host without a process resets
    /// connections and refuses dials.
    is_unplugged: bool,
    /// Time at which the host's process was suspended.
    paused_at: Moment,
    /// The frames that the host has sent or received.
    pub(crate) frames: u64,
    /// For a host with a mobile radio, the time in which that is awake, or last was.
    pub(crate) radio_awake: Option<Range<Moment>>,
}

impl Node {
    /// The time at which the host's link can carry a packet. A radio sleeps after 10 s, and wakes in 1.3 s.
    fn wake_radio(&mut self, now: Moment) -> Moment {
        let Some(awake) = &mut self.radio_awake else { return now };
        if now >= awake.end {
            awake.start = now + ms(1_300);
        }
        let ready = now.max(awake.start);
        awake.end = ready + s(10);
        ready
    }
}

/// The router in front of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Nat {
    /// The NAT lets in a dial from a peer that the node is dialling,
    /// unless that peer is behind a `Nat::Hard`.
    Easy,
    /// The NAT lets in no dial.
    Hard,
}

#[derive(Debug)]
pub(crate) enum Arrival {
    Frame { from: usize, connection: u64, message: Message },
    Dial { from: usize },
    Stored { serial: u64 },
    Circuit { from: usize, relay: usize },
    Ended { peer: usize, connection: u64, reason: DisconnectCause },
    DialFailed { peer: usize, dial: u64, why: DialFailure },
}

pub(crate) struct Network {
    pub(crate) hosts: Hosts<Membership, Arrival>,
    pub(crate) nodes: Vec<Node>,
    pub(crate) events: Vec<(Moment, usize, Event)>,
    /// Results of reach queries: node, request, result.
    pub(crate) reach_results: Vec<(usize, chinwag_base::RequestId, Option<ReachResult>)>,
    /// Nodes with an admin's grant.
    pub(crate) admins: BTreeSet<usize>,
    /// Fraction of frames lost on the probe and gossip lanes.
    pub(crate) loss: f64,
    /// Directed links that are cut.
    pub(crate) cut: BTreeSet<(usize, usize)>,
    /// The nodes behind a captive portal, which refuses each dial across a cut link.
    pub(crate) behind_portal: BTreeSet<usize>,
    /// Pairs of nodes, the lower first, whose handshakes fail at their end, as for releases without a common
    /// protocol version.
    pub(crate) incompatible: BTreeMap<(usize, usize), DialFailure>,
    /// The nodes behind NATs. If there are any, the other nodes have public addresses.
    pub(crate) nats: BTreeMap<usize, Nat>,
    /// The relay of each relayed connection.
    relays: BTreeMap<u64, usize>,
    pub(crate) frames: u64,
    pub(crate) bytes: u64,
    /// Dials that have reached a running process, and dials that its host has refused.
    pub(crate) handshakes: u64,
    pub(crate) refusals: u64,
    /// The time and the target of each dial of node 0.
    pub(crate) dialled: Vec<(Moment, usize)>,
    /// One-way latency, uniform, in microseconds.
    pub(crate) latency_us: Range<u64>,
    pub(crate) config: Config,
    /// Number of connections and dials so far.
    serial: u64,
    /// The connection that each end considers open.
    ends: BTreeMap<(usize, usize), u64>,
    dials: BTreeMap<(usize, usize), u64>,
    order: BTreeMap<(usize, usize, Lane), Moment>,
}

impl Network {
    pub(crate) fn new(profile: Profile, seed: u64) -> Self {
        Network {
            // Timers of a real process are a little late.
            hosts: Hosts::new(seed, 50..1_000),
            nodes: Vec::new(),
            events: Vec::new(),
            reach_results: Vec::new(),
            admins: BTreeSet::new(),
            loss: 0.0,
            cut: BTreeSet::new(),
            behind_portal: BTreeSet::new(),
            incompatible: BTreeMap::new(),
            nats: BTreeMap::new(),
            relays: BTreeMap::new(),
            frames: 0,
            bytes: 0,
            handshakes: 0,
            refusals: 0,
            dialled: Vec::new(),
            latency_us: 1_000..50_000,
            config: Config { profile, pool: RecordPool::shared(), ..Config::new(overlay()) },
            serial: 0,
            ends: BTreeMap::new(),
            dials: BTreeMap::new(),
            order: BTreeMap::new(),
        }
    }

    /// `count` nodes that joined through the first one, then ran for `settle`.
    pub(crate) fn converged(profile: Profile, seed: u64, count: usize, settle: Duration) -> Self {
        Self::new(profile, seed).grow(count, settle)
    }

    /// As [`Network::converged`], on one machine: round trips far below the shortest timeout.
    pub(crate) fn on_loopback(seed: u64, count: usize, settle: Duration) -> Self {
        let mut network = Self::new(Profile::Lan, seed);
        network.latency_us = 30..500;
        network.grow(count, settle)
    }

    pub(crate) fn grow(mut self, count: usize, settle: Duration) -> Self {
        let network = &mut self;
        (0..count).for_each(|n| {
            network.add(n);
        });
        (1..count).for_each(|n| network.seed(n, 0));
        network.run(settle);
        assert!(network.is_complete(), "views are complete after {settle:?}");
        self
    }

    pub(crate) fn add(&mut self, n: usize) -> usize {
        self.add_as(self.identity(n, 1))
    }

    pub(crate) fn add_as(&mut self, me: Identity) -> usize {
        let host = self.hosts.add(me.keypair.id());
        self.nodes.push(Node::default());
        self.start_as(host, me, StoredMembers::default());
        host
    }

    fn start_as(&mut self, host: usize, me: Identity, recovered: StoredMembers) {
        let seed = self.hosts.rng().random();
        let membership = Membership::new(self.config.clone(), me, recovered, seed, self.hosts.now());
        self.start(host, membership);
    }

    fn identity(&self, n: usize, generation: u64) -> Identity {
        let mut me = identity(n, generation);
        if !self.nats.is_empty() {
            let port = if self.nats.contains_key(&n) { "udp/7171/quic-v1" } else { "tcp/7171" };
            me.addresses.push(format!("/ip4/203.0.113.{n}/{port}").parse().unwrap());
        }
        if self.admins.contains(&n) { as_admin(me) } else { me }
    }

    pub(crate) fn seed(&mut self, n: usize, at: usize) {
        let peer = self.id(at);
        let addresses = identity(at, 1).addresses;
        self.handle(n, Input::Seed { peer, addresses });
    }

    pub(crate) fn id(&self, n: usize) -> NodeId {
        self.hosts.id(n)
    }

    pub(crate) fn now(&self) -> Moment {
        self.hosts.now()
    }

    pub(crate) fn membership(&self, n: usize) -> &Membership {
        self.hosts.core(n).expect("the node is up")
    }

    pub(crate) fn membership_mut(&mut self, n: usize) -> &mut Membership {
        self.hosts.core_mut(n).expect("the node is up")
    }

    /// The newest record of node `of`: its own copy, or another node's copy if it isn't running.
    pub(crate) fn record(&self, of: usize) -> Arc<Record> {
        let by = self.hosts.core(of).or_else(|| self.hosts.core(self.running()[0]));
        let record = by.and_then(|by| by.records().find(|record| record.id() == self.id(of)));
        record.expect("the node is known").clone()
    }

    pub(crate) fn running(&self) -> Vec<usize> {
        (0..self.nodes.len()).filter(|n| self.hosts.runs(*n)).collect()
    }

    /// Node `of` as node `n` sees it.
    pub(crate) fn belief(&self, n: usize, of: usize) -> Option<crate::Member> {
        self.membership(n).member(self.now(), &self.id(of))
    }

    pub(crate) fn state(&self, n: usize, of: usize) -> Option<MemberState> {
        self.belief(n, of).map(|member| member.state)
    }

    /// Whether every running node considers exactly the running nodes alive.
    pub(crate) fn is_complete(&self) -> bool {
        let running = self.running();
        running.iter().all(|&n| {
            let alive =
                self.membership(n).members(self.now()).filter(|m| m.state == MemberState::Alive).count();
            alive == running.len() && running.iter().all(|&of| self.state(n, of) == Some(MemberState::Alive))
        })
    }

    /// Runs the network until `goal` returns true, and returns the elapsed time. Panics after `limit`.
    pub(crate) fn wait_for(&mut self, limit: Duration, goal: impl Fn(&Network) -> bool) -> Duration {
        let start = self.now();
        while !goal(self) {
            assert!(self.now().since(start) <= limit, "not within {limit:?}: {}", self.describe());
            self.run(ms(10));
        }
        self.now().since(start)
    }

    pub(crate) fn describe(&self) -> String {
        let mut text = String::new();
        for n in self.running().into_iter().take(12) {
            text += &format!("\n{n}:");
            for member in
                self.membership(n).members(self.now()).filter(|m| m.state != MemberState::Alive).take(12)
            {
                text += &format!(
                    " {} {}{} phi {:.1};",
                    member.name,
                    member.state,
                    if member.unverified { " (unverified)" } else { "" },
                    member.phi
                );
            }
        }
        text
    }

    /// Accusations of `of` raised by other nodes.
    pub(crate) fn accusations(&self, of: usize) -> Vec<(Moment, usize, &Event)> {
        let subject = self.id(of);
        let accuses = |event: &Event| match event {
            Event::Suspect { id, .. } | Event::Down { id, .. } => *id == subject,
            _ => false,
        };
        self.events.iter().filter(|(_, _, e)| accuses(e)).map(|(at, n, e)| (*at, *n, e)).collect()
    }

    /// Kills the process of `n`: its kernel resets the open connections.
    pub(crate) fn kill(&mut self, n: usize) {
        self.hosts.stop(n);
        for peer in 0..self.nodes.len() {
            self.ends.remove(&(n, peer));
            if let Some(connection) = self.ends.get(&(peer, n)).copied() {
                let ended = Arrival::Ended { peer: n, connection, reason: DisconnectCause::Reset };
                self.post(n, peer, Lane::Bulk, ended);
            }
        }
    }

    /// Unplugs `n`: its peers receive no reset.
    pub(crate) fn unplug(&mut self, n: usize) {
        self.hosts.stop(n);
        self.nodes[n].is_unplugged = true;
    }

    /// Restarts `n` from its disk.
    pub(crate) fn restart(&mut self, n: usize, number: usize) {
        self.restart_at(n, number, self.serial + 2);
    }

    /// Restarts `n` from its disk, in a given generation.
    pub(crate) fn restart_at(&mut self, n: usize, number: usize, generation: u64) {
        self.nodes[n].is_unplugged = false;
        for peer in 0..self.nodes.len() {
            self.ends.remove(&(n, peer));
            self.dials.remove(&(n, peer));
        }
        self.serial += 1;
        let me = self.identity(number, generation);
        self.start_as(n, me, (*self.nodes[n].stored).clone());
    }

    pub(crate) fn pause(&mut self, n: usize) {
        self.nodes[n].paused_at = self.now();
        self.hosts.suspend(n);
    }

    /// Resumes `n`: it measures its stall and reads the queued frames, in either order,
    /// and then runs its timers.
    pub(crate) fn resume(&mut self, n: usize) {
        let mut due = self.hosts.resume(n);
        let stalled = Due::Input(Input::Stalled { lasted: self.now().since(self.nodes[n].paused_at) });
        let at = if self.hosts.rng().random_bool(0.5) { 0 } else { due.len() };
        due.insert(at, stalled);
        due.into_iter().for_each(|due| self.execute(n, due));
    }

    /// Closes the lid of `n`: its link goes down, and its process doesn't run.
    pub(crate) fn close_lid(&mut self, n: usize) {
        self.partition(&[n], &Vec::from_iter(0..self.nodes.len()));
        self.pause(n);
    }

    /// Opens the lid of `n`. Its link stays down until [`Network::restore_link`].
    pub(crate) fn open_lid(&mut self, n: usize) {
        let due = self.hosts.resume(n);
        self.handle(n, Input::Suspended { lasted: self.now().since(self.nodes[n].paused_at) });
        due.into_iter().for_each(|due| self.execute(n, due));
    }

    /// Ends the cuts between `n` and all nodes that run.
    pub(crate) fn restore_link(&mut self, n: usize) {
        for other in self.running() {
            self.cut.remove(&(n, other));
            self.cut.remove(&(other, n));
        }
    }

    /// Stops `n` as `chinwag down` does.
    pub(crate) fn shut_down(&mut self, n: usize) {
        self.handle(n, Input::Stop);
        self.run(ms(200));
        self.kill(n);
    }

    /// Cuts node `n` off, and ends its connections on its own side.
    pub(crate) fn lose_address(&mut self, n: usize) {
        self.partition(&[n], &self.running());
        for peer in self.running() {
            if self.ends.remove(&(n, peer)).is_some() {
                self.handle(n, Input::Disconnected { peer: self.id(peer), reason: DisconnectCause::Moved });
            }
        }
        self.handle(n, Input::NetworkChanged);
    }

    /// Cuts all links between two groups in both directions.
    pub(crate) fn partition(&mut self, left: &[usize], right: &[usize]) {
        for &a in left {
            self.cut.extend(right.iter().flat_map(|&b| [(a, b), (b, a)]));
        }
    }

    /// Sends `to` an update, in a frame from `from`.
    pub(crate) fn inject(&mut self, to: usize, from: usize, update: Update) {
        let from = self.id(from);
        self.handle(to, Input::Message { from, message: Message::Updates(vec![update]) });
    }

    fn dial(&mut self, n: usize, peer: NodeId) {
        let Some(peer) = self.hosts.host_of(&peer) else {
            return self.post_failure(n, n, ms(1), DialFailure::TimedOut);
        };
        self.serial += 1;
        self.dials.insert((n, peer), self.serial);
        if n == 0 {
            self.dialled.push((self.now(), peer));
        }

        let reachable = !self.cut.contains(&(n, peer)) && !self.cut.contains(&(peer, n));
        if !reachable && self.behind_portal.contains(&n) {
            return self.post_failure(n, peer, ms(2), DialFailure::Refused);
        }
        if self.nodes[peer].is_unplugged || !reachable || !self.passes_nat(n, peer) {
            return self.post_failure(n, peer, s(5), DialFailure::TimedOut);
        }
        if self.hosts.core(peer).is_none() {
            self.refusals += 1;
            let round_trip = self.latency() + self.latency();
            return self.post_failure(n, peer, round_trip, DialFailure::Refused);
        }

        self.handshakes += 1;
        if let Some(why) = self.incompatible.get(&(n.min(peer), n.max(peer))).cloned() {
            let four_round_trips = (0..8).map(|_| self.latency()).sum();
            return self.post_failure(n, peer, four_round_trips, why);
        }

        // Connection, encryption and admission take several round trips.
        let delay = (0..3).map(|_| self.latency()).sum();
        self.hosts.put(self.now() + delay, peer, Arrival::Dial { from: n });
        self.post_failure(n, peer, s(5), DialFailure::TimedOut);
    }

    fn passes_nat(&self, from: usize, to: usize) -> bool {
        match (self.nats.get(&from), self.nats.get(&to)) {
            (_, None) => true,
            (Some(Nat::Hard), _) | (_, Some(Nat::Hard)) => false,
            (_, Some(Nat::Easy)) => self.dials.contains_key(&(to, from)),
        }
    }

    fn is_direct(&self, n: usize, peer: usize) -> bool {
        self.ends.get(&(n, peer)).is_some_and(|connection| !self.relays.contains_key(connection))
    }

    fn dial_through(&mut self, n: usize, id: NodeId, relays: &[NodeId]) {
        let peer = self.hosts.host_of(&id).expect("only members are dialled");
        let mut relays = relays.iter().filter_map(|relay| self.hosts.host_of(relay));
        if let Some(relay) = relays.find(|relay| {
            self.is_direct(*relay, peer)
                && !self.cut.contains(&(*relay, peer))
                && !self.cut.contains(&(n, *relay))
        }) {
            let delay = (0..14).map(|_| self.latency()).sum();
            self.hosts.put(self.now() + delay, peer, Arrival::Circuit { from: n, relay });
        }
        if self.ends.remove(&(n, peer)).is_some() {
            self.handle(n, Input::Disconnected { peer: id, reason: DisconnectCause::Local });
        }
    }

    fn post_failure(&mut self, n: usize, peer: usize, after: Duration, why: DialFailure) {
        let dial = self.serial;
        self.hosts.put(self.now() + after, n, Arrival::DialFailed { peer, dial, why });
    }

    fn latency(&mut self) -> Duration {
        Duration::from_micros(self.hosts.rng().random_range(self.latency_us.clone()))
    }

    /// Schedules an arrival; streams keep their order.
    fn post(&mut self, from: usize, to: usize, lane: Lane, arrival: Arrival) {
        let is_cut = match self.ends.get(&(from, to)).and_then(|connection| self.relays.get(connection)) {
            Some(&relay) => self.cut.contains(&(from, relay)) || self.cut.contains(&(relay, to)),
            None => self.cut.contains(&(from, to)),
        };
        if is_cut || self.nodes[to].is_unplugged {
            return;
        }
        let now = self.now();
        let sent = self.nodes[from].wake_radio(now);
        let at = self.nodes[to].wake_radio(sent) + self.latency();
        let last = self.order.entry((from, to, lane)).or_default();
        *last = at.max(*last);
        self.hosts.put(*last, to, arrival);
    }

    fn connect(&mut self, dialler: usize, listener: usize) {
        let open = self.hosts.runs(dialler) && self.dials.remove(&(dialler, listener)).is_some();
        if !open || self.cut.contains(&(listener, dialler)) {
            return;
        }
        let grant_of = |n| self.membership(n).record().grant().clone();
        let shown = grant_of(dialler);
        let answered = grant_of(listener);
        let acceptor = self.membership(listener);
        if acceptor.role(&shown).is_none() || self.membership(dialler).role(&answered).is_none() {
            // Admission refuses the node, and shows an evicted node its eviction.
            let eviction = acceptor.access_list().grant(&shown).err().cloned();
            let access_changes = eviction.map(|eviction| Arc::new(AccessChange::Removal(eviction)));
            self.handle(dialler, Input::AccessChanges(access_changes.into_iter().collect()));
            let peer = self.id(listener);
            let why = DialFailure::Denied("evicted".into());
            return self.handle(dialler, Input::DialFailed { peer, why });
        }
        self.open(dialler, listener, None);
    }

    fn open(&mut self, dialler: usize, listener: usize, relay: Option<usize>) {
        self.serial += 1;
        let connection = self.serial;
        self.relays.extend(relay.map(|relay| (connection, relay)));
        for (end, peer) in [(dialler, listener), (listener, dialler)] {
            let was_open = self.ends.insert((end, peer), connection).is_some();
            if !was_open {
                let peer = self.id(peer);
                self.handle(end, Input::Connected { peer });
            }
            let direct = if self.nats.is_empty() { Route::Local } else { Route::Internet };
            let route = relay.map_or(direct, |relay| Route::Relay(self.id(relay)));
            self.handle(end, Input::Route { peer: self.id(peer), route });
        }
    }
}

impl World for Network {
    type Core = Membership;
    type Event = Arrival;

    fn hosts(&mut self) -> &mut Hosts<Membership, Arrival> {
        &mut self.hosts
    }

    fn perform(&mut self, n: usize, output: Output) {
        match output {
            Output::Send { to, lane, message } => {
                assert!(message.weight() <= lane.frame_bytes_max(), "{lane:?} {message:?}");
                let Some(peer) = self.hosts.host_of(&to) else { return };
                let Some(&connection) = self.ends.get(&(n, peer)) else { return };
                if self.relays.get(&connection).is_some_and(|relay| !self.hosts.runs(*relay)) {
                    return;
                }

                self.frames += 1;
                self.nodes[n].frames += 1;
                self.nodes[peer].frames += 1;
                self.bytes += message.weight() as u64;
                if lane != Lane::Bulk && self.hosts.rng().random_bool(self.loss) {
                    return;
                }
                self.post(n, peer, lane, Arrival::Frame { from: n, connection, message });
            }
            Output::Dial { peer, .. } => self.dial(n, peer),
            Output::DialDiscovered { .. } => unreachable!("this network has no mDNS"),
            // A test plays a relay server itself. The simulator has real ones.
            Output::DialRelay { .. } | Output::SendToRelay { .. } => {}
            // These connections don't back off, so a new one would only cost its handshake.
            Output::Redial { .. } => self.handshakes += 1,
            Output::DialThrough { peer, relays } => self.dial_through(n, peer, &relays),
            Output::Close { peer: id } => {
                let peer = self.hosts.host_of(&id).expect("only peers are closed");
                if let Some(connection) = self.ends.remove(&(n, peer)) {
                    let ended = Arrival::Ended { peer: n, connection, reason: DisconnectCause::Closed };
                    self.post(n, peer, Lane::Bulk, ended);
                    self.handle(n, Input::Disconnected { peer: id, reason: DisconnectCause::Local });
                }
            }
            Output::Store { .. } if self.nodes[n].is_disk_full => {}
            Output::Store { serial, members } => {
                self.nodes[n].stored = members;
                self.hosts.put(self.now() + ms(1), n, Arrival::Stored { serial });
            }
            Output::AccessChanged => {}
            Output::Event(event) => self.events.push((self.now(), n, event)),
            Output::Reply { request, reply: crate::Reply::Reach(result) } => {
                self.reach_results.push((n, request, result))
            }
            Output::ShutdownReady => self.nodes[n].shutdown_at = Some(self.now()),
        }
    }

    fn on_event(&mut self, to: usize, arrival: Arrival) {
        match arrival {
            Arrival::Frame { from, connection, message } => {
                if self.ends.get(&(to, from)) == Some(&connection) {
                    self.handle(to, Input::Message { from: self.id(from), message });
                }
            }
            Arrival::Stored { serial } => self.handle(to, Input::Stored { serial }),
            Arrival::Dial { from } => self.connect(from, to),
            Arrival::Circuit { from, relay } => {
                if self.hosts.runs(from) && self.hosts.runs(relay) && !self.ends.contains_key(&(from, to)) {
                    self.open(from, to, Some(relay));
                }
            }
            Arrival::Ended { peer, connection, reason } => {
                if self.ends.get(&(to, peer)) == Some(&connection) {
                    self.ends.remove(&(to, peer));
                    self.handle(to, Input::Disconnected { peer: self.id(peer), reason });
                }
            }
            Arrival::DialFailed { peer, dial, why } => {
                if self.dials.get(&(to, peer)) == Some(&dial) {
                    self.dials.remove(&(to, peer));
                    self.handle(to, Input::DialFailed { peer: self.id(peer), why });
                }
            }
        }
    }
}
