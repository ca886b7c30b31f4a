//! Processes on Windows, which has neither signals nor `exec`.

#![allow(unsafe_code, reason = "calls of the Windows API")]

use super::Signal;
use crate::windows::{check, has_code, own};
use std::ffi::OsStr;
use std::io;
use std::os::windows::io::{AsRawHandle as _, OwnedHandle};
use std::os::windows::process::CommandExt as _;
use std::process::Command;
use std::ptr::{null, null_mut, without_provenance_mut};
use windows_sys::Win32::Foundation::{
    ERROR_ACCESS_DENIED, HANDLE_FLAG_INHERIT, SetHandleInformation, WAIT_OBJECT_0,
};
use windows_sys::Win32::System::Console::SetConsoleCtrlHandler;
use windows_sys::Win32::System::Diagnostics::ToolHelp::{
    CreateToolhelp32Snapshot, TH32CS_SNAPTHREAD, THREADENTRY32, Thread32First, Thread32Next,
};
use windows_sys::Win32::System::IO::CancelIoEx;
use windows_sys::Win32::System::JobObjects::{
    AssignProcessToJobObject, CreateJobObjectW, JOB_OBJECT_LIMIT_BREAKAWAY_OK,
    JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE, JOBOBJECT_EXTENDED_LIMIT_INFORMATION,
    JobObjectExtendedLimitInformation, QueryInformationJobObject, SetInformationJobObject,
};
use windows_sys::Win32::System::Threading::{
    CREATE_BREAKAWAY_FROM_JOB, CREATE_NEW_PROCESS_GROUP, CREATE_NO_WINDOW, OpenProcess, OpenThread,
    PROCESS_SET_QUOTA, PROCESS_SYNCHRONIZE, PROCESS_TERMINATE, ResumeThread, SuspendThread,
    THREAD_SUSPEND_RESUME, TerminateProcess, WaitForSingleObject,
};

pub(super) const IS_COMMAND_LINE_PUBLIC: bool = false;

/// The exit code of a killed process, as a Unix shell reports it.
const KILLED: u32 = 137;
/// The time that a background process waits for its successor to fail. `chinwag restart` watches the old
/// process for a minute.
const HANDOVER_MS: u32 = 70_000;
/// The number of handles that [`detach`] keeps from a child. The system assigns the lowest free ones.
const HANDLES_MAX: usize = 4_096;
const LIMITS_BYTES: u32 = size_of::<JOBOBJECT_EXTENDED_LIMIT_INFORMATION>() as u32;

fn open_process(pid: u32, rights: u32) -> io::Result<OwnedHandle> {
    // SAFETY: The call takes no pointers, and the handle is new.
    unsafe { own(OpenProcess(rights, 0, pid)) }
}

fn exits_within(process: &impl std::os::windows::io::AsRawHandle, timeout_ms: u32) -> bool {
    // SAFETY: The handle is open.
    unsafe { WaitForSingleObject(process.as_raw_handle(), timeout_ms) == WAIT_OBJECT_0 }
}

pub(super) fn is_running(pid: u32) -> bool {
    match open_process(pid, PROCESS_SYNCHRONIZE) {
        Ok(process) => !exits_within(&process, 0),
        Err(error) => has_code(&error, &[ERROR_ACCESS_DENIED]),
    }
}

pub(super) fn send(pid: u32, signal: Signal) {
    match signal {
        Signal::Kill => {
            if let Ok(process) = open_process(pid, PROCESS_TERMINATE) {
                // SAFETY: The handle is open.
                unsafe { TerminateProcess(process.as_raw_handle(), KILLED) };
            }
        }
        Signal::Pause => {
            for thread in threads_of(pid) {
                // SAFETY: The handle is open.
                unsafe { SuspendThread(thread.as_raw_handle()) };
            }
        }
        Signal::Resume => {
            for thread in threads_of(pid) {
                // Suspensions add up. The call returns their previous number, or -1.
                // SAFETY: The handle is open.
                while unsafe { ResumeThread(thread.as_raw_handle()) }.cast_signed() > 1 {}
            }
        }
    }
}

fn threads_of(pid: u32) -> Vec<OwnedHandle> {
    let mut threads = Vec::new();
    // SAFETY: The call takes no pointers, and the handle is new.
    let Ok(snapshot) = (unsafe { own(CreateToolhelp32Snapshot(TH32CS_SNAPTHREAD, 0)) }) else {
        return threads;
    };
    let mut entry = THREADENTRY32 { dwSize: size_of::<THREADENTRY32>() as u32, ..THREADENTRY32::default() };
    // SAFETY: The snapshot is open, and `entry` states its size.
    let mut is_found = unsafe { Thread32First(snapshot.as_raw_handle(), &mut entry) } != 0;
    while is_found {
        if entry.th32OwnerProcessID == pid {
            // SAFETY: The call takes no pointers, and the handle is new.
            threads.extend(unsafe { own(OpenThread(THREAD_SUSPEND_RESUME, 0, entry.th32ThreadID)) });
        }
        // SAFETY: As for the first entry.
        is_found = unsafe { Thread32Next(snapshot.as_raw_handle(), &mut entry) } != 0;
    }
    threads
}

pub(super) fn shell(script: &str) -> Command {
    let mut shell = Command::new(std::env::var_os("ComSpec").unwrap_or_else(|| "cmd.exe".into()));
    // `/D` skips the user's AutoRun commands. With `/S`, cmd removes the outer quotes and keeps all others.
    shell.args(["/D", "/S", "/C"]).raw_arg(format!("\"{script}\""));
    shell
}

pub(super) fn new_group(command: &mut Command) {
    command.creation_flags(CREATE_NEW_PROCESS_GROUP);
}

