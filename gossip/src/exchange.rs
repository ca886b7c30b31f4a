//! Anti-entropy exchanges: with which peer, when, and for how long.
//!
//! In every round each node meets one peer (Demers et al., PODC 1987). Additional exchanges follow first contact, gaps in
//! pushed entries, and differences that last longer than entries need to arrive. An exchange is complete when the peer
//! has sent its clock and has nothing left that we lack.

use crate::context::Context;
use crate::versions::Version;
use crate::{AbandonReason, Event};
use chinwag_base::{Moment, NodeId};
use chinwag_crdt::Clock;
use std::collections::BTreeMap;

/// An exchange that we started.
#[derive(Debug)]
struct Exchange {
    /// The number of its opening summary.
    number: u32,
    /// Our clock in that summary: if the peer answers that it has the same, this is its clock.
    clock: Clock,
    version: Version,
    began: Moment,
    /// When the peer last answered.
    answered: Moment,
    /// Whether the peer has sent its clock.
    has_reported: bool,
    /// Entries received from the peer, and sent to it.
    received: usize,
    sent: usize,
}

/// Earlier exchanges with a peer.
#[derive(Debug, Default)]
struct History {
    /// When the last one was completed.
    last_exchange: Option<Moment>,
    /// When that one began.
    began: Option<Moment>,
    /// Consecutive exchanges that found a difference but delivered nothing.
    empty_in_a_row: u32,
}

/// All exchanges with connected peers.
#[derive(Debug)]
pub(crate) struct Exchanges {
    open: BTreeMap<NodeId, Exchange>,
    /// When to start additional exchanges.
    planned: BTreeMap<NodeId, Moment>,
    history: BTreeMap<NodeId, History>,
    next_round: Moment,
    /// Earliest start of the next additional exchange.
    spaced_until: Moment,
    /// Until then they wait for the entries that are being fetched.
    postponed_until: Moment,
}

impl Exchanges {
    pub(crate) fn new(cx: &mut Context) -> Self {
        let next_round = cx.now() + cx.jittered(cx.config().round);
        let (open, planned, history) = Default::default();
        Exchanges { open, planned, history, next_round, spaced_until: cx.now(), postponed_until: cx.now() }
    }

    pub(crate) fn next_deadline(&self, cx: &Context) -> Moment {
        let ends = self.open.values().map(|exchange| exchange.answered + cx.config().exchange_timeout);
        let free = self.planned.iter().filter(|(id, _)| !self.open.contains_key(id));
        let starts = free.map(|(_, at)| self.start_of(*at, cx));
        ends.chain(starts).fold(self.next_round, Moment::min)
    }

    /// Whether a round is due. The next one follows after the interval, jittered.
    pub(crate) fn is_round_due(&mut self, cx: &mut Context) -> bool {
        let is_due = self.next_round <= cx.now();
        if is_due {
            self.next_round = cx.now() + cx.jittered(cx.config().round);
        }
        is_due
    }

    /// The peer to meet in a round: of two random ones, that with the older last exchange.
    pub(crate) fn pick_peer(&self, cx: &mut Context) -> Option<NodeId> {
        let free: Vec<NodeId> =
            self.history.keys().copied().filter(|id| !self.open.contains_key(id)).collect();
        if free.is_empty() {
            return None;
        }
        let picked = [0; 2].map(|_| free[cx.random(free.len())]);
        picked.into_iter().min_by_key(|id| self.last_exchange(*id))
    }

    /// The most overdue additional exchange, if the spacing allows one.
    pub(crate) fn next_planned(&mut self, cx: &Context) -> Option<NodeId> {
        let due = self
            .planned
            .iter()
            .filter(|(id, at)| self.start_of(**at, cx) <= cx.now() && !self.open.contains_key(id));
        let (_, peer) = due.map(|(id, at)| (*at, *id)).min()?;
        self.spaced_until = cx.now() + cx.config().exchange_spacing;
        Some(peer)
    }

    /// When an exchange that is planned for `at` may start.
    fn start_of(&self, at: Moment, cx: &Context) -> Moment {
        self.postponed_until.clamp(at, at + cx.config().round).max(self.spaced_until)
    }

    /// Delays the additional exchanges, each by a round at most: a peer may claim much and deliver little.
    pub(crate) fn postpone(&mut self, cx: &Context) {
        self.postponed_until = cx.now() + cx.config().difference_timeout;
    }

    /// Plans an exchange at `at` or earlier.
    pub(crate) fn plan(&mut self, with: NodeId, at: Moment) {
        if self.history.contains_key(&with) {
            self.planned.entry(with).and_modify(|before| *before = at.min(*before)).or_insert(at);
        }
    }

    /// Plans one with a peer whose clock differs. While all members write, clocks always differ, and exchanges find only
    /// entries already in flight: so the difference must last longer after each such exchange.
    pub(crate) fn plan_for_difference(&mut self, with: NodeId, cx: &Context) {
        const DOUBLINGS_MAX: u32 = 3;
        let empty_in_a_row = self.history.get(&with).map_or(0, |history| history.empty_in_a_row);
        self.plan(with, cx.now() + cx.config().difference_timeout * (1 << empty_in_a_row.min(DOUBLINGS_MAX)));
    }

