//! Spreading the [`Roll`], and closing the door on the members that it evicts.
//!
//! A member sends each notice that is new to it to all connected peers, also to the one that it came from: so an admin knows
//! which peers have it. Members that were away get the whole roll when they connect ([`crate::message::Hello`]), and digests
//! on pings reveal a lost frame.

use crate::Event;
use crate::io::Output;
use crate::membership::Membership;
use crate::message::Message;
use crate::view::record::Record;
use crate::view::snapshots::StoredMember;
use chinwag_base::limits::NOTICES_PER_FRAME_MAX;
use chinwag_base::{Digest, Eviction, Exclusion, Grant, Lane, Moment, NodeId, Notice, Role, Roll, WallTime};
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

    /// The grant that this node shows: the one that gives its rights, or the issued one if it is no member.
    pub(crate) fn own_grant(&self) -> &Grant {
        self.rights(&self.issued).unwrap_or(&self.issued)
    }

    fn rights<'a>(&'a self, shown: &'a Grant) -> Result<&'a Grant, Exclusion<'a>> {
        self.roll.rights(shown, self.wall)
    }

    /// Whether the subject of a grant belongs to the overlay now.
    pub(crate) fn admits(&self, shown: &Grant) -> bool {
        self.rights(shown).is_ok()
    }

    pub(crate) fn on_disconnected(&mut self, peer: &NodeId) {
        self.informed.remove(peer);
        self.told.remove(peer);
    }
}

impl Membership {
    /// The newest records of all members.
    pub fn records(&self) -> impl Iterator<Item = &Arc<Record>> {
        self.view.records()
    }

    /// The last records of the nodes that this node has known as members, and that no grant admits any more.
    pub fn former_records(&self) -> impl Iterator<Item = &Arc<Record>> {
        self.view.former()
    }

    /// Whether the subject of a record still belongs to the overlay: it is neither removed, nor a guest whose time is over.
    pub fn admits(&self, record: &Record) -> bool {
        self.enrolment.admits(record.grant())
    }

    /// The present role of the node that has shown this verified grant; `None` if it is no member.
    pub fn role(&self, shown: &Grant) -> Option<Role> {
        self.enrolment.rights(shown).ok().map(Grant::role)
    }

    /// The former members that are out only because this node's clock says that their grants have ended.
    pub fn ended_guests(&self) -> impl Iterator<Item = NodeId> + '_ {
        let has_ended =
            |record: &&Arc<Record>| matches!(self.enrolment.rights(record.grant()), Err(Exclusion::Ended(_)));
        self.view.former().filter(has_ended).map(|record| record.id())
    }

    /// The evictions, and the grants that count beside those that members show.
    pub fn roll(&self) -> &Roll {
        &self.enrolment.roll
    }

    /// The connected peers that are known to have our newest notice.
    pub fn informed(&self) -> &BTreeSet<NodeId> {
        &self.enrolment.informed
    }

    /// The eviction or the leave of this node, if it is removed.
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
        let was_removed = self.eviction().is_some();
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
            self.follow_roll(now, was_removed);
            self.store(now);
        }
        if !new.is_empty() {
            self.emit(Output::Enrol(new));
        }
        if self.enrolment.newest.as_ref().is_some_and(|newest| notices.contains(newest)) {
            self.enrolment.informed.insert(from);
        }
    }

    /// Applies a changed roll to this node and to all members.
    fn follow_roll(&mut self, now: Moment, was_removed: bool) {
        if !was_removed && self.eviction().is_some() {
            self.report_removal(&self.record().clone());
        }
        self.apply_grants(now, |_, _| true, true);
    }

    /// Takes the wall clock, by which guests are members or not.
    pub(crate) fn on_wall(&mut self, now: Moment, wall: WallTime) {
        // The first reading removes the guests that ended before this process started, which is no news.
        let is_news = std::mem::replace(&mut self.enrolment.wall, wall) != WallTime::default();
        self.apply_grants(now, Roll::depends_on_time, is_news);
    }

    /// Of the nodes whose grant `is_affected` selects, removes the members that no grant admits, updates the role of the others, and
    /// restores the former ones that a grant admits again: a guest may be prolonged, a clock set right, and an eviction voided.
    /// `is_news`: whether these changes are reported as events.
    fn apply_grants(&mut self, now: Moment, is_affected: impl Fn(&Roll, &Grant) -> bool, is_news: bool) {
        let me = self.me.id();
        if is_affected(self.roll(), &self.enrolment.issued) {
            self.update_role(me, is_news);
            if *self.enrolment.own_grant() != self.me.identity().grant {
                self.change_grant(now, self.enrolment.own_grant().clone());
            }
        }
        let is_affected =
            |record: &&Arc<Record>| record.id() != me && is_affected(self.roll(), record.grant());
        let members = self.view.records().filter(is_affected).cloned();
        let (admitted, removed): (Vec<_>, Vec<_>) = members.partition(|record| self.admits(record));
        let former = self.view.former().filter(is_affected);
        let restored: Vec<Arc<Record>> = former.filter(|record| self.admits(record)).cloned().collect();
        admitted.into_iter().for_each(|record| self.update_role(record.id(), is_news));
        for record in removed {
            if is_news {
                self.report_removal(&record);
            }
            self.remove_member(record);
        }
        for record in restored {
            self.restore(now, StoredMember { record, offline_for: Duration::ZERO });
        }
    }

    /// Derives a member's role again, after its record, the roll or the wall clock has changed. `is_news`: whether a change is
    /// reported as an event.
    pub(crate) fn update_role(&mut self, id: NodeId, is_news: bool) {
        let Some(record) = self.view.get(&id).map(|entry| entry.record.clone()) else { return };
        let role = self.role(if id == self.me.id() { &self.enrolment.issued } else { record.grant() });
        // Only this node stays in the view without rights. As a reader it refuses its own clients' writes.
        if self.view.set_role(&id, role.unwrap_or(Role::Reader))
            && let Some(role) = role.filter(|_| is_news)
        {
            self.event(Event::Granted { id, name: record.statement().name.clone(), role });
        }
    }

    /// Takes a member out of the view, and closes its connections.
    fn remove_member(&mut self, record: Arc<Record>) {
        let id = record.id();
        self.view.remove(record);
        self.detector.close_investigation(&mut self.agenda, &id);
        self.detector.forget(&id, self.mesh.is_connected(&id));
        self.dialer.drop_plan(&id);
        if self.is_connected(&id) {
            self.emit(Output::Close { peer: id });
        }
    }

    /// Reports why no grant admits a node.
    fn report_removal(&mut self, record: &Record) {
        let (id, name) = (record.id(), record.statement().name.clone());
        let event = match self.enrolment.rights(record.grant()) {
            Ok(_) => return,
            Err(Exclusion::Ended(_)) => Event::Expired { id, name },
            Err(Exclusion::Removed(removal)) if removal.is_leave() => Event::Left { id, name },
            // An evicted node isn't sent the new grants of the members that its evicted admin had invited, so it can't know
            // whether they are out.
            Err(Exclusion::Removed(_))
                if id != self.me.id() && self.eviction().is_some() && self.roll().eviction(&id).is_none() =>
            {
                return;
            }
            Err(Exclusion::Removed(eviction)) => Event::Evicted { id, name, by: eviction.signer() },
        };
        self.event(event);
    }
}
