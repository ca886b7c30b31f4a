//! The send window of the bulk lane, which keeps the queue of a slow link short.
//!
//! TCP and QUIC find a link's speed by overfilling its queue. For example, bob sends ada a chunk, and her
//! throttled link of 64 kbit/s has a queue of 18 kB. TCP sends 64 kB at once, of which 46 kB are lost. For
//! many seconds ada then sees neither the chunk's bytes nor the pings of any peer. So she asks a second
//! owner, and replaces connections, which fills the link further.
//!
//! Therefore ada confirms the bytes that she reads, and bob writes only a *window* ahead of that:
//!
//! ```text
//! bob                                    ada
//!     ── 1,100 bytes, 1,100 bytes ────>       on the bulk lane; the window is full
//!     <───────────────── Read(1,100) ──       on the probe lane
//!     ── 1,100 bytes ─────────────────>
//! ```
//!
//! The window doubles with each round trip, as in TCP's slow start (RFC 5681, section 3.1), until it holds
//! what the link carries in about a round trip plus [`QUEUE_TIME`]. The intervals of the confirmations show
//! that speed, as in BBR (Cardwell et al. 2016). On a LAN the window limits nothing after a few milliseconds,
//! and confirmations are rare.

use chinwag_base::codec;
use futures::AsyncWrite;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::io;
use std::num::NonZeroU64;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::Instant;

/// The smallest *block*, which is the unit of writing and of confirming. It fills one packet. Noise and Yamux
/// deliver only whole writes, so with larger blocks a slow link would seem silent.
const BLOCK_BYTES_MIN: u64 = 1_100;
/// One block crosses the link while the other is confirmed.
const WINDOW_BYTES_MIN: u64 = 2 * BLOCK_BYTES_MIN;
/// The window of a new connection, as in RFC 3390.
const WINDOW_BYTES_INITIAL: u64 = 4 * BLOCK_BYTES_MIN;
/// A larger window has at least this many blocks.
const BLOCKS_PER_WINDOW: u64 = 3;
/// The writes of one block whose time is kept. That bounds the memory of many small writes.
const TIMED_WRITES_PER_BLOCK: u64 = 8;
/// The time for which a window may fill the link's queue. It is well below the silence that makes a member
/// suspect.
const QUEUE_TIME: Duration = Duration::from_millis(200);
/// The same for a link that carries at least [`FAST_BYTES_PER_SECOND`], where a lost packet is soon repeated.
/// With a shorter time, a transfer would leave most of the link to any other program that fills its queue.
const FAST_QUEUE_TIME: Duration = Duration::from_millis(600);
const FAST_BYTES_PER_SECOND: f64 = 64_000.0;
/// The round trips that a window covers besides. With one, a long link would idle until a block is confirmed.
const ROUND_TRIPS_PER_WINDOW: f64 = 1.5;
/// A window grows only while half of it is used, or this many bytes. Otherwise many small frames would raise
/// it.
const USED_BYTES_MIN: u64 = 7 * BLOCK_BYTES_MIN;
/// The window of an idle lane starts again, because the link may have changed. That costs up to ten round
/// trips, so it is done only after this many, and after [`IDLE_TIME_MIN`].
const IDLE_ROUND_TRIPS: u32 = 1_000;
const IDLE_TIME_MIN: Duration = Duration::from_secs(1);
/// The first byte of a signal. A node's frames begin with their protocol version, which is never 0.
const SIGNAL_TAG: u8 = 0;
const SIGNAL_BYTES_MAX: usize = 16;

/// A frame of the probe lane that is about the bulk lane of its connection. The node never sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::transport) enum Signal {
    /// Asks for a [`Signal::Read`] whenever this many further bytes have been read.
    ConfirmEach(NonZeroU64),
    /// The bytes that have been read since the lane was opened.
    Read(NonZeroU64),
}

impl Signal {
    pub(in crate::transport) fn encode(self) -> Vec<u8> {
        codec::encode(&(SIGNAL_TAG, self))
    }

