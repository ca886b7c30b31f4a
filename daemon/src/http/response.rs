//! Encodes replies and errors as JSON.

use axum::Extension;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use chinwag_api::schema::{Schema, to_json};
use chinwag_api::{Failure, Kind};
use chinwag_os::task::spawn_blocking;
use tokio::sync::Semaphore;

/// Larger JSON, such as a few hundred small operations, is parsed or encoded on a blocking thread.
pub(super) const LARGE_JSON_BYTES: usize = 32 * 1024;

/// A response with one JSON object, which names its schema.
pub(super) struct Json<T>(pub(super) T);

impl<T: Schema> IntoResponse for Json<T> {
    fn into_response(self) -> Response {
        with_content_type("application/json", (to_json(&self.0) + "\n").into_bytes())
    }
}

/// A response with the status 200.
pub(super) fn with_content_type(content_type: &'static str, body: Vec<u8>) -> Response {
    let mut response = Response::new(body.into());
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

/// The type of a value that is sent as it is. Without the charset, clients would guess how to decode text.
pub(super) fn content_type_of(value: &[u8]) -> &'static str {
    if str::from_utf8(value).is_ok() { "text/plain; charset=utf-8" } else { "application/octet-stream" }
}

/// The extension of an error response: the kind of its failure, in the API whose format it has.
#[derive(Clone, Copy)]
pub(super) enum ErrorReply {
    Api(Kind),
    Consul(Kind),
}

/// An error response. The failure's kind determines the status code.
pub(super) struct ApiError(Failure);

impl<E: Into<Failure>> From<E> for ApiError {
    fn from(error: E) -> Self {
        ApiError(error.into())
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let status =
            StatusCode::from_u16(self.0.kind.http_status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        // HTTP requires this header with the status 401.
        let challenge =
            (status == StatusCode::UNAUTHORIZED).then_some([(header::WWW_AUTHENTICATE, "Bearer")]);
        (status, challenge, Extension(ErrorReply::Api(self.0.kind)), Json(self.0)).into_response()
    }
}

pub(super) type ApiResult = Result<Response, ApiError>;

/// Converts the result of an operation to that of a handler.
pub(super) fn json<T: Schema>(result: Result<T, Failure>) -> ApiResult {
    Ok(Json(result?).into_response())
}

/// The status of a write that has taken effect, by whether it did all that was asked, including its wait.
pub(super) fn write_status(is_complete: bool) -> StatusCode {
    if is_complete { StatusCode::OK } else { StatusCode::ACCEPTED }
}

/// Runs `work` on a blocking thread if it `is_large`, because work on the runtime's thread delays the sockets
/// of clients and peers.
///
/// If all such threads are busy, `work` runs in place: a queued request would hold its data while it waits.
pub(super) async fn offload<T: Send + 'static>(
    is_large: bool,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Failure> {
    static THREADS: Semaphore = Semaphore::const_new(2);
    let Some(Ok(permit)) = is_large.then(|| THREADS.try_acquire()) else { return Ok(work()) };
    let work = move || {
        let _permit = permit;
        work()
    };
    spawn_blocking(work).await.map_err(|error| Failure::new(Kind::Internal, error.to_string()))
}
