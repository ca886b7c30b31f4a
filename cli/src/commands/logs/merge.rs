//! Merges the logs of several members by time, and decides which member to ask next.
//!
//! An event is released once every other member has a later one waiting, or had none when it was asked. A
//! member that is absent or slow holds back no other; its events then come late.
//! Each member's own order is kept.
//!
//! The command polls each member twice a second, so a line is up to two seconds late. Replicated logs would
//! cost traffic and disk space all day, and a subscription would keep the members sending after the command
//! has been killed. Members don't search their logs, so `--key` fetches them whole too.
//!
//! Each answer has the member's current time, by which the asking daemon shifts its events to the local
//! clock. That says nothing about the events from before a correction of the member's clock, so these are
//! placed between their neighbours, and their time is marked as a guess.
//!
//! When a cut heals, the other side's members return one by one, and time would run backwards for each of
//! them. So a followed log waits three seconds after a return, and then prints their past together, without
//! the suspicions and partial agreements that no longer hold. `--unfold` and `--json` have those, and don't
//! wait.

use chinwag_api::{LogPage, NodeEvent};
use chinwag_base::NodeId;
use chinwag_base::limits::{BACKLOG_BYTES_MAX, LOG_PAGE_BYTES_MAX};
use serde::Serialize;
use std::collections::VecDeque;

/// A member with this many waiting events is not asked for more.
const QUEUED_EVENTS_MAX: usize = 256;
/// Pages in a row after which a member no longer holds back the others: twice a whole log.
const PAGES_MAX: usize = 2 * BACKLOG_BYTES_MAX / LOG_PAGE_BYTES_MAX;

/// The reason why a member's log can't be read, from the least to the most certain.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Absence {
    Silent,
    Offline,
    /// It has left, or was evicted.
    Removed,
}

/// What is known of one member's log. Times are Unix milliseconds, by this machine's clock.
#[derive(Debug)]
pub(super) struct MemberLog {
    id: NodeId,
    name: String,
    cursor: Option<String>,
    events: VecDeque<NodeEvent>,
    /// The time before which all its events have arrived; 0 at first.
    complete_until: u64,
    /// The time of the open request.
    asked_at: Option<u64>,
    is_due: bool,
    /// The last pages that announced more.
    pages_in_a_row: usize,
    absence: Option<Absence>,
}

impl MemberLog {
    pub(super) fn new(id: NodeId, name: String) -> Self {
        MemberLog {
            id,
            name,
            cursor: None,
            events: VecDeque::new(),
            complete_until: 0,
            asked_at: None,
            is_due: true,
            pages_in_a_row: 0,
            absence: None,
        }
    }

