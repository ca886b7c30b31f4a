//! Our knowledge of a connected peer: its clock, its summary, and our last report to it. Dropped with the connection,
//! since the peer may return with another disk.

use crate::Summary;
use crate::message::parts;
use crate::peer_clock::merge_bounded;
use crate::versions::{Version, Versions};
use chinwag_base::limits::{CLOCK_PART_BYTES_MAX, REPORT_PARTS_MAX};
use chinwag_base::{Digest, Generation, Moment, NodeId, ReplicaId, Role};
use chinwag_crdt::{Clock, Dot, Replica};
use std::time::Duration;

/// Minimum time between two full reports to a peer. A correct peer never needs two in a row.
const FULL_REPORT_SPACING: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
pub(crate) struct Peer {
    /// Its role by the grant that admission has verified.
    role: Role,
    /// A clock of what it holds durably: never more than it holds, often slightly less.
    known: Clock,
    /// Our commit at which it was known to hold our whole state.
    covered_all_at: Option<u64>,
    /// Our clock when it last held exactly our state. `known` may lack parts of it, if its summary arrived before the entries.
    in_sync_at: Clock,
    /// Whether its state differed from ours when the clocks were last equal.
    has_other_state: bool,
    /// The digest of its last complete report, which its next changes refer to.
    reported: Option<Digest>,
    /// Whether a part of its clock exceeded the limits since then.
    is_truncated: bool,
    last_report: LastReport,
    /// When it last requested our whole clock.
    full_report_requested: Option<Moment>,
    /// Its latest summary.
    summary: Option<Summary>,
    /// The newest generation of which it has pushed entries.
    generation: Option<Generation>,
    /// Whether it was reported as behind, and hasn't been in sync since.
    behind_emitted: bool,
    /// Since when its clock equals ours and its state differs, because one of them is unsettled.
    differs_since: Option<Moment>,
    /// Our state digest when it was reported as corrupt.
    corrupt_at: Option<Digest>,
    /// The position in our log up to which it is known to cover all entries.
    covers_to: u64,
}

/// The content of our last report to a peer.
#[derive(Debug, Default)]
enum LastReport {
    #[default]
    Nothing,
    /// Our clock up to this replica, because all of it exceeds a report.
    UpTo(ReplicaId),
    Whole(Version),
}

/// The result of comparing a peer's summary with ours.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Comparison {
    /// A newer summary has arrived before.
    Outdated,
    OtherClock,
    Same,
    /// The clocks are equal, and the states may still become equal.
    Unsettled {
        /// Whether that takes too long, so that a state transfer is needed.
        is_lasting: bool,
    },
    /// Both have applied the same entries and hold different states.
    Corrupt {
        /// Whether that wasn't reported for our state yet.
        is_new: bool,
    },
}

impl Peer {
    pub(crate) fn new(role: Role) -> Self {
        Peer { role, ..Peer::default() }
    }

    pub(crate) fn set_role(&mut self, role: Role) {
        self.role = role;
    }

    pub(crate) fn role(&self) -> Role {
        self.role
    }

    pub(crate) fn summary(&self) -> Option<Summary> {
        self.summary
    }

    /// A clock of what it holds durably, or less.
    pub(crate) fn known(&self) -> &Clock {
        &self.known
    }

    pub(crate) fn covers(&self, dot: Dot) -> bool {
        self.known.covers(dot)
    }

    /// Whether it has sent any part of its clock.
    pub(crate) fn has_reported(&self) -> bool {
        self.summary.is_some() || self.reported.is_some() || !self.known.is_empty()
    }

    /// Whether its whole clock has arrived, so that it lacks what `known` lacks.
    pub(crate) fn has_reported_all(&self) -> bool {
        self.reported.is_some()
    }

    /// Whether its whole clock is known from this connection, by a report or by a comparison of digests.
    pub(crate) fn is_clock_known(&self) -> bool {
        self.reported.is_some() || self.covered_all_at.is_some() || !self.in_sync_at.is_empty()
    }

