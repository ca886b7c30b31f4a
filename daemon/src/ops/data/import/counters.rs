//! Decides whether an import may write counters.
//!
//! A counter is written as an increment by its sum, and the increments of different members add up. So if ada
//! and bob each restore a deleted counter of 100 while they are apart, it is 200 when they meet. The two
//! writes can't merge to one, because each member signs only its own share of a counter.
//!
//! So an import writes a counter only if all members are in sync. It then sees each earlier import, and each
//! later one sees it. Only two imports at the same moment miss each other. The daemon's own undo files and
//! unsent keys are exempt, because other members don't have these files.

use crate::engine::State;
use crate::ops::monitoring::convergence;
use chinwag_api::{Content, ConvergenceQuery, Failure};
use chinwag_base::limits::WAIT_DEFAULT_MS;

/// Whether an import writes its counters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Counters {
    /// No counter has been read yet. An import without counters doesn't wait for the members.
    Undecided,
    Write,
    Skip,
}

impl Counters {
    /// Compares this member with the online ones. It takes a round trip if they agree, and
    /// [`WAIT_DEFAULT_MS`] at most.
    pub(super) async fn decide(state: &State) -> Result<Self, Failure> {
        let query =
            ConvergenceQuery { online: true, keys: true, began: None, timeout_ms: Some(WAIT_DEFAULT_MS) };
        let reply = convergence::wait(state, query).await?;
        let engine = state.engine().await?;
        let knows_all_members = engine.query(|node, _, _| node.membership().knows_all_members()).await?;
        let are_in_sync = reply.met && reply.missing.is_empty() && knows_all_members;
        Ok(if are_in_sync { Counters::Write } else { Counters::Skip })
    }
}

/// Whether `content` is a counter, or has one in a field or a conflict.
pub(super) fn has_counter(content: &Content) -> bool {
    match content {
        Content::Counter { .. } => true,
        Content::Map { fields } => fields.values().any(has_counter),
        Content::Conflict { contents } => contents.iter().any(has_counter),
        _ => false,
    }
}
