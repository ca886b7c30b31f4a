//! One task owns the node. It hands inputs in, drains outputs, and sleeps until the next of either.
//!
//! Order matters after a pause: first the node is told how long it did not run, then it is given the frames that
//! waited, and only then does a timer run. Otherwise a laptop that wakes up would suspect all members.

use crate::engine::authorizer::Authorizer;
use crate::engine::budgets::Budgets;
use crate::engine::gauges::Gauges;
use crate::events::history::Recorder;
use crate::events::{LogEvent, Reporter};
use crate::net::nat::{ExternalAddresses, Mapper};
use crate::net::transport::{DialFailure, DisconnectReason, Inbox, NetEvent, Network, Path, SendError};
use crate::store::ages::AgesFile;
use crate::store::dht::{RecordStorage, RecordsStored};
use crate::store::members::MembersWriter;
use crate::store::state::{AcknowledgedClocks, Compacted, Snapshot, Storage, Stored};
use chinwag_api::event::Level;
use chinwag_base::limits::TASK_STUCK_MS;
use chinwag_base::{Address, Core, Digest, Generation, Lane, Moment, NodeId, Notice, RequestId};
use chinwag_dht::Input as Dht;
use chinwag_gossip::Input as Gossip;
use chinwag_membership::{Input as Membership, Lost, Route};
use chinwag_node::{Input, Node, Output, Reply};
use chinwag_os::Progress;
use chinwag_os::clock::{self, Timer};
use chinwag_os::lock;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};

/// A pause longer than this is a stall: well above a scheduler's delay, well below a failed probe.
const STALL_MIN: Duration = Duration::from_millis(100);
/// Frames handled before timers and clients have their turn.
const FRAMES_PER_TURN: usize = 256;
/// The same in time, so that a flood of frames hardly delays clients and commits. It doesn't apply to probes.
const FRAMES_FOR: Duration = Duration::from_micros(100);
/// How long a goodbye may take.
const GOODBYE_TIMEOUT: Duration = Duration::from_secs(2);
/// How often the wall clock is read for the node.
const WALL_EVERY: Duration = Duration::from_secs(1);

/// What clients ask of the driver.
pub(crate) enum Command {
    /// Give the node its replicated state, and log these rows about damage in it.
    Recover(Box<chinwag_gossip::Gossip>, Vec<LogEvent>),
    /// Pass a request to the node, and send back its reply.
    Call(Ask, oneshot::Sender<Reply>),
    /// Pass an input without a reply to the node.
    Input(Input),
    /// Look at the node. The closure runs on the driver's task and must be quick.
    Query(Query),
    /// Show the store as of a commit, and what the node holds at the same commit.
    Snapshot(oneshot::Sender<Result<(Snapshot, ReplicaSummary), String>>),
    /// Write the state down, and give back the room that its file does not need.
    Compact(oneshot::Sender<Result<Compacted, String>>),
    /// Stop.
    Stop(StopMode),
}

/// The input for a client's request, which gets this id.
pub(crate) type Ask = Box<dyn FnOnce(RequestId) -> Input + Send>;

/// What the node holds of the replicated state, at one commit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ReplicaSummary {
    pub(crate) position: u64,
    pub(crate) clock: Digest,
    pub(crate) state: Digest,
    pub(crate) keys: usize,
}

/// A look at the node, on the driver's task.
pub(crate) type Query = Box<dyn FnOnce(&Node, &Reporter, Moment) + Send>;

/// How a daemon is asked to end. It says goodbye in each case, so that its peers know at once.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum StopMode {
    /// It stays a member. The others see it as stopped, and keep the writes that it misses.
    #[default]
    Stop,
    /// As [`StopMode::Stop`], and then start again.
    Restart,
    /// It has left its overlay. Its key is erased and its data moved to an archive.
    Leave,
}

/// Why the driver stopped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum StopReason {
    /// It was asked to end, and has.
    Requested(StopMode),
    /// A newer process has this node's key.
    Superseded,
    /// It cannot go on.
    Failed(String),
    /// Peers remember this higher generation of the node, and ignore it until it restarts above.
    Outdated(Generation),
}

