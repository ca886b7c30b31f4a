//! This node's mailboxes on one carrier: lists and reads them, and then lets the inbox and the outboxes work.

mod answers;

use super::context::Context;
use super::inbox::{Inbox, Mailboxes};
use super::letters::{Content, Letters, Word};
use super::outbox::{Outbox, Pair};
use super::pace::Retry;
use super::requests::{Requests, Task};
use super::status::{Obstacle, Problem};
use super::{Carrier, Event, Situation};
use chinwag_base::mail::seal::OpenError;
use chinwag_base::mail::{LetterName, Mailbox, Refusal};
use chinwag_base::{Core, Moment, NodeId};
use chinwag_crdt::Clock;
use chinwag_gossip::UnreadMail;
use chinwag_membership::{Input as Membership, RelayState};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A folder announces no change.
const FOLDER_LIST_INTERVAL: Duration = Duration::from_secs(5);
/// A relay server doesn't announce the letters that expire, or that its disk loses.
const RELAY_LIST_INTERVAL: Duration = Duration::from_mins(10);
/// The shortest time between two listings, while a relay server announces one letter after the other.
const LIST_PAUSE: Duration = Duration::from_millis(200);

#[derive(Debug)]
pub(super) struct Client {
    carrier: Carrier,
    state: RelayState,
    /// Whether no dial has ended since the last pause of this process.
    has_resumed: bool,
    requests: Requests,
    retry: Retry,
    listing: Listing,
    /// When to list again.
    list_at: Option<Moment>,
    listed_at: Moment,
    instalment_bytes: Option<u64>,
    mailboxes: Mailboxes,
    /// Whether the notes, or the members that they are compared with, have changed since they were last used.
    are_notes_due: bool,
    /// Whether all notes and heads are read and used.
    is_read: bool,
    inbox: Inbox,
    outboxes: BTreeMap<NodeId, Outbox>,
    /// The problem in the last event.
    reported: Option<Problem>,
    /// The listed letters that an event has named as refused.
    named: BTreeSet<(Mailbox, LetterName)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Listing {
    /// There is none since the connection has opened, or since the last pause of this process.
    Outdated,
    Current,
    Refused(Refusal),
}

impl Client {
    pub(super) fn new(carrier: Carrier) -> Self {
        Client {
            carrier,
            state: RelayState::Connecting,
            has_resumed: false,
            requests: Requests::new(carrier),
            retry: Retry::default(),
            listing: Listing::Outdated,
            list_at: Some(Moment::ZERO),
            listed_at: Moment::ZERO,
            instalment_bytes: None,
            mailboxes: Mailboxes::new(),
            are_notes_due: false,
            is_read: false,
            inbox: Inbox::default(),
            outboxes: BTreeMap::new(),
            reported: None,
            named: BTreeSet::new(),
        }
    }

    /// Gives up the open requests, and begins with a listing. Letters never change, so most that were read stay.
    pub(super) fn restart(&mut self) {
        self.requests.clear();
        self.inbox.on_requests_cleared();
        self.outboxes.values_mut().for_each(Outbox::reconsider);
        if self.listing == Listing::Current {
            self.listing = Listing::Outdated;
        }
        self.retry = Retry::default();
        self.repeat_failures();
        for (mailbox, letters) in &mut self.mailboxes {
            // The recipient can't ask for a note that the carrier has damaged, unless its own note arrives.
            let is_own = self.outboxes.contains_key(&mailbox.to);
            letters.reread(|_, content| match content {
                Content::Refused(_) => true,
                Content::Note(_) => is_own,
                _ => false,
            });
        }
    }

    pub(super) fn on_resumed(&mut self) {
        self.requests.on_resumed();
        // The laptop may be on another network now, or have its stick back.
        self.listing = Listing::Outdated;
        self.has_resumed = true;
        self.restart();
    }

    fn repeat_failures(&mut self) {
        self.list_at = Some(Moment::ZERO);
        self.outboxes.values_mut().for_each(Outbox::retry);
        for letters in self.mailboxes.values_mut() {
            letters.reread(|_, content| matches!(content, Content::Postponed));
        }
        self.inbox.on_letters_changed();
    }

    /// The relay server has announced a change.
    pub(super) fn on_changed(&mut self) {
        self.list_at = Moment::earliest(&[self.list_at, Some(self.listed_at + LIST_PAUSE)]);
    }

    pub(super) fn on_progress(&mut self) {
        self.requests.on_progress();
    }

