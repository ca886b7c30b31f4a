//! Recovery of the store after restarts and disk errors.

mod damage;

use super::*;
use crate::database::faulty::{Faults, alter};
use crate::error::ErrorKind;
use chinwag_base::auth::invite::Secret;
use chinwag_base::limits::{CLOCK_REPLICAS_MAX, COMMIT_STUCK_MS};
use chinwag_base::{Digest, Keypair, NodeId, OverlayId, ReplicaId, Role};
use chinwag_crdt::{
    Checkpoint, Clock, Cursor, Dot, Entry, Extent, Op, Replica, Row as LogRow, Signer, Slice, TransferContext,
};
use chinwag_gossip::{BatchId, MemoryStore};
use redb::TableDefinition;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;

pub(super) const NOW: WallTime = WallTime::from_unix_ms(1_800_000_000_000);

/// A directory that lasts as long as the test, and a store's path in it.
pub(super) fn temp_store() -> (tempfile::TempDir, PathBuf) {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("store.redb");
    (dir, path)
}

pub(super) fn start(
    store: StateFiles,
) -> (StateStorage, std::thread::JoinHandle<()>, mpsc::UnboundedReceiver<StorageEvent>) {
    let (report, stored) = mpsc::unbounded_channel();
    let (storage, jobs) = StateStorage::new(node(1), report);
    (storage, jobs.start(store).unwrap(), stored)
}

/// The writer's next event other than `Written`.
pub(super) async fn next_result(events: &mut mpsc::UnboundedReceiver<StorageEvent>) -> Option<StorageEvent> {
    match events.recv().await {
        Some(StorageEvent::Written(_)) => events.recv().await,
        other => other,
    }
}

/// A store that has been opened and loaded, with the recovered state.
#[derive(Debug)]
pub(super) struct Loaded {
    pub(super) store: StateFiles,
    generation: Generation,
    pub(super) state: Recovered,
    pub(super) lost_rows: Vec<LostRow>,
}

pub(super) fn open(path: &Path, now: WallTime, entropy: u32) -> Result<Loaded, StoreError> {
    let Opened { mut store, generation } = super::open(path, now, entropy)?;
    let (state, lost_rows) = store.load()?;
    Ok(Loaded { store, generation, state, lost_rows })
}

/// A store on a disk that fails on demand.
pub(super) fn faulty_store(path: &Path, faults: &Arc<Faults>) -> StateFiles {
    let mut store = open(path, NOW, 2).unwrap().store;
    store.close();
    store.db = Some(faults.open(path).unwrap().into());
    StateFiles { journal: store.journal.with_faults(faults), ..store }
}

fn node(n: u8) -> NodeId {
    Keypair::from_secret([n; 32]).id()
}

pub(super) fn entries(count: u64) -> Vec<Arc<Entry>> {
    let mut replica = Replica::new(ReplicaId { node: node(1), generation: Generation::new(7) });
    for i in 0..count {
        let op =
            Op::Set { key: format!("k{i}").parse().unwrap(), value: vec![b'v'; 100].try_into().unwrap() };
        replica.stage_local(&[op], NOW).unwrap();
    }
    replica.staged().to_vec()
}

/// Signs each entry as a bundle of its own, and returns the bundles as log rows.
pub(super) fn rows(entries: &[Arc<Entry>]) -> Vec<LogRow> {
    let signer = Signer::new(Keypair::from_secret([1; 32]), OverlayId::from_bytes([1; 16]));
    let bundles = entries.iter().flat_map(|entry| signer.sign(std::slice::from_ref(entry)));
    bundles.map(LogRow::Bundle).collect()
}

/// The entries in a log.
pub(super) fn logged(opened: &Loaded) -> Vec<Arc<Entry>> {
    let entries = |row: &(u64, LogRow)| match &row.1 {
        LogRow::Bundle(bundle) => bundle.entries().to_vec(),
        _ => Vec::new(),
    };
    opened.state.rows.iter().flat_map(entries).collect()
}

