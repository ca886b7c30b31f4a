//! The rules of a relay server, as a state machine without I/O.
//!
//! The transport admits each machine that has a grant of the overlay, and copies the bytes of circuits. It
//! asks [`RelayServer`] which machines may have one:
//!
//! 1. The server merges the access changes that its peers send. It has none at its start.
//! 2. A peer whose grant is void is *barred*: it gets its signed eviction, and neither circuits nor guests.
//! 3. A barred peer may send access changes for [`BARRED_TIME`]. Otherwise a thief who evicts all others first
//!    would keep the root's eviction of the thief from ever reaching the server.
//! 4. When a change bars a peer or readmits it, the server closes its connection. That ends the circuits of
//!    an evicted machine, and makes a readmitted one connect anew and dial the other members.
//! 5. A joiner has no grant. It is connected as a *guest* to the peer that has left its [`Ticket`].
//! 6. A peer that isn't barred gets the access list when it connects, and then each new change. So an eviction
//!    reaches members that are never awake together, and each of them brings it back after a restart of the
//!    server. The changes of evicted admins are left out, because rule 3 lets a thief send any number of them.
//! 7. A peer that isn't barred may use the mailboxes from and to itself, with a bounded number of open requests.
//!    The driver keeps the letters. The recipient of a mailbox learns of each change.

