//! What the background tasks report. The connections of members have their own events, which the node needs.

use super::kad::GatewayRefusal;
use chinwag_base::{Address, HostAddress, NodeId};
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
    LanFound {
        peer: NodeId,
        address: Address,
        is_member: bool,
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
    },
    PortRefused {
        why: String,
        is_repeated: bool,
    },
}
