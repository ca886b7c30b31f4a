//! The addresses on which a swarm listens.

use super::LISTEN_MS_MAX;
use super::address::{from_multiaddr, to_multiaddr};
use super::base::innermost_io_error;
use chinwag_base::Address;
use chinwag_base::address::Transport;
use futures::StreamExt;
use libp2p::Multiaddr;
use libp2p::core::transport::TransportError;
use libp2p::swarm::{NetworkBehaviour, Swarm, SwarmEvent};
use std::collections::{BTreeSet, HashMap};
use std::io;
use std::time::Duration;
use tokio::time::timeout;

/// The listening addresses, with those of the interfaces in place of `0.0.0.0` and `::`.
#[derive(Default)]
pub(crate) struct Listening(BTreeSet<Address>);

impl Listening {
    /// Binds all addresses. The error has the first address that can't be bound, and the system's error.
    pub(crate) async fn bind<B: NetworkBehaviour>(
        swarm: &mut Swarm<B>,
        addresses: &[Address],
    ) -> Result<Self, (Address, io::Error)> {
        for address in addresses {
            check_free(address).map_err(|error| (*address, error))?;
        }
        let mut unbound = HashMap::new();
        for address in addresses {
            let listener = swarm.listen_on(to_multiaddr(address));
            unbound.insert(listener.map_err(|error| (*address, system_error(error)))?, *address);
        }
        let mut listening = Listening::default();
        let bound = async {
            while !unbound.is_empty() {
                let event = swarm.select_next_some().await;
                if let SwarmEvent::ListenerClosed { listener_id, reason: Err(error), .. } = event {
                    return Err((unbound.remove(&listener_id).unwrap_or(addresses[0]), error));
                }
                if let SwarmEvent::NewListenAddr { listener_id, .. } = event {
                    unbound.remove(&listener_id);
                }
                listening.on_swarm_event(&event);
            }
            Ok(())
        };
        let in_time = timeout(Duration::from_millis(LISTEN_MS_MAX), bound).await;
        in_time.unwrap_or_else(|_| Err((addresses[0], io::ErrorKind::TimedOut.into())))?;
        Ok(listening)
    }

    /// Adds listeners to a running swarm, whose events report their addresses.
    pub(crate) fn add<B: NetworkBehaviour>(swarm: &mut Swarm<B>, addresses: &[Address]) {
        addresses.iter().for_each(|address| drop(swarm.listen_on(to_multiaddr(address))));
    }

    pub(crate) fn addresses(&self) -> impl Iterator<Item = Address> {
        self.0.iter().copied()
    }

    /// Applies an event of the swarm. Returns whether the addresses have changed.
    pub(crate) fn on_swarm_event<E>(&mut self, event: &SwarmEvent<E>) -> bool {
        match event {
            SwarmEvent::NewListenAddr { address, .. } => self.0.extend(from_multiaddr(address)),
            SwarmEvent::ExpiredListenAddr { address, .. } => self.remove(std::slice::from_ref(address)),
            SwarmEvent::ListenerClosed { addresses, .. } => self.remove(addresses),
            _ => return false,
        }
        true
    }

    /// The failure of a listener that an event of the swarm reports, if any.
    pub(crate) fn failure<E>(event: &SwarmEvent<E>) -> Option<String> {
        match event {
            SwarmEvent::ListenerClosed { reason: Err(error), .. }
            | SwarmEvent::ListenerError { error, .. } => Some(error.to_string()),
            _ => None,
        }
    }

    fn remove(&mut self, addresses: &[Multiaddr]) {
        self.0.retain(|address| !addresses.contains(&to_multiaddr(address)));
    }
}

/// Extracts the operating system's error from the transport errors that wrap it.
fn system_error(error: TransportError<io::Error>) -> io::Error {
    match innermost_io_error(&error) {
        Some(io) => io::Error::new(io.kind(), io.to_string()),
        None => io::Error::other(error),
    }
}

/// Checks that no other program listens on a TCP port. libp2p listens with `SO_REUSEPORT`, so two daemons of
/// one user could share a port unnoticed; binding a socket without that option fails then.
fn check_free(address: &Address) -> io::Result<()> {
    if address.transport == Transport::Quic || address.socket.port() == 0 {
        return Ok(());
    }
    chinwag_os::net::check_tcp_port_free(address.socket)
}
