//! Tests of the DHT's database on a disk that fails.

use super::shared::SharedDatabase;
use super::tests::{Harness, blob_of};
use super::*;
use crate::database::faulty::{Faults, set_room_to_open};
use chinwag_dht::{BatchId, Change};
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

/// A store with these records, on a faulty file without a cache.
async fn faulty_store(dir: &Path, records: Vec<(Id, Change)>) -> (RecordFiles, Arc<Faults>) {
    let path = dir.join("records.redb");
    let mut harness = Harness::start(open(&path).unwrap().store);
    assert!(matches!(harness.commit(records).await, RecordStorageEvent::Persisted(_)));
    harness.close();
    let faults = Arc::new(Faults::default());
    let again = faults.clone();
    let db = faults.open(&path).unwrap();
    let files = BlobFiles::beside(&path);
    let reopened = path.clone();
    let db = SharedDatabase::new(
        db,
        &path,
        Box::new(move || again.open(&reopened).map(Into::into).map_err(crate::disk::other)),
    );
    (RecordFiles { db, path, commits: 1, files, witness: Default::default() }, faults)
}

#[tokio::test]
async fn an_immediate_read_does_not_wait_for_a_reopening() {
    let dir = tempfile::tempdir().unwrap();
    let blob = blob_of(b"held");
    let reader = faulty_store(dir.path(), vec![blob.clone()]).await.0.reader();
    assert!(reader.db.while_locked(|| reader.try_get(&blob.0)).is_none());
    assert!(matches!(reader.try_get(&blob.0), Some(Ok(Some(_)))));
}

fn fail_reads(faults: &Faults, reads: usize) {
    faults.reads.store(reads, SeqCst);
}

#[tokio::test]
async fn a_failed_read_is_retried_on_a_reopened_database() {
    let dir = tempfile::tempdir().unwrap();
    let large = blob_of(&[7; 200_000]);
    let (store, faults) = faulty_store(dir.path(), vec![large.clone()]).await;
    let mut harness = Harness::start(store);
    fail_reads(&faults, 1);
    assert!(harness.storage.reader().get(&large.0).unwrap().is_some());
    assert_eq!((faults.reads_left(), faults.opened.load(SeqCst)), (0, 2));
    let more = blob_of(b"the disk takes what comes then");
    assert!(matches!(harness.commit(vec![more]).await, RecordStorageEvent::Persisted(_)));
    harness.close();
}

#[tokio::test]
async fn a_persistent_read_error_is_reported_until_the_disk_recovers() {
    let dir = tempfile::tempdir().unwrap();
    let large = blob_of(&[7; 200_000]);
    let (store, faults) = faulty_store(dir.path(), vec![large.clone()]).await;
    let harness = Harness::start(store);
    fail_reads(&faults, usize::MAX);
    let why = harness.storage.reader().get(&large.0).unwrap_err();
    assert!(why.to_string().contains("cannot be read"), "{why}");
    fail_reads(&faults, 0);
    assert!(harness.storage.reader().get(&large.0).unwrap().is_some(), "it is opened again");
    harness.close();
}

#[tokio::test]
async fn a_commit_succeeds_after_a_reader_has_failed() {
    let dir = tempfile::tempdir().unwrap();
    let large = blob_of(&[7; 200_000]);
    let (store, faults) = faulty_store(dir.path(), vec![large.clone()]).await;
    let mut harness = Harness::start(store);
    fail_reads(&faults, 1);
    // `try_get` does not reopen, so the database stays in its error state.
    let once = harness.storage.reader().try_get(&large.0).unwrap();
    assert!(once.is_err(), "the only attempt fails");
    let more = blob_of(b"more");
    let stored = harness.commit(vec![more.clone()]).await;
    assert!(matches!(stored, RecordStorageEvent::Persisted(BatchId(1))), "{stored:?}");
    assert!(harness.load(more.0).await.unwrap().is_some());
    harness.close();
    let opened = open(&dir.path().join("records.redb")).unwrap();
    assert_eq!((opened.records.len(), opened.store.commits), (2, 2));
}

#[tokio::test]
async fn a_panic_in_the_writer_is_reported_as_fatal() {
    let dir = tempfile::tempdir().unwrap();
    let (store, faults) = faulty_store(dir.path(), vec![]).await;
    let mut harness = Harness::start(store);
    faults.panics.store(true, SeqCst);
    let stored = harness.commit(vec![blob_of(b"x")]).await;
    let RecordStorageEvent::Fatal(why) = stored else { panic!("{stored:?}") };
    assert!(why.to_string().contains("inconsistent") && why.to_string().contains("records.redb"), "{why}");
    faults.panics.store(false, SeqCst);
    harness.close();
}

#[tokio::test]
async fn a_commit_on_a_full_disk_fails_cleanly_and_the_next_one_succeeds() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("records.redb");
    let faults = Arc::new(Faults::default());
    drop(open(&path).unwrap());
    // The reopened database has no faults.
    let mut harness = Harness::start(RecordFiles {
        db: SharedDatabase::new(faults.open(&path).unwrap(), &path, opener(&path)),
        path: path.clone(),
        witness: Default::default(),
        commits: 0,
        files: BlobFiles::beside(&path),
    });
    faults.is_full.store(true, SeqCst);
    let refused = blob_of(b"refused");
    let accepted = blob_of(b"accepted");
    assert!(matches!(harness.commit(vec![refused.clone()]).await, RecordStorageEvent::Failed(..)));
    assert!(matches!(harness.commit(vec![accepted.clone()]).await, RecordStorageEvent::Persisted(_)));
    assert_eq!(harness.load(refused.0).await, Ok(None));
    assert!(harness.load(accepted.0).await.unwrap().is_some());
    harness.close();
}

#[tokio::test]
async fn a_writer_that_ends_before_its_commit_has_marked_the_files_of_its_batch() {
    let dir = tempfile::tempdir().unwrap();
    let old = blob_of(b"old");
    let new = blob_of(b"new");
    let (store, faults) = faulty_store(dir.path(), vec![old.clone()]).await;
    let mut harness = Harness::start(store);
    faults.panics.store(true, SeqCst);
    harness.commit(vec![(old.0, Change::Delete), new.clone()]).await;
    faults.panics.store(false, SeqCst);
    harness.close();
    assert!([old.0, new.0].iter().all(|id| dir.path().join(format!("blobs/{id}.pending")).exists()));
}

#[tokio::test]
async fn a_database_without_room_to_open_is_read_and_takes_commits_once_it_has_some() {
    let dir = tempfile::tempdir().unwrap();
    let old = blob_of(b"old");
    let (mut store, faults) = faulty_store(dir.path(), vec![old.clone()]).await;
    let path = store.path.clone();
    store.db.close();
    store.db = SharedDatabase::new(faults.open(&path).unwrap(), &path, opener(&path));
    let mut harness = Harness::start(store);

    faults.is_full.store(true, SeqCst);
    set_room_to_open(&path, false);
    for _ in 0..2 {
        assert!(matches!(harness.commit(vec![blob_of(b"refused")]).await, RecordStorageEvent::Failed(..)));
        assert!(harness.storage.reader().get(&old.0).unwrap().is_some());
    }

    set_room_to_open(&path, true);
    assert!(matches!(harness.commit(vec![blob_of(b"accepted")]).await, RecordStorageEvent::Persisted(_)));
    harness.close();
    assert_eq!(open(&path).unwrap().records.len(), 2);
}
