//! The way of a received bundle into the queue for the disk. A pushed one may have to wait for the writes
//! that it follows. A fetched one never does, because it arrives in the order of its sender's log.
//!
//! Suppose that cleo receives a bundle with ada's write 7 (see the [terms](crate#terms)). If she has that
//! write already, the bundle is a duplicate. If she still lacks write 6, she holds the bundle back (`held`).
//! Otherwise she queues it. If it is the first copy of a `Relay`, she also forwards it.

use super::Gossip;
use crate::broadcast::acknowledge;
use crate::broadcast::held::Stream;
use crate::commit::queue::ReceivedBundle;
use crate::{After, Path, Refusal};
use chinwag_base::{NodeId, ReplicaId};
use chinwag_crdt::{Bundle, Dot};
use std::collections::BTreeSet;
use std::sync::Arc;

/// What became of the bundles of one `Push` or `Relay`, and so what must be sent in response.
#[derive(Default)]
struct PushOutcome {
    /// The writers whose bundles were durable here already.
    to_acknowledge: BTreeSet<ReplicaId>,
    to_forward: Vec<Arc<Bundle>>,
    /// What the first bundle of `to_forward` follows.
    forwarded_after: After,
    /// The number of entries that didn't fit the queue for the disk.
    dropped: usize,
    /// Whether any bundle was queued or held, or is one of the copies that the rings bring.
    is_productive: bool,
}

impl Gossip {
    /// Handles bundles that a peer has pushed directly or forwarded along the rings.
    pub(super) fn on_bundles(
        &mut self,
        from: NodeId,
        bundles: Vec<Arc<Bundle>>,
        mut after: After,
        path: Path,
    ) {
        let is_relayed = matches!(path, Path::Relayed { .. });
        let mut outcome = PushOutcome::default();
        for bundle in bundles {
            // The list belongs to the first bundle, and the later ones follow that bundle.
            let after = std::mem::take(&mut after);
            if let Err(why) = self.check_bundle(from, &bundle, is_relayed) {
                self.cx.refuse(from, why);
                break;
            }

            if outcome.to_forward.is_empty() {
                outcome.forwarded_after = after.clone();
            }
            if self.is_known(&bundle) {
                outcome.is_productive |= is_relayed && self.broadcast.count_copy(&bundle);
                self.on_known_bundle(from, &bundle, &mut outcome);
            } else if !self.is_unwanted(&bundle) {
                self.on_new_bundle(from, ReceivedBundle { bundle, path, after }, is_relayed, &mut outcome);
            }
        }

        self.respond_to_push(from, outcome);
    }

    fn on_known_bundle(&mut self, from: NodeId, bundle: &Bundle, outcome: &mut PushOutcome) {
        // The dots are known, but a malicious author may have signed other content for them.
        self.cx.report_fork(&self.state, bundle);
        self.anti_entropy.on_push_in_order(&self.cx, &self.state, bundle.author());

        // A long fetch has overtaken the pushes, so each write crosses the link twice.
        if self.anti_entropy.is_far_behind(from, self.cx.now()) {
            self.pauses.request(&mut self.cx, from);
        }

        // No commit follows that would acknowledge these entries, and their writer may be waiting for that.
        if bundle.author() == from && self.is_durable(bundle) {
            outcome.to_acknowledge.insert(bundle.first().replica);
        }
    }

