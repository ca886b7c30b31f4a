//! Processes: whether others run, how to end them, and the signals that end this one.

use chinwag_api::{Failure, Kind, StopReply};
use chinwag_os::process::is_running;
use chinwag_os::signal::{Incoming, Signals};
use std::time::{Duration, Instant};

/// The timeout for a daemon's exit. Its own shutdown gives up after two seconds.
const EXIT_TIMEOUT: Duration = Duration::from_secs(10);

/// Waits until a daemon that was asked to end has ended.
///
/// # Errors
/// `timeout` if it runs on.
pub(crate) async fn wait_for_exit(daemon: &StopReply) -> Result<(), Failure> {
    let begun = Instant::now();
    while is_running(daemon.pid) {
        if begun.elapsed() > EXIT_TIMEOUT {
            let what =
                format!("chinwagd (pid {}) has not ended within {} s", daemon.pid, EXIT_TIMEOUT.as_secs());
            return Err(Failure::new(Kind::Timeout, what).hint(format!("kill {}", daemon.pid)));
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    Ok(())
}

/// The signals that end a command which runs until Ctrl-C. A shell's background job ignores Ctrl-C unless it handles it.
pub(crate) struct StopSignals(Signals);

impl StopSignals {
    pub(crate) fn new() -> Result<Self, Failure> {
        Signals::listen(&[Incoming::Interrupt, Incoming::Terminate, Incoming::Hangup])
            .map(StopSignals)
            .map_err(|e| Failure::new(Kind::Permission, "cannot listen for signals").because(e.to_string()))
    }

    pub(crate) async fn wait(&mut self) {
        self.0.recv().await;
    }
}
