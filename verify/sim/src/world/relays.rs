//! Relay servers: the real [`RelayServer`] behind a small model of its connections.
//!
//! A *session* is the connection between a member and a server. Its frames arrive in order, and wait while the
//! member is unplugged or paused, or the server is frozen. A cut between two members doesn't affect it. No
//! session has an idle time-out, so each end must notice a silence by itself. Only over TCP does a machine
//! answer for a process that has lost its end.

use super::World;
use super::machine::{FOUNDER, overlay};
use super::sim_event::SimEvent;
use crate::observation::{Fact, Host, WaitFor};
use crate::plan::{CarrierMode, MailCarrier, RelayMode, Transport};
use chinwag_base::relay::RelayAddress;
use chinwag_base::{AccessChange, Core, Lane, NodeId, Removal, Value, mail};
use chinwag_crdt::Op;
use chinwag_membership::{
    DialFailure, DisconnectCause, FromRelay, Input as Membership, Message, RelayServer, Route, ServerInput,
    ServerOutput, ToRelay,
};
use chinwag_node::Input;
use chinwag_node::wire::{self, Frame};
use rand::RngExt;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

const DIAL_TIMEOUT: Duration = Duration::from_secs(5);
/// The time after which a lost packet of a dial or a session is sent again.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// One-way trips for a dial, encryption, admission and lanes.
const HANDSHAKE_TRIPS: u32 = 6;
const TICK_INTERVAL: Duration = Duration::from_secs(1);

/// The number of a session, which is that of its dial.
pub(crate) type SessionId = u64;

