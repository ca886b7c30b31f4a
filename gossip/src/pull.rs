//! Fetching, in chunks, the entries that a peer's clock covers and the local clock doesn't.
//!
//! The side that lacks entries requests them by dot, so the sender keeps no state between chunks. The sender
//! answers with whole bundles, which may include entries that weren't requested. The next chunk is requested
//! once the previous chunk is durable, which limits the data in flight. Entries requested from one peer
//! aren't requested from another.

use crate::backoff::Backoff;
use crate::context::Context;
use crate::message::frames;
use crate::peer::Peer;
use crate::state::State;
use crate::{Message, Refusal, Spans};
use chinwag_base::limits::{CHUNK_ENTRIES_MAX, CHUNKS_PER_PEER_MAX, GRAFTS_AT_ONCE_MAX, PULL_ENTRIES_MAX};
use chinwag_base::{Lane, Moment, NodeId};
use chinwag_crdt::{Bundle, Dot};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// A state transfer that starts within this time after another one continues the same repair.
const CONSECUTIVE_TRANSFER_TIME: Duration = Duration::from_secs(30);
/// Back-off before a refused dot is requested again.
const REFUSED_BACKOFF: Duration = Duration::from_secs(60);
/// The shorter back-off for an entry that arrived too early: it depends on missing entries, or on counters
/// that this node must skip first.
const EARLY_ENTRY_BACKOFF: Duration = Duration::from_secs(1);
/// Delay after a failed commit before entries are requested again. A full disk stays full for a while.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The open requests for entries, the peers that aren't worth asking, and the dots in back-off.
#[derive(Debug)]
pub(crate) struct Pull {
    /// Peers whose clock may cover entries that this node lacks.
    ahead: BTreeSet<NodeId>,
    /// Peers whose missing entries have all been requested already, so asking these peers is pointless.
    /// Cleared when a request fails.
    exhausted: BTreeSet<NodeId>,
    open: BTreeMap<NodeId, BTreeMap<u32, Chunk>>,
    next_chunk: u32,
    /// Peers whose log no longer has entries that this node needs, each with the time of that answer.
    /// A state transfer is needed then.
    cut: BTreeMap<NodeId, Moment>,
    /// The end of the last state transfer.
    transferred_at: Option<Moment>,
    refused: Backoff,
    /// Dots that are refused until the writes that they remove have arrived.
    early: Backoff,
    paused_until: Option<Moment>,
    /// Whether something has happened since the last [`Pull::plan`] that may allow another request.
    is_due: bool,
}

/// An open request for one chunk of entries.
#[derive(Debug)]
struct Chunk {
    spans: Spans,
    at: Moment,
    state: ChunkState,
    /// Whether the chunk was requested because an announced entry didn't arrive along the tree.
    is_graft: bool,
}

impl Chunk {
    /// When the request to `peer` becomes late, or times out if it is late already.
    fn deadline(&self, cx: &Context, peer: &NodeId) -> Option<Moment> {
        let timeout = match self.state {
            ChunkState::Asked => cx.config().chunk_retry_timeout,
            ChunkState::Late => cx.config().exchange_timeout,
            ChunkState::Arrived => return None,
        };
        Some(cx.deadline(peer, self.at, timeout))
    }
}

#[derive(Debug, PartialEq, Eq)]
enum ChunkState {
    /// The peer hasn't answered the request yet.
    Asked,
    /// The request has been unanswered for `chunk_retry_timeout`, so other peers may be asked too.
    Late,
    /// The chunk has arrived, and is being written to disk.
    Arrived,
}

/// The result of handling a peer's answer to a request for entries.
#[derive(Debug)]
pub(crate) enum ChunkOutcome {
    /// The chunk was unsolicited, or its request had already been abandoned.
    Ignored,
    Entries(FetchedBundles),
    /// The chunk was empty, although the peer's clock covers the requested entries.
    Undelivered,
}

