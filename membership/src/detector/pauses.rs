//! What a member advertises about its own pauses, in `stall_mean_ms` of its signed record.
//!
//! For example, ada's Wi-Fi often drops out for six seconds. bob has learned that, and has lengthened her
//! *allowance*, the silence after which he declares her down. But cleo has just joined, and would declare her
//! down at the next dropout. So each member advertises what it has measured about itself.
//!
//! The value is a mean length of pauses in milliseconds, from which the receiver derives a [`PhiCurve`]. The
//! receiver limits it to between one and three times the *floor*, the mean that its profile assumes for any
//! member. That range needs neither the lowest nor the highest bit, so these are flags:
//!
//! - The lowest bit names the cause: dropouts of the link if it is set, and otherwise *stalls* of the
//!   process.
//! - The highest bit says that the member has just slept.

use crate::detector::phi::{MEMORY, PhiCurve, STRETCH_MAX};
use chinwag_base::Moment;
use std::time::Duration;

/// A measured mean is rounded up to a multiple of this, so that few dropouts need a new record.
const STEP_MS: u32 = 50;
const DROPOUTS_BIT: u32 = 1;
const SLEEP_BIT: u32 = 1 << 31;

/// The pauses that a member expects of itself, in the encoding of its record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Pauses(u32);

impl Pauses {
    /// The process stalls, with this mean. That also delays a suspicion, because refutations would add to
    /// the machine's load.
    pub(crate) fn stalls(mean: Duration) -> Self {
        Pauses(mean.as_millis() as u32 & !DROPOUTS_BIT)
    }

    /// The link drops out, and needs the allowance of stalls with this mean.
    pub(crate) fn dropouts(mean: Duration) -> Self {
        Pauses((mean.as_millis() as u32).next_multiple_of(STEP_MS) | DROPOUTS_BIT)
    }

    /// Adds that the silence which has just ended was a sleep, and so says nothing about the next one.
    pub(crate) fn after_sleep(self) -> Self {
        Pauses(self.0 | SLEEP_BIT)
    }

    pub(crate) fn decode(stall_mean_ms: u32) -> Self {
        Pauses(stall_mean_ms)
    }

    pub(crate) fn encode(self) -> u32 {
        self.0
    }

    pub(crate) fn has_slept(self) -> bool {
        self.0 & SLEEP_BIT != 0
    }

    /// The mean, within the bounds of a profile whose own is `floor`.
    pub(crate) fn mean(self, floor: Duration) -> Duration {
        Duration::from_millis((self.0 & !SLEEP_BIT).into()).clamp(floor, floor * STRETCH_MAX)
    }

    /// The curve of phi for this member. Stalls delay suspicion and verdict, dropouts only the verdict.
    pub(crate) fn curve(self, floor: Duration) -> PhiCurve {
        let curve = PhiCurve::exponential(self.mean(floor));
        if self.0 & DROPOUTS_BIT == 0 {
            return curve;
        }
        PhiCurve::exponential(floor).stretched_to(curve.allowance())
    }
}

/// The recent stalls of this process. One stall says nothing about the next; a second shows a machine that
/// swaps or is overloaded.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Stalls {
    last: Option<Moment>,
    repeated_until: Moment,
}

impl Stalls {
    /// Records a stall that ends now.
    pub(crate) fn record(&mut self, now: Moment, lasted: Duration) {
        if let Some(last) = self.last {
            let since_last = now.since(last);
            // A stall that overlaps the last one is the same stall, measured again.
            let is_another_stall = since_last >= lasted;
            if is_another_stall && since_last < MEMORY {
                self.repeated_until = now + MEMORY;
            }
        }
        self.last = Some(now);
    }

    /// Forgets a single stall, because a machine is often slow just before and after a sleep.
    pub(crate) fn on_sleep(&mut self) {
        self.last = None;
    }

    /// The mean stall to advertise.
    pub(crate) fn mean(&self, now: Moment, floor: Duration) -> Duration {
        if now < self.repeated_until { floor * STRETCH_MAX } else { floor }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::network::ms;

    #[test]
    fn only_repeated_stalls_raise_the_advertised_mean_and_only_for_a_while() {
        let at = |seconds: u64| Moment::from_millis(seconds * 1_000);
        let mut stalls = Stalls::default();
        stalls.record(at(10), ms(2_000));
        stalls.record(at(700), ms(2_000));
        stalls.on_sleep();
        stalls.record(at(800), ms(2_000));
        stalls.record(at(800), ms(2_000));
        assert_eq!(stalls.mean(at(800), ms(300)), ms(300));
        stalls.record(at(900), ms(2_000));
        stalls.on_sleep();
        assert_eq!([1_499, 1_500].map(|now| stalls.mean(at(now), ms(300))), [ms(900), ms(300)]);
    }

    #[test]
    fn dropouts_and_stalls_with_one_mean_differ_only_in_the_time_of_the_suspicion() {
        let silences_ms = |pauses: Pauses| {
            let curve = pauses.curve(ms(300));
            [1.0, 8.0].map(|phi| curve.silence_at(phi).as_millis())
        };
        assert_eq!(silences_ms(Pauses::stalls(ms(900))), [2_072, 16_578]);
        assert_eq!(silences_ms(Pauses::dropouts(ms(880))), [690, 16_578]);
        assert_eq!(silences_ms(Pauses::dropouts(ms(880)).after_sleep()), [690, 16_578]);
        assert_eq!(silences_ms(Pauses::stalls(ms(300)).after_sleep()), [690, 5_526]);
    }
}
