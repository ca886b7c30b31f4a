//! Commit counters from a daemon's metrics.

use crate::http::Connections;
use anyhow::{Context as _, Result};
use std::ops::{AddAssign, Sub};

/// Commits of a daemon's store, since its start or between two readings.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Commits {
    /// Commits of log rows.
    pub commits: u64,
    /// Log rows that these commits made durable.
    pub rows: u64,
    /// Commits of checkpoints.
    pub checkpoints: u64,
}

impl Commits {
    /// The totals since the start.
    ///
    /// # Errors
    /// If the daemon doesn't answer, or doesn't report the commit counters.
    pub async fn of(connections: &Connections) -> Result<Self> {
        let text = connections.get("/metrics").await?;
        let text = String::from_utf8_lossy(&text);
        parse_commit_counters(&text).with_context(|| format!("the metrics are not understood:\n{text}"))
    }
}

fn parse_commit_counters(text: &str) -> Option<Commits> {
    let value = |name: &str| -> Option<u64> {
        let mut lines = text.lines().filter_map(|line| line.split_once(' '));
        let value: f64 = lines.find(|(found, _)| *found == name)?.1.parse().ok()?;
        Some(value as u64)
    };
    Some(Commits {
        commits: value("chinwag_commit_seconds_count")?,
        rows: value("chinwag_commit_rows_sum")?,
        checkpoints: value("chinwag_checkpoint_seconds_count")?,
    })
}

impl Sub for Commits {
    type Output = Commits;

    fn sub(self, before: Commits) -> Commits {
        Commits {
            commits: self.commits.saturating_sub(before.commits),
            rows: self.rows.saturating_sub(before.rows),
            checkpoints: self.checkpoints.saturating_sub(before.checkpoints),
        }
    }
}

impl AddAssign for Commits {
    fn add_assign(&mut self, more: Commits) {
        self.commits += more.commits;
        self.rows += more.rows;
        self.checkpoints += more.checkpoints;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commit_counters_are_parsed_from_metrics_and_can_be_added_and_subtracted() {
        let text = "# HELP chinwag_commit_seconds How long\nchinwag_commit_seconds_sum 1.5\n\
                    chinwag_commit_seconds_count 12\nchinwag_commit_rows_sum 30.0\nchinwag_commit_rows_count 12\n\
                    chinwag_checkpoint_seconds_count 1\n# EOF\n";
        let all = parse_commit_counters(text).unwrap();
        assert_eq!(all, Commits { commits: 12, rows: 30, checkpoints: 1 });
        let mut sum = all - Commits { commits: 2, rows: 10, checkpoints: 0 };
        sum += all;
        assert_eq!(sum, Commits { commits: 22, rows: 50, checkpoints: 2 });
        assert_eq!(parse_commit_counters("chinwag_commit_seconds_count 12"), None);
    }
}
