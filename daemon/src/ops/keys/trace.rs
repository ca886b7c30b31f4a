//! Traces the path that a write took to each member.

use super::key::parse_field;
use super::reader::{self, Scope};
use crate::engine::State;
use crate::events::Names;

use crate::events::reporter::arrival_path;
use chinwag_api::convert::dot_text;
use chinwag_api::{Failure, Kind, Trace, TraceMember, TracePath};
use chinwag_base::NodeId;
use chinwag_gossip::{TraceError, TraceStatus};
use chinwag_node::{Node, Reply};

/// Asks all connected members how the latest write to a key or field reached them.
pub(crate) async fn trace(state: &State, key: &str, field: &[String]) -> Result<Trace, Failure> {
    let engine = state.read_engine().await?;
    let key = parse_field(key, field)?;
    let wanted = key.clone();
    engine.query(move |node, names, _| reader::read(node, names, Scope::Key(&wanted)).map(drop)).await??;

    let wanted = key.clone();
    let input = |request| chinwag_gossip::Input::Trace { request, key: wanted };
    let Reply::Gossip(chinwag_gossip::Reply::Traced(traced)) = engine.call(input).await? else {
        unreachable!("`Trace` is answered by `Traced`")
    };
    let traced = traced.map_err(|why| match why {
        TraceError::Busy => Failure::new(Kind::Busy, why.to_string()).hint("try again in a moment"),
        TraceError::Unknown => Failure::new(Kind::NoSuchKey, format!("there is no trace of {key}"))
            .because(why.to_string())
            .hint(format!(
                "chinwag logs --all --key {}",
                chinwag_os::hints::quote(chinwag_api::Pattern::escape(key.root_str()))
            )),
    })?;

    let with_names = move |_: &Node, names: &Names, _| {
        let writer = traced.dot.replica.node;
        let mut members: Vec<TraceMember> =
            traced.members.iter().map(|(id, report)| trace_member(names, *id, *report)).collect();
        members.sort_by_key(|m| (m.id != writer, m.durable_unix_ms.is_none(), m.durable_unix_ms, m.id));
        Trace {
            key: traced.key.to_string(),
            dot: dot_text(&traced.dot),
            writer: names.label(&writer),
            writer_id: writer,
            written_unix_ms: traced.hlc.millis(),
            members,
        }
    };
    Ok(engine.query(with_names).await?)
}

fn trace_member(names: &Names, id: NodeId, report: TraceStatus) -> TraceMember {
    let (path, from, arrived) = match report {
        TraceStatus::Arrived(arrived) => {
            let (path, from) = arrival_path(arrived.path);
            (path, from, Some(arrived))
        }
        TraceStatus::Forgotten => (TracePath::Forgotten, None, None),
        TraceStatus::Lacks => (TracePath::Lacks, None, None),
        TraceStatus::Silent => (TracePath::Silent, None, None),
        TraceStatus::Unconnected => (TracePath::Unconnected, None, None),
        TraceStatus::Offline { holds: true } => (TracePath::OfflineHolds, None, None),
        TraceStatus::Offline { holds: false } => (TracePath::Offline, None, None),
    };
    TraceMember {
        name: names.label(&id),
        id,
        path,
        from: from.map(|id| names.label(&id)),
        from_id: from,
        arrived_unix_ms: arrived.map(|arrived| arrived.arrived.unix_ms()),
        durable_unix_ms: arrived.and_then(|arrived| arrived.durable).map(|wall| wall.unix_ms()),
    }
}
