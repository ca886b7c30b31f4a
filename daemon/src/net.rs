//! The network layer: connections between members, Kademlia, NAT traversal, DNS and mDNS.

pub(crate) mod backoff;
pub(crate) mod dns;
pub(crate) mod health_probe;
pub(crate) mod kad;
pub(crate) mod mdns;
pub(crate) mod nat;
pub(crate) mod transport;
