//! A session sends one peer the records that it should store and doesn't have. [`crate::handoff`] starts it.
//!
//! The session offers this node's records page by page. A record that the peer asks for passes these fields
//! of [`Session`], and the next page is offered once all of them are empty:
//!
//! 1. `requested`: the peer lacks the record, or has another version.
//! 2. `pinning`: for a blob that the peer may have, only a description was sent ([`Message::Pin`]). If the
//!    peer has the bytes, that is enough.
//! 3. `missing`, then `loading`: the peer needs the whole record, so a blob is read from disk.
//! 4. `sent`, then `staged`: the record is on the link, and then waits for the peer's disk.
//! 5. `unverified`, then `verifying`: if this node is about to delete its own copy of a blob, the peer must
//!    read the blob back from its disk. A damaged one returns to step 3.
//!
//! A blob should cross a slow link only once. For example, ada is travelling, and bob and cleo are at home.
//! bob is the *first holder* (`members/distances.rs`), and gets the bytes. The session with cleo waits until
//! his has ended, and then tells her to fetch the blobs from him.

use crate::context::{Context, LoadPurpose};
use crate::distance::Id;
use crate::index_entry::IndexEntry;
use crate::members::Members;
use crate::message::{GetResult, Message, OfferedRecords, PutResult, Refusal, RpcId, Text, Want};
use crate::owner::Store;
use crate::pinned_blob::PinnedBlob;
use crate::pins::PinState;
use crate::record::{Record, RecordKind};
use chinwag_base::limits::{HANDOFF_PINS_MAX, HANDOFF_RECORDS_MAX, OFFER_RECORDS_MAX, SCAN_RECORDS_MAX};
use chinwag_base::{Digest, Moment, NodeId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// A session without progress for this time is abandoned until the next comparison.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval at which a session checks whether the transfer that it waits for has ended.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// After a pause of this length, the peer may have asked another member for the same records. It does that
/// after five seconds (`offers.rs`), which leaves a margin for the round trip.
const LONG_PAUSE: Duration = Duration::from_secs(2);
/// An owner that refuses this many records in a row is full. A single refusal may be caused by a publisher's
/// quota or by a clock difference, and must not block the other records.
const REFUSALS_MAX: usize = 16;

/// The result of handing off one record.
pub(super) enum PutOutcome {
    /// The owner has durably stored this version of the record.
    Stored { copy: PeerCopy, bytes: usize },
    /// Both members find that the record has expired, or that no file lists it, so it needs no copy.
    Unneeded(Id, Digest),
    /// The owner refused this record, and may accept others.
    RecordRefused,
    /// The owner accepts no records for now.
    OwnerUnavailable,
}

/// The version of a record that the peer claims to hold.
pub(super) type PeerCopy = (Id, Digest);

#[derive(Debug)]
pub(super) struct Session {
    peer: NodeId,
    /// All records with an id up to this one have been offered.
    cursor: Option<Id>,
    /// The cursor before the last offer.
    page_start: Option<Id>,
    offered_all: bool,
    /// The unanswered offer.
    offer: Option<(RpcId, Vec<(Id, Digest)>)>,
    /// Records that the peer has requested, and of which it may lack only the pins.
    requested: VecDeque<Id>,
    /// When to try the first of `requested` again, if it waits for another transfer of this node.
    retry_at: Option<Moment>,
    /// The unanswered pins.
    pinning: BTreeMap<RpcId, PeerCopy>,
    /// Records that the peer needs whole, and that are neither loading nor sent yet.
    missing: VecDeque<Id>,
    loading: BTreeSet<Id>,
    /// The unacknowledged records, each with its size.
    sent: BTreeMap<RpcId, (Id, Digest, usize)>,
    /// The former entries of `pinning` and `sent` that have arrived, and wait for the peer's disk.
    staged: BTreeMap<RpcId, (Id, Digest, usize)>,
    /// Blobs that the peer is yet to be asked to verify.
    unverified: VecDeque<PeerCopy>,
    verifying: BTreeMap<RpcId, PeerCopy>,
    /// Blobs that have failed a verification. Each is sent again once.
    damaged: BTreeSet<Id>,
    began: Moment,
    /// Consecutive records refused for a reason other than space.
    refusals: usize,
    last_progress: Moment,
    /// Since when the session sends nothing (`pause.rs`).
    paused_since: Option<Moment>,
    /// Blobs that the peer holds in another version, and so accepts even if it is full.
    differing_blobs: BTreeSet<Id>,
    /// Whether the peer has refused a blob for lack of room.
    is_peer_full: bool,
    refusal: Option<Refusal>,
    read_error: Option<Refusal>,
}

/// The result of the last session with a peer.
#[derive(Debug)]
pub(super) struct FinishedSession {
    pub(super) began: Moment,
    /// The last reason for which the peer didn't store a record.
    pub(super) refusal: Option<Refusal>,
    /// The last failure of this node's disk to read a blob that the peer lacks.
    pub(super) read_error: Option<Refusal>,
}

impl Session {
    pub(super) fn new(peer: NodeId, differing_blobs: BTreeSet<Id>, now: Moment) -> Self {
        Session {
            peer,
            cursor: None,
            page_start: None,
            offered_all: false,
            offer: None,
            requested: VecDeque::new(),
            retry_at: None,
            pinning: BTreeMap::new(),
            missing: VecDeque::new(),
            loading: BTreeSet::new(),
            sent: BTreeMap::new(),
            staged: BTreeMap::new(),
            unverified: VecDeque::new(),
            verifying: BTreeMap::new(),
            damaged: BTreeSet::new(),
            began: now,
            refusals: 0,
            last_progress: now,
            paused_since: None,
            differing_blobs,
            is_peer_full: false,
            refusal: None,
            read_error: None,
        }
    }

    /// Forgets the open requests, and offers the records again. The peer asks only for those that it lacks.
    pub(super) fn restart(&mut self, now: Moment) {
        *self = Session::new(self.peer, std::mem::take(&mut self.differing_blobs), now);
    }

    pub(super) fn began(&self) -> Moment {
        self.began
    }

    pub(super) fn finish(&self) -> FinishedSession {
        FinishedSession {
            began: self.began,
            refusal: self.refusal.clone(),
            read_error: self.read_error.clone(),
        }
    }

    pub(super) fn is_paused(&self) -> bool {
        self.paused_since.is_some()
    }

    /// Whether the peer has asked for a blob that isn't on its way yet. A pin counts too, because it may make
    /// the peer fetch the bytes from a third member.
    pub(super) fn has_blobs_to_send(&self, store: &Store) -> bool {
        let is_blob = |id: &Id| store.row(id).is_some_and(|entry| entry.key.kind() == RecordKind::Blob);
        self.requested.iter().chain(&self.missing).any(is_blob)
    }

    /// Stops sending. The answers to the open requests are still handled.
    pub(super) fn pause(&mut self, now: Moment) {
        self.paused_since = Some(now);
        self.retry_at = None;
    }

    /// Ends a pause, if any. After a long one the last page is offered again, so that the peer can again
    /// choose one sender for each record.
    pub(super) fn resume(&mut self, now: Moment) {
        let Some(since) = self.paused_since.take() else { return };
        self.last_progress = now;
        if now.since(since) >= LONG_PAUSE {
            self.cursor = self.page_start;
            self.offered_all = false;
            self.requested.clear();
            // The peer may not ask for a blob that has failed its verification.
            self.missing.retain(|id| self.damaged.contains(id));
        }
    }

    /// `None` while the session is paused.
    pub(super) fn times_out_at(&self, cx: &Context) -> Option<Moment> {
        if self.is_paused() {
            return None;
        }
        Some(cx.activity().deadline(&self.peer, self.last_progress, IDLE_TIMEOUT))
    }

    pub(super) fn retry_at(&self) -> Option<Moment> {
        self.retry_at
    }

    /// Whether the last offer is finished and the next one is due.
    pub(super) fn is_between_offers(&self) -> bool {
        let is_queue_empty =
            self.requested.is_empty() && self.missing.is_empty() && self.unverified.is_empty();
        let is_answered = self.pinning.is_empty() && self.staged.is_empty() && self.in_flight() == 0;
        self.offer.is_none() && is_queue_empty && is_answered
    }

    pub(super) fn last_rpc(&self) -> Option<RpcId> {
        let offer = self.offer.as_ref().map(|(rpc, _)| rpc);
        let others = self.sent.keys().chain(self.pinning.keys()).chain(self.verifying.keys());
        others.chain(offer).max().copied()
    }

    fn in_flight(&self) -> usize {
        self.loading.len() + self.sent.len() + self.verifying.len()
    }

    /// Sends the next offer or the next missing records. Returns false once the session is finished.
    /// `receivers` are the peers of all running sessions.
    pub(super) fn advance(
        &mut self,
        cx: &mut Context,
        members: &Members,
        store: &Store,
        receivers: &[NodeId],
    ) -> bool {
        if self.is_paused() {
            return true;
        }
        if !self.is_between_offers() {
            self.send_verifications(cx, store);
            self.send_pins(cx, members, store, receivers);
            self.send_missing(cx, members, store, receivers);
        } else if !self.offered_all {
            self.send_offer(cx, members, store);
        } else {
            return false;
        }
        true
    }

    /// Scans one page of the store, and offers the records in it that the peer owns.
    fn send_offer(&mut self, cx: &mut Context, members: &Members, store: &Store) {
        let page = SCAN_RECORDS_MAX.min(OFFER_RECORDS_MAX);
        self.page_start = self.cursor;
        let mut scanned = 0;
        let mut offered = Vec::new();
        for (id, entry, digest) in store.after(self.cursor).take(page) {
            scanned += 1;
            self.cursor = Some(*id);
            let is_blob = entry.cell().is_none();
            let is_loose_blob = is_blob && entry.pins.is_empty() && store.get(id, cx.wall()).is_some();
            if is_blob && !is_loose_blob && members.is_metered(&cx.me()) {
                continue;
            }

            let owners = members.owners(id, entry.key.kind());
            // A record that this node doesn't own, a stray, is offered even to a full peer, which may confirm
            // that it has a copy. A metered peer would pay for that list again and again, so it gets it only
            // for a leave.
            let is_stray = !owners.contains(&cx.me());
            let asks_for_copy = is_stray && (members.is_leaving() || !members.is_metered(&self.peer));
            // No census counts a blob outside files. If no other owner takes it, and either side is metered,
            // only the peer's answer shows whether it has a second copy.
            let takes_blobs =
                |owner: &NodeId| *owner != cx.me() && members.can_own(owner) && !members.is_full(owner);
            let is_either_metered = members.is_metered(&self.peer) || members.is_metered(&cx.me());
            let may_be_sole_copy = is_loose_blob && is_either_metered && !owners.iter().any(takes_blobs);
            if owners.contains(&self.peer)
                && (self.fits(members, id, entry) || asks_for_copy || may_be_sole_copy)
            {
                offered.push((*id, digest));
            }
        }
        self.offered_all = scanned < page;
        self.last_progress = cx.now();

        if !offered.is_empty() {
            let rpc = cx.next_rpc();
            self.offer = Some((rpc, offered.clone()));
            cx.send(
                self.peer,
                Message::Offer { rpc, records: OfferedRecords(offered), leaving: members.is_leaving() },
            );
        }
    }

    /// Whether the peer has room for a record, as far as this node knows.
    fn fits(&self, members: &Members, id: &Id, entry: &IndexEntry) -> bool {
        // Only new blobs take room on the disk of the blobs.
        if entry.cell().is_some() || self.differing_blobs.contains(id) {
            return true;
        }
        !self.is_peer_full && members.has_room(&self.peer, entry.blob_bytes())
    }

    pub(super) fn on_offer_deferred(&mut self, now: Moment, rpc: RpcId) {
        if self.offer.as_ref().is_some_and(|(offer, _)| *offer == rpc) {
            self.last_progress = now;
        }
    }

    /// Handles the answer to an offer. Returns the offered records that the peer already holds;
    /// `None` for an unknown `rpc`.
    pub(super) fn on_missing(&mut self, now: Moment, rpc: RpcId, positions: &[u16]) -> Option<Vec<PeerCopy>> {
        let (_, offered) = self.offer.take_if(|(offer, _)| *offer == rpc)?;
        self.last_progress = now;
        let positions: BTreeSet<u16> = positions.iter().copied().collect();
        self.requested.clear();
        let mut present = Vec::new();
        for (position, (id, digest)) in offered.into_iter().enumerate() {
            if positions.contains(&(position as u16)) {
                self.requested.push_back(id);
            } else {
                present.push((id, digest));
            }
        }
        Some(present)
    }

    /// Sends the pins of the requested blobs, and passes the other records on to `missing`.
    ///
    /// The pins run ahead of the bytes, so they cost no extra round trips. They also show the peer early
    /// which chunks of an old version the new one shares, so that it doesn't delete those to make room.
    fn send_pins(&mut self, cx: &mut Context, members: &Members, store: &Store, receivers: &[NodeId]) {
        self.retry_at = None;
        while self.pinning.len() < HANDOFF_PINS_MAX
            && let Some(id) = self.requested.pop_front()
        {
            let Some((entry, digest)) = store.shown(&id) else { continue };
            // The peer may also have a blob that belongs to no file, with another expiry. Such a difference
            // lasts if one of the two disks fails, whose member then counts as full.
            let may_be_stored =
                !entry.pins.is_empty() || self.differing_blobs.contains(&id) || members.is_full(&cx.me());
            let blob = match PinnedBlob::of_entry(entry, cx.uptime()) {
                Some(blob) if may_be_stored && self.fits(members, &id, entry) => blob,
                _ => {
                    self.missing.push_back(id);
                    continue;
                }
            };

            let holder = self.holder(members, &id);
            let is_holder_receiving = holder.is_some_and(|holder| receivers.contains(&holder));
            // After a pin now, the peer would ask for bytes that are about to reach it or the holder.
            if cx.is_in_transfer(id) || is_holder_receiving {
                self.requested.push_front(id);
                self.retry_at = Some(cx.now() + RETRY_INTERVAL);
                self.last_progress = cx.now();
                return;
            }

            let rpc = cx.next_rpc();
            self.pinning.insert(rpc, (id, digest));
            cx.send(self.peer, Message::Pin { rpc, blob, forwarded: true, holder });
        }
    }

    /// The member at which the peer should fetch a blob; `None` if it gets the bytes from this node.
    fn holder(&self, members: &Members, id: &Id) -> Option<NodeId> {
        let holder = members.first_holder(&members.owners(id, RecordKind::Blob))?;
        (holder != self.peer).then_some(holder)
    }

    /// Returns false if this session didn't send `rpc`.
    pub(super) fn on_blob_missing(&mut self, now: Moment, rpc: RpcId) -> bool {
        let Some((id, _)) = self.pinning.remove(&rpc) else { return false };
        self.last_progress = now;
        self.missing.push_back(id);
        true
    }

    /// Sends missing records, a few at a time.
    fn send_missing(&mut self, cx: &mut Context, members: &Members, store: &Store, receivers: &[NodeId]) {
        while self.in_flight() < HANDOFF_RECORDS_MAX
            && cx.can_load()
            && let Some(id) = self.missing.pop_front()
        {
            // The record may have expired since the offer.
            let Some((entry, _)) = store.shown(&id) else { continue };
            let is_withheld = entry.cell().is_none() && members.is_metered(&cx.me());
            if is_withheld || !self.fits(members, &id, entry) {
                self.refusal = Some(Refusal::Full);
                continue;
            }

            // Another member has become the first holder since the pin.
            if !entry.pins.is_empty()
                && self.holder(members, &id).is_some_and(|holder| receivers.contains(&holder))
            {
                self.requested.push_back(id);
                self.retry_at = Some(cx.now() + RETRY_INTERVAL);
                continue;
            }

            match entry.to_record(None) {
                Some(record) => self.send_record(cx, store, id, record),
                None => {
                    self.loading.insert(id);
                    cx.load(id, LoadPurpose::Handoff { to: self.peer });
                }
            }
        }
    }

    pub(super) fn on_loaded(&mut self, cx: &mut Context, store: &Store, id: Id, blob: GetResult) {
        // An earlier session may have started the read.
        if !self.loading.remove(&id) {
            return;
        }
        match blob {
            GetResult::Record(record) => self.send_record(cx, store, id, record),
            GetResult::Refused(error) => self.read_error = Some(error),
            GetResult::Digest(_) | GetResult::Absent => {}
        }
    }

    fn send_record(&mut self, cx: &mut Context, store: &Store, id: Id, mut record: Record) {
        let Some((entry, digest)) = store.shown(&id) else { return };
        // The peer counts the ttl from the record's arrival, so it gets only the time that is left.
        record.ttl_ms = entry.retention.left_ms(cx.uptime());
        record.pins.clone_from(&entry.pins);
        self.send_put(cx, (id, digest), record);
    }

    fn send_put(&mut self, cx: &mut Context, (id, digest): PeerCopy, record: Record) {
        let rpc = cx.next_rpc();
        self.sent.insert(rpc, (id, digest, record.content.len()));
        cx.send(self.peer, Message::Put { rpc, record, forwarded: true });
    }

    /// Takes a pin or a record off the link, so that the next one may be sent. The peer decides how many wait
    /// for its disk, and one offer has few enough for this node's memory.
    pub(super) fn on_staged(&mut self, now: Moment, rpc: RpcId) {
        if let Some(record) = self.take_from_link(rpc) {
            self.staged.insert(rpc, record);
            self.last_progress = now;
        }
    }

    /// Removes a request from `pinning` or `sent`. Returns its record's id and digest, and the bytes sent.
    fn take_from_link(&mut self, rpc: RpcId) -> Option<(Id, Digest, usize)> {
        match self.pinning.remove(&rpc) {
            Some((id, digest)) => Some((id, digest, 0)),
            None => self.sent.remove(&rpc),
        }
    }

    /// Handles the peer's reply to a handed-off record. Returns `None` if this session didn't send `rpc`.
    pub(super) fn on_put_reply(
        &mut self,
        cx: &mut Context,
        store: &Store,
        rpc: RpcId,
        result: &PutResult,
    ) -> Option<PutOutcome> {
        // Other senders' pins fill the peer's queue only for a moment, so the pin is repeated. That is no
        // progress, so the session times out if it lasts.
        if *result == PutResult::Refused(Refusal::Busy)
            && let Some((id, _)) = self.pinning.remove(&rpc)
        {
            self.requested.push_back(id);
            return Some(PutOutcome::RecordRefused);
        }

        let (id, digest, bytes) = self.take_from_link(rpc).or_else(|| self.staged.remove(&rpc))?;
        self.last_progress = cx.now();
        match result {
            PutResult::Refused(refusal) => Some(self.on_refused(cx, store, (id, digest), refusal)),
            PutResult::Durable | PutResult::Merged(_) => {
                self.refusals = 0;
                Some(PutOutcome::Stored { copy: (id, digest), bytes })
            }
        }
    }

    fn on_refused(
        &mut self,
        cx: &mut Context,
        store: &Store,
        (id, digest): PeerCopy,
        refusal: &Refusal,
    ) -> PutOutcome {
        let ours = store.row(&id);
        // The peer's keys or its clock may be wrong. So a record needs no copy only if this node agrees that
        // it is unneeded or has expired.
        if *refusal == Refusal::Unneeded {
            if ours.is_none_or(|entry| store.final_state(entry) == Some(PinState::Released)) {
                return PutOutcome::Unneeded(id, digest);
            }
            self.refusal.get_or_insert(Refusal::Unneeded);
            return PutOutcome::RecordRefused;
        }

        if *refusal == Refusal::Expired && ours.is_none_or(|entry| entry.has_expired(cx.wall())) {
            // The peer may still hold values that the expired record has replaced.
            if let Some(entry) = ours
                && let Some(tombstone) = entry.to_tombstone(cx.uptime())
                && let Some(record) = tombstone.to_record(None)
            {
                self.send_put(cx, (id, digest), record);
                return PutOutcome::RecordRefused;
            }
            return PutOutcome::Unneeded(id, digest);
        }

        self.refusal = Some(refusal.clone());
        match refusal {
            Refusal::Record(_) | Refusal::Expired if self.refusals + 1 < REFUSALS_MAX => {
                self.refusals += 1;
                PutOutcome::RecordRefused
            }
            // The session goes on, because a full peer still accepts cells.
            Refusal::Full => {
                self.is_peer_full = true;
                PutOutcome::RecordRefused
            }
            _ => PutOutcome::OwnerUnavailable,
        }
    }

    /// Queues a request that the peer read its copy of a blob back from disk.
    pub(super) fn verify(&mut self, copy: PeerCopy) {
        self.unverified.push_back(copy);
    }

    fn send_verifications(&mut self, cx: &mut Context, store: &Store) {
        while self.in_flight() < HANDOFF_RECORDS_MAX
            && let Some(copy @ (id, _)) = self.unverified.pop_front()
        {
            let Some(entry) = store.row(&id) else { continue };
            let rpc = cx.next_rpc();
            self.verifying.insert(rpc, copy);
            cx.send(self.peer, Message::Get { rpc, key: entry.key.clone(), want: Want::Verified });
        }
    }

    pub(super) fn is_verifying(&self, rpc: RpcId) -> bool {
        self.verifying.contains_key(&rpc)
    }

    /// Handles the answer to a verification. Returns the peer's copy if it is intact.
    pub(super) fn on_verified(&mut self, now: Moment, rpc: RpcId, result: GetResult) -> Option<PeerCopy> {
        let copy @ (id, _) = self.verifying.remove(&rpc)?;
        self.last_progress = now;
        match result {
            GetResult::Digest(_) | GetResult::Record(_) => return Some(copy),
            GetResult::Absent => {
                let is_first_failure = self.damaged.insert(id);
                if is_first_failure {
                    self.missing.push_back(id);
                } else {
                    self.refusal = Some(Refusal::Disk(Text::new("a chunk was lost after it was stored")));
                }
            }
            GetResult::Refused(Refusal::Busy) => self.unverified.push_back(copy),
            GetResult::Refused(refusal) => self.refusal = Some(refusal),
        }
        None
    }
}
