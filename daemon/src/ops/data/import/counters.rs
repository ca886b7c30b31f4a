//! Decides whether an import may write a counter.
//!
//! A counter is written as a *base*, which resets the increments that this member has, and counts once however
//! many members import it. But increments that arrive later add to it. For example, bob adds 5 to a counter of
//! 100, and exports 105. If ada imports that before his increment reaches her, the counter ends at 110.
//!
//! So a line names the increments that it includes, and is written if this member has them. Any other line is
//! written only if all members are in sync, because no earlier increment can arrive then. That covers
//! hand-written lines, and exports of another overlay.

use super::record::Record;
use crate::engine::State;
use crate::ops::keys::{reader, token};
use crate::ops::monitoring::convergence;
use chinwag_api::{Cell, Content, ConvergenceQuery, Failure};
use chinwag_base::limits::WAIT_DEFAULT_MS;
use chinwag_crdt::Clock;

/// Which counters an import may write.
#[derive(Debug)]
pub(super) enum Counters {
    All,
    /// Those whose increments `clock` covers.
    Covered {
        clock: Clock,
        /// Whether the members were compared, and are not all in sync.
        has_compared: bool,
    },
}

impl Counters {
    pub(super) fn new(allows_all: bool) -> Self {
        if allows_all {
            Counters::All
        } else {
            Counters::Covered { clock: Clock::default(), has_compared: false }
        }
    }

    pub(super) fn allows(&self, cell: &Cell) -> bool {
        match self {
            Counters::All => true,
            Counters::Covered { clock, .. } => is_covered(cell, clock),
        }
    }

    /// Learns what the counters of `page` need. It waits for other members only if this one may lack an
    /// increment, and only once for an import.
    pub(super) async fn prepare(&mut self, state: &State, page: &[Record]) -> Result<(), Failure> {
        let Counters::Covered { clock, has_compared } = self else { return Ok(()) };
        let is_doubtful = |clock: &Clock| {
            page.iter().any(|Record { cell, .. }| has_counter(&cell.content) && !is_covered(cell, clock))
        };
        if is_doubtful(clock) {
            *clock = present_clock(state).await?;
        }
        if *has_compared || !is_doubtful(clock) {
            return Ok(());
        }

        *self = match are_all_in_sync(state).await? {
            true => Counters::All,
            // The comparison may have brought the increments.
            false => Counters::Covered { clock: present_clock(state).await?, has_compared: true },
        };
        Ok(())
    }
}

fn is_covered(cell: &Cell, clock: &Clock) -> bool {
    cell.includes.as_ref().is_some_and(|increments| token::is_covered(increments, clock))
}

async fn present_clock(state: &State) -> Result<Clock, Failure> {
    Ok(state.engine().await?.query(|node, _, _| reader::unchecked(node).clock().clone()).await?)
}

/// Compares this member with the online ones. It takes a round trip if they agree, and [`WAIT_DEFAULT_MS`] at
/// most.
async fn are_all_in_sync(state: &State) -> Result<bool, Failure> {
    let query = ConvergenceQuery { online: true, keys: true, began: None, timeout_ms: Some(WAIT_DEFAULT_MS) };
    let reply = convergence::wait(state, query).await?;
    let engine = state.engine().await?;
    let knows_all_members = engine.query(|node, _, _| node.membership().knows_all_members()).await?;
    Ok(reply.met && reply.missing.is_empty() && knows_all_members)
}

/// Whether `content` is a counter, or has one in a field or a conflict.
fn has_counter(content: &Content) -> bool {
    match content {
        Content::Counter { .. } => true,
        Content::Map { fields } => fields.values().any(has_counter),
        Content::Conflict { contents } => contents.iter().any(has_counter),
        _ => false,
    }
}
