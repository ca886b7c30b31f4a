use super::now;
use chinwag_base::Moment;
use std::pin::Pin;
use std::time::Duration;
use tokio::time::{Instant, Sleep, sleep};

/// The first multiple of `period` after `now`, at most `period` later. Periodic tasks that run at these
/// moments share their wake-ups, so that an idle processor sleeps longer. Panics if `period` is zero.
pub fn next_tick(now: Moment, period: Duration) -> Moment {
    let period = period.as_nanos() as u64;
    Moment::from_nanos((now.as_nanos() / period + 1) * period)
}

/// Waits until the [`next_tick`] of `period`.
pub async fn tick(period: Duration) {
    Timer::new().until(next_tick(now(), period)).await;
}

/// A timer for a loop whose deadline rarely changes.
/// A new `Sleep` in each iteration would wake another runtime thread.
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
        // A test that pauses tokio's clock makes the timer fire early. It has to be set again then, or its
        // caller's loop would spin until the deadline has passed in real time.
        if self.deadline != deadline || (self.sleep.is_elapsed() && now() < deadline) {
            self.deadline = deadline;
            // Reading `now()` before `Instant::now()` ensures that a pause between the two readings can't
            // make the timer fire early.
            let remaining = deadline.since(now());
            self.sleep.as_mut().reset(Instant::now() + remaining);
        }
        self.sleep.as_mut().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tasks_that_start_at_different_times_tick_together() {
        let next = |ms, period_s| next_tick(Moment::from_millis(ms), Duration::from_secs(period_s));
        assert_eq!([next(5_000, 5), next(7_321, 5), next(9_999, 1)], [Moment::from_millis(10_000); 3]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_timer_that_has_fired_early_sleeps_again() {
        let hour = Duration::from_hours(1);
        let deadline = now() + hour;
        let mut timer = Timer::new();
        timer.until(deadline).await;
        let fired = Instant::now();
        timer.until(deadline).await;
        assert!(fired.elapsed() > hour / 2);
    }
}
