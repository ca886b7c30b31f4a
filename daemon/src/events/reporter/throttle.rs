//! Summarises the log lines about keys, records and files under load, to stay within
//! [`LOG_LINES_PER_SECOND_MAX`].
//!
//! At a low rate each line is logged at once. Above it, lines are deferred for a second, after which each
//! kind has one line: the number of writes, the first line of each other name with the number of the rest,
//! and the members' convergence if it still holds. Such a line names the keys or files that it stands for.
//! That continues until the rate is low again.

use super::{LogEvent, LogLine};
use crate::events::log_line::Subjects;
use crate::roster::Names;
use chinwag_api::event::EventKind;
use chinwag_base::limits::LOG_LINES_PER_SECOND_MAX;
use chinwag_base::{Moment, NodeId};
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);
/// The number of ordinary lines per second that are logged without delay. The rest of the limit is for
/// [`Priority::Urgent`] ones.
const BURST_LINES_MAX: usize = LOG_LINES_PER_SECOND_MAX - 2;

/// How a log line is treated when the rate limit is reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Priority {
    /// A line about the end of a partition, which is deferred only once `LOG_LINES_PER_SECOND_MAX` is
    /// reached.
    Urgent,
    Normal,
}

/// How a write has reached this member. A summary counts each kind by itself.
#[derive(Debug, Clone, Copy)]
pub(super) enum WriteSource {
    Local,
    Received,
    Transferred,
}

#[derive(Debug, Default)]
pub(super) struct Throttle {
    /// The times of the lines that were logged in the last second.
    recent: VecDeque<Moment>,
    deferred: Option<DeferredLines>,
}

/// The log lines that the rate limit has deferred during one second.
#[derive(Debug, Default)]
struct DeferredLines {
    until: Moment,
    offered: usize,
    writes: Writes,
    /// The first deferred line of each event name, other than writes and convergence,
    /// with the subjects of the rest.
    others: Vec<LogLine>,
    /// The latest line about convergence, urgent or not. It is dropped when it no longer holds.
    convergence: Option<LogLine>,
}

#[derive(Debug, Default)]
struct Writes {
    local: u64,
    received: u64,
    transferred: u64,
    authors: BTreeSet<NodeId>,
    keys: Subjects,
    /// The line of the first write, which is logged if no other follows.
    first: Option<LogLine>,
    /// The number of other deferred lines that precede the first write.
    position: usize,
}

impl Throttle {
    /// Returns the log line of a write if it may be logged now, and otherwise defers it.
    /// `author` is `None` for a local write, and for an unknown writer.
    pub(super) fn write(
        &mut self,
        now: Moment,
        key: &str,
        source: WriteSource,
        author: Option<NodeId>,
        line: impl FnOnce() -> LogLine,
    ) -> Option<LogLine> {
        let Some(deferred) = self.defer(now, Priority::Normal) else { return Some(line()) };
        let writes = &mut deferred.writes;
        match source {
            WriteSource::Local => writes.local += 1,
            WriteSource::Received => writes.received += 1,
            WriteSource::Transferred => writes.transferred += 1,
        }
        writes.authors.extend(author);
        writes.keys.add(key);
        if writes.first.is_none() {
            writes.first = Some(line());
            writes.position = deferred.others.len();
        }
        None
    }

    /// Returns `line` if it may be logged now, and otherwise defers it.
    pub(super) fn line(&mut self, now: Moment, priority: Priority, line: LogLine) -> Option<LogLine> {
        let Some(deferred) = self.defer(now, priority) else { return Some(line) };
        if matches!(line.kind(), EventKind::Converged | EventKind::ConvergedOnline) {
            deferred.convergence = Some(line);
        } else if let Some(first) = deferred.others.iter_mut().find(|first| first.kind() == line.kind()) {
            first.absorb(line);
        } else {
            deferred.others.push(line);
        }
        None
    }

    /// Drops the deferred convergence line, because it is out of date.
    pub(super) fn drop_convergence_line(&mut self) {
        if let Some(deferred) = &mut self.deferred {
            deferred.convergence = None;
        }
    }

