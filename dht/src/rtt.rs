//! Time-outs of peers: the retransmission timer of TCP (Jacobson, "Congestion Avoidance and Control", SIGCOMM 1988; RFC
//! 6298, section 2).
//!
//! An owner that hasn't answered within its RTO is *late*: the next member in the ranking is asked as well, and the
//! late one may still answer. So a hung owner costs an RTO instead of a time-out, and a wrong guess costs one message.

use chinwag_base::RttEstimator;
use std::time::Duration;

/// Before the first measurement.
const RTO_INITIAL: Duration = Duration::from_millis(250);
/// Minimum: a scheduler's time slice and an fsync on a fast disk.
const RTO_MIN: Duration = Duration::from_millis(10);
/// RFC 6298's G: minimum allowance for variance, so that the jitter of a steady peer doesn't count as late.
const GRANULARITY: Duration = Duration::from_millis(5);
/// Maximum.
const RTO_MAX: Duration = Duration::from_secs(2);

/// Round-trip estimate for one peer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct RoundTrips(RttEstimator);

impl RoundTrips {
    /// Uses an estimate from elsewhere until the first measurement.
    pub(crate) fn hint(&mut self, rtt: Duration) {
        if self.smoothed().is_none() {
            self.0.sample(rtt);
        }
    }

    pub(crate) fn measured(&mut self, rtt: Duration) {
        self.0.sample(rtt);
    }

    pub(crate) fn smoothed(&self) -> Option<Duration> {
        self.0.smoothed()
    }

    /// The time without an answer after which the peer is late.
    pub(crate) fn timeout(&self) -> Duration {
        self.0.rto(GRANULARITY).unwrap_or(RTO_INITIAL).clamp(RTO_MIN, RTO_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn the_timeout_follows_the_peer() {
        let mut trips = RoundTrips::default();
        assert_eq!(trips.timeout(), RTO_INITIAL);
        trips.measured(ms(50));
        assert_eq!(trips.timeout(), ms(150), "RFC 6298: SRTT + 4 * SRTT / 2");
        for _ in 0..30 {
            trips.measured(ms(50));
        }
        assert_eq!(trips.smoothed(), Some(ms(50)));
        assert!(trips.timeout() < ms(60), "a steady peer is soon late: {:?}", trips.timeout());
        trips.measured(ms(100));
        assert!(trips.timeout() > ms(100), "{:?}", trips.timeout());
        let mut near = RoundTrips::default();
        near.hint(Duration::ZERO);
        assert_eq!(near.timeout(), RTO_MIN);
        near.measured(Duration::from_secs(60));
        assert_eq!(near.timeout(), RTO_MAX);
    }
}
