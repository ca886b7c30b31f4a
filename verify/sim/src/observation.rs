//! The observations of a run: the one stream that checkers, reports and plots read.
//!
//! A run is a sequence of [`Observation`]s in time order. Some are events of the nodes, some are actions of
//! the simulator or test (client requests and answers, crashes, cuts, disk damage), some are snapshots of a
//! node's state. Checkers read nothing else, so a test can pass them a handwritten history, a simulated one,
//! or one assembled from the logs of real daemons.

use chinwag_base::{Digest, Generation, Incarnation, Key, Moment, Value};
use chinwag_crdt::{ChangeKind, Clock, Dot, KeyContent, Op};
use chinwag_dht::Id;
use chinwag_membership::State;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// A machine of a run, by number. Number and key stay the same across restarts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Host(pub u32);

impl Host {
    /// The host's index in a list of all hosts.
    pub const fn index(self) -> usize {
        self.0 as usize
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{}", self.0)
    }
}

/// A client's request, numbered by the simulator or test; never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Request(pub u64);

#[derive(Debug, Clone, PartialEq)]
pub struct Observation {
    /// Time on the simulator's clock, which no node sees.
    pub at: Moment,
    pub fact: Fact,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Fact {
    /// A process started on a host. The membership view of the host's previous process no longer applies.
    Started {
        host: Host,
    },
    /// After the faults ended, a host ran `reach`, which asks every member to ping its peers.
    ReachChecked {
        /// The host that ran `reach`.
        host: Host,
        /// Number of running hosts.
        running: usize,
        /// Number of hosts that answered.
        answered: usize,
        /// Number of pairs of running hosts whose ping got no answer although it should have.
        unheard: usize,
    },
    Stopped {
        host: Host,
        how: Stop,
    },
    /// A process was suspended (SIGSTOP, a sleeping laptop).
    Paused {
        host: Host,
    },
    /// A suspended process runs again.
    Resumed {
        host: Host,
    },
    /// Time passed in one step, while every machine slept or was off.
    /// The times of observations don't include it.
    TimeSkipped {
        /// The skipped time.
        time: Duration,
    },
    /// A disk was damaged while no process ran on its host, or a hostile member with write access has deleted
    /// other members' writes.
    Damaged {
        host: Host,
        /// The kind of damage; `None` if it was a hostile member.
        how: Option<Damage>,
        /// Writes that only this disk had stored, or that the hostile member deleted.
        /// Losing these writes is no violation.
        lost: Vec<LostWrite>,
    },
    /// A log entry that another member has written became durable on a host, in a run with hostile members.
    EntryStored {
        host: Host,
        /// Whether the entry's author is hostile, or really wrote the entry.
        is_authentic: bool,
    },
    /// In a run with hostile members, a commit dropped values although no entry in the commit removes them.
    Erased {
        host: Host,
        /// The register values and set elements without a lease (an expiry) that are gone.
        erased: Vec<LostWrite>,
        /// The values of which the commit saved a copy before dropping them.
        saved: Vec<LostWrite>,
    },
    /// A node's access list contains the eviction of a member. Reported again at the end of the run.
    Evicted {
        host: Host,
        /// The evicted member.
        about: Host,
    },
    /// A node's access list has evictions of a member, and for each one its signer's eviction or a grant of
    /// its signer's rank.
    EvictionOverruled {
        host: Host,
        about: Host,
        /// Whether the node lists `about` as a member.
        is_listed: bool,
    },
    /// A node warns that the eviction of a member has no effect.
    EvictionUnsettled {
        host: Host,
        about: Host,
    },
    /// A node handles a frame of a hostile member.
    HostileFrame {
        host: Host,
        /// The hostile member.
        from: Host,
    },
    /// A part of a long frame arrived at a running node.
    BytesArrived {
        host: Host,
        from: Host,
    },
    /// The bytes of a chunk arrived at a node, in a run with [large
    /// chunks](crate::plan::FilePlan::chunk_bytes).
    ChunkArrived {
        host: Host,
        chunk: Id,
    },
    /// A link was cut in one direction.
    Cut {
        from: Host,
        to: Host,
    },
    /// Random loss has dropped one packet five times or more, so no probe arrives for the time `lasts`, as if
    /// the link were cut.
    ProbesStalled {
        from: Host,
        to: Host,
        lasts: Duration,
    },
    /// A cut link was restored.
    Restored {
        from: Host,
        to: Host,
    },
    /// A host's own link failed. The resulting cuts are reported too.
    Unplugged {
        host: Host,
    },
    Plugged {
        host: Host,
    },
    /// A host's address changed, and it lost its connections.
    Moved {
        host: Host,
    },
    /// A host's process has announced that its network is metered, or no longer is.
    Metered {
        host: Host,
        is_metered: bool,
    },
    /// A relay server has begun to behave in this way.
    RelayChanged {
        relay: usize,
        mode: crate::plan::RelayMode,
    },
    /// The members that a host shows as alive, and to which it has a working connection. It is reported each
    /// second if the plan has a relay server.
    PeersReached {
        host: Host,
        reached: Vec<Host>,
    },
    /// Two hosts have a new connection. It is reported if the plan has a relay server.
    Connected {
        hosts: [Host; 2],
        is_direct: bool,
    },
    /// A Wi-Fi, a NAT or a firewall drops these dials during the whole run.
    DialsBlocked {
        from: Host,
        to: Host,
    },
    /// A connection of a host was reset, or its process was asked to stop or to leave.
    Disturbed {
        host: Host,
    },
    /// No further fault happens from here on: all links are restored, all pauses over, all disks have space,
    /// and every process that is to run was started.
    Healed,
    /// Every running process considers exactly the running hosts alive,
    /// and has a working connection to each of these hosts.
    Meshed,
    /// A client enters the barrier before a condition on `key`.
    DecisionAsked {
        host: Host,
        key: Key,
        /// Whether the node has no connection to a member that it would wait for.
        is_alone: bool,
        /// The members that the node knows.
        members: Vec<Host>,
    },
    /// A client has passed the barrier before the removal of `key`.
    RemovalPassed {
        host: Host,
        key: Key,
        /// Whether the node has the key, which the client then deletes.
        is_seen: bool,
        /// Whether the node has reported that it still lacks writes.
        is_behind: bool,
    },
    /// A client sent a write request, which takes effect completely or not at all.
    WriteRequested {
        request: Request,
        /// The host that received the request.
        host: Host,
        /// The operations. Register values and set elements are used once per run.
        ops: Arc<[Op]>,
    },
    /// The write of this request waits for the online members.
    OnlineWaitBegan {
        request: Request,
        host: Host,
    },
    /// The write of this request waits for all members.
    FullWaitBegan {
        request: Request,
        host: Host,
    },
    /// A wait for all members ended.
    FullWaitEnded {
        request: Request,
        /// Whether the client gave a timeout. Otherwise it doesn't wait for offline members.
        has_timeout: bool,
        /// The members that haven't confirmed the write, as reported by the node.
        lacking: Vec<Host>,
    },
    /// The client was answered. A request without an answer, because the process died,
    /// may or may not have taken effect.
    WriteAnswered {
        request: Request,
        answer: Answer,
    },
    /// A node told a client that as many members have stored a write as the client waited for.
    WaitMet {
        request: Request,
        /// The members that the client waited for.
        wait: WaitFor,
        /// Number of hosts whose disks have stored the write.
        holders: usize,
        /// Number of members that the node must count, running or not.
        members: usize,
        /// The counted members whose disks have never stored the write.
        lacking: Vec<Host>,
    },
    /// A node reported that all members have the same state as the node.
    Converged {
        host: Host,
        /// The other members in the node's list.
        counted: Vec<Host>,
        /// The members that the node must take into account, running or not, and whose disks have never
        /// stored all writes in the node's state.
        lacking: Vec<Host>,
    },
    /// A node has reported these writes to be on all members, as `Known` or by `Converged`.
    WritesReported {
        host: Host,
        writes: Clock,
        /// Whether the event was `Known`.
        is_known: bool,
        /// Whether the node shows each member as alive.
        are_all_alive: bool,
        /// The members in the node's list whose disks have never stored all these writes.
        lacking: Vec<Host>,
    },
    /// A node has reported that the online members agree, after a member's return and without a change of its
    /// own state since.
    ReturnConfirmed {
        host: Host,
        /// The online members whose disks had a write at that return which the node still lacks.
        ahead: Vec<Host>,
    },
    /// A node's clock, its members or the peers with its state have changed, in a plan
    /// [in shifts](crate::plan::HouseholdPlan::is_in_shifts).
    SyncChanged {
        host: Host,
        view: SyncView,
    },
    /// A node reported that all online members have handed off their records.
    HandoffsFinished {
        host: Host,
        /// The online owners with room whose disks lack a record that an online member held when the wait
        /// began.
        lacking: Vec<Host>,
    },
    /// A node's state differs from that of a connected peer. Repeated every second.
    Differs {
        host: Host,
        peer: Host,
        /// A digest of both states.
        states: Digest,
    },
    /// A node reported that its state differs from a peer's and that sync makes no progress.
    DifferenceReported {
        host: Host,
        peer: Host,
    },
    /// A node deleted a value because its ttl had passed.
    Expired {
        host: Host,
        key: Key,
    },
    /// At the end of the run, a node still stores a value with a ttl,
    /// even if reads no longer return the value.
    TtlValueLeft {
        host: Host,
        key: Key,
    },
    /// A client presented the token of a write to a node, and waited for that node to apply the write.
    TokenAwaited {
        host: Host,
        /// The request that produced the token.
        request: Request,
        /// Whether the node answered that it has applied the write.
        is_reported: bool,
        /// Whether the node's state really contained the write.
        holds: bool,
    },
    /// A node applied an entry, so that reads now show the change.
    Applied {
        host: Host,
        key: Key,
        what: ChangeKind,
        /// Whether a client of this node wrote the entry.
        local: bool,
    },
    /// The same event as `Applied`, with the write and its way, for the checker of causality.
    Delivered(Delivery),
    /// A host may have sent a write of its own that it hasn't applied yet. If it loses power now, it never
    /// reports the write as its own.
    WriteSent {
        host: Host,
        key: Key,
        write: Dot,
    },
    /// A host's disk has exactly these writes. Reported at each start, and after each state transfer.
    ClockStored {
        host: Host,
        clock: Clock,
    },
    /// A node stores a part of a state transfer.
    CellsReceived {
        host: Host,
        /// The sender, if it is known.
        from: Option<Host>,
        /// The clock of the transfer's context; empty if this part has none, or if it is unknown.
        clock: Clock,
    },
    /// The log of a real daemon may lack events up to here, for example because the daemon was killed.
    LogInterrupted {
        host: Host,
    },
    /// The process that starts on this host is a hostile member.
    HostileStarted {
        host: Host,
    },
    /// A client sent the write of an import. Only the checker of causality follows its keys.
    ImportRequested {
        request: Request,
        host: Host,
        ops: Arc<[Op]>,
    },
    /// A hostile member that invents `after` lists has pushed or relayed this write.
    PastForged {
        write: Dot,
    },
    /// A read of one key on a running node.
    KeyRead {
        host: Host,
        key: Key,
        /// The value read; `None` if the key is absent.
        read: Option<KeyContent>,
    },
    Digests {
        host: Host,
        /// Digest of the node's replicated state.
        state: Digest,
        /// Digest of the node's causal clock.
        clock: Digest,
    },
    /// A client sent a put request for a DHT record.
    RecordPutRequested {
        request: Request,
        /// The host that received the request.
        host: Host,
        key: Key,
        /// The value, used once per run.
        value: Value,
    },
    /// A client sent a request to delete a DHT record.
    RecordDeleteRequested {
        request: Request,
        key: Key,
    },
    /// A node answered a client's put or delete of a DHT record.
    RecordAnswered {
        request: Request,
        /// Whether the change is durable on the requested number of owners.
        stored: bool,
    },
    /// A read of a record through a node, after all faults have ended.
    RecordRead {
        host: Host,
        key: Key,
        /// The live values; `None` if the read failed.
        values: Option<Vec<Value>>,
        /// The values that the record contains or has replaced, according to its causal context.
        seen: Vec<Value>,
    },
    /// A client began to put a file, or to undo its removal.
    UploadBegan {
        /// The host that received the request.
        host: Host,
        /// The key of the file's new version.
        version: Key,
        /// The file's chunks, including its manifest.
        chunks: Vec<Id>,
    },
    /// A client sent a request that gives up a version of a file: a removal, a replacement, a purge or a ttl.
    FileEnds {
        version: Key,
        /// The time for which the owners must still keep the chunks.
        after: Duration,
    },
    /// A node acknowledged the put of a file, or lists the file at the end of the run.
    FileNamed {
        host: Host,
        version: Key,
        /// The file's chunks that are on no disk.
        missing: Vec<Id>,
    },
    /// The last holder of a chunk deleted it.
    ChunkDropped {
        /// The holder.
        host: Host,
        chunk: Id,
        /// The versions with this chunk whose naming write is on the disk of a member.
        named: Vec<Key>,
        /// Whether the holder erased its disk after it had left the overlay.
        is_leaving: bool,
    },

    /// A host with room deletes an intact chunk for lack of a pin.
    ChunkCollected {
        host: Host,
        chunk: chinwag_dht::Id,
        /// The versions with this chunk that the host itself names, or lists as restorable.
        listed: Vec<Key>,
    },
    /// A step of a plan with files or a slow host was executed: a command, a fault, or the end of a fault.
    StepTaken,
    /// A node sent writes from its log, or cells, in such a plan.
    MissedWritesSent {
        host: Host,
    },
    /// A node sent the bytes of a chunk, in a run with files.
    ChunkSent {
        host: Host,
        chunk: Id,
    },
    /// The disk of this host has worked again for [a minute](crate::checkers::endless_work::CATCH_UP_TIME).
    DiskRecovered {
        host: Host,
        /// The owners with room that lack a chunk of a named file, although a connected member has it.
        lacking: Vec<(Host, Id)>,
        /// The chunks on the host's disk that no file needs.
        unneeded: Vec<Id>,
    },
    /// After all faults have ended and the nodes had time to collect, a host's disk was searched for chunks.
    ChunksListed {
        host: Host,
        /// The chunks on the disk that no file needs.
        unneeded: Vec<Id>,
    },
    /// A client has read a key that is absent on the host, because the host has lost a write to it.
    LostKeyRead {
        host: Host,
        key: Key,
        /// Whether the answer was that there is no such key, and not that the host can't tell.
        is_denied: bool,
    },
    /// At the end a host is incomplete, although a complete writer runs.
    LeftIncomplete {
        host: Host,
    },
    /// A node's view of a member changed.
    MemberChanged {
        /// The host whose view changed.
        host: Host,
        about: Host,
        /// The new state.
        state: State,
        /// The member's generation, if the event names it.
        generation: Option<Generation>,
        /// The member's incarnation, if the event names it.
        incarnation: Option<Incarnation>,
        /// Whether the member is considered suspect or down without confirmation by other members.
        /// Such a state isn't gossiped.
        unverified: bool,
    },
    /// The members whose last sighting by a node is new, and at most a second old. Repeated every second.
    PeersSeen {
        host: Host,
        seen: Vec<Host>,
    },
    /// The other members that a node shows as alive. Repeated every second.
    PeersShown {
        host: Host,
        alive: Vec<Host>,
    },
    /// Within the last second, a node has counted a dropout of its own.
    SilenceBlamed {
        host: Host,
    },
    /// A node warned that its own link is unstable.
    LinkBlamed {
        host: Host,
    },
    /// A node dropped a member from its member list.
    MemberRemoved {
        /// The host that dropped the member.
        host: Host,
        about: Host,
    },
    /// A snapshot of a node's view of a member.
    MemberSnapshot {
        /// The host whose view this is.
        host: Host,
        about: Host,
        /// The state; `None` if the member is unknown.
        state: Option<State>,
    },
    /// A measurement of a size that has a limit, such as the length of a queue.
    Measured {
        host: Host,
        /// The name of the limit in `base::limits`.
        bound: &'static str,
        /// The measured size.
        value: u64,
        /// The value of the limit.
        max: u64,
    },
    Mail(MailFact),
    Ended,
}

/// The facts of a plan with mail.
#[derive(Debug, Clone, PartialEq)]
pub enum MailFact {
    CarrierChanged {
        is_sound: bool,
    },
    /// A host's wall clock was moved.
    ClockChanged,
    /// A node asks the carrier to store a letter.
    Posted {
        host: Host,
        to: Host,
        name: chinwag_base::mail::LetterName,
        bytes: usize,
        /// Whether the node's access list has the recipient's eviction.
        is_evicted: bool,
        /// Whether it is a parcel whose writes all wait in the mailbox, in a run with two hosts.
        is_repeat: bool,
    },
    /// A client of a node that reaches the carrier has passed the barrier before a condition.
    BarrierPassed {
        host: Host,
        clock: Clock,
    },
    /// Repeated each second while the host reaches the carrier.
    Sampled {
        host: Host,
        sample: MailSample,
    },
}

#[derive(Debug, Clone, Default, PartialEq)]
pub struct MailSample {
    pub clock: Clock,
    /// The other members in the node's list.
    pub members: Vec<Host>,
    /// Those for which it says that all its writes are left.
    pub left_for: Vec<Host>,
    /// Whether it reads and posts letters.
    pub is_active: bool,
    /// Whether it says that it must meet a member.
    pub must_meet: bool,
    /// Whether its disk lacks a chunk of a named file, which the disk of the file's author has.
    pub lacks_chunks: bool,
    /// Whether it lacks one that the author lacks too. Another member sends that only after a week.
    pub awaits_other_holders: bool,
    /// Whether a wall clock is so wrong that a member seems to be silent for 30 days, and so gets no chunks.
    pub seems_silent: bool,
    /// Whether one of its mailboxes at a relay server has more than one letter.
    pub has_surplus: bool,
}

/// What a node has, and with which members it could share its knowledge now.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SyncView {
    pub clock: Clock,
    /// The other members in the node's list.
    pub members: Vec<Host>,
    /// Those that the node shows as down or stopped.
    pub offline: Vec<Host>,
    /// The running peers that have the node's state, and a working connection to it.
    pub in_sync: Vec<Host>,
    /// The members to which it has a working connection.
    pub connected: Vec<Host>,
}