    /// Returns the batch of deferred lines to which a new line must be added;
    /// `None` if the line may be logged now.
    fn defer(&mut self, now: Moment, priority: Priority) -> Option<&mut DeferredLines> {
        let has_capacity = match priority {
            Priority::Urgent => self.lines_in_last_second(now) < LOG_LINES_PER_SECOND_MAX,
            Priority::Normal => self.deferred.is_none() && self.lines_in_last_second(now) < BURST_LINES_MAX,
        };
        if has_capacity {
            self.recent.push_back(now);
            return None;
        }
        let deferred = self
            .deferred
            .get_or_insert_with(|| DeferredLines { until: now + SECOND, ..DeferredLines::default() });
        deferred.offered += 1;
        Some(deferred)
    }

    /// The number of lines logged within the last second.
    fn lines_in_last_second(&mut self, now: Moment) -> usize {
        while self.recent.front().is_some_and(|at| *at + SECOND <= now) {
            self.recent.pop_front();
        }
        self.recent.len()
    }

    pub(super) fn next_deadline(&self) -> Option<Moment> {
        self.deferred.as_ref().map(|deferred| deferred.until)
    }

    /// Makes the deferred lines due now, so that an urgent line isn't logged before them.
    pub(super) fn expire_now(&mut self, now: Moment) {
        if let Some(deferred) = &mut self.deferred {
            deferred.until = now;
        }
    }

    /// Returns the deferred lines if their second has ended.
    pub(super) fn flush(&mut self, now: Moment, names: &Names) -> Vec<LogLine> {
        let Some(mut deferred) = self.deferred.take_if(|deferred| deferred.until <= now) else {
            return Vec::new();
        };
        let capacity = LOG_LINES_PER_SECOND_MAX.saturating_sub(self.lines_in_last_second(now));
        let lines = deferred.take(capacity, names);
        self.recent.extend(lines.iter().map(|_| now));
        if deferred.offered > BURST_LINES_MAX || lines.len() == capacity {
            self.deferred = Some(DeferredLines { until: now + SECOND, offered: 0, ..deferred });
        }
        lines
    }

    /// Returns all deferred lines.
    pub(super) fn close(&mut self, names: &Names) -> Vec<LogLine> {
        self.deferred.take().map_or_else(Vec::new, |mut deferred| deferred.take(usize::MAX, names))
    }
}

impl DeferredLines {
    /// Removes up to `capacity` lines.
    fn take(&mut self, capacity: usize, names: &Names) -> Vec<LogLine> {
        if capacity == 0 {
            return Vec::new();
        }
        let position = self.writes.position;
        let writes = std::mem::take(&mut self.writes).into_line(names);
        let others = self.others.len().min(capacity - usize::from(writes.is_some()));
        let mut lines = Vec::from_iter(self.others.drain(..others));
        if let Some(writes) = writes {
            lines.insert(position.min(others), writes);
        }
        if lines.len() < capacity {
            lines.extend(self.convergence.take());
        }
        lines
    }
}

