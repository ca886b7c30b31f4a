//! chinwag's own routes on the port of `--http`, for programs that can't open the socket.
//!
//! [`routes`] is the one list of them. They have the socket's handlers, to which a
//! [`Caller`](super::caller::Caller) adds the port's restrictions. Each request needs a token in the header
//! `Authorization`, also on loopback, and a change needs the write token. Unlike in Consul's API, `?token=`
//! grants no access here, because it names a write to wait for.

use super::pass::{Gate, bearer_token};
use super::response::{ApiError, ApiResult};
use super::{Api, keys, router, sse};
use crate::data_dir::TokenScope;
use axum::Router;
use axum::extract::{Request, State};
use axum::http::Method;
use axum::middleware::{Next, from_fn_with_state};
use axum::routing::{MethodRouter, any, get, post};
use chinwag_api::{Failure, Kind, paths};
use std::sync::Arc;

/// The routes of the socket that the port serves too. A route belongs here only if it can't change the
/// membership or the daemon, and neither takes nor returns a local path.
fn routes() -> [(String, MethodRouter<Api>); 6] {
    [
        (paths::KEYS.into(), get(keys::list_keys)),
        (format!("{}/{{*key}}", paths::KEYS), get(keys::get_key).put(keys::put_key).delete(keys::delete_key)),
        (paths::WRITE.into(), post(keys::write)),
        (paths::BARRIER.into(), post(keys::barrier)),
        (paths::WATCH.into(), get(sse::watch)),
        (paths::MEMBERS.into(), get(router::list_members)),
    ]
}

pub(super) fn router(gate: Arc<Gate>) -> Router<Api> {
    let mut port = Router::new();
    for (path, handlers) in routes() {
        port = port.route(&path, handlers);
    }
    // An empty key matches no route, so it would get an error of Consul's API.
    port.route(&format!("{}/", paths::KEYS), any(missing_key))
        .method_not_allowed_fallback(router::wrong_method)
        .route_layer(from_fn_with_state(gate, guard))
}

/// Whether `path` belongs to one of the [`routes`].
pub(super) fn serves(path: &str) -> bool {
    routes().iter().any(|(route, _)| match route.split_once('{') {
        Some((prefix, _placeholder)) => path.starts_with(prefix),
        None => path == route,
    })
}

/// Middleware that checks the token before the query or the body is read, and again while the request waits.
async fn guard(State(gate): State<Arc<Gate>>, mut request: Request, next: Next) -> ApiResult {
    let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
    let needed = if is_read { TokenScope::Read } else { TokenScope::Write };
    let pass = gate.admit(bearer_token(request.headers()), needed).await?;
    pass.check_member()?;
    request.extensions_mut().insert(pass.clone());

    // A client chooses how long it waits, and would keep its part of the budgets after a renewal.
    tokio::select! {
        biased;
        response = router::refuse_preconditions(request, next) => Ok(response),
        failure = pass.revoked() => Err(if is_read { failure } else { failure.after_write() }.into()),
    }
}

async fn missing_key() -> ApiError {
    Failure::new(Kind::NotFound, "the path has no key").hint(format!("GET {}/KEY", paths::KEYS)).into()
}
