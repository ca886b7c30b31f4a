//! The tables of the replicated state: the checkpoint, and the log that follows it.
//!
//! The checkpoint's metadata (such as the clock and the pending removals) is small, and is stored twice. So
//! the salvage of a damaged store nearly always finds the clock, and a row that one copy has lost is noticed.

use super::acknowledged;
use super::cells::{self, MultiRowTable};
use crate::database::schema::{CELLS, CHECKPOINT, ROWS};
use crate::database::{ReadError, corrupted, table};
use crate::rows::{Checksummed as _, to_row};
use chinwag_base::{Digest, Key};
use chinwag_crdt::{CellStoreBuilder, Checkpoint, Clock, Dot, Loss, Row, Session};
use chinwag_gossip::Recovered;
use redb::{ReadTransaction, ReadableTable, ReadableTableMetadata as _, WriteTransaction};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The fixed-size part of a checkpoint's metadata.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Head {
    position: u64,
    /// The state transfer in progress, without its clock, which is stored separately under `TRANSFER_CLOCK`.
    session: Option<Session>,
    unsettled: bool,
    /// Written for the layout of the row, and never read.
    protocol_min: u16,
}

/// The number of pending removals that one row of the checkpoint holds.
const ITEMS_PER_ROW: usize = 1_024;
/// Maximum bytes of a cell's content in one row (a *piece* of the cell). A single larger part of a cell gets
/// a row of its own.
const CELL_ROW_BYTES: usize = 128 * 1024;
/// The key prefixes of the two copies of the metadata.
pub(super) const COPIES: [&str; 2] = ["", "copy of "];

const HEAD: &str = "head";
const CLOCK: &str = "clock";
const TRANSFER_CLOCK: &str = "transfer clock";
const PENDING_REMOVALS: &str = "pending removals";
const LOSS: &str = "loss";
const SYNCED: &str = "synced since loss";
/// The key of the state's digest in the checkpoint.
const DIGEST: &str = "digest";

/// Appends rows to the log.
pub(super) fn append<'a>(
    txn: &WriteTransaction,
    rows: impl Iterator<Item = (u64, &'a Row)>,
) -> Result<(), redb::Error> {
    let mut table = txn.open_table(ROWS)?;
    for (position, row) in rows {
        table.insert(position, to_row(&(position, row)).as_slice())?;
    }
    Ok(())
}

/// Replaces the checkpoint, and deletes the rows of the log that it covers, up to log position `cut`.
pub(super) fn write(txn: &WriteTransaction, checkpoint: &Checkpoint, cut: u64) -> Result<(), redb::Error> {
    write_cells(txn, checkpoint)?;
    write_metadata(txn, checkpoint)?;
    txn.open_table(ROWS)?.retain_in(..=cut.min(checkpoint.position), |_, _| false)?;
    Ok(())
}

fn write_cells(txn: &WriteTransaction, checkpoint: &Checkpoint) -> Result<(), redb::Error> {
    let mut cells = txn.open_table(CELLS)?;
    for (key, parts) in &checkpoint.cells {
        let text = key.as_str();
        let pieces = group_into_rows(parts, |part| part.weight());
        let count = pieces.len() as u32;
        let mut may_have_shrunk = true;
        for (index, piece) in (0_u32..).zip(pieces) {
            may_have_shrunk = cells.insert((text, index), to_row(&(key, index, piece)).as_slice())?.is_some();
        }
        // If the last piece has replaced no row, the old cell was shorter, and has left no rows behind.
        if may_have_shrunk {
            let mut surplus = count;
            while cells.remove((text, surplus))?.is_some() {
                surplus += 1;
            }
        }
    }
    Ok(())
}

