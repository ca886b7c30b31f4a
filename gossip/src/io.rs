//! Inputs and outputs of a [`Gossip`](crate::Gossip).
//!
//! The driver (see the [terms](crate#terms)) passes the inputs in, and carries the outputs out. For example,
//! one write of a client takes these steps:
//!
//! ```text
//! Input::Write       ->  Output::Persist    the driver appends the rows to its log
//! Input::Written     ->  Output::Send       the write travels to the peers while the fsync runs
//! Input::Persisted   ->  Output::Reply      the client gets its answer
//! ```

use crate::{Event, Message};
use chinwag_base::limits::UNTHROTTLED_GENERATIONS_MAX;
use chinwag_base::{DiskError, Generation, Lane, MemberState, Moment, NodeId, Role, WallTime};
use chinwag_crdt::{Bundle, Checkpoint, Clock, Dot, Op, OpError, Outcome, Replaced, Row};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

pub use chinwag_base::RequestId;

/// The id of one batch of rows that is written to disk in one group commit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BatchId(pub u64);

/// An input to the replication core.
#[derive(Debug, Clone, PartialEq)]
pub enum Input {
    /// The time returned by `next_deadline` has come.
    Tick,
    Message {
        from: NodeId,
        message: Message,
    },
    /// A part of a bulk frame has arrived from this peer, or at it. Requests to the peer are not late yet.
    BulkProgress {
        peer: NodeId,
        /// How much of the frame has arrived here; 0 for a frame to the peer.
        bytes: usize,
    },
    /// A peer is connected and admitted. Its messages are accepted from now on.
    PeerUp {
        peer: NodeId,
    },
    /// This node has seen that a member runs, at that time by the local wall clock. See
    /// [`Kept::last_seen`](crate::Kept::last_seen).
    Seen {
        member: NodeId,
        at: WallTime,
    },
    /// Writes from a letter of the member `from`, in the order of its log. The caller has verified them, and this
    /// node has all that they follow. They may be dropped, so keep the letter until the clock covers them.
    MailedWrites {
        from: NodeId,
        bundles: Vec<Arc<Bundle>>,
    },
    /// What the latest letters of a member say about it. Repeat this when the member's connection has ended, or its
    /// record has changed.
    MailedWord {
        from: NodeId,
        /// The process that has written them.
        generation: Generation,
        /// The writes on its disk.
        clock: Clock,
        /// When it wrote the last one, by its own wall clock.
        at: WallTime,
    },
    /// The mail for which barriers wait, in place of the earlier one.
    UnreadMail(UnreadMail),
    /// This process has not run for a while, so the messages that now arrive may be old.
    Resumed,
    /// Another connection to a connected peer has taken over, so the messages in flight may be lost or late.
    /// The peer is still the same process, and its known clock remains valid.
    ConnectionReplaced {
        peer: NodeId,
    },
    /// The last connection to a peer closed. The peer's clock no longer counts for waits, because the peer
    /// may return with another disk.
    PeerDown {
        peer: NodeId,
    },
    /// The differences to the last list of members, which includes offline ones and this node.
    MembersChanged {
        /// New or changed members.
        members: Vec<Member>,
        /// Nodes that are no longer members.
        gone: Vec<NodeId>,
    },
    /// Whether the member list given so far is complete; initially true. While it is false, as on a newcomer,
    /// no wait for other members succeeds and no convergence is reported.
    MembersKnown(bool),
    /// A wall-clock reading. The driver sends a reading regularly, for example every second; in between, the
    /// monotonic clock extrapolates.
    Wall(WallTime),
    /// A write request of a client.
    Write {
        /// Request id, repeated in the reply.
        request: RequestId,
        /// The operations, applied atomically. If they change nothing, or there are none, the wait is for all
        /// writes that this node has.
        ops: Vec<Op>,
        /// The members that must store the write durably before the reply.
        wait: Wait,
        /// The client's deadline, until which even offline members are awaited. With `None`, the wait ends as
        /// soon as the online members can't satisfy it, and after
        /// [`WAIT_DEFAULT_MS`](chinwag_base::limits::WAIT_DEFAULT_MS) at the latest.
        wait_until: Option<Moment>,
        /// Whether the values that it deletes must be saved first. See [`Undo`].
        has_undo: bool,
    },
    /// A client that will decide by the local state waits until this node has the writes that it has missed,
    /// as far as reachable members have them. Answered by [`Reply::Barrier`], usually at once.
    Barrier {
        request: RequestId,
        purpose: BarrierPurpose,
        /// Latest time of the reply.
        until: Moment,
    },
    /// The dials of [`Output::Search`] have ended. Pass the members that they have reached first.
    SearchEnded,
    /// Starts an exchange with each peer that has had no exchange after `since`, for
    /// [`Gossip::convergence_since`](crate::Gossip::convergence_since). Repeat this input while waiting,
    /// because an exchange may fail.
    CompareAll {
        /// Earlier exchanges don't count.
        since: Moment,
    },
    /// Asks the peers for their own summaries, if only a third member has reported that they agree. This
    /// lasts for one round, so repeat it while waiting for
    /// [`Live::has_all`](crate::Live::has_all). `CompareAll` includes it.
    VerifyAgreement,
    /// Whether this node is connected to only some of the online members by design;
    /// assumed not until this input says so.
    PartialMesh(bool),
    /// An operator accepts the replica's loss, which ends the incomplete state.
    AcceptLoss,
    /// See [`Integrity::forget_loss`](chinwag_crdt::Integrity::forget_loss).
    ForgetLoss,
    /// The client disconnected: no reply is needed. A write that hasn't been staged is dropped.
    Cancel {
        request: RequestId,
    },
    /// The disk has taken a batch, and its fsync is running. From now on the batch must become durable, or
    /// the process must end, because its own writes are sent to the peers. This input is optional.
    Written {
        batch: BatchId,
    },
    /// A batch of [`Output::Persist`] is durable.
    Persisted {
        batch: BatchId,
    },
    /// A batch is certainly *not* durable, so its dots are used again. This must not follow `Written`. If the
    /// driver can't tell whether the batch is durable, it must end the process instead.
    PersistFailed {
        batch: BatchId,
        why: DiskError,
    },
    /// The [`Undo`] of a batch could not be saved, and its rows were not written.
    UndoFailed {
        batch: BatchId,
    },
    /// Write a checkpoint now, and drop unneeded rows from the log.
    /// [`Gossip::is_checkpoint_done`] reports the completion.
    ///
    /// [`Gossip::is_checkpoint_done`]: crate::Gossip::is_checkpoint_done
    RequestCheckpoint,
    /// A measurement of the disk. Until the first one, it has room for any checkpoint.
    DiskSpace {
        /// The free bytes beyond its reserve; negative if the reserve is in use.
        usable_bytes: i64,
    },
    /// The last [`Output::Checkpoint`] is durable.
    Checkpointed,
    /// A checkpoint is certainly *not* durable.
    CheckpointFailed {
        why: DiskError,
    },
    /// A message couldn't be queued for a peer.
    /// Needed for bulk frames only: gossip frames may be dropped silently.
    SendRefused {
        to: NodeId,
        /// The lane that was full.
        lane: Lane,
    },
}

