//! Spreading the [`Roll`], and closing the door on the members that it evicts.
//!
//! A member sends each notice that is new to it to all connected peers, also to the one that it came from: so an admin knows
//! which peers have it. Members that were away get the whole roll when they connect ([`crate::message::Hello`]), and digests
//! on pings reveal a lost frame.

use crate::Event;
use crate::membership::Membership;
use crate::message::Message;
use crate::port::Output;
use crate::record::Record;
use crate::version::{State, Version};
use chinwag_base::limits::NOTICES_PER_FRAME_MAX;
use chinwag_base::{Digest, Eviction, Grant, Lane, Moment, NodeId, Notice, Roll, WallTime};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Minimum time before a peer is sent the whole roll again.
const ROLL_SPACING: Duration = Duration::from_secs(5);

/// The roll, and the peers that are known to have its newest notices.
#[derive(Debug)]
pub(crate) struct Enrolment {
    /// This node's grant as it was issued. The roll may have a better one.
    issued: Grant,
    roll: Roll,
    digest: Digest,
    newest: Option<Arc<Notice>>,
    informed: BTreeSet<NodeId>,
    /// When each connected peer was last sent the whole roll.
    told: BTreeMap<NodeId, Moment>,
    /// The wall clock, by which guests' grants end.
    wall: WallTime,
}

impl Enrolment {
    /// `notices` were stored on disk.
    pub(crate) fn new(issued: Grant, notices: &[Arc<Notice>]) -> Self {
        let roll = Roll::recovered(issued.overlay(), notices);
        Enrolment {
            issued,
            digest: roll.digest(),
            roll,
            newest: None,
            informed: BTreeSet::new(),
            told: BTreeMap::new(),
            wall: WallTime::default(),
        }
    }

    /// The digest of the roll.
    pub(crate) fn digest(&self) -> Digest {
        self.digest
    }

    /// The grant that counts for this node; the one that was issued if it is evicted.
    pub(crate) fn own_grant(&self) -> &Grant {
        self.roll.grant(&self.issued).unwrap_or(&self.issued)
    }

    /// Whether the subject of a grant belongs to the overlay now.
    pub(crate) fn admits(&self, shown: &Grant) -> bool {
        match shown.until() {
            None => self.roll.admits(shown),
            Some(_) => {
                self.roll.grant(shown).is_ok_and(|grant| grant.until().is_none_or(|end| end > self.wall))
            }
        }
    }

    pub(crate) fn on_disconnected(&mut self, peer: &NodeId) {
        self.informed.remove(peer);
        self.told.remove(peer);
    }
}

impl Membership {
    /// The newest records of all members, also of those that were down for so long that they are no longer shown.
    pub fn records(&self) -> impl Iterator<Item = &Arc<Record>> {
        self.view.records()
    }

    /// Whether the subject of a record still belongs to the overlay: it is neither evicted, nor a guest whose time is over.
    pub fn admits(&self, record: &Record) -> bool {
        self.enrolment.admits(record.grant())
    }

    /// The evictions, and the grants that count beside those that members show.
    pub fn roll(&self) -> &Roll {
        &self.enrolment.roll
    }

    /// The connected peers that are known to have our newest notice.
    pub fn informed(&self) -> &BTreeSet<NodeId> {
        &self.enrolment.informed
    }

    /// The eviction of this node, if it is evicted.
    pub fn eviction(&self) -> Option<&Eviction> {
        self.enrolment.roll.grant(&self.enrolment.issued).err()
    }

    /// Sends a peer the whole roll, unless it has got that lately.
    pub(crate) fn tell_roll(&mut self, now: Moment, to: NodeId) {
        if self.enrolment.told.get(&to).is_some_and(|told| now.since(*told) < ROLL_SPACING) {
            return;
        }
        self.enrolment.told.insert(to, now);
        let notices: Vec<Arc<Notice>> = self.enrolment.roll.notices().cloned().collect();
        self.send_notices(to, Lane::Bulk, &notices);
    }

    fn send_notices(&mut self, to: NodeId, lane: Lane, notices: &[Arc<Notice>]) {
        for notices in notices.chunks(NOTICES_PER_FRAME_MAX) {
            self.send(to, lane, Message::Notices(notices.to_vec()));
        }
    }

    /// Takes notices that an admin has signed here or that a peer has sent.
    pub(crate) fn learn_notices(&mut self, now: Moment, from: NodeId, notices: Vec<Arc<Notice>>) {
        let new = match self.enrolment.roll.merge(self.config.overlay, notices.iter().cloned()) {
            Ok(new) => new,
            Err(_) => {
                let why = "a notice of the roll that no admin has signed";
                return self.event(Event::FrameRefused { from, why });
            }
        };
        if let Some(last) = new.last() {
            self.enrolment.digest = self.enrolment.roll.digest();
            self.enrolment.newest = Some(last.clone());
            self.enrolment.informed.clear();
            let peers: Vec<NodeId> = self.connected().collect();
            peers.into_iter().for_each(|peer| self.send_notices(peer, Lane::Gossip, &new));
            self.follow_roll(now);
        }
        if !new.is_empty() {
            self.emit(Output::Enrol(new));
        }
        if self.enrolment.newest.as_ref().is_some_and(|newest| notices.contains(newest)) {
            self.enrolment.informed.insert(from);
        }
    }

    /// Takes the grant that counts for this node, and puts out the members that have none any more.
    fn follow_roll(&mut self, now: Moment) {
        if let Some(eviction) = self.eviction() {
            let (id, by) = (self.me.id(), eviction.signer());
            let name = self.me.identity().name.clone();
            self.event(Event::Evicted { id, name, by });
        }
        if *self.enrolment.own_grant() != self.me.identity().grant {
            self.change_grant(now, self.enrolment.own_grant().clone());
        }
        self.put_out(now);
    }

    /// Takes the wall clock, and puts out the guests whose time is over.
    pub(crate) fn on_wall(&mut self, now: Moment, wall: WallTime) {
        self.enrolment.wall = wall;
        if self.view.records().any(|record| record.grant().until().is_some()) {
            self.put_out(now);
        }
    }

    /// Removes the members that no grant admits any more, and closes their connections.
    fn put_out(&mut self, now: Moment) {
        let (me, enrolment) = (self.me.id(), &self.enrolment);
        let is_out = |record: &&Arc<Record>| record.id() != me && !enrolment.admits(record.grant());
        let out: Vec<Arc<Record>> = self.view.records().filter(is_out).cloned().collect();
        for record in out {
            let (id, name) = (record.id(), record.statement().name.clone());
            let by = self.enrolment.roll.grant(record.grant()).err().map(Eviction::signer);
            let Some(by) = by else {
                // A guest, which an admin may still prolong.
                if self.view.get(&id).is_some() {
                    self.view.set_aside(&id, now);
                    self.drop_member(id);
                    self.keep_page(now, record);
                    self.event(Event::Reaped { id, name, by: None });
                }
                continue;
            };
            let version = self.view.known(&id).version().unwrap_or(record.version());
            self.view.forget(&id, Version { state: State::Down, ..version }, now);
            self.drop_member(id);
            self.event(Event::Evicted { id, name, by });
        }
    }
}