/// The rows of the checkpoint's metadata, by their name in the table.
fn encode_metadata(checkpoint: &Checkpoint) -> Vec<(&'static str, Vec<Vec<u8>>)> {
    let Checkpoint { position, clock, session, digest, pending_removals, .. } = checkpoint;
    let without_clock =
        session.as_ref().map(|session| Session { clock: Clock::new(), done: session.done.clone() });
    let unsettled = checkpoint.unsettled;
    let head = Head { position: *position, session: without_clock, unsettled, protocol_min: 0 };
    let mut lists: Vec<(&str, Vec<Vec<u8>>)> = vec![(HEAD, vec![to_row(&head)])];
    lists.push((CLOCK, clock.pieces().map(|piece| to_row(&piece)).collect()));
    let transfer_clock = session.iter().flat_map(|session| session.clock.pieces());
    lists.push((TRANSFER_CLOCK, transfer_clock.map(|piece| to_row(&piece)).collect()));
    lists.push((
        PENDING_REMOVALS,
        pending_removals.chunks(ITEMS_PER_ROW).map(|removals| to_row(&removals)).collect(),
    ));
    lists.push((DIGEST, digest.iter().map(to_row).collect()));
    let Loss { is_incomplete, noticed_by, synced } = &checkpoint.loss;
    lists.push((LOSS, vec![to_row(&(is_incomplete, noticed_by))]));
    lists.push((SYNCED, synced.iter().map(to_row).collect()));
    lists
}

fn write_metadata(txn: &WriteTransaction, checkpoint: &Checkpoint) -> Result<(), redb::Error> {
    let lists = encode_metadata(checkpoint);
    let mut table = txn.open_table(CHECKPOINT)?;
    table.retain(|_, _| false)?;
    for copy in COPIES {
        for (name, pieces) in &lists {
            let name = format!("{copy}{name}");
            for (index, piece) in (0_u32..).zip(pieces) {
                table.insert((name.as_str(), index), piece.as_slice())?;
            }
        }
    }
    Ok(())
}

/// Deletes the rows of the log that the checkpoint covers, up to log position `cut`.
pub(super) fn cut(txn: &WriteTransaction, cut: u64) -> Result<(), redb::Error> {
    let head = txn.open_table(CHECKPOINT)?.get((HEAD, 0))?.map(|row| Head::from_row(row.value()));
    // If the checkpoint's `Head` row is unreadable, the checkpoint's log position is unknown,
    // so no row is deleted.
    let Some(Ok(head)) = head else { return Ok(()) };
    txn.open_table(ROWS)?.retain_in(..=cut.min(head.position), |_, _| false)?;
    Ok(())
}

/// Splits items into groups of about [`CELL_ROW_BYTES`], one for each row.
/// `weight` estimates an item's size in bytes.
fn group_into_rows<T>(items: impl IntoIterator<Item = T>, weight: impl Fn(&T) -> usize) -> Vec<Vec<T>> {
    let mut pieces: Vec<Vec<T>> = Vec::new();
    let mut remaining = 0;
    for item in items {
        let weight = weight(&item);
        match pieces.last_mut() {
            Some(piece) if weight <= remaining => {
                remaining -= weight;
                piece.push(item);
            }
            _ => {
                remaining = CELL_ROW_BYTES.saturating_sub(weight);
                pieces.push(vec![item]);
            }
        }
    }
    pieces
}

/// Reads the state, and checks that the cells have the checkpoint's digest. Otherwise the clock may cover
/// values that the cells lack, and a state transfer would delete them on the peers.
pub(super) fn read_verified(txn: &ReadTransaction, journal: &[(u64, Row)]) -> Result<Recovered, ReadError> {
    let state = read(txn, journal)?;
    if state.checkpoint.digest.is_some_and(|stored| stored != state.checkpoint.content_digest()) {
        return Err(corrupted("the keys do not match the digest in the checkpoint").into());
    }
    Ok(state)
}

pub(super) fn read(txn: &ReadTransaction, journal: &[(u64, Row)]) -> Result<Recovered, ReadError> {
    let cells = match table(txn, CELLS)? {
        Some(rows) => cells::load(&rows)?,
        None => CellStoreBuilder::default(),
    };
    let mut rows = read_log(txn)?;
    rows.extend_from_slice(journal);
    let checkpoint = read_head(txn)?.with(cells);
    Ok(Recovered { checkpoint, rows, acknowledged: acknowledged::read(txn)?, ..Recovered::default() })
}

