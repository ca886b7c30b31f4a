//! The journal after crashes, torn writes, damage and full disks.
//! Dropping a `StateFiles` leaves its files as `kill -9` does.

use super::*;
use crate::database::faulty::{Faults, alter};
use crate::state::tests::{
    NOW, complex_replica, entries, faulty_store, logged, next_result, open, rows, start, temp_store,
};
use crate::state::{StateStorage, StorageEvent, examine, read_replica};
use chinwag_base::Keypair;
use chinwag_gossip::BatchId;
use proptest::prelude::*;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

const ID: u64 = 0x0123_4567_89ab_cdef;

/// Encodes `rows` as journal blocks of two rows each, starting at log position 11.
fn blocks(id: u64, rows: &[Row]) -> Vec<Vec<u8>> {
    let block = |(earlier, rows): (u16, &[Row])| {
        Batch { id, earlier, first: 11 + u64::from(earlier), rows: rows.into() }.to_block()
    };
    (0..).step_by(2).zip(rows.chunks(2)).map(block).collect()
}

fn numbered(rows: &[Row]) -> Log {
    (11..).zip(rows.iter().cloned()).collect()
}

/// Opens the store, appends each row to the journal as its own batch, and drops the store as a crash would.
fn append_and_crash(path: &Path, first: u64, rows: &[Row]) {
    let mut store = open(path, NOW, 1).unwrap().store;
    for (position, row) in (first..).zip(rows.chunks(1)) {
        assert!(store.journal.append(position, row, || {}).unwrap());
    }
}

/// The log that a start would find if the running writer were killed now.
/// The writer must have a `faulty_store`, which takes no lock, because Windows can't copy a locked file.
fn log_after_crash(path: &Path) -> Vec<Row> {
    let (_dir, copy) = temp_store();
    std::fs::copy(path, &copy).unwrap();
    for file in [journal_path, end_mark_path].into_iter().filter(|file| file(path).exists()) {
        std::fs::copy(file(path), file(&copy)).unwrap();
    }
    let opened = open(&copy, NOW, 9).unwrap();
    assert_eq!(opened.lost_rows, []);
    opened.state.rows.into_iter().map(|(_, row)| row).collect()
}

/// Flips a bit in the block of this index. All blocks must have about the same length.
fn damage(path: &Path, index: usize) {
    let len = blocks(ID, &rows(&entries(1)))[0].len();
    let mut bytes = std::fs::read(journal_path(path)).unwrap();
    bytes[index * len + len / 2] ^= 1;
    std::fs::write(journal_path(path), bytes).unwrap();
}

#[test]
fn a_torn_batch_is_read_whole_or_not_at_all() {
    let all = rows(&entries(6));
    let [first, new] = &blocks(ID, &all[..4])[..] else { panic!("two blocks") };
    let drained = blocks(!ID, &all[2..]).remove(1);
    for old in [vec![0; new.len()], drained] {
        for at in 0..=new.len() {
            // Sectors reach the disk in any order.
            for (front, back) in [(new, &old), (&old, new)] {
                let torn = [&front[..at], &back[at..]].concat();
                let content = Content::parse(&[&first[..], &torn].concat(), &[ID]);
                let len = if torn == *new { 4 } else { 2 };
                assert_eq!((content.rows, content.lost), (numbered(&all[..len]), vec![]), "torn at {at}");
            }
        }
    }
}

#[test]
fn a_flipped_bit_loses_only_the_rows_of_its_journal_block() {
    let all = rows(&entries(6));
    let blocks = blocks(ID, &all);
    for index in 0..2 {
        let mut expected = all.clone();
        expected[2 * index..][..2].fill(Row::Lost);
        for at in 0..blocks[index].len() - ALIGN_BYTES {
            let mut blocks = blocks.clone();
            blocks[index][at] ^= 1 << (at % 8);
            let content = Content::parse(&blocks.concat(), &[ID]);
            assert_eq!(content.rows, numbered(&expected), "byte {at} of block {index}");
            assert_eq!(content.lost.len(), 2);
        }
    }
}