/// Received bundles with requested entries that aren't applied yet.
#[derive(Debug, Default)]
pub(crate) struct FetchedBundles {
    pub(crate) bundles: Vec<Arc<Bundle>>,
    /// Whether the entries were requested because they had been announced and didn't arrive along the tree.
    pub(crate) is_graft: bool,
}

fn dots(spans: &Spans) -> impl Iterator<Item = Dot> + '_ {
    spans.iter().flat_map(|(replica, first, last)| (first..=last).map(move |n| Dot::new(replica, n)))
}

impl Pull {
    pub(crate) fn new() -> Self {
        Pull {
            ahead: BTreeSet::new(),
            exhausted: BTreeSet::new(),
            open: BTreeMap::new(),
            next_chunk: 1,
            cut: BTreeMap::new(),
            transferred_at: None,
            refused: Backoff::default(),
            early: Backoff::default(),
            paused_until: None,
            is_due: false,
        }
    }

    pub(crate) fn next_deadline(&self, cx: &Context) -> Option<Moment> {
        let ends = self
            .open
            .iter()
            .flat_map(|(peer, chunks)| chunks.values().filter_map(|chunk| chunk.deadline(cx, peer)));
        ends.chain(self.paused_until).min()
    }

    pub(crate) fn has_open_requests(&self) -> bool {
        !self.open.is_empty()
    }

    /// Whether a full-size chunk is requested and not overdue,
    /// which suggests that many more entries are missing.
    pub(crate) fn is_catching_up(&self) -> bool {
        let mut chunks = self.open.values().flat_map(BTreeMap::values);
        chunks.any(|chunk| {
            chunk.state != ChunkState::Late && chunk.spans.dots() == Some(CHUNK_ENTRIES_MAX as u64)
        })
    }

    pub(crate) fn has_open_request_to(&self, peer: NodeId) -> bool {
        self.open.contains_key(&peer)
    }

    #[cfg(test)]
    pub(crate) fn last_request_number(&self) -> u32 {
        self.next_chunk - 1
    }

    pub(crate) fn is_refused(&self, dot: Dot) -> bool {
        self.refused.dots().contains(dot) || self.early.dots().contains(dot)
    }
}

/// Notifications about peers and the disk.
impl Pull {
    /// Marks `peer` as a possible source of missing entries, after it has reported its clock.
    pub(crate) fn on_clock_report(&mut self, peer: NodeId) {
        self.ahead.insert(peer);
        self.is_due = true;
    }

    /// Makes the next call of `plan` look for entries to request. Called on every tick.
    pub(crate) fn mark_planning_due(&mut self) {
        self.is_due = true;
    }

    /// Allows requests to `peer` again after its known clock has advanced.
    /// Nothing is requested yet, because new entries usually arrive by push.
    pub(crate) fn on_known_clock_advanced(&mut self, peer: NodeId) {
        self.exhausted.remove(&peer);
    }

    /// Checks all peers again, because more entries may be needed or available.
    pub(crate) fn reconsider_all_peers(&mut self) {
        self.exhausted.clear();
        self.is_due = true;
    }

    /// Drops the open requests to `peer`, and sends no more before the peer's next report.
    /// Returns whether any request was open.
    pub(crate) fn abandon(&mut self, peer: NodeId) -> bool {
        self.ahead.remove(&peer);
        self.reconsider_all_peers();
        let Some(mut chunks) = self.open.remove(&peer) else { return false };
        chunks.retain(|_, chunk| chunk.state == ChunkState::Arrived);
        if !chunks.is_empty() {
            self.open.insert(peer, chunks);
        }
        true
    }

    /// Forgets a disconnected peer. Returns whether any request to the peer was open.
    pub(crate) fn on_peer_disconnected(&mut self, peer: NodeId) -> bool {
        self.cut.remove(&peer);
        let was_open = self.abandon(peer);
        self.open.remove(&peer);
        was_open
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
        self.reconsider_all_peers();
    }

