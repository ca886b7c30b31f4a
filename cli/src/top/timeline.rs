//! The members' recorded health from `GET /v1/timeline`, and the incidents derived from it.

use chinwag_api::{FormerMember, History, HistoryRows, Member};
use chinwag_base::{HealthKind, MemberHealth, NodeId};
use std::collections::BTreeMap;

/// The length of the kept history, in seconds: a quarter of an hour.
pub(super) const SPAN_S: u64 = 900;
/// Outages of several members are merged into one incident if their starts and ends differ by at most this
/// many seconds.
const INCIDENT_TOLERANCE_S: u64 = 3;
/// A busy machine misses samples for this many seconds, so only a longer gap counts as one.
const GAP_TOLERANCE_S: u64 = 2;

/// The health of all recorded members. A second without a sample is blank.
#[derive(Debug, Clone, Default)]
pub(super) struct Timeline {
    rows_rev: u64,
    seconds: HistoryRows,
    minutes: HistoryRows,
    row_of: BTreeMap<NodeId, usize>,
    names: Vec<String>,
}

/// A time in which one or several members were not in sync, or in which the queried daemon did not run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Incident {
    /// The names of the affected members.
    pub(super) names: Vec<String>,
    /// The worst health during the incident.
    pub(super) kind: HealthKind,
    /// The first second of the incident, in Unix time.
    pub(super) from: u64,
    /// The first second after the incident; `None` while the incident lasts.
    pub(super) until: Option<u64>,
    pub(super) length: Length,
}

/// What is known about the length of an incident.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Length {
    /// It is the time from `from` to `until`.
    Exact,
    /// It is that time at most, because the daemon has missed a part of it.
    AtMost,
    /// The same, and only the minute of `from` is known, as before the daemon's start.
    AtMostMinutes,
    /// The daemon has missed the beginning or the end, and has recorded this many seconds.
    AtLeast(u64),
}

impl Timeline {
    /// Applies a reply of `GET /v1/timeline`, and drops samples older than [`SPAN_S`].
    pub(super) fn update(&mut self, history: History) {
        match history {
            History::Whole(whole) => {
                self.row_of =
                    whole.members.iter().enumerate().map(|(row, member)| (member.id, row)).collect();
                self.names = whole.members.into_iter().map(|member| member.name).collect();
                self.rows_rev = whole.rows_rev;
                self.seconds = whole.seconds;
                self.minutes = whole.minutes;
                // Each row has a sample for each second, so that a row can be found by its index.
                self.seconds.rows.resize_with(self.names.len(), Default::default);
            }
            History::Since(since) => {
                let new = since.seconds;
                // Skip seconds that are already recorded, and fill missing seconds with blanks, as after a
                // pause of the daemon.
                let skip = usize::try_from(self.end().saturating_sub(new.from_unix_s)).unwrap_or(usize::MAX);
                let missing = new.from_unix_s.saturating_sub(self.end()).min(SPAN_S);
                for _ in 0..missing {
                    self.seconds.rows.iter_mut().for_each(|row| row.0.push(MemberHealth::BLANK.byte()));
                    self.seconds.others.0.push(MemberHealth::BLANK.byte());
                }
                for (column, others) in new.columns.iter().zip(&new.others.0).skip(skip) {
                    for (n, row) in self.seconds.rows.iter_mut().enumerate() {
                        row.0.push(column.0.get(n).copied().unwrap_or_default());
                    }
                    self.seconds.others.0.push(*others);
                }
            }
        }

        self.drop_old_seconds();
    }

    fn drop_old_seconds(&mut self) {
        // A restarted daemon has no per-second samples from before its start.
        // Drop those blanks, so that `minutes` is used.
        let seconds = self.seconds.others.0.len();
        let is_blank =
            |at: &usize| self.seconds.rows.iter().all(|row| row.0.get(*at).is_none_or(|health| *health == 0));
        let unknown = (0..seconds).take_while(is_blank).count() % seconds.max(1);
        let excess = unknown.max(seconds.saturating_sub(SPAN_S as usize));
        self.seconds.from_unix_s += excess as u64;
        for row in self.seconds.rows.iter_mut().chain([&mut self.seconds.others]) {
            row.0.drain(..excess.min(row.0.len()));
        }
    }

    /// Returns the cursor for the next history request: the last recorded second,
    /// and the revision of the member list.
    pub(super) fn history_cursor(&self) -> Option<(u64, u64)> {
        Some((self.last()?, self.rows_rev))
    }

    /// The last recorded second.
    pub(super) fn last(&self) -> Option<u64> {
        (!self.seconds.others.0.is_empty()).then(|| self.end() - 1)
    }

    fn end(&self) -> u64 {
        self.seconds.from_unix_s + self.seconds.others.0.len() as u64
    }

