//! The driver's side of the network: turns network events into inputs of the node, and performs the node's
//! sends and dials.

use super::budgets::Budgets;
use super::relay_lookups::RelayLookups;
use super::reroutes::{RerouteStep, Reroutes};
use crate::engine::gauges::Gauges;
use crate::events::reporter::log_refusal;
use crate::events::{EventSink, LogEvent};
use crate::roster::Names;
use chinwag_base::limits::ADDRESSES_MAX;
use chinwag_base::{AccessChange, Address, Lane, Moment, NodeId};
use chinwag_membership::{DisconnectCause, Input as Membership, Record, Route};
use chinwag_net::dns::{self, LOOKUP_TIMEOUT};
use chinwag_net::kad::Contacts;
use chinwag_net::nat::{ExternalAddresses, Mapper};
use chinwag_net::transport::{DialFailure, DisconnectReason, Inbox, NetEvent, Network, Path, SendError};
use chinwag_node::{Input, Node};
use chinwag_os::task::spawn_detached;
use chinwag_os::{clock, lock};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use tokio::sync::watch;
use tracing::Instrument as _;

/// Enough contacts for a lookup to reach any member.
const IMMEDIATE_CONTACTS_MAX: usize = 8;

pub(in crate::engine) struct Connections {
    /// The network and its queue of events; `None` outside an overlay.
    transport: Option<(Network, Inbox)>,
    mapper: Option<Mapper>,
    budgets: Budgets,
    reroutes: Reroutes,
    relay_lookups: RelayLookups,
    listen_addresses: watch::Sender<Vec<Address>>,
    external_addresses: Arc<Mutex<ExternalAddresses>>,
    gauges: Arc<Mutex<Gauges>>,
    /// The members from which the network fills its k-buckets.
    contacts: Contacts,
    are_contacts_stale: bool,
}

impl Connections {
    pub(in crate::engine) fn new(
        transport: Option<(Network, Inbox)>,
        mapper: Option<Mapper>,
        listen_addresses: watch::Sender<Vec<Address>>,
        external_addresses: Arc<Mutex<ExternalAddresses>>,
        gauges: Arc<Mutex<Gauges>>,
    ) -> Self {
        Connections {
            transport,
            mapper,
            budgets: Budgets::default(),
            reroutes: Reroutes::default(),
            relay_lookups: RelayLookups::default(),
            listen_addresses,
            external_addresses,
            gauges,
            contacts: Contacts::new(),
            are_contacts_stale: true,
        }
    }

    pub(super) fn network(&self) -> Option<&Network> {
        self.transport.as_ref().map(|(network, _)| network)
    }

    /// Waits for the next event; `None` if the transport's task has ended.
    pub(super) async fn next(&mut self) -> Option<NetEvent> {
        match &mut self.transport {
            Some((_, inbox)) => inbox.next().await,
            None => std::future::pending().await,
        }
    }

    pub(super) fn try_next(&mut self) -> Option<NetEvent> {
        self.transport.as_mut()?.1.try_next()
    }

    /// Charges a peer for a frame whose handling began at `began`. A frame that brought nothing new also uses
    /// up its lane's budget.
    pub(super) fn charge(&mut self, peer: NodeId, lane: Lane, began: Moment, is_redundant: bool) {
        let Some((_, inbox)) = &mut self.transport else { return };
        let took = clock::now().since(began);
        inbox.charge(&peer, began, took);
        if is_redundant && self.budgets.charge((peer, lane), began, took) {
            inbox.pause(peer, lane, true);
        }
    }

    /// Resumes the lanes whose budget has refilled.
    /// Returns the time at which the next paused lane can resume.
    pub(super) fn resume_lanes(&mut self, now: Moment) -> Option<Moment> {
        let (_, inbox) = self.transport.as_mut()?;
        while let Some((peer, lane)) = self.budgets.pop_refilled(now) {
            inbox.pause(peer, lane, false);
        }
        self.budgets.next_deadline()
    }