/// The checkpoint without its cells.
pub(super) fn read_head(txn: &ReadTransaction) -> Result<Checkpoint, ReadError> {
    let Some(rows) = table(txn, CHECKPOINT)? else { return Ok(Checkpoint::default()) };
    if rows.is_empty()? {
        return Ok(Checkpoint::default());
    }
    let head = read_copy(&rows, COPIES[0])?;
    if head != read_copy(&rows, COPIES[1])? {
        return Err(corrupted("the copies of the checkpoint differ").into());
    }
    Ok(head)
}

pub(super) fn read_copy(table: &impl MultiRowTable, copy: &str) -> Result<Checkpoint, ReadError> {
    let head: Head = read_metadata_rows(table, copy, HEAD)?
        .pop()
        .ok_or_else(|| ReadError::Damaged("the head of the checkpoint is missing".into()))?;
    let transfer_clock = read_clock(table, copy, TRANSFER_CLOCK)?;
    Ok(Checkpoint {
        position: head.position,
        clock: read_clock(table, copy, CLOCK)?,
        session: head.session.map(|session| Session { clock: transfer_clock, ..session }),
        unsettled: head.unsettled,
        digest: read_metadata_rows::<Digest>(table, copy, DIGEST)?.pop(),
        pending_removals: read_metadata_rows::<Vec<(Dot, Key)>>(table, copy, PENDING_REMOVALS)?.concat(),
        loss: read_loss(table, copy)?,
        cells: Vec::new(),
    })
}

fn read_loss(table: &impl MultiRowTable, copy: &str) -> Result<Loss, ReadError> {
    let (is_incomplete, noticed_by) = read_metadata_rows(table, copy, LOSS)?.pop().unwrap_or_default();
    Ok(Loss { is_incomplete, noticed_by, synced: read_metadata_rows(table, copy, SYNCED)?.pop() })
}

fn read_clock(table: &impl MultiRowTable, copy: &str, name: &str) -> Result<Clock, ReadError> {
    let mut clock = Clock::new();
    read_metadata_rows::<Clock>(table, copy, name)?.iter().for_each(|piece| clock.merge(piece));
    Ok(clock)
}

fn read_metadata_rows<T: DeserializeOwned + Serialize>(
    table: &impl MultiRowTable,
    copy: &str,
    name: &str,
) -> Result<Vec<T>, ReadError> {
    let name = format!("{copy}{name}");
    let mut values = Vec::new();
    // After one damaged name, a search could miss other rows too.
    for piece in table.iter()?.filter(|piece| piece.as_ref().map_or(true, |(at, _)| at.value().0 == name)) {
        let (_, row) = piece?;
        let value = T::from_row(row.value());
        values.push(value.map_err(|why| ReadError::Damaged(format!("the {name} of the checkpoint: {why}")))?);
    }
    Ok(values)
}

pub(super) type Log = Vec<(u64, Row)>;

/// The rows of the log that have left the journal.
fn read_log(txn: &ReadTransaction) -> Result<Log, ReadError> {
    let mut log = Vec::new();
    let Some(rows) = table(txn, ROWS)? else { return Ok(log) };
    for row in rows.iter()? {
        let (position, bytes) = row?;
        let (own_position, row) = <(u64, Row)>::from_row(bytes.value()).map_err(ReadError::Damaged)?;
        if own_position != position.value() {
            return Err(corrupted("a row of the log is stored under the wrong position").into());
        }
        log.push((own_position, row));
    }
    // A damaged page can hide rows, and no gap would show that at the end of the log.
    if log.len() as u64 != rows.len()? || !log.is_sorted_by(|(one, _), (next, _)| one < next) {
        return Err(corrupted("rows of the log are missing or out of order").into());
    }
    Ok(log)
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_world::examples;

    /// The data directories in `tests/releases/` have no unfinished transfer and no pending removal.
    #[test]
    fn a_checkpoint_has_the_rows_of_the_first_release() {
        examples::read::<Head>(include_str!("tests/examples/heads.txt"));
        for (_, pending_removals) in examples::read(include_str!("tests/examples/removals.txt")) {
            let checkpoint: Checkpoint = Checkpoint { pending_removals, ..Checkpoint::default() };
            assert!(!checkpoint.pending_removals.is_empty());
        }
    }
}
