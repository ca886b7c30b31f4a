//! Anti-entropy exchanges: with which peer, when, and for how long.
//!
//! In every round, each node compares its state with one peer (Demers et al., PODC 1987). Additional
//! exchanges follow first contact, and differences that last longer than entries need to arrive.
//! An exchange is complete when the peer has sent its clock and has no more entries that this node
//! lacks.
//!
//! Rounds are rarer while nothing changes and all members agree, as in Trickle (Levis and others, RFC 6206).
//! That delays no write: a node that has one differs from its peers,
//! and keeps the short rounds until they have it too. For the same reason the rounds can skip a *quiet* link,
//! one with a metered end, while its peer is in sync.
//!
//! For example, bob's summary shows ada that their clocks differ (see the [terms](crate#terms)). She *plans*
//! an exchange for 100 ms later, and cancels it if their clocks are equal by then. This file only keeps the
//! schedule and the open exchanges. `anti_entropy` sends the messages.

use crate::context::Context;
use crate::state::State;
use crate::state::knowledge::Live;
use crate::state::versions::Version;
use crate::{AbandonReason, Event, Summary};
use chinwag_base::{Moment, NodeId, ReplicaId};
use chinwag_crdt::Clock;
use std::collections::BTreeMap;
use std::time::Duration;

/// Rounds without a change or a difference after which a node is idle.
const ACTIVE_ROUNDS: u32 = 10;
/// An idle node's round is this many times as long.
const IDLE_ROUND_FACTOR: u32 = 5;
/// The interval of exchanges across a quiet link while its ends seem to be in sync.
const QUIET_INTERVAL: Duration = Duration::from_secs(600);

/// An open exchange that this node started.
#[derive(Debug)]
struct Exchange {
    /// The summary that opened the exchange.
    summary: Summary,
    /// The local clock when the exchange began. If the peer answers `Same`, the peer has this clock too.
    clock: Clock,
    version: Version,
    began: Moment,
    /// When the peer last answered.
    answered: Moment,
    /// Whether the peer has sent its clock.
    has_reported: bool,
    /// A writer whose entries the peer still had at the last check.
    awaited_writer: Option<ReplicaId>,
    /// Numbers of entries received from the peer and sent to the peer.
    received: usize,
    sent: usize,
}

/// An additional exchange that hasn't begun.
#[derive(Debug)]
struct Plan {
    at: Moment,
    /// Whether its only reason is a summary with another clock.
    is_for_difference: bool,
}

/// Times and outcomes of the completed exchanges with one peer.
#[derive(Debug, Default)]
struct ExchangeHistory {
    /// When the last exchange was completed.
    last_exchange: Option<Moment>,
    /// When the last completed exchange began.
    began: Option<Moment>,
    /// Consecutive exchanges that found a difference but delivered nothing.
    empty_in_a_row: u32,
    /// Whether first contact is over: an exchange has completed, or a summary has made it unnecessary.
    has_compared: bool,
    /// Like `has_compared`, but a state transfer resets it: see [`Exchanges::on_transfer_running`].
    has_fetched: bool,
}

/// All exchanges with connected peers.
#[derive(Debug)]
pub(crate) struct Exchanges {
    open: BTreeMap<NodeId, Exchange>,
    /// When to start an additional exchange (outside the regular rounds) with each peer.
    planned: BTreeMap<NodeId, Plan>,
    /// Has an entry for each connected peer, and for no other node.
    history: BTreeMap<NodeId, ExchangeHistory>,
    next_round: Moment,
    /// From this time on the rounds are long, unless there is activity before.
    idle_from: Moment,
    /// Earliest start of the next additional exchange.
    spaced_until: Moment,
    /// Additional exchanges are postponed until this time, while missing entries are being fetched.
    postponed_until: Moment,
}

impl Exchanges {
    pub(crate) fn new(cx: &mut Context) -> Self {
        let next_round = cx.now() + cx.jittered(cx.config().round);
        let now = cx.now();
        let idle_from = cx.now() + cx.config().round * ACTIVE_ROUNDS;
        Exchanges {
            open: BTreeMap::new(),
            planned: BTreeMap::new(),
            history: BTreeMap::new(),
            next_round,
            idle_from,
            spaced_until: now,
            postponed_until: now,
        }
    }

