//! The durable form of a replica: a checkpoint, and the log rows after it.
//!
//! Each change is appended to the log as a [`Row`], whose number is its *position*. From time to time the
//! cells themselves are stored, as a [`Checkpoint`]. For example, with a checkpoint at position 100 and a log
//! up to 120, a start loads the cells and applies the rows 101 to 120 again.

use crate::{Bundle, Clock, Dot, Loss, Part, Session, Slice, TransferContext};
use chinwag_base::{Digest, Key};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// One row of the log on disk. Replaying all rows in order restores the state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Row {
    /// A state transfer started ([`Replica::begin_transfer`](crate::Replica::begin_transfer)).
    TransferBegun(TransferContext),
    /// Some cells were merged ([`Replica::join`](crate::Replica::join)).
    Slice(Slice),
    /// The state transfer was completed ([`Replica::complete_transfer`](crate::Replica::complete_transfer)).
    TransferCompleted,
    /// The state transfer was abandoned ([`Replica::abort_transfer`](crate::Replica::abort_transfer)).
    TransferAborted,
    /// A row that was damaged on disk and couldn't be read.
    Lost,
    /// The entries of a bundle were applied.
    Bundle(Arc<Bundle>),
    /// One piece of a state transfer's context that was split because it doesn't fit one log row
    /// ([`Replica::apply_context_piece`](crate::Replica::apply_context_piece)).
    ContextPiece(TransferContext),
}

impl Row {
    /// A cheap estimate of the row's encoded size in bytes.
    pub fn weight(&self) -> usize {
        match self {
            Row::Bundle(bundle) => bundle.weight(),
            Row::Slice(slice) => slice.weight(),
            Row::TransferBegun(context) | Row::ContextPiece(context) => context.weight(),
            Row::TransferCompleted | Row::TransferAborted | Row::Lost => 0,
        }
    }
}

/// The state as of a log position, or its changes since the last checkpoint. A replica produces the cells as
/// a list, and takes them back as a [`CellStoreBuilder`](crate::CellStoreBuilder).
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Checkpoint<Cells = Vec<(Key, Vec<Part>)>> {
    /// The log position up to which rows are included.
    pub position: u64,
    /// The replica's clock at that log position.
    pub clock: Clock,
    /// The running state transfer.
    pub session: Option<Session>,
    /// Whether cells may contain more than the clock covers.
    pub unsettled: bool,
    /// The digest of all cells and of the pending removals; `None` before the first checkpoint.
    pub digest: Option<Digest>,
    /// Dots that were removed before they arrived, with their keys.
    pub pending_removals: Vec<(Dot, Key)>,
    pub loss: Loss,
    /// Cells by key, each with all its parts. A cell without parts is deleted.
    pub cells: Cells,
}

impl<Cells> Checkpoint<Cells> {
    /// Replaces the cells of the checkpoint.
    pub fn with<Others>(self, cells: Others) -> Checkpoint<Others> {
        let Checkpoint { position, clock, session, unsettled, digest, .. } = self;
        let Checkpoint { pending_removals, loss, .. } = self;
        Checkpoint { position, clock, session, unsettled, digest, pending_removals, loss, cells }
    }
}
