//! The members that one operation has asked, and the state of each request.
//!
//! An *attempt* is the request to one member. For example, a get begins with five attempts, one for each
//! owner of the record. If bob doesn't answer within his timeout (his *RTO*, see `latency.rs`), his attempt
//! becomes *late*, and a sixth one goes to the next member, a *stand-in*. bob's answer still counts if it
//! comes. This file only records and counts; `operation.rs` decides.

use super::work::ReportedCopy;
use crate::io::{Attempt, AttemptStatus};
use crate::message::{Refusal, RpcId};
use chinwag_base::limits::{BLOB_BYTES_MAX, BULK_QUEUE_BYTES_MAX, SLOW_REQUEST_MS_MAX};
use chinwag_base::{Moment, NodeId};
use std::time::Duration;

#[derive(Debug)]
struct AttemptState {
    /// The details of this request that the client sees in the reply's trace.
    trace: Attempt,
    sent_at: Moment,
    late_at: Moment,
    /// The unanswered request to a peer.
    rpc: Option<RpcId>,
    /// The member's answer to a get.
    reported_copy: Option<ReportedCopy>,
    /// The size of the other blobs that the member has sent since it was asked for this one.
    overtaking_bytes: usize,
}

impl AttemptState {
    /// Whether the member has sent more than its queue can have held before the answer. The queue was
    /// probably full and has dropped the answer, so further traffic is no reason to wait.
    fn is_overtaken(&self, now: Moment) -> bool {
        // The request itself may have waited in the other direction.
        let is_old = now >= self.sent_at + Duration::from_millis(SLOW_REQUEST_MS_MAX);
        is_old && self.overtaking_bytes > BULK_QUEUE_BYTES_MAX + BLOB_BYTES_MAX
    }

    fn is_overdue(&self, now: Moment) -> bool {
        self.trace.status == AttemptStatus::Waiting && self.rpc.is_some() && self.late_at <= now
    }
}

/// The requests of one operation, in up to two *rounds*, such as a get and then a put.
/// Only the current round counts towards the quorum.
#[derive(Debug)]
pub(super) struct Attempts {
    started_at: Moment,
    /// Members with a distance rank below this are owners; the others are stand-ins,
    /// asked in place of late owners.
    owners: usize,
    entries: Vec<AttemptState>,
    /// Index of the current round's first entry.
    round_start: usize,
}

/// Recording requests and answers.
impl Attempts {
    pub(super) fn new(now: Moment, owners: usize) -> Self {
        Attempts { started_at: now, owners, entries: Vec::new(), round_start: 0 }
    }

    pub(super) fn set_owners(&mut self, owners: usize) {
        self.owners = owners;
    }

    pub(super) fn start_round(&mut self) {
        self.round_start = self.entries.len();
    }

    /// Adds an attempt, and returns its index.
    pub(super) fn add(
        &mut self,
        now: Moment,
        node: NodeId,
        rank: usize,
        late_at: Moment,
        status: AttemptStatus,
    ) -> usize {
        let trace =
            Attempt { node, rank, after: now.since(self.started_at), took: None, is_pin: false, status };
        self.entries.push(AttemptState {
            trace,
            sent_at: now,
            late_at,
            rpc: None,
            reported_copy: None,
            overtaking_bytes: 0,
        });
        self.entries.len() - 1
    }

    /// Records that the request of attempt `index` was sent. Returns the member that it was sent to.
    pub(super) fn mark_sent(
        &mut self,
        index: usize,
        now: Moment,
        rpc: RpcId,
        late_at: Moment,
        is_pin: bool,
    ) -> NodeId {
        let entry = &mut self.entries[index];
        entry.trace.is_pin = is_pin;
        entry.trace.status = AttemptStatus::Waiting;
        entry.trace.after = now.since(self.started_at);
        entry.sent_at = now;
        entry.late_at = late_at;
        entry.rpc = Some(rpc);
        entry.overtaking_bytes = 0;
        entry.trace.node
    }

