//! Multicast DNS: packets, sockets, and the choice of announcements to dial.

pub(crate) mod hits;
pub(crate) mod link;
pub(crate) mod packet;
