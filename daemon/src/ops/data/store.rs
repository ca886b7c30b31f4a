//! Compaction of the store, and the replacement of damaged databases.

use crate::data_dir::disk;
use crate::engine::{Command, State};
use crate::ops::keys::reader;
use chinwag_api::{CompactQuery, Compacted, Failure, Kind, human};
use chinwag_base::limits::FREE_BYTES_MIN;
use chinwag_store::DataFile;
use std::sync::Arc;

/// Writes a checkpoint and shrinks the store's file.
/// If asked, first deletes the chunks that belong to no file.
pub(crate) async fn compact(state: &State, query: CompactQuery) -> Result<Compacted, Failure> {
    let chunk_bytes = if query.chunks {
        Some(crate::ops::files::delete_unindexed(state, query.force).await?)
    } else {
        None
    };
    let engine = state.engine().await?;
    let sizes = engine
        .request(Command::Compact)
        .await?
        .map_err(|why| disk::failure("the store could not be compacted; nothing is lost", why))?;
    let reply = engine.query(move |node, names, _| Compacted {
        before_bytes: sizes.before,
        after_bytes: sizes.after,
        log_entries: reader::unchecked(node).log_len() as u64,
        log_for: node.gossip().log_waits_for().iter().map(|id| names.label(id)).collect(),
        chunk_bytes,
    });
    Ok(reply.await?)
}

/// Whether a database of the running engine was deleted or emptied. Between two engines, a join moves them.
pub(crate) fn is_database_missing(state: &State) -> bool {
    let is_database = |file: &DataFile| matches!(file, DataFile::Store | DataFile::Records);
    state.try_engine().is_some() && state.data_dir().lost_files(false).iter().any(is_database)
}

/// Writes the damaged databases anew from memory, by a restart of the engine.
///
/// # Errors
/// As [`check_room_to_rewrite`]; the engine keeps running then.
pub(crate) async fn rewrite_databases(state: &Arc<State>) -> Result<(), Failure> {
    check_room_to_rewrite(state).await?;
    state.restart(None, |_| Ok(())).await
}

/// Checks that an engine that stops can write new databases. Otherwise it would end the only good copy.
pub(super) async fn check_room_to_rewrite(state: &State) -> Result<(), Failure> {
    let engine = state.engine().await?;
    let in_memory = engine.query(|node, _, _| {
        let replica = reader::unchecked(node);
        replica.state_bytes() + replica.log_bytes() + node.dht().store().usage().memory_bytes
    });
    // An engine that has failed answers no query, and must stop in any case.
    let in_memory = in_memory.await.unwrap_or(0);
    // The file of a database grows by doubling.
    let needed = 2 * in_memory as u64 + FREE_BYTES_MIN;

    let dir = state.data_dir().path();
    let why = match chinwag_os::fs::free_bytes(dir) {
        _ if !state.data_dir().file(DataFile::IdentityKey).exists() => {
            "its data directory or its key was deleted".to_owned()
        }
        Ok(free) if free < needed => {
            format!("that needs {}, and {} are free", human::size(needed), human::size(free))
        }
        _ => return Ok(()),
    };

    Err(Failure::new(Kind::Storage, "the daemon can't write a damaged database anew")
        .because(why)
        .hint("free space on the disk, and repeat the command")
        .hint("before the daemon stops, save its keys on another disk: chinwag data export -o FILE"))
}

/// Refuses a restart that would end the only good copy of the keys.
pub(in crate::ops) async fn check_restart(state: &State) -> Result<(), Failure> {
    let Err(no_room) = check_room_to_rewrite(state).await else { return Ok(()) };
    let is_damaged =
        is_database_missing(state) || state.engine().await?.request(Command::Snapshot).await?.is_err();
    if is_damaged { Err(no_room) } else { Ok(()) }
}
