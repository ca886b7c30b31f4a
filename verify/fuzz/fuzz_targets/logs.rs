//! The events in a page of another member's log. Each prints as one line that can neither control a terminal
//! nor imitate the columns of another line.
#![no_main]

use chinwag_base::key::is_unprintable;
use chinwag_daemon::fuzzing;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    let Some((ahead_ms, events)) = bytes.split_first_chunk() else { return };
    for line in fuzzing::log_page(&String::from_utf8_lossy(events), i64::from_le_bytes(*ahead_ms)) {
        // The time, the level and the event's name are padded.
        let fields =
            (0..3).fold(line.as_str(), |rest, _| rest.split_once(' ').unwrap_or_default().1.trim_start());
        assert!(!line.contains(is_unprintable) && !fields.contains("  "), "{line:?}");
    }
});
