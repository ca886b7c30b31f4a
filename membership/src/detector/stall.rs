//! Local stalls and sleeps: times in which this process didn't run.
//!
//! A *stall* is a short pause, for example of two seconds while the machine swaps. A *sleep* is a suspend, or
//! a pause of more than 30 s. To a process that didn't run all other members look silent, so the
//! [`Detector`](super::Detector) discards the evidence that it was collecting. Repeated stalls are also
//! advertised to the other members ([`pauses`](super::pauses)), so that they wait longer for this node.
//!
//! One pause can be noticed twice: a timer runs late, and the *driver*, the code that runs this state
//! machine, measures the pause too. [`Stall::unreported`] keeps it from counting twice.

use chinwag_base::Moment;
use std::time::Duration;

/// Minimum delay of our own timers that counts as a stall.
const TIMER_LAG_MIN: Duration = Duration::from_millis(100);
/// A longer pause is a sleep, even if the system doesn't report a suspend.
const STALL_MAX: Duration = Duration::from_secs(30);

/// A time in which this process didn't run, and which has just ended.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Stall {
    lasted: Duration,
    /// The part that late timers haven't revealed already.
    unreported: Duration,
    is_suspend: bool,
    /// Whether the stall before this one was a sleep.
    follows_sleep: bool,
}

impl Stall {
    /// The stall that a timer shows by being late for `lag`; `None` if such a delay is normal.
    pub(super) fn from_timer_lag(lag: Duration) -> Option<Self> {
        if lag < TIMER_LAG_MIN {
            return None;
        }
        Some(Stall { lasted: lag, unreported: lag, is_suspend: false, follows_sleep: false })
    }

    /// Creates a stall from the driver's measurement, which may overlap `last_stall`, given with its end.
    pub(super) fn from_measurement(
        now: Moment,
        last_stall: Option<(Stall, Moment)>,
        lasted: Duration,
        is_suspend: bool,
    ) -> Option<Self> {
        if lasted < TIMER_LAG_MIN {
            return None;
        }
        let unreported = match last_stall {
            Some((_, ended)) => lasted.min(now.since(ended)),
            None => lasted,
        };
        let follows_sleep = last_stall.is_some_and(|(last, _)| last.is_sleep());
        Some(Stall { lasted, unreported, is_suspend, follows_sleep })
    }

    pub(crate) fn unreported(self) -> Duration {
        self.unreported
    }

    /// The part on which this node hasn't acted yet. Late timers take a short suspend for a stall, which keeps
    /// the connections, so its measurement counts in full.
    pub(crate) fn unhandled(self) -> Duration {
        if self.is_sleep() && !self.follows_sleep { self.lasted } else { self.unreported }
    }

    pub(crate) fn lasted(self) -> Duration {
        self.lasted
    }

    pub(crate) fn is_sleep(self) -> bool {
        self.is_suspend || self.lasted > STALL_MAX
    }
}
