//! Load generation: a number of operations, with a concurrency and a time limit.
//!
//! The load is closed: each of `concurrent` workers starts its next operation when its last one has ended. A
//! stalled system therefore receives fewer requests while it stalls, which improves its throughput figure,
//! but no single latency.

use crate::cost;
use crate::latency::{Latencies, Summary};
use serde::Serialize;
use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

/// Number of distinct failure reasons that are stored.
const FAILURE_REASONS_MAX: usize = 8;

/// The amount of load.
#[derive(Debug, Clone, Copy)]
pub struct Plan {
    /// Number of operations.
    pub count: u64,
    /// Number of concurrent operations.
    pub concurrent: usize,
    /// No further operation starts after this time.
    pub at_most: Duration,
}

/// The latencies, failures and processor time measured during one load.
#[derive(Debug, Clone)]
pub struct Outcome {
    /// Latencies of all operations, including failed ones.
    pub latencies: Latencies,
    /// Operations that ended in an error.
    pub failed: u64,
    /// The number of failures per error text.
    pub reasons: BTreeMap<String, u64>,
    /// Time from the first start to the last end.
    pub elapsed: Duration,
    /// Processor time of this process during the load.
    pub cpu: Duration,
    /// Processor time of all other processes during the load.
    pub cpu_elsewhere: Duration,
}

/// The figures of an [`Outcome`].
#[derive(Debug, Clone, Serialize)]
pub struct Figures {
    /// Operations performed; fewer than planned if time ran out.
    pub operations: u64,
    /// Operations that failed.
    pub failed: u64,
    /// The number of failures per error text.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub reasons: BTreeMap<String, u64>,
    /// Percentiles of the operations' latencies.
    #[serde(flatten)]
    pub latency: Summary,
    /// Successful operations per second.
    pub per_second: f64,
    /// Processor time of this process per operation.
    pub cpu_us_per_op: f64,
    /// Share of all cores that other processes used during the load. If it isn't small, the latencies depend
    /// on the machine as much as on the measured system.
    pub elsewhere_percent: f64,
}

impl Outcome {
    /// Computes the printed percentiles, rates and costs.
    pub fn figures(&self) -> Figures {
        let operations = self.latencies.count();
        let each = operations.max(1) as f64;
        Figures {
            operations,
            failed: self.failed,
            reasons: self.reasons.clone(),
            latency: self.latencies.summary(),
            per_second: (operations - self.failed) as f64 / self.elapsed.as_secs_f64().max(1e-9),
            cpu_us_per_op: self.cpu.as_secs_f64() * 1e6 / each,
            elsewhere_percent: 100.0 * self.cpu_elsewhere.as_secs_f64()
                / (self.elapsed.as_secs_f64() * cost::cores() as f64).max(1e-9),
        }
    }
}

/// Performs operations `0..count` of `plan`. An error of `operation` is its reason as text.
pub async fn drive<F, O>(plan: Plan, operation: F) -> Outcome
where
    F: Fn(u64) -> O + Send + Sync + 'static,
    O: Future<Output = Result<(), String>> + Send + 'static,
{
    let operation = Arc::new(operation);
    let next = Arc::new(AtomicU64::new(0));
    let mut workers = JoinSet::new();
    let begun = Instant::now();
    let cpu = cost::cpu();
    let all = cost::cpu_of_all();

    for _ in 0..plan.concurrent.max(1) {
        let operation = operation.clone();
        let next = next.clone();
        workers.spawn(async move {
            let mut latencies = Latencies::default();
            let mut failures = Vec::new();
            while begun.elapsed() < plan.at_most {
                let number = next.fetch_add(1, Ordering::Relaxed);
                if number >= plan.count {
                    break;
                }
                let started = Instant::now();
                let ended = operation(number).await;
                latencies.record(started.elapsed());
                failures.extend(ended.err());
            }
            (latencies, failures)
        });
    }

    let mut latencies = Latencies::default();
    let mut reasons = BTreeMap::new();
    let mut failed = 0;
    for (theirs, failures) in workers.join_all().await {
        latencies.merge(&theirs);
        failed += failures.len() as u64;
        for reason in failures {
            let known = reasons.len() < FAILURE_REASONS_MAX || reasons.contains_key(&reason);
            *reasons.entry(if known { reason } else { "other".to_owned() }).or_default() += 1;
        }
    }

    let elapsed = begun.elapsed();
    let cpu = cost::cpu() - cpu;
    let all = cost::cpu_of_all().zip(all).map(|(now, then)| now.saturating_sub(then));
    let cpu_elsewhere = all.unwrap_or_default().saturating_sub(cpu);
    Outcome { latencies, failed, reasons, elapsed, cpu, cpu_elsewhere }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAN: Plan = Plan { count: 100, concurrent: 7, at_most: Duration::from_secs(60) };

    #[tokio::test]
    async fn each_planned_operation_runs_once_and_failures_are_counted() {
        let made = Arc::new(AtomicU64::new(0));
        let sum = made.clone();
        let outcome = drive(PLAN, move |n| {
            sum.fetch_add(n, Ordering::Relaxed);
            std::future::ready(if n % 10 == 0 { Err("ten".to_owned()) } else { Ok(()) })
        });
        let outcome = outcome.await;
        assert_eq!(made.load(Ordering::Relaxed), 99 * 100 / 2);
        assert_eq!((outcome.latencies.count(), outcome.failed), (100, 10));
        assert_eq!(outcome.reasons, BTreeMap::from([("ten".to_owned(), 10)]));
    }

    #[tokio::test]
    async fn load_stops_at_its_time_limit() {
        let plan = Plan { at_most: Duration::from_millis(50), count: u64::MAX, ..PLAN };
        let outcome = drive(plan, |_| async {
            tokio::time::sleep(Duration::from_millis(5)).await;
            Ok(())
        });
        let figures = outcome.await.figures();
        assert!(figures.operations >= 7 && figures.latency.p50_us >= 5_000.0, "{figures:?}");
        // At most the rate that the workers allow; less on a busy machine.
        assert!(figures.per_second <= 7.0 / 0.005, "{figures:?}");
    }
}
