//! The membership state machine: state, dispatch of inputs, and queries.
//!
//! [`Membership`] composes the parts of this crate. Each part keeps its own state private, in the file that explains its
//! algorithm; the same file has the methods by which `Membership` connects it to the others.

use crate::config::{Config, Identity};
use crate::connect::dialer::Dialer;
use crate::connect::mesh::Mesh;
use crate::connect::reach::Calls;
use crate::detector::Detector;
use crate::dissemination::access_sync::Enrolment;
use crate::dissemination::broadcast::News;
use crate::dissemination::leave::Leaves;
use crate::dissemination::view_sync::Exchange;
use crate::event::Event;
use crate::evidence::Noted;
use crate::io::{Input, Output};
use crate::message::Message;
use crate::timers::{Agenda, Task};
use crate::view::local::Myself;
use crate::view::member::{Liveness, Member};
use crate::view::record::Record;
use crate::view::snapshots::{Snapshots, StoredMembers};
use crate::view::version::State;
use crate::view::{Entry, Unverified, View};
use chinwag_base::{Core, Digest, Lane, Moment, NodeId};
use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// The members of an overlay, as one node believes them. See the crate documentation for the algorithm and the order of
/// calls.
#[derive(Debug)]
pub struct Membership {
    pub(crate) config: Config,
    pub(crate) me: Myself,
    pub(crate) rng: ChaCha8Rng,
    pub(crate) agenda: Agenda,
    pub(crate) outputs: VecDeque<Output>,
    pub(crate) view: View,
    pub(crate) detector: Detector,
    pub(crate) mesh: Mesh,
    pub(crate) dialer: Dialer,
    pub(crate) news: News,
    pub(crate) exchange: Exchange,
    pub(crate) enrolment: Enrolment,
    pub(crate) leaves: Leaves,
    pub(crate) calls: Calls,
    pub(crate) snapshots: Snapshots,
}

impl Membership {
    /// A membership with this node and the `stored` members, which are dialled and count as down until they answer, unless they
    /// were stopped. `seed` seeds its random choices.
    pub fn new(config: Config, mut me: Identity, stored: StoredMembers, seed: u64, now: Moment) -> Self {
        // Only the founder is rightly alone at its first start.
        let is_partial = stored.is_partial || stored.members.is_empty() && !me.grant.is_by_root();
        let enrolment = Enrolment::new(me.grant, &stored.notices);
        me.grant = enrolment.own_grant().clone();
        let me = Myself::new(me);
        let mut this = Membership {
            config,
            rng: ChaCha8Rng::seed_from_u64(seed),
            agenda: Agenda::default(),
            outputs: VecDeque::new(),
            view: View::new(me.id()),
            me,
            detector: Detector::default(),
            mesh: Mesh::default(),
            dialer: Dialer::default(),
            news: News::default(),
            exchange: Exchange::new(is_partial),
            enrolment,
            leaves: Leaves::default(),
            calls: Calls::default(),
            snapshots: Snapshots::default(),
        };
        this.mesh.set_contact(now);
        this.sign_own_record(now);
        for member in stored.members {
            this.restore(now, member);
        }
        this.agenda.set(Task::Housekeeping, now + HOUSEKEEPING);
        this.settle(now);
        this
    }
}

impl Core for Membership {
    type Input = Input;
    type Output = Output;
    const TICK: Input = Input::Tick;

    fn handle(&mut self, now: Moment, input: Input) {
        self.notice_lag(now);
        match input {
            Input::Tick => self.run_due(now),
            Input::Message { from, message } => self.on_message(now, from, message),
            Input::Heard { peer } => self.sign_of_life(now, peer),
            Input::Connected { peer } => self.on_connected(now, peer),
            Input::Disconnected { peer, reason } => self.on_disconnected(now, peer, reason),
            Input::DialFailed { peer, why } => self.on_dial_failed(now, peer, why),
            Input::Route { peer, route } => self.on_route(now, peer, route),
            Input::Moved => self.on_moved(now),
            Input::Meet { peer, addresses } => {
                self.on_seed(now, peer, addresses);
                self.dial_anew(now, peer);
            }
            Input::Wanted { peer } => self.on_wanted(now, peer),
            Input::Addresses(addresses) => self.on_addresses(now, addresses),
            Input::Tags(tags) => self.on_tags(now, tags),
            Input::Seed { peer, addresses } => self.on_seed(now, peer, addresses),
            Input::Stalled { lasted } => self.on_stalled(now, lasted),
            Input::Reach { request } => self.on_reach(now, request),
            Input::Wall(wall) => self.on_wall(now, wall),
            Input::Notices(notices) => self.learn_notices(now, self.me.id(), notices),
            Input::Stored { serial } => self.on_stored(now, serial),
            Input::Leaving(is_leaving) => self.on_leaving(is_leaving),
            Input::Leave(notice) => self.on_leave(notice),
            Input::Stop => self.on_stop(now),
        }
        self.settle(now);
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    fn next_deadline(&self) -> Option<Moment> {
        self.agenda.next()
    }
}

impl Membership {
    /// Our id.
    pub fn me(&self) -> NodeId {
        self.me.id()
    }

