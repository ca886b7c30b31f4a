//! Recovery of the store after restarts, damage and disk errors.

use super::faulty::{Faults, alter, assert_abort_names, panic_twice};
use super::*;
use chinwag_base::auth::invite::Secret;
use chinwag_base::limits::{CLOCK_REPLICAS_MAX, COMMIT_STUCK_MS};
use chinwag_base::{Digest, Keypair, NodeId, OverlayId, ReplicaId, Role};
use chinwag_crdt::{
    Checkpoint, Clock, Cursor, Dot, Entry, Extent, Op, Replica, Row as LogRow, Signer, Slice, TransferContext,
};
use chinwag_gossip::{BatchId, MemoryStore};
use redb::ReadableDatabase;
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
    store: Store,
) -> (Storage, std::thread::JoinHandle<()>, mpsc::UnboundedReceiver<StorageEvent>) {
    let (report, stored) = mpsc::unbounded_channel();
    let (storage, jobs) = Storage::new(report);
    (storage, jobs.start(store).unwrap(), stored)
}

/// A store that has been opened and loaded, with the recovered state.
#[derive(Debug)]
pub(super) struct Loaded {
    pub(super) store: Store,
    generation: Generation,
    pub(super) state: Recovered,
    pub(super) bad_rows: Vec<QuarantinedRow>,
}

pub(super) fn open(path: &Path, now: WallTime, entropy: u32) -> Result<Loaded, Failure> {
    let Opened { mut store, generation } = super::open(path, now, entropy)?;
    let (state, bad_rows) = store.load()?;
    Ok(Loaded { store, generation, state, bad_rows })
}

/// A store on a disk that fails on demand.
pub(super) fn faulty_store(path: &Path, faults: &Arc<Faults>) -> Store {
    let mut store = open(path, NOW, 2).unwrap().store;
    store.db.close();
    store.db = faults.open(path).unwrap();
    Store { journal: store.journal.with_faults(faults), ..store }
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

pub(super) async fn commit(store: Store, batches: Vec<Vec<Arc<Entry>>>) {
    commit_from(1, store, batches).await;
}

async fn commit_from(mut first: u64, store: Store, batches: Vec<Vec<Arc<Entry>>>) {
    let (storage, thread, mut stored) = start(store);
    for (i, batch) in batches.into_iter().enumerate() {
        storage.commit(BatchId(i as u64), first, rows(&batch), Vec::new());
        first += batch.len() as u64;
        assert!(matches!(stored.recv().await, Some(StorageEvent::Persisted(BatchId(b))) if b == i as u64));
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
    assert!(opened.bad_rows.is_empty());
    let more = entries(1);
    commit_from(301, opened.store, vec![more]).await;
    assert_eq!(logged(&open(&path, NOW, 3).unwrap()).len(), 301, "rows are appended, never overwritten");
}

#[tokio::test]
async fn a_bad_log_row_is_quarantined_and_the_rest_is_recovered() {
    let (_dir, path) = temp_store();
    commit(open(&path, NOW, 1).unwrap().store, vec![entries(10)]).await;
    alter(&path, |txn| {
        let mut log = txn.open_table(ROWS).unwrap();
        let mut row = log.get(4).unwrap().unwrap().value().to_vec();
        let last = row.len() - 1;
        row[last] ^= 1;
        log.insert(4, row.as_slice()).unwrap();
        log.insert(5, [].as_slice()).unwrap();
    });
    let opened = open(&path, NOW, 2).unwrap();
    assert_eq!(logged(&opened).len(), 8);
    let lost: Vec<u64> =
        opened.state.rows.iter().filter(|(_, row)| *row == LogRow::Lost).map(|(at, _)| *at).collect();
    assert_eq!(lost, [4, 5], "the gaps are explicit");
    let reasons: Vec<&str> = opened.bad_rows.iter().map(|b| b.why.as_str()).collect();
    assert_eq!(reasons, ["the checksum is wrong", "the row is truncated"]);
    drop(opened);
    let again = open(&path, NOW, 3).unwrap();
    assert!(again.bad_rows.is_empty(), "rows are reported once, and stay in the quarantine");
    let txn = again.store.db.begin_read().unwrap();
    assert_eq!(txn.open_table(QUARANTINE).unwrap().iter().unwrap().count(), 2);
}

#[test]
fn a_store_of_another_format_version_is_refused_and_left_unchanged() {
    for (format, expected) in
        [(FORMAT + 1, "newer chinwag"), (crate::store::format::FIRST_FORMAT - 1, "older chinwag")]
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
            assert_eq!(error.exit().code(), 4);
            let names = |command| error.tries.iter().any(|hint| hint.contains(command));
            assert_eq!(
                names("chinwag data export") && names("chinwag data import"),
                format < FORMAT,
                "{error}"
            );
        }
        assert!(files() == before);
    }
}

