//! The server of `--http`, for other programs: chinwag's own routes for keys, metrics, health,
//! Prometheus's service discovery and Consul's API.
//!
//! It has its own router, connections and byte budgets, and a bounded [share](super::share) of the node, so
//! its clients can't lock the CLI out. Of the socket's API it has only the routes that [`port`] lists, so no
//! token can invite or evict.

use super::consul::{self, ConsulError};
use super::extract::Daemon;
use super::pass::Gate;
use super::response::ApiError;
use super::{Api, Server, access, connections, metrics, port, router};
use crate::engine::{Slots, State, Supervisor};
use crate::events::{EventSink, LogEvent};
use crate::ops::monitoring::status;
use axum::Router;
use axum::extract::{self, Request};
use axum::http::{HeaderValue, StatusCode, Uri, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use chinwag_api::{Catalog, Failure, Health, Kind, paths};
use futures::TryFutureExt as _;
use serde_json::json;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

/// A bound listener, which answers 503 until [`TcpServer::serve`] is called. Dropping it closes the listener.
pub(crate) struct TcpServer {
    listener: Arc<TcpListener>,
    address: SocketAddr,
    starting: JoinSet<()>,
}

impl TcpServer {
    /// Binds the value of `--http`.
    pub(crate) async fn bind(address: SocketAddr, events: &EventSink) -> std::io::Result<Self> {
        let listener = Arc::new(TcpListener::bind(address).await?);
        let address = listener.local_addr()?;
        if !address.ip().is_loopback() {
            events.emit(LogEvent::HttpExposed {
                address: address.to_string(),
                why: "there is no TLS, so the network can read tokens and values",
            });
        }
        let mut starting = JoinSet::new();
        starting.spawn(connections::serve_tcp(
            listener.clone(),
            Router::new().fallback(reply_starting),
            events.clone(),
        ));
        Ok(TcpServer { listener, address, starting })
    }

    /// Serves the started daemon in one of its `tasks`.
    pub(crate) async fn serve(mut self, state: &Arc<State>, tasks: &Supervisor) {
        self.starting.shutdown().await;
        let _ = state.http_address().set(self.address);
        let listener = self.listener;
        let router = routes(state);
        let events = state.events().clone();
        tasks.spawn_restarting("http", move || {
            connections::serve_tcp(listener.clone(), router.clone(), events.clone())
        });
    }
}

async fn reply_starting(uri: Uri) -> impl IntoResponse {
    const WHY: &str = "the daemon is starting";
    let response = if port::serves(uri.path()) {
        ApiError::from(Failure::new(Kind::Busy, WHY).hint("try again in a moment")).into_response()
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, WHY).into_response()
    };
    ([(header::CONNECTION, "close")], response)
}

fn routes(state: &Arc<State>) -> Router {
    let api = Api::new(Server::Port, state.clone());
    let gate = Arc::new(Gate::new(state.clone()));
    Router::new()
        .route(paths::ROOT, get(async || "chinwag\n"))
        .route(paths::HEALTHZ, get(health))
        .route(paths::READYZ, get(readiness))
        .route(paths::METRICS, get(metrics::metrics))
        .route("/sd/prometheus", get(prometheus_targets))
        .fallback(consul::handle)
        .layer(from_fn_with_state(gate.clone(), access::guard))
        // A layer wraps only the routes before it. These have a guard of their own.
        .merge(port::router(gate))
        .layer(from_fn_with_state(state.clone(), finish_response))
        .layer(from_fn_with_state(api.clone(), |extract::State(api), request, next: Next| {
            router::budget_and_log(api, request, |request| next.run(request))
        }))
        .layer(from_fn_with_state(Slots::<1>::default(), admit))
        .with_state(api)
}

/// Middleware that starts one request at a time, each after tokio's other ready tasks.
/// Otherwise the driver and the socket's clients would queue behind hundreds of connections.
async fn admit(extract::State(turn): extract::State<Slots<1>>, request: Request, next: Next) -> Response {
    let slot = turn.take().await;
    tokio::task::yield_now().await;
    drop(slot);
    next.run(request).await
}

/// Middleware that prepares each response for a client that may be another user, or a browser.
async fn finish_response(daemon: Daemon, request: Request, next: Next) -> Response {
    let mut response = next.run(request).await;
    // A browser must not run a stored value as a script or show it as a page.
    response.headers_mut().insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    if !response.status().is_server_error() {
        return response;
    }

    // Errors about the disk name files of the data directory.
    let (mut head, body) = response.into_parts();
    let body = axum::body::to_bytes(body, usize::MAX).await.unwrap_or_default();
    let text = hide_directory(&String::from_utf8_lossy(&body), daemon.data_dir().path());
    head.headers.remove(header::CONTENT_LENGTH);
    Response::from_parts(head, text.into())
}

/// Replaces the path `dir` in plain text or in JSON by `DATA`.
fn hide_directory(text: &str, dir: &Path) -> String {
    let plain = dir.display().to_string();
    let quoted = json!(plain).to_string();
    let escaped = &quoted[1..quoted.len() - 1];
    text.replace(escaped, "DATA").replace(&plain, "DATA")
}

async fn health(daemon: Daemon) -> Response {
    router::health_response(without_details(status::health(&daemon).await))
}

/// Keeps only the kind of each problem. Its text may quote any local path or setting, such as the file of an
/// invite, and on loopback the client needs no token.
fn without_details(mut health: Health) -> Health {
    for problem in &mut health.problems {
        problem.message = "this port shows only the kind of a problem".into();
        problem.hint = Some("chinwag status".into());
    }
    health
}

/// Like the socket's `/readyz`, but also fails while this daemon has no catalog.
async fn readiness(daemon: Daemon) -> Result<Response, ConsulError> {
    consul::current_catalog(&daemon).await?;
    Ok(router::health_response(without_details(status::readiness(&daemon).await)))
}

/// Lists the instances that have a port, in the format of Prometheus's `http_sd`.
/// Critical ones stay, so that `up == 0` can fire.
async fn prometheus_targets(extract::State(api): extract::State<Api>) -> Result<Response, ConsulError> {
    consul::current_catalog(&api.state).await?;
    let prepare =
        crate::ops::services::catalog::settled(&api.state).map_ok(|catalog| move || render_targets(&catalog));
    Ok(api.rendering.run(prepare).await?)
}

fn render_targets(catalog: &Catalog) -> Response {
    let targets = catalog.instances.iter().filter(|instance| instance.service.port != 0).map(|instance| {
        let service = &instance.service;
        // These labels have the names that Prometheus gives them for Consul,
        // so existing relabelling rules work.
        let tags = format!(",{},", service.tags.join(","));
        let mut labels =
            json!({ "service": service.name, "member": instance.member, "__meta_consul_tags": tags });
        for (key, value) in &service.meta {
            let key = key.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
            labels[format!("__meta_consul_service_metadata_{key}")] = json!(value);
        }
        json!({ "targets": [SocketAddr::new(instance.address, service.port)], "labels": labels })
    });
    axum::Json(targets.collect::<Vec<_>>()).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_data_directory_is_hidden_in_text_and_in_json() {
        let dir = Path::new(r"C:\Users\ada");
        let message = r"cannot write C:\Users\ada\members";
        assert_eq!(hide_directory(message, dir), r"cannot write DATA\members");
        assert_eq!(hide_directory(&json!(message).to_string(), dir), r#""cannot write DATA\\members""#);
    }
}
