//! Decides when to write a checkpoint.
//!
//! A commit only appends rows to the log on disk, and a start replays them. A *checkpoint* stores the cells
//! that have changed (see the [terms](crate#terms)), so that a start needn't replay the rows before it. For
//! example, after 4,096 writes to one key, the checkpoint stores one cell.
//!
//! A checkpoint rewrites a page of the database for each changed key, and with random keys soon all pages. So
//! the log first grows to twice the size of the state. A bulk load then has one checkpoint for each
//! [`LOG_BYTES_MAX`], instead of one for every few thousand keys. Below that bound a checkpoint also waits for
//! the end of a bulk job or a catch-up, which it would slow down. The old pages stay until a checkpoint is
//! complete, so on a disk without room for the state and the log, checkpoints stay small instead.
//!
//! Copying so many cells at once would block the node, so each tick copies a part. A cell that changes again
//! is copied again. The checkpoint is that of the moment at which no changed cell is left.
//!
//! A checkpoint also stores the replica's [`Loss`], which says whether it is recovering from a damaged disk.
//! So a change of the loss starts a checkpoint too.

use crate::context::Context;
use crate::{Event, Output};
use chinwag_base::{Key, Moment};
use chinwag_crdt::{Checkpoint, Loss, Part, Replica};
use std::collections::BTreeMap;
use std::time::Duration;

/// The fewest entries between two checkpoints of small values, unless `checkpoint_rows` is set.
const ENTRIES_MIN: u64 = 4_096;
/// The size of the log since the last checkpoint at which the next one is due, whatever the size of the state.
/// A start after a crash holds these rows in memory, and replays them in about a second.
const LOG_BYTES_MAX: u64 = 32 * 1024 * 1024;

/// The parts of cells that one step copies: about five milliseconds. A full commit has as many entries, and
/// lasts for several steps.
pub(crate) const STEP_PARTS_MAX: usize = 4_096;
const STEP_INTERVAL: Duration = Duration::from_millis(1);
/// The step that copies all remaining cells, if writes keep changing more than the steps copy.
const STEPS_MAX: usize = 512;

/// Delay before a failed checkpoint is retried. A full disk usually stays full for a while, and small writes
/// that would still fit must not queue behind the checkpoint.
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// A commit of this size, which is some hundred small writes, is part of a bulk job or a catch-up.
const BULK_COMMIT_BYTES_MIN: u64 = 128 * 1024;
/// How long such a commit postpones a checkpoint. The next one may follow, or else its writes must still reach
/// the clients that wait for them.
const BULK_GRACE: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Checkpoints {
    /// [`Replica::logged`] as of the last checkpoint passed to the disk.
    logged: u64,
    /// [`Replica::logged_bytes`] as of the last durable checkpoint.
    logged_bytes: u64,
    /// Earliest time of the next scheduled checkpoint.
    from: Moment,
    /// [`Replica::logged_bytes`] after the last input.
    latest_bytes: u64,
    /// The end of the last [`BULK_GRACE`].
    bulk_until: Moment,
    /// Whether a checkpoint was requested regardless of the schedule.
    is_requested: bool,
    /// Whether a state transfer has brought cells since the last checkpoint.
    has_transferred_cells: bool,
    /// See [`Input::DiskSpace`](crate::Input::DiskSpace).
    usable_disk_bytes: i64,
    phase: Phase,
    /// The loss in the last durable checkpoint.
    stored_loss: Loss,
}

#[derive(Debug, Default)]
enum Phase {
    #[default]
    Idle,
    Copying(CopiedCells),
    /// The disk has the checkpoint with the cells of these keys.
    Writing {
        keys: Vec<Key>,
        loss: Loss,
        logged_bytes: u64,
    },
}

#[derive(Debug, Default)]
struct CopiedCells {
    cells: BTreeMap<Key, Vec<Part>>,
    /// The keys of `cells`, for the case that the checkpoint fails.
    keys: Vec<Key>,
    steps: usize,
    next_step: Moment,
}

impl CopiedCells {
    /// Copies further changed cells. Returns whether that were all.
    fn step(&mut self, now: Moment, replica: &mut Replica) -> bool {
        self.steps += 1;
        self.next_step = now + STEP_INTERVAL;
        let mut copied_parts = 0;
        while (copied_parts < STEP_PARTS_MAX || self.steps == STEPS_MAX)
            && let Some((key, parts)) = replica.take_changed_cell()
        {
            copied_parts += parts.len().max(1);
            if self.cells.insert(key.clone(), parts).is_none() {
                self.keys.push(key);
            }
        }
        replica.changed_cells() == 0
    }
}

