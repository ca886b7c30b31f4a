//! Drives the node of each host, as the daemon's driver does.
//!
//! [`World::feed`] passes one input to a node, executes all its outputs, and schedules a tick at its next
//! deadline. An output that takes time becomes a later event. For example, `Output::Persist` schedules the
//! end of an fsync, which [`disk_io`](super::disk_io) handles.

use super::World;
use super::machine::ProcessState;
use super::sim_event::{ConnectionId, ProcessId, SimEvent};
use crate::observation::{Fact, Host};
use crate::trace::LineKind;
use chinwag_base::{Core, Lane, Moment};
use chinwag_gossip::Message;
use chinwag_node::wire::{self, Frame};
use chinwag_node::{Input, Node, Output};
use rand::RngExt;
use std::time::Duration;

/// How late a timer fires, in microseconds, as in a real process.
const TIMER_DELAY_US: std::ops::Range<u64> = 50..1_000;
/// One commit in so many goes to the database instead of the journal, and so isn't reported as written.
const DATABASE_COMMIT_EVERY: u64 = 8;
/// Interval at which a node receives the wall-clock time.
const WALL_EVERY: Duration = Duration::from_secs(1);

impl World {
    /// Passes an input to a node, and executes all resulting outputs.
    pub(crate) fn feed(&mut self, host: Host, input: impl Into<Input>) {
        self.pending_inputs.push_back((host, input.into()));
        if !self.is_feeding {
            self.feed_all();
        }
    }

    fn feed_all(&mut self) {
        self.is_feeding = true;
        while let Some((host, input)) = self.pending_inputs.pop_front() {
            self.feed_one(host, input);
        }
        self.is_feeding = false;
    }

    fn feed_one(&mut self, host: Host, input: Input) {
        let machine = &mut self.machines[host.index()];
        if let ProcessState::Paused(_) = machine.state {
            machine.waiting.push(input);
            return;
        }
        if !machine.is_running() {
            return;
        }
        let input = match &mut self.interceptor {
            Some(interceptor) => match interceptor.input(host, input) {
                Some(input) => input,
                None => return,
            },
            None => input,
        };
        if self.is_traced()
            && let Some(text) = crate::trace::describe_input(&self.index, host, &input)
        {
            self.trace(LineKind::Input, &text);
        }
        self.drive(host, |node, now| node.handle(now, input));
    }

    /// Calls a node, and executes its outputs.
    fn drive(&mut self, host: Host, call: impl FnOnce(&mut Node, Moment)) {
        let machine = &mut self.machines[host.index()];
        let local = machine.moment(self.now);
        let Some(mut node) = machine.node.take() else { return };
        call(&mut node, local);
        let process = machine.process;
        self.drain(host, process, &mut node);
        let machine = &mut self.machines[host.index()];
        if machine.process == process && machine.is_up() {
            machine.node = Some(node);
            self.schedule_tick(host);
        }
    }

    fn drain(&mut self, host: Host, process: ProcessId, node: &mut Node) {
        while let Some(output) = node.poll_output() {
            match &mut self.interceptor {
                Some(interceptor) => {
                    for output in interceptor.output(host, output) {
                        self.output(host, process, output, node);
                    }
                }
                None => self.output(host, process, output, node),
            }
        }
    }

