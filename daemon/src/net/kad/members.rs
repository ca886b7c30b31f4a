//! Kademlia among members: serving what this daemon holds, and walking for what it does not.

use super::attended::Attended;
use super::origin::Origin;
use super::refusals::{Reason, Refusals};
use super::shelf::{Shelf, blob_on, check};
use super::store::{Blobs, Store};
use super::{Records, config};
use crate::net::transport::{to_node, to_peer};
use chinwag_base::NodeId;
use chinwag_base::limits::KAD_WALKS_MAX;
use chinwag_dht::{BlobHash, RecordKey as DhtKey};
use chinwag_os::clock;
use libp2p::kad::{Event, GetRecordOk, QueryId, QueryResult, Record, RecordKey};
use libp2p::{Multiaddr, PeerId};
use std::collections::HashMap;
use std::sync::Arc;
use tokio::sync::oneshot;

/// The members' records, as Kademlia sees them: blobs alone, as raw bytes.
pub(crate) struct MemberShelf(Arc<dyn Shelf>);

/// Kademlia for the members' swarm. It knows nobody until [`Attended::meet`].
pub(crate) fn members(me: PeerId, records: &Records) -> Attended<MemberShelf> {
    let refusals = Refusals::new("kad", records.tell.clone());
    Attended::new(me, Store::new(MemberShelf(records.shelf.clone()), refusals), config())
}

impl Blobs for MemberShelf {
    fn get(&self, hash: BlobHash, _peer: Option<PeerId>) -> Result<Option<Arc<[u8]>>, Reason> {
        Ok(blob_on(&*self.0, hash))
    }

    fn put(
        &mut self,
        record: Record,
        peer: PeerId,
        _origin: Option<Origin>,
    ) -> Result<(), (Reason, Option<String>)> {
        // Every member's id is an Ed25519 key.
        let publisher = to_node(&peer).ok_or((Reason::Key, None))?;
        let checked = check(&record.key, record.value, publisher, clock::wall());
        let (_, _, valid) = checked.map_err(|reason| (reason, None))?;
        self.0.put(valid).map_err(|why| (Reason::Shelf, Some(why)))
    }
}

impl Attended<MemberShelf> {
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
    pub(crate) fn begin(&mut self, kad: &mut Attended<MemberShelf>, hash: BlobHash, found: Found) {
        if self.0.len() < KAD_WALKS_MAX {
            let key = RecordKey::from(DhtKey::Blob(hash).to_bytes());
            self.0.insert(kad.kad.get_record(key), (hash, found));
        }
    }

    /// Takes what a walk tells. The first copy with the right hash ends it; a wrong one is passed over.
    pub(crate) fn on_event(&mut self, kad: &mut Attended<MemberShelf>, event: Event) {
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::kad::Teller;
    use crate::net::kad::tests::MemoryShelf;
    use chinwag_base::Keypair;
    use libp2p::kad::store::RecordStore;
    use std::sync::Mutex;

    #[test]
    fn a_member_puts_blobs_that_are_what_they_say() {
        let shelf = MemoryShelf::holding(&[]);
        let rows = Arc::new(Mutex::new(0));
        let told = rows.clone();
        let tell = Teller::new(move |_| *told.lock().unwrap() += 1);
        let peer = |seed| to_peer(&Keypair::from_secret([seed; 32]).id()).unwrap();
        let refusals = Refusals::new("kad", tell);
        let mut store = Store::new(MemberShelf(shelf.clone()), refusals.clone());
        let record = |key: Vec<u8>, value: &[u8]| Record::new(key, value.to_vec());
        let name = |value: &[u8]| DhtKey::Blob(BlobHash::of(value)).to_bytes();

        assert!(store.put(record(name(b"x"), b"x")).is_err(), "nobody has sent it");
        store.attend(peer(2), None);
        assert!(store.put(record(name(b"x"), b"x")).is_ok());
        assert!(shelf.has(b"x"));
        assert_eq!(store.get(&name(b"x").into()).unwrap().value, b"x");

        assert!(store.put(record(name(b"forged"), b"y")).is_err());
        assert!(store.put(record(b"/chinwag/cell/k".to_vec(), b"y")).is_err());
        assert!(store.get(&b"/chinwag/cell/k".to_vec().into()).is_none());
        let counts = [("hash", 1), ("key", 2)].map(|(reason, n)| (reason.to_owned(), n));
        assert_eq!(refusals.counts(), counts.into());
        assert_eq!(*rows.lock().unwrap(), 3, "each is told");
    }
}