/// The letters that may have writes which this node lacks.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct UnreadMail {
    /// Whether a carrier is about to show its letters, which may be from any member.
    pub is_unlisted: bool,
    /// The members whose letters are about to be applied.
    pub senders: BTreeSet<NodeId>,
}

/// What replication needs to know about a member of the overlay.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    pub node: NodeId,
    pub state: MemberState,
    /// Whether the member is suspect, and has been silent for so long that a request no longer waits for it.
    pub is_silent: bool,
    /// Whether the member pays for its traffic. The rounds spare a link with such an end.
    pub is_metered: bool,
    /// The member's newest known generation.
    pub generation: Generation,
    /// The member's role. Only this node can be without one: after its removal, or if it has no overlay.
    /// It then neither writes nor deletes expired values.
    pub role: Option<Role>,
}

/// The members that must store a write durably before the client is answered.
/// This node counts as one of the members.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Wait {
    /// This node only.
    #[default]
    Local,
    /// This number of members.
    Count(usize),
    /// More than half of the members, online or not.
    Majority,
    /// All members, online or not.
    All,
    /// Every member that was online when the write became durable here,
    /// unless it goes offline or falls silent.
    Online,
}

/// An action that the replication core asks its driver to perform.
#[derive(Debug, Clone, PartialEq)]
pub enum Output {
    /// Send a message to some peers.
    Send {
        to: Vec<NodeId>,
        /// The lane, which is [`Message::lane`].
        lane: Lane,
        message: Message,
    },
    /// Write these rows durably, in this order, atomically; then answer `Persisted` or `PersistFailed`.
    /// The next batch follows only after that answer.
    Persist {
        batch: BatchId,
        /// The log position of the batch's first row.
        first: u64,
        /// The log rows to write.
        rows: Vec<Row>,
        /// The values that these rows delete or overwrite on the authority of a single peer.
        /// Save the values durably *before* the rows; if saving fails, the batch has failed.
        replaced: Vec<Replaced>,
        /// Save this durably before the rows too. If that fails, answer `UndoFailed`.
        undo: Option<Undo>,
    },
    /// Write this checkpoint atomically, after all earlier batches; then answer `Checkpointed` or
    /// `CheckpointFailed`. The next checkpoint follows only after that answer.
    /// Later batches may become durable first.
    Checkpoint {
        /// The cells that have changed since the last checkpoint.
        checkpoint: Box<Checkpoint>,
        /// Log rows up to this position are no longer needed, once the checkpoint includes them.
        cut: u64,
    },
    /// A client needs this member's own answer. Repeated while the connection is missing.
    Connect { peer: NodeId },
    /// A client is about to decide while no member is connected. Dial the members, and answer with
    /// [`Input::SearchEnded`].
    Search,
    /// The answer to a client's request. Each request that wasn't cancelled gets exactly one answer.
    Reply { request: RequestId, reply: Reply },
    /// An event, for logs and metrics.
    Event(Event),
}

