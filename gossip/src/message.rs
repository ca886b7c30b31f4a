//! The messages between replicas, and the lane on which each travels (see the [terms](crate#terms)).
//!
//! For example, ada sends a new write to bob in a `Push`, and he returns an `Ack` once he has stored it. The
//! messages are sorted by topic, like the crate's folders, and `gossip/dispatch.rs` has the handler of each.
//!
//! | purpose | messages | explained in |
//! |---|---|---|
//! | spread new writes | `Push`, `Relay`, `Ack` | `broadcast` |
//! | stop pushes that would be dropped | `PausePushes`, `ResumePushes` | `broadcast/push_pauses` |
//! | compare digests | `Summary`, `Compare`, `Same`, `Latest` | `anti_entropy` |
//! | exchange clocks | `Report`, `WantClock` | `anti_entropy` |
//! | fetch missing writes | `Want`, `Chunk` | `anti_entropy/pull` |
//! | begin a state transfer | `Open`, `Context`, `NextPiece`, `Piece` | `anti_entropy/transfer` |
//! | find the cells that differ | `MoreSymbols`, `Symbols` | `anti_entropy/transfer` |
//! | copy cells | `Cells`, `NextSlice`, `Slice` | `anti_entropy/transfer` |
//! | learn which members are in sync | `Echo` | `agreement/echo` |
//! | confirm that after a return | `RollCall`, `Present` | `agreement/roll_call` |
//! | pass on what absent members have | `MatrixChanged`, `WantMatrix`, `Matrix` | `agreement/matrix_exchange` |
//!
//! The encoding identifies a variant by its position. So once these messages are released, a new one goes at
//! the end of the enum, whatever its topic ("Changing a format" in `CONTRIBUTING.md`).

use crate::{After, AgreementBitmap};
use chinwag_base::{Digest, Generation, Key, Lane, NodeId, ReplicaId};
use chinwag_crdt::clock::compact;
use chinwag_crdt::{Bundle, CellId, Clock, Cursor, Dot, Part, Slice, Symbol, TransferContext, packed};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Digests of a replica's durable state. Comparing them is the first and cheapest step of anti-entropy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary {
    /// Increases with every summary that the node sends, so that a receiver can ignore a summary that was
    /// overtaken on another lane.
    pub number: u32,
    /// Digest of the clock: the applied entries.
    pub clock: Digest,
    /// Digest of the live state.
    pub state: Digest,
    /// Whether the state may contain writes that the clock doesn't cover, after a state transfer.
    /// Two replicas with equal clocks may then have different states.
    pub unsettled: bool,
    /// Whether the sender may lack keys, after its join or a loss. It is then `unsettled` too.
    pub incomplete: bool,
}

impl Summary {
    /// The summary of a peer with the same digests. `Compare` and `Same` have only one flag, so an unsettled
    /// peer may be incomplete.
    pub(crate) fn of_equal_peer(self, number: u32, unsettled: bool) -> Summary {
        Summary { number, unsettled, incomplete: unsettled, ..self }
    }

    /// Clock and state digest combined.
    pub fn both(&self) -> Digest {
        Digest::of("chinwag summary", &[self.clock.to_bytes(), self.state.to_bytes()].concat())
    }
}

