//! One put, get or find: which members it asks, how many answers it needs, and what it does after each
//! answer.
//!
//! An operation *ranks* the online members by their distance from the key. The first five are usually the
//! record's *owners*, and the next ones are *stand-ins*, which are asked when an owner doesn't answer. After
//! each answer or timeout, the [coordinator](super) calls [`Operation::advance`], and carries out the
//! [`NextAction`].
//!
//! An operation may have two *rounds* of requests. A delete first reads the cell, and then puts the removal.
//! A put is repeated if the owners have an older value that it hadn't seen.
//!
//! # Two sizes of a quorum
//!
//! Suppose that a client waits for all three owners, and one of them is offline. The *fixed* quorum is three,
//! and the client gets no success with fewer. The *shrunk* quorum is two, because it leaves out the members
//! that can't answer. It is enough to begin the second round, so the write takes effect on those two in any
//! case. If the client has chosen no quorum, only the shrunk one applies.

use super::attempts::Attempts;
use super::deadline::Deadline;
use super::work::{Answer, ReportedCopy, RoundKind};
use super::writer::CellWriter;
use crate::cell::{Cell, CellError};
use crate::context::{Context, PinRequest};
use crate::distance::Id;
use crate::io::{AttemptStatus, DhtError, Outcome, Reply, RequestId};
use crate::members::Members;
use crate::message::Refusal;
use crate::pins::Pins;
use crate::quorum::Quorum;
use crate::record::{Content, Record, RecordKey, RecordKind};
use chinwag_base::limits::{OWNERS_MAX, RECORD_OVERHEAD_BYTES};
use chinwag_base::{MemberState, Moment, NodeId, WallTime};
use std::collections::BTreeSet;
use std::time::Duration;

/// Maximum number of stand-ins: members ranked after the owners,
/// which are asked in place of owners that don't answer.
const STAND_INS_MAX: usize = 4;
/// Number of members ranked after the owners that a find also asks,
/// because they may have been owners recently.
pub(crate) const FIND_EXTRA_MEMBERS: usize = 2;

/// The receiver of an operation's result.
#[derive(Debug)]
pub(super) enum Origin {
    Client(RequestId),
    /// The repair of a damaged blob of this node.
    BlobRepair {
        key: RecordKey,
        expires: Option<WallTime>,
        pins: Pins,
    },
    /// A peer's pin, whose blob is fetched from the holder that it names.
    Pin(PinRequest),
}

/// The coordinator's next action for an operation.
pub(super) enum NextAction {
    Wait,
    AskAnother,
    /// Ask the owners again, for a put.
    NewRound,
    Finish(Result<Outcome, DhtError>),
    Close,
}

#[derive(Debug)]
pub(super) struct Operation {
    /// The receiver of the result; `None` once the operation is answered or cancelled.
    origin: Option<Origin>,
    work: RoundKind,
    id: Id,
    deadline: Deadline,
    /// All members that may be asked, nearest first, and then those that have come online since the start.
    ranking: Vec<NodeId>,
    /// The members of the ranking that have no room for blobs.
    /// The members after them may hold the blob in their place.
    full: BTreeSet<NodeId>,
    owners: usize,
    /// The owners that are asked only once another member has stored the chunk.
    deferred_owners: usize,
    /// Whether a get sends its result to the owners that lack it.
    may_repair: bool,
    /// The quorum that the client has chosen; `None` for a majority of the owners that are online.
    chosen_quorum: Option<Quorum>,
    attempts: Attempts,
    /// When the operation is closed; set once its client was answered.
    close_at: Option<Moment>,
    /// The operation's share of the coordinator's memory limit.
    bytes: usize,
}

