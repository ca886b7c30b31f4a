//! Recovery of the DHT's database after restarts and damage.

use super::*;
use crate::database::faulty::alter;
use chinwag_base::{Generation, NodeId, ReplicaId, Value, WallTime};
use chinwag_crdt::{Dot, Hlc};
use chinwag_dht::{BatchId, Cell, Change, Edit, LoadId, Record, RecordKey};
use std::sync::Arc;
use std::thread::JoinHandle;
use tokio::sync::mpsc::{self, UnboundedReceiver};

const NOW: WallTime = WallTime::from_unix_ms(1_800_000_000_000);
const ADA: NodeId = NodeId::from_bytes([1; 32]);

fn put(record: Record) -> (Id, Change) {
    let (entry, blob) = IndexEntry::of(record.validate(NOW).unwrap());
    (entry.key.id(), Change::Write { entry: Arc::new(entry), blob })
}

pub(super) fn blob_of(bytes: &[u8]) -> (Id, Change) {
    put(Record::blob(bytes.to_vec(), ADA, NOW))
}

fn cell(key: &str, value: &str) -> (Id, Change) {
    let replica = ReplicaId { node: ADA, generation: Generation::new(1) };
    let edit = Edit::Set(Value::new(value.as_bytes()).unwrap());
    let cell = Cell::new().plan(&edit, Dot { replica, counter: 1 }, Hlc::ZERO, None).unwrap();
    put(Record::cell(key.parse().unwrap(), cell, NOW))
}

pub(super) struct Harness {
    pub(super) storage: RecordStorage,
    stored: UnboundedReceiver<RecordStorageEvent>,
    threads: [JoinHandle<()>; 2],
    batch: u64,
}

impl Harness {
    pub(super) fn start(store: RecordFiles) -> Self {
        let (report, stored) = mpsc::unbounded_channel();
        let (storage, threads) =
            RecordStorage::start(store, chinwag_base::NodeId::from_bytes([0; 32]), report).unwrap();
        Harness { storage, stored, threads, batch: 0 }
    }

    pub(super) async fn commit(&mut self, changes: Vec<(Id, Change)>) -> RecordStorageEvent {
        self.batch += 1;
        self.storage.commit(BatchId(self.batch), changes);
        self.next_result().await
    }

    async fn next_result(&mut self) -> RecordStorageEvent {
        loop {
            match self.stored.recv().await.unwrap() {
                RecordStorageEvent::Space(_) | RecordStorageEvent::BlobDisk(_) => {}
                result => return result,
            }
        }
    }

    pub(super) async fn load(&mut self, id: Id) -> Result<Option<Blob>, DiskError> {
        self.storage.load(LoadId(7), id);
        match self.next_result().await {
            RecordStorageEvent::Loaded(LoadId(7), blob) => blob,
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn close(self) {
        self.storage.close();
        self.threads.into_iter().for_each(|thread| thread.join().unwrap());
    }
}

#[tokio::test]
async fn commits_and_deletions_survive_reopening() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("records.redb");
    let opened = open(&path).unwrap();
    assert!(opened.records.is_empty());
    let mut harness = Harness::start(opened.store);

    let hello = blob_of(b"hello");
    let large = blob_of(&[7; 200_000]);
    let name = cell("app/name", "chinwag");
    let stored = harness.commit(vec![hello.clone(), large.clone(), name.clone()]).await;
    assert!(matches!(stored, RecordStorageEvent::Persisted(BatchId(1))), "{stored:?}");
    assert_eq!(harness.load(large.0).await.unwrap().as_deref(), Some(&[7; 200_000][..]));
    assert_eq!(harness.load(name.0).await, Ok(None), "a cell has no bytes beside its row");

    let reader = harness.storage.reader();
    let (entry, blob) = reader.get(&hello.0).unwrap().unwrap();
    assert_eq!((entry.key.id(), blob.as_deref()), (hello.0, Some(&b"hello"[..])));
    assert_eq!(reader.get(&name.0).unwrap().unwrap().1, None);

    harness.commit(vec![(large.0, Change::Delete)]).await;
    assert_eq!(harness.load(large.0).await, Ok(None));
    assert_eq!(reader.get(&large.0), Ok(None));
    harness.close();

    // The file can be opened again although a reader still exists, as one may in a client's request.
    let opened = open(&path).unwrap();
    assert!(reader.get(&hello.0).is_err());
    let mut keys: Vec<RecordKey> = opened.records.iter().map(|entry| entry.key.clone()).collect();
    keys.sort();
    assert_eq!(keys.iter().map(RecordKey::id).collect::<Vec<_>>(), [hello.0, name.0]);
    assert_eq!(opened.store.commits, 2);
}

#[tokio::test]
async fn an_index_with_a_bad_row_is_replaced_by_its_other_rows_and_the_blob_is_kept() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("records.redb");
    let mut harness = Harness::start(open(&path).unwrap().store);
    let hello = blob_of(b"hello");
    let name = cell("a", "1");
    let other = cell("b", "2");
    harness.commit(vec![hello.clone(), name.clone(), other.clone()]).await;
    harness.close();

