//! All replica states that occur in a model, each stored once with a way to recreate it.
//!
//! As in [`deltas::cache`](crate::deltas::cache). A replica's number stands for its observable state and
//! future behaviour, and for those of the replica that would be recovered from its disk if the process
//! restarted now. The two are compared in each state, so a process may end at any moment, independent of the
//! bound on restarts: only the effects of a *new generation* and of dropped counter reset baselines that a
//! restart restores need a real restart.

use super::process::{ContextId, Disk, Fingerprint, Process, SentMessages, SliceId, Step, parts};
use super::rules::Rules;
use super::writes::{Write, WriteId, dots};
use chinwag_base::{Digest, Generation, Key, NodeId, ReplicaId};
use chinwag_crdt::{Dot, Entry, IncrementRun, KeyContent, Part, Replica};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, Mutex, MutexGuard};

/// The index of a replica state in the cache.
pub type SnapshotId = usize;

/// A replica's state, with the values needed by the properties.
#[derive(Debug)]
pub struct Snapshot {
    start: Arc<Disk>,
    script: Vec<Step>,
    pub(crate) process: Process,
    pub(crate) cells: Vec<(Key, Vec<Part>)>,
    /// Whether recovery from the replica's disk gives the same replica.
    pub is_on_disk: bool,
}

impl Snapshot {
    pub(crate) fn replica(&self) -> &Replica {
        &self.process.replica
    }
}

/// The result of comparing a replica's visible content with the reference definition in `writes`,
/// given all writes made.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SpecComparison {
    /// The replica's clock covers all writes.
    pub covers_all: bool,
    /// The replica lacks a value that its clock covers and that no write has replaced or removed.
    pub hides_live: bool,
    /// The replica shows a value that a covered write has replaced or removed.
    pub shows_dead: bool,
    /// The replica shows exactly the live values, and its counters have the expected totals.
    pub is_exact: bool,
    /// The replica equals a new replica that has read all entries.
    pub equals_replay: bool,
}

/// The state that replicas compare once their clocks are equal.
#[derive(Debug, PartialEq)]
struct ComparedState {
    clock: Digest,
    digest: Digest,
    pending_removals: usize,
    reads: BTreeMap<Key, KeyContent>,
}

impl ComparedState {
    fn of(replica: &Replica) -> Self {
        let read = |key: Key| Some((key.clone(), replica.get(&key)?));
        ComparedState {
            clock: replica.clock_digest(),
            digest: replica.digest(),
            pending_removals: replica.pending_removals(),
            reads: replica.keys().filter_map(read).collect(),
        }
    }
}

type StateKey = (ReplicaId, Fingerprint, Fingerprint, bool, bool, bool, usize);

/// A replica after a step, and the write made by the step.
type StepResult = (SnapshotId, Option<WriteId>);

#[derive(Debug, Default)]
struct CacheTables {
    sent: SentMessages,
    snapshots: Vec<Arc<Snapshot>>,
    numbers: HashMap<StateKey, SnapshotId>,
    steps: HashMap<(SnapshotId, Step), Option<StepResult>>,
    comparisons: HashMap<(SnapshotId, BTreeSet<WriteId>), SpecComparison>,
    by_entries: HashMap<BTreeSet<WriteId>, Arc<ComparedState>>,
}

/// The replicas of one model.
#[derive(Debug)]
pub struct StateCache<R> {
    rules: R,
    pub(crate) keys: Vec<Key>,
    tables: Mutex<CacheTables>,
}

impl<R: Rules> StateCache<R> {
    pub(crate) fn new(rules: R, keys: &[&str]) -> Self {
        let keys = keys.iter().map(|key| key.parse().expect("a key, because it is a short word")).collect();
        StateCache { rules, keys, tables: Mutex::default() }
    }

