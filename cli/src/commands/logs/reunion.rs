//! Makes the end of an absence read in one pass, in a followed log.
//!
//! When a cut heals, the members of the other side return one by one, and each brings its log since the cut.
//! If these were printed as they arrive, time would run backwards once for each member, and each would repeat
//! the conflicts and the agreement. So the output waits a moment for the other members, and then has their
//! past together, without the states that have long passed.

use super::merge::MemberLog;
use chinwag_api::NodeEvent;
use chinwag_api::event::{EventKind, FieldRole};
use std::collections::BTreeMap;

/// The time within which the members of a healed cut reconnect and agree.
const WAIT_MS: u64 = 3_000;
/// The time that the first sign of a return may take to reach this process.
const NOTICE_DELAY_MS: u64 = 1_000;

/// Times are Unix milliseconds, and members are numbered like their logs.
#[derive(Debug, Default)]
pub(super) struct Reunion {
    waits_until: u64,
    /// The members that aren't announced yet, each with the time from which its log was missing.
    returned: BTreeMap<usize, u64>,
    /// When each member's last absence has ended.
    absent_until: BTreeMap<usize, u64>,
}

impl Reunion {
    /// Begins to wait if the `events` of one member show the return of another, whose log is yet to arrive.
    pub(super) fn on_events(&mut self, now: u64, events: &[NodeEvent], logs: &[MemberLog]) {
        let is_absent = |name: &str| logs.iter().any(|log| log.is_absent() && log.name() == name);
        let recent = events.iter().filter(|event| event.at_unix_ms + WAIT_MS > now);
        let mut alive = recent.filter(|event| event.is(EventKind::MemberAlive));
        if alive.any(|event| event.text(FieldRole::Subject).is_some_and(is_absent)) {
            self.begin_wait(now);
        }
    }

    pub(super) fn on_log_back(&mut self, now: u64, member: usize, missing_since: u64) {
        self.begin_wait(now);
        self.returned.insert(member, missing_since);
        self.absent_until.insert(member, (self.waits_until - WAIT_MS).saturating_sub(NOTICE_DELAY_MS));
    }

    fn begin_wait(&mut self, now: u64) {
        if !self.is_waiting(now) {
            self.waits_until = now + WAIT_MS;
        }
    }

    pub(super) fn is_waiting(&self, now: u64) -> bool {
        // The clock may have been set back.
        (now + 1..=now + WAIT_MS).contains(&self.waits_until)
    }

    /// Takes the members that have returned, and the time from which their logs were missing.
    pub(super) fn take_returned(&mut self) -> Option<(Vec<usize>, u64)> {
        let since = self.returned.values().copied().min()?;
        Some((std::mem::take(&mut self.returned).into_keys().collect(), since))
    }

    /// Whether `event` is a suspicion or a partial agreement of a `member` that has returned since.
    pub(super) fn is_outdated(&self, member: usize, event: &NodeEvent) -> bool {
        let is_passing = event.is(EventKind::MemberSuspect) || event.is(EventKind::ConvergedOnline);
        is_passing && self.absent_until.get(&member).is_some_and(|until| event.at_unix_ms < *until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::logs::merge::Absence;
    use chinwag_base::NodeId;
    use serde_json::json;

    fn event(at_unix_ms: u64, name: &str) -> NodeEvent {
        let event =
            json!({"at_unix_ms": at_unix_ms, "level": "info", "event": name, "fields": {"name": "cleo"}});
        serde_json::from_value(event).unwrap()
    }

    #[test]
    fn members_that_return_together_are_announced_together_and_without_their_passing_states() {
        let mut logs = [MemberLog::new(NodeId::from_bytes([1; 32]), "cleo".into())];
        let mut reunion = Reunion::default();
        reunion.on_events(60_000, &[event(59_900, "member.alive")], &logs);
        assert!(!reunion.is_waiting(60_000), "her log was never missing");

        logs[0].on_absence(Absence::Offline);
        reunion.on_events(60_000, &[event(59_900, "member.alive")], &logs);
        reunion.on_log_back(60_500, 0, 41_000);
        reunion.on_log_back(62_000, 3, 40_000);
        assert_eq!([62_999, 63_000, 1_000].map(|now| reunion.is_waiting(now)), [true, false, false]);
        assert_eq!([reunion.take_returned(), reunion.take_returned()], [Some((vec![0, 3], 40_000)), None]);

        let is_outdated = |member, at, name| reunion.is_outdated(member, &event(at, name));
        assert!(is_outdated(0, 50_000, "converged.online") && is_outdated(3, 42_000, "member.suspect"));
        assert!(!is_outdated(0, 50_000, "write.local") && !is_outdated(0, 60_100, "converged.online"));
        assert!(!is_outdated(1, 50_000, "converged.online"));
    }
}
