//! The events that the network delivers to the driver, and the ways in which a connection fails.

use super::admission::RefusalReason;
use chinwag_base::{Address, Grant, Lane, NodeId, Removal};
use chinwag_membership::Route;
use std::io;
use std::net::IpAddr;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DisconnectReason {
    /// The connection ended without a goodbye frame: the peer's process died,
    /// or the network cut the connection.
    #[error("reset")]
    Reset,
    /// The peer sent a goodbye frame, which closes the connection gracefully.
    #[error("closed by peer")]
    ClosedByPeer,
    /// This node closed the connection, see [`Network::close`](super::Network::close).
    #[error("closed by us")]
    ClosedByUs,
    /// No data arrived for too long.
    #[error("timed out")]
    TimedOut,
    /// The peer's process restarted or moved, and has connected again;
    /// or another connection has replaced this one.
    #[error("superseded")]
    Superseded,
    /// This machine has lost the local IP address that the connection used.
    #[error("this machine has lost its address")]
    Moved,
    /// The connection was relayed, and the connection to the relay has ended.
    #[error("the relay is lost")]
    RelayLost,
    /// The peer violated the lane protocol. The text describes the violation.
    #[error("misbehaved: {0}")]
    Misbehaved(&'static str),
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DialFailure {
    /// The remote system refused: no program listens on the port.
    #[error("no daemon listens there")]
    Refused,
    /// The connection was reset during the handshake: the process is ending, or its admission queue is full.
    #[error("it closed the connection; it may be stopping or busy")]
    Reset,
    /// The peer did not answer before the dial timeout.
    #[error("no answer in time")]
    TimedOut,
    /// The peer answered, and one side did not admit the other.
    #[error("{0}")]
    Denied(RefusalReason),
    /// The peer answered with the proof that this node, or an admin in the chain of signers of its grant,
    /// is evicted.
    #[error("this machine was evicted from the overlay")]
    Evicted(Box<Removal>),
    /// Another node answered at these addresses.
    #[error("another node answered: {0}")]
    WrongPeer(NodeId),
    /// There is no address to try, or all of them are this node's own.
    #[error("there is no address to try")]
    NoAddress,
    /// The DNS name of a relay server has no address, for this reason.
    #[error("its name does not resolve: {0}")]
    Unresolved(String),
    /// Any other error, as text.
    #[error("{0}")]
    Other(String),
}

impl DialFailure {
    /// Whether the dialled peer has proved its key, and one side has then not admitted the other,
    /// for a reason that a machine between them can't cause.
    pub fn is_denial(&self) -> bool {
        match self {
            DialFailure::Denied(reason) => !reason.is_temporary(),
            other => matches!(other, DialFailure::Evicted(_)),
        }
    }

    /// The failure in words, if the dialled node is a relay server.
    pub fn describe_for_relay(&self) -> String {
        match self {
            DialFailure::Refused => "nothing listens on its port".to_owned(),
            DialFailure::WrongPeer(_) => "a relay with another code, or a daemon, answers there".to_owned(),
            other => other.to_string(),
        }
    }
}

/// The route and address of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Path {
    /// The kind of network, or the relay.
    pub route: Route,
    /// The peer's address on a direct connection: the one dialled, or the source of its connection.
    pub address: Option<Address>,
    /// Whether this node dialled the connection, rather than accepted it.
    pub dialled: bool,
}

impl Path {
    /// Whether the connection uses no relay.
    pub fn is_direct(&self) -> bool {
        !matches!(self.route, Route::Relay(_))
    }
}

/// An event or a frame from the network.
#[derive(Debug, Clone, PartialEq)]
pub enum NetEvent {
    /// The complete list of our listening addresses has changed. `0.0.0.0` and `::` are expanded to the
    /// addresses of the interfaces.
    Listening(Vec<Address>),
    /// A listener has failed, for this reason.
    ListenerFailed(String),
    /// The lanes (probe, gossip and bulk streams) to a peer are open. Not sent again for that peer before a
    /// [`NetEvent::Disconnected`].
    Connected {
        peer: NodeId,
        /// The route and address of the connection.
        path: Path,
        /// The grant that the peer has shown.
        grant: Box<Grant>,
    },
    /// Like [`NetEvent::Connected`], after [`Network::dial_relay`](super::Network::dial_relay). The other events
    /// about a relay server are those of a peer.
    RelayConnected { relay: NodeId, path: Path },
    /// Another connection to an already connected peer now carries the frames.
    Rerouted {
        peer: NodeId,
        /// The route and address of the new connection.
        path: Path,
    },
    /// A peer across the internet has reported the address from which our packets reach it.
    AddressObserved {
        /// The peer.
        by: NodeId,
        /// This node's address as the peer sees it, unverified.
        at: Address,
    },
    /// A network interface has gained or lost an address.
    /// Dials in progress are forgotten, and report no failure.
    Moved { lost: Vec<IpAddr>, gained: Vec<IpAddr> },
    /// The last connection to a peer is gone, and all its frames have been delivered.
    Disconnected { peer: NodeId, reason: DisconnectReason },
    /// A dial failed on all addresses, and there is no other connection to the peer.
    DialFailed {
        peer: NodeId,
        /// The most informative failure.
        why: DialFailure,
    },
    /// A dial of `peer` through `relay` has had no answer in time, not even a refusal.
    CircuitTimedOut { peer: NodeId, relay: NodeId },
    /// A Kademlia lookup wants to ask a node that isn't connected.
    LookupDial {
        peer: NodeId,
        /// The node's addresses according to the k-buckets and to other members, unverified.
        addresses: Vec<Address>,
    },
    Frame {
        peer: NodeId,
        lane: Lane,
        /// The frame, at most [`Lane::frame_bytes_max`] long and never empty.
        bytes: Vec<u8>,
    },
    /// A large frame with a blob or with writes arrived. Another thread has decoded and verified it.
    DecodedFrame {
        peer: NodeId,
        lane: Lane,
        frame: Box<chinwag_node::wire::VerifiedFrame>,
        /// The length of the encoded frame in bytes.
        len: usize,
    },
    /// The first `bytes` of a frame have arrived, and the rest has not. It is queued like a probe.
    PartialFrame { peer: NodeId, lane: Lane, bytes: usize },
    /// This node refused an incoming connection. The event is dropped if the inbox is half full.
    Refused {
        /// The source of the connection.
        address: Option<Address>,
        /// The peer, if it has proved its key.
        peer: Option<NodeId>,
        why: RefusalReason,
    },
}

impl NetEvent {
    /// The peer and its oldest and newest protocol version,
    /// if the event reports that the two nodes have none in common.
    pub fn refused_versions(&self) -> Option<(NodeId, (u16, u16))> {
        let (NetEvent::Refused { peer: Some(peer), why, .. }
        | NetEvent::DialFailed { peer, why: DialFailure::Denied(why) }) = self
        else {
            return None;
        };
        if let RefusalReason::Version { min, max } = why { Some((*peer, (*min, *max))) } else { None }
    }

    /// The sender, the lane and the encoded length of a frame; `None` for other events.
    pub fn frame_header(&self) -> Option<(NodeId, Lane, usize)> {
        match self {
            NetEvent::Frame { peer, lane, bytes } => Some((*peer, *lane, bytes.len())),
            NetEvent::DecodedFrame { peer, lane, len, .. } => Some((*peer, *lane, *len)),
            NetEvent::PartialFrame { peer, .. } => Some((*peer, Lane::Probe, 0)),
            _ => None,
        }
    }
}

/// The error of a connection or a listener.
#[derive(Debug, thiserror::Error)]
pub(super) enum AuthTransportError {
    #[error("the connection failed: {0}")]
    Failed(#[from] DialFailure),
    #[error("cannot listen: {0}")]
    Listen(#[source] io::Error),
}
