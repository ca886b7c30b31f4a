//! Yamux, the multiplexer of TCP connections and circuits.
//!
//! ```text
//! Yamux ── Metered (the budget before admission) ── Throttled (backpressure) ── Noise
//! ```
//!
//! Yamux reads all frames of all streams into memory, whether or not a task reads those streams. Its limits
//! are fixed for a connection's life, so the [budget](crate::transport::admission::budget) is enforced on the bytes below it.

use super::backpressure::Throttled;
use crate::transport::admission::budget::{Budget, OverBudget, Unadmitted};
use futures::future::BoxFuture;
use futures::{AsyncRead, AsyncWrite, FutureExt};
use libp2p::core::UpgradeInfo;
use libp2p::core::muxing::StreamMuxerBox;
use libp2p::core::upgrade::{InboundConnectionUpgrade, OutboundConnectionUpgrade};
use libp2p::yamux;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};

/// The upgrade from an encrypted stream to an [`Unadmitted`] connection.
#[derive(Clone)]
pub(in crate::transport) struct Multiplexer {
    yamux: yamux::Config,
    budget_bytes: u64,
}

impl Multiplexer {
    /// `streams_max` counts the substreams of both ends together.
    pub(in crate::transport) fn new(streams_max: usize, budget_bytes: u64) -> Self {
        let mut yamux = yamux::Config::default();
        yamux.set_max_num_streams(streams_max);
        Multiplexer { yamux, budget_bytes }
    }
}

impl UpgradeInfo for Multiplexer {
    type Info = <yamux::Config as UpgradeInfo>::Info;
    type InfoIter = <yamux::Config as UpgradeInfo>::InfoIter;

    fn protocol_info(&self) -> Self::InfoIter {
        self.yamux.protocol_info()
    }
}

impl<S: AsyncRead + AsyncWrite + Send + Unpin + 'static> InboundConnectionUpgrade<S> for Multiplexer {
    type Output = Unadmitted;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Unadmitted>>;

    fn upgrade_inbound(self, stream: S, info: Self::Info) -> Self::Future {
        let (stream, budget) = Metered::new(Throttled::new(stream), self.budget_bytes);
        let upgrade = self.yamux.upgrade_inbound(stream, info);
        async { Ok(Unadmitted::new(StreamMuxerBox::new(upgrade.await?), budget)) }.boxed()
    }
}

impl<S: AsyncRead + AsyncWrite + Send + Unpin + 'static> OutboundConnectionUpgrade<S> for Multiplexer {
    type Output = Unadmitted;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Unadmitted>>;

    fn upgrade_outbound(self, stream: S, info: Self::Info) -> Self::Future {
        let (stream, budget) = Metered::new(Throttled::new(stream), self.budget_bytes);
        let upgrade = self.yamux.upgrade_outbound(stream, info);
        async { Ok(Unadmitted::new(StreamMuxerBox::new(upgrade.await?), budget)) }.boxed()
    }
}

/// The bytes that a [`Metered`] stream has read, and its limit.
struct ReadBudget {
    bytes_read: AtomicU64,
    bytes_max: AtomicU64,
}

impl Budget for Arc<ReadBudget> {
    fn is_exceeded(&self) -> bool {
        self.bytes_read.load(Ordering::Relaxed) > self.bytes_max.load(Ordering::Relaxed)
    }

    fn lift(self: Box<Self>) {
        self.bytes_max.store(u64::MAX, Ordering::Relaxed);
    }
}

/// A stream whose reads fail beyond its budget.
struct Metered<S> {
    stream: S,
    budget: Arc<ReadBudget>,
}

impl<S> Metered<S> {
    fn new(stream: S, bytes_max: u64) -> (Self, Arc<ReadBudget>) {
        let budget = Arc::new(ReadBudget { bytes_read: 0.into(), bytes_max: bytes_max.into() });
        (Metered { stream, budget: budget.clone() }, budget)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Metered<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut [u8]) -> Poll<io::Result<usize>> {
        let len = ready!(Pin::new(&mut self.stream).poll_read(cx, into))?;
        self.budget.bytes_read.fetch_add(len as u64, Ordering::Relaxed);
        if self.budget.is_exceeded() {
            return Poll::Ready(Err(io::Error::other(OverBudget)));
        }
        Poll::Ready(Ok(len))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Metered<S> {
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

#[cfg(test)]
mod tests {
    use super::*;
    use futures::AsyncReadExt as _;
    use futures::io::repeat;

    #[tokio::test]
    async fn a_stream_fails_at_the_first_byte_beyond_its_budget() {
        let (mut stream, budget) = Metered::new(repeat(0), 100);
        stream.read_exact(&mut [0; 100]).await.unwrap();
        assert!(!budget.is_exceeded());
        assert!(stream.read(&mut [0]).await.is_err());
        assert!(budget.is_exceeded());
    }

    #[tokio::test]
    async fn a_lifted_budget_limits_nothing() {
        let (mut stream, budget) = Metered::new(repeat(0), 100);
        stream.read_exact(&mut [0; 100]).await.unwrap();
        Box::new(budget).lift();
        stream.read_exact(&mut [0; 10_000]).await.unwrap();
    }
}