/// The answer to a client's request.
#[derive(Debug, Clone, PartialEq)]
pub enum Reply {
    Written(Result<Written, WriteError>),
    Barrier(Result<(), BarrierError>),
}

/// What a client does after an [`Input::Barrier`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BarrierPurpose {
    /// A condition, an import or a restore, which must not go on after [`BarrierError::TimedOut`].
    Decision,
    /// A removal. It causes no dial, and waits for [`MEMBER_WAIT_MS`](chinwag_base::limits::MEMBER_WAIT_MS) at
    /// most. After [`BarrierError::TimedOut`] it removes what it sees, and reports that this node is behind.
    Removal,
}

/// Why a client hasn't passed an [`Input::Barrier`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BarrierError {
    /// These members may still have writes that this node lacks.
    TimedOut {
        awaited: Vec<NodeId>,
    },
    TooManyWaits,
}

/// A write that is durable on this node and possibly on other members.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Written {
    /// The write's dots, one per operation. A replica whose clock covers them has applied the write.
    pub token: Vec<Dot>,
    /// The outcome of each operation, as of the commit: concurrent increments get different sums.
    pub outcomes: Vec<Outcome>,
    /// Number of members that are known to store the write durably, including this node.
    pub holders: usize,
    /// Number of members that the wait required.
    pub needed: usize,
    /// Number of members, online or not.
    pub of: usize,
    /// Whether enough members confirmed the write. If not, the write is still applied and keeps replicating.
    pub met: bool,
    /// If too few members confirmed the write, the members that haven't, in id order.
    /// Otherwise those for which [`Wait::Online`] has stopped waiting.
    pub lacking: Vec<NodeId>,
    /// Time since the request.
    pub after: Duration,
}

/// Why a write was refused. None of its operations was applied.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum WriteError {
    /// An operation doesn't fit the type of the key's value.
    #[error(transparent)]
    Op(#[from] OpError),
    /// The queue for the disk is full.
    #[error("busy: {waiting} writes and entries wait for the disk; try again in a moment")]
    Busy {
        /// Number of entries in the queue.
        waiting: usize,
    },
    /// Too many clients are waiting for other members.
    #[error("busy: {waiting} clients wait for other members; try again in a moment, or do not wait")]
    TooManyWaits {
        /// Number of waiting clients.
        waiting: usize,
    },
    /// The node is handing its data over in order to leave the overlay.
    #[error("this node is leaving its overlay")]
    Leaving,
    /// Too many operations in one request.
    #[error("{ops} operations in one request; at most {max} are taken")]
    TooManyOps { ops: usize, max: usize },
    /// This node has been removed, or has no overlay.
    #[error("this node is not a member of an overlay, so it cannot write")]
    NoRole,
    /// This node has written in more than [`UNTHROTTLED_GENERATIONS_MAX`] generations,
    /// and hasn't run for a minute yet.
    #[error(
        "this node has restarted more than {UNTHROTTLED_GENERATIONS_MAX} times; it takes writes after running for a minute"
    )]
    RestartedTooOften,
    /// The disk refused the write.
    #[error("the disk did not take the write: {0}")]
    Storage(DiskError),
    /// See [`Input::UndoFailed`].
    #[error("cannot save the values for an undo")]
    UndoFailed,
}

/// The values that a client's write deletes. That write is alone in its batch, so no other one can come between
/// the reading and the delete, and a failure to save them costs no other write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Undo {
    pub request: RequestId,
    pub deleted: chinwag_crdt::Deleted,
}
