//! All replica states that occur in a model, each stored once with a way to recreate it.
//!
//! A [`Replica`] can be neither copied nor hashed, but a checker needs both. So a state refers to its
//! replicas by number. Each number stands for the observable state and future writes of a replica, and for
//! one *script* of steps that leads there. A step is executed by playing the script with that step appended,
//! and only the first time: many combinations of three replicas consist of few replica states.

use super::rules::Rules;
use super::writes::{ClientOp, SpecComparison, Write, WriteId, Writes};
use chinwag_base::{Generation, Key, NodeId, ReplicaId, WallTime};
use chinwag_crdt::{Dot, Entry, Hlc, KeyContent, Op, Replica, Staged};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, Mutex};

/// The index of a replica state in the cache.
pub type SnapshotId = usize;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Step {
    /// An entry is recovered at start-up.
    Recover(WriteId),
    /// A client's operation is staged.
    Local(ClientOp),
    /// A received entry is staged.
    Remote(WriteId),
    /// The disk has taken the staged entries, and their fsync runs.
    Written,
    /// The staged entries become durable.
    Commit,
    /// The staged entries certainly didn't become durable.
    Abort,
    /// The process restarts from its log.
    Crash {
        /// Whether the disk has lost the latest entry.
        is_disk_old: bool,
    },
}

/// A replica's state, with the values needed by the properties.
#[derive(Debug)]
pub struct Snapshot {
    at: usize,
    generation: u64,
    script: Vec<Step>,
    replica: Replica,
    /// The committed entries in order, each once.
    committed: Vec<WriteId>,
    /// The committed entries as a set.
    pub delivered: BTreeSet<WriteId>,
    pub staged: Vec<WriteId>,
    /// The result of comparing the replica's read with the reference definition.
    pub comparison: SpecComparison,
    /// Whether the replica differs from a new replica that has read the same entries in the order of their
    /// ids.
    pub differs: bool,
    /// Whether the replica has refused an entry.
    pub has_refused: bool,
}

/// The observable state of a replica, including its next write.
type Fingerprint = (Vec<WriteId>, Vec<WriteId>, [u8; 16], [u8; 16], String, bool, Dot, Hlc);

#[derive(Debug, Default)]
struct CacheTables {
    writes: Writes,
    snapshots: Vec<Arc<Snapshot>>,
    numbers: BTreeMap<Fingerprint, SnapshotId>,
    steps: HashMap<(SnapshotId, Step), Option<SnapshotId>>,
}

/// The replicas of one model.
#[derive(Debug)]
pub struct StateCache<R> {
    rules: R,
    key: Key,
    tables: Mutex<CacheTables>,
}

/// Offset of the first replica's wall clock.
const CLOCK_AHEAD_MS: u64 = 3_600_000;

impl<R: Rules> StateCache<R> {
    pub(crate) fn new(rules: R) -> Self {
        let key = "key".parse().expect("a key, because it is a short word");
        StateCache { rules, key, tables: Mutex::default() }
    }

    /// Returns the id of the initial state of replica `at`.
    pub(crate) fn initial(&self, at: usize) -> SnapshotId {
        let mut tables = self.tables();
        let snapshot = self.play(&tables, at, 1, Vec::new(), Vec::new(), Vec::new());
        self.intern(&mut tables, snapshot)
    }

    pub(crate) fn snapshot(&self, id: SnapshotId) -> Arc<Snapshot> {
        self.tables().snapshots[id].clone()
    }

    /// Whether the clock of the replica in `snapshot` covers `write`.
    pub(crate) fn covers(&self, snapshot: &Snapshot, write: WriteId) -> bool {
        self.rules.covers(&snapshot.replica, self.dot(write))
    }

    pub(crate) fn dot(&self, write: WriteId) -> Dot {
        self.tables().writes.get(write).entry.dot
    }

    /// Describes a write for the text of a counterexample.
    pub(crate) fn describe(&self, write: WriteId) -> String {
        let tables = self.tables();
        let Write { op, at, entry, .. } = tables.writes.get(write);
        format!("{op:?} of replica {at} (its write {})", entry.dot.counter)
    }

    /// The replica after a step; `None` if the step is impossible.
    pub(crate) fn step(&self, before: SnapshotId, step: Step) -> Option<SnapshotId> {
        let mut tables = self.tables();
        if let Some(known) = tables.steps.get(&(before, step)) {
            return *known;
        }
        let snapshot = tables.snapshots[before].clone();
        let after =
            self.execute(&mut tables, &snapshot, step).map(|snapshot| self.intern(&mut tables, snapshot));
        tables.steps.insert((before, step), after);
        after
    }

