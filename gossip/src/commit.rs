//! The commit path: writes and received entries are queued, staged and written to disk, one batch at a time.
//! Only then does `gossip` make them visible and acknowledge them.
//!
//! For example, a client's `set` passes these steps (see the [terms](crate#terms)):
//!
//! 1. [`Commits::write`] checks the request and queues it.
//! 2. When the disk is free, [`Commits::commit`] stages the queued writes, and emits them as one batch.
//! 3. While the fsync runs, [`Commits::take_early_push`] returns the writes that may be sent to the peers.
//! 4. After the fsync, [`Commits::answer_clients`] replies, or lets the client wait for other members.
//!
//! A bundle from a peer enters the same queue through [`Commits::receive`].
//!
//! - [`queue`] has the queue and the batch, and a [`Backlog`] is what the other components see of them.
//! - [`transfer_rows`] has the batches of a state transfer.
//! - [`waits`] has the clients that wait for other members.
//! - [`deferred`] holds the messages back that arrive before the fsync of a write that they name has ended.
//! - [`disk_retry`] offers received bundles again to a disk that was full.
//! - [`expiry`] chooses the expired values that a commit deletes, and [`lease_reports`] tells the watchers.
//! - [`checkpoints`] decides when the changed cells are stored.

pub(crate) mod checkpoints;
pub(crate) mod deferred;
pub(crate) mod disk_retry;
pub(crate) mod expiry;
pub(crate) mod lease_reports;
pub(crate) mod queue;
pub(crate) mod transfer_rows;
mod waits;

use crate::backlog::Backlog;
use crate::commit::disk_retry::DiskRetry;
use crate::commit::queue::{Batch, CommitDelay, Queue, ReceivedBundle, Write};
use crate::commit::transfer_rows::TransferRows;
use crate::commit::waits::Waits;
use crate::context::Context;
use crate::spans::Spans;
use crate::state::State;
use crate::{After, BatchId, Event, Output, Path, RequestId, Undo, Wait, WriteError};
use chinwag_base::limits::{
    BATCH_OPS_MAX, CHUNK_ENTRIES_MAX, COMMIT_BYTES_MAX, COMMIT_ENTRIES_MAX, PULL_BYTES_MAX, PULL_ENTRIES_MAX,
    UNTHROTTLED_GENERATIONS_MAX,
};
use chinwag_base::{Key, Moment, NodeId};
use chinwag_crdt::{Bundle, Dot, Refusal, Replica, Row, Staged};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// Group-commit delay: how long the next commit waits for clients that were just answered.
/// One local round trip, at timer resolution.
const COMMIT_DELAY: Duration = Duration::from_millis(1);
/// The group-commit delay applies only after a commit that took at least this long.
const COMMIT_DELAY_THRESHOLD: Duration = Duration::from_millis(4);
/// Group-commit delay for writes that wait for other members: how long they wait for the clients of earlier
/// batches. It covers a peer's fsync and the round trip on a LAN.
const REPLICATED_COMMIT_DELAY: Duration = Duration::from_millis(5);
/// Delay before a process may write, if its node has more than [`UNTHROTTLED_GENERATIONS_MAX`] generations.
/// Each generation that writes stays in every member's clock, so a crash loop would fill the clocks.
const CRASH_LOOP_DELAY: Duration = Duration::from_secs(60);
/// Expired values after which a commit takes no further deletions. One deletion may remove thousands of a set's
/// elements, and each of them blocks every member for a few microseconds.
const COMMIT_EXPIRED_DOTS_MAX: usize = 1_024;

#[derive(Debug)]
pub(crate) struct Commits {
    queue: Queue,
    /// Received dots that are queued for the disk or being written.
    pending: Spans,
    /// Entries that the replica has refused since the last [`Commits::take_refused`].
    refused: Vec<(Dot, Refusal)>,
    /// Whether received bundles were dropped since the last [`Commits::take_has_dropped`].
    has_dropped: bool,
    retry: DiskRetry,
    /// Expired values that this node should delete.
    expired: VecDeque<(Key, Dot)>,
    in_flight: Option<Batch>,
    next_batch: u64,
    /// Whether the last batch was a write with an undo.
    was_undo_last: bool,
    /// Whether the next writes are delayed for the clients of the previous batch.
    delay: Option<CommitDelay>,
    /// Clients that wait for other members to store their write.
    waits: Waits,
    /// Earliest time at which this process may write. It is later than the start only if the node seems to be
    /// in a crash loop.
    writes_from: Moment,
}

