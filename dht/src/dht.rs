//! The state machine: dispatch of inputs, and timers.

use crate::commit::Commits;
use crate::distance::Id;
use crate::event::Event;
use crate::expiry::Expiry;
use crate::handoff::HandOff;
use crate::index_entry::IndexEntry;
use crate::io::{Config, DhtError, RecordOp, Input, LoadId, Member, Output, Reply, RequestId};
use crate::load::Load;
use crate::message::{Message, RpcId};
use crate::operation::{Operations, Origin};
use crate::placement::Placement;
use crate::record::{Record, RecordKey};
use crate::rtt::RoundTrips;
use crate::seen::Seen;
use crate::store::Store;
use chinwag_base::limits::{OWNERS_MAX, SCAN_RECORDS_MAX};
use chinwag_base::{Core, Moment, NodeId, ReplicaId, Role, WallTime};
use chinwag_crdt::{HlcClock, Signer};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// Measurements of a connected peer.
#[derive(Debug, Clone, Default)]
pub(crate) struct Peer {
    /// Its role by the grant that admission has verified.
    pub(crate) role: Role,
    /// Time for a put, including the peer's disk.
    pub(crate) puts: RoundTrips,
    /// Time for a read.
    pub(crate) gets: RoundTrips,
    /// Whether it has announced on this connection that it is leaving.
    pub(crate) is_leaving: bool,
}

impl Peer {
    /// The time without an answer after which it is late.
    pub(crate) fn timeout(&self, is_put: bool) -> Duration {
        if is_put { self.puts.timeout() } else { self.gets.timeout() }
    }
}

/// The DHT part of one node.
pub struct Dht {
    pub(crate) config: Config,
    pub(crate) me: NodeId,
    pub(crate) replica: ReplicaId,
    pub(crate) signer: Signer,
    pub(crate) now: Moment,
    /// The last wall-clock reading, and when it was taken.
    wall: (WallTime, Moment),
    pub(crate) hlc: HlcClock,
    pub(crate) members: BTreeMap<NodeId, Member>,
    /// Positions of the live members in the id space.
    pub(crate) placement: Placement,
    pub(crate) peers: BTreeMap<NodeId, Peer>,
    /// See [`Input::Writers`].
    pub(crate) writers: BTreeSet<NodeId>,
    /// Connected peers without a round-trip time, measured or provided.
    unmeasured: BTreeSet<NodeId>,
    pub(crate) store: Store,
    pub(crate) commits: Commits,
    pub(crate) loads: BTreeMap<LoadId, (Id, Load)>,
    next_load: u64,
    next_question: u64,
    pub(crate) operations: Operations,
    pub(crate) seen: Seen,
    pub(crate) hand_off: HandOff,
    pub(crate) is_leaving: bool,
    pub(crate) expiry: Expiry,
    scrub_at: Moment,
    scrubbed: Option<Id>,
    outputs: VecDeque<Output>,
}

impl Dht {
    /// A DHT with the records recovered from disk. What isn't signed yet is signed now, and written with the next commits.
    pub fn new(
        config: Config,
        me: ReplicaId,
        signer: Signer,
        records: Vec<IndexEntry>,
        seed: u64,
        now: Moment,
    ) -> Self {
        let uptime = records.iter().map(|entry| entry.retention.since).max().unwrap_or_default();
        let (mut store, mut commits) = (Store::new(config.limits), Commits::default());
        for mut entry in records {
            let is_new = entry.sign(&signer);
            let id = store.recover(entry, is_new);
            if is_new {
                commits.queue(id);
            }
        }
        let node = me.node;
        // Random offset, so that daemons started together don't compare and scrub at the same time.
        let jitter = |every: Duration| every.mul_f64((seed % 1_000) as f64 / 1_000.0);
        let compare_at = now + jitter(config.compare_every);
        let scrub_at = now + config.scrub_every + jitter(config.scrub_every);
        let alone = Member { node, alive: true, suspect: false, role: Role::Member, rtt: None };
        Dht {
            me: node,
            replica: me,
            signer,
            now,
            wall: (WallTime::from_unix_ms(0), now),
            hlc: HlcClock::new(),
            members: [(node, alone)].into(),
            placement: [node].into_iter().collect(),
            peers: BTreeMap::new(),
            writers: BTreeSet::new(),
            unmeasured: BTreeSet::new(),
            store,
            commits,
            loads: BTreeMap::new(),
            next_load: 0,
            next_question: 0,
            operations: Operations::default(),
            seen: Seen::default(),
            hand_off: HandOff::new(compare_at),
            is_leaving: false,
            expiry: Expiry::new(now, uptime),
            scrub_at,
            scrubbed: None,
            outputs: VecDeque::new(),
            config,
        }
    }
}

impl Core for Dht {
    type Input = Input;
    type Output = Output;
    const TICK: Input = Input::Tick;