#[test]
#[cfg(unix)] // Windows can't read a file that redb has locked.
fn a_store_of_another_format_is_not_repaired_after_a_crash() {
    let (dir, path) = temp_store();
    let running = open(&path, NOW, 1).unwrap();
    let txn = running.store.db.begin_write().unwrap();
    txn.open_table(META).unwrap().insert("format", FORMAT - 1).unwrap();
    txn.commit().unwrap();
    let (crashed, bytes) = (dir.path().join("crashed.redb"), std::fs::read(&path).unwrap());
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
    assert!(error.message.contains("cannot be used"), "{error}");
    assert_eq!(std::fs::read(&path).unwrap(), text);

    let other = dir.path().join("other.redb");
    alter(&other, |txn| {
        txn.open_table(TableDefinition::<u64, u64>::new("theirs")).unwrap();
        txn.open_table(META).unwrap();
    });
    assert!(open(&other, NOW, 1).unwrap_err().to_string().contains("not one of chinwag's"));
}

/// Corruption gives an error or fewer entries, but never a panic or a wrong entry.
#[tokio::test]
async fn random_corruption_never_yields_a_wrong_entry() {
    let (dir, path) = temp_store();
    let all = entries(200);
    commit(open(&path, NOW, 1).unwrap().store, vec![all.clone()]).await;
    let whole = std::fs::read(&path).unwrap();
    let (mut refused, mut lost) = (0, 0);
    // Even rounds damage 16 adjacent bytes; odd rounds flip single bits all over the file.
    let places = |seed: u64, n: u64| (seed * 64 + n).wrapping_mul(0x9e37_79b9_7f4a_7c15) % whole.len() as u64;
    for i in 0..300 {
        let mut bytes = whole.clone();
        let (first, len) = (places(i, 0) as usize, if i % 2 == 0 { 16 } else { 0 });
        bytes.iter_mut().skip(first).take(len).for_each(|byte| *byte ^= 0xa5);
        (0..64 - 4 * len as u64).for_each(|n| bytes[places(i, n) as usize] ^= 1 << (n % 8));
        let damaged = dir.path().join("damaged.redb");
        std::fs::write(&damaged, bytes).unwrap();
        match open(&damaged, NOW, 2) {
            Err(_) => refused += 1,
            Ok(opened) => {
                let logged = logged(&opened);
                lost += usize::from(logged.len() < all.len());
                assert!(logged.iter().all(|e| all.contains(e)), "damage {i}");
            }
        }
    }
    assert!(refused + lost > 0, "the damage was real");
}

/// Damage in redb's list of free pages shows only when a write allocates one.
#[tokio::test]
async fn a_redb_panic_during_a_write_is_reported_as_fatal() {
    let (_dir, path) = temp_store();
    let faults = Arc::new(Faults::default());
    let store = faulty_store(&path, &faults);
    let (storage, thread, mut stored) = start(store);
    faults.panics.store(true, std::sync::atomic::Ordering::SeqCst);
    // The batch is too large for the journal, so it is written to the database.
    storage.commit(BatchId(1), 1, rows(&entries(1_000)), Vec::new());
    let Some(StorageEvent::Fatal(why)) = stored.recv().await else { panic!("a fatal event") };
    assert!(why.contains("inconsistent") && why.contains("store.redb.damaged"), "{why}");
    thread.join().expect("the thread has not panicked");
}