/// A message between two replicas. [`Message::lane`] gives the message's lane,
/// and the message fits one frame of that lane.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Message {
    // Broadcast.
    /// Gossip lane: entries written by the sender, as soon as its disk can no longer refuse them.
    Push {
        #[serde(with = "packed::bundles")]
        bundles: Vec<Arc<Bundle>>,
        /// What the first bundle follows. The others are the writer's next bundles.
        after: After,
    },
    /// Gossip lane: entries of any author that travel along the rings.
    /// A receiver forwards the entries that it hasn't seen before.
    Relay {
        #[serde(with = "packed::bundles")]
        bundles: Vec<Arc<Bundle>>,
        /// Like that of a `Push`.
        after: After,
    },
    /// Gossip lane: the durable clock of the sender for some replicas, as an acknowledgement.
    Ack {
        /// The sender's clock, restricted to the acknowledged replicas.
        clock: Clock,
    },
    /// Bulk lane: the sender would drop a `Push` or a `Relay`, so it gets none for the next 30 s.
    PausePushes,
    /// Bulk lane: ends that pause.
    ResumePushes,

    // Anti-entropy, step 1: digests.
    /// Gossip lane: a summary of the sender's durable state, sent shortly after a change.
    Summary {
        summary: Summary,
        /// Whether the sender requests the receiver's summary,
        /// because it doesn't know whether the two states are equal.
        ask: bool,
    },
    /// Bulk lane, digest comparison: opens an exchange. Usually both sides have the same state, so the
    /// message carries only one combined digest.
    Compare {
        /// Number of the sender's summary; identifies the exchange.
        number: u32,
        /// The sender's combined digest ([`Summary::both`]).
        both: Digest,
        /// See [`Summary::unsettled`].
        unsettled: bool,
    },
    /// Bulk lane, digest comparison: both sides have the same state, which ends the exchange.
    Same {
        exchange: u32,
        /// Like [`Summary::unsettled`], but already false once all online members have had the sender's
        /// state. That is enough for a receiver that has lost data to count as complete again. It doesn't
        /// prove that the cells match the clock, so an unsettled receiver stays unsettled.
        unsettled: bool,
    },
    /// Bulk lane: the sender's latest bundles, for a peer with the same clock and another state. The receiver
    /// only compares them with its own, to find an author that has signed two versions of one write.
    Latest {
        #[serde(with = "packed::bundles")]
        bundles: Vec<Arc<Bundle>>,
    },

    // Anti-entropy, step 2: clocks, and the missing entries.
    /// Bulk lane, clock exchange: the sender's whole clock, or the changes since the sender's last report.
    Report(Report),
    /// Bulk lane, clock exchange: requests the receiver's whole clock. Sent when a report of changes refers
    /// to a base clock that the sender lacks.
    WantClock,
    /// Bulk lane: requests the next entries of the receiver's log that the sender lacks, at most one chunk.
    Want(Want),
    /// Bulk lane: the answer to a `Want`.
    Chunk {
        /// The `number` of the request that this message answers.
        number: u32,
        answer: LogAnswer,
    },

    // Anti-entropy, step 3: a state transfer. Each request precedes its answer.
    /// Bulk lane, state transfer: opens the transfer by requesting the receiver's causal context.
    Open {
        number: u32,
        /// Number of sketch symbols requested as well; 0 if all cells are to be sent.
        symbols: u32,
    },
    /// Bulk lane, state transfer: the answer to an `Open`.
    Context {
        /// The `number` of the request that this message answers.
        number: u32,
        /// The causal context of the cells (clock, pending removals and reset baselines); `None` if the
        /// sender can't provide cells.
        #[serde(with = "compact_context")]
        context: Option<TransferContext>,
        /// Number of cells, for progress reports.
        cells: u64,
        /// The sketch of the sender's cells, taken at the same moment as the context.
        #[serde(with = "packed::symbols")]
        symbols: Vec<Symbol>,
    },
    /// Bulk lane, state transfer: requests the next part of a transfer context that exceeds one frame.
    NextPiece { number: u32 },
    /// Bulk lane, state transfer: one part (piece) of a transfer context that doesn't fit one frame.
    /// The last piece is sent as a `Context` message.
    Piece {
        /// The `number` of the request that this message answers.
        number: u32,
        /// Some of the context's pending removals and reset baselines, or its clock for some replicas.
        piece: TransferContext,
    },
    /// Bulk lane, transfer of differing cells: requests more symbols of a sketch.
    MoreSymbols {
        number: u32,
        /// Number of symbols already received.
        have: u32,
        /// The first symbol received, which sums all cells. If the receiver's first symbol differs, its cells
        /// have changed, and it sends a new context with all symbols and a quarter more.
        #[serde(with = "packed::symbols::one")]
        first: Symbol,
        /// Total number of symbols wanted.
        symbols: u32,
    },
    /// Bulk lane, transfer of differing cells: the answer to `MoreSymbols`,
    /// if the sender's cells haven't changed.
    Symbols {
        /// The `number` of the request that this message answers.
        number: u32,
        /// The additional symbols.
        #[serde(with = "packed::symbols")]
        symbols: Vec<Symbol>,
    },
    /// Bulk lane, transfer of differing cells: requests specific cells.
    Cells {
        number: u32,
        /// Cells of the receiver, by id.
        #[serde(with = "packed::ids")]
        ids: BTreeSet<CellId>,
        /// Keys that the sender has. The receiver returns its own cell for each key,
        /// even if the cell is empty.
        keys: BTreeSet<Key>,
        /// The size of the answer. A single cell may exceed it.
        bytes_max: u32,
    },
    /// Bulk lane, transfer of all cells: requests the next cells of the whole state.
    NextSlice {
        number: u32,
        /// The position in key order after which to continue; `None` for the beginning.
        after: Option<Cursor>,
        /// The size of the answer. A single part of a cell may exceed it.
        bytes_max: u32,
    },
    /// Bulk lane, state transfer: the answer to `NextSlice` or `Cells`, with as many cells as fit a chunk.
    Slice {
        /// The `number` of the request that this message answers.
        number: u32,
        #[serde(with = "packed::slice")]
        slice: Slice,
        /// Requested keys whose cells didn't fit. If no cell fits, the first cell exceeds a frame, and the
        /// transfer falls back to sending all cells.
        left: BTreeSet<Key>,
        /// Whether some requested cell ids are unknown to the sender. Then all cells must be sent.
        stale: bool,
    },

    // Agreement.
    /// Gossip lane: the sender's state, and the members that are known to have it. The receiver answers if it
    /// knows more of them.
    Echo { summary: Summary, bitmap: AgreementBitmap },
    /// Gossip lane: requests the receiver's current summary.
    RollCall {
        number: u64,
        /// Asks the receiver to get those of all online members first, for a bitmap with this subject.
        for_all: Option<Digest>,
    },
    /// Gossip lane: the answer to the `RollCall` with this number.
    Present {
        number: u64,
        summary: Summary,
        /// The members that have confirmed that state since the question arrived, if it was for all.
        roll: Option<AgreementBitmap>,
    },
    /// Bulk lane: the sender has rows of the matrix clock that the receiver hasn't fetched.
    MatrixChanged,
    /// Bulk lane: requests those rows.
    WantMatrix {
        number: u32,
        /// The digest of the sender's clock.
        clock: Digest,
        /// The `version` of the last answer on this connection, or 0.
        after: u64,
    },
    /// Bulk lane: the answer to the `WantMatrix` with this number; `None` if the sender has another clock.
    Matrix { number: u32, answer: Option<MatrixAnswer> },
}