pub(super) async fn commit(store: StateFiles, batches: Vec<Vec<Arc<Entry>>>) {
    commit_from(1, store, batches).await;
}

async fn commit_from(mut first: u64, store: StateFiles, batches: Vec<Vec<Arc<Entry>>>) {
    let (storage, thread, mut stored) = start(store);
    for (i, batch) in batches.into_iter().enumerate() {
        storage.commit(BatchId(i as u64), first, rows(&batch), Vec::new());
        first += batch.len() as u64;
        assert!(
            matches!(next_result(&mut stored).await, Some(StorageEvent::Persisted(BatchId(b))) if b == i as u64)
        );
    }
    drop(storage);
    thread.join().unwrap();
}

#[tokio::test]
async fn committed_entries_are_recovered_in_order() {
    let (_dir, path) = temp_store();
    let opened = open(&path, NOW, 1).unwrap();
    assert!(logged(&opened).is_empty());
    let first = opened.generation;
    let all = entries(300);
    commit(opened.store, vec![all[..100].to_vec(), all[100..].to_vec()]).await;

    let opened = open(&path, NOW, 2).unwrap();
    assert!(opened.generation > first, "each start has a new generation");
    assert_eq!(logged(&opened), all);
    assert!(opened.lost_rows.is_empty());
    let more = entries(1);
    commit_from(301, opened.store, vec![more]).await;
    assert_eq!(logged(&open(&path, NOW, 3).unwrap()).len(), 301, "rows are appended, never overwritten");
}

#[test]
fn a_store_of_another_format_version_is_refused_and_left_unchanged() {
    for (format, expected) in
        [(FORMAT + 1, "newer chinwag"), (crate::layout::FIRST_FORMAT - 1, "older chinwag")]
    {
        let (_dir, path) = temp_store();
        drop(open(&path, NOW, 1).unwrap());
        alter(&path, |txn| {
            txn.open_table(META).unwrap().insert("format", format).unwrap();
        });
        let files = || [&path, &journal_path(&path)].map(|file| std::fs::read(file).unwrap());
        let before = files();
        for error in
            [open(&path, NOW, 2).unwrap_err(), read_replica(&path).unwrap_err(), examine(&path).unwrap_err()]
        {
            assert!(error.message.contains(expected), "{error}");
            let kind = if format < FORMAT { ErrorKind::UnsupportedFormat } else { ErrorKind::NewerFormat };
            assert_eq!(error.kind, kind, "{error}");
        }
        assert!(files() == before);
    }
}

#[test]
#[cfg(unix)] // Windows can't read a file that redb has locked.
fn a_store_of_another_format_is_not_repaired_after_a_crash() {
    let (dir, path) = temp_store();
    let running = open(&path, NOW, 1).unwrap();
    let txn = running.store.db().unwrap().writable().unwrap().begin_write().unwrap();
    txn.open_table(META).unwrap().insert("format", FORMAT - 1).unwrap();
    txn.commit().unwrap();
    let crashed = dir.path().join("crashed.redb");
    let bytes = std::fs::read(&path).unwrap();
    std::fs::write(&crashed, &bytes).unwrap();
    let error = open(&crashed, NOW, 2).unwrap_err();
    assert!(error.message.contains("an older"), "{error}");
    assert!(std::fs::read(&crashed).unwrap() == bytes);
}

#[test]
fn a_file_that_is_not_a_chinwag_store_is_refused_and_left_unchanged() {
    let (dir, path) = temp_store();
    let text = b"this is not a database at all, but somebody's letter".repeat(200);
    std::fs::write(&path, &text).unwrap();
    let error = open(&path, NOW, 1).unwrap_err();
    assert_eq!(error.kind, ErrorKind::Damaged, "{error}");
    assert_eq!(std::fs::read(&path).unwrap(), text);

    let other = dir.path().join("other.redb");
    alter(&other, |txn| {
        txn.open_table(TableDefinition::<u64, u64>::new("theirs")).unwrap();
        txn.open_table(META).unwrap();
    });
    assert!(open(&other, NOW, 1).unwrap_err().to_string().contains("it states no format"));
}

