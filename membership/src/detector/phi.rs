//! Phi: how unlikely the current silence would be if the member were alive.
//!
//! After Hayashibara, Défago, Yared, Katayama, "The phi accrual failure detector" (2004), section 4, which
//! has only S(t):
//!
//! ```text
//! phi(t) = -log10(p^n + S(t))
//! ```
//!
//! A live member is silent because n probes in a row were lost, each with the measured probability p, or
//! because its link or its process pauses. S(t) is the probability that such a pause lasts longer than t.
//!
//! Without a [`History`], S is an exponential distribution with the profile's mean. The history has the
//! member's recent silences, and as in the paper they are taken for normally distributed. It moves the point
//! at which S falls to 10^-8, and leaves that of 10^-1 alone: a suspicion is cheap and ends the waits of
//! clients, whereas a verdict moves records. The [`PhiCurve`] joins the two points.

use chinwag_base::Moment;
use std::collections::VecDeque;
use std::f64::consts::LN_10;
use std::time::Duration;

/// No member is allowed more than this multiple of the profile's silence.
pub(crate) const STRETCH_MAX: u32 = 3;
/// A silence counts fully for the first half of this time, and fades in the second.
pub(crate) const MEMORY: Duration = Duration::from_secs(600);
/// Silences kept per member.
const SILENCES_MAX: usize = 64;
/// The standard deviations above its mean beyond which a normal distribution has 10^-8 of its mass.
const DEVIATIONS_AT_PHI_8: f64 = 5.612;
/// The least deviation, as a share of the mean. A few similar samples don't prove that the next is similar.
const DEVIATION_SHARE_MIN: f64 = 0.25;
/// Upper bound for a displayed phi.
const PHI_MAX: f64 = 99.9;

/// Phi after `failures` failed probes, each with probability `loss`; the first was sent `silent` ago.
/// `curve` is `None` if the member's host refuses connections, which no pause explains.
pub(crate) fn phi(loss: f64, failures: u32, silent: Duration, curve: Option<PhiCurve>) -> f64 {
    let pauses = curve.map_or(0.0, |curve| 10f64.powf(-curve.phi_at(silent)));
    (1.0 / (all_lost(loss, failures) + pauses)).log10().clamp(0.0, PHI_MAX)
}

/// The silence after which [`phi`] reaches `threshold`; `None` if that needs more failures.
pub(crate) fn time_to_phi(loss: f64, failures: u32, threshold: f64, curve: PhiCurve) -> Option<Duration> {
    let remaining = 10f64.powf(-threshold) - all_lost(loss, failures);
    (remaining > 0.0).then(|| curve.silence_at(-remaining.log10()))
}

/// Whether `phi` reaches `threshold`, within rounding error.
pub(crate) fn reaches_threshold(phi: f64, threshold: f64) -> bool {
    phi + 1e-9 >= threshold
}

fn all_lost(loss: f64, failures: u32) -> f64 {
    loss.powi(i32::try_from(failures).unwrap_or(i32::MAX))
}

/// `-log10 S(t)` of one member, which is phi on a network without loss: two straight lines that meet at 1.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct PhiCurve {
    at_1: Duration,
    at_8: Duration,
}

impl PhiCurve {
    /// The curve of pauses that are exponentially distributed with this mean.
    pub(crate) fn exponential(mean: Duration) -> Self {
        PhiCurve { at_1: mean.mul_f64(LN_10), at_8: mean.mul_f64(8.0 * LN_10) }
    }

    /// Postpones phi 8 to a silence of `allowance`, unless it is later already.
    pub(crate) fn stretched_to(self, allowance: Duration) -> Self {
        PhiCurve { at_8: self.at_8.max(allowance), ..self }
    }

    /// Postpones both points.
    pub(crate) fn delayed_by(self, delay: Duration) -> Self {
        PhiCurve { at_1: self.at_1 + delay, at_8: self.at_8 + delay }
    }

    /// The silence at phi 8.
    pub(crate) fn allowance(self) -> Duration {
        self.at_8
    }

    pub(crate) fn silence_at(self, phi: f64) -> Duration {
        let up_to_1 = self.at_1.mul_f64(phi.clamp(0.0, 1.0));
        let beyond_1 = (self.at_8 - self.at_1).mul_f64((phi - 1.0).max(0.0) / 7.0);
        up_to_1 + beyond_1
    }

    fn phi_at(self, silent: Duration) -> f64 {
        match silent.checked_sub(self.at_1) {
            None => silent.div_duration_f64(self.at_1),
            Some(beyond) => 1.0 + 7.0 * beyond.div_duration_f64(self.at_8 - self.at_1),
        }
    }
}

/// The recent silences of one member after which the same process answered, oldest first.
#[derive(Debug, Default)]
pub(crate) struct History(VecDeque<Silence>);

#[derive(Debug, Clone, Copy)]
struct Silence {
    ended: Moment,
    lasted: Duration,
}

