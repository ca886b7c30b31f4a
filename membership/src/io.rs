//! Inputs and outputs of the `Membership` state machine.
//!
//! The state machine has no sockets, disk or clock. The code that runs it, the *driver*, carries out each
//! [`Output`] and reports what happens as an [`Input`]. For example, it answers [`Output::Dial`] with
//! [`Input::Connected`] or [`Input::DialFailed`].
//!
//! A *frame* is one message on a connection. The *view* is this node's member list, and the *access list* has
//! the signed evictions, leaves and grants that decide the membership.

use crate::connect::connections::Route;
use crate::event::Event;
use crate::message::{Message, ReachReport};
use crate::relay::message::{FromRelay, ToRelay};
use crate::view::record::Record;
use crate::view::stored::StoredMembers;
use chinwag_base::relay::{RelayAddress, Ticket};
use chinwag_base::{AccessChange, Address, Lane, Moment, NodeId, RequestId, Tags};
use core::net::IpAddr;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// An input of [`Membership`](crate::Membership).
#[derive(Debug, Clone, PartialEq)]
pub enum Input {
    /// The time that `next_deadline` returned has passed. Only this input runs timers, so after a stall the
    /// driver should pass the queued frames first.
    Tick,
    /// A frame from a member that the transport has authenticated and admitted.
    Message { from: NodeId, message: Message },
    /// A frame of another protocol (replicated state, DHT), or a part of any frame, arrived: a sign of life
    /// of a member or of a relay server.
    FrameReceived { peer: NodeId },
    /// The first connection to this member opened.
    Connected { peer: NodeId },
    /// The route of a peer's connection, reported after `Connected` and when a new connection to the peer
    /// replaces the old one. The default is [`Route::Local`].
    Route { peer: NodeId, route: Route },
    /// Another connection to a connected peer has taken over, so the messages in flight may be lost or late.
    ConnectionReplaced { peer: NodeId },
    /// Pings a connected peer out of turn, to measure or to test its path.
    Measure { peer: NodeId },
    /// A network interface of this machine has gained or lost an address.
    NetworkChanged,
    /// An interface has gained or lost an address just now. [`Input::NetworkChanged`] follows only when the
    /// routes have settled, and by then the first announcements of the new network have arrived.
    InterfacesChanged,
    /// The last connection to this member closed.
    Disconnected { peer: NodeId, reason: DisconnectCause },
    /// A dial requested by [`Output::Dial`] failed.
    DialFailed { peer: NodeId, why: DialFailure },
    /// A dial requested by [`Output::DialThrough`] has had no answer from this relay, not even a refusal.
    CircuitTimedOut { peer: NodeId, relay: NodeId },
    /// Another protocol has a frame for this member. The member is dialled at once, even if the mesh would
    /// include it only later or never, and the connection is kept for a while.
    ConnectionNeeded { peer: NodeId },
    /// A Kademlia lookup wants to ask this node: dial it once, unless it is known to be offline or removed,
    /// or too many dials are running. [`Membership::is_dialling`](crate::Membership::is_dialling) shows the
    /// decision.
    LookupDial {
        /// The node, which another member has named.
        peer: NodeId,
        /// The addresses that the other member has named, unverified.
        /// They are used only if the node isn't in the view.
        addresses: Vec<Address>,
    },
    /// The relay servers to stay connected to, in place of the earlier ones.
    Relays(Vec<RelayAddress>),
    /// The tickets of this node's invites, for the relay servers.
    Tickets(Vec<Ticket>),
    /// A client needs the relay servers, so the unconnected ones are dialled now.
    RelaysWanted,
    /// The dial of [`Output::DialRelay`] has succeeded. `Route`, `ConnectionReplaced` and `Disconnected` follow
    /// as for a member.
    RelayConnected { relay: NodeId },
    /// A frame from a relay server; `None` if it is no [`FromRelay`].
    RelayMessage { from: NodeId, message: Option<FromRelay> },
    /// Our listen addresses changed.
    Addresses(Vec<Address>),
    /// Our tags changed.
    Tags(Tags),
    /// A peer to dial until it connects, from an invite or from this user's runtime directory.
    Seed { peer: NodeId, addresses: Vec<Address> },
    /// The machine at `sender` has announced a peer on the local network, or has answered at an invite's
    /// address. It may be a stranger, so the addresses are tried only for 20 s.
    Discovered { sender: IpAddr, peer: NodeId, addresses: Vec<Address> },
    /// A client has waited for this member since that time.
    /// If no frame has arrived meanwhile, it is probed out of turn, or dialled as by [`Input::Wanted`].
    Awaited { peer: NodeId, since: Moment },
    /// A client's command needs these members, or has named them. Each unconnected one is dialled outside the
    /// budget of absent members, unless its last dial began less than ten seconds ago.
    Wanted(Vec<NodeId>),
    /// A client is about to decide alone, so the missing members and relay servers are dialled now, unless
    /// that has just failed. [`Membership::is_searching`](crate::Membership::is_searching) shows the end.
    Search,
    /// The driver measured that this process didn't run.
    Stalled {
        /// Duration of the stall.
        lasted: Duration,
    },
    /// The driver measured that this machine was suspended.
    Suspended { lasted: Duration },
    /// A client asks which members answer, and which can't reach each other. Answered by [`Reply::Reach`].
    Reach {
        /// Request id, repeated in the answer.
        request: RequestId,
    },
    /// Access changes (evictions, leaves, grants) that were signed on this node,
    /// or that a peer showed when it refused us.
    AccessChanges(Vec<Arc<AccessChange>>),
    /// The access list in a letter of the member `from`.
    MailedChanges { from: NodeId, changes: Vec<Arc<AccessChange>> },
    /// The records in a letter of the member `from`. The letter may be old, so they are no sign of life.
    MailedRecords { from: NodeId, records: Vec<Arc<Record>> },
    /// The snapshot of [`Output::Store`] with this serial number is durable.
    Stored {
        /// The serial number of the snapshot of members and access list.
        serial: u64,
    },
    /// Takes a scheduled snapshot now, for a client that waits until the view [is
    /// stored](crate::Membership::is_stored).
    Flush,
    /// An operator accepts that the list of members is lost: the known members count as all.
    AcceptPartialView,
    /// Asks the connected peers for a [receipt](crate::Membership::has_receipt).
    /// Repeat it until they have answered.
    RequestReceipts,
    /// Begins or cancels an attempt to leave: peers are asked whether they are leaving too.
    Leaving(bool),
    /// Stores this node's signed leave as [`StoredMembers::own_leave`], without sending it.
    StoreLeave(Arc<AccessChange>),
    /// Sends this node's signed leave to its peers, during an attempt to leave.
    /// [`Event::Left`] follows once a peer has stored it.
    Leave(Arc<AccessChange>),
    /// Announces a shutdown, because the process ends. The node stays a member.
    Stop,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum DisconnectCause {
    /// The peer reset the connection; the peer's process may be dead.
    Reset,
    /// The peer closed the connection. Its process may be dead, because the kernel closes the connections of
    /// a killed process.
    Closed,
    TimedOut,
    /// This node closed the connection: on [`Output::Close`], over a limit, or in favour of another
    /// connection to the same peer. Also used for a relayed connection,
    /// whose end proves nothing about the peer.
    Local,
    /// This machine has lost the address of the connection. [`Input::NetworkChanged`] follows only when its
    /// addresses have settled.
    Moved,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum DialFailure {
    /// The host refused: connection refused, port unreachable, or reset at once. No address timed out.
    Refused,
    /// The connection was refused, but perhaps by a captive portal or a firewall of this machine's network.
    /// Membership turns [`DialFailure::Refused`] into this until a member has answered across that network.
    Rejected,
    TimedOut,
    /// The peer answered and doesn't admit us.
    Denied(String),
    /// The peer answered, and has no capacity for a connection now.
    Busy,
    /// The connection broke during the handshake. The peer's process is ending, or it is busy.
    Reset,
    /// Another node answered at the peer's address, which the router may have given to another machine.
    WrongPeer,
    /// Anything else: no address, no route, our own limit.
    Other,
}

#[derive(Debug, Clone, PartialEq)]
pub struct ReachResult {
    /// Members that were alive or suspect at the time of the query, without this node.
    pub asked: BTreeSet<NodeId>,
    /// The reports in id order, including this node's, each with the time that it took to arrive.
    pub reports: Vec<(ReachReport, Duration)>,
    /// Time until the last answer, or until the query timed out.
    pub after: Duration,
}

/// The answer to a client's request.
#[derive(Debug, Clone, PartialEq)]
pub enum Reply {
    /// The result of a reach query; `None` if too many reach queries are open.
    Reach(Option<ReachResult>),
}

/// An output of [`Membership`](crate::Membership).
#[derive(Debug, Clone, PartialEq)]
pub enum Output {
    /// Send a frame. It is dropped if no connection is open.
    Send {
        to: NodeId,
        /// The lane: the class of traffic (probe, gossip or bulk).
        lane: Lane,
        message: Message,
    },
    /// Open a direct connection, in place of a running dial to other addresses. The driver answers with
    /// `Connected` or `DialFailed`; if the member is connected through a relay, with `Route` or not at all.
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
    /// Open a connection through the first of these relays that reaches the member, replacing any relayed
    /// connection. Answered by `Connected`, by `CircuitTimedOut`, or not at all.
    DialThrough {
        peer: NodeId,
        /// Directly connected members and relay servers, best first.
        relays: Vec<NodeId>,
    },
    /// Open a direct connection to a relay server, which has no grant. Answered by `RelayConnected` or
    /// `DialFailed`.
    DialRelay { relay: NodeId, address: RelayAddress },
    /// Send a frame to a connected relay server.
    SendToRelay { relay: NodeId, message: ToRelay },
    /// Close all connections to a member that is down, is removed, or isn't needed.
    Close { peer: NodeId },
    /// Store this snapshot atomically in place of the previous one, then answer with `Stored`.
    /// A snapshot that still waits for the disk may be skipped.
    Store {
        /// The serial number of the snapshot of members and access list.
        serial: u64,
        /// The members and the access list.
        members: Arc<StoredMembers>,
    },
    /// The access list has changed, so the set of peers that may connect may have changed.
    AccessChanged,
    /// The answer to a client's request.
    Reply { request: RequestId, reply: Reply },
    /// An event, for logs and metrics.
    Event(Event),
    /// The shutdown is announced: flush the lanes, then the process may exit.
    ShutdownReady,
}
