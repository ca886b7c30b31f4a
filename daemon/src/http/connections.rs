//! Accepts connections to the API's socket and to `--http`: limits their number, and closes stalled ones.

use super::response::ApiError;
use crate::events::EventSink;
use crate::events::LogEvent;
use axum::Router;
use axum::http::{HeaderName, HeaderValue, Request, header};
use axum::response::IntoResponse;
use chinwag_api::{Failure, Kind};
use chinwag_base::limits::{
    API_BUFFER_BYTES_MAX, API_BUSY_REPLIES_MAX, API_CONNECTIONS_CROWDED, API_CONNECTIONS_MAX,
    API_RECEIVE_MS_MAX, API_UNREAD_MS_MAX,
};
use chinwag_os::User;
use chinwag_os::socket::{LocalListener, LocalStream};
use chinwag_os::task::spawn_detached;
use futures::TryFutureExt as _;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service as _, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio::time::sleep;
use tokio_io_timeout::TimeoutStream;

/// Delay after a failed `accept`, which usually means that too many files are open.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(500);
/// Time in which a client of a crowded server must send each request.
const CROWDED_IDLE_TIMEOUT: Duration = Duration::from_secs(1);
const KEEP_ALIVE: HeaderName = HeaderName::from_static("keep-alive");

/// Serves `router` to processes of the daemon's user and of root.
/// Aborting the task leaves open connections running.
pub(super) async fn serve(listener: LocalListener, router: Router, events: EventSink) {
    let connections = Connections::new(router, events);
    loop {
        match listener.accept().await {
            Ok(stream) => connections.spawn_if_own_user(stream),
            Err(error) => connections.back_off(error).await,
        }
    }
}

/// Like [`serve`], but for any client. The router checks its access.
pub(super) async fn serve_tcp(listener: Arc<TcpListener>, router: Router, events: EventSink) {
    let connections = Connections::new(router, events);
    loop {
        match listener.accept().await {
            Ok((stream, _)) => {
                // Nagle's algorithm would delay the end of a response that takes several writes.
                let _ = stream.set_nodelay(true);
                connections.spawn(Box::pin(stream));
            }
            Err(error) => connections.back_off(error).await,
        }
    }
}

/// A stream of either listener. As a trait object, it needs only one copy of hyper's code.
trait Stream: AsyncRead + AsyncWrite + Send {}

impl<S: AsyncRead + AsyncWrite + Send> Stream for S {}

/// The open connections of one listener.
struct Connections {
    router: Router,
    slots: Arc<Semaphore>,
    busy_router: Router,
    busy_slots: Arc<Semaphore>,
    events: EventSink,
}

impl Connections {
    fn new(router: Router, events: EventSink) -> Self {
        Connections {
            router,
            slots: Arc::new(Semaphore::new(API_CONNECTIONS_MAX)),
            busy_router: Router::new().fallback(reply_busy),
            busy_slots: Arc::new(Semaphore::new(API_BUSY_REPLIES_MAX)),
            events,
        }
    }

    /// Serves a client that runs as the daemon's user or as root, according to the socket's peer credentials.
    fn spawn_if_own_user(&self, stream: LocalStream) {
        match stream.peer_user() {
            Ok(user) if user == User::current() || user.is_superuser() => self.spawn(Box::pin(stream)),
            Ok(_) => self.events.emit(LogEvent::ApiRefused { why: "another user" }),
            // macOS has no credentials of a client that has closed, as each search for daemons does.
            Err(error) if error.kind() == io::ErrorKind::NotConnected => {}
            Err(_) => self.events.emit(LogEvent::ApiRefused { why: "its user is unknown" }),
        }
    }

    /// Serves `stream` in a task of its own. Beyond the limits, it gets a `busy` error or is closed.
    fn spawn(&self, stream: Pin<Box<dyn Stream>>) {
        let (slot, router) = match self.slots.clone().try_acquire_owned() {
            Ok(slot) => (slot, self.router.clone()),
            Err(_) => match self.busy_slots.clone().try_acquire_owned() {
                Ok(slot) => (slot, self.busy_router.clone()),
                Err(_) => return,
            },
        };
        let is_crowded = API_CONNECTIONS_MAX - self.slots.available_permits() > API_CONNECTIONS_CROWDED;
        let idle = if is_crowded { CROWDED_IDLE_TIMEOUT } else { Duration::from_millis(API_RECEIVE_MS_MAX) };
        let events = self.events.clone();
        spawn_detached(async move {
            let _slot = slot;
            serve_connection(stream, router, idle, &events).await;
        });
    }

    async fn back_off(&self, error: io::Error) {
        self.events.emit(LogEvent::ApiAcceptFailed { why: error.to_string() });
        sleep(ACCEPT_RETRY_DELAY).await;
    }
}

