//! Decides when to write a checkpoint.
//!
//! A commit only appends rows to the log on disk, and a start replays them. A *checkpoint* stores the cells
//! that have changed (see the [terms](crate#terms)), so that a start needn't replay the rows before it. For
//! example, after 4,096 writes to one key, the checkpoint stores one cell.
//!
//! A checkpoint also stores the replica's [`Loss`], which says whether it is recovering from a damaged disk.
//! So a change of the loss starts a checkpoint too.

use crate::context::Context;
use crate::{Event, Output};
use chinwag_base::{Key, Moment};
use chinwag_crdt::{Checkpoint, Loss, Replica};
use std::time::Duration;

/// Delay before a failed checkpoint is retried. A full disk usually stays full for a while, and small writes
/// that would still fit must not queue behind the checkpoint.
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// How many times rarer checkpoints are while the node fetches a long part of a peer's log.
///
/// A returning member applies thousands of writes in a fraction of a second, and checkpoints would take the
/// processor from that. The postponed checkpoint stays small, because the peer's log has a bounded size. A
/// state transfer has no such bound, so it postpones nothing.
const CATCH_UP_FACTOR: u64 = 8;
/// How long checkpoints stay rarer after such a fetch. Its last writes must still reach the disk and the
/// clients that wait for them, and copying the changed cells would block the node meanwhile.
const CATCH_UP_GRACE: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Checkpoints {
    /// [`Replica::logged`] as of the last checkpoint passed to the disk.
    logged: u64,
    /// Earliest time of the next scheduled checkpoint.
    from: Moment,
    /// Until this time, [`CATCH_UP_FACTOR`] applies.
    rarer_until: Moment,
    /// Whether a checkpoint was requested regardless of the schedule.
    is_requested: bool,
    /// The keys of the cells, and the loss, in the checkpoint that is being written.
    writing: Option<(Vec<Key>, Loss)>,
    /// The loss in the last durable checkpoint.
    stored_loss: Loss,
}

impl Checkpoints {
    pub(crate) fn new<Cells>(stored: &Checkpoint<Cells>, now: Moment) -> Self {
        let stored_loss = stored.loss.clone();
        Checkpoints {
            logged: 0,
            from: now,
            rarer_until: now,
            is_requested: false,
            writing: None,
            stored_loss,
        }
    }

    pub(crate) fn request(&mut self) {
        self.is_requested = true;
    }

    /// Whether no checkpoint is requested or being written.
    pub(crate) fn are_done(&self) -> bool {
        !self.is_requested && self.writing.is_none()
    }

    /// Starts a checkpoint on request, after a change of the loss, or once `checkpoint_rows` entries were
    /// logged or cells changed. It takes [`CATCH_UP_FACTOR`] times as many while the node `is_fetching_log`,
    /// and shortly afterwards.
    pub(crate) fn write_due(&mut self, cx: &mut Context, replica: &mut Replica, is_fetching_log: bool) {
        if is_fetching_log {
            self.rarer_until = cx.now() + CATCH_UP_GRACE;
        }
        if self.writing.is_some() {
            return;
        }

        let is_requested = std::mem::take(&mut self.is_requested);
        let logged = replica.logged() - self.logged;
        let has_new_loss = *replica.loss() != self.stored_loss;
        if logged == 0 && !has_new_loss {
            // One checkpoint for each position of the log is enough.
            return;
        }

        let changes = logged.max(replica.changed_cells() as u64);
        let factor = if cx.now() < self.rarer_until { CATCH_UP_FACTOR } else { 1 };
        let is_due = has_new_loss || changes / factor >= cx.config().checkpoint_rows;
        let has_just_failed = cx.now() < self.from;
        if is_requested || (is_due && !has_just_failed) {
            let checkpoint = Box::new(replica.checkpoint());
            let keys = checkpoint.cells.iter().map(|(key, _)| key.clone()).collect();
            self.writing = Some((keys, checkpoint.loss.clone()));
            self.logged = replica.logged();
            cx.output(Output::Checkpoint { checkpoint, cut: replica.log_floor() });
        }
    }

    pub(crate) fn on_written(&mut self) {
        if let Some((_, loss)) = self.writing.take() {
            self.stored_loss = loss;
        }
    }

    pub(crate) fn on_write_failed(&mut self, cx: &mut Context, replica: &mut Replica, why: String) {
        let (keys, _) = self.writing.take().unwrap_or_default();
        cx.event(Event::CheckpointFailed { cells: keys.len(), why });
        replica.checkpoint_failed(keys);
        self.from = cx.now() + RETRY_DELAY;
    }
}
