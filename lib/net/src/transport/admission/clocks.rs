//! Readings of other members' wall clocks, taken when they connect.
//!
//! Both sides send their wall clock's time in the admission exchange. For the dialler this is NTP's first
//! sample (RFC 5905, section 8): the listener read its clock between the request and the response, so the
//! dialler compares that time with the middle of the two; the error is at most half of the round trip. The
//! listener doesn't know how long the dialler's message took,
//! and underestimates the dialler's clock by that time.
//!
//! So only the dialler's reading can show that a clock is wrong. A page of a member's log has its time too.
//! It corrects a reading, and gives the listener's one a known error.

use chinwag_base::limits::CONNECTIONS_MAX;
use chinwag_base::{Moment, NodeId, WallTime};
use chinwag_os::lock;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// One reading of another member's clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::transport) struct ClockReading {
    /// How far the peer's clock is ahead of this node's, in milliseconds.
    pub(in crate::transport) ahead_ms: i64,
    /// The largest possible error in milliseconds; `None` if the message's travel time is unknown.
    pub(in crate::transport) error_ms: Option<u64>,
    /// The time of the reading, by our clock.
    pub(in crate::transport) at: WallTime,
}

impl ClockReading {
    /// A reading of the peer's time `theirs`, taken between our times `sent` and `received`.
    pub(in crate::transport) fn round_trip(sent: WallTime, theirs: WallTime, received: WallTime) -> Self {
        let took = received.unix_ms().saturating_sub(sent.unix_ms());
        let middle = sent.plus_ms(took / 2);
        ClockReading { ahead_ms: ms_ahead(theirs, middle), error_ms: Some(took.div_ceil(2)), at: received }
    }

    /// A reading from one message, which carried the peer's time `theirs` and arrived at `now`.
    pub(in crate::transport) fn one_way(theirs: WallTime, now: WallTime) -> Self {
        ClockReading { ahead_ms: ms_ahead(theirs, now), error_ms: None, at: now }
    }
}

fn ms_ahead(theirs: WallTime, ours: WallTime) -> i64 {
    // Clamped, because the peer can send any number.
    let difference = i128::from(theirs.unix_ms()) - i128::from(ours.unix_ms());
    difference.clamp(i128::from(i64::MIN), i128::from(i64::MAX)) as i64
}

/// The estimated difference between another member's clock and ours.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClockOffset {
    /// How far the peer's clock is ahead in milliseconds, assuming that it wasn't set since the reading.
    pub ahead_ms: i64,
    /// The largest possible error in milliseconds; `None` if unknown.
    pub error_ms: Option<u64>,
    pub age: Duration,
}

/// The newest reading of each member that connected recently.
#[derive(Debug, Clone, Default)]
pub struct PeerClocks(Arc<Mutex<BTreeMap<NodeId, (ClockReading, Moment)>>>);

impl PeerClocks {
    /// Stores a reading of `peer`'s clock that was taken at `taken_at`.
    pub(in crate::transport) fn insert(&self, peer: NodeId, reading: ClockReading, taken_at: Moment) {
        let mut all = lock(&self.0);
        if all.len() >= CONNECTIONS_MAX && !all.contains_key(&peer) {
            let oldest = all.iter().min_by_key(|(_, (_, taken_at))| *taken_at).map(|(peer, _)| *peer);
            if let Some(oldest) = oldest {
                all.remove(&oldest);
            }
        }
        // Two simultaneous connections are common. Of their readings the one with a known error is kept.
        let keep = all.get(&peer).is_some_and(|(old, then)| {
            old.error_ms.is_some()
                && reading.error_ms.is_none()
                && taken_at.since(*then) < SIMULTANEOUS_WINDOW
        });
        if !keep {
            all.insert(peer, (reading, taken_at));
        }
    }

    /// Returns how far `peer`'s clock is ahead, in milliseconds. It showed `theirs` between the moment
    /// `asked` and `now`.
    ///
    /// Either message may have waited for seconds, so the middle may be far off. The earlier reading is only
    /// moved as far as these two bounds demand.
    pub fn correct(
        &self,
        peer: NodeId,
        theirs: WallTime,
        asked: Moment,
        (now, wall): (Moment, WallTime),
    ) -> i64 {
        let took_ms = now.since(asked).as_millis() as u64;
        let least = ms_ahead(theirs, wall);
        // Both wall clocks are rounded to milliseconds.
        let most = least.saturating_add_unsigned(took_ms + 2);
        let earlier = lock(&self.0).get(&peer).map(|kept| offset(kept, now, wall));
        let ahead_ms = earlier.map_or(least, |earlier| earlier.ahead_ms).clamp(least, most);
        if earlier.is_none_or(|earlier| earlier.ahead_ms != ahead_ms || earlier.error_ms.is_none()) {
            self.insert(peer, ClockReading { ahead_ms, error_ms: Some(took_ms), at: wall }, now);
        }
        ahead_ms
    }

