//! The sending side of a state transfer. Between requests, the server keeps only the unsent pieces of a
//! large context, because all pieces must describe the same moment.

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
    /// Answers one state-transfer request of the peer `from`.
    ///
    /// # Errors
    /// If `request` asks for too many cells, or isn't a state-transfer request.
    pub(crate) fn answer(
        &mut self,
        cx: &Context,
        replica: &Replica,
        from: NodeId,
        request: Message,
    ) -> Result<Message, Refusal> {
        let unsent = self.unsent.remove(&from);
        let (number, unsent) = match request {
            Message::Open { number, symbols } => (number, prepare_context(replica, symbols)),
            Message::NextPiece { number } => (number, unsent.filter(|unsent| unsent.next_number == number)),
            Message::MoreSymbols { number, have, first, symbols } => {
                match more_symbols(replica, have, first, symbols) {
                    Some(symbols) => return Ok(Message::Symbols { number, symbols }),
                    None => (number, prepare_context(replica, with_margin(replica, symbols))),
                }
            }
            Message::NextSlice { number, after } => {
                return Ok(next_slice(cx, replica, number, after.as_ref()));
            }
            Message::Cells { number, ids, keys } => {
                return answer_with_cells(cx, replica, number, &ids, keys);
            }
            _ => return Err(Refusal::Unsolicited),
        };
        let Some(mut unsent) = unsent else { return Ok(cells_unavailable_message(number)) };
        Ok(match unsent.pieces.pop_front() {
            Some(piece) if !unsent.pieces.is_empty() => {
                unsent.next_number = number.wrapping_add(1);
                self.unsent.insert(from, unsent);
                Message::Piece { number, piece }
            }
            context => Message::Context { number, context, cells: unsent.cells, symbols: unsent.symbols },
        })
    }

    pub(crate) fn on_peer_disconnected(&mut self, peer: NodeId) {
        self.unsent.remove(&peer);
    }
}

/// Builds the context of a state transfer, with the first `symbols` symbols of the cells' sketch.
/// Returns `None` if the clock can't be encoded exactly.
fn prepare_context(replica: &Replica, symbols: u32) -> Option<UnsentContext> {
    let symbols = first_symbols(replica, symbols);
    // Requests by key need a context with all reset baselines. If that is large, the sketch is omitted.
    let by_key = (!symbols.is_empty()).then(|| replica.transfer_context_by_key());
    let is_cheap = |context: &TransferContext| {
        context.baselines.is_empty() || context.weight() <= TRANSFER_CONTEXT_PIECE_BYTES_MAX
    };
    let (context, symbols) = match by_key {
        Some(context) if is_cheap(&context) => (context, symbols),
        _ => (replica.transfer_context(), Vec::new()),
    };
    let pieces = context.into_pieces();
    // The encoding would round a clock with too many gaps down, and a context must not be sent in part.
    let is_exact = pieces.iter().all(|piece| piece.clock.encodes_exactly());
    is_exact.then(|| UnsentContext {
        pieces: pieces.into(),
        cells: replica.cells() as u64,
        symbols,
        next_number: 0,
    })
}

/// Returns the sketch symbols from index `have` on; `None` if the local cells have changed, so that the peer
/// needs a new context.
fn more_symbols(replica: &Replica, have: u32, first: Symbol, symbols: u32) -> Option<Vec<Symbol>> {
    let mut more_symbols = first_symbols(replica, symbols);
    let is_unchanged = more_symbols.first() == Some(&first) && have <= symbols;
    is_unchanged.then(|| more_symbols.split_off(have as usize))
}

/// The length of a sketch that starts anew because the cells have changed: a quarter more than `requested`.
///
/// The peer only estimates how many symbols it needs. While writes go on, a low estimate would cost the whole
/// sketch once more, so a margin is cheaper.
fn with_margin(replica: &Replica, requested: u32) -> u32 {
    let spare = (replica.sketch().symbols().len() as u32).saturating_sub(requested);
    requested + spare.min(requested / 4)
}

/// Builds the answer with the next cells in key order after the cursor `after`.
fn next_slice(cx: &Context, replica: &Replica, number: u32, after: Option<&Cursor>) -> Message {
    let slice = replica.slice_after(after, slice_bytes_max(cx));
    Message::Slice { number, slice, left: BTreeSet::new(), stale: false }
}

/// Builds the answer with the cells that have these `ids` and `keys`.
fn answer_with_cells(
    cx: &Context,
    replica: &Replica,
    number: u32,
    ids: &BTreeSet<CellId>,
    mut keys: BTreeSet<Key>,
) -> Result<Message, Refusal> {
    if ids.len() + keys.len() > REQUESTED_CELLS_MAX {
        return Err(Refusal::TooManyCells);
    }
    let (named, all_found) = replica.keys_of(ids);
    keys.extend(named);
    let (slice, left) = replica.slice_for_keys(&keys, slice_bytes_max(cx));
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