/// Everything that the driver's task owns.
pub(crate) struct Driver {
    pub(crate) node: Node,
    pub(crate) network: Option<(Network, Inbox)>,
    pub(crate) mapper: Option<Mapper>,
    pub(crate) storage: Storage,
    /// `None` without an overlay.
    pub(crate) members: Option<MembersWriter>,
    pub(crate) authorizer: Authorizer,
    pub(crate) stored: mpsc::UnboundedReceiver<Stored>,
    pub(crate) records: RecordStorage,
    pub(crate) records_stored: mpsc::UnboundedReceiver<RecordsStored>,
    pub(crate) commands: mpsc::Receiver<Command>,
    pub(crate) reporter: Reporter,
    pub(crate) ages: AgesFile,
    pub(crate) recorder: Recorder,
    pub(crate) gauges: Arc<Mutex<Gauges>>,
    pub(crate) external_addresses: Arc<Mutex<ExternalAddresses>>,
    pub(crate) progress: Progress,
    pub(crate) addresses: watch::Sender<Vec<Address>>,
    pub(crate) turn: Turn,
}

/// What the task remembers between turns.
#[derive(Default)]
pub(crate) struct Turn {
    last_request: u64,
    /// Clients that wait for a reply of the node.
    replies: BTreeMap<RequestId, oneshot::Sender<Reply>>,
    snapshots: VecDeque<oneshot::Sender<Result<(Snapshot, ReplicaSummary), String>>>,
    compactions: Vec<oneshot::Sender<Result<Compacted, String>>>,
    budgets: Budgets,
    /// `None` until the node has its replicated state.
    acknowledged: Option<AcknowledgedClocks>,
    /// Whether this process was paused since it last took frames.
    was_stalled: bool,
    /// When it last stopped taking frames.
    frames_ended: Moment,
    has_left: bool,
    outdated: Option<Generation>,
    departed: bool,
    ending: StopMode,
    stop_by: Option<Moment>,
    failed: Option<String>,
    /// A newer process has this node's key.
    is_superseded: bool,
}

/// What woke the task; `None` if its source has ended.
enum Woken {
    Network(Option<NetEvent>),
    Stored(Option<Stored>),
    Records(Option<RecordsStored>),
    Members(Option<Result<u64, String>>),
    Command(Option<Command>),
    Time,
}

impl Driver {
    /// Runs until it is asked to end, or cannot go on.
    pub(crate) async fn run(mut self) -> StopReason {
        let mut next_wall = clock::now();
        let mut began = clock::now();
        let mut timer = Timer::new();
        self.reporter.learn_names(self.node.membership());
        loop {
            let now = clock::now();
            if now >= next_wall {
                self.progress.begin(TASK_STUCK_MS);
                self.handle(now, Input::Wall(clock::wall()));
                lock(&self.gauges).sample(now);
                self.recorder.sample(now, clock::wall(), &self.node);
                self.follow_replication(now);
                self.reporter.check_silence(now, clock::wall(), &self.node);
                self.cancel_abandoned(now);
                self.announce(now);
                if self.ages.is_due(now) {
                    self.ages.save(now, self.node.ages(now)).await;
                }
                next_wall = now + WALL_EVERY;
            }
            let deadline = self.node.next_deadline().map_or(next_wall, |d| d.min(next_wall));
            let deadline = self.turn.stop_by.map_or(deadline, |by| deadline.min(by));
            let deadline = self.resume_peers(now).map_or(deadline, |at| deadline.min(at));
            let deadline = self.reporter.next_deadline().map_or(deadline, |at| deadline.min(at));
            let ready = clock::now();
            self.note_stall(ready.since(began));
            // What is overdue already is work that goes on at once, and no pause of this process.
            let deadline = deadline.max(ready);

            let woken = self.wait(timer.until(deadline)).await;
            began = clock::now();
            self.note_stall(began.since(deadline));
            self.wake(woken);
            let is_busy = self.take_frames(began);
            self.turn.frames_ended = clock::now();
            self.take_the_rest();
            let now = clock::now();
            if self.node.next_deadline().is_some_and(|d| d <= now) {
                self.handle(now, Input::Tick);
            }
            self.reporter.track_replication(clock::wall, self.node.gossip());
            self.reporter.flush(now, clock::wall, &self.node);
            if self.turn.is_superseded {
                return self.stop(StopReason::Superseded).await;
            }
            if let Some(why) = self.turn.failed.take() {
                return self.stop(StopReason::Failed(why)).await;
            }
            if self.turn.has_left {
                self.end(StopMode::Leave);
                self.turn.ending = StopMode::Leave;
            }
            if self.turn.departed || self.turn.stop_by.is_some_and(|by| by <= now) {
                let ending = self.turn.ending;
                return self.stop(StopReason::Requested(ending)).await;
            }
            if let Some(generation) = self.turn.outdated.filter(|_| self.turn.stop_by.is_none()) {
                return self.stop(StopReason::Outdated(generation)).await;
            }
            if is_busy {
                // The tasks that this turn has woken may be waiting for this thread.
                tokio::task::yield_now().await;
            }
        }
    }