    fn handle(&mut self, now: Moment, input: Input) {
        self.now = now;
        self.store.set_uptime(self.uptime());
        match input {
            Input::Tick => self.on_tick(),
            Input::Message { from, message } => self.on_message(from, message),
            Input::PeerUp { peer, role } => self.on_peer_up(peer, role),
            Input::PeerRole { peer, role } => {
                self.peers.get_mut(&peer).into_iter().for_each(|peer| peer.role = role)
            }
            Input::Writers(writers) => self.writers = writers,
            Input::PeerDown { peer } => self.on_peer_down(peer),
            Input::SendRefused { to } => self.on_send_refused(to),
            Input::Members { members } => self.on_members(members),
            Input::MembersChanged { members, removed } => self.on_members_changed(members, &removed),
            Input::MembersKnown(are_known) => self.expiry.set_members_known(are_known),
            Input::Leaving(is_leaving) => self.on_leaving(is_leaving),
            Input::RoundTrips(round_trips) => self.on_round_trips(&round_trips),
            Input::Wall(wall) => self.wall = (wall, now),
            Input::Request { request, op, until } => self.on_ask(request, op, until),
            Input::Cancel { request } => self.operations.cancel(request),
            Input::Accept(record) => self.on_accept(record),
            Input::Persisted { batch } => self.on_persisted(batch),
            Input::PersistFailed { batch, why } => self.on_persist_failed(batch, &why),
            Input::Loaded { load, blob } => self.on_loaded(load, blob),
        }
        self.commit();
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    fn next_deadline(&self) -> Option<Moment> {
        let scrub = (self.store.usage().blob_bytes > 0).then_some(self.scrub_at);
        let expire = self.expiry_deadline();
        let parts = [self.operations.next_deadline(), self.hand_off.next_deadline(), scrub, expire];
        parts.into_iter().flatten().min()
    }
}

impl Dht {
    /// The records on this node.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// The owners of a record, nearest first, in this node's view.
    pub fn owners_of(&self, key: &RecordKey) -> Vec<NodeId> {
        self.owners(&key.id())
    }

    /// Number of members that can own records.
    pub fn members(&self) -> usize {
        self.placement.len()
    }

    /// Number of open client requests.
    pub fn open_requests(&self) -> usize {
        self.operations.open()
    }

    /// Number of unfinished comparisons and hand-offs, and of records that wait for their owners.
    pub fn pending_hand_offs(&self) -> usize {
        self.hand_off.unfinished()
    }

    /// Members that may hold records and can't be asked as owners: the offline ones, and those that are leaving.
    ///
    /// Records are placed among the online members, so any member may have stored any record while the others were off.
    pub fn absent_holders(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.members.keys().copied().filter(|node| !self.is_reader(node) && !self.is_here(node))
    }

    /// Connected peers whose round-trip time should be provided, if known.
    pub fn unmeasured(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.unmeasured.iter().copied()
    }

    /// The current wall-clock time, extrapolated from the last reading.
    pub(crate) fn wall(&self) -> WallTime {
        let (read, at) = self.wall;
        read.plus_ms(self.now.since(at).as_millis() as u64)
    }

    /// When the wall clock will show `wall`, if it isn't set meanwhile.
    pub(crate) fn moment_of(&self, wall: WallTime) -> Moment {
        let (read, at) = self.wall;
        at + Duration::from_millis(wall.unix_ms().saturating_sub(read.unix_ms()))
    }

    pub(crate) fn owners(&self, id: &Id) -> Vec<NodeId> {
        self.placement.nearest(id, self.config.owners.min(OWNERS_MAX))
    }

    pub(crate) fn output(&mut self, output: Output) {
        self.outputs.push_back(output);
    }

    pub(crate) fn event(&mut self, event: Event) {
        self.output(Output::Event(event));
    }

    pub(crate) fn send(&mut self, to: NodeId, message: Message) {
        self.output(Output::Send { to, message });
    }

    pub(crate) fn rpc(&mut self) -> RpcId {
        self.next_question += 1;
        RpcId(self.next_question)
    }

    /// Requests a blob's bytes from the disk.
    pub(crate) fn load(&mut self, id: Id, load: Load) {
        self.next_load += 1;
        let number = LoadId(self.next_load);
        self.loads.insert(number, (id, load));
        self.output(Output::Load { load: number, id });
    }

    pub(crate) fn reply(&mut self, request: RequestId, result: Result<crate::io::Outcome, DhtError>) {
        self.output(Output::Reply {
            request,
            reply: Reply { result, trace: Vec::new(), unasked: Vec::new() },
        });
    }

    fn on_tick(&mut self) {
        self.tick_operations();
        self.tick_hand_off();
        if self.scrub_at <= self.now {
            self.scrub_at = self.now + self.config.scrub_every;
            self.scrub();
        }
        self.tick_expiry();
    }

