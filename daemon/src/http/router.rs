//! Maps each path of the API to its operation.

use super::budget::{self, Body};
use super::extract::{Daemon, Query, Segment};
use super::response::{ApiError, ApiResult, Json, json, offload, write_status};
use super::{Api, metrics, sse};
use crate::doctor;
use crate::events::LogEvent;
use crate::ops::data::{snapshots, store};
use crate::ops::members::{connect, explain, reach};
use crate::ops::monitoring::{convergence, diff, status, timeline};
use crate::ops::overlay::{evict, grants, invite, join, leave};
use crate::ops::{self, dht, lab, members, overlay, relays};
use axum::Router;
use axum::extract::{Request, State};
use axum::http::{StatusCode, Uri, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use chinwag_api::event::EventKind;
use chinwag_api::json::parse;
use chinwag_api::{
    Catalog, Deregistered, DhtBlobQuery, DhtCellQuery, DhtTimeQuery, DhtWrite, Failure, Index, Kind,
    LeaveRequest, MembersQuery, paths, precondition,
};
use chinwag_base::key::printable;

pub(super) fn router(api: Api) -> Router {
    Router::new()
        .merge(daemon_routes())
        .merge(member_routes())
        .merge(super::keys::routes())
        .merge(service_routes())
        .merge(super::files::routes())
        .merge(dht_routes())
        .fallback(unknown_path)
        .method_not_allowed_fallback(wrong_method)
        // Both steps share a layer, because each layer costs a read several allocations.
        .layer(middleware::from_fn_with_state(api.clone(), |State(api), request, next| {
            budget_and_log(api, request, |request| refuse_preconditions(request, next))
        }))
        .with_state(api)
}

fn daemon_routes() -> Router<Api> {
    Router::new()
        .route(paths::ROOT, get(index))
        .route(paths::V1, get(index))
        .route(paths::VERSION, get(async || Json(status::version())))
        .route(paths::STATUS, get(async |d: Daemon| json(status::status(&d).await)))
        .route(paths::HEALTHZ, get(health))
        .route(paths::READYZ, get(readiness))
        .route(paths::METRICS, get(metrics::metrics))
        .route(paths::EVENTS, get(sse::events))
        .route(paths::CONFIG, get(async |d: Daemon| Json(ops::config::list(&d).await)))
        .route(paths::CONFIG_RELOAD, post(async |d: Daemon| json(ops::config::reload(&d).await)))
        .route(paths::DOCTOR, get(async |d: Daemon| json(doctor::examine(&d).await)))
        .route(paths::CHECK, get(async |d: Daemon, Query(q)| json(doctor::check(&d, q).await)))
        .route(paths::COMPACT, post(async |d: Daemon, Query(q)| json(store::compact(&d, q).await)))
        .route(
            paths::ACCEPT_LOSS,
            post(async |d: Daemon, Query(q)| json(ops::data::loss::accept(&d, q).await)),
        )
        .route(paths::SNAPSHOT, post(async |d: Daemon| json(snapshots::take(&d).await)))
        .route(paths::STOP, post(async |d: Daemon, b: Body| json(overlay::stop(&d, parse(&b)?).await)))
        .route(paths::LAB_CUT, post(async |d: Daemon, b: Body| json(lab::cut(&d, parse(&b)?).await)))
}

fn member_routes() -> Router<Api> {
    let explain = format!("{}/{{*name}}", paths::EXPLAIN);
    let logs = format!("{}/{{*name}}", paths::LOGS);
    let diff = format!("{}/{{*name}}", paths::DIFF);

    Router::new()
        .route(paths::INIT, post(async |d: Daemon, b: Body| json(overlay::init(&d, parse(&b)?).await)))
        .route(paths::INVITE, post(async |d: Daemon, b: Body| json(invite::invite(&d, parse(&b)?).await)))
        .route(paths::JOIN, post(async |d: Daemon, b: Body| json(join::join(&d, parse(&b)?).await)))
        .route(paths::CONNECT, post(async |d: Daemon, b: Body| json(connect::connect(&d, parse(&b)?).await)))
        .route(paths::LEAVE, get(async |d: Daemon| json(leave::pending_handoff(&d).await)).post(leave))
        .route(paths::GRANTS, get(async |d: Daemon| json(grants::list(&d).await)))
        .route(paths::GRANTS, post(async |d: Daemon, b: Body| json(grants::grant(&d, parse(&b)?).await)))
        .route(paths::EVICT, post(async |d: Daemon, b: Body| json(evict::evict(&d, parse(&b)?).await)))
        .route(paths::RELAYS, get(async |d: Daemon| json(relays::list(&d).await)))
        .route(
            &format!("{}/{{*address}}", paths::RELAYS),
            axum::routing::put(async |d: Daemon, Segment(at): Segment, Query(q)| {
                json(relays::add(&d, &at, q).await)
            })
            .delete(async |d: Daemon, Segment(at): Segment| json(relays::remove(&d, &at).await)),
        )
        .route(paths::MEMBERS, get(list_members))
        .route(paths::REACH, get(async |d: Daemon| json(reach::reach(&d).await)))
        .route(paths::TIMELINE, get(async |d: Daemon, Query(q)| json(timeline::samples(&d, q).await)))
        .route(paths::CONVERGENCE, get(async |d: Daemon, Query(q)| json(convergence::wait(&d, q).await)))
        .route(
            &logs,
            get(async |d: Daemon, Segment(name), Query(q)| {
                json(ops::monitoring::logs::page(&d, name, q).await)
            }),
        )
        .route(
            &explain,
            get(async |d: Daemon, Segment(name), Query(q)| json(explain::explain(&d, name, q).await)),
        )
        .route(&diff, get(async |d: Daemon, Segment(name)| json(diff::diff(&d, name).await)))
}

fn service_routes() -> Router<Api> {
    Router::new().route(paths::SERVICES, get(list_services)).route(
        &format!("{}/{{*id}}", paths::SERVICES),
        axum::routing::put(put_service).delete(delete_service),
    )
}

fn dht_routes() -> Router<Api> {
    Router::new()
        .route(paths::DHT_WRITE, post(dht_write))
        .route(&format!("{}/{{*key}}", paths::DHT_CELLS), get(dht_cell))
        .route(&format!("{}/{{*key}}", paths::DHT_FIND_CELL), get(find_cell))
        .route(&format!("{}/{{hash}}", paths::DHT_FIND_BLOB), get(find_blob))
        .route(paths::DHT_BLOBS, post(put_blob))
        .route(&format!("{}/{{hash}}", paths::DHT_BLOBS), get(get_blob))
        .route(paths::DHT_POSITIONS, get(async |d: Daemon| json(dht::positions(&d).await)))
        .route(paths::DHT_BUCKETS, get(async |d: Daemon| json(dht::buckets(&d).await)))
        .route(paths::DHT_RECORDS, get(async |d: Daemon, Query(q)| json(dht::records(&d, q).await)))
}

async fn index() -> Json<Index> {
    Json(Index::all())
}

async fn health(daemon: Daemon) -> Response {
    health_response(status::health(&daemon).await)
}

async fn readiness(daemon: Daemon) -> Response {
    health_response(status::readiness(&daemon).await)
}

pub(super) fn health_response(health: chinwag_api::Health) -> Response {
    (if health.ok { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }, Json(health)).into_response()
}

pub(super) async fn list_members(daemon: Daemon, Query(query): Query<MembersQuery>) -> ApiResult {
    json(members::list(&daemon, query).await)
}

async fn leave(daemon: Daemon, body: Body) -> ApiResult {
    let request: LeaveRequest = parse(&body)?;
    json(leave::leave(&daemon, request).await)
}

async fn list_services(daemon: Daemon) -> ApiResult {
    let catalog = ops::services::catalog::settled(&daemon).await?;
    Ok(offload(true, move || Json(Catalog::clone(&catalog)).into_response()).await?)
}

async fn put_service(daemon: Daemon, Segment(id): Segment, body: Body) -> ApiResult {
    json(ops::services::probe_and_register(&daemon, id, parse(&body)?).await)
}

async fn delete_service(daemon: Daemon, Segment(id): Segment) -> ApiResult {
    ops::services::deregister(&daemon, &id).await?;
    json(Ok(Deregistered { id }))
}

async fn dht_write(daemon: Daemon, body: Body) -> ApiResult {
    let reply = dht::write(&daemon, DhtWrite::from_json(&body)?).await?;
    Ok((write_status(reply.met), Json(reply)).into_response())
}

async fn dht_cell(daemon: Daemon, Segment(key): Segment, Query(query): Query<DhtCellQuery>) -> ApiResult {
    json(dht::cell(&daemon, &key, query).await)
}

async fn find_cell(daemon: Daemon, Segment(key): Segment, Query(query): Query<DhtTimeQuery>) -> ApiResult {
    json(dht::find_cell(&daemon, &key, query).await)
}

async fn find_blob(daemon: Daemon, Segment(hash): Segment, Query(query): Query<DhtTimeQuery>) -> ApiResult {
    json(dht::find_blob(&daemon, dht::parse_hash(&hash)?, query).await)
}

async fn put_blob(daemon: Daemon, Query(query): Query<DhtBlobQuery>, body: Body) -> ApiResult {
    json(dht::put_blob(&daemon, &body, query).await)
}

async fn get_blob(daemon: Daemon, Segment(hash): Segment, Query(query): Query<DhtTimeQuery>) -> ApiResult {
    let bytes = dht::blob(&daemon, dht::parse_hash(&hash)?, query).await?;
    Ok(([(header::CONTENT_TYPE, "application/octet-stream")], bytes).into_response())
}

/// Passes the request to `respond`, charges the response to the byte budget, and logs the call.
pub(super) async fn budget_and_log<F: Future<Output = Response>>(
    api: Api,
    request: Request,
    respond: impl FnOnce(Request) -> F,
) -> Response {
    let method = request.method().clone();
    let uri = request.uri().clone();
    let response = budget::charge(&api.responses, respond(request).await).await;
    let events = api.state.events();
    // A client that follows the logs of all members would fill this one.
    if events.is_enabled(EventKind::ApiCall) && !uri.path().starts_with(paths::LOGS) {
        // The query may contain a token, and so may a path of Consul's ACL API.
        let path = if uri.path().starts_with("/v1/acl/") { "/v1/acl" } else { uri.path() };
        events
            .emit(LogEvent::ApiCall { call: format!("{method} {path}"), status: response.status().as_u16() });
    }
    response
}

/// Refuses a write with `If-Match`, `Content-Range` or a similar header, before its route changes anything.
pub(super) async fn refuse_preconditions(request: Request, next: Next) -> Response {
    match precondition::refused_header(request.method().as_str(), |name| request.headers().contains_key(name))
    {
        Some(header) => {
            budget::discard(request.into_body().into_data_stream());
            ApiError::from(precondition::failure(header)).into_response()
        }
        None => next.run(request).await,
    }
}

async fn unknown_path(uri: Uri) -> ApiError {
    let path = uri.path();
    let failure = Failure::new(Kind::NotFound, format!("the API has no path {}", printable(path)));
    // A path of twice the length can't be similar enough, and a comparison costs the product of both lengths.
    let endpoints = Index::all().endpoints.into_iter();
    let endpoints = endpoints.filter(|endpoint| path.len() <= 2 * endpoint.path.len());
    let similar = endpoints
        .map(|endpoint| (strsim::jaro_winkler(&endpoint.path, path.trim_end_matches('/')), endpoint))
        .filter(|(similarity, _)| *similarity > 0.9);
    let failure = match similar.max_by(|a, b| a.0.total_cmp(&b.0)) {
        Some((_, endpoint)) => failure.hint(format!("{} {}", endpoint.method, endpoint.path)),
        None => failure,
    };
    failure.hint(format!("GET {}    lists all paths", paths::V1)).into()
}

/// Builds the error for an unsupported method. The router adds the header `Allow` to this response.
pub(super) async fn wrong_method(request: Request) -> ApiError {
    let method = request.method();
    let path = request.uri().path();
    let mut failure = Failure::new(Kind::WrongMethod, format!("{} does not take {method}", printable(path)));
    for endpoint in Index::at(path) {
        failure = failure.hint(format!("{} {}    {}", endpoint.method, endpoint.path, endpoint.what));
    }
    failure.into()
}