    alter(&path, |txn| {
        let mut index = txn.open_table(INDEX).unwrap();
        let mut row = index.get(hello.0.as_bytes().as_slice()).unwrap().unwrap().value().to_vec();
        let last = row.len() - 1;
        row[last] ^= 1;
        index.insert(hello.0.as_bytes().as_slice(), row.as_slice()).unwrap();
    });

    let damaged = std::fs::read(&path).unwrap();
    let error = open(&path).unwrap_err();
    assert_eq!(
        (error.kind, &error.because[..]),
        (ErrorKind::Damaged, &["the checksum is wrong".to_owned()][..])
    );

    let aside = salvage(&path).unwrap();
    assert!(std::fs::read(aside).unwrap() == damaged, "the damaged index was written");
    let opened = open(&path).unwrap();
    assert_eq!(opened.records.len(), 2);
    let mut harness = Harness::start(opened.store);
    assert_eq!(harness.load(hello.0).await.unwrap().as_deref(), Some(&b"hello"[..]));
    harness.close();

    alter(&path, |txn| {
        let mut index = txn.open_table(INDEX).unwrap();
        let row = index.get(name.0.as_bytes().as_slice()).unwrap().unwrap().value().to_vec();
        index.insert(other.0.as_bytes().as_slice(), row.as_slice()).unwrap();
    });
    let error = open(&path).unwrap_err();
    assert_eq!(error.kind, ErrorKind::Damaged, "a page that is out of order needs a new index: {error}");
}

#[tokio::test]
async fn a_start_removes_interrupted_files_and_rows_without_files() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("records.redb");
    let files = BlobFiles::beside(&path);
    let mut harness = Harness::start(open(&path).unwrap().store);
    // More blobs than are synced at a time.
    let blobs: Vec<_> = (0..20).map(|n| blob_of(&[n])).collect();
    harness.commit(blobs.clone()).await;
    harness.close();

    files.remove(&blobs[0].0);
    files.write(&[(blob_of(b"interrupted").0, &Blob::from(*b"inter"), false)], &mut Vec::new()).unwrap();
    std::fs::write(files.dir().join("notes.txt"), "not ours").unwrap();

    let opened = open(&path).unwrap();
    assert_eq!((opened.records.len(), opened.lost_blobs), (19, 1));
    assert_eq!(files.ids().unwrap(), blobs[1..].iter().map(|(id, _)| *id).collect::<BTreeSet<_>>());
    assert!(files.dir().join("notes.txt").exists());
    drop(opened);
    assert_eq!(open(&path).unwrap().lost_blobs, 0, "a loss is reported once");

    files.mark_for_removal(&[blobs[1].0]).unwrap();
    std::fs::remove_file(&path).unwrap();
    for _ in 0..2 {
        let opened = open(&path).unwrap();
        assert_eq!((opened.records.len(), opened.unindexed.len()), (0, 19), "a lost index deletes nothing");
    }
}

#[tokio::test]
async fn the_blobs_of_an_absent_disk_are_lost_only_once_it_is_given_up() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("records.redb");
    let files = BlobFiles::beside(&path);
    let mut harness = Harness::start(open(&path).unwrap().store);
    harness.commit(vec![blob_of(b"only copy")]).await;
    harness.close();

    std::fs::rename(files.dir(), dir.path().join("unmounted")).unwrap();
    let opened = open(&path).unwrap();
    assert_eq!((opened.records.len(), opened.lost_blobs), (1, 0));
    drop(opened);

    give_up_disk(&path).unwrap();
    assert_eq!(open(&path).unwrap().records, []);

    std::fs::remove_dir_all(files.dir()).unwrap();
    std::fs::rename(dir.path().join("unmounted"), files.dir()).unwrap();
    let Opened { store, records, lost, unindexed, .. } = open(&path).unwrap();
    assert_eq!((records.len(), lost.len(), unindexed.len()), (0, 1, 0), "the DHT must check the hash first");

    let mut harness = Harness::start(store);
    let entry = Arc::new(lost[0].clone());
    harness.commit(vec![(entry.key.id(), Change::Write { entry, blob: None })]).await;
    harness.close();
    let opened = open(&path).unwrap();
    assert_eq!((opened.records.len(), opened.lost.len(), files.ids().unwrap().len()), (1, 0, 1));
}

