use super::imp::runtime as imp;
use crate::User;
use std::io::{self, IoSlice};
use std::path::Path;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A listening local socket.
#[derive(Debug)]
pub struct LocalListener(imp::Listener);

impl LocalListener {
    /// Listens at `path`, and makes the socket private. Fails if `path` exists. Panics outside a tokio runtime.
    pub fn bind(path: &Path) -> io::Result<Self> {
        imp::bind(path).map(LocalListener)
    }

    /// Accepts the next connection. Cancel safe.
    pub async fn accept(&self) -> io::Result<LocalStream> {
        imp::accept(&self.0).await.map(LocalStream)
    }
}

/// A connection to or from a [`LocalListener`].
#[derive(Debug)]
pub struct LocalStream(imp::Stream);

impl LocalStream {
    /// Connects to the listener at `path`.
    pub async fn connect(path: &Path) -> io::Result<Self> {
        imp::connect(path).await.map(LocalStream)
    }

    /// The user of the process at the other end, as the kernel reports it.
    pub fn peer_user(&self) -> io::Result<User> {
        imp::peer_user(&self.0)
    }
}

impl AsyncRead for LocalStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buf)
    }
}

impl AsyncWrite for LocalStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.0.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::socket::is_listening;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    #[tokio::test]
    async fn a_stream_carries_bytes_and_identifies_its_peer() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("api.sock");
        assert!(!is_listening(&path));
        let listener = LocalListener::bind(&path).unwrap();
        let mut client = LocalStream::connect(&path).await.unwrap();
        let mut server = listener.accept().await.unwrap();
        client.write_u8(7).await.unwrap();
        assert_eq!(server.read_u8().await.unwrap(), 7);
        assert_eq!(server.peer_user().unwrap(), User::current());
        assert!(is_listening(&path));
    }
}
