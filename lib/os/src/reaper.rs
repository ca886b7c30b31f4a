//! The duties of process 1 in a container.
//!
//! An orphaned process becomes a child of process 1, and stays a zombie until process 1 waits for it. The
//! daemon can't wait for arbitrary children: it would take the exit status of its own `on-member` commands.
//! So, like tini and `docker run --init`, process 1 only starts the daemon, forwards signals to it, reaps
//! orphans, and exits with the daemon's exit code.

#[cfg_attr(unix, path = "reaper/unix.rs")]
#[cfg_attr(windows, path = "reaper/windows.rs")]
mod imp;

use std::io;
use std::process::{Command, ExitCode};

/// Whether this process has to reap orphans.
pub fn is_needed() -> bool {
    std::process::id() == 1
}

/// Runs this process's command line again as a child, reaps orphans until it exits,
/// and returns its exit code.
pub fn run() -> io::Result<ExitCode> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(std::env::args_os().skip(1));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(imp::supervise(command)).map(ExitCode::from)
}
