//! One process with its disk: executes every possible step on a real replica.

use super::rules::Rules;
use super::writes::{WriteId, Writes};
use crate::deltas::writes::ClientOp;
use chinwag_base::{Key, ReplicaId, WallTime};
use chinwag_crdt::{
    Checkpoint, Cursor, Dot, Entry, Part, PartId, Replica, Row, Slice, Staged, TransferContext,
};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt::Debug;
use std::sync::Arc;

/// The index of a transfer context among the sent messages.
pub type ContextId = usize;
/// The index of a slice among the sent messages.
pub type SliceId = usize;

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Step {
    /// A client's operation, durable at once.
    Local {
        op: ClientOp,
        /// The index of its key.
        key: usize,
        /// Number of writes made before, which determines the time.
        count: usize,
    },
    /// An entry is received.
    Entry(WriteId),
    /// A session starts.
    Context(ContextId),
    /// A slice is received.
    Join(SliceId),
    /// The session ends after all slices.
    Cover,
    /// The session is abandoned.
    Break,
    /// The counter reset baselines of these replicas' runs of increments are dropped.
    DropResetBaselines(BTreeSet<ReplicaId>),
    Checkpoint,
    Restart,
}

/// The content of a disk: all rows ever written, and the latest checkpoint.
#[derive(Debug, Clone, Default)]
pub(crate) struct Disk {
    checkpoint: Checkpoint,
    cells: BTreeMap<Key, Vec<Part>>,
    rows: Vec<(u64, Row)>,
}

impl Disk {
    fn log(&mut self, replica: &Replica, row: Row) {
        self.rows.push((replica.position(), row));
    }

    /// Writes a checkpoint of the changes.
    fn checkpoint(&mut self, replica: &mut Replica) {
        let mut checkpoint = replica.checkpoint();
        for (key, parts) in std::mem::take(&mut checkpoint.cells) {
            if parts.is_empty() {
                self.cells.remove(&key);
            } else {
                self.cells.insert(key, parts);
            }
        }
        self.checkpoint = checkpoint;
    }

    /// The replica recovered by a new process.
    pub(crate) fn start(&self, me: ReplicaId) -> Replica {
        let mut replica = Replica::new(me);
        let cells = self.cells.iter().map(|(key, parts)| (key.clone(), parts.clone())).collect();
        replica.recover_checkpoint(Checkpoint { cells, ..self.checkpoint.clone() });
        for (position, row) in &self.rows {
            replica.replay(*position, row.clone());
        }
        replica
    }
}

/// A table that stores each distinct message once, and identifies it by index.
#[derive(Debug)]
pub(crate) struct Interner<T> {
    all: Vec<T>,
    by_text: HashMap<String, Vec<usize>>,
}

impl<T> Default for Interner<T> {
    fn default() -> Self {
        Interner { all: Vec::new(), by_text: HashMap::new() }
    }
}

impl<T: Debug + PartialEq> Interner<T> {
    pub(crate) fn id(&mut self, message: T) -> usize {
        let same = self.by_text.entry(format!("{message:?}")).or_default();
        same.iter().copied().find(|id| self.all[*id] == message).unwrap_or_else(|| {
            same.push(self.all.len());
            self.all.push(message);
            self.all.len() - 1
        })
    }

    pub(crate) fn get(&self, id: usize) -> &T {
        &self.all[id]
    }
}

/// All messages sent in any state of a model.
#[derive(Debug, Default)]
pub(crate) struct SentMessages {
    pub(crate) writes: Writes,
    pub(crate) contexts: Interner<TransferContext>,
    pub(crate) slices: Interner<Slice>,
}

#[derive(Debug)]
pub(crate) struct Process {
    pub(crate) replica: Replica,
    pub(crate) disk: Disk,
    /// Whether all slices of the session have arrived.
    pub(crate) has_all_slices: bool,
    /// Whether the replica has refused any message.
    pub(crate) has_refused: bool,
    /// Whether the replica has dropped counter reset baselines, which may return after a restart.
    pub(crate) has_dropped: bool,
}

impl Process {
    pub(crate) fn new(me: ReplicaId, disk: Disk) -> Self {
        let replica = disk.start(me);
        Process { replica, disk, has_all_slices: false, has_refused: false, has_dropped: false }
    }

    /// Executes a step; `None` if it is impossible. Restarts are handled separately.
    pub(crate) fn step(
        &mut self,
        rules: &impl Rules,
        sent: &SentMessages,
        keys: &[Key],
        step: &Step,
    ) -> Option<()> {
        match step {
            Step::Local { op, key, count } => self.local(*op, keys[*key].clone(), *count)?,
            Step::Entry(id) => self.entry(rules, &sent.writes.get(*id).entry),
            Step::Context(id) => {
                let transfer_context = sent.contexts.get(*id).clone();
                self.has_refused |= self.replica.admit_context(&transfer_context, |_| true).is_err();
                self.replica.begin_transfer(transfer_context.clone());
                self.has_all_slices = false;
                self.disk.log(&self.replica, Row::TransferBegun(transfer_context));
            }
            Step::Join(id) => {
                self.replica.session()?;
                let slice = sent.slices.get(*id);
                for slice in rules.joined(slice) {
                    self.has_refused |= self.replica.admit_slice(&slice).is_err();
                    self.replica.join(&slice);
                    self.disk.log(&self.replica, Row::Slice(slice));
                }
                self.has_all_slices = rules.is_last(slice);
            }
            Step::Cover => {
                self.replica.session().filter(|_| self.has_all_slices)?;
                self.replica.complete_transfer();
                self.disk.log(&self.replica, Row::TransferCompleted);
            }
            Step::Break => {
                self.replica.session()?;
                self.replica.abort_transfer();
                if rules.logs_abandoned_sessions() {
                    self.disk.log(&self.replica, Row::TransferAborted);
                }
            }
            Step::DropResetBaselines(droppable_reset_baselines) => {
                self.has_dropped = true;
                (self.replica.drop_reset_baselines(|replica| droppable_reset_baselines.contains(&replica))
                    > 0)
                .then_some(())?;
            }
            Step::Checkpoint => self.disk.checkpoint(&mut self.replica),
            Step::Restart => return None,
        }

        self.has_all_slices &= self.replica.session().is_some();
        Some(())
    }

