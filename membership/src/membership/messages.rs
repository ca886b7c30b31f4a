//! Passes each [`Message`] of a peer to its component, and builds the pings and acks, which carry parts of
//! several components.

use super::Membership;
use crate::dissemination::view_diff;
use crate::message::{Ack, Hello, Message, PIGGYBACK_BYTES_MAX, Ping, Purpose, Update};
use crate::view::merge;
use crate::view::record::Record;
use crate::view::version::{State, Version};
use chinwag_base::{AccessChange, Lane, NodeId};
use std::sync::Arc;

impl Membership {
    pub(super) fn on_message(&mut self, from: NodeId, message: Message) {
        if from == self.cx.me() {
            return self.cx.refuse_frame(from, "the sender has our own id");
        }
        if !message.is_within_bounds() {
            return self.cx.refuse_frame(from, "a list exceeds the limit of a frame");
        }

        // A pause makes this node forget its pings, so an ack to a known one hasn't waited.
        let links = self.detector.links();
        let is_new_ack =
            matches!(&message, Message::Ack(ack) if links.ping_sent_at(&from, ack.sequence).is_some());
        if is_new_ack || !self.cx.connections().may_have_waited(&from, self.cx.now()) {
            self.on_frame(from);
        }

        let Membership { cx, view, .. } = self;
        match message {
            Message::Ping(ping) => self.on_ping(from, ping),
            Message::Ack(ack) => self.on_ack(from, ack),
            Message::PingReq(request) => self.detector.on_ping_req(cx, view, from, request),
            Message::PingReqReply(reply) => self.detector.swim().on_ping_req_reply(cx, view, from, reply),
            Message::Updates(updates) => self.merge_updates(from, updates),
            Message::View(updates) => {
                let new: Vec<NodeId> =
                    updates.iter().map(Update::id).filter(|id| !view.contains(id)).collect();
                self.merge_updates(from, updates);
                // These members are new only to this node, so they need no gossip.
                self.broadcasts.remove_alive(&self.view, &new);
            }
            Message::ViewEnd if cx.config().ignores_unknown_members => {}
            Message::ViewEnd => self.view_sync.on_view_end(cx, view, from),
            Message::Want(ids) => view_diff::on_want(cx, view, from, &ids),
            Message::Hello(hello) => self.on_hello(from, &hello),
            Message::Summary(summary) => {
                self.access_sync.on_digest(cx, view, from, summary.access_list);
                view_diff::on_summary(cx, view, from, &summary);
            }
            Message::ViewParts(parts) => {
                let differing = view_diff::on_parts(cx, view, from, parts);
                self.merge_updates(from, differing);
            }
            Message::AccessChanges(changes) => self.on_access_changes(from, changes),
            Message::Leaving { nonce } => self.leaves.on_leaving(cx, from, nonce),
            Message::LeavingAck { nonce, is_leaving } => self.leaves.on_ack(view, from, nonce, is_leaving),
            Message::ReceiptRequest => self.snapshots.on_receipt_request(cx, view, from),
            Message::Receipt(digest) => self.access_sync.on_receipt(cx, from, digest),
            Message::HolePunch(request) => self.nat.on_hole_punch(cx, view, from, request),
            Message::ReachQuery(query) => self.reach.on_query(cx, view, from, query),
            Message::ReachReply(reply) => self.reach.on_reply(cx, view, from, reply),
        }
    }

    /// Sends a ping to a connected peer. `state` replaces the peer's state in the version that the ping
    /// carries.
    pub(super) fn ping(&mut self, to: NodeId, purpose: Purpose, state: Option<State>) {
        if !self.cx.is_connected(&to) {
            return;
        }
        let sequence = self.detector.on_ping_sent(&mut self.cx, to);
        let mut belief = self.view.version(&to);
        if let Some(belief) = &mut belief
            && let Some(state) = state
        {
            belief.state = state;
        }
        let updates = self.piggyback(to, PIGGYBACK_BYTES_MAX);
        let ping = Ping { sequence, purpose, belief, digest: self.view.digest(), updates };
        self.cx.send(to, Lane::Probe, Message::Ping(ping));
    }

    fn on_ping(&mut self, from: NodeId, ping: Ping) {
        let needs_our_record = self.on_belief(from, ping.belief);
        self.merge_updates(from, ping.updates);
        let next_ms = match ping.purpose {
            Purpose::Observe => self.detector.next_ping_ms(&mut self.cx, &self.view, from),
            Purpose::Check => None,
        };
        let mut updates = Vec::new();
        if needs_our_record {
            updates.extend(self.local.piggyback_record(&mut self.cx, &self.view, from, PIGGYBACK_BYTES_MAX));
        }
        let budget = PIGGYBACK_BYTES_MAX - updates.iter().map(Update::weight).sum::<usize>();
        updates.extend(self.piggyback(from, budget));
        let belief = self.view.version(&from);
        let digest = self.view.digest();
        let ack = Ack { sequence: ping.sequence, next_ms, belief, digest, updates };
        self.cx.send(from, Lane::Probe, Message::Ack(ack));
        self.view_sync.on_digest(&mut self.cx, &self.view, from, ping.digest);
    }

