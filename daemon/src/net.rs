//! The network layer: connections between members, Kademlia, NAT traversal, DNS and mDNS.

pub(crate) mod backoff;
pub(crate) mod dns;
pub(crate) mod health_probe;
pub(crate) mod kad;
pub(crate) mod mdns;
pub(crate) mod nat;
mod notification;
pub(crate) mod transport;

pub(crate) use notification::{Notification, Notifier};

/// The default port of a member, for TCP and UDP.
pub const PORT: u16 = 7171;
