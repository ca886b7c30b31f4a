//! Replaces a damaged `store.redb`: at a start by what can be read in it, and at a stop from memory.
//!
//! [`crate::repair`] swaps the files. This module chooses the content of the new one.

use super::{Content, create, salvage, salvaged};
use crate::error::StoreError;
use crate::layout::dir_of;
use crate::repair::{begin_repair, replace};
use chinwag_base::{Generation, Grant, Key};
use chinwag_crdt::{Bundle, Checkpoint, Row, Verifier, salvage_log};
use chinwag_gossip::Gossip;
use chinwag_os::clock;
use std::path::{Path, PathBuf};

/// Replaces the damaged or missing store at `path` by an incomplete one with the intact rows of its log. All
/// keys that can be read are [`salvaged`]. Returns the new path of the damaged file, and the keys whose rows
/// can't be read.
///
/// # Errors
/// If the disk fails or is full. The store is unchanged then, or the next start finishes the replacement.
pub(crate) fn salvage_store(path: &Path, grant: Option<&Grant>) -> Result<(PathBuf, Vec<Key>), StoreError> {
    // A value may contain bytes that look like a row, and the journal may be from another overlay.
    let verifier = Verifier::default();
    let is_signed = |bundle: &Bundle| grant.is_some_and(|it| verifier.verify(bundle, it.overlay()));
    let salvage::Salvaged { bundles, state, unreadable, generation } = salvage::read(path, is_signed)?;
    let own = state.clock().replicas().filter(|writer| grant.is_some_and(|it| it.node() == writer.node));
    let generation = own.map(|writer| writer.generation).fold(generation, Generation::max);
    let rows = salvage_log(bundles, clock::wall());
    if !state.is_empty() {
        salvaged::save(dir_of(path), &state)?;
    }
    let aside = replace(path, |new| create(new, &Content { rows, generation, ..Content::default() }))?;
    begin_repair(path);
    Ok((aside, unreadable.into_iter().collect()))
}

/// Replaces the closed store at `path` by one with the state of `gossip`. Open invites are lost.
pub(crate) fn rewrite_store(path: &Path, gossip: &Gossip) -> Result<PathBuf, StoreError> {
    let replica = gossip.replica();
    let mut logged: Vec<_> = replica.logged_after(0).collect();
    logged.dedup_by_key(|(position, _)| *position);
    let rows = logged.into_iter().filter_map(|(_, dot)| replica.bundle(dot).cloned()).map(Row::Bundle);
    let checkpoint: Checkpoint = replica.full_checkpoint();
    let rows: Vec<Row> = rows.collect();
    let content = Content {
        // Peers may still need these rows. The checkpoint includes them, so they end at its position.
        rows_after: checkpoint.position - rows.len() as u64,
        rows,
        checkpoint,
        acknowledged: gossip.acknowledged(),
        generation: replica.me().generation,
    };
    replace(path, |new| create(new, &content))
}
