//! The report of `chinwag doctor`.

use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// The result of one check.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CheckStatus {
    /// No problem.
    Good,
    /// Not checked; the message says why.
    Unknown,
    /// Worth knowing, but no fault of this daemon, such as other members that are offline.
    Info,
    /// A problem that needs attention soon.
    Warning,
    /// A failure that needs attention now.
    Bad,
}

impl CheckStatus {
    /// Whether the result is a warning or a failure.
    pub const fn needs_action(self) -> bool {
        matches!(self, CheckStatus::Warning | CheckStatus::Bad)
    }
}

/// The result of one check, with its message and hints.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// The check's name, such as `clock`. Several findings may have the same name.
    pub check: String,
    /// The result.
    pub status: CheckStatus,
    /// A description of the result.
    pub message: String,
    /// Hints, each a command or a short sentence. Never empty if action is needed.
    #[serde(default, rename = "try")]
    pub tries: Vec<String>,
}

impl Finding {
    /// Creates a finding without hints.
    pub fn new(check: &str, status: CheckStatus, message: impl Into<String>) -> Self {
        Finding { check: check.to_owned(), status, message: message.into(), tries: Vec::new() }
    }

    /// Creates a finding for a check that found no problem.
    pub fn good(check: &str, message: impl Into<String>) -> Self {
        Finding::new(check, CheckStatus::Good, message)
    }

    /// Creates a finding for a check that could not run; `message` says why.
    pub fn unknown(check: &str, message: impl Into<String>) -> Self {
        Finding::new(check, CheckStatus::Unknown, message)
    }

    /// Creates a finding that needs no action, with a hint.
    pub fn info(check: &str, message: impl Into<String>, hint: impl Into<String>) -> Self {
        Finding::new(check, CheckStatus::Info, message).hint(hint)
    }

    /// Creates a warning with a hint.
    pub fn warning(check: &str, message: impl Into<String>, hint: impl Into<String>) -> Self {
        Finding::new(check, CheckStatus::Warning, message).hint(hint)
    }

    /// Creates a finding for a failed check, with a hint.
    pub fn bad(check: &str, message: impl Into<String>, hint: impl Into<String>) -> Self {
        Finding::new(check, CheckStatus::Bad, message).hint(hint)
    }

    /// Adds a hint.
    #[must_use]
    pub fn hint(mut self, hint: impl Into<String>) -> Self {
        self.tries.push(hint.into());
        self
    }
}

/// The reply to `GET /v1/doctor`, and the output of `chinwag doctor --json`.
///
/// The daemon examines itself, its data directory, its machine and its network. The command adds what it can
/// examine without a daemon.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Doctor {
    /// The daemon's name; null if no daemon runs and only the data directory was checked.
    pub name: Option<String>,
    /// The data directory.
    pub data: PathBuf,
    /// Whether no finding needs action.
    pub healthy: bool,
    /// The findings, problems first.
    pub findings: Vec<Finding>,
}

/// Sorts findings by severity. The `offline` finding goes first, because it explains most other problems.
pub(crate) fn sort(findings: &mut [Finding]) {
    findings.sort_by_key(|finding| match finding.status {
        _ if finding.check == "offline" => 0,
        CheckStatus::Bad => 1,
        CheckStatus::Warning => 2,
        CheckStatus::Info => 3,
        CheckStatus::Good | CheckStatus::Unknown => 4,
    });
}

impl Doctor {
    /// Builds a report, with the problems sorted first.
    pub fn new(name: Option<String>, data: PathBuf, mut findings: Vec<Finding>) -> Self {
        sort(&mut findings);
        let healthy = !findings.iter().any(|finding| finding.status.needs_action());
        Doctor { name, data, healthy, findings }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_doctor_report_sorts_problems_first_and_is_healthy_without_problems() {
        let report = |findings| Doctor::new(None, "/d".into(), findings);
        assert!(report(vec![Finding::good("key", "a"), Finding::unknown("clock", "b")]).healthy);
        assert!(!report(vec![Finding::good("key", "a"), Finding::warning("grant", "b", "c")]).healthy);
        let order = report(vec![
            Finding::good("data", "a"),
            Finding::warning("udp", "b", "c"),
            Finding::bad("key", "d", "e"),
            Finding::info("offline", "f", "g"),
            Finding::good("disk", "h"),
        ]);
        let order: Vec<&str> = order.findings.iter().map(|finding| finding.check.as_str()).collect();
        assert_eq!(order, ["offline", "key", "udp", "data", "disk"]);
    }
}
