//! Connections through a relay. Their frames need both links and a running relay, and take both latencies.

use super::World;
use super::sim_event::{ConnectionId, ProcessId, SimEvent};
use crate::observation::Host;
use chinwag_base::NodeId;
use chinwag_membership::DisconnectCause;
use std::time::Duration;

/// The time within which an end learns that its circuit is gone.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// One-way trips for opening a circuit, encryption, admission and lanes.
const HANDSHAKE_TRIPS: u32 = 10;

impl World {
    pub(crate) fn dial_through(&mut self, from: Host, peer: NodeId, relays: &[NodeId]) {
        let Some(to) = self.host_of(&peer) else { return };
        let mut relays = relays.iter().filter_map(|relay| self.host_of(relay));
        let Some(relay) = relays.find(|relay| self.can_relay(*relay, [from, to])) else { return };
        let takes = (self.latency(from, relay) + self.latency(relay, to)) * HANDSHAKE_TRIPS;
        let processes = (self.machines[from.index()].process, self.machines[to.index()].process);
        self.queue.put(self.now + takes, SimEvent::CircuitOpened { from, relay, to, processes });
    }

    pub(crate) fn on_circuit_opened(
        &mut self,
        from: Host,
        relay: Host,
        to: Host,
        processes: (ProcessId, ProcessId),
    ) {
        let is_current = self.is_alive(from, processes.0)
            && self.is_alive(to, processes.1)
            && !self.machines[from.index()].links.contains_key(&to);
        let is_admitted = !self.knows_removal(from, to) && !self.knows_removal(to, from);
        if is_current && is_admitted && self.can_relay(relay, [from, to]) {
            self.count("circuits");
            let connection = self.connect(from, to, processes, Some(relay));
            self.queue.put(self.now + CHECK_INTERVAL, SimEvent::CheckCircuit(connection));
        }
    }

    pub(crate) fn check_circuit(&mut self, id: ConnectionId) {
        let Some((hosts, Some(relay))) = self.network.get(id).map(|it| (it.hosts, it.relay)) else { return };
        let is_open = [0, 1].map(|end| {
            self.machines[hosts[end].index()]
                .links
                .get(&hosts[1 - end])
                .is_some_and(|link| link.connection == id)
        });
        for end in [0, 1] {
            let peer = hosts[1 - end];
            let has_peer_closed = !is_open[1 - end] && self.can_relay(relay, [peer]);
            let has_relay_closed = has_peer_closed || !self.is_direct(relay, peer);
            let is_lost =
                !self.is_direct(hosts[end], relay) || has_relay_closed && self.can_relay(relay, [hosts[end]]);
            if is_lost && self.machines[hosts[end].index()].is_running() {
                self.on_lost(id, end as u8, DisconnectCause::Local);
            }
        }
        if is_open.contains(&true) {
            self.queue.put(self.now + CHECK_INTERVAL, SimEvent::CheckCircuit(id));
        }
    }

    /// Whether `host` has a connection to `peer` without a relay.
    pub(crate) fn is_direct(&self, host: Host, peer: Host) -> bool {
        let link = self.machines[host.index()].links.get(&peer);
        link.and_then(|link| self.network.get(link.connection)).is_some_and(|it| it.relay.is_none())
    }

    fn can_relay<const N: usize>(&self, relay: Host, ends: [Host; N]) -> bool {
        let reaches = |from: Host, to| {
            self.machines[from.index()].is_running()
                && self.is_direct(from, to)
                && !self.network.is_cut(from, to)
        };
        ends.into_iter().all(|end| reaches(relay, end) && reaches(end, relay))
    }
}