impl Commits {
    pub(crate) fn new(replica: &Replica, now: Moment) -> Self {
        let node = replica.me().node;
        let generations = replica.clock().replicas().filter(|writer| writer.node == node).count();
        let writes_from =
            if generations < UNTHROTTLED_GENERATIONS_MAX { now } else { now + CRASH_LOOP_DELAY };
        Commits {
            queue: Queue::default(),
            pending: Spans::default(),
            refused: Vec::new(),
            has_dropped: false,
            retry: DiskRetry::Idle,
            expired: VecDeque::new(),
            in_flight: None,
            next_batch: 1,
            was_undo_last: false,
            delay: None,
            waits: Waits::default(),
            writes_from,
        }
    }

    pub(crate) fn next_deadline(&self) -> Option<Moment> {
        let could_commit = self.is_disk_free() && self.queue.entries() > 0;
        let delay_ends = match self.delay {
            Some(delay) if could_commit => Some(delay.until),
            _ => None,
        };
        Moment::earliest(&[delay_ends, self.retry.next_deadline(), self.waits.next_deadline()])
    }

    pub(crate) fn backlog(&self) -> Backlog<'_> {
        let is_short = self.queue.entries() < PULL_ENTRIES_MAX && self.queue.bytes() < PULL_BYTES_MAX;
        Backlog { dots: &self.pending, has_room: is_short && self.retry.is_idle() }
    }

    pub(crate) fn queue(&self) -> &Queue {
        &self.queue
    }

    pub(crate) fn waits(&self) -> &Waits {
        &self.waits
    }

    pub(crate) fn waits_mut(&mut self) -> &mut Waits {
        &mut self.waits
    }
}

/// Write requests of clients.
impl Commits {
    pub(crate) fn write(&mut self, cx: &Context, state: &State, write: Write) -> Result<(), WriteError> {
        let ops = write.ops.len();
        let waiting = self.waits.len();
        if !state.members().has_own_role() {
            return Err(WriteError::NoRole);
        }
        if cx.now() < self.writes_from {
            return Err(WriteError::RestartedTooOften);
        }
        if ops > BATCH_OPS_MAX {
            return Err(WriteError::TooManyOps { ops, max: BATCH_OPS_MAX });
        }

        let in_flight = self.in_flight.as_ref().map_or(0, |batch| batch.writes.len());
        if write.wait != Wait::Local && !self.waits.has_capacity(self.queue.writes().len() + in_flight) {
            return Err(WriteError::TooManyWaits { waiting });
        }

        let waiting = self.queue.entries() + state.replica().staged().len();
        self.queue.push_write(write).map_err(|_| WriteError::Busy { waiting })
    }

    /// Forgets the request of a client that has disconnected. A write that the disk already has is still
    /// committed, but gets no reply.
    pub(crate) fn cancel(&mut self, request: RequestId) {
        if self.queue.cancel(request) || self.waits.cancel(request) {
            return;
        }
        let Some(batch) = &mut self.in_flight else { return };
        batch.refusals.retain(|(refused, _)| *refused != request);
        if batch.writes.iter().any(|(write, _)| write.request == request) {
            batch.cancelled.insert(request);
        }
    }

    /// Schedules the deletion of these expired values in the next batches.
    pub(crate) fn delete_expired(&mut self, expired: Vec<(Key, Dot)>) {
        self.expired = expired.into();
    }

    /// Whether this node may schedule more deletions of expired values now.
    pub(crate) fn may_delete(&self, cx: &Context) -> bool {
        cx.now() >= self.writes_from && self.expired.is_empty()
    }

    /// Answers the clients of a durable batch, or lets them wait until other members have stored their
    /// writes.
    pub(crate) fn answer_clients(&mut self, cx: &mut Context, state: &State, batch: Batch) {
        for (request, error) in batch.refusals {
            cx.reply_to_write(request, Err(error.into()));
        }
        if batch.writes.is_empty() {
            return;
        }

        let mut answered = 0;
        let mut has_wait_without_dots = false;
        let open_before = self.waits.len();
        for (write, staged) in batch.writes {
            if batch.cancelled.contains(&write.request) {
                continue;
            }
            let (dots, _) = &staged;
            has_wait_without_dots |= dots.is_empty() && write.wait != Wait::Local;
            let is_answered = self.waits.open(cx, state.members(), &write, staged, state.replica().clock());
            if is_answered {
                answered += 1;
            }
        }

        let opened = self.waits.len() - open_before;
        if opened > 0 {
            self.waits.request_connections(cx, state);
        }
        if has_wait_without_dots {
            // A write that changed nothing isn't sent, so no acknowledgement follows. The clocks that are
            // already known count instead.
            for peer in state.peers().keys() {
                self.on_known_clock_advanced(cx, state, *peer);
            }
        }

        self.delay = self.next_delay(cx.now(), batch.submitted, answered, opened);
    }