/// The rows of the offline members that have changed up to a version of the sender's matrix clock.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct MatrixAnswer {
    pub version: u64,
    pub rows: Vec<WireRow>,
}

/// What the sender knows of one offline member.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct WireRow {
    pub member: NodeId,
    /// The member's last process that was seen.
    pub generation: Generation,
    /// The writes in the clock of the request that this process isn't known to have had.
    #[serde(with = "compact")]
    pub lacks: Clock,
    /// The time since the member was last seen, if that is known.
    pub unseen_ms: Option<u64>,
}

/// A request for the next bundles of the receiver's log that the sender lacks.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Want {
    /// Identifies the answer.
    pub number: u32,
    /// The writes that the sender doesn't want, besides those that it has reported on this connection.
    /// They include writes that aren't durable yet, so this clock acknowledges nothing.
    #[serde(with = "compact")]
    pub clock: Clock,
    /// The position in the receiver's log after which to continue: 0, or `next` of the last answer.
    pub position: u64,
    /// Whether the sender takes the remainder of a log that lacks some of its missing writes.
    pub accepts_gaps: bool,
    /// The size of the answer. A single bundle may exceed it.
    pub bytes_max: u32,
}

/// The answer to a [`Want`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum LogAnswer {
    Bundles {
        /// In the order of the sender's log.
        #[serde(with = "packed::bundles")]
        bundles: Vec<Arc<Bundle>>,
        /// The position for the next request; `None` if the log has no further bundle that is wanted.
        next: Option<u64>,
    },
    /// The sender has the wanted write `dot`, but not in its log.
    Cut { dot: Dot },
}