    /// Pauses all requests for `RETRY_DELAY`, after the disk failed to write entries.
    pub(crate) fn pause(&mut self, now: Moment) {
        self.reconsider_all_peers();
        self.paused_until = Some(now + RETRY_DELAY);
    }

    pub(crate) fn is_paused(&mut self, now: Moment) -> bool {
        self.paused_until = self.paused_until.filter(|until| *until > now);
        self.paused_until.is_some()
    }

    /// Allows requests from the log of `peer` again, because the peer can't serve a state transfer now.
    pub(crate) fn retry_log_of(&mut self, peer: NodeId) {
        self.cut.remove(&peer);
    }

    /// Treats every peer with a known clock as a possible source of entries again.
    /// Called after a state transfer ends.
    pub(crate) fn reset(&mut self, now: Moment, state: &State) {
        self.transferred_at = Some(now);
        self.reconsider_all_peers();
        self.cut.clear();
        let known = state.peers().iter().filter(|(_, peer)| !peer.known_clock().is_empty());
        self.ahead.extend(known.map(|(id, _)| *id));
    }
}

/// Sending requests for entries.
impl Pull {
    /// Requests missing entries within the flow-control limits. `pending` has the received dots that aren't
    /// durable yet, and `queued` counts the entries and writes in the disk queue.
    pub(crate) fn plan(&mut self, cx: &mut Context, state: &State, pending: &Spans, queued: usize) {
        if !std::mem::take(&mut self.is_due) {
            return;
        }
        if self.refused.expire(cx.now()) | self.early.expire(cx.now()) {
            self.exhausted.clear();
        }
        let is_worth_asking = |id: &NodeId| {
            !self.exhausted.contains(id) && !self.cut.contains_key(id) && !state.is_backed_off(*id)
        };
        let mut ahead: Vec<NodeId> = self.ahead.iter().copied().filter(is_worth_asking).collect();
        if ahead.is_empty() {
            return;
        }
        let first = cx.random(ahead.len());
        ahead.rotate_left(first);
        let mut asked = self.awaited_dots();
        for from in ahead {
            while self.open.get(&from).is_none_or(|chunks| chunks.len() < CHUNKS_PER_PEER_MAX) {
                let under_way = queued + asked.dots().unwrap_or(0) as usize;
                let remaining = PULL_ENTRIES_MAX.saturating_sub(under_way).min(CHUNK_ENTRIES_MAX);
                if remaining == 0 {
                    self.is_due = true;
                    return;
                }
                let spans = self.dots_to_request_from(from, state, &[&asked, pending], remaining);
                if spans.is_empty() {
                    // If the peer has no missing entries, it leaves `ahead`.
                    // If they are all requested already, skip the peer until a request fails.
                    if self.peer_has_missing_entries(from, state) {
                        self.exhausted.insert(from);
                    }
                    break;
                }
                asked.merge(&spans);
                self.request(cx, from, spans, false);
            }
        }
    }

    fn request(&mut self, cx: &mut Context, from: NodeId, spans: Spans, is_graft: bool) {
        let number = self.next_chunk;
        self.next_chunk = self.next_chunk.wrapping_add(1);
        let chunk = Chunk { spans: spans.clone(), at: cx.now(), state: ChunkState::Asked, is_graft };
        self.open.entry(from).or_default().insert(number, chunk);
        cx.send(from, Message::Want { chunk: number, spans });
    }

    /// Requests the latest local entries from a peer with the same clock and a different state, to detect an
    /// author that signed two versions of one write.
    pub(crate) fn request_latest_to_detect_fork(&mut self, cx: &mut Context, state: &State, from: NodeId) {
        let replica = state.replica();
        let after = replica.position().saturating_sub(CHUNK_ENTRIES_MAX as u64 / 2);
        let mut spans = Spans::default();
        spans.extend(replica.logged_after(after).map(|(_, dot)| dot).take(CHUNK_ENTRIES_MAX));
        if !spans.is_empty() {
            self.request(cx, from, spans, false);
        }
    }

