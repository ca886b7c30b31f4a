//! Limits how often a member posts to one mailbox, and how often it repeats what has failed.

use chinwag_base::Moment;
use std::time::Duration;

/// The rounds of posts that need no pause.
const BURST: u32 = 10;
const RETRY_DELAY_MIN: Duration = Duration::from_secs(2);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(300);

/// A token bucket, as the time at which it is full again.
#[derive(Debug, Default)]
pub(super) struct Pace(Moment);

impl Pace {
    pub(super) fn next_round(&self, now: Moment, interval: Duration) -> Moment {
        now + self.0.since(now).saturating_sub(interval * (BURST - 1))
    }

    /// Rounds for waiting clients ignore the pace, and leave no debt.
    pub(super) fn on_round(&mut self, now: Moment, interval: Duration) {
        self.0 = (self.0.max(now) + interval).min(now + interval * BURST);
    }
}

#[derive(Debug, Default)]
pub(super) struct Retry {
    due: Option<Moment>,
    last_delay: Duration,
}

impl Retry {
    pub(super) fn on_failure(&mut self, now: Moment) {
        if self.due.is_none() {
            self.last_delay = (2 * self.last_delay).clamp(RETRY_DELAY_MIN, RETRY_DELAY_MAX);
            self.due = Some(now + self.last_delay);
        }
    }

    /// Makes a planned retry due, because a client waits.
    pub(super) fn hurry(&mut self, now: Moment) {
        self.due = self.due.map(|due| due.min(now));
    }

    pub(super) fn take_if(&mut self, is_due: impl FnOnce(Moment) -> bool) -> bool {
        self.due.take_if(|due| is_due(*due)).is_some()
    }

    /// Forgets the earlier failures, unless one is still to be repeated.
    pub(super) fn on_success(&mut self) {
        if self.due.is_none() {
            self.last_delay = Duration::ZERO;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ten_rounds_need_no_pause_and_then_one_follows_in_each_interval() {
        let interval = Duration::from_secs(5);
        let mut pace = Pace::default();
        let mut now = Moment::ZERO;
        let mut seconds = Vec::new();
        for _ in 0..12 {
            now = pace.next_round(now, interval);
            pace.on_round(now, interval);
            seconds.push(now.as_millis() / 1_000);
        }
        assert_eq!(seconds, [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 5, 10]);
    }
}
