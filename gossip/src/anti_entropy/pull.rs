//! Fetching the writes that this node lacks from a peer's log, in the order of that log.
//!
//! A member logs a write only after all writes that it follows. So a node that reads one peer's log from the
//! start, and skips only what it has already, applies the writes in an order in which they can have happened
//! (Petersen et al., *Flexible update propagation for weakly consistent replication*, SOSP 1997, section 3).
//!
//! Each request carries this node's clock (see the [terms](crate#terms)), and each answer a *chunk* of the
//! log. A log is *cut* if the peer has dropped a write that this node still needs:
//!
//! ```text
//! Want { clock, position: 0 }   ->   Bundles { .., next: Some(731) }    as many as fit a chunk
//! Want { clock, position: 731 } ->   Bundles { .., next: None }         the end of the log
//!
//! Want { clock, position: 0 }   ->   Cut { dot }                        the log no longer has this write
//! ```
//!
//! After `Cut` the other peers' logs are tried, and then a state transfer. The remainder of a cut log may
//! follow the missing write, so it is taken only if no peer can serve a transfer.
//!
//! # Turns
//!
//! Suppose that cleo returns, and that ada and bob both have the writes that she lacks. They would answer
//! with the same bundles, so cleo asks only ada, who then has the *turn*. A slow or silent peer must not
//! delay her. So the turn passes to bob at ada's first answer after `turn_timeout`, or when an answer is
//! overdue (`pacing`). A late answer of ada is still taken, even after its request has timed out, because
//! cleo still has all writes that it skips.
//!
//! A write is *urgent* if a peer has announced it and it didn't arrive (`broadcast`), or if a pushed bundle
//! waits for it (`held`). It is requested at once, without a turn, unless an answer is already arriving.

mod backoff;
mod requests;
mod server;
mod suppression;

pub(crate) use server::{answer_want, latest_bundles};

use crate::anti_entropy::pacing::PartialAnswer;
use crate::commit::backlog::Backlog;
use crate::context::Context;
use crate::state::State;
use backoff::Backoff;
use chinwag_base::limits::{CHUNK_ENTRIES_MAX, URGENT_REQUESTS_MAX};
use chinwag_base::{Moment, NodeId};
use chinwag_crdt::{Bundle, Clock, Dot};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use suppression::FetchSuppression;

/// A state transfer that starts within this time after another one continues the same repair.
const CONSECUTIVE_TRANSFER_TIME: Duration = Duration::from_secs(30);
/// How long a state transfer waits for a long fetch from another log, which may make it unnecessary.
const LONG_FETCH_TIMEOUT: Duration = Duration::from_secs(30);
/// Back-off before a refused dot is requested again.
const REFUSED_BACKOFF: Duration = Duration::from_secs(60);
/// The shorter back-off for an entry that arrived too early: it depends on missing entries, or on counters
/// that this node must skip first.
const EARLY_ENTRY_BACKOFF: Duration = Duration::from_secs(1);
/// Delay before the bundles of a dropped queue are requested again, because the cause may still be there.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The peers that may have missing writes, the open requests, and the dots in back-off.
#[derive(Debug)]
pub(crate) struct Pull {
    /// The peers that may have missing writes. Sending a request takes its peer out of this map.
    sources: BTreeMap<NodeId, Source>,
    turn: Option<Turn>,
    /// At most one request is open to each peer.
    requests: BTreeMap<NodeId, Request>,
    next_number: u32,
    /// The number of each peer's oldest abandoned request whose answer may still arrive.
    abandoned: BTreeMap<NodeId, u32>,
    /// When the fetch began, if its last answer has announced a further chunk.
    long_fetch_began: Option<Moment>,
    /// The end of the last state transfer.
    transferred_at: Option<Moment>,
    suppression: FetchSuppression,
    refused: Backoff,
    /// Dots that are refused until the writes that they remove have arrived.
    early: Backoff,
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

#[derive(Debug)]
struct Request {
    number: u32,
    sent_at: Moment,
    /// If its connection was replaced: when the request counts as lost, unless the answer has begun.
    lost_at: Option<Moment>,
    answer: PartialAnswer,
    position: u64,
    accepts_gaps: bool,
    /// The writes that this node had when it sent the request.
    had: Clock,
    /// How many of them the request has named.
    named: Named,
    /// A missing write that the peer's clock covers, so that the fetch must not end without it.
    expected: Option<Dot>,
    urgency: Option<Urgency>,
}

/// How much of this node's clock a request has carried.
#[derive(Debug, Clone, Copy)]
enum Named {
    /// The changes since the last report.
    Changes,
    All,
    /// As many as fit the request.
    Some,
}

/// The result of handling a peer's answer to a request for entries.
#[derive(Debug)]
pub(crate) enum ChunkOutcome {
    /// The chunk was unsolicited, or its request has claimed writes that were dropped since.
    Ignored,
    Entries(FetchedBundles),
    /// The answer had nothing new, although the peer claims to have missing writes.
    Undelivered,
}

/// Fetched bundles, in the order in which they must be applied.
#[derive(Debug, Default)]
pub(crate) struct FetchedBundles {
    pub(crate) bundles: Vec<Arc<Bundle>>,
    /// Why they were requested without a turn, if they were.
    pub(crate) urgency: Option<Urgency>,
}

/// Why a peer is asked without a turn.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Urgency {
    /// The peer has announced a write that didn't arrive along the tree.
    Announced,
    /// A bundle from the peer is held back.
    Held,
}

