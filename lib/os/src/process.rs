//! Other processes, the start of child processes, and the limits of this process.

#[cfg(feature = "tokio")]
mod group;
#[cfg_attr(unix, path = "process/unix.rs")]
#[cfg_attr(windows, path = "process/windows.rs")]
mod imp;

#[cfg(feature = "tokio")]
pub use group::{EXIT_TIMEOUT, ProcessGroup};

use std::ffi::OsStr;
use std::io;
use std::process::Command;

/// Set by [`detach`] in the environment of a background process.
pub const DETACHED_ENV: &str = "CHINWAG_DETACHED";

/// Whether other users can read the command line of a process.
pub const IS_COMMAND_LINE_PUBLIC: bool = imp::IS_COMMAND_LINE_PUBLIC;

/// Whether `path` and `PATH` are the same variable.
pub const DO_VARIABLES_IGNORE_CASE: bool = cfg!(windows);

/// The number of open files that [`raise_open_files_limit`] asks for:
/// several times a daemon's peers and clients.
const OPEN_FILES_WANTED: u64 = 4_096;

/// A signal to another process. None asks it to exit, because Windows has no such signal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Signal {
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

/// The command that runs `script` in the system's shell: `sh`, or `cmd` on Windows.
pub fn shell(script: &str) -> Command {
    imp::shell(script)
}

/// The value of a variable with these bytes; `None` on Windows unless they are UTF-8.
pub fn variable_value(bytes: &[u8]) -> Option<&OsStr> {
    imp::variable_value(bytes)
}

/// Makes the child the leader of a new process group. Ctrl-C in the terminal then doesn't reach the child.
pub fn new_group(command: &mut Command) {
    imp::new_group(command);
}

/// Replaces this process with `command`, and keeps the process id. Returns only on failure.
///
/// On Windows `command` becomes a child with a new id, and this process exits when the child does. A
/// [detached](detach) process waits for only about a minute, which is enough to show that the start has
/// failed. Close all files and sockets first.
pub fn exec(command: &mut Command) -> io::Error {
    imp::exec(command)
}

/// Prepares `command` to outlive this process in the background. The child must call [`leave_terminal`].
///
/// The child inherits only the standard streams: an inherited lock would stay locked, a pipe open, and a disk
/// busy. Nor does the child report to this process's service manager.
pub fn detach(command: &mut Command) {
    imp::detach(command);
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

/// Raises the limit of open files to what a daemon needs, as far as the system allows. macOS starts with 256.
pub fn raise_open_files_limit() {
    imp::raise_open_files_limit(OPEN_FILES_WANTED);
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
    use std::io::Write as _;
    use std::process::Stdio;
    use std::time::Duration;

    const READ_LINE: &str = if cfg!(windows) { "set /p line=" } else { "read line" };

    #[test]
    fn a_paused_child_runs_only_after_it_is_resumed() {
        let mut child = shell(READ_LINE).stdin(Stdio::piped()).spawn().unwrap();
        send(child.id(), Signal::Pause);
        send(child.id(), Signal::Pause);
        child.stdin.take().unwrap().write_all(b"line\n").unwrap();
        std::thread::sleep(Duration::from_millis(100));
        assert!(is_running(child.id()));
        send(child.id(), Signal::Resume);
        child.wait().unwrap();
    }

    #[test]
    fn the_shell_gets_a_script_with_its_quotes() {
        let output = shell(r#"echo "a  b"&& exit 3"#).output().unwrap();
        assert!(String::from_utf8_lossy(&output.stdout).contains("a  b"), "{output:?}");
        assert_eq!(output.status.code(), Some(3));
    }

    #[test]
    #[cfg(unix)]
    fn a_low_limit_of_open_files_is_raised() {
        use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
        let maximum = getrlimit(Resource::Nofile).maximum;
        setrlimit(Resource::Nofile, Rlimit { current: Some(256), maximum }).unwrap();
        raise_open_files_limit();
        assert_eq!(open_files_limit(), Some(maximum.unwrap_or(u64::MAX).min(OPEN_FILES_WANTED)));
        assert!(open_files().is_some_and(|open| open >= 3));
    }

    #[test]
    fn invalid_pids_are_not_running() {
        assert!(is_running(std::process::id()));
        assert!(!is_running(0) && !is_running(u32::MAX));
    }

    #[test]
    fn a_killed_child_is_not_running_before_it_is_reaped() {
        let mut child = shell(READ_LINE).stdin(Stdio::piped()).spawn().unwrap();
        assert!(is_running(child.id()));
        send(child.id(), Signal::Kill);
        let has_exited = (0..3_000).any(|_| {
            std::thread::sleep(Duration::from_millis(10));
            !is_running(child.id())
        });
        assert!(has_exited);
        child.wait().unwrap();
    }
}
