//! Events of the replicated state: the source of logs, metrics, `watch` and the simulator's checkers.

use chinwag_base::{Digest, Key, NodeId};
use chinwag_crdt::{Change, Dot, Read};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// An event.
#[derive(Debug, Clone, PartialEq)]
pub enum Event {
    /// An entry has become durable and visible on this node.
    Applied {
        /// The resulting change.
        change: Change,
        /// The path by which the entry arrived.
        path: Path,
        /// Its age by its origin's wall clock and ours, in milliseconds; zero if the origin's clock is ahead.
        age_ms: u64,
    },
    /// Values of a cell may have been hidden or shown again, because a lease is over or their writer is down or back.
    VisibilityChanged {
        /// The key or field.
        key: Key,
        /// The contents that earlier changes may suggest: see [`chinwag_crdt::Replica::take_keys_hidden_or_shown_by_leases`].
        stored: Vec<Read>,
    },
    /// An exchange that we started is complete: we hold everything that the peer reported.
    ExchangeDone {
        /// The peer.
        peer: NodeId,
        /// Whether both sides were equal from the start.
        equal: bool,
        /// Entries sent to the peer since the exchange began. It may still request more.
        sent: usize,
        /// Entries received.
        received: usize,
        /// Duration.
        after: Duration,
    },
    /// A peer has connected, or an offline member is about to. [`Event::CaughtUp`] follows, and counts all entries that
    /// arrive by [`Path::Synced`] or [`Path::Transferred`] until then.
    CatchUpBegan,
    /// This node and the peers that have connected since [`Event::CatchUpBegan`] hold each other's writes, or have
    /// stopped making progress.
    CaughtUp {
        /// The peers that have caught up; if none has, the peers that delivered the writes.
        peers: Vec<NodeId>,
        /// Writes that this node lacked and has fetched, from any peer.
        received: u64,
        /// Writes that this node held and a peer lacked, whichever member delivered them; the highest number among the peers.
        sent: u64,
        /// Whether a state transfer was needed.
        by_cells: bool,
        /// Duration.
        after: Duration,
    },
    /// An exchange, or the request for a chunk, was abandoned.
    ExchangeAbandoned {
        /// The peer.
        peer: NodeId,
        /// The reason.
        why: AbandonReason,
    },
    /// All members are online and known to hold our state. Reported once per change. Requires a connection to every
    /// member, because unconnected ones send no summaries.
    Converged {
        /// The shared digest.
        digest: Digest,
        /// Number of members, including this node.
        members: usize,
        /// Time since the first write that some member lacked; without such a write, since a member's state became unknown.
        after: Duration,
    },
    /// All online members hold our state, but some members are offline. Reported after a change of the state or the return of
    /// a member, at most once a second.
    Partial {
        /// The shared digest.
        digest: Digest,
        /// Number of members that agree, including this node.
        members: usize,
        /// The offline members. With `members`, they are all members.
        missing: Vec<NodeId>,
    },
    /// A difference with a connected peer has made no progress for
    /// [`SYNC_STUCK_MS`](chinwag_base::limits::SYNC_STUCK_MS). Reported once until there is progress again.
    Stuck {
        /// The peer.
        peer: NodeId,
        /// Number of our writes that it isn't known to hold.
        they_lack: u64,
        /// Number of its writes that we lack.
        we_lack: u64,
        /// Time since the last progress.
        after: Duration,
    },
    /// Members no longer share one digest, after a write or after a member with another state appeared.
    Diverged {
        /// Our current digest.
        digest: Digest,
    },
    /// A peer's clock shows that it lacks entries that we hold. It will request them. Reported once until the peer is
    /// in sync again; [`Gossip::peers`](crate::Gossip::peers) has the current number.
    Behind {
        /// The peer.
        peer: NodeId,
        /// Number of missing entries.
        ops: u64,
    },
    /// A peer has applied exactly our entries but holds another state: memory or disk of one side is corrupt, or the
    /// two run incompatible versions.
    Corrupt {
        /// The peer.
        peer: NodeId,
        /// Our digest.
        ours: Digest,
        /// The peer's digest.
        theirs: Digest,
    },
    /// The wall-clock time of an entry is far ahead of ours. The entry is kept.
    ClockAhead {
        /// The node that wrote it.
        peer: NodeId,
        /// Difference in milliseconds.
        ms: u64,
    },
    /// A received entry was refused.
    EntryRefused {
        /// The sender.
        from: NodeId,
        /// The entry.
        dot: Dot,
        /// The reason, for people.
        why: String,
    },
    /// Progress of a state transfer, which happens when no log has the missing entries any more. At most once
    /// a second.
    TransferProgress {
        /// The sender.
        from: NodeId,
        /// Cells received so far.
        cells: usize,
        /// Expected number of cells, if known.
        of: Option<usize>,
    },
    /// The whole state has been compared cell by cell.
    TransferDone {
        /// The sender of the last cells.
        from: NodeId,
        /// Number of cells received.
        cells: usize,
        /// Duration.
        after: Duration,
    },
    /// Cells damaged on disk can't be restored from any member: their content is lost.
    CellsLost {
        /// Their keys.
        keys: Vec<Key>,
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
    /// A slice or the context of a state transfer was refused.
    TransferRefused {
        /// The sender.
        from: NodeId,
        /// The reason, for people.
        why: String,
    },
    /// A malicious member has signed two versions of one write. Members that have accepted different ones hold
    /// different states.
    Forked {
        /// The write, with its author.
        dot: Dot,
    },
    /// Other members have removed or covered writes that this node hasn't made, misled by a malicious one. It doesn't use
    /// these counters any more.
    Skipped {
        /// The last counter used.
        from: u64,
        /// The last counter skipped.
        to: u64,
    },
    /// Writing a checkpoint failed. It will be retried.
    CheckpointFailed {
        /// Number of changed cells.
        cells: usize,
        /// The reason, for people.
        why: String,
    },
    /// A message was refused that a correct peer never sends.
    MessageRefused {
        /// The sender.
        from: NodeId,
        /// The violation.
        why: Refusal,
    },
    /// Received entries were dropped, because the queue for the disk is full. Anti-entropy will fetch them again.
    Overflow {
        /// The sender.
        from: NodeId,
        /// Number of entries.
        entries: usize,
    },
    /// Writing a batch failed. Its clients have received an error; received entries will be requested again.
    StorageFailed {
        /// Number of entries, or of rows of a state transfer, that aren't durable.
        entries: usize,
        /// The reason, for people.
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
    /// Forwarded along the tree.
    Relayed {
        /// The peer that forwarded it.
        by: NodeId,
    },
    /// Fetched in an exchange.
    Synced {
        /// The peer.
        from: NodeId,
    },
    /// Contained in a state transfer, because no log has the entry any more.
    Transferred {
        /// The peer that sent the cell.
        from: NodeId,
    },
}

impl Path {
    /// The peer from which the entry came.
    pub(crate) fn peer(self) -> Option<NodeId> {
        match self {
            Path::Local => None,
            Path::Pushed { by: peer }
            | Path::Relayed { by: peer }
            | Path::Synced { from: peer }
            | Path::Transferred { from: peer } => Some(peer),
        }
    }
}

/// Why an exchange or a request was abandoned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AbandonReason {
    /// No answer in time.
    Timeout,
    /// The peer is disconnected.
    PeerDown,
    /// The peer's bulk lane is full.
    LaneFull,
    /// The peer didn't deliver what it claimed to hold.
    Undelivered,
    /// Our own disk refused the entries.
    Disk,
}

/// Why a message was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// A chunk, or entries in it, that weren't requested.
    #[error("it sent entries that were not asked for")]
    Unsolicited,
    /// Pushed entries with another author than the sender.
    #[error("it pushed entries that it did not write")]
    NotAuthor,
    /// A clock that covers dots of this node that were never written.
    #[error("its clock covers writes that this node never made")]
    BogusClock,
    /// Pushed entries of an earlier generation than those pushed before.
    #[error("it pushed entries of an earlier generation")]
    StaleGeneration,
    /// A request for more than a chunk, or for invalid ranges.
    #[error("it asked for a malformed range of entries")]
    MalformedWant,
}