    /// Publishes the stuck differences and an incomplete member list for the health check, and stores changed acknowledgements.
    fn follow_replication(&mut self, now: Moment) {
        let gossip = self.node.gossip();
        let stuck = gossip.stuck().map(|(peer, lasted)| (self.reporter.name(&peer), lasted));
        lock(&self.gauges).stuck_peers = stuck.collect();
        let since = lock(&self.gauges).members_partial_since.unwrap_or_else(clock::now);
        lock(&self.gauges).members_partial_since =
            (!self.node.membership().knows_all_members()).then_some(since);
        if let Some(acknowledged) = &mut self.turn.acknowledged {
            acknowledged.store_if_due(gossip, &self.storage, now);
        }
    }

    async fn stop(mut self, stopped: StopReason) -> StopReason {
        if let Some(acknowledged) = &mut self.turn.acknowledged {
            acknowledged.store(self.node.gossip(), &self.storage);
        }
        self.reporter.close(clock::now(), clock::wall(), &self.node);
        if let Some((network, _)) = self.network {
            network.shutdown().await;
        }
        if let Some(mapper) = self.mapper {
            mapper.stop().await;
        }
        if let Some(members) = self.members {
            members.close().await;
        }
        let now = clock::now();
        let ages = self.node.ages(now);
        self.ages.close(now, ages).await;
        // Nothing comes after this: what the node had to keep has been handed over.
        self.storage.close();
        self.records.close();
        stopped
    }

