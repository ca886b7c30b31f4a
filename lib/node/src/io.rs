//! Inputs and outputs of a node.
//!
//! The node does no I/O, so its driver (see the [terms](crate#terms)) carries out each [`Output`], and
//! reports the result as an [`Input`]. For example, after [`Output::Dial`] it opens a connection and passes
//! [`Input::Connected`]. From then on it writes the bytes of each [`Output::Send`] to that connection, and
//! passes each received message as an [`Input::Frame`].

use crate::event::Event;
use crate::leave::{LeaveError, Left};
use crate::mail::{self, Whereabouts};
use crate::queries::{EventPage, KeyQuestion, KeyReport, PageStart, TooManyQueries};
use chinwag_base::relay::RelayAddress;
use chinwag_base::{Address, Grant, Lane, Moment, NodeId, RequestId, WallTime};
use chinwag_crdt::{Checkpoint, Dot, Replaced, Row, Verifier};
use chinwag_gossip::BatchId;
use chinwag_membership::{DisconnectCause, StoredMembers};
use std::sync::Arc;
use std::time::Duration;

pub use chinwag_membership::Identity;

/// The settings of the three protocol state machines (cores): membership, gossip and DHT.
#[derive(Debug, Clone)]
pub struct Config {
    /// Settings of the membership protocol.
    pub membership: chinwag_membership::Config,
    pub gossip: chinwag_gossip::Config,
    pub dht: chinwag_dht::Config,
    /// Checks the signatures of received entries.
    /// Clones share a cache, so another thread can verify frames in advance.
    pub verifier: Verifier,
    pub decode_manifest: crate::files::ManifestDecoder,
}

/// The state that a start has read from the disk. The default is that of a new node.
#[derive(Debug, Clone, Default)]
pub struct Recovered {
    /// The replicated state: a checkpoint, and the log rows after it.
    pub state: chinwag_gossip::Recovered,
    /// The members and the access list.
    pub members: StoredMembers,
    /// The index of the stored DHT records.
    pub records: Vec<chinwag_dht::IndexEntry>,
    /// The last stored [`Node::ages`](crate::Node::ages).
    pub ages: Ages,
    /// The last [`Output::StoreRelays`], or the relay server of the invite.
    pub relays: Vec<RelayAddress>,
}

/// The ages of the values that expire, summed over all processes of this node.
/// The ages needn't be durable: an outdated or missing copy only delays deletions.
#[derive(Debug, Clone, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Ages {
    /// The ages of leases in the replicated state.
    pub leases: chinwag_crdt::LeaseAges,
    /// The ages of DHT records.
    pub records: chinwag_dht::Ages,
}

