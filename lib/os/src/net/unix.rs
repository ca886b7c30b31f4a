//! Bridges and socket options on Unix.

use socket2::Socket;
use std::io;
use std::net::SocketAddr;
use std::path::Path;

/// Whether the interface is a Linux bridge. Asks sysfs, because `netdev` reports a bridge as Ethernet.
pub(super) fn is_bridge(interface: &str) -> bool {
    Path::new("/sys/class/net").join(interface).join("bridge").exists()
}

/// On Linux this binds the group's address, so that the socket takes no unicast packets from other programs
/// on the port. macOS would use that address as the source of each packet, and so refuse to send.
pub(super) fn bind_multicast(socket: &Socket, group: SocketAddr) -> io::Result<()> {
    socket.set_reuse_address(true)?;
    // Linux delivers a multicast to every socket with `SO_REUSEADDR`; the BSDs need `SO_REUSEPORT`.
    #[cfg(not(target_os = "linux"))]
    socket.set_reuse_port(true)?;
    // Otherwise this socket would receive the groups that other sockets have joined on other interfaces.
    #[cfg(target_os = "linux")]
    if group.is_ipv4() {
        socket.set_multicast_all_v4(false)?;
    }
    let address = if cfg!(target_os = "linux") { group } else { super::wildcard_for(group) };
    socket.bind(&address.into())
}

pub(super) fn set_max_segment_size(socket: &Socket, bytes: u32) -> io::Result<()> {
    socket.set_tcp_mss(bytes)
}

pub(super) fn ignore_closed_connections(socket: &Socket) -> io::Result<()> {
    socket.set_reuse_address(true)
}

pub(super) fn is_port_taken(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::AddrInUse
}

pub(super) fn is_datagram_too_long(_: &io::Error) -> bool {
    false
}
