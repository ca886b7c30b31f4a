//! Continues an operation with the answer of the carrier, of a job or of the DHT.

use super::{Client, FOLDER_LIST_INTERVAL, Listing};
use crate::mail::context::{Context, request_of};
use crate::mail::letter::{Letter, Outcome, Work};
use crate::mail::letters::Content;
use crate::mail::requests::{Put, Task};
use crate::mail::{Carrier, Event};
use chinwag_base::limits::{LETTER_BYTES_MAX, LISTED_MAILBOXES_MAX};
use chinwag_base::mail::seal::OpenError;
use chinwag_base::mail::{self, Answer, LetterName, Mailbox, Refusal};
use chinwag_base::{Blob, Core};
use std::collections::BTreeMap;

impl Client {
    pub(in crate::mail) fn awaits(&self, number: u64) -> bool {
        self.requests.task(number).is_some()
    }

    pub(in crate::mail) fn on_answer(&mut self, cx: &mut Context<'_>, number: u64, answer: Answer) {
        let Some(task) = self.requests.on_answer(cx.now, number) else { return };
        if let Answer::Read(Some(letter)) = &answer
            && let Some((mailbox, name, part)) = task.letter_to_read()
        {
            let overlay = cx.membership.overlay();
            let work = Work::Open {
                letter: letter.clone(),
                part,
                sender: mailbox.from,
                overlay,
                verifier: cx.verifier(),
            };
            if !cx.start_job(number, mailbox, name, work) {
                self.on_opened(cx, number, Err(OpenError::Damaged));
            }
            return;
        }

        self.requests.finish(number);
        match (task, answer) {
            (Task::List, Answer::Listed(listing)) => self.on_listed(cx, listing),
            (Task::Put(put), Answer::Done) => self.on_stored(put),
            // Deleted chunks make room, and a refused one is posted again.
            (Task::Delete, Answer::Done) => self.review_soon(),
            (task, Answer::Refused(why)) => self.on_failed(cx, task, why),
            (task, _) => self.on_failed(cx, task, Refusal::Failed),
        }
    }

    fn on_listed(&mut self, cx: &Context<'_>, listing: mail::Listing) {
        if let Listing::Refused(_) = std::mem::replace(&mut self.listing, Listing::Current) {
            self.repeat_failures();
            self.list_at = None;
        }
        self.plan_folder_listing(cx);
        self.instalment_bytes = Some(listing.instalment_bytes);

        let is_ours = |mailbox: &Mailbox| mailbox.is_of(cx.me()) && mailbox.from != mailbox.to;
        let listed = listing.mailboxes.into_iter().filter(|(mailbox, _)| is_ours(mailbox));
        let mut listed = BTreeMap::from_iter(listed.take(LISTED_MAILBOXES_MAX));
        for mailbox in self.mailboxes.keys() {
            listed.entry(*mailbox).or_default();
        }
        for (mailbox, names) in listed {
            if self.mailboxes.entry(mailbox).or_default().update(names) {
                self.are_notes_due = true;
                self.inbox.on_letters_changed();
            }
        }
        self.mailboxes.retain(|_, letters| !letters.is_empty());
        self.named.retain(|(mailbox, name)| self.mailboxes.get(mailbox).is_some_and(|it| it.contains(name)));
    }

    fn plan_folder_listing(&mut self, cx: &Context<'_>) {
        if self.carrier == Carrier::Folder {
            self.list_at.get_or_insert(cx.now + FOLDER_LIST_INTERVAL);
        }
    }

    fn on_stored(&mut self, put: Put) {
        self.retry.on_success();
        if let Some(outbox) = self.outboxes.get_mut(&put.mailbox.to) {
            outbox.on_stored(&put, &self.requests);
        }
        self.mailboxes.entry(put.mailbox).or_default().insert(put.name, put.bytes, put.content);
    }

    fn on_failed(&mut self, cx: &Context<'_>, task: Task, why: Refusal) {
        if let Task::Apply(..) = task {
            self.inbox.on_parcel_failed();
        }
        if let Some((mailbox, name, _)) = task.letter_to_read() {
            return self.postpone(cx.now, mailbox, name);
        }
        match task {
            Task::List => {
                if why != Refusal::Busy {
                    self.listing = Listing::Refused(why);
                }
                self.plan_folder_listing(cx);
                self.retry.on_failure(cx.now);
            }
            Task::Put(put) => {
                let outbox = self.outboxes.get_mut(&put.mailbox.to);
                if outbox.is_some_and(|outbox| outbox.on_refused(cx.now, &put, why)) {
                    self.retry.on_failure(cx.now);
                }
            }
            _ => self.retry.on_failure(cx.now),
        }
    }

