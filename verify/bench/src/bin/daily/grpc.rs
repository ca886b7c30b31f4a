//! A gRPC client without generated code: one HTTP/2 connection, and one request message for each call.

use anyhow::{Context as _, Result, bail, ensure};
use h2::client::SendRequest;
use h2::{RecvStream, SendStream};
use hyper::Request;
use hyper::body::Bytes;
use hyper::header::{CONTENT_TYPE, TE};
use prost::Message;
use std::net::SocketAddr;
use tokio::net::TcpStream;

/// A flag for compression and a length of 32 bits precede each message.
const PREFIX_BYTES: usize = 5;

pub struct Channel(SendRequest<Bytes>);

impl Channel {
    pub async fn connect(address: SocketAddr) -> Result<Self> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let (sender, connection) = h2::client::handshake(stream).await?;
        // An error shows in the next response.
        tokio::spawn(connection);
        Ok(Channel(sender))
    }

    /// Calls a method that has one reply.
    pub async fn call<R: Message + Default>(&mut self, method: &str, request: &impl Message) -> Result<R> {
        let mut replies = self.start(method, request, true).await?;
        let reply = replies.next().await?.with_context(|| format!("{method} has sent no reply"))?;
        // Dropping the stream before its trailers would reset it, which costs the server time.
        ensure!(replies.next().await?.is_none(), "{method} has sent two replies");
        Ok(R::decode(&reply[..])?)
    }

    /// Calls a method that streams in both directions.
    pub async fn stream(&mut self, method: &str, request: &impl Message) -> Result<Replies> {
        self.start(method, request, false).await
    }

    async fn start(&mut self, method: &str, request: &impl Message, is_last: bool) -> Result<Replies> {
        let mut frame = vec![0];
        frame.extend(u32::try_from(request.encoded_len())?.to_be_bytes());
        request.encode(&mut frame)?;
        let head = Request::post(format!("http://bench/{method}"));
        let head = head.header(CONTENT_TYPE, "application/grpc").header(TE, "trailers").body(())?;
        std::future::poll_fn(|context| self.0.poll_ready(context)).await?;
        let (response, mut requests) = self.0.send_request(head, false)?;
        requests.send_data(frame.into(), is_last)?;
        let response = response.await?;
        if let Some(error) = response.headers().get("grpc-message") {
            bail!("{method}: {error:?}");
        }
        Ok(Replies { body: response.into_body(), received: Vec::new(), _requests: requests })
    }
}

/// The messages that the server sends for one call.
pub struct Replies {
    body: RecvStream,
    received: Vec<u8>,
    _requests: SendStream<Bytes>,
}

impl Replies {
    /// The next encoded message, or `None` once the call has succeeded.
    pub async fn next(&mut self) -> Result<Option<Vec<u8>>> {
        loop {
            if let Some(&[_, length @ ..]) = self.received.first_chunk::<PREFIX_BYTES>() {
                let end = PREFIX_BYTES + u32::from_be_bytes(length) as usize;
                if self.received.len() >= end {
                    return Ok(Some(self.received.drain(..end).skip(PREFIX_BYTES).collect()));
                }
            }
            let Some(data) = self.body.data().await.transpose()? else {
                let trailers = self.body.trailers().await?.unwrap_or_default();
                let is_ok = trailers.get("grpc-status").is_some_and(|status| status == "0");
                ensure!(is_ok, "a gRPC call has failed: {trailers:?}");
                return Ok(None);
            };
            self.body.flow_control().release_capacity(data.len())?;
            self.received.extend_from_slice(&data);
        }
    }
}
