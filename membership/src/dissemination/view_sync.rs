//! Anti-entropy for the view: an exchange when a connection opens, and reconciliation when digests differ.
//!
//! A newcomer gets the whole view, offline members included. Other peers compare the digests of the view's
//! *parts* (id-prefix ranges), then the versions in the parts that differ, and then send only the records
//! that one side lacks, so the cost is proportional to the difference. Without this, a large join would leave
//! a few views incomplete.
//!
//! Some differences outlast a reconciliation. For example, one peer has an unverified verdict about a member
//! that the other still vouches for, and neither may adopt the other's state. So two views that haven't
//! changed since their last reconciliation are compared again only at growing intervals.

use crate::context::{Context, Effect};
use crate::event::Event;
use crate::message::{Hello, MemberVersion, Message, Summary, Update, ViewParts};
use crate::timers::Timer;
use crate::view::version::State;
use crate::view::{View, merge, part_of};
use chinwag_base::limits::{MEMBERS_MAX, UPDATES_PER_FRAME_MAX};
use chinwag_base::{Digest, Grant, Lane, Moment, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Maximum size of one frame: small enough that a slow link still answers pings in between.
const FRAME_BYTES_MAX: usize = 60 * 1024;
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

#[derive(Debug)]
struct PeerSyncState {
    /// Time of our last `Hello` to the peer.
    last_hello: Moment,
    /// Digest of the peer's view, as last received.
    digest: Option<Digest>,
    /// The last time at which the peer has sent a digest that differed from ours.
    last_difference: Option<Moment>,
    last_attempt: Option<ReconciliationAttempt>,
}

impl PeerSyncState {
    fn new(last_hello: Moment) -> Self {
        PeerSyncState { last_hello, digest: None, last_difference: None, last_attempt: None }
    }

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
    pub(crate) fn may_request(&mut self, cx: &Context, id: NodeId) -> bool {
        let is_open = |requested: &Moment| cx.now().since(*requested) < REQUEST_TIMEOUT;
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

    pub(crate) fn on_want(&self, cx: &mut Context, view: &View, from: NodeId, ids: &[NodeId]) {
        send_updates(cx, view, from, ids, Message::Updates);
    }
}

/// The exchange on a new connection.
impl ViewSync {
    pub(crate) fn send_hello(&mut self, cx: &mut Context, view: &View, to: NodeId) {
        let last_hello = cx.now();
        self.peers.entry(to).or_insert(PeerSyncState::new(last_hello)).last_hello = last_hello;
        let hello = Hello {
            record: view.own_record().clone(),
            digest: view.digest(),
            access_list: view.access().digest(),
            newcomer: view.is_partial() || !view.vouches_for_a_peer(),
        };
        let is_newcomer = hello.newcomer;
        cx.send(to, Lane::Bulk, Message::Hello(hello));
        if !is_newcomer {
            ask_about_unconfirmed(cx, view, to);
        }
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
        // The peer reconnected before this end noticed the loss: it sent a `Hello` and expects one.
        if self.peers.get(&from).is_none_or(|peer| cx.now().since(peer.last_hello) >= RECONCILE_DELAY) {
            self.send_hello(cx, view, from);
        }
        if hello.newcomer && view.contains(&from) {
            let ids: Vec<NodeId> = view.iter().map(|(id, _)| *id).filter(|id| *id != from).collect();
            send_updates(cx, view, from, &ids, Message::View);
            if !view.is_partial() {
                cx.send(from, Lane::Bulk, Message::ViewEnd);
            }
        } else if hello.digest != view.digest() {
            self.set_digest(from, hello.digest);
            if is_broadcasting {
                // During a large join all views differ, and the missing records are already in flight.
                self.plan(cx, view, from, cx.now() + self.delay(view), 0);
            } else {
                let at = cx.random_deadline(RECONCILE_DELAY_FIRST, RECONCILE_DELAY_FIRST * 3);
                self.plan(cx, view, from, at, POSTPONEMENTS_MAX);
            }
        }
        // The peer has our record from our `Hello`, but doesn't know that we consider it suspect or offline.
        if view.state(&from).is_some_and(|state| state != State::Alive) {
            cx.effect(Effect::SendBelief(from, None));
        }
    }

    pub(crate) fn on_view_end(&mut self, cx: &mut Context, view: &mut View) {
        self.has_finished_exchange = true;
        merge::view_end(cx, view);
    }

    /// Allows the next reconciliation at once, because the frames of the last one may be lost.
    pub(crate) fn on_connection_replaced(&mut self, peer: &NodeId) {
        if let Some(peer) = self.peers.get_mut(peer) {
            peer.last_attempt = None;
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
        let inviter = own_grant.signer();
        let knows_inviter = || {
            own_grant.is_by_root()
                || view.contains(&inviter)
                || view.access().list().removal(&inviter).is_some()
        };
        let agrees = |peer: &PeerSyncState| peer.digest == Some(view.digest());
        if view.is_partial() && knows_inviter() && self.peers.values().any(agrees) {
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
        }
        let fruitless = self.peers.get(&from).and_then(|peer| peer.fruitless_attempt(view.digest()));
        let is_too_soon = fruitless.is_some_and(|last| cx.now() < last.at + last.repeat_after);
        if !self.planned.contains_key(&from) && !is_too_soon {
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
        while let Some((&peer, &Reconciliation { postponements, own_digest, .. })) =
            self.planned.iter().filter(|(_, plan)| plan.at <= now).min_by_key(|(id, plan)| (plan.at, **id))
        {
            self.planned.remove(&peer);
            if self.peers.get(&peer).and_then(|peer| peer.digest).is_none_or(|theirs| theirs == digest) {
                continue;
            }
            if postponements < POSTPONEMENTS_MAX && (is_broadcasting || own_digest != digest) {
                self.plan(cx, view, peer, now + self.delay(view), postponements + 1);
                return Some(peer);
            }
            if let Some(state) = self.peers.get_mut(&peer) {
                state.record_attempt(now, digest);
            }
            cx.event(Event::Diverged { peer, digest });
            send_summary(cx, view, peer);
            break;
        }
        let next = self.planned.values().map(|plan| plan.at).min()?;
        cx.set_timer(Timer::Reconcile, next.max(now + RECONCILE_INTERVAL));
        None
    }

    /// Answers a peer's `Summary` with the versions of all members in the parts of the view whose digests
    /// differ.
    pub(crate) fn on_summary(&self, cx: &mut Context, view: &View, from: NodeId, summary: &Summary) {
        if view.part_bits() > summary.bits.saturating_add(2) {
            // Our view is much larger: longer id prefixes give smaller answers.
            return send_summary(cx, view, from);
        }
        let ours = view.part_digests(summary.bits);
        let mut differing: BTreeMap<u16, Vec<MemberVersion>> = (0u16..)
            .zip(ours.iter().zip(&summary.parts))
            .filter(|(_, (our, their))| our != their)
            .map(|(part, _)| (part, Vec::new()))
            .collect();
        // The peer sends us the members that we leave out, and so confirms those that it vouches for.
        for (id, entry) in view.iter() {
            if let Some(part) = differing.get_mut(&part_of(id, summary.bits))
                && let Some(version) = entry.version_for_peers()
            {
                part.push(MemberVersion { id: *id, version });
            }
        }
        send_parts(cx, from, summary.bits, differing);
    }

    /// Sends the records that the peer lacks in these parts (id-prefix ranges) of the view.
    /// Returns the peer's versions that our view must merge.
    pub(crate) fn on_parts(
        &self,
        cx: &mut Context,
        view: &View,
        from: NodeId,
        parts: ViewParts,
    ) -> Vec<Update> {
        let mut theirs = parts.members;
        // A correct peer sends the members sorted and without duplicates, but any order is tolerated.
        theirs.sort_by_key(|their| their.id);
        let mut theirs =
            theirs.chunk_by(|one, next| one.id == next.id).filter_map(|same| same.last()).peekable();
        let named: BTreeSet<u16> = parts.parts.iter().copied().collect();
        let mut to_send = Vec::new();
        let mut to_merge = Vec::new();
        // Merge join of two sorted lists: during a large join, large parts differ in a few members only.
        for (id, entry) in view.iter() {
            while let Some(their) = theirs.next_if(|their| their.id < *id) {
                to_merge.push(Update::Version(*their));
            }
            let is_ours_newer = match theirs.next_if(|their| their.id == *id) {
                Some(their) => {
                    // An equal version matters only if it confirms a member that we haven't heard yet.
                    if their.version != entry.version() || entry.awaits_confirmation() {
                        to_merge.push(Update::Version(*their));
                    }
                    their.version < entry.version()
                }
                None => named.contains(&part_of(id, parts.bits)),
            };
            if is_ours_newer {
                to_send.push(*id);
            }
        }
        to_merge.extend(theirs.map(|their| Update::Version(*their)));
        send_updates(cx, view, from, &to_send, Message::Updates);
        to_merge
    }
}

/// Asks a new peer about the members that this node hasn't heard of since its start or sleep. The first peer,
/// which has sent its whole view, may have slept too. And digests don't show that another peer knows when an
/// absence began.
fn ask_about_unconfirmed(cx: &mut Context, view: &View, peer: NodeId) {
    let unconfirmed = view.iter().filter(|(id, entry)| entry.is_unconfirmed() && **id != peer);
    let ids: Vec<NodeId> = unconfirmed.map(|(id, _)| *id).take(UNCONFIRMED_REQUESTS_MAX + 1).collect();
    if (1..=UNCONFIRMED_REQUESTS_MAX).contains(&ids.len()) {
        cx.send(peer, Lane::Gossip, Message::Want(ids));
    }
}

fn send_summary(cx: &mut Context, view: &View, to: NodeId) {
    let bits = view.part_bits();
    let summary = Summary { bits, parts: view.part_digests(bits), access_list: view.access().digest() };
    cx.send(to, Lane::Bulk, Message::Summary(summary));
}

/// Sends the member versions of these parts of the view, with as many whole parts per frame as fit.
fn send_parts(cx: &mut Context, to: NodeId, bits: u8, parts: BTreeMap<u16, Vec<MemberVersion>>) {
    let empty = || ViewParts { bits, parts: Vec::new(), members: Vec::new() };
    let mut frame = empty();
    for (part, members) in parts.into_iter().filter(|(_, members)| members.len() <= UPDATES_PER_FRAME_MAX) {
        if frame.members.len() + members.len() > UPDATES_PER_FRAME_MAX && !frame.parts.is_empty() {
            cx.send(to, Lane::Bulk, Message::ViewParts(std::mem::replace(&mut frame, empty())));
        }
        frame.parts.push(part);
        frame.members.extend(members);
    }
    if !frame.parts.is_empty() {
        cx.send(to, Lane::Bulk, Message::ViewParts(frame));
    }
}

/// Sends the updates that describe these members, in as many frames of `kind` as needed.
fn send_updates(cx: &mut Context, view: &View, to: NodeId, ids: &[NodeId], kind: fn(Vec<Update>) -> Message) {
    let mut frame = Vec::new();
    let mut bytes = 0;
    for entry in ids.iter().filter_map(|id| view.get(id)) {
        let updates = entry.updates(cx.now());
        let weight: usize = updates.iter().map(Update::weight).sum();
        if bytes + weight > FRAME_BYTES_MAX || frame.len() + updates.len() > UPDATES_PER_FRAME_MAX {
            cx.send(to, Lane::Bulk, kind(std::mem::take(&mut frame)));
            bytes = 0;
        }
        bytes += weight;
        frame.extend(updates);
    }
    if !frame.is_empty() {
        cx.send(to, Lane::Bulk, kind(frame));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Output;
    use crate::tests::network::{context_and_view, keypair};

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
            sync.peers.insert(*id, PeerSyncState { digest, ..PeerSyncState::new(now) });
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