impl Operation {
    pub(super) fn new(
        cx: &Context,
        members: &Members,
        origin: Origin,
        work: RoundKind,
        quorum: Option<Quorum>,
        deadline: Deadline,
    ) -> Result<Self, DhtError> {
        let id = work.key().id();
        let kind = work.key().kind();
        let ranking = match &origin {
            Origin::Pin(pin) => Vec::from_iter(pin.holder),
            Origin::Client(_) | Origin::BlobRepair { .. } => members.ranking(&id, kind, OWNERS_MAX),
        };

        let awaits_owner =
            quorum.is_some_and(Quorum::awaits_offline) && members.unavailable_owners(kind).next().is_some();
        // Members are online, but none of them stores blobs.
        if work.is_put() && ranking.is_empty() && members.placement().len() > 0 && !awaits_owner {
            return Err(DhtError::Refused { why: Refusal::Full });
        }
        if let Some(quorum) = quorum {
            check_quorum(quorum, members.full_owner_count(kind).max(1))?;
        }

        let full = match kind {
            RecordKind::Blob => ranking.iter().copied().filter(|node| members.is_full(node)).collect(),
            RecordKind::Cell => BTreeSet::new(),
        };
        let owners = cx.config().owners.clamp(1, ranking.len().max(1));
        Ok(Operation {
            origin: Some(origin),
            id,
            deadline,
            ranking,
            full,
            owners,
            deferred_owners: 0,
            may_repair: kind == RecordKind::Cell || !members.is_metered(&cx.me()),
            chosen_quorum: quorum,
            attempts: Attempts::new(cx.now(), owners),
            close_at: None,
            bytes: RECORD_OVERHEAD_BYTES + work.bytes(0),
            work,
        })
    }

    pub(super) fn id(&self) -> Id {
        self.id
    }

    /// Whether the operation fetches the blob for a peer's pin, and hasn't finished.
    pub(super) fn is_for_pin(&self) -> bool {
        matches!(self.origin, Some(Origin::Pin(_)))
    }

    /// The peer whose pin waits for a blob from `holder`, if this operation fetches it.
    pub(super) fn pin_sender(&self, holder: NodeId) -> Option<NodeId> {
        match &self.origin {
            Some(Origin::Pin(pin)) if pin.holder == Some(holder) => Some(pin.from),
            _ => None,
        }
    }

    /// Whether the operation fetches a lost blob, and hasn't finished.
    pub(super) fn is_for_repair(&self) -> bool {
        matches!(self.origin, Some(Origin::BlobRepair { .. }))
    }

    pub(super) fn round_kind(&self) -> &RoundKind {
        &self.work
    }

    pub(super) fn attempts(&self) -> &Attempts {
        &self.attempts
    }

    pub(super) fn attempts_mut(&mut self) -> &mut Attempts {
        &mut self.attempts
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn deadline(&self) -> Moment {
        self.deadline.at()
    }

    /// Whether this is the put or the get of a file's chunk.
    pub(super) fn is_for_chunk(&self) -> bool {
        self.deadline.is_for_chunk()
    }

    /// Lets the traffic of the awaited members restart the timeout. Returns the deadline if it has moved.
    pub(super) fn extend_deadline(&mut self, cx: &Context) -> Option<Moment> {
        if self.is_answered() {
            return None;
        }
        for (node, sent_at) in self.attempts.possible_transfers(cx.now()) {
            self.deadline.on_progress(cx.activity().busy_until(&node, sent_at, Duration::ZERO));
        }
        self.deadline.extend(cx.now())
    }

    pub(super) fn close_at(&self) -> Option<Moment> {
        self.close_at
    }

    pub(super) fn is_answered(&self) -> bool {
        self.close_at.is_some()
    }

    pub(super) fn timers(&self) -> impl Iterator<Item = Moment> + '_ {
        self.attempts.timers().chain([self.deadline()]).chain(self.close_at)
    }

    pub(super) fn take_origin(&mut self) -> Option<Origin> {
        self.origin.take()
    }

    /// Forgets the client and its quorum, which could keep the record in memory for hours.
    pub(super) fn cancel(&mut self) {
        self.origin = None;
        self.chosen_quorum = None;
    }
}

/// Asking members.
impl Operation {
    /// Number of members that a round asks at once.
    pub(super) fn fan_out(&self) -> usize {
        match &self.work {
            // A blob is requested from one owner at a time. The next owner is asked if the first lacks the
            // blob or is late.
            RoundKind::Get { key: RecordKey::Blob(_), .. } => 1,
            RoundKind::Find { .. } => self.members_max(),
            RoundKind::Get { .. } | RoundKind::Put { .. } => self.owners - self.deferred_owners,
        }
    }

    /// Number of members that a round asks at most.
    fn members_max(&self) -> usize {
        let extra = if self.work.is_find() { FIND_EXTRA_MEMBERS } else { STAND_INS_MAX };
        self.ranking.len().min(self.owners + extra + self.full.len())
    }

    /// Sets the order in which a get of a blob asks the owners.
    pub(super) fn order_blob_owners<K: Ord>(&mut self, key: impl Fn(&NodeId) -> K) {
        if self.work.is_blob_get() {
            // The ranking is empty if no online member can own records.
            let owners = self.owners.min(self.ranking.len());
            self.ranking[..owners].sort_by_key(key);
        }
    }

