//! The round-trip estimator of TCP (Jacobson, "Congestion Avoidance and Control", SIGCOMM 1988; RFC 6298,
//! section 2).

use std::time::Duration;

/// A peer is *near* if its shortest round trip takes no longer than this, as on one LAN;
/// otherwise it is *far*.
pub const NEAR_ROUND_TRIP_MAX: Duration = Duration::from_millis(10);

/// The smoothed round-trip time to one peer, and its variation. Callers add their own bounds and back-off.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RttEstimator {
    smoothed: Option<Duration>,
    variation: Duration,
}

impl RttEstimator {
    /// Adds a measured round trip (RFC 6298, 2.2 and 2.3).
    pub fn sample(&mut self, rtt: Duration) {
        match self.smoothed {
            None => {
                self.smoothed = Some(rtt);
                self.variation = rtt / 2;
            }
            Some(smoothed) => {
                self.smoothed = Some((smoothed * 7 + rtt) / 8);
                self.variation = (self.variation * 3 + smoothed.abs_diff(rtt)) / 4;
            }
        }
    }

    /// SRTT; `None` before the first sample.
    pub fn smoothed(&self) -> Option<Duration> {
        self.smoothed
    }

    /// The retransmission timeout, SRTT + max(`margin_min`, 4 RTTVAR); `None` before the first sample.
    pub fn rto(&self, margin_min: Duration) -> Option<Duration> {
        self.smoothed.map(|smoothed| smoothed + margin_min.max(self.variation * 4))
    }
}
