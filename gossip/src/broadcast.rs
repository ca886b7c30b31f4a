//! The broadcast of new entries: direct pushes, or a tree if the overlay is large or the writer isn't
//! connected to all members.
//!
//! Among five laptops, ada sends a new write to the other four. Among a thousand members she sends it to a
//! few peers, and each of them forwards it. The crate's documentation explains the [terms](crate#terms).
//!
//! In Plumtree (Leitão, Pereira, Rodrigues, *Epidemic broadcast trees*, SRDS 2007) every node divides its
//! connections into two groups. On *eager* connections, new entries are forwarded at once
//! ([`Message::Relay`]); on *lazy* ones they are only announced. At first too many connections are eager, and
//! entries arrive twice; the receiver of a duplicate makes the connection that delivered it lazy
//! ([`Message::Prune`]). The remaining eager connections, the faster ones, form a tree. An entry that was
//! announced but doesn't arrive is fetched from its announcer, and that connection becomes eager
//! ([`Message::Graft`]), which repairs the tree after a lost node or frame.
//!
//! Pushes may overtake each other. So each names the writes that it follows ([`after`]), and its receiver
//! holds it back until they have arrived ([`held`]). A receiver that is far behind pauses the pushes to it
//! ([`push_pauses`]).
//!
//! # Departures from the Plumtree paper
//!
//! - **The clock is the duplicate filter**, where the paper stores the ids of all received messages. An entry
//!   that the clock covers, or that is being written to disk, is a duplicate.
//!   Only the senders of the latest entries are recorded.
//! - **An announcement is an acknowledgement** ([`Message::Ack`]): it means "durable here", which also serves
//!   clients that wait for replication. Forwarding an entry doesn't wait for the disk, announcing it does.
//! - **Announced entries are fetched as in anti-entropy**, with [`Message::Want`] on the reliable lane and
//!   within the same limits. A graft follows only if the entry still hadn't arrived by then, and makes the
//!   connection eager. So a slow branch of the tree isn't replaced.
//! - **Forwarding doesn't wait for the order either.** A node forwards a bundle with its list [`After`] even
//!   if it has to hold the bundle back itself, and each receiver checks the list on its own.
//! - **A connection is pruned only if the first copy arrived along the tree too.** A copy from an exchange
//!   doesn't show which connections are fast.
//! - **Two paths after a loss**: a node that had to fetch an entry keeps two paths for some minutes, and a
//!   peer that received its graft keeps forwarding for as long, despite duplicates.
//!   While packets are lost, a stalled stream would interrupt a single tree at every write.
//! - **A writer that is connected to all members, as in a full mesh, pushes to all of them**
//!   ([`Message::Push`]), and receivers don't forward: one hop is faster than any tree, and concurrent
//!   writers would prune each other's branches.

pub(crate) mod after;
pub(crate) mod held;
pub(crate) mod push_pauses;

use crate::broadcast::push_pauses::PAUSE_TIME;
use crate::context::Context;
use crate::frames::{fits, gossip_frames, split_clock};
use crate::state::State;
use crate::{After, Message, Path};
use chinwag_base::limits::{ACK_BYTES_MAX, EAGER_PEERS_MAX, INITIAL_EAGER_PEERS, TREE_FIRST_SENDERS_MAX};
use chinwag_base::{Lane, Moment, NodeId, ReplicaId};
use chinwag_crdt::{Bundle, Dot};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

#[derive(Debug, Default)]
pub(crate) struct Broadcast {
    /// Peers to which new entries are forwarded at once. Each end of a connection keeps its own set.
    eager: BTreeSet<NodeId>,
    /// When each peer last delivered a new entry along the tree, or sent a graft.
    useful: BTreeMap<NodeId, Moment>,
    /// When to fetch the entries that a peer has announced.
    grafts: BTreeMap<NodeId, Moment>,
    /// When each peer last sent a graft.
    grafted: BTreeMap<NodeId, Moment>,
    /// The peers that have asked for a pause of the pushes, and when it ends.
    paused: BTreeMap<NodeId, Moment>,
    /// Until this time, duplicates along a second tree path aren't pruned.
    /// Set when a missing entry had to be fetched.
    dual_path_until: Option<Moment>,
    /// Number of received `Push` and `Relay` messages that contained no new entry.
    unproductive: u64,
    /// The copies received of each recent bundle, keyed by the bundle's first dot.
    copies: BTreeMap<Dot, ReceivedCopies>,
    /// The dots in `copies`, oldest first.
    order: VecDeque<Dot>,
}