    /// If a chunk's owners are far away, lets the put begin with only this node and one of them, the *first
    /// holder*. The others are *deferred* until they can fetch the chunk there (`members/distances.rs`).
    pub(super) fn defer_far_owners(&mut self, members: &Members) {
        if !self.work.is_chunk_put() {
            return;
        }
        let Some(owners) = self.ranking.get_mut(..self.owners) else { return };
        let Some(first) = members.first_holder(owners) else { return };
        let is_deferred = |node: &NodeId| *node != first && *node != members.me();
        // The first holder precedes this node, whose refusal would otherwise leave no request to wait for.
        owners.sort_by_key(|node| (is_deferred(node), *node != first));
        self.deferred_owners = owners.iter().filter(|node| is_deferred(node)).count();
    }

    /// Defers one more member, if any are deferred. Returns whether it did.
    pub(super) fn defer_stand_in(&mut self) -> bool {
        if self.deferred_owners == 0 {
            return false;
        }
        self.deferred_owners += 1;
        true
    }

    /// Records that another member has stored the chunk. Returns the number of members to ask now.
    pub(super) fn on_stored_by(&mut self, holder: NodeId) -> usize {
        if self.deferred_owners > 0 {
            self.work.set_holder(holder);
        }
        std::mem::take(&mut self.deferred_owners)
    }

    /// Adds the members that have come online to the ranking, if the quorum counts them.
    /// Returns their number.
    pub(super) fn rank_returned_members(&mut self, cx: &Context, members: &Members) -> usize {
        if self.is_answered() || self.fixed_quorum(members).is_none() {
            return 0;
        }
        let mut returned = members.ranking(&self.id, self.work.key().kind(), OWNERS_MAX);
        returned.retain(|node| !self.ranking.contains(node));
        returned.truncate(OWNERS_MAX - self.ranking.len());
        self.ranking.extend(&returned);
        self.owners = cx.config().owners.clamp(1, self.ranking.len().max(1));
        self.attempts.set_owners(self.owners);
        returned.len()
    }

    pub(super) fn next_member(&self) -> Option<NodeId> {
        // An answered put may have released its record, so it isn't sent to further members.
        if self.is_answered() && self.work.is_put() {
            return None;
        }
        self.ranking[..self.members_max()].get(self.attempts.asked_count()).copied()
    }

    /// Records that `node` is asked, and returns the index of the new attempt.
    pub(super) fn add_attempt(
        &mut self,
        cx: &Context,
        members: &Members,
        node: NodeId,
        late_at: Moment,
        is_reachable: bool,
    ) -> usize {
        // The rank isn't the node's index in `ranking`, because a get of a blob reorders the owners.
        let rank = match self.work.key().kind() {
            RecordKind::Cell => members.placement().rank(&self.id, &node),
            kind => members.ranking(&self.id, kind, OWNERS_MAX).iter().position(|other| *other == node),
        };
        let rank = rank.unwrap_or(self.ranking.len());
        let status = if is_reachable { AttemptStatus::Waiting } else { AttemptStatus::Unreachable };
        self.attempts.add(cx.now(), node, rank, late_at, status)
    }

    pub(super) fn on_answer(&mut self, cx: &Context, index: usize, answer: Answer) {
        let (status, reported_copy) = self.work.merge(self.id, answer, cx.wall());
        self.attempts.mark_answered(index, cx.now(), status, reported_copy);
        // The answers count towards the memory limit, so that concurrent reads of large cells stay bounded.
        if !self.is_answered() {
            self.bytes = self.bytes.max(self.work.bytes(self.attempts.total()));
        }
    }
}

/// Quorums.
impl Operation {
    /// The answers that the client's reply needs.
    fn quorum(&self, members: &Members) -> usize {
        self.fixed_quorum(members).unwrap_or_else(|| self.shrunk_quorum(members))
    }

    /// The size of a quorum that never shrinks. It follows the member list, so an eviction lowers `all`.
    fn fixed_quorum(&self, members: &Members) -> Option<usize> {
        self.chosen_quorum?.fixed_size(members.full_owner_count(self.work.key().kind()))
    }

    /// The quorum without the members that are offline or silent. It suffices for a round that leads to
    /// another one, so that a write stands on the members that answer even if its quorum is never met.
    fn shrunk_quorum(&self, members: &Members) -> usize {
        let awaited = self.ranking.iter().filter(|node| members.is_awaited(node)).count().max(1);
        let wanted = match self.chosen_quorum {
            Some(_) => self.fixed_quorum(members).unwrap_or(self.owners),
            None => self.majority(members),
        };
        wanted.min(awaited)
    }

