//! The driver: the one task that owns the node. It passes inputs in, drains the outputs, and sleeps until the
//! next input or deadline.
//!
//! The order matters after a stall: the node first learns how long it didn't run, then gets the queued
//! frames, and only then do its timers fire. Otherwise a laptop that wakes up would suspect all members.

mod budgets;
mod catalog;
mod connections;
mod disks;
mod mail;
mod relay_lookups;
mod reroutes;

pub(super) use connections::Connections;
pub(super) use disks::Disks;

use super::authorizer::Authorizer;
use super::command::Client;
use super::gauges::Gauges;
use super::{Command, Engine, KeyReader, State, StopMode, StopReason, awaited, health};
use crate::events::{EventSink, Reporter};
use crate::roster::join_time::JoinTime;
use crate::roster::timeline::Recorder;
use crate::roster::{LastSeen, Roster};
use crate::watch::WatchFeed;
use catalog::CatalogNotifier;
use chinwag_base::limits::TASK_STUCK_MS;
use chinwag_base::relay::RelayAddress;
use chinwag_base::{Core, Generation, Lane, Moment, NodeId, RequestId, WallTime};
use chinwag_gossip::{Input as Gossip, Undo};
use chinwag_membership::Input as Membership;
use chinwag_net::transport::NetEvent;
use chinwag_node::{Event, Input, Node, Output, Reply};
use chinwag_os::clock::{self, Timer};
use chinwag_os::{Progress, lock};
use chinwag_store::{Backup, Credentials, DataFile, Past, Request};
use disks::DiskEvent;
use mail::MailWork;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, watch};

/// The shortest pause that counts as a stall: well above a scheduler's delay, well below a probe's timeout.
const STALL_MIN: Duration = Duration::from_millis(100);
/// The shortest suspend that is recognised: well above the delay between the readings of two clocks.
const SUSPEND_MIN: Duration = Duration::from_secs(1);
/// The maximum number of frames, and of commands, that one turn of the driver's loop handles.
const BATCH_MAX: usize = 256;
/// The time of a turn for gossip and bulk frames during a flood, which then hardly delays clients and
/// commits. Probes are exempt.
const FRAME_SLICE_MIN: Duration = Duration::from_micros(100);
/// The time for these frames after a pause, and so the longest delay that a burst of them causes.
const FRAME_SLICE_MAX: Duration = Duration::from_millis(10);
/// Time for the node to leave its last letters, and then to announce its shutdown to its peers.
const GOODBYE_TIMEOUT: Duration = Duration::from_secs(4);
/// The interval of [`Driver::housekeeping`].
const HOUSEKEEPING_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Driver {
    node: Node,
    connections: Connections,
    disks: Disks,
    mail: MailWork,
    authorizer: Authorizer,
    commands: mpsc::Receiver<Command>,
    roster: Roster,
    reporter: Reporter,
    watch: WatchFeed,
    recorder: Recorder,
    past: Past,
    hidden_files: super::HiddenFiles,
    /// Takes the list of relay servers to its file.
    relays_file: watch::Sender<Vec<RelayAddress>>,
    key_reader: KeyReader,
    events: EventSink,
    gauges: Arc<Mutex<Gauges>>,
    catalog: CatalogNotifier,
    /// Clients that wait for a reply of the node.
    clients: BTreeMap<RequestId, Client>,
    last_request: u64,
    /// Readings at the last stall of a clock that counts suspends, and of one that doesn't.
    clocks: (Moment, Instant),
    /// The end of the last batch of frames.
    frames_ended: Moment,
    exit: PendingStopReasons,
}

#[derive(Default)]
struct PendingStopReasons {
    is_superseded: bool,
    failure: Option<String>,
    /// The requested shutdown, and the deadline for announcing it to the peers.
    requested: Option<(StopMode, Moment)>,
    has_left: bool,
    has_said_goodbye: bool,
    outdated: Option<Generation>,
}

impl PendingStopReasons {
    fn on_member_event(&mut self, event: &chinwag_membership::Event) {
        use chinwag_membership::Event;
        match event {
            Event::Outdated { generation } => self.outdated = self.outdated.max(Some(*generation)),
            Event::Conflict { .. } => self.is_superseded = true,
            _ => {}
        }
    }

