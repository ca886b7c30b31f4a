//! Deleting expired leases.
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
    by_wall.into_iter().chain(by_ttl).min()
}

/// Expired values that this node should delete, at most as many as fit one commit.
/// `began` is the start of this process.
pub(crate) fn values_to_delete(cx: &Context, state: &State, began: Moment) -> Vec<(Key, Dot)> {
    let me = cx.me();
    let members = state.members();
    if !members.has_own_role() {
        return Vec::new();
    }
    // A writer that is down, or is no longer a member, can't delete its own values.
    let is_ours =
        |writer: NodeId| writer == me.node || !members.is_alive(writer) && members.is_lowest_online();
    let is_due = |(_, dot, since): &(&Key, Dot, Duration)| {
        let writer = dot.replica.node;
        (writer == me.node || *since >= TAKEOVER_DELAY) && is_ours(writer)
    };
    let by_time = state.replica().expired().filter(is_due).map(|(key, dot, _)| (key.clone(), dot));
    // Ephemeral leases are sorted by writer and may be many, so cache the result for the current writer.
    let mut cached: Option<(ReplicaId, bool)> = None;
    let mut has_ended = |writer: ReplicaId| match cached {
        Some((cached, is_over)) if cached == writer => is_over,
        _ => {
            let is_over = has_ended(cx, state, writer, began);
            cached = Some((writer, is_over));
            is_over
        }
    };
    let is_over = |(_, dot): &(&Key, Dot)| has_ended(dot.replica) && is_ours(dot.replica.node);
    let ephemeral = state.replica().ephemeral_leases().filter(is_over).map(|(key, dot)| (key.clone(), dot));
    by_time.chain(ephemeral).take(COMMIT_ENTRIES_MAX).collect()
}

/// Whether the process `writer` has ended for good, so that its ephemeral values may be deleted.
fn has_ended(cx: &Context, state: &State, writer: ReplicaId, began: Moment) -> bool {
    if writer.node == cx.me().node {
        return writer != cx.me();
    }
    match state.members().get(writer.node) {
        Some(member) => {
            member.generation > writer.generation
                || member.state == MemberState::Stopped && member.generation == writer.generation
        }
        None => state.members().are_known() && cx.now().since(began) >= MEMBER_LIST_TIMEOUT,
    }
}
