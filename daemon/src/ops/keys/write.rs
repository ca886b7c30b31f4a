//! Writes to the replicated state.

mod awaited;
mod batch;
mod delete;
mod failure;
mod replaced;
mod undo;

pub(crate) use batch::Batch;
pub(crate) use delete::delete;

use super::reader::{self, Scope};
use crate::engine::{Engine, SaveUndo, State, requests};
use crate::ops::members::summarize;
use crate::roster::Names;
use awaited::Awaited;
use chinwag_api::english;
use chinwag_api::{Failure, Kind, ReachMember, WriteReply};
use chinwag_base::limits::{BATCH_OPS_MAX, TTL_MS_MAX};
use chinwag_base::{NodeId, ReservedPrefix};
use chinwag_crdt::{LeaseDuration, Op};
use chinwag_gossip::{Wait, WriteError, Written};
use chinwag_node::Node;
use chinwag_os::clock;
use failure::write_failure;
use std::time::Duration;

/// Writes `batch` atomically and durably, then waits until the members in its `wait` have it too.
/// A batch with a condition or a removal passes the [`barrier`](super::barrier) first.
///
/// # Errors
/// If the write is refused; nothing is written then. A wait that times out is not an error: see
/// [`WriteReply::met`]. After `gone`, the write may be stored.
pub(crate) async fn write(state: &State, mut batch: Batch) -> Result<WriteReply, Failure> {
    check_not_reserved(&batch.ops).map_err(|failure| batch.requested.locate(failure))?;
    let values: Vec<&[u8]> = batch.ops.iter().filter_map(written_value).collect();
    crate::ops::secrets::check_values(state, &values).await?;
    let reads = check_reads(&*state.overlay_engine().await?, &batch.ops).await;
    let inconclusive = reads.map_err(|failure| batch.requested.locate(failure))?;
    if batch.ops.is_empty() {
        return Err(Failure::new(Kind::BadRequest, "a write needs at least one operation"));
    }
    batch.pass_barrier(state).await?;

    let Batch { ops, wait, timeout, has_undo, undo_file, requested, behind } = batch;
    let behind = behind.unwrap_or_default();
    let awaited = Awaited::new(state, wait, timeout).await?;
    let (wait_for_copies, timeout) = awaited.for_commit();
    let written = match has_undo {
        true => undo::commit(state, ops, wait_for_copies, timeout, undo_file).await,
        false => commit(state, ops, wait_for_copies, timeout).await.map(|written| (written, None)),
    };
    let (written, undo_file) = written.map_err(|failure| requested.locate(failure))?;

    let results =
        requested.into_results(&written.outcomes, replaced::describe(state, &written.outcomes).await);
    let reply = awaited.finish(state, written).await?;
    let met = reply.met && (wait.is_none() || behind.is_empty());
    Ok(WriteReply { met, results, undo_file, inconclusive, behind, ..reply })
}

/// Waits until the members in `wait` have all writes that this daemon has.
///
/// # Errors
/// If a write would be refused. A wait that times out is not an error: see [`WriteReply::met`].
pub(crate) async fn wait_for_holders(
    state: &State,
    wait: Option<chinwag_api::Wait>,
    timeout: Option<Duration>,
) -> Result<WriteReply, Failure> {
    let awaited = Awaited::new(state, wait, timeout).await?;
    let (wait, timeout) = awaited.for_commit();
    awaited.finish(state, commit(state, Vec::new(), wait, timeout).await?).await
}

/// Like [`write()`], for the daemon's own writes, which may have a [`ReservedPrefix`]. Without
/// operations, the wait is for all writes that this daemon has.
pub(crate) async fn commit(
    state: &State,
    ops: Vec<Op>,
    wait: Wait,
    timeout: Option<Duration>,
) -> Result<Written, Failure> {
    submit(state, ops, wait, timeout, None).await?.map_err(write_failure)
}

/// Passes a write to the node. The inner result is the node's reply.
async fn submit(
    state: &State,
    ops: Vec<Op>,
    wait: Wait,
    timeout: Option<Duration>,
    save_undo: Option<SaveUndo>,
) -> Result<Result<Written, WriteError>, Failure> {
    let engine = state.overlay_engine().await?;
    check_limits(&ops)?;
    if let Wait::Count(members) = wait {
        check_enough_members(&engine, members).await?;
    }
    let wait_until = timeout.map(|timeout| clock::now() + timeout);
    engine.call_write(requests::write(ops, wait, wait_until, save_undo.is_some()), save_undo).await
}

