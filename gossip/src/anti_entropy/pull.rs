//! Fetching the writes that this node lacks from the logs of its peers.
//!
//! Suppose that cleo returns, and that ada and bob both have the writes that she lacks. They would answer
//! with the same bundles (see the [terms](crate#terms)), so cleo asks only ada, who then has the *turn*. Each
//! request carries cleo's clock, and each answer a *chunk* of the peer's log. After two seconds the turn
//! passes to bob, so that a slow peer can't delay cleo for long:
//!
//! ```text
//! to ada   Want { clock, position: 0 }     ->   Bundles { .., next: Some(731) }   as many as fit a chunk
//! to ada   Want { clock, position: 731 }   ->   Bundles { .., next: Some(950) }
//! to bob   Want { clock, position: 0 }     ->   Bundles { .., next: None }        the end of his log
//! ```
//!
//! A member logs a write only after all writes that it follows. So a node that reads one peer's log from the
//! start, and skips only what it has already, applies the writes in an order in which they can have happened
//! (Petersen et al., *Flexible update propagation for weakly consistent replication*, SOSP 1997, section 3).
//!
//! # Which peer is asked
//!
//! [`Pull::plan`] applies these rules in this order:
//!
//! 1. **The disk comes first.** No peer is asked while the queue for the disk is half full, or the disk
//!    refuses writes. If that queue was dropped, the requests also *pause* for a second.
//! 2. **One answer is on its way at a time.** A second peer is asked for the same bytes only when the answer
//!    is *overdue* (`pacing`). The late answer is still taken, even after its request has timed out.
//! 3. **A peer is skipped if its answer would be useless.** That is so if
//!    - it is in back-off, for example because it didn't deliver the writes that it had claimed;
//!    - its log is *cut*: the peer has dropped a write that this node still lacks;
//!    - this node has just joined, and that log may have values that were deleted before (`joining`);
//!    - it has no missing write, apart from those that the replica has refused recently (`backoff`);
//!    - the missing write is probably on its way as a push (`suppression`).
//! 4. **A peer keeps the turn for `turn_timeout`.** So a quick peer sends many chunks in its turn, and a slow
//!    one few.
//! 5. **Then the turn passes to a random peer.** Online peers are preferred, then those that haven't been
//!    slow, and then those that didn't have the last turn.
//! 6. **A cut log is the last resort**, after the other logs and a state transfer (`cut_logs`).
//!
//! There is one way around the turns. A write is *urgent* if a pushed bundle waits for it (`held`).
//! [`Pull::request_urgently`] asks that bundle's sender at once, unless rule 1 forbids it or an answer is
//! already arriving.
//!
//! Each rule has a scenario that fails without it, most of them in `turns.rs`, `urgent.rs`, `cut_logs.rs` and
//! `slow_links.rs` of the crate's tests.

mod backoff;
mod cut_logs;
mod joining;
mod requests;
mod server;
mod suppression;

pub(crate) use server::{answer_want, latest_bundles};

use crate::backlog::Backlog;
use crate::context::Context;
use crate::state::State;
use backoff::RefusedDots;
use chinwag_base::limits::URGENT_REQUESTS_MAX;
use chinwag_base::{Moment, NodeId, ReplicaId};
use chinwag_crdt::{Bundle, Clock, Dot};
use requests::Request;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use suppression::FetchSuppression;

/// Delay before the bundles of a dropped queue are requested again, because the cause may still be there.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The time for which an open request counts towards [`URGENT_REQUESTS_MAX`], about a long round trip.
const URGENT_ANSWER_TIME: Duration = Duration::from_millis(150);

/// The peers that may have missing writes, the open requests, and the dots in back-off.
#[derive(Debug)]
pub(crate) struct Pull {
    /// The peers that may have missing writes. Sending a request takes its peer out of this map.
    sources: BTreeMap<NodeId, Source>,
    /// While this node is a newcomer, the first whole clock that each connected peer has reported.
    first_clocks: BTreeMap<NodeId, Clock>,
    turn: Option<Turn>,
    /// At most one request is open to each peer.
    requests: BTreeMap<NodeId, Request>,
    next_number: u32,
    /// The number of each peer's oldest abandoned request whose answer may still arrive.
    abandoned: BTreeMap<NodeId, u32>,
    /// When the fetch began, if its last answer has announced a further chunk.
    long_fetch_began: Option<Moment>,
    /// The end of the last state transfer, apart from a single aborted one.
    transferred_at: Option<Moment>,
    was_transfer_aborted: bool,
    suppression: FetchSuppression,
    refused: RefusedDots,
    /// After the queue for the disk was dropped, no request is sent until this time.
    paused_until: Option<Moment>,
    /// Whether something has happened since the last [`Pull::plan`] that may allow another request.
    is_due: bool,
}

