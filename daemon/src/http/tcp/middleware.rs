//! The steps around each request to the port, whose client may be another user or a browser.

use crate::engine::Slots;
use crate::http::extract::Daemon;
use axum::extract::{self, Request};
use axum::http::{HeaderValue, header};
use axum::middleware::Next;
use axum::response::Response;
use serde_json::json;
use std::path::Path;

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
pub(super) async fn finish_response(daemon: Daemon, request: Request, next: Next) -> Response {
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
