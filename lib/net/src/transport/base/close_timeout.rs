//! A connection that closes in bounded time.
//!
//! Yamux writes all pending data before it closes. On a TCP connection whose other end is gone, this blocks
//! until the kernel gives up, minutes later. The driver must learn of the disconnect much sooner.

use crate::transport::CLOSE_MS_MAX;
use libp2p::core::muxing::{StreamMuxer, StreamMuxerBox, StreamMuxerEvent, StreamMuxerExt, SubstreamBox};
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::time::{Sleep, sleep};

/// Wraps a connection so that closing it takes at most `CLOSE_MS_MAX`.
pub(in crate::transport) struct CloseTimeout {
    inner: StreamMuxerBox,
    closing: Option<Pin<Box<Sleep>>>,
}

impl CloseTimeout {
    pub(in crate::transport) fn wrap(inner: StreamMuxerBox) -> StreamMuxerBox {
        StreamMuxerBox::new(CloseTimeout { inner, closing: None })
    }
}

impl StreamMuxer for CloseTimeout {
    type Substream = SubstreamBox;
    type Error = io::Error;

    fn poll_inbound(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<SubstreamBox>> {
        self.inner.poll_inbound_unpin(cx)
    }

    fn poll_outbound(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<SubstreamBox>> {
        self.inner.poll_outbound_unpin(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if let Poll::Ready(result) = self.inner.poll_close_unpin(cx) {
            return Poll::Ready(result);
        }
        let closing =
            self.closing.get_or_insert_with(|| Box::pin(sleep(Duration::from_millis(CLOSE_MS_MAX))));
        closing.as_mut().poll(cx).map(Ok)
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<StreamMuxerEvent>> {
        self.inner.poll_unpin(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::poll_fn;
    use tokio::time::{Instant, timeout};

    /// A connection to a machine that has lost its power.
    struct StuckMuxer;

    impl StreamMuxer for StuckMuxer {
        type Substream = SubstreamBox;
        type Error = io::Error;

        fn poll_inbound(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<SubstreamBox>> {
            Poll::Pending
        }
        fn poll_outbound(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<SubstreamBox>> {
            Poll::Pending
        }
        fn poll_close(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Pending
        }
        fn poll(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<StreamMuxerEvent>> {
            Poll::Pending
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_stuck_connection_closes_after_the_timeout() {
        let mut muxer = CloseTimeout::wrap(StreamMuxerBox::new(StuckMuxer));
        let start_time = Instant::now();
        let closing = poll_fn(|cx| muxer.poll_close_unpin(cx));
        timeout(Duration::from_secs(60), closing).await.expect("it closes").unwrap();
        assert!(start_time.elapsed() >= Duration::from_millis(CLOSE_MS_MAX));
    }
}
