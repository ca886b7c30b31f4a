//! Validates the peer's answers in a state transfer, and turns them into rows for the disk.
//!
//! The peer first sends its *transfer context*: its clock (see the [terms](crate#terms)), and the removals
//! that this clock doesn't cover. A large context comes in *pieces*. Then it sends its cells, in *slices*.
//! For example, a small transfer has two answers: the context becomes [`Row::TransferBegun`], and the only
//! slice becomes [`Row::Slice`] and [`Row::TransferCompleted`]. The replica changes only when these rows are
//! durable.
//!
//! An answer to an older request is ignored. An error ends the request, and another peer may continue the
//! transfer.

use super::{Request, Transfer, TransferMethod};
use crate::context::Context;
use crate::state::State;
use crate::{AbandonReason, Event, Refusal};
use chinwag_base::limits::TRANSFER_CLOCK_BYTES_MAX;
use chinwag_base::{Key, NodeId, ReplicaId};
use chinwag_crdt::{Extent, Replica, Row, Slice, Symbol, TransferContext};
use std::collections::BTreeSet;

impl Transfer {
    /// Whether the message `number` from the peer `from` answers the open request.
    /// Refuses a number that was never sent.
    fn is_answer(&self, cx: &mut Context, from: NodeId, number: u32) -> bool {
        if number >= self.next_number {
            cx.refuse(from, Refusal::Unsolicited);
        }
        let is_open = |request: &Request| request.peer == from && request.number == number;
        self.request.as_ref().is_some_and(is_open) && !self.waits_for_disk()
    }

    /// Handles one part (piece) of a large transfer context: stores its pending removals and reset baselines
    /// at once, and keeps its clock in memory until the last part.
    pub(crate) fn on_piece(
        &mut self,
        cx: &mut Context,
        state: &State,
        from: NodeId,
        number: u32,
        mut piece: TransferContext,
    ) -> Result<(), AbandonReason> {
        if !self.is_answer(cx, from, number) {
            return Ok(());
        }
        self.check_context(cx, state, from, &piece)?;
        let Some(request) = &mut self.request else { return Ok(()) };
        if matches!(request.method, TransferMethod::ByKey { .. } | TransferMethod::ByRange) {
            // The request was for cells, and not for a context.
            return Ok(());
        }

        let clock = std::mem::take(&mut piece.clock);
        request.pieces.get_or_insert_default().merge(&clock);

        if matches!(request.method, TransferMethod::PendingRemovals) {
            piece = state.replica().missing_pending_removals(piece);
        }
        if piece.has_removals_or_reset_baselines() {
            self.rows.push((from, Row::ContextPiece(piece)));
        } else {
            self.send_next_request(cx, state.replica());
        }
        Ok(())
    }

    /// Validates a transfer context or one part of it, by itself and against the parts received earlier.
    fn check_context(
        &mut self,
        cx: &mut Context,
        state: &State,
        from: NodeId,
        piece: &TransferContext,
    ) -> Result<(), AbandonReason> {
        if let Some(earlier) = self.request.as_ref().and_then(|request| request.pieces.as_ref()) {
            let is_repeated = piece.clock.replicas().any(|replica| earlier.last(replica) > 0);
            if is_repeated || earlier.weight() + piece.clock.weight() > TRANSFER_CLOCK_BYTES_MAX {
                cx.refuse(from, Refusal::BogusClock);
                return Err(AbandonReason::Undelivered);
            }
        }
        let is_current = |replica: ReplicaId| {
            state.members().get(replica.node).is_some_and(|member| member.generation == replica.generation)
        };
        state.replica().admit_context(piece, is_current).map_err(|why| self.refuse(cx, from, &why))
    }