    pub(crate) fn next_deadline(&self, cx: &Context) -> Moment {
        let ends = self.timeouts(cx).map(|(_, at)| at);
        let free = self.planned.iter().filter(|(id, _)| !self.open.contains_key(id));
        let starts = free.map(|(_, plan)| self.earliest_start(plan.at, cx));
        ends.chain(starts).fold(self.next_round, Moment::min)
    }

    /// Returns whether a round is due, and if so schedules the next round after a jittered interval.
    pub(crate) fn is_round_due(&mut self, cx: &mut Context) -> bool {
        let is_due = self.next_round <= cx.now();
        if is_due {
            let factor = if cx.now() < self.idle_from { 1 } else { IDLE_ROUND_FACTOR };
            self.next_round = cx.now() + cx.jittered(cx.config().round * factor);
        }
        is_due
    }

    /// Keeps the rounds short, or makes them short again.
    pub(crate) fn on_activity(&mut self, cx: &Context) {
        if self.idle_from <= cx.now() {
            self.next_round = self.next_round.min(cx.now() + cx.config().round);
        }
        self.idle_from = cx.now() + cx.config().round * ACTIVE_ROUNDS;
    }

    /// Picks the peer for a round: of two random peers, the peer whose last exchange is older.
    pub(crate) fn pick_peer(&self, cx: &mut Context, state: &State) -> Option<NodeId> {
        let is_free = |id: &NodeId| !self.open.contains_key(id) && !self.is_spared(cx, state, *id);
        let free: Vec<NodeId> = self.history.keys().copied().filter(is_free).collect();
        if free.is_empty() {
            return None;
        }
        let first = free[cx.random(free.len())];
        let second = free[cx.random(free.len())];
        // `None` is less than any time, so a peer that has never had an exchange is preferred.
        if self.last_exchange(first) <= self.last_exchange(second) { Some(first) } else { Some(second) }
    }

    /// Whether the rounds skip a peer, because its link is quiet and an exchange would find nothing.
    fn is_spared(&self, cx: &Context, state: &State, id: NodeId) -> bool {
        let is_metered = |node| state.members().get(node).is_some_and(|member| member.is_metered);
        (is_metered(cx.me().node) || is_metered(id))
            && self.last_exchange(id).is_some_and(|at| cx.now().since(at) < QUIET_INTERVAL)
            && state.live(id).is_some_and(Live::agrees)
    }

    /// Returns the peer of the most overdue additional exchange,
    /// if `exchange_spacing` allows an exchange now.
    pub(crate) fn next_planned(&mut self, cx: &Context) -> Option<NodeId> {
        let free = self.planned.iter().filter(|(id, _)| !self.open.contains_key(id));
        let due = free.filter(|(_, plan)| self.earliest_start(plan.at, cx) <= cx.now());
        let (&peer, _) = due.min_by_key(|(_, plan)| plan.at)?;
        self.spaced_until = cx.now() + cx.config().exchange_spacing;
        Some(peer)
    }

    /// When an exchange that is planned for `at` may start.
    fn earliest_start(&self, at: Moment, cx: &Context) -> Moment {
        let postponed = self.postponed_until.clamp(at, at + cx.config().round);
        postponed.max(self.spaced_until)
    }

    /// Postpones the additional exchanges while this node fetches many entries. Each is postponed by a round
    /// at most, because a peer could claim many entries and deliver few.
    pub(crate) fn postpone(&mut self, cx: &Context) {
        self.postponed_until = cx.now() + cx.config().difference_timeout;
        // A peer that has sent its clock only waits until this node fetches from it, so it must not time out.
        for exchange in self.open.values_mut().filter(|exchange| exchange.has_reported) {
            exchange.answered = cx.now();
        }
    }

    /// Plans an exchange at `at` or earlier.
    pub(crate) fn plan(&mut self, with: NodeId, at: Moment) {
        self.add_plan(with, Plan { at, is_for_difference: false });
    }