#[tokio::test]
async fn a_file_that_an_older_index_lacks_is_kept_even_if_its_adoption_is_interrupted() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("records.redb");
    let backup = dir.path().join("backup");
    drop(open(&path).unwrap());
    std::fs::copy(&path, &backup).unwrap();
    let mut harness = Harness::start(open(&path).unwrap().store);
    let blob = blob_of(b"later");
    harness.commit(vec![blob.clone()]).await;
    harness.close();
    std::fs::copy(&backup, &path).unwrap();
    assert_eq!(open(&path).unwrap().unindexed, [(blob.0, 5)].into());
    BlobFiles::beside(&path).write(&[(blob.0, &Blob::from(*b"later"), false)], &mut Vec::new()).unwrap();
    assert_eq!(open(&path).unwrap().unindexed, [(blob.0, 5)].into());
}

#[tokio::test]
async fn a_start_completes_an_interrupted_deletion_only_if_it_was_committed() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("records.redb");
    let files = BlobFiles::beside(&path);
    let mut harness = Harness::start(open(&path).unwrap().store);
    let blobs: Vec<_> = (0..40).map(|n| blob_of(&[n])).collect();
    harness.commit(blobs.clone()).await;
    harness.close();
    let ids: Vec<Id> = blobs.iter().map(|(id, _)| *id).collect();
    files.mark_for_removal(&ids).unwrap();
    alter(&path, |txn| {
        let mut index = txn.open_table(INDEX).unwrap();
        ids[1..].iter().for_each(|id| drop(index.remove(id.as_bytes().as_slice()).unwrap()));
    });
    let opened = open(&path).unwrap();
    assert_eq!((opened.records.len(), opened.unindexed.len()), (1, 0));
    assert_eq!(files.ids().unwrap(), [ids[0]].into());
    assert_eq!(files.dir().read_dir().unwrap().count(), 1, "no marker is left");
}

#[tokio::test]
async fn a_repeated_write_replaces_a_damaged_file_and_leaves_an_intact_one_alone() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("records.redb");
    let files = BlobFiles::beside(&path);
    let mut harness = Harness::start(open(&path).unwrap().store);
    let intact = blob_of(b"intact");
    let damaged = blob_of(b"damaged");
    harness.commit(vec![intact.clone(), damaged.clone()]).await;
    std::fs::write(files.path(&damaged.0), "damaged, and longer").unwrap();
    let mut created = Vec::new();
    let blobs = [Blob::from(*b"intact"), Blob::from(*b"damaged")];
    files.write(&[(intact.0, &blobs[0], false), (damaged.0, &blobs[1], false)], &mut created).unwrap();
    assert_eq!(created, [damaged.0]);
    assert_eq!([intact.0, damaged.0].map(|id| files.read(&id).unwrap().unwrap()), blobs);
    harness.close();
}

#[tokio::test]
async fn a_batch_with_an_unwritable_blob_fails_and_leaves_no_file() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("records.redb");
    let files = BlobFiles::beside(&path);
    let mut harness = Harness::start(open(&path).unwrap().store);
    let first = blob_of(b"first");
    let second = blob_of(b"second");
    std::fs::create_dir_all(files.path(&second.0)).unwrap();
    let result = harness.commit(vec![first.clone(), second]).await;
    assert!(matches!(result, RecordStorageEvent::Failed(..)), "{result:?}");
    assert_eq!((harness.storage.reader().get(&first.0), files.path(&first.0).exists()), (Ok(None), false));
    harness.close();
}

/// Like a new file on some FUSE file systems, a file of the kernel reports a length of 0.
#[cfg(target_os = "linux")]
#[test]
fn a_blob_is_read_to_its_end_whatever_length_its_file_reports() {
    let dir = tempfile::tempdir().unwrap();
    let files = BlobFiles::beside(&dir.path().join("records.redb"));
    let bytes = std::fs::read("/proc/version").unwrap();
    let (id, _) = blob_of(&bytes);
    files.create_dir().unwrap();
    std::os::unix::fs::symlink("/proc/version", files.path(&id)).unwrap();
    assert_eq!(files.path(&id).metadata().unwrap().len(), 0);
    assert_eq!(files.read(&id).unwrap(), Some(Blob::new(bytes)));
}