proptest! {
    #[test]
    fn parsing_arbitrary_journal_bytes_never_panics(earlier: u8, first in prop_oneof![0..9_u64, u64::MAX - 9..], noise: Vec<u8>) {
        let batch = Batch { id: ID, earlier: earlier.into(), first, rows: vec![Row::TransferCompleted; 3].into() };
        let bytes = [&batch.to_block()[..], &ID.to_le_bytes(), &noise].concat();
        for len in 0..=bytes.len() {
            Content::parse(&bytes[..len], &[ID]);
        }
    }
}

#[test]
fn rows_survive_repeated_crashes_and_a_torn_block_is_overwritten() {
    let (_dir, path) = temp_store();
    let all = entries(6);
    append_and_crash(&path, 1, &rows(&all[..2]));
    let end_mark = read_end_mark(&path);
    append_and_crash(&path, 3, &rows(&all[2..3]));
    // The power fails before the third block's fsync returns.
    damage(&path, 2);
    std::fs::write(end_mark_path(&path), end_mark).unwrap();
    assert_eq!(read_replica(&path).unwrap().len(), 2);
    append_and_crash(&path, 3, &rows(&all[2..]));
    let found = examine(&path).unwrap().unwrap();
    assert_eq!((found.counts.log_rows, found.bad, found.gaps), (6, vec![], vec![]));
    assert_eq!(logged(&open(&path, NOW, 2).unwrap()), all);
}

#[test]
fn a_damaged_block_is_reported_once_and_replaces_nothing() {
    let (_dir, path) = temp_store();
    append_and_crash(&path, 1, &rows(&entries(3)));
    damage(&path, 1);
    assert_eq!(examine(&path).unwrap().unwrap().bad, ["position 2 of the log: the checksum is wrong"]);
    // A process may end before it has loaded the state.
    drop(crate::state::open(&path, NOW, 2).unwrap());
    for reported in [1, 0] {
        let opened = open(&path, NOW, 2).unwrap();
        assert_eq!((opened.lost_rows.len(), logged(&opened).len()), (reported, 2));
        assert_eq!(opened.state.rows[1], (2, Row::Lost));
    }
    assert_eq!(examine(&path).unwrap().unwrap().bad, [""; 0]);
}

#[test]
fn rows_lost_from_a_truncated_or_deleted_journal_are_reported_once() {
    let len = blocks(ID, &rows(&entries(1)))[0].len();
    let keep_one_block = |then: Vec<u8>| {
        move |journal: &Path| {
            let bytes = std::fs::read(journal).unwrap();
            std::fs::write(journal, [&bytes[..len + len / 2], &then].concat()).unwrap();
        }
    };
    let [cut, zeroed, garbled] =
        [vec![], vec![0; JOURNAL_BYTES_MAX / 2], vec![0x5a; 4_096]].map(keep_one_block);
    let deleted = |journal: &Path| std::fs::remove_file(journal).unwrap();
    for (corrupt, left) in [(&deleted as &dyn Fn(&Path), 0), (&cut, 1), (&zeroed, 1), (&garbled, 1)] {
        let (_dir, path) = temp_store();
        append_and_crash(&path, 1, &rows(&entries(4)));
        corrupt(&journal_path(&path));
        assert_eq!(examine(&path).unwrap().unwrap().bad.len(), 4 - left);
        for reported in [4 - left, 0] {
            let opened = open(&path, NOW, 2).unwrap();
            assert_eq!((opened.lost_rows.len(), logged(&opened)), (reported, entries(left as u64)));
        }
    }
}

#[tokio::test]
async fn a_commit_restores_the_rows_of_a_deleted_or_truncated_journal() {
    let cut = |journal: PathBuf| std::fs::write(journal, "");
    for corrupt in [std::fs::remove_file::<PathBuf> as fn(PathBuf) -> io::Result<()>, cut] {
        let (_dir, path) = temp_store();
        let all = rows(&entries(4));
        append_and_crash(&path, 1, &all[..2]);
        let (storage, _thread, mut stored) = start(faulty_store(&path, &Arc::default()));
        corrupt(journal_path(&path)).unwrap();
        for len in 3..=4 {
            storage.commit(BatchId(1), len as u64, all[len - 1..len].to_vec(), Vec::new());
            assert!(matches!(next_result(&mut stored).await, Some(StorageEvent::Persisted(_))));
            assert_eq!(log_after_crash(&path), all[..len]);
        }
    }
}

