//! The steps around each request to the port, whose client may be another user or a browser.

use crate::engine::Slots;
use crate::http::consul::ConsulError;
use crate::http::response::{ApiError, ErrorReply};
use axum::extract::{self, Request};
use axum::http::{HeaderValue, header};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use chinwag_api::{Failure, Kind};

/// Middleware that starts one request at a time, each after tokio's other ready tasks.
/// Otherwise the driver and the socket's clients would queue behind hundreds of connections.
pub(super) async fn admit(
    extract::State(turn): extract::State<Slots<1>>,
    request: Request,
    next: Next,
) -> Response {
    let slot = turn.take().await;
    tokio::task::yield_now().await;
    drop(slot);
    next.run(request).await
}

/// Middleware that prepares each response for a client that may be another user, or a browser.
pub(super) async fn finish_response(request: Request, next: Next) -> Response {
    let mut response = next.run(request).await;
    let without_paths = match response.extensions().get() {
        Some(&ErrorReply::Api(kind)) => local_failure(kind).map(|it| ApiError::from(it).into_response()),
        Some(&ErrorReply::Consul(kind)) => {
            local_failure(kind).map(|it| ConsulError::from(it).into_response())
        }
        None => None,
    };
    response = without_paths.unwrap_or(response);

    // A browser must not run a stored value as a script or show it as a page.
    response.headers_mut().insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

/// The error that the port shows for a fault of this machine, whose own text may name local files.
fn local_failure(kind: Kind) -> Option<Failure> {
    let message = match kind {
        Kind::Storage => "the daemon's disk has refused the request",
        Kind::Damaged => "the daemon's store is damaged",
        Kind::Internal => "the daemon has failed",
        _ => return None,
    };
    Some(Failure::new(kind, message).hint("chinwag doctor    on the daemon's machine"))
}
