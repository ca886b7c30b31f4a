//! Kademlia lookups among members query only connected peers.

use super::harness::{FakeAdmission, Node, TCP, config, connect, grant_for, key};
use crate::net::kad::BlobStore;
use crate::net::kad::tests::MemoryBlobStore;
use crate::net::transport::{NetEvent, start};
use chinwag_dht::{BlobHash, Record, RecordKey};
use chinwag_os::clock;
use std::sync::Arc;

async fn node(seed: u8, blobs: Arc<dyn BlobStore>) -> Node {
    let admission = FakeAdmission::of(grant_for(key(seed).id()));
    let mut config = config(seed, admission.clone(), &[TCP]);
    config.blobs = blobs;
    let (network, mut inbox) = start(config).await.unwrap();
    let Some(NetEvent::Listening(addresses)) = inbox.next().await else { panic!("listening comes first") };
    Node { id: key(seed).id(), network, inbox, addresses, admission }
}

/// A dishonest blob store that returns the same blob for every key.
struct WrongBlobStore;

impl BlobStore for WrongBlobStore {
    fn get(&self, _key: &RecordKey) -> Option<Record> {
        Some(Record::blob(*b"a lie", key(1).id(), clock::wall()))
    }

    fn fetch(&self, _hash: BlobHash) {}
}

#[tokio::test]
async fn a_lookup_finds_a_blob_of_a_connected_member() {
    let mut ada = node(1, MemoryBlobStore::with_blobs(&[b"ada's"])).await;
    let mut bob = node(2, MemoryBlobStore::with_blobs(&[b"bob's"])).await;
    let mut eve = node(3, Arc::new(WrongBlobStore)).await;
    connect(&mut ada, &mut bob).await;
    connect(&mut ada, &mut eve).await;

    let found = async |node: &Node, blob: &[u8]| node.network.find_blob(BlobHash::of(blob)).await;
    assert_eq!(found(&ada, b"bob's").await.as_deref(), Some(&b"bob's"[..]));
    assert_eq!(found(&ada, b"ada's").await.as_deref(), Some(&b"ada's"[..]), "a local blob is found");
    assert_eq!(found(&ada, b"missing").await, None, "a blob with the wrong hash is ignored");
    assert_eq!(found(&bob, b"ada's").await.as_deref(), Some(&b"ada's"[..]));
    // Bob has learned eve's address from ada, but a lookup never dials.
    assert_eq!(found(&bob, b"missing").await, None);
    assert!(bob.collect_events_for(300).await.is_empty(), "no peer was dialled");
}