/// One part of a report of the sender's clock.
/// Clocks only grow within a connection, so each part is valid by itself.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Report {
    /// The sender's summary. Its clock digest is the digest of the complete reported clock.
    pub summary: Summary,
    /// The clock digest of the sender's last complete report, if this report has only the changes since then.
    pub since: Option<Digest>,
    /// The clock for the replicas that have changed.
    #[serde(with = "compact")]
    pub clock: Clock,
    /// Whether more parts follow.
    pub more: bool,
    /// Whether the sender requests a report from the receiver too.
    pub ask: bool,
}

/// Serde encoding of a transfer context, with its clock in compact form.
mod compact_context {
    use chinwag_base::{Key, ReplicaId};
    use chinwag_crdt::clock::compact;
    use chinwag_crdt::{Clock, Dot, IncrementRun, TransferContext};
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    #[derive(Serialize)]
    struct ContextRef<'a> {
        #[serde(serialize_with = "compact::serialize")]
        clock: &'a Clock,
        pending_removals: &'a [(Dot, Key)],
        baselines: &'a [(Key, ReplicaId, IncrementRun)],
    }

    #[derive(Deserialize)]
    struct OwnedContext {
        #[serde(deserialize_with = "compact::deserialize")]
        clock: Clock,
        pending_removals: Vec<(Dot, Key)>,
        baselines: Vec<(Key, ReplicaId, IncrementRun)>,
    }

    pub(super) fn serialize<S: Serializer>(
        context: &Option<TransferContext>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        let borrowed = context.as_ref().map(|TransferContext { clock, pending_removals, baselines }| {
            ContextRef { clock, pending_removals, baselines }
        });
        borrowed.serialize(serializer)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Option<TransferContext>, D::Error> {
        let owned = Option::<OwnedContext>::deserialize(deserializer)?;
        Ok(owned.map(|OwnedContext { clock, pending_removals, baselines }| TransferContext {
            clock,
            pending_removals,
            baselines,
        }))
    }
}

impl Message {
    /// The lane of this message. A message that arrives on any other lane is refused.
    pub fn lane(&self) -> Lane {
        match self {
            Message::Push { .. }
            | Message::Relay { .. }
            | Message::Ack { .. }
            | Message::Summary { .. }
            | Message::Echo { .. }
            | Message::RollCall { .. }
            | Message::Present { .. } => Lane::Gossip,
            Message::PausePushes
            | Message::ResumePushes
            | Message::Compare { .. }
            | Message::Same { .. }
            | Message::Latest { .. }
            | Message::Report(_)
            | Message::WantClock
            | Message::Want(_)
            | Message::Chunk { .. }
            | Message::Open { .. }
            | Message::Context { .. }
            | Message::NextPiece { .. }
            | Message::Piece { .. }
            | Message::MoreSymbols { .. }
            | Message::Symbols { .. }
            | Message::Cells { .. }
            | Message::NextSlice { .. }
            | Message::Slice { .. }
            | Message::MatrixChanged
            | Message::WantMatrix { .. }
            | Message::Matrix { .. } => Lane::Bulk,
        }
    }

    /// The bundles in this message. The caller must verify their signatures.
    pub fn bundles(&self) -> &[Arc<Bundle>] {
        match self {
            Message::Push { bundles, .. }
            | Message::Relay { bundles, .. }
            | Message::Chunk { answer: LogAnswer::Bundles { bundles, .. }, .. }
            | Message::Latest { bundles } => bundles,
            // There is no wildcard arm, because the bundles of a forgotten message would pass unverified.
            Message::Ack { .. }
            | Message::PausePushes
            | Message::ResumePushes
            | Message::Summary { .. }
            | Message::Compare { .. }
            | Message::Same { .. }
            | Message::Report(_)
            | Message::WantClock
            | Message::Want(_)
            | Message::Chunk { answer: LogAnswer::Cut { .. }, .. }
            | Message::Open { .. }
            | Message::Context { .. }
            | Message::NextPiece { .. }
            | Message::Piece { .. }
            | Message::MoreSymbols { .. }
            | Message::Symbols { .. }
            | Message::Cells { .. }
            | Message::NextSlice { .. }
            | Message::Slice { .. }
            | Message::Echo { .. }
            | Message::RollCall { .. }
            | Message::Present { .. }
            | Message::MatrixChanged
            | Message::WantMatrix { .. }
            | Message::Matrix { .. } => &[],
        }
    }

