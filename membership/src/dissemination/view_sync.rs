//! View exchange when a connection opens, and reconciliation when digests differ.
//!
//! A newcomer gets the whole view, offline members included. Other peers compare the digests of the view's parts, then the briefs of the parts
//! that differ, and then send only the records that one side lacks, so the cost is proportional to the difference.
//! Without this, a large join would leave a few views incomplete until news happened to reach them.

use crate::Event;
use crate::membership::Membership;
use crate::message::{Brief, Hello, Message, Parts, Purpose, Summary, Update};
use crate::random;
use crate::timers::Task;
use crate::view::{Unverified, part_of};
use chinwag_base::limits::{MEMBERS_MAX, UPDATES_PER_FRAME_MAX};
use chinwag_base::{Digest, Lane, Moment, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Maximum size of one exchange frame: small enough that a slow link still answers pings in between.
const EXCHANGE_BYTES_MAX: usize = 60 * 1024;
/// Minimum time before the same record is requested from another peer.
const WANT_AGAIN: Duration = Duration::from_millis(300);
/// How long digests may differ before reconciliation starts: the difference may be news in flight.
const PATIENCE: Duration = Duration::from_secs(1);
/// The same for a newly connected peer, whose view can't be explained by news in flight.
const PATIENCE_FIRST: Duration = Duration::from_millis(50);
/// How often hot news may postpone a reconciliation, so that constant news doesn't prevent it.
const DELAYS_MAX: u8 = 1;

/// Requested records, planned reconciliations, and the state of the exchange with each connected peer.
#[derive(Debug, Default)]
pub(crate) struct Exchange {
    /// Whether our view may lack members, because no peer has sent its own yet.
    is_partial: bool,
    wanted: BTreeMap<NodeId, Moment>,
    due: BTreeMap<NodeId, Due>,
    peers: BTreeMap<NodeId, Peer>,
}

#[derive(Debug)]
struct Peer {
    /// When we last sent it a `Hello`.
    greeted: Moment,
    /// Digest of its view, as last received.
    digest: Option<Digest>,
}

/// A planned reconciliation.
#[derive(Debug, Clone, Copy)]
struct Due {
    at: Moment,
    delays: u8,
    /// Digest of our view at planning time.
    ours: Digest,
}

impl Exchange {
    pub(crate) fn new(is_partial: bool) -> Self {
        Exchange { is_partial, ..Exchange::default() }
    }

    /// Whether to request this member's record now; if so, the request is noted.
    pub(crate) fn may_want(&mut self, id: NodeId, now: Moment) -> bool {
        if self.wanted.get(&id).is_some_and(|asked| now.since(*asked) < WANT_AGAIN) {
            return false;
        }
        if self.wanted.len() >= MEMBERS_MAX {
            self.wanted.retain(|_, asked| now.since(*asked) < WANT_AGAIN);
        }
        self.wanted.len() < MEMBERS_MAX && {
            self.wanted.insert(id, now);
            true
        }
    }

    /// Notes that the record has arrived.
    pub(crate) fn satisfied(&mut self, id: &NodeId) {
        self.wanted.remove(id);
    }

    /// Forgets a peer that lost its connection.
    pub(crate) fn on_disconnected(&mut self, id: &NodeId) {
        self.due.remove(id);
        self.peers.remove(id);
    }
}

impl Membership {
    /// Whether the view has all members, except for those that have joined since the last contact. False for a newcomer until a
    /// peer has sent its whole view; a count of members is too low until then.
    pub fn knows_all_members(&self) -> bool {
        !self.exchange.is_partial
    }

    /// Notes that a peer's whole view has arrived.
    pub(crate) fn complete_view(&mut self, now: Moment) {
        if std::mem::take(&mut self.exchange.is_partial) {
            self.store_soon(now);
        }
    }

    /// Completes a view that equals a peer's and has our inviter. Without this, two nodes that have both lost their lists would wait
    /// for each other for ever.
    pub(crate) fn complete_view_by_digest(&mut self, now: Moment) {
        let grant = &self.me.identity().grant;
        let inviter = grant.signer();
        let knows_inviter = || {
            grant.is_by_root() || self.view.get(&inviter).is_some() || self.roll().removal(&inviter).is_some()
        };
        let agrees = |peer: &Peer| peer.digest == Some(self.digest());
        if self.exchange.is_partial && knows_inviter() && self.exchange.peers.values().any(agrees) {
            self.complete_view(now);
        }
    }

    pub(crate) fn say_hello(&mut self, now: Moment, to: NodeId) {
        self.exchange.peers.entry(to).or_insert(Peer { greeted: now, digest: None }).greeted = now;
        let hello = Hello {
            record: self.record().clone(),
            digest: self.digest(),
            roll: self.enrolment.digest(),
            newcomer: self.exchange.is_partial || self.alive_peers().next().is_none(),
        };
        self.send(to, Lane::Bulk, Message::Hello(hello));
    }

    pub(crate) fn on_hello(&mut self, now: Moment, from: NodeId, hello: Hello) {
        if hello.record.id() != from {
            return self.event(Event::FrameRefused { from, why: "a greeting in another's name" });
        }
        if hello.roll != self.enrolment.digest() {
            self.tell_roll(now, from);
        }
        self.learn_record(now, from, hello.record);
        self.dialer.drop_seed(&from);
        // The peer reconnected before this end noticed the loss: it sent a `Hello` and expects one.
        if self.exchange.peers.get(&from).is_none_or(|peer| now.since(peer.greeted) >= PATIENCE) {
            self.say_hello(now, from);
        }
        if hello.newcomer && self.view.get(&from).is_some() {
            let ids: Vec<NodeId> = self.view.iter().map(|(id, _)| *id).filter(|id| *id != from).collect();
            self.send_updates(from, &ids, Message::View);
            if self.knows_all_members() {
                self.send(from, Lane::Bulk, Message::ViewEnd);
            }
        } else if hello.digest != self.digest() {
            self.set_digest(from, hello.digest);
            if self.has_hot_news() {
                // During a large join all views differ, and the missing records are already in flight.
                self.plan_reconciliation(from, now + PATIENCE, 0);
            } else {
                let delay = random::between(&mut self.rng, PATIENCE_FIRST, PATIENCE_FIRST * 3);
                self.plan_reconciliation(from, now + delay, DELAYS_MAX);
            }
        }
        // The peer has our record from our `Hello`, but not our belief about it.
        if self.view.get(&from).is_some_and(|entry| entry.version.state != crate::State::Alive) {
            self.tell(now, from, None);
        }
    }

    /// Handles the view digest on a ping or an ack.
    pub(crate) fn note_digest(&mut self, now: Moment, from: NodeId, digest: Digest) {
        self.set_digest(from, digest);
        if digest == self.digest() {
            self.exchange.due.remove(&from);
        } else if !self.exchange.due.contains_key(&from) {
            self.plan_reconciliation(from, now + PATIENCE, 0);
        }
    }

    fn set_digest(&mut self, from: NodeId, digest: Digest) {
        if let Some(peer) = self.exchange.peers.get_mut(&from) {
            peer.digest = Some(digest);
        }
    }

    fn plan_reconciliation(&mut self, peer: NodeId, at: Moment, delays: u8) {
        if self.is_connected(&peer) {
            self.exchange.due.insert(peer, Due { at, delays, ours: self.digest() });
            self.agenda.set_earlier(Task::Reconcile, at);
        }
    }

    /// Starts at most one reconciliation; the next one waits for its result. Peers that need none, or not yet, are
    /// skipped without using up the turn, because during a large join all views differ at once.
    pub(crate) fn reconcile_due(&mut self, now: Moment) {
        while let Some((&peer, &Due { delays, ours, .. })) =
            self.exchange.due.iter().filter(|(_, due)| due.at <= now).min_by_key(|(id, due)| (due.at, **id))
        {
            self.exchange.due.remove(&peer);
            let digest = self.exchange.peers.get(&peer).and_then(|peer| peer.digest);
            if digest.is_none_or(|digest| digest == self.digest()) {
                continue;
            }
            if delays < DELAYS_MAX && (self.has_hot_news() || ours != self.digest()) {
                // The peer's digest is outdated; the ack of a ping brings the current one.
                self.plan_reconciliation(peer, now + PATIENCE, delays + 1);
                self.ping(now, peer, Purpose::Check, None);
                continue;
            }
            self.event(Event::Diverged { peer, digest: self.digest() });
            self.send_summary(peer);
            break;
        }
        if let Some(next) = self.exchange.due.values().map(|due| due.at).min() {
            self.agenda.set(Task::Reconcile, next.max(now + RECONCILIATION_SPACING));
        }
    }

    fn send_summary(&mut self, to: NodeId) {
        let bits = self.view.part_bits();
        let parts = self.view.parts(bits);
        self.send(to, Lane::Bulk, Message::Summary(Summary { bits, parts, roll: self.enrolment.digest() }));
    }

    pub(crate) fn on_summary(&mut self, now: Moment, from: NodeId, summary: &Summary) {
        if summary.roll != self.enrolment.digest() {
            self.tell_roll(now, from);
        }
        if self.view.part_bits() > summary.bits.saturating_add(2) {
            // Our view is much larger: finer parts give smaller answers.
            return self.send_summary(from);
        }
        let ours = self.view.parts(summary.bits);
        let differing: BTreeSet<u16> = (0u16..)
            .zip(ours.iter().zip(&summary.parts))
            .filter(|(_, (our, their))| our != their)
            .map(|(part, _)| part)
            .collect();
        let mut members: BTreeMap<u16, Vec<Brief>> =
            differing.iter().map(|part| (*part, Vec::new())).collect();
        for (id, entry) in self.view.iter() {
            if let Some(part) = members.get_mut(&part_of(id, summary.bits))
                && entry.unverified != Some(Unverified::Remembered)
            {
                part.push(Brief { id: *id, version: entry.version });
            }
        }
        self.send_parts(from, summary.bits, members);
    }

    /// Sends whole parts, as many per frame as fit.
    fn send_parts(&mut self, to: NodeId, bits: u8, members: BTreeMap<u16, Vec<Brief>>) {
        let mut frame = Parts { bits, parts: Vec::new(), members: Vec::new() };
        for (part, briefs) in members {
            if briefs.len() > UPDATES_PER_FRAME_MAX {
                continue;
            }
            if frame.members.len() + briefs.len() > UPDATES_PER_FRAME_MAX && !frame.parts.is_empty() {
                let full =
                    std::mem::replace(&mut frame, Parts { bits, parts: Vec::new(), members: Vec::new() });
                self.send(to, Lane::Bulk, Message::Parts(full));
            }
            frame.parts.push(part);
            frame.members.extend(briefs);
        }
        if !frame.parts.is_empty() {
            self.send(to, Lane::Bulk, Message::Parts(frame));
        }
    }

    /// Handles the peer's briefs for differing parts: requests newer records and sends those that the peer lacks.
    pub(crate) fn on_parts(&mut self, now: Moment, from: NodeId, parts: Parts) {
        let mut theirs = parts.members;
        // A correct peer sends them sorted and without duplicates; others are tolerated.
        theirs.sort_by_key(|brief| brief.id);
        let mut theirs =
            theirs.chunk_by(|one, next| one.id == next.id).filter_map(|same| same.last()).peekable();
        let named: BTreeSet<u16> = parts.parts.iter().copied().collect();
        let (mut lacking, mut told) = (Vec::new(), Vec::new());
        // Merge join of two sorted lists: during a large join, large parts differ in a few members only.
        for (id, entry) in self.view.iter() {
            while let Some(brief) = theirs.next_if(|brief| brief.id < *id) {
                told.push(Update::Brief(*brief));
            }
            let newer = match theirs.next_if(|brief| brief.id == *id) {
                Some(brief) => {
                    // Equal beliefs are no news, unless they confirm a member that is only remembered.
                    if brief.version != entry.version || entry.unverified == Some(Unverified::Remembered) {
                        told.push(Update::Brief(*brief));
                    }
                    brief.version < entry.version
                }
                None => named.contains(&part_of(id, parts.bits)),
            };
            if newer {
                lacking.push(*id);
            }
        }
        told.extend(theirs.map(|brief| Update::Brief(*brief)));
        self.send_updates(from, &lacking, Message::News);
        self.learn(now, from, told);
    }

    pub(crate) fn on_want(&mut self, from: NodeId, ids: &[NodeId]) {
        self.send_updates(from, ids, Message::News);
    }

    fn send_updates(&mut self, to: NodeId, ids: &[NodeId], kind: fn(Vec<Update>) -> Message) {
        let (mut frame, mut bytes) = (Vec::new(), 0);
        for id in ids {
            let updates = self.view.updates(id);
            let weight: usize = updates.iter().map(Update::weight).sum();
            if bytes + weight > EXCHANGE_BYTES_MAX || frame.len() + updates.len() > UPDATES_PER_FRAME_MAX {
                self.send(to, Lane::Bulk, kind(std::mem::take(&mut frame)));
                bytes = 0;
            }
            bytes += weight;
            frame.extend(updates);
        }
        if !frame.is_empty() {
            self.send(to, Lane::Bulk, kind(frame));
        }
    }
}

/// Minimum time between two reconciliations. One usually transfers everything that is missing.
const RECONCILIATION_SPACING: Duration = Duration::from_millis(200);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Profile;
    use crate::tests::network::{Network, s};
    use chinwag_base::Core;

    /// In a changing view, a peer whose reconciliation is postponed must not use up the turn of one that needs it now.
    #[test]
    fn a_postponed_reconciliation_does_not_delay_a_due_one() {
        let mut network = Network::grown(Profile::Lan, 1, 24, s(20));
        let (now, ids) = (network.now(), (1..24).map(|n| network.id(n)).collect::<Vec<_>>());
        let this = network.membership_mut(0);
        let (stale, ours) = (Digest::of("test", b"stale"), this.view.digest());
        for (n, id) in ids.iter().enumerate() {
            // All views differ except one, and the second to last has been postponed before.
            this.set_digest(*id, if n == 0 { ours } else { stale });
            let delays = if n == 22 { DELAYS_MAX } else { 0 };
            this.exchange.due.insert(*id, Due { at: now, delays, ours: stale });
        }
        this.exchange.due.entry(ids[22]).and_modify(|due| due.at = now + Duration::from_nanos(1));
        while this.poll_output().is_some() {}
        this.reconcile_due(now + Duration::from_nanos(1));
        let asked = |output: crate::Output| match output {
            crate::Output::Send { to, message: Message::Summary(_), .. } => Some(to),
            _ => None,
        };
        let asked: Vec<NodeId> = std::iter::from_fn(|| this.poll_output()).filter_map(asked).collect();
        assert_eq!(asked, [ids[22]]);
        assert_eq!(this.exchange.due.len(), 21, "the others wait for news, once");
        assert!(this.exchange.due.values().all(|due| due.at > now + PATIENCE / 2 && due.delays == 1));
    }
}