    /// A member, its connection or the access list has changed.
    pub(super) fn on_members_changed(&mut self) {
        self.are_notes_due = true;
    }

    /// Call this when a member has gone or returned. What was drafted for it may be needless now.
    pub(super) fn reconsider(&mut self, member: NodeId) {
        self.outboxes.entry(member).and_modify(Outbox::reconsider);
    }

    pub(super) fn review_soon(&mut self) {
        self.outboxes.values_mut().for_each(Outbox::review_soon);
    }

    /// Deletes this node's notes, because it no longer reads this carrier. The other members would go on posting.
    pub(super) fn retire(mut self, cx: &mut Context<'_>) {
        let me = cx.me();
        for (mailbox, letters) in self.mailboxes.iter().filter(|(mailbox, _)| mailbox.from == me) {
            let notes = letters.names().filter(|name| matches!(name, LetterName::Note(_)));
            self.requests.delete(cx, *mailbox, notes.collect());
        }
    }

    /// A client has begun to wait.
    pub(super) fn hurry(&mut self, now: Moment) {
        self.retry.hurry(now);
        let lacks_note = self.outboxes.values().any(|outbox| outbox.obstacle() == Some(Obstacle::NoNote));
        if matches!(self.listing, Listing::Refused(_)) || lacks_note && self.carrier == Carrier::Folder {
            self.listing = Listing::Outdated;
            self.repeat_failures();
        }
        self.review_soon();
    }

    pub(super) fn on_clock_changed(&mut self, cx: &Context<'_>, situation: &Situation<'_>) {
        self.outboxes.values_mut().for_each(|outbox| outbox.on_clock_changed(cx, situation));
    }
}

/// Reading.
impl Client {
    /// Lists the mailboxes, reads their notes and heads, and applies the parcels.
    pub(super) fn read(&mut self, cx: &mut Context<'_>) {
        self.state = match self.carrier {
            Carrier::Folder => RelayState::Connected,
            Carrier::Relay(id) => {
                let status = cx.membership.relays().find(|relay| relay.id == id);
                self.has_resumed &= status.as_ref().is_some_and(|relay| relay.is_dialling);
                match status.map_or(RelayState::Unreachable, |relay| relay.state) {
                    RelayState::Unreachable if self.has_resumed => RelayState::Connecting,
                    state => state,
                }
            }
        };
        if let Some((mailbox, name)) = self.inbox.continue_parcel(cx) {
            self.postpone(cx.now, mailbox, name);
        }
        self.is_read = false;
        if self.state != RelayState::Connected {
            return;
        }

        if self.retry.take_if(|due| cx.has_reached(due)) {
            self.repeat_failures();
        }
        let is_listing = self.is_listing();
        if cx.now.since(self.listed_at) >= RELAY_LIST_INTERVAL {
            self.list_at.get_or_insert(cx.now);
        }
        if self.list_at.take_if(|at| !is_listing && cx.has_reached(*at) && self.requests.has_room()).is_some()
        {
            self.listed_at = cx.now;
            self.requests.list(cx);
        }
        if self.listing != Listing::Current || !self.read_heads(cx) {
            return;
        }
        if std::mem::take(&mut self.are_notes_due) {
            self.use_notes(cx);
            // The cores may have learnt of members and evictions, and must tell each other first.
            return cx.continue_at(cx.now);
        }

        self.is_read = true;
        if self.requests.has_room() {
            self.inbox.request_parcel(cx, &self.mailboxes, &mut self.requests);
            self.inbox.report(cx, self.carrier, &self.mailboxes);
        }
    }

    fn is_listing(&self) -> bool {
        self.requests.tasks().any(|task| matches!(task, Task::List))
    }

    /// Requests the unread notes and heads. Returns whether there are none.
    fn read_heads(&mut self, cx: &mut Context<'_>) -> bool {
        let mut is_done = true;
        for (&mailbox, letters) in &self.mailboxes {
            let mut unread = Vec::from_iter(letters.note_to_read());
            // Any node can seal a letter that opens. Only a note can show that a stranger is a member.
            if [mailbox.from, mailbox.to].iter().all(|id| cx.membership.is_member(id)) {
                unread.extend(letters.parcels_to_read());
            }
            for name in unread {
                is_done = false;
                if !self.requests.has_room() {
                    return false;
                }
                let is_requested =
                    |task: &Task| matches!(*task, Task::Read(at, it) if (at, it) == (mailbox, name));
                if !self.requests.tasks().any(is_requested) {
                    self.requests.get(cx, Task::Read(mailbox, name));
                }
            }
        }
        is_done
    }

