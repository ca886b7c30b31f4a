//! Merging received news into the view.
//!
//! A record is accepted if it is newer, within bounds and signed by its subject; a claim if it names the incarnation
//! that we know. A brief is never accepted by itself, it only causes a request for the record. [`crate::view::rumour`] has
//! the rules; this file applies them.

use crate::Event;
use crate::connect::connections::has_new_public;
use crate::detector::Held;
use crate::evidence::Evidence;
use crate::membership::Membership;
use crate::message::{Brief, Claim, Found, Message, Update};
use crate::view::record::{Record, RecordError};
use crate::view::rumour::{self, OnClaim, OnRecord};
use crate::view::snapshots::StoredMember;
use crate::view::version::State;
use crate::view::{Entry, Unverified};
use chinwag_base::{Lane, Moment, NodeId};
use std::sync::Arc;
use std::time::Duration;

impl Membership {
    /// Merges updates, and requests the records that briefs refer to.
    pub(crate) fn learn(&mut self, now: Moment, from: NodeId, updates: Vec<Update>) {
        let mut wanted = Vec::new();
        for update in updates {
            let id = update.id();
            let version = update.version();
            // Repeated accusations don't cool the news: members that learn late of a death keep sending to a dead peer.
            if version.state == State::Alive && self.view.belief(&id) == Some(version) {
                self.news.heard(id);
            }
            let wants = match update {
                Update::Record(record) => {
                    self.learn_record(now, from, record);
                    false
                }
                Update::Brief(brief) => self.learn_brief(now, from, brief),
                Update::Claim(claim) => self.learn_claim(now, from, claim),
                Update::Offline(record) => {
                    self.learn_offline(now, from, record);
                    false
                }
            };
            if wants && self.exchange.may_want(id, now) {
                wanted.push(id);
            }
        }
        if !wanted.is_empty() {
            self.send(from, Lane::Gossip, Message::Want(wanted));
        }
    }

    /// Merges the view sent to a newcomer. Its members are not news to other peers, so it isn't gossiped.
    pub(crate) fn learn_view(&mut self, now: Moment, from: NodeId, updates: Vec<Update>) {
        let is_new = |update: &Update| self.view.get(&update.id()).is_none();
        let new: Vec<NodeId> = updates.iter().filter(|update| is_new(update)).map(Update::id).collect();
        self.learn(now, from, updates);
        for id in new {
            if self.view.get(&id).is_some_and(|entry| entry.version.state == State::Alive) {
                self.news.forget(&id);
            }
        }
    }

    /// Accepts a record that is newer than the known one and valid.
    pub(crate) fn learn_record(&mut self, now: Moment, from: NodeId, record: Arc<Record>) {
        let id = record.id();
        if id == self.me.id() {
            return self.learn_of_own_key(&record);
        }
        match rumour::on_record(self.view.belief(&id), record.version()) {
            OnRecord::Old => self.vouch_for_record(now, &record),
            OnRecord::Jump => self.event(Event::RecordRefused { from, about: id, why: RecordError::Jump }),
            OnRecord::Believe => match self.check_record(record) {
                Ok(record) => self.believe_record(now, from, record),
                // Its eviction is on its way to the sender.
                Err(RecordError::Evicted) => {}
                Err(why) => self.event(Event::RecordRefused { from, about: id, why }),
            },
        }
    }

    /// A peer confirms a record that we only remembered from disk.
    fn vouch_for_record(&mut self, now: Moment, record: &Arc<Record>) {
        let remembered = |entry: &Entry| {
            entry.unverified == Some(Unverified::Remembered)
                && entry.version == record.version()
                && entry.record == *record
        };
        if self.view.get(&record.id()).is_some_and(remembered) {
            self.vouch(now, record.id());
        }
    }