    fn awaits_offline(&self) -> bool {
        self.chosen_quorum.is_some_and(Quorum::awaits_offline)
    }

    /// The answers of this round that count towards the quorum.
    fn confirmations(&self) -> usize {
        if self.work.is_put() { self.attempts.count(&AttemptStatus::Stored) } else { self.attempts.votes() }
    }

    /// The members whose answer the client still waits for. Offline ones are among them only if the
    /// quorum awaits them, and the online ones can't meet it.
    pub(super) fn awaited_members(&self, members: &Members) -> BTreeSet<NodeId> {
        let unanswered = self.attempts.unanswered_members();
        let mut awaited: BTreeSet<NodeId> = unanswered.filter(|node| members.can_own(node)).collect();
        if self.awaits_offline() && self.confirmations() + awaited.len() < self.quorum(members) {
            for node in members.unavailable_owners(self.work.key().kind()) {
                if !self.attempts.has_answered(&node) {
                    awaited.insert(node);
                }
            }
        }
        awaited
    }

    /// More than half of the owners that are online, and have room for a put.
    fn majority(&self, members: &Members) -> usize {
        let online = self.ranking.iter().filter(|node| members.can_own(node)).count();
        let refusals = self.attempts.refusals().filter(|why| self.is_lack_of_room(why)).count();
        self.owners.min(online.saturating_sub(refusals)) / 2 + 1
    }

    /// Whether a member in this state has not received the request.
    fn has_unreached(&self, members: &Members, state: MemberState) -> bool {
        self.attempts.unreachable_members().any(|(_, node)| members.has_state(&node, state))
    }

    /// Whether a refusal means that the member can't store blobs now. An error of the disk counts too,
    /// because a member learns that its disk fails only from a put, and only then announces that it has no
    /// room.
    pub(super) fn is_lack_of_room(&self, why: &Refusal) -> bool {
        self.work.key().kind() == RecordKind::Blob && matches!(why, Refusal::Full | Refusal::Disk(_))
    }

    /// Records that a member has no room for the put, which allows the operation to ask one more stand-in.
    pub(super) fn skip_full_member(&mut self, index: usize) {
        self.full.insert(self.attempts.node(index));
    }

    /// Decides the next action from the answers so far. At the deadline, the operation finishes.
    pub(super) fn advance(&mut self, cx: &Context, members: &Members, writer: &mut CellWriter) -> NextAction {
        if self.is_answered() {
            return if self.attempts.expects_answers() { NextAction::Wait } else { NextAction::Close };
        }
        let action = match &self.work {
            RoundKind::Put { .. } => self.advance_put(cx, members, writer),
            RoundKind::Get { key: RecordKey::Blob(_), found, .. } => {
                self.advance_blob_get(members, found.clone())
            }
            RoundKind::Get { .. } => self.advance_cell_get(cx, members, writer),
            // This node's own answer arrives before the other members are asked,
            // so the find must keep waiting.
            RoundKind::Find { .. } if self.next_member().is_some() || self.attempts.expects_answers() => {
                NextAction::Wait
            }
            RoundKind::Find { .. } => NextAction::Finish(Ok(Outcome::Traced)),
        };
        if cx.now() < self.deadline() || matches!(action, NextAction::Finish(_)) {
            return action;
        }
        if self.is_transferring(cx) {
            return NextAction::Finish(Err(DhtError::TooSlow));
        }
        NextAction::Finish(self.timeout_result(members))
    }

    /// Whether a chunk has reached its deadline although its bytes haven't stopped.
    fn is_transferring(&self, cx: &Context) -> bool {
        let transfers = self.attempts.possible_transfers(cx.now());
        transfers.filter_map(|(node, _)| cx.activity().last(&node)).any(|at| self.deadline.has_ignored(at))
    }

