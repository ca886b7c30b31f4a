//! The way of a write to each member.

use super::read::{bad_path, parse_field};
use crate::events::Reporter;
use crate::events::names::in_command;
use crate::events::reporter::arrival;
use crate::http::{Answered, Daemon, Reply};
use crate::store::convert::dot_text;
use axum::extract::State;
use axum::http::Uri;
use chinwag_api::{Failure, Kind, Trace, TraceMember, TracePath, paths};
use chinwag_base::NodeId;
use chinwag_gossip::{Footprint, TraceError};
use chinwag_node::{Node, Reply as Answer};

pub(crate) async fn trace(State(daemon): Daemon, uri: Uri) -> Answered<Trace> {
    let (key, field) = paths::trace_of(uri.path()).ok_or_else(bad_path)?;
    let key = parse_field(&key, &field)?;
    let engine = daemon.engine().await?;
    let wanted = key.clone();
    let ask = |request| chinwag_gossip::Input::Trace { request, key: wanted };
    let Answer::Gossip(chinwag_gossip::Reply::Traced(traced)) = engine.call(ask).await? else {
        unreachable!("`Trace` is answered by `Traced`")
    };
    let traced = traced.map_err(|why| match why {
        TraceError::Busy => Failure::new(Kind::Busy, why.to_string()).hint("try again in a moment"),
        TraceError::Unknown => Failure::new(Kind::NoSuchKey, format!("there is no trace of {key}"))
            .because(why.to_string())
            .hint(format!(
                "chinwag -n NAME trace {}    on a daemon that has run for longer",
                in_command(&key)
            )),
    })?;
    let look = move |_: &Node, reporter: &Reporter, _| {
        let writer = traced.dot.replica.node;
        let mut members: Vec<TraceMember> =
            traced.members.iter().map(|(id, said)| member(reporter, *id, *said)).collect();
        members.sort_by_key(|m| (m.id != writer, m.durable_unix_ms.is_none(), m.durable_unix_ms, m.id));
        Trace {
            key: traced.key.to_string(),
            dot: dot_text(&traced.dot),
            writer: reporter.name(&writer),
            writer_id: writer,
            written_unix_ms: traced.hlc.millis(),
            members,
        }
    };
    Ok(Reply(engine.query(look).await?))
}

fn member(reporter: &Reporter, id: NodeId, said: Footprint) -> TraceMember {
    let (path, from, arrived) = match said {
        Footprint::Came(arrived) => {
            let (path, from) = arrival(arrived.path);
            (path, from, Some(arrived))
        }
        Footprint::Forgotten => (TracePath::Forgotten, None, None),
        Footprint::Lacks => (TracePath::Lacks, None, None),
        Footprint::Silent => (TracePath::Silent, None, None),
        Footprint::Unconnected => (TracePath::Unconnected, None, None),
        Footprint::Offline { holds: true } => (TracePath::OfflineHolds, None, None),
        Footprint::Offline { holds: false } => (TracePath::Offline, None, None),
    };
    TraceMember {
        name: reporter.name(&id),
        id,
        path,
        from: from.map(|id| reporter.name(&id)),
        from_id: from,
        arrived_unix_ms: arrived.map(|arrived| arrived.arrived.unix_ms()),
        durable_unix_ms: arrived.and_then(|arrived| arrived.durable).map(|wall| wall.unix_ms()),
    }
}