#[tokio::test]
async fn an_invite_binds_to_its_first_joiner_and_redeems_idempotently() {
    let (_dir, path) = temp_store();
    let (storage, thread, _stored) = start(open(&path, NOW, 1).unwrap().store);
    let secret = Secret::from_bytes([1; 10]);
    let shown = |secret: Secret, joiner: u8| {
        let joiner = node(joiner);
        let inviter = node(9);
        JoinerProof {
            proof: secret.key().joiner_proof(&joiner, &inviter),
            joiner,
            inviter,
            evictions: Digest::EMPTY,
        }
    };

    let admitted = RedeemOutcome::Admitted(Role::Member, secret.key().inviter_proof(&node(2), &node(9)));
    let invite = OpenInvite {
        role: Role::Member,
        created: NOW,
        not_after: NOW.plus_ms(1_000),
        uses: 1,
        bound: vec![],
        evictions: Digest::EMPTY,
    };
    assert_eq!(storage.add_invite(secret, invite, NOW).await, Ok(true));

    let unknown = Secret::from_bytes([2; 10]);
    assert_eq!(storage.redeem(shown(unknown, 2), NOW).await, Ok(RedeemOutcome::Unknown));
    let stolen = JoinerProof { joiner: node(3), ..shown(secret, 2) };
    assert_eq!(
        storage.redeem(stolen, NOW).await,
        Ok(RedeemOutcome::Unknown),
        "a proof is bound to its joiner"
    );
    assert_eq!(storage.redeem(shown(secret, 2), NOW.plus_ms(1_001)).await, Ok(RedeemOutcome::Expired));
    let after_eviction = JoinerProof { evictions: Digest::from_bytes([1; 16]), ..shown(secret, 2) };
    assert_eq!(storage.redeem(after_eviction, NOW).await, Ok(RedeemOutcome::Unknown));
    let set_back = WallTime::from_unix_ms(NOW.unix_ms() - 3_600_000);
    assert_eq!(
        storage.redeem(shown(secret, 2), set_back).await,
        Ok(RedeemOutcome::Expired),
        "its clock was ahead"
    );

    assert_eq!(storage.redeem(shown(secret, 2), NOW).await, Ok(admitted.clone()));
    assert_eq!(storage.redeem(shown(secret, 3), NOW).await, Ok(RedeemOutcome::Used));
    drop(storage);
    thread.join().unwrap();

    let (storage, _thread, _stored) = start(open(&path, NOW, 2).unwrap().store);
    assert_eq!(storage.redeem(shown(secret, 3), NOW).await, Ok(RedeemOutcome::Used), "durably");
    assert_eq!(storage.redeem(shown(secret, 2), NOW).await, Ok(admitted));

    let ended = NOW.plus_ms(1_001);
    for joiner in [2, 3] {
        let redeemed = storage.redeem(shown(secret, joiner), ended).await;
        assert_eq!(redeemed, Ok(RedeemOutcome::Expired), "for a bound key too");
    }
}

