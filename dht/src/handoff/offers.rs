//! Answers the offers of records that this node receives, so that it gets each missing record only once.
//!
//! For example, bob returns after a day, and ada and cleo both offer him the same chunks of a file. He
//! requests them from ada. He can't leave them out of his answer to cleo, because she would conclude that he
//! has them, and might delete her own copies. So he *defers* that answer while one of its records is on its
//! way. Afterwards he lists what is still missing, which is usually nothing.
//!
//! If ada disconnects or stalls, bob turns to the deferred offer with the shortest round trip. That time also
//! makes a peer *near* or *far* (`members/distances.rs`).

use crate::context::Context;
use crate::distance::Id;
use crate::members::Members;
use crate::message::{Message, RpcId};
use crate::owner::Store;
use chinwag_base::limits::SLOW_REQUEST_MS_MAX;
use chinwag_base::{Digest, Moment, NodeId};
use std::collections::BTreeMap;
use std::time::Duration;

/// The time without progress after which a sender has failed.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The time without bytes after which the transfer from a far peer has ended.
const QUIET_TIME: Duration = Duration::from_secs(2);
/// The time without a stored record after which a near sender no longer waits for a far one. The round trips
/// alone don't tell that a link is slow: a new connection has few, and they may have waited behind chunks.
const SLOW_RECORD_TIME: Duration = Duration::from_secs(1);
/// Interval at which deferred offers are examined again, because the reason for one may have timed out.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Interval of [`Message::OfferDeferred`].
const NOTICE_INTERVAL: Duration = Duration::from_secs(3);

#[derive(Debug, Default)]
pub(super) struct Offers {
    /// The unanswered offer of each peer.
    deferred: BTreeMap<NodeId, Offer>,
    /// The records that each peer was last asked for, and that haven't arrived.
    requests: BTreeMap<NodeId, Request>,
    /// When the bulk bytes of each far peer last arrived.
    far_senders: BTreeMap<NodeId, Moment>,
    check_at: Moment,
}

#[derive(Debug)]
struct Offer {
    rpc: RpcId,
    records: Vec<(Id, Digest)>,
    received_at: Moment,
    notice_at: Moment,
}

#[derive(Debug)]
struct Request {
    /// Each record with the digest that this node had for it. Another digest shows that the record has
    /// arrived.
    records: BTreeMap<Id, Option<Digest>>,
    last_progress: Moment,
}

impl Offers {
    pub(super) fn next_deadline(&self) -> Option<Moment> {
        (!self.deferred.is_empty()).then_some(self.check_at)
    }

    /// Adds an offer, which ends the sender's last one. Call [`Offers::answer`] next.
    pub(super) fn insert(&mut self, now: Moment, from: NodeId, rpc: RpcId, records: Vec<(Id, Digest)>) {
        // This also forgets that the peer was sending, because its last bytes were this offer, and no chunk.
        self.remove(&from);
        self.deferred
            .insert(from, Offer { rpc, records, received_at: now, notice_at: now + NOTICE_INTERVAL });
    }

    pub(super) fn remove(&mut self, peer: &NodeId) {
        self.deferred.remove(peer);
        self.requests.remove(peer);
        self.far_senders.remove(peer);
    }

    pub(super) fn on_bytes_from_far_peer(&mut self, now: Moment, peer: NodeId) {
        self.far_senders.insert(peer, now);
    }

    /// Stops waiting for a record that this node has requested from `peer`, and then refused.
    pub(super) fn on_refused(&mut self, peer: &NodeId, id: &Id) {
        if let Some(request) = self.requests.get_mut(peer) {
            request.records.remove(id);
        }
    }

    /// Ends all requests, because their senders give up when the disk refuses a record.
    pub(super) fn on_persist_failed(&mut self) {
        self.requests.clear();
    }

    /// Counts the requested records that have become durable as progress of their senders.
    pub(super) fn on_persisted(&mut self, cx: &Context, store: &Store) {
        self.requests.retain(|peer, request| {
            let before = request.records.len();
            request.records.retain(|id, digest| store.digest(id) == *digest);
            if request.records.len() < before {
                request.last_progress = cx.now();
            }
            !request.records.is_empty() && request.is_running(cx, peer)
        });
    }

