//! Network interfaces, the default gateway, and the socket options that differ between systems.

#[cfg_attr(unix, path = "net/unix.rs")]
#[cfg_attr(windows, path = "net/windows.rs")]
mod imp;

use socket2::{Domain, SockRef, Socket, Type};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// An IP address of a network interface.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct InterfaceAddress {
    pub ip: IpAddr,
    /// The length of its network's prefix in bits.
    pub prefix_len: u8,
    /// The index of the interface that has this address.
    pub interface: u32,
    /// Whether this is an IPv6 privacy address, which the system replaces about daily (RFC 8981).
    pub is_temporary: bool,
    /// Whether the interface is a bridge, as for containers and virtual machines. Only Linux reports this.
    pub is_bridge: bool,
    /// Whether the interface is point-to-point, as those of most VPNs are.
    pub is_tunnel: bool,
}

/// The addresses of all interfaces in this thread's network namespace. This call blocks and reads several
/// files for each interface: don't call it per packet or per connection.
pub fn interface_addresses() -> Vec<InterfaceAddress> {
    let mut all = Vec::new();
    for interface in netdev::interfaces() {
        let is_bridge = imp::is_bridge(&interface.name);
        let is_tunnel = interface.is_point_to_point();
        let address = |ip, prefix_len, is_temporary| InterfaceAddress {
            ip,
            prefix_len,
            interface: interface.index,
            is_temporary,
            is_bridge,
            is_tunnel,
        };

        all.extend(interface.ipv4.iter().map(|net| address(net.addr().into(), net.prefix_len(), false)));
        let is_temporary = |n: usize| interface.ipv6_addr_flags.get(n).is_some_and(|flags| flags.temporary);
        all.extend(
            interface
                .ipv6
                .iter()
                .enumerate()
                .map(|(n, net)| address(net.addr().into(), net.prefix_len(), is_temporary(n))),
        );
    }
    all
}

/// The IPv4 router of the default route, if there is one. This call is as slow as [`interface_addresses`].
pub fn default_gateway() -> Option<Ipv4Addr> {
    netdev::default_gateway().ok()?.ipv4.first().copied()
}

/// Binds a UDP socket so that it receives the multicasts to `group`, and shares the port with other programs.
/// The caller joins the group.
///
/// # Errors
/// The system's error.
pub fn bind_multicast(socket: &Socket, group: SocketAddr) -> io::Result<()> {
    imp::bind_multicast(socket, group)
}

/// The port of `group` on every address of its family.
fn wildcard_for(group: SocketAddr) -> SocketAddr {
    let any: IpAddr =
        if group.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    SocketAddr::new(any, group.port())
}

/// Sets the maximum segment size of a TCP socket that isn't connected yet.
///
/// # Errors
/// The system's error. macOS and Windows always refuse.
pub fn set_max_segment_size(socket: SockRef<'_>, bytes: u32) -> io::Result<()> {
    imp::set_max_segment_size(&socket, bytes)
}

/// Makes a TCP socket accept no more bytes while this many are waiting to be sent.
///
/// # Errors
/// The system's error. Only Linux has the option here.
pub fn limit_unsent_bytes(socket: SockRef<'_>, bytes: u32) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    return socket.set_tcp_notsent_lowat(bytes);
    #[cfg(not(target_os = "linux"))]
    {
        let _ = (socket, bytes);
        Err(io::ErrorKind::Unsupported.into())
    }
}

/// Checks that no other socket listens on a TCP address, not even one that offers to share its port.
///
/// # Errors
/// The system's error; see [`is_port_taken`].
pub fn check_tcp_port_free(address: SocketAddr) -> io::Result<()> {
    let probe = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    imp::ignore_closed_connections(&probe)?;
    if address.is_ipv6() {
        probe.set_only_v6(true)?;
    }
    probe.bind(&address.into())?;
    probe.listen(1)
}

/// Whether a socket could not be bound because its port is taken, so that another port may work.
pub fn is_port_taken(error: &io::Error) -> bool {
    imp::is_port_taken(error)
}

/// Whether a receive failed only because the datagram exceeded the buffer.
/// Unix truncates such a datagram without an error.
pub fn is_datagram_too_long(error: &io::Error) -> bool {
    imp::is_datagram_too_long(error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_is_taken_even_if_its_listener_allows_reuse() {
        let listener = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        listener.set_reuse_address(true).unwrap();
        listener.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, 0)).into()).unwrap();
        listener.listen(1).unwrap();
        let error = check_tcp_port_free(listener.local_addr().unwrap().as_socket().unwrap()).unwrap_err();
        assert!(is_port_taken(&error), "{error}");
    }

    #[test]
    fn the_loopback_address_is_listed() {
        let all = interface_addresses();
        let loopback = all.iter().find(|address| address.ip == Ipv4Addr::LOCALHOST).expect("127.0.0.1");
        assert!(loopback.interface > 0 && !loopback.is_temporary && !loopback.is_bridge, "{loopback:?}");
    }
}