/// A replica that uses every field of a checkpoint, and has a cell that takes many rows.
pub(super) fn complex_replica() -> Replica {
    let me = |n| ReplicaId { node: node(n), generation: Generation::new(7) };
    let mut one = Replica::new(me(1));
    let mut other = Replica::new(me(2));
    let value = |text: &str| text.as_bytes().to_vec().try_into().unwrap();
    let key = |text: &str| text.parse().unwrap();

    let mut ops = vec![
        Op::Set { key: key("small"), value: value("v") },
        Op::Set { key: key("large"), value: vec![7; 64 * 1024].try_into().unwrap() },
        Op::Increment { key: key("count"), by: 5 },
        Op::Increment { key: key("reset"), by: 5 },
    ];
    ops.extend((0..200).map(|i| {
        let element = format!("{i:03}{}", "e".repeat(3_000));
        Op::Add { key: key("many"), element: value(&element) }
    }));
    ops.push(Op::Delete { key: key("reset"), kind: None });
    for op in ops {
        one.stage_local(&[op], NOW).unwrap();
        one.commit();
    }

    other.stage_local(&[Op::Set { key: key("removed"), value: value("x") }], NOW).unwrap();
    other.commit();
    other.stage_local(&[Op::Delete { key: key("removed"), kind: None }], NOW).unwrap();
    one.stage_remote((*other.staged()[0]).clone(), NOW);
    one.commit();

    one.begin_transfer(TransferContext { clock: other.clock().clone(), ..TransferContext::default() });
    let until = Some(Cursor::end_of(key("a")));
    one.join(&Slice { extent: Extent::Range { after: None, until }, cells: Vec::new() });
    one
}

/// Writes a checkpoint, and returns the writer's event.
async fn write_checkpoint(store: StateFiles, checkpoint: Checkpoint, cut: u64) -> StorageEvent {
    let (storage, thread, mut stored) = start(store);
    storage.checkpoint(Box::new(checkpoint), cut);
    let answer = stored.recv().await.unwrap();
    drop(storage);
    thread.join().unwrap();
    answer
}

/// The clock is stored both in the log and in the checkpoint.
#[tokio::test]
#[ignore = "slow"]
async fn a_state_transfers_clock_larger_than_one_row_is_recovered() {
    let (_dir, path) = temp_store();
    let mut clock = Clock::new();
    for n in 0..=CLOCK_REPLICAS_MAX as u64 {
        let generation = Generation::new(u64::MAX - (n << 32));
        clock.insert(Dot::new(ReplicaId { node: node((n % 50) as u8), generation }, 1));
    }
    let mut replica = Replica::new(ReplicaId { node: node(1), generation: Generation::new(7) });
    let pieces = TransferContext::of_clock(clock.clone()).into_pieces().into_iter().map(LogRow::ContextPiece);
    let rows: Vec<LogRow> =
        std::iter::once(LogRow::TransferBegun(TransferContext::default())).chain(pieces).collect();
    assert!((1..).zip(&rows).all(|(position, row)| replica.replay(position, row.clone())));
    let checkpoint = replica.checkpoint();

    let (storage, thread, mut stored) = start(open(&path, NOW, 1).unwrap().store);
    storage.commit(BatchId(1), 1, rows.clone(), Vec::new());
    assert!(matches!(next_result(&mut stored).await, Some(StorageEvent::Persisted(_))));
    storage.checkpoint(Box::new(checkpoint), 0);
    assert!(matches!(stored.recv().await, Some(StorageEvent::Checkpointed)));
    drop(storage);
    thread.join().unwrap();

    let opened = open(&path, NOW, 2).unwrap();
    assert!(opened.lost_rows.is_empty(), "{:?}", opened.lost_rows);
    assert!(opened.state.rows.into_iter().eq((1..).zip(rows)));
    assert!(opened.state.checkpoint.session.unwrap().clock == clock);
}

