//! A fake daemon for tests: scripted HTTP responses on a real Unix socket.

use serde::Serialize;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{UnixListener, UnixStream};

/// A request that the fake daemon received.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Asked {
    /// `GET` or `POST`.
    pub method: String,
    /// The path with its query.
    pub path: String,
    /// The body as text.
    pub body: String,
    /// The body's bytes.
    pub bytes: Vec<u8>,
}

/// A scripted response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Says {
    /// A reply with this status and body.
    Reply(u16, String),
    /// A reply with this binary body.
    Bytes(Vec<u8>),
    /// This text as server-sent events, after which the connection closes.
    Stream(String),
    /// These bytes without HTTP framing, after which the connection closes.
    Raw(Vec<u8>),
    /// No response until the client disconnects.
    Silence,
}

impl Says {
    /// This reply as JSON.
    ///
    /// # Panics
    /// If it can't be encoded.
    pub fn yes(reply: &impl Serialize) -> Says {
        Says::Reply(200, serde_json::to_string(reply).expect("a reply encodes"))
    }

    /// This failure as JSON. Clients read its kind, not the status.
    ///
    /// # Panics
    /// If it can't be encoded.
    pub fn no(failure: &impl Serialize) -> Says {
        Says::Reply(400, serde_json::to_string(failure).expect("a failure encodes"))
    }
}

/// A fake daemon. It ends when it is dropped.
#[derive(Debug)]
pub struct Fake {
    socket: PathBuf,
    asked: Arc<Mutex<Vec<Asked>>>,
    task: tokio::task::JoinHandle<()>,
}

impl Fake {
    /// Listens on `socket`, and responds to each request with the result of `respond`.
    ///
    /// # Panics
    /// If the socket cannot be listened on.
    pub fn listen(socket: &Path, says: impl Fn(&Asked) -> Says + Send + Sync + 'static) -> Fake {
        let listener =
            UnixListener::bind(socket).expect("a free socket, because the test made its directory");
        let asked = Arc::new(Mutex::new(Vec::new()));
        let (log, says) = (asked.clone(), Arc::new(says));
        let task = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve(stream, log.clone(), says.clone()));
            }
        });
        Fake { socket: socket.to_owned(), asked, task }
    }

    /// The path of the socket.
    pub fn socket(&self) -> &Path {
        &self.socket
    }

    /// The received requests, in order.
    pub fn asked(&self) -> Vec<Asked> {
        self.asked.lock().map(|asked| asked.clone()).unwrap_or_default()
    }
}

impl Drop for Fake {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn serve(mut stream: UnixStream, log: Arc<Mutex<Vec<Asked>>>, says: Arc<impl Fn(&Asked) -> Says>) {
    let Some(asked) = read(&mut stream).await else { return };
    if let Ok(mut log) = log.lock() {
        log.push(asked.clone());
    }
    let bytes = match says(&asked) {
        Says::Reply(status, body) => format!(
            "HTTP/1.1 {status} X\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        )
        .into_bytes(),
        Says::Bytes(body) => {
            let head = "HTTP/1.1 200 OK\r\ncontent-type: application/octet-stream\r\ncontent-length: ";
            [format!("{head}{}\r\n\r\n", body.len()).as_bytes(), &body].concat()
        }
        Says::Stream(body) => {
            format!("HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\n\r\n{body}").into_bytes()
        }
        Says::Raw(bytes) => bytes,
        Says::Silence => {
            // Until the client hangs up.
            let _ = stream.read_to_end(&mut Vec::new()).await;
            return;
        }
    };
    let _ = stream.write_all(&bytes).await;
    let _ = stream.shutdown().await;
}

async fn read(stream: &mut UnixStream) -> Option<Asked> {
    let mut bytes = Vec::new();
    loop {
        if let Some(asked) = whole(&bytes) {
            return Some(asked);
        }
        if stream.read_buf(&mut bytes).await.ok()? == 0 {
            return None;
        }
    }
}

/// Parses a request; `None` while it is incomplete.
fn whole(bytes: &[u8]) -> Option<Asked> {
    const END_OF_HEAD: &[u8] = b"\r\n\r\n";
    let at = bytes.windows(END_OF_HEAD.len()).position(|w| w == END_OF_HEAD)?;
    let head = std::str::from_utf8(&bytes[..at]).ok()?;
    let body = &bytes[at + END_OF_HEAD.len()..];
    let mut words = head.lines().next()?.split(' ');
    let (method, path) = (words.next()?.to_owned(), words.next()?.to_owned());
    let length = head
        .lines()
        .find_map(|line| line.to_ascii_lowercase().strip_prefix("content-length: ")?.parse().ok());
    let asked =
        || Asked { method, path, body: String::from_utf8_lossy(body).into_owned(), bytes: body.to_vec() };
    (body.len() >= length.unwrap_or(0)).then(asked)
}
