//! Events of the replicated state: the source of logs, metrics, `watch` and the simulator's checkers.
//!
//! For example, a write in a healthy overlay causes [`Event::Applied`] and [`Event::Diverged`], and a moment
//! later [`Event::Converged`]. The crate's documentation explains the [terms](crate#terms).

use chinwag_base::{Digest, Key, NodeId};
use chinwag_crdt::{Change, Clock, Dot};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// An event that the replication core emits for logs, metrics and watchers.
#[derive(Debug, Clone, PartialEq)]
pub enum Event {
    /// An entry has become durable and visible on this node.
    Applied {
        /// Boxed, because it would double the size of each output, which passes through several queues.
        change: Box<Change>,
        /// The path by which the entry arrived.
        path: Path,
        /// The entry's age in milliseconds, by the writer's and the local wall clock;
        /// zero if the writer's clock is ahead.
        age_ms: u64,
    },
    /// Values of a cell may have been hidden or shown again, because a lease has expired or their writer went
    /// down or came back.
    VisibilityChanged {
        key: Key,
        /// What watchers see of that, which may be nothing.
        changes: Vec<Change>,
    },
    /// An anti-entropy exchange that this node started is complete:
    /// this node has every entry that the peer reported.
    ExchangeDone {
        peer: NodeId,
        /// Whether both sides were equal from the start.
        equal: bool,
        /// Number of entries sent to the peer since the exchange began. The peer may still request more.
        sent: usize,
        /// Number of entries received from the peer.
        received: usize,
        /// Duration of the exchange.
        after: Duration,
    },
    /// A peer has connected or returned, or is about to. [`Event::CaughtUp`] follows, and counts all
    /// entries that arrive by [`Path::Synced`] or [`Path::Transferred`] until then.
    CatchUpBegan,
    /// This node and the peers that have returned since [`Event::CatchUpBegan`] have each other's writes, or
    /// have stopped making progress.
    CaughtUp {
        /// The peers that have caught up; if none has, the peers that delivered the writes.
        peers: Vec<NodeId>,
        /// Writes that this node lacked and has fetched, from any peer.
        received: u64,
        /// Number of local writes that a returning peer lacked, whichever member delivered them;
        /// the maximum over the peers.
        sent: u64,
        /// Whether a state transfer was needed.
        by_cells: bool,
        /// Duration of the catch-up.
        after: Duration,
    },
    /// An anti-entropy exchange, or a request for entries or cells, was abandoned.
    ExchangeAbandoned { peer: NodeId, why: AbandonReason },
    /// All members are online and known to have this node's state; emitted once per change or new member.
    /// In a partial mesh, the peers report the state of the members that aren't connected to this node.
    Converged {
        /// The shared digest.
        digest: Digest,
        /// Number of members, including this node.
        members: usize,
        /// Time since the first write that some member lacked; without such a write,
        /// since a member's state became unknown.
        after: Duration,
        /// The part of `after` in which all members were reachable, and were known to differ.
        took: Duration,
    },
    /// All online members have this node's state, but some members are offline.
    /// Emitted after a state change or the return of a member, at most once a second.
    Partial {
        /// The shared digest.
        digest: Digest,
        /// Number of members that agree, including this node.
        members: usize,
        /// The offline members.
        missing: Vec<NodeId>,
    },
    /// Each member has had these writes on its disk at some time, although some member is offline now. That
    /// may rest on the word of other members. No `Known` or `Converged` has reported these writes before.
    Known {
        writes: Clock,
        /// Number of members, including this node.
        members: usize,
        /// The members that aren't known to have all known writes, each with the number of those.
        behind: Vec<(NodeId, u64)>,
        /// The offline members, which may have made further writes.
        absent: Vec<NodeId>,
    },
    /// A difference with a connected peer has made no progress for
    /// [`SYNC_STUCK_MS`](chinwag_base::limits::SYNC_STUCK_MS). Reported once until there is progress again.
    Stuck {
        peer: NodeId,
        /// Number of local writes that the peer isn't known to have.
        they_lack: u64,
        /// Number of the peer's writes that this node lacks.
        we_lack: u64,
        /// Time since the last progress.
        after: Duration,
    },
    /// Members no longer share one digest, after a write or after a member with another state appeared.
    Diverged {
        /// Our current digest.
        digest: Digest,
    },
    /// A peer's clock shows that the peer lacks local entries, which it will request. Emitted once until the
    /// peer is in sync again; [`Gossip::peers`](crate::Gossip::peers) has the current number.
    Behind {
        peer: NodeId,
        /// Number of missing entries.
        ops: u64,
    },
    /// A peer has applied exactly the same entries as this node but has a different state.
    /// Either side's memory or disk is corrupt, or the two nodes run incompatible versions.
    Corrupt {
        peer: NodeId,
        /// Our digest.
        ours: Digest,
        /// The peer's digest.
        theirs: Digest,
    },
    /// The timestamp of a received entry is far ahead of the local wall clock. The entry is kept.
    ClockAhead {
        /// The node that wrote the entry.
        peer: NodeId,
        /// How far the timestamp is ahead, in milliseconds.
        ms: u64,
    },
    /// The replica has refused a received bundle, whose first entry is `dot`.
    EntryRefused {
        from: NodeId,
        dot: Dot,
        /// The reason, as human-readable text.
        why: String,
    },
    /// Progress of a state transfer, which happens when no log has the missing entries any more. At most once
    /// a second.
    TransferProgress {
        from: NodeId,
        /// Cells received so far.
        cells: usize,
        /// Expected number of cells, if known.
        of: Option<usize>,
    },
    /// A state transfer from a peer has ended.
    TransferDone {
        /// The sender of the last cells.
        from: NodeId,
        cells: usize,
        /// Duration of the transfer.
        after: Duration,
    },
    /// This process has started with a replica that has lost state.
    Incomplete,
    /// The replica is no longer incomplete.
    Complete {
        /// Whether an operator has accepted the loss. Otherwise the replica has caught up with its peers.
        is_accepted: bool,
    },
    /// A state transfer has deleted or overwritten values on this replica. The values were saved first
    /// ([`Output::Persist`](crate::Output::Persist)).
    Replaced {
        /// The peer that sent the cells.
        from: NodeId,
        /// Number of keys that lost a value.
        keys: usize,
        /// Number of keys whose value was overwritten.
        overwritten: usize,
    },
    /// This node refused the cells or the causal context that a peer sent in a state transfer.
    TransferRefused {
        from: NodeId,
        /// The reason, as human-readable text.
        why: String,
    },
    /// A malicious member has signed two versions of one write. Members that have accepted different versions
    /// have different states.
    Forked {
        /// The write, with its author.
        dot: Dot,
    },
    /// This node has skipped some of its own dot counters. Misled by a malicious member, other members had
    /// removed or covered these dots before this node used them.
    Skipped {
        /// The last counter used.
        from: u64,
        /// The last counter skipped.
        to: u64,
    },
    /// Writing a checkpoint failed. The checkpoint will be retried.
    CheckpointFailed {
        /// Number of changed cells.
        cells: usize,
        /// The reason, as human-readable text.
        why: String,
    },
    /// A message was refused because it violates the protocol.
    MessageRefused { from: NodeId, why: Refusal },
    /// Received entries were dropped, because the queue for the disk is full.
    /// Anti-entropy will fetch them again.
    Overflow { from: NodeId, entries: usize },
    /// Writing a batch failed. The batch's clients have received an error, and its received entries will be
    /// requested again.
    StorageFailed {
        /// Number of entries, or of rows of a state transfer, that aren't durable.
        entries: usize,
        /// The reason, as human-readable text.
        why: String,
    },
}

