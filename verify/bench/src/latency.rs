//! Latencies and their percentiles.
//!
//! Stored in an HDR histogram (Gil Tene) with three significant digits over the whole range, so a maximum of
//! ten seconds and a median of fifty microseconds are both accurate, in a few kilobytes.

use hdrhistogram::Histogram;
use serde::Serialize;
use std::time::Duration;

/// Longer latencies are recorded as this.
const LATENCY_MAX: Duration = Duration::from_secs(600);
/// Significant decimal digits.
const SIGNIFICANT_DIGITS: u8 = 3;

/// Recorded latencies.
#[derive(Debug, Clone)]
pub struct Latencies(Histogram<u64>);

impl Default for Latencies {
    fn default() -> Self {
        let longest = LATENCY_MAX.as_nanos() as u64;
        Latencies(
            Histogram::new_with_bounds(1, longest, SIGNIFICANT_DIGITS)
                .expect("the bounds are constants that fit"),
        )
    }
}

impl Latencies {
    /// Records a latency.
    pub fn record(&mut self, took: Duration) {
        self.0.saturating_record(u64::try_from(took.as_nanos()).unwrap_or(u64::MAX).max(1));
    }

    /// Adds all latencies of another histogram.
    pub fn merge(&mut self, other: &Latencies) {
        self.0.add(&other.0).expect("all have the same bounds");
    }

    /// Number of latencies.
    pub fn count(&self) -> u64 {
        self.0.len()
    }

    /// The printed percentiles.
    pub fn summary(&self) -> Summary {
        let us = |ns: u64| ns as f64 / 1_000.0;
        let at = |quantile| us(self.0.value_at_quantile(quantile));
        Summary {
            p50_us: at(0.5),
            p90_us: at(0.9),
            p99_us: at(0.99),
            p999_us: at(0.999),
            max_us: us(self.0.max()),
        }
    }
}

/// The printed percentiles. With fewer than 100 (1,000) operations, `p99` (`p99.9`) is the slowest.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct Summary {
    /// 50 % of the latencies were at most this.
    pub p50_us: f64,
    /// 90 % of the latencies were at most this.
    pub p90_us: f64,
    /// 99 % of the latencies were at most this.
    pub p99_us: f64,
    /// 99.9 % of the latencies were at most this.
    pub p999_us: f64,
    /// The highest latency.
    pub max_us: f64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_match_the_recorded_latencies() {
        let mut low = Latencies::default();
        let mut high = Latencies::default();
        (1..=500).for_each(|ms| low.record(Duration::from_millis(ms)));
        (501..=1_000).for_each(|ms| high.record(Duration::from_millis(ms)));
        low.merge(&high);
        let summary = low.summary();
        assert_eq!(low.count(), 1_000);
        for (summary, ms) in [(summary.p50_us, 500.0), (summary.p90_us, 900.0), (summary.p99_us, 990.0)] {
            assert!((summary / 1_000.0 - ms).abs() <= ms / 1_000.0, "{summary} us is not {ms} ms");
        }
        assert!((summary.max_us / 1_000.0 - 1_000.0).abs() <= 1.0, "{summary:?}");
    }

    #[test]
    fn latencies_above_the_range_are_clamped() {
        let mut all = Latencies::default();
        all.record(2 * LATENCY_MAX);
        assert!(all.summary().max_us >= LATENCY_MAX.as_micros() as f64);
    }
}
