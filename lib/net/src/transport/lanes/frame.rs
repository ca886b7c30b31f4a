//! Frames on a lane: four bytes of length, big-endian, and that many bytes. A length of zero is a goodbye: no
//! frame follows on this lane. On a retired (replaced) connection a second goodbye confirms that all frames
//! of the other end have arrived. A frame of the probe lane that begins with a zero is a signal of the send
//! window (`window.rs`).

use crate::transport::DisconnectReason;
use crate::transport::base::innermost_io_error;
use chinwag_base::Lane;
use futures::{AsyncRead, AsyncWrite, TryStreamExt, stream};
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

const LENGTH_PREFIX_BYTES: usize = 4;
/// Small frames are written in one batch of at most this size.
const BATCH_BYTES: usize = 16 * 1024;

/// Texts for [`DisconnectReason::Misbehaved`].
pub(in crate::transport) const TRUNCATED: &str = "a frame was cut short";
const TOO_LONG: &str = "it announced a frame above its lane's limit";

pub(in crate::transport) struct Reader {
    lane: Lane,
    head: [u8; LENGTH_PREFIX_BYTES],
    body: Vec<u8>,
    /// The bytes of the current frame that have been read, counting both head and body.
    read: usize,
    /// The bytes of all frames that have been read.
    total_bytes: u64,
}

impl Reader {
    pub(in crate::transport) fn new(lane: Lane) -> Self {
        Reader { lane, head: [0; LENGTH_PREFIX_BYTES], body: Vec::new(), read: 0, total_bytes: 0 }
    }

    /// The bytes of the next frame that have arrived.
    pub(in crate::transport) fn partial_bytes(&self) -> usize {
        self.read
    }

    pub(in crate::transport) fn total_bytes(&self) -> u64 {
        self.total_bytes
    }

    /// The next frame, or `None` for a goodbye. The error is the reason to close the connection.
    pub(in crate::transport) fn poll(
        &mut self,
        stream: &mut (impl AsyncRead + Unpin),
        cx: &mut Context<'_>,
    ) -> Poll<Result<Option<Vec<u8>>, DisconnectReason>> {
        loop {
            let into = match self.read {
                at @ 0..LENGTH_PREFIX_BYTES => &mut self.head[at..],
                at => &mut self.body[at - LENGTH_PREFIX_BYTES..],
            };
            match ready!(Pin::new(&mut *stream).poll_read(cx, into)) {
                Ok(n @ 1..) => {
                    self.read += n;
                    self.total_bytes += n as u64;
                }
                Err(error) if is_timeout(&error) => return Poll::Ready(Err(DisconnectReason::TimedOut)),
                Ok(_) | Err(_) if self.read == 0 => return Poll::Ready(Err(DisconnectReason::Reset)),
                Ok(_) | Err(_) => return Poll::Ready(Err(DisconnectReason::Misbehaved(TRUNCATED))),
            }

            if self.read == LENGTH_PREFIX_BYTES && self.body.is_empty() {
                let len = u32::from_be_bytes(self.head) as usize;
                if len == 0 {
                    self.read = 0;
                    return Poll::Ready(Ok(None));
                }
                if len > self.lane.frame_bytes_max() {
                    return Poll::Ready(Err(DisconnectReason::Misbehaved(TOO_LONG)));
                }
                self.body = vec![0; len];
            } else if self.read == LENGTH_PREFIX_BYTES + self.body.len() && self.read > LENGTH_PREFIX_BYTES {
                self.read = 0;
                return Poll::Ready(Ok(Some(std::mem::take(&mut self.body))));
            }
        }
    }
}

/// Decodes a lane's bytes in reads of at most `step` bytes. Returns the frames, and whether a goodbye came
/// last. For fuzzing.
pub fn frames(lane: Lane, bytes: &[u8], step: usize) -> (Vec<Vec<u8>>, bool) {
    let mut stream = stream::iter(bytes.chunks(step.max(1)).map(Ok)).into_async_read();
    let mut reader = Reader::new(lane);
    let mut cx = Context::from_waker(std::task::Waker::noop());
    let mut frames = Vec::new();
    loop {
        match reader.poll(&mut stream, &mut cx) {
            Poll::Ready(Ok(Some(frame))) => frames.push(frame),
            Poll::Ready(Ok(None)) => return (frames, true),
            Poll::Ready(Err(_)) | Poll::Pending => return (frames, false),
        }
    }
}

/// Whether the transport timed out. On QUIC a timeout is the only sign of a dead process.
pub(in crate::transport) fn is_timeout(error: &io::Error) -> bool {
    innermost_io_error(error).is_some_and(|error| error.kind() == io::ErrorKind::TimedOut)
}