    /// Returns the most urgent reason to stop now; `None` if the driver should keep running.
    fn reason(&self, now: Moment) -> Option<StopReason> {
        if self.is_superseded {
            return Some(StopReason::Superseded);
        }
        if let Some(why) = &self.failure {
            return Some(StopReason::Failed(why.clone()));
        }
        if self.has_said_goodbye || self.requested.is_some_and(|(_, deadline)| deadline <= now) {
            let mode = self.requested.map(|(mode, _)| mode).unwrap_or_default();
            return Some(StopReason::Requested(if self.has_left { StopMode::Leave } else { mode }));
        }
        self.outdated.filter(|_| self.requested.is_none()).map(StopReason::Outdated)
    }
}

/// The event that woke the driver. A variant contains `None` if its channel has closed.
enum Wakeup {
    Network(Option<NetEvent>),
    Disk(Option<DiskEvent>),
    Mail(Option<chinwag_node::mail::Input>),
    Command(Option<Command>),
    Deadline,
}

impl Driver {
    /// The driver of `engine`, with which it shares the gauges, the authorizer, the past and the hidden files.
    pub(super) fn new(
        state: &State,
        engine: &Engine,
        mut node: Node,
        connections: Connections,
        disks: Disks,
        commands: mpsc::Receiver<Command>,
        has_just_joined: bool,
    ) -> Self {
        let data_dir = state.data_dir();
        let last_seen = LastSeen::open(data_dir.file(DataFile::LastSeen));
        let mut reporter = Reporter::new(state.events().clone(), state.config().log_private);
        reporter.start(node.membership(), &last_seen);
        let join_time = JoinTime::new(data_dir.joined_at(), has_just_joined);
        let mut mail = MailWork::new(engine.credentials().map(Credentials::overlay));
        // The node uses no carrier before its recovery, so this has no outputs.
        node.handle(clock::now(), mail.set_folder(state.mail_folder()).into());
        Driver {
            mail,
            roster: Roster::new(node.membership(), last_seen, join_time),
            catalog: CatalogNotifier::new(state.services().clone(), &node),
            node,
            connections,
            disks,
            commands,
            reporter,
            authorizer: engine.authorizer().clone(),
            watch: WatchFeed::default(),
            recorder: Recorder::new(state.timeline().clone(), clock::now()),
            past: engine.past().clone(),
            hidden_files: engine.hidden_files(),
            relays_file: disks::start_relays_writer(engine, data_dir),
            key_reader: state.key_reader(),
            events: state.events().clone(),
            gauges: engine.gauges.clone(),
            clients: BTreeMap::new(),
            last_request: 0,
            clocks: (clock::now(), Instant::now()),
            frames_ended: Moment::ZERO,
            exit: PendingStopReasons::default(),
        }
    }

    /// Drives the node until it is asked to stop or fails. Call [`Driver::close`] afterwards.
    pub(super) async fn run(&mut self, progress: &Progress) -> StopReason {
        // The first one precedes all frames, because the node dates no sighting until it has the wall clock.
        let mut next_housekeeping = clock::now();
        let mut turn_began = clock::now();
        let mut timer = Timer::new();
        for sighting in self.roster.last_seen().stored_sightings() {
            self.handle(turn_began, sighting);
        }

        loop {
            let now = clock::now();
            if now >= next_housekeeping {
                // A sign of life: if this line is not reached again in time, the driver is reported as stuck.
                progress.begin(TASK_STUCK_MS);
                self.housekeeping(now);
                next_housekeeping = clock::next_tick(now, HOUSEKEEPING_INTERVAL);
            }
            let deadline = self.next_deadline(now, next_housekeeping);

            // A stall is measured twice: as a turn that took too long, and as a wake-up that came too late.
            let turn_ended = clock::now();
            self.report_stall(turn_ended.since(turn_began));
            // A deadline that has already passed is a backlog of work, not a stall.
            let deadline = deadline.max(turn_ended);
            let wakeup = self.wait(timer.until(deadline)).await;
            turn_began = clock::now();
            self.report_stall(turn_began.since(deadline));

            // Frames come before the timers. After a stall, the answers to pings are in the queue, and the
            // timers would otherwise suspect their senders.
            self.on_wakeup(wakeup);
            let is_busy = self.handle_frames(turn_began);
            self.frames_ended = clock::now();
            self.handle_results_and_commands();

            let now = clock::now();
            let is_due = self.node.next_deadline().is_some_and(|deadline| deadline <= now);
            if is_due {
                self.handle(now, Input::Tick);
            }
            self.finish_turn(now);
            self.publish_steadiness(turn_began);

            if let Some(reason) = self.exit.reason(now) {
                return reason;
            }
            if is_busy || is_due {
                // The tasks that this turn has woken need this thread, and the next tick may be due already.
                tokio::task::yield_now().await;
            }
        }
    }

