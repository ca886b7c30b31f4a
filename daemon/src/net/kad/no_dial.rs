//! A wrapper around libp2p's Kademlia that works around five gaps in `libp2p-kad` 0.49.
//!
//! - **The store doesn't learn which peer sent a request**, so it can't limit rates. The wrapper sets the requester before
//!   each `on_connection_handler_event`, inside which the store is called.
//! - **A refused put gets no answer**: the stream is reset but not woken, so the client waits for its timeout. The
//!   wrapper answers every put with an empty `GET_VALUE` response, which the JavaScript, Go, Python and Rust clients
//!   treat as a failed put.
//! - **A lookup dials any address that a peer returns.** The wrapper fails these dials at once, and the lookup continues
//!   with connected peers.
//! - **A new listener starts a bootstrap**, which logs a warning if the table is empty. The wrapper hides listeners;
//!   membership distributes a node's addresses.
//! - **A new peer in a table of fewer than 20 starts a bootstrap** that can't be disabled. With 64 members it cost each
//!   of them several per cent of a core for seconds after a join. The wrapper cancels it.

use super::store::ReadOnlyStore;
use crate::net::transport::to_peer;
use chinwag_base::NodeId;
use libp2p::core::Endpoint;
use libp2p::core::transport::PortUse;
use libp2p::kad::store::MemoryStore;
use libp2p::kad::{self, Behaviour, Event, QueryId, RecordKey};
use libp2p::swarm::behaviour::{DialFailure, FromSwarm};
use libp2p::swarm::{
    ConnectionDenied, ConnectionId, DialError, NetworkBehaviour, THandler, THandlerInEvent, THandlerOutEvent,
    ToSwarm,
};
use libp2p::{Multiaddr, PeerId};
use std::task::{Context, Poll};

/// Kademlia's message to its handlers. libp2p-kad doesn't export the type, which is the same for every store.
type ToHandler = THandlerInEvent<Behaviour<MemoryStore>>;

/// Kademlia in server mode that never dials.
pub(crate) struct NoDialKad {
    kad: Behaviour<ReadOnlyStore>,
}

impl NoDialKad {
    /// Creates the behaviour in Kademlia's server mode, without waiting for a confirmed external address.
    pub(super) fn new(me: PeerId, store: ReadOnlyStore) -> Self {
        let mut kad = Behaviour::with_config(me, store, super::config());
        kad.set_mode(Some(kad::Mode::Server));
        NoDialKad { kad }
    }

    /// Adds a connected member to the routing table.
    pub(crate) fn add_member(&mut self, peer: NodeId, address: Multiaddr) {
        if let Some(peer) = to_peer(&peer) {
            self.kad.add_address(&peer, address);
        }
    }

    /// Removes a disconnected member from the routing table.
    pub(crate) fn remove_member(&mut self, peer: NodeId) {
        if let Some(peer) = to_peer(&peer) {
            self.kad.remove_peer(&peer);
        }
    }

    pub(super) fn get_record(&mut self, key: RecordKey) -> QueryId {
        self.kad.get_record(key)
    }

    /// Ends a query early, if it is still running.
    pub(super) fn finish_query(&mut self, id: &QueryId) {
        if let Some(mut query) = self.kad.query_mut(id) {
            query.finish();
        }
    }

    /// Cancels automatic bootstraps. Returns whether there was one.
    fn cancel_bootstraps(&mut self) -> bool {
        let mut found = false;
        for mut query in self.kad.iter_queries_mut() {
            if matches!(query.info(), kad::QueryInfo::Bootstrap { .. }) {
                query.finish();
                found = true;
            }
        }
        found
    }
}

impl NetworkBehaviour for NoDialKad {
    type ConnectionHandler = <Behaviour<ReadOnlyStore> as NetworkBehaviour>::ConnectionHandler;
    type ToSwarm = Event;

    fn handle_established_inbound_connection(
        &mut self,
        id: ConnectionId,
        peer: PeerId,
        local: &Multiaddr,
        from: &Multiaddr,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.kad.handle_established_inbound_connection(id, peer, local, from)
    }

    fn handle_established_outbound_connection(
        &mut self,
        id: ConnectionId,
        peer: PeerId,
        to: &Multiaddr,
        role: Endpoint,
        port: PortUse,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.kad.handle_established_outbound_connection(id, peer, to, role, port)
    }

    // `handle_pending_outbound_connection` isn't delegated, so that Kademlia adds no addresses to a dial.

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        if !matches!(event, FromSwarm::NewListenAddr(_)) {
            self.kad.on_swarm_event(event);
        }
    }

    fn on_connection_handler_event(&mut self, peer: PeerId, id: ConnectionId, event: THandlerOutEvent<Self>) {
        self.kad.store_mut().set_requester(peer);
        self.kad.on_connection_handler_event(peer, id, event);
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<ToSwarm<Event, THandlerInEvent<Self>>> {
        loop {
            let polled = self.kad.poll(cx);
            let cancelled = self.cancel_bootstraps();
            match polled {
                // Polls again, so that Kademlia removes the cancelled queries.
                Poll::Pending if cancelled => {}
                Poll::Ready(ToSwarm::Dial { opts }) => {
                    let failure = DialFailure {
                        peer_id: opts.get_peer_id(),
                        error: &DialError::NoAddresses,
                        connection_id: opts.connection_id(),
                    };
                    self.kad.on_swarm_event(FromSwarm::DialFailure(failure));
                }
                Poll::Ready(ToSwarm::NotifyHandler {
                    peer_id,
                    handler,
                    // A put that names this node as its publisher is acknowledged without a call of the store.
                    event: ToHandler::Reset(request_id) | ToHandler::PutRecordRes { request_id, .. },
                }) => {
                    let event =
                        ToHandler::GetRecordRes { record: None, closer_peers: Vec::new(), request_id };
                    return Poll::Ready(ToSwarm::NotifyHandler { peer_id, handler, event });
                }
                other => return other,
            }
        }
    }
}
