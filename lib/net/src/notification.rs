//! What the background tasks report. The connections of members have their own events, which the node needs.

use chinwag_base::{Address, HostAddress};
use std::net::IpAddr;
use std::sync::Arc;

/// Receives each [`Notification`]. It must not block.
pub type Notifier = Arc<dyn Fn(Notification) + Send + Sync>;

/// A fact for the log.
#[derive(Debug)]
pub enum Notification {
    GatewayOpened {
        peer: String,
        addresses: Vec<String>,
    },
    /// `client` is a peer id, or an address if the handshake hasn't finished.
    GatewayRefused {
        client: String,
        reason: GatewayRefusal,
    },
    LanOpened {
        ip: IpAddr,
        service: String,
    },
    LanUnusable {
        ip: IpAddr,
        why: String,
    },
    HostResolved {
        host: HostAddress,
        sockets: Vec<String>,
    },
    HostUnresolved {
        host: HostAddress,
        why: String,
    },
    PortMapped {
        address: Address,
        protocol: &'static str,
        is_repeated: bool,
    },
    PortRefused {
        why: String,
        /// Whether the router maps ports at all.
        is_offered: bool,
        is_repeated: bool,
    },
}

/// Why the Kademlia gateway has refused a request or a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum GatewayRefusal {
    #[error("the gateway is read-only: it stores no records and no providers")]
    ReadOnly,
    #[error("too many gets, or too many bytes sent, within a minute")]
    GetRate,
    #[error("too many connections to the gateway")]
    Connections,
    #[error("too many connections are still in their handshake")]
    Pending,
    #[error("too many connections from one peer")]
    PeerConnections,
    #[error("too many connections from one IP address")]
    IpConnections,
}

impl GatewayRefusal {
    /// The reason's stable name, as used in events and in the status.
    pub fn name(self) -> &'static str {
        match self {
            GatewayRefusal::ReadOnly => "read_only",
            GatewayRefusal::GetRate => "get_rate",
            GatewayRefusal::Connections => "connections",
            GatewayRefusal::Pending => "pending",
            GatewayRefusal::PeerConnections => "peer_connections",
            GatewayRefusal::IpConnections => "ip_connections",
        }
    }
}