    /// Handles a transfer context, or its last piece. `context` is `None` if the peer can't send cells,
    /// `cells` is their number, and `symbols` is the start of their sketch, from which `differing` finds
    /// those to request.
    pub(crate) fn on_context(
        &mut self,
        cx: &mut Context,
        state: &State,
        from: NodeId,
        number: u32,
        (context, cells, symbols): (Option<TransferContext>, u64, Vec<Symbol>),
    ) -> Result<(), AbandonReason> {
        if !self.is_answer(cx, from, number) {
            return Ok(());
        }
        let context = context.ok_or(AbandonReason::Undelivered)?;
        self.check_context(cx, state, from, &context)?;
        let Some(request) = &mut self.request else { return Ok(()) };

        let requested = match request.method {
            TransferMethod::Opening { symbols: requested } => requested,
            // The peer's cells have changed before its first sketch could be decoded.
            TransferMethod::BySketch { requested, .. } => requested,
            TransferMethod::PendingRemovals => {
                let missing = state.replica().missing_pending_removals(context);
                if missing.has_removals_or_reset_baselines() {
                    self.rows.push((from, Row::ContextPiece(missing)));
                }
                self.request = None;
                return Ok(());
            }
            TransferMethod::ByKey { .. } | TransferMethod::ByRange => return Ok(()),
        };

        request.method = if symbols.is_empty() {
            TransferMethod::ByRange
        } else {
            TransferMethod::BySketch { symbols, requested }
        };
        request.of = usize::try_from(cells).ok();

        self.rows.push((from, Row::TransferBegun(context)));
        // The clock of the earlier pieces extends that of the session, so its rows follow in the same commit.
        if let Some(earlier) = request.pieces.take()
            && !earlier.is_empty()
        {
            for piece in TransferContext::of_clock(earlier).into_pieces() {
                self.rows.push((from, Row::ContextPiece(piece)));
            }
        }
        Ok(())
    }

    pub(crate) fn on_symbols(
        &mut self,
        cx: &mut Context,
        replica: &Replica,
        from: NodeId,
        number: u32,
        more: Vec<Symbol>,
    ) {
        if self.is_answer(cx, from, number)
            && let Some(Request { method: TransferMethod::BySketch { symbols, .. }, .. }) = &mut self.request
        {
            symbols.extend(more);
            self.send_next_request(cx, replica);
        }
    }

    /// Handles a slice of cells. `left` has the requested keys that didn't fit, and `stale` means that the
    /// peer no longer has some of the requested cells.
    pub(crate) fn on_slice(
        &mut self,
        cx: &mut Context,
        replica: &Replica,
        from: NodeId,
        number: u32,
        (slice, left, stale): (Slice, BTreeSet<Key>, bool),
    ) -> Result<(), AbandonReason> {
        if !self.is_answer(cx, from, number) {
            return Ok(());
        }
        let Some(session) = replica.session() else { return Ok(()) };
        let Some(request) = &mut self.request else { return Ok(()) };

        let (is_expected, is_last) = match (&slice.extent, &mut request.method) {
            (Extent::Range { after, until }, TransferMethod::ByRange) => {
                // A slice must begin where the last one has ended, so that no cell is skipped. And it must
                // advance, so that the transfer ends.
                let advances = match (after, until) {
                    (Some(after), Some(until)) => until.is_beyond(after),
                    _ => true,
                };
                (*after == session.done && advances, until.is_none())
            }
            (Extent::Keys, TransferMethod::ByKey { differing }) => {
                let is_too_large = slice.cells.is_empty() && !left.is_empty();
                if stale || is_too_large {
                    // The local clock doesn't cover the received cells yet, so the transfer can safely fall
                    // back to requesting all cells.
                    self.request_by_range(cx, replica, from);
                    return Ok(());
                }
                let is_within = differing.record_answer(&slice, left);
                (is_within, differing.is_empty())
            }
            _ => (false, false),
        };

        if !is_expected {
            cx.refuse(from, Refusal::Unsolicited);
            return Err(AbandonReason::Undelivered);
        }
        if let Err(why) = replica.admit_slice(&slice) {
            return Err(self.refuse(cx, from, &why));
        }

        let now = cx.now();
        cx.pacing_mut().on_request_ended(from, request.sent_at, now, !is_last);
        self.rows.push((from, Row::Slice(slice)));
        if is_last {
            self.rows.push((from, Row::TransferCompleted));
        }
        Ok(())
    }

    fn refuse(&mut self, cx: &mut Context, from: NodeId, why: &chinwag_crdt::Refusal) -> AbandonReason {
        if let chinwag_crdt::Refusal::FromOurFuture { counter } = why {
            self.claimed = Some(*counter);
        }
        cx.event(Event::TransferRefused { from, why: why.to_string() });
        AbandonReason::Undelivered
    }

    /// Takes the counter of this node that a refused answer covered,
    /// although this node hasn't used the counter yet.
    pub(crate) fn take_claimed_counter(&mut self) -> Option<u64> {
        self.claimed.take()
    }

    /// Drops the open request, and returns the peer that it was sent to.
    pub(crate) fn abandon(&mut self) -> Option<NodeId> {
        // Rows that the disk has refused could otherwise be applied long after their sender's eviction.
        if self.retry_at.is_some() {
            self.rows.clear();
        }
        Some(self.request.take()?.peer)
    }
}