/// How far the fetch from one peer has come.
#[derive(Debug, Clone, Copy)]
enum Source {
    /// The peer is asked if its known clock covers a missing write.
    Reported,
    /// The peer is asked in any case. This node has the bundles of its log up to `position`. With
    /// `accepts_gaps`, it takes what is left in a cut log.
    Reading { position: u64, accepts_gaps: bool },
    /// The peer has the missing write `dot`, but no longer in its log. So a state transfer is needed, unless
    /// another log has that write.
    Cut { dot: Dot, since: Moment },
    /// Like `Cut`, but a state transfer from this peer has failed.
    CutWithoutCells { dot: Dot },
}

const FROM_THE_START: Source = Source::Reading { position: 0, accepts_gaps: false };

#[derive(Debug, Clone, Copy)]
struct Turn {
    peer: NodeId,
    began: Moment,
    progress: Progress,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Progress {
    /// The missing writes seem to fit one chunk.
    Short,
    /// The fetch takes several chunks, so this node is catching up.
    Long,
    /// The answer is late, so any other peer may take the turn.
    Overdue,
}

/// The result of handling a peer's answer to a request for entries.
#[derive(Debug)]
pub(crate) enum ChunkOutcome {
    /// The chunk was unsolicited, or its request has claimed writes that were dropped since.
    Ignored,
    /// The fetched bundles, in the order in which they must be applied.
    Entries(Vec<Arc<Bundle>>),
    /// The answer had nothing new, although the peer claims to have missing writes.
    Undelivered,
}

impl Pull {
    pub(crate) fn new() -> Self {
        Pull {
            sources: BTreeMap::new(),
            first_clocks: BTreeMap::new(),
            turn: None,
            requests: BTreeMap::new(),
            next_number: 1,
            abandoned: BTreeMap::new(),
            long_fetch_began: None,
            transferred_at: None,
            was_transfer_aborted: false,
            suppression: FetchSuppression::default(),
            refused: RefusedDots::default(),
            paused_until: None,
            is_due: false,
        }
    }

    pub(crate) fn next_deadline(&self, cx: &Context) -> Option<Moment> {
        let timeouts = self.requests.iter().map(|(peer, request)| request.timeout(cx, peer));
        let overdue_at = match self.turn {
            Some(turn) if turn.progress != Progress::Overdue => self.overdue_at(cx, turn.peer),
            _ => None,
        };
        Moment::earliest(&[timeouts.min(), overdue_at, self.paused_until, self.suppression.next_deadline()])
    }

    pub(crate) fn has_open_requests(&self) -> bool {
        !self.requests.is_empty()
    }

    /// Whether a fetch of more than one chunk is making progress.
    pub(crate) fn is_catching_up(&self) -> bool {
        self.turn.is_some_and(|turn| turn.progress == Progress::Long)
    }

    /// Whether this node is catching up, or bytes arrive from the peer that has the turn.
    pub(crate) fn is_receiving(&self) -> bool {
        let Some(turn) = self.turn else { return false };
        match turn.progress {
            Progress::Short => self.requests.get(&turn.peer).is_some_and(Request::has_answer_begun),
            Progress::Long => true,
            Progress::Overdue => false,
        }
    }

    /// The start of the running fetch for which a held bundle from `sender` has to wait.
    pub(crate) fn fetching_since(&self, sender: NodeId) -> Option<Moment> {
        let sent_at = |peer: NodeId| self.requests.get(&peer).map(Request::sent_at);
        match self.turn {
            Some(turn) if self.is_receiving() => {
                Moment::earliest(&[self.long_fetch_began, sent_at(turn.peer), sent_at(sender)])
            }
            _ => sent_at(sender),
        }
    }

    pub(crate) fn is_refused(&self, dot: Dot) -> bool {
        self.refused.contains(dot)
    }

    /// A write that `clock` covers and that is worth requesting.
    pub(crate) fn first_missing(&self, clock: &Clock, state: &State, backlog: Backlog<'_>) -> Option<Dot> {
        let [lasting, early] = self.refused.sets();
        state.first_missing(clock, &[backlog.dots, lasting, early])
    }

