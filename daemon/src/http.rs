//! The HTTP API: JSON and server-sent events on a Unix socket.
//! The crate `chinwag-api` defines the paths and types.
//!
//! A route parses its request, calls a function of [`ops`](crate::ops), and encodes the reply.
//! This layer adds only the limits of the transport: on connections, on buffered bytes, and on slow clients.
//!
//! The socket has mode 0600 in a directory of mode 0700, and each client's user id is checked.
//!
//! Programs of other users use a second server, on TCP: see [`tcp`]. It serves a few of the socket's routes
//! to clients with a token, and [`port`] lists them.

mod access;
mod budget;
mod caller;
mod connections;
mod consul;
mod extract;
mod files;
mod keys;
mod metrics;
mod pass;
mod port;
mod response;
mod router;
mod share;
mod socket;
mod sse;
mod tcp;

pub(crate) use consul::parse_request as parse_consul_request;
pub(crate) use extract::parse_query;
pub(crate) use socket::bind;
pub(crate) use tcp::TcpServer;

use crate::engine::{Slots, State};
use axum::extract::FromRef;
use budget::ByteBudget;
use chinwag_base::limits::{API_ANSWERS_BYTES_MAX, API_REQUESTS_BYTES_MAX};
use chinwag_os::socket::LocalListener;
use std::ops::Deref;
use std::sync::Arc;

/// The state that the handlers of one server share. The router clones it several times for each request.
#[derive(Clone)]
struct Api(Arc<ApiInner>);

#[derive(Clone, Copy)]
enum Server {
    Socket,
    Port,
}

struct ApiInner {
    server: Server,
    state: Arc<State>,
    /// Bounds the bodies of requests in progress.
    requests: ByteBudget,
    /// Bounds the responses that clients haven't read yet.
    responses: ByteBudget,
    /// Held by the first of the watches that wait for a part of `responses`.
    waiting_watches: Slots<1>,
    /// Held by the watches that send many changes in this round of the runtime.
    sending_watches: Slots<{ sse::SENDING_WATCHES_MAX }>,
    /// Held while an answer that needs no token is built: its cost grows with the overlay.
    rendering: Slots<1>,
    /// Held while Consul's API changes a service, so that the CLI waits for at most one such change.
    registering: Slots<1>,
    refusals: consul::RefusalLog,
    kv_reads: consul::KvReads,
}

impl Api {
    fn new(server: Server, state: Arc<State>) -> Self {
        Api(Arc::new(ApiInner {
            server,
            state,
            requests: ByteBudget::new(API_REQUESTS_BYTES_MAX),
            responses: ByteBudget::new(API_ANSWERS_BYTES_MAX),
            waiting_watches: Slots::default(),
            sending_watches: Slots::default(),
            rendering: Slots::default(),
            registering: Slots::default(),
            kv_reads: consul::KvReads::default(),
            refusals: consul::RefusalLog::default(),
        }))
    }
}

impl Deref for Api {
    type Target = ApiInner;

    fn deref(&self) -> &ApiInner {
        &self.0
    }
}

impl FromRef<Api> for Arc<State> {
    fn from_ref(api: &Api) -> Self {
        api.state.clone()
    }
}

/// Serves the API until the task is aborted. It binds a new socket whenever the old one is deleted, because a
/// session's runtime directory disappears when its user logs out. Without `listener`, as after a panic, it
/// binds one first.
pub(crate) async fn serve(state: Arc<State>, listener: Option<LocalListener>) {
    let mut listener = match listener {
        Some(listener) => listener,
        None => socket::claim_again(&state).await,
    };
    let router = router::router(Api::new(Server::Socket, state.clone()));
    loop {
        tokio::select! {
            () = connections::serve(listener, router.clone(), state.events().clone()) => return,
            () = socket::wait_until_deleted(&state) => {}
        }
        listener = socket::claim_again(&state).await;
    }
}