    /// Resumes the lanes that are due, and returns the time of the next work that needs no input.
    fn next_deadline(&mut self, now: Moment, next_housekeeping: Moment) -> Moment {
        let deadlines = [
            self.node.next_deadline(),
            self.exit.requested.map(|(_, deadline)| deadline),
            self.connections.resume_lanes(now),
            self.reporter.next_deadline(),
        ];
        deadlines.into_iter().flatten().fold(next_housekeeping, Moment::min)
    }

    /// Does the work that is needed only once per turn, although a turn may have handled hundreds of inputs.
    fn finish_turn(&mut self, now: Moment) {
        self.connections.update_routing(self.node.membership());
        self.update_catalog();
        self.hidden_files.on_turn(&self.node);
        if let Some(tags) = self.hidden_files.corrected_tags(&self.node) {
            self.handle(now, Membership::Tags(tags));
        }
        if self.node.is_recovered() {
            self.past.record_clock(self.node.gossip().replica());
        }
        self.watch.track_replication(clock::wall, self.node.gossip());
        self.roster.join_time_mut().track_syncs(self.node.gossip());
        self.reporter.flush(now, clock::wall, &self.node, self.roster.names());

        // All members refuse a node that has left, so it stops without being asked.
        if self.exit.has_left {
            self.begin_stop(StopMode::Leave);
        }
    }

    /// The node knows of each stall up to `turn_began`, but not yet of one during this turn.
    fn publish_steadiness(&self, turn_began: Moment) {
        let is_steady = self.node.is_recovered() && self.node.gossip().is_steady();
        lock(&self.gauges).steady_at = is_steady.then_some(turn_began);
    }

    /// Passes the wall clock to the node, samples gauges and the timeline for the API,
    /// and does the other periodic work.
    fn housekeeping(&mut self, now: Moment) {
        self.handle(now, Input::Wall(clock::wall()));

        self.update_gauges(now);
        self.update_joining();
        self.recorder.sample(now, clock::wall(), &self.node);
        self.watch.sample(clock::wall(), self.node.gossip());
        self.roster.last_seen_mut().sample(now, clock::wall(), &self.node);
        self.reporter.on_second(now, clock::wall(), &self.node, &mut self.roster);
        self.cancel_abandoned_requests(now);

        self.advertise_addresses(now);
        for ping in self.connections.seek_better_paths(now, &self.node) {
            self.handle(now, ping);
        }
        self.connections.follow_relays(now, self.node.membership());
        self.connections.update_quiet_peers(self.node.membership());
        self.connections.forget_removed_relays(self.node.membership());

        // A member's addresses can change without an event.
        self.connections.mark_contacts_stale();
        self.connections.update_routing(self.node.membership());
        self.update_catalog();

        self.disks.store_if_due(now, &self.node);
    }

    fn update_gauges(&mut self, now: Moment) {
        let stuck =
            self.node.gossip().stuck().map(|(peer, lasted)| (self.roster.names().label(&peer), lasted));
        let is_partial = !self.node.membership().knows_all_members();
        let mut gauges = lock(&self.gauges);
        gauges.sample(now);

        // The hint follows the members' states. Only an event ends the problem: the keys may still be
        // loading.
        let hint = || awaited::hint(&self.node, self.roster.names());
        if let Some(problem) = health::loss_problem(self.node.gossip().replica().loss(), hint) {
            gauges.loss = Some(problem);
        }

        gauges.stuck_peers = stuck.collect();
        gauges.members_partial_since = is_partial.then_some(gauges.members_partial_since.unwrap_or(now));
    }