    fn on_ack(&mut self, from: NodeId, ack: Ack) {
        if let Some(sent) = self.detector.links().ping_sent_at(&from, ack.sequence) {
            self.reach.on_ack(&mut self.cx, &self.view, from, sent);
        }
        self.detector.swim().on_ack(&mut self.cx, from, ack.sequence, ack.next_ms);
        let needs_our_record = self.on_belief(from, ack.belief);
        if needs_our_record {
            self.local.send_record(&mut self.cx, &self.view, from);
        }
        self.merge_updates(from, ack.updates);
        self.view_sync.on_digest(&mut self.cx, &self.view, from, ack.digest);
    }

    /// Handles the version (generation, incarnation, state) that a peer holds for this node.
    /// Returns whether the peer needs our record.
    fn on_belief(&mut self, from: NodeId, belief: Option<Version>) -> bool {
        let Some(belief) = belief else { return true };
        let Membership { cx, view, .. } = self;
        // A newer generation would be another process with our key, which only its signed record proves.
        let is_newer_generation = self.local.on_belief(cx, view, from, belief);
        if is_newer_generation && self.view_sync.may_request(cx, self.detector.links(), cx.me()) {
            cx.send(from, Lane::Gossip, Message::Want(vec![cx.me()]));
        }
        self.apply_effects();
        belief < self.record().version()
    }

    /// The queued gossip that fits into `budget` bytes of a ping or an ack.
    fn piggyback(&mut self, to: NodeId, budget: usize) -> Vec<Update> {
        let pending_claim = |id: &NodeId| self.detector.pending_claim(&self.view, id);
        self.broadcasts.select(self.cx.now(), &self.view, to, budget, pending_claim)
    }

    /// Merges updates into the view, and requests the unknown records that they refer to.
    fn merge_updates(&mut self, from: NodeId, updates: Vec<Update>) {
        let may_have_waited = self.cx.connections().may_have_waited(&from, self.cx.now());
        let mut missing = Vec::new();
        for mut update in updates {
            let Membership { cx, view, .. } = self;
            let id = update.id();
            if cx.config().ignores_unknown_members && !view.contains(&id) {
                continue;
            }
            // The sender has vouched for the member long ago. Its record still counts.
            if may_have_waited && id != cx.me() {
                match update {
                    Update::Record(record) => update = Update::Offline { record, offline_s: 0 },
                    Update::Version(_) => continue,
                    Update::Claim(_) | Update::Offline { .. } => {}
                }
            }
            self.broadcasts.on_received(view, &update);
            let needs_record = if id == cx.me() {
                self.local.on_update(cx, view, from, &update)
            } else {
                merge::update(cx, view, self.detector.links(), from, update)
            };
            self.apply_effects();
            if needs_record && self.view_sync.may_request(&self.cx, self.detector.links(), id) {
                missing.push(id);
            }
        }
        if !missing.is_empty() {
            self.cx.send(from, Lane::Gossip, Message::Want(missing));
        }
    }

    pub(super) fn on_mailed_records(&mut self, from: NodeId, mut records: Vec<Arc<Record>>) {
        let me = self.cx.me();
        for own in records.extract_if(.., |record| record.id() == me) {
            self.local.on_mailed_record(&mut self.cx, &own);
        }
        let updates = records.into_iter().map(|record| Update::Offline { record, offline_s: 0 });
        self.merge_updates(from, updates.collect());
    }

    fn on_hello(&mut self, from: NodeId, hello: &Hello) {
        if hello.record.id() != from {
            return self.cx.refuse_frame(from, "a hello with another member's record");
        }
        self.cx.connections_mut().set_generation(from, hello.record.version().generation);
        self.access_sync.on_digest(&mut self.cx, &self.view, from, hello.access_list);
        merge::record(&mut self.cx, &mut self.view, from, hello.record.clone());
        self.apply_effects();
        self.dialer.drop_seed(&from);
        self.view_sync.on_hello(&mut self.cx, &self.view, from, hello, self.broadcasts.is_active(&self.view));
    }

    /// Merges a peer's access changes. The peer's own leave is merged only after it is stored on disk.
    fn on_access_changes(&mut self, from: NodeId, changes: Vec<Arc<AccessChange>>) {
        let (mut senders_leaves, others): (Vec<_>, Vec<_>) =
            changes.into_iter().partition(|change| change.is_leave() && change.node() == from);
        self.access_sync.merge(&mut self.cx, &mut self.view, from, others);
        self.apply_effects();
        if let Some(leave) = senders_leaves.pop() {
            self.leaves.on_leave(&mut self.cx, &self.view, from, leave, self.snapshots.next_serial());
        }
    }
}
