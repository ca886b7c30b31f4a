//! Anti-entropy: finds and removes the differences to each peer. It tries three increasingly expensive steps,
//! and stops at the first that suffices.
//!
//! Step 1 compares digests, step 2 clocks (`exchange`), after which missing entries are fetched from the
//! peer's log (`pull`). Step 3 is a state transfer (`transfer`) of the differing cells or of all cells.
//!
//! ```text
//! 1  digests    Compare -> Same             30 bytes; ends most exchanges
//!       | differ
//! 2  clocks     Report <-> Report           which dots each side has, as changes since the last report
//!    entries    Want -> Chunk, again        exactly the missing ones, in the order of the peer's log
//!       | no log has them any more
//! 3  cells      Open -> Context             the transfer context, and a sketch of the peer's cells
//!               Cells -> Slice, again       the cells that differ, without their history
//!               NextSlice -> Slice, again   or, if most of them differ, all cells in key order
//! ```
//!
//! For example, if bob has missed one push, the digests differ, the clocks show which write he lacks, and he
//! fetches it. He needs step 3 only if he was away for so long that his peers have dropped that write from
//! their logs, or if he has just joined. The crate's documentation explains the [terms](crate#terms).
//!
//! This file has the timers and the connections, and [`steps`] the messages.
//! [`summaries`] sends the digests after a change, so that a peer notices a difference before the next round.
//! `context/pacing` fits the size of each chunk and slice to the speed of the link.

mod exchange;
pub(crate) mod pull;
mod steps;
mod summaries;
pub(crate) mod transfer;

use crate::anti_entropy::exchange::Exchanges;
use crate::anti_entropy::pull::Pull;
use crate::anti_entropy::summaries::Summaries;
use crate::anti_entropy::transfer::{Transfer, TransferProgress};
use crate::backlog::Backlog;
use crate::broadcast::held::HOLD_TIMEOUT;
use crate::context::Context;
use crate::state::State;
use crate::state::knowledge::Live;
use crate::{AbandonReason, Event, Output, Path};
use chinwag_base::{Moment, NodeId};
use chinwag_crdt::{Bundle, Dot};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A bundle of this size may take its writer's uplink seconds for all members. So each receiver sends a
/// summary, which costs far less, and the members that still wait fetch the bundle from there.
const LARGE_BUNDLE_BYTES: usize = 16 * 1024;

#[derive(Debug)]
pub(crate) struct AntiEntropy {
    summaries: Summaries,
    /// Whether the state has changed during a catch-up, whose end the summary waits for.
    needs_summary: bool,
    exchanges: Exchanges,
    pull: Pull,
    transfer: Transfer,
    /// Number of `Want` and `Latest` messages so far. The driver limits the time that a peer can use up with
    /// them.
    requests: u64,
}

/// What the timers of [`AntiEntropy::on_tick`] mean for the other components.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Tick {
    /// The local state has stopped changing.
    pub(crate) have_changes_ended: bool,
    /// A new round has begun.
    pub(crate) is_round: bool,
    /// Members differ, and this round repeats what they may have missed.
    pub(crate) is_repeat: bool,
}

impl AntiEntropy {
    pub(crate) fn new(cx: &mut Context) -> Self {
        let exchanges = Exchanges::new(cx);
        let transfer = Transfer::new(cx.now());
        AntiEntropy {
            summaries: Summaries::default(),
            needs_summary: false,
            exchanges,
            pull: Pull::new(),
            transfer,
            requests: 0,
        }
    }

    pub(crate) fn summaries_mut(&mut self) -> &mut Summaries {
        &mut self.summaries
    }

    pub(crate) fn exchanges(&self) -> &Exchanges {
        &self.exchanges
    }

    pub(crate) fn exchanges_mut(&mut self) -> &mut Exchanges {
        &mut self.exchanges
    }

    pub(crate) fn pull(&self) -> &Pull {
        &self.pull
    }

    pub(crate) fn pull_mut(&mut self) -> &mut Pull {
        &mut self.pull
    }

    pub(crate) fn transfer_mut(&mut self) -> &mut Transfer {
        &mut self.transfer
    }
}

