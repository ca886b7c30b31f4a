//! Mail: members that are never online together exchange writes and files in sealed letters.
//!
//! Suppose that ada writes in the morning, and closes her laptop. Her node has left the write in a *letter*, which bob
//! reads at noon. The letter waits on a *carrier*: a relay server's disk, or a folder that a sync client, a share or a
//! stick brings to both. [`chinwag_base::mail`] has the mailboxes and the cryptography.
//!
//! ```text
//! ada ── parcel: her writes 8 and 9 ──► carrier ──► bob
//! ada ◄────────────────────────────────  carrier ◄── note: "I have 1 to 9" ── bob
//! ```
//!
//! A *parcel* has writes, a *note* describes its sender, and a *chunk* has one blob of a file. Mail is disposable:
//! senders keep their writes, so a lost letter only delays. A member stores nothing about it, but reads its mailboxes
//! and repairs them.
//!
//! # Rules
//!
//! 1. **Read before posting.** A note counts only if the access list accepts its sender's grant. The lists of those
//!    notes are merged, and then the senders are checked again. No letter is sealed for a former member (`client`).
//! 2. **Apply a parcel** that brings a new write, once the replica has all that it needs. Its access list is stored
//!    first (`inbox`, `needs`).
//! 3. **A note's clock is its sender's own word,** with what the parcels of the same process bring. It fills the
//!    member's row in gossip. It never shortens the log, nor ends a wait for copies.
//! 4. **Raise a generation that is too low.** A member that was restored under a wrong clock finds its own newer
//!    record in a note.
//! 5. **Walk your own parcels,** and post the rest of the log (`walk`).
//! 6. **Post parcels only where the recipient's note is,** and only while it is away (`absences`). An incomplete
//!    replica neither reads nor posts, so a note proves that a join has ended.
//! 7. **Merge small parcels,** and pause between rounds unless a client waits (`walk`, `pace`, `waits`).
//! 8. **Post a note when the last one is missing or outdated** (`notes`).
//! 9. **Delete last,** and only your own letters, or those from a former member (`outbox`).
//! 10. **Keep the blobs that the recipient lacks in its mailbox** (`inventory`, `shipment`).

mod absences;
mod client;
mod context;
mod inbox;
mod inventory;
mod lacks;
mod letter;
mod letters;
mod needs;
mod notes;
mod outbox;
mod pace;
mod requests;
mod shipment;
mod status;
mod waits;
mod walk;

pub(crate) use context::{Cores, number_of};
pub use lacks::Lacks;
pub use letter::{Body, Head, Job, Letter, Note, Outcome, Work};
pub use needs::Needs;
pub use status::{CarrierStatus, MailView, Obstacle, Problem, Unread, Whereabouts};

use crate::files::ManifestDecoder;
use crate::io::{Output, Reply};
use absences::Absences;
use chinwag_base::mail::seal::OpenError;
use chinwag_base::mail::{Answer, LetterName, Mailbox};
use chinwag_base::{Core, Digest, FileName, Keypair, Moment, NodeId, RequestId};
use chinwag_crdt::{Clock, Dot, Verifier};
use chinwag_dht::{Content, Record};
use chinwag_gossip::UnreadMail;
use chinwag_membership::Membership;
use client::Client;
use context::{Context, Shared, has_too_many_members};
use inventory::Inventory;
use std::collections::{BTreeMap, BTreeSet};
use waits::{Wait, Waits};

/// A relay server sorts first, because it is known to keep what it has confirmed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Carrier {
    Relay(NodeId),
    Folder,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Input {
    /// Whether the driver has a folder for mail. Before it takes another one, it passes `false`, and carries out the
    /// resulting requests in the old one.
    Folder(bool),
    /// The answer to [`Output::MailFolder`].
    FolderAnswer { number: u64, answer: Answer },
    /// The result of [`Output::MailJob`].
    Done { number: u64, outcome: Outcome },
    /// A client waits until each other member has a write, or will get it from a carrier. Answered by
    /// [`Reply::Sent`].
    AwaitSent {
        request: RequestId,
        /// The write. Without dots, the wait is for all writes that this node has.
        token: Vec<Dot>,
        /// Without this time, the wait ends as soon as nothing is on its way any more.
        until: Option<Moment>,
    },
}

