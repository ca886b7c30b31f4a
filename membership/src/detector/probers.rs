//! The probers of one investigation: the members that this node asks to ping a silent member, the *subject*.
//!
//! SWIM chooses them at random. Here a message needs a connection, and a new connection costs a handshake. In
//! a large overlay most pairs of members aren't connected, but the subject's *observers*, which ping it
//! regularly, are connected to it. So the candidates differ in their cost:
//!
//! | candidate | handshakes |
//! |---|---|
//! | an observer that is connected to this node | none |
//! | another observer | this node dials the prober |
//! | another member that is connected to this node | the prober may have to dial the subject |
//!
//! Each round prefers members that haven't been asked yet, because a verdict needs the replies of several.

use crate::context::Context;
use crate::evidence::Evidence;
use crate::message::{Message, PingReq};
use crate::timers::Timer;
use chinwag_base::{Lane, Moment, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// Probers asked per round, and probers that must fail for a verdict (fewer if fewer members exist).
pub(super) const PROBERS: usize = 3;
/// Probers asked when checking a peer's claim. More than usual, because a lost frame would cost a round.
pub(super) const PROBERS_FOR_CLAIM: usize = 6;
/// Number of recent rounds whose replies are still accepted, because a prober that has to dial answers late.
const OPEN_ROUNDS_MAX: usize = 8;
/// Bounds the memory of a long investigation. Beyond it, all members count as not asked again.
const ASKED_MAX: usize = 4 * PROBERS * OPEN_ROUNDS_MAX;

#[derive(Debug, Default)]
pub(super) struct Probers {
    /// The subject's observers. Empty in a small overlay, where all members are connected.
    observers: BTreeSet<NodeId>,
    /// The probers of all rounds so far.
    asked: BTreeSet<NodeId>,
    /// The recent rounds, oldest first.
    rounds: Vec<Round>,
    /// Probers that must be dialled first, with the nonce to send them.
    deferred: BTreeMap<NodeId, u64>,
}

#[derive(Debug)]
struct Round {
    /// The random number in the round's requests, which each reply must repeat.
    nonce: u64,
    /// The probers that haven't replied.
    awaited: BTreeSet<NodeId>,
}

impl Probers {
    pub(super) fn set_observers(&mut self, observers: BTreeSet<NodeId>) {
        self.observers = observers;
    }

    /// The state before the first round.
    pub(super) fn without_requests(&self) -> Self {
        Probers { observers: self.observers.clone(), ..Probers::default() }
    }

    /// Chooses up to `count` probers. With `prefers_connected`, those that this node must dial come last.
    pub(super) fn choose(
        &self,
        cx: &mut Context,
        count: usize,
        prefers_connected: bool,
        can_probe: impl Fn(&NodeId) -> bool,
    ) -> Vec<NodeId> {
        let mut connected_observers = Vec::new();
        let mut unconnected_observers = Vec::new();
        for &id in &self.observers {
            if self.asked.contains(&id) || !can_probe(&id) {
                continue;
            }
            if cx.is_connected(&id) {
                connected_observers.push(id);
            } else {
                unconnected_observers.push(id);
            }
        }

        let mut new_peers = Vec::new();
        let mut asked_peers = Vec::new();
        for id in cx.connections().peers() {
            if connected_observers.contains(&id) || !can_probe(&id) {
                continue;
            }
            if self.asked.contains(&id) {
                asked_peers.push(id);
            } else {
                new_peers.push(id);
            }
        }

        let best_first = if prefers_connected {
            [connected_observers, new_peers, asked_peers, unconnected_observers]
        } else {
            [connected_observers, unconnected_observers, new_peers, asked_peers]
        };
        let mut chosen = Vec::new();
        for candidates in best_first {
            let missing = count - chosen.len();
            chosen.extend(cx.sample(candidates, missing));
        }
        chosen
    }

    /// Sends the requests of a new round. Probers without a connection are dialled at `dial_at`.
    pub(super) fn ask(&mut self, cx: &mut Context, subject: NodeId, probers: Vec<NodeId>, dial_at: Moment) {
        let nonce = cx.nonce();
        if !probers.is_empty() {
            cx.log_evidence(subject, Evidence::IndirectProbesSent(probers.clone()));
        }
        if self.asked.len() > ASKED_MAX {
            self.asked.clear();
        }
        self.asked.extend(&probers);
        if self.rounds.len() == OPEN_ROUNDS_MAX {
            self.rounds.remove(0);
        }
        self.rounds.push(Round { nonce, awaited: probers.iter().copied().collect() });

        for prober in probers {
            if cx.is_connected(&prober) {
                cx.send(prober, Lane::Probe, Message::PingReq(PingReq { subject, nonce }));
            } else {
                self.deferred.insert(prober, nonce);
                cx.set_timer_earlier(Timer::DialProbers(subject), dial_at);
            }
        }
    }

    /// Sends the request that has waited for a connection to `prober`, if there is one.
    pub(super) fn send_deferred_request(&mut self, cx: &mut Context, subject: NodeId, prober: NodeId) {
        if let Some(nonce) = self.deferred.remove(&prober) {
            cx.send(prober, Lane::Probe, Message::PingReq(PingReq { subject, nonce }));
        }
    }

    /// Records a reply. Returns false if it is too old, is a duplicate, or wasn't requested.
    pub(super) fn accept_reply(&mut self, prober: NodeId, nonce: u64) -> bool {
        let Some(round) = self.rounds.iter_mut().find(|round| round.nonce == nonce) else { return false };
        round.awaited.remove(&prober)
    }

    /// The probers of the recent rounds that haven't replied.
    pub(super) fn awaited(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.rounds.iter().flat_map(|round| &round.awaited).copied()
    }

    /// The probers whose requests wait for a connection.
    pub(super) fn deferred(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.deferred.keys().copied()
    }

    pub(super) fn is_first_round(&self) -> bool {
        self.rounds.is_empty()
    }
}
