use super::Signal;
use rustix::io::Errno;
use rustix::process::{self as sys, Pid, Resource};
use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::CommandExt as _;
use std::process::Command;

/// The first file descriptor after standard input, output and error.
const FIRST_NON_STDIO_FD: i32 = 3;

/// Converts a process id. Returns `None` for values that `kill` would interpret as a process group or as all processes.
fn to_pid(pid: u32) -> Option<Pid> {
    i32::try_from(pid).ok().and_then(Pid::from_raw)
}

pub(super) fn is_running(pid: u32) -> bool {
    to_pid(pid).is_some_and(|pid| sys::test_kill_process(pid) != Err(Errno::SRCH)) && !is_zombie(pid)
}

/// Whether the process has exited but isn't reaped yet. Always false on a system without `/proc`.
fn is_zombie(pid: u32) -> bool {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    stat.rsplit_once(") ").is_some_and(|(_, state)| state.starts_with('Z'))
}

pub(super) fn send(pid: u32, signal: Signal) {
    let signal = match signal {
        Signal::Terminate => sys::Signal::TERM,
        Signal::Kill => sys::Signal::KILL,
        Signal::Pause => sys::Signal::STOP,
        Signal::Resume => sys::Signal::CONT,
    };
    if let Some(pid) = to_pid(pid) {
        let _ = sys::kill_process(pid, signal);
    }
}

pub(super) fn command_line(pid: u32) -> Vec<OsString> {
    let line = std::fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    let Some(line) = line.strip_suffix(&[0]) else { return Vec::new() };
    line.split(|byte| *byte == 0).map(|word| OsStr::from_bytes(word).to_owned()).collect()
}

pub(super) fn shell(script: &str) -> Command {
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", script]);
    shell
}

pub(super) fn new_group(command: &mut Command) {
    command.process_group(0);
}

pub(super) fn kill_group(leader: u32) {
    if let Some(group) = to_pid(leader) {
        let _ = sys::kill_process_group(group, sys::Signal::KILL);
    }
}

pub(super) fn exec(command: &mut Command) -> io::Error {
    command.exec()
}

pub(super) fn close_files_on_exec() {
    close_fds::set_fds_cloexec_threadsafe(FIRST_NON_STDIO_FD, &[]);
}

pub(super) fn leave_terminal() {
    // `setsid` fails only in a process group leader, as after a restart, when the process already has its own session.
    let _ = sys::setsid();
}

pub(super) fn open_files_limit() -> Option<u64> {
    sys::getrlimit(Resource::Nofile).current
}

pub(super) fn open_files() -> Option<u64> {
    std::fs::read_dir("/proc/self/fd").map(|files| files.count() as u64).ok()
}