/// Compares the store with `MemoryStore`.
#[tokio::test]
async fn a_checkpoint_is_read_as_it_was_written() {
    let (_dir, path) = temp_store();
    let mut replica = complex_replica();
    let mut memory = MemoryStore::default();
    let all = entries(20);
    commit(open(&path, NOW, 1).unwrap().store, vec![all.clone()]).await;
    memory.commit(1, &rows(&all));

    let checkpoint = replica.checkpoint();
    assert!(checkpoint.pending_removals.len() == 1 && checkpoint.session.is_some() && checkpoint.unsettled);
    let store = open(&path, NOW, 2).unwrap().store;
    assert!(matches!(write_checkpoint(store, checkpoint.clone(), 12).await, StorageEvent::Checkpointed));
    memory.checkpoint(checkpoint, 12);
    let opened = open(&path, NOW, 3).unwrap();
    assert!(opened.lost_rows.is_empty());
    assert_eq!(opened.state, memory.read());
    assert_eq!(opened.state.rows.first().map(|(at, _)| *at), Some(13), "the rows before are needed no more");

    // Deleting a large cell deletes all its rows.
    for k in ["many", "small"] {
        replica.stage_local(&[Op::Delete { key: k.parse().unwrap(), kind: None }], NOW).unwrap();
        replica.commit();
    }
    replica.abort_transfer();
    let checkpoint = replica.checkpoint();
    assert!(matches!(
        write_checkpoint(opened.store, checkpoint.clone(), u64::MAX).await,
        StorageEvent::Checkpointed
    ));
    memory.checkpoint(checkpoint, u64::MAX);
    let opened = open(&path, NOW, 4).unwrap();
    assert_eq!(opened.state, memory.read());
    let mut again = Replica::new(ReplicaId { node: node(3), generation: Generation::new(1) });
    again.recover_checkpoint(opened.state.checkpoint);
    assert_eq!((again.digest(), again.len()), (replica.digest(), replica.len()));
}

#[tokio::test]
async fn a_checkpoint_on_a_full_disk_changes_nothing() {
    let (_dir, path) = temp_store();
    let faults = Arc::new(Faults::default());
    let store = faulty_store(&path, &faults);
    faults.is_full.store(true, std::sync::atomic::Ordering::SeqCst);
    let answer = write_checkpoint(store, complex_replica().checkpoint(), 0).await;
    assert!(matches!(answer, StorageEvent::CheckpointFailed(_)), "{answer:?}");
    let opened = open(&path, NOW, 2).unwrap();
    assert!(opened.state.checkpoint.cells.is_empty());
    commit(opened.store, vec![entries(3)]).await;
    assert_eq!(logged(&open(&path, NOW, 3).unwrap()).len(), 3);
}

