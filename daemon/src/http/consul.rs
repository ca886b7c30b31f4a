//! The subset of Consul's HTTP API (<https://developer.hashicorp.com/consul/api-docs>) that one replica can
//! answer.
//!
//! A request that needs agreement, such as a lock or a compare-and-set, is refused with 501 and the reason.
//! Imitating it would give one lock to several clients. Parameters and fields that aren't implemented are
//! refused too, because ignoring them would give wrong answers.
//!
//! [`request`] parses a request without any state, and [`execute`] calls the operations. A read returns an
//! answer of [`kv`] or [`catalog`], once [`blocking`] finds that the client doesn't have it yet.

mod answer;
mod blocking;
mod catalog;
mod error;
mod kv;
mod parameters;
mod registration;
mod request;
mod shared_reads;

pub(super) use blocking::KvReads;
pub(super) use catalog::current_catalog;
pub(super) use error::{ConsulError, RefusalLog};
pub(super) use request::KV_PATH;

use super::caller::Caller;
use super::{Api, budget};
use crate::engine::State;
use crate::ops::keys::barrier;
use crate::ops::services;
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderValue, Method, Uri};
use axum::response::{IntoResponse, Response};
use chinwag_api::precondition;
use request::{Call, ConsulRequest};

/// Answers a request for any path that the server has no other route for.
pub(super) async fn handle(
    axum::extract::State(api): axum::extract::State<Api>,
    request: Request,
) -> Response {
    let result = execute(&api, request).await;
    if let Err(error) = &result {
        api.refusals.record(error, api.state.events());
    }
    result.into_response()
}

async fn execute(api: &Api, request: Request) -> Result<Response, ConsulError> {
    let state = &*api.state;
    let (head, body) = request.into_parts();
    // Some reads need no token, so only a step that needs the caller fails without one.
    let caller = Caller::of(api.server, &head.extensions);
    // Only the write token gets this far with another method, so a stranger can't use up the budget.
    let body = match head.method {
        Method::GET | Method::HEAD => budget::Body::default(),
        _ => caller.clone()?.receive(body, &api.requests).await?,
    };

    let ConsulRequest { call, datacenter, block, is_consistent } =
        ConsulRequest::parse(&head.method, &head.uri, &body)?;
    check_headers(&head.method, &head.headers)?;

    // The next step would wait for the join of an evicted machine, which revokes the token.
    if let Ok(Caller::Port(pass)) = &caller {
        pass.check_member()?;
    }
    let current = current_catalog(state).await?;
    if let Some(other) = datacenter.filter(|name| !name.eq_ignore_ascii_case(&current.overlay_name)) {
        return Err(ConsulError::refused(error::ONE_DATACENTER, &format!("dc={other}")));
    }
    drop(current);
    if is_consistent {
        barrier::pass(state, None).await?;
    }

    let is_kv_or_read =
        matches!(call, Call::Read(_) | Call::PutKey(_) | Call::DeleteKey(_) | Call::DeletePrefix(_));
    let _turn = if is_kv_or_read { None } else { Some(api.registering.take().await) };
    match call {
        Call::Read(read) => return blocking::read(api, &read, block).await,
        Call::PutKey(key) => return kv::put(state, &caller?, key, &body).await,
        Call::DeleteKey(key) => return remove(state, kv::delete(state, &caller?, key)).await,
        Call::DeletePrefix(prefix) => {
            return remove(state, kv::delete_prefix(state, &caller?, &prefix)).await;
        }
        Call::Register { id, registration, omitted } => {
            services::register(state, id, *registration, omitted).await?
        }
        Call::Deregister(id) => services::deregister(state, &id).await?,
        Call::Maintenance { id, reason } => services::set_maintenance(state, &id, reason).await?,
        Call::ReportTtl { id, status, output } => services::report_ttl(state, &id, status, &output).await?,
    }
    Ok(().into_response())
}

/// Runs `removal` after the barrier, so that it also lists the keys that this member has missed. Consul's answer
/// has no room for a warning, so a header says that the member is still behind.
async fn remove(
    state: &State,
    removal: impl Future<Output = Result<Response, ConsulError>>,
) -> Result<Response, ConsulError> {
    let barrier = barrier::pass_for_removal(state, None).await?;
    let mut response = removal.await?;
    if !barrier.behind.is_empty() {
        response.headers_mut().insert("chinwag-behind", HeaderValue::from_static("true"));
    }
    Ok(response)
}

/// Refuses a header that would change what Consul does, or what the body means.
fn check_headers(method: &Method, headers: &HeaderMap) -> Result<(), ConsulError> {
    for name in ["X-Consul-Namespace", "X-Consul-Partition"] {
        if headers.get_all(name).iter().any(|value| !value.is_empty() && value != "default") {
            return Err(ConsulError::refused(error::ONE_DATACENTER, name));
        }
    }
    match precondition::refused_header(method.as_str(), |name| headers.contains_key(name)) {
        Some(name) if precondition::CONDITIONS.contains(&name) => {
            Err(ConsulError::refused(error::NO_TRANSACTIONS, name))
        }
        Some(name) => Err(precondition::failure(name).into()),
        None => Ok(()),
    }
}

/// Parses a request, for the fuzz target. Returns the text of the error response.
pub(crate) fn parse_request(method: &str, target: &str, body: &[u8]) -> Result<(), String> {
    let method = method.parse::<Method>().map_err(|error| error.to_string())?;
    let uri = target.parse::<Uri>().map_err(|error| error.to_string())?;
    ConsulRequest::parse(&method, &uri, body).map(drop).map_err(|error| error.to_string())
}
