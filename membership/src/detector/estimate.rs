//! Measurements, and the phi computed from them.
//!
//! - Timeouts: RFC 6298 (smoothed round trip plus four deviations, backed off when it proves too short).
//! - Phi between probes: Hayashibara, Défago, Yared, Katayama, "The phi accrual failure detector" (2004):
//!   -log10 of the probability that an arrival is later than now, given the arrival history.
//! - Phi of an investigation, which decides: `max(0, -log10(p^n + S(t)))`. A live member may be silent
//!   because n probes in a row failed, each with probability p, or because it stalls; S(t) is the probability
//!   of a stall longer than t. Each prober measures p over its live peers;
//!   each member advertises its own mean stall.

use chinwag_base::{Moment, RttEstimator};
use std::time::Duration;

/// Lower bound of a ping's timeout. A shorter timeout would measure the scheduler of a busy machine.
pub(crate) const RTO_MIN: Duration = Duration::from_millis(50);
/// Upper bound of a ping's timeout. A longer timeout would delay a suspicion by more than a lost probe does.
pub(crate) const RTO_MAX: Duration = Duration::from_secs(2);
/// Bounds for the measured loss probability: a few lucky samples prove little, and a very lossy link must not
/// disable detection.
const LOSS_MIN: f64 = 0.01;
const LOSS_MAX: f64 = 0.5;
/// A member that stalls repeatedly advertises this multiple of the profile's mean stall,
/// and no member gets more.
pub(crate) const STALL_FACTOR_MAX: u32 = 3;
/// Stalls are repeated if they end within this time of each other.
/// The raised mean stall lasts as long after the last one.
const STALL_MEMORY: Duration = Duration::from_secs(600);
/// Upper bound for a displayed phi.
const PHI_MAX: f64 = 99.9;

/// Round-trip estimate for one peer.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct RoundTrip {
    estimator: RttEstimator,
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
        self.backoff = (self.backoff + 1).min(6);
    }

    pub(crate) fn smoothed(&self) -> Option<Duration> {
        self.estimator.smoothed()
    }

    /// Retransmission timeout, or `initial` before the first measurement. RFC 6298 adds at least the clock
    /// granularity; this adds at least one more round trip, because a few similar samples would otherwise
    /// give a timeout that the next ack misses, and an investigation costs more than the longer wait.
    pub(crate) fn rto(&self, initial: Duration) -> Duration {
        let base = self.smoothed().and_then(|smoothed| self.estimator.rto(smoothed)).unwrap_or(initial);
        (base.clamp(RTO_MIN, RTO_MAX) * (1 << self.backoff)).min(RTO_MAX)
    }
}

/// Probability that a probe of a live peer fails, counting both directions.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct LossRate(f64);

impl LossRate {
    pub(crate) fn sample(&mut self, failed: bool) {
        const WEIGHT: f64 = 1.0 / 64.0;
        self.0 += WEIGHT * (f64::from(u8::from(failed)) - self.0);
    }

    pub(crate) fn get(&self) -> f64 {
        self.0.clamp(LOSS_MIN, LOSS_MAX)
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
    /// A stall that overlaps the last one is the same stall, measured again.
    pub(crate) fn record(&mut self, now: Moment, lasted: Duration) {
        if self.last.replace(now).is_some_and(|last| (lasted..STALL_MEMORY).contains(&now.since(last))) {
            self.repeated_until = now + STALL_MEMORY;
        }
    }

    /// Forgets a single stall, because a machine is often slow just before and after a sleep.
    pub(crate) fn on_sleep(&mut self) {
        self.last = None;
    }

    /// The mean stall to advertise.
    pub(crate) fn mean(&self, now: Moment, floor: Duration) -> Duration {
        if now < self.repeated_until { floor * STALL_FACTOR_MAX } else { floor }
    }
}

/// Arrival history of one peer's frames.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Arrivals {
    last: Option<Moment>,
    mean_s: f64,
    variance: f64,
    samples: u32,
}

impl Arrivals {
    pub(crate) fn sample(&mut self, now: Moment) {
        if let Some(last) = self.last {
            let interval = now.since(last).as_secs_f64();
            self.samples = (self.samples + 1).min(64);
            let weight = 1.0 / f64::from(self.samples);
            let difference = interval - self.mean_s;
            self.mean_s += weight * difference;
            self.variance += weight * (difference * difference - self.variance);
        }
        self.last = Some(now);
    }

