//! The DNS server of `--dns`: the catalog under Consul's names, on UDP and TCP (RFC 1035, RFC 7766).
//!
//! It is authoritative for the zone `consul.`, and never recurses. `message` decodes and encodes, `zone`
//! finds the records, and this file has the sockets.

mod message;
pub(crate) mod sample;
#[cfg(test)]
mod tests;
mod zone;

pub(crate) use message::Transport;

use crate::engine::{State, Supervisor};
use crate::ops;
use chinwag_api::Catalog;
use chinwag_base::limits::{DNS_CONNECTIONS_MAX, DNS_DATAGRAM_BYTES_MAX, DNS_IDLE_MS_MAX};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use message::Query;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, UdpSocket};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// For port 0: how many free TCP ports are tried, until one is free for UDP too.
const BIND_ATTEMPTS: usize = 16;
/// Delay after a failed `accept`, which usually means that too many files are open.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(500);

/// The server of a daemon that is starting. It answers SERVFAIL, so that a client asks its next server
/// without a timeout.
pub(crate) struct DnsServer {
    sockets: Arc<Sockets>,
    starting: JoinSet<()>,
}

impl DnsServer {
    /// Binds the address for UDP and TCP.
    ///
    /// # Errors
    /// If the port is taken or privileged, or this machine lacks the IP address.
    pub(crate) async fn bind(address: SocketAddr) -> io::Result<Self> {
        let mut attempts = if address.port() == 0 { BIND_ATTEMPTS } else { 1 };
        let sockets = loop {
            attempts -= 1;
            match Sockets::bind(address).await {
                Err(_) if attempts > 0 => {}
                result => break Arc::new(result?),
            }
        };
        let mut starting = JoinSet::new();
        starting.spawn(sockets.clone().serve(None));
        Ok(DnsServer { sockets, starting })
    }

    /// Serves the started daemon in one of its `tasks`.
    pub(crate) async fn serve(mut self, state: &Arc<State>, tasks: &Supervisor) {
        self.starting.shutdown().await;
        let _ = state.dns_address().set(self.sockets.address);
        let sockets = self.sockets;
        let state = state.clone();
        tasks.spawn_restarting("dns", move || sockets.clone().serve(Some(state.clone())));
    }
}

/// A UDP socket and a TCP listener on the same port.
struct Sockets {
    udp: UdpSocket,
    tcp: TcpListener,
    address: SocketAddr,
}

impl Sockets {
    async fn bind(address: SocketAddr) -> io::Result<Self> {
        let tcp = TcpListener::bind(address).await?;
        let address = tcp.local_addr()?;
        Ok(Sockets { udp: UdpSocket::bind(address).await?, tcp, address })
    }

    /// Answers queries until the future is dropped, which closes its connections.
    async fn serve(self: Arc<Self>, state: Option<Arc<State>>) {
        tokio::join!(self.serve_udp(state.as_deref()), self.serve_tcp(state.as_deref()));
    }

    async fn serve_udp(&self, state: Option<&State>) {
        let mut buffer = vec![0; usize::from(DNS_DATAGRAM_BYTES_MAX)];
        loop {
            // An error concerns one datagram: Windows reports here that it was too long,
            // or that an earlier reply was lost.
            let Ok((length, client)) = self.udp.recv_from(&mut buffer).await else { continue };
            if let Some(reply) = reply_from_state(&buffer[..length], Transport::Udp, state).await
                && let Err(error) = self.udp.send_to(&reply, client).await
            {
                tracing::debug!(target: "chinwag::daemon", %client, %error, "cannot send a DNS reply");
            }
        }
    }

    async fn serve_tcp(&self, state: Option<&State>) {
        let mut connections = FuturesUnordered::new();
        loop {
            tokio::select! {
                Some(()) = connections.next() => {}
                // Further clients wait in the listener's backlog.
                accepted = self.tcp.accept(), if connections.len() < DNS_CONNECTIONS_MAX => match accepted {
                    Ok((stream, _)) => connections.push(serve_connection(stream, state)),
                    Err(error) => {
                        tracing::debug!(target: "chinwag::daemon", %error, "cannot accept a DNS client");
                        sleep(ACCEPT_RETRY_DELAY).await;
                    }
                },
            }
        }
    }
}

/// Answers the queries of one connection in order, until it closes, stalls or sends something else.
async fn serve_connection(mut stream: impl AsyncRead + AsyncWrite + Unpin, state: Option<&State>) {
    let idle = Duration::from_millis(DNS_IDLE_MS_MAX);
    while let Ok(Some(())) = timeout(idle, exchange(&mut stream, state)).await {}
}

/// Reads one query and writes its reply, each after its length in two bytes.
/// `None` if the connection is to be closed.
async fn exchange(stream: &mut (impl AsyncRead + AsyncWrite + Unpin), state: Option<&State>) -> Option<()> {
    let length = stream.read_u16().await.ok().filter(|length| *length <= DNS_DATAGRAM_BYTES_MAX)?;
    let mut query = vec![0; usize::from(length)];
    stream.read_exact(&mut query).await.ok()?;
    let reply = reply_from_state(&query, Transport::Tcp, state).await?;
    let framed = [&u16::try_from(reply.len()).ok()?.to_be_bytes()[..], &reply[..]].concat();
    stream.write_all(&framed).await.ok()
}

async fn reply_from_state(bytes: &[u8], transport: Transport, state: Option<&State>) -> Option<Vec<u8>> {
    let Some(state) = state else { return reply(bytes, transport, None) };
    let prepare = async {
        let query = bytes.to_vec();
        let catalog = ops::services::catalog::settled(state).await.ok();
        Ok(move || reply(&query, transport, catalog.as_deref()))
    };
    state.locks().dns_reply.run(prepare).await.ok()?
}

/// The reply to any bytes; `None` if they aren't a query.
/// Without a catalog, each name in the zone is SERVFAIL.
pub(crate) fn reply(bytes: &[u8], transport: Transport, catalog: Option<&Catalog>) -> Option<Vec<u8>> {
    match Query::decode(bytes) {
        Ok(query) => Some(query.encode_reply(zone::answer(&query, catalog), transport)),
        Err(code) => message::encode_error(bytes, code),
    }
}
