//! Applies the parcels that a carrier has for this node, one at a time, and fetches the chunks that it lacks.
//!
//! ```text
//! Idle ── a parcel applies ──► Reading ── it has opened ──► Storing ── its access list is durable ──► Committing
//!   ▲                                                                                                     │
//!   └──────────────────────────────── none of its writes waits for the disk ──────────────────────────────┘
//! ```

use super::context::Context;
use super::inventory::Inventory;
use super::letter::{Body, Head};
use super::letters::Letters;
use super::requests::{Requests, Task};
use super::{Carrier, Chunk, Event};
use chinwag_base::limits::MAILBOX_CHUNKS_MAX;
use chinwag_base::mail::{LetterName, Mailbox};
use chinwag_base::{Core, NodeId};
use chinwag_crdt::{Bundle, Clock};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

pub(super) type Mailboxes = BTreeMap<Mailbox, Letters>;

#[derive(Debug, Default)]
pub(super) struct Inbox {
    /// The parcel that is being applied.
    parcel: Option<(Mailbox, LetterName, Step)>,
    /// The writes that each sender's parcels have brought since the last event.
    applied: BTreeMap<NodeId, u64>,
    /// The senders that have said that their mail can't bring all that this node lacks.
    must_meet: BTreeSet<NodeId>,
    chunks: VecDeque<Chunk>,
    /// The version of the inventory from which they were chosen.
    chosen_for: Option<u64>,
}

#[derive(Debug)]
enum Step {
    Reading,
    Storing { brings: Clock, bundles: Vec<Arc<Bundle>> },
    Committing { brings: Clock, new_writes: u64 },
}

/// The mailboxes from the members to this node.
fn inbound<'a>(cx: &Context<'_>, mailboxes: &'a Mailboxes) -> Vec<(Mailbox, &'a Letters)> {
    let is_inbound = |mailbox: &Mailbox| mailbox.to == cx.me() && cx.membership.is_member(&mailbox.from);
    mailboxes
        .iter()
        .filter(|(mailbox, _)| is_inbound(mailbox))
        .map(|(mailbox, letters)| (*mailbox, letters))
        .collect()
}

/// Parcels.
impl Inbox {
    /// Forgets what waits for the carrier, whose requests have been given up.
    pub(super) fn on_requests_cleared(&mut self) {
        self.parcel.take_if(|(_, _, step)| matches!(step, Step::Reading));
        self.chunks.clear();
        self.chosen_for = None;
    }

    /// Continues the parcel that has arrived. Returns it if gossip has dropped some of its writes.
    pub(super) fn continue_parcel(&mut self, cx: &mut Context<'_>) -> Option<(Mailbox, LetterName)> {
        let (mailbox, name, mut step) = self.parcel.take()?;
        let from = mailbox.from;
        if !cx.membership.is_member(&from) {
            return None;
        }
        if cx.membership.is_stored()
            && let Step::Storing { brings, bundles } = step
        {
            let new_writes = brings.count_minus(cx.clock());
            cx.gossip.handle(cx.now, chinwag_gossip::Input::MailedWrites { from, bundles });
            step = Step::Committing { brings, new_writes };
        }
        match &step {
            Step::Committing { brings, new_writes } if cx.clock().contains_all(brings) => {
                *self.applied.entry(from).or_default() += new_writes;
            }
            Step::Committing { brings, .. } if !cx.gossip.has_queued_any_of(brings) => {
                return Some((mailbox, name));
            }
            _ => self.parcel = Some((mailbox, name, step)),
        }
        None
    }

    /// Requests the next parcel that applies, if any.
    pub(super) fn request_parcel(
        &mut self,
        cx: &mut Context<'_>,
        mailboxes: &Mailboxes,
        requests: &mut Requests,
    ) {
        if self.parcel.is_none()
            && let Some((mailbox, name)) = next_parcels(cx, mailboxes).first().copied()
        {
            self.parcel = Some((mailbox, name, Step::Reading));
            requests.get(cx, Task::Apply(mailbox, name));
        }
    }

    /// Reports what the parcels have brought, once none is left.
    pub(super) fn report(&mut self, cx: &mut Context<'_>, carrier: Carrier, mailboxes: &Mailboxes) {
        if self.parcel.is_some() {
            return;
        }
        for (from, writes) in std::mem::take(&mut self.applied).into_iter().filter(|(_, writes)| *writes > 0)
        {
            cx.event(Event::Read { from, carrier, writes });
        }

        let before = std::mem::take(&mut self.must_meet);
        for (Mailbox { from, .. }, letters) in inbound(cx, mailboxes) {
            let is_behind = letters
                .note()
                .is_some_and(|(_, note)| note.must_meet && !cx.clock().contains_all(&note.clock));
            if is_behind && cx.gossip.live(from).is_none() {
                self.must_meet.insert(from);
                if !before.contains(&from) {
                    cx.event(Event::MustMeet { member: from, is_behind: true });
                }
            }
        }
    }

