//! Takes the outputs of the three cores, and turns each into an output of the node or an input of another core.
//!
//! For example, gossip's request to store a write leaves the node as [`Output::Persist`], and its request for a
//! connection goes to membership.

use super::{Node, OUTDATING_PAUSE_MS_MIN};
use crate::event::Event;
use crate::files::{self, Manifests};
use crate::io::{Output, Reply};
use crate::wire::{self, Frame, RELAY_SLOT};
use crate::{mail, relays};
use chinwag_base::{Core, Lane, Moment, NodeId};
use chinwag_gossip::AbandonReason;
use std::time::Duration;

impl Node {
    /// Drains the outputs of the cores until all cores are idle.
    /// One core's output may be another core's input.
    pub(super) fn drain(&mut self, now: Moment) {
        loop {
            let mut is_idle = true;
            while let Some(output) = self.membership.poll_output() {
                is_idle = false;
                let has_access_changed = matches!(output, chinwag_membership::Output::AccessChanged);
                self.membership_output(now, output);
                if has_access_changed {
                    self.review_peers(now);
                }
            }

            // Changes of the members are passed first, because they may cause outputs of the other cores.
            self.feed.pass_changes(now, &mut self.membership, &mut self.gossip, &mut self.dht);
            // A barrier must know of the unread mail before it learns that the search has ended.
            is_idle &= !self.advance_mail(now);
            if self.is_search_awaited && !self.membership.is_searching() {
                self.is_search_awaited = false;
                self.gossip.handle(now, chinwag_gossip::Input::SearchEnded);
            }
            while let Some(output) = self.gossip.poll_output() {
                is_idle = false;
                self.gossip_output(now, output);
            }
            self.keys_first.update(now, &self.gossip, &mut self.dht);
            while let Some(output) = self.dht.poll_output() {
                is_idle = false;
                self.dht_output(now, output);
            }

            self.outputs.extend(self.pending_reads.resolve(self.gossip.replica()));
            if is_idle {
                return;
            }
        }
    }

    fn membership_output(&mut self, now: Moment, output: chinwag_membership::Output) {
        use chinwag_membership::Output as From;
        let output = match output {
            From::Send { to, lane, message } => return self.send([to], lane, &Frame::Membership(message)),
            From::Dial { peer, addresses } => Output::Dial { peer, addresses },
            From::DialDiscovered { peer, addresses, timeout } => {
                Output::DialDiscovered { peer, addresses, timeout }
            }
            From::Redial { peer, addresses } => Output::Redial { peer, addresses },
            From::DialThrough { peer, relays } => Output::DialThrough { peer, relays },
            From::DialRelay { relay, address } => Output::DialRelay { relay, address },
            From::SendToRelay { relay, message } => {
                Output::Send { to: relay, lane: message.lane(), slot: RELAY_SLOT, bytes: message.encode() }
            }
            From::Close { peer } => Output::Close { peer },
            From::Store { serial, members } => Output::Store { serial, members },
            From::AccessChanged => Output::AccessChanged,
            From::ShutdownReady => Output::ShutdownReady,
            From::Reply { request, reply } => Output::Reply { request, reply: Reply::Membership(reply) },
            From::Event(event) => {
                if let chinwag_membership::Event::SelfStalled { ms, .. } = event
                    && ms >= OUTDATING_PAUSE_MS_MIN
                {
                    self.gossip.handle(now, chinwag_gossip::Input::Resumed);
                    self.sightings.on_paused(now, Duration::from_millis(ms));
                    self.mail.on_resumed();
                }
                self.mail.wake();
                Output::Event(Event::Membership(event))
            }
        };

        self.outputs.push_back(output);
    }

