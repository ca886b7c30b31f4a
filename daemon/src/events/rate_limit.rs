//! Limits the rate of warnings, so that a peer can't fill the log.
//!
//! Each kind has a few lines a second. The rest of that second becomes one summary when the second ends.
//! A summary would hide members from `--on-member`, so its events have the limit in [`members`] instead.
//! Refused peers have the stricter limit in [`refusals`].

mod members;
pub(super) mod refusals;

use crate::events::{LogEvent, LogLine};
use chinwag_api::event::{EventKind, EventRule, Level};
use chinwag_base::WallTime;
use members::MemberLimit;
use refusals::RefusalLimit;
use std::collections::BTreeMap;

/// Maximum warnings of one kind that get a line of their own within [`WINDOW_MS`].
pub(super) const WARNINGS_PER_SECOND: u64 = 5;
const WINDOW_MS: u64 = 1_000;

#[derive(Debug, Default)]
pub(super) struct RateLimit {
    windows: BTreeMap<EventKind, Window>,
    members: MemberLimit,
    refusals: RefusalLimit,
}

/// The warnings of one kind in the current second.
#[derive(Debug)]
struct Window {
    since: WallTime,
    logged: u64,
    summary: Option<LogLine>,
}

impl RateLimit {
    /// Returns the lines to log now: the summaries that are due, and `line` unless it exceeds the limit.
    pub(super) fn offer(&mut self, at: WallTime, line: LogLine) -> Vec<LogLine> {
        let mut lines = self.take_due(at);
        let kind = line.kind();

        if kind.has(EventRule::RunsHook)
            && let Some(member) = line.member_id()
        {
            lines.extend(self.members.offer(at, member, line));
            return lines;
        }

        // A deferred line about a member must not follow its removal, or the end of its name conflict.
        if kind.has(EventRule::RunsHook) || kind.ends().any(|warning| warning.has(EventRule::RunsHook)) {
            lines.extend(self.members.take_all());
        }
        if line.level() != Level::Warn || kind.has(EventRule::RunsHook) || kind.has(EventRule::Unlimited) {
            // A warning must not appear after the line that ends it, such as a check that passes again.
            for warning in kind.ends().chain([kind]) {
                lines.extend(self.windows.get_mut(&warning).and_then(|window| window.summary.take()));
            }
            lines.push(line);
            return lines;
        }

        if let LogEvent::GrantRefused { peer, why, .. } = line.event()
            && !self.refusals.offer(at, peer, why)
        {
            return lines;
        }

        let window = self.windows.entry(kind).or_insert(Window { since: at, logged: 0, summary: None });
        if let Some(summary) = &mut window.summary {
            summary.absorb(line);
            return lines;
        }
        if window.logged < WARNINGS_PER_SECOND {
            window.logged += 1;
            lines.push(line);
        } else {
            window.summary = Some(line);
        }
        lines
    }

    /// Counts a refusal that gets no line of its own, and returns the summaries that are due.
    pub(super) fn count_refusal(&mut self, at: WallTime, why: &str) -> Vec<LogLine> {
        self.refusals.count(why);
        self.take_due(at)
    }

    /// Returns the summaries of the seconds that have ended. A clock that is set back ends them too.
    pub(super) fn take_due(&mut self, at: WallTime) -> Vec<LogLine> {
        let mut summaries = self.members.take_due(at);
        summaries.extend(self.refusals.take_due(at));
        self.windows.retain(|_, window| {
            let has_ended = at.unix_ms().abs_diff(window.since.unix_ms()) >= WINDOW_MS;
            summaries.extend(window.summary.take_if(|_| has_ended));
            !has_ended
        });
        summaries
    }

    pub(super) fn take_all(&mut self) -> Vec<LogLine> {
        let mut lines = self.members.take_all();
        lines.extend(self.refusals.take_summary());
        lines.extend(self.windows.values_mut().filter_map(|window| window.summary.take()));
        lines
    }

    /// When the next summary is due.
    pub(super) fn next_deadline(&self) -> Option<WallTime> {
        let pending = self.windows.values().filter(|window| window.summary.is_some());
        let ends = pending.map(|window| window.since.plus_ms(WINDOW_MS));
        ends.chain(self.members.next_deadline()).chain(self.refusals.next_deadline()).min()
    }
}