    pub(crate) fn in_sync_at(&self) -> &Clock {
        &self.in_sync_at
    }

    pub(crate) fn has_other_state(&self) -> bool {
        self.has_other_state
    }

    pub(crate) fn is_truncated(&self) -> bool {
        self.is_truncated
    }

    pub(crate) fn generation(&self) -> Option<Generation> {
        self.generation
    }

    /// Whether a pushed entry belongs to the peer's newest generation. The process may have been replaced unnoticed,
    /// but never by an earlier one.
    pub(crate) fn is_of_newest_generation(&mut self, dot: Dot) -> bool {
        self.generation = self.generation.max(Some(dot.replica.generation));
        self.generation == Some(dot.replica.generation)
    }
}

/// Its clock.
impl Peer {
    /// It covers `clock`, as part of a report. `ours` is our clock.
    pub(crate) fn reports(&mut self, clock: &Clock, ours: &Clock) {
        self.is_truncated |= !merge_bounded(&mut self.known, clock, ours);
    }

    /// It covers `clock`, by an acknowledgement or a transfer context.
    pub(crate) fn acknowledges(&mut self, clock: &Clock, ours: &Clock) {
        merge_bounded(&mut self.known, clock, ours);
    }

    /// The last part of a report has arrived: its clock with this digest, or the changes `since` an earlier one. Returns
    /// whether the changes fit what is known.
    pub(crate) fn completes_report(&mut self, since: Option<Digest>, digest: Digest) -> bool {
        let fits = since.is_none() || since == self.reported;
        // If a part exceeded the limit, the next change won't fit, and the whole clock is sent again.
        let is_complete = !std::mem::take(&mut self.is_truncated);
        self.reported = (fits && is_complete).then_some(digest);
        fits
    }

    /// It held exactly `clock`, our clock of this version, and both sides know that: the next reports refer to it.
    pub(crate) fn equals(&mut self, clock: &Clock, version: Version) {
        self.known.merge(clock);
        self.reported = Some(version.digest);
        self.last_report = LastReport::Whole(version);
    }

    /// It covers `clock`, our clock of this version.
    pub(crate) fn covers_all(&mut self, clock: &Clock, version: Version) {
        if self.covered_all_at != Some(version.commit) {
            self.covered_all_at = Some(version.commit);
            self.known = clock.clone();
        }
    }

    /// Drops its clock, because it was false.
    pub(crate) fn forget_clock(&mut self) {
        (self.known, self.covered_all_at, self.reported) = (Clock::default(), None, None);
        self.in_sync_at = Clock::default();
    }

    /// It holds exactly our state, which has this clock.
    pub(crate) fn note_in_sync(&mut self, ours: &Clock) {
        (self.in_sync_at, self.has_other_state) = (ours.clone(), false);
    }

    /// The number of our writes that it isn't known to hold, if it wasn't reported as behind before.
    pub(crate) fn newly_behind(&mut self, ours: &Clock) -> Option<u64> {
        let ops = ours.count_minus(&self.known);
        let was_behind = std::mem::replace(&mut self.behind_emitted, ops > 0);
        (ops > 0 && !was_behind).then_some(ops)
    }

    /// The position in our log up to which it is known to cover all entries.
    pub(crate) fn covers_log(&mut self, replica: &Replica, now: Version) -> u64 {
        let after = self.covers_to.max(replica.log_floor());
        self.covers_to = self.covers_log_from(after, replica, now);
        self.covers_to
    }

    /// Like [`Peer::covers_log`], given that it covers all entries up to `after`.
    pub(crate) fn covers_log_from(&self, after: u64, replica: &Replica, now: Version) -> u64 {
        if self.covered_all_at == Some(now.commit) {
            return replica.position();
        }
        let unknown = replica.logged_after(after).find(|(_, dot)| !self.covers(*dot));
        unknown.map_or(replica.position(), |(position, _)| position - 1)
    }
}