    /// `None` for any other frame.
    pub(in crate::transport) fn decode(frame: &[u8]) -> Option<Self> {
        codec::decode::<SIGNAL_BYTES_MAX, _>(frame.strip_prefix(&[SIGNAL_TAG])?).ok()
    }
}

/// The sender's side.
#[derive(Debug)]
pub(in crate::transport) struct SendWindow {
    /// The most bytes that may be written and not confirmed.
    bytes: u64,
    is_lifted: bool,
    written: u64,
    confirmed: u64,
    /// The time of the last confirmation or restart.
    confirmed_at: Instant,
    /// Some of the unconfirmed writes, oldest first.
    writes: VecDeque<TimedWrite>,
    /// The shortest time from a write to its confirmation, since the last restart.
    shortest_round_trip: Option<Duration>,
    /// The size of a block by which the peer confirms.
    announced_block_bytes: u64,
}

#[derive(Debug, Clone, Copy)]
struct TimedWrite {
    /// The bytes that were written before it.
    offset: u64,
    at: Instant,
}

impl SendWindow {
    pub(in crate::transport) fn new(now: Instant) -> Self {
        SendWindow {
            bytes: WINDOW_BYTES_INITIAL,
            is_lifted: false,
            written: 0,
            confirmed: 0,
            confirmed_at: now,
            writes: VecDeque::new(),
            shortest_round_trip: None,
            announced_block_bytes: BLOCK_BYTES_MIN,
        }
    }

    /// Makes `stream` accept only the bytes that the window allows. A write that waits for a confirmation
    /// registers no waker, so the caller must write again after [`Self::on_read`].
    pub(in crate::transport) fn limit<'a, S>(&'a mut self, stream: &'a mut S) -> Limited<'a, S> {
        Limited { window: self, stream }
    }

    /// Handles [`Signal::Read`]. The window grows by the confirmed bytes, and shrinks with the time that the
    /// link has needed for them. So it settles at the bytes that the link carries in a window's time.
    pub(in crate::transport) fn on_read(&mut self, now: Instant, read: u64) {
        let read = read.min(self.written);
        if read <= self.confirmed {
            return;
        }
        let Some(written_at) = self.time_of_write(read) else { return };
        let took = now.duration_since(written_at);
        let round_trip = self.shortest_round_trip.map_or(took, |shortest| shortest.min(took));
        self.shortest_round_trip = Some(round_trip);

        // The link had these bytes to carry only once they were written, and the earlier ones had crossed it.
        let link_time = now.duration_since(self.confirmed_at.max(written_at + round_trip));
        let new_bytes = read - self.confirmed;
        let is_fast = new_bytes as f64 >= link_time.as_secs_f64() * FAST_BYTES_PER_SECOND;
        let queue_time = if is_fast { FAST_QUEUE_TIME } else { QUEUE_TIME };
        let window_time = queue_time + round_trip.mul_f64(ROUND_TRIPS_PER_WINDOW);
        // One wait takes at most half of the window. If the peer is busy, or other traffic fills the link's
        // queue, a whole window is confirmed at once after each wait, and so the window still grows.
        let lost_share = link_time.div_duration_f64(window_time).min(0.5);
        let kept = (self.bytes as f64 * (1.0 - lost_share)) as u64;

        // A small window that is mostly unused shows nothing about the link, so it doesn't grow (RFC 7661).
        let may_grow = self.written - self.confirmed >= (self.bytes / 2).min(USED_BYTES_MIN);
        let bytes_max = if may_grow { u64::MAX } else { self.bytes };
        self.bytes = (kept + new_bytes).clamp(WINDOW_BYTES_MIN, bytes_max);
        self.confirmed = read;
        self.confirmed_at = now;
    }

