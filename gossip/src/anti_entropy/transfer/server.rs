//! The sending side of a state transfer. Between requests, the server keeps only the unsent pieces of a
//! large context, because all pieces must describe the same moment.
//!
//! A peer that has missed more writes than the logs contain copies this node's cells (see the
//! [terms](crate#terms)). It sends these requests:
//!
//! ```text
//! Open         ->  Context    the local clock, the removals beyond it, and the start of a sketch
//!              ->  Piece      the first part of a large context; NextPiece requests each further one
//! MoreSymbols  ->  Symbols    more of the sketch, from which the peer computes which cells differ
//! Cells        ->  Slice      the cells that the peer names
//! NextSlice    ->  Slice      the next of all cells, in key order
//! ```

use crate::context::Context;
use crate::{Message, Refusal};
use chinwag_base::limits::{CHUNK_BYTES_MAX, REQUESTED_CELLS_MAX, TRANSFER_CONTEXT_PIECE_BYTES_MAX};
use chinwag_base::{Key, NodeId};
use chinwag_crdt::{CellId, Cursor, Replica, Symbol, TransferContext};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Answers the state-transfer requests of peers.
#[derive(Debug, Default)]
pub(crate) struct CellServer {
    /// The partly sent transfer contexts, at most one per connected peer.
    unsent: BTreeMap<NodeId, UnsentContext>,
    /// Number of requests received so far. The driver limits the time that a peer can use up with them.
    requests: u64,
}

/// The parts of a large transfer context that a peer hasn't requested yet, and the other fields of the final
/// `Context` message.
#[derive(Debug)]
struct UnsentContext {
    pieces: VecDeque<TransferContext>,
    cells: u64,
    symbols: Vec<Symbol>,
    /// The number that the request for the next piece must have. A late request from a replaced connection
    /// would otherwise take a piece, which the peer would then lack without noticing.
    next_number: u32,
}

impl CellServer {
    /// Answers with the context, or with its first piece, and with the first `symbols` symbols of the sketch.
    pub(crate) fn on_open(
        &mut self,
        cx: &mut Context,
        replica: &Replica,
        from: NodeId,
        number: u32,
        symbols: u32,
    ) {
        self.begin_request(from);
        cx.send(from, self.next_piece(from, number, prepare_context(replica, symbols)));
    }

    pub(crate) fn on_next_piece(&mut self, cx: &mut Context, from: NodeId, number: u32) {
        let unsent = self.begin_request(from).filter(|unsent| unsent.next_number == number);
        cx.send(from, self.next_piece(from, number, unsent));
    }

    /// Answers with the further symbols, or with a new context if the cells have changed.
    pub(crate) fn on_more_symbols(
        &mut self,
        cx: &mut Context,
        replica: &Replica,
        from: NodeId,
        number: u32,
        (have, first, symbols): (u32, Symbol, u32),
    ) {
        self.begin_request(from);
        if let Some(symbols) = more_symbols(replica, have, first, symbols) {
            return cx.send(from, Message::Symbols { number, symbols });
        }

        let new_context = prepare_context(replica, with_margin(replica, symbols));
        cx.send(from, self.next_piece(from, number, new_context));
    }

    /// Answers with the cells that have these `ids` and `keys`, or refuses a request for too many.
    pub(crate) fn on_cells(
        &mut self,
        cx: &mut Context,
        replica: &Replica,
        from: NodeId,
        number: u32,
        (ids, keys, bytes_max): (BTreeSet<CellId>, BTreeSet<Key>, u32),
    ) {
        self.begin_request(from);
        match answer_with_cells(cx, replica, number, &ids, keys, bytes_max) {
            Ok(answer) => cx.send(from, answer),
            Err(why) => cx.refuse(from, why),
        }
    }

    /// Answers with the next cells in key order after the cursor `after`.
    pub(crate) fn on_next_slice(
        &mut self,
        cx: &mut Context,
        replica: &Replica,
        from: NodeId,
        number: u32,
        (after, bytes_max): (Option<Cursor>, u32),
    ) {
        self.begin_request(from);
        let slice = replica.slice_after(after.as_ref(), slice_bytes_max(cx).min(bytes_max as usize));
        cx.send(from, Message::Slice { number, slice, left: BTreeSet::new(), stale: false });
    }

    /// Counts a request, and takes the peer's unsent pieces, because only the expected `NextPiece` continues
    /// them. Any other request discards them.
    fn begin_request(&mut self, from: NodeId) -> Option<UnsentContext> {
        self.requests += 1;
        self.unsent.remove(&from)
    }

