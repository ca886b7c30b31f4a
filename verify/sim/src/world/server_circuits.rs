//! Circuits through a relay server. As in the daemon, a member has at most one dial of a peer through each
//! server, and tries the next server when that fails.

use super::World;
use super::circuits::{CHECK_INTERVAL, Carrier, Circuit, HANDSHAKE_TRIPS};
use super::relays::SessionId;
use super::sim_event::SimEvent;
use crate::observation::Host;
use crate::plan::RelayMode;
use chinwag_base::{Moment, NodeId};
use std::time::Duration;

/// The time for which a server waits for the target, and that for which the dialler waits for the server.
const TARGET_TIMEOUT: Duration = Duration::from_secs(5);
const SERVER_TIMEOUT: Duration = Duration::from_secs(10);

/// A running dial through a server.
#[derive(Debug)]
pub(crate) struct ServerDial {
    session: SessionId,
    fails_at: Moment,
    /// Whether the server gives no answer, so that the dial ends with a timeout.
    is_unanswered: bool,
    /// The relays that are tried after that.
    pub(super) next: Vec<NodeId>,
}

impl World {
    pub(super) fn dial_through_server(
        &mut self,
        from: Host,
        (relay, session): (usize, SessionId),
        to: Host,
        next: Vec<NodeId>,
    ) {
        if self.machines[from.index()].links.contains_key(&to) {
            return;
        }
        let server = &self.relays[relay];
        let is_served = [from, to].iter().all(|host| server.serves(&self.id_of(*host)));
        let target = server.session_of(to).filter(|it| self.does_session_work(relay, to, *it));

        let is_unanswered =
            !self.does_session_work(relay, from, session) || server.mode == RelayMode::Dropping;
        let lasts = if is_unanswered {
            SERVER_TIMEOUT
        } else if !is_served {
            self.latency_to_relay(from) * 4
        } else if let Some(other) = target.filter(|_| self.machines[to.index()].is_running()) {
            let takes = (self.latency_to_relay(from) + self.latency_to_relay(to)) * HANDSHAKE_TRIPS;
            self.open_circuit_after(takes, from, Carrier::Server { relay, sessions: [session, other] }, to);
            takes
        } else {
            TARGET_TIMEOUT
        };
        let dial = ServerDial { session, fails_at: self.now + lasts, is_unanswered, next };
        self.machines[from.index()].server_dials.insert((to, relay), dial);
        self.queue.put(self.now + CHECK_INTERVAL, SimEvent::CheckServerDial { from, to, relay });
    }

    /// Ends a dial that has failed, or has lost its session.
    pub(super) fn check_server_dial(&mut self, from: Host, to: Host, relay: usize) {
        let machine = &mut self.machines[from.index()];
        let Some(dial) = machine.server_dials.remove(&(to, relay)) else { return };
        let is_running =
            self.now < dial.fails_at && self.relays[relay].session_of(from) == Some(dial.session);
        if is_running || !machine.is_running() {
            machine.server_dials.insert((to, relay), dial);
            self.queue.put(self.now + CHECK_INTERVAL, SimEvent::CheckServerDial { from, to, relay });
            return;
        }
        self.try_relays(from, to, &dial.next);
        if dial.is_unanswered && self.now >= dial.fails_at {
            let timeout = chinwag_membership::Input::CircuitTimedOut {
                peer: self.id_of(to),
                relay: self.relays[relay].id,
            };
            self.feed(from, timeout);
        }
    }

    /// Whether a server forwards the packets of a circuit between these hosts.
    pub(super) fn does_server_forward(
        &self,
        relay: usize,
        hosts: [Host; 2],
        sessions: [SessionId; 2],
    ) -> bool {
        self.relays[relay].mode != RelayMode::Dropping
            && (0..2).all(|end| self.does_session_work(relay, hosts[end], sessions[end]))
    }

    /// Whether `end` knows that its circuit is gone.
    pub(super) fn is_server_circuit_lost(
        &self,
        circuit: &Circuit,
        relay: usize,
        sessions: [SessionId; 2],
        end: usize,
    ) -> bool {
        let works = |end: usize| self.does_session_work(relay, circuit.hosts[end], sessions[end]);
        let server = &self.relays[relay];
        let has_peer_closed = !circuit.is_open[1 - end] && works(1 - end);
        let has_relay_closed = has_peer_closed || !server.holds(circuit.hosts[1 - end], sessions[1 - end]);
        let is_told = works(end) && server.mode != RelayMode::Dropping;
        server.session_of(circuit.hosts[end]) != Some(sessions[end]) || has_relay_closed && is_told
    }
}
