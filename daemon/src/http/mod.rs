//! The API: HTTP/JSON and server-sent events on a Unix socket. The contract is the crate `chinwag-api`.
//!
//! The socket has mode 0600 in a directory of mode 0700, and the kernel names the user behind each connection.

mod connections;
mod doctor;
mod metrics;
mod room;
mod socket;
mod stream;

pub(crate) use crate::ops::dht::ask_owners;
pub(crate) use crate::ops::overlay::make_invite;
pub(crate) use crate::ops::read::page;
pub(crate) use crate::ops::write::{commit, write_failure};
pub(crate) use room::Room;

use crate::engine;
use crate::events::LogEvent;
use crate::ops::{convergence, dht, diff, grants, history, lab, members, overlay, read, store, trace, write};
use axum::Router;
use axum::extract::{FromRequestParts, Request, State};
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use chinwag_api::event::Level;
pub(crate) use chinwag_api::json::parse;
use chinwag_api::json::plain;
use chinwag_api::schema::{Schema, to_json};
use chinwag_api::{Failure, Index, Kind, paths};
use chinwag_base::key::printable;
use chinwag_os::socket::LocalListener;
pub(crate) use room::Text;
use serde::de::DeserializeOwned;
use std::io;
use std::path::Path;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// Binds the API's socket.
pub(crate) fn bind(path: &Path) -> Result<LocalListener, Failure> {
    let failed = |e: io::Error| {
        Failure::new(Kind::Permission, format!("cannot listen on {}", path.display())).because(e.to_string())
    };
    LocalListener::bind(path).map_err(failed)
}

/// Serves the API until the task is aborted, on a new socket whenever the old one is deleted: the runtime directory of a session
/// disappears when its user logs out.
pub(crate) async fn serve(shared: Arc<engine::State>, mut listener: LocalListener) {
    loop {
        tokio::select! {
            () = connections::serve(listener, router(shared.clone()), shared.events().clone()) => return,
            () = socket::deleted(&shared) => {}
        }
        listener = socket::claim_again(&shared).await;
    }
}

fn router(shared: Arc<engine::State>) -> Router {
    Router::new()
        .route(paths::ROOT, get(index))
        .route(paths::V1, get(index))
        .route(paths::VERSION, get(read::version))
        .route(paths::STATUS, get(read::status))
        .route(paths::MEMBERS, get(members::members))
        .route(&format!("{}/{{*name}}", paths::EXPLAIN), get(members::explain))
        .route(paths::REACH, get(members::reach))
        .route(paths::HISTORY, get(history::history))
        .route(paths::WRITES, get(history::writes))
        .route(&format!("{}/{{*key}}", paths::CELLS), get(read::cell))
        .route(paths::CELLS, get(read::cells))
        .route(paths::KEYS, get(read::keys))
        .route(paths::WRITE, post(write::write))
        .route(paths::WATCH, get(stream::watch))
        .route(paths::EVENTS, get(stream::events))
        .route(paths::INIT, post(overlay::init))
        .route(paths::INVITE, post(overlay::invite))
        .route(paths::JOIN, post(overlay::join))
        .route(paths::LEAVE, get(overlay::hand_over).post(overlay::leave))
        .route(paths::STOP, post(overlay::stop))
        .route(paths::CONVERGENCE, get(convergence::convergence))
        .route(paths::DOCTOR, get(doctor::doctor))
        .route(paths::CHECK, get(store::check))
        .route(paths::COMPACT, post(store::compact))
        .route(paths::SNAPSHOT, post(store::snapshot))
        .route(paths::GRANTS, get(grants::grants).post(grants::grant))
        .route(paths::EVICT, post(grants::evict))
        .route(&format!("{}/{{*name}}", paths::DIFF), get(diff::diff))
        .route(&format!("{}/{{*key}}", paths::TRACE), get(trace::trace))
        .route(paths::LAB_CUT, post(lab::cut))
        .route(paths::DHT_WRITE, post(dht::write))
        .route(&format!("{}/{{*key}}", paths::DHT_CELLS), get(dht::cell))
        .route(&format!("{}/{{*key}}", paths::DHT_FIND_CELL), get(dht::find_cell))
        .route(&format!("{}/{{hash}}", paths::DHT_FIND_BLOB), get(dht::find_blob))
        .route(paths::DHT_BLOBS, post(dht::put_blob))
        .route(&format!("{}/{{hash}}", paths::DHT_BLOBS), get(dht::blob))
        .route(paths::DHT_RECORDS, get(dht::records))
        .route(paths::HEALTHZ, get(read::health))
        .route(paths::READYZ, get(read::health))
        .route(paths::METRICS, get(metrics::metrics))
        .route_layer(middleware::from_fn_with_state(shared.clone(), members_only))
        .fallback(no_such_path)
        .method_not_allowed_fallback(wrong_method)
        .layer(middleware::from_fn_with_state(shared.clone(), answer))
        .with_state(shared)
}

/// The paths that a daemon still serves when it is no longer a member: they describe or maintain the daemon itself, save its keys,
/// or bring it back. `grant` and `evict` check for themselves, because the root code works on any machine.
const OPEN_TO_FORMER_MEMBERS: &[&str] = &[
    paths::ROOT,
    paths::V1,
    paths::VERSION,
    paths::STATUS,
    paths::EVENTS,
    paths::DOCTOR,
    paths::HEALTHZ,
    paths::READYZ,
    paths::METRICS,
    paths::CHECK,
    paths::COMPACT,
    paths::CELLS,
    paths::SNAPSHOT,
    paths::GRANTS,
    paths::EVICT,
    paths::INIT,
    paths::JOIN,
    paths::LEAVE,
    paths::STOP,
];