    /// Accepts the record of a member that is offline for the sender, without taking it for a sign of life.
    fn learn_offline(&mut self, now: Moment, from: NodeId, record: Arc<Record>) {
        let id = record.id();
        if rumour::on_record(self.view.belief(&id), record.version()) != OnRecord::Believe
            && id != self.me.id()
        {
            return;
        }
        // We have evidence of our own about these; only a claim can end their presence.
        if self.view.is_present(&id) || self.is_connected(&id) || id == self.me.id() {
            return self.learn_record(now, from, record);
        }
        match self.check_record(record) {
            Ok(record) => {
                let is_known = self.view.get(&id).is_some();
                self.view.put_offline(record, Duration::ZERO, now);
                self.update_role(id, is_known);
                self.news.forget(&id);
                self.exchange.satisfied(&id);
                self.plan_redial(now, id);
                self.store_soon(now);
            }
            Err(RecordError::Evicted) => {}
            Err(why) => self.event(Event::RecordRefused { from, about: id, why }),
        }
    }

    /// Adds a node from disk, or a former member that a grant admits again. A member is dialled at once.
    pub(crate) fn restore(&mut self, now: Moment, StoredMember { record, offline_for }: StoredMember) {
        let id = record.id();
        if self.view.get(&id).is_some() {
            return;
        }
        match self.check_record(record.clone()) {
            Ok(record) => {
                self.view.put_offline(record, offline_for, now);
                self.update_role(id, false);
                self.dialer.plan_now(now, id);
            }
            Err(RecordError::Evicted) => self.view.remove(record),
            Err(why) => self.event(Event::RecordRefused { from: self.me.id(), about: id, why }),
        }
    }

    fn check_record(&self, record: Arc<Record>) -> Result<Arc<Record>, RecordError> {
        let known = self.view.get(&record.id());
        if !self.enrolment.admits(record.grant()) {
            return Err(RecordError::Evicted);
        }
        if known.is_none() && self.view.is_full() {
            return Err(RecordError::Full);
        }
        self.config.pool.verify(record, self.config.overlay, known.map(|entry| entry.record.grant()))
    }

    fn believe_record(&mut self, now: Moment, from: NodeId, record: Arc<Record>) {
        let (id, version) = (record.id(), record.version());
        let known = self.view.get(&id);
        let was_alive = known.is_some_and(|e| {
            e.is_present() && e.version.state == State::Alive && e.version.generation == version.generation
        });
        let tags = &record.statement().tags;
        let is_tagged = known.is_some_and(|entry| entry.record.statement().tags != *tags)
            || known.is_none() && !tags.is_empty();
        let addresses = &record.statement().addresses;
        let has_moved =
            known.is_some_and(|entry| has_new_public(&entry.record.statement().addresses, addresses));
        let is_new = known.is_none();
        let had_namesake = self.view.namesake(&id).is_some() && known.is_some();
        let namesake = self.view.put(record.clone(), None, now);
        self.update_role(id, !is_new);
        self.news.mark(id);
        self.exchange.satisfied(&id);
        self.detector.close_investigation(&mut self.agenda, &id);
        let (name, tags) = (record.statement().name.clone(), tags.clone());
        if is_new {
            self.store_soon(now);
        } else {
            self.store_later(now);
        }
        if version.state == State::Stopped {
            self.plan_redial(now, id);
            self.detector.note(now, id, Evidence::Stopped);
            return self.event(Event::Stopped { id, name });
        }
        self.detect(now, |d, _, fx| d.answer_verifications(fx, id, Found::Life));
        if !was_alive {
            let (generation, incarnation) = (version.generation, version.incarnation);
            self.detector.note(now, id, Evidence::Alive(incarnation));
            self.event(Event::Alive { id, name: name.clone(), generation, incarnation });
            self.plan_first_dial(now, id);
        }
        if has_moved {
            self.follow_move(now, id);
        }
        if is_tagged {
            self.event(Event::Tagged { id, name: name.clone(), tags });
        }
        if let Some(second) = namesake
            && !had_namesake
        {
            self.event(Event::NameConflict { name, first: id, second });
        }
        if from == id {
            self.sign_of_life(now, id);
        }
    }

