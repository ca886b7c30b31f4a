//! The swarm behaviour: dials, tracks connections, and reports peers to the driver.
//!
//! A peer is reported as connected when its first connection has all lanes open, and as disconnected when its
//! last such connection is gone. A peer that has restarted or moved sends another `instance` number during
//! admission, and is reported as disconnected and connected again.

use super::host::Host;
use super::links::{Link, Links};
use super::reroute::{CurrentPath, better_addresses};
use super::{DialHandle, DialLimit, dial_order, failure_of, near_tcp, refused_addresses, remote_quic};
use crate::address::{
    circuit_multiaddr, from_multiaddr, relay_of, source_for, to_multiaddr, to_node, to_peer,
};
use crate::dns::LookupError;
use crate::transport::admission::auth::Shared;
use crate::transport::lanes::connection::Connection;
use crate::transport::lanes::handler::{Handler, HandlerEvent};
use crate::transport::lanes::inbox::{FrameSender, QueuedEvent};
use crate::transport::{
    CONNECTIONS_INBOUND_MAX, ConnectedPeers, DialFailure, DisconnectReason, NetEvent, Path,
};
use chinwag_base::limits::{CONNECTIONS_MAX, DIALS_MAX, MEMBERS_MAX};
use chinwag_base::{Address, NodeId, address};
use chinwag_membership::Route;
use chinwag_os::lock;
use libp2p::core::Endpoint;
use libp2p::core::transport::PortUse;
use libp2p::swarm::behaviour::{ConnectionClosed, DialFailure as SwarmDialFailure, FromSwarm};
use libp2p::swarm::dial_opts::{DialOpts, PeerCondition};
use libp2p::swarm::{
    CloseConnection, ConnectionDenied, ConnectionError, ConnectionId, DialError, NetworkBehaviour,
    THandlerInEvent, ToSwarm,
};
use libp2p::{Multiaddr, PeerId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::IpAddr;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::sync::watch;

/// The state of a direct dial whose result has not been reported to the driver yet.
enum Dial {
    /// In progress, to these addresses.
    Running(ConnectionId, Vec<Address>, DialHandle),
    /// The dial has failed. The report is delayed while another connection to the peer is opening.
    Failed(DialFailure),
}

/// A direct dial that the driver hasn't asked for, and whose failure isn't reported.
#[derive(Default)]
struct ExtraDial {
    /// Whether it replaces a direct connection.
    is_reroute: bool,
    /// If it tries QUIC after a refusal of TCP: the refused addresses of that earlier dial.
    refused: Vec<Address>,
}

/// A running dial of addresses that an mDNS announcement has named.
struct DiscoveredDial {
    peer: NodeId,
    order: Vec<Address>,
    /// Dropping this ends the dial.
    _handle: watch::Sender<()>,
}

/// A running dial through a relay, and the relays that are tried if it fails.
struct RelayDial {
    id: ConnectionId,
    relay: NodeId,
    next: Vec<NodeId>,
}

/// The swarm behaviour that tracks the dials and connections of all peers, and reports connects and
/// disconnects to the driver.
pub(in crate::transport) struct ConnectionManager {
    me: NodeId,
    shared: Arc<Shared>,
    connected_peers: ConnectedPeers,
    inbox: FrameSender,
    /// Our listening addresses, which are never dialled.
    own: Vec<Address>,
    peers: BTreeMap<NodeId, Links>,
    dials: BTreeMap<NodeId, Dial>,
    /// At most [`DIALS_MAX`].
    extra_dials: BTreeMap<NodeId, (ConnectionId, ExtraDial, DialHandle)>,
    /// At most one for each announcement that membership holds.
    discovered_dials: BTreeMap<ConnectionId, DiscoveredDial>,
    /// The IP address of the last direct connection to each peer, for up to [`MEMBERS_MAX`] peers.
    last_ips: BTreeMap<NodeId, IpAddr>,
    /// The running dials of each peer through a relay, at most one through each.
    relay_dials: BTreeMap<NodeId, Vec<RelayDial>>,
    actions: VecDeque<ToSwarm<QueuedEvent, std::convert::Infallible>>,
    waker: Option<Waker>,
}

impl ConnectionManager {
    pub(in crate::transport) fn new(
        me: NodeId,
        shared: Arc<Shared>,
        connected_peers: ConnectedPeers,
        inbox: FrameSender,
    ) -> Self {
        ConnectionManager {
            me,
            shared,
            connected_peers,
            inbox,
            own: Vec::new(),
            peers: BTreeMap::new(),
            dials: BTreeMap::new(),
            extra_dials: BTreeMap::new(),
            discovered_dials: BTreeMap::new(),
            last_ips: BTreeMap::new(),
            relay_dials: BTreeMap::new(),
            actions: VecDeque::new(),
            waker: None,
        }
    }

    /// See [`Network::dial`](crate::transport::Network::dial).
    pub(in crate::transport) fn dial(&mut self, peer: NodeId, addresses: &[Address]) {
        let mut order = dial_order(addresses, &self.own);
        address::cut(&mut order, |ip| self.last_ips.get(&peer) == Some(&ip));
        if self.is_direct(&peer)
            || matches!(self.dials.get(&peer), Some(Dial::Running(_, to, _)) if *to == order)
        {
            return;
        }
        let Some(peer_id) = to_peer(&peer).filter(|_| !order.is_empty() && peer != self.me) else {
            self.dials.insert(peer, Dial::Failed(DialFailure::NoAddress));
            return self.report_dial_failure(peer);
        };
        let (id, handle) = self.start_direct_dial(peer_id, &order, None);
        self.dials.insert(peer, Dial::Running(id, order, handle));
    }

    /// See [`Network::dial_relay`](crate::transport::Network::dial_relay).
    pub(in crate::transport) fn dial_relay(
        &mut self,
        relay: NodeId,
        addresses: Result<Vec<Address>, LookupError>,
    ) {
        self.shared.add_relay_server(relay);
        match addresses {
            Ok(addresses) => self.dial(relay, &addresses),
            Err(why) => {
                self.dials.insert(relay, Dial::Failed(DialFailure::Unresolved(why.to_string())));
                self.report_dial_failure(relay);
            }
        }
    }

    /// See [`Network::follow_relay`](crate::transport::Network::follow_relay). `addresses` is empty if the lookup
    /// has failed.
    pub(in crate::transport) fn follow_relay(&mut self, relay: NodeId, addresses: &[Address]) {
        let Some(link) = self.peers.get(&relay).and_then(Links::only) else { return };
        let Some(used) = link.path().address else { return };
        if addresses.iter().all(|at| at.socket != used.socket) {
            let order = dial_order(addresses, &self.own);
            self.start_extra_dial(relay, &order, ExtraDial { is_reroute: true, refused: Vec::new() });
        }
    }

    /// See [`Network::dial_discovered`](crate::transport::Network::dial_discovered).
    pub(in crate::transport) fn dial_discovered(
        &mut self,
        peer: NodeId,
        addresses: &[Address],
        timeout: Duration,
    ) {
        let order = dial_order(addresses, &self.own);
        let is_running = self.discovered_dials.values().any(|dial| dial.peer == peer && dial.order == order);
        if is_running || order.is_empty() || self.peers.contains_key(&peer) {
            return;
        }
        let Some(peer_id) = to_peer(&peer) else { return };

        let (limit, handle) = DialLimit::new(timeout);
        let (id, _) = self.start_direct_dial(peer_id, &order, Some(limit));
        self.discovered_dials.insert(id, DiscoveredDial { peer, order, _handle: handle });
    }

    /// See [`Network::reroute`](crate::transport::Network::reroute).
    pub(in crate::transport) fn reroute(
        &mut self,
        peer: NodeId,
        addresses: &[Address],
        prefers_quic: bool,
        host: &mut Host,
    ) {
        let Some(link) = self.peers.get(&peer).and_then(Links::only).filter(|link| link.can_be_replaced())
        else {
            return;
        };
        // A default route appears a moment after its address, and without an event.
        host.refresh(&self.own);
        let path = link.path();
        let has_new_route = path.address.and_then(|to| source_for(to.socket.ip())) != link.source();
        let better =
            better_addresses(CurrentPath { path, has_new_route, prefers_quic }, addresses, &self.own, host);
        // A circuit stays on the connection on which it was opened, and keeps that one open beside the new one.
        if let Route::Relay(relay) = path.route
            && prefers_quic
            && link.loses_to_a_dial_of_its_kind()
            && self.peers.get(&relay).is_some_and(|links| links.may_have_retired_with(link))
            && !self.relay_dials.contains_key(&peer)
        {
            self.start_relay_dial(peer, relay, &[]);
        }
        self.start_extra_dial(peer, &better, ExtraDial { is_reroute: path.is_direct(), refused: Vec::new() });
    }

    /// See [`Network::redial`](crate::transport::Network::redial).
    pub(in crate::transport) fn redial(&mut self, peer: NodeId, addresses: &[Address]) {
        let Some(link) = self.peers.get(&peer).and_then(Links::only) else { return };
        // QUIC sends each new ping at once and recovers with its ack. Loopback loses no packets.
        let backs_off = |at: &Address| at.transport == address::Transport::Tcp && !at.is_loopback();
        let Some(used) = link.path().address.filter(backs_off) else { return };
        // The smaller id wins every tie-break.
        if self.me < peer || link.can_be_replaced() {
            let mut order = dial_order(addresses, &self.own);
            order.sort_by_key(|at| at.socket.ip() != used.socket.ip());
            self.start_extra_dial(peer, &order, ExtraDial { is_reroute: true, refused: Vec::new() });
        }
    }

    fn start_extra_dial(&mut self, peer: NodeId, order: &[Address], dial: ExtraDial) {
        let may_start = self.extra_dials.len() < DIALS_MAX && !self.extra_dials.contains_key(&peer);
        if let Some(peer_id) = to_peer(&peer).filter(|_| may_start && !order.is_empty()) {
            let (id, handle) = self.start_direct_dial(peer_id, order, None);
            self.extra_dials.insert(peer, (id, dial, handle));
        }
    }

    fn end_extra_dial(&mut self, peer: NodeId, id: ConnectionId) -> Option<ExtraDial> {
        self.extra_dials.get(&peer).filter(|(running, ..)| *running == id)?;
        self.extra_dials.remove(&peer).map(|(_, dial, _)| dial)
    }

    fn start_direct_dial(
        &mut self,
        peer_id: PeerId,
        order: &[Address],
        limit: Option<DialLimit>,
    ) -> (ConnectionId, DialHandle) {
        let multiaddrs: Vec<Multiaddr> = order.iter().map(to_multiaddr).collect();
        let handle = self.shared.dial_plans().register(peer_id, &multiaddrs, limit);
        (self.start_dial(peer_id, multiaddrs), handle)
    }

    /// Ends the dials that were to open a first direct connection to `peer`, because it has one now. The peer
    /// can't abandon its own dial in turn, since this node opens no lane before the admission has ended.
    fn abandon_dials(&mut self, peer: &NodeId) {
        if let Some(Dial::Running(_, _, handle)) = self.dials.remove(peer) {
            handle.abandon();
        }
        if let Some((_, ExtraDial { is_reroute: false, .. }, handle)) = self.extra_dials.get(peer) {
            handle.abandon();
        }
        self.discovered_dials.retain(|_, dial| dial.peer != *peer);
    }

    /// See [`Network::dial_through`](crate::transport::Network::dial_through).
    pub(in crate::transport) fn dial_through(&mut self, peer: NodeId, relays: &[NodeId]) {
        if let Some(route @ Route::Relay(relay)) = self.path(&peer).map(|path| path.route)
            && !relays.contains(&relay)
        {
            self.abandon_connections(peer, DisconnectReason::ClosedByUs, |link| link.path().route == route);
        }
        // A running dial may be older than the peer's return, so its own relay is tried again, after the others.
        for running in self.relay_dials.get_mut(&peer).into_iter().flatten() {
            running.next = relays.to_vec();
            running.next.sort_by_key(|relay| *relay == running.relay);
        }
        self.try_relays(peer, relays);
    }

    /// Dials through the first of `relays` that has no running dial, so that one that stalls delays no other.
    fn try_relays(&mut self, peer: NodeId, relays: &[NodeId]) {
        let is_free = |relay: &NodeId| !self.relay_dials_of(&peer).any(|dial| dial.relay == *relay);
        if let Some(first) = relays.iter().position(is_free).filter(|_| self.path(&peer).is_none()) {
            self.start_relay_dial(peer, relays[first], &relays[first + 1..]);
        }
    }

    fn relay_dials_of(&self, peer: &NodeId) -> impl Iterator<Item = &RelayDial> {
        self.relay_dials.get(peer).into_iter().flatten()
    }

    fn start_relay_dial(&mut self, peer: NodeId, relay: NodeId, next: &[NodeId]) {
        if let Some(peer_id) = to_peer(&peer) {
            let id = self.start_dial(peer_id, vec![circuit_multiaddr(&relay)]);
            self.relay_dials.entry(peer).or_default().push(RelayDial { id, relay, next: next.to_vec() });
        }
    }

    fn start_dial(&mut self, peer_id: PeerId, addresses: Vec<Multiaddr>) -> ConnectionId {
        let opts = DialOpts::peer_id(peer_id).condition(PeerCondition::Always).addresses(addresses).build();
        let id = opts.connection_id();
        self.queue_action(ToSwarm::Dial { opts });
        id
    }

    /// Sets our listening addresses, and returns the previous ones. A change ends the dials of discovered
    /// addresses, because they would show a stranger where this machine is now.
    pub(in crate::transport) fn replace_own_addresses(&mut self, own: Vec<Address>) -> Vec<Address> {
        if own != self.own {
            self.discovered_dials.clear();
        }
        std::mem::replace(&mut self.own, own)
    }

    /// Ends the connections from an address that this machine has lost. The transports would take seconds or
    /// minutes to notice.
    pub(in crate::transport) fn on_address_lost(&mut self, ip: IpAddr) {
        self.abandon_connections_to_all_peers(DisconnectReason::Moved, |link| link.source() == Some(ip));
    }

    /// Reports that this machine's addresses have changed.
    /// Pending dials are forgotten, because the driver dials again.
    pub(in crate::transport) fn report_move(&mut self, before: &BTreeSet<IpAddr>, after: &BTreeSet<IpAddr>) {
        self.dials.clear();
        self.extra_dials.clear();
        self.relay_dials.clear();
        let lost = before.difference(after).copied().collect();
        let gained = after.difference(before).copied().collect();
        self.emit((NetEvent::Moved { lost, gained }, None));
    }

    pub(in crate::transport) fn link(&self, peer: &NodeId, id: ConnectionId) -> Option<&Link> {
        self.peers.get(peer)?.all().iter().find(|link| link.id() == id)
    }

    fn path(&self, peer: &NodeId) -> Option<Path> {
        self.peers.get(peer)?.path()
    }

    fn is_direct(&self, peer: &NodeId) -> bool {
        self.path(peer).is_some_and(|path| path.is_direct())
    }

    fn queue_action(&mut self, action: ToSwarm<QueuedEvent, std::convert::Infallible>) {
        self.actions.push_back(action);
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }

    pub(in crate::transport) fn emit(&mut self, queued: QueuedEvent) {
        self.queue_action(ToSwarm::GenerateEvent(queued));
    }

    fn close(&mut self, peer_id: PeerId, id: ConnectionId) {
        self.queue_action(ToSwarm::CloseConnection { peer_id, connection: CloseConnection::One(id) });
    }

    /// Accepts an admitted connection before the swarm establishes it.
    fn accept(
        &mut self,
        id: ConnectionId,
        peer_id: PeerId,
        dialled: bool,
        address: &Multiaddr,
    ) -> Result<Handler, ConnectionDenied> {
        let handshake = self.shared.take_handshake(peer_id, dialled, address);
        let (Some(peer), Some(handshake)) = (to_node(&peer_id), handshake) else {
            return Err(ConnectionDenied::new("the connection has not passed admission"));
        };
        let max = if dialled { CONNECTIONS_MAX } else { CONNECTIONS_INBOUND_MAX };
        if self.shared.connections() >= max {
            return Err(ConnectionDenied::new("too many connections"));
        }

        let relay = relay_of(address);
        let address = from_multiaddr(address);
        let is_remote = address.is_some_and(|to| to.is_public() && !address::is_here(&[to], &self.own));
        let route = relay.map_or(if is_remote { Route::Internet } else { Route::Local }, Route::Relay);
        let path = Path { route, address, dialled };

        let connection = Arc::new(Connection::default());
        let own_instance = handshake.own_instance;
        // A relay server could otherwise find out which members are connected to this node.
        let service = match handshake.grant {
            Some(_) => self.shared.relay().clone(),
            None => self.shared.relay().without_service(),
        };
        let link = Link::new(id, connection.clone(), path, handshake);
        let ExtraDial { is_reroute, refused } = self.end_extra_dial(peer, id).unwrap_or_default();
        let renews_circuit =
            self.path(&peer).is_some() && self.relay_dials_of(&peer).any(|dial| dial.id == id);
        let links = self.peers.entry(peer).or_default();
        links.add(link, is_reroute || renews_circuit).map_err(ConnectionDenied::new)?;
        self.shared.set_instance(peer, own_instance);
        self.shared.on_connection_opened();
        self.discovered_dials.remove(&id);

        if let Some(address) = address {
            // The peer may have refused TCP only because it was restarting.
            let tcp = near_tcp(&refused, address);
            self.start_extra_dial(peer, &tcp, ExtraDial { is_reroute: true, refused: Vec::new() });
        }

        Ok(Handler::new(connection, self.inbox.clone(), service, peer, path))
    }

    /// Called when all lanes of a connection are open. Reports the peer as connected if this is its first
    /// open connection.
    fn on_lanes_open(&mut self, peer_id: PeerId, id: ConnectionId) {
        let Some(peer) = to_node(&peer_id) else { return };
        let Some(instance) = self.link(&peer, id).map(Link::instance) else { return };
        self.abandon_connections(peer, DisconnectReason::Superseded, |link| link.instance() != instance);
        let is_cut = self.shared.is_cut(&peer);
        let connected = self.peers.get_mut(&peer).and_then(|links| links.open(id, peer, is_cut));
        self.choose(peer);
        if let Some((event, shared_peer)) = connected {
            lock(&self.connected_peers).insert(peer, shared_peer.clone());
            self.emit((event, Some(shared_peer)));
        }
        self.relay_dials.remove(&peer);
        if let Some(address) = self.path(&peer).and_then(|path| path.address) {
            if self.last_ips.len() >= MEMBERS_MAX {
                self.last_ips.pop_first();
            }
            self.last_ips.insert(peer, address.socket.ip());
        }
        if self.is_direct(&peer) {
            self.abandon_dials(&peer);
        }
        self.report_dial_failure(peer);
    }

    /// Selects the connection that carries frames to `peer`, and reports a changed route to the driver.
    fn choose(&mut self, peer: NodeId) {
        if let Some(rerouted) = self.peers.get_mut(&peer).and_then(|links| links.choose(self.me)) {
            self.emit((rerouted, None));
        }
    }

    fn on_connection_closed(&mut self, peer_id: PeerId, id: ConnectionId, cause: Option<&ConnectionError>) {
        if let Some(peer) = to_node(&peer_id)
            && let Some(link) = self.link(&peer, id)
        {
            self.remove(peer, id, link.reason(cause));
            self.choose(peer);
        }
    }

    /// Closes the connections to `peer` that match `is_dead`, without a goodbye frame, and reports a
    /// resulting disconnect at once.
    fn abandon_connections(
        &mut self,
        peer: NodeId,
        reason: DisconnectReason,
        is_dead: impl Fn(&Link) -> bool,
    ) {
        let links = self.peers.get(&peer).into_iter().flat_map(Links::all);
        let dead: Vec<ConnectionId> = links.filter(|link| is_dead(link)).map(Link::id).collect();
        if !dead.is_empty()
            && let Some(peer_id) = to_peer(&peer)
        {
            for id in dead {
                self.remove(peer, id, reason.clone());
                self.close(peer_id, id);
            }
            self.choose(peer);
        }
    }

    fn abandon_connections_to_all_peers(
        &mut self,
        reason: DisconnectReason,
        is_dead: impl Fn(&Link) -> bool,
    ) {
        for peer in self.peers.keys().copied().collect::<Vec<_>>() {
            self.abandon_connections(peer, reason.clone(), &is_dead);
        }
    }

    fn remove(&mut self, peer: NodeId, id: ConnectionId, reason: DisconnectReason) {
        let Some(path) = self.link(&peer, id).map(Link::path) else { return };
        let Some(links) = self.peers.get_mut(&peer) else { return };
        tracing::debug!(target: "chinwag::net", %peer, ?path, ?reason, "connection closed");
        self.shared.on_connection_closed();
        let disconnected = links.remove(id, reason.clone());
        if links.all().is_empty() {
            self.peers.remove(&peer);
            self.shared.set_instance(peer, rand::random());
        }
        if let Some(queued) = disconnected {
            lock(&self.connected_peers).remove(&peer);
            self.emit(queued);
            self.abandon_connections_to_all_peers(DisconnectReason::RelayLost, |link| {
                link.path().route == Route::Relay(peer)
            });
        }
        self.end_dial(
            peer,
            id,
            DialFailure::Other(format!("the connection ended before its lanes were open: {reason}")),
        );
    }

    fn on_dial_error(&mut self, peer: NodeId, id: ConnectionId, error: &DialError) {
        let why = failure_of(error, &self.own);
        // A denial has its own event. Only membership can tell an eviction from this node's own leave.
        if !why.is_denial() {
            tracing::debug!(target: "chinwag::net", %peer, %why, "dial failed");
        }

        if self.discovered_dials.remove(&id).is_some() {
            // Only a denial is known to come from the peer, which has proved its key by then.
            if why.is_denial() && !self.peers.contains_key(&peer) {
                self.emit((NetEvent::DialFailed { peer, why }, None));
            }
            return;
        }

        let is_reroute = self.end_extra_dial(peer, id).is_some_and(|dial| dial.is_reroute);
        self.end_dial(peer, id, why);

        let is_direct = self.is_direct(&peer);
        if is_reroute || !is_direct {
            let refused = refused_addresses(error);
            let quic = remote_quic(&refused, &self.own);
            self.start_extra_dial(peer, &quic, ExtraDial { is_reroute: is_direct, refused });
        }
    }

    /// Records that the dial `id` has failed, if it was still running.
    /// After a dial through a relay, tries the next relay.
    fn end_dial(&mut self, peer: NodeId, id: ConnectionId, why: DialFailure) {
        if matches!(self.dials.get(&peer), Some(Dial::Running(running, ..)) if *running == id) {
            self.dials.insert(peer, Dial::Failed(why));
        } else if let Some(running) = self.relay_dials.get_mut(&peer)
            && let Some(at) = running.iter().position(|dial| dial.id == id)
        {
            let failed = running.remove(at);
            if running.is_empty() {
                self.relay_dials.remove(&peer);
            }
            tracing::debug!(target: "chinwag::net", %peer, %why, "no circuit");
            if why == DialFailure::TimedOut {
                self.emit((NetEvent::CircuitTimedOut { peer, relay: failed.relay }, None));
            }
            self.try_relays(peer, &failed.next);
        }
        self.report_dial_failure(peer);
    }

    /// Reports a failed dial, unless another connection to the peer is open or opening.
    fn report_dial_failure(&mut self, peer: NodeId) {
        let Some(Dial::Failed(why)) = self.dials.get(&peer) else { return };
        match self.peers.get(&peer) {
            None => self.emit((NetEvent::DialFailed { peer, why: why.clone() }, None)),
            Some(links) if links.path().is_none() => return,
            Some(_) => {}
        }
        self.dials.remove(&peer);
    }
}

impl NetworkBehaviour for ConnectionManager {
    type ConnectionHandler = Handler;
    type ToSwarm = QueuedEvent;

    fn handle_established_inbound_connection(
        &mut self,
        id: ConnectionId,
        peer: PeerId,
        _local: &Multiaddr,
        from: &Multiaddr,
    ) -> Result<Handler, ConnectionDenied> {
        self.accept(id, peer, false, from)
    }

    fn handle_established_outbound_connection(
        &mut self,
        id: ConnectionId,
        peer: PeerId,
        to: &Multiaddr,
        _role: Endpoint,
        _port: PortUse,
    ) -> Result<Handler, ConnectionDenied> {
        self.accept(id, peer, true, to)
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        match event {
            FromSwarm::ConnectionClosed(ConnectionClosed { peer_id, connection_id, cause, .. }) => {
                self.on_connection_closed(peer_id, connection_id, cause);
            }
            FromSwarm::DialFailure(SwarmDialFailure { peer_id, error, connection_id }) => {
                if let Some(peer) = peer_id.as_ref().and_then(to_node) {
                    self.on_dial_error(peer, connection_id, error);
                }
            }
            FromSwarm::ListenFailure(failure) => {
                let from = failure.send_back_addr;
                tracing::debug!(target: "chinwag::net", %from, error = %failure.error, "no connection");
            }
            _ => {}
        }
    }

    fn on_connection_handler_event(&mut self, peer_id: PeerId, id: ConnectionId, event: HandlerEvent) {
        match event {
            HandlerEvent::Ready => self.on_lanes_open(peer_id, id),
            HandlerEvent::Done => self.close(peer_id, id),
        }
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<ToSwarm<QueuedEvent, THandlerInEvent<Self>>> {
        match self.actions.pop_front() {
            Some(action) => Poll::Ready(action),
            None => {
                self.waker = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    }
}
