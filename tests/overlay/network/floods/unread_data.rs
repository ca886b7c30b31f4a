//! A flood of complete handshakes with a stranger's own key, each followed by data that no task reads.

use chinwag_base::Address;
use chinwag_base::address::Transport as Kind;
use futures::future::{BoxFuture, join_all};
use futures::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, FutureExt};
use libp2p::core::Endpoint;
use libp2p::core::muxing::StreamMuxerExt;
use libp2p::core::transport::{DialOpts, PortUse};
use libp2p::core::upgrade::OutboundConnectionUpgrade;
use libp2p::{Transport, identity, noise, quic, tcp};
use std::error::Error;
use std::future::poll_fn;
use std::sync::LazyLock;
use std::time::Duration;
use tokio::task::JoinSet;

pub(super) const CONNECTIONS_PER_SECOND: u32 = 20;
/// The streams of each connection besides the first. A daemon allows this many before admission.
const STREAMS: u32 = 3;
/// The bytes that Yamux allows on a new stream.
const YAMUX_WINDOW_BYTES: usize = 256 * 1024;

/// Sends data on a connection until the daemon closes that.
type Sender = BoxFuture<'static, ()>;
type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// Opens connections until `goes_on` is false. Returns the number of those that have completed their
/// handshake and have ended.
pub(super) fn send(to: Address, goes_on: impl Fn() -> bool) -> u64 {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let mut connections = JoinSet::new();
        let mut ticks = tokio::time::interval(Duration::from_secs(1) / CONNECTIONS_PER_SECOND);
        while goes_on() {
            ticks.tick().await;
            connections.spawn(async move {
                let connected = match to.transport {
                    Kind::Quic => connect_by_quic(to).await,
                    Kind::Tcp => connect_by_tcp(to).await,
                };
                let Ok(sender) = connected else { return 0 };
                sender.await;
                1
            });
        }
        std::iter::from_fn(|| connections.try_join_next()).map(|ended| ended.unwrap()).sum()
    })
}

async fn connect_by_quic(to: Address) -> Result<Sender> {
    let mut transport =
        quic::tokio::Transport::new(quic::Config::new(&identity::Keypair::generate_ed25519()));
    let opts = DialOpts { role: Endpoint::Dialer, port_use: PortUse::New };
    let (_, mut connection) = transport.dial(to.to_string().parse()?, opts)?.await?;

    // One byte keeps the daemon waiting for the rest of a hello.
    let mut first = poll_fn(|cx| connection.poll_outbound_unpin(cx)).await?;
    first.write_all(&[0]).await?;
    let mut others = Vec::new();
    for _ in 0..STREAMS {
        others.push(poll_fn(|cx| connection.poll_outbound_unpin(cx)).await?);
    }

    let fill = async |mut stream: quic::Stream| while stream.write_all(&[0; 16 * 1024]).await.is_ok() {};
    Ok(async move {
        join_all(others.into_iter().map(fill)).await;
        drop(first);
    }
    .boxed())
}

/// This writes Yamux's frames itself, because libp2p would send them too slowly.
async fn connect_by_tcp(to: Address) -> Result<Sender> {
    static FRAMES: LazyLock<Vec<u8>> = LazyLock::new(tiny_frames);

    let mut tcp = tcp::tokio::TcpStream(tokio::net::TcpStream::connect(to.socket).await?);
    select_protocol(&mut tcp, "/noise").await?;
    let noise = noise::Config::new(&identity::Keypair::generate_ed25519())?;
    let (_, mut stream) = noise.upgrade_outbound(tcp, "/noise").await?;
    select_protocol(&mut stream, "/yamux/1.0.0").await?;

    Ok(async move {
        let _closed = stream.write_all(&FRAMES).await;
        let _closed = stream.read_to_end(&mut Vec::new()).await;
    }
    .boxed())
}

/// Proposes a protocol by multistream-select, and reads the same messages as the answer.
async fn select_protocol(stream: &mut (impl AsyncRead + AsyncWrite + Unpin), name: &str) -> Result<()> {
    let message = |text: &str| [&[text.len() as u8 + 1], text.as_bytes(), b"\n"].concat();
    let mut messages = [message("/multistream/1.0.0"), message(name)].concat();
    stream.write_all(&messages).await?;
    stream.flush().await?;
    Ok(stream.read_exact(&mut messages).await?)
}

/// Frames that begin a hello, and then fill other streams byte by byte, which costs their receiver most.
fn tiny_frames() -> Vec<u8> {
    const OPENS_STREAM: u16 = 1;
    let frame = |stream: u32, flags: u16| {
        let version_and_type = [0, 0];
        [&version_and_type[..], &flags.to_be_bytes(), &stream.to_be_bytes(), &1_u32.to_be_bytes(), &[0]]
            .concat()
    };

    // The dialler's streams have odd numbers.
    let mut frames = frame(1, OPENS_STREAM);
    for stream in (1..=STREAMS).map(|n| 2 * n + 1) {
        frames.extend(frame(stream, OPENS_STREAM));
        frames.extend(frame(stream, 0).repeat(YAMUX_WINDOW_BYTES - 1));
    }
    frames
}
