//! Writing.

use super::members::state;
use super::read::{nearest, parse_field, some_keys, token};
use crate::engine::{Engine, EngineError};
use crate::events::Reporter;
use crate::events::names::in_command;
use crate::http::{Daemon, Refused, Reply, Text, offload};
use crate::store::convert::cell_kind;
use axum::extract::State;
use axum::http::StatusCode;
use chinwag_api::{
    Bytes, CellKind, Condition, Count, Failure, Kind, Operation, Outcome as OperationResult, ReachMember,
    Wait, WriteOp, WriteReply, WriteRequest,
};
use chinwag_base::limits::{BATCH_OPS_MAX, TTL_MS_MAX};
use chinwag_base::{Key, Moment, NodeId, Value};
use chinwag_crdt::{Found, Op, OpError, Outcome, Term};
use chinwag_gossip::{WriteError, Written};
use chinwag_node::{Node, Reply as Answer};
use chinwag_os::clock;
use std::time::Duration;

/// A larger body, such as a few hundred small operations, is parsed on another thread.
const LARGE_BODY_BYTES: usize = 8 * 1024;

pub(crate) async fn write(
    State(daemon): Daemon,
    body: Text,
) -> Result<(StatusCode, Reply<WriteReply>), Refused> {
    let is_large = body.len() > LARGE_BODY_BYTES;
    let parse = move || {
        let mut request = WriteRequest::from_json(&body)?;
        operations(std::mem::take(&mut request.ops)).map(|ops| (ops, request, body))
    };
    // The body keeps its room until the request is answered.
    let ((ops, asked), request, _body) = offload(is_large, parse).await??;
    let engine = daemon.member_engine().await?;
    let timeout = request.timeout_ms.map(Duration::from_millis);
    if let Some(Wait::Members(wanted)) = request.wait {
        can_wait_for(&engine, u64::from(wanted)).await?;
    }
    let wait = match request.wait {
        None => chinwag_gossip::Wait::Local,
        Some(Wait::Members(n)) => chinwag_gossip::Wait::Count(n as usize),
        Some(Wait::Majority) => chinwag_gossip::Wait::Majority,
        Some(Wait::All) => chinwag_gossip::Wait::All,
        Some(Wait::Online) => chinwag_gossip::Wait::Online,
    };
    let written = match commit(&engine, ops, wait, timeout).await? {
        Ok(written) => written,
        Err(error) => {
            let mut failure = write_failure(error);
            // One operation of the request, such as adding several elements, may be several writes.
            let at = failure.op.and_then(|op| asked.iter().position(|asked| op < asked.end));
            failure.op = at.filter(|_| asked.len() > 1);
            let asked = &asked[at.unwrap_or_default()];
            return Err(with_nearest(&engine, failure, asked).await?.into());
        }
    };
    let mut outcomes = written.outcomes.as_slice();
    let mut results = Vec::with_capacity(asked.len());
    let mut done = 0;
    for Asked { op, end, .. } in asked {
        let (writes, rest) = outcomes.split_at_checked(end - done).unwrap_or((outcomes, &[]));
        results.push(result(op, writes));
        (outcomes, done) = (rest, end);
    }
    let status = if written.met { StatusCode::OK } else { StatusCode::ACCEPTED };
    let reply = WriteReply {
        token: token(&written.token),
        holders: written.holders as u64,
        of: written.of as u64,
        met: written.met,
        lacking: named(&engine, written.lacking).await,
        after_ms: written.after.as_secs_f64() * 1_000.0,
        results,
    };
    Ok((status, Reply(reply)))
}

/// These members with their names and states, sorted by name. The write is durable, so a failure here must not become an error.
async fn named(engine: &Engine, ids: Vec<NodeId>) -> Vec<ReachMember> {
    if ids.is_empty() {
        return Vec::new();
    }
    let look = move |node: &Node, reporter: &Reporter, now: Moment| {
        let members = ids.iter().filter_map(|id| node.membership().member(now, id));
        let named =
            members.map(|m| ReachMember { name: reporter.name(&m.id), id: m.id, state: state(m.state) });
        named.collect::<Vec<_>>()
    };
    let mut members = engine.query(look).await.unwrap_or_default();
    members.sort_by(|a, b| a.name.cmp(&b.name));
    members
}