    /// Cancels the planned exchange with a peer that is in sync.
    pub(crate) fn cancel_planned(&mut self, with: NodeId) {
        self.planned.remove(&with);
    }

    /// A peer has connected. Returns whether an exchange may start at once: of several new peers the first may bring what
    /// the others hold.
    pub(crate) fn connected(&mut self, peer: NodeId) -> bool {
        self.disconnected(peer);
        let is_busy = self.open.keys().any(|id| self.last_exchange(*id).is_none());
        self.history.insert(peer, History::default());
        !is_busy
    }

    /// Returns whether an exchange was open.
    pub(crate) fn disconnected(&mut self, peer: NodeId) -> bool {
        self.planned.remove(&peer);
        self.history.remove(&peer);
        self.open.remove(&peer).is_some()
    }

    /// Whether an exchange with a peer has begun after `since`, and is complete.
    pub(crate) fn has_exchanged_since(&self, peer: NodeId, since: Moment) -> bool {
        self.history.get(&peer).is_some_and(|history| history.began > Some(since))
    }

    /// When the last exchange with a peer was completed.
    pub(crate) fn last_exchange(&self, peer: NodeId) -> Option<Moment> {
        self.history.get(&peer)?.last_exchange
    }
}

/// One exchange.
impl Exchanges {
    pub(crate) fn begin(&mut self, with: NodeId, number: u32, clock: Clock, version: Version, now: Moment) {
        self.planned.remove(&with);
        let (began, answered, has_reported, received, sent) = (now, now, false, 0, 0);
        self.open
            .insert(with, Exchange { number, clock, version, began, answered, has_reported, received, sent });
    }

    /// The peer has answered exchange `number`: it holds the same as we did. Returns our clock of then, and its version.
    pub(crate) fn is_equal(
        &mut self,
        peer: NodeId,
        number: u32,
        cx: &mut Context,
    ) -> Option<(Clock, Version)> {
        self.open.get(&peer).filter(|exchange| exchange.number == number)?;
        let Exchange { clock, version, .. } = self.finish(peer, true, cx)?;
        Some((clock, version))
    }

    /// The peer has sent a part of its clock, or `all` of it.
    pub(crate) fn reported(&mut self, peer: NodeId, all: bool, now: Moment) {
        if let Some(exchange) = self.open.get_mut(&peer) {
            (exchange.has_reported, exchange.answered) = (exchange.has_reported || all, now);
        }
    }

    pub(crate) fn received(&mut self, peer: NodeId, entries: usize, now: Moment) {
        if let Some(exchange) = self.open.get_mut(&peer) {
            (exchange.received, exchange.answered) = (exchange.received + entries, now);
        }
    }

    pub(crate) fn sent(&mut self, peer: NodeId, entries: usize) {
        if let Some(exchange) = self.open.get_mut(&peer) {
            exchange.sent += entries;
        }
    }

    /// Completes the exchanges whose peer has sent its clock and has nothing left, by `has_more`.
    pub(crate) fn finish_completed(&mut self, cx: &mut Context, mut has_more: impl FnMut(NodeId) -> bool) {
        let reported = self.open.iter().filter(|(_, exchange)| exchange.has_reported);
        for peer in reported.map(|(id, _)| *id).collect::<Vec<_>>() {
            if !has_more(peer) {
                self.finish(peer, false, cx);
            }
        }
    }

    fn finish(&mut self, peer: NodeId, equal: bool, cx: &mut Context) -> Option<Exchange> {
        let exchange = self.open.remove(&peer)?;
        let history = self.history.entry(peer).or_default();
        (history.last_exchange, history.began) = (Some(cx.now()), Some(exchange.began));
        let is_worth_it = equal || exchange.received > 0;
        history.empty_in_a_row = if is_worth_it { 0 } else { history.empty_in_a_row.saturating_add(1) };
        let Exchange { sent, received, began, .. } = exchange;
        cx.event(Event::ExchangeDone { peer, equal, sent, received, after: cx.now().since(began) });
        Some(exchange)
    }

    pub(crate) fn timed_out(&self, cx: &Context) -> Vec<NodeId> {
        let is_over = |exchange: &Exchange| exchange.answered + cx.config().exchange_timeout <= cx.now();
        self.open.iter().filter(|(_, exchange)| is_over(exchange)).map(|(id, _)| *id).collect()
    }

    /// Drops the exchange with a peer. Returns whether there was one.
    pub(crate) fn abandon(&mut self, peer: NodeId, why: AbandonReason, now: Moment) -> bool {
        if why == AbandonReason::Timeout {
            // This process may have been suspended: start again at once.
            self.plan(peer, now);
        }
        self.open.remove(&peer).is_some()
    }
}
