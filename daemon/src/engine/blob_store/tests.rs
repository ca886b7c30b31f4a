use super::OverlayBlobStore;
use crate::net::kad::BlobStore as _;
use crate::store::dht::failing::faulty_reader;
use chinwag_base::NodeId;
use chinwag_base::limits::KAD_READS_PER_SECOND_MAX;
use chinwag_dht::{BlobHash, Change, Id, IndexEntry, Record, RecordKey};
use chinwag_os::clock;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;
use tokio::sync::mpsc;

/// Whether `get` finds the key within a few seconds of retries.
async fn is_found_eventually(store: &OverlayBlobStore, key: &RecordKey) -> bool {
    for _ in 0..500 {
        if store.get(key).is_some() {
            return true;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    false
}

fn unexpired_blob(bytes: &[u8]) -> (RecordKey, (Id, Change)) {
    let record = Record::blob(bytes.to_vec(), NodeId::from_bytes([1; 32]), clock::wall());
    let (entry, blob) = IndexEntry::of(record.validate(clock::wall()).unwrap());
    let key = entry.key.clone();
    (key.clone(), (key.id(), Change::Write { entry: Arc::new(entry), blob }))
}

#[tokio::test]
async fn a_blob_get_never_blocks_and_retries_a_failed_read_in_the_background() {
    let dir = tempfile::tempdir().unwrap();
    let blobs = [unexpired_blob(&[1; 100_000]), unexpired_blob(&[2; 100_000]), unexpired_blob(&[3; 100_000])];
    let records = blobs.iter().map(|(_, change)| change.clone()).collect();
    let (reader, faults) = faulty_reader(dir.path(), records).await;
    let (commands, _queue) = mpsc::channel(1);
    let store = OverlayBlobStore::new(reader.clone(), &commands);
    assert!(store.get(&blobs[0].0).is_some(), "the first call reads it");
    assert!(reader.while_locked(|| store.get(&blobs[0].0)).is_some(), "then it is cached");

    assert!(reader.while_locked(|| store.get(&blobs[1].0)).is_none(), "a locked database is a miss");
    assert!(is_found_eventually(&store, &blobs[1].0).await, "a later call finds it");

    faults.reads.store(1, SeqCst);
    assert!(store.get(&blobs[2].0).is_none(), "the first attempt fails");
    assert!(is_found_eventually(&store, &blobs[2].0).await, "and is retried in the background");
}

#[tokio::test]
async fn disk_reads_are_limited_per_second() {
    let dir = tempfile::tempdir().unwrap();
    let (key, change) = unexpired_blob(b"held");
    let (reader, _) = faulty_reader(dir.path(), vec![change]).await;
    let (commands, _queue) = mpsc::channel(1);
    let store = OverlayBlobStore::new(reader, &commands);
    let began = std::time::Instant::now();
    for n in 0u32..KAD_READS_PER_SECOND_MAX {
        assert!(store.get(&RecordKey::Blob(BlobHash::of(&n.to_be_bytes()))).is_none());
    }
    let first = store.get(&key);
    // On a slow machine the limit may have been reset.
    assert!(first.is_none() || began.elapsed() >= Duration::from_secs(1));
    assert!(is_found_eventually(&store, &key).await);
}
