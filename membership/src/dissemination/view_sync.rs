//! Anti-entropy for the member list (the *view*): decides when this node compares its view with a peer's.
//!
//! Gossip can miss a member, for example during a large join. So each connection begins with a [`Hello`], and
//! that and each ping and ack carry the *digest* of the sender's view, a hash of all its entries.
//!
//! - A *newcomer*, which has just joined, started or woken up, is sent the whole view, offline members
//!   included. A node that may lack members itself sends its view again once that is complete.
//! - If another peer's digest differs from ours, a *reconciliation* is planned. It usually waits for a
//!   second, because the missing update may be in flight. [`view_diff`](super::view_diff) then finds and
//!   sends the difference.
//!
//! Some differences outlast a reconciliation. For example, ada alone finds bob down while cleo still takes
//! him for alive, and neither may adopt the other's state (see [`entry`](crate::view::entry)). So two views
//! that haven't changed since their last reconciliation are compared again only at growing intervals.

use crate::context::{Context, Effect};
use crate::detector::estimate::RTO_MAX;
use crate::detector::links::Links;
use crate::dissemination::view_diff::{send_summary, send_updates};
use crate::event::Event;
use crate::message::{Hello, Message};
use crate::timers::Timer;
use crate::view::version::State;
use crate::view::{View, merge};
use chinwag_base::limits::MEMBERS_MAX;
use chinwag_base::{Digest, Grant, Lane, Moment, NodeId};
use std::collections::BTreeMap;
use std::time::Duration;

/// Minimum time before the same record is requested from another peer.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(300);
/// Time for which digests may differ before reconciliation starts: the difference may be an update in flight.
const RECONCILE_DELAY: Duration = Duration::from_secs(1);
/// While the overlay grows, that time is at most this much for each online member: four rounds of pushes.
/// Updates then often miss a member whose connections are just opening.
const GROWTH_RECONCILE_DELAY_PER_MEMBER: Duration = Duration::from_millis(10);
/// The delay before reconciliation with a newly connected peer, if no update is in flight.
const RECONCILE_DELAY_FIRST: Duration = Duration::from_millis(50);
/// Minimum time between two reconciliations. One reconciliation usually transfers everything that is missing.
const RECONCILE_INTERVAL: Duration = Duration::from_millis(200);
/// Number of times that updates in flight may postpone a reconciliation,
/// so that constant change doesn't prevent it.
const POSTPONEMENTS_MAX: u8 = 1;
/// With more unconfirmed members than this, a new peer is asked about none: their records would cost more
/// than the handshake, on each connection of a large overlay that starts again.
const UNCONFIRMED_REQUESTS_MAX: usize = 16;
/// The time between two reconciliations of the same two views doubles up to this.
const REPEAT_INTERVAL_MAX: Duration = Duration::from_secs(600);

/// Requested records, planned reconciliations, and the state of the exchange with each connected peer.
#[derive(Debug, Default)]
pub(crate) struct ViewSync {
    requested: BTreeMap<NodeId, Moment>,
    planned: BTreeMap<NodeId, Reconciliation>,
    peers: BTreeMap<NodeId, PeerSyncState>,
    /// Whether a peer has sent its whole view, or has shown an equal one, since this process started.
    has_finished_exchange: bool,
    is_overlay_growing: bool,
}

#[derive(Debug, Default)]
struct PeerSyncState {
    /// Whether a `Hello` of the peer has arrived.
    has_greeted: bool,
    /// Whether the peer is a newcomer that was sent our view while that was partial.
    awaits_whole_view: bool,
    /// Digest of the peer's view, as last received.
    digest: Option<Digest>,
    /// The last time at which the peer has sent a digest that differed from ours.
    last_difference: Option<Moment>,
    last_attempt: Option<ReconciliationAttempt>,
}

impl PeerSyncState {
    /// The last reconciliation with the peer, if neither its view nor ours has changed since.
    fn fruitless_attempt(&self, own_digest: Digest) -> Option<ReconciliationAttempt> {
        self.last_attempt.filter(|last| last.own_digest == own_digest && last.their_digest == self.digest)
    }

    fn record_attempt(&mut self, now: Moment, own_digest: Digest) {
        let repeat_after = match self.fruitless_attempt(own_digest) {
            Some(last) => (last.repeat_after * 2).min(REPEAT_INTERVAL_MAX),
            None => RECONCILE_DELAY,
        };
        self.last_attempt =
            Some(ReconciliationAttempt { at: now, repeat_after, own_digest, their_digest: self.digest });
    }
}

/// A reconciliation that this node has started, with the digests of both views at that time.
#[derive(Debug, Clone, Copy)]
struct ReconciliationAttempt {
    at: Moment,
    repeat_after: Duration,
    own_digest: Digest,
    their_digest: Option<Digest>,
}