    /// The offset of each peer's clock at `now`, when the local wall clock reads `wall`.
    /// The offsets are corrected for any step of the local clock since the reading.
    pub fn offsets(&self, now: Moment, wall: WallTime) -> BTreeMap<NodeId, ClockOffset> {
        lock(&self.0).iter().map(|(peer, kept)| (*peer, offset(kept, now, wall))).collect()
    }
}

fn offset((reading, taken_at): &(ClockReading, Moment), now: Moment, wall: WallTime) -> ClockOffset {
    let age = now.since(*taken_at);
    let expected = reading.at.plus_ms(age.as_millis() as u64);
    let ahead_ms = reading.ahead_ms.saturating_add(ms_ahead(expected, wall));
    ClockOffset { ahead_ms, error_ms: reading.error_ms, age }
}

/// Readings within this time belong to one pair of simultaneous connections.
const SIMULTANEOUS_WINDOW: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use super::*;

    const fn wall_time(ms: u64) -> WallTime {
        WallTime::from_unix_ms(ms)
    }

    #[test]
    fn a_clock_reading_uses_the_midpoint_of_the_round_trip() {
        let reading = ClockReading::round_trip(wall_time(1_000), wall_time(8_020), wall_time(1_040));
        assert_eq!((reading.ahead_ms, reading.error_ms), (7_000, Some(20)));
        assert_eq!(
            ClockReading::round_trip(wall_time(1_000), wall_time(500), wall_time(1_000)).ahead_ms,
            -500
        );
        assert_eq!(ClockReading::one_way(wall_time(1_000), wall_time(3_000)).ahead_ms, -2_000);
        let absurd = ClockReading::round_trip(wall_time(5), wall_time(u64::MAX), wall_time(4));
        assert_eq!((absurd.ahead_ms, absurd.error_ms), (i64::MAX, Some(0)));
    }

    #[test]
    fn a_delayed_answer_keeps_the_reading_and_a_clock_that_was_set_corrects_it() {
        let clocks = PeerClocks::default();
        let correct = |asked_ms, theirs_ms, now_ms| {
            let now = (Moment::from_millis(now_ms), wall_time(now_ms));
            clocks.correct(
                NodeId::from_bytes([1; 32]),
                wall_time(theirs_ms),
                Moment::from_millis(asked_ms),
                now,
            )
        };
        assert_eq!(correct(1_000, 61_010, 1_020), 59_990);
        assert_eq!(correct(2_000, 67_000, 7_010), 59_990, "the query waited for 5 s");
        assert_eq!(correct(8_000, 68_010, 13_000), 59_990, "the answer did");
        assert_eq!(correct(14_000, 14_010, 14_020), 12);
    }

    #[test]
    fn a_round_trip_bounds_the_error_of_a_one_way_reading() {
        let clocks = PeerClocks::default();
        let peer = NodeId::from_bytes([1; 32]);
        let at = |ms| (Moment::from_millis(ms), wall_time(ms));
        // The clocks agree, and each message takes 1.5 s.
        clocks.insert(peer, ClockReading::one_way(wall_time(0), wall_time(1_500)), at(1_500).0);
        clocks.correct(peer, wall_time(3_500), at(2_000).0, at(5_000));
        let offset = clocks.offsets(at(5_000).0, at(5_000).1)[&peer];
        assert_eq!((offset.ahead_ms, offset.error_ms), (-1_500, Some(3_000)));
    }

    #[test]
    fn the_more_precise_clock_reading_is_kept_and_the_number_of_readings_is_bounded() {
        let clocks = PeerClocks::default();
        let peer = |n: usize| {
            let mut bytes = [0; 32];
            bytes[..8].copy_from_slice(&n.to_be_bytes());
            NodeId::from_bytes(bytes)
        };
        let taken_at = Moment::from_millis;
        let ahead =
            |now, wall| clocks.offsets(taken_at(now), wall_time(wall)).get(&peer(0)).map(|d| d.ahead_ms);

        clocks.insert(
            peer(0),
            ClockReading::round_trip(wall_time(1_000), wall_time(9_000), wall_time(1_000)),
            taken_at(5_000),
        );
        clocks.insert(peer(0), ClockReading::one_way(wall_time(1_000), wall_time(1_100)), taken_at(5_100));
        assert_eq!(ahead(6_000, 2_000), Some(8_000));
        assert_eq!(ahead(6_000, 10_000), Some(0), "our clock was set after the reading");

        clocks.insert(peer(0), ClockReading::one_way(wall_time(60_000), wall_time(60_000)), taken_at(70_000));
        assert_eq!(ahead(70_000, 60_000), Some(0));

        for n in 1..2 * CONNECTIONS_MAX {
            clocks.insert(
                peer(n),
                ClockReading::one_way(wall_time(0), wall_time(70_000)),
                taken_at(70_000 + n as u64),
            );
        }
        assert_eq!(clocks.offsets(taken_at(0), wall_time(0)).len(), CONNECTIONS_MAX);
        assert_eq!(ahead(0, 0), None, "the oldest reading is evicted");
    }
}