    /// Whether writes that `id` has reported are still to be fetched, or wait for the disk.
    ///
    /// This runs for each open exchange at each input. So it remembers a `writer` of such writes, and compares the
    /// whole clocks only when that one has no more.
    pub(crate) fn awaits_writes_of(
        &self,
        id: NodeId,
        writer: &mut Option<ReplicaId>,
        state: &State,
        backlog: Backlog<'_>,
    ) -> bool {
        let Some(peer) = state.peers().get(&id) else { return false };
        let known = peer.known_clock();
        let is_queued = backlog.dots.iter().any(|(writer, first, _)| known.covers(Dot::new(writer, first)));
        if is_queued || self.requests.contains_key(&id) {
            return true;
        }
        if !self.sources.contains_key(&id) {
            return false;
        }
        let of_writer = writer.and_then(|writer| self.first_missing(&known.only([writer]), state, backlog));
        *writer = of_writer.or_else(|| self.first_missing(known, state, backlog)).map(|dot| dot.replica);
        writer.is_some()
    }

    #[cfg(test)]
    pub(crate) fn last_request_number(&self) -> u32 {
        self.next_number - 1
    }
}

/// Choosing the peer to ask. The module's documentation explains the rules.
impl Pull {
    /// Sends the next request for missing writes, if one may be sent now.
    pub(crate) fn plan(&mut self, cx: &mut Context, state: &State, backlog: Backlog<'_>) {
        // Rule 1: the disk would not take the answer.
        if !self.is_due || !self.can_store_answer(backlog) {
            return;
        }
        self.is_due = false;

        // Rule 2: another peer would send the same bytes.
        if let Some(turn) = self.turn
            && self.requests.contains_key(&turn.peer)
            && turn.progress != Progress::Overdue
        {
            return;
        }

        // Rules 3 and 4: the peer that has the turn goes on, while it has time and missing writes.
        if let Some(turn) = self.turn
            && cx.now() < turn.began + cx.config().turn_timeout
            && self.is_worth_asking(cx, turn.peer, state, backlog)
        {
            return self.request_in_turn(cx, state, backlog, turn.peer, turn.began);
        }

        // Rules 3 and 5: a new turn begins, because another peer may be quicker or have other writes.
        let candidates = self.candidates_for_turn(cx, state);
        for &peer in &candidates {
            if self.is_worth_asking(cx, peer, state, backlog) {
                return self.request_in_turn(cx, state, backlog, peer, cx.now());
            }
        }

        // Rule 6: writes out of order are better than none.
        if let Some(peer) = self.accept_cut_log(state, &candidates) {
            return self.request_in_turn(cx, state, backlog, peer, cx.now());
        }

        // No peer can be asked. The fetch is over, unless a late answer continues it.
        self.turn = None;
        if !self.has_open_requests() {
            self.long_fetch_began = None;
        }
    }

    fn can_store_answer(&self, backlog: Backlog<'_>) -> bool {
        backlog.has_room && !self.is_paused()
    }

    /// Whether the log of the peer `id` may have missing writes, and the peer may be asked now. Forgets a
    /// source that has none.
    fn is_worth_asking(&mut self, cx: &Context, id: NodeId, state: &State, backlog: Backlog<'_>) -> bool {
        if !self.may_ask(id, state, backlog) {
            return false;
        }
        let Some(source) = self.sources.get(&id) else { return false };
        let Some(peer) = state.peers().get(&id) else { return false };

        // The peer's log may have more than its known clock shows.
        if matches!(source, Source::Reading { .. }) {
            return true;
        }

        let Some(missing) = self.first_missing(peer.known_clock(), state, backlog) else {
            self.sources.remove(&id);
            return false;
        };
        !self.suppression.postpones(missing.replica.node, cx.now())
    }

    /// The part of rule 3 that holds for an urgent request too.
    fn may_ask(&self, id: NodeId, state: &State, backlog: Backlog<'_>) -> bool {
        if self.requests.contains_key(&id)
            || state.is_backed_off(id)
            || self.may_predate_join(id, state, backlog)
        {
            return false;
        }
        match self.sources.get(&id) {
            // Once another peer has delivered that write, this log may have all the rest.
            Some(Source::Cut { dot, .. } | Source::CutWithoutCells { dot }) => state.has(*dot, backlog),
            Some(Source::Reported | Source::Reading { .. }) | None => true,
        }
    }

