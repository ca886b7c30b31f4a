//! Thousands of damaged stores. No start may abort, and each store is either replaced or has its old digest.

use super::*;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use std::ops::Range;

const PAGE_BYTES: usize = 4_096;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Damage {
    FlippedBit,
    FlippedBits,
    ZeroedBlock,
    PageOfNoise,
    /// The disk has lost a write.
    OutdatedPage,
    Truncation,
    /// Each read of one block fails.
    UnreadableBlock,
}

impl Damage {
    const ALL: [Damage; 7] = [
        Damage::FlippedBit,
        Damage::FlippedBits,
        Damage::ZeroedBlock,
        Damage::PageOfNoise,
        Damage::OutdatedPage,
        Damage::Truncation,
        Damage::UnreadableBlock,
    ];

    /// `older` is an earlier content of the file. Returns the bytes that the disk refuses to read.
    fn apply(self, bytes: &mut Vec<u8>, older: &[u8], rng: &mut StdRng) -> Range<usize> {
        // Much of a database is zeros that nothing reads.
        let mut used_byte = |bytes: &[u8]| loop {
            let at = rng.random_range(0..bytes.len());
            if bytes[at] != 0 {
                return at;
            }
        };
        let places: Vec<usize> = (0..64).map(|_| used_byte(bytes)).collect();
        let page_at = |at: usize| at / PAGE_BYTES * PAGE_BYTES..(at / PAGE_BYTES + 1) * PAGE_BYTES;

        match self {
            Damage::FlippedBit => bytes[places[0]] ^= 1 << rng.random_range(0..8),
            Damage::FlippedBits => places.iter().for_each(|at| bytes[*at] ^= 1 << rng.random_range(0..8)),
            Damage::ZeroedBlock => bytes[page_at(places[0])].fill(0),
            Damage::PageOfNoise => rng.fill(&mut bytes[page_at(places[0])]),
            Damage::OutdatedPage => {
                let mut pages = places.into_iter().map(page_at);
                if let Some(page) =
                    pages.find(|it| older.get(it.clone()).is_some_and(|old| *old != bytes[it.clone()]))
                {
                    bytes[page.clone()].copy_from_slice(&older[page]);
                }
            }
            Damage::Truncation => bytes.truncate(places[0].max(1)),
            Damage::UnreadableBlock => return page_at(places[0]),
        }
        0..0
    }
}

/// The files of a store with cells and a log, each as it is after a stop and after a crash.
struct Samples {
    databases: [Vec<u8>; 2],
    /// The database several commits earlier.
    older: Vec<u8>,
    digest: Digest,
}

impl Samples {
    async fn new() -> Self {
        let (_dir, path) = temp_store();
        let mut replica = Replica::new(ReplicaId::ZERO);
        let mut older = Vec::new();
        let all = rows(&entries(300));

        for (round, rows) in (0..).zip(all.chunks(60)) {
            older = std::fs::read(&path).unwrap_or_default();
            let (storage, thread, mut stored) = start(open(&path, NOW, round).unwrap().store);
            let first = replica.position() + 1;
            storage.commit(BatchId(1), first, rows.to_vec(), Vec::new());
            stored.recv().await.unwrap();
            (first..).zip(rows).for_each(|(position, row)| _ = replica.replay(position, row.clone()));
            if round < 4 {
                storage.checkpoint(Box::new(replica.checkpoint()), first);
            }
            drop(storage);
            thread.join().unwrap();
        }

        let stopped = std::fs::read(&path).unwrap();
        let mut running = open(&path, NOW, 9).unwrap().store;
        // Windows can't read a file that redb has locked.
        let crashed = std::fs::read(&path).unwrap_or_else(|_| stopped.clone());
        running.close();
        Samples { databases: [stopped, crashed], older, digest: replica.digest() }
    }
}

/// Does what a daemon's start does. Returns whether the store was replaced.
fn start_on(bytes: &[u8], unreadable: Range<usize>, digest: Digest, trial: &str) -> bool {
    let (dir, path) = temp_store();
    std::fs::write(&path, bytes).unwrap();
    make_unreadable(&path, unreadable.start as u64..unreadable.end as u64, usize::MAX);
    crate::format::check(dir.path()).unwrap_or_else(|why| panic!("{trial}: {why}"));
    let error = match open(&path, NOW, 10) {
        Ok(Loaded { state, .. }) => {
            let replica = Replica::recovered(ReplicaId::ZERO, state.checkpoint, state.rows);
            assert!(replica.digest() == digest && replica.integrity().may_read_all(), "{trial}: other keys");
            return false;
        }
        Err(error) => error,
    };
    assert_eq!(error.kind, ErrorKind::Damaged, "{trial}: {error}");
    let (aside, _) =
        crate::state::repair::salvage_store(&path, None).unwrap_or_else(|why| panic!("{trial}: {why}"));
    assert!(std::fs::read(aside).unwrap() == bytes, "{trial}: the damaged store was written");
    open(&path, NOW, 11).unwrap_or_else(|why| panic!("{trial}: {why}"));
    true
}

/// Runs the trials with these numbers, which are added to the seed.
async fn run_trials(trials: Range<usize>) {
    let first_seed = std::env::var("CHINWAG_SEED").map_or(1, |seed| seed.parse().unwrap());
    let samples = Samples::new().await;
    let mut tally = BTreeMap::<_, usize>::new();
    for (seed, damage) in
        (first_seed..).zip(Damage::ALL.into_iter().cycle()).take(trials.end).skip(trials.start)
    {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut bytes = samples.databases[rng.random_range(0..2)].clone();
        let unreadable = damage.apply(&mut bytes, &samples.older, &mut rng);
        let is_replaced = start_on(&bytes, unreadable, samples.digest, &format!("{damage:?}, seed {seed}"));
        *tally.entry((damage, is_replaced)).or_default() += 1;
    }
    println!("by damage, and whether the store was replaced: {tally:?}");
    assert!(tally.keys().any(|(_, is_replaced)| *is_replaced), "the damage was real");
}

#[tokio::test]
async fn a_sample_of_damaged_stores_is_replaced_or_has_its_digest() {
    run_trials(0..Damage::ALL.len()).await;
}

// In one test, 4,000 trials would take one core for nearly the whole time limit.
#[tokio::test]
#[ignore = "slow"]
async fn each_of_2000_damaged_stores_is_replaced_or_has_its_digest() {
    run_trials(0..2_000).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn each_of_2000_further_damaged_stores_is_replaced_or_has_its_digest() {
    run_trials(2_000..4_000).await;
}
