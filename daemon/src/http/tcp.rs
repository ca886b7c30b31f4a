//! The server of `--http`, for other programs: metrics, health,
//! Prometheus's service discovery and Consul's API.
//!
//! It has its own router, connections and byte budgets. No path of the socket's API exists here, so no token
//! can invite or evict, and its clients can't lock the CLI out.

use super::consul::{self, ConsulError};
use super::extract::Daemon;
use super::{Api, access, connections, metrics, router};
use crate::engine::{Slots, State, Supervisor};
use crate::events::{EventSink, LogEvent};
use axum::Router;
use axum::extract::{self, Request};
use axum::http::{StatusCode, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use chinwag_api::{Catalog, paths};
use futures::TryFutureExt as _;
use serde_json::json;
use std::net::SocketAddr;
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
        let unavailable = async || {
            (StatusCode::SERVICE_UNAVAILABLE, [(header::CONNECTION, "close")], "the daemon is starting")
        };
        let mut starting = JoinSet::new();
        starting.spawn(connections::serve_tcp(
            listener.clone(),
            Router::new().fallback(unavailable),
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

fn routes(state: &Arc<State>) -> Router {
    let api = Api::new(state.clone());
    Router::new()
        .route(paths::ROOT, get(async || "chinwag\n"))
        .route(paths::HEALTHZ, get(router::health))
        .route(paths::READYZ, get(readiness))
        .route(paths::METRICS, get(metrics::metrics))
        .route("/sd/prometheus", get(prometheus_targets))
        .fallback(consul::handle)
        .layer(from_fn_with_state(state.clone(), access::guard))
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

/// Like the socket's `/readyz`, but also fails while this daemon has no catalog.
async fn readiness(daemon: Daemon) -> Result<Response, ConsulError> {
    consul::current_catalog(&daemon).await?;
    Ok(router::readiness(daemon).await)
}

/// Lists the instances that have a port, in the format of Prometheus's `http_sd`.
/// Critical ones stay, so that `up == 0` can fire.
async fn prometheus_targets(extract::State(api): extract::State<Api>) -> Result<Response, ConsulError> {
    consul::current_catalog(&api.state).await?;
    let prepare = crate::ops::catalog::settled(&api.state).map_ok(|catalog| move || render_targets(&catalog));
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
