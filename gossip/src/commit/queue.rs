//! Bounded in-memory queues of the client writes and received bundles that wait to be written to disk.
//!
//! Group commit (DeWitt et al. 1984): while one batch is being written, everything that arrives forms the
//! next one. A commit costs one fsync regardless of its size, and a single client isn't delayed: only after
//! several were answered together does the next batch wait for them.
//!
//! A batch also costs a signature, and on each peer a verification, an fsync and an acknowledgement. So
//! writes that wait for other members are grouped by the round trip instead of the fsync: they wait for the
//! clients of the previous batch, as small segments wait for an acknowledgement in Nagle's algorithm (RFC
//! 896).
//!
//! For example, if 20 clients write during one fsync, their writes wait in the [`Queue`], and then form one
//! [`Batch`]. A [`CommitDelay`] holds the following batch back until they have written again, for some
//! milliseconds at most. The crate's documentation explains the [terms](crate#terms).

use crate::backlog::Backlog;
use crate::commit::transfer_rows::TransferRows;
use crate::context::Context;
use crate::state::State;
use crate::{After, BatchId, Path, RequestId, Wait, WriteError};
use chinwag_base::limits::{STAGED_BYTES_MAX, STAGED_ENTRIES_MAX};
use chinwag_base::{Moment, ReplicaId};
use chinwag_crdt::{Bundle, Dot, Op, OpError, Outcome, Replica};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

/// A client's write that hasn't been staged.
#[derive(Debug)]
pub(crate) struct Write {
    pub(crate) request: RequestId,
    pub(crate) ops: Vec<Op>,
    pub(crate) wait: Wait,
    /// The client's deadline for the wait, if it has given one.
    pub(crate) until: Option<Moment>,
    pub(crate) has_undo: bool,
    /// When the request arrived.
    pub(crate) asked: Moment,
}

impl Write {
    /// A write without operations counts as one, so that it starts a commit, and the queue's bound covers it.
    fn entries(&self) -> usize {
        self.ops.len().max(1)
    }
}

/// A received bundle that hasn't been staged.
#[derive(Debug)]
pub(crate) struct ReceivedBundle {
    pub(crate) bundle: Arc<Bundle>,
    pub(crate) path: Path,
    /// What the bundle follows, as far as its sender has said. A fetched bundle comes without a list.
    pub(crate) after: After,
}

impl ReceivedBundle {
    /// Whether this node [has](State::has) all writes that this pushed bundle follows.
    pub(crate) fn check_past(&mut self, state: &State, backlog: Backlog<'_>) -> bool {
        let Dot { replica: writer, counter } = self.bundle.first();
        let has_previous = counter <= 1 || state.has(Dot::new(writer, counter - 1), backlog);
        has_previous && self.after.check(state.replica(), state.versions(), backlog)
    }
}

/// The in-memory queues of client writes and of received bundles that wait for a commit.
/// Their total number of entries and bytes is bounded.
#[derive(Debug, Default)]
pub(crate) struct Queue {
    writes: VecDeque<Write>,
    received: VecDeque<ReceivedBundle>,
    entries: usize,
    bytes: usize,
}

impl Queue {
    /// Number of queued entries; an operation counts as one.
    pub(crate) fn entries(&self) -> usize {
        self.entries
    }

    /// Approximate number of queued bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn writes(&self) -> &VecDeque<Write> {
        &self.writes
    }

    pub(crate) fn has_received(&self) -> bool {
        !self.received.is_empty()
    }

    /// Queues a write, unless the queue is full.
    pub(crate) fn push_write(&mut self, write: Write) -> Result<(), Write> {
        if !self.has_capacity(write.entries(), ops_bytes(&write.ops)) {
            return Err(write);
        }
        self.grow(write.entries(), ops_bytes(&write.ops));
        self.writes.push_back(write);
        Ok(())
    }

    /// Queues a received bundle, unless the queue is full.
    pub(crate) fn push_received(&mut self, received: ReceivedBundle) -> bool {
        let entries = received.bundle.entries().len();
        let bytes = received.bundle.weight();
        let fits = self.has_capacity(entries, bytes);
        if fits {
            self.grow(entries, bytes);
            self.received.push_back(received);
        }
        fits
    }

    pub(crate) fn is_undo_next(&self) -> bool {
        self.writes.front().is_some_and(|write| write.has_undo)
    }

    /// Removes and returns the next write, if it has at most `ops_max` operations and `bytes_max` bytes.
    pub(crate) fn pop_write(&mut self, ops_max: usize, bytes_max: usize) -> Option<Write> {
        let next = self.writes.front()?;
        let ops = next.entries();
        let bytes = ops_bytes(&next.ops);
        if ops > ops_max || bytes > bytes_max {
            return None;
        }
        self.shrink(ops, bytes);
        self.writes.pop_front()
    }

    /// Removes and returns the next received bundle, if it has at most `bytes_max` bytes.
    pub(crate) fn pop_received(&mut self, bytes_max: usize) -> Option<ReceivedBundle> {
        if self.received.front()?.bundle.weight() > bytes_max {
            return None;
        }
        let received = self.received.pop_front()?;
        self.shrink(received.bundle.entries().len(), received.bundle.weight());
        Some(received)
    }

    /// Removes a cancelled write. Returns whether it was queued.
    pub(crate) fn cancel(&mut self, request: RequestId) -> bool {
        let Some(at) = self.writes.iter().position(|w| w.request == request) else { return false };
        if let Some(write) = self.writes.remove(at) {
            self.shrink(write.entries(), ops_bytes(&write.ops));
        }
        true
    }

    fn has_capacity(&self, entries: usize, bytes: usize) -> bool {
        self.entries + entries <= STAGED_ENTRIES_MAX && self.bytes + bytes <= STAGED_BYTES_MAX
    }

    fn grow(&mut self, entries: usize, bytes: usize) {
        self.entries += entries;
        self.bytes += bytes;
    }

    fn shrink(&mut self, entries: usize, bytes: usize) {
        self.entries -= entries;
        self.bytes -= bytes;
    }
}

