//! The first message of a [state transfer](crate::transfer), which says what the sender has applied and
//! removed.
//!
//! The receiver needs it to tell a deleted value from one that the sender has never seen. A
//! [`TransferContext`] has the sender's clock, which is the set of its applied writes. It also has the
//! removals of writes that the sender hasn't received yet: *pending removals* for values, and *reset
//! baselines* for the increments of counters.
//!
//! A context can be larger than a frame or a row of the log, so it is sent and stored in *pieces*. Removals
//! and baselines may be applied piece by piece, before the transfer begins. But the clock counts only as a
//! whole. For example, one piece could include bob's delete, and not ada's write that it has removed. The
//! receiver would then accept her write later, and never get the delete.

use crate::{Clock, Dot, IncrementRun};
use chinwag_base::limits::TRANSFER_CONTEXT_PIECE_BYTES_MAX;
use chinwag_base::{Key, ReplicaId};
use serde::{Deserialize, Serialize};

/// The causal context of a state transfer, which every sender covers.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct TransferContext {
    /// The clock of one replica at one moment. A peer that sends cells may cover more dots.
    pub clock: Clock,
    /// The dots, with their keys, that were removed but that this clock doesn't cover.
    /// A sender that covers more may have applied them meanwhile, so its cells no longer mention them.
    pub pending_removals: Vec<(Dot, Key)>,
    /// The reset baselines of counters whose reset increments this clock doesn't fully cover: the key, the
    /// replica that made the increments, and how much of their sum was reset.
    pub baselines: Vec<(Key, ReplicaId, IncrementRun)>,
}

/// Upper bounds of encoded sizes: a replica's id with its base and lengths,
/// or a dot with the length of a key.
const REPLICA_BYTES: usize = 64;
const GAP_BYTES: usize = 18;
const RUN_BYTES: usize = 36;

impl Clock {
    /// A cheap upper bound of the clock's encoded size in bytes.
    pub fn weight(&self) -> usize {
        self.len() * REPLICA_BYTES + self.gaps() * GAP_BYTES
    }

    /// Splits the clock into smaller clocks of at most [`TRANSFER_CONTEXT_PIECE_BYTES_MAX`] each,
    /// which share no replica.
    pub fn pieces(&self) -> impl Iterator<Item = Clock> + '_ {
        let weight = |replica: &ReplicaId| REPLICA_BYTES + GAP_BYTES * self.gaps_of(*replica);
        groups(self.replicas(), weight).map(|replicas| self.only(replicas))
    }
}

impl TransferContext {
    /// A cheap upper bound of the context's encoded size in bytes.
    pub fn weight(&self) -> usize {
        let weights = self
            .pending_removals
            .iter()
            .map(removal_weight)
            .chain(self.baselines.iter().map(baseline_weight));
        self.clock.weight() + weights.sum::<usize>()
    }

    /// Splits the context into one or more smaller contexts of at most [`TRANSFER_CONTEXT_PIECE_BYTES_MAX`]
    /// each.
    pub fn into_pieces(self) -> Vec<TransferContext> {
        if self.weight() <= TRANSFER_CONTEXT_PIECE_BYTES_MAX {
            return vec![self];
        }
        let TransferContext { clock, pending_removals, baselines } = self;
        let clock_pieces = clock.pieces().map(TransferContext::of_clock);
        let pending_removals = groups(pending_removals, removal_weight)
            .map(|pending_removals| TransferContext { pending_removals, ..TransferContext::default() });
        let baselines = groups(baselines, baseline_weight)
            .map(|baselines| TransferContext { baselines, ..TransferContext::default() });
        pending_removals.chain(baselines).chain(clock_pieces).collect()
    }

    /// A context with only a clock: no pending removals and no counter reset baselines.
    pub fn of_clock(clock: Clock) -> TransferContext {
        TransferContext { clock, ..TransferContext::default() }
    }

    /// Whether the context has pending removals or counter reset baselines.
    pub fn has_removals_or_reset_baselines(&self) -> bool {
        !self.pending_removals.is_empty() || !self.baselines.is_empty()
    }
}

fn removal_weight((_, key): &(Dot, Key)) -> usize {
    REPLICA_BYTES + key.as_str().len()
}

fn baseline_weight((key, ..): &(Key, ReplicaId, IncrementRun)) -> usize {
    REPLICA_BYTES + RUN_BYTES + key.as_str().len()
}

/// Splits items into consecutive groups that each fit one piece of a split transfer context.
fn groups<T>(
    items: impl IntoIterator<Item = T>,
    weight: impl Fn(&T) -> usize,
) -> impl Iterator<Item = Vec<T>> {
    let mut items = items.into_iter().peekable();
    std::iter::from_fn(move || {
        let mut group = vec![items.next()?];
        let mut bytes = weight(&group[0]);
        while let Some(item) = items.next_if(|item| bytes + weight(item) <= TRANSFER_CONTEXT_PIECE_BYTES_MAX)
        {
            bytes += weight(&item);
            group.push(item);
        }
        Some(group)
    })
}