#[derive(Debug, Clone, Copy)]
struct Reconciliation {
    at: Moment,
    postponements: u8,
    /// Digest of our view at planning time.
    own_digest: Digest,
}

impl ViewSync {
    /// The founder of an overlay without other members has no view to wait for.
    pub(crate) fn new(is_founder: bool) -> Self {
        ViewSync { has_finished_exchange: is_founder, ..ViewSync::default() }
    }

    pub(crate) fn has_finished_exchange(&self) -> bool {
        self.has_finished_exchange
    }
}

/// Requests for single records.
impl ViewSync {
    /// Returns whether this member's record may be requested now, and if so, records the request.
    pub(crate) fn may_request(&mut self, cx: &Context, links: &Links, id: NodeId) -> bool {
        // On an overloaded machine the answer is probably waiting in this node's own queue.
        let timeout = if links.is_overloaded(cx) { RTO_MAX } else { REQUEST_TIMEOUT };
        let is_open = |requested: &Moment| cx.now().since(*requested) < timeout;
        if self.requested.get(&id).is_some_and(is_open) {
            return false;
        }
        if self.requested.len() >= MEMBERS_MAX {
            self.requested.retain(|_, requested| is_open(requested));
        }
        let has_capacity = self.requested.len() < MEMBERS_MAX;
        if has_capacity {
            self.requested.insert(id, cx.now());
        }
        has_capacity
    }

    /// Ends the open request for a member's record, because the record has arrived.
    pub(crate) fn on_record(&mut self, id: &NodeId) {
        self.requested.remove(id);
    }
}

/// The exchange on a new connection.
impl ViewSync {
    pub(crate) fn on_connected(&mut self, cx: &mut Context, view: &View, peer: NodeId) {
        self.peers.entry(peer).or_default().has_greeted = false;
        send_hello(cx, view, peer, false);
    }

    /// Answers a `Hello` whose record has been merged.
    pub(crate) fn on_hello(
        &mut self,
        cx: &mut Context,
        view: &View,
        from: NodeId,
        hello: &Hello,
        is_broadcasting: bool,
    ) {
        // A second `Hello` shows that the peer has reconnected before this end noticed the loss, and so it
        // expects a second one too.
        let peer = self.peers.entry(from).or_default();
        if peer.has_greeted && !hello.is_answer {
            send_hello(cx, view, from, true);
        }
        peer.has_greeted = true;

        if hello.newcomer && view.contains(&from) {
            peer.awaits_whole_view = view.is_partial();
            send_view(cx, view, from);
        } else if hello.digest != view.digest() {
            self.set_digest(from, hello.digest);
            if is_broadcasting {
                // During a large join all views differ, and the missing records are already in flight.
                self.plan(cx, view, from, cx.now() + self.delay(view), 0);
            } else {
                // No update is in flight that would remove the difference, so this isn't postponed.
                let at = cx.random_deadline(RECONCILE_DELAY_FIRST, RECONCILE_DELAY_FIRST * 3);
                self.plan(cx, view, from, at, POSTPONEMENTS_MAX);
            }
        }

        // The peer has our record from our `Hello`, but doesn't know that we consider it suspect or offline.
        if view.state(&from).is_some_and(|state| state != State::Alive) {
            cx.effect(Effect::SendBelief(from, None));
        }
    }

    pub(crate) fn on_view_end(&mut self, cx: &mut Context, view: &mut View, from: NodeId) {
        self.has_finished_exchange = true;
        if let Some(peer) = self.peers.get_mut(&from) {
            peer.awaits_whole_view = false;
        }
        merge::view_end(cx, view);
    }

    /// Sends the view, which is complete now, to the newcomers that have got only a part of it. In a crowd,
    /// all peers of a newcomer may be newcomers too.
    pub(crate) fn on_view_completed(&mut self, cx: &mut Context, view: &View) {
        for (id, peer) in &mut self.peers {
            if std::mem::take(&mut peer.awaits_whole_view) {
                send_view(cx, view, *id);
            }
        }
    }

    /// Allows the next reconciliation at once, because the frames of the last one may be lost. So may
    /// both greetings, and so the peer's next one is answered.
    pub(crate) fn on_connection_replaced(&mut self, peer: &NodeId) {
        if let Some(peer) = self.peers.get_mut(peer) {
            peer.last_attempt = None;
            peer.has_greeted = true;
        }
    }

    pub(crate) fn on_disconnected(&mut self, peer: &NodeId) {
        self.planned.remove(peer);
        self.peers.remove(peer);
    }