    /// Decides whether the next batch waits for the clients of the last one, which are likely to write again.
    /// That batch went to the disk at `submitted`. Of its clients, `answered` have their reply, and `waiting`
    /// still wait for other members.
    fn next_delay(
        &self,
        now: Moment,
        submitted: Moment,
        answered: usize,
        waiting: usize,
    ) -> Option<CommitDelay> {
        let writes = answered + self.queue.writes().len();
        if waiting > 0 {
            // An older wait is for a slow or an offline member, and its client won't be back in time.
            let recent_waits = self.waits.count_recent(now, 4 * REPLICATED_COMMIT_DELAY);
            let writes = writes + recent_waits.max(waiting);
            return Some(CommitDelay { writes, until: now + REPLICATED_COMMIT_DELAY, is_replicated: true });
        }
        let was_disk_slow = submitted + COMMIT_DELAY_THRESHOLD <= now;
        if answered > 1 && was_disk_slow {
            return Some(CommitDelay { writes, until: now + COMMIT_DELAY, is_replicated: false });
        }
        None
    }

    /// Answers the waiting clients whose write `peer` has now acknowledged, if that ends their wait.
    pub(crate) fn on_known_clock_advanced(&mut self, cx: &mut Context, state: &State, peer: NodeId) {
        if let Some(holder) = state.live(peer).filter(|_| state.is_other_member(peer)) {
            self.waits.count_confirmations(cx, state.members(), holder);
        }
    }
}

/// Group commit.
impl Commits {
    /// Queues a received bundle that isn't already pending. Returns false if the queue is full.
    pub(crate) fn receive(&mut self, received: ReceivedBundle) -> bool {
        let bundle = received.bundle.clone();
        let is_taken = self.queue.push_received(received);
        if is_taken {
            self.pending.extend(bundle.dots());
        }
        is_taken
    }

    /// Drops all received bundles after the commit of `failed`, because they may follow those in that batch.
    /// The first ones are kept for a retry. Returns whether there were any.
    pub(crate) fn drop_received(&mut self, failed: &Batch, now: Moment) -> bool {
        let in_batch = failed.bundles.iter().filter_map(|bundle| {
            let path = *failed.paths.get(&bundle.first())?;
            Some(ReceivedBundle { bundle: bundle.clone(), path, after: After::default() })
        });
        let mut kept: Vec<ReceivedBundle> = in_batch.collect();
        if kept.is_empty() {
            let Some(first) = self.queue.pop_received(usize::MAX) else { return false };
            kept.push(first);
        }
        self.retry.keep(kept, now);

        while self.queue.pop_received(usize::MAX).is_some() {}
        self.pending = Spans::default();
        true
    }

    /// The bundles that the disk has refused, once it is time to queue them again.
    pub(crate) fn take_due_retry(&mut self, now: Moment) -> Vec<ReceivedBundle> {
        self.retry.take_due(now)
    }

    pub(crate) fn is_disk_refusing(&self) -> bool {
        !self.retry.is_idle()
    }

    pub(crate) fn is_disk_free(&self) -> bool {
        self.in_flight.is_none()
    }

    /// Sends the rows of a state transfer to the disk, as a batch of their own.
    pub(crate) fn write_rows(&mut self, cx: &mut Context, replica: &Replica, transferred: TransferRows) {
        let rows = transferred.rows.iter().map(|(_, row)| row.clone()).collect();
        let mut batch = self.new_batch(cx);
        let id = batch.id;
        let first = replica.position() + 1;
        let replaced = transferred.replaced.clone();
        batch.transferred = Some(transferred);
        cx.output(Output::Persist { batch: id, first, rows, replaced, undo: None });
        self.in_flight = Some(batch);
    }

    fn new_batch(&mut self, cx: &Context) -> Batch {
        let id = BatchId(self.next_batch);
        self.next_batch += 1;
        Batch::new(id, cx.now())
    }

