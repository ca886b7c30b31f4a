//! Prometheus histograms of commit times and sizes.

use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};
use std::time::Duration;

/// Metrics of all commits since the start. Clones share the histograms.
#[derive(Debug, Clone)]
pub(crate) struct CommitMetrics {
    seconds: Histogram,
    rows: Histogram,
    checkpoint_seconds: Histogram,
}

impl Default for CommitMetrics {
    fn default() -> Self {
        // The buckets range from 0.25 ms, the fsync of a good SSD, to 8 s, a stalled disk.
        let seconds = || Histogram::new(exponential_buckets(0.000_25, 2.0, 16));
        CommitMetrics {
            seconds: seconds(),
            rows: Histogram::new(exponential_buckets(1.0, 4.0, 7)),
            checkpoint_seconds: seconds(),
        }
    }
}

impl CommitMetrics {
    /// Records a commit of `rows` rows of the log. One without rows doesn't count.
    pub(super) fn commit(&self, elapsed: Duration, rows: usize) {
        if rows == 0 {
            return;
        }
        self.seconds.observe(elapsed.as_secs_f64());
        self.rows.observe(rows as f64);
    }

    pub(super) fn checkpoint(&self, elapsed: Duration) {
        self.checkpoint_seconds.observe(elapsed.as_secs_f64());
    }

    pub(crate) fn register(&self, registry: &mut Registry) {
        let help = "How long each commit of the log took, its fsync included";
        registry.register_with_unit("commit", help, Unit::Seconds, self.seconds.clone());
        registry.register("commit_rows", "Rows that each commit of the log made durable", self.rows.clone());
        let help = "How long each checkpoint took";
        registry.register_with_unit("checkpoint", help, Unit::Seconds, self.checkpoint_seconds.clone());
    }
}