    /// Marks a partial view as complete if it equals a peer's view and contains the signer of our grant.
    /// Without this, two nodes that have both lost their views would wait for each other forever.
    pub(crate) fn mark_complete_if_digests_match(
        &self,
        cx: &mut Context,
        view: &mut View,
        own_grant: &Grant,
    ) {
        if !view.is_partial() {
            return;
        }
        let inviter = own_grant.signer();
        let is_inviter_removed = view.access().list().removal(&inviter).is_some();
        let knows_inviter = own_grant.is_by_root() || view.contains(&inviter) || is_inviter_removed;
        let does_a_peer_agree = self.peers.values().any(|peer| peer.digest == Some(view.digest()));
        if knows_inviter && does_a_peer_agree {
            merge::view_end(cx, view);
        }
    }
}

/// Reconciliation.
impl ViewSync {
    /// Handles the view digest on a ping or an ack.
    pub(crate) fn on_digest(&mut self, cx: &mut Context, view: &View, from: NodeId, digest: Digest) {
        self.set_digest(from, digest);
        if digest == view.digest() {
            self.has_finished_exchange = true;
            self.planned.remove(&from);
            return;
        }
        if let Some(peer) = self.peers.get_mut(&from) {
            peer.last_difference = Some(cx.now());
            if let Some(last) = peer.fruitless_attempt(view.digest())
                && cx.now() < last.at + last.repeat_after
            {
                return;
            }
        }
        if !self.planned.contains_key(&from) {
            self.plan(cx, view, from, cx.now() + self.delay(view), 0);
        }
    }

    /// Whether any peer has shown a view that differs from ours within this time. An older digest says
    /// nothing, because in a larger overlay some peers never ping each other.
    pub(crate) fn has_seen_a_difference(&self, cx: &Context, within: Duration) -> bool {
        self.peers.values().filter_map(|peer| peer.last_difference).any(|at| cx.now().since(at) < within)
    }

    /// Records whether members are coming online.
    pub(crate) fn set_overlay_growing(&mut self, is_growing: bool) {
        self.is_overlay_growing = is_growing;
    }

    /// The time for which digests may differ before reconciliation starts.
    fn delay(&self, view: &View) -> Duration {
        if !self.is_overlay_growing {
            return RECONCILE_DELAY;
        }
        (GROWTH_RECONCILE_DELAY_PER_MEMBER * view.online_count() as u32)
            .clamp(RECONCILE_INTERVAL, RECONCILE_DELAY)
    }

    fn set_digest(&mut self, from: NodeId, digest: Digest) {
        if let Some(peer) = self.peers.get_mut(&from) {
            peer.digest = Some(digest);
        }
    }

    fn plan(&mut self, cx: &mut Context, view: &View, peer: NodeId, at: Moment, postponements: u8) {
        if cx.is_connected(&peer) {
            self.planned.insert(peer, Reconciliation { at, postponements, own_digest: view.digest() });
            cx.set_timer_earlier(Timer::Reconcile, at);
        }
    }

    /// Starts at most one reconciliation; the next one waits for its result.
    ///
    /// Returns a peer whose reconciliation is postponed because its digest may be outdated. The caller pings
    /// it, for a current digest, and calls again: during a large join all views differ, and such peers must
    /// not delay the others.
    pub(crate) fn reconcile(
        &mut self,
        cx: &mut Context,
        view: &View,
        is_broadcasting: bool,
    ) -> Option<NodeId> {
        let now = cx.now();
        let digest = view.digest();

        while let Some((peer, plan)) = self.take_due_plan(now) {
            let Some(state) = self.peers.get_mut(&peer) else { continue };
            let still_differs = state.digest.is_some_and(|theirs| theirs != digest);
            if !still_differs {
                continue;
            }

            let are_views_changing = is_broadcasting || plan.own_digest != digest;
            if are_views_changing && plan.postponements < POSTPONEMENTS_MAX {
                self.plan(cx, view, peer, now + self.delay(view), plan.postponements + 1);
                return Some(peer);
            }

            state.record_attempt(now, digest);
            cx.event(Event::Diverged { peer, digest });
            send_summary(cx, view, peer);
            break;
        }

        if let Some(next) = self.planned.values().map(|plan| plan.at).min() {
            cx.set_timer(Timer::Reconcile, next.max(now + RECONCILE_INTERVAL));
        }
        None
    }

    /// Takes the earliest planned reconciliation, if it is due.
    fn take_due_plan(&mut self, now: Moment) -> Option<(NodeId, Reconciliation)> {
        let (&peer, plan) = self.planned.iter().min_by_key(|(id, plan)| (plan.at, **id))?;
        if plan.at > now {
            return None;
        }
        self.planned.remove_entry(&peer)
    }
}

fn send_hello(cx: &mut Context, view: &View, to: NodeId, is_answer: bool) {
    let is_newcomer = view.is_partial() || !view.vouches_for_a_peer();
    let hello = Hello {
        record: view.own_record().clone(),
        digest: view.digest(),
        access_list: view.access().digest(),
        newcomer: is_newcomer,
        is_answer,
    };
    cx.send(to, Lane::Bulk, Message::Hello(hello));
    if !is_newcomer {
        ask_about_unconfirmed(cx, view, to);
    }
}