    fn tables(&self) -> MutexGuard<'_, CacheTables> {
        self.tables.lock().expect("a lock that is not poisoned, because a panic ends the check")
    }

    /// Returns the id of the initial state of replica `at`.
    pub(crate) fn initial(&self, at: usize) -> SnapshotId {
        let start = Arc::new(Disk::default());
        let process = Process::new(replica_id(at, 1), Disk::default());
        intern(&mut self.tables(), start, Vec::new(), process)
    }

    pub(crate) fn snapshot(&self, id: SnapshotId) -> Arc<Snapshot> {
        self.tables().snapshots[id].clone()
    }

    pub(crate) fn covers(&self, snapshot: &Snapshot, write: WriteId) -> bool {
        snapshot.replica().clock().covers(self.tables().sent.writes.get(write).entry.dot)
    }

    pub(crate) fn transfer_context(&self, from: &Snapshot) -> ContextId {
        self.tables().sent.contexts.id(self.rules.transfer_context(from.replica()))
    }

    /// Returns the next slice that `from` sends for the session of `to`; `None` if `to` needs none or `from`
    /// may not send any.
    pub(crate) fn slice(&self, from: &Snapshot, to: &Snapshot, bytes: usize) -> Option<SliceId> {
        let session = to.replica().session().filter(|_| !to.process.has_all_slices)?;
        self.rules.may_send_slices(from.replica(), &session.clock).then(|| {
            let slice = from.replica().slice_after(session.done.as_ref(), bytes);
            self.tables().sent.slices.id(slice)
        })
    }

    /// Returns the replicas whose counter reset baselines may be dropped now,
    /// because no increments remain above them.
    pub(crate) fn droppable_reset_baselines(
        &self,
        snapshot: &Snapshot,
        running: &[Arc<Snapshot>],
        made: &BTreeSet<WriteId>,
    ) -> BTreeSet<ReplicaId> {
        let tables = self.tables();
        let knows_all = |replica: ReplicaId| {
            let dots = made.iter().map(|id| tables.sent.writes.get(*id).entry.dot);
            dots.filter(|dot| dot.replica == replica).all(|dot| snapshot.replica().clock().covers(dot))
        };
        let starts_new_run = |replica: ReplicaId, key: &Key, baseline: IncrementRun| {
            let owner = running.iter().find(|other| other.replica().me() == replica);
            let cell = owner.and_then(|owner| owner.cells.iter().find(|(other, _)| other == key));
            let is_own_run = |part: &Part| match part {
                Part::Share { replica: whose, run: Some(run), .. } => {
                    *whose == replica && run.start <= baseline.last
                }
                _ => false,
            };
            !cell.is_some_and(|(_, parts)| parts.iter().any(is_own_run))
        };

        let mut droppable_reset_baselines = BTreeSet::new();
        let mut stay = BTreeSet::new();
        for (key, parts) in &snapshot.cells {
            for part in parts {
                let Part::Share { replica, run: None, baseline: Some(baseline) } = *part else { continue };
                let is_droppable = self
                    .rules
                    .drops_reset_baselines(knows_all(replica), starts_new_run(replica, key, baseline));
                if is_droppable {
                    droppable_reset_baselines.insert(replica)
                } else {
                    stay.insert(replica)
                };
            }
        }

        droppable_reset_baselines.difference(&stay).copied().collect()
    }

    /// Describes a write for the text of a counterexample.
    pub(crate) fn describe(&self, write: WriteId) -> String {
        let tables = self.tables();
        let Write { op, entry, .. } = tables.sent.writes.get(write);
        let at = entry.dot.replica.node.as_bytes()[0] - 1;
        format!("{op:?} of `{}` by replica {at} (its write {})", entry.key, entry.dot.counter)
    }

    /// Describes a transfer context or a slice.
    pub(crate) fn describe_message(&self, step: &Step) -> String {
        let tables = self.tables();
        match step {
            Step::Context(id) => format!("{:?}", tables.sent.contexts.get(*id)),
            Step::Join(id) => format!("{:?}", tables.sent.slices.get(*id)),
            other => format!("{other:?}"),
        }
    }

    /// The replica after a step, and the write made by it; `None` if the step is impossible.
    pub(crate) fn step(&self, before: SnapshotId, step: &Step) -> Option<StepResult> {
        let mut tables = self.tables();
        if let Some(known) = tables.steps.get(&(before, step.clone())) {
            return *known;
        }
        let snapshot = tables.snapshots[before].clone();
        let after = self.execute(&mut tables, &snapshot, step);
        tables.steps.insert((before, step.clone()), after);
        after
    }

    fn execute(&self, tables: &mut CacheTables, snapshot: &Snapshot, step: &Step) -> Option<StepResult> {
        let me = snapshot.replica().me();
        if *step == Step::Restart {
            let generation = Generation::new(me.generation.get() + 1);
            let disk = snapshot.process.disk.clone();
            let process = Process::new(ReplicaId { generation, ..me }, disk.clone());
            return Some((intern(tables, Arc::new(disk), Vec::new(), process), None));
        }
        let mut process = Process::new(me, Disk::clone(&snapshot.start));
        let mut script = snapshot.script.clone();
        script.push(step.clone());
        for step in &script {
            process.step(&self.rules, &tables.sent, &self.keys, step)?;
        }
        let write = self.write(tables, snapshot, &process, step);
        Some((intern(tables, snapshot.start.clone(), script, process), write))
    }

    /// The write made by a step from one replica state to another.
    fn write(
        &self,
        tables: &mut CacheTables,
        before: &Snapshot,
        after: &Process,
        step: &Step,
    ) -> Option<WriteId> {
        let Step::Local { op, key, .. } = step else { return None };
        let me = after.replica.me();
        let entry = after.replica.entry(Dot::new(me, after.replica.clock().last(me)))?.clone();
        let cell = before.cells.iter().find(|(other, _)| *other == self.keys[*key]);
        let shown = |kind| dots(kind, cell.map_or(&[][..], |(_, parts)| parts));
        let overwrites = op.replaces().map(shown).unwrap_or_default();
        Some(tables.sent.writes.id(Write { entry, op: *op, overwrites }))
    }

    /// Compares a replica's visible content with the reference definition, given the writes `made`.
    pub(crate) fn compare_with_spec(&self, id: SnapshotId, made: &BTreeSet<WriteId>) -> SpecComparison {
        let mut tables = self.tables();
        if let Some(known) = tables.comparisons.get(&(id, made.clone())) {
            return *known;
        }

        let snapshot = tables.snapshots[id].clone();
        let writes = &tables.sent.writes;
        let clock = snapshot.replica().clock();
        let covered: BTreeSet<WriteId> =
            made.iter().copied().filter(|id| clock.covers(writes.get(*id).entry.dot)).collect();
        let live = writes.live(made);
        let shown = writes.shown(made, &snapshot.cells);

        let is_exact = self.keys.iter().all(|key| {
            let total = match snapshot.replica().get(key) {
                Some(KeyContent::Counter { total, .. }) => total,
                Some(KeyContent::Conflict(reads)) => reads.iter().find_map(total_of).unwrap_or(0),
                _ => 0,
            };
            total == writes.sum(&live, key)
        });
        let mut comparison = SpecComparison {
            covers_all: covered == *made,
            hides_live: covered.iter().any(|id| live.contains(id) && !shown.contains(id)),
            shows_dead: shown.iter().any(|id| writes.is_overwritten(*id, &covered)),
            is_exact: is_exact && shown == live,
            equals_replay: true,
        };

        if comparison.covers_all {
            let CacheTables { sent, by_entries, .. } = &mut *tables;
            let expected = by_entries.entry(made.clone()).or_insert_with(|| {
                let mut replica = Replica::new(replica_id(8, 1));
                for id in made {
                    replica.recover(Entry::clone(&sent.writes.get(*id).entry));
                }
                Arc::new(ComparedState::of(&replica))
            });
            comparison.equals_replay = **expected == ComparedState::of(snapshot.replica());
        }

        tables.comparisons.insert((id, made.clone()), comparison);
        comparison
    }
}

fn total_of(read: &KeyContent) -> Option<i128> {
    match read {
        KeyContent::Counter { total, .. } => Some(*total),
        _ => None,
    }
}

fn intern(tables: &mut CacheTables, start: Arc<Disk>, script: Vec<Step>, process: Process) -> SnapshotId {
    let me = process.replica.me();
    let running = Fingerprint::of(&process.replica);
    let recovered = Fingerprint::of(&process.disk.start(me));
    let is_on_disk = running == recovered
        || process.has_dropped
            && running.clone().without_runless_baselines() == recovered.clone().without_runless_baselines();
    let changed = process.replica.changed_cells();
    let number =
        (me, running, recovered, process.has_all_slices, process.has_refused, process.has_dropped, changed);
    let CacheTables { snapshots, numbers, .. } = tables;
    *numbers.entry(number).or_insert_with(|| {
        let cells = parts(&process.replica);
        snapshots.push(Arc::new(Snapshot { start, script, process, cells, is_on_disk }));
        snapshots.len() - 1
    })
}

fn replica_id(at: usize, generation: u64) -> ReplicaId {
    ReplicaId { node: NodeId::from_bytes([at as u8 + 1; 32]), generation: Generation::new(generation) }
}
