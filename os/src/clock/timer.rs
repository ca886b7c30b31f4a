use super::now;
use chinwag_base::Moment;
use std::pin::Pin;
use std::time::Duration;
use tokio::time::{Instant, Sleep, sleep};

/// A timer for a loop whose deadline rarely changes. A new `Sleep` in each iteration would wake another runtime thread.
#[derive(Debug)]
pub struct Timer {
    deadline: Moment,
    sleep: Pin<Box<Sleep>>,
}

impl Timer {
    /// Creates an expired timer. Panics outside a tokio runtime.
    #[expect(clippy::new_without_default, reason = "it needs a runtime")]
    pub fn new() -> Self {
        Timer { deadline: now(), sleep: Box::pin(sleep(Duration::ZERO)) }
    }

    /// Waits until `deadline`. Cancel safe.
    pub async fn until(&mut self, deadline: Moment) {
        if std::mem::replace(&mut self.deadline, deadline) != deadline {
            // Reading `now()` before `Instant::now()` ensures that a pause between the two readings can't make the timer fire
            // early.
            let remaining = deadline.since(now());
            self.sleep.as_mut().reset(Instant::now() + remaining);
        }
        self.sleep.as_mut().await;
    }
}
