//! Sending one HTTP request to the daemon, and parsing the reply.

use super::{Client, REPLY_BYTES_MAX};
use crate::failure::{Failure, Kind};
use crate::schema::{Schema, from_json};
use chinwag_base::limits::CELL_JSON_BYTES_MAX;
use chinwag_os::socket::LocalStream;
use http_body_util::{BodyExt as _, Full, LengthLimitError, Limited};
use hyper::body::{Body, Bytes, Incoming};
use hyper::header::{ACCEPT, CONTENT_TYPE, HOST, USER_AGENT};
use hyper::{Method, Request, Response};
use hyper_util::rt::TokioIo;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::future::Future;
use std::time::Duration;

/// The `User-Agent` header of this client's requests.
const USER_AGENT_VALUE: &str = concat!("chinwag/", env!("CARGO_PKG_VERSION"));

/// The content type of every body except blobs and files.
pub(super) const JSON: &str = "application/json";

impl Client {
    pub(super) async fn get<T>(&self, path: &str, timeout: Duration) -> Result<T, Failure>
    where
        T: Schema + DeserializeOwned,
    {
        parse(&self.get_body(path, JSON, REPLY_BYTES_MAX, timeout).await?)
    }

    /// Like `get`, for a reply with cells: one cell can be as large as the whole state.
    pub(super) async fn get_cells<T>(&self, path: &str, timeout: Duration) -> Result<T, Failure>
    where
        T: Schema + DeserializeOwned,
    {
        parse(&self.get_body(path, JSON, CELL_JSON_BYTES_MAX, timeout).await?)
    }

    pub(super) async fn post<T>(
        &self,
        path: &str,
        body: &impl Serialize,
        timeout: Duration,
    ) -> Result<T, Failure>
    where
        T: Schema + DeserializeOwned,
    {
        parse(&self.post_body(path, encode(body), timeout).await?)
    }

    /// Like `post`, for a request that stores something.
    pub(super) async fn post_write<T>(
        &self,
        path: &str,
        body: &impl Serialize,
        timeout: Duration,
    ) -> Result<T, Failure>
    where
        T: Schema + DeserializeOwned,
    {
        self.send_write(Method::POST, path, encode(body), JSON, timeout).await
    }

    /// Like `post_write`, for a reply that may name all keys.
    pub(super) async fn post_bulk_write<T>(
        &self,
        path: &str,
        body: &impl Serialize,
        timeout: Duration,
    ) -> Result<T, Failure>
    where
        T: Schema + DeserializeOwned,
    {
        let response = self.send(Method::POST, path, encode(body), JSON, JSON);
        with_write_timeout(timeout, read_write_reply_within(response, CELL_JSON_BYTES_MAX)).await
    }

    /// Sends a request that stores something, with a body of this content type, and parses the reply.
    pub(super) async fn send_write<T>(
        &self,
        method: Method,
        path: &str,
        body: Bytes,
        content: &str,
        timeout: Duration,
    ) -> Result<T, Failure>
    where
        T: Schema + DeserializeOwned,
    {
        with_write_timeout(timeout, read_write_reply(self.send(method, path, body, content, JSON))).await
    }

    /// Gets an unparsed body of at most `bytes_max` bytes.
    pub(super) async fn get_body(
        &self,
        path: &str,
        accept: &str,
        bytes_max: usize,
        timeout: Duration,
    ) -> Result<Bytes, Failure> {
        let reply = async {
            read_body(self.send(Method::GET, path, Bytes::new(), JSON, accept).await?, bytes_max).await
        };
        with_timeout(timeout, reply).await
    }

    /// Posts JSON, and returns the unparsed reply.
    async fn post_body(&self, path: &str, body: Bytes, timeout: Duration) -> Result<Bytes, Failure> {
        let reply = async {
            read_body(self.send(Method::POST, path, body, JSON, JSON).await?, REPLY_BYTES_MAX).await
        };
        with_timeout(timeout, reply).await
    }

    /// Opens a stream of server-sent events. Only the opening has a time limit.
    pub(super) async fn open(&self, path: &str) -> Result<Incoming, Failure> {
        with_timeout(self.timeout, self.send(Method::GET, path, Bytes::new(), JSON, "text/event-stream"))
            .await
    }

    /// Sends a request, and returns the reply's body unless the daemon refuses.
    async fn send(
        &self,
        method: Method,
        path: &str,
        body: Bytes,
        content: &str,
        accept: &str,
    ) -> Result<Incoming, Failure> {
        let content = (!body.is_empty()).then_some(content);
        self.send_body(method, path, Full::new(body), content, accept).await
    }