/// The copies of a bundle that have arrived along the tree.
#[derive(Debug)]
struct ReceivedCopies {
    /// The peer that delivered the first copy; `None` for this node's own bundle.
    first: Option<NodeId>,
    /// Zero for a bundle that a fetch has brought before the tree.
    count: u32,
}

/// Sending entries and acknowledgements.
impl Broadcast {
    pub(crate) fn unproductive_message_count(&self) -> u64 {
        self.unproductive
    }

    pub(crate) fn count_unproductive(&mut self) {
        self.unproductive += 1;
    }

    /// Sends this node's own entries of one commit, which follow `after`.
    pub(crate) fn push(&mut self, cx: &mut Context, state: &State, own: Vec<Arc<Bundle>>, after: After) {
        if !can_push_to_all_members(cx, state) {
            return self.forward(cx, state, own, after, None);
        }
        let all: Vec<NodeId> =
            state.live_peers().map(|(id, _)| id).filter(|id| !self.is_paused(cx, *id)).collect();
        for (bundles, after) in gossip_frames(own, after) {
            cx.send_all(all.clone(), Message::Push { bundles, after });
        }
    }

    /// Forwards bundles along the tree, except to the peer that sent them. The first one follows `after`.
    pub(crate) fn forward(
        &mut self,
        cx: &mut Context,
        state: &State,
        bundles: Vec<Arc<Bundle>>,
        after: After,
        from: Option<NodeId>,
    ) {
        for bundle in &bundles {
            self.record(bundle.first(), ReceivedCopies { first: from, count: 1 });
        }
        let is_next = |id: &NodeId| Some(*id) != from && state.is_alive(*id) && !self.is_paused(cx, *id);
        let next: Vec<NodeId> = self.eager.iter().copied().filter(is_next).collect();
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

    pub(crate) fn on_resume(&mut self, from: NodeId) {
        self.paused.remove(&from);
    }

    fn record(&mut self, dot: Dot, copies: ReceivedCopies) {
        if self.order.len() >= TREE_FIRST_SENDERS_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.copies.remove(&oldest);
        }
        if self.copies.insert(dot, copies).is_none() {
            self.order.push_back(dot);
        }
    }

    /// Whether a bundle was already forwarded. If the disk refuses a bundle, only this check stops the bundle
    /// from circulating.
    pub(crate) fn was_forwarded(&self, bundle: &Bundle) -> bool {
        self.copies.get(&bundle.first()).is_some_and(|copies| copies.count > 0)
    }

    /// Records a bundle that a fetch has brought. A fetch brings all that this node lacks, also bundles that
    /// are still on their way along the tree, and the nodes behind this one wait for those copies.
    pub(crate) fn record_fetched(&mut self, bundle: &Bundle) {
        if !self.was_forwarded(bundle) {
            self.record(bundle.first(), ReceivedCopies { first: None, count: 0 });
        }
    }

    /// Whether this node has fetched the bundle, and must still forward the first copy from the tree.
    pub(crate) fn has_only_fetched(&self, bundle: &Bundle) -> bool {
        self.copies.get(&bundle.first()).is_some_and(|copies| copies.count == 0)
    }

