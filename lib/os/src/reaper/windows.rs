use std::io;
use std::process::Command;

/// Windows has neither a process 1 nor zombies.
pub(super) async fn supervise(_: Command) -> io::Result<u8> {
    Err(io::ErrorKind::Unsupported.into())
}
