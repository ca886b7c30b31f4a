//! Bounds the part of the node that the clients of `--http` occupy together.
//!
//! The port has its own connections and buffers, but the node has only one queue for the disk, and one list
//! each of waiting writes and waiting reads. For example, eight writes of 1,024 operations fill that queue,
//! and `chinwag set` would then fail with `busy`. So each write and each waiting read of the port first
//! reserves a part of [`HTTP_PENDING_BYTES_MAX`].
//!
//! A write keeps its whole part while it waits for other members, although it has left the queue by then. The
//! node answers a write only once, so the daemon doesn't learn when the wait begins.

use super::budget::ByteBudget;
use crate::engine::Slots;
use chinwag_api::{Failure, Kind};
use chinwag_base::limits::{
    API_CONNECTIONS_MAX, HTTP_PENDING_BYTES_MAX, HTTP_READS_MAX, STAGED_BYTES_MAX, STAGED_ENTRIES_MAX,
};
use chinwag_crdt::Op;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::OwnedSemaphorePermit as Permit;
use tokio::time::sleep;

/// The least that a request reserves, so that the budget also bounds their number: one for each connection.
const REQUEST_BYTES_MIN: usize = HTTP_PENDING_BYTES_MAX / API_CONNECTIONS_MAX;
/// What an operation reserves beside its key and value, so that the budget also bounds the queue's entries.
const OP_BYTES: usize = STAGED_BYTES_MAX / STAGED_ENTRIES_MAX;
/// How long the reservation of a client that has disconnected lasts. The driver looks for such requests only
/// once a second, in which a client could open and abandon thousands.
const ABANDONED_HOLD: Duration = Duration::from_secs(2);

pub(super) struct Share {
    pending: ByteBudget,
    reads: Slots<HTTP_READS_MAX>,
}

impl Share {
    pub(super) fn new() -> Self {
        Share { pending: ByteBudget::new(HTTP_PENDING_BYTES_MAX), reads: Slots::default() }
    }

    /// Each read of keys holds one of these slots, and so does each page of a watch's current values.
    pub(super) fn reads(&self) -> &Slots<HTTP_READS_MAX> {
        &self.reads
    }

    /// Runs `request`, which stays in the node until it is answered, and has `bytes` bytes there.
    ///
    /// # Errors
    /// `busy` if the budget is used up, or else the error of `request`.
    pub(super) async fn run<T>(
        &self,
        bytes: usize,
        request: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let Some(permit) = self.pending.try_reserve(bytes.max(REQUEST_BYTES_MIN)) else {
            let message = "too many writes and waiting reads of this port are in progress";
            return Err(Failure::new(Kind::Busy, message).hint("try again in a moment"));
        };
        let mut reservation = Reservation(Some(permit));
        let result = request.await;
        reservation.release();
        result
    }
}

/// The bytes that a write of `ops` reserves.
pub(super) fn bytes_of(ops: &[Op]) -> usize {
    let op_bytes = |op: &Op| {
        let value_bytes = match op.bare() {
            Op::Set { value, .. } | Op::Add { element: value, .. } | Op::Remove { element: value, .. } => {
                value.as_bytes().len()
            }
            _ => 0,
        };
        OP_BYTES + op.key().as_str().len() + value_bytes
    };
    ops.iter().map(op_bytes).sum()
}

/// A part of the budget. If it is dropped without a release, it lasts for [`ABANDONED_HOLD`].
struct Reservation(Option<Permit>);

impl Reservation {
    fn release(&mut self) {
        self.0 = None;
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        // There is no runtime while the daemon's runtime shuts down.
        if let Some(permit) = self.0.take()
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn(async move {
                sleep(ABANDONED_HOLD).await;
                drop(permit);
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_base::limits::BATCH_OPS_MAX;
    use futures::FutureExt as _;
    use std::future::{pending, ready};

    /// Starts requests and abandons each, until one is refused. Returns the number of the others.
    fn abandon_until_busy(share: &Share, bytes: usize) -> usize {
        let is_admitted = |_: &usize| share.run::<()>(bytes, pending()).now_or_never().is_none();
        (0..STAGED_ENTRIES_MAX).take_while(is_admitted).count()
    }

    #[tokio::test(start_paused = true)]
    async fn an_abandoned_request_counts_until_the_driver_has_cancelled_it() {
        let share = Share::new();
        assert_eq!(abandon_until_busy(&share, 0), API_CONNECTIONS_MAX);

        sleep(Duration::from_secs(1)).await;
        assert_eq!(share.run(0, ready(Ok(()))).await.unwrap_err().kind, Kind::Busy);
        sleep(ABANDONED_HOLD).await;
        assert_eq!(share.run(0, ready(Ok(()))).await, Ok(()));
    }

    #[tokio::test(start_paused = true)]
    async fn an_answered_request_frees_its_part_at_once() {
        let share = Share::new();
        for _ in 0..2 {
            assert_eq!(share.run(HTTP_PENDING_BYTES_MAX, ready(Ok(()))).await, Ok(()));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn writes_of_the_port_leave_half_of_the_queue_for_the_disk() {
        for ops in [16, 100, BATCH_OPS_MAX] {
            let write = vec![Op::Increment { key: "n".parse().unwrap(), by: 1 }; ops];
            let queued = ops * abandon_until_busy(&Share::new(), bytes_of(&write));
            assert!((1..=STAGED_ENTRIES_MAX / 2).contains(&queued), "{queued} in writes of {ops}");
        }
    }
}