    /// All sources, in the order in which they are offered the next turn.
    fn candidates_for_turn(&self, cx: &mut Context, state: &State) -> Vec<NodeId> {
        let mut peers: Vec<NodeId> = self.sources.keys().copied().collect();
        if peers.is_empty() {
            return peers;
        }

        // With a fixed order, two far peers could pass the turn to each other while a near one is idle.
        let first = cx.random(peers.len());
        peers.rotate_left(first);

        // `false` sorts first. The sort is stable, so equal peers keep their random order.
        peers.sort_by_key(|&peer| {
            let is_offline = !state.is_alive(peer);
            let is_slow = cx.pacing().is_slow(peer, cx.now());
            let had_last_turn = self.turn.is_some_and(|turn| turn.peer == peer);
            (is_offline, is_slow, had_last_turn)
        });
        peers
    }

    /// Asks `peer` for its next chunk, in a turn that `began` now or earlier.
    fn request_in_turn(
        &mut self,
        cx: &mut Context,
        state: &State,
        backlog: Backlog<'_>,
        peer: NodeId,
        began: Moment,
    ) {
        // This request repeats an overdue one. If this node's own link is the cause, a third would not help.
        if let Some(turn) = self.turn
            && self.requests.contains_key(&turn.peer)
            && turn.progress == Progress::Overdue
        {
            let now = cx.now();
            cx.pacing_mut().on_congestion(now);
        }

        self.request(cx, state, backlog, peer);
        let progress = if self.is_long_fetch(peer, state) { Progress::Long } else { Progress::Short };
        self.turn = Some(Turn { peer, began, progress });
    }
}

/// Urgent requests and timers.
impl Pull {
    /// Asks the peer `from` without waiting for a turn, if that is of use now.
    pub(crate) fn request_urgently(
        &mut self,
        cx: &mut Context,
        state: &State,
        backlog: Backlog<'_>,
        from: NodeId,
    ) {
        // During a long fetch, every pushed write arrives before those that it follows. Each peer would
        // answer with the chunk that is already on its way, so this peer is only noted for a later turn.
        if self.is_receiving() {
            return self.read_log_of(from);
        }

        if !self.can_store_answer(backlog) || !self.may_ask(from, state, backlog) {
            return;
        }

        // One lost write makes many peers' bundles wait, and the first answer usually releases them all.
        let is_recent = |request: &&Request| cx.now() < request.sent_at() + URGENT_ANSWER_TIME;
        if self.requests.values().filter(is_recent).count() < URGENT_REQUESTS_MAX {
            self.request(cx, state, backlog, from);
        }
    }

    /// Records that the first `bytes` of a frame from `peer` have arrived.
    pub(crate) fn on_partial_frame(&mut self, cx: &Context, peer: NodeId, bytes: usize) {
        let Some(request) = self.requests.get_mut(&peer) else { return };
        request.on_partial_answer(bytes, cx.now());

        // An urgent or a late answer takes a free turn, so that no other peer is asked for the same bytes.
        if self.turn.is_none() && cx.now() < request.overdue_at(cx, peer) {
            let progress = if self.long_fetch_began.is_some() { Progress::Long } else { Progress::Short };
            self.turn = Some(Turn { peer, began: request.sent_at(), progress });
        }
    }

    /// When the answer of `peer` is so late that another peer may take the turn.
    fn overdue_at(&self, cx: &Context, peer: NodeId) -> Option<Moment> {
        Some(self.requests.get(&peer)?.overdue_at(cx, peer))
    }

    /// Handles the timers. Returns the peers whose request has timed out.
    pub(crate) fn on_tick(&mut self, cx: &mut Context) -> Vec<NodeId> {
        self.is_due = true;
        if self.paused_until.is_some_and(|until| until <= cx.now()) {
            self.paused_until = None;
        }
        self.suppression.on_tick(cx.now());
        self.refused.expire(cx.now());

        let overdue_at = self.turn.and_then(|turn| self.overdue_at(cx, turn.peer));
        if let Some(turn) = &mut self.turn
            && overdue_at.is_some_and(|at| at <= cx.now())
        {
            turn.progress = Progress::Overdue;
        }

        let mut timed_out = Vec::new();
        for (peer, request) in &self.requests {
            if request.timeout(cx, peer) <= cx.now() {
                let now = cx.now();
                cx.pacing_mut().on_request_ended(*peer, request.sent_at(), now, false);
                timed_out.push(*peer);
            }
        }
        timed_out
    }
}

/// Notifications about peers and the disk.
impl Pull {
    /// Marks `peer` as a possible source of missing entries, after it has reported its clock.
    pub(crate) fn on_clock_report(&mut self, state: &State, peer: NodeId) {
        self.note_first_clock(state, peer);
        self.sources.entry(peer).or_insert(Source::Reported);
        self.is_due = true;
    }

    pub(crate) fn on_push_in_order(&mut self, author: NodeId, now: Moment) {
        self.suppression.on_push_in_order(author, now);
    }