#[test]
fn other_formats_and_foreign_files_are_refused_and_unchanged() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("records.redb");
    drop(open(&path).unwrap());
    alter(&path, |txn| {
        txn.open_table(META).unwrap().insert("format", FORMAT + 1).unwrap();
    });
    let error = open(&path).unwrap_err();
    assert!(error.message.contains("newer chinwag") && error.message.contains("records.redb"), "{error}");
    alter(&path, |txn| {
        txn.open_table(META).unwrap().insert("format", FORMAT - 1).unwrap();
    });
    let before = std::fs::read(&path).unwrap();
    assert!(open(&path).unwrap_err().message.contains("older chinwag"));
    assert!(std::fs::read(&path).unwrap() == before);

    let large = b"somebody's letter".repeat(500);
    std::fs::write(&path, &large).unwrap();
    let error = open(&path).unwrap_err();
    assert_eq!(error.kind, ErrorKind::Damaged, "{error}");
    assert_eq!(std::fs::read(&path).unwrap(), large);
}

#[tokio::test]
async fn a_blob_keeps_its_row_while_its_directory_refuses_the_deletion() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("records.redb");
    let mut harness = Harness::start(open(&path).unwrap().store);
    let (id, write) = blob_of(b"purged");
    harness.commit(vec![(id, write)]).await;
    // Permissions would not stop root, but a directory in the place of the marker does.
    let marker = BlobFiles::beside(&path).path(&id).with_extension("pending");
    std::fs::create_dir(&marker).unwrap();
    assert!(matches!(harness.commit(vec![(id, Change::Delete)]).await, RecordStorageEvent::Failed(..)));
    assert!(harness.storage.reader().get(&id).unwrap().is_some());
    std::fs::remove_dir(&marker).unwrap();
    assert!(matches!(harness.commit(vec![(id, Change::Delete)]).await, RecordStorageEvent::Persisted(_)));
    assert_eq!(harness.load(id).await, Ok(None));
    harness.close();
}

/// Uses a small tmpfs, because `RLIMIT_FSIZE` would kill the process with a signal.
#[tokio::test]
#[ignore = "needs root"]
async fn as_root_commits_resume_after_space_is_freed_on_a_real_file_system() {
    let dir = tempfile::tempdir().unwrap();
    let small = dir.path().join("small");
    std::fs::create_dir(&small).unwrap();
    let mount = std::process::Command::new("mount")
        .args(["-t", "tmpfs", "-o", "size=4m,mode=0700", "tmpfs"])
        .arg(&small)
        .output()
        .unwrap();
    assert!(mount.status.success(), "{mount:?}");

    let path = small.join("records.redb");
    let mut harness = Harness::start(open(&path).unwrap().store);
    let filler = small.join("filler");
    std::fs::write(&filler, vec![0; 2 * 1024 * 1024]).unwrap();

    // The disk fills up in the middle of this batch.
    let large_batch = (100..120).map(|byte| blob_of(&vec![byte; 500_000])).collect();
    assert!(matches!(harness.commit(large_batch).await, RecordStorageEvent::Failed(..)));
    assert_eq!(std::fs::read_dir(small.join("blobs")).unwrap().count(), 0);

    let mut committed = Vec::new();
    let why = loop {
        let change = blob_of(&vec![committed.len() as u8; 200_000]);
        match harness.commit(vec![change.clone()]).await {
            RecordStorageEvent::Persisted(_) => committed.push(change.0),
            RecordStorageEvent::Failed(_, why) => break why,
            other => panic!("{other:?}"),
        }
        assert!(committed.len() < 100, "the disk is never full");
    };
    assert!(why.to_string().contains("space"), "{why}");
    assert!(harness.load(committed[0]).await.unwrap().is_some(), "it reads");

    std::fs::remove_file(&filler).unwrap();
    let more = blob_of(b"there is room again");
    assert!(matches!(harness.commit(vec![more.clone()]).await, RecordStorageEvent::Persisted(_)));
    harness.close();

    let opened = open(&path).unwrap();
    let ids: Vec<Id> = opened.records.iter().map(|entry| entry.key.id()).collect();
    assert_eq!(ids.len(), committed.len() + 1);
    assert!(committed.iter().chain([&more.0]).all(|id| ids.contains(id)));
    drop(opened);
    assert!(std::process::Command::new("umount").arg(&small).status().unwrap().success());
}

