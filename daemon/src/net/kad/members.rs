//! Kademlia among members: the routing table, and lookups of blobs.

use super::Shelf;
use super::no_dial::NoDialKad;
use super::store::ReadOnlyStore;
use crate::net::transport::to_peer;
use chinwag_base::NodeId;
use chinwag_base::limits::KAD_WALKS_MAX;
use chinwag_dht::{BlobHash, RecordKey as DhtKey};
use libp2p::kad::{Event, GetRecordOk, QueryId, QueryResult, RecordKey};
use libp2p::{Multiaddr, PeerId};
use std::collections::HashMap;
use std::sync::Arc;
use tokio::sync::oneshot;

/// Kademlia for the members' swarm. Its routing table is empty until [`NoDialKad::add_member`].
pub(crate) fn members(me: PeerId, blobs: Arc<dyn Shelf>) -> NoDialKad {
    NoDialKad::new(me, ReadOnlyStore::for_members(blobs))
}

impl NoDialKad {
    /// A member is connected: walks may ask it, and others are told of it.
    pub(crate) fn add_member(&mut self, peer: NodeId, address: Multiaddr) {
        if let Some(peer) = to_peer(&peer) {
            self.kad.add_address(&peer, address);
        }
    }

    /// A member is not connected any more.
    pub(crate) fn remove_member(&mut self, peer: NodeId) {
        if let Some(peer) = to_peer(&peer) {
            self.kad.remove_peer(&peer);
        }
    }
}

/// What a walk for a blob found.
pub(crate) type LookupReply = oneshot::Sender<Option<Vec<u8>>>;

/// The walks under way, each with the one who waits for it.
#[derive(Default)]
pub(crate) struct Lookups(HashMap<QueryId, (BlobHash, LookupReply)>);

impl Lookups {
    /// Looks for a blob here and then at the members that are nearest to it. Finds nothing if too many walks are under way.
    pub(crate) fn start(&mut self, kad: &mut NoDialKad, hash: BlobHash, found: LookupReply) {
        if self.0.len() < KAD_WALKS_MAX {
            let key = RecordKey::from(DhtKey::Blob(hash).to_bytes());
            self.0.insert(kad.kad.get_record(key), (hash, found));
        }
    }

    /// Takes what a walk tells. The first copy with the right hash ends it; a wrong one is passed over.
    pub(crate) fn on_event(&mut self, kad: &mut NoDialKad, event: Event) {
        let Event::OutboundQueryProgressed { id, result: QueryResult::GetRecord(result), step, .. } = event
        else {
            return;
        };
        let Some((hash, _)) = self.0.get(&id) else { return };
        let bytes = match result {
            Ok(GetRecordOk::FoundRecord(found)) => Some(found.record.value),
            _ => None,
        };
        let bytes = bytes.filter(|bytes| BlobHash::of(bytes) == *hash);
        if bytes.is_none() && !step.last {
            return;
        }
        if let Some((_, found)) = self.0.remove(&id) {
            // Whoever asked may have gone away.
            let _cancelled = found.send(bytes);
        }
        if let Some(mut query) = kad.kad.query_mut(&id) {
            query.finish();
        }
    }
}
