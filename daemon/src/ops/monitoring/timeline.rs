//! The members' states over time, and the latest writes.

use crate::engine::State;
use crate::roster::Names;
use chinwag_api::{Failure, History, HistoryMember, HistoryQuery, WholeHistory, Writes, WritesQuery};
use chinwag_base::limits::LATEST_WRITES_MAX;
use chinwag_base::{Moment, NodeId};
use chinwag_node::Node;

/// Returns the samples that the client lacks, or the whole timeline if they can't be sent as a delta.
pub(crate) async fn samples(state: &State, query: HistoryQuery) -> Result<History, Failure> {
    let engine = state.member_engine().await?;
    let delta = query
        .since_unix_s
        .zip(query.rows)
        .and_then(|(second, rows)| state.timeline().ring().since(second, rows));
    if let Some(delta) = delta {
        return Ok(History::Since(delta));
    }

    let (ids, mut full) = {
        let ring = state.timeline().ring();
        let full = WholeHistory {
            name: state.name().to_string(),
            generation: engine.generation(),
            rows_rev: ring.rows_rev(),
            seconds: ring.seconds(),
            minutes: ring.minutes(),
            members: Vec::new(),
        };
        (ring.members().collect::<Vec<NodeId>>(), full)
    };

    let with_names = move |_: &Node, names: &Names, _: Moment| {
        ids.iter().map(|id| HistoryMember { name: names.label(id), id: *id }).collect()
    };
    full.members = engine.query(with_names).await?;
    Ok(History::Whole(full))
}

/// Returns the writes that this node has applied most recently.
pub(crate) async fn latest_writes(state: &State, query: WritesQuery) -> Result<Writes, Failure> {
    let limit = query.limit.map_or(LATEST_WRITES_MAX, |limit| limit as usize);
    let engine = state.member_engine().await?;
    Ok(engine.latest_writes(limit).await?)
}