/// Refuses all other paths on a daemon that is no longer a member.
async fn members_only(State(daemon): Daemon, request: Request, next: Next) -> Result<Response, Refused> {
    if !OPEN_TO_FORMER_MEMBERS.contains(&request.uri().path()) {
        daemon.member_engine().await?;
    }
    Ok(next.run(request).await)
}

async fn answer(State(daemon): Daemon, request: Request, next: Next) -> Response {
    let (method, uri) = (request.method().clone(), request.uri().clone());
    let response = room::charge(daemon.answers(), next.run(request).await).await;
    if daemon.events().is_enabled(Level::Debug) {
        let row = LogEvent::new(Level::Debug, "api.call").with("call", format!("{method} {}", uri.path()));
        daemon.events().emit(row.with("status", response.status().as_u16()));
    }
    response
}

async fn index() -> Reply<Index> {
    Reply(Index::all())
}

async fn no_such_path(request: Request) -> Refused {
    let path = request.uri().path();
    let failure = Failure::new(Kind::NotFound, format!("the API has no path {}", printable(path)));
    let endpoints = Index::all().endpoints.into_iter();
    let likeness = |known: &str| strsim::jaro_winkler(known, path.trim_end_matches('/'));
    let alike = endpoints
        .map(|endpoint| (likeness(&endpoint.path), endpoint))
        .filter(|(likeness, _)| *likeness > 0.9);
    let failure = match alike.max_by(|a, b| a.0.total_cmp(&b.0)) {
        Some((_, near)) => failure.hint(format!("{} {}", near.method, near.path)),
        None => failure,
    };
    failure.hint(format!("GET {}    lists what there is", paths::V1)).into()
}

/// The router adds the header `Allow`.
async fn wrong_method(request: Request) -> Refused {
    let (method, path) = (request.method(), request.uri().path());
    let failure = Failure::new(Kind::WrongMethod, format!("{} does not take {method}", printable(path)));
    let there = Index::at(path);
    there
        .iter()
        .take(1)
        .fold(failure, |failure, at| failure.hint(format!("{} {}", at.method, at.path)))
        .into()
}

/// A reply: one JSON object with its schema.
pub(crate) struct Reply<T>(pub(crate) T);

impl<T: Schema> IntoResponse for Reply<T> {
    fn into_response(self) -> Response {
        ([(header::CONTENT_TYPE, "application/json")], to_json(&self.0) + "\n").into_response()
    }
}

/// Parses or encodes JSON, on another thread if it is large. A busy worker of the runtime delays the sockets of other clients
/// and of peers. Requests don't queue for these threads, because each holds its data meanwhile.
pub(crate) async fn offload<T: Send + 'static>(
    is_large: bool,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Failure> {
    static THREADS: Semaphore = Semaphore::const_new(2);
    let Some(Ok(thread)) = is_large.then(|| THREADS.try_acquire()) else { return Ok(work()) };
    let work = move || {
        let _thread = thread;
        work()
    };
    tokio::task::spawn_blocking(work).await.map_err(|error| Failure::new(Kind::Internal, error.to_string()))
}

/// A refusal, with the status that its kind has.
pub(crate) struct Refused(pub(crate) Failure);

impl<E: Into<Failure>> From<E> for Refused {
    fn from(error: E) -> Self {
        Refused(error.into())
    }
}

impl IntoResponse for Refused {
    fn into_response(self) -> Response {
        let status =
            StatusCode::from_u16(self.0.kind.http_status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        (status, Reply(self.0)).into_response()
    }
}

pub(crate) type Answered<T> = Result<Reply<T>, Refused>;

/// Members by state.
pub(crate) async fn members(shared: &engine::State) -> Result<chinwag_api::Counts, Failure> {
    Ok(read::seen(shared).await?.members)
}

/// Parses a request's query.
pub(crate) fn parse_query<T: DeserializeOwned>(request: &axum::http::Uri) -> Result<T, Failure> {
    axum::extract::Query::try_from_uri(request).map(|axum::extract::Query(query)| query).map_err(
        |rejection| {
            let words = rejection.body_text();
            let words = words.rsplit("query string: ").next().unwrap_or_default();
            // The parameter's name comes first, which the rest repeats where it is an unknown one.
            let why = match words.split_once(": ") {
                Some((_, unknown)) if unknown.starts_with("unknown field ") => plain(unknown),
                Some((name, rest)) if !name.contains(' ') => format!("`{name}`: {}", plain(rest)),
                _ => plain(words),
            };
            let why = why.replace("there is no field", "there is no parameter");
            Failure::new(Kind::BadRequest, "the query of this request is not valid").because(why)
        },
    )
}

pub(crate) type Daemon = State<Arc<engine::State>>;

/// The end of a path: a member's name, a key or a hash.
pub(crate) struct Segment(pub(crate) String);

impl<S: Send + Sync> FromRequestParts<S> for Segment {
    type Rejection = Refused;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Refused> {
        let segment = axum::extract::Path::from_request_parts(parts, state).await;
        segment.map(|axum::extract::Path(segment)| Segment(segment)).map_err(|_| read::bad_path().into())
    }
}
