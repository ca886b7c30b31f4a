//! Relay streams: the two substreams that form a circuit, see [`relay`](super).

use futures::{AsyncRead, AsyncWrite};
use libp2p::Stream;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::sync::OwnedSemaphorePermit;

/// The half of a circuit that a relay stream forms.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(clippy::enum_variant_names, reason = "the prefix is the stream's direction")]
pub(in crate::transport) enum RelayStreamKind {
    /// From the dialler to the relay.
    ToRelay,
    /// From the relay to the target.
    ToTarget,
    /// From a relay server to an inviter, for a [guest](crate::transport::admission).
    ToInviter,
}

/// A substream that counts towards its connection's limit of circuits until it is dropped.
pub(in crate::transport) struct RelayStream {
    stream: Stream,
    _permit: OwnedSemaphorePermit,
}

impl RelayStream {
    pub(in crate::transport) fn new(stream: Stream, permit: OwnedSemaphorePermit) -> Self {
        RelayStream { stream, _permit: permit }
    }
}

impl AsyncRead for RelayStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut [u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_read(cx, into)
    }
}

impl AsyncWrite for RelayStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_close(cx)
    }
}