/// Timers, and the requests of steps 2 and 3: entries, or else cells.
impl AntiEntropy {
    pub(crate) fn next_deadline(&self, cx: &Context) -> Moment {
        let others = [
            self.summaries.next_deadline(),
            self.pull.next_deadline(cx),
            self.transfer.next_deadline(cx),
            self.transfer.retry_at(),
        ];
        others.into_iter().flatten().fold(self.exchanges.next_deadline(cx), Moment::min)
    }

    /// Handles timeouts, and sends the summaries and starts the exchanges that are due. A round repeats
    /// no summary if the members `have_just_diverged`.
    pub(crate) fn on_tick(&mut self, cx: &mut Context, state: &mut State, have_just_diverged: bool) -> Tick {
        self.abandon_timed_out(cx, state);
        self.transfer.on_tick(cx.now());
        let have_changes_ended = self.summaries.send_due(cx, state);

        let is_round = self.exchanges.is_round_due(cx);
        let mut is_repeat = false;
        if is_round {
            self.transfer.on_round(state);
            is_repeat = !have_just_diverged && self.repeat_summary(cx, state);
            self.begin_regular_exchange(cx, state);
        }
        if let Some(peer) = self.exchanges.next_planned(cx) {
            self.begin_exchange(cx, state, peer);
        }
        Tick { have_changes_ended, is_round, is_repeat }
    }

    fn abandon_timed_out(&mut self, cx: &mut Context, state: &mut State) {
        let mut late = BTreeSet::from_iter(self.exchanges.timed_out_peers(cx));
        late.extend(self.pull.on_tick(cx));
        for peer in late {
            self.abandon(cx, state, peer, AbandonReason::Timeout);
        }

        if self.transfer.next_deadline(cx).is_some_and(|at| at <= cx.now()) {
            self.abandon_transfer(cx, state, AbandonReason::Timeout);
        }
    }

    /// Sends a summary to some of the peers that differ. Returns whether a repeat was due.
    fn repeat_summary(&mut self, cx: &mut Context, state: &State) -> bool {
        let Some(differing) = self.summaries.on_round(cx.me().node, state) else { return false };
        // A planned summary shows that writes are going on. Then each peer sends its summary in its own
        // round, and needn't be asked for it. The same holds while this node catches up.
        let ask = self.summaries.next_deadline().is_none() && !self.is_catching_up();
        self.summaries.send(cx, state, differing, ask);
        true
    }

    fn begin_regular_exchange(&mut self, cx: &mut Context, state: &mut State) {
        // During a transfer, each exchange would find the same difference. The summaries still show a peer's
        // new writes, and the peers begin their own exchanges.
        if self.transfer.peer().is_none()
            && let Some(peer) = self.exchanges.pick_peer(cx, state)
        {
            self.begin_exchange(cx, state, peer);
        }
    }

    /// Requests missing entries, or a state transfer if no log has them, and completes exchanges.
    pub(crate) fn request_missing_and_finish_exchanges(
        &mut self,
        cx: &mut Context,
        state: &mut State,
        backlog: Backlog<'_>,
    ) {
        let AntiEntropy { exchanges, pull, transfer, .. } = self;
        pull.plan(cx, state, backlog);
        if !pull.is_paused() {
            transfer.plan(cx, state, |cx| pull.transfer_source(cx, state, backlog));
        }
        if pull.is_receiving() {
            // While this node catches up, every peer's clock differs, and further exchanges would find the
            // same missing entries.
            exchanges.postpone(cx);
        }
        for peer in
            exchanges.finish_completed(cx, |peer, writer| pull.awaits_writes_of(peer, writer, state, backlog))
        {
            state.record_answer(peer);
        }
        if state.replica().session().is_some() {
            exchanges.on_transfer_running();
        }

        // The planning may have ended a catch-up.
        self.plan_summary(cx, state);
    }
}

/// Abandoning exchanges and requests.
impl AntiEntropy {
    /// Abandons the exchange with `peer` and all open requests for its entries.
    fn abandon(&mut self, cx: &mut Context, state: &mut State, peer: NodeId, why: AbandonReason) {
        if let Some(peer) = state.peer_mut(peer) {
            peer.force_full_report();
        }
        if matches!(why, AbandonReason::LaneFull | AbandonReason::Undelivered) {
            state.back_off(peer, cx.now() + cx.config().peer_backoff);
        }
        let had_exchange = self.exchanges.abandon(peer, why, cx.now());
        let had_request = self.pull.abandon(peer);
        if had_exchange || had_request || why == AbandonReason::Undelivered {
            cx.event(Event::ExchangeAbandoned { peer, why });
        }
    }

