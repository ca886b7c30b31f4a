//! Synchronising owners: comparisons, offers and hand-off.
//!
//! Two members *share* the records that both own. For each other member, a node maintains the sum of the digests of the
//! shared records, so that one small message shows whether both hold the same. Sums are updated with every change. When
//! members join or leave, ownership moves, and the sums are recomputed in slices.
//!
//! After a change of the membership has settled, and regularly, a node sends its sums ([`Message::Compare`]). A
//! receiver with a different sum offers its shared records by id and digest ([`Message::Offer`]); the other side lists
//! the missing ones ([`Message::Missing`]) and receives them. Both sides do this, so both end with the join. No iterative
//! lookup and no publisher is needed: one exchange per pair of owners synchronises all records between them.
//!
//! A record on a node that isn't one of its owners is a *stray*: its owners were late when it was put, or the
//! membership has changed. Strays are offered to every owner, and deleted once all owners have them.

mod leaving;
mod shares;
mod strays;

use crate::Dht;
use crate::distance::Id;
use crate::event::Event;
use crate::load::Load;
use crate::message::{Message, Offered, PutResult, Refusal, RpcId};
use crate::record::Record;
use chinwag_base::limits::{HAND_OFF_RECORDS_MAX, LOADS_MAX, OFFER_RECORDS_MAX, SCAN_RECORDS_MAX};
use chinwag_base::{Digest, Moment, NodeId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// Owners that receive records at the same time; others wait.
const RECEIVERS_MAX: usize = 4;
/// An exchange without progress for this time is abandoned until the next comparison.
const IDLE_MAX: Duration = Duration::from_secs(10);
/// How often strays are checked.
const DROP_EVERY: Duration = Duration::from_secs(1);
/// How long an owner receives nothing after it refused because of a full disk or quota.
const REFUSED_FOR: Duration = Duration::from_secs(30);
/// An owner that refuses this many records in a row is full. A single refusal may be caused by a publisher's quota or
/// by a clock difference, and must not block the other records.
const REFUSALS_MAX: usize = 16;
/// A non-urgent difference is checked again after this time, because it may be a put in progress.
const LOOK_AGAIN: Duration = Duration::from_secs(1);

/// Number of shared records, and the sum of their digests.
type Sum = (u64, Digest);

/// Shared records and running exchanges.
#[derive(Debug, Clone, Default)]
pub(crate) struct HandOff {
    /// Per member, the records that it and this node own.
    sums: BTreeMap<NodeId, Sum>,
    /// Records on this node that it doesn't own, with the owners known to have them.
    strays: BTreeMap<Id, Stray>,
    /// When to recompute the sums after a change of ownership.
    recount_at: Option<Moment>,
    /// Position of the running recomputation.
    counting: Option<Option<Id>>,
    compare_at: Moment,
    /// Members with a different sum, and when to compare again.
    look_again: BTreeMap<NodeId, Moment>,
    /// When strays are checked next.
    drop_at: Moment,
    /// Full members, and until when they receive nothing.
    refused_until: BTreeMap<NodeId, Moment>,
    /// Members waiting for a hand-off, including full ones until they are asked again.
    waiting: BTreeSet<NodeId>,
    receivers: BTreeMap<NodeId, Receiver>,
}

#[derive(Debug, Clone, Default)]
struct Stray {
    held_by: BTreeSet<NodeId>,
    /// When the last owner confirmed it.
    complete: Option<Moment>,
}

/// An owner that is receiving records.
#[derive(Debug, Clone, Default)]
struct Receiver {
    /// All records up to here were offered.
    cursor: Option<Id>,
    /// Whether all records were offered.
    offered_all: bool,
    /// The open offer: ids and digests.
    offer: Option<(RpcId, Vec<(Id, Digest)>)>,
    lacking: VecDeque<Id>,
    loading: BTreeSet<Id>,
    sent: BTreeMap<RpcId, (Id, Digest)>,
    given: usize,
    /// Consecutive records refused for a reason other than space.
    refusals: usize,
    moved: Moment,
}

impl HandOff {
    pub(crate) fn new(compare_at: Moment) -> Self {
        HandOff { compare_at, counting: Some(None), ..HandOff::default() }
    }

    pub(crate) fn next_deadline(&self) -> Option<Moment> {
        let can_go_on = self.next_in_line().is_some() || self.receivers.values().any(Receiver::can_go_on);
        if self.counting.is_some() || self.is_counted() && can_go_on {
            return Some(Moment::ZERO);
        }
        let idle = self.receivers.values().map(|receiver| receiver.moved + IDLE_MAX);
        let again = self.look_again.values().copied();
        let refused = self.refused_until.iter().filter(|(peer, _)| self.waiting.contains(peer));
        let again = again.chain(refused.map(|(_, until)| *until));
        idle.chain(again).chain(self.recount_at).chain([self.compare_at]).min()
    }

    pub(crate) fn unfinished(&self) -> usize {
        let recount = usize::from(self.recount_at.is_some() || self.counting.is_some());
        let strays = self.strays.values().filter(|stray| stray.complete.is_none()).count();
        recount + self.waiting.len() + self.receivers.len() + strays
    }

    /// The next member to receive records. A current receiver waits until it is done, and then receives later changes.
    fn next_in_line(&self) -> Option<NodeId> {
        let waits =
            |peer: &&NodeId| !self.receivers.contains_key(peer) && !self.refused_until.contains_key(peer);
        if self.receivers.len() < RECEIVERS_MAX { self.waiting.iter().find(waits).copied() } else { None }
    }

    fn is_counted(&self) -> bool {
        self.recount_at.is_none() && self.counting.is_none()
    }
}

impl Receiver {
    fn under_way(&self) -> usize {
        self.loading.len() + self.sent.len()
    }

    /// Whether the last offer is finished and the next one is due.
    fn can_go_on(&self) -> bool {
        self.offer.is_none() && self.lacking.is_empty() && self.under_way() == 0
    }
}

/// Sending offers and records.
impl Dht {
    pub(crate) fn tick_hand_off(&mut self) {
        if self.hand_off.recount_at.is_some_and(|at| at <= self.now) {
            self.hand_off.recount_at = None;
            self.hand_off.counting = Some(None);
            self.hand_off.sums.clear();
            self.hand_off.strays.clear();
        }
        self.count_on();
        if self.hand_off.compare_at <= self.now {
            self.hand_off.compare_at = self.now + self.config.compare_every;
            if self.hand_off.is_counted() {
                self.compare(false);
                self.review_synced();
                let owners: BTreeSet<NodeId> = self
                    .hand_off
                    .strays
                    .keys()
                    .take(SCAN_RECORDS_MAX)
                    .flat_map(|id| self.owners(id))
                    .collect();
                self.hand_off.waiting.extend(owners);
            }
        }
        let now = self.now;
        let again: Vec<NodeId> =
            self.hand_off.look_again.iter().filter(|(_, at)| **at <= now).map(|(peer, _)| *peer).collect();
        for peer in again {
            // Stays in the list: the answer decides.
            self.hand_off.look_again.insert(peer, now + self.config.compare_every);
            self.send_sum(peer, false, false);
            // Sums don't cover strays, so no answer would resume their hand-off.
            if !self.hand_off.strays.is_empty() {
                self.hand_off.waiting.insert(peer);
            }
        }
        self.hand_off.receivers.retain(|_, receiver| receiver.moved + IDLE_MAX > now);
        self.hand_off.refused_until.retain(|_, until| *until > now);
        self.hand_on();
        self.drop_strays();
    }

    /// Continues all exchanges, and starts waiting ones.
    fn hand_on(&mut self) {
        if !self.hand_off.is_counted() {
            return;
        }
        let now = self.now;
        while let Some(peer) = self.hand_off.next_in_line() {
            self.hand_off.waiting.remove(&peer);
            self.reach(peer);
            if peer != self.me && self.peers.contains_key(&peer) {
                self.hand_off.receivers.insert(peer, Receiver { moved: now, ..Receiver::default() });
            }
        }
        let peers: Vec<NodeId> = self.hand_off.receivers.keys().copied().collect();
        for peer in peers {
            self.offer(peer);
            self.pass_on(peer);
        }
    }

    /// Sends the next offer to `peer`, or finishes. Scans a limited number of records and continues at the next tick.
    fn offer(&mut self, peer: NodeId) {
        let Some(receiver) = self.hand_off.receivers.get(&peer).filter(|receiver| receiver.can_go_on())
        else {
            return;
        };
        if receiver.offered_all {
            if receiver.given > 0 {
                let records = receiver.given;
                self.event(Event::HandedOff { to: peer, records });
            }
            self.hand_off.receivers.remove(&peer);
            return;
        }
        let mut cursor = receiver.cursor;
        let mut looked_at = 0;
        let mut offered = Vec::new();
        for (id, _, digest) in self.store.after(cursor).take(SCAN_RECORDS_MAX.min(OFFER_RECORDS_MAX)) {
            looked_at += 1;
            cursor = Some(*id);
            if self.owners(id).contains(&peer) {
                offered.push((*id, digest));
            }
        }
        let rpc = (!offered.is_empty()).then(|| self.rpc());
        let now = self.now;
        let Some(receiver) = self.hand_off.receivers.get_mut(&peer) else { return };
        receiver.cursor = cursor;
        receiver.offered_all = looked_at < SCAN_RECORDS_MAX.min(OFFER_RECORDS_MAX);
        receiver.moved = now;
        if let Some(rpc) = rpc {
            receiver.offer = Some((rpc, offered.clone()));
            self.send(peer, Message::Offer { rpc, records: Offered(offered), leaving: self.is_leaving });
        }
    }

    /// Answers with the offered records that are missing here.
    pub(crate) fn on_offer(&mut self, from: NodeId, rpc: RpcId, records: Vec<(Id, Digest)>) {
        if self.is_leaving {
            return self.send_sum(from, false, false);
        }
        let wall = self.wall();
        // A row that is about to be deleted counts as missing.
        let lacking = |(id, digest): &(Id, Digest)| {
            self.store.newest(id, wall).is_none() || self.store.digest(id) != Some(*digest)
        };
        let positions = records.iter().enumerate().filter(|(_, offered)| lacking(offered));
        let positions = positions.map(|(position, _)| position as u16).collect();
        self.send(from, Message::Missing { rpc, positions });
    }

    pub(crate) fn on_lack(&mut self, from: NodeId, rpc: RpcId, positions: &[u16]) {
        let now = self.now;
        let Some(receiver) = self.hand_off.receivers.get_mut(&from) else { return };
        let Some((_, offered)) = receiver.offer.take_if(|(offer, _)| *offer == rpc) else { return };
        receiver.moved = now;
        let lacking: BTreeSet<u16> = positions.iter().copied().collect();
        let (lacks, holds): (Vec<_>, Vec<_>) =
            offered.into_iter().enumerate().partition(|(position, _)| lacking.contains(&(*position as u16)));
        receiver.lacking = lacks.into_iter().map(|(_, (id, _))| id).collect();
        for (_, (id, digest)) in holds {
            self.held_by(id, digest, from);
        }
        self.hand_on();
    }

    /// Sends missing records, a few at a time.
    fn pass_on(&mut self, peer: NodeId) {
        loop {
            let Some(receiver) = self.hand_off.receivers.get_mut(&peer) else { return };
            if receiver.under_way() >= HAND_OFF_RECORDS_MAX || self.loads.len() >= LOADS_MAX {
                return;
            }
            let Some(id) = receiver.lacking.pop_front() else { return };
            match self.store.get(&id, self.wall()).map(|entry| entry.to_record(None)) {
                Some(Some(record)) => self.send_on(peer, id, record),
                Some(None) => {
                    if let Some(receiver) = self.hand_off.receivers.get_mut(&peer) {
                        receiver.loading.insert(id);
                    }
                    self.load(id, Load::HandOff { to: peer });
                }
                // It has expired.
                None => {}
            }
        }
    }

    fn send_on(&mut self, peer: NodeId, id: Id, mut record: Record) {
        let rpc = self.rpc();
        let Some((entry, digest)) = self.store.get(&id, self.wall()).zip(self.store.digest(&id)) else {
            return;
        };
        record.ttl_ms = entry.retention.left_ms(self.uptime());
        if let Some(receiver) = self.hand_off.receivers.get_mut(&peer) {
            receiver.sent.insert(rpc, (id, digest));
            self.send(peer, Message::Put { rpc, record, forwarded: true });
        }
    }

    pub(crate) fn hand_off_loaded(&mut self, to: NodeId, id: Id, record: Option<Record>) {
        let Some(receiver) = self.hand_off.receivers.get_mut(&to) else { return };
        if receiver.loading.remove(&id)
            && let Some(record) = record
        {
            self.send_on(to, id, record);
        }
        self.hand_on();
    }

    /// Handles the answer to a handed-over record. Returns whether it was one.
    pub(crate) fn hand_off_stored(&mut self, from: NodeId, rpc: RpcId, verdict: &PutResult) -> bool {
        let now = self.now;
        let Some(receiver) = self.hand_off.receivers.get_mut(&from) else { return false };
        let Some((id, digest)) = receiver.sent.remove(&rpc) else { return false };
        receiver.moved = now;
        match verdict {
            PutResult::Refused(Refusal::Record(_)) if receiver.refusals + 1 < REFUSALS_MAX => {
                receiver.refusals += 1;
            }
            // A full owner won't have space in a moment either. It stays in the queue, because a comparison meanwhile
            // would change nothing, and the next one may be too late.
            PutResult::Refused(_) => {
                self.hand_off.receivers.remove(&from);
                self.hand_off.waiting.insert(from);
                self.hand_off.refused_until.insert(from, now + REFUSED_FOR);
            }
            PutResult::Durable | PutResult::Merged(_) => {
                receiver.given += 1;
                receiver.refusals = 0;
                self.held_by(id, digest, from);
            }
        }
        self.hand_on();
        true
    }

    pub(crate) fn hand_off_peer_up(&mut self, peer: NodeId) {
        // Continue the exchange that waited for this owner, and find the records that it missed while away.
        if self.hand_off.is_counted() || self.is_leaving {
            self.send_sum(peer, true, false);
            if !self.hand_off.strays.is_empty() {
                self.hand_off.waiting.insert(peer);
            }
        }
    }

    pub(crate) fn hand_off_peer_down(&mut self, peer: NodeId) {
        self.hand_off.receivers.remove(&peer);
        self.hand_off.look_again.remove(&peer);
    }

    /// The latest question of a hand-off to `peer`.
    pub(crate) fn hand_off_question(&self, peer: NodeId) -> Option<RpcId> {
        let receiver = self.hand_off.receivers.get(&peer)?;
        let offer = receiver.offer.as_ref().map(|(rpc, _)| *rpc);
        receiver.sent.keys().next_back().copied().max(offer)
    }

    /// Handles a full bulk lane: the last message was lost. The exchange starts again at the next comparison.
    pub(crate) fn hand_off_refused(&mut self, peer: NodeId) {
        if self.hand_off.receivers.remove(&peer).is_some() {
            self.hand_off.look_again.insert(peer, self.now + LOOK_AGAIN);
        }
    }
}