    fn gossip_output(&mut self, now: Moment, output: chinwag_gossip::Output) {
        use chinwag_gossip::Output as From;
        let output = match output {
            From::Send { .. } if self.has_sent_leave() => return,
            From::Send { to, lane, message } => return self.send(to, lane, &Frame::Gossip(message)),
            From::Persist { batch, first, rows, replaced, undo } => {
                Output::Persist { batch, first, rows, replaced, undo }
            }
            From::Connect { peer } => {
                return self.membership.handle(now, chinwag_membership::Input::ConnectionNeeded { peer });
            }
            From::Search => {
                self.is_search_awaited = true;
                return self.membership.handle(now, chinwag_membership::Input::Search);
            }
            From::Checkpoint { checkpoint, cut } => Output::Checkpoint { checkpoint, cut },
            From::Reply { request: files::ABORT_REQUEST, .. } => return,
            From::Reply { request, reply } => {
                // A wait without a timeout ends without dialling the offline members. They are dialled now,
                // so that a second attempt finds those that have returned.
                if let chinwag_gossip::Reply::Written(Ok(written)) = &reply
                    && !written.met
                {
                    self.membership.handle(now, chinwag_membership::Input::Wanted(written.lacking.clone()));
                }
                Output::Reply { request, reply: Reply::Gossip(reply) }
            }
            From::Event(event) => {
                // Only a few members ping each member regularly. For its other peers, a timeout is the first
                // sign that the path is cut, so membership checks the path now.
                if let chinwag_gossip::Event::ExchangeAbandoned { peer, why: AbandonReason::Timeout } = event
                {
                    self.membership.handle(now, chinwag_membership::Input::Measure { peer });
                }
                if let chinwag_gossip::Event::Applied { change, .. } = &event
                    && relays::address_in(&change.key).is_some()
                {
                    self.update_relays(now);
                }
                Output::Event(Event::Gossip(event))
            }
        };

        self.outputs.push_back(output);
    }

    fn dht_output(&mut self, now: Moment, output: chinwag_dht::Output) {
        use chinwag_dht::Output as From;
        let output = match output {
            From::Send { .. } if self.has_sent_leave() => return,
            From::Connect { peer } => {
                return self.membership.handle(now, chinwag_membership::Input::ConnectionNeeded { peer });
            }
            From::Send { to, message } => return self.send([to], Lane::Bulk, &Frame::Dht(message)),
            From::Persist { batch, changes } => Output::PersistRecords { batch, changes },
            From::Measure { load, id } => Output::MeasureBlob { load, id },
            From::Load { load, id } => Output::LoadBlob { load, id },
            From::Reply { request: Manifests::REQUEST, reply } => {
                return self.pins.on_manifest(now, reply, &self.gossip, &mut self.dht);
            }
            From::Reply { request, reply } if let Some(number) = mail::number_of(request) => {
                let (mail, cores) = self.mail_with_cores();
                return mail.on_dht_reply(now, cores, number, reply);
            }
            From::Reply { request, reply } => Output::Reply { request, reply: Reply::Dht(reply) },
            From::Event(event) => {
                if let chinwag_dht::Event::Damaged { .. } | chinwag_dht::Event::Collected { .. } = event {
                    self.mail.on_blob_lost();
                }
                Output::Event(Event::Dht(event))
            }
        };
        self.outputs.push_back(output);
    }

    pub(super) fn send(&mut self, peers: impl AsRef<[NodeId]>, lane: Lane, frame: &Frame) {
        // `repeat_n` gives the last peer the original, so a large frame for one peer is never copied.
        let copies = std::iter::repeat_n(wire::encode(frame), peers.as_ref().len());
        for (&to, bytes) in peers.as_ref().iter().zip(copies) {
            self.outputs.push_back(Output::Send { to, lane, slot: frame.slot(), bytes });
        }
    }

    pub(super) fn update_relays(&mut self, now: Moment) {
        let replica = self.is_recovered().then(|| self.gossip.replica());
        let changes = self.relays.update(now, replica);
        self.outputs.extend(changes.copy.map(Output::StoreRelays));
        if let Some(used) = changes.used {
            self.membership.handle(now, chinwag_membership::Input::Relays(used));
        }
        if let Some(addresses) = changes.with_mail {
            let relays = Vec::from_iter(addresses.iter().map(|at| at.keypair(self.overlay).id()));
            let (mail, cores) = self.mail_with_cores();
            mail.set_relays(now, cores, &relays);
        }
    }
}