    /// Updates the wait of a new member. It ends only with the checkpoint that records its end, so that a
    /// member which was ready is also ready after a crash. A refused checkpoint ends it too, because a member
    /// with a full disk still answers reads.
    fn update_joining(&mut self) {
        let mut gauges = lock(&self.gauges);
        if gauges.joining.is_none() || !self.node.is_recovered() {
            return;
        }
        if let Some(problem) = awaited::joining_problem(&self.node, self.roster.names()) {
            gauges.joining = Some(problem);
        } else if self.node.gossip().is_checkpoint_done() {
            gauges.joining = None;
        }
    }

    /// Cancels the requests of clients that have disconnected.
    fn cancel_abandoned_requests(&mut self, now: Moment) {
        let closed =
            self.clients.iter().filter(|(_, client)| client.reply.is_closed()).map(|(request, _)| *request);
        for request in closed.collect::<Vec<_>>() {
            self.clients.remove(&request);
            self.handle(now, Input::Cancel { request });
        }
    }

    /// Updates the addresses in our member record.
    fn advertise_addresses(&mut self, now: Moment) {
        let addresses = self.connections.advertised_addresses(now, self.node.membership());
        self.handle(now, Membership::Addresses(addresses));
    }

    fn update_catalog(&mut self) {
        let is_joining = lock(&self.gauges).joining.is_some();
        self.catalog.on_turn(&self.node, is_joining);
    }

    fn report_stall(&mut self, lasted: Duration) {
        if lasted >= STALL_MIN {
            // `Instant` stops during a suspend on Linux and macOS.
            // On Windows only the length of a pause shows a sleep.
            let now = clock::now();
            let awake = Instant::now();
            let (then, awake_then) = std::mem::replace(&mut self.clocks, (now, awake));
            let is_suspend = now.since(then).saturating_sub(awake - awake_then) >= SUSPEND_MIN;
            self.handle(
                now,
                if is_suspend { Membership::Suspended { lasted } } else { Membership::Stalled { lasted } },
            );
        }
    }

    async fn wait(&mut self, deadline: impl Future<Output = ()>) -> Wakeup {
        tokio::select! {
            biased;
            event = self.connections.next() => Wakeup::Network(event),
            event = self.disks.next() => Wakeup::Disk(event),
            result = self.mail.next() => Wakeup::Mail(result),
            command = self.commands.recv() => Wakeup::Command(command),
            () = deadline => Wakeup::Deadline,
        }
    }

    fn on_wakeup(&mut self, wakeup: Wakeup) {
        match wakeup {
            Wakeup::Network(Some(event)) => self.on_network_event(event),
            Wakeup::Network(None) => self.exit.failure = Some("the network task has stopped".into()),
            Wakeup::Disk(Some(event)) => self.on_disk_event(event),
            Wakeup::Disk(None) => self.exit.failure = Some("the storage thread panicked".into()),
            Wakeup::Mail(result) => result.into_iter().for_each(|result| self.handle(clock::now(), result)),
            Wakeup::Command(Some(command)) => self.on_command(command),
            // The engine has been dropped.
            Wakeup::Command(None) => self.begin_stop(StopMode::Stop),
            Wakeup::Deadline => {}
        }
    }

    /// Handles a batch of queued frames. Returns whether more may be queued.
    fn handle_frames(&mut self, began: Moment) -> bool {
        // Frames get as much time as has passed since their last batch. So a busy or stalled daemon handles
        // many at once, and its answers to one peer share a packet.
        let until = began + began.since(self.frames_ended).clamp(FRAME_SLICE_MIN, FRAME_SLICE_MAX);
        for _ in 0..BATCH_MAX {
            let Some(event) = self.connections.try_next() else { return false };
            let is_data = event.frame_header().is_some_and(|(_, lane, _)| lane != Lane::Probe);
            self.on_network_event(event);
            if is_data && clock::now() >= until {
                break;
            }
        }
        true
    }

    fn handle_results_and_commands(&mut self) {
        while let Some(event) = self.disks.try_next() {
            self.on_disk_event(event);
        }
        while let Some(result) = self.mail.try_next() {
            self.handle(clock::now(), result);
        }
        for _ in 0..BATCH_MAX {
            let Ok(command) = self.commands.try_recv() else { return };
            self.on_command(command);
        }
    }