/// Its state.
impl Peer {
    /// Compares its summary with `ours`. Its clock is known to equal ours unless the result is `OtherClock`.
    pub(crate) fn compare(
        &mut self,
        theirs: Summary,
        ours: Summary,
        now: Moment,
        settle_timeout: Duration,
    ) -> Comparison {
        if self.summary.is_some_and(|newest| newest.number >= theirs.number) {
            return Comparison::Outdated;
        }
        self.summary = Some(theirs);
        if theirs.clock != ours.clock {
            return Comparison::OtherClock;
        }
        self.behind_emitted = false;
        self.has_other_state = theirs.state != ours.state;
        if theirs.state == ours.state {
            self.differs_since = None;
            return Comparison::Same;
        }
        if ours.unsettled || theirs.unsettled {
            // An unsettled state may contain more than its clock covers. That ends by itself, unless the peer that sent
            // the cells is gone.
            let is_lasting = *self.differs_since.get_or_insert(now) + settle_timeout <= now;
            return Comparison::Unsettled { is_lasting };
        }
        // It is unknown which side is right, and joining cells would remove on both sides what one has lost. So this is
        // only reported, for an operator to resolve.
        Comparison::Corrupt { is_new: self.corrupt_at.replace(ours.state) != Some(ours.state) }
    }

    /// It answered that its state equals ours, which is still the one that it was asked about.
    pub(crate) fn has_state(&mut self, ours: Summary, unsettled: bool) {
        let number = self.summary.map_or(0, |newest| newest.number);
        self.summary = Some(Summary { number, unsettled, ..ours });
    }
}

/// Our clock, as sent to it.
impl Peer {
    /// The next report: the changes since the last one, or the whole clock. If that exceeds one report, each report
    /// continues with the replicas that follow those of the last one, cyclically. Returns the digest that the changes refer
    /// to, and the parts.
    pub(crate) fn next_report(&mut self, clock: &Clock, versions: &Versions) -> (Option<Digest>, Vec<Clock>) {
        let (since, replicas): (_, Vec<ReplicaId>) = match self.last_report {
            LastReport::Whole(version) => (Some(version.digest), versions.changed_since(version).collect()),
            LastReport::Nothing => (None, clock.replicas().collect()),
            LastReport::UpTo(last) => (None, clock.replicas().filter(|replica| *replica > last).collect()),
        };
        let mut parts = parts(clock, &replicas, CLOCK_PART_BYTES_MAX);
        let is_truncated = parts.len() > REPORT_PARTS_MAX;
        parts.truncate(REPORT_PARTS_MAX);
        self.last_report = match parts.last().and_then(|part| part.replicas().last()).filter(|_| is_truncated)
        {
            Some(last) => LastReport::UpTo(last),
            // Earlier parts may have changed since they were sent.
            None if matches!(self.last_report, LastReport::UpTo(_)) => LastReport::Nothing,
            None => LastReport::Whole(versions.now()),
        };
        // A partial clock is valid by itself and relative to nothing.
        (since.filter(|_| !is_truncated), parts)
    }

    /// It lacks the clock that our last report refers to. Returns whether a new report may be sent yet.
    pub(crate) fn requests_full_report(&mut self, now: Moment) -> bool {
        let is_due = self.full_report_requested.is_none_or(|at| at + FULL_REPORT_SPACING <= now);
        if is_due {
            self.full_report_requested = Some(now);
            self.last_report = LastReport::Nothing;
        }
        is_due
    }

    /// It is unknown whether our last report arrived, so the next one contains the whole clock.
    pub(crate) fn may_lack_report(&mut self) {
        if let LastReport::Whole(_) = self.last_report {
            self.last_report = LastReport::Nothing;
        }
    }
}

/// Public description of a connected peer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerView {
    /// The peer.
    pub peer: NodeId,
    /// The digest of its state, as last received.
    pub digest: Option<Digest>,
    /// Number of entries that we hold and it isn't known to hold; `None` before its first report.
    pub behind: Option<u64>,
    /// Whether it is known to hold exactly our state.
    pub in_sync: bool,
    /// When the last exchange with it completed.
    pub last_exchange: Option<Moment>,
}
