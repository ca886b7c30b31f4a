//! The DHT's database on a disk that fails.

use super::shared::Shared;
use super::tests::{Running, blob_of};
use super::*;
use crate::store::state::faulty::Faults;
use chinwag_dht::{BatchId, Change};
use std::sync::atomic::Ordering::SeqCst;

/// A store with these records, on a faulty file without a cache.
async fn holding(dir: &Path, kept: Vec<(Id, Change)>) -> (RecordStore, Arc<Faults>) {
    let path = dir.join("records.redb");
    let mut running = Running::start(open(&path).unwrap().store);
    assert!(matches!(running.commit(kept).await, RecordsStored::Persisted(_)));
    running.close();
    let faults = Arc::new(Faults::default());
    let again = faults.clone();
    let db = faults.open(&path).unwrap();
    let store = RecordStore { db: Shared::new(db, Box::new(move || again.open(&path))), commits: 1 };
    (store, faults)
}

/// A reader of a database with these records, on a faulty file.
pub(crate) async fn faulty_reader(dir: &Path, records: Vec<(Id, Change)>) -> (RecordReader, Arc<Faults>) {
    let (store, faults) = holding(dir, records).await;
    (RecordReader { db: store.db }, faults)
}

impl RecordReader {
    /// Runs `work` while the database is locked, as during a reopening.
    pub(crate) fn while_locked<T>(&self, work: impl FnOnce() -> T) -> T {
        self.db.while_locked(work)
    }
}

fn fail_reads(faults: &Faults, reads: usize) {
    faults.reads.store(reads, SeqCst);
}

#[tokio::test]
async fn a_read_that_fails_once_is_made_again_on_a_fresh_database() {
    let dir = tempfile::tempdir().unwrap();
    let letter = blob_of(&[7; 200_000]);
    let (store, faults) = holding(dir.path(), vec![letter.clone()]).await;
    let mut running = Running::start(store);
    fail_reads(&faults, 1);
    assert!(running.load(letter.0).await.unwrap().is_some());
    assert_eq!((faults.reads_left(), faults.opened.load(SeqCst)), (0, 2));
    let more = blob_of(b"the disk takes what comes then");
    assert!(matches!(running.commit(vec![more]).await, RecordsStored::Persisted(_)));
    running.close();
}

#[tokio::test]
async fn a_disk_that_never_reads_is_told_and_heals() {
    let dir = tempfile::tempdir().unwrap();
    let letter = blob_of(&[7; 200_000]);
    let (store, faults) = holding(dir.path(), vec![letter.clone()]).await;
    let mut running = Running::start(store);
    fail_reads(&faults, usize::MAX);
    let why = running.load(letter.0).await.unwrap_err();
    assert!(why.contains("cannot be read"), "{why}");
    fail_reads(&faults, 0);
    assert!(running.load(letter.0).await.unwrap().is_some(), "it is opened again");
    running.close();
}

#[tokio::test]
async fn a_commit_after_anothers_failed_read_is_made_and_the_process_goes_on() {
    let dir = tempfile::tempdir().unwrap();
    let letter = blob_of(&[7; 200_000]);
    let (store, faults) = holding(dir.path(), vec![letter.clone()]).await;
    let mut running = Running::start(store);
    fail_reads(&faults, 1);
    // `try_get` does not reopen, so the database stays in its error state.
    let once = running.storage.reader().try_get(&letter.0).unwrap();
    assert!(once.is_err(), "the only attempt fails");
    let more = blob_of(b"more");
    let stored = running.commit(vec![more.clone()]).await;
    assert!(matches!(stored, RecordsStored::Persisted(BatchId(1))), "{stored:?}");
    assert!(running.load(more.0).await.unwrap().is_some());
    running.close();
    let opened = open(&dir.path().join("records.redb")).unwrap();
    assert_eq!((opened.records.len(), opened.store.commits), (2, 2));
}

#[tokio::test]
async fn a_writer_that_panics_is_noticed() {
    let dir = tempfile::tempdir().unwrap();
    let (store, faults) = holding(dir.path(), vec![]).await;
    let mut running = Running::start(store);
    faults.panics.store(true, SeqCst);
    let stored = running.commit(vec![blob_of(b"x")]).await;
    assert!(matches!(&stored, RecordsStored::Broken(why) if why.contains("contradict")), "{stored:?}");
    faults.panics.store(false, SeqCst);
    running.close();
}

#[tokio::test]
async fn a_commit_on_a_full_disk_fails_cleanly_and_the_next_one_succeeds() {
    let dir = tempfile::tempdir().unwrap();
    let (path, faults) = (dir.path().join("records.redb"), Arc::new(Faults::default()));
    drop(open(&path).unwrap());
    // The reopened database has no faults.
    let mut running = Running::start(RecordStore {
        db: Shared::new(faults.open(&path).unwrap(), opener(&path)),
        commits: 0,
    });
    faults.is_full.store(true, SeqCst);
    let (refused, accepted) = (blob_of(b"refused"), blob_of(b"accepted"));
    assert!(matches!(running.commit(vec![refused.clone()]).await, RecordsStored::Failed(..)));
    assert!(matches!(running.commit(vec![accepted.clone()]).await, RecordsStored::Persisted(_)));
    assert_eq!(running.load(refused.0).await, Ok(None));
    assert!(running.load(accepted.0).await.unwrap().is_some());
    running.close();
}
