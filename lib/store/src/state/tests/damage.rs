//! Damaged rows and pages: what a start refuses, what the salvage reads, and what a check reports.

mod random;

use super::*;
use crate::database;
use crate::database::faulty::make_unreadable;
use crate::rows::Checksummed as _;

/// Salvages the damaged store at `path`, whose bundles are those of [`rows`].
fn salvaged(path: &Path) -> salvage::Salvaged {
    salvage::read(path, |_| true).unwrap()
}

/// Returns why a start refuses the store at `path`, which must stay unchanged.
fn refusal(path: &Path) -> String {
    let before = std::fs::read(path).unwrap();
    let error = open(path, NOW, 2).map(drop).unwrap_err();
    assert_eq!(error.kind, ErrorKind::Damaged, "{error}");
    assert!(std::fs::read(path).unwrap() == before, "the damaged store was written");
    error.to_string()
}

#[tokio::test]
async fn a_bad_log_row_is_skipped_and_the_rest_is_salvaged() {
    let (_dir, path) = temp_store();
    commit(open(&path, NOW, 1).unwrap().store, vec![entries(10)]).await;
    alter(&path, |txn| {
        let mut log = txn.open_table(ROWS).unwrap();
        let mut row = log.get(4).unwrap().unwrap().value().to_vec();
        let last = row.len() - 1;
        row[last] ^= 1;
        log.insert(4, row.as_slice()).unwrap();
        log.insert(7, [].as_slice()).unwrap();
    });
    assert!(refusal(&path).contains("the checksum is wrong"));
    let counters: Vec<u64> = salvaged(&path).bundles.iter().map(|bundle| bundle.first().counter).collect();
    assert_eq!(counters, [1, 2, 3, 5, 6, 8, 9, 10]);
}

#[tokio::test]
async fn an_old_log_row_does_not_return_beside_the_cell_that_has_replaced_it() {
    let (_dir, path) = temp_store();
    let mut replica = replica_with_keys(0);
    let set = |key: &str, value: &str| Op::Set {
        key: key.parse().unwrap(),
        value: value.as_bytes().to_vec().try_into().unwrap(),
    };
    let delete = Op::Delete { key: "deleted".parse().unwrap(), kind: None };
    for op in [set("k", "old"), set("deleted", "old"), set("k", "new"), delete] {
        replica.stage_local(&[op], NOW).unwrap();
    }
    let rows = rows(replica.staged());
    replica.commit();
    create(&path, &Content { checkpoint: replica.full_checkpoint(), rows, ..Content::default() }).unwrap();
    alter(&path, |txn| {
        for position in [3, 4] {
            txn.open_table(ROWS).unwrap().insert(position, [].as_slice()).unwrap();
        }
    });
    assert_eq!(salvaged(&path).state.digest(), replica.digest());
}

/// A store in which `k10` and `k40` were deleted, and whose file still has their rows.
async fn store_with_deleted_keys(path: &Path) -> Replica {
    let mut replica = replica_with_keys(60);
    let (storage, thread, mut stored) = start(open(path, NOW, 1).unwrap().store);
    storage.checkpoint(Box::new(replica.checkpoint()), 0);
    stored.recv().await.unwrap();
    let mut deleted = replica.full_checkpoint().cells;
    deleted.retain(|(key, _)| matches!(key.as_str(), "k10" | "k40"));
    let deletes = ["k10", "k40"].map(|key| Op::Delete { key: key.parse().unwrap(), kind: None });
    replica.stage_local(&deletes, NOW).unwrap();
    replica.commit();
    storage.checkpoint(Box::new(replica.checkpoint()), 0);
    drop(storage);
    thread.join().unwrap();
    // redb may have reused or cut off the freed pages, so a table that nothing reads stands for them.
    alter(path, |txn| {
        let mut freed = txn.open_table(TableDefinition::<u64, &[u8]>::new("freed")).unwrap();
        for (index, (key, parts)) in (0..).zip(deleted) {
            freed.insert(index, (key, 0_u32, parts).to_row().as_slice()).unwrap();
        }
    });
    replica
}

