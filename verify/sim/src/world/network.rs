//! The transport of frames: connections, lanes, loss and cuts.
//!
//! A connection has two directions with three lanes (traffic classes: probe, gossip, bulk) each, like the
//! daemon's. On a *stream* no frame is lost or reordered: a lost packet, or a cut, stalls the stream until
//! the packet is retransmitted, with the back-off of TCP (RFC 6298, section 5.5), and the frames behind it
//! wait (head-of-line blocking). Three packets arriving behind it trigger an earlier retransmission (fast
//! retransmit: RFC 5681, section 3.2), but not once a cut has shrunk TCP's window to one packet. Over TCP all
//! lanes share one stream, over QUIC each has its own. As *datagrams*, probe and gossip frames may be lost,
//! duplicated or reordered; bulk frames keep their stream.
//!
//! Each lane has a receive window. Beyond it, and while a link is busy, frames wait at their sender in the
//! daemon's own queues ([`chinwag_node::lanes`]): the probe lane keeps the newest frame of each kind, the
//! gossip lane drops its oldest, the bulk lane refuses new frames.
//!
//! On a link with a rate, a long frame leaves in slices, which its receiver notices, and which end if its
//! sender does. No other frame passes it, as over TCP with long buffers.

use super::World;
use super::circuits::Carrier;
use super::finish::Stage;
use super::sim_event::{ConnectionId, ProcessId, SimEvent};
use crate::observation::{Fact, Host};
use crate::plan::Transport;
use crate::trace::LineKind;
use chinwag_base::limits::PARTIAL_FRAME_INTERVAL_MS;
use chinwag_base::{Lane, Moment};
use chinwag_node::lanes::{BulkFull, LaneQueues};
use rand::RngExt;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// Receive window of a lane in bytes: yamux's default.
const WINDOW_BYTES: u32 = 256 * 1024;
/// Minimum retransmission time-out.
const RETRY_MIN: Duration = Duration::from_millis(30);
/// Maximum retransmission time-out.
const RETRY_MAX: Duration = Duration::from_secs(60);
/// After the faults, random loss drops no more retransmissions of one packet than this. Each doubles the
/// stall, so without a maximum no [time limit](crate::checkers::TimeLimits) would hold for every seed.
const RETRIES_LOST_MAX: u32 = 3;
/// Number of packets that must arrive after a lost packet to trigger a fast retransmit.
const FAST_RETRANSMIT_THRESHOLD: u32 = 3;
/// Maximum delay of the second copy of a datagram.
const DUPLICATE_DELAY_MAX: Duration = Duration::from_secs(5);
/// Probability that a stalled stream of a replaced connection never delivers its frames.
const REPLACED_STREAM_LOSS: f64 = 0.5;
/// Overhead of a frame: packet header, encryption, length.
const OVERHEAD_BYTES: u64 = 60;
const SLICE_TIME: Duration = Duration::from_millis(PARTIAL_FRAME_INTERVAL_MS);

/// One connection between two hosts.
#[derive(Debug)]
pub(crate) struct Connection {
    /// The hosts at the two ends; the first host dialled.
    pub(crate) hosts: [Host; 2],
    /// The processes at the two ends.
    pub(crate) processes: [ProcessId; 2],
    pub(crate) relay: Option<Carrier>,
    /// Whether a router has changed its address, so that no packet of this direct connection arrives any more.
    pub(crate) is_severed: bool,
    /// The sending state of each end.
    directions: [Direction; 2],
}

#[derive(Debug, Default)]
struct Direction {
    /// Arrival time of the last frame of each lane; the next frame on the same stream can't arrive earlier.
    last: [Moment; 3],
    /// Bytes of each lane in flight or not yet read.
    open: [u32; 3],
    /// When the link will have finished transmitting the frames accepted so far.
    busy_until: Moment,
    /// The frames waiting at the sender; `None` if no frame waits.
    backlog: Option<Box<Backlog>>,
}

/// Frames waiting at the sender.
#[derive(Debug, Default)]
struct Backlog {
    queues: LaneQueues,
    stalls: [Option<Stall>; 3],
    /// Whether a `LinkFree` event is already scheduled.
    free_is_due: bool,
}

