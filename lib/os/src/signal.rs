//! Signals that this process receives. [`crate::process::send`] sends signals to other processes.

#[cfg_attr(unix, path = "signal/unix.rs")]
#[cfg_attr(windows, path = "signal/windows.rs")]
mod imp;

use std::future::poll_fn;
use std::io;
use std::task::Poll;

/// A signal that this process can listen for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProcessSignal {
    /// Ctrl-C (`SIGINT`).
    Interrupt,
    /// A request to exit (`SIGTERM`). On Windows: Ctrl-Break, the closing of the console, or a shutdown.
    Terminate,
    /// The terminal was closed; for a daemon, a request to reload its configuration (`SIGHUP`).
    /// Windows has none.
    Hangup,
}

#[derive(Debug)]
pub struct Signals(Vec<imp::Listener>);

impl Signals {
    /// Starts to listen. These signals lose their default action for the rest of the process.
    /// Panics outside a tokio runtime.
    pub fn listen(signals: &[ProcessSignal]) -> io::Result<Self> {
        signals.iter().copied().map(imp::listen).collect::<io::Result<_>>().map(Signals)
    }

    /// Waits for the next of these signals. Cancel safe.
    pub async fn recv(&mut self) {
        poll_fn(|cx| {
            let is_received = self.0.iter_mut().any(|listener| listener.poll_recv(cx).is_ready());
            if is_received { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }
}

/// Waits for Ctrl-C. If no handler can be installed it waits forever, and Ctrl-C keeps its default action.
pub async fn ctrl_c() {
    if tokio::signal::ctrl_c().await.is_err() {
        std::future::pending().await
    }
}