    /// Records that `from` has sent a blob of this size, which is not the answer to this get.
    pub(super) fn on_other_blob(&mut self, from: NodeId, bytes: usize) {
        for entry in self.entries.iter_mut().filter(|entry| entry.trace.node == from) {
            entry.overtaking_bytes = entry.overtaking_bytes.saturating_add(bytes);
        }
    }

    pub(super) fn mark_answered(
        &mut self,
        index: usize,
        now: Moment,
        status: AttemptStatus,
        reported_copy: Option<ReportedCopy>,
    ) {
        let entry = &mut self.entries[index];
        entry.trace.status = status;
        entry.trace.took = Some(now.since(entry.sent_at));
        entry.rpc = None;
        entry.reported_copy = reported_copy;
    }

    /// Marks the member of attempt `index` as unreachable. Returns the lost request's id and whether the
    /// member was still on time; `None` if no request was open.
    pub(super) fn mark_unreachable(&mut self, index: usize) -> Option<(RpcId, bool)> {
        let entry = &mut self.entries[index];
        let rpc = entry.rpc.take()?;
        let before = std::mem::replace(&mut entry.trace.status, AttemptStatus::Unreachable);
        Some((rpc, before == AttemptStatus::Waiting))
    }

    /// Gives the overdue requests more time, and returns their new timeouts. `until` computes the timeout
    /// from the member and the time of sending. A request stays overdue if that time has passed too.
    pub(super) fn postpone(&mut self, now: Moment, until: impl Fn(&NodeId, Moment) -> Moment) -> Vec<Moment> {
        let mut postponed = Vec::new();
        for entry in self.entries[self.round_start..].iter_mut().filter(|entry| entry.is_overdue(now)) {
            let late_at = until(&entry.trace.node, entry.sent_at);
            if late_at > now && !entry.is_overtaken(now) {
                entry.late_at = late_at;
                postponed.push(late_at);
            }
        }
        postponed
    }

    /// Marks the peers that have exceeded their RTO, and returns their number.
    pub(super) fn mark_late(&mut self, now: Moment) -> usize {
        let mut late = 0;
        for entry in &mut self.entries[self.round_start..] {
            if entry.is_overdue(now) {
                entry.trace.status = AttemptStatus::Late;
                late += 1;
            }
        }
        late
    }

    /// Marks the owners whose answer differs from the merged record.
    pub(super) fn mark_stale_owners(&mut self, merged: &ReportedCopy) {
        for entry in &mut self.entries {
            let is_owner = entry.trace.rank < self.owners;
            if is_owner && entry.reported_copy.as_ref().is_some_and(|copy| copy != merged) {
                entry.trace.status = AttemptStatus::Stale;
            }
        }
    }
}

/// Queries about all rounds.
impl Attempts {
    pub(super) fn total(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn node(&self, index: usize) -> NodeId {
        self.entries[index].trace.node
    }

    pub(super) fn sent_at(&self, index: usize) -> Moment {
        self.entries[index].sent_at
    }

    pub(super) fn is_pin(&self, index: usize) -> bool {
        self.entries[index].trace.is_pin
    }

    /// Whether a member may still ask for the bytes of a blob.
    pub(super) fn has_unanswered_pin(&self) -> bool {
        self.entries.iter().any(|entry| entry.trace.is_pin && entry.rpc.is_some())
    }

    pub(super) fn is_current(&self, index: usize) -> bool {
        index >= self.round_start
    }

    pub(super) fn trace(&self) -> impl Iterator<Item = &Attempt> {
        self.entries.iter().map(|entry| &entry.trace)
    }

    pub(super) fn rpcs(&self) -> impl Iterator<Item = RpcId> + '_ {
        self.entries.iter().filter_map(|entry| entry.rpc)
    }

    pub(super) fn timers(&self) -> impl Iterator<Item = Moment> + '_ {
        self.entries.iter().map(|entry| entry.late_at)
    }

    /// Indices of the unanswered requests to `peer`.
    pub(super) fn unanswered_requests_to(&self, peer: NodeId) -> impl Iterator<Item = usize> + '_ {
        let entries = self.entries.iter().enumerate();
        entries
            .filter(move |(_, entry)| entry.trace.node == peer && entry.rpc.is_some())
            .map(|(index, _)| index)
    }
}

