//! The connections to members, and the frames that arrive on them.
//!
//! For example, a frame with bob's write is decoded and verified. Membership learns from it that bob is alive,
//! and gossip gets the write.

use super::Node;
use crate::event::{Event, FrameError};
use crate::io::Output;
use crate::wire::{self, Frame, VerifiedFrame};
use chinwag_base::limits::BAD_FRAMES_MAX;
use chinwag_base::{Core, Grant, Lane, Moment, NodeId};
use chinwag_gossip::Message;

impl Node {
    pub(super) fn on_connected(&mut self, now: Moment, peer: NodeId, grant: Box<Grant>) {
        self.bad_frames.remove(&peer);
        // Membership learns of every connection. Gossip and the DHT get only peers that have a role.
        let is_admitted = self.membership.role(&grant).is_some();
        self.admitted.insert(peer, grant, is_admitted);
        self.membership.handle(now, chinwag_membership::Input::Connected { peer });
        if is_admitted {
            self.peer_up(now, peer);
        } else {
            // The peer was removed after its admission.
            self.outputs.push_back(Output::Close { peer });
        }
    }

    fn peer_up(&mut self, now: Moment, peer: NodeId) {
        if let Some(waiting) = &mut self.peers_before_recovery {
            waiting.insert(peer, Vec::new());
        } else {
            self.gossip.handle(now, chinwag_gossip::Input::PeerUp { peer });
        }
        self.keys_first.on_peer_up(now, peer);
        self.mail.wake();
        self.dht.handle(now, chinwag_dht::Input::PeerUp { peer });
        self.repeat_queries(peer);
    }

    /// Repeats what was in flight on a replaced connection.
    ///
    /// Nothing that is known of the peer is dropped, unlike at a disconnect. The peer may have switched a
    /// moment earlier and repeated its requests already, and after two simultaneous dials it may not switch
    /// at all.
    pub(super) fn repeat_requests(&mut self, now: Moment, peer: NodeId) {
        self.membership.handle(now, chinwag_membership::Input::ConnectionReplaced { peer });
        self.gossip.handle(now, chinwag_gossip::Input::ConnectionReplaced { peer });
        self.dht.handle(now, chinwag_dht::Input::ConnectionReplaced { peer });
        self.repeat_queries(peer);
    }

    fn repeat_queries(&mut self, peer: NodeId) {
        for (request, question) in self.queries.requests_to(peer) {
            self.send_query(request, peer, question);
        }
    }

    pub(super) fn peer_down(&mut self, now: Moment, peer: NodeId) {
        if let Some(waiting) = &mut self.peers_before_recovery {
            waiting.remove(&peer);
        }
        self.gossip.handle(now, chinwag_gossip::Input::PeerDown { peer });
        self.dht.handle(now, chinwag_dht::Input::PeerDown { peer });
        self.keys_first.on_peer_down(peer, &self.gossip);
        self.queries.on_peer_down(peer);
        self.mail.on_members_changed();
    }

    /// Applies a change of the access list to the open connections.
    pub(super) fn review_peers(&mut self, now: Moment) {
        let admits = |grant: &Grant| self.membership.role(grant).is_some();
        for peer in self.admitted.review(admits) {
            self.peer_down(now, peer);
            self.outputs.push_back(Output::Close { peer });
        }
    }

    pub(super) fn decode_and_verify(&self, lane: Lane, bytes: &[u8]) -> Result<VerifiedFrame, FrameError> {
        wire::decode(lane, bytes)?.into_verified(lane, &self.verifier, self.overlay)
    }

    pub(super) fn on_frame(&mut self, now: Moment, from: NodeId, frame: VerifiedFrame) {
        match frame.into_frame() {
            Frame::Membership(message) => self.on_membership_message(now, from, message),
            // Gossip and the DHT accept any author's writes from a peer, so this check alone keeps out a
            // removed member. Its frames may still arrive after its connection has closed.
            Frame::Gossip(_) | Frame::Dht(_) | Frame::Query(_) if !self.admitted.contains(&from) => {}
            Frame::Gossip(message) => {
                self.membership.handle(now, chinwag_membership::Input::FrameReceived { peer: from });
                self.on_gossip_message(now, from, message);
            }
            Frame::Dht(message) => {
                self.membership.handle(now, chinwag_membership::Input::FrameReceived { peer: from });
                // The peer is still receiving a chunk. Gossip's requests wait behind that chunk on the same
                // lane, so they must not time out either.
                if message == chinwag_dht::Message::Progress {
                    self.gossip.handle(now, chinwag_gossip::Input::BulkProgress { peer: from, bytes: 0 });
                }
                self.pass_to_dht(now, chinwag_dht::Input::Message { from, message });
            }
            Frame::Query(message) => self.on_query_message(now, from, message),
        }
    }

    fn on_membership_message(&mut self, now: Moment, from: NodeId, message: chinwag_membership::Message) {
        let before = self.membership.shortest_round_trip(&from);
        self.membership.handle(now, chinwag_membership::Input::Message { from, message });

        // The DHT tells near peers from far ones by the round trips that membership measures.
        let after = self.membership.shortest_round_trip(&from);
        if after != before
            && let Some(shortest) = after
        {
            self.dht.handle(now, chinwag_dht::Input::RoundTrip { peer: from, shortest });
        }
    }

    fn on_gossip_message(&mut self, now: Moment, from: NodeId, message: Message) {
        if let Some(waiting) = &mut self.peers_before_recovery
            && let Some(requests) = waiting.get_mut(&from)
        {
            if matches!(message, Message::Compare { .. } | Message::Want(_)) {
                requests
                    .retain(|earlier| std::mem::discriminant(earlier) != std::mem::discriminant(&message));
                requests.push(message);
            }
            return;
        }
        self.gossip.handle(now, chinwag_gossip::Input::Message { from, message });
    }

    pub(super) fn refuse_frame(&mut self, from: NodeId, lane: Lane, why: FrameError) {
        self.outputs.push_back(Output::Event(Event::FrameRefused { from, lane, why }));
        let bad = self.bad_frames.entry(from).or_default();
        *bad += 1;
        if *bad >= BAD_FRAMES_MAX {
            self.outputs.push_back(Output::Close { peer: from });
        }
    }

    pub(super) fn on_partial_frame(&mut self, now: Moment, from: NodeId, lane: Lane, bytes: usize) {
        if !self.admitted.contains(&from) {
            return;
        }
        self.membership.handle(now, chinwag_membership::Input::FrameReceived { peer: from });
        if lane == Lane::Bulk {
            self.gossip.handle(now, chinwag_gossip::Input::BulkProgress { peer: from, bytes });
            self.dht.handle(now, chinwag_dht::Input::PartialFrame { from });
        }
    }
}
