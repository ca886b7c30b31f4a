//! The wait before a decision: a condition, an import, a restore, or a read that Consul calls consistent.
//!
//! Just after a start or a waking, this member may lack a write that an online member has. `gossip`'s
//! `agreement/barrier.rs` has the rules. Plain reads and writes never wait.

use crate::engine::State;
use chinwag_api::{Failure, Kind, human};
use chinwag_base::limits::{WAIT_DEFAULT_MS, WAITS_MAX};
use chinwag_gossip::{self as gossip, BarrierError};
use chinwag_node::Reply;
use chinwag_os::clock;
use std::time::Duration;

/// Waits until this member has the writes that it has missed, as far as reachable members have them.
///
/// # Errors
/// `inconclusive` if they haven't arrived within `timeout`, or by default within ten seconds.
pub(crate) async fn pass(state: &State, timeout: Option<Duration>) -> Result<(), Failure> {
    let engine = state.overlay_engine().await?;
    let timeout = timeout.unwrap_or(Duration::from_millis(WAIT_DEFAULT_MS));
    let until = clock::now() + timeout;
    let reply = engine.call(move |request| gossip::Input::Barrier { request, until }).await?;
    let Reply::Gossip(gossip::Reply::Barrier(result)) = reply else {
        unreachable!("`Barrier` is answered by `Barrier`")
    };

    let awaited = match result {
        Ok(()) => return Ok(()),
        Err(BarrierError::TimedOut { awaited }) => awaited,
        Err(BarrierError::TooManyWaits) => {
            let message = format!("{WAITS_MAX} requests are already waiting for missed writes");
            return Err(Failure::new(Kind::Busy, message));
        }
    };
    let names = engine.query(move |_, names, _| Vec::from_iter(awaited.iter().map(|id| names.label(id))));
    let mut names = names.await?;
    names.sort();
    let took = human::duration(timeout);
    Err(Failure::new(
        Kind::Inconclusive,
        format!("this member has not caught up with {} within {took}", names.join(", ")),
    )
    .because("the request depends on writes that this member may have missed, so it was not carried out")
    .hint("chinwag wait --online --keys    waits longer; then repeat the request"))
}