/// How long the other logs are tried after a cut one. One silent peer's turn doesn't use that up.
fn other_logs_timeout(cx: &Context) -> Duration {
    cx.config().turn_timeout + cx.config().round
}

/// Whether a member with a longer log may be about to connect, as just after a start. Its log would show each
/// missed write, while a state transfer shows only their result. An empty replica doesn't wait for that,
/// because its readers have seen no earlier state.
fn expects_other_logs(state: &State) -> bool {
    let members = state.members();
    let is_connecting = |id: NodeId| !state.peers().contains_key(&id);
    !state.replica().clock().is_empty() && !members.has_partial_mesh() && members.online().any(is_connecting)
}

impl Pull {
    pub(crate) fn new() -> Self {
        Pull {
            sources: BTreeMap::new(),
            turn: None,
            requests: BTreeMap::new(),
            next_number: 1,
            abandoned: BTreeMap::new(),
            long_fetch_began: None,
            transferred_at: None,
            suppression: FetchSuppression::default(),
            refused: Backoff::default(),
            early: Backoff::default(),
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
            Progress::Short => {
                self.requests.get(&turn.peer).is_some_and(|request| request.answer.has_begun())
            }
            Progress::Long => true,
            Progress::Overdue => false,
        }
    }

    /// The start of the running fetch for which a held bundle from `sender` has to wait.
    pub(crate) fn fetching_since(&self, sender: NodeId) -> Option<Moment> {
        let sent_at = |peer: NodeId| self.requests.get(&peer).map(|request| request.sent_at);
        match self.turn {
            Some(turn) if self.is_receiving() => {
                Moment::earliest(&[self.long_fetch_began, sent_at(turn.peer), sent_at(sender)])
            }
            _ => sent_at(sender),
        }
    }

    fn has_cut_source(&self) -> bool {
        self.sources.values().any(|source| matches!(source, Source::Cut { .. }))
    }

    pub(crate) fn is_refused(&self, dot: Dot) -> bool {
        self.refused.dots().contains(dot) || self.early.dots().contains(dot)
    }

    /// A write that `clock` covers and that is worth requesting.
    pub(crate) fn first_missing(&self, clock: &Clock, state: &State, backlog: Backlog<'_>) -> Option<Dot> {
        state.first_missing(clock, &[backlog.dots, self.refused.dots(), self.early.dots()])
    }

    /// Whether writes that `id` has reported are still to be fetched, or wait for the disk.
    pub(crate) fn awaits_writes_of(&self, id: NodeId, state: &State, backlog: Backlog<'_>) -> bool {
        let Some(peer) = state.peers().get(&id) else { return false };
        let known = peer.known_clock();
        let is_queued = backlog.dots.iter().any(|(writer, first, _)| known.covers(Dot::new(writer, first)));
        if is_queued || self.requests.contains_key(&id) {
            return true;
        }
        self.sources.contains_key(&id) && self.first_missing(known, state, backlog).is_some()
    }

    #[cfg(test)]
    pub(crate) fn last_request_number(&self) -> u32 {
        self.next_number - 1
    }
}