    /// Requests entries that a peer has announced and that didn't arrive along the tree. Does nothing while
    /// this node is catching up, because missing entries then don't indicate a broken tree.
    pub(crate) fn request_announced_entries(
        &mut self,
        cx: &mut Context,
        state: &State,
        from: NodeId,
        pending: &Spans,
    ) {
        let is_much = |spans: &Spans| spans.dots().is_none_or(|dots| dots >= CHUNK_ENTRIES_MAX as u64);
        if self.is_paused(cx.now()) || is_much(&self.awaited_dots()) {
            return;
        }
        let spans = self.dots_to_request_from(
            from,
            state,
            &[&self.requested_exclusively(), pending],
            CHUNK_ENTRIES_MAX,
        );
        if !spans.is_empty() && !is_much(&spans) {
            self.request(cx, from, spans, true);
        }
    }

    /// Entries that were requested recently and haven't arrived.
    fn awaited_dots(&self) -> Spans {
        let chunks = self.open.values().flat_map(BTreeMap::values);
        let mut asked = Spans::default();
        chunks.filter(|chunk| chunk.state == ChunkState::Asked).for_each(|c| asked.merge(&c.spans));
        asked
    }

    /// The dots that must not be requested from a second peer: those of [`Pull::awaited_dots`], except graft
    /// requests below `GRAFTS_AT_ONCE_MAX`. A graft may go to several peers,
    /// since a frame or a peer was already lost.
    fn requested_exclusively(&self) -> Spans {
        let mut asked = Spans::default();
        let mut times = BTreeMap::<Dot, usize>::new();
        let chunks = self.open.values().flat_map(BTreeMap::values);
        for chunk in chunks.filter(|chunk| chunk.state == ChunkState::Asked) {
            for dot in dots(&chunk.spans) {
                let times = times.entry(dot).or_default();
                *times += 1;
                if !chunk.is_graft || *times >= GRAFTS_AT_ONCE_MAX {
                    asked.insert(dot);
                }
            }
        }
        asked
    }

    /// Up to `max` dots that the peer `id` covers and that aren't applied, in `excluded`, refused, or already
    /// requested from that peer.
    fn dots_to_request_from(&self, id: NodeId, state: &State, excluded: &[&Spans], max: usize) -> Spans {
        let Some(peer) = state.peers().get(&id) else { return Spans::default() };
        let chunks = self.open.get(&id).into_iter().flat_map(BTreeMap::values);
        let owed = chunks.filter(|chunk| chunk.state != ChunkState::Arrived).map(|chunk| &chunk.spans);
        let excluded = excluded.iter().copied().chain([self.refused.dots(), self.early.dots()]).chain(owed);
        state.missing_dots(peer.known_clock(), &excluded.collect::<Vec<_>>(), max)
    }

    /// Whether the peer `id` has any entry that isn't durable locally, ignoring refused entries.
    pub(crate) fn peer_has_missing_entries(&mut self, id: NodeId, state: &State) -> bool {
        let Some(peer) = state.peers().get(&id).filter(|_| self.ahead.contains(&id)) else { return false };
        let refused = [self.refused.dots(), self.early.dots()];
        let lacks = !state.missing_dots(peer.known_clock(), &refused, 1).is_empty();
        if !lacks {
            self.ahead.remove(&id);
            // Other peers have delivered the entries that this peer's log lacked.
            self.cut.remove(&id);
        }
        lacks
    }

    /// Whether `clock` has an entry that is neither applied nor queued for the disk.
    pub(crate) fn lacks_entries_of(
        &self,
        clock: &chinwag_crdt::Clock,
        state: &State,
        pending: &Spans,
    ) -> bool {
        !state.missing_dots(clock, &[pending, self.refused.dots(), self.early.dots()], 1).is_empty()
    }