    pub(super) fn id(&self) -> NodeId {
        self.id
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    pub(super) fn rename(&mut self, name: String) {
        self.name = name;
    }

    pub(super) fn is_absent(&self) -> bool {
        self.absence.is_some()
    }

    /// Whether it has neither events to release nor a request to send or to wait for.
    pub(super) fn is_finished(&self) -> bool {
        self.events.is_empty() && (self.is_absent() || !self.is_due && self.asked_at.is_none())
    }

    /// Makes the member due for another request.
    pub(super) fn poll_again(&mut self) {
        self.is_due = true;
    }

    /// Records a request, and returns its cursor.
    pub(super) fn ask(&mut self, now: u64) -> Option<String> {
        self.is_due = false;
        self.asked_at = Some(now);
        self.cursor.clone()
    }

    /// Ends a request without an answer.
    pub(super) fn on_failure(&mut self) {
        self.asked_at = None;
    }

    /// Returns whether that is news.
    pub(super) fn on_absence(&mut self, absence: Absence) -> bool {
        self.is_due = false;
        let is_news = self.absence < Some(absence);
        self.absence = self.absence.max(Some(absence));
        is_news
    }

    /// Queues the events of a page. If the member was absent, returns the time from which they are.
    /// `is_following` is false if the member won't be polled again.
    pub(super) fn on_page(&mut self, page: LogPage, is_following: bool) -> Option<u64> {
        let asked_at = self.asked_at.take().unwrap_or_default();
        let first = page.events.first().map_or(asked_at, |event| event.at_unix_ms);
        let since = if self.complete_until == 0 { first } else { self.complete_until };
        self.pages_in_a_row = if page.more { self.pages_in_a_row + 1 } else { 0 };
        self.is_due = page.more && self.pages_in_a_row < PAGES_MAX;
        if !self.is_due {
            self.complete_until = if is_following { asked_at } else { u64::MAX };
        }
        self.cursor = Some(page.cursor);
        self.events.extend(page.events);
        self.absence.take().map(|_| since)
    }
}

/// The index of the member to ask next: of those that are due, the one that is furthest behind.
pub(super) fn next_to_ask(logs: &[MemberLog]) -> Option<usize> {
    let is_ready =
        |log: &MemberLog| log.is_due && log.asked_at.is_none() && log.events.len() < QUEUED_EVENTS_MAX;
    (0..logs.len()).filter(|at| is_ready(&logs[*at])).min_by_key(|at| logs[*at].complete_until)
}

/// The time up to which no event is expected any more. Requests from before `slow_before` are not waited for.
pub(super) fn complete_until(logs: &[MemberLog], slow_before: u64) -> u64 {
    let is_awaited = |log: &&MemberLog| {
        log.events.is_empty() && !log.is_absent() && log.asked_at.is_none_or(|at| at >= slow_before)
    };
    logs.iter().filter(is_awaited).map(|log| log.complete_until).min().unwrap_or(u64::MAX)
}

/// Removes the earliest event, unless an earlier one may still arrive.
/// Returns it with the index of its member.
pub(super) fn pop(logs: &mut [MemberLog], slow_before: u64) -> Option<(usize, NodeEvent)> {
    let heads = logs.iter().enumerate().filter_map(|(at, log)| Some((log.events.front()?.at_unix_ms, at)));
    let (_, at) = heads.min().filter(|(time, _)| *time <= complete_until(logs, slow_before))?;
    Some((at, logs[at].events.pop_front()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_api::event::Level;

    fn logs() -> [MemberLog; 2] {
        [1, 2].map(|n| MemberLog::new(NodeId::from_bytes([n; 32]), n.to_string()))
    }

    fn answer(log: &mut MemberLog, asked_at: u64, times: &[u64], more: bool) -> Option<u64> {
        let event = |at: &u64| NodeEvent {
            at_unix_ms: *at,
            level: Level::Info,
            event: "writes".into(),
            fields: Default::default(),
        };
        let events = times.iter().map(event).collect();
        log.ask(asked_at);
        log.on_page(
            LogPage {
                events,
                cursor: String::new(),
                more,
                gap: false,
                hidden_before_unix_ms: None,
                ahead_ms: 0,
            },
            true,
        )
    }

    fn released(logs: &mut [MemberLog], slow_before: u64) -> Vec<u64> {
        std::iter::from_fn(|| pop(logs, slow_before)).map(|(_, event)| event.at_unix_ms).collect()
    }

    #[test]
    fn an_event_waits_until_no_member_can_have_an_earlier_one() {
        let mut logs = logs();
        answer(&mut logs[0], 100, &[10, 50, 101], false);
        assert_eq!(released(&mut logs, 0), [0; 0]);
        answer(&mut logs[1], 100, &[20, 30], true);
        assert_eq!(released(&mut logs, 0), [10, 20, 30]);
        assert_eq!(next_to_ask(&logs), Some(1));
        answer(&mut logs[1], 100, &[40], false);
        assert_eq!(released(&mut logs, 0), [40, 50]);
        assert_eq!(next_to_ask(&logs), None);
        answer(&mut logs[1], 200, &[100], false);
        assert_eq!(released(&mut logs, 0), [100, 101]);
    }

    #[test]
    fn a_slow_or_absent_member_holds_back_no_other_and_is_named_once() {
        let mut logs = logs();
        answer(&mut logs[1], 5, &[], false);
        logs[1].ask(100);
        answer(&mut logs[0], 100, &[10, 20], false);
        assert_eq!(released(&mut logs, 100), [0; 0]);
        assert_eq!(released(&mut logs, 101), [10, 20]);
        logs[1].on_failure();
        let absences = [Absence::Offline, Absence::Offline, Absence::Silent, Absence::Removed];
        assert_eq!(absences.map(|absence| logs[1].on_absence(absence)), [true, false, false, true]);
        answer(&mut logs[0], 200, &[150], false);
        assert_eq!(released(&mut logs, 0), [150]);
        assert_eq!(answer(&mut logs[1], 200, &[90, 60], false), Some(5));
        assert_eq!(released(&mut logs, 0), [90, 60], "its clock was set back");
    }

    #[test]
    fn a_member_whose_pages_never_end_holds_back_the_others_only_for_a_while() {
        let mut logs = logs();
        answer(&mut logs[0], 100, &[10], false);
        (0..PAGES_MAX).for_each(|_| _ = answer(&mut logs[1], 100, &[], true));
        assert_eq!((released(&mut logs, 0), next_to_ask(&logs)), (vec![10], None));
    }
}