    /// Answers the offers that no longer have to wait, the nearest sender's first.
    pub(super) fn answer(&mut self, cx: &mut Context, members: &Members, store: &Store) {
        self.check_at = cx.now() + CHECK_INTERVAL;
        let mut offers = Vec::from_iter(std::mem::take(&mut self.deferred));
        offers.sort_by_key(|(from, _)| members.shortest_rtt(from).unwrap_or(Duration::MAX));
        for (from, mut offer) in offers {
            // A full member is sent no chunks, and the client of a leaving one waits for each confirmation.
            let may_defer = !members.is_full(&cx.me()) && members.can_own(&from);
            if !may_defer || !self.may_be_on_its_way(cx, members, store, from, &offer) {
                self.request(cx, store, from, &offer);
                continue;
            }
            if offer.notice_at <= cx.now() {
                offer.notice_at = cx.now() + NOTICE_INTERVAL;
                cx.send(from, Message::OfferDeferred { rpc: offer.rpc });
            }
            self.deferred.insert(from, offer);
        }
    }

    /// Whether this node may be about to get an offered record without asking `from` for it.
    fn may_be_on_its_way(
        &self,
        cx: &Context,
        members: &Members,
        store: &Store,
        from: NodeId,
        offer: &Offer,
    ) -> bool {
        // A put doesn't announce its chunks, and a whole queue of them may be waiting for a slow link. So
        // while a far peer is sending, any record may be among them.
        let may_wait_longer = cx.now() < offer.received_at + Duration::from_millis(SLOW_REQUEST_MS_MAX);
        let awaits_far_peer = may_wait_longer && self.is_other_far_peer_sending(cx.now(), members, from);
        for (id, _) in &offer.records {
            if store.row(id).is_some() {
                continue;
            }
            let is_arriving = awaits_far_peer || store.staged(id).is_some() || cx.is_in_transfer(*id);
            if is_arriving || self.is_requested(cx, members, from, id) {
                return true;
            }
        }
        false
    }

    /// Whether bytes are arriving from a far peer for which the offer of `from` must wait.
    fn is_other_far_peer_sending(&self, now: Moment, members: &Members, from: NodeId) -> bool {
        self.far_senders.iter().any(|(peer, last_bytes_at)| {
            *peer != from && !may_overtake(members, &from, peer) && now < *last_bytes_at + QUIET_TIME
        })
    }

    /// Whether the record is part of a running request for which the offer of `from` must wait.
    fn is_requested(&self, cx: &Context, members: &Members, from: NodeId, id: &Id) -> bool {
        self.requests.iter().any(|(peer, request)| {
            let is_overtaken = may_overtake(members, &from, peer) && request.is_slow(cx.now());
            !is_overtaken && request.records.contains_key(id) && request.is_running(cx, peer)
        })
    }

    fn request(&mut self, cx: &mut Context, store: &Store, from: NodeId, offer: &Offer) {
        let mut positions = Vec::new();
        let mut records = BTreeMap::new();
        for (position, (id, digest)) in offer.records.iter().enumerate() {
            let ours = store.digest(id);
            let has_same_version = match store.held(id) {
                // A leaving peer offers its records as they are stored, even expired ones, so that digest
                // counts too.
                Some(entry) => ours == Some(*digest) || entry.digest() == *digest,
                // This includes a record that is about to be deleted.
                None => false,
            };
            if !has_same_version {
                positions.push(position as u16);
                records.insert(*id, ours);
            }
        }
        cx.send(from, Message::Missing { rpc: offer.rpc, positions });
        if !records.is_empty() {
            self.requests.insert(from, Request { records, last_progress: cx.now() });
        }
    }
}

impl Request {
    fn is_slow(&self, now: Moment) -> bool {
        now >= self.last_progress + SLOW_RECORD_TIME
    }

    fn is_running(&self, cx: &Context, peer: &NodeId) -> bool {
        cx.now() < cx.activity().deadline(peer, self.last_progress, REQUEST_TIMEOUT)
    }
}

/// Whether `sender` may be asked for records that `other` is already sending. A near sender is done
/// long before one on a slow link, and its copy costs little.
fn may_overtake(members: &Members, sender: &NodeId, other: &NodeId) -> bool {
    members.is_near(sender) && members.is_far(other)
}