    fn output(&mut self, host: Host, process: ProcessId, output: Output, node: &mut Node) {
        self.report_post(host, &output, node);
        match output {
            Output::Send { to, lane, slot, bytes } => {
                self.report_chunk_out(host, lane, &bytes);
                self.report_writes_out(host, lane, &bytes);
                self.send(host, to, lane, slot, bytes, node)
            }
            Output::Dial { peer, addresses } => self.dial(host, peer, &addresses),
            Output::DialDiscovered { .. } => unreachable!("the simulator has no mDNS"),
            Output::Redial { peer, addresses } => self.redial(host, peer, &addresses),
            Output::DialThrough { peer, relays } => self.dial_through(host, peer, &relays),
            Output::DialRelay { relay, .. } => self.dial_relay(host, relay),
            Output::StoreRelays(relays) => self.machines[host.index()].relays = relays,
            Output::Close { peer } => self.close(host, peer),
            Output::Persist { batch, first, rows, replaced, .. } => {
                self.track_replaced(host, &replaced);
                self.on_commit_begun(host, &rows, node);
                let duration = self.draw_fsync_duration(host);
                self.machines[host.index()].unsynced = Some((first, rows.clone()));
                if !batch.0.is_multiple_of(DATABASE_COMMIT_EVERY) {
                    self.queue.put(self.now + duration / 10, SimEvent::LogWritten { host, process, batch });
                }
                self.queue
                    .put(self.now + duration, SimEvent::LogSynced { host, process, batch, first, rows });
            }
            Output::Checkpoint { checkpoint, cut } => {
                let at = self.now + self.draw_fsync_duration(host);
                self.queue.put(at, SimEvent::CheckpointWritten { host, process, checkpoint, cut });
            }
            Output::PersistRecords { batch, changes } => {
                let at = self.now + self.draw_fsync_duration(host);
                self.machines[host.index()].unsynced_records = changes.clone();
                self.queue.put(at, SimEvent::RecordsWritten { host, process, batch, changes });
            }
            Output::MeasureBlob { load, id } => {
                let at = self.now + self.draw_fsync_duration(host);
                self.queue.put(at, SimEvent::Measured { host, process, load, id });
            }
            Output::LoadBlob { load, id } => {
                let at = self.now + self.draw_fsync_duration(host);
                self.queue.put(at, SimEvent::Loaded { host, process, load, id });
            }
            Output::ReadLog { .. } | Output::ReadKey { .. } => {
                unreachable!("no simulated client queries another member")
            }
            Output::Store { serial, members } => {
                let stored = members.members.iter().filter_map(|member| self.index.get(&member.record.id()));
                self.machines[host.index()].disk.known_members.extend(stored);
                self.machines[host.index()].disk.members = members;
                let at = self.now + self.draw_fsync_duration(host);
                self.queue.put(at, SimEvent::MembersStored { host, process, serial });
            }
            Output::MailJob { number, job } => self.start_mail_job(host, process, number, job),
            Output::MailFolder { number, request } => self.ask_folder(host, process, number, request),
            Output::AccessChanged => self.apply_access_list(host, node.membership()),
            Output::Reply { request, reply } => self.on_reply(host, request, reply, node),
            Output::Event(event) => self.event(host, event, node),
            Output::ShutdownReady => {
                // Delay the exit, so that the queued frames are still sent.
                let at = self.now + Duration::from_millis(100);
                self.queue.put(at, SimEvent::Exit(host, process));
            }
        }
    }

    fn draw_fsync_duration(&mut self, host: Host) -> Duration {
        let (min, max) = self.plan.disk.fsync_us;
        let drawn = if min < max { self.rng.random_range(min..max) } else { min };
        Duration::from_micros(self.machines[host.index()].disk.slow_us.unwrap_or(drawn))
    }

    /// Schedules a check at the node's next deadline.
    pub(crate) fn schedule_tick(&mut self, host: Host) {
        let machine = &mut self.machines[host.index()];
        let Some(deadline) = machine.node.as_ref().and_then(|node| node.next_deadline()) else { return };
        let at = (deadline - machine.booted).max(self.now);
        // Keep a tick that is already scheduled earlier: it will find no timer due and schedule the next
        // tick.
        if machine.tick_at.is_some_and(|due| due <= at + Duration::from_micros(TIMER_DELAY_US.end)) {
            return;
        }
        let at = at + Duration::from_micros(self.rng.random_range(TIMER_DELAY_US));
        machine.tick_at = Some(at);
        self.queue.put(at, SimEvent::Tick(host, machine.process));
    }