    fn add_plan(&mut self, with: NodeId, mut plan: Plan) {
        if let Some(earlier) = self.planned.get(&with) {
            plan.at = plan.at.min(earlier.at);
            plan.is_for_difference &= earlier.is_for_difference;
        }
        if self.history.contains_key(&with) {
            self.planned.insert(with, plan);
        }
    }

    /// Schedules an exchange with a peer whose clock differs. The delay doubles after each exchange that
    /// fetched nothing, because under constant writes clocks always differ by entries in flight.
    pub(crate) fn plan_for_difference(&mut self, with: NodeId, cx: &Context) {
        const DOUBLINGS_MAX: u32 = 3;
        let empty_in_a_row = self.history.get(&with).map_or(0, |history| history.empty_in_a_row);
        let factor = 2_u32.pow(empty_in_a_row.min(DOUBLINGS_MAX));
        let at = cx.now() + cx.config().difference_timeout * factor;
        self.add_plan(with, Plan { at, is_for_difference: true });
    }

    /// Cancels the exchanges that were planned for a difference that has ended. For example, a writer's
    /// summary may arrive before the local disk has taken the write, and no further summary follows.
    pub(crate) fn cancel_for_differences(&mut self, has_ended: impl Fn(NodeId) -> bool) {
        self.planned.retain(|peer, plan| {
            // A first contact needs its exchange in any case.
            let has_compared = self.history.get(peer).is_some_and(|history| history.has_compared);
            !(plan.is_for_difference && has_compared && has_ended(*peer))
        });
    }

    /// Cancels the planned exchange with a peer that is in sync.
    pub(crate) fn cancel_planned(&mut self, with: NodeId) {
        self.planned.remove(&with);
        if let Some(history) = self.history.get_mut(&with) {
            history.has_compared = true;
            history.has_fetched = true;
        }
    }

    /// Registers a newly connected peer, and returns whether an exchange may start at once. Of several new
    /// peers only the first is asked at once, because it may deliver the entries of the rest too.
    pub(crate) fn on_peer_connected(&mut self, peer: NodeId) -> bool {
        self.on_peer_disconnected(peer);
        let is_busy = self.open.keys().any(|id| self.is_first_contact(*id));
        self.history.insert(peer, ExchangeHistory::default());
        !is_busy
    }

    pub(crate) fn is_first_contact(&self, peer: NodeId) -> bool {
        self.history.get(&peer).is_none_or(|history| !history.has_compared)
    }

    /// Forgets a disconnected peer. Returns whether an exchange with the peer was open.
    pub(crate) fn on_peer_disconnected(&mut self, peer: NodeId) -> bool {
        self.planned.remove(&peer);
        self.history.remove(&peer);
        self.open.remove(&peer).is_some()
    }

    /// Whether an exchange with `peer` began after `since` and has completed.
    pub(crate) fn has_exchanged_since(&self, peer: NodeId, since: Moment) -> bool {
        self.history.get(&peer).is_some_and(|history| history.began > Some(since))
    }

    pub(crate) fn is_open(&self, peer: NodeId) -> bool {
        self.open.contains_key(&peer)
    }

    /// Whether this node has fetched the writes that `peer` had when it connected.
    pub(crate) fn has_fetched(&self, peer: NodeId) -> bool {
        self.history.get(&peer).is_some_and(|history| history.has_fetched)
    }

    /// An exchange ends without the writes that a running transfer brings, and those may never arrive.
    pub(crate) fn on_transfer_running(&mut self) {
        self.history.values_mut().for_each(|history| history.has_fetched = false);
    }

    /// When the last exchange with a peer was completed.
    pub(crate) fn last_exchange(&self, peer: NodeId) -> Option<Moment> {
        self.history.get(&peer)?.last_exchange
    }
}

/// The life cycle of a single exchange.
impl Exchanges {
    pub(crate) fn begin(
        &mut self,
        with: NodeId,
        summary: Summary,
        clock: Clock,
        version: Version,
        now: Moment,
    ) {
        self.planned.remove(&with);
        let exchange = Exchange {
            summary,
            clock,
            version,
            began: now,
            answered: now,
            has_reported: false,
            awaited_writer: None,
            received: 0,
            sent: 0,
        };
        self.open.insert(with, exchange);
    }