    fn on_network_event(&mut self, event: NetEvent) {
        let now = clock::now();
        match event.frame_header() {
            Some((peer, lane, len)) => {
                lock(&self.gauges).in_bytes += len as u64;
                self.on_frame(now, peer, lane, event);
            }
            None => self.on_connection_event(now, event),
        }
    }

    /// Handles a frame, and charges its sender for the time that this takes.
    fn on_frame(&mut self, now: Moment, peer: NodeId, lane: Lane, frame: NetEvent) {
        let before = self.node.gossip().unproductive_messages();
        self.pass_to_node(now, frame);
        let was_unproductive = self.node.gossip().unproductive_messages() > before;
        self.connections.charge(peer, lane, now, was_unproductive);
    }

    /// Handles an event about a connection, a dial or a listener.
    fn on_connection_event(&mut self, now: Moment, event: NetEvent) {
        if let Some((peer, versions)) = event.refused_versions()
            && self.node.membership().is_member(&peer)
        {
            lock(&self.gauges).refused_versions.insert(peer, versions);
        }

        if let NetEvent::DialFailed { peer, why } = &event
            && self.node.membership().is_relay(peer)
        {
            self.reporter.set_relay_failure(*peer, why.describe_for_relay());
        }
        if let NetEvent::Moved { lost, gained } = &event {
            self.reporter.on_moved(now, lost, gained, &self.node);
        }

        let affects_addresses = matches!(
            event,
            NetEvent::Connected { .. }
                | NetEvent::Rerouted { .. }
                | NetEvent::AddressObserved { .. }
                | NetEvent::Listening(_)
        );
        let lookup_peer = if let NetEvent::LookupDial { peer, .. } = &event { Some(*peer) } else { None };
        self.pass_to_node(now, event);

        // Both steps depend on how the node has handled the event.
        if let Some(peer) = lookup_peer {
            self.connections.answer_lookup_dial(peer, self.node.membership());
        }
        if affects_addresses {
            self.advertise_addresses(now);
        }
    }

    fn pass_to_node(&mut self, now: Moment, event: NetEvent) {
        for input in self.connections.on_event(now, event, &self.node, self.roster.names(), &self.events) {
            self.handle(now, input);
        }
    }

    fn on_disk_event(&mut self, event: DiskEvent) {
        let now = clock::now();
        match self.disks.on_event(now, event, &self.node) {
            Ok(Some(input)) => self.handle(now, input),
            Ok(None) => {}
            Err(why) => self.exit.failure = Some(why),
        }
        self.update_joining();
    }

    fn on_command(&mut self, command: Command) {
        let now = clock::now();
        match command {
            Command::Recover(gossip, damage) => {
                damage.into_iter().for_each(|event| self.events.emit(event));
                self.past.resume(gossip.replica());
                self.node.recover(now, clock::wall(), *gossip);
                self.disks.on_recovered(now, &self.node);
                self.hidden_files.on_turn(&self.node);
                self.drain_outputs();
            }
            Command::Call(input, client) => {
                self.last_request += 1;
                let request = RequestId(self.last_request);
                self.clients.insert(request, client);
                self.handle(now, input(request));
            }
            Command::Input(input) => self.handle(now, *input),
            Command::Snapshot(client) => self.disks.request_snapshot(client),
            Command::Compact(client) => {
                self.disks.request_compaction(client);
                self.handle(now, Gossip::RequestCheckpoint);
            }
            Command::Query(query, client) => {
                let _ = client.send(query(&self.node, &self.roster, now));
            }
            Command::LatestWrites(limit, client) => {
                let _ = client.send(self.watch.latest(limit, self.node.gossip(), self.roster.names()));
            }
            Command::MailFolder(folder) => {
                if !self.mail.is_at(folder.as_ref()) {
                    self.handle(now, chinwag_node::mail::Input::Folder(false));
                }
                let input = self.mail.set_folder(folder);
                self.handle(now, input);
            }
            Command::Stop(mode) => self.begin_stop(mode),
        }
    }

