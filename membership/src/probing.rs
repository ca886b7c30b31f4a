//! Pings and acks, as frames: each carries the sender's belief about the receiver, the digest of its view, and news.

use crate::membership::Membership;
use crate::message::{Ack, Message, PROBE_HEAD_BYTES, Ping, Purpose, Update};
use crate::view::version::{State, Version};
use chinwag_base::limits::PROBE_FRAME_BYTES_MAX;
use chinwag_base::{Lane, Moment, NodeId};

impl Membership {
    /// Pings a member, or dials it if it isn't connected.
    pub(crate) fn probe(&mut self, now: Moment, peer: NodeId, purpose: Purpose) {
        if self.is_connected(&peer) {
            self.ping(now, peer, purpose, None);
        } else {
            self.dial_now(now, peer);
        }
    }

    /// Sends a ping. `belief` overrides the state that we report to the target.
    pub(crate) fn ping(&mut self, now: Moment, to: NodeId, purpose: Purpose, belief: Option<State>) {
        if !self.is_connected(&to) {
            return;
        }
        let sequence = self.detect(now, |d, cx, fx| d.on_ping_sent(cx, fx.agenda, to));
        let belief = self.belief_of(&to, belief);
        let news = self.pick_news(to, PROBE_FRAME_BYTES_MAX - PROBE_HEAD_BYTES);
        let digest = self.digest();
        self.send(to, Lane::Probe, Message::Ping(Ping { sequence, purpose, belief, digest, news }));
    }

    /// Sends a peer our belief about it outside its turn, at most once per time-out.
    pub(crate) fn tell(&mut self, now: Moment, to: NodeId, belief: Option<State>) {
        if self.is_connected(&to) && self.detect(now, |d, cx, _| d.may_tell(cx, to)) {
            self.ping(now, to, Purpose::Check, belief);
        }
    }

    fn belief_of(&self, id: &NodeId, state: Option<State>) -> Option<Version> {
        let version = self.view.belief(id)?;
        Some(Version { state: state.unwrap_or(version.state), ..version })
    }

    pub(crate) fn on_ping(&mut self, now: Moment, from: NodeId, ping: Ping) {
        let refuted = self.hear_belief(now, from, ping.belief);
        self.learn(now, from, ping.news);
        let next_ms = (ping.purpose == Purpose::Observe).then(|| {
            let next = self.detector.spacing().next(now, from, self.config.profile.period());
            u32::try_from(next.as_millis()).unwrap_or(u32::MAX)
        });
        let belief = self.belief_of(&from, None);
        let mut news = Vec::new();
        let mut room = PROBE_FRAME_BYTES_MAX - PROBE_HEAD_BYTES;
        if refuted {
            let own = Update::Record(self.record().clone());
            if own.weight() <= room {
                room -= own.weight();
                news.push(own);
            } else {
                // Many tags: the record is too large for the ack, so it follows separately.
                self.send(from, Lane::Gossip, Message::News(vec![own]));
            }
        }
        news.extend(self.pick_news(from, room));
        let digest = self.digest();
        let ack = Ack { sequence: ping.sequence, next_ms, belief, digest, news };
        self.send(from, Lane::Probe, Message::Ack(ack));
        self.note_digest(now, from, ping.digest);
    }

    pub(crate) fn on_ack(&mut self, now: Moment, from: NodeId, ack: Ack) {
        self.detect(now, |d, cx, fx| d.on_ack(cx, fx.agenda, from, ack.sequence));
        if self.hear_belief(now, from, ack.belief) {
            let own = Update::Record(self.record().clone());
            self.send(from, Lane::Gossip, Message::News(vec![own]));
        }
        self.learn(now, from, ack.news);
        if let Some(next_ms) = ack.next_ms {
            self.detect(now, |d, cx, fx| d.plan_turn(cx, fx.agenda, from, next_ms));
        }
        self.note_digest(now, from, ack.digest);
    }

    /// Handles a peer's belief about this node. Returns whether the peer needs our record.
    fn hear_belief(&mut self, now: Moment, from: NodeId, belief: Option<Version>) -> bool {
        let Some(belief) = belief else { return true };
        if self.learn_of_ourselves(now, from, belief) && self.exchange.may_want(self.me.id(), now) {
            // Another process uses our key and started later. Request its record, because only its signature proves
            // that.
            self.send(from, Lane::Gossip, Message::Want(vec![self.me.id()]));
        }
        let own = self.record().version();
        belief < own
    }
}
