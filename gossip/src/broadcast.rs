//! The broadcast of new entries: direct pushes, or forwarding along three rings.
//!
//! Among five laptops, ada sends a new write to the other four ([`Message::Push`]), and they don't forward
//! it. The crate's documentation explains the [terms](crate#terms).
//!
//! Among a thousand members, she is connected to only some. She sends the write to those as a
//! [`Message::Relay`], and each member forwards the first copy to its *successors*: the next of its peers on
//! each of three hash rings (`state/rings`). Each member is the successor of three others, so it gets three
//! copies, and a lost frame or a dead member delays nothing. (Birman et al., *Bimodal multicast*, TOCS 1999,
//! also follows a cheap, unreliable broadcast by anti-entropy. Voulgaris and van Steen, *Hybrid
//! dissemination*, Middleware 2007, show that a ring makes the few links of such a broadcast reach all.)
//!
//! A small overlay uses the rings too while the writer lacks a connection to some member. A member with up to
//! three other peers then forwards to all of them.
//!
//! Forwarding waits neither for the disk nor for the writes that a bundle follows. Pushes may overtake each
//! other, so each names those writes ([`after`]), and its receiver holds it back until they have arrived
//! ([`held`]). A receiver that is far behind pauses the pushes to it ([`push_pauses`]).

pub(crate) mod after;
pub(crate) mod held;
pub(crate) mod push_pauses;

use crate::broadcast::push_pauses::PAUSE_TIME;
use crate::context::Context;
use crate::frames::{gossip_frames, split_clock};
use crate::state::State;
use crate::{After, Message, Path};
use chinwag_base::limits::{ACK_BYTES_MAX, FORWARDED_BUNDLES_MAX, FORWARDED_COPIES_MAX};
use chinwag_base::{Moment, NodeId, ReplicaId};
use chinwag_crdt::{Bundle, Dot};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

#[derive(Debug, Default)]
pub(crate) struct Broadcast {
    /// The peers that have asked for a pause of the pushes, and when it ends.
    paused: BTreeMap<NodeId, Moment>,
    /// The first dot of each bundle that was forwarded recently, and the number of its copies so far.
    forwarded: BTreeMap<Dot, usize>,
    /// The dots in `forwarded`, oldest first.
    order: VecDeque<Dot>,
    /// Number of received `Push` and `Relay` messages that were of no use.
    unproductive: u64,
}

/// Sending entries.
impl Broadcast {
    /// Sends this node's own entries of one commit, which follow `after`.
    pub(crate) fn push(&mut self, cx: &mut Context, state: &State, own: Vec<Arc<Bundle>>, after: After) {
        let peers = state.live_peers().count();
        let is_receiver = |id: NodeId| !self.is_paused(cx, id);
        let has_few_peers = peers <= cx.config().push_peers_max;
        let receivers: Vec<NodeId> = if has_few_peers {
            state.live_peers().map(|(id, _)| id).filter(|id| is_receiver(*id)).collect()
        } else {
            state.successors(is_receiver)
        };

        let reaches_all_members = has_few_peers && peers == state.members().alive_others();
        for (bundles, after) in gossip_frames(own, after) {
            let message = if reaches_all_members {
                Message::Push { bundles, after }
            } else {
                Message::Relay { bundles, after }
            };
            cx.send_all(receivers.clone(), message);
        }
    }

    /// Forwards bundles that the peer `from` has relayed. The first one follows `after`.
    pub(crate) fn forward(
        &mut self,
        cx: &mut Context,
        state: &State,
        bundles: Vec<Arc<Bundle>>,
        after: After,
        from: NodeId,
    ) {
        let Some(author) = bundles.first().map(|bundle| bundle.author()) else { return };
        for bundle in &bundles {
            self.record_forwarded(bundle.first());
        }

        let next = state.successors(|id| id != from && id != author && !self.is_paused(cx, id));
        for (bundles, after) in gossip_frames(bundles, after) {
            cx.send_all(next.clone(), Message::Relay { bundles, after });
        }
    }

    fn is_paused(&self, cx: &Context, peer: NodeId) -> bool {
        self.paused.get(&peer).is_some_and(|until| cx.now() < *until)
    }

    pub(crate) fn on_pause(&mut self, cx: &Context, from: NodeId) {
        self.paused.insert(from, cx.now() + PAUSE_TIME);
    }

    /// Ends the pause of a peer, at its request or with its connection.
    pub(crate) fn end_pause(&mut self, peer: NodeId) {
        self.paused.remove(&peer);
    }
}

/// Recognising duplicates.
impl Broadcast {
    fn record_forwarded(&mut self, dot: Dot) {
        if self.order.len() >= FORWARDED_BUNDLES_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.forwarded.remove(&oldest);
        }
        if self.forwarded.insert(dot, 1).is_none() {
            self.order.push_back(dot);
        }
    }

    /// Whether a bundle was already forwarded. The clock recognises most duplicates, but not those of a
    /// bundle that is held back, or that the disk has refused.
    pub(crate) fn was_forwarded(&self, bundle: &Bundle) -> bool {
        self.forwarded.contains_key(&bundle.first())
    }

    /// Counts a further copy of a bundle. Returns whether the rings explain that copy.
    pub(crate) fn count_copy(&mut self, bundle: &Bundle) -> bool {
        let Some(copies) = self.forwarded.get_mut(&bundle.first()) else { return false };
        *copies = copies.saturating_add(1);
        *copies <= FORWARDED_COPIES_MAX
    }

    pub(crate) fn unproductive_message_count(&self) -> u64 {
        self.unproductive
    }

    pub(crate) fn count_unproductive(&mut self) {
        self.unproductive += 1;
    }
}

/// Acknowledges durable bundles to their writers, which may wait for that, and to the peers from which they
/// were fetched.
pub(crate) fn acknowledge_bundles(
    cx: &mut Context,
    state: &State,
    bundles: &[Arc<Bundle>],
    paths: &BTreeMap<Dot, Path>,
) {
    // For each receiver, the writers whose part of the local clock it gets.
    let mut due: BTreeMap<NodeId, BTreeSet<ReplicaId>> = BTreeMap::new();
    for bundle in bundles {
        let writer = bundle.first().replica;
        if writer == cx.me() {
            continue;
        }
        due.entry(writer.node).or_default().insert(writer);
        if let Some(Path::Synced { from }) = paths.get(&bundle.first()) {
            due.entry(*from).or_default().insert(writer);
        }
    }

    for (to, writers) in due {
        if state.peers().contains_key(&to) {
            acknowledge(cx, state, to, writers);
        }
    }
}

/// Sends the durable local clock, restricted to `replicas`, to the peer `to`.
pub(crate) fn acknowledge(cx: &mut Context, state: &State, to: NodeId, replicas: BTreeSet<ReplicaId>) {
    let replicas: Vec<ReplicaId> = replicas.into_iter().collect();
    for clock in split_clock(state.replica().clock(), &replicas, ACK_BYTES_MAX) {
        cx.send(to, Message::Ack { clock });
    }
}
