//! Limits the lines about refused peers, because any machine that reaches our port can cause a refusal.
//!
//! For example, an evicted laptop dials all day, and gets one `grant.refused` in ten minutes. A stranger can
//! make a new key for each attempt, so all strangers share one `peers.refused` in ten minutes. Their first
//! refusal is logged at once, because it may be a joiner with an expired invite, and the next line counts the
//! rest.

use crate::events::{LogEvent, LogLine};
use chinwag_base::WallTime;
use std::collections::BTreeMap;

pub(in crate::events) const REFUSAL_INTERVAL_MS: u64 = 600_000;
/// Maximum lines about one member in an interval. A peer can vary its reason, by claiming other versions.
const REASONS_PER_MEMBER_MAX: usize = 3;
/// Maximum reasons that one `peers.refused` names.
const COUNTED_REASONS_MAX: usize = 16;

#[derive(Debug, Default)]
pub(super) struct RefusalLimit {
    /// When each recent `grant.refused` was logged, by member and reason.
    members: BTreeMap<(String, String), WallTime>,
    /// The other refusals since the last summary, by reason.
    counts: BTreeMap<String, u64>,
    last_summary: Option<WallTime>,
}

impl RefusalLimit {
    /// Returns whether this refusal of a present or former member is to be logged, and if so remembers it.
    pub(super) fn offer(&mut self, at: WallTime, member: &str, why: &str) -> bool {
        self.members.retain(|_, logged| is_recent(*logged, at));
        let key = (member.to_owned(), why.to_owned());
        let reasons = self.members.keys().filter(|(other, _)| other == member).count();
        if self.members.contains_key(&key) || reasons >= REASONS_PER_MEMBER_MAX {
            return false;
        }
        self.members.insert(key, at);
        true
    }

    /// Counts a refusal that gets no line of its own.
    pub(super) fn count(&mut self, why: &str) {
        let is_named = self.counts.len() < COUNTED_REASONS_MAX || self.counts.contains_key(why);
        let reason = if is_named { why } else { "other reasons" };
        *self.counts.entry(reason.to_owned()).or_default() += 1;
    }

    /// Returns the summary of the counted refusals, unless the last one is recent.
    pub(super) fn take_due(&mut self, at: WallTime) -> Option<LogLine> {
        if self.last_summary.is_some_and(|logged| is_recent(logged, at)) {
            return None;
        }
        let summary = self.take_summary()?;
        self.last_summary = Some(at);
        Some(summary)
    }

    pub(super) fn take_summary(&mut self) -> Option<LogLine> {
        if self.counts.is_empty() {
            return None;
        }
        let counts = std::mem::take(&mut self.counts);
        let reasons = Vec::from_iter(counts.iter().map(|(why, count)| format!("{why} ({count})")));
        Some(LogEvent::PeersRefused { times: counts.values().sum(), why: reasons.join("; ") }.into())
    }

    pub(super) fn next_deadline(&self) -> Option<WallTime> {
        if self.counts.is_empty() {
            return None;
        }
        Some(self.last_summary?.plus_ms(REFUSAL_INTERVAL_MS))
    }
}

/// A clock that is set far back ends the interval too.
fn is_recent(logged: WallTime, now: WallTime) -> bool {
    now.unix_ms().abs_diff(logged.unix_ms()) < REFUSAL_INTERVAL_MS
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    const START: WallTime = WallTime::from_unix_ms(100_000_000);

    fn summary(limit: &mut RefusalLimit, at: WallTime) -> Option<Value> {
        limit.take_due(at).map(|line| json!(line.into_event(at).fields))
    }

    #[test]
    fn strangers_share_one_line_in_ten_minutes_which_counts_their_reasons() {
        let mut limit = RefusalLimit::default();
        limit.count("expired");
        assert_eq!(summary(&mut limit, START), Some(json!({"times": 1, "why": "expired (1)"})));
        assert_eq!(limit.next_deadline(), None);

        for second in 0..600 {
            limit.count(if second < 100 { "busy" } else { "slow" });
            assert_eq!(summary(&mut limit, START.plus_ms(second * 1_000)), None);
        }
        let due = START.plus_ms(REFUSAL_INTERVAL_MS);
        assert_eq!(limit.next_deadline(), Some(due));
        assert_eq!(summary(&mut limit, due), Some(json!({"times": 600, "why": "busy (100); slow (500)"})));

        limit.count("busy");
        assert!(summary(&mut limit, WallTime::from_unix_ms(0)).is_some(), "after the clock was set back");
    }

    #[test]
    fn a_peer_that_varies_its_reason_gets_neither_more_lines_nor_longer_ones() {
        let mut limit = RefusalLimit::default();
        let reasons = Vec::from_iter((0..1_000).map(|number| format!("version {number}")));
        let logged = reasons.iter().filter(|why| limit.offer(START, "cleo", why));
        assert_eq!(logged.count(), REASONS_PER_MEMBER_MAX);

        reasons.iter().for_each(|why| limit.count(why));
        let line = summary(&mut limit, START).unwrap();
        assert_eq!(line["times"], 1_000);
        assert!(line["why"].as_str().unwrap().contains("other reasons (984)"), "{line}");
    }
}
