//! Hybrid logical clocks: timestamps close to wall-clock time that always increase.
//!
//! For example, ada's wall clock shows 1000 ms when she receives a write with the timestamp 1005+0. Her next
//! writes get 1005+1 and 1005+2, until her own clock has passed 1005.
//!
//! Kulkarni, Demirbas, Madappa, Avva, Leone: *Logical physical clocks*, 2014. A timestamp is the highest
//! wall-clock time seen, plus a logical counter. It determines which of several concurrent register values
//! readers see (the later one); nothing else depends on it.
//!
//! One departure from Kulkarni et al.: a received timestamp that is more than [`CLOCK_AHEAD_MS_MAX`] ahead of
//! our own wall clock isn't adopted. Otherwise one machine with a wrong clock would permanently advance the
//! clocks of all members.

use chinwag_base::WallTime;
use chinwag_base::limits::CLOCK_AHEAD_MS_MAX;
use serde::{Deserialize, Serialize};

const LOGICAL_BITS: u32 = 16;
const MILLIS_MAX: u64 = u64::MAX >> LOGICAL_BITS;

/// A hybrid timestamp: 48 bits of milliseconds since 1970, 16 bits of logical counter.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize, derive_more::Debug,
)]
#[serde(transparent)]
#[debug("{}+{}", self.millis(), self.logical())]
pub struct Hlc(u64);

impl Hlc {
    pub const ZERO: Hlc = Hlc(0);

    /// The timestamp for this millisecond and counter.
    /// Milliseconds beyond 48 bits (the year 10889) are clamped.
    pub const fn new(millis: u64, logical: u16) -> Self {
        let millis = if millis > MILLIS_MAX { MILLIS_MAX } else { millis };
        Hlc(millis << LOGICAL_BITS | logical as u64)
    }

    /// The timestamp's milliseconds since 1970.
    pub const fn millis(self) -> u64 {
        self.0 >> LOGICAL_BITS
    }

    pub const fn logical(self) -> u16 {
        self.0 as u16
    }

    pub const fn wall(self) -> WallTime {
        WallTime::from_unix_ms(self.millis())
    }

    /// How many milliseconds the timestamp is ahead of `wall`, if that is more than [`CLOCK_AHEAD_MS_MAX`].
    pub fn ahead_ms(self, wall: WallTime) -> Option<u64> {
        let ahead_ms = self.millis().saturating_sub(wall.unix_ms());
        if ahead_ms > CLOCK_AHEAD_MS_MAX { Some(ahead_ms) } else { None }
    }

    pub(crate) const fn bits(self) -> u64 {
        self.0
    }
}

/// A replica's own hybrid clock.
#[derive(Debug, Clone, Default)]
pub struct HlcClock {
    last: Hlc,
    /// The highest timestamp in the log at start-up, applied once the wall-clock time is known.
    recovered: Option<Hlc>,
}

impl HlcClock {
    /// A clock that has seen no timestamp.
    pub const fn new() -> Self {
        HlcClock { last: Hlc::ZERO, recovered: None }
    }

    /// The timestamp of a write made now: higher than all that this clock has issued or observed.
    pub fn tick(&mut self, wall: WallTime) -> Hlc {
        if let Some(recovered) = self.recovered.take() {
            self.observe(recovered, wall);
        }
        // After 65,536 writes in one millisecond, the logical counter overflows into the milliseconds.
        self.last = Hlc::new(wall.unix_ms(), 0).max(Hlc(self.last.0.saturating_add(1)));
        self.last
    }

    /// The current time: the later of the wall clock and the last timestamp. Doesn't advance this clock.
    pub fn now(&self, wall: WallTime) -> Hlc {
        Hlc::new(wall.unix_ms(), 0).max(self.last)
    }

    /// Handles a received timestamp. If it is more than [`CLOCK_AHEAD_MS_MAX`] ahead of `wall`, it isn't
    /// adopted, and the difference in milliseconds is returned.
    pub fn observe(&mut self, seen: Hlc, wall: WallTime) -> Option<u64> {
        let ahead = seen.ahead_ms(wall);
        if ahead.is_none() {
            self.last = self.last.max(seen);
        }
        ahead
    }

    /// Handles a timestamp from our own log at start-up, before the wall-clock time is known.
    pub fn recover(&mut self, seen: Hlc) {
        self.recovered = self.recovered.max(Some(seen));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::world::NOON;

    #[test]
    fn timestamps_strictly_increase() {
        let mut clock = HlcClock::new();
        let first = clock.tick(NOON);
        assert_eq!((first.wall(), first.logical()), (NOON, 0));
        assert_eq!(clock.tick(NOON), Hlc::new(NOON.unix_ms(), 1));
        assert_eq!(
            clock.tick(WallTime::from_unix_ms(5)),
            Hlc::new(NOON.unix_ms(), 2),
            "the wall clock went back"
        );
        assert_eq!(clock.tick(NOON.plus_ms(1)), Hlc::new(NOON.unix_ms() + 1, 0));
        let mut last = clock.tick(NOON);
        for _ in 0..70_000 {
            let next = clock.tick(NOON);
            assert!(next > last);
            last = next;
        }
        assert_eq!(last.millis(), NOON.unix_ms() + 2, "a full counter carries");
    }

    #[test]
    fn observed_timestamps_advance_the_clock_unless_far_ahead() {
        let mut clock = HlcClock::new();
        let near = Hlc::new(NOON.unix_ms() + CLOCK_AHEAD_MS_MAX, 7);
        assert_eq!(clock.observe(near, NOON), None);
        assert!(clock.tick(NOON) > near);
        let far = Hlc::new(NOON.unix_ms() + CLOCK_AHEAD_MS_MAX + 1, 0);
        assert_eq!(clock.observe(far, NOON), Some(CLOCK_AHEAD_MS_MAX + 1));
        assert!(clock.tick(NOON) < far);
        assert!(clock.observe(Hlc::new(u64::MAX, u16::MAX), NOON).is_some());
        assert!(
            clock.tick(WallTime::from_unix_ms(u64::MAX)) >= Hlc::new(u64::MAX, 0),
            "the end of time holds"
        );
    }

    #[test]
    fn a_recovered_timestamp_far_ahead_is_ignored() {
        let mut clock = HlcClock::new();
        clock.recover(Hlc::new(NOON.unix_ms() + 3, 9));
        clock.recover(Hlc::new(NOON.unix_ms(), 0));
        assert_eq!(clock.tick(NOON), Hlc::new(NOON.unix_ms() + 3, 10));
        let mut clock = HlcClock::new();
        clock.recover(Hlc::new(NOON.unix_ms() + 3_600_000, 0));
        assert_eq!(clock.tick(NOON), Hlc::new(NOON.unix_ms(), 0));
    }
}
