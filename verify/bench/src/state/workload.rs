//! The data of the experiments: the same keys and values for every system, and chinwag's entries for them.

use anyhow::{Context as _, Result};
use chinwag_base::{Generation, Key, Keypair, NodeId, OverlayId, ReplicaId, Value, WallTime, codec};
use chinwag_crdt::{
    CellStoreBuilder, Checkpoint, Cursor, Dot, Dots, Effect, Entry, Hlc, Op, Replica, Row, Signer,
};
use rand::{Rng as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use std::sync::Arc;

/// The wall clock's reading when an experiment begins, in Unix milliseconds.
pub const WALL_MS: u64 = 1_800_000_000_000;

/// A node id, as random as a public key.
pub fn node(number: usize) -> NodeId {
    let mut bytes = [0; 32];
    ChaCha8Rng::seed_from_u64(number as u64 ^ 0x6e6f_6465).fill_bytes(&mut bytes);
    NodeId::from_bytes(bytes)
}

/// A replica of a node, with a generation as large as a daemon's.
pub fn replica(number: usize, generation: u64) -> ReplicaId {
    let wall = WallTime::from_unix_ms(WALL_MS - 1_000_000 + generation);
    ReplicaId { node: node(number), generation: Generation::next(None, wall, number as u32) }
}

/// The name of the `n`-th key, which node `n % writers` writes.
pub fn key_name(writers: usize, n: usize) -> String {
    format!("app/node-{:04}/key-{:06}", n % writers, n / writers)
}

/// The value of the `version`-th write to the `n`-th key: hexadecimal digits, which compress to half their size at
/// best.
pub fn value(n: usize, version: u64, bytes: usize) -> String {
    let mut rng = ChaCha8Rng::seed_from_u64((n as u64) << 20 | version);
    let mut text = String::with_capacity(bytes + 16);
    while text.len() < bytes {
        text.push_str(&format!("{:016x}", rng.next_u64()));
    }
    text.truncate(bytes);
    text
}

/// Keys with their values and latest writers.
#[derive(Debug, Clone)]
pub struct Workload {
    writers: usize,
    value_bytes: usize,
    /// The newest dot of each key.
    newest: Vec<Option<Dot>>,
    /// The last counter of each writer's current generation.
    counters: Vec<u64>,
    generation: u64,
    version: u64,
}

impl Workload {
    /// Keys of several writers, not written yet.
    pub fn new(writers: usize, keys: usize, value_bytes: usize) -> Self {
        Workload {
            writers,
            value_bytes,
            newest: vec![None; keys],
            counters: vec![0; writers],
            generation: 1,
            version: 0,
        }
    }

    /// Number of keys.
    pub fn keys(&self) -> usize {
        self.newest.len()
    }

    /// Number of writers.
    pub fn writers(&self) -> usize {
        self.writers
    }

    /// Starts a new generation of all writers.
    pub fn next_generation(&mut self) {
        self.generation += 1;
        self.counters.fill(0);
    }

    /// Writes these keys again, replacing their values.
    ///
    /// # Errors
    /// If a key or a value is too long.
    pub fn write(&mut self, keys: impl IntoIterator<Item = usize>) -> Result<Vec<Arc<Entry>>> {
        self.version += 1;
        let mut entries = Vec::new();
        for n in keys {
            let writer = n % self.writers;
            self.counters[writer] += 1;
            let dot = Dot::new(replica(writer, self.generation), self.counters[writer]);
            let seen = self.newest[n].replace(dot);
            entries.push(Arc::new(Entry {
                dot,
                hlc: Hlc::new(WALL_MS - 500_000 + self.version, 0),
                key: key(self.writers, n)?,
                effect: Effect::Set { value: as_value(&value(n, self.version, self.value_bytes))? },
                removed: seen.into_iter().collect::<Dots>(),
            }));
        }
        Ok(entries)
    }
}

/// The `n`-th key.
///
/// # Errors
/// If the key is too long.
pub fn key(writers: usize, n: usize) -> Result<Key> {
    key_name(writers, n).parse().with_context(|| format!("key {n}"))
}

/// A text as a value.
///
/// # Errors
/// If the text is too long for a value.
pub fn as_value(text: &str) -> Result<Value> {
    Value::new(text.as_bytes()).context("a value that is too long")
}

/// The operation that sets a key.
///
/// # Errors
/// If key or value are too long.
pub fn set(key: &str, value: &str) -> Result<Op> {
    Ok(Op::Set { key: key.parse().with_context(|| key.to_owned())?, value: as_value(value)? })
}

/// The minimum size of a write in any encoding: its dot, its key and its value.
pub fn ideal_bytes(entry: &Entry) -> usize {
    let value = match &entry.effect {
        Effect::Set { value } => value.as_bytes().len(),
        Effect::Add { element } => element.as_bytes().len(),
        _ => 0,
    };
    codec::encode(&entry.dot).len() + entry.key.as_str().len() + value
}

/// The whole state of a replica, as on its disk with an empty log.
pub fn checkpoint(replica: &Replica) -> Checkpoint<CellStoreBuilder> {
    let mut cells = CellStoreBuilder::default();
    let mut after: Option<Cursor> = None;
    loop {
        let slice = replica.slice_after(after.as_ref(), usize::MAX);
        for (key, parts) in slice.cells {
            cells.put(key, parts);
        }
        match slice.extent {
            chinwag_crdt::Extent::Range { until: Some(until), .. } => after = Some(until),
            _ => {
                let clock = replica.clock().clone();
                return Checkpoint { position: 1, clock, cells, ..Checkpoint::default() };
            }
        }
    }
}

/// One signer for all writers. Signatures are checked before messages reach a `Gossip`.
pub fn signer() -> Signer {
    Signer::new(Keypair::from_secret([1; 32]), OverlayId::from_bytes([1; 16]))
}

/// These entries as the rows of a log, in bundles that are as large as possible. Unsigned entries wouldn't be sent to peers.
pub fn log(entries: &[Arc<Entry>]) -> Vec<(u64, Row)> {
    let mut entries = entries.to_vec();
    entries.sort_by_key(|entry| entry.dot);
    let generations = entries.chunk_by(|one, next| one.dot.replica == next.dot.replica);
    (1..).zip(generations.flat_map(|entries| signer().sign(entries)).map(Row::Bundle)).collect()
}

/// A replica that has applied these entries.
pub fn replica_of<'a>(me: ReplicaId, entries: impl IntoIterator<Item = &'a Arc<Entry>>) -> Replica {
    let mut replica = Replica::new(me);
    for entry in entries {
        replica.recover(Entry::clone(entry));
    }
    replica
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rewrite_removes_the_earlier_dot_and_a_checkpoint_restores_the_replica() {
        let mut workload = Workload::new(4, 3_000, 40);
        let mut all = workload.write(0..3_000).unwrap();
        workload.next_generation();
        all.extend(workload.write([7, 8]).unwrap());
        assert_eq!(all[3_000].removed.iter().next(), Some(all[7].dot));
        let whole = replica_of(replica(100, 1), &all);
        assert_eq!(whole.len(), 3_000);
        let mut again = Replica::new(replica(101, 1));
        again.recover_checkpoint(checkpoint(&whole));
        assert_eq!((again.digest(), again.clock_digest()), (whole.digest(), whole.clock_digest()));
        assert_eq!(again.log_len(), 0);
        assert_eq!(value(3, 1, 40).len(), 40);
        // A key, and 32 bytes of a node's id with some of its generation and counter.
        let ideal = ideal_bytes(&all[0]) - all[0].key.as_str().len() - 40;
        assert!((40..50).contains(&ideal), "{ideal}");
    }
}
