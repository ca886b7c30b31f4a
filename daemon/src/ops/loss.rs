//! Refuses the requests that a loss of this member may affect, and lets an operator accept the loss.
//!
//! [`chinwag_crdt::loss`] has the rules. A loss begins only with an engine, so a check stays valid for the
//! rest of its request.

use super::key::is_listed;
use crate::engine::health::{ACCEPT_LOSS_HINT, GIVE_UP_DISK_HINT};
use crate::engine::{Command, Engine, State};
use crate::events::LogEvent;
use crate::store::{dht, unsent};
use chinwag_api::event::Level;
use chinwag_api::{AcceptLossQuery, Failure, Kind, LossAccepted, Pattern};
use chinwag_base::Key;
use chinwag_crdt::{Op, Replica};
use chinwag_node::{Input, Node};
use std::fmt::Display;
use std::sync::Arc;

/// The error for a request whose answer depends on `subject`.
pub(crate) fn failure(subject: impl Display) -> Failure {
    Failure::new(Kind::Inconclusive, format!("this member may have lost {subject}"))
        .because("its disk was damaged, and it has not caught up with another member yet")
        .hint(ACCEPT_LOSS_HINT)
}

pub(super) fn check_key(replica: &Replica, key: &Key) -> Result<(), Failure> {
    if replica.may_have_lost(key) { Err(failure(key)) } else { Ok(()) }
}

/// Checks a list of the keys that match `pattern`.
pub(super) async fn check_pattern(engine: &Engine, pattern: &Pattern) -> Result<(), Failure> {
    if !engine.is_incomplete() {
        return Ok(());
    }
    let pattern = pattern.clone();
    let check = move |node: &Node, _: &_, _| {
        let replica = node.gossip().replica();
        // A pattern that ends with a slash stands for all keys below it.
        let only_key = pattern.literal().filter(|key| !key.ends_with('/'));
        match only_key.and_then(|key| key.parse::<Key>().ok()) {
            Some(key) => check_key(replica, &key),
            None if replica.may_have_lost_any(|key| is_listed(&pattern, key)) => {
                Err(failure("some of these keys"))
            }
            None => Ok(()),
        }
    };
    engine.query(check).await?
}

/// Checks a request that depends on all of the state, or would pass it on as complete.
pub(crate) fn check_complete(engine: &Engine) -> Result<(), Failure> {
    if engine.is_incomplete() { Err(failure("keys or files")) } else { Ok(()) }
}

pub(super) async fn check_keys(engine: &Engine, keys: &[Option<Key>]) -> Result<(), Failure> {
    if !engine.is_incomplete() {
        return Ok(());
    }
    let keys: Vec<Key> = keys.iter().flatten().cloned().collect();
    engine
        .query(move |node, _, _| keys.iter().try_for_each(|key| check_key(node.gossip().replica(), key)))
        .await?
}

/// Checks the operations whose result is a statement about their key: a condition, and a removal that finds
/// nothing to remove. All other writes are accepted.
pub(super) async fn check_ops(engine: &Engine, ops: &[Op]) -> Result<(), Failure> {
    if !engine.is_incomplete() {
        return Ok(());
    }
    let ops = ops.to_vec();
    let check = move |node: &Node, _: &_, _| {
        let replica = node.gossip().replica();
        let finds_nothing = |op: &Op| match op.bare() {
            Op::Delete { key, .. } | Op::Disable { key } => replica.kinds(key).is_empty(),
            Op::Remove { key, element } => !replica.contains(key, element),
            _ => false,
        };
        let mut reading = ops.iter().enumerate().filter(|(_, op)| op.has_condition() || finds_nothing(op));
        reading.try_for_each(|(index, op)| check_key(replica, op.key()).map_err(|failure| failure.at(index)))
    };
    engine.query(check).await?
}

/// Refuses a request that would lose the chunks on an absent disk.
pub(crate) async fn check_blob_disk(engine: &Engine) -> Result<(), Failure> {
    if !engine.query(|node, _, _| node.dht().store().is_blob_disk_absent()).await? {
        return Ok(());
    }
    Err(Failure::new(Kind::Storage, "the disk with this member's chunks is absent").hint(GIVE_UP_DISK_HINT))
}

/// Ends the incomplete state, or gives up the absent disk of the chunks. Nothing is deleted.
pub(crate) async fn accept(state: &Arc<State>, query: AcceptLossQuery) -> Result<LossAccepted, Failure> {
    let accepted = if query.disk { give_up_disk(state).await? } else { accept_lost_keys(state).await? };
    let unsent = unsent::list(state.data_dir().path()).into_iter().map(|unsent| unsent.file).collect();
    Ok(LossAccepted { accepted, unsent })
}

async fn accept_lost_keys(state: &State) -> Result<bool, Failure> {
    let engine = state.engine().await?;
    let knows_members = |node: &Node, _: &_, _| node.membership().knows_all_members();
    let was_incomplete = engine.is_incomplete();
    let knew_members = engine.query(knows_members).await?;
    engine.send(Command::Input(Input::AcceptLoss))?;
    let unstored = "the loss is accepted only until the daemon stops";
    // A compaction begins with a checkpoint, and reports its result.
    engine.request(Command::Compact).await?.map_err(|why| {
        Failure::new(Kind::Storage, unstored)
            .because(why)
            .hint("free space on the disk, and repeat the command")
    })?;
    engine.persist_members(unstored).await?;
    Ok(was_incomplete || knew_members != engine.query(knows_members).await?)
}

async fn give_up_disk(state: &Arc<State>) -> Result<bool, Failure> {
    if check_blob_disk(&*state.engine().await?).await.is_ok() {
        return Ok(false);
    }
    // The start then finds the chunks missing, and their other owners send them again.
    state.restart(None, |data_dir| dht::give_up_disk(&data_dir.records_path())).await?;
    state.events().emit(LogEvent::new(Level::Warn, "blobs.given_up"));
    Ok(true)
}