/// Choosing the peer to ask.
impl Pull {
    /// Sends the next request of the peer that has the turn, or passes the turn on.
    pub(crate) fn plan(&mut self, cx: &mut Context, state: &State, backlog: Backlog<'_>) {
        if !self.is_due || !backlog.has_room {
            return;
        }
        self.is_due = false;
        let holder = self.turn.map(|turn| turn.peer);
        if let Some(turn) = self.turn {
            let awaits_answer = self.requests.contains_key(&turn.peer);
            if awaits_answer && turn.progress != Progress::Overdue {
                return;
            }
            let has_time_left = cx.now() < turn.began + cx.config().turn_timeout;
            if !awaits_answer && has_time_left && self.is_worth_asking(cx, turn.peer, state, backlog) {
                return self.request_in_turn(cx, state, backlog, turn.peer, turn.began);
            }
        }
        if let Some(peer) = self.next_holder(cx, state, backlog, holder) {
            return self.request_in_turn(cx, state, backlog, peer, cx.now());
        }
        self.turn = None;
        if !self.has_open_requests() {
            self.long_fetch_began = None;
        }
    }

    /// Picks a random peer with missing writes. It prefers one that hasn't been slow, and then one that isn't
    /// the `last` holder of the turn.
    fn next_holder(
        &mut self,
        cx: &mut Context,
        state: &State,
        backlog: Backlog<'_>,
        last: Option<NodeId>,
    ) -> Option<NodeId> {
        if self.sources.is_empty() {
            return None;
        }

        let mut peers: Vec<NodeId> = self.sources.keys().copied().collect();
        let first = cx.random(peers.len());
        peers.rotate_left(first);
        // `false` sorts first, so offline members go to the end. The sort is stable, and keeps the random
        // start.
        peers.sort_by_key(|id| (!state.is_alive(*id), cx.pacing().is_slow(*id, cx.now()), Some(*id) == last));

        for &peer in &peers {
            if self.is_worth_asking(cx, peer, state, backlog) {
                return Some(peer);
            }
        }
        self.accept_cut_log(state, peers)
    }

    /// The last resort, if no state transfer is possible: picks the first of `peers` whose log is cut, and
    /// prepares to read the remainder of that log.
    fn accept_cut_log(&mut self, state: &State, peers: Vec<NodeId>) -> Option<NodeId> {
        let may_serve_cells = |(id, source): (&NodeId, &Source)| {
            matches!(source, Source::Cut { .. }) && state.can_serve_cells(*id)
        };
        let is_postponed = self.suppression.next_deadline().is_some();
        if self.has_open_requests() || is_postponed || self.sources.iter().any(may_serve_cells) {
            return None;
        }

        let has_remainder = |id: &NodeId| {
            matches!(self.sources.get(id), Some(Source::CutWithoutCells { .. })) && !state.is_backed_off(*id)
        };
        let peer = peers.into_iter().find(has_remainder)?;
        self.sources.insert(peer, Source::Reading { position: 0, accepts_gaps: true });
        Some(peer)
    }

    /// Whether the log of the peer `id` may have missing writes, and the peer may be asked now. Forgets a
    /// source that has none.
    fn is_worth_asking(&mut self, cx: &Context, id: NodeId, state: &State, backlog: Backlog<'_>) -> bool {
        if !self.may_ask(id, state, backlog) {
            return false;
        }
        let Some(source) = self.sources.get(&id) else { return false };
        let Some(peer) = state.peers().get(&id) else { return false };
        if matches!(source, Source::Reading { .. }) {
            return true;
        }
        let Some(missing) = self.first_missing(peer.known_clock(), state, backlog) else {
            self.sources.remove(&id);
            return false;
        };
        !self.suppression.postpones(missing.replica.node, cx.now())
    }

    fn may_ask(&self, id: NodeId, state: &State, backlog: Backlog<'_>) -> bool {
        let is_cut = match self.sources.get(&id) {
            // Once another peer has delivered that write, this log may have all the rest.
            Some(Source::Cut { dot, .. } | Source::CutWithoutCells { dot }) => !state.has(*dot, backlog),
            Some(Source::Reported | Source::Reading { .. }) | None => false,
        };
        !is_cut && !self.requests.contains_key(&id) && !state.is_backed_off(id)
    }

    /// When the answer of `peer` is so late that another peer may take the turn.
    fn overdue_at(&self, cx: &Context, peer: NodeId) -> Option<Moment> {
        Some(self.requests.get(&peer)?.overdue_at(cx, peer))
    }

