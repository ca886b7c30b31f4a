//! Kademlia among members: the routing table, and lookups of blobs.

use super::BlobStore;
use super::no_dial::NoDialKad;
use super::store::ReadOnlyStore;
use chinwag_base::limits::KAD_LOOKUPS_MAX;
use chinwag_dht::{BlobHash, RecordKey as DhtKey};
use libp2p::PeerId;
use libp2p::kad::{Event, GetRecordOk, QueryId, QueryResult, RecordKey};
use std::collections::HashMap;
use std::sync::Arc;
use tokio::sync::oneshot;

/// Creates the Kademlia behaviour of the members' swarm. Its routing table is empty until [`NoDialKad::add_member`].
pub(crate) fn members(me: PeerId, blobs: Arc<dyn BlobStore>) -> NoDialKad {
    NoDialKad::new(me, ReadOnlyStore::for_members(blobs))
}

/// The channel on which a lookup's result is sent: the blob, or `None` if no member has it.
pub(crate) type LookupReply = oneshot::Sender<Option<Vec<u8>>>;

/// Running lookups, each with its blob and reply channel.
#[derive(Default)]
pub(crate) struct Lookups(HashMap<QueryId, (BlobHash, LookupReply)>);

impl Lookups {
    /// Looks for a blob locally, then at the nearest members. If too many lookups are running, it drops the reply channel.
    pub(crate) fn start(&mut self, kad: &mut NoDialKad, hash: BlobHash, reply: LookupReply) {
        if self.0.len() < KAD_LOOKUPS_MAX {
            let key = RecordKey::from(DhtKey::Blob(hash).to_bytes());
            self.0.insert(kad.get_record(key), (hash, reply));
        }
    }

    /// Handles the progress of a lookup. The first copy with the right hash ends the lookup; copies with a wrong hash are
    /// ignored.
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
        if let Some((_, reply)) = self.0.remove(&id) {
            let _cancelled = reply.send(bytes);
        }
        kad.finish_query(&id);
    }
}
