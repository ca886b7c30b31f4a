//! Checks the resource limits of the process.

use chinwag_api::Finding;
use chinwag_base::limits::{ADMISSIONS_MAX, CONNECTIONS_MAX};
use chinwag_os::process::{open_files, open_files_limit};

/// File descriptors besides peer connections: store, log, listeners and API clients.
const NON_PEER_FILES: u64 = 128;
/// File descriptors at the connection limit.
/// QUIC connections share one socket, so the worst case is TCP only.
const FILES_NEEDED: u64 = (CONNECTIONS_MAX + ADMISSIONS_MAX) as u64 + NON_PEER_FILES;

/// Checks the limits of the calling process.
pub fn examine_limits() -> Vec<Finding> {
    vec![file_limit_finding(open_files_limit(), open_files())]
}

/// A `limit` of `None` means unlimited.
fn file_limit_finding(limit: Option<u64>, open: Option<u64>) -> Finding {
    let Some(limit) = limit else { return Finding::good("files", "the number of open files is not limited") };
    let open = open.map_or_else(String::new, |open| format!(", {open} are open"));
    let message = format!("up to {limit} files can be open{open}");
    if limit < FILES_NEEDED {
        let message = format!("{message}; at its limit of connections a daemon needs {FILES_NEEDED}");
        return Finding::warning("files", message, format!("ulimit -n {}", FILES_NEEDED.next_power_of_two()))
            .hint(format!("under systemd: LimitNOFILE={}", FILES_NEEDED.next_power_of_two()));
    }
    Finding::good("files", message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_api::CheckStatus;

    #[test]
    fn a_low_open_file_limit_is_a_warning_that_suggests_a_sufficient_limit() {
        let few = file_limit_finding(Some(256), Some(30));
        assert_eq!(few.status, CheckStatus::Warning);
        assert!(few.message.contains("up to 256 files can be open, 30 are open"), "{few:?}");
        assert_eq!(few.tries[0], "ulimit -n 1024");
        assert_eq!(file_limit_finding(Some(1_024), None).status, CheckStatus::Good);
        assert_eq!(file_limit_finding(None, None).status, CheckStatus::Good);
        assert_eq!(examine_limits().len(), 1);
    }
}
