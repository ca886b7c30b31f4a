//! The first process of a container.
//!
//! A process whose parent has ended becomes a child of process 1, and stays a zombie until process 1 waits for it. The
//! daemon cannot wait for any child that ends: it would take the exit status of the commands that it runs itself
//! ([`crate::tasks::hook`]). So, like tini and `docker run --init`, the first process only starts the daemon, passes signals on to
//! it, waits for whatever ends, and ends with the daemon's exit code.

use chinwag_api::{Failure, Kind};
use rustix::process::{Pid, Signal, WaitOptions, WaitStatus, kill_process, wait};
use std::io;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitCode};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;

/// What a shell adds to the number of the signal that ended a process.
const KILLED: i32 = 128;
/// Signals that are passed on. The kernel drops those that process 1 does not handle.
const PASSED: [Signal; 4] = [Signal::TERM, Signal::INT, Signal::HUP, Signal::QUIT];

/// Whether this process has to reap orphans.
pub(crate) fn is_needed() -> bool {
    std::process::id() == 1
}

/// Runs this very command as a child until it ends, and returns its exit code.
pub(crate) fn run() -> Result<ExitCode, Failure> {
    let code = tokio::runtime::Builder::new_current_thread().enable_all().build().and_then(|runtime| {
        runtime.block_on(async {
            let command = std::env::args_os();
            let mut child = Command::new(std::env::current_exe()?);
            child.args(command.skip(1));
            supervise(child).await
        })
    });
    let code = code
        .map_err(|e| Failure::new(Kind::Permission, "the daemon cannot be started").because(e.to_string()))?;
    Ok(ExitCode::from(code))
}

async fn supervise(mut command: Command) -> io::Result<u8> {
    let mut ended = signal(SignalKind::child())?;
    let (pass, mut passed) = mpsc::channel(PASSED.len());
    // Before the child runs, so that none is lost.
    for number in PASSED {
        let (mut signals, pass) = (signal(SignalKind::from_raw(number.as_raw()))?, pass.clone());
        tokio::spawn(
            async move { while signals.recv().await.is_some() && pass.send(number).await.is_ok() {} },
        );
    }
    // In a group of its own: Ctrl-C in a terminal reaches this process alone, and the daemon once.
    let child = command.process_group(0).spawn()?;
    let child = Pid::from_child(&child);
    loop {
        tokio::select! {
            _ = ended.recv() => {}
            // A daemon that has just ended is reaped below.
            Some(signal) = passed.recv() => drop(kill_process(child, signal)),
        }
        while let Ok(Some((pid, status))) = wait(WaitOptions::NOHANG) {
            if pid == child {
                return Ok(exit_code(status));
            }
        }
    }
}

fn exit_code(status: WaitStatus) -> u8 {
    let code = status.exit_status().or_else(|| Some(KILLED + status.terminating_signal()?));
    code.and_then(|code| u8::try_from(code).ok()).unwrap_or(u8::MAX)
}