#[derive(Debug)]
pub(crate) enum RelayEvent {
    /// The founder writes the server's key.
    Add,
    Tick,
    /// The disk finishes the oldest request for mail.
    Mail,
    /// The handshakes of a dial end now, unless their packets are lost.
    Dialled {
        host: Host,
        session: SessionId,
    },
    DialTimedOut {
        host: Host,
        session: SessionId,
    },
    /// The next packet of a session arrives.
    Packet {
        host: Host,
        session: SessionId,
        direction: Direction,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Direction {
    ToServer,
    ToMember,
}

#[derive(Debug)]
enum Packet {
    Frame(Vec<u8>),
    Close,
}

pub(crate) struct Relay {
    address: RelayAddress,
    pub(super) id: NodeId,
    pub(super) mode: RelayMode,
    rules: RelayServer,
    mail_requests: VecDeque<(NodeId, mail::Request)>,
    dials: BTreeMap<Host, SessionId>,
    /// The sessions that the members have, and those that the server has.
    member_ends: BTreeMap<Host, SessionId>,
    server_ends: BTreeMap<Host, SessionId>,
    /// The last session of each host before its router has changed its address. No packet of it arrives.
    severed: BTreeMap<Host, SessionId>,
    in_flight: BTreeMap<(SessionId, Direction), VecDeque<Packet>>,
}

pub(crate) fn address_of(number: usize) -> RelayAddress {
    format!("relay{number}.example.org").parse().expect("an address, because it is a DNS name")
}

impl Relay {
    pub(super) fn new(number: usize) -> Self {
        let address = address_of(number);
        Relay {
            id: address.keypair(overlay()).id(),
            address,
            mode: RelayMode::Sound,
            rules: RelayServer::new(overlay()),
            mail_requests: VecDeque::new(),
            dials: BTreeMap::new(),
            member_ends: BTreeMap::new(),
            server_ends: BTreeMap::new(),
            severed: BTreeMap::new(),
            in_flight: BTreeMap::new(),
        }
    }

    pub(super) fn session_of(&self, host: Host) -> Option<SessionId> {
        self.member_ends.get(&host).copied()
    }

    /// Whether the server has this session.
    pub(super) fn holds(&self, host: Host, session: SessionId) -> bool {
        self.server_ends.get(&host) == Some(&session)
    }

    pub(super) fn serves(&self, id: &NodeId) -> bool {
        self.rules.serves(id)
    }

    fn is_running(&self) -> bool {
        matches!(self.mode, RelayMode::Sound | RelayMode::Dropping | RelayMode::Forging)
    }
}

/// What members do.
impl World {
    pub(super) fn relay_number(&self, id: &NodeId) -> Option<usize> {
        self.relays.iter().position(|relay| relay.id == *id)
    }

    pub(super) fn dial_relay(&mut self, host: Host, id: NodeId) {
        let relay = self.relay_number(&id).expect("a server, because no other one is added");
        if self.relays[relay].member_ends.contains_key(&host) {
            return;
        }
        self.dials += 1;
        let session = self.dials;
        self.relays[relay].dials.insert(host, session);
        let takes = self.latency_to_relay(host) * HANDSHAKE_TRIPS;
        self.schedule(relay, takes, RelayEvent::Dialled { host, session });
        self.schedule(relay, DIAL_TIMEOUT, RelayEvent::DialTimedOut { host, session });
    }

    pub(super) fn send_to_relay(&mut self, host: Host, relay: usize, bytes: Vec<u8>) {
        assert!(ToRelay::decode(&bytes).is_some(), "{host} has sent a frame of members to a relay server");
        if let Some(session) = self.relays[relay].session_of(host) {
            self.post(relay, host, session, Direction::ToServer, Packet::Frame(bytes));
        }
    }

    pub(super) fn close_relay(&mut self, host: Host, relay: usize) {
        self.relays[relay].dials.remove(&host);
        if let Some(session) = self.relays[relay].session_of(host) {
            self.post(relay, host, session, Direction::ToServer, Packet::Close);
            self.lose_relay(host, relay, DisconnectCause::Local);
        }
    }

    /// Ends the sessions and dials of a host that stops or moves. Only a goodbye tells the servers.
    pub(super) fn abandon_relays(&mut self, host: Host, says_goodbye: bool) {
        self.machines[host.index()].server_dials.clear();
        for relay in 0..self.relays.len() {
            self.relays[relay].dials.remove(&host);
            if says_goodbye {
                self.close_relay(host, relay);
            } else {
                self.lose_relay(host, relay, DisconnectCause::Local);
            }
        }
    }

    pub(super) fn sever_relays(&mut self, host: Host) {
        for relay in &mut self.relays {
            relay.severed.extend(relay.session_of(host).map(|session| (host, session)));
        }
    }

    fn lose_relay(&mut self, host: Host, relay: usize, reason: DisconnectCause) {
        if self.relays[relay].member_ends.remove(&host).is_some() {
            self.feed(host, Input::Disconnected { peer: self.relays[relay].id, reason });
        }
    }
}

/// The network between members and servers.
impl World {
    pub(super) fn start_relays(&mut self) {
        for relay in 0..self.relays.len() {
            self.observe(Fact::RelayChanged { relay, mode: RelayMode::Sound });
            self.schedule(relay, Duration::from_millis(1), RelayEvent::Add);
            self.schedule(relay, TICK_INTERVAL, RelayEvent::Tick);
        }
    }

    pub(super) fn on_relay_event(&mut self, relay: usize, event: RelayEvent) {
        match event {
            RelayEvent::Add => {
                let key = chinwag_node::relays::key(&self.relays[relay].address);
                // The checkers need a value that no other write has.
                let value = match (relay, self.plan.mail()) {
                    (0, Some(MailCarrier::Relay)) => chinwag_node::relays::value(true),
                    _ => Value::new(relay.to_string().as_bytes()).expect("a value, because it is short"),
                };
                self.write_ops(FOUNDER, vec![Op::Set { key, value }], WaitFor::Local);
            }
            RelayEvent::Tick => self.tick_relay(relay),
            RelayEvent::Mail => self.answer_mail(relay),
            RelayEvent::Dialled { host, session } => self.on_relay_dialled(relay, host, session),
            RelayEvent::DialTimedOut { host, session } => {
                self.fail_relay_dial(relay, host, session, DialFailure::TimedOut);
            }
            RelayEvent::Packet { host, session, direction } => {
                self.on_packet(relay, host, session, direction)
            }
        }
    }

    pub(super) fn latency_to_relay(&mut self, host: Host) -> Duration {
        self.latency(host, host)
    }

    /// Whether the packets of this session pass between the two machines.
    fn has_path(&self, relay: usize, host: Host, session: SessionId) -> bool {
        let is_severed = self.relays[relay].severed.get(&host).is_some_and(|last| session <= *last);
        !self.network.unplugged.contains(&host) && !is_severed
    }

    /// Whether both ends have this session, and the server reads its packets.
    pub(super) fn does_session_work(&self, relay: usize, host: Host, session: SessionId) -> bool {
        let server = &self.relays[relay];
        let is_open = server.holds(host, session) && server.session_of(host) == Some(session);
        is_open && server.is_running() && self.has_path(relay, host, session)
    }

    fn schedule(&mut self, relay: usize, after: Duration, event: RelayEvent) {
        self.queue.put(self.now + after, SimEvent::Relay(relay, event));
    }

    fn on_relay_dialled(&mut self, relay: usize, host: Host, session: SessionId) {
        let server = &self.relays[relay];
        if server.dials.get(&host) != Some(&session) {
            return;
        }
        let passes = self.has_path(relay, host, session) && self.machines[host.index()].is_running();
        let is_off = matches!(server.mode, RelayMode::Stopped | RelayMode::Killed);
        let is_refused = passes && is_off && self.plan.network.transport == Transport::Tcp;
        if is_refused || self.network.behind_portal.contains(&host) {
            return self.fail_relay_dial(relay, host, session, DialFailure::Refused);
        }
        if !passes || !server.is_running() {
            return self.schedule(relay, RETRY_INTERVAL, RelayEvent::Dialled { host, session });
        }

        let server = &mut self.relays[relay];
        let id = server.id;
        server.dials.remove(&host);
        server.member_ends.insert(host, session);
        server.server_ends.insert(host, session);
        let machine = &self.machines[host.index()];
        let address = machine.address;
        self.serve(
            relay,
            ServerInput::Connected { peer: machine.id, grant: Box::new(machine.grant.clone()) },
        );

        self.feed(host, Input::RelayConnected { relay: id });
        self.feed(host, Membership::Route { peer: id, route: Route::Internet });
        // The server reports the address at which it sees the member.
        self.feed(host, Membership::Addresses(vec![address]));
    }

    fn fail_relay_dial(&mut self, relay: usize, host: Host, session: SessionId, why: DialFailure) {
        if self.relays[relay].dials.get(&host) == Some(&session) {
            self.relays[relay].dials.remove(&host);
            self.feed(host, Membership::DialFailed { peer: self.relays[relay].id, why });
        }
    }

    fn post(&mut self, relay: usize, host: Host, session: SessionId, direction: Direction, packet: Packet) {
        self.relays[relay].in_flight.entry((session, direction)).or_default().push_back(packet);
        let latency = self.latency_to_relay(host);
        self.schedule(relay, latency, RelayEvent::Packet { host, session, direction });
    }

    fn on_packet(&mut self, relay: usize, host: Host, session: SessionId, direction: Direction) {
        let server = &self.relays[relay];
        let at_server = server.holds(host, session);
        let at_member = server.session_of(host) == Some(session);
        let (is_expected, is_read) = match direction {
            Direction::ToServer => (at_server, server.mode != RelayMode::Frozen),
            Direction::ToMember => (at_member, self.machines[host.index()].is_running()),
        };
        let has_path = self.has_path(relay, host, session);
        // A sender that has closed its end gives up at the first loss.
        let is_repeated = at_server && at_member || has_path && is_expected;
        if !(has_path && is_read) && is_repeated {
            return self.schedule(relay, RETRY_INTERVAL, RelayEvent::Packet { host, session, direction });
        }

        let in_flight = &mut self.relays[relay].in_flight;
        let packet = in_flight.get_mut(&(session, direction)).and_then(VecDeque::pop_front);
        in_flight.retain(|_, packets| !packets.is_empty());
        match (packet.filter(|_| has_path), direction) {
            (None, _) => {}
            (Some(_), Direction::ToServer) if !is_expected => {
                if at_member && self.plan.network.transport == Transport::Tcp {
                    self.post(relay, host, session, Direction::ToMember, Packet::Close);
                }
            }
            (Some(_), Direction::ToMember) if !is_expected => {}
            (Some(Packet::Frame(bytes)), Direction::ToServer) => {
                let message = ToRelay::decode(&bytes);
                self.serve(relay, ServerInput::Message { from: self.id_of(host), message });
            }
            (Some(Packet::Close), Direction::ToServer) => {
                self.relays[relay].server_ends.remove(&host);
                self.serve(relay, ServerInput::Disconnected { peer: self.id_of(host) });
            }
            (Some(Packet::Frame(bytes)), Direction::ToMember) => {
                self.feed(host, Input::Frame { from: self.relays[relay].id, lane: Lane::Bulk, bytes });
            }
            (Some(Packet::Close), Direction::ToMember) => {
                self.lose_relay(host, relay, DisconnectCause::Closed)
            }
        }
    }
}

/// What servers do.
impl World {
    pub(super) fn set_relay_mode(&mut self, relay: usize, mode: RelayMode) {
        if std::mem::replace(&mut self.relays[relay].mode, mode) == mode {
            return;
        }
        self.count("relay_changes");
        self.observe(Fact::RelayChanged { relay, mode });
        if matches!(mode, RelayMode::Stopped | RelayMode::Killed) {
            self.relays[relay].rules = RelayServer::new(overlay());
            self.relays[relay].mail_requests.clear();
            for (host, session) in std::mem::take(&mut self.relays[relay].server_ends) {
                if mode == RelayMode::Stopped || self.plan.network.transport == Transport::Tcp {
                    self.post(relay, host, session, Direction::ToMember, Packet::Close);
                }
            }
        }
    }

    fn tick_relay(&mut self, relay: usize) {
        self.schedule(relay, TICK_INTERVAL, RelayEvent::Tick);
        if self.relays[relay].is_running() {
            self.serve(relay, ServerInput::Tick);
        }
        if self.relays[relay].mode == RelayMode::Forging {
            for (host, session) in self.relays[relay].server_ends.clone() {
                let forged = self.forge(relay, host);
                self.count("frames_forged_by_relays");
                self.post(relay, host, session, Direction::ToMember, Packet::Frame(forged));
            }
        }
    }

    fn answer_mail(&mut self, relay: usize) {
        if self.relays[relay].mode == RelayMode::Frozen || self.carrier.mode() == CarrierMode::Hanging {
            return self.schedule(relay, RETRY_INTERVAL, RelayEvent::Mail);
        }
        if let Some((member, request)) = self.relays[relay].mail_requests.pop_front() {
            let answer = self.carrier.answer(member, request, &mut self.rng);
            self.serve(relay, ServerInput::Mail(answer));
        }
    }

    /// A frame that the server can make with its own key.
    fn forge(&mut self, relay: usize, host: Host) -> Vec<u8> {
        let victim =
            if self.rng.random_bool(0.5) { host } else { Host(self.rng.random_range(0..self.plan.hosts)) };
        let victim = &self.machines[victim.index()];
        let keypair = self.relays[relay].address.keypair(overlay());
        match self.rng.random_range(0..8) {
            0 => wire::encode(&Frame::Membership(Message::Want(vec![victim.id]))),
            1..4 => FromRelay::Pong { sequence: self.rng.random_range(0..1_000) }.encode(),
            _ => {
                let removal =
                    Removal::by_root(&keypair, victim.id, victim.name.clone(), victim.wall(self.now));
                FromRelay::AccessChanges(vec![Arc::new(AccessChange::Removal(removal))]).encode()
            }
        }
    }

    fn serve(&mut self, relay: usize, input: ServerInput) {
        self.relays[relay].rules.handle(self.now, input);
        while let Some(output) = self.relays[relay].rules.poll_output() {
            let (peer, packet) = match output {
                ServerOutput::Send { to, message } => (to, Packet::Frame(message.encode())),
                ServerOutput::Close { peer, .. } => (peer, Packet::Close),
                ServerOutput::Mail { member, request } => {
                    self.relays[relay].mail_requests.push_back((member, request));
                    self.schedule(relay, super::mail::REQUEST_TIME, RelayEvent::Mail);
                    continue;
                }
            };
            let host = self.host_of(&peer).expect("a host, because only hosts connect");
            let ends = &mut self.relays[relay].server_ends;
            let session = ends[&host];
            if matches!(packet, Packet::Close) {
                ends.remove(&host);
            }
            self.post(relay, host, session, Direction::ToMember, packet);
        }
    }
}