#[derive(Debug, Clone, PartialEq)]
pub enum Event {
    /// A carrier has stored parcels with this many new writes.
    Left {
        to: NodeId,
        carrier: Carrier,
        writes: u64,
    },
    /// A carrier has stored all that a member lacks of these files.
    FilesLeft {
        to: NodeId,
        carrier: Carrier,
        files: Vec<FileName>,
    },
    /// Parcels have brought this many new writes, and no further one applies.
    Read {
        from: NodeId,
        carrier: Carrier,
        writes: u64,
    },
    /// A blob from a letter is durable, and was missing in the file with this pin.
    ChunkRead {
        pin: Dot,
        bytes: usize,
    },
    /// A letter doesn't open. Its sender posts the content again.
    Refused {
        from: NodeId,
        carrier: Carrier,
        why: OpenError,
    },
    /// One of the two lacks writes that the other's mail can't bring. That is this node if it `is_behind`.
    MustMeet {
        member: NodeId,
        is_behind: bool,
    },
    Interrupted {
        carrier: Carrier,
        problem: Problem,
    },
    Restored {
        carrier: Carrier,
    },
}

/// A letter with a blob that a file lacks.
#[derive(Debug, Clone, Copy)]
struct Chunk {
    mailbox: Mailbox,
    name: LetterName,
    pin: Dot,
    /// The size of the blob, once the letter has opened.
    bytes: usize,
}

/// What the outboxes follow, besides their letters.
#[derive(Clone, Copy)]
struct Situation<'a> {
    away: &'a BTreeSet<NodeId>,
    /// Whether a client or the shutdown waits.
    is_urgent: bool,
    has_too_many_members: bool,
    /// `None` if no files travel.
    inventory: Option<&'a Inventory>,
    /// These two are about one carrier.
    may_post: bool,
    is_fetching: bool,
}

impl Situation<'_> {
    fn is_away(&self, member: NodeId) -> bool {
        self.away.contains(&member)
    }
}

/// The state of the cores that the mail has last seen.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Seen {
    clock: Digest,
    members: Digest,
    is_stored: bool,
}

pub(crate) struct Mail {
    shared: Shared,
    /// The number of owners of a blob.
    owners: usize,
    clients: BTreeMap<Carrier, Client>,
    inventory: Inventory,
    absences: Absences,
    waits: Waits,
    /// Whether the replica is complete, and this node is a member.
    is_active: bool,
    seen: Seen,
    /// Whether an input has concerned the mail since it last advanced.
    is_woken: bool,
    /// What gossip's barriers wait for.
    unread: UnreadMail,
}

/// Inputs.
impl Mail {
    pub(crate) fn new(keypair: Keypair, verifier: Verifier, decode: ManifestDecoder, owners: usize) -> Self {
        Mail {
            shared: Shared::new(keypair, verifier),
            owners,
            clients: BTreeMap::new(),
            inventory: Inventory::new(decode),
            absences: Absences::default(),
            waits: Waits::default(),
            is_active: false,
            seen: Seen::default(),
            is_woken: false,
            unread: UnreadMail::default(),
        }
    }

    pub(crate) fn handle(&mut self, now: Moment, cores: Cores<'_>, input: Input) {
        self.is_woken = true;
        let cx = &mut Context::new(now, cores, &mut self.shared);
        match input {
            Input::Folder(true) => drop(self.clients.insert(Carrier::Folder, Client::new(Carrier::Folder))),
            Input::Folder(false) => {
                self.clients.remove(&Carrier::Folder).into_iter().for_each(|it| it.retire(cx))
            }
            Input::FolderAnswer { number, answer } => {
                self.clients.entry(Carrier::Folder).and_modify(|client| client.on_answer(cx, number, answer));
            }
            Input::Done { number, outcome } => {
                if let Some(client) = self.clients.values_mut().find(|client| client.awaits(number)) {
                    client.on_job_done(cx, number, outcome);
                }
            }
            Input::AwaitSent { request, token, until } => {
                let writes = token.last().map_or_else(|| all_writes(cx), |dot| Clock::up_to(*dot));
                self.waits.add(Wait::of_client(now, request, writes, until));
                self.clients.values_mut().for_each(|client| client.hurry(now));
            }
        }
    }

    /// Begins the wait before a shutdown, which [`Mail::advance`] ends. Returns false if there is no mail.
    pub(crate) fn begin_shutdown(&mut self, now: Moment, cores: Cores<'_>) -> bool {
        if self.clients.is_empty() || !self.is_active || has_too_many_members(cores.membership) {
            return false;
        }
        let cx = &mut Context::new(now, cores, &mut self.shared);
        self.waits.add(Wait::of_shutdown(now, all_writes(cx)));
        self.clients.values_mut().for_each(|client| client.hurry(now));
        self.is_woken = true;
        true
    }

    pub(crate) fn cancel(&mut self, request: RequestId) {
        self.waits.cancel(request);
    }