/// The path by which an entry arrived.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Path {
    /// Written by a client of this node.
    Local,
    /// Pushed by its writer to all peers directly.
    Pushed {
        /// The writer.
        by: NodeId,
    },
    /// Forwarded along the rings.
    Relayed {
        /// The peer that forwarded the entry.
        by: NodeId,
    },
    /// Fetched in an exchange.
    Synced { from: NodeId },
    /// Contained in a state transfer, because no log has the entry any more.
    Transferred {
        /// The peer that sent the cell.
        from: NodeId,
    },
    /// Left in a letter by this member, which may be offline.
    Mailed { from: NodeId },
}

impl Path {
    /// The member from which the entry came.
    pub(crate) fn sender(self) -> Option<NodeId> {
        match self {
            Path::Local => None,
            Path::Pushed { by: peer }
            | Path::Relayed { by: peer }
            | Path::Synced { from: peer }
            | Path::Transferred { from: peer }
            | Path::Mailed { from: peer } => Some(peer),
        }
    }
}

/// Why an exchange or a request was abandoned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AbandonReason {
    /// The peer didn't answer in time.
    Timeout,
    /// The peer is disconnected.
    PeerDown,
    /// The peer's bulk lane is full.
    LaneFull,
    /// The peer didn't deliver entries or cells that its clock covers.
    Undelivered,
}

/// Why a message was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The message contains entries or cells that this node didn't request.
    #[error("it sent entries that were not asked for")]
    Unsolicited,
    /// The sender pushed entries that another node wrote.
    #[error("it pushed entries that it did not write")]
    NotAuthor,
    /// A clock that covers dots of this node that were never written.
    #[error("its clock covers writes that this node never made")]
    BogusClock,
    /// Pushed entries of an earlier generation than the peer's previous pushes.
    #[error("it pushed entries from before its restart")]
    StaleGeneration,
    /// The message requests too many cells.
    #[error("it asked for too many keys at once")]
    TooManyCells,
}
