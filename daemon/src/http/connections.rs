//! Connections to the API's socket: whose they are, how many there may be, and for how long a client may stand still.

use super::Refused;
use crate::events::EventSink;
use crate::events::LogEvent;
use axum::Router;
use axum::http::header;
use axum::response::IntoResponse;
use chinwag_api::event::Level;
use chinwag_api::{Failure, Kind};
use chinwag_base::limits::{
    API_BUFFER_BYTES_MAX, API_CONNECTIONS_MAX, API_RECEIVE_MS_MAX, API_TURNED_AWAY_MAX, API_UNREAD_MS_MAX,
};
use chinwag_os::User;
use chinwag_os::socket::{LocalListener, LocalStream};
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::sleep;
use tokio_io_timeout::TimeoutStream;

/// How long after a failure to accept the next connection is taken. The usual reason is that too many files are open.
const ACCEPT_AGAIN: Duration = Duration::from_millis(500);

/// Serves `router` to the user's own programs and root's until the task is aborted. Connections that are open then stay.
pub(super) async fn serve(listener: LocalListener, router: Router, log: EventSink) {
    let places = Arc::new(Semaphore::new(API_CONNECTIONS_MAX));
    let standing = Arc::new(Semaphore::new(API_TURNED_AWAY_MAX));
    let busy = Router::new().fallback(turn_away);
    loop {
        let stream = match listener.accept().await {
            Ok(stream) => stream,
            Err(error) => {
                log.emit(LogEvent::new(Level::Warn, "api.unaccepted").with("why", error.to_string()));
                sleep(ACCEPT_AGAIN).await;
                continue;
            }
        };
        if !is_own_user(&stream) {
            log.emit(LogEvent::new(Level::Warn, "api.refused").with("why", "another user"));
            continue;
        }
        let (place, router) = match places.clone().try_acquire_owned() {
            Ok(place) => (place, router.clone()),
            Err(_) => match standing.clone().try_acquire_owned() {
                Ok(place) => (place, busy.clone()),
                Err(_) => continue,
            },
        };
        let log = log.clone();
        tokio::spawn(async move {
            let _place = place;
            converse(stream, router, &log).await;
        });
    }
}

/// By the kernel's word.
fn is_own_user(stream: &LocalStream) -> bool {
    stream.peer_user().is_ok_and(|user| user == User::current() || user.is_superuser())
}

async fn converse(stream: LocalStream, router: Router, log: &EventSink) {
    let mut stream = TimeoutStream::new(stream);
    // A write waits only while the client reads nothing and the socket's buffer is full.
    stream.set_write_timeout(Some(Duration::from_millis(API_UNREAD_MS_MAX)));
    let served = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(Duration::from_millis(API_RECEIVE_MS_MAX))
        .max_buf_size(API_BUFFER_BYTES_MAX)
        .serve_connection(TokioIo::new(Box::pin(stream)), TowerToHyperService::new(router));
    if let Err(error) = served.await {
        log.emit(LogEvent::new(Level::Debug, "api.broken_off").with("why", error.to_string()));
    }
}

async fn turn_away() -> impl IntoResponse {
    let failure = Failure::new(Kind::Busy, format!("{API_CONNECTIONS_MAX} clients are connected already"))
        .hint("close connections that are not in use, such as those of `chinwag watch`");
    ([(header::CONNECTION, "close")], Refused::from(failure))
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::routing::get;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::time::{Instant, timeout};

    /// A socket that serves a short answer and an endless one.
    async fn served(dir: &tempfile::TempDir) -> std::path::PathBuf {
        let path = dir.path().join("s");
        let endless = || async {
            let block = axum::body::Bytes::from(vec![b'x'; 64 * 1024]);
            let blocks =
                futures::stream::repeat_with(move || Ok::<_, std::convert::Infallible>(block.clone()));
            axum::body::Body::from_stream(blocks)
        };
        let router = Router::new().route("/", get(async || "hello")).route("/endless", get(endless));
        tokio::spawn(serve(LocalListener::bind(&path).unwrap(), router, EventSink::in_memory()));
        path
    }

    async fn ask(path: &std::path::Path, request: &str) -> LocalStream {
        let mut stream = LocalStream::connect(path).await.unwrap();
        stream.write_all(request.as_bytes()).await.unwrap();
        stream
    }

    async fn rest(mut stream: LocalStream) -> String {
        let mut reply = Vec::new();
        let _ = stream.read_to_end(&mut reply).await;
        String::from_utf8_lossy(&reply).into_owned()
    }

    const HELLO: &str = "GET / HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n";

    #[tokio::test]
    async fn clients_beyond_the_limit_are_told_that_the_daemon_is_busy() {
        let dir = tempfile::tempdir().unwrap();
        let path = served(&dir).await;
        let mut silent = Vec::new();
        for _ in 0..API_CONNECTIONS_MAX {
            silent.push(LocalStream::connect(&path).await.unwrap());
        }
        let reply = rest(ask(&path, HELLO).await).await;
        assert!(reply.starts_with("HTTP/1.1 503 ") && reply.contains(r#""kind":"busy""#), "{reply}");
        silent.pop();
        let answered = async {
            while !rest(ask(&path, HELLO).await).await.ends_with("hello") {
                tokio::task::yield_now().await;
            }
        };
        timeout(Duration::from_secs(30), answered).await.expect("one place is free again");
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_stands_still_is_disconnected() {
        let dir = tempfile::tempdir().unwrap();
        let path = served(&dir).await;
        let begun = Instant::now();
        let reply = rest(ask(&path, "GET / HTTP/1.1\r\nhost: x\r\nnever-ending: ").await).await;
        assert_eq!(reply, "", "a header without an end");
        assert!(begun.elapsed() >= Duration::from_millis(API_RECEIVE_MS_MAX), "{:?}", begun.elapsed());

        let begun = Instant::now();
        let unread = ask(&path, "GET /endless HTTP/1.1\r\nhost: x\r\n\r\n").await;
        sleep(Duration::from_millis(API_UNREAD_MS_MAX + 1_000)).await;
        let read = timeout(Duration::from_secs(60), rest(unread)).await.expect("the answer has ended");
        assert!(!read.is_empty() && read.len() < 16 * 1024 * 1024, "{}", read.len());
        assert!(begun.elapsed() < Duration::from_millis(API_UNREAD_MS_MAX + 61_000));
    }
}
