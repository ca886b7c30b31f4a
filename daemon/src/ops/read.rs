//! Looking: version, status, cells, keys.

use super::members::{OFFLINE, silence};
use crate::doctor::span;
use crate::engine;
use crate::engine::{Engine, EngineError};
use crate::events::Reporter;
use crate::http::{Answered, Daemon, Refused, Reply, offload, parse_query};
use crate::net::nat::Report;
use crate::net::transport::admission::Admission;
use crate::store::convert::{cell_kind, cell_of, content};
use axum::extract::State;
use axum::http::header::USER_AGENT;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use chinwag_api::cell::{CELLS_PAGE_BYTES_MAX, CELLS_PAGE_MAX, KEYS_PAGE_MAX};
use chinwag_api::status::CONFLICTS_COUNTED_MAX;
use chinwag_api::{
    Bytes, Cell, CellKind, CellQuery, Cells, CellsQuery, Coming, Content, Count, Counts, DhtStatus, Expiry,
    Failure, Gossip, Health, InStep, KeyRow, Keys, KeysQuery, Kind, Overlay, Pattern, Phi, Problem, Sibling,
    Status, Token, Version, paths,
};
use chinwag_base::key::{KeyError, printable};
use chinwag_base::limits::{AWAITED_DOTS_MAX, BATCH_OPS_MAX, LOOK_VALUES_MAX, STAGED_ENTRIES_MAX, WAITS_MAX};
use chinwag_base::{Key, Moment, NodeId, PROTOCOL_VERSION, PROTOCOL_VERSION_MIN, ReplicaId};
use chinwag_crdt::{Dot, Lease, Read};
use chinwag_gossip::PeerView;
use chinwag_membership::State as Standing;
use chinwag_node::{Input, Node, Reply as Answer};
use chinwag_os::clock;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::task::yield_now;

/// How long a read waits for the write that it should see, unless the client says.
const AFTER_WITHIN: Duration = Duration::from_secs(10);

pub(crate) async fn version() -> Reply<Version> {
    Reply(Version {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        protocol: PROTOCOL_VERSION,
        protocol_min: PROTOCOL_VERSION_MIN,
    })
}