    fn advance_put(&mut self, cx: &Context, members: &Members, writer: &mut CellWriter) -> NextAction {
        let holders = self.attempts.count(&AttemptStatus::Stored);
        if holders < self.shrunk_quorum(members) {
            return self.next_without_quorum(members);
        }
        let RoundKind::Put { record, retry, siblings, .. } = &mut self.work else { return NextAction::Wait };
        let key = record.key.clone();
        let siblings = std::mem::take(siblings);
        writer.observe(cx, &siblings);
        // The owners had a value that this put hadn't seen. Repeat the put as a new write with a higher
        // timestamp, which replaces the older values.
        if let Some(edit) = retry.take()
            && let RecordKey::Cell(name) = &key
            && let Some(delta) = record.content.cell()
            && siblings.has_items_unseen_by(delta)
            && let Ok(record) = writer.write(cx, name, &siblings.without_concurrent_values(delta), &edit)
        {
            return self.start_put_round(record);
        }
        if holders < self.quorum(members) {
            return self.next_without_absent_members(members);
        }
        NextAction::Finish(Ok(Outcome::Stored { key, holders, owners: self.owners }))
    }

    fn advance_cell_get(&mut self, cx: &Context, members: &Members, writer: &mut CellWriter) -> NextAction {
        if self.attempts.votes() < self.shrunk_quorum(members) {
            return self.next_without_quorum(members);
        }
        let has_quorum = self.attempts.votes() >= self.quorum(members);
        // The get of a delete goes on with the shrunk quorum, because its put still has to meet the full one.
        let is_plain_get = matches!(self.work, RoundKind::Get { then: None, .. });
        if !has_quorum && is_plain_get {
            return self.next_without_absent_members(members);
        }

        // "Not found" is final only once all members that are on time or connecting have answered. If only a
        // minority has answered, a plain get also waits until the others answer or are declared down.
        let is_minority = self.chosen_quorum.is_none() && self.attempts.votes() < self.majority(members);
        let may_be_found = self.attempts.is_waiting() || self.has_unreached(members, MemberState::Connecting);
        let RoundKind::Get { key: RecordKey::Cell(key), then, found } = &mut self.work else {
            return NextAction::Wait;
        };
        if found.is_none() && (may_be_found || (is_minority && is_plain_get)) {
            return NextAction::Wait;
        }

        let cell = found.as_ref().and_then(|record| record.content.cell()).cloned().unwrap_or_default();
        writer.remember(self.id, &cell);
        let result = match then {
            None => Ok(Outcome::Found(found.clone().filter(|record| !record.is_tombstone()))),
            Some(delete) => match writer.write(cx, key, &cell, delete) {
                Ok(record) => return self.start_put_round(record),
                Err(why) => Err(why),
            },
        };

        let unasked = self.unasked(members, &result);
        if cx.now() < self.deadline() && self.must_wait_for(members, &unasked, has_quorum) {
            return NextAction::Wait;
        }
        NextAction::Finish(result)
    }

    /// Whether a get that has found nothing waits for the `unasked` members, which may have the record.
    fn must_wait_for(&self, members: &Members, unasked: &[NodeId], has_quorum: bool) -> bool {
        // A timeout is a few milliseconds on a LAN, so healthy owners are often late.
        for node in unasked {
            let may_answer = self.attempts.unanswered_requests_to(*node).next().is_some();
            if may_answer && members.is_awaited(node) {
                return true;
            }
        }
        // Only a delete gets here without its quorum. Its client may have asked to wait for offline members.
        !unasked.is_empty() && !has_quorum && self.awaits_offline()
    }

    fn advance_blob_get(&self, members: &Members, found: Option<Record>) -> NextAction {
        // A blob never changes, and its hash has been checked, so one copy is enough.
        if found.is_some() {
            return NextAction::Finish(Ok(Outcome::Found(found)));
        }

        if self.attempts.is_waiting() {
            return NextAction::Wait;
        }
        // The pin's sender has the bytes, so a late holder isn't awaited.
        if self.is_for_pin() {
            return NextAction::Finish(Ok(Outcome::Found(None)));
        }

        if self.next_member().is_some() {
            return NextAction::AskAnother;
        }
        // Such a member may have the blob, and will soon be either connected or down. A member that is
        // alive has no connection after this machine's sleep, for example.
        let online_states = [MemberState::Connecting, MemberState::Alive, MemberState::Suspect];
        if online_states.into_iter().any(|state| self.has_unreached(members, state)) {
            return NextAction::Wait;
        }

        let answers = self.attempts.answers();
        let have_all_answered = answers == self.attempts.asked_count();
        let have_others_failed = answers > 0 && !self.attempts.expects_answers();
        if have_all_answered || have_others_failed {
            return NextAction::Finish(Ok(Outcome::Found(None)));
        }
        self.next_without_quorum(members)
    }

    fn start_put_round(&mut self, record: Record) -> NextAction {
        self.attempts.start_round();
        self.work = RoundKind::put(record, None);
        NextAction::NewRound
    }

