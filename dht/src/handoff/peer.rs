//! What the [handoff](super) knows about one other member, and where the handoff to that member stands.
//!
//! For example, ada finds that bob's digest sum differs from hers, and queues him. His session starts once
//! fewer than four are running. If his disk then refuses a record, she backs off, and later starts a new one.
//!
//! ```text
//!          queue              start               back_off
//!   Idle ────────► Queued ────────────► Running ───────────► BackedOff
//!    ▲              │ ▲                  │                       │
//!    ├─── dequeue ──┘ │                  │                       │
//!    └────────────────┼── end_session ───┘                       │
//!                     └───────────────── end_backoff ────────────┘
//! ```
//!
//! A member can also be queued during its session or its back-off, because the records may change meanwhile.
//! It is then `Queued` when that state ends, and otherwise `Idle`. A paused session is `Running`, and keeps
//! its place, because other sessions may wait for it.

use super::pause::PauseRequests;
use super::session::{FinishedSession, Session};
use crate::context::Context;
use crate::distance::Id;
use crate::event::Event;
use crate::io::PausedPeers;
use crate::members::Members;
use crate::owner::Store;
use chinwag_base::limits::OFFER_RECORDS_MAX;
use chinwag_base::{Moment, NodeId};
use std::collections::BTreeSet;
use std::time::Duration;

#[derive(Debug, Default)]
pub(super) struct HandoffPeer {
    state: State,
    /// Whether the member owns a record of this node, or has owned one since the last recount.
    is_owner: bool,
    /// When to compare again, if the member's digest sum differs from this node's.
    recheck_at: Option<Moment>,
    /// If the member is full, the blobs that it has offered in another version than ours. It has room for
    /// those.
    differing_blobs: BTreeSet<Id>,
    /// The last session that has finished since the owners changed.
    finished: Option<FinishedSession>,
    transferred: Option<Transferred>,
    pause_requests: PauseRequests,
}

#[derive(Debug, Default)]
enum State {
    #[default]
    Idle,
    /// The member waits for a session.
    Queued,
    Running {
        session: Box<Session>,
        is_queued: bool,
    },
    /// The member accepts no records for now, so no session starts before `until`.
    BackedOff {
        until: Moment,
        is_queued: bool,
    },
}

/// The records that the member has acknowledged, and that no event has reported yet.
#[derive(Debug)]
struct Transferred {
    records: usize,
    bytes: usize,
    began: Moment,
    after: Duration,
}

/// The transitions. Each does nothing in a state that it doesn't apply to.
impl HandoffPeer {
    /// Asks for a session, which starts after the running one or the back-off.
    pub(super) fn queue(&mut self) {
        match &mut self.state {
            State::Idle | State::Queued => self.state = State::Queued,
            State::Running { is_queued, .. } | State::BackedOff { is_queued, .. } => *is_queued = true,
        }
    }

    pub(super) fn dequeue(&mut self) {
        match &mut self.state {
            State::Idle | State::Queued => self.state = State::Idle,
            State::Running { is_queued, .. } | State::BackedOff { is_queued, .. } => *is_queued = false,
        }
    }

    /// Starts the session of this member, whose id is `id`.
    pub(super) fn start(&mut self, id: NodeId, now: Moment) {
        if self.can_start() {
            let session = Session::new(id, std::mem::take(&mut self.differing_blobs), now);
            self.state = State::Running { session: Box::new(session), is_queued: false };
        }
    }

    /// Pauses the session before its next blob if either side asks for that, and otherwise resumes it.
    pub(super) fn pause_or_resume(
        &mut self,
        cx: &mut Context,
        members: &Members,
        store: &Store,
        id: NodeId,
        paused: &PausedPeers,
    ) {
        let State::Running { session, .. } = &mut self.state else { return };
        let is_paused_here = paused.contains(&id);
        if members.is_leaving() || !(is_paused_here || self.pause_requests.is_requested_by_peer()) {
            session.resume(cx.now());
        } else if !session.is_paused() && session.has_blobs_to_send(store) {
            session.pause(cx.now());
            cx.event(Event::HandoffPaused { to: id, by: if is_paused_here { cx.me() } else { id } });
        }
    }

    /// Drops the session without a result.
    pub(super) fn end_session(&mut self) {
        if self.is_running() {
            self.state = self.queued_or_idle();
        }
    }

    /// Ends the session, and keeps its result.
    pub(super) fn finish_session(&mut self) {
        if let Some(session) = self.session() {
            self.finished = Some(session.finish());
            self.end_session();
        }
    }

    /// Drops the session, if any. The member stays queued, so that the handoff resumes at `until` and doesn't
    /// depend on a later comparison.
    pub(super) fn back_off(&mut self, until: Moment) {
        self.state = State::BackedOff { until, is_queued: true };
    }

    pub(super) fn end_backoff(&mut self) {
        if matches!(self.state, State::BackedOff { .. }) {
            self.state = self.queued_or_idle();
        }
    }

    /// Ends a session that makes no progress, or a back-off that is over.
    pub(super) fn on_tick(&mut self, cx: &Context) {
        match &self.state {
            State::Running { session, .. } if session.times_out_at(cx).is_some_and(|at| at <= cx.now()) => {
                self.end_session()
            }
            State::BackedOff { until, .. } if *until <= cx.now() => self.end_backoff(),
            State::Idle | State::Queued | State::Running { .. } | State::BackedOff { .. } => {}
        }
    }

