//! The timeline's ring buffer: one byte of health (a *mark*) for each member in each of the last 900 seconds
//! and 1,440 minutes. Time is an argument.
//!
//! Rows have a fixed size, and there are at most [`HISTORY_ROWS_MAX`]. A mark is recorded in its second and
//! its minute at once, and never lowers a value, so the mark of a minute is the maximum of its seconds.

use chinwag_api::{Base64, HistoryColumns, HistoryRows, HistorySince};
use chinwag_base::limits::HISTORY_ROWS_MAX;
use chinwag_base::{MemberHealth, NodeId, WallTime};
use std::cmp::Reverse;
use std::time::Duration;

/// Seconds in the ring, including the current one.
pub(crate) const SECONDS: usize = 900;
/// Minutes in the ring, including the current one.
pub(crate) const MINUTES: usize = 1_440;
/// The longest gap between two samples whose skipped second is filled in.
/// A longer gap means that the process stalled.
const SAMPLE_GAP_MS_MAX: u64 = 1_500;
/// If the wall clock steps back by at most this many seconds,
/// the ring waits for it to catch up instead of clearing marks.
const CLOCK_STEP_BACK_S_MAX: u64 = 2;

/// A member's state at one time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Sample {
    pub(crate) id: NodeId,
    pub(crate) mark: MemberHealth,
    pub(crate) connected: bool,
}

/// One byte (a health mark, or a count of writes) for each second and minute.
/// The index is the Unix time modulo the length.
#[derive(Clone)]
struct MarkSeries {
    seconds: [u8; SECONDS],
    minutes: [u8; MINUTES],
}

/// The health timeline of one member.
struct Row {
    id: NodeId,
    /// The last second with a fault of this member. 32 bits last until 2106.
    last_fault: u32,
    connected: bool,
    track: MarkSeries,
}

/// A member's priority for having a row in a full ring. The row with the lowest priority is evicted first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Priority {
    Idle,
    Connected,
    /// The member had a fault within the last [`SECONDS`].
    Recovered,
    Faulty,
    /// This daemon's own row, which is never evicted.
    Own,
}

pub(crate) struct Ring {
    me: NodeId,
    /// One row per member, in the order of the members' ids.
    rows: Vec<Row>,
    others: MarkSeries,
    writes: MarkSeries,
    /// The current second, in Unix time.
    second: u64,
    sampled_at: Option<WallTime>,
    rows_rev: u64,
}

impl MarkSeries {
    const BLANK: MarkSeries = MarkSeries { seconds: [0; SECONDS], minutes: [0; MINUTES] };

    /// Records `mark` in `second` and in its minute, unless they already have a worse health mark.
    fn raise(&mut self, second: u64, mark: MemberHealth) {
        let (s, m) = second_and_minute_indices(second);
        self.seconds[s] = self.seconds[s].max(mark.byte());
        self.minutes[m] = self.minutes[m].max(mark.byte());
    }

    /// Counts one write in `second` and in its minute.
    fn count(&mut self, second: u64) {
        let (s, m) = second_and_minute_indices(second);
        self.seconds[s] = self.seconds[s].saturating_add(1);
        self.minutes[m] = self.minutes[m].saturating_add(1);
    }

    /// Clears the seconds after `from` up to `to`, which still have marks from before the ring wrapped
    /// around.
    fn clear(&mut self, from: u64, to: u64) {
        let clear = |bytes: &mut [u8], from: u64, to: u64| {
            let len = bytes.len() as u64;
            for at in from.max(to.saturating_sub(len)) + 1..=to {
                bytes[(at % len) as usize] = 0;
            }
        };
        clear(&mut self.seconds, from, to);
        clear(&mut self.minutes, from / 60, to / 60);
    }
}

fn second_and_minute_indices(second: u64) -> (usize, usize) {
    ((second % SECONDS as u64) as usize, (second / 60 % MINUTES as u64) as usize)
}

impl Ring {
    /// An empty ring of the daemon `me`. `rows_rev` must differ at each start.
    pub(crate) fn new(me: NodeId, rows_rev: u64, now: WallTime) -> Self {
        let mut ring = Ring {
            me,
            rows: Vec::new(),
            others: MarkSeries::BLANK,
            writes: MarkSeries::BLANK,
            second: now.unix_ms() / 1_000,
            sampled_at: None,
            rows_rev,
        };
        ring.add(me);
        ring
    }

