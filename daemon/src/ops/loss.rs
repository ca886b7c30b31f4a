//! Lets an operator accept that keys, or the disk of the chunks, are lost, and restores what a damaged store
//! still had.

mod restore;
mod turn;

use super::files::check_blob_disk;
use super::reader;
use crate::data_dir::{disk, store_failure};
use crate::engine::{Command, Engine, State, awaited};
use crate::events::LogEvent;
use chinwag_api::{AcceptLossQuery, Failure, Kind, LossAccepted};
use chinwag_node::files::{self, FileVersion};
use chinwag_node::{Input, Node};
use chinwag_store::{FileGroup, salvaged};
use std::path::PathBuf;
use std::sync::Arc;

/// The files that a damaged store had named, and that wait for a restore.
pub(crate) async fn list_lost_files(state: &State) -> Result<Vec<FileVersion>, Failure> {
    let mut lost = Vec::new();
    for store in state.data_dir().list(FileGroup::Salvaged) {
        let saved =
            Arc::new(restore::blocking(move || salvaged::read_state(&store).map_err(store_failure)).await?);
        // The query gets a clone, so that the driver's task doesn't spend its time on dropping the state.
        let shared = saved.clone();
        let list = move |node: &Node, _: &_, _| files::list_lost(&shared, reader::unchecked(node));
        lost.extend(state.engine().await?.query(list).await?);
    }
    Ok(lost)
}

/// Ends the incomplete state and restores the saved keys and files, or gives up the absent disk of the
/// chunks.
///
/// # Errors
/// If the disk or the daemon fails. A later request continues the restore.
pub(crate) async fn accept(state: &Arc<State>, query: AcceptLossQuery) -> Result<LossAccepted, Failure> {
    if query.disk {
        return Ok(LossAccepted { accepted: give_up_disk(state).await?, ..LossAccepted::default() });
    }
    // On a task of its own, so that the announcement of the restore ends even if the client disconnects.
    let task = tokio::spawn(accept_and_restore(state.clone(), query));
    task.await.map_err(|panic| Failure::new(Kind::Internal, panic.to_string()))?
}

async fn accept_and_restore(state: Arc<State>, query: AcceptLossQuery) -> Result<LossAccepted, Failure> {
    let _guard = state.locks().unsent.lock().await;
    let engine = state.engine().await?;
    let knew_members = engine.query(|node, _, _| node.membership().knows_all_members()).await?;
    let mut reply =
        LossAccepted { accepted: accept_lost_keys(&engine, knew_members).await?, ..LossAccepted::default() };
    let stores = state.data_dir().list(FileGroup::Salvaged);
    if stores.is_empty() {
        reply.awaited = engine.query(awaited::problem).await?;
        return Ok(reply);
    }
    reply.awaited = match knew_members {
        // This request may just have made a partial list count as whole.
        false => Some(turn::members_lost()),
        true if query.force => None,
        true => turn::check_writers_known(&state, &stores).await?,
    };
    if reply.awaited.is_none() {
        let restored = restore_in_turn(&state, stores, &mut reply).await;
        let ended = turn::end_turn(&state).await;
        restored.and(ended)?;
    }
    reply.pending = reply.awaited.is_some();
    Ok(reply)
}

async fn restore_in_turn(
    state: &Arc<State>,
    stores: Vec<PathBuf>,
    reply: &mut LossAccepted,
) -> Result<(), Failure> {
    reply.awaited = turn::wait_for_turn(state).await?;
    if reply.awaited.is_none() {
        reply.restored = Some(restore::restore_all(state, stores).await?);
    }
    Ok(())
}

async fn accept_lost_keys(engine: &Engine, knew_members: bool) -> Result<bool, Failure> {
    let was_incomplete = engine.is_incomplete();
    engine.send(Command::Input(Input::AcceptLoss))?;
    let unstored = "the loss is accepted only until the daemon stops";
    // A compaction begins with a checkpoint, and reports its result.
    engine
        .request(Command::Compact)
        .await?
        .map_err(|why| disk::failure(unstored, why).because("repeat the command once the disk works"))?;
    engine.persist_members(unstored).await?;
    let knows_members = engine.query(|node, _, _| node.membership().knows_all_members()).await?;
    Ok(was_incomplete || knew_members != knows_members)
}

async fn give_up_disk(state: &Arc<State>) -> Result<bool, Failure> {
    if check_blob_disk(&*state.engine().await?).await.is_ok() {
        return Ok(false);
    }
    // The chunks leave the index, and their other owners send them again.
    state.restart(None, |data_dir| data_dir.give_up_blob_disk().map_err(store_failure)).await?;
    state.events().emit(LogEvent::BlobsGivenUp);
    Ok(true)
}