    /// Our own newest record.
    pub fn record(&self) -> &Arc<Record> {
        &self.view.get(&self.me.id()).expect("we are in our own view, because `new` puts us there").record
    }

    /// All members in id order, including this node.
    pub fn members(&self, now: Moment) -> impl Iterator<Item = Member> + '_ {
        self.view.iter().map(move |(id, _)| self.show(now, id))
    }

    /// The liveness of all members in id order, including this node. Cheaper than [`Membership::members`].
    pub fn liveness(&self, now: Moment) -> impl Iterator<Item = Liveness> + '_ {
        self.view.iter().map(move |(id, entry)| self.assess(now, id, entry))
    }

    /// One member.
    pub fn member(&self, now: Moment, id: &NodeId) -> Option<Member> {
        self.view.get(id).map(|_| self.show(now, id))
    }

    /// The smoothed round-trip time to a peer, if one was measured.
    pub fn round_trip(&self, peer: &NodeId) -> Option<Duration> {
        self.detector.round_trip(peer)
    }

    /// Members that changed since the last call: joined, changed state or record, or were removed. Lets a caller
    /// publish changes only.
    pub fn take_changed(&mut self) -> BTreeSet<NodeId> {
        self.view.take_changed()
    }

    /// Other members that are alive or suspect.
    pub fn alive_peers(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.view.iter().filter(|(id, entry)| **id != self.me.id() && entry.is_present()).map(|(id, _)| *id)
    }

    /// Whether a node is a member, online or not.
    pub fn is_member(&self, id: &NodeId) -> bool {
        self.view.get(id).is_some()
    }

    /// Whether a member is alive, and not suspected.
    pub fn is_alive(&self, id: &NodeId) -> bool {
        self.view.get(id).is_some_and(|entry| entry.is_present() && entry.version.state == State::Alive)
    }

    /// Peers with an open connection.
    pub fn connected(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.mesh.connected()
    }

    /// Whether a connection to that peer is open.
    pub fn is_connected(&self, peer: &NodeId) -> bool {
        self.mesh.is_connected(peer)
    }

    /// The digest of the view: equal digests mean equal sets of members, generations and incarnations.
    pub fn digest(&self) -> Digest {
        self.view.digest() + self.enrolment.digest()
    }

    /// Recent evidence for and against a member, oldest first.
    pub fn evidence(&self, id: &NodeId) -> impl Iterator<Item = &Noted> {
        self.detector.evidence(id)
    }

    /// Measured probability that a ping to a live peer fails, counting both directions.
    pub fn loss(&self) -> f64 {
        self.detector.loss()
    }

    /// The mean stall that this node advertises, so that observers allow for it.
    pub fn stall_mean(&self) -> Duration {
        self.me.stall_mean()
    }

    /// The phi threshold for a verdict.
    pub fn phi_down(&self) -> f64 {
        self.config.phi_down
    }

    fn run_due(&mut self, now: Moment) {
        while let Some(task) = self.agenda.pop_due(now) {
            match task {
                Task::Ping(peer) => self.detect(now, |d, cx, fx| d.take_turn(cx, fx, peer)),
                Task::Missed(peer) => self.detect(now, |d, cx, fx| d.on_missed(cx, fx, peer)),
                Task::Round(id) => self.detect(now, |d, cx, fx| d.start_round(cx, fx, id)),
                Task::Judge(id) => self.detect(now, |d, cx, fx| d.judge(cx, fx, id)),
                Task::DialVerifiers(id) => self.detect(now, |d, _, fx| d.dial_verifiers(fx, id)),
                Task::Check(id) => self.detect(now, |d, cx, fx| d.check_suspect(cx, fx, id)),
                Task::Verified(id) => self.detect(now, |d, cx, fx| d.end_verifications(cx, fx, id)),
                Task::Dial => self.dial_due(now),
                Task::Detour(peer) => self.take_detour(now, peer),
                Task::Relays => self.check_relays(now),
                Task::Push => self.push(now),
                Task::Reconcile => self.reconcile_due(now),
                Task::Housekeeping => self.keep_house(now),
                Task::Refute => self.refute(now),
                Task::Calls => self.run_calls(now),
                Task::Store => {
                    self.store(now);
                }
                Task::Depart => {
                    self.store_before_exit(now);
                    self.emit(Output::Departed);
                }
            }
        }
    }

    fn on_message(&mut self, now: Moment, from: NodeId, message: Message) {
        if from == self.me.id() || !message.is_within_bounds() {
            let why = if from == self.me.id() { "from ourselves" } else { "more than a frame may hold" };
            return self.event(Event::FrameRefused { from, why });
        }
        self.sign_of_life(now, from);
        match message {
            Message::Ping(ping) => self.on_ping(now, from, ping),
            Message::Ack(ack) => self.on_ack(now, from, ack),
            Message::Verify(verify) => self.detect(now, |d, cx, fx| d.on_verify(cx, fx, from, verify)),
            Message::Finding(finding) => self.detect(now, |d, cx, fx| d.on_finding(cx, fx, from, finding)),
            Message::News(updates) => self.learn(now, from, updates),
            Message::View(updates) => self.learn_view(now, from, updates),
            Message::Want(ids) => self.on_want(from, &ids),
            Message::Hello(hello) => self.on_hello(now, from, hello),
            Message::Summary(summary) => self.on_summary(now, from, &summary),
            Message::Parts(parts) => self.on_parts(now, from, parts),
            Message::Notices(notices) => self.on_notices(now, from, notices),
            Message::ViewEnd => self.complete_view(now),
            Message::Leaving { nonce } => self.on_peer_leaving(from, nonce),
            Message::LeavingAck { nonce, is_leaving } => self.on_leaving_ack(from, nonce, is_leaving),
            Message::Knock(knock) => self.on_knock(now, from, knock),
            Message::Call(call) => self.on_call(now, from, call),
            Message::Answer(answer) => self.on_answer(now, from, answer),
        }
    }

    /// Applies the consequences of view changes, once per input.
    fn settle(&mut self, now: Moment) {
        if self.view.take_moved() {
            self.detect(now, Detector::choose_subjects);
            self.fit_mesh(now);
        }
        self.detect(now, Detector::check_held);
        self.schedule_push(now);
        self.schedule_dials();
    }

    pub(crate) fn send(&mut self, to: NodeId, lane: Lane, message: Message) {
        if self.is_connected(&to) {
            self.emit(Output::Send { to, lane, message });
        }
    }

    pub(crate) fn emit(&mut self, output: Output) {
        self.outputs.push_back(output);
    }

    pub(crate) fn event(&mut self, event: Event) {
        self.emit(Output::Event(event));
    }

    fn show(&self, now: Moment, id: &NodeId) -> Member {
        let entry = self.view.get(id).expect("an entry, because ids come from the view");
        let Liveness { state, phi, heard, connected, observed, .. } = self.assess(now, id, entry);
        let statement = entry.record.statement();
        let mut suspected_by: Vec<NodeId> = entry.accuser.as_deref().into_iter().map(|(by, _)| *by).collect();
        let is_accused = entry.version.state != State::Alive && self.detector.is_investigating(id);
        if is_accused && !suspected_by.contains(&self.me.id()) {
            suspected_by.push(self.me.id());
        }
        let cx = self.context(now);
        Member {
            id: *id,
            name: statement.name.clone(),
            name_conflict: entry.is_present() && self.view.namesake(id).is_some(),
            state,
            unverified: entry.unverified.is_some(),
            offline_for: entry.offline_for(now).filter(|_| *id != self.me.id()),
            generation: entry.version.generation,
            incarnation: entry.version.incarnation,
            phi,
            overdue: entry.version.state == State::Alive && !entry.is_lost() && phi >= self.config.phi_down,
            rtt: self.detector.round_trip(id),
            heard,
            addresses: statement.addresses.clone(),
            rto: self.detector.rto(&self.config, id),
            tags: statement.tags.clone(),
            role: entry.role,
            suspected_by,
            down_in: self.detector.down_in(&cx, id),
            stall_mean: cx.stall_mean_of(id),
            connected,
            observed,
        }
    }

    fn assess(&self, now: Moment, id: &NodeId, entry: &Entry) -> Liveness {
        Liveness {
            id: *id,
            state: if entry.is_lost() { State::Down } else { entry.version.state },
            remembered: entry.unverified == Some(Unverified::Remembered),
            phi: self.detector.phi(&self.context(now), id, entry),
            heard: self.detector.heard(id).map(|heard| now.since(heard)),
            connected: self.is_connected(id),
            observed: self.detector.subjects().contains(id),
        }
    }
}

/// Interval of housekeeping.
pub(crate) const HOUSEKEEPING: Duration = Duration::from_secs(10);
