//! The server of `--http`, for other programs: chinwag's own routes for keys, metrics, health,
//! Prometheus's service discovery and Consul's API.
//!
//! It has its own router, connections and byte budgets, and a bounded [share](super::share) of the node, so
//! its clients can't lock the CLI out. Of the socket's API it has only the routes that [`port`] lists, so no
//! token can invite or evict.

mod middleware;
mod monitoring;

use super::pass::Gate;
use super::response::ApiError;
use super::{Api, Server, access, connections, consul, metrics, port, router};
use crate::engine::{Slots, State, Supervisor};
use crate::events::{EventSink, LogEvent};
use axum::Router;
use axum::extract;
use axum::http::{StatusCode, Uri, header};
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::response::IntoResponse;
use axum::routing::get;
use chinwag_api::{Failure, Kind, paths};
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
        .route(paths::HEALTHZ, get(monitoring::health))
        .route(paths::READYZ, get(monitoring::readiness))
        .route(paths::METRICS, get(metrics::metrics))
        .route("/sd/prometheus", get(monitoring::prometheus_targets))
        .fallback(consul::handle)
        .layer(from_fn_with_state(gate.clone(), access::guard))
        // A layer wraps only the routes before it. These have a guard of their own.
        .merge(port::router(gate))
        .layer(from_fn(middleware::finish_response))
        .layer(from_fn_with_state(api.clone(), |extract::State(api), request, next: Next| {
            router::budget_and_log(api, request, |request| next.run(request))
        }))
        .layer(from_fn_with_state(Slots::<1>::default(), middleware::admit))
        .with_state(api)
}
