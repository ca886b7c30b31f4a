//! Kademlia among members: the routing table, and lookups of blobs.

use super::Shelf;
use super::no_dial::Attended;
use super::store::Store;
use crate::net::transport::to_peer;
use chinwag_base::NodeId;
use chinwag_base::limits::KAD_WALKS_MAX;
use chinwag_dht::{BlobHash, RecordKey as DhtKey};
use libp2p::kad::{Event, GetRecordOk, QueryId, QueryResult, RecordKey};
use libp2p::{Multiaddr, PeerId};
use std::collections::HashMap;
use std::sync::Arc;
use tokio::sync::oneshot;

/// Kademlia for the members' swarm. Its routing table is empty until [`Attended::meet`].
pub(crate) fn members(me: PeerId, blobs: Arc<dyn Shelf>) -> Attended {
    Attended::new(me, Store::for_members(blobs))
}

impl Attended {
    /// A member is connected: walks may ask it, and others are told of it.
    pub(crate) fn meet(&mut self, peer: NodeId, address: Multiaddr) {
        if let Some(peer) = to_peer(&peer) {
            self.kad.add_address(&peer, address);
        }
    }

    /// A member is not connected any more.
    pub(crate) fn part(&mut self, peer: NodeId) {
        if let Some(peer) = to_peer(&peer) {
            self.kad.remove_peer(&peer);
        }
    }
}

/// What a walk for a blob found.
pub(crate) type Found = oneshot::Sender<Option<Vec<u8>>>;

/// The walks under way, each with the one who waits for it.
#[derive(Default)]
pub(crate) struct Walks(HashMap<QueryId, (BlobHash, Found)>);

impl Walks {
    /// Looks for a blob here and then at the members that are nearest to it. Finds nothing if too many walks are under way.
    pub(crate) fn begin(&mut self, kad: &mut Attended, hash: BlobHash, found: Found) {
        if self.0.len() < KAD_WALKS_MAX {
            let key = RecordKey::from(DhtKey::Blob(hash).to_bytes());
            self.0.insert(kad.kad.get_record(key), (hash, found));
        }
    }

    /// Takes what a walk tells. The first copy with the right hash ends it; a wrong one is passed over.
    pub(crate) fn on_event(&mut self, kad: &mut Attended, event: Event) {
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
            let _gone = found.send(bytes);
        }
        if let Some(mut query) = kad.kad.query_mut(&id) {
            query.finish();
        }
    }
}