#[tokio::test]
async fn a_flipped_bit_in_a_value_costs_that_key_and_brings_back_no_deleted_one() {
    let (_dir, path) = temp_store();
    let whole = store_with_deleted_keys(&path).await;
    let mut bytes = std::fs::read(&path).unwrap();
    // The deleted keys lie between the damaged ones.
    for key in ["k1", "k5"] {
        // A row begins with its key, the number of its piece and the number of its parts.
        bits_in(&bytes, &format!("\x02{key}\0\x01"), 90)
            .into_iter()
            .step_by(8)
            .for_each(|bit| bytes[bit / 8] ^= 1);
    }
    std::fs::write(&path, bytes).unwrap();
    refusal(&path);
    let found = salvaged(&path);
    assert!(found.unreadable.iter().map(|key| key.as_str()).eq(["k1", "k5"]));
    assert!(found.state.keys().eq(whole.keys().filter(|key| !found.unreadable.contains(key))));
    assert!(found.state.clock() == whole.clock() && found.generation.opened() == NOW);
}

#[tokio::test]
async fn the_file_is_searched_only_for_the_keys_of_a_failed_page() {
    let (_dir, path) = temp_store();
    store_with_deleted_keys(&path).await;
    let mut bytes = std::fs::read(&path).unwrap();
    // A page starts with its type. Its rows are intact.
    let has_key = |page: &&mut [u8]| !bits_in(page, "\x02k0\0", 0).is_empty();
    bytes.chunks_mut(4_096).filter(has_key).for_each(|page| page[0] = 9);
    std::fs::write(&path, bytes).unwrap();
    refusal(&path);
    let found = salvaged(&path).state;
    let has = |key: &str| found.get(&key.parse().unwrap()).is_some();
    assert_eq!(["k0", "k9", "k40"].map(has), [true, true, false]);
    assert!(found.len() >= 58);
}

#[tokio::test]
async fn a_block_is_damaged_only_if_it_fails_again_while_another_is_readable() {
    let (_dir, path) = temp_store();
    store_with_deleted_keys(&path).await;
    let before = std::fs::read(&path).unwrap();

    make_unreadable(&path, 0..u64::MAX, usize::MAX);
    let unusable = ErrorKind::DatabaseUnusable { path: path.clone() };
    assert_eq!(open(&path, NOW, 2).map(drop).unwrap_err().kind, unusable);
    assert_eq!(crate::state::repair::salvage_store(&path, None).unwrap_err().kind, unusable);
    assert!(std::fs::read(&path).unwrap() == before);

    make_unreadable(&path, 0..4_096, usize::MAX);
    assert!(refusal(&path).contains("the block at byte 0 cannot be read"));
    assert!(salvaged(&path).state.len() >= 58);

    // The whole disk is away for a moment.
    for failures in 1..4 {
        make_unreadable(&path, 0..u64::MAX, failures);
        open(&path, NOW, 2).unwrap();
    }
}