impl Checkpoints {
    pub(crate) fn new<Cells>(stored: &Checkpoint<Cells>, now: Moment) -> Self {
        let stored_loss = stored.loss.clone();
        Checkpoints {
            logged: 0,
            logged_bytes: 0,
            from: now,
            latest_bytes: 0,
            bulk_until: now,
            is_requested: false,
            has_transferred_cells: false,
            usable_disk_bytes: i64::MAX,
            phase: Phase::Idle,
            stored_loss,
        }
    }

    pub(crate) fn request(&mut self) {
        self.is_requested = true;
    }

    pub(crate) fn set_disk_space(&mut self, usable_bytes: i64) {
        self.usable_disk_bytes = usable_bytes;
    }

    /// Whether no checkpoint is requested or in progress.
    pub(crate) fn are_done(&self) -> bool {
        !self.is_requested && matches!(self.phase, Phase::Idle)
    }

    pub(crate) fn next_deadline(&self) -> Option<Moment> {
        if let Phase::Copying(copied) = &self.phase { Some(copied.next_step) } else { None }
    }

    /// Starts a checkpoint if one is requested or [due](Checkpoints::is_due). A request also continues one.
    pub(crate) fn write_due(&mut self, cx: &mut Context, replica: &mut Replica) {
        let bytes_before = std::mem::replace(&mut self.latest_bytes, replica.logged_bytes());
        if self.latest_bytes - bytes_before >= BULK_COMMIT_BYTES_MIN {
            self.bulk_until = cx.now() + BULK_GRACE;
        }
        self.has_transferred_cells |= replica.session().is_some();
        match self.phase {
            Phase::Writing { .. } => {}
            Phase::Copying(_) if std::mem::take(&mut self.is_requested) => self.continue_copying(cx, replica),
            Phase::Copying(_) => {}
            Phase::Idle => {
                let is_requested = std::mem::take(&mut self.is_requested);
                let has_new_loss = *replica.loss() != self.stored_loss;
                // One checkpoint for each position of the log is enough.
                let has_news = replica.logged() > self.logged || has_new_loss;
                let repeats_failed = is_requested && replica.changed_cells() > 0;
                let has_just_failed = cx.now() < self.from;
                if (has_news || repeats_failed)
                    && (is_requested || (!has_just_failed && (has_new_loss || self.is_due(cx, replica))))
                {
                    self.phase = Phase::Copying(CopiedCells::default());
                    self.continue_copying(cx, replica);
                }
            }
        }
    }

    /// Whether enough entries were logged or cells changed.
    fn is_due(&self, cx: &Context, replica: &Replica) -> bool {
        let changes = (replica.logged() - self.logged).max(replica.changed_cells() as u64);
        if let Some(rows) = cx.config().checkpoint_rows {
            return changes >= rows;
        }
        let bytes = replica.logged_bytes() - self.logged_bytes;
        let state_bytes = replica.state_bytes() as u64;
        // A state transfer brings its cells in the order of their keys, so they share pages.
        let is_cheap = bytes >= 2 * state_bytes || self.has_transferred_cells;
        let is_worthwhile = is_cheap && self.bulk_until <= cx.now();
        // The pages of the database are about half full.
        let is_disk_tight = self.usable_disk_bytes < 2 * (state_bytes + LOG_BYTES_MAX) as i64;
        bytes >= LOG_BYTES_MAX || (changes >= ENTRIES_MIN && (is_worthwhile || is_disk_tight))
    }

    /// Copies the next cells of a checkpoint in progress, and passes it to the disk if it is complete.
    pub(crate) fn continue_copying(&mut self, cx: &mut Context, replica: &mut Replica) {
        let Phase::Copying(copied) = &mut self.phase else { return };
        if !copied.step(cx.now(), replica) {
            return;
        }
        let CopiedCells { cells, keys, .. } = std::mem::take(copied);
        let checkpoint = Box::new(replica.checkpoint().with(Vec::from_iter(cells)));
        self.phase =
            Phase::Writing { keys, loss: checkpoint.loss.clone(), logged_bytes: replica.logged_bytes() };
        self.logged = replica.logged();
        self.has_transferred_cells = false;
        cx.output(Output::Checkpoint { checkpoint, cut: replica.log_floor() });
    }

    pub(crate) fn on_written(&mut self) {
        if let Phase::Writing { loss, logged_bytes, .. } = &self.phase {
            self.stored_loss = loss.clone();
            self.logged_bytes = *logged_bytes;
            self.phase = Phase::Idle;
        }
    }

    pub(crate) fn on_write_failed(&mut self, cx: &mut Context, replica: &mut Replica, why: String) {
        let Phase::Writing { keys, .. } = &mut self.phase else { return };
        cx.event(Event::CheckpointFailed { cells: keys.len(), why });
        replica.checkpoint_failed(std::mem::take(keys));
        self.phase = Phase::Idle;
        self.from = cx.now() + RETRY_DELAY;
    }
}