async fn snapshot(store: StateFiles) -> (Snapshot, std::thread::JoinHandle<()>) {
    let (storage, thread, mut stored) = start(store);
    storage.snapshot();
    match stored.recv().await {
        Some(StorageEvent::Snapshot(Ok(snapshot))) => (snapshot, thread),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn compaction_shrinks_the_file_and_loses_nothing() {
    let (_dir, path) = temp_store();
    let mut replica = Replica::new(ReplicaId { node: node(1), generation: Generation::new(7) });
    for n in 0..400 {
        let key = format!("k{n}").parse().unwrap();
        let value = vec![7; 16 * 1024].try_into().unwrap();
        replica.stage_local(&[Op::Set { key, value }], NOW).unwrap();
        replica.commit();
    }

    let (storage, thread, mut stored) = start(open(&path, NOW, 1).unwrap().store);
    storage.checkpoint(Box::new(replica.checkpoint()), u64::MAX);
    for n in 0..395 {
        let op = Op::Delete { key: format!("k{n}").parse().unwrap(), kind: None };
        replica.stage_local(&[op], NOW).unwrap();
        replica.commit();
    }
    storage.checkpoint(Box::new(replica.checkpoint()), u64::MAX);
    storage.commit(BatchId(1), replica.position() + 1, rows(&entries(5)), Vec::new());

    storage.snapshot();
    let mut reader = None;
    while reader.is_none() {
        if let Some(StorageEvent::Snapshot(snapshot)) = stored.recv().await {
            reader = Some(snapshot.unwrap());
        }
    }

    let compact = || {
        let (reply, answer) = tokio::sync::oneshot::channel();
        storage.compact(replica.position() + 2, reply);
        answer
    };
    let why = compact().await.unwrap().unwrap_err();
    assert!(why.to_string().contains("a check is reading the store"), "{why}");

    drop(reader);
    let Compacted { before, after } = compact().await.unwrap().unwrap();
    assert!(before > 6 << 20 && after < 1 << 20, "{before} {after}");
    drop(storage);
    thread.join().unwrap();

    let found = examine(&path).unwrap().unwrap();
    assert!(found.bad.is_empty() && found.audit.is_clean() && found.checkpoint_agrees == Some(true));
    assert_eq!((found.counts.keys, found.counts.log_rows), (5, 5), "rows that are in no checkpoint are kept");
}

/// Writes a checkpoint to a new store, then starts the writer thread on a disk with these faults.
async fn start_writer_on_faulty_disk(
    path: &Path,
    faults: &Arc<Faults>,
) -> (StateStorage, std::thread::JoinHandle<()>, mpsc::UnboundedReceiver<StorageEvent>) {
    write_checkpoint(open(path, NOW, 1).unwrap().store, complex_replica().checkpoint(), 0).await;
    start(faulty_store(path, faults))
}

#[tokio::test]
async fn compaction_on_a_full_disk_fails_without_losing_data() {
    let (_dir, path) = temp_store();
    let faults = Arc::new(Faults::default());
    let (storage, thread, mut stored) = start_writer_on_faulty_disk(&path, &faults).await;
    faults.is_full.store(true, std::sync::atomic::Ordering::SeqCst);
    let (reply, answer) = tokio::sync::oneshot::channel();
    storage.compact(0, reply);
    let why = answer.await.unwrap().unwrap_err();
    assert!(why.to_string().contains("no storage space") || why.to_string().contains("space"), "{why}");
    faults.is_full.store(false, std::sync::atomic::Ordering::SeqCst);
    let position = complex_replica().position();
    storage.commit(BatchId(7), position + 1, rows(&entries(3)), Vec::new());
    assert!(matches!(next_result(&mut stored).await, Some(StorageEvent::Persisted(BatchId(7)))));
    drop(storage);
    thread.join().unwrap();
    let found = examine(&path).unwrap().unwrap();
    assert!(found.bad.is_empty() && found.checkpoint_agrees == Some(true), "{found:?}");
    assert_eq!(found.counts.log_rows, 3);
}

#[tokio::test]
async fn examine_returns_an_error_if_the_disk_is_unreadable() {
    let (_dir, path) = temp_store();
    let faults = Arc::new(Faults::default());
    write_checkpoint(open(&path, NOW, 1).unwrap().store, complex_replica().checkpoint(), 0).await;
    let store = faulty_store(&path, &faults);
    let snapshot = Snapshot::take(store.db().unwrap(), &path, Arc::new(())).unwrap();
    faults.reads.store(usize::MAX, std::sync::atomic::Ordering::SeqCst);
    let failure = snapshot.examine(&path).unwrap_err();
    assert!(failure.because.iter().any(|why| why.contains("the sector cannot be read")), "{failure}");
}

/// A disk that hangs returns no error, so the hang shows only in the duration of the write.
#[tokio::test]
async fn a_hanging_write_is_reported_as_stuck() {
    let dir = tempfile::tempdir().unwrap();
    let faults = Arc::new(Faults::default());
    let (storage, thread, mut stored) =
        start_writer_on_faulty_disk(&dir.path().join("store.redb"), &faults).await;
    let soon = || Instant::now() + Duration::from_millis(COMMIT_STUCK_MS + 1_000);
    assert_eq!(storage.progress().stuck_at(soon()), None, "an idle disk is healthy");
    {
        let _hangs = faults.hangs.lock().unwrap();
        storage.commit(BatchId(7), 100, rows(&entries(1)), Vec::new());
        while storage.progress().idle().is_some() {
            std::thread::yield_now();
        }
        assert_eq!(storage.progress().stuck(), None, "it may take a while");
        assert!(storage.progress().stuck_at(soon()).is_some());
    }
    assert!(matches!(next_result(&mut stored).await, Some(StorageEvent::Persisted(BatchId(7)))));
    while storage.progress().idle().is_none() {
        std::thread::yield_now();
    }
    assert_eq!(storage.progress().stuck_at(soon()), None, "it has healed");
    drop(storage);
    thread.join().unwrap();
}