    /// Acknowledges and announces durable entries: to their writers and senders, and, for entries that travel
    /// along the tree, to the peers on lazy connections.
    pub(crate) fn announce(
        &self,
        cx: &mut Context,
        state: &State,
        bundles: &[Arc<Bundle>],
        path_of: impl Fn(Dot) -> Option<Path>,
    ) {
        // For each receiver, the writers whose part of the local clock it gets.
        let mut due: BTreeMap<NodeId, BTreeSet<ReplicaId>> = BTreeMap::new();
        let mut relayed: Vec<Dot> = Vec::new();
        for bundle in bundles {
            let first = bundle.first();
            let writer = first.replica;
            let path = path_of(first);
            if writer != cx.me() {
                due.entry(writer.node).or_default().insert(writer);
                if let Some(sender) = path.and_then(Path::peer) {
                    due.entry(sender).or_default().insert(writer);
                }
            }

            let is_relayed = match path {
                Some(path) => matches!(path, Path::Relayed { .. }),
                // Only received bundles have a path, so this one is the node's own.
                None => self.was_forwarded(bundle),
            };
            // A bundle that is too large for the gossip lane never travels along the tree.
            if is_relayed && fits(bundle, Lane::Gossip) {
                relayed.push(first);
            }
        }

        // These peers get no relay from this node, so they need the announcement to notice a lost one.
        if !relayed.is_empty() {
            let lazy_peers =
                state.live_peers().filter(|(id, _)| !self.eager.contains(id) || self.is_paused(cx, *id));
            for (id, peer) in lazy_peers {
                for dot in &relayed {
                    if !peer.covers(*dot) {
                        due.entry(id).or_default().insert(dot.replica);
                    }
                }
            }
        }

        for (to, writers) in due {
            if state.peers().contains_key(&to) {
                acknowledge(cx, state, to, writers);
            }
        }
    }
}

/// Whether this node is connected to all live members, and they are few enough for direct pushes.
fn can_push_to_all_members(cx: &Context, state: &State) -> bool {
    let others = state.members().alive_others();
    others <= cx.config().push_peers_max && state.live_peers().count() == others
}

/// Sends the durable local clock, restricted to `replicas`, to the peer `to`.
pub(crate) fn acknowledge(cx: &mut Context, state: &State, to: NodeId, replicas: BTreeSet<ReplicaId>) {
    let replicas: Vec<ReplicaId> = replicas.into_iter().collect();
    for clock in split_clock(state.replica().clock(), &replicas, ACK_BYTES_MAX) {
        cx.send(to, Message::Ack { clock });
    }
}

/// Maintaining the tree.
impl Broadcast {
    /// Makes a new connection eager or lazy. Beyond the first [`INITIAL_EAGER_PEERS`], eager peers are chosen
    /// by reservoir sampling, so that in a full mesh the tree doesn't become a star around the node that all
    /// members joined through.
    pub(crate) fn on_peer_connected(&mut self, cx: &mut Context, state: &State, peer: NodeId) {
        self.on_peer_disconnected(peer);
        let connected = state.peers().len();
        if connected > INITIAL_EAGER_PEERS {
            if cx.random(connected) >= INITIAL_EAGER_PEERS {
                return;
            }
            // Only an eager connection that has never been useful is replaced,
            // so a tree that has formed stays intact.
            let unproved = self.eager.iter().copied().filter(|id| !self.useful.contains_key(id));
            let unproved: Vec<NodeId> = unproved.collect();
            if !unproved.is_empty() && self.eager.len() >= INITIAL_EAGER_PEERS {
                self.eager.remove(&unproved[cx.random(unproved.len())]);
            }
        }
        if self.eager.len() < EAGER_PEERS_MAX {
            self.eager.insert(peer);
        }
    }

    pub(crate) fn on_peer_disconnected(&mut self, peer: NodeId) {
        self.eager.remove(&peer);
        self.useful.remove(&peer);
        self.grafts.remove(&peer);
        self.grafted.remove(&peer);
        self.paused.remove(&peer);
    }