/// Writes, and waits as long as was asked for.
pub(crate) async fn commit(
    engine: &Engine,
    ops: Vec<Op>,
    wait: chinwag_gossip::Wait,
    timeout: Option<Duration>,
) -> Result<Result<Written, WriteError>, EngineError> {
    let wait_until = timeout.map(|timeout| clock::now() + timeout);
    let ask = move |request| chinwag_gossip::Input::Write { request, ops, wait, wait_until };
    match engine.call(ask).await? {
        Answer::Gossip(chinwag_gossip::Reply::Written(written)) => Ok(written),
        _ => unreachable!("`Write` is answered by `Written`"),
    }
}

/// Refuses a wait for more members than there are, which could only end in a timeout.
async fn can_wait_for(engine: &Engine, wanted: u64) -> Result<(), Failure> {
    let look = |node: &chinwag_node::Node, _: &_, _| {
        (node.membership().records().count() as u64, node.membership().knows_all_members())
    };
    let (members, are_all) = engine.query(look).await?;
    if wanted <= members || !are_all {
        return Ok(());
    }
    let have = if members == 1 { "1 member".into() } else { format!("{members} members") };
    Err(Failure::new(Kind::BadRequest, format!("cannot wait for {wanted} members: the overlay has {have}"))
        .because("nothing is written")
        .hint("--wait all, or --wait majority"))
}

/// What was asked for, and of which key or field.
struct Asked {
    key: Key,
    op: WriteOp,
    /// How many operations there are up to its last one.
    end: usize,
}

/// Suggests a similar key where the given one holds nothing: to read it, never to write or delete it.
async fn with_nearest(engine: &Engine, failure: Failure, asked: &Asked) -> Result<Failure, Failure> {
    if !matches!(failure.kind, Kind::NoSuchKey | Kind::NoSuchElement) {
        return Ok(failure);
    }
    let Asked { key, .. } = asked;
    let wanted = key.clone();
    let found = engine
        .query(move |node, _, _| (node.gossip().replica().get(&wanted).is_some(), some_keys(node)))
        .await?;
    let (false, keys) = found else { return Ok(failure) };
    let op = failure.op;
    let mut failure = Failure::new(Kind::NoSuchKey, format!("no such key: {key}"));
    failure.op = op;
    Ok(match nearest(key.root_str(), &keys) {
        Some(near) => failure.hint(format!("chinwag get {near}")),
        None => failure,
    })
}

/// The operations, and what they were asked for by.
fn operations(asked: Vec<Operation>) -> Result<(Vec<Op>, Vec<Asked>), Failure> {
    let mut ops = Vec::with_capacity(asked.len());
    let mut asked_for = Vec::with_capacity(asked.len());
    for (index, operation) in asked.into_iter().enumerate() {
        let (those, asked) = operations_of(operation).map_err(|failure| failure.at(index))?;
        ops.extend(those);
        asked_for.push(Asked { end: ops.len(), ..asked });
    }
    if ops.len() > BATCH_OPS_MAX {
        return Err(Failure::new(
            Kind::TooLarge,
            format!("{} operations in one request are too many", ops.len()),
        )
        .because(format!("a request has at most {BATCH_OPS_MAX}")));
    }
    if ops.is_empty() {
        return Err(Failure::new(Kind::BadRequest, "a write needs at least one operation"));
    }
    Ok((ops, asked_for))
}

