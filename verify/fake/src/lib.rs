//! A fake daemon for tests: scripted HTTP responses on a real local socket.

use chinwag_os::socket::{LocalListener, LocalStream};
use serde::Serialize;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

/// A request that the fake daemon received.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FakeRequest {
    /// `GET` or `POST`.
    pub method: String,
    /// The path with its query.
    pub path: String,
    pub body: String,
    pub bytes: Vec<u8>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FakeResponse {
    /// A reply with this status and body.
    Reply(u16, String),
    /// A reply with this binary body.
    Bytes(Vec<u8>),
    /// This text as server-sent events, after which the connection closes.
    Stream(String),
    /// These bytes without HTTP framing, after which the connection closes.
    Raw(Vec<u8>),
    /// No response until the client disconnects.
    Hang,
}

impl FakeResponse {
    /// A response with status 200 and `reply` as JSON.
    ///
    /// # Panics
    /// If `reply` can't be encoded as JSON.
    pub fn ok(reply: &impl Serialize) -> FakeResponse {
        FakeResponse::Reply(200, serde_json::to_string(reply).expect("a reply encodes"))
    }

    /// A response with status 400 and `failure` as JSON. Clients read the failure's kind, not the status.
    ///
    /// # Panics
    /// If `failure` can't be encoded as JSON.
    pub fn error(failure: &impl Serialize) -> FakeResponse {
        FakeResponse::Reply(400, serde_json::to_string(failure).expect("a failure encodes"))
    }
}

/// A fake daemon. It stops accepting connections when it is dropped.
#[derive(Debug)]
pub struct Fake {
    socket: PathBuf,
    requests: Arc<Mutex<Vec<FakeRequest>>>,
    task: tokio::task::JoinHandle<()>,
}

impl Fake {
    /// Listens on `socket`, and responds to each request with the result of `respond`.
    ///
    /// # Panics
    /// If the socket cannot be listened on.
    pub fn listen(
        socket: &Path,
        respond: impl Fn(&FakeRequest) -> FakeResponse + Send + Sync + 'static,
    ) -> Fake {
        let listener =
            LocalListener::bind(socket).expect("a free socket, because the test made its directory");
        let requests = Arc::new(Mutex::new(Vec::new()));
        let log = requests.clone();
        let respond = Arc::new(respond);
        let task = tokio::spawn(async move {
            while let Ok(stream) = listener.accept().await {
                tokio::spawn(serve(stream, log.clone(), respond.clone()));
            }
        });
        Fake { socket: socket.to_owned(), requests, task }
    }

    pub fn socket(&self) -> &Path {
        &self.socket
    }

    /// The received requests, in order.
    pub fn requests(&self) -> Vec<FakeRequest> {
        self.requests.lock().map(|requests| requests.clone()).unwrap_or_default()
    }
}

impl Drop for Fake {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn serve(
    mut stream: LocalStream,
    log: Arc<Mutex<Vec<FakeRequest>>>,
    respond: Arc<impl Fn(&FakeRequest) -> FakeResponse>,
) {
    let Some(request) = read_request(&mut stream).await else { return };
    if let Ok(mut log) = log.lock() {
        log.push(request.clone());
    }

    let bytes = match respond(&request) {
        FakeResponse::Reply(status, body) => format!(
            "HTTP/1.1 {status} X\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        )
        .into_bytes(),
        FakeResponse::Bytes(body) => {
            let head = "HTTP/1.1 200 OK\r\ncontent-type: application/octet-stream\r\ncontent-length: ";
            [format!("{head}{}\r\n\r\n", body.len()).as_bytes(), &body].concat()
        }
        FakeResponse::Stream(body) => {
            format!("HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\n\r\n{body}").into_bytes()
        }
        FakeResponse::Raw(bytes) => bytes,
        FakeResponse::Hang => {
            // Waits until the client disconnects.
            let _ = stream.read_to_end(&mut Vec::new()).await;
            return;
        }
    };

    let _ = stream.write_all(&bytes).await;
    let _ = stream.shutdown().await;
}

async fn read_request(stream: &mut LocalStream) -> Option<FakeRequest> {
    let mut bytes = Vec::new();
    loop {
        if let Some(request) = parse(&bytes) {
            return Some(request);
        }
        if stream.read_buf(&mut bytes).await.ok()? == 0 {
            return None;
        }
    }
}

/// Parses a request; `None` while it is incomplete.
fn parse(bytes: &[u8]) -> Option<FakeRequest> {
    const END_OF_HEAD: &[u8] = b"\r\n\r\n";
    let at = bytes.windows(END_OF_HEAD.len()).position(|w| w == END_OF_HEAD)?;
    let head = std::str::from_utf8(&bytes[..at]).ok()?;
    let body = &bytes[at + END_OF_HEAD.len()..];
    let mut words = head.lines().next()?.split(' ');
    let method = words.next()?.to_owned();
    let path = words.next()?.to_owned();
    let length = head
        .lines()
        .find_map(|line| line.to_ascii_lowercase().strip_prefix("content-length: ")?.parse().ok());
    let request = || FakeRequest {
        method,
        path,
        body: String::from_utf8_lossy(body).into_owned(),
        bytes: body.to_vec(),
    };
    // A chunked body is recorded with its framing.
    let is_open = head.contains("transfer-encoding: chunked") && !body.ends_with(b"0\r\n\r\n");
    (body.len() >= length.unwrap_or(0) && !is_open).then(request)
}
