//! The writes that a member and this daemon lack of each other.

use super::members::meant;
use crate::events::Reporter;
use crate::http::{Answered, Daemon, Reply, Segment};
use axum::extract::State;
use chinwag_api::{Diff, DiffKey, DiffWriter, Failure, Kind, ReachMember};
use chinwag_base::Moment;
use chinwag_node::Node;

/// Keys that are listed. Of further ones only the number is.
const KEYS_MAX: usize = 1_000;

pub(crate) async fn diff(State(daemon): Daemon, Segment(name): Segment) -> Answered<Diff> {
    let look = move |node: &Node, reporter: &Reporter, now: Moment| {
        let member = meant(node, reporter, now, &name)?;
        if member.id == node.membership().me() {
            return Err(Failure::new(Kind::BadRequest, format!("{} is this daemon itself", member.name))
                .hint("chinwag diff NAME    compares it with another member"));
        }
        let Some(found) = node.gossip().diff(member.id) else { return Err(unconnected(&member)) };
        let more_keys = found.keys.len().saturating_sub(KEYS_MAX) as u64;
        let keys = found.keys.iter().take(KEYS_MAX);
        let writers = found.we_lack.iter().map(|(id, writes)| DiffWriter {
            name: reporter.name(id),
            id: *id,
            writes: *writes,
        });
        Ok(Diff {
            in_step: found.in_step,
            told: found.told,
            digest: node.gossip().replica().digest(),
            their_digest: found.digest,
            they_lack: found.they_lack,
            keys: keys.map(|(key, writes)| DiffKey { key: key.to_string(), writes: *writes }).collect(),
            more_keys,
            beyond_log: found.beyond_log,
            we_lack: writers.collect(),
            we_may_lack_more: found.is_cut,
            name: member.name,
            id: member.id,
            state: member.state,
        })
    };
    Ok(Reply(daemon.engine().await?.query(look).await??))
}

/// A peer's clock is remembered as long as it is connected.
fn unconnected(member: &ReachMember) -> Failure {
    Failure::new(
        Kind::Refused,
        format!("{} is {} and not connected to this daemon", member.name, member.state),
    )
    .because("a daemon can compare itself with connected members only")
    .hint(format!("chinwag explain {}", member.name))
    .hint(format!("chinwag -n NAME diff {}    on a daemon that is connected to it", member.name))
}