    /// Picks a peer for a state transfer, if missing entries are in no log any more. Logs are cheaper and are
    /// tried first, but only for one round, because a peer that writes constantly is always ahead.
    ///
    /// The most trusted peer is picked first. If entries are still missing after its transfer, they are
    /// scattered over several members, and the next peers are random. With a fixed order all members would
    /// wait until the same peer has collected everything, one transfer after the other (Demers and others
    /// 1987, section 1.3).
    pub(crate) fn transfer_source(
        &mut self,
        cx: &mut Context,
        state: &State,
        pending: &Spans,
    ) -> Option<NodeId> {
        if self.cut.is_empty() {
            return None;
        }
        let sources =
            state.transfer_sources().into_iter().filter_map(|(id, _)| Some((id, *self.cut.get(&id)?)));
        let sources: Vec<(NodeId, Moment)> = sources.collect();
        let is_overdue = sources.iter().any(|(_, since)| *since + cx.config().round <= cx.now());
        let has_log = |id: &NodeId| !self.cut.contains_key(id) && !state.is_backed_off(*id);
        if !is_overdue && (self.has_open_requests() || self.ahead.iter().any(has_log)) {
            return None;
        }
        let is_first = self.transferred_at.is_none_or(|at| cx.now().since(at) >= CONSECUTIVE_TRANSFER_TIME);
        let mut useful = sources.into_iter().map(|(id, _)| id).filter(|id| {
            let lacks = |peer: &Peer| self.lacks_entries_of(peer.known_clock(), state, pending);
            let is_left = state.peers().get(id).is_some_and(lacks);
            self.peer_has_missing_entries(*id, state) && is_left
        });
        if is_first {
            return useful.next();
        }
        let useful: Vec<NodeId> = useful.collect();
        (!useful.is_empty()).then(|| useful[cx.random(useful.len())])
    }
}

/// Handling received chunks.
impl Pull {
    pub(crate) fn on_chunk(
        &mut self,
        cx: &mut Context,
        state: &State,
        from: NodeId,
        number: u32,
        bundles: Vec<Arc<Bundle>>,
        cut: bool,
    ) -> ChunkOutcome {
        let chunk = self.open.get_mut(&from).and_then(|chunks| chunks.get_mut(&number));
        let Some(chunk) = chunk.filter(|chunk| chunk.state != ChunkState::Arrived) else {
            // A late answer to an abandoned request is no violation. Its entries are requested again.
            let is_abandoned = number < self.next_chunk && !self.has_arrived(from, number);
            if !is_abandoned {
                cx.refuse(from, Refusal::Unsolicited);
            }
            return ChunkOutcome::Ignored;
        };
        self.is_due = true;
        let is_graft = chunk.is_graft;
        let mut given = Spans::default();
        let mut taken = Vec::new();
        for bundle in bundles {
            // A bundle may include unrequested entries, but must have at least one requested entry.
            if !bundle.dots().any(|dot| chunk.spans.contains(dot) && !given.contains(dot)) {
                cx.refuse(from, Refusal::Unsolicited);
                break;
            }
            given.extend(bundle.dots());
            // The entries have arrived by another path since the request, or a transfer brings their effects.
            if bundle.dots().all(|dot| state.replica().clock().covers(dot) || state.is_in_transfer(dot)) {
                cx.report_fork(state, &bundle);
                continue;
            }
            taken.push(bundle);
        }
        let omitted: Vec<Dot> = dots(&chunk.spans).filter(|dot| !given.contains(*dot)).collect();
        if !given.is_empty() {
            // The chunk stays open until its entries are durable, so that they are not requested again
            // meanwhile.
            chunk.spans = given;
            chunk.state = ChunkState::Arrived;
        } else if cut {
            // The peer's log no longer has these entries. Another peer's log or a state transfer must supply
            // them.
            self.remove(from, number);
            self.cut.insert(from, cx.now());
        } else {
            return ChunkOutcome::Undelivered;
        }
        if !omitted.is_empty() {
            // An answer has only as many bundles as fit a frame. The rest must be requested again, from any
            // peer.
            self.exhausted.clear();
            self.move_to_adjacent_chunks(omitted);
        }
        ChunkOutcome::Entries(FetchedBundles { bundles: taken, is_graft })
    }

