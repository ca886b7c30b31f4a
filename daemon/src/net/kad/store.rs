//! The store that libp2p's Kademlia calls: blobs by their keys, and providers. Whose blobs these are is a [`Blobs`].

use super::origin::Origin;
use super::providers::Providers;
use super::refusals::{Reason, Refusals};
use super::shelf::blob_of;
use chinwag_dht::BlobHash;
use libp2p::PeerId;
use libp2p::kad::store::{self, RecordStore};
use libp2p::kad::{ProviderRecord, Record, RecordKey};
use std::borrow::Cow;
use std::iter::Empty;
use std::sync::Arc;

/// The blobs that one swarm serves.
pub(crate) trait Blobs: Send + 'static {
    /// The bytes of a blob for this peer.
    fn get(&self, hash: BlobHash, peer: Option<PeerId>) -> Result<Option<Arc<[u8]>>, Reason>;
    /// Takes a record that this peer has put. On a refusal, the text says why where the reason alone does not.
    fn put(
        &mut self,
        record: Record,
        peer: PeerId,
        origin: Option<Origin>,
    ) -> Result<(), (Reason, Option<String>)>;
}

pub(crate) struct Store<B> {
    blobs: B,
    providers: Providers,
    refusals: Refusals,
    /// The peer that is served at this moment.
    peer: Option<PeerId>,
    /// And from where it is connected.
    origin: Option<Origin>,
}

impl<B> Store<B> {
    pub(super) fn new(blobs: B, refusals: Refusals) -> Self {
        Store { blobs, providers: Providers::new(refusals.clone()), refusals, peer: None, origin: None }
    }

    /// What follows, until the next call, is for this peer, which is connected from there.
    pub(super) fn attend(&mut self, peer: PeerId, origin: Option<Origin>) {
        (self.peer, self.origin) = (Some(peer), origin);
    }
}

impl<B: Blobs> RecordStore for Store<B> {
    type RecordsIter<'a> = Empty<Cow<'a, Record>>;
    type ProvidedIter<'a> = Empty<Cow<'a, ProviderRecord>>;

    fn get(&self, key: &RecordKey) -> Option<Cow<'_, Record>> {
        let found = self.blobs.get(blob_of(key)?, self.peer).unwrap_or_else(|reason| {
            self.refusals.record(self.peer, reason, None);
            None
        });
        found.map(|bytes| Cow::Owned(Record::new(key.clone(), bytes.to_vec())))
    }

    fn put(&mut self, record: Record) -> store::Result<()> {
        let put = match self.peer {
            Some(peer) => self.blobs.put(record, peer, self.origin),
            None => Err((Reason::Key, None)),
        };
        put.map_err(|(reason, why)| {
            self.refusals.record(self.peer, reason, why.as_deref());
            match reason {
                Reason::Size => store::Error::ValueTooLarge,
                _ => store::Error::MaxRecords,
            }
        })
    }

    /// Nothing: what has ended goes by itself.
    fn remove(&mut self, _key: &RecordKey) {}

    /// None, because Kademlia's own republishing is off.
    fn records(&self) -> Self::RecordsIter<'_> {
        std::iter::empty()
    }

    fn add_provider(&mut self, record: ProviderRecord) -> store::Result<()> {
        self.providers.add(record)
    }

    fn providers(&self, key: &RecordKey) -> Vec<ProviderRecord> {
        self.providers.of(key)
    }

    /// None: this daemon provides nothing in its own name.
    fn provided(&self) -> Self::ProvidedIter<'_> {
        std::iter::empty()
    }

    fn remove_provider(&mut self, key: &RecordKey, peer: &PeerId) {
        self.providers.remove(key, peer);
    }
}