#[tokio::test]
async fn an_abort_during_a_start_names_the_store() {
    let abort = async || {
        drop(read_guarded(Path::new("store.redb"), || {
            panic_twice();
            Ok(())
        }))
    };
    assert_abort_names("store.redb", abort).await;
}

/// A store whose next write to the database aborts the process.
fn aborting_store(path: &Path) -> Store {
    let faults = Arc::new(Faults::default());
    let store = faulty_store(path, &faults);
    faults.aborts.store(true, std::sync::atomic::Ordering::SeqCst);
    store
}

#[tokio::test]
async fn an_abort_during_a_commit_names_the_store() {
    let (_dir, path) = temp_store();
    let abort = async || commit(aborting_store(&path), vec![entries(1_000)]).await;
    assert_abort_names("store.redb", abort).await;
}

#[tokio::test]
async fn an_abort_during_a_close_names_the_store() {
    let (_dir, path) = temp_store();
    assert_abort_names("store.redb", async || drop(aborting_store(&path))).await;
}

#[tokio::test]
async fn an_invite_binds_to_its_first_joiner_and_redeems_idempotently() {
    let (_dir, path) = temp_store();
    let (storage, thread, _stored) = start(open(&path, NOW, 1).unwrap().store);
    let secret = Secret::from_bytes([1; 10]);
    let shown = |secret: Secret, joiner: u8| {
        let (joiner, inviter) = (node(joiner), node(9));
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
    let (mut one, mut other) = (Replica::new(me(1)), Replica::new(me(2)));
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
async fn write_checkpoint(store: Store, checkpoint: Checkpoint, cut: u64) -> StorageEvent {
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
    assert!(matches!(stored.recv().await, Some(StorageEvent::Persisted(_))));
    storage.checkpoint(Box::new(checkpoint), 0);
    assert!(matches!(stored.recv().await, Some(StorageEvent::Checkpointed)));
    drop(storage);
    thread.join().unwrap();
    let opened = open(&path, NOW, 2).unwrap();
    assert!(opened.bad_rows.is_empty(), "{:?}", opened.bad_rows);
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
    assert!(opened.bad_rows.is_empty());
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

/// Flips a bit in the last byte of one row.
fn corrupt(path: &Path, table: TableDefinition<(&str, u32), &[u8]>, at: (&str, u32)) {
    alter(path, |txn| {
        let mut table = txn.open_table(table).unwrap();
        let mut row = table.get(at).unwrap().unwrap().value().to_vec();
        *row.last_mut().unwrap() ^= 1;
        table.insert(at, row.as_slice()).unwrap();
    });
}

/// Corrupts one row of a cell and the first copy of the metadata. Only that cell is lost.
#[tokio::test]
async fn a_damaged_cell_is_marked_and_damaged_metadata_is_read_from_its_second_copy() {
    let (_dir, path) = temp_store();
    let mut replica = complex_replica();
    let whole = replica.checkpoint();
    write_checkpoint(open(&path, NOW, 1).unwrap().store, whole.clone(), 0).await;
    corrupt(&path, CELLS, ("many", 2));
    corrupt(&path, CHECKPOINT, ("clock", 0));
    corrupt(&path, CHECKPOINT, ("head", 0));
    for generation in 2..4 {
        let opened = open(&path, NOW, generation).unwrap();
        let state = opened.state.checkpoint;
        assert_eq!((state.position, &state.clock), (whole.position, &whole.clock));
        let damaged: Vec<&str> = state.damaged.iter().map(|key| key.as_str()).collect();
        let kept = state.cells.iter().filter(|(key, _)| whole.cells.iter().any(|(k, _)| k == *key)).count();
        // The row is reported once, and the key stays marked after a restart.
        assert_eq!((damaged, opened.bad_rows.len()), (vec!["many"], usize::from(generation == 2)));
        assert_eq!(kept, 4, "count, large, reset and small");
    }
    corrupt(&path, CHECKPOINT, ("clock", 0));
    corrupt(&path, CHECKPOINT, ("copy of clock", 0));
    let error = open(&path, NOW, 5).unwrap_err();
    assert!(error.to_string().contains("damaged in two places"), "{error}");
}

/// Changes the cells or the metadata of a new store, and returns why it is refused.
async fn refusal_after(damage: impl FnOnce(&Path)) -> String {
    let (_dir, path) = temp_store();
    write_checkpoint(open(&path, NOW, 1).unwrap().store, complex_replica().checkpoint(), 0).await;
    damage(&path);
    let error = open(&path, NOW, 2).map(drop).unwrap_err().to_string();
    assert!(error.contains("move it aside"), "{error}");
    assert!(open(&path, NOW, 3).is_err(), "the first start has removed the evidence");
    error
}

/// Replaces one row by what `change` returns.
fn replace_row(
    path: &Path,
    table: TableDefinition<(&str, u32), &[u8]>,
    name: &str,
    change: impl FnOnce(Vec<u8>) -> Option<(&'static str, Vec<u8>)>,
) {
    alter(path, |txn| {
        let mut table = txn.open_table(table).unwrap();
        let row = table.remove((name, 0)).unwrap().unwrap().value().to_vec();
        if let Some((name, row)) = change(row) {
            table.insert((name, 0), row.as_slice()).unwrap();
        }
    });
}

#[tokio::test]
async fn a_store_that_has_lost_an_unknown_cell_is_refused() {
    let why = refusal_after(|path| replace_row(path, CELLS, "small", |_| None)).await;
    assert!(why.contains("do not match the digest"), "{why}");
    for (name, is_zeroed) in [("smell", false), ("smell", true), ("small", true), ("", true)] {
        let change = |row: Vec<u8>| Some((name, if is_zeroed { vec![0; row.len()] } else { row }));
        let why = refusal_after(|path| replace_row(path, CELLS, "small", change)).await;
        assert!(why.contains("the key of a cell is damaged"), "{why}");
    }
}

#[tokio::test]
async fn a_store_that_has_lost_a_row_of_its_metadata_is_refused() {
    for name in ["clock", "pending removals", "digest", "copy of clock"] {
        let why = refusal_after(|path| replace_row(path, CHECKPOINT, name, |row| Some(("other", row)))).await;
        assert!(why.contains("copies of the checkpoint differ"), "{name}: {why}");
    }
}

/// A replica with the keys `k0`, `k1` …
fn replica_with_keys(count: u64) -> Replica {
    Replica::recovered(ReplicaId::ZERO, Default::default(), (1..).zip(rows(&entries(count))).collect())
}

/// A disk that has lost a write returns the older content of a page.
#[tokio::test]
async fn a_page_with_fewer_cells_than_its_table_is_refused() {
    let (_dir, path) = temp_store();
    // A leaf starts with its type, a spare byte and the number of its rows.
    let is_leaf =
        |page: &[u8], rows| page.starts_with(&[1, 0, rows, 0]) && page[..256].windows(2).any(|w| w == b"k6");
    write_checkpoint(open(&path, NOW, 1).unwrap().store, replica_with_keys(7).checkpoint(), 0).await;
    let older = std::fs::read(&path).unwrap();
    let older = older.chunks(4_096).find(|page| is_leaf(page, 7)).unwrap();
    write_checkpoint(open(&path, NOW, 2).unwrap().store, replica_with_keys(8).checkpoint(), 0).await;
    let mut bytes = std::fs::read(&path).unwrap();
    bytes.chunks_mut(4_096).filter(|page| is_leaf(page, 8)).for_each(|page| page.copy_from_slice(older));
    std::fs::write(&path, bytes).unwrap();
    let error = open(&path, NOW, 3).map(drop).unwrap_err();
    assert!(error.to_string().contains("cells are missing"), "{error}");
}

/// Flips each of the bits that `choose` picks from a store with 60 cells on several pages, one of them unrepaired, and starts
/// twice: the first start may write to the damaged page. Each cell must be intact or marked as damaged, or the store refused.
async fn assert_no_flip_loses_a_cell(choose: impl FnOnce(&[u8]) -> Vec<usize>) {
    let (dir, path) = temp_store();
    let whole = replica_with_keys(60).checkpoint();
    write_checkpoint(open(&path, NOW, 1).unwrap().store, whole.clone(), 0).await;
    corrupt(&path, CELLS, ("k59", 0));
    assert_eq!(open(&path, NOW, 2).unwrap().bad_rows.len(), 1);
    let (intact, damaged) = (std::fs::read(&path).unwrap(), dir.path().join("damaged.redb"));
    let mut opened = 0;
    for bit in choose(&intact) {
        let mut bytes = intact.clone();
        bytes[bit / 8] ^= 1 << (bit % 8);
        std::fs::write(&damaged, bytes).unwrap();
        for start in 3..5 {
            let Ok(checkpoint) = open(&damaged, NOW, start).map(|opened| opened.state.checkpoint) else {
                break;
            };
            let cells: BTreeMap<_, _> = checkpoint.cells.iter().collect();
            for (key, parts) in &whole.cells {
                let is_kept = cells.get(key) == Some(parts) || checkpoint.damaged.contains(key);
                assert!(is_kept, "bit {bit}, start {start}: {key} is lost");
            }
            assert_eq!(checkpoint.clock, whole.clock, "bit {bit}, start {start}");
            opened += 1;
        }
    }
    assert!(opened > 0, "each store was refused");
}

/// The bits of the byte at `offset` in each occurrence of `text`.
fn bits_in(bytes: &[u8], text: &str, offset: usize) -> Vec<usize> {
    let found = (0..bytes.len()).filter(|at| bytes[*at..].starts_with(text.as_bytes()));
    found.flat_map(|at| 8 * (at + offset)..8 * (at + offset + 1)).collect()
}

/// If a key is out of order, a search misses other rows, and deleting its row deletes them too.
#[tokio::test]
async fn no_flipped_bit_in_a_key_loses_another_row() {
    // The key of a cell, its value, and a name of the metadata.
    let bits = |bytes: &[u8]| {
        [("k21", 2), ("k21", 20), ("copy of head", 0)].map(|(text, at)| bits_in(bytes, text, at))
    };
    assert_no_flip_loses_a_cell(|bytes| bits(bytes).concat()).await;
}

/// A page starts with the offsets and keys of its rows. Flipping each of their bits would take minutes.
#[tokio::test]
#[ignore = "slow"]
async fn no_flipped_bit_at_the_start_of_a_page_loses_a_cell() {
    let sample = |bytes: &[u8]| {
        let has_keys = |page: &usize| bytes[*page..][..512].windows(2).any(|w| w == b"k2" || w == b"of");
        let pages = (0..bytes.len()).step_by(4_096).filter(has_keys);
        pages.flat_map(|page| 8 * page..8 * (page + 512)).step_by(31).collect()
    };
    assert_no_flip_loses_a_cell(sample).await;
}

/// The store has several batches of rows, with multi-row cells and map fields among them.
#[tokio::test]
#[ignore = "slow"]
async fn a_large_store_is_read_by_several_threads() {
    let (_dir, path) = temp_store();
    let value = |text: String| text.into_bytes().try_into().unwrap();
    let mut replica = Replica::new(ReplicaId { node: node(1), generation: Generation::new(7) });
    for n in 0..10_000 {
        let key: chinwag_base::Key = format!("app{}/{n:05}", n % 3).parse().unwrap();
        let mut ops = vec![Op::Set { key: key.clone(), value: value(n.to_string()) }];
        if n % 1_000 == 0 {
            let set: chinwag_base::Key = format!("app{}/set{n:05}", n % 3).parse().unwrap();
            let element =
                |i| Op::Add { key: set.clone(), element: value(format!("{i:03}{}", "e".repeat(3_000))) };
            ops.extend((0..90).map(element));
            let map: chinwag_base::Key = format!("app{}/map{n:05}", n % 3).parse().unwrap();
            ops.push(Op::Enable { key: map.field("on").unwrap() });
        }
        for op in ops {
            replica.stage_local(&[op], NOW).unwrap();
            replica.commit();
        }
    }
    let whole = replica.checkpoint();
    write_checkpoint(open(&path, NOW, 1).unwrap().store, whole.clone(), 0).await;
    let opened = open(&path, NOW, 2).unwrap();
    assert_eq!(opened.bad_rows, []);
    assert_eq!(opened.state.checkpoint, whole.clone().with(whole.cells.clone().into()));
    let mut again = Replica::new(ReplicaId { node: node(3), generation: Generation::new(1) });
    again.recover_checkpoint(opened.state.checkpoint);
    assert_eq!(
        (again.digest(), again.len(), again.audit().faults),
        (replica.digest(), replica.len(), vec![])
    );
    drop(opened.store);

    corrupt(&path, CELLS, ("app0/00003", 0));
    corrupt(&path, CELLS, ("app1/set01000", 1));
    corrupt(&path, CELLS, ("app2/09998", 0));
    corrupt(&path, CELLS, ("app0/map03000\u{1f}on", 0));
    let bad = ["app0/00003", "app0/map03000\u{1f}on", "app1/set01000", "app2/09998"];
    let examined = examine(&path).unwrap().unwrap();
    assert_eq!((examined.bad.len(), examined.audit.faults), (4, vec![]));
    for generation in 3..5 {
        let opened = open(&path, NOW, generation).unwrap();
        let checkpoint = opened.state.checkpoint;
        assert_eq!(opened.bad_rows.len(), if generation == 3 { 4 } else { 0 });
        assert!(checkpoint.damaged.iter().map(|key| key.as_str()).eq(bad));
        let mut left = whole.cells.clone();
        left.retain(|(key, _)| !bad.contains(&key.as_str()));
        assert_eq!(checkpoint.cells, left.into());
        drop(opened.store);
    }
}

/// Peers keep the record of the highest generation, so a damaged generation that lies years ahead would lock the node out.
#[test]
fn a_damaged_generation_is_replaced_from_the_wall_clock() {
    let (_dir, path) = temp_store();
    let first = open(&path, NOW, 1).unwrap().generation;
    for bit in 0..64 {
        alter(&path, |txn| {
            txn.open_table(META).unwrap().insert(GENERATION, first.get() ^ 1 << bit).unwrap();
        });
        let opened = open(&path, NOW, 1).unwrap();
        assert_eq!(opened.generation.opened(), NOW, "bit {bit}");
    }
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

async fn snapshot(store: Store) -> (Snapshot, std::thread::JoinHandle<()>) {
    let (storage, thread, mut stored) = start(store);
    storage.snapshot();
    match stored.recv().await {
        Some(StorageEvent::Snapshot(Ok(snapshot))) => (snapshot, thread),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn examine_reports_damage_without_changing_the_store() {
    let (_dir, path) = temp_store();
    assert!(examine(&path).unwrap().is_none() && !path.exists(), "examine creates no file");
    let mut replica = complex_replica();
    write_checkpoint(open(&path, NOW, 1).unwrap().store, replica.checkpoint(), 0).await;
    commit_from(replica.position() + 1, open(&path, NOW, 2).unwrap().store, vec![entries(20)]).await;
    let clean = examine(&path).unwrap().unwrap();
    assert!(clean.bad.is_empty() && clean.gaps.is_empty() && clean.audit.is_clean(), "{clean:?}");
    assert_eq!((clean.checkpoint_agrees, clean.counts.unrepaired), (Some(true), 0));
    assert_eq!((clean.counts.log_rows, clean.counts.notes), (20, 1));
    assert_eq!(clean.counts.position, replica.position() + 20);
    let (running, thread) = snapshot(open(&path, NOW, 3).unwrap().store).await;
    let running = running.examine(&path).unwrap();
    thread.join().unwrap();
    let digests = |found: &ExaminedStore| (found.counts.digest, found.counts.clock_digest);
    assert_eq!(digests(&running), digests(&clean), "a running daemon's too");

    corrupt(&path, CELLS, ("many", 2));
    corrupt(&path, CHECKPOINT, ("copy of clock", 0));
    let bad = examine(&path).unwrap().unwrap();
    assert_eq!(bad.bad.len(), 2, "{:?}", bad.bad);
    assert!(bad.bad[0].starts_with("the copy of clock") && bad.bad[1].starts_with("many, piece 2"));
    assert_eq!(bad.checkpoint_agrees, None, "the digest includes the damaged cell");
    assert_eq!(examine(&path).unwrap().unwrap().bad.len(), 2, "nothing was set aside");
    open(&path, NOW, 4).unwrap();
    let after = examine(&path).unwrap().unwrap();
    assert_eq!(after.checkpoint_agrees, Some(true), "the digest is that of the remaining cells");
    assert_eq!((after.bad.len(), after.counts.unrepaired, after.counts.quarantined_rows), (0, 1, 1));
}

#[tokio::test]
async fn examine_detects_missing_log_rows_and_cells() {
    let (_dir, path) = temp_store();
    write_checkpoint(open(&path, NOW, 1).unwrap().store, complex_replica().checkpoint(), 0).await;
    let position = complex_replica().position();
    commit_from(position + 1, open(&path, NOW, 2).unwrap().store, vec![entries(9)]).await;
    alter(&path, |txn| {
        txn.open_table(ROWS).unwrap().retain(|at, _| ![position + 1, position + 4].contains(&at)).unwrap();
        txn.open_table(CELLS).unwrap().remove(("small", 0)).unwrap();
    });
    let found = examine(&path).unwrap().unwrap();
    assert_eq!(found.gaps, [position + 1..=position + 1, position + 4..=position + 4]);
    assert_eq!((found.checkpoint_agrees, found.bad.len()), (Some(false), 0));
}

#[tokio::test]
async fn compaction_shrinks_the_file_and_loses_nothing() {
    let (_dir, path) = temp_store();
    let mut replica = Replica::new(ReplicaId { node: node(1), generation: Generation::new(7) });
    for n in 0..400 {
        let (key, value) = (format!("k{n}").parse().unwrap(), vec![7; 16 * 1024].try_into().unwrap());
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
    assert!(why.contains("a check is under way"), "{why}");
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
) -> (Storage, std::thread::JoinHandle<()>, mpsc::UnboundedReceiver<StorageEvent>) {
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
    assert!(why.contains("no storage space") || why.contains("space"), "{why}");
    faults.is_full.store(false, std::sync::atomic::Ordering::SeqCst);
    let position = complex_replica().position();
    storage.commit(BatchId(7), position + 1, rows(&entries(3)), Vec::new());
    assert!(matches!(stored.recv().await, Some(StorageEvent::Persisted(BatchId(7)))));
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
    let (storage, thread, mut stored) = start_writer_on_faulty_disk(&path, &faults).await;
    storage.snapshot();
    let Some(StorageEvent::Snapshot(Ok(snapshot))) = stored.recv().await else { panic!("a snapshot") };
    faults.reads.store(usize::MAX, std::sync::atomic::Ordering::SeqCst);
    let failure = snapshot.examine(&path).unwrap_err();
    assert!(failure.because.iter().any(|why| why.contains("the sector cannot be read")), "{failure}");
    drop(storage);
    thread.join().unwrap();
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
    assert!(matches!(stored.recv().await, Some(StorageEvent::Persisted(BatchId(7)))));
    while storage.progress().idle().is_none() {
        std::thread::yield_now();
    }
    assert_eq!(storage.progress().stuck_at(soon()), None, "it has healed");
    drop(storage);
    thread.join().unwrap();
}
