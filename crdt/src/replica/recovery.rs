//! Makes checkpoints, and rebuilds a replica from its disk at a start.
//!
//! Each change is a numbered [`Row`] of the log, and a [`Checkpoint`] is the state as of one such *position*.
//! For example, with a checkpoint at 100 and a log up to 120, a start loads the checkpoint and *replays* the
//! rows 101 to 120. If row 110 is missing, the replica knows that it has [lost](crate::loss) something.

use super::Replica;
use crate::store::CellStoreBuilder;
use crate::{Bundle, Checkpoint, Integrity, Part, Row};
use chinwag_base::{Key, ReplicaId};
use std::sync::{Arc, OnceLock};

impl Replica {
    /// Number of cells changed since the last checkpoint.
    pub fn changed_cells(&self) -> usize {
        self.cells.changed()
    }

    /// The changes since the last checkpoint, as of the last commit.
    pub fn checkpoint(&mut self) -> Checkpoint {
        let mut cells = Vec::from_iter(std::iter::from_fn(|| self.take_changed_cell()));
        cells.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
        self.checkpoint_with(cells)
    }

    /// Takes one changed cell ahead of [`Replica::checkpoint`], which then lacks it unless it changes again.
    pub fn take_changed_cell(&mut self) -> Option<(Key, Vec<Part>)> {
        self.cells.take_change()
    }

    /// A checkpoint with all cells, for a new store.
    pub fn full_checkpoint(&self) -> Checkpoint {
        let cells = self.cells.range(..).map(|(key, cell)| (key.clone(), cell.to_parts()));
        self.checkpoint_with(cells.collect())
    }

    fn checkpoint_with(&self, cells: Vec<(Key, Vec<Part>)>) -> Checkpoint {
        Checkpoint {
            position: self.position(),
            clock: self.clock.clone(),
            session: self.session.clone(),
            unsettled: !self.integrity.is_settled(),
            digest: Some(self.digest()),
            pending_removals: self.cells.pending_removals().to_vec(),
            loss: self.loss().clone(),
            cells,
        }
    }

    /// Marks the cells of a failed checkpoint as changed, so that the next one includes them.
    pub fn checkpoint_failed(&mut self, keys: impl IntoIterator<Item = Key>) {
        for key in keys {
            self.cells.make_dirty(&key);
        }
    }

    /// Recovers a replica from a complete checkpoint and the rows of the log, in order of position.
    pub fn recovered(me: ReplicaId, checkpoint: Checkpoint<CellStoreBuilder>, rows: Vec<(u64, Row)>) -> Self {
        let mut replica = Replica::new(me);
        replica.recover_checkpoint(checkpoint);
        for (position, row) in rows {
            replica.replay(position, row);
        }
        replica
    }

    /// Loads a complete checkpoint at start-up, before any log row. Invalid parts are ignored.
    pub fn recover_checkpoint(&mut self, checkpoint: Checkpoint<impl Into<CellStoreBuilder>>) {
        self.integrity = Integrity::recovered(&checkpoint);
        self.recovered = checkpoint.position;
        self.log.skip_to(checkpoint.position + 1);
        self.log.cut(checkpoint.position);
        self.next = self.next.max(checkpoint.clock.last(self.me).saturating_add(1));
        self.generations = checkpoint.clock.len();
        self.clock = checkpoint.clock;
        self.clock_digest = OnceLock::new();
        self.session = checkpoint.session;
        let newest = self.cells.load(checkpoint.cells.into(), &checkpoint.pending_removals);
        self.hlc.recover(newest);
    }

    /// Replays a log row at start-up, after the checkpoint, in order of position.
    /// Returns whether it changed anything.
    ///
    /// Rows up to the checkpoint are already included; their bundles are kept in the log for peers.
    /// A missing position after it counts as [`Row::Lost`].
    pub fn replay(&mut self, position: u64, row: Row) -> bool {
        if position == 0 {
            return false;
        }

        self.log.begin_before(position);
        if position > self.position() + 1 {
            self.replay(self.position() + 1, Row::Lost);
            self.log.skip_to(position);
        }

        match row {
            Row::Bundle(bundle) => return self.replay_bundle(position, bundle),
            _ if position <= self.recovered => return false,
            Row::TransferBegun(context) => drop(self.begin_transfer(context)),
            Row::ContextPiece(piece) => drop(self.apply_context_piece(&piece)),
            Row::Slice(slice) => drop(self.join(&slice)),
            // The transferred cells were those that differed, given all rows up to here. The effect of a lost
            // row is missing, so completing the transfer would make the clock cover writes that the cells
            // lack.
            Row::TransferCompleted if self.integrity.has_found_lost_row(self.me.generation) => {
                self.abort_transfer()
            }
            Row::TransferCompleted => drop(self.complete_transfer()),
            Row::TransferAborted => self.abort_transfer(),
            Row::Lost => {
                // Cells transferred around the lost row may be incomplete, so neither this session nor later
                // ones may extend the clock.
                self.integrity.on_row_lost(self.me.generation);
                self.abort_transfer();
                // The next checkpoint must include this row, or each start would notice the loss again.
                self.log.skip_to(position + 1);
                return false;
            }
        }
        true
    }

    fn replay_bundle(&mut self, position: u64, bundle: Arc<Bundle>) -> bool {
        if position <= self.recovered {
            let is_included = bundle.dots().all(|dot| self.clock.covers(dot));
            if is_included {
                self.log.insert(position, bundle);
            }
            return is_included;
        }
        let is_new = self.recover(bundle);
        self.log.skip_to(position + 1);
        is_new
    }
}