    /// Logs and records an event, and returns the node's inputs for it.
    pub(super) fn on_event(
        &mut self,
        now: Moment,
        event: NetEvent,
        node: &Node,
        names: &Names,
        events: &EventSink,
    ) -> Vec<Input> {
        match event {
            NetEvent::Frame { peer, lane, bytes } => return vec![Input::Frame { from: peer, lane, bytes }],
            NetEvent::DecodedFrame { peer, frame, .. } => {
                return vec![Input::DecodedFrame { from: peer, frame }];
            }
            NetEvent::PartialFrame { peer, lane, bytes } => {
                return vec![Input::PartialFrame { from: peer, lane, bytes }];
            }
            NetEvent::Connected { peer, path, grant } => {
                let (address, relay) = address_and_relay(path, names);
                events.emit(LogEvent::ConnectionOpened {
                    peer: names.label(&peer),
                    address,
                    relay,
                    dialled: path.dialled,
                });
                // The order matters: membership takes a route only for a connected peer.
                return vec![Input::Connected { peer, grant }, self.on_path(peer, path, false)];
            }
            NetEvent::RelayConnected { relay, path } => {
                return vec![Input::RelayConnected { relay }, self.on_path(relay, path, true)];
            }
            NetEvent::DialFailed { peer, why } if node.membership().is_relay(&peer) => {
                lock(&self.gauges).relays.insert(peer, Err(why.clone()));
                return vec![Membership::DialFailed { peer, why: dial_failure(why) }.into()];
            }
            NetEvent::Rerouted { peer, path } => {
                let (address, relay) = address_and_relay(path, names);
                events.emit(LogEvent::ConnectionReplaced {
                    peer: names.label(&peer),
                    address,
                    relay,
                    dialled: path.dialled,
                });
                let route = self.on_path(peer, path, node.is_connected_relay(&peer));
                return vec![route, Input::ConnectionReplaced { peer }];
            }
            NetEvent::Moved { .. } => {
                if let Some(mapper) = &self.mapper {
                    mapper.on_moved();
                }
                self.reroutes.on_moved();
                return vec![Membership::NetworkChanged.into()];
            }
            NetEvent::Disconnected { peer, reason } => {
                events.emit(LogEvent::ConnectionClosed {
                    peer: names.label(&peer),
                    reason: reason.to_string(),
                });
                return vec![self.on_disconnected(peer, reason)];
            }
            NetEvent::DialFailed { peer, why } => {
                return dial_failure_inputs(peer, why, node.membership());
            }
            NetEvent::CircuitTimedOut { peer, relay } => {
                return vec![Membership::CircuitTimedOut { peer, relay }.into()];
            }
            NetEvent::LookupDial { peer, addresses } => {
                return vec![Membership::LookupDial { peer, addresses }.into()];
            }
            // After this event and the next, the driver passes the resulting addresses to the node.
            NetEvent::AddressObserved { by, at } => lock(&self.external_addresses).observe(now, by, at),
            NetEvent::Listening(addresses) => {
                let before = self.listen_addresses.send_replace(addresses.clone());
                let has_changed = BTreeSet::from_iter(&before) != BTreeSet::from_iter(&addresses);
                lock(&self.external_addresses).set_listening(addresses);
                if has_changed {
                    return vec![Membership::InterfacesChanged.into()];
                }
            }
            NetEvent::ListenerFailed(why) => {
                events.emit(LogEvent::ListenerFailed { why });
            }
            NetEvent::Refused { address, peer, why } => log_refusal(events, peer, address, why, node, names),
        }
        Vec::new()
    }

    fn on_disconnected(&mut self, peer: NodeId, reason: DisconnectReason) -> Input {
        self.reroutes.remove(&peer);
        let path = lock(&self.gauges).connections.remove(&peer);
        // A closed relay circuit is no evidence against the peer,
        // because the relay may have closed it.
        let reason = if path.is_some_and(|path| path.is_direct()) {
            disconnect_cause(&reason)
        } else {
            DisconnectCause::Local
        };
        Input::Disconnected { peer, reason }
    }

    fn on_path(&mut self, peer: NodeId, path: Path, is_relay: bool) -> Input {
        let source = path.address.and_then(|to| chinwag_net::transport::source_for(to.socket.ip()));
        if is_relay {
            lock(&self.gauges).relays.insert(peer, Ok(path));
        } else {
            lock(&self.gauges).connections.insert(peer, path);
        }
        // The timeouts of an earlier connection say nothing about this one.
        lock(&self.gauges).stuck_exchanges.remove(&peer);
        self.reroutes.on_path(peer, path);
        if path.route == Route::Internet && !path.dialled {
            lock(&self.external_addresses).record_inbound_connection();
        }
        if let Some(source) = source {
            lock(&self.external_addresses).record_used_address(source);
        }
        Membership::Route { peer, route: path.route }.into()
    }

    /// Dials the peers that may have a better path. Returns the inputs that measure the paths in use.
    pub(super) fn seek_better_paths(&mut self, now: Moment, node: &Node) -> Vec<Membership> {
        let Some((network, _)) = &self.transport else { return Vec::new() };
        let mut pings = Vec::new();
        for (peer, step) in self.reroutes.poll(now, node) {
            match step {
                RerouteStep::Ping => pings.push(Membership::Measure { peer }),
                RerouteStep::Dial { addresses, prefers_quic } => {
                    network.reroute(peer, addresses, prefers_quic)
                }
            }
        }
        pings
    }

