use rustix::io::{Errno, FdFlags, fcntl_setfd, ioctl_fionbio};
use rustix::net::{AddressFamily, SocketAddrUnix, SocketType};
use std::path::Path;

/// The size of `sun_path`, without the final zero.
pub(super) const PATH_BYTES_MAX: usize = if cfg!(target_os = "linux") { 107 } else { 103 };

pub(super) fn is_listening(path: &Path) -> bool {
    let connect = || {
        let address = SocketAddrUnix::new(path)?;
        // macOS can't set these flags when it creates the socket.
        let socket = rustix::net::socket(AddressFamily::UNIX, SocketType::STREAM, None)?;
        fcntl_setfd(&socket, FdFlags::CLOEXEC)?;
        ioctl_fionbio(&socket, true)?;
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