    /// Abandons the open request of the state transfer. Another peer may continue the transfer.
    pub(crate) fn abandon_transfer(&mut self, cx: &mut Context, state: &mut State, why: AbandonReason) {
        if let Some(counter) = self.transfer.take_claimed_counter() {
            state.record_claimed_counter(counter);
        }
        if let Some(peer) = self.transfer.abandon() {
            // The link may have become too slow for a slice of the last size.
            cx.pacing_mut().forget(peer);
            state.back_off(peer, cx.now() + cx.config().peer_backoff);
            cx.event(Event::ExchangeAbandoned { peer, why });
        }
    }
}

/// Notifications and queries from the other components of `Gossip`.
impl AntiEntropy {
    pub(crate) fn on_peer_connected(&mut self, cx: &mut Context, state: &mut State, peer: NodeId) {
        self.pull.on_peer_connected(peer);
        self.begin_on_new_connection(cx, state, peer);
    }

    fn begin_on_new_connection(&mut self, cx: &mut Context, state: &mut State, peer: NodeId) {
        cx.pacing_mut().forget(peer);
        self.transfer.on_peer_connected(peer);
        let may_begin_now = self.exchanges.on_peer_connected(peer);
        if may_begin_now && !self.pull.has_open_requests() {
            return self.begin_exchange(cx, state, peer);
        }
        // Delay the exchange, because data from other peers may make it unnecessary.
        // After a partition, half of the overlay reconnects at once, mostly with equal state.
        self.exchanges.plan(peer, cx.now() + cx.config().difference_timeout);
        self.summaries.send(cx, state, [peer], true);
    }

    /// Begins a new exchange, which finds lost pushes and acknowledgements, and repeats the open requests.
    pub(crate) fn on_connection_replaced(&mut self, cx: &mut Context, state: &mut State, peer: NodeId) {
        // The last report may be lost, so the next one can't refer to it.
        if let Some(peer) = state.peer_mut(peer) {
            peer.force_full_report();
        }
        self.pull.on_connection_replaced(cx, peer);
        self.begin_on_new_connection(cx, state, peer);
        // The peer hasn't failed, so it gets no back-off, and the transfer resumes at once.
        let awaits_answer = self.transfer.next_deadline(cx).is_some();
        if awaits_answer && self.transfer.peer() == Some(peer) {
            self.transfer.repeat_request(cx);
        }
    }

    /// Records that the first `bytes` of a bulk frame from `peer` have arrived.
    pub(crate) fn on_partial_frame(&mut self, cx: &Context, peer: NodeId, bytes: usize) {
        if bytes > 0 {
            self.pull.on_partial_frame(cx, peer, bytes);
        }
    }

    pub(crate) fn on_peer_disconnected(&mut self, cx: &mut Context, state: &mut State, peer: NodeId) {
        cx.pacing_mut().forget(peer);
        if self.transfer.peer() == Some(peer) {
            self.abandon_transfer(cx, state, AbandonReason::PeerDown);
        }
        let had_exchange = self.exchanges.on_peer_disconnected(peer);
        let had_request = self.pull.on_peer_disconnected(peer);
        if had_exchange || had_request {
            cx.event(Event::ExchangeAbandoned { peer, why: AbandonReason::PeerDown });
        }
    }

    /// Abandons the exchange and the state transfer with a peer whose bulk lane is full.
    pub(crate) fn lane_full(&mut self, cx: &mut Context, state: &mut State, peer: NodeId) {
        self.abandon(cx, state, peer, AbandonReason::LaneFull);
        if self.transfer.peer() == Some(peer) {
            self.abandon_transfer(cx, state, AbandonReason::LaneFull);
        }
    }

    /// Sends the next summary to all peers, if they may lack one of these bundles. `paths` has the received
    /// ones.
    pub(crate) fn on_bundles_committed(&mut self, bundles: &[Arc<Bundle>], paths: &BTreeMap<Dot, Path>) {
        let is_spreading = |bundle: &Arc<Bundle>| {
            let is_pushed =
                matches!(paths.get(&bundle.first()), Some(Path::Pushed { .. } | Path::Relayed { .. }));
            is_pushed && bundle.weight() < LARGE_BUNDLE_BYTES
        };
        if !bundles.iter().all(is_spreading) {
            self.summaries.address_all();
        }
    }