    /// Restarts the window of an idle lane. Call this before writing.
    pub(in crate::transport) fn restart_if_idle(&mut self, now: Instant) {
        let round_trips = self.shortest_round_trip.unwrap_or_default() * IDLE_ROUND_TRIPS;
        let awaits_confirmation = self.written - self.confirmed >= self.block_bytes();
        if awaits_confirmation || now.duration_since(self.confirmed_at) < round_trips.max(IDLE_TIME_MIN) {
            return;
        }
        self.bytes = WINDOW_BYTES_MIN;
        self.shortest_round_trip = None;
        // The rest of the last block may be large, so its confirmation would look like a fast link.
        self.confirmed = self.written;
        self.confirmed_at = now;
        self.writes.clear();
    }

    /// Ends the limit, because no more confirmations can arrive.
    pub(in crate::transport) fn lift(&mut self) {
        self.is_lifted = true;
    }

    /// The signal that the peer needs, if the size of a block has changed.
    pub(in crate::transport) fn next_signal(&mut self) -> Option<Signal> {
        if self.announced_block_bytes == self.block_bytes() {
            return None;
        }
        self.announced_block_bytes = self.block_bytes();
        NonZeroU64::new(self.announced_block_bytes).map(Signal::ConfirmEach)
    }

    /// How many of `wanted` bytes the next write may have.
    fn allowed_bytes(&self, wanted: usize) -> usize {
        if self.is_lifted {
            return wanted;
        }
        let block = self.block_bytes().min(wanted as u64);
        let has_room = self.written - self.confirmed + block <= self.bytes;
        if has_room { block as usize } else { 0 }
    }

    fn on_written(&mut self, now: Instant, bytes: usize) {
        let distance = self.block_bytes() / TIMED_WRITES_PER_BLOCK;
        let is_due = self.writes.back().is_none_or(|last| self.written >= last.offset + distance);
        if is_due && !self.is_lifted {
            self.writes.push_back(TimedWrite { offset: self.written, at: now });
        }
        self.written += bytes as u64;
    }

    /// When the last of the first `read` bytes was written, or a little earlier. Forgets the older writes.
    fn time_of_write(&mut self, read: u64) -> Option<Instant> {
        while self.writes.get(1).is_some_and(|next| next.offset < read) {
            self.writes.pop_front();
        }
        self.writes.front().map(|write| write.at)
    }

    /// The size changes only by doubling and halving, because each change needs a signal.
    fn block_bytes(&self) -> u64 {
        let multiple = self.bytes / BLOCKS_PER_WINDOW / BLOCK_BYTES_MIN;
        BLOCK_BYTES_MIN << multiple.max(1).ilog2()
    }
}

/// See [`SendWindow::limit`].
pub(in crate::transport) struct Limited<'a, S> {
    window: &'a mut SendWindow,
    stream: &'a mut S,
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Limited<'_, S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let allowed = self.window.allowed_bytes(bytes.len());
        if allowed == 0 {
            return Poll::Pending;
        }
        let written = ready!(Pin::new(&mut *self.stream).poll_write(cx, &bytes[..allowed]))?;
        self.window.on_written(Instant::now(), written);
        Poll::Ready(Ok(written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.stream).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.stream).poll_close(cx)
    }
}

/// The receiver's side.
#[derive(Debug)]
pub(in crate::transport) struct Confirmations {
    block_bytes: u64,
    confirmed: u64,
}

impl Confirmations {
    pub(in crate::transport) fn new() -> Self {
        Confirmations { block_bytes: BLOCK_BYTES_MIN, confirmed: 0 }
    }

    /// Handles [`Signal::ConfirmEach`].
    pub(in crate::transport) fn set_block_bytes(&mut self, bytes: u64) {
        self.block_bytes = bytes.max(BLOCK_BYTES_MIN);
    }

    /// The confirmation that is due after this many bytes of the lane have been read.
    pub(in crate::transport) fn next_signal(&mut self, read: u64) -> Option<Signal> {
        if read - self.confirmed < self.block_bytes {
            return None;
        }
        self.confirmed = read;
        NonZeroU64::new(read).map(Signal::Read)
    }
}

#[cfg(test)]
mod tests;
