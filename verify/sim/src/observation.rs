//! The observations of a run: the one stream that checkers, reports and plots read.
//!
//! A run is a sequence of [`Observation`]s in time order. Some are events of the nodes, some are actions of the driver
//! (client requests and answers, crashes, cuts, disk damage), some are snapshots of a node's state. Checkers read
//! nothing else, so a test can pass them a handwritten history, a simulated one, or one assembled from the logs of real
//! daemons.

use crate::plan::WaitFor;
use chinwag_base::{Digest, Generation, Incarnation, Key, Moment, Value};
use chinwag_crdt::{ChangeKind, Op, Read};
use chinwag_membership::State;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// A machine of a run, by number. Number, key and address stay the same across restarts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Host(pub u32);

impl Host {
    /// Its index in a list of all hosts.
    pub const fn index(self) -> usize {
        self.0 as usize
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{}", self.0)
    }
}

/// A client's request, numbered by the driver; never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Request(pub u64);

/// One observation.
#[derive(Debug, Clone, PartialEq)]
pub struct Observation {
    /// Time on the simulator's clock, which no node sees.
    pub at: Moment,
    /// The observed fact.
    pub fact: Fact,
}

/// The kinds of observation.
#[derive(Debug, Clone, PartialEq)]
pub enum Fact {
    /// A process started on a host. The beliefs of an earlier one are gone.
    Started {
        /// The host.
        host: Host,
    },
    /// After healing, a host made a reach call.
    ReachChecked {
        /// The caller.
        host: Host,
        /// Number of running hosts.
        running: usize,
        /// Number of hosts that answered.
        answered: usize,
        /// Number of pairs of running hosts in which one didn't hear the other, but should have.
        unheard: usize,
    },
    /// A process ended.
    Stopped {
        /// The host.
        host: Host,
        /// The cause.
        how: Stop,
    },
    /// A process was suspended (SIGSTOP, a sleeping laptop).
    Paused {
        /// The host.
        host: Host,
    },
    /// A suspended process runs again.
    Resumed {
        /// The host.
        host: Host,
    },
    /// Time passed in one step, while every machine slept or was off. The times of observations don't include it.
    TimeSkipped {
        /// The skipped time.
        time: Duration,
    },
    /// A disk was damaged while no process ran on its host, or a hostile member that may write has removed writes.
    Damaged {
        /// The host.
        host: Host,
        /// The kind of damage; `None` if it was a hostile member.
        how: Option<Damage>,
        /// Writes that only this disk held durably, or that the member has removed; losing them is no violation.
        lost: Vec<LostWrite>,
    },
    /// An entry that another member has written became durable on a host, in a run with hostile members.
    EntryStored {
        /// The host.
        host: Host,
        /// Whether its author has written it, as far as the author is correct, and may write.
        is_authentic: bool,
    },
    /// A commit took values away that none of its entries removes, in a run with hostile members.
    Erased {
        /// The host.
        host: Host,
        /// The register values and set elements without a lease that are gone.
        erased: Vec<LostWrite>,
        /// The values that the commit saved.
        saved: Vec<LostWrite>,
    },
    /// A node's access list has an eviction. Repeated at the end of the run.
    Evicted {
        /// The node's host.
        host: Host,
        /// The evicted member.
        about: Host,
    },
    /// A node drops or refuses a guest whose time is over by its clock. That may be undone.
    GuestEnded {
        /// The node's host.
        host: Host,
        /// The guest.
        about: Host,
    },
    /// A node handles a frame of a hostile member.
    HostileFrame {
        /// The node's host.
        host: Host,
        /// The hostile member.
        from: Host,
    },
    /// A link was cut in one direction.
    Cut {
        /// The sending host.
        from: Host,
        /// The receiving host.
        to: Host,
    },
    /// A cut link was restored.
    Restored {
        /// The sending host.
        from: Host,
        /// The receiving host.
        to: Host,
    },
    /// No further fault happens from here on: all links are restored, all pauses over, all disks have space, and every
    /// process that is to run was started.
    Healed,
    /// Every running process considers exactly the running hosts alive, and has a working connection to each of them.
    Meshed,
    /// A client sent a write request, which takes effect completely or not at all.
    WriteRequested {
        /// The request.
        request: Request,
        /// The host that received it.
        host: Host,
        /// The operations. Register values and set elements are used once per run.
        ops: Arc<[Op]>,
    },
    /// The client was answered. A request without an answer, because the process died, may or may not have taken
    /// effect.
    WriteAnswered {
        /// The request.
        request: Request,
        /// The answer.
        answer: Answer,
    },
    /// A node answered that the wait of a write is met.
    WaitMet {
        /// The request.
        request: Request,
        /// The wait.
        wait: WaitFor,
        /// Number of hosts whose disks have stored the write.
        holders: usize,
        /// Number of members that the node has to count.
        members: usize,
        /// The counted members whose disks have never stored the write.
        lacking: Vec<Host>,
    },
    /// A node reported that all members have its state.
    Converged {
        /// The node's host.
        host: Host,
        /// The members that it has to count, and whose disks have never stored all of its writes.
        lacking: Vec<Host>,
    },
    /// A node's state differs from that of a connected peer. Repeated every second.
    Differs {
        /// The node's host.
        host: Host,
        /// The peer.
        peer: Host,
        /// A digest of both states.
        states: Digest,
    },
    /// A node reported that its difference to a peer makes no progress.
    DifferenceReported {
        /// The node's host.
        host: Host,
        /// The peer.
        peer: Host,
    },
    /// A node deleted a value for its ttl.
    Expired {
        /// The node's host.
        host: Host,
        /// The value's key.
        key: Key,
    },
    /// At the end, a node stores a value with a ttl, hidden or not.
    TtlValueLeft {
        /// The node's host.
        host: Host,
        /// The value's key.
        key: Key,
    },
    /// A client with the token of a write waited at a node until the write was visible there.
    TokenAwaited {
        /// The node's host.
        host: Host,
        /// The request that produced the token.
        request: Request,
        /// Whether the node reported it as visible.
        is_reported: bool,
        /// Whether it was visible in the node's state.
        holds: bool,
    },
    /// An entry became visible at a node.
    Applied {
        /// The node's host.
        host: Host,
        /// The key.
        key: Key,
        /// The change.
        what: ChangeKind,
        /// Whether a client of this node wrote it.
        local: bool,
    },
    /// A read of one key on a running node.
    KeyRead {
        /// The node's host.
        host: Host,
        /// The key.
        key: Key,
        /// The result.
        read: Option<Read>,
    },
    /// The digests of a node.
    Digests {
        /// The node's host.
        host: Host,
        /// Digest of its replicated state.
        state: Digest,
        /// Digest of its clock.
        clock: Digest,
    },
    /// A client sent a put request for a DHT record: an element to add to a set.
    RecordPutRequested {
        /// The request.
        request: Request,
        /// The host that received it.
        host: Host,
        /// The record's key.
        key: Key,
        /// The element, used once per run.
        element: Value,
    },
    /// A client sent a request to delete a DHT record.
    RecordDeleteRequested {
        /// The request.
        request: Request,
        /// The record's key.
        key: Key,
    },
    /// The put or delete was answered.
    RecordAnswered {
        /// The request.
        request: Request,
        /// Whether the change is durable on the requested number of owners.
        stored: bool,
    },
    /// A read of a record through a node, after healing.
    RecordRead {
        /// The node's host.
        host: Host,
        /// The record's key.
        key: Key,
        /// The elements; `None` if the read failed.
        elements: Option<Vec<Value>>,
    },
    /// A node's belief about a member changed.
    MemberChanged {
        /// The observer.
        host: Host,
        /// The member.
        about: Host,
        /// The new state.
        state: State,
        /// The member's generation, if the event names it.
        generation: Option<Generation>,
        /// The member's incarnation, if the event names it.
        incarnation: Option<Incarnation>,
        /// Whether it is by silence alone; such a belief isn't gossiped.
        unverified: bool,
    },
    /// A node no longer shows a member.
    MemberRemoved {
        /// The observer.
        host: Host,
        /// The member.
        about: Host,
    },
    /// A snapshot of a node's belief about a member.
    MemberSnapshot {
        /// The observer.
        host: Host,
        /// The member.
        about: Host,
        /// The state; `None` if the member is unknown.
        state: Option<State>,
    },
    /// A measured size that has a bound.
    Measured {
        /// The host.
        host: Host,
        /// The name of its bound in `base::limits`.
        bound: &'static str,
        /// The measured size.
        value: u64,
        /// The bound.
        max: u64,
    },
    /// The run is over.
    Ended,
}

/// The cause of a process's end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stop {
    /// kill -9: its host resets open connections and refuses new ones.
    Killed,
    /// Its host lost power and answers nothing.
    PowerCut,
    /// It was shut down, and announced that to its peers.
    Clean,
}

/// A kind of disk damage.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Damage {
    /// Empty: a new disk with the old key.
    Wiped,
    /// Restored to an earlier state.
    RolledBack,
    /// Some rows are corrupt. Their checksums reveal them, and they are skipped.
    Corrupt,
}

/// A write that may be lost permanently.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct LostWrite {
    /// Its key.
    pub key: Key,
    /// The register value or set element that was written, if any.
    pub value: Option<Value>,
    /// The request that wrote it.
    pub request: Option<Request>,
}

/// A node's answer to a write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    /// The write is durable.
    Written {
        /// Number of members that hold it durably, as reported by the node.
        holders: usize,
        /// Number of hosts whose disks contain it at this moment.
        durable_on: usize,
        /// Whether the requested number of holders was reached, as reported by the node.
        met: bool,
    },
    /// It had no effect and won't have any.
    Refused,
}