use super::message::{FromRelay, ToRelay};
use chinwag_base::limits::{
    ACCESS_CHANGES_PER_FRAME_MAX, INVITES_MAX, MAIL_REQUESTS_MAX, RELAY_MAIL_REQUESTS_MAX,
};
use chinwag_base::mail::{Answer, Refusal, Request};
use chinwag_base::relay::Ticket;
use chinwag_base::{AccessChange, AccessList, Core, Grant, Moment, NodeId, OverlayId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

const BARRED_TIME: Duration = Duration::from_secs(10);
/// Barred peers at a time; a further one displaces the oldest. An evicted admin can sign any number of void
/// grants, which must not take the connections that members need.
const BARRED_PEERS_MAX: usize = 8;
/// The silence after which a connection is closed: three pings. TCP would keep that of a sleeping laptop for
/// ever.
const SILENCE_MAX: Duration = Duration::from_secs(70);

#[derive(Debug, Clone, PartialEq)]
pub enum ServerInput {
    Tick,
    /// A machine has connected with this verified grant of the overlay.
    Connected {
        peer: NodeId,
        grant: Box<Grant>,
    },
    /// Another connection of this machine has replaced its last one.
    Rerouted {
        peer: NodeId,
    },
    Disconnected {
        peer: NodeId,
    },
    /// A frame has arrived; `None` if it is no [`ToRelay`].
    Message {
        from: NodeId,
        message: Option<ToRelay>,
    },
    /// A part of a long frame has arrived.
    PartialFrame {
        from: NodeId,
    },
    /// The answer to the oldest open [`ServerOutput::Mail`].
    Mail(Answer),
}

#[derive(Debug, Clone, PartialEq)]
pub enum ServerOutput {
    Send {
        to: NodeId,
        message: FromRelay,
    },
    /// Close the connection and its circuits, after the queued frames.
    Close {
        peer: NodeId,
        why: &'static str,
    },
    /// Carry out this request of `member`, after the earlier ones, and answer with [`ServerInput::Mail`].
    Mail {
        member: NodeId,
        request: Request,
    },
}

#[derive(Debug)]
pub struct RelayServer {
    overlay: OverlayId,
    access_list: AccessList,
    /// The transport bounds the number of connections.
    peers: BTreeMap<NodeId, Peer>,
    /// The requests for mail that wait for the disk, the oldest first.
    mail: VecDeque<OpenRequest>,
    outputs: VecDeque<ServerOutput>,
}

#[derive(Debug)]
struct OpenRequest {
    /// `None` once the member has connected again, because its next process uses the same numbers.
    member: Option<NodeId>,
    number: u64,
    /// The recipient of the mailbox that the request changes.
    recipient: Option<NodeId>,
}

#[derive(Debug)]
struct Peer {
    grant: Box<Grant>,
    is_barred: bool,
    tickets: BTreeSet<Ticket>,
    /// The time at which the connection is closed.
    deadline: Moment,
}

impl RelayServer {
    pub fn new(overlay: OverlayId) -> Self {
        let access_list = AccessList::default();
        RelayServer {
            overlay,
            access_list,
            peers: BTreeMap::new(),
            mail: VecDeque::new(),
            outputs: VecDeque::new(),
        }
    }

    /// Whether `peer` is connected, and may be an end of a circuit.
    pub fn serves(&self, peer: &NodeId) -> bool {
        self.peers.get(peer).is_some_and(|peer| !peer.is_barred)
    }

    /// The peer to which a guest with this ticket is connected.
    pub fn inviter(&self, ticket: &Ticket) -> Option<NodeId> {
        let (id, _) = self.peers.iter().find(|(_, peer)| !peer.is_barred && peer.tickets.contains(ticket))?;
        Some(*id)
    }

    pub fn peers(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.peers.keys().copied()
    }

    fn on_connected(&mut self, now: Moment, id: NodeId, grant: Box<Grant>) {
        for request in &mut self.mail {
            request.member.take_if(|member| *member == id);
        }
        let is_barred = self.send_eviction(id, &grant);
        if is_barred {
            self.make_room_for_barred_peer();
        }
        let deadline = now + if is_barred { BARRED_TIME } else { SILENCE_MAX };
        self.peers.insert(id, Peer { grant, is_barred, tickets: BTreeSet::new(), deadline });
        self.send_access_list(id);
    }

    fn on_rerouted(&mut self, id: NodeId) {
        if self.peers.contains_key(&id) {
            // The frames on the last connection may be lost.
            self.send_access_list(id);
        } else {
            // It has opened while the last one was being closed, so it would have no deadline.
            self.close(id, "its last connection was closed");
        }
    }

    fn send_access_list(&mut self, to: NodeId) {
        let changes = Vec::from_iter(self.access_list.changes().cloned());
        self.pass_on(&[to], changes);
    }

    /// Applies rule 6.
    fn pass_on(&mut self, peers: &[NodeId], mut changes: Vec<Arc<AccessChange>>) {
        changes.retain(|change| !self.access_list.is_void(change));
        for &to in peers {
            if !self.serves(&to) {
                continue;
            }
            for changes in changes.chunks(ACCESS_CHANGES_PER_FRAME_MAX) {
                let message = FromRelay::AccessChanges(changes.to_vec());
                self.outputs.push_back(ServerOutput::Send { to, message });
            }
        }
    }

    /// Sends a peer the removal that voids its grant. Returns whether there is one.
    fn send_eviction(&mut self, to: NodeId, grant: &Grant) -> bool {
        let Err(removal) = self.access_list.grant(grant) else { return false };
        let message = FromRelay::AccessChanges(vec![Arc::new(AccessChange::Removal(removal.clone()))]);
        self.outputs.push_back(ServerOutput::Send { to, message });
        true
    }

    fn make_room_for_barred_peer(&mut self) {
        let barred = self.peers.iter().filter(|(_, peer)| peer.is_barred);
        if barred.clone().count() >= BARRED_PEERS_MAX
            && let Some((&oldest, _)) = barred.min_by_key(|(_, peer)| peer.deadline)
        {
            self.close(oldest, "it is no member any more");
        }
    }

    fn on_message(&mut self, now: Moment, from: NodeId, message: Option<ToRelay>) {
        let Some(peer) = self.peers.get_mut(&from) else { return };
        if !peer.is_barred {
            peer.deadline = now + SILENCE_MAX;
        }
        match message {
            Some(ToRelay::Ping { sequence }) => {
                self.outputs
                    .push_back(ServerOutput::Send { to: from, message: FromRelay::Pong { sequence } });
            }
            Some(ToRelay::Tickets(tickets)) if tickets.len() <= INVITES_MAX => {
                peer.tickets = BTreeSet::from_iter(tickets);
            }
            Some(ToRelay::AccessChanges(changes)) if changes.len() <= ACCESS_CHANGES_PER_FRAME_MAX => {
                self.merge(from, changes);
            }
            // It may not have read its eviction yet, and may still have to send access changes.
            Some(ToRelay::Mail { number, .. }) if peer.is_barred => {
                self.refuse_mail(from, number, Refusal::Denied)
            }
            Some(ToRelay::Mail { number, request }) if request.is_allowed_for(from) => {
                self.on_mail_request(from, number, request);
            }
            _ => self.close(from, "it has sent an invalid frame"),
        }
    }

    /// Applies rule 7.
    fn on_mail_request(&mut self, member: NodeId, number: u64, request: Request) {
        let of_member = self.mail.iter().filter(|open| open.member == Some(member)).count();
        if of_member >= MAIL_REQUESTS_MAX || self.mail.len() >= RELAY_MAIL_REQUESTS_MAX {
            return self.refuse_mail(member, number, Refusal::Busy);
        }
        let recipient = match &request {
            Request::Put { mailbox, .. } | Request::Delete { mailbox, .. } => Some(mailbox.to),
            Request::List | Request::Get { .. } => None,
        };
        self.mail.push_back(OpenRequest { member: Some(member), number, recipient });
        self.outputs.push_back(ServerOutput::Mail { member, request });
    }

    fn refuse_mail(&mut self, to: NodeId, number: u64, why: Refusal) {
        let message = FromRelay::Mail { number, answer: Answer::Refused(why) };
        self.outputs.push_back(ServerOutput::Send { to, message });
    }

    fn on_mail_answer(&mut self, answer: Answer) {
        let Some(OpenRequest { member, number, recipient }) = self.mail.pop_front() else { return };
        if answer == Answer::Done {
            self.send_if_served(recipient, FromRelay::MailChanged);
        }
        self.send_if_served(member, FromRelay::Mail { number, answer });
    }

    fn on_partial_frame(&mut self, now: Moment, from: NodeId) {
        if let Some(peer) = self.peers.get_mut(&from).filter(|peer| !peer.is_barred) {
            peer.deadline = now + SILENCE_MAX;
        }
        self.send_if_served(Some(from), FromRelay::Progress);
    }

    fn send_if_served(&mut self, to: Option<NodeId>, message: FromRelay) {
        if let Some(to) = to.filter(|peer| self.serves(peer)) {
            self.outputs.push_back(ServerOutput::Send { to, message });
        }
    }

    fn merge(&mut self, from: NodeId, changes: Vec<Arc<AccessChange>>) {
        match self.access_list.merge(self.overlay, changes) {
            Err(_) => self.close(from, "it has sent an access change that no admin has signed"),
            Ok(new) if new.is_empty() => {}
            Ok(new) => {
                // The review comes first, so that a peer which these changes bar gets only its eviction.
                self.review_peers();
                let others = Vec::from_iter(self.peers().filter(|id| *id != from));
                self.pass_on(&others, new);
            }
        }
    }

    /// Applies rule 4.
    fn review_peers(&mut self) {
        let mut changed = Vec::new();
        for (id, peer) in &self.peers {
            if self.access_list.admits(&peer.grant) == peer.is_barred {
                changed.push((*id, peer.grant.clone()));
            }
        }
        for (id, grant) in changed {
            let is_barred = self.send_eviction(id, &grant);
            self.close(id, if is_barred { "it is no member any more" } else { "it is a member again" });
        }
    }

    fn close_overdue(&mut self, now: Moment) {
        let overdue = self.peers.iter().filter(|(_, peer)| peer.deadline <= now);
        for (id, is_barred) in Vec::from_iter(overdue.map(|(id, peer)| (*id, peer.is_barred))) {
            self.close(id, if is_barred { "it is no member any more" } else { "it is silent" });
        }
    }

    fn close(&mut self, peer: NodeId, why: &'static str) {
        self.peers.remove(&peer);
        self.outputs.push_back(ServerOutput::Close { peer, why });
    }
}

impl Core for RelayServer {
    type Input = ServerInput;
    type Output = ServerOutput;
    const TICK: ServerInput = ServerInput::Tick;

    fn handle(&mut self, now: Moment, input: ServerInput) {
        match input {
            ServerInput::Tick => self.close_overdue(now),
            ServerInput::Connected { peer, grant } => self.on_connected(now, peer, grant),
            ServerInput::Rerouted { peer } => self.on_rerouted(peer),
            ServerInput::Disconnected { peer } => drop(self.peers.remove(&peer)),
            ServerInput::Message { from, message } => self.on_message(now, from, message),
            ServerInput::PartialFrame { from } => self.on_partial_frame(now, from),
            ServerInput::Mail(answer) => self.on_mail_answer(answer),
        }
    }

    fn poll_output(&mut self) -> Option<ServerOutput> {
        self.outputs.pop_front()
    }

    fn next_deadline(&self) -> Option<Moment> {
        self.peers.values().map(|peer| peer.deadline).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_base::auth::invite::Secret;
    use chinwag_base::{Keypair, Removal, Role, WallTime};

    const ROOT: u8 = 255;
    /// The only admin.
    const ADA: u8 = 1;
    const BOB: u8 = 2;
    const CLEO: u8 = 3;
    const DAN: u8 = 4;

    fn key(seed: u8) -> Keypair {
        Keypair::from_secret([seed; 32])
    }

    fn grant(seed: u8) -> Grant {
        Grant::by_root(&key(ROOT), key(seed).id(), if seed == ADA { Role::Admin } else { Role::Member })
    }

    fn eviction(signer: u8, evicted: u8) -> Removal {
        let name = "name".parse().unwrap();
        let at = WallTime::from_unix_ms(1);
        match signer {
            ADA => Removal::by_admin(&key(ADA), grant(ADA), key(evicted).id(), name, at).unwrap(),
            root => Removal::by_root(&key(root), key(evicted).id(), name, at),
        }
    }

    fn handle(server: &mut RelayServer, now: Moment, input: ServerInput) -> Vec<ServerOutput> {
        server.handle(now, input);
        Vec::from_iter(std::iter::from_fn(|| server.poll_output()))
    }

    fn connect(server: &mut RelayServer, seed: u8) -> Vec<ServerOutput> {
        let connected = ServerInput::Connected { peer: key(seed).id(), grant: Box::new(grant(seed)) };
        handle(server, Moment::ZERO, connected)
    }

    fn send(server: &mut RelayServer, from: u8, message: ToRelay) -> Vec<ServerOutput> {
        handle(server, Moment::ZERO, ServerInput::Message { from: key(from).id(), message: Some(message) })
    }

    fn hand_in(server: &mut RelayServer, from: u8, removal: Removal) -> Vec<ServerOutput> {
        send(server, from, ToRelay::AccessChanges(vec![Arc::new(AccessChange::Removal(removal))]))
    }

    fn sent_to(seed: u8, removal: Removal) -> ServerOutput {
        let message = FromRelay::AccessChanges(vec![Arc::new(AccessChange::Removal(removal))]);
        ServerOutput::Send { to: key(seed).id(), message }
    }

    fn server_of_ada_and_bob() -> RelayServer {
        let mut server = RelayServer::new(OverlayId::of_root(&key(ROOT).id()));
        assert_eq!([connect(&mut server, ADA), connect(&mut server, BOB)], [[], []]);
        server
    }

    fn closed(outputs: &[ServerOutput]) -> BTreeSet<NodeId> {
        let peer_of = |output: &ServerOutput| match output {
            ServerOutput::Close { peer, .. } => Some(*peer),
            ServerOutput::Send { .. } | ServerOutput::Mail { .. } => None,
        };
        outputs.iter().filter_map(peer_of).collect()
    }

    #[test]
    fn a_member_reaches_only_its_own_mailboxes_with_a_bounded_number_of_requests() {
        use chinwag_base::mail::Mailbox;
        let mut server = server_of_ada_and_bob();
        let [ada, bob] = [ADA, BOB].map(|seed| key(seed).id());
        let delete = |from, to| Request::Delete { mailbox: Mailbox { from, to }, names: Vec::new() };
        let answer =
            |to, number, answer| ServerOutput::Send { to, message: FromRelay::Mail { number, answer } };

        for number in 0..MAIL_REQUESTS_MAX as u64 {
            let outputs = send(&mut server, ADA, ToRelay::Mail { number, request: delete(ada, bob) });
            assert_eq!(outputs, [ServerOutput::Mail { member: ada, request: delete(ada, bob) }]);
        }
        let outputs = send(&mut server, ADA, ToRelay::Mail { number: 99, request: Request::List });
        assert_eq!(outputs, [answer(ada, 99, Answer::Refused(Refusal::Busy))]);

        let changed = ServerOutput::Send { to: bob, message: FromRelay::MailChanged };
        let outputs = handle(&mut server, Moment::ZERO, ServerInput::Mail(Answer::Done));
        assert_eq!(outputs, [changed, answer(ada, 0, Answer::Done)]);

        let request = delete(ada, key(ROOT).id());
        assert_eq!(closed(&send(&mut server, BOB, ToRelay::Mail { number: 0, request })), [bob].into());
    }

    #[test]
    fn an_evicted_machine_gets_its_eviction_and_neither_circuits_nor_guests() {
        let mut server = server_of_ada_and_bob();
        let bob = key(BOB).id();
        let ticket = Ticket::of(&Secret::from_bytes([1; 10]).key().relay_proof());
        send(&mut server, BOB, ToRelay::Tickets(vec![ticket]));
        assert_eq!((server.serves(&bob), server.inviter(&ticket)), (true, Some(bob)));

        let told = sent_to(BOB, eviction(ADA, BOB));
        let outputs = hand_in(&mut server, ADA, eviction(ADA, BOB));
        assert_eq!((&outputs[0], closed(&outputs)), (&told, [bob].into()));

        assert_eq!(connect(&mut server, BOB), [told]);
        send(&mut server, BOB, ToRelay::Tickets(vec![ticket]));
        assert_eq!((server.serves(&bob), server.inviter(&ticket)), (false, None));
        assert_eq!(closed(&handle(&mut server, Moment::ZERO + BARRED_TIME, ServerInput::Tick)), [bob].into());
    }

    #[test]
    fn an_eviction_is_passed_on_to_connected_members_and_to_those_that_connect_later() {
        let mut server = server_of_ada_and_bob();
        assert_eq!(hand_in(&mut server, ADA, eviction(ADA, CLEO)), [sent_to(BOB, eviction(ADA, CLEO))]);
        assert_eq!(hand_in(&mut server, BOB, eviction(ADA, CLEO)), [], "a known change isn't sent again");

        assert_eq!(connect(&mut server, DAN), [sent_to(DAN, eviction(ADA, CLEO))]);
        let rerouted = ServerInput::Rerouted { peer: key(DAN).id() };
        assert_eq!(handle(&mut server, Moment::ZERO, rerouted), [sent_to(DAN, eviction(ADA, CLEO))]);
    }

    #[test]
    fn a_barred_machine_gets_no_change_but_its_eviction() {
        let mut server = server_of_ada_and_bob();
        let both = [BOB, CLEO].map(|seed| Arc::new(AccessChange::Removal(eviction(ADA, seed))));
        let outputs = send(&mut server, ADA, ToRelay::AccessChanges(both.to_vec()));
        let close = ServerOutput::Close { peer: key(BOB).id(), why: "it is no member any more" };
        assert_eq!(outputs, [sent_to(BOB, eviction(ADA, BOB)), close]);

        assert_eq!(connect(&mut server, BOB), [sent_to(BOB, eviction(ADA, BOB))]);
        assert_eq!(hand_in(&mut server, ADA, eviction(ADA, DAN)), []);
    }

    #[test]
    fn the_changes_of_an_evicted_admin_are_not_passed_on() {
        let mut server = server_of_ada_and_bob();
        hand_in(&mut server, BOB, eviction(ROOT, ADA));
        connect(&mut server, ADA);

        assert_eq!(hand_in(&mut server, ADA, eviction(ADA, CLEO)), []);
        assert_eq!(connect(&mut server, DAN), [sent_to(DAN, eviction(ROOT, ADA))]);
    }

    #[test]
    fn a_barred_machine_can_hand_in_the_eviction_of_the_admin_that_has_evicted_it() {
        let mut server = server_of_ada_and_bob();
        hand_in(&mut server, ADA, eviction(ADA, BOB));
        connect(&mut server, BOB);

        let outputs = hand_in(&mut server, BOB, eviction(ROOT, ADA));
        assert_eq!(closed(&outputs), [key(ADA).id(), key(BOB).id()].into());
        connect(&mut server, ADA);
        connect(&mut server, BOB);
        assert_eq!([ADA, BOB].map(|seed| server.serves(&key(seed).id())), [false, true]);
    }

    #[test]
    fn a_forged_eviction_closes_the_connection_of_its_sender() {
        let mut server = server_of_ada_and_bob();
        assert_eq!(closed(&hand_in(&mut server, BOB, eviction(BOB, ADA))), [key(BOB).id()].into());
        assert!(server.serves(&key(ADA).id()));
    }

    #[test]
    fn barred_machines_take_few_connections() {
        let mut server = server_of_ada_and_bob();
        for seed in 10..30 {
            hand_in(&mut server, ADA, eviction(ADA, seed));
            connect(&mut server, seed);
        }
        assert_eq!(server.peers().count(), 2 + BARRED_PEERS_MAX);
    }

    #[test]
    fn a_connection_that_replaces_a_closed_one_is_closed_too() {
        let mut server = server_of_ada_and_bob();
        let rerouted = ServerInput::Rerouted { peer: key(BOB).id() };
        assert_eq!(handle(&mut server, Moment::ZERO, rerouted.clone()), []);
        hand_in(&mut server, ADA, eviction(ADA, BOB));
        assert_eq!(closed(&handle(&mut server, Moment::ZERO, rerouted)), [key(BOB).id()].into());
    }

    #[test]
    fn a_silent_connection_is_closed() {
        let mut server = server_of_ada_and_bob();
        let ping = ServerInput::Message { from: key(ADA).id(), message: Some(ToRelay::Ping { sequence: 1 }) };
        handle(&mut server, Moment::ZERO + Duration::from_secs(20), ping);
        let deadline = server.next_deadline().unwrap();
        assert_eq!(closed(&handle(&mut server, deadline, ServerInput::Tick)), [key(BOB).id()].into());
    }
}
