//! Socket options and errors on Windows.

use socket2::Socket;
use std::io;
use std::net::SocketAddr;
use windows_sys::Win32::Networking::WinSock::WSAEMSGSIZE;

pub(super) fn is_bridge(_interface: &str) -> bool {
    false
}

/// Windows refuses to bind to a group's address.
pub(super) fn bind_multicast(socket: &Socket, group: SocketAddr) -> io::Result<()> {
    socket.set_reuse_address(true)?;
    socket.bind(&super::wildcard_for(group).into())
}

pub(super) fn set_max_segment_size(_: &Socket, _bytes: u32) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Closed connections never block a port here, and `SO_REUSEADDR` would let the socket bind a port that is in
/// use.
pub(super) fn ignore_closed_connections(_: &Socket) -> io::Result<()> {
    Ok(())
}

/// Windows denies access to a port that another socket holds exclusively, or that Hyper-V has reserved.
pub(super) fn is_port_taken(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::AddrInUse | io::ErrorKind::PermissionDenied)
}

pub(super) fn is_datagram_too_long(error: &io::Error) -> bool {
    error.raw_os_error() == Some(WSAEMSGSIZE)
}