#[test]
fn no_rows_are_lost_if_one_copy_of_the_journal_id_is_damaged() {
    for name in ID_NAMES {
        let (_dir, path) = temp_store();
        append_and_crash(&path, 1, &rows(&entries(3)));
        alter(&path, |txn| drop(txn.open_table(META).unwrap().insert(name, 0).unwrap()));
        assert_eq!(logged(&open(&path, NOW, 2).unwrap()), entries(3));
    }
}

#[test]
fn a_new_database_ignores_the_journal_of_the_old_one() {
    let (_dir, path) = temp_store();
    append_and_crash(&path, 1, &rows(&entries(3)));
    std::fs::remove_file(&path).unwrap();
    append_and_crash(&path, 1, &rows(&entries(1)));
    assert_eq!(logged(&open(&path, NOW, 2).unwrap()), entries(1));
}

#[tokio::test]
async fn a_commit_takes_one_fsync_until_the_journal_is_full() {
    let (_dir, path) = temp_store();
    let faults = Arc::new(Faults::default());
    let all = rows(&entries(8));
    let mut store = faulty_store(&path, &faults);
    store.journal.capacity = blocks(ID, &all[..1])[0].len() * 7 / 2;
    let (storage, _thread, mut stored) = start(store);
    for (len, row) in (1..).zip(&all) {
        faults.syncs.store(0, SeqCst);
        storage.commit(BatchId(1), len as u64, vec![row.clone()], Vec::new());
        // A commit that goes to the database isn't reported as written.
        if len % 4 != 0 {
            assert!(matches!(stored.recv().await, Some(StorageEvent::Written(_))));
        }
        assert!(matches!(stored.recv().await, Some(StorageEvent::Persisted(_))));
        assert_eq!(faults.syncs.load(SeqCst) == 1, len % 4 != 0, "commit {len}");
        assert_eq!(log_after_crash(&path), all[..len]);
    }
}

#[tokio::test]
async fn the_writes_of_another_member_are_reported_only_after_their_fsync() {
    let (_dir, path) = temp_store();
    let receiver = Keypair::from_secret([2; 32]).id();
    let (report, mut stored) = tokio::sync::mpsc::unbounded_channel();
    let (storage, writer) = StateStorage::new(receiver, report);
    let _thread = writer.start(open(&path, NOW, 1).unwrap().store).unwrap();
    storage.commit(BatchId(1), 1, rows(&entries(1)), Vec::new());
    assert!(matches!(stored.recv().await, Some(StorageEvent::Persisted(_))));
}

#[tokio::test]
async fn a_checkpoint_keeps_the_log_rows_after_its_truncation_position() {
    let (_dir, path) = temp_store();
    let all = rows(&entries(5));
    append_and_crash(&path, 1, &all);
    let (storage, _thread, mut stored) = start(faulty_store(&path, &Arc::default()));
    storage.checkpoint(Box::new(complex_replica().checkpoint()), 2);
    assert!(matches!(stored.recv().await, Some(StorageEvent::Checkpointed)));
    assert_eq!(log_after_crash(&path), all[2..]);
}

#[tokio::test]
async fn a_batch_fails_on_a_full_disk_and_earlier_batches_survive() {
    let (_dir, path) = temp_store();
    let faults = Arc::new(Faults::default());
    let all = rows(&entries(5));
    append_and_crash(&path, 1, &all[..2]);
    let (storage, _thread, mut stored) = start(faulty_store(&path, &faults));
    faults.is_full.store(true, SeqCst);
    storage.commit(BatchId(1), 3, all[3..].to_vec(), Vec::new());
    assert!(matches!(stored.recv().await, Some(StorageEvent::Failed(..))));
    assert_eq!(log_after_crash(&path), all[..2]);
    faults.is_full.store(false, SeqCst);
    storage.commit(BatchId(2), 3, all[2..3].to_vec(), Vec::new());
    assert!(matches!(next_result(&mut stored).await, Some(StorageEvent::Persisted(_))));
    assert_eq!(log_after_crash(&path), all[..3]);
}

