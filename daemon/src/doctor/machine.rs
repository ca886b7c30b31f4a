//! The limits of this process.

use chinwag_api::Finding;
use chinwag_base::limits::{ADMISSIONS_MAX, CONNECTIONS_MAX};
use chinwag_os::process::{open_files, open_files_limit};

/// Files beside connections: store, log, sockets to listen on, clients of the API.
const FILES_BESIDE: u64 = 128;
/// Files of a daemon whose every place is taken. QUIC's connections share one socket, so this is TCP's worst case.
const FILES_NEEDED: u64 = (CONNECTIONS_MAX + ADMISSIONS_MAX) as u64 + FILES_BESIDE;

/// Examines the limits of the process that calls it.
pub fn examine_machine() -> Vec<Finding> {
    vec![files(open_files_limit(), open_files())]
}

/// A `limit` of `None` means unlimited.
fn files(limit: Option<u64>, open: Option<u64>) -> Finding {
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
    use chinwag_api::Verdict;

    #[test]
    fn a_low_limit_is_reported_with_one_that_is_enough() {
        let few = files(Some(256), Some(30));
        assert_eq!(few.verdict, Verdict::Warning);
        assert!(few.message.contains("up to 256 files can be open, 30 are open"), "{few:?}");
        assert_eq!(few.tries[0], "ulimit -n 1024");
        assert_eq!(files(Some(1_024), None).verdict, Verdict::Good);
        assert_eq!(files(None, None).verdict, Verdict::Good);
        assert_eq!(examine_machine().len(), 1);
    }
}
