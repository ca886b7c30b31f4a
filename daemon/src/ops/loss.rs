//! Lets an operator accept that keys, or the disk of the chunks, are lost.

use super::join::review_unsent;
use crate::engine::{Command, Engine, State, awaited};
use crate::events::LogEvent;
use chinwag_api::event::Level;
use chinwag_api::{AcceptLossQuery, Failure, Kind, LossAccepted, UnsentOrigin};
use chinwag_base::DiskErrorKind;
use chinwag_node::{Input, Node};
use chinwag_store::dht;
use chinwag_store::disk;
use std::sync::Arc;

/// Refuses a request that would lose the chunks on an absent disk.
pub(crate) async fn check_blob_disk(engine: &Engine) -> Result<(), Failure> {
    if !engine.query(|node, _, _| node.dht().store().is_blob_disk_absent()).await? {
        return Ok(());
    }
    Err(Failure::new(Kind::Storage, "the disk with this member's chunks is absent")
        .hint(disk::hint(DiskErrorKind::Absent)))
}

/// Ends the incomplete state, or gives up the absent disk of the chunks. Nothing is deleted.
pub(crate) async fn accept(state: &Arc<State>, query: AcceptLossQuery) -> Result<LossAccepted, Failure> {
    let accepted = if query.disk { give_up_disk(state).await? } else { accept_lost_keys(state).await? };
    let salvaged = review_unsent(state).await?.into_iter().filter(|it| it.origin == UnsentOrigin::Salvaged);
    let awaited = state.engine().await?.query(awaited::problem).await?;
    Ok(LossAccepted { accepted, unsent: salvaged.map(|it| it.file).collect(), awaited })
}

async fn accept_lost_keys(state: &State) -> Result<bool, Failure> {
    let engine = state.engine().await?;
    let knows_members = |node: &Node, _: &_, _| node.membership().knows_all_members();
    let was_incomplete = engine.is_incomplete();
    let knew_members = engine.query(knows_members).await?;
    engine.send(Command::Input(Input::AcceptLoss))?;
    let unstored = "the loss is accepted only until the daemon stops";
    // A compaction begins with a checkpoint, and reports its result.
    engine
        .request(Command::Compact)
        .await?
        .map_err(|why| disk::failure(unstored, why).because("repeat the command once the disk works"))?;
    engine.persist_members(unstored).await?;
    Ok(was_incomplete || knew_members != engine.query(knows_members).await?)
}

async fn give_up_disk(state: &Arc<State>) -> Result<bool, Failure> {
    if check_blob_disk(&*state.engine().await?).await.is_ok() {
        return Ok(false);
    }
    // The chunks leave the index, and their other owners send them again.
    state.restart(None, |data_dir| dht::give_up_disk(&data_dir.records_path())).await?;
    state.events().emit(LogEvent::new(Level::Warn, "blobs.given_up"));
    Ok(true)
}
