//! The storage model of a [`Gossip`](crate::Gossip), with an implementation in memory.
//!
//! A store has a log of numbered rows and a checkpoint with the cells as of one log position. A commit only
//! appends rows, which takes one sequential write; changed cells follow later in bulk.
//! Opening a store reads the checkpoint and replays the rows after it.
//!
//! For example, with a checkpoint at position 100 and the rows 80 to 120, a start replays the rows from 101
//! on. The older rows remain only for members that may still lack them. The crate's documentation explains
//! the [terms](crate#terms).

use crate::{Recovered, StoredMatrix};
use chinwag_base::{Key, NodeId, WallTime};
use chinwag_crdt::{CellStoreBuilder, Checkpoint, Clock, Loss, Part, Row, salvage_log};
use std::collections::BTreeMap;

/// An in-memory store for tests and simulations. Its behaviour is the reference for the stores on disk.
#[derive(Debug, Clone, Default)]
pub struct MemoryStore {
    rows: BTreeMap<u64, Row>,
    checkpoint: Checkpoint,
    pub(crate) cells: BTreeMap<Key, Vec<Part>>,
    acknowledged: BTreeMap<NodeId, Clock>,
    confirmed: Clock,
    matrix: StoredMatrix,
}

impl MemoryStore {
    /// The store of a member that has just joined.
    pub fn of_newcomer() -> Self {
        let checkpoint = Checkpoint { loss: Loss::NEWCOMER, ..Checkpoint::default() };
        MemoryStore { checkpoint, ..MemoryStore::default() }
    }

    /// Appends rows atomically; the first one gets position `first`.
    pub fn commit(&mut self, first: u64, rows: &[Row]) {
        self.rows.extend((first..).zip(rows.iter().cloned()));
    }

    /// Applies a checkpoint atomically, and drops the log rows up to `cut` that the checkpoint includes.
    pub fn checkpoint(&mut self, mut checkpoint: Checkpoint, cut: u64) {
        for (key, parts) in std::mem::take(&mut checkpoint.cells) {
            if parts.is_empty() {
                self.cells.remove(&key);
            } else {
                self.cells.insert(key, parts);
            }
        }
        let first_kept = cut.min(checkpoint.position) + 1;
        self.rows = self.rows.split_off(&first_kept);
        self.checkpoint = checkpoint;
    }

    /// Replaces the members' last acknowledged clocks.
    pub fn store_acknowledged(&mut self, clocks: BTreeMap<NodeId, Clock>) {
        self.acknowledged = clocks;
    }

    /// Replaces the clock of the confirmed writes, which outlasts [`MemoryStore::salvage`].
    pub fn store_confirmed(&mut self, clock: Clock) {
        self.confirmed = clock;
    }

    pub fn store_matrix(&mut self, matrix: StoredMatrix) {
        self.matrix = matrix;
    }

    /// Returns the stored state, as a node would recover it at a start.
    pub fn read(&self) -> Recovered {
        let mut cells = CellStoreBuilder::default();
        for (key, parts) in &self.cells {
            cells.put(key.clone(), parts.iter().cloned());
        }
        Recovered {
            checkpoint: self.checkpoint.clone().with(cells),
            rows: self.rows.iter().map(|(position, row)| (*position, row.clone())).collect(),
            acknowledged: self.acknowledged.clone(),
            confirmed: self.confirmed.clone(),
            matrix: self.matrix.clone(),
        }
    }

    /// The rows of the log, oldest first.
    pub fn rows(&self) -> impl Iterator<Item = &Row> {
        self.rows.values()
    }

    /// Number of rows in the log.
    pub fn log_len(&self) -> usize {
        self.rows.len()
    }

    /// Number of cells in the checkpoint.
    pub fn cells_len(&self) -> usize {
        self.cells.len()
    }

    /// Replaces the store as a start does after damage of the database: only the bundles of the log stay, and
    /// the files beside the store.
    pub fn salvage(&mut self, wall: WallTime) {
        let bundles = self.rows().filter_map(|row| match row {
            Row::Bundle(bundle) => Some(bundle.clone()),
            _ => None,
        });
        let rows = salvage_log(bundles, wall);
        let matrix = self.matrix.clone();
        *self = MemoryStore { confirmed: self.confirmed.clone(), matrix, ..MemoryStore::default() };
        self.commit(1, &rows);
    }

    /// Damages each log row, and then each cell, for which `is_bad` returns true, and leaves the store as a
    /// start does. A damaged row becomes [`Row::Lost`], as in the journal. After damage of a cell, or of a
    /// row that the checkpoint includes, the store is [replaced](MemoryStore::salvage).
    pub fn damage(&mut self, wall: WallTime, mut is_bad: impl FnMut() -> bool) {
        let mut is_database_damaged = false;
        for (position, row) in &mut self.rows {
            if is_bad() {
                *row = Row::Lost;
                is_database_damaged |= *position <= self.checkpoint.position;
            }
        }
        for _cell in self.cells.keys() {
            is_database_damaged |= is_bad();
        }
        if is_database_damaged {
            self.salvage(wall);
        }
    }
}