    /// Makes a connection eager. Above the limit, prunes a connection to a dead member, or else the least
    /// recently useful connection.
    fn make_eager(&mut self, cx: &mut Context, state: &State, id: NodeId) {
        self.eager.insert(id);
        if self.eager.len() > EAGER_PEERS_MAX {
            let others = self.eager.iter().copied().filter(|other| *other != id);
            let usefulness = |other: &NodeId| (state.is_alive(*other), self.useful.get(other).copied());
            if let Some(out) = others.min_by_key(usefulness) {
                self.prune(cx, out);
            }
        }
    }

    /// Makes the connection lazy on both sides.
    fn prune(&mut self, cx: &mut Context, peer: NodeId) {
        self.eager.remove(&peer);
        cx.send(peer, Message::Prune);
    }

    /// Moves the peer from the eager to the lazy set.
    pub(crate) fn on_prune(&mut self, from: NodeId) {
        self.eager.remove(&from);
    }

    /// Moves the peer from the lazy to the eager set.
    pub(crate) fn on_graft(&mut self, cx: &mut Context, state: &State, from: NodeId) {
        self.useful.insert(from, cx.now());
        self.grafted.insert(from, cx.now());
        self.make_eager(cx, state, from);
    }

    /// Makes the connection to `from` eager, because that peer was the first to deliver an entry along the
    /// tree.
    pub(crate) fn on_first_delivery(&mut self, cx: &mut Context, state: &State, from: NodeId) {
        self.useful.insert(from, cx.now());
        if !self.eager.contains(&from) {
            self.make_eager(cx, state, from);
        }
    }

    /// Handles a relay from `from` that had only duplicates. Prunes the connection if other connections
    /// delivered enough copies.
    pub(crate) fn on_duplicate_relay(&mut self, cx: &mut Context, from: NodeId, dots: &[Dot]) {
        let keeps_two_paths = self.dual_path_until.is_some_and(|until| until > cx.now());
        let wanted = if keeps_two_paths { 2 } else { 1 };
        let mut is_superfluous = false;
        for dot in dots {
            if let Some(copies) = self.copies.get_mut(dot) {
                copies.count += 1;
                is_superfluous |= copies.first != Some(from) && copies.count > wanted;
            }
        }
        // A peer that has recently sent a graft is losing packets, and needs this connection as its second
        // path.
        let is_kept =
            self.grafted.get(&from).is_some_and(|at| *at + cx.config().dual_path_duration > cx.now());
        if is_superfluous && !is_kept {
            self.prune(cx, from);
        }
    }

    /// Schedules a fetch of the missing entries that `from` has announced.
    /// The fetch is delayed, because the path along the tree is usually slower than the announcement.
    pub(crate) fn on_announcement(&mut self, cx: &Context, from: NodeId) {
        self.grafts.entry(from).or_insert(cx.now() + cx.config().graft_timeout);
    }

    pub(crate) fn next_deadline(&self) -> Option<Moment> {
        self.grafts.values().min().copied()
    }

    /// The peer whose announcement of a missing entry has waited longest.
    pub(crate) fn first_announcer(&self) -> Option<NodeId> {
        self.grafts.iter().min_by_key(|(_, due)| **due).map(|(id, _)| *id)
    }

    /// Removes and returns the peers whose announced entries are overdue.
    pub(crate) fn take_overdue_announcers(&mut self, now: Moment) -> Vec<NodeId> {
        let overdue = self.grafts.iter().filter(|(_, at)| **at <= now).map(|(id, _)| *id).collect();
        self.grafts.retain(|_, at| *at > now);
        overdue
    }

    /// Grafts the peer `from` after an entry that it has announced had to be fetched,
    /// so that the peer forwards future entries.
    pub(crate) fn graft_after_fetch(&mut self, cx: &mut Context, state: &State, from: NodeId) {
        self.dual_path_until = Some(cx.now() + cx.config().dual_path_duration);
        if self.eager.contains(&from) {
            return;
        }
        self.make_eager(cx, state, from);
        cx.send(from, Message::Graft);
    }

    #[cfg(test)]
    pub(crate) fn eager_peer_count(&self) -> usize {
        self.eager.len()
    }
}
