//! Coalesces the events about a member that changes faster than `--on-member` can follow.
//!
//! For example, bob changes his tags a thousand times in a second. The first ten changes are logged at once.
//! When the second ends, one more line has his newest tags, and counts the rest as `suppressed`. So the hook
//! always gets a member's newest state. Each member has its own limit, so an outage of many loses no line.

use crate::events::LogLine;
use chinwag_base::WallTime;
use std::collections::BTreeMap;

const WINDOW_MS: u64 = 1_000;
/// Maximum lines about one member that are logged at once within [`WINDOW_MS`]. The hook runs up to fifty
/// times in that time.
const LINES_PER_MEMBER_MAX: u64 = 10;

#[derive(Debug, Default)]
pub(super) struct MemberLimit {
    /// By the member's id, because a member can change its name.
    windows: BTreeMap<String, MemberWindow>,
}

/// The lines about one member in the current second.
#[derive(Debug)]
struct MemberWindow {
    since: WallTime,
    logged: u64,
    /// The newest line of each kind and level, in the order of their events.
    deferred: Vec<LogLine>,
}

impl MemberLimit {
    /// Returns `line` if it may be logged now, and otherwise defers it.
    pub(super) fn offer(&mut self, at: WallTime, member: String, mut line: LogLine) -> Option<LogLine> {
        let window =
            self.windows.entry(member).or_insert(MemberWindow { since: at, logged: 0, deferred: Vec::new() });
        if window.logged < LINES_PER_MEMBER_MAX {
            window.logged += 1;
            return Some(line);
        }
        // A line at `debug` must not replace one that the default log would show.
        let is_replaced = |older: &LogLine| older.kind() == line.kind() && older.level() == line.level();
        if let Some(index) = window.deferred.iter().position(is_replaced) {
            let older = window.deferred.remove(index);
            line = line.with_suppressed(older.occurrences());
        }
        window.deferred.push(line);
        None
    }

    /// Returns the deferred lines of the seconds that have ended. A clock that is set back ends them too.
    pub(super) fn take_due(&mut self, at: WallTime) -> Vec<LogLine> {
        let mut lines = Vec::new();
        self.windows.retain(|_, window| {
            let has_ended = at.unix_ms().abs_diff(window.since.unix_ms()) >= WINDOW_MS;
            if has_ended {
                lines.append(&mut window.deferred);
            }
            !has_ended
        });
        lines
    }

    pub(super) fn take_all(&mut self) -> Vec<LogLine> {
        self.windows.values_mut().flat_map(|window| window.deferred.drain(..)).collect()
    }

    pub(super) fn next_deadline(&self) -> Option<WallTime> {
        let pending = self.windows.values().filter(|window| !window.deferred.is_empty());
        pending.map(|window| window.since.plus_ms(WINDOW_MS)).min()
    }
}
