//! Opening and closing of chinwag's simulated connections.
//!
//! A connection has three lanes in each direction. As *streams*, a lost frame arrives late, and delays the
//! frames behind it on its lane. A frame that meets a partition is retransmitted with growing delays, and
//! arrives after the partition ends, unless the connection has been closed by then.
//! As *datagrams*, the probe and gossip lanes lose the frames that the network loses, and keep their order.

use super::{Arrival, Chinwag};
use crate::membership::options::Delivery;
use crate::network::first_retry_after;
use chinwag_base::{Lane, Moment, NodeId};
use chinwag_membership::{DialFailure, DisconnectCause, Input};
use std::time::Duration;

/// Time limit for a dial.
const DIAL_MAX: Duration = Duration::from_secs(5);
/// A connection without traffic is closed after this time, as by the daemon for QUIC.
const IDLE_MAX: Duration = Duration::from_secs(8);
/// Sequential packets for connecting, encryption and admission.
const HANDSHAKE_PACKETS: usize = 3;

/// One end of a connection.
#[derive(Debug)]
pub(super) struct ConnectionEnd {
    pub(super) connection: u64,
    /// When the last frame sent on each lane arrives.
    last: [Moment; 3],
}

/// Frames from one member to another that a partition has blocked, and the time of the first.
pub(super) struct PartitionedFrames {
    since: Moment,
    frames: Vec<(Lane, Arrival)>,
}

impl Chinwag {
    pub(super) fn dial(&mut self, n: usize, peer: NodeId) {
        let dial = self.next_serial();
        let Some(peer) = self.hosts.host_of(&peer) else { return };
        self.nodes[n].dials.insert(peer, dial);
        let fails = |why| Arrival::DialFailed { peer, dial, why };
        let is_up = self.hosts.core(peer).is_some();
        let has_vanished = self.nodes[peer].has_vanished;
        let is_cut = self.network.is_cut(n, peer);
        if !is_up && !has_vanished && !is_cut {
            let takes = self.network.stream() + self.network.stream();
            return self.hosts.put(self.hosts.now() + takes, n, fails(DialFailure::Refused));
        }
        self.hosts.put(self.hosts.now() + DIAL_MAX, n, fails(DialFailure::TimedOut));
        if is_up && !is_cut {
            let takes: Duration = (0..HANDSHAKE_PACKETS).map(|_| self.network.stream()).sum();
            self.hosts.put(self.hosts.now() + takes, peer, Arrival::Dial { from: n, dial });
        }
    }

    pub(super) fn connect(&mut self, dialler: usize, listener: usize, dial: u64) {
        if !self.hosts.runs(dialler)
            || self.network.is_cut(dialler, listener)
            || self.nodes[dialler].dials.get(&listener) != Some(&dial)
        {
            return;
        }
        self.nodes[dialler].dials.remove(&listener);
        let of = |from: usize, to: usize| self.nodes[from].ends.get(&to).map(|end| end.connection);
        if of(dialler, listener).is_some() && of(dialler, listener) == of(listener, dialler) {
            return; // Both have dialled at once; one connection is enough.
        }
        let connection = self.next_serial();
        for (end, peer) in [(dialler, listener), (listener, dialler)] {
            let new = ConnectionEnd { connection, last: [Moment::ZERO; 3] };
            if self.nodes[end].ends.insert(peer, new).is_none() {
                let peer = self.id(peer);
                self.input(end, Input::Connected { peer });
            }
        }
    }

    /// Closes the connection at this end, and notifies the member.
    pub(super) fn close(&mut self, n: usize, peer: NodeId) {
        let Some(to) = self.hosts.host_of(&peer) else { return };
        let Some(connection) = self.nodes[n].ends.get(&to).map(|end| end.connection) else { return };
        self.transmit_frame(
            n,
            to,
            Lane::Bulk,
            Arrival::Ended { peer: n, connection, reason: DisconnectCause::Closed },
        );
        self.nodes[n].ends.remove(&to);
        self.input(n, Input::Disconnected { peer, reason: DisconnectCause::Local });
    }

    /// Ends a connection, because of the other end or of silence.
    pub(super) fn end(&mut self, n: usize, peer: usize, connection: u64, reason: DisconnectCause) {
        if self.nodes[n].ends.get(&peer).is_some_and(|end| end.connection == connection) {
            self.nodes[n].ends.remove(&peer);
            let peer = self.id(peer);
            self.input(n, Input::Disconnected { peer, reason });
        }
    }

    pub(super) fn schedule_idle_check(&mut self, n: usize, peer: usize, connection: u64) {
        self.hosts.put(self.hosts.now() + IDLE_MAX, n, Arrival::Idle { peer, connection });
    }

    /// Sends a frame.
    pub(super) fn transmit_frame(&mut self, from: usize, to: usize, lane: Lane, arrival: Arrival) {
        if self.nodes[to].has_vanished {
            return;
        }
        let is_stream = self.delivery == Delivery::Streams || lane == Lane::Bulk;
        if self.network.is_cut(from, to) {
            if is_stream && matches!(arrival, Arrival::Frame { .. }) {
                let now = self.hosts.now();
                let held = self
                    .held
                    .entry((from, to))
                    .or_insert_with(|| PartitionedFrames { since: now, frames: Vec::new() });
                held.frames.push((lane, arrival));
            }
            return;
        }
        let takes = if is_stream { Some(self.network.stream()) } else { self.network.datagram(from, to) };
        if let Some(takes) = takes {
            self.deliver(from, to, lane, self.hosts.now() + takes, arrival);
        }
    }

    /// Schedules the arrival, after earlier frames of the same lane.
    fn deliver(&mut self, from: usize, to: usize, lane: Lane, at: Moment, arrival: Arrival) {
        let at = match self.nodes[from].ends.get_mut(&to) {
            Some(end) => {
                let last = &mut end.last[lane as usize];
                *last = at.max(*last);
                *last
            }
            None => at,
        };
        self.hosts.put(at, to, arrival);
    }

    /// After a partition: retransmits the blocked frames in order, at the next attempt.
    pub(super) fn retransmit_partitioned_frames(&mut self) {
        for ((from, to), held) in std::mem::take(&mut self.held) {
            let retry = held.since + first_retry_after(self.hosts.now().since(held.since));
            for (lane, arrival) in held.frames {
                let Arrival::Frame { connection, .. } = &arrival else { continue };
                let is_open = self.nodes[from].ends.get(&to).is_some_and(|end| end.connection == *connection);
                if is_open {
                    let at = retry + self.network.latency();
                    self.deliver(from, to, lane, at, arrival);
                }
            }
        }
    }
}
