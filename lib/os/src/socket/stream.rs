use super::imp::runtime as imp;
use crate::User;
use std::io::{self, IoSlice};
use std::path::Path;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

#[derive(Debug)]
pub struct LocalListener(imp::Listener);

impl LocalListener {
    /// Listens at `path`, and makes the socket private. Fails if `path` exists.
    /// Panics outside a tokio runtime.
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
    /// Connects to the listener at `path`. On Windows this waits while the listener accepts no connections,
    /// so set a timeout.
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
        assert!(LocalListener::bind(&path).is_err(), "the path is taken");
    }

    #[tokio::test]
    async fn concurrent_clients_each_read_a_whole_reply() {
        const CLIENTS: usize = 20;
        const REPLY: &[u8] = &[7; 200_000];
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("api.sock");
        let listener = LocalListener::bind(&path).unwrap();
        let mut clients = tokio::task::JoinSet::new();
        for path in std::iter::repeat_n(path, CLIENTS) {
            clients.spawn(async move {
                let mut reply = Vec::new();
                LocalStream::connect(&path).await.unwrap().read_to_end(&mut reply).await.unwrap()
            });
        }
        for _ in 0..CLIENTS {
            listener.accept().await.unwrap().write_all(REPLY).await.unwrap();
        }
        assert_eq!(clients.join_all().await, [REPLY.len(); CLIENTS]);
    }

    #[tokio::test]
    async fn a_closed_listener_refuses_while_a_connection_remains() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("api.sock");
        assert_eq!(LocalStream::connect(&path).await.unwrap_err().kind(), io::ErrorKind::NotFound);
        let listener = LocalListener::bind(&path).unwrap();
        let _ends = (LocalStream::connect(&path).await.unwrap(), listener.accept().await.unwrap());
        drop(listener);
        // A child that another test is starting has a copy of the listener until it runs its program.
        while is_listening(&path) {
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
        assert_eq!(LocalStream::connect(&path).await.unwrap_err().kind(), io::ErrorKind::ConnectionRefused);
    }
}
