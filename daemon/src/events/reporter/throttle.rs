//! Keeps the lines about the replicated state within [`LOG_LINES_PER_SECOND_MAX`].
//!
//! While there are few, each is logged at once. Then they are held for a second, after which each kind has one line: the
//! number of writes, the first warning of each name with the number of the others, and the agreement of the members if it
//! still holds. That continues until a second has few lines again.

use super::LogEvent;
use crate::events::names::Names;
use chinwag_api::event::Level;
use chinwag_base::limits::LOG_LINES_PER_SECOND_MAX;
use chinwag_base::{Moment, NodeId};
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);
/// Ordinary lines that are logged at once within a second. The rest of the limit is for [`Kind::Urgent`] ones.
const BURST: usize = LOG_LINES_PER_SECOND_MAX - 2;

/// How a line is treated under load.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// It marks the end of a partition, and is held only if the limit is reached.
    Urgent,
    /// It says that members agree. Only the latest counts, and only until the state changes.
    Agreement,
    Other,
}

#[derive(Debug, Default)]
pub(super) struct Throttle {
    /// When the lines of the last second were logged.
    recent: VecDeque<Moment>,
    held: Option<Held>,
}

/// The lines of one second.
#[derive(Debug, Default)]
struct Held {
    until: Moment,
    lines: usize,
    writes: Writes,
    /// One for each name.
    others: Vec<LogEvent>,
    agreement: Option<LogEvent>,
}

#[derive(Debug, Default)]
struct Writes {
    local: u64,
    received: u64,
    authors: BTreeSet<NodeId>,
    /// The line of the first one, in case it stays the only one.
    first: Option<LogEvent>,
}

impl Throttle {
    /// Returns the line of a write if it may be logged now. `author` is `None` for a local one.
    pub(super) fn write(
        &mut self,
        now: Moment,
        author: Option<NodeId>,
        row: impl FnOnce() -> LogEvent,
    ) -> Option<LogEvent> {
        let Some(held) = self.hold(now, Kind::Other) else { return Some(row()) };
        held.agreement = None;
        let writes = &mut held.writes;
        *if author.is_some() { &mut writes.received } else { &mut writes.local } += 1;
        writes.authors.extend(author);
        writes.first.get_or_insert_with(row);
        None
    }

    /// Returns a line if it may be logged now.
    pub(super) fn line(&mut self, now: Moment, kind: Kind, row: LogEvent) -> Option<LogEvent> {
        let Some(held) = self.hold(now, kind) else { return Some(row) };
        if kind == Kind::Agreement {
            held.agreement = Some(row);
        } else if let Some(at) = held.others.iter().position(|first| first.name() == row.name()) {
            let first = held.others.remove(at);
            held.others.insert(at, first.with_suppressed(row.events()));
        } else {
            held.others.push(row);
        }
        None
    }

    /// The members no longer agree, or a newer line says that they do.
    pub(super) fn drop_agreement(&mut self) {
        self.held.iter_mut().for_each(|held| held.agreement = None);
    }

    /// Where to hold a line; `None` if it is logged now.
    fn hold(&mut self, now: Moment, kind: Kind) -> Option<&mut Held> {
        let has_room = match kind {
            Kind::Urgent => self.logged(now) < LOG_LINES_PER_SECOND_MAX,
            Kind::Agreement | Kind::Other => self.held.is_none() && self.logged(now) < BURST,
        };
        if has_room {
            self.recent.push_back(now);
            return None;
        }
        let held = self.held.get_or_insert_with(|| Held { until: now + SECOND, ..Held::default() });
        held.lines += 1;
        Some(held)
    }

    /// The number of lines within the last second.
    fn logged(&mut self, now: Moment) -> usize {
        while self.recent.front().is_some_and(|at| *at + SECOND <= now) {
            self.recent.pop_front();
        }
        self.recent.len()
    }

    pub(super) fn next_deadline(&self) -> Option<Moment> {
        self.held.as_ref().map(|held| held.until)
    }