impl History {
    /// The silence at phi 8 by this history: from `usual` to [`STRETCH_MAX`] times that.
    pub(crate) fn allowance(&self, now: Moment, usual: Duration) -> Duration {
        let weight = |silence: &Silence| {
            (2.0 - 2.0 * now.since(silence.ended).div_duration_f64(MEMORY)).clamp(0.0, 1.0)
        };
        let total: f64 = self.0.iter().map(weight).sum();
        // One silence teaches nothing, two teach half as much as three.
        let confidence = ((total - 1.0) / 2.0).min(1.0);
        if confidence <= 0.0 {
            return usual;
        }
        // One long silence among short ones teaches nothing either, so it counts as the second longest.
        let mut lengths: Vec<Duration> = self.0.iter().map(|silence| silence.lasted).collect();
        lengths.sort_unstable();
        let second_longest = lengths[lengths.len() - 2];
        let seconds = |silence: &Silence| silence.lasted.min(second_longest).as_secs_f64();

        let mean = self.0.iter().map(|it| weight(it) * seconds(it)).sum::<f64>() / total;
        let variance = self.0.iter().map(|it| weight(it) * (seconds(it) - mean).powi(2)).sum::<f64>() / total;
        let deviation = variance.sqrt().max(mean * DEVIATION_SHARE_MIN);
        let estimate = Duration::from_secs_f64(mean + DEVIATIONS_AT_PHI_8 * deviation);
        usual + (estimate.clamp(usual, usual * STRETCH_MAX) - usual).mul_f64(confidence)
    }

    pub(crate) fn record(&mut self, now: Moment, lasted: Duration) {
        if self.0.len() == SILENCES_MAX {
            self.0.pop_front();
        }
        self.0.push_back(Silence { ended: now, lasted });
    }

    /// Drops the silences that ended within `recent`, which were a sleep or a restart. A single earlier one
    /// is dropped too, because a machine is often slow just before and after these.
    pub(crate) fn on_absence(&mut self, now: Moment, recent: Duration) {
        self.0.retain(|silence| now.since(silence.ended) > recent);
        if !self.repeats() {
            self.0.clear();
        }
    }

    /// Drops the silences that have faded.
    pub(crate) fn expire(&mut self, now: Moment) {
        self.0.retain(|silence| now.since(silence.ended) < MEMORY);
    }

    /// The end of the latest silence.
    pub(crate) fn last_end(&self) -> Option<Moment> {
        self.0.back().map(|silence| silence.ended)
    }

    fn repeats(&self) -> bool {
        self.0.len() > 1
    }

    /// `None` without a silence.
    pub(crate) fn summary(&self) -> Option<SilenceSummary> {
        let count = self.0.len() as u32;
        let mean = self.0.iter().map(|silence| silence.lasted).sum::<Duration>().checked_div(count)?;
        Some(SilenceSummary { count, within: MEMORY, mean })
    }
}

/// A link was silent `count` times `within` the recent past, for `mean` on average.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SilenceSummary {
    pub count: u32,
    pub within: Duration,
    pub mean: Duration,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::network::{ms, s};

    fn lan() -> PhiCurve {
        PhiCurve::exponential(ms(300))
    }

    fn is_approximately(a: f64, b: f64) -> bool {
        (a - b).abs() < 0.01
    }

    /// The allowance in tenths of a second, `age` after these silences.
    fn allowance(silences_ms: &[u64], age: Duration) -> u128 {
        let mut history = History::default();
        silences_ms.iter().for_each(|lasted| history.record(Moment::ZERO, ms(*lasted)));
        history.allowance(Moment::ZERO + age, lan().allowance()).as_millis() / 100
    }

    #[test]
    fn phi_matches_hand_computed_values_for_loss_and_stalls() {
        let curve = Some(lan());
        assert_eq!(phi(0.01, 0, ms(9_999), curve), 0.0, "no failed probe is no evidence");
        assert!(is_approximately(phi(0.01, 4, ms(100), None), 8.0));
        assert!(reaches_threshold(phi(0.01, 4, ms(100), None), 8.0));
        assert!(is_approximately(phi(0.01, 9, ms(691), curve), 1.0), "300 ms * ln 10 = 691 ms");
        assert!(is_approximately(phi(0.01, 9, ms(5_526), curve), 8.0), "300 ms * 8 ln 10 = 5.53 s");
        assert!(is_approximately(phi(0.1, 1, ms(691), curve), 0.699), "-log10(0.1 + 0.1)");
        assert_eq!(phi(0.01, u32::MAX, ms(u64::MAX / 2_000_000), curve), PHI_MAX);
    }

    #[test]
    fn time_to_phi_is_the_inverse_of_phi() {
        for curve in [lan(), lan().stretched_to(s(12))] {
            for threshold in [0.5, 1.0, 3.0, 8.0, 12.0] {
                let silent = time_to_phi(0.01, 9, threshold, curve).unwrap();
                assert!(is_approximately(phi(0.01, 9, silent, Some(curve)), threshold));
            }
        }
        assert_eq!(time_to_phi(0.01, 4, 8.0, lan()), None, "0.01^4 alone reaches the threshold");
    }

    #[test]
    fn a_history_delays_the_verdict_and_not_the_suspicion() {
        let stretched = lan().stretched_to(s(12));
        assert_eq!([1.0, 8.0].map(|phi| stretched.silence_at(phi)), [lan().silence_at(1.0), s(12)]);
    }

    #[test]
    fn the_allowance_grows_with_the_number_the_length_and_the_spread_of_silences() {
        assert_eq!([0, 1, 2, 3, 9].map(|count| allowance(&vec![4_100; count], s(0))), [55, 55, 76, 98, 98]);
        assert_eq!([1_000, 3_000, 6_000, 16_000].map(|it| allowance(&[it; 3], s(0))), [55, 72, 144, 165]);
        assert_eq!(allowance(&[1_000, 5_000, 1_000, 5_000], s(0)), 142, "3 s + 5.612 * 2 s");
        assert_eq!(allowance(&[800, 15_000, 900], s(0)), 55, "one long silence");
    }

    #[test]
    fn a_history_fades_within_ten_minutes() {
        assert_eq!([300, 450, 600].map(|age| allowance(&[4_100; 4], s(age))), [98, 76, 55]);
    }
}
