//! The local socket of the HTTP API: a Unix domain socket, addressed by a path.

#[cfg_attr(unix, path = "unix.rs")]
mod imp;
#[cfg(feature = "tokio")]
mod stream;

#[cfg(feature = "tokio")]
pub use stream::{LocalListener, LocalStream};

use std::path::Path;

/// Whether a process listens at `path`. Never blocks: a suspended process with a full backlog still listens.
pub fn is_listening(path: &Path) -> bool {
    imp::is_listening(path)
}
