//! Estimates of a path: its loss, and the timeout of a ping.
//!
//! The timeout is TCP's retransmission timeout, the *RTO* of RFC 6298: the smoothed round trip plus four
//! deviations, doubled when it proves too short. For example, a first round trip of 100 ms gives 300 ms, and
//! many equal ones bring that down to 200 ms.

use chinwag_base::RttEstimator;
use std::time::Duration;

/// Lower bound of a ping's timeout. A shorter timeout would measure the scheduler of a busy machine.
pub(crate) const RTO_MIN: Duration = Duration::from_millis(50);
/// Upper bound of a ping's timeout. A longer timeout would delay a suspicion by more than a lost probe does.
pub(crate) const RTO_MAX: Duration = Duration::from_secs(2);
/// Doublings that take [`RTO_MIN`] beyond [`RTO_MAX`], so that more would change nothing.
const BACKOFF_MAX: u8 = 6;
/// Bounds for the measured loss probability: a few lucky samples prove little, and a very lossy link must not
/// disable detection.
const LOSS_MIN: f64 = 0.01;
const LOSS_MAX: f64 = 0.5;

/// Round-trip estimate for one peer.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct RoundTrip {
    estimator: RttEstimator,
    /// The number of times that the timeout has doubled since the last sample.
    backoff: u8,
}

impl RoundTrip {
    pub(crate) fn sample(&mut self, rtt: Duration) {
        self.estimator.sample(rtt);
        self.backoff = 0;
    }

    /// Doubles the timeout after an ack arrived too late. By Karn's algorithm, such an ack gives no
    /// round-trip sample.
    pub(crate) fn back_off(&mut self) {
        self.backoff = (self.backoff + 1).min(BACKOFF_MAX);
    }

    pub(crate) fn smoothed(&self) -> Option<Duration> {
        self.estimator.smoothed()
    }

    /// Retransmission timeout, or `initial` before the first measurement. RFC 6298 adds at least the clock
    /// granularity; this adds at least one more round trip, because a few similar samples would otherwise
    /// give a timeout that the next ack misses, and an investigation costs more than the longer wait.
    pub(crate) fn rto(&self, initial: Duration) -> Duration {
        let measured = self.smoothed().and_then(|smoothed| self.estimator.rto(smoothed));
        let base = measured.unwrap_or(initial).clamp(RTO_MIN, RTO_MAX);
        (base * (1 << self.backoff)).min(RTO_MAX)
    }
}

/// Probability that a probe of a live peer fails, counting both directions.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct LossRate(f64);

impl LossRate {
    /// Adds the result of one ping to an exponential moving average.
    pub(crate) fn sample(&mut self, failed: bool) {
        const WEIGHT: f64 = 1.0 / 64.0;
        let sample = if failed { 1.0 } else { 0.0 };
        self.0 += WEIGHT * (sample - self.0);
    }

    pub(crate) fn get(&self) -> f64 {
        self.0.clamp(LOSS_MIN, LOSS_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    #[test]
    fn timeouts_follow_rfc_6298() {
        let mut rtt = RoundTrip::default();
        assert_eq!(rtt.rto(ms(300)), ms(300));
        rtt.sample(ms(100)); // srtt 100, rttvar 50
        assert_eq!(rtt.rto(ms(300)), ms(300));
        rtt.sample(ms(60)); // rttvar 3/4*50 + 1/4*40 = 47.5, srtt 7/8*100 + 1/8*60 = 95
        assert_eq!(rtt.smoothed(), Some(ms(95)));
        assert_eq!(rtt.rto(ms(300)), ms(285));
        rtt.back_off();
        assert_eq!(rtt.rto(ms(300)), ms(570));
        (0..50).for_each(|_| rtt.sample(ms(100))); // rttvar next to nothing
        assert!(rtt.rto(ms(300)).abs_diff(ms(200)) < ms(2), "{:?}", rtt.rto(ms(300)));
        (0..9).for_each(|_| rtt.back_off());
        assert_eq!(rtt.rto(ms(300)), RTO_MAX);
        (0..99).for_each(|_| rtt.sample(ms(1)));
        assert_eq!(rtt.rto(ms(300)), RTO_MIN);
    }

    #[test]
    fn the_loss_estimate_stays_within_its_bounds() {
        let mut loss = LossRate::default();
        assert_eq!(loss.get(), LOSS_MIN);
        (0..1_000).for_each(|n| loss.sample(n % 5 == 0));
        assert!((0.1..0.3).contains(&loss.get()), "{}", loss.get());
        (0..1_000).for_each(|_| loss.sample(true));
        assert_eq!(loss.get(), LOSS_MAX);
    }
}
