//! Compaction of the store.

use crate::engine::{Command, State};
use chinwag_api::{CompactQuery, Compacted, Failure, Kind};

/// Writes a checkpoint and shrinks the store's file.
/// If asked, first deletes the chunks that belong to no file.
pub(crate) async fn compact(state: &State, query: CompactQuery) -> Result<Compacted, Failure> {
    let chunk_bytes = if query.chunks { Some(super::files::delete_unindexed(state).await?) } else { None };
    let engine = state.engine().await?;
    let sizes = engine.request(Command::Compact).await?.map_err(|why| {
        Failure::new(Kind::Storage, "the store could not be compacted; nothing is lost")
            .because(why)
            .hint("try again in a moment; if the disk is full, free space first")
    })?;
    let reply = engine.query(move |node, reporter, _| Compacted {
        before_bytes: sizes.before,
        after_bytes: sizes.after,
        log_entries: node.gossip().replica().log_len() as u64,
        log_for: node.gossip().log_waits_for().iter().map(|id| reporter.name(id)).collect(),
        chunk_bytes,
    });
    Ok(reply.await?)
}
