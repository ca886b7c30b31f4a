//! Traces the path that a write took to each member.

use super::answers::{self, Audience, Response};
use super::key::parse_field;
use super::reader::{self, Scope};
use crate::engine::{Engine, State};
use crate::events::reporter::arrival_path;
use crate::roster::Names;
use chinwag_api::convert::dot_text;
use chinwag_api::{Answer, Failure, Kind, Pattern, Trace, TraceMember, TracePath};
use chinwag_base::limits::TRACED_WRITES_MAX;
use chinwag_base::{Key, NodeId};
use chinwag_crdt::Clock;
use chinwag_gossip::{Delivery, TracedWrite};
use chinwag_node::Node;
use chinwag_node::mail::Whereabouts;
use chinwag_node::queries::KeyQuestion;
use chinwag_os::hints::quote;

/// Asks all connected members how the latest write to a key or field reached them.
pub(crate) async fn trace(state: &State, key: &str, field: &[String]) -> Result<Trace, Failure> {
    let engine = state.read_engine().await?;
    let write = latest_write(&engine, parse_field(key, field)?).await?;
    let question = KeyQuestion { key: write.key.clone(), write: Some(write.dot) };
    let responses = answers::ask_members(state, &engine, question, Audience::Connected).await?;
    assemble(&engine, write, responses).await
}

pub(super) async fn latest_write(engine: &Engine, key: Key) -> Result<TracedWrite, Failure> {
    let find = move |node: &Node, names: &Names, _| {
        reader::read(node, names, Scope::Key(&key))?;
        node.gossip().latest_write_to(&key).ok_or_else(|| {
            Failure::new(Kind::NoSuchKey, format!("there is no trace of {key}"))
                .because(format!("a daemon traces only the last {TRACED_WRITES_MAX} writes since its start"))
                .hint(format!("chinwag logs --all --key {}", quote(Pattern::escape(key.root_str()))))
        })
    };
    engine.query(find).await?
}

/// Builds the trace of `write` from the members' responses to a question that has named it.
pub(super) async fn assemble(
    engine: &Engine,
    write: TracedWrite,
    responses: Vec<Response>,
) -> Result<Trace, Failure> {
    let with_names = move |node: &Node, names: &Names, _| {
        let writer = write.dot.replica.node;
        let member = |response: Response| {
            let id = response.member.id;
            let if_offline = match node.mail().writes(id, &Clock::up_to(write.dot)) {
                _ if node.gossip().shown(id).has(write.dot) => TracePath::OfflineHolds,
                Whereabouts::Left(_) => TracePath::Left,
                _ => TracePath::Offline,
            };
            trace_member(names, response, if_offline, node.gossip().shown(id).witness_of(write.dot))
        };
        let mut members = Vec::from_iter(responses.into_iter().map(member));
        members.sort_by_key(|m| (m.id != writer, m.durable_unix_ms.is_none(), m.durable_unix_ms, m.id));
        Trace {
            key: write.key.to_string(),
            dot: dot_text(&write.dot),
            writer: names.label(&writer),
            writer_id: writer,
            written_unix_ms: write.hlc.millis(),
            members,
        }
    };
    Ok(engine.query(with_names).await?)
}

/// `if_offline` is what this daemon knows without an answer, perhaps only by the word of a `witness`.
fn trace_member(
    names: &Names,
    response: Response,
    if_offline: TracePath,
    witness: Option<NodeId>,
) -> TraceMember {
    let Response { member, delivery } = response;
    let (path, from) = match (delivery, member.answer) {
        (Some(Delivery::Arrived(arrived)), _) => arrival_path(arrived.path),
        (Some(Delivery::Forgotten), _) => (TracePath::Forgotten, None),
        (Some(Delivery::Lacks), _) => (TracePath::Lacks, None),
        (None, Answer::Offline { .. }) => (if_offline, None),
        (None, Answer::NotConnected) => (TracePath::Unconnected, None),
        (None, _) => (TracePath::Silent, None),
    };
    let arrived = if let Some(Delivery::Arrived(arrived)) = delivery { Some(arrived) } else { None };
    TraceMember {
        name: member.name,
        id: member.id,
        path,
        from: from.map(|id| names.label(&id)),
        from_id: from,
        reported_by: witness.filter(|_| path == TracePath::OfflineHolds).map(|id| names.label(&id)),
        arrived_unix_ms: arrived.map(|arrived| arrived.arrived.unix_ms()),
        durable_unix_ms: arrived.and_then(|arrived| arrived.durable).map(|wall| wall.unix_ms()),
    }
}
