use super::*;
use chinwag_base::{DiskErrorKind, NodeId};
use chinwag_dht::IndexEntry;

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

/// A disk with one blob. Its immediate reads have the results in `script`, until that has ended.
struct ScriptedDisk {
    blob: StoredRecord,
    script: Mutex<VecDeque<Option<RecordRead>>>,
}

impl ReadRecords for ScriptedDisk {
    fn get(&self, id: &Id) -> RecordRead {
        Ok(Some(self.blob.clone()).filter(|(entry, _)| entry.key.id() == *id))
    }

    fn try_get(&self, id: &Id) -> Option<RecordRead> {
        lock(&self.script).pop_front().unwrap_or_else(|| Some(self.get(id)))
    }
}

fn store_with_blob(
    script: impl FnOnce(&StoredRecord) -> Vec<Option<RecordRead>>,
) -> (OverlayBlobStore, RecordKey) {
    let record = Record::blob(b"held".to_vec(), NodeId::from_bytes([1; 32]), clock::wall());
    let blob = IndexEntry::of(record.validate(clock::wall()).unwrap());
    let key = blob.0.key.clone();
    let disk = ScriptedDisk { script: Mutex::new(script(&blob).into()), blob };
    (OverlayBlobStore::new(disk, &mpsc::channel(1).0), key)
}

#[tokio::test]
async fn a_blob_that_was_read_is_cached() {
    let (store, key) = store_with_blob(|blob| vec![Some(Ok(Some(blob.clone()))), None]);
    assert!(store.get(&key).is_some() && store.get(&key).is_some());
}

#[tokio::test]
async fn a_read_that_fails_or_would_block_is_repeated_in_the_background() {
    for result in [None, Some(Err(DiskError::new(DiskErrorKind::Other, "input/output error")))] {
        let (store, key) = store_with_blob(|_| vec![result; 1_000]);
        assert!(store.get(&key).is_none());
        assert!(is_found_eventually(&store, &key).await);
    }
}

#[tokio::test]
async fn disk_reads_are_limited_per_second() {
    let (store, key) = store_with_blob(|_| Vec::new());
    let began = std::time::Instant::now();
    for n in 0u32..KAD_READS_PER_SECOND_MAX {
        assert!(store.get(&RecordKey::Blob(BlobHash::of(&n.to_be_bytes()))).is_none());
    }
    let first = store.get(&key);
    // On a slow machine the limit may have been reset.
    assert!(first.is_none() || began.elapsed() >= Duration::from_secs(1));
    assert!(is_found_eventually(&store, &key).await);
}