    pub(in crate::mail) fn on_job_done(&mut self, cx: &mut Context<'_>, number: u64, outcome: Outcome) {
        match outcome {
            Outcome::Opened(letter) => self.on_opened(cx, number, letter),
            // The recipient may have been evicted meanwhile.
            Outcome::Sealed(_) if !self.is_put_for_member(cx, number) => drop(self.requests.finish(number)),
            // Only an access list with thousands of changes causes this.
            Outcome::Sealed(letter) if letter.0.len() > LETTER_BYTES_MAX => {
                if let Some(task) = self.requests.finish(number) {
                    self.on_failed(cx, task, Refusal::Full);
                }
            }
            Outcome::Sealed(letter) => self.requests.on_sealed(cx, number, letter),
        }
    }

    fn is_put_for_member(&self, cx: &Context<'_>, number: u64) -> bool {
        matches!(self.requests.task(number), Some(Task::Put(put)) if cx.membership.is_member(&put.mailbox.to))
    }

    fn on_opened(&mut self, cx: &mut Context<'_>, number: u64, letter: Result<Letter, OpenError>) {
        if let (Some(Task::Fetch(chunk)), Ok(Letter::Chunk(blob))) = (self.requests.task_mut(number), &letter)
        {
            chunk.bytes = blob.len();
            let input =
                chinwag_dht::Input::Adopt { request: request_of(number), blob: blob.clone(), pin: chunk.pin };
            return cx.dht.handle(cx.now, input);
        }

        let Some(task) = self.requests.finish(number) else { return };
        let Some((mailbox, name, _)) = task.letter_to_read() else { return };
        match letter {
            Ok(Letter::Parcel(head, Some(body))) if head.needs.are_met_by(cx.clock()) => {
                self.inbox.on_parcel_opened(cx, &head, body);
            }
            Ok(Letter::Parcel(head, body)) => {
                // The clock has changed since the choice, or the carrier has had two letters of this name.
                if body.is_some() {
                    self.inbox.on_parcel_failed();
                }
                self.on_read(mailbox, name, Content::Parcel(head));
            }
            Ok(Letter::Note(note)) => self.on_read(mailbox, name, Content::Note(note)),
            Ok(Letter::Chunk(_)) => {}
            Err(why) => {
                if let Task::Apply(..) = task {
                    self.inbox.on_parcel_failed();
                }
                self.on_read(mailbox, name, Content::Refused(why));
                if mailbox.to == cx.me()
                    && cx.membership.is_member(&mailbox.from)
                    && self.named.insert((mailbox, name))
                {
                    cx.event(Event::Refused { from: mailbox.from, carrier: self.carrier, why });
                }
            }
        }
    }

    fn on_read(&mut self, mailbox: Mailbox, name: LetterName, content: Content) {
        let Some(letters) = self.mailboxes.get_mut(&mailbox) else { return };
        if let Content::Note(_) = content {
            // The sender may have posted a refused chunk again, which has the same name and size.
            letters.reread(|name, content| name.is_chunk() && matches!(content, Content::Refused(_)));
            self.inbox.on_letters_changed();
        }
        letters.set(name, content);
        self.are_notes_due = true;
    }

    /// Handles the answer of the DHT, which has read a blob for a put, or has stored a fetched one.
    pub(in crate::mail) fn on_blob_done(
        &mut self,
        cx: &mut Context<'_>,
        number: u64,
        result: Result<Option<Blob>, ()>,
    ) {
        if let Ok(Some(blob)) = result {
            return self.requests.seal(cx, number, Letter::Chunk(blob));
        }
        match self.requests.finish(number) {
            Some(Task::Fetch(chunk)) if result.is_ok() => {
                cx.event(Event::ChunkRead { pin: chunk.pin, bytes: chunk.bytes })
            }
            Some(Task::Fetch(chunk)) => self.postpone(cx.now, chunk.mailbox, chunk.name),
            Some(Task::Put(put)) => {
                self.outboxes.entry(put.mailbox.to).and_modify(|outbox| outbox.postpone());
                self.retry.on_failure(cx.now);
            }
            _ => {}
        }
    }
}
