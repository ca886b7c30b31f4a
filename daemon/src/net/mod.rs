//! The network layer: connections between members, Kademlia, NAT traversal and mDNS.

pub(crate) mod kad;
pub(crate) mod mdns;
pub(crate) mod nat;
pub mod transport;