/// A stream that waits for a lost packet to be retransmitted, with the frames queued behind that packet.
#[derive(Debug, Default)]
struct Stall {
    attempt: u32,
    /// Number of retransmissions that random loss has dropped, not a cut.
    lost: u32,
    /// When the lost packet is sent again. A fast retransmit moves this time forward.
    due: Moment,
    /// Number of later packets that have arrived since the lost packet was last sent.
    arrived: u32,
    frames: VecDeque<(Lane, Vec<u8>)>,
}

#[derive(Debug, Default)]
pub(crate) struct Network {
    pub(crate) connections: Vec<Option<Connection>>,
    pub(crate) vacant: Vec<ConnectionId>,
    /// Directed links that are cut, and since when.
    pub(crate) cuts: BTreeMap<(Host, Host), Moment>,
    /// The hosts whose own link is down. All their links are among the cuts.
    pub(crate) unplugged: BTreeSet<Host>,
    /// The unplugged hosts whose dials a portal refuses.
    pub(crate) behind_portal: BTreeSet<Host>,
    /// Number of addresses that were assigned after the start of the run.
    pub(crate) new_addresses: u32,
    pub(crate) loss: f64,
}

/// Network statistics, to show what a run has exercised.
#[derive(Debug, Default, Clone, Copy)]
pub struct Traffic {
    /// Frames sent.
    pub frames: u64,
    /// Total size of the sent frames in bytes, including packet and encryption overhead.
    pub bytes: u64,
    /// Packets lost.
    pub lost: u64,
    /// Packets dropped by a cut.
    pub blocked: u64,
    /// Datagrams delivered twice.
    pub doubled: u64,
    /// Datagrams delivered out of order.
    pub overtaken: u64,
    /// Bulk frames refused for lack of space.
    pub refused: u64,
    /// The largest frame of each lane, in bytes.
    pub longest: [u64; 3],
    /// The largest queue of the gossip and the bulk lane of a connection, in frames and bytes.
    pub waited: [(usize, usize); 2],
}

impl Network {
    pub(crate) fn open(
        &mut self,
        hosts: [Host; 2],
        processes: [ProcessId; 2],
        relay: Option<Carrier>,
    ) -> ConnectionId {
        let connection =
            Some(Connection { hosts, processes, relay, is_severed: false, directions: Default::default() });
        match self.vacant.pop() {
            Some(id) => {
                self.connections[id as usize] = connection;
                id
            }
            None => {
                self.connections.push(connection);
                (self.connections.len() - 1) as ConnectionId
            }
        }
    }

    pub(crate) fn get(&self, id: ConnectionId) -> Option<&Connection> {
        self.connections.get(id as usize)?.as_ref()
    }

    fn direction(&mut self, id: ConnectionId, from: u8) -> Option<&mut Direction> {
        Some(&mut self.connections.get_mut(id as usize)?.as_mut()?.directions[from as usize])
    }

    /// Whether a stream of this connection still waits to retransmit a packet that a cut dropped.
    /// With back-off, the wait can last as long as the cut did, and one end is silent meanwhile.
    pub(crate) fn is_stalled(&self, id: ConnectionId) -> bool {
        /// More failed retransmissions in a row than this indicate a cut rather than random packet loss.
        const RETRIES_WITHOUT_CUT_MAX: u32 = 5;
        let stalls = |direction: &Direction| {
            let backlog = direction.backlog.as_ref();
            backlog.is_some_and(|t| {
                t.stalls.iter().flatten().any(|stall| stall.attempt >= RETRIES_WITHOUT_CUT_MAX)
            })
        };
        self.get(id).is_some_and(|connection| connection.directions.iter().any(stalls))
    }

    fn busy_links_to(&self, host: Host, now: Moment) -> u32 {
        let is_busy = |it: &&Connection| {
            (0..2).any(|from| it.hosts[1 - from] == host && it.directions[from].busy_until > now)
        };
        self.connections.iter().flatten().filter(is_busy).count() as u32
    }

    pub(crate) fn is_cut(&self, from: Host, to: Host) -> bool {
        !self.cuts.is_empty() && self.cuts.contains_key(&(from, to))
    }
}

/// The stream that a lane belongs to; `None` for datagrams.
fn stream_of(transport: Transport, lane: Lane) -> Option<u8> {
    match (transport, lane) {
        (Transport::Tcp, _) => Some(0),
        (Transport::Quic, lane) => Some(lane as u8),
        (Transport::Datagrams, Lane::Bulk) => Some(2),
        (Transport::Datagrams, _) => None,
    }
}

