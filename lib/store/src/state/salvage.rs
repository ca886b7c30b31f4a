//! Builds a replica from what is intact in a store that has failed its check.
//!
//! [`crate::database::scan`] finds the intact rows. The rows of the *cells*, which hold the content of each
//! key as of the last checkpoint, are the base. The signed *bundles* of writes in the log and in the journal
//! are applied to them. So a key whose cell is damaged still gets a value that was written after the
//! checkpoint.

use super::{journal, last_generation, tables};
use crate::database::scan::{DamagedFile, Scanned};
use crate::database::schema::{CELLS, CHECKPOINT, ROWS};
use crate::database::{META, read_guarded};
use crate::error::StoreError;
use chinwag_base::{Generation, Key, ReplicaId};
use chinwag_crdt::{Bundle, Checkpoint, Clock, Part, Replica, Row};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

/// The readable content of a damaged store.
pub(crate) struct Salvaged {
    /// The bundles of the log and the journal, oldest first.
    pub(crate) bundles: Vec<Arc<Bundle>>,
    /// The cells with the bundles applied. Its clock covers writes that may be missing, so this state must
    /// never be sent to a peer.
    pub(crate) state: Replica,
    /// The keys and fields that have a damaged row. Those of a failed page are unknown.
    pub(crate) unreadable: BTreeSet<Key>,
    /// The last generation, or zero if it can't be read.
    pub(crate) generation: Generation,
}

/// Reads the store at `path`, which may be missing, and its journal. Neither is changed. Only the bundles for
/// which `is_signed` returns true count.
///
/// # Errors
/// If the disk fails.
pub(crate) fn read(path: &Path, is_signed: impl Fn(&Bundle) -> bool) -> Result<Salvaged, StoreError> {
    let file = DamagedFile::open(path)?;
    let logged = file.scan(ROWS, |_| None)?;
    let mut log = BTreeMap::from_iter(file.with_carved(logged, |(position, _): &(u64, Row)| *position)?);
    let ids = file.read(|txn| Ok(journal::ids(txn)?))?.unwrap_or_default();
    log.extend(read_guarded(path, || Ok(journal::salvage(path, ids)?))?);
    let mut bundles = Vec::new();
    for row in log.into_values() {
        if let Row::Bundle(bundle) = row
            && is_signed(&bundle)
        {
            bundles.push(bundle);
        }
    }

    let (cells, unreadable) = read_cells(&file)?;
    let clock = read_clock(&file)?;
    let generation = file.read(|txn| Ok(last_generation(&txn.open_table(META)?)?))?;
    let state = build_state(cells, &bundles, clock);
    Ok(Salvaged { bundles, state, unreadable, generation: generation.flatten().unwrap_or_default() })
}

type Cells = Vec<(Key, Vec<Part>)>;

/// Applies the bundles to the cells. `clock` is that of the checkpoint, if it could be read.
fn build_state(cells: Cells, bundles: &[Arc<Bundle>], clock: Option<Clock>) -> Replica {
    // A bundle that the clock covers is skipped, because the row that has replaced it may be the damaged one.
    // If its cell is lost, the new store still gets it.
    let mut replica = Replica::new(ReplicaId::ZERO);
    let has_clock = clock.is_some();
    replica.recover_checkpoint(Checkpoint {
        cells,
        clock: clock.unwrap_or_default(),
        ..Checkpoint::default()
    });
    for bundle in bundles {
        replica.recover(bundle.clone());
    }

    let mut state = replica.full_checkpoint();
    for dot in state.cells.iter().flat_map(|(_, parts)| parts).map(Part::newest) {
        if has_clock {
            state.clock.insert(dot);
        } else {
            // A store that has one write of a member nearly always has that member's earlier ones.
            state.clock.merge(&Clock::up_to(dot));
        }
    }

    let mut replica = Replica::new(ReplicaId::ZERO);
    replica.recover_checkpoint(state);
    replica
}

/// The clock in the first readable copy of the checkpoint.
fn read_clock(file: &DamagedFile<'_>) -> Result<Option<Clock>, StoreError> {
    for copy in tables::COPIES {
        if let Some(checkpoint) = file.read(|txn| tables::read_copy(&txn.open_table(CHECKPOINT)?, copy))? {
            return Ok(Some(checkpoint.clock));
        }
    }
    Ok(None)
}

/// A row of [`CELLS`]: a key, the index of the row within its cell, and some of the cell's parts.
type Piece = (Key, u32, Vec<Part>);

/// Returns the cells that can be read, and the keys that have an unreadable row.
fn read_cells(file: &DamagedFile<'_>) -> Result<(Cells, BTreeSet<Key>), StoreError> {
    let scanned = file.scan(CELLS, |(key, _)| Key::try_from(key).ok())?;
    let mut unreadable = BTreeSet::new();
    for run in scanned.split(Scanned::is_row) {
        // Several bad rows in a run are a failed page, in which the names are noise too.
        if let [Scanned::BadRow(Some(key))] = run {
            unreadable.insert(key.clone());
        }
    }

    let pieces = file.with_carved(scanned, |(key, index, _): &Piece| (key.clone(), *index))?;
    Ok((join_pieces(pieces), unreadable))
}

/// Joins the latest version of each piece into cells.
fn join_pieces(mut pieces: Vec<Piece>) -> Cells {
    // Of several versions of a piece, the one with the latest write is inserted last, and stays. Only the
    // values of a register have timestamps, which order the writes of different members.
    let order = |part: &Part| {
        let timestamp = if let Part::Sibling { hlc, .. } = part { Some(*hlc) } else { None };
        (timestamp, part.newest().replica.generation, part.newest().counter)
    };
    let latest_write = |(.., parts): &Piece| parts.iter().map(order).max();
    pieces.sort_by_cached_key(latest_write);
    let pieces: BTreeMap<_, _> =
        pieces.into_iter().map(|(key, index, parts)| ((key, index), parts)).collect();

    let mut cells = BTreeMap::<Key, Vec<Part>>::new();
    for ((key, _), parts) in pieces {
        cells.entry(key).or_default().extend(parts);
    }
    cells.into_iter().collect()
}