    /// The id, the name and the row of each recorded member.
    pub(super) fn members(&self) -> impl Iterator<Item = (&NodeId, &str, usize)> {
        self.row_of.iter().map(|(id, row)| (id, self.names[*row].as_str(), *row))
    }

    /// Returns the index of a member's row of health samples.
    pub(super) fn row(&self, id: &NodeId) -> Option<usize> {
        self.row_of.get(id).copied()
    }

    /// Returns a row's health at `second`, from the per-minute samples if the per-second samples begin later.
    /// A `row` of `None` means the worst health of all members that have no row.
    pub(super) fn health(&self, row: Option<usize>, second: u64) -> MemberHealth {
        let of = |rows: &HistoryRows, at: u64| {
            let bytes = match row {
                Some(row) => &rows.rows.get(row)?.0,
                None => &rows.others.0,
            };
            bytes.get(usize::try_from(at).ok()?).copied().map(MemberHealth::from_byte)
        };
        if let Some(at) = second.checked_sub(self.seconds.from_unix_s) {
            return of(&self.seconds, at).unwrap_or_default();
        }
        let minute = second.checked_sub(self.minutes.from_unix_s).map(|since| since / 60);
        let health = minute.and_then(|at| of(&self.minutes, at)).unwrap_or_default();
        // The per-second samples begin within a minute, whose health includes theirs. A fault that they
        // have is no evidence about the earlier seconds, and would appear twice.
        let minute_end = (second / 60 + 1) * 60;
        let is_repeated =
            health > MemberHealth::IN_SYNC && health <= self.worst(row, self.seconds.from_unix_s, minute_end);
        if is_repeated { MemberHealth::BLANK } else { health }
    }

    /// The worst health of a row from `from` to before `until`.
    pub(super) fn worst(&self, row: Option<usize>, from: u64, until: u64) -> MemberHealth {
        (from..until).map(|second| self.health(row, second)).max().unwrap_or_default()
    }

    /// Returns the second in `from..until` with the worst total health of all members.
    /// Ties go to the latest second.
    pub(super) fn worst_second(&self, from: u64, until: u64) -> u64 {
        let badness = |second: &u64| -> u32 {
            let samples = (0..self.names.len()).map(|row| self.health(Some(row), *second));
            samples
                .filter(|health| *health > MemberHealth::IN_SYNC)
                .map(|health| u32::from(health.byte()))
                .sum()
        };
        (from..until).max_by_key(badness).unwrap_or(from)
    }

    /// All incidents within [`SPAN_S`] before `now`, the latest first.
    /// An outage of a `former` member ends at its removal. The lasting absence of a `current` member begins
    /// when the member list says, because the samples may not reach back that far.
    pub(super) fn incidents(&self, now: u64, current: &[Member], former: &[FormerMember]) -> Vec<Incident> {
        let mut found: Vec<Incident> = Vec::new();
        for (row, name) in self.names.iter().enumerate() {
            let removal = former.iter().find(|member| self.row(&member.id) == Some(row));
            let removed = removal.map(|member| member.at_unix_ms / 1_000).filter(|second| *second <= now);
            let member = current.iter().find(|member| self.row(&member.id) == Some(row));
            let absence_ms = member.and_then(|member| member.absence_ms((now + 1) * 1_000));
            for mut outage in self.outages(row, now) {
                if outage.until.is_none()
                    && let Some(removed) = removed
                {
                    // The time of a removal is by another member's clock, so it may precede the outage.
                    outage.until = Some(removed.max(outage.from + 1));
                }

                let is_absence =
                    matches!(outage.kind, HealthKind::Down | HealthKind::Unreachable | HealthKind::Stopped);
                if let Some(absence_ms) = absence_ms
                    && is_absence
                    && outage.until.is_none()
                {
                    outage.from = (now + 1).saturating_sub((absence_ms + 500) / 1_000);
                } else {
                    outage.length = self.length_of(row, &outage, now);
                }

                outage.names.push(name.clone());
                add_outage(&mut found, outage);
            }
        }

        found.sort_by_key(|incident| std::cmp::Reverse(incident.from));
        for incident in &mut found {
            incident.names.sort();
        }
        found
    }

    /// Returns the outages of one row, with empty `names`. A suspicion and the down state that follows are
    /// one outage, and blank seconds end an outage only if another state follows them.
    fn outages(&self, row: usize, now: u64) -> Vec<Incident> {
        let class = |kind| match kind {
            HealthKind::Silent | HealthKind::Suspect | HealthKind::Unreachable | HealthKind::Down => {
                Some(HealthKind::Down)
            }
            HealthKind::Stopped | HealthKind::Behind => Some(kind),
            HealthKind::Blank | HealthKind::Asleep | HealthKind::Indirect | HealthKind::InSync => None,
        };

        let mut found: Vec<Incident> = Vec::new();
        // The kind of outage in the last non-blank sample (`None` if healthy),
        // and the second after that sample.
        let mut last = None;
        let mut until = 0;
        for second in now.saturating_sub(SPAN_S - 1)..=now {
            let kind = self.health(Some(row), second).kind();
            if kind == HealthKind::Blank {
                continue;
            }

            let open = found.last_mut().filter(|_| last.is_some());
            match (open, class(kind)) {
                (Some(open), class) if class == last => open.kind = open.kind.max(kind),
                (open, class) => {
                    if let Some(open) = open {
                        open.until = Some(until);
                    }
                    if class.is_some() {
                        let length = Length::Exact;
                        found.push(Incident { names: Vec::new(), kind, from: second, until: None, length });
                    }
                }
            }

            last = class(kind);
            until = second + 1;
        }
        found
    }

