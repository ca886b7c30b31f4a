//! HTTP requests written by hand, so that a test controls each byte: to the API's socket, and to the
//! server of `--http`.

use crate::{Daemon, TIMEOUT, TestEnv, ensure, eventually};
use chinwag_api::{Failure, Kind, from_json};
use serde_json::Value;
use std::io::{Read as _, Write as _};
use std::net::SocketAddr;
use std::os::unix::net::UnixStream;
use std::path::Path;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// Sends a request to the API's socket and reads the whole reply.
pub fn send_request(socket: &Path, bytes: &[u8]) -> String {
    let mut stream = UnixStream::connect(socket).unwrap();
    // The daemon may close the connection during the write.
    let _ = stream.write_all(bytes);
    read_reply(stream)
}

/// Sends an incomplete request, closes the write side, and reads the whole reply.
pub fn send_partial(socket: &Path, bytes: &[u8]) -> String {
    let mut stream = UnixStream::connect(socket).unwrap();
    let _ = stream.write_all(bytes);
    let _ = stream.shutdown(std::net::Shutdown::Write);
    read_reply(stream)
}

fn read_reply(mut stream: UnixStream) -> String {
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let mut reply = Vec::new();
    let _ = stream.read_to_end(&mut reply);
    String::from_utf8_lossy_owned(reply)
}

pub fn post(path: &str, body: &str) -> Vec<u8> {
    let length = body.len();
    format!("POST {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}")
        .into()
}

pub fn get(path: &str) -> Vec<u8> {
    format!("GET {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n").into()
}

/// A client that sends the same headers with each request.
#[derive(Debug, Clone)]
pub struct HttpClient {
    address: SocketAddr,
    headers: String,
}

impl HttpClient {
    /// A client without any header, not even `Host`.
    pub fn new(address: SocketAddr) -> Self {
        HttpClient { address, headers: String::new() }
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    pub async fn without_token(daemon: &Daemon) -> Self {
        let port = daemon.status().await.http.unwrap().port();
        HttpClient { address: ([127, 0, 0, 1], port).into(), headers: "Host: localhost\r\n".into() }
    }

    pub async fn with_write_token(env: &TestEnv, daemon: &Daemon) -> Self {
        let token = token(env, daemon, "--write").await;
        Self::without_token(daemon).await.with_header(&format!("X-Consul-Token: {token}"))
    }

    pub fn with_bearer(&self, token: &str) -> Self {
        self.with_header(&format!("Authorization: Bearer {token}"))
    }

    pub fn with_header(&self, header: &str) -> Self {
        HttpClient { headers: format!("{}{header}\r\n", self.headers), ..*self }
    }

    /// Sends `METHOD TARGET`, without waiting for the response.
    pub async fn start(&self, line: &str, body: &str) -> TcpStream {
        self.start_partly(line, body, body.len()).await
    }

    /// Like [`HttpClient::start`], but `body` is only the beginning of a body of `length` bytes.
    pub async fn start_partly(&self, line: &str, body: &str, length: usize) -> TcpStream {
        let mut stream = TcpStream::connect(self.address).await.unwrap();
        let headers = &self.headers;
        let request = format!(
            "{line} HTTP/1.1\r\n{headers}Connection: close\r\nContent-Length: {length}\r\n\r\n{body}"
        );
        stream.write_all(request.as_bytes()).await.unwrap();
        stream
    }

    pub async fn send(&self, line: &str, body: &str) -> Response {
        Response::read(self.start(line, body).await).await
    }

    pub async fn get(&self, target: &str) -> Response {
        self.send(&format!("GET {target}"), "").await
    }

    pub async fn status(&self, target: &str) -> u16 {
        self.get(target).await.status
    }

    pub async fn put(&self, target: &str, body: &str) {
        let response = self.send(&format!("PUT {target}"), body).await;
        assert_eq!(response.status, 200, "{target}: {response:?}");
    }

    /// Starts a blocking query that only a change can end within the test's timeout.
    pub async fn watch(&self, target: &str, index: u64) -> TcpStream {
        self.start(&format!("GET {target}&index={index}&wait=10m"), "").await
    }

    pub async fn wait_ready(&self) {
        eventually("the daemon has the overlay's state", async || {
            let response = self.get("/v1/status/leader").await;
            ensure(response.status == 200, || format!("{response:?}"))
        })
        .await;
    }
}

#[derive(Debug)]
pub struct Response {
    pub status: u16,
    pub head: String,
    pub body: String,
}

impl Response {
    pub async fn read(mut stream: TcpStream) -> Self {
        let mut bytes = Vec::new();
        // A server that hasn't read the whole request resets the connection after its response.
        let _ = tokio::time::timeout(TIMEOUT, stream.read_to_end(&mut bytes)).await.expect("a response");
        let text = String::from_utf8(bytes).unwrap();
        let (head, body) = text.split_once("\r\n\r\n").unwrap_or_else(|| panic!("not a response: {text:?}"));
        Response { status: head[9..12].parse().unwrap(), head: head.to_owned(), body: body.to_owned() }
    }

    pub fn index(&self) -> u64 {
        let index = self.head.lines().find_map(|line| line.strip_prefix("x-consul-index: "));
        index.unwrap_or_else(|| panic!("no index: {self:?}")).parse().unwrap()
    }

    #[track_caller]
    pub fn json(&self) -> Value {
        assert_eq!(self.status, 200, "{self:?}");
        serde_json::from_str(&self.body).unwrap()
    }

    /// The status and the kind of an error, which must be a `chinwag.error/1`.
    #[track_caller]
    pub fn error(&self) -> (u16, Kind) {
        let failure: Failure =
            from_json(self.body.as_bytes()).unwrap_or_else(|_| panic!("no error: {self:?}"));
        (self.status, failure.kind)
    }

    /// The value at `pointer` in each element of a list.
    #[track_caller]
    pub fn column(&self, pointer: &str) -> Value {
        self.json().as_array().unwrap().iter().map(|row| row.pointer(pointer).cloned()).collect()
    }
}

/// Reads a response that doesn't end, until it contains `text`. Returns all that was read.
pub async fn read_until(stream: &mut TcpStream, text: &str) -> String {
    let mut bytes = Vec::new();
    while !String::from_utf8_lossy(&bytes).contains(text) {
        let read = tokio::time::timeout(TIMEOUT, stream.read_buf(&mut bytes)).await;
        assert!(matches!(read, Ok(Ok(1..))), "no {text:?} in {:?}", String::from_utf8_lossy(&bytes));
    }
    String::from_utf8_lossy_owned(bytes)
}

/// The token that `chinwag config token` prints with these flags.
pub async fn token(env: &TestEnv, daemon: &Daemon, flags: &str) -> String {
    let output = env.run(&format!("config token --data {} {flags}", daemon.data.display())).await;
    output.exits(0).out.trim().to_owned()
}