/// Corruption gives an error or fewer entries, but never a panic or a wrong entry.
#[tokio::test]
#[ignore = "slow"]
async fn random_corruption_never_yields_a_wrong_entry() {
    let (dir, path) = temp_store();
    let all = entries(200);
    commit(open(&path, NOW, 1).unwrap().store, vec![all.clone()]).await;
    let whole = std::fs::read(&path).unwrap();

    let mut refused = 0;
    let mut lost = 0;
    // Even rounds damage 16 adjacent bytes; odd rounds flip single bits all over the file.
    let places = |seed: u64, n: u64| (seed * 64 + n).wrapping_mul(0x9e37_79b9_7f4a_7c15) % whole.len() as u64;
    for i in 0..300 {
        let mut bytes = whole.clone();
        let first = places(i, 0) as usize;
        let len = if i % 2 == 0 { 16 } else { 0 };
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

/// Pages can be damaged after the start has checked them.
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
    assert!(why.to_string().contains("inconsistent") && why.to_string().contains("store.redb"), "{why}");
    thread.join().expect("the thread has not panicked");
}

/// Decodes lines of an offset and bytes, both hexadecimal. The bytes between the lines are zeros.
fn from_hex_dump(dump: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    for (offset, hex) in dump.lines().map(|line| line.split_once(' ').unwrap()) {
        bytes.resize(usize::from_str_radix(offset, 16).unwrap(), 0);
        bytes.extend((0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()));
    }
    bytes
}

/// Each of these stores has 64 flipped bits, and has aborted every start of a daemon.
#[test]
fn a_store_with_a_damaged_list_of_freed_pages_is_set_aside_unchanged() {
    for dump in [include_str!("stores/freed-pages-1.hex"), include_str!("stores/freed-pages-2.hex")] {
        let (_dir, path) = temp_store();
        let damaged = from_hex_dump(dump);
        std::fs::write(&path, &damaged).unwrap();
        let results = [
            open(&path, NOW, 1).map(drop),
            examine(&path).map(drop),
            read_replica(&path).map(drop),
            database::verify(&path, FORMAT),
        ];
        assert_eq!(results.map(|result| result.unwrap_err().kind), [const { ErrorKind::Damaged }; 4]);
        let (aside, _) = crate::state::repair::salvage_store(&path, None).unwrap();
        assert!(std::fs::read(aside).unwrap() == damaged, "the damaged store was written");
        open(&path, NOW, 2).unwrap();
    }
}

/// A page without our rows is free, and then its damage is harmless, or it is redb's own.
#[test]
fn no_commit_trusts_a_damaged_page_of_the_allocator() {
    type Start = fn(&Path) -> Result<(), StoreError>;
    let starts: [Start; 2] = [|path| open(path, NOW, 1).map(drop), |path| crate::dht::open(path).map(drop)];
    for start in starts {
        let (_dir, path) = temp_store();
        (0..3).try_for_each(|_| start(&path)).unwrap();
        let intact = std::fs::read(&path).unwrap();

        let mut refused = 0;
        for (number, page) in intact.chunks(4_096).enumerate() {
            let has = |text: &str| page.windows(text.len()).any(|bytes| bytes == text.as_bytes());
            let is_leaf = page[0] == 1;
            if !is_leaf || has("format") || has("meta") {
                continue;
            }
            // The end of the first value, and a byte in a key or a value.
            for offset in [4, 30] {
                let mut damaged = intact.clone();
                damaged[number * 4_096 + offset] ^= 1;
                std::fs::write(&path, &damaged).unwrap();
                let is_in_use = database::verify(&path, FORMAT).is_err();
                assert_eq!(start(&path).is_err(), is_in_use, "byte {offset} of page {number}");
                assert!(!is_in_use || std::fs::read(&path).unwrap() == damaged, "page {number} was written");
                refused += usize::from(is_in_use);
            }
        }
        assert!(refused >= 4, "only {refused} flips were in redb's own pages");
    }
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

/// Corrupts one row of a cell and the first copy of the metadata.
#[tokio::test]
async fn the_salvage_reads_damaged_metadata_from_its_second_copy() {
    let (_dir, path) = temp_store();
    let whole = complex_replica().checkpoint();
    write_checkpoint(open(&path, NOW, 1).unwrap().store, whole.clone(), 0).await;
    corrupt(&path, CHECKPOINT, ("clock", 0));
    corrupt(&path, CHECKPOINT, ("head", 0));
    refusal(&path);
    corrupt(&path, CELLS, ("many", 2));
    let found = salvaged(&path);
    assert_eq!(found.state.clock(), &whole.clock);
    assert!(found.unreadable.iter().map(|key| key.as_str()).eq(["many"]));
    let elements = found.state.set_len(&"many".parse().unwrap());
    assert!((150..200).contains(&elements) && found.state.len() == 4, "{elements} elements");

    corrupt(&path, CHECKPOINT, ("copy of clock", 0));
    let guessed = salvaged(&path).state;
    assert!(guessed.keys().all(|key| guessed.writes_in(&key).all(|dot| guessed.clock().covers(dot))));
    assert!(whole.clock.contains_all(guessed.clock()));
}

/// Changes the cells or the metadata of a new store, and returns why it is refused.
async fn refusal_after(damage: impl FnOnce(&Path)) -> String {
    let (_dir, path) = temp_store();
    write_checkpoint(open(&path, NOW, 1).unwrap().store, complex_replica().checkpoint(), 0).await;
    damage(&path);
    let error = open(&path, NOW, 2).map(drop).unwrap_err();
    assert_eq!(error.kind, ErrorKind::Damaged, "{error}");
    assert!(open(&path, NOW, 3).is_err(), "the first start has removed the evidence");
    error.to_string()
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
        assert!(
            why.contains(if is_zeroed { "the checksum is wrong" } else { "under the wrong key" }),
            "{why}"
        );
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
    refusal(&path);
}

/// Flips each of the bits that `choose` picks from a store with 60 cells on several pages, and starts twice:
/// the first start may write to the damaged page. Each cell must be intact, or the store refused.
async fn assert_no_flip_loses_a_cell(choose: impl FnOnce(&[u8]) -> Vec<usize>) {
    let (dir, path) = temp_store();
    let whole = replica_with_keys(60).checkpoint();
    write_checkpoint(open(&path, NOW, 1).unwrap().store, whole.clone(), 0).await;
    let intact = std::fs::read(&path).unwrap();

    let damaged = dir.path().join("damaged.redb");
    let mut refused = 0;
    for bit in choose(&intact) {
        let mut bytes = intact.clone();
        bytes[bit / 8] ^= 1 << (bit % 8);
        std::fs::write(&damaged, bytes).unwrap();
        for start in 3..5 {
            let Ok(checkpoint) = open(&damaged, NOW, start).map(|opened| opened.state.checkpoint) else {
                refused += 1;
                break;
            };
            let cells: BTreeMap<_, _> = checkpoint.cells.iter().collect();
            for (key, parts) in &whole.cells {
                assert!(cells.get(key) == Some(parts), "bit {bit}, start {start}: {key} is lost");
            }
            assert_eq!(checkpoint.clock, whole.clock, "bit {bit}, start {start}");
        }
    }
    assert!(refused > 0, "no flip was in a page that is in use");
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
    assert_eq!(opened.lost_rows, []);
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
    refusal(&path);
    let found = salvaged(&path);
    assert!(found.unreadable.iter().map(|key| key.as_str()).eq(bad));
    // The set has further rows.
    assert_eq!(found.state.len(), replica.len() - 3);
}

/// Peers keep the record of the highest generation, so a damaged generation that lies years ahead would lock
/// the node out.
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
async fn examine_reports_damage_without_changing_the_store() {
    let (_dir, path) = temp_store();
    assert!(examine(&path).unwrap().is_none() && !path.exists(), "examine creates no file");
    let mut replica = complex_replica();
    write_checkpoint(open(&path, NOW, 1).unwrap().store, replica.checkpoint(), 0).await;
    commit_from(replica.position() + 1, open(&path, NOW, 2).unwrap().store, vec![entries(20)]).await;
    let clean = examine(&path).unwrap().unwrap();
    assert!(clean.bad.is_empty() && clean.gaps.is_empty() && clean.audit.is_clean(), "{clean:?}");
    assert_eq!(clean.checkpoint_agrees, Some(true));
    assert_eq!((clean.counts.log_rows, clean.counts.notes), (20, 1));
    assert_eq!(clean.counts.position, replica.position() + 20);
    let (running, thread) = snapshot(open(&path, NOW, 3).unwrap().store).await;
    let running = running.examine(&path).unwrap();
    thread.join().unwrap();
    let digests = |found: &ExaminedStore| (found.counts.digest, found.counts.clock_digest);
    assert_eq!(digests(&running), digests(&clean), "a running daemon's too");

    corrupt(&path, CELLS, ("many", 2));
    let damaged = std::fs::read(&path).unwrap();
    assert_eq!(examine(&path).unwrap_err().kind, ErrorKind::Damaged);
    assert!(std::fs::read(&path).unwrap() == damaged, "the check has written");
}

#[tokio::test]
async fn a_store_that_fails_its_check_takes_no_further_write() {
    let (_dir, path) = temp_store();
    commit(open(&path, NOW, 1).unwrap().store, vec![entries(10)]).await;
    let mut store = open(&path, NOW, 2).unwrap().store;
    assert_eq!(
        examine(&path).unwrap_err().kind,
        ErrorKind::DatabaseUnusable { path: path.clone() },
        "the store is in use"
    );
    store.close();
    let mut bytes = std::fs::read(&path).unwrap();
    bits_in(&bytes, "vvvv", 0).into_iter().for_each(|bit| bytes[bit / 8] = 0);
    std::fs::write(&path, &bytes).unwrap();
    let (storage, thread, mut stored) = start(store);
    storage.snapshot();
    assert!(matches!(stored.recv().await, Some(StorageEvent::Snapshot(Err(_)))));
    storage.commit(BatchId(1), 11, rows(&entries(1_000)), Vec::new());
    assert!(matches!(stored.recv().await, Some(StorageEvent::Failed(..))));
    drop(storage);
    thread.join().unwrap();
    assert!(std::fs::read(&path).unwrap() == bytes);
}

#[tokio::test]
async fn a_flipped_bit_in_the_format_is_damage_and_not_another_release() {
    let (dir, path) = temp_store();
    drop(open(&path, NOW, 1).unwrap());
    let mut bytes = std::fs::read(&path).unwrap();
    let number = FORMAT.to_le_bytes();
    for page in bytes.chunks_mut(4_096).filter(|page| !bits_in(page, "generation sum", 0).is_empty()) {
        let at = page.windows(8).position(|it| it == number).unwrap();
        page[at] ^= 64;
    }
    std::fs::write(&path, bytes).unwrap();
    crate::format::check(dir.path()).unwrap();
    refusal(&path);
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
