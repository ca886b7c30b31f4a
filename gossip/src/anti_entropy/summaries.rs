//! Decides when to send the peers a summary: the digests of the local clock and state (see the
//! [terms](crate#terms)).
//!
//! From a summary, a peer learns whether it is in sync with this node. A summary after each write would be
//! wasteful, because each member would send it to every other, and the next write would outdate it. So it is
//! sent once the writes seem to have ended: by default 20 ms after a single write, or 30 ms after the last of
//! several that came 15 ms apart. While writes go on, the rounds of anti-entropy send summaries instead.
//! A catch-up counts as one change, because only its last step can make the state equal to a peer's.

use crate::context::Context;
use crate::state::State;
use crate::{Message, Summary};
use chinwag_base::{Moment, NodeId};

/// The time between two summaries grows by one `summary_spacing` for every 32 peers, which bounds the number
/// of messages in a second.
const PEERS_PER_SPACING: u32 = 32;
/// The rounds of a difference in each of which an unchanged summary is repeated, because it may be lost.
const QUICK_REPEATS: u32 = 3;
/// Later it is repeated in one round of this many. A peer that differs for so long may be catching up on a
/// slow link, which the summaries of all its peers would share.
const ROUNDS_PER_LATE_REPEAT: u32 = 8;

#[derive(Debug, Default)]
pub(crate) struct Summaries {
    /// The number of the last summary.
    number: u32,
    /// When to send the next summary to all peers.
    due: Option<Moment>,
    sent: Option<Moment>,
    /// When the local state last changed.
    changed: Option<Moment>,
    /// The number of consecutive rounds in which a peer has differed.
    differing_rounds: u32,
}

impl Summaries {
    pub(crate) fn next_deadline(&self) -> Option<Moment> {
        self.due
    }

    /// Returns a summary of the durable local state, with the next summary number.
    pub(crate) fn next(&mut self, state: &State) -> Summary {
        self.number = self.number.wrapping_add(1);
        Summary { number: self.number, ..state.summary() }
    }

    /// Schedules a summary after a change of the local state, or postpones the one that is scheduled.
    pub(crate) fn plan(&mut self, cx: &Context, peers: usize) {
        let now = cx.now();
        let config = cx.config();
        // In a series of changes, only a pause of twice their last interval counts as the end.
        let mut quiet = config.settle;
        if let Some(changed) = self.changed
            && now.since(changed) < config.summary_spacing
        {
            let pause = (now.since(changed) * 2).min(config.summary_spacing);
            quiet = quiet.max(pause);
        }
        self.changed = Some(now);

        let mut due = now + quiet;
        if let Some(sent) = self.sent {
            let factor = 1 + peers as u32 / PEERS_PER_SPACING;
            due = due.max(sent + config.summary_spacing * factor);
        }
        self.due = if peers > 0 { Some(due) } else { None };
    }

    /// Sends the planned summary to all peers, if it is due.
    pub(crate) fn send_due(&mut self, cx: &mut Context, state: &State) {
        if self.due.is_some_and(|at| at <= cx.now()) {
            self.due = None;
            self.sent = Some(cx.now());
            self.send(cx, state, state.peers().keys().copied(), false);
        }
    }

    /// Begins a round. Returns whether to send a summary to the peers that differ.
    pub(crate) fn on_round(&mut self, does_a_peer_differ: bool) -> bool {
        self.differing_rounds = if does_a_peer_differ { self.differing_rounds.wrapping_add(1) } else { 0 };
        let has_unsent_change = self.due.is_some();
        has_unsent_change
            || self.differing_rounds <= QUICK_REPEATS
            || self.differing_rounds.is_multiple_of(ROUNDS_PER_LATE_REPEAT)
    }

    /// Sends a summary to the peers `to`. With `ask`, each peer replies with its own summary.
    pub(crate) fn send(
        &mut self,
        cx: &mut Context,
        state: &State,
        to: impl IntoIterator<Item = NodeId>,
        ask: bool,
    ) {
        let to: Vec<NodeId> = to.into_iter().collect();
        if !to.is_empty() {
            cx.send_all(to, Message::Summary { summary: self.next(state), ask });
        }
    }
}