/// Changes the bytes of one blob, removes those of another, and then damages an index row.
#[tokio::test]
async fn examine_reports_damaged_rows_and_blobs_without_changing_them() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("records.redb");
    assert_eq!(examine(&path, true).unwrap(), None);

    let mut harness = Harness::start(open(&path).unwrap().store);
    let blobs = [blob_of(b"hello"), blob_of(b"letter"), blob_of(b"picture")];
    harness.commit(blobs.iter().cloned().chain([cell("a", "1")]).collect()).await;
    let clean = harness.storage.reader().examine(true).unwrap();
    assert_eq!(
        (clean.counts.rows, clean.counts.blobs, clean.counts.blobs_read, clean.bad.len()),
        (4, 3, true, 0)
    );
    harness.close();
    assert_eq!(examine(&path, true).unwrap(), Some(clean));

    let files = BlobFiles::beside(&path);
    std::fs::write(files.path(&blobs[0].0), "hallo").unwrap();
    files.remove(&blobs[1].0);
    let quick = examine(&path, false).unwrap().unwrap();
    assert_eq!((quick.counts.rows, quick.counts.blobs_read), (4, false));
    let has = |found: &ExaminedRecords, what: &str| found.bad.iter().any(|bad| bad.contains(what));
    assert!(has(&quick, "its bytes are missing"), "{quick:?}");
    assert_eq!(quick.bad.len(), 1, "only the full check finds changed bytes");

    let whole = examine(&path, true).unwrap().unwrap();
    assert!(has(&whole, "do not match its hash") && whole.bad.len() == 2, "{whole:?}");
    assert_eq!(examine(&path, false).unwrap().unwrap().bad, whole.bad, "known damage is reported again");
    assert_eq!(examine(&path, true).unwrap(), Some(whole), "nothing was set aside");

    alter(&path, |txn| {
        let mut index = txn.open_table(INDEX).unwrap();
        let id = cell("a", "1").0;
        let mut row = index.get(id.as_bytes().as_slice()).unwrap().unwrap().value().to_vec();
        row[5] ^= 1;
        index.insert(id.as_bytes().as_slice(), row.as_slice()).unwrap();
    });
    let before = std::fs::read(&path).unwrap();
    assert_eq!(examine(&path, false).unwrap_err().because, ["the checksum is wrong"]);
    assert!(std::fs::read(&path).unwrap() == before);
}

#[test]
fn a_damaged_file_takes_no_pin_after_a_restart_until_it_is_written_again() {
    let dir = tempfile::tempdir().unwrap();
    let start = || BlobFiles::beside(&dir.path().join("records"));
    let id = blob_of(b"hello").0;
    start().create_dir().unwrap();
    std::fs::write(start().path(&id), "hallo").unwrap();
    start().read(&id).unwrap();
    assert_eq!(start().intact_len(&id), None);
    start().write(&[(id, &Blob::from(*b"hello"), false)], &mut Vec::new()).unwrap();
    assert_eq!(start().intact_len(&id), Some(5));
}

#[tokio::test]
async fn a_start_reports_a_damaged_file_until_a_read_finds_it_intact() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("records.redb");
    let files = BlobFiles::beside(&path);
    let (id, change) = blob_of(b"hello");
    let mut harness = Harness::start(open(&path).unwrap().store);
    harness.commit(vec![(id, change), blob_of(b"other")]).await;
    std::fs::write(files.path(&id), "hallo").unwrap();
    harness.load(id).await.unwrap();
    harness.close();

    let mut harness = Harness::start(open(&path).unwrap().store);
    let first = harness.next_result().await;
    assert!(matches!(&first, RecordStorageEvent::MarkedAsDamaged(ids) if *ids == [id]), "{first:?}");
    // As after a fault of the cable, the bytes are right and the mark is still there.
    let mark = files.path(&id).metadata().unwrap().modified().unwrap();
    std::fs::write(files.path(&id), "hello").unwrap();
    std::fs::File::options().write(true).open(files.path(&id)).unwrap().set_modified(mark).unwrap();
    assert!(files.is_marked_as_damaged(&id));
    harness.load(id).await.unwrap();
    assert!(!files.is_marked_as_damaged(&id));
    harness.close();
}