    /// Stages queued entries, up to the size of a commit, and sends them to the disk.
    /// Returns the batch only if it is already finished, because every entry was refused or a duplicate.
    pub(crate) fn commit(&mut self, cx: &mut Context, state: &mut State) -> Option<Batch> {
        self.retry.finish_if_written(&self.pending);
        if self.queue.entries() == 0 && self.expired.is_empty() {
            return None;
        }

        if let Some(delay) = self.delay
            && !delay.holds(cx.now(), &self.queue)
        {
            self.delay = None;
        }
        // Received entries never wait: the clients of other members wait for them.
        if self.delay.is_some() && !self.queue.has_received() && self.expired.is_empty() {
            return None;
        }

        let mut batch = self.new_batch(cx);
        // A write with an undo is alone in its batch, so such writes take turns with the other entries.
        let is_other_turn = self.was_undo_last && (self.queue.has_received() || !self.expired.is_empty());
        self.was_undo_last = self.delay.is_none() && self.queue.is_undo_next() && !is_other_turn;
        let mut undo = None;
        if self.was_undo_last {
            undo = self.stage_write_with_undo(cx, state.replica_mut(), &mut batch);
        } else {
            // Own writes are staged first, so they follow exactly the committed writes, which their push names.
            self.stage_expired(cx, state.replica_mut());
            if self.delay.is_none() {
                self.stage_writes(cx, state.replica_mut(), &mut batch);
            }
            self.stage_received(cx, state, &mut batch);
        }
        if state.replica().staged().is_empty() {
            return Some(batch);
        }

        let first = state.replica().position() + 1;
        batch.bundles = state.replica_mut().sign(cx.signer()).to_vec();
        let rows = batch.bundles.iter().cloned().map(Row::Bundle).collect();
        cx.output(Output::Persist { batch: batch.id, first, rows, replaced: Vec::new(), undo });
        self.in_flight = Some(batch);
        None
    }

    fn stage_expired(&mut self, cx: &Context, replica: &mut Replica) {
        while replica.staged_removals() < COMMIT_EXPIRED_DOTS_MAX
            && let Some((key, dot)) = self.expired.pop_front()
        {
            if replica.stage_expiry(&key, dot, cx.wall()).is_err() {
                // The next round collects the remaining values again.
                self.expired.clear();
            }
        }
    }

    /// Stages local writes. Half of each commit is reserved for received entries, if there are any.
    fn stage_writes(&mut self, cx: &mut Context, replica: &mut Replica, batch: &mut Batch) {
        let share = if self.queue.has_received() { COMMIT_ENTRIES_MAX / 2 } else { COMMIT_ENTRIES_MAX };
        while !self.queue.is_undo_next() {
            let entries_left = share.saturating_sub(replica.staged().len());
            let Some(write) = self.queue.pop_write(entries_left, bytes_left(replica)) else { return };
            stage_write(cx, replica, batch, write);
        }
    }

    /// Stages the next write. Returns its undo, if it deletes anything.
    fn stage_write_with_undo(
        &mut self,
        cx: &mut Context,
        replica: &mut Replica,
        batch: &mut Batch,
    ) -> Option<Undo> {
        stage_write(cx, replica, batch, self.queue.pop_write(usize::MAX, usize::MAX)?);
        let (write, _) = batch.writes.first()?;
        let deleted = replica.deleted_by(&write.ops);
        (!deleted.values.is_empty()).then_some(Undo { request: write.request, deleted })
    }

    /// Stages received bundles of about `CHUNK_ENTRIES_MAX` entries at most, because applying an entry blocks
    /// the node for about two microseconds.
    fn stage_received(&mut self, cx: &mut Context, state: &mut State, batch: &mut Batch) {
        let entries_max = COMMIT_ENTRIES_MAX.min(state.replica().staged().len() + CHUNK_ENTRIES_MAX);
        while state.replica().staged().len() < entries_max {
            let Some(received) = self.queue.pop_received(bytes_left(state.replica())) else { return };
            let ReceivedBundle { bundle, path, after } = received;
            let staged = state.replica_mut().stage_remote(bundle.clone(), cx.wall());
            if staged != Staged::New {
                self.remove_pending(bundle.dots());
            }

            match staged {
                Staged::New => {
                    batch.paths.insert(bundle.first(), path);
                    batch.received.push((bundle.first().replica, after));
                    report_clock_skew(cx, state, &bundle);
                }
                // The queued bundles may follow the writes that the transfer doesn't bring.
                Staged::InTransfer if state.is_split_by_transfer(&bundle) => self.drop_queued_bundles(),
                Staged::Duplicate | Staged::InTransfer => {}
                Staged::Refused(why) => self.on_bundle_refused(cx, state, &bundle, path, &why),
            }
        }
    }