    fn tables(&self) -> std::sync::MutexGuard<'_, CacheTables> {
        self.tables.lock().expect("a lock that is not poisoned, because a panic ends the check")
    }

    fn execute(
        &self,
        tables: &mut CacheTables,
        snapshot: &Snapshot,
        step: Step,
    ) -> Option<(Fingerprint, Snapshot)> {
        let mut committed = snapshot.committed.clone();
        let mut staged = snapshot.staged.clone();
        let mut script = snapshot.script.clone();
        let mut generation = snapshot.generation;

        match step {
            Step::Recover(_) => return None,
            Step::Local(op) => staged.push(self.write(tables, snapshot, op)?),
            Step::Remote(id) => staged.extend((!staged.contains(&id)).then_some(id)),
            Step::Written => {}
            Step::Commit if staged.is_empty() => return None,
            Step::Commit => {
                let new: Vec<WriteId> = staged.drain(..).filter(|id| !committed.contains(id)).collect();
                committed.extend(new);
            }
            Step::Abort if staged.is_empty() => return None,
            Step::Abort => staged.clear(),
            Step::Crash { is_disk_old } => {
                if is_disk_old {
                    committed.pop()?;
                }
                staged.clear();
                generation = self.rules.next_generation(generation);
                script = committed.iter().copied().map(Step::Recover).collect();
            }
        }

        if !matches!(step, Step::Crash { .. }) {
            script.push(step);
        }
        Some(self.play(tables, snapshot.at, generation, script, committed, staged))
    }

    /// The write that the replica would make, determined by playing its script.
    fn write(&self, tables: &mut CacheTables, snapshot: &Snapshot, op: ClientOp) -> Option<WriteId> {
        let mut script = snapshot.script.clone();
        script.push(Step::Local(op));
        let (replica, ..) = self.rebuild(tables, snapshot.at, snapshot.generation, &script)?;
        let entry = replica.staged().last()?.clone();
        let seen = snapshot.delivered.iter().chain(&snapshot.staged).copied().collect();
        let overwrites = tables.writes.overwrites(op, &seen);
        let includes = tables.writes.includes(op, snapshot.at, &seen);
        Some(tables.writes.id(Write { entry, op, at: snapshot.at, overwrites, includes }))
    }

    /// Plays a script. Returns the replica, all received entries, and whether it refused any; `None` if an
    /// operation was impossible.
    fn rebuild(
        &self,
        tables: &CacheTables,
        at: usize,
        generation: u64,
        script: &[Step],
    ) -> Option<(Replica, Vec<Arc<Entry>>, bool)> {
        let mut replica = Replica::new(replica_id(at, generation));
        let mut arrived = Vec::new();
        let mut waiting = Vec::new();
        let mut has_refused = false;

        for step in script {
            match *step {
                Step::Recover(id) => {
                    let entry = tables.writes.get(id).entry.clone();
                    replica.recover(Entry::clone(&entry));
                    arrived.push(entry);
                }
                Step::Local(op) => {
                    replica.stage_local(&[op.to_op(self.key.clone(), at)], wall(at)).ok()?;
                    waiting.extend(replica.staged().last().cloned());
                }
                Step::Remote(id) => {
                    let entry = &tables.writes.get(id).entry;
                    waiting.push(entry.clone());
                    if let Some(entry) = self.rules.entry_to_stage(&replica, entry) {
                        has_refused |= matches!(replica.stage_remote(entry, wall(at)), Staged::Refused(_));
                    }
                }
                Step::Commit => {
                    replica.commit();
                    arrived.append(&mut waiting);
                }
                Step::Abort => {
                    replica.abort();
                    waiting.clear();
                }
                Step::Written | Step::Crash { .. } => {}
            }
        }

        Some((replica, arrived, has_refused))
    }

    fn play(
        &self,
        tables: &CacheTables,
        at: usize,
        generation: u64,
        script: Vec<Step>,
        committed: Vec<WriteId>,
        staged: Vec<WriteId>,
    ) -> (Fingerprint, Snapshot) {
        let (mut replica, arrived, has_refused) = self
            .rebuild(tables, at, generation, &script)
            .expect("a script that can be played, because its last step was tried");

        let delivered: BTreeSet<WriteId> = committed.iter().copied().collect();
        let read = self.rules.read(&replica, &self.key, &arrived);
        let comparison = tables.writes.compare_with_spec(&delivered, read.as_ref());
        let differs = !self.equals_replay(tables, &replica, &read, &delivered);

        // A probe write reveals the replica's next dot and timestamp. The probe is never committed, so it
        // stays invisible.
        let probe = "probe".parse().expect("a key, because it is a short word");
        let probed = replica.stage_local(&[Op::Increment { key: probe, by: 1 }], wall(at));
        let next =
            probed.ok().and_then(|_| replica.staged().last()).expect("an increment is always possible");

        let fingerprint = (
            delivered.iter().copied().collect(),
            staged.clone(),
            replica.digest().to_bytes(),
            replica.clock_digest().to_bytes(),
            format!("{read:?} {}", replica.pending_removals()),
            has_refused,
            next.dot,
            next.hlc,
        );
        let snapshot = Snapshot {
            at,
            generation,
            script,
            replica,
            committed,
            delivered,
            staged,
            comparison,
            differs,
            has_refused,
        };
        (fingerprint, snapshot)
    }

    /// Whether the replica equals a new replica that has read the same entries, in another order.
    fn equals_replay(
        &self,
        tables: &CacheTables,
        replica: &Replica,
        read: &Option<KeyContent>,
        delivered: &BTreeSet<WriteId>,
    ) -> bool {
        let mut other = Replica::new(replica_id(9, 1));
        for id in delivered {
            other.recover(Entry::clone(&tables.writes.get(*id).entry));
        }
        let fingerprint = |replica: &Replica| {
            (replica.digest(), replica.clock_digest(), replica.clock().clone(), replica.pending_removals())
        };
        fingerprint(replica) == fingerprint(&other) && *read == other.get(&self.key)
    }

    fn intern(
        &self,
        tables: &mut CacheTables,
        (fingerprint, snapshot): (Fingerprint, Snapshot),
    ) -> SnapshotId {
        let CacheTables { snapshots, numbers, .. } = tables;
        *numbers.entry(fingerprint).or_insert_with(|| {
            snapshots.push(Arc::new(snapshot));
            snapshots.len() - 1
        })
    }
}

fn replica_id(at: usize, generation: u64) -> ReplicaId {
    ReplicaId { node: NodeId::from_bytes([at as u8 + 1; 32]), generation: Generation::new(generation) }
}

/// The wall clock of replica `at`. The clocks stand still, because nothing depends on time,
/// and replica 0 is an hour ahead.
fn wall(at: usize) -> WallTime {
    WallTime::from_unix_ms(1_700_000_000_000).plus_ms(if at == 0 { CLOCK_AHEAD_MS } else { 0 })
}
