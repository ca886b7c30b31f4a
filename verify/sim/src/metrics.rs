//! Measurements of a run: the time for a write to spread, the time to detect a crash, and network traffic.

use crate::checkers::{Checkers, Convergence, CrashDetection, FalseDeath};
use crate::observation::{Delivery, Fact, Host, Observation};
use crate::world::Traffic;
use chinwag_base::Moment;
use chinwag_crdt::Dot;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The measurements of one or more runs.
#[derive(Debug, Clone, Default)]
pub struct Metrics {
    /// Time from a crash until the first member suspected the crashed host, in milliseconds.
    pub first_suspect_ms: Vec<u64>,
    /// Time from a crash until the first member declared the crashed host down.
    pub first_down_ms: Vec<u64>,
    /// Time from a crash until every member that ran throughout considered the crashed host down.
    pub all_down_ms: Vec<u64>,
    /// Time from a write until every host that ran at the end had applied the write.
    pub spread_ms: Vec<u64>,
    /// Time from the end of the faults until all members considered each other alive.
    pub meshed_ms: Vec<u64>,
    /// Time from the end of the faults until all replicas were equal and stayed equal.
    pub converged_ms: Vec<u64>,
    /// Average bytes sent per host and second, including packet and encryption overhead.
    pub bytes_per_host_second: Vec<u64>,
    /// Number of times that a running member was declared down.
    pub false_deaths: u64,
    /// Number of times that a running member was suspected.
    pub false_suspicions: u64,
}

/// Median, 99th percentile and maximum of a measurement.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Percentiles {
    pub count: usize,
    pub median: u64,
    pub p99: u64,
    pub max: u64,
}

impl Percentiles {
    /// Computes the percentiles of `values`; `None` if `values` is empty.
    pub fn of(values: &[u64]) -> Option<Percentiles> {
        let mut sorted = values.to_vec();
        sorted.sort_unstable();
        let at = |share: f64| {
            sorted.get(((sorted.len() as f64 * share).ceil() as usize).saturating_sub(1)).copied()
        };
        Some(Percentiles { count: sorted.len(), median: at(0.5)?, p99: at(0.99)?, max: *sorted.last()? })
    }
}

impl Metrics {
    /// Adds the measurements of another run.
    pub fn add(&mut self, other: &Metrics) {
        self.first_suspect_ms.extend(&other.first_suspect_ms);
        self.first_down_ms.extend(&other.first_down_ms);
        self.all_down_ms.extend(&other.all_down_ms);
        self.spread_ms.extend(&other.spread_ms);
        self.meshed_ms.extend(&other.meshed_ms);
        self.converged_ms.extend(&other.converged_ms);
        self.bytes_per_host_second.extend(&other.bytes_per_host_second);
        self.false_deaths += other.false_deaths;
        self.false_suspicions += other.false_suspicions;
    }

    /// Each measurement with its name, in report order.
    pub fn rows(&self) -> [(&'static str, &[u64]); 7] {
        [
            ("first_suspect_ms", &self.first_suspect_ms),
            ("first_down_ms", &self.first_down_ms),
            ("all_down_ms", &self.all_down_ms),
            ("spread_ms", &self.spread_ms),
            ("meshed_ms", &self.meshed_ms),
            ("converged_ms", &self.converged_ms),
            ("bytes_per_host_second", &self.bytes_per_host_second),
        ]
    }
}

/// The dissemination of one write.
#[derive(Debug)]
struct Propagation {
    sent: Moment,
    /// The time that each host took to apply the write.
    delays: BTreeMap<Host, Duration>,
}

impl Propagation {
    fn new(sent: Moment) -> Self {
        Propagation { sent, delays: BTreeMap::new() }
    }
}

/// Measures how long each write takes to reach all hosts.
///
/// The time begins when the writer sends the write. That usually happens during the writer's own flush, so a
/// peer can be the first to apply it.
#[derive(Debug, Default)]
pub struct PropagationRecorder {
    running: BTreeSet<Host>,
    propagations: BTreeMap<Dot, Propagation>,
}

impl PropagationRecorder {
    pub fn observe(&mut self, observation: &Observation) {
        let now = observation.at;
        match &observation.fact {
            Fact::Started { host } => {
                self.running.insert(*host);
            }
            Fact::Stopped { host, .. } => {
                self.running.remove(host);
            }
            Fact::WriteSent { write, .. } => {
                self.propagations.insert(*write, Propagation::new(now));
            }
            Fact::Delivered(Delivery { host, write: Some(write), .. }) => {
                // A write that wasn't sent during the flush is sent now, when its writer applies it.
                let propagation = self.propagations.entry(*write).or_insert(Propagation::new(now));
                // A host applies a write again after it has lost its store.
                propagation.delays.entry(*host).or_insert(now.since(propagation.sent));
            }
            _ => {}
        }
    }

    /// For each write, the time that each host took to apply it. A host is missing if it never got the write,
    /// or only in a state transfer that doesn't name it.
    pub fn delays(&self) -> impl ExactSizeIterator<Item = &BTreeMap<Host, Duration>> {
        self.propagations.values().map(|propagation| &propagation.delays)
    }