    /// Records the current state of all members.
    pub(crate) fn sample(&mut self, now: WallTime, samples: impl IntoIterator<Item = Sample>) {
        self.advance(now);
        let sampled_at =
            self.sampled_at.replace(now).filter(|sampled_at| sampled_at.plus_ms(SAMPLE_GAP_MS_MAX) >= now);
        let first = sampled_at.map_or(self.second, |sampled_at| sampled_at.unix_ms() / 1_000 + 1);
        let seconds = first.min(self.second)..=self.second;

        let mut rowless = Vec::new();
        for member in samples {
            match self.row_of(&member.id) {
                Some(row) => {
                    row.connected = member.connected;
                    row.raise(seconds.clone(), member.mark);
                }
                None if member.mark == MemberHealth::BLANK => {}
                None => rowless.push(member),
            }
        }

        // Once a member gets no row, those of lower priority get none either.
        rowless.sort_by_key(|member| Reverse(member.priority()));
        let mut is_full = false;
        for member in rowless {
            let row = if is_full { None } else { self.allocate_row(member.id, member.priority()) };
            match row {
                Some(row) => {
                    row.connected = member.connected;
                    row.raise(seconds.clone(), member.mark);
                }
                None => {
                    is_full = true;
                    seconds.clone().for_each(|second| self.others.raise(second, member.mark));
                }
            }
        }
    }

    /// Records an event of a member, whose state may change again before the next sample.
    pub(crate) fn mark(&mut self, now: WallTime, id: NodeId, mark: MemberHealth) {
        self.advance(now);
        let second = self.second;
        match self.row_of(&id) {
            Some(row) => row.raise(second..=second, mark),
            None => self.others.raise(second, mark),
        }
    }

    /// Records in this daemon's own row that the machine has slept for `lasted`, until `now`.
    pub(crate) fn mark_sleep(&mut self, now: WallTime, lasted: Duration) {
        self.advance(now);
        let end = self.second;
        let first = end.saturating_sub(lasted.as_secs());
        let oldest_second = self.oldest_second();
        let oldest_minute = self.minute().saturating_sub(MINUTES as u64 - 1);

        let track = &mut self.add(self.me).track;
        for second in first.max(oldest_second)..end {
            track.raise(second, MemberHealth::ASLEEP);
        }
        for minute in (first / 60).max(oldest_minute)..end / 60 {
            let mark = &mut track.minutes[(minute % MINUTES as u64) as usize];
            *mark = (*mark).max(MemberHealth::ASLEEP.byte());
        }
        // The past has changed, so clients and the file need the whole timeline again.
        self.rows_rev += 1;
    }

    /// Counts one applied write in the current second and minute.
    pub(crate) fn count_write(&mut self, now: WallTime) {
        self.advance(now);
        self.writes.count(self.second);
    }

    fn advance(&mut self, now: WallTime) {
        let before = self.second;
        let second = now.unix_ms() / 1_000;
        if second > before {
            self.clear(before, second);
            if second / 60 > before / 60 {
                self.drop_blank_rows();
            }
        } else if before - second > CLOCK_STEP_BACK_S_MAX {
            // The clock was set back, so the marks that now lie in the future are invalid.
            self.clear(second, before);
            self.sampled_at = None;
            self.rows_rev += 1;
        } else {
            return;
        }
        self.second = second;
    }

    fn clear(&mut self, from: u64, to: u64) {
        let tracks = self.rows.iter_mut().map(|row| &mut row.track);
        tracks.chain([&mut self.others, &mut self.writes]).for_each(|track| track.clear(from, to));
    }

    /// Drops the rows without any mark in the last day, such as those of removed members.
    fn drop_blank_rows(&mut self) {
        let before = self.rows.len();
        self.rows.retain(|row| row.id == self.me || row.track.minutes != MarkSeries::BLANK.minutes);
        self.rows_rev += u64::from(self.rows.len() < before);
    }

    fn index_of(&self, id: &NodeId) -> Result<usize, usize> {
        self.rows.binary_search_by(|row| row.id.cmp(id))
    }

    fn row_of(&mut self, id: &NodeId) -> Option<&mut Row> {
        self.index_of(id).ok().map(|at| &mut self.rows[at])
    }

    /// Returns the member's row, and creates it if necessary.
    fn add(&mut self, id: NodeId) -> &mut Row {
        let at = self.index_of(&id).unwrap_or_else(|at| {
            self.rows_rev += 1;
            self.rows.insert(at, Row { id, last_fault: 0, connected: false, track: MarkSeries::BLANK });
            at
        });
        &mut self.rows[at]
    }

    /// Creates a row. If the ring is full, evicts the row with the lowest priority below `priority`, and
    /// among those the oldest fault.
    fn allocate_row(&mut self, id: NodeId, priority: Priority) -> Option<&mut Row> {
        if self.rows.len() >= HISTORY_ROWS_MAX {
            let priority_of =
                |row: &Row| if row.id == self.me { Priority::Own } else { row.priority(self.second) };
            let least =
                self.rows.iter().enumerate().min_by_key(|(_, row)| (priority_of(row), row.last_fault));
            let (at, _) = least.filter(|(_, row)| priority_of(row) < priority)?;
            self.rows.remove(at);
        }
        Some(self.add(id))
    }
}

impl Sample {
    fn priority(&self) -> Priority {
        match (self.mark > MemberHealth::IN_SYNC, self.connected) {
            (true, _) => Priority::Faulty,
            (false, true) => Priority::Connected,
            (false, false) => Priority::Idle,
        }
    }
}

