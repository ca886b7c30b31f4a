//! Waits until the members have converged on the same state.

use crate::engine::{Command, State};
use crate::events::Reporter;
use chinwag_api::convergence::CONVERGENCE_WAIT_MS;
use chinwag_api::{Convergence, ConvergenceQuery, Failure};
use chinwag_base::{Moment, NodeId};
use chinwag_gossip as gossip;
use chinwag_node::Node;
use chinwag_os::clock;
use std::time::Duration;
use tokio::time::sleep;

/// The longest polling interval. Polling starts faster, because most waits take one round trip.
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(100);

/// Compares digests with all peers until they agree. A timeout is not an error: the reply lists the members that differ.
pub(crate) async fn wait(state: &State, query: ConvergenceQuery) -> Result<Convergence, Failure> {
    let ConvergenceQuery { online, timeout_ms } = query;
    let since = clock::now();
    let mut interval = Duration::from_millis(2);
    loop {
        let engine = state.member_engine().await?;
        engine.send(Command::Input(gossip::Input::CompareAll { since }.into()))?;
        let reply =
            engine.query(move |node, reporter, now| progress(node, reporter, online, since, now)).await?;
        if reply.met || reply.after_ms >= timeout_ms.unwrap_or(CONVERGENCE_WAIT_MS) {
            return Ok(reply);
        }
        drop(engine);
        sleep(interval).await;
        interval = (2 * interval).min(POLL_INTERVAL_MAX);
    }
}

fn progress(node: &Node, reporter: &Reporter, online_only: bool, since: Moment, now: Moment) -> Convergence {
    let (met, differing, missing) = match node.gossip().convergence_since(since) {
        gossip::Convergence::All => (true, Vec::new(), Vec::new()),
        gossip::Convergence::Online { missing } => (online_only, Vec::new(), missing),
        gossip::Convergence::Differing { differing, missing } => (false, differing, missing),
    };
    let names = |ids: &[NodeId]| {
        let mut names: Vec<String> = ids.iter().map(|id| reporter.name(id)).collect();
        names.sort();
        names
    };
    let (total, replica) = (node.membership().liveness(now).count(), node.gossip().replica());
    Convergence {
        met,
        members: total.saturating_sub(differing.len() + missing.len()) as u64,
        of: total as u64,
        differing: names(&differing),
        missing: names(&missing),
        keys: replica.unreserved_len() as u64,
        digest: replica.digest(),
        after_ms: now.since(since).as_millis() as u64,
    }
}