impl World {
    /// Passes a frame to a connection, which sends, queues, drops or refuses it.
    pub(crate) fn push_frame(
        &mut self,
        id: ConnectionId,
        from: u8,
        lane: Lane,
        slot: u8,
        bytes: Vec<u8>,
    ) -> Result<(), BulkFull> {
        if self.may_transmit(id, from, lane, bytes.len()) {
            self.transmit(id, from, lane, bytes);
            return Ok(());
        }

        let Some(direction) = self.network.direction(id, from) else { return Ok(()) };
        let backlog = direction.backlog.get_or_insert_default();
        let pushed = backlog.queues.push(lane, slot, bytes);
        let usage = backlog.queues.usage();

        for (most, now) in self.traffic.waited.iter_mut().zip(usage) {
            *most = (most.0.max(now.0), most.1.max(now.1));
        }
        if pushed.is_err() {
            self.traffic.refused += 1;
        }

        self.schedule_link_free(id, from);
        pushed
    }

    fn may_transmit(&mut self, id: ConnectionId, from: u8, lane: Lane, len: usize) -> bool {
        let now = self.now;
        let Some(direction) = self.network.direction(id, from) else { return false };
        if direction.busy_until > now || direction.backlog.as_ref().is_some_and(|t| !t.queues.is_empty()) {
            return false;
        }
        let open = direction.open[lane as usize];
        open == 0 || open as usize + len <= WINDOW_BYTES as usize
    }

    /// Schedules an event for when the link is free, if it is busy.
    fn schedule_link_free(&mut self, id: ConnectionId, from: u8) {
        let now = self.now;
        let Some(direction) = self.network.direction(id, from) else { return };
        let at = direction.busy_until;
        if at > now
            && let Some(backlog) = &mut direction.backlog
            && !backlog.free_is_due
        {
            backlog.free_is_due = true;
            self.queue.put(at, SimEvent::LinkFree { connection: id, from });
        }
    }

    pub(crate) fn on_link_free(&mut self, id: ConnectionId, from: u8) {
        if let Some(backlog) = self.network.direction(id, from).and_then(|d| d.backlog.as_mut()) {
            backlog.free_is_due = false;
        }
        self.pump(id, from);
    }

    /// Sends waiting frames, the most urgent first, as far as link and windows allow.
    pub(crate) fn pump(&mut self, id: ConnectionId, from: u8) {
        loop {
            let now = self.now;
            let Some(direction) = self.network.direction(id, from) else { return };
            let Some(backlog) = &mut direction.backlog else { return };
            if direction.busy_until > now {
                return self.schedule_link_free(id, from);
            }

            let open = &direction.open;
            let fits = |lane: &Lane| {
                let at = open[*lane as usize];
                backlog
                    .queues
                    .next_len(*lane)
                    .is_some_and(|len| at == 0 || at as usize + len <= WINDOW_BYTES as usize)
            };
            let Some(lane) = Lane::ALL.into_iter().find(fits) else {
                if backlog.queues.is_empty()
                    && backlog.stalls.iter().all(Option::is_none)
                    && !backlog.free_is_due
                {
                    direction.backlog = None;
                }
                return;
            };
            if let Some(bytes) = backlog.queues.pop(lane) {
                self.transmit(id, from, lane, bytes);
            }
        }
    }

    fn transmit(&mut self, id: ConnectionId, from: u8, lane: Lane, bytes: Vec<u8>) {
        let time_at =
            |rate| Duration::from_nanos((bytes.len() as u64 + OVERHEAD_BYTES) * 1_000_000_000 / rate);
        let receiver = self.network.get(id).map(|it| it.hosts[1 - from as usize]);
        let is_limited = self.plan.network.slow_host.is_none_or(|host| Some(host) == receiver);
        let takes = self.plan.network.bytes_per_second.filter(|_| is_limited).map_or(Duration::ZERO, time_at);
        self.transmit_rest(id, from, lane, bytes, takes);
    }

