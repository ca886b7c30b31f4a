//! The accept loop, with limits on the number and the idle time of connections.

use axum::Router;
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio_io_timeout::TimeoutStream;

/// The most open connections; further clients wait. A browser opens six for all its tabs.
pub(super) const CONNECTIONS_MAX: usize = 64;
/// The timeout for receiving a request's header, and for an idle connection.
/// Browsers reconnect by themselves.
const RECEIVE_TIMEOUT: Duration = Duration::from_secs(20);
/// The timeout for a browser that doesn't read its response.
const UNREAD_TIMEOUT: Duration = Duration::from_secs(20);
/// Bytes that one connection buffers in each direction.
const BUFFER_BYTES_MAX: usize = 64 * 1024;
/// The pause after a failure to accept. The usual reason is that too many files are open.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(500);

/// Serves `router` until the returned future is dropped.
pub(super) async fn serve(listener: TcpListener, router: Router) {
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    let mut open = tokio::task::JoinSet::new();
    loop {
        let permit =
            permits.clone().acquire_owned().await.expect("a place, because the semaphore is never closed");
        while open.try_join_next().is_some() {}
        match listener.accept().await {
            Ok((stream, _)) => {
                let router = router.clone();
                open.spawn(async move {
                    let _permit = permit;
                    serve_connection(stream, router).await;
                });
            }
            Err(_) => tokio::time::sleep(ACCEPT_RETRY_DELAY).await,
        }
    }
}

async fn serve_connection(stream: TcpStream, router: Router) {
    let mut stream = TimeoutStream::new(stream);
    stream.set_read_timeout(Some(RECEIVE_TIMEOUT));
    stream.set_write_timeout(Some(UNREAD_TIMEOUT));
    // An error means that the browser disconnected, which needs no message.
    let _ = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(RECEIVE_TIMEOUT)
        .max_buf_size(BUFFER_BYTES_MAX)
        .serve_connection(TokioIo::new(Box::pin(stream)), TowerToHyperService::new(router))
        .await;
}
