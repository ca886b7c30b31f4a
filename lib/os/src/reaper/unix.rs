use rustix::process::{Pid, Signal, WaitOptions, WaitStatus, kill_process, wait};
use std::io;
use std::os::unix::process::CommandExt as _;
use std::process::Command;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;

/// A shell reports death by a signal as this number plus the signal's number.
const SIGNAL_EXIT_BASE: i32 = 128;
/// Signals that process 1 forwards to the child. The kernel drops signals that process 1 doesn't handle.
const FORWARDED_SIGNALS: [Signal; 4] = [Signal::TERM, Signal::INT, Signal::HUP, Signal::QUIT];

pub(super) async fn supervise(mut command: Command) -> io::Result<u8> {
    let mut child_exits = signal(SignalKind::child())?;
    let (sender, mut received) = mpsc::channel(FORWARDED_SIGNALS.len());
    // The handlers are installed before the child starts, so that no signal is lost.
    for number in FORWARDED_SIGNALS {
        let mut signals = signal(SignalKind::from_raw(number.as_raw()))?;
        let sender = sender.clone();
        tokio::spawn(
            async move { while signals.recv().await.is_some() && sender.send(number).await.is_ok() {} },
        );
    }

    // The child gets its own process group; otherwise it would receive Ctrl-C twice, from the terminal and
    // from this process.
    let child = command.process_group(0).spawn()?;
    let child = Pid::from_child(&child);

    loop {
        tokio::select! {
            _ = child_exits.recv() => {}
            // Forwarding fails if the child has just exited; the child is reaped below.
            Some(signal) = received.recv() => drop(kill_process(child, signal)),
        }
        while let Ok(Some((pid, status))) = wait(WaitOptions::NOHANG) {
            if pid == child {
                return Ok(exit_code(status));
            }
        }
    }
}

fn exit_code(status: WaitStatus) -> u8 {
    let code = status.exit_status().or_else(|| Some(SIGNAL_EXIT_BASE + status.terminating_signal()?));
    code.and_then(|code| u8::try_from(code).ok()).unwrap_or(u8::MAX)
}