    pub(super) fn tick(&mut self, host: Host, process: ProcessId) {
        let now = self.now;
        let machine = &mut self.machines[host.index()];
        if machine.process != process || machine.tick_at.is_none_or(|at| at > now) {
            return;
        }
        machine.tick_at = None;
        if !machine.is_running() {
            return;
        }
        let local = machine.moment(now);
        if machine.node.as_ref().and_then(|node| node.next_deadline()).is_some_and(|at| at <= local) {
            self.feed(host, Input::Tick);
        } else {
            self.schedule_tick(host);
        }
    }

    pub(super) fn on_wall_timer(&mut self, host: Host, process: ProcessId) {
        if !self.is_alive(host, process) {
            return;
        }
        self.queue.put(self.now + WALL_EVERY, SimEvent::Wall(host, process));
        if self.machines[host.index()].is_running() {
            let wall = self.machines[host.index()].wall(self.now);
            self.sample_protected_files(host);
            self.feed(host, Input::Wall(wall));
            self.report_blob_disk(host);
            self.report_recovered_disk(host);
            self.read_lost_keys(host);
            self.measure(host);
            self.compare_with_peers(host);
            self.report_view(host);
            self.report_mail(host);
            self.poll_handoff_wait(host);
        }
    }

    pub(super) fn frame(&mut self, connection: ConnectionId, to: u8, lane: Lane, bytes: Vec<u8>) {
        let Some((host, peer)) = self.hosts_at_ends(connection, to) else { return };
        let machine = &mut self.machines[host.index()];
        if matches!(machine.state, ProcessState::Paused(_)) {
            return machine.inbox.push(SimEvent::Frame { connection, to, lane, bytes });
        }
        self.on_frame_read(connection, 1 - to, lane, bytes.len());
        if self.plan.is_hostile(peer) {
            self.observe(Fact::HostileFrame { host, from: peer });
            self.report_forged_past(peer, lane, &bytes);
        }
        self.report_chunk_in(host, lane, &bytes);
        let from = self.id_of(peer);
        self.feed(host, Input::Frame { from, lane, bytes });
    }

    /// Reports a frame from `host` that answers a fetch with writes or cells.
    fn report_writes_out(&mut self, host: Host, lane: Lane, bytes: &[u8]) {
        if !self.plan.checks_endless_work() || lane != Lane::Bulk {
            return;
        }
        let has_writes = match wire::decode(lane, bytes) {
            Ok(Frame::Gossip(chunk @ Message::Chunk { .. })) => !chunk.bundles().is_empty(),
            Ok(Frame::Gossip(Message::Slice { .. })) => true,
            _ => false,
        };
        if has_writes {
            self.observe(Fact::MissedWritesSent { host });
        }
    }

    pub(super) fn partial_frame(&mut self, connection: ConnectionId, to: u8, lane: Lane, bytes: usize) {
        let Some((host, peer)) = self.hosts_at_ends(connection, to) else { return };
        if self.machines[host.index()].is_running() {
            self.observe(Fact::BytesArrived { host, from: peer });
            self.feed(host, Input::PartialFrame { from: self.id_of(peer), lane, bytes });
        }
    }

    /// Completes the start of a process by giving its node the replicated state loaded from disk.
    pub(super) fn recover(&mut self, host: Host, process: ProcessId) {
        if !self.is_alive(host, process) {
            return;
        }
        let machine = &mut self.machines[host.index()];
        if !machine.is_running() {
            return machine.inbox.push(SimEvent::Recover(host, process));
        }
        let Some(read) = machine.pending_recovery.take() else { return };
        let wall = machine.wall(self.now);
        self.count("starts_in_two_steps");
        self.is_feeding = true;
        self.drive(host, |node, now| node.recover(now, wall, read()));
        self.feed_all();
    }
}