    /// Continues a long frame. A cut stalls it.
    pub(crate) fn on_slice(
        &mut self,
        id: ConnectionId,
        from: u8,
        lane: Lane,
        bytes: Vec<u8>,
        mut left: Duration,
    ) {
        let Some((sender, receiver)) = self.hosts_at_ends(id, from) else { return };
        if self.is_blocked(id, from) {
            left += SLICE_TIME;
        } else {
            if self.plan.network.slow_host.is_some() {
                // This frame had only its share of the link during the slice.
                left += SLICE_TIME - SLICE_TIME / self.network.busy_links_to(receiver, self.now).max(1);
            }
            let at = self.now + self.latency(sender, receiver);
            let unsent = self.plan.network.bytes_per_second.unwrap_or(0) * left.as_millis() as u64 / 1_000;
            let bytes = bytes.len().saturating_sub(unsent as usize);
            self.queue.put(at, SimEvent::PartialFrame { connection: id, to: 1 - from, lane, bytes });
        }
        self.transmit_rest(id, from, lane, bytes, left);
    }

    /// Transmits the part of a frame that `takes` this long.
    fn transmit_rest(&mut self, id: ConnectionId, from: u8, lane: Lane, bytes: Vec<u8>, takes: Duration) {
        let start = self.now + takes;
        let Some(direction) = self.network.direction(id, from) else { return };
        direction.busy_until = start;
        if takes > SLICE_TIME {
            let slice = SimEvent::Slice { connection: id, from, lane, bytes, left: takes - SLICE_TIME };
            return self.queue.put(self.now + SLICE_TIME, slice);
        }

        let Some(connection) = self.network.get(id) else { return };
        let sender = connection.hosts[from as usize];
        let receiver = connection.hosts[1 - from as usize];
        let is_cut = self.is_blocked(id, from);
        let is_lost = self.network.loss > 0.0 && self.rng.random_bool(self.network.loss);

        self.traffic.frames += 1;
        self.traffic.bytes += bytes.len() as u64 + OVERHEAD_BYTES;
        self.traffic.lost += u64::from(is_lost && !is_cut);
        self.traffic.blocked += u64::from(is_cut);
        if self.is_traced() && (is_cut || is_lost) {
            let kind = crate::trace::frame_kind(lane, &bytes).unwrap_or("frame");
            let how = if is_cut { "is blocked by a cut" } else { "is lost" };
            self.trace(LineKind::Input, &format!("{sender} -> {receiver}  {kind} {how}"));
        }

        let transport = self.plan.network.transport;
        let Some(direction) = self.network.direction(id, from) else { return };
        let Some(stream) = stream_of(transport, lane) else {
            if !is_cut && !is_lost {
                self.send_datagram(id, from, lane, start, bytes);
            }
            return;
        };

        direction.open[lane as usize] += bytes.len() as u32;
        if let Some(stall) = direction.backlog.as_mut().and_then(|t| t.stalls[stream as usize].as_mut()) {
            stall.frames.push_back((lane, bytes));
            let has_window = transport != Transport::Tcp || stall.attempt == stall.lost;
            stall.arrived += u32::from(!is_cut && !is_lost && has_window);
            if stall.arrived == FAST_RETRANSMIT_THRESHOLD && !self.is_blocked(id, 1 - from) {
                self.schedule_retry(id, from, stream, 0);
            }
        } else if is_cut || is_lost {
            let backlog = direction.backlog.get_or_insert_default();
            backlog.stalls[stream as usize] =
                Some(Stall { frames: VecDeque::from([(lane, bytes)]), ..Stall::default() });
            self.schedule_retry(id, from, stream, 0);
        } else {
            self.deliver(id, from, lane, start, bytes);
        }
    }

    fn send_datagram(&mut self, id: ConnectionId, from: u8, lane: Lane, start: Moment, bytes: Vec<u8>) {
        let network = &self.plan.network;
        let doubles = network.duplicates;
        let overtakes = network.reorder;
        let mut at = start + self.latency_between(id, from);
        if overtakes > 0.0 && self.rng.random_bool(overtakes) {
            self.traffic.overtaken += 1;
            at += Duration::from_micros(self.plan.network.latency_us.1) * 2;
        }
        if doubles > 0.0 && self.rng.random_bool(doubles) {
            self.traffic.doubled += 1;
            let late =
                Duration::from_micros(self.rng.random_range(0..DUPLICATE_DELAY_MAX.as_micros() as u64));
            let copy = SimEvent::Frame { connection: id, to: 1 - from, lane, bytes: bytes.clone() };
            self.queue.put(at + late, copy);
        }
        self.queue.put(at, SimEvent::Frame { connection: id, to: 1 - from, lane, bytes });
    }