fn operations_of(operation: Operation) -> Result<(Vec<Op>, Asked), Failure> {
    let Operation { op, field, ttl_ms, ephemeral, condition } = operation;
    let key = parse_field(op.key(), &field)?;
    let asked = Asked { key, op, end: 0 };
    let mut ops = bare_operations_of(&asked)?;
    if ops.is_empty() {
        return Err(Failure::new(Kind::BadRequest, "`add` and `rm` need at least one element"));
    }
    if let Some(term) = term_of(ttl_ms, ephemeral)? {
        ops = ops.into_iter().map(|op| Op::Lend { term, op: Box::new(op) }).collect();
    }
    if let Some(condition) = condition.as_ref().map(condition_of).transpose()? {
        // The condition is on the first write: the others would see what the first one has done.
        if let Some(first) = ops.first_mut() {
            *first = Op::If { condition, op: Box::new(first.clone()) };
        }
    }
    Ok((ops, asked))
}

fn term_of(ttl_ms: Option<u64>, ephemeral: bool) -> Result<Option<Term>, Failure> {
    match (ttl_ms, ephemeral) {
        (None, false) => Ok(None),
        (None, true) => Ok(Some(Term::Life)),
        (Some(1..=TTL_MS_MAX), false) => Ok(ttl_ms.map(Term::Ms)),
        (Some(_), false) => Err(Failure::new(
            Kind::BadRequest,
            format!("`ttl_ms` is between 1 and {TTL_MS_MAX}, which is ten years"),
        )),
        (Some(_), true) => {
            Err(Failure::new(Kind::BadRequest, "an operation has `ttl_ms` or `ephemeral`, not both"))
        }
    }
}

fn bare_operations_of(asked: &Asked) -> Result<Vec<Op>, Failure> {
    let key = asked.key.clone();
    let each = |elements: &[Bytes], op: fn(Key, Value) -> Op| {
        elements.iter().map(|element| Ok(op(key.clone(), value_of(element)?))).collect()
    };
    Ok(vec![match &asked.op {
        WriteOp::Set { value, .. } => Op::Set { key, value: value_of(value)? },
        WriteOp::Del { kind, .. } => Op::Delete { key, kind: kind.map(kind_of).transpose()? },
        WriteOp::Incr { by, .. } => Op::Increment { key, by: *by },
        WriteOp::Add { elements, .. } => return each(elements, |key, element| Op::Add { key, element }),
        WriteOp::Rm { elements, .. } => return each(elements, |key, element| Op::Remove { key, element }),
        WriteOp::Enable { .. } => Op::Enable { key },
        WriteOp::Disable { .. } => Op::Disable { key },
    }])
}

fn condition_of(condition: &Condition) -> Result<chinwag_crdt::Condition, Failure> {
    Ok(match condition {
        Condition::Absent => chinwag_crdt::Condition::Absent,
        Condition::Value(bytes) => chinwag_crdt::Condition::Value(value_of(bytes)?),
        Condition::Version(version) => chinwag_crdt::Condition::Version(*version),
    })
}

fn value_of(bytes: &Bytes) -> Result<Value, Failure> {
    bytes.to_value().map_err(|e| Failure::new(Kind::TooLarge, e.to_string()).hint("chinwag dht add FILE"))
}

fn kind_of(kind: CellKind) -> Result<chinwag_crdt::Kind, Failure> {
    let kinds = chinwag_crdt::Kind::ALL;
    kinds.into_iter().find(|known| cell_kind(*known) == kind).ok_or_else(|| {
        let kinds = kinds.map(chinwag_crdt::Kind::as_str).join(", ");
        Failure::new(Kind::BadRequest, format!("delete one type at a time: {kinds}"))
    })
}

/// The reply to one operation, from what its writes did.
fn result(op: WriteOp, writes: &[Outcome]) -> OperationResult {
    let changed = || {
        let is_changed = |write: &&Outcome| matches!(write, Outcome::Elements { changed: true, .. });
        writes.iter().filter(is_changed).count() as u64
    };
    let size = || match writes.last() {
        Some(Outcome::Elements { len, .. }) => *len as u64,
        _ => 0,
    };
    match op {
        WriteOp::Set { key, value } => OperationResult::Set { key, value },
        WriteOp::Del { key, .. } => OperationResult::Del { key },
        WriteOp::Incr { key, by } => {
            let sum = if let Some(Outcome::Count(sum)) = writes.last() { *sum } else { 0 };
            OperationResult::Incr { key, by, count: Count(sum) }
        }
        WriteOp::Add { key, .. } => OperationResult::Add { key, added: changed(), size: size() },
        WriteOp::Rm { key, .. } => OperationResult::Rm { key, removed: changed(), size: size() },
        WriteOp::Enable { key } => OperationResult::Enable { key },
        WriteOp::Disable { key } => OperationResult::Disable { key },
    }
}