    /// Queues a bundle for the disk, or holds it back until the writes that it follows have arrived.
    fn on_new_bundle(
        &mut self,
        from: NodeId,
        mut received: ReceivedBundle,
        is_relayed: bool,
        outcome: &mut PushOutcome,
    ) {
        let bundle = received.bundle.clone();
        let is_ready = received.check_past(&self.state, self.commits.backlog());
        let would_time_out = !is_ready && self.anti_entropy.is_far_behind(from, self.cx.now());
        if would_time_out || self.commits.is_disk_refusing() {
            self.pauses.request(&mut self.cx, from);
        }

        // If this copy is ready while an earlier one is still held, the earlier one came with an invented
        // list of the writes that it follows. Then the successors need this copy.
        let replaces_held_copy = || is_ready && self.held.contains(bundle.first());
        let is_duplicate = self.broadcast.was_forwarded(&bundle) && !replaces_held_copy();
        // A bundle that is refused or dropped never enters the clock. So it isn't forwarded, or it could
        // circulate forever.
        let is_forwarded = is_relayed && !is_duplicate && self.replica().would_accept(&bundle);

        if is_ready {
            self.anti_entropy.on_push_in_order(&self.cx, &self.state, bundle.author());
            if !self.enqueue(received) {
                outcome.dropped += bundle.entries().len();
                return;
            }
        } else {
            // The space for held bundles is bounded for each author, and a member can make up authors.
            let is_member = self.state.members().get(bundle.author()).is_some();
            if !is_member || !self.held.hold(&self.cx, from, received) {
                return;
            }
        }

        outcome.is_productive = true;
        if is_forwarded {
            outcome.to_forward.push(bundle);
        }
    }

    /// Lets the peers push again, once this node can use their pushes.
    pub(super) fn review_push_pauses(&mut self) {
        let now = self.cx.now();
        let is_needed = |peer| self.commits.is_disk_refusing() || self.anti_entropy.is_far_behind(peer, now);
        if self.pauses.renew_or_end(&mut self.cx, is_needed) {
            self.anti_entropy.pull_mut().on_pause_ended(now);
        }
    }

    fn respond_to_push(&mut self, from: NodeId, outcome: PushOutcome) {
        let PushOutcome { to_acknowledge, to_forward, forwarded_after, dropped, is_productive } = outcome;
        let Gossip { cx, state, broadcast, .. } = self;
        if !is_productive {
            // A peer can repeat such bundles for free, so the driver limits the time for these messages.
            broadcast.count_unproductive();
        }
        self.anti_entropy.on_queue_overflow(cx, from, dropped);
        if !to_acknowledge.is_empty() {
            acknowledge(cx, state, from, to_acknowledge);
        }

        // The entries are forwarded before they are durable here, because their writer's disk has taken them.
        broadcast.forward(cx, state, to_forward, forwarded_after, from);
    }

    /// Queues the bundles that the peer `from` has sent from its log.
    pub(super) fn on_fetched(&mut self, from: NodeId, bundles: Vec<Arc<Bundle>>) {
        let dropped = self.enqueue_in_order(bundles, Path::Synced { from });
        self.anti_entropy.on_queue_overflow(&mut self.cx, from, dropped);
    }

    /// Queues bundles that are in the order of a member's log. Returns the number of entries that didn't fit.
    pub(super) fn enqueue_in_order(&mut self, bundles: Vec<Arc<Bundle>>, path: Path) -> usize {
        let mut dropped = 0;
        for bundle in bundles {
            if self.is_known(&bundle) {
                self.cx.report_fork(&self.state, &bundle);
                continue;
            }
            // The later bundles may follow a split one, so it is queued, and `Commits` drops them with it.
            if self.is_unwanted(&bundle) && !self.state.is_split_by_transfer(&bundle) {
                continue;
            }

            if let Path::Synced { .. } = path {
                self.catch_up.expect_return(&mut self.cx, &self.state, bundle.author());
            }

            let entries = bundle.entries().len();
            let received = ReceivedBundle { bundle, path, after: After::default() };
            // A later bundle may follow a dropped one, so it is dropped too, even if it would fit.
            if dropped > 0 || !self.enqueue(received) {
                dropped += entries;
            }
        }
        dropped
    }

    /// Queues the held bundles whose past has arrived, and forgets those that have arrived in another way.
    pub(super) fn release_held_bundles(&mut self) {
        // One released bundle may be the last that a bundle of an earlier stream has waited for.
        let mut has_released = true;
        while has_released {
            has_released = false;
            for stream in self.held.streams() {
                while self.release_first(stream) {
                    has_released = true;
                }
            }
        }
    }

