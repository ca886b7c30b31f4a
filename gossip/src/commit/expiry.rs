//! Chooses the expired values that this node deletes.
//!
//! A *lease* limits the life of a value. For example, ada sets a key with a ttl of 60 s, or as *ephemeral*,
//! which means for as long as her daemon runs. The crate's documentation explains the other
//! [terms](crate#terms).
//!
//! An expired lease hides its value from all readers at once, each by its own clock
//! ([`chinwag_crdt::lease`]). Once the ttl has elapsed in monotonic time, the value's writer deletes the
//! value. If the writer is down or is no longer a member, the live member with the lowest id does. If
//! membership views differ, two members may delete the value at the same time, which is harmless:
//! both remove the same dots. A node without a role deletes nothing, because a deletion is a write.
//!
//! An ephemeral value is deleted once its writer's generation has ended: the process has shut down, or its
//! node has restarted or is no longer a member. While the node is merely down, the value is hidden, and is
//! shown again if the process returns.

use crate::context::Context;
use crate::state::State;
use chinwag_base::limits::COMMIT_ENTRIES_MAX;
use chinwag_base::{Key, MemberState, Moment, NodeId, ReplicaId, WallTime};
use chinwag_crdt::Dot;
use std::collections::BTreeMap;
use std::time::Duration;

/// Running time after which an unknown writer counts as a former member. A new process knows no members.
const MEMBER_LIST_TIMEOUT: Duration = Duration::from_secs(60);

/// Delay before this node deletes another writer's expired value, which that writer may be about to delete.
const TAKEOVER_DELAY: Duration = Duration::from_secs(5);

/// When the next lease expires, so that its value is hidden on time and not at the next input.
pub(crate) fn next_deadline(cx: &Context, state: &State) -> Option<Moment> {
    let left = |until: WallTime| Duration::from_millis(until.unix_ms().saturating_sub(cx.wall().unix_ms()));
    let by_wall = state.replica().next_expiry().map(|until| cx.now() + left(until));
    let by_ttl = state.replica().next_due().map(|due| cx.uptime().moment_of(due));
    Moment::earliest(&[by_wall, by_ttl])
}

/// Expired values that this node should delete, at most [`COMMIT_ENTRIES_MAX`] in one round.
/// `began` is the start of this process.
pub(crate) fn values_to_delete(cx: &Context, state: &State, began: Moment) -> Vec<(Key, Dot)> {
    if !state.members().has_own_role() {
        return Vec::new();
    }

    let replica = state.replica();
    // Most expired values may be another member's task, so each writer is checked only once.
    let mut is_own_task: BTreeMap<NodeId, bool> = BTreeMap::new();
    let by_ttl = replica.expired().filter(|(_, dot, expired_for)| {
        let writer = dot.replica.node;
        let is_due = writer == cx.me().node || *expired_for >= TAKEOVER_DELAY;
        is_due && *is_own_task.entry(writer).or_insert_with(|| deletes_values_of(cx, state, writer))
    });

    let ended = replica
        .ephemeral_writers()
        .filter(|writer| has_ended(cx, state, *writer, began) && deletes_values_of(cx, state, writer.node));
    let ephemeral = ended.flat_map(|writer| replica.ephemeral_leases(writer));

    let values = by_ttl.map(|(key, dot, _)| (key, dot)).chain(ephemeral);
    values.take(COMMIT_ENTRIES_MAX).map(|(key, dot)| (key.clone(), dot)).collect()
}

/// Whether it is this node's task to delete the expired values of `writer`.
fn deletes_values_of(cx: &Context, state: &State, writer: NodeId) -> bool {
    if writer == cx.me().node {
        return true;
    }
    // A writer that is down, or is no longer a member, can't delete its own values.
    !state.is_alive(writer) && state.members().is_lowest_online()
}

/// Whether the process `writer` has ended for good, so that its ephemeral values may be deleted.
fn has_ended(cx: &Context, state: &State, writer: ReplicaId, began: Moment) -> bool {
    if writer.node == cx.me().node {
        return writer != cx.me();
    }
    match state.members().get(writer.node) {
        Some(member) => {
            let has_restarted = member.generation > writer.generation;
            let has_stopped = member.state == MemberState::Stopped && member.generation == writer.generation;
            has_restarted || has_stopped
        }
        None => state.members().are_known() && cx.now().since(began) >= MEMBER_LIST_TIMEOUT,
    }
}