impl Writes {
    fn into_line(self, names: &Names) -> Option<LogLine> {
        if self.local + self.received + self.transferred <= 1 {
            return self.first;
        }
        let Writes { local, received, transferred, authors, keys, .. } = self;
        Some(
            LogEvent::Writes {
                local,
                received,
                transferred,
                from: names.labels(&authors),
                keys: keys.into_list(),
            }
            .into(),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_api::event::LoggedOp;
    use chinwag_base::WallTime;
    use chinwag_base::limits::LOG_NAMES_MAX;
    use proptest::prelude::*;

    fn write(key: &str) -> LogLine {
        LogEvent::WriteLocal { key: key.into(), field: Vec::new(), op: Some(LoggedOp::Set), unchanged: false }
            .into()
    }

    fn converged() -> LogLine {
        let zero = Duration::ZERO;
        let digest = Default::default();
        LogEvent::Converged {
            members: 2,
            of: 2,
            keys: 0,
            digest,
            apart_ms: None,
            after_ms: zero,
            took_ms: zero,
        }
        .into()
    }

    /// One of more kinds of lines than a second has room for.
    fn of_kind(number: usize) -> LogLine {
        let text = String::new;
        LogLine::from(match number {
            0 => LogEvent::RecordPut { key: text() },
            1 => LogEvent::RecordRepaired { key: text() },
            2 => LogEvent::RecordIrreparable { key: text() },
            3 => LogEvent::RecordUnsent { key: text() },
            4 => LogEvent::FileResolved { name: text() },
            5 => LogEvent::MemberLeft { name: text() },
            6 => LogEvent::NamesDistinct { name: text() },
            7 => LogEvent::DaemonHealthy,
            8 => LogEvent::DaemonStopped,
            9 => LogEvent::NetworkChanged { lost: Vec::new(), gained: Vec::new(), no_route: false },
            10 => LogEvent::HookDropped,
            _ => LogEvent::BlobsGivenUp,
        })
    }

    #[test]
    fn a_summary_names_each_subject_once_up_to_a_limit() {
        let mut throttle = Throttle::default();
        let now = Moment::ZERO;
        let line = |name: &str| LogEvent::FileResolved { name: name.into() }.into();
        (0..BURST_LINES_MAX).for_each(|_| drop(throttle.line(now, Priority::Normal, write("k"))));
        for name in ["one", "two", "three", "two"] {
            assert!(throttle.line(now, Priority::Normal, line(name)).is_none());
        }
        for key in (0..2 * LOG_NAMES_MAX).map(|n| n.to_string()) {
            assert!(throttle.write(now, &key, WriteSource::Local, None, || write(&key)).is_none());
        }
        let lines = throttle.close(&Names::default());
        let fields: Vec<_> =
            lines.into_iter().map(|line| line.into_event(WallTime::default()).fields).collect();
        let keys: Vec<String> = (0..LOG_NAMES_MAX).map(|n| n.to_string()).chain(["…".into()]).collect();
        let expected = serde_json::json!([
            {"name": "one", "more": ["two", "three"], "suppressed": 3},
            {"local": 2 * LOG_NAMES_MAX, "keys": keys},
        ]);
        assert_eq!(serde_json::json!(fields), expected);
    }

    proptest! {
        /// Each step is a pause in milliseconds and a kind of line.
        #[test]
        fn the_line_rate_is_bounded_and_only_convergence_lines_are_dropped(
            steps in prop::collection::vec((prop_oneof![9 => 0_u64..20, 1 => 0_u64..1_500], 0_usize..20), 1..400),
        ) {
            let mut throttle = Throttle::default();
            let names = Names::default();
            let mut now = Moment::ZERO;
            let mut offered = 0;
            let mut logged = Vec::new();

            for (pause, which) in steps {
                now += Duration::from_millis(pause);
                logged.extend(throttle.flush(now, &names).into_iter().map(|line| (now, line)));
                offered += u64::from(which != 12);
                let line = match which {
                    0..12 => throttle.line(now, Priority::Normal, of_kind(which)),
                    12 => throttle.line(now, Priority::Normal, converged()),
                    13 => {
                        throttle.expire_now(now);
                        logged.extend(throttle.flush(now, &names).into_iter().map(|line| (now, line)));
                        throttle.line(now, Priority::Urgent, LogEvent::ChunkReceived.into())
                    }
                    _ => throttle.write(now, "k", WriteSource::Local, None, || write("k")),
                };
                logged.extend(line.map(|line| (now, line)));
            }
            while let Some(due) = throttle.next_deadline() {
                now = now.max(due);
                logged.extend(throttle.flush(now, &names).into_iter().map(|line| (now, line)));
            }

            for lines in logged.windows(LOG_LINES_PER_SECOND_MAX + 1) {
                prop_assert!(lines[0].0 + SECOND <= lines[LOG_LINES_PER_SECOND_MAX].0, "{lines:?}");
            }
            let stands_for = |(_, line): (Moment, LogLine)| match line.kind() {
                EventKind::Converged => 0,
                EventKind::Writes => line.into_event(WallTime::default()).fields["local"].as_u64().unwrap(),
                _ => line.occurrences(),
            };
            prop_assert_eq!(logged.into_iter().map(stands_for).sum::<u64>(), offered);
        }
    }
}
