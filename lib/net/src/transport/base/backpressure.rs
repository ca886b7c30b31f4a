//! Keeps the buffers below the multiplexer short, so that a ping waits behind few bytes of a chunk.
//!
//! Yamux sends its streams' frames in turn, 16 KiB at a time. But below it everything is one queue: Noise
//! holds 192 KiB and the kernel megabytes, which a slow link needs many seconds for.
//! Here both accept more only when they have passed on what they have.

use futures::{AsyncRead, AsyncWrite};
use libp2p::tcp::tokio::TcpStream;
use socket2::SockRef;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

/// The bytes that may wait in the kernel: half a millisecond at 1 Gbit/s,
/// and a quarter of a second at 2 Mbit/s.
const UNSENT_BYTES_MAX: u32 = 64 * 1024;

pub(in crate::transport) fn limit_unsent_bytes(stream: &TcpStream) {
    // Loopback has no slow link. And without the limit a connection still works.
    if stream.0.peer_addr().is_ok_and(|peer| !peer.ip().is_loopback()) {
        let _unsupported = chinwag_os::net::limit_unsent_bytes(SockRef::from(&stream.0), UNSENT_BYTES_MAX);
    }
}

/// A stream that accepts no bytes while a flush is unfinished. Yamux flushes after each frame.
pub(in crate::transport) struct Throttled<S> {
    stream: S,
    is_flushing: bool,
}

impl<S> Throttled<S> {
    pub(in crate::transport) fn new(stream: S) -> Self {
        Throttled { stream, is_flushing: false }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Throttled<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut [u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_read(cx, into)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Throttled<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if self.is_flushing {
            ready!(self.as_mut().poll_flush(cx))?;
        }
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.stream).poll_flush(cx);
        self.is_flushing = flushed.is_pending();
        flushed
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_close(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::{AsyncWriteExt as _, FutureExt as _};

    #[tokio::test]
    async fn a_buffer_gets_no_bytes_while_its_socket_is_full() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let socket = TcpStream(tokio::net::TcpStream::connect(listener.local_addr().unwrap()).await.unwrap());
        let buffer = futures::io::BufWriter::with_capacity(1 << 20, socket);
        let mut stream = Throttled::new(buffer);
        // The listener reads nothing.
        while !stream.is_flushing {
            stream.write_all(&[0; 16 * 1024]).await.unwrap();
            let _pending = stream.flush().now_or_never();
        }
        assert!(stream.write(&[0]).now_or_never().is_none());
    }
}