    /// Sends a frame on a stream, behind the earlier ones.
    fn deliver(&mut self, id: ConnectionId, from: u8, lane: Lane, start: Moment, bytes: Vec<u8>) {
        let latency = self.latency_between(id, from);
        let is_one_stream = self.plan.network.transport == Transport::Tcp;
        let Some(direction) = self.network.direction(id, from) else { return };
        let last = &mut direction.last[if is_one_stream { 0 } else { lane as usize }];
        *last = (*last).max(start + latency);
        let at = *last;
        self.queue.put(at, SimEvent::Frame { connection: id, to: 1 - from, lane, bytes });
    }

    fn retry_timeout(&self, attempt: u32) -> Duration {
        let round_trip =
            Duration::from_micros(2 * (self.plan.network.latency_us.1 + self.plan.network.distance_us));
        (round_trip.max(RETRY_MIN) * 2u32.saturating_pow(attempt.min(16))).min(RETRY_MAX)
    }

    fn schedule_retry(&mut self, id: ConnectionId, from: u8, stream: u8, attempt: u32) {
        // A circuit recovers with the two connections that carry it.
        let is_circuit = self.network.get(id).is_some_and(|it| it.relay.is_some());
        let at =
            self.now + self.retry_timeout(if is_circuit { attempt.min(RETRIES_LOST_MAX) } else { attempt });
        let backlog = self.network.direction(id, from).and_then(|d| d.backlog.as_mut());
        let Some(stall) = backlog.and_then(|t| t.stalls[stream as usize].as_mut()) else { return };
        if stall.due <= self.now || at < stall.due {
            stall.due = at;
            self.queue.put(at, SimEvent::Retry { connection: id, from, stream });
        }
    }

    pub(crate) fn on_retry(&mut self, id: ConnectionId, from: u8, stream: u8) {
        let Some(connection) = self.network.get(id) else { return };
        let sender = connection.hosts[from as usize];
        let receiver = connection.hosts[1 - from as usize];
        let is_cut = self.is_blocked(id, from);
        let is_lost = !is_cut && self.network.loss > 0.0 && self.rng.random_bool(self.network.loss);

        let Some(direction) = self.network.direction(id, from) else { return };
        let Some(backlog) = &mut direction.backlog else { return };
        let Some(stall) = &mut backlog.stalls[stream as usize] else { return };
        if self.now < stall.due {
            return; // Already retransmitted, and waiting again.
        }

        if is_cut || is_lost && (self.stage == Stage::Faults || stall.lost < RETRIES_LOST_MAX) {
            stall.lost += u32::from(is_lost);
            stall.attempt += 1;
            stall.arrived = 0;
            let attempt = stall.attempt;
            let has_probes = stream_of(self.plan.network.transport, Lane::Probe) == Some(stream);
            if has_probes && stall.lost > RETRIES_LOST_MAX {
                // The next retransmission also needs time to arrive.
                let lasts = self.retry_timeout(attempt) + self.retry_timeout(0);
                self.observe(Fact::ProbesStalled { from: sender, to: receiver, lasts });
            }
            return self.schedule_retry(id, from, stream, attempt);
        }

        let frames = std::mem::take(&mut stall.frames);
        backlog.stalls[stream as usize] = None;
        for (lane, bytes) in frames {
            self.deliver(id, from, lane, self.now, bytes);
        }
        self.pump(id, from);
    }

    /// Lets a new direct connection take over. The old one delivers its stalled frames at its next
    /// retransmission, and so after newer frames, or it is closed before that and loses them.
    pub(crate) fn replace_connection(&mut self, id: ConnectionId) {
        let Some(connection) = &mut self.network.connections[id as usize] else { return };
        connection.relay = None;
        connection.is_severed = false;
        for (direction, to) in connection.directions.iter_mut().zip([1, 0]) {
            direction.open = [0; 3];
            for stall in direction.backlog.iter_mut().flat_map(|it| &mut it.stalls).filter_map(Option::take) {
                if self.rng.random_bool(REPLACED_STREAM_LOSS) {
                    continue;
                }
                for (lane, bytes) in stall.frames {
                    self.queue.put(
                        stall.due.max(direction.last[0]).max(direction.last[lane as usize]),
                        SimEvent::Frame { connection: id, to, lane, bytes },
                    );
                }
            }
        }
        self.pump(id, 0);
        self.pump(id, 1);
    }