    /// Returns the propagation time in milliseconds of each write that reached every host running at the end.
    fn spread_ms(&self) -> Vec<u64> {
        let mut spread_ms = Vec::new();
        for delays in self.delays() {
            if self.running.len() > 1 && self.running.iter().all(|host| delays.contains_key(host)) {
                spread_ms.extend(self.running.iter().map(|host| millis(delays[host])).max());
            }
        }
        spread_ms
    }
}

impl Metrics {
    /// All measurements of one run, from the recorder and the checkers.
    pub(crate) fn of_run(
        recorder: &PropagationRecorder,
        checkers: &Checkers,
        traffic: &Traffic,
        hosts: u32,
        lasted: Duration,
    ) -> Metrics {
        let mut metrics = Metrics { spread_ms: recorder.spread_ms(), ..Metrics::default() };
        for detection in checkers.get::<CrashDetection>().map(CrashDetection::detections).unwrap_or_default()
        {
            metrics.first_suspect_ms.extend(detection.first_suspect.map(millis));
            metrics.first_down_ms.extend(detection.first_down.map(millis));
            metrics.all_down_ms.extend(detection.all_down.map(millis));
        }
        if let Some(convergence) = checkers.get::<Convergence>() {
            metrics.meshed_ms.extend(convergence.meshed_ms());
            metrics.converged_ms.extend(convergence.converged_ms());
        }
        if let Some(deaths) = checkers.get::<FalseDeath>() {
            metrics.false_deaths = deaths.excused_false_deaths() + deaths.unexcused_false_deaths();
            metrics.false_suspicions = deaths.false_suspicions();
        }

        let host_seconds = f64::from(hosts) * lasted.as_secs_f64();
        metrics.bytes_per_host_second.push((traffic.bytes as f64 / host_seconds.max(0.001)) as u64);
        metrics
    }
}

fn millis(duration: Duration) -> u64 {
    duration.as_millis() as u64
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observation::Source;
    use chinwag_base::{Generation, NodeId, ReplicaId, Value};
    use chinwag_crdt::ChangeKind;

    fn dot(counter: u64) -> Dot {
        Dot::new(ReplicaId { node: NodeId::from_bytes([0; 32]), generation: Generation::new(1) }, counter)
    }

    fn sent(write: Dot) -> Fact {
        Fact::WriteSent { host: Host(0), key: "set/a".parse().unwrap(), write }
    }

    fn applied(host: u32, write: Dot) -> Fact {
        Fact::Delivered(Delivery {
            host: Host(host),
            key: "set/a".parse().unwrap(),
            what: ChangeKind::Added { element: Value::new(b"x".to_vec()).unwrap() },
            write: Some(write),
            source: if host == 0 { Source::Local } else { Source::Push },
        })
    }

    fn spread_between_two_hosts(facts: impl IntoIterator<Item = (u64, Fact)>) -> Vec<u64> {
        let starts = [0, 1].map(|host| (0, Fact::Started { host: Host(host) }));
        let mut recorder = PropagationRecorder::default();
        for (ms, fact) in starts.into_iter().chain(facts) {
            recorder.observe(&Observation { at: Moment::from_millis(ms), fact });
        }
        recorder.spread_ms()
    }

    #[test]
    fn a_write_is_timed_even_if_a_peer_applies_it_before_its_writer() {
        let facts = [(100, sent(dot(1))), (110, applied(1, dot(1))), (113, applied(0, dot(1)))];
        assert_eq!(spread_between_two_hosts(facts), [13]);
    }

    #[test]
    fn a_write_that_is_sent_after_its_flush_is_timed_from_there() {
        assert_eq!(spread_between_two_hosts([(100, applied(0, dot(1))), (104, applied(1, dot(1)))]), [4]);
    }

    #[test]
    fn two_writes_of_one_value_are_timed_separately() {
        let first = [(100, sent(dot(1))), (101, applied(0, dot(1))), (105, applied(1, dot(1)))];
        let second = [(200, sent(dot(2))), (201, applied(0, dot(2))), (207, applied(1, dot(2)))];
        assert_eq!(spread_between_two_hosts([first, second].concat()), [5, 7]);
    }

    #[test]
    fn a_host_that_applies_a_write_twice_counts_once() {
        let facts = [(100, sent(dot(1))), (101, applied(0, dot(1))), (900, applied(0, dot(1)))];
        assert!(spread_between_two_hosts(facts).is_empty());
    }

    #[test]
    fn percentiles_are_actual_samples_and_not_interpolated() {
        assert_eq!(Percentiles::of(&[]), None);
        assert_eq!(Percentiles::of(&[7]), Some(Percentiles { count: 1, median: 7, p99: 7, max: 7 }));
        let values: Vec<u64> = (1..=200).rev().collect();
        assert_eq!(
            Percentiles::of(&values),
            Some(Percentiles { count: 200, median: 100, p99: 198, max: 200 })
        );
    }
}
