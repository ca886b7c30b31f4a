//! Asks each member for its value of a key, and answers such queries of other members.

mod summary;

use super::key::parse_field;
use super::reader::{self, Scope};
use super::trace;
use crate::engine::{Engine, State};
use crate::events::Names;
use crate::ops::members;
use chinwag_api::{Answer, Answers, Failure, Kind, Member, MemberAnswer, MembersQuery, ValueComparison};
use chinwag_base::Key;
use chinwag_base::key::printable;
use chinwag_base::limits::{ANSWER_TEXT_BYTES_MAX, CONNECTIONS_ON_DEMAND_MAX, MEMBER_WAIT_MS};
use chinwag_node::queries::{KeyAnswer, TooManyQueries};
use chinwag_node::{Input, Node, Reply};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::time::Duration;

/// The members that one request asks at a time. That leaves room for the queries of other clients.
const OPEN_QUERIES_MAX: usize = CONNECTIONS_ON_DEMAND_MAX / 2;
/// A character has up to four bytes, and one is needed for the ellipsis.
const REASON_CHARS_MAX: usize = ANSWER_TEXT_BYTES_MAX / 4 - 1;

/// Returns each member's answer, including this member's own.
pub(crate) async fn ask_all(state: &State, root: &str, field: &[String]) -> Result<Answers, Failure> {
    let engine = state.read_engine().await?;
    let key = parse_field(root, field)?;
    members::wait_for_first_dials(&engine).await?;
    let knows_all = engine.query(|node, _, _| node.membership().knows_all_members()).await?;
    let listed = members::list(state, MembersQuery::default()).await?.members;

    let rows = stream::iter(listed).map(|member| row(&engine, member, &key)).buffered(OPEN_QUERIES_MAX);
    let (members, trace) = tokio::join!(rows.try_collect::<Vec<_>>(), trace::trace(state, root, field));
    let members = members?;

    let digests = Vec::from_iter(members.iter().filter_map(|member| member.answer.digest()));
    let result = if digests.windows(2).any(|pair| pair[0] != pair[1]) {
        ValueComparison::Differ
    } else if knows_all && digests.len() == members.len() {
        ValueComparison::Agree
    } else {
        ValueComparison::Inconclusive
    };
    // Only recent writes have a trace, and the answers don't depend on it.
    Ok(Answers { key: key.to_string(), result, members, trace: trace.ok() })
}

async fn row(engine: &Engine, member: Member, key: &Key) -> Result<MemberAnswer, Failure> {
    let answer = ask(engine, &member, key.clone()).await?;
    Ok(MemberAnswer { name: member.name, id: member.id, state: member.state, answer })
}

async fn ask(engine: &Engine, member: &Member, key: Key) -> Result<Answer, Failure> {
    if member.is_self {
        return Ok(convert(engine.query(move |node, names, _| read(node, names, &key)).await?));
    }
    if !member.state.is_online() {
        return Ok(Answer::Offline { last_seen_unix_ms: member.last_seen_unix_ms });
    }

    let id = member.id;
    let asked = engine.call(move |request| Input::QueryKey { request, member: id, key });
    let Ok(reply) = tokio::time::timeout(Duration::from_millis(MEMBER_WAIT_MS), asked).await else {
        let is_connected =
            engine.query(move |node, _, _| node.membership().connected().any(|peer| peer == id));
        return Ok(if is_connected.await? { Answer::Timeout } else { Answer::NotConnected });
    };
    match reply? {
        Reply::Key(Ok(answer)) => Ok(convert(answer)),
        Reply::Key(Err(TooManyQueries)) => {
            Err(Failure::new(Kind::Busy, "too many members are being asked").hint("try again in a moment"))
        }
        _ => unreachable!("`QueryKey` is answered by `Key`"),
    }
}

/// Escapes the texts again, because a malicious member may not have done so.
fn convert(answer: KeyAnswer) -> Answer {
    match answer {
        KeyAnswer::Value { digest, preview } => {
            Answer::Value { digest, preview: printable(&preview).into_owned() }
        }
        KeyAnswer::NoSuchKey => Answer::NoSuchKey,
        KeyAnswer::NotReady { why } => Answer::NotReady { why: printable(&why).into_owned() },
    }
}

/// This member's answer: what a read of the key returns to its own clients.
pub(crate) fn read(node: &Node, names: &Names, key: &Key) -> KeyAnswer {
    // Peers can connect before the keys are loaded, whereas clients can't.
    if !node.is_recovered() {
        return KeyAnswer::NotReady { why: "this member is still loading its keys".to_owned() };
    }
    match reader::read(node, names, Scope::Key(key)).map(|replica| replica.get(key)) {
        Ok(Some(content)) => {
            KeyAnswer::Value { digest: summary::digest(&content), preview: summary::preview(&content) }
        }
        Ok(None) => KeyAnswer::NoSuchKey,
        Err(refusal) => KeyAnswer::NotReady { why: summary::cut(refusal.message, REASON_CHARS_MAX) },
    }
}
