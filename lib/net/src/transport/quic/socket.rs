//! A UDP socket that gives quinn one small datagram in each buffer.
//!
//! quinn copies each buffer that it receives into one allocation, and a frame that waits to be read keeps
//! that whole allocation. A buffer may hold a datagram of 60 kB, or a batch of datagrams that Linux has
//! joined (generic receive offload, GRO). So a stranger could put one byte of a stream behind 60 kB that
//! belong to no connection, and hold all of it for 35 bytes of its [budget](super::budget).

use chinwag_os::lock;
use quinn::udp::{RecvMeta, Transmit};
use quinn::{AsyncUdpSocket, UdpPoller};
use std::io::{self, IoSliceMut};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};

/// The most that the system returns at once: the largest datagram, or a batch of that size.
const BATCH_BYTES_MAX: usize = 64 * 1024;

#[derive(Debug)]
pub(super) struct UnbatchedSocket {
    socket: Arc<dyn AsyncUdpSocket>,
    batch: Mutex<Batch>,
}

/// The datagrams of the last read. They have one sender, and all but the last have `meta.stride` bytes.
#[derive(Debug)]
struct Batch {
    bytes: Vec<u8>,
    meta: RecvMeta,
    /// The offset of the first datagram that quinn doesn't have yet.
    next: usize,
}

impl Batch {
    fn is_empty(&self) -> bool {
        self.next >= self.meta.len
    }

    fn poll_refill(&mut self, cx: &mut Context<'_>, socket: &dyn AsyncUdpSocket) -> Poll<io::Result<()>> {
        let mut meta = [RecvMeta::default()];
        ready!(socket.poll_recv(cx, &mut [IoSliceMut::new(&mut self.bytes)], &mut meta))?;
        [self.meta] = meta;
        self.next = 0;
        Poll::Ready(Ok(()))
    }

    /// Moves the next datagram to `buffer`. One that doesn't fit is replaced by an empty one.
    fn take(&mut self, buffer: &mut [u8]) -> RecvMeta {
        let end = self.meta.len.min(self.next + self.meta.stride);
        let datagram = &self.bytes[self.next..end];
        self.next = end;

        let len = if datagram.len() <= buffer.len() { datagram.len() } else { 0 };
        buffer[..len].copy_from_slice(&datagram[..len]);
        RecvMeta { len, stride: len, ..self.meta }
    }
}

impl UnbatchedSocket {
    pub(super) fn new(socket: Arc<dyn AsyncUdpSocket>) -> Self {
        let batch = Batch { bytes: vec![0; BATCH_BYTES_MAX], meta: RecvMeta::default(), next: 0 };
        UnbatchedSocket { socket, batch: Mutex::new(batch) }
    }
}

impl AsyncUdpSocket for UnbatchedSocket {
    fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        metas: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        let mut batch = lock(&self.batch);
        if batch.is_empty() {
            ready!(batch.poll_refill(cx, &*self.socket))?;
        }

        let mut filled = 0;
        while filled < buffers.len() && !batch.is_empty() {
            metas[filled] = batch.take(&mut buffers[filled]);
            filled += 1;
        }
        Poll::Ready(Ok(filled))
    }

    /// So each of quinn's buffers has 1,472 bytes, the largest datagram that it allows its peers.
    fn max_receive_segments(&self) -> usize {
        1
    }

    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        self.socket.clone().create_io_poller()
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        self.socket.try_send(transmit)
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }

    fn max_transmit_segments(&self) -> usize {
        self.socket.max_transmit_segments()
    }

    fn may_fragment(&self) -> bool {
        self.socket.may_fragment()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quinn::{Runtime, TokioRuntime};
    use std::future::poll_fn;
    use std::net::UdpSocket;

    fn bind() -> Arc<dyn AsyncUdpSocket> {
        TokioRuntime.wrap_udp_socket(UdpSocket::bind("127.0.0.1:0").unwrap()).unwrap()
    }

    /// Sends `bytes` as datagrams of `segment_bytes`, in batches if the system can.
    async fn send(to: &UnbatchedSocket, bytes: &[u8], segment_bytes: usize) {
        let sender = bind();
        let mut writable = sender.clone().create_io_poller();
        poll_fn(|cx| writable.as_mut().poll_writable(cx)).await.unwrap();
        let destination = to.local_addr().unwrap();
        for contents in bytes.chunks(segment_bytes * sender.max_transmit_segments()) {
            let segment_size = (contents.len() > segment_bytes).then_some(segment_bytes);
            sender
                .try_send(&Transmit { destination, ecn: None, contents, segment_size, src_ip: None })
                .unwrap();
        }
    }

    /// Receives `count` datagrams, into two buffers of 1,472 bytes at a time.
    async fn receive(socket: &UnbatchedSocket, count: usize) -> Vec<Vec<u8>> {
        let mut datagrams = Vec::new();
        while datagrams.len() < count {
            let mut memory = [[0; 1_472]; 2];
            let mut buffers = memory.each_mut().map(|buffer| IoSliceMut::new(buffer));
            let mut metas = [RecvMeta::default(); 2];
            let filled = poll_fn(|cx| socket.poll_recv(cx, &mut buffers, &mut metas)).await.unwrap();
            datagrams.extend((0..filled).map(|n| buffers[n][..metas[n].len].to_vec()));
        }
        datagrams
    }

    #[tokio::test]
    async fn each_datagram_of_a_batch_gets_its_own_buffer() {
        let socket = UnbatchedSocket::new(bind());
        let datagrams = [vec![1; 500], vec![2; 500], vec![3; 500], vec![4; 500], vec![5; 35]];
        send(&socket, &datagrams.concat(), 500).await;
        assert_eq!(receive(&socket, datagrams.len()).await, datagrams);
    }

    #[tokio::test]
    async fn a_datagram_that_is_too_large_is_dropped() {
        let socket = UnbatchedSocket::new(bind());
        for len in [1_473, 1_472] {
            send(&socket, &vec![7; len], len).await;
        }
        assert_eq!(receive(&socket, 2).await, [vec![], vec![7; 1_472]]);
    }
}
