//! Time as a value: the protocol state machines receive the current time as an argument and read no clock.

use serde::{Deserialize, Serialize};
use std::ops::{Add, AddAssign, Sub};
use std::time::Duration;

/// A reading of one node's monotonic clock, which includes suspended time. Not comparable between nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, derive_more::Display)]
#[display("{}.{:03} s", nanos / 1_000_000_000, nanos / 1_000_000 % 1_000)]
pub struct Moment {
    nanos: u64,
}

impl Moment {
    /// The clock's origin.
    pub const ZERO: Moment = Moment { nanos: 0 };

    /// The moment `nanos` nanoseconds after the origin.
    pub const fn from_nanos(nanos: u64) -> Self {
        Moment { nanos }
    }

    /// The moment `millis` milliseconds after the origin.
    pub const fn from_millis(millis: u64) -> Self {
        Moment { nanos: millis * 1_000_000 }
    }

    /// The earliest of the deadlines that are set; `None` if none is.
    pub fn earliest(deadlines: &[Option<Moment>]) -> Option<Moment> {
        // A node calls this several times after each input, and `flatten` is slow in an unoptimised build.
        let mut earliest: Option<Moment> = None;
        for &deadline in deadlines {
            let Some(deadline) = deadline else { continue };
            if earliest.is_none_or(|earliest| deadline.nanos < earliest.nanos) {
                earliest = Some(deadline);
            }
        }
        earliest
    }

    /// Nanoseconds since the origin.
    pub const fn as_nanos(self) -> u64 {
        self.nanos
    }

    /// Whole milliseconds since the origin.
    pub const fn as_millis(self) -> u64 {
        self.nanos / 1_000_000
    }

    /// The time since `earlier`; zero if `earlier` is in the future.
    pub const fn since(self, earlier: Moment) -> Duration {
        Duration::from_nanos(self.nanos.saturating_sub(earlier.nanos))
    }
}

impl Add<Duration> for Moment {
    type Output = Moment;
    fn add(self, d: Duration) -> Moment {
        Moment { nanos: self.nanos.saturating_add(d.as_nanos().min(u128::from(u64::MAX)) as u64) }
    }
}

impl AddAssign<Duration> for Moment {
    fn add_assign(&mut self, d: Duration) {
        *self = *self + d;
    }
}

impl Sub<Duration> for Moment {
    type Output = Moment;
    fn sub(self, d: Duration) -> Moment {
        Moment { nanos: self.nanos.saturating_sub(d.as_nanos().min(u128::from(u64::MAX)) as u64) }
    }
}

/// Milliseconds since 1970 by a node's wall clock, used to order concurrent writes, hide expired values and
/// expire invites. Deletions never depend on it: they use [`Uptime`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct WallTime {
    unix_ms: u64,
}

impl WallTime {
    /// The time `unix_ms` milliseconds after 1970-01-01T00:00:00Z.
    pub const fn from_unix_ms(unix_ms: u64) -> Self {
        WallTime { unix_ms }
    }

    /// Milliseconds since 1970-01-01T00:00:00Z.
    pub const fn unix_ms(self) -> u64 {
        self.unix_ms
    }

    pub const fn plus_ms(self, ms: u64) -> Self {
        WallTime { unix_ms: self.unix_ms.saturating_add(ms) }
    }
}

/// The running time of a node by its monotonic clock, summed over its processes. No wall clock affects it,
/// and it never advances by more than the time that really passes, so irreversible actions such as deletions
/// can rely on it. Not comparable between nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Uptime {
    nanos: u64,
}

impl Uptime {
    /// The node's first start.
    pub const ZERO: Uptime = Uptime { nanos: 0 };

    pub const fn plus_ms(self, ms: u64) -> Self {
        Uptime { nanos: self.nanos.saturating_add(ms.saturating_mul(1_000_000)) }
    }

    /// The time since `earlier`; zero if `earlier` is in the future.
    pub const fn since(self, earlier: Uptime) -> Duration {
        Duration::from_nanos(self.nanos.saturating_sub(earlier.nanos))
    }
}

impl Add<Duration> for Uptime {
    type Output = Uptime;
    fn add(self, d: Duration) -> Uptime {
        Uptime { nanos: (Moment::from_nanos(self.nanos) + d).as_nanos() }
    }
}

/// Converts between the [`Moment`]s of one process and its node's [`Uptime`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UptimeClock {
    started: Moment,
    before: Uptime,
}

impl UptimeClock {
    /// Creates the clock of a process that started at `started`, after the node's earlier processes had run
    /// for `before` in total.
    pub const fn new(started: Moment, before: Uptime) -> Self {
        UptimeClock { started, before }
    }

    /// The uptime at a moment of this process.
    pub fn at(self, now: Moment) -> Uptime {
        self.before + now.since(self.started)
    }

    /// The moment at which the node reaches `uptime`; the start of this process if that uptime was reached
    /// earlier.
    pub fn moment_of(self, uptime: Uptime) -> Moment {
        self.started + uptime.since(self.before)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_earliest_deadline_ignores_those_that_are_not_set() {
        let at = |millis| Some(Moment::from_millis(millis));
        assert_eq!(Moment::earliest(&[None, at(5), at(2), None, at(3)]), at(2));
        assert_eq!(Moment::earliest(&[None, None]), None);
    }
}