/// An input to the node, which either handles it or passes it to one of its three cores.
#[derive(Debug, Clone, PartialEq, derive_more::From)]
pub enum Input {
    /// The time returned by `next_deadline` has come.
    Tick,
    /// A frame arrived from a peer that the transport has authenticated and admitted.
    Frame {
        from: NodeId,
        lane: Lane,
        /// The frame's bytes, without the length prefix.
        bytes: Vec<u8>,
    },
    /// Like [`Input::Frame`], for a large frame that another thread has decoded and verified for this overlay.
    DecodedFrame { from: NodeId, frame: Box<crate::wire::VerifiedFrame> },
    /// The first `bytes` of a frame have arrived. Repeat this input while more arrive, at most
    /// every [`PARTIAL_FRAME_INTERVAL_MS`](chinwag_base::limits::PARTIAL_FRAME_INTERVAL_MS).
    PartialFrame { from: NodeId, lane: Lane, bytes: usize },
    /// The first connection to a peer opened.
    Connected {
        peer: NodeId,
        /// The peer's grant, verified by admission. The node derives the peer's role from this grant for as
        /// long as the peer is connected.
        grant: Box<Grant>,
    },
    /// The dial of [`Output::DialRelay`] has succeeded. The other inputs about this connection are those of a
    /// peer, but none of its frames reaches a protocol of members.
    RelayConnected { relay: NodeId },
    /// An invite has led to a member through this relay server, which is then used until its key has arrived.
    InvitedThrough(RelayAddress),
    /// A new connection to a connected peer has replaced the one in use. The frames that were in flight may
    /// be lost, or arrive seconds later, so the node repeats them as after a reconnection.
    ConnectionReplaced { peer: NodeId },
    /// The last connection to a peer closed.
    Disconnected { peer: NodeId, reason: DisconnectCause },
    /// A frame could not be queued for a peer.
    SendRefused {
        to: NodeId,
        /// The lane that was full.
        lane: Lane,
        /// The frame's `slot` from `Output::Send`, which tells whether membership,
        /// gossip or the DHT sent the frame.
        slot: u8,
    },
    /// A wall-clock reading. The node needs one each second, and checks the pins of files then.
    Wall(WallTime),
    /// A client waits until a write is visible on this node. Answered by [`Reply::Visible`].
    Await {
        /// Request id, repeated in the reply.
        request: RequestId,
        /// The write.
        token: Vec<Dot>,
        /// Latest time of the reply.
        until: Moment,
    },
    /// A client asks this node to hand its data over and leave the overlay permanently. Local writes are
    /// refused meanwhile. Answered by [`Reply::Left`]; after a success the driver stops the node and erases
    /// its key.
    Leave {
        /// Request id, repeated in the reply.
        request: RequestId,
        /// Leave even if the handoff fails, or no peer confirms the leave.
        force: bool,
        /// Deadline for handing the data over to other members;
        /// with `None` the handoff lasts as long as it makes progress.
        until: Option<Moment>,
    },
    /// A client asks another member for a page of its log. Answered by [`Reply::Log`], but without a timeout:
    /// the client cancels the request.
    QueryLog { request: RequestId, member: NodeId, start: PageStart },
    /// The answer to [`Output::ReadLog`].
    LogRead { peer: NodeId, number: u64, page: EventPage },
    /// Like [`Input::QueryLog`], for the member's value of a key. Answered by [`Reply::Key`].
    QueryKey { request: RequestId, member: NodeId, question: KeyQuestion },
    /// The answer to [`Output::ReadKey`].
    KeyRead { peer: NodeId, number: u64, report: KeyReport },
    /// Cancels the request of a client that disconnected, in whichever core has the request.
    Cancel { request: RequestId },
    /// An operator accepts that this node has lost keys or its list of members,
    /// and that no peer returns them.
    AcceptLoss,
    /// Checks the pins of files now, because a client waits for the result.
    ReviewPins,
    /// An input for the membership core: a client's request, addresses, tags,
    /// a failed dial or a stall of this process.
    #[from]
    Membership(chinwag_membership::Input),
    /// An input for the replication core: a client's request, or the end of a commit or of a checkpoint.
    #[from]
    Gossip(chinwag_gossip::Input),
    /// An input for the DHT core: a client's request, or the end of a commit or of a read.
    #[from]
    Dht(chinwag_dht::Input),
    #[from]
    Mail(mail::Input),
}