    /// Makes the node announce its shutdown to its peers. Only the first call counts.
    fn begin_stop(&mut self, mode: StopMode) {
        if self.exit.requested.is_none() {
            let now = clock::now();
            self.exit.requested = Some((mode, now + GOODBYE_TIMEOUT));
            self.handle(now, Membership::Stop);
        }
    }

    /// Closes the network and the stores. Returns the node, if it has received its replicated state.
    pub(super) async fn close(mut self) -> Option<Node> {
        self.catalog.close();
        self.roster.last_seen_mut().sample(clock::now(), clock::wall(), &self.node);
        self.reporter.close(clock::now(), clock::wall(), &self.node, self.roster.names());
        self.connections.close().await;
        self.roster.last_seen_mut().close().await;
        self.recorder.close().await;
        self.disks.close(self.node).await
    }

    /// Passes an input to the node and drains its outputs, as [`Core`] requires.
    fn handle(&mut self, now: Moment, input: impl Into<Input>) {
        let input = input.into();
        if let Input::Frame { from, lane, bytes } = &input {
            self.reporter.on_frame(*from, self.node.membership().me(), *lane, bytes, self.roster.names());
        }
        self.catalog.on_input(&input, &self.node);
        self.node.handle(now, input);
        self.drain_outputs();
    }

    fn drain_outputs(&mut self) {
        while let Some(output) = self.node.poll_output() {
            self.catalog.on_output(&output);
            if let Some(input) = self.perform(output) {
                self.catalog.on_input(&input, &self.node);
                self.node.handle(clock::now(), input);
            }
        }
        self.disks.start_compactions(&self.node);
    }

    /// Carries out an output. Returns the input that reports its result, if that is known at once.
    fn perform(&mut self, output: Output) -> Option<Input> {
        match output {
            Output::Send { to, lane, slot, bytes } => {
                self.reporter.on_frame(self.node.membership().me(), to, lane, &bytes, self.roster.names());
                return self.connections.send(to, lane, slot, bytes);
            }
            Output::Dial { peer, addresses } => {
                return self.connections.dial(peer, addresses, self.node.membership());
            }
            Output::DialDiscovered { peer, addresses, timeout } => {
                if let Some(network) = self.connections.network() {
                    network.dial_discovered(peer, addresses, timeout);
                }
            }
            Output::Redial { peer, addresses } => self.connections.redial(peer, addresses),
            Output::DialThrough { peer, relays } => {
                if let Some(network) = self.connections.network() {
                    network.dial_through(peer, relays);
                }
            }
            Output::DialRelay { relay, address } => {
                if let Some(network) = self.connections.network() {
                    network.dial_relay(relay, address);
                }
            }
            Output::StoreRelays(relays) => {
                self.relays_file.send_replace(relays);
                // An invite names a relay server.
                self.connections.renew_invite_file();
            }
            Output::Close { peer } => {
                if let Some(network) = self.connections.network() {
                    network.close(peer);
                }
            }
            Output::Persist { batch, first, rows, replaced, undo } => {
                let backup = undo.map_or_else(|| replaced.into(), |undo| self.backup_of(undo));
                self.disks.submit(Request::Commit { batch, first, rows, backup });
            }
            Output::Checkpoint { checkpoint, cut } => {
                self.disks.submit(Request::Checkpoint { checkpoint, cut });
            }
            Output::Store { serial, members } => {
                self.roster.learn_names(self.node.membership());
                if !self.disks.has_members_file() {
                    return Some(Membership::Stored { serial }.into());
                }
                self.disks.submit(Request::StoreMembers { serial, members });
            }
            Output::MailJob { number, job } => self.mail.run(number, job),
            Output::MailFolder { number, request } => {
                self.mail.submit(number, self.node.membership().me(), request)
            }
            Output::AccessChanged => self.on_access_changed(),
            Output::PersistRecords { batch, changes } => {
                self.disks.submit(Request::CommitRecords { batch, changes });
            }
            Output::MeasureBlob { load, id } => self.disks.submit(Request::MeasureBlob { load, id }),
            Output::LoadBlob { load, id } => self.disks.submit(Request::LoadBlob { load, id }),
            Output::ReadKey { peer, number, question } => {
                let report = (self.key_reader)(&self.node, self.roster.names(), &question);
                return Some(Input::KeyRead { peer, number, report });
            }
            Output::ReadLog { peer, number, start } => {
                return Some(Input::LogRead { peer, number, page: self.events.page(start) });
            }
            Output::Reply { request, reply } => self.reply(request, reply),
            Output::Event(event) => self.on_node_event(&event),
            Output::ShutdownReady => self.exit.has_said_goodbye = true,
        }
        None
    }

