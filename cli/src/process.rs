//! Waits for a daemon's process to exit, and listens for the signals that stop the CLI's own process.

use chinwag_api::{Exit, Failure, Kind, StopReply};
use chinwag_os::process::is_running;
use chinwag_os::signal::{ProcessSignal, Signals};
use std::time::{Duration, Instant};

/// The timeout for a daemon's exit. The daemon's own shutdown times out after two seconds.
const EXIT_TIMEOUT: Duration = Duration::from_secs(10);

/// Waits until the process of a daemon that was asked to stop has exited.
///
/// # Errors
/// `timeout` if the daemon is still running after [`EXIT_TIMEOUT`].
pub(crate) async fn wait_for_exit(daemon: &StopReply) -> Result<(), Failure> {
    let begun = Instant::now();
    while is_running(daemon.pid) {
        if begun.elapsed() > EXIT_TIMEOUT {
            let what =
                format!("the daemon (pid {}) has not ended within {} s", daemon.pid, EXIT_TIMEOUT.as_secs());
            return Err(Failure::new(Kind::Timeout, what).hint(chinwag_os::hints::terminate(daemon.pid)));
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    Ok(())
}

pub(crate) fn listen(signals: &[ProcessSignal]) -> Result<Signals, Failure> {
    Signals::listen(signals)
        .map_err(|e| Failure::new(Kind::Permission, "cannot listen for signals").because(e.to_string()))
}

/// Ends this process `timeout` after INT or TERM. A command that listens for them may be blocked, for example
/// by a full pipe.
pub(crate) fn exit_after_signal(timeout: Duration) {
    let wait = move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().ok()?;
        runtime.block_on(async {
            listen(&[ProcessSignal::Interrupt, ProcessSignal::Terminate]).ok()?.recv().await;
            tokio::time::sleep(timeout).await;
            Some(())
        })
    };
    // Without the thread, only a blocked command misses the signal.
    let _ = std::thread::Builder::new().spawn(move || {
        if wait().is_some() {
            std::process::exit(Exit::Interrupted.code().into());
        }
    });
}

/// Listens for INT, TERM and HUP, which stop a long-running command. Without a handler, a shell's background
/// job ignores INT.
pub(crate) struct StopSignals(Signals);

impl StopSignals {
    pub(crate) fn new() -> Result<Self, Failure> {
        listen(&[ProcessSignal::Interrupt, ProcessSignal::Terminate, ProcessSignal::Hangup]).map(StopSignals)
    }

    pub(crate) async fn wait(&mut self) {
        self.0.recv().await;
    }
}
