//! Each member's phi over the last minute, for the chart on the web page.
//!
//! The ring's byte has room only for whole numbers and whole seconds. But a killed process gets its verdict
//! within a fraction of a second, so these samples keep their exact time and value.

use chinwag_api::PhiSample;
use chinwag_base::limits::PHI_SAMPLES_MAX;
use chinwag_base::{MemberState, Moment, NodeId};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

const WINDOW: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct PhiSamples {
    by_member: BTreeMap<NodeId, VecDeque<Sample>>,
}

struct Sample {
    at: Moment,
    state: MemberState,
    phi: Option<f64>,
}

impl PhiSamples {
    /// `phi` is `None` if this node doesn't measure it.
    pub(super) fn record(&mut self, now: Moment, id: NodeId, state: MemberState, phi: Option<f64>) {
        let samples = self.by_member.entry(id).or_default();
        if samples.len() == PHI_SAMPLES_MAX {
            samples.pop_front();
        }
        samples.push_back(Sample { at: now, state, phi });
    }

    /// Drops the old samples, and with them the former members.
    pub(super) fn expire(&mut self, now: Moment) {
        self.by_member.retain(|_, samples| {
            let expired = samples.partition_point(|sample| now.since(sample.at) > WINDOW);
            samples.drain(..expired);
            !samples.is_empty()
        });
    }

    /// The samples of a member, oldest first.
    pub(crate) fn of(&self, now: Moment, id: &NodeId) -> Vec<PhiSample> {
        let describe = |sample: &Sample| PhiSample {
            age_ms: now.since(sample.at).as_millis() as u64,
            state: sample.state,
            phi: sample.phi,
        };
        self.by_member.get(id).into_iter().flatten().map(describe).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BOB: NodeId = NodeId::from_bytes([7; 32]);

    fn at(second: u64) -> Moment {
        Moment::ZERO + Duration::from_secs(second)
    }

    #[test]
    fn samples_are_kept_for_a_minute() {
        let mut samples = PhiSamples::default();
        samples.record(at(0), BOB, MemberState::Alive, Some(0.0));
        samples.record(at(2), BOB, MemberState::Suspect, Some(1.5));
        samples.expire(at(61));
        let kept = PhiSample { age_ms: 59_000, state: MemberState::Suspect, phi: Some(1.5) };
        assert_eq!(samples.of(at(61), &BOB), [kept]);
        samples.expire(at(63));
        assert!(samples.by_member.is_empty());
    }

    #[test]
    fn a_flapping_member_keeps_only_its_newest_samples() {
        let mut samples = PhiSamples::default();
        for phi in 0..=PHI_SAMPLES_MAX {
            samples.record(at(0), BOB, MemberState::Suspect, Some(phi as f64));
        }
        let kept = samples.of(at(0), &BOB);
        assert_eq!((kept.len(), kept[0].phi), (PHI_SAMPLES_MAX, Some(1.0)));
    }
}