/// A node's event about a key. The deliveries of one host are in the order of that host's events.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Delivery {
    pub host: Host,
    pub key: Key,
    pub what: ChangeKind,
    /// The write that caused the change; `None` if a state transfer doesn't show it.
    pub write: Option<Dot>,
    pub source: Source,
}

/// The way by which a write has reached a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Source {
    /// The node has made the write.
    Local,
    /// The writer has pushed the write, directly or along the rings.
    Push,
    /// The node has fetched the write from this peer's log.
    Fetch(Host),
    /// This peer has sent the write's effect in a state transfer.
    Transfer(Host),
    /// This member has left the write in a letter.
    Mail(Host),
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Source::Local => write!(f, "local"),
            Source::Push => write!(f, "pushed"),
            Source::Fetch(peer) => write!(f, "fetched from {peer}"),
            Source::Transfer(peer) => write!(f, "transferred from {peer}"),
            Source::Mail(member) => write!(f, "mailed by {member}"),
        }
    }
}

/// The cause of a process's end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stop {
    /// The process was killed with kill -9. Its host resets open connections and refuses new connections.
    Killed,
    /// The process's host lost power and answers no packets.
    PowerCut,
    /// The process shut down cleanly and announced the shutdown to its peers.
    Clean,
}

/// A kind of disk damage.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Damage {
    /// The disk is empty, but the host keeps its identity key.
    Wiped,
    /// The disk is restored to an earlier state.
    RolledBack,
    /// Some rows are corrupt. Their checksums reveal them, and they are skipped. At times the start can't
    /// locate the damage, and replaces the store by the intact rows of its log.
    Corrupt,
}

/// A write that may be lost permanently.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct LostWrite {
    pub key: Key,
    /// The register value or set element that was written, if any.
    pub value: Option<Value>,
    /// The request that made the write, if known.
    pub request: Option<Request>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    /// The write is durable.
    Written {
        /// Number of members that have stored the write durably, as reported by the node.
        holders: usize,
        /// Number of hosts whose disks really contain the write at the time of the answer.
        durable_on: usize,
        /// Whether as many members stored the write as the client asked for, as reported by the node.
        met: bool,
    },
    /// The write was refused and will never take effect.
    Refused,
}

/// The members whose acknowledgement a client awaits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum WaitFor {
    /// Only the host that receives the request.
    #[default]
    Local,
    /// More than half of all members.
    Majority,
    Online,
    All,
}
