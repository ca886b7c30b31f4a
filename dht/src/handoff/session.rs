//! The handoff to one owner: offers its records page by page, and sends the ones that it reports missing.

use crate::context::{Context, LoadPurpose};
use crate::distance::Id;
use crate::event::Event;
use crate::index_entry::IndexEntry;
use crate::members::Members;
use crate::message::{GetResult, Message, OfferedRecords, PutResult, Refusal, RpcId};
use crate::owner::Store;
use crate::record::Record;
use chinwag_base::limits::{HANDOFF_RECORDS_MAX, OFFER_RECORDS_MAX, SCAN_RECORDS_MAX};
use chinwag_base::{Digest, Moment, NodeId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// A session without progress for this time is abandoned until the next comparison.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// An owner that refuses this many records in a row is full. A single refusal may be caused by a publisher's quota or
/// by a clock difference, and must not block the other records.
const REFUSALS_MAX: usize = 16;

/// The result of handing off one record.
pub(super) enum PutOutcome {
    /// The owner has durably stored this version of the record.
    Stored(Id, Digest),
    /// The owner refused this record, and may accept others.
    RecordRefused,
    /// The owner accepts no records for now.
    OwnerUnavailable,
}

#[derive(Debug)]
pub(super) struct Session {
    peer: NodeId,
    /// All records with an id up to this one have been offered.
    cursor: Option<Id>,
    offered_all: bool,
    /// The unanswered offer.
    offer: Option<(RpcId, Vec<(Id, Digest)>)>,
    /// Records that the peer has requested, and that are neither loading nor sent yet.
    missing: VecDeque<Id>,
    loading: BTreeSet<Id>,
    /// The unacknowledged records, each with its size.
    sent: BTreeMap<RpcId, (Id, Digest, usize)>,
    /// Number of records that the peer has acknowledged.
    stored: usize,
    stored_bytes: usize,
    began: Moment,
    /// Consecutive records refused for a reason other than space.
    refusals: usize,
    last_progress: Moment,
    /// Blobs that the peer holds in another version, and so accepts even if it is full.
    differing_blobs: BTreeSet<Id>,
    /// Whether the peer has refused a blob for lack of room.
    is_peer_full: bool,
    has_refusals: bool,
    has_read_errors: bool,
}

/// The last session with a peer, if that peer has stored or refused all records that it lacked.
#[derive(Debug)]
pub(super) struct FinishedSession {
    pub(super) began: Moment,
    pub(super) has_refusals: bool,
}

impl Session {
    pub(super) fn new(peer: NodeId, differing_blobs: BTreeSet<Id>, now: Moment) -> Self {
        Session {
            peer,
            cursor: None,
            offered_all: false,
            offer: None,
            missing: VecDeque::new(),
            loading: BTreeSet::new(),
            sent: BTreeMap::new(),
            stored: 0,
            stored_bytes: 0,
            began: now,
            refusals: 0,
            last_progress: now,
            differing_blobs,
            is_peer_full: false,
            has_refusals: false,
            has_read_errors: false,
        }
    }

    /// Number of records that the peer has acknowledged.
    pub(super) fn stored(&self) -> usize {
        self.stored
    }

    /// The result of a session that has ended; `None` if the disk failed to read a blob that the peer lacks.
    pub(super) fn finish(&self) -> Option<FinishedSession> {
        (!self.has_read_errors)
            .then_some(FinishedSession { began: self.began, has_refusals: self.has_refusals })
    }

    pub(super) fn times_out_at(&self) -> Moment {
        self.last_progress + IDLE_TIMEOUT
    }

    /// Whether the last offer is finished and the next one is due.
    pub(super) fn is_between_offers(&self) -> bool {
        self.offer.is_none() && self.missing.is_empty() && self.in_flight() == 0
    }

    pub(super) fn last_rpc(&self) -> Option<RpcId> {
        self.sent.keys().next_back().copied().max(self.offer.as_ref().map(|(rpc, _)| *rpc))
    }

    fn in_flight(&self) -> usize {
        self.loading.len() + self.sent.len()
    }

    /// Sends the next offer or the next missing records. Returns false once the session is finished.
    pub(super) fn advance(&mut self, cx: &mut Context, members: &Members, store: &Store) -> bool {
        if !self.is_between_offers() {
            self.send_missing(cx, members, store);
        } else if !self.offered_all {
            self.send_offer(cx, members, store);
        } else {
            if self.stored > 0 {
                let (bytes, after) = (self.stored_bytes, cx.now().since(self.began));
                cx.event(Event::HandedOff { to: self.peer, records: self.stored, bytes, after });
            }
            return false;
        }
        true
    }

    /// Scans one page of the store, and offers the records in it that the peer owns.
    fn send_offer(&mut self, cx: &mut Context, members: &Members, store: &Store) {
        let page = SCAN_RECORDS_MAX.min(OFFER_RECORDS_MAX);
        let (mut scanned, mut offered) = (0, Vec::new());
        for (id, entry, digest) in store.after(self.cursor).take(page) {
            scanned += 1;
            self.cursor = Some(*id);
            let owners = members.owners(id, entry.key.kind());
            // A stray is offered to a full peer too, which may confirm that it holds it.
            if owners.contains(&self.peer) && (self.fits(members, id, entry) || !owners.contains(&cx.me())) {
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
        entry.cell().is_some()
            || self.differing_blobs.contains(id)
            || !self.is_peer_full && members.has_room(&self.peer, entry.blob_bytes())
    }

    /// Handles the answer to an offer. Returns the offered records that the peer already holds; `None` for an unknown `rpc`.
    pub(super) fn on_missing(
        &mut self,
        now: Moment,
        rpc: RpcId,
        positions: &[u16],
    ) -> Option<Vec<(Id, Digest)>> {
        let (_, offered) = self.offer.take_if(|(offer, _)| *offer == rpc)?;
        self.last_progress = now;
        let positions: BTreeSet<u16> = positions.iter().copied().collect();
        let (missing, present): (Vec<_>, Vec<_>) = offered
            .into_iter()
            .enumerate()
            .partition(|(position, _)| positions.contains(&(*position as u16)));
        self.missing = missing.into_iter().map(|(_, (id, _))| id).collect();
        Some(present.into_iter().map(|(_, record)| record).collect())
    }

    /// Sends missing records, a few at a time.
    fn send_missing(&mut self, cx: &mut Context, members: &Members, store: &Store) {
        while self.in_flight() < HANDOFF_RECORDS_MAX
            && cx.can_load()
            && let Some(id) = self.missing.pop_front()
        {
            // The record may have expired since the offer.
            let Some(entry) = store.get(&id, cx.wall()) else { continue };
            if !self.fits(members, &id, entry) {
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
        self.has_read_errors |= matches!(blob, GetResult::Refused(_));
        if self.loading.remove(&id)
            && let GetResult::Record(record) = blob
        {
            self.send_record(cx, store, id, record);
        }
    }

    fn send_record(&mut self, cx: &mut Context, store: &Store, id: Id, mut record: Record) {
        let rpc = cx.next_rpc();
        let Some((entry, digest)) = store.get(&id, cx.wall()).zip(store.digest(&id)) else { return };
        record.ttl_ms = entry.retention.left_ms(cx.uptime());
        self.sent.insert(rpc, (id, digest, record.content.len()));
        cx.send(self.peer, Message::Put { rpc, record, forwarded: true });
    }

    /// Handles the peer's reply to a handed-off record. Returns `None` if this session didn't send `rpc`.
    pub(super) fn on_put_reply(&mut self, now: Moment, rpc: RpcId, result: &PutResult) -> Option<PutOutcome> {
        let (id, digest, bytes) = self.sent.remove(&rpc)?;
        self.last_progress = now;
        self.has_refusals |= matches!(result, PutResult::Refused(_));
        Some(match result {
            PutResult::Refused(Refusal::Record(_)) if self.refusals + 1 < REFUSALS_MAX => {
                self.refusals += 1;
                PutOutcome::RecordRefused
            }
            PutResult::Refused(Refusal::Full) => {
                self.is_peer_full = true;
                PutOutcome::RecordRefused
            }
            PutResult::Refused(_) => PutOutcome::OwnerUnavailable,
            PutResult::Durable | PutResult::Merged(_) => {
                self.stored += 1;
                self.stored_bytes += bytes;
                self.refusals = 0;
                PutOutcome::Stored(id, digest)
            }
        })
    }
}