    /// The highest counter of `writer` that the message carries, covers or removes; 0 if there is none.
    ///
    /// Digests and the list [`After`] don't count. A receiver that lacks a write behind them doesn't
    /// refuse the message: it compares clocks, or holds the bundle back.
    pub(crate) fn highest_counter_of(&self, writer: ReplicaId) -> u64 {
        match self {
            Message::Ack { clock } => clock.last(writer),
            Message::Report(report) => report.clock.last(writer),
            Message::Want(want) => want.clock.last(writer),
            Message::Chunk { answer: LogAnswer::Cut { dot }, .. } => highest_counter([*dot], writer),
            Message::Push { bundles, .. }
            | Message::Relay { bundles, .. }
            | Message::Chunk { answer: LogAnswer::Bundles { bundles, .. }, .. }
            | Message::Latest { bundles } => {
                let entries = bundles.iter().flat_map(|bundle| bundle.entries());
                let seen = entries.map(|entry| entry.highest_seen_counter(writer)).max().unwrap_or(0);
                let carried = highest_counter(bundles.iter().flat_map(|bundle| bundle.dots()), writer);
                seen.max(carried)
            }
            Message::Context { context: Some(context), .. } | Message::Piece { piece: context, .. } => {
                let removed = context.pending_removals.iter().map(|(dot, _)| *dot);
                let reset = context.baselines.iter().map(|(_, replica, run)| Dot::new(*replica, run.last));
                context.clock.last(writer).max(highest_counter(removed.chain(reset), writer))
            }
            Message::Slice { slice, .. } => {
                let parts = slice.cells.iter().flat_map(|(_, parts)| parts);
                highest_counter(parts.map(Part::newest), writer)
            }
            Message::PausePushes
            | Message::ResumePushes
            | Message::Summary { .. }
            | Message::Compare { .. }
            | Message::Same { .. }
            | Message::WantClock
            | Message::Open { .. }
            | Message::Context { context: None, .. }
            | Message::NextPiece { .. }
            | Message::MoreSymbols { .. }
            | Message::Symbols { .. }
            | Message::Cells { .. }
            | Message::NextSlice { .. }
            | Message::Echo { .. }
            | Message::RollCall { .. }
            | Message::Present { .. }
            | Message::MatrixChanged
            | Message::WantMatrix { .. }
            | Message::Matrix { .. } => 0,
        }
    }

    /// The message's name, for logs and metrics.
    pub fn name(&self) -> &'static str {
        match self {
            Message::Push { .. } => "push",
            Message::Relay { .. } => "relay",
            Message::Ack { .. } => "ack",
            Message::PausePushes => "pause-pushes",
            Message::ResumePushes => "resume-pushes",
            Message::Summary { .. } => "summary",
            Message::Compare { .. } => "compare",
            Message::Same { .. } => "same",
            Message::Latest { .. } => "latest",
            Message::Report(_) => "report",
            Message::WantClock => "want-clock",
            Message::Want(_) => "want",
            Message::Chunk { .. } => "chunk",
            Message::Open { .. } => "open",
            Message::Context { .. } => "context",
            Message::NextPiece { .. } => "next-piece",
            Message::Piece { .. } => "piece",
            Message::MoreSymbols { .. } => "more-symbols",
            Message::Symbols { .. } => "symbols",
            Message::Cells { .. } => "cells",
            Message::NextSlice { .. } => "next-slice",
            Message::Slice { .. } => "slice",
            Message::Echo { .. } => "echo",
            Message::RollCall { .. } => "roll-call",
            Message::Present { .. } => "present",
            Message::MatrixChanged => "matrix-changed",
            Message::WantMatrix { .. } => "want-matrix",
            Message::Matrix { .. } => "matrix",
        }
    }
}

fn highest_counter(dots: impl IntoIterator<Item = Dot>, writer: ReplicaId) -> u64 {
    dots.into_iter().filter(|dot| dot.replica == writer).map(|dot| dot.counter).max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_combined_digest_is_that_of_the_first_release() {
        let [clock, state] = [b"clock", b"state"].map(|bytes| Digest::of("test", bytes));
        assert_eq!(
            Summary { number: 1, clock, state, unsettled: false, incomplete: false }.both().to_string(),
            "c3178ddf484c9cf4d04543c253bcecdf"
        );
    }
}
