//! The recorded states of the members, and the latest changes.

use crate::events::Reporter;
use crate::http::{Answered, Daemon, Reply, parse_query};
use axum::extract::State;
use axum::http::Uri;
use chinwag_api::{History, HistoryMember, HistoryQuery, WholeHistory, Writes, WritesQuery};
use chinwag_base::limits::LATEST_WRITES_MAX;
use chinwag_base::{Moment, NodeId};
use chinwag_node::Node;

pub(crate) async fn history(State(daemon): Daemon, uri: Uri) -> Answered<History> {
    let query: HistoryQuery = parse_query(&uri)?;
    let since =
        query.after.zip(query.rows).and_then(|(after, rows)| daemon.history().ring().since(after, rows));
    if let Some(since) = since {
        return Ok(Reply(History::Since(since)));
    }
    let engine = daemon.engine().await?;
    let (ids, mut whole) = {
        let ring = daemon.history().ring();
        let whole = WholeHistory {
            name: daemon.name().to_string(),
            generation: engine.generation(),
            rows_rev: ring.rows_rev(),
            seconds: ring.seconds(),
            minutes: ring.minutes(),
            members: Vec::new(),
        };
        (ring.members().collect::<Vec<NodeId>>(), whole)
    };
    let named = move |_: &Node, reporter: &Reporter, _: Moment| {
        ids.iter().map(|id| HistoryMember { name: reporter.name(id), id: *id }).collect()
    };
    whole.members = engine.query(named).await?;
    Ok(Reply(History::Whole(whole)))
}

pub(crate) async fn writes(State(daemon): Daemon, uri: Uri) -> Answered<Writes> {
    let query: WritesQuery = parse_query(&uri)?;
    let limit = query.limit.map_or(LATEST_WRITES_MAX, |limit| limit as usize);
    let look = move |node: &Node, reporter: &Reporter, _| reporter.latest(limit, node);
    Ok(Reply(daemon.engine().await?.query(look).await?))
}