    /// Handles a brief. Returns whether the record behind it should be requested.
    pub(crate) fn learn_brief(&mut self, now: Moment, from: NodeId, brief: Brief) -> bool {
        let Brief { id, version } = brief;
        if id == self.me.id() {
            return self.learn_of_ourselves(now, from, version);
        }
        let is_wanted = rumour::is_wanted(self.view.belief(&id), version);
        let Some(entry) = self.view.get(&id) else { return is_wanted };
        if version.is_same_incarnation(&entry.version) {
            if version >= entry.version
                && version.state.is_present()
                && entry.unverified == Some(Unverified::Remembered)
            {
                self.vouch(now, id);
            }
            // Suspicion and death need a claim, a goodbye needs its signed record.
            return is_wanted && !self.disbelieve(now, from, id, version.state);
        }
        is_wanted
    }

    /// Handles a claim. Returns whether the record that it refers to should be requested.
    fn learn_claim(&mut self, now: Moment, from: NodeId, claim: Claim) -> bool {
        let (id, version) = (claim.id, claim.version());
        if id == self.me.id() {
            return self.learn_of_ourselves(now, from, version);
        }
        match rumour::on_claim(self.view.belief(&id), version) {
            OnClaim::Ignore => return false,
            OnClaim::Want => return true,
            OnClaim::Believe if self.disbelieve(now, from, id, version.state) => return false,
            // The claim was queued while we stalled and may have been refuted since. If not, the next digest exchange
            // brings it.
            OnClaim::Believe if version.state == State::Down && self.detector.is_dazed(now, &self.config) => {
                return false;
            }
            OnClaim::Believe => {}
        }
        let phi = f64::from(claim.phi_tenths) / 10.0;
        if version.state == State::Down && self.context(now).may_check(&id) {
            self.hold(now, id, Held { by: claim.by, phi });
            return false;
        }
        self.accuse(now, id, version.state, claim.by, phi);
        if version.state == State::Suspect {
            self.detect(now, |d, cx, fx| d.on_suspicion(cx, fx, id));
        }
        false
    }

    /// Holds a claim that a connected member is down; the member is suspect until our own check ends.
    fn hold(&mut self, now: Moment, id: NodeId, held: Held) {
        if self.view.get(&id).is_some_and(|entry| entry.version.state == State::Alive) {
            self.accuse(now, id, State::Suspect, held.by, held.phi);
        }
        // A held claim is still gossiped: a check at every hop would slow dissemination.
        if self.detector.hold(now, id, held) {
            self.news.mark(id);
        }
        self.detect(now, |d, cx, fx| d.judge(cx, fx, id));
    }

    /// Rejects an accusation of a member that we currently receive frames from, and sends it to the accused, which
    /// refutes it for all members.
    fn disbelieve(&mut self, now: Moment, from: NodeId, id: NodeId, state: State) -> bool {
        let fresh = (self.detector.rto(&self.config, &id) * 2).max(self.config.profile.stall_floor());
        let is_heard = self.detector.heard(&id).is_some_and(|heard| now.since(heard) < fresh);
        if !is_heard || !self.is_connected(&id) || state == State::Stopped || from == id {
            return false;
        }
        self.tell(now, id, Some(state));
        true
    }

    /// A peer's view shows a member as alive that we only remembered.
    fn vouch(&mut self, now: Moment, id: NodeId) {
        if self.view.set_unverified(&id, None, now) {
            self.detector.note(now, id, Evidence::Vouched);
            self.show_alive(id);
            self.plan_first_dial(now, id);
        }
    }

    pub(crate) fn show_alive(&mut self, id: NodeId) {
        let Some(entry) = self.view.get(&id) else { return };
        let name = entry.record.statement().name.clone();
        let (generation, incarnation) = (entry.version.generation, entry.version.incarnation);
        self.event(Event::Alive { id, name, generation, incarnation });
    }
}
