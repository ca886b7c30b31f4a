//! The tables of the replicated state: the checkpoint, and the log that follows it.
//!
//! The checkpoint's metadata (such as the clock and the pending removals) is small, and is stored twice to
//! survive a bad sector. A damaged cell is recorded by its key, and peers repair it. A damaged row of the log
//! becomes [`Row::Lost`], which marks the state as incomplete. A store that has lost other cells is replaced:
//! the clock would cover values that the cells lack, and a state transfer would delete them on the peers.

use super::cells::{DamagedCellRow, MultiRowTable, ScannedCells, scan};
use super::database::{ReadError, corrupted};
use super::rows::{Checksummed as _, to_row};
use super::{CELLS, CHECKPOINT, QUARANTINE, QuarantinedRow, ROWS, journal};
use chinwag_base::{Digest, Key};
use chinwag_crdt::{CellStoreBuilder, Checkpoint, Clock, Dot, Loss, Lost, Row, Session, Symbol};
use chinwag_gossip::Recovered;
use redb::{ReadableTable, WriteTransaction};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The fixed-size part of a checkpoint's metadata.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Head {
    position: u64,
    /// The state transfer in progress, without its clock, which is stored separately under `TRANSFER_CLOCK`.
    session: Option<Session>,
    unsettled: bool,
    protocol_min: u16,
}

/// The number of pending removals, or of damaged keys, that one row of the checkpoint holds.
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
const DAMAGED: &str = "damaged";
/// The keys of a [`Loss`], and its other fields. Release 0.1.0 ignores these rows.
const LOST_KEYS: &str = "lost keys";
const LOSS: &str = "loss";
const SYNCED: &str = "synced since loss";
/// The key of the state's digest in the checkpoint.
const DIGEST: &str = "digest";
/// The key of the sketch. Release 0.1.0 ignores this row, and drops it with its next checkpoint.
const SKETCH: &str = "sketch";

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
    let mut cells = txn.open_table(CELLS)?;
    for (key, parts) in &checkpoint.cells {
        let text = key.as_str();
        let pieces = group_into_rows(parts, |part| part.weight());
        let count = pieces.len() as u32;
        let mut may_have_shrunk = true;
        for (index, piece) in (0_u32..).zip(pieces) {
            may_have_shrunk = cells.insert((text, index), to_row(&(key, index, piece)).as_slice())?.is_some();
        }
        if may_have_shrunk {
            cells.retain_in((text, count)..=(text, u32::MAX), |_, _| false)?;
        }
    }
    drop(cells);

    let Checkpoint { position, clock, session, digest, pending_removals, quarantined, .. } = checkpoint;
    let without_clock =
        session.as_ref().map(|session| Session { clock: Clock::new(), done: session.done.clone() });
    let Checkpoint { unsettled, protocol_min, .. } = *checkpoint;
    let head = Head { position: *position, session: without_clock, unsettled, protocol_min };
    let damaged: Vec<&Key> = quarantined.iter().collect();
    let mut lists: Vec<(&str, Vec<Vec<u8>>)> = vec![(HEAD, vec![to_row(&head)])];
    lists.push((CLOCK, clock.pieces().map(|piece| to_row(&piece)).collect()));
    let transfer_clock = session.iter().flat_map(|session| session.clock.pieces());
    lists.push((TRANSFER_CLOCK, transfer_clock.map(|piece| to_row(&piece)).collect()));
    lists.push((
        PENDING_REMOVALS,
        pending_removals.chunks(ITEMS_PER_ROW).map(|removals| to_row(&removals)).collect(),
    ));
    lists.push((DIGEST, digest.iter().map(to_row).collect()));
    let symbols: Vec<_> = checkpoint.sketch.iter().map(|it| (it.sum, it.check, it.count)).collect();
    lists.push((SKETCH, vec![to_row(&symbols)]));
    lists.push((DAMAGED, damaged.chunks(ITEMS_PER_ROW).map(|keys| to_row(&keys)).collect()));
    let Loss { lost, noticed_by, has_lost_names, synced } = &checkpoint.loss;
    lists.push((SYNCED, synced.iter().map(to_row).collect()));
    let keys: Vec<&Key> = if let Lost::Keys(keys) = lost { keys.iter().collect() } else { Vec::new() };
    lists.push((LOST_KEYS, keys.chunks(ITEMS_PER_ROW).map(|keys| to_row(&keys)).collect()));
    if checkpoint.loss != Loss::default() || !damaged.is_empty() {
        lists.push((LOSS, vec![to_row(&(*lost == Lost::Rows, noticed_by, has_lost_names))]));
    }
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
    drop(table);

    let mut rows = txn.open_table(ROWS)?;
    rows.retain_in(..=cut.min(*position), |_, _| false)?;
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

