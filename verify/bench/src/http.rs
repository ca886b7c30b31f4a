//! A client for HTTP/1.1 with persistent connections.

use anyhow::{Context as _, Result, bail};
use http_body_util::{BodyExt as _, Full};
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::{CONTENT_TYPE, HOST};
use hyper::{Method, Request};
use hyper_util::rt::TokioIo;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};

type Sender = SendRequest<Full<Bytes>>;

/// A server's address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Endpoint {
    /// A Unix socket.
    Unix(PathBuf),
    /// A TCP port on loopback.
    Tcp(SocketAddr),
}

/// Connections to one server: as many as requests have been in progress at the same time.
#[derive(Debug)]
pub struct Connections {
    endpoint: Endpoint,
    api_key: Option<&'static str>,
    idle: Mutex<Vec<Sender>>,
}

impl Connections {
    /// An empty connection pool for `endpoint`.
    pub fn to(endpoint: Endpoint) -> Self {
        Connections { endpoint, api_key: None, idle: Mutex::new(Vec::new()) }
    }

    /// Sends the header `X-API-Key` with each request.
    #[must_use]
    pub fn with_api_key(self, key: &'static str) -> Self {
        Connections { api_key: Some(key), ..self }
    }

    async fn connect(&self) -> Result<Sender> {
        match &self.endpoint {
            Endpoint::Unix(path) => start_http(UnixStream::connect(path).await?).await,
            Endpoint::Tcp(address) => {
                let stream = TcpStream::connect(address).await?;
                stream.set_nodelay(true)?;
                start_http(stream).await
            }
        }
    }

    /// Sends a request on an idle or new connection, and returns the response.
    pub async fn ask(&self, method: Method, path: &str, body: Vec<u8>) -> Result<Bytes> {
        let idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner).pop();
        let mut sender = match idle.filter(|sender| !sender.is_closed()) {
            Some(sender) => sender,
            None => self.connect().await?,
        };
        let answer = self.send(&mut sender, method, path, body).await?.collect().await?.to_bytes();
        self.idle.lock().unwrap_or_else(PoisonError::into_inner).push(sender);
        Ok(answer)
    }

    /// Sends a GET request on a new connection, and returns the response's body as it arrives.
    pub async fn stream(&self, path: &str) -> Result<Incoming> {
        self.send(&mut self.connect().await?, Method::GET, path, Vec::new()).await
    }

    async fn send(&self, sender: &mut Sender, method: Method, path: &str, body: Vec<u8>) -> Result<Incoming> {
        sender.ready().await?;
        let request = Request::builder().method(method).uri(path);
        let mut request = request.header(HOST, "bench").header(CONTENT_TYPE, "application/json");
        if let Some(key) = self.api_key {
            request = request.header("X-API-Key", key);
        }
        let response = sender.send_request(request.body(Full::new(body.into()))?).await?;
        let status = response.status();
        if !status.is_success() {
            let answer = response.into_body().collect().await?.to_bytes();
            bail!("{path}: {status}: {}", String::from_utf8_lossy(&answer).trim());
        }
        Ok(response.into_body())
    }

    /// Sends a POST request with JSON.
    pub async fn post(&self, path: &str, body: Vec<u8>) -> Result<Bytes> {
        self.ask(Method::POST, path, body).await
    }

    /// Sends a GET request.
    pub async fn get(&self, path: &str) -> Result<Bytes> {
        self.ask(Method::GET, path, Vec::new()).await
    }
}

async fn start_http(stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) -> Result<Sender> {
    let (sender, connection) = handshake(TokioIo::new(stream)).await.context("it speaks no HTTP")?;
    // An error shows in the next response.
    tokio::spawn(connection);
    Ok(sender)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    /// Answers each request with the number of its connection, and from the third request on with a refusal.
    async fn serve_two_requests_then_503(listener: TcpListener) {
        let mut requests = 0;
        for connection in 0.. {
            let Ok((mut stream, _)) = listener.accept().await else { return };
            let mut buffer = [0; 4_096];
            while stream.read(&mut buffer).await.is_ok_and(|read| read > 0) {
                requests += 1;
                let status = if requests < 3 { "200 OK" } else { "503 Busy" };
                let answer = format!("HTTP/1.1 {status}\r\ncontent-length: 1\r\n\r\n{connection}");
                stream.write_all(answer.as_bytes()).await.unwrap();
            }
        }
    }

    #[tokio::test]
    async fn requests_reuse_one_connection_and_http_503_is_an_error() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let connections = Connections::to(Endpoint::Tcp(listener.local_addr().unwrap()));
        tokio::spawn(serve_two_requests_then_503(listener));
        for _ in 0..2 {
            assert_eq!(connections.get("/").await.unwrap(), "0");
        }
        let refusal = connections.post("/x", b"{}".to_vec()).await.unwrap_err().to_string();
        assert!(refusal.contains("/x: 503") && refusal.ends_with(": 0"), "{refusal}");
    }
}
