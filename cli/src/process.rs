//! Processes: whether others run, how to end them, and the signals that end this one.

use chinwag_api::{Failure, Kind, StopReply};
use rustix::process::{Pid, Signal, kill_process, test_kill_process};
use std::time::{Duration, Instant};
use tokio::signal::unix::{self, SignalKind};

/// How long a daemon that was asked to end may take; it gives up its goodbye after two seconds.
const END_WITHIN: Duration = Duration::from_secs(10);

/// Waits until a daemon that was asked to end has ended.
///
/// # Errors
/// `timeout` if it runs on.
pub(crate) async fn ended(daemon: &StopReply) -> Result<(), Failure> {
    let begun = Instant::now();
    while !is_gone(daemon.pid) {
        if begun.elapsed() > END_WITHIN {
            let what =
                format!("chinwagd (pid {}) has not ended within {} s", daemon.pid, END_WITHIN.as_secs());
            return Err(Failure::new(Kind::Timeout, what).hint(format!("kill {}", daemon.pid)));
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    Ok(())
}

/// Whether the process has ended; a zombie has.
pub(crate) fn is_gone(pid: u32) -> bool {
    let Some(target) = of(pid) else { return true };
    if matches!(test_kill_process(target), Err(rustix::io::Errno::SRCH)) {
        return true;
    }
    // Where there is no /proc, a zombie counts as running until it is reaped.
    std::fs::read_to_string(format!("/proc/{pid}/stat"))
        .ok()
        .and_then(|stat| stat.rsplit(") ").next().map(|rest| rest.starts_with('Z')))
        .unwrap_or(false)
}

/// Sends a signal, if the process still exists.
pub(crate) fn signal(pid: u32, signal: Signal) {
    if let Some(target) = of(pid) {
        let _ = kill_process(target, signal);
    }
}

/// Never the process group (0) and never all processes (-1).
fn of(pid: u32) -> Option<Pid> {
    i32::try_from(pid).ok().and_then(Pid::from_raw)
}

/// The signals that end a command which runs until Ctrl-C. A shell's background job ignores Ctrl-C unless it handles it.
pub(crate) struct Stop([unix::Signal; 3]);

impl Stop {
    pub(crate) fn new() -> Result<Self, Failure> {
        let on = |kind| {
            unix::signal(kind).map_err(|e| {
                Failure::new(Kind::Permission, "cannot listen for signals").because(e.to_string())
            })
        };
        Ok(Stop([on(SignalKind::interrupt())?, on(SignalKind::terminate())?, on(SignalKind::hangup())?]))
    }

    pub(crate) async fn wait(&mut self) {
        let [interrupt, terminate, hangup] = &mut self.0;
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            _ = hangup.recv() => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_is_gone_once_it_has_ended() {
        assert!(!is_gone(std::process::id()));
        assert!(is_gone(0));
        assert!(is_gone(u32::MAX));
        let mut child = std::process::Command::new("sleep").arg("60").spawn().unwrap();
        assert!(!is_gone(child.id()));
        signal(child.id(), Signal::KILL);
        let ended = (0..200).any(|_| {
            std::thread::sleep(std::time::Duration::from_millis(10));
            is_gone(child.id())
        });
        assert!(ended, "a zombie has ended");
        child.wait().unwrap();
    }
}