/// Writes one lane's frames in batches.
#[derive(Default)]
pub(in crate::transport) struct Writer {
    batch: Vec<u8>,
    /// A large frame whose length ends the batch. It becomes the next batch without a copy.
    large_frame: Option<Vec<u8>>,
    written: usize,
    unflushed: bool,
    /// The number of queued goodbyes (empty frames) that are not written yet.
    goodbyes: usize,
    /// Whether a goodbye has been written.
    has_ended: bool,
}

impl Writer {
    /// Sends a goodbye after all queued frames.
    pub(in crate::transport) fn queue_goodbye(&mut self) {
        self.goodbyes += 1;
    }

    /// Whether some bytes of the frames that were taken from the queue are still to be written.
    pub(in crate::transport) fn is_writing(&self) -> bool {
        self.written < self.batch.len() || self.large_frame.is_some()
    }

    /// Writes the frames that `next` returns.
    /// `Ready` when there are no more, `Pending` when the stream is full.
    pub(in crate::transport) fn poll(
        &mut self,
        stream: &mut (impl AsyncWrite + Unpin),
        cx: &mut Context<'_>,
        mut next: impl FnMut() -> Option<Vec<u8>>,
    ) -> Poll<io::Result<()>> {
        loop {
            if self.written == self.batch.len() {
                self.batch.clear();
                self.written = 0;
                self.fill_batch(&mut next);
                if self.batch.is_empty() {
                    break;
                }
            }

            match ready!(Pin::new(&mut *stream).poll_write(cx, &self.batch[self.written..]))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                n => self.written += n,
            }
            self.unflushed = true;
        }

        // A large frame has grown the buffer, which an idle lane must not keep.
        if self.batch.capacity() > 4 * BATCH_BYTES {
            self.batch = Vec::new();
        }

        if self.unflushed {
            ready!(Pin::new(&mut *stream).poll_flush(cx))?;
            self.unflushed = false;
        }
        Poll::Ready(Ok(()))
    }

    fn fill_batch(&mut self, next: &mut impl FnMut() -> Option<Vec<u8>>) {
        if let Some(frame) = self.large_frame.take() {
            self.batch = frame;
            return;
        }
        while self.batch.len() < BATCH_BYTES {
            let frame = if self.has_ended { None } else { next() };
            let Some(frame) = frame else {
                for _ in 0..std::mem::take(&mut self.goodbyes) {
                    self.has_ended = true;
                    self.batch.extend_from_slice(&[0; LENGTH_PREFIX_BYTES]);
                }
                return;
            };
            // `Network::send` has checked the frame's length.
            self.batch.extend_from_slice(&(frame.len() as u32).to_be_bytes());
            if frame.len() > 4 * BATCH_BYTES {
                self.large_frame = Some(frame);
                return;
            }
            self.batch.extend_from_slice(&frame);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::io::Cursor;
    use std::future::poll_fn;

    async fn read_all(lane: Lane, bytes: Vec<u8>) -> Vec<Result<Option<Vec<u8>>, DisconnectReason>> {
        let mut reader = Reader::new(lane);
        let mut stream = Cursor::new(bytes);
        let mut all = Vec::new();
        loop {
            all.push(poll_fn(|cx| reader.poll(&mut stream, cx)).await);
            if all.last().is_some_and(Result::is_err) {
                return all;
            }
        }
    }

    #[tokio::test]
    async fn frames_and_a_goodbye_round_trip() {
        let mut stream = Cursor::new(Vec::new());
        let mut frames = vec![vec![1; 100_000], vec![2], vec![3; 5]].into_iter();
        let mut writer = Writer::default();
        writer.queue_goodbye();
        poll_fn(|cx| writer.poll(&mut stream, cx, || frames.next())).await.unwrap();
        assert!(writer.batch.is_empty() && !writer.unflushed);
        let read = read_all(Lane::Gossip, stream.into_inner()).await;
        assert_eq!(
            read,
            [
                Ok(Some(vec![1; 100_000])),
                Ok(Some(vec![2])),
                Ok(Some(vec![3; 5])),
                Ok(None),
                Err(DisconnectReason::Reset),
            ]
        );
    }

    #[tokio::test]
    async fn oversized_and_truncated_frames_are_protocol_violations() {
        let misbehaved = |how| [Err(DisconnectReason::Misbehaved(how))];
        for lane in Lane::ALL {
            let over = (lane.frame_bytes_max() as u32 + 1).to_be_bytes().to_vec();
            assert_eq!(read_all(lane, over).await, misbehaved(TOO_LONG));
            assert_eq!(read_all(lane, vec![0xff; 4]).await, misbehaved(TOO_LONG));
            assert_eq!(read_all(lane, vec![0, 0, 0, 9, 1]).await, misbehaved(TRUNCATED));
            assert_eq!(read_all(lane, vec![0, 0]).await, misbehaved(TRUNCATED));
        }
    }
}