pub(crate) async fn status(State(daemon): Daemon) -> Answered<Status> {
    let engine = daemon.engine().await?;
    engine.check_responsive()?;
    engine.storage().probe();
    let gauges = engine.gauges();
    let seen = engine.query(Seen::look).await?;
    let exposure = gauges.exposure;
    let report = engine.query(|node, reporter, now| Report::new(exposure, node, reporter, now)).await?;
    let mut problems: Vec<Problem> = daemon.problems().await.into_iter().map(Into::into).collect();
    problems.extend(seen.silent);
    Ok(Reply(Status {
        name: daemon.name().to_string(),
        id: engine.id(),
        generation: engine.generation(),
        overlay: overlay(&engine),
        role: engine.credentials().map(|_| engine.authorizer().grant().role()),
        pid: std::process::id(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        protocol: PROTOCOL_VERSION,
        uptime_ms: daemon.uptime().as_millis() as u64,
        healthy: problems.is_empty(),
        problems,
        members: seen.members,
        phi_highest: seen.phi_highest,
        keys: seen.keys,
        conflicts: seen.conflicts,
        digest: seen.digest,
        in_step: seen.in_step,
        only_here: seen.only_here,
        coming: seen.coming,
        gossip: Gossip {
            queue: seen.queue,
            queue_max: STAGED_ENTRIES_MAX as u64,
            rounds_per_s: gauges.rates.map(|r| r[0]),
            in_bytes_per_s: gauges.rates.map(|r| r[1]),
            out_bytes_per_s: gauges.rates.map(|r| r[2]),
        },
        dht: Some(seen.dht),
        addresses: daemon.addresses(),
        reach: report.reachability(),
        door: engine.kad_gateway().map(crate::net::kad::Door::status),
        socket: daemon.registration().socket(),
        data: daemon.data_dir().path().to_owned(),
    }))
}

pub(crate) fn overlay(engine: &Engine) -> Option<Overlay> {
    engine.credentials().map(|p| Overlay { name: p.name.clone(), id: p.overlay() })
}

/// What a status takes from the node, in one look.
pub(crate) struct Seen {
    pub(crate) members: Counts,
    phi_highest: Option<Phi>,
    pub(crate) keys: u64,
    conflicts: u64,
    digest: chinwag_base::Digest,
    pub(crate) in_step: InStep,
    pub(crate) only_here: u64,
    coming: Option<Coming>,
    pub(crate) queue: u64,
    pub(crate) dht: DhtStatus,
    /// Members that do not answer, where no other can verify that they are down.
    silent: Vec<Problem>,
}

impl Seen {
    pub(crate) fn look(node: &Node, reporter: &Reporter, now: Moment) -> Self {
        let me = node.membership().me();
        let standings = standings(node);
        let mut members = Counts::default();
        let mut in_step = InStep { members: 1, of: 0 };
        let mut phi_highest: Option<Phi> = None;
        let mut silent = Vec::new();
        for member in node.membership().members(now) {
            match member.state {
                Standing::Alive => members.alive += 1,
                Standing::Suspect => members.suspect += 1,
                Standing::Down => members.down += 1,
                Standing::Stopped => members.stopped += 1,
            }
            in_step.of += 1;
            if member.id == me || !member.state.is_present() {
                continue;
            }
            if member.overdue {
                let message = format!(
                    "{} has not answered for {}, and no other member can check whether it is down",
                    reporter.name(&member.id),
                    span(member.heard.unwrap_or_default()),
                );
                silent.push(Problem { kind: "silent".into(), message });
            }
            in_step.members += u64::from(standings.get(&member.id).is_some_and(|s| s.in_step));
            if member.phi > phi_highest.as_ref().map_or(0.0, |p| p.phi) {
                phi_highest = Some(Phi {
                    name: reporter.name(&member.id),
                    phi: member.phi,
                    down_at: node.membership().phi_down(),
                });
            }
        }
        // One cause explains all of them. Members that have been given up need no attention.
        let cause = silence(node, reporter, now);
        if let Some(cause) = cause.filter(|cause| cause.kind == OFFLINE || !silent.is_empty()) {
            silent = vec![cause];
        }
        let replica = node.gossip().replica();
        Seen {
            members,
            phi_highest,
            keys: replica.len() as u64,
            conflicts: replica.conflicts_after("").take(CONFLICTS_COUNTED_MAX as usize).count() as u64,
            digest: replica.digest(),
            in_step,
            only_here: if in_step.of > 1 { node.gossip().writes_only_here() } else { 0 },
            coming: node.gossip().coming().map(|coming| Coming {
                from: reporter.name(&coming.from),
                cells: coming.cells as u64,
                of: coming.of.map(|of| of as u64),
            }),
            queue: node.gossip().queued_entries() as u64,
            dht: dht_status(node),
            silent,
        }
    }
}

fn dht_status(node: &Node) -> DhtStatus {
    let dht = node.dht();
    let usage = dht.store().usage();
    DhtStatus {
        records: usage.records as u64,
        bytes: (usage.memory_bytes + usage.blob_bytes) as u64,
        owners: dht.members() as u64,
        handing_off: dht.handing_off() as u64,
    }
}

/// What is known of each peer's state.
pub(crate) fn standings(node: &Node) -> BTreeMap<NodeId, PeerView> {
    node.gossip().peers().map(|view| (view.peer, view)).collect()
}

pub(crate) async fn health(State(daemon): Daemon) -> Response {
    let problems: Vec<Problem> = daemon.problems().await.into_iter().map(Into::into).collect();
    if let Some(engine) = daemon.try_engine() {
        engine.storage().probe();
    }
    let ok = problems.is_empty();
    let status = if ok { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    (status, Reply(Health { ok, problems })).into_response()
}

pub(crate) async fn cell(State(daemon): Daemon, headers: HeaderMap, uri: Uri) -> Result<Response, Refused> {
    let (key, field) = paths::cell_of(uri.path()).ok_or_else(bad_path)?;
    let query: CellQuery = parse_query(&uri)?;
    let key = parse_field(&key, &field)?;
    let engine = daemon.engine().await?;
    follow(&engine, query.after.as_ref(), query.timeout_ms).await?;
    let siblings = query.siblings;
    let wanted = key.clone();
    let found = engine
        .query(move |node, reporter, _| match node.gossip().replica().get(&wanted) {
            Some(read) => Ok((shown(node, &wanted, &read, siblings, reporter), read.values())),
            None => Err(some_keys(node)),
        })
        .await?;
    // The client of this crate escapes what it puts into a path.
    let is_by_hand = !headers.get(USER_AGENT).is_some_and(|agent| agent.as_bytes().starts_with(b"chinwag/"));
    let (cell, values) = found.map_err(|keys| no_such_key(&key, &keys, is_by_hand))?;
    Ok(offload(values > LOOK_VALUES_MAX, || Reply(cell).into_response()).await?)
}

/// A path with a broken escape.
pub(crate) fn bad_path() -> Failure {
    Failure::new(Kind::BadRequest, "the path is not valid")
        .because("`%` begins an escape of two hexadecimal digits, and together they are UTF-8")
}

fn no_such_key(key: &Key, keys: &[Key], is_by_hand: bool) -> Failure {
    let mut failure = Failure::new(Kind::NoSuchKey, format!("no such key: {key}"));
    if key.has_fields() {
        // The path of a field, though perhaps a key with a slash was meant.
        let whole = std::iter::once(key.root_str()).chain(key.fields()).collect::<Vec<_>>().join("/");
        let is_there = keys.iter().any(|key| key.as_str() == whole);
        if is_there || is_by_hand {
            let path = paths::cell(&whole, &[]);
            failure = failure.because(format!("a slash within a key is %2F in a path: {path}"));
        }
        if is_there {
            return failure.hint(format!("chinwag get {whole}"));
        }
    }
    match nearest(key.root_str(), keys).filter(|near| near != key.root_str()) {
        Some(near) => failure.hint(format!("chinwag get {near}")),
        None if key.has_fields() => failure.hint(format!("chinwag get {}", key.root_str())),
        None => failure,
    }
}

/// What is told of a key, or a field, under which this has been read.
pub(crate) fn shown(node: &Node, key: &Key, read: &Read, siblings: bool, reporter: &Reporter) -> Cell {
    let replica = node.gossip().replica();
    let content = content(read, siblings, &|dot| reporter.name(&dot.replica.node));
    Cell { version: replica.version(key), ..cell_of(key, content, &replica.expiries(key)) }
}

/// Waits until these writes are visible here.
async fn follow(engine: &Engine, token: Option<&Token>, timeout_ms: Option<u64>) -> Result<(), Failure> {
    let Some(token) = token else { return Ok(()) };
    let writes = named_by(token)?;
    let dots: Vec<Dot> = writes.iter().flat_map(dots_of).collect();
    if dots.len() > AWAITED_DOTS_MAX {
        return Err(Failure::new(Kind::TooLarge, "the tokens name too many writes").because(format!(
            "a read follows at most {AWAITED_DOTS_MAX} operations, these are {}",
            dots.len()
        )));
    }
    let within = timeout_ms.map_or(AFTER_WITHIN, Duration::from_millis);
    let until = clock::now() + within;
    match engine.call(move |request| Input::Await { request, token: dots, until }).await? {
        Answer::Visible(Some(true)) => return Ok(()),
        Answer::Visible(None) => {
            return Err(Failure::new(Kind::Busy, format!("{WAITS_MAX} reads wait for writes already")));
        }
        _ => {}
    }
    let lacking = engine
        .query(move |node, reporter, _| {
            let clock = node.gossip().replica().clock();
            let lacks = |(replica, first, last): &(ReplicaId, u64, u64)| {
                let is_here = (*first..=*last).all(|counter| clock.covers(Dot { replica: *replica, counter }));
                (!is_here).then(|| {
                    let writer = reporter.name(&replica.node);
                    match clock.base(*replica) {
                        0 => format!("nothing is here of what {writer} wrote since it last started"),
                        base if base < *first => format!(
                            "it is write {last} of {writer} since it last started; those up to {base} are here"
                        ),
                        _ => format!("a part of it is here; it is write {last} of {writer} since it last started"),
                    }
                })
            };
            writes.iter().filter_map(lacks).collect::<Vec<String>>()
        })
        .await?;
    let failure = Failure::new(
        Kind::Timeout,
        format!("the write that this read should follow has not arrived within {} ms", within.as_millis()),
    );
    // Of many, a few are enough to see what is wrong.
    let failure = lacking.into_iter().take(4).fold(failure, Failure::because);
    Err(failure.hint("chinwag members"))
}

/// Keys that are looked at for a suggestion: an answer must not take longer the more keys there are.
const SUGGESTION_KEYS_MAX: usize = 10_000;

/// Keys that a suggestion can be made from. They are compared elsewhere than on the driver's task.
pub(crate) fn some_keys(node: &Node) -> Vec<Key> {
    node.gossip().replica().keys().take(SUGGESTION_KEYS_MAX).collect()
}

/// The key that was probably meant.
pub(crate) fn nearest(wanted: &str, keys: &[Key]) -> Option<String> {
    keys.iter()
        .map(|key| (strsim::jaro_winkler(key.as_str(), wanted), key))
        .filter(|(likeness, _)| *likeness > 0.8)
        .max_by(|a, b| a.0.total_cmp(&b.0))
        .map(|(_, key)| key.to_string())
}

pub(crate) async fn cells(State(daemon): Daemon, uri: Uri) -> Result<Response, Refused> {
    let CellsQuery { prefix, siblings, limit, after, after_write, timeout_ms } = parse_query(&uri)?;
    let engine = daemon.engine().await?;
    follow(&engine, after_write.as_ref(), timeout_ms).await?;
    let limit = limit.unwrap_or(CELLS_PAGE_MAX);
    let page = page(&engine, prefix.unwrap_or_default(), after, siblings, limit).await?;
    Ok(offload(true, || Reply(page).into_response()).await?)
}

/// One page of cells whose keys begin with `prefix`, after the key `after`.
pub(crate) async fn page(
    engine: &Engine,
    prefix: String,
    after: Option<String>,
    siblings: bool,
    limit: u32,
) -> Result<Cells, EngineError> {
    let limit = limit.clamp(1, CELLS_PAGE_MAX) as usize;
    let is_full = move |page: &Cells, bytes| page.cells.len() == limit || bytes >= CELLS_PAGE_BYTES_MAX;
    let (mut page, mut bytes) = (Cells { cells: Vec::new(), next: after }, 0);
    // Large maps and sets take several looks, between which the driver serves others.
    loop {
        let prefix = prefix.clone();
        let look = move |node: &Node, reporter: &Reporter, _| {
            let (after, mut values) = (page.next.take().unwrap_or_default(), 0);
            for key in node.gossip().replica().keys_after(&prefix, &after) {
                if is_full(&page, bytes) || values >= LOOK_VALUES_MAX {
                    page.next = page.cells.last().map(|cell| cell.key.clone());
                    break;
                }
                let Some(read) = node.gossip().replica().get(&key) else { continue };
                let cell = shown(node, &key, &read, siblings, reporter);
                bytes += key.as_str().len() + cell.content.bytes();
                values += read.values();
                page.cells.push(cell);
            }
            (page, bytes)
        };
        (page, bytes) = engine.query(look).await?;
        if page.next.is_none() || is_full(&page, bytes) {
            return Ok(page);
        }
        // Otherwise this task and the driver wake each other, and no socket is polled.
        yield_now().await;
    }
}

pub(crate) async fn keys(State(daemon): Daemon, uri: Uri) -> Answered<Keys> {
    let query: KeysQuery = parse_query(&uri)?;
    let pattern = query.pattern.as_deref().map_or_else(|| Ok(Pattern::all()), parse_pattern)?;
    let limit = query.limit.unwrap_or(KEYS_PAGE_MAX).clamp(1, KEYS_PAGE_MAX) as usize;
    let engine = daemon.engine().await?;
    follow(&engine, query.after_write.as_ref(), query.timeout_ms).await?;
    let (mut keys, mut next) = (Vec::new(), Some(query.after.unwrap_or_default()));
    // A pattern may match few of many keys, so this takes several looks too.
    while let Some(after) = next.take().filter(|_| keys.len() <= limit) {
        let pattern = pattern.clone();
        let look = move |node: &Node, _: &Reporter, _| {
            let replica = node.gossip().replica();
            let seen: Vec<Key> = if query.conflicts {
                replica.conflicts_after(&after).take(LOOK_VALUES_MAX).collect()
            } else {
                replica.keys_after(pattern.prefix(), &after).take(LOOK_VALUES_MAX).collect()
            };
            let matching = seen.iter().filter(|key| pattern.matches(key.as_str()));
            keys.extend(
                matching.map(|key| KeyRow { kind: kind_of(&replica.kinds(key)), key: key.to_string() }),
            );
            (keys, seen.get(LOOK_VALUES_MAX - 1).map(Key::to_string))
        };
        (keys, next) = engine.query(look).await?;
        yield_now().await;
    }
    let next = (keys.len() > limit).then(|| keys[limit - 1].key.clone());
    keys.truncate(limit);
    Ok(Reply(Keys { keys, next }))
}

pub(crate) fn parse_pattern(text: &str) -> Result<Pattern, Failure> {
    text.parse().map_err(|e: chinwag_base::PatternError| Failure::new(Kind::BadRequest, e.to_string()))
}

fn kind_of(kinds: &[chinwag_crdt::Kind]) -> CellKind {
    match kinds {
        [kind] => cell_kind(*kind),
        _ => CellKind::Conflict,
    }
}

/// The bytes that a token may have: the dots of one request, all of one replica and consecutive.
const TOKEN_BYTES_MAX: usize = 64;

/// A write's name: its replica and its first and last dot, in hexadecimal.
pub(crate) fn token(dots: &[Dot]) -> Token {
    let named =
        dots.first().zip(dots.last()).map(|(first, last)| (first.replica, first.counter, last.counter));
    Token(crate::store::data_dir::hex(&chinwag_base::codec::encode(&named)))
}

/// What a token names: a replica and its first and last dot.
type Named = (ReplicaId, u64, u64);

/// What a token, or several with commas between them, names.
fn named_by(tokens: &Token) -> Result<Vec<Named>, Failure> {
    let named = |token: &str| {
        let bytes = crate::store::data_dir::unhex(token)?;
        let named = chinwag_base::codec::decode::<TOKEN_BYTES_MAX, Option<Named>>(&bytes).ok()?;
        let is_sound = |(_, first, last): &Named| *first <= *last && last - first <= BATCH_OPS_MAX as u64;
        named.is_none_or(|named| is_sound(&named)).then_some(named)
    };
    let all: Vec<Option<Named>> = tokens
        .0
        .split(',')
        .map(|token| {
            named(token).ok_or_else(|| {
                let shown: String = printable(token).chars().take(100).collect();
                Failure::new(Kind::BadRequest, "that is not a token of a write").because(format!("`{shown}`"))
            })
        })
        .collect::<Result<_, Failure>>()?;
    // One that names nothing is of a write that had nothing to do.
    Ok(all.into_iter().flatten().collect())
}

fn dots_of((replica, first, last): &Named) -> impl Iterator<Item = Dot> {
    let replica = *replica;
    (*first..=*last).map(move |counter| Dot { replica, counter })
}

/// The dots that a token, or several, name.
pub(crate) fn dots(token: &Token) -> Result<Vec<Dot>, Failure> {
    Ok(named_by(token)?.iter().flat_map(dots_of).collect())
}

/// What `join` tells at its end.
pub(crate) async fn seen(daemon: &engine::State) -> Result<Seen, Failure> {
    Ok(daemon.engine().await?.query(Seen::look).await?)
}

/// A key, for the operations and the paths alike.
pub(crate) fn parse_key(text: &str) -> Result<Key, Failure> {
    text.parse().map_err(key_failure)
}

/// A field of a key: the names down to it. None is the key itself.
pub(crate) fn parse_field(key: &str, field: &[String]) -> Result<Key, Failure> {
    field.iter().try_fold(parse_key(key)?, |key, name| key.field(name).map_err(key_failure))
}

fn key_failure(error: KeyError) -> Failure {
    let kind = match error {
        KeyError::TooLong { .. } | KeyError::TooDeep | KeyError::ValueTooLong { .. } => Kind::TooLarge,
        KeyError::Empty | KeyError::FieldEmpty | KeyError::Character { .. } => Kind::BadRequest,
    };
    Failure::new(kind, error.to_string())
}