    /// Judges the length of an outage by the samples in it and around it. For example, a daemon that starts
    /// seven seconds before a member returns can't know for how long that member has been away.
    fn length_of(&self, row: usize, outage: &Incident, now: u64) -> Length {
        let Incident { from, until, .. } = *outage;
        let is_recorded = |second| self.health(Some(row), second) != MemberHealth::BLANK;
        let end = until.unwrap_or(now + 1);
        let watched = (from.max(self.seconds.from_unix_s)..end).filter(|second| is_recorded(*second)).count();

        // The minute before the first second doesn't show whether the daemon ran until then.
        let is_at_edge = from == self.seconds.from_unix_s || from + SPAN_S <= now + 1;
        if is_at_edge || !is_recorded(from - 1) || !until.is_none_or(is_recorded) {
            Length::AtLeast(watched as u64)
        } else if from < self.seconds.from_unix_s {
            Length::AtMostMinutes
        } else if end - from > watched as u64 + GAP_TOLERANCE_S {
            Length::AtMost
        } else {
            Length::Exact
        }
    }

    /// The times within [`SPAN_S`] before `now` in which the daemon `me` slept, or was paused.
    pub(super) fn pauses(&self, me: &NodeId, now: u64) -> Vec<Incident> {
        let Some(row) = self.row(me) else { return Vec::new() };
        let kind_at = |second| self.health(Some(row), second).kind();
        let seconds = Vec::from_iter(now.saturating_sub(SPAN_S - 1)..=now);

        let mut found = Vec::new();
        for run in seconds.chunk_by(|a, b| kind_at(*a) == kind_at(*b)) {
            let mut from = run[0];
            let until = from + run.len() as u64;
            let kind = kind_at(from);
            // A night begins long before the seconds do.
            while kind == HealthKind::Asleep && from > 0 && kind_at(from - 1) == kind {
                from -= 1;
            }

            let is_exact = from > self.seconds.from_unix_s && kind_at(from - 1) != kind;
            // Other blanks may be minutes that a crash has lost, or seconds that the daemon hasn't sent.
            let is_pause =
                kind == HealthKind::Blank && is_exact && until < self.end() && until - from > GAP_TOLERANCE_S;
            if kind == HealthKind::Asleep || is_pause {
                let length = if is_exact { Length::Exact } else { Length::AtLeast(until - from) };
                let names = vec![self.names[row].clone()];
                found.push(Incident { names, kind, from, until: Some(until), length });
            }
        }
        found
    }
}

/// Adds one member's outage. Outages of one kind that begin and end together, as in a partition, become one
/// incident.
fn add_outage(incidents: &mut Vec<Incident>, outage: Incident) {
    let is_near = |a: u64, b: u64| a.abs_diff(b) <= INCIDENT_TOLERANCE_S;
    for other in incidents.iter_mut() {
        let has_same_end = match (outage.until, other.until) {
            (Some(a), Some(b)) => is_near(a, b),
            (None, None) => true,
            _ => false,
        };
        let length = match (other.length, outage.length) {
            (Length::AtLeast(a), Length::AtLeast(b)) => Length::AtLeast(a.min(b)),
            (a, b) if a == b => a,
            _ => continue,
        };
        // Two short outages of one member stay apart.
        let is_of_others = outage.names.iter().all(|name| !other.names.contains(name));
        if other.kind == outage.kind && is_near(other.from, outage.from) && has_same_end && is_of_others {
            other.names.extend(outage.names);
            other.from = other.from.min(outage.from);
            other.until = other.until.max(outage.until);
            other.length = length;
            return;
        }
    }
    incidents.push(outage);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outages_become_one_incident_only_if_they_are_of_different_members() {
        let mut incidents = Vec::new();
        for (name, from) in [("ada", 10), ("bob", 10), ("ada", 11)] {
            let names = vec![name.to_owned()];
            let kind = HealthKind::Down;
            add_outage(
                &mut incidents,
                Incident { names, kind, from, until: Some(from + 1), length: Length::Exact },
            );
        }
        let names = Vec::from_iter(incidents.iter().map(|incident| incident.names.join(" ")));
        assert_eq!(names, ["ada bob", "ada"]);
    }
}