    /// Passes the notes to the cores. All access lists come first, because one of them may evict another's sender.
    fn use_notes(&mut self, cx: &mut Context<'_>) {
        let notes = self
            .mailboxes
            .iter()
            .filter_map(|(mailbox, letters)| Some((*mailbox, letters, letters.note()?.1)));
        // The recipient has the key too, and so could have forged a note of this node.
        let counts = |cx: &Context<'_>, to: NodeId, note| cx.accepts(note) && cx.membership.is_member(&to);
        for (Mailbox { from, to }, _, note) in notes.clone() {
            if counts(cx, to, note) {
                cx.membership
                    .handle(cx.now, Membership::MailedChanges { from, changes: note.access.clone() });
            }
        }
        for (Mailbox { from, to }, letters, note) in notes {
            if !counts(cx, to, note) {
                continue;
            }
            let records = note.others.iter().chain([&note.record]).cloned().collect();
            cx.membership.handle(cx.now, Membership::MailedRecords { from, records });
            if let Some(Word { generation, clock, at }) = letters.word().filter(|_| from != cx.me()) {
                cx.gossip.handle(cx.now, chinwag_gossip::Input::MailedWord { from, generation, clock, at });
            }
        }
        self.review_soon();
    }

    fn postpone(&mut self, now: Moment, mailbox: Mailbox, name: LetterName) {
        self.mailboxes.entry(mailbox).and_modify(|letters| letters.set(name, Content::Postponed));
        self.retry.on_failure(now);
    }
}

/// Posting, and chunks.
impl Client {
    pub(super) fn post(&mut self, cx: &mut Context<'_>, situation: &Situation<'_>) {
        self.update_outboxes(cx, situation);
        // The note and the forwarded writes would be outdated by the next parcel.
        let is_ready =
            self.is_read && (situation.is_urgent || !self.inbox.is_applying()) && cx.membership.is_stored();
        if is_ready {
            self.review(cx, situation);
            for outbox in self.outboxes.values_mut() {
                while self.requests.has_room() && outbox.post_next(cx, &mut self.requests) {}
            }
            self.move_chunks(cx, situation);
        }
        if self.requests.check_silence(cx, self.state == RelayState::Connecting) {
            self.restart();
            cx.continue_at(cx.now);
        }
        self.report_problem(cx);
    }

    fn update_outboxes(&mut self, cx: &Context<'_>, situation: &Situation<'_>) {
        let from = cx.me();
        let recipients = if situation.has_too_many_members {
            Vec::from_iter(self.mailboxes.keys().filter(|it| it.from == from).map(|it| it.to))
        } else {
            Vec::from_iter(cx.membership.records().map(|record| record.id()))
        };
        for to in recipients.into_iter().filter(|to| *to != from) {
            self.outboxes.entry(to).or_insert_with(|| Outbox::new(self.carrier, Mailbox { from, to }));
        }
        self.outboxes.retain(|to, _| cx.membership.is_member(to));
    }

    fn review(&mut self, cx: &mut Context<'_>, situation: &Situation<'_>) {
        let me = cx.me();
        let may_post = !self.requests.is_hanging();
        let situation = Situation { may_post, is_fetching: self.is_fetching(), ..*situation };
        for member in Vec::from_iter(self.outboxes.keys().copied()) {
            let mailbox = Mailbox { from: me, to: member };
            let letters = |mailbox| self.mailboxes.get(&mailbox).unwrap_or(Letters::NONE);
            let pair = Pair { own: letters(mailbox), theirs: letters(Mailbox { from: member, to: me }) };
            if self.requests.has_room()
                && let Some(outbox) = self.outboxes.get_mut(&member)
            {
                let surplus = outbox.review(cx, &situation, &self.requests, pair);
                self.delete(cx, mailbox, surplus);
            }
        }

        let is_abandoned = |mailbox: &Mailbox| {
            cx.is_former_member(if mailbox.from == me { mailbox.to } else { mailbox.from })
        };
        for mailbox in Vec::from_iter(self.mailboxes.keys().copied().filter(is_abandoned)) {
            if self.requests.has_room() {
                self.delete(cx, mailbox, self.mailboxes[&mailbox].names().collect());
            }
        }
    }