/// Approximate size of the entries for these operations.
fn ops_bytes(ops: &[Op]) -> usize {
    /// Per-entry overhead: a dot, a hybrid logical clock and the length fields.
    const ENTRY_OVERHEAD_BYTES: usize = 96;
    let mut bytes = 0;
    for op in ops {
        let content_bytes = match op.bare() {
            Op::Set { key, value } => key.as_str().len() + value.as_bytes().len(),
            Op::Add { key, element } | Op::Remove { key, element } => {
                key.as_str().len() + element.as_bytes().len()
            }
            _ => op.key().as_str().len(),
        };
        bytes += ENTRY_OVERHEAD_BYTES + content_bytes;
    }
    bytes
}

/// Group-commit delay: the next batch waits for clients that are likely to write again.
///
/// Without the delay, each commit contains only half of the clients: a batch starts as soon as the previous
/// batch ends, so the clients just answered miss it by a round trip. (Compare
/// `binlog_group_commit_sync_delay` in MySQL and `commit_delay` in PostgreSQL.)
#[derive(Debug, Clone, Copy)]
pub(crate) struct CommitDelay {
    /// Number of expected writes: one per client that was just answered or soon will be,
    /// plus the writes already queued.
    pub(crate) writes: usize,
    /// When the batch starts at the latest.
    pub(crate) until: Moment,
    /// Whether clients of the previous batch wait for other members.
    pub(crate) is_replicated: bool,
}

impl CommitDelay {
    /// Whether the queued writes keep waiting.
    pub(crate) fn holds(&self, now: Moment, queue: &Queue) -> bool {
        if self.until <= now || queue.writes.len() >= self.writes {
            return false;
        }
        if self.is_replicated {
            // A write that needs only this disk never waits for a round trip to other members.
            queue.writes.iter().all(|write| write.wait != Wait::Local)
        } else {
            // Received entries start a commit anyway, so the writes join it.
            !queue.has_received()
        }
    }
}

/// The dots of a write, and the outcome of each of its operations.
pub(crate) type StagedWrite = (Vec<Dot>, Vec<Outcome>);

/// The batch being written, with the requests and peers to inform about its outcome.
#[derive(Debug)]
pub(crate) struct Batch {
    pub(crate) id: BatchId,
    /// When the batch was passed to the disk.
    pub(crate) submitted: Moment,
    /// The client writes in the batch.
    pub(crate) writes: Vec<(Write, StagedWrite)>,
    /// Writes that were refused in view of the batch's entries. A reader must see these entries before the
    /// refusal arrives.
    pub(crate) refusals: Vec<(RequestId, OpError)>,
    /// Requests cancelled after staging: the write is still committed, but gets no reply.
    pub(crate) cancelled: BTreeSet<RequestId>,
    /// The batch's entries, as logged and sent to peers.
    pub(crate) bundles: Vec<Arc<Bundle>>,
    /// The path by which each received bundle arrived, by its first dot.
    pub(crate) paths: BTreeMap<Dot, Path>,
    /// The writer of each received bundle, in order, and what the bundle follows.
    pub(crate) received: Vec<(ReplicaId, After)>,
    /// Rows of a state transfer. The batch then contains nothing else.
    pub(crate) transferred: Option<TransferRows>,
    /// Whether this node's own bundles were pushed while the fsync ran.
    pub(crate) is_pushed: bool,
}

impl Batch {
    pub(crate) fn new(id: BatchId, submitted: Moment) -> Self {
        Batch {
            id,
            submitted,
            writes: Vec::new(),
            refusals: Vec::new(),
            cancelled: BTreeSet::new(),
            bundles: Vec::new(),
            paths: BTreeMap::new(),
            received: Vec::new(),
            transferred: None,
            is_pushed: false,
        }
    }

    /// Drops the staged entries of a batch that is not durable, and sends its clients `error`.
    pub(crate) fn abort(&self, cx: &mut Context, replica: &mut Replica, error: &WriteError) {
        replica.abort();
        let writes = self.writes.iter().map(|(write, _)| &write.request);
        let requests = writes.chain(self.refusals.iter().map(|(request, _)| request));
        for request in requests.filter(|request| !self.cancelled.contains(request)) {
            cx.reply_to_write(*request, Err(error.clone()));
        }
    }

    /// The path by which one of the batch's entries arrived.
    pub(crate) fn path_of(&self, dot: Dot) -> Path {
        match self.paths.range(..=dot).next_back() {
            Some((first, path)) if first.replica == dot.replica => *path,
            _ => Path::Local,
        }
    }

    /// The bundles of the writer `me`.
    pub(crate) fn own_bundles(&self, me: ReplicaId) -> Vec<Arc<Bundle>> {
        self.bundles.iter().filter(|bundle| bundle.first().replica == me).cloned().collect()
    }

    /// Whether one of the clients' writes has a condition.
    pub(crate) fn has_condition(&self) -> bool {
        self.writes.iter().flat_map(|(write, _)| &write.ops).any(Op::has_condition)
    }
}
