//! Detection of stuck tasks and threads.

use crate::lock;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// The current step of a task or thread, which a health check reads from outside. Clones share the state.
#[derive(Debug, Clone)]
pub struct Progress(Arc<Mutex<Step>>);

#[derive(Debug, Clone, Copy)]
enum Step {
    Idle { since: Instant },
    Busy { since: Instant, timeout: Duration },
}

impl Default for Progress {
    fn default() -> Self {
        Progress(Arc::new(Mutex::new(Step::Idle { since: Instant::now() })))
    }
}

impl Progress {
    /// Begins a step that counts as stuck after `timeout_ms`.
    pub fn begin(&self, timeout_ms: u64) {
        *lock(&self.0) = Step::Busy { since: Instant::now(), timeout: Duration::from_millis(timeout_ms) };
    }

    /// Ends the current step and becomes idle.
    pub fn end(&self) {
        *lock(&self.0) = Step::Idle { since: Instant::now() };
    }

    /// The duration of the current step, if it exceeds its timeout. Time spent suspended doesn't count.
    pub fn stuck(&self) -> Option<Duration> {
        self.stuck_at(Instant::now())
    }

    /// Like [`Progress::stuck`], at the time `now`.
    pub fn stuck_at(&self, now: Instant) -> Option<Duration> {
        match *lock(&self.0) {
            Step::Idle { .. } => None,
            Step::Busy { since, timeout } => {
                Some(now.saturating_duration_since(since)).filter(|elapsed| *elapsed > timeout)
            }
        }
    }

    /// The time since the last step ended; `None` during a step.
    pub fn idle(&self) -> Option<Duration> {
        match *lock(&self.0) {
            Step::Idle { since } => Some(since.elapsed()),
            Step::Busy { .. } => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_that_exceeds_its_timeout_is_stuck_until_it_ends() {
        let progress = Progress::default();
        let in_s = |s| progress.stuck_at(Instant::now() + Duration::from_secs(s));
        assert_eq!(in_s(3_600), None, "an idle task is not stuck");
        progress.begin(10_000);
        assert_eq!(in_s(9), None);
        assert!(in_s(11).is_some_and(|elapsed| elapsed.as_secs() >= 11 - 1));
        progress.begin(600_000);
        assert_eq!(in_s(500), None, "each step has its own timeout");
        progress.end();
        assert_eq!(in_s(3_600), None);
        assert!(progress.idle().is_some());
    }
}
