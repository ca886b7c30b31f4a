//! Runs a [`MailDir`] on a thread of its own. A share may hang for ever, so nothing waits for that thread.

use super::MailDir;
use chinwag_base::NodeId;
use chinwag_base::limits::RELAY_MAIL_REQUESTS_MAX;
use chinwag_base::mail::{Answer, Request};
use chinwag_os::task::in_current_span;
use std::io;
use std::sync::mpsc::{self, RecvTimeoutError, SyncSender};
use std::time::{Duration, Instant, SystemTime};

const SWEEP_INTERVAL: Duration = Duration::from_hours(24);

/// The thread ends when this is dropped, and its requests are done.
pub struct MailThread(SyncSender<(u64, NodeId, Request)>);

impl MailThread {
    /// `on_answer` gets the number and the result of each request, in the order of the requests.
    ///
    /// # Errors
    /// If the system starts no further thread.
    pub fn spawn(
        mut dir: MailDir,
        mut on_answer: impl FnMut(u64, io::Result<Answer>) + Send + 'static,
    ) -> io::Result<Self> {
        let (sender, requests) = mpsc::sync_channel(RELAY_MAIL_REQUESTS_MAX);
        let run = move || {
            let mut next_sweep = Instant::now();
            loop {
                if Instant::now() >= next_sweep {
                    next_sweep = Instant::now() + SWEEP_INTERVAL;
                    // The next request fails for the same reason, and reports it.
                    let _ = dir.sweep(SystemTime::now());
                }
                match requests.recv_timeout(next_sweep.saturating_duration_since(Instant::now())) {
                    Ok((number, member, request)) => on_answer(number, dir.answer(member, request)),
                    Err(RecvTimeoutError::Timeout) => {}
                    Err(RecvTimeoutError::Disconnected) => return,
                }
            }
        };
        std::thread::Builder::new().name("mail".into()).spawn(in_current_span(run))?;
        Ok(MailThread(sender))
    }

    /// Drops the request if [`RELAY_MAIL_REQUESTS_MAX`] others wait.
    pub fn submit(&self, number: u64, member: NodeId, request: Request) {
        let _ = self.0.try_send((number, member, request));
    }
}
