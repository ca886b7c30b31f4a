use super::Signal;
use rustix::io::Errno;
use rustix::process::{self as sys, Pid, Resource, Rlimit};
use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::CommandExt as _;
use std::process::Command;

pub(super) const IS_COMMAND_LINE_PUBLIC: bool = true;

/// The first file descriptor after standard input, output and error.
const FIRST_NON_STDIO_FD: i32 = 3;

/// Converts a process id. Returns `None` for values that `kill` would interpret as a process group or as all
/// processes.
fn to_pid(pid: u32) -> Option<Pid> {
    i32::try_from(pid).ok().and_then(Pid::from_raw)
}

pub(super) fn is_running(pid: u32) -> bool {
    to_pid(pid).is_some_and(|pid| sys::test_kill_process(pid) != Err(Errno::SRCH) && !is_zombie(pid))
}

/// Whether the process has exited but isn't reaped yet.
fn is_zombie(pid: Pid) -> bool {
    if cfg!(target_os = "macos") {
        // Unlike `kill`, this call finds only live processes there.
        return sys::getpgid(Some(pid)) == Err(Errno::SRCH);
    }
    let stat = std::fs::read_to_string(format!("/proc/{}/stat", pid.as_raw_nonzero())).unwrap_or_default();
    stat.rsplit_once(") ").is_some_and(|(_, state)| state.starts_with('Z'))
}

pub(super) fn send(pid: u32, signal: Signal) {
    let signal = match signal {
        Signal::Kill => sys::Signal::KILL,
        Signal::Pause => sys::Signal::STOP,
        Signal::Resume => sys::Signal::CONT,
    };
    if let Some(pid) = to_pid(pid) {
        let _ = sys::kill_process(pid, signal);
    }
}

pub(super) fn shell(script: &str) -> Command {
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", script]);
    shell
}

pub(super) fn new_group(command: &mut Command) {
    command.process_group(0);
}

#[cfg(feature = "tokio")]
#[derive(Debug)]
pub(super) struct GroupHandle {
    leader: Pid,
    /// A shell in the group that ends it when its input is closed, which is when this process has died.
    /// `None` on a system without a shell.
    guard: Option<tokio::process::Child>,
}

#[cfg(feature = "tokio")]
impl GroupHandle {
    pub(super) fn prepare(command: &mut Command) {
        new_group(command);
    }

    pub(super) fn of(leader: u32) -> io::Result<Self> {
        use std::process::Stdio;
        let leader = to_pid(leader).ok_or(io::ErrorKind::InvalidInput)?;
        let timeout_s = super::group::EXIT_TIMEOUT.as_secs();
        let script = format!("trap '' HUP TERM; read _; kill -TERM 0; sleep {timeout_s}; kill -KILL 0");
        let mut guard = tokio::process::Command::from(shell(&script));
        guard.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        guard.process_group(leader.as_raw_nonzero().get()).kill_on_drop(true);
        Ok(GroupHandle { leader, guard: guard.spawn().ok() })
    }

    /// Sends `SIGTERM`, and returns when the group is empty.
    pub(super) async fn terminate(&mut self, leader: &mut tokio::process::Child) {
        // A process that was stopped for reading from the terminal takes the signal only when it continues.
        for signal in [sys::Signal::TERM, sys::Signal::CONT] {
            let _ = sys::kill_process_group(self.leader, signal);
        }
        let _ = leader.wait().await;
        if let Some(guard) = &mut self.guard {
            let _ = guard.kill().await;
        }
        while sys::test_kill_process_group(self.leader).is_ok() {
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
    }

    /// The signal goes to the whole group, so it stops the guard even if the leader handles it.
    pub(super) fn waits_for_terminal(&self) -> bool {
        use sys::{WaitId, WaitIdOptions as Options};
        let stop = sys::waitid(
            WaitId::Pgid(Some(self.leader)),
            Options::STOPPED | Options::NOHANG | Options::NOWAIT,
        );
        let signal = stop.ok().flatten().and_then(|status| status.stopping_signal());
        signal.is_some_and(|signal| {
            [sys::Signal::TTIN, sys::Signal::TTOU].map(sys::Signal::as_raw).contains(&signal)
        })
    }

    pub(super) fn kill(&self) {
        let _ = sys::kill_process_group(self.leader, sys::Signal::KILL);
    }
}

pub(super) fn variable_value(bytes: &[u8]) -> Option<&OsStr> {
    Some(OsStr::from_bytes(bytes))
}

pub(super) fn exec(command: &mut Command) -> io::Error {
    command.exec()
}

pub(super) fn detach(_: &mut Command) {
    close_fds::set_fds_cloexec_threadsafe(FIRST_NON_STDIO_FD, &[]);
}

pub(super) fn leave_terminal() {
    // `setsid` fails only in a process group leader, as after a restart,
    // when the process already has its own session.
    let _ = sys::setsid();
}

pub(super) fn raise_open_files_limit(wanted: u64) {
    let Rlimit { current, maximum } = sys::getrlimit(Resource::Nofile);
    let wanted = maximum.map_or(wanted, |maximum| maximum.min(wanted));
    if current.is_some_and(|current| current < wanted) {
        // `chinwag doctor` reports a limit that stays too low.
        let _ = sys::setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), maximum });
    }
}

pub(super) fn open_files_limit() -> Option<u64> {
    sys::getrlimit(Resource::Nofile).current
}

pub(super) fn open_files() -> Option<u64> {
    let dir = if cfg!(target_os = "linux") { "/proc/self/fd" } else { "/dev/fd" };
    std::fs::read_dir(dir).map(|files| files.count() as u64).ok()
}