    /// Returns false if the first bundle of `stream` must go on waiting, or there is none.
    fn release_first(&mut self, stream: Stream) -> bool {
        let backlog = self.commits.backlog();
        let is_ready = |held: &mut ReceivedBundle| {
            self.state.has(held.bundle.first(), backlog) || held.check_past(&self.state, backlog)
        };
        let Some(received) = self.held.take_if_ready(stream, is_ready) else { return false };
        let entries = received.bundle.entries().len();
        let is_needed = !self.is_known(&received.bundle) && !self.is_unwanted(&received.bundle);
        if is_needed {
            self.anti_entropy.pull_mut().on_held_released(received.bundle.author(), self.cx.now());
        }
        if is_needed && !self.enqueue(received) {
            self.anti_entropy.on_queue_overflow(&mut self.cx, stream.sender, entries);
        }
        true
    }

    /// Queues the bundles that the disk has refused, if that is due: see `disk_retry`.
    pub(super) fn retry_refused_bundles(&mut self) {
        for received in self.commits.take_due_retry(self.cx.now()) {
            if self.is_known(&received.bundle) {
                continue;
            }
            // The sender may have been evicted hours ago.
            let is_from_member =
                received.path.sender().is_some_and(|id| self.state.members().get(id).is_some());
            // The later bundles may follow this one, so they are fetched again with it.
            if !is_from_member || self.is_unwanted(&received.bundle) || !self.enqueue(received) {
                return;
            }
        }
    }

    /// Queues a bundle for the disk. Returns false if the queue is full.
    fn enqueue(&mut self, received: ReceivedBundle) -> bool {
        let new: Vec<Dot> = self.missing_dots(&received.bundle).collect();
        let path = received.path;
        let is_taken = self.commits.receive(received);
        if is_taken {
            for dot in new {
                self.traces.record_arrival(dot, path, self.cx.wall());
            }
        }
        is_taken
    }

    /// Refuses a bundle that a correct peer would not have pushed.
    fn check_bundle(&mut self, from: NodeId, bundle: &Bundle, is_relayed: bool) -> Result<(), Refusal> {
        let is_from_author = bundle.author() == from;
        if !is_from_author && !is_relayed {
            return Err(Refusal::NotAuthor);
        }
        // A write of this process is durable before it returns here: see `deferred`.
        if bundle.first().replica == self.cx.me() && !self.is_durable(bundle) {
            return Err(Refusal::BogusClock);
        }
        if is_from_author {
            let peer = self.state.peer_mut(from);
            let is_newest = peer.is_some_and(|peer| peer.is_of_newest_generation(bundle.first()));
            if !is_newest {
                return Err(Refusal::StaleGeneration);
            }
        }
        Ok(())
    }

    fn is_durable(&self, bundle: &Bundle) -> bool {
        bundle.dots().all(|dot| self.replica().clock().covers(dot))
    }

    /// Whether each entry of `bundle` is applied, or queued for the disk.
    fn is_known(&self, bundle: &Bundle) -> bool {
        self.missing_dots(bundle).next().is_none()
    }

    /// Whether the running transfer brings the effect of a missing entry, or the entry is in its back-off.
    fn is_unwanted(&self, bundle: &Bundle) -> bool {
        let mut missing = self.missing_dots(bundle);
        missing.any(|dot| self.state.is_in_transfer(dot) || self.anti_entropy.pull().is_refused(dot))
    }

    /// The dots of `bundle` that are neither applied nor queued for the disk.
    fn missing_dots(&self, bundle: &Bundle) -> impl Iterator<Item = Dot> {
        let queued = self.commits.backlog().dots;
        bundle.dots().filter(move |dot| !self.replica().clock().covers(*dot) && !queued.contains(*dot))
    }
}