    fn drop_queued_bundles(&mut self) {
        while let Some(queued) = self.queue.pop_received(usize::MAX) {
            self.remove_pending(queued.bundle.dots());
        }
        self.has_dropped = true;
    }

    /// Reports a bundle that the replica has refused, and keeps its dots for [`Commits::take_refused`].
    fn on_bundle_refused(
        &mut self,
        cx: &mut Context,
        state: &mut State,
        bundle: &Bundle,
        path: Path,
        why: &Refusal,
    ) {
        if *why != Refusal::Busy
            && let Some(from) = path.sender()
        {
            cx.event(Event::EntryRefused { from, dot: bundle.first(), why: why.to_string() });
        }

        if let Refusal::FromOurFuture { counter } = why {
            state.record_claimed_counter(*counter);
        }
        self.refused.extend(bundle.dots().map(|dot| (dot, why.clone())));
    }

    pub(crate) fn take_has_dropped(&mut self) -> bool {
        std::mem::take(&mut self.has_dropped)
    }

    pub(crate) fn take_refused(&mut self) -> Vec<(Dot, Refusal)> {
        std::mem::take(&mut self.refused)
    }

    /// Returns the own bundles of the batch `id` that may be pushed while its fsync runs.
    ///
    /// After a power cut such a bundle may return from a peer, when the next process has written without it.
    /// A write with a condition must not do that, because the next process may have granted the same
    /// condition to another client. So its batch is pushed only once it is durable.
    pub(crate) fn take_early_push(&mut self, cx: &Context, id: BatchId) -> Vec<Arc<Bundle>> {
        let Some(batch) = &mut self.in_flight else { return Vec::new() };
        if batch.id != id || batch.is_pushed || batch.has_condition() {
            return Vec::new();
        }
        let own = batch.own_bundles(cx.me());
        batch.is_pushed = !own.is_empty();
        own
    }

    /// Whether peers may have own writes that aren't durable here yet.
    pub(crate) fn has_early_push(&self) -> bool {
        self.in_flight.as_ref().is_some_and(|batch| batch.is_pushed)
    }

    /// Takes the in-flight batch `id`, after the disk has reported its success or failure.
    pub(crate) fn take_in_flight_batch(&mut self, id: BatchId) -> Option<Batch> {
        self.in_flight.take_if(|batch| batch.id == id)
    }

    /// Removes these dots from the pending set, because their entries were applied or dropped.
    pub(crate) fn remove_pending(&mut self, entries: impl Iterator<Item = Dot>) {
        for dot in entries {
            self.pending.remove(dot);
        }
    }
}

fn stage_write(cx: &mut Context, replica: &mut Replica, batch: &mut Batch, write: Write) {
    match replica.stage_local(&write.ops, cx.wall()) {
        Ok(staged) => batch.writes.push((write, staged)),
        Err(error) if replica.staged().is_empty() => cx.reply_to_write(write.request, Err(error.into())),
        // A staged write may be the reason for the refusal. The client must be able to read that write when it
        // gets the error, so the reply waits for the commit.
        Err(error) => batch.refusals.push((write.request, error)),
    }
}

/// Emits `ClockAhead` if a timestamp in `bundle` is far ahead of the local wall clock.
fn report_clock_skew(cx: &mut Context, state: &mut State, bundle: &Bundle) {
    let wall = cx.wall();
    let ahead = bundle.entries().iter().filter_map(|entry| entry.hlc.ahead_ms(wall)).max();
    if let Some(ms) = ahead
        && state.members_mut().should_report_skew(bundle.author(), cx.now())
    {
        cx.event(Event::ClockAhead { peer: bundle.author(), ms });
    }
}

/// Number of bytes that still fit into the commit. The first entry always fits.
fn bytes_left(replica: &Replica) -> usize {
    if replica.staged().is_empty() {
        return usize::MAX;
    }
    COMMIT_BYTES_MAX.saturating_sub(replica.staged_bytes())
}
