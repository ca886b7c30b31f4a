//! Hides the log of a lab's own start, which would scroll the lab's instructions off the screen.
//!
//! Each daemon logs each other member, and goes on doing so after the lab has found them in agreement. So
//! the start has no fixed end: the log begins with the first later event that a start doesn't cause.

use chinwag_api::event::{EventKind, Level};
use chinwag_api::{NodeEvent, from_json};

/// The events that a start still causes after the members agree. Those after `converged` occur on a busy
/// machine, or with the data of an earlier lab.
const START_EVENTS: [EventKind; 9] = [
    EventKind::DaemonStarted,
    EventKind::SelfJoined,
    EventKind::MemberJoined,
    EventKind::MemberAlive,
    EventKind::ConvergedOnline,
    EventKind::Converged,
    EventKind::SelfStalled,
    EventKind::DaemonHealthy,
    EventKind::MemberTagged,
];
/// Later, such an event has another cause, such as a tag that the user has set.
const START_EVENTS_WINDOW_MS: u64 = 60_000;

pub(super) enum StartupFilter {
    /// Nothing has happened since the members agreed.
    Hiding {
        agreed_unix_ms: u64,
    },
    Showing,
}

impl StartupFilter {
    /// Returns whether to print a line of a daemon's log. Errors and panics are always printed.
    pub(super) fn admit(&mut self, line: &str) -> bool {
        let StartupFilter::Hiding { agreed_unix_ms } = *self else { return true };
        let Ok(event) = from_json::<NodeEvent>(line.as_bytes()) else { return true };
        let window_ms =
            if START_EVENTS.iter().any(|kind| event.is(*kind)) { START_EVENTS_WINDOW_MS } else { 0 };
        // A timer takes the first snapshot, minutes after the start.
        if event.at_unix_ms < agreed_unix_ms + window_ms || event.is(EventKind::SnapshotTaken) {
            return event.level == Level::Error;
        }
        *self = StartupFilter::Showing;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(at_unix_ms: u64, level: &str, event: &str) -> String {
        format!(r#"{{"at_unix_ms":{at_unix_ms},"level":"{level}","event":"{event}"}}"#)
    }

    #[test]
    fn the_log_begins_with_the_first_event_that_the_start_has_not_caused() {
        let mut filter = StartupFilter::Hiding { agreed_unix_ms: 100 };
        assert!(!filter.admit(&line(90, "info", "member.suspect")));
        assert!(!filter.admit(&line(110, "info", "member.joined")));
        assert!(!filter.admit(&line(900, "info", "converged")));
        assert!(filter.admit(&line(950, "info", "member.suspect")));
        assert!(filter.admit(&line(960, "info", "member.alive")));
        assert!(filter.admit(&line(970, "info", "converged")));
    }

    #[test]
    fn an_event_long_after_the_start_is_not_taken_for_a_part_of_it() {
        let mut filter = StartupFilter::Hiding { agreed_unix_ms: 100 };
        assert!(!filter.admit(&line(100 + START_EVENTS_WINDOW_MS, "info", "snapshot.taken")));
        assert!(filter.admit(&line(100 + START_EVENTS_WINDOW_MS, "info", "member.tagged")));
    }

    #[test]
    fn a_failure_during_the_start_is_printed_without_the_rest_of_the_start() {
        let mut filter = StartupFilter::Hiding { agreed_unix_ms: 100 };
        assert!(filter.admit(&line(90, "error", "store.rows_lost")));
        assert!(filter.admit("thread 'main' panicked"));
        assert!(!filter.admit(&line(95, "info", "member.joined")));
    }
}