/// Queries about the current round.
impl Attempts {
    fn round(&self) -> &[AttemptState] {
        &self.entries[self.round_start..]
    }

    pub(super) fn asked_count(&self) -> usize {
        self.round().len()
    }

    pub(super) fn count(&self, status: &AttemptStatus) -> usize {
        self.round().iter().filter(|entry| entry.trace.status == *status).count()
    }

    pub(super) fn refusals(&self) -> impl Iterator<Item = &Refusal> {
        self.round().iter().filter_map(|entry| match &entry.trace.status {
            AttemptStatus::Refused(why) => Some(why),
            _ => None,
        })
    }

    /// Number of members that have answered a get.
    pub(super) fn answers(&self) -> usize {
        self.round().iter().filter(|entry| entry.reported_copy.is_some()).count()
    }

    /// Number of answers that count towards a read quorum. A stand-in without the record doesn't count:
    /// otherwise late or unreachable owners could be outvoted by members that never received the record. And
    /// stand-ins alone don't decide while an owner may still answer: they may be former owners,
    /// whose copies are outdated.
    pub(super) fn votes(&self) -> usize {
        let owners = || self.round().iter().filter(|entry| entry.trace.rank < self.owners);
        let has_owner_answered = owners().any(|owner| owner.reported_copy.is_some());
        let may_owner_answer = owners().any(|owner| owner.rpc.is_some());
        if !has_owner_answered && may_owner_answer {
            return 0;
        }
        let counts = |entry: &&AttemptState| match &entry.reported_copy {
            None => false,
            Some(ReportedCopy::Nothing) => entry.trace.rank < self.owners,
            Some(ReportedCopy::Cell(_) | ReportedCopy::Blob) => true,
        };
        self.round().iter().filter(counts).count()
    }

    /// Whether the current round waits for a member that hasn't exceeded its RTO yet.
    pub(super) fn is_waiting(&self) -> bool {
        self.count(&AttemptStatus::Waiting) > 0
    }

    /// Whether any member, late or not, may still answer.
    pub(super) fn expects_answers(&self) -> bool {
        self.is_waiting() || self.round().iter().any(|entry| entry.rpc.is_some())
    }

    /// The members whose answer may be crossing the link, each with the time of its request.
    pub(super) fn possible_transfers(&self, now: Moment) -> impl Iterator<Item = (NodeId, Moment)> + '_ {
        let open = self.round().iter().filter(move |entry| entry.rpc.is_some() && !entry.is_overtaken(now));
        open.map(|entry| (entry.trace.node, entry.sent_at))
    }

    pub(super) fn first_refusal(&self) -> Option<Refusal> {
        self.refusals().next().cloned()
    }

    /// The unreachable members, each with the index of its attempt.
    pub(super) fn unreachable_members(&self) -> impl Iterator<Item = (usize, NodeId)> + '_ {
        let round = self.trace().enumerate().skip(self.round_start);
        round
            .filter(|(_, attempt)| attempt.status == AttemptStatus::Unreachable)
            .map(|(index, attempt)| (index, attempt.node))
    }

    /// The members that were asked, or would be if they were connected, and haven't answered.
    pub(super) fn unanswered_members(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.round().iter().filter(|entry| entry.trace.took.is_none()).map(|entry| entry.trace.node)
    }

    pub(super) fn has_answered(&self, node: &NodeId) -> bool {
        self.round().iter().any(|entry| entry.trace.node == *node && entry.trace.took.is_some())
    }

    /// The owners that are late or unreachable, or have refused.
    pub(super) fn failed_owners(&self) -> impl Iterator<Item = NodeId> + '_ {
        let has_failed = |status: &AttemptStatus| {
            matches!(status, AttemptStatus::Late | AttemptStatus::Unreachable | AttemptStatus::Refused(_))
        };
        let round = self.trace().skip(self.round_start);
        round
            .filter(move |attempt| attempt.rank < self.owners && has_failed(&attempt.status))
            .map(|attempt| attempt.node)
    }
}