    /// Sets the relay servers that keep mail.
    pub(crate) fn set_relays(&mut self, now: Moment, cores: Cores<'_>, relays: &[NodeId]) {
        let cx = &mut Context::new(now, cores, &mut self.shared);
        let is_retired = |carrier: &Carrier| matches!(carrier, Carrier::Relay(id) if !relays.contains(id));
        self.clients
            .extract_if(.., |carrier, _| is_retired(carrier))
            .for_each(|(_, client)| client.retire(cx));
        for carrier in relays.iter().copied().map(Carrier::Relay) {
            self.clients.entry(carrier).or_insert_with(|| Client::new(carrier));
        }
        self.is_woken = true;
    }

    /// A connection to a relay server has opened, ended or been replaced.
    pub(crate) fn on_relay_connection(&mut self, relay: NodeId) {
        self.with_relay(relay, Client::restart);
    }

    pub(crate) fn on_relay_answer(
        &mut self,
        now: Moment,
        cores: Cores<'_>,
        relay: NodeId,
        number: u64,
        answer: Answer,
    ) {
        if let Some(client) = self.clients.get_mut(&Carrier::Relay(relay)) {
            client.on_answer(&mut Context::new(now, cores, &mut self.shared), number, answer);
            self.is_woken = true;
        }
    }

    pub(crate) fn on_relay_changed(&mut self, relay: NodeId) {
        self.with_relay(relay, Client::on_changed);
    }

    /// A part of a long frame has arrived at a relay server, or from it.
    pub(crate) fn on_relay_progress(&mut self, relay: NodeId) {
        self.with_relay(relay, Client::on_progress);
    }

    fn with_relay(&mut self, relay: NodeId, change: impl FnOnce(&mut Client)) {
        self.clients.entry(Carrier::Relay(relay)).and_modify(change);
        self.is_woken = true;
    }

    /// Handles the answer to a request whose id has this [number](number_of).
    pub(crate) fn on_dht_reply(
        &mut self,
        now: Moment,
        cores: Cores<'_>,
        number: u64,
        reply: chinwag_dht::Reply,
    ) {
        self.is_woken = true;
        let result = match reply.result {
            Ok(chinwag_dht::Outcome::Found(Some(Record { content: Content::Blob(blob), .. }))) => {
                Ok(Some(blob))
            }
            Ok(_) => Ok(None),
            Err(_) => Err(()),
        };
        if !self.inventory.on_blob_read(number, result.as_ref().ok().and_then(Option::as_ref))
            && let Some(client) = self.clients.values_mut().find(|client| client.awaits(number))
        {
            client.on_blob_done(&mut Context::new(now, cores, &mut self.shared), number, result);
        }
    }

    pub(crate) fn on_blob_lost(&mut self) {
        self.inventory.on_blob_lost();
    }

    pub(crate) fn on_contact(&mut self, member: NodeId) {
        self.is_woken |= self.absences.on_contact(member);
    }

    /// A member's state or connection has changed.
    pub(crate) fn on_members_changed(&mut self) {
        self.clients.values_mut().for_each(Client::on_members_changed);
        self.is_woken = true;
    }

    pub(crate) fn on_resumed(&mut self) {
        self.clients.values_mut().for_each(Client::on_resumed);
        self.is_woken = true;
    }

    /// Call this each second, for the changes that cause no input here, such as a new blob.
    pub(crate) fn wake(&mut self) {
        self.is_woken = true;
    }

    pub(crate) fn next_deadline(&self) -> Option<Moment> {
        self.shared.due()
    }

    fn carries_files(&self, membership: &Membership) -> bool {
        membership.records().nth(self.owners).is_none()
    }
}

/// All writes of this node. The peers are asked to confirm them, because no acknowledgement follows.
fn all_writes(cx: &mut Context<'_>) -> Clock {
    cx.gossip.handle(cx.now, chinwag_gossip::Input::VerifyAgreement);
    cx.clock().clone()
}

/// The result of [`Mail::advance`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Advanced {
    Idle,
    /// The cores may have outputs.
    Worked,
    /// The wait of [`Mail::begin_shutdown`] has ended too.
    ShutdownDue,
}