    fn backup_of(&mut self, Undo { request, deleted }: Undo) -> Backup {
        let save = self.clients.get_mut(&request).and_then(|client| client.save_undo.take());
        Backup::Undo(Box::new(move || save?(deleted)))
    }

    fn on_access_changed(&mut self) {
        let evictions = self.authorizer.evictions();
        self.authorizer.update(self.node.membership().access_list().clone());
        // The services' task reads its right to write from the authorizer, and may have run in between.
        self.catalog.on_output(&Output::AccessChanged);

        // An eviction voids all open invites, including the one in the file of --invite-to.
        if self.authorizer.evictions() != evictions {
            self.connections.renew_invite_file();
        }
    }

    fn reply(&mut self, request: RequestId, reply: Reply) {
        // A successful leave counts even if its client has disconnected, because it has taken effect.
        if matches!(reply, Reply::Left(Ok(_))) {
            self.exit.has_left = true;
            lock(&self.gauges).sole_versions_at_leave = self.hidden_files.sole_versions(&self.node);
        }
        if let Some(client) = self.clients.remove(&request) {
            let _ = client.reply.send(reply);
        }
    }

    /// Shows an event to each part of the daemon that follows the node.
    fn on_node_event(&mut self, event: &Event) {
        if let Event::Membership(event) = event {
            self.connections.on_member_event(event);
            self.exit.on_member_event(event);
        }
        self.update_gauges_for(event);
        self.roster.on_event(event, &self.node);

        let wall = clock::wall();
        self.record_past(wall, event);

        let now = clock::now();
        self.recorder.on_event(now, wall, event, &self.node);

        let replica = self.node.gossip().replica();
        let seen = self.watch.on_event(wall, event, replica, self.roster.names(), self.roster.join_time());
        self.reporter.on_event(now, wall, event, &seen, &self.node, &mut self.roster);
        self.events.bus().publish_changes(seen);
    }

    fn record_past(&self, wall: WallTime, event: &Event) {
        use chinwag_gossip::{Event as Gossip, Path};
        match event {
            Event::Gossip(Gossip::Applied { change, path, .. }) => {
                if self.roster.join_time().is_after(change, *path) {
                    self.past.record_gap(change);
                } else {
                    self.past.record(wall, change, matches!(path, Path::Transferred { .. }));
                }
            }
            Event::Gossip(Gossip::TransferDone { .. }) => self.past.record_skipped_writes(),
            _ => {}
        }
    }

    fn update_gauges_for(&self, event: &Event) {
        use chinwag_gossip::{AbandonReason, Event as Gossip};
        match event {
            Event::Gossip(Gossip::ExchangeDone { peer, .. }) => {
                let mut gauges = lock(&self.gauges);
                gauges.refused_versions.remove(peer);
                gauges.rounds += 1;
                gauges.stuck_exchanges.remove(peer);
            }
            Event::Gossip(Gossip::ExchangeAbandoned { peer, why: AbandonReason::Timeout }) => {
                *lock(&self.gauges).stuck_exchanges.entry(*peer).or_default() += 1;
            }
            Event::Gossip(Gossip::Complete { .. }) => lock(&self.gauges).loss = None,
            Event::Dht(chinwag_dht::Event::ChunkReceived { pin, bytes })
            | Event::Mail(chinwag_node::mail::Event::ChunkRead { pin, bytes }) => {
                let chunks = &mut lock(&self.gauges).received_chunks;
                *chunks.entry(*pin).or_default() += *bytes as u64;
                if chunks.len() > chinwag_base::limits::LOG_PENDING_MAX {
                    chunks.pop_first();
                }
            }
            Event::Gossip(Gossip::Forked { dot }) => {
                let author = dot.replica.node;
                if self.node.membership().member(clock::now(), &author).is_some() {
                    lock(&self.gauges).forked.insert(author);
                }
            }
            _ => {}
        }
    }
}