    /// Moves the connections to relay servers whose names have other addresses now.
    pub(super) fn follow_relays(&mut self, now: Moment, membership: &chinwag_membership::Membership) {
        let Some((network, _)) = &self.transport else { return };
        let is_metered = membership.is_metered(&membership.me());
        for relay in self.relay_lookups.poll(now, membership.relays(), is_metered) {
            network.follow_relay(relay.id, relay.address);
        }
    }

    /// Passes on which links are quiet, so that the transport spares them its keep-alives.
    pub(super) fn update_quiet_peers(&self, membership: &chinwag_membership::Membership) {
        if let Some(network) = self.network() {
            network.set_quiet_peers(membership.quiet_peers().chain(membership.quiet_relays()));
        }
    }

    pub(super) fn forget_removed_relays(&self, membership: &chinwag_membership::Membership) {
        lock(&self.gauges).relays.retain(|relay, _| membership.is_relay(relay));
    }

    /// Updates and returns the addresses that belong in our member record.
    pub(super) fn advertised_addresses(
        &mut self,
        now: Moment,
        membership: &chinwag_membership::Membership,
    ) -> Vec<Address> {
        let external = &mut lock(&self.external_addresses);
        external.update(now, |peer| membership.route(peer) == Some(Route::Internet));
        if let Some(mapper) = &mut self.mapper {
            mapper.update(now, membership, external);
        }
        external.addresses()
    }

    /// Makes the next [`Connections::update_routing`] compare the members with the contacts.
    pub(super) fn mark_contacts_stale(&mut self) {
        self.are_contacts_stale = true;
    }

    /// Marks the contacts as stale if `event` must change them at once.
    pub(super) fn on_member_event(&mut self, event: &chinwag_membership::Event) {
        use chinwag_membership::Event;
        match event {
            // Only the first few members are added at once. Further ones wait for the next
            // `mark_contacts_stale`, because each update costs libp2p-kad a pass over all buckets.
            Event::Alive { .. } => self.are_contacts_stale |= self.contacts.len() < IMMEDIATE_CONTACTS_MAX,
            Event::Down { .. }
            | Event::Stopped { .. }
            | Event::Left { .. }
            | Event::Granted { .. }
            | Event::Evicted { .. } => self.mark_contacts_stale(),
            _ => {}
        }
    }

    /// Passes changed contacts to the network, and records whether requests to the DHT need a lookup.
    pub(super) fn update_routing(&mut self, membership: &chinwag_membership::Membership) {
        if std::mem::take(&mut self.are_contacts_stale) {
            let records = membership.alive_peers().filter_map(|peer| membership.record_of(&peer));
            let contacts: Contacts =
                records.map(|record| (record.id(), record.statement().addresses.to_vec())).collect();
            if contacts != self.contacts
                && self.network().is_some_and(|network| network.set_contacts(contacts.clone()))
            {
                self.contacts = contacts;
            }
        }
        lock(&self.gauges).has_exchanged_views = membership.has_exchanged_views();
    }

    /// Lets a lookup continue at once if membership has decided not to dial `peer` for it.
    pub(super) fn answer_lookup_dial(&self, peer: NodeId, membership: &chinwag_membership::Membership) {
        if let Some(network) = self.network()
            && !membership.is_dialling(&peer)
            && !membership.is_connected(&peer)
        {
            network.refuse_lookup_dial(peer);
        }
    }

    /// Wakes the subscribers of the listen addresses, so that `--invite-to` writes a new invite.
    pub(super) fn renew_invite_file(&self) {
        self.listen_addresses.send_modify(|_| {});
    }

    /// Queues a frame for sending. If the transport refuses the frame,
    /// returns the input that reports this to the node.
    pub(super) fn send(&self, to: NodeId, lane: Lane, slot: u8, bytes: Vec<u8>) -> Option<Input> {
        let network = self.network()?;
        lock(&self.gauges).out_bytes += bytes.len() as u64;
        match network.send(to, lane, slot, bytes) {
            // The node learns of a lost connection through a separate `Disconnected` input.
            Ok(()) | Err(SendError::NotConnected) => None,
            Err(SendError::Length | SendError::BulkFull) => Some(Input::SendRefused { to, lane, slot }),
        }
    }