    /// Phi of the silence since the last arrival. `floor` is the minimum standard deviation.
    pub(crate) fn phi(&self, now: Moment, floor: Duration) -> f64 {
        let Some(last) = self.last.filter(|_| self.samples > 1) else { return 0.0 };
        let deviation = self.variance.sqrt().max(self.mean_s / 4.0).max(floor.as_secs_f64());
        let y = (now.since(last).as_secs_f64() - self.mean_s) / deviation;
        // Logistic approximation of the normal tail.
        let e = (-y * (1.5976 + 0.070566 * y * y)).exp();
        clamp(-(if y > 0.0 { e / (1.0 + e) } else { 1.0 - 1.0 / (1.0 + e) }).log10())
    }
}

/// Phi of an investigation: `failures` probes failed, each with probability `loss`; the first was sent
/// `silent` ago. `stall_mean` is `None` if the subject's host refused connections,
/// which a stalled process doesn't do.
pub(crate) fn phi(loss: f64, failures: u32, silent: Duration, stall_mean: Option<Duration>) -> f64 {
    let all_failed = loss.powi(i32::try_from(failures).unwrap_or(i32::MAX));
    let stalls = stall_mean.map_or(0.0, |mean| (-silent.as_secs_f64() / mean.as_secs_f64()).exp());
    clamp(-(all_failed + stalls).log10())
}

/// The silence after which [`phi`] reaches `threshold` without further failures;
/// `None` if more failures are needed.
pub(crate) fn time_to_phi(
    loss: f64,
    failures: u32,
    threshold: f64,
    stall_mean: Duration,
) -> Option<Duration> {
    let remaining = 10f64.powf(-threshold) - loss.powi(i32::try_from(failures).unwrap_or(i32::MAX));
    (remaining > 0.0).then(|| stall_mean.mul_f64((-remaining.ln()).max(0.0)))
}

/// The silence at which [`phi`] reaches `threshold` on a network without loss.
pub(crate) fn silence_at(threshold: f64, stall_mean: Duration) -> Duration {
    stall_mean.mul_f64(threshold.max(0.0) * std::f64::consts::LN_10)
}

/// Whether `phi` reaches `threshold`, within rounding error.
pub(crate) fn reaches_threshold(phi: f64, threshold: f64) -> bool {
    phi + 1e-9 >= threshold
}

fn clamp(phi: f64) -> f64 {
    if phi.is_nan() { PHI_MAX } else { phi.clamp(0.0, PHI_MAX) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    fn is_approximately(a: f64, b: f64) -> bool {
        (a - b).abs() < 0.01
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
    fn phi_matches_hand_computed_values_for_loss_and_stalls() {
        let mean = Some(ms(300));
        assert_eq!(phi(0.01, 0, ms(9_999), mean), 0.0, "no failed probe is no evidence");
        assert!(is_approximately(phi(0.01, 4, ms(100), None), 8.0));
        assert!(reaches_threshold(phi(0.01, 4, ms(100), None), 8.0));
        assert!(is_approximately(phi(0.01, 9, ms(691), mean), 1.0), "300 ms * ln 10 = 691 ms");
        assert!(is_approximately(phi(0.01, 9, ms(5_526), mean), 8.0), "300 ms * 8 ln 10 = 5.53 s");
        assert!(is_approximately(phi(0.1, 1, ms(691), mean), 0.699), "-log10(0.1 + 0.1)");
        assert_eq!(phi(0.01, u32::MAX, ms(u64::MAX / 2_000_000), mean), PHI_MAX);
    }

    #[test]
    fn time_to_phi_is_the_inverse_of_phi() {
        let t = time_to_phi(0.01, 9, 8.0, ms(300)).unwrap();
        assert!(is_approximately(phi(0.01, 9, t, Some(ms(300))), 8.0));
        assert_eq!(time_to_phi(0.01, 4, 8.0, ms(300)), None, "0.01^4 alone reaches the threshold");
    }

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
    fn arrival_phi_grows_with_the_silence() {
        let mut arrivals = Arrivals::default();
        (0..20).for_each(|n| arrivals.sample(Moment::from_millis(n * 1_000)));
        let at = |millis: u64| arrivals.phi(Moment::from_millis(19_000 + millis), ms(300));
        assert!(at(500) < 0.1, "{}", at(500));
        assert!(is_approximately(at(1_000), 0.301), "half of all arrivals are later than the mean");
        assert!(at(2_000) > 3.0 && at(2_000) < at(3_000));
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