    /// Whether a cut, or a relay that doesn't run, drops the packets of this end.
    pub(super) fn is_blocked(&self, id: ConnectionId, from: u8) -> bool {
        let Some(connection) = self.network.get(id) else { return true };
        let sender = connection.hosts[from as usize];
        let receiver = connection.hosts[1 - from as usize];
        match connection.relay {
            None => connection.is_severed || self.network.is_cut(sender, receiver),
            Some(Carrier::Member(relay)) => {
                !self.machines[relay.index()].is_running()
                    || self.network.is_cut(sender, relay)
                    || self.network.is_cut(relay, receiver)
            }
            Some(Carrier::Server { relay, sessions }) => {
                !self.does_server_forward(relay, connection.hosts, sessions)
            }
        }
    }

    /// Frees space in the receive window after the receiver has read a frame.
    pub(crate) fn on_frame_read(&mut self, id: ConnectionId, from: u8, lane: Lane, len: usize) {
        if stream_of(self.plan.network.transport, lane).is_none() {
            return;
        }
        let Some(direction) = self.network.direction(id, from) else { return };
        let open = &mut direction.open[lane as usize];
        *open = open.saturating_sub(len as u32);
        if direction.backlog.is_some() {
            self.pump(id, from);
        }
    }

    /// Whether the link from `from` to `to` has been cut since `since` or earlier.
    pub(crate) fn is_silent_since(&self, from: Host, to: Host, since: Moment) -> bool {
        self.network.cuts.get(&(from, to)).is_some_and(|cut| *cut <= since)
    }

    fn latency_between(&mut self, id: ConnectionId, from: u8) -> Duration {
        let Some(connection) = self.network.get(id) else { return Duration::ZERO };
        let a = connection.hosts[from as usize];
        let b = connection.hosts[1 - from as usize];
        match connection.relay {
            Some(Carrier::Member(relay)) => self.latency(a, relay) + self.latency(relay, b),
            Some(Carrier::Server { .. }) => self.latency_to_relay(a) + self.latency_to_relay(b),
            None => self.latency(a, b),
        }
    }

    /// Draws the latency of one packet.
    pub(crate) fn latency(&mut self, from: Host, to: Host) -> Duration {
        if let Some(lan_us) = self.plan.network.lan_latency_us
            && self.plan.network.slow_host.is_none_or(|host| host != from && host != to)
        {
            return Duration::from_micros(lan_us);
        }

        let (min, max) = self.plan.network.latency_us;
        let distance = match self.plan.network.distance_us {
            0 => 0,
            // The extra latency is derived from the link and the seed, so it is constant within a run.
            most => {
                let link = (u64::from(from.0) << 32 | u64::from(to.0)) ^ self.plan.seed;
                link.wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29).wrapping_mul(0xbf58_476d_1ce4_e5b9)
                    % (most + 1)
            }
        };
        Duration::from_micros(distance + if min < max { self.rng.random_range(min..max) } else { min })
    }

    /// Removes a connection once neither end uses it.
    pub(crate) fn forget_connection(&mut self, id: ConnectionId) {
        let Some(connection) = self.network.get(id) else { return };
        let unused = (0..2).all(|end| {
            let host = connection.hosts[end];
            let peer = connection.hosts[1 - end];
            let machine = &self.machines[host.index()];
            machine.process != connection.processes[end]
                || machine.links.get(&peer).is_none_or(|link| link.connection != id)
        });
        if unused {
            self.network.connections[id as usize] = None;
            // The connection id isn't reused at once, so that frames in flight can't arrive on another
            // connection.
            self.retired.push_back((self.now, id));
        }
    }

    /// Frees the ids of connections that ended long ago, for reuse.
    pub(crate) fn reuse_connections(&mut self) {
        const ID_REUSE_DELAY: Duration = Duration::from_secs(120);
        while let Some((_, id)) = self.retired.pop_front_if(|(at, _)| *at + ID_REUSE_DELAY <= self.now) {
            self.network.vacant.push(id);
        }
    }
}