    fn on_message(&mut self, from: NodeId, message: Message) {
        match message {
            Message::Put { rpc, record, forwarded } => self.on_put(from, rpc, record, forwarded),
            Message::Get { rpc, key, want } => self.on_get(from, rpc, &key, want),
            Message::PutReply { rpc, result: verdict } => self.on_stored(from, rpc, verdict),
            Message::GetReply { rpc, result: found } => self.on_got(from, rpc, found),
            Message::Compare { records, digest, urgent, answer, leaving, strays } => {
                self.on_peer_leaving(from, leaving);
                self.on_compare(from, (records, digest), strays, urgent, answer);
            }
            Message::Offer { rpc, records, leaving } => {
                self.on_peer_leaving(from, leaving);
                self.on_offer(from, rpc, records.0);
            }
            Message::Missing { rpc, positions } => self.on_lack(from, rpc, &positions),
        }
    }

    /// Requests a connection to a member. In a full mesh it is being dialled already.
    pub(crate) fn reach(&mut self, peer: NodeId) {
        if !self.peers.contains_key(&peer) && self.is_here(&peer) {
            self.output(Output::Connect { peer });
        }
    }

    fn on_peer_up(&mut self, peer: NodeId, role: Role) {
        self.peers.entry(peer).or_default().role = role;
        match self.members.get(&peer).and_then(|member| member.rtt) {
            Some(rtt) => self.hint(peer, rtt),
            None => {
                self.unmeasured.insert(peer);
            }
        }
        self.hand_off_peer_up(peer);
        self.ask_again(peer);
    }

    fn on_peer_down(&mut self, peer: NodeId) {
        self.on_peer_leaving(peer, false);
        self.peers.remove(&peer);
        self.unmeasured.remove(&peer);
        self.hand_off_peer_down(peer);
        self.operations_peer_down(peer);
    }

    fn on_members(&mut self, members: Vec<Member>) {
        let named: BTreeSet<NodeId> = members.iter().map(|member| member.node).collect();
        let removed: Vec<NodeId> = self.members.keys().copied().filter(|id| !named.contains(id)).collect();
        self.on_members_changed(members, &removed);
    }

    fn on_members_changed(&mut self, members: Vec<Member>, removed: &[NodeId]) {
        let mut changed = false;
        for member in members {
            let node = member.node;
            if let Some(rtt) = member.rtt {
                self.hint(node, rtt);
            }
            let was_here = self.is_here(&node);
            self.members.insert(node, member);
            changed |= self.place(node, was_here);
        }
        for node in removed {
            let was_here = self.is_here(node);
            self.members.remove(node);
            changed |= self.place(*node, was_here);
        }
        if changed {
            self.placement_changed();
            self.lower_quorums();
        }
    }

    /// Adds a member to the placement, or removes it. Returns whether that is a change. Computing a position takes a
    /// hash, so unchanged members are skipped.
    pub(crate) fn place(&mut self, node: NodeId, was_here: bool) -> bool {
        match (was_here, self.is_here(&node)) {
            (false, true) => self.placement.insert(node),
            (true, false) => self.placement.remove(&node),
            _ => false,
        }
    }

    fn on_round_trips(&mut self, round_trips: &[(NodeId, Duration)]) {
        for (node, rtt) in round_trips {
            if let Some(member) = self.members.get_mut(node) {
                member.rtt = Some(*rtt);
            }
            self.hint(*node, *rtt);
        }
    }

    fn hint(&mut self, peer: NodeId, rtt: Duration) {
        if let Some(known) = self.peers.get_mut(&peer) {
            known.gets.hint(rtt);
            known.puts.hint(rtt);
            self.unmeasured.remove(&peer);
        }
    }

    /// Whether a member can own records: it is online, may write, and isn't leaving. This node is always online.
    pub(crate) fn is_here(&self, node: &NodeId) -> bool {
        let is_available = if *node == self.me {
            !self.is_leaving
        } else {
            self.members.get(node).is_some_and(|member| member.alive)
                && !self.peers.get(node).is_some_and(|peer| peer.is_leaving)
        };
        is_available && !self.is_reader(node)
    }

    fn on_ask(&mut self, request: RequestId, op: RecordOp, until: Moment) {
        if let Err(error) = self.begin(Origin::Client(request), op, until) {
            self.reply(request, Err(error));
        }
    }

    fn on_accept(&mut self, record: Record) {
        let key = record.key.clone();
        if self.is_reader(&record.publisher) {
            let why = crate::message::Refusal::Reader.to_string();
            return self.event(Event::Refused { from: Some(record.publisher), key, why });
        }
        match record.validate(self.wall()) {
            Ok(record) => self.stage(record, crate::commit::Waiter::Door),
            Err(why) => self.event(Event::Refused { from: None, key, why: why.to_string() }),
        }
    }

    /// Reads the next blob, to detect disk damage before the blob is needed.
    fn scrub(&mut self) {
        let (mut last, mut found) = (None, None);
        for (id, entry, _) in self.store.after(self.scrubbed).take(SCAN_RECORDS_MAX) {
            last = Some(*id);
            if entry.cell().is_none() {
                found = last;
                break;
            }
        }
        self.scrubbed = last; // Starts again after the last one.
        if let Some(id) = found {
            self.load(id, Load::Scrub);
        }
    }
}