    fn delete(&mut self, cx: &mut Context<'_>, mailbox: Mailbox, names: Vec<LetterName>) {
        if let Some(letters) = self.mailboxes.get_mut(&mailbox).filter(|_| !names.is_empty()) {
            names.iter().for_each(|name| letters.remove(name));
            self.requests.delete(cx, mailbox, names);
        }
    }

    fn move_chunks(&mut self, cx: &mut Context<'_>, situation: &Situation<'_>) {
        if let Some(inventory) = situation.inventory.filter(|_| !self.is_fetching()) {
            self.inbox.choose_chunks(cx, inventory, &self.mailboxes);
        }
        while self.requests.has_room() && self.inbox.fetch_next_chunk(cx, &mut self.requests) {}
        for outbox in self.outboxes.values_mut() {
            while self.requests.has_room() && outbox.post_next_chunk(cx, &mut self.requests) {}
        }
    }

    /// Membership reports a relay server that is unreachable.
    fn report_problem(&mut self, cx: &mut Context<'_>) {
        let problem = self.problem();
        if problem == self.reported
            || self.state != RelayState::Connected
            || problem.is_none() && !self.is_read
        {
            return;
        }
        self.reported = problem;
        let carrier = self.carrier;
        cx.event(
            problem.map_or(Event::Restored { carrier }, |problem| Event::Interrupted { carrier, problem }),
        );
    }
}

/// Queries.
impl Client {
    pub(super) fn problem(&self) -> Option<Problem> {
        if self.state == RelayState::Unreachable {
            return Some(Problem::Unreachable);
        }
        if self.requests.is_hanging() {
            return Some(Problem::Hangs);
        }
        match self.listing {
            Listing::Refused(why) => Some(Problem::Refuses(why)),
            _ => self.outboxes.values().find_map(Outbox::refusal).map(Problem::Refuses),
        }
    }

    /// Whether letters may be about to appear that this node hasn't seen.
    pub(super) fn is_unlisted(&self) -> bool {
        let is_working = self.state != RelayState::Unreachable
            && !self.requests.is_hanging()
            && !matches!(self.listing, Listing::Refused(_));
        let is_announced = self.carrier != Carrier::Folder && (self.list_at.is_some() || self.is_listing());
        is_working && (!self.is_read || is_announced)
    }

    pub(super) fn add_unread(&self, cx: &Context<'_>, unread: &mut UnreadMail) {
        unread.is_unlisted |= self.is_unlisted();
        if !self.requests.is_hanging() && (self.is_read || self.inbox.is_applying()) {
            unread.senders.extend(self.inbox.senders(cx, &self.mailboxes));
        }
    }

    /// Whether a parcel waits for the cores, so that any input may let it continue.
    pub(super) fn is_applying(&self) -> bool {
        self.inbox.is_applying()
    }

    pub(super) fn is_fetching(&self) -> bool {
        self.inbox.is_fetching(&self.requests)
    }

    pub(super) fn has_chunks_for(&self, me: NodeId) -> bool {
        self.mailboxes.iter().any(|(mailbox, letters)| mailbox.to == me && letters.chunks().next().is_some())
    }

    pub(super) fn outbox(&self, member: NodeId) -> Option<&Outbox> {
        self.outboxes.get(&member)
    }

    pub(super) fn must_meet(&self, member: NodeId) -> bool {
        self.inbox.must_meet(member)
    }

    pub(super) fn instalment_bytes(&self) -> Option<u64> {
        self.instalment_bytes
    }

    /// Whether this node has failed to read the mailbox, or one of its letters.
    pub(super) fn has_unread(&self, mailbox: Mailbox) -> bool {
        !self.is_read || self.mailboxes.get(&mailbox).is_some_and(Letters::has_postponed)
    }

    /// The writes that the letters of a mailbox show their sender to have.
    pub(super) fn clock_in(&self, mailbox: Mailbox) -> Option<Clock> {
        Some(self.mailboxes.get(&mailbox)?.word()?.clock)
    }

    /// The version of the protocol in the letters of a mailbox, if no note there has this node's.
    pub(super) fn other_version(&self, mailbox: Mailbox) -> Option<u16> {
        let letters = self.mailboxes.get(&mailbox).filter(|letters| letters.note().is_none())?;
        letters
            .refused()
            .find_map(|(_, why)| if let OpenError::Version(version) = why { Some(version) } else { None })
    }
}