    pub(super) fn on_disconnected(&mut self) {
        self.end_session();
        self.recheck_at = None;
        self.differing_blobs.clear();
        self.pause_requests = PauseRequests::default();
    }

    fn queued_or_idle(&self) -> State {
        if self.is_queued() { State::Queued } else { State::Idle }
    }
}

/// Reading the state.
impl HandoffPeer {
    pub(super) fn is_queued(&self) -> bool {
        match self.state {
            State::Idle => false,
            State::Queued => true,
            State::Running { is_queued, .. } | State::BackedOff { is_queued, .. } => is_queued,
        }
    }

    /// Whether the member is queued, and has neither a session nor a back-off.
    pub(super) fn can_start(&self) -> bool {
        matches!(self.state, State::Queued)
    }

    pub(super) fn is_running(&self) -> bool {
        self.session().is_some()
    }

    pub(super) fn session(&self) -> Option<&Session> {
        let State::Running { session, .. } = &self.state else { return None };
        Some(session)
    }

    pub(super) fn session_mut(&mut self) -> Option<&mut Session> {
        let State::Running { session, .. } = &mut self.state else { return None };
        Some(session)
    }

    /// When the session times out, the back-off of a queued member ends, or a message is due.
    pub(super) fn next_deadline(&self, cx: &Context, id: &NodeId) -> Option<Moment> {
        let state_ends_at = match &self.state {
            State::Running { session, .. } => session.times_out_at(cx),
            State::BackedOff { until, is_queued } => is_queued.then_some(*until),
            State::Idle | State::Queued => None,
        };
        Moment::earliest(&[state_ends_at, self.recheck_at, self.pause_requests.next_deadline(cx, id)])
    }

    /// Whether nothing is known about the member, so that this struct can be dropped.
    pub(super) fn is_empty(&self) -> bool {
        let HandoffPeer {
            state,
            is_owner,
            recheck_at,
            differing_blobs,
            finished,
            transferred,
            pause_requests,
        } = self;
        matches!(state, State::Idle)
            && !is_owner
            && recheck_at.is_none()
            && differing_blobs.is_empty()
            && finished.is_none()
            && transferred.is_none()
            && *pause_requests == PauseRequests::default()
    }
}

/// What is known about the member in any state.
impl HandoffPeer {
    pub(super) fn is_owner(&self) -> bool {
        self.is_owner
    }

    pub(super) fn set_owner(&mut self, is_owner: bool) {
        self.is_owner = is_owner;
    }

    pub(super) fn plan_recheck(&mut self, at: Moment) {
        self.recheck_at = Some(at);
    }

    /// Returns whether a recheck was planned.
    pub(super) fn cancel_recheck(&mut self) -> bool {
        self.recheck_at.take().is_some()
    }

    pub(super) fn is_recheck_due(&self, now: Moment) -> bool {
        self.recheck_at.is_some_and(|at| at <= now)
    }

    /// Notes blobs for the next session, at most as many as fit one offer.
    pub(super) fn add_differing_blobs(&mut self, ids: impl Iterator<Item = Id>) {
        let room = OFFER_RECORDS_MAX - self.differing_blobs.len();
        self.differing_blobs.extend(ids.take(room));
    }

    pub(super) fn pause_requests(&self) -> &PauseRequests {
        &self.pause_requests
    }

    pub(super) fn pause_requests_mut(&mut self) -> &mut PauseRequests {
        &mut self.pause_requests
    }

    pub(super) fn finished(&self) -> Option<&FinishedSession> {
        self.finished.as_ref()
    }

    pub(super) fn forget_finished(&mut self) {
        self.finished = None;
    }

    /// Counts a record of the running session that the member has stored.
    pub(super) fn count_transferred(&mut self, now: Moment, bytes: usize) {
        let Some(began) = self.session().map(Session::began) else { return };
        let first = Transferred { records: 0, bytes: 0, began, after: Duration::ZERO };
        let sum = self.transferred.get_or_insert(first);
        sum.records += 1;
        sum.bytes += bytes;
        sum.after = now.since(sum.began);
    }

    pub(super) fn transferred_records(&self) -> usize {
        self.transferred.as_ref().map_or(0, |sum| sum.records)
    }

    /// Reports the records that this member, `to`, has stored, once its session has ended or was interrupted.
    pub(super) fn report_ended_session(&mut self, cx: &mut Context, to: NodeId) {
        if !self.is_running()
            && let Some(Transferred { records, bytes, after, .. }) = self.transferred.take()
        {
            cx.event(Event::HandedOff { to, records, bytes, after });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::node;

    fn running() -> HandoffPeer {
        let mut peer = HandoffPeer::default();
        peer.queue();
        peer.start(node(1), Moment::ZERO);
        peer
    }

    #[test]
    fn a_member_that_is_queued_during_its_session_gets_another_one_afterwards() {
        let mut peer = running();
        peer.queue();
        assert!(peer.is_running() && !peer.can_start());

        peer.finish_session();
        assert!(peer.can_start() && peer.finished().is_some());
    }

    #[test]
    fn an_interrupted_session_leaves_nothing_behind() {
        let mut peer = running();
        peer.plan_recheck(Moment::ZERO);
        peer.on_disconnected();
        assert!(peer.is_empty());
    }

    #[test]
    fn a_back_off_outlasts_the_place_in_the_queue() {
        let mut peer = running();
        peer.back_off(Moment::from_millis(30_000));
        peer.dequeue();
        peer.queue();
        assert!(peer.is_queued() && !peer.can_start());

        peer.end_backoff();
        assert!(peer.can_start());
    }
}