    /// Like `send`, with any kind of body. `content` is its type.
    pub(super) async fn send_body<B>(
        &self,
        method: Method,
        path: &str,
        body: B,
        content: Option<&str>,
        accept: &str,
    ) -> Result<Incoming, Failure>
    where
        B: Body<Data = Bytes> + Send + Unpin + 'static,
        B::Error: std::error::Error + Send + Sync + 'static,
    {
        let stream = LocalStream::connect(&self.socket).await.map_err(|e| self.unreachable(&e))?;
        let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream))
            .await
            .map_err(|e| connection_lost(&e))?;
        // The connection task ends when the reply is read or dropped.
        // Connection errors surface when the reply is read.
        tokio::spawn(connection);

        let mut request =
            Request::builder().method(method).uri(path).header(HOST, "chinwag").header(ACCEPT, accept);
        request = request.header(USER_AGENT, USER_AGENT_VALUE);
        if let Some(content) = content {
            request = request.header(CONTENT_TYPE, content);
        }
        let request = request.body(body).map_err(|e| {
            Failure::new(Kind::BadRequest, format!("{path} is not a valid request")).because(e.to_string())
        })?;

        let response = sender.send_request(request).await.map_err(|e| connection_lost(&e))?;
        if response.status().is_success() {
            Ok(response.into_body())
        } else {
            Err(error_reply(response).await)
        }
    }
}

fn encode(body: &impl Serialize) -> Bytes {
    serde_json::to_vec(body)
        .expect("a request encodes, because its maps have text for keys and its types never fail")
        .into()
}

/// Reads the reply to a write. If it is lost or unreadable, the error says that the write may be stored.
pub(super) async fn read_write_reply<T: Schema + DeserializeOwned>(
    response: impl Future<Output = Result<Incoming, Failure>>,
) -> Result<T, Failure> {
    read_write_reply_within(response, REPLY_BYTES_MAX).await
}

async fn read_write_reply_within<T: Schema + DeserializeOwned>(
    response: impl Future<Output = Result<Incoming, Failure>>,
    bytes_max: usize,
) -> Result<T, Failure> {
    match response.await {
        Ok(body) => {
            read_body(body, bytes_max).await.and_then(|body| parse(&body)).map_err(Failure::after_write)
        }
        Err(failure) if failure.kind == Kind::Gone => Err(failure.after_write()),
        Err(failure) => Err(failure),
    }
}

/// Like [`with_timeout`], for the reply to a write.
pub(super) async fn with_write_timeout<T>(
    timeout: Duration,
    reply: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    with_timeout(timeout, async { Ok(reply.await) }).await.map_err(Failure::after_write)?
}

/// Builds the failure for a daemon that exited, or closed the connection, before it answered.
pub(super) fn connection_lost(error: &dyn std::fmt::Display) -> Failure {
    Failure::new(Kind::Gone, "the daemon ended, or closed the connection, before it answered")
        .because(error.to_string())
}

pub(super) async fn with_timeout<T>(
    timeout: Duration,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    tokio::time::timeout(timeout, work).await.unwrap_or_else(|_| {
        Err(Failure::new(
            Kind::Timeout,
            format!("the daemon did not answer within {} s", timeout.as_secs_f64()),
        ))
    })
}

/// Parses an error reply. Returns an `incompatible` failure if the body is not a valid error reply.
async fn error_reply(response: Response<Incoming>) -> Failure {
    let status = response.status();
    match read_body(response.into_body(), REPLY_BYTES_MAX).await {
        Err(failure) => failure,
        Ok(body) => parse::<Failure>(&body).unwrap_or_else(|_| {
            Failure::new(Kind::Incompatible, "the reply does not come from a chinwag daemon")
                .because(format!("HTTP status {status}"))
        }),
    }
}

pub(super) async fn read_body(body: Incoming, bytes_max: usize) -> Result<Bytes, Failure> {
    match Limited::new(body, bytes_max).collect().await {
        Ok(body) => Ok(body.to_bytes()),
        Err(error) if error.is::<LengthLimitError>() => {
            Err(Failure::new(Kind::TooLarge, format!("the reply has more than {bytes_max} bytes")))
        }
        Err(error) => Err(connection_lost(&error)),
    }
}

/// Parses a body of `T`'s schema.
pub(super) fn parse<T: Schema + DeserializeOwned>(body: &[u8]) -> Result<T, Failure> {
    from_json(body).map_err(unexpected_reply)
}

pub(super) fn unexpected_reply(why: String) -> Failure {
    Failure::new(Kind::Incompatible, "the reply has an unexpected type")
        .because(why)
        .hint("chinwag restart    if the daemon is older than this program")
}