    /// Picks a peer for a state transfer, if missing entries are in no log any more. The other logs are tried
    /// first, but not for long, because a peer may answer slowly on purpose.
    ///
    /// The most trusted peer is picked first. If entries are still missing after its transfer, they are
    /// scattered over several members, and the next peers are random. With a fixed order all members would
    /// wait until the same peer has collected everything, one transfer after the other (Demers and others
    /// 1987, section 1.3).
    pub(crate) fn transfer_source(
        &self,
        cx: &mut Context,
        state: &State,
        backlog: Backlog<'_>,
    ) -> Option<NodeId> {
        if !self.has_cut_source() {
            return None;
        }

        let timeout = if self.is_catching_up() {
            LONG_FETCH_TIMEOUT
        } else if self.awaits_a_recent_request() || expects_other_logs(state) {
            other_logs_timeout(cx)
        } else {
            Duration::ZERO
        };

        let mut useful = Vec::new();
        let mut has_waited_enough = false;
        for (id, _) in state.transfer_sources() {
            if let Some(&Source::Cut { dot, since }) = self.sources.get(&id)
                && !state.has(dot, backlog)
            {
                useful.push(id);
                has_waited_enough |= since + timeout <= cx.now();
            }
        }
        if !has_waited_enough {
            return None;
        }

        let is_first = self.transferred_at.is_none_or(|at| cx.now().since(at) >= CONSECUTIVE_TRANSFER_TIME);
        if is_first {
            return useful.first().copied();
        }
        Some(useful[cx.random(useful.len())])
    }

    /// Whether a turn or a request is open that began after the last state transfer. That transfer has
    /// already waited for the older ones, and one silent peer must not delay each transfer of a repair anew.
    fn awaits_a_recent_request(&self) -> bool {
        let is_recent = |began: Moment| self.transferred_at.is_none_or(|at| began >= at);
        self.turn.is_some_and(|turn| is_recent(turn.began))
            || self.requests.values().any(|request| is_recent(request.sent_at))
    }
}

/// Turns, urgent requests and timers.
impl Pull {
    fn request_in_turn(
        &mut self,
        cx: &mut Context,
        state: &State,
        backlog: Backlog<'_>,
        peer: NodeId,
        began: Moment,
    ) {
        let is_overdue =
            |turn: Turn| turn.progress == Progress::Overdue && self.requests.contains_key(&turn.peer);
        if self.turn.is_some_and(is_overdue) {
            let now = cx.now();
            cx.pacing_mut().on_congestion(now);
        }

        self.request(cx, state, backlog, peer, None);
        let progress = if self.is_long_fetch(peer, state) { Progress::Long } else { Progress::Short };
        self.turn = Some(Turn { peer, began, progress });
    }

    /// Whether the open request to the peer `id` belongs to a fetch of several chunks.
    fn is_long_fetch(&self, id: NodeId, state: &State) -> bool {
        if self.long_fetch_began.is_some() {
            return true;
        }
        let Some(request) = self.requests.get(&id) else { return false };
        let Some(peer) = state.peers().get(&id) else { return false };
        request.position > 0 || peer.known_clock().count_minus(&request.had) >= CHUNK_ENTRIES_MAX as u64
    }

    /// Asks the peer `from` without waiting for a turn. Returns false if that must be tried again later.
    pub(crate) fn request_urgently(
        &mut self,
        cx: &mut Context,
        state: &State,
        backlog: Backlog<'_>,
        from: NodeId,
        urgency: Urgency,
    ) -> bool {
        // During a long fetch, every pushed write arrives before those that it follows. Each peer would
        // answer with the chunk that is already on its way, so this peer is only noted for a later turn.
        if self.is_receiving() {
            if urgency == Urgency::Held {
                self.read_log_of(from);
            }
            return false;
        }

        let is_blocked = self.is_paused() || !backlog.has_room;
        // One lost write makes many peers' bundles wait, and the first answer usually releases them all.
        let is_recent = |request: &&Request| cx.now() < request.sent_at + cx.config().graft_timeout;
        let recent = self.requests.values().filter(is_recent).count();
        if is_blocked || recent >= URGENT_REQUESTS_MAX || !self.may_ask(from, state, backlog) {
            return false;
        }

        self.request(cx, state, backlog, from, Some(urgency));
        true
    }

