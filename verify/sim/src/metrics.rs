//! Measurements of a run: the time for a write to spread, the time to detect a crash, and network traffic.

use crate::checkers::{Checkers, Convergence, CrashDetection, FalseDeath};
use crate::observation::{Fact, Host, Observation};
use crate::world::Traffic;
use chinwag_base::{Key, Moment, Value};
use chinwag_crdt::ChangeKind;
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
    began: Moment,
    last: Moment,
    hosts: usize,
}

/// Measures how long each write takes to reach all hosts.
#[derive(Debug, Default)]
pub struct PropagationRecorder {
    running: BTreeSet<Host>,
    propagations: BTreeMap<(Key, Value), Propagation>,
}

impl PropagationRecorder {
    pub fn observe(&mut self, observation: &Observation) {
        match &observation.fact {
            Fact::Started { host } => {
                self.running.insert(*host);
            }
            Fact::Stopped { host, .. } => {
                self.running.remove(host);
            }
            Fact::Applied { key, what, .. } => self.applied(observation.at, key, what),
            _ => {}
        }
    }

    fn applied(&mut self, at: Moment, key: &Key, what: &ChangeKind) {
        let (ChangeKind::Set { value, .. } | ChangeKind::Added { element: value }) = what else { return };
        let name = (key.clone(), value.clone());
        // The first host need not be the writer, which sends the write during its own flush.
        let way = self.propagations.entry(name).or_insert(Propagation { began: at, last: at, hosts: 0 });
        way.last = at;
        way.hosts += 1;
    }

    /// Returns the propagation time in milliseconds of each write that reached every host running at the end.
    fn spread_ms(&self) -> Vec<u64> {
        let running = self.running.len();
        let whole = self.propagations.values().filter(|way| way.hosts >= running && running > 1);
        whole.map(|way| millis(way.last.since(way.began))).collect()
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

    #[test]
    fn a_write_is_timed_even_if_a_peer_applies_it_before_its_writer() {
        let applied = |host, local| Fact::Applied {
            host: Host(host),
            key: "set/a".parse().unwrap(),
            what: ChangeKind::Added { element: Value::new(b"x".to_vec()).unwrap() },
            local,
        };
        let mut recorder = PropagationRecorder::default();
        for (ms, fact) in [
            (0, Fact::Started { host: Host(0) }),
            (0, Fact::Started { host: Host(1) }),
            (10, applied(1, false)),
            (13, applied(0, true)),
        ] {
            recorder.observe(&Observation { at: Moment::from_millis(ms), fact });
        }
        assert_eq!(recorder.spread_ms(), [3]);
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
