//! QUIC that dials from the listening port.
//!
//! A NAT, and a laptop's firewall too, admits only answers to packets that went out. If two members dial each
//! other from their listening ports, each dial looks like the answer to the other one, and they connect. TCP
//! can't do that: two dials between the same ports would be one connection with two diallers and no listener.
//!
//! libp2p-quic chooses among several listeners by a hash of the target, so it may dial a LAN from a VPN's
//! address, or each port of a peer from another one. Therefore each listener has its own transport here.

use super::address::{from_multiaddr, source_for};
use chinwag_base::Address;
use chinwag_base::address::{self, Transport as Kind};
use chinwag_os::net::is_port_taken;
use libp2p::core::transport::{DialOpts, ListenerId, PortUse, TransportError, TransportEvent};
use libp2p::quic::tokio::Transport as Endpoint;
use libp2p::quic::{Config, Error};
use libp2p::{Multiaddr, Transport};
use std::net::{IpAddr, UdpSocket};
use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The longest time for which a closed connection keeps its socket: three probe timeouts (RFC 9000, section
/// 10.2), which are a second each for a dial that had no answer.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(4);
const RELEASE_POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(super) struct Quic {
    config: Config,
    listeners: Vec<Listener>,
    /// The listener to poll first, so that a flood at one doesn't starve the others.
    next_listener: usize,
    /// Dials the addresses that no listener reaches.
    dialler: Endpoint,
    waker: Option<Waker>,
}

struct Listener {
    id: ListenerId,
    ip: IpAddr,
    endpoint: Endpoint,
}

impl Quic {
    pub(super) fn new(config: Config) -> Self {
        let dialler = Endpoint::new(config.clone());
        Quic { config, listeners: Vec::new(), next_listener: 0, dialler, waker: None }
    }

    /// The listener whose packets reach `target`. Of several equally good ones it is always the first, so
    /// that the peer, which dials all our ports, meets our dial at that one.
    fn listener_for(&mut self, target: IpAddr) -> Option<&mut Listener> {
        let source = source_for(target)?;
        let fitting = self.listeners.iter_mut().filter_map(|it| Some((fit(it.ip, source)?, it)));
        // A listener stays open when the machine loses its address.
        let usable = fitting.filter(|(_, listener)| UdpSocket::bind((listener.ip, 0)).is_ok());
        usable.min_by_key(|(fit, _)| *fit).map(|(_, listener)| listener)
    }
}

/// How a listener's address matches the address from which the system would send, the best match first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fit {
    Same,
    Wildcard,
    /// For example, the system sends from a temporary IPv6 address, and the listener has the stable one.
    SameSubnet,
}

fn fit(listener: IpAddr, source: IpAddr) -> Option<Fit> {
    if listener == source {
        Some(Fit::Same)
    } else if listener.is_unspecified() && listener.is_ipv4() == source.is_ipv4() {
        Some(Fit::Wildcard)
    } else if address::is_same_subnet(listener, source) {
        Some(Fit::SameSubnet)
    } else {
        None
    }
}

impl Transport for Quic {
    type Output = <Endpoint as Transport>::Output;
    type Error = Error;
    type ListenerUpgrade = <Endpoint as Transport>::ListenerUpgrade;
    type Dial = <Endpoint as Transport>::Dial;

    fn listen_on(&mut self, id: ListenerId, address: Multiaddr) -> Result<(), TransportError<Error>> {
        let Some(at) = from_multiaddr(&address).filter(|at| at.transport == Kind::Quic) else {
            return Err(TransportError::MultiaddrNotSupported(address));
        };
        let mut endpoint = Endpoint::new(self.config.clone());
        endpoint.listen_on(id, address)?;
        self.listeners.push(Listener { id, ip: at.socket.ip(), endpoint });
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
        Ok(())
    }

    fn remove_listener(&mut self, id: ListenerId) -> bool {
        self.listeners.iter_mut().any(|listener| listener.endpoint.remove_listener(id))
    }

    fn dial(&mut self, address: Multiaddr, opts: DialOpts) -> Result<Self::Dial, TransportError<Error>> {
        // Loopback has no firewall to open.
        let remote = from_multiaddr(&address).filter(|to| to.transport == Kind::Quic && !to.is_loopback());
        let Some(to) = remote.filter(|_| opts.port_use == PortUse::Reuse) else {
            return self.dialler.dial(address, DialOpts { port_use: PortUse::New, ..opts });
        };
        match self.listener_for(to.socket.ip()) {
            Some(listener) => listener.endpoint.dial(address, opts),
            None => self.dialler.dial(address, opts),
        }
    }

    fn poll(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<TransportEvent<Self::ListenerUpgrade, Error>> {
        for n in 0..self.listeners.len() {
            let index = (self.next_listener + n) % self.listeners.len();
            let Poll::Ready(event) = Pin::new(&mut self.listeners[index].endpoint).poll(cx) else { continue };
            self.next_listener = index + 1;
            // libp2p reports an invalid first packet of any sender as an error of the listener.
            if let TransportEvent::ListenerError { error: Error::Connection(_), .. } = &event {
                cx.waker().wake_by_ref();
                continue;
            }
            if let TransportEvent::ListenerClosed { listener_id, .. } = &event {
                self.listeners.retain(|listener| listener.id != *listener_id);
            }
            return Poll::Ready(event);
        }
        self.waker = Some(cx.waker().clone());
        Poll::Pending
    }
}

/// Waits until a network that has been shut down has released the UDP ports of its listening `addresses`.
/// That takes up to three seconds if it was dialling. Call this before the process binds them again.
pub async fn wait_until_released(addresses: &[Address]) {
    let is_held = |at: &Address| {
        at.transport == Kind::Quic && UdpSocket::bind(at.socket).is_err_and(|error| is_port_taken(&error))
    };
    let released = async {
        while addresses.iter().any(is_held) {
            sleep(RELEASE_POLL_INTERVAL).await;
        }
    };
    let _taken_by_another_program = timeout(RELEASE_TIMEOUT, released).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listener_fits_only_on_the_network_of_the_route() {
        for (listener, source, expected) in [
            ("192.168.1.7", "192.168.1.7", Some(Fit::Same)),
            ("0.0.0.0", "192.168.1.7", Some(Fit::Wildcard)),
            ("2001:db8::1", "2001:db8::bad", Some(Fit::SameSubnet)),
            ("10.8.0.2", "192.168.1.7", None),
            ("127.0.0.1", "192.168.1.7", None),
            ("::", "192.168.1.7", None),
        ] {
            assert_eq!(fit(listener.parse().unwrap(), source.parse().unwrap()), expected, "{listener}");
        }
    }
}
