//! Other processes, the start of child processes, and the limits of this process.

#[cfg_attr(unix, path = "unix.rs")]
mod imp;

use std::ffi::OsString;
use std::io;
use std::process::Command;

/// Set by [`detach`] in the environment of a background process.
pub const DETACHED_ENV: &str = "CHINWAG_DETACHED";

/// A signal to another process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Signal {
    /// Asks the process to exit (`SIGTERM`).
    Terminate,
    /// Ends the process at once (`SIGKILL`).
    Kill,
    /// Suspends the process (`SIGSTOP`).
    Pause,
    /// Resumes a suspended process (`SIGCONT`).
    Resume,
}

/// Whether the process exists and has not exited, whichever user runs it.
pub fn is_running(pid: u32) -> bool {
    imp::is_running(pid)
}

/// Sends a signal. Does nothing if the process has exited.
pub fn send(pid: u32, signal: Signal) {
    imp::send(pid, signal);
}

/// The program and the arguments of a process. Empty if the system doesn't reveal them.
pub fn command_line(pid: u32) -> Vec<OsString> {
    imp::command_line(pid)
}

/// The command that runs `script` in the system's shell.
pub fn shell(script: &str) -> Command {
    imp::shell(script)
}

/// Makes the child the leader of a new process group. Ctrl-C in the terminal then doesn't reach the child, and [`kill_group`]
/// can kill it.
pub fn new_group(command: &mut Command) {
    imp::new_group(command);
}

/// Kills a child that was started with [`new_group`], and its descendants.
pub fn kill_group(leader: u32) {
    imp::kill_group(leader);
}

/// Replaces this process with `command`, and keeps the process id. Returns only on failure.
pub fn exec(command: &mut Command) -> io::Error {
    imp::exec(command)
}

/// Prepares `command` to outlive this process in the background. The child must call [`leave_terminal`].
///
/// The child inherits only the standard streams: an inherited lock would stay locked, a pipe open, and a disk busy. Nor does
/// the child report to this process's service manager.
pub fn detach(command: &mut Command) {
    imp::close_files_on_exec();
    command.env(DETACHED_ENV, "1");
    for name in crate::service::VARIABLES {
        command.env_remove(name);
    }
}

/// Whether this process was started by way of [`detach`].
pub fn is_detached() -> bool {
    std::env::var_os(DETACHED_ENV).is_some()
}

/// Disconnects this process from its terminal, so that it survives the terminal's closing.
pub fn leave_terminal() {
    imp::leave_terminal();
}

/// The number of files that this process may have open; `None` if there is no limit.
pub fn open_files_limit() -> Option<u64> {
    imp::open_files_limit()
}

/// The number of files that this process has open; `None` if it is unknown.
pub fn open_files() -> Option<u64> {
    imp::open_files()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn invalid_pids_are_not_running() {
        assert!(is_running(std::process::id()));
        assert!(!is_running(0) && !is_running(u32::MAX));
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn a_killed_child_is_not_running_before_it_is_reaped() {
        let mut child = Command::new("sleep").arg("600").spawn().unwrap();
        assert!(is_running(child.id()));
        send(child.id(), Signal::Kill);
        let has_exited = (0..3_000).any(|_| {
            std::thread::sleep(Duration::from_millis(10));
            !is_running(child.id())
        });
        assert!(has_exited);
        child.wait().unwrap();
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn the_command_line_of_this_process_equals_its_arguments() {
        assert_eq!(command_line(std::process::id()), std::env::args_os().collect::<Vec<_>>());
    }
}