    async fn wait(&mut self, deadline: impl Future<Output = ()>) -> Woken {
        let network = async {
            match &mut self.network {
                Some((_, inbox)) => inbox.next().await,
                None => std::future::pending().await,
            }
        };
        let members = async {
            match &mut self.members {
                Some(writer) => writer.next_result().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            // Rare, and first, so that a flood of frames can't delay it.
            stored = members => Woken::Members(stored),
            happening = network => Woken::Network(happening),
            stored = self.stored.recv() => Woken::Stored(stored),
            stored = self.records_stored.recv() => Woken::Records(stored),
            command = self.commands.recv() => Woken::Command(command),
            () = deadline => Woken::Time,
        }
    }

    fn wake(&mut self, woken: Woken) {
        match woken {
            Woken::Network(Some(happening)) => self.happening(happening),
            Woken::Network(None) => self.turn.failed = Some("the network task has stopped".into()),
            Woken::Stored(Some(stored)) => self.stored(stored),
            Woken::Records(Some(stored)) => self.records_stored(stored),
            Woken::Members(Some(Ok(serial))) => {
                lock(&self.gauges).members_fault = None;
                self.handle(clock::now(), Membership::Stored { serial });
            }
            Woken::Members(Some(Err(why))) => lock(&self.gauges).members_fault = Some(why),
            Woken::Stored(None) | Woken::Records(None) | Woken::Members(None) => {
                self.turn.failed = Some("the storage thread panicked".into())
            }
            Woken::Command(Some(command)) => self.command(command),
            // Every handle has been dropped, so no further command can come.
            Woken::Command(None) => self.end(StopMode::Stop),
            Woken::Time => {}
        }
    }

    /// Resumes the lanes that have a budget again. Returns when the next one has.
    fn resume_peers(&mut self, now: Moment) -> Option<Moment> {
        let (_, inbox) = self.network.as_mut()?;
        while let Some((peer, lane)) = self.turn.budgets.pop_refilled(now) {
            inbox.pause(peer, lane, false);
        }
        self.turn.budgets.next_deadline()
    }

    /// Handles waiting frames. Returns whether more may be waiting.
    fn take_frames(&mut self, began: Moment) -> bool {
        let share = if std::mem::take(&mut self.turn.was_stalled) {
            STALL_MIN
        } else {
            // Many waiting clients make the rest of a turn long, and their answers are among the frames.
            began.since(self.turn.frames_ended).min(FRAMES_FOR * self.turn.replies.len() as u32)
        };
        let until = began + share.clamp(FRAMES_FOR, STALL_MIN / 2);
        for _ in 0..FRAMES_PER_TURN {
            let Some((_, inbox)) = &mut self.network else { return false };
            let Some(happening) = inbox.try_next() else { return false };
            let is_data = matches!(happening, NetEvent::Frame { lane: Lane::Gossip | Lane::Bulk, .. });
            self.happening(happening);
            if is_data && clock::now() >= until {
                break;
            }
        }
        true
    }

    fn take_the_rest(&mut self) {
        while let Ok(stored) = self.stored.try_recv() {
            self.stored(stored);
        }
        while let Ok(stored) = self.records_stored.try_recv() {
            self.records_stored(stored);
        }
        for _ in 0..FRAMES_PER_TURN {
            let Ok(command) = self.commands.try_recv() else { return };
            self.command(command);
        }
    }

    /// Clients that hung up want no answer.
    fn cancel_abandoned(&mut self, now: Moment) {
        let closed =
            self.turn.replies.iter().filter(|(_, reply)| reply.is_closed()).map(|(request, _)| *request);
        for request in closed.collect::<Vec<_>>() {
            self.turn.replies.remove(&request);
            self.handle(now, Input::Cancel { request });
        }
    }

    fn note_stall(&mut self, lasted: Duration) {
        if lasted >= STALL_MIN {
            self.turn.was_stalled = true;
            self.handle(clock::now(), Membership::Stalled { lasted });
        }
    }

    fn happening(&mut self, happening: NetEvent) {
        let now = clock::now();
        match happening {
            NetEvent::Frame { peer, lane, bytes } => {
                lock(&self.gauges).in_bytes += bytes.len() as u64;
                let fruitless = self.node.gossip().fruitless();
                self.handle(now, Input::Frame { from: peer, lane, bytes });
                if let Some((_, inbox)) = &mut self.network {
                    let took = clock::now().since(now);
                    inbox.charge(&peer, now, took);
                    if self.node.gossip().fruitless() > fruitless
                        && self.turn.budgets.charge((peer, lane), now, took)
                    {
                        inbox.pause(peer, lane, true);
                    }
                }
            }
            NetEvent::Connected { peer, path, grant } => {
                self.log_path("connection.opened", peer, path);
                self.handle(now, Input::Connected { peer, grant });
                self.take_path(now, peer, path);
            }
            NetEvent::Rerouted { peer, path } => {
                self.log_path("connection.replaced", peer, path);
                self.take_path(now, peer, path);
            }
            NetEvent::AddressObserved { by, at } => {
                lock(&self.external_addresses).observe(now, by, at);
                self.announce(now);
            }
            NetEvent::Moved => {
                self.reporter.emit(LogEvent::new(Level::Info, "network.changed"));
                self.mapper.iter().for_each(Mapper::on_moved);
                self.handle(now, Membership::Moved);
            }
            NetEvent::Disconnected { peer, reason } => {
                let path = lock(&self.gauges).connections.remove(&peer);
                let row = LogEvent::new(Level::Debug, "connection.closed")
                    .with("peer", self.reporter.name(&peer))
                    .with("reason", reason.to_string());
                self.reporter.emit(row);
                // The relay may have ended it. If the peer has, the relay notices that by its own connection.
                let reason =
                    if path.is_some_and(|path| path.is_direct()) { lost(&reason) } else { Lost::Local };
                self.handle(now, Input::Disconnected { peer, reason });
            }
            NetEvent::DialFailed { peer, why } => {
                if let DialFailure::Evicted(eviction) = &why {
                    let notice = Notice::Eviction((**eviction).clone());
                    self.handle(now, Membership::Notices(vec![Arc::new(notice)]));
                }
                self.handle(now, Membership::DialFailed { peer, why: dial_failure(why) });
            }
            NetEvent::ListenerFailed(why) => {
                self.reporter.emit(LogEvent::new(Level::Warn, "listener.failed").with("why", why));
            }
            NetEvent::Listening(addresses) => {
                self.addresses.send_replace(addresses.clone());
                lock(&self.external_addresses).set_listening(addresses);
                self.announce(now);
            }
            NetEvent::Refused { address, peer, why } => {
                let mut row = LogEvent::new(Level::Warn, "grant.refused").with("why", why.to_string());
                if let Some(peer) = peer {
                    row = row.with("peer", self.reporter.name(&peer));
                }
                if let Some(address) = address {
                    row = row.with("address", address.to_string());
                }
                self.reporter.emit(row);
            }
        }
    }

    fn log_path(&mut self, event: &'static str, peer: NodeId, path: Path) {
        let mut row = LogEvent::new(Level::Debug, event).with("peer", self.reporter.name(&peer));
        if let Some(address) = path.address {
            row = row.with("address", address.to_string());
        }
        if let Route::Relay(relay) = path.route {
            row = row.with("relay", self.reporter.name(&relay));
        }
        self.reporter.emit(row.with("dialled", path.dialled));
    }

    fn take_path(&mut self, now: Moment, peer: NodeId, path: Path) {
        lock(&self.gauges).connections.insert(peer, path);
        if path.route == Route::Internet && !path.dialled {
            lock(&self.external_addresses).note_inbound();
        }
        self.handle(now, Membership::Route { peer, route: path.route });
        if let Some(own) = path.address.and_then(|to| crate::net::transport::source_for(to.socket.ip())) {
            lock(&self.external_addresses).note_used(own);
            self.announce(now);
        }
    }

    /// Brings the addresses in our record up to date.
    fn announce(&mut self, now: Moment) {
        let addresses = {
            let (membership, external_addresses) =
                (self.node.membership(), &mut lock(&self.external_addresses));
            external_addresses.update(now, |peer| membership.route(peer) == Some(Route::Internet));
            if let Some(mapper) = &mut self.mapper {
                mapper.update(now, membership, external_addresses);
            }
            external_addresses.addresses()
        };
        self.handle(now, Membership::Addresses(addresses));
    }

    fn stored(&mut self, stored: Stored) {
        let now = clock::now();
        match stored {
            Stored::Persisted(batch) => {
                lock(&self.gauges).storage_fault = None;
                self.handle(now, Gossip::Persisted { batch });
            }
            Stored::Failed(batch, why) => {
                lock(&self.gauges).storage_fault = Some(why.clone());
                self.handle(now, Gossip::PersistFailed { batch, why });
            }
            // The store itself takes writes.
            Stored::NotSaved(batch, why) => {
                lock(&self.gauges).transfer_fault = Some((now, why.clone()));
                self.handle(now, Gossip::PersistFailed { batch, why });
            }
            Stored::Checkpointed => self.handle(now, Gossip::Checkpointed),
            Stored::CheckpointFailed(why) => {
                for reply in self.turn.compactions.drain(..) {
                    let _ = reply.send(Err(why.clone()));
                }
                self.handle(now, Gossip::CheckpointFailed { why });
            }
            Stored::Snapshot(snapshot) => {
                if let Some(reply) = self.turn.snapshots.pop_front() {
                    let _ = reply.send(snapshot.map(|snapshot| (snapshot, self.live())));
                }
            }
            // That the disk takes so small a row does not prove that it takes the write that failed before.
            Stored::Probed(Ok(())) => {}
            Stored::Probed(Err(why)) => lock(&self.gauges).storage_fault = Some(why),
            Stored::Broken(why) => {
                self.turn.failed =
                    Some(format!("the state of the disk is unknown after a failed write: {why}"))
            }
        }
    }

    fn records_stored(&mut self, stored: RecordsStored) {
        let now = clock::now();
        match stored {
            RecordsStored::Persisted(batch) => {
                lock(&self.gauges).records_fault = None;
                self.handle(now, Dht::Persisted { batch });
            }
            RecordsStored::Failed(batch, why) => {
                lock(&self.gauges).records_fault = Some(why.clone());
                self.handle(now, Dht::PersistFailed { batch, why });
            }
            RecordsStored::Loaded(load, blob) => self.handle(now, Dht::Loaded { load, blob }),
            RecordsStored::Broken(why) => {
                self.turn.failed =
                    Some(format!("the state of the records' disk is unknown after a failed write: {why}"));
            }
        }
    }

    fn command(&mut self, command: Command) {
        let now = clock::now();
        match command {
            Command::Recover(gossip, rows) => {
                rows.into_iter().for_each(|row| self.reporter.emit(row));
                self.node.recover(now, clock::wall(), *gossip);
                self.turn.acknowledged = Some(AcknowledgedClocks::new(self.node.gossip(), now));
                self.drain();
            }
            Command::Call(ask, reply) => {
                self.turn.last_request += 1;
                let request = RequestId(self.turn.last_request);
                self.turn.replies.insert(request, reply);
                self.handle(now, ask(request));
            }
            Command::Input(input) => self.handle(now, input),
            Command::Snapshot(reply) => {
                self.turn.snapshots.push_back(reply);
                self.storage.snapshot();
            }
            Command::Compact(reply) => {
                self.turn.compactions.push(reply);
                self.handle(now, Gossip::WriteDown);
            }
            Command::Query(look) => look(&self.node, &self.reporter, now),
            Command::Stop(ending) => self.end(ending),
        }
    }

    fn end(&mut self, ending: StopMode) {
        if self.turn.stop_by.is_some() {
            return;
        }
        let now = clock::now();
        self.turn.ending = ending;
        self.turn.stop_by = Some(now + GOODBYE_TIMEOUT);
        self.handle(now, Membership::Stop);
    }

    /// One `handle`, then drain: the law of every core.
    fn handle(&mut self, now: Moment, input: impl Into<Input>) {
        self.node.handle(now, input.into());
        self.drain();
    }

    fn drain(&mut self) {
        while let Some(output) = self.node.poll_output() {
            self.output(output);
        }
        if !self.turn.compactions.is_empty() && self.node.gossip().is_written_down() {
            let cut = self.node.gossip().replica().log_floor();
            for reply in self.turn.compactions.drain(..) {
                self.storage.compact(cut, reply);
            }
        }
    }

    fn live(&self) -> ReplicaSummary {
        let replica = self.node.gossip().replica();
        let (clock, state) = (replica.clock_digest(), replica.digest());
        ReplicaSummary { position: replica.position(), clock, state, keys: replica.len() }
    }

    fn output(&mut self, output: Output) {
        match output {
            Output::Send { to, lane, slot, bytes } => self.send(to, lane, slot, bytes),
            Output::Dial { peer, addresses } => self.dial(peer, addresses),
            Output::DialThrough { peer, relays } => {
                if let Some((network, _)) = &self.network {
                    network.dial_through(peer, relays);
                }
            }
            Output::Close { peer } => {
                if let Some((network, _)) = &self.network {
                    network.close(peer);
                }
            }
            Output::Persist { batch, first, rows, replaced } => {
                self.storage.commit(batch, first, rows, replaced);
            }
            Output::Checkpoint { checkpoint, cut } => self.storage.checkpoint(checkpoint, cut),
            Output::Store { serial, members } => {
                self.reporter.learn_names(self.node.membership());
                match &self.members {
                    Some(writer) => writer.store(serial, members),
                    None => self.node.handle(clock::now(), Membership::Stored { serial }.into()),
                }
            }
            Output::Enrol(notices) => {
                let roll = self.node.membership().roll();
                let evicts = |notice: &Arc<Notice>| {
                    matches!(**notice, Notice::Eviction(_))
                        && !notice.is_leave()
                        && roll.eviction(&notice.node()).is_some()
                };
                // The evicted node may have an invite.
                let ends_invites = notices.iter().any(evicts);
                self.authorizer.follow(roll.clone());
                if ends_invites {
                    self.storage.end_invites();
                    // For whatever keeps an invite in a file.
                    self.addresses.send_modify(|_| {});
                }
            }
            Output::PersistRecords { batch, changes } => self.records.commit(batch, changes),
            Output::LoadBlob { load, id } => self.records.load(load, id),
            Output::Reply { request, reply } => {
                // Also if the client is gone: the leave has taken effect.
                self.turn.has_left |= matches!(reply, Reply::Left(Ok(_)));
                if let Some(client) = self.turn.replies.remove(&request) {
                    // A send fails when the client is gone, which is its own affair.
                    let _ = client.send(reply);
                }
            }
            Output::Event(event) => self.event(&event),
            Output::Departed => self.turn.departed = true,
        }
    }

    fn event(&mut self, event: &chinwag_node::Event) {
        match event {
            chinwag_node::Event::Gossip(chinwag_gossip::Event::ExchangeDone { peer, .. }) => {
                let mut gauges = lock(&self.gauges);
                gauges.rounds += 1;
                gauges.stuck_exchanges.remove(peer);
            }
            chinwag_node::Event::Gossip(chinwag_gossip::Event::ExchangeAbandoned {
                peer,
                why: chinwag_gossip::Abandoned::Timeout,
            }) => {
                let mut gauges = lock(&self.gauges);
                *gauges.stuck_exchanges.entry(*peer).or_default() += 1;
            }
            chinwag_node::Event::Membership(chinwag_membership::Event::Outdated { generation }) => {
                self.turn.outdated = self.turn.outdated.max(Some(*generation));
            }
            chinwag_node::Event::Gossip(chinwag_gossip::Event::Forked { dot }) => {
                let author = dot.replica.node;
                if self.node.membership().member(clock::now(), &author).is_some() {
                    lock(&self.gauges).forked.insert(author);
                }
            }
            chinwag_node::Event::Membership(chinwag_membership::Event::Conflict { .. }) => {
                self.turn.is_superseded = true;
            }
            chinwag_node::Event::Membership(
                chinwag_membership::Event::Alive { id, name, .. }
                | chinwag_membership::Event::Stopped { id, name },
            ) => self.reporter.learn_name(*id, name),
            _ => {}
        }
        let wall = clock::wall();
        self.recorder.on_event(wall, event);
        self.reporter.on_event(clock::now(), wall, event, &self.node);
    }

    fn send(&mut self, to: NodeId, lane: Lane, slot: u8, bytes: Vec<u8>) {
        let Some((network, _)) = &self.network else { return };
        lock(&self.gauges).out_bytes += bytes.len() as u64;
        match network.send(to, lane, slot, bytes) {
            // The node hears of a lost connection by itself.
            Ok(()) | Err(SendError::NotConnected) => {}
            Err(SendError::Length | SendError::BulkFull) => {
                // Not through `handle`: this is inside its drain, which takes what this adds.
                self.node.handle(clock::now(), Input::SendRefused { to, lane, slot });
            }
        }
    }

    fn dial(&mut self, peer: NodeId, addresses: Vec<Address>) {
        let dialled = match &self.network {
            Some((network, _)) => network.dial(peer, addresses),
            None => false,
        };
        if !dialled {
            let why = chinwag_membership::DialFailure::Other;
            self.node.handle(clock::now(), Membership::DialFailed { peer, why }.into());
        }
    }
}

pub(crate) const UNPOISONED: &str = "unpoisoned, because nothing panics while it holds this lock";

fn lost(reason: &DisconnectReason) -> Lost {
    match reason {
        DisconnectReason::Reset => Lost::Reset,
        DisconnectReason::ClosedByPeer => Lost::Closed,
        DisconnectReason::TimedOut => Lost::TimedOut,
        DisconnectReason::ClosedByUs
        | DisconnectReason::Superseded
        | DisconnectReason::Moved
        | DisconnectReason::RelayLost
        | DisconnectReason::Misbehaved(_) => Lost::Local,
    }
}

fn dial_failure(why: DialFailure) -> chinwag_membership::DialFailure {
    use chinwag_membership::DialFailure as To;
    match why {
        DialFailure::Refused => To::Refused,
        DialFailure::TimedOut => To::TimedOut,
        DialFailure::Denied(_) | DialFailure::Evicted(_) => To::Denied(why.to_string()),
        // A reset may also come from a door with too many before it, so it proves no death; the next dial will.
        DialFailure::Reset | DialFailure::WrongPeer(_) | DialFailure::NoAddress | DialFailure::Other(_) => {
            To::Other
        }
    }
}
