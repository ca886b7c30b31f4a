//! A flood of complete handshakes with a stranger's own key, each followed by data that no task reads.

use chinwag_base::Address;
use chinwag_base::address::Transport as Kind;
use futures::AsyncWriteExt;
use futures::future::try_join_all;
use libp2p::core::Endpoint;
use libp2p::core::muxing::{StreamMuxerBox, StreamMuxerExt, SubstreamBox};
use libp2p::core::transport::{Boxed, DialOpts, PortUse};
use libp2p::core::upgrade::Version;
use libp2p::{Multiaddr, PeerId, Transport, identity, noise, quic, tcp, yamux};
use std::future::{pending, poll_fn};
use std::io;
use std::time::Duration;
use tokio::task::JoinSet;

pub(super) const CONNECTIONS_PER_SECOND: u32 = 20;
/// The streams of each connection besides the first. A daemon allows this many before admission.
const STREAMS: usize = 3;

/// Opens connections until `goes_on` is false, and returns the number of completed handshakes.
/// Over TCP each frame has one byte, which costs its receiver most.
pub(super) fn send(to: Address, goes_on: impl Fn() -> bool) -> u64 {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let address: Multiaddr = to.to_string().parse().unwrap();
    let frame_bytes = if to.transport == Kind::Tcp { 1 } else { 16 * 1024 };

    runtime.block_on(async {
        let mut connections = JoinSet::new();
        let mut ticks = tokio::time::interval(Duration::from_secs(1) / CONNECTIONS_PER_SECOND);
        while goes_on() {
            ticks.tick().await;
            let opts = DialOpts { role: Endpoint::Dialer, port_use: PortUse::New };
            let dial = new_stranger(to.transport).dial(address.clone(), opts).unwrap();
            connections.spawn(async move {
                let Ok((_, muxer)) = dial.await else { return 0 };
                let _closed = fill_streams(muxer, frame_bytes).await;
                1
            });
        }
        std::iter::from_fn(|| connections.try_join_next()).map(Result::unwrap).sum()
    })
}

fn new_stranger(transport: Kind) -> Boxed<(PeerId, StreamMuxerBox)> {
    let keypair = identity::Keypair::generate_ed25519();
    match transport {
        Kind::Tcp => tcp::tokio::Transport::default()
            .upgrade(Version::V1)
            .authenticate(noise::Config::new(&keypair).unwrap())
            .multiplex(yamux::Config::default())
            .boxed(),
        Kind::Quic => quic::tokio::Transport::new(quic::Config::new(&keypair))
            .map(|(peer, connection), _| (peer, StreamMuxerBox::new(connection)))
            .boxed(),
    }
}

/// Keeps the daemon waiting on the first stream, and writes to the others until the connection ends.
async fn fill_streams(mut muxer: StreamMuxerBox, frame_bytes: usize) -> io::Result<()> {
    let mut first = poll_fn(|cx| muxer.poll_outbound_unpin(cx)).await?;
    let mut others = Vec::new();
    for _ in 0..STREAMS {
        others.push(poll_fn(|cx| muxer.poll_outbound_unpin(cx)).await?);
    }

    let frame = vec![0; frame_bytes];
    let fill = async {
        first.write_all(&[0]).await?;
        let fill_one = async |mut stream: SubstreamBox| -> io::Result<()> {
            loop {
                stream.write_all(&frame).await?;
            }
        };
        // The gateway drops a stream that has no valid protocol.
        let _dropped = try_join_all(others.into_iter().map(fill_one)).await;
        pending().await
    };
    let drive = async {
        let mut inbound = Vec::new();
        loop {
            inbound.push(poll_fn(|cx| muxer.poll_inbound_unpin(cx)).await?);
        }
    };
    tokio::select! {
        ended = fill => ended,
        ended = drive => ended,
    }
}