impl Row {
    fn raise(&mut self, seconds: std::ops::RangeInclusive<u64>, mark: MemberHealth) {
        if mark > MemberHealth::IN_SYNC {
            self.last_fault = *seconds.end() as u32;
        }
        seconds.for_each(|second| self.track.raise(second, mark));
    }

    fn priority(&self, second: u64) -> Priority {
        match second.saturating_sub(u64::from(self.last_fault)) {
            // This second may not have been sampled yet.
            0 | 1 => Priority::Faulty,
            quiet if quiet < SECONDS as u64 => Priority::Recovered,
            _ if self.connected => Priority::Connected,
            _ => Priority::Idle,
        }
    }
}

/// Methods that build the API's replies.
impl Ring {
    /// The members that have a row, in the order of the rows.
    pub(crate) fn members(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.rows.iter().map(|row| row.id)
    }

    /// A revision that changes with the set of rows, and when completed seconds change.
    pub(crate) fn rows_rev(&self) -> u64 {
        self.rows_rev
    }

    /// The health marks of all completed seconds in the ring.
    pub(crate) fn seconds(&self) -> HistoryRows {
        let first = self.oldest_second();
        let row = |track: &MarkSeries| copy_marks(&track.seconds, first, self.second);
        self.rows_of(first, row)
    }

    /// The health marks of all completed minutes in the ring.
    pub(crate) fn minutes(&self) -> HistoryRows {
        let minute = self.second / 60;
        let first = minute.saturating_sub(MINUTES as u64 - 1);
        let row = |track: &MarkSeries| copy_marks(&track.minutes, first, minute);
        self.rows_of(first * 60, row)
    }

    fn rows_of(&self, from_unix_s: u64, row: impl Fn(&MarkSeries) -> Base64) -> HistoryRows {
        HistoryRows {
            from_unix_s,
            rows: self.rows.iter().map(|r| row(&r.track)).collect(),
            writes: row(&self.writes),
            others: row(&self.others),
        }
    }

    fn oldest_second(&self) -> u64 {
        self.second.saturating_sub(SECONDS as u64 - 1)
    }

    /// The timeline of the completed seconds after the Unix time `after`; `None` if the client needs the full
    /// timeline, because the rows have changed or `after` is too old.
    pub(crate) fn since(&self, after: u64, rows_rev: u64) -> Option<HistorySince> {
        let first = after.saturating_add(1);
        if rows_rev != self.rows_rev || first < self.oldest_second() {
            return None;
        }
        let first = first.min(self.second);
        let column = |second| {
            Base64(
                self.rows.iter().map(|row| row.track.seconds[second_and_minute_indices(second).0]).collect(),
            )
        };
        let seconds = HistoryColumns {
            from_unix_s: first,
            columns: (first..self.second).map(column).collect(),
            writes: copy_marks(&self.writes.seconds, first, self.second),
            others: copy_marks(&self.others.seconds, first, self.second),
        };
        Some(HistorySince { rows_rev, seconds })
    }
}

/// Copies the marks for the seconds or minutes `first..end` out of the circular buffer `bytes`.
fn copy_marks(bytes: &[u8], first: u64, end: u64) -> Base64 {
    Base64((first..end).map(|at| bytes[(at % bytes.len() as u64) as usize]).collect())
}

/// Methods that save and restore the per-minute timeline.
impl Ring {
    /// The current minute, in minutes since 1970.
    pub(crate) fn minute(&self) -> u64 {
        self.second / 60
    }

    /// The bytes of one minute: the mark of each row, then those of `others` and `writes`.
    pub(crate) fn column(&self, minute: u64) -> Vec<u8> {
        let at = (minute % MINUTES as u64) as usize;
        let tracks = self.rows.iter().map(|row| &row.track).chain([&self.others, &self.writes]);
        tracks.map(|track| track.minutes[at]).collect()
    }

    /// Merges the members and the [`Ring::column`]s of an earlier process.
    pub(crate) fn restore(&mut self, members: &[NodeId], minutes: impl IntoIterator<Item = (u64, Vec<u8>)>) {
        for id in members {
            if self.rows.len() < HISTORY_ROWS_MAX {
                self.add(*id);
            }
        }
        let present = self.minute();
        let is_kept = |minute: u64| minute <= present && present - minute < MINUTES as u64;
        for (minute, column) in minutes.into_iter().filter(|(minute, _)| is_kept(*minute)) {
            let at = (minute % MINUTES as u64) as usize;
            let Some((marks, [others, writes])) = column.split_last_chunk() else { continue };
            for (id, mark) in members.iter().zip(marks) {
                if let Some(row) = self.row_of(id) {
                    row.track.minutes[at] = row.track.minutes[at].max(*mark);
                }
            }
            self.others.minutes[at] = self.others.minutes[at].max(*others);
            self.writes.minutes[at] = self.writes.minutes[at].saturating_add(*writes);
        }
    }
}

#[cfg(test)]
mod tests;