    fn local(&mut self, op: ClientOp, key: Key, count: usize) -> Option<()> {
        let at = usize::from(self.replica.me().node.as_bytes()[0]) - 1;
        self.replica.stage_local(&[op.to_op(key, at)], wall(count)).ok()?;
        let entry = self.replica.staged().last()?.clone();
        self.replica.commit();
        self.disk.log(&self.replica, Row::Bundle(Arc::new(entry.into())));
        Some(())
    }

    fn entry(&mut self, rules: &impl Rules, entry: &Arc<Entry>) {
        match self.replica.stage_remote(Entry::clone(entry), wall(0)) {
            Staged::New => drop(self.replica.commit()),
            // The mutant applies the entry through `recover`, which ignores transfer sessions.
            Staged::InTransfer if rules.accepts_covered_entries() => {
                _ = self.replica.recover(Entry::clone(entry));
            }
            Staged::Duplicate | Staged::InTransfer => return,
            Staged::Refused(_) => {
                self.has_refused = true;
                return;
            }
        }
        self.disk.log(&self.replica, Row::Bundle(Arc::new(entry.clone().into())));
    }
}

/// The wall-clock time of write number `count`. Each write is later than the previous ones, so observed
/// timestamps have no effect.
fn wall(count: usize) -> WallTime {
    WallTime::from_unix_ms(1_700_000_000_000).plus_ms(count as u64)
}

/// A comparable and hashable dot: node, generation, counter.
type DotKey = (u8, u64, u64);

fn dot_key(dot: Dot) -> DotKey {
    (dot.replica.node.as_bytes()[0], dot.replica.generation.get(), dot.counter)
}

/// A comparable form of a cell's part, without the data derived from its dot.
/// A counter's run of increments is given as its four numbers.
type PartKey = (u8, DotKey, Option<[u64; 4]>, Option<[u64; 4]>);

fn part_key(part: &Part) -> PartKey {
    let numbers = |run: &chinwag_crdt::IncrementRun| [run.start, run.last, run.plus, run.minus];
    match part {
        Part::Sibling { dot, .. } => (0, dot_key(*dot), None, None),
        Part::Element { dot, .. } => (1, dot_key(*dot), None, None),
        Part::Share { replica, run, baseline } => {
            (2, dot_key(Dot::new(*replica, 0)), run.as_ref().map(numbers), baseline.as_ref().map(numbers))
        }
        Part::Flag { dot } => (3, dot_key(*dot), None, None),
        Part::Lease { dot, .. } => (4, dot_key(*dot), None, None),
        Part::Base { dot, .. } => (5, dot_key(*dot), None, None),
    }
}

type SessionProgress = Option<(Key, Option<(u8, DotKey)>)>;

fn cursor_key(place: &Cursor) -> (Key, Option<(u8, DotKey)>) {
    let id = place.part.map(|part| match part {
        PartId::Sibling(dot) => (0, dot_key(dot)),
        PartId::Element(dot) => (1, dot_key(dot)),
        PartId::Share(replica) => (2, dot_key(Dot::new(replica, 0))),
        PartId::Flag(dot) => (3, dot_key(dot)),
        PartId::Lease(dot) => (4, dot_key(dot)),
        PartId::Base(dot) => (5, dot_key(dot)),
    });
    (place.key.clone(), id)
}

/// Everything in a replica that determines its observable state and future behaviour.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Fingerprint {
    clock: [u8; 16],
    digest: [u8; 16],
    session: Option<([u8; 16], SessionProgress)>,
    cells: Vec<(Key, Vec<PartKey>)>,
    pending_removals: Vec<(DotKey, Key)>,
}

impl Fingerprint {
    pub(crate) fn of(replica: &Replica) -> Self {
        let cell = |(key, parts): (Key, Vec<Part>)| (key, parts.iter().map(part_key).collect());
        let session =
            replica.session().map(|s| (s.clock.digest().to_bytes(), s.done.as_ref().map(cursor_key)));
        Fingerprint {
            clock: replica.clock_digest().to_bytes(),
            digest: replica.digest().to_bytes(),
            session,
            cells: parts(replica).into_iter().map(cell).collect(),
            pending_removals: replica
                .transfer_context()
                .pending_removals
                .into_iter()
                .map(|(dot, key)| (dot_key(dot), key))
                .collect(),
        }
    }

    /// This fingerprint without the counter reset baselines that have no run of increments.
    pub(crate) fn without_runless_baselines(mut self) -> Self {
        for (_, parts) in &mut self.cells {
            parts.retain(|(_, _, run, baseline)| run.is_some() || baseline.is_none());
        }
        self.cells.retain(|(_, parts)| !parts.is_empty());
        self
    }
}

/// Returns the live parts of all cells of `replica`, by key.
pub(crate) fn parts(replica: &Replica) -> Vec<(Key, Vec<Part>)> {
    replica.slice_after(None, usize::MAX).cells
}
