//! The time for which the members were apart, for the next `converged`.
//!
//! Suppose that bob is away from 10:00 to 12:00, and cleo from 11:00 to 13:00. The members were then apart for
//! three hours, although the sync at the end takes milliseconds.

use chinwag_base::WallTime;
use std::time::Duration;

/// A shorter absence is a reconnection, and its length tells a reader nothing.
const ABSENCE_MIN: Duration = Duration::from_secs(2);
/// The time after a return by which a `converged` has followed, if one does. None follows a short silence in
/// which no member has missed a write.
const REPORT_DELAY_MS_MAX: u64 = 5_000;

#[derive(Debug, Default)]
pub(super) struct Separation {
    /// The beginning of the first absence since the last `converged`, and the end of the last one.
    unix_ms: Option<(u64, u64)>,
}

impl Separation {
    /// Records that a member, which may be this one, is back after this time.
    pub(super) fn on_return(&mut self, at: WallTime, absence: Duration) {
        if absence >= ABSENCE_MIN {
            let began = at.unix_ms().saturating_sub(absence.as_millis() as u64);
            let first = self.unix_ms.map_or(began, |(first, _)| first.min(began));
            self.unix_ms = Some((first, at.unix_ms()));
        }
    }

    /// Call this once a second while all members agree.
    pub(super) fn on_agreeing(&mut self, at: WallTime) {
        self.unix_ms.take_if(|(_, ended)| at.unix_ms().abs_diff(*ended) > REPORT_DELAY_MS_MAX);
    }

    /// The time apart for a `converged` whose sync `took` this long. `None` unless that sync has followed the
    /// last return: an eviction, too, makes the remaining members agree.
    pub(super) fn take(&mut self, at: WallTime, took: Duration) -> Option<Duration> {
        let (began, ended) = self.unix_ms.take()?;
        let is_recent = at.unix_ms().abs_diff(ended) <= took.as_millis() as u64 + REPORT_DELAY_MS_MAX;
        ended.checked_sub(began).filter(|_| is_recent).map(Duration::from_millis)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_hours(1);

    fn hour(hour: u64) -> WallTime {
        WallTime::from_unix_ms(hour * 3_600_000)
    }

    #[test]
    fn overlapping_absences_count_as_one_and_a_silence_without_a_line_is_forgotten() {
        let mut separation = Separation::default();
        separation.on_return(hour(8), 3 * ABSENCE_MIN);
        separation.on_agreeing(hour(9));
        separation.on_return(hour(12), 2 * HOUR);
        separation.on_return(hour(13), 2 * HOUR);
        separation.on_agreeing(hour(13));
        assert_eq!([0, 1].map(|_| separation.take(hour(14), HOUR)), [Some(3 * HOUR), None]);
    }

    #[test]
    fn an_agreement_long_after_the_last_return_has_no_time_apart() {
        let mut separation = Separation::default();
        separation.on_return(hour(12), HOUR);
        assert_eq!(separation.take(hour(14), ABSENCE_MIN), None);
    }
}