    /// Starts a dial. If the dial can't start, returns the input that reports the failure to the node.
    pub(super) fn dial(
        &self,
        peer: NodeId,
        addresses: Vec<Address>,
        membership: &chinwag_membership::Membership,
    ) -> Option<Input> {
        let has_started = self.network().is_some_and(|network| network.dial(peer, addresses.clone()));
        if let Some((network, record)) = self.network().zip(membership.record_of(&peer))
            && record.statement().host.is_some()
        {
            spawn_detached(dial_host(network.clone(), record.clone(), addresses).in_current_span());
        }
        let why = chinwag_membership::DialFailure::Other;
        (!has_started).then(|| Membership::DialFailed { peer, why }.into())
    }

    pub(super) fn redial(&mut self, peer: NodeId, addresses: Vec<Address>) {
        if let Some(network) = self.network() {
            network.redial(peer, addresses);
        }
        self.reroutes.on_redial(&peer);
    }

    /// Closes all connections and deletes the port mapping.
    pub(super) async fn close(self) {
        if let Some((network, _)) = self.transport {
            network.shutdown().await;
        }
        if let Some(mapper) = self.mapper {
            mapper.stop().await;
        }
    }
}

fn dial_failure_inputs(
    peer: NodeId,
    why: DialFailure,
    membership: &chinwag_membership::Membership,
) -> Vec<Input> {
    let mut inputs = Vec::new();
    let is_member = membership.is_member(&peer);
    // All members refuse an evicted node, so it can learn of its eviction only from a refusal. An unknown
    // peer may be a new member, but also a stranger, so it can bring no other change of the access list.
    if let DialFailure::Evicted(eviction) = &why {
        let changes = vec![Arc::new(AccessChange::Removal((**eviction).clone()))];
        if is_member || membership.would_be_removed_by(&changes) {
            inputs.push(Membership::AccessChanges(changes).into());
        }
    }

    // Any other peer has only announced itself on the local network.
    if is_member || membership.is_dialling(&peer) {
        inputs.push(Membership::DialFailed { peer, why: dial_failure(why) }.into());
    }
    inputs
}

/// Resolves a member's DNS name while its IP addresses are `dialled`, so that a slow resolver delays nothing.
/// If the name has new addresses, repeats the dial with all addresses: a refusal at the new ones alone would
/// count as evidence of a crash.
async fn dial_host(network: Network, record: Arc<Record>, dialled: Vec<Address>) {
    let Some(host) = &record.statement().host else { return };
    // The next dial retries a failed lookup, and `chinwag doctor` reports it.
    let mut addresses = dns::resolve(host, LOOKUP_TIMEOUT).await.unwrap_or_else(|error| {
        tracing::debug!(target: "chinwag::net", %host, %error, "cannot resolve a member's name");
        Vec::new()
    });
    // The membership protocol has already decided which addresses of the record to dial.
    addresses.retain(|at| !record.statement().addresses.contains(at) && !dialled.contains(at));
    if !addresses.is_empty() {
        addresses.extend(dialled);
        addresses.truncate(ADDRESSES_MAX);
        network.dial(record.id(), addresses);
    }
}

fn address_and_relay(path: Path, names: &Names) -> (Option<String>, Option<String>) {
    let relay = if let Route::Relay(relay) = path.route { Some(names.label(&relay)) } else { None };
    (path.address.map(|address| address.to_string()), relay)
}

fn disconnect_cause(reason: &DisconnectReason) -> DisconnectCause {
    match reason {
        DisconnectReason::Reset => DisconnectCause::Reset,
        DisconnectReason::ClosedByPeer => DisconnectCause::Closed,
        DisconnectReason::TimedOut => DisconnectCause::TimedOut,
        DisconnectReason::Moved => DisconnectCause::Moved,
        DisconnectReason::ClosedByUs
        | DisconnectReason::Superseded
        | DisconnectReason::RelayLost
        | DisconnectReason::Misbehaved(_) => DisconnectCause::Local,
    }
}

fn dial_failure(why: DialFailure) -> chinwag_membership::DialFailure {
    use chinwag_membership::DialFailure as To;
    match why {
        DialFailure::Refused => To::Refused,
        DialFailure::TimedOut => To::TimedOut,
        // A peer at its limit of connections is healthy, so a prober must not send a NACK.
        DialFailure::Denied(reason) if reason.is_temporary() => To::Busy,
        DialFailure::Denied(_) | DialFailure::Evicted(_) => To::Denied(why.to_string()),
        // A live peer also resets when its handshake queue is full, so only the next dial can show a crash.
        DialFailure::Reset => To::Reset,
        DialFailure::WrongPeer(_) => To::WrongPeer,
        DialFailure::NoAddress | DialFailure::Unresolved(_) | DialFailure::Other(_) => To::Other,
    }
}