/// Refuses a condition or a removal on a key that this member may lack: it would act on a fragment.
/// Returns whether a sum or a size in the reply is that of a fragment.
async fn check_reads(engine: &Engine, ops: &[Op]) -> Result<bool, Failure> {
    // The copy and the query would slow down each write.
    if !engine.is_incomplete() {
        return Ok(false);
    }
    let ops = ops.to_vec();
    let check = move |node: &Node, names: &Names, _| {
        let mut is_inconclusive = false;
        for (index, op) in ops.iter().enumerate() {
            let Err(failure) = reader::read(node, names, Scope::Key(op.key())) else { continue };
            match op.bare() {
                Op::Set { .. } | Op::Enable { .. } if !op.has_condition() => {}
                Op::Increment { .. } | Op::Add { .. } if !op.has_condition() => is_inconclusive = true,
                _ => return Err(failure.at(index)),
            }
        }
        Ok(is_inconclusive)
    };
    engine.query(check).await?
}

fn written_value(op: &Op) -> Option<&[u8]> {
    match op.bare() {
        Op::Set { value, .. } | Op::Add { element: value, .. } => Some(value.as_bytes()),
        _ => None,
    }
}

fn check_not_reserved(ops: &[Op]) -> Result<(), Failure> {
    for (index, op) in ops.iter().enumerate() {
        if let Some(prefix) = ReservedPrefix::of(op.key().as_str())
            && !(prefix.is_deletable() && matches!(op.bare(), Op::Delete { .. }))
        {
            return Err(Failure::new(Kind::Refused, format!("cannot write {}", op.key()))
                .because(format!(
                    "keys that begin with {} are reserved for `{}`",
                    prefix.as_str(),
                    prefix.command()
                ))
                .hint(format!("{} --help", prefix.command()))
                .at(index));
        }
    }
    Ok(())
}

fn check_op_count(count: usize) -> Result<(), Failure> {
    if count > BATCH_OPS_MAX {
        let message = format!("{count} operations are too many for one request");
        return Err(
            Failure::new(Kind::TooLarge, message).because(format!("a request has at most {BATCH_OPS_MAX}"))
        );
    }
    Ok(())
}

fn check_limits(ops: &[Op]) -> Result<(), Failure> {
    check_op_count(ops.len())?;
    if let Some(index) = ops.iter().position(|op| !has_valid_ttl(op)) {
        let message = format!("`ttl_ms` is between 1 and {TTL_MS_MAX}, which is ten years");
        return Err(Failure::new(Kind::BadRequest, message).at(index));
    }
    Ok(())
}

fn has_valid_ttl(op: &Op) -> bool {
    match op {
        Op::Leased { term: LeaseDuration::Ms(ms), .. } if !(1..=TTL_MS_MAX).contains(ms) => false,
        Op::Leased { op, .. } | Op::If { op, .. } => has_valid_ttl(op),
        _ => true,
    }
}

/// Refuses a wait for more members than there are, which could only time out.
async fn check_enough_members(engine: &Engine, wanted: usize) -> Result<(), Failure> {
    let count = engine.query(|node, _, _| {
        let membership = node.membership();
        (membership.records().count(), membership.knows_all_members())
    });
    let (members, is_complete) = count.await?;
    if wanted <= members || !is_complete {
        return Ok(());
    }
    let have = english::count(members as u64, "member");
    Err(Failure::new(Kind::BadRequest, format!("cannot wait for {wanted} members: the overlay has {have}"))
        .because("nothing was written")
        .hint("--wait all, or --wait majority"))
}

/// Returns the members' names and states, sorted by name.
/// The write is already durable, so an error yields an empty list.
pub(in crate::ops) async fn summarize_members(state: &State, ids: Vec<NodeId>) -> Vec<ReachMember> {
    if ids.is_empty() {
        return Vec::new();
    }
    let Ok(engine) = state.engine().await else { return Vec::new() };
    let members = engine.query(move |node, names, now| {
        let members = ids.iter().filter_map(|id| node.membership().member(now, id));
        members.map(|member| summarize(names, &member)).collect::<Vec<_>>()
    });
    let mut members = members.await.unwrap_or_default();
    members.sort_by(|a, b| a.name.cmp(&b.name));
    members
}