/// An output of the node: a frame, a dial, a disk operation, a reply or an event.
#[derive(Debug, Clone, PartialEq)]
pub enum Output {
    Send {
        to: NodeId,
        lane: Lane,
        /// The replacement slot: on the probe lane, a new frame replaces a queued frame with the same slot.
        slot: u8,
        /// The frame's bytes, without a length.
        bytes: Vec<u8>,
    },
    /// Open a connection. Answered by `Connected` or the membership's `DialFailed`.
    Dial {
        peer: NodeId,
        /// The member's addresses, best first.
        addresses: Vec<Address>,
    },
    /// Dial unverified addresses, beside any other dial of this peer, unless the same dial is running. Give
    /// up after `timeout`, and at a change of network. Answered by `Connected`, by `DialFailed` if the peer
    /// has proved its key, or not at all.
    DialDiscovered { peer: NodeId, addresses: Vec<Address>, timeout: Duration },
    /// Dial a peer whose direct connection is silent, unless such a dial is running. The old connection stays
    /// until the new one replaces it. Answered by `Route`, or not at all.
    Redial { peer: NodeId, addresses: Vec<Address> },
    /// Open a connection through the first of these relays that reaches the member, replacing any existing
    /// relayed connection. Answered by `Connected`, by the membership's `CircuitTimedOut`, or not at all.
    DialThrough {
        peer: NodeId,
        /// Directly connected members and relay servers, best first.
        relays: Vec<NodeId>,
    },
    /// Open a direct connection to a relay server. Answered by `RelayConnected` or the membership's
    /// `DialFailed`.
    DialRelay { relay: NodeId, address: RelayAddress },
    /// Store this list outside the replicated state, for [`Recovered::relays`]. It needs no answer.
    StoreRelays(Vec<RelayAddress>),
    /// Close all connections to a peer.
    Close { peer: NodeId },
    /// Write these log rows durably and atomically, then answer gossip with `Persisted` or `PersistFailed`.
    Persist {
        batch: BatchId,
        /// The log position of the batch's first row.
        first: u64,
        /// The log rows to write.
        rows: Vec<Row>,
        /// Values that these rows delete on a single peer's authority. Save the values durably *before* the
        /// rows; if saving fails, the batch has failed.
        replaced: Vec<Replaced>,
        /// Save this durably before the rows too. If that fails, answer gossip with `UndoFailed`.
        undo: Option<chinwag_gossip::Undo>,
    },
    /// Write this checkpoint atomically, after all earlier batches; then answer gossip with `Checkpointed` or
    /// `CheckpointFailed`.
    Checkpoint {
        /// The cells that have changed since the last checkpoint.
        checkpoint: Box<Checkpoint>,
        /// Log rows up to this position are no longer needed, once the checkpoint includes them.
        cut: u64,
    },
    /// Write these record changes durably and atomically, then answer the DHT with `Persisted` or
    /// `PersistFailed`.
    PersistRecords {
        batch: chinwag_dht::BatchId,
        /// The changes to DHT records, by id.
        changes: Vec<(chinwag_dht::Id, chinwag_dht::Change)>,
    },
    /// Look up the length of a blob's file, then answer the DHT with `Measured`.
    MeasureBlob { load: chinwag_dht::LoadId, id: chinwag_dht::Id },
    /// Read a blob's bytes, then answer the DHT with `Loaded`.
    LoadBlob {
        /// The id of this read, repeated in `Loaded`.
        load: chinwag_dht::LoadId,
        id: chinwag_dht::Id,
    },
    /// Read a page of this member's log for a peer's query, then answer with [`Input::LogRead`].
    ReadLog { peer: NodeId, number: u64, start: PageStart },
    /// Read a key for a peer's query as for a client, then answer with [`Input::KeyRead`].
    ReadKey { peer: NodeId, number: u64, question: KeyQuestion },
    /// Atomically replace the stored snapshot of members and access list, then answer the membership with
    /// `Stored`. An older snapshot that still waits for the disk may be skipped.
    Store { serial: u64, members: Arc<StoredMembers> },
    /// Run this job on any thread, then answer with [`mail::Input::Done`].
    MailJob { number: u64, job: Box<mail::Job> },
    /// Carry out this request in the folder for mail, after the earlier ones, then answer with
    /// [`mail::Input::FolderAnswer`].
    MailFolder { number: u64, request: chinwag_base::mail::Request },
    /// The access list has changed, which may change the set of peers that are allowed to connect.
    AccessChanged,
    /// The answer to a client's request.
    Reply { request: RequestId, reply: Reply },
    /// An event, for logs and metrics.
    Event(Event),
    /// The shutdown is announced: flush the lanes, then the process may exit.
    ShutdownReady,
}

/// The answer to a client's request.
#[derive(Debug, Clone, PartialEq)]
pub enum Reply {
    /// Whether the awaited write became visible in time; `None` if too many clients wait.
    Visible(Option<bool>),
    /// Whether this node has left.
    Left(Result<Left, LeaveError>),
    /// A page of another member's log.
    Log(Result<EventPage, TooManyQueries>),
    /// Another member's value of a key.
    Key(Result<KeyReport, TooManyQueries>),
    /// Where the awaited write is on its way to each other member.
    Sent(Vec<(NodeId, Whereabouts)>),
    Membership(chinwag_membership::Reply),
    Gossip(chinwag_gossip::Reply),
    Dht(chinwag_dht::Reply),
}