/// Puts a process and its future descendants, except background daemons,
/// into a new job object with these further limits.
fn new_job(pid: u32, limit_flags: u32) -> io::Result<OwnedHandle> {
    // SAFETY: Both pointers are optional, and the handle is new.
    let job = unsafe { own(CreateJobObjectW(null(), null())) }?;
    let mut limits = JOBOBJECT_EXTENDED_LIMIT_INFORMATION::default();
    limits.BasicLimitInformation.LimitFlags = JOB_OBJECT_LIMIT_BREAKAWAY_OK | limit_flags;
    let class = JobObjectExtendedLimitInformation;
    let limits = (&raw const limits).cast();
    // SAFETY: The job is open, and `limits` has the type and the size that this class requires.
    check(unsafe { SetInformationJobObject(job.as_raw_handle(), class, limits, LIMITS_BYTES) })?;
    let process = open_process(pid, PROCESS_SET_QUOTA | PROCESS_TERMINATE)?;
    // SAFETY: Both handles are open.
    check(unsafe { AssignProcessToJobObject(job.as_raw_handle(), process.as_raw_handle()) })?;
    Ok(job)
}

/// A job object.
#[cfg(feature = "tokio")]
#[derive(Debug)]
pub(super) struct GroupHandle(OwnedHandle);

#[cfg(feature = "tokio")]
impl GroupHandle {
    /// The child starts suspended, so that it can't start a process before it is in the job.
    pub(super) fn prepare(command: &mut Command) {
        use windows_sys::Win32::System::Threading::CREATE_SUSPENDED;
        // Without a window the child gets a console of its own, and its output would not be seen.
        let window = if io::IsTerminal::is_terminal(&io::stdout()) { 0 } else { CREATE_NO_WINDOW };
        command.creation_flags(CREATE_NEW_PROCESS_GROUP | window | CREATE_SUSPENDED);
    }

    pub(super) fn of(leader: u32) -> io::Result<Self> {
        let job = new_job(leader, 0)?;
        send(leader, Signal::Resume);
        Ok(GroupHandle(job))
    }

    pub(super) async fn terminate(&mut self, leader: &mut tokio::process::Child) {
        self.kill();
        let _ = leader.wait().await;
    }

    pub(super) fn waits_for_terminal(&self) -> bool {
        false
    }

    pub(super) fn kill(&self) {
        // SAFETY: The job is open.
        unsafe { windows_sys::Win32::System::JobObjects::TerminateJobObject(self.0.as_raw_handle(), KILLED) };
    }
}

pub(super) fn variable_value(bytes: &[u8]) -> Option<&OsStr> {
    str::from_utf8(bytes).ok().map(OsStr::new)
}

pub(super) fn exec(command: &mut Command) -> io::Error {
    match run_successor(command) {
        Ok(code) => std::process::exit(code),
        Err(error) => error,
    }
}

/// Runs `command` with this process's console and streams, and returns the exit code for this process.
fn run_successor(command: &mut Command) -> io::Result<i32> {
    extern "system" fn ignore(_event: u32) -> i32 {
        1
    }
    // A thread that still reads standard input would block the child's use of it.
    // SAFETY: The call fails for an invalid handle, and the pointer is optional.
    unsafe { CancelIoEx(io::stdin().as_raw_handle(), null()) };
    // The child receives Ctrl-C too, and this process exits after it.
    // SAFETY: The handler has the required signature, and touches no state.
    check(unsafe { SetConsoleCtrlHandler(Some(ignore), 1) })?;
    let mut child = command.spawn()?;
    if super::is_detached() && !exits_within(&child, HANDOVER_MS) {
        return Ok(0);
    }
    // The parent of this process knows only this pid, so killing it must kill the child.
    // This fails if the child has exited.
    let _job = new_job(child.id(), JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE);
    Ok(child.wait()?.code().unwrap_or(1))
}

pub(super) fn detach(command: &mut Command) {
    // A child inherits every inheritable handle, such as the pipe of `chinwag up | more`.
    // `Command` makes its own copies of the streams that the child gets. Handles are multiples of four.
    let streams = [io::stdin().as_raw_handle(), io::stdout().as_raw_handle(), io::stderr().as_raw_handle()];
    for handle in (1..=HANDLES_MAX).map(|index| without_provenance_mut(index * 4)).chain(streams) {
        // SAFETY: The call fails for a value that is not a handle,
        // and otherwise changes only the flag for inheritance.
        unsafe { SetHandleInformation(handle, HANDLE_FLAG_INHERIT, 0) };
    }
    // An SSH session ends all processes of its job. Leaving a job that forbids it would fail the start.
    let breakaway = if may_leave_job() { CREATE_BREAKAWAY_FROM_JOB } else { 0 };
    // The child gets a hidden console of its own, which survives this one.
    command.creation_flags(CREATE_NEW_PROCESS_GROUP | CREATE_NO_WINDOW | breakaway);
}

fn may_leave_job() -> bool {
    let mut limits = JOBOBJECT_EXTENDED_LIMIT_INFORMATION::default();
    let class = JobObjectExtendedLimitInformation;
    let start = (&raw mut limits).cast();
    // SAFETY: Null stands for the job of this process, and `limits` has the type and the size that this class
    // requires.
    let is_in_job =
        unsafe { QueryInformationJobObject(null_mut(), class, start, LIMITS_BYTES, null_mut()) } != 0;
    is_in_job && limits.BasicLimitInformation.LimitFlags & JOB_OBJECT_LIMIT_BREAKAWAY_OK != 0
}

pub(super) fn leave_terminal() {}

pub(super) fn raise_open_files_limit(_wanted: u64) {}

pub(super) fn open_files_limit() -> Option<u64> {
    None
}

pub(super) fn open_files() -> Option<u64> {
    None
}