/// Sends a newcomer all entries of the view, and [`Message::ViewEnd`] if those are all members.
fn send_view(cx: &mut Context, view: &View, to: NodeId) {
    let ids: Vec<NodeId> = view.ids().filter(|id| *id != to).collect();
    send_updates(cx, view, to, &ids, Message::View);
    if !view.is_partial() {
        cx.send(to, Lane::Bulk, Message::ViewEnd);
    }
}

/// Asks a new peer about the members that this node hasn't heard of since its start or sleep. The first peer,
/// which has sent its whole view, may have slept too. And digests don't show that another peer knows when an
/// absence began.
fn ask_about_unconfirmed(cx: &mut Context, view: &View, peer: NodeId) {
    let unconfirmed = view.iter().filter(|(id, entry)| entry.is_unconfirmed() && **id != peer);
    let ids: Vec<NodeId> = unconfirmed.map(|(id, _)| *id).take(UNCONFIRMED_REQUESTS_MAX + 1).collect();
    if !ids.is_empty() && ids.len() <= UNCONFIRMED_REQUESTS_MAX {
        cx.send(peer, Lane::Gossip, Message::Want(ids));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Output;
    use crate::tests::network::{context_and_view, keypair, record};

    /// Passes a `Hello` of node 1 to `sync`. Returns the `Hello`s that it sends.
    fn greet(sync: &mut ViewSync, cx: &mut Context, view: &View, is_answer: bool) -> Vec<Hello> {
        let digest = view.digest();
        let hello =
            Hello { record: record(1, 1, 1), digest, access_list: digest, newcomer: false, is_answer };
        while cx.poll_output().is_some() {}
        sync.on_hello(cx, view, keypair(1).id(), &hello, false);

        let sent_hello = |output| match output {
            Output::Send { message: Message::Hello(hello), .. } => Some(hello),
            _ => None,
        };
        std::iter::from_fn(|| cx.poll_output()).filter_map(sent_hello).collect()
    }

    #[test]
    fn only_a_repeated_hello_is_answered_however_late_it_is() {
        let (mut cx, view) = context_and_view(2);
        let mut sync = ViewSync::default();
        sync.on_connected(&mut cx, &view, keypair(1).id());
        cx.set_now(cx.now() + Duration::from_secs(3));

        assert_eq!(greet(&mut sync, &mut cx, &view, false), []);
        let answers = greet(&mut sync, &mut cx, &view, false);
        assert!(matches!(answers[..], [Hello { is_answer: true, .. }]), "{answers:?}");
        assert_eq!(greet(&mut sync, &mut cx, &view, true), []);
    }

    #[test]
    fn the_first_hello_on_a_replaced_connection_is_answered() {
        let (mut cx, view) = context_and_view(2);
        let mut sync = ViewSync::default();
        sync.on_connected(&mut cx, &view, keypair(1).id());
        sync.on_connection_replaced(&keypair(1).id());
        assert_eq!(greet(&mut sync, &mut cx, &view, false).len(), 1);
    }

    #[test]
    fn a_postponed_reconciliation_does_not_delay_a_due_one() {
        let (mut cx, view) = context_and_view(24);
        let now = cx.now();
        let ids = (1..24).map(|n| keypair(n).id()).collect::<Vec<_>>();
        let stale = Digest::of("test", b"stale");
        let later = now + Duration::from_nanos(1);

        let mut sync = ViewSync::default();
        for (n, id) in ids.iter().enumerate() {
            // All peers' views differ from ours except the first peer's. The last peer is due last, and has
            // been postponed before.
            let digest = Some(if n == 0 { view.digest() } else { stale });
            let (at, postponements) = if n == 22 { (later, POSTPONEMENTS_MAX) } else { (now, 0) };
            sync.peers.insert(*id, PeerSyncState { digest, ..PeerSyncState::default() });
            sync.planned.insert(*id, Reconciliation { at, postponements, own_digest: stale });
        }

        cx.set_now(later);
        assert_eq!(std::iter::from_fn(|| sync.reconcile(&mut cx, &view, false)).count(), 21);

        let receiver = |output| match output {
            Output::Send { to, message: Message::Summary(_), .. } => Some(to),
            _ => None,
        };
        let receivers: Vec<NodeId> = std::iter::from_fn(|| cx.poll_output()).filter_map(receiver).collect();
        assert_eq!(receivers, [ids[22]]);

        assert_eq!(sync.planned.len(), 21, "the others wait for updates in flight, once");
        let is_postponed =
            |plan: &Reconciliation| plan.at > now + RECONCILE_DELAY / 2 && plan.postponements == 1;
        assert!(sync.planned.values().all(is_postponed));
    }
}