/// Why a write was refused.
pub(crate) fn write_failure(error: WriteError) -> Failure {
    let (op, error) = match error {
        WriteError::Op(error) => {
            let (index, error) = error.parts();
            (Some(index), WriteError::Op(error))
        }
        error => (None, error),
    };
    let message = match &error {
        // The same message as that of a read.
        WriteError::Op(OpError::NoSuchKey { key }) => format!("no such key: {key}"),
        WriteError::Op(OpError::Unmet { key, .. }) => format!("the condition on {key} does not hold"),
        other => other.to_string(),
    };
    let kind = match &error {
        WriteError::Op(op) => match op {
            OpError::WrongKind { .. } | OpError::KindNotLive { .. } => Kind::WrongKind,
            OpError::Conflict { .. } => Kind::Conflict,
            OpError::NoSuchKey { .. } => Kind::NoSuchKey,
            OpError::NotForATime { .. } => Kind::BadRequest,
            OpError::NoSuchElement { .. } => Kind::NoSuchElement,
            OpError::Overflow { .. } => Kind::Overflow,
            OpError::Unmet { .. } => Kind::ConditionFailed,
            _ => Kind::TooLarge,
        },
        WriteError::Leaving => Kind::Leaving,
        WriteError::Busy { .. } | WriteError::TooManyWaits { .. } | WriteError::RestartedTooOften => {
            Kind::Busy
        }
        WriteError::TooManyOps { .. } => Kind::TooLarge,
        WriteError::NoOps => Kind::BadRequest,
        WriteError::ReadOnly => Kind::ReadOnly,
        WriteError::Storage(_) => Kind::Storage,
    };
    let mut failure = Failure::new(kind, message);
    failure.op = op;
    match (kind, error) {
        (Kind::Storage, _) => {
            failure.hint("free space on the disk; the daemon then takes writes again without a restart")
        }
        (Kind::ConditionFailed, WriteError::Op(OpError::Unmet { key, found, version })) => {
            let failure = failure.because(found_text(&found));
            match version {
                Some(version) => failure
                    .because(format!("its version is {version}"))
                    .hint(format!("chinwag get {} --siblings", in_command(&key))),
                None => failure,
            }
        }
        (Kind::Conflict, WriteError::Op(OpError::Conflict { key, .. })) => {
            failure.hint(format!("chinwag del {} --kind TYPE    deletes one of the types", in_command(&key)))
        }
        (_, WriteError::Op(OpError::WrongKind { is, wanted, .. })) => failure
            .because(format!("{} makes a {is}, {} a {wanted}", maker(is), maker(wanted)))
            .hint(format!("use another key for the {wanted}")),
        _ => failure,
    }
}

/// The command or flag that makes a value of this kind.
fn maker(kind: chinwag_crdt::Kind) -> &'static str {
    use chinwag_crdt::Kind as Of;
    match kind {
        Of::Register => "`chinwag set`",
        Of::Counter => "`chinwag incr`",
        Of::Set => "`chinwag add`",
        Of::Flag => "`chinwag enable`",
        Of::Map => "`--field`",
    }
}

/// What is there instead of what a condition says. A value is cut where it would fill the screen.
fn found_text(found: &Found) -> String {
    const CHARS_MAX: usize = 200;
    let Found::Register { value, values } = found else { return found.to_string() };
    let text = Bytes::from(value).to_string();
    let text = match text.char_indices().nth(CHARS_MAX) {
        Some((at, _)) => format!("{}…\" ({} bytes)", &text[..at], value.as_bytes().len()),
        None => text,
    };
    match values {
        1 => format!("it is {text}"),
        _ => format!("it has {values} concurrent values, and a read shows {text}"),
    }
}