    /// Starts the timer of the summary after the local state has changed.
    pub(crate) fn state_changed(&mut self, cx: &Context, state: &State) {
        self.exchanges.cancel_for_differences(|peer| state.live(peer).is_some_and(Live::is_in_sync));
        self.needs_summary = true;
        self.plan_summary(cx, state);
    }

    fn plan_summary(&mut self, cx: &Context, state: &State) {
        // Each chunk or slice changes the state, but only the last one can make it equal to a peer's.
        if !self.is_catching_up() && std::mem::take(&mut self.needs_summary) {
            self.summaries.plan(cx, state.peers().len());
        }
    }

    /// Reports that entries from the peer `from` were dropped because the disk queue was full. They are
    /// fetched again once it has room.
    pub(crate) fn on_queue_overflow(&mut self, cx: &mut Context, from: NodeId, entries: usize) {
        if entries > 0 {
            cx.event(Event::Overflow { from, entries });
            self.pull.on_bundles_dropped(from);
        }
    }

    /// Records that a pushed bundle of `author` didn't have to be held back.
    pub(crate) fn on_push_in_order(&mut self, cx: &Context, state: &State, author: NodeId) {
        // A member can make up authors.
        if state.members().get(author).is_some() {
            self.pull.on_push_in_order(author, cx.now());
        }
    }

    /// Fetches from a peer whose bundles are held back.
    pub(crate) fn request_past_of_held(
        &mut self,
        cx: &mut Context,
        state: &State,
        backlog: Backlog<'_>,
        from: NodeId,
    ) {
        // Just after a return, each peer would answer with the oldest missed writes, so the peers take turns.
        if self.exchanges.is_first_contact(from) {
            self.pull.read_log_of(from);
            self.pull.mark_planning_due();
        } else {
            self.pull.request_urgently(cx, state, backlog, from);
        }
    }

    /// Whether this node has fetched the writes of `peer` since it could last miss any.
    pub(crate) fn is_current(&self, state: &State, peer: NodeId) -> bool {
        self.exchanges.has_fetched(peer) && !state.is_marked(peer)
    }

    /// Plans the exchanges that make `peers` current. During a state transfer none would.
    pub(crate) fn refresh(&mut self, cx: &Context, state: &State, peers: &[NodeId]) {
        for &peer in peers {
            if !self.exchanges.is_open(peer) && state.replica().session().is_none() {
                self.exchanges.plan(peer, cx.now());
            }
        }
    }

    /// Schedules an exchange with each peer that hasn't completed an exchange that began after `since`, and
    /// asks for connections to the other online members, unless they are too many.
    pub(crate) fn compare_all(&mut self, cx: &mut Context, state: &State, since: Moment) {
        if state.members().can_connect_to_all() {
            for peer in state.members().online() {
                if !state.peers().contains_key(&peer) {
                    cx.output(Output::Connect { peer });
                }
            }
        }
        for peer in state.peers().keys() {
            if !self.exchanges.has_exchanged_since(*peer, since) {
                self.exchanges.plan(*peer, cx.now());
            }
        }
    }

    pub(crate) fn is_catching_up(&self) -> bool {
        self.pull.is_catching_up() || self.transfer.peer().is_some()
    }

    /// Whether a held bundle from `sender` would probably time out before the running fetch ends.
    pub(crate) fn is_far_behind(&self, sender: NodeId, now: Moment) -> bool {
        !self.pull.is_closing_gap(now)
            && self.pull.fetching_since(sender).is_some_and(|since| since + HOLD_TIMEOUT / 2 <= now)
    }

    pub(crate) fn received_request_count(&self) -> u64 {
        self.requests
    }

    /// The progress of the current state transfer.
    pub(crate) fn transfer_progress(&self) -> Option<TransferProgress> {
        self.transfer.transfer_progress()
    }

    #[cfg(test)]
    pub(crate) fn last_request_numbers(&self) -> (u32, u32) {
        (self.pull.last_request_number(), self.transfer.last_request_number())
    }
}
