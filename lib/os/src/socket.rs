//! The local socket of the HTTP API: a Unix domain socket or a named pipe, addressed by a path.

#[cfg_attr(unix, path = "socket/unix.rs")]
#[cfg_attr(windows, path = "socket/windows.rs")]
mod imp;
#[cfg(feature = "tokio")]
mod stream;

#[cfg(feature = "tokio")]
pub use stream::{LocalListener, LocalStream};

use std::path::Path;

/// The maximum length of a socket's path on this system.
pub const PATH_BYTES_MAX: usize = imp::PATH_BYTES_MAX;

/// Whether a process listens at `path`. Never blocks. A suspended process with a full backlog still listens,
/// except on macOS.
pub fn is_listening(path: &Path) -> bool {
    imp::is_listening(path)
}
