//! Limits the rate of warnings, so that a peer can't fill the log.
//!
//! Each kind has a few lines a second. The rest of that second becomes one summary when the second ends.
//! A summary would hide members from `--on-member`, so its events have the limit in [`members`] instead.

mod members;

use crate::events::{LogEvent, LogLine};
use chinwag_api::event::{EventKind, EventRule, Level};
use chinwag_base::WallTime;
use members::MemberLimit;
use std::collections::BTreeMap;

/// Maximum warnings of one kind that get a line of their own within [`WINDOW_MS`].
pub(super) const WARNINGS_PER_SECOND: u64 = 5;
const WINDOW_MS: u64 = 1_000;
/// How long a logged refusal is not logged again. An evicted machine keeps dialling for as long as it runs.
pub(super) const REFUSAL_INTERVAL_MS: u64 = 600_000;
/// Maximum refusals remembered. Further ones are limited only by [`WARNINGS_PER_SECOND`].
const REFUSALS_MAX: usize = 1_024;

#[derive(Debug, Default)]
pub(super) struct RateLimit {
    windows: BTreeMap<EventKind, Window>,
    members: MemberLimit,
    /// When each recent `grant.refused` was logged, by peer and reason.
    refusals: BTreeMap<(String, String), WallTime>,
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
        let refusal = refusal_key(line.event());
        let is_recent = |logged: &WallTime| *logged <= at && at < logged.plus_ms(REFUSAL_INTERVAL_MS);
        if refusal.as_ref().and_then(|key| self.refusals.get(key)).is_some_and(is_recent) {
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
        if let Some(key) = refusal {
            self.refusals.retain(|_, logged| is_recent(logged));
            if self.refusals.len() < REFUSALS_MAX {
                self.refusals.insert(key, at);
            }
        }
        lines
    }

    /// Returns the summaries of the seconds that have ended. A clock that is set back ends them too.
    pub(super) fn take_due(&mut self, at: WallTime) -> Vec<LogLine> {
        let mut summaries = self.members.take_due(at);
        self.windows.retain(|_, window| {
            let has_ended = at.unix_ms().abs_diff(window.since.unix_ms()) >= WINDOW_MS;
            summaries.extend(window.summary.take_if(|_| has_ended));
            !has_ended
        });
        summaries
    }

    pub(super) fn take_all(&mut self) -> Vec<LogLine> {
        let mut lines = self.members.take_all();
        lines.extend(self.windows.values_mut().filter_map(|window| window.summary.take()));
        lines
    }

    /// When the next summary is due.
    pub(super) fn next_deadline(&self) -> Option<WallTime> {
        let pending = self.windows.values().filter(|window| window.summary.is_some());
        pending.map(|window| window.since.plus_ms(WINDOW_MS)).chain(self.members.next_deadline()).min()
    }
}

/// The peer and the reason of a `grant.refused`; `None` for another event, or if the peer is unknown.
fn refusal_key(event: &LogEvent) -> Option<(String, String)> {
    let LogEvent::GrantRefused { peer: Some(peer), why, .. } = event else { return None };
    Some((peer.clone(), why.clone()))
}