/// Reads the state. Damaged rows of the log and damaged cells are moved to the quarantine.
pub(super) fn read(
    txn: &WriteTransaction,
    journal: &journal::Content,
    bad_rows: &mut Vec<QuarantinedRow>,
) -> Result<Recovered, ReadError> {
    let mut head = read_head(&txn.open_table(CHECKPOINT)?)?;
    let (cells, removed) = read_cells(txn, &mut head, bad_rows)?;
    let mut checkpoint = head.clone().with(cells);
    if !bad_rows.is_empty() {
        if !checkpoint.verify_remaining_cells(removed) {
            return Err(corrupted("the readable cells do not match the sketch in the checkpoint").into());
        }
        head.digest = checkpoint.digest;
        head.sketch.clone_from(&checkpoint.sketch);
        // The damaged keys are recorded in the transaction that removes their rows,
        // or a crash would forget them.
        write(txn, &head, 0)?;
    } else if head.digest.is_some_and(|stored| stored != checkpoint.content_digest()) {
        return Err(corrupted("the cells do not match the digest in the checkpoint").into());
    }
    let rows = read_log(txn, journal, bad_rows)?;
    Ok(Recovered { checkpoint, rows, acknowledged: super::acknowledged::read(txn)?, confirmed: Clock::new() })
}

/// The checkpoint without its cells, from an intact copy.
pub(super) fn read_head(table: &impl MultiRowTable) -> Result<Checkpoint, ReadError> {
    if table.first()?.is_none() {
        return Ok(Checkpoint::default());
    }
    let first = read_copy(table, COPIES[0]);
    let second = read_copy(table, COPIES[1]);
    if matches!(first, Err(ReadError::Damaged(_))) {
        return second;
    }
    let first = first?;
    // A copy that has lost a whole row reads without an error, and nothing shows which copy that is.
    if second.is_ok_and(|second| second != first) {
        return Err(corrupted("the copies of the checkpoint differ").into());
    }
    Ok(first)
}

pub(super) fn read_copy(table: &impl MultiRowTable, copy: &str) -> Result<Checkpoint, ReadError> {
    let head: Head = read_metadata_rows(table, copy, HEAD)?
        .pop()
        .ok_or_else(|| ReadError::Damaged("the head of the checkpoint is missing".into()))?;
    let transfer_clock = read_clock(table, copy, TRANSFER_CLOCK)?;
    let damaged = read_metadata_rows::<Vec<Key>>(table, copy, DAMAGED)?.concat();
    let symbols = read_metadata_rows::<Vec<(u64, u64, i64)>>(table, copy, SKETCH)?.concat();
    Ok(Checkpoint {
        position: head.position,
        clock: read_clock(table, copy, CLOCK)?,
        session: head.session.map(|session| Session { clock: transfer_clock, ..session }),
        unsettled: head.unsettled,
        protocol_min: head.protocol_min,
        digest: read_metadata_rows::<Digest>(table, copy, DIGEST)?.pop(),
        sketch: symbols.into_iter().map(|(sum, check, count)| Symbol { sum, check, count }).collect(),
        pending_removals: read_metadata_rows::<Vec<(Dot, Key)>>(table, copy, PENDING_REMOVALS)?.concat(),
        loss: read_loss(table, copy, &damaged)?,
        quarantined: damaged.into_iter().collect(),
        cells: Vec::new(),
    })
}