/// `idle` is the time in which the header of each request must arrive.
async fn serve_connection(stream: Pin<Box<dyn Stream>>, router: Router, idle: Duration, events: &EventSink) {
    let mut stream = TimeoutStream::new(stream);
    // A write waits only while the client reads nothing and the socket's buffer is full.
    stream.set_write_timeout(Some(Duration::from_millis(API_UNREAD_MS_MAX)));
    // Without this header, a client may send a request on a connection that the server is just closing.
    let keep_alive = HeaderValue::try_from(format!("timeout={}", idle.as_secs()));
    let keep_alive = keep_alive.expect("a valid header, because it has only ASCII letters, digits and `=`");
    let router = TowerToHyperService::new(router);
    let service = service_fn(move |request: Request<Incoming>| {
        let keep_alive = keep_alive.clone();
        router.call(request).map_ok(|mut response| {
            response.headers_mut().insert(KEEP_ALIVE, keep_alive);
            response
        })
    });

    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(idle)
        .max_buf_size(API_BUFFER_BYTES_MAX)
        .serve_connection(TokioIo::new(Box::pin(stream)), service);
    if let Err(error) = connection.await {
        events.emit(LogEvent::ApiDisconnected { why: error.to_string() });
    }
}

async fn reply_busy() -> impl IntoResponse {
    let failure = Failure::new(Kind::Busy, format!("{API_CONNECTIONS_MAX} clients are already connected"))
        .hint("close connections that are not in use, such as those of `chinwag watch`");
    ([(header::CONNECTION, "close")], ApiError::from(failure))
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::routing::get;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::time::{Instant, timeout};

    /// Serves a short response at `/`, an endless one at `/endless`, and none at `/never`.
    async fn start_server(dir: &tempfile::TempDir) -> std::path::PathBuf {
        let path = dir.path().join("s");
        let endless = || async {
            let block = axum::body::Bytes::from(vec![b'x'; 64 * 1024]);
            let blocks = futures::stream::repeat_with(move || Ok::<_, !>(block.clone()));
            axum::body::Body::from_stream(blocks)
        };
        let router = Router::new().route("/", get(async || "hello")).route("/endless", get(endless));
        let router = router.route("/never", get(std::future::pending::<()>));
        tokio::spawn(serve(LocalListener::bind(&path).unwrap(), router, EventSink::in_memory()));
        path
    }

    async fn send(path: &std::path::Path, request: &str) -> LocalStream {
        let mut stream = LocalStream::connect(path).await.unwrap();
        stream.write_all(request.as_bytes()).await.unwrap();
        stream
    }

    async fn read_to_end(mut stream: LocalStream) -> String {
        let mut reply = Vec::new();
        let _ = stream.read_to_end(&mut reply).await;
        String::from_utf8_lossy_owned(reply)
    }

    const NEVER: &str = "GET /never HTTP/1.1\r\nhost: x\r\n\r\n";
    const HELLO: &str = "GET / HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n";

    #[tokio::test]
    async fn connections_beyond_the_limit_get_a_busy_error() {
        let dir = tempfile::tempdir().unwrap();
        let path = start_server(&dir).await;
        let mut waiting = Vec::new();
        for _ in 0..API_CONNECTIONS_MAX {
            waiting.push(send(&path, NEVER).await);
        }
        let reply = read_to_end(send(&path, HELLO).await).await;
        assert!(reply.starts_with("HTTP/1.1 503 ") && reply.contains(r#""kind":"busy""#), "{reply}");
        waiting.pop();
        let answered = async {
            while !read_to_end(send(&path, HELLO).await).await.ends_with("hello") {
                tokio::task::yield_now().await;
            }
        };
        timeout(Duration::from_secs(30), answered).await.expect("one slot is free again");
    }

    #[tokio::test]
    async fn idle_connections_leave_the_last_slots_to_requests() {
        let dir = tempfile::tempdir().unwrap();
        let path = start_server(&dir).await;
        let mut idle = Vec::new();
        for _ in 0..API_CONNECTIONS_CROWDED {
            idle.push(send(&path, "").await);
        }
        let mut waiting = send(&path, NEVER).await;
        let silent = send(&path, "").await;
        let answered = send(&path, "GET / HTTP/1.1\r\nhost: x\r\n\r\n").await;
        assert_eq!(read_to_end(silent).await, "");
        let reply = read_to_end(answered).await;
        assert!(reply.ends_with("hello") && reply.contains("keep-alive: timeout=1\r\n"), "{reply}");

        assert!(timeout(Duration::from_millis(50), waiting.read_u8()).await.is_err(), "a slow request stays");
        let mut earlier = idle.pop().unwrap();
        earlier.write_all(HELLO.as_bytes()).await.unwrap();
        let reply = read_to_end(earlier).await;
        assert!(reply.ends_with("hello") && reply.contains("keep-alive: timeout=30\r\n"), "{reply}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_stalled_client_is_disconnected() {
        let dir = tempfile::tempdir().unwrap();
        let path = start_server(&dir).await;
        let started = Instant::now();
        let reply = read_to_end(send(&path, "GET / HTTP/1.1\r\nhost: x\r\nnever-ending: ").await).await;
        assert_eq!(reply, "", "a header without an end");
        assert!(started.elapsed() >= Duration::from_millis(API_RECEIVE_MS_MAX), "{:?}", started.elapsed());

        let started = Instant::now();
        let unread = send(&path, "GET /endless HTTP/1.1\r\nhost: x\r\n\r\n").await;
        sleep(Duration::from_millis(API_UNREAD_MS_MAX + 1_000)).await;
        let read = timeout(Duration::from_secs(60), read_to_end(unread)).await.expect("the answer has ended");
        assert!(!read.is_empty() && read.len() < 16 * 1024 * 1024, "{}", read.len());
        assert!(started.elapsed() < Duration::from_millis(API_UNREAD_MS_MAX + 61_000));
    }
}