    /// Finishes exchange `number` after the peer answered `Same`. Returns the local clock and its version
    /// from the start of the exchange.
    pub(crate) fn finish_as_equal(
        &mut self,
        peer: NodeId,
        number: u32,
        cx: &mut Context,
    ) -> Option<(Clock, Version)> {
        if self.open.get(&peer)?.summary.number != number {
            return None;
        }
        let Exchange { clock, version, .. } = self.finish(peer, true, cx)?;
        Some((clock, version))
    }

    /// When the first exchange with a new peer began, as long as the peer hasn't sent its clock.
    pub(crate) fn first_report_awaited_since(&self, peer: NodeId) -> Option<Moment> {
        let exchange = self.open.get(&peer)?;
        (self.is_first_contact(peer) && !exchange.has_reported).then_some(exchange.began)
    }

    /// Records that the peer has sent a part of its clock. `all` means that the clock is now complete.
    pub(crate) fn on_clock_report(&mut self, peer: NodeId, theirs: Summary, all: bool, now: Moment) {
        if let Some(exchange) = self.open.get_mut(&peer) {
            // A peer with an equal state answers `Same`, so such a report may be older than the exchange.
            exchange.has_reported |= all && theirs.both() != exchange.summary.both();
            exchange.answered = now;
        }
    }

    pub(crate) fn count_received_entries(&mut self, peer: NodeId, entries: usize, now: Moment) {
        if let Some(exchange) = self.open.get_mut(&peer) {
            exchange.received += entries;
            exchange.answered = now;
        }
    }

    pub(crate) fn count_sent_entries(&mut self, peer: NodeId, entries: usize) {
        if let Some(exchange) = self.open.get_mut(&peer) {
            exchange.sent += entries;
        }
    }

    /// Completes each exchange whose peer has sent its clock, unless `has_more` says that the peer still has
    /// entries to fetch. It also gets the exchange's awaited writer. Returns the peers of the completed ones.
    pub(crate) fn finish_completed(
        &mut self,
        cx: &mut Context,
        mut has_more: impl FnMut(NodeId, &mut Option<ReplicaId>) -> bool,
    ) -> Vec<NodeId> {
        let reported = self.open.iter_mut().filter(|(_, exchange)| exchange.has_reported);
        let completed = Vec::from_iter(
            reported.filter_map(|(id, it)| (!has_more(*id, &mut it.awaited_writer)).then_some(*id)),
        );
        for peer in &completed {
            self.finish(*peer, false, cx);
        }
        completed
    }

    fn finish(&mut self, peer: NodeId, equal: bool, cx: &mut Context) -> Option<Exchange> {
        let exchange = self.open.remove(&peer)?;
        let history = self.history.entry(peer).or_default();
        history.last_exchange = Some(cx.now());
        history.began = Some(exchange.began);
        history.has_compared = true;
        history.has_fetched = true;
        let is_worth_it = equal || exchange.received > 0;
        history.empty_in_a_row = if is_worth_it { 0 } else { history.empty_in_a_row.saturating_add(1) };
        let Exchange { sent, received, began, .. } = exchange;
        cx.event(Event::ExchangeDone { peer, equal, sent, received, after: cx.now().since(began) });
        Some(exchange)
    }

    pub(crate) fn timed_out_peers(&self, cx: &Context) -> Vec<NodeId> {
        self.timeouts(cx).filter(|(_, at)| *at <= cx.now()).map(|(peer, _)| peer).collect()
    }

    /// The peer of each open exchange, and when it times out.
    fn timeouts(&self, cx: &Context) -> impl Iterator<Item = (NodeId, Moment)> {
        let timeout = cx.config().exchange_timeout;
        self.open.iter().map(move |(peer, exchange)| (*peer, cx.deadline(peer, exchange.answered, timeout)))
    }

    /// Drops the open exchange with `peer`. Returns whether an exchange was open.
    pub(crate) fn abandon(&mut self, peer: NodeId, why: AbandonReason, now: Moment) -> bool {
        if why == AbandonReason::Timeout {
            // The timeout may be due to a suspension of this process, so retry the exchange at once.
            self.plan(peer, now);
        }
        self.open.remove(&peer).is_some()
    }
}