    /// Ends the present second early, so that an urgent line doesn't overtake the held ones.
    pub(super) fn hurry(&mut self, now: Moment) {
        self.held.iter_mut().for_each(|held| held.until = now);
    }

    /// The lines for a second that has ended.
    pub(super) fn flush(&mut self, now: Moment, names: &Names) -> Vec<LogEvent> {
        let Some(mut held) = self.held.take_if(|held| held.until <= now) else { return Vec::new() };
        let room = LOG_LINES_PER_SECOND_MAX.saturating_sub(self.logged(now));
        let rows = held.take(room, names);
        self.recent.extend(rows.iter().map(|_| now));
        if held.lines > BURST || rows.len() == room {
            self.held = Some(Held { until: now + SECOND, lines: 0, ..held });
        }
        rows
    }

    /// All held lines.
    pub(super) fn close(&mut self, names: &Names) -> Vec<LogEvent> {
        self.held.take().map_or_else(Vec::new, |mut held| held.take(usize::MAX, names))
    }
}

impl Held {
    /// Removes up to `room` lines.
    fn take(&mut self, room: usize, names: &Names) -> Vec<LogEvent> {
        let mut rows = Vec::new();
        if room > 0 {
            rows.extend(std::mem::take(&mut self.writes).into_row(names));
        }
        let others = self.others.len().min(room - rows.len());
        rows.extend(self.others.drain(..others));
        if rows.len() < room {
            rows.extend(self.agreement.take());
        }
        rows
    }
}

impl Writes {
    fn into_row(self, names: &Names) -> Option<LogEvent> {
        if self.local + self.received <= 1 {
            return self.first;
        }
        let some = |count: u64| Some(count).filter(|count| *count > 0);
        let row = LogEvent::new(Level::Info, "writes").with_some("local", some(self.local));
        Some(row.with_some("received", some(self.received)).with_names("from", &self.authors, names))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_base::WallTime;
    use proptest::prelude::*;

    const NAMES: [&str; 12] = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l"];

    proptest! {
        /// Each step is a pause in milliseconds and a kind of line.
        #[test]
        fn no_second_has_too_many_lines_and_only_agreements_are_lost(
            steps in prop::collection::vec((prop_oneof![9 => 0_u64..20, 1 => 0_u64..1_500], 0_usize..20), 1..400),
        ) {
            let (mut throttle, names) = (Throttle::default(), Names::default());
            let (mut now, mut offered, mut logged) = (Moment::ZERO, 0, Vec::new());
            for (pause, which) in steps {
                now += Duration::from_millis(pause);
                logged.extend(throttle.flush(now, &names).into_iter().map(|row| (now, row)));
                let row = |name| LogEvent::new(Level::Info, name);
                offered += u64::from(which != 12);
                let line = match which {
                    0..12 => throttle.line(now, Kind::Other, row(NAMES[which])),
                    12 => throttle.line(now, Kind::Agreement, row("converged")),
                    13 => {
                        throttle.hurry(now);
                        logged.extend(throttle.flush(now, &names).into_iter().map(|row| (now, row)));
                        throttle.line(now, Kind::Urgent, row("sync.done"))
                    }
                    _ => throttle.write(now, None, || row("write.local")),
                };
                logged.extend(line.map(|row| (now, row)));
            }
            while let Some(due) = throttle.next_deadline() {
                now = now.max(due);
                logged.extend(throttle.flush(now, &names).into_iter().map(|row| (now, row)));
            }
            for lines in logged.windows(LOG_LINES_PER_SECOND_MAX + 1) {
                prop_assert!(lines[0].0 + SECOND <= lines[LOG_LINES_PER_SECOND_MAX].0, "{lines:?}");
            }
            let stands_for = |(_, row): (Moment, LogEvent)| match row.name() {
                "converged" => 0,
                "writes" => row.into_event(WallTime::default()).fields["local"].as_u64().unwrap(),
                _ => row.events(),
            };
            prop_assert_eq!(logged.into_iter().map(stands_for).sum::<u64>(), offered);
        }
    }
}