    pub(crate) fn on_pause_ended(&mut self, now: Moment) {
        self.suppression.on_pause_ended(now);
    }

    pub(crate) fn is_closing_gap(&self, now: Moment) -> bool {
        self.suppression.is_closing_gap(now)
    }

    /// Stops reading the logs once the gap after a pause is closed, because the pushes bring the rest.
    pub(crate) fn on_held_released(&mut self, author: NodeId, now: Moment) {
        self.suppression.on_push_in_order(author, now);
        if !self.is_closing_gap(now) {
            return;
        }
        for source in self.sources.values_mut() {
            if matches!(source, Source::Reading { accepts_gaps: false, .. }) {
                *source = Source::Reported;
            }
        }
    }

    /// Starts anew with a peer on a new connection. If a log was cut, this peer's log is tried too.
    pub(crate) fn on_peer_connected(&mut self, peer: NodeId) {
        self.abandon(peer);
        if self.has_cut_source() {
            self.read_log_of(peer);
        }
    }

    /// Gives `peer` a turn soon, even if it isn't known to have missing writes.
    pub(crate) fn read_log_of(&mut self, peer: NodeId) {
        let is_unread = matches!(self.sources.get(&peer), None | Some(Source::Reported));
        if is_unread && !self.requests.contains_key(&peer) {
            self.sources.insert(peer, FROM_THE_START);
        }
    }

    /// Makes the next call of [`Pull::plan`] look for a peer to ask.
    pub(crate) fn mark_planning_due(&mut self) {
        self.is_due = true;
    }

    /// Drops the open request to `peer` and the position in its log, and sends no more requests before the
    /// peer's next report. Returns whether a request was open.
    pub(crate) fn abandon(&mut self, peer: NodeId) -> bool {
        self.sources.remove(&peer);
        if self.turn.is_some_and(|turn| turn.peer == peer) {
            self.turn = None;
        }
        self.is_due = true;
        let Some(request) = self.requests.remove(&peer) else { return false };
        self.abandoned.entry(peer).or_insert(request.number());
        true
    }

    /// Like [`Pull::abandon`], when no answer can arrive any more.
    pub(crate) fn on_peer_disconnected(&mut self, peer: NodeId) -> bool {
        let had_request = self.abandon(peer);
        self.abandoned.remove(&peer);
        self.first_clocks.remove(&peer);
        had_request
    }

    /// Puts the dot of an entry that the replica refused into back-off,
    /// so that it isn't requested again for a while.
    pub(crate) fn back_off_refused_dot(&mut self, dot: Dot, why: &chinwag_crdt::Refusal, now: Moment) {
        self.refused.insert(dot, why, now);
    }

    /// Forgets the position in the log of `peer`, because bundles from it were dropped.
    pub(crate) fn on_bundles_dropped(&mut self, peer: NodeId) {
        self.sources.insert(peer, FROM_THE_START);
        self.is_due = true;
    }

    /// Starts anew after `RETRY_DELAY`, because the queued bundles were dropped, as after a failed commit.
    /// The open requests and the positions have claimed those bundles, so the answers would skip them.
    pub(crate) fn on_queue_dropped(&mut self, now: Moment, state: &State) {
        self.requests.clear();
        self.abandoned.clear();
        self.turn = None;
        self.reconsider_all_peers(state);
        self.paused_until = Some(now + RETRY_DELAY);
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.paused_until.is_some()
    }

    pub(crate) fn on_transfer_completed(&mut self, now: Moment, state: &State) {
        self.transferred_at = Some(now);
        self.was_transfer_aborted = false;
        self.on_transfer_ended(state);
    }

    /// One abort is usually this node's own interruption, so the most trusted peer is asked again. After
    /// another one the next peer is random, or two trusted peers that never deliver would take endless turns.
    pub(crate) fn on_transfer_aborted(&mut self, now: Moment, state: &State) {
        if self.was_transfer_aborted {
            self.transferred_at = Some(now);
        }
        self.was_transfer_aborted = true;
        self.on_transfer_ended(state);
    }

    fn on_transfer_ended(&mut self, state: &State) {
        // These requests may have claimed the writes of a transfer that was aborted.
        self.abandoned.clear();
        self.reconsider_all_peers(state);
    }

    /// Treats every peer as a possible source again, and reads each log from its start.
    fn reconsider_all_peers(&mut self, state: &State) {
        self.sources = state.peers().keys().map(|id| (*id, Source::Reported)).collect();
        self.is_due = true;
    }
}
