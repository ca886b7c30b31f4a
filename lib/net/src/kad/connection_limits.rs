//! Connection limits of the Kademlia gateway.
//!
//! A libp2p behaviour without protocols, which limits connections in total, during the handshake, per peer
//! and per IP address (for IPv6, per /64), and denies all dials.

use crate::GatewayRefusal;
use crate::transport::ConnectionSource;
use chinwag_base::limits::{
    GATEWAY_CONNECTIONS_MAX, GATEWAY_CONNECTIONS_PER_IP_MAX, GATEWAY_CONNECTIONS_PER_PEER_MAX,
    GATEWAY_PENDING_MAX,
};
use libp2p::core::Endpoint;
use libp2p::core::transport::PortUse;
use libp2p::swarm::behaviour::FromSwarm;
use libp2p::swarm::{
    ConnectionDenied, ConnectionId, NetworkBehaviour, THandlerInEvent, THandlerOutEvent, ToSwarm, dummy,
};
use libp2p::{Multiaddr, PeerId};
use std::collections::HashMap;
use std::convert::Infallible;
use std::task::{Context, Poll};

const NO_DIALS: &str = "the gateway never dials";

/// All connections, each with its source, and with its peer once it is encrypted.
#[derive(Default)]
pub(super) struct ConnectionLimits(HashMap<ConnectionId, (ConnectionSource, Option<PeerId>)>);

impl ConnectionLimits {
    fn count(&self, is_counted: impl Fn(&(ConnectionSource, Option<PeerId>)) -> bool) -> usize {
        self.0.values().filter(|connection| is_counted(connection)).count()
    }

    pub(super) fn established_count(&self) -> usize {
        self.count(|(_, peer)| peer.is_some())
    }

    fn add_pending(&mut self, id: ConnectionId, source: ConnectionSource) -> Result<(), GatewayRefusal> {
        if self.0.len() >= GATEWAY_CONNECTIONS_MAX {
            Err(GatewayRefusal::Connections)
        } else if self.count(|(_, peer)| peer.is_none()) >= GATEWAY_PENDING_MAX {
            Err(GatewayRefusal::Pending)
        } else if self.count(|(known, _)| *known == source) >= GATEWAY_CONNECTIONS_PER_IP_MAX {
            Err(GatewayRefusal::IpConnections)
        } else {
            self.0.insert(id, (source, None));
            Ok(())
        }
    }

    fn establish(&mut self, id: ConnectionId, peer: PeerId) -> Result<(), GatewayRefusal> {
        let source = self.0.remove(&id).map_or(ConnectionSource::Unknown, |(source, _)| source);
        if self.count(|(_, known)| *known == Some(peer)) >= GATEWAY_CONNECTIONS_PER_PEER_MAX {
            return Err(GatewayRefusal::PeerConnections);
        }
        self.0.insert(id, (source, Some(peer)));
        Ok(())
    }
}

impl NetworkBehaviour for ConnectionLimits {
    type ConnectionHandler = dummy::ConnectionHandler;
    type ToSwarm = Infallible;

    fn handle_pending_inbound_connection(
        &mut self,
        id: ConnectionId,
        _local: &Multiaddr,
        from: &Multiaddr,
    ) -> Result<(), ConnectionDenied> {
        self.add_pending(id, ConnectionSource::of(from)).map_err(ConnectionDenied::new)
    }

    fn handle_established_inbound_connection(
        &mut self,
        id: ConnectionId,
        peer: PeerId,
        _local: &Multiaddr,
        _from: &Multiaddr,
    ) -> Result<dummy::ConnectionHandler, ConnectionDenied> {
        self.establish(id, peer).map(|()| dummy::ConnectionHandler).map_err(ConnectionDenied::new)
    }

    fn handle_pending_outbound_connection(
        &mut self,
        _id: ConnectionId,
        _peer: Option<PeerId>,
        _addresses: &[Multiaddr],
        _role: Endpoint,
    ) -> Result<Vec<Multiaddr>, ConnectionDenied> {
        Err(ConnectionDenied::new(NO_DIALS))
    }

    fn handle_established_outbound_connection(
        &mut self,
        _id: ConnectionId,
        _peer: PeerId,
        _to: &Multiaddr,
        _role: Endpoint,
        _port: PortUse,
    ) -> Result<dummy::ConnectionHandler, ConnectionDenied> {
        Err(ConnectionDenied::new(NO_DIALS))
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        match event {
            FromSwarm::ListenFailure(failure) => self.0.remove(&failure.connection_id),
            FromSwarm::ConnectionClosed(closed) => self.0.remove(&closed.connection_id),
            _ => None,
        };
    }

    fn on_connection_handler_event(&mut self, _: PeerId, _: ConnectionId, event: THandlerOutEvent<Self>) {
        match event {}
    }

    fn poll(&mut self, _cx: &mut Context<'_>) -> Poll<ToSwarm<Infallible, THandlerInEvent<Self>>> {
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(n: usize) -> ConnectionId {
        ConnectionId::new_unchecked(n)
    }

    fn ip(n: u8) -> ConnectionSource {
        ConnectionSource::Ipv4([10, 0, 0, n].into())
    }

    #[test]
    fn each_connection_limit_refuses_new_connections_until_one_closes() {
        let mut limits = ConnectionLimits::default();
        for n in 0..GATEWAY_PENDING_MAX {
            assert_eq!(limits.add_pending(id(n), ip(n as u8)), Ok(()));
        }
        assert_eq!(limits.add_pending(id(99), ip(99)), Err(GatewayRefusal::Pending));
        limits.0.remove(&id(0));
        let one = PeerId::random();
        let at = id(100);
        assert_eq!(limits.add_pending(at, ip(100)), Ok(()));
        assert_eq!(limits.establish(at, one), Ok(()));
        limits.0.retain(|id, _| *id == at);

        // Checks the limit per peer, then the limit per IP address, then the total limit.
        let mut establish =
            |n: usize, ip, peer| limits.add_pending(id(n), ip).and_then(|()| limits.establish(id(n), peer));
        for n in 1..GATEWAY_CONNECTIONS_PER_PEER_MAX {
            assert_eq!(establish(200 + n, ip(1), one), Ok(()));
        }
        assert_eq!(establish(300, ip(2), one), Err(GatewayRefusal::PeerConnections));
        for n in 0..GATEWAY_CONNECTIONS_PER_IP_MAX {
            assert_eq!(establish(400 + n, ip(3), PeerId::random()), Ok(()));
        }
        assert_eq!(establish(500, ip(3), PeerId::random()), Err(GatewayRefusal::IpConnections));
        let established = GATEWAY_CONNECTIONS_PER_PEER_MAX + GATEWAY_CONNECTIONS_PER_IP_MAX;
        for n in established..GATEWAY_CONNECTIONS_MAX {
            assert_eq!(establish(600 + n, ip(n as u8 + 10), PeerId::random()), Ok(()));
        }
        assert_eq!(establish(700, ip(200), PeerId::random()), Err(GatewayRefusal::Connections));
        limits.0.remove(&at);
        assert_eq!(limits.add_pending(id(700), ip(200)), Ok(()));
    }

    #[test]
    fn idle_connections_from_one_source_leave_room_for_other_handshakes() {
        let mut limits = ConnectionLimits::default();
        for n in 0..GATEWAY_CONNECTIONS_MAX {
            let _refused = limits.add_pending(id(n), ip(66));
        }
        assert_eq!(limits.add_pending(id(99), ip(1)), Ok(()));
    }
}
