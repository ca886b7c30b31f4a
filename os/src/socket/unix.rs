use rustix::io::Errno;
use rustix::net::{AddressFamily, SocketAddrUnix, SocketFlags, SocketType};
use std::path::Path;

pub(super) fn is_listening(path: &Path) -> bool {
    let connect = || {
        let address = SocketAddrUnix::new(path)?;
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        let socket = rustix::net::socket_with(AddressFamily::UNIX, SocketType::STREAM, flags, None)?;
        rustix::net::connect(&socket, &address)
    };
    matches!(connect(), Ok(()) | Err(Errno::AGAIN | Errno::INPROGRESS))
}

/// The socket operations that need tokio.
#[cfg(feature = "tokio")]
pub(super) mod runtime {
    use crate::User;
    use std::fs::Permissions;
    use std::io;
    use std::os::unix::fs::PermissionsExt as _;
    use std::path::Path;

    pub(crate) use tokio::net::{UnixListener as Listener, UnixStream as Stream};

    pub(crate) fn bind(path: &Path) -> io::Result<Listener> {
        let listener = Listener::bind(path)?;
        std::fs::set_permissions(path, Permissions::from_mode(0o600))?;
        Ok(listener)
    }

    pub(crate) async fn accept(listener: &Listener) -> io::Result<Stream> {
        Ok(listener.accept().await?.0)
    }

    pub(crate) async fn connect(path: &Path) -> io::Result<Stream> {
        Stream::connect(path).await
    }

    pub(crate) fn peer_user(stream: &Stream) -> io::Result<User> {
        Ok(User::from_uid(stream.peer_cred()?.uid()))
    }
}