#[tokio::test]
async fn a_failed_fsync_ends_the_process_even_on_a_full_disk() {
    let (_dir, path) = temp_store();
    let faults = Arc::new(Faults::default());
    let (storage, _thread, mut stored) = start(faulty_store(&path, &faults));
    faults.is_full_at_sync.store(true, SeqCst);
    storage.commit(BatchId(1), 1, rows(&entries(1)), Vec::new());
    assert!(matches!(stored.recv().await, Some(StorageEvent::Written(_))));
    assert!(matches!(stored.recv().await, Some(StorageEvent::Fatal(_))));
}

/// Thirty rows of 60 kB each: more than the journal's usual size.
fn large_rows() -> Vec<Row> {
    let value = chinwag_base::Value::new(vec![7; 60_000]).unwrap();
    let mut entries = entries(30);
    for entry in &mut entries {
        Arc::make_mut(entry).effect = chinwag_crdt::Effect::Set { value: value.clone() };
    }
    rows(&entries)
}

#[test]
fn large_commits_do_not_wait_for_a_checkpoint_and_survive_a_crash() {
    let (_dir, path) = temp_store();
    let faults = Arc::new(Faults::default());
    let (storage, thread, mut events) = start(faulty_store(&path, &faults));
    let mut next =
        || std::iter::from_fn(|| events.blocking_recv()).find(|it| !matches!(it, StorageEvent::Written(_)));
    let journal_len = || std::fs::metadata(journal_path(&path)).unwrap().len() as usize;
    let all = large_rows();

    let hang = faults.checkpoint_hangs.lock().unwrap();
    // The checkpoint has begun by the time that the commit behind it is reported.
    storage.checkpoint(Box::default(), 0);
    storage.commit(BatchId(1), 1, all[..1].to_vec(), Vec::new());
    assert!(matches!(next(), Some(StorageEvent::Persisted(_))));
    storage.store_confirmed(chinwag_crdt::Clock::new());
    for (first, batch) in (2..).step_by(4).zip(all[1..25].chunks(4)) {
        storage.commit(BatchId(first), first, batch.to_vec(), Vec::new());
        assert!(matches!(next(), Some(StorageEvent::Persisted(_))));
    }
    assert_eq!(journal_len(), 2 * JOURNAL_BYTES_MAX);
    assert!(log_after_crash(&path) == all[..25]);

    drop(hang);
    assert!(matches!(next(), Some(StorageEvent::Checkpointed)));
    storage.commit(BatchId(26), 26, all[25..].to_vec(), Vec::new());
    assert!(matches!(next(), Some(StorageEvent::Persisted(_))));
    assert_eq!(journal_len(), JOURNAL_BYTES_MAX);
    assert!(log_after_crash(&path) == all);
    drop(storage);
    thread.join().unwrap();
}

#[test]
fn a_grown_journal_is_read_at_each_start_and_a_full_disk_only_stops_its_growth() {
    let (_dir, path) = temp_store();
    let faults = Arc::new(Faults::default());
    let all = large_rows();
    let mut store = open(&path, NOW, 1).unwrap().store;
    store.journal = store.journal.with_faults(&faults);
    store.journal.set_may_grow(true);
    faults.is_full.store(true, SeqCst);
    assert!(!store.journal.append(1, &all[..29], || panic!("nothing is written")).unwrap());
    faults.is_full.store(false, SeqCst);
    assert!(store.journal.append(1, &all[..29], || {}).unwrap());
    drop(store);

    for _ in 0..2 {
        let opened = open(&path, NOW, 2).unwrap();
        assert!(opened.state.rows.iter().map(|(_, row)| row).eq(&all[..29]) && opened.lost_rows.is_empty());
    }
}