    /// Moves each omitted dot to the open request that has the preceding dot.
    /// A bundle is sent with its first entry, so that request's answer may include the omitted entry.
    fn move_to_adjacent_chunks(&mut self, omitted: Vec<Dot>) {
        for dot in omitted {
            let is_next = |chunk: &&mut Chunk| {
                let before = dot.counter.checked_sub(1).map(|counter| Dot::new(dot.replica, counter));
                chunk.state == ChunkState::Asked && before.is_some_and(|before| chunk.spans.contains(before))
            };
            if let Some(chunk) = self.open.values_mut().flat_map(BTreeMap::values_mut).find(is_next) {
                chunk.spans.insert(dot);
            }
        }
    }

    fn has_arrived(&self, from: NodeId, number: u32) -> bool {
        self.open.get(&from).is_some_and(|chunks| chunks.contains_key(&number))
    }

    fn remove(&mut self, from: NodeId, number: u32) {
        if let Some(chunks) = self.open.get_mut(&from) {
            chunks.remove(&number);
            if chunks.is_empty() {
                self.open.remove(&from);
            }
        }
    }

    /// Closes the received chunks that have no entries left in the disk queue,
    /// so that further chunks can be requested.
    pub(crate) fn close_durable(&mut self, pending: &Spans) {
        let is_open = |chunk: &Chunk| chunk.state != ChunkState::Arrived || chunk.spans.intersects(pending);
        for chunks in self.open.values_mut() {
            let before = chunks.len();
            chunks.retain(|_, chunk| is_open(chunk));
            self.is_due |= chunks.len() < before;
        }
        self.open.retain(|_, chunks| !chunks.is_empty());
    }

    /// Marks overdue requests as late, so that other peers may be asked too.
    /// Returns the peers whose request has timed out.
    pub(crate) fn expire(&mut self, cx: &Context) -> Vec<NodeId> {
        let mut over = Vec::new();
        for (id, chunks) in &mut self.open {
            let is_due = |chunk: &Chunk| chunk.deadline(cx, id).is_some_and(|at| at <= cx.now());
            for chunk in chunks.values_mut() {
                if chunk.state == ChunkState::Asked && is_due(chunk) {
                    chunk.state = ChunkState::Late;
                    self.exhausted.clear();
                }
                if chunk.state == ChunkState::Late && is_due(chunk) {
                    over.push(*id);
                }
            }
        }
        over.dedup();
        over
    }
}

/// Answers a peer's `Want` with as many bundles as fit a frame; the peer requests the rest again.
/// Returns the number of entries sent.
pub(crate) fn on_want(cx: &mut Context, state: &State, from: NodeId, chunk: u32, spans: &Spans) -> usize {
    if spans.dots().is_none_or(|dots| dots > CHUNK_ENTRIES_MAX as u64) {
        cx.refuse(from, Refusal::MalformedWant);
        return 0;
    }
    let replica = state.replica();
    let cut = dots(spans).any(|dot| replica.bundle(dot).is_none() && replica.clock().covers(dot));
    // A bundle is sent only if its first entry is requested, so that two requests for parts of a bundle don't
    // fetch it twice. If no first entry is requested, one bundle is sent anyway.
    let first = |dot: Dot| replica.bundle(dot).filter(|bundle| bundle.first() == dot).cloned();
    let mut bundles: Vec<Arc<Bundle>> = dots(spans).filter_map(first).collect();
    if bundles.is_empty() {
        bundles.extend(dots(spans).find_map(|dot| replica.bundle(dot)).cloned());
    }
    let bundles = frames(bundles, Lane::Bulk).into_iter().next().unwrap_or_default();
    let sent = bundles.iter().map(|bundle| bundle.entries().len()).sum();
    cx.send(from, Message::Chunk { chunk, bundles, cut });
    sent
}