    /// Records that the first `bytes` of a frame from `peer` have arrived.
    pub(crate) fn on_partial_frame(&mut self, cx: &Context, peer: NodeId, bytes: usize) {
        let Some(request) = self.requests.get_mut(&peer) else { return };
        request.answer.record(bytes, cx.now());

        // An urgent or a late answer takes a free turn, so that no other peer is asked for the same bytes.
        if self.turn.is_none() && cx.now() < request.overdue_at(cx, peer) {
            let progress = if self.long_fetch_began.is_some() { Progress::Long } else { Progress::Short };
            self.turn = Some(Turn { peer, began: request.sent_at, progress });
        }
    }

    /// Handles the timers. Returns the peers whose request has timed out.
    pub(crate) fn on_tick(&mut self, cx: &mut Context) -> Vec<NodeId> {
        self.is_due = true;
        if self.paused_until.is_some_and(|until| until <= cx.now()) {
            self.paused_until = None;
        }
        self.suppression.on_tick(cx.now());
        self.refused.expire(cx.now());
        self.early.expire(cx.now());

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
                cx.pacing_mut().on_request_ended(*peer, request.sent_at, now, false);
                timed_out.push(*peer);
            }
        }
        timed_out
    }
}

impl Request {
    fn overdue_at(&self, cx: &Context, peer: NodeId) -> Moment {
        cx.pacing().overdue_at(peer, self.answer, cx.config().turn_timeout)
    }

    fn timeout(&self, cx: &Context, peer: &NodeId) -> Moment {
        let deadline = cx.deadline(peer, self.sent_at, cx.config().exchange_timeout);
        match self.lost_at {
            Some(lost_at) if !self.answer.has_begun() => deadline.min(lost_at),
            _ => deadline,
        }
    }
}

/// Notifications about peers and the disk.
impl Pull {
    /// Marks `peer` as a possible source of missing entries, after it has reported its clock.
    pub(crate) fn on_clock_report(&mut self, peer: NodeId) {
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

    /// Starts anew with a peer, unless a second copy of its answer would be expensive. The old connection
    /// finishes a frame that it has begun, and on a slow link the move from TCP to QUIC always meets one.
    pub(crate) fn on_connection_replaced(&mut self, cx: &Context, peer: NodeId) {
        let now = cx.now();
        let is_link_busy = self.long_fetch_began.is_some() || cx.pacing().is_congested(now);
        let request = self.requests.get_mut(&peer).filter(|request| now < request.overdue_at(cx, peer));
        match request {
            Some(request) if request.answer.has_begun() || is_link_busy => {
                // A fetch that has lasted long is on a slow link, where the first bytes take long too.
                let lasted = now.since(self.long_fetch_began.unwrap_or(now));
                request.lost_at.get_or_insert(now + cx.config().turn_timeout + lasted);
            }
            _ => self.on_peer_connected(peer),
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
        self.abandoned.entry(peer).or_insert(request.number);
        true
    }

    /// Like [`Pull::abandon`], when no answer can arrive any more.
    pub(crate) fn on_peer_disconnected(&mut self, peer: NodeId) -> bool {
        let had_request = self.abandon(peer);
        self.abandoned.remove(&peer);
        had_request
    }

    /// Puts the dot of an entry that the replica refused into back-off,
    /// so that it isn't requested again for a while.
    pub(crate) fn back_off_refused_dot(&mut self, dot: Dot, why: &chinwag_crdt::Refusal, now: Moment) {
        match why {
            chinwag_crdt::Refusal::Busy => {}
            chinwag_crdt::Refusal::TooManyPendingRemovals { .. }
            | chinwag_crdt::Refusal::FromOurFuture { .. } => {
                self.early.insert(dot, now, EARLY_ENTRY_BACKOFF);
            }
            _ => self.refused.insert(dot, now, REFUSED_BACKOFF),
        }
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

    /// Records that `peer` can't serve a state transfer, or that this node refuses its cells.
    pub(crate) fn on_transfer_failed(&mut self, peer: NodeId) {
        if let Some(Source::Cut { dot, .. }) = self.sources.get(&peer) {
            self.sources.insert(peer, Source::CutWithoutCells { dot: *dot });
        }
    }

    pub(crate) fn on_transfer_ended(&mut self, now: Moment, state: &State) {
        self.transferred_at = Some(now);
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