/// The work after each input.
impl Mail {
    /// Call this after each input, until it is idle. Before the recovery and during a leave, the
    /// replica doesn't show what this node has, and so `may_run` is false.
    pub(crate) fn advance(&mut self, now: Moment, cores: Cores<'_>, may_run: bool) -> Advanced {
        let has_work =
            !self.clients.is_empty() || !self.waits.is_empty() || self.unread != UnreadMail::default();
        if !has_work {
            self.shared.clear_due();
            return Advanced::Idle;
        }
        let Cores { membership, gossip, dht, outputs } = cores;
        let replica = gossip.replica();
        let seen = Seen {
            clock: replica.clock_digest(),
            members: membership.digest(),
            is_stored: membership.is_stored(),
        };
        let is_due = std::mem::take(&mut self.is_woken) || self.shared.due().is_some_and(|due| due <= now);
        if !is_due && seen == self.seen {
            return Advanced::Idle;
        }

        self.shared.clear_due();
        self.is_active = may_run
            && replica.integrity().may_read_all()
            && membership.knows_all_members()
            && membership.admits(membership.record());
        if self.is_active {
            self.work(now, Cores { membership, gossip, dht, outputs }, seen);
        }
        self.seen = seen;

        let cx = &mut Context::new(now, Cores { membership, gossip, dht, outputs }, &mut self.shared);
        let mut unread = UnreadMail::default();
        self.clients
            .values()
            .filter(|_| self.is_active)
            .for_each(|client| client.add_unread(cx, &mut unread));
        if unread != self.unread {
            self.unread = unread.clone();
            cx.gossip.handle(now, chinwag_gossip::Input::UnreadMail(unread));
        }
        self.end_waits(now, Cores { membership, gossip, dht, outputs })
    }

    /// Whether any input of the cores may let the mail continue: an acknowledgement, or the end of a commit.
    pub(crate) fn awaits_cores(&self) -> bool {
        !self.waits.is_empty() || self.clients.values().any(Client::is_applying)
    }

    fn work(&mut self, now: Moment, cores: Cores<'_>, seen: Seen) {
        let carries_files = self.carries_files(cores.membership);
        let cx = &mut Context::new(now, cores, &mut self.shared);
        for client in self.clients.values_mut() {
            if seen.members != self.seen.members {
                client.on_members_changed();
            }
            client.read(cx);
        }
        // A note may have brought this node's own eviction.
        if cx.membership.digest() != seen.members {
            return cx.continue_at(now);
        }

        let has_too_many_members = has_too_many_members(cx.membership);
        let others = cx.membership.records().map(|record| record.id()).filter(|id| *id != cx.me());
        let recipients = Vec::from_iter(others.take_while(|_| !has_too_many_members));
        for member in self.absences.update(cx, &recipients, &self.waits) {
            self.clients.values_mut().for_each(|client| client.reconsider(member));
        }
        if carries_files {
            let before = self.inventory.version();
            self.inventory.advance(cx, self.clients.values().any(Client::is_fetching));
            if self.inventory.version().is_some_and(|version| Some(version) != before) {
                self.clients.values_mut().for_each(Client::review_soon);
            }
        }

        let situation = Situation {
            away: self.absences.away(),
            is_urgent: !self.waits.is_empty(),
            has_too_many_members,
            inventory: carries_files.then_some(&self.inventory),
            may_post: true,
            is_fetching: false,
        };
        for client in self.clients.values_mut() {
            if seen.clock != self.seen.clock {
                client.on_clock_changed(cx, &situation);
            }
            client.post(cx, &situation);
        }
    }

    fn end_waits(&mut self, now: Moment, cores: Cores<'_>) -> Advanced {
        let mut waits = std::mem::take(&mut self.waits);
        let view = MailView { mail: self, membership: cores.membership, gossip: cores.gossip };
        let members =
            || view.membership.records().map(|record| record.id()).filter(|id| *id != view.membership.me());
        let mut next = None;
        let ended = waits.take_if(|wait| {
            let is_over = wait.until <= now || members().all(|member| !keeps_waiting(view, wait, member));
            next = Moment::earliest(&[next, (!is_over).then_some(wait.until)]);
            is_over
        });

        let mut advanced = Advanced::Worked;
        for wait in ended {
            let Some(request) = wait.request else {
                advanced = Advanced::ShutdownDue;
                continue;
            };
            let sent = members().map(|member| (member, view.writes(member, &wait.writes))).collect();
            cores.outputs.push_back(Output::Reply { request, reply: Reply::Sent(sent) });
        }
        self.waits = waits;
        if let Some(until) = next {
            Context::new(now, cores, &mut self.shared).continue_at(until);
        }
        advanced
    }
}

fn keeps_waiting(view: MailView<'_>, wait: &Wait, member: NodeId) -> bool {
    // Without a note the member wouldn't learn that its own writes have arrived.
    let owes_note = || {
        let mut working = view.mail.clients.values().filter(|client| client.problem().is_none());
        let is_untold = |client: &Client| client.outbox(member).is_none_or(|it| !it.has_told(&wait.writes));
        wait.request.is_none() && view.mail.absences.away().contains(&member) && working.any(is_untold)
    };
    let owes_chunks = || {
        wait.request.is_none()
            && view.mail.absences.away().contains(&member)
            && view.files(member).0 == Whereabouts::Sending
    };
    match view.writes(member, &wait.writes) {
        Whereabouts::Sending => true,
        Whereabouts::OnlyHere(_) if !wait.ends_early => true,
        _ => owes_note() || owes_chunks(),
    }
}