fn read_loss(table: &impl MultiRowTable, copy: &str, damaged: &[Key]) -> Result<Loss, ReadError> {
    let Some((has_lost_rows, noticed_by, has_lost_names)) = read_metadata_rows(table, copy, LOSS)?.pop()
    else {
        // Release 0.1.0 has quarantined these cells, if there are any.
        let mut loss = Loss::default();
        damaged.iter().for_each(|key| loss.add_key(key.clone()));
        return Ok(loss);
    };
    let keys = read_metadata_rows::<Vec<Key>>(table, copy, LOST_KEYS)?.concat();
    let lost = match has_lost_rows {
        true => Lost::Rows,
        false if keys.is_empty() => Lost::Nothing,
        false => Lost::Keys(keys.into_iter().collect()),
    };
    Ok(Loss { lost, noticed_by, has_lost_names, synced: read_metadata_rows(table, copy, SYNCED)?.pop() })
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

/// Returns the intact cells, and the number of those that it has quarantined.
fn read_cells(
    txn: &WriteTransaction,
    head: &mut Checkpoint,
    bad_rows: &mut Vec<QuarantinedRow>,
) -> Result<(CellStoreBuilder, usize), ReadError> {
    let mut table = txn.open_table(CELLS)?;
    let ScannedCells { cells, bad, keys } = scan(&table)?;
    let mut quarantine = txn.open_table(QUARANTINE)?;
    for DamagedCellRow { raw_key, index, row, why, .. } in bad {
        let at = [b"cells", raw_key.as_bytes(), &index.to_be_bytes()].concat();
        quarantine.insert(at.as_slice(), row.as_slice())?;
        bad_rows.push(QuarantinedRow { table: "cells", why });
    }
    let removed = keys.len();
    for key in keys {
        table.retain_in((key.as_str(), 0)..=(key.as_str(), u32::MAX), |_, _| false)?;
        head.quarantine(key);
    }
    Ok((cells, removed))
}

pub(super) const MISPLACED: &str = "the row is stored under the wrong key";

/// A damaged row of the log: its position, its bytes, and a description of the damage.
pub(super) type DamagedLogRow = (u64, Vec<u8>, String);
pub(super) type Log = Vec<(u64, Row)>;

fn read_log(
    txn: &WriteTransaction,
    journal: &journal::Content,
    bad_rows: &mut Vec<QuarantinedRow>,
) -> Result<Log, ReadError> {
    let mut quarantine = txn.open_table(QUARANTINE)?;
    let mut table = txn.open_table(ROWS)?;
    let (rows, bad) = scan_log(&table, journal)?;
    for (position, bytes, why) in bad {
        quarantine
            .insert([b"log".as_slice(), &position.to_be_bytes()].concat().as_slice(), bytes.as_slice())?;
        table.insert(position, to_row(&(position, Row::Lost)).as_slice())?;
        bad_rows.push(QuarantinedRow { table: "log", why });
    }
    Ok(rows)
}

/// Returns all rows of the log, with [`Row::Lost`] for each damaged one, and the list of damaged rows.
pub(super) fn scan_log(
    table: &impl ReadableTable<u64, &'static [u8]>,
    journal: &journal::Content,
) -> Result<(Log, Vec<DamagedLogRow>), redb::Error> {
    let mut rows = Vec::new();
    let mut bad = Vec::new();
    for row in table.iter()? {
        let (position, bytes) = row?;
        let position = position.value();
        match <(u64, Row)>::from_row(bytes.value()) {
            Ok((at, row)) if at == position => rows.push((position, row)),
            // The row is intact, and the replacement of the store saves it.
            Ok(_) => return Err(corrupted("a row of the log is stored under the wrong position")),
            Err(why) => {
                bad.push((position, bytes.value().to_vec(), why));
                rows.push((position, Row::Lost));
            }
        }
    }
    // A damaged page can hide rows, and no gap would show that at the end of the log.
    if rows.len() as u64 != table.len()? || !rows.is_sorted_by(|(one, _), (next, _)| one < next) {
        return Err(corrupted("rows of the log are missing or out of order"));
    }
    rows.extend_from_slice(journal.rows());
    bad.extend_from_slice(journal.damaged_log_rows());
    Ok((rows, bad))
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