    pub(super) fn on_parcel_opened(&mut self, cx: &mut Context<'_>, head: &Head, body: Body) {
        let Some((Mailbox { from, .. }, _, step)) = &mut self.parcel else { return };
        if cx.membership.is_member(from) {
            let input = chinwag_membership::Input::MailedChanges { from: *from, changes: body.access };
            cx.membership.handle(cx.now, input);
        }
        *step = Step::Storing { brings: head.brings.clone(), bundles: body.bundles };
    }

    pub(super) fn on_parcel_failed(&mut self) {
        self.parcel = None;
    }

    pub(super) fn is_applying(&self) -> bool {
        self.parcel.is_some()
    }

    /// The members whose parcels are about to be applied.
    pub(super) fn senders(&self, cx: &Context<'_>, mailboxes: &Mailboxes) -> Vec<NodeId> {
        let next = next_parcels(cx, mailboxes).into_iter().map(|(mailbox, _)| mailbox.from);
        next.chain(self.parcel.iter().map(|(mailbox, ..)| mailbox.from)).collect()
    }

    pub(super) fn must_meet(&self, member: NodeId) -> bool {
        self.must_meet.contains(&member)
    }
}

/// The newest parcel of each sender that applies now.
fn next_parcels(cx: &Context<'_>, mailboxes: &Mailboxes) -> Vec<(Mailbox, LetterName)> {
    // A state transfer brings its writes by itself, and gossip takes none of them meanwhile.
    if cx.gossip.replica().session().is_some() {
        return Vec::new();
    }
    let next = inbound(cx, mailboxes).into_iter().filter_map(|(mailbox, letters)| {
        let parcel = letters.parcels().find(|parcel| parcel.applies_to(cx.clock()))?;
        Some((mailbox, parcel.name))
    });
    next.collect()
}

/// Chunks.
impl Inbox {
    pub(super) fn on_letters_changed(&mut self) {
        self.chosen_for = None;
    }

    /// Looks for the missing blobs of the named files among the letters, unless the last choice is still current.
    pub(super) fn choose_chunks(
        &mut self,
        cx: &mut Context<'_>,
        inventory: &Inventory,
        mailboxes: &Mailboxes,
    ) {
        if inventory.version().is_none()
            || inventory.version() == self.chosen_for
            || cx.membership.is_metered(&cx.me())
        {
            return;
        }
        self.chosen_for = inventory.version();
        let mut sources = Vec::new();
        for (mailbox, letters) in inbound(cx, mailboxes) {
            if letters.chunks().next().is_some() {
                sources.extend(cx.key(mailbox).map(|key| (mailbox, letters, key)));
            }
        }

        let mut room = cx.dht.free_bytes(&cx.me()).unwrap_or(u64::MAX);
        let mut chosen = BTreeSet::new();
        for file in inventory.files().filter(|file| !sources.is_empty() && file.is_named && !file.is_whole())
        {
            for hash in
                inventory.blobs_of(file).blobs.into_iter().filter(|hash| !cx.dht.store().has_blob(*hash))
            {
                let found = sources.iter().find_map(|(mailbox, letters, key)| {
                    let name = key.name_of(hash);
                    Some((
                        Chunk { mailbox: *mailbox, name, pin: file.version.pin, bytes: 0 },
                        letters.unread_bytes(&name)?,
                    ))
                });
                let Some((chunk, bytes)) = found.filter(|_| chosen.insert(hash)) else { continue };
                if u64::from(bytes) > room || self.chunks.len() == MAILBOX_CHUNKS_MAX {
                    // There may be room later.
                    self.chosen_for = None;
                    return;
                }
                room -= u64::from(bytes);
                self.chunks.push_back(chunk);
            }
        }
    }

    /// Returns false if no chunk waits.
    pub(super) fn fetch_next_chunk(&mut self, cx: &mut Context<'_>, requests: &mut Requests) -> bool {
        let Some(chunk) = self.chunks.pop_front() else { return false };
        requests.get(cx, Task::Fetch(chunk));
        true
    }

    pub(super) fn is_fetching(&self, requests: &Requests) -> bool {
        !self.chunks.is_empty() || requests.tasks().any(|task| matches!(task, Task::Fetch(_)))
    }
}
