//! The read-only `RecordStore` behind libp2p's Kademlia: it serves blobs,
//! and refuses puts and provider records.

use super::blob_store::BlobStore;
use super::rate_limit::RateLimiter;
use super::refusals::Refusals;
use crate::GatewayRefusal;
use chinwag_dht::{Blob, BlobHash, Content, RecordKey as DhtKey};
use chinwag_os::lock;
use libp2p::PeerId;
use libp2p::kad::store::{self, RecordStore};
use libp2p::kad::{ProviderRecord, Record, RecordKey};
use std::borrow::Cow;
use std::iter::Empty;
use std::sync::{Arc, Mutex};
use std::time::Instant;

/// Serves the blobs of a [`BlobStore`] to the gateway's clients.
pub(crate) struct ReadOnlyStore {
    /// `None` in the members' swarm, which serves no records by Kademlia.
    external: Option<ExternalClients>,
    /// The sender of the request that is being handled.
    requester: Option<PeerId>,
}

/// The blobs, rate limits and refusal counters for peers that aren't members.
struct ExternalClients {
    blobs: Arc<dyn BlobStore>,
    /// Behind a lock because `RecordStore::get` takes `&self`.
    limiter: Mutex<RateLimiter>,
    refusals: Refusals,
}

impl ReadOnlyStore {
    pub(super) fn for_members() -> Self {
        ReadOnlyStore { external: None, requester: None }
    }

    pub(super) fn for_external_clients(blobs: Arc<dyn BlobStore>, refusals: Refusals) -> Self {
        let limiter = Mutex::new(RateLimiter::new(Instant::now()));
        ReadOnlyStore { external: Some(ExternalClients { blobs, limiter, refusals }), requester: None }
    }

    /// Sets `peer` as the sender of the request that the following store calls serve.
    pub(super) fn set_requester(&mut self, peer: PeerId) {
        self.requester = Some(peer);
    }

    fn blob(&self, hash: BlobHash) -> Option<Blob> {
        match self.external.as_ref()?.blobs.get(&DhtKey::Blob(hash))?.content {
            Content::Blob(bytes) => Some(bytes),
            _ => None,
        }
    }

    /// Reads a blob for an external client, within its rate limit. A miss starts a fetch from the blob's
    /// owners, so that the client's next get succeeds.
    fn blob_for_client(&self, external: &ExternalClients, hash: BlobHash) -> Option<Blob> {
        let peer = self.requester?;
        let now = Instant::now();
        let mut limiter = lock(&external.limiter);
        if !limiter.allow_get(peer, now) {
            external.refusals.report(peer, GatewayRefusal::GetRate);
            return None;
        }
        let found = self.blob(hash);
        match &found {
            Some(bytes) => limiter.count_sent(peer, bytes.len()),
            None if limiter.allow_fetch(peer, now) => external.blobs.fetch(hash),
            None => {}
        }
        found
    }

    fn report_write(&self) {
        if let (Some(external), Some(peer)) = (&self.external, self.requester) {
            external.refusals.report(peer, GatewayRefusal::ReadOnly);
        }
    }
}

impl RecordStore for ReadOnlyStore {
    type RecordsIter<'a> = Empty<Cow<'a, Record>>;
    type ProvidedIter<'a> = Empty<Cow<'a, ProviderRecord>>;

    fn get(&self, key: &RecordKey) -> Option<Cow<'_, Record>> {
        let DhtKey::Blob(hash) = DhtKey::from_bytes(key.as_ref())? else { return None };
        let bytes = self.blob_for_client(self.external.as_ref()?, hash)?;
        Some(Cow::Owned(Record::new(key.clone(), bytes.to_vec())))
    }

    fn put(&mut self, _record: Record) -> store::Result<()> {
        self.report_write();
        Err(store::Error::MaxRecords)
    }

    fn remove(&mut self, _key: &RecordKey) {}

    /// Returns no records: Kademlia calls this only for republishing, which is disabled.
    fn records(&self) -> Self::RecordsIter<'_> {
        std::iter::empty()
    }

    fn add_provider(&mut self, _record: ProviderRecord) -> store::Result<()> {
        self.report_write();
        Err(store::Error::MaxProvidedKeys)
    }

    fn providers(&self, _key: &RecordKey) -> Vec<ProviderRecord> {
        Vec::new()
    }

    fn provided(&self) -> Self::ProvidedIter<'_> {
        std::iter::empty()
    }

    fn remove_provider(&mut self, _key: &RecordKey, _peer: &PeerId) {}
}
