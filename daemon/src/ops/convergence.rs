//! Waits until the members hold the same state.

use crate::engine::Command;
use crate::events::Reporter;
use crate::http::{Answered, Daemon, Reply, parse_query};
use axum::extract::State;
use axum::http::Uri;
use chinwag_api::convergence::CONVERGENCE_WAIT_MS;
use chinwag_api::{Convergence, ConvergenceQuery};
use chinwag_base::{Moment, NodeId};
use chinwag_gossip::{Convergence as Known, Input};
use chinwag_node::Node;
use chinwag_os::clock;
use std::time::Duration;
use tokio::time::sleep;

/// The longest pause between two looks at the node. The first ones are shorter, because most waits take one round trip.
const PAUSE_MAX: Duration = Duration::from_millis(100);

pub(crate) async fn convergence(State(daemon): Daemon, uri: Uri) -> Answered<Convergence> {
    let ConvergenceQuery { online, timeout_ms } = parse_query(&uri)?;
    let since = clock::now();
    let mut pause = Duration::from_millis(2);
    loop {
        let engine = daemon.engine().await?;
        engine.check_member()?;
        engine.send(Command::Input(Input::CompareAll { since }.into()))?;
        let reply = engine.query(move |node, reporter, now| look(node, reporter, online, since, now)).await?;
        if reply.met || reply.after_ms >= timeout_ms.unwrap_or(CONVERGENCE_WAIT_MS) {
            return Ok(Reply(reply));
        }
        drop(engine);
        sleep(pause).await;
        pause = (2 * pause).min(PAUSE_MAX);
    }
}

fn look(node: &Node, reporter: &Reporter, online: bool, since: Moment, now: Moment) -> Convergence {
    let (met, differing, missing) = match node.gossip().convergence_since(since) {
        Known::All => (true, Vec::new(), Vec::new()),
        Known::Online { missing } => (online, Vec::new(), missing),
        Known::Differing { differing, missing } => (false, differing, missing),
    };
    let names = |ids: &[NodeId]| {
        let mut names: Vec<String> = ids.iter().map(|id| reporter.name(id)).collect();
        names.sort();
        names
    };
    let (of, replica) = (node.membership().liveness(now).count(), node.gossip().replica());
    Convergence {
        met,
        members: of.saturating_sub(differing.len() + missing.len()) as u64,
        of: of as u64,
        differing: names(&differing),
        missing: names(&missing),
        keys: replica.len() as u64,
        digest: replica.digest(),
        after_ms: now.since(since).as_millis() as u64,
    }
}