    /// Waits for more answers, asks a stand-in, or fails after a refusal.
    fn next_without_quorum(&self, members: &Members) -> NextAction {
        if self.attempts.expects_answers() {
            return NextAction::Wait;
        }
        if self.next_member().is_some() {
            return NextAction::AskAnother;
        }
        // Without a refusal, an unreachable member may still connect before the deadline.
        let Some(why) = self.attempts.first_refusal() else { return NextAction::Wait };
        let possible = self.confirmations() + self.awaited_members(members).len();
        match self.fixed_quorum(members) {
            Some(needed) if needed <= possible => NextAction::Wait,
            _ => NextAction::Finish(Err(DhtError::Refused { why })),
        }
    }

    /// The action once only offline or silent members are missing from a quorum that never shrinks.
    fn next_without_absent_members(&self, members: &Members) -> NextAction {
        let possible = self.confirmations() + self.awaited_members(members).len();
        if possible < self.quorum(members) && !self.awaits_offline() && self.next_member().is_none() {
            return NextAction::Finish(self.timeout_result(members));
        }
        self.next_without_quorum(members)
    }

    /// The result at the deadline, without a quorum.
    fn timeout_result(&self, members: &Members) -> Result<Outcome, DhtError> {
        let (answered, needed) = match &self.work {
            RoundKind::Find { .. } => return Ok(Outcome::Traced),
            RoundKind::Put { .. } | RoundKind::Get { key: RecordKey::Cell(_), .. } => {
                (self.confirmations(), self.quorum(members))
            }
            RoundKind::Get { key: RecordKey::Blob(_), .. } => {
                (self.attempts.answers(), self.attempts.asked_count())
            }
        };
        Err(DhtError::Timeout { answered, needed })
    }
}

/// The operation's result.
impl Operation {
    /// Marks the operation as answered, and returns the reply.
    pub(super) fn finish(
        &mut self,
        members: &Members,
        result: Result<Outcome, DhtError>,
        close_at: Moment,
    ) -> Reply {
        let unasked = self.unasked(members, &result);
        self.close_at = Some(close_at);
        if let RoundKind::Put { record, .. } = &mut self.work
            && !self.attempts.has_unanswered_pin()
        {
            // Release the record: late answers only matter for the round-trip times.
            record.content = Content::Cell(Cell::new());
            self.bytes = 0;
        }
        self.mark_stale_owners();
        Reply { result, trace: self.attempts.trace().cloned().collect(), unasked }
    }

    /// If `result` says "not found", returns the members that may have the record and haven't answered.
    fn unasked(&self, members: &Members, result: &Result<Outcome, DhtError>) -> Vec<NodeId> {
        let is_miss = match result {
            Ok(Outcome::Found(found)) => found.is_none(),
            Ok(Outcome::Traced) => self.attempts.count(&AttemptStatus::HasRecord) == 0,
            Err(DhtError::Cell(CellError::NoSuchRecord)) => true,
            _ => false,
        };
        if !is_miss {
            return Vec::new();
        }
        // An owner that is on time wasn't needed: a quorum has already returned a tombstone.
        let unasked: BTreeSet<NodeId> =
            self.attempts.failed_owners().chain(members.unavailable_members()).collect();
        unasked.into_iter().collect()
    }

    fn mark_stale_owners(&mut self) {
        if let RoundKind::Get { found: Some(found), .. } = &self.work {
            self.attempts.mark_stale_owners(&ReportedCopy::of(found));
        }
    }

    /// Returns the merged record of a get and the owners that lack it; `None` if no owner needs a repair.
    pub(super) fn into_read_repair(mut self) -> Option<(Record, Vec<NodeId>)> {
        self.mark_stale_owners();
        let RoundKind::Get { found: Some(record), .. } = self.work else { return None };
        let mut stale = Vec::new();
        for attempt in self.attempts.trace() {
            if attempt.status == AttemptStatus::Stale && !self.full.contains(&attempt.node) {
                stale.push(attempt.node);
            }
        }
        if !self.may_repair || stale.is_empty() {
            return None;
        }
        Some((record, stale))
    }
}

/// Refuses a chosen quorum that this many owners can never meet, and a quorum of none.
fn check_quorum(quorum: Quorum, owners: usize) -> Result<(), DhtError> {
    match quorum.fixed_size(owners) {
        Some(asked) if asked > owners || asked == 0 => Err(DhtError::Quorum { asked, owners }),
        _ => Ok(()),
    }
}