    /// Builds the answer with the next piece of a context, and keeps the rest. The last piece is a `Context`.
    fn next_piece(&mut self, peer: NodeId, number: u32, unsent: Option<UnsentContext>) -> Message {
        let Some(mut unsent) = unsent else { return cells_unavailable_message(number) };
        if unsent.pieces.len() > 1
            && let Some(piece) = unsent.pieces.pop_front()
        {
            unsent.next_number = number.wrapping_add(1);
            self.unsent.insert(peer, unsent);
            return Message::Piece { number, piece };
        }
        let context = unsent.pieces.pop_front();
        Message::Context { number, context, cells: unsent.cells, symbols: unsent.symbols }
    }

    pub(crate) fn on_peer_disconnected(&mut self, peer: NodeId) {
        self.unsent.remove(&peer);
    }

    pub(crate) fn received_request_count(&self) -> u64 {
        self.requests
    }
}

/// Builds the context of a state transfer, with the first `symbols` symbols of the cells' sketch.
/// Returns `None` if the clock can't be encoded exactly.
fn prepare_context(replica: &Replica, symbols: u32) -> Option<UnsentContext> {
    let (context, symbols) = context_and_sketch(replica, symbols);
    let pieces = context.into_pieces();
    // The encoding would round a clock with too many gaps down, and a context must not be sent in part.
    let is_exact = pieces.iter().all(|piece| piece.clock.encodes_exactly());
    if !is_exact {
        return None;
    }
    Some(UnsentContext { pieces: pieces.into(), cells: replica.cells() as u64, symbols, next_number: 0 })
}

/// Returns a context and `count` symbols of the sketch, or no symbols if the peer should request all cells.
fn context_and_sketch(replica: &Replica, count: u32) -> (TransferContext, Vec<Symbol>) {
    let symbols = first_symbols(replica, count);
    if !symbols.is_empty() {
        // A peer that requests only some cells needs a context with the resets of all counters (their
        // *baselines*). If that is large, the sketch is omitted.
        let context = replica.transfer_context_by_key();
        if context.baselines.is_empty() || context.weight() <= TRANSFER_CONTEXT_PIECE_BYTES_MAX {
            return (context, symbols);
        }
    }
    (replica.transfer_context(), Vec::new())
}

/// Returns the sketch symbols from index `have` on; `None` if the local cells have changed, so that the peer
/// needs a new context.
fn more_symbols(replica: &Replica, have: u32, first: Symbol, symbols: u32) -> Option<Vec<Symbol>> {
    let mut all = first_symbols(replica, symbols);
    // The first symbol sums all cells, so it changes with any of them.
    if all.first() != Some(&first) || have > symbols {
        return None;
    }
    Some(all.split_off(have as usize))
}

/// The length of a sketch that starts anew because the cells have changed: a quarter more than `requested`.
///
/// The peer only estimates how many symbols it needs. While writes go on, a low estimate would cost the whole
/// sketch once more, so a margin is cheaper.
fn with_margin(replica: &Replica, requested: u32) -> u32 {
    let spare = (replica.sketch().symbols().len() as u32).saturating_sub(requested);
    requested + spare.min(requested / 4)
}

/// Builds the answer with the cells that have these `ids` and `keys`.
fn answer_with_cells(
    cx: &Context,
    replica: &Replica,
    number: u32,
    ids: &BTreeSet<CellId>,
    mut keys: BTreeSet<Key>,
    bytes_max: u32,
) -> Result<Message, Refusal> {
    if ids.len() + keys.len() > REQUESTED_CELLS_MAX {
        return Err(Refusal::TooManyCells);
    }
    let (named, all_found) = replica.keys_of(ids);
    keys.extend(named);

    let (mut slice, mut left) = replica.slice_for_keys(&keys, slice_bytes_max(cx).min(bytes_max as usize));
    if slice.cells.is_empty() {
        // Each cell exceeds the requested size. One is sent all the same, or the peer would request all
        // cells.
        (slice, _) = replica.slice_for_keys(left.first(), slice_bytes_max(cx));
        left.drain(..slice.cells.len());
    }
    Ok(Message::Slice { number, slice, left: left.into_iter().collect(), stale: !all_found })
}

fn cells_unavailable_message(number: u32) -> Message {
    Message::Context { number, context: None, cells: 0, symbols: Vec::new() }
}

/// The first `count` symbols of the local sketch; empty if the sketch is shorter than `count`.
fn first_symbols(replica: &Replica, count: u32) -> Vec<Symbol> {
    let symbols = replica.sketch().symbols().get(..count as usize).unwrap_or_default();
    symbols.iter().map(|symbol| symbol.truncated()).collect()
}

fn slice_bytes_max(cx: &Context) -> usize {
    cx.config().slice_bytes_max.min(CHUNK_BYTES_MAX)
}
